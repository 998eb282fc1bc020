//! A leader's handling of Fetch (KIP-595, KIP-630) from voters and observers.

use crate::handler::AsLeader;
use crate::log_view::FetchPosition;
use crate::pass::Pass;
use crate::raft::{Cx, Raft};
use crate::responses::{NamedLeader, TOPIC, respond};
use crate::uncounted::{lacks_pass, voter_without_pass};
use crate::voter_set::known_directory;
use crate::{Action, LogRead, RequestId};
use quorate_base::{NodeId, Offset, OffsetAndEpoch, ReplicaKey, Time, Uuid};
use quorate_protocol::messages::fetch_request::FetchPartition;
use quorate_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    SnapshotId,
};
use quorate_protocol::messages::{FetchRequest, FetchResponse};
use quorate_protocol::own_tags::CATCHING_UP;
use quorate_protocol::{AnyResponse, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// No response is larger than this, whatever the request allows: Kafka's largest batch.
const MAX_BYTES: i32 = 8 * 1024 * 1024;
/// No fetch is parked for longer than this, whatever the request allows.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// A deposed leader resigns before the others have held this many elections.
const MISSED_ELECTIONS_MAX: i32 = 100;

/// A fetch that waits for new records or a new high watermark.
#[derive(Clone, Debug)]
pub(crate) struct ParkedFetch {
    asked: FetchParams,
    deadline: Time,
}

impl ParkedFetch {
    /// The replica that fetches, if the request names one.
    pub fn replica(&self) -> Option<ReplicaKey> {
        self.asked.replica
    }

    /// The pass that the fetch shows.
    pub fn pass(&self) -> Option<Pass> {
        self.asked.pass
    }
}

/// The parked fetches, also by deadline: every event needs the earliest one, and there may be thousands.
#[derive(Clone, Debug, Default)]
pub(crate) struct ParkedFetches {
    by_token: BTreeMap<RequestId, ParkedFetch>,
    by_deadline: BTreeSet<(Time, RequestId)>,
}

impl ParkedFetches {
    fn insert(&mut self, token: RequestId, fetch: ParkedFetch) {
        self.remove(token);
        self.by_deadline.insert((fetch.deadline, token));
        self.by_token.insert(token, fetch);
    }

    fn remove(&mut self, token: RequestId) -> Option<ParkedFetch> {
        let fetch = self.by_token.remove(&token)?;
        self.by_deadline.remove(&(fetch.deadline, token));
        Some(fetch)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&RequestId, &ParkedFetch)> {
        self.by_token.iter()
    }

    pub fn values(&self) -> impl Iterator<Item = &ParkedFetch> {
        self.by_token.values()
    }

    /// The earliest deadline.
    pub fn next_deadline(&self) -> Option<Time> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    /// The fetches whose deadline has passed, in the order in which they arrived.
    fn overdue(&self, now: Time) -> Vec<RequestId> {
        let overdue = self.by_deadline.iter().take_while(|(deadline, _)| *deadline <= now);
        let mut tokens: Vec<RequestId> = overdue.map(|(_, token)| *token).collect();
        tokens.sort_unstable();
        tokens
    }
}

/// The fields of a fetch request that matter here.
#[derive(Clone, Debug)]
struct FetchParams {
    listener: String,
    version: i16,
    replica: Option<ReplicaKey>,
    pass: Option<Pass>,
    /// A voter without a pass asks whether it needs one.
    without_pass: Option<NodeId>,
    /// An observer says that it would not vote yet.
    is_catching_up: bool,
    epoch: i32,
    offset: Offset,
    last_epoch: i32,
    high_watermark: Offset,
    max_bytes: i32,
}

enum Decision {
    Refuse(ErrorCode),
    Snapshot(OffsetAndEpoch),
    Diverging(OffsetAndEpoch),
    Records,
    Nothing,
}

impl AsLeader<'_> {
    pub(crate) fn handle_fetch(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        listener: String,
        version: i16,
        request: FetchRequest,
    ) {
        let whole = |error: ErrorCode| {
            AnyResponse::Fetch(FetchResponse { error_code: error.code(), ..Default::default() })
        };
        let id = NodeId::known(request.fetching_replica().0);
        if !self.is_our_cluster(request.cluster_id.as_ref()) {
            self.report_other_cluster(cx, id, request.cluster_id.as_ref());
            return respond(cx, token, whole(ErrorCode::InconsistentClusterId));
        }
        // Below version 13, topics have names instead of ids. Kafka's raft layer rejects those versions too.
        let Some(partition) = only_partition(&request) else {
            return respond(cx, token, whole(ErrorCode::InvalidRequest));
        };
        let directory_id = known_directory(partition.replica_directory_id);
        let requested = FetchParams {
            listener,
            version,
            replica: id.map(|id| ReplicaKey { id, directory_id }),
            pass: Pass::read(&partition.unknown_tags),
            without_pass: voter_without_pass(&partition.unknown_tags)
                .filter(|id| self.passes.is_offered(*id)),
            is_catching_up: partition.unknown_tags.iter().any(|(tag, _)| tag == CATCHING_UP),
            epoch: partition.current_leader_epoch,
            offset: partition.fetch_offset,
            last_epoch: partition.last_fetched_epoch,
            high_watermark: partition.high_watermark,
            max_bytes: request.max_bytes.clamp(0, MAX_BYTES),
        };
        let malformed = request.max_wait_ms < 0
            || requested.offset < 0
            || requested.last_epoch < 0
            || requested.epoch < 0
            || requested.last_epoch > requested.epoch;
        if malformed {
            return self.respond_to_fetch(
                cx,
                token,
                &requested,
                Decision::Refuse(ErrorCode::InvalidRequest),
            );
        }
        let mut decision = self.decide_fetch(&requested);
        if let Some(replica) = requested.replica {
            self.report_other_attempt(cx, replica, &requested);
            if !matches!(decision, Decision::Refuse(_)) {
                self.note_use(cx);
            }
            if requested.without_pass == Some(replica.id) {
                self.note_wanted_pass(cx, replica);
            }
            match decision {
                Decision::Snapshot(_) if self.has_run_through_recovery(replica, &requested) => {
                    self.ask_for_restart(cx, replica.id);
                    // Kafka exits rather than truncate below its high watermark. After an error, it would keep leading its
                    // partitions by its old metadata.
                    let (offset, epoch) = (requested.high_watermark - 1, requested.last_epoch);
                    decision = Decision::Diverging(OffsetAndEpoch { offset, epoch });
                }
                Decision::Records | Decision::Nothing => {
                    self.note_fetch(
                        cx,
                        replica,
                        requested.pass,
                        requested.offset,
                        requested.is_catching_up,
                    );
                    // That may have moved the high watermark, or ended this leader's term.
                    decision = self.decide_fetch(&requested);
                }
                Decision::Snapshot(_) | Decision::Diverging(_) => {
                    self.note_contact(cx, replica, requested.pass);
                    if self.voters().contains(replica)
                        && self.is_proven(cx, replica, requested.pass)
                    {
                        self.note_position(cx, replica.id, requested.offset, false);
                    }
                }
                Decision::Refuse(_) => {}
            }
        }
        let known = self.high_watermark_for_responses().unwrap_or(-1);
        let wait = request.max_wait_ms > 0 && requested.high_watermark >= known;
        let wait = wait && !self.awaits_next_fetch(requested.replica);
        if wait && matches!(decision, Decision::Nothing) {
            let wait = Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
            let deadline = cx.now.time + wait.min(MAX_WAIT);
            if let Some(replica) = requested.replica {
                self.note_waiting_fetch(cx, replica);
            }
            self.parked_mut().insert(token, ParkedFetch { asked: requested, deadline });
        } else {
            self.respond_to_fetch(cx, token, &requested, decision);
        }
    }

    /// A leader sends records before it has synced them, except for the one that adds a second voter. After a power cut it
    /// would lead alone again, and reject that voter as unknown indefinitely.
    pub(crate) fn end_for_fetches(&self) -> Offset {
        let synced = self.log.persisted();
        let is_growing = self.voters().len() > 1 && self.voters_at(synced).len() == 1;
        if is_growing { synced } else { self.log.end().offset }
    }

    /// Whether this node has been running since before `recover` or `restore`, and may know lost topics. With a snapshot, Kafka's
    /// broker would delete their data. After a restart it only sets that aside, and has no high watermark at first. Brokers before
    /// 4.1 never send theirs, which reads as the highest offset. Kafka's voter may be a broker too. Quorate's voter, which shows or
    /// wants a pass, compares the logs itself.
    fn has_run_through_recovery(&self, replica: ReplicaKey, requested: &FetchParams) -> bool {
        let is_quorate = requested.pass.is_some() || requested.without_pass.is_some();
        (1..Offset::MAX).contains(&requested.high_watermark)
            && !(is_quorate && self.voters().contains(replica))
            && self.has_forgotten_recovery_since(requested.last_epoch)
    }

    /// A broker that has followed another attempt to recover or restore this quorum waits for ever, and does not say why.
    fn report_other_attempt(&mut self, cx: &mut Cx, replica: ReplicaKey, requested: &FetchParams) {
        let (offset, epoch) = (requested.offset, requested.last_epoch);
        let is_far_ahead = epoch > self.epoch.saturating_add(MISSED_ELECTIONS_MAX)
            || self.was_restored_since(OffsetAndEpoch { offset, epoch });
        if is_far_ahead && self.is_leader() && !self.voters().contains(replica) {
            let why = format!(
                "node {} cannot follow this quorum: its log ends at offset {offset} in epoch {epoch}, far after this one. It has \
                 probably followed another recovery or restore. If this quorum is the right one, stop that node. A broker can lose records if it \
                 only gets this quorum's metadata: follow \"Brokers have run with the wrong quorum\" in docs/guide/recover.md. For a \
                 controller, run `quorate quorum replace-controller`",
                replica.id
            );
            self.warn_once_a_minute(cx, replica.id, why);
        }
    }

    fn ask_for_restart(&mut self, cx: &mut Cx, id: NodeId) {
        let why = format!(
            "node {id} seems to have been running since before this quorum was recovered or restored. It gets no metadata, because \
             a running broker would delete the data of lost topics. Kafka exits now, with a message about truncation. Restart it"
        );
        self.warn_once_a_minute(cx, id, why);
    }

    fn decide_fetch(&self, requested: &FetchParams) -> Decision {
        if let Some(error) = self.leader_only(requested.replica, requested.epoch) {
            return Decision::Refuse(error);
        }
        let end = OffsetAndEpoch { offset: requested.offset, epoch: requested.last_epoch };
        match self.fetch_position(requested.replica, end) {
            FetchPosition::Snapshot(id) => Decision::Snapshot(id),
            FetchPosition::Diverging(at) => Decision::Diverging(at),
            FetchPosition::Valid if requested.offset < self.end_for_fetches() => Decision::Records,
            FetchPosition::Valid => Decision::Nothing,
        }
    }

    fn respond_to_fetch(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        requested: &FetchParams,
        decision: Decision,
    ) {
        let leader =
            self.leader_for_fetcher(requested.replica, requested.epoch, &requested.listener);
        let mut partition = PartitionData {
            partition_index: 0,
            high_watermark: self.high_watermark_for_responses().unwrap_or(-1),
            log_start_offset: self.log.start(),
            last_stable_offset: -1,
            // Empty, not null: some clients fail on null.
            records: Some(bytes::Bytes::new()),
            unknown_tags: self.passes.recognize(requested.replica.map(|it| it.id), requested.pass),
            ..Default::default()
        };
        if !partition.unknown_tags.is_empty() {
            // Only a Quorate voter shows a pass.
            self.add_acknowledged(&mut partition.unknown_tags);
        } else if let Some(voter) = requested.without_pass.and_then(|id| self.voters().get(id)) {
            partition.unknown_tags = lacks_pass(voter.key.id);
        }
        let mut read = None;
        match decision {
            Decision::Refuse(error) => {
                partition.error_code = error.code();
                partition.high_watermark = -1;
            }
            Decision::Snapshot(id) => {
                partition.snapshot_id =
                    SnapshotId { end_offset: id.offset, epoch: id.epoch, ..Default::default() };
            }
            Decision::Diverging(at) => {
                partition.diverging_epoch =
                    EpochEndOffset { epoch: at.epoch, end_offset: at.offset, ..Default::default() };
            }
            Decision::Records => {
                let (offset, max_bytes) = (requested.offset, requested.max_bytes.unsigned_abs());
                let batches = self.state_mut().map(|it| &it.large_batches);
                if let Some(extra) = batches.and_then(|it| it.time_for(offset, max_bytes as usize))
                    && let Some(voter) = requested.replica.filter(|it| self.voters().contains(*it))
                    && self.is_proven(cx, voter, requested.pass)
                {
                    self.allow_time_for_response(cx.now.time, voter.id, extra);
                }
                let is_for_voter = requested.replica.is_some_and(|it| {
                    self.voters().contains(it) && self.passes.allows(it.id, requested.pass)
                });
                let end = self.end_for_fetches();
                read = Some(LogRead { from: offset, max_bytes, end, is_for_voter });
            }
            Decision::Nothing => {}
        }
        if let Some(replica) = requested.replica {
            self.note_told_committed(replica, partition.high_watermark);
        }
        let response = response_with(partition, leader, requested.version);
        match read {
            Some(read) => cx.push(Action::RespondFetch { token, response, read }),
            None => respond(cx, token, AnyResponse::Fetch(response)),
        }
    }

    /// Decides again and responds in any case: no fetch is parked twice.
    pub(crate) fn wake(&mut self, cx: &mut Cx, tokens: Vec<RequestId>) {
        for token in tokens {
            if let Some(parked) = self.parked_mut().remove(token) {
                let decision = self.decide_fetch(&parked.asked);
                self.respond_to_fetch(cx, token, &parked.asked, decision);
            }
        }
    }

    /// Records were appended. Voters get them now, because commits depend on them. Observers wait until the records are
    /// committed, and so get records and high watermark in one response.
    pub(crate) fn wake_voters(&mut self, cx: &mut Cx) {
        self.wake_voters_below(cx, self.end_for_fetches());
    }

    /// Responds to the voters that wait at an offset before `end`.
    pub(crate) fn wake_voters_below(&mut self, cx: &mut Cx, end: Offset) {
        let voters = self.voters();
        let is_behind = |p: &ParkedFetch| {
            p.asked.offset < end && p.asked.replica.is_some_and(|key| voters.contains(key))
        };
        let tokens =
            self.parked.iter().filter(|(_, p)| is_behind(p)).map(|(token, _)| *token).collect();
        self.wake(cx, tokens);
    }

    pub(crate) fn wake_all(&mut self, cx: &mut Cx) {
        let tokens = self.parked.iter().map(|(token, _)| *token).collect();
        self.wake(cx, tokens);
    }

    pub(crate) fn respond_to_overdue_fetches(&mut self, cx: &mut Cx) {
        let tokens = self.parked.overdue(cx.now.time);
        self.wake(cx, tokens);
    }

    /// This replica has lost leadership: the waiting replicas have to look for the new leader.
    pub(crate) fn reject_parked_fetches(&mut self, cx: &mut Cx) {
        for (token, parked) in std::mem::take(self.parked_mut()).by_token {
            let refusal = Decision::Refuse(ErrorCode::NotLeaderOrFollower);
            self.respond_to_fetch(cx, token, &parked.asked, refusal);
        }
    }

    pub(crate) fn cancel(&mut self, token: RequestId) {
        self.parked_mut().remove(token);
        self.cancel_voter_change(token);
    }
}

impl Raft {
    /// What a leader with this log sends to a replica whose log has that end. `None` is an anonymous one.
    pub fn fetch_position(
        &self,
        replica: Option<ReplicaKey>,
        end: OffsetAndEpoch,
    ) -> FetchPosition {
        let as_kafka = self.log.validate_offset_and_epoch(end.offset, end.epoch);
        // A former voter that could compare would follow a recovery, which may have been a mistake.
        if self.was_recovered_since(end.epoch) {
            return as_kafka;
        }
        let is_voter = replica.is_some_and(|it| self.voters().contains(it));
        match self.log.validate_for_comparison(end.offset, end.epoch) {
            // Kafka's voter compares no logs by itself, and may be a broker too.
            FetchPosition::Diverging(at) if (1..end.offset).contains(&at.offset) => {
                FetchPosition::Diverging(at)
            }
            _ if is_voter => as_kafka,
            position => position,
        }
    }

    /// This leader's response without records and without a high watermark. It tells a replica only that the leader is alive.
    pub fn empty_fetch_response(&self, listener: &str, version: i16) -> FetchResponse {
        let partition = PartitionData {
            high_watermark: -1,
            log_start_offset: self.log.start(),
            records: Some(bytes::Bytes::new()),
            ..Default::default()
        };
        response_with(partition, self.leader_in(self.epoch, listener), version)
    }

    /// Whether this fetch names a voter: by its id, and by its directory if it has one. This proves nothing about the sender.
    pub fn names_voter(&self, request: &FetchRequest) -> bool {
        let id = request.fetching_replica();
        match only_partition(request).and_then(|it| known_directory(it.replica_directory_id)) {
            None => self.voters().get(id).is_some(),
            directory_id => self.voters().contains(ReplicaKey { id, directory_id }),
        }
    }

    /// The voter that has sent this fetch, as far as this leader can prove it (`pass.rs`). Any process can name a voter.
    pub fn fetching_voter(&self, request: &FetchRequest) -> Option<NodeId> {
        let (id, pass) =
            (request.fetching_replica(), Pass::read(&only_partition(request)?.unknown_tags));
        let is_voter = self.is_leader() && self.voters().get(id).is_some();
        (is_voter && self.passes.allows(id, pass)).then_some(id)
    }
}

fn response_with(mut partition: PartitionData, leader: NamedLeader, version: i16) -> FetchResponse {
    let node_id = NodeId::or_minus_one(leader.id);
    partition.current_leader =
        LeaderIdAndEpoch { leader_id: node_id, leader_epoch: leader.epoch, ..Default::default() };
    let endpoint =
        |(host, port)| NodeEndpoint { node_id, host, port: i32::from(port), ..Default::default() };
    let node_endpoints = Vec::from_iter(leader.endpoint.filter(|_| version >= 17).map(endpoint));
    let topic = FetchableTopicResponse {
        topic: TOPIC.into(),
        topic_id: Uuid::METADATA_TOPIC,
        partitions: vec![partition],
        ..Default::default()
    };
    FetchResponse { responses: vec![topic], node_endpoints, ..Default::default() }
}

fn only_partition(request: &FetchRequest) -> Option<&FetchPartition> {
    match request.topics.as_slice() {
        [topic] if topic.topic_id == Uuid::METADATA_TOPIC => match topic.partitions.as_slice() {
            [partition] if partition.partition == 0 => Some(partition),
            _ => None,
        },
        _ => None,
    }
}
