//! A node whose log lists it as the sole voter may be running on an old copy of its disk. The real quorum may have more
//! voters by now. Its rising epochs would keep those voters from electing a leader, and brokers would follow a log that
//! lacks their changes.
//!
//! Those voters call this replica by the id of its directory. But any client can read that id in a DescribeQuorum response, so
//! such a call is only a reason to ask the configured controllers. This replica gives up leadership once one of them counts it
//! as a voter, together with voters that its log does not know.
//!
//! The later voters may also be former ones that were added again. Their vote requests then show logs that go beyond the record
//! that left this replica alone.

use crate::mutant::mutated;
use crate::peers::Outstanding;
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::same_quorum::names_as_voter;
use bytes::{Buf, Bytes};
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, Time, Uuid};
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::describe_quorum_response::PartitionData;
use quorate_protocol::own_tags::{ALONE_SINCE, SEVERAL_UNTIL};
use std::time::Duration;

/// The minimum time between two queries, however often this replica is called.
const ASK_AT_MOST: Duration = Duration::from_secs(1);
/// How long a candidate with a longer log is remembered.
const CANDIDATE_MEMORY: Duration = Duration::from_secs(60);

/// What the only voter knows about voters that its log lacks.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct LaterMembers {
    /// When it was last called by a node that its log does not know.
    called: Option<Time>,
    /// When to ask the configured controllers again.
    ask_at: Time,
    /// A controller has confirmed that there are other voters. Until then this replica does not lead.
    pub outdated_until: Time,
    /// The last two candidates that have seen this replica alone and still count as voters, the later one first.
    candidates: [Option<(NodeId, Time)>; 2],
}

impl Raft {
    /// Whether a request comes from a node that this log does not know. It may be a later member, or any other process.
    pub(crate) fn is_of_stranger(&self, sender: NodeId, epoch: Epoch, directory: Uuid) -> bool {
        let is_member = self.is_named(directory)
            && self.has_known_directory(sender)
            && sender != self.config.node_id;
        self.is_of_other_quorum(sender, epoch) && !is_member
    }

    /// Notes a candidate whose log ends at `end`. True if it belongs to a quorum that has grown from this log, and that can elect a
    /// leader without this replica.
    ///
    /// One such candidate shows nothing: this replica may have added it, and crashed before that record was synced. Then the candidate
    /// has to learn this replica's epoch. But a second voter is added only after that sync.
    pub(crate) fn note_grown_quorum(
        &mut self,
        now: Time,
        (candidate, epoch): (NodeId, Epoch),
        end: OffsetAndEpoch,
    ) -> bool {
        if self.was_recovered_since(epoch)
            || self.mark.alone_since.is_none_or(|since| end < since)
            || mutated!(self, OutbidsFormerVoters)
        {
            return false;
        }
        let [last, other] = &mut self.lone_voter.later_members.candidates;
        if last.is_some_and(|(id, _)| id != candidate) {
            *other = *last;
        }
        *last = Some((candidate, now));
        other.is_some_and(|(_, at)| now < at + CANDIDATE_MEMORY)
    }

    /// Remembers since when this replica is the only voter. That is saved with the committed offset, because a snapshot does not
    /// show it.
    pub(crate) fn note_alone_since(&mut self) {
        self.mark.alone_since = match self.is_only_voter() {
            true => self.mark.alone_since.or_else(|| self.first_point_alone()),
            false => None,
        };
    }

    /// The earliest point of the log that is known to come after the last change of the voters.
    fn first_point_alone(&self) -> Option<OffsetAndEpoch> {
        let after = |record: Offset| {
            let offset = record + 1;
            Some(OffsetAndEpoch { offset, epoch: self.log.epoch_before(offset)? })
        };
        match (self.history.last_change(), &self.role) {
            (Some(change), _) => after(change).or(self.latest_snapshot()),
            // Static voters are in no record of their own. But a leader's first record names them.
            (None, RoleState::Leader(state)) => after(state.start_offset),
            (None, _) => None,
        }
    }

    /// Adds the tagged field that says since when this replica is alone, or until when it was not.
    pub(crate) fn add_voter_history(&self, tags: &mut UnknownTags) {
        let floor = self.committed_floor();
        if let Some(since) = self.mark.alone_since {
            tags.insert(ALONE_SINCE, Bytes::copy_from_slice(&since.offset.to_be_bytes()));
        } else if let Some(epoch) = self.log.epoch_before(floor)
            && self.history.at(floor).len() > 1
            && self.kraft_version() > 0
        {
            let changed = self.history.last_change().unwrap_or(0);
            let bytes =
                [&floor.to_be_bytes()[..], &epoch.to_be_bytes(), &changed.to_be_bytes()].concat();
            tags.insert(SEVERAL_UNTIL, bytes.into());
        }
    }

    /// Whether a controller has committed several voters after the point since which this replica is alone.
    fn is_outgrown_by(&self, other: &PartitionData) -> bool {
        let until = several_until(other).filter(|_| !self.has_replaced_voters_of(other));
        // Voters that a recovery has left behind may have longer logs, but of earlier epochs.
        until.zip(self.mark.alone_since).is_some_and(|(until, since)| {
            until.offset >= since.offset && until.epoch >= since.epoch.max(self.last_recovery())
        })
    }

    /// Whether the voters of a controller are from its format, or from before this replica was alone.
    fn has_earlier_voters(&self, other: &PartitionData) -> bool {
        let is_outdated =
            several_until(other).zip(self.mark.alone_since).is_some_and(|(until, since)| {
                until.offset < since.offset && until.epoch <= since.epoch
            });
        // A former voter may have learned the epoch of the recovery. Its committed records still show where it belongs.
        let is_left_out = several_until(other).is_some_and(|it| self.was_recovered_since(it.epoch));
        other.leader_epoch == 0 || is_outdated || is_left_out || self.has_replaced_voters_of(other)
    }

    /// Whether a controller has voters that this replica once had too, and has seen no change since this replica is alone. Then it
    /// runs on an old copy. Its log may still be the longer one, because such copies can elect a leader.
    pub(crate) fn has_replaced_voters_of(&self, other: &PartitionData) -> bool {
        let mut ids = other.current_voters.iter().map(|voter| NodeId(voter.replica_id));
        let changed = alone_since(other).or_else(|| last_change(other));
        changed.zip(self.mark.alone_since).is_some_and(|(changed, since)| changed < since.offset)
            && ids.any(|id| id != self.config.node_id && self.has_known_directory(id))
    }

    /// Whether a leader has had the same voters since an offset after which this replica has committed other ones. Then that
    /// leader runs on an old copy, or was formatted again, however long its log has become since.
    pub(crate) fn has_outgrown(&self, described: &PartitionData) -> bool {
        let floor = self.committed_floor();
        let committed_voters = match self.kraft_version() {
            0 => self.current_list().len(),
            _ => self.history.at(floor).len(),
        };
        let is_old_copy =
            alone_since(described).is_some_and(|it| it <= floor) && committed_voters > 1;
        let lacks_change = last_change(described).is_some_and(|it| it < floor)
            && self.kraft_version_at(floor) > 0
            && !self.lost_committed_records()
            && committed_voters != described.current_voters.len();
        (is_old_copy || lacks_change) && !mutated!(self, TrustsOldLoneVoter)
    }

    /// A node calls this replica by the id of its directory. If this replica is the only voter, the configured controllers are
    /// asked which quorum it belongs to.
    pub(crate) fn note_later_member(&mut self, cx: &mut Cx, epoch: Epoch, directory: Uuid) {
        let now = cx.now.time;
        if !self.is_named(directory) || !self.is_only_voter() || self.was_recovered_since(epoch) {
            return;
        }
        let later = &mut self.lone_voter.later_members;
        later.called = Some(now);
        if now < later.ask_at {
            return;
        }
        later.ask_at = now + ASK_AT_MOST;
        self.ask_configured_others(cx);
    }

    /// Whether a later member may have called recently, in which case controllers without a leader are asked for their voters
    /// too.
    pub(crate) fn may_have_later_members(&self, now: Time) -> bool {
        let patience = self.config.request_timeout * 2;
        self.lone_voter.later_members.called.is_some_and(|at| now < at + patience)
    }

    /// A configured controller has described its quorum. True if this replica is one of its voters and its log does not have the
    /// others. Then it does not lead for a while.
    pub(crate) fn leave_to_later_members(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        other: &PartitionData,
    ) -> bool {
        let now = cx.now.time;
        let ids = other.current_voters.iter().map(|voter| NodeId(voter.replica_id));
        let is_outgrown = self.is_outgrown_by(other) && !mutated!(self, OutbidsFormerVoters);
        let is_later = |id: &NodeId| match is_outgrown {
            true => *id != self.config.node_id,
            false => {
                !self.has_known_directory(*id) && self.is_of_other_quorum(*id, other.leader_epoch)
            }
        };
        let unknown: Vec<NodeId> = ids.filter(is_later).collect();
        let first = unknown.first().copied().filter(|_| !mutated!(self, IgnoresLaterMembers));
        let Some(first) = first else { return false };
        // If they have a leader, this node stops instead (`lone_voter.rs`).
        let is_leaderless = is_outgrown && other.error_code != 0;
        if !(is_leaderless || self.may_have_later_members(now))
            || !is_outgrown && self.has_earlier_voters(other)
            || !names_as_voter(other, self.config.local_key())
        {
            return false;
        }
        self.lone_voter.later_members.outdated_until = now + self.config.fetch_timeout * 2;
        let why = format!(
            "the controller at {}:{} counts this node as a voter, together with the nodes {unknown:?}, which are no voters in this \
             node's log: the log is an old copy, or the directory was formatted again with its old id. This node does not lead. If it does \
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

/// Since which offset a leader is the only voter.
pub(crate) fn alone_since(other: &PartitionData) -> Option<Offset> {
    let (_, bytes) = other.unknown_tags.iter().find(|(tag, _)| *tag == ALONE_SINCE)?;
    Some(Offset::from_be_bytes(bytes[..].try_into().ok()?))
}

/// Up to where a controller has committed a set of several voters.
fn several_until(other: &PartitionData) -> Option<OffsetAndEpoch> {
    let (_, bytes) = other.unknown_tags.iter().find(|(tag, _)| *tag == SEVERAL_UNTIL)?;
    let mut bytes = &bytes[..];
    Some(OffsetAndEpoch { offset: bytes.try_get_i64().ok()?, epoch: bytes.try_get_i32().ok()? })
}

/// After which offset a controller's several voters have not changed. It may be too high, if a snapshot has replaced the record.
fn last_change(other: &PartitionData) -> Option<Offset> {
    let (_, bytes) = other.unknown_tags.iter().find(|(tag, _)| *tag == SEVERAL_UNTIL)?;
    bytes.get(12..)?.try_get_i64().ok()
}
