//! Which epochs from peers can be real.
//!
//! A voter that adopts the last possible epoch can never start an election again, and spreads that epoch to all others. So all voters
//! accept epochs only up to a limit that grows with the wall clock. Whatever a hostile request names, the next epoch is accepted
//! a second later.
//!
//! A log may be above that limit: Kafka's controllers have none, and a clock may be set back. Each exception for such a log must
//! grow more slowly than the limit. Otherwise requests could use it step by step, and the quorum would have to wait for all steps.

use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use quorate_base::{Epoch, RECOVERY_EPOCH_MARGIN, Time, epoch_limit};

/// Leaves room for a recovery. It is granted only to a log that is this far above the limit, where no request can bring it.
const FOREIGN_MARGIN: Epoch = 2 * RECOVERY_EPOCH_MARGIN;

/// What a replica remembers between two checks.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct EpochCheck {
    /// The last epoch in the log, or that of a recovery in which this replica took part, and since when it has been that.
    in_log: Option<(Epoch, Time)>,
    /// An impossible epoch that a peer reported, so that it is logged only once.
    disbelieved: Option<Epoch>,
}

impl Raft {
    /// Whether an epoch from a peer can be real. Logs a warning if not.
    pub(crate) fn is_plausible_epoch(&mut self, cx: &mut Cx, epoch: Epoch) -> bool {
        if epoch <= self.highest_plausible_epoch(cx) || mutated!(self, BelievesAnyEpoch) {
            return true;
        }
        if self.epoch_check.disbelieved.replace(epoch) != Some(epoch)
            && self.peers.may_log(cx.now.time)
        {
            let known = self.epoch;
            let why = format!(
                "ignoring epoch {epoch} from a peer: too far above the current epoch {known} to be real"
            );
            self.warn(cx, why);
        }
        false
    }

    fn highest_plausible_epoch(&mut self, cx: &Cx) -> Epoch {
        let limit = epoch_limit(cx.now.wall_ms);
        let in_log = self.log.last_epoch().max(self.last_recovery());
        self.epoch_check.in_log.take_if(|(epoch, _)| *epoch != in_log);
        let (_, since) = *self.epoch_check.in_log.get_or_insert((in_log, cx.now.time));
        let seconds = Epoch::try_from(cx.now.time.since(since).as_secs()).unwrap_or(Epoch::MAX);
        let is_foreign = in_log.saturating_sub(limit) > FOREIGN_MARGIN
            || in_log >= limit && mutated!(self, WidensEpochLimit);
        let margin = if is_foreign { FOREIGN_MARGIN } else { 0 };
        limit.max(in_log.saturating_add(margin).saturating_add(seconds))
    }
}
