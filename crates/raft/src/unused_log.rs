//! A log that was recovered or restored, and that nobody relies on yet.
//!
//! Such a log has a far higher epoch than the earlier voters. If they still work, the tool was run by mistake, and that epoch would end
//! their quorum. So the node gives way to them while its log is *unused*: no other replica has fetched from it, and it has accepted no
//! change. From the first use on, it must not give way, because brokers and clients may have what only this log has.
//!
//! Neither a restart nor an election is a use. The state is saved with the vote, so the end of it is on disk before the first response.
//! Without that file, a log counts as used.

use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use quorate_base::{Epoch, NodeId, UnusedLog};

impl Raft {
    /// True from a recovery or a restore until another replica or a client uses the log.
    pub fn is_unused(&self) -> bool {
        self.unused.is_some()
    }

    /// Another replica or a client is about to rely on this log.
    pub(crate) fn note_use(&mut self, cx: &mut Cx) {
        if !mutated!(self, OverlooksFirstUse) && self.unused.take().is_some() {
            self.persist(cx);
        }
    }

    /// How this log counts next to a quorum in `epoch`. A second recovery does not make the changes since the first one unused.
    pub(crate) fn unused_next_to(&self, epoch: Epoch) -> Option<UnusedLog> {
        self.unused
            .filter(|it| !matches!(it, UnusedLog::Recovered { from_epoch } if epoch < *from_epoch))
    }

    /// Whether a leader of `epoch` must not learn this replica's epoch. It belongs to the earlier voters, and would resign.
    pub(crate) fn spares_earlier_leader(&self, epoch: Epoch) -> bool {
        self.unused_next_to(epoch).is_some()
            && self.was_recovered_since(epoch)
            && !mutated!(self, DeposesEarlierLeader | ElectsRestoredLog)
    }

    /// Whether this is one of several voters with an unused log, and has not finished its search for the earlier ones.
    pub(crate) fn waits_with_several_voters(&self) -> bool {
        self.is_unused()
            && !self.lone_voter.has_looked
            && matches!(self.role, RoleState::Unattached(_))
            && self.is_voter()
            && !self.is_only_voter()
            && !mutated!(self, SeveralRecoveredAskNobody)
            && !self.configured_others().is_empty()
    }

    /// A candidate or a leader calls. If it is another voter of the same recovery, it has finished that search for both.
    pub(crate) fn note_fellow_voter(&mut self, sender: NodeId, epoch: Epoch) {
        self.lone_voter.has_looked |= self.waits_with_several_voters()
            && epoch >= self.epoch
            && self.voters().get(sender).is_some();
    }
}
