//! The requests for plans, and what a plan must not change.

use crate::model::{BrokerIndex, BrokerState, Cluster};
use crate::number::index_u32;
use crate::refusal::Refusal;
use crate::search::Role;
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The purpose of a plan.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Distribute all load over all brokers.
    Rebalance,
    /// Move replicas to these brokers. No other broker gets any.
    AddBrokers(Vec<NodeId>),
    /// Move all replicas away from these brokers. Other replicas do not move.
    RemoveBrokers(Vec<NodeId>),
    /// Change the leaders on these brokers to other replicas. No data moves.
    DemoteBrokers(Vec<NodeId>),
    /// Empty these log directories. Their replicas move to other disks of the same broker.
    RemoveDisks(Vec<(NodeId, String)>),
    /// Move replicas away from offline brokers and failed disks. Other replicas do not move.
    FixOffline,
    /// Change the replication factor of these topics.
    ChangeReplication(Vec<(String, u8)>),
    /// Make the first replica of each partition its leader, if it is online.
    PreferredLeaders,
    /// Fill the disks of each broker equally. No replica moves to another broker.
    BalanceDisks,
    /// Bring this broker inside its limits, without moving other brokers' replicas away.
    RelieveBroker(NodeId),
    /// The same for one log directory. Replicas go to other disks of the same broker first.
    RelieveDisk(NodeId, String),
    /// Replace these replicas, because their data is wrong, by new copies on other brokers. Other replicas do not move.
    Rebuild {
        /// The wrong replicas.
        replicas: Vec<WrongReplica>,
        /// Afterwards they move back to their brokers. The balancer does that; a plan for this request has only the moves to
        /// the other brokers.
        returns: bool,
    },
}

/// A replica whose data is wrong.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct WrongReplica {
    /// The topic.
    pub topic: String,
    /// The topic's id. A topic that was created again has other data. Earlier versions did not store it.
    #[serde(default)]
    pub topic_id: Option<String>,
    /// The partition's number.
    pub partition: u32,
    /// The broker that has the replica.
    pub broker: NodeId,
}

/// What a plan must not change, whatever the request is.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Exclusions {
    /// Topics whose replicas and leaders do not change, except for replicas that are offline or on removed brokers.
    pub topics: Vec<String>,
    /// Brokers that get no new replicas.
    pub no_new_replicas: Vec<NodeId>,
    /// Brokers that were emptied earlier, and get no replicas. If they are still empty, they have no share of the
    /// load.
    pub removed: Vec<NodeId>,
    /// Brokers that get no new leaders.
    pub no_new_leaders: Vec<NodeId>,
    /// Brokers that count as alive, although they are not running now. They keep their replicas, and get no new replicas or
    /// leaders.
    pub restarting: Vec<NodeId>,
    /// Brokers whose log directories are all cordoned. They get no new replicas. Kafka also refuses every move that keeps a
    /// replica there. So a partition either stays as it is, or leaves them.
    pub cordoned: Vec<NodeId>,
    /// Log directories that get no replicas.
    pub cordoned_disks: Vec<(NodeId, String)>,
    /// Replicas that are not in sync: the index of the partition, and the broker. They cannot lead now.
    pub out_of_sync: Vec<(u32, NodeId)>,
    /// The maximum data that the plan moves, in MB. The most useful moves come first.
    pub data_max_mb: Option<f64>,
}

/// A request, with names and ids resolved to indices in the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub roles: Vec<Role>,
    /// Slots on failed disks of running brokers, and wrong replicas. They must move to another broker.
    pub homeless: Vec<u32>,
    /// For each topic, whether it is excluded. Empty if none is.
    pub fixed_topics: Vec<bool>,
    /// See [`Exclusions::out_of_sync`].
    pub out_of_sync: BTreeSet<(u32, BrokerIndex)>,
}

impl Scope {
    pub(crate) fn new(
        cluster: &Cluster,
        request: &Request,
        exclusions: &Exclusions,
    ) -> Result<Scope, Refusal> {
        let alive = |broker: BrokerIndex| {
            cluster.brokers[usize::from(broker)].state == BrokerState::Alive
                && cluster.disks_of(broker).iter().any(|disk| disk.is_alive)
        };
        let brokers = 0..crate::number::broker_index(cluster.brokers.len());
        let mut roles: Vec<Role> = brokers
            .map(|broker| {
                let alive = alive(broker);
                Role { holds: alive, receives: alive, gives: true, leads: alive, resigns: !alive }
            })
            .collect();
        match request {
            Request::Rebalance | Request::PreferredLeaders => {}
            Request::AddBrokers(added) => {
                let added = find(cluster, added)?;
                if let Some(dead) = added.iter().find(|broker| !alive(**broker)) {
                    return Err(Refusal::DeadBroker(cluster.brokers[usize::from(*dead)].id));
                }
                for (broker, role) in (0..).zip(&mut roles) {
                    let is_new = added.contains(&broker);
                    role.receives &= is_new;
                    role.leads &= is_new;
                }
            }
            Request::RemoveBrokers(removed) => {
                for role in &mut roles {
                    role.gives = false;
                }
                for broker in find(cluster, removed)? {
                    roles[usize::from(broker)] = Role {
                        holds: false,
                        receives: false,
                        gives: true,
                        leads: false,
                        resigns: true,
                    };
                }
            }
            Request::DemoteBrokers(demoted) => {
                for broker in find(cluster, demoted)? {
                    let role = &mut roles[usize::from(broker)];
                    (role.leads, role.resigns) = (false, true);
                }
            }
            Request::RelieveBroker(broker) => {
                let relieved = find(cluster, &[*broker])?;
                for (broker, role) in (0..).zip(&mut roles) {
                    role.gives = relieved.contains(&broker);
                    role.receives &= !role.gives;
                }
            }
            Request::RemoveDisks(_)
            | Request::FixOffline
            | Request::ChangeReplication(_)
            | Request::BalanceDisks
            | Request::RelieveDisk(..)
            | Request::Rebuild { .. } => {
                for role in &mut roles {
                    role.gives = false;
                }
            }
        }
        for broker in
            find(cluster, &[&exclusions.no_new_replicas[..], &exclusions.cordoned].concat())?
        {
            roles[usize::from(broker)].receives = false;
        }
        for broker in find(cluster, &exclusions.removed)? {
            let role = &mut roles[usize::from(broker)];
            (role.receives, role.leads) = (false, false);
            role.holds &= cluster.placement.brokers.contains(&broker);
        }
        for broker in find(cluster, &exclusions.no_new_leaders)? {
            roles[usize::from(broker)].leads = false;
        }
        for broker in find(cluster, &exclusions.restarting)? {
            let role = &mut roles[usize::from(broker)];
            (role.receives, role.leads) = (false, false);
            role.gives &= matches!(request, Request::RelieveBroker(_));
        }
        let fixed_topics = topics(cluster, &exclusions.topics)?;
        let mut homeless = on_dead_disks(cluster);
        let replica = |slot: &u32| {
            (cluster.placement.partition_of(*slot), cluster.placement.brokers[*slot as usize])
        };
        let mut out_of_sync: BTreeSet<_> = homeless.iter().map(replica).collect();
        if let Request::Rebuild { replicas, .. } = request {
            for it in replicas {
                // Otherwise the search may find that the replica is best where it is.
                find(cluster, &[it.broker])?
                    .into_iter()
                    .for_each(|it| roles[usize::from(it)].receives = false);
            }
            homeless.extend(slots_of(cluster, replicas)?);
            homeless.sort_unstable();
            homeless.dedup();
        }
        let lagging = exclusions.out_of_sync.iter();
        out_of_sync.extend(lagging.filter_map(|(at, id)| Some((*at, cluster.broker(*id)?))));
        Ok(Scope { roles, homeless, fixed_topics, out_of_sync })
    }

    /// Partitions that must change also leave these cordoned brokers. `wanted` is the cluster with the required number of
    /// replicas.
    pub(crate) fn leave_cordoned(
        &mut self,
        cluster: &Cluster,
        wanted: &Cluster,
        cordoned: &[BrokerIndex],
    ) {
        if cordoned.is_empty() {
            return;
        }
        let broker = |slot: usize| wanted.placement.brokers[slot];
        let must_move = |slot: usize| {
            !self.roles[usize::from(broker(slot))].holds
                || self.homeless.binary_search(&index_u32(slot)).is_ok()
        };
        let mut leaving = Vec::new();
        for partition in 0..index_u32(wanted.partitions()) {
            let slots = wanted.placement.slots(partition);
            if slots.len() != cluster.placement.slots(partition).len()
                || slots.clone().any(must_move)
            {
                leaving.extend(slots.filter(|it| cordoned.contains(&broker(*it))).map(index_u32));
            }
        }
        self.homeless.extend(leaving);
        self.homeless.sort_unstable();
        self.homeless.dedup();
    }

    /// The partitions from which nothing can be copied. The last replica may stay in the ISR while it is offline.
    pub(crate) fn without_leader(&self, cluster: &Cluster) -> impl Iterator<Item = u32> {
        (0..index_u32(cluster.partitions())).filter(move |partition| {
            cluster.placement.slots(*partition).all(|slot| {
                let broker = cluster.placement.brokers[slot];
                cluster.brokers[usize::from(broker)].state != BrokerState::Alive
                    || self.out_of_sync.contains(&(*partition, broker))
            })
        })
    }

    /// For each broker, whether it may hold replicas after the plan.
    pub(crate) fn holds(&self) -> Vec<bool> {
        self.roles.iter().map(|role| role.holds).collect()
    }
}

/// The brokers with these ids.
pub(crate) fn find(cluster: &Cluster, ids: &[NodeId]) -> Result<Vec<BrokerIndex>, Refusal> {
    let unknown: Vec<NodeId> =
        ids.iter().copied().filter(|id| cluster.broker(*id).is_none()).collect();
    if !unknown.is_empty() {
        return Err(Refusal::UnknownBrokers(unknown));
    }
    Ok(ids.iter().filter_map(|id| cluster.broker(*id)).collect())
}

/// For each topic, whether `names` contains it.
fn topics(cluster: &Cluster, names: &[String]) -> Result<Vec<bool>, Refusal> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let named: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let fixed: Vec<bool> =
        cluster.topics.iter().map(|it| named.contains(it.name.as_str())).collect();
    if fixed.iter().filter(|it| **it).count() < named.len() {
        let known: BTreeSet<&str> = cluster.topics.iter().map(|it| it.name.as_str()).collect();
        let unknown = named.difference(&known).map(|it| (*it).to_owned()).collect();
        return Err(Refusal::UnknownTopics(unknown));
    }
    Ok(fixed)
}

/// The slots of these replicas. Replicas that have left their broker meanwhile have none.
fn slots_of(cluster: &Cluster, replicas: &[WrongReplica]) -> Result<Vec<u32>, Refusal> {
    let mut slots = Vec::new();
    for it in replicas {
        let broker = find(cluster, &[it.broker])?;
        let partition = cluster.partition_named(&it.topic, it.partition);
        let partition = partition.ok_or_else(|| Refusal::UnknownTopics(vec![it.topic.clone()]))?;
        let of_partition = cluster.placement.slots(partition);
        let slot =
            of_partition.into_iter().find(|at| broker.contains(&cluster.placement.brokers[*at]));
        slots.extend(slot.map(index_u32));
    }
    Ok(slots)
}

/// Slots on failed disks of running brokers.
fn on_dead_disks(cluster: &Cluster) -> Vec<u32> {
    if cluster.disks.iter().all(|disk| disk.is_alive) {
        return Vec::new();
    }
    (0..index_u32(cluster.placement.brokers.len()))
        .filter(|it| cluster.is_on_failed_disk(*it))
        .collect()
}
