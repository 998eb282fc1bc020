//! The first voters of a quorum that has grown, after all of them were formatted again with the original command.
//!
//! Their list has only each other, and all their logs are empty. So they look like a new quorum, although they may be a minority of
//! the real one. But the later voters keep calling them.
//!
//! - An empty voter that hears of a leader, or of a candidate with records, outside its list knows that the quorum is not new. It
//!   founds none until its next start.
//! - The later voters may have been away, so that a second quorum exists already. Its voters have the directory ids of the real ones,
//!   and each side would depose the other's leader for ever. So a voter takes no part in elections while a leader that its log has
//!   never known calls it by its directory id. A voter that only lags loses nothing by that: there is a leader.
//!
//! Any process can send such requests. So they only hold a voter back, and change nothing in its log. `later_members.rs` has the
//! rules for an only voter.

use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use quorate_base::{Epoch, NodeId, OffsetAndEpoch, Time, Uuid};
use std::time::Duration;

/// How often such a call can end this voter's own term. Forged calls must not drive the epoch up.
const GIVE_WAY_AT_MOST: Duration = Duration::from_secs(60);

/// What a voter has heard of voters that its log lacks.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct GrownQuorum {
    /// A node outside the list of this empty voter that has led, or has records, and its epoch.
    witness: Option<(NodeId, Epoch)>,
    /// The last leader that has called this directory and is not in this log, and until when that counts.
    caller: Option<(NodeId, Time)>,
    /// Before this time, no such call ends a term.
    keeps_term_until: Time,
}

impl Raft {
    /// Whether this is one of several voters, and its log has never had that one.
    fn never_had_voter(&self, id: NodeId) -> bool {
        self.is_voter()
            && self.voters().len() > 1
            && !self.history.has_known(id)
            && !self.has_known_directory(id)
    }

    /// A node leads in `epoch`, or is a candidate with records. Call this before the replica takes that epoch.
    pub(crate) fn note_existing_quorum(&mut self, cx: &mut Cx, node: NodeId, epoch: Epoch) {
        if epoch <= 0
            || self.has_records_to_lose()
            || !self.never_had_voter(node)
            || mutated!(self, FoundsNextToGrownQuorum)
        {
            return;
        }
        self.grown_quorum.witness = Some((node, epoch));
        let has_own_leader = self.epoch_leader.is_some_and(|it| !self.never_had_voter(it));
        if !self.is_recovering() && self.voted.is_none() && !has_own_leader {
            // It has taken the quorum for new, but has seen no election of its own voters.
            self.recover_again(cx);
        }
    }

    /// Whether this log is empty, although the quorum is known to have records.
    pub(crate) fn knows_existing_quorum(&self) -> bool {
        self.grown_quorum.witness.is_some() && !self.has_records_to_lose()
    }

    /// A leader has called that directory.
    pub(crate) fn note_calling_leader(
        &mut self,
        cx: &mut Cx,
        (leader, epoch): (NodeId, Epoch),
        directory: Uuid,
    ) {
        self.note_existing_quorum(cx, leader, epoch);
        if epoch < self.epoch
            || self.kraft_version() == 0
            || !self.is_named(directory)
            || !self.never_had_voter(leader)
            || mutated!(self, OutbidsGrownQuorum)
        {
            return;
        }
        // A leader repeats its call after half of that time.
        self.grown_quorum.caller = Some((leader, cx.now.time + self.config.fetch_timeout));
        if self.is_leader()
            && epoch == self.epoch
            && cx.now.time >= self.grown_quorum.keeps_term_until
        {
            // Neither leader would ever see a later epoch.
            self.grown_quorum.keeps_term_until = cx.now.time + GIVE_WAY_AT_MOST;
            self.become_unattached(cx, epoch, None);
        }
    }

    fn unknown_leader(&self, now: Time) -> Option<NodeId> {
        let (leader, until) = self.grown_quorum.caller?;
        (now < until && self.never_had_voter(leader)).then_some(leader)
    }

    /// Whether this voter must not help to elect that candidate, which may be itself.
    pub(crate) fn leaves_election_to_later_voters(
        &self,
        now: Time,
        candidate: NodeId,
        log: OffsetAndEpoch,
    ) -> bool {
        self.knows_existing_quorum() && log.offset == 0
            || self.unknown_leader(now).is_some() && !self.never_had_voter(candidate)
    }

    /// Why this voter has no leader, and what to do.
    pub(crate) fn why_left_to_later_voters(&self, now: Time) -> Option<String> {
        let voters = self.voters().ids();
        let repair = "Name all its controllers in this node's configuration, and run `quorate quorum replace-controller --config FILE` here";
        if let Some((node, epoch)) =
            self.grown_quorum.witness.filter(|_| self.knows_existing_quorum())
        {
            return Some(format!(
                "this node's log is empty, and the quorum is not new: node {node} is in epoch {epoch} of this cluster, and is not among this \
                 node's voters {voters:?}. So the quorum has grown since these were chosen. {repair}. If most of its disks are lost, use \
                 `quorate recover`. If you want a new, empty cluster, stop node {node}, and restart this one"
            ));
        }
        let leader = self.unknown_leader(now)?;
        Some(format!(
            "node {leader} leads this cluster and counts this node as a voter, but this log has only the voters {voters:?}. This node takes no \
             part in elections meanwhile. If these voters were formatted again, they have begun a second quorum, and that of node {leader} is \
             the real one. {repair}"
        ))
    }
}
