//! The leader: its appends, the high watermark, the check for a majority of fetching voters, and resigning.

use crate::address_check::AddressCheck;
use crate::config::Config;
use crate::copied_voter::Copies;
use crate::handler::AsLeader;
use crate::identity::Claim;
use crate::mutant::mutated;
use crate::observers::Observers;
use crate::own_address::OwnAddress;
use crate::pass::Pass;
use crate::peers::Purpose;
use crate::quorum::majority_offset;
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::slow_links::LargeBatches;
use crate::transfer::LeadershipTransfer;
use crate::uncalled::Calls;
use crate::voter_change::VoterChange;
use crate::{Action, BatchId, LogBatch, Voter, VoterSet};
use quorate_base::{Epoch, NodeId, Now, Offset, ReplicaKey, Time, Uuid};
use quorate_protocol::batch::encode_control_batch;
use quorate_protocol::control::ControlRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often the log repeats that a voter has lost acknowledged records.
const REPORT_AGAIN: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct LeaderState {
    pub epoch: Epoch,
    /// Offset of this epoch's LeaderChange record.
    pub start_offset: Offset,
    /// True once a record of this epoch is committed. Before that the leader reports no high watermark: it could be
    /// lower than one that a follower knows, which makes a Java follower exit.
    pub committed_own_epoch: bool,
    /// The other voters by id, and all other replicas that fetch.
    pub voters: BTreeMap<NodeId, Progress>,
    pub observers: Observers,
    /// Voters that have fetched since a majority last fetched.
    pub fetched: BTreeSet<NodeId>,
    /// When to resign unless a majority has fetched.
    pub check_quorum_at: Time,
    pub large_batches: LargeBatches,
    /// The voter change in progress.
    pub change: Option<VoterChange>,
    /// The transfer of leadership that waits for its successor to catch up.
    pub pending_transfer: Option<LeadershipTransfer>,
    pub own_address: OwnAddress,
    pub address_checks: BTreeMap<NodeId, AddressCheck>,
}

/// How far another replica has fetched.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    pub key: ReplicaKey,
    /// End of its synced log; `None` before its first fetch.
    pub end: Option<Offset>,
    /// The leader's log end at the last fetch of this replica.
    leader_end_at_fetch: Option<Offset>,
    pub last_fetch: Option<Now>,
    /// The high watermark in the last response, and that in the response before this replica's last fetch.
    pub told_committed: Offset,
    knows_committed: Offset,
    /// When it last had the whole log of the leader.
    pub last_caught_up: Option<Now>,
    /// When to send (the next) BeginQuorumEpoch to a voter.
    pub begin_epoch_at: Time,
    /// Until then, a voter may be receiving a large response instead of fetching (`slow_links.rs`).
    pub receives_until: Time,
    /// When it first said so with this end of its log.
    pub receives_since: Option<(Time, Option<Offset>)>,
    /// The highest offset that it has acknowledged in this leader's term.
    pub acknowledged: Offset,
    /// When the log last reported that it had fallen back below that.
    fell_back: Option<Time>,
    /// Unconfirmed directories that fetch as this voter (`identity.rs`), and which of them is being checked.
    pub claims: BTreeMap<Uuid, Claim>,
    pub proving: Option<Uuid>,
    pub copies: Copies,
}

impl Progress {
    pub fn new(key: ReplicaKey, now: Time) -> Progress {
        Progress {
            key,
            end: None,
            leader_end_at_fetch: None,
            last_fetch: None,
            told_committed: 0,
            knows_committed: 0,
            last_caught_up: None,
            begin_epoch_at: now,
            receives_until: now,
            receives_since: None,
            acknowledged: 0,
            fell_back: None,
            claims: BTreeMap::new(),
            proving: None,
            copies: Copies::default(),
        }
    }

    /// The acknowledged offset that counts for commits. `None` while its disk lacks records that it had acknowledged.
    fn counted(&self) -> Option<Offset> {
        self.end.filter(|end| *end >= self.acknowledged)
    }

    /// When to send BeginQuorumEpoch.
    fn call_at(&self) -> Time {
        let claims = self.claims.values().map(|claim| claim.ask_at);
        claims.chain([self.begin_epoch_at]).min().unwrap_or(self.begin_epoch_at)
    }

    fn fetched(&mut self, cx: &Cx, key: ReplicaKey, end: Offset, leader_end: Offset) {
        if end >= leader_end {
            self.last_caught_up = Some(cx.now);
        } else if self.leader_end_at_fetch.is_some_and(|then| then > 0 && end >= then) {
            // It has everything that the leader had at its previous fetch.
            self.last_caught_up = self.last_caught_up.max(self.last_fetch);
        }
        if key.directory_id.is_some() {
            self.key = key;
        }
        self.leader_end_at_fetch = Some(leader_end);
        self.last_fetch = Some(cx.now);
        self.knows_committed = self.told_committed.min(end);
        self.end = Some(end);
    }
}

/// What the leader knows about a broker or another observer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ObserverProgress {
    /// The observer has all records below, and has heard that they are committed.
    pub knows_committed: Offset,
    /// When it last fetched.
    pub last_fetch: Time,
}

fn check_quorum_period(config: &Config) -> Duration {
    config.fetch_timeout * 3 / 2
}

impl Raft {
    /// The observer with this node id that fetched last. `None` unless this replica leads and the observer has fetched
    /// from it.
    pub fn observer(&self, id: NodeId) -> Option<ObserverProgress> {
        let RoleState::Leader(state) = &self.role else { return None };
        state.observers.newest_with_id(id).map(|it| ObserverProgress {
            knows_committed: it.knows_committed,
            last_fetch: it.last_fetch.map_or(Time::ZERO, |at| at.time),
        })
    }

    pub(crate) fn become_leader(&mut self, cx: &mut Cx, granting: Vec<NodeId>) {
        let start_offset = self.log.end().offset;
        let now = cx.now.time;
        let voters = self.other_voters();
        // Reports from an earlier term of this leader may be out of date: a disk may have been replaced.
        if !mutated!(self, ReportsOutliveTerm) {
            self.reported_voters.clear();
        }
        self.passes.forget_issued();
        let state = LeaderState {
            epoch: self.epoch,
            start_offset,
            committed_own_epoch: false,
            voters: voters.iter().map(|key| (key.id, Progress::new(*key, now))).collect(),
            observers: Observers::default(),
            fetched: BTreeSet::new(),
            check_quorum_at: now + check_quorum_period(&self.config),
            large_batches: LargeBatches::default(),
            change: None,
            pending_transfer: None,
            own_address: OwnAddress::CallListed,
            address_checks: BTreeMap::new(),
        };
        self.enter_leader(cx, state);
        cx.push(Action::BecameLeader { epoch: self.epoch, start_offset });
        let mut records = vec![ControlRecord::LeaderChange {
            leader_id: self.config.node_id,
            voters: self.voters().ids(),
            granting_voters: granting,
        }];
        records.extend(self.voters_to_write_at_epoch_start());
        self.as_leader().append_control(cx, &records);
        self.as_leader().poll_leader(cx);
    }

    /// Writes the voter set to the log if only the bootstrap checkpoint has it, which no replica can fetch, or if this
    /// leader's own entry is out of date. A new address has to wait (`own_address.rs`).
    fn voters_to_write_at_epoch_start(&self) -> Vec<ControlRecord> {
        let level = self.history.kraft_version();
        let set = self.history.last();
        if level == 0 {
            return Vec::new();
        }
        let own = self.own_voter_at_listed_address();
        // An entry with this id and another directory belongs to another disk.
        let stale = set.contains(own.key) && set.get(own.key.id) != Some(&own);
        if !self.history.is_bootstrap() && !stale {
            return Vec::new();
        }
        let set = if stale { set.with(own) } else { set.clone() };
        vec![
            ControlRecord::KRaftVersion(i16::try_from(level).unwrap_or(i16::MAX)),
            voters_record(&set),
        ]
    }

    /// This replica's entry for the voter set.
    pub(crate) fn own_voter(&self) -> Voter {
        Voter {
            key: self.config.local_key(),
            listeners: self.config.listeners.clone(),
            kraft_version_range: self.config.kraft_version_range,
        }
    }

    /// Applies a control record when it is appended.
    pub(crate) fn apply_control(&mut self, offset: Offset, record: &ControlRecord) {
        match record {
            ControlRecord::KRaftVersion(level) => {
                self.history.put_kraft_version(Some(offset), u16::try_from(*level).unwrap_or(0));
            }
            ControlRecord::Voters(voters) => {
                let set = VoterSet::new(voters.iter().map(Voter::from));
                self.history.put_voters(Some(offset), set);
            }
            ControlRecord::LeaderChange { voters, .. } => {
                self.static_lists.put(offset, voters.clone());
            }
            _ => {}
        }
    }

    pub(crate) fn append(&mut self, cx: &mut Cx, batch: LogBatch) {
        self.save_outdated_voters(cx);
        self.log.append(BatchId::of(&batch));
        cx.push(Action::AppendLog { batch });
    }

    /// Moves the high watermark.
    pub(crate) fn commit(&mut self, cx: &mut Cx, offset: Offset) {
        self.high_watermark = Some(offset);
        self.log.committed(offset);
        cx.push(Action::HighWatermark { offset });
    }

    /// The high watermark that responses contain.
    pub(crate) fn high_watermark_for_responses(&self) -> Option<Offset> {
        match &self.role {
            RoleState::Leader(state) if !state.committed_own_epoch => None,
            _ => self.high_watermark,
        }
    }

    pub(crate) fn leader_timeout(&self, state: &LeaderState) -> Option<(Time, &'static str)> {
        let check = (!state.voters.is_empty())
            .then_some((state.check_quorum_at, "resign unless a majority fetches"));
        let begin = state
            .voters
            .iter()
            .filter(|(id, _)| self.voter_address(**id).is_some_and(|to| !self.peers.is_busy(&to)))
            .map(|(_, p)| (p.call_at(), "send BeginQuorumEpoch to a voter"))
            .min();
        let change = state.change.as_ref().map(|c| (c.deadline, "give up the voter change"));
        let pending_transfer =
            state.pending_transfer.map(|h| (h.deadline, "end the wait for a successor"));
        [check, begin, change, pending_transfer].into_iter().flatten().min()
    }

    pub(crate) fn begin_shutdown(&mut self, cx: &mut Cx) {
        if self.shutdown_deadline.is_none() {
            self.shutdown_deadline = Some(cx.now.time + self.config.request_timeout);
            self.save_committed(cx, true);
            self.as_leader().resign_to_successors(cx, None);
        }
    }

    /// A resigned leader waits until its successors know, or until another node leads.
    pub(crate) fn poll_shutdown(&mut self, cx: &mut Cx) {
        let Some(deadline) = self.shutdown_deadline else {
            return;
        };
        let waiting = match &self.role {
            RoleState::Resigned(state) => !state.unacknowledged.is_empty(),
            _ => false,
        };
        if !waiting || cx.now.time >= deadline {
            self.as_leader().reject_parked_fetches(cx);
            self.as_leader().transfer_interrupted(cx, "this controller shuts down");
            self.shut_down = true;
            cx.push(Action::ShutdownComplete);
        }
    }
}

impl AsLeader<'_> {
    /// An observer gets a response with this high watermark.
    pub(crate) fn note_told_committed(&mut self, key: ReplicaKey, high_watermark: Offset) {
        if let Some(state) = self.state_mut()
            && let Some(progress) = state.observers.get_mut(key)
        {
            progress.told_committed = high_watermark;
        }
    }

    /// Appends control records in one batch. They take effect when appended.
    pub(crate) fn append_control(&mut self, cx: &mut Cx, records: &[ControlRecord]) {
        let base_offset = self.log.end().offset;
        let bytes = encode_control_batch(base_offset, self.epoch, cx.now.wall_ms, records);
        let end_offset = base_offset + records.len() as Offset;
        for (offset, record) in (base_offset..).zip(records) {
            self.apply_control(offset, record);
        }
        self.append(
            cx,
            LogBatch {
                base_offset,
                end_offset,
                epoch: self.epoch,
                append_time_ms: cx.now.wall_ms,
                is_control: true,
                bytes,
            },
        );
        self.follow_voter_set(cx);
    }

    pub(crate) fn append_as_leader(&mut self, cx: &mut Cx, batch: LogBatch) {
        assert!(self.is_leader(), "only the leader appends");
        assert_eq!(batch.epoch, self.epoch, "a batch has the leader's epoch");
        assert!(!batch.is_control, "control batches are written by raft");
        if let Some(state) = self.state_mut() {
            state.large_batches.add(batch.base_offset, batch.bytes.len());
        }
        self.append(cx, batch);
        self.wake_voters(cx);
    }

    /// Updates the leader's progress table when the voter set changes.
    fn follow_voter_set(&mut self, cx: &mut Cx) {
        let others = self.other_voters();
        let set = self.voters().clone();
        let period = check_quorum_period(&self.config);
        if let Some(state) = self.state_mut() {
            if state.voters.is_empty() {
                // It was the only voter until now. The first other voter gets a full period.
                state.check_quorum_at = cx.now.time + period;
            }
            let gone: Vec<NodeId> = state
                .voters
                .iter()
                .filter(|(_, p)| !set.contains(p.key))
                .map(|(id, _)| *id)
                .collect();
            for id in gone {
                if let Some(progress) = state.voters.remove(&id) {
                    state.observers.insert(cx.now.time, progress);
                }
                state.fetched.remove(&id);
            }
            for key in others {
                if state.voters.contains_key(&key.id) {
                    continue;
                }
                let progress = state.observers.remove(key);
                let progress = progress.unwrap_or_else(|| Progress::new(key, cx.now.time));
                state.voters.insert(key.id, progress);
            }
        }
        self.wake_voters(cx);
        self.advance_leader_high_watermark(cx);
    }

    /// Records a fetch at a valid position.
    pub(crate) fn note_fetch(
        &mut self,
        cx: &mut Cx,
        key: ReplicaKey,
        pass: Option<Pass>,
        fetch_offset: Offset,
        is_catching_up: bool,
    ) {
        let leader_end = self.log.end().offset;
        let is_voter = self.voters().contains(key) && key.id != self.config.node_id;
        if is_voter && !self.is_proven(cx, key, pass) {
            return self.note_claim(cx, key, Some(fetch_offset));
        }
        if is_voter {
            self.note_position(cx, key.id, fetch_offset, true);
        }
        self.note_contact(cx, key, pass);
        let Some(state) = self.state_mut() else {
            return;
        };
        let now = cx.now.time;
        let progress = if is_voter {
            state.voters.entry(key.id).or_insert_with(|| Progress::new(key, now))
        } else {
            let joining = state.change.as_ref().and_then(VoterChange::new_voter);
            state.observers.fetches(key, now, joining)
        };
        progress.fetched(cx, key, fetch_offset, leader_end);
        // A voter that would not vote still acknowledges records. Only a leader that leaves needs more.
        if !is_catching_up || is_voter && !self.is_removing_itself() {
            self.note_fetch_for_change(cx, key, fetch_offset);
        }
        if is_voter {
            self.advance_leader_high_watermark(cx);
            self.poll_pending_transfer(cx);
        }
    }

    /// Records the offset from which a voter fetches. If it `is_valid`, the voter has everything below. A voter
    /// acknowledges only records on its disk, so the offset never goes back within a term. If it does, this is not the
    /// disk that acknowledged.
    pub(crate) fn note_position(
        &mut self,
        cx: &mut Cx,
        id: NodeId,
        offset: Offset,
        is_valid: bool,
    ) {
        let (now, epoch) = (cx.now.time, self.epoch);
        let Some(state) = self.state_mut() else { return };
        let Some(progress) = state.voters.get_mut(&id) else { return };
        let had = progress.acknowledged;
        if offset >= had {
            if is_valid {
                progress.acknowledged = offset;
            }
            return;
        }
        progress.end = Some(offset);
        if progress.fell_back.is_some_and(|at| now < at + REPORT_AGAIN) {
            return;
        }
        progress.fell_back = Some(now);
        self.warn(
            cx,
            format!(
                "voter {id} fetches from offset {offset}, but has acknowledged {had} in this epoch ({epoch}): its disk \
                 was put back to an older state or loses synced data, or a copy of its directory runs elsewhere under \
                 the same node.id. It does not count until it has {had} again. If this happens once, it may only be a \
                 delayed request. Otherwise stop the copy if there is one, or check the disk of node {id}"
            ),
        );
    }

    /// Records that a voter has fetched. While a majority fetches, this leader keeps leading.
    pub(crate) fn note_contact(&mut self, cx: &mut Cx, key: ReplicaKey, pass: Option<Pass>) {
        if key.id == self.config.node_id || !self.voters().contains(key) {
            return;
        }
        if !self.is_proven(cx, key, pass) {
            return self.note_claim(cx, key, None);
        }
        let period = check_quorum_period(&self.config);
        let begin_epoch_at = cx.now.time + self.config.fetch_timeout / 2;
        let Some(state) = self.state_mut() else {
            return;
        };
        if let Some(progress) = state.voters.get_mut(&key.id) {
            progress.begin_epoch_at = begin_epoch_at;
            progress.receives_until = cx.now.time;
        }
        state.fetched.insert(key.id);
        let in_touch = std::mem::take(&mut state.fetched);
        let me = self.is_voter().then_some(self.config.node_id);
        let is_majority = self.is_majority(|id| me == Some(id) || in_touch.contains(&id));
        if let Some(state) = self.state_mut() {
            if is_majority {
                state.check_quorum_at = state.check_quorum_at.max(cx.now.time + period);
            } else {
                state.fetched = in_touch;
            }
        }
    }

    /// Commits records that a majority has synced, but only up to a record of its own epoch (Raft §5.4.2).
    pub(crate) fn advance_leader_high_watermark(&mut self, cx: &mut Cx) {
        let me = self.config.node_id;
        let is_voter = self.is_voter();
        let RoleState::Leader(state) = &self.role else {
            return;
        };
        let end = |id: NodeId| {
            if id == me && is_voter {
                Some(self.log.persisted())
            } else {
                state.voters.get(&id).and_then(Progress::counted)
            }
        };
        let mut ends: Vec<Option<Offset>> =
            self.voters().iter().map(|voter| end(voter.key.id)).collect();
        if mutated!(self, MinorityCommits) {
            ends.push(Some(Offset::MAX));
            ends.push(Some(Offset::MAX));
        }
        let reached = majority_offset(ends).and_then(|it| self.reached_by_other_lists(it, end));
        let Some(reached) = reached else {
            return;
        };
        // A fetch offset may be inside a batch.
        let reached = self.log.round_down_to_batch(reached.min(self.log.end().offset));
        let own_epoch = reached > state.start_offset || mutated!(self, OwnEpochRuleDropped);
        if !own_epoch || self.high_watermark.is_some_and(|hw| reached <= hw) {
            return;
        }
        if let Some(state) = self.state_mut() {
            state.committed_own_epoch = true;
        }
        self.commit(cx, reached);
        self.wake_all(cx);
        self.voter_change_committed(cx);
    }

    pub(crate) fn poll_leader(&mut self, cx: &mut Cx) {
        let now = cx.now.time;
        self.poll_lone_leader(cx);
        self.poll_voter_change(cx);
        self.poll_own_address(cx);
        self.poll_pending_transfer(cx);
        let receives_until = self.majority_is_receiving(now);
        let Some(state) = self.state_mut() else {
            return;
        };
        state.observers.expire(now);
        state.check_quorum_at = state.check_quorum_at.max(receives_until.unwrap_or(Time::ZERO));
        if !state.voters.is_empty() && now >= state.check_quorum_at {
            if state.voters.values().all(|it| it.last_fetch.is_none()) {
                *self.calls_mut() = Calls::Missing;
            }
            let successors = self.successors(None);
            return self.enter_resigned(cx, successors);
        }
        let due: Vec<NodeId> =
            state.voters.iter().filter(|(_, p)| p.call_at() <= now).map(|(id, _)| *id).collect();
        for id in due {
            let Some(to) = self.voter_address(id) else {
                continue;
            };
            if self.peers.is_ready(&to, now) {
                let request = self.begin_epoch_request(cx, id);
                self.send(cx, to, Purpose::BeginQuorumEpoch, request);
                let again = now + self.config.fetch_timeout / 2;
                if let Some(state) = self.state_mut()
                    && let Some(progress) = state.voters.get_mut(&id)
                    && progress.begin_epoch_at <= now
                {
                    progress.begin_epoch_at = again;
                }
            }
        }
    }

    /// The other voters, most complete log first; `wanted` before all.
    fn successors(&self, wanted: Option<NodeId>) -> Vec<ReplicaKey> {
        let RoleState::Leader(state) = &self.role else {
            return Vec::new();
        };
        let mut voters: Vec<&Progress> = state.voters.values().collect();
        voters.sort_by_key(|p| (wanted != Some(p.key.id), std::cmp::Reverse(p.end), p.key.id));
        voters.iter().map(|p| p.key).collect()
    }

    pub(crate) fn resign_to_successors(&mut self, cx: &mut Cx, to: Option<NodeId>) {
        let mut successors = self.successors(to);
        if to.is_some_and(|id| !self.passes.is_required(id)) {
            // Kafka takes longer to start an election than the next successor would wait. Voters that are not named wait longer.
            successors.truncate(1);
        }
        if !successors.is_empty() {
            self.enter_resigned(cx, successors);
        }
    }
}

/// A voter set as a control record.
pub(crate) fn voters_record(set: &VoterSet) -> ControlRecord {
    ControlRecord::Voters(set.iter().map(Into::into).collect())
}
