//! Valid requests and responses about the metadata partition. A test changes the fields that it is about.

use super::*;
use quorate_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, FetchSnapshotRequest, FetchSnapshotResponse,
    RemoveRaftVoterRequest, UpdateRaftVoterRequest, add_raft_voter_request as add,
    describe_quorum_request, fetch_snapshot_request, fetch_snapshot_response,
    update_raft_voter_request as update,
};

/// A leader's BeginQuorumEpoch to this voter, without endpoints.
pub fn begin_request(leader: impl Into<NodeId>, epoch: i32) -> BeginQuorumEpochRequest {
    let leader = leader.into();
    BeginQuorumEpochRequest {
        cluster_id: Some(CLUSTER.into()),
        voter_id: 1,
        topics: vec![begin::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![begin::PartitionData {
                leader_id: leader.0,
                leader_epoch: epoch,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A voter's response to BeginQuorumEpoch.
pub fn begin_acknowledged(leader: impl Into<NodeId>, epoch: i32) -> PeerResponse {
    let leader = leader.into();
    PeerResponse::BeginQuorumEpoch(BeginQuorumEpochResponse {
        topics: vec![begin_response::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![begin_response::PartitionData {
                leader_id: leader.0,
                leader_epoch: epoch,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// A fetch without a wait time.
pub fn fetch_by(replica: ReplicaKey, epoch: i32, offset: i64, last_epoch: i32) -> FetchRequest {
    FetchRequest {
        cluster_id: Some(CLUSTER.into()),
        max_bytes: 1_000_000,
        replica_state: fetch_request::ReplicaState {
            replica_id: replica.id.0,
            ..Default::default()
        },
        topics: vec![fetch_request::FetchTopic {
            topic_id: Uuid::METADATA_TOPIC,
            partitions: vec![fetch_request::FetchPartition {
                current_leader_epoch: epoch,
                fetch_offset: offset,
                last_fetched_epoch: last_epoch,
                high_watermark: i64::MAX,
                replica_directory_id: replica.directory_id.unwrap_or_default(),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A leader's EndQuorumEpoch, without successors and endpoints.
pub fn end_request(leader: impl Into<NodeId>, leader_epoch: i32) -> EndQuorumEpochRequest {
    let leader_id = leader.into().0;
    let partitions = vec![end::PartitionData { leader_id, leader_epoch, ..Default::default() }];
    let topic = end::TopicData { topic_name: TOPIC.into(), partitions, ..Default::default() };
    EndQuorumEpochRequest {
        cluster_id: Some(CLUSTER.into()),
        topics: vec![topic],
        ..Default::default()
    }
}

/// The response of a voter that knows this leader, or none (-1), and does not grant its vote.
pub fn vote_refusal(leader_id: i32, leader_epoch: i32) -> VoteResponse {
    use vote_response::{PartitionData, TopicData};
    let partitions = vec![PartitionData { leader_id, leader_epoch, ..Default::default() }];
    let topic = TopicData { topic_name: TOPIC.into(), partitions, ..Default::default() };
    VoteResponse { topics: vec![topic], ..Default::default() }
}

pub fn refused(leader_id: i32, epoch: i32) -> PeerResponse {
    PeerResponse::Vote(vote_refusal(leader_id, epoch))
}

pub fn granted(epoch: i32) -> PeerResponse {
    let mut response = vote_refusal(-1, epoch);
    response.topics[0].partitions[0].vote_granted = true;
    PeerResponse::Vote(response)
}

pub fn fetch_answer(partition: fetch_response::PartitionData) -> FetchResponse {
    let topic = fetch_response::FetchableTopicResponse {
        topic_id: Uuid::METADATA_TOPIC,
        partitions: vec![partition],
        ..Default::default()
    };
    FetchResponse { responses: vec![topic], ..Default::default() }
}

/// A request for the start of this snapshot, without a cluster id.
pub fn chunk_request(current_leader_epoch: i32, id: OffsetAndEpoch) -> FetchSnapshotRequest {
    use fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
    let snapshot_id = SnapshotId { end_offset: id.offset, epoch: id.epoch, ..Default::default() };
    let partition = PartitionSnapshot { current_leader_epoch, snapshot_id, ..Default::default() };
    let topic =
        TopicSnapshot { name: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    FetchSnapshotRequest { topics: vec![topic], ..Default::default() }
}

/// A whole snapshot from leader 2 of epoch 5.
pub fn whole_chunk(
    id: OffsetAndEpoch,
    bytes: &'static [u8],
) -> fetch_snapshot_response::PartitionSnapshot {
    use fetch_snapshot_response::{LeaderIdAndEpoch, PartitionSnapshot, SnapshotId};
    PartitionSnapshot {
        snapshot_id: SnapshotId { end_offset: id.offset, epoch: id.epoch, ..Default::default() },
        current_leader: LeaderIdAndEpoch { leader_id: 2, leader_epoch: 5, ..Default::default() },
        size: bytes.len() as i64,
        unaligned_records: Bytes::from_static(bytes),
        ..Default::default()
    }
}

pub fn chunk_answer(chunk: fetch_snapshot_response::PartitionSnapshot) -> FetchSnapshotResponse {
    use fetch_snapshot_response::TopicSnapshot;
    let topic = TopicSnapshot { name: TOPIC.into(), partitions: vec![chunk], ..Default::default() };
    FetchSnapshotResponse { topics: vec![topic], ..Default::default() }
}

pub fn describe_request() -> DescribeQuorumRequest {
    let topic = describe_quorum_request::TopicData {
        topic_name: TOPIC.into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
}

pub fn add_request(id: impl Into<NodeId>) -> AddRaftVoterRequest {
    let id = id.into();
    AddRaftVoterRequest {
        cluster_id: Some(CLUSTER.into()),
        timeout_ms: 5000,
        voter_id: id.0,
        voter_directory_id: directory(id),
        listeners: vec![add::Listener {
            name: "CONTROLLER".into(),
            host: format!("n{id}").into(),
            port: 9093,
            ..Default::default()
        }],
        ack_when_committed: true,
        ..Default::default()
    }
}

pub fn remove_request(id: impl Into<NodeId>) -> RemoveRaftVoterRequest {
    let id = id.into();
    RemoveRaftVoterRequest {
        cluster_id: Some(CLUSTER.into()),
        voter_id: id.0,
        voter_directory_id: directory(id),
        ..Default::default()
    }
}

pub fn update_request(id: impl Into<NodeId>, epoch: i32) -> UpdateRaftVoterRequest {
    let id = id.into();
    UpdateRaftVoterRequest {
        cluster_id: Some(CLUSTER.into()),
        current_leader_epoch: epoch,
        voter_id: id.0,
        voter_directory_id: directory(id),
        listeners: vec![update::Listener {
            name: "CONTROLLER".into(),
            host: format!("n{id}").into(),
            port: 9093,
            ..Default::default()
        }],
        kraft_version_feature: update::KRaftVersionFeature {
            max_supported_version: 1,
            ..Default::default()
        },
        ..Default::default()
    }
}
