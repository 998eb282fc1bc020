//! The controller's decisions about partitions, with real brokers and under load. A hundred partitions are reassigned
//! while a broker crashes and a log directory fails. Then a broker is cordoned, and everything restarts one after the
//! other. No acknowledged record may be lost, and no partition may ever be without a leader. After each step `quorate
//! explain` must report what happened.
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Controller, DEADLINE, Failure, KafkaVersion, Node, Quorum, STOP_DEADLINE, TestResult,
    TopicView, VerifiableClients, drill_rounds, ensure, finish_drill, topic_seen_by, wait_for,
};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, KStr};
use std::fs;
use std::path::Path;
use std::time::Instant;

const PARTITIONS: i32 = 100;
/// The replicas per partition. With three brokers, there is always one without a replica.
const REPLICAS: usize = 2;

#[test]
fn partitions_outlive_brokers_directories_and_restarts_with_4_4_0() -> TestResult<()> {
    drill("partitions-4.4.0", KafkaVersion::V4_4_0)
}

#[test]
fn partition_drill_with_brokers_of_4_3_0() -> TestResult<()> {
    drill("partitions-4.3.0", KafkaVersion::V4_3_0)
}

fn drill(name: &str, version: KafkaVersion) -> TestResult<()> {
    let builder = Quorum::builder(name)
        .dynamic()
        .release_version(version.release_version())
        .broker_directories(2)
        // Brokers notice a failed log directory when they write these checkpoint files.
        .broker_property("replica.high.watermark.checkpoint.interval.ms", "500");
    let builder =
        (0..3).fold(builder, |it, _| it.voter(Controller::under_test(version)).broker(version));
    let mut quorum = builder.start()?;
    quorum.allowed_errors = vec![
        // Batches in flight to a broker that was killed, after batches that were lost.
        "Error processing append operation on partition",
        // The test removed a log directory.
        "Error while writing to highwatermark file",
        "Error while writing to checkpoint file",
        "Error for partition",
        "Error while processing data for partition",
        // A broker shut down while it was the coordinator of a group, and the producer's consumer committed offsets.
        "Writing records to __consumer_offsets",
        "Execution of FlushBatch failed",
        // The offsets were in the removed directory.
        "Failed to load metadata from __consumer_offsets",
    ];
    let ledger = VerifiableClients::start_on_many(&quorum, version, PARTITIONS, REPLICAS)?;
    let mut drill = Drill { quorum, ledger, name: name.to_owned(), cordoned: 0 };
    drill.await_healthy()?;
    // The short run in CI has no time to restart each broker too.
    let rounds = drill_rounds(0);
    for _ in 0..rounds.max(1) {
        drill.step(
            "a directory failed, 100 partitions moved and the broker died",
            Drill::move_all,
        )?;
        if version >= KafkaVersion::V4_4_0 {
            drill.step("a broker was cordoned", Drill::cordon)?;
        }
        drill.step("all controllers were restarted", Drill::restart_controllers)?;
        if rounds > 0 {
            drill.step("all brokers were restarted", Drill::restart_brokers)?;
        }
    }
    let Drill { mut quorum, ledger, .. } = drill;
    let records = ledger.finish()?;
    let log = quorum.compare_logs()?;
    log.one_leader_an_epoch()?;
    let offline = log.offline()?;
    ensure!(offline.is_empty(), "without a leader: {offline:?}");
    quorum.compare_images()?;
    let result = format!("{records} records acknowledged, none lost");
    finish_drill(quorum, name, result)
}

struct Drill {
    quorum: Quorum,
    ledger: VerifiableClients,
    name: String,
    /// How many times a broker was cordoned.
    cordoned: usize,
}

impl Drill {
    /// Runs a step under load, and waits until all replicas are in sync again.
    fn step(&mut self, what: &str, run: fn(&mut Drill) -> TestResult<()>) -> TestResult<()> {
        self.ledger.await_more(20)?;
        let since = Instant::now();
        run(self)?;
        self.await_healthy()?;
        self.ledger.await_more(20)?;
        println!("{}: {what}: all is well after {} ms", self.name, since.elapsed().as_millis());
        Ok(())
    }

    /// Broker 3 loses a log directory. Then all partitions are reassigned, and broker 3 is killed as soon as that
    /// starts. It comes back with the directory restored.
    fn move_all(&mut self) -> TestResult<()> {
        self.elect_preferred()?;
        let directory = self.quorum.broker_directory(3, 1);
        let aside = directory.with_extension("aside");
        rename(&directory, &aside)?;
        self.await_explained(
            &["topic", VerifiableClients::TOPIC],
            "a log directory of broker 3 failed",
        )?;
        let before = self.topic()?;
        let still_led = before.partitions.iter().filter(|it| it.leader == Some(3)).count();
        ensure!(still_led > 0, "broker 3 lost what lies in its other directory, too: {before:?}");
        self.ledger.await_more(20)?;

        let answer = self.reassign(&before)?;
        self.broker(3).kill();
        ensure!(answer.error_codes().iter().all(|it| *it == 0), "{answer:?}");
        self.await_explained(&["reassignments"], "broker 3, which is fenced")?;
        self.ledger.await_more(20)?;

        if directory.exists() {
            fs::remove_dir_all(&directory)
                .map_err(|e| Failure(format!("{}: {e}", directory.display())))?;
        }
        rename(&aside, &directory)?;
        self.broker(3).start()?;
        self.await_explained(&["reassignments"], "nothing is being reassigned")?;
        // The brokers' metadata may be a little older.
        wait_for("all partitions have moved", DEADLINE, || {
            let after = self.topic()?;
            for (old, new) in before.partitions.iter().zip(&after.partitions) {
                let moved = !new.replicas.contains(&old.replicas[0]);
                ensure!(moved && new.replicas.len() == REPLICAS, "{old:?} became {new:?}");
            }
            Ok(())
        })
    }

    /// Elects the preferred leaders, because the broker that restarted last is not a leader.
    fn elect_preferred(&mut self) -> TestResult<()> {
        let request = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
        let answer = self.leader()?.connection().send(&AnyRequest::ElectLeaders(request))?;
        ensure!(answer.error_codes().first() == Some(&0), "{answer:?}");
        wait_for("each partition is led by its preferred leader", DEADLINE, || {
            let topic = self.topic()?;
            let other =
                topic.partitions.iter().find(|it| it.leader != it.replicas.first().copied());
            ensure!(other.is_none(), "not so: {other:?}");
            Ok(())
        })
    }

    /// In each partition, the broker without a replica replaces the first replica.
    fn reassign(&mut self, topic: &TopicView) -> TestResult<AnyResponse> {
        let partitions = topic.partitions.iter().map(|it| {
            let newcomer = (1..=3).find(|id| !it.replicas.contains(id)).unwrap_or(1);
            let replicas = [&[newcomer], &it.replicas[1..]].concat();
            ReassignablePartition {
                partition_index: it.index,
                replicas: Some(replicas),
                ..Default::default()
            }
        });
        let topics = vec![ReassignableTopic {
            name: KStr::from(VerifiableClients::TOPIC),
            partitions: partitions.collect(),
            ..Default::default()
        }];
        let request =
            AlterPartitionReassignmentsRequest { topics, timeout_ms: 30_000, ..Default::default() };
        let request = AnyRequest::AlterPartitionReassignments(request);
        Ok(self.leader()?.connection().send(&request)?)
    }

    fn cordon(&mut self) -> TestResult<()> {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let replicas_on_3 = |drill: &mut Drill, name: String| -> TestResult<usize> {
            drill.leader()?.create_topic(NewTopic::new(name.clone(), 12, 2))?;
            let address = drill.quorum.brokers[&1].address();
            let topic =
                wait_for("the topic is known", DEADLINE, || topic_seen_by(&address, &name))?;
            Ok(topic.partitions.iter().filter(|it| it.replicas.contains(&3)).count())
        };
        let number = self.cordoned;
        self.cordoned += 1;
        self.configure(3, "cordoned.log.dirs", SET, Some("*"))?;
        self.await_broker_change("cordonedDirectories [] -> [\"")?;
        let cordoned = replicas_on_3(self, format!("cordoned-{number}"))?;
        ensure!(cordoned == 0, "{cordoned} partitions were placed on the cordoned broker");
        self.configure(3, "cordoned.log.dirs", DELETE, None)?;
        self.await_broker_change("-> []")?;
        let free = replicas_on_3(self, format!("free-{number}"))?;
        ensure!(free > 0, "nothing is placed on the broker that is cordoned no more");
        Ok(())
    }

    fn restart_controllers(&mut self) -> TestResult<()> {
        for id in self.quorum.controllers.keys().copied().collect::<Vec<_>>() {
            let status = self.quorum.controller(id).stop(STOP_DEADLINE)?;
            ensure!(status.success(), "controller {id} ended with {status}");
            self.quorum.controller(id).start()?;
            self.quorum.await_caught_up(&[id])?;
        }
        Ok(())
    }

    fn restart_brokers(&mut self) -> TestResult<()> {
        for id in 1..=3 {
            self.broker(id).stop(STOP_DEADLINE)?;
            self.broker(id).start()?;
            self.await_healthy()?;
        }
        Ok(())
    }

    fn broker(&mut self, id: i32) -> &mut Node {
        self.quorum.brokers.get_mut(&id).expect("there are three brokers")
    }

    fn leader(&mut self) -> TestResult<Admin> {
        let (leader, _) = self.quorum.await_leader()?;
        Ok(Admin::connect(&self.quorum.controllers[&leader].address())?)
    }

    /// The topic according to broker 1.
    fn topic(&self) -> TestResult<TopicView> {
        topic_seen_by(&self.quorum.brokers[&1].address(), VerifiableClients::TOPIC)
    }

    /// Waits until all brokers are unfenced and every replica is in sync.
    fn await_healthy(&mut self) -> TestResult<()> {
        self.quorum.await_brokers()?;
        wait_for("all replicas are in sync", DEADLINE, || {
            let topic = self.topic()?;
            let ill = topic.partitions.iter().filter(|it| it.isr.len() != it.replicas.len());
            let ill: Vec<_> = ill.collect();
            ensure!(ill.is_empty(), "{} are not, like {:?}", ill.len(), ill[0]);
            Ok(())
        })
    }

    fn await_explained(&mut self, question: &[&str], expected: &str) -> TestResult<()> {
        let bootstrap = self.quorum.bootstrap();
        let args = [&["explain", "--bootstrap", &bootstrap], question].concat();
        let what = format!("{question:?} is explained by {expected:?}");
        wait_for(&what, DEADLINE, || self.quorum.quorate(&args)?.ok()?.says(expected)).map(drop)
    }

    fn await_broker_change(&mut self, expected: &str) -> TestResult<()> {
        let (leader, _) = self.quorum.await_leader()?;
        let address = self.quorum.controllers[&leader].address();
        let args = ["history", "--kind", "broker", "--last", "1", &address];
        wait_for(&format!("a broker's {expected}"), DEADLINE, || {
            self.quorum.quorate(&args)?.ok()?.says(expected)
        })
        .map(drop)
    }

    fn configure(
        &mut self,
        broker: i32,
        name: &str,
        operation: i8,
        value: Option<&str>,
    ) -> TestResult<()> {
        const BROKER: i8 = 4;
        let config = AlterableConfig {
            name: KStr::from(name),
            config_operation: operation,
            value: value.map(KStr::from),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: BROKER,
            resource_name: KStr::from(broker.to_string().as_str()),
            configs: vec![config],
            ..Default::default()
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        // Send the request to the broker, like Kafka's tools do, because the broker validates the values first.
        let mut admin = Admin::connect(&self.quorum.brokers[&broker].address())?;
        let answer = admin.connection().send(&AnyRequest::IncrementalAlterConfigs(request))?;
        ensure!(answer.error_codes().iter().all(|it| *it == 0), "{answer:?}");
        Ok(())
    }
}

fn rename(from: &Path, to: &Path) -> TestResult<()> {
    fs::rename(from, to).map_err(|e| Failure(format!("{}: {e}", from.display())))
}
