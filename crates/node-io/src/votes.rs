//! Converts between raft's election state and the two vote files.

use quorate_raft::ElectionState;
use quorate_storage::{QuorumStateVersion, StorageError, VoteStore};

/// The vote files of an open directory.
#[derive(Debug)]
pub struct VoteFiles(pub VoteStore);

impl VoteFiles {
    /// Writes and syncs both files, before a response that depends on them is sent.
    pub fn save(&mut self, state: &ElectionState) -> Result<(), StorageError> {
        let version = match state.data_version {
            0 => QuorumStateVersion::V0,
            _ => QuorumStateVersion::V1,
        };
        let state = quorate_storage::ElectionState {
            epoch: state.epoch,
            leader_id: state.leader,
            voted: state.voted,
            voters: state.voters.clone(),
            recovering: state.recovering,
            votes_lost: state.votes_lost,
            voters_outdated: state.voters_outdated,
            unused: state.unused,
            recovered_in: None,
        };
        self.0.save(&state, version)
    }
}

/// The saved state; the default on a new directory.
pub(crate) fn saved_election_state(
    election: &quorate_storage::ElectionState,
) -> Option<ElectionState> {
    if *election == quorate_storage::ElectionState::default() {
        return None;
    }
    let data_version = u16::from(election.voters.is_empty());
    Some(ElectionState {
        epoch: election.epoch,
        leader: election.leader_id,
        voted: election.voted,
        voters: election.voters.clone(),
        data_version,
        recovering: election.recovering,
        votes_lost: election.votes_lost,
        voters_outdated: election.voters_outdated,
        unused: election.unused,
    })
}
