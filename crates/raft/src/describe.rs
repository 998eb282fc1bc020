//! DescribeQuorum (KIP-595, KIP-836, KIP-853).

use crate::RequestId;
use crate::leader::{LeaderState, Progress};
use crate::raft::{Cx, Raft};
use crate::responses::{TOPIC, respond};
use crate::role::RoleState;
use quorate_base::{Now, Uuid};
use quorate_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use quorate_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use quorate_protocol::{AnyResponse, ErrorCode, UnknownTags};

/// The most topics and partitions that get an error each. Tools name one partition, and a result is much larger than its name.
const NAMED_MAX: usize = 100;

impl Raft {
    pub(crate) fn handle_describe(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        version: i16,
        request: &DescribeQuorumRequest,
    ) {
        let is_ours = match request.topics.as_slice() {
            [topic] => {
                topic.topic_name == TOPIC
                    && topic.partitions.len() == 1
                    && topic.partitions.iter().all(|p| p.partition_index == 0)
            }
            _ => false,
        };
        let named = request.topics.iter().map(|it| 1 + it.partitions.len()).sum::<usize>();
        let response = match &self.role {
            _ if named > NAMED_MAX => DescribeQuorumResponse {
                error_code: ErrorCode::InvalidRequest.code(),
                ..Default::default()
            },
            _ if !is_ours => refuse_partitions(request, ErrorCode::UnknownTopicOrPartition, None),
            RoleState::Leader(state) => {
                let tags = self.requested_tags(request);
                self.describe(cx, version, state, tags)
            }
            // The error is in the partition, as in Kafka. A broker that receives it in an envelope then looks for the
            // leader, and tools print it.
            _ => {
                let why = self.leaderless_text(cx.now.time);
                let mut refusal = refuse_partitions(request, ErrorCode::NotLeaderOrFollower, why);
                // Earlier versions have no place for directories.
                if version >= 2 {
                    self.add_known_voters(request, &mut refusal);
                }
                refusal
            }
        };
        respond(cx, token, AnyResponse::DescribeQuorum(response));
    }

    fn describe(
        &self,
        cx: &Cx,
        version: i16,
        state: &LeaderState,
        tags: UnknownTags,
    ) -> DescribeQuorumResponse {
        let me = self.config.node_id;
        let directory =
            |id: Option<Uuid>| if version >= 2 { id.unwrap_or_default() } else { Uuid::ZERO };
        let own = |directory_id: Option<Uuid>| ReplicaState {
            replica_id: me.0,
            replica_directory_id: directory(directory_id),
            log_end_offset: self.log.end().offset,
            last_fetch_timestamp: cx.now.wall_ms,
            last_caught_up_timestamp: cx.now.wall_ms,
            ..Default::default()
        };
        let wall_ms = |at: Option<Now>| at.map_or(-1, |at| cx.now.wall_ms_of(at));
        let other = |p: &Progress, directory_id: Option<Uuid>| ReplicaState {
            replica_id: p.key.id.0,
            replica_directory_id: directory(directory_id),
            log_end_offset: p.end.unwrap_or(-1),
            last_fetch_timestamp: wall_ms(p.last_fetch),
            last_caught_up_timestamp: wall_ms(p.last_caught_up),
            ..Default::default()
        };
        let is_voter = self.is_voter();
        // The voter set's own keys: a static set has no directories, even if fetches named them.
        let current_voters = self.voters().iter().filter_map(|voter| {
            let directory_id = voter.key.directory_id;
            if voter.key.id == me && is_voter {
                Some(own(directory_id))
            } else {
                state.voters.get(&voter.key.id).map(|progress| other(progress, directory_id))
            }
        });
        // A controller asks between two fetches, and needs no observers. A long response would wait behind those for clients.
        let listed = state.observers.values().filter(|_| tags.is_empty());
        let mut observers: Vec<ReplicaState> =
            listed.map(|it| other(it, it.key.directory_id)).collect();
        if !is_voter {
            // A leader that removed itself leads until that is committed.
            observers.push(own(Some(self.config.directory_id)));
        }
        let nodes = self.voters().iter().filter(|_| version >= 2).map(|voter| {
            let listeners =
                if voter.key.id == me { self.announced_listeners() } else { &voter.listeners };
            Node {
                node_id: voter.key.id.0,
                listeners: listeners
                    .iter()
                    .map(|e| Listener {
                        name: e.name.as_str().into(),
                        host: e.host.as_str().into(),
                        port: e.port,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            }
        });
        let partition = PartitionData {
            partition_index: 0,
            leader_id: me.0,
            leader_epoch: self.epoch,
            high_watermark: self.high_watermark_for_responses().unwrap_or(-1),
            current_voters: current_voters.collect(),
            observers,
            unknown_tags: tags,
            ..Default::default()
        };
        DescribeQuorumResponse {
            topics: vec![TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            nodes: nodes.collect(),
            ..Default::default()
        }
    }
}

fn refuse_partitions(
    request: &DescribeQuorumRequest,
    error: ErrorCode,
    why: Option<String>,
) -> DescribeQuorumResponse {
    let why = why.unwrap_or_else(|| error.message().to_owned());
    let topics = request.topics.iter().map(|topic| TopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|p| PartitionData {
                partition_index: p.partition_index,
                error_code: error.code(),
                error_message: Some(why.as_str().into()),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    DescribeQuorumResponse { topics: topics.collect(), ..Default::default() }
}
