//! Backs up a cluster with a real broker, changes it further, destroys the controller's disk, and restores the backup.
//! The broker joins again and finds what `quorate restore` announced. The commands are those of `docs/guide/backup.md`
//! and `docs/guide/what-if.md`.

use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Cluster, Controller, DEADLINE, Failure, KafkaVersion, STOP_DEADLINE, TestResult, Tool,
    ToolOutput, ensure, run_quorate,
};
use std::fs;

const RECORDS: usize = 50;

#[test]
fn ours_restored_to_an_earlier_offset_into_a_quorum_of_ours() -> TestResult<()> {
    lost_and_restored("backup-ours", Controller::Quorate, false)
}

#[test]
fn kafkas_restored_to_an_earlier_offset_into_a_static_quorum_of_kafka() -> TestResult<()> {
    lost_and_restored("backup-java", Controller::Java(KafkaVersion::V4_3_0), true)
}

fn lost_and_restored(name: &str, controller: Controller, is_static: bool) -> TestResult<()> {
    let mut builder =
        Cluster::builder(name).controller(controller).brokers(1, KafkaVersion::V4_3_0);
    if is_static {
        builder = builder.static_quorum();
    }
    let mut cluster = builder.start()?;
    let address = cluster.controller.address();
    let backup = cluster.path().join("backup");
    let backup = backup.display().to_string();
    let copy = ["backup", "--bootstrap", &address, "--to", &backup, "--once"];

    for topic in ["orders", "deleted-since", "replaced", "grown"] {
        create(&mut cluster, topic)?;
        produce(&cluster, topic)?;
    }
    set_retention(&cluster, "1111111")?;
    let first = run_quorate(&copy)?.ok()?;
    let offset = number_after(&first, "everything committed up to offset ")?;

    what_if(&cluster, &address, &backup, is_static)?;
    // These commands also work through a broker, which reports the controllers' addresses.
    let broker = cluster.broker(1).address();
    for command in [&["status"][..], &["quorum", "status"], &["what-if", "--upgrade", "4.3"]] {
        run_quorate(&[command, &["--bootstrap-server", &broker]].concat())?.ok()?;
    }

    create(&mut cluster, "created-since")?;
    produce(&cluster, "created-since")?;
    for topic in ["deleted-since", "replaced"] {
        Admin::connect(&cluster.broker(1).address())?.delete_topic(topic)?;
    }
    create(&mut cluster, "replaced")?;
    produce(&cluster, "replaced")?;
    cluster.tool(Tool::Topics, &["--alter", "--topic", "grown", "--partitions", "2"])?.ok()?;
    cluster.await_topic(1, "grown", "has two partitions", DEADLINE, |it| {
        it.partitions.len() == 2 && it.partitions.iter().all(|it| it.leader.is_some())
    })?;
    set_retention(&cluster, "2222222")?;
    // The second backup continues after the first one.
    let second = run_quorate(&copy)?.ok()?;
    let end = number_after(&second, "everything committed up to offset ")?;
    ensure!(end > offset, "{end} after {offset}");

    // Stop everything. The controller's disk is lost.
    cluster.broker(1).stop(STOP_DEADLINE)?;
    cluster.controller.kill();
    let dir = cluster.controller.dir().to_owned();
    let fault = |e: std::io::Error| Failure(e.to_string());
    let properties = cluster.controller.properties().display().to_string();
    let offset_text = offset.to_string();
    let mut restore =
        vec!["restore", "--from", &backup, "--config", &properties, "--offset", &offset_text];
    let of_broker = cluster.broker(1).dir().display().to_string();
    match is_static {
        true => restore.push("--accept-loss"),
        false => restore.extend(["--broker-dir", &of_broker, "--standalone"]),
    }
    // A restore refuses a directory that is not empty.
    let refused = run_quorate(&restore)?;
    ensure!(refused.code == 3, "{}", refused.fault("wrote over a directory"));
    fs::rename(&dir, dir.with_extension("lost")).map_err(fault)?;
    let preview = run_quorate(&[&restore[..], &["--dry-run"]].concat())?.ok()?;
    ensure!(!dir.exists(), "a dry run wrote something");
    let preview =
        preview.says("created-since")?.says("deleted-since")?.says("nothing was written")?;
    let preview = preview.says("replaced")?.says("grown-1")?;
    ensure!(!preview.out.contains("orders,"), "{}", preview.out);
    run_quorate(&restore)?.ok()?;
    run_quorate(&["fsck", &dir.display().to_string()])?.ok()?;

    cluster.start_all()?;
    let topics = cluster.tool(Tool::Topics, &["--list"])?.ok()?;
    let topics: Vec<&str> =
        topics.out.lines().filter(|it| !it.starts_with("__")).map(str::trim).collect();
    let expected = ["deleted-since", "grown", "orders", "replaced"];
    ensure!(topics == expected, "the topics are {topics:?}");
    // Existing data remains. Deleted topics come back without records.
    let orders = cluster.await_topic(1, "orders", "has a leader", DEADLINE, |it| {
        it.partitions.iter().all(|it| it.leader == Some(1))
    })?;
    ensure!(orders.partitions[0].leader_epoch > 1_000, "the leader epoch regressed: {orders:?}");
    ensure!(records_in(&cluster, "orders")? == RECORDS, "records of orders are gone");
    for topic in ["deleted-since", "replaced", "grown"] {
        let back = cluster.await_topic(1, topic, "has a leader", DEADLINE, |it| {
            it.partitions.iter().all(|it| it.leader == Some(1))
        })?;
        ensure!(back.partitions.len() == 1, "{back:?}");
    }
    ensure!(records_in(&cluster, "deleted-since")? == 0, "deleted data came back");
    ensure!(records_in(&cluster, "replaced")? == 0, "another topic's data is taken for this one's");
    ensure!(records_in(&cluster, "grown")? == RECORDS, "records of grown are gone");
    // The broker has renamed the directories of everything created after the backup.
    let broker_dir = cluster.broker(1).dir().to_owned();
    let names: Vec<String> = fs::read_dir(&broker_dir)
        .map_err(fault)?
        .filter_map(|it| it.ok().map(|it| it.file_name().to_string_lossy().into_owned()))
        .collect();
    for created in ["created-since-0.", "replaced-0.", "grown-1."] {
        ensure!(
            names.iter().any(|it| it.starts_with(created) && it.ends_with("-stray")),
            "no stray directory {created} among {names:?}"
        );
    }
    let described = cluster.tool(
        Tool::Configs,
        &["--describe", "--entity-type", "topics", "--entity-name", "orders"],
    )?;
    described.ok()?.says("retention.ms=1111111")?;
    // The cluster keeps working.
    produce(&cluster, "orders")?;
    ensure!(
        records_in(&cluster, "orders")? == 2 * RECORDS,
        "records after the restore are missing"
    );
    create(&mut cluster, "afterwards")?;
    // The backup cannot continue, because the cluster's history has diverged from it.
    let parted = run_quorate(&copy)?;
    ensure!(parted.code == 3, "{}", parted.fault("went on with another history"));
    cluster.allowed_errors.push("stray");
    cluster.finish()
}

/// `what-if` must return the same results for the running cluster and for the backup.
fn what_if(cluster: &Cluster, address: &str, backup: &str, is_static: bool) -> TestResult<()> {
    for source in [["--bootstrap", address], ["--dir", backup]] {
        let ask = |question: &[&str]| run_quorate(&[&["what-if"], &source[..], question].concat());
        let fence = ask(&["--fence", "1"])?;
        ensure!(fence.code == 1, "{}", fence.fault("sees no harm in losing the only broker"));
        fence.says("4 partition(s) offline")?.says("orders-0")?;
        let decommission = ask(&["--decommission", "1", "--json"])?;
        ensure!(decommission.code == 1, "{}", decommission.fault("finds a place where none is"));
        decommission.says("\"brokers_left\": 0")?;
        let nobody = ask(&["--fence", "77"])?;
        ensure!(nobody.code == 2, "{}", nobody.fault("knows broker 77"));
        let change = if is_static { "kraft.version: 0 -> 1" } else { "nothing changes" };
        ask(&["--upgrade", "4.3"])?.ok()?.says(change)?;
    }
    let id = cluster.controller.id.to_string();
    let stop = run_quorate(&["what-if", "--bootstrap", address, "--stop-controller", &id])?;
    ensure!(stop.code == 1, "{}", stop.fault("sees no harm in losing the only controller"));
    stop.says("THE QUORUM LOSES ITS MAJORITY").map(drop)
}

fn create(cluster: &mut Cluster, topic: &str) -> TestResult<()> {
    let new = NewTopic::new(topic, 1, 1);
    Admin::connect(&cluster.broker(1).address())?.create_topic(new)?;
    cluster
        .await_topic(1, topic, "has a leader", DEADLINE, |it| {
            it.partitions.iter().all(|it| it.leader.is_some())
        })
        .map(drop)
}

fn produce(cluster: &Cluster, topic: &str) -> TestResult<()> {
    let records: String = (0..RECORDS).map(|i| format!("{topic}-{i}\n")).collect();
    let bootstrap = cluster.bootstrap();
    let produce = ["--bootstrap-server", &bootstrap, "--topic", topic];
    cluster.tool_raw(Tool::ConsoleProducer, &produce, &records)?.ok().map(drop)
}

/// The number of records in a topic.
fn records_in(cluster: &Cluster, topic: &str) -> TestResult<usize> {
    let consume = ["--topic", topic, "--from-beginning", "--timeout-ms", "8000"];
    // The consumer exits with an error when it times out, so do not check its exit code.
    Ok(cluster
        .tool(Tool::ConsoleConsumer, &consume)?
        .out
        .lines()
        .filter(|it| it.starts_with(topic))
        .count())
}

fn set_retention(cluster: &Cluster, value: &str) -> TestResult<()> {
    let setting = format!("retention.ms={value}");
    let args = ["--alter", "--entity-type", "topics", "--entity-name", "orders", "--add-config"];
    cluster.tool(Tool::Configs, &[&args[..], &[&setting]].concat())?.ok().map(drop)
}

fn number_after(output: &ToolOutput, text: &str) -> TestResult<i64> {
    let rest = output.out.split_once(text).map(|(_, rest)| rest).unwrap_or_default();
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().map_err(|_| output.fault(&format!("has no number behind {text:?}")))
}
