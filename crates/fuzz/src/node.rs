//! Requests from clients to a controller that leads a cluster with two brokers. They go through the same checks as on a
//! real connection.

use bytes::Bytes;
use quorate_config::FastFencing;
use quorate_config::Secret;
use quorate_controller::{AuthorizerConfig, Principal, RequestContext};
use quorate_node::{Event, NodeConfig};
use quorate_protocol::features::{self, Feature};
use quorate_protocol::header::{RequestFrame, encode_response};
use quorate_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use quorate_protocol::messages::{
    BrokerHeartbeatRequest, EnvelopeRequest, UnregisterBrokerRequest,
};
use quorate_protocol::records::FeatureLevelRecord;
use quorate_protocol::{AnyResponse, ApiKey, ControllerRequest, KStr};
use quorate_server::net::envelope;
use quorate_testkit::driver::{self, Driver, create_topic, heartbeat};
use std::time::Duration;

/// The client that sends a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientUnderTest {
    /// An anonymous client, without an authorizer.
    Anonymous,
    /// A user, without an authorizer.
    User,
    /// A user with the longest possible name, without an authorizer.
    LongName,
    /// A user whose request a broker forwards, without an authorizer.
    Forwarded,
    /// An anonymous client, with an authorizer.
    AnonymousGuarded,
    /// A user without any permissions, with an authorizer.
    UserGuarded,
    /// A broker, which is a superuser, with an authorizer.
    Broker,
    /// A user without permissions whose request a broker forwards, with an authorizer.
    ForwardedGuarded,
}

impl ClientUnderTest {
    /// All clients. The second lowest byte of the correlation id selects one.
    pub const ALL: [ClientUnderTest; 8] = [
        ClientUnderTest::Anonymous,
        ClientUnderTest::User,
        ClientUnderTest::LongName,
        ClientUnderTest::Forwarded,
        ClientUnderTest::AnonymousGuarded,
        ClientUnderTest::UserGuarded,
        ClientUnderTest::Broker,
        ClientUnderTest::ForwardedGuarded,
    ];

    fn of(frame: &[u8]) -> ClientUnderTest {
        let byte = frame.get(6).copied().unwrap_or(0);
        ClientUnderTest::ALL[usize::from(byte) % ClientUnderTest::ALL.len()]
    }

    /// Whether the client uses a cluster with an authorizer.
    pub fn is_guarded(self) -> bool {
        use ClientUnderTest::{AnonymousGuarded, Broker, ForwardedGuarded, UserGuarded};
        matches!(self, AnonymousGuarded | UserGuarded | Broker | ForwardedGuarded)
    }

    fn principal(self) -> Principal {
        match self {
            ClientUnderTest::Anonymous | ClientUnderTest::AnonymousGuarded => {
                Principal::anonymous()
            }
            ClientUnderTest::User | ClientUnderTest::UserGuarded => Principal::user("alice"),
            ClientUnderTest::LongName => Principal::user(&"n".repeat(32_767)),
            ClientUnderTest::Forwarded
            | ClientUnderTest::Broker
            | ClientUnderTest::ForwardedGuarded => broker(),
        }
    }
}

fn broker() -> Principal {
    Principal::user("broker")
}

/// The configuration, with all optional features enabled.
fn config(guarded: bool) -> NodeConfig {
    let mut config = driver::config();
    let controller = &mut config.controller;
    controller.settings.delegation_tokens.secret_key = Some(Secret::new("s3cret"));
    controller.settings.fast_fencing = FastFencing::On;
    let optional = features::advertised().filter(|(name, _, highest)| {
        ![Feature::MetadataVersion.name(), "kraft.version"].contains(name) && *highest > 0
    });
    let records = optional.map(|(name, _, feature_level)| {
        FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() }.into()
    });
    controller.bootstrap_records.extend(records);
    controller.authorizer = guarded.then(|| AuthorizerConfig {
        super_users: vec![broker()],
        allow_everyone_if_no_acl_found: false,
        ..Default::default()
    });
    config
}

/// The brokers that run from the start.
const BROKERS: [i32; 2] = [11, 12];
/// The broker that the sample of BrokerRegistration registers.
const SAMPLE: i32 = 13;

/// An active controller with two brokers and a topic.
pub struct Cluster {
    pub driver: Driver,
    token: u64,
}

impl Cluster {
    pub fn start(guarded: bool) -> Cluster {
        let mut driver = Driver::start(config(guarded));
        driver.principal = broker();
        for broker in BROKERS {
            driver.broker(broker);
        }
        driver.ask(7, create_topic("orders", 2, 2));
        Cluster { driver, token: 1 << 32 }
    }

    /// Processes a frame without its length. The lowest byte of the correlation id is the time that passes before it,
    /// in tenths of a second. Returns true if there was a response without an error.
    pub fn request(&mut self, frame: Bytes) -> bool {
        self.response_to(frame).is_some_and(|it| it.error_codes().iter().all(|code| *code == 0))
    }

    /// Like [`Cluster::request`]. `None` if the frame is invalid, or the request waits for something.
    pub fn response_to(&mut self, frame: Bytes) -> Option<AnyResponse> {
        self.token += 1;
        let answer = request(&mut self.driver, self.token, frame);
        assert_eq!(self.driver.fatal, None, "a request ends the process");
        let bug = self.driver.errors.iter().find(|it| it.contains("UNKNOWN_SERVER_ERROR"));
        assert_eq!(bug, None, "a request fails through no fault of its own");
        answer
    }

    /// True if a request has registered a broker under a changed id. If it was the id of the sample, the broker is removed.
    /// Otherwise it would keep its directory, and no other id could register with that.
    pub fn has_unknown_broker(&mut self) -> bool {
        let registered = self.driver.node.committed().cluster.brokers();
        let unknown: Vec<i32> =
            registered.map(|it| it.id.0).filter(|it| !BROKERS.contains(it)).collect();
        if unknown == [SAMPLE] {
            let request = UnregisterBrokerRequest { broker_id: SAMPLE, ..Default::default() };
            self.driver.send(0, request);
            return false;
        }
        !unknown.is_empty()
    }

    /// Lets every registered broker be the last one that runs, so that it has to lead. A request may have been accepted
    /// although the controller's own decisions cannot work with it.
    fn fence_brokers(&mut self) {
        let registered = self.driver.node.committed().cluster.brokers();
        let brokers: Vec<(i32, i64)> = registered.map(|it| (it.id.0, it.epoch)).collect();
        let beat = |driver: &mut Driver, (id, epoch): (i32, i64)| {
            let current_metadata_offset = driver.node.status().log_end - 1;
            let request =
                BrokerHeartbeatRequest { current_metadata_offset, ..heartbeat(id, epoch) };
            driver.send(1, request);
        };
        for last in &brokers {
            brokers.iter().for_each(|it| beat(&mut self.driver, *it));
            let name = format!("last.broker.{}", last.1);
            let mut request = create_topic(&name, -1, -1);
            request.topics[0].assignments = vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: brokers.iter().map(|it| it.0).collect(),
                ..Default::default()
            }];
            self.driver.send(7, request);
            for _ in 0..5 {
                self.driver.pass(Duration::from_secs(3));
                beat(&mut self.driver, *last);
            }
            let topics = &self.driver.node.committed().topics;
            let partition = topics.by_name(&name).and_then(|it| topics.partition(it.id, 0));
            let leader = partition.map(|it| it.leader().map(|it| it.0));
            assert!(leader.is_none_or(|it| it == Some(last.0)), "the last replica does not lead");
        }
        assert_eq!(self.driver.fatal, None, "the controller's own decisions end the process");
    }

    /// Fences all brokers, restarts the controller, and checks that it can read what it has written.
    pub fn restart(mut self) {
        self.fence_brokers();
        let written = self.driver.node.committed().content_hash();
        let topics = self.driver.node.committed().topics.topic_count();
        let restarted = self.driver.crash_and_restart();
        assert_eq!(restarted.fatal, None, "what was written cannot be read");
        let found = restarted.node.committed();
        assert!(found.content_hash() != written || found.topics.topic_count() == topics);
    }
}

/// Processes frames with their lengths, as on a socket. The first frame selects whether there is an authorizer.
pub fn requests(input: &[u8]) {
    let mut cluster =
        Cluster::start(ClientUnderTest::of(input.get(4..).unwrap_or_default()).is_guarded());
    let mut rest = Bytes::copy_from_slice(input);
    while let Some(length) = rest.first_chunk::<4>().map(|it| u32::from_be_bytes(*it) as usize) {
        let _ = rest.split_to(4);
        cluster.request(rest.split_to(length.min(rest.len())));
    }
    cluster.restart();
}

fn request(driver: &mut Driver, token: u64, bytes: Bytes) -> Option<AnyResponse> {
    let frame = RequestFrame::decode(bytes.clone()).ok()?;
    if !frame.api.is_on_controller_listener() || !frame.api.versions().contains(&frame.version) {
        return None;
    }
    let request = ControllerRequest::try_from(frame.decode_body().ok()?).ok()?;
    let caller = ClientUnderTest::of(&bytes);
    let [.., tenths] = frame.correlation_id.to_be_bytes();
    driver.pass(Duration::from_millis(100 * u64::from(tenths)));
    let mut context = RequestContext::internal(frame.version);
    context.principal = caller.principal();
    context.received_at = driver.now.time;
    // The connection itself responds to these.
    if matches!(frame.api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
        return None;
    }
    let wrapped = match request {
        ControllerRequest::Envelope(wrapped) => wrapped,
        _ if matches!(caller, ClientUnderTest::Forwarded | ClientUnderTest::ForwardedGuarded) => {
            wrap(bytes)
        }
        request => {
            driver.step(Event::Request { token, context, request });
            return answer(driver, token, &frame);
        }
    };
    let inner = envelope::unwrap(&wrapped, &context, usize::MAX).ok()?;
    driver.step(Event::Request { token, context: inner.context, request: inner.request });
    answer(driver, token, &inner.frame)
}

/// Wraps alice's request in an Envelope, like a broker does.
fn wrap(request_data: Bytes) -> EnvelopeRequest {
    let alice = quorate_protocol::Principal {
        kind: KStr::from("User"),
        name: KStr::from("alice"),
        token_authenticated: false,
    };
    EnvelopeRequest {
        request_data,
        request_principal: Some(alice.encode().expect("can be written")),
        client_host_address: Bytes::from_static(&[127, 0, 0, 1]),
        ..Default::default()
    }
}

/// Checks that the response can be encoded in the version of the request. Requests that wait for something have no
/// response yet, and are cancelled.
fn answer(driver: &mut Driver, token: u64, frame: &RequestFrame) -> Option<AnyResponse> {
    let Some(response) = driver.responses.remove(&token) else {
        driver.step(Event::Cancelled { token });
        return None;
    };
    if matches!(response, AnyResponse::Envelope(_)) {
        return Some(response);
    }
    encode_response(&response, frame.version, frame.correlation_id)
        .unwrap_or_else(|error| panic!("{} version {}: {error}", frame.api, frame.version));
    Some(response)
}
