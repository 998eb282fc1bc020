//! All brokers vanish, and return at once after an unclean stop. Then the controllers restart, and all topics are deleted.

use crate::figures::{Sheet, Unit};
use crate::rig::{Bulk, Order, Outcome, Placement, Rig, Sessions, Setup};
use std::thread::sleep;
use std::time::Duration;

// The rows that goals name.
pub const UNFENCED: &str = "return: all brokers are unfenced";
pub const LED: &str = "return: all partitions have a leader";
pub const RESIDENT: &str = "memory after the storm";
pub const RESIDENT_RESTARTED: &str = "memory after the restart";

/// The time that a controller gets to finish its snapshot and to return free memory, for each 500,000 partitions.
const SETTLE: Duration = Duration::from_secs(4);

/// Runs the scenario once.
pub fn run(setup: Setup, sheet: &mut Sheet) -> Outcome<()> {
    Rig::run(setup, Sessions::Usual, sheet, |rig, sheet| {
        let (all, partitions) = (rig.brokers.ids(), setup.size.partitions);
        let settle = SETTLE.mul_f64((f64::from(partitions) / 500_000.0).max(1.0));
        let create = Bulk::create(0..setup.requests(), Placement::Racks(&all))?;
        let delete = Bulk::delete(0..setup.requests())?;
        rig.add_bystanders()?;
        rig.phase(sheet, "create", |rig, sheet| {
            rig.note_rate(sheet, "create: with given replicas", &create)?;
            rig.await_rest(rig.start(), 0).map(drop)
        })?;
        rig.phase(sheet, "fence", |rig, sheet| {
            let start = rig.vanish(&all)?;
            let time = rig
                .await_rest(start, partitions)
                .and_then(|_| rig.await_offline(start, partitions).map(|()| rig.last_work(start)));
            rig.note_time(sheet, "fence: all brokers are fenced", time)
        })?;
        rig.phase(sheet, "return", |rig, sheet| {
            let start = rig.start();
            let done = rig.brokers.order(&all, Order::Start, start.deadline);
            let unfenced = start.time.elapsed();
            rig.note_time(sheet, UNFENCED, done.map(|_| unfenced))?;
            let time = rig.await_rest(start, partitions).and_then(|_| {
                rig.await_offline(start, 0).map(|()| rig.last_work(start).max(unfenced))
            });
            rig.note_time(sheet, LED, time)?;
            sleep(settle);
            Ok(())
        })?;
        sheet.note(RESIDENT, Unit::Mib, rig.resident_mib()?);
        sheet.note("memory at its peak", Unit::Mib, rig.peak_mib()?);

        let time = rig.restart();
        rig.note_time(sheet, "restart: a broker gets a response", time)?;
        sleep(settle);
        sheet.note(RESIDENT_RESTARTED, Unit::Mib, rig.resident_mib()?);
        rig.forget_waits();
        rig.phase(sheet, "delete", |rig, sheet| {
            let time = rig.send(&delete);
            rig.note_time(sheet, "delete: all topics are gone", time)?;
            rig.await_rest(rig.start(), 0).map(drop)
        })
    })
}
