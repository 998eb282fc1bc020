//! Limits of connections that are configured for the whole cluster, where they leave no room for anybody. They hold on
//! all controllers at once, and are in their snapshots.

use crate::support::three::{Controller, three, three_with};
use crate::support::{Server, wait_for};
use quorate_client::{Connection, Options};
use quorate_protocol::KStr;
use quorate_protocol::messages::incremental_alter_configs_request::AlterableConfig;

const LIMITS: [&str; 2] = ["max.connections", "max.connections.per.ip"];
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Sets the limits to 0, or removes them, if this is the active controller.
fn alter_limits(controller: &Controller, operation: i8) -> Option<()> {
    let config = |name: &str| AlterableConfig {
        name: name.into(),
        config_operation: operation,
        value: (operation == SET).then(|| KStr::from("0")),
        ..Default::default()
    };
    controller.alter_cluster(LIMITS.map(config).to_vec())
}

/// Whether a snapshot holds both limits.
fn has_them_in_a_snapshot(controller: &Controller) -> Option<()> {
    let files = std::fs::read_dir(controller.node.dir().join("__cluster_metadata-0")).ok()?;
    let mut snapshots = files
        .filter_map(|file| Some(file.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|it| it == "checkpoint"))
        .filter_map(|path| std::fs::read(path).ok());
    let has = |bytes: &[u8], name: &str| bytes.windows(name.len()).any(|it| it == name.as_bytes());
    snapshots
        .any(|bytes| has(&bytes, "max.connections\u{2}0") && has(&bytes, LIMITS[1]))
        .then_some(())
}

#[test]
fn controllers_find_each_other_and_the_setting_can_be_undone() {
    let controllers = three("metadata.log.max.record.bytes.between.snapshots=1");
    let mut servers: Vec<Server> = controllers.iter().map(Controller::start).collect();
    controllers.iter().for_each(Controller::await_ready);
    let configure = |operation| {
        let one_that_leads = || controllers.iter().find_map(|it| alter_limits(it, operation));
        wait_for("a leader takes the limits", one_that_leads);
    };
    configure(SET);
    for (index, controller) in controllers.iter().enumerate() {
        wait_for("they are in a snapshot", || has_them_in_a_snapshot(controller));
        let server = servers.remove(index);
        server.signal("TERM");
        assert_eq!(server.end().0, Some(0));
        servers.insert(index, controller.start());
        controller.await_ready();
    }
    // Then all at once, so that no node has a connection left.
    servers.iter().for_each(|it| it.signal("KILL"));
    servers.clear();
    servers.extend(controllers.iter().map(Controller::start));
    controllers.iter().for_each(Controller::await_ready);
    configure(DELETE);
}

#[test]
fn busy_client_at_the_address_of_voters_locks_nobody_out() {
    let controllers = three_with(&[], &[]);
    let _servers: Vec<Server> = controllers.iter().map(Controller::start).collect();
    let leader = wait_for("a leader takes the limits", || {
        controllers.iter().find(|it| alter_limits(it, SET).is_some())
    });
    // More than the limits leave to one address. Each one has just sent a request.
    let connect = |_| Connection::connect(&leader.address, Options::default()).ok();
    let _held: Vec<Connection> = wait_for("all are accepted", || (0..100).map(connect).collect());
    wait_for("the setting is undone", || {
        controllers.iter().find_map(|it| alter_limits(it, DELETE))
    });
}
