//! A cluster during a migration from ZooKeeper, as the commands observe it.

use quorate_base::{NodeId, OffsetAndEpoch, ReplicaKey};
use quorate_config::Properties;
use quorate_metadata::Image;
use quorate_ops::health::Reports;
use quorate_ops::zookeeper::{
    BrokerReports, BrokerSettings, Comparison, KraftQuorum, Observation, Phase, Verdict, check,
};
use quorate_ops::{
    Controller, ControllerInfo, ObservedQuorum, Program, Replica, Setting, Severity,
};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::{
    FeatureLevelRecord, RegisterBrokerRecord, RegisterControllerRecord, ZkMigrationStateRecord,
};
use quorate_zookeeper::{
    BrokerNode, ClusterState, ControllerNode, MigrationNode, MigrationProgress, Rights,
};
use std::collections::BTreeMap;
use std::time::Duration;

pub const BEFORE_COPY: i8 = 2;
pub const DUAL_WRITE: i8 = 1;
pub const FINISHED: i8 = 3;
pub const NEVER: i8 = 0;
pub const FLAG: &str = "zookeeper.metadata.migration.enable";

/// A cluster of two brokers, and a quorum of the controllers 3000 and 3001.
pub struct World {
    pub zookeeper: ClusterState,
    pub records: Vec<MetadataRecord>,
    pub rights: Rights,
    pub brokers: BTreeMap<NodeId, Result<BrokerSettings, String>>,
    pub reports: BrokerReports,
    pub image: Option<Image>,
    /// Without an image: the controllers that respond. `None` if their addresses are not known.
    pub responding: Option<Vec<String>>,
    pub file: Option<Properties>,
    pub comparison: Comparison,
    pub of_controllers: Reports,
    /// The voter that does not fetch.
    pub behind: Option<i32>,
    pub leader_epoch: i32,
    pub leader_age: Option<Duration>,
    /// The program of controller 3000.
    pub program: Program,
    pub wants_to_finalize: bool,
}

pub const COPIED: MigrationProgress =
    MigrationProgress { controller: NodeId(3000), controller_epoch: 2, offset: 454, epoch: 2 };

pub fn setting(value: &str, default: Option<&str>) -> Setting {
    Setting {
        value: Some(value.to_owned()),
        in_file: default != Some(value),
        default: default.map(str::to_owned),
        file_value: (default != Some(value)).then(|| value.to_owned()),
    }
}

impl World {
    /// Before the migration.
    pub fn new() -> World {
        let ids = [NodeId(1), NodeId(2)];
        let node = BrokerNode { endpoints: vec![], rack: None };
        let mut world = World {
            zookeeper: ClusterState {
                cluster_id: Some("c".to_owned()),
                controller: Some(ControllerNode { id: NodeId(1), kraft_epoch: None }),
                controller_epoch: Some(9),
                brokers: ids.map(|id| (id, node.clone())).into(),
                ..ClusterState::default()
            },
            brokers: ids.map(|id| (id, Ok(BrokerSettings::new()))).into(),
            image: None,
            file: None,
            records: Vec::new(),
            rights: Rights::default(),
            reports: BrokerReports { cluster_id: Some("c".to_owned()), ..BrokerReports::default() },
            responding: None,
            comparison: Comparison::default(),
            of_controllers: Reports::new(),
            behind: None,
            leader_epoch: 2,
            leader_age: None,
            program: Program::Kafka,
            wants_to_finalize: false,
        };
        for id in ids {
            world.set(id.0, "broker.id", &id.to_string(), None);
            let newest = "3.9-IV0";
            world.set(id.0, "inter.broker.protocol.version", newest, Some(newest));
        }
        world
    }

    /// With a quorum in this state of the migration. The controllers have the flag, and both brokers are registered.
    pub fn migrating(state: i8) -> World {
        let mut world = World::new();
        let record = ZkMigrationStateRecord { zk_migration_state: state, ..Default::default() };
        world.image = Some(Image::empty());
        world.apply(MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: "metadata.version".into(),
            feature_level: 21,
            ..Default::default()
        }));
        world.apply(MetadataRecord::ZkMigrationState(record));
        if [DUAL_WRITE, FINISHED].contains(&state) {
            let node = ControllerNode { id: NodeId(3000), kraft_epoch: Some(2) };
            world.zookeeper.controller = Some(node);
            world.zookeeper.migration = Some(MigrationNode::Copied(COPIED));
        }
        for id in [1, 2] {
            world.set(id, FLAG, "true", None);
            world.register_broker(id, true);
        }
        [3000, 3001].into_iter().for_each(|id| world.register_controller(id, true));
        world
    }

    pub fn set(&mut self, id: i32, name: &str, value: &str, default: Option<&str>) {
        let settings = self.brokers.get_mut(&NodeId(id)).expect("a broker").as_mut();
        settings.expect("its settings").insert(name.to_owned(), setting(value, default));
    }

    pub fn apply(&mut self, record: MetadataRecord) {
        self.image.as_mut().expect("a quorum").apply(&record).expect("applies");
    }

    pub fn register_broker(&mut self, id: i32, in_zookeeper_mode: bool) {
        self.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: id,
            is_migrating_zk_broker: in_zookeeper_mode,
            fenced: false,
            ..Default::default()
        }));
    }

    pub fn restart_brokers_in_kraft_mode(&mut self) {
        self.zookeeper.brokers.clear();
        [1, 2].into_iter().for_each(|id| self.register_broker(id, false));
    }

    pub fn register_controller(&mut self, id: i32, zk_migration_ready: bool) {
        self.apply(MetadataRecord::RegisterController(RegisterControllerRecord {
            controller_id: id,
            zk_migration_ready,
            ..Default::default()
        }));
    }

    pub fn observe<T>(&self, decide: impl FnOnce(&Observation<'_>) -> T) -> T {
        let voter = |id| Replica {
            key: ReplicaKey { id: NodeId(id), directory_id: None },
            log_end: Some(500),
            since_fetch: (self.behind != Some(id)).then_some(Duration::ZERO),
            since_caught_up: None,
        };
        let (supported, settings) = Default::default();
        let info = Ok(ControllerInfo { program: self.program, supported, settings });
        let observed = ObservedQuorum {
            cluster_id: "c".to_owned(),
            leader_id: NodeId(3000),
            leader_epoch: self.leader_epoch,
            high_watermark: Some(500),
            clock_ahead_ms: None,
            finalized: BTreeMap::new(),
            voters: [3000, 3001].map(|id| (NodeId(id), voter(id))).into(),
            observers: Vec::new(),
            reports: self.of_controllers.clone(),
            controllers: [(NodeId(3000), Controller { address: "c:9093".to_owned(), info })].into(),
        };
        let quorum = match &self.image {
            None => self.responding.as_deref().map_or(KraftQuorum::NotConfigured, |responding| {
                KraftQuorum::Unreachable { why: "no leader", responding }
            }),
            Some(image) => KraftQuorum::Running {
                observed: &observed,
                image,
                applied: OffsetAndEpoch { offset: 500, epoch: 2 },
            },
        };
        decide(&Observation {
            connect: "zk:2181/kafka",
            zookeeper: &self.zookeeper,
            records: &self.records,
            rights: &self.rights,
            brokers: &self.brokers,
            reports: &self.reports,
            controller_file: self.file.as_ref(),
            quorum,
            comparison: &self.comparison,
            decrypted: &BTreeMap::new(),
            leader_age: self.leader_age,
            leader_age_min: Duration::from_secs(60),
            wants_to_finalize: self.wants_to_finalize,
        })
    }

    /// All findings of at least this severity, and the phase, the verdict and the next step.
    pub fn check(&self, at_least: Severity) -> (Vec<String>, Phase, Verdict, String) {
        let (findings, phase, next) = self.observe(|it| (check(it), it.phase(), it.next_step()));
        let shown = findings.0.iter().filter(|it| it.severity >= at_least);
        let shown = shown.map(|it| format!("{} {}: {}", it.severity.word(), it.subject, it.text));
        let (shown, verdict) = (shown.collect(), Verdict::from(&findings));
        (shown, phase, verdict, next)
    }

    /// Fails unless exactly these findings are warnings or worse. Each is given by its beginning and a part of its text.
    #[track_caller]
    pub fn reports(&self, expected: &[(&str, &str)]) {
        let (found, ..) = self.check(Severity::Warning);
        let is_expected = |it: &String| {
            expected.iter().any(|(start, part)| it.starts_with(start) && it.contains(part))
        };
        assert!(found.len() == expected.len() && found.iter().all(is_expected), "{found:#?}");
    }
}
