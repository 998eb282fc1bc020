//! Checks of a quorum that changes while they run.

use crate::support::running::alone;
use crate::support::three::three;
use crate::support::{DEADLINE, quorate, wait_for};
use quorate_base::NodeId;
use quorate_client::{LiveOptions, Options, Quorum};
use quorate_inspect::{Inspection, NotCompared, compare_with_quorum};
use quorate_server::survey::observe::{addresses, confirm_stop, observe};
use quorate_testkit::free_port;
use std::net::TcpListener;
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
    let quorum = quorate_inspect::RunningQuorum { options, leader_epoch: 1, deadline };
    let result = compare_with_quorum(&Inspection::default(), &quorum);
    assert!(matches!(result, Err(NotCompared::NoLeader(_))), "{result:?}");
    assert!(Instant::now() >= deadline, "an election may end before");
}

/// A dry run makes the same checks as a removal under Kafka's leader.
#[test]
fn removal_is_refused_if_a_voter_fails_during_the_check() {
    let first = alone(&[]);
    let others = [2, 3].map(|id| first.observer(id));
    for it in &others {
        it.await_ready();
        quorate(&["quorum", "add-controller", "-b", &first.address, "-c", &it.node.file()])
            .assert_out(0, "Added");
    }
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let advertised = format!("advertised.listeners=CONTROLLER://{}", silent.local_addr().unwrap());
    let _observer = first.observer_with(4, free_port(), &[&advertised]);
    let directory = wait_for("the observer has registered", || {
        let quorum = Quorum::new(vec![first.address.clone()], Options::default(), DEADLINE);
        let mut described = quorum.describe().ok()?;
        addresses(&mut described).get(&NodeId(4))?;
        described.quorum.observers.iter().find(|it| it.replica_id == 4)?;
        let third = described.quorum.current_voters.iter().find(|it| it.replica_id == 3)?;
        Some(format!("--directory-id={}", third.replica_directory_id))
    });
    let line =
        ["quorum", "remove-controller", "-b", &first.address, "--id=3", &directory, "--dry-run"];
    std::thread::scope(|scope| {
        let command = scope.spawn(|| quorate(&line));
        let _call = wait_for("the command waits for the observer", || silent.accept().ok());
        others[0].server.signal("KILL");
        command.join().unwrap().assert_err(1, "cannot remove controller 3");
    });
}
