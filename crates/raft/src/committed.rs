//! The committed offset, kept on disk across restarts. No leader may truncate this log below it. A log that ends before
//! it has lost records (docs/decisions/0007-logs-are-compared.md).

use crate::handler::AsFollower;
use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use crate::{Action, LogLevel};
use quorate_base::{CommittedMark, NodeId, Offset, OffsetAndEpoch, RESTORE_EPOCH_GAP};
use std::time::Duration;

/// The committed offset is saved at most this often, and after each change of the voters.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

impl Raft {
    /// All records below are committed, and the log has held them since this replica last lost records.
    pub fn committed_floor(&self) -> Offset {
        let saved = if mutated!(self, ForgetsCommittedOffset) { 0 } else { self.mark.held() };
        self.high_watermark.unwrap_or(0).max(saved)
    }

    /// All records below were committed at some time. The log may have lost some of them.
    pub(crate) fn ever_committed(&self) -> Offset {
        let saved = if mutated!(self, ForgetsCommittedOffset) { 0 } else { self.mark.end.offset };
        self.committed_floor().max(saved)
    }

    /// Whether the log holds records that are known to be committed.
    pub(crate) fn holds_committed_records(&self) -> bool {
        self.committed_floor().min(self.log.end().offset) > 0
    }

    /// Whether the log lacks records that this replica knew to be committed, or may have acknowledged. Then the log was
    /// deleted or replaced by an old copy.
    pub(crate) fn lost_committed_records(&self) -> bool {
        let mark = self.mark.end;
        if mutated!(self, ForgetsCommittedOffset) {
            return false;
        }
        if mark.offset == 0 {
            // The mark has voters as soon as the log has its first record.
            return !self.mark.voters.is_empty() && self.log.end().offset == 0;
        }
        let epoch = self.log.epoch_before(mark.offset);
        self.log.end().offset < mark.offset || epoch.is_some_and(|epoch| epoch != mark.epoch)
    }

    /// Saves the committed offset from time to time. The file may lag.
    pub(crate) fn save_committed(&mut self, cx: &mut Cx, at_once: bool) {
        // A majority may have synced records that this disk has not. After a power cut, a mark above the synced end
        // would look like lost records.
        let synced = self.log.persisted();
        let has_new_limits = self.copy_vote_limits() | self.note_unsaved_epoch();
        if synced > 0 && self.mark.voters.is_empty() {
            // From now on, an empty log means that the log was deleted, even if nothing is known to be committed yet.
            self.mark.voters = self.known_voter_keys();
            cx.push(Action::SaveCommitted(self.mark.clone()));
        } else if has_new_limits && !self.mark.voters.is_empty() {
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
        let Some(offset) = self.high_watermark.map(|it| it.min(synced)).filter(|it| *it > 0) else {
            return;
        };
        let known = self.mark.held();
        let due = at_once || known == 0 || cx.now.time >= self.save_committed_at;
        // A leader on an old disk needs only the votes of the old voters, perhaps only its own. Only the mark stops it.
        let has_other_voters = || self.history.at(known) != self.history.at(offset);
        if offset <= known || !(due || has_other_voters()) {
            return;
        }
        let Some(epoch) = self.log.epoch_before(offset) else { return };
        let (end, held) = if offset < self.mark.end.offset {
            (self.mark.end, Some(offset))
        } else {
            (OffsetAndEpoch { offset, epoch }, None)
        };
        self.mark.end = end;
        self.mark.held = held;
        self.mark.refused_recovery.take_if(|recovery| *recovery <= epoch);
        self.mark.acknowledged = self.acknowledged_by_voters();
        self.mark.voters = self.known_voter_keys();
        self.save_committed_at = cx.now.time + SAVE_INTERVAL;
        cx.push(Action::SaveCommitted(self.mark.clone()));
    }

    /// A start takes a voter's log for a mix of files if its epoch is far above the saved one. A former voter saves no epochs, so the mark
    /// must not name it as a voter then. Returns whether that has changed the mark.
    fn note_unsaved_epoch(&mut self) -> bool {
        let is_far = self.epoch.saturating_sub(self.persisted_election.epoch) >= RESTORE_EPOCH_GAP;
        is_far && !self.is_voter() && self.mark.acknowledged.remove(&self.config.node_id).is_some()
    }

    /// Copies into the mark what must survive the deletion of the vote files. Returns whether that has changed.
    fn copy_vote_limits(&mut self) -> bool {
        let is_dynamic = self.kraft_version() > 0;
        let (vote, limits) = (&self.persisted_election, &mut self.mark.vote_limits);
        // After such a deletion, only the mark has the list.
        let has_new_list =
            vote.voters != limits.static_voters && (is_dynamic || !vote.voters.is_empty());
        if has_new_list {
            limits.static_voters.clone_from(&vote.voters);
        }
        let flags = (vote.recovering, vote.voters_outdated);
        let has_new_flags = flags != (limits.recovering, limits.voters_outdated);
        (limits.recovering, limits.voters_outdated) = flags;
        has_new_list || has_new_flags
    }

    /// Called once, at start. If the log has lost committed records, the remaining ones are still protected. The
    /// records after them are fetched again and may be truncated like any others.
    pub(crate) fn note_lost_records(&mut self, cx: &mut Cx) {
        if !self.lost_committed_records() {
            return;
        }
        let end = self.log.end().offset;
        let is_shorter = end < self.mark.end.offset;
        let held = if is_shorter { self.mark.held().min(end) } else { 0 };
        if self.mark.held != Some(held) {
            self.mark.held = Some(held);
            // If the quorum has lost these records too, their offsets will be used again.
            self.mark.acknowledged.values_mut().for_each(|offset| *offset = held.min(*offset));
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
        self.report_lost_records(cx);
    }

    /// The only voter of a quorum cannot fetch lost records from any other node, so it must stop.
    fn report_lost_records(&mut self, cx: &mut Cx) {
        let (end, mark) = (self.log.end(), self.mark.end);
        let had = match mark.offset {
            0 => "had records, or had fetched a snapshot".to_owned(),
            _ => format!("had committed records up to {mark}"),
        };
        let message = format!(
            "the metadata log ends at {end}, but it {had}. The log was deleted, or an old copy was put in its place"
        );
        if self.is_only_voter() {
            let message = format!(
                "{message}. This node is the only voter of its quorum, so no other voter has the missing records. Put the newest copy \
                 of __cluster_metadata-0 back. Or use `quorate recover` on this directory and those of the brokers, which have \
                 copies of the log"
            );
            return self.stop(cx, message);
        }
        let message = format!(
            "{message}. This node does not vote until it has the missing records from a leader. If every node has lost them, \
             use `quorate recover`"
        );
        cx.push(Action::Log { level: LogLevel::Warn, message });
    }

    /// Called once, at start. The quorum knows this directory under another node id: it was copied, and `node.id` was
    /// changed.
    pub(crate) fn refuse_copied_directory(&mut self, cx: &mut Cx) {
        let local = self.config.local_key();
        let owners = self.mark.voters.iter().filter(|it| it.directory_id == local.directory_id);
        let owners: Vec<NodeId> = owners.map(|it| it.id).collect();
        if let Some(owner) = owners.first()
            && !owners.contains(&local.id)
        {
            let message = format!(
                "this directory belongs to node {owner}, and this is node {}: node.id in meta.properties was changed. If disks were \
                 swapped, write node.id={owner} there again, and give each disk back to its node. If this is a copy, both nodes would \
                 count as one disk: run `quorate quorum replace-controller` here",
                local.id
            );
            self.stop(cx, message);
        }
    }

    /// This process has to end, to protect data.
    pub(crate) fn stop(&mut self, cx: &mut Cx, reason: String) {
        self.shut_down = true;
        cx.push(Action::Stop { reason });
    }
}

impl AsFollower<'_> {
    /// A snapshot has no batch to compare, and that of a static quorum names no directory. If it reached the disk first,
    /// a power cut would leave a log that any quorum with the same node ids could continue.
    pub(crate) fn save_voters_before_first_snapshot(&mut self, cx: &mut Cx) {
        let knows_others = self.known_directories.keys().any(|it| it.id != self.config.node_id);
        if self.mark.voters.is_empty() && knows_others {
            self.mark_mut().voters = self.known_voter_keys();
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
    }

    /// The log is empty again because the leader never had these records. That does not count as a loss.
    pub(crate) fn note_emptied_log(&mut self, cx: &mut Cx) {
        if self.log.end().offset == 0 && self.mark.end.offset == 0 && !self.mark.voters.is_empty() {
            // The next mark needs this. Otherwise a start would take the log's last epoch for that of a recovery.
            let last_recovery = self.mark.last_recovery;
            *self.mark_mut() = CommittedMark { last_recovery, ..CommittedMark::default() };
            cx.push(Action::SaveCommitted(CommittedMark::default()));
        }
    }
}
