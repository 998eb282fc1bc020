use crate::{AuthorizerConfig, OwnLogin};
use quorate_base::{NodeId, Uuid};
use quorate_config::ControllerSettings;
use quorate_metadata::{Image, Str};
use quorate_protocol::MetadataRecord;
use std::collections::BTreeMap;
use std::time::Duration;

/// The controller's settings from `server.properties`, already validated. As in Kafka, a duration of zero turns a
/// periodic task off.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    /// `node.id`.
    pub node_id: NodeId,
    /// The id of the metadata directory. It tells two nodes with the same `node.id` apart.
    pub directory_id: Uuid,
    /// The cluster id, as formatted.
    pub cluster_id: Str,
    /// Settings for brokers, topics and tokens.
    pub settings: ControllerSettings,
    /// `min.insync.replicas` in the files of single brokers. Only tools that have asked the brokers know it.
    pub min_isr_of_brokers: BTreeMap<NodeId, i32>,
    /// `metadata.max.idle.interval.ms`: a NoOpRecord is written after this long without a record; zero turns it off.
    pub metadata_max_idle_interval: Duration,
    /// Largest number of records in one append.
    pub max_records_per_batch: usize,
    /// How many partitions the controller looks at in one step of a large decision. Tests make it smaller.
    pub partitions_per_step: usize,
    /// All settings of the file under their own names, for DescribeConfigs of this node.
    pub static_settings: BTreeMap<Str, Str>,
    /// This node's registration.
    pub own_registration: OwnRegistration,
    /// The supported features and ranges: `metadata.version` and the others, without `kraft.version`, which raft adds.
    pub supported_features: BTreeMap<Str, (i16, i16)>,
    /// The records for the first activation on an empty log: feature levels, SCRAM credentials. The first record must
    /// be the metadata.version.
    pub bootstrap_records: Vec<MetadataRecord>,
    /// The source of [`ControllerConfig::bootstrap_records`], for messages.
    pub bootstrap_source: Str,
    /// The authorizer. Without one, every operation is allowed.
    pub authorizer: Option<AuthorizerConfig>,
    /// How the controllers log in to each other; `None` if the user is not known, as with tokens.
    pub own_login: Option<OwnLogin>,
    /// Has the ACLs of all records on this node's disk at its start, committed or not. After a power cut, controllers need them
    /// to elect the leader that tells them what is committed.
    pub acls_on_disk: Option<Image>,
    /// Whether that disk had any metadata. If not, it shows nothing that it has no ACLs.
    pub disk_had_metadata: bool,
    /// If a decision panics, only its request fails, not the process. Otherwise clients would repeat the request and
    /// stop one controller after the other. False in tests and simulations, which must find such bugs.
    pub survives_panics: bool,
}

/// The content of this controller's RegisterController record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OwnRegistration {
    /// Drawn at each start of the process.
    pub incarnation_id: Uuid,
    /// All controller listeners: name, host, port, security protocol id.
    pub listeners: Vec<quorate_metadata::Listener>,
    /// Lowest and highest level of each feature, including `kraft.version`.
    pub features: BTreeMap<Str, (i16, i16)>,
}

impl Default for ControllerConfig {
    /// Kafka's defaults, in a cluster without a name. No node can have this id, so the dynamic settings of none apply.
    fn default() -> Self {
        ControllerConfig {
            node_id: NodeId(-1),
            directory_id: Uuid::ZERO,
            cluster_id: Str::from(""),
            settings: ControllerSettings::default(),
            min_isr_of_brokers: BTreeMap::new(),
            metadata_max_idle_interval: Duration::from_millis(500),
            max_records_per_batch: crate::MAX_RECORDS_PER_BATCH,
            partitions_per_step: crate::PARTITIONS_PER_STEP,
            static_settings: BTreeMap::new(),
            own_registration: OwnRegistration::default(),
            supported_features: BTreeMap::new(),
            bootstrap_records: Vec::new(),
            bootstrap_source: Str::from("the default bootstrap"),
            authorizer: None,
            own_login: None,
            acls_on_disk: None,
            disk_had_metadata: false,
            survives_panics: false,
        }
    }
}
