//! Any process that reaches the port can send raft's requests, to a replica in any state.

use crate::replica::*;
use quorate_base::Prng;
use quorate_raft::VoterSet;

fn setup(voters: &[i32]) -> Setup {
    Setup {
        dynamic: true,
        voters: voters.iter().copied().map(NodeId).collect(),
        state: Some(epoch(4)),
        last_batches: vec![id_of(&last_batch())],
        has_just_started: true,
        ..Setup::default()
    }
}

/// Node 1 follows node 2 in epoch 5, and has fetched from it.
fn following(voters: &[i32]) -> Replica {
    let (mut one, _) = setup(voters).start();
    let (rpc, _) = one.follow(2, 5);
    one.respond_to_fetch(rpc, showing(2, 5, last_batch()));
    one
}

/// Its log has the record that removes it, and it does not know that this is committed.
fn removed() -> Replica {
    let later_voters = vec![(Some(8), VoterSet::new([2, 3].map(voter)))];
    Setup { later_voters, ..setup(&[1, 2, 3]) }.start().0
}

/// Two of these requests once stopped a removed voter, and two others gave an observer a vote in an epoch of any size.
#[test]
fn no_sequence_of_requests_stops_a_replica_or_uses_more_than_its_credit() {
    for seed in 0..3_000 {
        let prng = &mut Prng::new(seed);
        let mut one = match seed % 6 {
            0 => following(&[1, 2, 3]),
            1 => following(&[2, 3]),
            2 => setup(&[1]).start().0,
            3 => Setup { state: None, ..setup(&[1, 2, 3]) }.start().0,
            _ => removed(),
        };
        let mut calls = Vec::new();
        for _ in 0..30 {
            let sender = [1, 2, 3, 98, 99][prng.below(5) as usize];
            let epoch = one.raft.epoch() + [0, 0, 1, 1, 2, 400, 1_000_000][prng.below(7) as usize];
            let ask = Ask {
                pre: prng.chance(1, 3),
                log: at(10 + prng.below(2) as i64, 4),
                ..vote(sender, epoch)
            };
            let mut without_address = begin_request(sender, epoch);
            without_address.leader_endpoints.clear();
            let actions = match prng.below(8) {
                0 | 1 => one.vote(ask).1,
                2 => one.ask(1, begin_at(sender, epoch, &format!("n{}", prng.below(4)))),
                3 => one.ask(1, PeerRequest::BeginQuorumEpoch(without_address)),
                4 => one.says_resigned(sender, epoch, &[NodeId(1)]),
                5 => calls
                    .pop()
                    .map_or_else(Vec::new, |rpc| one.respond(rpc, granted(one.raft.epoch()))),
                _ => {
                    one.ms += prng.below(2_500);
                    one.step(Event::Timeout)
                }
            };
            calls.extend(sent_votes(&actions).into_iter().map(|(rpc, _)| rpc));
            for action in actions {
                assert!(!matches!(action, Action::Stop { .. }), "seed {seed}: {action:?}");
                if let Action::PersistElectionState(state) = action {
                    assert!(state.epoch < 700, "seed {seed}: {state:?}");
                }
            }
        }
    }
}

/// With a vote in a later epoch, it would acknowledge no records, and so could not become a voter.
#[test]
fn requests_do_not_take_an_observer_from_its_leader() {
    for first in
        [begin_at(2, 6, "n2"), begin_at(2, 5, "n3"), PeerRequest::EndQuorumEpoch(end_request(3, 6))]
    {
        let mut one = following(&[2, 3]);
        one.ask(1, first);
        assert!(!one.vote(vote(3, 7)).0.vote_granted);
        assert_eq!(one.raft.leader(), Some((NodeId(2), 5)));
    }
}

#[test]
fn follower_names_the_address_at_which_its_leader_responds() {
    let real = Some((NodeId(2), "n2", 9093));
    let mut one = following(&[1, 2, 3]);
    one.ask(1, begin_at(2, 5, "n3"));
    assert_eq!(one.raft.leader_endpoint("CONTROLLER"), real);

    // The wrong address comes first.
    let (mut one, _) = setup(&[1, 2, 3]).start();
    let (rpc, _) = sent_fetch(&one.ask(1, begin_at(2, 5, "n3"))).expect("a fetch");
    let mut actions = one.respond(rpc, PeerResponse::Fetch(Default::default()));
    while sent_fetch(&actions).is_none() {
        actions = one.timeout();
    }
    let (rpc, host) = calls(&actions).remove(0);
    assert_eq!(host, "n2");
    one.respond_to_fetch(rpc, showing(2, 5, last_batch()));
    assert_eq!(one.raft.leader_endpoint("CONTROLLER"), real);
}

#[test]
fn voter_that_fetches_anonymously_says_so() {
    let (mut one, _) = Setup { state: None, ..setup(&[1, 2, 3]) }.start();
    let (rpc, _) =
        calls(&one.begin(2, 5).1).into_iter().find(|(_, host)| host == "n3").expect("a probe");
    one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
    assert!(one.raft.view().uncounted.is_some_and(|why| why.contains("acknowledges nothing")));
    assert_eq!(following(&[1, 2, 3]).raft.view().uncounted, None);
}
