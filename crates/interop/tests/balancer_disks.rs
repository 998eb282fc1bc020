//! A broker with several log directories. The balancer empties one of them, fills it again, and relieves it when it is full.

use crate::balancer::{Balancer, await_completed, create_filled, partitions_on, start_task};
use quorate_base::{NodeId, Uuid};
use quorate_client::{Brokers, Options};
use quorate_interop::{Cluster, Failure, KafkaVersion, TestResult, ensure, wait_for};
use std::collections::BTreeMap;
use std::time::Duration;

const TIME: Duration = Duration::from_secs(120);

#[test]
fn replicas_move_between_disks_of_a_broker() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-disks").brokers(2, KafkaVersion::V4_4_0).format()?;
    let first = cluster.path().join("broker-1").display().to_string();
    let second = cluster.path().join("broker-1-second").display().to_string();
    format_second(&first, &second)?;
    cluster.broker(1).set_property("log.dirs", &format!("{first},{second}"))?;
    cluster.start_all()?;
    create_filled(&cluster, "orders", 8, 2, 2_000_000)?;
    let balancer = Balancer::start(&cluster, "balancer", "")?;
    let before = bytes_by_disk(&cluster)?;
    ensure!(before.len() == 2 && before.values().all(|it| *it > 1_000_000), "{before:?}");

    let task = start_task(&cluster, &["--remove-disks", &format!("1:{second}")])?;
    await_completed(&cluster, &task, TIME)?;
    let emptied = bytes_by_disk(&cluster)?;
    ensure!(emptied[&second] == 0 && emptied[&first] > 16_000_000, "{emptied:?}");

    let task = start_task(&cluster, &["--balance-disks"])?;
    await_completed(&cluster, &task, TIME)?;
    let after = bytes_by_disk(&cluster)?;
    let all: u64 = after.values().sum();
    ensure!(after.values().all(|it| *it * 5 > all * 2), "a disk has less than 40 %: {after:?}");
    balancer.stop()?;
    full_disk_is_relieved(&cluster, &first, &second)?;
    cluster.discard();
    Ok(())
}

/// The second disk is too small for its data, and the broker has much room on the first one. An administrator moves one
/// partition, and self-healing the rest.
fn full_disk_is_relieved(cluster: &Cluster, first: &str, second: &str) -> TestResult<()> {
    let capacities = format!(
        r#"{{"brokerCapacities": [{{"brokerId": 1, "capacity": {{"DISK": {{"{first}": "1000", "{second}": "5"}}}}}}]}}"#
    );
    let file = cluster.write_file("capacity.json", &capacities)?;
    let file = file.display().to_string();
    let before = bytes_by_disk(cluster)?;
    // The balancer creates the topic for its history at any full hour.
    let on_2 = || {
        let all = partitions_on(cluster, 2, 1)?.into_iter();
        TestResult::Ok(all.filter(|it| it.starts_with("orders")).collect::<Vec<_>>())
    };
    let others = on_2()?;

    let own = format!("capacity.config.file={file}\nquorate.balancer.measure.interval.ms=2000\n");
    let balancer = Balancer::start(cluster, "relieving", &own)?;
    let disk = format!("1:{second}");
    // 2.05 MB, and each partition has 2 MB.
    let limited = ["--relieve", &disk, "--max-data", "0.002", "--capacity", &file];
    let task = start_task(cluster, &limited)?;
    await_completed(cluster, &task, TIME)?;
    let moved = before[second] - bytes_by_disk(cluster)?[second];
    ensure!((1_900_000..2_200_000).contains(&moved), "{moved} bytes were moved");
    balancer.stop()?;

    let healing = format!(
        "{own}self.healing.full.disk.enabled=true\nfull.disk.self.healing.threshold.ms=1000\n"
    );
    let balancer = Balancer::start(cluster, "healing", &healing)?;
    let relieved = wait_for("the disk has room", TIME, || {
        let used = bytes_by_disk(cluster)?[second];
        ensure!(used < 4 * 1024 * 1024, "{used} of 5 MB are used");
        Ok(())
    });
    relieved.map_err(|it| Failure(format!("{it}\n{}", balancer.log())))?;
    ensure!(on_2()? == others, "replicas of other brokers moved");
    balancer.stop()
}

/// Formats a second directory like the first one, but with its own id.
fn format_second(first: &str, second: &str) -> TestResult<()> {
    let fault = |error: std::io::Error| Failure(format!("{second}: {error}"));
    let file = std::fs::read_to_string(format!("{first}/meta.properties")).map_err(fault)?;
    let id = format!("directory.id={}", Uuid::from_u128(0x4000_8000_0000_0000_0001));
    let line = |line: &str| match line.starts_with("directory.id=") {
        true => format!("{id}\n"),
        false => format!("{line}\n"),
    };
    std::fs::create_dir(second).map_err(fault)?;
    let text: String = file.lines().map(line).collect();
    std::fs::write(format!("{second}/meta.properties"), text).map_err(fault)
}

/// The size of the topic's data in each log directory of broker 1. Kafka creates `__transaction_state` when it is first needed,
/// and may put some of its partitions on the disk that is being emptied.
fn bytes_by_disk(cluster: &Cluster) -> TestResult<BTreeMap<String, u64>> {
    let mut brokers = Brokers::connect(vec![cluster.brokers[&1].address()], Options::default())?;
    let mut found = BTreeMap::new();
    for disk in brokers.log_dirs(NodeId(1))? {
        let topic = disk.topics.iter().filter(|it| it.name == "orders");
        let partitions = topic.flat_map(|it| &it.partitions);
        let bytes = partitions.map(|it| u64::try_from(it.partition_size).unwrap_or(0)).sum();
        found.insert(disk.log_dir.to_string(), bytes);
    }
    Ok(found)
}
