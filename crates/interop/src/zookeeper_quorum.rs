//! The steps of an operator who migrates a [`ZooKeeperCluster`] to a quorum of three controllers.

use crate::node::NodeLocation;
use crate::setup::{controller_properties, format_controller, lines, quorum_properties};
use crate::{
    CHROOT, Controller, DEADLINE, Failure, Node, STOP_DEADLINE, TestResult, TopicView,
    VerifiableClients, ZooKeeperCluster, ensure, free_port, topic_seen_by, wait_for,
};
use quorate_base::Uuid;
use quorate_client::Admin;
use std::collections::BTreeMap;

const FLAG: &str = "zookeeper.metadata.migration.enable";

/// A cluster with ZooKeeper, and its new quorum.
#[derive(Debug)]
pub struct ZooKeeperMigration {
    pub cluster: ZooKeeperCluster,
    cluster_id: Uuid,
    /// The ports of the controllers.
    ports: BTreeMap<i32, u16>,
}

impl ZooKeeperMigration {
    /// The controllers' ids.
    pub const VOTERS: [i32; 3] = [3001, 3002, 3003];

    /// `listener.security.protocol.map` of all nodes.
    pub const PROTOCOLS: &str = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT";

    /// Gives a cluster without brokers its id, so that controllers can start before the brokers.
    pub fn new(cluster: ZooKeeperCluster) -> TestResult<ZooKeeperMigration> {
        let (client, cluster_id) = (cluster.client()?, Uuid::from_u128(0x21 << 100));
        client.write(CHROOT, b"")?;
        client.write(&format!("{CHROOT}/cluster"), b"")?;
        let data = format!(r#"{{"version":"1","id":"{cluster_id}"}}"#);
        client.write(&format!("{CHROOT}/cluster/id"), data.as_bytes())?;
        let ports = Self::VOTERS.map(|id| (id, free_port())).into();
        Ok(ZooKeeperMigration { cluster, cluster_id, ports })
    }

    /// The settings that controllers and brokers get for the migration.
    fn settings(&self) -> BTreeMap<String, String> {
        let voters = self.ports.iter().map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
        let mut all =
            quorum_properties("controller.quorum.voters", voters.collect::<Vec<_>>().join(","));
        all.insert("listener.security.protocol.map".to_owned(), Self::PROTOCOLS.to_owned());
        all.insert(FLAG.to_owned(), "true".to_owned());
        all.insert("zookeeper.connect".to_owned(), self.cluster.connect(CHROOT));
        all
    }

    /// Formats a controller with an empty directory, and these settings in addition to the usual ones. It is not started.
    pub fn format_controller(
        &mut self,
        id: i32,
        controller: Controller,
        settings: &[(&str, &str)],
    ) -> TestResult<&mut Node> {
        let (port, name) = (self.ports[&id], format!("controller-{id}"));
        let dir = self.cluster.path().join(&name);
        // It exists only after an earlier attempt.
        let _ = std::fs::remove_dir_all(&dir);
        let mut all = self.settings();
        all.extend(controller_properties(id, &NodeLocation::default(), port, &dir));
        all.insert("inter.broker.listener.name".to_owned(), "PLAINTEXT".to_owned());
        all.extend(settings.iter().map(|(name, value)| (name.to_string(), value.to_string())));
        let program = controller.program();
        let node = Node::new(self.cluster.path(), &name, id, port, program, &lines(&all))?;
        format_controller(&node, self.cluster_id, Some("3.9"), &[])?;
        self.cluster.controllers.insert(id, node);
        Ok(self.controller(id))
    }

    /// A controller that was formatted.
    pub fn controller(&mut self, id: i32) -> &mut Node {
        self.cluster.controllers.get_mut(&id).expect("the test has formatted it")
    }

    /// A broker that was added.
    pub fn broker(&mut self, id: i32) -> &mut Node {
        self.cluster.brokers.get_mut(&id).expect("the test has added it")
    }

    /// Starts a broker in ZooKeeper mode that has the settings of the migration already.
    pub fn add_prepared_broker(&mut self, id: i32, more: &[(&str, &str)]) -> TestResult<()> {
        let settings = self.settings();
        let settings = settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        self.cluster.add_broker(id, &settings.chain(more.iter().copied()).collect::<Vec<_>>())
    }

    /// Restarts a broker in ZooKeeper mode, with or without the settings of the migration.
    pub fn restart_in_zookeeper_mode(&mut self, id: i32, migrates: bool) -> TestResult<()> {
        let settings = self.settings();
        let broker = self.broker(id);
        broker.remove_property("process.roles")?;
        broker.remove_property("node.id")?;
        settings.iter().try_for_each(|(name, value)| broker.set_property(name, value))?;
        if !migrates {
            let names = [FLAG, "controller.quorum.voters", "controller.listener.names"];
            names.into_iter().try_for_each(|name| broker.remove_property(name))?;
        }
        restart(broker)
    }

    /// Restarts a broker in KRaft mode.
    pub fn restart_in_kraft_mode(&mut self, id: i32) -> TestResult<()> {
        let broker = self.broker(id);
        broker.set_property("process.roles", "broker")?;
        broker.set_property("node.id", &id.to_string())?;
        broker.remove_property(FLAG)?;
        broker.remove_property("zookeeper.connect")?;
        restart(broker)
    }

    /// Restarts a controller with or without the flag.
    pub fn restart_controller(&mut self, id: i32, migrates: bool) -> TestResult<()> {
        let controller = self.controller(id);
        controller.set_property(FLAG, &migrates.to_string())?;
        restart(controller)
    }

    /// Waits until a controller leads, and returns its id.
    pub fn leader(&mut self) -> TestResult<i32> {
        wait_for("a controller leads", DEADLINE, || {
            let mut all = self.cluster.controllers.values();
            let leader =
                all.find_map(|it| Admin::connect(&it.address()).ok()?.describe_quorum().ok());
            leader.map(|it| it.leader_id).filter(|it| *it >= 0).ok_or_else(|| Failure::new("none"))
        })
    }

    /// Waits until a controller has logged this text.
    pub fn await_line(&self, text: &str) -> TestResult<()> {
        wait_for(&format!("a controller logs {text:?}"), DEADLINE, || {
            let has_it =
                |it: &Node| std::fs::read_to_string(it.log()).is_ok_and(|it| it.contains(text));
            ensure!(self.cluster.controllers.values().any(has_it), "none has");
            Ok(())
        })
    }

    /// Waits until the quorum has instructed every broker. From then on they forward changes to it.
    pub fn await_control(&self) -> TestResult<()> {
        wait_for("the brokers have their new controller", DEADLINE, || {
            for broker in self.cluster.brokers.values() {
                let log = std::fs::read_to_string(broker.log()).unwrap_or_default();
                ensure!(
                    log.contains("LeaderAndIsr request from KRaft controller 300"),
                    "not {}",
                    broker.id
                );
            }
            Ok(())
        })
    }

    /// Waits until `quorate migrate-zk check` finds nothing, and prints this text. After the copy, it compares ZooKeeper with the
    /// quorum.
    pub fn await_check(&self, text: &str) -> TestResult<()> {
        wait_for(text, DEADLINE, || self.cluster.check(CHROOT, &[])?.ok()?.says(text).map(drop))
    }

    /// Waits until each running broker reports the topic like this.
    pub fn await_topic(
        &mut self,
        name: &str,
        is_so: impl Fn(&TopicView) -> bool,
    ) -> TestResult<()> {
        for broker in self.cluster.brokers.values_mut() {
            if !broker.is_running() {
                continue;
            }
            wait_for(&format!("broker {} reports topic {name}", broker.id), DEADLINE, || {
                let topic = topic_seen_by(&broker.address(), name)?;
                ensure!(is_so(&topic), "{topic:?}");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Starts a producer and a consumer, on a topic with a replica on every broker.
    pub fn start_clients(&self) -> TestResult<VerifiableClients> {
        VerifiableClients::start_at(&self.cluster.brokers, self.cluster.path(), self.cluster.kafka)
    }
}

fn restart(node: &mut Node) -> TestResult<()> {
    if node.is_running() {
        node.stop(STOP_DEADLINE)?;
    }
    node.start()
}
