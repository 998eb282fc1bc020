//! A drill with the situations that users of Cruise Control report, at the sizes that they report.

use crate::balancer::{
    Balancer, Traffic, await_empty, await_throttles, brokers, moving, partitions_on, progress,
    record, throttles, with_cordon,
};
use quorate_client::records::{Compression, Producer};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Cluster, DEADLINE, KafkaVersion, ListeningBrokers, Replicas, TestResult, Tool, ensure, wait_for,
};
use quorate_operations::OPERATIONS_TOPIC;

const BROKERS: [i32; 6] = [1, 2, 3, 4, 5, 6];
const HOT_PARTITIONS: i32 = 66;

#[test]
fn situations_of_users_end_well_at_full_size() -> TestResult<()> {
    let mut cluster = Cluster::builder("balancer-full-size")
        .brokers(6, KafkaVersion::V4_4_0)
        .broker_property("leader.replication.throttled.rate", "77000000")
        .start()?;
    networks_are_used_evenly(&cluster)?;
    large_drain_survives_kills(&mut cluster)?;
    cluster.discard();
    Ok(())
}

fn create(
    cluster: &Cluster,
    name: &str,
    assignment: Vec<Vec<i32>>,
    configs: &[(&str, &str)],
) -> TestResult<()> {
    let configs =
        configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let topic = NewTopic { name: name.to_owned(), assignment, configs, ..Default::default() };
    Ok(Admin::connect(&cluster.controller.address())?.create_topic(topic)?)
}

/// The setting for a file with these capacities. Broker -1 stands for all others.
fn capacities(cluster: &Cluster, all: &[(i32, &str)]) -> TestResult<String> {
    let entry = |(id, capacity): &(i32, &str)| {
        format!(r#"{{"brokerId": {id}, "capacity": {{{capacity}}}}}"#)
    };
    let entries: Vec<String> = all.iter().map(entry).collect();
    let text = format!(r#"{{"brokerCapacities": [{}]}}"#, entries.join(", "));
    Ok(format!("capacity.config.file={}\n", cluster.write_file("capacity.json", &text)?.display()))
}

/// B15: brokers 4 to 6 have 10 Gbit/s. The others have 1 Gbit/s, and lead all partitions of the hot topic.
fn networks_are_used_evenly(cluster: &Cluster) -> TestResult<()> {
    let assignment = (0..HOT_PARTITIONS).map(|it| vec![1 + it % 3, 1 + (it + 1) % 3]).collect();
    create(cluster, "hot", assignment, &[])?;
    cluster.await_topic(1, "hot", "has leaders", DEADLINE, |it| it.isr_is(2))?;
    let traffic = Traffic::of_size(cluster, "hot", HOT_PARTITIONS, 2000)?;
    let (slow, fast) =
        (r#""NW_IN": 125000, "NW_OUT": 125000"#, r#""NW_IN": 1250000, "NW_OUT": 1250000"#);
    // As if the cluster had grown from one broker.
    let own = [("cleanup.policy", "compact"), ("min.insync.replicas", "1")];
    create(cluster, OPERATIONS_TOPIC, vec![vec![1]], &own)?;
    let settings = capacities(cluster, &[(-1, fast), (1, slow), (2, slow), (3, slow)])?;
    let balancer = Balancer::start(cluster, "networks", &settings)?;
    wait_for("the load is measured", DEADLINE, || {
        let state = balancer.request("GET state?json=true&substates=monitor")?.body;
        ensure!(state["MonitorState"]["monitoringCoveragePct"] == 100.0, "{state}");
        Ok(())
    })?;
    let task = balancer.run("POST rebalance?json=true&dryrun=false")?;
    balancer.await_completed(&task, 5 * DEADLINE)?;
    wait_for("each broker has the share of its network", DEADLINE, || {
        let partitions = cluster.topic(1, "hot")?.partitions;
        let replicas =
            BROKERS.map(|id| partitions.iter().filter(|it| it.replicas.contains(&id)).count());
        let leaders =
            BROKERS.map(|id| partitions.iter().filter(|it| it.leader == Some(id)).count());
        // All partitions have about the same traffic.
        let is_shared = |counts: [usize; 6], of_slow: usize| {
            counts[..3].iter().all(|it| it.abs_diff(of_slow) <= 1)
                && counts[3..].iter().all(|it| it.abs_diff(10 * of_slow) <= 2 * of_slow)
        };
        let shares = format!("replicas {replicas:?}, leaders {leaders:?}");
        ensure!(is_shared(replicas, 4) && is_shared(leaders, 2), "{shares}");
        println!("B15: {shares}");
        Ok(())
    })?;
    wait_for("the balancer's topic has three replicas, and needs two", DEADLINE, || {
        let arguments =
            ["--entity-type", "topics", "--entity-name", OPERATIONS_TOPIC, "--describe"];
        let shown = cluster.tool(Tool::Configs, &arguments)?.ok()?.out;
        ensure!(shown.contains("  min.insync.replicas=2 "), "{shown}");
        Ok(())
    })?;
    traffic.finish(cluster)?;
    balancer.stop()
}

/// B1 and B3: broker 6 has 520 partitions of 26 topics with old lists of throttled replicas. There is a default rate for the
/// cluster, and another one in the brokers' files.
fn large_drain_survives_kills(cluster: &mut Cluster) -> TestResult<()> {
    let old_lists = [
        ("leader.replication.throttled.replicas", "0:1,1:2"),
        ("follower.replication.throttled.replicas", "2:3"),
    ];
    let topics: Vec<String> = (0..26).map(|it| format!("topic-{it}")).collect();
    let mut producer = Producer::new(brokers(cluster)?, Compression::None);
    for topic in &topics {
        create(cluster, topic, (0..20).map(|it| vec![1 + it % 5, 6]).collect(), &old_lists)?;
        for partition in 0..20 {
            wait_for("the new topic takes records", DEADLINE, || {
                Ok(producer.send(&(topic.clone(), partition), &[record(vec![7; 20_000])])?)
            })?;
        }
    }
    let default = "follower.replication.throttled.rate=99000000";
    let arguments =
        ["--entity-type", "brokers", "--entity-default", "--alter", "--add-config", default];
    cluster.tool(Tool::Configs, &arguments)?.ok()?;
    let before = wait_for("all brokers know the throttles", DEADLINE, || {
        let before = throttles(cluster, &BROKERS)?;
        ensure!(before.len() == 2 * topics.len() + BROKERS.len(), "{before:?}");
        Ok(before)
    })?;

    let mut balancer = Balancer::start(cluster, "drain", "")?;
    balancer.await_api()?;
    let mut on_drained = partitions_on(cluster, 6, 1)?;
    let task = balancer.run(
        "POST remove_broker?json=true&dryrun=false&brokerid=6&replication_throttle=50000000&concurrent_partition_movements_per_broker=30",
    )?;
    let mut finished = 0;
    for percent in [40, 60, 100] {
        let fault = wait_for(&format!("{percent} % are done"), 10 * DEADLINE, || {
            let left = partitions_on(cluster, 6, 1)?;
            if let Some(new) = left.iter().find(|it| !on_drained.contains(it)) {
                return Ok(Some(format!("broker 6 got {new}")));
            }
            on_drained = left;
            if balancer.status(&task)?.as_deref() != Some("InExecution") {
                return Ok((percent < 100).then(|| "it has ended before all kills".to_owned()));
            }
            let (now, all) = progress(&balancer)?.unwrap_or((finished, u64::MAX / 100));
            if now < finished {
                return Ok(Some(format!("the progress fell from {finished} to {now}")));
            }
            finished = now;
            ensure!(now * 100 >= all * percent, "{now} of {all} are done");
            println!("B1: {now} of {all} partitions are done");
            Ok(None)
        })?;
        ensure!(fault.is_none(), "{fault:?}\n{}", balancer.log());
        match percent {
            40 => {
                balancer.kill();
                balancer.restart()?;
            }
            60 => {
                cluster.controller.kill();
                cluster.start_all()?;
            }
            _ => {}
        }
    }
    balancer.await_completed(&task, DEADLINE)?;
    await_empty(cluster, 6)?;
    await_throttles(cluster, &BROKERS, &with_cordon(&before, 6))?;
    restarting_broker_keeps_its_replicas(cluster, &balancer)?;
    balancer.stop()
}

fn restarting_broker_keeps_its_replicas(
    cluster: &mut Cluster,
    balancer: &Balancer,
) -> TestResult<()> {
    cluster.broker(5).kill();
    let plan = wait_for("a plan knows that broker 5 is not running", DEADLINE, || {
        let plan = balancer.request("POST rebalance?json=true&dryrun=true")?.body;
        let notes = plan["summary"]["notes"].to_string();
        ensure!(notes.contains("[5] are not running"), "{notes}");
        Ok(plan)
    })?;
    let [before, after] = ["loadBeforeOptimization", "loadAfterOptimization"]
        .map(|it| plan[it]["brokers"][4]["Replicas"].as_u64());
    ensure!(
        before > Some(100) && before == after,
        "broker 5 has {before:?} replicas, and then {after:?}"
    );
    Ok(())
}

/// B10: each data centre has twelve brokers. Three brokers in the first are real, and have only the balancer's topics.
#[test]
fn data_centre_that_does_not_fit_is_not_removed() -> TestResult<()> {
    let cluster = Cluster::builder("balancer-centres")
        .brokers(3, KafkaVersion::V4_4_0)
        .broker_property("broker.rack", "east")
        .broker_property("transaction.state.log.num.partitions", "3")
        .start()?;
    let balancer =
        Balancer::start(&cluster, "centres", &capacities(&cluster, &[(-1, r#""DISK": 100000"#)])?)?;
    wait_for("the balancer has its topics", DEADLINE, || {
        ensure!(balancer.log().contains("now moves data"), "{}", balancer.log());
        Ok(())
    })?;
    // Brokers 4 to 24 have 60 replicas of 1,024 MB each. Plans use 80,000 MB of a disk. Each partition keeps a
    // replica in the west, and these need six brokers.
    let assignment: Vec<Vec<i32>> =
        (0..420).map(|it| [0, 7, 14].map(|at| 4 + (it + at) % 21).to_vec()).collect();
    let replicas = |broker: i32| {
        let held = (0..).zip(&assignment).filter(|(_, it)| it.contains(&broker));
        Replicas::from([("orders".to_owned(), held.map(|(it, _)| it).collect())])
    };
    let (controller, id) = (cluster.controller.address(), cluster.cluster_id);
    let east = ListeningBrokers::start(&controller, id, 4..=12, Some("east"), replicas)?;
    let west = ListeningBrokers::start(&controller, id, 13..=24, Some("west"), replicas)?;
    create(&cluster, "orders", assignment.clone(), &[])?;
    for broker in 1..=3 {
        cluster.await_topic(broker, "orders", "has leaders", DEADLINE, |it| it.isr_is(3))?;
    }

    let remove = |ids: &str, dryrun: bool| {
        balancer.request(&format!("POST remove_broker?json=true&dryrun={dryrun}&brokerid={ids}"))
    };
    let all: Vec<String> = (13..=24).map(|it| it.to_string()).collect();
    let refused = remove(&all.join(","), false)?;
    let why = refused.body["errorMessage"].as_str().unwrap_or_default();
    println!("B10: {why}");
    ensure!(refused.status == 500 && why.contains("322.5 GB too little"), "{refused:?}");
    ensure!(moving(&cluster, 1)? == 0, "something moves");
    let fits = why.split("This would work: only ").nth(1).unwrap_or_default();
    let fits: Vec<&str> =
        fits.split(|it: char| !it.is_ascii_digit()).filter(|it| !it.is_empty()).collect();
    let plan = remove(&fits.join(","), true)?;
    ensure!(fits.len() == 6 && plan.status == 200, "{fits:?}: {plan:?}");
    balancer.stop()?;
    drop((east, west));
    cluster.discard();
    Ok(())
}
