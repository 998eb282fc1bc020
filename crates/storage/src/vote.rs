//! The saved election state: epoch, vote and leader, in two vote files.
//!
//! The first is `quorum-state`, as Kafka writes it, version 0 (`kraft.version` 0) or 1. The second is `quorate.vote` in
//! the root of the log directory. It is needed because some start scripts delete `quorum-state` on every start. That is
//! harmless only if the process takes longer to restart than the others need for an election. At start, the larger
//! (epoch, vote) counts. Both files are synced before a response is sent.

use crate::disk::{Disk, read_text, replace_file};
use crate::error::{At, StorageError};
use crate::meta_properties::MetaProperties;
use crate::mutant::mutated;
use quorate_base::{Epoch, NodeId, ReplicaKey, UnusedLog, Uuid};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Kafka's file, in `__cluster_metadata-0`.
pub const QUORUM_STATE: &str = "quorum-state";
/// Quorate's own file, in the root of the log directory.
pub const VOTE: &str = "quorate.vote";
/// The field with which Quorate marks the `quorum-state` that it writes.
const WRITTEN_BY: &str = "\"writtenBy\":\"Quorate\"";

/// The saved part of an election.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ElectionState {
    /// The highest known epoch.
    pub epoch: Epoch,
    /// Leader of that epoch, if known.
    pub leader_id: Option<NodeId>,
    /// The replica that got this node's vote in that epoch.
    pub voted: Option<ReplicaKey>,
    /// The static voters; empty in a dynamic quorum.
    pub voters: Vec<NodeId>,
    /// The node started with an empty disk and may have forgotten votes or acknowledged records, so it does not vote.
    /// Only `quorate.vote` has this field.
    pub recovering: bool,
    /// Both vote files were missing although there was a log, so the node does not know yet which votes it has given.
    /// Only `quorate.vote` has this field.
    pub votes_lost: bool,
    /// The node is recovering, and its log may lack later changes of the voters. Only `quorate.vote` has this field.
    pub voters_outdated: bool,
    /// Set by `quorate recover` and `quorate restore`, until the log is used. Only `quorate.vote` has this field.
    pub unused: Option<UnusedLog>,
    /// The epoch of the recovery that has written this vote, after the mark with the same epoch. The node's next vote drops it. Only
    /// `quorate.vote` has this field.
    pub recovered_in: Option<Epoch>,
}

/// The content of `quorum-state`.
struct QuorumStateFile {
    state: ElectionState,
    /// False if Kafka wrote it.
    is_by_quorate: bool,
}

/// Layout of `quorum-state`, which depends on the finalized `kraft.version`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuorumStateVersion {
    /// `kraft.version` 0: static voters, votes without directory ids.
    V0,
    /// `kraft.version` 1 and later.
    V1,
}

/// Reads and writes both vote files of a directory.
#[derive(Debug)]
pub struct VoteStore {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    quorum_state: PathBuf,
    vote: PathBuf,
    node_id: Option<NodeId>,
    directory_id: Option<Uuid>,
    /// What was last read from each file, or written to it.
    texts: RefCell<BTreeMap<PathBuf, String>>,
}

impl VoteStore {
    /// The vote files in `root` (the log directory) and `metadata_dir` (`__cluster_metadata-0`).
    pub fn new(disk: Arc<dyn Disk>, root: &Path, metadata_dir: &Path) -> VoteStore {
        VoteStore {
            disk,
            root: root.to_owned(),
            quorum_state: metadata_dir.join(QUORUM_STATE),
            vote: root.join(VOTE),
            node_id: None,
            directory_id: None,
            texts: RefCell::default(),
        }
    }

    /// The same files, as those of this node. Its id is saved with each vote, and [`VoteStore::load`] fails if another
    /// node has voted here: then somebody copied that node's directory and edited `meta.properties`.
    pub fn of_node(self, node_id: NodeId) -> VoteStore {
        VoteStore { node_id: Some(node_id), ..self }
    }

    /// The same files, as those of the directory with this id.
    pub fn of_directory(self, directory_id: Uuid) -> VoteStore {
        VoteStore { directory_id: Some(directory_id), ..self }
    }

    /// The later state of the two files; `None` if neither exists. An unreadable file stops the start, because a guess
    /// could lead to a second vote.
    pub fn load(&self) -> Result<Option<ElectionState>, StorageError> {
        let bad = |file: &Path, why: &str| StorageError::BadFile {
            file: file.to_owned(),
            why: format!(
                "{why}. It holds this node's vote, and no metadata: do not format the directory. Delete both files of the \
                 vote, {} and {}, and start Quorate here. It then asks the other voters before it votes again",
                self.quorum_state.display(),
                self.vote.display()
            ),
        };
        let read = |path: &Path| match read_text(self.disk.as_ref(), path) {
            Err(StorageError::BadFile { file, why }) => Err(bad(&file, &why)),
            Ok(Some(text)) => {
                self.texts.borrow_mut().insert(path.to_owned(), text.clone());
                Ok(Some(text))
            }
            other => other,
        };
        let kafka = read(&self.quorum_state)?
            .map(|text| {
                let is_by_quorate = text.contains(WRITTEN_BY);
                parse_quorum_state(&text).map(|state| QuorumStateFile { state, is_by_quorate })
            })
            .transpose()
            .map_err(|why| bad(&self.quorum_state, &why))?;
        let text = read(&self.vote)?;
        let own =
            text.as_deref().map(parse_vote).transpose().map_err(|why| bad(&self.vote, &why))?;
        if let (Some(node_id), Some(voter)) = (self.node_id, text.as_deref().and_then(vote_owner))
            && node_id != voter
        {
            return Err(StorageError::CopyOfNode { dir: self.root.clone(), node_id, voter });
        }
        Ok(match (kafka, own) {
            (Some(kafka), Some(own)) => Some(later_state(kafka.state, own)),
            // Quorate always writes both. So this log was copied from elsewhere: it may be old, or that of another node.
            (Some(kafka), None) => {
                let recovering = kafka.is_by_quorate && !mutated!(TrustsCopiedLog);
                // That node's candidate must not get this node's vote too. A vote for itself prevents any other.
                let own = self
                    .node_id
                    .filter(|_| recovering)
                    .map(|id| ReplicaKey { id, directory_id: None });
                let voted =
                    kafka.state.voted.map(|it| own.filter(|own| own.id != it.id).unwrap_or(it));
                Some(ElectionState { recovering, voted, ..kafka.state })
            }
            (None, own) => own,
        })
    }

    /// The epoch in `quorum-state` alone, as [`VoteStore::load`] has read it.
    pub(crate) fn quorum_state_epoch(&self) -> Option<Epoch> {
        Some(parse_quorum_state(self.texts.borrow().get(&self.quorum_state)?).ok()?.epoch)
    }

    /// The epochs in `quorate.vote` and in `quorum-state`, if Quorate has written both. It writes them in this order, so the
    /// second is higher only if the files do not belong together.
    pub(crate) fn own_epochs(&self) -> Option<(Epoch, Epoch)> {
        let texts = self.texts.borrow();
        let state = texts.get(&self.quorum_state).filter(|it| it.contains(WRITTEN_BY))?;
        Some((
            parse_vote(texts.get(&self.vote)?).ok()?.epoch,
            parse_quorum_state(state).ok()?.epoch,
        ))
    }

    /// Whether Quorate has saved this state, which [`VoteStore::load`] has returned, in an election.
    pub(crate) fn has_run_quorate(&self, state: &ElectionState) -> Result<bool, StorageError> {
        Ok(state.epoch > 0
            && (state.recovering || self.disk.len(&self.vote).at("look at", &self.vote)?.is_some()))
    }

    /// Writes and syncs `quorate.vote` alone. That is enough for the fields that only this file has.
    pub(crate) fn save_own(&self, state: &ElectionState) -> Result<(), StorageError> {
        self.write(&self.vote, vote_text(state, self.node_id))
    }

    /// Writes and syncs both files. A response that depends on the state may be sent only after this.
    pub fn save(
        &self,
        state: &ElectionState,
        version: QuorumStateVersion,
    ) -> Result<(), StorageError> {
        self.save_for_new_log(state, version, &state.voters)
    }

    /// Like [`VoteStore::save`], for a metadata directory that has not replaced the old one yet. `quorate.vote` counts for both, so
    /// it keeps the static voters of the old log. Next to the new log, those in its `quorum-state` count.
    pub fn save_for_new_log(
        &self,
        state: &ElectionState,
        version: QuorumStateVersion,
        old_voters: &[NodeId],
    ) -> Result<(), StorageError> {
        self.save_own(&ElectionState { voters: old_voters.to_vec(), ..state.clone() })?;
        let text = quorum_state_text(state, version);
        // Kafka ignores fields that it does not know, and removes them when it writes the file.
        let text = text.replacen('{', &format!("{{{WRITTEN_BY},"), 1);
        self.write(&self.quorum_state, text)
    }

    /// A test for another thread: whether a file is missing or empty, so that [`VoteStore::put_back`] may have work.
    pub fn missing_file_check(&self) -> impl Fn() -> bool + Send + use<> {
        let (disk, paths) = (self.disk.clone(), [self.vote.clone(), self.quorum_state.clone()]);
        move || {
            paths.each_ref().map(|it| matches!(disk.len(it), Ok(None | Some(0)))).contains(&true)
        }
    }

    /// Writes the files again that another program has deleted or emptied since this store read or wrote them. Returns their paths.
    pub fn put_back(&self) -> Result<Vec<PathBuf>, StorageError> {
        let mut written = Vec::new();
        // In the order of a save.
        for path in [&self.vote, &self.quorum_state] {
            if let Some(text) = self.texts.borrow().get(path)
                && self.disk.len(path).at("look at", path)?.is_none_or(|len| len == 0)
            {
                replace_file(self.disk.as_ref(), path, text.as_bytes())?;
                written.push(path.clone());
            }
        }
        Ok(written)
    }

    /// Writes `quorate.vote` again if another program has put an earlier one of this directory in its place. Returns whether it has.
    /// The later of both files counts, so this one is enough.
    pub fn replace_old_copy(&self) -> Result<bool, StorageError> {
        let Some(own) = self.texts.borrow().get(&self.vote).cloned() else { return Ok(false) };
        let Some(found) = read_text(self.disk.as_ref(), &self.vote)? else { return Ok(false) };
        let epoch = |text: &str| parse_vote(text).map_or(Epoch::MAX, |it| it.epoch);
        let is_old = found != own && epoch(&found) <= epoch(&own) && self.is_in_own_directory();
        is_old.then(|| self.write(&self.vote, own)).transpose().map(|it| it.is_some())
    }

    fn is_in_own_directory(&self) -> bool {
        let meta = MetaProperties::load(self.disk.as_ref(), &self.root).ok().flatten();
        meta.and_then(|it| it.directory_id).is_some_and(|it| Some(it) == self.directory_id)
    }

    fn write(&self, path: &Path, text: String) -> Result<(), StorageError> {
        let result = replace_file(self.disk.as_ref(), path, text.as_bytes());
        let mut texts = self.texts.borrow_mut();
        // A failed write may have replaced the file. But if there has never been one, nobody has deleted it.
        if result.is_ok() || texts.contains_key(path) {
            texts.insert(path.to_owned(), text);
        }
        result
    }
}

/// Writes a `quorate.vote` that says: this voter may have forgotten votes and records.
pub(crate) fn mark_replaced_disk(
    disk: &dyn Disk,
    root: &Path,
    node_id: NodeId,
) -> Result<(), StorageError> {
    let state = ElectionState { recovering: true, ..ElectionState::default() };
    replace_file(disk, &root.join(VOTE), vote_text(&state, Some(node_id)).as_bytes())
}

/// The static voters that count at a start, given the states in `quorum-state` and `quorate.vote`.
pub fn saved_voters<'a>(
    kafka: Option<&'a ElectionState>,
    own: Option<&'a ElectionState>,
) -> &'a [NodeId] {
    let is_own_later = own.map(|it| it.epoch) > kafka.map(|it| it.epoch);
    let states = if is_own_later { [own, kafka] } else { [kafka, own] };
    let mut lists = states.into_iter().flatten().map(|it| it.voters.as_slice());
    lists.find(|it| !it.is_empty()).unwrap_or_default()
}

/// The later of two states. For the same epoch, the two are merged. If both have a vote, that of `quorate.vote` counts:
/// only Quorate writes it, and any vote prevents a second one.
fn later_state(kafka: ElectionState, own: ElectionState) -> ElectionState {
    let voters = saved_voters(Some(&kafka), Some(&own)).to_vec();
    if kafka.epoch != own.epoch {
        let ElectionState { recovering, votes_lost, voters_outdated, .. } = own;
        // If Kafka has run since, `unused` is dropped here too.
        let later = if kafka.epoch > own.epoch { kafka } else { own };
        return ElectionState { recovering, votes_lost, voters_outdated, voters, ..later };
    }
    // Version 0 of Kafka's file has no directory id; `quorate.vote` does.
    ElectionState {
        epoch: own.epoch,
        leader_id: own.leader_id.or(kafka.leader_id),
        voted: own.voted.or(kafka.voted),
        voters,
        recovering: own.recovering,
        votes_lost: own.votes_lost,
        voters_outdated: own.voters_outdated,
        unused: own.unused,
        recovered_in: own.recovered_in,
    }
}

/// The line that Kafka writes, without a line end.
pub fn quorum_state_text(state: &ElectionState, version: QuorumStateVersion) -> String {
    let leader_id = NodeId::or_minus_one(state.leader_id);
    let epoch = state.epoch;
    let voted_id = state.voted.map_or(-1, |voted| voted.id.0);
    match version {
        QuorumStateVersion::V0 => {
            format!(
                "{{\"clusterId\":\"\",\"leaderId\":{leader_id},\"leaderEpoch\":{epoch},\
                 \"votedId\":{voted_id},\"appliedOffset\":0,\"currentVoters\":[{}],\
                 \"data_version\":0}}",
                voters_text(&state.voters)
            )
        }
        QuorumStateVersion::V1 => {
            let directory = state.voted.and_then(|voted| voted.directory_id).unwrap_or(Uuid::ZERO);
            format!(
                "{{\"leaderId\":{leader_id},\"leaderEpoch\":{epoch},\"votedId\":{voted_id},\
                 \"votedDirectoryId\":\"{directory}\",\"data_version\":1}}"
            )
        }
    }
}

/// Reads both versions of `quorum-state`.
pub fn parse_quorum_state(text: &str) -> Result<ElectionState, String> {
    let json: Value = serde_json::from_str(text).map_err(|error| format!("not JSON ({error})"))?;
    let version = int(&json, "data_version")?;
    let voters = match version {
        0 => voters(&json)?,
        1 => Vec::new(),
        _ => {
            return Err(format!(
                "data_version {version} is not known; a later Kafka release wrote it"
            ));
        }
    };
    Ok(ElectionState {
        recovering: false,
        votes_lost: false,
        voters_outdated: false,
        unused: None,
        recovered_in: None,
        ..state(&json, voters)?
    })
}

fn voters(json: &Value) -> Result<Vec<NodeId>, String> {
    match json.get("currentVoters") {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::Array(list)) => {
            list.iter().map(|voter| int(voter, "voterId").map(NodeId)).collect()
        }
        Some(_) => Err("currentVoters is not a list".to_owned()),
    }
}

fn voters_text(voters: &[NodeId]) -> String {
    let all: Vec<String> = voters.iter().map(|id| format!("{{\"voterId\":{id}}}")).collect();
    all.join(",")
}

fn state(json: &Value, voters: Vec<NodeId>) -> Result<ElectionState, String> {
    let epoch = int(json, "leaderEpoch")?;
    if epoch < 0 {
        return Err(format!("leaderEpoch {epoch} is negative"));
    }
    let known = |id: i32| (id >= 0).then_some(id);
    let directory = match json.get("votedDirectoryId") {
        None => Uuid::ZERO,
        Some(Value::String(text)) => text.parse::<Uuid>().map_err(|error| error.to_string())?,
        Some(_) => return Err("votedDirectoryId is not a text".to_owned()),
    };
    let directory_id = (!directory.is_zero()).then_some(directory);
    Ok(ElectionState {
        epoch,
        leader_id: known(int(json, "leaderId")?).map(NodeId),
        voted: known(int(json, "votedId")?).map(|id| ReplicaKey { id: NodeId(id), directory_id }),
        voters,
        recovering: json.get("recovering") == Some(&Value::Bool(true)),
        voters_outdated: json.get("votersOutdated") == Some(&Value::Bool(true)),
        votes_lost: json.get("votesLost") == Some(&Value::Bool(true)),
        unused: serde_json::from_value(json["unused"].clone()).ok(),
        recovered_in: int(json, "recoveredIn").ok(),
    })
}

fn int(json: &Value, name: &str) -> Result<i32, String> {
    let value = json.get(name).and_then(Value::as_i64);
    value.and_then(|value| i32::try_from(value).ok()).ok_or(format!("{name} is not an int32"))
}

/// The node's id, `unused` and `recoveredIn` are not part of the checksum: earlier releases compute it from the fields that they know.
fn vote_text(state: &ElectionState, node_id: Option<NodeId>) -> String {
    let fields = vote_fields(state);
    let owner = node_id.map_or_else(String::new, |id| format!(",\"nodeId\":{id}"));
    let unused = state.unused.map_or_else(String::new, |it| format!(",\"unused\":{}", json!(it)));
    let recovered =
        state.recovered_in.map_or_else(String::new, |it| format!(",\"recoveredIn\":{it}"));
    format!(
        "{{{fields},\"crc\":{}{owner}{unused}{recovered}}}\n",
        crc32c::crc32c(fields.as_bytes())
    )
}

/// The node that wrote this text of `quorate.vote`, if the text names it.
pub fn vote_owner(text: &str) -> Option<NodeId> {
    int(&serde_json::from_str(text).ok()?, "nodeId").ok().map(NodeId)
}

fn vote_fields(state: &ElectionState) -> String {
    format!(
        "\"version\":1,\"leaderEpoch\":{},\"leaderId\":{},\"votedId\":{},\
         \"votedDirectoryId\":\"{}\"{}{}{}{}",
        state.epoch,
        NodeId::or_minus_one(state.leader_id),
        state.voted.map_or(-1, |voted| voted.id.0),
        state.voted.and_then(|voted| voted.directory_id).unwrap_or(Uuid::ZERO),
        if state.recovering { ",\"recovering\":true" } else { "" },
        if state.votes_lost { ",\"votesLost\":true" } else { "" },
        if state.voters_outdated { ",\"votersOutdated\":true" } else { "" },
        match state.voters.as_slice() {
            [] => String::new(),
            voters => format!(",\"currentVoters\":[{}]", voters_text(voters)),
        },
    )
}

/// Reads `quorate.vote`.
pub fn parse_vote(text: &str) -> Result<ElectionState, String> {
    let json: Value = serde_json::from_str(text).map_err(|error| format!("not JSON ({error})"))?;
    let version = int(&json, "version")?;
    if version != 1 {
        return Err(format!("version {version} is not known; a later release of Quorate wrote it"));
    }
    let state = state(&json, voters(&json)?)?;
    let crc = crc32c::crc32c(vote_fields(&state).as_bytes());
    if json.get("crc").and_then(Value::as_u64) != Some(u64::from(crc)) {
        return Err("its checksum does not match".to_owned());
    }
    Ok(state)
}
