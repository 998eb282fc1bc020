//! Remembers that the quorum has lost records that are committed here.
//!
//! A replica refuses a leader that lacks such records. But the next leaders of that quorum lack them too, and once they
//! offer a snapshot instead of their first records, nothing shows that any more. So the replica asks the refused leader
//! which quorum it leads. If that is its own quorum, it saves the answer, and takes no snapshot from this quorum until a
//! leader shows that it has the records.

use crate::handler::AsFollower;
use crate::log_comparison::LAST_COPY;
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::same_quorum::{describe_request, described_partition, leader_directories};
use crate::{Action, PeerAddress, PeerResponse, RpcFailure};
use quorate_base::{Epoch, NodeId, OffsetAndEpoch, Time, Uuid};
use quorate_protocol::messages::describe_quorum_response::PartitionData;

/// A leader whose log was refused. Another quorum may have a leader with the same id in the same epoch, and a name can lead
/// first to one and then to the other.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub at: PeerAddress,
    pub epoch: Epoch,
    /// The leader's own directory, once it has named it.
    pub directory: Option<Uuid>,
}

impl Refusal {
    /// Whether the leader that sent this description from that address may be the refused one.
    pub fn applies_to(&self, at: &PeerAddress, described: &PartitionData) -> bool {
        let named = leader_directories(described);
        let has_other_directory =
            self.directory.is_some_and(|it| !named.is_empty() && !named.contains(&it));
        (&self.at, self.epoch) == (at, described.leader_epoch) && !has_other_directory
    }
}

/// A question to a leader whose log was refused.
#[derive(Clone, Debug)]
pub(crate) struct RefusedLeader {
    to: PeerAddress,
    leader: NodeId,
    epoch: Epoch,
    ask_until: Time,
}

impl AsFollower<'_> {
    /// The leader at this address lacks committed records.
    pub(crate) fn note_lost_by(&mut self, cx: &Cx, leader: NodeId, to: PeerAddress) {
        // Any process can claim to lead and name its own address.
        if self.is_known_or_named(&to)
            && self.mark.refused_epoch.is_none()
            && self.holds_committed_records()
        {
            let ask_until = cx.now.time + self.config.fetch_timeout * 2;
            let epoch = self.epoch;
            *self.refused_leader_to_ask_mut() =
                Some(RefusedLeader { to, leader, epoch, ask_until });
        }
    }

    /// The leader's voters looked like this replica's, but its snapshot has none of the committed topics. A later leader
    /// of that quorum may be Quorate's, whose snapshots are not checked. So this is saved like any other loss.
    pub(crate) fn refuse_snapshot(&mut self, cx: &mut Cx, id: OffsetAndEpoch) {
        let sender = self.state_mut().filter(|state| state.download.is_some_and(|it| it.id == id));
        let leader = sender.map(|state| state.leader);
        self.snapshot_rejected(cx, id);
        let Some(leader) = leader else { return };
        if self.leader_address(leader).is_some_and(|at| self.is_known_or_named(&at)) {
            self.mark_mut().refused_epoch = Some(self.epoch);
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
        let why = format!(
            "the snapshot at {id} from node {leader} has none of the topics that are committed here. Most voters were formatted \
             again, or all topics were deleted while this node was away. This node keeps its log and does not follow. If the \
             leader is right, run `quorate quorum replace-controller` on this node. {LAST_COPY}"
        );
        self.warn(cx, why);
        self.refuse_leader(cx);
        *self.compared_mut() = None;
        self.leave_leader(cx);
    }

    /// Remembers which directory the refused leader has, if this description is its own.
    pub(crate) fn note_refused_directory(&mut self, at: &PeerAddress, described: &PartitionData) {
        if let Some(refusal) = self.refused_in_epoch_mut()
            && refusal.applies_to(at, described)
        {
            refusal.directory = leader_directories(described).pop();
        }
    }

    /// A leader has shown that it has all records that are committed here.
    pub(crate) fn nothing_is_lost(&mut self, cx: &mut Cx) {
        *self.refused_leader_to_ask_mut() = None;
        if self.mark_mut().refused_epoch.take().is_some() {
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
    }
}

impl Raft {
    /// Asks the refused leader, whatever role this replica has now.
    pub(crate) fn poll_refused_leader(&mut self, cx: &mut Cx) {
        let Some(RefusedLeader { to, ask_until, .. }) = &self.refused_leader_to_ask else { return };
        if cx.now.time >= *ask_until {
            self.refused_leader_to_ask = None;
        } else if self.peers.is_ready(to, cx.now.time) {
            let to = to.clone();
            self.send(cx, to, Purpose::DescribeRefused, describe_request());
        }
    }

    pub(crate) fn refused_leader_described(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: &Result<PeerResponse, RpcFailure>,
    ) {
        let Some(refused) = &self.refused_leader_to_ask else { return };
        let refused = (refused.leader, refused.epoch);
        let Some(partition) = described_partition(result).filter(|it| it.error_code == 0) else {
            return self.peers.failed(&call.to, cx.now.time);
        };
        self.peers.succeeded(&call.to);
        self.refused_leader_to_ask = None;
        if (NodeId(partition.leader_id), partition.leader_epoch) != refused {
            return;
        }
        self.as_follower().note_refused_directory(&call.to, partition);
        // What is enough to let a snapshot replace this log must be enough to keep it.
        if self.is_same_quorum(partition)
            // One voter that leads alone from an old or reformatted disk says nothing about the quorum's later leaders.
            && self.keeps_known_voters(partition)
            && !mutated!(self, ForgetsLostRecords)
        {
            self.mark.refused_epoch = Some(refused.1);
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
    }
}
