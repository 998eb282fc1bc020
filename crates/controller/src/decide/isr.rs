//! AlterPartition: the leader of a partition changes its ISR or recovery state (KIP-497, 704, 841, 903).

use crate::cluster_view::ClusterView;
use crate::partition_change::{Election, PartitionChange};
use crate::request_size::{REPORTED_MAX, charge};
use crate::{Draft, Env, RequestContext};
use quorate_base::NodeId;
use quorate_metadata::{Partition, RecoveryState, Topic};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::alter_partition_request::{BrokerState, PartitionData as Asked};
use quorate_protocol::messages::alter_partition_response::{PartitionData, TopicData};
use quorate_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

/// First version that contains the broker epoch of each member of the new ISR.
const FIRST_VERSION_WITH_EPOCHS: i16 = 3;

/// Makes the changes that leaders request, each partition separately. Partitions after the first 10,000 are not in the
/// response, and the broker sends them again.
///
/// Errors: STALE_BROKER_EPOCH for the request. For a partition, in this order: UNKNOWN_TOPIC_ID,
/// UNKNOWN_TOPIC_OR_PARTITION, NOT_CONTROLLER (the leader knows more than this controller), FENCED_LEADER_EPOCH,
/// INVALID_REQUEST, INVALID_UPDATE_VERSION, INELIGIBLE_REPLICA, and NEW_LEADER_ELECTED if the change is made and ends
/// the requester's leadership.
pub fn alter_partition(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &AlterPartitionRequest,
) -> AlterPartitionResponse {
    if request.topics.is_empty() {
        return AlterPartitionResponse::default();
    }
    let registration = draft.image().cluster.broker(NodeId(request.broker_id));
    if registration.is_none_or(|it| it.epoch != request.broker_epoch) {
        return AlterPartitionResponse {
            error_code: ErrorCode::StaleBrokerEpoch.code(),
            ..Default::default()
        };
    }
    let (mut topics, mut left) = (Vec::new(), REPORTED_MAX);
    for requested in &request.topics {
        if left == 0 {
            break;
        }
        left -= 1;
        let topic = draft.image().topics.by_id(requested.topic_id).cloned();
        let partitions: Vec<PartitionData> = requested
            .partitions
            .iter()
            .map_while(|partition| {
                charge(&mut left, draft.image(), requested.topic_id, partition.partition_index)?;
                let outcome = match &topic {
                    None => Err(ErrorCode::UnknownTopicId),
                    Some(topic) => {
                        alter(env, draft, context, NodeId(request.broker_id), topic, partition)
                    }
                };
                Some(outcome.unwrap_or_else(|error| PartitionData {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                    ..Default::default()
                }))
            })
            .collect();
        topics.push(TopicData { topic_id: requested.topic_id, partitions, ..Default::default() });
    }
    AlterPartitionResponse { topics, ..Default::default() }
}

fn alter(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    broker: NodeId,
    topic: &Topic,
    requested: &Asked,
) -> Result<PartitionData, ErrorCode> {
    let index = requested.partition_index;
    let isr = new_isr(context, requested);
    let view = draft.view(env.config);
    let partition = draft.image().topics.partition(topic.id, index);
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let recovery = validate(&view, broker, partition, requested, &isr)?;
    let rules = view.topic_rules(topic);
    let record = view.with_partition_context(partition, rules, |around| {
        let mut change = PartitionChange::new(partition, topic.id, index, around)
            .isr(isr.iter().map(|it| NodeId(it.broker_id)).collect())
            .recovery(recovery);
        if rules.unclean_election {
            change = change.election(Election::Unclean);
        }
        change.build()
    });
    if let Some(record) = record {
        draft.push(record);
    }
    let partition = draft.image().topics.partition(topic.id, index).expect("it was there before");
    // A leader does not remove itself, but its ISR change may complete a reassignment that does.
    if partition.leader() != Some(broker) {
        return Err(ErrorCode::NewLeaderElected);
    }
    Ok(PartitionData {
        partition_index: index,
        error_code: ErrorCode::None.code(),
        leader_id: broker.0,
        leader_epoch: partition.leader_epoch(),
        isr: NodeId::numbers(partition.isr()),
        leader_recovery_state: partition.leader_recovery_state().number(),
        partition_epoch: partition.partition_epoch(),
        ..Default::default()
    })
}

fn new_isr(context: &RequestContext, requested: &Asked) -> Vec<BrokerState> {
    if context.api_version >= FIRST_VERSION_WITH_EPOCHS {
        return requested.new_isr_with_epochs.clone();
    }
    let without_epoch = |id: &i32| BrokerState { broker_id: *id, ..Default::default() };
    requested.new_isr.iter().map(without_epoch).collect()
}

fn validate(
    view: &ClusterView<'_>,
    broker: NodeId,
    partition: &Partition,
    requested: &Asked,
    isr: &[BrokerState],
) -> Result<RecoveryState, ErrorCode> {
    // A leader that knows later epochs than this controller has them from a newer controller.
    if requested.leader_epoch > partition.leader_epoch()
        || requested.partition_epoch > partition.partition_epoch()
    {
        return Err(ErrorCode::NotController);
    }
    if requested.leader_epoch < partition.leader_epoch() {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if partition.leader() != Some(broker) {
        return Err(ErrorCode::InvalidRequest);
    }
    if requested.partition_epoch < partition.partition_epoch() {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let ids: Vec<NodeId> = isr.iter().map(|it| NodeId(it.broker_id)).collect();
    if !is_valid_isr(partition.replicas(), &ids) || !ids.contains(&broker) {
        return Err(ErrorCode::InvalidRequest);
    }
    let recovery = RecoveryState::from_i8(requested.leader_recovery_state);
    let recovery = recovery.ok_or(ErrorCode::InvalidRequest)?;
    if recovery == RecoveryState::Recovering
        && (ids.len() > 1 || partition.leader_recovery_state() == RecoveryState::Recovered)
    {
        return Err(ErrorCode::InvalidRequest);
    }
    if isr.iter().any(|member| !may_join(view, member)) {
        return Err(ErrorCode::IneligibleReplica);
    }
    Ok(recovery)
}

/// No duplicates, and all members are replicas.
fn is_valid_isr(replicas: &[NodeId], isr: &[NodeId]) -> bool {
    isr.len() <= replicas.len()
        && isr.iter().enumerate().all(|(i, id)| replicas.contains(id) && !isr[..i].contains(id))
}

/// Only live brokers may be in an ISR (KIP-841), and only in the incarnation that the leader knows (KIP-903). An epoch
/// of -1 means that the leader does not know it.
fn may_join(view: &ClusterView<'_>, member: &BrokerState) -> bool {
    let registration = view.image().cluster.broker(NodeId(member.broker_id));
    registration.is_some_and(|it| {
        it.is_active()
            && !view.is_leaving(it.id)
            && (member.broker_epoch == -1 || it.epoch == member.broker_epoch)
    })
}
