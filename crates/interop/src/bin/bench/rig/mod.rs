//! The test setup of the scenarios: real controller processes, with simulated brokers and clients around them.

mod brokers;
mod bulk;
mod bystanders;
mod watch;

pub use brokers::Order;
pub use bulk::{Bulk, PARTITIONS_PER_REQUEST, Placement, rack};

use crate::figures::{Sheet, Side, Size, Unit, Value};
use crate::{KAFKA, machine};
use brokers::Brokers;
use bystanders::{Bystanders, create_witness};
use quorate_client::{Admin, ClientError};
use quorate_interop::{
    Controller, DEADLINE, Failure, Node, Quorum, QuorumBuilder, TestResult, http_get,
};
use std::sync::Arc;
use std::time::{Duration, Instant};
use watch::{Link, Watch};

/// The default of `broker.session.timeout.ms`.
pub const SESSION: Duration = Duration::from_secs(9);
/// The default of `broker.heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The log is at rest after this time without work. Kafka looks for ended sessions eight times per session.
const REST: Duration = Duration::from_millis(1500);

/// The ends of the names of the rows that each phase has.
pub const HEARTBEAT_P999: &str = "heartbeat, 99.9 %";
const HEARTBEAT_MAX: &str = "heartbeat, longest";
const REQUEST_P999: &str = "small request, 99.9 %";
/// See [`HEARTBEAT_P999`].
pub const REQUEST_MAX: &str = "small request, longest";
/// A row that covers all phases.
pub const FENCINGS: &str = "phases in which the bystander was fenced";
/// A row that covers all phases.
pub const ELECTIONS: &str = "elections in the quorum";

/// Why a run ends early.
#[derive(Debug)]
pub enum Halt {
    /// A phase has reached its time limit. That is a result. The text says how far the phase got.
    TooSlow(String),
    Failed(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Halt {
        Halt::Failed(failure)
    }
}

/// The result of a part of a run.
pub type Outcome<T> = Result<T, Halt>;

/// What one run measures.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub side: Side,
    pub size: Size,
    /// The time limit of a phase.
    pub limit: Duration,
}

impl Setup {
    /// The quorum. Tests run Kafka with the cheapest compiler and collector; here it gets those of its start script.
    pub fn quorum(&self) -> QuorumBuilder {
        let program = match self.side {
            Side::Quorate => Controller::Quorate,
            Side::Kafka => Controller::Java(KAFKA),
        };
        let heap = format!("-Xmx{}m", 1024 + self.size.partitions / 250);
        let options = [
            &heap,
            "-XX:TieredStopAtLevel=4",
            "-XX:-UseTransparentHugePages",
            "-XX:-UseSerialGC",
            "-XX:+UseG1GC",
            "-XX:MaxGCPauseMillis=20",
            "-XX:InitiatingHeapOccupancyPercent=35",
        ];
        let builder = options.into_iter().fold(Quorum::builder("bench"), QuorumBuilder::jvm_option);
        (0..self.size.voters).fold(builder, |it, _| it.voter(program))
    }

    /// The number of bulk requests that create all partitions.
    pub fn requests(&self) -> u32 {
        self.size.partitions / PARTITIONS_PER_REQUEST
    }
}

/// Whether brokers keep their sessions alive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sessions {
    /// With heartbeats, as with Kafka's defaults.
    Usual,
    /// Sessions last a day, and brokers send only the heartbeats that they are told to.
    Endless,
}

/// The moment at which something began.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    pub time: Instant,
    /// When the time limit is reached.
    pub deadline: Instant,
    high_watermark: i64,
}

/// A running quorum with unfenced brokers.
#[derive(Debug)]
pub struct Rig {
    pub brokers: Brokers,
    setup: Setup,
    quorum: Quorum,
    watch: Arc<Watch>,
    bystanders: Option<Bystanders>,
    fencings: i32,
    elections: i32,
}

impl Rig {
    /// Starts a rig, runs the scenario, and stops everything.
    pub fn run(
        setup: Setup,
        sessions: Sessions,
        sheet: &mut Sheet,
        scenario: impl FnOnce(&mut Rig, &mut Sheet) -> Outcome<()>,
    ) -> Outcome<()> {
        let day = Duration::from_secs(86_400);
        let (session, interval) =
            if sessions == Sessions::Usual { (SESSION, HEARTBEAT_INTERVAL) } else { (day, day) };
        let session = session.as_millis().to_string();
        let quorum = setup.quorum().property("broker.session.timeout.ms", &session).start()?;
        let addresses = quorum.addresses().into_values().collect();
        let watch = Arc::new(Watch::new(quorum.cluster_id.to_string(), addresses));
        let watcher = watch.clone();
        std::thread::spawn(move || watcher.run());
        let brokers = Brokers::new(&watch, setup.size.brokers, interval);
        let mut rig =
            Rig { brokers, setup, quorum, watch, bystanders: None, fencings: 0, elections: 0 };
        let outcome = rig.start_brokers().and_then(|()| scenario(&mut rig, sheet));
        rig.watch.end();
        rig.pids()?;
        for (what, count) in [(FENCINGS, rig.fencings), (ELECTIONS, rig.elections)] {
            // A run that ended early cannot show that something never happens.
            if rig.bystanders.is_some() && (outcome.is_ok() || count > 0) {
                sheet.note(what, Unit::Count, count.into());
            }
        }
        if !matches!(outcome, Err(Halt::Failed(_))) {
            // Do not scan the logs: brokers that vanish cause errors that do not matter here.
            rig.quorum.discard();
        }
        outcome
    }

    fn start_brokers(&mut self) -> Outcome<()> {
        self.brokers.order(&self.brokers.ids(), Order::Start, Instant::now() + DEADLINE)?;
        let has_elr = self.ask(self.start(), |admin| {
            let features = &admin.connection().api_versions().finalized_features;
            Ok(features.iter().any(|it| it.name.as_str() == "eligible.leader.replicas.version"))
        })?;
        if has_elr { Ok(()) } else { Err(Failure::new("the cluster has no ELR").into()) }
    }

    /// Starts the bystanders. [`Rig::phase`] needs them.
    pub fn add_bystanders(&mut self) -> Outcome<()> {
        self.bystanders = Some(Bystanders::start(&self.watch, self.setup.limit)?);
        Ok(())
    }

    /// Now.
    pub fn start(&self) -> Start {
        let (time, high_watermark) = (Instant::now(), self.watch.seen().high_watermark);
        Start { time, deadline: time + self.setup.limit, high_watermark }
    }

    /// The number of records that were committed since then.
    pub fn records_since(&self, start: Start) -> i64 {
        self.watch.seen().high_watermark - start.high_watermark
    }

    /// Repeats a request to the leader until it succeeds.
    pub fn ask<T>(
        &self,
        start: Start,
        request: impl FnMut(&mut Admin) -> Result<T, ClientError>,
    ) -> Outcome<T> {
        Link::new(&self.watch, self.setup.limit).ask(Some(start.deadline), request)
    }

    /// Sends the requests, and returns the time until the last response.
    pub fn send(&self, bulk: &Bulk) -> Outcome<Duration> {
        let start = self.start();
        bulk.send(&self.watch, start.deadline)?;
        let took = start.time.elapsed();
        self.await_records(start, bulk.records())?;
        Ok(took)
    }

    /// Sends requests that create topics, and notes their rate. At the time limit, that is the rate so far.
    pub fn note_rate(&self, sheet: &mut Sheet, what: &str, bulk: &Bulk) -> Outcome<()> {
        let since = Instant::now();
        let outcome = self.send(bulk);
        let took = outcome.as_ref().map_or_else(|_| since.elapsed(), |it| *it);
        sheet.note(what, Unit::PerSecond, f64::from(bulk.partitions_done()) / took.as_secs_f64());
        outcome.map(drop)
    }

    /// Notes a time in seconds, or that it is above the limit.
    pub fn note_time(
        &mut self,
        sheet: &mut Sheet,
        what: &str,
        time: Outcome<Duration>,
    ) -> Outcome<()> {
        // A controller that has crashed is not slow.
        self.pids()?;
        match &time {
            Ok(time) => sheet.note_time(what, Unit::Seconds, *time),
            Err(Halt::TooSlow(_)) => {
                sheet.note_value(
                    what,
                    Unit::Seconds,
                    Value::MoreThan(self.setup.limit.as_secs_f64()),
                );
            }
            Err(Halt::Failed(_)) => {}
        }
        time.map(drop)
    }

    fn await_records(&self, start: Start, records: u32) -> Outcome<()> {
        self.watch.retry(Some(start.deadline), || match self.records_since(start) {
            written if written >= records.into() => Ok(()),
            written => Err(format!("{written} of at least {records} records are committed")),
        })
    }

    /// Waits until at least this many records are committed, and no more follow. Returns the time until the last one.
    pub fn await_rest(&self, start: Start, records: u32) -> Outcome<Duration> {
        let (called, deadline) = (Instant::now(), Some(start.deadline + 2 * REST));
        self.await_records(start, records)?;
        loop {
            let last_work = self.watch.retry(deadline, || {
                let last_work = self.watch.seen().last_work;
                let rests = last_work.max(called).elapsed() >= REST;
                rests.then_some(last_work).ok_or("the log still grows")
            })?;
            // The log also stops growing during a long decision. That is over when a later request has its response.
            if let Some(bystanders) = &self.bystanders {
                self.await_two_more(deadline, || bystanders.requests.responses())?;
            }
            self.await_two_more(deadline, || self.watch.seen().looks)?;
            if self.watch.seen().last_work == last_work {
                return Ok(last_work.saturating_duration_since(start.time));
            }
        }
    }

    /// The first of the two may have begun before the call.
    fn await_two_more(&self, deadline: Option<Instant>, count: impl Fn() -> u64) -> Outcome<()> {
        let wanted = count() + 2;
        self.watch.retry(deadline, || (count() >= wanted).then_some(()).ok_or("no response"))
    }

    /// Waits until the brokers know a newer high watermark. Fails at the time limit.
    pub fn await_look(&self, start: Start) -> Outcome<()> {
        let looks = self.watch.seen().looks;
        self.watch.retry(Some(start.deadline), || {
            let is_new = self.watch.seen().looks > looks && Instant::now() < start.deadline;
            is_new.then_some(()).ok_or("the time is over")
        })
    }

    /// The time from the start until the log last made a large step.
    pub fn last_work(&self, start: Start) -> Duration {
        self.watch.seen().last_work.saturating_duration_since(start.time)
    }

    /// Waits until Quorate counts this many partitions without a leader. Kafka needs no such check: it decides all
    /// elections for a broker at once, before it responds.
    pub fn await_offline(&self, start: Start, partitions: u32) -> Outcome<()> {
        if self.setup.side == Side::Kafka {
            return Ok(());
        }
        self.watch.retry(Some(start.deadline), || {
            let leader = self.quorum.controllers.values().nth(self.watch.seen().leader);
            let metrics =
                http_get(&leader.and_then(Node::http_address).unwrap_or_default(), "/metrics")?;
            let count =
                metrics.lines().find_map(|it| it.strip_prefix("quorate_image_partitions_offline "));
            match count.and_then(|it| it.parse::<f64>().ok()) {
                Some(count) if count == f64::from(partitions) => Ok(()),
                count => {
                    Err(Failure(format!("{count:?} partitions have no leader, not {partitions}")))
                }
            }
        })
    }

    /// Lets these brokers vanish, and returns at the moment when their sessions end.
    pub fn vanish(&self, ids: &[i32]) -> Outcome<Start> {
        let start = self.start();
        self.brokers.order(ids, Order::Vanish, start.deadline)?;
        let time = start.time + SESSION;
        std::thread::sleep(time.saturating_duration_since(Instant::now()));
        // Those idle seconds would improve the percentiles.
        self.forget_waits();
        Ok(Start { time, deadline: time + self.setup.limit, ..start })
    }

    /// Forgets how long the bystanders have waited so far.
    pub fn forget_waits(&self) {
        if let Some(it) = &self.bystanders {
            drop((it.heartbeats.take_waits(), it.requests.take_waits()));
        }
    }

    /// Does the work, and notes what the bystanders have noticed since the last phase.
    pub fn phase(
        &mut self,
        sheet: &mut Sheet,
        name: &str,
        work: impl FnOnce(&mut Rig, &mut Sheet) -> Outcome<()>,
    ) -> Outcome<()> {
        let witness = self.ask(self.start(), create_witness)?;
        let epoch = self.watch.seen().epoch;
        let outcome = work(self, sheet);
        let bystanders = self.bystanders.as_ref().ok_or_else(|| Failure::new("no bystanders"))?;
        for (probe, p999, max) in [
            (&bystanders.heartbeats, HEARTBEAT_P999, HEARTBEAT_MAX),
            (&bystanders.requests, REQUEST_P999, REQUEST_MAX),
        ] {
            let waits = probe.take_waits();
            for (what, per_mille) in [(p999, 999), (max, 1000)] {
                let rank = (waits.len() * per_mille).div_ceil(1000);
                if let Some(wait) = waits.get(rank.saturating_sub(1)) {
                    let millis = wait.as_micros() as f64 / 1e3;
                    // The longest wait may not have happened yet.
                    let value = if outcome.is_ok() {
                        Value::Exactly(millis)
                    } else {
                        Value::MoreThan(millis)
                    };
                    sheet.note_value(&format!("{name}: {what}"), Unit::TailMillis, value);
                }
            }
        }
        let elections = self.watch.seen().epoch - epoch;
        self.elections += elections;
        // A controller that is too slow for the phase is not asked.
        outcome?;
        let was_fenced = self.ask(self.start(), |it| bystanders.was_fenced(it, witness))?;
        self.fencings += i32::from(was_fenced);
        if was_fenced || elections > 0 {
            println!("  {name}: the bystander was fenced: {was_fenced}; elections: {elections}");
        }
        Ok(())
    }

    /// Stops all voters and starts them again. Returns the time from their start until a broker gets a response.
    pub fn restart(&mut self) -> Outcome<Duration> {
        for node in self.quorum.controllers.values_mut() {
            node.stop(DEADLINE)?;
        }
        let start = self.start();
        for node in self.quorum.controllers.values_mut() {
            node.start()?;
        }
        self.brokers.order(&[1], Order::Report, start.deadline)?;
        Ok(start.time.elapsed())
    }

    /// The process ids of the voters. Fails if one has exited.
    fn pids(&mut self) -> TestResult<Vec<u32>> {
        let pid = |node: &mut Node| {
            let (id, is_running) = (node.id, node.is_running());
            match node.process() {
                Some(process) if is_running => Ok(process.pid()),
                process => {
                    let tail = process.map(|it| it.log_tail()).unwrap_or_default();
                    Err(Failure(format!("controller {id} has exited:\n{tail}")))
                }
            }
        };
        self.quorum.controllers.values_mut().map(pid).collect()
    }

    /// The process id of the leader.
    pub fn leader_pid(&mut self) -> TestResult<u32> {
        Ok(self.pids()?[self.watch.seen().leader])
    }

    /// The resident memory of the largest voter in MiB.
    pub fn resident_mib(&mut self) -> TestResult<f64> {
        self.largest(machine::resident_mib)
    }

    /// The peak resident memory of any voter since its start, in MiB.
    pub fn peak_mib(&mut self) -> TestResult<f64> {
        self.largest(machine::peak_mib)
    }

    fn largest(&mut self, of: fn(u32) -> TestResult<f64>) -> TestResult<f64> {
        self.pids()?.into_iter().try_fold(0.0, |largest, pid| Ok(of(pid)?.max(largest)))
    }
}
