//! Topics are created: small ones one after another, and then many at once. The controller places the replicas.

use crate::figures::{Sheet, Unit};
use crate::percentile;
use crate::rig::{Bulk, Outcome, Placement, Rig, Sessions, Setup};
use quorate_client::NewTopic;
use std::time::Instant;

/// The row that a goal names.
pub const BULK: &str = "bulk: created";

/// Creates before the measured ones, so that the JVM has compiled its code.
const WARM_UP_CREATES: usize = 100;
const WARM_UP_REQUESTS: u32 = 10;
const CREATES: usize = 300;

/// Runs the scenario once.
pub fn run(setup: Setup, sheet: &mut Sheet) -> Outcome<()> {
    Rig::run(setup, Sessions::Usual, sheet, |rig, sheet| {
        let (mut times, mut number) = (Vec::new(), 0);
        rig.ask(rig.start(), |admin| {
            while times.len() < WARM_UP_CREATES + CREATES {
                number += 1;
                let since = Instant::now();
                admin.create_topic(small_topic(number))?;
                times.push(since.elapsed());
            }
            Ok(())
        })?;
        let times = &mut times[WARM_UP_CREATES..];
        times.sort_unstable();
        sheet.note_time("one topic: median", Unit::Millis, percentile(times, 50));
        sheet.note_time("one topic: 99 %", Unit::TailMillis, percentile(times, 99));

        let requests = setup.requests();
        rig.send(&Bulk::create(requests..requests + WARM_UP_REQUESTS, Placement::Controller)?)?;
        let bulk = Bulk::create(0..requests, Placement::Controller)?;
        rig.add_bystanders()?;
        rig.phase(sheet, "bulk", |rig, sheet| {
            rig.note_rate(sheet, BULK, &bulk)?;
            rig.await_rest(rig.start(), 0).map(drop)
        })
    })
}

/// A topic with one partition of three replicas.
pub fn small_topic(number: usize) -> NewTopic {
    let (name, partitions, replication_factor) = (format!("single-{number}"), Some(1), Some(3));
    NewTopic { name, partitions, replication_factor, ..Default::default() }
}
