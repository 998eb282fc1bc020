//! Recognizes a recovery that was interrupted after it had replaced the target's log. The new voters are a majority then, but they must
//! not simply be started: the removed voters could still elect a leader of their own.

use super::plan::{Candidate, Plan};
use quorate_base::RECOVERY_EPOCH_GAP;

impl Plan {
    /// Whether a recovery has written the kept log, and no controller has taken part in an election with it since.
    pub fn is_freshly_recovered(&self) -> bool {
        let (log, vote) = (&self.source().inspection.log, &self.source().inspection.vote);
        let epoch = log.end.epoch;
        let epochs = log.epochs.iter().map(|it| it.epoch);
        let epochs = epochs.chain(log.snapshots.iter().map(|it| it.id.epoch));
        let before = epochs.filter(|it| *it < epoch).max();
        before.is_some_and(|it| epoch - it >= RECOVERY_EPOCH_GAP)
            && log.leader.as_ref().is_some_and(|it| it.epoch == epoch)
            && vote.epoch() == epoch
            && vote.own.as_ref().is_some_and(|it| it.leader_id.is_none() && it.voted.is_none())
    }

    /// The directories of voters that an earlier recovery has removed, but not marked. It was interrupted, or they were not given.
    /// Nothing shows which, so the operator decides whether that recovery was right.
    pub fn unmarked_voters(&self) -> Vec<&Candidate> {
        let is_unmarked = |it: &&Candidate| {
            let has_log = it.inspection.log_end().offset > 0;
            it.is_former_voter && has_log && it.inspection.refused_recovery.is_none()
        };
        self.candidates.iter().filter(is_unmarked).collect()
    }
}
