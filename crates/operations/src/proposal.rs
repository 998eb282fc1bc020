//! How a plan is stored in the internal topic.

use crate::clients::Context;
use crate::digest;
use crate::event::NewPlan;
use crate::outdated::count_left_out;
use crate::record::{Broker, MovesPart, OtherFields, Proposal, Record, VERSION};
use crate::request::Call;
use crate::task::{Task, TaskId, TaskStatus};
use quorate_base::Offset;
use std::sync::Arc;

/// The records of a plan: new brokers, the moves, and the proposal itself last.
pub(crate) fn proposal_records(
    id: TaskId,
    call: &Call,
    plan: &NewPlan,
    note: Option<&str>,
    read_end: Offset,
    cx: &Context<'_>,
) -> Vec<Record> {
    let other = OtherFields::new;
    let new_brokers = plan.cluster.brokers.keys().filter(|id| !cx.contents.brokers.contains(id));
    let mut records: Vec<Record> = new_brokers
        .map(|id| Record::Broker(*id, Broker { version: VERSION, other: other() }))
        .collect();
    let mut report = plan.report.clone().with_finite_numbers();
    report.summary.notes.extend(note.map(str::to_owned));
    let owned = cx.contents.owner.as_ref().map(|(_, owner)| &owner.requested);
    let mut moves = Vec::with_capacity(plan.moves.len());
    for it in &plan.moves {
        let target = plan.cluster.partitions.get(&it.partition).and_then(|it| it.target.as_ref());
        let by_others = target.is_some_and(|target| {
            owned.is_none_or(|owned| {
                !owned.iter().any(|own| own.partition == it.partition && own.to == *target)
            })
        });
        if by_others {
            report.summary.notes.push(format!(
                "{} stays as it is: another administrator is reassigning it.",
                it.partition
            ));
        } else {
            moves.push(it.clone());
        }
    }
    let mut parts = 0;
    for moves in moves.chunks(cx.settings.moves_per_record.max(1)) {
        let (version, written_ms) = (VERSION, cx.now.wall_ms);
        let part = MovesPart { version, moves: moves.to_vec(), written_ms, other: other() };
        records.push(Record::Moves(id, parts, Arc::new(part)));
        parts += 1;
    }
    let left_out = count_left_out(&call.parameters.request, &moves, &plan.cluster);
    let (version, call, digest) = (VERSION, call.clone(), Some(digest::of_moves(&moves)));
    let (excluded, other) = (cx.settings.excluded_topics.clone(), other());
    let proposal =
        Proposal { version, call, read_end, parts, digest, left_out, excluded, report, other };
    records.push(Record::Proposal(id, Arc::new(proposal)));
    records
}

/// The task that these records of a plan would be, if they were stored.
pub(crate) fn preview(id: TaskId, call: &Call, records: Vec<Record>) -> Task {
    let (mut report, mut moves) = (None, Vec::new());
    for record in records {
        match record {
            Record::Moves(_, _, part) => moves.push(part),
            Record::Proposal(_, proposal) => report = Some(proposal.report.clone()),
            _ => {}
        }
    }
    Task { id, call: call.clone(), status: TaskStatus::Completed, is_plan: true, report, moves }
}
