//! Compares the replicas of one partition, and rechecks each difference before it reports it.

use crate::journal::Journal;
use crate::pace::Pace;
use crate::replicas::Replicas;
use crate::run::{Common, Run};
use crate::sample::Sample;
use crate::target::Target;
use crate::unpack::unpack;
use quorate_base::{NodeId, Offset};
use quorate_verify::{Cleanup, Comparer, Difference, Endings, Held, Kind, Outcome};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Before the second look. An election or a truncation is over then.
pub(crate) const SECOND_LOOK_PAUSE: Duration = Duration::from_secs(1);
/// How many times a partition is compared if it moves meanwhile.
const ATTEMPTS: usize = 3;

/// What was found out about a partition.
#[derive(Default)]
pub struct Checked {
    /// Differences, in the order of their offsets.
    pub differences: Vec<Difference>,
    /// Differences that are not listed.
    pub more: u64,
    /// Replicas that are wrong or may be wrong in the differences that are not listed.
    pub more_odd: BTreeSet<NodeId>,
    /// What could not be compared, and why.
    pub unfinished: Vec<String>,
    /// Replicas that lack the end of the log and do not get it, with a sentence about it. All others were compared to the end.
    pub stuck: BTreeMap<NodeId, String>,
    /// The first offset at which a replica of a compacted topic lacks a record, and no later record with the same key was
    /// searched for. This happens among the records that another replica has deleted already, and in samples.
    pub unexplained: Option<Offset>,
    /// The first offset of each replica.
    pub log_starts: BTreeMap<NodeId, Offset>,
}

impl Checked {
    /// Keeps a repair from deleting the short copies of these brokers. See [`Checker::lagging`].
    pub fn doubt_stuck(&mut self, lagging: &BTreeSet<NodeId>) {
        let doubted = lagging.iter().filter_map(|id| self.stuck.remove(id));
        self.unfinished.extend(doubted.map(|why| {
            format!("{why}. It lags in many partitions: look at its log, and then compare this one alone")
        }));
    }

    /// Whether everything was compared, and no difference found.
    pub fn is_identical(&self) -> bool {
        self.differences.is_empty() && self.is_finished()
    }

    /// Whether everything was compared.
    pub fn is_finished(&self) -> bool {
        self.unfinished.is_empty() && self.stuck.is_empty()
    }

    /// All reasons why something was not compared.
    pub fn gaps(&self) -> impl Iterator<Item = &String> {
        self.unfinished.iter().chain(self.stuck.values())
    }
}

/// What all partitions have in common.
pub struct Checker {
    /// Connections to the brokers.
    pub replicas: Replicas,
    /// How fast it reads.
    pub pace: Pace,
    /// What it reads.
    pub sample: Sample,
    /// Remembers what is compared.
    pub journal: Option<Journal>,
    /// Only records from this time on, in milliseconds since 1970.
    pub since_ms: Option<i64>,
    /// Brokers that do not respond, since when, and why. The next partitions do not wait for them again.
    pub down: BTreeMap<NodeId, (Instant, String)>,
    /// For each broker: in how many partitions the wait for its records has failed, and since when.
    pub lags: BTreeMap<NodeId, (Instant, u32)>,
    /// The brokers that have lagged in many partitions. The cause is then probably not in their files.
    pub lagging: BTreeSet<NodeId>,
}

impl Checker {
    /// Compares all replicas of a partition. It may have been listed hours ago, so `target` is brought up to date before
    /// anything is reported.
    pub fn check(&mut self, target: &mut Target) -> Checked {
        let checked = self.follow(target);
        self.pace.finish_partition();
        checked
    }

    /// Compares a partition again while its replicas change.
    fn follow(&mut self, target: &mut Target) -> Checked {
        let given_up =
            |why: &str| Checked { unfinished: vec![why.to_owned()], ..Default::default() };
        for _ in 0..ATTEMPTS {
            let mut run = Run::new(self, target);
            let mut checked = run.compare().unwrap_or_default();
            (checked.unfinished, checked.stuck) = (run.unfinished, run.stuck);
            if !run.is_outdated && checked.differences.is_empty() && checked.stuck.is_empty() {
                return checked;
            }
            let addresses = self.replicas.addresses_of(target);
            let Ok(now) = self.replicas.look_up(target) else { return checked };
            let Some(now) = now else { return given_up("it was deleted meanwhile") };
            if std::mem::replace(target, now).has_same_copies(target)
                && addresses == self.replicas.addresses_of(target)
            {
                return checked;
            }
        }
        given_up("its replicas change all the time; compare it again when it has stopped moving")
    }

    /// Whether all replicas that still have this offset have the same record there. In compacted topics, a record that is
    /// missing for a good reason counts as a difference.
    pub fn is_identical_at(&mut self, target: &Target, offset: Offset) -> bool {
        let mut run = Run::new(self, target);
        let extents = run.common().map(|it| it.extents).unwrap_or_default();
        run.active
            .retain(|id| extents.get(id).is_some_and(|it| (it.from..it.end).contains(&offset)));
        let outcome = run.read_again((offset, offset));
        outcome.differences.is_empty()
            && outcome.removed.is_empty()
            && outcome.endings.first().is_none()
            && run.unfinished.is_empty()
            && run.stuck.is_empty()
    }
}

impl Run<'_> {
    /// `None` if there is nothing to compare.
    fn compare(&mut self) -> Option<Checked> {
        let mut common = self.common()?;
        let since = match self.checker.since_ms {
            None => 0,
            Some(ms) => self.offset_at(ms)?,
        };
        let log_starts = common.extents.iter().map(|(id, it)| (*id, it.log_start)).collect();
        let mut checked = Checked { log_starts, ..Default::default() };
        self.compare_oldest(&common, since, &mut checked);
        let journal = self.checker.journal.as_ref().filter(|_| self.can_continue());
        // If the log is shorter now, it is not the one that was compared.
        let before = journal.and_then(|it| it.position(self.target)).filter(|it| *it <= common.end);
        let mut from = since.max(before.unwrap_or_default());
        loop {
            self.compare_range((from.max(common.from), common.end), true, &mut checked);
            // The comparison continues without the shortest replica, which gets no more records.
            let stuck = common.extents.iter().filter(|(id, _)| self.stuck.contains_key(id));
            let Some((shortest, _)) = stuck.min_by_key(|(_, it)| it.end) else { break };
            self.active.remove(shortest);
            from = from.max(common.end);
            let Some(others) = self.common() else { break };
            common = others;
        }
        if checked.differences.is_empty() && checked.more > 0 {
            self.unfinished.push(format!(
                "the first differences were gone at a second look, and {} more were not checked again: compare it again",
                checked.more
            ));
            (checked.more, checked.more_odd) = Default::default();
        }
        // Compaction does not move a log's start. So for offsets before the start, no majority is needed to find the
        // wrong replica.
        for it in &mut checked.differences {
            for (id, held) in it.copies.iter_mut().filter(|(_, held)| **held == Held::Compacted) {
                if checked.log_starts.get(id).is_some_and(|start| it.last < *start) {
                    *held = Held::Nothing;
                }
            }
        }
        checked.differences.sort_by_key(|it| it.first);
        Some(checked)
    }

    /// Compares the records that some replicas have deleted already, among those that have them. If only one replica
    /// has them, it is still checked for damage.
    fn compare_oldest(&mut self, common: &Common, since: Offset, checked: &mut Checked) {
        // One replica may end before another one begins.
        let bounds = common.extents.values().flat_map(|it| [it.from, it.end.min(common.from)]);
        let bounds: BTreeSet<Offset> = bounds.map(|it| it.max(since)).collect();
        for (&from, &end) in bounds.iter().zip(bounds.iter().skip(1)) {
            let has = |id: &&NodeId| {
                common.extents.get(id).is_some_and(|it| it.from <= from && it.end >= end)
            };
            let (having, others): (BTreeSet<NodeId>, _) = self.active.iter().partition(has);
            if !having.is_empty() {
                self.active = having;
                self.compare_range((from, end), false, checked);
                self.active.extend(others);
            }
        }
    }

    /// `is_newest`: the range ends at a high watermark.
    fn compare_range(&mut self, whole: (Offset, Offset), is_newest: bool, checked: &mut Checked) {
        for range in self.checker.sample.ranges(whole.0, whole.1) {
            let to_the_end = is_newest && self.checker.sample.is_all();
            let mut outcome = self.pass(range, whole, to_the_end);
            if !to_the_end {
                let removed = std::mem::take(&mut outcome.removed);
                let endings = std::mem::take(&mut outcome.endings);
                let first = removed.first().map(|it| it.first).or(endings.first());
                checked.unexplained = checked.unexplained.or(first);
                outcome.more_removed = Default::default();
            }
            self.note_gaps(&outcome);
            let (more_removed, odd) = outcome.more_removed;
            checked.more += outcome.more;
            checked.more_odd.extend(outcome.more_odd);
            let found: Vec<Difference> =
                outcome.differences.into_iter().chain(outcome.removed).collect();
            let gone = self.look_again(&found, checked);
            if !gone.is_empty() {
                // Bytes after the end of a segment are only returned with the records before them. So this reads the same range
                // as the first time.
                let again = self.pass(range, whole, to_the_end);
                self.note_gaps(&again);
                let removed = again.removed.into_iter().filter(|_| to_the_end);
                let again = again.differences.into_iter().chain(removed);
                checked
                    .differences
                    .extend(again.filter(|it| gone.iter().any(|gone| overlap(it, gone))));
            }
            checked.more += more_removed;
            checked.more_odd.extend(odd);
            self.find_lost(outcome.endings, checked);
        }
    }

    pub(crate) fn note_gaps(&mut self, outcome: &Outcome) {
        if let Some((offset, why)) = &outcome.stopped {
            self.unfinished.push(format!("compared up to offset {offset} only: {why}"));
        }
        if let Some((offset, why)) = &outcome.unread {
            self.unfinished
                .push(format!("the records at offset {offset} were not compared: {why}"));
        }
        if outcome.unfollowed > 0 {
            self.unfinished.push(format!(
                "{} record(s) that compaction removed from one replica were not followed to their successors: too \
                 many keys at a time",
                outcome.unfollowed
            ));
        }
    }

    /// Whether an interrupted comparison of this partition can continue in the middle. In compacted topics, later records decide
    /// about earlier ones.
    fn can_continue(&self) -> bool {
        self.checker.sample.is_all() && self.target.cleanup == Cleanup::Delete
    }

    /// Compares a range of offsets. `whole` is for the progress.
    fn pass(
        &mut self,
        range: (Offset, Offset),
        whole: (Offset, Offset),
        to_the_end: bool,
    ) -> Outcome {
        let active = self.active.iter().copied();
        let mut comparer = Comparer::new(active, range, self.target.cleanup, unpack);
        self.read_all(&mut comparer, whole, self.can_continue());
        if !to_the_end {
            return comparer.finish();
        }
        if comparer.needs_later_records() && !self.read_later(&mut comparer, whole) {
            let mut outcome = comparer.finish();
            outcome.removed.clear();
            (outcome.more_removed, outcome.endings) = (Default::default(), Endings::default());
            return outcome;
        }
        let mut outcome = comparer.finish();
        if !self.stuck.is_empty() {
            // The next pass has them, without the replica that cannot be read there.
            outcome.differences.retain(|it| it.first < range.1);
        }
        outcome
    }

    /// Compaction may have removed records because of others above the end. So this reads on until all of those are seen. False
    /// if a replica does not have them yet.
    fn read_later(&mut self, comparer: &mut Comparer, whole: (Offset, Offset)) -> bool {
        let gaps = self.unfinished.len();
        let Some(common) = self.common().filter(|_| self.unfinished.len() == gaps) else {
            return false;
        };
        // These replicas never get these records. But they may have the only copy of what another replica lacks.
        self.stuck.keys().for_each(|it| comparer.leave_out(*it));
        let others = common.extents.iter().filter(|(id, _)| !self.stuck.contains_key(id));
        comparer.extend(others.map(|(_, it)| it.end).min().unwrap_or_default());
        self.read_all(comparer, whole, false);
        true
    }

    /// Reads the differing records once more. Returns the differences that are not there now.
    fn look_again<'a>(
        &mut self,
        found: &'a [Difference],
        checked: &mut Checked,
    ) -> Vec<&'a Difference> {
        if !found.is_empty() {
            std::thread::sleep(SECOND_LOOK_PAUSE);
        }
        let mut gone = Vec::new();
        for first in found {
            let second = self.read_again((first.first, first.last));
            let mut again = second.differences;
            // In compacted topics many records are missing for a good reason. The first look knew which are not.
            if matches!(first.kind(), Kind::Missing | Kind::Undeleted) {
                again.extend(second.removed);
            }
            again.retain(|it| overlap(it, first));
            gone.extend(again.is_empty().then_some(first));
            // Damage next to a missing record was found before it.
            let is_damage = |it: &Difference| it.kind() == Kind::Damaged;
            let is_known = |new: &Difference| {
                let covers = |it: &Difference| it.first <= new.first && new.last <= it.last;
                is_damage(new) && checked.differences.iter().any(|it| is_damage(it) && covers(it))
            };
            again.retain(|it| !is_known(it));
            checked.differences.extend(again);
            checked.more += second.more;
            checked.more_odd.extend(second.more_odd);
        }
        gone
    }

    /// Compares the records from the first to the last of these offsets.
    pub(crate) fn read_again(&mut self, (first, last): (Offset, Offset)) -> Outcome {
        let range = (first, last + 1);
        let active = self.active.iter().copied();
        let mut comparer = Comparer::new(active, range, self.target.cleanup, unpack);
        self.read_all(&mut comparer, range, false);
        let outcome = comparer.finish();
        self.note_gaps(&outcome);
        outcome
    }
}

fn overlap(one: &Difference, other: &Difference) -> bool {
    one.first <= other.last && one.last >= other.first
}
