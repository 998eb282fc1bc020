//! Snapshots (KIP-630): served by a leader, fetched and installed by a follower.

use crate::handler::{AsFollower, AsLeader};
use crate::log_comparison::LeaderLog;
use crate::mutant::mutated;
use crate::pass::Pass;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::responses::{TOPIC, respond};
use crate::role::Download;
use crate::voter_set::known_directory;
use crate::{Action, PeerRequest, PeerResponse, RequestId, RpcFailure, SnapshotRead, VoterSet};
use quorate_base::{NodeId, OffsetAndEpoch, ReplicaKey, Time};
use quorate_protocol::messages::{
    FetchSnapshotRequest, FetchSnapshotResponse, fetch_snapshot_request as ask,
    fetch_snapshot_response as reply,
};
use quorate_protocol::{AnyResponse, ErrorCode};
use std::time::Duration;

/// The longest pause between two attempts to fetch a snapshot.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// The pause after a snapshot that could not be stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotPause {
    length: Duration,
    until: Time,
}

impl AsLeader<'_> {
    pub(crate) fn handle_fetch_snapshot(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        listener: &str,
        version: i16,
        request: &FetchSnapshotRequest,
    ) {
        let whole = |error: ErrorCode| {
            AnyResponse::FetchSnapshot(FetchSnapshotResponse {
                error_code: error.code(),
                ..Default::default()
            })
        };
        if !self.is_our_cluster(request.cluster_id.as_ref()) {
            return respond(cx, token, whole(ErrorCode::InconsistentClusterId));
        }
        let (topic, partition) = match request.topics.as_slice() {
            [topic] => match topic.partitions.as_slice() {
                [partition] => (topic, partition),
                _ => return respond(cx, token, whole(ErrorCode::InvalidRequest)),
            },
            _ => return respond(cx, token, whole(ErrorCode::InvalidRequest)),
        };
        let id = OffsetAndEpoch {
            offset: partition.snapshot_id.end_offset,
            epoch: partition.snapshot_id.epoch,
        };
        let directory_id = known_directory(partition.replica_directory_id);
        let replica = NodeId::known(request.replica_id).map(|id| ReplicaKey { id, directory_id });
        let error = if topic.name != TOPIC || partition.partition != 0 {
            Some(ErrorCode::UnknownTopicOrPartition)
        } else if let Some(error) = self.leader_only(replica, partition.current_leader_epoch) {
            Some(error)
        } else if !self.log.has_snapshot(id) {
            Some(ErrorCode::SnapshotNotFound)
        } else if partition.position < 0 {
            Some(ErrorCode::PositionOutOfRange)
        } else {
            None
        };
        if let Some(key) = replica.filter(|_| error.is_none()) {
            self.note_contact(cx, key, Pass::read(&partition.unknown_tags));
        }
        let leader = self.leader_for_fetcher(replica, partition.current_leader_epoch, listener);
        let node_endpoints =
            leader.endpoint.filter(|_| version >= 1).map(|(host, port)| reply::NodeEndpoint {
                node_id: NodeId::or_minus_one(leader.id),
                host,
                port,
                ..Default::default()
            });
        let answer = reply::PartitionSnapshot {
            index: partition.partition,
            error_code: error.unwrap_or(ErrorCode::None).code(),
            snapshot_id: reply::SnapshotId {
                end_offset: id.offset,
                epoch: id.epoch,
                ..Default::default()
            },
            current_leader: reply::LeaderIdAndEpoch {
                leader_id: NodeId::or_minus_one(leader.id),
                leader_epoch: leader.epoch,
                ..Default::default()
            },
            position: partition.position,
            unknown_tags: error.map_or_else(|| self.list_for_snapshot(), |_| Default::default()),
            ..Default::default()
        };
        let response = FetchSnapshotResponse {
            topics: vec![reply::TopicSnapshot {
                name: topic.name.clone(),
                partitions: vec![answer],
                ..Default::default()
            }],
            node_endpoints: node_endpoints.into_iter().collect(),
            ..Default::default()
        };
        if error.is_some() {
            return respond(cx, token, AnyResponse::FetchSnapshot(response));
        }
        let read = SnapshotRead {
            id,
            position: partition.position.unsigned_abs(),
            max_bytes: request.max_bytes.max(0).unsigned_abs().min(8 * 1024 * 1024),
        };
        cx.push(Action::RespondSnapshotChunk { token, response, read });
    }
}

impl AsFollower<'_> {
    /// The leader offered a snapshot instead of records.
    pub(crate) fn begin_download(&mut self, cx: &Cx, id: OffsetAndEpoch) {
        if let Some(pause) = self.snapshot_pause
            && cx.now.time < pause.until
            && !mutated!(self, RepeatsSnapshotAtOnce)
        {
            // Keep fetching from the leader, so that it does not seem lost, and fetch the snapshot later.
            if let Some(to) = self.known_leader().and_then(|leader| self.leader_address(leader)) {
                let beat = cx.now.time + self.config.fetch_timeout / 4;
                self.peers_mut().pause(&to, pause.until.min(beat));
            }
            return;
        }
        if let Some(state) = self.state_mut() {
            state.download = Some(Download { id, position: 0, installing: false });
        }
    }

    pub(crate) fn handle_snapshot_chunk(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        assert_eq!(call.purpose, Purpose::FetchSnapshot);
        let response = match result {
            Ok(PeerResponse::FetchSnapshot(response)) if response.error_code == 0 => response,
            other => return self.handle_failed_call(cx, call, &other),
        };
        let Some(chunk) = response.topics.first().and_then(|t| t.partitions.first()) else {
            return self.handle_bad_response(cx, call, "the response lacks the metadata partition");
        };
        let leader = chunk.current_leader.leader_id;
        let endpoints = self.endpoints_on_default_listener(
            response
                .node_endpoints
                .iter()
                .filter(|e| e.node_id == leader)
                .map(|e| (e.host.as_str(), e.port)),
        );
        let leader_epoch = chunk.current_leader.leader_epoch;
        // A response without a leader has the default epoch 0.
        if leader_epoch > 0
            && self.maybe_transition(cx, leader_epoch, NodeId::known(leader), endpoints)
        {
            return;
        }
        let fetch_deadline = cx.now.time + self.config.fetch_timeout;
        let Some(state) = self.state_mut() else {
            return;
        };
        let Some(download) = &mut state.download else {
            return;
        };
        let id = download.id;
        let gone = [ErrorCode::SnapshotNotFound, ErrorCode::PositionOutOfRange]
            .iter()
            .any(|e| e.code() == chunk.error_code);
        // A leader without that snapshot may also return a snapshot id that does not exist.
        let unnamed = chunk.error_code == 0
            && (chunk.snapshot_id.end_offset < 0 || chunk.snapshot_id.epoch < 0);
        if gone || unnamed {
            state.download = None;
            cx.push(Action::DiscardSnapshot { id });
            return self.peers_mut().failed(&call.to, cx.now.time);
        }
        let fits = chunk.error_code == 0
            && chunk.snapshot_id.end_offset == id.offset
            && chunk.snapshot_id.epoch == id.epoch
            && u64::try_from(chunk.position) == Ok(download.position);
        let size = u64::try_from(chunk.size).unwrap_or(0);
        let bytes = chunk.unaligned_records.clone();
        let position = download.position;
        let end = position + bytes.len() as u64;
        if !fits || download.installing || end > size || (bytes.is_empty() && end < size) {
            if chunk.error_code != 0 {
                return self.handle_error_code(cx, call, chunk.error_code);
            }
            let why = format!(
                "{} bytes at {} of {} of a snapshot do not match the request: {id} from {position}",
                bytes.len(),
                chunk.position,
                chunk.size
            );
            return self.handle_bad_response(cx, call, &why);
        }
        state.fetch_deadline = fetch_deadline;
        state.suspect_at = None;
        download.position = end;
        download.installing = end == size;
        self.peers_mut().succeeded(&call.to);
        cx.push(Action::WriteSnapshotChunk { id, position, bytes });
        if end == size {
            self.save_voters_before_first_snapshot(cx);
            self.save_outdated_voters(cx);
            self.take_list_of_snapshot(cx, &chunk.unknown_tags);
            *self.installing_mut() = Some(id);
            cx.push(Action::InstallSnapshot { id });
        }
    }

    /// The downloaded snapshot has replaced the log on disk.
    fn continue_from_snapshot(
        &mut self,
        id: OffsetAndEpoch,
        voters: Option<VoterSet>,
        kraft_version: u16,
    ) {
        *self.installing_mut() = None;
        *self.snapshot_pause_mut() = None;
        self.log_mut().reset_to(id);
        self.history_mut().reset(id.offset, voters, kraft_version);
        self.static_lists_mut().reset();
        let epoch = self.epoch;
        let Some(state) = self.state_mut() else { return };
        if state.download.take().is_some() {
            // This log now is the leader's snapshot.
            state.leader_log = LeaderLog::Same;
            state.snapshot_offered = false;
            *self.compared_mut() = Some((state.leader, epoch));
        } else if let LeaderLog::AgreesUntil(until) = &mut state.leader_log {
            // The snapshot came from an earlier leader.
            *until = id.offset;
        }
    }

    /// The snapshot was damaged or could not be stored. Each pause is twice as long as the last one: on a full disk,
    /// each attempt transfers a whole snapshot from the leader.
    pub(crate) fn snapshot_rejected(&mut self, cx: &mut Cx, id: OffsetAndEpoch) {
        self.installing_mut().take_if(|it| *it == id);
        if let Some(state) = self.state_mut() {
            state.download.take_if(|it| it.id == id);
        }
        let length = self.snapshot_pause.map_or(self.config.retry_backoff, |last| last.length * 2);
        let length = length.min(LONGEST_PAUSE);
        *self.snapshot_pause_mut() = Some(SnapshotPause { length, until: cx.now.time + length });
    }
}

impl Raft {
    pub(crate) fn snapshot_request(&self, download: Download) -> PeerRequest {
        let (replica_id, directory) = self.fetch_identity(self.may_fetch_as_voter());
        let partition = ask::PartitionSnapshot {
            partition: 0,
            current_leader_epoch: self.epoch,
            snapshot_id: ask::SnapshotId {
                end_offset: download.id.offset,
                epoch: download.id.epoch,
                ..Default::default()
            },
            position: i64::try_from(download.position).unwrap_or(i64::MAX),
            replica_directory_id: directory,
            unknown_tags: self.passes.show(self.epoch_leader, self.epoch),
        };
        PeerRequest::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: Some(self.config.cluster_id.as_str().into()),
            replica_id: NodeId::or_minus_one(replica_id),
            max_bytes: i32::try_from(self.config.fetch_snapshot_max_bytes).unwrap_or(i32::MAX),
            topics: vec![ask::TopicSnapshot {
                name: TOPIC.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        })
    }

    pub(crate) fn snapshot_installed(
        &mut self,
        cx: &mut Cx,
        id: OffsetAndEpoch,
        voters: Option<VoterSet>,
        kraft_version: u16,
    ) {
        let known = self.high_watermark.unwrap_or(0);
        assert!(id.offset >= known, "a snapshot at {id} ends before the high watermark {known}");
        assert!(!self.is_leader(), "a leader does not install snapshots");
        self.as_follower().continue_from_snapshot(id, voters, kraft_version);
        if self.high_watermark.is_none_or(|hw| hw < id.offset) {
            self.high_watermark = Some(id.offset);
            cx.push(Action::HighWatermark { offset: id.offset });
        }
    }
}
