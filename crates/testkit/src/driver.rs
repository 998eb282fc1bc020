//! Runs one node without threads or disks: the test decides when the disk syncs.

use quorate_base::{NodeId, Now, Offset, OffsetAndEpoch, Time, Uuid};
use quorate_controller::{
    ControllerConfig, EnvelopeSender, LogLevel, OwnRegistration, Principal, RequestContext,
};
use quorate_metadata::{Listener, Str};
use quorate_node::{
    Action, Event, LogAppend, Node, NodeConfig, Recovered, RequestId, RpcFailure, SnapshotPolicy,
};
use quorate_protocol::features::{self, MetadataVersion};
use quorate_protocol::messages::broker_registration_request::{
    Feature, Listener as BrokerListener,
};
use quorate_protocol::messages::create_topics_request::CreatableTopic;
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use quorate_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest, FetchRequest,
};
use quorate_protocol::records::FeatureLevelRecord;
use quorate_protocol::{AnyRequest, AnyResponse, ControllerRequest, KStr, MetadataRecord};
use quorate_raft::{ElectionState, Endpoint, LogSummary};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The id of the cluster.
pub const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
/// The id of the node's log directory.
pub const DIRECTORY: Uuid = Uuid::from_u128(0xD1);

/// A lone voter with its simulated disk.
pub struct Driver {
    /// The node.
    pub node: Node,
    /// The node's clock.
    pub now: Now,
    /// The synced log, in order.
    pub disk: Vec<LogAppend>,
    /// Appended batches that are not synced.
    pub unsynced: Vec<LogAppend>,
    /// The last saved vote.
    pub election_state: Option<ElectionState>,
    /// Responses that no test has read yet.
    pub responses: BTreeMap<RequestId, AnyResponse>,
    /// Snapshots written so far.
    pub snapshots: Vec<(OffsetAndEpoch, quorate_metadata::Image)>,
    /// If true, snapshots cannot be written.
    pub snapshots_fail: bool,
    /// The last published image: its offset and hash.
    pub published: Option<(Offset, u64)>,
    /// Why the node stopped, if it did.
    pub fatal: Option<String>,
    /// Log messages about errors.
    pub errors: Vec<String>,
    /// The lines of incidents.
    pub incidents: Vec<String>,
    /// The principal of this driver's requests.
    pub principal: Principal,
    config: NodeConfig,
    next_token: RequestId,
    /// With false, `Persisted` waits for [`Driver::sync`].
    pub sync_at_once: bool,
}

/// Node 1, the only voter of a static quorum.
pub fn config() -> NodeConfig {
    let mut raft = quorate_raft::Config::new(NodeId(1), DIRECTORY, CLUSTER);
    raft.listeners =
        vec![Endpoint { name: "CONTROLLER".into(), host: "127.0.0.1".into(), port: 9093 }];
    raft.static_voters = Some(vec![(NodeId(1), "127.0.0.1".into(), 9093)]);
    raft.seed = 7;
    let level = MetadataVersion::LATEST_PRODUCTION.level();
    let features: BTreeMap<Str, (i16, i16)> =
        features::advertised().map(|(name, low, high)| (Str::from(name), (low, high))).collect();
    let controller = ControllerConfig {
        node_id: NodeId(1),
        directory_id: DIRECTORY,
        cluster_id: Str::from(CLUSTER),
        own_registration: OwnRegistration {
            incarnation_id: Uuid::from_u128(0x1001),
            listeners: vec![Listener {
                name: Str::from("CONTROLLER"),
                host: Str::from("127.0.0.1"),
                port: 9093,
                security_protocol: 0,
            }],
            features: features.clone(),
        },
        supported_features: features,
        bootstrap_records: vec![MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: KStr::from("metadata.version"),
            feature_level: level,
            ..Default::default()
        })],
        ..Default::default()
    };
    NodeConfig {
        raft,
        controller,
        snapshots: SnapshotPolicy { max_bytes_between: 1 << 20, max_interval: Duration::ZERO },
        tail_max_bytes: 1 << 20,
    }
}

impl Driver {
    /// Starts a node with an empty disk.
    pub fn start(config: NodeConfig) -> Driver {
        Driver::boot(config, Vec::new(), None, Now { time: Time::ZERO, wall_ms: 1_800_000_000_000 })
    }

    fn boot(
        config: NodeConfig,
        disk: Vec<LogAppend>,
        election_state: Option<ElectionState>,
        now: Now,
    ) -> Driver {
        let mut recovered = Recovered::nothing();
        recovered.raft.quorum_state = election_state.clone();
        recovered.raft.log = summary(&disk);
        let mut actions = Vec::new();
        let node = Node::new(config.clone(), recovered, now, &mut actions);
        let mut driver = Driver {
            node,
            now,
            disk,
            unsynced: Vec::new(),
            election_state,
            responses: BTreeMap::new(),
            snapshots: Vec::new(),
            snapshots_fail: false,
            published: None,
            fatal: None,
            errors: Vec::new(),
            incidents: Vec::new(),
            principal: Principal::anonymous(),
            config,
            next_token: 1,
            sync_at_once: true,
        };
        driver.execute(actions);
        driver
    }

    /// The process dies, loses unsynced data, and starts again.
    pub fn crash_and_restart(self) -> Driver {
        let now =
            Now { time: self.now.time + Duration::from_millis(5), wall_ms: self.now.wall_ms + 5 };
        Driver::boot(self.config, self.disk, self.election_state, now)
    }

    /// Passes an event to the node and executes its actions.
    pub fn step(&mut self, event: Event) {
        let mut actions = Vec::new();
        self.node.step(self.now, event, &mut actions);
        self.execute(actions);
    }

    fn execute(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::PersistElectionState(state) => self.election_state = Some(state),
                Action::SaveCommitted(_) => {}
                Action::AppendLog(batch) => self.unsynced.push(batch),
                Action::TruncateLog { .. } => panic!("a lone voter never truncates"),
                Action::Respond { token, response } => {
                    let before = self.responses.insert(token, response);
                    assert!(before.is_none(), "request {token} got two responses");
                }
                Action::ReadLog { from, end, .. } => {
                    let batches: Vec<u8> = self
                        .disk
                        .iter()
                        .filter(|batch| batch.end_offset > from && batch.end_offset <= end)
                        .flat_map(|batch| batch.bytes.iter().copied())
                        .collect();
                    self.step(Event::LogRead { from, batches: Ok(batches.into()) });
                }
                Action::WriteSnapshot(job) if self.snapshots_fail => {
                    self.step(Event::SnapshotFailed { id: job.id, why: "disk full".into() });
                }
                Action::WriteSnapshot(job) => {
                    self.snapshots.push((job.id, job.image));
                    self.step(Event::SnapshotWritten { id: job.id, size_bytes: 1 });
                }
                Action::Publish { view, applied } => {
                    self.published = Some((applied, view.image.content_hash()));
                }
                Action::Fatal { message, .. } => self.fatal = Some(message),
                Action::Log { level: LogLevel::Error, message } => self.errors.push(message),
                Action::Log { level: LogLevel::Incident(_), message } => {
                    self.incidents.push(message)
                }
                Action::RoleChanged { .. }
                | Action::Explain { .. }
                | Action::Resume { .. }
                | Action::Log { .. } => {}
                // A node that a request names (as a new voter) does not exist, so calls to it fail.
                Action::Send { rpc, .. } => {
                    self.step(Event::PeerAnswered { rpc, result: Err(RpcFailure::Refused) });
                }
                // Tests with this driver do not need the records from the disk.
                Action::RespondFetchFromLog { token, response, .. } => {
                    self.responses.insert(token, response.into());
                }
                Action::RespondSnapshotChunk { token, response, .. } => {
                    self.responses.insert(token, response.into());
                }
                other => panic!("a lone voter does not request {other:?}"),
            }
        }
        if self.sync_at_once {
            self.sync();
        }
    }

    /// The disk syncs everything appended so far.
    pub fn sync(&mut self) {
        if let Some(last) = self.unsynced.last() {
            let end = OffsetAndEpoch { offset: last.end_offset, epoch: last.epoch };
            self.disk.append(&mut self.unsynced);
            self.step(Event::Persisted { end });
        }
    }

    /// Sends a request and returns its id.
    pub fn send(&mut self, api_version: i16, request: impl Into<AnyRequest>) -> RequestId {
        self.send_as(RequestContext::internal(api_version), request)
    }

    /// Sends a request that a broker forwards for a client, and returns its id.
    pub fn forward(
        &mut self,
        broker: i32,
        api_version: i16,
        request: impl Into<AnyRequest>,
    ) -> RequestId {
        let sender = EnvelopeSender {
            is_believed: true,
            principal: self.principal.clone(),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            node_id: NodeId::known(broker),
        };
        let context = RequestContext {
            forwarded: true,
            envelope_sender: Some(sender),
            ..RequestContext::internal(api_version)
        };
        self.send_as(context, request)
    }

    fn send_as(
        &mut self,
        mut context: RequestContext,
        request: impl Into<AnyRequest>,
    ) -> RequestId {
        let token = self.next_token;
        self.next_token += 1;
        (context.principal, context.received_at) = (self.principal.clone(), self.now.time);
        let request = ControllerRequest::try_from(request.into()).expect("controllers serve it");
        self.step(Event::Request { token, context, request });
        token
    }

    /// Sends a request and returns its response, which comes at once or after a sync.
    pub fn ask(&mut self, api_version: i16, request: impl Into<AnyRequest>) -> AnyResponse {
        let token = self.send(api_version, request);
        self.responses.remove(&token).expect("the request gets a response")
    }

    /// Advances the clock, and sends due timeouts.
    pub fn pass(&mut self, duration: Duration) {
        let end = self.now.time + duration;
        loop {
            let next = self.node.next_timeout().map(|(time, _)| time.max(self.now.time));
            let Some(next) = next.filter(|next| *next <= end) else { break };
            let step = next.since(self.now.time).max(Duration::from_millis(1));
            self.advance(step);
            self.step(Event::Timeout);
        }
        self.advance(end.since(self.now.time));
    }

    fn advance(&mut self, by: Duration) {
        self.now.time = self.now.time + by;
        self.now.wall_ms += i64::try_from(by.as_millis()).expect("tests are short");
    }

    /// Registers a broker and unfences it; returns its epoch.
    pub fn broker(&mut self, id: i32) -> i64 {
        let registered =
            self.ask(4, registration(id, u128::try_from(id).expect("ids are small") + 0x2000));
        let AnyResponse::BrokerRegistration(registered) = registered else {
            panic!("{registered:?}")
        };
        assert_eq!(registered.error_code, 0);
        let beat = self.ask(2, heartbeat(id, registered.broker_epoch));
        let AnyResponse::BrokerHeartbeat(beat) = beat else { panic!("{beat:?}") };
        assert_eq!((beat.error_code, beat.is_fenced), (0, false));
        registered.broker_epoch
    }
}

fn summary(disk: &[LogAppend]) -> LogSummary {
    let mut epoch_starts: Vec<(i32, Offset)> = Vec::new();
    for batch in disk {
        if epoch_starts.last().is_none_or(|(epoch, _)| *epoch < batch.epoch) {
            epoch_starts.push((batch.epoch, batch.base_offset));
        }
    }
    let end = disk.last().map_or(OffsetAndEpoch::default(), |last| OffsetAndEpoch {
        offset: last.end_offset,
        epoch: last.epoch,
    });
    LogSummary { start: 0, end, epoch_starts }
}

/// A broker registration with all features.
pub fn registration(id: i32, incarnation: u128) -> BrokerRegistrationRequest {
    BrokerRegistrationRequest {
        broker_id: id,
        cluster_id: KStr::from(CLUSTER),
        incarnation_id: Uuid::from_u128(incarnation),
        listeners: vec![BrokerListener {
            name: KStr::from("PLAINTEXT"),
            host: KStr::from("127.0.0.1"),
            port: 9000 + u16::try_from(id).expect("ids are small"),
            security_protocol: 0,
            ..Default::default()
        }],
        features: features::advertised()
            .filter(|(name, _, _)| *name != "kraft.version")
            .map(|(name, min_supported_version, max_supported_version)| Feature {
                name: KStr::from(name),
                min_supported_version,
                max_supported_version,
                ..Default::default()
            })
            .collect(),
        rack: None,
        log_dirs: vec![Uuid::from_u128(0x3000 + incarnation)],
        ..Default::default()
    }
}

/// A heartbeat of a broker that has read the metadata up to its registration.
pub fn heartbeat(id: i32, epoch: i64) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest {
        broker_id: id,
        broker_epoch: epoch,
        current_metadata_offset: epoch,
        ..Default::default()
    }
}

/// A request for one topic.
pub fn create_topic(name: &str, partitions: i32, replication_factor: i16) -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: KStr::from(name),
            num_partitions: partitions,
            replication_factor,
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A fetch of the metadata log by a broker, voter or observer that has everything below `from`. It waits for 500 ms.
pub fn fetch(
    replica: i32,
    from: Offset,
    epoch: i32,
    last_fetched_epoch: i32,
    high_watermark: Offset,
) -> FetchRequest {
    FetchRequest {
        cluster_id: Some(CLUSTER.into()),
        replica_state: ReplicaState {
            replica_id: replica,
            replica_epoch: -1,
            ..Default::default()
        },
        max_wait_ms: 500,
        max_bytes: 1 << 20,
        topics: vec![FetchTopic {
            topic_id: Uuid::METADATA_TOPIC,
            partitions: vec![FetchPartition {
                current_leader_epoch: epoch,
                fetch_offset: from,
                last_fetched_epoch,
                high_watermark,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}
