//! Measures the cost of delaying a forwarded response until the broker has the change.
//!
//! Quorate delays the response to a forwarded change until the broker has fetched it, and a moment longer. A broker forwards one request at a
//! time, so with many clients the delays add up.

use crate::KAFKA;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{Cluster, Controller, DEADLINE, Failure, TestResult, ensure, wait_for};
use std::time::{Duration, Instant};

const TOPICS: usize = 200;

/// Prints a table for Kafka's controller and for Quorate.
pub fn run() -> TestResult<()> {
    println!(
        "controller  clients  at the controller  through a broker  difference  unknown at once"
    );
    for (name, controller) in [("Kafka", Controller::Java(KAFKA)), ("Quorate", Controller::Quorate)]
    {
        let builder = Cluster::builder("bench-forwarded").controller(controller);
        let mut cluster = builder.brokers(1, KAFKA).start()?;
        let (controller, broker) = (cluster.controller.address(), cluster.broker(1).address());
        create(&broker, &broker, "warm", 1)?;
        for clients in [1, 20] {
            let (direct, _) = create(&controller, &broker, &format!("direct-{clients}"), clients)?;
            let (forwarded, unknown) =
                create(&broker, &broker, &format!("forwarded-{clients}"), clients)?;
            let more = forwarded.saturating_sub(direct);
            println!(
                "{name:10}  {clients:7}  {direct:17.1?}  {forwarded:16.1?}  {more:10.1?}  {unknown:8} of {TOPICS}"
            );
        }
        cluster.discard();
    }
    println!(
        "Times are medians. The difference is the way through the broker, and with Quorate also the wait until it has the change."
    );
    Ok(())
}

/// Creates topics at one address, and polls the broker until it knows each of them. Returns the median time of a
/// creation, and how many topics the broker did not know at first.
fn create(at: &str, broker: &str, prefix: &str, clients: usize) -> TestResult<(Duration, usize)> {
    let client = |number: usize| {
        let (mut creator, mut reader) = (Admin::connect(at)?, Admin::connect(broker)?);
        let one = |topic: usize| {
            let name = format!("{prefix}-{number}-{topic}");
            let begin = Instant::now();
            creator.create_topic(NewTopic {
                name: name.clone(),
                partitions: Some(1),
                ..NewTopic::default()
            })?;
            let (time, mut attempts) = (begin.elapsed(), 0);
            wait_for("the broker knows the topic", DEADLINE, || {
                attempts += 1;
                let found = reader.metadata(Some(&[&name]))?;
                ensure!(found.topics.iter().all(|it| it.error_code == 0), "it does not");
                Ok(())
            })?;
            Ok((time, attempts > 1))
        };
        (0..TOPICS / clients).map(one).collect::<TestResult<Vec<_>>>()
    };
    let all = std::thread::scope(|scope| {
        let running: Vec<_> = (0..clients).map(|it| scope.spawn(move || client(it))).collect();
        let ended = running
            .into_iter()
            .map(|it| it.join().map_err(|_| Failure::new("a client panicked"))?);
        ended.collect::<TestResult<Vec<_>>>()
    });
    let mut all = all?.concat();
    all.sort_unstable();
    Ok((all[all.len() / 2].0, all.iter().filter(|(_, was_unknown)| *was_unknown).count()))
}
