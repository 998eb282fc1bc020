//! A client changes a setting through a broker, and asks the same broker for it at once.
use quorate_client::{Admin, NewTopic};
use quorate_interop::{Cluster, Controller, KafkaVersion, TestResult, ensure};
use quorate_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, describe_configs_request as describe,
    incremental_alter_configs_request as alter,
};
use std::time::{Duration, Instant};

const CHANGES: usize = 200;
const TOPIC: i8 = 2;

/// How many times the broker still had the old value, and the median time of a change.
#[derive(Debug)]
struct Outcome {
    old: usize,
    median: Duration,
}

fn measure(address: &str) -> TestResult<Outcome> {
    let mut admin = Admin::connect(address)?;
    admin.create_topic(NewTopic {
        name: "t".into(),
        partitions: Some(1),
        ..NewTopic::default()
    })?;
    let (mut old, mut times) = (0, Vec::new());
    for number in 0..CHANGES {
        let value = (1_000_000 + number).to_string();
        let config = alter::AlterableConfig {
            name: "retention.ms".into(),
            value: Some(value.as_str().into()),
            ..Default::default()
        };
        let resource = alter::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: "t".into(),
            configs: vec![config],
            ..Default::default()
        };
        let begin = Instant::now();
        let change =
            IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let changed = admin.connection().call(change)?;
        times.push(begin.elapsed());
        ensure!(changed.responses.iter().all(|it| it.error_code == 0), "{changed:?}");
        let resource = describe::DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: "t".into(),
            configuration_keys: Some(vec!["retention.ms".into()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let told = admin.connection().call(request)?;
        let mut configs = told.results.iter().flat_map(|it| &it.configs);
        old += usize::from(!configs.any(|it| it.value.as_deref() == Some(value.as_str())));
    }
    times.sort_unstable();
    Ok(Outcome { old, median: times[times.len() / 2] })
}

#[test]
fn client_finds_its_change_at_same_broker() -> TestResult<()> {
    let version = KafkaVersion::V4_3_0;
    let mut outcomes = Vec::new();
    for controller in [Controller::Java(version), Controller::Quorate] {
        let mut cluster =
            Cluster::builder("own-changes").controller(controller).brokers(1, version).start()?;
        let outcome = measure(&cluster.broker(1).address())?;
        println!("{controller:?}: {outcome:?}");
        outcomes.push(outcome);
        cluster.finish()?;
    }
    let [java, ours] = &outcomes[..] else { unreachable!("two controllers") };
    ensure!(ours.old <= java.old + CHANGES / 20, "ours {ours:?}, Java's {java:?}");
    ensure!(ours.median < java.median * 2, "ours {ours:?}, Java's {java:?}");
    Ok(())
}
