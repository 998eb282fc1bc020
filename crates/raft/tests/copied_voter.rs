//! A copy of a voter's directory runs next to the original, at another address.

use crate::replica::*;

/// Node 1 leads 2 and 3, and has committed its whole log.
fn leader() -> Replica {
    let setup = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut leader, _) = setup.start();
    leader.lead();
    commit(&mut leader);
    leader
}

fn commit(leader: &mut Replica) {
    leader.synced();
    let end = leader.raft.log_end().offset;
    leader.fetched(3, end);
}

/// Voter 2 reports this host. Returns the error and the leader's log messages.
fn report(leader: &mut Replica, host: &str) -> (ErrorCode, String) {
    let mut request = update_request(2, leader.raft.epoch());
    request.listeners[0].host = host.into();
    // One request at a time is sent to each address.
    leader.confirm_directory(2);
    let mut actions = leader.ask(0, PeerRequest::UpdateRaftVoter(request.clone()));
    let rounds = leader.respond_to_probes(actions.clone());
    if !rounds.is_empty() {
        assert_eq!(rounds, [1, 8, 8, 8], "calls that are sent together have separate connections");
        // The voter has responded at the new address, and reports it again.
        actions = leader.ask(0, PeerRequest::UpdateRaftVoter(request));
    }
    let AnyResponse::UpdateRaftVoter(response) = answered(&actions) else { panic!("{actions:?}") };
    (ErrorCode::from_code(response.error_code).expect("known"), warnings(&actions))
}

fn host(leader: &Replica) -> String {
    leader.raft.voters().get(NodeId(2)).expect("a voter").listeners[0].host.clone()
}

/// Both processes have a parked fetch.
fn both_fetch(leader: &mut Replica) {
    let (end, epoch) = (leader.raft.log_end().offset, leader.raft.epoch());
    for _ in 0..2 {
        let fetch = FetchRequest { max_wait_ms: 500, ..fetch_by(key(2), epoch, end, epoch) };
        leader.ask(18, PeerRequest::Fetch(fetch));
    }
}

#[test]
fn copy_does_not_replace_original_address() {
    let mut leader = leader();
    both_fetch(&mut leader);
    let (error, log) = report(&mut leader, "copy");
    assert_eq!((error, host(&leader).as_str()), (ErrorCode::RequestTimedOut, "n2"));
    assert!(log.contains("n2:9093") && log.contains("copy:9093"), "{log}");
    // The original is stopped, so the voter has moved.
    for _ in 0..10 {
        leader.ms += 1000;
        leader.step(Event::Timeout);
        commit(&mut leader);
    }
    assert_eq!(report(&mut leader, "copy"), (ErrorCode::None, String::new()));
    assert_eq!(host(&leader), "copy");
}

#[test]
fn original_gets_address_back_from_copy() {
    let mut leader = leader();
    assert_eq!(report(&mut leader, "copy").0, ErrorCode::None, "only one is known yet");
    commit(&mut leader);
    both_fetch(&mut leader);
    assert_eq!(report(&mut leader, "n2").0, ErrorCode::None);
    commit(&mut leader);
    assert_eq!(report(&mut leader, "copy").0, ErrorCode::RequestTimedOut);
    assert_eq!(host(&leader), "n2");
}
