//! Follows a running quorum: copies and replays its log, and compares its checkpoints.

use crate::compare::{Comparison, compare, without_secrets};
use crate::decision_check::DecisionChecker;
use crate::replica::{last_change, load_snapshot};
use crate::{Applied, Mirror, Replica, ShadowError, Step};
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_client::LiveLog;
use quorate_controller::ControllerConfig;
use quorate_storage::{
    BOOTSTRAP_SNAPSHOT_ID, FileDisk, SnapshotReader, StorageError, parse_snapshot_file_name,
};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The origin of the snapshots in the copy.
const LEADER: &str = "the leader";

/// How much history is kept. The log is kept from the oldest remaining snapshot on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryRetention {
    /// This many snapshots.
    Snapshots(usize),
    /// Everything needed to go back this far.
    Duration(Duration),
}

/// A checkpoint that was compared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComparedCheckpoint {
    /// The checkpoint.
    pub id: OffsetAndEpoch,
    /// Where it comes from: "the leader", or the file.
    pub origin: String,
    /// The size of the file.
    pub bytes: u64,
    /// The result of the comparison.
    pub comparison: Comparison,
    /// The last record in the log with the same key as the first difference, with its offset.
    pub last_change: Option<(Offset, String)>,
    /// The time to replay the log from the last verified state up to this checkpoint.
    pub replay: Duration,
    /// The time to load the checkpoint, as at a start.
    pub load: Duration,
}

/// A checkpoint file that is damaged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedCheckpoint {
    /// The checkpoint.
    pub id: OffsetAndEpoch,
    /// Where it comes from.
    pub origin: String,
    /// What is wrong, with the position.
    pub why: String,
}

/// Follows a quorum, replays its log and compares its checkpoints.
pub struct Shadow {
    mirror: Mirror,
    tip: Replica,
    /// The last verified state. Comparisons replay the log from here.
    base: Replica,
    redecider: Option<DecisionChecker>,
    keep: HistoryRetention,
    /// The wall time of the last step.
    stepped_ms: i64,
    done: BTreeSet<(PathBuf, OffsetAndEpoch)>,
    /// Checkpoints compared so far.
    pub compared: Vec<ComparedCheckpoint>,
    /// Checkpoints that cannot be read.
    pub damaged: Vec<DamagedCheckpoint>,
    /// Everything applied since this process started, including the copy's existing log.
    pub applied: Applied,
    /// The time that took.
    pub applying: Duration,
    /// The snapshots from which following had to start again.
    pub restarts: Vec<OffsetAndEpoch>,
}

impl Shadow {
    /// Opens a copy, which may contain data of an earlier run. With `decide`, the controller's settings, decisions are
    /// checked too.
    pub fn open(
        mirror: Mirror,
        decide: Option<ControllerConfig>,
        keep: HistoryRetention,
    ) -> Result<Shadow, ShadowError> {
        let base = match oldest_usable(&mirror)? {
            Some(id) => load_snapshot(mirror.snapshots(), id)?,
            None => Replica::empty(),
        };
        let mut shadow = Shadow {
            tip: base.clone(),
            base,
            redecider: decide.map(DecisionChecker::new),
            keep,
            stepped_ms: 0,
            done: BTreeSet::new(),
            compared: Vec::new(),
            damaged: Vec::new(),
            applied: Applied::default(),
            applying: Duration::ZERO,
            restarts: Vec::new(),
            mirror,
        };
        shadow.apply()?;
        Ok(shadow)
    }

    /// The copy of the log.
    pub fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// The current state.
    pub fn tip(&self) -> &Replica {
        &self.tip
    }

    /// The results of the decision check, if it is enabled.
    pub fn redecided(&mut self) -> Option<&crate::decision_check::DecisionReport> {
        self.redecider.as_mut().map(DecisionChecker::result)
    }

    /// Exchanges one request with the leader, and applies new committed records.
    pub fn step(&mut self, source: &mut LiveLog, now_ms: i64) -> Result<Step, ShadowError> {
        self.stepped_ms = now_ms;
        let step = self.mirror.step(source, now_ms);
        let step = step.or_else(|error| self.make_room(error).map(|()| Step::Idle))?;
        match &step {
            Step::Idle => {}
            Step::Appended { .. } => self.apply()?,
            Step::Restarted { at, .. } => {
                self.tip = load_snapshot(self.mirror.snapshots(), *at)?;
                self.base = self.tip.clone();
                self.restarts.push(*at);
            }
        }
        Ok(step)
    }

    /// Fetches the leader's newest snapshot if it is new, and compares all snapshots that can be compared.
    pub fn check_leader_snapshot(&mut self, source: &mut LiveLog) -> Result<(), ShadowError> {
        if source.is_compared()
            && let Some(id) = source.newest_snapshot()
            // A new leader may have an older one. It could not be verified, and so nothing would be deleted any more.
            && (self.base.end().offset..=self.tip.end().offset).contains(&id.offset)
            && !self.mirror.snapshots().list()?.contains(&id)
            && let Err(error) = self.mirror.fetch_snapshot(source, id)
        {
            self.make_room(error)?;
            self.mirror.fetch_snapshot(source, id)?;
        }
        self.compare_fetched()
    }

    /// Saves where the copy ends. Without that, a restore takes it for incomplete, or does not notice that its end is lost.
    pub fn save_end(&mut self) -> Result<(), ShadowError> {
        self.mirror.mark_committed().or_else(|error| {
            self.make_room(error)?;
            self.mirror.mark_committed()
        })
    }

    /// After a write to a full disk, deletes the history that is no longer kept. Returns `error` if that has made no room.
    fn make_room(&mut self, error: ShadowError) -> Result<(), ShadowError> {
        if !error.is_disk_full() {
            return Err(error);
        }
        let before = self.mirror.snapshots().list()?.len();
        // The step may have appended records before it failed.
        self.apply()?;
        self.compare_fetched()?;
        if self.mirror.snapshots().list()?.len() < before { Ok(()) } else { Err(error) }
    }

    /// Compares the snapshots in the copy that are new, and then deletes old ones.
    pub fn compare_fetched(&mut self) -> Result<(), ShadowError> {
        let mut ids = self.mirror.snapshots().list()?;
        for id in &ids {
            let path = self.mirror.snapshots().path(*id);
            self.compare_file(*id, &path, LEADER.to_owned())?;
        }
        ids.retain(|id| !self.damaged.iter().any(|it| it.id == *id && it.origin == LEADER));
        let compared = |id: &OffsetAndEpoch| self.compared.iter().any(|it| it.id == *id);
        if ids.len() < 2 || !ids[1..].iter().all(compared) {
            return Ok(());
        }
        let oldest = match self.keep {
            HistoryRetention::Snapshots(count) => {
                ids.len().checked_sub(count.max(1)).map(|at| ids[at])
            }
            HistoryRetention::Duration(duration) => self.newest_older_than(&ids, duration)?,
        };
        if let Some(oldest) = oldest.filter(|it| *it != ids[0]) {
            // It was verified when it was copied, which may have been long ago.
            match SnapshotReader::verify(&FileDisk, &self.mirror.snapshots().path(oldest)) {
                Ok(()) => _ = self.mirror.forget_below(oldest)?,
                Err(StorageError::Corrupt { why, .. }) => self.damaged.push(DamagedCheckpoint {
                    id: oldest,
                    origin: LEADER.to_owned(),
                    why,
                }),
                Err(other) => return Err(other.into()),
            }
        }
        Ok(())
    }

    /// Compares the checkpoints in another metadata directory, such as a Kafka node's `__cluster_metadata-0`.
    pub fn compare_directory(&mut self, dir: &Path) -> Result<(), ShadowError> {
        let entries = std::fs::read_dir(dir).map_err(|e| crate::storage_at(dir, e))?;
        let mut found: Vec<(OffsetAndEpoch, PathBuf)> = entries
            .filter_map(|entry| entry.ok().map(|it| it.path()))
            .filter_map(|path| {
                let id = parse_snapshot_file_name(path.file_name()?.to_str()?)?;
                Some((id, path))
            })
            .collect();
        found.sort_by_key(|(id, _)| (id.offset, id.epoch));
        for (id, path) in found {
            let origin = path.display().to_string();
            self.compare_file(id, &path, origin)?;
        }
        Ok(())
    }

    /// The newest snapshot older than `age`. With it, every later state can be restored.
    fn newest_older_than(
        &self,
        ids: &[OffsetAndEpoch],
        age: Duration,
    ) -> Result<Option<OffsetAndEpoch>, ShadowError> {
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        // One wrong clock must not delete the history. So a snapshot must be old by the leaders' clocks, and its copy by this one.
        let limit_ms = self.tip.timestamp_ms().saturating_sub(age_ms);
        let is_old_copy = |id| {
            let file = std::fs::metadata(self.mirror.snapshots().path(id)).ok()?;
            let copied = file.modified().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
            Some(i64::try_from(copied.as_millis()).ok()? <= self.stepped_ms.saturating_sub(age_ms))
        };
        // If a snapshot differs from the log, the log may be the only right copy.
        let differs =
            |id| self.compared.iter().any(|it| it.id == id && it.comparison.differing > 0);
        for id in ids.iter().rev().filter(|id| !differs(**id)) {
            let reader = self.mirror.snapshots().open(*id)?;
            if reader.last_contained_log_timestamp_ms() <= limit_ms
                && is_old_copy(*id) == Some(true)
            {
                return Ok(Some(*id));
            }
        }
        Ok(None)
    }

    fn compare_file(
        &mut self,
        id: OffsetAndEpoch,
        path: &Path,
        origin: String,
    ) -> Result<(), ShadowError> {
        let known = (path.to_owned(), id);
        let too_early = id.offset < self.base.end().offset && self.mirror.reader().log_start() > 0;
        if id == BOOTSTRAP_SNAPSHOT_ID
            || id.offset > self.tip.end().offset
            || too_early
            || self.done.contains(&known)
        {
            return Ok(());
        }
        match self.compare_at(id, path, &origin) {
            Ok(compared) => {
                self.done.insert(known);
                self.compared.push(compared);
                Ok(())
            }
            Err(ShadowError::Storage(error)) => match error {
                StorageError::Corrupt { file, position, why } if file == path => {
                    self.done.insert(known);
                    let why = format!("{} is corrupt at byte {position}: {why}", file.display());
                    self.damaged.push(DamagedCheckpoint { id, origin, why });
                    Ok(())
                }
                // Its node deleted the file while it was read.
                StorageError::Io { source, .. }
                    if source.kind() == std::io::ErrorKind::NotFound =>
                {
                    Ok(())
                }
                other => Err(other.into()),
            },
            Err(other) => Err(other),
        }
    }

    fn compare_at(
        &mut self,
        id: OffsetAndEpoch,
        path: &Path,
        origin: &str,
    ) -> Result<ComparedCheckpoint, ShadowError> {
        let from =
            if id.offset < self.base.end().offset { Replica::empty() } else { self.base.clone() };
        let mut expected = from.clone();
        let start = Instant::now();
        expected.replay(self.mirror.reader(), id.offset, |_, _| ())?;
        let replay = start.elapsed();
        let mut reader = SnapshotReader::open(&FileDisk, path)?;
        let start = Instant::now();
        while reader.next_values()?.is_some() {}
        let bytes = reader.size_bytes();
        let mut reader = SnapshotReader::open(&FileDisk, path)?;
        let comparison = compare(expected.image(), Some(expected.quorum()), id, &mut reader)?;
        let load = start.elapsed();
        let key = comparison.differences.first().and_then(|it| it.record_key.as_ref());
        let last_change = match key {
            Some(key) => {
                let log_start = self.mirror.reader().log_start();
                last_change(self.mirror.reader(), log_start, id.offset, key)?
                    .map(|(offset, record)| (offset, format!("{:?}", without_secrets(record))))
            }
            None => None,
        };
        if comparison.differing == 0 && id.offset >= self.base.end().offset {
            self.base = expected;
        }
        let origin = origin.to_owned();
        Ok(ComparedCheckpoint { id, origin, bytes, comparison, last_change, replay, load })
    }

    fn apply(&mut self) -> Result<(), ShadowError> {
        let until = self.mirror.reader().log_end();
        let redecider = &mut self.redecider;
        let start = Instant::now();
        let applied = self.tip.replay(self.mirror.reader(), until, |before, records| {
            if let Some(redecider) = redecider {
                redecider.batch(before.latest(), records);
            }
        })?;
        self.applying += start.elapsed();
        self.applied.records += applied.records;
        self.applied.batches += applied.batches;
        self.applied.bytes += applied.bytes;
        Ok(())
    }
}

/// The oldest snapshot from which the rest of the log can be replayed. `None` if the log is complete from its first
/// record.
fn oldest_usable(mirror: &Mirror) -> Result<Option<OffsetAndEpoch>, ShadowError> {
    let start = mirror.reader().log_start();
    if start == 0 {
        return Ok(None);
    }
    let all = mirror.snapshots().list()?;
    let oldest = all.into_iter().find(|id| id.offset >= start);
    oldest.map(Some).ok_or_else(|| {
        ShadowError::NotInCopy(format!(
            "the copy's log starts at offset {start} and no snapshot reaches there; remove the directory \
             and begin again"
        ))
    })
}

/// Measures on the copy how long a controller would take to start: loads the newest snapshot and replays the rest of
/// the log.
pub fn cold_start(mirror: &Mirror) -> Result<ColdStart, ShadowError> {
    let end = mirror.reader().log_end();
    let ids = mirror.snapshots().list()?;
    let newest = ids.into_iter().rfind(|id| id.offset <= end && *id != BOOTSTRAP_SNAPSHOT_ID);
    let start = Instant::now();
    let mut replica = match newest {
        Some(id) => load_snapshot(mirror.snapshots(), id)?,
        None => Replica::empty(),
    };
    let load = start.elapsed();
    let start = Instant::now();
    let replayed = replica.replay(mirror.reader(), end, |_, _| ())?;
    let replay = start.elapsed();
    Ok(ColdStart { snapshot: newest, load, replayed, replay })
}

/// The result of [`cold_start`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ColdStart {
    /// The snapshot, if there was one.
    pub snapshot: Option<OffsetAndEpoch>,
    /// The time to load it.
    pub load: Duration,
    /// What was replayed after it.
    pub replayed: Applied,
    /// The time to replay it.
    pub replay: Duration,
}
