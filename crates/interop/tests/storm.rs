//! One of Kafka's brokers follows decisions in steps, and takes over the partitions that they give it.

use quorate_base::Uuid;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{Cluster, Controller, DEADLINE, KafkaVersion, TestResult, TopicView, ensure};
use quorate_testkit::SimulatedBroker;

/// Two such topics are too large for one decision.
const PARTITIONS: usize = 5_100;

fn is_led_by(topic: &TopicView, leader: Option<i32>) -> bool {
    !topic.partitions.is_empty() && topic.partitions.iter().all(|it| it.leader == leader)
}

#[test]
fn real_broker_follows_departures_and_elections_in_steps() -> TestResult<()> {
    let cluster = Cluster::builder("storm")
        .controller(Controller::Quorate)
        // The simulated brokers send no heartbeats in between.
        .controller_property("broker.session.timeout.ms", "3600000")
        .brokers(1, KafkaVersion::V4_3_0)
        .start()?;
    let (address, cluster_id) = (cluster.controller.address(), cluster.cluster_id.to_string());
    let mut simulated = Vec::new();
    for id in [11, 12] {
        let uuid = Uuid::from_u128(0x1000 + id as u128);
        let mut broker = SimulatedBroker::register(&address, &cluster_id, id, uuid, uuid)?;
        ensure!(!broker.heartbeat()?.is_fenced, "broker {id} stays fenced");
        simulated.push(broker);
    }
    let mut admin = Admin::connect(&address)?;
    for (name, assignment) in [
        ("first", vec![vec![11, 12]; PARTITIONS]),
        ("shared", vec![vec![11, 12, 1]; 3]),
        ("last", vec![vec![11, 12]; PARTITIONS]),
    ] {
        admin.create_topic(NewTopic::assigned(name, assignment))?;
    }

    std::thread::scope(|scope| {
        let leaving: Vec<_> =
            simulated.iter_mut().map(|it| scope.spawn(|| it.want_fence())).collect();
        leaving.into_iter().try_for_each(|it| it.join().expect("it does not panic").map(drop))
    })?;
    cluster.await_topic(1, "shared", "led by 1", DEADLINE, |it| {
        is_led_by(it, Some(1)) && it.isr_is(1)
    })?;
    cluster.await_topic(1, "last", "offline", DEADLINE, |it| is_led_by(it, None))?;

    for broker in &mut simulated {
        ensure!(!broker.heartbeat()?.is_fenced, "broker {} stays fenced", broker.id);
    }
    for name in ["first", "last"] {
        cluster.await_topic(1, name, "all partitions have leaders", DEADLINE, |it| {
            it.partitions.iter().filter(|it| it.leader.is_some()).count() == PARTITIONS
        })?;
    }
    let log = std::fs::read_to_string(cluster.controller.log()).unwrap_or_default();
    for line in ["broker 11 (it will be fenced) in steps", "partitions without one in steps"] {
        ensure!(log.contains(line), "the controller has not logged {line:?}");
    }
    cluster.finish()
}
