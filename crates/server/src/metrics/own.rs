//! Quorate's own metrics, in addition to Kafka's. They have the same names in each dialect.

use super::sample::Sample;
use super::table::{
    Metric, Row, Shape, Values, count, idle_ratio, maybe, maybe_of_view, number, of_view,
};
use super::text::Kind;
use super::zk_migration;
use crate::driver::queue::WaitingRequests;
use crate::http::health::VoterHealth;
use crate::telemetry::{EventKind, Histogram};
use quorate_base::{Incident, NodeId};
use quorate_controller::{UNCOMMITTED_BYTES_MAX, UNCOMMITTED_RECORDS_MAX};
use std::collections::BTreeMap;
use std::time::Duration;

const fn row(
    name: &'static str,
    kind: Kind,
    help: &'static str,
    source: fn(&Sample) -> Values,
) -> Metric {
    Metric { group: ("", ""), name, shape: Shape::Own(kind), help, source }
}

fn histogram(s: &Sample, histogram: &Histogram) -> Values {
    Values::Distributions(vec![(Vec::new(), histogram.read(s.uptime, &[]))])
}

fn by_kind(s: &Sample, pick: fn(&Sample, EventKind) -> &Histogram) -> Values {
    let row = |kind: EventKind| {
        (vec![("event", kind.name().to_owned())], pick(s, kind).read(s.uptime, &[]))
    };
    Values::Distributions(EventKind::ALL.into_iter().map(row).collect())
}

fn by_label(label: &'static str, counts: BTreeMap<&'static str, u64>) -> Values {
    let row = |(value, count): (&str, u64)| (vec![(label, value.to_owned())], count as f64);
    Values::Numbers(counts.into_iter().map(row).collect())
}

fn round_trips(s: &Sample) -> Values {
    let row = |((node, api), histogram): (
        (NodeId, quorate_protocol::ApiKey),
        std::sync::Arc<Histogram>,
    )| {
        let labels = vec![("node", node.to_string()), ("request", api.name().to_owned())];
        (labels, histogram.read(s.uptime, &[]))
    };
    Values::Distributions(s.telemetry.peers.round_trips().into_iter().map(row).collect())
}

fn by_voter(s: &Sample, read: impl Fn(&VoterHealth) -> Option<f64>) -> Values {
    let mut rows: Vec<(Row, f64)> = Vec::new();
    for standby in s.standbys.iter().flatten().filter(|it| !it.is_self) {
        if let Some(value) = read(standby) {
            rows.push((vec![("node", standby.key.id.to_string())], value));
        }
    }
    Values::Numbers(rows)
}

fn of_role(s: &Sample) -> Values {
    let role = s.view.as_ref().map_or("unattached", |it| it.node.status.role);
    Values::Numbers(vec![(vec![("role", role.to_owned())], 1.0)])
}

fn brokers(s: &Sample) -> Values {
    let states = [
        ("active", s.brokers.active),
        ("fenced", s.brokers.fenced),
        ("in_controlled_shutdown", s.brokers.in_controlled_shutdown),
    ];
    let row = |(state, count): (&str, usize)| (vec![("state", state.to_owned())], count as f64);
    Values::Numbers(states.into_iter().map(row).collect())
}

fn by_incident(read: impl Fn(Incident) -> u64) -> Values {
    by_label("kind", Incident::ALL.into_iter().map(|it| (it.name(), read(it))).collect())
}

fn guesses(s: &Sample) -> Values {
    by_label("result", [("right", s.fencing.right), ("wrong", s.fencing.wrong)].into())
}

/// One number of each queue; `pick` gets what waits, and the limit.
fn by_queue(s: &Sample, pick: fn((usize, usize)) -> usize) -> Values {
    let uncommitted = s.view.as_ref().map(|it| it.node.status).filter(|it| it.active);
    let uncommitted = uncommitted.map_or(0, |it| it.log_end - it.high_watermark.unwrap_or(0));
    let bytes = s.view.as_ref().map_or(0, |it| it.node.uncommitted_bytes);
    let queues = &s.telemetry.queues;
    let levels = [
        ("requests", (s.waiting_requests, WaitingRequests::MAX)),
        ("uncommitted_records", (uncommitted as usize, UNCOMMITTED_RECORDS_MAX as usize)),
        ("uncommitted_bytes", (bytes, UNCOMMITTED_BYTES_MAX)),
        ("log_bytes", queues.log_bytes.get()),
        ("snapshot_bytes", queues.snapshot_bytes.get()),
        ("old_images", queues.old_images.get()),
        ("audit_bytes", s.telemetry.audit.waiting_bytes.get()),
        ("stderr_lines", crate::logging::queue_level()),
    ];
    by_label("queue", levels.map(|(name, level)| (name, pick(level) as u64)).into())
}

fn yes(flag: bool) -> f64 {
    f64::from(u8::from(flag))
}

use Kind::{Counter, Gauge};

/// All metrics that Kafka does not have.
#[rustfmt::skip]
pub static METRICS: &[Metric] = &[
    row("quorate_build_info", Gauge, "Always 1; the release is a label.", |_| Values::Numbers(vec![(vec![("version", env!("CARGO_PKG_VERSION").to_owned())], 1.0)])),
    row("quorate_ready", Gauge, "1 if /readyz says ready.", |s| number(yes(s.not_ready.is_none()))),
    row("quorate_incidents_total", Counter, "Reports of incidents, by kind. Each has a line in the log with cause and remedy. A situation that lasts is reported every minute.", |s| by_incident(|it| s.telemetry.incidents.count(it))),
    row("quorate_incident_active", Gauge, "1 while an incident of this kind needs attention: for 150 seconds after its last report, and for an hour after an unclean election.", |s| by_incident(|it| s.telemetry.incidents.is_active(it, s.now.time).into())),
    row("quorate_core_heartbeat_age_seconds", Gauge, "Time since the core thread last ran. It runs at least twice per second.", |s| maybe(s.telemetry.core.heartbeat().map(|at| s.now.time.since(at).as_secs_f64()))),
    row("quorate_log_fsync_seconds", Kind::Histogram, "Time to sync the metadata log.", |s| histogram(s, &s.telemetry.fsync)),
    row("quorate_log_append_seconds", Kind::Histogram, "Time from the decision to append until this node has synced the batch. It includes the wait for the previous sync.", |s| histogram(s, &s.telemetry.core.append)),
    row("quorate_log_unsynced_seconds", Gauge, "How long the oldest append that is not synced yet has waited; 0 if there is none. Updated twice per second.", |s| of_view(s, |it| it.unsynced_since.map_or(Duration::ZERO, |since| it.at.time.since(since)).as_secs_f64())),
    row("quorate_disk_free_bytes", Gauge, "Bytes that may still be written to the file system of the metadata log. Updated every ten seconds.", |s| maybe(s.files.disk_free_bytes.map(|it| it as f64))),
    row("quorate_disk_size_bytes", Gauge, "Size of that file system.", |s| maybe(s.files.disk_size_bytes.map(|it| it as f64))),
    row("quorate_vote_files_valid", Gauge, "How many of the two files that hold this node's vote exist, are intact, and have the newest epoch. Below 2, the next damage loses the vote. Updated every ten seconds.", |s| maybe(s.files.valid_vote_files.map(|it| it as f64))),
    row("quorate_commit_seconds", Kind::Histogram, "Time from deciding to append until a majority has synced it; on the leader.", |s| histogram(s, &s.telemetry.core.commit)),
    row("quorate_event_queue_seconds", Kind::Histogram, "Time that events waited for the core thread, by kind; for timeouts, how late they were.", |s| by_kind(s, |s, kind| s.telemetry.core.queue_of(kind))),
    row("quorate_event_processing_seconds", Kind::Histogram, "Time that the core thread took for an event, by kind.", |s| by_kind(s, |s, kind| s.telemetry.core.step_of(kind))),
    row("quorate_queue_size", Gauge, "What waits, by queue: `requests` for the core thread, `uncommitted_records` and `uncommitted_bytes` of the leader, `log_bytes`, `snapshot_bytes` and `audit_bytes` for the disk, `old_images` to be freed, `stderr_lines` of the log.", |s| by_queue(s, |(size, _)| size)),
    row("quorate_queue_limit", Gauge, "The limit of that queue. At the limit, requests and writes wait, users' changes get REQUEST_TIMED_OUT, and lines are dropped and counted.", |s| by_queue(s, |(_, limit)| limit)),
    row("quorate_backlog_decisions", Gauge, "Large decisions about brokers that are made in steps, or wait for their turn. At most two for each broker, and one for elections.", |s| of_view(s, |it| it.node.backlog.decisions as f64)),
    row("quorate_backlog_waiting_events", Gauge, "Requests and ended sessions of brokers that wait for such a decision. At most eight for each broker.", |s| of_view(s, |it| it.node.backlog.waiting_events as f64)),
    row("quorate_images_freed_by_core_total", Counter, "Old images that the core thread freed itself, because the queue of the thread for that was full.", |s| number(s.telemetry.core.images_freed.get() as f64)),
    row("quorate_peer_round_trip_seconds", Kind::Histogram, "Time until another controller answered, by its id and the API. The leader delays a Fetch for up to half a second when it has no new records.", round_trips),
    row("quorate_peer_failures_total", Counter, "Requests to other controllers without a usable response, by reason.", |s| by_label("reason", s.telemetry.peers.failures.get())),
    row("quorate_connections", Gauge, "Open connections from outside, by listener.", |s| Values::Numbers(s.telemetry.connections.by_listener().into_iter().map(|(name, it)| (vec![("listener", name)], it.opened.saturating_sub(it.closed) as f64)).collect())),
    row("quorate_connections_refused_total", Counter, "Connections refused, by the setting that limits them.", |s| by_label("limit", s.telemetry.connections.refused.get())),
    row("quorate_connections_ended_total", Counter, "Connections ended, by reason.", |s| by_label("reason", s.telemetry.connections.ended.get())),
    row("quorate_malformed_requests_total", Counter, "Connections closed because of an invalid or unsupported request, by kind of error.", |s| by_label("kind", s.telemetry.connections.parser_errors.get())),

    row("quorate_certificate_expiry_timestamp_seconds", Gauge, "Earliest expiry of this node's certificates and their CAs, in seconds since 1970. Updated every five seconds; absent without TLS.", |s| maybe(s.telemetry.certificates.first_ends_seconds().map(|it| it as f64))),
    row("quorate_tls_stores_invalid", Gauge, "Key and trust stores whose new files cannot be used. The previous content stays in use. The log says why.", |s| number(s.telemetry.certificates.unusable_stores() as f64)),
    row("quorate_audit_lines_total", Counter, "Lines written to the audit.", |s| number(s.telemetry.audit.lines.get() as f64)),
    row("quorate_audit_lost_total", Counter, "Lines of the audit that were lost, by reason: `disk` (it cannot be written, or too little space is free), `queue` (more than could be written).", |s| by_label("reason", s.telemetry.audit.lost.get())),
    row("quorate_audit_denials_suppressed_total", Counter, "Denials that the audit counts, but does not list.", |s| number(s.telemetry.audit.suppressed.get() as f64)),

    row("quorate_active", Gauge, "1 on the active controller, 0 elsewhere; the sum over the quorum must be 1.", |s| number(yes(s.is_active()))),
    row("quorate_role", Gauge, "Always 1; a label has this node's role.", of_role),
    row("quorate_epoch", Gauge, "The epoch.", |s| of_view(s, |it| f64::from(it.node.status.epoch))),
    row("quorate_high_watermark", Gauge, "All records below are committed, as far as this node knows.", |s| maybe_of_view(s, |it| it.node.status.high_watermark.map(|it| it as f64))),
    row("quorate_log_end_offset", Gauge, "One past the last record of the local log.", |s| of_view(s, |it| it.node.status.log_end as f64)),
    row("quorate_leader_changes_total", Counter, "New leaders that this node has seen, including itself.", |s| number(s.telemetry.core.new_leaders.get() as f64)),
    row("quorate_records_appended_total", Counter, "Records that this node appended as the leader.", |s| number(s.telemetry.core.appended_records.total() as f64)),
    row("quorate_core_idle_ratio", Gauge, "Share of time that the core thread was idle, over the last 30 to 60 seconds.", idle_ratio),
    row("quorate_clock_ahead_of_leader_seconds", Gauge, "How far this machine's clock is ahead of the leader's, negative if it is behind; on followers, after a minute.", |s| maybe(s.view.as_ref().and_then(|it| it.node.quorum.following.as_ref()?.clock_ahead_ms).map(|ms| ms as f64 / 1000.0))),
    row("quorate_quorum_voters", Gauge, "Voters.", |s| of_view(s, |it| it.node.quorum.voters.len() as f64)),
    row("quorate_quorum_voters_caught_up", Gauge, "Voters that fetched and were caught up within the fetch timeout, the leader included; on the leader only.", |s| maybe(s.standbys.as_ref().map(|all| all.iter().filter(|it| it.is_caught_up).count() as f64))),
    row("quorate_quorum_failures_tolerated", Gauge, "How many more failures of voters the quorum can tolerate. At 0, the next failure stops it. Below 0, it is about to stop. On the leader only.", |s| maybe(s.spare_voters().map(|it| it as f64))),
    row("quorate_voter_lag_records", Gauge, "How many records a voter is behind the leader's log; on the leader only.", |s| by_voter(s, |it| it.lag.map(|it| it as f64))),
    row("quorate_voter_last_fetch_seconds", Gauge, "Time since a voter last fetched; on the leader only, after the voter's first fetch.", |s| by_voter(s, |it| it.since_fetch.map(|it| it.as_secs_f64()))),
    row("quorate_voter_caught_up", Gauge, "1 for a voter that fetched and was caught up within the fetch timeout; on the leader only.", |s| by_voter(s, |it| Some(yes(it.is_caught_up)))),
    row("quorate_leaderless_seconds", Kind::Histogram, "How long this node was without a known leader.", |s| histogram(s, &s.telemetry.core.leaderless)),
    row("quorate_last_fetch_seconds", Gauge, "Time since this node last fetched from the leader; on followers and observers.", |s| maybe_of_view(s, |it| Some(s.now.time.since(it.node.quorum.following?.last_fetch?).as_secs_f64()))),
    row("quorate_apply_lag_records", Gauge, "Committed records that this node knows of, and has not applied yet.", |s| maybe_of_view(s, |it| Some((it.node.status.high_watermark? - it.node.status.applied).max(0) as f64))),

    row("quorate_log_start_offset", Gauge, "First offset of the local log.", |s| of_view(s, |it| it.node.quorum.log_start as f64)),
    row("quorate_snapshot_offset", Gauge, "End offset of the newest snapshot; 0 if there is none.", |s| maybe(s.snapshot.map(|it| it.id.offset as f64))),
    row("quorate_snapshot_age_seconds", Gauge, "Time since the newest snapshot was written or fetched.", |s| maybe(s.snapshot.map(|it| it.age_seconds))),
    row("quorate_snapshot_bytes", Gauge, "Size of the newest snapshot that this process wrote.", |s| maybe(Some(s.telemetry.core.last_snapshot().0 as f64).filter(|bytes| *bytes > 0.0))),

    row("quorate_brokers", Gauge, "Registered brokers, by state; one in a controlled shutdown counts as active, too.", brokers),
    row("quorate_fast_fencing_guesses_total", Counter, "Guesses that a broker's process had ended, by result: `right` if it stayed silent until the end of its session, else `wrong`. A restart does not reset the figures of fast fencing.", guesses),
    row("quorate_fast_fencing_saved_seconds_total", Counter, "Time from each right guess to the end of the broker's session: what quorate.fast.fencing=on saves.", |s| number(s.fencing.saved_ms as f64 / 1000.0)),
    row("quorate_fast_fencing_recommended", Gauge, "What this controller's guesses say about quorate.fast.fencing=on: 1 use it, -1 do not, 0 too few guesses. One -1 outweighs all others.", |s| number(s.fencing.is_safe().map_or(0.0, |it| if it { 1.0 } else { -1.0 }))),
    row("quorate_fast_fencing_unreachable_total", Counter, "Broker processes that could not be watched, because none of their listeners could be reached. They are fenced at the end of their session.", |s| number(s.fencing.unreachable as f64)),
    row("quorate_metadata_errors_total", Counter, "Records that could not be applied; the node stops at the first.", |s| number(s.telemetry.core.metadata_errors.get() as f64)),
    row("quorate_unclean_elections_total", Counter, "Partitions that got a leader from outside their ISR and their eligible replicas, and may have lost data.", |s| number(s.telemetry.unclean_elections.get() as f64)),
    row("quorate_image_topics", Gauge, "Topics.", |s| count(s.image.topics.topic_count())),
    row("quorate_image_partitions", Gauge, "Partitions.", |s| count(s.image.topics.partition_count())),
    row("quorate_image_partitions_offline", Gauge, "Partitions without a leader.", |s| count(s.image.topics.count_without_leader())),
    row("quorate_image_partitions_below_min_isr", Gauge, "Partitions with a leader and fewer replicas in sync than min.insync.replicas: producers with acks=all are refused.", |s| count(s.problems.below_min_isr)),
    row("quorate_image_partitions_at_min_isr", Gauge, "Partitions that lack replicas, and would refuse producers with acks=all if one more failed.", |s| count(s.problems.at_min_isr)),
    row("quorate_image_partitions_under_replicated", Gauge, "Other partitions with fewer replicas in sync than they should have.", |s| count(s.problems.under_replicated)),
    row("quorate_image_partitions_preferred_imbalance", Gauge, "Partitions that their first replica does not lead.", |s| count(s.image.topics.count_not_preferred())),
    row("quorate_image_partitions_reassigning", Gauge, "Partitions to which replicas are being added or from which they are being removed.", |s| count(s.image.topics.reassigning().count())),
    row("quorate_image_partitions_reassigning_stuck", Gauge, "Reassignments that are stuck: they wait for a leader, for a broker or directory that is offline, or for a repeated request.", |s| count(s.moves.stuck)),
    row("quorate_reassignment_oldest_seconds", Gauge, "Age of the oldest reassignment, at most the uptime of this process; 0 if there is none.", |s| number(s.moves.oldest_seconds)),
    row("quorate_image_acls", Gauge, "Access control entries.", |s| count(s.image.acls.len())),
    row("quorate_image_hash", Gauge, "The lower 48 bits of the hash of the metadata at quorate_image_hash_offset. Equal content has equal hashes on each node. Updated at most once per minute.", |s| maybe(s.hash.map(|(_, hash)| (hash & 0xffff_ffff_ffff) as f64))),
    row("quorate_image_hash_offset", Gauge, "End offset of the metadata that was hashed.", |s| maybe(s.hash.map(|(offset, _)| offset as f64))),

    row("quorate_zookeeper_stage", Gauge, "1 for what the active controller does for a migration from ZooKeeper, 0 for the other stages. After the copy it should be `mirror`. Absent without a migration.", zk_migration::stages),
    row("quorate_zookeeper_lag_seconds", Gauge, "How long ZooKeeper has lacked a committed change, or has waited for the copy; on the active controller, from its claim to the end of a migration. +Inf if it runs without zookeeper.metadata.migration.enable.", zk_migration::lag_seconds),
    row("quorate_zookeeper_brokers_failing", Gauge, "Unfenced brokers in ZooKeeper mode whose updates fail; on the active controller, from the copy to the end of a migration.", zk_migration::failing_brokers),

    row("process_resident_memory_bytes", Gauge, "Memory in RAM.", |s| number(s.process.resident_bytes as f64)),
    row("process_virtual_memory_bytes", Gauge, "Address space.", |s| number(s.process.virtual_bytes as f64)),
    row("process_cpu_seconds_total", Counter, "Processor time of all threads.", |s| number(s.process.cpu_seconds)),
    row("process_threads", Gauge, "Threads.", |s| number(s.process.threads as f64)),
    row("process_open_fds", Gauge, "Open files and sockets.", |s| number(s.process.open_fds as f64)),
    row("process_max_fds", Gauge, "How many files and sockets may be open.", |s| number(s.process.max_fds as f64)),
    row("process_start_time_seconds", Gauge, "When the process started, in seconds since 1970.", |s| number(s.started_ms as f64 / 1000.0)),
];
