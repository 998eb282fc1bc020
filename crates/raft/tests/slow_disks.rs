//! Elections last as long as the voters' disks need.

use crate::replica::*;
use std::time::Duration;

/// How long each of six candidacies lasts, in milliseconds. The other voters grant pre-votes, and are too slow for votes.
fn candidacies(save_ms: u64) -> Vec<u64> {
    let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let mut actions = one.until(Role::Prospective);
    let next = |_| {
        one.votes_for_me(&actions);
        assert_eq!(one.raft.role(), Role::Candidate);
        one.ms += save_ms;
        let saved_ms = one.ms;
        one.step(Event::ElectionStateSaved { took: Duration::from_millis(save_ms) });
        actions = one.until(Role::Prospective);
        one.ms - saved_ms
    };
    (0..6).map(next).collect()
}

#[test]
fn slow_candidate_waits_for_two_saves_of_a_voter() {
    let lasted = candidacies(3_000);
    assert!(lasted.iter().all(|ms| *ms > 6_000), "{lasted:?}");
}

#[test]
fn fast_candidate_waits_longer_after_failed_elections() {
    let lasted = candidacies(1);
    assert!(lasted[0] < 3_000 && lasted[1] < 3_000, "{lasted:?}");
    assert!(lasted[4..].iter().all(|it| (8_000..=16_000).contains(it)), "{lasted:?}");
}

#[test]
fn fast_candidate_waits_for_a_voter_that_says_it_is_slow() {
    let (mut slow, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    assert!(slow.vote(vote(2, 5)).0.vote_granted);
    slow.step(Event::ElectionStateSaved { took: Duration::from_secs(9) });
    let tags = slow.vote(vote(2, 5)).0.unknown_tags;

    let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let mut actions = one.until(Role::Prospective);
    for expected in [0..3_000, 18_000..70_000] {
        let PeerResponse::Vote(mut response) = granted(one.raft.epoch()) else { panic!("no vote") };
        response.topics[0].partitions[0].unknown_tags = tags.clone();
        one.respond(sent_votes(&actions)[0].0, PeerResponse::Vote(response));
        assert_eq!(one.raft.role(), Role::Candidate);
        let saved_ms = one.ms;
        one.step(Event::ElectionStateSaved { took: Duration::from_millis(1) });
        actions = one.until(Role::Prospective);
        assert!(expected.contains(&(one.ms - saved_ms)), "{} ms", one.ms - saved_ms);
    }
}

/// After one rejection, the other voter may still be saving its vote. After two, another candidate may be saving its victory.
#[test]
fn rejections_do_not_shorten_the_election_of_a_slow_candidate() {
    for rejections in [1, 2] {
        let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
        let pre_votes = one.until(Role::Prospective);
        let votes = sent_votes(&one.votes_for_me(&pre_votes));
        // Only the length of the save counts here. The requests must not time out.
        one.step(Event::ElectionStateSaved { took: Duration::from_secs(3) });
        let saved_ms = one.ms;
        for (rpc, _) in &votes[..rejections] {
            let PeerResponse::Vote(mut response) = granted(5) else { panic!("not a vote") };
            response.topics[0].partitions[0].vote_granted = false;
            one.step(Event::Response { rpc: *rpc, result: Ok(PeerResponse::Vote(response)) });
        }
        one.until(Role::Prospective);
        assert!(one.ms - saved_ms > 6_000, "{rejections}: {} ms", one.ms - saved_ms);
    }
}

#[test]
fn repeated_request_does_not_shorten_the_wait_of_a_slow_voter() {
    let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    assert!(one.vote(vote(2, 5)).0.vote_granted);
    one.ms += 3_000;
    let saved_ms = one.ms;
    one.step(Event::ElectionStateSaved { took: Duration::from_secs(3) });
    assert!(one.vote(vote(2, 5)).0.vote_granted);
    one.until(Role::Prospective);
    assert!(one.ms - saved_ms > 6_000, "{} ms", one.ms - saved_ms);
}

/// That candidate may still win with the vote of another slow voter.
#[test]
fn slow_voter_does_not_hurry_after_refusing_a_shorter_log() {
    let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let shorter = || Ask { log: at(9, 4), ..vote(2, 5) };
    assert!(!one.vote(shorter()).0.vote_granted);
    one.step(Event::ElectionStateSaved { took: Duration::from_secs(3) });
    let saved_ms = one.ms;
    assert!(!one.vote(shorter()).0.vote_granted);
    one.until(Role::Prospective);
    assert!(one.ms - saved_ms > 6_000, "{} ms", one.ms - saved_ms);
}

#[test]
fn removal_waits_for_a_voter_that_is_behind() {
    let mut leader = crate::kip_853_leader::committed(&[1, 2, 3].map(NodeId));
    let behind = leader.raft.log_end().offset;
    leader.append(5);
    leader.synced();
    leader.fetched(3, behind + 5);
    leader.ask(0, PeerRequest::RemoveRaftVoter(remove_request(3)));
    for (offset, voters) in [(behind, 3), (behind + 5, 2)] {
        (0..2).for_each(|_| drop(leader.fetched(2, offset)));
        assert_eq!(leader.raft.voters().len(), voters);
    }
}

#[test]
fn slow_follower_does_not_blame_its_own_save_on_the_leader() {
    let mut one = replica(epoch(4));
    one.follow(2, 5);
    one.ms += 1_200;
    let saved_ms = one.ms;
    one.step(Event::ElectionStateSaved { took: Duration::from_millis(1_200) });
    assert_eq!(one.raft.role(), Role::Follower);
    one.until(Role::Prospective);
    assert!(one.ms - saved_ms >= 800, "{} ms", one.ms - saved_ms);
}
