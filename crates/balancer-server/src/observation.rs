//! The data that the REST API reads without sending requests, and the settings that it can change.

use crate::Compared;
use quorate_balancer::detect::{Healing, Kind};
use quorate_balancer::{Cluster, ForecastErrors, Sizing};
use quorate_base::NodeId;
use quorate_operations::ExecutorState;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

/// The state of the cluster at one moment.
#[derive(Clone, Debug)]
pub struct Observation {
    /// Brokers, disks, loads and replicas.
    pub cluster: Cluster,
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
