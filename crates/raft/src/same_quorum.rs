//! Decides whether a leader belongs to this replica's quorum if no batch can be compared. Directory ids are random, so
//! another quorum cannot name a voter's directory that this replica knows.
//!
//! The voter set of a static quorum has no directory ids, and neither has its DescribeQuorum response, in Kafka and
//! here. So Quorate's leaders add them in a tagged field for replicas that request it. The replicas save them with the
//! committed offset. Responses of Kafka's leaders lack the field; there the node ids have to be enough.
//!
//! In a dynamic quorum, the field also contains the voters that were removed. A voter that was offline during its
//! removal must still recognize its quorum, although few of the voters that it knows are left.

use crate::handler::AsFollower;
use crate::log_comparison::LeaderLog;
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::recovered_quorum::told_recovery;
use crate::role::RoleState;
use crate::static_lists::majorities_meet;
use crate::voter_set::{known_directory, same_replica};
use crate::{Action, PeerAddress, PeerRequest, PeerResponse, RpcFailure};
use bytes::{BufMut, Bytes, BytesMut};
use quorate_base::{NodeId, ReplicaKey, Uuid};
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use quorate_protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_request as ask,
};
use quorate_protocol::own_tags::{LAST_RECOVERY, UNUSED, VOTER_DIRECTORIES};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often a follower asks again once it knows all voters. Disks may be replaced.
const ASK_AGAIN: Duration = Duration::from_secs(300);
/// Limits for the voters, and the disks per voter, in memory.
const MAX_VOTERS: usize = 100;
const MAX_DIRECTORIES: usize = 4;

/// What the voters of a leader show about its quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum QuorumMatch {
    /// Both sides know the same directory of a voter.
    Same,
    /// Both sides know the same voters with different directories.
    Other,
    /// The same, but only one voter is known to both, and it is not the leader. Its disk may have been replaced.
    OtherDisk,
    /// The leader has named too few voters yet.
    Undecided,
    /// The two sides have no voter in common, or the leader sends no directories, like Kafka's leaders in a static
    /// quorum.
    Unknown,
}

/// The directories of voters, the newest last. Former disks identify a quorum as well as new ones.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KnownVoters(BTreeMap<NodeId, Vec<Uuid>>);

impl KnownVoters {
    pub fn new(keys: impl IntoIterator<Item = ReplicaKey>) -> KnownVoters {
        let mut known = KnownVoters::default();
        known.extend(keys);
        known
    }

    pub fn extend(&mut self, keys: impl IntoIterator<Item = ReplicaKey>) {
        for ReplicaKey { id, directory_id } in keys {
            let Some(directory) = directory_id else { continue };
            if self.0.len() >= MAX_VOTERS && !self.0.contains_key(&id) {
                continue;
            }
            let directories = self.0.entry(id).or_default();
            if !directories.contains(&directory) {
                directories.push(directory);
                directories.drain(..directories.len().saturating_sub(MAX_DIRECTORIES));
            }
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = ReplicaKey> {
        let key = |id, directory| ReplicaKey { id, directory_id: Some(directory) };
        self.0.iter().flat_map(move |(id, all)| all.iter().map(move |it| key(*id, *it)))
    }
}

impl Raft {
    /// The voters that this replica has known in its quorum, and itself.
    fn known_voters(&self) -> KnownVoters {
        let mut known = self.known_directories.clone();
        let committed = self.history.until(self.committed_floor());
        known.extend(committed.map(|voter| voter.key).chain([self.config.local_key()]));
        known
    }

    /// Whether this replica has known a voter with this id in its quorum.
    pub(crate) fn has_known_directory(&self, id: NodeId) -> bool {
        self.known_directories.0.contains_key(&id)
    }

    /// The voters that a replica with an empty log knows: from its first voter set, or from the time before its log was deleted.
    fn expected_voters(&self) -> BTreeSet<NodeId> {
        let mut ids = BTreeSet::new();
        if self.log.end().offset > 0 {
            return ids;
        }
        if self.is_voter() {
            ids.extend(self.voters().ids());
        }
        if self.lost_committed_records() {
            ids.extend(self.known_directories.0.keys());
            ids.extend(self.mark.voters.iter().map(|it| it.id));
        }
        ids
    }

    /// Whether the log is empty, and this leader is not among the voters that this replica knows.
    pub(crate) fn does_not_expect(&self, leader: NodeId) -> bool {
        let expected = self.expected_voters();
        !expected.is_empty() && !expected.contains(&leader)
    }

    /// Why an empty log must not be filled by this leader: its quorum has never had a voter that this replica knows. The voters would
    /// otherwise take that quorum's metadata for their own.
    pub(crate) fn why_unrelated(&self, described: &PartitionData) -> Option<String> {
        let expected = self.expected_voters();
        let voters: Vec<NodeId> = described.current_voters.iter().map(|it| key_of(it).id).collect();
        let named = named_voters(described);
        let is_static = described.current_voters.iter().all(|it| it.replica_directory_id.is_zero());
        if is_static && self.is_empty_initial_voter() {
            return Some(format!(
                "node {} leads a static quorum with the same cluster id, but this node was formatted as a voter of a dynamic one. This \
                 node copies nothing from it. Check where the names of its voters lead. If that quorum is the right one, give this node \
                 its controller.quorum.voters, and run `quorate quorum replace-controller` here",
                described.leader_id
            ));
        }
        let shares = match self.is_empty_founder() {
            true => self.may_have_founded(&voters, named.keys()),
            false => voters.iter().chain(named.0.keys()).any(|id| expected.contains(id)),
        };
        (!expected.is_empty() && !shares).then(|| {
            format!(
                "node {} leads another quorum with the same cluster id: its voters are {voters:?}, and those of this node are {:?}. This \
                 node copies nothing from it. Check where the names in this node's configuration lead. If that quorum is the right \
                 one, give this node its voters, and run `quorate quorum replace-controller` here",
                described.leader_id,
                Vec::from_iter(&expected)
            )
        })
    }

    /// Whether the leader's quorum can descend from the one that this replica knows: the leader names this replica, or most of
    /// the voters that it knows, as present or former voters. One known directory is not enough. An operator may have formatted
    /// it again with its old id.
    pub(crate) fn keeps_known_voters(&self, described: &PartitionData) -> bool {
        let (known, me) = (self.history.at(self.committed_floor()), self.config.local_key());
        // A new voter may not know yet that its addition is committed.
        if !known.contains(me) && !self.is_voter() {
            return true;
        }
        let listed = described.current_voters.iter().map(key_of);
        let known_to_leader = named_voters(described);
        let named: BTreeSet<NodeId> = listed
            .chain(known_to_leader.keys())
            .filter(|key| known.contains(*key) || same_replica(*key, me))
            .map(|key| key.id)
            .collect();
        // `quorate recover` gives up most voters on purpose.
        let was_recovered =
            told_recovery(described).is_some_and(|it| self.may_be_later_recovery(it));
        // Kafka's leaders name no former voters. For the others, one of two is not enough: an old copy from before the second knows that many.
        let names_former = described.unknown_tags.iter().any(|(tag, _)| tag == VOTER_DIRECTORIES);
        let needed = if names_former { known.majority() } else { known.len().div_ceil(2) };
        let is_new = !known.contains(me) && (known.is_empty() || !names_former);
        // The file of a static node may name voters that the quorum has never had, such as this one.
        let names_list = |list: &Vec<NodeId>| {
            self.kraft_version() == 0
                && list.iter().filter(|id| named.contains(id)).count() > list.len() / 2
        };
        let knows_enough = is_new
            || named.contains(&me.id)
            || named.len() >= needed
            || self.static_lists.newest().is_some_and(names_list);
        was_recovered || knows_enough && !self.has_outgrown(described)
    }

    /// The known voters as a list, for the file. Voters that are removed later stay in it: they may not have heard of their
    /// removal, and call this replica as its voters.
    pub(crate) fn known_voter_keys(&mut self) -> Vec<ReplicaKey> {
        self.known_directories = self.known_voters();
        let mut keys: Vec<ReplicaKey> = self.known_directories.keys().collect();
        if !self.is_voter() && keys.iter().all(|it| it.id == self.config.node_id) {
            // Otherwise an observer that loses its records would look for a quorum in which it was a voter.
            let ids: BTreeSet<NodeId> =
                self.voters().ids().into_iter().chain(self.epoch_leader).collect();
            keys.extend(ids.into_iter().map(|id| ReplicaKey { id, directory_id: None }));
        }
        keys
    }

    pub(crate) fn match_quorum(&self, described: &PartitionData) -> QuorumMatch {
        let known = self.known_voters();
        let named = named_voters(described);
        let voters = described.current_voters.iter().map(|voter| voter.replica_id);
        let (count, missing) =
            (voters.len(), voters.filter(|id| !named.0.contains_key(&NodeId(*id))).count());
        let in_both = named.0.iter().filter_map(|(id, named)| Some((id, named, known.0.get(id)?)));
        let (same, other): (Vec<_>, Vec<_>) =
            in_both.partition(|(_, named, known)| named.iter().any(|it| known.contains(it)));
        // If the leader knows another disk of this replica, this disk may just be new.
        let mut other: Vec<NodeId> = other.iter().map(|(id, ..)| **id).collect();
        other.retain(|id| *id != self.config.node_id);
        if !same.is_empty() {
            QuorumMatch::Same
        } else if matches!(other[..], [only] if only != NodeId(described.leader_id)) && count > 1 {
            QuorumMatch::OtherDisk
        } else if !other.is_empty() && missing <= count / 2 {
            QuorumMatch::Other
        } else if missing > 0 && !named.0.is_empty() {
            QuorumMatch::Undecided
        } else {
            QuorumMatch::Unknown
        }
    }

    /// Whether a leader belongs to this replica's quorum, as far as that can be known without a batch to compare.
    pub(crate) fn is_same_quorum(&self, described: &PartitionData) -> bool {
        if mutated!(self, TakesAnySnapshot) {
            return true;
        }
        match self.match_quorum(described) {
            QuorumMatch::Same => true,
            QuorumMatch::Other | QuorumMatch::OtherDisk => false,
            // Only the node ids are left to compare.
            QuorumMatch::Undecided | QuorumMatch::Unknown => {
                let known = self.history.at(self.committed_floor());
                let listed = known.get(NodeId(described.leader_id));
                let is_static = listed.is_some_and(|voter| voter.key.directory_id.is_none());
                let voters: Vec<NodeId> =
                    described.current_voters.iter().map(|it| key_of(it).id).collect();
                is_static && majorities_meet(&known.ids(), &voters)
            }
        }
    }

    /// The response of a replica that does not lead. It also names its voters to a controller that asks for their directories:
    /// that controller may have an old log and be one of them (`later_members.rs`).
    pub(crate) fn add_known_voters(
        &self,
        request: &DescribeQuorumRequest,
        response: &mut DescribeQuorumResponse,
    ) {
        let tags = self.requested_tags(request);
        let partition = response.topics.first_mut().and_then(|topic| topic.partitions.first_mut());
        let Some(partition) =
            partition.filter(|_| tags.iter().any(|(tag, _)| tag == VOTER_DIRECTORIES))
        else {
            return;
        };
        let voters = self.voters().iter().map(|voter| ReplicaState {
            replica_id: voter.key.id.0,
            replica_directory_id: voter.key.directory_id.unwrap_or_default(),
            log_end_offset: -1,
            ..Default::default()
        });
        partition.current_voters = voters.collect();
        partition.leader_id = -1;
        partition.leader_epoch = self.epoch_for_responses();
        partition.unknown_tags = tags;
    }

    /// The tagged fields that the request asks for: the last recovery, and the directories of present and former voters.
    pub(crate) fn requested_tags(&self, request: &DescribeQuorumRequest) -> UnknownTags {
        let mut tags = UnknownTags::default();
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let requested: Vec<u32> =
            partitions.flat_map(|it| it.unknown_tags.iter().map(|(tag, _)| tag)).collect();
        self.add_last_recovery(requested.contains(&LAST_RECOVERY), &mut tags);
        if !requested.contains(&VOTER_DIRECTORIES) {
            return tags;
        }
        let mut bytes = BytesMut::new();
        for key in self.known_voters().keys() {
            bytes.put_i32(key.id.0);
            bytes.put_u128(key.directory_id.unwrap_or_default().as_u128());
        }
        tags.insert(VOTER_DIRECTORIES, bytes.freeze());
        self.add_voter_history(&mut tags);
        if self.is_unused() {
            tags.insert(UNUSED, Bytes::new());
        }
        tags
    }
}

impl AsFollower<'_> {
    /// Asks the leader of a static quorum for the directories of its voters: before the first record, and then from time to time.
    /// Without them, any quorum with the same node ids could continue this log. True if a request was sent.
    pub(crate) fn request_voters(&mut self, cx: &mut Cx, to: &PeerAddress) -> bool {
        let RoleState::Follower(state) = &self.role else { return false };
        let is_first =
            !state.has_named_voters && (!self.has_records_to_lose() || self.voters_outdated);
        let is_due = is_first || state.has_fetched && cx.now.time >= self.request_voters_at;
        if !is_due || state.leader_log != LeaderLog::Same || self.kraft_version() > 0 {
            return false;
        }
        *self.request_voters_at_mut() = cx.now.time + self.config.fetch_timeout / 2;
        self.send(cx, to.clone(), Purpose::RequestVoters, describe_request());
        true
    }

    /// Handles the voters in the response of this replica's leader.
    pub(crate) fn handle_voters_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let has_responded = matches!(result, Ok(_) | Err(RpcFailure::UnsupportedVersion));
        if let Some(state) = self.state_mut() {
            state.has_named_voters |= has_responded;
        }
        let Some(partition) = described_partition(&result) else {
            if has_responded {
                // The leader may not support this. That must not delay the next fetch.
                *self.request_voters_at_mut() = cx.now.time + ASK_AGAIN;
                return;
            }
            return self.peers_mut().failed(&call.to, cx.now.time);
        };
        self.peers_mut().succeeded(&call.to);
        let follows = matches!(&self.role, RoleState::Follower(state) if state.leader == NodeId(partition.leader_id));
        if !follows || partition.leader_epoch != self.epoch {
            return;
        }
        let is_other = self.match_quorum(partition) == QuorumMatch::Other;
        let own = partition.current_voters.iter().find(|it| it.replica_id == partition.leader_id);
        if is_other
            && own.is_some_and(|it| (0..self.committed_floor()).contains(&it.log_end_offset))
        {
            // This is not the log that was compared. A new quorum has the same leader in the same epoch, and no call failed in between.
            return self.peers_mut().failed(&call.to, cx.now.time);
        }
        self.static_lists_mut().note_described(partition);
        self.note_own_directory(cx, partition);
        let named = named_voters(partition);
        let is_complete =
            partition.current_voters.iter().all(|it| named.0.contains_key(&NodeId(it.replica_id)));
        if (is_complete || named.0.is_empty()) && partition.high_watermark >= 0 {
            *self.request_voters_at_mut() = cx.now.time + ASK_AGAIN;
        }
        let before = self.known_directories.clone();
        if (is_other || self.mark.voters.is_empty()) && !self.has_records_to_lose() {
            // An empty log belongs to no quorum yet. An earlier leader may have been that of another one.
            *self.known_directories_mut() = KnownVoters::default();
        }
        self.known_directories_mut().extend(named.keys());
        if self.known_directories != before && !self.mark.voters.is_empty() {
            self.mark_mut().voters = self.known_voter_keys();
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
    }
}

/// Whether that replica is a voter of the described quorum. The voter set of a static quorum has no directories.
pub(crate) fn names_as_voter(described: &PartitionData, key: ReplicaKey) -> bool {
    let listed = described.current_voters.iter().map(key_of).find(|voter| voter.id == key.id);
    listed.is_some_and(|voter| match voter.directory_id {
        Some(_) => voter == key,
        None => named_voters(described).keys().any(|named| named == key),
    })
}

/// The present and former directories that a leader names for itself.
pub(crate) fn leader_directories(described: &PartitionData) -> Vec<Uuid> {
    named_voters(described).0.remove(&NodeId(described.leader_id)).unwrap_or_default()
}

fn key_of(described: &ReplicaState) -> ReplicaKey {
    let directory_id = known_directory(described.replica_directory_id);
    ReplicaKey { id: NodeId(described.replica_id), directory_id }
}

/// The voters in a leader's response that have directories.
pub(crate) fn named_voters(described: &PartitionData) -> KnownVoters {
    let listed = described.current_voters.iter().map(key_of);
    let tags = described.unknown_tags.iter().filter(|(tag, _)| *tag == VOTER_DIRECTORIES);
    let added = tags.flat_map(|(_, bytes)| bytes.as_chunks::<20>().0).filter_map(|voter| {
        let (id, directory) = voter.split_at(4);
        let id = NodeId(i32::from_be_bytes(id.try_into().ok()?));
        let directory = Uuid::from_u128(u128::from_be_bytes(directory.try_into().ok()?));
        Some(ReplicaKey { id, directory_id: known_directory(directory) })
    });
    KnownVoters::new(listed.chain(added))
}

/// A request for the leader's view of the quorum.
pub(crate) fn describe_request() -> PeerRequest {
    let mut unknown_tags = UnknownTags::default();
    unknown_tags.insert(VOTER_DIRECTORIES, Bytes::new());
    unknown_tags.insert(LAST_RECOVERY, Bytes::new());
    PeerRequest::DescribeQuorum(DescribeQuorumRequest {
        topics: vec![ask::TopicData {
            topic_name: crate::responses::TOPIC.into(),
            partitions: vec![ask::PartitionData { partition_index: 0, unknown_tags }],
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// The quorum in a DescribeQuorum response, if there is one. It may contain an error code.
pub(crate) fn described_partition(
    result: &Result<PeerResponse, RpcFailure>,
) -> Option<&PartitionData> {
    match result {
        Ok(PeerResponse::DescribeQuorum(response)) if response.error_code == 0 => {
            response.topics.first()?.partitions.first()
        }
        _ => None,
    }
}
