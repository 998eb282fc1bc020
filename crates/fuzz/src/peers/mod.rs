//! A controller whose peers send wrong responses and wrong requests. The controller may stop if they make no sense. But
//! it must not panic, vote twice in an epoch, or lose committed records, and it must be able to start again.

mod corrupt;
mod fake_leader;
mod machine;
mod own_fields;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use corrupt::InputBytes;
use fake_leader::FakeLeader;
use machine::{NodeUnderTest, PEERS, Quorum, directory, host};
use quorate_base::{NodeId, Uuid};
use quorate_node::{Event, RpcFailure};
use quorate_protocol::header::decode_response_body;
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use quorate_protocol::messages::{
    AddRaftVoterRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, VoteRequest,
    add_raft_voter_request, begin_quorum_epoch_request as begin, end_quorum_epoch_request as end,
    vote_request as vote,
};
use quorate_protocol::{AnyRequest, KStr};
use quorate_testkit::driver::CLUSTER;
use std::time::Duration;

const TOPIC: &str = "__cluster_metadata";
/// Longer runs find nothing new.
const STEPS_MAX: usize = 300;

/// The kinds of steps, in the lower four bits of a step's byte. If the highest bit is set, the process's other threads
/// are slow: their results arrive later.
pub mod step {
    pub const ANSWER: u8 = 0;
    pub const LIE: u8 = 4;
    pub const GARBAGE: u8 = 8;
    pub const FAIL: u8 = 9;
    pub const PASS: u8 = 10;
    pub const LEADER: u8 = 11;
    pub const REQUEST: u8 = 12;
    pub const ORDER: u8 = 13;
    pub const RESTART: u8 = 14;
    pub const LOG: u8 = 15;
    /// If all these bits are set, the step's request or response has Quorate's own tagged fields.
    pub const OWN_FIELDS: u8 = 0x70;
}

/// Runs the steps in the input. The first byte selects the kind of quorum.
pub fn answers(input: &[u8]) {
    play(input).restart();
}

fn play(input: &[u8]) -> NodeUnderTest {
    let mut dice = InputBytes(input);
    let quorum = if dice.byte().is_multiple_of(2) { Quorum::Static } else { Quorum::Dynamic };
    let mut machine = NodeUnderTest::start(quorum);
    let mut voice = FakeLeader::new();
    for _ in 0..STEPS_MAX {
        if dice.0.is_empty() || machine.stopped {
            break;
        }
        let byte = dice.byte();
        match byte & 0xf {
            step::RESTART => machine = machine.restart(),
            _ => take(&mut machine, &mut voice, byte, &mut dice),
        }
        if byte < 0x80 {
            machine.rest();
        }
    }
    machine.rest();
    machine
}

fn take(machine: &mut NodeUnderTest, voice: &mut FakeLeader, byte: u8, dice: &mut InputBytes<'_>) {
    let landmarks = machine.landmarks();
    match byte & 0xf {
        step::ANSWER..step::PASS => answer(machine, voice, byte, dice),
        step::PASS => machine.pass(Duration::from_millis(20 * u64::from(dice.byte()))),
        step::LEADER => {
            let leader = NodeId((dice.byte() % 4).into());
            voice.leader = (leader != NodeId(0)).then_some(leader);
            voice.epoch = dice.number(&landmarks) as i32;
        }
        step::LOG => {
            let byte = dice.byte();
            voice.cleaned = byte >= 0x80;
            voice.has(usize::from(byte & 0x7f));
        }
        step::REQUEST => {
            let mut request = request(dice, &landmarks);
            if has_own_fields(byte) {
                own_fields::add_to_request(&mut request, dice, &landmarks);
            }
            machine.ask(*request.api_key().versions().end(), request);
        }
        _ => order(machine, dice),
    }
}

fn has_own_fields(byte: u8) -> bool {
    byte & step::OWN_FIELDS == step::OWN_FIELDS
}

/// Sends a response to the oldest pending request, or lets the request fail.
fn answer(machine: &mut NodeUnderTest, voice: &FakeLeader, byte: u8, dice: &mut InputBytes<'_>) {
    machine.await_call();
    let Some(call) = machine.calls.pop_front() else { return };
    let asked = call.to.node.or_else(|| PEERS.into_iter().find(|id| host(*id) == call.to.host));
    let api = call.request.api_key();
    let version = *api.versions().end();
    let what = byte & 0xf;
    let bytes = match what {
        step::FAIL => None,
        step::GARBAGE => {
            let length = usize::from(dice.byte());
            Some(Bytes::copy_from_slice(dice.take(length)))
        }
        _ => {
            let mut response = voice.answer(asked.unwrap_or(PEERS[0]), &call.request);
            for _ in step::LIE..=what {
                corrupt::tell(&mut response, dice, &machine.landmarks());
            }
            if has_own_fields(byte) {
                own_fields::add_to_response(&mut response, dice, &machine.landmarks());
            }
            Some(response.encode(version).expect("its own version can carry it"))
        }
    };
    let result = match bytes {
        Some(bytes) => decode_response_body(api, version, bytes).map_err(|_| RpcFailure::Malformed),
        None => Err([
            RpcFailure::Timeout,
            RpcFailure::Disconnected,
            RpcFailure::Refused,
            RpcFailure::UnsupportedVersion,
            RpcFailure::Authentication,
            RpcFailure::Unreachable,
        ][usize::from(dice.byte() % 6)]),
    };
    machine.step(Event::PeerAnswered { rpc: call.rpc, result });
}

/// A request from a peer, which may name itself or another peer as the leader or candidate.
fn request(dice: &mut InputBytes<'_>, landmarks: &[i64]) -> AnyRequest {
    let kind = dice.byte();
    let peer = PEERS[usize::from(kind >= 0x80)];
    let epoch = dice.number(landmarks) as i32;
    let cluster_id = Some(KStr::from(CLUSTER));
    let topic_name = || KStr::from(TOPIC);
    match kind % 4 {
        0 => {
            let partition = begin::PartitionData {
                leader_id: peer.0,
                leader_epoch: epoch,
                ..Default::default()
            };
            let partitions = vec![partition];
            let topic =
                begin::TopicData { topic_name: topic_name(), partitions, ..Default::default() };
            let topics = vec![topic];
            BeginQuorumEpochRequest { cluster_id, topics, voter_id: -1, ..Default::default() }
                .into()
        }
        1 => {
            let candidate = |id: NodeId| end::ReplicaInfo {
                candidate_id: id.0,
                candidate_directory_id: directory(id),
                ..Default::default()
            };
            let partition = end::PartitionData {
                leader_id: peer.0,
                leader_epoch: epoch,
                preferred_candidates: vec![candidate(machine::ME), candidate(PEERS[0])],
                ..Default::default()
            };
            let partitions = vec![partition];
            let topic =
                end::TopicData { topic_name: topic_name(), partitions, ..Default::default() };
            EndQuorumEpochRequest { cluster_id, topics: vec![topic], ..Default::default() }.into()
        }
        2 => {
            let partition = vote::PartitionData {
                replica_epoch: epoch,
                replica_id: peer.0,
                replica_directory_id: directory(peer),
                last_offset_epoch: dice.number(landmarks) as i32,
                last_offset: dice.number(landmarks),
                pre_vote: kind & 4 != 0,
                ..Default::default()
            };
            let partitions = vec![partition];
            let topic =
                vote::TopicData { topic_name: topic_name(), partitions, ..Default::default() };
            let topics = vec![topic];
            VoteRequest { cluster_id, voter_id: -1, topics, ..Default::default() }.into()
        }
        _ => {
            let partition = FetchPartition {
                current_leader_epoch: epoch,
                fetch_offset: dice.number(landmarks),
                last_fetched_epoch: dice.number(landmarks) as i32,
                partition_max_bytes: 1 << 20,
                replica_directory_id: directory(peer),
                ..Default::default()
            };
            let topic = FetchTopic {
                topic_id: Uuid::METADATA_TOPIC,
                partitions: vec![partition],
                ..Default::default()
            };
            let replica_state = ReplicaState { replica_id: peer.0, ..Default::default() };
            let topics = vec![topic];
            FetchRequest { cluster_id, replica_state, topics, ..Default::default() }.into()
        }
    }
}

/// An operator's command that makes the node send other requests to its peers.
fn order(machine: &mut NodeUnderTest, dice: &mut InputBytes<'_>) {
    match dice.byte() % 4 {
        0 => machine.step(Event::Shutdown),
        1 => machine.step(Event::TransferLeader { to: Some(PEERS[0]) }),
        2 => machine.step(Event::PeerDown { node: PEERS[0] }),
        _ => {
            let listener = add_raft_voter_request::Listener {
                name: "CONTROLLER".into(),
                host: host(NodeId(4)).into(),
                port: 9093,
                ..Default::default()
            };
            let request = AddRaftVoterRequest {
                cluster_id: Some(CLUSTER.into()),
                timeout_ms: 1000,
                voter_id: 4,
                voter_directory_id: directory(NodeId(4)),
                listeners: vec![listener],
                ..Default::default()
            };
            machine.ask(1, request.into());
        }
    }
}

/// Step sequences that reach interesting states.
pub fn seeds() -> Vec<Vec<u8>> {
    let follows = [&[0][..], &[step::ANSWER; 40]].concat();
    let installs = [&[0, step::LOG, 0xff][..], &[step::ANSWER; 30]].concat();
    // The node wins an election. Then both followers catch up.
    let granted = [&[0, step::LEADER, 0, 2][..], &[step::ANSWER; 20]].concat();
    let fetch = |kind: u8| [step::REQUEST, kind, 2, 7, 12];
    let leads = [&granted[..], &fetch(3), &fetch(0x83), &fetch(3), &[step::ANSWER; 4]].concat();
    let resigns = [&leads[..], &[step::ORDER, 0], &[step::ANSWER; 6]].concat();
    let grows = [&leads[..], &[step::ORDER, 3], &[step::ANSWER; 6]].concat();
    // The node has records that no other node has, and the new leader's log diverges.
    let diverges =
        [&granted[..], &[step::LEADER, 2, 3, step::REQUEST, 0, 3], &[step::ANSWER; 20]].concat();
    let restarts = [&follows[..], &[step::RESTART], &[step::ANSWER; 20]].concat();
    let fails = [&follows[..], &[step::FAIL, 1, step::FAIL, 0], &[step::ANSWER; 9]].concat();
    let all = [follows, installs, leads, resigns, grows, diverges, restarts, fails];
    // Repeat all of them in a dynamic quorum, and with slow disks.
    let other = |seed: &Vec<u8>| {
        let mut dynamic = seed.clone();
        dynamic[0] = 1;
        let slow = |byte: &u8| if *byte == step::ANSWER { 0x80 } else { *byte };
        [dynamic.clone(), dynamic.iter().map(slow).collect()]
    };
    all.iter().flat_map(other).chain(all.clone()).collect()
}
