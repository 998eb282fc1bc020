//! The cluster changes all the time, but keeps its size. So the controller's memory has to stay the same.

use crate::figures::{Sheet, Unit};
use crate::rig::{Bulk, Order, Outcome, Placement, Rig, Sessions, Setup};
use std::time::{Duration, Instant};

/// The row that a goal names.
pub const GROWTH: &str = "memory, last against first";

/// The shortest time of a round. It limits the load.
const ROUND: Duration = Duration::from_millis(500);
/// After this many rounds all topics are new.
const ROUNDS_PER_TURNOVER: u32 = 20;

/// Runs the scenario once. In each round it creates topics, deletes the oldest, and fences and unfences one broker.
pub fn run(setup: Setup, sheet: &mut Sheet) -> Outcome<()> {
    Rig::run(setup, Sessions::Usual, sheet, |rig, sheet| {
        let (all, requests) = (rig.brokers.ids(), setup.requests());
        let step = requests.div_ceil(ROUNDS_PER_TURNOVER);
        rig.send(&Bulk::create(0..requests, Placement::Racks(&all))?)?;
        let change = |rig: &Rig, round: u32| -> Outcome<()> {
            let (oldest, broker) = (round * step, [all[round as usize % all.len()]]);
            let new = oldest + requests;
            rig.send(&Bulk::create(new..new + step, Placement::Racks(&all))?)?;
            rig.send(&Bulk::delete(oldest..oldest + step)?)?;
            rig.brokers.order(&broker, Order::Fence, rig.start().deadline)?;
            rig.brokers.order(&broker, Order::Unfence, rig.start().deadline).map(drop)
        };
        // After one turnover the topics have the mix of ages and ISRs that they keep.
        (0..ROUNDS_PER_TURNOVER).try_for_each(|round| change(rig, round))?;
        rig.add_bystanders()?;
        let mut samples = Vec::new();
        rig.phase(sheet, "churn", |rig, _| {
            let end = Instant::now() + Duration::from_secs(60) * setup.size.minutes;
            for round in (ROUNDS_PER_TURNOVER..u32::MAX).take_while(|_| Instant::now() < end) {
                let since = Instant::now();
                change(rig, round)?;
                std::thread::sleep(ROUND.saturating_sub(since.elapsed()));
                samples.push(rig.resident_mib()?);
            }
            Ok(())
        })?;
        // Single samples depend on whether a snapshot is being written.
        let fifth = samples.len().div_ceil(5);
        let (first, last) = (median(&samples[..fifth]), median(&samples[samples.len() - fifth..]));
        sheet.note("memory in the first fifth, median", Unit::Mib, first);
        sheet.note("memory in the last fifth, median", Unit::Mib, last);
        sheet.note("memory, largest sample", Unit::Mib, samples.into_iter().fold(0.0, f64::max));
        sheet.note(GROWTH, Unit::Percent, last / first * 100.0);
        Ok(())
    })
}

/// The median of a list that is not empty.
pub fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
