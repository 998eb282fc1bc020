//! Brokers whose settings keep transactions from working. The balancer names the setting, and works after the brokers are
//! configured as its message says.

use crate::balancer::Balancer;
use crate::balancer_failures::wait_until_fenced;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{Cluster, DEADLINE, KafkaVersion, TestResult, ensure, wait_for};
use quorate_operations::OPERATIONS_TOPIC;

const SETTING: &str = "transaction.state.log.num.partitions";
const REPLICAS: &str = "transaction.state.log.replication.factor";

/// Kafka cannot create `__transaction_state` with three replicas on two brokers. The balancer plans, but moves nothing.
#[test]
fn balancer_only_plans_while_kafka_has_no_transactions() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-no-transactions").brokers(2, KafkaVersion::V4_4_0).format()?;
    for broker in cluster.brokers.values() {
        broker.set_property(REPLICAS, "3")?;
    }
    cluster.start_all()?;
    let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
    admin.create_topic(NewTopic::assigned("orders", vec![vec![1]; 6]))?;
    let balancer = Balancer::start(&cluster, "balancer", "")?;
    wait_for("the balancer says why it waits", DEADLINE * 2, || {
        let log = balancer.log();
        let names_it = log.contains("2 are running") && log.contains(REPLICAS);
        ensure!(names_it, "{log}");
        Ok(())
    })?;
    balancer.await_api()?;
    wait_for("the balancer has a plan", DEADLINE, || {
        let plan = balancer.request("POST add_broker?json=true&dryrun=true&brokerid=2")?;
        let moves = plan.body["summary"]["numReplicaMovements"].as_u64();
        ensure!(plan.status == 200 && moves.is_some_and(|it| it > 0), "{plan:?}");
        Ok(())
    })?;
    let run = balancer.request("POST add_broker?json=true&dryrun=false&brokerid=2")?;
    ensure!(run.status == 500 && run.body.to_string().contains(REPLICAS), "{run:?}");
    let topic = cluster.topic(1, "orders")?;
    ensure!(topic.partitions.iter().all(|it| it.replicas == [1]), "{topic:?}");
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// A broker of a new cluster registers, and is fenced until it has read the metadata.
#[test]
fn balancers_topic_gets_a_replica_on_a_broker_that_does_not_run_yet() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-early").brokers(2, KafkaVersion::V4_4_0).start()?;
    cluster.broker(2).stop(DEADLINE)?;
    wait_until_fenced(&cluster, 2)?;
    let balancer = Balancer::start(&cluster, "balancer", "")?;
    cluster.await_topic(1, OPERATIONS_TOPIC, "has two replicas", DEADLINE, |it| {
        it.partitions.first().is_some_and(|it| it.replicas == [1, 2])
    })?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

#[test]
fn balancer_names_setting_that_brokers_disagree_about() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-disagreement").brokers(2, KafkaVersion::V4_4_0).format()?;
    cluster.broker(2).set_property(SETTING, "7")?;
    cluster.start_all()?;
    // Broker 1 names broker 2 as the coordinator, and broker 2 expects another partition for the balancer's id.
    Admin::connect(&cluster.brokers[&1].address())?.create_topic(NewTopic::assigned(
        "__transaction_state",
        vec![vec![1, 2], vec![2, 1], vec![1, 2]],
    ))?;
    let balancer = Balancer::start(&cluster, "balancer", "")?;
    wait_for("the balancer says why it waits", DEADLINE, || {
        let log = balancer.log();
        let names_both =
            log.contains(&format!("{SETTING} is 3 on brokers [1] and 7 on brokers [2]"));
        ensure!(names_both && log.contains("Set it to 3"), "{log}");
        Ok(())
    })?;
    cluster.broker(2).stop(DEADLINE)?;
    cluster.broker(2).set_property(SETTING, "3")?;
    cluster.start_all()?;
    wait_for("the balancer works", DEADLINE, || {
        ensure!(balancer.log().contains("now moves data"), "{}", balancer.log());
        Ok(())
    })?;
    deleted_topic_is_created_again(&cluster, &balancer)?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// The process's state is invalid then, so a new one begins.
fn deleted_topic_is_created_again(cluster: &Cluster, balancer: &Balancer) -> TestResult<()> {
    let propose = || balancer.run("POST rebalance?json=true&dryrun=true");
    let old = wait_for("the balancer has a plan", DEADLINE, propose)?;
    Admin::connect(&cluster.brokers[&1].address())?.delete_topic(OPERATIONS_TOPIC)?;
    wait_for("a new process responds", DEADLINE, || {
        ensure!(balancer.status(&old)?.is_none(), "it knows the old task\n{}", balancer.log());
        Ok(())
    })?;
    balancer.await_completed(&wait_for("it has a plan again", DEADLINE, propose)?, DEADLINE)
}
