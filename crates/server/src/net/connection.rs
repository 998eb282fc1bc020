//! One client connection. It handles one request at a time, responds in order, and closes at the first malformed
//! byte.

mod budgets;
mod ended;
mod handshake;
mod parsed;

pub use ended::CloseReason;

use super::ConnectionContext;
use super::authentication::{AuthFailure, Authentication};
use super::broker_watch::WatchedBroker;
use super::crowd::{Owner, Place};
use super::envelope;
use super::frame::{FrameError, FrameMemory, FrameReader, write_frame_in_time};
use super::host_names;
use super::logins::{LOGIN_TIMEOUT, Login};
use super::responses::Share;
use super::rounds::{Queue, take_turn};
use crate::audit::PendingEntry;
use crate::driver::queue::Reply;
use crate::telemetry::since_start;
use budgets::account;
use bytes::Bytes;
use handshake::{Begun, Stream, begin};
use parsed::{ParsedFrame, parse};
use quorate_base::NodeId;
use quorate_controller::{Client, decide::api_versions::unsupported_api_versions};
use quorate_controller::{Principal, RequestContext, listed_bytes};
use quorate_metadata::Str;
use quorate_node::Event;
use quorate_protocol::header::{RequestFrame, encode_response_chunks};
use quorate_protocol::messages::{
    EnvelopeRequest, SaslAuthenticateRequest, SaslAuthenticateResponse,
};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode};
use quorate_security::sasl::Mechanism;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// Serves a connection until it ends. `place` records whether the connection is waiting for a request.
pub async fn serve(
    context: Arc<ConnectionContext>,
    stream: TcpStream,
    from: SocketAddr,
    listener: Str,
    place: Option<Place>,
) {
    let deadline = Instant::now() + LOGIN_TIMEOUT;
    // Each phase has its own future (boxed), so an idle connection takes little memory, and the memory of the login
    // is freed after it.
    let ended = match timeout_at(deadline, stream.peek(&mut [0])).await {
        Ok(Ok(_)) => match Box::pin(begin(&context, stream, from, &listener, deadline)).await {
            Ok(begun) => {
                let (context, listener) = (context.clone(), listener.clone());
                Box::pin(handle_connection(context, begun, from, listener, place)).await
            }
            Err(ended) => ended,
        },
        Ok(Err(error)) => FrameError::Io(error).into(),
        Err(_) => CloseReason::NoRequest,
    };
    ended.report(&context, from, &listener);
}

async fn handle_connection(
    context: Arc<ConnectionContext>,
    begun: Begun,
    from: SocketAddr,
    listener: Str,
    place: Option<Place>,
) -> CloseReason {
    let Begun { stream, authentication, login } = begun;
    let limit = context.limits.request_max_bytes;
    let limit = authentication.frame_limit().map_or(limit, |it| it.min(limit));
    let account = account(&context, from, authentication.principal());
    let mut connection = Connection {
        reader: FrameReader::new(limit).bounded(
            context.arriving.clone(),
            context.limits.request_arrival_max,
            account,
        ),
        first_by: Some(Instant::now() + LOGIN_TIMEOUT),
        context,
        stream,
        from,
        listener,
        authentication,
        watched_broker: None,
        parsed: Vec::new(),
        uncounted: 0,
        share: None,
        place,
    };
    if connection.authentication.principal().is_none() {
        connection.reader.expect_login();
    }
    connection.count_for_principal();
    let queue = connection.queue(None);
    connection.stream.queue_reads(&queue);
    let ended = connection.run(login).await;
    if let (Some(brokers), Some(company)) =
        (&connection.context.brokers, connection.watched_broker.take())
        && ended.is_by_the_other_side()
    {
        brokers.on_disconnect(company);
    }
    ended
}

struct Connection {
    context: Arc<ConnectionContext>,
    stream: Box<dyn Stream>,
    reader: FrameReader,
    /// The deadline for the first request; `None` after it has arrived.
    first_by: Option<Instant>,
    from: SocketAddr,
    listener: Str,
    authentication: Authentication,
    /// The broker that uses this connection, if brokers are watched.
    watched_broker: Option<WatchedBroker>,
    /// The memory of the parsed request, in addition to its frame, until its response is encoded.
    parsed: Vec<FrameMemory>,
    /// The bytes of the current request that no budget counts yet. Its parts may be small only one by one.
    uncounted: usize,
    /// The memory of the current response.
    share: Option<Share>,
    place: Option<Place>,
}

impl Drop for Connection {
    /// The task is aborted if a new connection needs its place.
    fn drop(&mut self) {
        if let Some(failure) = self.authentication.take_failure() {
            CloseReason::Authentication(failure).report(&self.context, self.from, &self.listener);
        }
    }
}

impl Connection {
    async fn run(&mut self, mut login: Option<Login>) -> CloseReason {
        loop {
            if self.authentication.principal().is_some() {
                login = None;
            }
            let exchanged = match &login {
                None => self.exchange(None).await,
                Some(login) => tokio::select! {
                    biased;
                    exchanged = self.exchange(Some(login)) => exchanged,
                    () = login.expired() => Err(CloseReason::Authentication(
                        AuthFailure::unidentified("nobody for too long"),
                    )),
                },
            };
            if let Err(ended) = exchanged {
                let failure = self.authentication.take_failure();
                return failure.map_or(ended, CloseReason::Authentication);
            }
        }
    }

    /// Handles one request and sends its response.
    async fn exchange(&mut self, login: Option<&Login>) -> Result<(), CloseReason> {
        self.place.iter().for_each(|place| place.is_served(false));
        login.iter().for_each(|login| login.client_is_silent(true));
        let frame = or_idle(self.context.limits.max_idle, self.next_frame()).await??;
        login.iter().for_each(|login| login.client_is_silent(false));
        self.place.iter().for_each(|place| place.is_served(true));
        // Boxed, because thousands of connections wait for a request, but few for a response.
        Box::pin(self.respond(frame)).await
    }

    async fn respond(&mut self, frame: Bytes) -> Result<(), CloseReason> {
        let received = self.context.clock.time();
        if self.authentication.expects_bare_token() {
            return self.bare_token(frame).await;
        }
        self.uncounted = self.reader.memory().map_or(frame.len(), |_| 0);
        let frame = RequestFrame::decode(frame)?;
        self.authentication.allows(frame.api, received).map_err(CloseReason::NotAuthenticated)?;
        let queue = self.queue(frame.client_id.as_deref());
        self.stream.queue_reads(&queue);
        take_turn(&queue).await;
        let mut refused = None;
        let client = self.client();
        let body_bytes = frame.body.len();
        let large = &self.context.clone().large;
        let memory_max = self.free_for_parsing(body_bytes);
        let parse = || parse(&frame, memory_max());
        let chunks = match large.run(&client, body_bytes, parse).await? {
            ParsedFrame::UnknownApiVersions => {
                encode_response_chunks(&unsupported_api_versions().into(), 0, frame.correlation_id)
                    .map_err(|error| CloseReason::Answer { api: frame.api, version: 0, error })?
            }
            ParsedFrame::Request(request, memory) => {
                self.count_parsed(memory)?;
                self.context.telemetry.requests.api(frame.api).received(frame.version);
                let response = match *request {
                    ControllerRequest::SaslHandshake(request) => {
                        let agreed = self.authentication.handshake(&request, frame.version);
                        AnyResponse::SaslHandshake(agreed.map_err(CloseReason::Write)?)
                    }
                    ControllerRequest::SaslAuthenticate(request) => {
                        let (response, why) = Box::pin(self.authenticate(&request)).await?;
                        refused = why;
                        AnyResponse::SaslAuthenticate(response)
                    }
                    request => {
                        let beats = heartbeat(&request);
                        let response = self.answer(&frame, request).await?;
                        self.watch_broker(beats, &response);
                        if matches!(response, AnyResponse::Fetch(_)) {
                            take_turn(&queue).await;
                        }
                        response
                    }
                };
                let requests = &self.context.telemetry.requests;
                let (api, version, id) = (frame.api, frame.version, frame.correlation_id);
                let bytes = body_bytes.max(listed_bytes(&response));
                let encode = move || {
                    requests.answered(&response);
                    encode_response_chunks(&response, version, id)
                };
                let encoded = large.encode(&client, bytes, encode).await;
                // Until now, because a response may have an element for each one in the request.
                self.parsed.clear();
                encoded.map_err(|error| CloseReason::Answer { api, version, error })?
            }
        };
        if refused.is_some() {
            // The delay makes guessing passwords slow.
            tokio::time::sleep(self.authentication.failure_delay()).await;
        }
        self.count_response(chunks.iter().map(Bytes::len).sum())?;
        self.write(chunks).await?;
        if let Some(why) = refused {
            return Err(CloseReason::Authentication(why));
        }
        let now = self.context.clock.time();
        let total = &self.context.telemetry.requests.api(frame.api).total;
        total.record(since_start(now), now.since(received));
        Ok(())
    }

    /// The connections of one principal count together, whatever addresses they come from. The cluster's own nodes
    /// often share a principal, so only their addresses count.
    fn count_for_principal(&self) {
        let anonymous = Principal::anonymous();
        let principal = self.authentication.principal().filter(|it| **it != anonymous);
        let (Some(place), Some(principal)) = (&self.place, principal) else { return };
        let (members, address) = (&self.context.members, self.from.ip().to_canonical());
        let name = Str::from(principal.to_string().as_str());
        if !members.has(address) {
            place.belongs_to(Owner::Principal(name.clone()));
        }
        if !members.acts_for_cluster(principal, address) {
            place.belongs_to_user(&name);
        }
    }

    async fn next_frame(&mut self) -> Result<Bytes, CloseReason> {
        let next = self.reader.next(&mut self.stream);
        let frame = match self.first_by {
            Some(by) => timeout_at(by, next).await.map_err(|_| CloseReason::NoRequest)??,
            None => next.await?,
        };
        self.first_by = None;
        Ok(frame)
    }

    /// Records which broker uses this connection, if brokers are watched.
    fn watch_broker(&mut self, beats: Option<(NodeId, i64)>, response: &AnyResponse) {
        if let (Some(brokers), Some((broker, epoch))) = (&self.context.brokers, beats)
            && let AnyResponse::BrokerHeartbeat(response) = response
            && response.error_code == ErrorCode::None.code()
            && !response.is_fenced
            && brokers.is_enabled()
        {
            self.watched_broker = Some(brokers.on_heartbeat(broker, epoch));
        }
    }

    /// Handles a SASL token. Returns why the login was refused, if it was.
    async fn authenticate(
        &mut self,
        request: &SaslAuthenticateRequest,
    ) -> Result<(SaslAuthenticateResponse, Option<AuthFailure>), CloseReason> {
        let now = self.context.clock.time();
        let address = self.from.ip().to_canonical();
        let who = self.context.members.holder(address, self.authentication.principal());
        let authenticate = || self.authentication.authenticate(request, now);
        let taken = self.context.logins.compute(who, authenticate).await;
        let taken = taken.ok_or(CloseReason::Crowded)?;
        if let Some(principal) = self.authentication.principal() {
            self.reader.set_limit(self.context.limits.request_max_bytes);
            self.reader.set_account(account(&self.context, self.from, Some(principal)));
            self.count_for_principal();
        }
        Ok((taken.response, taken.refused))
    }

    /// Handles a token without a header, after a SaslHandshake of version 0.
    async fn bare_token(&mut self, frame: Bytes) -> Result<(), CloseReason> {
        let request = SaslAuthenticateRequest { auth_bytes: frame, ..Default::default() };
        let (response, refused) = self.authenticate(&request).await?;
        match refused {
            // This format has no error message, so the connection is just closed.
            Some(why) => {
                tokio::time::sleep(self.authentication.failure_delay()).await;
                Err(CloseReason::Authentication(why))
            }
            // GSSAPI ends with the client's token. An empty frame would be read as the next response.
            None if self.authentication.is_logged_in_by(Mechanism::Gssapi) => Ok(()),
            None => self.write(vec![response.auth_bytes]).await,
        }
    }

    async fn write(&mut self, chunks: Vec<Bytes>) -> Result<(), CloseReason> {
        let (limits, responses) = (&self.context.limits, &self.context.responses);
        let is_short = || responses.is_short();
        let written =
            write_frame_in_time(&mut self.stream, chunks, limits.response_reading_max, is_short)
                .await;
        self.share = None;
        written.map_err(|error| match error.kind() {
            io::ErrorKind::TimedOut => CloseReason::Unread,
            _ => CloseReason::Write(error),
        })
    }

    fn queue(&self, client_id: Option<&str>) -> Option<Queue> {
        let (from, principal) = (self.from.ip().to_canonical(), self.authentication.principal());
        self.context.rounds.queue(&self.context.members, from, principal, client_id)
    }

    /// Returns a function that says which client takes turns with others in the queue.
    fn client(&self) -> impl Fn() -> Client + use<> {
        let principal = self.authentication.principal().cloned();
        let address = self.from.ip().to_canonical();
        move || Client::new(principal.as_ref().unwrap_or(&Principal::anonymous()), address)
    }

    async fn answer(
        &mut self,
        frame: &RequestFrame,
        request: ControllerRequest,
    ) -> Result<AnyResponse, CloseReason> {
        let context = RequestContext {
            api_version: frame.version,
            principal: self
                .authentication
                .principal()
                .cloned()
                .unwrap_or_else(Principal::anonymous),
            scram: self.authentication.scram(),
            client_id: frame.client_id.as_deref().map(Str::from),
            client_address: self.from.ip().to_canonical(),
            listener: self.listener.clone(),
            forwarded: false,
            envelope_sender: None,
            unknown_hosts: Vec::new(),
            body_bytes: frame.body.len(),
            received_at: self.context.clock.time(),
        };
        match request {
            ControllerRequest::Envelope(request) => {
                Box::pin(self.unwrap(frame, &context, request)).await
            }
            request => self.ask(frame, context, request).await,
        }
    }

    async fn unwrap(
        &mut self,
        frame: &RequestFrame,
        context: &RequestContext,
        request: EnvelopeRequest,
    ) -> Result<AnyResponse, CloseReason> {
        let client = self.client();
        let bytes = frame.body.len();
        let large = &self.context.clone().large;
        let memory_max = self.free_for_parsing(bytes);
        let unwrap = || envelope::unwrap(&request, context, memory_max());
        let answered = match large.run(&client, bytes, unwrap).await {
            Ok(inner) => match self.ask_forwarded(inner).await {
                // After a close, the broker would repeat the request for a minute, and forward no other.
                Err(CloseReason::Frame(why @ FrameError::Memory)) => {
                    Err((ErrorCode::UnsupportedVersion, why.to_string()))
                }
                answered => Ok(answered?),
            },
            Err(refusal) => Err(refusal),
        };
        let response = match answered {
            Ok((frame, response)) => {
                let bytes = bytes.max(listed_bytes(&response));
                large.encode(&client, bytes, || envelope::wrap(&frame, &response)).await
            }
            Err((error, why)) => {
                let from = self.from;
                self.context
                    .rate_limited_log
                    .warn(format_args!("refused an envelope from {from}: {why}"));
                envelope::refusal(error)
            }
        };
        Ok(AnyResponse::Envelope(response))
    }

    /// Returns the frame of the request with its response.
    async fn ask_forwarded(
        &mut self,
        mut inner: envelope::ForwardedRequest,
    ) -> Result<(RequestFrame, AnyResponse), CloseReason> {
        self.context.members.check_sender(&mut inner.context);
        self.count_parsed(inner.memory)?;
        let response = self.ask(&inner.frame, inner.context, inner.request).await?;
        Ok((inner.frame, response))
    }

    /// Sends a request to the core thread. `frame` is the frame of the request itself, not of an envelope around it.
    async fn ask(
        &mut self,
        frame: &RequestFrame,
        mut context: RequestContext,
        request: ControllerRequest,
    ) -> Result<AnyResponse, CloseReason> {
        let bytes = frame.body.len();
        let (shared, client) = (self.context.clone(), self.client());
        if matches!(request, ControllerRequest::AlterClientQuotas(_))
            && let Some((names, rehearsal)) =
                Box::pin(shared.large.run(client, bytes, || host_names::dry_run(&request))).await
        {
            let rehearsed = Box::pin(self.request_core(context.clone(), rehearsal, bytes)).await?;
            let unknown = host_names::unknown(&self.context.names, names, &rehearsed.response);
            context.unknown_hosts = Box::pin(unknown).await;
        }
        let reader = self.context.members.reader(&request, &context);
        let noted = self.context.audit.begin(frame, &context, &request);
        self.count_parsed(noted.as_ref().map_or(0, |it| it.text_bytes()))?;
        let reply = match noted {
            Some(noted) if noted.needs_result() => {
                Box::pin(self.request_with_audit(noted, context, request, bytes)).await?
            }
            noted => {
                let reply = self.request_core(context, request, bytes).await?;
                if let Some(noted) = noted {
                    let now = self.context.clock.now();
                    self.context.audit.end(noted, Some(&reply), now.wall_ms).await;
                }
                reply
            }
        };
        let (response, share) = tokio::select! {
            biased;
            completed = shared.responses.complete(&shared.source, reader, reply) => completed?,
            // Otherwise the retries of a client would pile up in the queue for a slow disk.
            error = self.reader.watch_for_close(&mut self.stream) => return Err(error.into()),
        };
        // Counted before encoding, because many clients may request large responses at the same time.
        let size = listed_bytes(&response);
        let share = share.or_else(|| self.context.responses.take_now(reader, size));
        self.share = Some(share.ok_or(CloseReason::ResponseMemory(size))?);
        Ok(response)
    }

    /// Sends a request that may change something. The audit records its result even if the client disconnects first.
    async fn request_with_audit(
        &mut self,
        noted: Box<PendingEntry>,
        context: RequestContext,
        request: ControllerRequest,
        bytes: usize,
    ) -> Result<Reply, CloseReason> {
        let lane = self.context.members.lane(&request, &context, bytes);
        let asked = self.context.core.request(context, request, lane, self.memory()).await;
        let (token, answer) = asked.map_err(|_| CloseReason::Stopping)?;
        let context = self.context.clone();
        let event = (!noted.is_change()).then_some(Event::Withdrawn { token });
        let mut withdraw = TellOnDrop { context: &self.context, event };
        let noting = tokio::spawn(async move {
            let reply = answer.await.ok();
            context.audit.end(noted, reply.as_ref(), context.clock.now().wall_ms).await;
            reply
        });
        let reply = tokio::select! {
            reply = noting => reply,
            error = self.reader.watch_for_close(&mut self.stream) => return Err(error.into()),
        };
        withdraw.event = None;
        reply.ok().flatten().ok_or(CloseReason::Stopping)
    }

    /// Responds to a read, or sends the request to the core thread, and cancels it if the client disconnects before the
    /// response.
    async fn request_core(
        &mut self,
        context: RequestContext,
        request: ControllerRequest,
        bytes: usize,
    ) -> Result<Reply, CloseReason> {
        let (client, shared) = (self.client(), &self.context);
        let response = shared.reads.respond(&shared.large, client, &context, &request);
        let read = tokio::select! {
            // For a change, this is complete at once, and nothing is read ahead.
            biased;
            response = response => response,
            error = self.reader.watch_for_close(&mut self.stream) => return Err(error.into()),
        };
        if let Some(response) = read {
            let asks_for_leader = matches!(response, AnyResponse::DescribeCluster(_));
            if asks_for_leader && shared.telemetry.cannot_name_leader.load(Relaxed) {
                return Err(CloseReason::DiskHangs);
            }
            return Ok(Reply::of(response));
        }
        let lane = self.context.members.lane(&request, &context, bytes);
        let asked = self.context.core.request(context, request, lane, self.memory()).await;
        let (token, answer) = asked.map_err(|_| CloseReason::Stopping)?;
        let mut cancel =
            TellOnDrop { context: &self.context, event: Some(Event::Cancelled { token }) };
        let reply: Result<Reply, oneshot::error::RecvError> = tokio::select! {
            reply = answer => reply,
            error = self.reader.watch_for_close(&mut self.stream) => return Err(error.into()),
        };
        cancel.event = None;
        drop(cancel);
        reply.map_err(|_| CloseReason::Stopping)
    }
}

/// Tells the core thread that the client has left, however the wait for the response ends (disconnect, panic, canceled task).
struct TellOnDrop<'a> {
    context: &'a ConnectionContext,
    event: Option<Event>,
}

impl Drop for TellOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(event) = self.event.take() {
            self.context.core.tell(event);
        }
    }
}

async fn or_idle<T>(
    limit: Option<Duration>,
    work: impl Future<Output = T>,
) -> Result<T, CloseReason> {
    let idle = async {
        match limit {
            Some(limit) => tokio::time::sleep(limit).await,
            None => pending().await,
        }
    };
    tokio::select! {
        done = work => Ok(done),
        () = idle => Err(CloseReason::Idle),
    }
}

/// The id and epoch of the broker that sent this heartbeat; `None` for other requests.
fn heartbeat(request: &ControllerRequest) -> Option<(NodeId, i64)> {
    match request {
        ControllerRequest::BrokerHeartbeat(it) => Some((NodeId(it.broker_id), it.broker_epoch)),
        _ => None,
    }
}
