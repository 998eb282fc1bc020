//! One voter is recovered, and the other two work. It gives way to them only while nobody has used it.

use crate::support::three::{Controller, three_with};
use crate::support::{Node, Server, decides, quorate, register, wait_for};
use quorate_client::{Admin, NewTopic};

/// Controller 1 is down and recovered. Returns the processes of the others, which have a leader.
fn recover_first(all: &[Controller]) -> Vec<Server> {
    let mut servers: Vec<_> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let first = servers.remove(0);
    first.signal("TERM");
    first.end();
    await_change(&all[1..]);
    let alone = Node::voter(1, &format!("1@{}", all[0].address));
    let (dir, file) = (all[0].node.dir().display().to_string(), alone.file());
    let line = ["recover", &dir, "--config", &file, "--no-probe", "--execute", "--accept-loss"];
    quorate(&line).assert_out(0, "");
    servers
}

fn await_change(voters: &[Controller]) {
    wait_for("they accept a change", || voters.iter().find_map(|it| it.alter_cluster(Vec::new())));
}

/// Starts controller 1 as the only voter. Its configuration also names these controllers.
fn start_alone(all: &[Controller], others: &[Controller]) -> Server {
    let mut settings = vec![format!("controller.quorum.voters=1@{}", all[0].address)];
    let servers =
        others.iter().map(|it| format!("controller.quorum.bootstrap.servers={}", it.address));
    settings.extend(servers.take(1));
    all[0].start_with(&settings)
}

fn await_warning(controller: &Controller) {
    let warns =
        |(_, status): (u16, String)| status.contains("This node keeps running").then_some(());
    wait_for("it warns of the other quorum", || controller.get("/status").and_then(warns));
}

#[test]
fn unused_recovery_leaves_the_majority_working() {
    // An election while the recovered node leads would stop the majority (`limits.md`). A busy machine must not cause one.
    let patient = ["quorate.fast.failover=false", "controller.quorum.fetch.timeout.ms=6000"];
    let all = three_with(&[], &patient);
    let _majority = recover_first(&all);
    let alone = start_alone(&all, &[]);
    await_warning(&all[0]);
    wait_for("it leads", || decides(&all[0].address).then_some(()));
    let mut admin = Admin::connect(&all[0].address).unwrap();
    assert!(admin.create_topic(NewTopic::new("no broker", 1, 1)).is_err(), "a refusal is no use");
    await_change(&all[1..]);
    drop(alone);
    let mut alone = start_alone(&all, &all[1..]);
    wait_for("it gives way", || (!alone.is_running()).then_some(()));
    let (code, log) = alone.end();
    assert!(code == Some(3) && log.contains("no broker or client has used it"), "{code:?}: {log}");
    await_change(&all[1..]);
}

#[test]
fn used_recovery_does_not_stop_for_former_voters() {
    let all = three_with(&[], &[]);
    drop(recover_first(&all));
    let alone = start_alone(&all, &[]);
    wait_for("it leads", || decides(&all[0].address).then_some(()));
    register(&all[0].address, 11);
    drop(alone);
    let _majority: Vec<_> = all[1..].iter().map(Controller::start).collect();
    await_change(&all[1..]);
    let mut alone = start_alone(&all, &all[1..]);
    wait_for("it leads again", || {
        assert!(alone.is_running(), "it has stopped for the former voters");
        decides(&all[0].address).then_some(())
    });
}
