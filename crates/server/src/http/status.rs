//! `/status`: the state of the node in JSON, for people and scripts.

use super::health::{self, StopCheck, VoterHealth, endpoints};
use super::levels;
use super::state::HttpState;
use crate::driver::meter::CoreView;
use quorate_base::{NodeId, Now, OffsetAndEpoch, Time};
use quorate_client::host_port;
use quorate_ops::health::{Reports, TimedReport};
use quorate_ops::report::NodeReport;
use quorate_ops::stop_node::{can_return, migration_can_continue};
use quorate_raft::ReplicaStatus;
use serde_json::{Value, json};
use std::time::Duration;

/// Everything except the hash, which takes time to calculate.
pub fn status(state: &HttpState, hash: Option<(i64, u64)>) -> Value {
    let now = state.now();
    let view = state.view();
    let alive = health::alive(&state.signs(view.as_deref(), now)).err();
    let (me, report) = (&state.identity, state.report());
    let voters = view.iter().flat_map(|it| &it.node.quorum.voters).map(|it| it.key.id);
    let other_voters: Vec<_> = voters.filter(|id| *id != me.node_id).collect();
    let mut out = json!({
        "node_id": me.node_id,
        "cluster_id": me.cluster_id,
        "directory_id": me.directory_id.to_string(),
        "version": env!("CARGO_PKG_VERSION"),
        "listeners": me.listeners.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "uptime_ms": millis(now.time.since(Time::ZERO)),
        "alive": alive.is_none(),
        "ready": report.not_ready.is_none(),
        "not_ready_reason": report.not_ready.clone().or(alive),
        "incidents": report.incidents,
        "migration_problem": report.migration_problem,
        "fast_fencing": report.fast_fencing,
        "fast_fencing_advice": report.fast_fencing.text(&own_address(state), &other_voters),
    });
    if let Some(view) = view.as_deref() {
        extend(&mut out, of_view(state, view, now));
        out["safe_to_stop"] = may_stop(me.node_id, view, now, &report);
    }
    if let Some((offset, hash)) = hash {
        out["image_hash"] = json!({ "offset": offset, "hash": format!("{hash:016x}") });
    }
    out
}

fn extend(out: &mut Value, more: Value) {
    if let (Value::Object(out), Value::Object(more)) = (out, more) {
        out.extend(more);
    }
}

fn of_view(state: &HttpState, view: &CoreView, now: Now) -> Value {
    let (status, quorum) = (&view.node.status, &view.node.quorum);
    let standbys = health::voter_health(view, state.identity.node_id, now);
    let voters: Vec<Value> = match &standbys {
        Some(all) => all.iter().map(standby).collect(),
        None => quorum
            .voters
            .iter()
            .map(|it| {
                json!({
                    "node_id": it.key.id,
                    "directory_id": it.key.directory_id.map(|id| id.to_string()),
                    "endpoints": endpoints(&it.listeners),
                })
            })
            .collect(),
    };
    let observers: Vec<Value> =
        quorum.observers.iter().map(|it| observer(it, quorum.log_end, now)).collect();
    json!({
        "role": status.role,
        "active": status.active,
        "is_voter": quorum.is_voter,
        "lacks_its_vote": quorum.missing_vote.is_some(),
        "epoch": status.epoch,
        "leader": status.leader,
        "kraft_version": quorum.kraft_version,
        "metadata_version": metadata_version(state, view),
        "voters": voters,
        "observers": if standbys.is_some() { json!(observers) } else { Value::Null },
        "voter_change_pending": quorum.voter_change,
        "quorum": standbys.as_ref().map(|all| json!({
            "caught_up": all.iter().filter(|it| it.is_caught_up).count(),
            "majority": all.len() / 2 + 1,
            "failures_tolerated": health::failures_tolerated(all, &quorum.other_lists),
        })),
        "following": quorum.following.map(|it| json!({
            "leader": it.leader,
            "since_last_fetch_ms": it.last_fetch.map(|at| millis(now.time.since(at))),
            "leader_high_watermark": it.leader_high_watermark,
            "snapshot_being_fetched": it.download.map(|(id, bytes)| json!({ "id": id.to_string(), "bytes": bytes })),
        })),
        "high_watermark": status.high_watermark,
        "applied": status.applied,
        "applied_timestamp_ms": view.node.applied_timestamp_ms,
        "log_start": quorum.log_start,
        "log_end": status.log_end,
        "log_synced": quorum.persisted,
        "unsynced_for_ms": view.unsynced_since.map(|at| millis(now.time.since(at))),
        "snapshot": state.snapshot(view, now).map(|it| json!({
            "offset": it.id.offset,
            "epoch": it.id.epoch,
            "age_seconds": it.age_seconds,
            "being_written": view.node.writing_snapshot,
        })),
        "waits_for": view.node.next_timeout.map(|(at, why)| json!({
            "what": why,
            "due_in_ms": millis(at.since(now.time)),
        })),
        "as_of_ms_ago": millis(now.time.since(view.at.time)),
    })
}

fn metadata_version(state: &HttpState, view: &CoreView) -> Value {
    let voters: Vec<NodeId> = view.node.quorum.voters.iter().map(|it| it.key.id).collect();
    levels::metadata_version(&state.image(), &voters, &own_address(state))
}

/// For the commands in advice.
fn own_address(state: &HttpState) -> String {
    let listener = state.identity.listeners.first();
    listener.map_or_else(|| "HOST:PORT".to_owned(), |it| host_port(&it.host, it.port))
}

/// Unlike `/safe-to-stop`, it asks no other controller.
fn may_stop(me: NodeId, view: &CoreView, now: Now, report: &NodeReport) -> Value {
    let mut verdict = health::is_safe_to_stop(view, me, me, now);
    let own =
        TimedReport { report: report.clone(), asked_ms: now.wall_ms, received_ms: now.wall_ms };
    let reports = Reports::from([(me, Ok(own))]);
    let checked = can_return(&reports, me).and_then(|()| migration_can_continue(&reports, me));
    if let (Some(true), Err(why)) = (verdict.answer, checked) {
        verdict = StopCheck { answer: Some(false), why };
    }
    // The node to ask, if this one does not know the result.
    let ask = view.node.quorum.leader.filter(|_| verdict.answer.is_none());
    json!({ "answer": verdict.answer, "ask": ask, "reason": verdict.why })
}

fn standby(it: &VoterHealth) -> Value {
    json!({
        "node_id": it.key.id,
        "directory_id": it.key.directory_id.map(|id| id.to_string()),
        "endpoints": endpoints(&it.listeners),
        "log_end": it.log_end,
        "lag": it.lag,
        "since_last_fetch_ms": it.since_fetch.map(millis),
        "last_fetch_timestamp_ms": it.last_fetch_ms,
        "last_caught_up_timestamp_ms": it.last_caught_up_ms,
        "caught_up": it.is_caught_up,
        "safe_to_stop": it.is_safe_to_stop,
    })
}

fn observer(it: &ReplicaStatus, log_end: OffsetAndEpoch, now: Now) -> Value {
    json!({
        "node_id": it.key.id,
        "directory_id": it.key.directory_id.map(|id| id.to_string()),
        "log_end": it.log_end,
        "lag": it.log_end.map(|end| (log_end.offset - end).max(0)),
        "last_fetch_timestamp_ms": it.last_fetch.map(|at| now.wall_ms_of(at)),
        "last_caught_up_timestamp_ms": it.last_caught_up.map(|at| now.wall_ms_of(at)),
    })
}

fn millis(it: Duration) -> u64 {
    u64::try_from(it.as_millis()).unwrap_or(u64::MAX)
}
