//! Applies committed records: replay on a standby, release on the active controller, and snapshots.

use crate::action::{Action, LogLevel, MemoryCopy, SnapshotJob};
use crate::node::Node;
use bytes::Bytes;
use quorate_base::{Now, Offset, OffsetAndEpoch};
use quorate_controller::Event as ControllerEvent;
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{self, Batch};
use std::time::Duration;

/// The maximum number of records that one step replays, so that votes and fetches never wait long for a replay.
const REPLAY_RECORDS_PER_STEP: usize = 10_000;
/// The size of one read from the log, for records that are no longer in memory.
const READ_BYTES: u32 = 4 * 1024 * 1024;

/// This many bytes of records at once are a sign of a burst: a storm of brokers, or topics that are created in bulk.
const BURST_BYTES: u64 = 32 * 1024;
/// A burst is over after this long without such records.
const BURST_PAUSE: Duration = Duration::from_millis(500);
/// About the size of a partition in a snapshot.
const SNAPSHOT_BYTES_PER_PARTITION: u64 = 120;

/// How far the log is replayed.
#[derive(Debug)]
pub(crate) struct ReplayProgress {
    /// All records below are in the controller's committed image.
    pub end: Offset,
    /// Epoch of the record before `end`.
    pub epoch: i32,
    /// Append time of the batch before `end`, wall clock.
    pub timestamp_ms: i64,
    /// Batches read from disk and not applied yet.
    pub read: Option<Bytes>,
    /// A read up to this high watermark is outstanding.
    pub reading: Option<Offset>,
    /// Up to this high watermark, no further whole batch is committed. A correct leader never reports a high
    /// watermark inside a batch.
    pub in_vain: Offset,
    /// Records are left to apply at the next timeout, which is due at once.
    pub more: bool,
}

/// When the last snapshot was written, and what came after it.
#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    /// Id of the newest snapshot, written or loaded.
    pub last: OffsetAndEpoch,
    /// When it was written, or when this process started.
    pub at: quorate_base::Time,
    /// Bytes of log after it.
    pub bytes: u64,
    /// When the current burst of records ends, unless it continues.
    pub burst_until: Option<quorate_base::Time>,
    /// A snapshot is being written.
    pub writing: bool,
    /// Why the leader's last snapshot was not installed. Without numbers, because they differ with each attempt.
    pub rejected: Option<String>,
}

impl Node {
    /// Applies records up to the high watermark, within the limit of one step. True if something was done that may
    /// cause more work.
    pub(crate) fn advance(&mut self, now: Now, out: &mut Vec<Action>) -> bool {
        let Some(high_watermark) = self.high_watermark else { return false };
        if self.is_active() {
            if high_watermark > self.applied.end {
                self.release(now, high_watermark);
                self.snapshot_if_due(now, out);
                return true;
            }
            return false;
        }
        let mut moved = false;
        if high_watermark > self.applied.end {
            moved = self.replay(now, high_watermark, out);
            self.snapshot_if_due(now, out);
        }
        // This node's own high watermark is never above the end of its log, even if the leader has more.
        let committed = self.raft.leader_high_watermark();
        if !self.has_caught_up && committed.is_some_and(|end| self.applied.end >= end) {
            self.has_caught_up = true;
            self.step_controller(now, ControllerEvent::CaughtUp);
        }
        moved | self.activate_if_ready(now, out)
    }

    /// Logs why the leader's snapshot was not installed: once per cause, not per attempt.
    pub(crate) fn report_rejected(&mut self, id: OffsetAndEpoch, why: &str, out: &mut Vec<Action>) {
        let cause: String = why.chars().filter(|it| !it.is_ascii_digit()).collect();
        if self.snapshots.rejected.as_ref() == Some(&cause) {
            return;
        }
        self.snapshots.rejected = Some(cause);
        let message = format!(
            "the leader's snapshot at {id} was not installed: {why}. This node stays behind until a snapshot is \
             installed; it retries by itself, with pauses of up to a minute"
        );
        out.push(Action::Log { level: LogLevel::Error, message });
    }

    /// Releases the active controller's own records, which are now committed. They are already in its images.
    fn release(&mut self, now: Now, high_watermark: Offset) {
        let batches = self.tail.from(self.applied.end);
        let batches = batches.expect("the tail holds all unapplied records");
        let (mut bytes, mut end, mut epoch, mut timestamp_ms) = (0, self.applied.end, 0, 0);
        for batch in batches.take_while(|batch| batch.end_offset <= high_watermark) {
            bytes += batch.bytes.len() as u64;
            (end, epoch, timestamp_ms) = (batch.end_offset, batch.epoch, batch.append_time_ms);
        }
        assert_eq!(end, high_watermark, "the high watermark is at the end of a batch");
        self.advance_replay(now, end, epoch, timestamp_ms, bytes);
        self.step_controller(now, ControllerEvent::Committed { end_offset: high_watermark });
    }

    /// Applies committed batches from memory, or requests them from the driver if they are only on disk.
    fn replay(&mut self, now: Now, high_watermark: Offset, out: &mut Vec<Action>) -> bool {
        let mut budget = if self.applied.more { 0 } else { REPLAY_RECORDS_PER_STEP as i64 };
        let before = self.applied.end;
        self.applied.more = false;
        while self.applied.end < high_watermark && self.fatal.is_none() {
            // The fetches must not outrun the replay: what is not applied stays in memory.
            self.tail.trim(self.applied.end);
            if budget <= 0 && !self.tail.is_over_limit() {
                self.applied.more = true;
                break;
            }
            let Some(next) = self.next_batch(high_watermark) else {
                if self.applied.reading.is_none() && high_watermark > self.applied.in_vain {
                    self.applied.reading = Some(high_watermark);
                    let (from, end) = (self.applied.end, high_watermark);
                    out.push(Action::ReadLog { from, end, max_bytes: READ_BYTES });
                }
                break;
            };
            budget -= i64::from(next.header.record_count);
            self.replay_batch(now, &next, out);
        }
        self.applied.end > before
    }

    /// The batch that starts where the image ends.
    fn next_batch(&mut self, high_watermark: Offset) -> Option<Batch> {
        let from = self.applied.end;
        if let Some(mut batches) = self.tail.from(from) {
            self.applied.read = None;
            let next = batches.next().filter(|batch| batch.end_offset <= high_watermark)?;
            return Batch::parse(&next.bytes, 0).ok();
        }
        let rest = self.applied.read.take()?;
        let batch = Batch::parse(&rest, 0).ok()?;
        if batch.bytes.len() < rest.len() {
            self.applied.read = Some(rest.slice(batch.bytes.len()..));
        }
        if batch.last_offset() < from {
            return self.next_batch(high_watermark);
        }
        (batch.header.end_offset() <= high_watermark).then_some(batch)
    }

    fn replay_batch(&mut self, now: Now, batch: &Batch, out: &mut Vec<Action>) {
        let header = &batch.header;
        assert_eq!(header.base_offset, self.applied.end, "replay leaves no gap");
        let records = match decode_records(batch) {
            Ok(records) => records,
            Err(why) => return self.fail(why, out),
        };
        let event = ControllerEvent::Replay {
            base_offset: header.base_offset,
            end_offset: header.end_offset(),
            epoch: header.partition_leader_epoch,
            append_time_ms: header.max_timestamp,
            records,
        };
        self.advance_replay(
            now,
            header.end_offset(),
            header.partition_leader_epoch,
            header.max_timestamp,
            batch.bytes.len() as u64,
        );
        self.step_controller(now, event);
    }

    fn advance_replay(&mut self, now: Now, end: Offset, epoch: i32, timestamp_ms: i64, bytes: u64) {
        self.applied.end = end;
        self.applied.epoch = epoch;
        self.applied.timestamp_ms = timestamp_ms;
        self.snapshots.bytes += bytes;
        if bytes >= BURST_BYTES {
            self.snapshots.burst_until = Some(now.time + BURST_PAUSE);
        }
    }

    /// Handles the batches from [`Action::ReadLog`].
    pub(crate) fn on_log_read(
        &mut self,
        from: Offset,
        batches: Result<Bytes, String>,
        out: &mut Vec<Action>,
    ) {
        let requested = self.applied.reading.take();
        match batches {
            Ok(bytes) if from == self.applied.end && bytes.is_empty() => {
                self.applied.in_vain = requested.unwrap_or(from);
            }
            Ok(bytes) if from == self.applied.end => self.applied.read = Some(bytes),
            // A snapshot was installed since the read was requested.
            Ok(_) => {}
            Err(why) if from == self.applied.end => self
                .fail(format!("committed records from offset {from} cannot be read: {why}"), out),
            Err(_) => {}
        }
    }

    /// Requests a snapshot of the committed state if enough records came after the last one.
    pub(crate) fn snapshot_if_due(&mut self, now: Now, out: &mut Vec<Action>) {
        let policy = self.config.snapshots;
        let by_time = !policy.max_interval.is_zero()
            && now.time.since(self.snapshots.at) >= policy.max_interval;
        // A snapshot during a burst is outdated at once, takes a processor, and keeps the old image in memory. So it waits,
        // unless the log after the last snapshot has become larger than a new one.
        self.snapshots.burst_until.take_if(|end| *end <= now.time);
        let size = self.committed().topics.partition_count() as u64 * SNAPSHOT_BYTES_PER_PARTITION;
        let waits = self.snapshots.burst_until.is_some() && self.snapshots.bytes < size;
        let for_broker = self.first_fetches.wants_snapshot(now.time);
        let due =
            for_broker || by_time || self.snapshots.bytes >= policy.max_bytes_between && !waits;
        if !due || !self.can_write_snapshot() || self.fatal.is_some() {
            return;
        }
        if for_broker {
            self.first_fetches.snapshot_begins(now.time);
        }
        self.snapshots.writing = true;
        self.snapshots.at = now.time;
        self.snapshots.bytes = 0;
        out.push(Action::WriteSnapshot(Box::new(self.snapshot_job())));
    }

    fn can_write_snapshot(&self) -> bool {
        let something_new = self.applied.end > self.snapshots.last.offset;
        // An open metadata transaction may still be aborted, and a snapshot must not contain half of it.
        let stable = !self.controller.in_transaction();
        // Kafka's controller exits if the transaction with the first records begins right after a snapshot.
        let has_begun = self.committed().features.has_metadata_version();
        something_new && stable && has_begun && !self.snapshots.writing
    }

    fn snapshot_job(&self) -> SnapshotJob {
        SnapshotJob {
            id: OffsetAndEpoch { offset: self.applied.end, epoch: self.applied.epoch },
            image: self.controller.committed().clone(),
            control_records: self.snapshot_control_records(self.applied.end),
            last_contained_log_timestamp_ms: self.applied.timestamp_ms,
        }
    }

    /// The state from which damaged files can be written again. `None` after a fatal error, and inside a metadata
    /// transaction, where no snapshot may end.
    pub fn memory_copy(&self) -> Option<MemoryCopy> {
        if self.fatal.is_some() || self.controller.in_transaction() {
            return None;
        }
        let start = self.tail.start().max(self.applied.end);
        let batches = self.tail.from(start)?.map(|it| it.bytes.clone()).collect();
        Some(MemoryCopy { snapshot: self.snapshot_job(), start, batches })
    }

    /// When a burst ends, which a snapshot may wait for.
    pub(crate) fn burst_timeout(&self) -> Option<(quorate_base::Time, &'static str)> {
        self.snapshots.burst_until.map(|end| (end, "the end of a burst of records"))
    }

    /// When the next snapshot by time is due, if there are new records.
    pub(crate) fn snapshot_timeout(&self) -> Option<(quorate_base::Time, &'static str)> {
        let interval: Duration = self.config.snapshots.max_interval;
        let wanted = !interval.is_zero() && self.can_write_snapshot();
        wanted.then(|| (self.snapshots.at + interval, "metadata snapshot"))
    }

    /// This node's state is wrong. It must stop before it writes anything.
    pub(crate) fn fail(&mut self, message: String, out: &mut Vec<Action>) {
        self.stop(message, false, out);
    }

    pub(crate) fn stop(&mut self, message: String, has_other_quorum: bool, out: &mut Vec<Action>) {
        if self.fatal.is_none() {
            out.push(Action::Log { level: LogLevel::Error, message: message.clone() });
            out.push(Action::Fatal { message: message.clone(), has_other_quorum });
            self.fatal = Some(message);
        }
    }
}

fn decode_records(batch: &Batch) -> Result<Vec<MetadataRecord>, String> {
    if batch.is_control() {
        return Ok(Vec::new());
    }
    let mut records = Vec::with_capacity(
        usize::try_from(batch.header.record_count).unwrap_or(0).min(batch::MAX_BATCH_RECORDS),
    );
    for record in batch.records() {
        let record = record.map_err(|error| {
            format!("batch at offset {} is not readable: {error}", batch.base_offset())
        })?;
        let value = record.value.unwrap_or_default();
        let (decoded, _version) = MetadataRecord::decode_framed(value).map_err(|error| {
            format!(
                "record at offset {} is not a metadata record this release knows: {error}",
                record.offset
            )
        })?;
        records.push(decoded);
    }
    Ok(records)
}
