//! Checks whether a cluster can safely start or continue its migration from ZooKeeper to KRaft (KIP-866). Each rule
//! prevents a loss or a standstill that was seen with Kafka's controllers.

mod access_rules;
mod broker_rules;
mod comparison;
mod controller_rules;
mod divergence;
mod gates;
pub mod notices;
mod quorum_rules;
mod rollback;
mod znode_rules;

pub use comparison::Comparison;
pub use rollback::{Rollback, RollbackStep, rollback_writes};

use crate::findings::Severity::{Refusal, Wait};
use crate::findings::{Findings, listed};
use crate::quorum::list;
use crate::{ObservedQuorum, Program, Setting};
use quorate_base::{NodeId, OffsetAndEpoch};
use quorate_config::Properties;
use quorate_metadata::{Image, ZkMigration};
use quorate_protocol::MetadataRecord;
use quorate_zookeeper::{ClusterState, MigrationNode, MigrationProgress, Rights};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The setting of brokers and controllers that take part in the migration.
const FLAG: &str = "zookeeper.metadata.migration.enable";
const QUORUM: &str = "the quorum";
/// The command that performs the rollback.
const ROLLBACK: &str = "quorate migrate-zk watch --rollback";

/// A cluster and its quorum, as they were seen at one moment.
pub struct Observation<'a> {
    /// The servers and chroot of `zookeeper.connect`, for the commands in findings.
    pub connect: &'a str,
    /// What ZooKeeper contains.
    pub zookeeper: &'a ClusterState,
    /// Its metadata, converted to records.
    pub records: &'a [MetadataRecord],
    /// Who may change it.
    pub rights: &'a Rights,
    /// What the brokers report besides their settings.
    pub reports: &'a BrokerReports,
    /// The settings of each running broker, or why it does not show them.
    pub brokers: &'a BTreeMap<NodeId, Result<BrokerSettings, String>>,
    /// The properties file of a KRaft controller, if it was named.
    pub controller_file: Option<&'a Properties>,
    /// The KRaft quorum.
    pub quorum: KraftQuorum<'a>,
    /// How ZooKeeper differs from the quorum.
    pub comparison: &'a Comparison,
    /// Whether the secret in the controller's file decrypts a password in ZooKeeper, by its stored value. Passwords that could
    /// not be tried are left out.
    pub decrypted: &'a BTreeMap<String, bool>,
    /// How long the quorum has had its leader. Only read before the copy.
    pub leader_age: Option<Duration>,
    /// How long the quorum must have had its leader before the first broker joins.
    pub leader_age_min: Duration,
    /// The operator asks about the last step, which cannot be undone.
    pub wants_to_finalize: bool,
}

/// What the brokers report besides their settings.
#[derive(Clone, Debug, Default)]
pub struct BrokerReports {
    /// The id of their cluster.
    pub cluster_id: Option<String>,
    /// The brokers that the others list, but that do not respond.
    pub silent: BTreeSet<NodeId>,
    /// The leader epoch of each partition, as one broker knows it. Only read for a rollback.
    pub leader_epochs: BTreeMap<(String, i32), i32>,
    /// The broker that ZooKeeper names as the controller does not respond as one yet. Only asked for a rollback.
    pub controller_is_starting: bool,
    /// The brokers that the controllers may be unable to control. Only tried with a controller's file.
    pub control_faults: BTreeMap<NodeId, ControlFault>,
}

/// Why a broker in ZooKeeper mode may not get the controllers' requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlFault {
    /// It has no listener with this name.
    NoListener(String),
    /// TLS or the login failed. Holds the reason.
    Rejected(String),
    /// It does not list ClusterAction among the permissions of the controllers' user.
    NotAuthorized,
    /// This command could not try it. Holds the reason.
    NotChecked(String),
}

/// The settings of a broker by name.
pub type BrokerSettings = BTreeMap<String, Setting>;

/// The KRaft quorum to which the cluster migrates.
pub enum KraftQuorum<'a> {
    /// No broker, and no named file, has the address of a controller.
    NotConfigured,
    /// It was not observed.
    Unreachable {
        /// The reason.
        why: &'a str,
        /// The controllers' addresses at which a process accepts connections.
        responding: &'a [String],
    },
    /// It has a leader.
    Running {
        /// What the leader reports.
        observed: &'a ObservedQuorum,
        /// The committed metadata.
        image: &'a Image,
        /// The end of the committed metadata.
        applied: OffsetAndEpoch,
    },
}

/// How far the migration is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// No KRaft quorum takes part yet.
    NotStarted,
    /// The quorum waits for all brokers, or copies the metadata.
    WaitingForBrokers,
    /// The quorum controls the brokers, and writes changes to ZooKeeper too. A rollback is still possible.
    DualWrite,
    /// Only the quorum has the metadata. A rollback is no longer possible.
    Finished,
}

impl Phase {
    /// All phases, in order.
    pub const ALL: [Phase; 4] =
        [Phase::NotStarted, Phase::WaitingForBrokers, Phase::DualWrite, Phase::Finished];

    /// The phase with this [`Phase::word`].
    pub fn from_word(word: &str) -> Option<Phase> {
        Phase::ALL.into_iter().find(|phase| phase.word() == word)
    }

    /// For programs.
    pub fn word(self) -> &'static str {
        match self {
            Phase::NotStarted => "notStarted",
            Phase::WaitingForBrokers => "waitingForBrokers",
            Phase::DualWrite => "dualWrite",
            Phase::Finished => "finished",
        }
    }

    /// For the first line of a report.
    pub fn text(self) -> &'static str {
        match self {
            Phase::NotStarted => "no migration has started",
            Phase::WaitingForBrokers => "the quorum runs, and waits for the brokers",
            Phase::DualWrite => {
                "the metadata was copied, and changes are written to the quorum and to ZooKeeper"
            }
            Phase::Finished => "the migration is over",
        }
    }
}

/// What the operator may do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Take the next step.
    Ready,
    /// Nothing has to be corrected, but the cluster is not ready for the next step yet.
    Wait,
    /// Something has to be corrected first.
    Refused,
}

impl Verdict {
    /// For programs.
    pub fn word(self) -> &'static str {
        match self {
            Verdict::Ready => "ready",
            Verdict::Wait => "wait",
            Verdict::Refused => "refused",
        }
    }
}

impl From<&Findings> for Verdict {
    fn from(findings: &Findings) -> Verdict {
        if findings.refuses() {
            Verdict::Refused
        } else if findings.of(Wait).next().is_some() {
            Verdict::Wait
        } else {
            Verdict::Ready
        }
    }
}

type Rule = fn(&Observation<'_>, &mut Findings);

/// All rules, each with the last phase in which it applies. The numbers are those of the failures in the project's research
/// of the migration.
const RULES: [(Phase, Rule); 47] = [
    (Phase::Finished, access_rules::brokers_of_other_cluster),
    (Phase::DualWrite, znode_rules::no_controller),
    (Phase::DualWrite, znode_rules::unreadable_znodes),
    (Phase::DualWrite, znode_rules::leftover_copy), // R1
    (Phase::DualWrite, znode_rules::migration_without_data), // R2
    (Phase::DualWrite, znode_rules::controller_epoch_too_low), // R3
    (Phase::WaitingForBrokers, znode_rules::missing_brokers), // R8
    (Phase::DualWrite, znode_rules::work_in_progress), // R17
    (Phase::WaitingForBrokers, znode_rules::topics_without_id), // R18
    (Phase::DualWrite, znode_rules::topic_with_name_of_metadata_log),
    (Phase::DualWrite, znode_rules::controller_without_quorum), // R19
    (Phase::DualWrite, znode_rules::large_cluster),             // R21
    (Phase::DualWrite, znode_rules::unfinished_topics),         // R25
    (Phase::Finished, quorum_rules::other_cluster),
    (Phase::Finished, divergence::quorum_of_a_copy),
    (Phase::DualWrite, quorum_rules::controllers_without_flag), // R4
    (Phase::Finished, quorum_rules::brokers_left_behind),       // R5
    (Phase::NotStarted, quorum_rules::quorum_that_never_migrates), // R6
    (Phase::WaitingForBrokers, quorum_rules::unregistered_brokers), // R7
    (Phase::WaitingForBrokers, quorum_rules::metadata_version), // R9
    (Phase::DualWrite, quorum_rules::metadata_without_place_in_zookeeper), // R12
    (Phase::DualWrite, quorum_rules::lost_changes),             // R24
    (Phase::DualWrite, quorum_rules::settings_that_stop_brokers),
    (Phase::DualWrite, broker_rules::silent_brokers),
    (Phase::NotStarted, broker_rules::releases_and_protocol_versions), // R9
    (Phase::WaitingForBrokers, broker_rules::encrypted_passwords),     // R10
    (Phase::WaitingForBrokers, broker_rules::scram_to_controllers),    // R11
    (Phase::WaitingForBrokers, broker_rules::broker_ids),              // R15
    (Phase::WaitingForBrokers, broker_rules::log_directories),         // R16
    (Phase::DualWrite, broker_rules::java_classes_and_old_formats),    // R22, R23
    (Phase::DualWrite, broker_rules::dynamic_settings_that_kraft_refuses),
    (Phase::DualWrite, controller_rules::missing_authorizer),
    (Phase::Finished, controller_rules::broker_without_authorizer),
    (Phase::DualWrite, controller_rules::other_defaults),
    (Phase::DualWrite, controller_rules::other_zookeeper),
    (Phase::DualWrite, controller_rules::topic_settings_of_kafka_3),
    (Phase::DualWrite, gates::brokers_without_controller),
    (Phase::DualWrite, access_rules::login_at_brokers), // R13
    (Phase::DualWrite, access_rules::login_at_zookeeper), // R14
    (Phase::DualWrite, znode_rules::slow_elections),    // R26
    (Phase::Finished, gates::voters_that_are_not_back), // R20
    (Phase::NotStarted, gates::quorum_without_leader),
    (Phase::WaitingForBrokers, gates::leader_that_is_new),
    (Phase::DualWrite, gates::brokers_that_are_not_back), // R5, R20
    (Phase::DualWrite, gates::zookeeper_that_does_not_follow),
    (Phase::DualWrite, gates::leader_that_reports_a_problem),
    (Phase::DualWrite, gates::end_that_is_too_early), // R5
];

/// Applies all rules.
pub fn check(observation: &Observation<'_>) -> Findings {
    let mut phase = observation.phase();
    let mut findings = Findings::default();
    if gates::ends_without_zookeeper(observation, &mut findings) {
        phase = Phase::Finished;
    }
    for (_, rule) in RULES.iter().filter(|(last, _)| phase <= *last) {
        rule(observation, &mut findings);
    }
    findings
}

/// Completes the sentence "wait, because ...".
pub fn reason_to_wait(findings: &Findings) -> String {
    let blocking = findings.of(Refusal).chain(findings.of(Wait));
    let subjects: BTreeSet<&str> = blocking.map(|it| it.subject.as_str()).collect();
    let subjects = listed(&Vec::from_iter(subjects));
    match findings.refuses() {
        true => {
            format!("something must be corrected first. See the finding(s) above about {subjects}")
        }
        false => format!(
            "the cluster is not ready for the next step yet. See the finding(s) above about {subjects}"
        ),
    }
}

impl Observation<'_> {
    /// How far the migration is, as far as it can be seen.
    pub fn phase(&self) -> Phase {
        match self.migration() {
            Some(ZkMigration::BeforeCopy) => Phase::WaitingForBrokers,
            Some(ZkMigration::DualWrite) => Phase::DualWrite,
            Some(ZkMigration::Finished) => Phase::Finished,
            Some(ZkMigration::Never) | None if self.has_copied_topics() => Phase::Finished,
            None if self.has_forgotten_the_migration() => Phase::Finished,
            Some(ZkMigration::Never) | None if self.kraft_controller().is_some() => {
                Phase::DualWrite
            }
            Some(ZkMigration::Never) | None => Phase::NotStarted,
        }
    }

    /// Snapshots of Quorate and of Kafka 4 do not say that a migration has ended. A quorum that never made a copy has no brokers.
    fn has_forgotten_the_migration(&self) -> bool {
        let has_brokers = self.image().is_some_and(|it| it.cluster.brokers().next().is_some());
        has_brokers && self.kraft_controller().is_some()
    }

    /// Only a copy gives the quorum a topic id that ZooKeeper has. This still shows after somebody has deleted `/controller`.
    fn has_copied_topics(&self) -> bool {
        let Some(image) = self.image() else { return false };
        self.records.iter().any(|it| matches!(it, MetadataRecord::Topic(it) if image.topics.by_id(it.topic_id).is_some()))
    }

    /// Whether the migration is in this phase or a later one. The last phase needs all controllers without the migration's settings.
    pub fn has_reached(&self, phase: Phase) -> bool {
        self.phase() >= phase && (phase < Phase::Finished || self.voters_with_flag(true).is_empty())
    }

    /// What the operator does next, if nothing blocks it.
    pub fn next_step(&self) -> String {
        let in_zookeeper_mode = self.brokers_in_zookeeper_mode();
        match self.phase() {
            Phase::NotStarted => {
                "start the KRaft controllers with the settings of the migration".to_owned()
            }
            Phase::WaitingForBrokers => {
                let missing = self.brokers_without_flag();
                let ids = list(&missing);
                format!("restart broker(s) {ids} with the settings of the migration, one after the other")
            }
            Phase::DualWrite if !in_zookeeper_mode.is_empty() => {
                format!("restart broker(s) {} in KRaft mode, one after the other", list(&in_zookeeper_mode))
            }
            Phase::DualWrite if !self.wants_to_finalize && self.voters_with_flag(false).is_empty() => {
                "decide whether to end the migration. That cannot be undone, so ask for it: `quorate migrate-zk check --finalize`"
                    .to_owned()
            }
            Phase::DualWrite if !self.wants_to_finalize => format!(
                "end the migration (`quorate migrate-zk check --finalize`), or restart controller(s) {} with its settings",
                list(&self.voters_with_flag(false))
            ),
            Phase::DualWrite => {
                "restart the controllers without the settings of the migration, one after the other. Then there is no way back"
                    .to_owned()
            }
            Phase::Finished if !self.has_reached(Phase::Finished) => format!(
                "restart controller(s) {} without the settings of the migration, one after the other",
                list(&self.voters_with_flag(true))
            ),
            Phase::Finished => {
                "stop ZooKeeper, which is no longer needed. If others use it too, delete only this cluster's znodes".to_owned()
            }
        }
    }

    /// The brokers that run in ZooKeeper mode, or did so when they last registered with the quorum.
    fn brokers_in_zookeeper_mode(&self) -> BTreeSet<NodeId> {
        let registered = self.image().map(quorum_rules::migrating_brokers).unwrap_or_default();
        self.zookeeper.brokers.keys().copied().chain(registered).collect()
    }

    /// The voters that have registered with the settings of the migration, or without them. A removed voter stays registered.
    fn voters_with_flag(&self, has_flag: bool) -> Vec<NodeId> {
        let KraftQuorum::Running { observed, image, .. } = &self.quorum else { return Vec::new() };
        let voters = image.cluster.controllers().filter(|it| observed.voters.contains_key(&it.id));
        voters.filter(|it| it.zk_migration_ready == has_flag).map(|it| it.id).collect()
    }

    /// The voters that run Quorate.
    fn voters_with_quorate(&self) -> Vec<NodeId> {
        let KraftQuorum::Running { observed, .. } = &self.quorum else { return Vec::new() };
        observed
            .voters
            .keys()
            .copied()
            .filter(|id| observed.program(*id) == Program::Quorate)
            .collect()
    }

    /// Whether all voters are known to run Quorate.
    fn has_only_quorate(&self) -> bool {
        let KraftQuorum::Running { observed, .. } = &self.quorum else { return false };
        self.voters_with_quorate().len() == observed.voters.len()
    }

    /// How far ZooKeeper has followed a quorum; `None` before a copy.
    fn progress(&self) -> Option<MigrationProgress> {
        match self.zookeeper.migration? {
            MigrationNode::Copied(progress) => Some(progress),
            MigrationNode::Empty | MigrationNode::NotCopied => None,
        }
    }

    /// The brokers that show their settings, and lack the settings of the migration.
    fn brokers_without_flag(&self) -> Vec<NodeId> {
        let without = self.settings().filter(|(id, settings)| {
            self.zookeeper.brokers.contains_key(id) && value(settings, FLAG) != "true"
        });
        without.map(|(id, _)| id).collect()
    }

    /// The state of the migration in the quorum's log.
    fn migration(&self) -> Option<ZkMigration> {
        self.image().and_then(|image| image.zk_migration)
    }

    fn image(&self) -> Option<&Image> {
        match &self.quorum {
            KraftQuorum::Running { image, .. } => Some(image),
            KraftQuorum::NotConfigured | KraftQuorum::Unreachable { .. } => None,
        }
    }

    /// The KRaft controller that ZooKeeper names as the controller in charge, and its epoch.
    fn kraft_controller(&self) -> Option<(NodeId, i32)> {
        let node = self.zookeeper.controller?;
        Some((node.id, node.kraft_epoch?))
    }

    /// The settings of the brokers that show them.
    fn settings(&self) -> impl Iterator<Item = (NodeId, &BrokerSettings)> {
        self.brokers.iter().filter_map(|(id, it)| Some((*id, it.as_ref().ok()?)))
    }

    /// A command that changes ZooKeeper.
    fn command(&self, change: &str) -> String {
        format!("zookeeper-shell.sh {} {change}", self.connect)
    }
}

/// The value of a setting, or an empty text.
fn value<'a>(settings: &'a BrokerSettings, name: &str) -> &'a str {
    settings.get(name).and_then(|it| it.value.as_deref()).unwrap_or_default()
}

/// Adds a refusal about ZooKeeper's content.
fn refuse(findings: &mut Findings, subject: &str, text: impl Into<String>) {
    findings.add(Refusal, subject, text);
}
