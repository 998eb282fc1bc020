//! Which epochs from peers can be real.
//!
//! A voter that adopts the last possible epoch can never start an election again, and spreads that epoch to all others. So all voters
//! accept epochs only up to a limit that grows with the wall clock. Whatever a hostile request names, the next epoch is accepted
//! a second later.
//!
//! A log may be above that limit: Kafka's controllers have none, and a clock may be set back. Each exception for such a log must
//! grow more slowly than the limit. Otherwise requests could use it step by step, and the quorum would have to wait for all steps.
//!
//! The limit is far above the epoch of a restored backup, and brokers that have seen a higher epoch cannot join a restored quorum. So
//! requests raise a voter's epoch only as far as its *credit* allows, which grows half as fast as the epochs of restores do. Responses
//! need no credit, because the voter has chosen whom to call. That is how it catches up with an epoch that is far ahead.

use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use quorate_base::{Epoch, RECOVERY_EPOCH_MARGIN, Time, epoch_limit};
use std::time::Duration;

/// Leaves room for a recovery. It is granted only to a log that is this far above the limit, where no request can bring it.
const FOREIGN_MARGIN: Epoch = 2 * RECOVERY_EPOCH_MARGIN;

/// The time in which the credit grows by one epoch.
const TIME_PER_EPOCH: Duration = Duration::from_secs(2);
/// Epochs that did not come from a request leave this much credit, so that the next elections need not wait.
const CREDIT_KEPT: u32 = 10;

/// What a replica remembers between two checks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochCheck {
    /// The last epoch in the log, or that of a recovery in which this replica took part, and since when it has been that.
    in_log: Option<(Epoch, Time)>,
    /// An impossible epoch that a peer reported, so that it is logged only once.
    disbelieved: Option<Epoch>,
    /// How many epochs requests may add, and until when that includes its growth.
    credit: u32,
    credited_until: Time,
    /// All epochs up to this one are charged.
    charged: Epoch,
    /// The credit was checked for the current request.
    is_in_request: bool,
}

impl EpochCheck {
    pub fn new(credit: u32, epoch: Epoch, now: Time) -> EpochCheck {
        EpochCheck {
            in_log: None,
            disbelieved: None,
            credit,
            credited_until: now,
            charged: epoch,
            is_in_request: false,
        }
    }

    /// Charges the epochs up to this one, but leaves `kept` of the credit.
    fn charge(&mut self, epoch: Epoch, kept: u32) {
        let added = u32::try_from(epoch.saturating_sub(self.charged)).unwrap_or(0);
        self.credit = self.credit.saturating_sub(added).max(self.credit.min(kept));
        self.charged = epoch;
    }

    fn add_credit(&mut self, now: Time) {
        let earned = now.since(self.credited_until).as_secs() / TIME_PER_EPOCH.as_secs();
        let earned = u32::try_from(earned).unwrap_or(u32::MAX);
        self.credit = self.credit.saturating_add(earned);
        self.credited_until = self.credited_until + TIME_PER_EPOCH * earned;
    }
}

impl Raft {
    /// Whether an epoch from a peer can be real. Logs a warning if not.
    pub(crate) fn is_plausible_epoch(&mut self, cx: &mut Cx, epoch: Epoch) -> bool {
        let highest = self.highest_plausible_epoch(cx);
        self.accept_up_to(cx, highest, epoch)
    }

    /// The same for the epoch in a vote request. [`Raft::charge_request`] must follow once the request is handled.
    pub(crate) fn is_plausible_candidate(&mut self, cx: &mut Cx, epoch: Epoch) -> bool {
        let binding = self.binding_epoch();
        let check = &mut self.epoch_check;
        check.add_credit(cx.now.time);
        check.charge(binding, CREDIT_KEPT);
        check.is_in_request = true;
        let highest = binding.saturating_add_unsigned(check.credit);
        self.is_plausible_epoch(cx, epoch)
            && (mutated!(self, TakesAnyStepFromRequests | WidensEpochLimit)
                || self.accept_up_to(cx, highest, epoch))
    }

    /// The same for the epoch in a leader's request. That does not bind an observer, so an observer needs no credit for it.
    pub(crate) fn is_plausible_leader(&mut self, cx: &mut Cx, epoch: Epoch) -> bool {
        match self.passes_epoch_on() {
            true => self.is_plausible_candidate(cx, epoch),
            false => self.is_plausible_epoch(cx, epoch),
        }
    }

    /// Takes the epochs that a request has added from the credit. A request that was refused costs nothing.
    pub(crate) fn charge_request(&mut self) {
        if std::mem::take(&mut self.epoch_check.is_in_request) {
            self.epoch_check.charge(self.binding_epoch(), 0);
        }
    }

    /// Whether the voters can learn this replica's epoch. A voter whose removal is not committed may still call them.
    fn passes_epoch_on(&self) -> bool {
        self.is_voter() || self.can_be_elected()
    }

    /// The epoch that this replica would pass on as a voter.
    fn binding_epoch(&self) -> Epoch {
        let own = if self.passes_epoch_on() { self.epoch } else { 0 };
        own.max(self.promised_epoch())
    }

    fn accept_up_to(&mut self, cx: &mut Cx, highest: Epoch, epoch: Epoch) -> bool {
        if epoch <= highest || mutated!(self, BelievesAnyEpoch) {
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
