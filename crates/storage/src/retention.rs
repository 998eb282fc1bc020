//! Deletes old snapshots and segments by Kafka's rules for the metadata log.

use crate::SnapshotReader;
use crate::error::StorageError;
use crate::log::LogWriter;
use crate::own_snapshots::Origin;
use crate::snapshot::Snapshots;
use quorate_base::{Offset, OffsetAndEpoch};
use std::collections::BTreeMap;

/// How long a snapshot is kept after a read. A follower fetches it in slices, and would have to start again. Kafka
/// delays the deletion of the file by the same time.
pub const READ_GRACE_MS: i64 = 60_000;

/// Once there is a newer snapshot, the previous one is kept for its readers for this time, plus the time for a download
/// of its size. New followers start with the newest snapshot. A reader that has not finished by then is not a follower,
/// or can start again.
const DOWNLOAD_MS: i64 = 300_000;
/// The slowest download for which a snapshot is kept.
const DOWNLOAD_BYTES_PER_MS: u64 = 256;

/// Only whole segments can be deleted. So a small disk gets smaller ones: at least this many fit on it.
const SEGMENTS_PER_DISK_MIN: u64 = 16;
/// Even on a full disk, a segment may grow to this size.
const SMALL_SEGMENT_BYTES: u64 = 1024 * 1024;
/// The room for the records until the next cleanup is a quarter of the space, but at most this.
const RESERVE_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// How much history to keep. `None` means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// `metadata.max.retention.bytes`: segments and snapshots together.
    pub max_bytes: Option<u64>,
    /// `metadata.max.retention.ms`: age of a snapshot's last record.
    pub max_ms: Option<i64>,
    /// The records of this many milliseconds are kept, whatever the limits are.
    pub min_ms: Option<i64>,
    /// The free space on the disk, if it is known. The next records and snapshots need room, so it overrides the other fields and
    /// all readers. Otherwise a user who writes fast could fill the disks of all voters.
    pub free_bytes: Option<u64>,
}

impl Default for Retention {
    fn default() -> Retention {
        Retention {
            max_bytes: Some(100 * 1024 * 1024),
            max_ms: Some(7 * 24 * 3600 * 1000),
            min_ms: None,
            free_bytes: None,
        }
    }
}

/// What a cleanup removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CleanupResult {
    /// Snapshots removed, oldest first.
    pub snapshots: Vec<OffsetAndEpoch>,
    /// Segments removed.
    pub segments: usize,
    /// Whether a larger disk would have kept some of this.
    pub was_disk_short: bool,
}

/// The snapshots that followers are fetching.
#[derive(Clone, Debug, Default)]
pub struct SnapshotReads {
    last_ms: BTreeMap<OffsetAndEpoch, i64>,
}

impl SnapshotReads {
    /// Records a read of that snapshot. `now_ms` is wall time.
    pub fn note(&mut self, id: OffsetAndEpoch, now_ms: i64) {
        self.last_ms.insert(id, now_ms);
    }

    /// The snapshots read within the last [`READ_GRACE_MS`].
    pub fn in_use(&mut self, now_ms: i64) -> Vec<OffsetAndEpoch> {
        self.last_ms.retain(|_, read_ms| now_ms.saturating_sub(*read_ms) < READ_GRACE_MS);
        self.last_ms.keys().copied().collect()
    }
}

/// Removes the oldest snapshots while they are too old or the total size is too large, and the segments that only they
/// needed. Always keeps the newest snapshot, and everything at or above `high_watermark`. `now_ms` is wall time.
pub fn clean(
    log: &mut LogWriter,
    snapshots: &Snapshots,
    retention: Retention,
    high_watermark: Offset,
    now_ms: i64,
) -> Result<CleanupResult, StorageError> {
    clean_unless_read(log, snapshots, retention, high_watermark, now_ms, &[])
}

/// Like [`clean`], but stops at the first snapshot that is `in_use`, for as long as its download takes. The next
/// cleanup continues there.
pub fn clean_unless_read(
    log: &mut LogWriter,
    snapshots: &Snapshots,
    retention: Retention,
    high_watermark: Offset,
    now_ms: i64,
    in_use: &[OffsetAndEpoch],
) -> Result<CleanupResult, StorageError> {
    let ids = snapshots.list()?;
    // One bad inode must not stop the cleanup until the disk is full.
    let size_of = |id| snapshots.size_bytes(id).unwrap_or(0);
    let (mut bytes, mut newest_bytes) = (0, 0);
    for id in ids.iter().filter(|id| log.own_snapshots.origin(**id) != Origin::Foreign) {
        newest_bytes = size_of(*id);
        bytes += newest_bytes;
    }
    let used = bytes + log.reader().size_bytes_from(0);
    let space = retention.free_bytes.unwrap_or(u64::MAX).saturating_add(used);
    if retention.free_bytes.is_some() {
        log.segment_bytes_for_disk = (space / SEGMENTS_PER_DISK_MIN).max(SMALL_SEGMENT_BYTES);
    }
    let reserve = 2 * newest_bytes + (space / 4).min(RESERVE_BYTES_MAX);
    let (mut keep_from, mut was_disk_short) = (None::<OffsetAndEpoch>, false);
    let mut last_readable = None;
    let age = |it: SnapshotReader| now_ms.saturating_sub(it.last_contained_log_timestamp_ms());
    // This opens each snapshot that it reaches, while appends wait.
    let mut own = ids.into_iter().filter(|id| !log.is_stray(*id)).peekable();
    let with_age = |id| Some((id, age(snapshots.open(id).ok()?)));
    let mut of_the_past = own.clone().filter_map(with_age).filter(|(_, ms)| *ms >= 0).peekable();
    while let (Some(old), Some(&next)) = (own.next(), own.peek()) {
        if next.offset > high_watermark {
            break;
        }
        let of_log = log.reader().size_bytes_from(keep_from.map_or(0, |it| it.offset));
        let is_nearly_full = bytes + of_log + reserve > space;
        let next_age_ms = snapshots.open(next).ok().map(age);
        // A wrong clock may have dated it years ahead. It is at least as old as any later one.
        let next_age_ms = next_age_ms.map(|it| match it {
            ..0 => {
                while of_the_past.next_if(|(id, _)| *id <= next).is_some() {}
                of_the_past.peek().map_or(it, |(_, later)| *later)
            }
            _ => it,
        });
        let is_recent = |ms| next_age_ms.is_some_and(|it| it < ms);
        let old_bytes = size_of(old);
        let is_needed = retention.min_ms.is_some_and(is_recent)
            || in_use.contains(&old) && is_recent(download_ms(old_bytes));
        if is_needed && !is_nearly_full {
            break;
        }
        let too_large = retention.max_bytes.is_some_and(|max| bytes + of_log > max);
        let is_older = |max_ms| match snapshots.open(old) {
            // The snapshot is unusable. It must not block the cleanup of everything after it until the disk is full.
            Err(StorageError::Corrupt { .. }) => true,
            // Any other error may pass, and its time may be wrong. But it is at least as old as the next one.
            opened => {
                let own_ms = opened.ok().map(age).filter(|it| *it >= 0);
                own_ms.or(next_age_ms).is_some_and(|it| it > max_ms)
            }
        };
        let too_old = retention.max_ms.is_some_and(is_older);
        let is_due = !is_needed && (too_large || too_old);
        if !is_due && !is_nearly_full {
            break;
        }
        was_disk_short |= !is_due;
        bytes = bytes.saturating_sub(old_bytes);
        keep_from = Some(next);
        if next_age_ms.is_some() {
            last_readable = Some(next);
        }
    }
    // A snapshot that cannot be opened replaces nothing.
    let Some(keep_from) = last_readable else { return Ok(CleanupResult::default()) };
    // The log first: its start must never be above the oldest remaining snapshot.
    let segments = log.advance_start(keep_from.offset)?;
    let snapshots = snapshots.remove_below(keep_from.offset)?;
    Ok(CleanupResult { snapshots, segments, was_disk_short })
}

/// How long a follower may need for a snapshot of this size, after a newer one has replaced it.
fn download_ms(bytes: u64) -> i64 {
    DOWNLOAD_MS.saturating_add_unsigned(bytes / DOWNLOAD_BYTES_PER_MS)
}
