//! A real controller, and a model of three brokers with two disks each. Their folders are real, and their records are numbers.

use crate::broker::new_disk::{CLEAN_SHUTDOWN, DiskCheck};
use quorate_base::{NodeId, Uuid};
use quorate_controller::cluster_view::ClusterView;
use quorate_metadata::Partition;
use quorate_protocol::features::Feature;
use quorate_protocol::messages::*;
use quorate_protocol::records::{ConfigRecord, FeatureLevelRecord};
use quorate_protocol::{AnyRequest, AnyResponse};
use quorate_testkit::driver::{self, CLUSTER, Driver};
use quorate_verify::ReplicaEnd;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, fs};

pub const BROKERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// The replicas of the topics `t0` and so on. Each has one partition.
pub const TOPICS: [&[i32]; 5] = [&[1, 2, 3], &[2, 3, 1], &[1, 2], &[2, 1], &[3]];

/// The leader epoch and the number of each record.
type Log = Vec<(i32, u64)>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Running,
    /// Its process has ended, and its session has not.
    Dead,
    Fenced,
}

pub struct Broker {
    pub state: State,
    /// Why its node does not start it.
    pub message: Option<String>,
    epoch: i64,
    disks: [Uuid; 2],
    logs: BTreeMap<usize, Log>,
    check: DiskCheck,
}

pub struct Cluster {
    controller: Driver,
    folder: tempfile::TempDir,
    brokers: BTreeMap<NodeId, Broker>,
    min_isr: usize,
    acknowledged: BTreeSet<u64>,
    last_number: u64,
    story: Vec<String>,
}

/// The disk on which a broker keeps a replica.
fn disk_of(id: NodeId, topic: usize) -> usize {
    (topic + topic / 2 * id.0 as usize) % 2
}

impl Cluster {
    pub fn new(seed: u64) -> Cluster {
        let (has_elr, min_isr) = [(false, 1), (false, 2), (true, 1), (true, 2)][seed as usize % 4];
        let mut config = driver::config();
        let (name, value) =
            ("min.insync.replicas".into(), Some(min_isr.to_string().as_str().into()));
        let elr = Feature::EligibleLeaderReplicas.name().into();
        config.controller.bootstrap_records.extend([
            FeatureLevelRecord { name: elr, feature_level: has_elr.into(), ..Default::default() }
                .into(),
            ConfigRecord { resource_type: 4, name, value, ..Default::default() }.into(),
        ]);
        config.controller.settings.min_insync_replicas = min_isr as _;
        config.controller.metadata_max_idle_interval = Duration::ZERO;
        let mut cluster = Cluster {
            controller: Driver::start(config),
            folder: tempfile::tempdir().unwrap(),
            brokers: BTreeMap::new(),
            min_isr,
            acknowledged: BTreeSet::new(),
            last_number: 1000,
            story: vec![format!("seed {seed}, ELR {has_elr}, min.insync.replicas {min_isr}")],
        };
        for id in BROKERS {
            let (disks, check) =
                ([0, 1].map(|disk| cluster.format(id, disk)), cluster.check_of(id));
            let (state, logs) = (State::Fenced, BTreeMap::new());
            cluster
                .brokers
                .insert(id, Broker { state, message: None, epoch: -1, disks, logs, check });
            cluster.try_start(id);
        }
        for (topic, replicas) in TOPICS.into_iter().enumerate() {
            let mut request = driver::create_topic(&format!("t{topic}"), -1, -1);
            request.topics[0].assignments.push(create_topics_request::CreatableReplicaAssignment {
                broker_ids: replicas.to_vec(),
                ..Default::default()
            });
            cluster.ask(request);
            replicas.iter().for_each(|id| cluster.create_replica(NodeId(*id), topic, Log::new()));
        }
        BROKERS.into_iter().for_each(|id| cluster.report_directories(id));
        (0..TOPICS.len()).for_each(|topic| cluster.write(topic));
        cluster
    }

    pub fn broker(&self, id: NodeId) -> &Broker {
        &self.brokers[&id]
    }

    fn broker_mut(&mut self, id: NodeId) -> &mut Broker {
        self.brokers.get_mut(&id).unwrap()
    }

    pub fn home(&self, id: NodeId) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    fn disk(&self, id: NodeId, disk: usize) -> PathBuf {
        self.home(id).join(disk.to_string())
    }

    pub fn log(&self, id: NodeId, topic: usize) -> Option<&Log> {
        self.broker(id).logs.get(&topic)
    }

    pub fn end(&self, id: NodeId, topic: usize) -> Option<ReplicaEnd> {
        let log = self.log(id, topic)?;
        Some(ReplicaEnd {
            epoch: log.last().map(|it| it.0),
            offset: log.len() as i64,
            start: Reverse(0),
        })
    }

    fn topic_id(&self, topic: usize) -> Option<Uuid> {
        Some(self.controller.node.committed().topics.by_name(&format!("t{topic}"))?.id)
    }

    pub fn partition(&self, topic: usize) -> Partition {
        let topics = &self.controller.node.committed().topics;
        topics.partition(self.topic_id(topic).unwrap(), 0).unwrap().clone()
    }

    fn topics_of(&self, id: NodeId) -> Vec<usize> {
        let is_here = |it: &usize| TOPICS[*it].contains(&id.0) && self.topic_id(*it).is_some();
        (0..TOPICS.len()).filter(is_here).collect()
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn ask(&mut self, request: impl Into<AnyRequest>) -> AnyResponse {
        let request = request.into();
        let response = self.controller.ask(*request.api_key().versions().end(), request);
        self.check_leaders();
        response
    }

    /// The followers of such a leader would delete the records.
    fn check_leaders(&self) {
        for topic in (0..TOPICS.len()).filter(|it| self.topic_id(*it).is_some()) {
            let Some(leader) = self.partition(topic).leader() else { continue };
            let left = BROKERS.iter().filter_map(|id| self.log(*id, topic)).flatten();
            let mut left = left.filter(|it| self.acknowledged.contains(&it.1));
            let has = |record| self.log(leader, topic).is_some_and(|it| it.contains(record));
            let is_running = self.broker(leader).state == State::Running;
            assert!(
                !is_running || left.all(has),
                "broker {leader} erases records of t{topic}\n{self}"
            );
        }
    }

    fn format(&mut self, id: NodeId, disk: usize) -> Uuid {
        let (dir, directory) = (self.disk(id, disk), Uuid::from_u128(self.number().into()));
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();
        let meta =
            format!("version=1\nnode.id={id}\ncluster.id={CLUSTER}\ndirectory.id={directory}");
        fs::write(dir.join("meta.properties"), meta).unwrap();
        directory
    }

    fn check_of(&self, id: NodeId) -> DiskCheck {
        DiskCheck::new(id, vec![self.disk(id, 0), self.disk(id, 1)], self.home(id))
    }

    pub fn restart_node(&mut self, id: NodeId) {
        let check = self.check_of(id);
        let broker = self.broker_mut(id);
        (broker.check, broker.message) = (check, None);
    }

    pub fn create_replica(&mut self, id: NodeId, topic: usize, log: Log) {
        let folder = self.disk(id, disk_of(id, topic)).join(format!("t{topic}-0"));
        fs::create_dir_all(&folder).unwrap();
        let text = format!("version: 0\ntopic_id: {}", self.topic_id(topic).unwrap());
        fs::write(folder.join("partition.metadata"), text).unwrap();
        self.broker_mut(id).logs.insert(topic, log);
    }

    pub fn stop(&mut self, id: NodeId, is_clean: bool) {
        if self.broker(id).state != State::Running {
            return;
        }
        self.story.push(format!("{id} stops, clean: {is_clean}"));
        self.broker_mut(id).state = State::Dead;
        if is_clean {
            (0..2).for_each(|it| fs::write(self.disk(id, it).join(CLEAN_SHUTDOWN), "").unwrap());
            self.fence(id);
        }
    }

    /// The session of a dead broker ends.
    pub fn fence(&mut self, id: NodeId) {
        if self.broker(id).state != State::Dead {
            return;
        }
        self.broker_mut(id).state = State::Fenced;
        for _ in 0..2 {
            for other in BROKERS {
                if self.broker(other).state != State::Fenced {
                    self.heartbeat(other);
                }
            }
            self.controller.pass(Duration::from_secs(6));
        }
        self.story.push(format!("{id} is fenced"));
        self.check_leaders();
    }

    /// The operator replaces a disk of a stopped broker.
    pub fn lose_disk(&mut self, id: NodeId, disk: usize) {
        if self.broker(id).state == State::Running {
            return;
        }
        self.story.push(format!("{id} loses disk {disk}"));
        self.broker_mut(id).disks[disk] = self.format(id, disk);
        self.broker_mut(id).logs.retain(|topic, _| disk_of(id, *topic) != disk);
        self.restart_node(id);
    }

    pub fn try_start(&mut self, id: NodeId) {
        if self.broker(id).state == State::Running {
            return;
        }
        let config = Default::default();
        let view = ClusterView::new(self.controller.node.committed(), &config);
        let message = self.broker(id).check.prepare_start(&view, true).err();
        self.broker_mut(id).message.clone_from(&message);
        if message.is_some() {
            return;
        }
        // Its registration fails until the former session has ended.
        self.fence(id);
        let was_clean =
            [0, 1].map(|it| fs::remove_file(self.disk(id, it).join(CLEAN_SHUTDOWN)).is_ok());
        let is_clean = was_clean == [true; 2];
        self.story.push(format!("{id} starts, clean: {is_clean}"));
        let request = BrokerRegistrationRequest {
            log_dirs: self.broker(id).disks.to_vec(),
            previous_broker_epoch: if is_clean { self.broker(id).epoch } else { -1 },
            ..driver::registration(id.0, self.number().into())
        };
        let AnyResponse::BrokerRegistration(response) = self.ask(request) else { panic!() };
        assert_eq!(response.error_code, 0, "{self}");
        for topic in self.topics_of(id) {
            self.create_replica(id, topic, self.log(id, topic).cloned().unwrap_or_default());
        }
        let broker = self.broker_mut(id);
        (broker.state, broker.epoch) = (State::Running, response.broker_epoch);
        self.heartbeat(id);
    }

    fn heartbeat(&mut self, id: NodeId) {
        let request = driver::heartbeat(id.0, self.broker(id).epoch);
        let current_metadata_offset = self.controller.node.status().log_end;
        let response = self.ask(BrokerHeartbeatRequest { current_metadata_offset, ..request });
        assert!(matches!(response, AnyResponse::BrokerHeartbeat(it) if !it.is_fenced), "{self}");
    }

    pub fn has_reported(&self, id: NodeId, topic: usize) -> bool {
        self.partition(topic).directory_on(id) == Some(self.broker(id).disks[disk_of(id, topic)])
    }

    pub fn report_directories(&mut self, id: NodeId) {
        use assign_replicas_to_dirs_request::{DirectoryData, TopicData};
        if self.broker(id).state != State::Running {
            return;
        }
        if self.topics_of(id).into_iter().all(|topic| self.has_reported(id, topic)) {
            return;
        }
        self.story.push(format!("{id} reports its directories"));
        let directory = |topic| DirectoryData {
            id: self.broker(id).disks[disk_of(id, topic)],
            topics: vec![TopicData {
                topic_id: self.topic_id(topic).unwrap(),
                partitions: vec![Default::default()],
                ..Default::default()
            }],
            ..Default::default()
        };
        self.ask(AssignReplicasToDirsRequest {
            broker_id: id.0,
            broker_epoch: self.broker(id).epoch,
            directories: self.topics_of(id).into_iter().map(directory).collect(),
            ..Default::default()
        });
    }

    fn running_leader(&self, topic: usize) -> Option<NodeId> {
        self.partition(topic).leader().filter(|id| self.broker(*id).state == State::Running)
    }

    /// The record is acknowledged if enough replicas are in sync, and all of them run.
    pub fn write(&mut self, topic: usize) {
        let Some(leader) = self.running_leader(topic) else { return };
        let (now, number) = (self.partition(topic), self.number());
        let mut log = self.log(leader, topic).unwrap().clone();
        log.push((now.leader_epoch(), number));
        let runs = |id: &&NodeId| self.broker(**id).state == State::Running;
        let reached = Vec::from_iter(now.isr().iter().filter(runs).copied());
        if reached.len() >= now.isr().len().max(self.min_isr.min(now.replicas().len())) {
            self.acknowledged.insert(number);
        }
        self.story.push(format!("t{topic} gets {number} on {reached:?}"));
        reached
            .into_iter()
            .for_each(|id| drop(self.broker_mut(id).logs.insert(topic, log.clone())));
    }

    /// A follower deletes what its leader lacks. It then copies all records and joins the ISR, or copies only one.
    pub fn replicate(&mut self, id: NodeId, topic: usize, catches_up: bool) {
        let Some(leader) = self.running_leader(topic) else { return };
        let Some(own) = self.log(id, topic).filter(|_| self.broker(id).state == State::Running)
        else {
            return;
        };
        let (now, mut log) = (self.partition(topic), self.log(leader, topic).unwrap().clone());
        if !catches_up && !now.isr().contains(&id) {
            log.truncate(own.iter().zip(&log).take_while(|(own, other)| own == other).count() + 1);
        }
        if *own != log || !now.isr().contains(&id) {
            self.story.push(format!("{id} copies t{topic}, completely: {catches_up}"));
        }
        self.broker_mut(id).logs.insert(topic, log);
        if catches_up && !now.isr().contains(&id) {
            // The first request ends the recovery after an unclean election.
            self.report_isr(topic, now.isr());
            self.report_isr(topic, &[now.isr(), &[id]].concat());
        }
    }

    fn report_isr(&mut self, topic: usize, isr: &[NodeId]) {
        use alter_partition_request::{BrokerState, PartitionData, TopicData};
        let (now, topic_id) = (self.partition(topic), self.topic_id(topic).unwrap());
        let leader = now.leader().unwrap();
        let state = |id: &NodeId| BrokerState { broker_id: id.0, ..Default::default() };
        let partitions = vec![PartitionData {
            leader_epoch: now.leader_epoch(),
            partition_epoch: now.partition_epoch(),
            new_isr_with_epochs: isr.iter().map(state).collect(),
            ..Default::default()
        }];
        self.ask(AlterPartitionRequest {
            broker_id: leader.0,
            broker_epoch: self.broker(leader).epoch,
            topics: vec![TopicData { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        });
    }

    /// The controller holds a preferred election every five minutes.
    pub fn hold_election(&mut self, topic: usize, is_unclean: bool) {
        if self.partition(topic).leader().is_none() {
            self.story.push(format!("election of t{topic}, unclean: {is_unclean}"));
        }
        let partitions = elect_leaders_request::TopicPartitions {
            topic: format!("t{topic}").as_str().into(),
            partitions: vec![0],
            ..Default::default()
        };
        self.ask(ElectLeadersRequest {
            election_type: is_unclean.into(),
            topic_partitions: Some(vec![partitions]),
            ..Default::default()
        });
    }

    pub fn reorder(&mut self, topic: usize, order: &[NodeId]) {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let replicas = Some(NodeId::numbers(order));
        let partitions = vec![ReassignablePartition { replicas, ..Default::default() }];
        let name = format!("t{topic}").as_str().into();
        let topics = vec![ReassignableTopic { name, partitions, ..Default::default() }];
        self.ask(AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\nacknowledged: {:?}", self.story.join("; "), self.acknowledged)?;
        for (id, Broker { state, message, logs, .. }) in &self.brokers {
            writeln!(f, "broker {id}: {state:?} {logs:?} {message:?}")?;
        }
        (0..TOPICS.len()).try_for_each(|it| writeln!(f, "t{it}: {:?}", self.partition(it)))
    }
}
