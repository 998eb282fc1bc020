//! A cluster of 250 brokers: the first data moves within 5 seconds after the request.

use crate::balancer::{Balancer, moving};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Cluster, Controller, DEADLINE, Failure, KafkaVersion, ListeningBrokers, Replicas, TestResult,
    ensure, wait_for,
};
use std::time::{Duration, Instant};

/// The simulated brokers. The real ones hold the balancer's own topics.
const FIRST: i32 = 11;
const BROKERS: i32 = 250;
const TOPICS: i32 = 100;
/// With three replicas each, every broker has 120 replicas.
const PARTITIONS: i32 = 100;
const REMOVED: i32 = 10;
/// The goal is 5 s, and the test prints what it has measured. The rest is for slow machines.
const FIRST_MOVE: Duration = Duration::from_secs(15);

/// The replicas of each partition.
fn assignment(topic: i32) -> Vec<Vec<i32>> {
    let broker = |number: i32| FIRST + number.rem_euclid(BROKERS);
    let replicas = |partition: i32| {
        let first = topic * PARTITIONS + partition;
        vec![broker(first), broker(first + 83), broker(first + 167)]
    };
    (0..PARTITIONS).map(replicas).collect()
}

fn name(topic: i32) -> String {
    format!("topic-{topic}")
}

fn replicas_of(broker: i32) -> Replicas {
    let held = |topic: i32| {
        let partitions = (0..).zip(assignment(topic));
        partitions.filter(|(_, it)| it.contains(&broker)).map(|(it, _)| it).collect()
    };
    (0..TOPICS).map(|it| (name(it), held(it))).collect()
}

#[test]
fn first_move_begins_within_seconds() -> TestResult<()> {
    let starting = Instant::now();
    let cluster = Cluster::builder("balancer-large")
        .controller(Controller::Quorate)
        .brokers(3, KafkaVersion::V4_4_0)
        .start()?;
    // Most of the time goes to the real brokers, which share the processors. Their start shows how fast the machine is.
    let limit = FIRST_MOVE.max(2 * starting.elapsed());
    let controller = cluster.controller.address();
    let ids = FIRST..=FIRST + BROKERS - 1;
    let brokers = ListeningBrokers::start(&controller, cluster.cluster_id, ids, None, replicas_of)?;
    let mut admin = Admin::connect(&controller)?;
    // The simulated brokers cannot hold data.
    for (name, partitions) in [("__transaction_state", 3), ("__quorate_operations", 1)] {
        admin.create_topic(NewTopic {
            name: name.to_owned(),
            assignment: vec![vec![1, 2, 3]; partitions],
            configs: vec![("cleanup.policy".to_owned(), "compact".to_owned())],
            ..Default::default()
        })?;
    }
    for topic in 0..TOPICS {
        let assignment = assignment(topic);
        admin.create_topic(NewTopic::assigned(name(topic), assignment))?;
    }
    let balancer = Balancer::start(&cluster, "balancer", "")?;
    balancer.await_api()?;
    wait_for("the balancer moves data", DEADLINE, || {
        ensure!(balancer.log().contains("now moves data"), "{}", balancer.log());
        Ok(())
    })?;

    let removed: Vec<String> =
        (0..REMOVED).map(|it| (FIRST + BROKERS - 1 - it).to_string()).collect();
    let begin = Instant::now();
    balancer.run(&format!(
        "POST remove_broker?json=true&dryrun=false&replication_throttle=50000000&brokerid={}",
        removed.join(",")
    ))?;
    let responded = begin.elapsed();
    let moving = wait_for("something moves", DEADLINE, || {
        let moving = moving(&cluster, 1)?;
        ensure!(moving > 0, "nothing moves");
        Ok(moving)
    });
    let moving = moving.map_err(|it| Failure(format!("{it}\n{}", balancer.log())))?;
    let time = begin.elapsed();
    println!(
        "response after {} ms, first of {moving} moves after {} ms",
        responded.as_millis(),
        time.as_millis()
    );
    ensure!(time < limit, "the first move began after {} ms", time.as_millis());
    balancer.stop()?;
    drop(brokers);
    cluster.discard();
    Ok(())
}
