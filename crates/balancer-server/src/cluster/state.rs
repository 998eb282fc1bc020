//! The current state of brokers, disks and replicas.

use super::newest::newest_broker;
use super::{BrokerLinks, OBSERVE_TIMEOUT, READ_TIMEOUT};
use quorate_base::{NodeId, Uuid};
use quorate_client::{ClientError, host_port};
use quorate_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use quorate_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, MetadataRequest,
    MetadataResponse,
};
use quorate_protocol::{ErrorCode, KStr};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A log directory.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct DiskInfo {
    pub path: String,
    /// Whether the broker can use it.
    pub is_alive: bool,
    /// Whether an administrator has cordoned it. If all directories of a broker are, Kafka refuses to give it replicas.
    pub is_cordoned: bool,
    /// The capacity for Kafka in bytes, including the replicas that are already there; `None` if unknown.
    pub capacity: Option<u64>,
    /// The replicas by topic and partition, with their sizes in bytes.
    pub replicas: BTreeMap<String, BTreeMap<i32, u64>>,
    /// Replicas that are being copied here from another disk of the broker.
    pub arriving: BTreeMap<String, BTreeMap<i32, u64>>,
}

/// A broker that is registered, or that still has replicas.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct BrokerInfo {
    /// Its host; empty if unknown.
    pub host: String,
    pub port: i32,
    /// Its rack; empty if it has none.
    pub rack: String,
    /// Whether the controller has its registration. Other brokers only appear in lists of replicas. Before Kafka 4.0 they
    /// look the same as fenced brokers, so all count as registered.
    pub is_registered: bool,
    /// Whether it is registered and not fenced.
    pub is_alive: bool,
    /// Its log directories, sorted by path; `None` if the broker has never responded.
    pub disks: Option<Vec<DiskInfo>>,
}

/// A partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionInfo {
    /// The brokers with a replica, including those that are being added or removed.
    pub replicas: Vec<NodeId>,
    pub leader: Option<NodeId>,
    pub leader_epoch: i32,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// Brokers that a reassignment adds.
    pub adding: Vec<NodeId>,
    /// Brokers that a reassignment removes.
    pub removing: Vec<NodeId>,
}

impl PartitionInfo {
    /// Whether a reassignment is in progress.
    pub fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas after the current reassignment.
    pub fn target(&self) -> Vec<NodeId> {
        self.replicas.iter().copied().filter(|it| !self.removing.contains(it)).collect()
    }
}

/// A topic and its partitions, from 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopicInfo {
    pub id: Uuid,
    pub partitions: Vec<PartitionInfo>,
}

/// The state of a cluster at one moment.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ClusterState {
    /// All brokers, including fenced ones.
    pub brokers: BTreeMap<NodeId, BrokerInfo>,
    /// Whether `brokers` lacks the fenced ones that have no replicas. Kafka 3.9 cannot list them.
    pub lacks_fenced: bool,
    /// All topics, including internal ones.
    pub topics: BTreeMap<String, TopicInfo>,
    /// Topics that this user may not describe. They are read only for a plan.
    pub hidden_topics: BTreeSet<String>,
    /// The broker that clients see as the controller.
    pub controller: Option<NodeId>,
}

impl ClusterState {
    /// Brokers whose log directories are all cordoned.
    pub fn cordoned(&self) -> Vec<NodeId> {
        let is_cordoned = |disks: &Vec<DiskInfo>| {
            disks.iter().any(|it| it.is_cordoned)
                && disks.iter().all(|it| it.is_cordoned || !it.is_alive)
        };
        let cordoned =
            self.brokers.iter().filter(|(_, it)| it.disks.as_ref().is_some_and(is_cordoned));
        cordoned.map(|(id, _)| *id).collect()
    }

    /// The log directories that are cordoned.
    pub fn cordoned_disks(&self) -> Vec<(NodeId, String)> {
        let disks = self
            .brokers
            .iter()
            .flat_map(|(id, it)| it.disks.iter().flatten().map(move |disk| (*id, disk)));
        disks
            .filter(|(_, disk)| disk.is_cordoned)
            .map(|(id, disk)| (id, disk.path.clone()))
            .collect()
    }

    /// The replicas that are not in sync: the partition's index in the model, and the broker. Sorted.
    pub fn out_of_sync(&self) -> Vec<(u32, NodeId)> {
        let mut all = Vec::new();
        for (number, it) in (0..).zip(self.topics.values().flat_map(|it| &it.partitions)) {
            let lagging = it.replicas.iter().filter(|id| !it.isr.contains(id));
            all.extend(lagging.map(|id| (number, *id)));
        }
        all.sort_unstable();
        all
    }

    /// Whether a broker has replicas, or will get some.
    pub fn has_replicas(&self, broker: NodeId) -> bool {
        let mut partitions = self.topics.values().flat_map(|it| &it.partitions);
        partitions.any(|it| it.replicas.contains(&broker))
    }
}

/// Reads the state of a cluster. It remembers the disks of brokers that do not respond.
#[derive(Debug, Default)]
pub struct StateReader {
    pub(super) disks: BTreeMap<NodeId, Vec<DiskInfo>>,
}

impl StateReader {
    /// Reads brokers, replicas and reassignments. The disks are those of the last [`StateReader::read_disks`].
    pub fn read(&self, links: &mut BrokerLinks) -> Result<ClusterState, ClientError> {
        // The reassignments are read first, from the controller. If one completes before the metadata is read, it
        // only looks as if it were still in progress.
        let (responder, moving) = reassignments(links)?;
        let responder = newest_broker(links, responder)?;
        let request = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let metadata = links.call(responder, request, i16::MAX, READ_TIMEOUT)?;
        let (described, has_fenced) = describe_cluster(links, responder)?;
        let mut state = ClusterState {
            brokers: brokers(&metadata, &described, has_fenced),
            lacks_fenced: !has_fenced,
            topics: topics(&metadata),
            hidden_topics: BTreeSet::new(),
            controller: NodeId::known(metadata.controller_id),
        };
        for topic in moving.topics {
            let Some(known) = state.topics.get_mut(topic.name.as_str()) else { continue };
            for it in topic.partitions {
                let index = usize::try_from(it.partition_index).unwrap_or(usize::MAX);
                if let Some(partition) = known.partitions.get_mut(index) {
                    partition.adding = NodeId::list(&it.adding_replicas);
                    partition.removing = NodeId::list(&it.removing_replicas);
                }
            }
        }
        let alive = state.brokers.iter().filter(|(_, it)| it.is_alive);
        let addresses = alive.map(|(id, it)| (*id, host_port(&it.host, it.port)));
        links.set_addresses(addresses.collect());
        let own_topic = state.topics.get(quorate_operations::OPERATIONS_TOPIC);
        links.share_current(responder, own_topic.and_then(|it| it.partitions.first()?.leader));
        self.add_disks(&mut state);
        Ok(state)
    }

    /// Adds the disks from the last time they were read.
    pub fn add_disks(&self, state: &mut ClusterState) {
        for (id, broker) in &mut state.brokers {
            broker.disks = self.disks.get(id).cloned();
        }
    }

    /// Call this when the cordon of a broker has ended since it last listed its directories.
    pub(super) fn forget_cordon(&mut self, broker: NodeId) {
        self.disks.get_mut(&broker).into_iter().flatten().for_each(|it| it.is_cordoned = false);
    }

    /// Reads the log directories of these brokers. For brokers that do not respond, keeps the previous result. Returns those
    /// that responded.
    pub fn read_disks(
        &mut self,
        links: &mut BrokerLinks,
        brokers: Vec<NodeId>,
        timeout: Duration,
    ) -> BTreeSet<NodeId> {
        let mut listed = BTreeSet::new();
        let request = || DescribeLogDirsRequest { topics: None, ..Default::default() };
        let requests: Vec<_> = brokers.into_iter().map(|id| (id, request())).collect();
        for (broker, response) in links.call_each(requests, i16::MAX, timeout) {
            let Ok(response) = response else { continue };
            if response.error_code == ErrorCode::None.code() {
                self.disks.insert(broker, disks(response.results));
                listed.insert(broker);
            }
        }
        listed
    }
}

/// All reassignments, and the broker that has responded.
pub(super) fn reassignments(
    links: &mut BrokerLinks,
) -> Result<(NodeId, ListPartitionReassignmentsResponse), ClientError> {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: OBSERVE_TIMEOUT.as_millis() as i32,
        topics: None,
        ..Default::default()
    };
    let (responder, moving) = links.call_any(&request, i16::MAX, OBSERVE_TIMEOUT * 3)?;
    let what = || "list partition reassignments".to_owned();
    ClientError::check(what, moving.error_code, moving.error_message.as_ref())?;
    Ok((responder, moving))
}

/// The brokers, and whether the fenced ones are among them.
fn describe_cluster(
    links: &mut BrokerLinks,
    broker: NodeId,
) -> Result<(DescribeClusterResponse, bool), ClientError> {
    let request = |include_fenced_brokers| DescribeClusterRequest {
        endpoint_type: 1,
        include_fenced_brokers,
        ..Default::default()
    };
    match links.call(broker, request(true), i16::MAX, READ_TIMEOUT) {
        // Kafka versions before 4.0 cannot list fenced brokers.
        Err(ClientError::NotInVersion { .. }) => {
            Ok((links.call(broker, request(false), i16::MAX, READ_TIMEOUT)?, false))
        }
        response => Ok((response?, true)),
    }
}

fn brokers(
    metadata: &MetadataResponse,
    described: &DescribeClusterResponse,
    has_fenced: bool,
) -> BTreeMap<NodeId, BrokerInfo> {
    let text = |it: &Option<KStr>| it.as_ref().map(KStr::to_string).unwrap_or_default();
    let mut brokers: BTreeMap<NodeId, BrokerInfo> = BTreeMap::new();
    for it in &described.brokers {
        let (host, port, rack) = (it.host.to_string(), it.port, text(&it.rack));
        brokers.insert(
            NodeId(it.broker_id),
            BrokerInfo { host, port, rack, is_registered: true, ..Default::default() },
        );
    }
    for it in &metadata.brokers {
        let (host, port, rack) = (it.host.to_string(), it.port, text(&it.rack));
        let info =
            BrokerInfo { host, port, rack, is_registered: true, is_alive: true, disks: None };
        brokers.insert(NodeId(it.node_id), info);
    }
    let partitions = metadata.topics.iter().flat_map(|it| &it.partitions);
    for broker in partitions.flat_map(|it| &it.replica_nodes) {
        let unlisted = || BrokerInfo { is_registered: !has_fenced, ..Default::default() };
        brokers.entry(NodeId(*broker)).or_insert_with(unlisted);
    }
    brokers
}

fn topics(metadata: &MetadataResponse) -> BTreeMap<String, TopicInfo> {
    let mut topics = BTreeMap::new();
    for topic in &metadata.topics {
        let Some(name) = &topic.name else { continue };
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|it| it.partition_index);
        // Some partitions may be missing while a topic is being created or deleted.
        let complete = (0..).zip(&partitions).take_while(|(at, it)| *at == it.partition_index);
        let partitions = complete.map(|(_, it)| PartitionInfo {
            replicas: NodeId::list(&it.replica_nodes),
            leader: Some(NodeId(it.leader_id)).filter(|it_| it.replica_nodes.contains(&it_.0)),
            leader_epoch: it.leader_epoch,
            isr: NodeId::list(&it.isr_nodes),
            ..Default::default()
        });
        let partitions: Vec<PartitionInfo> = partitions.collect();
        if !partitions.is_empty() {
            topics.insert(name.to_string(), TopicInfo { id: topic.topic_id, partitions });
        }
    }
    topics
}

fn disks(results: Vec<DescribeLogDirsResult>) -> Vec<DiskInfo> {
    let mut disks: Vec<DiskInfo> = results.into_iter().map(disk).collect();
    disks.sort_by(|one, other| one.path.cmp(&other.path));
    disks
}

fn disk(dir: DescribeLogDirsResult) -> DiskInfo {
    let mut disk = DiskInfo {
        path: dir.log_dir.to_string(),
        is_alive: dir.error_code == ErrorCode::None.code(),
        is_cordoned: dir.is_cordoned,
        ..Default::default()
    };
    let mut stored = 0;
    for topic in dir.topics {
        for it in topic.partitions {
            let size = u64::try_from(it.partition_size).unwrap_or(0);
            stored += size;
            let place = if it.is_future_key { &mut disk.arriving } else { &mut disk.replicas };
            place.entry(topic.name.to_string()).or_default().insert(it.partition_index, size);
        }
    }
    // Other files on the volume reduce the capacity.
    disk.capacity = u64::try_from(dir.usable_bytes).ok().map(|usable| usable + stored);
    disk
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarting_broker_of_kafka_3_9_is_not_gone() {
        let mut metadata =
            MetadataResponse { topics: vec![Default::default()], ..Default::default() };
        metadata.topics[0].partitions.push(Default::default());
        metadata.topics[0].partitions[0].replica_nodes.push(7);
        for has_fenced in [false, true] {
            let broker = &brokers(&metadata, &Default::default(), has_fenced)[&NodeId(7)];
            assert_eq!((broker.is_registered, broker.is_alive), (!has_fenced, false));
        }
    }
}
