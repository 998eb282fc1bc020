//! Tracks which log records each pending request wrote, and why it was refused, for the audit log.
//!
//! Records that are appended in the step that handles a request, or resumes it, belong to that request. A voter change may be
//! appended in a later step, after the new voter has responded; there is only one voter change at a time.

use crate::audit::RecordRange;
use quorate_node::{LogAppend, RequestId};
use quorate_protocol::ControllerRequest;
use quorate_protocol::batch::BatchHeader;
use std::collections::HashMap;

/// Requests that wrote records and have no response yet.
#[derive(Debug, Default)]
pub struct PendingWrites {
    by_token: HashMap<RequestId, RecordRange>,
    asking: Option<RequestId>,
    voter_change: Option<RequestId>,
    explanations: HashMap<RequestId, String>,
}

impl PendingWrites {
    /// This step handles a request.
    pub fn request_started(&mut self, token: RequestId, request: &ControllerRequest) {
        self.asking = Some(token);
        if matches!(
            request,
            ControllerRequest::AddRaftVoter(_)
                | ControllerRequest::RemoveRaftVoter(_)
                | ControllerRequest::UpdateRaftVoter(_)
        ) {
            self.voter_change.get_or_insert(token);
        }
    }

    /// This step continues with a request that had to wait. Records that were written before it are not its own.
    pub fn resumed(&mut self, token: RequestId) {
        self.by_token.remove(&token);
        self.asking = Some(token);
    }

    /// The step is over.
    pub fn step_done(&mut self) {
        self.asking = None;
    }

    /// This node, as the leader, appended `batch`.
    pub fn appended(&mut self, batch: &LogAppend) {
        let later = || {
            let is_control = BatchHeader::parse(&batch.bytes).is_ok_and(|it| it.is_control());
            self.voter_change.filter(|_| is_control)
        };
        let Some(token) = self.asking.or_else(later) else { return };
        let last = batch.end_offset - 1;
        let new = RecordRange { first: batch.base_offset, last, epoch: batch.epoch };
        self.by_token.entry(token).and_modify(|it| it.last = last).or_insert(new);
    }

    /// A request was refused, for a reason that its response has no field for.
    pub fn explained(&mut self, token: RequestId, why: String) {
        self.explanations.insert(token, why);
    }

    /// Returns the reason, if there is one. Call this before [`PendingWrites::take`].
    pub fn explanation(&mut self, token: RequestId) -> Option<String> {
        self.explanations.remove(&token)
    }

    /// The request gets its response. Returns the records that it wrote.
    pub fn take(&mut self, token: RequestId) -> Option<RecordRange> {
        self.voter_change.take_if(|it| *it == token);
        self.explanations.remove(&token);
        self.by_token.remove(&token)
    }

    /// The client no longer waits for the response.
    pub fn forget(&mut self, token: RequestId) {
        self.take(token);
    }
}
