//! `quorate migrate-zk watch` leads through a migration with Kafka's controllers, in which everything goes wrong. Then it leads
//! back to ZooKeeper, and through a second migration to the end. R1 and so on are the failures of `docs/conformance/zookeeper.md`.

use crate::migrate_zk_check::{cluster_id, create_topic};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    CHROOT, DEADLINE, Failure, Node, STOP_DEADLINE, Signal, TestResult, Tool, Watch,
    ZooKeeperClient, ZooKeeperCluster, ensure, wait_for,
};
use serde_json::Value;

const FLAG: &str = "zookeeper.metadata.migration.enable";
const TO_MIGRATION: &str = "CONTINUE: restart broker(s) 1 with the settings of the migration";
const TO_KRAFT: &str = "CONTINUE: restart broker(s) 1 in KRaft mode";
const DECIDE: &str = "CONTINUE: decide whether to end the migration";
const LOST_TOPICS: usize = 20;

struct Drill {
    cluster: ZooKeeperCluster,
    client: ZooKeeperClient,
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    ZooKeeper,
    Migration,
    Kraft,
}

#[test]
fn watch_leads_through_faults_and_back_and_to_the_end() -> TestResult<()> {
    let mut cluster = ZooKeeperCluster::start("migrate-zk-drill")?;
    cluster.add_broker(1, &[])?;
    cluster.await_brokers()?;
    create_topic(&cluster, "orders")?;
    let mut drill = Drill { client: cluster.client()?, cluster };

    let mut watch = drill.start_quorum_with_high_epoch()?;
    watch.await_line(TO_MIGRATION, "")?;
    drill.restart_broker(Mode::Migration)?;
    watch.await_line("WARNING /controller_epoch", "--rollback")?; // R3
    watch.await_line(TO_KRAFT, "")?;
    drill.follower_without_flag(&mut watch)?;
    drill.restart_broker(Mode::Kraft)?;
    watch.await_line(DECIDE, "")?;
    drill.client_metrics(&mut watch)?;
    drill.zookeeper_hangs(&mut watch)?;
    drop(watch);

    let left = drill.client.read(&format!("{CHROOT}/migration"))?;
    drill.roll_back()?;
    drill.second_attempt(&left)?;
    let topics = drill.admin()?.metadata(None)?.topics;
    let has_leaders = topics.iter().flat_map(|it| &it.partitions).all(|it| it.leader_id == 1);
    ensure!(topics.len() == LOST_TOPICS + 2 && has_leaders, "{topics:?}");
    drill.cluster.discard();
    Ok(())
}

fn restart(node: &mut Node) -> TestResult<()> {
    node.stop(STOP_DEADLINE)?;
    node.start()
}

fn number(json: &str, name: &str) -> TestResult<i32> {
    let found = serde_json::from_str::<Value>(json).ok().and_then(|it| it[name].as_i64());
    found
        .and_then(|it| it.try_into().ok())
        .ok_or_else(|| Failure::new(format!("no {name} in {json}")))
}

impl Drill {
    fn admin(&self) -> TestResult<Admin> {
        Ok(Admin::connect(&self.cluster.brokers[&1].address())?)
    }

    fn controller(&mut self, id: i32) -> &mut Node {
        self.cluster.controllers.get_mut(&id).expect("it was formatted")
    }

    fn leader(&self) -> TestResult<i32> {
        number(&self.client.read(&format!("{CHROOT}/controller"))?, "brokerid")
    }

    fn watch(&self, name: &str, more: &[&str]) -> TestResult<Watch> {
        let file =
            self.cluster.controllers.values().map(|it| it.properties().display().to_string());
        let file = file.min().unwrap_or_default();
        self.cluster.watch(name, &[&["--controllers", &file], more].concat())
    }

    fn format(&mut self, ids: &[i32], more: &[(&str, &str)]) -> TestResult<()> {
        let connect = self.cluster.connect(CHROOT);
        let settings = [
            (FLAG, "true"),
            ("zookeeper.connect", &connect),
            ("zookeeper.session.timeout.ms", "6000"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            // The leader changes only when it restarts.
            ("controller.quorum.fetch.timeout.ms", "600000"),
            ("controller.quorum.election.backoff.max.ms", "100"),
        ];
        self.cluster.controllers.clear();
        self.cluster.format_controllers(ids, cluster_id(&self.client)?, &[&settings, more].concat())
    }

    /// A controller of Kafka 3.9 raises its epoch for as long as it is alone.
    fn start_quorum_with_high_epoch(&mut self) -> TestResult<Watch> {
        // Without empty records, the change that an outage drops is always one of the test's.
        self.format(&[3000, 3001], &[("metadata.max.idle.interval.ms", "0")])?;
        self.controller(3000).start()?;
        let state = self.cluster.path().join("controller-3000/__cluster_metadata-0/quorum-state");
        wait_for("its epoch is high", DEADLINE, || {
            let epoch =
                number(&std::fs::read_to_string(&state).unwrap_or_default(), "leaderEpoch")?;
            ensure!(epoch >= 10, "it is {epoch}");
            Ok(())
        })?;
        self.controller(3001).start()?;
        self.watch("first", &[])
    }

    fn restart_broker(&mut self, mode: Mode) -> TestResult<()> {
        let voters =
            self.cluster.controllers.iter().map(|(id, it)| format!("{id}@{}", it.address()));
        let (voters, connect) =
            (voters.collect::<Vec<_>>().join(","), self.cluster.connect(CHROOT));
        let broker = self.cluster.brokers.get_mut(&1).expect("it was added");
        let (with_quorum, with_zookeeper) = (mode != Mode::ZooKeeper, mode != Mode::Kraft);
        for (name, value, is_set) in [
            ("controller.quorum.voters", voters.as_str(), with_quorum),
            ("controller.listener.names", "CONTROLLER", with_quorum),
            ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT", true),
            ("zookeeper.connect", &connect, with_zookeeper),
            (FLAG, "true", mode == Mode::Migration),
            ("process.roles", "broker", mode == Mode::Kraft),
            ("node.id", "1", mode == Mode::Kraft),
        ] {
            if is_set { broker.set_property(name, value)? } else { broker.remove_property(name)? }
        }
        restart(broker)
    }

    /// R20 and R4.
    fn follower_without_flag(&mut self, watch: &mut Watch) -> TestResult<()> {
        let id = if self.leader()? == 3000 { 3001 } else { 3000 };
        let follower = self.controller(id);
        follower.kill();
        watch.await_line(&format!("WAIT controller {id}"), "does not respond")?;
        follower.set_property(FLAG, "false")?;
        follower.start()?;
        watch.await_line(&format!("REFUSED the quorum: controller(s) {id} run without"), "")?;
        follower.set_property(FLAG, "true")?;
        follower.kill();
        follower.start()?;
        watch.await_line(TO_KRAFT, "")
    }

    /// R12.
    fn client_metrics(&mut self, watch: &mut Watch) -> TestResult<()> {
        let bootstrap = self.cluster.bootstrap();
        let subscribe = |change: [&str; 2]| {
            let entity = ["--alter", "--entity-type", "client-metrics", "--entity-name", "m"];
            let args = [&["--bootstrap-server", &bootstrap][..], &entity, &change].concat();
            self.cluster.tool_raw(Tool::Configs, &args)?.ok()
        };
        subscribe(["--add-config", "interval.ms=1000"])?;
        watch.await_line("REFUSED the quorum", "client metrics subscription m")?;
        subscribe(["--delete-config", "interval.ms"])?;
        watch.await_line(DECIDE, "")
    }

    /// R24 and R25, and the remedies that `watch` names.
    fn zookeeper_hangs(&mut self, watch: &mut Watch) -> TestResult<()> {
        let leader = self.leader()?;
        let log = self.controller(leader).log().to_owned();
        let timeouts = || {
            std::fs::read_to_string(&log)
                .unwrap_or_default()
                .matches("Attempting reconnect")
                .count()
        };
        let before = timeouts();
        self.cluster.server().signal(Signal::STOP)?;
        let names: Vec<String> = (0..LOST_TOPICS).map(|it| format!("lost-{it}")).collect();
        let topic = |name: &String| NewTopic { name: name.clone(), ..NewTopic::default() };
        self.admin()?.create_topics(&names.iter().map(topic).collect::<Vec<_>>(), 30_000, false)?;
        watch.await_line("WAIT, because the cluster cannot be checked", "ZooKeeper")?;
        wait_for("the controller's session is over", DEADLINE, || {
            ensure!(timeouts() >= before + 3, "it has not timed out three times");
            Ok(())
        })?;
        self.cluster.server().signal(Signal::CONT)?;
        self.client = self.cluster.client()?;
        watch.await_line("REFUSED ZooKeeper: it differs from the quorum", "lost-")?;

        // The outage may have left a topic half written, too. That depends on a few milliseconds.
        let topics = format!("{CHROOT}/brokers/topics");
        self.client.delete(&format!("{topics}/orders/partitions/0/state"))?;
        watch.await_line(
            "REFUSED topic orders: some of its partitions have no state",
            "deleteall",
        )?;
        for name in names.iter().map(String::as_str).chain(["orders"]) {
            let node = format!("{topics}/{name}");
            if self.client.read(&node).is_ok() {
                self.client.delete(&node)?;
            }
        }
        restart(self.controller(leader))?;
        self.restart_stuck_leaders()?;
        watch.await_line(DECIDE, "")
    }

    /// Kafka's next leader can get stuck with an old version of `/migration`. The remedy is the same again.
    fn restart_stuck_leaders(&mut self) -> TestResult<()> {
        wait_for("both sides are equal", DEADLINE, || {
            let leader = self.leader()?;
            let log = std::fs::read_to_string(self.controller(leader).log()).unwrap_or_default();
            let since_last_state = log.rsplit(" transitioning from ").next().unwrap_or_default();
            if since_last_state.matches("Check op on KRaft Migration ZNode failed").count() > 3 {
                restart(self.controller(leader))?;
            }
            self.cluster.check(CHROOT, &[])?.ok().map(drop)
        })
    }

    fn roll_back(&mut self) -> TestResult<()> {
        let args = ["--rollback", "--execute"];
        let mut watch = self.watch("rollback", &args)?;
        watch.await_line("CONTINUE: restart broker(s) 1 in ZooKeeper mode", "")?;
        self.restart_broker(Mode::Migration)?;
        watch.await_line("CONTINUE: stop all controllers", "")?;
        // The operator's terminal is closed, before and after the transaction.
        watch = self.watch("rollback-2", &args)?;
        watch.await_line("CONTINUE: stop all controllers", "")?;
        self.cluster.controllers.values_mut().for_each(Node::kill);
        watch.await_line("CHANGED ZooKeeper", "delete /migration, delete /controller")?;
        watch = self.watch("rollback-3", &args)?;
        watch.await_line("CONTINUE: restart broker(s) 1 without the settings", "")?;
        self.restart_broker(Mode::ZooKeeper)?;
        watch.await_success()?;
        let epoch = self.client.read(&format!("{CHROOT}/controller_epoch"))?;
        ensure!(epoch.parse().is_ok_and(|it: i32| it > 10), "the epoch is {epoch}");
        create_topic(&self.cluster, "after-the-rollback")
    }

    /// R1: `left` is what the first attempt wrote to `/migration`.
    fn second_attempt(&mut self, left: &str) -> TestResult<()> {
        self.format(&[4000], &[])?;
        let mut watch = self.watch("second", &[])?;
        let ready = "CONTINUE: start the KRaft controllers";
        watch.await_line(ready, "")?;
        self.client.write(&format!("{CHROOT}/migration"), left.as_bytes())?;
        watch.await_line("REFUSED /migration", "in an earlier attempt")?;
        self.watch("cleanup", &["--rollback", "--execute"])?.await_success()?;
        watch.await_line(ready, "")?;

        self.controller(4000).start()?;
        watch.await_line(TO_MIGRATION, "")?;
        self.restart_broker(Mode::Migration)?;
        watch.await_line(TO_KRAFT, "")?;
        self.restart_broker(Mode::Kraft)?;
        watch.await_line(DECIDE, "")?;
        let mut asked = self.watch("finalize", &["--finalize"])?;
        asked.await_line("CONTINUE: restart the controllers without", "no way back")?;
        self.controller(4000).remove_property(FLAG)?;
        restart(self.controller(4000))?;
        watch.await_line("CONTINUE: stop ZooKeeper", "")?;
        watch.await_success().map(drop)
    }
}
