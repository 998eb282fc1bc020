//! Refuses the changes of users while too much waits for a commit.

use super::{Controller, Step};
use crate::env::allowed;
use crate::{MAX_RECORDS_PER_USER_OP, Operation, RequestContext, Resource};
use quorate_base::Offset;

/// With this many uncommitted records, users' requests are refused until the other voters have caught up. Each request
/// waits for its commit, but a client can leave and send the next one.
pub const UNCOMMITTED_RECORDS_MAX: Offset = 25 * MAX_RECORDS_PER_USER_OP as Offset;
/// The same limit in bytes, because one record may have 100 KB. The leader needs about twice as much memory for them.
pub const UNCOMMITTED_BYTES_MAX: usize = 32 << 20;
/// The same for responses that wait for a commit. A request without records of its own waits too, and is kept meanwhile.
const WAITING_REPLIES_MAX: usize = 5_000;
/// The same in bytes. The response to a CreateTopics of 84 KB can have 12 MB.
const REPLY_BYTES_MAX: usize = 100 << 20;
/// The limits are this many times as high for administrators, who must be able to stop the user who reaches them.
const FOR_ADMINISTRATORS: usize = 2;

impl Controller {
    /// Whether this user's change has to be refused.
    pub(super) fn is_too_far_ahead(&self, step: &Step<'_>, context: &RequestContext) -> bool {
        let uncommitted = step.next_offset - self.timeline.committed_offset();
        let reaches = |times: usize| {
            uncommitted >= UNCOMMITTED_RECORDS_MAX * times as Offset
                || self.uncommitted_bytes() >= UNCOMMITTED_BYTES_MAX * times
                || self.timeline.waiting_replies() >= WAITING_REPLIES_MAX * times
                || self.timeline.reply_bytes() >= REPLY_BYTES_MAX * times
        };
        let is_administrator = || {
            self.config.authorizer.is_some()
                && allowed(
                    &self.config,
                    self.timeline.stable(),
                    context,
                    Operation::Alter,
                    &Resource::Cluster,
                )
        };
        self.is_active() && reaches(1) && (reaches(FOR_ADMINISTRATORS) || !is_administrator())
    }
}
