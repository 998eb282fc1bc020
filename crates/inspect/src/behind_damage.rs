//! Continues a log after its damage, with its own snapshot or with the files of other nodes.
//!
//! A node does not start on such a log, but a recovery must keep its records. If two logs of a quorum have a record with the same
//! offset and epoch, they are the same up to it (Raft's log matching). So any of them can supply what precedes that record.

use crate::finding::Kind;
use crate::inspection::Inspection;
use crate::log::{self, Part};
use crate::log_state::LogState;
use crate::loose_batches::{self, LooseBatch};
use quorate_base::{Offset, OffsetAndEpoch};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The end of a batch or of a snapshot.
type Point = OffsetAndEpoch;

/// A batch, and the point before it.
struct Link<'a> {
    from: Point,
    batch: LooseBatch<'a>,
    /// Whether it is in the damaged log itself.
    is_own: bool,
}

/// How all records before a point can be read.
enum Way<'a> {
    /// There are none.
    Start,
    Snapshot(&'a Path),
    Batch(Link<'a>),
}

/// The files that together have a log.
pub(crate) struct Route {
    snapshot: Option<(Point, PathBuf)>,
    parts: Vec<Part>,
}

/// The newest snapshot, if damage has stopped the reading before it, and the log continues after it.
pub(crate) fn covering_snapshot(log: &LogState) -> Option<Point> {
    log.damaged.as_ref()?;
    let (id, _) = snapshots(log).find(|(id, _)| *id == log.end)?;
    route(log, &[]).map(|_| id)
}

/// Whether other files could give this directory a longer log, or one that can be replayed.
pub(crate) fn is_interrupted(found: &Inspection) -> bool {
    let log = &found.log;
    // What looks like the torn end of a write may be damage, because the committed mark lags.
    !log.is_replaced && (log.damaged.is_some() || log.image.is_none())
}

/// The way to the last batch of `own` that can be reached. It takes as little as possible from `others`.
pub(crate) fn route(own: &LogState, others: &[&LogState]) -> Option<Route> {
    let mut ways = BTreeMap::from([(Point::default(), Way::Start)]);
    ways.extend(snapshots(own).map(|(id, path)| (id, Way::Snapshot(path))));
    let floor = ways.keys().map(|it| it.offset).max()?;
    let mut checksums = Checksums::default();
    let mut all = links(own, floor, true);
    checksums.admit(all.iter().map(|it| &it.batch));
    for other in others {
        let more = links(other, floor, false);
        if checksums.admit(more.iter().map(|it| &it.batch)) {
            all.extend(more);
            for (id, path) in snapshots(other).filter(|(id, _)| id.offset > floor) {
                ways.entry(id).or_insert(Way::Snapshot(path));
            }
        }
    }
    all.sort_by_key(|it| (it.from.offset, it.is_own));
    let mut last = None;
    for link in all {
        if ways.contains_key(&link.from) {
            last = last.max(link.is_own.then_some(link.batch.end));
            ways.insert(link.batch.end, Way::Batch(link));
        }
    }
    let mut route = walk_back(&ways, last?)?;
    // The scan reports what follows.
    let end = route.parts.last_mut()?;
    end.bytes.end = u64::MAX;
    let later =
        own.segments.iter().filter(|it| last.is_some_and(|end| it.base_offset >= end.offset));
    route.parts.extend(later.map(|it| Part::whole(it.base_offset, &it.path)));
    Some(route)
}

fn walk_back(ways: &BTreeMap<Point, Way<'_>>, mut at: Point) -> Option<Route> {
    let mut parts: Vec<Part> = Vec::new();
    let snapshot = loop {
        let Link { from, batch, .. } = match ways.get(&at)? {
            Way::Start => break None,
            Way::Snapshot(path) => break Some((at, path.to_path_buf())),
            Way::Batch(link) => link,
        };
        match parts
            .last_mut()
            .filter(|it| it.path == batch.path && it.bytes.start == batch.bytes.end)
        {
            Some(part) => (part.base, part.bytes.start) = (batch.base, batch.bytes.start),
            None => parts
                .push(Part { bytes: batch.bytes.clone(), ..Part::whole(batch.base, batch.path) }),
        }
        at = *from;
    };
    parts.reverse();
    Some(Route { snapshot, parts })
}

fn snapshots(log: &LogState) -> impl Iterator<Item = (Point, &Path)> {
    let usable = log.snapshots.iter().filter(|it| it.is_whole && it.id.offset > 0);
    usable.map(|it| (it.id, it.path.as_path()))
}

/// The batches of a log from `floor` on, if the epoch before them is known.
fn links(log: &LogState, floor: Offset, is_own: bool) -> Vec<Link<'_>> {
    let (mut batches, mut checksums) = (Vec::new(), Checksums::default());
    for segment in &log.segments {
        let found = loose_batches::of_segment(&segment.path, segment.base_offset);
        // A segment of another log may have been copied here.
        if checksums.admit(found.iter()) {
            batches
                .extend(found.into_iter().filter(|it| it.base >= floor && it.end.offset > it.base));
        }
    }
    let link = |(i, batch): (usize, &LooseBatch<'_>)| {
        let LooseBatch { base, end, .. } = *batch;
        if !batch.begins_epoch {
            return Some((i, Point { offset: base, epoch: end.epoch }));
        }
        let is_doubted = |next: &LooseBatch<'_>| next.end.epoch < end.epoch;
        let before = i.checked_sub(1).map(|it| batches[it].end);
        let mut known = snapshots(log).map(|(id, _)| id).chain(before).chain([Point::default()]);
        let from = known.find(|it| it.offset == base && it.epoch < end.epoch)?;
        (!batches.get(i + 1).is_some_and(is_doubted)).then_some((i, from))
    };
    let linked = batches.iter().enumerate().filter_map(link);
    linked.map(|(i, from)| Link { from, batch: batches[i].clone(), is_own }).collect()
}

/// Offsets and epochs look the same in any two quorums. Checksums do not.
#[derive(Default)]
struct Checksums(BTreeMap<Point, u32>);

impl Checksums {
    /// Adds these batches, unless one contradicts those so far.
    fn admit<'a>(&mut self, batches: impl Iterator<Item = &'a LooseBatch<'a>> + Clone) -> bool {
        let fits = batches.clone().all(|it| self.0.get(&it.end).is_none_or(|crc| *crc == it.crc));
        if fits {
            self.0.extend(batches.map(|it| (it.end, it.crc)));
        }
        fits
    }
}

/// The log of a directory, read as far as `others` can replace its damaged parts.
pub(crate) fn continued(
    mut found: Inspection,
    others: &[&LogState],
    stop_at: Option<Offset>,
) -> LogState {
    if is_interrupted(&found)
        && let Some(route) = route(&found.log, others)
    {
        continue_log(&mut found, route, stop_at);
    }
    found.log
}

/// Whether the files of a damaged log have a batch from an offset on that `other` lacks, and that no snapshot has replaced there.
pub(crate) fn has_unread_batch(log: &LogState, from: Offset, other: &LogState) -> bool {
    let batches = |log: &LogState| {
        let all = log.segments.iter();
        let all = all.flat_map(|it| loose_batches::of_segment(&it.path, it.base_offset));
        BTreeSet::from_iter(
            all.filter(|it| it.base >= from.max(other.start)).map(|it| (it.end, it.crc)),
        )
    };
    let unread = if log.damaged.is_some() { batches(log) } else { BTreeSet::new() };
    !unread.is_empty() && !unread.is_subset(&batches(other))
}

/// Replaces the inspected log by that of the route, if that is better. The log still counts as damaged.
pub(crate) fn continue_log(found: &mut Inspection, route: Route, stop_at: Option<Offset>) {
    let old = &found.log;
    let snapshots = old.snapshots.iter().map(|it| (it.id, it.path.clone())).chain(route.snapshot);
    let mut snapshots = Vec::from_iter(BTreeMap::from_iter(snapshots));
    snapshots.sort_by_key(|(id, _)| id.offset);
    let mut findings = Vec::new();
    let new = log::scan(&route.parts, &snapshots, stop_at, found.committed, &mut findings);
    if (new.image.is_some(), new.end) <= (old.image.is_some(), old.end) {
        return;
    }
    found.findings.retain(|it| match it.kind {
        Kind::EndsBelowCommitted { committed, .. } => new.end.offset < committed.offset,
        // The second reading has its own findings about the end of the log.
        Kind::Unreachable { .. } | Kind::OpenTransaction { .. } => false,
        _ => true,
    });
    findings.retain(|it| !found.findings.contains(it));
    found.findings.extend(findings);
    let damaged = old.damaged.clone().or_else(|| Some((old.segments.first()?.path.clone(), 0)));
    found.log = LogState { damaged, leader: new.leader.clone().or(old.leader.clone()), ..new };
}
