//! Plans the steps that replace a partition's bad replicas. The good copies stay where they are, and one of
//! them leads all the time, because new copies are made from the leader's.

use crate::cluster::PartitionInfo;
use crate::planner::{MB, PlanInput};
use quorate_balancer::{BrokerState, Cluster, Exclusions, Plan, WrongReplica};
use quorate_base::NodeId;
use quorate_operations::{MoveLimits, PartitionMove, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// The rate for estimating how long a copy takes, if there is no limit.
const USUAL_MB_PER_SECOND: f64 = 50.0;

/// Replicas with wrong data, by partition.
pub struct Rebuild {
    wrong: BTreeMap<TopicPartition, BTreeSet<NodeId>>,
    /// The ids of the topics that were compared.
    topic_ids: BTreeMap<String, String>,
    returns: bool,
    mb_per_second: f64,
}

/// Where one partition's new copies come from.
struct Copies<'a> {
    name: &'a TopicPartition,
    /// Its replicas now.
    from: &'a [NodeId],
    /// Its leader now.
    leader: Option<NodeId>,
    wrong: Vec<NodeId>,
    /// All others, the next leader first.
    good: Vec<NodeId>,
    size_mb: f64,
}

impl Rebuild {
    /// `returns`: the copies return from the spare brokers. `limits` are those of the operation.
    pub fn new(replicas: &[WrongReplica], returns: bool, limits: MoveLimits) -> Rebuild {
        let mut wrong: BTreeMap<_, BTreeSet<NodeId>> = BTreeMap::new();
        for it in replicas {
            let name = TopicPartition { topic: it.topic.clone(), partition: it.partition };
            wrong.entry(name).or_default().insert(it.broker);
        }
        let limit = limits.throttle_bytes_per_second.map(|it| it as f64 / MB);
        let topic_id = |it: &WrongReplica| Some((it.topic.clone(), it.topic_id.clone()?));
        let topic_ids = replicas.iter().filter_map(topic_id).collect();
        Rebuild { wrong, topic_ids, returns, mb_per_second: limit.unwrap_or(USUAL_MB_PER_SECOND) }
    }

    /// The replicas of partitions that are not on every broker yet.
    pub fn with_spare_broker(
        &self,
        input: &PlanInput,
        cluster: &Cluster,
        exclusions: &Exclusions,
    ) -> Vec<WrongReplica> {
        let is_excluded = |id: &NodeId| {
            [&exclusions.removed, &exclusions.no_new_replicas, &exclusions.cordoned]
                .iter()
                .any(|it| it.contains(id))
        };
        let alive = cluster.brokers.iter().filter(|it| it.state == BrokerState::Alive);
        let usable: Vec<NodeId> = alive.map(|it| it.id).filter(|id| !is_excluded(id)).collect();
        let mut found = Vec::new();
        for (name, wrong) in &self.wrong {
            let Some(info) = partition(input, name) else { continue };
            let spare = usable.iter().filter(|id| !info.replicas.contains(id)).count();
            if spare >= wrong.len() {
                found.extend(wrong.iter().map(|broker| WrongReplica {
                    topic: name.topic.clone(),
                    topic_id: self.topic_ids.get(&name.topic).cloned(),
                    partition: name.partition,
                    broker: *broker,
                }));
            }
        }
        found
    }

    /// The moves, and a sentence about each partition. `plan` has the spare brokers. A partition stays as it is if a good copy
    /// would be in danger. Fails if that is true for all partitions.
    pub fn moves(
        &self,
        input: &PlanInput,
        cluster: &Cluster,
        plan: &Plan,
    ) -> Result<(Vec<PartitionMove>, Vec<String>), String> {
        let (mut moves, mut notes) = (Vec::new(), Vec::new());
        for (name, wrong) in &self.wrong {
            match self.of_partition(input, cluster, plan, (name, wrong)) {
                Ok((planned, note)) => {
                    moves.push(planned);
                    notes.push(note);
                }
                Err(why) => notes.push(format!("{name} stays as it is: {why}.")),
            }
        }
        if moves.is_empty() { Err(notes.join("\n")) } else { Ok((moves, notes)) }
    }

    fn of_partition(
        &self,
        input: &PlanInput,
        cluster: &Cluster,
        plan: &Plan,
        (name, wrong): (&TopicPartition, &BTreeSet<NodeId>),
    ) -> Result<(PartitionMove, String), String> {
        let index = cluster.partition_named(&name.topic, name.partition);
        let (Some(info), Some(index)) = (partition(input, name), index) else {
            return Err("it does not exist any more".to_owned());
        };
        let topic_id = input.state.topics.get(&name.topic).map(|it| it.id.to_string());
        if self.topic_ids.get(&name.topic).is_some_and(|it| Some(it) != topic_id.as_ref()) {
            return Err("its topic was created again since it was compared".to_owned());
        }
        if info.is_moving() {
            return Err("it is being reassigned; repeat the request afterwards".to_owned());
        }
        let copies = copies(name, info, wrong, cluster, index)?;
        let planned = plan.placement.partition(index).replicas.iter();
        let planned = planned.map(|it| cluster.brokers[usize::from(*it)].id);
        let spare: Vec<NodeId> = planned.filter(|it| !copies.from.contains(it)).collect();
        if spare.len() < copies.wrong.len() {
            copies.check_min_in_sync(info, input.min_in_sync.get(&name.topic).copied())?;
            copies.wrong.iter().try_for_each(|id| check_replicates(input, *id, copies.good[0]))?;
        }
        Ok((self.steps(&copies, &spare), self.describe(&copies, &spare)))
    }

    fn steps(&self, copies: &Copies<'_>, spare: &[NodeId]) -> PartitionMove {
        let from = copies.from.to_vec();
        // First, a good copy leads.
        let mut via = vec![[copies.good.as_slice(), &copies.wrong].concat()];
        let mut to = from.clone();
        if spare.len() < copies.wrong.len() {
            via.push(copies.good.clone());
        } else if self.returns {
            via.push([&copies.good, spare].concat());
        } else {
            let is_wrong = |id: &&mut NodeId| copies.wrong.contains(id);
            for (old, new) in to.iter_mut().filter(is_wrong).zip(spare) {
                *old = *new;
            }
        }
        let mut planned = PartitionMove {
            partition: copies.name.clone(),
            topic_id: self.topic_ids.get(&copies.name.topic).cloned(),
            elects_leader: copies.leader.as_ref() == from.first(),
            leader: copies.leader,
            from,
            via,
            to,
            directories: BTreeMap::new(),
            needs_room: Vec::new(),
            bytes: 0,
        };
        planned.bytes = (copies.size_mb * MB * planned.receivers().len() as f64) as u64;
        planned
    }

    fn describe(&self, copies: &Copies<'_>, spare: &[NodeId]) -> String {
        let Copies { name, wrong, good, size_mb, .. } = copies;
        let (source, wrong) = (good[0], list(wrong));
        let mut text = format!("{name}: ");
        // Writing to a String cannot fail.
        let _ = match copies.leader {
            Some(leader) if copies.wrong.contains(&leader) => write!(
                text,
                "broker {leader} leads and its copy is wrong, so broker {source} is elected first. "
            ),
            _ => Ok(()),
        };
        let _ = if spare.len() < copies.wrong.len() {
            let seconds = (size_mb / self.mb_per_second).ceil().max(1.0);
            write!(
                text,
                "There is no spare broker. The copy on {wrong} is deleted, and made again from broker {source}. It is missing \
                 while {size_mb:.1} MB are copied: about {seconds:.0} s at {:.0} MB/s.",
                self.mb_per_second
            )
        } else {
            let back = if self.returns { ", and made again from the new one's leader" } else { "" };
            write!(
                text,
                "{} gets a new copy ({size_mb:.1} MB) from broker {source}. Then the copy on {wrong} is deleted{back}.",
                list(spare)
            )
        };
        text
    }
}

impl Copies<'_> {
    /// Producers with `acks=all` must be able to write while the wrong copies are missing.
    fn check_min_in_sync(&self, info: &PartitionInfo, min: Option<usize>) -> Result<(), String> {
        let Copies { good, .. } = self;
        let in_sync = good.iter().filter(|it| info.isr.contains(it)).count();
        let wrong = list(&self.wrong);
        let min = min.ok_or_else(|| {
            "there is no spare broker, and min.insync.replicas cannot be read".to_owned()
        })?;
        if in_sync >= min {
            return Ok(());
        }
        Err(format!(
            "there is no spare broker. Without the copy on {wrong}, {in_sync} would be in sync, and min.insync.replicas is \
             {min}, so producers could not write. Add a broker, or lower min.insync.replicas for that time"
        ))
    }
}

/// A broker that cannot replicate from `source` gets no new copy, so its present one must stay. The fault may be on either side. One
/// partition alone shows nothing: its copy is wrong.
fn check_replicates(input: &PlanInput, broker: NodeId, source: NodeId) -> Result<(), String> {
    let all = || input.state.topics.values().flat_map(|it| &it.partitions);
    let own = || all().filter(|it| it.replicas.len() > 1 && it.replicas.contains(&broker));
    let is_in_sync = |it: &PartitionInfo| it.isr.len() > 1 && it.isr.contains(&broker);
    let shared = || own().filter(|it| it.leader == Some(source));
    let fails = own().count() > 1 && !own().any(is_in_sync);
    let fails_with_source = shared().count() > 1 && !shared().any(is_in_sync);
    if !fails && !fails_with_source {
        return Ok(());
    }
    Err(format!(
        "there is no spare broker, and broker {broker} is in sync with broker {source} nowhere. It may be unable to get a new copy. Its log \
         says why: look for a failed login or connection"
    ))
}

fn partition<'a>(input: &'a PlanInput, name: &TopicPartition) -> Option<&'a PartitionInfo> {
    input.state.topics.get(&name.topic)?.partitions.get(name.partition as usize)
}

fn copies<'a>(
    name: &'a TopicPartition,
    info: &'a PartitionInfo,
    wrong: &BTreeSet<NodeId>,
    cluster: &Cluster,
    index: u32,
) -> Result<Copies<'a>, String> {
    let (wrong, mut good): (Vec<NodeId>, Vec<NodeId>) =
        info.replicas.iter().partition(|it| wrong.contains(it));
    if wrong.is_empty() {
        return Err("its wrong copies are gone already".to_owned());
    }
    let leads = |it: &NodeId| info.leader == Some(*it);
    let in_sync = |it: &NodeId| info.isr.contains(it);
    let next = good.iter().position(leads).or_else(|| good.iter().position(in_sync));
    let Some(next) = next else {
        let brokers = if good.is_empty() { "none".to_owned() } else { list(&good) };
        return Err(format!(
            "no good copy is in sync, so none can lead and be copied (good copies: {brokers})"
        ));
    };
    good[..=next].rotate_right(1);
    let size_mb = f64::from(cluster.loads[index as usize].size_mb);
    let (from, leader) = (info.replicas.as_slice(), info.leader);
    Ok(Copies { name, from, leader, wrong, good, size_mb })
}

fn list(ids: &[NodeId]) -> String {
    let words: Vec<String> = ids.iter().map(|id| format!("broker {id}")).collect();
    words.join(" and ")
}
