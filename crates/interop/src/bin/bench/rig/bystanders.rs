//! A broker and a client that have no part in a storm. They measure how long they wait behind it.

use super::Outcome;
use super::brokers::Broker;
use super::watch::{Link, Watch, lock};
use quorate_base::{Prng, Uuid};
use quorate_client::{Admin, ClientError, NewTopic};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData, TopicData,
};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The id of the broker, above those of all others and of the voters.
const BROKER: i32 = 100_000;
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(5);
const REQUEST_PAUSE: Duration = Duration::from_millis(50);

/// Repeats one kind of request, and keeps how long each took.
#[derive(Debug)]
pub struct Probe {
    pause: Duration,
    state: Mutex<ProbeState>,
}

#[derive(Debug, Default)]
struct ProbeState {
    waits: Vec<Duration>,
    waiting_since: Option<Instant>,
    responses: u64,
}

impl Probe {
    fn start(
        watch: &Arc<Watch>,
        pause: Duration,
        run: impl FnOnce(&Watch, &Probe) + Send + 'static,
    ) -> Arc<Probe> {
        let probe = Arc::new(Probe { pause, state: Mutex::default() });
        let (watch, own) = (watch.clone(), probe.clone());
        std::thread::spawn(move || run(&watch, &own));
        probe
    }

    fn repeat(&self, watch: &Watch, mut request: impl FnMut() -> Outcome<()>) {
        while !watch.is_over() {
            let since = Instant::now();
            lock(&self.state).waiting_since = Some(since);
            if request().is_err() {
                return;
            }
            let mut state = lock(&self.state);
            state.waits.push(since.elapsed());
            (state.waiting_since, state.responses) = (None, state.responses + 1);
            drop(state);
            std::thread::sleep(self.pause);
        }
    }

    /// The number of responses so far.
    pub fn responses(&self) -> u64 {
        lock(&self.state).responses
    }

    /// The waits since the last call in ascending order, including that of a request without a response.
    pub fn take_waits(&self) -> Vec<Duration> {
        let mut state = lock(&self.state);
        let mut waits = std::mem::take(&mut state.waits);
        waits.extend(state.waiting_since.map(|since| since.elapsed()));
        drop(state);
        with_omitted(&waits, self.pause)
    }
}

/// A probe sends nothing while it waits, so a long stall would be a single value among thousands. This adds the waits of
/// the requests that were due in that time, and sorts all.
fn with_omitted(waits: &[Duration], pause: Duration) -> Vec<Duration> {
    let shorter = |wait: &Duration| wait.checked_sub(pause).filter(|it| *it >= pause);
    let all = waits.iter().flat_map(|wait| std::iter::successors(Some(*wait), shorter));
    let mut all: Vec<Duration> = all.collect();
    all.sort_unstable();
    all
}

/// The two bystanders. They run until the watch ends.
#[derive(Debug)]
pub struct Bystanders {
    /// The broker's heartbeats.
    pub heartbeats: Arc<Probe>,
    /// The client's requests. In turn, it creates a topic with one partition on that broker, and deletes it.
    pub requests: Arc<Probe>,
    broker_epoch: i64,
}

impl Bystanders {
    /// Registers the broker, and starts both.
    pub fn start(watch: &Arc<Watch>, request_timeout: Duration) -> Outcome<Bystanders> {
        let mut broker = Broker::start(watch, BROKER, &mut Prng::new(0))?;
        let broker_epoch = broker.epoch();
        let heartbeats = Probe::start(watch, HEARTBEAT_PAUSE, move |watch, probe| {
            probe.repeat(watch, || broker.report());
        });
        let requests = Probe::start(watch, REQUEST_PAUSE, move |watch, probe| {
            let mut link = Link::new(watch, request_timeout);
            probe.repeat(watch, || {
                let number = watch.small_requests.fetch_add(1, Relaxed);
                let name = format!("small-{}", number / 2);
                link.ask(None, |admin| match number % 2 {
                    0 => unless(ErrorCode::TopicAlreadyExists, admin.create_topic(topic(&name))),
                    _ => unless(ErrorCode::UnknownTopicOrPartition, admin.delete_topic(&name)),
                })
            });
        });
        Ok(Bystanders { heartbeats, requests, broker_epoch })
    }

    /// Whether the broker was fenced since [`create_witness`] returned this topic. Its heartbeats do not show that,
    /// because the first one after a fencing unfences it. But the epochs of its partition have risen then.
    pub fn was_fenced(&self, admin: &mut Admin, witness: Uuid) -> Result<bool, ClientError> {
        let (broker_id, broker_epoch) = (BROKER, self.broker_epoch);
        let isr = vec![BrokerState { broker_id, broker_epoch, ..Default::default() }];
        let partitions = vec![PartitionData { new_isr_with_epochs: isr, ..Default::default() }];
        let topics = vec![TopicData { topic_id: witness, partitions, ..Default::default() }];
        let request =
            AlterPartitionRequest { broker_id, broker_epoch, topics, ..Default::default() };
        let response = admin.connection().call(request)?;
        let partition = response.topics.iter().flat_map(|it| &it.partitions).next();
        let code = partition.map_or(response.error_code, |it| it.error_code);
        if code == ErrorCode::FencedLeaderEpoch.code() {
            return Ok(true);
        }
        ClientError::check(|| "confirm the ISR of the witness".to_owned(), code, None)
            .map(|()| false)
    }
}

/// Creates a new topic on the bystander, and returns its id.
pub fn create_witness(admin: &mut Admin) -> Result<Uuid, ClientError> {
    unless(ErrorCode::UnknownTopicOrPartition, admin.delete_topic("witness"))?;
    let response = admin.create_topics(&[topic("witness")], 30_000, false)?;
    let result = response.topics.first();
    let result =
        result.ok_or_else(|| ClientError::Unexpected("no topic was created".to_owned()))?;
    ClientError::check(|| "create the witness".to_owned(), result.error_code, None)?;
    Ok(result.topic_id)
}

fn topic(name: &str) -> NewTopic {
    NewTopic::assigned(name, vec![vec![BROKER]])
}

/// Accepts the error which says that an earlier attempt has succeeded.
pub fn unless(done: ErrorCode, result: Result<(), ClientError>) -> Result<(), ClientError> {
    match result {
        Err(error) if error.error_code() == Some(done) => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_counts_for_every_request_that_was_due() {
        let ms = Duration::from_millis;
        assert_eq!(with_omitted(&[ms(21), ms(1), ms(7)], ms(5)), [1, 6, 7, 11, 16, 21].map(ms));
    }
}
