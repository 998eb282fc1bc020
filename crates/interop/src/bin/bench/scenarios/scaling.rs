//! One point of the scaling law: the processor time and the memory that Quorate's leader needs at one size. Nothing else
//! happens meanwhile, so there are no bystanders and no periodic heartbeats.

use super::churn::median;
use super::create::small_topic;
use crate::figures::{Sheet, Size, Unit};
use crate::machine::CpuClock;
use crate::rig::{Bulk, Halt, Order, Outcome, Placement, Rig, Sessions, Setup, Start};
use std::thread::sleep;
use std::time::{Duration, Instant};

// The rows that the prediction names.
pub const FENCE_TIME: &str = "time to fence one broker";
pub const STORM_TIME: &str = "time of a storm";
pub const RESTART_TIME: &str = "time of a restart";
pub const PEAK: &str = "memory at its peak";

/// The size at which the three axes cross.
pub const BASE: Size = Size { partitions: 100_000, brokers: 10, voters: 1, minutes: 0 };
const PARTITIONS: [u32; 6] = [10_000, 30_000, 100_000, 300_000, 1_000_000, 2_000_000];
const BROKERS: [u32; 4] = [30, 100, 500, 2_000];
const VOTERS: [u32; 3] = [3, 5, 7];

/// The process is idle if it uses less than this share of a core for this time, beyond what the watch causes.
const IDLE_SHARE: f64 = 0.03;
const IDLE_TIME: Duration = Duration::from_millis(250);
/// Small operations are measured in batches. The median leaves out a batch into which background work falls.
const BATCHES: usize = 5;
const BATCH: usize = 40;
/// The time that a controller gets to return free memory.
const SETTLE: Duration = Duration::from_secs(2);

/// The points on the three axes, up to the largest size.
pub fn sizes(largest: Size) -> Vec<Size> {
    let base = Size { partitions: BASE.partitions.min(largest.partitions), ..BASE };
    let mut sizes = vec![base];
    sizes.extend(PARTITIONS.map(|partitions| Size { partitions, ..base }));
    sizes.extend(BROKERS.map(|brokers| Size { brokers, ..base }));
    sizes.extend(VOTERS.map(|voters| Size { voters, ..base }));
    sizes.retain(|it| {
        it.partitions <= largest.partitions
            && it.brokers <= largest.brokers
            && it.voters <= largest.voters
    });
    sizes.sort_unstable();
    sizes.dedup();
    sizes
}

/// Measures one point.
pub fn run(setup: Setup, sheet: &mut Sheet) -> Outcome<()> {
    Rig::run(setup, Sessions::Endless, sheet, |rig, sheet| {
        let (all, partitions) = (rig.brokers.ids(), f64::from(setup.size.partitions));
        let bulk = Bulk::create(0..setup.requests(), Placement::Controller)?;
        let mut meter = Meter::new(rig)?;

        let start = meter.start(rig)?;
        rig.send(&bulk)?;
        sheet.note(
            "create in bulk, per partition",
            Unit::CpuMicros,
            meter.until_idle(start)? / partitions,
        );

        let mut ids = all.iter().cycle();
        let heartbeat = meter.per_operation(rig, |start| {
            let mut batch = ids.by_ref().take(BATCH);
            batch.try_for_each(|id| {
                rig.brokers.order(&[*id], Order::Report, start.deadline).map(drop)
            })
        })?;
        sheet.note("one heartbeat", Unit::CpuMicros, heartbeat);
        let mut numbers = 0..;
        let create = meter.per_operation(rig, |start| {
            rig.ask(start, |admin| {
                numbers.by_ref().take(BATCH).try_for_each(|it| admin.create_topic(small_topic(it)))
            })
        })?;
        sheet.note("create one topic", Unit::CpuMicros, create);

        let start = meter.start(rig)?;
        rig.brokers.order(&[1], Order::Fence, start.deadline)?;
        let (took, cpu) = (start.time.elapsed(), meter.until_idle(start)?);
        let records = rig.records_since(start).max(1) as f64;
        sheet.note("fence one broker, per changed partition", Unit::CpuMicros, cpu / records);
        sheet.note_time(FENCE_TIME, Unit::Seconds, rig.last_work(start).max(took));

        // A fenced broker may stop at once. That ends its session, so that the next incarnation can register.
        let start = meter.start(rig)?;
        rig.brokers.order(&all, Order::Fence, start.deadline)?;
        while !rig.brokers.order(&all, Order::AskToStop, start.deadline)? {
            rig.await_look(start)?;
        }
        rig.await_offline(start, setup.size.partitions + (BATCHES * BATCH) as u32)?;
        meter.until_idle(start)?;

        let start = meter.start(rig)?;
        rig.brokers.order(&all, Order::Start, start.deadline)?;
        let (took, cpu) = (start.time.elapsed(), meter.until_idle(start)?);
        rig.await_offline(start, 0)?;
        sheet.note("storm, per partition", Unit::CpuMicros, cpu / partitions);
        sheet.note_time(STORM_TIME, Unit::Seconds, rig.last_work(start).max(took));
        sleep(SETTLE);
        sheet.note("memory after the storm", Unit::Mib, rig.resident_mib()?);
        sheet.note(PEAK, Unit::Mib, rig.peak_mib()?);

        sheet.note_time(RESTART_TIME, Unit::Seconds, rig.restart()?);
        Ok(())
    })
}

/// Measures the leader's processor time, without what it uses when it is idle and only watched.
struct Meter {
    clock: CpuClock,
    idle_share: f64,
    at_start: Duration,
}

impl Meter {
    fn new(rig: &mut Rig) -> Outcome<Meter> {
        let clock = CpuClock::of(rig.leader_pid()?);
        let mut meter = Meter { clock, idle_share: 0.0, at_start: Duration::ZERO };
        meter.idle_share = median(&[meter.share()?, meter.share()?, meter.share()?]);
        Ok(meter)
    }

    /// The share of a core that the process uses now.
    fn share(&mut self) -> Outcome<f64> {
        let (since, before) = (Instant::now(), self.clock.read()?);
        sleep(IDLE_TIME);
        Ok(self.clock.read()?.saturating_sub(before).div_duration_f64(since.elapsed()))
    }

    fn start(&mut self, rig: &Rig) -> Outcome<Start> {
        self.at_start = self.clock.read()?;
        Ok(rig.start())
    }

    /// Microseconds since the start.
    fn micros(&mut self, start: Start) -> Outcome<f64> {
        let idle = start.time.elapsed().mul_f64(self.idle_share);
        Ok(self.clock.read()?.saturating_sub(self.at_start + idle).as_secs_f64() * 1e6)
    }

    /// Microseconds from the start until the work in the background is done too, such as a snapshot.
    fn until_idle(&mut self, start: Start) -> Outcome<f64> {
        while self.share()? > self.idle_share + IDLE_SHARE {
            if Instant::now() > start.deadline {
                return Err(Halt::TooSlow("the controller is still busy".to_owned()));
            }
        }
        self.micros(start)
    }

    /// Microseconds for each operation of a batch.
    fn per_operation(
        &mut self,
        rig: &Rig,
        mut batch: impl FnMut(Start) -> Outcome<()>,
    ) -> Outcome<f64> {
        let mut costs = Vec::new();
        for _ in 0..BATCHES {
            let start = self.start(rig)?;
            batch(start)?;
            costs.push(self.micros(start)? / BATCH as f64);
        }
        Ok(median(&costs))
    }
}
