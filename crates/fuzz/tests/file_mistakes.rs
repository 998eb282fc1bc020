//! An operator deletes, cuts, edits and mixes the files of a stopped voter. The tools must say what the next start does, and their
//! repairs must end in a directory that starts.
//!
//! `QUORATE_SEEDS=0..20000` tries other seeds.

use quorate_base::{Attempt, CommittedMark, OffsetAndEpoch, Prng, ReplicaKey};
use quorate_fuzz::golden;
use quorate_inspect::recover::{EndpointChange, Refusal, Request, execute, plan};
use quorate_inspect::{InspectOptions, Inspection, Rejoining, Relation, inspect};
use quorate_storage::{
    BOOTSTRAP_CHECKPOINT, Disk, FileDisk, LOCK, LogConfig, META_PROPERTIES, METADATA_DIR,
    MetaProperties, NodeDir, NodeDirConfig, QuorumStateVersion, StorageError, open_node_dir,
};
use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

const NOW_MS: i64 = 1_800_000_000_000;
const VOTERS: [&str; 4] = [
    "3.9.1/controller-1",
    "4.3.0/controller-1",
    "4.3.0/controller-2",
    "4.3.0-3controllers-killed9/c1",
];

/// The content of a log directory, by relative path.
type Files = BTreeMap<PathBuf, Vec<u8>>;

struct Directory {
    root: PathBuf,
    _home: TempDir,
}

impl Directory {
    fn with(files: &Files) -> Directory {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().join("node");
        fs::create_dir_all(root.join(METADATA_DIR)).unwrap();
        files.iter().for_each(|(path, bytes)| fs::write(root.join(path), bytes).unwrap());
        Directory { root, _home: home }
    }

    fn files(&self) -> Files {
        let mut files = Files::new();
        for folder in ["", METADATA_DIR].map(Path::new) {
            for name in FileDisk.list(&self.root.join(folder)).unwrap() {
                let path = folder.join(name);
                files.insert(path.clone(), fs::read(self.root.join(path)).unwrap());
            }
        }
        files.remove(Path::new(LOCK));
        files
    }

    /// All disk work of a real start.
    fn start(&self) -> Result<NodeDir, StorageError> {
        let root = self.root.clone();
        let meta = MetaProperties::load(&FileDisk, &root)?;
        let node_id = meta.ok_or(StorageError::NotFormatted { dir: root.clone() })?.node_id;
        let log = LogConfig::default();
        let config = NodeDirConfig { root, other_roots: vec![], node_id, cluster_id: None, log };
        let dir = open_node_dir(Arc::new(FileDisk), &config, &mut Prng::new(1), NOW_MS)?;
        quorate_node_io::recover(&dir)?;
        Ok(dir)
    }

    /// Saves what a voter saves when its whole log is committed.
    fn run(&self) {
        let is_static = self.fsck().log.kraft_version == 0;
        let dir = self.start().unwrap();
        let version = if is_static { QuorumStateVersion::V0 } else { QuorumStateVersion::V1 };
        dir.votes.save(&dir.election, version).unwrap();
        let (id, old) = (dir.meta.node_id, dir.committed.unwrap_or_default());
        let mut mark = CommittedMark {
            end: dir.log_end,
            voters: vec![ReplicaKey { id, directory_id: Some(dir.directory_id) }],
            acknowledged: [(id, dir.log_end.offset)].into(),
            last_recovery: old.last_recovery.or(Some(dir.log_end.epoch)),
            ..old
        };
        mark.vote_limits.static_voters = dir.election.voters;
        dir.committed_store.save(mark).unwrap();
    }

    fn fsck(&self) -> Inspection {
        inspect(&InspectOptions::of(&self.root)).with_trial_start()
    }

    /// The end of the kept log, if `recover --ignore-majority --accept-loss --execute` reports success.
    fn recover(&self) -> Option<OffsetAndEpoch> {
        let is_accepted = |it: &Refusal| matches!(it, Refusal::DataLossNotAccepted { .. });
        let id = MetaProperties::load(&FileDisk, &self.root).ok()??.node_id;
        let address = EndpointChange { id, name: None, host: "new".to_owned(), port: 9093 };
        let request = Request {
            directories: vec![self.root.clone()],
            target: Some(self.root.clone()),
            endpoints: Vec::from_iter((self.fsck().log.kraft_version > 0).then_some(address)),
            ignore_majority: true,
            attempt: Attempt::at(NOW_MS),
            ..Request::default()
        };
        let plan = plan(&request).ok().filter(|it| it.refusals.iter().all(is_accepted))?;
        execute(&plan, None, "now", NOW_MS).ok().map(|_| plan.end)
    }
}

/// A voter's directory under Kafka, after a takeover, right after a recovery, and later.
fn history(voter: &str) -> Vec<Files> {
    let place = |(name, bytes): (String, Vec<u8>)| match name.as_str() {
        META_PROPERTIES | BOOTSTRAP_CHECKPOINT => (name.into(), bytes),
        _ => (Path::new(METADATA_DIR).join(name), bytes),
    };
    let dir = Directory::with(&golden(voter).into_iter().map(place).collect());
    let steps: [fn(&Directory); 4] =
        [|_| (), Directory::run, |it| assert!(it.recover().is_some()), Directory::run];
    let after = |step: fn(&Directory)| {
        step(&dir);
        dir.files()
    };
    steps.map(after).into()
}

fn below(prng: &mut Prng, count: usize) -> usize {
    (prng.next_u64() % count.max(1) as u64) as usize
}

/// Makes one mistake, and describes it.
fn make_mistake(files: &mut Files, history: &[Files], prng: &mut Prng) -> String {
    let (kind, stage) = (below(prng, 9), below(prng, history.len()));
    let from = if kind == 0 || files.is_empty() { &history[stage] } else { &*files };
    let (path, bytes) = from.iter().nth(below(prng, from.len())).unwrap();
    let (path, mut bytes, at) = (path.clone(), bytes.clone(), below(prng, bytes.len()));
    let what = match kind {
        0 => format!("copied from stage {stage}"),
        1 => {
            files.extend(history[stage].clone());
            return format!("all files of stage {stage} copied");
        }
        2 | 3 => {
            files.remove(&path);
            return format!("{path:?} deleted");
        }
        4 => {
            files.retain(|it, _| it.extension() != path.extension());
            return format!("all files like {path:?} deleted");
        }
        5 | 6 => {
            bytes.truncate(if kind == 5 { 0 } else { at });
            format!("cut to {} bytes", bytes.len())
        }
        7 => {
            bytes.iter_mut().skip(at).take(1).for_each(|it| *it ^= 1 << below(prng, 8));
            format!("with another bit in byte {at}")
        }
        _ => {
            let start = bytes[..at].iter().rposition(|it| *it == b'\n').map_or(0, |it| it + 1);
            let rest = bytes[at..].iter().position(|it| *it == b'\n');
            bytes.drain(start..rest.map_or(bytes.len(), |it| at + it + 1));
            format!("without the line at byte {start}")
        }
    };
    files.insert(path.clone(), bytes);
    format!("{path:?} {what}")
}

/// Whether `replace-controller` keeps the directory, if its log fits the leader's.
fn is_kept(found: &Inspection) -> bool {
    found.meta().is_some_and(|meta| {
        let leader_epoch = found.epoch();
        let node = Rejoining { id: meta.node_id, is_known: true, leader: None, leader_epoch };
        node.why_set_aside(found, || Ok::<_, ()>(Relation::Copies)) == Ok(None)
    })
}

fn check_verdicts(files: &Files) -> Result<(), String> {
    let dir = Directory::with(files);
    let found = dir.fsck();
    if dir.files() != *files {
        return Err("fsck changes files".to_owned());
    }
    let state = |it: NodeDir| (it.log_end, it.election.recovering);
    let first = match dir.start().map(state) {
        Err(why) if found.is_clean() => return Err(format!("fsck finds no problem, but {why}")),
        Err(why) if is_kept(&found) => {
            return Err(format!("replace-controller keeps it, but {why}"));
        }
        Err(_) => return Ok(()),
        Ok(first) => first,
    };
    if let Some(why) = found.start_refusal {
        return Err(format!("only the trial start refuses: {why}"));
    }
    if found.is_clean() && first.0 != found.log_end() {
        return Err(format!("the log ends at {}, but fsck says {}", first.0, found.log_end()));
    }
    match dir.start().map(state) {
        Ok(second) if second == first => Ok(()),
        second => Err(format!("a restart changes {first:?} to {second:?}")),
    }
}

fn check_recovery(files: &Files) -> Result<(), String> {
    let dir = Directory::with(files);
    let Some(kept) = dir.recover() else { return Ok(()) };
    let started = dir.start().map_err(|why| format!("recover succeeds, but {why}"))?;
    let (end, recovering) = (started.log_end, started.election.recovering);
    if end.offset <= kept.offset || recovering {
        return Err(format!(
            "recover keeps {kept}, but a start has {end}, recovering: {recovering}"
        ));
    }
    Ok(())
}

fn seeds() -> Range<u64> {
    let text = std::env::var("QUORATE_SEEDS").unwrap_or("0..400".to_owned());
    let (from, to) = text.split_once("..").expect("QUORATE_SEEDS is FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

fn search(check: fn(&Files) -> Result<(), String>) {
    let histories = VOTERS.map(history);
    let failure = |seed| {
        let prng = &mut Prng::new(seed);
        let voter = below(prng, VOTERS.len());
        let history = &histories[voter];
        let stage = below(prng, history.len());
        let mut files = history[stage].clone();
        let mistakes: Vec<_> =
            (0..=below(prng, 3)).map(|_| make_mistake(&mut files, history, prng)).collect();
        let (why, mistakes) = (check(&files).err()?, mistakes.join(", "));
        Some(format!("seed {seed}, {} at stage {stage}, {mistakes}: {why}", VOTERS[voter]))
    };
    let failures: Vec<_> = seeds().filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn tools_say_what_a_start_does() {
    search(check_verdicts);
}

#[test]
fn recovered_directory_starts() {
    search(check_recovery);
}
