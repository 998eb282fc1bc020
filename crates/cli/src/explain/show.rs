//! Explanations as text and as JSON.

use super::source::LoadedHistory;
use crate::table::table;
use quorate_base::{NodeId, utc_text};
use quorate_controller::PartitionProblem;
use quorate_controller::explain::{Event, Explanation, LogPosition, ReassignmentBlocker};
use serde_json::{Value, json};
use std::fmt::Write;

/// The position in the log that the explanation is based on, and any damage to the log.
pub fn heading(told: &LoadedHistory) -> String {
    let mut text = format!("as of {}\n", told.end);
    if let Some(why) = &told.damage {
        let _ = writeln!(text, "the log is damaged, and was read up to there: {why}");
    }
    text
}

/// One partition with everything that is known.
pub fn in_full(it: &Explanation) -> String {
    let mut text = format!("{}-{}: {}\n", it.topic, it.index, it.summary());
    for (about, what) in it.lines() {
        let _ = writeln!(text, "  {about:<12}{what}");
    }
    text
}

/// A line for each partition with a problem.
pub fn problems(all: &[Explanation]) -> String {
    if all.is_empty() {
        return "all partitions have a leader, and all their replicas are in sync\n".to_owned();
    }
    let row = |it: &Explanation| {
        let problem = PartitionProblem::of(&it.partition, it.required_in_sync);
        let offline = it.partition.leader().is_none().then(|| match &it.past.leader {
            Some(event) => format!("{}; since {event}", it.summary()),
            None => it.summary(),
        });
        let left =
            it.past.left_isr.iter().map(|(id, left)| format!("{id} is not in sync since {left}"));
        let why = offline.into_iter().chain(left).collect::<Vec<_>>().join("; ");
        [
            format!("{}-{}", it.topic, it.index),
            problem.map(|it| it.to_string()).unwrap_or_default(),
            it.partition.leader().map_or("none".to_owned(), |id| id.to_string()),
            ids(it.partition.isr()),
            ids(it.partition.replicas()),
            if why.is_empty() {
                "it began before this log; a directory (--dir) may reach further back".to_owned()
            } else {
                why
            },
        ]
    };
    let title = ["partition", "problem", "leader", "in sync", "replicas", "why"];
    let mut rows = vec![title.map(str::to_owned)];
    rows.extend(all.iter().map(row));
    trimmed(&table(&rows))
}

/// A line for each partition.
pub fn topic(all: &[Explanation]) -> String {
    let row = |it: &Explanation| {
        let partition = &it.partition;
        // A preferred leader needs no explanation.
        let event = it.past.leader.as_ref().filter(|_| !partition.has_preferred_leader());
        let mut why = it.summary();
        if let Some(event) = event {
            let _ = write!(why, "; since {event}");
        }
        for (id, left) in &it.past.left_isr {
            if event.is_none_or(|it| it.at != left.at) {
                let _ = write!(why, "; {id} is not in sync since {left}");
            }
        }
        [
            it.index.to_string(),
            partition.leader().map_or("none".to_owned(), |id| id.to_string()),
            ids(partition.isr()),
            ids(partition.replicas()),
            why,
        ]
    };
    let mut rows = vec![["partition", "leader", "in sync", "replicas", "why"].map(str::to_owned)];
    rows.extend(all.iter().map(row));
    trimmed(&table(&rows))
}

/// A line for each reassignment, with its age at `now_ms`.
pub fn reassignments(all: &[Explanation], now_ms: i64) -> String {
    if all.is_empty() {
        return "nothing is being reassigned\n".to_owned();
    }
    let row = |it: &Explanation| {
        let waits: Vec<String> = it.waits.iter().map(ReassignmentBlocker::to_string).collect();
        [
            format!("{}-{}", it.topic, it.index),
            since(it, now_ms),
            ids(it.partition.adding()),
            ids(it.partition.removing()),
            waits.join(", ") + &since_when(it),
        ]
    };
    let mut rows = vec![["partition", "since", "adds", "removes", "waits for"].map(str::to_owned)];
    rows.extend(all.iter().map(row));
    let stuck = all.iter().filter(|it| is_stuck(it)).count();
    let mut text = trimmed(&table(&rows));
    let _ = match stuck {
        0 => writeln!(text, "{} reassignment(s) going on", all.len()),
        _ => writeln!(
            text,
            "{} reassignment(s) going on; {stuck} will not end by waiting: bring back what they wait for, or \
             cancel them (kafka-reassign-partitions --cancel)",
            all.len()
        ),
    };
    // Without eligible leader replicas, a dead broker stays in the ISR.
    let is_at_risk = |it: &&Explanation| {
        it.partition.leader().is_none()
            || quorate_controller::reassignment::Revert::of(&it.partition).unclean
    };
    if let Some(Explanation { topic, index, .. }) = all.iter().find(is_at_risk) {
        let _ = writeln!(
            text,
            "Do not cancel one without a leader, or without an original replica in sync, such as {topic}-{index}: a new replica may have \
             the last copy. Bring its brokers back first, or use `quorate elect`"
        );
    }
    if all.iter().any(|it| it.waits.contains(&ReassignmentBlocker::NextChange)) {
        text += "One that waits for the next change needs neither: the same request completes it at once\n";
    }
    text
}

fn is_stuck(it: &Explanation) -> bool {
    it.waits.iter().any(|wait| wait.is_stuck())
}

fn since(it: &Explanation, now_ms: i64) -> String {
    match (&it.past.reassignment, it.begins) {
        (Some(event), _) => {
            let time_ms = event.at.time_ms;
            format!("{} ({})", utc_text(time_ms), age(now_ms - time_ms))
        }
        (None, Some(at)) => {
            format!("before {} (over {})", utc_text(at.time_ms), age(now_ms - at.time_ms))
        }
        (None, None) => "?".to_owned(),
    }
}

/// Since when the brokers that it waits for are unavailable.
fn since_when(it: &Explanation) -> String {
    let away = it.waits.iter().filter_map(|wait| match wait {
        ReassignmentBlocker::Broker(id, _) => {
            it.replicas.iter().find(|one| one.broker == *id)?.since
        }
        _ => None,
    });
    away.min().map_or_else(String::new, |at| format!(" since {at}"))
}

/// Formats an age in the largest unit that fits at least once.
fn age(ms: i64) -> String {
    let seconds = ms.max(0) / 1000;
    let units = [(86_400, "d"), (3600, "h"), (60, "m")];
    let unit = units.into_iter().find(|(length, _)| seconds >= *length);
    unit.map_or_else(
        || format!("{seconds}s"),
        |(length, unit)| format!("{}{unit}", seconds / length),
    )
}

fn ids(ids: &[NodeId]) -> String {
    match ids {
        [] => "-".to_owned(),
        some => some.iter().map(NodeId::to_string).collect::<Vec<_>>().join(","),
    }
}

fn trimmed(text: &str) -> String {
    text.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

/// The full result as JSON.
pub fn json(told: &LoadedHistory, all: &[Explanation]) -> Value {
    json!({
        "asOf": { "offset": told.end.offset, "epoch": told.end.epoch },
        "begins": told.chronicle.begins().map(place),
        "damage": told.damage,
        "partitions": all.iter().map(one).collect::<Vec<_>>(),
    })
}

fn one(it: &Explanation) -> Value {
    let partition = &it.partition;
    let left = it.past.left_isr.iter();
    let left: Vec<Value> =
        left.map(|(id, it)| json!({ "broker": id, "event": event(it) })).collect();
    let replica = |it: &quorate_controller::explain::Replica| json!({ "broker": it.broker, "state": it.standing.to_string(), "since": it.since.map(place) });
    let comeback = |it: &quorate_controller::explain::PotentialLeader| json!({ "broker": it.broker, "onlyIfShutDownCleanly": it.only_if_clean, "unclean": it.unclean });
    let reassignment = partition.is_reassigning().then(|| {
        json!({
            "adding": partition.adding(),
            "removing": partition.removing(),
            "began": it.past.reassignment.as_ref().map(event),
            "waitsFor": it.waits.iter().map(ReassignmentBlocker::to_string).collect::<Vec<_>>(),
            "stuck": is_stuck(it),
        })
    });
    json!({
        "topic": it.topic.as_str(),
        "partition": it.index,
        "summary": it.summary(),
        "leader": partition.leader(),
        "leaderEvent": it.past.leader.as_ref().map(event),
        "isr": partition.isr(),
        "isrEvent": it.past.isr.as_ref().map(event),
        "leftIsr": left,
        "elr": partition.elr(),
        "lastKnownElr": partition.last_known_elr(),
        "replicas": it.replicas.iter().map(replica).collect::<Vec<_>>(),
        "minInsyncReplicas": it.required_in_sync,
        "uncleanElectionAllowed": it.rules.unclean_election,
        "comesBackWith": it.comebacks.iter().map(comeback).collect::<Vec<_>>(),
        "couldBeForced": it.forced,
        "reassignment": reassignment,
    })
}

fn place(at: LogPosition) -> Value {
    json!({ "offset": at.offset, "epoch": at.epoch, "time": utc_text(at.time_ms) })
}

fn event(it: &Event) -> Value {
    let mut shown = place(it.at);
    shown["cause"] = json!(it.cause.to_string());
    shown["unclean"] = json!(it.unclean);
    shown["askedBy"] = json!(it.asked_by);
    shown
}
