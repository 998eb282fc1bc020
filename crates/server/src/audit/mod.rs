//! The audit log: who requested which change, from where, and with what result. One JSON line per event.
//!
//! The connection's task looks at a request twice: before the core decides it (what is requested), and before the
//! response is sent (the result, and the offsets of its records). The response to a change waits for a short time
//! until the operating system has its line. So the line is in the file even if this process is killed after the
//! client got its response. The core thread never waits for the audit. Failed logins are logged too, but no
//! connection waits for their lines.

mod allowance;
mod change_limiter;
mod failed_logins;
pub mod file;
#[cfg(test)]
mod floods;
pub mod line;
mod outcome;
mod rate_limiter;
pub mod reading;
pub mod request_summary;
#[cfg(test)]
mod tests;
mod writer;

use crate::driver::queue::Reply;
use crate::telemetry::AuditStats;
use change_limiter::Author;
use file::{AuditFiles, FileLimits};
use line::Fields;
use outcome::{DeniedRequest, Outcome};
use quorate_base::{Epoch, NodeId, Offset};
use quorate_config::AuditConfig;
use quorate_controller::RequestContext;
use quorate_protocol::header::RequestFrame;
use quorate_protocol::{AnyResponse, ControllerRequest};
use rate_limiter::DenialKey;
use request_summary::{RequestClass, RequestSummary};
use serde_json::json;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use writer::Queue;

pub use failed_logins::FailedLogin;

/// The log records that a request wrote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordRange {
    pub first: Offset,
    pub last: Offset,
    /// The epoch of all of them.
    pub epoch: Epoch,
}

/// The audit of this process, or `None` if it is disabled.
#[derive(Debug, Default)]
pub struct Audit(Option<Inner>);

#[derive(Debug)]
struct Inner {
    node: NodeId,
    routine: bool,
    /// Without an authorizer no request is denied, so reads need no audit.
    authorizes: bool,
    queue: Queue,
}

/// A request that the core has not decided yet.
#[derive(Debug)]
pub struct PendingEntry {
    class: RequestClass,
    asked: Option<RequestSummary>,
    denied: DeniedRequest,
    api: &'static str,
    version: i16,
    correlation_id: i32,
    context: RequestContext,
}

impl PendingEntry {
    /// Whether the audit needs the result of this request even if its client disconnects.
    pub fn needs_result(&self) -> bool {
        self.asked.is_some()
    }

    /// The memory of its summary, which can be six times that of the request.
    pub fn text_bytes(&self) -> usize {
        self.asked.as_ref().map_or(0, RequestSummary::text_bytes)
    }

    /// Whether this request is decided even if its client disconnects before its turn.
    pub fn is_change(&self) -> bool {
        self.class == RequestClass::Change
    }
}

impl Audit {
    /// Starts the audit as configured. The files are in `metadata_dir` unless the configuration names another
    /// directory.
    pub fn start(
        config: &AuditConfig,
        node: NodeId,
        metadata_dir: &Path,
        authorizes: bool,
        stats: Arc<AuditStats>,
    ) -> std::io::Result<Audit> {
        if !config.enabled {
            return Ok(Audit(None));
        }
        let files = AuditFiles::new(FileLimits {
            dir: config.dir.clone().unwrap_or_else(|| metadata_dir.to_owned()),
            file_bytes: config.file_bytes,
            file_age: config.file_age,
            total_bytes: config.total_bytes,
            min_free_bytes: config.min_free_bytes,
        });
        let queue = Queue::start(files, node, stats)?;
        Ok(Audit(Some(Inner { node, routine: config.routine, authorizes, queue })))
    }

    /// Summarizes a request before it is decided. Returns `None` if no result of it would be logged.
    pub fn begin(
        &self,
        frame: &RequestFrame,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> Option<Box<PendingEntry>> {
        let inner = self.0.as_ref()?;
        let class = request_summary::class(request);
        if class == RequestClass::Read && !inner.authorizes {
            return None;
        }
        let is_told = match class {
            RequestClass::Change | RequestClass::Heartbeat => true,
            RequestClass::Routine => inner.routine,
            RequestClass::Read => false,
        };
        Some(Box::new(PendingEntry {
            class,
            asked: is_told.then(|| request_summary::asked(request)),
            denied: DeniedRequest::of(request),
            api: frame.api.name(),
            version: frame.version,
            correlation_id: frame.correlation_id,
            context: context.clone(),
        }))
    }

    /// Logs the result of a request, if that needs a line. Returns when the line is written, or after a short
    /// timeout. `reply` is `None` if the request got no response.
    pub async fn end(&self, pending: Box<PendingEntry>, reply: Option<&Reply>, now_ms: i64) {
        let Some(inner) = &self.0 else { return };
        let Some(line) = inner.line(*pending, reply, now_ms) else { return };
        inner.queue.put_and_wait(line).await;
    }

    /// Writes the remaining lines.
    pub fn close(&self) {
        if let Some(inner) = &self.0 {
            inner.queue.close();
        }
    }
}

impl Inner {
    fn line(&self, pending: PendingEntry, reply: Option<&Reply>, now_ms: i64) -> Option<Vec<u8>> {
        let Some(Reply { response, written, explanation, .. }) = reply else {
            let fields = self.fields(&pending, "unknown", now_ms);
            let write = || self.change_line(&pending, fields, None, now_ms);
            return (pending.class == RequestClass::Change).then(write).flatten();
        };
        let outcome = Outcome::of(response).explained_by(explanation.as_deref());
        let is_denied = outcome.is_denied();
        if is_denied && matches!(response, AnyResponse::BrokerRegistration(_)) {
            let RequestContext { principal, client_address, .. } = &pending.context;
            let text = format!(
                "a broker at {client_address}, because {principal} lacks ClusterAction on the cluster"
            );
            self.queue.shared().stats.note_refusal(now_ms, text);
        }
        let is_wanted = match pending.class {
            RequestClass::Change => written.is_some() || !outcome.is_misdirected(),
            RequestClass::Routine => is_denied || (self.routine && !outcome.is_misdirected()),
            RequestClass::Heartbeat => is_denied || written.is_some(),
            RequestClass::Read => is_denied,
        };
        if !is_wanted {
            return None;
        }
        let word = match outcome.word() {
            // This node decided it, and then lost the leadership: the change may be committed or not.
            _ if outcome.is_misdirected() => "unknown",
            word => word,
        };
        let envelope_denied = matches!(response, AnyResponse::Envelope(_));
        let alike = alike(&pending, envelope_denied);
        // Any client can cause lines about requests that changed nothing.
        if written.is_none()
            && !self
                .counted(&self.queue.shared().limiter, |it| it.should_write(&alike, Instant::now()))
        {
            return None;
        }
        let mut fields = self.fields(&pending, word, now_ms);
        if is_denied {
            let of_envelope = envelope_denied.then(DeniedRequest::envelope);
            let request = of_envelope.as_ref().unwrap_or(&pending.denied);
            let all = outcome::denials(request, &outcome);
            let all = all.iter().map(|(what, on)| json!({ "operation": what, "resource": on }));
            fields.push(("denied", all.collect()));
            if envelope_denied {
                fields.push(("deniedPrincipal", json!(denied_principal(&pending, true))));
            }
        }
        let hide_messages = pending.asked.as_ref().is_some_and(|it| it.has_secret);
        fields.push(("results", outcome.to_json(hide_messages)));
        if let Some(RecordRange { first, last, epoch }) = written {
            let records = json!({ "first": first, "last": last, "epoch": epoch });
            fields.push(("records", records));
        }
        let more_asked = pending.asked.as_ref().map_or(0, |it| it.more);
        if outcome.more() + more_asked > 0 {
            fields.push(("more", json!({ "parameters": more_asked, "results": outcome.more() })));
        }
        if written.is_some() {
            if outcome.more() > 0 || !line::fits(&fields, line::CHANGE_BYTES_MAX) {
                // Earlier fields have more room.
                let at = fields.iter().position(|(name, _)| *name == "parameters");
                fields.insert(at.unwrap_or(fields.len()), ("accepted", outcome.accepted_json()));
            }
            return self.change_line(&pending, fields, *written, now_ms);
        }
        let line = line::write(fields, line::REFUSAL_BYTES_MAX);
        let has_room = self.counted(&self.queue.shared().limiter, |limiter| {
            limiter.has_room(&alike, line.len(), Instant::now())
        });
        has_room.then_some(line)
    }

    /// The line for a change. `None` if the room for the day is used up.
    fn change_line(
        &self,
        pending: &PendingEntry,
        fields: Fields,
        written: Option<RecordRange>,
        now_ms: i64,
    ) -> Option<Vec<u8>> {
        let line = line::write(fields, line::CHANGE_BYTES_MAX);
        let sender = pending.context.envelope_sender.is_some().then(|| alike(pending, true));
        let author = Author { client: alike(pending, false), sender };
        let shared = self.queue.shared();
        let has_room = self.counted(&shared.changes, |changes| {
            let Err(who) = changes.admit(&author, line.len(), written, Instant::now()) else {
                return true;
            };
            shared.stats.last_counted_change.replace(Some((now_ms, who)));
            false
        });
        has_room.then_some(line)
    }

    fn fields(&self, pending: &PendingEntry, outcome: &'static str, now_ms: i64) -> Fields {
        let context = &pending.context;
        let mut fields: Fields = vec![
            ("time", json!(line::time(now_ms))),
            ("node", json!(self.node)),
            ("principal", json!(context.principal.to_string())),
            ("clientAddress", json!(context.client_address.to_string())),
            ("clientId", json!(context.client_id.as_ref().map(|it| outcome::shortened(it)))),
            ("listener", json!(context.listener.as_str())),
        ];
        if let Some(sender) = &context.envelope_sender {
            let sender = json!({
                "principal": sender.principal.to_string(),
                "address": sender.address.to_string(),
            });
            fields.push(("forwardedBy", sender));
        }
        if context.principal.token_authenticated {
            fields.push(("tokenAuthenticated", json!(true)));
        }
        fields.extend([
            ("api", json!(pending.api)),
            ("version", json!(pending.version)),
            ("correlationId", json!(pending.correlation_id)),
            ("outcome", json!(outcome)),
        ]);
        if let Some(asked) = &pending.asked {
            fields.push(("parameters", asked.what()));
        }
        fields
    }

    /// Returns whether to write a line. If not, counts it.
    fn counted<L>(&self, limiter: &Mutex<L>, admits: impl FnOnce(&mut L) -> bool) -> bool {
        let admitted = admits(&mut limiter.lock().unwrap_or_else(PoisonError::into_inner));
        if !admitted {
            self.queue.shared().stats.suppressed.increment();
        }
        admitted
    }
}

fn alike(pending: &PendingEntry, of_envelope: bool) -> DenialKey {
    // A sender that may not forward has made up the address in the envelope.
    let sender = pending.context.envelope_sender.as_ref().filter(|_| of_envelope);
    DenialKey {
        principal: denied_principal(pending, of_envelope),
        address: sender.map_or(pending.context.client_address, |it| it.address).to_string(),
        api: pending.api,
    }
}

/// The principal that was denied. For an envelope that its sender may not forward, this is the sender.
fn denied_principal(pending: &PendingEntry, of_envelope: bool) -> String {
    match &pending.context.envelope_sender {
        Some(sender) if of_envelope => sender.principal.to_string(),
        _ => pending.context.principal.to_string(),
    }
}
