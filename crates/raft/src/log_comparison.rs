//! A follower compares its log with the leader's before it trusts the leader
//! (docs/decisions/0007-logs-are-compared.md).
//!
//! An offset and an epoch do not identify a record. Two quorums may have the same cluster id, or a disk may have been
//! formatted again, and both may have a record 40 of epoch 2. So the leader first has to show the last batch that both
//! logs should share. The follower appends and truncates nothing before that.

use crate::handler::AsFollower;
use crate::lost_by_quorum::Refusal;
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::same_quorum::{QuorumMatch, describe_request, described_partition};
use crate::{Action, BatchId, PeerAddress, PeerResponse, RpcFailure};
use quorate_base::{
    Epoch, NodeId, Offset, OffsetAndEpoch, RECOVERY_EPOCH_GAP, RESTORE_OFFSET_MARGIN, Time,
};
use quorate_protocol::batch::batches;
use quorate_protocol::messages::describe_quorum_response::PartitionData;
use quorate_protocol::messages::fetch_response;
use std::time::Duration;

/// What an operator can do with a node that does not follow a recovered quorum.
pub(crate) const AFTER_RECOVERY: &str = "If that quorum is the right one, run `quorate quorum replace-controller` on this \
     node. If it was recovered by mistake, stop its controllers and the nodes that do not follow, and run `quorate recover` \
     with the directories of these nodes: see \"A recovery was a mistake\" in docs/guide/recover.md";

/// What an operator can do with a node whose log has records that the leader lacks.
pub(crate) const LAST_COPY: &str = "If this node is right, its log may be the last copy: see \"Old copies of disks were put back\" \
     in docs/guide/recover.md";

/// What a follower knows about its leader's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaderLog {
    /// The logs are equal up to this offset at most. The batch that ends there is compared next.
    AgreesUntil(Offset),
    /// The leader's log holds the last batch of this log, or everything that this log has committed.
    Same,
}

/// The next step of the comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Comparison {
    /// The logs are the same, or this log has no records to lose.
    Done,
    /// Compare this batch with the leader's.
    Batch(BatchId),
    /// A snapshot has replaced the batch to compare. So the leader must be a voter that this replica knows, or must
    /// know this replica as a voter. Directory ids are random, so another quorum cannot name them. This step is also
    /// used if the leader first has to report when its quorum was last recovered.
    Identity,
}

impl Raft {
    /// Whether this replica has records, or had committed ones. Any record may be committed, even if this replica does
    /// not know it: it acknowledges a record before it learns the leader's high watermark.
    pub(crate) fn has_records_to_lose(&self) -> bool {
        self.log.end().offset > 0 || self.ever_committed() > 0
    }

    pub(crate) fn is_comparing_logs(&self) -> bool {
        match &self.role {
            RoleState::Follower(state) => {
                state.leader_log != LeaderLog::Same && self.has_records_to_lose()
            }
            _ => false,
        }
    }

    /// The first check of a candidate, for a replica with committed records. False if the candidate's log was refused,
    /// if it is a restored backup that would be refused after the election, or if the quorum was recovered and the candidate
    /// does not have the recovered log.
    pub(crate) fn may_have_right_log(&self, now: Time, id: NodeId, log: OffsetAndEpoch) -> bool {
        let refused = self.refused_logs.get(&id).is_some_and(|until| now < *until);
        let recovered = log.epoch.saturating_sub(self.log.last_epoch()) >= RECOVERY_EPOCH_GAP;
        // Each restore of one backup has the same offset, with a later epoch.
        let is_restored_again =
            (RESTORE_OFFSET_MARGIN..self.committed_floor()).contains(&log.offset);
        !refused
            && !is_restored_again
            && (!self.refuses_as_backup(log) || mutated!(self, ElectsRestoredLog))
            && (recovered || !self.is_left_behind_by_recovery())
    }

    /// Whether a leader's log begins with a backup that was restored since this log ended. The backup may be older than this log.
    pub(crate) fn was_restored_since(&self, theirs: OffsetAndEpoch) -> bool {
        // A deleted log ended at least where its committed records did.
        let end = self.log.end().offset.max(self.ever_committed());
        theirs.offset.saturating_sub(end) >= RESTORE_OFFSET_MARGIN / 2
    }

    /// Whether this replica keeps its log instead of a restored one. A voter may have acknowledged its records without knowing it.
    fn refuses_as_backup(&self, theirs: OffsetAndEpoch) -> bool {
        let has_quorum = self.has_records_to_lose() || self.is_empty_founder();
        self.is_voter() && has_quorum && self.was_restored_since(theirs)
    }

    /// Whether the quorum was recovered without this replica: it has refused the log of a recovered leader. It must
    /// neither lead nor vote for another replica that was left behind: together they could be a majority of the old
    /// voters and undo the recovery. This ends when it has a record of the recovered log, or when `quorate recover` raises the
    /// epoch of this log as well.
    pub(crate) fn is_left_behind_by_recovery(&self) -> bool {
        let last = self.log.last_epoch();
        self.mark.refused_recovery.is_some_and(|it| it.saturating_sub(last) >= RECOVERY_EPOCH_GAP)
    }

    /// Looks for another leader, because the known one belongs to another quorum.
    pub(crate) fn leave_leader(&mut self, cx: &mut Cx) {
        let again = cx.now.time + self.config.fetch_timeout;
        self.refused_leader = self.epoch_leader.take().map(|id| (id, self.epoch, again));
        self.leader_endpoints.clear();
        self.static_lists.described_in = None;
        self.forget_epoch();
        let epoch = self.epoch;
        self.become_unattached(cx, epoch, None);
    }

    /// The reason why this replica cannot follow a leader whose log diverges below this log's committed offset.
    pub(crate) fn leader_lacks_committed(&self, until: Offset) -> String {
        format!(
            "its log agrees with this node's log only up to offset {until}, but records up to {} are committed here. \
             That leader has lost data, or the quorum was recovered without this node. This node keeps its log. If the \
             leader is right, run `quorate quorum replace-controller` on this node; that deletes its records from \
             {until} on. {LAST_COPY}",
            self.committed_floor()
        )
    }
}

impl AsFollower<'_> {
    fn next_comparison(&self) -> Comparison {
        let RoleState::Follower(state) = &self.role else {
            return Comparison::Done;
        };
        let LeaderLog::AgreesUntil(until) = state.leader_log else {
            return Comparison::Done;
        };
        if self.has_to_ask_for_recovery() {
            return Comparison::Identity;
        }
        // A leader that offered a snapshot instead has deleted that part of its log.
        let batch = self.log.last_batch_until(until).filter(|_| !state.snapshot_offered);
        let is_doubted =
            state.is_doubted || state.last_recovery.is_some() && self.is_empty_founder();
        match batch {
            Some(batch) => Comparison::Batch(batch),
            None if state.leader_is_known_voter => Comparison::Done,
            None if self.has_records_to_lose() || self.does_not_expect(state.leader) => {
                Comparison::Identity
            }
            None if is_doubted => Comparison::Identity,
            None => Comparison::Done,
        }
    }

    /// Fetches the batch to compare from the leader. False if nothing is left to compare.
    pub(crate) fn compare_logs(&mut self, cx: &mut Cx, to: &PeerAddress) -> bool {
        if mutated!(self, TrustsAnyLeader) {
            self.accept_leader_log(cx);
            return false;
        }
        match self.next_comparison() {
            Comparison::Done => {
                self.accept_leader_log(cx);
                return false;
            }
            Comparison::Identity => {
                self.send(cx, to.clone(), Purpose::DescribeLeader, describe_request());
            }
            Comparison::Batch(batch) => {
                let from_end =
                    matches!(&self.role, RoleState::Follower(state) if state.compare_from_end);
                let offset = if from_end { batch.end_offset } else { batch.base_offset };
                let from = OffsetAndEpoch { offset, epoch: batch.epoch };
                // Anonymous, so that the leader does not count it as an acknowledgement.
                let request = self.fetch_request_at(from, Duration::ZERO, false);
                self.send(cx, to.clone(), Purpose::Fetch, request);
            }
        }
        true
    }

    /// The leader's records are not those of this log.
    fn refuse_log(&mut self, cx: &mut Cx) {
        let RoleState::Follower(state) = &self.role else { return };
        let leader = state.leader;
        if let Some(at) = self.leader_address(leader) {
            self.note_lost_by(cx, leader, at);
        }
        self.refuse_leader(cx);
    }

    /// This replica does not vote for the leader for a while, so that the voters with the right log can elect one of
    /// themselves. Not indefinitely: the leader's disk may be replaced.
    pub(crate) fn refuse_leader(&mut self, cx: &mut Cx) {
        let RoleState::Follower(state) = &self.role else { return };
        let leader = state.leader;
        let until = cx.now.time + self.config.fetch_timeout * 10;
        self.refused_logs_mut().insert(leader, until);
        let at = self.leader_address(leader);
        let epoch = self.epoch;
        *self.refused_in_epoch_mut() = at.map(|at| Refusal { at, epoch, directory: None });
        let is_known = self.may_prove_recovery(leader);
        let recovery = self.recovery_since_log_end();
        if recovery.is_some() && is_known {
            self.set_refused_recovery(cx, recovery);
        }
    }

    /// Any process can claim to lead and name its own address. Only a node at a known address proves a recovery.
    fn may_prove_recovery(&self, leader: NodeId) -> bool {
        self.leader_address(leader).is_some_and(|it| self.is_known_address(&it.host, it.port))
    }

    /// Saved at once: after a power cut, the voters that the recovery left behind may start first.
    fn set_refused_recovery(&mut self, cx: &mut Cx, epoch: Option<Epoch>) {
        if self.mark.refused_recovery != epoch {
            self.mark_mut().refused_recovery = epoch;
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
    }

    /// A replica that refuses a leader's log does not follow that leader again for a while. The leader of the right
    /// quorum may be in the same epoch or, for an observer, in an earlier one. So an observer returns to the epoch that
    /// it knew before. A voter keeps the epoch, and can start an election in a later one.
    pub(crate) fn leave_refused_leader(&mut self, cx: &mut Cx) {
        if !self.is_comparing_logs() {
            return;
        }
        self.leave_leader(cx);
    }

    /// The logs are the same up to the point where they agree. Records after it in this log were never committed.
    fn accept_leader_log(&mut self, cx: &mut Cx) {
        let Some(state) = self.state_mut() else { return };
        let agreed = std::mem::replace(&mut state.leader_log, LeaderLog::Same);
        *self.compared_mut() = Some((state.leader, self.epoch));
        // First, because it is saved before the last recovery, which would hide the difference.
        let awaited = self.recovery_to_fetch();
        self.set_refused_recovery(cx, awaited);
        self.keep_last_recovery(cx);
        self.nothing_is_lost(cx);
        // A follower does not learn who uses its leader's log.
        *self.unused_mut() = None;
        self.persist(cx);
        if let LeaderLog::AgreesUntil(until) = agreed
            && until < self.log.end().offset
        {
            self.truncate(cx, until);
        }
    }

    /// The recovery that the accepted leader's log has, and this one lacks. Until its record is here, this replica and other former
    /// voters would still be a majority by their own logs, in the epoch of the recovery.
    fn recovery_to_fetch(&self) -> Option<Epoch> {
        let is_known = self.known_leader().is_some_and(|it| self.may_prove_recovery(it));
        let is_named = is_known && self.has_leader_named_recovery() && self.is_voter();
        let named =
            self.recovery_since_log_end().filter(|_| is_named && self.has_records_to_lose());
        let saved = self.mark.refused_recovery.filter(|it| *it <= self.epoch);
        named.or(saved).filter(|it| {
            it.saturating_sub(self.log.last_epoch()) >= RECOVERY_EPOCH_GAP
                && !mutated!(self, ForgetsRecoveryEarly)
        })
    }

    /// A snapshot that ends in a later epoch than this log, but not after its committed records, holds other records. The leader's
    /// next snapshot would hide that. So does one that ends after them, but in an earlier epoch.
    pub(crate) fn check_offered_snapshot(
        &mut self,
        cx: &mut Cx,
        partition: &fetch_response::PartitionData,
    ) -> Result<(), String> {
        let (end, epoch) = (partition.snapshot_id.end_offset, partition.snapshot_id.epoch);
        let is_too_short = end <= self.committed_floor() && epoch > self.log.last_epoch();
        let committed = self.mark.end;
        let holds_them = self.is_voter() && self.mark.held.is_none();
        let is_too_old =
            holds_them && end >= committed.offset && (0..committed.epoch).contains(&epoch);
        if end <= 0 || !(is_too_short || is_too_old) {
            return Ok(());
        }
        Err(self.refuse_after_all(cx, end.min(self.committed_floor()) - 1))
    }

    /// A response shows that the leader lacks the committed records from `lacks_from` on. It may have been accepted before, because
    /// there was no batch to compare. Returns the reason for the log.
    pub(crate) fn refuse_after_all(&mut self, cx: &mut Cx, lacks_from: Offset) -> String {
        self.refuse_log(cx);
        let until = self.log.end().offset;
        if let Some(state) = self.state_mut() {
            state.leader_log = LeaderLog::AgreesUntil(until);
        }
        self.leader_lacks_committed(lacks_from)
    }

    /// Handles the response to a fetch of the batch to compare. True if the logs are the same, so that the response can
    /// be applied like any other.
    pub(crate) fn compare_fetched(
        &mut self,
        cx: &mut Cx,
        partition: &fetch_response::PartitionData,
    ) -> Result<bool, String> {
        let local = match self.next_comparison() {
            Comparison::Batch(local) => local,
            // The fetch was sent before a snapshot replaced the batch.
            Comparison::Identity => return Ok(false),
            Comparison::Done => {
                self.accept_leader_log(cx);
                return Ok(true);
            }
        };
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        if diverging.epoch >= 0 || diverging.end_offset >= 0 {
            let at = OffsetAndEpoch { offset: diverging.end_offset, epoch: diverging.epoch };
            if at.offset < 0 || at.epoch < 0 {
                return Err(format!("it names {at} as the point where the logs diverge"));
            }
            if at.offset < self.log.start() {
                // Everything before the start of this log is committed.
                self.refuse_log(cx);
                return Err(self.leader_lacks_committed(at.offset));
            }
            // The leader lacks at least the end of this batch.
            let until = self.log.truncation_point(at).min(local.end_offset - 1);
            return self.agrees_until(cx, self.log.round_down_to_batch(until));
        }
        if snapshot.epoch >= 0 || snapshot.end_offset >= 0 {
            // The leader has deleted that part of its log.
            let at = OffsetAndEpoch { offset: snapshot.end_offset, epoch: snapshot.epoch };
            let is_backup = self.refuses_as_backup(at);
            if is_backup || self.holds_committed_records() && self.was_recovered_without_this(at) {
                self.refuse_leader(cx);
                return Err(self.recovered_without_this_node());
            }
            if let Some(state) = self.state_mut() {
                state.snapshot_offered = true;
            }
            return Ok(false);
        }
        let records = partition.records.clone().unwrap_or_default();
        let first = match batches(records).next() {
            // This does not prove that the leader lacks the batch: it may have been unable to read it. A fetch from the
            // end of the batch makes it name the epoch in which the logs diverge.
            None => {
                if let Some(state) = self.state_mut() {
                    state.compare_from_end = !state.compare_from_end;
                }
                return Ok(false);
            }
            Some(Ok(first)) => first,
            Some(Err(error)) => return Err(format!("its first batch cannot be read: {error}")),
        };
        let remote = BatchId {
            base_offset: first.base_offset(),
            end_offset: first.last_offset() + 1,
            epoch: first.header.partition_leader_epoch,
            crc: first.header.crc,
        };
        if remote == local {
            self.accept_leader_log(cx);
            return Ok(true);
        }
        if remote.base_offset == local.end_offset && !mutated!(self, MisreadsEarlierFetch) {
            // The fetch began at the end of the batch, or was sent before the comparison began again.
            if let Some(state) = self.state_mut() {
                state.compare_from_end = false;
            }
            return Ok(false);
        }
        if remote.end_offset <= local.base_offset || remote.base_offset > local.base_offset {
            return Err(format!("its first batch does not hold offset {}", local.base_offset));
        }
        if remote.epoch == local.epoch {
            self.refuse_log(cx);
            return Err(format!(
                "its log is not a copy of this node's log: at offset {} and epoch {} it has another record. Two quorums have \
                 the same cluster id, a directory was formatted again, or old copies of disks were put back. Nothing was \
                 truncated or copied. If the leader is right, run `quorate quorum replace-controller` on this node. {LAST_COPY}",
                local.base_offset, local.epoch
            ));
        }
        self.agrees_until(
            cx,
            self.log.round_down_to_batch(remote.base_offset.min(local.base_offset)),
        )
    }

    /// The leader lacks everything that this log has from `until` on.
    fn agrees_until(&mut self, cx: &mut Cx, until: Offset) -> Result<bool, String> {
        let committed = self.committed_floor();
        let gives_up_all = mutated!(self, TruncatesBelowHighWatermark);
        let until = if gives_up_all { self.log.start() } else { until };
        if until < committed && !gives_up_all {
            self.refuse_log(cx);
            return Err(self.leader_lacks_committed(until));
        }
        // A recovered leader was not elected by a majority. So it may lack a record that this voter does not know to be committed.
        if self.is_voter() && self.has_leader_named_recovery() {
            self.refuse_leader(cx);
            return Err(self.recovered_without_this_node());
        }
        let deadline = cx.now.time + self.config.fetch_timeout;
        if let Some(state) = self.state_mut() {
            state.leader_log = LeaderLog::AgreesUntil(until);
            state.compare_from_end = false;
            state.fetch_deadline = deadline;
        }
        Ok(false)
    }

    /// Whether a leader's quorum was recovered, or restored from a backup, since this log ended. `theirs` is the end of the
    /// leader's log or of its snapshot. After a recovery, nothing shows whether the quorum kept all records that are
    /// committed here.
    fn was_recovered_without_this(&self, theirs: OffsetAndEpoch) -> bool {
        self.recovery_since_log_end().is_some() || self.was_restored_since(theirs)
    }

    fn recovered_without_this_node(&self) -> String {
        format!(
            "the quorum was recovered, or restored from a backup, without this node. It may lack records that are committed and that \
             this node has, up to {}. This node keeps its log and does not follow. {AFTER_RECOVERY}",
            self.committed_floor().max(self.log.end().offset)
        )
    }

    /// Handles the leader's response to the DescribeQuorum request that checks its identity.
    pub(crate) fn leader_described(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let Some(partition) = described_partition(&result) else {
            if result.is_ok() {
                self.note_leaders_recovery(None);
                if !self.has_records_to_lose() {
                    // Kafka denies this request to a user who may only replicate.
                    return self.accept_leader_log(cx);
                }
            }
            return self.handle_failed_call(cx, call, &result);
        };
        if partition.error_code != 0 {
            return self.handle_error_code(cx, call, partition.error_code);
        }
        let (leader, epoch) = (NodeId(partition.leader_id), self.epoch);
        let follows = matches!(&self.role, RoleState::Follower(state) if state.leader == leader);
        if !follows || partition.leader_epoch != epoch {
            return self.peers_mut().failed(&call.to, cx.now.time);
        }
        self.note_leaders_recovery(Some(partition));
        self.static_lists_mut().note_described(partition);
        if self.next_comparison() != Comparison::Identity {
            // Nothing else had to be checked: the logs themselves can be compared.
            return self.peers_mut().succeeded(&call.to);
        }
        self.check_identity(cx, call, partition);
        if !matches!(self.role, RoleState::Follower(_)) {
            self.note_refused_directory(&call.to, partition);
        }
    }

    /// Follows or refuses a leader that has no batch to compare.
    fn check_identity(&mut self, cx: &mut Cx, call: &Outstanding, partition: &PartitionData) {
        let (leader, epoch) = (NodeId(partition.leader_id), self.epoch);
        if let Some(why) = self.why_unrelated(partition) {
            self.refuse_leader(cx);
            self.handle_bad_response(cx, call, &why);
            return self.leave_leader(cx);
        }
        if !self.has_records_to_lose() {
            self.peers_mut().succeeded(&call.to);
            return self.accept_leader_log(cx);
        }
        let voters = &partition.current_voters;
        let leader_end =
            voters.iter().find(|it| it.replica_id == leader.0).map(|it| it.log_end_offset);
        if let Some(end) = leader_end.filter(|end| *end < self.committed_floor()) {
            self.refuse_log(cx);
            let why = self.leader_lacks_committed(end);
            self.handle_bad_response(cx, call, &why);
            return self.leave_refused_leader(cx);
        }
        let match_quorum = self.match_quorum(partition);
        let is_same = self.is_same_quorum(partition);
        let refusal = self.refused_in_epoch.as_ref();
        let has_lost_records = refusal.is_some_and(|it| it.applies_to(&call.to, partition))
            || self.mark.refused_epoch.is_some() && is_same;
        if has_lost_records && self.holds_committed_records() {
            // If a leader lacks records, it lacks them for its whole epoch. The next leaders of its quorum lack them too, even
            // after a snapshot hides that.
            let why = format!(
                "this node has refused its quorum's log before, and a snapshot has replaced the records to compare. \
                 Its first warning says why. Records up to {} are committed here. This node keeps its log and does not follow. {AFTER_RECOVERY}",
                self.committed_floor()
            );
            self.refuse_leader(cx);
            self.handle_bad_response(cx, call, &why);
            return self.leave_refused_leader(cx);
        }
        let Some(state) = self.state_mut() else { return };
        let since = *state.undecided_since.get_or_insert(cx.now.time);
        let is_patient = cx.now.time < since + self.config.fetch_timeout / 2;
        if match_quorum == QuorumMatch::Undecided && is_patient {
            return self.peers_mut().failed(&call.to, cx.now.time);
        }
        let voters: Vec<NodeId> = voters.iter().map(|voter| NodeId(voter.replica_id)).collect();
        let is_offered = matches!(&self.role, RoleState::Follower(state) if state.snapshot_offered);
        // A voter may have acknowledged what it has; an observer has promised nothing. In a new dynamic quorum, no leader can
        // name a directory that is known to be committed.
        let may_have_acknowledged = self.is_voter() && (is_offered || self.kraft_version() == 0);
        let may_give_up = !(self.holds_committed_records() || may_have_acknowledged);
        // A voter that was restored alone looks like the one whose disk was lost, because their ids are the same.
        let end = OffsetAndEpoch { offset: leader_end.unwrap_or(0), epoch };
        let was_recovered = match match_quorum {
            QuorumMatch::Same if !self.holds_committed_records() => self.was_restored_since(end),
            _ => self.was_recovered_without_this(end),
        };
        if !may_give_up && was_recovered {
            self.refuse_leader(cx);
            let why = self.recovered_without_this_node();
            self.handle_bad_response(cx, call, &why);
            return self.leave_refused_leader(cx);
        }
        if is_same
            && !may_give_up
            && !self.keeps_known_voters(partition)
            && !mutated!(self, TakesAnySnapshot | TrustsOneKnownDirectory)
        {
            let why = format!(
                "node {leader} seems to lead another quorum: its voters are {voters:?}, and most of the voters that this node knows are \
                 not among them. Their directories may have been formatted again, or its disk is an old copy. The logs cannot be compared, because the records were \
                 replaced by a snapshot. This node keeps its log and does not follow. {AFTER_RECOVERY}"
            );
            self.refuse_leader(cx);
            self.handle_bad_response(cx, call, &why);
            return self.leave_refused_leader(cx);
        }
        if !is_same && (match_quorum == QuorumMatch::Other || !may_give_up) {
            let why = format!(
                "node {leader} seems to lead another quorum: it names no voter with a metadata directory that this node knows. The logs \
                 cannot be compared, because the records were replaced by a snapshot. This node keeps its log and does not follow. If \
                 the quorum of node {leader} is the right one, run `quorate quorum replace-controller` on this node"
            );
            self.refuse_leader(cx);
            self.handle_bad_response(cx, call, &why);
            return self.leave_refused_leader(cx);
        }
        self.peers_mut().succeeded(&call.to);
        let deadline = cx.now.time + self.config.fetch_timeout;
        let start = self.log.start();
        // Node ids alone do not show that the observer's log is the beginning of the leader's log.
        let begins_again = match_quorum != QuorumMatch::Same && may_give_up;
        if let Some(state) = self.state_mut() {
            state.leader_is_known_voter = true;
            if !std::mem::replace(&mut state.was_identified, true) {
                state.fetch_deadline = deadline;
            }
            if begins_again && state.snapshot_offered {
                // Nothing shows that its log continues this one. A leader with a snapshot never shows its first batch, even if
                // it still has it.
                state.leader_log = LeaderLog::AgreesUntil(start);
            }
        }
    }

    /// Removes everything at and above `to`, which is the end of a batch.
    pub(crate) fn truncate(&mut self, cx: &mut Cx, to: Offset) {
        self.log_mut().truncate(to);
        self.history_mut().truncate(to);
        self.static_lists_mut().truncate(to);
        // First, so that a power cut in between does not leave an empty log that seems to have been deleted.
        if !mutated!(self, TruncatesBeforeSaving) {
            self.note_emptied_log(cx);
        }
        cx.push(Action::TruncateLog { to: self.log.end() });
    }
}
