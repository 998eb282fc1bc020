use crate::admin::create_topics_request;
use crate::{ClientError, Connection, NewTopic, Options, first_response, host_port};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use quorate_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use quorate_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use quorate_protocol::messages::{
    DescribeLogDirsRequest, FindCoordinatorRequest, MetadataRequest, OffsetCommitRequest,
    OffsetFetchRequest, metadata_request,
};
use quorate_protocol::{KStr, Request};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The last version of OffsetFetch and OffsetCommit with topic names instead of ids.
const GROUP_VERSION_WITH_NAMES: i16 = 9;

/// A topic and one of its partitions.
pub type TopicPartition = (String, i32);

/// The responsibility of a coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Coordinator {
    /// The offsets of a consumer group.
    Group = 0,
    /// The transactions of a `transactional.id`.
    Transaction = 1,
}

/// The leader of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leader {
    /// The broker that leads the partition.
    pub broker: NodeId,
    pub topic_id: Uuid,
}

/// `host:port` of a broker with current metadata, which another thread keeps up to date. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct CurrentBroker(Arc<Mutex<Option<String>>>);

impl CurrentBroker {
    /// From now on, this broker is asked first.
    pub fn set(&self, address: String) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(address);
    }

    fn get(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// The brokers of a cluster. A connection is opened to each broker that is needed. No request is retried. After an
/// error, the next request looks up leaders and coordinators again.
#[derive(Debug)]
pub struct Brokers {
    bootstrap: Vec<String>,
    current: CurrentBroker,
    options: Options,
    addresses: BTreeMap<NodeId, String>,
    connections: BTreeMap<NodeId, Connection>,
    leaders: BTreeMap<TopicPartition, Leader>,
}

impl Brokers {
    /// Connects to the cluster of these brokers (`host:port`). One that responds is enough.
    pub fn connect(bootstrap: Vec<String>, options: Options) -> Result<Brokers, ClientError> {
        Brokers::connect_through(CurrentBroker::default(), bootstrap, options)
    }

    /// The same, but `current` is asked first for leaders and coordinators. A broker that is cut off from the controllers names old ones.
    pub fn connect_through(
        current: CurrentBroker,
        bootstrap: Vec<String>,
        options: Options,
    ) -> Result<Brokers, ClientError> {
        let (addresses, connections, leaders) = Default::default();
        let mut brokers = Brokers { bootstrap, current, options, addresses, connections, leaders };
        brokers.request_metadata(Vec::new())?;
        Ok(brokers)
    }

    /// The ids of the running brokers at the last metadata request.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.addresses.keys().copied()
    }

    /// `host:port` of the running brokers at the last metadata request.
    pub fn addresses(&self) -> &BTreeMap<NodeId, String> {
        &self.addresses
    }

    /// The options for connections.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Sends a request to one broker, at the newest common version up to `version_max`.
    pub fn call<R: Request>(
        &mut self,
        broker: NodeId,
        request: R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        let mut connection = match self.connections.remove(&broker) {
            Some(connection) => connection,
            None => {
                let address = self.addresses.get(&broker).ok_or_else(|| {
                    ClientError::Unexpected(format!("broker {broker} is not in the cluster"))
                })?;
                Connection::connect(address, self.options.clone())?
            }
        };
        let response = connection.call_up_to(request, version_max);
        if response.is_ok() {
            self.connections.insert(broker, connection);
        }
        response
    }

    /// The leader of a partition.
    pub fn leader(&mut self, partition: &TopicPartition) -> Result<Leader, ClientError> {
        if !self.leaders.contains_key(partition) {
            let name = Some(KStr::from(partition.0.as_str()));
            let topic = metadata_request::MetadataRequestTopic { name, ..Default::default() };
            self.request_metadata(vec![topic])?;
        }
        self.leaders.get(partition).copied().ok_or_else(|| {
            let (topic, index) = partition;
            ClientError::Unexpected(format!("partition {index} of topic {topic} has no leader"))
        })
    }

    /// The next request to the partition looks up its leader again.
    pub fn forget_leader(&mut self, partition: &TopicPartition) {
        self.leaders.remove(partition);
    }

    /// Sends a request over new connections until a broker responds. A broker that hangs delays this only for a
    /// moment.
    pub fn call_any<R>(&self, request: R) -> Result<R::Response, ClientError>
    where
        R: Request + Clone + Send + 'static,
        R::Response: Send + 'static,
    {
        let current = self.current.get();
        let others = self
            .addresses
            .values()
            .chain(&self.bootstrap)
            .filter(|it| Some(*it) != current.as_ref());
        let addresses: Vec<String> = current.iter().chain(others).cloned().collect();
        let options = self.options.clone();
        let response = first_response::first_response(&addresses, move |address| {
            Connection::connect(address, options.clone())?.call(request.clone())
        });
        response.map_err(|errors| {
            let last = errors.into_iter().next_back().map(|(_, error)| error);
            last.unwrap_or_else(|| ClientError::Unexpected("no address was given".to_owned()))
        })
    }

    fn request_metadata(
        &mut self,
        topics: Vec<metadata_request::MetadataRequestTopic>,
    ) -> Result<(), ClientError> {
        let request = MetadataRequest {
            topics: Some(topics),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let metadata = self.call_any(request)?;
        let address = |host: &KStr, port| host_port(host.as_str(), port);
        let brokers = metadata.brokers.iter();
        self.addresses =
            brokers.map(|it| (NodeId(it.node_id), address(&it.host, it.port))).collect();
        self.connections.retain(|id, _| self.addresses.contains_key(id));
        for topic in metadata.topics {
            let name = topic.name.as_ref().map(ToString::to_string).unwrap_or_default();
            for partition in topic.partitions.iter().filter(|it| it.leader_id >= 0) {
                let leader =
                    Leader { broker: NodeId(partition.leader_id), topic_id: topic.topic_id };
                self.leaders.insert((name.clone(), partition.partition_index), leader);
            }
        }
        Ok(())
    }

    /// The broker that coordinates a group or the transactions of an id.
    pub fn coordinator(&mut self, of: Coordinator, key: &str) -> Result<NodeId, ClientError> {
        let request = FindCoordinatorRequest {
            key_type: of as i8,
            coordinator_keys: vec![key.into()],
            ..Default::default()
        };
        let response = self.call_any(request)?;
        let found = response.coordinators.into_iter().next().unwrap_or_default();
        let what = || format!("coordinator of {key}");
        ClientError::check(what, found.error_code, found.error_message.as_ref())?;
        self.addresses.insert(NodeId(found.node_id), host_port(&found.host, found.port));
        Ok(NodeId(found.node_id))
    }

    /// Creates a topic. If the first broker is slow, a second one may get the request too. The error can then be
    /// TOPIC_ALREADY_EXISTS.
    pub fn create_topic(&self, topic: NewTopic) -> Result<(), ClientError> {
        let timeout_ms =
            i32::try_from(self.options.request_timeout.as_millis()).unwrap_or(i32::MAX);
        let request = create_topics_request(std::slice::from_ref(&topic), timeout_ms, false);
        for result in self.call_any(request)?.topics {
            let what = || format!("create topic {}", result.name);
            ClientError::check(what, result.error_code, result.error_message.as_ref())?;
        }
        Ok(())
    }

    /// The log directories of a broker, with the size of each replica in them.
    pub fn log_dirs(&mut self, broker: NodeId) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let response = self.call(broker, request, i16::MAX)?;
        ClientError::check(
            || format!("log directories of broker {broker}"),
            response.error_code,
            None,
        )?;
        Ok(response.results)
    }

    /// The committed offsets of a consumer group.
    pub fn group_offsets(
        &mut self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let coordinator = self.coordinator(Coordinator::Group, group)?;
        let request = OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                group_id: group.into(),
                topics: None,
                ..Default::default()
            }],
            require_stable: true,
            ..Default::default()
        };
        let response = self.call(coordinator, request, GROUP_VERSION_WITH_NAMES)?;
        let found = response.groups.into_iter().next().unwrap_or_default();
        ClientError::check(|| format!("offsets of group {group}"), found.error_code, None)?;
        let mut offsets = BTreeMap::new();
        for topic in found.topics {
            for it in topic.partitions {
                let partition = (topic.name.to_string(), it.partition_index);
                ClientError::check(|| format!("offset of group {group}"), it.error_code, None)?;
                offsets.insert(partition, it.committed_offset);
            }
        }
        Ok(offsets)
    }

    /// Commits offsets for a consumer group without running members.
    pub fn commit_group_offsets(
        &mut self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), ClientError> {
        let coordinator = self.coordinator(Coordinator::Group, group)?;
        let topic = |((name, index), offset): (&TopicPartition, &i64)| OffsetCommitRequestTopic {
            name: name.as_str().into(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: *index,
                committed_offset: *offset,
                committed_metadata: Some("".into()),
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: group.into(),
            topics: offsets.iter().map(topic).collect(),
            ..Default::default()
        };
        let response = self.call(coordinator, request, GROUP_VERSION_WITH_NAMES)?;
        for topic in response.topics {
            for it in topic.partitions {
                let what = || format!("offset of group {group} for topic {}", topic.name);
                ClientError::check(what, it.error_code, None)?;
            }
        }
        Ok(())
    }
}
