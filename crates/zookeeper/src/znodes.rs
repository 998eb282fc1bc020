//! The znodes that were read, and those to read next.

use crate::parse;
use std::collections::BTreeMap;

/// Kafka's paths, below the chroot of `zookeeper.connect`.
pub mod path {
    /// The controller in charge.
    pub const CONTROLLER: &str = "/controller";
    /// Counts the controllers. ZooKeeper's controller elects no leader for a partition whose state has a higher number.
    pub const CONTROLLER_EPOCH: &str = "/controller_epoch";
    /// How far a KRaft controller has copied the metadata.
    pub const MIGRATION: &str = "/migration";
    /// The cluster's id.
    pub const CLUSTER_ID: &str = "/cluster/id";
    /// One ephemeral child for each running broker in ZooKeeper mode.
    pub const BROKER_IDS: &str = "/brokers/ids";
    /// One child for each topic.
    pub const TOPICS: &str = "/brokers/topics";
    /// One child for each broker with dynamic settings.
    pub const BROKER_CONFIGS: &str = "/config/brokers";
    /// One child for each topic with settings.
    pub const TOPIC_CONFIGS: &str = "/config/topics";
    /// Quotas and SCRAM credentials of users. Quotas of a user's clients are below `USER/clients`.
    pub const USERS: &str = "/config/users";
    /// Quotas of clients.
    pub const CLIENTS: &str = "/config/clients";
    /// Quotas of addresses.
    pub const IPS: &str = "/config/ips";
    /// One child for each delegation token.
    pub const TOKENS: &str = "/delegation_token/tokens";
    /// The last block of producer ids that a broker got.
    pub const PRODUCER_IDS: &str = "/latest_producer_id_block";
    /// ACLs of literal names: `TYPE/NAME`.
    pub const LITERAL_ACLS: &str = "/kafka-acl";
    /// ACLs of prefixes: `TYPE/PREFIX`.
    pub const PREFIXED_ACLS: &str = "/kafka-acl-extended/prefixed";
    /// One child for each topic whose deletion is not finished.
    pub const DELETIONS: &str = "/admin/delete_topics";
    /// A reassignment that an old tool has requested.
    pub const REASSIGNMENT: &str = "/admin/reassign_partitions";
    /// An election that an old tool has requested.
    pub const ELECTION: &str = "/admin/preferred_replica_election";

    /// The parent of the quotas of a user's clients.
    pub fn clients_of(user: &str) -> String {
        format!("{USERS}/{user}/clients")
    }

    /// Whether this znode may contain secrets. With `zookeeper.set.acl=true`, only Kafka's login may read it.
    pub fn is_secret(path: &str) -> bool {
        [USERS, BROKER_CONFIGS, TOKENS].iter().any(|parent| path.starts_with(parent))
    }

    /// The state of a partition.
    pub fn partition_state(topic: &str, partition: i32) -> String {
        format!("{TOPICS}/{topic}/partitions/{partition}/state")
    }
}

const SINGLE_NODES: [&str; 7] = [
    path::PRODUCER_IDS,
    path::CONTROLLER,
    path::CONTROLLER_EPOCH,
    path::MIGRATION,
    path::CLUSTER_ID,
    path::REASSIGNMENT,
    path::ELECTION,
];
/// Parents whose children have data.
const PARENTS_OF_DATA: [&str; 8] = [
    path::BROKER_IDS,
    path::TOPICS,
    path::TOPIC_CONFIGS,
    path::BROKER_CONFIGS,
    path::USERS,
    path::CLIENTS,
    path::IPS,
    path::TOKENS,
];
/// The resource types of ACLs, each with its number in records.
pub(crate) const ACL_TYPES: [(&str, i8); 6] = [
    ("Topic", 2),
    ("Group", 3),
    ("Cluster", 4),
    ("TransactionalId", 5),
    ("DelegationToken", 6),
    ("User", 7),
];

/// The data of a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Znode {
    pub data: Vec<u8>,
    /// The number of changes to the data.
    pub version: i32,
    /// It exists only as long as the session that created it.
    pub is_ephemeral: bool,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found<T> {
    Present(T),
    /// There is no such znode.
    Missing,
    /// The znode's ACL does not allow this client to read it.
    Denied,
}

impl<T> Found<T> {
    /// The result, if there is one.
    pub fn present(&self) -> Option<&T> {
        match self {
            Found::Present(it) => Some(it),
            Found::Missing | Found::Denied => None,
        }
    }
}

/// A read to send to ZooKeeper. Paths are relative to the chroot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Read {
    /// The data of a znode.
    Data(String),
    /// The names of its children.
    Children(String),
}

type Results<T> = BTreeMap<String, Found<T>>;

/// All results so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Znodes {
    data: BTreeMap<String, Found<Znode>>,
    children: BTreeMap<String, Found<Vec<String>>>,
}

impl Znodes {
    /// The reads that are missing for a complete [`crate::ClusterState`]. Later reads depend on the results of earlier ones, so
    /// the caller repeats this until nothing is missing. That takes three rounds.
    pub fn next_reads(&self) -> Vec<Read> {
        let mut reads = Vec::new();
        for parent in self.parents() {
            if !self.children.contains_key(&parent) {
                reads.push(Read::Children(parent));
            } else if parent != path::DELETIONS {
                let children = self.children(&parent).map(|name| format!("{parent}/{name}"));
                reads.extend(children.map(Read::Data));
            }
        }
        for topic in self.children(path::TOPICS) {
            let data = self.data(&format!("{}/{topic}", path::TOPICS));
            let partitions =
                data.and_then(|it| parse::topic(&it.data).ok()).map(|it| it.partitions);
            let partitions = partitions.unwrap_or_default().into_keys();
            reads.extend(partitions.map(|it| Read::Data(path::partition_state(topic, it))));
        }
        reads.extend(SINGLE_NODES.map(|path| Read::Data(path.to_owned())));
        reads.retain(|it| !matches!(it, Read::Data(path) if self.data.contains_key(path)));
        reads
    }

    /// All znodes whose children are read, as far as they are known.
    fn parents(&self) -> Vec<String> {
        let fixed = PARENTS_OF_DATA.into_iter().chain([path::DELETIONS]).map(str::to_owned);
        let acls = [path::LITERAL_ACLS, path::PREFIXED_ACLS];
        let acls =
            acls.into_iter().flat_map(|it| ACL_TYPES.map(|(name, _)| format!("{it}/{name}")));
        let users = self.children(path::USERS).map(path::clients_of);
        fixed.chain(acls).chain(users).collect()
    }

    /// Adds the result of [`Read::Data`].
    pub fn add_data(&mut self, path: String, found: Found<Znode>) {
        self.data.insert(path, found);
    }

    /// Adds the result of [`Read::Children`].
    pub fn add_children(&mut self, path: String, found: Found<Vec<String>>) {
        self.children.insert(path, found);
    }

    /// Removes what was read of a topic, so that it is read again.
    pub fn forget_topic(&mut self, topic: &str) {
        let (node, below) =
            (format!("{}/{topic}", path::TOPICS), format!("{}/{topic}/", path::TOPICS));
        self.data.retain(|path, _| *path != node && !path.starts_with(&below));
    }

    /// The results of [`Read::Data`], and those of [`Read::Children`], by path.
    pub fn into_parts(self) -> (Results<Znode>, Results<Vec<String>>) {
        (self.data, self.children)
    }

    pub(crate) fn data(&self, path: &str) -> Option<&Znode> {
        self.data.get(path).and_then(Found::present)
    }

    /// The names below `parent`; none if there is no such znode.
    pub(crate) fn children(&self, parent: &str) -> impl Iterator<Item = &str> {
        let found = self.children.get(parent).and_then(Found::present);
        found.into_iter().flatten().map(String::as_str)
    }

    /// Whether the parent of all brokers exists. Without it, this is not the chroot of a Kafka cluster.
    pub fn has_cluster(&self) -> bool {
        !matches!(self.children.get(path::BROKER_IDS), None | Some(Found::Missing))
    }

    /// The paths that this client may not read.
    pub(crate) fn denied(&self) -> Vec<String> {
        let data = self.data.iter().filter(|(_, found)| **found == Found::Denied);
        let lists = self.children.iter().filter(|(_, found)| **found == Found::Denied);
        data.map(|(path, _)| path).chain(lists.map(|(path, _)| path)).cloned().collect()
    }
}
