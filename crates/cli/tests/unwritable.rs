//! Voters that follow their leader, but could not save a vote.

use crate::support::running::{Running, alone};
use crate::support::three::{Controller, three};
use crate::support::{quorate, wait_for, wait_until};
use quorate_storage::{FileDisk, MetaProperties};
use std::fs;

const TEMPORARY: &str = "quorate.committed.tmp";

#[test]
fn no_command_causes_an_election_that_would_end_the_quorum() {
    let leader = alone(&[]);
    let ask = |line: &[&str]| quorate(&[&["quorum"], line, &["-b", &leader.address]].concat());
    let followers = [2, 3].map(|id| leader.observer(id));
    for it in &followers {
        wait_for("it is a voter", || {
            (ask(&["add-controller", "-c", &it.node.file()]).exit_code == 0).then_some(())
        });
    }
    for (id, it) in (2..).zip(&followers) {
        wait_for("the name is free", || fs::create_dir(it.node.dir().join(TEMPORARY)).ok());
        leader.status_with(&format!("Controller {id} could not save a vote"));
    }
    let remove = |id, it: &Running| {
        let meta = MetaProperties::load(&FileDisk, &it.node.dir()).unwrap().expect("formatted");
        let directory = format!("--directory-id={}", meta.directory_id.expect("it has one"));
        ask(&["remove-controller", "--id", id, &directory])
    };
    ask(&["transfer-leader", "2"]).assert_err(3, "Controller 2 could not save a vote");
    remove("1", &leader).assert_err(3, "could not save a vote");
    // The way out stays open.
    remove("2", &followers[0]).assert_out(0, "Removed");
}

/// No record shows that a write would fail. A folder in the file's place stops even root.
#[test]
fn quorum_without_changes_notices_each_directory_that_takes_no_files() {
    let all = three("metadata.max.idle.interval.ms=0");
    let _servers: Vec<_> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let leader = all[0].leader();
    let follower = all.iter().find(|it| it.id != leader).expect("a follower");
    let ask = || quorate(&["quorum", "safe-to-stop", &leader.to_string(), "-b", &all[0].address]);
    for name in [TEMPORARY, "__cluster_metadata-0/quorate.probe.tmp"] {
        let path = follower.node.dir().join(name);
        wait_for("the name is free", || fs::create_dir(&path).ok());
        let no = wait_until("no", ask, |it| it.out.contains(name));
        no.assert_out(3, &format!("Controller {} could not save a vote", follower.id));
        fs::remove_dir(&path).unwrap();
        wait_until("yes", ask, |it| it.exit_code == 0);
    }
}
