//! Whether a leader's log was recovered (`quorate recover`) since this replica's log ended.
//!
//! A recovery accepts that records are lost. A replica that was not part of it may hold the last copy of them, so it must
//! not let a snapshot of the recovered quorum replace its log. A recovery raises the epoch by a wide margin, but a wide gap
//! alone proves nothing: any process that reaches the port can raise the epoch of a quorum.
//!
//! So each replica keeps the last epoch in which its log may have been recovered, next to the committed offset. Before it
//! follows a leader across a wide gap, it asks for the leader's value. Kafka's leaders do not know one; with them, a
//! wide gap counts as a recovery.
//!
//! Two recoveries of one cluster may be only seconds apart, and so are their epochs. So a replica whose own log may have been
//! recovered heeds the leader's value without a gap too, if it cannot compare the logs. So does a replica whose epoch a hostile
//! process has raised: the limit on epochs leaves a recovery no room for a gap then.

use crate::Action;
use crate::handler::AsFollower;
use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use bytes::{BufMut, Bytes, BytesMut};
use quorate_base::{Epoch, RECOVERY_EPOCH_GAP, RESTORE_EPOCH_GAP, epoch_limit};
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::describe_quorum_response::PartitionData;
use quorate_protocol::own_tags::LAST_RECOVERY;

/// `recover` and `restore` begin at the seconds since 2025. A lower value is a guess: Kafka 3.9 has no pre-vote, and leaves the gap of a
/// recovery after three hours without a majority. It needs half a year to get this far.
const LOWEST_REAL_RECOVERY: Epoch = 10_000_000;

impl Raft {
    /// This log was not recovered in any epoch after this one.
    pub fn last_recovery(&self) -> Epoch {
        self.mark.last_recovery.unwrap_or(0)
    }

    /// The tagged field of a response, for a request that asks for it.
    pub(crate) fn add_last_recovery(&self, requested: bool, tags: &mut UnknownTags) {
        if requested {
            let mut bytes = BytesMut::new();
            bytes.put_i32(self.last_recovery());
            tags.insert(LAST_RECOVERY, bytes.freeze());
        }
    }

    /// Whether the leader first has to report when its log was last recovered.
    pub(crate) fn has_to_ask_for_recovery(&self) -> bool {
        let RoleState::Follower(state) = &self.role else { return false };
        state.last_recovery.is_none()
            && self.epoch.saturating_sub(self.log.last_epoch()) >= RECOVERY_EPOCH_GAP
    }

    /// The epoch in which the leader's log was recovered, or may have been, if that was after this log's last record. Not if
    /// this replica has saved the same epoch: then `quorate recover`, or the replica itself, has compared the logs.
    pub(crate) fn recovery_since_log_end(&self) -> Option<Epoch> {
        match &self.role {
            RoleState::Follower(state) => state
                .last_recovery
                .filter(|it| self.may_be_later_recovery(*it) && *it != self.last_recovery()),
            _ => None,
        }
    }

    /// Whether the epoch that another node has reported can be that of a recovery after this log's last record. A node without a saved
    /// value reports the epoch of its first start.
    pub(crate) fn may_be_later_recovery(&self, told: Epoch) -> bool {
        told >= RESTORE_EPOCH_GAP && told > self.log.last_epoch()
    }

    /// Whether the leader has named such a recovery. For Kafka's leader, this replica only assumes one, in the leader's own epoch.
    pub(crate) fn has_leader_named_recovery(&self) -> bool {
        self.recovery_since_log_end().is_some_and(|it| it < self.epoch)
    }

    /// Whether this quorum was recovered after that epoch, and this log no longer shows which records were kept. The epochs of two
    /// restores can be close to each other.
    pub(crate) fn has_forgotten_recovery_since(&self, epoch: Epoch) -> bool {
        self.last_recovery().min(self.log.first_epoch()) > epoch.max(RECOVERY_EPOCH_GAP)
    }

    /// Whether a node in `epoch` must not learn this replica's epoch yet. It may be a voter that a recovery has given up. Only a leader
    /// can show it that. With the epoch alone, such voters would elect a leader that looks later than the recovery.
    pub(crate) fn hides_recovery_from(&self, epoch: Epoch) -> bool {
        let has_leader =
            self.is_leader() || matches!(&self.role, RoleState::Follower(it) if it.has_fetched);
        let is_too_early = !has_leader
            && self.was_recovered_since(epoch)
            && self.last_recovery() >= LOWEST_REAL_RECOVERY
            && !mutated!(self, LeaksRecoveredEpoch | ElectsRestoredLog);
        epoch > 0 && (is_too_early || self.would_lift_former_voter(epoch))
    }

    /// A voter that a recovery has left out has that recovery's epoch, but nothing to show for it. Three of five former voters could
    /// take the epoch from it, and keep a second quorum for good.
    fn would_lift_former_voter(&self, epoch: Epoch) -> bool {
        self.is_left_behind_by_recovery()
            && self.epoch.saturating_sub(epoch) >= RECOVERY_EPOCH_GAP
            && !mutated!(self, PassesRecoveredEpochOn)
    }

    /// Whether this quorum was recovered after that epoch.
    pub fn was_recovered_since(&self, epoch: Epoch) -> bool {
        self.last_recovery() > epoch && self.epoch.saturating_sub(epoch) >= RECOVERY_EPOCH_GAP
    }
}

impl AsFollower<'_> {
    /// Handles the leader's description, or a response without one.
    pub(crate) fn note_leaders_recovery(&mut self, described: Option<&PartitionData>) {
        let told = described.and_then(told_recovery);
        let may_have_no_gap =
            self.last_recovery() >= RECOVERY_EPOCH_GAP || self.log.last_epoch() >= epoch_limit(0);
        let told = match self.has_to_ask_for_recovery() {
            true => Some(told.unwrap_or(self.epoch)),
            false => told.filter(|_| may_have_no_gap),
        };
        if let Some(state) = self.state_mut() {
            state.last_recovery = state.last_recovery.or(told);
        }
    }

    /// This log continues with the leader's. What holds for both logs holds for the result. It is saved before the first
    /// record of the leader's log.
    pub(crate) fn keep_last_recovery(&mut self, cx: &mut Cx) {
        if self.epoch < self.last_recovery() && self.last_recovery() > self.log.last_epoch() {
            // A recovery has compared this log, but it goes on with the earlier quorum. So that comparison no longer holds.
            self.mark_mut().last_recovery = Some(self.log.last_epoch());
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
        if let RoleState::Follower(state) = &self.role
            && let Some(told) = state.last_recovery.filter(|it| *it > self.last_recovery())
        {
            self.mark_mut().last_recovery = Some(told);
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
    }
}

pub(crate) fn told_recovery(described: &PartitionData) -> Option<Epoch> {
    recovery_in(&described.unknown_tags)
}

pub(crate) fn recovery_in(tags: &UnknownTags) -> Option<Epoch> {
    let (_, bytes) = tags.iter().find(|(tag, _)| *tag == LAST_RECOVERY)?;
    let epoch = Epoch::from_be_bytes(Bytes::as_ref(bytes).try_into().ok()?);
    Some(epoch).filter(|it| *it >= 0)
}
