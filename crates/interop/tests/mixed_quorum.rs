//! Quorums of Kafka's and Quorate's controllers, with a real broker. Each side becomes the leader in turn while topics
//! are created. There is one test per Kafka version, so that each can run alone.
use quorate_interop::{
    Controller, DEADLINE, Failure, KafkaVersion, Node, Quorum, TestResult, TopicCreator,
    drill_rounds, each_exactly_once, ensure, finish_drill, wait_for,
};
use std::time::Duration;

const OURS: Controller = Controller::Quorate;

#[test]
fn one_of_ours_among_two_of_kafka_4_3_0() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_3_0);
    either_side_leads("mixed-jjq-4.3.0", KafkaVersion::V4_3_0, [java, java, OURS])
}

#[test]
fn two_of_ours_beside_one_of_kafka_4_3_0() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_3_0);
    either_side_leads("mixed-qqj-4.3.0", KafkaVersion::V4_3_0, [OURS, OURS, java])
}

#[test]
fn one_of_ours_among_two_of_kafka_3_9_1() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V3_9_1);
    either_side_leads("mixed-jjq-3.9.1", KafkaVersion::V3_9_1, [java, java, OURS])
}

#[test]
fn two_of_ours_beside_one_of_kafka_3_9_1() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V3_9_1);
    either_side_leads("mixed-qqj-3.9.1", KafkaVersion::V3_9_1, [OURS, OURS, java])
}

#[test]
fn one_of_ours_among_two_of_kafka_4_1_1() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_1_1);
    either_side_leads("mixed-jjq-4.1.1", KafkaVersion::V4_1_1, [java, java, OURS])
}

#[test]
fn two_of_ours_beside_one_of_kafka_4_1_1() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_1_1);
    either_side_leads("mixed-qqj-4.1.1", KafkaVersion::V4_1_1, [OURS, OURS, java])
}

#[test]
fn one_of_ours_among_two_of_kafka_4_4_0() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_4_0);
    either_side_leads("mixed-jjq-4.4.0", KafkaVersion::V4_4_0, [java, java, OURS])
}

#[test]
fn two_of_ours_beside_one_of_kafka_4_4_0() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_4_0);
    either_side_leads("mixed-qqj-4.4.0", KafkaVersion::V4_4_0, [OURS, OURS, java])
}

#[test]
fn our_leader_of_a_static_quorum_knows_the_voter_of_kafka_3_9_1() -> TestResult<()> {
    commits_with_the_other_voter("mixed-static-3.9.1", KafkaVersion::V3_9_1)
}

#[test]
fn our_leader_of_a_static_quorum_knows_the_voter_of_kafka_4_3_0() -> TestResult<()> {
    commits_with_the_other_voter("mixed-static-4.3.0", KafkaVersion::V4_3_0)
}

/// A quorum of two voters needs both. Quorate leads. It counts Kafka's voter only after that has accepted
/// BeginQuorumEpoch for the directory id with which it fetches (`raft/src/identity.rs`).
fn commits_with_the_other_voter(name: &str, version: KafkaVersion) -> TestResult<()> {
    // Kafka's controller votes, but does not start an election itself.
    let (key, value) = ("controller.quorum.election.timeout.ms", "600000");
    let mut builder = Quorum::builder(name).release_version(version.release_version());
    // A 3.9 controller has to start one election. Otherwise Quorate cannot find out that this controller is new.
    let stands_once = version == KafkaVersion::V3_9_1;
    if !stands_once {
        builder = builder.kafkas_property(key, value);
    }
    let mut quorum = builder.voter(OURS).voter(Controller::Java(version)).start()?;
    let all: Vec<i32> = quorum.controllers.keys().copied().collect();
    let (ours, kafkas) = (all[0], all[1]);
    if stands_once {
        // Killed as the leader, it may have the longer log. Then only it can win, so it must still start elections.
        let mut rounds = 0..10;
        while quorum.await_leader()?.0 != ours {
            ensure!(rounds.next().is_some(), "Kafka's controller wins every election");
            quorum.await_caught_up(&all)?;
            let other = quorum.controller(kafkas);
            other.kill();
            other.start()?;
        }
        let file = quorum.controller(kafkas).properties().to_owned();
        let fault = |e: std::io::Error| Failure(format!("{}: {e}", file.display()));
        let text = std::fs::read_to_string(&file).map_err(fault)?;
        std::fs::write(&file, format!("{text}\n{key}={value}\n")).map_err(fault)?;
    }
    for _ in 0..2 {
        let other = quorum.controller(kafkas);
        other.kill();
        other.start()?;
        quorum.await_leader_where("ours leads", |leader, _| leader == ours)?;
        quorum.await_caught_up(&all)?;
    }
    quorum.await_caught_up(&all)?;
    quorum.finish()
}

fn either_side_leads(name: &str, version: KafkaVersion, voters: [Controller; 3]) -> TestResult<()> {
    // Frequent snapshots, so that both kinds of controllers write some.
    let mut builder = Quorum::builder(name)
        .property("metadata.log.max.record.bytes.between.snapshots", "4000")
        .dynamic()
        .release_version(version.release_version())
        .broker(version);
    for voter in voters {
        builder = builder.voter(voter);
    }
    let mut quorum = builder.start()?;
    let servers = quorum.brokers.values().map(Node::address).collect();
    let creates = TopicCreator::start("mixed", servers, Duration::from_secs(20));
    creates.await_more(5)?;
    let (of_ours, of_java): (Vec<i32>, Vec<i32>) =
        quorum.controllers.keys().partition(|id| quorum.controllers[id].is_quorate());
    // Each round makes both sides the leader, with half a dozen JVM starts.
    let rounds = drill_rounds(8) / 4;
    for round in 0..rounds {
        for side in [&of_ours, &of_java] {
            let wanted = side[round % side.len()];
            quorum.force_leader(wanted, || creates.await_more(1))?;
            creates.await_more(5)?;
            let all: Vec<i32> = quorum.controllers.keys().copied().collect();
            quorum.await_caught_up(&all)?;
            println!("{name}: {wanted} leads, {} topics", creates.count());
        }
    }
    // A Kafka controller that was killed repeatedly may not have written a snapshot yet.
    wait_for("all have written snapshots", DEADLINE, || {
        quorum.controllers.values().try_for_each(|node| {
            let found = snapshots_of(node)?.len();
            ensure!(found > 0, "controller {} has written no snapshot", node.id);
            Ok(())
        })
    })?;
    let acked = creates.stop();
    ensure!(acked.len() >= 10 * rounds, "only {} topics were created", acked.len());
    let log = quorum.compare_logs()?;
    each_exactly_once(&acked, &log)?;
    log.one_leader_an_epoch()?;
    let ids: Vec<i32> = quorum.controllers.keys().copied().collect();
    let records = quorum.compare_dumps(version, &ids)?;
    let snapshots = readable_snapshots(&quorum)?;
    let result = format!(
        "{} creates, {records} records in both dump tools, {snapshots} snapshots",
        acked.len()
    );
    if drill_rounds(1) > 1 {
        // Each program runs on the directories of the other.
        quorum.swap_programs(version, &acked)?;
        quorum.compare_logs()?.one_leader_an_epoch()?;
    }
    finish_drill(quorum, name, result)
}

/// `quorate dump` must read all snapshots, Kafka's and Quorate's. Returns their number.
fn readable_snapshots(quorum: &Quorum) -> TestResult<usize> {
    let mut count = 0;
    for node in quorum.controllers.values() {
        for path in snapshots_of(node)? {
            quorum.quorate(&["dump", &path])?.ok()?.says("SnapshotFooter")?;
            count += 1;
        }
    }
    Ok(count)
}

/// The snapshots that a node has written or received. The one at offset 0 comes from the format tool.
fn snapshots_of(node: &Node) -> TestResult<Vec<String>> {
    let dir = node.dir().join("__cluster_metadata-0");
    let fault = |e: std::io::Error| Failure(format!("{}: {e}", dir.display()));
    let mut found = Vec::new();
    for entry in std::fs::read_dir(&dir).map_err(fault)? {
        let path = entry.map_err(fault)?.path().display().to_string();
        if path.ends_with(".checkpoint") && !path.contains("/00000000000000000000-") {
            found.push(path);
        }
    }
    Ok(found)
}
