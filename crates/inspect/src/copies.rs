//! Checks whether two metadata logs are copies of the same log. Offsets and epochs look the same in any two clusters,
//! so this compares the checksums of the batches. Replicas copy batches byte for byte.

use crate::Inspection;
use crate::files::{BatchReader, Next};
use crate::log_state::{LogState, SegmentState};
use quorate_base::{Epoch, Offset, OffsetAndEpoch};
use quorate_client::{Attempts, LiveError, LiveLog, LiveOptions, Step};
use quorate_protocol::batch::BatchHeader;
use std::time::{Duration, Instant};

/// How two metadata logs are related.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    /// All batches that both logs contain are the same.
    Copies,
    /// The batches are the same up to this offset, where one of the logs starts another epoch. This is normal if the
    /// rest of the log with the lower epoch was never committed.
    Diverged(Offset),
    /// Different batches with the same offset and epoch. The logs belong to two quorums.
    Different(OffsetAndEpoch),
    /// The logs have no offsets in common.
    Incomparable,
}

/// What identifies a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Mark {
    base: Offset,
    end: Offset,
    epoch: Epoch,
    crc: u32,
}

impl Mark {
    fn of(header: &BatchHeader) -> Mark {
        Mark {
            base: header.base_offset,
            end: header.end_offset(),
            epoch: header.partition_leader_epoch,
            crc: header.crc,
        }
    }

    /// Compares two batches that contain the same offset.
    fn compare(self, other: Mark) -> Relation {
        if self.epoch != other.epoch {
            Relation::Diverged(self.base.max(other.base))
        } else if (self.base, self.crc) != (other.base, other.crc) {
            let offset = self.base.max(other.base);
            Relation::Different(OffsetAndEpoch { offset, epoch: self.epoch })
        } else {
            Relation::Copies
        }
    }
}

/// The complete batches of a log, in order.
struct Marks<'a> {
    segments: std::slice::Iter<'a, SegmentState>,
    current: Option<(BatchReader, u64)>,
}

impl Marks<'_> {
    fn of(log: &LogState) -> Marks<'_> {
        Marks { segments: log.segments.iter(), current: None }
    }
}

impl Iterator for Marks<'_> {
    type Item = Mark;

    fn next(&mut self) -> Option<Mark> {
        loop {
            if let Some((reader, whole_bytes)) = &mut self.current
                && reader.position < *whole_bytes
                && let Next::Batch(batch) = reader.next()
            {
                return Some(Mark::of(&batch.header));
            }
            let segment = self.segments.next()?;
            let reader = BatchReader::open_at(&segment.path, segment.skipped_bytes).ok()?;
            self.current = Some((reader, segment.whole_bytes));
        }
    }
}

/// Compares the logs of two directories, batch by batch.
pub fn compare_logs(a: &LogState, b: &LogState) -> Relation {
    match compare_batches(a, b) {
        // If a log begins here, the two may have diverged earlier, among its committed records.
        Relation::Diverged(at) => {
            let snapshots = [foreign_snapshot(a, b), foreign_snapshot(b, a)].into_iter().flatten();
            Relation::Diverged(snapshots.map(|id| id.offset - 1).fold(at, Offset::min))
        }
        other => other,
    }
}

/// The first snapshot of `log` whose last record has another epoch in `other`. So `other` lacks committed records of `log`.
pub(crate) fn foreign_snapshot(log: &LogState, other: &LogState) -> Option<OffsetAndEpoch> {
    let end = other.segments.iter().map(|it| it.end_offset).max()?;
    let is_foreign = |id: &OffsetAndEpoch| {
        let there = other.epochs.iter().rfind(|it| it.start_offset < id.offset);
        other.start < id.offset && id.offset <= end && there.is_some_and(|it| it.epoch != id.epoch)
    };
    log.snapshots.iter().filter(|it| it.is_whole).map(|it| it.id).find(is_foreign)
}

fn compare_batches(a: &LogState, b: &LogState) -> Relation {
    let (mut of_a, mut of_b) = (Marks::of(a), Marks::of(b));
    let (mut next_a, mut next_b) = (of_a.next(), of_b.next());
    let mut relation = Relation::Incomparable;
    while let (Some(a), Some(b)) = (next_a, next_b) {
        if a.end <= b.base {
            next_a = of_a.next();
        } else if b.end <= a.base {
            next_b = of_b.next();
        } else {
            relation = a.compare(b);
            if relation != Relation::Copies {
                return relation;
            }
            (next_a, next_b) = (of_a.next(), of_b.next());
        }
    }
    relation
}

/// How many batches are requested from the running quorum before the logs are considered incomparable.
const QUESTIONS_MAX: usize = 16;

/// The pause before the next search for a leader.
const PAUSE: Duration = Duration::from_millis(100);

/// Why a log was not compared with that of the quorum.
#[derive(Debug, thiserror::Error)]
pub enum NotCompared {
    /// The quorum refuses the request.
    #[error(transparent)]
    Refused(#[from] LiveError),
    /// No leader responded before the deadline.
    #[error("no leader responds, so the logs cannot be compared, and nothing was changed: {0}")]
    NoLeader(Attempts),
}

/// The running quorum that a directory is compared with.
#[derive(Clone, Debug)]
pub struct RunningQuorum {
    /// How to reach it.
    pub options: LiveOptions,
    /// The epoch of its leader.
    pub leader_epoch: Epoch,
    /// Until when to wait for a leader.
    pub deadline: Instant,
}

/// Looks for a directory's last batch in the log of the running quorum. If the end of the directory's log was never
/// committed, it looks for earlier batches. It reads as an anonymous observer, which changes nothing.
///
/// A directory with only a snapshot has no batch to compare. Then the quorum can only show that it lacks the snapshot's end.
pub fn compare_with_quorum(
    found: &Inspection,
    quorum: &RunningQuorum,
) -> Result<Relation, NotCompared> {
    let log = &found.log;
    let ends = Ends { start: start(log), committed: found.committed_end(), end: log.end.offset };
    search(|| Marks::of(log), ends, |place| read_at(place, log, quorum))
}

/// Whether the quorum's log lacks the last record that is committed in a directory. That needs no batch, so it works for a damaged log.
/// False if the leader has only a snapshot of that place.
pub fn quorum_lacks_committed(
    found: &Inspection,
    quorum: &RunningQuorum,
) -> Result<bool, NotCompared> {
    let Some(committed) = found.committed.filter(|it| it.offset > 0) else { return Ok(false) };
    Ok(matches!(read_at(committed, &found.log, quorum)?, Found::CommonEnd(_)))
}

/// Where a log begins, up to where it is committed, and where it or its snapshot ends.
#[derive(Clone, Copy)]
struct Ends {
    start: OffsetAndEpoch,
    committed: Offset,
    end: Offset,
}

/// The same for the `marks` of a log. `read` asks the leader for a place.
fn search<I: Iterator<Item = Mark>, E>(
    marks: impl Fn() -> I,
    Ends { start, committed, end }: Ends,
    read: impl Fn(OffsetAndEpoch) -> Result<Found, E>,
) -> Result<Relation, E> {
    let mut limit = Offset::MAX;
    for _ in 0..QUESTIONS_MAX {
        let Some((mark, epoch_before)) = last_below(marks(), start.epoch, limit) else {
            if limit < Offset::MAX {
                break;
            }
            return Ok(match read(start)? {
                Found::CommonEnd(offset) => Relation::Diverged(offset),
                _ => Relation::Incomparable,
            });
        };
        match read(OffsetAndEpoch { offset: mark.base, epoch: epoch_before })? {
            Found::Batch(found) => match mark.compare(found) {
                // A later leader has replaced this batch. It has accepted the epoch of the one before.
                Relation::Diverged(_) => limit = mark.base,
                // The rest of the directory's log is not in the leader's log.
                Relation::Copies if limit < Offset::MAX => return Ok(Relation::Diverged(mark.end)),
                // A snapshot has later records, whose batches are damaged.
                Relation::Copies if mark.end < end => break,
                relation => return Ok(relation),
            },
            Found::CommonEnd(0) => {
                let (offset, epoch) = (mark.base, mark.epoch);
                return Ok(Relation::Different(OffsetAndEpoch { offset, epoch }));
            }
            Found::CommonEnd(offset) => limit = offset,
            Found::End => limit = mark.base,
            Found::Nothing => break,
        }
    }
    // The leader lacks everything from `limit` on. If that is committed here, the exact place does not matter.
    Ok(if limit < committed { Relation::Diverged(limit) } else { Relation::Incomparable })
}

/// The last batch that ends at or before `limit`, and the epoch of the batch before it.
fn last_below(
    marks: impl Iterator<Item = Mark>,
    first_epoch: Epoch,
    limit: Offset,
) -> Option<(Mark, Epoch)> {
    let (mut last, mut epoch_before) = (None::<Mark>, first_epoch);
    for mark in marks.take_while(|mark| mark.end <= limit) {
        epoch_before = last.map_or(epoch_before, |it| it.epoch);
        last = Some(mark);
    }
    last.map(|mark| (mark, epoch_before))
}

/// The start of the log: 0, or the end of a snapshot.
fn start(log: &LogState) -> OffsetAndEpoch {
    if log.segments.is_empty() {
        // No node has started on this restored directory yet.
        return log.end;
    }
    let snapshot = log.snapshots.iter().map(|it| it.id).find(|id| id.offset == log.start);
    snapshot.unwrap_or(OffsetAndEpoch { offset: log.start, epoch: 0 })
}

/// What the leader's log contains at a position.
enum Found {
    Batch(Mark),
    /// The epochs of both logs are only the same up to here.
    CommonEnd(Offset),
    /// The leader's log ends here.
    End,
    /// The leader has only a snapshot of this part.
    Nothing,
}

fn read_at(
    place: OffsetAndEpoch,
    log: &LogState,
    quorum: &RunningQuorum,
) -> Result<Found, NotCompared> {
    let epochs = log.epochs.iter().filter(|it| it.start_offset < place.offset);
    let epochs = epochs.map(|it| (it.epoch, it.start_offset)).collect();
    let mut live = LiveLog::resume(quorum.options.clone(), start(log), place, epochs);
    let step = loop {
        match live.poll() {
            Err(LiveError::OtherLog { header, .. }) => return Ok(Found::Batch(Mark::of(&header))),
            // A leader refuses a fetch in a later epoch than its own. Whether it has responded does not matter: it had no record of such
            // an epoch when the directory was already closed. The fetch only lets a successor say more.
            Ok(Step::NoLeader(_)) if place.epoch > quorum.leader_epoch => {
                let first = log.epochs.iter().find(|it| it.epoch > quorum.leader_epoch);
                let until = first.map_or(Offset::MAX, |it| it.start_offset);
                return Ok(Found::CommonEnd(until.min(place.offset - 1).max(0)));
            }
            Ok(Step::NoLeader(_)) if Instant::now() < quorum.deadline => std::thread::sleep(PAUSE),
            step => break step?,
        }
    };
    Ok(match step {
        Step::Records(batches) => match BatchHeader::parse(&batches) {
            Ok(header) => Found::Batch(Mark::of(&header)),
            Err(_) => Found::Nothing,
        },
        Step::Diverged(common) => Found::CommonEnd(common.offset),
        Step::Idle => Found::End,
        // Up to the same offset, the leader's log has a later epoch than this one. Epoch 0 means unknown.
        Step::Snapshot(id) if id.offset <= place.offset && (1..id.epoch).contains(&place.epoch) => {
            Found::CommonEnd(id.offset - 1)
        }
        Step::Snapshot(_) => Found::Nothing,
        Step::NoLeader(attempts) => return Err(NotCompared::NoLeader(attempts)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A batch of two records for each epoch.
    fn log_of(epochs: &[Epoch]) -> Vec<Mark> {
        let mark =
            |(base, epoch): (Offset, &Epoch)| Mark { base, end: base + 2, epoch: *epoch, crc: 0 };
        (0..).step_by(2).zip(epochs).map(mark).collect()
    }

    /// Compares a committed log with a leader that responds by the rules of Fetch, and has only a snapshot up to `start`.
    fn compare(own: &[Mark], end: Offset, leader: &[Mark], start: Offset) -> Relation {
        let read = |place: OffsetAndEpoch| {
            if place.offset < start {
                return Ok(Found::Nothing);
            }
            let last = leader.iter().rfind(|it| it.epoch <= place.epoch);
            let (epoch, epoch_end) = last.map_or((0, 0), |it| (it.epoch, it.end));
            if epoch != place.epoch || epoch_end < place.offset {
                let own_end = own.iter().rfind(|it| it.epoch <= epoch).map_or(0, |it| it.end);
                return Ok::<_, ()>(Found::CommonEnd(epoch_end.min(own_end)));
            }
            let batch = leader.iter().find(|it| it.base == place.offset);
            Ok(batch.map_or(Found::End, |it| Found::Batch(*it)))
        };
        search(
            || own.iter().copied(),
            Ends { start: OffsetAndEpoch::default(), committed: end, end },
            read,
        )
        .unwrap()
    }

    /// All logs of five batches or fewer that begin in epoch 1 and end in epoch 4 or earlier.
    fn all_logs() -> Vec<Vec<Epoch>> {
        let mut logs = vec![vec![1]];
        for at in 0.. {
            let Some(log) = logs.get(at).filter(|it| it.len() < 5).cloned() else { break };
            logs.extend((log[log.len() - 1]..=4).map(|epoch| [&log[..], &[epoch]].concat()));
        }
        logs
    }

    #[test]
    fn search_finds_exactly_the_end_of_the_common_batches() {
        for own in all_logs() {
            for leader in all_logs() {
                let common = own.iter().zip(&leader).take_while(|(a, b)| a == b).count();
                // An epoch has one leader, so it begins at the same place in both logs.
                let continues = |epoch: &Epoch| leader[common..].contains(epoch);
                if own[common..].iter().any(continues) {
                    continue;
                }
                let expected = match common == own.len() {
                    true => Relation::Copies,
                    false => Relation::Diverged(2 * common as Offset),
                };
                let found = compare(&log_of(&own), 2 * own.len() as Offset, &log_of(&leader), 0);
                assert_eq!(found, expected, "{own:?} and the leader's {leader:?}");
            }
        }
    }

    #[test]
    fn batches_before_damage_say_nothing_about_a_later_snapshot() {
        assert_eq!(compare(&log_of(&[1, 1]), 50, &log_of(&[1, 1, 2]), 0), Relation::Incomparable);
    }

    #[test]
    fn missing_records_count_although_the_common_part_is_in_a_snapshot() {
        assert_eq!(compare(&log_of(&[1; 5]), 10, &log_of(&[1, 1, 2]), 4), Relation::Diverged(4));
    }
}
