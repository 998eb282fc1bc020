//! Converts requests of the operations to Kafka's protocol.

use quorate_base::NodeId;
use quorate_client::resource_type::{BROKER, TOPIC};
use quorate_operations::{ConfigKey, Failure, KafkaRequest, KafkaResponse, TopicPartition};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use quorate_protocol::messages::elect_leaders_request::TopicPartitions;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode, KStr};
use std::collections::BTreeMap;

const SET: i8 = 0;
const DELETE: i8 = 1;
const PREFERRED: i8 = 0;
/// The timeout in requests to the controller.
const TIMEOUT_MS: i32 = 3_000;

/// A request in Kafka's protocol that combines several requests of the operations.
#[derive(Clone, Debug)]
pub struct KafkaCall {
    /// The broker that gets the request.
    pub broker: NodeId,
    pub request: AnyRequest,
    /// The indices of the operations' requests in their list.
    pub requests: Vec<usize>,
}

/// Combines requests of the same kind. `any` is the broker that forwards requests to the controller.
pub fn calls(requests: &[KafkaRequest], any: Option<NodeId>) -> Vec<KafkaCall> {
    let mut calls = Vec::new();
    let numbers = |is_wanted: &dyn Fn(&KafkaRequest) -> bool| -> Vec<usize> {
        (0..requests.len()).filter(|it| is_wanted(&requests[*it])).collect()
    };
    let mut add = |broker, requests: Vec<usize>, request: &dyn Fn() -> AnyRequest| {
        if !requests.is_empty() {
            calls.push(KafkaCall { broker, request: request(), requests });
        }
    };
    let any = any.unwrap_or(NodeId(-1));
    let is_reassignment =
        |it: &KafkaRequest| matches!(it, KafkaRequest::Move(_) | KafkaRequest::CancelMove(_));
    add(any, numbers(&is_reassignment), &|| reassignments(requests).into());
    let is_election = |it: &KafkaRequest| matches!(it, KafkaRequest::ElectPreferredLeader(_));
    add(any, numbers(&is_election), &|| elections(requests).into());
    // A broker rejects requests that are for the configuration or disks of another broker.
    let (mut configs, mut cordons, mut directories) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for (number, request) in requests.iter().enumerate() {
        let (group, broker) = match request {
            KafkaRequest::SetConfig(key, _) | KafkaRequest::RemoveConfig(key) => {
                // Kafka accepts or refuses all entries of a broker together. A refused cordon must not make the throttle fail too.
                (if key.is_cordon() { &mut cordons } else { &mut configs }, config_target(key, any))
            }
            KafkaRequest::MoveDirectory(_, broker, _) => (&mut directories, *broker),
            _ => continue,
        };
        group.entry(broker).or_insert_with(Vec::new).push(number);
    }
    for (broker, numbers) in configs.into_iter().chain(cordons) {
        let request = config_changes(numbers.iter().map(|it| &requests[*it]));
        add(broker, numbers, &|| request.clone().into());
    }
    for (broker, numbers) in directories {
        add(broker, numbers, &|| disk_moves(requests, broker).into());
    }
    calls
}

fn index(partition: &TopicPartition) -> i32 {
    i32::try_from(partition.partition).unwrap_or(i32::MAX)
}

fn reassignments(requests: &[KafkaRequest]) -> AlterPartitionReassignmentsRequest {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for request in requests {
        let (partition, replicas) = match request {
            KafkaRequest::Move(it) => (&it.partition, Some(it.to.clone())),
            KafkaRequest::CancelMove(partition) => (partition, None),
            _ => continue,
        };
        let partition_index = index(partition);
        let new = ReassignablePartition {
            partition_index,
            replicas: replicas.as_deref().map(NodeId::numbers),
            ..Default::default()
        };
        topics.entry(&partition.topic).or_default().push(new);
    }
    let topic = |(name, partitions): (&str, _)| ReassignableTopic {
        name: name.into(),
        partitions,
        ..Default::default()
    };
    let topics = topics.into_iter().map(topic).collect();
    AlterPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics, ..Default::default() }
}

fn elections(requests: &[KafkaRequest]) -> ElectLeadersRequest {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for request in requests {
        if let KafkaRequest::ElectPreferredLeader(partition) = request {
            topics.entry(&partition.topic).or_default().push(index(partition));
        }
    }
    let topic = |(name, partitions): (&str, _)| TopicPartitions {
        topic: name.into(),
        partitions,
        ..Default::default()
    };
    ElectLeadersRequest {
        election_type: PREFERRED,
        topic_partitions: Some(topics.into_iter().map(topic).collect()),
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    }
}

/// The broker that must get a request for this configuration entry.
fn config_target(key: &ConfigKey, any: NodeId) -> NodeId {
    match key {
        ConfigKey::Broker(broker, _) => *broker,
        ConfigKey::Topic(..) => any,
    }
}

/// The configuration changes among these requests.
pub(super) fn config_changes<'a>(
    requests: impl IntoIterator<Item = &'a KafkaRequest>,
) -> IncrementalAlterConfigsRequest {
    let mut resources: BTreeMap<(i8, String), Vec<AlterableConfig>> = BTreeMap::new();
    for request in requests {
        let (key, value) = match request {
            KafkaRequest::SetConfig(key, value) => (key, Some(KStr::from(value.as_str()))),
            KafkaRequest::RemoveConfig(key) => (key, None),
            _ => continue,
        };
        let (resource, name) = resource(key);
        let config_operation = if value.is_some() { SET } else { DELETE };
        let name = name.into();
        let config = AlterableConfig { name, config_operation, value, ..Default::default() };
        resources.entry(resource).or_default().push(config);
    }
    let resource = |((resource_type, name), configs): ((i8, String), _)| AlterConfigsResource {
        resource_type,
        resource_name: name.as_str().into(),
        configs,
        ..Default::default()
    };
    let resources = resources.into_iter().map(resource).collect();
    IncrementalAlterConfigsRequest { resources, ..Default::default() }
}

fn resource(key: &ConfigKey) -> ((i8, String), &str) {
    match key {
        ConfigKey::Broker(broker, name) => ((BROKER, broker.to_string()), name),
        ConfigKey::Topic(topic, name) => ((TOPIC, topic.clone()), name),
    }
}

fn disk_moves(requests: &[KafkaRequest], of: NodeId) -> AlterReplicaLogDirsRequest {
    let mut dirs: BTreeMap<&str, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for request in requests {
        if let KafkaRequest::MoveDirectory(partition, broker, path) = request
            && *broker == of
        {
            let topics = dirs.entry(path).or_default();
            topics.entry(&partition.topic).or_default().push(index(partition));
        }
    }
    let topic = |(name, partitions): (&str, _)| AlterReplicaLogDirTopic {
        name: name.into(),
        partitions,
        ..Default::default()
    };
    let dir = |(path, topics): (&str, BTreeMap<&str, _>)| AlterReplicaLogDir {
        path: path.into(),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    AlterReplicaLogDirsRequest { dirs: dirs.into_iter().map(dir).collect(), ..Default::default() }
}

/// Finds Kafka's result for one of the combined requests.
pub fn response_to(response: &AnyResponse, request: &KafkaRequest) -> KafkaResponse {
    let none = ErrorCode::None.code();
    let no_message = None::<KStr>;
    let found = match (response, request) {
        (AnyResponse::AlterPartitionReassignments(response), _) => {
            let (topic, partition) = partition_of(request);
            let topics = response.responses.iter().filter(|it| it.name.as_str() == topic);
            let mut partitions = topics.flat_map(|it| &it.partitions);
            let found = partitions.find(|it| it.partition_index == partition);
            match found {
                _ if response.error_code != none => {
                    Some((response.error_code, response.error_message.clone()))
                }
                found => found.map(|it| (it.error_code, it.error_message.clone())),
            }
        }
        (AnyResponse::ElectLeaders(response), _) => {
            let (topic, partition) = partition_of(request);
            let results = &response.replica_election_results;
            let topics = results.iter().filter(|it| it.topic.as_str() == topic);
            let mut partitions = topics.flat_map(|it| &it.partition_result);
            let found = partitions.find(|it| it.partition_id == partition);
            match found {
                _ if response.error_code != none => Some((response.error_code, no_message)),
                found => found.map(|it| (it.error_code, it.error_message.clone())),
            }
        }
        (AnyResponse::AlterReplicaLogDirs(response), _) => {
            let (topic, partition) = partition_of(request);
            let topics = response.results.iter().filter(|it| it.topic_name.as_str() == topic);
            let mut partitions = topics.flat_map(|it| &it.partitions);
            let found = partitions.find(|it| it.partition_index == partition);
            found.map(|it| (it.error_code, no_message))
        }
        (
            AnyResponse::IncrementalAlterConfigs(response),
            KafkaRequest::SetConfig(key, _) | KafkaRequest::RemoveConfig(key),
        ) => {
            let ((kind, name), _) = resource(key);
            let is_same = |it: &&_| is_resource(it, kind, &name);
            let found = response.responses.iter().find(is_same);
            found.map(|it| (it.error_code, it.error_message.clone()))
        }
        _ => None,
    };
    let Some((code, message)) = found else {
        let why = format!("Kafka's response does not mention {}", name_of(request));
        return KafkaResponse::Missing(Failure { why });
    };
    judge(code, message, request)
}

fn is_resource(
    it: &quorate_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse,
    kind: i8,
    name: &str,
) -> bool {
    it.resource_type == kind && it.resource_name.as_str() == name
}

fn judge(code: i16, message: Option<KStr>, request: &KafkaRequest) -> KafkaResponse {
    let error = ErrorCode::from_code(code);
    match (error, request) {
        (Some(ErrorCode::None), _)
        // The partition is already in the requested state.
        | (Some(ErrorCode::NoReassignmentInProgress), KafkaRequest::CancelMove(_))
        | (Some(ErrorCode::ElectionNotNeeded), KafkaRequest::ElectPreferredLeader(_)) => {
            return KafkaResponse::Accepted;
        }
        _ => {}
    }
    let name = error.map_or_else(|| format!("error {code}"), |it| it.name().to_owned());
    let message = message.map(|it| format!(" ({it})")).unwrap_or_default();
    let failure = Failure { why: format!("{}: {name}{message}", name_of(request)) };
    let is_unclear = matches!(
        error,
        None | Some(
            ErrorCode::RequestTimedOut
                | ErrorCode::UnknownServerError
                | ErrorCode::NetworkException
        )
    );
    // The controller learns of the end of a cordon only with the broker's next heartbeat.
    let is_cordoned =
        error == Some(ErrorCode::InvalidReplicaAssignment) && message.contains("cordoned");
    let passes = is_cordoned
        || matches!(
            error,
            Some(
                ErrorCode::NotController
                    | ErrorCode::LeaderNotAvailable
                    | ErrorCode::ReplicaNotAvailable
                    | ErrorCode::PreferredLeaderNotAvailable
            )
        );
    match (is_unclear, passes) {
        (true, _) => KafkaResponse::Missing(failure),
        (false, true) => KafkaResponse::NotSent(failure),
        (false, false) => KafkaResponse::Refused(failure),
    }
}

fn partition_of(request: &KafkaRequest) -> (&str, i32) {
    match request {
        KafkaRequest::Move(it) => (&it.partition.topic, index(&it.partition)),
        KafkaRequest::CancelMove(it)
        | KafkaRequest::MoveDirectory(it, ..)
        | KafkaRequest::ElectPreferredLeader(it) => (&it.topic, index(it)),
        KafkaRequest::SetConfig(..) | KafkaRequest::RemoveConfig(_) => ("", -1),
    }
}

/// Describes a request in messages.
fn name_of(request: &KafkaRequest) -> String {
    match request {
        KafkaRequest::Move(it) => format!("move {} to brokers {:?}", it.partition, it.to),
        KafkaRequest::CancelMove(it) => format!("cancel the move of {it}"),
        KafkaRequest::MoveDirectory(it, broker, path) => {
            format!("move {it} to {path} on broker {broker}")
        }
        KafkaRequest::ElectPreferredLeader(it) => format!("elect the first replica of {it}"),
        KafkaRequest::SetConfig(key, value) => format!("set {key} to {value}"),
        KafkaRequest::RemoveConfig(key) => format!("remove {key}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_operations::{CORDONED_DIRECTORIES, RequestedMove};
    use quorate_protocol::messages::AlterPartitionReassignmentsResponse;
    use quorate_protocol::messages::alter_partition_reassignments_response::{
        ReassignablePartitionResponse, ReassignableTopicResponse,
    };

    fn partition(partition: u32) -> TopicPartition {
        TopicPartition { topic: "t".to_owned(), partition }
    }

    #[test]
    fn requests_of_one_kind_share_a_call() {
        let throttle = |name: &str| {
            KafkaRequest::SetConfig(ConfigKey::Broker(NodeId(3), name.to_owned()), "1".to_owned())
        };
        let requests = [
            KafkaRequest::Move(RequestedMove {
                partition: partition(0),
                to: vec![NodeId(1), NodeId(2)],
            }),
            throttle("a"),
            KafkaRequest::CancelMove(partition(1)),
            KafkaRequest::MoveDirectory(partition(2), NodeId(5), "/b".to_owned()),
            throttle("b"),
            throttle(CORDONED_DIRECTORIES),
        ];
        let calls = calls(&requests, Some(NodeId(7)));
        let shape: Vec<_> = calls.iter().map(|it| (it.broker, it.requests.clone())).collect();
        assert_eq!(
            shape,
            [
                (NodeId(7), vec![0, 2]),
                (NodeId(3), vec![1, 4]),
                (NodeId(3), vec![5]),
                (NodeId(5), vec![3])
            ]
        );
        let AnyRequest::IncrementalAlterConfigs(configs) = &calls[1].request else {
            panic!("{:?}", calls[1]);
        };
        assert_eq!((configs.resources.len(), configs.resources[0].configs.len()), (1, 2));
    }

    #[test]
    fn each_request_gets_its_own_result() {
        let partition_response = |partition_index, code: ErrorCode| ReassignablePartitionResponse {
            partition_index,
            error_code: code.code(),
            ..Default::default()
        };
        let response = AnyResponse::from(AlterPartitionReassignmentsResponse {
            responses: vec![ReassignableTopicResponse {
                name: "t".into(),
                partitions: vec![
                    partition_response(0, ErrorCode::NoReassignmentInProgress),
                    partition_response(1, ErrorCode::InvalidReplicaAssignment),
                    partition_response(2, ErrorCode::RequestTimedOut),
                    partition_response(4, ErrorCode::NotController),
                ],
                ..Default::default()
            }],
            ..Default::default()
        });
        let to = |it| RequestedMove { partition: partition(it), to: vec![NodeId(1)] };
        let result = |it: KafkaRequest| response_to(&response, &it);
        assert_eq!(result(KafkaRequest::CancelMove(partition(0))), KafkaResponse::Accepted);
        assert!(matches!(result(KafkaRequest::Move(to(1))), KafkaResponse::Refused(_)));
        assert!(matches!(result(KafkaRequest::Move(to(2))), KafkaResponse::Missing(_)));
        assert!(matches!(result(KafkaRequest::Move(to(3))), KafkaResponse::Missing(_)));
        assert!(matches!(result(KafkaRequest::Move(to(4))), KafkaResponse::NotSent(_)));
        let cordoned = Some("... but all its log directories are cordoned.".into());
        let code = ErrorCode::InvalidReplicaAssignment.code();
        assert!(matches!(
            judge(code, cordoned, &KafkaRequest::Move(to(1))),
            KafkaResponse::NotSent(_)
        ));
    }
}
