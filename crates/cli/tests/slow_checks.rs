//! Checks of a quorum that changes while they run.

use crate::support::three::three;
use crate::support::{DEADLINE, wait_for};
use quorate_base::NodeId;
use quorate_client::{LiveOptions, Options, Quorum};
use quorate_inspect::{LogState, NotCompared, compare_with_quorum};
use quorate_server::survey::observe::{confirm_stop, observe};
use std::time::{Duration, Instant};

#[test]
fn yes_is_withdrawn_if_a_voter_fails_during_the_check() {
    let all = three("quorate.audit.enable=false");
    let servers = Vec::from_iter(all.iter().map(|it| it.start()));
    all.iter().for_each(|it| it.await_ready());
    let addresses = Vec::from_iter(all.iter().map(|it| it.address.clone()));
    let quorum = || Quorum::new(addresses.clone(), Options::default(), DEADLINE);
    let began = Instant::now().checked_sub(Duration::from_secs(2)).expect("the machine has run");
    let seen = wait_for("an observation is confirmed", || {
        let seen = observe(&quorum()).ok()?;
        let all_count = seen.voters.values().all(|it| seen.is_caught_up(it));
        (all_count && confirm_stop(&quorum(), (&seen, began), NodeId(1)).is_ok()).then_some(seen)
    });
    let followers = Vec::from_iter((0..3).filter(|at| NodeId(all[*at].id) != seen.leader_id));
    servers[followers[0]].freeze();
    let asked = NodeId(all[followers[1]].id);
    let why =
        wait_for("the yes is withdrawn", || confirm_stop(&quorum(), (&seen, began), asked).err());
    assert!(why.contains("during this check"), "{why}");

    let mut unreachable = seen.clone();
    let frozen = unreachable.controllers.get_mut(&NodeId(all[followers[0]].id));
    frozen.expect("it was asked").info = Err("no response".to_owned());
    let verdict = confirm_stop(&quorum(), (&unreachable, began), asked);
    let is_blamed =
        verdict.is_err_and(|it| it.contains(&format!("node {} has", all[followers[0]].id)));
    assert!(!is_blamed, "the yes did not count that voter");
}

/// `replace-controller` sets a log aside if it cannot be compared.
#[test]
fn missing_leader_says_nothing_about_a_log() {
    let options = LiveOptions::anonymous(vec!["127.0.0.1:1".to_owned()], Options::default());
    let deadline = Instant::now() + Duration::from_millis(300);
    let result = compare_with_quorum(&LogState::default(), &options, deadline);
    assert!(matches!(result, Err(NotCompared::NoLeader(_))), "{result:?}");
    assert!(Instant::now() >= deadline, "an election may end before");
}
