//! What topics and users have in common. They need no queue: each resource is compared with Kafka's metadata, one step at a time.

use crate::reason::Reason;

/// The metadata and status of a `KafkaTopic` or `KafkaUser`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Entity {
    /// The resource's name.
    pub name: String,
    /// When it was created.
    pub created_ms: i64,
    /// A user has deleted it.
    pub is_deleted: bool,
    /// That happened before the `Kafka` resource was created, so together with an earlier one. Such a deletion keeps what Kafka has.
    pub is_deleted_before_cluster: bool,
    /// It has the operator's finalizer.
    pub is_held: bool,
    /// A user has paused it.
    pub is_paused: bool,
    /// Its spec is so large that the operator has not read it.
    pub is_too_large: bool,
    /// Its status describes its present spec.
    pub is_reported: bool,
    /// The name in Kafka that its status has. The operator stores the name there before it changes anything in Kafka.
    pub claim: Option<String>,
}

/// The status of a `KafkaTopic` or `KafkaUser`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EntityStatus {
    /// [`Reason::Completed`] means that it is ready.
    pub reason: Reason,
    /// What happened, and what the user can do.
    pub message: String,
    /// The next [`Entity::claim`].
    pub claim: Option<String>,
}

/// The next step for one resource. Each can be repeated.
#[derive(Clone, PartialEq, Debug)]
pub enum Step<R> {
    /// Add the finalizer.
    Hold,
    /// Remove the finalizer.
    Release,
    /// Execute all of these. If one fails, report [`Entity::refused`].
    Send(Vec<R>),
    /// Write this status, unless the resource has it.
    Report(EntityStatus),
    /// Nothing.
    Wait,
}

/// Why the planner has no metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoMetadata {
    /// There is no `Kafka` resource.
    NoCluster,
    /// No active controller responds.
    NoQuorum,
}

impl Entity {
    /// The status after a request has failed.
    pub fn refused(&self, why: &str) -> EntityStatus {
        let message = format!("{}. The operator tries again.", why.trim_end_matches('.'));
        EntityStatus { reason: Reason::ChangeFailed, message, claim: self.claim.clone() }
    }

    /// Reports without changing the claim.
    pub(crate) fn report<R>(&self, reason: Reason, message: impl Into<String>) -> Step<R> {
        Step::Report(EntityStatus { reason, message: message.into(), claim: self.claim.clone() })
    }

    /// The step that comes before all work in Kafka, if one is needed.
    pub(crate) fn first_step<R>(&self, missing: Option<NoMetadata>) -> Option<Step<R>> {
        Some(match missing {
            _ if self.is_deleted && !self.is_held => Step::Wait,
            _ if self.is_deleted_before_cluster => Step::Release,
            Some(NoMetadata::NoCluster) if self.is_held => Step::Release,
            _ if self.is_too_large && !self.is_deleted => self.report(
                Reason::InvalidSpec,
                "The spec is too large, so the operator does not read it and changes nothing in Kafka. Shorten it.",
            ),
            Some(NoMetadata::NoCluster) => self.report(
                Reason::UnknownCluster,
                "The label strimzi.io/cluster names no Kafka resource of this namespace. Create it, or correct the label.",
            ),
            _ if self.is_paused => self.report(
                Reason::PausedByUser,
                "The operator changes and deletes nothing. Remove the annotation strimzi.io/pause-reconciliation to resume.",
            ),
            // An election must not rewrite the status of every topic.
            Some(NoMetadata::NoQuorum) if self.is_reported => Step::Wait,
            Some(NoMetadata::NoQuorum) => self.report(
                Reason::WaitingForQuorum,
                "No active controller responds. The operator continues when one does.",
            ),
            None if !self.is_held => Step::Hold,
            None => return None,
        })
    }
}

/// Stores the name before the first request.
pub(crate) fn claim<R>(name: &str) -> Step<R> {
    Step::Report(EntityStatus {
        reason: Reason::Reconfiguring,
        message: format!("The operator begins to manage {name} in Kafka."),
        claim: Some(name.to_owned()),
    })
}
