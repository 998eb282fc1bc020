//! What a request asks for, in a form that can be logged: names, ids and values, but no secrets.

use quorate_controller::{Effect, effect};
use quorate_ops::names::{self, quota_entity};
use quorate_protocol::messages::*;
use quorate_protocol::{ControllerRequest, KStr};
use serde_json::{Value, json};
use std::cell::Cell;

/// A line lists at most this many elements. The metadata log has everything that a request changed.
const ELEMENTS_MAX: usize = 200;
/// The room for names and values, as JSON. Any client can send them, and a socket thread copies them.
pub const TEXT_BYTES_MAX: usize = 64 * 1024;
/// Each later text still gets this room, so the name of a topic always fits.
const SHORT_TEXT_BYTES: usize = 256;

/// How the audit treats a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestClass {
    /// An administrator's change: always logged.
    Change,
    /// Brokers send these on their own: logged if configured, or if denied.
    Routine,
    /// Brokers send these all the time: logged if they changed something, or were denied.
    Heartbeat,
    /// Changes nothing, or belongs to the quorum protocol: logged if denied.
    Read,
}

/// The class of a request.
pub fn class(request: &ControllerRequest) -> RequestClass {
    // `quorate quorum status` uses this to find the levels that all nodes support.
    if matches!(request, ControllerRequest::UpdateFeatures(it) if it.validate_only) {
        return RequestClass::Read;
    }
    match effect(request) {
        Effect::Nothing => RequestClass::Read,
        Effect::Change | Effect::BrokerChange => RequestClass::Change,
        Effect::Report => RequestClass::Routine,
        Effect::Heartbeat => RequestClass::Heartbeat,
    }
}

/// What was requested.
#[derive(Clone, PartialEq, Debug)]
pub struct RequestSummary {
    /// As JSON text. Thousands of requests may wait with their summaries, and a [`Value`] takes fifty times the memory.
    what: Box<str>,
    /// A secret value was left out. Error messages may repeat it.
    pub has_secret: bool,
    /// Number of elements that were left out because of the limit, without their nested elements.
    pub more: usize,
}

impl RequestSummary {
    /// The memory that it takes.
    pub fn text_bytes(&self) -> usize {
        self.what.len()
    }

    /// Uses Kafka's field names.
    pub fn what(&self) -> Value {
        serde_json::from_str(&self.what).unwrap_or_default()
    }
}

/// Walks the lists of a request until the line has enough elements.
struct Few {
    room: Cell<usize>,
    more: Cell<usize>,
    bytes: Cell<usize>,
}

impl Few {
    fn of<'a, T>(&'a self, list: &'a [T]) -> impl Iterator<Item = &'a T> {
        list.iter().enumerate().map_while(|(at, element)| match self.room.get() {
            0 => {
                self.more.set(self.more.get() + list.len() - at);
                None
            }
            room => {
                self.room.set(room - 1);
                Some(element)
            }
        })
    }

    /// As much of the text as there is room for.
    fn text(&self, text: &str) -> String {
        let (room, mut used) = (self.bytes.get().max(SHORT_TEXT_BYTES), 0);
        let end = text.find(|it: char| {
            used += if it.is_ascii_control() { "\\u0000".len() } else { it.len_utf8() };
            used > room
        });
        self.bytes.set(self.bytes.get().saturating_sub(used));
        end.map_or_else(|| text.to_owned(), |end| format!("{}...", &text[..end]))
    }

    fn optional(&self, text: Option<&KStr>) -> Option<String> {
        text.map(|it| self.text(it))
    }

    fn endpoint(&self, name: &str, host: &str, port: u16) -> String {
        format!("{}://{}:{port}", self.text(name), self.text(host))
    }

    fn numbers(&self, list: &[i32]) -> Value {
        self.of(list).copied().collect()
    }
}

/// Summarizes a request of any class except [`RequestClass::Read`].
pub fn asked(request: &ControllerRequest) -> RequestSummary {
    use ControllerRequest as R;
    let mut has_secret = false;
    let few = &Few {
        room: Cell::new(ELEMENTS_MAX),
        more: Cell::new(0),
        bytes: Cell::new(TEXT_BYTES_MAX),
    };
    let what = match request {
        R::CreateTopics(it) => create_topics(it, few, &mut has_secret),
        R::DeleteTopics(it) => delete_topics(it, few),
        R::CreatePartitions(it) => create_partitions(it, few),
        R::AlterConfigs(it) => alter_configs(it, few, &mut has_secret),
        R::IncrementalAlterConfigs(it) => incremental_alter_configs(it, few, &mut has_secret),
        R::CreateAcls(it) => create_acls(it, few),
        R::DeleteAcls(it) => delete_acls(it, few),
        R::CreateDelegationToken(it) => create_token(it, few),
        // The name of a token is its HMAC, which is also the owner's password. So the token is not logged.
        R::RenewDelegationToken(it) => json!({ "renewPeriodMs": it.renew_period_ms }),
        R::ExpireDelegationToken(it) => json!({ "expiryTimePeriodMs": it.expiry_time_period_ms }),
        R::ElectLeaders(it) => elect_leaders(it, few),
        R::AlterPartitionReassignments(it) => reassignments(it, few),
        R::AlterClientQuotas(it) => client_quotas(it, few),
        R::AlterUserScramCredentials(it) => scram_credentials(it, few),
        R::UpdateFeatures(it) => update_features(it, few),
        R::BrokerRegistration(it) => json!({
            "brokerId": it.broker_id,
            "incarnationId": it.incarnation_id.to_string(),
            "previousBrokerEpoch": it.previous_broker_epoch,
            "rack": few.optional(it.rack.as_ref()),
            "listeners": few.of(&it.listeners)
                .map(|it| few.endpoint(&it.name, &it.host, it.port)).collect::<Vec<_>>(),
        }),
        R::UnregisterBroker(it) => json!({ "brokerId": it.broker_id }),
        R::ControllerRegistration(it) => json!({
            "controllerId": it.controller_id,
            "incarnationId": it.incarnation_id.to_string(),
            "listeners": few.of(&it.listeners)
                .map(|it| few.endpoint(&it.name, &it.host, it.port)).collect::<Vec<_>>(),
        }),
        R::UnregisterController(it) => json!({ "controllerId": it.controller_id }),
        R::AddRaftVoter(it) => json!({
            "voterId": it.voter_id,
            "voterDirectoryId": it.voter_directory_id.to_string(),
            "listeners": few.of(&it.listeners)
                .map(|it| few.endpoint(&it.name, &it.host, it.port)).collect::<Vec<_>>(),
        }),
        R::RemoveRaftVoter(it) => json!({
            "voterId": it.voter_id,
            "voterDirectoryId": it.voter_directory_id.to_string(),
        }),
        R::UpdateRaftVoter(it) => json!({
            "voterId": it.voter_id,
            "voterDirectoryId": it.voter_directory_id.to_string(),
            "listeners": few.of(&it.listeners)
                .map(|it| few.endpoint(&it.name, &it.host, it.port)).collect::<Vec<_>>(),
        }),
        R::TransferLeadership(it) => json!({ "successorId": it.successor_id }),
        R::AlterPartition(it) => alter_partition(it, few),
        R::AllocateProducerIds(it) => json!({ "brokerId": it.broker_id }),
        R::AssignReplicasToDirs(it) => json!({
            "brokerId": it.broker_id,
            "directories": few.of(&it.directories).map(|it| it.id.to_string()).collect::<Vec<_>>(),
        }),
        R::BrokerHeartbeat(it) => json!({
            "brokerId": it.broker_id,
            "wantFence": it.want_fence,
            "wantShutDown": it.want_shut_down,
            "currentMetadataOffset": it.current_metadata_offset,
        }),
        _ => Value::Null,
    };
    let more = few.more.get();
    // Elements that were left out were not checked for secrets.
    RequestSummary { what: what.to_string().into(), has_secret: has_secret || more > 0, more }
}

fn config_value(
    few: &Few,
    resource: i8,
    name: &str,
    value: Option<&KStr>,
    has_secret: &mut bool,
) -> Value {
    match value {
        Some(_) if names::is_secret_config(resource, name) => {
            *has_secret = true;
            json!(names::HIDDEN)
        }
        value => json!(few.optional(value)),
    }
}

fn create_topics(request: &CreateTopicsRequest, few: &Few, has_secret: &mut bool) -> Value {
    const TOPIC: i8 = 2;
    let mut topics = Vec::new();
    for topic in few.of(&request.topics) {
        let configs = few.of(&topic.configs).map(|it| {
            (few.text(&it.name), config_value(few, TOPIC, &it.name, it.value.as_ref(), has_secret))
        });
        let mut shown = json!({
            "name": few.text(&topic.name),
            "numPartitions": topic.num_partitions,
            "replicationFactor": topic.replication_factor,
            "configs": configs.collect::<serde_json::Map<_, _>>(),
        });
        if !topic.assignments.is_empty() {
            let assignments = few.of(&topic.assignments);
            let assignments =
                assignments.map(|it| (it.partition_index.to_string(), few.numbers(&it.broker_ids)));
            shown["assignments"] = assignments.collect::<serde_json::Map<_, _>>().into();
        }
        topics.push(shown);
    }
    json!({ "topics": topics, "validateOnly": request.validate_only })
}

fn delete_topics(request: &DeleteTopicsRequest, few: &Few) -> Value {
    let by_state = few.of(&request.topics).map(|it| match &it.name {
        Some(name) => json!({ "name": few.text(name) }),
        None => json!({ "topicId": it.topic_id.to_string() }),
    });
    let by_name = few.of(&request.topic_names).map(|name| json!({ "name": few.text(name) }));
    json!({ "topics": by_state.chain(by_name).collect::<Vec<_>>() })
}

fn create_partitions(request: &CreatePartitionsRequest, few: &Few) -> Value {
    let topics = few.of(&request.topics).map(|it| {
        let assignments = it.assignments.as_ref();
        let assignments = assignments
            .map(|all| few.of(all).map(|it| few.numbers(&it.broker_ids)).collect::<Vec<_>>());
        json!({ "name": few.text(&it.name), "count": it.count, "assignments": assignments })
    });
    json!({ "topics": topics.collect::<Vec<_>>(), "validateOnly": request.validate_only })
}

fn alter_configs(request: &AlterConfigsRequest, few: &Few, has_secret: &mut bool) -> Value {
    let mut resources = Vec::new();
    for resource in few.of(&request.resources) {
        let kind = resource.resource_type;
        let configs = few.of(&resource.configs).map(|it| {
            (few.text(&it.name), config_value(few, kind, &it.name, it.value.as_ref(), has_secret))
        });
        resources.push(json!({
            "resource": config_resource(kind, &few.text(&resource.resource_name)),
            "configs": configs.collect::<serde_json::Map<_, _>>(),
        }));
    }
    json!({ "resources": resources, "validateOnly": request.validate_only })
}

fn incremental_alter_configs(
    request: &IncrementalAlterConfigsRequest,
    few: &Few,
    has_secret: &mut bool,
) -> Value {
    let mut resources = Vec::new();
    for resource in few.of(&request.resources) {
        let kind = resource.resource_type;
        let configs = few.of(&resource.configs).map(|it| {
            json!({
                "name": few.text(&it.name),
                "operation": names::config_operation(it.config_operation),
                "value": config_value(few, kind, &it.name, it.value.as_ref(), has_secret),
            })
        });
        resources.push(json!({
            "resource": config_resource(kind, &few.text(&resource.resource_name)),
            "configs": configs.collect::<Vec<_>>(),
        }));
    }
    json!({ "resources": resources, "validateOnly": request.validate_only })
}

/// As in [`super::outcome`].
pub(super) fn config_resource(kind: i8, name: &str) -> String {
    format!("{}:{name}", names::config_resource(kind))
}

fn create_acls(request: &CreateAclsRequest, few: &Few) -> Value {
    let creations = few.of(&request.creations).map(|it| {
        json!({
            "resource": format!("{}:{}", names::acl_resource(it.resource_type), few.text(&it.resource_name)),
            "patternType": names::acl_pattern(it.resource_pattern_type),
            "principal": few.text(&it.principal),
            "host": few.text(&it.host),
            "operation": names::acl_operation(it.operation),
            "permission": names::acl_permission(it.permission_type),
        })
    });
    json!({ "creations": creations.collect::<Vec<_>>() })
}

fn delete_acls(request: &DeleteAclsRequest, few: &Few) -> Value {
    let filters = few.of(&request.filters).map(|it| {
        json!({
            "resourceType": names::acl_resource(it.resource_type_filter),
            "resourceName": few.optional(it.resource_name_filter.as_ref()),
            "patternType": names::acl_pattern(it.pattern_type_filter),
            "principal": few.optional(it.principal_filter.as_ref()),
            "host": few.optional(it.host_filter.as_ref()),
            "operation": names::acl_operation(it.operation),
            "permission": names::acl_permission(it.permission_type),
        })
    });
    json!({ "filters": filters.collect::<Vec<_>>() })
}

fn create_token(request: &CreateDelegationTokenRequest, few: &Few) -> Value {
    let owner = request.owner_principal_name.as_ref().filter(|name| !name.is_empty());
    let kind = few.text(request.owner_principal_type.as_deref().unwrap_or("User"));
    let renewers = few.of(&request.renewers);
    let renewers = renewers
        .map(|it| format!("{}:{}", few.text(&it.principal_type), few.text(&it.principal_name)));
    json!({
        "owner": owner.map(|name| format!("{kind}:{}", few.text(name))),
        "renewers": renewers.collect::<Vec<_>>(),
        "maxLifetimeMs": request.max_lifetime_ms,
    })
}

fn elect_leaders(request: &ElectLeadersRequest, few: &Few) -> Value {
    let topics = request.topic_partitions.as_ref();
    let topics = topics.map(|all| {
        few.of(all)
            .map(|it| (few.text(&it.topic), few.numbers(&it.partitions)))
            .collect::<serde_json::Map<_, _>>()
    });
    json!({ "electionType": names::election_type(request.election_type), "partitions": topics })
}

fn reassignments(request: &AlterPartitionReassignmentsRequest, few: &Few) -> Value {
    let partitions = few.of(&request.topics).flat_map(|topic| {
        few.of(&topic.partitions).map(move |it| {
            let replicas = it.replicas.as_deref().map(|all| few.numbers(all));
            (format!("{}-{}", few.text(&topic.name), it.partition_index), json!(replicas))
        })
    });
    json!({
        "replicas": partitions.collect::<serde_json::Map<_, _>>(),
        "allowReplicationFactorChange": request.allow_replication_factor_change,
    })
}

fn client_quotas(request: &AlterClientQuotasRequest, few: &Few) -> Value {
    let entries = few.of(&request.entries).map(|entry| {
        let parts = few.of(&entry.entity);
        let parts = Vec::from_iter(parts.map(|it| (few.text(&it.entity_type), few.optional(it.entity_name.as_ref()))));
        let ops = few.of(&entry.ops);
        let ops = ops.map(|it| (few.text(&it.key), json!((!it.remove).then_some(it.value))));
        json!({
            "entity": quota_entity(parts.iter().map(|(kind, name)| (kind.as_str(), name.as_deref()))),
            "limits": ops.collect::<serde_json::Map<_, _>>(),
        })
    });
    json!({ "entries": entries.collect::<Vec<_>>(), "validateOnly": request.validate_only })
}

fn scram_credentials(request: &AlterUserScramCredentialsRequest, few: &Few) -> Value {
    let mechanism = names::scram_mechanism;
    let deletions = few.of(&request.deletions);
    let upsertions = few.of(&request.upsertions);
    json!({
        "deletions": deletions
            .map(|it| json!({ "user": few.text(&it.name), "mechanism": mechanism(it.mechanism) }))
            .collect::<Vec<_>>(),
        "upsertions": upsertions
            .map(|it| json!({
                "user": few.text(&it.name),
                "mechanism": mechanism(it.mechanism),
                "iterations": it.iterations,
            }))
            .collect::<Vec<_>>(),
    })
}

fn update_features(request: &UpdateFeaturesRequest, few: &Few) -> Value {
    let updates = few.of(&request.feature_updates).map(|it| {
        json!({
            "feature": few.text(&it.feature),
            "maxVersionLevel": it.max_version_level,
            "upgradeType": names::upgrade_type(it.upgrade_type),
        })
    });
    json!({ "featureUpdates": updates.collect::<Vec<_>>(), "validateOnly": request.validate_only })
}

fn alter_partition(request: &AlterPartitionRequest, few: &Few) -> Value {
    let partitions = few.of(&request.topics).flat_map(|topic| {
        few.of(&topic.partitions).map(move |it| {
            let with_epochs = few.of(&it.new_isr_with_epochs).map(|it| it.broker_id);
            json!({
                "topicId": topic.topic_id.to_string(),
                "partition": it.partition_index,
                "newIsr": few.of(&it.new_isr).copied().chain(with_epochs).collect::<Vec<_>>(),
            })
        })
    });
    json!({ "brokerId": request.broker_id, "partitions": partitions.collect::<Vec<_>>() })
}
