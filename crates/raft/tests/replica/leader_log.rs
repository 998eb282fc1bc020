//! What a leader shows of its log and its quorum.

use super::*;
use quorate_protocol::messages::fetch_response::PartitionData;

/// The last batch of node 1, offsets 7 to 9 of epoch 4.
pub fn last_batch() -> Bytes {
    batch(7, 4, 3, b"ours")
}

pub fn batch(base: i64, epoch: i32, records: usize, value: &'static [u8]) -> Bytes {
    encode_data_batch(base, epoch, 1_700_000_000_000, &vec![Bytes::from_static(value); records])
}

pub fn id_of(bytes: &Bytes) -> BatchId {
    let batch = quorate_protocol::batch::batches(bytes.clone()).next().expect("one").expect("good");
    BatchId {
        base_offset: batch.base_offset(),
        end_offset: batch.last_offset() + 1,
        epoch: batch.header.partition_leader_epoch,
        crc: batch.header.crc,
    }
}

pub fn from(leader: NodeId, epoch: i32) -> PartitionData {
    PartitionData {
        high_watermark: 3,
        current_leader: leader_is(leader, epoch),
        records: Some(Bytes::new()),
        ..Default::default()
    }
}

pub fn showing(leader: impl Into<NodeId>, epoch: i32, records: Bytes) -> PartitionData {
    let leader = leader.into();
    PartitionData { records: Some(records), ..from(leader, epoch) }
}

pub fn truncated(actions: &[Action]) -> Option<i64> {
    actions.iter().find_map(|action| match action {
        Action::TruncateLog { to } => Some(to.offset),
        _ => None,
    })
}

pub fn warnings(actions: &[Action]) -> String {
    let lines = actions.iter().filter_map(|action| match action {
        Action::Log { message, .. } => Some(message.as_str()),
        _ => None,
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// The response to DescribeQuorum of the leader of three voters. Without a directory, it is that of a static quorum.
pub fn described(leader: impl Into<NodeId>, epoch: i32, directory: Option<Uuid>) -> PeerResponse {
    let leader = leader.into();
    let ids =
        if directory.is_some() { vec![leader] } else { vec![NodeId(1), NodeId(2), NodeId(3)] };
    let voter = |id: NodeId| describe::ReplicaState {
        replica_id: id.0,
        replica_directory_id: directory.unwrap_or_default(),
        log_end_offset: 1000,
        ..Default::default()
    };
    PeerResponse::DescribeQuorum(DescribeQuorumResponse {
        topics: vec![describe::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![describe::PartitionData {
                leader_id: leader.0,
                leader_epoch: epoch,
                high_watermark: 10,
                current_voters: ids.into_iter().map(voter).collect(),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// The response to DescribeQuorum of a leader of the dynamic quorum that `Setup` begins with.
pub fn described_with_known_voters(leader: impl Into<NodeId>, epoch: i32) -> PeerResponse {
    let PeerResponse::DescribeQuorum(mut response) = described(leader, epoch, None) else {
        unreachable!()
    };
    for voter in &mut response.topics[0].partitions[0].current_voters {
        voter.replica_directory_id = key(voter.replica_id).directory_id.unwrap_or_default();
    }
    PeerResponse::DescribeQuorum(response)
}

/// A controller's response to the question who leads.
pub fn leader_named(leader: NodeId, epoch: i32) -> PeerResponse {
    let error_code = ErrorCode::NotLeaderOrFollower.code();
    PeerResponse::Fetch(FetchResponse {
        node_endpoints: vec![fetch_response::NodeEndpoint {
            node_id: leader.0,
            host: format!("n{leader}").into(),
            port: 9093,
            ..Default::default()
        }],
        ..fetch_answer(PartitionData { error_code, ..from(leader, epoch) })
    })
}

/// A leader's BeginQuorumEpoch that names an address.
pub fn begin_at(leader: impl Into<NodeId>, epoch: i32, host: &str) -> PeerRequest {
    let leader = leader.into();
    let endpoint = begin::LeaderEndpoint {
        name: "CONTROLLER".into(),
        host: host.into(),
        port: 9093,
        ..Default::default()
    };
    PeerRequest::BeginQuorumEpoch(BeginQuorumEpochRequest {
        leader_endpoints: vec![endpoint],
        ..begin_request(leader, epoch)
    })
}

impl Replica {
    /// No known controller responds. The replica calls the leader at the address in the request then, and this returns its
    /// fetch.
    pub fn follow_moved(&mut self, leader: NodeId, epoch: i32, host: &str) -> RpcId {
        let mut actions = Vec::new();
        for turn in 0..1000 {
            let Some((rpc, to)) = calls(&actions).first().cloned() else {
                let epoch = epoch.max(self.raft.epoch());
                actions = match turn % 5 {
                    0 => self.ask(1, begin_at(leader, epoch, host)),
                    _ => self.timeout(),
                };
                continue;
            };
            if to == host {
                return rpc;
            }
            actions.retain(|it| !matches!(it, Action::Send { rpc: sent, .. } if *sent == rpc));
            actions.extend(self.step(Event::Response { rpc, result: Err(RpcFailure::Refused) }));
        }
        panic!("it never calls {host}");
    }
}

/// The requests that were sent, with their hosts.
pub fn calls(actions: &[Action]) -> Vec<(RpcId, String)> {
    let call = |action: &Action| match action {
        Action::Send { rpc, to, .. } => Some((*rpc, to.host.clone())),
        _ => None,
    };
    actions.iter().filter_map(call).collect()
}
