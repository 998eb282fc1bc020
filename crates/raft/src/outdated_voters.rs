//! Recognizes a voter whose whole disk is old: a replaced disk that was mounted again, or a restored copy.
//!
//! Nothing on such a disk shows that it lacks acknowledged records, so the other voters remember. A leader tells its voters how
//! many committed records each of them has acknowledged, and they save that with the committed offset. A voter sends the end of its
//! log with its vote. If the log ends too early, the candidate counts that vote only together with those of all other voters. That is
//! the rule for an empty disk (`recovery.rs`), which is the oldest possible copy.
//!
//! "All voters" includes those that were removed from `controller.quorum.voters` since the last commit: they may have the last copy.
//!
//! This misses a copy that is newer than the candidate's last contact with a leader. Kafka's voters take no part.

use crate::handler::{AsCandidate, AsFollower};
use crate::mutant::mutated;
use crate::peers::Outstanding;
use crate::raft::{Cx, Raft};
use crate::role::{Election, RoleState};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_base::{NodeId, Offset, OffsetAndEpoch};
use quorate_protocol::UnknownTags;
use quorate_protocol::own_tags::ACKNOWLEDGED;
use std::collections::BTreeMap;

impl Raft {
    /// For each voter, the offset below which it has acknowledged records that are committed in this log.
    pub(crate) fn acknowledged_by_voters(&self) -> BTreeMap<NodeId, Offset> {
        let in_this_term = |id: NodeId| match &self.role {
            RoleState::Leader(_) if id == self.config.node_id => self.log.persisted(),
            RoleState::Leader(state) => state.voters.get(&id).map_or(0, |it| it.acknowledged),
            _ => 0,
        };
        let committed = self.committed_floor();
        let ids = self.voters().iter().map(|voter| voter.key.id);
        ids.map(|id| (id, self.known_acknowledged(id).max(in_this_term(id)).min(committed)))
            .filter(|(_, offset)| *offset > 0)
            .collect()
    }

    fn known_acknowledged(&self, id: NodeId) -> Offset {
        self.mark.acknowledged.get(&id).copied().unwrap_or(0)
    }

    /// Adds the acknowledged offsets to the tagged fields of a fetch response.
    pub(crate) fn add_acknowledged(&self, tags: &mut UnknownTags) {
        let mut bytes = BytesMut::new();
        for (id, offset) in self.acknowledged_by_voters() {
            bytes.put_i32(id.0);
            bytes.put_i64(offset);
        }
        tags.insert(ACKNOWLEDGED, bytes.freeze());
    }

    /// The tagged fields of a granted vote. A recovering voter knows that it lacks records. It votes only for a log that is as long as
    /// those of all voters in its own list, and names them.
    pub(crate) fn log_end_for_vote(&self) -> UnknownTags {
        let mut bytes = BytesMut::new();
        bytes.put_i64(self.log.end().offset);
        bytes.put_i32(self.log.end().epoch);
        if self.recovery.is_some() {
            self.voters().iter().for_each(|voter| bytes.put_i32(voter.key.id.0));
        }
        let mut tags = UnknownTags::default();
        tags.insert(ACKNOWLEDGED, bytes.freeze());
        tags
    }

    /// The voters that may have the last copy of a committed record.
    fn voters_of_all_lists(&self) -> impl Iterator<Item = NodeId> {
        self.voters().ids().into_iter().chain(self.other_lists().into_iter().flatten().copied())
    }

    /// Whether no voter has a longer log than this candidate, so that the votes of outdated voters count.
    pub(crate) fn all_voters_agree(&self, election: &Election) -> bool {
        election.rejected.is_empty()
            && self.voters_of_all_lists().all(|id| election.has_answer_of(id))
    }
}

impl AsFollower<'_> {
    /// Remembers the offsets in the response of a leader that has the same log.
    pub(crate) fn note_acknowledged(&mut self, response: &UnknownTags) {
        let committed = self.committed_floor();
        for entry in field(response).unwrap_or_default().as_chunks::<12>().0 {
            let (id, offset) = entry.split_at(4);
            let (Ok(id), Ok(offset)) = (id.try_into(), offset.try_into()) else { continue };
            // Later records may still be replaced, and then the offset would mean other records.
            let offset = Offset::from_be_bytes(offset).min(committed);
            let id = NodeId(i32::from_be_bytes(id));
            if offset > self.known_acknowledged(id) && self.voters().get(id).is_some() {
                self.mark_mut().acknowledged.insert(id, offset);
            }
        }
    }
}

impl AsCandidate<'_> {
    /// Whether the voter that has granted its vote lacks records that it acknowledged. Logs a warning if so.
    pub(crate) fn is_outdated(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        vote: &UnknownTags,
    ) -> bool {
        let (Some((end, checked)), Some(id)) = (read_vote(vote), call.to.node) else {
            return false;
        };
        let had = self.known_acknowledged(id).min(self.committed_floor());
        // An old log may be long enough, with records that were never committed.
        let epoch = self.log.epoch_before(had).unwrap_or(0);
        let counts = end.offset >= had && end.epoch >= epoch
            || self.voters_of_all_lists().all(|id| checked.contains(&id));
        // This rule would hide the other two bugs from the simulator.
        if counts || mutated!(self, CountsOutdatedVoters | EmptyDiskVotes | ForgetsLostRecords) {
            return false;
        }
        let unlisted = self.voters_of_all_lists().any(|id| self.voters().get(id).is_none());
        let list = if unlisted { " with the former controller.quorum.voters" } else { "" };
        let why = format!(
            "voter {id} has lost records: it acknowledged them up to offset {had}, but its log ends at {end}. Its disk is new, or an old \
             one was put back. Until it has caught up, its vote counts only together with the votes of all other voters, because one of \
             them may have the last copy of a change. Start all controllers{list}, or give node {id} its newest disk. If neither is \
             possible, see \"Old copies of disks were put back\" in docs/guide/recover.md"
        );
        self.note_outdated_voter(why.clone());
        if self.peers_mut().should_log_failure(&call.to, &why, cx.now.time) {
            self.warn(cx, why);
        }
        true
    }
}

/// The end of the voter's log, and the voters whose logs it has checked.
fn read_vote(vote: &UnknownTags) -> Option<(OffsetAndEpoch, Vec<NodeId>)> {
    let mut bytes = field(vote)?;
    let end =
        OffsetAndEpoch { offset: bytes.try_get_i64().ok()?, epoch: bytes.try_get_i32().ok()? };
    Some((end, std::iter::from_fn(|| bytes.try_get_i32().ok().map(NodeId)).collect()))
}

fn field(tags: &UnknownTags) -> Option<&[u8]> {
    tags.iter().find(|(tag, _)| *tag == ACKNOWLEDGED).map(|(_, bytes)| Bytes::as_ref(bytes))
}
