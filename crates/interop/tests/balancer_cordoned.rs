//! Next to cordoned and dead brokers, the balancer executes exactly its plan, or refuses before anything moves.

use crate::balancer::{Balancer, await_throttles, balance, with_cordon};
use crate::balancer_failures::wait_until_fenced;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{Cluster, DEADLINE, KafkaVersion, TestResult, Tool, ensure, wait_for};
use quorate_operations::{ADAPTED, OPERATIONS_TOPIC};

#[test]
fn cordoned_and_dead_brokers_cause_no_surprise() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("balancer-cordoned").brokers(5, KafkaVersion::V4_4_0).start()?;
    let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
    admin.create_topic(NewTopic::assigned("__transaction_state", vec![vec![1]; 3]))?;
    admin.create_topic(NewTopic::assigned("orders", vec![vec![2, 4], vec![4, 5]]))?;
    for broker in [2, 3, 5] {
        set_cordon(&cluster, broker, true)?;
    }
    let balancer = Balancer::start(&cluster, "balancer", "quorate.balancer.dead.broker.ms=1000")?;
    cluster.await_topic(1, OPERATIONS_TOPIC, "has two replicas", DEADLINE, |it| it.isr_is(2))?;
    balancer.await_api()?;
    let refused = balancer.request("POST demote_broker?json=true&dryrun=false&brokerid=2")?;
    ensure!(refused.status == 500 && refused.body.to_string().contains("cordoned"), "{refused:?}");

    for broker in [3, 5] {
        set_cordon(&cluster, broker, false)?;
    }
    cluster.broker(5).stop(DEADLINE)?;
    wait_until_fenced(&cluster, 5)?;
    // This command assumes that broker 5 restarts, so its plan keeps the replica there. For the owner, the broker is dead.
    let shown = balance(&cluster, &["run", "--remove", "4"])?;
    ensure!(shown.ends_with("completed\n") && !shown.contains(ADAPTED), "{shown}");
    cluster.await_topic(1, "orders", "has left brokers 2 and 4, but not 5", DEADLINE, |it| {
        let mut replicas = it.partitions.iter().flat_map(|it| &it.replicas);
        replicas.all(|id| ![2, 4].contains(id)) && it.partitions[1].replicas.contains(&5)
    })?;
    await_throttles(&cluster, &[1, 2, 3, 4], &with_cordon(&with_cordon(&[], 2), 4))?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// Returns when the controller knows it.
fn set_cordon(cluster: &Cluster, broker: i32, is_cordoned: bool) -> TestResult<()> {
    let change = match is_cordoned {
        true => ["--add-config", "cordoned.log.dirs=*"],
        false => ["--delete-config", "cordoned.log.dirs"],
    };
    let entity = ["--entity-type", "brokers", "--entity-name", &broker.to_string(), "--alter"];
    cluster.tool(Tool::Configs, &[&entity[..], &change].concat())?.ok()?;
    let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
    wait_for("the controller knows the cordon", DEADLINE, || {
        let created = admin.create_topic(NewTopic::assigned("probe", vec![vec![broker]]));
        if created.is_ok() {
            admin.delete_topic("probe")?;
        }
        ensure!(created.is_err() == is_cordoned, "{created:?}");
        Ok(())
    })
}
