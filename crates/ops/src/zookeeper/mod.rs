//! Checks whether a cluster can safely start or continue its migration from ZooKeeper to KRaft (KIP-866). Each rule
//! prevents a loss or a standstill that was seen with Kafka's controllers.

mod broker_rules;
mod quorum_rules;
mod znode_rules;

use crate::findings::Findings;
use crate::findings::Severity::{Refusal, Wait};
use crate::quorum::list;
use crate::{ObservedQuorum, Setting};
use quorate_base::{NodeId, OffsetAndEpoch};
use quorate_config::Properties;
use quorate_metadata::{Image, ZkMigration};
use quorate_zookeeper::ClusterState;
use std::collections::BTreeMap;

/// The setting of brokers and controllers that take part in the migration.
const FLAG: &str = "zookeeper.metadata.migration.enable";

/// A cluster and its quorum, as they were seen at one moment.
pub struct Observation<'a> {
    /// The servers and chroot of `zookeeper.connect`, for the commands in findings.
    pub connect: &'a str,
    /// What ZooKeeper contains.
    pub zookeeper: &'a ClusterState,
    /// The settings of each running broker, or why it does not show them.
    pub brokers: &'a BTreeMap<NodeId, Result<BrokerSettings, String>>,
    /// The properties file of a KRaft controller, if it was named.
    pub controller_file: Option<&'a Properties>,
    /// The KRaft quorum.
    pub quorum: KraftQuorum<'a>,
    /// The differences between ZooKeeper and the quorum that last longer than a write, for example `topic orders`.
    pub differences: &'a [String],
}

/// The settings of a broker by name.
pub type BrokerSettings = BTreeMap<String, Setting>;

/// The KRaft quorum to which the cluster migrates.
pub enum KraftQuorum<'a> {
    /// No broker, and no named file, has the address of a controller.
    NotConfigured,
    /// It was not observed. Holds the reason.
    Unreachable(String),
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
    /// Nothing has to be corrected, but something has to end first.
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
const RULES: [(Phase, Rule); 25] = [
    (Phase::DualWrite, znode_rules::unreadable_znodes),
    (Phase::DualWrite, znode_rules::leftover_copy), // R1
    (Phase::DualWrite, znode_rules::migration_without_data), // R2
    (Phase::DualWrite, znode_rules::controller_epoch_too_low), // R3
    (Phase::WaitingForBrokers, znode_rules::missing_brokers), // R8
    (Phase::DualWrite, znode_rules::work_in_progress), // R17
    (Phase::WaitingForBrokers, znode_rules::topics_without_id), // R18
    (Phase::DualWrite, znode_rules::controller_without_quorum), // R19
    (Phase::DualWrite, znode_rules::large_cluster), // R21
    (Phase::DualWrite, znode_rules::unfinished_topics), // R25
    (Phase::Finished, quorum_rules::other_cluster),
    (Phase::DualWrite, quorum_rules::controllers_without_flag), // R4
    (Phase::Finished, quorum_rules::brokers_left_behind),       // R5
    (Phase::NotStarted, quorum_rules::quorum_that_never_migrates), // R6
    (Phase::WaitingForBrokers, quorum_rules::unregistered_brokers), // R7
    (Phase::WaitingForBrokers, quorum_rules::metadata_version), // R9
    (Phase::DualWrite, quorum_rules::metadata_without_place_in_zookeeper), // R12
    (Phase::DualWrite, quorum_rules::lost_changes),             // R24
    (Phase::DualWrite, broker_rules::silent_brokers),
    (Phase::NotStarted, broker_rules::releases_and_protocol_versions), // R9
    (Phase::WaitingForBrokers, broker_rules::encrypted_passwords),     // R10
    (Phase::WaitingForBrokers, broker_rules::scram_to_controllers),    // R11
    (Phase::WaitingForBrokers, broker_rules::broker_ids),              // R15
    (Phase::WaitingForBrokers, broker_rules::log_directories),         // R16
    (Phase::DualWrite, broker_rules::java_classes_and_old_formats),    // R22, R23
];

/// Applies all rules.
pub fn check(observation: &Observation<'_>) -> Findings {
    let phase = observation.phase();
    let mut findings = Findings::default();
    for (_, rule) in RULES.iter().filter(|(last, _)| phase <= *last) {
        rule(observation, &mut findings);
    }
    findings
}

impl Observation<'_> {
    /// How far the migration is, as far as it can be seen.
    pub fn phase(&self) -> Phase {
        match self.migration() {
            Some(ZkMigration::BeforeCopy) => Phase::WaitingForBrokers,
            Some(ZkMigration::DualWrite) => Phase::DualWrite,
            Some(ZkMigration::Finished) => Phase::Finished,
            Some(ZkMigration::Never) | None if self.kraft_controller().is_some() => {
                Phase::DualWrite
            }
            Some(ZkMigration::Never) | None => Phase::NotStarted,
        }
    }

    /// What the operator does next, if nothing blocks it.
    pub fn next_step(&self) -> String {
        let in_zookeeper_mode = list(self.zookeeper.brokers.keys());
        match self.phase() {
            Phase::NotStarted => {
                "start the KRaft controllers with the settings of the migration".to_owned()
            }
            Phase::WaitingForBrokers => {
                let missing = self.brokers_without_flag();
                let ids = list(&missing);
                format!("restart broker(s) {ids} with the settings of the migration, one after the other")
            }
            Phase::DualWrite if !self.zookeeper.brokers.is_empty() => {
                format!("restart broker(s) {in_zookeeper_mode} in KRaft mode, one after the other")
            }
            Phase::DualWrite => {
                "restart the controllers without the settings of the migration, one after the other. Then there is no way back"
                    .to_owned()
            }
            Phase::Finished => "stop ZooKeeper, which is no longer needed".to_owned(),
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
            KraftQuorum::NotConfigured | KraftQuorum::Unreachable(_) => None,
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
