//! Finds the end of the log at a given time.
//!
//! The times in a log come from the clocks of its leaders, which may be wrong for a while. So the first later record is not
//! always the end, and neither is the last earlier one. This module picks the offset that assumes the fewest wrong
//! timestamps. All other timestamps must increase, and cross the given time at that offset.

use crate::ShadowError;
use quorate_base::Offset;
use quorate_protocol::batch::BatchHeader;
use quorate_storage::{LogReader, StorageError};

const READ_BYTES: usize = 4 * 1024 * 1024;

/// The end of the log at a given time, although the times around it go backwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockFault {
    /// The first record after the largest step backwards.
    pub offset: Offset,
    /// The time before that record, in milliseconds since the Unix epoch.
    pub from_ms: i64,
    /// The time of that record.
    pub to_ms: i64,
    /// The end before the first record with a later time than the given one.
    pub before_first_later: Offset,
    /// The end after the last record that does not have a later time.
    pub after_last_earlier: Offset,
}

/// The end of the records up to `until_ms`. With a [`ClockFault`], other ends are possible too.
pub(crate) fn end_at(
    log: &LogReader,
    until_ms: i64,
) -> Result<(Offset, Option<ClockFault>), ShadowError> {
    let start = log.log_start();
    let (mut times, mut ends) = (Vec::new(), vec![start]);
    while let Some(from) = ends.last().copied().filter(|end| *end < log.log_end()) {
        let bytes = log.read(from, READ_BYTES)?;
        let mut at = 0;
        while at < bytes.len() {
            let header = BatchHeader::parse(&bytes[at..]).map_err(|error| {
                StorageError::Invalid(format!(
                    "the log is not readable after offset {from}: {error}"
                ))
            })?;
            times.push(header.max_timestamp);
            ends.push(header.end_offset());
            at += header.size();
        }
        if at == 0 {
            break;
        }
    }
    let before_first_later = times.iter().position(|it| *it > until_ms).unwrap_or(times.len());
    let after_last_earlier = times.iter().rposition(|it| *it <= until_ms).map_or(0, |at| at + 1);
    if before_first_later == after_last_earlier {
        return Ok((ends[before_first_later], None));
    }
    let fault =
        (1..times.len()).max_by_key(|at| times[at - 1].saturating_sub(times[*at])).map(|at| {
            ClockFault {
                offset: ends[at],
                from_ms: times[at - 1],
                to_ms: times[at],
                before_first_later: ends[before_first_later],
                after_last_earlier: ends[after_last_earlier],
            }
        });
    Ok((ends[split(&times, until_ms)], fault))
}

/// The number of batches before the end. It is the earliest split with the most batches that fit: rising times up to
/// `until_ms` before the split, and rising later times after it.
fn split(times: &[i64], until_ms: i64) -> usize {
    let before = rising(times.iter().map(|it| (*it <= until_ms).then_some(*it)));
    let after = rising(times.iter().rev().map(|it| (*it > until_ms).then_some(-*it)));
    let fitting = |at: &usize| before[*at] + after[times.len() - at];
    (0..=times.len()).rev().max_by_key(fitting).unwrap_or(0)
}

/// The length of the longest subsequence that never falls, before each time and at the end. `None` is left out.
fn rising(times: impl Iterator<Item = Option<i64>>) -> Vec<usize> {
    // The lowest last time of a subsequence of each length.
    let mut lowest_last: Vec<i64> = Vec::new();
    let mut lengths = vec![0];
    for time in times {
        if let Some(time) = time {
            let length = lowest_last.partition_point(|last| *last <= time);
            match lowest_last.get_mut(length) {
                Some(last) => *last = time,
                None => lowest_last.push(time),
            }
        }
        lengths.push(lowest_last.len());
    }
    lengths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_ignores_wrong_clocks() {
        let times = |ranges: &[std::ops::Range<i64>]| -> Vec<i64> {
            ranges.iter().flat_map(Clone::clone).collect()
        };
        // A clock was a day ahead, then right again.
        let ahead = times(&[0..10, 1000..1005, 10..30]);
        assert_eq!(split(&ahead, 5), 6);
        assert_eq!(split(&ahead, 9), 10);
        assert_eq!(split(&ahead, 20), 26);
        assert_eq!(split(&ahead, 29), 35);
        // A clock was behind, then right again.
        let behind = times(&[100..110, 0..5, 110..130]);
        assert_eq!(split(&behind, 105), 6);
        assert_eq!(split(&behind, 120), 26);
        assert_eq!(split(&behind, 50), 0);
        assert_eq!(split(&[], 50), 0);
        assert_eq!(split(&[7, 7, 8], 7), 2);
    }
}
