//! One connection to a broker or controller, without its socket.
//!
//! A [`Session`] gets bytes and the time. It returns bytes to send, responses, and the time when a response is due. It
//! negotiates versions, authenticates, and authenticates again before the server ends the login (KIP-368).
//! [`crate::Connection`] and `AsyncConnection` only move the bytes.

mod client_handshake;

use crate::{ClientError, Options};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_protocol::header::{decode_response_body, decode_response_header, encode_request};
use quorate_protocol::messages::ApiVersionsResponse;
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ErrorCode, KStr};
use quorate_security::outgoing::ClientSecurity;
use quorate_security::sasl::{Login, Mechanism};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The timeout for a DNS lookup, for a TLS handshake, and for each response until the login is done. A slower server
/// counts as unavailable, so that the next address can be tried.
pub(crate) const GREETING_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts a login: [`ClientSecurity::begin_login`], or [`ClientSecurity::begin_login_now`] for threads that must not
/// wait for a token or a ticket. The second argument is the server's host.
pub type BeginLogin = fn(&ClientSecurity, &str) -> Result<Option<(Login, Vec<u8>)>, String>;

/// Counts the traffic of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Traffic {
    /// Requests sent.
    pub requests: u64,
    /// Responses received.
    pub responses: u64,
    /// Bytes sent, without TLS.
    pub bytes_out: u64,
    /// Bytes received, without TLS.
    pub bytes_in: u64,
}

/// The state of one connection.
pub struct Session {
    address: String,
    options: Options,
    begin_login: BeginLogin,
    stage: Stage,
    next_correlation_id: i32,
    /// Requests without a response, oldest first. Kafka responds in order.
    in_flight: VecDeque<Request>,
    /// Requests that wait until the login is renewed.
    held: VecDeque<(Request, Bytes)>,
    responses: VecDeque<(Request, Bytes)>,
    outgoing: BytesMut,
    received: BytesMut,
    api_versions: ApiVersionsResponse,
    ranges: BTreeMap<i16, (i16, i16)>,
    /// When to authenticate again: some time before the server closes the connection.
    login_ends: Option<Instant>,
    response_due: Option<Instant>,
    traffic: Traffic,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
}

/// What the session waits for.
enum Stage {
    /// The server's versions. They are requested again after the login, because before it the server need not list all.
    Versions {
        is_authenticated: bool,
    },
    Handshake(Mechanism),
    Authentication(Mechanism, Login),
    /// Requests of the caller.
    Ready,
}

impl Session {
    /// Starts a session on a new connection to `address`. It can be used when [`Session::is_ready`].
    pub fn new(
        address: &str,
        options: Options,
        begin_login: BeginLogin,
        now: Instant,
    ) -> Result<Session, ClientError> {
        let mut session = Session {
            address: address.to_owned(),
            options,
            begin_login,
            stage: Stage::Versions { is_authenticated: false },
            next_correlation_id: 0,
            in_flight: VecDeque::new(),
            held: VecDeque::new(),
            responses: VecDeque::new(),
            outgoing: BytesMut::new(),
            received: BytesMut::new(),
            api_versions: ApiVersionsResponse::default(),
            ranges: BTreeMap::new(),
            login_ends: None,
            response_due: None,
            traffic: Traffic::default(),
        };
        session.request_versions(client_handshake::API_VERSIONS_VERSION, now)?;
        Ok(session)
    }

    /// The address passed to [`Session::new`].
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The options passed to [`Session::new`].
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Sets the timeout for responses, from the next request on.
    pub fn set_request_timeout(&mut self, timeout: Duration) {
        self.options.request_timeout = timeout;
    }

    /// The server's APIs and features.
    pub fn api_versions(&self) -> &ApiVersionsResponse {
        &self.api_versions
    }

    /// Whether versions are negotiated and the login is done.
    pub fn is_ready(&self) -> bool {
        matches!(self.stage, Stage::Ready)
    }

    /// Whether the server has reported its versions.
    pub fn has_versions(&self) -> bool {
        !self.ranges.is_empty()
    }

    /// Whether the next bytes may need the hashing of a login, which takes milliseconds.
    pub fn is_authenticating(&self) -> bool {
        matches!(self.stage, Stage::Authentication(..))
    }

    /// Number of bytes and messages so far.
    pub fn traffic(&self) -> Traffic {
        self.traffic
    }

    /// The newest version of an API that both sides know.
    pub fn version_for(&self, api: ApiKey) -> Option<i16> {
        let (min, max) = *self.ranges.get(&api.id())?;
        let local = api.versions();
        let newest = max.min(*local.end());
        (newest >= min.max(*local.start())).then_some(newest)
    }

    /// Number of the caller's requests whose response was not taken yet.
    pub fn pending(&self) -> usize {
        let sent = if self.is_ready() { self.in_flight.len() } else { 0 };
        sent + self.held.len() + self.responses.len()
    }

    /// Whether nothing was sent or received since the last response was taken.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.pending() == 0 && self.received.is_empty()
    }

    /// Sends a request at the newest common version, or at the given one.
    pub fn send(
        &mut self,
        request: &AnyRequest,
        version: Option<i16>,
        now: Instant,
    ) -> Result<(), ClientError> {
        let (request, frame) = self.encode(request, version)?;
        if self.in_flight.is_empty() && self.login_ends.is_some_and(|it| it <= now) {
            self.log_in(now)?;
        }
        if self.is_ready() {
            self.write(request, &frame, now);
        } else {
            self.held.push_back((request, frame));
        }
        Ok(())
    }

    /// Sends raw header and body, for tests with invalid requests. Take the response with [`Session::take_frame`];
    /// `api` is for error messages only.
    pub fn send_raw(&mut self, api: ApiKey, request: &[u8], now: Instant) {
        self.write(Request { correlation_id: 0, api, version: 0 }, request, now);
    }

    /// Bytes for the server.
    pub fn take_outgoing(&mut self) -> Bytes {
        self.outgoing.split().freeze()
    }

    /// Handles bytes from the server. After an error the connection cannot be used any more.
    pub fn receive(&mut self, bytes: &[u8], now: Instant) -> Result<(), ClientError> {
        self.traffic.bytes_in += bytes.len() as u64;
        // The buffer grows with the received bytes, not with the announced length.
        self.received.extend_from_slice(bytes);
        while let Some(frame) = self.next_frame()? {
            let Some(request) = self.in_flight.pop_front() else {
                let why = format!("{} sent a response without a request", self.address);
                return Err(ClientError::Unexpected(why));
            };
            self.traffic.responses += 1;
            self.response_due = None;
            if !self.in_flight.is_empty() {
                self.expect_response(now);
            }
            if self.is_ready() {
                self.responses.push_back((request, frame));
            } else {
                let response = self.decode(request, frame)?;
                self.greet(request, response, now)?;
            }
        }
        Ok(())
    }

    /// The response to the oldest request.
    pub fn take_response(&mut self) -> Option<Result<AnyResponse, ClientError>> {
        let (request, frame) = self.responses.pop_front()?;
        Some(self.decode(request, frame))
    }

    /// Raw header and body of the response to the oldest request.
    pub fn take_frame(&mut self) -> Option<Bytes> {
        self.responses.pop_front().map(|(_, frame)| frame)
    }

    /// When the next response is due. If it has not arrived by then, the connection fails with
    /// [`Session::timeout_error`].
    pub fn next_timeout(&self) -> Option<Instant> {
        self.response_due
    }

    /// The API of the response that is due next.
    pub fn awaited(&self) -> Option<ApiKey> {
        self.in_flight.front().map(|it| it.api)
    }

    /// The error for a response that did not come in time.
    pub fn timeout_error(&self) -> ClientError {
        let api = self.awaited().unwrap_or(ApiKey::ApiVersions);
        ClientError::Timeout { address: self.address.clone(), api, timeout: self.patience() }
    }

    fn patience(&self) -> Duration {
        match self.stage {
            Stage::Ready => self.options.request_timeout,
            _ => self.options.request_timeout.min(GREETING_TIMEOUT),
        }
    }

    /// The next response is due one timeout from `now`.
    pub(crate) fn expect_response(&mut self, now: Instant) {
        self.response_due = now.checked_add(self.patience());
    }

    fn encode(
        &mut self,
        request: &AnyRequest,
        version: Option<i16>,
    ) -> Result<(Request, Bytes), ClientError> {
        let api = request.api_key();
        let version = version
            .or_else(|| self.version_for(api))
            .ok_or_else(|| ClientError::Unsupported { address: self.address.clone(), api })?;
        let correlation_id = self.next_correlation_id;
        let client_id = Some(KStr::from(self.options.client_id.as_str()));
        let frame = encode_request(request, version, correlation_id, client_id)
            .map_err(|source| ClientError::NotInVersion { api, version, source })?;
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1);
        Ok((Request { correlation_id, api, version }, frame))
    }

    fn write(&mut self, request: Request, frame: &[u8], now: Instant) {
        self.outgoing.reserve(frame.len() + 4);
        // Requests of this client are far smaller than the two GiB that a frame can hold.
        self.outgoing.put_u32(frame.len() as u32);
        self.outgoing.put_slice(frame);
        self.traffic.requests += 1;
        self.traffic.bytes_out += frame.len() as u64 + 4;
        if self.in_flight.is_empty() {
            self.expect_response(now);
        }
        self.in_flight.push_back(request);
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>, ClientError> {
        let Some(&prefix) = self.received.first_chunk::<4>() else { return Ok(None) };
        let length = i32::from_be_bytes(prefix);
        let limit = self.options.response_max_bytes;
        let size = usize::try_from(length).ok().filter(|size| (4..=limit).contains(size));
        let size =
            size.ok_or_else(|| ClientError::FrameLength { address: self.address.clone(), length })?;
        if self.received.len() - prefix.len() < size {
            return Ok(None);
        }
        self.received.advance(prefix.len());
        let frame = self.received.split_to(size).freeze();
        if self.received.is_empty() {
            // An idle connection does not keep the memory of its largest response.
            self.received = BytesMut::new();
        }
        Ok(Some(frame))
    }

    fn decode(&self, request: Request, frame: Bytes) -> Result<AnyResponse, ClientError> {
        let Request { correlation_id, api, version } = request;
        let wire = |source| ClientError::Wire { api, version, source };
        let (got, body) = decode_response_header(api, version, frame).map_err(wire)?;
        if got != correlation_id {
            let address = self.address.clone();
            return Err(ClientError::Correlation { address, expected: correlation_id, got });
        }
        // A server that does not know the requested version responds to ApiVersions at version 0.
        let unsupported = ErrorCode::UnsupportedVersion.code().to_be_bytes();
        let version =
            if api == ApiKey::ApiVersions && body.starts_with(&unsupported) { 0 } else { version };
        decode_response_body(api, version, body).map_err(wire)
    }
}
