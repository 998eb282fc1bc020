//! A node whose log lists it as the sole voter may be running on an old copy of its disk. The real quorum may have more
//! voters by now. Its rising epochs would keep those voters from electing a leader, and brokers would follow a log that
//! lacks their changes.
//!
//! Those voters call this replica by the id of its directory. But any client can read that id in a DescribeQuorum response, so
//! such a call is only a reason to ask the configured controllers. This replica gives up leadership once one of them counts it
//! as a voter, together with voters that its log does not know.

use crate::peers::Outstanding;
use crate::raft::{Cx, Raft};
use crate::same_quorum::names_as_voter;
use quorate_base::{Epoch, NodeId, Time, Uuid};
use quorate_protocol::messages::describe_quorum_response::PartitionData;
use std::time::Duration;

/// The minimum time between two queries, however often this replica is called.
const ASK_AT_MOST: Duration = Duration::from_secs(1);

/// What the only voter knows about voters that its log lacks.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct LaterMembers {
    /// When it was last called by a node that its log does not know.
    called: Option<Time>,
    /// When to ask the configured controllers again.
    ask_at: Time,
    /// A controller has confirmed that there are other voters. Until then this replica does not lead.
    pub outdated_until: Time,
}

impl Raft {
    /// Whether a request comes from a node that this log does not know. It may be a later member, or any other process.
    pub(crate) fn is_of_stranger(&self, sender: NodeId, epoch: Epoch, directory: Uuid) -> bool {
        let is_member = self.is_named(directory)
            && self.has_known_directory(sender)
            && sender != self.config.node_id;
        self.is_of_other_quorum(sender, epoch) && !is_member
    }

    /// A node calls this replica by the id of its directory. If this log does not know the node, the configured controllers are
    /// asked which quorum this replica belongs to.
    pub(crate) fn note_later_member(
        &mut self,
        cx: &mut Cx,
        sender: NodeId,
        epoch: Epoch,
        directory: Uuid,
    ) {
        let now = cx.now.time;
        if !self.is_named(directory) || !self.is_of_stranger(sender, epoch, directory) {
            return;
        }
        let later = &mut self.lone_voter.later_members;
        later.called = Some(now);
        if now < later.ask_at {
            return;
        }
        later.ask_at = now + ASK_AT_MOST;
        for to in self.configured_others() {
            if self.peers.is_ready(&to, now) {
                self.request_other_leader(cx, to);
            }
        }
    }

    /// Whether a later member may have called recently, in which case controllers without a leader are asked for their voters
    /// too.
    pub(crate) fn may_have_later_members(&self, now: Time) -> bool {
        let patience = self.config.request_timeout * 2;
        self.lone_voter.later_members.called.is_some_and(|at| now < at + patience)
    }

    /// A configured controller has described its quorum. True if this replica is one of its voters and its log does not know the
    /// others. Then it does not lead for a while.
    pub(crate) fn leave_to_later_members(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        other: &PartitionData,
    ) -> bool {
        let now = cx.now.time;
        let ids = other.current_voters.iter().map(|voter| NodeId(voter.replica_id));
        let unknown: Vec<NodeId> = ids
            .filter(|id| !self.has_known_directory(*id))
            .filter(|id| self.is_of_other_quorum(*id, other.leader_epoch))
            .collect();
        let Some(first) = unknown.first().copied() else { return false };
        if !self.may_have_later_members(now) || !names_as_voter(other, self.config.local_key()) {
            return false;
        }
        self.lone_voter.later_members.outdated_until = now + self.config.fetch_timeout * 2;
        let why = format!(
            "the controller at {}:{} counts this node as a voter, together with the nodes {unknown:?}, which this node's log does not \
             know: the log is an old copy, or the directory was formatted again with its old id. This node does not lead. If it does \
             not follow the leader by itself, run `quorate quorum replace-controller --config FILE` here",
            call.to.host, call.to.port
        );
        self.warn_of_other_quorum(cx, first, why);
        if self.is_leader() {
            let epoch = self.epoch;
            self.become_unattached(cx, epoch, None);
        }
        true
    }
}
