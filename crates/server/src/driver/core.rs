//! The core thread: owns the node, reads events from one queue, and executes the node's actions in order.

use super::clock::Clock;
use super::disk::DiskThread;
use super::disk_wait::DiskWait;
use super::lanes::Lane;
use super::meter::{CoreView, Meter, VIEW_INTERVAL};
use super::pending_writes::PendingWrites;
use super::queue::{CoreInbox, DiskRead, Failure, Input, Queued, QuorumRole, Reply};
use super::replay::ReplayThread;
use super::retired::RetiredImages;
use super::snapshots::SnapshotThread;
use super::source::LogSource;
use super::timeout_turns::TimeoutTurns;
use super::votes::{VoteThread, VotesGone};
use crate::http::health::hanging_save;
use crate::net::frame::FrameMemory;
use crate::net::large::SMALL_BYTES;
use crate::net::peer::Peers;
use crate::telemetry::Telemetry;
use quorate_base::{Epoch, Incident, Now, Offset, RESTORE_EPOCH_GAP, Time};
use quorate_controller::ReadView;
use quorate_metadata::Image;
use quorate_node::{Action, Event, LogLevel, Node, NodeConfig, Recovered, RequestId};
use quorate_protocol::AnyResponse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{oneshot, watch};

/// How long a node that must stop tries to transfer its leadership first.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// The core thread runs twice a second. After this long without that, the node learns that it was paused.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// Exit codes of the process.
pub mod exit {
    /// Success.
    pub const DONE: i32 = 0;
    /// The operation failed.
    pub const FAILED: i32 = 1;
    /// Wrong usage or configuration.
    pub const USAGE: i32 = 2;
    /// Refused, because it could lose data.
    pub const REFUSED: i32 = 3;
}

/// The clock, queue and threads that the core thread uses.
pub struct CoreTools {
    pub clock: Clock,
    /// The receiving side of the queue.
    pub inbox: CoreInbox,
    /// Saves the epoch and vote.
    pub votes: VoteThread,
    /// Writes the metadata log.
    pub disk: DiskThread,
    /// Writes, downloads and loads snapshots.
    pub snapshots: SnapshotThread,
    /// Reads old parts of the log for responses.
    pub source: Arc<dyn LogSource>,
    /// Reads old parts of the log for the node itself.
    pub replay: ReplayThread,
    /// Sends requests to other controllers.
    pub peers: Peers,
    /// This node's role in the quorum, for the start-up log line.
    pub standing: watch::Sender<QuorumRole>,
    /// The node and its quorum, for health checks and metrics.
    pub views: watch::Sender<Option<Arc<CoreView>>>,
    /// Counters and histograms.
    pub telemetry: Arc<Telemetry>,
    /// The committed metadata, for readers.
    pub published: watch::Sender<PublishedImage>,
    /// What clients' reads are answered from.
    pub reads: watch::Sender<Option<Arc<ReadView>>>,
    /// Drops old images on another thread.
    pub retired: RetiredImages,
}

/// Committed metadata.
#[derive(Clone)]
pub struct PublishedImage {
    /// The metadata image.
    pub image: Image,
    /// The offset after the last applied record.
    pub offset: Offset,
    /// Whether this process has ever applied all that a leader had committed.
    pub has_caught_up: bool,
}

/// How the core thread ended.
#[derive(Debug)]
pub struct NodeExit {
    /// The exit code of the process.
    pub exit_code: i32,
    /// Whether the node has stopped because the others follow another log.
    pub has_given_way: bool,
}

impl NodeExit {
    fn with(exit_code: i32) -> NodeExit {
        NodeExit { exit_code, has_given_way: false }
    }
}

/// Runs a node until it is shut down or must stop.
pub fn run(config: NodeConfig, recovered: Recovered, tools: CoreTools) -> NodeExit {
    let mut actions = Vec::new();
    let node = Node::new(config, recovered, tools.clock.now(), &mut actions);
    let meter = Meter::new(tools.telemetry.clone(), tools.views.clone());
    let (replies, writings) = (HashMap::new(), PendingWrites::default());
    let (ending, last_run) = (None, tools.clock.time());
    let mut core = Core {
        node,
        tools,
        replies,
        writings,
        ending,
        meter,
        was_caught_up: false,
        last_run,
        can_save_vote: true,
    };
    let ended = core.execute(&mut actions);
    let end = ended.unwrap_or_else(|| core.run_loop(&mut actions));
    core.tools.disk.close(core.node.memory_copy());
    core.tools.snapshots.close();
    end
}

/// A request that has no response yet.
struct Waiting {
    reply: oneshot::Sender<Reply>,
    /// Counts the memory of the request, because parts of it may be kept until the response.
    _memory: Vec<FrameMemory>,
}

struct Core {
    node: Node,
    tools: CoreTools,
    replies: HashMap<RequestId, Waiting>,
    writings: PendingWrites,
    ending: Option<ShutdownState>,
    meter: Meter,
    /// Whether the image has caught up since this process started. Only later changes are counted in metrics.
    was_caught_up: bool,
    /// The last result of [`Core::now`].
    last_run: Time,
    /// What the node was last told about its disk.
    can_save_vote: bool,
}

/// The node is transferring its leadership. It stops at this deadline, even if the transfer fails.
#[derive(Clone, Copy)]
struct ShutdownState {
    by: Option<Instant>,
    exit_code: i32,
}

impl Core {
    fn run_loop(&mut self, actions: &mut Vec<Action>) -> NodeExit {
        let mut turns = TimeoutTurns::new(Instant::now());
        loop {
            if let Some(ShutdownState { by: Some(by), exit_code }) = self.ending
                && Instant::now() >= by
            {
                return NodeExit::with(exit_code);
            }
            let due = self.node.next_timeout().is_some_and(|(at, _)| at <= self.tools.clock.time());
            let input = if !due {
                self.wait_for_input(&turns)
            } else {
                turns.last_lane(Instant::now()).and_then(|last| self.tools.inbox.take_up_to(last))
            };
            let woke = Instant::now();
            self.now(actions);
            self.tell_state_of_disk(woke, actions);
            if let Some(end) = self.execute(actions) {
                return end;
            }
            self.tools.retired.take_back(woke);
            let now = self.tools.clock.time_at(woke);
            self.meter.loop_started(now, &self.node);
            if let Some(why) = self.meter.disk_hangs(now, &self.node) {
                tracing::warn!("{why}: another controller takes over the leadership");
                self.tools
                    .telemetry
                    .incidents
                    .report(Incident::Election, "resigns, because its disk hangs");
                self.step(Event::TransferLeader { to: None }, actions);
                if let Some(end) = self.execute(actions) {
                    return end;
                }
            }
            let (is_timeout, mut lane) = (input.is_none(), None);
            let waited = match &input {
                Some(queued) => woke.saturating_duration_since(queued.since),
                None => self.timeout_delay(now),
            };
            let event = match input.map(|queued| queued.input) {
                Some(Input::Request(request)) => {
                    if request.context.body_bytes > SMALL_BYTES {
                        self.step(Event::SlowWorkAhead, actions);
                        if let Some(end) = self.execute(actions) {
                            return end;
                        }
                    }
                    let waiting = Waiting { reply: request.reply, _memory: request.memory };
                    self.replies.insert(request.token, waiting);
                    self.writings.request_started(request.token, &request.request);
                    drop(request.permit);
                    lane = Some(request.lane);
                    let (token, context) = (request.token, request.context);
                    Event::Request { token, context, request: request.request }
                }
                Some(Input::Event(event)) => {
                    if let Event::Cancelled { token } = &*event {
                        self.replies.remove(token);
                        self.writings.forget(*token);
                    }
                    *event
                }
                Some(Input::Failed(failure)) => match self.shut_down_after(failure) {
                    Some(event) => event,
                    None => continue,
                },
                None => {
                    let reached = |at: Time| at <= self.tools.clock.time();
                    if !self.node.next_timeout().is_some_and(|(at, _)| reached(at)) {
                        continue;
                    }
                    if let Some(arrived) = self.tools.inbox.oldest_heartbeat() {
                        self.step(Event::HeartbeatsQueued { since: arrived }, actions);
                    }
                    Event::Timeout
                }
            };
            let taken = self.meter.event_started(&event, waited, now);
            self.step(event, actions);
            if let Some(end) = self.execute(actions) {
                return end;
            }
            self.writings.step_done();
            self.meter.done(&taken, &self.node);
            match is_timeout {
                true => turns.timeout_done(woke, Instant::now()),
                false => turns.input_done(lane, woke, Instant::now()),
            }
        }
    }

    /// The next input while no timeout is due; `None` if it is time to look again.
    fn wait_for_input(&self, turns: &TimeoutTurns) -> Option<Queued> {
        let (inbox, wakeup) = (&self.tools.inbox, self.next_wakeup());
        let awaits_commit = || {
            let status = self.node.status();
            status.active && status.high_watermark < Some(status.log_end)
        };
        match turns.pause_for_commits(Instant::now()).filter(|_| awaits_commit()) {
            Some(until) => inbox.wait_up_to(Lane::Reports, wakeup.into_iter().chain([until]).min()),
            None => inbox.wait(wakeup),
        }
    }

    fn step(&mut self, event: Event, actions: &mut Vec<Action>) {
        let now = self.now(actions);
        self.node.step(now, event, actions);
    }

    /// Reads the clock, and tells the node if much time has passed since the last reading.
    fn now(&mut self, actions: &mut Vec<Action>) -> Now {
        let now = self.tools.clock.now();
        let length = now.time.since(std::mem::replace(&mut self.last_run, now.time));
        if length >= PAUSE_MIN {
            self.node.step(now, Event::WasPaused { length }, actions);
        }
        now
    }

    /// Tells the node when its disk begins or ends to fail or to hang. The thread that checks it could not report a hang.
    fn tell_state_of_disk(&mut self, at: Instant, actions: &mut Vec<Action>) {
        let (telemetry, now) = (&self.tools.telemetry, self.tools.clock.time_at(at));
        let (saving_since, raft) = (telemetry.saving_since.get(), self.node.raft());
        let hangs = hanging_save(saving_since, now).is_some();
        // An only voter would need this one at once, and resigns while it saves its epoch.
        let is_too_slow = raft.voters().len() == 1
            && !raft.is_voter()
            && telemetry.save_times.get().is_doubtful(saving_since.map(|it| now.since(it)));
        let can_save_vote = !hangs && !is_too_slow && telemetry.unwritable.get().is_none();
        if std::mem::replace(&mut self.can_save_vote, can_save_vote) != can_save_vote {
            self.step(Event::DiskChecked { can_save_vote }, actions);
        }
    }

    /// How late a timeout is.
    fn timeout_delay(&self, now: Time) -> Duration {
        let due = self.node.next_timeout().map(|(at, _)| at);
        // `ZERO` means that more work is due at once, so there is no delay to measure.
        due.filter(|at| *at > Time::ZERO).map_or(Duration::ZERO, |at| now.since(at))
    }

    /// When to wake up if no input arrives.
    fn next_wakeup(&self) -> Option<Instant> {
        let node = self.node.next_timeout().map(|(at, _)| self.tools.clock.instant(at));
        let ending = self.ending.and_then(|ending| ending.by);
        let look_up = Some(Instant::now() + VIEW_INTERVAL);
        [node, ending, look_up].into_iter().flatten().min()
    }

    /// After a fatal failure: logs it, transfers the leadership if possible, and stops.
    fn shut_down_after(&mut self, failure: Failure) -> Option<Event> {
        let Failure { why, exit_code } = failure;
        tracing::error!(exit_code, "stopping: {why}");
        if self.ending.is_some_and(|ending| ending.by.is_some()) {
            return None;
        }
        self.ending = Some(ShutdownState { by: Some(Instant::now() + SHUTDOWN_GRACE), exit_code });
        Some(Event::Shutdown)
    }

    /// Executes actions in order. Stops at the first one that ends the node.
    fn execute(&mut self, actions: &mut Vec<Action>) -> Option<NodeExit> {
        let mut save_took = None;
        for action in actions.drain(..) {
            match action {
                Action::PersistElectionState(state) => {
                    let began = Instant::now();
                    let waiting = DiskWait::begin(&mut self.meter, &self.node, &self.tools);
                    match self.tools.votes.save(state, VIEW_INTERVAL, waiting) {
                        Ok(Ok(())) => save_took = Some(began.elapsed()),
                        Ok(Err(error)) => {
                            tracing::error!(
                                "stopping: cannot save the epoch and vote to disk: {error}"
                            );
                            return Some(NodeExit::with(error.exit_code()));
                        }
                        Err(VotesGone) => return Some(NodeExit::with(exit::FAILED)),
                    }
                }
                Action::SaveCommitted(mark) => self.tools.disk.save_committed(mark),
                Action::AppendLog(batch) => {
                    let leads = self.node.raft().is_leader();
                    self.meter.appended(&batch, leads);
                    if leads {
                        self.writings.appended(&batch);
                    }
                    let waiting = DiskWait::begin(&mut self.meter, &self.node, &self.tools);
                    self.tools.disk.append(batch, VIEW_INTERVAL, waiting);
                }
                Action::TruncateLog { to } => {
                    self.meter.truncated(to.offset);
                    let waiting = DiskWait::begin(&mut self.meter, &self.node, &self.tools);
                    if self.tools.disk.truncate(to, VIEW_INTERVAL, waiting).is_err() {
                        tracing::error!(%to, "stopping: cannot truncate the metadata log");
                        return Some(NodeExit::with(exit::FAILED));
                    }
                }
                Action::Send { rpc, to, request, timeout } => {
                    self.tools.peers.send(rpc, to, request, timeout);
                }
                Action::Respond { token, response } => {
                    self.reply(token, response, DiskRead::Nothing)
                }
                Action::RespondFetchFromLog { token, response, from, end, max_bytes } => {
                    let generation = self.tools.source.generation();
                    let fill = DiskRead::Log { from, end, max_bytes, generation };
                    self.reply(token, AnyResponse::Fetch(response), fill);
                }
                Action::RespondSnapshotChunk { token, response, id, position, max_bytes } => {
                    self.tools.snapshots.reading(id);
                    let fill = DiskRead::Snapshot { id, position, max_bytes };
                    self.reply(token, AnyResponse::FetchSnapshot(response), fill);
                }
                Action::WriteSnapshot(job) => self.tools.snapshots.write(job),
                Action::SnapshotDownload { id, position, bytes } => {
                    let waiting = DiskWait::begin(&mut self.meter, &self.node, &self.tools);
                    let snapshots = &self.tools.snapshots;
                    snapshots.download(id, position, bytes, VIEW_INTERVAL, waiting);
                }
                Action::SnapshotDiscard { id } => self.tools.snapshots.discard(id),
                Action::SnapshotInstall { id, committed } => {
                    self.tools.snapshots.install(id, committed)
                }
                Action::ReadLog { from, end, max_bytes } => {
                    self.tools.replay.read(from, end, max_bytes);
                }
                Action::Publish { view, applied } => self.publish(view, applied),
                Action::RoleChanged { role, epoch, leader, active } => {
                    let standing = QuorumRole { role, epoch, leader, active };
                    let before = self.tools.standing.send_replace(standing);
                    if before != standing {
                        let leader = leader.map(|id| id.0);
                        tracing::info!(role, epoch, leader, active, "quorum role changed");
                    }
                    warn_of_recovery(before.epoch, epoch);
                }
                Action::Explain { token, why } => self.writings.explained(token, why),
                Action::Resume { token } => self.writings.resumed(token),
                Action::Log { level, message } => log(&self.tools.telemetry, level, &message),
                Action::Fatal { message, has_other_quorum } => {
                    self.meter.failed();
                    tracing::error!("stopping: {message}");
                    return Some(NodeExit {
                        exit_code: exit::REFUSED,
                        has_given_way: has_other_quorum,
                    });
                }
                Action::ShutdownComplete => {
                    let exit_code = self.ending.map_or(exit::DONE, |ending| ending.exit_code);
                    return Some(NodeExit::with(exit_code));
                }
            }
        }
        // Before any timeout, because deadlines may have passed during the save.
        let saved = Event::ElectionStateSaved { took: save_took? };
        self.node.step(self.tools.clock.now(), saved, actions);
        self.execute(actions)
    }

    /// Sends the response, unless the client has disconnected.
    fn reply(&mut self, token: RequestId, response: AnyResponse, fill: DiskRead) {
        let explanation = self.writings.explanation(token);
        let written = self.writings.take(token);
        if let Some(waiting) = self.replies.remove(&token) {
            let _ = waiting.reply.send(Reply { response, fill, written, explanation });
        }
    }

    fn publish(&mut self, view: ReadView, applied: Offset) {
        let has_caught_up = self.node.has_caught_up();
        // The leader may have changed although the metadata has not.
        if applied > self.tools.published.borrow().offset {
            self.tools.telemetry.incidents.end(Incident::NoLeader);
            let image = view.image.clone();
            let elections = image.topics.elections();
            let new = PublishedImage { image, offset: applied, has_caught_up };
            let old = self.tools.published.send_replace(new);
            if self.was_caught_up {
                let new = elections.since(old.image.topics.elections());
                self.tools.telemetry.unclean_elections.add(new.unclean);
                self.tools.telemetry.elr_elections.add(new.from_eligible);
            }
            self.was_caught_up = has_caught_up;
        } else if has_caught_up != self.tools.published.borrow().has_caught_up {
            self.tools.published.send_modify(|it| it.has_caught_up = true);
        }
        // It holds the old image too.
        if let Some(old) = self.tools.reads.send_replace(Some(Arc::new(view)))
            && !self.tools.retired.retire(old)
        {
            self.tools.telemetry.core.images_freed.increment();
        }
    }
}

/// Warns if the quorum was recovered without this voter. Only the epoch fences out such a voter when it returns, so
/// the log must say so.
fn warn_of_recovery(before: Epoch, epoch: Epoch) {
    if before > 0 && epoch.saturating_sub(before) >= RESTORE_EPOCH_GAP {
        tracing::warn!(
            "epoch {epoch} is {} epochs after {before}, the last one that this node took part in. The quorum was \
             recovered \
             without this node (`quorate recover`), or restored. This node follows if the new leader has all records \
             that are committed here. If the node is not a voter any more, or does not follow, run `quorate quorum \
             replace-controller` on it",
            epoch - before
        );
    }
}

fn log(telemetry: &Telemetry, level: LogLevel, message: &str) {
    match level {
        LogLevel::Debug => tracing::debug!("{message}"),
        LogLevel::Info => tracing::info!("{message}"),
        LogLevel::Warn => tracing::warn!("{message}"),
        LogLevel::Error => tracing::error!("{message}"),
        LogLevel::Incident(kind) => telemetry.incidents.report(kind, message),
    }
}
