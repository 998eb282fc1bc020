//! Brokers leave: one rack vanishes, those of a second rack shut down one after another, and its last one is unregistered.
//! Every partition keeps its replica in the third rack, so it always has a leader.

use crate::figures::Sheet;
use crate::rig::{Bulk, Order, Outcome, Placement, Rig, Sessions, Setup, Start, rack};
use quorate_client::ClientError;
use quorate_protocol::messages::UnregisterBrokerRequest;
use std::time::Duration;

// The rows that goals name.
pub const RACK: &str = "rack: its brokers have left all ISRs";
pub const SHUTDOWNS: &str = "shutdowns: the last broker may stop";
pub const UNREGISTERED: &str = "unregister: the broker has left all ISRs";

/// Runs the scenario once.
pub fn run(setup: Setup, sheet: &mut Sheet) -> Outcome<()> {
    Rig::run(setup, Sessions::Usual, sheet, |rig, sheet| {
        let all = rig.brokers.ids();
        let (vanishing, leaving) = (rack(&all, 2), rack(&all, 1));
        let (unregistered, stopping) = (leaving[0], &leaving[1..]);
        rig.send(&Bulk::create(0..setup.requests(), Placement::Racks(&all))?)?;
        rig.add_bystanders()?;
        rig.phase(sheet, "rack", |rig, sheet| {
            let time = rig.await_rest(rig.vanish(&vanishing)?, setup.size.partitions);
            rig.note_time(sheet, RACK, time)
        })?;
        rig.phase(sheet, "shutdowns", |rig, sheet| {
            let start = rig.start();
            let time = shut_down(rig, stopping, start)
                .and_then(|took| rig.await_rest(start, 0).map(|last_record| last_record.max(took)));
            rig.note_time(sheet, SHUTDOWNS, time)
        })?;
        rig.phase(sheet, "unregister", |rig, sheet| {
            rig.brokers.order(&[unregistered], Order::Vanish, rig.start().deadline)?;
            let start = rig.start();
            let response = rig.ask(start, |admin| {
                let request =
                    UnregisterBrokerRequest { broker_id: unregistered, ..Default::default() };
                let code = admin.connection().call(request)?.error_code;
                ClientError::check(|| format!("unregister broker {unregistered}"), code, None)
            });
            let took = start.time.elapsed();
            let time = response.and_then(|()| rig.await_rest(start, 0));
            rig.note_time(sheet, UNREGISTERED, time.map(|last_record| last_record.max(took)))
        })
    })
}

/// A broker may stop when all others have reported that they know its successors. They report at once here. Otherwise
/// the result would be their heartbeat interval, whatever the controller does.
fn shut_down(rig: &Rig, ids: &[i32], start: Start) -> Outcome<Duration> {
    for id in ids {
        let others: Vec<i32> = rig.brokers.ids().into_iter().filter(|it| it != id).collect();
        while !rig.brokers.order(&[*id], Order::AskToStop, start.deadline)? {
            rig.await_look(start)?;
            rig.brokers.order(&others, Order::Report, start.deadline)?;
        }
    }
    Ok(start.time.elapsed())
}
