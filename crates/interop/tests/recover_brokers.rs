//! Real brokers that have read more metadata than the log from which a quorum was recovered. Tests that they work
//! correctly after `quorate recover`, and that they behave as docs/guide/recover.md says.

use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Controller, DEADLINE, Failure, KafkaVersion, Quorum, TestResult, Tool, ToolOutput, ensure,
    wait_for,
};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::elect_leaders_request::TopicPartitions;
use quorate_protocol::messages::{AlterPartitionReassignmentsRequest, ElectLeadersRequest};
use quorate_protocol::{AnyRequest, KStr};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const FIRST: i32 = 3001;
const BYTES_BETWEEN_SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots";
/// Short, so that brokers are fenced quickly.
const SESSION_TIMEOUT: (&str, &str) = ("broker.session.timeout.ms", "4000");

#[test]
fn brokers_of_3_9_that_knew_more_go_on_with_equal_replicas() -> TestResult<()> {
    brokers_that_knew_more("recover-brokers-39", KafkaVersion::V3_9_1, true, false)
}

#[test]
fn brokers_with_a_snapshot_of_the_lost_part_go_on_with_equal_replicas() -> TestResult<()> {
    brokers_that_knew_more("recover-brokers-43", KafkaVersion::V4_3_0, true, true)
}

/// In a static quorum such a broker registers anyway, and could lead with an outdated leader epoch.
#[test]
fn brokers_of_4_4_with_a_snapshot_of_the_lost_part_go_on_in_a_static_quorum() -> TestResult<()> {
    brokers_that_knew_more("recover-brokers-44", KafkaVersion::V4_4_0, false, true)
}

/// Runs a script that knows a voter's directory as `$VOTER`, and a broker's as `$DISK`.
pub fn shell(script: &str, voter: &Path, disk: &Path) -> TestResult<()> {
    let status =
        Command::new("sh").args(["-ec", script]).env("VOTER", voter).env("DISK", disk).status();
    ensure!(status.as_ref().is_ok_and(|it| it.success()), "{script}: {status:?}");
    Ok(())
}

/// Follows "Brokers have run with the wrong quorum". The mistaken quorum lacks a topic, so the broker sets it aside.
#[test]
fn stray_keeps_its_records_when_it_is_put_back() -> TestResult<()> {
    let kafka = KafkaVersion::V4_3_0;
    let quorum = Quorum::builder("recover-stray")
        .release_version(kafka.release_version())
        .dynamic()
        .voter(Controller::Quorate)
        .property(SESSION_TIMEOUT.0, SESSION_TIMEOUT.1)
        .broker_property("log.initial.task.delay.ms", "0")
        .broker_property("log.retention.check.interval.ms", "200")
        .broker(kafka)
        .start()?;
    let mut it = Test { quorum, kafka, dynamic: true, snapshots: false };
    let (voter, disk) =
        (it.quorum.controller(FIRST).dir().to_owned(), it.broker(1).dir().to_owned());
    let shell = |script: &str| shell(script, &voter, &disk);
    let recover_after = |it: &mut Test, script: &str| -> TestResult<()> {
        it.broker(1).stop(DEADLINE)?;
        it.quorum.controller(FIRST).stop(DEADLINE)?;
        shell(&format!(r#"{script}; rm -r "$DISK/__cluster_metadata-0""#))?;
        let dir = voter.display().to_string();
        it.quorum
            .quorate(&["recover", &dir, "--ignore-majority", "--execute", "--accept-loss"])?
            .ok()?;
        it.quorum.controller(FIRST).start()?;
        it.quorum.await_leader().map(drop)
    };
    let create = |it: &Test, topic: NewTopic| -> TestResult<()> {
        let name = topic.name.clone();
        wait_for("the broker responds", DEADLINE, || Ok(Admin::connect(&it.address(1))?))?
            .create_topic(topic)?;
        it.await_state(1, &name, 1, &[1]).map(drop)
    };
    it.quorum.controller(FIRST).stop(DEADLINE)?;
    shell(r#"cp -a "$VOTER" "$VOTER.old""#)?;
    it.quorum.controller(FIRST).start()?;
    create(&it, NewTopic::new("orders", 1, 1))?;
    it.produce(1, "orders", 50)?;

    recover_after(&mut it, r#"mv "$VOTER" "$VOTER.right"; mv "$VOTER.old" "$VOTER""#)?;
    it.broker(1).start()?;
    create(&it, NewTopic::new("mistake", 1, 1))?;
    let names = it.names_in(1)?;
    ensure!(
        names.iter().any(|it| it.starts_with("orders-0.") && it.ends_with("-stray")),
        "{names:?}"
    );

    recover_after(&mut it, r#"rm -r "$VOTER"; mv "$VOTER.right" "$VOTER""#)?;
    let (bootstrap, dir) = (it.quorum.bootstrap(), disk.display().to_string());
    let check = ["check-broker", "--bootstrap", &bootstrap, &dir];
    shell(&it.quorum.quorate(&check)?.out)?;
    it.quorum.quorate(&check)?.ok()?;
    it.broker(1).start()?;
    // Once these records are gone, the retention has looked at all logs.
    let configs = vec![("retention.ms".to_owned(), "1".to_owned())];
    create(&it, NewTopic { configs, ..NewTopic::new("expires", 1, 1) })?;
    it.produce(1, "expires", 1)?;
    wait_for("the retention has run", DEADLINE, || {
        ensure!(!disk.join("expires-0/00000000000000000000.log").exists(), "not yet");
        Ok(())
    })?;
    let count = it.count(1, "orders")?;
    ensure!(count == 50, "orders has {count} of its 50 records");
    it.quorum.discard();
    Ok(())
}

/// The kept log ends when broker 1 is the only member of the ISR. The following changes are only in the lost part:
/// broker 2 joins the ISR, the leader changes a few times, broker 1 is killed, and broker 2 accepts records in an epoch
/// that is not in the kept log. After the recovery, broker 1 is the leader again and accepts other records, and broker
/// 2 follows it.
fn brokers_that_knew_more(
    name: &str,
    kafka: KafkaVersion,
    dynamic: bool,
    snapshots: bool,
) -> TestResult<()> {
    let builder = Quorum::builder(name).release_version(kafka.release_version());
    let builder = if dynamic { builder.dynamic() } else { builder };
    let quorum = (0..3)
        .fold(builder, |builder, _| builder.voter(Controller::Quorate))
        .property(SESSION_TIMEOUT.0, SESSION_TIMEOUT.1)
        .broker(kafka)
        .broker(kafka)
        .start()?;
    let mut it = Test { quorum, kafka, dynamic, snapshots };
    it.create("t", 1)?;
    it.produce(1, "t", 50)?;
    it.kill_broker(2);
    it.await_state(1, "t", 1, &[1])?;
    it.quorum.await_caught_up(&[FIRST, FIRST + 1, FIRST + 2])?;
    let (leader, _) = it.quorum.await_leader()?;
    let kept = if leader == FIRST { FIRST + 1 } else { FIRST };
    it.quorum.controller(kept).kill();

    let lost_epoch = it.what_only_the_lost_voters_know()?;
    it.recover(kept)?;

    // Broker 2 kept running. It cannot truncate below its high watermark, so it exits.
    wait_for("broker 2 ends by itself", DEADLINE, || {
        ensure!(!it.broker(2).is_running(), "it runs");
        Ok(())
    })?;
    let said = fs::read_to_string(it.broker(2).log()).map_err(|e| Failure(e.to_string()))?;
    ensure!(said.contains("truncat"), "broker 2 ended without a word about truncation");

    // Broker 1 leads in a later epoch than any that broker 2 has seen, and accepts other records.
    it.broker(1).start()?;
    let epoch = it.await_state(1, "t", 1, &[1])?;
    ensure!(epoch > lost_epoch, "leader epoch {epoch} was used before: {lost_epoch}");
    it.produce(1, "t", 30)?;
    it.broker(2).set_property(BYTES_BETWEEN_SNAPSHOTS, "20971520")?;
    it.broker(2).start()?;
    if dynamic && snapshots {
        // The truncated part contained the voters, so the broker finds no controller until its next start.
        wait_for("broker 2 gives up", DEADLINE, || {
            ensure!(!it.broker(2).is_running(), "it runs");
            Ok(())
        })?;
        it.broker(2).start()?;
    }
    it.await_state(1, "t", 1, &[1, 2])?;
    it.produce(1, "t", 5)?;
    it.await_equal_replicas("t")?;
    ensure!(it.count(1, "t")? == 85, "records of t are missing, or too many");
    // The broker has renamed the directory of the lost topic. Its data is still there.
    let names = it.names_in(2)?;
    ensure!(
        names.iter().any(|it| it.starts_with("lost-") && it.ends_with("-stray")),
        "no stray directory of the lost topic: {names:?}"
    );
    it.producer_ids_are_new(kept)?;
    // The cluster keeps working.
    it.create("afterwards", 2)?;
    it.produce(2, "afterwards", 5)?;
    it.quorum.allowed_errors.extend(["truncat", "Shutdown", "raft IO thread"]);
    for id in [1, 2] {
        ensure!(it.broker(id).is_running(), "broker {id} has ended");
    }
    // Do not scan the logs, because broker 2 has logged its fatal error.
    it.quorum.discard();
    Ok(())
}

struct Test {
    quorum: Quorum,
    kafka: KafkaVersion,
    dynamic: bool,
    /// Broker 2 writes a snapshot of its metadata after each change.
    snapshots: bool,
}

impl Test {
    fn broker(&mut self, id: i32) -> &mut quorate_interop::Node {
        self.quorum.brokers.get_mut(&id).expect("there are two")
    }

    fn kill_broker(&mut self, id: i32) {
        self.broker(id).kill();
    }

    fn address(&self, broker: i32) -> String {
        self.quorum.brokers[&broker].address()
    }

    /// Makes the changes that only the lost voters have. Returns the leader epoch in which broker 2 accepted records.
    fn what_only_the_lost_voters_know(&mut self) -> TestResult<i32> {
        if self.snapshots {
            self.broker(2).set_property(BYTES_BETWEEN_SNAPSHOTS, "100")?;
            // How long the broker looks for a controller before it exits.
            self.broker(2).set_property("initial.broker.registration.timeout.ms", "15000")?;
        }
        self.broker(2).start()?;
        self.await_state(1, "t", 1, &[1, 2])?;
        for replicas in [[2, 1], [1, 2], [2, 1], [1, 2]] {
            self.lead_by_first("t", &replicas)?;
            self.await_state(1, "t", replicas[0], &[1, 2])?;
        }
        self.kill_broker(1);
        let epoch = self.await_state(2, "t", 2, &[2])?;
        self.produce(2, "t", 20)?;
        self.create("lost", 2)?;
        self.produce(2, "lost", 10)?;
        Ok(epoch)
    }

    fn recover(&mut self, kept: i32) -> TestResult<()> {
        self.quorum.controllers.values_mut().for_each(|node| node.kill());
        let others: Vec<i32> =
            self.quorum.controllers.keys().copied().filter(|id| *id != kept).collect();
        for id in others {
            let dir = self.quorum.controller(id).dir().to_owned();
            // Keep them, to compare producer ids.
            fs::rename(&dir, dir.with_extension("lost")).map_err(|e| Failure(e.to_string()))?;
        }
        let dir = self.quorum.controller(kept).dir().display().to_string();
        let file = self.quorum.controller(kept).properties().display().to_string();
        let mut args = vec!["recover", &dir, "--execute", "--accept-loss"];
        if !self.dynamic {
            args.extend(["--config", &file]);
            let node = self.quorum.controller(kept);
            node.set_property("controller.quorum.voters", &format!("{kept}@{}", node.address()))?;
        }
        let done = self.quorum.quorate(&args)?.ok()?;
        ensure!(done.out.contains("raised to"), "{}", done.out);
        self.quorum.quorate(&["fsck", &dir])?.ok()?;
        self.quorum.controller(kept).start()?;
        self.quorum.await_leader_where("it leads alone", |id, _| id == kept)?;
        Ok(())
    }

    fn create(&self, topic: &str, first: i32) -> TestResult<()> {
        let address = self.address(first);
        wait_for("the topic is created", DEADLINE, || {
            let assignment = vec![vec![first, 3 - first]];
            let new = NewTopic::assigned(topic, assignment);
            match Admin::connect(&address)?.create_topic(new) {
                Err(e) if !e.to_string().contains("ALREADY_EXISTS") => Err(Failure::from(e)),
                _ => Ok(()),
            }
        })?;
        wait_for("it has a leader", DEADLINE, || {
            let (leader, ..) = self.describe(first, topic)?;
            ensure!(leader == Some(first), "{leader:?}");
            Ok(())
        })
    }

    /// Reorders the replicas and elects the preferred leader.
    fn lead_by_first(&self, topic: &str, replicas: &[i32]) -> TestResult<()> {
        let mut admin = Admin::connect(&self.address(2))?;
        let reassign = AlterPartitionReassignmentsRequest {
            timeout_ms: 30_000,
            topics: vec![ReassignableTopic {
                name: KStr::from(topic),
                partitions: vec![ReassignablePartition {
                    partition_index: 0,
                    replicas: Some(replicas.to_vec()),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let partitions = vec![0];
        let elect = ElectLeadersRequest {
            election_type: 0,
            topic_partitions: Some(vec![TopicPartitions {
                topic: KStr::from(topic),
                partitions,
                ..Default::default()
            }]),
            timeout_ms: 30_000,
            ..Default::default()
        };
        admin.connection().send(&AnyRequest::AlterPartitionReassignments(reassign))?;
        admin.connection().send(&AnyRequest::ElectLeaders(elect))?;
        Ok(())
    }

    fn produce(&self, broker: i32, topic: &str, count: usize) -> TestResult<()> {
        let records: String = (0..count).map(|i| format!("{topic}-{i}\n")).collect();
        let args = ["--bootstrap-server", &self.address(broker), "--topic", topic];
        let output = self.tool(Tool::ConsoleProducer, &args, &records)?;
        // The tool exits with 0 even if records are lost.
        ensure!(!output.err.contains("ERROR"), "{}", output.fault("lost records"));
        Ok(())
    }

    fn count(&self, broker: i32, topic: &str) -> TestResult<usize> {
        let bootstrap = self.address(broker);
        let args = ["--bootstrap-server", &bootstrap, "--topic", topic, "--from-beginning"];
        let args = [&args[..], &["--timeout-ms", "8000"]].concat();
        let output = self.tool(Tool::ConsoleConsumer, &args, "")?;
        Ok(output.out.lines().filter(|it| it.starts_with(topic)).count())
    }

    fn tool(&self, tool: Tool, args: &[&str], input: &str) -> TestResult<ToolOutput> {
        self.quorum.tool_with_input(self.kafka.tools(), tool, args, input)
    }

    /// The leader, its epoch, and the ISR, according to this broker.
    fn describe(&self, broker: i32, topic: &str) -> TestResult<(Option<i32>, i32, Vec<i32>)> {
        let answer = Admin::connect(&self.address(broker))?.metadata(Some(&[topic]))?;
        let partition = answer.topics.first().and_then(|it| it.partitions.first());
        let it = partition.ok_or_else(|| Failure(format!("no topic {topic}")))?;
        let mut isr = it.isr_nodes.clone();
        isr.sort_unstable();
        Ok((Some(it.leader_id).filter(|it| *it >= 0), it.leader_epoch, isr))
    }

    /// Waits for this leader and ISR. Returns the leader epoch.
    fn await_state(&self, broker: i32, topic: &str, leader: i32, isr: &[i32]) -> TestResult<i32> {
        wait_for(&format!("{topic} is led by {leader}, in sync {isr:?}"), DEADLINE, || {
            let (now, epoch, members) = self.describe(broker, topic)?;
            ensure!(now == Some(leader) && members == isr, "{now:?} in {epoch}, {members:?}");
            Ok(epoch)
        })
    }

    /// Waits until both replicas are the same, byte for byte.
    fn await_equal_replicas(&self, topic: &str) -> TestResult<()> {
        let segment = |broker: i32| -> TestResult<(PathBuf, Vec<u8>)> {
            let dir = self.quorum.brokers[&broker].dir().join(format!("{topic}-0"));
            let path = dir.join("00000000000000000000.log");
            let bytes = fs::read(&path).map_err(|e| Failure(format!("{}: {e}", path.display())))?;
            Ok((path, bytes))
        };
        wait_for("both replicas are equal", DEADLINE, || {
            let (a, b) = (segment(1)?, segment(2)?);
            ensure!(a.1 == b.1, "{}\n{}", self.dump(&a.0)?, self.dump(&b.0)?);
            Ok(())
        })
    }

    fn dump(&self, log: &Path) -> TestResult<String> {
        Ok(self.quorum.quorate(&["dump", &log.display().to_string()])?.out)
    }

    fn names_in(&self, broker: i32) -> TestResult<Vec<String>> {
        let dir = self.quorum.brokers[&broker].dir();
        let entries = fs::read_dir(dir).map_err(|e| Failure(e.to_string()))?;
        Ok(entries
            .filter_map(|it| it.ok().map(|it| it.file_name().to_string_lossy().into_owned()))
            .collect())
    }

    /// Checks that no block of producer ids was allocated twice.
    fn producer_ids_are_new(&self, kept: i32) -> TestResult<()> {
        let mut lost = 0;
        for (id, node) in self.quorum.controllers.iter().filter(|(id, _)| **id != kept) {
            let dir = node.dir().with_extension("lost").join("__cluster_metadata-0");
            let given = self.next_producer_ids(&dir)?;
            ensure!(!given.is_empty(), "controller {id} gave out no producer ids");
            lost = lost.max(given.into_iter().max().unwrap_or(0));
        }
        let dir = self.quorum.controllers[&kept].dir().join("__cluster_metadata-0");
        let newest = self.next_producer_ids(&dir)?.into_iter().max().unwrap_or(0);
        // Each of the two brokers has allocated a block since the recovery.
        let first = newest - 2 * 1000;
        ensure!(first >= lost, "producer ids from {first} on were given out before, up to {lost}");
        Ok(())
    }

    fn next_producer_ids(&self, dir: &Path) -> TestResult<Vec<i64>> {
        let entries = fs::read_dir(dir).map_err(|e| Failure(e.to_string()))?;
        let paths = entries.filter_map(|it| it.ok().map(|it| it.path()));
        let logs = paths.filter(|it| it.extension().is_some_and(|it| it == "log"));
        let mut out = Vec::new();
        for log in logs {
            for rest in self.dump(&log)?.split("\"nextProducerId\":").skip(1) {
                let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
                out.extend(digits.parse::<i64>().ok());
            }
        }
        Ok(out)
    }
}
