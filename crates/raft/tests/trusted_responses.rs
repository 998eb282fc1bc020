//! A voter believes the controllers that it calls: which leader they name, and whether their quorum was recovered.

use crate::replica::*;
use quorate_base::{RECOVERY_EPOCH_MARGIN, UnusedLog};
use quorate_protocol::messages::fetch_response::{EpochEndOffset, PartitionData, SnapshotId};
use quorate_protocol::own_tags::LAST_RECOVERY;

const RECOVERY: i32 = 4 + RECOVERY_EPOCH_MARGIN;

/// Voter 1 has committed its whole log, and asks another voter who leads.
fn returning(last_recovery: i32) -> (Replica, RpcId) {
    let (mut one, mut actions) = Setup {
        dynamic: true,
        state: Some(epoch(4)),
        committed: Some(at(10, 4)),
        last_batches: vec![id_of(&last_batch())],
        last_recovery: Some(last_recovery),
        ..Setup::default()
    }
    .start();
    one.ignores_describe = true;
    loop {
        match sent_fetch(&actions) {
            Some((rpc, _)) => return (one, rpc),
            None => actions = one.timeout(),
        }
    }
}

/// A new machine has this voter's id and leads, so there is no log to compare.
#[test]
fn former_voter_saves_the_recovery_with_its_epoch() {
    // The second one took part in the recovery. The third one does not learn the epoch.
    for (own, told_epoch, is_left_out) in
        [(0, RECOVERY, true), (RECOVERY, RECOVERY, false), (0, 0, false)]
    {
        let (mut one, rpc) = returning(own);
        let PeerResponse::Fetch(mut response) = leader_named(NodeId(1), told_epoch) else {
            panic!()
        };
        response.unknown_tags.insert(LAST_RECOVERY, RECOVERY.to_be_bytes().to_vec().into());
        let actions = one.respond(rpc, PeerResponse::Fetch(response));
        assert_eq!(one.saved_mark.refused_recovery, is_left_out.then_some(RECOVERY), "{actions:?}");
        let (response, _) = one.vote(Ask { log: at(10, 4), ..vote(2, RECOVERY + 1) });
        assert_eq!(response.vote_granted, !is_left_out);
    }
}

/// The other former voters are still a majority, and know nothing of the recovery.
#[test]
fn former_voter_keeps_the_recovered_epoch_to_itself() {
    let (mut one, rpc) = returning(0);
    let PeerResponse::Fetch(mut response) = leader_named(NodeId(1), RECOVERY) else { panic!() };
    response.unknown_tags.insert(LAST_RECOVERY, RECOVERY.to_be_bytes().to_vec().into());
    one.respond(rpc, PeerResponse::Fetch(response));
    assert_eq!(one.raft.epoch(), RECOVERY);
    for (asked_in, learns) in [(5, false), (RECOVERY - 1, true)] {
        for (version, request) in [
            (1, PeerRequest::Vote(vote(2, asked_in).request())),
            (1, PeerRequest::BeginQuorumEpoch(begin_request(2, asked_in))),
            (1, PeerRequest::EndQuorumEpoch(end_request(2, asked_in))),
            (17, PeerRequest::Fetch(fetch_by(key(2), asked_in, 10, 4))),
        ] {
            let told = match answered(&one.ask(version, request.clone())) {
                AnyResponse::Vote(it) => it.topics[0].partitions[0].leader_epoch,
                AnyResponse::BeginQuorumEpoch(it) => it.topics[0].partitions[0].leader_epoch,
                AnyResponse::EndQuorumEpoch(it) => it.topics[0].partitions[0].leader_epoch,
                AnyResponse::Fetch(it) => it.responses[0].partitions[0].current_leader.leader_epoch,
                other => panic!("{other:?}"),
            };
            assert_eq!(told == RECOVERY, learns, "{request:?}");
        }
    }
}

/// Its followers wait for a response at that moment. A power cut must not leave the epoch without the recovery either.
#[test]
fn former_leader_saves_the_recovery_before_it_tells_or_saves_the_epoch() {
    let (mut one, _) = returning(0);
    one.lead();
    one.synced();
    let (rpc, _) = one.told.remove(&NodeId(3)).expect("it calls the voters");
    let PeerResponse::BeginQuorumEpoch(mut fenced) = begin_acknowledged(3, RECOVERY) else {
        panic!()
    };
    fenced.topics[0].partitions[0].error_code = ErrorCode::FencedLeaderEpoch.code();
    fenced.unknown_tags.insert(LAST_RECOVERY, RECOVERY.to_be_bytes().to_vec().into());
    // `respond` would take the saved marks out.
    let mut actions = Vec::new();
    let result = Ok(PeerResponse::BeginQuorumEpoch(fenced));
    let now = quorate_base::Now {
        time: quorate_base::Time::from_millis(one.ms),
        wall_ms: 1_700_000_000_000,
    };
    one.raft.step(now, Event::Response { rpc, result }, &mut actions);
    let place = |is_it: fn(&Action) -> bool| actions.iter().position(is_it).expect("it is saved");
    let mark = place(|it| matches!(it, Action::SaveCommitted(it) if it.refused_recovery.is_some()));
    assert!(mark < place(|it| matches!(it, Action::PersistElectionState(_))), "{actions:?}");
}

/// Voter 3 was restored on a new disk. It refuses the calls of this leader, and hides its epoch in those responses.
#[test]
fn leader_asks_the_new_disk_that_names_a_recovery() {
    // The second one has no leader yet. The third one names no recovery.
    for (told_epoch, has_tag, gives_up) in
        [(RECOVERY, true, true), (0, true, false), (0, false, false)]
    {
        let (mut one, _) = returning(0);
        one.lead();
        let mut tags = quorate_protocol::UnknownTags::default();
        if has_tag {
            tags.insert(LAST_RECOVERY, RECOVERY.to_be_bytes().to_vec().into());
        }
        let (rpc, _) = one.told.remove(&NodeId(3)).expect("it calls the voters");
        let PeerResponse::BeginQuorumEpoch(mut refusal) = begin_acknowledged(-1, one.raft.epoch())
        else {
            panic!()
        };
        refusal.topics[0].partitions[0].error_code = ErrorCode::InvalidVoterKey.code();
        refusal.unknown_tags = tags.clone();
        let asked = sent_fetch(&one.respond(rpc, PeerResponse::BeginQuorumEpoch(refusal)));
        assert_eq!(asked.is_some(), has_tag);
        if let Some((rpc, _)) = asked {
            let PeerResponse::Fetch(mut response) = leader_named(NodeId(3), told_epoch) else {
                panic!()
            };
            response.unknown_tags = tags;
            one.respond(rpc, PeerResponse::Fetch(response));
            assert!(!one.told.contains_key(&NodeId(3)), "it calls again without a pause");
        }
        assert_eq!(one.raft.is_leader(), !gives_up);
        assert_eq!(one.saved_mark.refused_recovery, gives_up.then_some(RECOVERY));
    }
}

/// A copy of the cluster runs at an address in its configuration.
#[test]
fn only_voter_is_not_left_behind_by_another_quorum() {
    let bootstrap_servers = vec![("n2".to_owned(), 9093)];
    let setup =
        Setup { dynamic: true, voters: vec![NodeId(1)], bootstrap_servers, ..Setup::default() };
    let (mut one, actions) = Setup { last_recovery: Some(0), ..setup }.start();
    let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
    let PeerResponse::Fetch(mut response) = leader_named(NodeId(2), RECOVERY) else { panic!() };
    response.unknown_tags.insert(LAST_RECOVERY, RECOVERY.to_be_bytes().to_vec().into());
    one.ignores_describe = true;
    one.respond(rpc, PeerResponse::Fetch(response));
    assert_eq!(one.saved_mark.refused_recovery, None);
}

#[test]
fn only_a_used_log_tells_its_recovery() {
    for unused in [None, Some(UnusedLog::Recovered { from_epoch: 2 })] {
        let log = LogSummary {
            start: 0,
            end: at(10, RECOVERY),
            epoch_starts: vec![(2, 0), (RECOVERY, 7)],
        };
        let state = Some(ElectionState { unused, ..epoch(RECOVERY) });
        let setup =
            Setup { state, last_recovery: Some(RECOVERY), dynamic: true, ..Setup::default() };
        let (mut one, _) = Setup { voters: vec![NodeId(1)], log, ..setup }.start();
        for (version, has_tags, request) in [
            (0, true, PeerRequest::Vote(vote(2, 5).request())),
            (0, false, PeerRequest::BeginQuorumEpoch(begin_request(2, 4))),
            (1, true, PeerRequest::BeginQuorumEpoch(begin_request(2, 4))),
            (0, false, PeerRequest::EndQuorumEpoch(end_request(2, 4))),
            (1, true, PeerRequest::EndQuorumEpoch(end_request(2, 4))),
            (12, true, PeerRequest::Fetch(fetch_by(key(-1), 4, 10, 4))),
        ] {
            let tags = match answered(&one.ask(version, request.clone())) {
                AnyResponse::Vote(it) => it.unknown_tags,
                AnyResponse::BeginQuorumEpoch(it) => it.unknown_tags,
                AnyResponse::EndQuorumEpoch(it) => it.unknown_tags,
                AnyResponse::Fetch(it) => it.unknown_tags,
                other => panic!("{other:?}"),
            };
            assert_eq!(!tags.is_empty(), has_tags && unused.is_none(), "{request:?}");
        }
    }
}

/// Responds to the next DescribeQuorum.
fn describe(one: &mut Replica, mut actions: Vec<Action>, response: PeerResponse) -> Vec<Action> {
    while one.ms < 5000 {
        match sent_describe(&actions) {
            Some(rpc) => return one.respond(rpc, response),
            None => actions = one.timeout(),
        }
    }
    Vec::new()
}

/// The leader's log ends before the committed records of this voter.
fn lacking(leader: i32) -> PartitionData {
    let diverging_epoch = EpochEndOffset { epoch: 2, end_offset: 5, ..Default::default() };
    PartitionData { diverging_epoch, ..from(NodeId(leader), 6) }
}

/// Node 4 became a voter while this one was down, so its address is not known here.
#[test]
fn refusal_of_a_new_voter_is_saved() {
    let (mut one, rpc) = returning(0);
    let (rpc, _) = sent_fetch(&one.respond(rpc, leader_named(NodeId(4), 6))).expect("it compares");
    let actions = one.respond_to_fetch(rpc, lacking(4));
    describe(&mut one, actions, described_with_known_voters(4, 6));
    assert_eq!(one.saved_mark.refused_epoch, Some(6));
}

/// Kafka's leader of a static quorum names no directories.
#[test]
fn refusal_is_saved_and_heeded_under_kafkas_static_leader() {
    let start = |refused_epoch| {
        let last_batches = vec![id_of(&last_batch())];
        let setup =
            Setup { refused_epoch, last_batches, committed: Some(at(10, 4)), ..Setup::default() };
        let (mut one, _) = Setup { state: Some(epoch(4)), ..setup }.start();
        one.ignores_describe = true;
        let (rpc, _) = one.follow(2, 6);
        (one, rpc)
    };
    let (mut one, rpc) = start(None);
    let actions = one.respond_to_fetch(rpc, lacking(2));
    describe(&mut one, actions, described(2, 6, None));
    assert_eq!(one.saved_mark.refused_epoch, Some(6));

    for refused_epoch in [Some(5), None] {
        let (mut one, rpc) = start(refused_epoch);
        let snapshot_id = SnapshotId { end_offset: 50, epoch: 6, ..Default::default() };
        let actions =
            one.respond_to_fetch(rpc, PartitionData { snapshot_id, ..from(NodeId(2), 6) });
        describe(&mut one, actions, described(2, 6, None));
        assert_eq!(one.raft.leader().is_some(), refused_epoch.is_none());
    }
}

/// This voter was elected twice with a wrong listener, and wrote it into the voter set each time. Nobody could fetch.
#[test]
fn two_uncommitted_voter_records_are_given_up() {
    let set = || quorate_raft::VoterSet::new([1, 2, 3].map(voter));
    let (mut one, _) = Setup {
        dynamic: true,
        later_voters: vec![(Some(7), set()), (Some(9), set())],
        state: Some(epoch(4)),
        committed: Some(at(5, 2)),
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    }
    .start();
    let (rpc, _) = one.follow(2, 6);
    let diverging_epoch = EpochEndOffset { epoch: 2, end_offset: 7, ..Default::default() };
    let actions = one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..lacking(2) });
    assert_eq!((warnings(&actions), one.raft.leader()), (String::new(), Some((NodeId(2), 6))));
}

/// The voter that has named this leader was cut off, and may have its address from a request.
#[test]
fn named_leader_does_not_stop_the_elections() {
    let (mut one, rpc) = returning(0);
    let actions = one.respond(rpc, leader_named(NodeId(4), RECOVERY));
    let PeerResponse::DescribeQuorum(mut response) = described_with_known_voters(4, RECOVERY)
    else {
        panic!()
    };
    let told = RECOVERY.to_be_bytes().to_vec().into();
    response.topics[0].partitions[0].unknown_tags.insert(LAST_RECOVERY, told);
    let actions = describe(&mut one, actions, PeerResponse::DescribeQuorum(response));
    let (rpc, _) = sent_fetch(&actions).expect("it compares");
    let current_leader = leader_is(4, RECOVERY);
    let mut response = fetch_answer(PartitionData { current_leader, ..lacking(4) });
    response.unknown_tags.insert(LAST_RECOVERY, RECOVERY.to_be_bytes().to_vec().into());
    one.respond(rpc, PeerResponse::Fetch(response));
    assert_eq!((one.raft.leader(), one.saved_mark.refused_recovery), (None, None));
}

/// Node 3 was down at the last election. It may have been back for days.
#[test]
fn old_failure_of_a_voter_lets_no_request_name_an_address() {
    let (mut one, mut actions) = Setup {
        state: Some(epoch(4)),
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    }
    .start();
    let to_three = loop {
        match calls(&actions).into_iter().find(|(_, host)| host == "n3") {
            Some((rpc, _)) => break rpc,
            None => actions = one.timeout(),
        }
    };
    one.step(Event::Response { rpc: to_three, result: Err(RpcFailure::Refused) });
    let (rpc, _) = one.follow(2, 5);
    let records = [last_batch(), batch(10, 5, 1, b"next")].concat().into();
    let mut actions = one.respond_to_fetch(rpc, showing(2, 5, records));
    actions.extend(one.synced());
    let (rpc, _) = calls(&actions).pop().expect("it calls its leader again");
    one.step(Event::Response { rpc, result: Err(RpcFailure::Disconnected) });
    let actions = one.ask(1, begin_at(2, 6, "evil"));
    assert!(calls(&actions).iter().all(|(_, host)| host != "evil"), "{actions:?}");
}

/// Both followers were restarted, one after the other. The leader's last call to each has failed, and both fetch again.
#[test]
fn leader_lets_no_request_name_an_address() {
    let mut one = replica(epoch(4));
    for (rpc, id) in begin_requests(&one.lead()) {
        one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
        one.claimed(key(id), 10);
    }
    for epoch in [6, 7] {
        // Its call may have to wait. But its response names the address that it has chosen.
        let actions = one.ask(1, begin_at(2, epoch, "evil"));
        let AnyResponse::BeginQuorumEpoch(response) = answered(&actions) else {
            panic!("{actions:?}")
        };
        assert_eq!(
            Vec::from_iter(response.node_endpoints.iter().map(|it| it.host.as_str())),
            ["n2"]
        );
    }
}

/// Most voters were down when node 1 started. Its leader responds, but has served no records yet.
#[test]
fn follower_that_catches_up_lets_no_request_name_an_address() {
    let voters = NodeId::list(&[1, 2, 3, 4, 5]);
    let (mut one, mut actions) = Setup {
        voters,
        state: Some(epoch(4)),
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    }
    .start();
    one.ignores_describe = true;
    while one.ms < 10_000 {
        let refused =
            |(rpc, _)| one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
        actions = calls(&actions).into_iter().flat_map(refused).collect();
        if calls(&actions).is_empty() {
            actions = one.timeout();
        }
    }
    let (rpc, _) = one.follow(2, 5);
    let snapshot_id = SnapshotId { end_offset: 50, epoch: 5, ..Default::default() };
    one.respond_to_fetch(rpc, PartitionData { snapshot_id, ..from(NodeId(2), 5) });
    let actions = one.ask(1, begin_at(2, 6, "evil"));
    assert!(calls(&actions).iter().all(|(_, host)| host != "evil"), "{actions:?}");
}
