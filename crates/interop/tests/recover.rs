//! Quorums that lost their majority or changed all their addresses, and work again after `quorate recover`. These are
//! the commands of docs/guide/recover.md, on the directories of real nodes.

use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Controller, DEADLINE, Failure, HeartbeatingBrokers, KafkaVersion, Quorum, TestResult,
    ToolOutput, ensure, free_port, wait_for,
};
use quorate_protocol::batch::batches;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const FIRST: i32 = 3001;

fn quorum(name: &str, programs: &[Controller], dynamic: bool, release: &str) -> TestResult<Quorum> {
    let builder = Quorum::builder(name).release_version(release);
    let builder = programs.iter().fold(builder, |builder, program| builder.voter(*program));
    if dynamic { builder.dynamic().start() } else { builder.start() }
}

fn ours(name: &str, count: usize, dynamic: bool) -> TestResult<Quorum> {
    quorum(name, &vec![Controller::Quorate; count], dynamic, "4.3")
}

/// Creates topics at the leader, and waits until all running voters have them.
fn create(quorum: &mut Quorum, names: &[&str]) -> TestResult<()> {
    let (leader, seen) = quorum.await_leader()?;
    let address = quorum.addresses()[&leader].clone();
    let controllers = vec![address.clone()];
    let cluster_id = quorum.cluster_id;
    // The registration fails until the session of an earlier broker with this id has timed out.
    let broker = wait_for("a broker registers", DEADLINE, || {
        HeartbeatingBrokers::start(&address, &controllers, cluster_id, 1)
    })?;
    let mut admin = Admin::connect(&address)?;
    for name in names {
        admin.create_topic(NewTopic::new(*name, 1, 1))?;
    }
    drop(broker);
    let running: Vec<i32> = {
        let voters = seen.current_voters.iter().map(|it| it.replica_id);
        voters
            .filter(|id| quorum.controllers.get_mut(id).is_some_and(|it| it.is_running()))
            .collect()
    };
    quorum.await_caught_up(&running)?;
    Ok(())
}

fn topics(quorum: &mut Quorum, of: i32) -> TestResult<BTreeSet<String>> {
    Ok(quorum.compare_logs_of(&[of])?.topics()?.into_keys().collect())
}

fn names(list: &[&str]) -> BTreeSet<String> {
    list.iter().map(|it| (*it).to_owned()).collect()
}

fn dir(quorum: &mut Quorum, id: i32) -> PathBuf {
    quorum.controller(id).dir().to_owned()
}

fn lose(quorum: &mut Quorum, ids: &[i32]) -> TestResult<()> {
    for id in ids {
        let path = dir(quorum, *id);
        fs::remove_dir_all(&path).map_err(|e| Failure(format!("{}: {e}", path.display())))?;
    }
    Ok(())
}

/// Runs `quorate recover` on these directories.
fn recover(quorum: &Quorum, dirs: &[&Path], options: &[&str]) -> TestResult<ToolOutput> {
    let dirs = dirs.iter().map(|dir| dir.to_str().expect("our own paths are text"));
    let args: Vec<&str> =
        std::iter::once("recover").chain(dirs).chain(options.iter().copied()).collect();
    quorum.quorate(&args)
}

/// All files of the quorum in a directory, to check that a command wrote nothing or copied everything.
fn content(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            all.extend(content(&path));
        } else if path
            .file_name()
            .is_some_and(|name| name != ".lock" && name != "quorate-audit.log")
        {
            let bytes = fs::read(&path).unwrap_or_default();
            all.push((path, bytes));
        }
    }
    all.sort();
    all
}

/// Waits until this node is the only voter and the leader of a later epoch. The others can only be observers.
fn leads_alone(quorum: &mut Quorum, id: i32, after_epoch: i32) -> TestResult<()> {
    let (leader, seen) = quorum.await_leader_where(&format!("{id} leads alone"), |_, seen| {
        seen.current_voters.len() == 1 && seen.leader_epoch > after_epoch
    })?;
    ensure!(leader == id, "{leader} leads");
    ensure!(seen.current_voters[0].replica_id == id, "{:?}", seen.current_voters);
    Ok(())
}

#[test]
fn two_of_three_directories_are_gone() -> TestResult<()> {
    two_of_three(ours("recover-2of3", 3, true)?)
}

#[test]
fn two_of_three_directories_of_kafka_4_3_are_gone() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_3_0);
    two_of_three(quorum("recover-2of3-java43", &[java; 3], true, "4.3")?)
}

#[test]
fn two_of_three_directories_of_kafka_3_9_are_gone() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V3_9_1);
    two_of_three(quorum("recover-2of3-java39", &[java; 3], true, "3.9")?)
}

fn two_of_three(mut quorum: Quorum) -> TestResult<()> {
    create(&mut quorum, &["a", "b"])?;
    let (_, before) = quorum.await_leader()?;
    quorum.kill_controllers();
    lose(&mut quorum, &[FIRST, FIRST + 1])?;
    let survivor = FIRST + 2;
    let dir = dir(&mut quorum, survivor);

    let untouched = content(&dir);
    recover(&quorum, &[&dir], &[])?.ends_with(0, "This was a preview")?;
    recover(&quorum, &[&dir], &["--execute"])?.ends_with(3, "--accept-loss")?;
    ensure!(content(&dir) == untouched, "a preview has written");
    let done = recover(&quorum, &[&dir], &["--execute", "--accept-loss"])?;
    let done = done.ends_with(0, "it leads alone")?;
    let copy = done.out.lines().find_map(|line| line.strip_prefix("  copy of what was there: "));
    let copy = PathBuf::from(copy.and_then(|it| it.split(" (").next()).unwrap_or_default());
    for (path, bytes) in &untouched {
        // Only a controller that has run for a while has this file. A recovery leaves it in place.
        let root = if path.ends_with("quorate.observations") { &dir } else { &copy };
        let copied = root.join(path.strip_prefix(&dir).expect("is below it"));
        ensure!(fs::read(&copied).is_ok_and(|it| it == *bytes), "{} is not copied", path.display());
    }
    quorum.quorate(&["fsck", &dir.display().to_string()])?.ends_with(0, "[voters-replaced]")?;

    quorum.controller(survivor).start()?;
    leads_alone(&mut quorum, survivor, before.leader_epoch + 1000)?;
    ensure!(topics(&mut quorum, survivor)? == names(&["a", "b"]), "topics are lost");
    create(&mut quorum, &["c"])?;
    ensure!(topics(&mut quorum, survivor)? == names(&["a", "b", "c"]), "it does not go on");
    // Add two voters with empty directories, one at a time.
    for (id, voters) in [(FIRST, 2), (FIRST + 1, 3)] {
        add_anew(&mut quorum, id, voters)?;
    }
    // The new quorum must survive the loss of a voter.
    quorum.controller(survivor).kill();
    quorum.await_leader_where("another leads", |id, _| id != survivor)?;
    create(&mut quorum, &["d"])?;
    quorum.controller(survivor).start()?;
    quorum.await_caught_up(&[FIRST, FIRST + 1, survivor])?;
    ensure!(topics(&mut quorum, survivor)? == names(&["a", "b", "c", "d"]), "topics are lost");
    // The new voter started from a snapshot, so its log alone is not complete.
    let both = [FIRST, survivor].map(|id| quorum.controller(id).dir().display().to_string());
    quorum.quorate(&["diff", &both[0], &both[1]])?.ends_with(0, "")?;
    quorum.finish()
}

/// The last steps of the runbook: format an empty directory, start the node, and make it a voter.
fn add_anew(quorum: &mut Quorum, id: i32, voters: usize) -> TestResult<()> {
    let dir = dir(quorum, id);
    fs::create_dir_all(&dir).map_err(|e| Failure(format!("{}: {e}", dir.display())))?;
    // Formats with `--no-initial-controllers`, with the tool of the node's program.
    quorum.lose_disk(id)?;
    let file = quorum.controller(id).properties().display().to_string();
    let bootstrap = quorum.bootstrap();
    let add = ["quorum", "--bootstrap", &bootstrap, "add-controller", "-c", &file];
    // Kafka's leader refuses a new voter that has not fetched from it yet.
    wait_for("it is made a voter", DEADLINE, || {
        let ran = quorum.quorate(&add)?;
        ensure!(ran.code == 0 || ran.err.contains("DUPLICATE_VOTER"), "{}{}", ran.out, ran.err);
        Ok(())
    })?;
    quorum.await_leader_where(&format!("{voters} voters"), |_, seen| {
        seen.current_voters.len() == voters
    })?;
    let all: Vec<i32> =
        quorum.await_leader()?.1.current_voters.iter().map(|it| it.replica_id).collect();
    quorum.await_caught_up(&all).map(drop)
}

#[test]
fn a_static_quorum_goes_on_with_one_voter() -> TestResult<()> {
    let mut quorum = ours("recover-static", 3, false)?;
    create(&mut quorum, &["a", "b"])?;
    let (_, before) = quorum.await_leader()?;
    quorum.kill_controllers();
    lose(&mut quorum, &[FIRST + 1, FIRST + 2])?;
    let dir = dir(&mut quorum, FIRST);
    // In a static quorum, the log does not contain the voters' addresses.
    recover(&quorum, &[&dir], &[])?.ends_with(3, "--config")?;
    let file = quorum.controller(FIRST).properties().to_owned();
    let config = ["--config", file.to_str().expect("text"), "--execute", "--accept-loss"];
    recover(&quorum, &[&dir], &config)?.ends_with(0, "controller.quorum.voters=3001@HOST:PORT")?;
    let node = quorum.controller(FIRST);
    node.set_property("controller.quorum.voters", &format!("{FIRST}@{}", node.address()))?;
    node.start()?;
    leads_alone(&mut quorum, FIRST, before.leader_epoch + 1000)?;
    ensure!(topics(&mut quorum, FIRST)? == names(&["a", "b"]), "topics are lost");
    // Kafka's controllers also run on the recovered directory.
    quorum.controllers.retain(|id, _| *id == FIRST);
    quorum.swap_programs(KafkaVersion::V4_3_0, &["a".to_owned(), "b".to_owned()])?;
    quorum.finish()
}

#[test]
fn of_two_survivors_the_better_log_is_kept() -> TestResult<()> {
    let mut quorum = ours("recover-behind", 5, true)?;
    create(&mut quorum, &["a"])?;
    let (leader, _) = quorum.await_leader()?;
    let behind = if leader == FIRST { FIRST + 1 } else { FIRST };
    quorum.controller(behind).kill();
    create(&mut quorum, &["b", "c"])?;
    let (leader, before) = quorum.await_leader()?;
    quorum.kill_controllers();
    let others: Vec<i32> =
        quorum.controllers.keys().copied().filter(|id| *id != behind && *id != leader).collect();
    lose(&mut quorum, &others)?;
    let (of_behind, of_best) = (dir(&mut quorum, behind), dir(&mut quorum, leader));
    // The order of the directories does not matter.
    let options = ["--execute", "--accept-loss"];
    let done = recover(&quorum, &[&of_behind, &of_best], &options)?;
    done.ends_with(0, &format!("Start node {leader}: it leads alone"))?;
    quorum.controller(leader).start()?;
    leads_alone(&mut quorum, leader, before.leader_epoch + 1000)?;
    ensure!(topics(&mut quorum, leader)? == names(&["a", "b", "c"]), "topics are lost");

    // The controller with the shorter log returns as an observer.
    quorum.controller(behind).start()?;
    await_observer(&mut quorum, leader, behind)?;
    quorum.finish()
}

/// Waits until a node has caught up as an observer.
fn await_observer(quorum: &mut Quorum, leader: i32, id: i32) -> TestResult<()> {
    let (now, _) = quorum.await_leader_where(&format!("{id} observes"), |_, seen| {
        let observes = seen
            .observers
            .iter()
            .any(|it| it.replica_id == id && it.log_end_offset >= seen.high_watermark);
        observes && seen.current_voters.iter().all(|it| it.replica_id != id)
    })?;
    ensure!(now == leader, "{now} leads, not {leader}");
    Ok(())
}

/// The offset up to which a controller has saved that its log is committed.
fn committed_mark(dir: &Path) -> TestResult<i64> {
    let path = dir.join("quorate.committed");
    let fault = |why: String| Failure(format!("{}: {why}", path.display()));
    let text = fs::read_to_string(&path).map_err(|e| fault(e.to_string()))?;
    let mark: serde_json::Value = serde_json::from_str(&text).map_err(|e| fault(e.to_string()))?;
    mark["endOffset"].as_i64().ok_or_else(|| fault(text))
}

/// Damages the last batch that is known to be committed, and removes everything after it. Damage after it would look
/// like the result of a power cut, which recovery truncates.
fn damage_last_committed_batch(dir: &Path) -> TestResult<()> {
    let fault = |e: std::io::Error| Failure(format!("{}: {e}", dir.display()));
    let mark = committed_mark(dir)?;
    let log = dir.join("__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = fs::read(&log).map_err(fault)?;
    let mut whole = batches(bytes.clone().into()).map_while(Result::ok);
    let last = whole.find(|it| it.last_offset() + 1 == mark);
    let last = last.ok_or_else(|| Failure(format!("no batch ends at the mark {mark}")))?;
    let end = last.position as usize + last.header.size();
    bytes.truncate(end);
    bytes[end - 5] ^= 0xff;
    fs::write(&log, &bytes).map_err(fault)
}

#[test]
fn the_survivor_is_damaged_at_its_end() -> TestResult<()> {
    let mut quorum = ours("recover-damaged", 3, true)?;
    create(&mut quorum, &["a", "b"])?;
    let created = quorum.await_caught_up(&[FIRST])?;
    let dir = dir(&mut quorum, FIRST);
    wait_for("the topics are marked as committed", DEADLINE, || {
        let mark = committed_mark(&dir)?;
        ensure!(mark >= created, "the mark is at {mark}, not at {created}");
        Ok(())
    })?;
    let (_, before) = quorum.await_leader()?;
    quorum.kill_controllers();
    lose(&mut quorum, &[FIRST + 1, FIRST + 2])?;
    damage_last_committed_batch(&dir)?;
    quorum.quorate(&["fsck", &dir.display().to_string()])?.ends_with(1, "[bad-checksum]")?;
    recover(&quorum, &[&dir], &[])?.ends_with(0, "left out:")?;
    let done = recover(&quorum, &[&dir], &["--execute", "--accept-loss"])?;
    done.ends_with(0, "it leads alone")?;
    quorum.controller(FIRST).start()?;
    leads_alone(&mut quorum, FIRST, before.leader_epoch + 1000)?;
    // The damaged batch contained only a no-op record or the last topic.
    ensure!(topics(&mut quorum, FIRST)?.contains("a"), "topics before the damage are lost");
    create(&mut quorum, &["c"])?;
    quorum.finish()
}

#[test]
fn all_addresses_have_changed() -> TestResult<()> {
    let mut quorum = ours("recover-addresses", 3, true)?;
    create(&mut quorum, &["a", "b"])?;
    quorum.kill_controllers();
    let mut options = vec!["--execute".to_owned()];
    let mut dirs = Vec::new();
    for node in quorum.controllers.values_mut() {
        let old = node.port;
        node.port = free_port();
        let file = node.properties().to_owned();
        let text = fs::read_to_string(&file).map_err(|e| Failure(e.to_string()))?;
        // The bootstrap servers in the configuration keep the old addresses.
        let text = text.replace(
            &format!("CONTROLLER://127.0.0.1:{old}"),
            &format!("CONTROLLER://127.0.0.1:{}", node.port),
        );
        fs::write(&file, text).map_err(|e| Failure(e.to_string()))?;
        options.push("--set-endpoint".to_owned());
        options.push(format!("{}=127.0.0.1:{}", node.id, node.port));
        dirs.push(node.dir().to_owned());
    }
    let dirs: Vec<&Path> = dirs.iter().map(PathBuf::as_path).collect();
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    recover(&quorum, &dirs, &options)?.ends_with(0, "nothing; a majority of the voters is here")?;
    for node in quorum.controllers.values_mut() {
        node.start()?;
    }
    let (_, seen) = quorum.await_leader()?;
    ensure!(seen.current_voters.len() == 3, "{:?}", seen.current_voters);
    let all: Vec<i32> = quorum.controllers.keys().copied().collect();
    quorum.await_caught_up(&all)?;
    let log = quorum.compare_logs()?.topics()?;
    ensure!(log.into_keys().collect::<BTreeSet<_>>() == names(&["a", "b"]), "topics are lost");
    quorum.finish()
}

#[test]
fn old_voters_that_return_give_way() -> TestResult<()> {
    return_of_old_voters(ours("recover-return", 3, true)?)
}

#[test]
fn old_voters_of_kafka_that_return_give_way() -> TestResult<()> {
    let java = Controller::Java(KafkaVersion::V4_3_0);
    return_of_old_voters(quorum("recover-return-java", &[java; 3], true, "4.3")?)
}

/// Two of three voters were only unreachable. Their log is longer than that of the voter from which the quorum was
/// recovered.
fn return_of_old_voters(mut quorum: Quorum) -> TestResult<()> {
    create(&mut quorum, &["a"])?;
    let (leader, _) = quorum.await_leader()?;
    let kept = if leader == FIRST { FIRST + 1 } else { FIRST };
    quorum.controller(kept).kill();
    create(&mut quorum, &["unknown-to-the-kept"])?;
    let (_, before) = quorum.await_leader()?;
    quorum.kill_controllers();
    let dir = dir(&mut quorum, kept);
    recover(&quorum, &[&dir], &["--execute", "--accept-loss"])?.ends_with(0, "it leads alone")?;
    quorum.controller(kept).start()?;
    leads_alone(&mut quorum, kept, before.leader_epoch + 1000)?;
    create(&mut quorum, &["b"])?;
    let others: Vec<i32> = quorum.controllers.keys().copied().filter(|id| *id != kept).collect();
    // Together they were a majority of the old quorum.
    for id in &others {
        quorum.controller(*id).start()?;
    }
    for id in others {
        if quorum.controller(id).is_quorate() {
            keeps_its_log_until_replaced(&mut quorum, kept, id)?;
        } else {
            await_observer(&mut quorum, kept, id)?;
        }
    }
    ensure!(topics(&mut quorum, kept)? == names(&["a", "b"]), "another log won");
    quorum.finish()
}

/// This node has committed records that the recovery discarded. It must report that and keep its log, until
/// `replace-controller` makes it discard the records and join.
fn keeps_its_log_until_replaced(quorum: &mut Quorum, leader: i32, id: i32) -> TestResult<()> {
    let node = quorum.controller(id);
    let log = node.log().to_owned();
    wait_for("it says why it does not follow", DEADLINE, || {
        let said = fs::read_to_string(&log).map_err(|e| Failure(e.to_string()))?;
        ensure!(said.contains("the quorum was recovered"), "{id} does not say why: {said}");
        ensure!(said.contains("replace-controller"), "{id} does not say what to do: {said}");
        Ok(())
    })?;
    quorum.controller(id).kill();
    let files = content(&dir(quorum, id));
    let has_topic = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains("unknown-to-the-kept");
    ensure!(files.iter().any(|(_, bytes)| has_topic(bytes)), "{id} gave up committed records");
    let refusal = quorum.replace_controller(id).err().map(|it| it.0).unwrap_or_default();
    ensure!(refusal.contains("1 topic(s) only here: unknown-to-the-kept"), "no refusal: {refusal}");
    quorum.replace_controller_with(id, &["--accept-loss"])?;
    let (now, _) = quorum.await_leader_where(&format!("{id} votes"), |_, seen| {
        seen.current_voters.iter().any(|it| it.replica_id == id)
    })?;
    ensure!(now == leader, "{now} leads, not {leader}");
    quorum.await_caught_up(&[id]).map(drop)
}

#[test]
fn beside_a_live_quorum_it_is_refused() -> TestResult<()> {
    let mut quorum = ours("recover-refused", 3, true)?;
    create(&mut quorum, &["a"])?;
    let (leader, _) = quorum.await_leader()?;
    let down = if leader == FIRST { FIRST + 1 } else { FIRST };
    quorum.controller(down).kill();
    let options = ["--execute", "--accept-loss"];
    let of_down = dir(&mut quorum, down);
    let untouched = content(&of_down);
    recover(&quorum, &[&of_down], &options)?.ends_with(3, "a leader exists")?;

    // A directory in use is refused, even with `--no-probe`.
    let of_leader = dir(&mut quorum, leader);
    let offline = ["--execute", "--accept-loss", "--no-probe"];
    recover(&quorum, &[&of_leader], &offline)?.ends_with(3, "is in use by")?;

    // There is no leader any more, but a running voter may have a longer log.
    quorum.controller(leader).kill();
    let alive = *quorum.controllers.keys().find(|id| ![leader, down].contains(id)).expect("three");
    wait_for("nobody leads", DEADLINE, || {
        let refused = recover(&quorum, &[&of_down], &options)?;
        ensure!(!refused.err.contains("a leader exists"), "{}", refused.err);
        refused.ends_with(3, &format!("--ignore-voter {alive}")).map(drop)
    })?;
    ensure!(content(&of_down) == untouched, "a refusal has written");

    // Two of the three directories are a majority, so nothing is lost. The controllers only need to start.
    quorum.kill_controllers();
    let refused = recover(&quorum, &[&of_down, &of_leader], &options)?;
    refused.ends_with(3, "which is a majority. Nothing is lost: start them")?;
    quorum.controller(down).start()?;
    quorum.controller(leader).start()?;
    quorum.await_leader()?;
    ensure!(topics(&mut quorum, leader)? == names(&["a"]), "topics are lost");
    quorum.finish()
}

/// `quorate diff` reads a quorum as an observer, and must find it equal to the nodes' directories. Runs with Kafka's
/// and Quorate's controllers.
#[test]
fn a_running_quorum_and_its_directories_are_the_same() -> TestResult<()> {
    for (name, program) in [
        ("diff-ours", Controller::Quorate),
        ("diff-java", Controller::Java(KafkaVersion::V4_3_0)),
        ("diff-java39", Controller::Java(KafkaVersion::V3_9_1)),
    ] {
        let release = if program == Controller::Java(KafkaVersion::V3_9_1) { "3.9" } else { "4.3" };
        let mut quorum = quorum(name, &[program, Controller::Quorate], true, release)?;
        create(&mut quorum, &["a", "b"])?;
        let (leader, seen) = quorum.await_leader()?;
        for id in [FIRST, FIRST + 1] {
            let (dir, address) = (dir(&mut quorum, id), quorum.addresses()[&leader].clone());
            let dir = dir.display().to_string();
            quorum.quorate(&["diff", &dir, &address])?.ends_with(0, "the same metadata")?;
            // At this offset there were no topics yet.
            let early = ["diff", &dir, &address, "--at", "5"];
            quorum.quorate(&early)?.ends_with(0, "the same metadata")?;
        }
        // The command finds the leader through any controller.
        let other = if leader == FIRST { FIRST + 1 } else { FIRST };
        let (a, b) = (quorum.addresses()[&leader].clone(), quorum.addresses()[&other].clone());
        quorum.quorate(&["diff", &a, &b])?.ends_with(0, "the same metadata")?;
        let voters = quorum.await_leader()?.1;
        ensure!(voters.observers.len() == seen.observers.len(), "the reader is listed");
        quorum.finish()?;
    }
    Ok(())
}
