//! What a failed call says about the other controller.

use quorate_client::ClientError;
use quorate_node::RpcFailure;
use quorate_security::names::is_name_server_failure;
use std::io::{self, ErrorKind};

/// Why a request failed, and whether the peer's process seems to have ended.
pub(super) struct Failed {
    pub failure: RpcFailure,
    pub why: String,
    pub peer_down: bool,
}

impl Failed {
    /// The value of the `reason` label in metrics.
    pub fn reason(&self) -> &'static str {
        match self.failure {
            RpcFailure::Timeout => "timeout",
            RpcFailure::Disconnected => "disconnected",
            RpcFailure::Refused => "refused",
            RpcFailure::Unreachable => "unreachable",
            RpcFailure::UnsupportedVersion => "unsupported_version",
            RpcFailure::Malformed => "garbage",
            RpcFailure::Authentication => "authentication",
        }
    }

    pub fn new(failure: RpcFailure, why: impl ToString) -> Failed {
        Failed { failure, why: why.to_string(), peer_down: false }
    }
}

impl From<ClientError> for Failed {
    fn from(error: ClientError) -> Failed {
        let (failure, peer_down) = match &error {
            ClientError::Closed { .. } => (RpcFailure::Disconnected, true),
            ClientError::Connect { source, .. } if is_unreachable(source) => {
                (RpcFailure::Unreachable, false)
            }
            ClientError::Connect { source, .. } => {
                (RpcFailure::Refused, source.kind() == ErrorKind::ConnectionRefused)
            }
            ClientError::Io { source, .. } => (
                RpcFailure::Disconnected,
                matches!(
                    source.kind(),
                    ErrorKind::ConnectionReset
                        | ErrorKind::BrokenPipe
                        | ErrorKind::ConnectionAborted
                ),
            ),
            ClientError::Timeout { .. } => (RpcFailure::Timeout, false),
            ClientError::Tls { .. } | ClientError::Login { .. } | ClientError::Denied { .. } => {
                (RpcFailure::Authentication, false)
            }
            ClientError::Unsupported { .. } | ClientError::NotInVersion { .. } => {
                (RpcFailure::UnsupportedVersion, false)
            }
            ClientError::Wire { .. }
            | ClientError::Correlation { .. }
            | ClientError::FrameLength { .. }
            | ClientError::Refused { .. }
            | ClientError::Unexpected(_) => (RpcFailure::Malformed, false),
        };
        Failed { failure, why: error.to_string(), peer_down }
    }
}

/// Right after a boot, routes and DNS may not work yet. That does not show that nobody is there.
fn is_unreachable(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)
        || is_name_server_failure(error)
}
