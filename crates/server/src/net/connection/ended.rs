//! Why connections close, for the log, metrics and the audit.

use crate::audit::FailedLogin;
use crate::net::ConnectionContext;
use crate::net::authentication::{AuthFailure, SSL};
use crate::net::frame::FrameError;
use quorate_protocol::header::RequestError;
use quorate_protocol::{ApiKey, WireError};
use std::io;
use std::net::SocketAddr;
use thiserror::Error;
use tokio_rustls::rustls;

/// Why a connection was closed. If the client closed it, nothing is logged.
#[derive(Debug, Error)]
pub enum CloseReason {
    /// A framing or socket error.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// An invalid request header.
    #[error(transparent)]
    Header(#[from] RequestError),
    /// A Kafka API that controllers do not serve.
    #[error("{0} is not served by controllers; brokers serve it")]
    NotServed(ApiKey),
    /// An unsupported version.
    #[error("{api} version {version} is not supported; supported are {} to {}",
        .api.versions().start(), .api.versions().end())]
    Version {
        api: ApiKey,
        /// The requested version.
        version: i16,
    },
    /// A malformed request body.
    #[error("{api} version {version} is malformed: {error}")]
    Body {
        api: ApiKey,
        version: i16,
        /// The decoding error.
        error: WireError,
    },
    /// The response cannot be encoded in the requested version. This is a bug in Quorate.
    #[error("the answer to {api} version {version} cannot be encoded: {error}")]
    Answer {
        api: ApiKey,
        version: i16,
        /// The encoding error.
        error: WireError,
    },
    /// Writing the response failed, or reading its records from disk.
    #[error("the answer could not be sent: {0}")]
    Write(io::Error),
    /// The client did not use TLS, or its certificate was rejected.
    #[error("the TLS handshake failed: {error}{}", of(.certificate.as_deref()))]
    Tls {
        /// The TLS error.
        error: io::Error,
        /// The subject of the rejected certificate, if that was the reason.
        certificate: Option<String>,
    },
    /// The login was refused, because too many other clients were logging in.
    #[error("too many clients log in at the same time; this one has to try again")]
    Crowded,
    /// The login failed.
    #[error("authentication failed: {0}")]
    Authentication(AuthFailure),
    /// A request that is not allowed before authentication, or after the session has expired.
    #[error("refused {0}")]
    NotAuthenticated(String),
    /// The client sent nothing for too long.
    #[error("idle for connections.max.idle.ms")]
    Idle,
    /// The client never sent a request.
    #[error("no request came")]
    NoRequest,
    /// The client did not read the response in time.
    #[error("the client did not read the response in time")]
    Unread,
    /// Unread responses of other clients use all memory for responses.
    #[error("no memory is left for a response of {0} bytes, because clients do not read theirs")]
    ResponseMemory(usize),
    /// A response without the leader would keep Kafka's admin client from asking another controller.
    #[error(
        "this controller waits for its disk, so it cannot tell who leads; the client has to ask another one"
    )]
    DiskHangs,
    /// The core thread did not respond, because the process is ending.
    #[error("shutting down")]
    Stopping,
}

impl CloseReason {
    /// Counts it, and writes what the log and the audit need.
    pub(super) fn report(&self, context: &ConnectionContext, from: SocketAddr, listener: &str) {
        let counts = &context.telemetry.connections;
        counts.ended.increment(self.reason());
        if self.is_parser_error() {
            counts.parser_errors.increment(self.reason());
        }
        if let Some(attempt) = self.attempt(from) {
            let now_ms = context.clock.now().wall_ms;
            context.audit.log_failed_login(&attempt, listener, &self.to_string(), now_ms);
        }
        if self.is_worth_a_line() {
            context
                .rate_limited_log
                .warn(format_args!("closed a connection from {from} on {listener}: {self}"));
        } else {
            tracing::debug!(%from, %listener, ended = %self, "connection ended");
        }
    }

    /// The value of the `reason` label in metrics.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            CloseReason::Frame(FrameError::Closed { .. }) => "closed",
            CloseReason::Frame(FrameError::Io(_)) | CloseReason::Write(_) => "broken",
            CloseReason::Frame(FrameError::Size { .. }) => "frame",
            CloseReason::Frame(FrameError::Memory) => "memory",
            CloseReason::Frame(FrameError::Slow) => "slow",
            CloseReason::Header(_) => "header",
            CloseReason::NotServed(_) => "not_served",
            CloseReason::Version { .. } => "version",
            CloseReason::Body { .. } => "body",
            CloseReason::Answer { .. } => "answer",
            CloseReason::Tls { .. } => "tls",
            CloseReason::Crowded => "crowded",
            CloseReason::Authentication(_) => "authentication",
            CloseReason::NotAuthenticated(_) => "not_authenticated",
            CloseReason::Idle => "idle",
            CloseReason::NoRequest => "silent",
            CloseReason::Unread => "unread",
            CloseReason::ResponseMemory(_) => "response_memory",
            CloseReason::DiskHangs => "disk",
            CloseReason::Stopping => "stopping",
        }
    }

    /// Whether the client sent malformed data.
    pub(super) fn is_parser_error(&self) -> bool {
        matches!(
            self,
            CloseReason::Frame(FrameError::Size { .. })
                | CloseReason::Header(_)
                | CloseReason::NotServed(_)
                | CloseReason::Version { .. }
                | CloseReason::Body { .. }
        )
    }

    /// The login attempt, if this was one. For TLS it counts only if one side rejected the other's handshake: port
    /// scanners and health checks disconnect without that.
    pub(super) fn attempt(&self, from: SocketAddr) -> Option<FailedLogin> {
        let address = from.ip().to_canonical().to_string();
        match self {
            CloseReason::Authentication(AuthFailure { mechanism, claimed, .. }) => {
                Some(FailedLogin { claimed: claimed.clone(), mechanism: (*mechanism)?, address })
            }
            CloseReason::Tls { error, certificate } => {
                error.get_ref()?.downcast_ref::<rustls::Error>()?;
                Some(FailedLogin { claimed: certificate.clone(), mechanism: SSL, address })
            }
            _ => None,
        }
    }

    /// Whether the client closed or reset the connection.
    pub(super) fn is_by_the_other_side(&self) -> bool {
        matches!(
            self,
            CloseReason::Frame(FrameError::Closed { .. } | FrameError::Io(_))
                | CloseReason::Write(_)
        )
    }

    /// Whether to log this for operators.
    pub(super) fn is_worth_a_line(&self) -> bool {
        !matches!(
            self,
            CloseReason::Frame(FrameError::Closed { .. } | FrameError::Io(_))
                | CloseReason::Write(_)
                | CloseReason::Idle
                | CloseReason::NoRequest
                | CloseReason::Stopping
        )
    }
}

fn of(certificate: Option<&str>) -> String {
    certificate.map(|subject| format!(", of {subject}")).unwrap_or_default()
}
