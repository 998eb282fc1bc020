//! Reads the cluster for the operations, including the configuration entries that they can set.

use super::offsets::replica_sizes;
use super::state::reassignments;
use super::topic_settings::topic_setting;
use super::{
    BrokerInfo, BrokerLinks, ClusterState, DISKS_TIMEOUT, DiskInfo, OBSERVE_TIMEOUT, Reachable,
    StateReader, min_in_sync,
};
use quorate_base::{NodeId, Uuid};
use quorate_client::resource_type::{BROKER, TOPIC};
use quorate_client::{ClientError, Options, quorum_request, versions_request};
use quorate_operations::{
    CORDONED_DIRECTORIES, ConfigKey, KafkaRequest, ObservedBroker, ObservedCluster,
    ObservedPartition, Owner, TopicPartition, own_cordons,
};
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::describe_configs_response::DescribeConfigsResult;
use quorate_protocol::messages::metadata_request::MetadataRequestTopic;
use quorate_protocol::messages::{DescribeConfigsRequest, MetadataRequest};
use quorate_protocol::{ErrorCode, KStr};
use std::collections::{BTreeMap, BTreeSet};

/// The `config_source` of values that are set on the topic or broker itself.
const OWN_VALUE: [(i8, i8); 2] = [(TOPIC, 1), (BROKER, 2)];

type Configs = BTreeMap<ConfigKey, String>;

/// Reads the state of the cluster.
///
/// Only a broker itself can return its configuration. If a broker does not respond, the observer uses the entries
/// that it read earlier, and those that the balancer has set since then.
#[derive(Debug)]
pub struct Observer {
    links: BrokerLinks,
    reader: StateReader,
    /// The entries of brokers that have responded, and those that the balancer has set.
    known: Configs,
    /// The brokers that the balancer has cordoned, according to the owner's last record.
    own_cordons: BTreeSet<NodeId>,
    /// Whether the next observation reads the log directories of all brokers.
    lists_all: bool,
}

impl Observer {
    /// Does not read anything yet.
    pub fn new(bootstrap: &[String], client: Options) -> Observer {
        Observer {
            links: BrokerLinks::new(bootstrap, client),
            reader: StateReader::default(),
            known: Configs::new(),
            own_cordons: BTreeSet::new(),
            lists_all: false,
        }
    }

    /// Call this when the owner's record lists these entries as set by the balancer.
    pub fn note_recorded(&mut self, owner: &Owner) {
        let brokers = owner.configs.iter().filter(|(key, _)| matches!(key, ConfigKey::Broker(..)));
        for (key, value) in brokers {
            self.known.entry(key.clone()).or_insert_with(|| value.clone());
        }
        // If such a broker stops before it lists its directories again, it would seem cordoned by another administrator.
        let before = std::mem::replace(&mut self.own_cordons, own_cordons(owner).collect());
        before.difference(&self.own_cordons).for_each(|id| self.reader.forget_cordon(*id));
    }

    /// Call this when Kafka has accepted a request.
    pub fn note_accepted(&mut self, request: &KafkaRequest) {
        match request {
            KafkaRequest::SetConfig(key @ ConfigKey::Broker(..), value) => {
                self.known.insert(key.clone(), value.clone());
            }
            KafkaRequest::RemoveConfig(key) => drop(self.known.remove(key)),
            _ => {}
        }
    }

    /// Call this when Kafka has not accepted a move. Its target may have been cordoned.
    pub fn note_refused_move(&mut self) {
        self.lists_all = true;
    }

    /// The addresses of the brokers at the last observation.
    pub fn reachable(&self) -> Reachable {
        self.links.reachable()
    }

    /// Reads the current state of the cluster, with the size of each replica.
    pub fn observe_sizes(&mut self) -> Result<(ObservedCluster, ClusterState), ClientError> {
        self.read(&BTreeSet::new(), |_| true)
    }

    /// Like [`Observer::observe_sizes`], with the hidden topics that matter for this request.
    pub fn observe_for(
        &mut self,
        request: &quorate_balancer::Request,
    ) -> Result<(ObservedCluster, ClusterState), ClientError> {
        let (observed, mut state) = self.observe_sizes()?;
        state.hidden_topics = super::hidden_topics::find(&mut self.links, &state, request)?;
        Ok((observed, state))
    }

    /// `min.insync.replicas` of each of these topics. Topics are missing if no broker responds.
    pub fn min_in_sync(&mut self, topics: &BTreeSet<&str>) -> BTreeMap<String, usize> {
        min_in_sync(&mut self.links, topics.iter().copied())
    }

    /// The same for any setting, as text.
    pub fn topic_setting(
        &mut self,
        topics: &BTreeSet<&str>,
        setting: &str,
    ) -> BTreeMap<String, String> {
        topic_setting(&mut self.links, topics.iter().copied(), setting)
    }

    /// Reads the current state of the cluster, with these configuration entries and the log directories of these brokers.
    pub fn observe(
        &mut self,
        entries: &BTreeSet<ConfigKey>,
        listed: &BTreeSet<NodeId>,
    ) -> Result<(ObservedCluster, ClusterState), ClientError> {
        self.read(entries, |id| listed.contains(id))
    }

    /// Reads only the partitions that are being reassigned, and these configuration entries.
    pub fn observe_moves(
        &mut self,
        entries: &BTreeSet<ConfigKey>,
    ) -> Result<ObservedCluster, ClientError> {
        let mut observed = ObservedCluster::default();
        self.add_configs(entries, &mut observed)?;
        for topic in reassignments(&mut self.links)?.1.topics {
            for it in topic.partitions {
                let Ok(partition) = u32::try_from(it.partition_index) else { continue };
                let replicas = NodeId::list(&it.replicas);
                let stay =
                    replicas.iter().copied().filter(|id| !it.removing_replicas.contains(&id.0));
                let state = ObservedPartition {
                    target: Some(stay.collect()),
                    adding: NodeId::list(&it.adding_replicas),
                    replicas,
                    ..Default::default()
                };
                observed
                    .partitions
                    .insert(TopicPartition { topic: topic.name.to_string(), partition }, state);
            }
        }
        Ok(observed)
    }

    /// Reads only the partitions that are being reassigned, with their leaders and in-sync replicas.
    pub fn observe_for_stop(&mut self) -> Result<ObservedCluster, ClientError> {
        let mut observed = self.observe_moves(&BTreeSet::new())?;
        let names = BTreeSet::from_iter(observed.partitions.keys().map(|it| it.topic.as_str()));
        let named =
            |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let topics = Some(names.into_iter().map(named).collect());
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        for topic in self.links.call_any(&request, i16::MAX, OBSERVE_TIMEOUT)?.1.topics {
            let Some(name) = topic.name else { continue };
            for it in topic.partitions {
                let Ok(partition) = u32::try_from(it.partition_index) else { continue };
                let key = TopicPartition { topic: name.to_string(), partition };
                let Some(state) = observed.partitions.get_mut(&key) else { continue };
                state.leader = (it.leader_id >= 0).then_some(NodeId(it.leader_id));
                state.in_sync = NodeId::list(&it.isr_nodes);
            }
        }
        Ok(observed)
    }

    fn read(
        &mut self,
        entries: &BTreeSet<ConfigKey>,
        needs_disks: impl Fn(&NodeId) -> bool,
    ) -> Result<(ObservedCluster, ClusterState), ClientError> {
        let mut state = self.reader.read(&mut self.links)?;
        // Otherwise log directories matter only for brokers that have several, or whose directories are unknown.
        // A cordon may have ended.
        let several = |disks: &Vec<DiskInfo>| !matches!(&disks[..], [only] if !only.is_cordoned);
        let lists_all = std::mem::take(&mut self.lists_all);
        let matters = |id, it: &BrokerInfo| {
            lists_all || needs_disks(id) || it.disks.as_ref().is_none_or(several)
        };
        let brokers = state.brokers.iter().filter(|(id, it)| it.is_alive && matters(*id, it));
        let brokers: Vec<NodeId> = brokers.map(|(id, _)| *id).collect();
        let mut listed = BTreeSet::new();
        if !brokers.is_empty() {
            let timeout =
                if brokers.iter().any(&needs_disks) { DISKS_TIMEOUT } else { OBSERVE_TIMEOUT };
            listed = self.reader.read_disks(&mut self.links, brokers.clone(), timeout);
            // The first request after a broker's restart finds its connection closed.
            let again =
                brokers.into_iter().filter(|id| needs_disks(id) && !listed.contains(id)).collect();
            listed.extend(self.reader.read_disks(&mut self.links, again, OBSERVE_TIMEOUT));
            self.reader.add_disks(&mut state);
        }
        let mut observed = observed_cluster(&state);
        observed.listed = listed;
        self.add_configs(entries, &mut observed)?;
        let is_set = |id: &NodeId| {
            observed.configs.contains_key(&ConfigKey::Broker(*id, CORDONED_DIRECTORIES.to_owned()))
        };
        if let Some(broker) = observed.can_cordon.iter().copied().find(|id| !is_set(id))
            && self.is_too_old_for_cordons(broker)
        {
            observed.can_cordon.clear();
        }
        if let Some(broker) = observed.can_cordon.first() {
            observed.metadata_directories = self.metadata_directories(*broker);
        }
        Ok((observed, state))
    }

    /// The id of each broker's metadata directory. Only DescribeQuorum shows it, because each broker sends it when it fetches
    /// metadata. Empty if this broker does not respond.
    fn metadata_directories(&mut self, broker: NodeId) -> BTreeMap<NodeId, Uuid> {
        let response = self.links.call(broker, quorum_request(), i16::MAX, OBSERVE_TIMEOUT);
        let partitions = response.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
        let mut replicas: Vec<_> =
            partitions.flat_map(|it| it.current_voters.into_iter().chain(it.observers)).collect();
        // A broker that was replaced is listed for some more minutes. The last entry of an id counts.
        replicas.sort_by_key(|it| it.last_fetch_timestamp);
        let known = replicas.iter().filter(|it| it.replica_directory_id != Uuid::ZERO);
        known.map(|it| (NodeId(it.replica_id), it.replica_directory_id)).collect()
    }

    /// Whether this broker reports a `metadata.version` that does not support cordons.
    fn is_too_old_for_cordons(&mut self, broker: NodeId) -> bool {
        let Ok(response) = self.links.call(broker, versions_request(), 3, OBSERVE_TIMEOUT) else {
            return false;
        };
        let needed = MetadataVersion::IBP_4_3_IV0.level();
        response
            .finalized_features
            .iter()
            .any(|it| it.name == "metadata.version" && it.max_version_level < needed)
    }

    fn add_configs(
        &mut self,
        entries: &BTreeSet<ConfigKey>,
        observed: &mut ObservedCluster,
    ) -> Result<(), ClientError> {
        let (topics, brokers) = resources(entries);
        let request = |resources| DescribeConfigsRequest { resources, ..Default::default() };
        let configs = &mut observed.configs;
        // A topic that was deleted has an error instead of values.
        let topics: Vec<_> =
            topics.into_iter().map(|(name, names)| resource(TOPIC, name, names)).collect();
        // The two lists of a topic may have 64 KiB.
        for topics in topics.chunks(250) {
            let timeout = OBSERVE_TIMEOUT * 3;
            let (_, response) =
                self.links.call_any(&request(topics.to_vec()), i16::MAX, timeout)?;
            for result in response.results {
                let topic = result.resource_name.to_string();
                let own = own_values(result).into_iter();
                configs.extend(
                    own.map(|(name, value)| (ConfigKey::Topic(topic.clone(), name), value)),
                );
            }
        }
        let running = self.links.brokers();
        let brokers = brokers.into_iter().filter(|(id, _)| running.contains(id));
        let requests = brokers
            .map(|(id, names)| (id, request(vec![resource(BROKER, &id.to_string(), names)])));
        let requests: Vec<_> = requests.collect();
        for (broker, response) in self.links.call_each(requests, i16::MAX, OBSERVE_TIMEOUT) {
            let Ok(response) = response else { continue };
            let is_read = response.results.iter().all(|it| it.error_code == ErrorCode::None.code());
            if !is_read {
                continue;
            }
            let is_read = |key: &ConfigKey| {
                matches!(key, ConfigKey::Broker(id, _) if *id == broker) && entries.contains(key)
            };
            self.known.retain(|key, _| !is_read(key));
            // An older broker would store the entry too, and show it as sensitive.
            let mut all = response.results.iter().flat_map(|it| &it.configs);
            if all.any(|it| it.name.as_str() == CORDONED_DIRECTORIES && !it.is_sensitive) {
                observed.can_cordon.insert(broker);
            }
            let own = response.results.into_iter().flat_map(own_values);
            self.known.extend(own.map(|(name, value)| (ConfigKey::Broker(broker, name), value)));
        }
        configs.extend(self.known.clone());
        Ok(())
    }
}

/// The names of configuration entries, by topic and by broker.
type Resources<'a> = (BTreeMap<&'a str, Vec<KStr>>, BTreeMap<NodeId, Vec<KStr>>);

fn resources(entries: &BTreeSet<ConfigKey>) -> Resources<'_> {
    let (mut topics, mut brokers) = Resources::default();
    for entry in entries {
        match entry {
            ConfigKey::Topic(topic, name) => {
                topics.entry(topic.as_str()).or_default().push(name.as_str().into());
            }
            ConfigKey::Broker(broker, name) => {
                brokers.entry(*broker).or_default().push(name.as_str().into());
            }
        }
    }
    (topics, brokers)
}

fn resource(resource_type: i8, name: &str, entries: Vec<KStr>) -> DescribeConfigsResource {
    DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys: Some(entries),
        ..Default::default()
    }
}

fn own_values(result: DescribeConfigsResult) -> Vec<(String, String)> {
    let resource_type = result.resource_type;
    let own = result.configs.into_iter();
    let own = own.filter(|it| OWN_VALUE.contains(&(resource_type, it.config_source)));
    let value = |it: Option<KStr>| it.as_ref().map(KStr::to_string).unwrap_or_default();
    own.map(|it| (it.name.to_string(), value(it.value))).collect()
}

/// Converts brokers, replicas and reassignments, without configuration entries.
pub fn observed_cluster(state: &ClusterState) -> ObservedCluster {
    let brokers = state.brokers.iter().filter(|(_, it)| it.is_registered);
    let brokers = brokers
        .map(|(id, it)| (*id, ObservedBroker { is_alive: it.is_alive, rack: it.rack.clone() }));
    let cordoned = state.cordoned().into_iter().collect();
    let mut observed = ObservedCluster {
        brokers: brokers.collect(),
        lacks_fenced: state.lacks_fenced,
        cordoned,
        ..Default::default()
    };
    for (topic, info) in &state.topics {
        for (partition, it) in (0..).zip(&info.partitions) {
            let key = TopicPartition { topic: topic.clone(), partition };
            let observed_partition = ObservedPartition {
                topic_id: info.id,
                replicas: it.replicas.clone(),
                in_sync: it.isr.clone(),
                leader: it.leader,
                leader_epoch: it.leader_epoch,
                target: it.is_moving().then(|| it.target()),
                adding: it.adding.clone(),
                ..Default::default()
            };
            observed.partitions.insert(key, observed_partition);
        }
    }
    for (broker, info) in &state.brokers {
        for disk in info.disks.iter().flatten() {
            if !disk.is_alive {
                observed.failed_disks.entry(*broker).or_default().push(disk.path.clone());
            } else if !disk.is_cordoned {
                observed.disks.entry(*broker).or_default().push(disk.path.clone());
            }
            add_directories(&mut observed, *broker, &disk.path, &disk.replicas, false);
            add_directories(&mut observed, *broker, &disk.path, &disk.arriving, true);
        }
    }
    add_bytes_to_copy(&mut observed, state);
    observed
}

/// A copy is complete when it is as large as the largest replica.
fn add_bytes_to_copy(observed: &mut ObservedCluster, state: &ClusterState) {
    let mut sizes = None;
    let copying = observed.partitions.iter_mut();
    for (name, it) in
        copying.filter(|(_, it)| it.target.is_some() || !it.next_directories.is_empty())
    {
        let Ok(index) = i32::try_from(name.partition) else { continue };
        let sizes = sizes.get_or_insert_with(|| replica_sizes(state)).get(name.topic.as_str());
        let full = sizes.and_then(|it| it.get(&index)).copied().unwrap_or(0);
        let lacks = |broker: &NodeId, is_next: bool| {
            let mut disks =
                state.brokers.get(broker).into_iter().flat_map(|it| it.disks.iter().flatten());
            let size = disks.find_map(|disk| {
                let replicas = if is_next { &disk.arriving } else { &disk.replicas };
                replicas.get(&name.topic)?.get(&index).copied()
            });
            full.saturating_sub(size.unwrap_or(0))
        };
        let new = it.target.iter().flatten().filter(|id| !it.in_sync.contains(id));
        let copies = new
            .map(|id| lacks(id, false))
            .chain(it.next_directories.keys().map(|id| lacks(id, true)));
        it.bytes_to_copy = copies.fold(0, u64::saturating_add);
    }
}

fn add_directories(
    observed: &mut ObservedCluster,
    broker: NodeId,
    path: &str,
    replicas: &BTreeMap<String, BTreeMap<i32, u64>>,
    is_next: bool,
) {
    for (topic, partitions) in replicas {
        for (partition, bytes) in partitions {
            let Ok(partition) = u32::try_from(*partition) else { continue };
            let key = TopicPartition { topic: topic.clone(), partition };
            let Some(known) = observed.partitions.get_mut(&key) else { continue };
            known.bytes = known.bytes.max(*bytes);
            let directories =
                if is_next { &mut known.next_directories } else { &mut known.directories };
            directories.insert(broker, path.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_operations::{FOLLOWER_RATE, LEADER_RATE};

    #[test]
    fn copies_lack_the_bytes_of_the_largest_replica() {
        use crate::cluster::{PartitionInfo, TopicInfo};
        let of = |bytes| BTreeMap::from([("t".to_owned(), BTreeMap::from([(0, bytes)]))]);
        let has = |bytes| DiskInfo { replicas: of(bytes), ..Default::default() };
        let gets = DiskInfo { arriving: of(99), ..Default::default() };
        let disks = [vec![has(100), gets], vec![has(90)], vec![has(30)], vec![]];
        let broker =
            |(id, disks)| (NodeId(id), BrokerInfo { disks: Some(disks), ..Default::default() });
        let partition = PartitionInfo {
            replicas: NodeId::list(&[1, 2, 3, 4]),
            isr: NodeId::list(&[1, 2]),
            adding: NodeId::list(&[3, 4]),
            ..Default::default()
        };
        let state = ClusterState {
            brokers: (1..).zip(disks).map(broker).collect(),
            topics: [(
                "t".to_owned(),
                TopicInfo { partitions: vec![partition], ..Default::default() },
            )]
            .into(),
            ..Default::default()
        };
        let observed = observed_cluster(&state);
        assert_eq!(
            observed.partitions.values().map(|it| it.bytes_to_copy).sum::<u64>(),
            1 + 70 + 100
        );
    }

    #[test]
    fn lifted_cordon_of_silent_broker_is_forgotten() {
        let mut observer = Observer::new(&["127.0.0.1:1".to_owned()], Options::default());
        let disks = vec![DiskInfo { is_cordoned: true, ..Default::default() }];
        observer.reader.disks = [3, 4].map(|id| (NodeId(id), disks.clone())).into();
        let key = ConfigKey::Broker(NodeId(3), CORDONED_DIRECTORIES.to_owned());
        let cordons = Owner { configs: [(key, "*".to_owned())].into(), ..Default::default() };
        let brokers = [3, 4].map(|id| (NodeId(id), BrokerInfo::default())).into();
        let mut state = ClusterState { brokers, ..Default::default() };
        for (owner, expected) in [(cordons, &[3, 4][..]), (Owner::default(), &[4])] {
            observer.note_recorded(&owner);
            observer.reader.add_disks(&mut state);
            assert_eq!(state.cordoned(), NodeId::list(expected));
        }
    }

    #[test]
    fn throttle_of_silent_broker_is_remembered() {
        let mut observer = Observer::new(&["127.0.0.1:1".to_owned()], Options::default());
        let key = ConfigKey::Broker(NodeId(3), LEADER_RATE.to_owned());
        let other = ConfigKey::Broker(NodeId(3), FOLLOWER_RATE.to_owned());
        let owner = Owner { configs: [(key.clone(), "5".to_owned())].into(), ..Default::default() };
        observer.note_recorded(&owner);
        observer.note_accepted(&KafkaRequest::SetConfig(other.clone(), "7".to_owned()));
        assert_eq!(observer.known.len(), 2);
        observer.note_accepted(&KafkaRequest::RemoveConfig(key));
        assert_eq!(observer.known, BTreeMap::from([(other, "7".to_owned())]));
    }
}
