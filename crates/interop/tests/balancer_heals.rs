//! Self-healing with real brokers: nobody requests the repairs.

use crate::balancer::{
    Balancer, await_empty, await_throttles, create_filled, moving, partitions_on,
};
use quorate_balancer::Forecast;
use quorate_balancer_server::topic::HistoryTopic;
use quorate_client::Options;
use quorate_interop::{Cluster, DEADLINE, Failure, KafkaVersion, TestResult, ensure, wait_for};
use std::collections::BTreeSet;

/// The brokers that have no replicas at first.
const NEW: [i32; 3] = [4, 5, 6];

#[test]
fn dead_broker_is_replaced_and_new_ones_filled() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-heals").brokers(6, KafkaVersion::V4_4_0).format()?;
    let later: Vec<_> =
        [5, 6].into_iter().filter_map(|id| cluster.brokers.remove_entry(&id)).collect();
    cluster.start_all()?;
    create_filled(&cluster, "orders", 12, 2, 200_000)?;
    let healing = "self.healing.broker.failure.enabled=true\n\
                   broker.failure.self.healing.threshold.ms=2000\nquorate.balancer.dead.broker.ms=2000\n\
                   self.healing.empty.broker.enabled=true\nempty.broker.self.healing.threshold.ms=2000\n\
                   quorate.balancer.measure.interval.ms=2000\n";
    let mut balancer = Balancer::start(&cluster, "balancer", healing)?;
    balancer.await_api()?;
    ensure!(!partitions_on(&cluster, 4, 1)?.is_empty(), "broker 4 has nothing to lose");
    // A pause stops only the measurement of the load. It ends with the restart below.
    let paused = balancer.request("POST pause_sampling?json=true")?.body.to_string();
    ensure!(paused.contains("paused"), "{paused}");
    cluster.broker(4).kill();
    await_empty(&cluster, 4).map_err(|it| Failure(format!("{it}\n{}", balancer.log())))?;
    cluster.await_topic(1, "orders", "has full ISRs", DEADLINE, |it| it.isr_is(2))?;
    await_throttles(&cluster, &[1, 2, 3], &[])?;
    let tasks = balancer.request("GET user_tasks?json=true")?.body.to_string();
    ensure!(tasks.contains("for=broker_failure"), "{tasks}");
    cluster.brokers.extend(later);
    new_brokers_get_their_share(&mut cluster, &mut balancer)?;
    balancer.stop()?;
    load_history_is_kept_by_kafka(&cluster)?;
    cluster.discard();
    Ok(())
}

/// B11: brokers 5 and 6 join, and broker 4 returns without replicas, like a new one. The balancer restarts at the same time.
fn new_brokers_get_their_share(cluster: &mut Cluster, balancer: &mut Balancer) -> TestResult<()> {
    let replicas = |cluster: &Cluster| -> TestResult<Vec<BTreeSet<i32>>> {
        let partitions = cluster.topic(1, "orders")?.partitions;
        Ok(partitions.into_iter().map(|it| it.replicas.into_iter().collect()).collect())
    };
    let before = replicas(cluster)?;
    balancer.kill();
    cluster.start_all()?;
    balancer.restart()?;
    let filled = wait_for("the new brokers have their share", DEADLINE * 2, || {
        let now = replicas(cluster)?;
        let shares = NEW.map(|id| now.iter().filter(|it| it.contains(&id)).count());
        // A sixth of the 24 replicas is 4.
        let are_filled = shares.iter().all(|it| *it >= 3);
        ensure!(are_filled && moving(cluster, 1)? == 0, "they have {shares:?}");
        Ok(now)
    });
    let after = filled.map_err(|it| Failure(format!("{it}\n{}", balancer.log())))?;
    for (before, after) in before.iter().zip(&after) {
        let gained: Vec<&i32> = after.difference(before).filter(|it| !NEW.contains(it)).collect();
        ensure!(gained.is_empty(), "old brokers {gained:?} got replicas: {before:?} to {after:?}");
    }
    Ok(())
}

/// The topic of the forecasts, which a balancer needs a week to fill.
fn load_history_is_kept_by_kafka(cluster: &Cluster) -> TestResult<()> {
    let brokers = vec![cluster.brokers[&1].address()];
    let open = || HistoryTopic::new(brokers.clone(), Options::default());
    let hours = || {
        // If a full hour has begun during the test, the balancer has saved forecasts, too. It counts hours from 1970.
        let read = open().read()?.into_iter().filter(|(_, it)| it.hour() < 1000);
        Ok::<_, Failure>(read.map(|(topic, it)| (topic, it.hour())).collect::<Vec<_>>())
    };
    ensure!(hours()?.is_empty(), "{:?}", hours());
    let forecast = |last: u64| {
        let mut forecast = Forecast::new(0, 100.0);
        (1..=last).for_each(|hour| forecast.add(hour, (hour % 24) as f64));
        forecast
    };
    let save = |topic: &str, hour: Option<u64>| {
        let saved = [(topic.to_owned(), hour.map(forecast))];
        Ok::<_, Failure>(open().write(&saved)?)
    };
    save("orders", Some(200))?;
    save("payments", Some(250))?;
    save("orders", Some(300))?;
    let both = [("orders".to_owned(), 300), ("payments".to_owned(), 250)];
    ensure!(hours()? == both, "{:?}", hours());
    save("payments", None)?;
    ensure!(hours()? == both[..1], "{:?}", hours());
    Ok(())
}
