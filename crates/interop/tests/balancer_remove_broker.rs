//! A race with Strimzi's operator, which Cruise Control loses: brokers are emptied and deleted, the balancer restarts,
//! and the operator requests the status of its task. Runs with Kafka's brokers.

use crate::balancer::{
    Balancer, Traffic, await_empty, await_throttles, brokers, create_filled, moving, partitions_on,
    throttles, with_cordon,
};
use crate::browser;
use crate::browser::Page;
use quorate_client::records::FetchOptions;
use quorate_interop::{
    Cluster, DEADLINE, KafkaVersion, TestResult, Tool, WorkDir, ensure, wait_for,
};
use quorate_operations::{OPERATIONS_TOPIC, Record};
use std::time::{Duration, Instant};

/// The balancer knows nothing about the load when it starts.
const FIRST_PLAN: Duration = Duration::from_secs(60);

/// The request of Strimzi's operator, with or without `dryrun`.
fn remove_broker_4(dryrun: bool) -> String {
    format!(
        "POST remove_broker?json=true&dryrun={dryrun}&verbose=true&skip_hard_goal_check=false\
         &replication_throttle=50000000&brokerid=4"
    )
}

fn check_note_of_unclean_elections(cluster: &Cluster, balancer: &Balancer) -> TestResult<()> {
    let topic = ["--entity-type", "topics", "--entity-name", "orders", "--alter"];
    let change = ["--add-config", "unclean.leader.election.enable=true"];
    cluster.tool(Tool::Configs, &[&topic[..], &change].concat())?.ok()?;
    wait_for("a plan names the topic that allows unclean elections", DEADLINE, || {
        let plan = balancer.request(&remove_broker_4(true))?;
        let notes = plan.body["summary"]["notes"].to_string();
        ensure!(notes.contains("allow unclean elections: orders."), "{plan:?}");
        Ok(())
    })
}

#[test]
fn removal_stays_completed_when_its_broker_is_gone() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-remove").brokers(4, KafkaVersion::V4_4_0).start()?;
    create_filled(&cluster, "orders", 12, 3, 1_000_000)?;
    create_filled(&cluster, "ledger", 6, 3, 0)?;
    let traffic = Traffic::start(&cluster, "ledger", 6)?;
    let started = Instant::now();
    let mut balancer = Balancer::start(&cluster, "balancer", "")?;
    balancer.await_api()?;
    let before = partitions_on(&cluster, 4, 1)?;
    ensure!(!before.is_empty(), "broker 4 has nothing to move");

    let proposal = balancer.run(&remove_broker_4(true))?;
    balancer.await_completed(&proposal, DEADLINE)?;
    println!("the first plan was there {} ms after the start", started.elapsed().as_millis());
    ensure!(started.elapsed() < FIRST_PLAN, "the first plan took {:?}", started.elapsed());
    ensure!(moving(&cluster, 1)? == 0, "a proposal moves something");
    check_note_of_unclean_elections(&cluster, &balancer)?;
    let task = balancer.run(&remove_broker_4(false))?;
    balancer.await_completed(&task, Duration::from_secs(300))?;
    // The controller responds to this. The brokers' own metadata may be older than what the balancer has seen.
    ensure!(moving(&cluster, 1)? == 0, "something still moves");
    await_empty(&cluster, 4)?;
    await_throttles(&cluster, &[1, 2, 3, 4], &with_cordon(&[], 4))?;
    // A plan directly after much data has moved.
    // A fast machine gets here before the second sample of the load.
    wait_for("a plan states for how long the load was measured", DEADLINE, || {
        let plan = balancer.request("POST rebalance?json=true&dryrun=true")?;
        ensure!(plan.status == 200 && plan.body["summary"].is_object(), "{plan:?}");
        let notes = plan.body["summary"]["notes"].to_string();
        ensure!(notes.contains("The load was measured"), "{notes}");
        Ok(())
    })?;
    let records = traffic.finish(&cluster)?;
    ensure!(records > 100, "only {records} records were written meanwhile");

    create_filled(&cluster, "later", 8, 3, 0)?;
    ensure!(partitions_on(&cluster, 4, 1)?.is_empty(), "the drained broker has got a new topic");

    cluster.broker(4).kill();
    let deleted = cluster.brokers.remove_entry(&4);
    balancer.kill();
    balancer.restart()?;
    balancer.await_api()?;
    let status = balancer.status(&task)?;
    ensure!(status.as_deref() == Some("Completed"), "the old task is {status:?}");
    let again = balancer.run(&remove_broker_4(false))?;
    balancer.await_completed(&again, DEADLINE)?;
    let shown = balancer.balance(&["run", "--remove", "4"])?;
    ensure!(shown.ends_with("completed\n"), "{shown}");
    let shown = balancer.balance(&["status"])?;
    ensure!(shown.contains(&task) && shown.contains("Completed"), "{shown}");
    console_shows_cluster_and_plan(&balancer)?;

    // A new broker gets the id while no balancer runs. The old one was never unregistered.
    balancer.kill();
    cluster.brokers.extend(deleted);
    cluster.replace_disk(4)?;
    cluster.start_all()?;
    balancer.restart()?;
    // The next look at the cluster is a minute after the first one.
    wait_for("the new broker has no cordon", 2 * DEADLINE, || {
        let set = throttles(&cluster, &[4])?;
        ensure!(set.is_empty(), "{set:?}\n{}", balancer.log());
        Ok(())
    })?;
    wait_for("the records have the epochs of two owners", DEADLINE, || {
        let epochs = epochs(&cluster)?;
        ensure!(epochs.is_sorted() && epochs.first() < epochs.last(), "{epochs:?}");
        Ok(())
    })?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// The epochs in the records of operations, in the order of the topic.
fn epochs(cluster: &Cluster) -> TestResult<Vec<i16>> {
    let partition = (OPERATIONS_TOPIC.to_owned(), 0);
    let fetched = brokers(cluster)?.fetch(&partition, 0, &FetchOptions::default())?;
    let epochs = fetched.records.iter().filter_map(|it| {
        match Record::decode(it.key.as_deref()?, it.value.as_deref()) {
            Record::Operation(_, operation) => Some(operation.epoch),
            _ => None,
        }
    });
    Ok(epochs.collect())
}

/// The address of the page contains a request, so the page also shows its plan.
fn console_shows_cluster_and_plan(balancer: &Balancer) -> TestResult<()> {
    if !browser::is_installed() {
        return Ok(());
    }
    let mut work = WorkDir::new("balancer-console")?;
    wait_for("the console shows everything", DEADLINE, || {
        let page =
            Page::open(&format!("http://{}/console#rebalance", balancer.address()), work.path())?;
        page.shows("nothing moves")?;
        page.shows("remove_broker?")?;
        page.shows("completed")?;
        page.shows("alive")?;
        page.shows("Brokers [4] were removed")?;
        page.shows("Score: ")?;
        ensure!(page.updates >= 2, "it updated itself {} times", page.updates);
        Ok(())
    })?;
    work.succeeded();
    Ok(())
}
