//! A lone voter whose disk syncs at once. Unlike the driver of the tests, it does no work of its own, such as hashing
//! each image.

use bytes::Bytes;
use quorate_base::{NodeId, Now, OffsetAndEpoch, Time};
use quorate_controller::RequestContext;
use quorate_metadata::Image;
use quorate_node::{Action, Event, Node, Recovered};
use quorate_protocol::batch::batches;
use quorate_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, PartitionData, TopicData,
};
use quorate_protocol::messages::{BrokerHeartbeatRequest, CreateTopicsRequest};
use quorate_protocol::records::FeatureLevelRecord;
use quorate_protocol::{AnyResponse, ControllerRequest, MetadataRecord};
use quorate_testkit::driver::{config, create_topic, heartbeat, registration};
use std::collections::BTreeMap;
use std::time::Duration;

/// The brokers have the ids from 1 to this.
pub const BROKERS: i32 = 10;
/// The partitions of [`Cluster::with_topics`].
pub const PARTITIONS: usize = 10_000;
/// A timeout that is due within this time continues a decision. Periodic tasks are further apart.
const SOON: Duration = Duration::from_millis(20);

/// The node with its clock and its brokers.
pub struct Cluster {
    node: Node,
    now: Now,
    response: Option<AnyResponse>,
    log: Vec<Bytes>,
    epochs: BTreeMap<i32, i64>,
    starts: u128,
}

/// A request for topics with ten partitions of three replicas.
pub fn topics(prefix: &str, count: usize) -> CreateTopicsRequest {
    let topics = (0..count).flat_map(|it| create_topic(&format!("{prefix}-{it}"), 10, 3).topics);
    CreateTopicsRequest { topics: topics.collect(), ..Default::default() }
}

impl Cluster {
    /// A cluster with ELR, unfenced brokers, and topics whose names start with `topic`.
    pub fn with_topics() -> Cluster {
        let mut config = config();
        config.snapshots.max_bytes_between = u64::MAX;
        let name = "eligible.leader.replicas.version".into();
        let elr = FeatureLevelRecord { name, feature_level: 1, ..Default::default() };
        config.controller.bootstrap_records.push(MetadataRecord::FeatureLevel(elr));
        let (now, mut actions) = (Now { time: Time::ZERO, wall_ms: 1_800_000_000_000 }, Vec::new());
        let node = Node::new(config, Recovered::nothing(), now, &mut actions);
        let (log, epochs) = (Vec::new(), BTreeMap::new());
        let mut cluster = Cluster { node, now, response: None, log, epochs, starts: 0 };
        cluster.execute(actions);
        (1..=BROKERS).for_each(|id| cluster.start_broker(id));
        // A request may write 10,000 records.
        for prefix in ["topic", "topic-too"] {
            cluster.ask(7, topics(prefix, PARTITIONS / 20));
        }
        assert_eq!(cluster.image().topics.partition_count(), PARTITIONS);
        cluster
    }

    /// The committed metadata.
    pub fn image(&self) -> Image {
        self.node.committed().clone()
    }

    fn step(&mut self, event: Event) {
        let mut actions = Vec::new();
        self.node.step(self.now, event, &mut actions);
        self.execute(actions);
    }

    fn execute(&mut self, mut actions: Vec<Action>) {
        loop {
            let mut persisted = None;
            for action in actions.drain(..) {
                match action {
                    Action::AppendLog(batch) => {
                        persisted =
                            Some(OffsetAndEpoch { offset: batch.end_offset, epoch: batch.epoch });
                        self.log.push(batch.bytes);
                    }
                    Action::Respond { response, .. } => self.response = Some(response),
                    _ => {}
                }
            }
            let Some(end) = persisted else { return };
            self.node.step(self.now, Event::Persisted { end }, &mut actions);
        }
    }

    /// Sends the next timeout, if it is due within this time.
    fn time_out_within(&mut self, time: Duration) -> bool {
        let due = self.node.next_timeout().filter(|(due, _)| *due <= self.now.time + time);
        let Some((due, _)) = due else { return false };
        self.now.time = self.now.time.max(due);
        self.step(Event::Timeout);
        true
    }

    /// Sends a request, which has to succeed. Returns its response when the node has taken all steps that follow from it.
    pub fn ask(&mut self, api_version: i16, request: impl Into<ControllerRequest>) -> AnyResponse {
        let context =
            RequestContext { received_at: self.now.time, ..RequestContext::internal(api_version) };
        self.step(Event::Request { token: 1, context, request: request.into() });
        while self.time_out_within(SOON) {}
        let response = self.response.take().expect("the request gets a response");
        assert!(response.error_codes().iter().all(|code| *code == 0), "{response:?}");
        response
    }

    /// The records that the node writes for this change, with their versions.
    pub fn records_of(&mut self, change: impl FnOnce(&mut Cluster)) -> Vec<(MetadataRecord, i16)> {
        self.log.clear();
        change(self);
        let records = self.log.drain(..).flat_map(batches).flatten().flat_map(|it| it.records());
        let values = records.flatten().filter_map(|it| it.value);
        values.map(|it| MetadataRecord::decode_framed(it).expect("it is valid")).collect()
    }

    /// Registers a new incarnation of a broker, and unfences it.
    pub fn start_broker(&mut self, id: i32) {
        self.starts += 1;
        let mut request = registration(id, 0x2000 + self.starts);
        // Its directory stays the same.
        request.log_dirs = registration(id, id.unsigned_abs().into()).log_dirs;
        let response = self.ask(4, request);
        let AnyResponse::BrokerRegistration(response) = response else { panic!("{response:?}") };
        self.epochs.insert(id, response.broker_epoch);
        self.report(id);
    }

    /// Sends the heartbeat of a broker that has read the whole log.
    pub fn report(&mut self, id: i32) {
        let current_metadata_offset = self.node.status().log_end - 1;
        self.ask(
            2,
            BrokerHeartbeatRequest { current_metadata_offset, ..heartbeat(id, self.epochs[&id]) },
        );
    }

    /// A broker asks to be fenced.
    pub fn fence(&mut self, id: i32) {
        self.ask(2, BrokerHeartbeatRequest { want_fence: true, ..heartbeat(id, self.epochs[&id]) });
    }

    /// A broker asks for a controlled shutdown.
    pub fn begin_shutdown(&mut self, id: i32) {
        self.ask(
            2,
            BrokerHeartbeatRequest { want_shut_down: true, ..heartbeat(id, self.epochs[&id]) },
        );
    }

    /// Time passes without heartbeats until all brokers are fenced.
    pub fn end_sessions(&mut self) {
        let end = self.now.time + Duration::from_secs(20);
        while self.time_out_within(end.since(self.now.time)) {}
    }

    /// Broker 1 becomes the only member of the ISRs of some partitions that it leads.
    pub fn shrink_isrs(&mut self, count: usize) {
        let image = self.image();
        for (topic_id, partition_index) in image.topics.led_by(NodeId(1)).take(count) {
            let partitions =
                vec![PartitionData { partition_index, new_isr: vec![1], ..Default::default() }];
            let topics = vec![TopicData { topic_id, partitions, ..Default::default() }];
            let broker_epoch = self.epochs[&1];
            self.ask(
                2,
                AlterPartitionRequest { broker_id: 1, broker_epoch, topics, ..Default::default() },
            );
        }
    }
}
