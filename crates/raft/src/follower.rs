//! Finding a leader, following it, and suspecting it.

use crate::election_reason::ElectionReason;
use crate::handler::{AsFollower, AsUnattached};
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::responses::TOPIC;
use crate::role::{Follower, RoleState};
use crate::{LogBatch, PeerRequest, PeerResponse, RpcFailure};
use bytes::Bytes;
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, Time, Uuid};
use quorate_protocol::batch::batches;
use quorate_protocol::control::{ControlRecord, control_records};
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use quorate_protocol::messages::fetch_response::PartitionData;
use quorate_protocol::messages::{FetchRequest, FetchResponse};
use std::time::Duration;

/// How long a leader may park a fetch. Kafka's raft client uses the same value.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// If a fetch has no response after this time, a voter asks the other voters about the leader.
const OVERDUE: Duration = Duration::from_millis(800);
/// If a fetch has no response after this time, a voter supports another voter's pre-vote. It is shorter than `OVERDUE`,
/// because the voters did not send their fetches at the same moment.
const LATE: Duration = Duration::from_millis(650);
/// The time to change one partition. The longest steps of a leader change each partition of a broker.
const STEP_PER_PARTITION: Duration = Duration::from_micros(4);

impl AsUnattached<'_> {
    pub(crate) fn poll_unattached(&mut self, cx: &mut Cx) {
        let RoleState::Unattached(state) = &self.role else {
            return;
        };
        let due = cx.now.time >= state.election_deadline;
        let may_stand = self.can_start_election();
        if may_stand && self.is_only_voter() {
            if self.lone_voter_may_lead(cx) {
                self.become_prospective(cx, None, ElectionReason::NoLeader);
                self.poll(cx);
            }
            return;
        }
        let waits = self.waits_with_several_voters() && !self.lone_voter_may_lead(cx);
        if may_stand && due && !waits {
            self.become_prospective(cx, None, ElectionReason::NoLeader);
            return self.poll(cx);
        }
        if due && !self.is_voter() {
            self.forget_epoch();
            let again = cx.now.time + self.election_timeout();
            if let Some(state) = self.state_mut() {
                state.election_deadline = again;
            }
            self.announce(cx);
        }
        if self.installing.is_some() || self.peers.outstanding(Purpose::Fetch).is_some() {
            return;
        }
        let places = self.discovery_addresses();
        for turn in 0..places.len() {
            let at = (self.discovery_turn + turn) % places.len();
            if let Some(to) = places.get(at)
                && self.peers.is_ready(to, cx.now.time)
            {
                *self.discovery_turn_mut() = at + 1;
                // Anonymous: a fetch under this replica's id is an acknowledgement, and it is not known yet whether the
                // other node has the same log.
                let named = mutated!(self, ClaimsUnsyncedRecords);
                let request = self.fetch_request(Duration::ZERO, named);
                self.send(cx, to.clone(), Purpose::Fetch, request);
                return;
            }
        }
    }
}

impl Raft {
    /// True for a voter that is neither replacing its log nor shutting down.
    pub(crate) fn can_start_election(&self) -> bool {
        self.can_be_elected() && self.installing.is_none() && self.shutdown_deadline.is_none()
    }

    /// A fetch under this replica's id (`named`), or an anonymous one, which the leader does not count as an
    /// acknowledgement.
    pub(crate) fn fetch_request(&self, max_wait: Duration, named: bool) -> PeerRequest {
        self.fetch_request_at(self.log.end(), max_wait, named)
    }

    /// Like `fetch_request`, but from another offset than the end of the log.
    pub(crate) fn fetch_request_at(
        &self,
        from: OffsetAndEpoch,
        max_wait: Duration,
        named: bool,
    ) -> PeerRequest {
        // Records that are not synced yet must not count as acknowledged.
        let synced = self.log.persisted() == self.log.end().offset;
        let named = named && (synced || mutated!(self, ClaimsUnsyncedRecords));
        let (replica_id, directory) = self.fetch_identity(named);
        let partition = FetchPartition {
            partition: 0,
            current_leader_epoch: self.epoch,
            fetch_offset: from.offset,
            last_fetched_epoch: from.epoch,
            log_start_offset: self.log.start(),
            partition_max_bytes: 0,
            replica_directory_id: directory,
            // Otherwise the leader takes this replica for a broker that must be restarted (`fetch.rs`).
            high_watermark: self
                .high_watermark
                .filter(|_| !self.was_recovered_since(from.epoch))
                .unwrap_or(-1),
            unknown_tags: self.add_catching_up(self.pass_for_fetch(replica_id.is_some())),
        };
        PeerRequest::Fetch(FetchRequest {
            cluster_id: Some(self.config.cluster_id.as_str().into()),
            replica_state: ReplicaState {
                replica_id: NodeId::or_minus_one(replica_id),
                ..Default::default()
            },
            max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 0,
            max_bytes: i32::try_from(self.config.fetch_max_bytes).unwrap_or(i32::MAX),
            topics: vec![FetchTopic {
                topic_id: Uuid::METADATA_TOPIC,
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        })
    }

    pub(crate) fn fetch_identity(&self, named: bool) -> (Option<NodeId>, Uuid) {
        if named && self.epoch >= self.promised_epoch() {
            (Some(self.config.node_id), self.config.directory_id)
        } else {
            (None, Uuid::ZERO)
        }
    }

    /// When the outstanding fetch becomes a reason to suspect the leader.
    fn fetch_overdue_at(&self) -> Option<Time> {
        if !self.can_suspect_leader() {
            return None;
        }
        let (_, fetch) = self.peers.outstanding(Purpose::Fetch)?;
        // The leader answered all followers' parked fetches at the same moment, so their next fetches are equally old.
        let turn = fetch.to.node.map_or(Duration::ZERO, |leader| self.election_stagger(leader));
        Some((fetch.silent_since + self.patience(OVERDUE) + turn).max(self.no_suspicion_until))
    }

    /// How long a fetch may take. In a large cluster, the leader can be busy for a second with one failed broker. Its successor
    /// would have to begin again, and no leader would ever finish.
    fn patience(&self, usual: Duration) -> Duration {
        let partitions = u32::try_from(self.partition_count).unwrap_or(u32::MAX);
        let longest = self.config.fetch_timeout * 3 / 4;
        usual.max((usual + STEP_PER_PARTITION * partitions).min(longest))
    }

    /// Whether the leader has responded to this follower and is not suspected.
    pub(crate) fn has_live_leader(&self, state: &Follower, now: Time) -> bool {
        let fetch = self.peers.outstanding(Purpose::Fetch);
        let late = fetch.is_some_and(|(_, fetch)| fetch.silent_since + self.patience(LATE) <= now);
        state.has_fetched && !(self.config.fast_failover && (late || state.suspect_at.is_some()))
    }

    /// Without a leader, the voters start their pre-votes one after the other, in the order of their ids, so that they
    /// do not split the votes.
    pub(crate) fn election_stagger(&self, leader: NodeId) -> Duration {
        let me = self.config.node_id;
        let rank = self.voters().iter().filter(|v| v.key.id != leader && v.key.id < me).count();
        self.stagger_interval() * u32::try_from(rank).unwrap_or(u32::MAX)
    }

    pub(crate) fn stagger_interval(&self) -> Duration {
        self.config.retry_backoff.max(Duration::from_millis(10))
    }

    /// Fast suspicion needs pre-votes that all voters understand: a real vote would disturb the leader.
    pub(crate) fn can_suspect_leader(&self) -> bool {
        self.config.fast_failover && self.no_pre_vote.is_empty() && self.can_start_election()
    }

    pub(crate) fn follower_timeout(&self, state: &Follower) -> Option<(Time, &'static str)> {
        if self.installing.is_some() {
            return None;
        }
        let lost = (state.fetch_deadline, "the fetch timeout is over");
        let may_stand = self.can_start_election();
        let suspect =
            state.suspect_at.filter(|_| may_stand).map(|at| (at, "ask whether the leader is gone"));
        let overdue = self.fetch_overdue_at().map(|at| (at, "check that the leader has responded"));
        let lost = (may_stand || !self.can_be_elected()).then_some(lost);
        [lost, suspect, overdue].into_iter().flatten().min()
    }
}

impl AsFollower<'_> {
    /// This comes before any event. If this process was frozen, the messages that waited for it may be very old.
    pub(crate) fn note_timeout(&mut self, now: Time) {
        let is_fetching = self.installing.is_none();
        if let Some(state) = self.state_mut() {
            state.was_away |= is_fetching && state.fetch_deadline <= now;
        }
    }

    pub(crate) fn poll_follower(&mut self, cx: &mut Cx) {
        self.poll_resignation(cx);
        self.report_uncounted(cx);
        let now = cx.now.time;
        let overdue = self.fetch_overdue_at().is_some_and(|at| at <= now);
        let held =
            self.peers.outstanding(Purpose::Fetch).map(|(_, fetch)| now.since(fetch.silent_since));
        let may_stand = self.can_start_election();
        let is_voter = self.can_be_elected();
        let RoleState::Follower(state) = &self.role else {
            return;
        };
        let suspected = state.suspect_at.is_some_and(|at| at <= now);
        let lost = state.fetch_deadline <= now;
        let (leader, resigned) = (state.leader, state.leader_resigned);
        let fetch_deadline = state.fetch_deadline;
        let silent = state.last_fetch.map_or(self.config.fetch_timeout, |at| now.since(at));
        if lost && (may_stand || !is_voter) && self.installing.is_none() {
            // This replica leaves its leader below. It may have been too slow itself to notice a failure.
            self.was_out_of_reach(Some(leader));
        }
        let RoleState::Follower(state) = &self.role else { return };
        if may_stand && suspected && resigned && state.start_election_at_once {
            self.report_election(cx, ElectionReason::LeaderResigned(leader));
            self.become_candidate(cx);
            return self.poll(cx);
        }
        if may_stand && (suspected || lost || overdue) {
            let reason = if resigned {
                ElectionReason::LeaderResigned(leader)
            } else if suspected {
                ElectionReason::ConnectionLost(leader)
            } else if let Some(waits) = held.filter(|_| overdue) {
                ElectionReason::FetchOverdue(leader, waits)
            } else {
                ElectionReason::LeaderSilent(leader, silent)
            };
            let lost_at = (!lost && !resigned).then_some(fetch_deadline);
            self.suspect_leader(cx, leader, reason, lost_at);
            return self.poll(cx);
        }
        if !is_voter && lost && self.installing.is_none() {
            // An observer cannot start an election, so it looks for the leader elsewhere.
            let epoch = self.epoch;
            self.become_unattached(cx, epoch, None);
            return self.poll(cx);
        }
        if resigned || self.installing.is_some() || self.log.persisted() < self.log.end().offset {
            return;
        }
        let Some(to) = self.address_to_call(leader) else {
            return;
        };
        self.call_leader_at(cx, &to);
        let RoleState::Follower(state) = &self.role else { return };
        let (download, doubtful) = (state.download, state.suspect_at.is_some());
        if !self.peers.is_ready(&to, now) || self.poll_membership(cx, &to) {
            return;
        }
        match download {
            Some(download) => {
                let request = self.snapshot_request(download);
                self.send(cx, to, Purpose::FetchSnapshot, request);
            }
            None => {
                if self.state_mut().is_some_and(|it| std::mem::take(&mut it.was_away)) {
                    self.was_out_of_reach(to.node);
                }
                if self.compare_logs(cx, &to) || self.request_voters(cx, &to) {
                    return;
                }
                // A suspected leader does not have to wait for new records: any response shows that it is alive.
                let wait = if doubtful { Duration::ZERO } else { MAX_WAIT };
                let request = self.fetch_request(wait, self.may_fetch_as_voter());
                self.send(cx, to, Purpose::Fetch, request);
            }
        }
    }

    /// The leader's process is probably gone: ask the other voters soon.
    pub(crate) fn peer_down(&mut self, cx: &mut Cx, node: NodeId) {
        self.was_out_of_reach(Some(node));
        self.node_refused(Some(node));
        if !self.can_suspect_leader() {
            return;
        }
        let pause = self.election_stagger(node) + self.jitter(self.stagger_interval() / 2);
        let at = (cx.now.time + pause).max(self.no_suspicion_until);
        if let Some(state) = self.state_mut()
            && state.leader == node
        {
            state.suspect_at = Some(state.suspect_at.map_or(at, |old| old.min(at)));
        }
    }

    pub(crate) fn handle_fetch_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let response = match result {
            Ok(PeerResponse::Fetch(response)) if response.error_code == 0 => response,
            Err(RpcFailure::Disconnected | RpcFailure::Refused | RpcFailure::Unreachable) => {
                self.peers_mut().failed(&call.to, cx.now.time);
                if let Some(node) = call.to.node {
                    self.peer_down(cx, node);
                }
                return;
            }
            other => return self.handle_failed_call(cx, call, &other),
        };
        let Some(partition) = only_partition(&response) else {
            return self.handle_failed_call(cx, call, &Ok(PeerResponse::Fetch(response)));
        };
        let leader = partition.current_leader.leader_id;
        let endpoints = self.endpoints_on_default_listener(
            response
                .node_endpoints
                .iter()
                .filter(|e| e.node_id == leader)
                .filter_map(|e| Some((e.host.as_str(), u16::try_from(e.port).ok()?))),
        );
        let (leader, epoch) = (NodeId::known(leader), partition.current_leader.leader_epoch);
        self.leave_if_not_leader(cx, call, leader, epoch);
        if self.maybe_transition(cx, epoch, leader, endpoints) {
            return;
        }
        if partition.error_code != 0 {
            return self.handle_error_code(cx, call, partition.error_code);
        }
        let Some(state) = self.state_mut() else {
            return self.peers_mut().failed(&call.to, cx.now.time);
        };
        if call.to.node != Some(state.leader) {
            return;
        }
        // It responded, so it is alive.
        state.suspect_at = None;
        let leader = state.leader;
        self.leader_leads(call.sent);
        let epoch = self.epoch;
        if self.passes_mut().lacks_echo(&partition.unknown_tags)
            && !mutated!(self, TrustsReturnedLeader | TrustsOldLoneVoter)
        {
            // The leader's name may lead to another quorum now, without a failed call in between.
            return self.forget_comparison(cx);
        }
        self.passes_mut().note_recognized(leader, epoch, &partition.unknown_tags);
        self.note_needed_pass(cx, &partition.unknown_tags);
        if self.waits_for_leaders_call(cx) {
            return self.peers_mut().failed(&call.to, cx.now.time);
        }
        match self.apply_fetch_response(cx, partition) {
            Ok(is_followed) => {
                if is_followed {
                    self.note_successful_fetch(cx, partition.high_watermark);
                }
                self.peers_mut().succeeded(&call.to);
            }
            // The fetch timeout keeps running: no follower can use a leader whose responses are always invalid, for
            // example one that has lost data.
            Err(why) => {
                self.handle_bad_response(cx, call, &why);
                self.leave_refused_leader(cx);
                // Its disk may have been replaced. It must show that it has the same log before this replica accepts
                // anything else from it.
                self.was_out_of_reach(call.to.node);
            }
        }
    }

    /// The supposed leader names another leader for the same epoch. So this replica has wrong information, for example from a
    /// hostile process. It would report the wrong leader to brokers for the rest of the epoch.
    fn leave_if_not_leader(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        named: Option<NodeId>,
        epoch: Epoch,
    ) {
        let supposed = match &self.role {
            RoleState::Follower(state) => Some(state.leader),
            // A voter that may not vote yet sends no pre-vote, whose response would correct it.
            RoleState::Unattached(_) => self.epoch_leader,
            _ => None,
        };
        if let Some(supposed) = supposed
            && call.to.node == Some(supposed)
            && epoch == self.epoch
            && named.is_some_and(|named| named != supposed)
        {
            self.leave_leader(cx);
        }
    }

    fn note_successful_fetch(&mut self, cx: &Cx, leader_high_watermark: Offset) {
        let fetch_deadline = cx.now.time + self.config.fetch_timeout;
        let Some(state) = self.state_mut() else {
            return;
        };
        state.fetch_deadline = fetch_deadline;
        state.has_fetched = true;
        state.last_fetch = Some(cx.now.time);
        if leader_high_watermark >= 0 {
            state.leader_high_watermark = Some(leader_high_watermark);
        }
    }

    /// Applies a response without an error code, or returns why it is invalid. False if it is not known yet whether the
    /// leader can be followed.
    fn apply_fetch_response(
        &mut self,
        cx: &mut Cx,
        partition: &PartitionData,
    ) -> Result<bool, String> {
        self.check_offered_snapshot(cx, partition)?;
        if !self.compare_fetched(cx, partition)? || self.doubts_first_records(partition) {
            return Ok(false);
        }
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        if diverging.epoch >= 0 || diverging.end_offset >= 0 {
            let at = OffsetAndEpoch { offset: diverging.end_offset, epoch: diverging.epoch };
            return self.truncate_to_divergence(cx, at, partition.log_start_offset).map(|()| true);
        }
        if snapshot.epoch >= 0 || snapshot.end_offset >= 0 {
            let id = OffsetAndEpoch { offset: snapshot.end_offset, epoch: snapshot.epoch };
            let known = self.committed_floor();
            if id.offset <= 0 || id.epoch < 0 || id.epoch > self.epoch || id.offset < known {
                return Err(format!(
                    "the leader offers snapshot {id}, which does not fit this node: high watermark {known}, epoch {}",
                    self.epoch
                ));
            }
            self.begin_download(cx, id);
            return Ok(true);
        }
        let records = partition.records.clone().unwrap_or_default();
        let ok = self.append_fetched(cx, records);
        if let Some(state) = self.state_mut() {
            state.log_matches_leader |= ok.is_ok();
        }
        let reached =
            self.log.round_down_to_batch(partition.high_watermark.min(self.log.end().offset));
        // A leader that has not committed in its epoch reports -1. A later leader may know less than its predecessor
        // reported.
        if reached >= 0 && self.high_watermark.is_none_or(|hw| reached > hw) {
            self.commit(cx, reached);
        }
        self.note_acknowledged(&partition.unknown_tags);
        ok.map(|()| true)
    }

    fn truncate_to_divergence(
        &mut self,
        cx: &mut Cx,
        remote: OffsetAndEpoch,
        leader_start: Offset,
    ) -> Result<(), String> {
        if remote.offset < 0 || remote.epoch < 0 {
            return Err(format!("it names {remote} as the point where the logs diverge"));
        }
        let mut point = self.log.truncation_point(remote);
        if remote.offset == leader_start {
            // The leader cannot see before the start of its log. The epoch may have ended earlier there.
            point = self.log.round_down_to_batch(point);
        }
        // Everything before the start of this log is committed.
        let agrees_until = if remote.offset < self.log.start() { remote.offset } else { point };
        if agrees_until < self.committed_floor() {
            // Committed records are never truncated: a leader that requires it has lost data.
            return Err(self.refuse_after_all(cx, agrees_until));
        } else if point >= self.log.end().offset {
            let end = self.log.end();
            return Err(format!(
                "it names {remote} as the point where the logs diverge, and this log ends at {end}. If only this node was restored or \
                 recovered, and the leader is right, run `quorate quorum replace-controller` on this node"
            ));
        }
        if self.log.round_down_to_batch(point) != point {
            return Err(format!(
                "the leader's log diverges from this node's log at {remote}, inside a batch"
            ));
        }
        self.truncate(cx, point);
        Ok(())
    }

    /// Appends the batches that continue the log, and stops at the first one that does not.
    fn append_fetched(&mut self, cx: &mut Cx, records: Bytes) -> Result<(), String> {
        for (whole, batch) in batches(records).enumerate() {
            let batch = match batch {
                Ok(batch) => batch,
                // The last batch of a response may be incomplete; the next fetch returns it whole. The first one is
                // always complete.
                Err(_) if whole > 0 => break,
                Err(error) => return Err(format!("its first batch cannot be read: {error}")),
            };
            let epoch = batch.header.partition_leader_epoch;
            let end = self.log.end();
            if batch.last_offset() < end.offset {
                continue;
            }
            let follows = batch.base_offset() == end.offset
                && epoch >= end.epoch
                && epoch <= self.epoch
                && batch.verify().is_ok();
            if !follows {
                return Err(format!(
                    "its batch at offset {} epoch {epoch} does not follow the log's end at {end} in \
                     epoch {}, or is damaged",
                    batch.base_offset(),
                    self.epoch
                ));
            }
            let mut controls: Vec<(Offset, ControlRecord)> = Vec::new();
            if batch.is_control() {
                match control_records(&batch) {
                    Ok(records) => controls = records,
                    Err(error) => {
                        return Err(format!("its control batch cannot be read: {error}"));
                    }
                }
            }
            for (offset, record) in &controls {
                self.apply_control(*offset, record);
            }
            let appended = LogBatch {
                base_offset: batch.base_offset(),
                end_offset: batch.last_offset() + 1,
                epoch,
                append_time_ms: batch.header.max_timestamp,
                is_control: batch.is_control(),
                bytes: batch.bytes.clone(),
            };
            self.append(cx, appended);
            if epoch == self.epoch
                && let Some(leader) = self.epoch_leader
            {
                self.compare_clocks(cx, leader, batch.header.max_timestamp);
            }
        }
        Ok(())
    }
}

pub(crate) fn only_partition(response: &FetchResponse) -> Option<&PartitionData> {
    match response.responses.as_slice() {
        [topic] if topic.topic_id == Uuid::METADATA_TOPIC || topic.topic == TOPIC => {
            match topic.partitions.as_slice() {
                [partition] if partition.partition_index == 0 => Some(partition),
                _ => None,
            }
        }
        _ => None,
    }
}
