//! Normalizes responses and records, so that only real differences remain.

use crate::accepted::Accepted;
use crate::generate::Step;
use crate::rules::Rules;
use bytes::Bytes;
use quorate_base::Uuid;
use quorate_protocol::header::decode_response_header;
use quorate_protocol::{AnyResponse, ApiKey, MetadataRecord};
use std::collections::BTreeMap;

/// The outcome of a request.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The connection was closed.
    Closed,
    /// There was no response before the timeout.
    Nothing,
    /// An Envelope response without an inner response, with this error code.
    Refused(i16),
    /// A valid response.
    Response {
        /// Its body.
        response: Box<AnyResponse>,
        /// Whether encoding it again produces the same bytes.
        canonical: bool,
    },
    /// Bytes that cannot be decoded.
    Garbage(String),
}

impl Answer {
    /// Decodes the response to a step.
    pub fn decode(step: &Step, frame: Bytes) -> Answer {
        let (api, version) = step.outer_api();
        match decode(api, version, frame) {
            Ok(Answer::Response { response, .. }) if api == ApiKey::Envelope => match *response {
                AnyResponse::Envelope(envelope) => match envelope.response_data {
                    Some(data) => decode(step.request.api_key(), step.version, data)
                        .unwrap_or_else(Answer::Garbage),
                    None => Answer::Refused(envelope.error_code),
                },
                other => Answer::Garbage(format!("{:?} for an envelope", other.api_key())),
            },
            Ok(answer) => answer,
            Err(why) => Answer::Garbage(why),
        }
    }

    /// The response, if there is one.
    pub fn response(&self) -> Option<&AnyResponse> {
        match self {
            Answer::Response { response, .. } => Some(response),
            _ => None,
        }
    }

    /// The response for changes, if there is one.
    pub fn response_mut(&mut self) -> Option<&mut AnyResponse> {
        match self {
            Answer::Response { response, .. } => Some(response),
            _ => None,
        }
    }

    /// The normalized text. It is the same for responses without real differences.
    pub fn shown(&self, names: &IdMapping, rules: &Rules, accepted: Option<&Accepted>) -> String {
        match self {
            Answer::Response { response, canonical } => {
                let mut response = response.clone();
                if let Some(accepted) = accepted {
                    accepted.remove_accepted(&mut response);
                }
                rules.normalize(&mut response, names);
                let odd = if *canonical { "" } else { "not canonical: " };
                let text = format!("{odd}{response:?}");
                if is_of_quorum(response.api_key()) {
                    names.translate_leader(&text)
                } else {
                    names.translate(&text)
                }
            }
            other => format!("{other:?}"),
        }
    }
}

/// Whether controllers use this API among themselves.
pub fn is_of_quorum(api: ApiKey) -> bool {
    use ApiKey as A;
    matches!(
        api,
        A::DescribeQuorum
            | A::Vote
            | A::BeginQuorumEpoch
            | A::EndQuorumEpoch
            | A::Fetch
            | A::FetchSnapshot
            | A::UpdateRaftVoter
    )
}

fn decode(api: ApiKey, version: i16, frame: Bytes) -> Result<Answer, String> {
    let (_, body) = decode_response_header(api, version, frame).map_err(|e| e.to_string())?;
    // If a server does not support the requested version of ApiVersions, it responds in version 0.
    let version =
        if api == ApiKey::ApiVersions && body.starts_with(&[0, 35]) { 0 } else { version };
    let response = AnyResponse::decode(api, version, body.clone()).map_err(|e| e.to_string())?;
    let again = quorate_protocol::header::encode_response(&response, version, 0);
    let canonical = again.is_ok_and(|it| it.ends_with(&body));
    Ok(Answer::Response { response: Box::new(response), canonical })
}

/// Maps the ids of one side to names that are the same on both sides.
#[derive(Debug)]
pub struct IdMapping {
    port: u16,
    directory: String,
    /// The epoch of the quorum.
    leader_epoch: i32,
    /// Broker epochs are log offsets. An epoch that belongs to no registration is shown relative to this offset.
    pub first_offset: i64,
    registrations: BTreeMap<i64, i64>,
    known: BTreeMap<String, String>,
    topics_made: BTreeMap<String, u32>,
    tokens_made: u32,
}

impl IdMapping {
    /// An empty mapping for a controller with this port, directory and quorum epoch.
    pub fn new(port: u16, directory: String, leader_epoch: i32) -> IdMapping {
        IdMapping {
            port,
            directory,
            leader_epoch,
            first_offset: 0,
            registrations: BTreeMap::new(),
            known: BTreeMap::new(),
            topics_made: BTreeMap::new(),
            tokens_made: 0,
        }
    }

    /// Forgets everything, and counts broker epochs from `first_offset`.
    pub fn begin(&mut self, first_offset: i64) {
        let directory = std::mem::take(&mut self.directory);
        *self =
            IdMapping { first_offset, ..IdMapping::new(self.port, directory, self.leader_epoch) };
    }

    /// Adds the ids in a record.
    pub fn learn(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::Topic(it) => {
                let count = self.topics_made.entry(it.name.to_string()).or_default();
                *count += 1;
                self.known.insert(it.topic_id.to_string(), format!("(id {} {count})", it.name));
            }
            MetadataRecord::RegisterBroker(it) => {
                let next = self.registrations.len() as i64;
                self.registrations.entry(it.broker_epoch).or_insert(next);
            }
            MetadataRecord::AccessControlEntry(it) => {
                let mut acl = it.clone();
                acl.id = Uuid::ZERO;
                self.known.insert(it.id.to_string(), format!("(id of {acl:?})"));
            }
            MetadataRecord::DelegationToken(it)
                if !self.known.contains_key(it.token_id.as_str()) =>
            {
                self.tokens_made += 1;
                self.known.insert(it.token_id.to_string(), format!("(token {})", self.tokens_made));
            }
            _ => {}
        }
    }

    /// Whether a record has created a topic with this id.
    pub fn is_topic(&self, id: Uuid) -> bool {
        self.known.contains_key(&id.to_string())
    }

    /// Replaces every known id in the text with its name.
    pub fn translate(&self, text: &str) -> String {
        let mut text = text.replace(&format!("port: {}", self.port), "port: (own)");
        text = text.replace(&format!("127.0.0.1:{}", self.port), "127.0.0.1:(own)");
        text = text.replace(&self.directory, "(directory)");
        for (id, name) in &self.known {
            if text.contains(id.as_str()) {
                text = text.replace(id.as_str(), name);
            }
        }
        text
    }

    /// Like [`IdMapping::translate`], for responses of the quorum, which contain the current leader epoch.
    pub fn translate_leader(&self, text: &str) -> String {
        let epoch = format!("leader_epoch: {}", self.leader_epoch);
        self.translate(text).replace(&epoch, "leader_epoch: (now)")
    }

    /// The number of the registration with this broker epoch. The epochs themselves can differ, because one side may
    /// have written more records between registrations.
    pub fn epoch(&self, epoch: i64) -> i64 {
        if let Some(number) = self.registrations.get(&epoch) {
            return *number;
        }
        if epoch >= 0 { epoch - self.first_offset } else { epoch }
    }
}

/// The normalized text of a record.
pub fn shown_record(
    record: &MetadataRecord,
    version: i16,
    names: &IdMapping,
    places: bool,
) -> String {
    use MetadataRecord as M;
    let mut record = record.clone();
    match &mut record {
        M::RegisterBroker(it) => it.broker_epoch = names.epoch(it.broker_epoch),
        M::UnregisterBroker(it) => it.broker_epoch = names.epoch(it.broker_epoch),
        M::BrokerRegistrationChange(it) => it.broker_epoch = names.epoch(it.broker_epoch),
        M::FenceBroker(it) => it.epoch = names.epoch(it.epoch),
        M::UnfenceBroker(it) => it.epoch = names.epoch(it.epoch),
        M::ProducerIds(it) => it.broker_epoch = names.epoch(it.broker_epoch),
        M::DelegationToken(it) => {
            it.max_timestamp -= it.issue_timestamp;
            // Depends on the time of the renewal.
            it.expiration_timestamp = 0;
            it.issue_timestamp = 0;
        }
        M::AccessControlEntry(it) => it.id = Uuid::ZERO,
        M::Partition(it) if places => {
            it.replicas.sort_unstable();
            let count = it.replicas.len() as i32;
            it.replicas = (0..count).collect();
            // Kafka also chooses brokers that are shutting down, and does not add them to the ISR.
            it.isr.clear();
            it.directories = vec![Uuid::ZERO; it.directories.len()];
            it.leader = 0;
        }
        _ => {}
    }
    names.translate(&format!("v{version} {record:?}"))
}
