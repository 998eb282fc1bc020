//! Queries on an image for decisions about partitions: live brokers, directories of replicas, and the topic's election
//! settings.

use crate::leaving::{Departure, Leaving, NOBODY, Rank};
use crate::partition_change::PartitionContext;
use crate::{ControllerConfig, Draft};
use quorate_base::{NodeId, Uuid};
use quorate_config::trimmed;
use quorate_metadata::{Broker, ConfigResource, Found, Image, Partition, Str, Topic};
use quorate_protocol::features::MetadataVersion;

/// An image, with this controller's settings as a fallback for the dynamic ones.
pub struct ClusterView<'a> {
    image: &'a Image,
    config: &'a ControllerConfig,
    leaving: &'a Leaving,
    /// Later departures count as not begun.
    last_departure: Rank,
}

/// The settings in a [`TopicElectionConfig`].
const ELECTION_SETTINGS: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];
/// The value of each; `None` if it was not set in the cluster's metadata.
type ElectionSettings<'a> = [Option<&'a str>; 2];

/// The settings of a topic that affect leader elections. Looked up once for consecutive partitions of a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicElectionConfig {
    /// Effective `min.insync.replicas`, at most the number of replicas of partition 0.
    pub min_isr: usize,
    /// Effective `unclean.leader.election.enable`.
    pub unclean_election: bool,
}

impl<'a> ClusterView<'a> {
    /// Creates a view of an image.
    pub fn new(image: &'a Image, config: &'a ControllerConfig) -> ClusterView<'a> {
        ClusterView { image, config, leaving: &NOBODY, last_departure: Rank::MAX }
    }

    /// Treats these brokers as if their departure were in the image.
    pub(crate) fn without(self, leaving: &'a Leaving) -> ClusterView<'a> {
        ClusterView { leaving, ..self }
    }

    /// The view at the time when this departure began.
    pub(crate) fn at(&self, departure: Rank) -> ClusterView<'a> {
        ClusterView { last_departure: departure, ..*self }
    }

    pub(crate) fn leaving(&self) -> &'a Leaving {
        self.leaving
    }

    /// The broker's departures that have begun.
    pub(crate) fn departures(&self, broker: NodeId) -> impl Iterator<Item = &'a Departure> {
        let begun = self.leaving.of(broker).iter().filter(|(rank, _)| *rank <= self.last_departure);
        begun.map(|(_, departure)| departure)
    }

    /// True if all replicas of the broker are leaving their ISRs, in steps.
    pub(crate) fn is_leaving(&self, broker: NodeId) -> bool {
        self.departures(broker).any(Departure::is_of_whole_broker)
    }

    /// The image.
    pub fn image(&self) -> &'a Image {
        self.image
    }

    /// The finalized metadata.version.
    pub fn metadata_version(&self) -> MetadataVersion {
        self.image.features.metadata_version()
    }

    /// True for a registered broker that is neither fenced nor in controlled shutdown: it may be in an
    /// ISR (KIP-841). A log from Kafka may contain a broker with a negative id, which must not be elected: -1 and -2 mean something else.
    pub fn is_active(&self, broker: NodeId) -> bool {
        // A controlled shutdown is in the image from its start, which may be after the time of this view.
        let shuts_down =
            || self.leaving.of(broker).iter().any(|(_, it)| *it == Departure::ShutDown);
        let registration = self.image.cluster.broker(broker);
        broker.0 >= 0
            && registration.is_some_and(|it| it.is_active() || !it.fenced && shuts_down())
            && !self.is_leaving(broker)
    }

    /// True if the broker is active and the replica's directory on it is not known to be offline.
    pub fn may_lead(&self, partition: &Partition, broker: NodeId) -> bool {
        self.is_active(broker) && self.has_directory_online(partition, broker)
    }

    /// See the function [`has_directory_online`].
    pub fn has_directory_online(&self, partition: &Partition, broker: NodeId) -> bool {
        let has_failed = |it: &Departure| {
            matches!(it, Departure::Directories(_)) && it.includes(broker, partition)
        };
        !self.departures(broker).any(has_failed)
            && has_directory_online(self.image, partition, broker)
    }

    /// The directory for a new replica on a broker: the broker's only one, or "unassigned" if it has several, or
    /// "migrating" if it is older than directory ids or runs in ZooKeeper mode. Unregistered brokers are rejected elsewhere.
    pub fn default_directory(&self, broker: NodeId) -> Uuid {
        match self.image.cluster.broker(broker).map(usable_directories) {
            None => Uuid::DIR_UNASSIGNED,
            Some([]) => Uuid::DIR_MIGRATING,
            Some([only]) => *only,
            Some(_) => Uuid::DIR_UNASSIGNED,
        }
    }

    /// The topic's election settings.
    pub fn topic_rules(&self, topic: &Topic) -> TopicElectionConfig {
        self.rules_or(
            &topic.name,
            self.image.topics.partition(topic.id, 0),
            self.default_settings(),
        )
    }

    /// The same for many topics, with [`ClusterView::default_settings`] looked up once.
    fn rules_or(
        &self,
        topic: &Str,
        first: Option<&Partition>,
        defaults: ElectionSettings<'a>,
    ) -> TopicElectionConfig {
        let replicas = first.map_or(usize::MAX, |it| it.replicas().len());
        let [min_isr, unclean] = self.election_settings(topic, defaults);
        let configured = min_isr
            .and_then(|it| trimmed(it).parse::<i32>().ok())
            .unwrap_or(self.config.settings.min_insync_replicas);
        let unclean_election = unclean.map_or(self.config.settings.unclean_leader_election, |it| {
            it.eq_ignore_ascii_case("true")
        });
        TopicElectionConfig {
            min_isr: usize::try_from(configured).unwrap_or(0).min(replicas),
            unclean_election,
        }
    }

    /// The topic's own settings, else the defaults.
    fn election_settings(
        &self,
        topic: &Str,
        defaults: ElectionSettings<'a>,
    ) -> ElectionSettings<'a> {
        let Some(own) = self.image.configs.get(&ConfigResource::topic(topic.clone())) else {
            return defaults;
        };
        let [min_isr, unclean] = ELECTION_SETTINGS.map(|name| own.get(name).map(|it| it.as_str()));
        [min_isr.or(defaults[0]), unclean.or(defaults[1])]
    }

    /// For topics without their own settings: those of this controller, else those of all brokers.
    fn default_settings(&self) -> ElectionSettings<'a> {
        ELECTION_SETTINGS.map(|name| {
            self.image.configs.node_value(self.config.node_id, name).map(|it| it.as_str())
        })
    }

    /// Calls `decide` with the context of one partition. [`ClusterView::may_lead`] decides who may lead.
    pub fn with_partition_context<R>(
        &self,
        partition: &Partition,
        rules: TopicElectionConfig,
        decide: impl FnOnce(&PartitionContext<'_>) -> R,
    ) -> R {
        self.with_eligible_leaders(rules, &|broker| self.may_lead(partition, broker), decide)
    }

    /// Like [`ClusterView::with_partition_context`], with another rule for who may lead.
    pub fn with_eligible_leaders<R>(
        &self,
        rules: TopicElectionConfig,
        may_lead: &dyn Fn(NodeId) -> bool,
        decide: impl FnOnce(&PartitionContext<'_>) -> R,
    ) -> R {
        decide(&PartitionContext {
            metadata_version: self.metadata_version(),
            elr_enabled: self.image.features.elr_enabled(),
            is_migrating: self.image.is_migrating(),
            min_isr: rules.min_isr,
            may_lead,
            default_directory: &|broker| self.default_directory(broker),
        })
    }
}

/// True if the replica's directory on the broker is not known to be offline (KIP-858).
pub fn has_directory_online(image: &Image, partition: &Partition, broker: NodeId) -> bool {
    let registration = image.cluster.broker(broker);
    let directory = partition.directory_on(broker);
    registration
        .zip(directory)
        .is_some_and(|(it, directory)| directory_is_online(directory, usable_directories(it)))
}

/// A broker in ZooKeeper mode registers directories, but never reports which one has a replica. After it has got a new disk, its
/// replicas would count as offline for good.
fn usable_directories(broker: &Broker) -> &[Uuid] {
    if broker.is_migrating_zk_broker { &[] } else { &broker.directories }
}

/// True unless the directory is known to be offline. A broker without directories was registered before directory ids
/// existed; it stops by itself when all of them have failed (KAFKA-17062).
pub fn directory_is_online(directory: Uuid, online: &[Uuid]) -> bool {
    match directory {
        Uuid::DIR_UNASSIGNED | Uuid::DIR_MIGRATING => true,
        Uuid::DIR_LOST => false,
        named => online.is_empty() || online.contains(&named),
    }
}

/// Caches the election settings of the last topic, because partitions are visited topic by topic.
pub struct ElectionConfigCache<'a> {
    view: &'a ClusterView<'a>,
    defaults: ElectionSettings<'a>,
    last: Option<(Uuid, TopicElectionConfig)>,
}

impl<'a> ElectionConfigCache<'a> {
    /// An empty cache.
    pub fn new(view: &'a ClusterView<'a>) -> ElectionConfigCache<'a> {
        ElectionConfigCache { view, defaults: view.default_settings(), last: None }
    }

    /// The settings of that topic, which must exist.
    pub fn rules(&mut self, topic: Uuid) -> TopicElectionConfig {
        let topics = &self.view.image.topics;
        self.cached(topic, || {
            let known = topics.by_id(topic).expect("an indexed partition has a topic");
            (&known.name, topics.partition(topic, 0))
        })
    }

    /// The same for a partition that a walk has found, which is faster.
    pub fn rules_of(&mut self, found: &Found<'_>) -> TopicElectionConfig {
        self.cached(found.topic, || (found.name, found.first))
    }

    fn cached<'t>(
        &mut self,
        topic: Uuid,
        find: impl FnOnce() -> (&'t Str, Option<&'t Partition>),
    ) -> TopicElectionConfig {
        if let Some((id, rules)) = self.last
            && id == topic
        {
            return rules;
        }
        let (name, first) = find();
        let rules = self.view.rules_or(name, first, self.defaults);
        self.last = Some((topic, rules));
        rules
    }
}

/// Pushes a list of records that were all decided with the same image, as in Kafka.
pub fn push_all<R: Into<quorate_protocol::MetadataRecord>>(draft: &mut Draft, records: Vec<R>) {
    for record in records {
        draft.push(record);
    }
}
