//! The newest part of the log, kept in memory. Most fetches, and a standby's replay, read from here instead of from the
//! disk.

use crate::action::LogAppend;
use bytes::{Bytes, BytesMut};
use quorate_base::{Epoch, Offset};
use quorate_raft::LogRead;
use std::collections::VecDeque;

/// The maximum number of bytes that are copied into one response; the client then fetches again. The core thread
/// copies them, and each response keeps its copy until its client has read it.
const COPY_MAX: usize = 256 * 1024;
/// The same for a voter. It syncs each response before its next fetch, so this limits how fast the quorum commits.
const VOTER_COPY_MAX: usize = 1024 * 1024;
/// The most that one step of the node copies for other clients than voters. One commit can answer thousands of fetches, and the
/// server's budget sees their responses only afterwards.
const STEP_COPY_MAX: usize = 16 * COPY_MAX;

/// The copies of one step of the node.
#[derive(Default)]
pub struct Copies {
    /// The sum of their sizes.
    bytes: usize,
    /// The last one, with its first offset, and the end and the epoch of its last batch. Most fetches need the same.
    last: Option<((Offset, Offset, Epoch), Bytes)>,
}

/// A contiguous run of batches that ends where the log ends.
#[derive(Debug)]
pub struct LogTail {
    batches: VecDeque<LogAppend>,
    end: Offset,
    bytes: usize,
    max_bytes: usize,
}

impl LogTail {
    /// An empty tail of a log that ends at `end`. It keeps at most about `max_bytes`.
    pub fn new(end: Offset, max_bytes: usize) -> LogTail {
        LogTail { batches: VecDeque::new(), end, bytes: 0, max_bytes }
    }

    /// First offset that can be read from here. Equals the log's end if the tail is empty.
    pub fn start(&self) -> Offset {
        self.batches.front().map_or(self.end, |batch| batch.base_offset)
    }

    /// The log's end.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Adds the newest batch of the log, and drops old ones above the limit. Batches at or after `keep_from` are always
    /// kept, because they are not applied yet.
    pub fn push(&mut self, batch: LogAppend, keep_from: Offset) {
        assert_eq!(batch.base_offset, self.end, "the log's batches are contiguous");
        assert!(batch.end_offset > batch.base_offset, "a batch holds at least one record");
        self.end = batch.end_offset;
        self.bytes += batch.bytes.len();
        self.batches.push_back(batch);
        self.trim(keep_from);
    }

    /// Whether batches that are not applied yet keep the tail above its limit.
    pub fn is_over_limit(&self) -> bool {
        self.bytes > self.max_bytes && self.batches.len() > 1
    }

    /// Drops old batches above the limit, but none at or after `keep_from`.
    pub fn trim(&mut self, keep_from: Offset) {
        while self.is_over_limit() {
            let Some(oldest) = self.batches.front() else { break };
            if oldest.end_offset > keep_from {
                break;
            }
            self.bytes -= oldest.bytes.len();
            self.batches.pop_front();
        }
    }

    /// The log was truncated and now ends at `to`.
    pub fn truncate(&mut self, to: Offset) {
        while let Some(last) = self.batches.back() {
            if last.end_offset <= to {
                break;
            }
            assert!(last.base_offset >= to, "the log is truncated at batch boundaries");
            self.bytes -= last.bytes.len();
            self.batches.pop_back();
        }
        self.end = to;
    }

    /// The log was replaced by a snapshot and now starts and ends at `end`.
    pub fn reset(&mut self, end: Offset) {
        self.batches.clear();
        self.bytes = 0;
        self.end = end;
    }

    /// Whole batches from the one that contains `from`, before `end`, of about `max_bytes` but at least one, and their end.
    /// `None` if the tail starts after `from`.
    pub fn read(&self, read: LogRead, copies: &mut Copies) -> Option<(Bytes, Offset)> {
        let LogRead { from, end, max_bytes, is_for_voter } = read;
        let batches = || Some(self.from(from)?.take_while(|batch| batch.end_offset <= end));
        let first = batches()?.next()?;
        let copy_max = if is_for_voter { VOTER_COPY_MAX } else { COPY_MAX };
        let max_bytes = copy_max.min(max_bytes as usize);
        let (mut last, mut size) = (first, first.bytes.len());
        for next in batches()?.skip(1) {
            if size + next.bytes.len() > max_bytes {
                break;
            }
            (last, size) = (next, size + next.bytes.len());
        }
        let range = (first.base_offset, last.end_offset, last.epoch);
        if let Some((_, copy)) = copies.last.as_ref().filter(|it| it.0 == range) {
            return Some((copy.clone(), last.end_offset));
        }
        let has_room = is_for_voter || copies.bytes + size <= STEP_COPY_MAX;
        if last.end_offset == first.end_offset || !has_room {
            return Some((first.bytes.clone(), first.end_offset));
        }
        let mut copy = BytesMut::with_capacity(size);
        for batch in batches()?.take_while(|it| it.end_offset <= last.end_offset) {
            copy.extend_from_slice(&batch.bytes);
        }
        copies.bytes += size;
        Some((copies.last.insert((range, copy.freeze())).1.clone(), last.end_offset))
    }

    /// The batches from the one that contains `from`; `None` if the tail starts after `from`.
    pub fn from(&self, from: Offset) -> Option<impl Iterator<Item = &LogAppend>> {
        if from < self.start() {
            return None;
        }
        let first = self.batches.partition_point(|batch| batch.end_offset <= from);
        Some(self.batches.range(first..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn batch(base_offset: Offset, end_offset: Offset, bytes: &'static [u8]) -> LogAppend {
        LogAppend {
            base_offset,
            end_offset,
            epoch: 1,
            append_time_ms: 0,
            bytes: Bytes::from_static(bytes),
        }
    }

    fn part(from: Offset, end: Offset, max_bytes: u32) -> LogRead {
        LogRead { from, end, max_bytes, is_for_voter: false }
    }

    fn tail() -> LogTail {
        let mut tail = LogTail::new(10, 1000);
        tail.push(batch(10, 12, b"aa"), 0);
        tail.push(batch(12, 15, b"bbb"), 0);
        tail.push(batch(15, 16, b"c"), 0);
        tail
    }

    #[test]
    fn reads_whole_batches_and_at_least_one() {
        let tail = tail();
        let read = |from, end, max| tail.read(part(from, end, max), &mut Copies::default());
        assert_eq!(read(10, 16, 100), Some(("aabbbc".into(), 16)));
        assert_eq!(read(11, 16, 5), Some(("aabbb".into(), 15)));
        assert_eq!(read(13, 16, 1), Some(("bbb".into(), 15)));
        assert_eq!(read(10, 15, 100), Some(("aabbb".into(), 15)));
        assert_eq!(read(9, 16, 100), None);
        assert_eq!(read(16, 16, 100), None);
    }

    #[test]
    fn large_batch_is_not_copied() {
        let (mut tail, bytes) = (tail(), Bytes::from(vec![0; COPY_MAX]));
        tail.push(LogAppend { bytes: bytes.clone(), ..batch(16, 17, b"") }, 0);
        tail.push(batch(17, 18, b"d"), 0);
        assert_eq!(
            tail.read(part(16, 18, 8 << 20), &mut Copies::default()).map(|it| it.0.as_ptr()),
            Some(bytes.as_ptr())
        );
    }

    #[test]
    fn one_step_copies_little_for_any_number_of_fetches() {
        let mut tail = LogTail::new(0, usize::MAX);
        (0..256).for_each(|offset| tail.push(batch(offset, offset + 1, &[0; 1024]), 0));
        let in_one_step = |max_bytes: fn(u32) -> u32| {
            let mut copies = Copies::default();
            let read = |number| tail.read(part(0, 256, max_bytes(number)), &mut copies).unwrap().0;
            let responses = Vec::from_iter((0..1000).map(read));
            let buffers = BTreeMap::from_iter(responses.iter().map(|it| (it.as_ptr(), it.len())));
            (buffers.values().sum::<usize>(), responses[999].len())
        };
        assert_eq!(in_one_step(|_| u32::MAX), (COPY_MAX, COPY_MAX));
        let (held, last) = in_one_step(|number| 1024 * (100 + number % 150));
        assert!(held <= STEP_COPY_MAX + 1024 && last == 1024, "{held} {last}");
    }

    #[test]
    fn truncation_removes_whole_batches() {
        let mut tail = tail();
        tail.truncate(12);
        assert_eq!((tail.start(), tail.end()), (10, 12));
        tail.truncate(10);
        assert_eq!((tail.start(), tail.end()), (10, 10));
    }

    #[test]
    fn tail_keeps_unapplied_batches_above_limit() {
        let mut tail = LogTail::new(0, 4);
        tail.push(batch(0, 1, b"aaaa"), 0);
        tail.push(batch(1, 2, b"bbbb"), 0);
        assert_eq!(tail.start(), 0, "nothing is applied, all is kept");
        tail.push(batch(2, 3, b"cccc"), 2);
        assert_eq!(tail.start(), 2);
    }
}
