//! The balancer while brokers are frozen or dead.

use crate::balancer;
use crate::balancer::{
    Balancer, await_completed, await_empty, await_throttles, create_filled, moving, partitions_on,
    start_task, task_status, throttles, with_cordon,
};
use quorate_client::Admin;
use quorate_interop::{
    Cluster, Controller, DEADLINE, Failure, KafkaVersion, Signal, TestResult, ensure, wait_for,
};
use std::time::{Duration, Instant};

/// How long reassignments of an operation may continue after `stop`. It is 10 s; the rest is for slow machines.
const STOP_TIME: Duration = Duration::from_secs(20);
/// A frozen broker is fenced after this time. Until then, Kafka cannot acknowledge writes to partitions with a replica on it.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
const OPERATIONS_TOPIC: &str = "__quorate_operations";

#[test]
fn frozen_and_dead_brokers_block_nothing() -> TestResult<()> {
    let session = SESSION_TIMEOUT.as_millis().to_string();
    let mut cluster = Cluster::builder("balancer-failures")
        .controller(Controller::Quorate)
        .controller_property("broker.session.timeout.ms", &session)
        // Killed brokers are fenced at once.
        .controller_property("quorate.fast.fencing", "on")
        .brokers(4, KafkaVersion::V4_4_0)
        .start()?;
    create_filled(&cluster, "orders", 12, 2, 5_000_000)?;
    let balancer = Balancer::start(&cluster, "balancer", "quorate.balancer.dead.broker.ms=3000")?;
    balancer.await_api()?;
    let with_log = |it: Failure| Failure(format!("{it}\n{}", balancer.log()));

    // Through the REST API of the process that moves data, and through Kafka from a new process.
    let by_api = || balancer.balance(&["stop"]);
    let brokers = cluster.bootstrap();
    let by_kafka = || balancer::quorate(&["balance", "stop", "--bootstrap-server", &brokers]);
    stop_works_next_to_a_frozen_broker(&mut cluster, &by_api).map_err(with_log)?;
    stop_works_next_to_a_frozen_broker(&mut cluster, &by_kafka).map_err(with_log)?;
    dead_broker_is_replaced(&mut cluster).map_err(with_log)?;
    dead_target_is_replaced(&mut cluster).map_err(with_log)?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// The frozen broker leads the balancer's own topic.
fn stop_works_next_to_a_frozen_broker(
    cluster: &mut Cluster,
    stop: &(impl Fn() -> TestResult<String> + Sync),
) -> TestResult<()> {
    // At this rate, one replica takes half a minute. So some are left for the second call.
    let task = start_task(cluster, &["--remove", "4", "--throttle", "0.2"])?;
    // The balancer's own topics move first.
    let frozen = wait_for("the topic moves", DEADLINE, || {
        let left = partitions_on(cluster, 4, 1)?;
        ensure!(left.iter().all(|it| it.starts_with("orders")), "{left:?}");
        ensure!(moving(cluster, 1)? > 0, "nothing moves");
        let set = throttles(cluster, &[4])?;
        ensure!(
            set.iter().any(|it| it == "4 cordoned.log.dirs=*"),
            "broker 4 is not cordoned: {set:?}"
        );
        let leader = cluster.topic(1, OPERATIONS_TOPIC)?.partitions[0].leader;
        leader.ok_or_else(|| Failure::new("the balancer's topic has no leader"))
    })?;
    let witness = if frozen == 1 { 2 } else { 1 };
    cluster.broker(frozen).signal(Signal::STOP)?;
    let stopped = Instant::now();
    std::thread::scope(|scope| {
        let stop = scope.spawn(stop);
        wait_for("nothing moves any more", SESSION_TIMEOUT / 2, || {
            let moving = moving(cluster, witness)?;
            ensure!(moving == 0, "{moving} partitions move");
            Ok(())
        })?;
        let time = stopped.elapsed();
        ensure!(time < STOP_TIME, "it took {} ms", time.as_millis());
        println!("nothing moved {} ms after the request", time.as_millis());
        cluster.broker(frozen).signal(Signal::CONT)?;
        let shown = stop.join().map_err(|_| Failure::new("the request panicked"))??;
        ensure!(shown.contains("were rolled back"), "{shown}");
        Ok(())
    })?;
    cluster.await_brokers()?;
    wait_for("all throttles are removed", DEADLINE, || {
        let throttles = throttles(cluster, &[1, 2, 3, 4])?;
        ensure!(throttles.is_empty(), "{throttles:?}");
        let status = task_status(cluster, &task)?;
        ensure!(status != "executing", "the task is {status}");
        Ok(())
    })?;
    Ok(())
}

pub fn wait_until_fenced(cluster: &Cluster, broker: i32) -> TestResult<()> {
    wait_for(&format!("broker {broker} is fenced"), DEADLINE, || {
        // The plan may be made from the metadata of any of them.
        for other in cluster.brokers.iter().filter(|(id, _)| **id != broker) {
            let running = Admin::connect(&other.1.address())?.metadata(None)?.brokers;
            ensure!(running.iter().all(|it| it.node_id != broker), "broker {} lists it", other.0);
        }
        Ok(())
    })
}

fn dead_broker_is_replaced(cluster: &mut Cluster) -> TestResult<()> {
    // After the freezes, broker 3 could be the only one with the data of a partition.
    cluster.await_topic(1, "orders", "has full ISRs", DEADLINE, |it| it.isr_is(2))?;
    cluster.broker(3).kill();
    wait_until_fenced(cluster, 3)?;
    let task = start_task(cluster, &["--fix-offline", "--throttle", "50"])?;
    await_completed(cluster, &task, Duration::from_secs(180))?;
    await_empty(cluster, 3)?;
    cluster.await_topic(1, "orders", "has full ISRs", DEADLINE, |it| it.isr_is(2))?;
    await_throttles(cluster, &[1, 2, 4], &[])
}

/// Broker 3 returns, and should get the replicas of broker 4. Then it stops permanently.
fn dead_target_is_replaced(cluster: &mut Cluster) -> TestResult<()> {
    cluster.start_all()?;
    wait_for("all brokers know that broker 3 runs", DEADLINE, || {
        for broker in cluster.brokers.values() {
            let running = Admin::connect(&broker.address())?.metadata(None)?.brokers;
            ensure!(running.len() == 4, "{running:?}");
        }
        Ok(())
    })?;
    let task = start_task(cluster, &["--remove", "4", "--throttle", "2"])?;
    // The balancer's own topics have three replicas, so they need broker 3. They move first.
    wait_for("the topic moves, or has moved", DEADLINE, || {
        let left = partitions_on(cluster, 4, 1)?;
        ensure!(left.iter().all(|it| it.starts_with("orders")), "{left:?}");
        ensure!(left.is_empty() || moving(cluster, 1)? > 0, "nothing moves");
        Ok(())
    })?;
    cluster.broker(3).kill();
    await_completed(cluster, &task, Duration::from_secs(120))?;
    ensure!(moving(cluster, 1)? == 0, "something still moves");
    await_empty(cluster, 4)?;
    await_throttles(cluster, &[1, 2, 4], &with_cordon(&[], 4))
}
