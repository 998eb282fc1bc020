//! Which leaders may replace committed records with a snapshot in a static quorum, whose voter set has no directory ids
//! (docs/decisions/0007-logs-are-compared.md).

use crate::replica::*;
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::fetch_response::{NodeEndpoint, PartitionData, SnapshotId};
use quorate_protocol::messages::fetch_snapshot_response::PartitionSnapshot;
use quorate_protocol::own_tags::CURRENT_LIST;

/// The tagged field in which Quorate's leaders send the directories of static voters.
const VOTER_DIRECTORIES: u32 = 20_480;

/// Node 1 of voters 1, 2 and 3, with records up to 10. It knows the disks 22 and 33.
fn away_for_long() -> Replica {
    let known_voters = vec![on_disk(2, 22), on_disk(3, 33)];
    let setup = Setup { committed: Some(at(10, 4)), known_voters, ..Setup::default() };
    let setup = Setup { state: Some(epoch(4)), ..setup };
    let (mut one, _) = setup.start();
    one.ignores_describe = true;
    one
}

/// Leader 2's description of voters 1, 2 and 3, with these directories.
pub fn describes(named: &[ReplicaKey]) -> PeerResponse {
    let PeerResponse::DescribeQuorum(mut response) = described(2, 6, None) else { unreachable!() };
    let partition = &mut response.topics[0].partitions[0];
    partition.current_voters = [1, 2, 3]
        .map(|id| describe::ReplicaState {
            replica_id: id,
            log_end_offset: 90,
            ..Default::default()
        })
        .into();
    let mut tags = UnknownTags::default();
    let bytes: Vec<u8> = named
        .iter()
        .flat_map(|key| {
            let directory = key.directory_id.unwrap_or_default().as_u128();
            [&key.id.0.to_be_bytes()[..], &directory.to_be_bytes()].concat()
        })
        .collect();
    if !named.is_empty() {
        tags.insert(VOTER_DIRECTORIES, bytes.into());
    }
    partition.unknown_tags = tags;
    PeerResponse::DescribeQuorum(response)
}

/// Follows 2 in epoch 6, which has a snapshot for it and these voters. Returns whether the snapshot is fetched within
/// two seconds, and the log messages.
fn takes_snapshot(one: &mut Replica, named: &[ReplicaKey]) -> (bool, String) {
    let offer = PartitionData {
        snapshot_id: SnapshotId { end_offset: 50, epoch: 6, ..Default::default() },
        current_leader: leader_is(2, 6),
        ..Default::default()
    };
    let mut actions = one.begin(2, 6).1;
    let mut said = String::new();
    let until = one.ms + 2000;
    while one.ms < until {
        let mut next = Vec::new();
        for action in actions {
            let (rpc, result) = match action {
                Action::Log { message, .. } => {
                    said.push_str(&message);
                    continue;
                }
                Action::Send { rpc, request, .. } => match request {
                    PeerRequest::FetchSnapshot(_) => return (true, said),
                    PeerRequest::DescribeQuorum(_) => (rpc, Ok(describes(named))),
                    PeerRequest::Fetch(_) => {
                        next.extend(one.respond_to_fetch(rpc, offer.clone()));
                        continue;
                    }
                    _ => (rpc, Ok(refused(-1, 6))),
                },
                _ => continue,
            };
            next.extend(one.step(Event::Response { rpc, result }));
        }
        actions = if next.is_empty() { one.timeout() } else { next };
    }
    (false, said)
}

#[test]
fn leader_with_known_disk_may_replace_log() {
    assert!(
        takes_snapshot(&mut away_for_long(), &[on_disk(2, 222), on_disk(3, 33)]).0,
        "3 is the same"
    );
    assert!(takes_snapshot(&mut away_for_long(), &[on_disk(1, 0xd001)]).0, "it knows this node");
    let replaced = [on_disk(2, 222), on_disk(3, 333), on_disk(3, 33)];
    assert!(takes_snapshot(&mut away_for_long(), &replaced).0, "it remembers the former disk of 3");
}

#[test]
fn other_quorum_with_same_ids_replaces_nothing() {
    let mut one = away_for_long();
    let (taken, said) =
        takes_snapshot(&mut one, &[on_disk(1, 610), on_disk(2, 620), on_disk(3, 630)]);
    assert!(!taken);
    assert!(said.contains("another quorum") && said.contains("replace-controller"), "{said}");
    assert_eq!(one.raft.log_end(), at(10, 4));
}

/// This replica may have acknowledged them, and the leader that committed them is gone.
#[test]
fn possibly_committed_records_are_kept() {
    let known_voters = vec![on_disk(2, 22), on_disk(3, 33)];
    let setup = Setup { committed: Some(at(0, 0)), known_voters, ..Setup::default() };
    let (mut one, _) = Setup { state: Some(epoch(4)), ..setup }.start();
    one.ignores_describe = true;
    assert!(!takes_snapshot(&mut one, &[on_disk(1, 610), on_disk(2, 620), on_disk(3, 630)]).0);
    assert_eq!(one.raft.log_end(), at(10, 4));
}

/// The leader's disk was replaced, and it leads only with the vote of this node.
#[test]
fn leader_without_known_voters_is_followed_later() {
    let mut one = away_for_long();
    assert!(takes_snapshot(&mut one, &[on_disk(2, 222)]).0);
    assert!(one.ms >= 2000, "at {} ms", one.ms);
}

/// Its log is a snapshot without a record after it, so there is no batch to compare.
#[test]
fn restored_voter_does_not_pass_for_lost_one() {
    let follows = |leader_end| {
        let leader_epoch = 6;
        let known_voters = vec![on_disk(2, 22), on_disk(3, 33)];
        let log = LogSummary { start: 10, end: at(10, 4), epoch_starts: Vec::new() };
        let snapshots = vec![at(10, 4)];
        let setup =
            Setup { committed: Some(at(10, 4)), known_voters, log, snapshots, ..Setup::default() };
        let (mut one, _) = Setup { state: Some(epoch(4)), ..setup }.start();
        one.ignores_describe = true;
        let mut actions = one.begin(2, leader_epoch).1;
        while one.ms < 5000 {
            if let Some((_, request)) = sent_fetch(&actions) {
                return request.topics[0].partitions[0].fetch_offset == 10;
            }
            actions = match sent_describe(&actions) {
                Some(rpc) => {
                    let PeerResponse::DescribeQuorum(mut response) = describes(&[on_disk(2, 222)])
                    else {
                        unreachable!()
                    };
                    response.topics[0].partitions[0].current_voters[1].log_end_offset = leader_end;
                    one.respond(rpc, PeerResponse::DescribeQuorum(response))
                }
                None => one.timeout(),
            };
            if one.raft.leader() != Some((NodeId(2), leader_epoch)) {
                return false;
            }
        }
        false
    };
    assert!(follows(90), "a leader with a new disk");
    assert!(!follows(1_000_000_070), "a restored one");
}

/// It got a snapshot before it knew any other disk. The leader still names its former one.
#[test]
fn new_disk_follows_leader_naming_former_disk() {
    let setup = Setup { committed: Some(at(10, 4)), state: Some(epoch(4)), ..Setup::default() };
    let (mut one, _) = setup.start();
    one.ignores_describe = true;
    assert!(takes_snapshot(&mut one, &[on_disk(1, 11), on_disk(2, 22), on_disk(3, 33)]).0);
}

/// Kafka's leaders send no directories in a static quorum.
#[test]
fn node_id_suffices_without_directory_ids() {
    assert!(takes_snapshot(&mut away_for_long(), &[]).0);
}

#[test]
fn follower_saves_directories_named_by_leader() {
    let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    one.ignores_describe = true;
    let (rpc, _) = one.follow(2, 6);
    let first = PartitionData {
        current_leader: leader_is(2, 6),
        high_watermark: 10,
        records: Some(Bytes::new()),
        ..Default::default()
    };
    let rpc = sent_describe(&one.respond_to_fetch(rpc, first)).expect("it asks for the voters");
    one.respond(rpc, describes(&[on_disk(2, 22), on_disk(3, 33)]));
    for known in [on_disk(2, 22), on_disk(3, 33)] {
        assert!(one.saved_mark.voters.contains(&known), "{:?}", one.saved_mark);
    }
}

/// The log was deleted, but not its mark. A leader may have a snapshot that ends before the mark, and records after it.
#[test]
fn voter_without_log_accepts_own_quorums_snapshot() {
    let lost = |named: &[ReplicaKey]| {
        let known_voters = vec![on_disk(2, 22), on_disk(3, 33)];
        let log = LogSummary::default();
        let setup = Setup { committed: Some(at(70, 4)), known_voters, log, ..Setup::default() };
        let (mut one, _) = Setup { state: Some(epoch(4)), ..setup }.start();
        one.ignores_describe = true;
        assert_eq!((one.saved_mark.end, one.saved_mark.held), (at(70, 4), Some(0)));
        takes_snapshot(&mut one, named).0
    };
    assert!(lost(&[on_disk(2, 22), on_disk(3, 33)]));
    assert!(!lost(&[on_disk(1, 610), on_disk(2, 620), on_disk(3, 630)]));
}

/// It knows one voter's disk only, and that was replaced since. An observer without committed records loses nothing if it starts again.
#[test]
fn one_replaced_disk_does_not_stop_observer() {
    for (committed, follows) in [(at(0, 0), true), (at(10, 4), false)] {
        let setup =
            Setup { voters: vec![NodeId(2), NodeId(3)], state: Some(epoch(4)), ..Setup::default() };
        let known_voters = vec![on_disk(3, 33)];
        let (mut one, _) = Setup { committed: Some(committed), known_voters, ..setup }.start();
        one.ignores_describe = true;
        let (taken, said) = takes_snapshot(&mut one, &[on_disk(2, 222), on_disk(3, 333)]);
        assert_eq!(taken, follows, "{committed}: {said}");
    }
}

/// Node 2 has a new disk, and its configuration names only itself. It leads alone, and its log has nothing in common with this one.
#[test]
fn static_voter_gives_up_no_records_for_leader_of_another_list() {
    let last_batches = vec![id_of(&last_batch())];
    let (mut one, _) = Setup { state: Some(epoch(4)), last_batches, ..Setup::default() }.start();
    one.ignores_describe = true;
    let (rpc, _) = one.follow(2, 6);
    let first = encode_data_batch(0, 5, 0, &vec![Bytes::from_static(b"x"); 10]);
    let actions = one.respond_to_fetch(rpc, showing(2, 6, first));
    let PeerResponse::DescribeQuorum(mut response) = describes(&[on_disk(2, 222)]) else {
        panic!()
    };
    response.topics[0].partitions[0].current_voters.retain(|voter| voter.replica_id == 2);
    let result = Ok(PeerResponse::DescribeQuorum(response));
    let rpc = sent_describe(&actions).expect("which quorum?");
    let actions = one.step(Event::Response { rpc, result });
    assert!(truncated(&actions).is_none(), "{actions:?}");
    assert_eq!((one.raft.leader(), one.raft.log_end()), (None, at(10, 4)));
}

/// A follower asks between two fetches. With hundreds of brokers, the response would wait behind large ones for clients.
#[test]
fn description_for_a_controller_lists_no_observers() {
    let mut one = replica(epoch(4));
    one.lead();
    one.fetched(101, 10);
    let mut observers = |request| {
        let AnyResponse::DescribeQuorum(it) =
            answered(&one.ask(2, PeerRequest::DescribeQuorum(request)))
        else {
            panic!("no description")
        };
        it.topics[0].partitions[0].observers.len()
    };
    let mut request = describe_request();
    assert_eq!(observers(request.clone()), 1);
    request.topics[0].partitions[0].unknown_tags.insert(20_480, Bytes::new());
    assert_eq!(observers(request), 0);
}

/// Node 1 of voters 1, 2 and 3 hears of leader 7, whose voters are these. Returns whether it fetches, and its warnings.
fn fills_empty_log(setup: Setup, voters: Option<&[i32]>) -> (bool, String) {
    let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: vec![] };
    let (mut one, _) = Setup { log, state: Some(epoch(4)), ..setup }.start();
    let (probe, _) = one.follow(2, 5);
    one.ignores_describe = true;
    let mut named = fetch_answer(PartitionData {
        error_code: ErrorCode::FencedLeaderEpoch.code(),
        current_leader: leader_is(7, 6),
        ..Default::default()
    });
    let endpoint = NodeEndpoint { node_id: 7, host: "c7".into(), port: 9093, ..Default::default() };
    named.node_endpoints = vec![endpoint];
    let actions = one.respond(probe, PeerResponse::Fetch(named));
    assert!(sent_fetch(&actions).is_none(), "it asks first");
    let PeerResponse::DescribeQuorum(mut response) = described(7, 6, None) else { unreachable!() };
    let state = |id: &i32| describe::ReplicaState { replica_id: *id, ..Default::default() };
    match voters {
        Some(ids) => {
            response.topics[0].partitions[0].current_voters = ids.iter().map(state).collect()
        }
        None => response.error_code = ErrorCode::ClusterAuthorizationFailed.code(),
    }
    let rpc = sent_describe(&actions).expect("it asks for the voters");
    one.ignores_describe = false;
    let actions = one.respond(rpc, PeerResponse::DescribeQuorum(response));
    let fetches = sent_fetch(&actions).is_some() && one.raft.role() == Role::Follower;
    (fetches, warnings(&actions))
}

#[test]
fn empty_log_is_not_filled_by_a_quorum_without_a_known_voter() {
    let (fetches, said) = fills_empty_log(Setup::default(), Some(&[7, 8, 9]));
    assert!(!fetches && said.contains("leads another quorum"), "{said}");
    assert!(fills_empty_log(Setup::default(), Some(&[1, 2, 3, 7])).0, "a voter was added");
    assert!(fills_empty_log(Setup::default(), None).0, "Kafka denies the question");
}

/// It knows no directory but its own, and no quorum has had it as a voter.
#[test]
fn observer_that_lost_its_first_records_follows_again() {
    let observer = || Setup { voters: vec![NodeId(2), NodeId(3)], ..Setup::default() };
    let (mut first, _) = observer().start();
    first.follow(2, 5);
    let known_voters = first.saved_mark.voters.clone();
    assert!(known_voters.contains(&key(1)), "it has records: {known_voters:?}");

    let emptied =
        || Setup { known_voters: known_voters.clone(), committed: Some(at(0, 0)), ..observer() };
    let (fetches, said) = fills_empty_log(emptied(), Some(&[2, 3, 7]));
    assert!(fetches, "{said}");
    assert!(!fills_empty_log(emptied(), Some(&[7, 8, 9])).0, "another quorum");
}

/// The name of node 2 led to another quorum for a while. Its leader had the same id and the same epoch.
#[test]
fn refusal_of_other_quorums_leader_does_not_apply_to_own_leader() {
    let mut one = away_for_long();
    assert!(!takes_snapshot(&mut one, &[on_disk(1, 610), on_disk(2, 620), on_disk(3, 630)]).0);
    one.ms += 60_000;
    let (taken, said) = takes_snapshot(&mut one, &[on_disk(2, 22), on_disk(3, 33)]);
    assert!(taken, "{said}");
}

/// An observer of voters 2 and 3 with an empty log.
fn new_observer() -> Replica {
    let log = LogSummary::default();
    let observer = Setup { voters: vec![NodeId(2), NodeId(3)], log, ..Setup::default() };
    let (mut one, _) = Setup { state: Some(epoch(4)), ..observer }.start();
    one.ignores_describe = true;
    one
}

/// Leader 2 names these directories. Returns the fetch that follows.
fn names(one: &mut Replica, actions: &[Action], named: &[ReplicaKey]) -> RpcId {
    assert!(sent_fetch(actions).is_none(), "{actions:?}");
    let rpc = sent_describe(actions).expect("it asks for the voters");
    sent_fetch(&one.respond(rpc, describes(named))).expect("it fetches").0
}

fn install_snapshot(one: &mut Replica, fetch: RpcId) {
    install_chunk(one, fetch, whole_chunk(at(50, 6), b"abc"));
}

fn install_chunk(one: &mut Replica, fetch: RpcId, chunk: PartitionSnapshot) -> Vec<Action> {
    let offer = PartitionData {
        snapshot_id: SnapshotId { end_offset: 50, epoch: 6, ..Default::default() },
        current_leader: leader_is(2, 6),
        ..Default::default()
    };
    let rpc =
        sent_chunk_request(&one.respond_to_fetch(fetch, offer)).expect("it fetches the snapshot");
    let actions = one.respond_with_chunk(rpc, chunk);
    assert!(actions.iter().any(|it| matches!(it, Action::InstallSnapshot { .. })), "{actions:?}");
    actions
}

/// After a power cut, only these directories tell the quorum of the snapshot from another one with the same node ids.
#[test]
fn directories_are_saved_before_the_first_snapshot() {
    let mut one = new_observer();
    let actions = one.begin(2, 6).1;
    let fetch = names(&mut one, &actions, &[on_disk(2, 22), on_disk(3, 33)]);
    install_snapshot(&mut one, fetch);
    assert!(one.saved_mark.voters.contains(&on_disk(3, 33)), "{:?}", one.saved_mark);
}

#[test]
fn directories_are_saved_with_the_first_record() {
    let mut one = new_observer();
    let actions = one.begin(2, 6).1;
    let fetch = names(&mut one, &actions, &[on_disk(2, 22)]);
    one.respond_to_fetch(
        fetch,
        showing(2, 6, encode_data_batch(0, 6, 0, &[Bytes::from_static(b"x")])),
    );
    one.synced();
    assert!(one.saved_mark.voters.contains(&on_disk(2, 22)), "{:?}", one.saved_mark);
}

/// The name of node 2 leads first to one quorum, and then to another.
#[test]
fn empty_log_forgets_the_directories_of_an_earlier_leader() {
    let mut one = new_observer();
    let actions = one.begin(2, 6).1;
    let rpc = names(&mut one, &actions, &[on_disk(2, 620), on_disk(3, 630)]);
    one.step(Event::Response { rpc, result: Err(RpcFailure::Disconnected) });
    let actions = one.timeout();
    let fetch = names(&mut one, &actions, &[on_disk(2, 22), on_disk(3, 33)]);
    install_snapshot(&mut one, fetch);
    assert_eq!(one.saved_mark.voters, [key(1), on_disk(2, 22), on_disk(3, 33)]);
}

#[test]
fn former_leader_asks_its_bootstrap_servers_if_its_voters_are_gone() {
    let state = Some(ElectionState { leader: Some(NodeId(1)), ..epoch(4) });
    let (mut one, mut actions) =
        Setup { state, bootstrap_servers: vec![("new".into(), 9093)], ..Setup::default() }.start();
    loop {
        assert!(one.ms < 20_000, "it only calls its former voters");
        match actions.pop() {
            Some(Action::Send { to, request: PeerRequest::Fetch(_), .. }) if to.host == "new" => {
                break;
            }
            Some(Action::Send { rpc, .. }) => {
                actions.extend(one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) }))
            }
            Some(_) => {}
            None => actions = one.timeout(),
        }
    }
}

/// Node 2 leads alone and offers a snapshot. It has either its first disk, or a new one.
#[test]
fn empty_founder_takes_no_snapshot_from_a_new_disk() {
    for leader in [key(2), on_disk(2, 999)] {
        let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
        let setup = Setup { dynamic: true, log, state: Some(epoch(4)), ..Setup::default() };
        let (mut one, _) = setup.start();
        let (rpc, _) = one.follow(2, 6);
        one.ignores_describe = true;
        let snapshot_id = SnapshotId { end_offset: 50, epoch: 6, ..Default::default() };
        let offer = PartitionData { snapshot_id, ..from(NodeId(2), 6) };
        let offer = PeerResponse::Fetch(fetch_answer(offer));
        let rpc = sent_describe(&one.respond(rpc, offer.clone())).expect("it asks first");
        let actions = one.respond(rpc, described(2, 6, leader.directory_id));
        if leader == key(2) {
            let (rpc, _) = sent_fetch(&actions).expect("it follows");
            assert!(sent_chunk_request(&one.respond(rpc, offer)).is_some());
        } else {
            assert!(warnings(&actions).contains("copies nothing"), "{actions:?}");
        }
    }
}

#[test]
fn new_disk_elects_no_backup_next_to_an_earlier_log() {
    let backup = at(quorate_base::RESTORE_OFFSET_MARGIN + 5, 4);
    for (other, is_granted) in [(backup, true), (at(10, 3), false)] {
        let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
        let (mut one, _) = Setup { log, state: None, ..Setup::default() }.start();
        one.vote(Ask { log: other, ..pre_vote(2, 5) });
        assert_eq!(one.vote(Ask { log: backup, ..pre_vote(3, 5) }).0.vote_granted, is_granted);
    }
}

#[test]
fn restored_quorum_does_not_elect_its_backup_again() {
    let (start, later) = (quorate_base::RESTORE_OFFSET_MARGIN + 5, 50_000);
    let end = at(start + 10, 4);
    for (offset, is_granted) in [(start, false), (end.offset, true)] {
        let log = LogSummary { start, end, epoch_starts: vec![(4, start)] };
        let intact = Setup {
            log,
            snapshots: vec![at(start, 3)],
            committed: Some(end),
            state: Some(epoch(4)),
            ..Setup::default()
        };
        let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
        for setup in [intact, Setup { log, state: None, ..Setup::default() }] {
            let (mut one, _) = setup.start();
            one.vote(Ask { log: end, ..pre_vote(2, later) });
            let (response, _) = one.vote(Ask { log: at(offset, later), ..pre_vote(3, later) });
            assert_eq!(response.vote_granted, is_granted);
        }
    }
}

/// Leader 2 offers snapshot 50, and has deleted it whenever it is fetched. The call with this number fails. After that, another quorum
/// responds with the same leader and epoch, and offers snapshot 70. Returns the snapshots that are fetched.
fn fetched_around(failing_call: usize, failure: RpcFailure) -> Vec<i64> {
    let (mut one, mut fetched, mut calls) = (away_for_long(), Vec::new(), 0);
    let mut actions = one.begin(2, 6).1;
    while calls < failing_call + 10 {
        let Some(action) = actions.pop() else {
            actions = one.timeout();
            continue;
        };
        let Action::Send { rpc, request, .. } = action else { continue };
        let (end_offset, disk) = if calls > failing_call { (70, 600) } else { (50, 0) };
        let response = match request {
            PeerRequest::DescribeQuorum(_) => {
                describes(&[on_disk(2, disk + 22), on_disk(3, disk + 33)])
            }
            PeerRequest::Fetch(_) => {
                let snapshot_id = SnapshotId { end_offset, epoch: 6, ..Default::default() };
                PeerResponse::Fetch(fetch_answer(PartitionData {
                    snapshot_id,
                    current_leader: leader_is(2, 6),
                    ..Default::default()
                }))
            }
            PeerRequest::FetchSnapshot(request) => {
                fetched.push(request.topics[0].partitions[0].snapshot_id.end_offset);
                let mut chunk = whole_chunk(at(end_offset, 6), b"");
                chunk.error_code = ErrorCode::SnapshotNotFound.code();
                PeerResponse::FetchSnapshot(chunk_answer(chunk))
            }
            _ => refused(-1, 6),
        };
        let result = if calls == failing_call { Err(failure) } else { Ok(response) };
        actions.extend(one.step(Event::Response { rpc, result }));
        calls += 1;
    }
    fetched
}

#[test]
fn leader_proves_its_identity_again_after_any_failed_call() {
    use RpcFailure::{Authentication, Disconnected, Malformed, Refused, Timeout, Unreachable};
    for failure in [Timeout, Disconnected, Refused, Unreachable, Authentication, Malformed] {
        for call in 0..8 {
            assert!(!fetched_around(call, failure).contains(&70), "{failure:?} in call {call}");
        }
        assert!(fetched_around(7, failure).contains(&50));
    }
}

/// The node has saved the voters of one quorum, and died before its first record. Its next leader is of another quorum.
#[test]
fn empty_log_forgets_the_voters_of_another_quorum() {
    let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
    let known_voters = vec![on_disk(2, 22), on_disk(3, 33)];
    let setup = Setup { log, committed: Some(at(0, 0)), known_voters, ..Setup::default() };
    let (mut one, _) = Setup { state: Some(epoch(4)), ..setup }.start();
    one.ignores_describe = true;
    takes_snapshot(&mut one, &[on_disk(2, 222), on_disk(3, 333)]);
    let knows = |disk| one.saved_mark.voters.contains(&on_disk(2, disk));
    assert_eq!([22, 222].map(knows), [false, true]);
}

/// Seed 1424207: after a crash, it took the list in its edited file for that of its leaders.
#[test]
fn list_from_the_log_is_saved_before_a_snapshot_replaces_it() {
    let list = vec![NodeId(2), NodeId(3)];
    let (mut one, _) = Setup {
        voters: list.clone(),
        state: Some(epoch(4)),
        leader_voters: vec![(0, list.clone())],
        log: LogSummary::default(),
        ..Setup::default()
    }
    .start();
    let (fetch, _) = one.follow(2, 6);
    let mut chunk = whole_chunk(at(50, 6), b"abc");
    chunk
        .unknown_tags
        .insert(CURRENT_LIST, list.iter().flat_map(|it| it.0.to_be_bytes()).collect());
    let actions = install_chunk(&mut one, fetch, chunk);
    let is_installed = |it: &Action| matches!(it, Action::InstallSnapshot { .. });
    let before = actions.split(is_installed).next().expect("there is a first part");
    assert!(persisted(before).iter().any(|it| it.voters == list), "{actions:?}");
}
