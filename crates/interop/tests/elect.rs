//! `quorate elect`: after the loss of the last replica in sync, the best of the others leads.

use crate::damage::{brokers, create, numbers, version_or, write};
use quorate_base::NodeId;
use quorate_client::{Admin, Connection, Options};
use quorate_interop::{
    Cluster, DEADLINE, KafkaVersion, STOP_DEADLINE, TestResult, ToolOutput, ensure, run_quorate,
    wait_for,
};
use quorate_protocol::messages::ElectLeadersRequest;

fn elect(cluster: &Cluster, args: &[&str]) -> TestResult<ToolOutput> {
    let address = cluster.brokers[&3].address();
    run_quorate(&[&["elect", "--bootstrap-server", &address], args].concat())
}

/// In both topics, broker 2 comes before broker 3. In `behind` it lacks records. In `longer` it has more, but a later leader has replaced them.
/// In `wiped`, that leader had no record.
#[test]
fn replica_with_the_latest_records_leads() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("elect").brokers(3, version_or(KafkaVersion::V4_4_0)?).start()?;
    create(&cluster, "behind", &[1, 2, 3], &[])?;
    create(&cluster, "longer", &[2, 1, 3], &[])?;
    create(&cluster, "wiped", &[2, 1, 3], &[])?;
    create(&cluster, "empty", &[1, 2, 3], &[])?;
    write(&cluster, "behind", 0..5, 10)?;
    write(&cluster, "longer", 0..5, 10)?;
    for id in [3, 1] {
        cluster.broker(id).stop(STOP_DEADLINE)?;
    }
    write(&cluster, "longer", 100..120, 10)?;
    write(&cluster, "wiped", 100..120, 10)?;
    cluster.broker(2).stop(STOP_DEADLINE)?;
    for id in [1, 3] {
        cluster.broker(id).start()?;
    }
    cluster.await_brokers()?;
    let all =
        ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
    Admin::connect(&cluster.brokers[&1].address())?.connection().call(all)?;
    for topic in ["behind", "longer", "wiped", "empty"] {
        cluster.await_topic(1, topic, "has two in sync", DEADLINE, |it| it.isr_is(2))?;
        write(&cluster, topic, 5..if topic == "empty" { 5 } else { 10 }, 10)?;
    }
    for id in [3, 1] {
        cluster.broker(id).stop(STOP_DEADLINE)?;
    }
    // Broker 1 was the last one in sync, and stays away.
    for id in [2, 3] {
        cluster.broker(id).start()?;
    }
    cluster.await_brokers()?;

    // A stale DNS record has this effect.
    let at_third = |id| {
        Connection::connect_to_broker(
            &cluster.brokers[&3].address(),
            NodeId(id),
            Options::default(),
        )
    };
    at_third(3)?;
    ensure!(
        at_third(2).is_err_and(|it| it.to_string().contains("another broker than 2")),
        "broker 3 passes for 2"
    );

    elect(&cluster, &["--lost-brokers", "1", "--topic", "wiped", "--execute"])?.ends_with(
        1,
        "broker 3 has the latest records, but they may come from a leader that had lost",
    )?;
    Admin::connect(&cluster.brokers[&3].address())?.delete_topic("wiped")?;
    wait_for("the topic is gone", DEADLINE, || {
        elect(&cluster, &["--lost-brokers", "1", "--all-topic-partitions"])?
            .ends_with(0, "3 leader(s)")
            .map(drop)
    })?;

    let line = ["--all-topic-partitions", "--execute"];
    elect(&cluster, &line)?.ends_with(1, "It leads as soon as it starts")?;
    let line = ["--lost-brokers", "1", line[0], line[1]];
    elect(&cluster, &line[..3])?
        .ends_with(0, "Nothing was changed")?
        .says("and ends at offset 25")?
        .says("broker 2 then deletes its last records")?
        .says("longer-0: broker 3 is the best leader")?
        .says("empty-0: broker 2 is the best leader")?;
    ensure!(cluster.topic(3, "longer")?.partitions[0].leader.is_none(), "the preview has elected");
    elect(&cluster, &["--lost-brokers", "1", "--topic", "empty"])?
        .ends_with(0, "2 other partition(s), such as behind-0")?;
    elect(&cluster, &line)?.ends_with(0, "3 partition(s) have a new leader")?;
    for (topic, replicas) in [("behind", [1, 2, 3]), ("longer", [2, 1, 3])] {
        cluster.await_topic(3, topic, "has its former order", DEADLINE, |it| {
            it.isr_is(2) && it.partitions[0].replicas == replicas
        })?;
        ensure!(brokers(&cluster)?.leader(&(topic.into(), 0))?.broker == NodeId(3), "{topic}");
        wait_for("both replicas have all records", DEADLINE, || {
            let found = [numbers(&cluster, topic, 2)?, numbers(&cluster, topic, 3)?];
            ensure!(found.iter().all(|it| it.iter().copied().eq(0..10)), "{topic}: {found:?}");
            Ok(())
        })?;
    }
    elect(&cluster, &line)?.ends_with(0, "3 partition(s) have a leader")?;

    elect(&cluster, &["--lost-brokers", "3", "--topic", "behind"])?
        .ends_with(1, "Stop it BEFORE broker(s) 1 start")?
        .says("Broker(s) 2 have copied it")?;
    elect(&cluster, &["--lost-brokers", "2", "--topic", "behind"])?
        .ends_with(0, "were not compared with broker(s) 1")?;

    // Without a controller, nobody fences the dead leader.
    cluster.controller.kill();
    cluster.broker(3).kill();
    let line =
        ["elect", "-b", &cluster.brokers[&2].address(), "--lost-brokers", "3", "--topic", "behind"];
    run_quorate(&line)?.ends_with(1, "broker 3 still counts as its leader")?;
    cluster.discard();
    Ok(())
}
