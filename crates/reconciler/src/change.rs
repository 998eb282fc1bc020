//! What the operator does.

use crate::adoption::AdoptionStep;
use crate::kafka::KafkaStatus;
use crate::observed::{Command, RequestKey};
use crate::queue::{Queue, TaskId};
use crate::request::{RebalanceRequest, RebalanceSpec};
use crate::status::{PoolStatus, RebalanceStatus};
use quorate_base::{NodeId, Uuid};
use std::collections::BTreeSet;

/// A change that the driver executes. Writes to Kubernetes fail if the object changed since it was observed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Change {
    /// Store the queue. This is always the only change of a plan.
    StoreQueue(Queue),
    /// Write the status of the `KafkaRebalance` with this uid.
    WriteRebalance(String, RebalanceStatus),
    /// Create or change the `KafkaRebalance` with this name: it has this spec, and needs no approval.
    ApplyDrain(String, RebalanceSpec),
    /// Delete the `KafkaRebalance` with this uid.
    DeleteRebalance(String),
    /// Remove the command from the annotations of the `KafkaRebalance` with this uid.
    RemoveCommand(String, Command),
    /// Send a request to the balancer.
    Request(BalancerRequest),
    /// Cordon a broker, so that it gets no new replicas, or remove the cordon.
    Cordon {
        /// The broker.
        broker: NodeId,
        /// Whether it gets no new replicas.
        is_cordoned: bool,
    },
    /// Cordon exactly these volumes of a broker. A broker that is down can only lose cordons.
    CordonVolumes {
        /// The broker.
        broker: NodeId,
        /// The ids of the volumes.
        volumes: BTreeSet<u32>,
    },
    /// Delete the claim of a node's volume with this name.
    DeleteClaim(NodeId, String),
    /// Create, update and delete the objects behind the listeners.
    UpdateListeners,
    /// Delete the balancer's pod. It gets a new one if it is still wanted.
    RestartBalancer,
    /// Create or update the services, the disruption budget and the balancer. The balancer's pod stays if it exists.
    CreateServices,
    /// Create a node's pod, with everything that it needs. What exists already stays.
    CreatePod(NodeId),
    /// Write the file of a node's pod again, and create its missing claims. The pod stays.
    ProvidePod(NodeId),
    /// Request more space for a node's volumes, and update whether they are deleted with the cluster.
    GrowClaims(NodeId),
    /// Delete the pod of a node that is removed.
    DeletePod(NodeId),
    /// Delete the pod of a node that stays.
    RestartPod(NodeId),
    /// Remove a broker from Kafka's metadata.
    Unregister(NodeId),
    /// Remove a controller that does not vote from Kafka's metadata.
    UnregisterController(NodeId),
    /// Make the controller with this directory a voter.
    AddVoter(NodeId, Uuid),
    /// Remove the voter with this directory.
    RemoveVoter(NodeId, Uuid),
    /// Set a dynamic setting of all brokers, or delete it.
    Configure(String, Option<String>),
    /// Change `metadata.version` to this level.
    SetMetadataVersion(i16),
    /// Add the finalizer to the `KafkaNodePool` with this name, or remove it.
    HoldPool(String, bool),
    /// Take a step of an adoption or hand-back.
    Adoption(AdoptionStep),
    /// Write the status of the `Kafka` resource.
    WriteKafka(KafkaStatus),
    /// Write the status of the `KafkaNodePool` with this name.
    WritePool(String, PoolStatus),
}

impl Change {
    /// Whether it stops a node or takes something from it. The driver drops such a change if its plan is no longer fresh: another
    /// node may have failed since.
    pub fn needs_fresh_plan(&self) -> bool {
        matches!(
            self,
            Change::DeletePod(_)
                | Change::RestartPod(_)
                | Change::DeleteClaim(..)
                | Change::Unregister(_)
                | Change::RemoveVoter(..)
        )
    }

    /// Whether it writes a `KafkaRebalance` or asks the balancer. If that keeps failing, the driver executes the rest of the plan.
    pub fn is_about_a_rebalance(&self) -> bool {
        matches!(
            self,
            Change::WriteRebalance(..)
                | Change::RemoveCommand(..)
                | Change::ApplyDrain(..)
                | Change::DeleteRebalance(_)
                | Change::Request(_)
        )
    }

    /// Whether the rest of the plan is executed even if this change fails. So a node that exceeds a quota, or a setting that Kafka
    /// refuses, blocks nothing else.
    pub fn is_independent(&self) -> bool {
        matches!(
            self,
            Change::Cordon { .. }
                | Change::CordonVolumes { .. }
                | Change::DeleteClaim(..)
                | Change::UpdateListeners
                | Change::RestartBalancer
                | Change::CreateServices
                | Change::CreatePod(_)
                | Change::ProvidePod(_)
                | Change::GrowClaims(_)
                | Change::Unregister(_)
                | Change::UnregisterController(_)
                | Change::AddVoter(..)
                | Change::RemoveVoter(..)
                | Change::Configure(..)
                | Change::SetMetadataVersion(_)
        )
    }
}

/// A request to the balancer. It carries [`Queue::fence`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum BalancerRequest {
    /// Make a plan, or execute the newest one. The response belongs to the key.
    Plan(RequestKey, RebalanceRequest),
    /// Stop this task.
    Stop(TaskId),
}
