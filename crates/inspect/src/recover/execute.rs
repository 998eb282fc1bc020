//! Executes a recovery plan. First it copies everything. Then it writes the new metadata directory next to the old one,
//! and exchanges them in one step. So after an interruption, either the old log or the new one is complete.

use super::backup::back_up;
use super::bump::raise;
use super::directories::{log_bytes, read};
use super::new_log::{NewLog, remove_unfinished};
use super::owner::Owner;
use super::plan::{Candidate, NewVoters, Plan, is_whole};
use crate::finding::Kind;
use bytes::Bytes;
use quorate_base::{CommittedMark, Offset, UnusedLog};
use quorate_metadata::Image;
use quorate_protocol::batch::{encode_control_batch, encode_data_batch};
use quorate_protocol::control::ControlRecord;
use quorate_storage::{
    COMMITTED, CommittedStore, Disk, ElectionState, FileDisk, LOCK, METADATA_DIR,
    QuorumStateVersion, StorageError, VOTE, VoteStore, lock_log_folder,
};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How many of these records go into one batch, so that it stays far below Kafka's limit of 8 MiB.
fn records_per_batch(values: &[Bytes]) -> usize {
    let largest = values.iter().map(Bytes::len).fold(1, usize::max);
    ((4 << 20) / largest).clamp(1, 1_000)
}

/// Why a recovery failed or was incomplete.
#[derive(Debug, thiserror::Error)]
pub enum ExecuteError {
    /// Another process uses a directory, or the vote cannot be written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A file operation failed.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The operation.
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A disk has no room for the copies or the new log.
    #[error(
        "{0}. Nothing was changed, and the copies of this run were removed. Make room, or put the copies on another disk with --backup-dir"
    )]
    NoSpace(Box<ExecuteError>),
    /// An error after the first change.
    #[error(
        "{cause}. The recovery has begun, but is not finished. Start no controller. Remove the cause, and run this command again. If it then \
         finds a majority, add --ignore-majority. What was there before is in {}",
        backups.iter().map(|it| it.display().to_string()).collect::<Vec<_>>().join(" and ")
    )]
    Unfinished {
        /// What has failed.
        cause: Box<ExecuteError>,
        /// The copies of the old files.
        backups: Vec<PathBuf>,
    },
    /// A directory has changed since the plan was made.
    #[error("the log in {} has changed since the plan was made. Make sure that no process uses it, and run the command again", directory.display())]
    Changed {
        /// The directory.
        directory: PathBuf,
    },
}

impl ExecuteError {
    pub(super) fn io(doing: &'static str, path: &Path, source: io::Error) -> ExecuteError {
        ExecuteError::Io { doing, path: path.to_owned(), source }
    }

    fn is_disk_full(&self) -> bool {
        match self {
            ExecuteError::Io { source, .. } => quorate_storage::is_disk_full(source),
            ExecuteError::Storage(error) => error.is_disk_full(),
            _ => false,
        }
    }
}

/// The result of a recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveryResult {
    /// The copies, one per changed directory.
    pub backups: Vec<PathBuf>,
    /// The files and directories that were written or replaced.
    pub written: Vec<PathBuf>,
}

/// Executes the plan. `stamp` is a time for the names of the copies, and `now_ms` is the wall time.
pub fn execute(
    plan: &Plan,
    backup_dir: Option<&Path>,
    stamp: &str,
    now_ms: i64,
) -> Result<RecoveryResult, ExecuteError> {
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    // Lock all directories, so that no node can start on them.
    let mut locks = Vec::new();
    for it in &plan.candidates {
        locks.push((lock_log_folder(&it.directory)?, disk.lock(&it.directory.join(LOCK))?));
        let found = read(&it.directory);
        if found.log_end() != it.own_end || log_bytes(&found) != it.own_bytes {
            return Err(ExecuteError::Changed { directory: it.directory.clone() });
        }
    }
    let mut done = RecoveryResult { backups: Vec::new(), written: Vec::new() };
    let mut logs = Vec::new();
    let mut prepare = || {
        for it in plan.changed() {
            let copy = back_up(it, plan, backup_dir, stamp)?;
            done.backups.push(copy.clone());
            Owner::of(&it.directory)?.take(&copy)?;
        }
        // Each voter gets the new log. With their old ones, the others could elect a leader before the target starts.
        let after = Continuation::new(plan, now_ms);
        for it in std::iter::once(plan.target()).chain(plan.others()) {
            logs.push((it, NewLog::write(&disk, &it.directory, plan, &after, now_ms)?));
        }
        Ok::<_, ExecuteError>(())
    };
    if let Err(error) = prepare() {
        // Nothing has changed yet. On a disk that these files have filled, no controller would start.
        let folders = logs.iter().map(|(_, new)| new.dir());
        folders.chain(done.backups.iter().map(PathBuf::as_path)).for_each(discard);
        return Err(if error.is_disk_full() { ExecuteError::NoSpace(error.into()) } else { error });
    }
    match change(disk, plan, &logs, &mut done.written) {
        Ok(()) => Ok(done),
        Err(cause) => Err(ExecuteError::Unfinished { cause: cause.into(), backups: done.backups }),
    }
}

/// Removes a folder that this run has created, after an error. That error is reported, and not one of the removal.
pub(super) fn discard(folder: &Path) {
    let _ = std::fs::remove_dir_all(folder);
}

/// Changes the nodes' own files. After each step, the old voters can still elect a leader, or the new ones can.
fn change(
    disk: Arc<dyn Disk>,
    plan: &Plan,
    logs: &[(&Candidate, NewLog)],
    written: &mut Vec<PathBuf>,
) -> Result<(), ExecuteError> {
    // Save the votes first. From here on, none of these voters votes in an epoch below the new one.
    let saved = logs.iter().try_for_each(|(it, new)| {
        // The marks that show a voter's lost records are replaced below, and the command may end before its log is.
        let (state, version) = new_vote(plan, !is_whole(it));
        let old_voters = it.inspection.vote.static_voters().unwrap_or_default();
        let votes = VoteStore::new(disk.clone(), &it.directory, new.dir());
        votes.save_for_new_log(&state, version, old_voters)?;
        prepare_mark(&disk, &it.directory, plan)?;
        Ok::<_, ExecuteError>(())
    });
    saved.inspect_err(|_| logs.iter().for_each(|(_, new)| new.empty()))?;
    for (it, new) in logs {
        new.put_in_place()?;
        // The kept log counts as committed from now on, and nothing after it.
        mark_committed(&disk, it, plan)?;
        // Now it has the new voters, and every record of the recovered quorum.
        let (state, version) = new_vote(plan, false);
        let state =
            ElectionState { unused: unused_log(plan), recovered_in: Some(plan.epoch), ..state };
        let votes = VoteStore::new(disk.clone(), &it.directory, &it.directory.join(METADATA_DIR));
        votes.save(&state, version)?;
        remove_unfinished(&it.directory)?;
        written.extend([METADATA_DIR, VOTE, COMMITTED].map(|name| it.directory.join(name)));
    }
    // Last: if the recovery is interrupted before its end, the old voters must still be able to elect a leader.
    for it in plan.removed() {
        // Until it follows the new leader, it neither leads nor elects one of the old voters.
        let recovery = Some(plan.epoch);
        let mark = CommittedMark {
            refused_recovery: recovery,
            last_recovery: recovery,
            ..CommittedMark::default()
        };
        CommittedStore::new(disk.clone(), &it.directory).save(mark)?;
        written.push(it.directory.join(COMMITTED));
    }
    Ok(())
}

/// `None` if the kept log or one of its voters has refused a leader. It may be the last copy of committed records then, and must not
/// give way.
fn unused_log(plan: &Plan) -> Option<UnusedLog> {
    let kept = &plan.source().inspection;
    let mut voters = plan.candidates.iter().filter(|it| it.is_voter);
    let has_refused =
        kept.has_refused_leader() || voters.any(|it| it.inspection.has_refused_leader());
    // A recovery of a log that is still unused adds nothing that anybody relies on.
    let before = kept.vote.own.as_ref().and_then(|it| it.unused);
    (!has_refused).then(|| before.unwrap_or(UnusedLog::Recovered { from_epoch: plan.end.epoch }))
}

/// The new epoch without a vote.
fn new_vote(plan: &Plan, recovering: bool) -> (ElectionState, QuorumStateVersion) {
    let (version, voters) = match &plan.new_voters {
        NewVoters::Static(ids) => (QuorumStateVersion::V0, ids.clone()),
        NewVoters::Dynamic { .. } => (QuorumStateVersion::V1, Vec::new()),
    };
    let state = ElectionState { epoch: plan.epoch, voters, recovering, ..ElectionState::default() };
    (state, version)
}

/// Saves a mark that is right for the old log and for the new one, because the command may be interrupted on either side of their exchange.
fn prepare_mark(disk: &Arc<dyn Disk>, root: &Path, plan: &Plan) -> Result<(), ExecuteError> {
    let store = CommittedStore::new(disk.clone(), root);
    // With a higher offset, the new log would look as if its end were lost. A damaged mark is replaced.
    let old = store.load().ok().flatten().filter(|it| it.end.offset <= plan.end.offset);
    // Without this field, the next start takes the last epoch of the log that it finds. The other voters get their logs after the
    // target. Until then, the field shows that this recovery has compared their logs, and has not left them behind.
    let last_recovery = (root != plan.target().directory).then_some(plan.epoch);
    Ok(store.save(CommittedMark { last_recovery, ..old.unwrap_or_default() })?)
}

/// The mark also names the former voters. The new log may have lost them in a snapshot, and its node must recognize their quorum.
fn mark_committed(disk: &Arc<dyn Disk>, node: &Candidate, plan: &Plan) -> Result<(), ExecuteError> {
    // A node keeps only the last few directories of each voter, so the oldest come first.
    let former = plan.source().inspection.known_voters.iter().chain(&plan.old_voters);
    let mut seen = std::collections::BTreeSet::new();
    let known =
        former.chain([&node.key]).filter(|it| it.directory_id.is_some() && seen.insert(**it));
    let voters = known.copied().collect();
    let mark = CommittedMark { last_recovery: Some(plan.epoch), voters, ..plan.end.into() };
    Ok(CommittedStore::new(disk.clone(), &node.directory).save(mark)?)
}

/// The batches after the kept log: the new voter set, and the raised numbers.
pub(super) struct Continuation {
    pub batches: Vec<Bytes>,
    pub end: Offset,
    /// The metadata at the end, if numbers are raised.
    pub raised: Option<Image>,
}

impl Continuation {
    fn new(plan: &Plan, now_ms: i64) -> Continuation {
        let leader_id = plan.target().key.id;
        let mut control = vec![ControlRecord::LeaderChange {
            leader_id,
            voters: plan.new_voters.ids(),
            granting_voters: vec![leader_id],
        }];
        if let NewVoters::Dynamic { kraft_version, voters } = &plan.new_voters {
            control.push(ControlRecord::KRaftVersion(*kraft_version));
            control.push(ControlRecord::Voters(voters.clone()));
        }
        let kept = &plan.source().inspection;
        let in_transaction =
            kept.findings.iter().any(|it| matches!(it.kind, Kind::OpenTransaction { .. }));
        let raised = kept.log.image.as_ref().zip(plan.raise());
        let raised =
            raised.map(|(it, bumps)| raise(&it.image, bumps, &plan.stale_brokers, in_transaction));
        let mut end = plan.end.offset;
        let mut batches = vec![encode_control_batch(end, plan.epoch, now_ms, &control)];
        end += control.len() as Offset;
        let (values, raised) = raised.unzip();
        let values = values.unwrap_or_default();
        for records in values.chunks(records_per_batch(&values)) {
            batches.push(encode_data_batch(end, plan.epoch, now_ms, records));
            end += records.len() as Offset;
        }
        Continuation { batches, end, raised }
    }
}

#[cfg(test)]
#[test]
fn wide_partitions_get_smaller_batches() {
    let count = |bytes: usize| records_per_batch(&[Bytes::new(), vec![0; bytes].into()]);
    assert_eq!([100, 1 << 20, 5 << 20].map(count), [1_000, 4, 1]);
}
