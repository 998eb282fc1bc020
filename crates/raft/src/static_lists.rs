//! Voter lists of a static quorum that differ between nodes, because `controller.quorum.voters` was edited on some of
//! them only. Majorities of two lists may have no voter in common: {1, 2} of three and {3, 4, 5} of five could both
//! commit.
//!
//! Each LeaderChange record names the voters by which its leader was elected. If a node's own list differs from the
//! current list, the node needs majorities of both to lead and to commit, until a LeaderChange record with the new list
//! is committed (joint consensus, Raft §6). This also holds for lists that differ by one voter: two such new lists each
//! overlap with the old one, but not with each other. {1} and {2} are both one voter away from {1, 2}.
//!
//! A snapshot has no LeaderChange record. So the leader names its current list with each part of a snapshot.

use crate::handler::AsFollower;
use crate::mutant::mutated;
use crate::quorum::{Tally, majority_offset};
use crate::raft::{Cx, Raft};
use crate::role::Election;
use crate::{Action, Config, LogLevel, RecoveredState};
use quorate_base::{Epoch, NodeId, Offset};
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::describe_quorum_response::PartitionData;
use quorate_protocol::own_tags::CURRENT_LIST;
use std::collections::BTreeMap;

/// The voter lists of past leaders that still count.
#[derive(Clone, Debug, Default)]
pub(crate) struct StaticLists {
    /// By offset of the LeaderChange record, only where the list changed. The first one is the current list: the last
    /// that is known to be committed, or the oldest known. `None`: the list is only known from the saved vote.
    by_offset: BTreeMap<Option<Offset>, Vec<NodeId>>,
    /// The lists in the last log line about them.
    reported: Vec<Vec<NodeId>>,
    /// The voters that the leader has named in a response. A log that begins with a snapshot may have no list.
    pub described: Vec<NodeId>,
    /// The epoch of that leader, if it had committed a record, and so its list.
    pub described_in: Option<Epoch>,
    /// Those voters have directory ids. An empty log shows kraft.version 0 all the same.
    is_leader_dynamic: bool,
}

impl StaticLists {
    pub fn new(recovered: &RecoveredState, config: &Config) -> StaticLists {
        let mut lists = StaticLists::default();
        let state = recovered.quorum_state.as_ref().filter(|state| !state.voters.is_empty());
        let last_recovery = recovered.committed.as_ref().and_then(|mark| mark.last_recovery);
        // After `quorate recover`, the log still names the lost voters. The new list is saved with the vote.
        if last_recovery.is_none_or(|epoch| epoch <= recovered.log.end.epoch) {
            for (offset, ids) in &recovered.leader_voters {
                lists.put(*offset, ids.clone());
            }
        }
        let copy = recovered.committed.as_ref().map(|mark| &mark.vote_limits.static_voters);
        let copy = copy.filter(|ids| !ids.is_empty());
        let Some(saved) = state.map(|state| &state.voters).or(copy) else {
            if lists.by_offset.is_empty() {
                lists.by_offset.extend(list_before_edit(recovered, config).map(|ids| (None, ids)));
            }
            return lists;
        };
        match lists.by_offset.iter().find(|(_, ids)| *ids == saved) {
            // The saved list was the current one, so older lists do not count.
            Some((&from, _)) => lists.by_offset.retain(|offset, _| *offset >= from),
            None => {
                lists.by_offset.insert(None, saved.clone());
            }
        }
        lists
    }

    pub fn put(&mut self, offset: Offset, mut ids: Vec<NodeId>) {
        ids.sort_unstable();
        ids.dedup();
        if self.by_offset.last_key_value().is_none_or(|(_, last)| *last != ids) {
            self.by_offset.insert(Some(offset), ids);
        }
    }

    /// Remembers the voters in a leader's DescribeQuorum response.
    pub fn note_described(&mut self, leader: &PartitionData) {
        self.described = leader.current_voters.iter().map(|it| NodeId(it.replica_id)).collect();
        self.described.sort_unstable();
        self.is_leader_dynamic =
            leader.current_voters.iter().any(|it| !it.replica_directory_id.is_zero());
        self.described_in = (leader.high_watermark > 0).then_some(leader.leader_epoch);
    }

    /// Removes the lists at and above `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.by_offset.retain(|offset, _| *offset < Some(end));
    }

    /// A snapshot replaced the log: uncommitted lists are gone.
    pub fn reset(&mut self) {
        while self.by_offset.len() > 1 {
            self.by_offset.pop_last();
        }
    }

    /// All records below `high_watermark` are committed. True if that changed the current list.
    pub fn committed(&mut self, high_watermark: Offset) -> bool {
        let newest =
            self.by_offset.range(..Some(high_watermark)).next_back().map(|(offset, _)| *offset);
        let Some(newest) = newest else { return false };
        let before = self.by_offset.len();
        self.by_offset.retain(|offset, _| *offset >= newest);
        self.by_offset.len() < before
    }

    /// The list of the newest known leader.
    pub fn newest(&self) -> Option<&Vec<NodeId>> {
        self.by_offset.last_key_value().map(|(_, ids)| ids)
    }

    /// The same, or else what the leader of a static quorum has described.
    pub fn newest_or_described(&self) -> Option<&Vec<NodeId>> {
        self.newest().or((!self.is_leader_dynamic).then_some(&self.described))
    }

    fn current(&self) -> Option<&Vec<NodeId>> {
        self.by_offset.first_key_value().map(|(_, ids)| ids)
    }
}

/// The voters in the committed mark, if the configuration no longer lists one of them. Nothing else shows the former list if the vote
/// files were deleted, an earlier release wrote the mark, and retention has removed the last LeaderChange record.
fn list_before_edit(recovered: &RecoveredState, config: &Config) -> Option<Vec<NodeId>> {
    let (mark, listed) = (recovered.committed.as_ref()?, config.static_voters.as_ref()?);
    let ids: Vec<NodeId> = mark.acknowledged.keys().copied().collect();
    ids.iter().any(|id| listed.iter().all(|(listed, ..)| listed != id)).then_some(ids)
}

/// Whether every majority of one list shares a voter with every majority of the other: the lists differ by one voter at
/// most.
pub(crate) fn majorities_meet(one: &[NodeId], other: &[NodeId]) -> bool {
    let not_in = |a: &[NodeId], b: &[NodeId]| a.iter().filter(|id| !b.contains(id)).count();
    not_in(one, other) + not_in(other, one) <= 1
}

impl AsFollower<'_> {
    /// Saves the leader's list before its snapshot replaces the log. Otherwise this replica would have a new log and an old list,
    /// and a minority could elect it. Kafka's leaders name their list only in DescribeQuorum.
    pub(crate) fn take_list_of_snapshot(&mut self, cx: &mut Cx, tags: &UnknownTags) {
        let lists = &self.static_lists;
        let mut ids: Vec<NodeId> = match tags.iter().find(|(tag, _)| *tag == CURRENT_LIST) {
            Some((_, bytes)) => {
                bytes.as_chunks().0.iter().map(|it| NodeId(i32::from_be_bytes(*it))).collect()
            }
            None if lists.described_in == Some(self.epoch) => lists.described.clone(),
            None => return,
        };
        ids.sort_unstable();
        ids.dedup();
        if ids.is_empty() || self.kraft_version() > 0 || mutated!(self, SnapshotHidesList) {
            return;
        }
        if lists.current() != Some(&ids) {
            let lists = &mut self.static_lists_mut().by_offset;
            lists.pop_first();
            lists.insert(None, ids);
        }
        // A known list may be only in the log that the snapshot replaces.
        if self.current_list() != self.persisted_election.voters {
            self.persist_voter_list(cx);
        }
    }
}

impl Raft {
    /// The tagged fields for a part of a snapshot.
    pub(crate) fn list_for_snapshot(&self) -> UnknownTags {
        let mut tags = UnknownTags::default();
        if self.is_static() {
            tags.insert(
                CURRENT_LIST,
                self.current_list().iter().flat_map(|id| id.0.to_be_bytes()).collect(),
            );
        }
        tags
    }

    fn is_static(&self) -> bool {
        self.history.is_static() && !self.voters().is_empty()
    }

    /// The current voter list, to be saved with the vote. The configured list may not have taken effect yet. An
    /// observer saves it too: it may be a voter that was restarted without its setting, and must know that after the
    /// next restart.
    pub(crate) fn current_list(&self) -> Vec<NodeId> {
        let known = self.static_lists.current().filter(|_| self.kraft_version() == 0);
        known.cloned().unwrap_or_else(|| self.voters().ids())
    }

    /// The lists, in addition to the configured one, whose majorities are needed.
    pub(crate) fn other_lists(&self) -> Vec<&Vec<NodeId>> {
        if !self.is_static() || mutated!(self, ConfiguredListOnly) {
            return Vec::new();
        }
        let lists = &self.static_lists.by_offset;
        if let (1, Some(only)) = (lists.len(), self.static_lists.current())
            && self.voters().iter().map(|voter| voter.key.id).eq(only.iter().copied())
        {
            return Vec::new();
        }
        let own = self.voters().ids();
        let decides = |list: &Vec<NodeId>| {
            *list != own
                && !(mutated!(self, SimilarListDecidesAlone) && majorities_meet(&own, list))
        };
        lists.values().filter(|list| decides(list)).collect()
    }

    /// Whether these replicas can decide: they are a majority of the voters, and of each other list that counts.
    pub(crate) fn is_majority(&self, has: impl Fn(NodeId) -> bool) -> bool {
        let count = self.voters().iter().filter(|voter| has(voter.key.id)).count();
        count >= self.voters().majority()
            && self.other_lists().iter().all(|list| {
                let voters = list.iter().filter(|id| self.voters().get(**id).is_some());
                voters.filter(|id| has(**id)).count() > list.len() / 2
            })
    }

    /// The offset that a majority of each other list has synced, if that is less than `reached`.
    pub(crate) fn reached_by_other_lists(
        &self,
        reached: Offset,
        end: impl Fn(NodeId) -> Option<Offset>,
    ) -> Option<Offset> {
        let ends = self
            .other_lists()
            .into_iter()
            .map(|list| majority_offset(list.iter().map(|id| end(*id)).collect()));
        ends.chain([Some(reached)]).min().flatten()
    }

    /// The result of an election by all lists. An election that the configured list has won may still be open, or lost,
    /// by another list.
    pub(crate) fn tally_of_other_lists(&self, count: Tally, election: &Election) -> Tally {
        if count == Tally::Lost || !self.is_majority(|id| !election.rejected.contains(&id)) {
            Tally::Lost
        } else if count == Tally::Won && !self.is_majority(|id| election.granted.contains(&id)) {
            Tally::Open
        } else {
            count
        }
    }

    /// Whether a candidate may lead by the current list. A new voter may not know that list: its log may start after
    /// the record that names it.
    pub(crate) fn is_listed(&self, candidate: NodeId) -> bool {
        let Some(list) = self.static_lists.current().filter(|_| self.is_static()) else {
            return true;
        };
        list.contains(&candidate)
            || (self.voters().get(candidate).is_some() && self.other_lists().is_empty())
            || mutated!(self, ConfiguredListOnly)
    }

    /// A leader's list is the current one once a record of its epoch is committed. The log may begin after its LeaderChange record,
    /// and the saved list may have been deleted.
    fn take_described_list(&mut self) {
        let committed_in = self.high_watermark.and_then(|it| self.log.epoch_before(it));
        let is_trusted = self.compared.is_some_and(|it| it.1 == self.epoch);
        let lists = &mut self.static_lists;
        let newest = lists.by_offset.keys().next_back().copied().flatten();
        let is_in_log = newest.and_then(|it| self.log.epoch_before(it + 1)) == Some(self.epoch);
        if is_trusted
            && !is_in_log
            && [committed_in, lists.described_in] == [Some(self.epoch); 2]
            && !lists.described.is_empty()
            && lists.newest() != Some(&lists.described)
        {
            lists.by_offset = BTreeMap::from([(None, lists.described.clone())]);
        }
    }

    /// Applies what is committed, and logs a warning if lists differ.
    pub(crate) fn poll_static_lists(&mut self, cx: &mut Cx) {
        if self.kraft_version() > 0 {
            return;
        }
        self.take_described_list();
        // A new disk has saved the list in its file, before it fetched the first one. An observer has saved none.
        let saved = &self.persisted_election.voters;
        let is_unsaved = (!saved.is_empty() || !self.is_voter())
            && self.static_lists.current().is_some_and(|it| it != saved);
        if self.high_watermark.is_some_and(|hw| self.static_lists.committed(hw) || is_unsaved) {
            // From now on only this list counts, also for a process that starts with a log without the record.
            self.persist_voter_list(cx);
            self.as_leader().advance_leader_high_watermark(cx);
        }
        if !self.is_static() {
            return;
        }
        let open = self.other_lists();
        if open.iter().copied().eq(self.static_lists.reported.iter()) {
            return;
        }
        let open: Vec<Vec<NodeId>> = open.into_iter().cloned().collect();
        let own = self.voters().ids();
        let (level, message) = if open.is_empty() {
            let message = format!("the voter lists agree again; the voters are {own:?}");
            (LogLevel::Info, message)
        } else {
            let lists: Vec<String> = open.iter().map(|list| format!("{list:?}")).collect();
            let missing = open
                .iter()
                .any(|list| list.iter().filter(|id| own.contains(id)).count() <= list.len() / 2);
            let next = if missing {
                "Too few of the old voters are in the new list. Put the old list back, and change one voter at a time. To \
                 continue with one voter of two, run `quorate recover` on this node's directory"
            } else {
                "Give all controllers the same list, and restart those that have another one. If no leader is elected then, \
                 put the old list back"
            };
            let message = format!(
                "controller.quorum.voters lists {own:?} on this node, but the quorum's leaders were elected by {}. Until a \
                 leader with this node's list has committed something, this node leads and commits only with majorities of \
                 all these lists. {next}",
                lists.join(" and ")
            );
            (LogLevel::Warn, message)
        };
        self.static_lists.reported = open;
        cx.push(Action::Log { level, message });
    }
}

#[cfg(test)]
#[test]
fn voters_of_a_dynamic_quorum_are_no_static_list() {
    use quorate_protocol::messages::describe_quorum_response::ReplicaState;
    let has_list = |directory: u128| {
        let replica_directory_id = quorate_base::Uuid::from_u128(directory);
        let voter = ReplicaState { replica_id: 1, replica_directory_id, ..Default::default() };
        let mut lists = StaticLists::default();
        lists.note_described(&PartitionData { current_voters: vec![voter], ..Default::default() });
        lists.newest_or_described().is_some()
    };
    assert_eq!([0, 7].map(has_list), [true, false]);
}
