//! A voter was offline for so long that the log records it needs are deleted. It must load the leader's snapshot. Tests
//! all combinations that involve Quorate: from Quorate to Quorate, from Kafka to Quorate, and from Quorate to Kafka.
use quorate_interop::{
    Controller, DEADLINE, Failure, HeartbeatingBrokers, KafkaVersion, Quorum, QuorumBuilder,
    TestResult, Tool, TopicCreator, drill_rounds, ensure, finish_drill, wait_for,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const OURS: Controller = Controller::Quorate;
const JAVA: Controller = Controller::Java(KafkaVersion::V4_3_0);

#[test]
fn one_of_ours_takes_the_snapshot_of_ours() -> TestResult<()> {
    drill("snapshot-qqq", [OURS, OURS, OURS], drill_rounds(1))
}

#[test]
fn one_of_ours_takes_the_snapshot_of_kafka() -> TestResult<()> {
    // Kafka applies retention once per minute, so each round takes that long.
    drill("snapshot-jjq", [JAVA, JAVA, OURS], drill_rounds(1).min(3))
}

#[test]
fn one_of_kafka_takes_the_snapshot_of_ours() -> TestResult<()> {
    drill("snapshot-qqj", [OURS, OURS, JAVA], drill_rounds(1).min(3))
}

#[test]
fn new_static_quorum_of_kafka_replaces_no_log() -> TestResult<()> {
    others_are_formatted_again(Quorum::builder("snapshot-new-static"), false)
}

#[test]
fn new_dynamic_quorum_of_kafka_replaces_no_log() -> TestResult<()> {
    others_are_formatted_again(Quorum::builder("snapshot-new-dynamic").dynamic(), true)
}

/// Both of Kafka's voters are formatted with the original command while ours is down. Their new quorum gets ahead of
/// the old one, and deletes the start of its log.
fn others_are_formatted_again(builder: QuorumBuilder, is_dynamic: bool) -> TestResult<()> {
    let mut quorum = start(builder, [JAVA, JAVA, OURS])?;
    let ids: Vec<i32> = quorum.controllers.keys().copied().collect();
    let (kafkas, ours) = (&ids[..2], ids[2]);
    let (brokers, creates) = create_topics(&mut quorum, "old")?;
    creates.await_more(5)?;
    let acked = creates.stop();
    drop(brokers);
    quorum.await_topics(&acked)?;
    quorum.await_caught_up(&ids)?;
    let old_epoch = quorum.await_leader()?.1.leader_epoch;
    quorum.controller(ours).stop(DEADLINE)?;
    quorum.kill_controllers();
    let had = files(&quorum, ours, ".log")?;
    let end = end_of(&had)?;

    let voter =
        |(id, address): (i32, String)| format!("{id}@{address}:{}", quorum.directory_id(id));
    let voters = Vec::from_iter(quorum.addresses().into_iter().map(voter)).join(",");
    let cluster = quorum.cluster_id.to_string();
    for id in kafkas {
        let node = &quorum.controllers[id];
        std::fs::remove_dir_all(node.dir()).map_err(|e| Failure(e.to_string()))?;
        let file = node.properties().display().to_string();
        let mut format = vec!["format", "-t", &cluster, "-c", &file];
        format.extend(["--initial-controllers", &voters].into_iter().filter(|_| is_dynamic));
        quorum.tool(KafkaVersion::V4_3_0, Tool::Storage, &format)?.ok()?;
        // A lower epoch would show the mistake already.
        let state = format!(
            r#"{{"leaderId":-1,"leaderEpoch":{},"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}}"#,
            old_epoch + 10
        );
        let folder = quorum.controllers[id].dir().join("__cluster_metadata-0");
        std::fs::create_dir_all(&folder)
            .and_then(|()| std::fs::write(folder.join("quorum-state"), state))
            .map_err(|e| Failure(e.to_string()))?;
        quorum.controller(*id).start()?;
    }
    let (_brokers, creates) = create_topics(&mut quorum, "new")?;
    await_deletion(&quorum, kafkas, end, &creates)?;
    quorum.controller(ours).start()?;
    wait_for("ours refuses the snapshot", DEADLINE, || {
        let said = String::from_utf8_lossy(&read(quorum.controllers[&ours].log())?).into_owned();
        ensure!(said.contains("has none of the topics"), "it said last: {:?}", said.lines().last());
        Ok(())
    })?;
    creates.stop();
    let has = files(&quorum, ours, ".log")?;
    ensure!(has == had && end_of(&has)? == end, "its log was {had:?} up to {end}, and is {has:?}");
    quorum.discard();
    Ok(())
}

/// Starts voters that write snapshots and delete segments often.
fn start(builder: QuorumBuilder, voters: [Controller; 3]) -> TestResult<Quorum> {
    let mut builder = builder
        .property("metadata.log.max.record.bytes.between.snapshots", "6000")
        .property("internal.metadata.log.segment.bytes", "10000")
        // One fetch response must fit into a segment. Otherwise Kafka's Raft thread exits.
        .property("controller.quorum.fetch.max.bytes", "8000")
        // The batch that moves all partitions of a lost broker must fit too. A long session timeout prevents such a
        // batch.
        .property("broker.session.timeout.ms", "600000")
        .property("metadata.max.retention.bytes", "30000")
        .property("quorate.metadata.min.retention.ms", "0");
    for voter in voters {
        builder = builder.voter(voter);
    }
    let mut quorum = builder.start()?;
    quorum.allowed_errors.push("Overriding internal.metadata.log.segment.bytes is only supported");
    Ok(quorum)
}

fn create_topics(
    quorum: &mut Quorum,
    prefix: &str,
) -> TestResult<(HeartbeatingBrokers, TopicCreator)> {
    let (leader, _) = quorum.await_leader()?;
    let addresses = quorum.addresses();
    let controllers: Vec<String> = addresses.values().cloned().collect();
    let brokers =
        HeartbeatingBrokers::start(&addresses[&leader], &controllers, quorum.cluster_id, 1)?;
    let pause = Duration::from_millis(10);
    Ok((brokers, TopicCreator::paced(prefix, controllers, Duration::from_secs(5), pause)))
}

/// Waits until the logs of these voters begin after `offset`.
fn await_deletion(
    quorum: &Quorum,
    ids: &[i32],
    offset: i64,
    creates: &TopicCreator,
) -> TestResult<()> {
    for id in ids {
        wait_for("the others drop what the late one needs", DEADLINE, || {
            creates.await_more(5)?;
            let start = files(quorum, *id, ".log")?.keys().next().copied().unwrap_or(0);
            ensure!(start > offset, "{id} begins at {start}, the late one ends at {offset}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Kills the last voter, and restarts it after the others have deleted the records that it needs.
fn drill(name: &str, voters: [Controller; 3], rounds: usize) -> TestResult<()> {
    let mut quorum = start(Quorum::builder(name), voters)?;
    let ids: Vec<i32> = quorum.controllers.keys().copied().collect();
    let late = ids[2];
    let (brokers, creates) = create_topics(&mut quorum, name)?;
    let mut installed = Vec::new();
    for _ in 0..rounds {
        creates.await_more(5)?;
        quorum.controller(late).kill();
        let had = end_of(&files(&quorum, late, ".log")?)?;
        await_deletion(&quorum, &ids[..2], had, &creates)?;
        quorum.controller(late).start()?;
        quorum.await_caught_up(&ids)?;
        let start = files(&quorum, late, ".log")?.keys().next().copied().unwrap_or(0);
        ensure!(start > had, "{late} had all up to {had} and still begins at {start}");
        installed.push(start);
    }
    // Make it the leader and query it, to check that it has everything from the snapshot and from the log after it.
    quorum.force_leader(late, || creates.await_more(1))?;
    creates.await_more(5)?;
    let acked = creates.stop();
    drop(brokers);
    quorum.await_topics(&acked)?;
    let log = quorum.compare_logs()?;
    log.one_leader_an_epoch()?;
    quorum.compare_images()?;
    let snapshots = readable_snapshots(&quorum, &ids)?;
    let records = quorum.compare_dumps(KafkaVersion::V4_3_0, &ids)?;
    let result = format!(
        "{} installations, {} topics, {records} records, {snapshots} snapshots",
        installed.len(),
        acked.len()
    );
    if drill_rounds(1) > 1 {
        quorum.swap_programs(KafkaVersion::V4_3_0, &acked)?;
    }
    finish_drill(quorum, name, result)
}

/// A controller's segments or snapshots, by the offset in their names.
fn files(quorum: &Quorum, id: i32, ending: &str) -> TestResult<BTreeMap<i64, PathBuf>> {
    let dir = quorum.controllers[&id].dir().join("__cluster_metadata-0");
    let fault = |e: std::io::Error| Failure(format!("{}: {e}", dir.display()));
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(&dir).map_err(fault)? {
        let path = entry.map_err(fault)?.path();
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
        let name = name.unwrap_or_default();
        let offset = name.get(..20).and_then(|digits| digits.parse().ok());
        if let (true, Some(offset)) = (name.ends_with(ending), offset) {
            found.insert(offset, path);
        }
    }
    Ok(found)
}

/// The end offset of the last segment, or its base offset if it is empty.
fn end_of(segments: &BTreeMap<i64, PathBuf>) -> TestResult<i64> {
    let Some((base, path)) = segments.last_key_value() else { return Ok(0) };
    let bytes = read(path)?;
    let mut end = *base;
    for batch in quorate_protocol::batch::batches(bytes.into()) {
        let Ok(batch) = batch else { break };
        end = batch.last_offset() + 1;
    }
    Ok(end)
}

/// `quorate dump` must read every snapshot on every node. Returns their number.
fn readable_snapshots(quorum: &Quorum, ids: &[i32]) -> TestResult<usize> {
    let mut count = 0;
    for id in ids {
        for path in files(quorum, *id, ".checkpoint")?.values() {
            let dump = quorum.quorate(&["dump", &path.display().to_string()])?;
            // Retention may have deleted the file after the directory was listed.
            if path.exists() {
                dump.ok()?.says("SnapshotFooter")?;
                count += 1;
            }
        }
    }
    Ok(count)
}

fn read(path: &Path) -> TestResult<Vec<u8>> {
    std::fs::read(path).map_err(|e| Failure(format!("{}: {e}", path.display())))
}
