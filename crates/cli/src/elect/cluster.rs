//! The requests of `quorate elect`.

use crate::command_config::access_denied;
use crate::failure::Failure;
use quorate_base::NodeId;
use quorate_client::{Admin, Brokers, ClientError, Options, TopicPartition};
use quorate_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use quorate_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition as Described;
use quorate_protocol::messages::elect_leaders_request::TopicPartitions;
use quorate_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use quorate_protocol::messages::{
    DescribeTopicPartitionsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};
use quorate_protocol::{ApiKey, ErrorCode};
use quorate_verify::{Election, Leaderless, ReplicaEnd};
use quorate_verify_io::{FindError, Replicas, Target, find};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// ElectLeaders' number for an election among the eligible replicas.
const PREFERRED: i8 = 0;
/// Its number for an election that takes any replica.
const UNCLEAN: i8 = 1;
/// How long a broker may need to learn of an election.
const LEADERS_KNOWN: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// A partition without a leader, after its replicas were read.
pub struct Compared {
    pub partition: Leaderless,
    /// Why running brokers have not returned the end of their replica.
    pub failures: BTreeMap<NodeId, String>,
}

/// The connections to a cluster.
pub struct Cluster {
    /// The broker with the newest metadata.
    admin: Admin,
    replicas: Replicas,
    /// The brokers that have not responded, and why. Each would cost a timeout for each partition.
    silent: BTreeMap<NodeId, String>,
}

impl Cluster {
    /// Also returns the partitions of the topic, or of all topics.
    pub fn connect(
        addresses: Vec<String>,
        client: Options,
        topic: Option<&str>,
        partition: Option<i32>,
    ) -> Result<(Cluster, Vec<Target>), Failure> {
        let found = find(addresses.clone(), &client, topic, partition).map_err(|why| match why {
            FindError::NoTopic(_) | FindError::NoPartition(..) => Failure::usage(why.to_string()),
            FindError::Client(why) if why.is_configuration_error() => access_denied(why),
            FindError::Client(why) => Failure::failed(format!(
                "the cluster does not respond: {why}\n--bootstrap-server takes the addresses of running brokers"
            )),
            FindError::TopicAccessDenied(_) => Failure::failed(why.to_string()),
        })?;
        let admin = Admin::over(Brokers::connect(addresses, client.clone())?.newest()?);
        let replicas = Replicas::new(client, found.addresses);
        Ok((Cluster { admin, replicas, silent: BTreeMap::new() }, found.targets))
    }

    fn end(&mut self, target: &Target, id: NodeId) -> Result<ReplicaEnd, String> {
        if let Some(why) = self.silent.get(&id) {
            return Err(why.clone());
        }
        self.replicas.end(target, id).map_err(|why| {
            if matches!(why, ClientError::Connect { .. } | ClientError::Timeout { .. }) {
                self.silent.insert(id, why.to_string());
            }
            why.to_string()
        })
    }

    /// Whether a broker runs with a replica of the partition.
    pub fn responds(&mut self, target: &Target, id: NodeId) -> bool {
        self.end(target, id).is_ok()
    }

    /// The replicas of a partition that are in its ISR, and the others.
    pub fn by_sync(&mut self, target: &Target) -> Result<(Vec<NodeId>, Vec<NodeId>), ClientError> {
        let now = self.describe(target)?;
        Ok(NodeId::list(&now.replica_nodes)
            .into_iter()
            .partition(|it| now.isr_nodes.contains(&it.0)))
    }

    /// The brokers that are not fenced.
    pub fn running(&mut self) -> Result<Vec<NodeId>, ClientError> {
        Ok(self.admin.metadata(Some(&[]))?.brokers.iter().map(|it| NodeId(it.node_id)).collect())
    }

    /// The names of the partitions with a replica on one of these brokers, and without another leader.
    pub fn waiting_for(&mut self, lost: &[NodeId]) -> Result<BTreeSet<String>, Failure> {
        let is_lost = |id: &i32| lost.contains(&NodeId(*id));
        let mut found = BTreeSet::new();
        for topic in self.admin.metadata(None)?.topics {
            let name = topic.name.unwrap_or_default();
            let own = topic.partitions.iter().filter(|it| it.replica_nodes.iter().any(is_lost));
            let waiting = own.filter(|it| it.leader_id < 0 || is_lost(&it.leader_id));
            found.extend(waiting.map(|it| format!("{name}-{}", it.partition_index)));
        }
        Ok(found)
    }

    /// `None` if the partition has a leader now.
    pub fn compare(&mut self, target: &Target) -> Result<Option<Compared>, Failure> {
        let running = self.running()?;
        let runs = |id: &NodeId| running.contains(id);
        let (mut ends, mut failures) = (BTreeMap::new(), BTreeMap::new());
        for id in target.replicas.iter().copied().filter(runs) {
            match self.end(target, id) {
                Ok(end) => drop(ends.insert(id, end)),
                Err(why) => drop(failures.insert(id, why)),
            }
        }
        let mut first_batches = BTreeMap::new();
        let earliest = ends.values().filter_map(|it| it.epoch).min();
        for (id, end) in ends.clone().into_iter().filter(|(_, it)| it.epoch > earliest) {
            match self.replicas.first_batch(target, id, end.start.0) {
                Ok(first) => drop(first_batches.insert(id, first)),
                Err(why) => {
                    ends.remove(&id);
                    failures.insert(id, why.to_string());
                }
            }
        }
        // A broker that has returned meanwhile must count as running, or a new order could elect it.
        let is_moving = self.is_moving(target)?;
        let running = self.running()?;
        let now = self.describe(target)?;
        // A broker with a new disk has an offline replica until it reports the new folder.
        let works = |id: &NodeId| ends.contains_key(id) || !now.offline_replicas.contains(&id.0);
        let partition = Leaderless {
            replicas: NodeId::list(&now.replica_nodes),
            isr: NodeId::list(&now.isr_nodes),
            elr: NodeId::list(now.eligible_leader_replicas.as_deref().unwrap_or_default()),
            last_known_elr: NodeId::list(now.last_known_elr.as_deref().unwrap_or_default()),
            running: running.into_iter().filter(works).collect(),
            offline: NodeId::list(&now.offline_replicas),
            ends,
            first_batches,
            is_moving,
        };
        Ok(NodeId::known(now.leader_id).is_none().then_some(Compared { partition, failures }))
    }

    /// Changes the order of the replicas if that is needed, holds the election, and puts the former order back.
    pub fn elect(
        &mut self,
        target: &Target,
        partition: &Leaderless,
        election: &Election,
    ) -> Result<(), String> {
        let Some(order) = &election.order else {
            let kind = if election.is_clean { PREFERRED } else { UNCLEAN };
            return self.hold_election(target, kind).map_err(|why| why.to_string());
        };
        let former = NodeId::numbers(&partition.replicas);
        self.reorder(target, order).map_err(|why| why.to_string())?;
        // The new order holds an election too, and the last leader may have won that.
        let is_done = |why: &ClientError| why.error_code() == Some(ErrorCode::ElectionNotNeeded);
        let elected = self.hold_election(target, UNCLEAN);
        let elected =
            elected.or_else(|why| if is_done(&why) { Ok(()) } else { Err(why.to_string()) });
        if let Err(why) = self.reorder(target, &partition.replicas) {
            outln!(
                "  warning: the order of the replicas was {former:?}, and cannot be put back: {why}"
            );
        }
        elected
    }

    /// Fails unless these partitions get these leaders.
    pub fn await_leaders(&mut self, chosen: &[(&Target, NodeId)]) -> Result<(), Failure> {
        let start = Instant::now();
        for (target, wanted) in chosen {
            let found = loop {
                match NodeId::known(self.describe(target)?.leader_id) {
                    None if start.elapsed() < LEADERS_KNOWN => std::thread::sleep(POLL_PAUSE),
                    found => break found,
                }
            };
            if found != Some(*wanted) {
                let found = found.map_or("no leader".to_owned(), |id| format!("the leader {id}"));
                return Err(Failure::failed(format!(
                    "{target} has {found}, although broker {wanted} was chosen. quorate explain {target} says why"
                )));
            }
        }
        Ok(())
    }

    fn describe(&mut self, target: &Target) -> Result<Described, ClientError> {
        let connection = self.admin.connection();
        if connection.version_for(ApiKey::DescribeTopicPartitions).is_none() {
            return Err(ClientError::Unexpected(format!(
                "the broker at {} runs in ZooKeeper mode, or is older than Kafka 3.9. During a migration, restart the remaining brokers in \
                 KRaft mode first",
                connection.address()
            )));
        }
        let name = || target.topic.as_str().into();
        let response = connection.call(DescribeTopicPartitionsRequest {
            topics: vec![TopicRequest { name: name(), ..Default::default() }],
            response_partition_limit: 1,
            cursor: Some(Cursor {
                topic_name: name(),
                partition_index: target.partition,
                ..Default::default()
            }),
            ..Default::default()
        })?;
        let topic = response.topics.into_iter().next().unwrap_or_default();
        ClientError::check(|| format!("describe {target}"), topic.error_code, None)?;
        let found = topic.partitions.into_iter().find(|it| it.partition_index == target.partition);
        let found = found.filter(|_| topic.topic_id == target.topic_id);
        found.ok_or_else(|| ClientError::Unexpected(format!("{target} was deleted meanwhile")))
    }

    fn is_moving(&mut self, target: &Target) -> Result<bool, ClientError> {
        let topic = ListPartitionReassignmentsTopics {
            name: target.topic.as_str().into(),
            partition_indexes: vec![target.partition],
            ..Default::default()
        };
        let request =
            ListPartitionReassignmentsRequest { topics: Some(vec![topic]), ..Default::default() };
        let response = self.admin.connection().call(request)?;
        let what = || "list the reassignments".to_owned();
        ClientError::check(what, response.error_code, response.error_message.as_ref())?;
        Ok(response.topics.iter().any(|it| !it.partitions.is_empty()))
    }

    fn reorder(&mut self, target: &Target, order: &[NodeId]) -> Result<(), ClientError> {
        let name: TopicPartition = (target.topic.clone(), target.partition);
        self.admin.reassign(&[(name, Some(NodeId::numbers(order)))].into())
    }

    fn hold_election(&mut self, target: &Target, election_type: i8) -> Result<(), ClientError> {
        let topic = TopicPartitions {
            topic: target.topic.as_str().into(),
            partitions: vec![target.partition],
            ..Default::default()
        };
        let response = self.admin.connection().call(ElectLeadersRequest {
            election_type,
            topic_partitions: Some(vec![topic]),
            ..Default::default()
        })?;
        let what = || format!("elect a leader of {target}");
        ClientError::check(what, response.error_code, None)?;
        let mut results =
            response.replica_election_results.iter().flat_map(|it| &it.partition_result);
        results
            .try_for_each(|it| ClientError::check(what, it.error_code, it.error_message.as_ref()))
    }
}
