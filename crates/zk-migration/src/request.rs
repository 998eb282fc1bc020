//! The requests of a KRaft controller to brokers in ZooKeeper mode: LeaderAndIsr 7, UpdateMetadata 8 and StopReplica 4.
//!
//! Kafka 4 has removed them, so they are not in the schema of `quorate-protocol`. Each broker that can migrate knows these
//! versions.

use bytes::Bytes;
use quorate_base::{NodeId, Uuid};
use quorate_metadata::{Broker, Image, Partition, Str, Topic};
use quorate_protocol::{ErrorCode, Reader, UnknownTags, WireError, Writer};
use std::collections::BTreeSet;

/// In place of a leader or its epoch: the topic was deleted.
pub(crate) const DELETED: i32 = -2;
const INCREMENTAL: i8 = 1;
const FULL: i8 = 2;

/// A request. It refers to an image, so that the states of all partitions are not copied for each broker.
#[derive(Clone, Debug)]
pub struct BrokerRequest {
    /// This controller.
    pub controller: NodeId,
    /// The number in `/controller_epoch`. A broker refuses a lower one than it has seen.
    pub controller_epoch: i32,
    /// The epoch of the broker's registration with the quorum.
    pub broker_epoch: i64,
    /// The listener on which brokers connect to each other.
    pub listener: Str,
    /// The source of the partitions' states and of the live brokers.
    pub image: Image,
    /// What the broker has to do.
    pub instruction: Instruction,
    /// The replicas that are certainly new to the broker. With a failed disk, it creates only their logs. Any other may be on that
    /// disk, and an empty copy could lead.
    pub new_replicas: BTreeSet<(Uuid, i32)>,
}

/// What a request tells a broker. Lists of partitions are sorted, and all of them are in the request's image.
#[derive(Clone, Debug)]
pub enum Instruction {
    /// LeaderAndIsr: lead or follow these partitions. If the list `is_full`, the broker sets all its other logs aside.
    Replicas { partitions: Vec<(Uuid, i32)>, is_full: bool },
    /// LeaderAndIsr with the epochs of a partition that the broker does not know yet: create these logs, and do not fetch.
    CreateLogs(Vec<(Uuid, i32)>),
    /// UpdateMetadata: tell clients about these partitions, and about the live brokers.
    Metadata(Vec<(Uuid, i32)>),
    /// UpdateMetadata with all partitions. The broker forgets other topics.
    AllMetadata,
    /// UpdateMetadata: forget these topics.
    Forget(Vec<Topic>),
    /// StopReplica: delete these logs. The request has only names, so it must never be repeated later.
    Delete(Vec<StoppedReplica>),
}

/// A replica that a broker has to delete.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StoppedReplica {
    pub topic: Str,
    pub index: i32,
    /// The broker keeps the replica if it knows a higher epoch. Negative if the topic was deleted.
    pub leader_epoch: i32,
}

/// The errors in a response.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BrokerResponse {
    /// For the whole request; 0 if there is none.
    pub error_code: i16,
    /// The partitions that have an error, as `topic-index`, with its code.
    pub partition_errors: Vec<(String, i16)>,
}

/// Kafka's name of an error.
pub(crate) fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |it| it.name().to_owned())
}

/// The brokers that clients and followers may use.
pub(crate) fn live_brokers(image: &Image) -> impl Iterator<Item = &Broker> {
    image.cluster.brokers().filter(|it| !it.fenced)
}

impl BrokerRequest {
    /// Kafka's name of the request.
    pub fn name(&self) -> &'static str {
        self.api().0
    }

    /// A request without any effect, which the right broker refuses with STALE_BROKER_EPOCH.
    ///
    /// No request names its receiver, and a broker obeys any with its own epoch or a later one. So a stale DNS record would give it the
    /// partitions of a broker that has registered after it. Such a broker does not refuse the epoch before this one.
    pub fn identity_probe(&self) -> BrokerRequest {
        BrokerRequest {
            // A broker of another cluster must not remember this controller's epoch.
            controller_epoch: 0,
            broker_epoch: self.broker_epoch - 1,
            instruction: Instruction::Delete(Vec::new()),
            new_replicas: BTreeSet::new(),
            controller: self.controller,
            listener: self.listener.clone(),
            image: self.image.clone(),
        }
    }

    /// Name, key and version.
    fn api(&self) -> (&'static str, i16, i16) {
        match self.instruction {
            Instruction::Replicas { .. } | Instruction::CreateLogs(_) => ("LeaderAndIsr", 4, 7),
            Instruction::Delete(_) => ("StopReplica", 5, 4),
            _ => ("UpdateMetadata", 6, 8),
        }
    }

    /// Header and body, without the length. A connection carries one request at a time, so the correlation id is always 0.
    pub fn encode(&self) -> Result<Bytes, WireError> {
        let (mut w, (_, key, version)) = (Writer::new(), self.api());
        w.i16(key);
        w.i16(version);
        w.i32(0);
        w.string(&self.controller.to_string().into(), false)?;
        no_tags(&mut w);
        w.i32(self.controller.0);
        // This is a KRaft controller. From now on the broker sends its requests to the quorum.
        w.bool(true);
        w.i32(self.controller_epoch);
        w.i64(self.broker_epoch);
        match &self.instruction {
            it @ (Instruction::Replicas { partitions, .. }
            | Instruction::CreateLogs(partitions)) => {
                let is_full = matches!(it, Instruction::Replicas { is_full: true, .. });
                w.i8(if is_full { FULL } else { INCREMENTAL });
                self.topics(&mut w, partitions, |w, key, it| self.replica_state(w, key, it))?;
                self.leaders(&mut w)?;
                no_tags(&mut w);
            }
            Instruction::Metadata(partitions) => {
                self.topics(&mut w, partitions, |w, _, it| self.metadata_state(w, it))?;
                self.brokers_and_type(&mut w, INCREMENTAL)?;
            }
            Instruction::AllMetadata => {
                let topics = self.image.topics.iter_by_id();
                let all = topics.flat_map(|it| (0..it.partition_count).map(|index| (it.id, index)));
                self.topics(&mut w, &all.collect::<Vec<_>>(), |w, _, it| {
                    self.metadata_state(w, it)
                })?;
                self.brokers_and_type(&mut w, FULL)?;
            }
            Instruction::Forget(topics) => {
                self.deleted_topics(&mut w, topics)?;
                self.brokers_and_type(&mut w, INCREMENTAL)?;
            }
            Instruction::Delete(replicas) => stopped_replicas(&mut w, replicas)?,
        }
        Ok(w.into_bytes())
    }

    fn topics(
        &self,
        w: &mut Writer,
        partitions: &[(Uuid, i32)],
        state: impl Fn(&mut Writer, (Uuid, i32), &Partition) -> Result<(), WireError>,
    ) -> Result<(), WireError> {
        let topics = &self.image.topics;
        let by_topic = partitions.chunk_by(|a, b| a.0 == b.0);
        let by_topic = by_topic.filter_map(|keys| Some((topics.by_id(keys[0].0)?, keys)));
        structs(w, by_topic, |w, (topic, keys)| {
            w.string(&(&topic.name).into(), true)?;
            w.uuid(topic.id);
            let found = keys.iter().filter_map(|&(id, at)| Some((at, topics.partition(id, at)?)));
            structs(w, found, |w, (index, it)| {
                w.i32(index);
                w.i32(self.controller_epoch);
                w.i32(NodeId::or_minus_one(it.leader()));
                let (leader_epoch, partition_epoch) = match self.instruction {
                    Instruction::CreateLogs(_) => (-1, 0),
                    _ => (it.leader_epoch(), it.partition_epoch()),
                };
                w.i32(leader_epoch);
                ids(w, it.isr())?;
                w.i32(partition_epoch);
                ids(w, it.replicas())?;
                state(w, (topic.id, index), it)
            })
        })
    }

    /// The end of a partition in LeaderAndIsr.
    fn replica_state(
        &self,
        w: &mut Writer,
        key: (Uuid, i32),
        it: &Partition,
    ) -> Result<(), WireError> {
        ids(w, it.adding())?;
        ids(w, it.removing())?;
        w.bool(self.new_replicas.contains(&key));
        w.i8(it.leader_recovery_state().number());
        Ok(())
    }

    /// The end of a partition in UpdateMetadata: its offline replicas.
    fn metadata_state(&self, w: &mut Writer, it: &Partition) -> Result<(), WireError> {
        let is_offline = |id: &NodeId| self.image.cluster.broker(*id).is_none_or(|it| it.fenced);
        ids(w, &it.replicas().iter().copied().filter(is_offline).collect::<Vec<_>>())
    }

    fn deleted_topics(&self, w: &mut Writer, topics: &[Topic]) -> Result<(), WireError> {
        structs(w, topics, |w, topic| {
            w.string(&(&topic.name).into(), true)?;
            w.uuid(Uuid::ZERO);
            structs(w, 0..topic.partition_count, |w, index| {
                w.i32(index);
                w.i32(self.controller_epoch);
                w.i32(DELETED);
                // Leader epoch, ISR, partition epoch, replicas and offline replicas mean nothing here.
                w.i32(0);
                ids(w, &[])?;
                w.i32(0);
                ids(w, &[])?;
                ids(w, &[])
            })
        })
    }

    fn leaders(&self, w: &mut Writer) -> Result<(), WireError> {
        let live = live_brokers(&self.image);
        let live = live.filter_map(|it| Some((it.id, it.listener(&self.listener)?)));
        structs(w, live, |w, (id, listener)| {
            w.i32(id.0);
            w.string(&(&listener.host).into(), true)?;
            w.i32(listener.port.into());
            Ok(())
        })
    }

    /// The end of UpdateMetadata.
    fn brokers_and_type(&self, w: &mut Writer, kind: i8) -> Result<(), WireError> {
        structs(w, live_brokers(&self.image), |w, broker| {
            w.i32(broker.id.0);
            structs(w, &broker.listeners, |w, it| {
                w.i32(it.port.into());
                w.string(&(&it.host).into(), true)?;
                w.string(&(&it.name).into(), true)?;
                w.i16(it.security_protocol);
                Ok(())
            })?;
            match &broker.rack {
                Some(rack) => w.string(&rack.into(), true),
                None => {
                    w.uvarint(0);
                    Ok(())
                }
            }
        })?;
        let mut tags = UnknownTags::default();
        tags.insert(0, Bytes::copy_from_slice(&kind.to_be_bytes()));
        w.unknown_tags(&tags)
    }

    /// Reads header and body of the response.
    pub fn decode_response(&self, frame: Bytes) -> Result<BrokerResponse, WireError> {
        let r = &mut Reader::new(frame);
        r.i32()?;
        skip_tags(r)?;
        let error_code = r.i16()?;
        let error = |r: &mut Reader, topic: &str| {
            let (index, code) = (r.i32()?, r.i16()?);
            skip_tags(r)?;
            Ok((code != 0).then(|| (format!("{topic}-{index}"), code)))
        };
        let errors = match self.instruction {
            Instruction::Replicas { .. } | Instruction::CreateLogs(_) => {
                let of_topic = |r: &mut Reader| {
                    let topic = self.image.topics.by_id(r.uuid()?).map_or("?", |it| &it.name);
                    let errors = r.array(true, 7, |r| error(r, topic))?;
                    skip_tags(r).map(|()| errors)
                };
                r.array(true, 18, of_topic)?.concat()
            }
            Instruction::Delete(_) => r.array(true, 8, |r| {
                let topic = r.string(true)?;
                error(r, &topic)
            })?,
            _ => Vec::new(),
        };
        skip_tags(r)?;
        r.finish()?;
        Ok(BrokerResponse { error_code, partition_errors: errors.into_iter().flatten().collect() })
    }
}

fn stopped_replicas(w: &mut Writer, replicas: &[StoppedReplica]) -> Result<(), WireError> {
    structs(w, replicas.chunk_by(|a, b| a.topic == b.topic), |w, of_topic| {
        w.string(&(&of_topic[0].topic).into(), true)?;
        structs(w, of_topic, |w, it| {
            w.i32(it.index);
            w.i32(it.leader_epoch);
            // Delete the log.
            w.bool(true);
            Ok(())
        })
    })?;
    no_tags(w);
    Ok(())
}

/// An array of structs without tagged fields.
fn structs<T>(
    w: &mut Writer,
    all: impl IntoIterator<Item = T>,
    mut fields: impl FnMut(&mut Writer, T) -> Result<(), WireError>,
) -> Result<(), WireError> {
    let all: Vec<T> = all.into_iter().collect();
    let length = u32::try_from(all.len() + 1).map_err(|_| WireError::BadLength(i64::MAX))?;
    w.uvarint(length);
    for it in all {
        fields(w, it)?;
        no_tags(w);
    }
    Ok(())
}

fn ids(w: &mut Writer, ids: &[NodeId]) -> Result<(), WireError> {
    w.array(ids, true, |w, id| w.i32(id.0))
}

fn no_tags(w: &mut Writer) {
    w.uvarint(0);
}

fn skip_tags(r: &mut Reader) -> Result<(), WireError> {
    r.unknown_tags(&mut UnknownTags::default())
}
