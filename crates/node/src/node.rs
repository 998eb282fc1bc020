use crate::action::{Action, LogLevel};
use crate::commit::{ReplayProgress, SnapshotSchedule};
use crate::config::{NodeConfig, Recovered};
use crate::event::{Event, RequestId};
use crate::first_fetch::FirstFetches;
use crate::forwarded_changes::ForwardedChanges;
use crate::lost_metadata::LostMetadata;
use crate::registration::Registration;
use crate::tail::{Copies, LogTail};
use quorate_base::{Epoch, NodeId, Now, Offset, OffsetAndEpoch, Time};
use quorate_controller::{
    Action as ControllerAction, Controller, Effect, Event as ControllerEvent, Handler, OwnLogin,
    ReadView, RequestContext, effect, handler,
};
use quorate_metadata::Image;
use quorate_protocol::batch::encode_data_batch;
use quorate_protocol::control::ControlRecord;
use quorate_protocol::{AnyRequest, AnyResponse, ControllerRequest, MetadataRecord, Writer};
use quorate_raft::{
    Action as RaftAction, Event as RaftEvent, LogBatch, PeerRequest, PeerResponse, Raft, Role,
    RpcFailure,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A controller without threads, disk and network.
pub struct Node {
    pub(crate) config: NodeConfig,
    pub(crate) raft: Raft,
    pub(crate) controller: Controller,
    pub(crate) tail: LogTail,
    pub(crate) applied: ReplayProgress,
    pub(crate) snapshots: SnapshotSchedule,
    pub(crate) high_watermark: Option<Offset>,
    /// All records are applied that were committed when the node first learned a high watermark.
    pub(crate) has_caught_up: bool,
    /// Set while raft leads; `active` once the controller handles requests.
    pub(crate) leading: Option<LeadershipState>,
    /// Set if this node must stop, with the reason. After that it makes no more decisions.
    pub(crate) fatal: Option<String>,
    pub(crate) registration: Registration,
    pub(crate) forwarded: ForwardedChanges,
    pub(crate) first_fetches: FirstFetches,
    /// The brokers that have shown this leader metadata which the quorum has lost.
    pub(crate) lost_metadata: BTreeMap<NodeId, LostMetadata>,
    /// The logins with which other voters fetched from this node, which may differ from this node's own, and their addresses.
    pub(crate) voter_users: Arc<BTreeMap<NodeId, (OwnLogin, std::net::IpAddr)>>,
    /// When a user of `quorate.controller.principals` last fetched with each id.
    pub(crate) controller_fetches: BTreeMap<NodeId, Time>,
    /// When this node last warned that it has denied an election.
    pub(crate) warned_of_denial: Option<Time>,
    from_raft: VecDeque<RaftAction>,
    pub(crate) from_controller: VecDeque<ControllerAction>,
    /// What was published last, with the end of the applied records.
    pub(crate) published: Option<(ReadView, Offset)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LeadershipState {
    pub epoch: Epoch,
    pub start_offset: Offset,
    pub active: bool,
}

/// A node's role and progress, for logs, metrics and health checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// The role, as in Kafka's `current-state`.
    pub role: &'static str,
    /// The current epoch.
    pub epoch: Epoch,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// True if this node handles the controller's requests.
    pub active: bool,
    /// All records below are committed, if known.
    pub high_watermark: Option<Offset>,
    /// All records below are in the committed image.
    pub applied: Offset,
    /// One past the last record of the local log.
    pub log_end: Offset,
}

impl Node {
    /// Creates a node from the state on disk. The only voter of a quorum leads once its first batch is synced.
    pub fn new(config: NodeConfig, recovered: Recovered, now: Now, out: &mut Vec<Action>) -> Node {
        let mut raft_actions = Vec::new();
        let log_end = recovered.raft.log.end.offset;
        let raft = Raft::new(config.raft.clone(), recovered.raft, now, &mut raft_actions);
        let controller = Controller::new(config.controller.clone(), config.raft.seed);
        let mut node = Node {
            tail: LogTail::new(log_end, config.tail_max_bytes),
            applied: ReplayProgress {
                end: 0,
                epoch: 0,
                timestamp_ms: 0,
                read: None,
                reading: None,
                in_vain: 0,
                more: false,
            },
            snapshots: SnapshotSchedule {
                last: recovered.image_id,
                at: now.time,
                bytes: 0,
                burst_until: None,
                writing: false,
                rejected: None,
            },
            high_watermark: None,
            has_caught_up: false,
            leading: None,
            fatal: None,
            registration: Registration::default(),
            forwarded: ForwardedChanges::default(),
            first_fetches: FirstFetches::default(),
            lost_metadata: BTreeMap::new(),
            voter_users: Arc::default(),
            controller_fetches: BTreeMap::new(),
            warned_of_denial: None,
            from_raft: raft_actions.into(),
            from_controller: VecDeque::new(),
            published: None,
            config,
            raft,
            controller,
        };
        node.load(now, recovered.image, recovered.image_id, recovered.image_timestamp_ms);
        node.run_until_idle(now, out);
        node
    }

    /// Handles one event and appends the resulting actions, in order.
    pub fn step(&mut self, now: Now, event: Event, out: &mut Vec<Action>) {
        if self.fatal.is_some() {
            return;
        }
        match event {
            Event::Request { token, context, request } => {
                self.on_request(now, token, context, request)
            }
            Event::Withdrawn { token } => {
                self.step_controller(now, ControllerEvent::Withdrawn { token })
            }
            Event::Cancelled { token } => {
                self.forget_forwarded_change(token);
                self.first_fetches.cancel(token);
                self.step_controller(now, ControllerEvent::Cancelled { token });
                self.step_raft(
                    now,
                    RaftEvent::RequestCancelled { token: quorate_raft::RequestId(token) },
                );
            }
            Event::PeerAnswered { rpc, result } => {
                if !self.is_registration_response(now, rpc) {
                    self.on_peer_response(now, rpc, result);
                }
            }
            Event::ElectionStateSaved { took } => {
                self.step_raft(now, RaftEvent::ElectionStateSaved { took })
            }
            Event::ResponseArriving { rpc } => {
                self.step_raft(now, RaftEvent::ResponseArriving { rpc: quorate_raft::RpcId(rpc) })
            }
            Event::PeerDown { node } => self.step_raft(now, RaftEvent::PeerDown { node }),
            Event::BrokerProcessDead { broker, epoch, silent_since } => {
                let event = ControllerEvent::BrokerProcessDead { broker, epoch, silent_since };
                self.step_controller(now, event);
            }
            Event::Persisted { end } => self.step_raft(now, RaftEvent::Persisted { end }),
            Event::SnapshotWritten { id, size_bytes } => {
                self.snapshots.writing = false;
                self.snapshots.last = self.snapshots.last.max(id);
                let message = format!("wrote snapshot at {id}, {size_bytes} bytes");
                out.push(Action::Log { level: LogLevel::Info, message });
                self.step_raft(now, RaftEvent::SnapshotWritten { id });
            }
            Event::SnapshotFailed { id, why } => {
                self.snapshots.writing = false;
                self.first_fetches.snapshot_failed(now.time);
                let message = format!(
                    "cannot write snapshot {id}: {why}. No log is deleted; the next attempt is when the next \
                     snapshot is due"
                );
                let level = LogLevel::Incident(quorate_base::Incident::SnapshotFails);
                out.push(Action::Log { level, message });
            }
            Event::SnapshotInstalled {
                id,
                image,
                voters,
                kraft_version,
                last_contained_log_timestamp_ms,
            } => {
                self.tail.reset(id.offset);
                self.snapshots.rejected = None;
                self.load(now, *image, id, last_contained_log_timestamp_ms);
                self.step_raft(now, RaftEvent::SnapshotInstalled { id, voters, kraft_version });
            }
            Event::SnapshotRejected { id, why } => {
                self.report_rejected(id, &why, out);
                self.step_raft(now, RaftEvent::SnapshotRejected { id });
            }
            Event::SnapshotOfOtherLog { id } => {
                self.step_raft(now, RaftEvent::SnapshotOfOtherLog { id })
            }
            Event::LogRead { from, batches } => self.on_log_read(from, batches, out),
            Event::LogStartMoved { start } => {
                self.step_raft(now, RaftEvent::LogStartMoved { start })
            }
            Event::SnapshotsDeleted { ids } => {
                for id in ids {
                    self.step_raft(now, RaftEvent::SnapshotDeleted { id });
                }
            }
            Event::WasPaused { length } => {
                self.step_controller(now, ControllerEvent::WasPaused { length })
            }
            Event::DiskChecked { can_save_vote } => {
                self.step_raft(now, RaftEvent::DiskChecked { can_save_vote })
            }
            Event::SlowWorkAhead => self.step_raft(now, RaftEvent::SlowWorkAhead),
            Event::HeartbeatsQueued { since } => {
                self.step_controller(now, ControllerEvent::HeartbeatsQueued { since })
            }
            Event::ZooKeeperCopy { epoch, copy } => {
                self.step_controller(now, ControllerEvent::ZooKeeperCopy { epoch, copy })
            }
            Event::Timeout => {
                self.applied.more = false;
                self.step_raft(now, RaftEvent::Timeout);
                self.run_until_idle(now, out);
                self.step_controller(now, ControllerEvent::Timeout);
                self.snapshot_if_due(now, out);
            }
            Event::TransferLeader { to } => self.step_raft(now, RaftEvent::TransferLeader { to }),
            Event::Shutdown => self.step_raft(now, RaftEvent::Shutdown),
        }
        self.run_until_idle(now, out);
    }

    /// When to send [`Event::Timeout`], and the reason.
    pub fn next_timeout(&self) -> Option<(Time, &'static str)> {
        if self.fatal.is_some() {
            return None;
        }
        if self.applied.more {
            return Some((Time::ZERO, "committed records to apply"));
        }
        [
            self.raft.next_timeout(),
            self.controller.next_timeout(),
            self.snapshot_timeout(),
            self.burst_timeout(),
            self.first_fetches.next_timeout(),
            self.registration_timeout(),
            self.forwarded_change_timeout(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// The committed metadata.
    pub fn committed(&self) -> &Image {
        self.controller.committed()
    }

    /// The voter set and kraft.version as of an offset, for the header of a snapshot. Empty in a static quorum.
    pub(crate) fn snapshot_control_records(&self, end: Offset) -> Vec<ControlRecord> {
        let level = self.raft.kraft_version_at(end);
        if level == 0 {
            return Vec::new();
        }
        vec![
            ControlRecord::KRaftVersion(i16::try_from(level).expect("kraft.version is small")),
            ControlRecord::Voters(self.raft.voters_at(end).iter().map(Into::into).collect()),
        ]
    }

    /// True once all records are applied that were committed when this node started.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    /// How many steps of large decisions it has made as the active controller of this epoch.
    pub fn steps(&self) -> quorate_controller::StepCount {
        self.controller.steps()
    }

    /// Raft's state, read-only.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// This node's role and progress.
    pub fn status(&self) -> Status {
        Status {
            role: role_name(&self.raft),
            epoch: self.raft.epoch(),
            leader: self.raft.leader().map(|(leader, _)| leader),
            active: self.is_active(),
            high_watermark: self.high_watermark,
            applied: self.applied.end,
            log_end: self.raft.log_end().offset,
        }
    }

    /// True if this node handles the controller's requests.
    pub fn is_active(&self) -> bool {
        self.leading.is_some_and(|leading| leading.active)
    }

    fn on_request(
        &mut self,
        now: Now,
        token: RequestId,
        context: RequestContext,
        mut request: ControllerRequest,
    ) {
        // Peers send ApiVersions to each other, but the response is about the whole node.
        if handler(&request) != Handler::Raft {
            self.check_heartbeat_for_lost_metadata(now.time, &context, &mut request);
            self.note_forwarded_change(token, &context, &request);
            // A standby may still take this node for its leader from before the recovery.
            let may_be_use = self.raft.is_unused()
                && self.is_active()
                && effect(&request) != Effect::Nothing
                && !matches!(request, ControllerRequest::ControllerRegistration(_));
            self.step_controller(now, ControllerEvent::Request { token, context, request });
            if may_be_use && !self.has_ended_without_records(token) {
                // Raft's actions are executed before those of the controller.
                self.step_raft(now, RaftEvent::ChangeRequested);
            }
            return;
        }
        if let Some(response) = self.admit(now.time, &context, &request) {
            return self.from_controller.push_back(ControllerAction::Respond { token, response });
        }
        let request = match request {
            ControllerRequest::Fetch(fetch) => {
                self.check_fetch_for_lost_metadata(now.time, &fetch);
                self.hold_first_fetch(now.time, token, &context, fetch).map(Into::into)
            }
            other => Some(other),
        };
        if let Some(request) = request {
            self.pass_to_raft(now, token, context, request);
        }
    }

    pub(crate) fn pass_to_raft(
        &mut self,
        now: Now,
        token: RequestId,
        context: RequestContext,
        mut request: ControllerRequest,
    ) {
        if let ControllerRequest::Fetch(fetch) = &mut request {
            self.prepare_first_fetch(token, fetch);
        }
        let Ok(mut request) = PeerRequest::try_from(AnyRequest::from(request)) else {
            unreachable!("raft handles exactly the APIs of its request type");
        };
        if let PeerRequest::Fetch(fetch) = &mut request
            && fetch.max_wait_ms > 0
        {
            // The sender has also waited while its fetch was in the driver's queue.
            let queued_ms =
                i32::try_from(now.time.since(context.received_at).as_millis()).unwrap_or(i32::MAX);
            fetch.max_wait_ms -= queued_ms.min(fetch.max_wait_ms);
        }
        let event = RaftEvent::Request {
            token: quorate_raft::RequestId(token),
            listener: context.listener.to_string(),
            api_version: context.api_version,
            client_host: context.client_address.to_string(),
            request,
        };
        self.step_raft(now, event);
    }

    /// Whether the controller's last step has refused this request, or found nothing to change. An undecided one may still write records.
    fn has_ended_without_records(&self, request: RequestId) -> bool {
        let is_response =
            |it: &_| matches!(it, ControllerAction::Respond { token, .. } if *token == request);
        let appends = |it: &_| matches!(it, ControllerAction::Append { .. });
        // Even a refusal waits for the commit of earlier records, such as this node's own registration.
        let is_decided =
            self.from_controller.iter().any(is_response) || self.controller.holds_response(request);
        is_decided && !self.from_controller.iter().any(appends)
    }

    fn on_peer_response(&mut self, now: Now, rpc: u64, result: Result<AnyResponse, RpcFailure>) {
        let result = result.and_then(|response| {
            PeerResponse::try_from(response).map_err(|_| RpcFailure::Malformed)
        });
        self.step_raft(now, RaftEvent::Response { rpc: quorate_raft::RpcId(rpc), result });
    }

    /// Makes this image the committed state, as of the snapshot with this id.
    fn load(&mut self, now: Now, image: Image, id: OffsetAndEpoch, timestamp_ms: i64) {
        self.applied = ReplayProgress {
            end: id.offset,
            epoch: id.epoch,
            timestamp_ms,
            read: None,
            reading: None,
            in_vain: 0,
            more: false,
        };
        self.snapshots.last = self.snapshots.last.max(id);
        self.snapshots.bytes = 0;
        self.snapshots.at = now.time;
        let event = ControllerEvent::SnapshotLoaded { image, id, last_timestamp_ms: timestamp_ms };
        self.step_controller(now, event);
    }

    pub(crate) fn step_raft(&mut self, now: Now, event: RaftEvent) {
        let mut actions = Vec::new();
        self.raft.step(now, event, &mut actions);
        self.from_raft.extend(actions);
    }

    pub(crate) fn step_controller(&mut self, now: Now, event: ControllerEvent) {
        let view = self.raft_view();
        let mut actions = Vec::new();
        let next_offset = self.raft.log_end().offset;
        self.controller.step(now, next_offset, view, event, &mut actions);
        self.from_controller.extend(actions);
    }

    /// Executes the actions of raft and the controller until neither has any left.
    fn run_until_idle(&mut self, now: Now, out: &mut Vec<Action>) {
        let (begin, mut copies) = (out.len(), Copies::default());
        loop {
            while let Some(action) = self.from_raft.pop_front() {
                self.on_raft_action(now, action, &mut copies, out);
            }
            if let Some(action) = self.from_controller.pop_front() {
                self.on_controller_action(now, action, out);
                continue;
            }
            let went_on = self.fatal.is_none()
                && (self.advance(now, out)
                    || self.note_partitions(now)
                    || self.note_namesake(now)
                    || self.release_first_fetches(now, out));
            if !went_on {
                break;
            }
        }
        if self.first_fetches.wants_snapshot(now.time) {
            self.snapshot_if_due(now, out);
        }
        for (token, response) in self.responses_to_forwarded_changes(now) {
            out.push(Action::Respond { token, response });
        }
        self.register_if_wanted(now, out);
        self.publish(begin, out);
    }

    /// Tells raft whether a running broker has this node's id. True if it did not know yet.
    fn note_namesake(&mut self, now: Now) -> bool {
        let config = self.raft.config();
        let broker = || self.committed().cluster.broker(config.node_id);
        let runs = config.auto_join && broker().is_some_and(|it| !it.fenced);
        if self.raft.broker_has_own_id() == runs {
            return false;
        }
        self.step_raft(now, RaftEvent::BrokerWithOwnId { runs });
        true
    }

    /// Tells raft how many partitions there are. True if it did not know yet.
    fn note_partitions(&mut self, now: Now) -> bool {
        let count = self.committed().topics.partition_count();
        if self.raft.partition_count() == count {
            return false;
        }
        self.step_raft(now, RaftEvent::PartitionsCounted { count });
        true
    }

    /// Appends the controller's records as one batch at the end of raft's log.
    pub(crate) fn append(&mut self, now: Now, records: &[(MetadataRecord, i16)]) {
        assert!(self.is_active(), "only the active controller appends");
        // One buffer for all records: there may be ten thousand.
        let (mut all, mut ends) = (Writer::new(), Vec::with_capacity(records.len()));
        for (record, version) in records {
            // `Draft::push` has encoded it before, and rejects a decision with a record that cannot be encoded.
            record.write_framed(&mut all, *version).expect("a decided record is encodable");
            ends.push(all.len());
        }
        let all = all.into_bytes();
        let starts = std::iter::once(&0).chain(&ends);
        let values: Vec<&[u8]> = starts.zip(&ends).map(|(from, to)| &all[*from..*to]).collect();
        let base_offset = self.raft.log_end().offset;
        assert_eq!(base_offset, self.tail.end(), "raft and the tail agree on the log's end");
        let epoch = self.raft.epoch();
        let bytes = encode_data_batch(base_offset, epoch, now.wall_ms, &values);
        let batch = LogBatch {
            base_offset,
            end_offset: base_offset + values.len() as Offset,
            epoch,
            append_time_ms: now.wall_ms,
            is_control: false,
            bytes,
        };
        self.step_raft(now, RaftEvent::Append { batch });
    }

    /// A leader handles requests once the first record of its own epoch is committed and everything before that is in
    /// its image. Then it knows everything that earlier leaders may have acknowledged.
    pub(crate) fn activate_if_ready(&mut self, now: Now, out: &mut Vec<Action>) -> bool {
        let Some(leading) = self.leading else { return false };
        let ready = !leading.active
            && self.high_watermark.is_some_and(|offset| offset > leading.start_offset)
            && self.applied.end == self.raft.log_end().offset;
        if ready {
            self.leading = Some(LeadershipState { active: true, ..leading });
            self.step_controller(now, ControllerEvent::Activated { epoch: leading.epoch });
            if let Some(timeout_at) = self.raft.suspected_before().filter(|it| *it > now.time) {
                self.step_controller(now, ControllerEvent::TookOverEarly { timeout_at });
            }
            self.role_changed(out);
        }
        ready
    }

    pub(crate) fn lost_leadership(&mut self, now: Now, epoch: Epoch, out: &mut Vec<Action>) {
        let leading = self.leading.take().expect("only a leader loses leadership");
        assert_eq!(leading.epoch, epoch, "leadership ends in the epoch in which it began");
        // It may have been deposed before, and would miss a repair from now on.
        self.lost_metadata.clear();
        if leading.active {
            #[cfg(feature = "mutants")]
            let stale = self.stale_image(now);
            self.step_controller(now, ControllerEvent::Deactivated);
            #[cfg(feature = "mutants")]
            self.keep_stale_image(now, stale);
        }
        self.role_changed(out);
    }

    pub(crate) fn role_changed(&mut self, out: &mut Vec<Action>) {
        let status = self.status();
        out.push(Action::RoleChanged {
            role: status.role,
            epoch: status.epoch,
            leader: status.leader,
            active: status.active,
        });
    }
}

/// The role, as in Kafka's `current-state` metric.
fn role_name(raft: &Raft) -> &'static str {
    match raft.role() {
        Role::Unattached if raft.is_voter() => "unattached",
        Role::Follower if raft.is_voter() => "follower",
        Role::Unattached | Role::Follower => "observer",
        Role::Prospective => "prospective",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
        Role::Resigned => "resigned",
    }
}
