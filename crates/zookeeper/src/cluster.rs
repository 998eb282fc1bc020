//! A Kafka cluster as ZooKeeper describes it.

use crate::parse;
use crate::znodes::{Znode, Znodes, path};
use quorate_base::{NodeId, Uuid};
use std::collections::BTreeMap;

/// The state of a cluster in ZooKeeper. Its parts were read one after the other, so they may be a moment apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterState {
    /// The cluster's id.
    pub cluster_id: Option<String>,
    /// The controller in charge; `None` if there is none.
    pub controller: Option<ControllerNode>,
    /// The number of the controller in charge.
    pub controller_epoch: Option<i32>,
    /// The state that a migration has left; `None` before the first attempt.
    pub migration: Option<MigrationNode>,
    /// The running brokers in ZooKeeper mode.
    pub brokers: BTreeMap<NodeId, BrokerNode>,
    /// All topics by name.
    pub topics: BTreeMap<String, TopicNode>,
    /// The dynamic settings of brokers. The key is a broker's id, or `<default>` for all brokers.
    pub broker_configs: BTreeMap<String, BTreeMap<String, String>>,
    /// The topics whose deletion is not finished.
    pub deletions: Vec<String>,
    /// Whether an old tool has requested a reassignment that has not ended.
    pub reassignment_requested: bool,
    /// Whether an old tool has requested an election that has not ended.
    pub election_requested: bool,
    /// The paths that this client may not read.
    pub denied: Vec<String>,
    /// The znodes with data that Kafka cannot have written.
    pub unreadable: Vec<UnreadableNode>,
    /// The path and size in bytes of the largest znode.
    pub largest: Option<(String, usize)>,
    /// The versions of `/cluster/id`, `/controller`, `/controller_epoch` and `/migration`, for conditional writes.
    pub versions: BTreeMap<&'static str, i32>,
}

/// `/controller`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControllerNode {
    pub id: NodeId,
    /// The epoch of a KRaft controller's quorum; `None` for a broker in ZooKeeper mode.
    pub kraft_epoch: Option<i32>,
}

/// `/migration`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationNode {
    /// It has no data, so Kafka has not written it.
    Empty,
    /// A KRaft controller has started, but not copied the metadata.
    NotCopied,
    /// The metadata was copied to a KRaft quorum.
    Copied(MigrationProgress),
}

/// The position in the KRaft quorum's log up to which ZooKeeper is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MigrationProgress {
    /// The KRaft controller that wrote this.
    pub controller: NodeId,
    /// The epoch in which it led the quorum.
    pub controller_epoch: i32,
    /// The offset in the metadata log.
    pub offset: i64,
    /// The epoch of the record at that offset.
    pub epoch: i32,
}

/// `/brokers/ids/N`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerNode {
    /// `LISTENER://host:port`.
    pub endpoints: Vec<String>,
    pub rack: Option<String>,
}

impl BrokerNode {
    /// The host and the port of a listener.
    pub fn listener(&self, listener: &str) -> Option<(&str, u16)> {
        self.endpoints.iter().find_map(|endpoint| {
            let (name, address) = endpoint.split_once("://")?;
            let (host, port) = address.rsplit_once(':')?;
            let found = (host.trim_matches(['[', ']']), port.parse().ok()?);
            name.eq_ignore_ascii_case(listener).then_some(found)
        })
    }
}

/// `/brokers/topics/T` and the states of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicNode {
    /// `None` if the controller is older than Kafka 2.8.
    pub id: Option<Uuid>,
    pub partitions: BTreeMap<i32, PartitionNode>,
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionNode {
    /// The brokers that hold it, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<NodeId>,
    /// Replicas that a reassignment removes.
    pub removing: Vec<NodeId>,
    /// `None` if no controller has written it yet.
    pub state: Option<PartitionState>,
}

/// `/brokers/topics/T/partitions/P/state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    pub leader: Option<NodeId>,
    pub leader_epoch: i32,
    /// The number of the controller that wrote it.
    pub controller_epoch: i32,
    pub isr: Vec<NodeId>,
    /// Whether the leader was elected without being in sync, and has not recovered yet.
    pub is_recovering: bool,
}

/// A znode with data that Kafka would not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableNode {
    pub path: String,
    pub why: String,
}

impl ClusterState {
    /// Interprets what was read. Data that Kafka cannot have written is in [`ClusterState::unreadable`].
    pub fn new(znodes: &Znodes) -> ClusterState {
        let mut reader = Reader::new(znodes);
        let brokers = reader.all(path::BROKER_IDS, parse::broker);
        let brokers = brokers.into_iter().filter_map(|(id, it)| Some((id.parse().ok()?, it)));
        let exists = |path| znodes.data(path).is_some();
        let versioned =
            [path::CLUSTER_ID, path::CONTROLLER, path::CONTROLLER_EPOCH, path::MIGRATION];
        let versions = versioned.into_iter().filter_map(|it| Some((it, znodes.data(it)?.version)));
        ClusterState {
            versions: versions.collect(),
            cluster_id: reader.one(path::CLUSTER_ID, parse::cluster_id),
            controller: reader.one(path::CONTROLLER, parse::controller),
            controller_epoch: reader.one(path::CONTROLLER_EPOCH, parse::number),
            migration: reader.one(path::MIGRATION, parse::migration),
            brokers: brokers.collect(),
            topics: reader.topics(),
            broker_configs: reader.all(path::BROKER_CONFIGS, parse::config),
            deletions: znodes.children(path::DELETIONS).map(str::to_owned).collect(),
            reassignment_requested: exists(path::REASSIGNMENT),
            election_requested: exists(path::ELECTION),
            denied: znodes.denied(),
            unreadable: reader.unreadable,
            largest: reader.largest,
        }
    }

    /// All partitions with their topics' names.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, i32, &PartitionNode)> {
        self.topics.iter().flat_map(|(name, topic)| {
            topic.partitions.iter().map(|(index, it)| (name.as_str(), *index, it))
        })
    }

    /// The highest controller epoch in the partitions' states; 0 if there is none.
    pub fn highest_state_epoch(&self) -> i32 {
        let states = self.partitions().filter_map(|(_, _, partition)| partition.state.as_ref());
        states.map(|state| state.controller_epoch).max().unwrap_or(0)
    }

    /// The topics with partitions that have no state: no controller has finished their creation.
    pub fn unfinished_topics(&self) -> Vec<&str> {
        let is_unfinished =
            |topic: &TopicNode| topic.partitions.values().any(|it| it.state.is_none());
        let topics = self.topics.iter().filter(|(_, topic)| is_unfinished(topic));
        topics.map(|(name, _)| name.as_str()).collect()
    }
}

/// Parses znodes, and collects those that it cannot parse.
pub(crate) struct Reader<'a> {
    pub(crate) znodes: &'a Znodes,
    pub(crate) unreadable: Vec<UnreadableNode>,
    largest: Option<(String, usize)>,
}

impl Reader<'_> {
    pub(crate) fn new(znodes: &Znodes) -> Reader<'_> {
        Reader { znodes, unreadable: Vec::new(), largest: None }
    }

    pub(crate) fn report(&mut self, path: &str, why: String) {
        self.unreadable.push(UnreadableNode { path: path.to_owned(), why });
    }

    pub(crate) fn one<T>(
        &mut self,
        path: &str,
        parse: fn(&[u8]) -> Result<T, String>,
    ) -> Option<T> {
        let Znode { data, .. } = self.znodes.data(path)?;
        if self.largest.as_ref().is_none_or(|(_, size)| data.len() > *size) {
            self.largest = Some((path.to_owned(), data.len()));
        }
        match parse(data) {
            Ok(it) => Some(it),
            Err(why) => {
                self.report(path, why);
                None
            }
        }
    }

    /// The children of `parent` by name.
    pub(crate) fn all<T>(
        &mut self,
        parent: &str,
        parse: fn(&[u8]) -> Result<T, String>,
    ) -> BTreeMap<String, T> {
        let names = self.znodes.children(parent);
        names
            .filter_map(|name| {
                Some((name.to_owned(), self.one(&format!("{parent}/{name}"), parse)?))
            })
            .collect()
    }

    fn topics(&mut self) -> BTreeMap<String, TopicNode> {
        let topics = self.all(path::TOPICS, parse::topic).into_iter();
        let with_states = topics.map(|(name, mut topic)| {
            let partitions = topic.partitions.into_iter().map(|(index, replicas)| {
                let state = path::partition_state(&name, index);
                let node = PartitionNode {
                    replicas,
                    adding: topic.adding.remove(&index).unwrap_or_default(),
                    removing: topic.removing.remove(&index).unwrap_or_default(),
                    state: self.one(&state, parse::partition_state),
                };
                (index, node)
            });
            let partitions = partitions.collect();
            (name, TopicNode { id: topic.id, partitions })
        });
        with_states.collect()
    }
}
