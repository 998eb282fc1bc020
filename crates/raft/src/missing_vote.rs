//! A controller that the quorum counts as a voter, but that only observes.
//!
//! Such a node looks healthy: it fetches, and it is caught up. But it does not vote, so it cannot help to form a
//! majority. If an operator restarts all controllers one after the other with the same wrong setting, the last restart
//! leaves the quorum without a leader.

use crate::raft::Raft;
use crate::role::RoleState;
use bytes::Bytes;
use quorate_base::{NodeId, Offset, Uuid};
use quorate_protocol::UnknownTags;
use quorate_protocol::own_tags::CATCHING_UP;

/// Why a controller that the quorum counts as a voter does not vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MissingVote {
    /// The voters are configured (kraft.version 0), and this node's own `controller.quorum.voters` does not contain it.
    NotConfigured {
        /// The ids of the voters in the leader's configuration, including this node's id.
        voters: Vec<NodeId>,
    },
    /// The voter set in the log (kraft.version 1) has this node with another metadata directory.
    OtherDirectory {
        /// The directory in the voter set.
        voter: Uuid,
    },
    /// This node has lost committed records, and the leader lacks them too. It votes again when its log reaches that offset.
    LostRecords {
        /// The end of the records that it knew to be committed.
        committed: Offset,
    },
}

impl Raft {
    /// Adds to the tagged fields of a fetch. A leader cannot see whether its responses arrive, and must not add a voter that
    /// would not vote. With two voters, the next loss of the leader would stop the quorum for good. Nor may it remove a voter that the
    /// quorum needs in place of this one.
    pub(crate) fn add_catching_up(&self, mut tags: UnknownTags) -> UnknownTags {
        let is_unfit = !self.can_save_vote || self.why_unfit_to_join().is_some();
        if self.recovery_due.is_some() && !self.is_voter() || is_unfit {
            tags.insert(CATCHING_UP, Bytes::new());
        }
        tags
    }

    /// An observer calls the address at which it has found its leader. A voter calls the one with the name of its first listener.
    pub(crate) fn why_unfit_to_join(&self) -> Option<String> {
        let RoleState::Follower(state) = &self.role else { return None };
        let (leader, listener) = (self.voters().get(state.leader)?, &self.config.default_listener);
        let may_join = self.config.is_controller && self.kraft_version() > 0 && !self.is_voter();
        (may_join && leader.endpoint(listener).is_none()).then(|| {
            format!(
                "this controller cannot become a voter: its first name in controller.listener.names is {listener}, and leader {} has \
                 no such listener. Put a listener first that all controllers have",
                state.leader
            )
        })
    }

    /// Why this controller does not vote although the quorum counts it as a voter. `None` if it votes, or if the quorum
    /// does not count it.
    pub fn missing_vote(&self) -> Option<MissingVote> {
        if let (Some(_), RoleState::Follower(state)) = (&self.recovery, &self.role)
            && let committed = self.ever_committed()
            && state.leader_high_watermark.is_some_and(|it| it < committed)
        {
            return Some(MissingVote::LostRecords { committed });
        }
        if self.is_voter() || !self.config.is_controller {
            return None;
        }
        let id = self.config.node_id;
        if self.kraft_version() == 0 {
            if self.voters_outdated && self.log.end().offset > 0 {
                // The upgrade may be in the rest of the log.
                return None;
            }
            let voters = self.static_lists.newest_or_described()?;
            return voters
                .contains(&id)
                .then(|| MissingVote::NotConfigured { voters: voters.clone() });
        }
        let voter = self.voters().get(id)?.key.directory_id?;
        Some(MissingVote::OtherDirectory { voter })
    }
}
