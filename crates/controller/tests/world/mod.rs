//! A controller with a simulated raft: a log that accepts appends at its end and commits on request.

use quorate_base::{NodeId, Now, Offset, Time, Uuid};
use quorate_controller::{
    Action, Controller, ControllerConfig, Event, LogLevel, OwnRegistration, RaftView,
    RequestContext, RequestId,
};
use quorate_metadata::{Listener, Str};
use quorate_protocol::features::{Feature, advertised};
use quorate_protocol::messages::broker_registration_request as registration;
use quorate_protocol::messages::*;
use quorate_protocol::records::FeatureLevelRecord;
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, KStr, MetadataRecord};
use std::collections::BTreeMap;
use std::time::Duration;

pub const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAA";
pub const SESSION: Duration = Duration::from_secs(9);

pub struct World {
    pub controller: Controller,
    pub now: Now,
    pub raft: RaftView,
    /// Offset of the next record.
    pub end: Offset,
    /// All appends: offset of the first record, and the records.
    pub appends: Vec<(Offset, Vec<(MetadataRecord, i16)>)>,
    pub answers: BTreeMap<RequestId, AnyResponse>,
    pub upgrades: Vec<(RequestId, u16, bool)>,
    /// The voters to which it has tried to transfer the leadership.
    pub handed_over: Vec<NodeId>,
    pub fatal: Option<String>,
    pub told: Vec<(LogLevel, String)>,
    /// Reasons for the audit log, by request.
    pub explained: BTreeMap<RequestId, String>,
    next_token: RequestId,
}

pub fn feature_record(feature: Feature, level: i16) -> MetadataRecord {
    let name = KStr::from_static(feature.name());
    FeatureLevelRecord { name, feature_level: level, ..Default::default() }.into()
}

pub fn config(metadata_version: i16) -> ControllerConfig {
    ControllerConfig {
        node_id: NodeId(1),
        cluster_id: Str::from(CLUSTER_ID),
        own_registration: OwnRegistration {
            incarnation_id: Uuid::from_u128(0xc0ffee00),
            listeners: vec![Listener {
                name: Str::from("CONTROLLER"),
                host: Str::from("127.0.0.1"),
                port: 9093,
                security_protocol: 0,
            }],
            features: advertised().map(|(name, min, max)| (Str::from(name), (min, max))).collect(),
        },
        bootstrap_records: vec![feature_record(Feature::MetadataVersion, metadata_version)],
        bootstrap_source: Str::from("the test"),
        ..Default::default()
    }
}

impl World {
    /// An inactive controller, with raft's first control record at offset 0.
    pub fn new(config: ControllerConfig) -> World {
        World {
            controller: Controller::new(config, 7),
            now: Now { time: Time::from_millis(1_000), wall_ms: 1_700_000_000_000 },
            raft: RaftView {
                leader: Some(NodeId(1)),
                epoch: 1,
                kraft_version: 1,
                voters: vec![NodeId(1)],
                ..RaftView::default()
            },
            end: 1,
            appends: Vec::new(),
            answers: BTreeMap::new(),
            upgrades: Vec::new(),
            handed_over: Vec::new(),
            fatal: None,
            told: Vec::new(),
            explained: BTreeMap::new(),
            next_token: 0,
        }
    }

    /// An active controller; everything it wrote is committed.
    pub fn active(metadata_version: i16) -> World {
        World::active_with(config(metadata_version))
    }

    pub fn active_with(config: ControllerConfig) -> World {
        let mut world = World::new(config);
        world.step(Event::Committed { end_offset: 1 });
        world.step(Event::Activated { epoch: 1 });
        world.commit();
        world.appends.clear();
        world
    }

    pub fn step(&mut self, event: Event) {
        let mut actions = Vec::new();
        self.controller.step(self.now, self.end, self.raft.clone(), event, &mut actions);
        for action in actions {
            match action {
                Action::Append { records } => {
                    let base_offset = self.end;
                    self.end += records.len() as Offset;
                    self.appends.push((base_offset, records));
                }
                Action::Respond { token, response } => {
                    assert!(self.answers.insert(token, response).is_none(), "answered twice");
                }
                Action::UpgradeKraftVersion { token, level, validate_only } => {
                    self.upgrades.push((token, level, validate_only));
                }
                Action::HandOver { to } => self.handed_over.push(to),
                Action::Fatal { message } => self.fatal = Some(message),
                Action::Resign { why } => panic!("resigned: {why}"),
                Action::Explain { token, why } => {
                    self.explained.insert(token, why);
                }
                Action::Resume { .. } => {}
                Action::Log { level, message } => self.told.push((level, message)),
            }
        }
    }

    /// Sends a request in the newest version.
    pub fn send(&mut self, request: ControllerRequest) -> RequestId {
        let version = *request.api_key().versions().end();
        self.send_version(request, version)
    }

    pub fn send_version(&mut self, request: ControllerRequest, version: i16) -> RequestId {
        self.next_token += 1;
        let received_at = self.now.time;
        let context = RequestContext { received_at, ..RequestContext::internal(version) };
        self.step(Event::Request { token: self.next_token, context, request });
        self.next_token
    }

    /// Sends a request, commits its records, and returns the response.
    pub fn ask(&mut self, request: ControllerRequest) -> AnyResponse {
        let token = self.send(request);
        self.settle();
        self.answers.remove(&token).expect("answered")
    }

    /// Commits everything, and makes all steps of large decisions.
    pub fn settle(&mut self) {
        self.commit();
        while self.controller.backlog() != Default::default() {
            self.step(Event::Timeout);
            self.commit();
        }
    }

    /// Commits everything that was appended.
    pub fn commit(&mut self) {
        self.step(Event::Committed { end_offset: self.end });
    }

    pub fn wait(&mut self, time: Duration) {
        self.now.time = self.now.time + time;
        self.now.wall_ms += time.as_millis() as i64;
    }

    /// Advances the clock to the next timeout and sends it. Returns its reason.
    pub fn timeout(&mut self) -> &'static str {
        let (time, why) = self.controller.next_timeout().expect("a timeout is set");
        self.now.time = self.now.time.max(time);
        self.step(Event::Timeout);
        why
    }

    /// Names of all records appended so far, in order.
    pub fn written(&self) -> Vec<&'static str> {
        self.appends.iter().flat_map(|(_, it)| it).map(|(record, _)| record.name()).collect()
    }

    /// Removes and returns the records appended so far.
    pub fn take_records(&mut self) -> Vec<(MetadataRecord, i16)> {
        std::mem::take(&mut self.appends).into_iter().flat_map(|(_, it)| it).collect()
    }

    /// Registers a broker and unfences it; returns its epoch.
    pub fn bring_up(&mut self, id: impl Into<NodeId>) -> i64 {
        let id = id.into();
        let epoch = self.register(id);
        let response = self.beat(id, epoch, Wants::Nothing);
        assert!(!response.is_fenced, "broker {id} is unfenced");
        epoch
    }

    pub fn register(&mut self, id: impl Into<NodeId>) -> i64 {
        let id = id.into();
        let response = self.try_register(broker(id));
        assert_eq!(response.error_code, 0, "broker {id} registers");
        response.broker_epoch
    }

    pub fn try_register(
        &mut self,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        match self.ask(ControllerRequest::BrokerRegistration(request)) {
            AnyResponse::BrokerRegistration(response) => response,
            other => panic!("{other:?}"),
        }
    }

    /// A heartbeat of a broker that has read everything committed.
    pub fn beat(
        &mut self,
        id: impl Into<NodeId>,
        epoch: i64,
        wants: Wants,
    ) -> BrokerHeartbeatResponse {
        let id = id.into();
        let read = self.controller.committed_offset() - 1;
        self.beat_at(id, epoch, read, wants)
    }

    pub fn beat_at(
        &mut self,
        id: impl Into<NodeId>,
        epoch: i64,
        current_metadata_offset: Offset,
        wants: Wants,
    ) -> BrokerHeartbeatResponse {
        let id = id.into();
        let request = BrokerHeartbeatRequest {
            broker_id: id.0,
            broker_epoch: epoch,
            current_metadata_offset,
            want_fence: matches!(wants, Wants::Fence | Wants::FenceAndShutDown),
            want_shut_down: matches!(wants, Wants::ShutDown | Wants::FenceAndShutDown),
            ..Default::default()
        };
        self.try_beat(request)
    }

    pub fn try_beat(&mut self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        match self.ask(ControllerRequest::BrokerHeartbeat(request)) {
            AnyResponse::BrokerHeartbeat(response) => response,
            other => panic!("{other:?}"),
        }
    }

    /// A topic with one partition on exactly these brokers.
    pub fn create_topic(&mut self, name: &str, brokers: &[i32]) {
        let brokers = &NodeId::list(brokers);
        let request = CreateTopicsRequest {
            topics: vec![create_topics_request::CreatableTopic {
                name: KStr::from(name),
                num_partitions: -1,
                replication_factor: -1,
                assignments: vec![create_topics_request::CreatableReplicaAssignment {
                    partition_index: 0,
                    broker_ids: NodeId::numbers(brokers),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            timeout_ms: 1_000,
            ..Default::default()
        };
        match self.ask(ControllerRequest::CreateTopics(request)) {
            AnyResponse::CreateTopics(response) => assert_eq!(
                response.topics[0].error_code, 0,
                "topic {name} is created: {:?}",
                response.topics[0].error_message
            ),
            other => panic!("{other:?}"),
        }
    }

    pub fn partition(&self, topic: &str) -> &quorate_metadata::Partition {
        let topics = &self.controller.committed().topics;
        let topic = topics.by_name(topic).expect("the topic exists");
        topics.partition(topic.id, 0).expect("it has a partition")
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wants {
    Nothing,
    Fence,
    ShutDown,
    FenceAndShutDown,
}

/// The registration of a 4.4 broker.
pub fn broker(id: impl Into<NodeId>) -> BrokerRegistrationRequest {
    let id = id.into();
    BrokerRegistrationRequest {
        broker_id: id.0,
        cluster_id: KStr::from(CLUSTER_ID),
        incarnation_id: Uuid::from_u128(0x1000 + id.0 as u128),
        listeners: vec![registration::Listener {
            name: KStr::from("PLAINTEXT"),
            host: KStr::from("127.0.0.1"),
            port: 9092,
            security_protocol: 0,
            ..Default::default()
        }],
        features: advertised().map(|(name, min, max)| supports(name, min, max)).collect(),
        log_dirs: vec![directory(id)],
        previous_broker_epoch: -1,
        ..Default::default()
    }
}

pub fn supports(name: &str, min: i16, max: i16) -> registration::Feature {
    registration::Feature {
        name: KStr::from(name),
        min_supported_version: min,
        max_supported_version: max,
        ..Default::default()
    }
}

pub fn directory(id: impl Into<NodeId>) -> Uuid {
    let id = id.into();
    Uuid::from_u128(0xd000 + id.0 as u128)
}

pub fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a known code")
}
