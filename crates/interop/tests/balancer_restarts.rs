//! The balancer's operations continue after its processes, the controller and brokers are killed or frozen at any time.
//! Throttles of other administrators stay.

use crate::balancer::{
    Balancer, Traffic, await_completed, await_empty, await_throttles, balance, create_filled,
    moving, partitions_on, start_task, task_status, throttles, with_cordon,
};
use quorate_interop::{Cluster, DEADLINE, KafkaVersion, TestResult, Tool, ensure, wait_for};
use quorate_operations::OPERATIONS_TOPIC;
use std::time::Duration;

/// So slow that it cannot complete before it was killed a few times.
const REMOVE: [&str; 4] = ["--remove", "4", "--throttle", "1"];
const ADD: [&str; 4] = ["--add", "4", "--throttle", "3"];
/// Makes many small steps, and lets a new balancer take over quickly.
const SLOWLY: &str = "num.concurrent.partition.movements.per.broker=2\nquorate.balancer.take.over.ms=5000\n\
     quorate.balancer.send.limit.ms=3000\n";
/// How long a new balancer waits after its start before it continues an interrupted operation. First it waits until the
/// old one is certainly dead, then until none of the old one's requests can still arrive.
const TAKE_OVER: Duration = Duration::from_secs(7);
const DEFAULT_RATE: &str = "leader.replication.throttled.rate=99000000";
const OWN_RATE: &str = "follower.replication.throttled.rate=88000000";
/// Somebody forgot to remove these lists.
const OLD_LIST: &str = "leader.replication.throttled.replicas=[0:1,1:2]";

#[test]
fn operations_survive_killed_and_frozen_balancers() -> TestResult<()> {
    let mut cluster = Cluster::builder("balancer-kills")
        .brokers(4, KafkaVersion::V4_4_0)
        .broker_property("leader.replication.throttled.rate", "77000000")
        .start()?;
    create_filled(&cluster, "orders", 16, 3, 5_000_000)?;
    create_filled(&cluster, "ledger", 6, 3, 0)?;
    for (entity, value) in [
        (["--entity-type", "brokers", "--entity-default"].as_slice(), DEFAULT_RATE),
        (&["--entity-type", "brokers", "--entity-name", "1"], OWN_RATE),
        (&["--entity-type", "topics", "--entity-name", "ledger"], OLD_LIST),
    ] {
        cluster
            .tool(Tool::Configs, &[entity, &["--alter", "--add-config", value]].concat())?
            .ok()?;
    }
    let before = wait_for("all brokers know the throttles", DEADLINE, || {
        let before = throttles(&cluster, &[1, 2, 3, 4])?;
        // The default counts for each broker.
        ensure!(before.len() == 6, "{before:?}");
        Ok(before)
    })?;
    let traffic = Traffic::start(&cluster, "ledger", 6)?;

    killed_again_and_again(&mut cluster)?;
    await_throttles(&cluster, &[1, 2, 3, 4], &with_cordon(&before, 4))?;
    frozen_while_another_takes_over(&cluster)?;
    await_throttles(&cluster, &[1, 2, 3, 4], &before)?;

    let records = traffic.finish(&cluster)?;
    ensure!(records > 100, "only {records} records were written meanwhile");
    cluster.discard();
    Ok(())
}

#[test]
fn topic_of_the_tasks_is_compacted_whoever_has_created_it() -> TestResult<()> {
    let cluster = Cluster::builder("balancer-policy").brokers(1, KafkaVersion::V4_4_0).start()?;
    create_filled(&cluster, OPERATIONS_TOPIC, 1, 1, 0)?;
    let balancer = Balancer::start(&cluster, "policy", "")?;
    wait_for("the topic is compacted", DEADLINE, || {
        ensure!(balancer.log().contains("has set it to compact"), "{}", balancer.log());
        let topic = ["--entity-type", "topics", "--entity-name", OPERATIONS_TOPIC, "--describe"];
        let shown = cluster.tool(Tool::Configs, &topic)?.ok()?.out;
        ensure!(shown.contains("  cleanup.policy=compact "), "{shown}");
        Ok(())
    })?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// Each balancer runs a little longer than the one before, so that it is killed at different steps. The controller and a
/// broker that receives replicas die with some of them.
fn killed_again_and_again(cluster: &mut Cluster) -> TestResult<()> {
    let mut balancer = Balancer::start(cluster, "killed", SLOWLY)?;
    let task = start_task(cluster, &REMOVE)?;
    let (mut finished, mut lives) = (0, 0);
    let mut on_removed = partitions_on(cluster, 4, 1)?;
    loop {
        let status = balance(cluster, &["status"])?;
        let now = finished_partitions(&status);
        ensure!(now.is_none_or(|now| now >= finished), "progress fell from {finished}: {status}");
        finished = finished.max(now.unwrap_or(0));
        match task_status(cluster, &task)?.as_str() {
            "executing" => {}
            "completed" => break,
            other => ensure!(false, "task {task} is {other:?}\n{status}\n{}", balancer.log()),
        }
        balancer.kill();
        match lives % 3 {
            0 => cluster.controller.kill(),
            1 => cluster.broker(1).kill(),
            _ => {}
        }
        balancer.restart()?;
        cluster.start_all()?;
        let left = partitions_on(cluster, 4, 1)?;
        let is_old = |it: &String| on_removed.contains(it) || it.starts_with("__");
        ensure!(left.iter().all(is_old), "broker 4 got a replica: {on_removed:?}, then {left:?}");
        on_removed = left;
        lives += 1;
        ensure!(lives < 100, "it never completes\n{status}\n{}", balancer.log());
        std::thread::sleep(TAKE_OVER + Duration::from_millis(500 * lives));
    }
    ensure!(lives > 2, "it completed before it was killed: {lives}");
    await_empty(cluster, 4)?;
    balancer.stop()
}

/// Parses a line such as `[###---] 3 of 20 MB, 2 of 9 partitions (...)`.
fn finished_partitions(status: &str) -> Option<u64> {
    let (_, rest) = status.lines().next()?.split_once(" MB, ")?;
    rest.split(' ').next()?.parse().ok()
}

/// The new balancer completes the operation. Requests that the frozen process had prepared never reach Kafka.
fn frozen_while_another_takes_over(cluster: &Cluster) -> TestResult<()> {
    let first = Balancer::start(cluster, "frozen", SLOWLY)?;
    let task = start_task(cluster, &ADD)?;
    wait_for("the first balancer moves something", DEADLINE, || {
        ensure!(moving(cluster, 1)? > 0, "nothing moves\n{}", first.log());
        Ok(())
    })?;
    first.signal_worker("-STOP")?;
    let second = Balancer::start(cluster, "successor", SLOWLY)?;
    await_completed(cluster, &task, Duration::from_secs(300))?;
    let on_it = of_clients(cluster)?;
    ensure!(!on_it.is_empty(), "broker 4 has got nothing");
    // If the frozen process's timer has expired, it is already dead, and its parent has started a new one.
    first.signal_worker("-CONT")?;
    // Either process may have been the successor. The thawed one must know the result.
    first.await_completed(&task, DEADLINE)?;
    second.await_completed(&task, DEADLINE)?;
    ensure!(moving(cluster, 1)? == 0, "something moves after the end");
    ensure!(of_clients(cluster)? == on_it, "replicas moved after the end");
    first.stop()?;
    second.stop()
}

/// The partitions on broker 4, without those of internal topics: the balancer creates its history at any full hour.
fn of_clients(cluster: &Cluster) -> TestResult<Vec<String>> {
    wait_for("broker 1 knows the end of all moves", DEADLINE, || {
        for topic in ["orders", "ledger"] {
            let partitions = cluster.topic(1, topic)?.partitions;
            ensure!(partitions.iter().all(|it| it.replicas.len() == 3), "{partitions:?}");
        }
        let mut all = partitions_on(cluster, 4, 1)?;
        all.retain(|it| !it.starts_with("__"));
        all.sort_unstable();
        Ok(all)
    })
}
