//! Tests single decisions: an image made of records, a request, and the result.

use quorate_base::{NodeId, Now, Prng, Time, Uuid};
use quorate_controller::{
    AuthorizerConfig, ControllerConfig, Draft, Env, Heartbeats, Principal, RaftView,
    RequestContext, TokenSecrets,
};
use quorate_metadata::{Image, Str};
use quorate_protocol::features::Feature;
use quorate_protocol::records::*;
use quorate_protocol::{ErrorCode, KStr, MetadataRecord};
use std::time::Duration;

pub const NOW_MS: i64 = 1_700_000_000_000;

pub struct Desk {
    pub voters: Vec<NodeId>,
    /// The users and addresses of the other voters.
    pub users: std::collections::BTreeMap<NodeId, (quorate_controller::OwnLogin, std::net::IpAddr)>,
    pub image: Image,
    pub config: ControllerConfig,
    pub context: RequestContext,
    pub now: Now,
    prng: Prng,
    heartbeats: Heartbeats,
    token_secrets: TokenSecrets,
}

impl Desk {
    /// An image at this level of metadata.version, with topic `foo`, broker 7 and controller 1.
    pub fn at(level: i16) -> Desk {
        let mut desk = Desk {
            voters: vec![NodeId(1)],
            users: Default::default(),
            image: Image::empty(),
            config: ControllerConfig { node_id: NodeId(1), ..ControllerConfig::default() },
            context: RequestContext::internal(0),
            now: Now { time: Time::from_millis(1_000), wall_ms: NOW_MS },
            prng: Prng::new(7),
            heartbeats: Heartbeats::new(Duration::from_secs(9)),
            token_secrets: TokenSecrets::default(),
        };
        desk.apply(feature(Feature::MetadataVersion.name(), level));
        desk.apply(TopicRecord {
            name: KStr::from("foo"),
            topic_id: Uuid::from_u128(0xf00),
            ..Default::default()
        });
        desk.apply(RegisterBrokerRecord { broker_id: 7, broker_epoch: 5, ..Default::default() });
        desk
    }

    /// The newest level, with eligible leader replicas and the cluster-wide minimum that they need.
    pub fn with_elr() -> Desk {
        let mut desk = Desk::at(30);
        desk.apply(feature(Feature::EligibleLeaderReplicas.name(), 1));
        desk.apply(config(4, "", "min.insync.replicas", Some("1")));
        desk
    }

    /// With the authorizer and without super users.
    pub fn guarded(level: i16, allow_everyone_if_no_acl_found: bool) -> Desk {
        let mut desk = Desk::at(level);
        desk.config.authorizer =
            Some(AuthorizerConfig { allow_everyone_if_no_acl_found, ..Default::default() });
        desk
    }

    pub fn apply(&mut self, record: impl Into<MetadataRecord>) {
        self.image.apply(&record.into()).expect("the test's records are valid");
    }

    pub fn set_file(&mut self, name: &str, value: &str) {
        self.config.static_settings.insert(Str::from(name), Str::from(value));
    }

    pub fn ask_as(&mut self, name: &str) {
        self.context.principal = Principal::user(name);
    }

    /// Makes a decision and applies it to the image. Returns the response and the records.
    pub fn decide<R>(
        &mut self,
        decision: impl FnOnce(&mut Env<'_>, &mut Draft, &RequestContext) -> R,
    ) -> (R, Vec<MetadataRecord>) {
        let mut env = Env {
            now: self.now,
            config: &self.config,
            prng: &mut self.prng,
            heartbeats: &mut self.heartbeats,
            token_secrets: &mut self.token_secrets,
            permissions: Default::default(),
            raft: RaftView {
                users: self.users.clone().into(),
                leader: Some(NodeId(1)),
                epoch: 1,
                kraft_version: 1,
                voters: self.voters.clone(),
            },
        };
        let mut draft = Draft::new(self.image.clone(), 100);
        let response = decision(&mut env, &mut draft, &self.context);
        self.image = draft.image().clone();
        let records = draft.records().iter().map(|(record, _)| record.clone()).collect();
        (response, records)
    }
}

pub fn feature(name: &'static str, level: i16) -> FeatureLevelRecord {
    let name = KStr::from_static(name);
    FeatureLevelRecord { name, feature_level: level, ..Default::default() }
}

pub fn config(kind: i8, resource: &str, name: &str, value: Option<&str>) -> MetadataRecord {
    ConfigRecord {
        resource_type: kind,
        resource_name: KStr::from(resource),
        name: KStr::from(name),
        value: value.map(KStr::from),
        ..Default::default()
    }
    .into()
}

/// Kafka's name of an error code.
pub fn name(code: i16) -> &'static str {
    ErrorCode::from_code(code).expect("a code of Kafka's").name()
}
