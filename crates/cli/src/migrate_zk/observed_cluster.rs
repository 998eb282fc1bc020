//! A cluster that migrates from ZooKeeper, as it was at one moment.

use super::compare::{IDLE, compare};
use super::control::control_faults;
use super::observe::{SeenQuorum, Settings, brokers, options, quorum};
use super::znodes::ZooKeeper;
use crate::args::Parsed;
use crate::failure::Failure;
use crate::quorum::leader::{ANSWER_MS, timeout_of};
use quorate_client::LiveImage;
use quorate_config::Properties;
use quorate_metadata::ZkMigration;
use quorate_ops::zookeeper::{BrokerReports, Comparison, KraftQuorum, Observation};
use quorate_protocol::MetadataRecord;
use quorate_server::is_secret_of;
use quorate_storage::read_properties;
use quorate_zookeeper::{ClusterState, Rights, convert};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// The default of `--leader-age-ms`.
const LEADER_AGE: Duration = Duration::from_secs(60);

/// Everything that the rules need.
pub struct ObservedCluster {
    pub zookeeper: ZooKeeper,
    state: ClusterState,
    records: Vec<MetadataRecord>,
    rights: Rights,
    brokers: Settings,
    reports: BrokerReports,
    controller_file: Option<Properties>,
    quorum: SeenQuorum,
    comparison: Comparison,
    decrypted: BTreeMap<String, bool>,
    leader_age_min: Duration,
    wants_to_finalize: bool,
}

impl ObservedCluster {
    /// Reads ZooKeeper, the brokers and the quorum that the command line names. Nothing is changed. A rollback must find every
    /// controller, so it also tries the addresses in `known`, and adds those that it learns.
    pub fn read(args: &Parsed, known: Option<&mut BTreeSet<String>>) -> Result<Self, Failure> {
        let timeout = timeout_of(args, ANSWER_MS)?;
        let leader_age_min = args.value("leader-age-ms").map_or(Ok(LEADER_AGE), |text| {
            let wrong = format!("--leader-age-ms: {text} is not a number of milliseconds");
            text.parse().map(Duration::from_millis).map_err(|_| Failure::usage(wrong))
        })?;
        let file = args.value("controllers").map(|file| read_properties(Path::new(file)));
        let controller_file = file.transpose()?;
        let zookeeper = ZooKeeper::new(args, controller_file.as_ref(), timeout)?;
        // ZooKeeper comes first, so the quorum's log is never older than what ZooKeeper says about it.
        let (mut znodes, rights) = zookeeper.read()?;
        let is_rollback = known.is_some();
        let first = is_rollback.then(|| ClusterState::new(&znodes));
        let (brokers, mut reports) = brokers(args, first.as_ref(), timeout)?;
        let mut quorum = quorum(args, controller_file.as_ref(), &brokers, known, timeout)?;
        let comparison = match &mut quorum {
            SeenQuorum::Running { live, .. }
                if live.image().zk_migration == Some(ZkMigration::DualWrite) =>
            {
                // While a rollback waits for a quorum that was stopped, nobody elects leaders.
                let timeout = if is_rollback { timeout.min(IDLE) } else { timeout };
                compare(&zookeeper, &mut znodes, live, timeout)?
            }
            _ => Comparison::default(),
        };
        let mut state = ClusterState::new(&znodes);
        let converted = convert(&znodes, &state);
        state.unreadable.extend(converted.unreadable);
        let mut decrypted = BTreeMap::new();
        if let Some(file) = controller_file.as_ref().filter(|_| !is_rollback) {
            decrypted = try_secret(file, &state);
            reports.control_faults = control_faults(file, &state.brokers, options());
        }
        Ok(ObservedCluster {
            zookeeper,
            state,
            records: converted.records,
            rights,
            brokers,
            reports,
            controller_file,
            quorum,
            comparison,
            decrypted,
            leader_age_min,
            wants_to_finalize: args.has("finalize"),
        })
    }

    /// Reads again after a pause, until that succeeds: a part of the cluster may not respond for a while.
    pub fn read_again(
        args: &Parsed,
        mut known: Option<&mut BTreeSet<String>>,
        pause: Duration,
        mut failed: impl FnMut(Failure),
    ) -> ObservedCluster {
        loop {
            std::thread::sleep(pause);
            match ObservedCluster::read(args, known.as_deref_mut()) {
                Ok(cluster) => return cluster,
                Err(failure) => failed(failure),
            }
        }
    }

    /// The log of a running quorum, as far as it was read.
    pub fn into_log(self) -> Option<LiveImage> {
        match self.quorum {
            SeenQuorum::Running { live, .. } => Some(*live),
            _ => None,
        }
    }

    /// For the rules.
    pub fn observation(&self) -> Observation<'_> {
        Observation {
            connect: &self.zookeeper.connect,
            zookeeper: &self.state,
            records: &self.records,
            rights: &self.rights,
            brokers: &self.brokers,
            reports: &self.reports,
            controller_file: self.controller_file.as_ref(),
            quorum: match &self.quorum {
                SeenQuorum::NotConfigured => KraftQuorum::NotConfigured,
                SeenQuorum::Unreachable { why, responding } => {
                    KraftQuorum::Unreachable { why, responding }
                }
                SeenQuorum::Running { observed, live, .. } => {
                    KraftQuorum::Running { observed, image: live.image(), applied: live.applied() }
                }
            },
            comparison: &self.comparison,
            decrypted: &self.decrypted,
            leader_age: match self.quorum {
                SeenQuorum::Running { leader_age, .. } => leader_age,
                _ => None,
            },
            leader_age_min: self.leader_age_min,
            wants_to_finalize: self.wants_to_finalize,
        }
    }
}

/// Tries the controller's secret on the passwords in the settings of brokers.
fn try_secret(file: &Properties, state: &ClusterState) -> BTreeMap<String, bool> {
    let has_providers = file.get("config.providers").is_some();
    let secret = file.get("password.encoder.secret").map(|it| it.value.as_str());
    let Some(secret) = secret.filter(|it| !(has_providers && it.contains("${"))) else {
        return BTreeMap::new();
    };
    let values = state.broker_configs.values().flat_map(|it| it.values());
    values.filter_map(|it| Some((it.clone(), is_secret_of(secret, it)?))).collect()
}
