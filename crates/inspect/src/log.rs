//! Reads the segments of a log in order, applies their records, and compares the result with the snapshots.

use crate::files::{BatchReader, Next};
use crate::finding::{BatchFile, Finding, Kind, Location};
use crate::log_state::{ImageAt, LeaderAt, LogState, SegmentState};
use crate::replaced_log;
use crate::snapshots::{self, SnapshotState};
use crate::voters::{self, KRAFT_VERSION_MAX, VotersAt, voter_ids};
use quorate_base::{Epoch, Offset, OffsetAndEpoch};
use quorate_config::table::is_new_in_4_4;
use quorate_metadata::{Image, Replayer, is_removed_setting, load_values};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{Batch, BatchErrorKind};
use quorate_protocol::control::{ControlRecord, Voter, control_records};
use quorate_storage::{BOOTSTRAP_SNAPSHOT_ID, EpochStart, FileDisk, has_kafka_run};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// A segment, or some batches of it.
pub(crate) struct Part {
    /// The offset of the first batch.
    pub base: Offset,
    pub path: PathBuf,
    /// The range may end after the file.
    pub bytes: Range<u64>,
}

impl Part {
    pub fn whole(base: Offset, path: &Path) -> Part {
        Part { base, path: path.to_owned(), bytes: 0..u64::MAX }
    }

    fn read_from(&self, position: u64) -> std::io::Result<BatchReader> {
        let mut reader = BatchReader::open_at(&self.path, position)?;
        reader.size = reader.size.min(self.bytes.end);
        Ok(reader)
    }
}

/// Reads segments (ascending) and snapshots (id and path, ascending). `stop_at` is the offset for
/// the image; the rest of the log is still read. `committed` is the offset that the node has saved as committed, if
/// any.
pub(crate) fn scan(
    segments: &[Part],
    snapshots: &[(OffsetAndEpoch, PathBuf)],
    stop_at: Option<Offset>,
    committed: Option<OffsetAndEpoch>,
    findings: &mut Vec<Finding>,
) -> LogState {
    let start = segments.first().map_or(0, |it| it.base);
    let mut scan = Scan {
        state: LogState { start, ..LogState::default() },
        replay: (start == 0).then(|| Replay::new(Image::empty(), OffsetAndEpoch::default())),
        stop_at,
        committed,
        snapshots: snapshots.iter().cloned().collect(),
        last_epoch: None,
        batch_ends: OffsetAndEpoch::default(),
        findings,
    };
    scan.run(segments);
    let mut state = scan.state;
    replaced_log::apply(&mut state, stop_at, committed, findings);
    state
}

struct Replay {
    replayer: Replayer,
    base: OffsetAndEpoch,
    at: OffsetAndEpoch,
    records: u64,
}

impl Replay {
    fn new(image: Image, base: OffsetAndEpoch) -> Replay {
        Replay { replayer: Replayer::new(image), base, at: base, records: 0 }
    }
}

struct Scan<'a> {
    state: LogState,
    /// `None` if the state before the next records is unknown.
    replay: Option<Replay>,
    stop_at: Option<Offset>,
    committed: Option<OffsetAndEpoch>,
    /// The snapshots that have not been read yet.
    snapshots: std::collections::VecDeque<(OffsetAndEpoch, PathBuf)>,
    last_epoch: Option<Epoch>,
    /// The end of the last batch.
    batch_ends: OffsetAndEpoch,
    findings: &'a mut Vec<Finding>,
}

impl Scan<'_> {
    fn run(&mut self, segments: &[Part]) {
        let start = self.state.start;
        self.batch_ends.offset = start;
        // Snapshots that end before the log are only needed for the first voter set.
        while let Some((id, path)) = self.snapshots.pop_front_if(|(id, _)| id.offset < start) {
            self.read_snapshot(id, &path);
        }
        self.check_start(segments);
        self.pass_snapshots();
        let mut due = start;
        for (i, part @ Part { base, path, .. }) in segments.iter().enumerate() {
            if *base != due {
                let (place, found) = (Location::of(path).offset(*base), *base);
                let kind = if found > due {
                    Kind::SegmentGap { due, found }
                } else {
                    Kind::SegmentOverlap { due, found }
                };
                self.note(place, kind);
                self.give_up(&segments[i..]);
                break;
            }
            let whole = self.segment(part, segments.get(i + 1));
            due = self.batch_ends.offset.max(*base);
            if !whole {
                self.give_up(&segments[i + 1..]);
                break;
            }
        }
        self.finish();
    }

    fn check_start(&mut self, segments: &[Part]) {
        let start = self.state.start;
        let Some(Part { path, .. }) = segments.first() else { return };
        let newest = self.state.snapshots.last().map(|it| it.id);
        if start == 0 || !self.snapshots.is_empty() {
            return;
        }
        let kind = match newest.filter(|id| *id != BOOTSTRAP_SNAPSHOT_ID) {
            None => Kind::StartWithoutSnapshot { start },
            Some(snapshot) => Kind::StartAboveSnapshot { start, snapshot },
        };
        self.note(Location::of(path).offset(start), kind);
    }

    /// Returns false if the log cannot be read any further.
    fn segment(&mut self, part: &Part, next: Option<&Part>) -> bool {
        let (base, path, skipped_bytes) = (part.base, &part.path, part.bytes.start);
        let is_last = next.is_none();
        let mut state = SegmentState {
            base_offset: base,
            path: path.clone(),
            bytes: 0,
            skipped_bytes,
            whole_bytes: 0,
            batches: 0,
            end_offset: base,
        };
        let mut reader = match part.read_from(skipped_bytes) {
            Ok(reader) => reader,
            Err(error) => {
                self.note(Location::of(path), Kind::Unreadable { why: error.to_string() });
                self.state.damaged = Some((path.clone(), 0));
                state.bytes = std::fs::metadata(path).map_or(0, |it| it.len());
                self.state.segments.push(state);
                return false;
            }
        };
        state.bytes = reader.size;
        let mut whole = true;
        if reader.size == 0 && !is_last {
            self.note(Location::of(path).offset(base), Kind::EmptySegment);
        }
        loop {
            let due = state.end_offset;
            let place = Location::at(path, reader.position).offset(due);
            let kind = match reader.next() {
                Next::End => break,
                Next::Batch(batch) => match self
                    .misplaced(&batch, due, state.batches == 0)
                    .or_else(|| self.doubtful_epoch(&batch, part, next))
                {
                    Some(kind) => kind,
                    None => {
                        self.batch(&batch, path);
                        state.batches += 1;
                        state.end_offset = batch.header.end_offset();
                        state.whole_bytes = reader.position;
                        continue;
                    }
                },
                Next::Huge(bytes) => Kind::HugeBatch { bytes },
                Next::Io(error) => Kind::Unreadable { why: error.to_string() },
                Next::Broken { cause, unwritten } => {
                    let followed_by = reader.find_batch_behind(due).ok().flatten();
                    let cut = unwritten || matches!(cause, BatchErrorKind::Truncated { .. });
                    // The same rule as at a node's start: `quorate_storage::open_log`.
                    let is_mark_old = path
                        .parent()
                        .is_some_and(|it| has_kafka_run(&FileDisk, it).unwrap_or(false));
                    let torn = match self.committed {
                        Some(_) if is_mark_old && followed_by.is_some() => false,
                        Some(mark) => due >= mark.offset,
                        None => followed_by.is_none() && cut,
                    };
                    if is_last && torn {
                        let bytes = reader.size - reader.position;
                        Kind::TornTail { bytes, cause }
                    } else {
                        Kind::BrokenBatch { file: BatchFile::Segment, cause, followed_by }
                    }
                }
            };
            let torn = matches!(kind, Kind::TornTail { .. });
            self.note(place, kind);
            self.state.damaged = Some((path.clone(), state.whole_bytes));
            if !torn {
                whole = false;
            }
            break;
        }
        self.state.segments.push(state);
        whole
    }

    fn misplaced(&self, batch: &Batch, due: Offset, first: bool) -> Option<Kind> {
        let found = batch.base_offset();
        let epoch = batch.header.partition_leader_epoch;
        if found != due && first {
            return Some(Kind::WrongFirstOffset { found, name: due });
        }
        if found != due {
            return Some(Kind::WrongOffset { file: BatchFile::Segment, found, due });
        }
        if epoch < 0 {
            return Some(Kind::NegativeEpoch { epoch });
        }
        if let Some(from) = self.last_epoch.filter(|last| epoch > *last && !batch.is_control()) {
            return Some(Kind::EpochRisesInData { from, to: epoch });
        }
        let from = self.last_epoch.filter(|last| epoch < *last)?;
        Some(Kind::EpochGoesDown { from, to: epoch })
    }

    /// No checksum covers an epoch. If a batch raises it and the next one lowers it, either may be damaged. So the log ends before
    /// both: with a wrong epoch at its end, it would count as newer than every whole log.
    fn doubtful_epoch(&self, batch: &Batch, part: &Part, next: Option<&Part>) -> Option<Kind> {
        let from = batch.header.partition_leader_epoch;
        if self.last_epoch == Some(from) {
            return None;
        }
        let end = batch.position + batch.bytes.len() as u64;
        let next = match (part.read_from(end).ok()?.next(), next) {
            (Next::End, Some(next)) => next.read_from(next.bytes.start).ok()?.next(),
            (found, _) => found,
        };
        let Next::Batch(next) = next else { return None };
        let to = next.header.partition_leader_epoch;
        // An epoch below the previous one is wrong in any case.
        (self.last_epoch.unwrap_or(0)..from)
            .contains(&to)
            .then_some(Kind::EpochGoesDown { from, to })
    }

    fn batch(&mut self, batch: &Batch, path: &PathBuf) {
        let epoch = batch.header.partition_leader_epoch;
        let place = Location::at(path, batch.position).offset(batch.base_offset());
        let controls = if batch.is_control() {
            match control_records(batch) {
                Ok(records) => records,
                Err(error) => {
                    let why = error.to_string();
                    self.note(place.clone(), Kind::BadControlRecord { why });
                    Vec::new()
                }
            }
        } else {
            Vec::new()
        };
        if self.last_epoch != Some(epoch) {
            let led = matches!(controls.first(), Some((_, ControlRecord::LeaderChange { .. })));
            // If the start of the log was deleted, the epoch may have started before it.
            if !led && (self.last_epoch.is_some() || self.state.start == 0) {
                self.note(place.clone(), Kind::EpochWithoutLeader { epoch });
            }
            let start_offset = batch.base_offset();
            self.state.epochs.push(EpochStart { epoch, start_offset });
            self.last_epoch = Some(epoch);
        }
        for (offset, record) in controls {
            self.control(offset, record, epoch, &place.clone().offset(offset));
        }
        self.apply(batch, &place);
        self.state.last_timestamp_ms = Some(batch.header.max_timestamp);
        if self.stop_at.is_some_and(|stop| batch.base_offset() >= stop) {
            self.state.skipped_from_ms.get_or_insert(batch.header.max_timestamp);
        }
        self.batch_ends = OffsetAndEpoch { offset: batch.header.end_offset(), epoch };
        self.pass_snapshots();
    }

    fn control(&mut self, offset: Offset, record: ControlRecord, epoch: Epoch, place: &Location) {
        match record {
            ControlRecord::LeaderChange { leader_id, voters, .. } => {
                self.state.leader = Some(LeaderAt { offset, epoch, leader_id, voters });
            }
            ControlRecord::KRaftVersion(version) => {
                if version > KRAFT_VERSION_MAX {
                    self.note(place.clone(), Kind::UnknownKraftVersion { version });
                }
                self.state.kraft_version = version;
            }
            ControlRecord::Voters(new) => {
                voters::check(&new, place, self.findings);
                if let Some(old) = &self.state.voters
                    && !voters::is_one_step(&old.voters, &new)
                {
                    let old = voter_ids(&old.voters);
                    self.note(place.clone(), Kind::VotersReplaced { old, new: voter_ids(&new) });
                }
                self.state.voters = Some(VotersAt { offset: Some(offset), voters: new });
            }
            ControlRecord::SnapshotHeader { .. } | ControlRecord::SnapshotFooter => {
                let (name, file) = (record.name(), BatchFile::Segment);
                self.note(place.clone(), Kind::MisplacedControlRecord { name, file });
            }
            ControlRecord::Unknown { kind, .. } => {
                self.note(place.clone(), Kind::UnknownControlRecord { kind });
            }
        }
    }

    fn apply(&mut self, batch: &Batch, place: &Location) {
        let stop = self.stop_at.unwrap_or(Offset::MAX);
        let Some(replay) = &mut self.replay else { return };
        if batch.header.end_offset() <= replay.at.offset || replay.at.offset >= stop {
            return;
        }
        if !batch.is_control() {
            let from = replay.at.offset;
            let records = batch.records().filter_map(Result::ok);
            let records = records.filter(|it| (from..stop).contains(&it.offset));
            let values = records.map(|it| (it.offset, it.value.unwrap_or_default()));
            match load_values(&mut replay.replayer, values) {
                Ok(count) => replay.records += count,
                Err(error) => {
                    let file = BatchFile::Segment;
                    self.replay = None;
                    self.note(place.clone(), Kind::BadRecord { error, file });
                    return;
                }
            }
        }
        let offset = batch.header.end_offset().min(stop);
        replay.at = OffsetAndEpoch { offset, epoch: batch.header.partition_leader_epoch };
    }

    /// Reads the snapshots that end at the current position, and compares them.
    fn pass_snapshots(&mut self) {
        let here = self.batch_ends;
        while let Some((id, path)) = self.snapshots.pop_front_if(|(id, _)| id.offset <= here.offset)
        {
            let Some((state, image)) = self.read_snapshot(id, &path) else { continue };
            let place = Location::of(&path).offset(id.offset);
            if id == BOOTSTRAP_SNAPSHOT_ID {
                continue;
            }
            let epoch = self.epoch_before(id.offset);
            if let Some(log) = epoch.filter(|log| *log != id.epoch) {
                self.note(place, Kind::SnapshotOtherHistory { snapshot: id, log });
                continue;
            }
            if id.offset < here.offset {
                self.note(place, Kind::SnapshotInsideBatch { snapshot: id });
                continue;
            }
            self.compare(id, &state, image, place);
        }
    }

    fn compare(
        &mut self,
        id: OffsetAndEpoch,
        state: &SnapshotState,
        image: Image,
        place: Location,
    ) {
        let is_wanted = self.stop_at.is_none_or(|stop| id.offset <= stop);
        let difference = match &self.replay {
            Some(replay) if replay.at.offset == id.offset => {
                let difference = replay.replayer.stable().diff(&image);
                let is_of_kafka = state.cluster_id.is_none();
                let mut all = difference.to_records().filter(|it| !may_differ(&it.0, is_of_kafka));
                all.next().map(|(first, _)| (1 + all.take(999).count(), first.name()))
            }
            // The log starts here, or the log before it is damaged.
            None if is_wanted => {
                self.replay = Some(Replay::new(image, id));
                None
            }
            _ => None,
        };
        if let Some((records, first)) = difference {
            let first = first.to_owned();
            self.note(place.clone(), Kind::SnapshotDisagrees { records, first });
        }
        let Some(of_snapshot) = &state.voters else { return };
        // A voter change does not repeat the version, and the record that has it may have been deleted.
        self.state.kraft_version = state.kraft_version.unwrap_or(0);
        // The first voters of the quorum say nothing about a log whose start was deleted.
        let start = self.state.start;
        let mut snapshots = self.state.snapshots.iter().filter(|it| it.is_whole);
        let has_base = start == 0 || snapshots.any(|it| (start..id.offset).contains(&it.id.offset));
        match &self.state.voters {
            Some(of_log) if has_base || of_log.offset.is_some() => {
                let (snapshot, log) = (voter_ids(of_snapshot), voter_ids(&of_log.voters));
                if snapshot != log {
                    self.note(place, Kind::SnapshotOtherVoters { snapshot, log });
                }
            }
            _ => self.take_voters(state.kraft_version, of_snapshot.clone()),
        }
    }

    fn take_voters(&mut self, kraft_version: Option<i16>, voters: Vec<Voter>) {
        self.state.kraft_version = kraft_version.unwrap_or(0);
        self.state.voters = Some(VotersAt { offset: None, voters });
    }

    /// Reads a snapshot and keeps its state. Returns `None` if it is incomplete.
    fn read_snapshot(
        &mut self,
        id: OffsetAndEpoch,
        path: &PathBuf,
    ) -> Option<(SnapshotState, Image)> {
        let (state, image) = snapshots::scan(path, id, self.findings);
        if let Some(other) = self.state.snapshots.last().filter(|it| it.id.offset == id.offset) {
            let other = other.id;
            self.note(Location::of(path), Kind::SnapshotTwice { other });
        }
        if id == BOOTSTRAP_SNAPSHOT_ID
            && let Some(voters) = &state.voters
        {
            self.take_voters(state.kraft_version, voters.clone());
        }
        self.state.snapshots.push(state.clone());
        Some((state, image?))
    }

    fn epoch_before(&self, offset: Offset) -> Option<Epoch> {
        let before = self.state.epochs.iter().rev().find(|it| it.start_offset < offset);
        before.map(|it| it.epoch)
    }

    fn give_up(&mut self, rest: &[Part]) {
        let mut bytes = 0;
        for Part { base: base_offset, path, .. } in rest {
            let size = std::fs::metadata(path).map_or(0, |it| it.len());
            bytes += size;
            self.state.segments.push(SegmentState {
                base_offset: *base_offset,
                path: path.clone(),
                bytes: size,
                skipped_bytes: 0,
                whole_bytes: 0,
                batches: 0,
                end_offset: *base_offset,
            });
        }
        if let Some(Part { path, .. }) = rest.first() {
            self.state.damaged.get_or_insert_with(|| (path.clone(), 0));
            self.note(Location::of(path), Kind::Unreachable { segments: rest.len(), bytes });
        }
    }

    /// Reads the snapshots after the end of the log, and completes the image.
    fn finish(&mut self) {
        let log_end = self.batch_ends;
        let mut end = OffsetAndEpoch { epoch: self.last_epoch.unwrap_or(0), ..log_end };
        while let Some((id, path)) = self.snapshots.pop_front() {
            let Some((state, image)) = self.read_snapshot(id, &path) else { continue };
            let place = Location::of(&path).offset(id.offset);
            if id.epoch < end.epoch && self.state.damaged.is_none() {
                self.note(place, Kind::SnapshotOtherHistory { snapshot: id, log: end.epoch });
                continue;
            }
            self.note(place, Kind::SnapshotAheadOfLog { snapshot: id, log_end: end });
            if id > end {
                end = id;
                if let Some(voters) = state.voters {
                    self.take_voters(state.kraft_version, voters);
                }
            }
            if self.stop_at.is_none_or(|stop| id.offset <= stop) {
                self.replay = Some(Replay::new(image, id));
            }
        }
        // An empty log after a snapshot has the snapshot's epoch.
        if let Some(newest) = self.state.snapshots.iter().rfind(|it| it.is_whole)
            && newest.id.offset == end.offset
        {
            end.epoch = end.epoch.max(newest.id.epoch);
        }
        self.state.end = end;
        let Some(replay) = &self.replay else { return };
        let image = replay.replayer.stable().clone();
        let place =
            self.state.segments.last().map_or_else(Location::default, |it| Location::of(&it.path));
        let mut found = Vec::new();
        if let Some(name) = replay.replayer.open_transaction().filter(|_| self.stop_at.is_none()) {
            found.push(Kind::OpenTransaction { name: name.to_string() });
        }
        if replay.records > 0 && !image.features.has_metadata_version() {
            found.push(Kind::NoMetadataVersion);
        }
        let (at, base, records) = (replay.at, replay.base, replay.records);
        self.state.image = Some(ImageAt { image, at, base, records });
        for kind in found {
            self.note(place.clone(), kind);
        }
    }

    fn note(&mut self, place: Location, kind: Kind) {
        self.findings.push(Finding { place, kind });
    }
}

/// Whether a healthy snapshot can differ from the log by this change. Kafka 4.3 leaves out the settings that it does not know.
fn may_differ(change: &MetadataRecord, is_of_kafka: bool) -> bool {
    let lacks_new_setting = matches!(change, MetadataRecord::Config(it)
        if it.value.is_none() && is_new_in_4_4(&it.name));
    is_removed_setting(change) || is_of_kafka && lacks_new_setting
}

#[cfg(test)]
#[test]
fn only_kafkas_snapshot_may_lack_a_setting_of_4_4() {
    use quorate_metadata::{ConfigResource, ConfigResourceKind, config_record};
    let topic = ConfigResource { kind: ConfigResourceKind::Topic, name: "orders".into() };
    let change = |name: &str, value| config_record(&topic, &name.into(), value);
    let (new, other_value) = ("max.decompressed.message.bytes", "5".into());
    assert!(may_differ(&change(new, None), true));
    assert!(!may_differ(&change(new, None), false));
    assert!(!may_differ(&change(new, Some(&other_value)), true));
    assert!(!may_differ(&change("retention.ms", None), true));
}
