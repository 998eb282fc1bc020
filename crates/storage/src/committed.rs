//! The committed mark: a file with the offset up to which this node's log is known to be committed.
//!
//! Like Kafka, Quorate keeps the high watermark in memory only. After a restart, a node would not know which of its
//! records a leader may make it truncate, and whether damage affects committed records. `quorate.committed` in the root
//! of the log directory answers both. It may lag behind the high watermark, but it never passes it.
//!
//! It also contains the voters' directories, by which a node recognizes its quorum. It is stored outside
//! `__cluster_metadata-0`, so the node still knows what it had if that directory is deleted.

use crate::disk::{Disk, read_text, remove_if_there, replace_file, sync_parent, with_suffix};
use crate::error::{At, StorageError};
use crate::node_dir::METADATA_DIR;
use crate::vote::{QUORUM_STATE, VOTE};
use quorate_base::{CommittedMark, NodeId, OffsetAndEpoch, ReplicaKey, Uuid, VoteLimits};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Quorate's own file, in the root of the log directory.
pub const COMMITTED: &str = "quorate.committed";
/// It exists for a moment. If a crash leaves it, Kafka ignores it, and Quorate deletes it.
const PROBE: &str = "quorate.probe.tmp";

/// Reads and writes the committed mark of one log directory.
#[derive(Clone, Debug)]
pub struct CommittedStore {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    owner: Option<ReplicaKey>,
    cluster_id: Option<String>,
}

impl CommittedStore {
    /// The mark of the log directory `root`.
    pub fn new(disk: Arc<dyn Disk>, root: &Path) -> CommittedStore {
        CommittedStore { disk, path: root.join(COMMITTED), owner: None, cluster_id: None }
    }

    /// The same file, as that of this node and directory. Each saved mark names them.
    pub fn of_replica(self, owner: ReplicaKey) -> CommittedStore {
        CommittedStore { owner: Some(owner), ..self }
    }

    /// The same file, as that of this cluster. One from another directory of another cluster counts as damaged: Kafka's `format` leaves it.
    pub fn of_cluster(self, cluster_id: &str) -> CommittedStore {
        CommittedStore { cluster_id: Some(cluster_id.to_owned()), ..self }
    }

    /// Whether the file names another owner: then somebody has copied it here. Tools and earlier releases name none.
    pub fn is_copy(&self) -> Result<bool, StorageError> {
        let named = self.saved_owner()?;
        Ok(named.is_some() && named != self.owner)
    }

    pub(crate) fn saved_owner(&self) -> Result<Option<ReplicaKey>, StorageError> {
        Ok(parse_voter(&self.json()?["owner"]))
    }

    /// The other cluster from which the file is left over.
    pub(crate) fn former_cluster(&self) -> Option<String> {
        let (own, json) = (self.cluster_id.as_ref()?, self.json().ok()?);
        let named = json["clusterId"].as_str()?;
        (named != own && parse_voter(&json["owner"]) != self.owner).then(|| named.to_owned())
    }

    fn json(&self) -> Result<Value, StorageError> {
        let text = read_text(self.disk.as_ref(), &self.path)?;
        Ok(text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
    }

    /// Whether the file is known not to exist, or to be empty.
    pub fn is_missing(&self) -> bool {
        matches!(self.disk.len(&self.path), Ok(None | Some(0)))
    }

    /// Whether the file is an earlier one of the same directory than this mark: somebody has put an old copy in its place.
    pub fn is_older_than(&self, mark: &CommittedMark) -> bool {
        // A restore has a higher epoch, and may have a lower offset.
        let is_older =
            |it: CommittedMark| it.end.offset < mark.end.offset && it.end.epoch <= mark.end.epoch;
        self.saved_owner().is_ok_and(|it| it == self.owner)
            && self.load().is_ok_and(|it| it.is_some_and(is_older))
    }

    /// Path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The mark; `None` if there is no file. A damaged file is a [`StorageError::BadFile`].
    /// [`crate::open_node_dir`] reports that in [`crate::LogRecovery`] and starts without a mark.
    pub fn load(&self) -> Result<Option<CommittedMark>, StorageError> {
        if let Some(other) = self.former_cluster() {
            let why = format!("it is left over from cluster {other}");
            return Err(StorageError::BadFile { file: self.path.clone(), why });
        }
        let text = read_text(self.disk.as_ref(), &self.path)?;
        let mark = text.map(|text| parse_committed(&text)).transpose();
        mark.map_err(|why| StorageError::BadFile { file: self.path.clone(), why })
    }

    /// Replaces the mark, durably.
    ///
    /// All records below `mark.end` must be synced in this node's own log. A leader may commit records that its own
    /// disk has not synced yet, so save the lower of the high watermark and [`crate::LogWriter::synced_end`].
    /// Otherwise, after a power cut the node would refuse to start, because committed records are missing.
    pub fn save(&self, mark: impl Into<CommittedMark>) -> Result<(), StorageError> {
        let text = committed_text(&mark.into(), self.owner, self.cluster_id.as_deref());
        replace_file(self.disk.as_ref(), &self.path, text.as_bytes())
    }

    /// Fails unless both files of the vote can be replaced, in the log directory and in `__cluster_metadata-0`. It syncs
    /// nothing, and leaves no file. Do not call it during a [`CommittedStore::save`].
    pub fn check_writable(&self) -> Result<(), StorageError> {
        let in_log = self.path.with_file_name(METADATA_DIR).join(PROBE);
        for path in [with_suffix(&self.path, ".tmp"), in_log] {
            let written = self.disk.create(&path).at("create", &path)?.write_at(b"\n", 0);
            remove_if_there(self.disk.as_ref(), &path)?;
            written.at("write", &path)?;
        }
        self.check_replaceable(&self.path.with_file_name(VOTE))?;
        self.check_replaceable(&self.path.with_file_name(METADATA_DIR).join(QUORUM_STATE))
    }

    /// Syncs the log directory. After [`CommittedStore::check_writable`], that needs the device: a stalled one still takes buffered writes.
    pub fn check_syncs(&self) -> Result<(), StorageError> {
        sync_parent(self.disk.as_ref(), &self.path)
    }

    /// The same for `__cluster_metadata-0`, which may be on another disk. A [`CommittedStore::save`] does not touch it, but a vote does.
    pub fn check_log_syncs(&self) -> Result<(), StorageError> {
        sync_parent(self.disk.as_ref(), &self.path.with_file_name(METADATA_DIR).join(PROBE))
    }

    /// Tries what [`replace_file`] needs, without a change. Another thread may be replacing the file.
    fn check_replaceable(&self, file: &Path) -> Result<(), StorageError> {
        /// A file of another user can be replaced. An immutable one has another error.
        const EACCES: i32 = 13;
        // A folder is synced through a descriptor for reading.
        let folder = file.parent().unwrap_or(file);
        self.disk.open_read(folder).at("open", folder)?;
        for (path, is_written) in [(file, false), (&with_suffix(file, ".tmp"), true)] {
            match self.disk.open_write(path) {
                Err(it) if it.kind() == ErrorKind::NotFound => {}
                Err(it) if !is_written && it.raw_os_error() == Some(EACCES) => {}
                other => drop(other.at("replace", path)?),
            }
        }
        Ok(())
    }
}

fn committed_text(
    mark: &CommittedMark,
    owner: Option<ReplicaKey>,
    cluster_id: Option<&str>,
) -> String {
    let fields = committed_fields(mark);
    let crc = crc32c::crc32c(fields.as_bytes());
    // Earlier releases would reject a checksum that covers the next fields. A wrong value in them alone loses no record.
    let owner = owner.map_or(String::new(), |it| format!(",\"owner\":{}", voter_text(&it)));
    let cluster = cluster_id.map_or(String::new(), |it| format!(",\"clusterId\":{}", json!(it)));
    let offsets = mark.acknowledged.iter().map(|(id, offset)| format!("\"{id}\":{offset}"));
    let acknowledged = match offsets.collect::<Vec<_>>().as_slice() {
        [] => String::new(),
        offsets => format!(",\"acknowledged\":{{{}}}", offsets.join(",")),
    };
    let alone = mark.alone_since.map_or(String::new(), |it| {
        format!(",\"aloneSinceOffset\":{},\"aloneSinceEpoch\":{}", it.offset, it.epoch)
    });
    let taken = mark.taken_over_in.map_or(String::new(), |it| format!(",\"takenOverIn\":{it}"));
    let limits = limits_text(&mark.vote_limits);
    format!("{{{fields},\"crc\":{crc}{owner}{cluster}{acknowledged}{alone}{taken}{limits}}}\n")
}

fn limits_text(limits: &VoteLimits) -> String {
    if *limits == VoteLimits::default() {
        return String::new();
    }
    let VoteLimits { recovering, voters_outdated, static_voters } = limits;
    let ids = json!(Vec::from_iter(static_voters.iter().map(|it| it.0)));
    format!(
        ",\"recovering\":{recovering},\"votersOutdated\":{voters_outdated},\"staticVoters\":{ids}"
    )
}

fn parse_limits(json: &Value) -> VoteLimits {
    let ids = json["staticVoters"].as_array().into_iter().flatten();
    VoteLimits {
        recovering: json["recovering"] == true,
        voters_outdated: json["votersOutdated"] == true,
        static_voters: ids.filter_map(|it| it.as_i64()?.try_into().ok()).map(NodeId).collect(),
    }
}

fn voter_text(voter: &ReplicaKey) -> String {
    let directory = voter.directory_id.unwrap_or(Uuid::ZERO);
    format!("{{\"voterId\":{},\"directoryId\":\"{directory}\"}}", voter.id)
}

fn committed_fields(mark: &CommittedMark) -> String {
    let OffsetAndEpoch { offset, epoch } = mark.end;
    let held = mark.held.map_or(String::new(), |held| format!(",\"heldOffset\":{held}"));
    let voters: Vec<String> = mark.voters.iter().map(voter_text).collect();
    let voters = match voters.as_slice() {
        [] => String::new(),
        voters => format!(",\"voters\":[{}]", voters.join(",")),
    };
    let epochs = [
        ("refusedRecovery", mark.refused_recovery),
        ("refusedEpoch", mark.refused_epoch),
        ("lastRecovery", mark.last_recovery),
    ];
    let epochs =
        epochs.iter().filter_map(|(name, epoch)| Some(format!(",\"{name}\":{}", (*epoch)?)));
    let epochs: String = epochs.collect();
    format!("\"version\":1,\"endOffset\":{offset},\"epoch\":{epoch}{held}{voters}{epochs}")
}

/// Reads the content of a `quorate.committed`.
pub fn parse_committed(text: &str) -> Result<CommittedMark, String> {
    let json: Value = serde_json::from_str(text).map_err(|error| format!("not JSON ({error})"))?;
    let number = |name: &str| json.get(name).and_then(Value::as_i64).filter(|value| *value >= 0);
    let missing = |name: &str| format!("{name} is missing or is not a number from 0 on");
    match number("version") {
        Some(1) => {}
        Some(version) => {
            return Err(format!(
                "version {version} is not known; a later release of Quorate wrote it"
            ));
        }
        None => return Err(missing("version")),
    }
    let offset = number("endOffset").ok_or_else(|| missing("endOffset"))?;
    let epoch = number("epoch").and_then(|epoch| i32::try_from(epoch).ok());
    let epoch = epoch.ok_or_else(|| missing("epoch"))?;
    let end = OffsetAndEpoch { offset, epoch };
    let listed = json.get("voters").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let voters: Option<Vec<ReplicaKey>> = listed.iter().map(parse_voter).collect();
    let voters = voters.ok_or_else(|| missing("voters"))?;
    let epoch_of = |name: &str| number(name).and_then(|epoch| i32::try_from(epoch).ok());
    let acknowledged = json.get("acknowledged").and_then(Value::as_object).into_iter().flatten();
    let mark = CommittedMark {
        end,
        held: number("heldOffset"),
        voters,
        refused_recovery: epoch_of("refusedRecovery"),
        refused_epoch: epoch_of("refusedEpoch"),
        last_recovery: epoch_of("lastRecovery"),
        acknowledged: acknowledged
            .filter_map(|(id, offset)| Some((NodeId(id.parse().ok()?), offset.as_i64()?)))
            .collect(),
        alone_since: number("aloneSinceOffset")
            .zip(epoch_of("aloneSinceEpoch"))
            .map(|(offset, epoch)| OffsetAndEpoch { offset, epoch }),
        taken_over_in: epoch_of("takenOverIn"),
        vote_limits: parse_limits(&json),
    };
    let crc = crc32c::crc32c(committed_fields(&mark).as_bytes());
    if json.get("crc").and_then(Value::as_u64) != Some(u64::from(crc)) {
        return Err("its checksum does not match".to_owned());
    }
    Ok(mark)
}

fn parse_voter(json: &Value) -> Option<ReplicaKey> {
    let id = NodeId(i32::try_from(json.get("voterId")?.as_i64()?).ok()?);
    let directory: Uuid = json.get("directoryId")?.as_str()?.parse().ok()?;
    Some(ReplicaKey { id, directory_id: (!directory.is_zero()).then_some(directory) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemDisk;
    use quorate_base::Prng;

    const MARK: OffsetAndEpoch = OffsetAndEpoch { offset: 1_234_567_890_123, epoch: 42 };

    fn store(disk: &MemDisk) -> CommittedStore {
        disk.create_dir_all(Path::new("/data")).unwrap();
        CommittedStore::new(Arc::new(disk.clone()), Path::new("/data"))
    }

    #[test]
    fn saved_mark_survives_a_crash() {
        for seed in 0..20 {
            let disk = MemDisk::new();
            let store = store(&disk);
            assert_eq!(store.load().unwrap(), None);
            store.save(OffsetAndEpoch { offset: 7, epoch: 1 }).unwrap();
            store.save(MARK).unwrap();
            disk.crash(&mut Prng::new(seed));
            assert_eq!(store.load().unwrap(), Some(MARK.into()));
        }
    }

    #[test]
    fn vote_that_cannot_be_replaced_is_noticed() {
        for name in [VOTE, "quorate.vote.tmp", "__cluster_metadata-0/quorum-state.tmp"] {
            let home = tempfile::tempdir().unwrap();
            std::fs::create_dir(home.path().join(METADATA_DIR)).unwrap();
            let store = CommittedStore::new(Arc::new(crate::FileDisk), home.path());
            store.check_writable().unwrap();
            // Unlike a file of another user, a folder also stops root.
            std::fs::create_dir(home.path().join(name)).unwrap();
            assert!(store.check_writable().unwrap_err().to_string().contains(name));
        }
    }

    #[test]
    fn mark_contains_voters_and_remaining_log() {
        let store = store(&MemDisk::new());
        let voter = |id, directory_id| ReplicaKey { id, directory_id };
        let voters = vec![voter(NodeId(1), Some(Uuid::from_u128(7))), voter(NodeId(2), None)];
        for held in [None, Some(0), Some(41)] {
            let refused_recovery = held.map(|_| 10_042);
            let mark = CommittedMark {
                end: MARK,
                held,
                voters: voters.clone(),
                vote_limits: VoteLimits {
                    recovering: held.is_some(),
                    voters_outdated: held == Some(0),
                    static_voters: held.iter().flat_map(|_| [NodeId(1), NodeId(20)]).collect(),
                },
                taken_over_in: held.map(|_| 5),
                refused_recovery,
                refused_epoch: held.map(|_| 43),
                last_recovery: held.map(|_| 20_042),
                alone_since: held.map(|offset| OffsetAndEpoch { offset, epoch: 3 }),
                acknowledged: held
                    .iter()
                    .flat_map(|it| [(NodeId(1), *it), (NodeId(20), 7)])
                    .collect(),
            };
            store.save(mark.clone()).unwrap();
            assert_eq!(store.load().unwrap(), Some(mark));
        }
    }

    #[test]
    fn damaged_mark_is_a_bad_file() {
        let disk = MemDisk::new();
        let store = store(&disk);
        let whole = committed_text(&MARK.into(), None, None);
        let damaged = [
            String::new(),
            "\0".repeat(whole.len()),
            whole[..whole.len() / 2].to_owned(),
            whole.replace("42", "41"),
            whole.replace("\"version\":1", "\"version\":2"),
            whole.replace("\"endOffset\":", "\"endOffset\":-"),
        ];
        for text in damaged {
            let file = disk.create(store.path()).unwrap();
            file.write_at(text.as_bytes(), 0).unwrap();
            assert!(matches!(store.load(), Err(StorageError::BadFile { .. })), "{text}");
        }
    }
}
