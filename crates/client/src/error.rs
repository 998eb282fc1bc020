use crate::tls::tls_fault;
use quorate_protocol::{ApiKey, ErrorCode, KStr, WireError};
use std::io::ErrorKind;
use std::time::Duration;

/// Why a request got no usable response.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No connection to the address is possible.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        address: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The connection broke.
    #[error("connection to {address} failed: {source}")]
    Io {
        address: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The server closed the connection without a response.
    #[error("{address} closed the connection without a response")]
    Closed { address: String },
    /// The TLS settings of the two sides do not match.
    #[error("TLS with {address} failed: {why}")]
    Tls {
        address: String,
        /// The reason, with the setting that may fix it.
        why: String,
    },
    /// The server rejected the login.
    #[error("login at {address} failed: {why}")]
    Login {
        address: String,
        /// The reason, with the setting that may fix it.
        why: String,
    },
    /// The login was accepted, but its user may not do what every command needs.
    #[error("{address} denies this user: it needs the permission {operation} on the cluster")]
    Denied {
        address: String,
        /// The name of the operation in Kafka's ACLs.
        operation: &'static str,
    },
    /// There was no response in time.
    #[error("{address} did not respond to {api:?} within {} ms", timeout.as_millis())]
    Timeout {
        address: String,
        /// The API of the request.
        api: ApiKey,
        timeout: Duration,
    },
    /// The request has a field that the server's version does not have.
    #[error("{api:?} version {version}: {source}")]
    NotInVersion {
        /// The API of the request.
        api: ApiKey,
        version: i16,
        /// The field.
        source: WireError,
    },
    /// The response is malformed.
    #[error("{api:?} version {version}: {source}")]
    Wire {
        /// The API of the request.
        api: ApiKey,
        version: i16,
        /// The decoding error.
        source: WireError,
    },
    /// A response with another correlation id than the request's.
    #[error("{address} responded to request {got} instead of {expected}")]
    Correlation {
        address: String,
        /// Id of the oldest request without a response.
        expected: i32,
        /// Id in the response.
        got: i32,
    },
    /// A frame that is larger than any response.
    #[error("{address} announces a frame of {length} bytes")]
    FrameLength {
        address: String,
        /// The announced length.
        length: i32,
    },
    /// Client and server have no version of the API in common.
    #[error("{address} does not support a version of {api:?} that this client supports")]
    Unsupported {
        address: String,
        /// The API of the request.
        api: ApiKey,
    },
    /// The response contains an error code.
    #[error("{what}: {}{}", error_name(*error_code), message.as_ref().map(|m| format!(" ({m})")).unwrap_or_default())]
    Refused {
        /// The request, with names and ids.
        what: String,
        /// Kafka's error code.
        error_code: i16,
        /// The server's message, if there is one.
        message: Option<String>,
    },
    /// The response lacks the requested data.
    #[error("{0}")]
    Unexpected(String),
}

impl ClientError {
    /// Whether the address was never tried, and an outage of DNS may be the reason.
    pub fn may_be_dns_outage(&self) -> bool {
        matches!(self, ClientError::Connect { source, .. } if quorate_security::names::may_have_address(source))
    }

    /// Converts an error code of a response to an error. `what` describes the request.
    pub fn check(
        what: impl FnOnce() -> String,
        error_code: i16,
        message: Option<&KStr>,
    ) -> Result<(), ClientError> {
        if error_code == ErrorCode::None.code() {
            return Ok(());
        }
        let message = message.map(KStr::to_string).filter(|it| !it.is_empty());
        Err(ClientError::Refused { what: what(), error_code, message })
    }

    /// Kafka's error code, if the server returned one.
    pub fn error_code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { error_code, .. } => ErrorCode::from_code(*error_code),
            _ => None,
        }
    }

    /// An open connection failed.
    pub(crate) fn of_stream(address: &str, source: std::io::Error) -> ClientError {
        let address = address.to_owned();
        match tls_fault(&source, &address) {
            Some(why) => ClientError::Tls { address, why },
            None if source.kind() == ErrorKind::UnexpectedEof => ClientError::Closed { address },
            None => ClientError::Io { address, source },
        }
    }

    /// True if the other side closed the connection, or does not speak Kafka's protocol. Then no reason is known that
    /// could be reported.
    pub(crate) fn closed_without_response(&self) -> bool {
        matches!(
            self,
            ClientError::Closed { .. } | ClientError::Io { .. } | ClientError::FrameLength { .. }
        )
    }

    /// True if another attempt would fail as well, until this client's or the server's settings change.
    pub fn is_configuration_error(&self) -> bool {
        matches!(
            self,
            ClientError::Tls { .. } | ClientError::Login { .. } | ClientError::Denied { .. }
        )
    }
}

fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |e| e.name().to_owned())
}
