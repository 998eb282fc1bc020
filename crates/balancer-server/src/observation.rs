//! The data that the REST API reads without sending requests, and the settings that it can change.

use crate::Compared;
use crate::capacity::Capacities;
use crate::clock::wall_ms;
use crate::cluster::{ClusterState, LoadMeter, to_model, to_model_during_moves};
use quorate_balancer::detect::{Healing, Kind};
use quorate_balancer::{BrokerIndex, Cluster, ForecastErrors, ModelError, Settings, Sizing};
use quorate_base::NodeId;
use quorate_operations::ExecutorState;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;

/// The state of the cluster at one moment.
#[derive(Clone, Debug)]
pub struct Observation {
    /// Brokers, disks, loads and replicas as plans see them: moves count as done. Show people [`Observation::current`] instead.
    pub cluster: Cluster,
    /// The same with the old and the new replicas; `None` if no partition is being reassigned.
    pub during_moves: Option<Cluster>,
    /// Partitions without a leader, by their index in the model. Sorted.
    pub without_leader: Vec<u32>,
    /// When it was observed, in milliseconds since the Unix epoch.
    pub observed_ms: i64,
    /// The share of partitions with a measured load, from 0 to 1. The load of the others is estimated.
    pub measured: f64,
    /// Whether brokers should be added or removed.
    pub sizing: Sizing,
    /// The broker that clients see as the controller.
    pub controller: Option<NodeId>,
    /// Replicas that are not in sync: the partition's index in the model, and the broker. Sorted.
    pub out_of_sync: Vec<(u32, NodeId)>,
    /// Partitions that are being reassigned, by their index in the model. Sorted.
    pub moving: Vec<u32>,
    /// How far the forecasts of the load were off; `None` in the first eight days.
    pub forecast_errors: Option<ForecastErrors>,
    /// What the comparison of replicas has found; `None` if it is off.
    pub compared: Option<Compared>,
    /// Partitions with fewer in-sync replicas than `min.insync.replicas`, by their index in the model. Sorted.
    pub below_min_isr: Vec<u32>,
}

impl Observation {
    /// The observation of a cluster that was just read. `min_in_sync` has `min.insync.replicas` by topic.
    pub(crate) fn of(
        state: &ClusterState,
        meter: &LoadMeter,
        capacities: &Capacities,
        min_in_sync: &BTreeMap<String, usize>,
        plans: &Settings,
    ) -> Result<Observation, ModelError> {
        let cluster = to_model(state, meter, capacities)?;
        let (mut moving, mut below_min_isr) = (Vec::new(), Vec::new());
        let mut without_leader = Vec::new();
        let topics = state.topics.iter();
        let partitions =
            topics.flat_map(|(name, it)| it.partitions.iter().map(move |it| (name, it)));
        for (number, (topic, partition)) in (0..).zip(partitions) {
            if partition.is_moving() {
                moving.push(number);
            }
            if partition.leader.is_none() {
                without_leader.push(number);
            }
            if min_in_sync.get(topic).is_some_and(|min| partition.isr.len() < *min) {
                below_min_isr.push(number);
            }
        }
        let during_moves = moving.first().map(|_| to_model_during_moves(state, meter, capacities));
        Ok(Observation {
            sizing: Sizing::of(&cluster, plans),
            measured: meter.confidence(cluster.partitions()).partitions,
            cluster,
            during_moves: during_moves.transpose()?,
            without_leader,
            observed_ms: wall_ms(),
            controller: state.controller,
            out_of_sync: state.out_of_sync(),
            moving,
            below_min_isr,
            forecast_errors: None,
            compared: None,
        })
    }

    /// Where the replicas are now. A broker has a replica until its move has ended. Take leaders from [`Observation::leader`].
    pub fn current(&self) -> &Cluster {
        self.during_moves.as_ref().unwrap_or(&self.cluster)
    }

    /// The broker that leads the partition with this index in the model.
    pub fn leader(&self, partition: u32) -> Option<BrokerIndex> {
        let has_leader = self.without_leader.binary_search(&partition).is_err();
        has_leader.then(|| self.current().placement.partition(partition).leader_broker())
    }
}

/// The newest observation; `None` until the first one is complete.
pub type Observations = watch::Receiver<Option<Arc<Observation>>>;

/// Settings that administrators can change at runtime. A restart resets them, as in Cruise Control.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Controls {
    /// Why the load measurement is paused; `None` if it is running.
    pub measuring_paused: Option<String>,
    /// Which problems are repaired automatically. The initial value comes from the properties file.
    pub healing: Healing,
    /// The problems for which that is disabled, although the internal topic does not say so yet.
    pub no_healing: BTreeSet<Kind>,
}

impl Controls {
    /// The self-healing that applies: without the problems that an administrator has disabled.
    pub(crate) fn healing_in(&self, state: &ExecutorState) -> Healing {
        let mut healing = self.healing.clone();
        healing.delays.retain(|kind, _| !self.is_disabled(*kind, state));
        healing
    }

    pub(crate) fn is_disabled(&self, kind: Kind, state: &ExecutorState) -> bool {
        self.no_healing.contains(&kind) || state.no_healing.iter().any(|it| it == kind.name())
    }
}
