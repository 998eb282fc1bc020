//! Failed logins. Anyone who reaches the port can cause these lines without an account, so their limits are stricter
//! than those for denials. A long attack must not push changes out of the files.

use super::line::{self, Fields};
use super::rate_limiter::{Cause, Limits};
use super::{Audit, Inner};
use serde_json::json;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

/// At most about 15 MB per day.
pub(super) const LIMITS: Limits = Limits { each: 1, kinds: 16, window: Duration::from_secs(60) };

/// Failed logins with equal values are counted together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FailedLogin {
    /// The name that the client claimed; `None` if the login failed before it sent one.
    pub claimed: Option<String>,
    /// The SASL mechanism, or SSL.
    pub mechanism: &'static str,
    /// The client's address.
    pub address: String,
}

impl Cause for FailedLogin {
    fn cause(&self) -> &str {
        &self.address
    }
}

impl FailedLogin {
    pub(super) fn fields(&self) -> Fields {
        vec![
            ("claimedPrincipal", json!(self.claimed.as_ref().map(|name| format!("User:{name}")))),
            ("mechanism", json!(self.mechanism)),
            ("clientAddress", json!(self.address)),
        ]
    }
}

impl Audit {
    /// Logs or counts a failed login or TLS handshake. Does not wait until the line is written.
    pub fn log_failed_login(&self, attempt: &FailedLogin, listener: &str, why: &str, now_ms: i64) {
        let Some(Inner { node, queue, .. }) = &self.0 else { return };
        let shared = queue.shared();
        // Without the claimed name, which may be a mistyped password.
        let (mechanism, address) = (attempt.mechanism, &attempt.address);
        let text =
            format!("a login by {mechanism} from {address}: {}", super::outcome::shortened(why));
        shared.stats.note_refusal(now_ms, text);
        let strangers = || shared.strangers.lock().unwrap_or_else(PoisonError::into_inner);
        if !strangers().should_write(attempt, Instant::now()) {
            shared.stats.suppressed.increment();
            return;
        }
        let mut fields = attempt.fields();
        fields.extend([
            ("listener", json!(listener)),
            ("outcome", json!("refused")),
            ("reason", json!(why)),
        ]);
        let line = line::note(now_ms, *node, "loginFailed", fields);
        if strangers().has_room(attempt, line.len(), Instant::now()) {
            queue.put(line);
        } else {
            shared.stats.suppressed.increment();
        }
    }
}
