use crate::{BatchId, RecoveredState};
use quorate_base::{Epoch, Offset, OffsetAndEpoch, RECOVERY_EPOCH_MARGIN};
use std::collections::{BTreeSet, VecDeque};

/// The ends of this many epochs are remembered after their records have been deleted.
const DELETED_EPOCHS_MAX: usize = 1000;

/// What this crate knows about the log: where it and each epoch start and end, how far it is synced, and which
/// snapshots exist.
#[derive(Clone, Debug)]
pub(crate) struct LogView {
    start: Offset,
    end: Offset,
    /// (epoch, first offset), both ascending.
    epochs: Vec<(Epoch, Offset)>,
    /// Where the last epochs before `start` end, ascending. They show a divergence that a snapshot would hide.
    deleted_epochs: VecDeque<OffsetAndEpoch>,
    persisted: Offset,
    /// The batches that may not be committed, and the last committed one before them. Peers may name any offset, but
    /// only the end of a batch can be committed or be a truncation point. A new leader has to show the last of these
    /// batches that both logs should share.
    batches: VecDeque<BatchId>,
    /// Below this offset the batch ends are not known: any offset may be one.
    batches_from: Offset,
    /// Without the bootstrap checkpoint (0, 0), which is never served.
    snapshots: BTreeSet<OffsetAndEpoch>,
}

/// The result of checking a fetch position against the leader's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchPosition {
    /// The position is in the log.
    Valid,
    /// The logs differ. This is where the leader's log ends for the fetcher's last epoch, or for the next smaller one.
    Diverging(OffsetAndEpoch),
    /// The records have been deleted: the fetcher needs this snapshot.
    Snapshot(OffsetAndEpoch),
}

impl LogView {
    pub fn new(recovered: &RecoveredState) -> LogView {
        let log = &recovered.log;
        assert!(log.start <= log.end.offset, "the log ends before it starts");
        assert!(
            recovered.snapshots.iter().all(|id| id.offset <= log.end.offset),
            "a snapshot ends after the log: its installation was not finished, and the log must be \
             reset to it first"
        );
        for pair in log.epoch_starts.windows(2) {
            assert!(pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1, "epochs do not ascend");
        }
        let last_batches = &recovered.last_batches;
        for pair in last_batches.windows(2) {
            assert_eq!(pair[0].end_offset, pair[1].base_offset, "a batch is missing");
        }
        if let Some(last) = last_batches.last() {
            assert_eq!(last.end_offset, log.end.offset, "the last batch is missing");
        }
        let base = recovered.snapshots.iter().find(|id| id.offset == log.start);
        let base_epoch = if log.start == 0 { Some(0) } else { base.map(|id| id.epoch) };
        let empty = log.start == log.end.offset;
        let base_epoch = if empty { Some(log.end.epoch) } else { base_epoch };
        let before_start = base_epoch.map(|epoch| OffsetAndEpoch { offset: log.start, epoch });
        LogView {
            start: log.start,
            end: log.end.offset,
            deleted_epochs: before_start.into_iter().collect(),
            epochs: log.epoch_starts.clone(),
            persisted: log.end.offset,
            batches: last_batches.iter().copied().collect(),
            batches_from: last_batches.first().map_or(log.end.offset, |first| first.base_offset),
            snapshots: recovered.snapshots.iter().copied().filter(|id| id.offset > 0).collect(),
        }
    }

    pub fn start(&self) -> Offset {
        self.start
    }

    /// One past the last record, and its epoch.
    pub fn end(&self) -> OffsetAndEpoch {
        OffsetAndEpoch { offset: self.end, epoch: self.last_epoch() }
    }

    /// Epoch of the record before `start`, if known. It is the last epoch of an empty log.
    fn base_epoch(&self) -> Option<Epoch> {
        self.deleted_epochs.back().map(|it| it.epoch)
    }

    /// The earliest epoch that this log knows, which may be that of the record before its start.
    pub fn first_epoch(&self) -> Epoch {
        self.base_epoch().or(self.epochs.first().map(|(epoch, _)| *epoch)).unwrap_or(0)
    }

    pub fn last_epoch(&self) -> Epoch {
        self.epochs.last().map(|(epoch, _)| *epoch).or(self.base_epoch()).unwrap_or(0)
    }

    /// All below is synced.
    pub fn persisted(&self) -> Offset {
        self.persisted
    }

    pub fn latest_snapshot(&self) -> Option<OffsetAndEpoch> {
        self.snapshots.last().copied()
    }

    pub fn has_snapshot(&self, id: OffsetAndEpoch) -> bool {
        self.snapshots.contains(&id)
    }

    pub fn add_snapshot(&mut self, id: OffsetAndEpoch) {
        if id.offset > 0 {
            self.snapshots.insert(id);
        }
    }

    pub fn remove_snapshot(&mut self, id: OffsetAndEpoch) {
        self.snapshots.remove(&id);
    }

    /// Epoch of the record before `end`; `None` if it is not known.
    pub fn epoch_before(&self, end: Offset) -> Option<Epoch> {
        if end > self.end || end < self.start {
            return None;
        }
        if end == self.start {
            return if self.start == 0 {
                Some(0)
            } else {
                self.snapshots.iter().find(|id| id.offset == end).map(|id| id.epoch)
            };
        }
        self.epochs.iter().rev().find(|(_, start)| *start < end).map(|(epoch, _)| *epoch)
    }

    pub fn append(&mut self, batch: BatchId) {
        let BatchId { base_offset, end_offset, epoch, .. } = batch;
        assert_eq!(base_offset, self.end, "a batch must follow the log's end");
        assert!(end_offset > base_offset, "a batch has records");
        assert!(epoch >= self.last_epoch(), "epochs in the log never go back");
        if self.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            self.epochs.push((epoch, base_offset));
        }
        self.end = end_offset;
        self.batches.push_back(batch);
    }

    /// The last batch that ends at or below `offset`, if it is known.
    pub fn last_batch_until(&self, offset: Offset) -> Option<BatchId> {
        let whole = self.batches.partition_point(|batch| batch.end_offset <= offset);
        whole.checked_sub(1).map(|last| self.batches[last])
    }

    /// The end of the last whole batch at or below `offset`.
    pub fn round_down_to_batch(&self, offset: Offset) -> Offset {
        match self.last_batch_until(offset) {
            Some(last) => last.end_offset.max(offset.min(self.batches_from)),
            None => offset.min(self.batches_from),
        }
    }

    /// Everything below `offset`, the end of a batch, is committed. Of the batches below it, only the last one is still
    /// needed.
    pub fn committed(&mut self, offset: Offset) {
        let whole = self.batches.partition_point(|batch| batch.end_offset <= offset);
        self.batches.drain(..whole.saturating_sub(1));
        self.batches_from = self.batches_from.max(offset);
    }

    /// Records a sync. A report that does not fit the log (any more) is ignored.
    pub fn set_persisted(&mut self, to: OffsetAndEpoch) {
        if to.offset > self.persisted
            && to.offset <= self.end
            && self.epoch_before(to.offset) == Some(to.epoch)
        {
            self.persisted = to.offset;
        }
    }

    pub fn truncate(&mut self, to: Offset) {
        assert!(self.start <= to && to <= self.end, "truncation outside of the log");
        self.epochs.retain(|(_, start)| *start < to);
        self.batches.truncate(self.batches.partition_point(|batch| batch.end_offset <= to));
        self.batches_from = self.batches_from.min(to);
        self.end = to;
        self.persisted = self.persisted.min(to);
    }

    pub fn move_start(&mut self, start: Offset) {
        if start <= self.start {
            return;
        }
        assert!(start <= self.end, "records that do not exist cannot be deleted");
        self.remember_epochs_before(start);
        if start == self.end {
            self.epochs.clear();
        } else {
            let keep = self.epochs.iter().rposition(|(_, first)| *first <= start).unwrap_or(0);
            self.epochs.drain(..keep);
            if let Some(first) = self.epochs.first_mut() {
                first.1 = first.1.max(start);
            }
        }
        self.start = start;
    }

    fn remember_epochs_before(&mut self, start: Offset) {
        for (index, &(epoch, _)) in self.epochs.iter().take_while(|it| it.1 < start).enumerate() {
            let offset = self.epochs.get(index + 1).map_or(start, |next| next.1.min(start));
            self.deleted_epochs.pop_back_if(|it| it.epoch == epoch);
            self.deleted_epochs.push_back(OffsetAndEpoch { offset, epoch });
        }
        self.deleted_epochs.drain(..self.deleted_epochs.len().saturating_sub(DELETED_EPOCHS_MAX));
    }

    /// A snapshot replaced the whole log.
    pub fn reset_to(&mut self, id: OffsetAndEpoch) {
        self.start = id.offset;
        self.end = id.offset;
        self.persisted = id.offset;
        self.batches.clear();
        self.batches_from = id.offset;
        self.epochs.clear();
        self.deleted_epochs = VecDeque::from([id]);
        self.add_snapshot(id);
    }

    /// The end of `epoch`, or of the largest epoch below it.
    pub fn end_offset_for_epoch(&self, epoch: Epoch) -> OffsetAndEpoch {
        if epoch >= self.last_epoch() {
            return self.end();
        }
        let after = self.epochs.partition_point(|(e, _)| *e <= epoch);
        let offset = self.epochs.get(after).map_or(self.end, |(_, start)| *start);
        match after.checked_sub(1).and_then(|i| self.epochs.get(i)) {
            Some((floor, _)) => OffsetAndEpoch { offset, epoch: *floor },
            // `epoch` is older than everything in the log, so it ends at or before the start of the log.
            None => OffsetAndEpoch { offset, epoch: self.base_epoch().unwrap_or(0).min(epoch) },
        }
    }

    /// Checks the position from which a replica wants to fetch, as Kafka's leader does.
    pub fn validate_offset_and_epoch(
        &self,
        fetch_offset: Offset,
        last_fetched_epoch: Epoch,
    ) -> FetchPosition {
        if fetch_offset == 0
            && let Some(latest) = self.latest_snapshot()
        {
            // An empty replica catches up faster with a snapshot than with the log.
            return FetchPosition::Snapshot(latest);
        }
        if self.start == 0 && fetch_offset == 0 && last_fetched_epoch == 0 {
            return FetchPosition::Valid;
        }
        if let Some(position) = self.validate_pre_recovery_fetch(fetch_offset, last_fetched_epoch) {
            return position;
        }
        // Only the first snapshot after the log's start knows what was before it.
        let earliest = self.snapshots.iter().find(|id| id.offset >= self.start);
        if let (Some(earliest), Some(latest)) = (earliest, self.snapshots.last())
            && (fetch_offset < self.start
                || (fetch_offset == self.start
                    && self.epoch_before(self.start) != Some(last_fetched_epoch))
                || last_fetched_epoch < earliest.epoch)
        {
            return FetchPosition::Snapshot(*latest);
        }
        position_in(self.end_offset_for_epoch(last_fetched_epoch), fetch_offset, last_fetched_epoch)
    }

    /// The same for a replica that has not compared its log with this one yet. It gets a snapshot only if its log does not diverge, or
    /// if nothing is known about its last epoch.
    pub fn validate_for_comparison(&self, offset: Offset, last_epoch: Epoch) -> FetchPosition {
        // No record has epoch 0. `backup` and `shadow` ask for the newest snapshot with it.
        let known = self.known_end_of(last_epoch).filter(|_| offset > 0 && last_epoch > 0);
        let position = self.validate_pre_recovery_fetch(offset, last_epoch);
        known
            .map(|known| position.unwrap_or(position_in(known, offset, last_epoch)))
            .filter(|it| *it != FetchPosition::Valid || offset >= self.start)
            .unwrap_or_else(|| self.validate_offset_and_epoch(offset, last_epoch))
    }

    /// The end of `epoch`, or of the largest epoch below it, also among the deleted records.
    fn known_end_of(&self, epoch: Epoch) -> Option<OffsetAndEpoch> {
        if self.epochs.first().is_some_and(|(first, _)| *first <= epoch) {
            return Some(self.end_offset_for_epoch(epoch));
        }
        self.deleted_epochs.iter().rfind(|it| it.epoch <= epoch).copied()
    }

    /// Checks a replica that was not part of a recovery (`quorate recover`) and has all records that were kept, or
    /// lost ones.
    ///
    /// First it has to truncate the lost records. A broker that has committed some of them exits because of that. With
    /// a snapshot instead, it would delete the data of every topic that the snapshot lacks. After the truncation it
    /// gets a snapshot: it may have an older one of the lost part, and Kafka's brokers start from their newest
    /// snapshot, wherever their log ends.
    fn validate_pre_recovery_fetch(&self, end: Offset, last_epoch: Epoch) -> Option<FetchPosition> {
        let next = self.epochs.partition_point(|(epoch, _)| *epoch <= last_epoch);
        let (epoch, kept_end) = *self.epochs.get(next)?;
        let kept_epoch = match next.checked_sub(1) {
            Some(kept) => self.epochs[kept].0,
            None => self.base_epoch()?,
        };
        // A shorter log with a later epoch has lost records too: the kept log ends with records that were not committed.
        let is_behind = end < kept_end && last_epoch <= kept_epoch;
        if epoch.saturating_sub(kept_epoch) < RECOVERY_EPOCH_MARGIN || is_behind {
            return None;
        }
        if end > kept_end || last_epoch != kept_epoch {
            let known = self.end_offset_for_epoch(last_epoch);
            // At the start of this log, the replica may have another last epoch. There is nothing that it could truncate.
            let truncates = known != OffsetAndEpoch { offset: end, epoch: last_epoch };
            return truncates.then_some(FetchPosition::Diverging(known));
        }
        self.latest_snapshot().filter(|id| id.offset > kept_end).map(FetchPosition::Snapshot)
    }

    /// Where to truncate this log so that it agrees with a leader whose log has `theirs` as the end of that epoch.
    pub fn truncation_point(&self, remote: OffsetAndEpoch) -> Offset {
        let local = self.end_offset_for_epoch(remote.epoch);
        let point = if local.epoch == remote.epoch {
            local.offset.min(remote.offset)
        } else {
            local.offset
        };
        point.clamp(self.start, self.end)
    }
}

/// Compares the end of a replica's log with the end that the leader knows for that epoch, or for the next smaller one.
fn position_in(known: OffsetAndEpoch, offset: Offset, last_epoch: Epoch) -> FetchPosition {
    if known.epoch != last_epoch || known.offset < offset {
        FetchPosition::Diverging(known)
    } else {
        FetchPosition::Valid
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogSummary;

    fn log(
        start: Offset,
        epochs: &[(Epoch, Offset)],
        end: Offset,
        snaps: &[(i64, i32)],
    ) -> LogView {
        let epoch = epochs.last().map_or(0, |(e, _)| *e);
        LogView::new(&RecoveredState {
            log: LogSummary {
                start,
                end: OffsetAndEpoch { offset: end, epoch },
                epoch_starts: epochs.to_vec(),
            },
            snapshots: snaps
                .iter()
                .map(|(o, e)| OffsetAndEpoch { offset: *o, epoch: *e })
                .collect(),
            ..RecoveredState::default()
        })
    }

    fn batch(base_offset: Offset, end_offset: Offset, epoch: Epoch) -> BatchId {
        BatchId { base_offset, end_offset, epoch, crc: 7 }
    }

    fn at(offset: Offset, epoch: Epoch) -> OffsetAndEpoch {
        OffsetAndEpoch { offset, epoch }
    }

    #[test]
    fn end_offsets_of_epochs() {
        let log = log(0, &[(1, 0), (3, 10), (7, 20)], 30, &[]);
        assert_eq!(log.end_offset_for_epoch(0), at(0, 0));
        assert_eq!(log.end_offset_for_epoch(1), at(10, 1));
        assert_eq!(log.end_offset_for_epoch(2), at(10, 1));
        assert_eq!(log.end_offset_for_epoch(3), at(20, 3));
        assert_eq!(log.end_offset_for_epoch(6), at(20, 3));
        assert_eq!(log.end_offset_for_epoch(7), at(30, 7));
        assert_eq!(log.end_offset_for_epoch(9), at(30, 7));
    }

    #[test]
    fn fetch_positions_without_snapshot() {
        let log = log(0, &[(1, 0), (3, 10)], 20, &[]);
        assert_eq!(log.validate_offset_and_epoch(0, 0), FetchPosition::Valid);
        assert_eq!(log.validate_offset_and_epoch(10, 1), FetchPosition::Valid);
        assert_eq!(log.validate_offset_and_epoch(20, 3), FetchPosition::Valid);
        assert_eq!(log.validate_offset_and_epoch(21, 3), FetchPosition::Diverging(at(20, 3)));
        assert_eq!(log.validate_offset_and_epoch(12, 1), FetchPosition::Diverging(at(10, 1)));
        assert_eq!(log.validate_offset_and_epoch(12, 2), FetchPosition::Diverging(at(10, 1)));
        assert_eq!(log.validate_offset_and_epoch(15, 9), FetchPosition::Diverging(at(20, 3)));
        assert_eq!(log.validate_offset_and_epoch(5, 0), FetchPosition::Diverging(at(0, 0)));
    }

    #[test]
    fn fetch_positions_with_snapshots() {
        let mut log = log(0, &[(1, 0), (3, 10)], 20, &[(0, 0), (5, 1), (12, 3)]);
        assert_eq!(log.validate_offset_and_epoch(0, 0), FetchPosition::Snapshot(at(12, 3)));
        assert_eq!(log.validate_offset_and_epoch(1, 1), FetchPosition::Valid);
        assert_eq!(log.validate_offset_and_epoch(15, 0), FetchPosition::Snapshot(at(12, 3)));
        log.move_start(12);
        assert_eq!(log.validate_offset_and_epoch(11, 3), FetchPosition::Snapshot(at(12, 3)));
        assert_eq!(log.validate_offset_and_epoch(12, 3), FetchPosition::Valid);
        assert_eq!(log.validate_offset_and_epoch(12, 1), FetchPosition::Snapshot(at(12, 3)));
        assert_eq!(log.validate_offset_and_epoch(20, 3), FetchPosition::Valid);
    }

    #[test]
    fn pre_recovery_replica_gets_post_recovery_snapshot() {
        let mut log = log(0, &[(1, 0), (2, 5), (10_002, 10)], 20, &[]);
        assert_eq!(log.validate_offset_and_epoch(10, 2), FetchPosition::Valid);
        log.add_snapshot(at(15, 10_002));
        assert_eq!(log.validate_offset_and_epoch(10, 2), FetchPosition::Snapshot(at(15, 10_002)));
        // It first truncates the lost records; a running broker that has committed them exits.
        assert_eq!(log.validate_offset_and_epoch(17, 3), FetchPosition::Diverging(at(10, 2)));
        assert_eq!(log.validate_offset_and_epoch(17, 2), FetchPosition::Diverging(at(10, 2)));
        assert_eq!(log.validate_offset_and_epoch(11, 10_002), FetchPosition::Valid);
        // A replica that lacks some of the kept records has none of the lost ones.
        assert_eq!(log.validate_offset_and_epoch(8, 2), FetchPosition::Snapshot(at(15, 10_002)));
        // Unless the kept log ends with records that a later leader had replaced.
        assert_eq!(log.validate_offset_and_epoch(8, 3), FetchPosition::Diverging(at(10, 2)));
        // The result is the same while the log starts where the kept log ended.
        log.move_start(10);
        assert_eq!(log.validate_offset_and_epoch(10, 2), FetchPosition::Snapshot(at(15, 10_002)));
        assert_eq!(log.validate_offset_and_epoch(17, 2), FetchPosition::Diverging(at(10, 2)));
    }

    #[test]
    fn replica_at_start_of_log_gets_snapshot_instead_of_nothing_to_truncate() {
        let log = log(15, &[(10_002, 15)], 20, &[(15, 2)]);
        assert_eq!(log.validate_offset_and_epoch(15, 2), FetchPosition::Valid);
        assert_eq!(log.validate_offset_and_epoch(15, 1), FetchPosition::Snapshot(at(15, 2)));
        assert_eq!(log.validate_offset_and_epoch(17, 1), FetchPosition::Diverging(at(15, 1)));
        // After a restart, the log can start with a segment that no snapshot ends at.
        let log = self::log(15, &[(10_002, 15)], 20, &[(17, 10_002)]);
        assert_eq!(log.validate_offset_and_epoch(15, 2), FetchPosition::Snapshot(at(17, 10_002)));
    }

    /// The oracle is the same log without retention.
    #[test]
    fn retention_hides_no_divergence() {
        let whole = log(0, &[(1, 0), (3, 4), (4, 5), (7, 9)], 12, &[(12, 7)]);
        for (first, second) in (1..=12).flat_map(|first| (first..=12).map(move |it| (first, it))) {
            let mut log = whole.clone();
            log.move_start(first);
            log.move_start(second);
            for (offset, epoch) in (1..15).flat_map(|offset| (1..9).map(move |it| (offset, it))) {
                let expected = match whole.validate_for_comparison(offset, epoch) {
                    FetchPosition::Valid if offset < second => FetchPosition::Snapshot(at(12, 7)),
                    other => other,
                };
                let got = log.validate_for_comparison(offset, epoch);
                assert_eq!(got, expected, "({offset}, {epoch}) with starts {first}, {second}");
            }
        }
    }

    #[test]
    fn replica_from_before_all_known_epochs_gets_a_snapshot() {
        let mut log = log(0, &[(1, 0)], 10, &[]);
        log.reset_to(at(100, 7));
        assert_eq!(log.validate_for_comparison(50, 6), FetchPosition::Snapshot(at(100, 7)));
        for epoch in 8..2000 {
            log.append(batch(log.end, log.end + 1, epoch));
        }
        let end = log.end();
        log.add_snapshot(end);
        log.move_start(end.offset);
        assert_eq!(log.deleted_epochs.len(), DELETED_EPOCHS_MAX);
        assert_eq!(log.validate_for_comparison(105, 8), FetchPosition::Snapshot(end));
    }

    #[test]
    fn bootstrap_checkpoint_is_never_offered() {
        let log = log(0, &[(1, 0)], 3, &[(0, 0)]);
        assert_eq!(log.validate_offset_and_epoch(0, 0), FetchPosition::Valid);
        assert_eq!(log.latest_snapshot(), None);
    }

    #[test]
    fn truncation_agrees_with_the_leader() {
        let log = log(0, &[(1, 0), (3, 10), (7, 20)], 30, &[]);
        assert_eq!(log.truncation_point(at(15, 3)), 15);
        assert_eq!(log.truncation_point(at(99, 3)), 20);
        assert_eq!(log.truncation_point(at(5, 2)), 10);
        assert_eq!(log.truncation_point(at(0, 0)), 0);
    }

    #[test]
    fn offset_inside_of_a_batch_is_rounded_down() {
        let mut log = log(0, &[(1, 0)], 10, &[]);
        log.append(batch(10, 20, 1));
        log.append(batch(20, 30, 1));
        let rounded =
            |log: &LogView, offsets: [Offset; 5]| offsets.map(|it| log.round_down_to_batch(it));
        // Batch ends are unknown in the part that existed at start.
        assert_eq!(rounded(&log, [7, 10, 19, 20, 29]), [7, 10, 10, 20, 20]);
        log.committed(20);
        assert_eq!(rounded(&log, [20, 21, 29, 30, 31]), [20, 20, 20, 30, 30]);
        log.truncate(5);
        log.append(batch(5, 15, 2));
        assert_eq!(rounded(&log, [4, 5, 6, 14, 15]), [4, 5, 5, 5, 15]);
        log.reset_to(at(100, 7));
        log.append(batch(100, 110, 7));
        assert_eq!(rounded(&log, [99, 100, 105, 109, 110]), [99, 100, 100, 100, 110]);
    }

    #[test]
    fn stale_sync_report_is_ignored_after_truncation() {
        let mut log = log(0, &[(1, 0)], 10, &[]);
        log.append(batch(10, 20, 2));
        log.truncate(12);
        log.append(batch(12, 25, 4));
        log.set_persisted(at(20, 2));
        assert_eq!(log.persisted(), 10);
        log.set_persisted(at(25, 4));
        assert_eq!(log.persisted(), 25);
    }

    #[test]
    fn installed_snapshot_is_the_whole_log() {
        let mut log = log(0, &[(1, 0)], 10, &[]);
        log.reset_to(at(100, 7));
        assert_eq!(log.end(), at(100, 7));
        assert_eq!(log.validate_offset_and_epoch(100, 7), FetchPosition::Valid);
        log.append(batch(100, 101, 8));
        assert_eq!(log.validate_offset_and_epoch(100, 7), FetchPosition::Valid);
        assert_eq!(log.epoch_before(101), Some(8));
    }
}
