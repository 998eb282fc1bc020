//! A demoted broker leads nothing until it is added again: not after a restart, and no new partitions.

use crate::balancer;
use crate::balancer::{Balancer, await_completed, balance, create_filled};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{Cluster, DEADLINE, KafkaVersion, TestResult, ensure, wait_for};
use std::time::Duration;

#[test]
fn demoted_broker_leads_nothing_until_it_is_added() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-demote").brokers(3, KafkaVersion::V4_4_0).start()?;
    create_filled(&cluster, "orders", 9, 3, 0)?;
    let mut balancer =
        Balancer::start(&cluster, "balancer", "quorate.balancer.measure.interval.ms=2000\n")?;
    ensure!(led_by_2(&cluster, "orders")? > 0, "broker 2 leads nothing");
    let shown = balance(&cluster, &["run", "--demote", "2"])?;
    ensure!(shown.ends_with("completed\n"), "{shown}");
    await_no_leaders(&cluster, "orders", &balancer)?;

    // Nobody requests anything for the new topic.
    Admin::connect(&cluster.brokers[&1].address())?
        .create_topic(NewTopic::assigned("new", vec![vec![2, 1], vec![2, 3], vec![1, 2]]))?;
    await_no_leaders(&cluster, "new", &balancer)?;
    balancer.kill();
    cluster.broker(2).stop(DEADLINE)?;
    cluster.start_all()?;
    balancer.restart()?;
    Admin::connect(&cluster.brokers[&1].address())?
        .create_topic(NewTopic::assigned("newer", vec![vec![2, 1], vec![2, 3]]))?;
    for topic in ["newer", "new", "orders"] {
        await_no_leaders(&cluster, topic, &balancer)?;
    }

    let task = wait_for("the demotion ends", DEADLINE, || {
        balancer::start_task(&cluster, &["--add", "2"])
    })?;
    await_completed(&cluster, &task, Duration::from_secs(120))?;
    cluster.await_topic(1, "orders", "has a leader on broker 2", DEADLINE, |topic| {
        topic.partitions.iter().any(|it| it.leader == Some(2))
    })?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// How many partitions of a topic broker 2 leads, according to broker 1.
fn led_by_2(cluster: &Cluster, topic: &str) -> TestResult<usize> {
    let topic = cluster.topic(1, topic)?;
    Ok(topic.partitions.iter().filter(|it| it.leader == Some(2)).count())
}

fn await_no_leaders(cluster: &Cluster, topic: &str, balancer: &Balancer) -> TestResult<()> {
    wait_for(&format!("broker 2 leads nothing of {topic}"), DEADLINE, || {
        let led = led_by_2(cluster, topic)?;
        ensure!(led == 0, "it leads {led} partitions\n{}", balancer.log());
        Ok(())
    })
}
