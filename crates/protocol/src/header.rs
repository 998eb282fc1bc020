//! Request and response headers. The API version determines the header version.

use crate::messages::{RequestHeader, ResponseHeader};
use crate::wire::{Message, Reader, WireError, Writer};
use crate::{AnyRequest, AnyResponse, ApiKey};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Why a frame is not a request that can get a regular response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RequestError {
    /// Not even the header can be read: the connection must be closed.
    #[error("malformed request header: {0}")]
    Header(WireError),
    /// Kafka has no such API key.
    #[error("unknown API key {0}")]
    UnknownApi(i16),
}

/// A request up to its body.
#[derive(Clone, Debug, PartialEq)]
pub struct RequestFrame {
    /// The API.
    pub api: ApiKey,
    /// The version of the body; it may be unknown to this release.
    pub version: i16,
    /// The response repeats it.
    pub correlation_id: i32,
    /// The name that the client gives itself.
    pub client_id: Option<crate::KStr>,
    /// The body, not yet decoded.
    pub body: Bytes,
}

impl RequestFrame {
    /// Splits a frame (without its length prefix) into header and body.
    ///
    /// The header's version follows from the API and its version. An ApiVersions request of a version newer than
    /// Quorate's still has a readable header. Its response is UNSUPPORTED_VERSION at version 0.
    pub fn decode(frame: Bytes) -> Result<RequestFrame, RequestError> {
        let mut peek = Reader::new(frame.clone());
        let key = peek.i16().map_err(RequestError::Header)?;
        let version = peek.i16().map_err(RequestError::Header)?;
        let api = ApiKey::from_i16(key).ok_or(RequestError::UnknownApi(key))?;
        let mut r = Reader::new(frame).with_elements_at_most(HEADER_ELEMENTS_MAX);
        let header = RequestHeader::decode(&mut r, api.request_header_version(version))
            .map_err(RequestError::Header)?;
        Ok(RequestFrame {
            api,
            version,
            correlation_id: header.correlation_id,
            client_id: header.client_id,
            body: r.rest(),
        })
    }

    /// The body, decoded.
    pub fn decode_body(&self) -> Result<AnyRequest, WireError> {
        let body = Reader::new(self.body.clone()).with_elements_at_most(elements_max(self.api));
        AnyRequest::decode(self.api, self.version, body)
    }

    /// The body, decoded, and the memory that it uses in addition to the frame. Fails with
    /// [`WireError::TooMuchMemory`] before it uses more than `memory_max` bytes: an element of one byte can take a
    /// hundred in memory.
    pub fn decode_body_within(&self, memory_max: usize) -> Result<(AnyRequest, usize), WireError> {
        let left = Arc::new(AtomicUsize::new(memory_max));
        let body = Reader::new(self.body.clone())
            .with_elements_at_most(elements_max(self.api))
            .with_memory_at_most(left.clone());
        let request = AnyRequest::decode(self.api, self.version, body)?;
        Ok((request, memory_max - left.load(Relaxed)))
    }
}

/// How many tagged fields a header may have. No client sends more than a few.
pub(crate) const HEADER_ELEMENTS_MAX: usize = 100;

/// How many elements the arrays of a request may have together. A user's request changes at most 10,000 things. A
/// broker may report on each of its partitions.
fn elements_max(api: ApiKey) -> usize {
    match api {
        ApiKey::AlterPartition | ApiKey::AssignReplicasToDirs => 4_000_000,
        // These need no login, and have no arrays.
        ApiKey::ApiVersions | ApiKey::SaslAuthenticate => HEADER_ELEMENTS_MAX,
        _ => 250_000,
    }
}

/// Header and body of a request, without length prefix.
pub fn encode_request(
    request: &AnyRequest,
    version: i16,
    correlation_id: i32,
    client_id: Option<crate::KStr>,
) -> Result<Bytes, WireError> {
    let mut w = Writer::new();
    let api = request.api_key();
    let header = RequestHeader {
        request_api_key: api.id(),
        request_api_version: version,
        correlation_id,
        client_id,
        ..Default::default()
    };
    header.encode(&mut w, api.request_header_version(version))?;
    request.write(&mut w, version)?;
    Ok(w.into_bytes())
}

/// Header and body of a response as chunks for a vectored write, without length prefix.
pub fn encode_response_chunks(
    response: &AnyResponse,
    version: i16,
    correlation_id: i32,
) -> Result<Vec<Bytes>, WireError> {
    write_response(response, version, correlation_id).map(Writer::into_chunks)
}

/// Header and body of a response, without length prefix.
pub fn encode_response(
    response: &AnyResponse,
    version: i16,
    correlation_id: i32,
) -> Result<Bytes, WireError> {
    write_response(response, version, correlation_id).map(Writer::into_bytes)
}

fn write_response(
    response: &AnyResponse,
    version: i16,
    correlation_id: i32,
) -> Result<Writer, WireError> {
    let mut w = Writer::new();
    let header = ResponseHeader { correlation_id, ..Default::default() };
    header.encode(&mut w, response.api_key().response_header_version(version))?;
    response.write(&mut w, version)?;
    Ok(w)
}

/// Splits a response frame (without its length prefix) into correlation id and body.
pub fn decode_response_header(
    api: ApiKey,
    version: i16,
    frame: Bytes,
) -> Result<(i32, Bytes), WireError> {
    let mut r = Reader::new(frame).with_elements_at_most(HEADER_ELEMENTS_MAX);
    let header = ResponseHeader::decode(&mut r, api.response_header_version(version))?;
    Ok((header.correlation_id, r.rest()))
}

/// Decodes a response frame (without its length prefix) into correlation id and body.
pub fn decode_response(
    api: ApiKey,
    version: i16,
    frame: Bytes,
) -> Result<(i32, AnyResponse), WireError> {
    let (correlation_id, body) = decode_response_header(api, version, frame)?;
    Ok((correlation_id, decode_response_body(api, version, body)?))
}

/// Decodes the body of a response. It is refused if it has more elements than any server sends, because the peer may
/// have sent it to fill this process's memory.
pub fn decode_response_body(
    api: ApiKey,
    version: i16,
    body: Bytes,
) -> Result<AnyResponse, WireError> {
    let body = Reader::new(body).with_elements_at_most(response_elements_max(api));
    AnyResponse::decode(api, version, body)
}

/// How many elements the arrays of a response may have together. Responses between controllers contain little except the
/// bytes of the log. Other responses describe whole clusters to tools.
fn response_elements_max(api: ApiKey) -> usize {
    match api {
        ApiKey::ApiVersions
        | ApiKey::Vote
        | ApiKey::BeginQuorumEpoch
        | ApiKey::EndQuorumEpoch
        | ApiKey::FetchSnapshot
        | ApiKey::AddRaftVoter
        | ApiKey::RemoveRaftVoter
        | ApiKey::UpdateRaftVoter
        | ApiKey::BrokerRegistration
        | ApiKey::ControllerRegistration
        | ApiKey::BrokerHeartbeat
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate => 10_000,
        // One element for each partition, and one for each node that follows the log.
        ApiKey::Fetch | ApiKey::DescribeQuorum => 100_000,
        _ => 20_000_000,
    }
}
