//! Quorate as the quorum of a migration from ZooKeeper, with a real ZooKeeper and brokers of Kafka 3.9.

use quorate_client::{Admin, NewTopic};
use quorate_interop::balancer::quorate;
use quorate_interop::{
    CHROOT, Controller, DEADLINE, TestResult, VerifiableClients, ZooKeeperCluster,
    ZooKeeperMigration, ensure, wait_for,
};
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::{DescribeConfigsRequest, ElectLeadersRequest};

pub const LEDGER: &str = VerifiableClients::TOPIC;

/// The consumer must not depend on one broker.
pub const REPLICATED_OFFSETS: (&str, &str) = ("offsets.topic.replication.factor", "2");

/// A controller that restarts must find the state of the migration in its snapshot.
pub const MANY_SNAPSHOTS: (&str, &str) =
    ("metadata.log.max.record.bytes.between.snapshots", "2000");

/// The middle phase is a cluster of brokers in ZooKeeper mode with Quorate as its controller. Records flow all the time.
#[test]
fn quorate_controls_zookeeper_brokers_until_the_migration_ends() -> TestResult<()> {
    let mut it = ZooKeeperMigration::new(ZooKeeperCluster::start("migrate-zk-quorum")?)?;
    start_quorum(&mut it)?;
    // The copy waits for a controller without the flag. That saves a restart of the brokers.
    it.await_line("migration: does not take control")?;
    it.restart_controller(3003, false)?;
    it.add_prepared_broker(1, &[REPLICATED_OFFSETS])?;
    it.add_prepared_broker(2, &[REPLICATED_OFFSETS])?;
    it.cluster.await_brokers()?;
    let mut clients = it.start_clients()?;
    it.await_line("controller(s) 3003 have not registered")?;
    it.restart_controller(3003, true)?;
    it.await_control()?;
    it.await_check("restart broker(s) 1, 2 in KRaft mode")?;
    clients.await_more(20)?;

    create_shrink_and_delete(&mut it)?;
    next_start_needs_the_right_zookeeper(&mut it)?;

    let leader = it.leader()?;
    it.controller(leader).kill();
    it.broker(2).kill();
    it.await_topic(LEDGER, |it| {
        it.isr_is(1) && it.partitions.iter().all(|it| it.leader == Some(1))
    })?;
    clients.await_more(20)?;
    it.controller(leader).start()?;

    it.restart_in_kraft_mode(2)?;
    it.await_topic(LEDGER, |it| it.isr_is(2))?;
    elect_preferred_leaders(&mut it)?;
    it.await_check("restart broker(s) 1 in KRaft mode")?;
    it.restart_in_kraft_mode(1)?;
    it.await_topic(LEDGER, |it| it.isr_is(2))?;

    for id in ZooKeeperMigration::VOTERS {
        it.restart_controller(id, false)?;
    }
    it.await_line("ends the migration from ZooKeeper")?;
    clients.await_more(20)?;
    clients.finish()?;
    it.cluster.discard();
    Ok(())
}

fn next_start_needs_the_right_zookeeper(it: &mut ZooKeeperMigration) -> TestResult<()> {
    for (chroot, listener, expected) in [
        ("", "PLAINTEXT", "no Kafka cluster"),
        (CHROOT, "OTHER", "has no listener OTHER"),
        (CHROOT, "PLAINTEXT", "yes: "),
    ] {
        let connect = it.cluster.connect(chroot);
        let node = it.controller(3001);
        node.set_property("zookeeper.connect", &connect)?;
        node.set_property("inter.broker.listener.name", listener)?;
        node.set_property(
            "listener.security.protocol.map",
            &format!("CONTROLLER:PLAINTEXT,{listener}:PLAINTEXT"),
        )?;
        let (address, file) = (node.address(), node.properties().display().to_string());
        wait_for(expected, DEADLINE, || {
            let answer = quorate(&["quorum", "-b", &address, "safe-to-stop", "3001", "-c", &file]);
            ensure!(format!("{answer:?}").contains(expected), "{answer:?}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Formats and starts all controllers.
pub fn start_quorum(it: &mut ZooKeeperMigration) -> TestResult<()> {
    let start = |id| it.format_controller(id, Controller::Quorate, &[MANY_SNAPSHOTS])?.start();
    ZooKeeperMigration::VOTERS.into_iter().try_for_each(start)
}

/// Broker 1 forwards the requests.
pub fn admin(it: &mut ZooKeeperMigration) -> TestResult<Admin> {
    Ok(Admin::connect(&it.broker(1).address())?)
}

pub fn create_shrink_and_delete(it: &mut ZooKeeperMigration) -> TestResult<()> {
    let (mut admin, zookeeper) = (admin(it)?, it.cluster.client()?);
    admin.create_topic(NewTopic {
        name: "dual".to_owned(),
        assignment: vec![vec![2, 1]],
        configs: vec![("retention.ms".to_owned(), "7200000".to_owned())],
        ..NewTopic::default()
    })?;
    it.await_topic("dual", |it| it.isr_is(2))?;
    await_setting(&mut admin, (2, "dual"), "retention.ms", "7200000")?;
    let logs = [1, 2].map(|id| it.broker(id).dir().join("dual-0"));
    let await_logs = |expected: [bool; 2]| {
        wait_for("the brokers have the right logs", DEADLINE, || {
            let found = logs.each_ref().map(|it| it.exists());
            ensure!(found == expected, "{found:?}");
            Ok(())
        })
    };
    await_logs([true, true])?;

    admin.reassign(&[(("dual".to_owned(), 0), Some(vec![1]))].into())?;
    it.await_topic("dual", |it| {
        it.partitions[0].replicas == [1] && it.partitions[0].leader == Some(1)
    })?;
    await_logs([true, false])?;

    admin.delete_topic("dual")?;
    await_logs([false, false])?;
    wait_for("nobody knows the topic", DEADLINE, || {
        let topics = admin.metadata(None)?.topics;
        ensure!(topics.iter().all(|it| it.name.as_deref() != Some("dual")), "broker 1 does");
        let stored = zookeeper.read(&format!("{CHROOT}/brokers/topics/dual"));
        ensure!(stored.is_err(), "ZooKeeper does");
        Ok(())
    })
}

/// A broker in ZooKeeper mode responds with what ZooKeeper has.
pub fn await_setting(
    admin: &mut Admin,
    (resource_type, resource): (i8, &str),
    name: &str,
    value: &str,
) -> TestResult<()> {
    wait_for(&format!("{name} of {resource} is {value}"), DEADLINE, || {
        let resource = DescribeConfigsResource {
            resource_type,
            resource_name: resource.into(),
            configuration_keys: Some(vec![name.into()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = admin.connection().call(request)?;
        let mut found = response.results.iter().flat_map(|it| &it.configs);
        ensure!(found.any(|it| it.value.as_deref() == Some(value)), "{response:?}");
        Ok(())
    })
}

pub fn elect_preferred_leaders(it: &mut ZooKeeperMigration) -> TestResult<()> {
    wait_for("the election is accepted", DEADLINE, || {
        let request = ElectLeadersRequest {
            topic_partitions: None,
            timeout_ms: 30_000,
            ..Default::default()
        };
        let response = admin(it)?.connection().call(request)?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(())
    })?;
    it.await_topic(LEDGER, |it| it.partitions.iter().all(|it| it.leader == Some(it.replicas[0])))
}
