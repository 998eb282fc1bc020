//! What Quorate's commands can ask a Quorate controller, beyond Kafka's requests.
//!
//! A question is JSON in a tagged field of a DescribeConfigs request without resources, and the response has the same field.
//! So it uses the listener, the login and the ACLs that exist anyway. Kafka's controllers ignore the field.

use crate::quorum::list;
use quorate_base::{NodeId, utc_text};
use quorate_config::FastFencing;
use quorate_protocol::UnknownTags;
use quorate_protocol::own_tags::QUESTION;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// This many right guesses without a wrong one are enough to recommend fast fencing.
const RIGHT_GUESSES_NEEDED: u64 = 3;
/// How many wrong guesses are named. The logs have all of them.
const WRONG_NAMED: usize = 32;

/// The content of the tagged field, if there is one.
pub fn field(tags: &UnknownTags) -> Option<&[u8]> {
    tags.iter().find(|(tag, _)| *tag == QUESTION).map(|(_, bytes)| &bytes[..])
}

/// Tagged fields with this question or response. A response is a `Result` whose error is a text for people.
pub fn tagged(content: &impl Serialize) -> UnknownTags {
    let mut tags = UnknownTags::default();
    // Only maps whose keys are not texts cannot be written, and there are none.
    tags.insert(QUESTION, serde_json::to_vec(content).unwrap_or_default().into());
    tags
}

/// A controller's response while it does not know all ACLs. Commands recognize this text.
pub const HAS_NOT_CAUGHT_UP: &str =
    "it has not caught up with a leader since its start, so it responds only to super users";

/// Why there is no report from an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoReport {
    /// A controller runs there, and does not know all ACLs yet.
    NotCaughtUp,
    /// Any other reason, for people.
    Other(String),
}

impl From<String> for NoReport {
    fn from(why: String) -> NoReport {
        if why == HAS_NOT_CAUGHT_UP { NoReport::NotCaughtUp } else { NoReport::Other(why) }
    }
}

impl std::fmt::Display for NoReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            NoReport::NotCaughtUp => HAS_NOT_CAUGHT_UP,
            NoReport::Other(why) => why,
        })
    }
}

/// A question to one controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// Its [`NodeReport`]. Needs DESCRIBE_CONFIGS on the cluster.
    Report,
    /// Why it cannot call this voter now, if it cannot. Needs DESCRIBE_CONFIGS on the cluster.
    Call { voter: NodeId },
    /// An offset, and the hash of its metadata there. Needs CLUSTER_ACTION, because secrets are part of the hash.
    Hash,
    /// The list of its [`AuditFile`]s, the oldest first. Needs CLUSTER_ACTION, like the metadata log.
    AuditFiles,
    /// Some [`AuditLines`] of a file, from a position in bytes. Needs CLUSTER_ACTION.
    AuditLines { file: u64, from: u64 },
}

/// A file of the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditFile {
    /// It stays the same when the file is closed, renamed or copied.
    pub id: u64,
    /// Its size.
    pub bytes: u64,
    /// When it was last written, in milliseconds since 1970.
    pub written_ms: i64,
}

/// A part of an [`AuditFile`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLines {
    /// Whole lines.
    pub text: String,
    /// The position after them. It has not advanced if there are no more lines, or if the file is gone.
    pub next: u64,
}

/// What a controller knows about its own health and that of the cluster. Fields that a release lacks have their default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// Its node id.
    pub node_id: Option<NodeId>,
    /// Why it does not vote, although the quorum counts it as a voter.
    pub no_vote: Option<String>,
    /// Whether its log has never had a record, or has lost all.
    pub has_empty_log: bool,
    /// Its wall clock, in milliseconds since 1970.
    pub wall_ms: i64,
    /// How long its process has run.
    pub uptime_ms: Option<u64>,
    /// Why it is not ready; `None` if it is.
    pub not_ready: Option<String>,
    /// The newest incidents of each kind.
    pub incidents: Vec<ReportedIncident>,
    /// When its first certificate expires, in milliseconds since 1970; `None` without TLS.
    pub certificate_expires_ms: Option<i64>,
    /// The free space next to its metadata log, if it is known.
    pub disk_free_bytes: Option<u64>,
    /// Whether the last write to its audit log has failed.
    pub is_audit_failing: bool,
    /// When the audit log last omitted the line of a change, in milliseconds since 1970, and the user who had reached the
    /// limit.
    pub last_counted_change: Option<(i64, String)>,
    /// The number of registered brokers.
    pub brokers: usize,
    /// Those that are fenced.
    pub fenced_brokers: Vec<NodeId>,
    /// The number of partitions. Each counts for at most one of the next three figures.
    pub partitions: usize,
    /// Partitions without a leader.
    pub without_leader: usize,
    /// Partitions that refuse producers with acks=all.
    pub below_min_isr: usize,
    /// Other partitions with replicas that are not in sync.
    pub lack_replicas: usize,
    /// Reassignments that will not finish without help.
    pub stuck_moves: usize,
    /// Its results of fast fencing.
    pub fast_fencing: FencingReport,
    /// The broker that it runs, if it is a combined node.
    pub own_broker: Option<NodeId>,
    /// True if that broker does not run, or was started so recently that the session of the previous process may still last.
    pub is_own_broker_unsettled: bool,
    /// The brokers whose next process waits for the end of their session. Only the leader knows them.
    pub restarting_brokers: Vec<NodeId>,
    /// Whether it has received a stop signal. A combined node still fetches until its broker has ended.
    pub is_stopping: bool,
    /// Whether its metadata says that a migration from ZooKeeper has begun, and not ended.
    pub is_migrating: bool,
    /// See [`quorate_metadata::Image::awaits_copy`].
    pub awaits_copy: bool,
    /// What does not work in the migration from ZooKeeper that it leads.
    pub migration_problem: Option<String>,
    /// Whether brokers in ZooKeeper mode depend on this leader: it cannot write to ZooKeeper, which a successor would have to do.
    pub is_needed_by_zookeeper_brokers: bool,
    /// See [`crate::stop_node::is_last_with_migration`].
    pub is_last_with_migration: bool,
    /// See [`crate::stop_node::voters_without_migration`].
    pub voters_without_migration: Vec<NodeId>,
    /// How many ACLs it does not apply, because it has no authorizer.
    pub ignored_acls: usize,
    /// Which voter runs a Kafka that drops values of the metadata.
    pub values_at_risk: Option<String>,
    /// Why it gets no new ticket or token.
    pub not_renewed: Option<String>,
    /// The voters whose hosts have rejected its newest token. It reaches them only until the previous one expires.
    pub rejected_by: Vec<NodeId>,
    /// A sentence about that rejection. It would forget the previous one at a restart.
    pub rejected_token: Option<String>,
    /// Why it could not start with its metadata files, stores or keytabs as they are now.
    pub unusable_file: Option<String>,
    /// Why it cannot write in its log directory: that fails, or hangs.
    pub unwritable: Option<String>,
    /// How many milliseconds it needs to save a small file, if its disk is so slow that an election takes more than ten seconds.
    pub slow_save_ms: Option<u64>,
    /// Whether its last save or the running one is that slow, or its first one still runs. A few seconds later, that is over, or `slow_save_ms` is set.
    pub may_save_slowly: bool,
    /// The newest refused logins and registrations, each with its time in milliseconds since 1970.
    pub refusals: Vec<(i64, String)>,
    /// The settings of its file that must be the same on all controllers, by subject.
    pub shared_settings: BTreeMap<String, String>,
}

/// An incident, as a controller reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportedIncident {
    /// [`quorate_base::Incident::name`].
    pub kind: String,
    /// [`quorate_base::Incident::title`].
    pub title: String,
    /// The line in the log: cause and remedy.
    pub message: String,
    /// When it was last seen, in milliseconds since 1970.
    pub at_ms: i64,
    /// Whether it is recent enough to need attention.
    pub is_active: bool,
}

/// The guesses of fast fencing on one controller, or the sum of several controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FencingReport {
    /// The value of `quorate.fast.fencing`.
    pub mode: String,
    /// The number of right guesses.
    pub right: u64,
    /// Total time that the correct guesses saved, compared with the session timeout.
    pub saved_ms: u64,
    /// The number of wrong guesses.
    pub wrong: u64,
    /// The newest wrong ones: the broker, and when it was heard again, in milliseconds since 1970.
    pub newest_wrong: Vec<(NodeId, i64)>,
    /// How many times a new broker process could not be reached on any of its listeners.
    pub unreachable: u64,
}

impl FencingReport {
    /// Adds the guesses of another controller.
    pub fn add(&mut self, other: &FencingReport) {
        self.right = self.right.saturating_add(other.right);
        self.saved_ms = self.saved_ms.saturating_add(other.saved_ms);
        self.wrong = self.wrong.saturating_add(other.wrong);
        self.unreachable = self.unreachable.saturating_add(other.unreachable);
        self.newest_wrong.extend(&other.newest_wrong);
        self.newest_wrong.sort_by_key(|(_, at_ms)| *at_ms);
        self.newest_wrong.drain(..self.newest_wrong.len().saturating_sub(WRONG_NAMED));
    }

    /// Whether fast fencing suits this network; `None` if there are too few guesses.
    pub fn is_safe(&self) -> Option<bool> {
        (self.wrong > 0 || self.right >= RIGHT_GUESSES_NEEDED).then_some(self.wrong == 0)
    }

    /// The results and a recommendation, for people. `controller` is an address for the command in it. `missing` are
    /// the controllers whose guesses are not included: one of them may have been wrong.
    pub fn text(&self, controller: &str, missing: &[NodeId]) -> String {
        let FencingReport { mode, right, wrong, unreachable, .. } = self;
        let is_on = match FastFencing::from_name(mode) {
            Some(FastFencing::On) => true,
            Some(FastFencing::Observe) => false,
            Some(FastFencing::Off) | None => return mode.clone(),
        };
        let mut text =
            format!("{mode}: {right} right and {wrong} wrong guesses that a broker had died.");
        if *right > 0 {
            let seconds = self.saved_ms as f64 / 1000.0;
            text += &format!(
                " The right ones were {seconds:.1} s earlier than the session timeout, in total."
            );
        }
        for (broker, at_ms) in &self.newest_wrong {
            text += &format!(" Broker {broker} was alive at {}.", utc_text(*at_ms));
        }
        if *unreachable > 0 {
            text += &format!(
                " {unreachable} times, a broker could not be watched, because its listeners were out of reach."
            );
        }
        let set = |to: FastFencing| {
            format!(
                "kafka-configs.sh --bootstrap-controller {controller} --alter --broker-defaults --add-config {}={}",
                FastFencing::SETTING,
                to.name()
            )
        };
        text + &match (is_on, self.is_safe()) {
            (true, Some(false)) => {
                format!(" Switch it back in this network: {}", set(FastFencing::Observe))
            }
            (true, _) => String::new(),
            (false, Some(true)) if missing.is_empty() => {
                format!(" We recommend switching it on: {}", set(FastFencing::On))
            }
            (false, Some(true)) => format!(
                " That speaks for switching it on, unless controllers {} have guessed wrong. `quorate status` adds the guesses of all \
                 that run.",
                list(missing)
            ),
            (false, None) => {
                format!(" A recommendation needs {RIGHT_GUESSES_NEEDED} right guesses.")
            }
            (false, Some(false)) => " Do not switch it on in this network.".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_guess_ends_the_recommendation() {
        let mode = "observe".to_owned();
        let mut all = FencingReport { mode, right: 2, saved_ms: 15_000, ..Default::default() };
        assert!(all.text("c:1", &[]).ends_with("needs 3 right guesses."));
        all.add(&FencingReport { right: 1, saved_ms: 8_500, ..Default::default() });
        assert!(
            all.text("c:1", &[]).contains("23.5 s") && all.text("c:1", &[]).ends_with("fencing=on")
        );
        assert!(all.text("c:1", &[NodeId(2)]).contains("unless controllers 2 have guessed wrong"));
        all.add(&FencingReport {
            wrong: 1,
            newest_wrong: vec![(NodeId(7), 0)],
            ..Default::default()
        });
        let text = all.text("c:1", &[]);
        assert!(text.contains("Broker 7 was alive at 1970") && text.contains("Do not"), "{text}");
        all.mode = "on".to_owned();
        assert!(all.text("c:1", &[]).ends_with("fencing=observe"));
    }
}
