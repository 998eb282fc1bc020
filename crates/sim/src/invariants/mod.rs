//! What must hold whatever happens: one file each, with its source. The checks use only the nodes' messages and disks.
//! They never rely on a node's own checks.
//!
//! A violation panics. The run catches the panic and prints the command that reproduces it.

mod acknowledged;
mod committed;
mod epochs;
mod high_watermark;
mod images;
mod last_copy;
mod leader_completeness;
mod log_matching;
mod one_leader;
mod partitions;
mod quorums;
mod shadow;
mod steps;
mod voter_changes;
mod votes;

pub use high_watermark::claims_only_synced;
pub use quorums::Quorums;
pub use steps::nobody_waits_long;

use crate::world::Host;
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch};
use quorate_metadata::Image;
use quorate_node::{Action, LogAppend, Recovered};
use quorate_protocol::AnyResponse;
use quorate_raft::ElectionState;
use quorate_storage::LogReader;
use shadow::{Entry, Shadow};
use std::collections::BTreeMap;

/// All invariants, and the state that they share: the shadow of each node's log, and the one committed log.
#[derive(Default)]
pub struct Invariants {
    shadows: BTreeMap<NodeId, Shadow>,
    /// What was on the disk that was lost.
    lost: Option<(NodeId, Shadow)>,
    /// The records that any node knows to be committed.
    pub committed: committed::Committed,
    images: images::Images,
    one_leader: one_leader::OneLeader,
    votes: votes::Votes,
    epochs: epochs::Epochs,
    log_matching: log_matching::LogMatching,
    high_watermark: high_watermark::HighWatermark,
    leader_completeness: leader_completeness::LeaderCompleteness,
    voter_changes: voter_changes::VoterChanges,
    acknowledged: acknowledged::Acknowledged,
    /// An operator destroyed copies that the quorum may need.
    is_harmed: bool,
    /// The remaining checks after acknowledged records were lost because too few disks had them.
    last_copy: Option<last_copy::LastCopy>,
    /// There is another quorum, whose leaders nodes may hear of.
    hears_strangers: bool,
}

impl Invariants {
    /// A node has made a step and returned these actions. None of them is executed yet.
    pub fn stepped(&mut self, id: NodeId, hosts: &BTreeMap<NodeId, Host>, actions: &[Action]) {
        if let Some(last_copy) = &self.last_copy {
            for action in actions {
                if let Action::TruncateLog { to } = action {
                    last_copy.cuts(&hosts[&id], to.offset);
                }
            }
            return;
        }
        let host = &hosts[&id];
        let node = &host.process.as_ref().expect("it has just moved").node;
        let status = node.status();
        let shadow = self.shadows.entry(id).or_default();
        for action in actions {
            match action {
                Action::AppendLog(append) => {
                    shadow.append(Entry::of(append), &append.bytes);
                }
                Action::TruncateLog { to } => {
                    self.high_watermark.truncates(id, host.life, to.offset);
                    // An observer may have begun with the records of another quorum. It begins again with those of its
                    // own quorum. No node has relied on its copy, and this process does not know them to be committed.
                    let begins_again = to.offset == 0 && status.role == "observer";
                    let cut = shadow.truncate(*to);
                    // Two static quorums cannot be distinguished if their voters have only just met. There is no metadata to
                    // lose then.
                    let has_no_metadata = to.offset == 0
                        && self.hears_strangers
                        && cut.iter().all(shadow::Entry::is_control);
                    let observed_epoch = (status.role == "observer").then_some(status.epoch);
                    for entry in cut {
                        if !begins_again && !has_no_metadata {
                            self.committed.cut_off(id, &entry, observed_epoch);
                        }
                    }
                }
                _ => {}
            }
        }
        if let Some(watermark) = status.high_watermark
            && self.high_watermark.moved(id, host.life, watermark)
        {
            let from = self.high_watermark.checked_from(id);
            let news =
                self.committed.advance(id, &self.shadows[&id], from, watermark, status.epoch);
            if let Some(first_new) = news {
                if status.role == "leader" {
                    high_watermark::ends_in_own_epoch(
                        id,
                        watermark,
                        status.epoch,
                        &self.shadows[&id],
                    );
                }
                high_watermark::is_synced_by_majority(
                    id,
                    watermark,
                    node.raft().voters(),
                    hosts,
                    &self.shadows,
                    self.lost.as_ref(),
                );
                for batch in self.committed.since(first_new) {
                    let (older, newer) = self.images.commit(batch);
                    partitions::check_transition(&older, &newer, batch.end);
                    self.acknowledged.committed(&older, &newer);
                }
            }
            self.high_watermark.checked(id, watermark);
        }
    }

    /// A node hands a batch to its disk.
    pub fn appends(&mut self, id: NodeId, hosts: &BTreeMap<NodeId, Host>, append: &LogAppend) {
        if self.last_copy.is_some() {
            return;
        }
        let entry = Entry::of(append);
        let shadow = &self.shadows[&id];
        let before = shadow.epoch_before(entry.base);
        let process = hosts[&id].process.as_ref().expect("it acts");
        let status = process.node.status();
        let leads = status.role == "leader" && entry.epoch == status.epoch;
        let before = before.expect("the log holds what it follows");
        // A leader may resign in the step in which it writes.
        let follows = matches!(status.role, "follower" | "observer");
        self.log_matching.appended(id, before, &entry, follows);
        if leads {
            self.voter_changes.leader_appends(id, shadow, &append.bytes, self.committed.end());
        }
    }

    /// A node has executed all actions of its step and is still alive. From now on it may report its state to others.
    pub fn acted(&mut self, id: NodeId, hosts: &BTreeMap<NodeId, Host>) {
        let host = &hosts[&id];
        let Some(process) = &host.process else { return };
        if let Some(last_copy) = &mut self.last_copy {
            if process.node.raft().is_leader() {
                last_copy.leads(id);
            }
            return;
        }
        let status = process.node.status();
        if status.role != "observer" {
            // An observer promises nothing. It leaves the epoch of a leader whose log it refuses.
            self.epochs.seen(id, host.life, status.epoch);
        }
        self.sees_leader(&hosts[&id], status.epoch, status.leader);
        if self.leader_completeness.has_become_leader(id, &status) {
            let shadow = &self.shadows[&id];
            let missing = leader_completeness::missing(status.epoch, shadow, &self.committed);
            let Some(batch) = missing else { return };
            let voters = process.node.raft().voters();
            let later = voters.iter().filter(|voter| self.epochs.of(voter.key.id) > status.epoch);
            if self.is_harmed && later.count() >= voters.majority() {
                // The votes came late. This leader can no longer commit anything.
                return;
            }
            // Records of earlier epochs are safe only together with the last one that was committed (Raft §5.4.2).
            let until = |it: &&committed::CommittedBatch| it.committed_in < status.epoch;
            let newest = self.committed.since(batch.base).iter().take_while(until).last();
            let newest = newest.unwrap_or(batch);
            let end = (newest.end, Some(newest.epoch));
            let holders = high_watermark::holders(end, voters, hosts, &self.shadows, None);
            assert!(
                self.is_harmed && holders < voters.majority(),
                "LEADER COMPLETENESS: c{id} leads epoch {} without the batch at {} that was committed in \
                 epoch {}; {holders} of {} voters have all that was committed",
                status.epoch,
                batch.base,
                batch.committed_in,
                voters.len()
            );
            let has = |shadow: &Shadow| shadow.epoch_before(batch.end) == Some(batch.epoch);
            let keepers = self.shadows.iter().filter(|(_, shadow)| has(shadow)).map(|(id, _)| *id);
            let keepers: Vec<NodeId> = keepers.collect();
            self.last_copy = Some(last_copy::LastCopy::keep(&keepers, batch.end, hosts));
        }
    }

    /// A node has put this promise on its disk, and may now tell others.
    pub fn promised(&mut self, host: &Host, state: &ElectionState) {
        if self.last_copy.is_some() {
            return;
        }
        let (id, directory) = (host.id, host.directory_id);
        // A voter that may have voted, and does not know for whom, votes for itself so that no other node gets its
        // vote. It does not start an election.
        let status = host.process.as_ref().map(|process| process.node.status());
        let stands = status
            .is_some_and(|it| it.epoch == state.epoch && matches!(it.role, "candidate" | "leader"));
        let real = state.voted.filter(|voted| voted.id != host.setup.node_id || stands);
        if let Some(voted) = real {
            self.votes.given((id, directory), state.epoch, voted.id);
        }
        self.epochs.promised(id, state.epoch);
        // An observer saves its last promise again, also after it has copied the log of another quorum.
        if status.is_none_or(|it| it.role != "observer" || it.epoch == state.epoch) {
            self.sees_leader(host, state.epoch, state.leader);
        }
    }

    fn sees_leader(&mut self, host: &Host, epoch: Epoch, leader: Option<NodeId>) {
        let itself = leader == Some(host.setup.node_id);
        if itself || !self.hears_strangers {
            self.one_leader.view(host.id, epoch, leader);
        }
    }

    /// A node is about to send its response to a request.
    pub fn answered(&mut self, id: NodeId, hosts: &BTreeMap<NodeId, Host>, response: &AnyResponse) {
        if self.last_copy.is_some() {
            return;
        }
        let process = hosts[&id].process.as_ref().expect("it answers");
        self.acknowledged.answered(id, process.node.status().epoch, response, self.images.newest());
    }

    /// The committed image of a node advanced.
    pub fn published(&mut self, id: NodeId, image: &Image, offset: Offset) {
        if self.last_copy.is_some() {
            return;
        }
        self.images.published(id, image, offset);
    }

    /// A broker has loaded a snapshot.
    pub fn broker_loaded(&mut self, id: NodeId, image: &Image, snapshot: OffsetAndEpoch) {
        if self.last_copy.is_some() {
            return;
        }
        self.images.published(id, image, snapshot.offset);
    }

    /// A broker considers these bytes committed.
    pub fn broker_applied(&self, id: NodeId, batch: &bytes::Bytes) {
        if self.last_copy.is_some() {
            return;
        }
        self.committed.broker_applied(id, batch);
    }

    /// A broker was told of a leader.
    pub fn broker_view(&mut self, id: NodeId, epoch: i32, leader: NodeId) {
        if self.last_copy.is_some() {
            return;
        }
        if !self.hears_strangers {
            self.one_leader.view(id, epoch, Some(leader));
        }
    }

    /// All records below are synced on that node's disk.
    pub fn synced(&mut self, id: NodeId, end: Offset) {
        if self.last_copy.is_some() {
            return;
        }
        if let Some(shadow) = self.shadows.get_mut(&id) {
            shadow.synced(end);
        }
    }

    /// The log is truncated.
    pub fn cut(&mut self, id: NodeId, end: Offset) {
        if self.last_copy.is_some() {
            return;
        }
        if let Some(shadow) = self.shadows.get_mut(&id) {
            shadow.cut(end);
        }
    }

    /// The log was replaced by a snapshot. `is_kept`: its files are still on the disk.
    pub fn reset(&mut self, id: NodeId, snapshot: OffsetAndEpoch, is_kept: bool) {
        match &mut self.last_copy {
            Some(last_copy) if is_kept => last_copy.replaces(id),
            Some(last_copy) => last_copy.deletes(id, 0),
            None => self.shadows.entry(id).or_default().reset(snapshot),
        }
    }

    /// Retention has moved the log's start.
    pub fn start_moved(&mut self, id: NodeId, start: Offset) {
        if self.last_copy.is_some() {
            return;
        }
        if let Some(shadow) = self.shadows.get_mut(&id) {
            shadow.move_start(start);
        }
    }

    /// A process starts: what was synced must be there.
    pub fn recovered(
        &mut self,
        id: NodeId,
        reader: &LogReader,
        newest_snapshot: Option<OffsetAndEpoch>,
        recovered: &Recovered,
    ) {
        if self.last_copy.is_some() {
            return;
        }
        let after = Shadow::read(reader, newest_snapshot);
        let before = self.shadows.entry(id).or_default();
        before.survived_in(id, &after);
        *before = after;
        let epoch = recovered.raft.quorum_state.as_ref().map_or(0, |state| state.epoch);
        self.epochs.recovered(id, epoch);
    }

    /// A disk was replaced by an empty one. What it acknowledged before still counts.
    pub fn disk_lost(&mut self, id: NodeId) {
        let shadow = self.shadows.insert(id, Shadow::default()).unwrap_or_default();
        self.lost = Some((id, shadow));
        self.epochs.disk_lost(id);
    }

    /// The log of a voter was removed but its vote files remain.
    pub fn log_lost(&mut self, id: NodeId) {
        self.high_watermark.log_lost(id);
        let shadow = self.shadows.insert(id, Shadow::default()).unwrap_or_default();
        self.lost = Some((id, shadow));
    }

    /// The quorum may elect a leader that lacks what an older disk had.
    pub fn harmed(&mut self) {
        self.is_harmed = true;
    }

    /// An operator has made a mistake that no rule of Raft can protect against.
    pub fn beyond_all_rules(&mut self) {
        self.last_copy.get_or_insert_with(last_copy::LastCopy::all_keep_their_own);
    }

    /// The remaining checks after acknowledged records were lost.
    pub fn last_copy(&mut self) -> Option<&mut last_copy::LastCopy> {
        self.last_copy.as_mut()
    }

    /// The vote files of a node were removed.
    pub fn votes_lost(&mut self, id: NodeId) {
        self.epochs.disk_lost(id);
        self.votes.files_lost(id);
    }

    /// What was on the disk that was lost.
    pub fn take_lost(&mut self) -> Option<(NodeId, Shadow)> {
        self.lost.take()
    }

    /// Puts back the result of `take_lost`.
    pub fn set_lost(&mut self, lost: Option<(NodeId, Shadow)>) {
        self.lost = lost;
    }

    /// The committed state after that share of the log, in thousandths, and the end of the committed log.
    pub fn backup(&self, share: u64) -> Option<(Image, OffsetAndEpoch)> {
        let last = self.committed.since(0).last()?;
        Some((self.images.at_share(share), OffsetAndEpoch { offset: last.end, epoch: last.epoch }))
    }

    /// Whether these nodes have on disk all records that `id` has.
    pub fn all_have(&self, others: &[NodeId], id: NodeId) -> bool {
        let Some(shadow) = self.shadows.get(&id) else { return true };
        let end = shadow.end();
        others.iter().all(|other| {
            self.shadows.get(other).is_some_and(|theirs| {
                theirs.synced_end() >= end.offset
                    && theirs.epoch_before(end.offset) == Some(end.epoch)
            })
        })
    }

    /// Whether none of these nodes is in an older epoch than `id`.
    pub fn none_is_behind(&self, others: &[NodeId], id: NodeId) -> bool {
        others.iter().all(|other| self.epochs.of(*other) >= self.epochs.of(id))
    }

    /// The highest epoch that a node has on its disk.
    pub fn highest_epoch(&self) -> Epoch {
        self.shadows.keys().map(|id| self.epochs.of(*id)).max().unwrap_or(0)
    }

    /// This quorum begins with a snapshot of that state.
    fn begin_at(&mut self, id: OffsetAndEpoch, image: &Image) {
        self.committed.begin_at(id.offset);
        self.images = images::Images::starting_with(image, id.offset);
    }

    /// Whether a node has never had a record.
    pub fn holds_nothing(&self, id: NodeId) -> bool {
        self.shadows.get(&id).is_none_or(|shadow| shadow.end().offset == 0)
    }

    /// Whether the log of a node ends before this snapshot, in offset or in epoch.
    pub fn ends_before(&self, id: NodeId, snapshot: OffsetAndEpoch) -> bool {
        let end = self.shadows.get(&id).map(Shadow::end).unwrap_or_default();
        end.offset < snapshot.offset || end.epoch < snapshot.epoch
    }

    /// Whether a node has anything on its disk.
    pub fn holds_data(&self, id: NodeId) -> bool {
        self.shadows.get(&id).is_some_and(|shadow| shadow.synced_end() > 0)
    }

    /// The committed state, according to the committed log.
    pub fn newest_image(&self) -> &Image {
        self.images.newest()
    }
}
