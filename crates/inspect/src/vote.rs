//! Reads `quorum-state` and `quorate.vote`, and checks whether they match the log.

use crate::files;
use crate::finding::{Finding, Kind, Location};
use crate::log_state::LogState;
use crate::voters::voter_ids;
use quorate_base::{NodeId, ReplicaKey};
use quorate_storage::{
    ElectionState, QUORUM_STATE, VOTE, parse_quorum_state, parse_vote, saved_voters, vote_owner,
};
use std::io;
use std::path::{Path, PathBuf};

/// The content of the two files with a node's vote.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VoteState {
    /// `quorum-state`, with the version of its layout.
    pub kafka: Option<(ElectionState, i32)>,
    /// `quorate.vote`.
    pub own: Option<ElectionState>,
    /// The node that wrote `quorate.vote`, if the file names it.
    pub owner: Option<NodeId>,
}

impl VoteState {
    /// The highest epoch in the two files.
    pub fn epoch(&self) -> i32 {
        let kafka = self.kafka.as_ref().map(|(state, _)| state.epoch);
        kafka.max(self.own.as_ref().map(|state| state.epoch)).unwrap_or(0)
    }

    /// The static voters that the next start takes.
    pub fn static_voters(&self) -> Option<&[NodeId]> {
        let ids = saved_voters(self.kafka.as_ref().map(|(state, _)| state), self.own.as_ref());
        (!ids.is_empty()).then_some(ids)
    }
}

/// Reads both files.
pub(crate) fn read(root: &Path, dir: Option<&Path>, findings: &mut Vec<Finding>) -> VoteState {
    let mut state = VoteState::default();
    if let Some(path) = dir.map(|dir| dir.join(QUORUM_STATE))
        && let Some(text) = text(&path, findings)
    {
        match parse_quorum_state(&text) {
            Ok(election) => {
                // Layout 0 always has this field, even if the list is empty.
                let layout = if text.contains("currentVoters") { 0 } else { 1 };
                state.kafka = Some((election, layout));
            }
            Err(_) if text.trim().is_empty() => {
                findings.push(Finding { place: Location::of(path), kind: Kind::EmptyQuorumState });
            }
            Err(why) => {
                let kind = Kind::BadQuorumState { why };
                findings.push(Finding { place: Location::of(path), kind });
            }
        }
    }
    let path = root.join(VOTE);
    if let Some(text) = text(&path, findings) {
        state.owner = vote_owner(&text);
        match parse_vote(&text) {
            Ok(election) => state.own = Some(election),
            Err(why) => {
                findings.push(Finding { place: Location::of(path), kind: Kind::BadVote { why } });
            }
        }
    }
    state
}

fn text(path: &PathBuf, findings: &mut Vec<Finding>) -> Option<String> {
    match files::read_text(path) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            let kind = Kind::Unreadable { why: error.to_string() };
            findings.push(Finding { place: Location::of(path), kind });
            None
        }
    }
}

/// Compares the two files with each other and with the log.
pub(crate) fn check(
    root: &Path,
    dir: &Path,
    node: Option<ReplicaKey>,
    vote: &VoteState,
    log: &LogState,
    findings: &mut Vec<Finding>,
) {
    let (kafka_path, own_path) = (dir.join(QUORUM_STATE), root.join(VOTE));
    let has_records = log.segments.iter().any(|segment| segment.batches > 0);
    let mut note = |path: &Path, kind| findings.push(Finding { place: Location::of(path), kind });
    match &vote.kafka {
        None if has_records && !kafka_path.exists() => note(&kafka_path, Kind::NoQuorumState),
        None => {}
        Some((kafka, layout)) => {
            // Quorate's observers do not save each epoch.
            let votes = |node| {
                log.voters.as_ref().map_or_else(
                    || vote.static_voters().is_some_and(|ids| is_voter(node, ids, &[])),
                    |all| all.voters.iter().any(|it| same_replica(it.key, node)),
                )
            };
            let is_observer = vote.own.is_some() && !node.is_none_or(votes);
            if vote.epoch() < log.end.epoch && !is_observer {
                let (epoch, log) = (kafka.epoch, log.end.epoch);
                note(&kafka_path, Kind::EpochBelowLog { epoch, log });
            }
            let version = log.kraft_version;
            if has_records && (*layout == 0) == (version >= 1) {
                let layout = *layout;
                note(&kafka_path, Kind::QuorumStateLayout { layout, kraft_version: version });
            }
        }
    }
    let latest = match (&vote.kafka, &vote.own) {
        (Some((kafka, _)), Some(own)) if own.epoch > kafka.epoch => Some((own, &own_path)),
        (Some((kafka, _)), _) => Some((kafka, &kafka_path)),
        (None, own) => own.as_ref().map(|own| (own, &own_path)),
    };
    if let (Some((state, path)), Some((voters, keys))) = (latest, known_voters(vote, log)) {
        if let Some(voted) = state.voted.filter(|voted| !is_voter(*voted, &voters, &keys)) {
            note(path, Kind::VoteForStranger { voted, voters: voters.clone() });
        }
        if let Some(leader) = state.leader_id.filter(|leader| !voters.contains(leader)) {
            note(path, Kind::StrangeLeader { leader, voters });
        }
    }
    if let (Some((kafka, _)), Some(own)) = (&vote.kafka, &vote.own) {
        let (of_own, of_kafka) = (own.epoch, kafka.epoch);
        if of_own > of_kafka {
            note(&own_path, Kind::OwnVoteIsLater { own: of_own, kafka: of_kafka });
        } else if of_own < of_kafka {
            note(&own_path, Kind::OwnVoteIsOlder { own: of_own, kafka: of_kafka });
        } else if let (Some(kafka), Some(own)) = (kafka.voted, own.voted)
            && !same_replica(kafka, own)
        {
            note(&own_path, Kind::TwoVotes { epoch: of_own, kafka, own });
        }
    }
}

/// The ids of the voters, and their keys if the directory ids are known.
fn known_voters(vote: &VoteState, log: &LogState) -> Option<(Vec<NodeId>, Vec<ReplicaKey>)> {
    if let Some(dynamic) = &log.voters {
        let keys = dynamic.voters.iter().map(|voter| voter.key).collect();
        return Some((voter_ids(&dynamic.voters), keys));
    }
    let ids = vote.static_voters().map(<[NodeId]>::to_vec);
    let ids = ids.or_else(|| log.leader.as_ref().map(|leader| leader.voters.clone()))?;
    Some((ids, Vec::new()))
}

fn is_voter(key: ReplicaKey, ids: &[NodeId], keys: &[ReplicaKey]) -> bool {
    if keys.is_empty() {
        return ids.contains(&key.id);
    }
    keys.iter().any(|voter| same_replica(*voter, key))
}

/// Whether two keys can be the same replica. An unknown directory id matches every other.
pub(crate) fn same_replica(a: ReplicaKey, b: ReplicaKey) -> bool {
    let directories = a.directory_id.zip(b.directory_id);
    a.id == b.id && directories.is_none_or(|(a, b)| a == b)
}
