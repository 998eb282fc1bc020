//! The endpoints: their names, methods, parameters and required roles.

use super::accounts::Role;

/// An endpoint of Cruise Control's REST API.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Endpoint {
    AddBroker,
    Admin,
    Bootstrap,
    DemoteBroker,
    FixOfflineReplicas,
    KafkaClusterState,
    Load,
    PartitionLoad,
    PauseSampling,
    Permissions,
    Proposals,
    Rebalance,
    RemoveBroker,
    RemoveDisks,
    ResumeSampling,
    Review,
    ReviewBoard,
    Rightsize,
    State,
    StopProposalExecution,
    TopicConfiguration,
    Train,
    UserTasks,
}

/// Forbids the execution of any plan but the last proposal. Cruise Control does not have it.
pub(crate) const ONLY_PROPOSED: &str = "only_proposed";
/// Names the proposal that the client has seen, and forbids the execution of other moves. Cruise Control does not have it.
pub(crate) const SEEN_PROPOSAL: &str = "seen_proposal";

/// The parameters that all endpoints accept.
const COMMON: &[&str] = &[
    "json",
    "get_response_schema",
    "doas",
    "reason",
    super::fence::PARAMETER,
    ONLY_PROPOSED,
    SEEN_PROPOSAL,
];

/// The parameters of requests that make a plan.
const PLAN: &[&str] = &[
    "allow_capacity_estimation",
    "data_from",
    "exclude_recently_demoted_brokers",
    "exclude_recently_removed_brokers",
    "excluded_topics",
    "fast_mode",
    "goals",
    "use_ready_default_goals",
    "verbose",
];

/// The parameters of requests that can execute their plan.
const EXECUTION: &[&str] = &[
    "broker_concurrent_leader_movements",
    "concurrent_leader_movements",
    "concurrent_partition_movements_per_broker",
    "dryrun",
    "execution_progress_check_interval_ms",
    "max_partition_movements_in_cluster",
    "replica_movement_strategies",
    "replication_throttle",
    "review_id",
    "skip_hard_goal_check",
    "stop_ongoing_execution",
];

impl Endpoint {
    pub(crate) const ALL: [Endpoint; 23] = [
        Endpoint::AddBroker,
        Endpoint::Admin,
        Endpoint::Bootstrap,
        Endpoint::DemoteBroker,
        Endpoint::FixOfflineReplicas,
        Endpoint::KafkaClusterState,
        Endpoint::Load,
        Endpoint::PartitionLoad,
        Endpoint::PauseSampling,
        Endpoint::Permissions,
        Endpoint::Proposals,
        Endpoint::Rebalance,
        Endpoint::RemoveBroker,
        Endpoint::RemoveDisks,
        Endpoint::ResumeSampling,
        Endpoint::Review,
        Endpoint::ReviewBoard,
        Endpoint::Rightsize,
        Endpoint::State,
        Endpoint::StopProposalExecution,
        Endpoint::TopicConfiguration,
        Endpoint::Train,
        Endpoint::UserTasks,
    ];

    /// The last part of its path, in lower case.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Endpoint::AddBroker => "add_broker",
            Endpoint::Admin => "admin",
            Endpoint::Bootstrap => "bootstrap",
            Endpoint::DemoteBroker => "demote_broker",
            Endpoint::FixOfflineReplicas => "fix_offline_replicas",
            Endpoint::KafkaClusterState => "kafka_cluster_state",
            Endpoint::Load => "load",
            Endpoint::PartitionLoad => "partition_load",
            Endpoint::PauseSampling => "pause_sampling",
            Endpoint::Permissions => "permissions",
            Endpoint::Proposals => "proposals",
            Endpoint::Rebalance => "rebalance",
            Endpoint::RemoveBroker => "remove_broker",
            Endpoint::RemoveDisks => "remove_disks",
            Endpoint::ResumeSampling => "resume_sampling",
            Endpoint::Review => "review",
            Endpoint::ReviewBoard => "review_board",
            Endpoint::Rightsize => "rightsize",
            Endpoint::State => "state",
            Endpoint::StopProposalExecution => "stop_proposal_execution",
            Endpoint::TopicConfiguration => "topic_configuration",
            Endpoint::Train => "train",
            Endpoint::UserTasks => "user_tasks",
        }
    }

    /// `POST` if the endpoint changes something, otherwise `GET`.
    pub(crate) fn method(self) -> &'static str {
        match self {
            Endpoint::Bootstrap
            | Endpoint::KafkaClusterState
            | Endpoint::Load
            | Endpoint::PartitionLoad
            | Endpoint::Permissions
            | Endpoint::Proposals
            | Endpoint::ReviewBoard
            | Endpoint::State
            | Endpoint::Train
            | Endpoint::UserTasks => "GET",
            _ => "POST",
        }
    }

    /// The minimum role for the endpoint.
    pub(crate) fn role(self) -> Role {
        match self {
            Endpoint::KafkaClusterState | Endpoint::UserTasks | Endpoint::ReviewBoard => {
                Role::Viewer
            }
            Endpoint::Bootstrap | Endpoint::Train => Role::Admin,
            _ if self.method() == "GET" => Role::User,
            _ => Role::Admin,
        }
    }

    /// Finds an endpoint by method and name. Ignores the case of the name.
    pub(crate) fn find(method: &str, name: &str) -> Option<Endpoint> {
        let found = Endpoint::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
        found.filter(|it| it.method() == method)
    }

    /// Whether the endpoint has this parameter. The name must be in lower case.
    pub(crate) fn accepts(self, parameter: &str) -> bool {
        let groups: &[&[&str]] = match self {
            Endpoint::Rebalance | Endpoint::Proposals => {
                &[PLAN, if self == Endpoint::Rebalance { EXECUTION } else { &[] }]
            }
            Endpoint::AddBroker
            | Endpoint::RemoveBroker
            | Endpoint::RemoveDisks
            | Endpoint::FixOfflineReplicas
            | Endpoint::TopicConfiguration
            | Endpoint::DemoteBroker => &[PLAN, EXECUTION],
            _ => &[],
        };
        let all = [COMMON, self.own_parameters()];
        all.iter().chain(groups).any(|group| group.contains(&parameter))
    }

    /// Parameters of this endpoint that are not in the common lists above.
    fn own_parameters(self) -> &'static [&'static str] {
        match self {
            Endpoint::AddBroker => &["brokerid", "kafka_assigner", "throttle_added_broker"],
            Endpoint::Admin => &[
                "broker_concurrent_leader_movements",
                "concurrent_intra_broker_partition_movements",
                "concurrent_leader_movements",
                "concurrent_partition_movements_per_broker",
                "disable_concurrency_adjuster_for",
                "disable_self_healing_for",
                "drop_recently_demoted_brokers",
                "drop_recently_removed_brokers",
                "enable_concurrency_adjuster_for",
                "enable_self_healing_for",
                "execution_progress_check_interval_ms",
                "max_partition_movements_in_cluster",
                "min_isr_based_concurrency_adjustment",
                "replication_throttle",
                "review_id",
            ],
            Endpoint::Bootstrap => &["clearmetrics", "developer_mode", "end", "start"],
            Endpoint::DemoteBroker => &[
                "brokerid",
                "brokerid_and_logdirs",
                "exclude_follower_demotion",
                "skip_urp_demotion",
            ],
            Endpoint::KafkaClusterState => &["topic", "verbose"],
            Endpoint::Load => &[
                "allow_capacity_estimation",
                "capacity_only",
                "end",
                "populate_disk_info",
                "start",
                "time",
            ],
            Endpoint::PartitionLoad => &[
                "allow_capacity_estimation",
                "avg_load",
                "brokerid",
                "end",
                "entries",
                "max_load",
                "min_valid_partition_ratio",
                "partition",
                "resource",
                "start",
                "topic",
            ],
            Endpoint::PauseSampling | Endpoint::ResumeSampling => &["review_id"],
            Endpoint::Proposals => &[
                "destination_broker_ids",
                "ignore_proposal_cache",
                "kafka_assigner",
                "rebalance_disk",
            ],
            Endpoint::Rebalance => &[
                "concurrent_intra_broker_partition_movements",
                "destination_broker_ids",
                "ignore_proposal_cache",
                "kafka_assigner",
                "rebalance_disk",
            ],
            Endpoint::RemoveBroker => {
                &["brokerid", "destination_broker_ids", "kafka_assigner", "throttle_removed_broker"]
            }
            Endpoint::RemoveDisks => &["brokerid_and_logdirs"],
            Endpoint::Review => &["approve", "discard"],
            Endpoint::ReviewBoard => &["review_ids"],
            Endpoint::Rightsize => &["num_brokers_to_add", "partition_count", "review_id", "topic"],
            Endpoint::State => &["substates", "super_verbose", "verbose"],
            Endpoint::StopProposalExecution => &["force_stop", "review_id", "stop_external_agent"],
            Endpoint::TopicConfiguration => {
                &["replication_factor", "skip_rack_awareness_check", "topic"]
            }
            Endpoint::Train => &["end", "start"],
            Endpoint::UserTasks => &[
                "client_ids",
                "endpoints",
                "entries",
                "fetch_completed_task",
                "types",
                "user_task_ids",
            ],
            Endpoint::FixOfflineReplicas | Endpoint::Permissions => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_lists_every_endpoint_with_its_role() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/balancer-api.md");
        let page = std::fs::read_to_string(page).expect("the page is there");
        for endpoint in Endpoint::ALL {
            let (method, name, role) = (endpoint.method(), endpoint.name(), endpoint.role().name());
            let row = format!("| `{method} {name}` | {role} | ");
            assert!(page.contains(&row), "{row} is missing in docs/reference/balancer-api.md");
        }
    }
}
