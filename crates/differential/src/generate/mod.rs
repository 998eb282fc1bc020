//! Generates random requests. Most of them are valid and match the existing metadata; some are broken.

mod brokers;
mod configs;
mod names;
mod quorum;
mod security;
mod topics;

use bytes::Bytes;
use quorate_base::Prng;
use quorate_controller::is_forwardable;
use quorate_interop::KafkaVersion;
use quorate_metadata::Image;
use quorate_protocol::messages::EnvelopeRequest;
use quorate_protocol::{AnyRequest, ApiKey, KStr, Principal, WireError};
use std::collections::BTreeMap;

pub(crate) use configs::CLIENT_METRICS;

/// The lowest and highest version of each API that both sides support.
pub type Versions = BTreeMap<ApiKey, (i16, i16)>;

/// Generates requests from random numbers and the metadata of one side, with that side's ids.
#[derive(Debug)]
pub struct Gen<'a> {
    /// Starts with the same seed on both sides.
    pub prng: Prng,
    /// The committed metadata of this side.
    pub image: &'a Image,
    /// The id that the cluster was formatted with.
    pub cluster_id: &'a str,
    /// The end offset of this side's log.
    pub end_offset: i64,
    /// The epoch of the quorum.
    pub leader_epoch: i32,
    /// HMACs of the delegation tokens created since the seed started, oldest first.
    pub tokens: &'a [Bytes],
    /// The versions that both sides support.
    pub versions: &'a Versions,
    /// Limits which requests are generated.
    pub scope: Scope,
}

/// Excludes requests that a Kafka release handles differently from 4.4.0 (docs/differences.md), or whose effect it
/// cannot undo.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// The release of Kafka's controller.
    pub kafka: KafkaVersion,
    /// Whether to include requests whose effect cannot be undone. The clusters are replaced afterwards.
    pub lasting: bool,
}

/// One request of an operation.
#[derive(Clone, Debug)]
pub struct Step {
    /// The request's body.
    pub request: AnyRequest,
    /// The version to encode it in.
    pub version: i16,
    /// The user, if the request is sent in an Envelope.
    pub user: Option<KStr>,
    /// The damage to its bytes, if any.
    pub damage: Option<ByteMutation>,
    /// Whether the controller chooses replicas. The comparison then ignores them.
    pub places: bool,
}

/// Damage to the bytes of a valid request.
#[derive(Clone, Copy, Debug)]
pub enum ByteMutation {
    /// Removes this many bytes from the end.
    Cut(u64),
    /// Changes one byte. The position is counted from the end.
    Change(u64, u8),
}

const CORRELATION_ID: i32 = 77;

type Make = fn(&mut Gen<'_>) -> AnyRequest;

/// The weight of each kind of request, and its generator. DescribeUserScramCredentials and DescribeDelegationToken are
/// missing, because Kafka's controller advertises them but does not respond to them.
const MIX: &[(u64, Make)] = &[
    (5, |it| it.broker_registration()),
    (12, |it| it.broker_heartbeat()),
    (2, |it| it.unregister_broker()),
    (12, |it| it.create_topics()),
    (5, |it| it.delete_topics()),
    (7, |it| it.create_partitions()),
    (14, |it| it.alter_partition()),
    (8, |it| it.elect_leaders()),
    (12, |it| it.alter_partition_reassignments()),
    (3, |it| it.list_partition_reassignments()),
    (6, |it| it.assign_replicas_to_dirs()),
    (12, |it| it.incremental_alter_configs()),
    (5, |it| it.alter_configs()),
    (4, |it| it.describe_configs()),
    (7, |it| it.update_features()),
    (7, |it| it.alter_client_quotas()),
    (8, |it| it.create_acls()),
    (4, |it| it.delete_acls()),
    (4, |it| it.describe_acls()),
    (5, |it| it.alter_user_scram_credentials()),
    (3, |it| it.create_delegation_token()),
    (2, |it| it.renew_delegation_token()),
    (2, |it| it.expire_delegation_token()),
    (2, |it| it.allocate_producer_ids()),
    (2, |it| it.controller_registration()),
    (2, |it| it.unregister_controller()),
    (1, |it| it.api_versions()),
    (2, |it| it.describe_cluster()),
    (1, |it| it.describe_quorum()),
    (1, |it| it.vote()),
    (1, |it| it.begin_quorum_epoch()),
    (1, |it| it.end_quorum_epoch()),
    (1, |it| it.fetch()),
    (1, |it| it.fetch_snapshot()),
    (1, |it| it.add_raft_voter()),
    (1, |it| it.remove_raft_voter()),
    (1, |it| it.update_raft_voter()),
    (1, |it| it.sasl_handshake()),
    (1, |it| it.sasl_authenticate()),
];
/// One in this many operations lets the controller choose replicas.
const PLACED_ONE_IN: u64 = 30;
/// One in this many operations limits how fast a user may change metadata.
const LIMIT_ONE_IN: u64 = 80;

impl Gen<'_> {
    /// The next operation. It consists of one request or a few related ones.
    pub fn operation(&mut self) -> Vec<Step> {
        if self.one_in(PLACED_ONE_IN) {
            let request = self.placed_topics();
            let mut placed = self.step(request);
            placed.places = true;
            let mut delete = self.step(Gen::delete_placed_topics());
            // This needs the list of topic states, which older versions do not have.
            delete.version = self.newest(ApiKey::DeleteTopics);
            return vec![placed, delete];
        }
        if self.one_in(LIMIT_ONE_IN) {
            let user = self.user();
            return [self.rights_of(user), self.mutation_rate(user)]
                .map(|request| Step::plain(request, self.versions))
                .into();
        }
        let sum: u64 = MIX.iter().map(|(weight, _)| weight).sum();
        let mut at = self.prng.below(sum);
        let make = MIX.iter().find(|(weight, _)| {
            let found = at < *weight;
            at = at.saturating_sub(*weight);
            found
        });
        let (_, make) = make.expect("the number is below the sum");
        let request = make(self);
        if !self.versions.contains_key(&request.api_key()) {
            return Vec::new();
        }
        let mut step = self.step(request);
        let api = step.request.api_key();
        let of_tokens = matches!(
            api,
            ApiKey::CreateDelegationToken
                | ApiKey::RenewDelegationToken
                | ApiKey::ExpireDelegationToken
        );
        if is_forwardable(api) && (self.one_in(4) || of_tokens && !self.one_in(6)) {
            let user = self.pick(&["alice", "bob", "carol", "ANONYMOUS"]);
            step.user = Some(KStr::from(user));
        }
        if self.one_in(40) {
            step.damage = Some(self.damage(api));
        }
        vec![step]
    }

    fn step(&mut self, mut request: AnyRequest) -> Step {
        let (oldest, newest) = self.versions.get(&request.api_key()).copied().unwrap_or((0, 0));
        let version = if self.one_in(2) {
            newest
        } else {
            oldest + self.prng.below((newest - oldest + 1).unsigned_abs().into()) as i16
        };
        if let AnyRequest::AlterPartition(it) = &mut request {
            topics::fit_isr(it, version);
        }
        Step { request, version, user: None, damage: None, places: false }
    }

    fn newest(&self, api: ApiKey) -> i16 {
        self.versions.get(&api).map_or(0, |it| it.1)
    }

    fn damage(&mut self, api: ApiKey) -> ByteMutation {
        // For some APIs only truncate. There, a changed byte could produce a valid request whose result is random.
        let may_change = !matches!(
            api,
            ApiKey::CreateTopics
                | ApiKey::CreatePartitions
                | ApiKey::UpdateFeatures
                | ApiKey::IncrementalAlterConfigs
                | ApiKey::AllocateProducerIds
                | ApiKey::BrokerHeartbeat
                | ApiKey::BrokerRegistration
                | ApiKey::ApiVersions
                // A changed topic id would still contain part of this side's own id.
                | ApiKey::AlterPartition
                | ApiKey::AssignReplicasToDirs
                | ApiKey::DeleteTopics
                // A changed address could become a host name, which Kafka would resolve.
                | ApiKey::AlterClientQuotas
        );
        match self.prng.below(2) {
            0 if may_change => {
                ByteMutation::Change(self.prng.below(40), self.prng.below(128) as u8)
            }
            _ => ByteMutation::Cut(1 + self.prng.below(12)),
        }
    }
}

impl Step {
    /// A step without user or damage, in the newest version that both sides support.
    pub fn plain(request: AnyRequest, versions: &Versions) -> Step {
        let version = versions.get(&request.api_key()).map_or(0, |it| it.1);
        Step { request, version, user: None, damage: None, places: false }
    }

    /// The API and version of the frame. For a request with a user that is Envelope.
    pub fn outer_api(&self) -> (ApiKey, i16) {
        match self.user {
            None => (self.request.api_key(), self.version),
            Some(_) => (ApiKey::Envelope, 0),
        }
    }

    /// Encodes header and body. If the version cannot encode the request, another one is used.
    pub fn frame(&mut self, versions: &Versions) -> Result<Bytes, WireError> {
        let range = versions.get(&self.request.api_key()).copied();
        let (oldest, newest) = range.unwrap_or((self.version, self.version));
        let others = (self.version + 1..=newest).chain((oldest..self.version).rev());
        let mut frame = encode(&self.request, self.version);
        for version in others {
            if frame.is_ok() {
                break;
            }
            self.version = version;
            frame = encode(&self.request, version);
        }
        let frame = frame?;
        let frame = match &self.user {
            None => frame,
            Some(name) => encode(&envelope(frame, name)?, 0)?,
        };
        Ok(self.damage.map_or(frame.clone(), |it| it.apply(&frame)))
    }
}

fn encode(request: &AnyRequest, version: i16) -> Result<Bytes, WireError> {
    let client_id = Some(KStr::from("differential"));
    quorate_protocol::header::encode_request(request, version, CORRELATION_ID, client_id)
}

fn envelope(frame: Bytes, name: &KStr) -> Result<AnyRequest, WireError> {
    let principal =
        Principal { kind: KStr::from("User"), name: name.clone(), token_authenticated: false };
    Ok(AnyRequest::Envelope(EnvelopeRequest {
        request_data: frame,
        request_principal: Some(principal.encode()?),
        client_host_address: Bytes::from_static(&[10, 0, 0, 9]),
        ..Default::default()
    }))
}

impl ByteMutation {
    fn apply(self, frame: &Bytes) -> Bytes {
        // Keep API, version and correlation id, which every request needs.
        const KEPT: usize = 8;
        let mut bytes = frame.to_vec();
        match self {
            ByteMutation::Cut(count) => {
                let left = bytes.len().saturating_sub(count as usize).max(KEPT);
                bytes.truncate(left);
            }
            ByteMutation::Change(from_end, byte) => {
                let at = bytes.len().saturating_sub(1 + from_end as usize).max(KEPT);
                if let Some(place) = bytes.get_mut(at) {
                    *place = byte;
                }
            }
        }
        Bytes::from(bytes)
    }
}
