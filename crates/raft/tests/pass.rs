//! Only a voter itself can acknowledge records: its fetches show the pass that the leader sent to its address.

use crate::replica::*;
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::{UpdateRaftVoterRequest, update_raft_voter_request};
use std::collections::BTreeMap;

/// The tagged fields of each BeginQuorumEpoch request, by voter.
type Passes = BTreeMap<NodeId, (RpcId, UnknownTags)>;

fn passes(actions: &[Action]) -> Passes {
    let sent = sent(actions, |it| match it {
        PeerRequest::BeginQuorumEpoch(request) => {
            Some(request.topics[0].partitions[0].unknown_tags.clone())
        }
        _ => None,
    });
    sent.into_iter().map(|(rpc, to, tags)| (to, (rpc, tags))).collect()
}

/// Node 1 leads 2 and 3. All records are on its own disk.
fn leader(dynamic: bool) -> (Replica, Passes) {
    let (mut leader, _) = Setup { dynamic, state: Some(epoch(4)), ..Setup::default() }.start();
    let actions = leader.lead();
    leader.synced();
    (leader, passes(&actions))
}

/// A fetch for voter 2 from the end of the leader's log. Returns whether the response recognizes the pass.
fn fetch(leader: &mut Replica, pass: &UnknownTags) -> bool {
    let (end, epoch) = (leader.raft.log_end(), leader.raft.epoch());
    let mut request = fetch_by(key(2), epoch, end.offset, end.epoch);
    request.topics[0].partitions[0].unknown_tags = pass.clone();
    let actions = leader.ask(18, PeerRequest::Fetch(request));
    let AnyResponse::Fetch(response) = answered(&actions) else { panic!("{actions:?}") };
    !response.responses[0].partitions[0].unknown_tags.is_empty()
}

/// Voter 2 accepts BeginQuorumEpoch. A Quorate voter repeats the tag.
fn accept(leader: &mut Replica, rpc: RpcId, tags: UnknownTags) {
    let mut response = begin_acknowledged(1, leader.raft.epoch());
    if let PeerResponse::BeginQuorumEpoch(it) = &mut response {
        it.topics[0].partitions[0].unknown_tags = tags;
    }
    leader.respond(rpc, response);
}

#[test]
fn other_process_acknowledges_nothing_for_voter() {
    for dynamic in [false, true] {
        let (mut leader, passes) = leader(dynamic);
        let end = leader.raft.log_end().offset;
        let (rpc, pass) = &passes[&NodeId(2)];
        let (_, other) = &passes[&NodeId(3)];
        for wrong in [&UnknownTags::default(), other] {
            assert!(!fetch(&mut leader, wrong));
            assert_eq!(leader.raft.high_watermark(), None, "dynamic: {dynamic}");
        }
        accept(&mut leader, *rpc, pass.clone());
        for wrong in [&UnknownTags::default(), other] {
            assert!(!fetch(&mut leader, wrong));
            assert_eq!(leader.raft.high_watermark(), None, "dynamic: {dynamic}");
        }
        assert!(fetch(&mut leader, pass));
        assert_eq!(leader.raft.high_watermark(), Some(end));
    }
}

/// The voter's first fetch may arrive before its response to BeginQuorumEpoch.
#[test]
fn pass_counts_before_voter_has_responded() {
    for dynamic in [false, true] {
        let (mut leader, passes) = leader(dynamic);
        assert!(fetch(&mut leader, &passes[&NodeId(2)].1));
        assert_eq!(leader.raft.high_watermark(), Some(leader.raft.log_end().offset));
    }
}

/// Kafka's voters show no pass. They count while they respond at their address.
#[test]
fn nobody_fetches_for_dead_kafka_voter() {
    let (mut leader, passes) = leader(true);
    accept(&mut leader, passes[&NodeId(2)].0, UnknownTags::default());
    leader.told.clear();
    fetch(&mut leader, &UnknownTags::default());
    let first = leader.raft.log_end().offset;
    assert_eq!(leader.raft.high_watermark(), Some(first));
    // It dies. The next call fails, and another process fetches in its place.
    let rpc = loop {
        if let Some((rpc, _)) = leader.told.remove(&NodeId(2)) {
            break rpc;
        }
        leader.fetched(3, first);
        leader.timeout();
    };
    leader.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
    leader.append(1);
    leader.synced();
    fetch(&mut leader, &UnknownTags::default());
    assert_eq!(leader.raft.high_watermark(), Some(first));
}

/// The tagged fields with which voter 2 asks for a pass.
fn question() -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.insert(quorate_protocol::own_tags::LACKS_PASS, Bytes::from_static(&[0, 0, 0, 2]));
    tags
}

#[test]
fn voter_that_replaces_kafka_at_once_gets_a_pass() {
    let (mut leader, passes) = leader(true);
    accept(&mut leader, passes[&NodeId(2)].0, UnknownTags::default());
    leader.told.clear();
    for (tags, is_called) in [(UnknownTags::default(), false), (question(), true)] {
        fetch(&mut leader, &tags);
        assert_eq!(leader.told.contains_key(&NodeId(2)), is_called);
    }
}

/// Kafka before 3.9 has no place for tagged fields in BeginQuorumEpoch.
#[test]
fn voter_without_tagged_fields_is_called_without_pass() {
    let (mut leader, passes) = leader(true);
    let result = Err(RpcFailure::UnsupportedVersion);
    leader.step(Event::Response { rpc: passes[&NodeId(2)].0, result });
    let again = loop {
        leader.fetched(3, 10);
        let actions = leader.timeout();
        if let Some(again) = self::passes(&actions).remove(&NodeId(2)) {
            break again;
        }
    };
    assert!(again.1.is_empty());
    accept(&mut leader, again.0, UnknownTags::default());
    fetch(&mut leader, &UnknownTags::default());
    assert_eq!(leader.raft.high_watermark(), Some(leader.raft.log_end().offset));
    assert!(!fetch(&mut leader, &question()), "its successor would wait for a pass for ever");
}

/// Any process can send BeginQuorumEpoch, so a voter keeps the pass that its leader has recognized.
#[test]
fn voter_shows_newest_pass_until_leader_recognizes_one() {
    let pass = |byte: u8| {
        let mut tags = UnknownTags::default();
        tags.insert(20_482, Bytes::from(vec![byte; 16]));
        tags
    };
    let mut voter = replica(epoch(4));
    let (mut rpc, _) = voter.follow(2, 5);
    let mut shown = Vec::new();
    for newer in [7, 8, 9, 10] {
        let mut begin = begin_request(2, 5);
        begin.topics[0].partitions[0].unknown_tags = pass(newer);
        let actions = voter.ask(1, PeerRequest::BeginQuorumEpoch(begin));
        let AnyResponse::BeginQuorumEpoch(response) = answered(&actions) else { panic!() };
        assert!(!response.topics[0].partitions[0].unknown_tags.is_empty());
        let mut response = from(NodeId(2), 5);
        if newer == 9 {
            // The leader has received the fetch that shows 8. 9 is from another process.
            response.unknown_tags = pass(8);
        }
        let actions = voter.respond_to_fetch(rpc, response);
        let (next, request) = sent_fetch(&actions).expect("a fetch");
        assert_eq!(request.replica_state.replica_id, 1);
        shown.push(request.topics[0].partitions[0].unknown_tags.clone());
        rpc = next;
    }
    assert_eq!(shown, [pass(7), pass(8), pass(8), pass(8)]);
}

/// It would get the voter's next pass at its own address. Or, when kraft.version is raised, its directory would take the
/// voter's place, and the quorum would never have a leader again.
#[test]
fn other_process_reports_nothing_for_voter() {
    for (dynamic, directory, host) in [(true, key(2).directory_id, "other"), (false, None, "n2")] {
        let (mut leader, passes) = leader(dynamic);
        assert!(fetch(&mut leader, &passes[&NodeId(2)].1));
        let request = |tags: &UnknownTags| {
            PeerRequest::UpdateRaftVoter(UpdateRaftVoterRequest {
                cluster_id: Some(CLUSTER.into()),
                current_leader_epoch: 5,
                voter_id: 2,
                voter_directory_id: directory.unwrap_or(Uuid::from_u128(7)),
                listeners: vec![update_raft_voter_request::Listener {
                    name: "CONTROLLER".into(),
                    host: host.into(),
                    port: 9093,
                    ..Default::default()
                }],
                kraft_version_feature: update_raft_voter_request::KRaftVersionFeature {
                    max_supported_version: 1,
                    ..Default::default()
                },
                unknown_tags: tags.clone(),
            })
        };
        // Its new address responds.
        let mut report = |tags: &UnknownTags| {
            let actions = leader.ask(0, request(tags));
            leader.respond_to_probes(actions);
            let actions = leader.ask(0, request(tags));
            let AnyResponse::UpdateRaftVoter(response) = answered(&actions) else { panic!() };
            ErrorCode::from_code(response.error_code)
        };
        for wrong in [&UnknownTags::default(), &passes[&NodeId(3)].1] {
            assert_eq!(report(wrong), Some(ErrorCode::RequestTimedOut), "dynamic: {dynamic}");
        }
        assert_eq!(report(&passes[&NodeId(2)].1), Some(ErrorCode::None), "dynamic: {dynamic}");
    }
}

/// Any process can send EndQuorumEpoch. The pass shows that the leader itself has sent it.
#[test]
fn resigning_leader_shows_pass() {
    let (mut leader, passes) = leader(true);
    let (rpc, pass) = &passes[&NodeId(2)];
    accept(&mut leader, *rpc, pass.clone());
    accept(&mut leader, passes[&NodeId(3)].0, UnknownTags::default());
    let actions = leader.step(Event::TransferLeader { to: None });
    let shown = end_requests(&actions).into_iter();
    let shown = shown.map(|(_, to, it)| (to, it.topics[0].partitions[0].unknown_tags.clone()));
    let shown: BTreeMap<NodeId, UnknownTags> = shown.collect();
    assert_eq!(shown[&NodeId(2)], *pass);
    assert!(shown[&NodeId(3)].is_empty(), "a voter of Kafka");
}

/// Voters that are not named wait for an election timeout, and Kafka needs that time.
#[test]
fn transfer_to_kafka_names_no_other_successor() {
    for (is_kafka, named) in [(true, &[2][..]), (false, &[2, 3])] {
        let (mut leader, passes) = leader(true);
        let (rpc, pass) = &passes[&NodeId(2)];
        accept(&mut leader, *rpc, if is_kafka { UnknownTags::default() } else { pass.clone() });
        fetch(&mut leader, pass);
        let told = end_requests(&leader.step(Event::TransferLeader { to: Some(NodeId(2)) }));
        let (.., request) = told.last().expect("it resigns");
        assert_eq!(request.topics[0].partitions[0].preferred_successors, named);
    }
}

#[test]
fn resignation_with_pass_counts_at_once() {
    let pass = |byte: u8| {
        let mut tags = UnknownTags::default();
        tags.insert(20_482, Bytes::from(vec![byte; 16]));
        tags
    };
    let mut voter = replica(epoch(4));
    let (rpc, _) = voter.follow(2, 5);
    let resigns = |voter: &mut Replica, unknown_tags| {
        let mut request = EndQuorumEpochRequest { cluster_id: None, ..end_request(2, 5) };
        let partition = &mut request.topics[0].partitions[0];
        (partition.preferred_successors, partition.unknown_tags) = (vec![1], unknown_tags);
        voter.ask(1, PeerRequest::EndQuorumEpoch(request));
        voter.raft.role()
    };
    let mut begin = begin_request(2, 5);
    begin.topics[0].partitions[0].unknown_tags = pass(7);
    voter.ask(1, PeerRequest::BeginQuorumEpoch(begin));
    assert_eq!(resigns(&mut voter, pass(7)), Role::Follower, "anybody may have sent that pass");
    let recognized = fetch_response::PartitionData { unknown_tags: pass(7), ..from(NodeId(2), 5) };
    voter.respond_to_fetch(rpc, recognized);
    assert_eq!(resigns(&mut voter, pass(8)), Role::Follower);
    assert_eq!(resigns(&mut voter, pass(7)), Role::Candidate);
}

/// The state of a `Prng` after this output.
fn state_after(output: u64) -> u64 {
    let unshift = |it: u64, by: u32| it ^ (it >> by) ^ (it >> (2 * by));
    let it = unshift(output, 31).wrapping_mul(0x3196_42b2_d24d_8ec3);
    unshift(unshift(it, 27).wrapping_mul(0x96de_1b17_3f11_9089), 30)
}

#[test]
fn one_pass_does_not_reveal_the_next() {
    let continued = |seen: &[u8]| {
        let last = u64::from_be_bytes(seen[8..].try_into().expect("a pass has 16 bytes"));
        quorate_base::Prng::new(state_after(last)).bytes_16()
    };
    let mut prng = quorate_base::Prng::new(7);
    assert_eq!(continued(&prng.bytes_16()), prng.bytes_16(), "this predicts a plain generator");

    let (_, issued) = leader(true);
    let pass_of = |id| issued[&NodeId(id)].1.iter().next().expect("it has a pass").1.to_vec();
    assert_ne!(pass_of(2), pass_of(3));
    assert_ne!(pass_of(3), continued(&pass_of(2)));
}

#[test]
fn leader_that_forgets_the_pass_is_compared_again() {
    let setup = Setup {
        dynamic: true,
        state: Some(epoch(4)),
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    };
    let (mut voter, _) = setup.start();
    let (rpc, _) = voter.follow(2, 5);
    let (rpc, _) =
        sent_fetch(&voter.respond_to_fetch(rpc, showing(2, 5, last_batch()))).expect("it fetches");
    let mut unknown_tags = UnknownTags::default();
    unknown_tags.insert(quorate_protocol::own_tags::PASS, vec![7; 16].into());
    let recognized = fetch_response::PartitionData { unknown_tags, ..from(NodeId(2), 5) };
    let (rpc, _) = sent_fetch(&voter.respond_to_fetch(rpc, recognized)).expect("it fetches");
    let end = voter.raft.log_end();
    let actions = voter.respond_to_fetch(rpc, showing(2, 5, batch(end.offset, 5, 1, b"theirs")));
    assert_eq!(voter.raft.log_end(), end);
    let (_, request) = sent_fetch(&actions).expect("it compares");
    assert!(request.topics[0].partitions[0].fetch_offset < end.offset);
}
