//! A controller with a simulated disk. It runs in one thread and does everything that the real process does.

use quorate_base::{Epoch, NodeId, Now, Offset, OffsetAndEpoch, Prng, ReplicaKey, Time, Uuid};
use quorate_controller::RequestContext;
use quorate_node::{Action, Event, LogAppend, Node, NodeConfig, PeerAddress, SnapshotPolicy};
use quorate_node_io::{InstallError, OwnLog, SnapshotManager, VoteFiles, recover};
use quorate_protocol::control::{Voter, VoterEndpoint};
use quorate_protocol::{AnyRequest, AnyResponse, ControllerRequest};
use quorate_raft::ElectionState;
use quorate_storage::{
    Disk, DiskLock, FormatSpec, InitialVoters, LogConfig, LogReader, LogWriter, MemDisk, NodeDir,
    NodeDirConfig, format, open_node_dir,
};
use quorate_testkit::driver::{CLUSTER, config};
use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The id of the node under test. [`PEERS`] are the other voters.
pub const ME: NodeId = NodeId(1);
pub const PEERS: [NodeId; 2] = [NodeId(2), NodeId(3)];
const ROOT: &str = "/node";
const WALL_MS: i64 = 1_800_000_000_000;
/// A limit for events that follow from one another. Correct behaviour stays far below it.
const NEWS_MAX: usize = 10_000;

/// A limit for timeouts that are due at the same time. More of them would mean a busy loop.
const TIMEOUTS_AT_ONCE_MAX: usize = 1000;

/// The kind of quorum: voters from the configuration, or from the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quorum {
    Static,
    Dynamic,
}

/// A request to a peer that has no response yet.
pub struct Call {
    pub rpc: u64,
    pub to: PeerAddress,
    pub request: AnyRequest,
}

pub struct NodeUnderTest {
    disk: MemDisk,
    quorum: Quorum,
    node: Node,
    now: Now,
    log: LogWriter,
    reader: LogReader,
    desk: SnapshotManager,
    votes: VoteFiles,
    lock: Box<dyn DiskLock>,
    /// The pending requests, oldest first.
    pub calls: VecDeque<Call>,
    /// Events from the process's other threads that the node has not processed yet.
    news: VecDeque<Event>,
    promised: ElectionState,
    epoch: Epoch,
    committed: Offset,
    /// The version of each request so far. Its token is the index.
    versions: Vec<i16>,
    /// The node has stopped by itself, with a reason.
    pub stopped: bool,
}

pub fn directory(id: NodeId) -> Uuid {
    Uuid::from_u128(0xd000_0000_0000_0000_0000 + u128::from(id.0.unsigned_abs()))
}

pub fn host(id: NodeId) -> String {
    format!("c{id}")
}

fn voter(id: NodeId) -> Voter {
    Voter {
        key: ReplicaKey { id, directory_id: Some(directory(id)) },
        endpoints: vec![VoterEndpoint { name: "CONTROLLER".into(), host: host(id), port: 9093 }],
        min_kraft_version: 0,
        max_kraft_version: 1,
    }
}

pub fn voters() -> Vec<Voter> {
    [ME].iter().chain(&PEERS).map(|id| voter(*id)).collect()
}

fn formatted(initial_voters: InitialVoters) -> MemDisk {
    let disk = MemDisk::new();
    let spec = FormatSpec { initial_voters, ..FormatSpec::new(CLUSTER, ME, ROOT) };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    format(&shared, &spec, WALL_MS, &mut Prng::new(1)).expect("an empty disk");
    disk
}

impl NodeUnderTest {
    /// Starts a node with an empty disk.
    pub fn start(quorum: Quorum) -> NodeUnderTest {
        static DISKS: LazyLock<[MemDisk; 2]> = LazyLock::new(|| {
            [formatted(InitialVoters::None), formatted(InitialVoters::Explicit(voters()))]
        });
        let disk = DISKS[usize::from(quorum == Quorum::Dynamic)].fork();
        let now = Now { time: Time::ZERO, wall_ms: WALL_MS };
        NodeUnderTest::boot(disk, quorum, now, ElectionState::default())
    }

    fn boot(disk: MemDisk, quorum: Quorum, now: Now, promised: ElectionState) -> NodeUnderTest {
        let dir_config = NodeDirConfig {
            root: ROOT.into(),
            other_roots: vec![],
            node_id: ME,
            cluster_id: Some(CLUSTER.to_owned()),
            log: LogConfig::default(),
        };
        let mut prng = Prng::new(7);
        let dir = open_node_dir(Arc::new(disk.clone()), &dir_config, &mut prng, now.wall_ms)
            .expect("what was written can be opened");
        let recovered = recover(&dir).expect("what was written can be read");
        let epoch = dir.election.epoch;
        assert!(epoch >= promised.epoch, "epoch {} was forgotten", promised.epoch);
        let mut actions = Vec::new();
        let node = Node::new(node_config(quorum, dir.directory_id), recovered, now, &mut actions);
        let NodeDir { log, reader, snapshots, votes, lock, .. } = dir;
        let mut machine = NodeUnderTest {
            disk,
            quorum,
            node,
            now,
            log,
            reader,
            desk: SnapshotManager::new(snapshots, prng, now.wall_ms),
            votes: VoteFiles(votes),
            lock,
            calls: VecDeque::new(),
            news: VecDeque::new(),
            promised,
            epoch,
            committed: 0,
            versions: Vec::new(),
            stopped: false,
        };
        machine.execute(actions);
        machine.rest();
        machine
    }

    /// Simulates a crash and a restart. Everything written is still there.
    pub fn restart(self) -> NodeUnderTest {
        let NodeUnderTest { disk, quorum, now, promised, lock, reader, .. } = self;
        let end = reader.log_end();
        drop(lock);
        let again = NodeUnderTest::boot(disk, quorum, now, promised);
        assert!(again.reader.log_end() >= end, "the log ended at {end}");
        again
    }

    /// Processes one event and all actions that follow from it.
    pub fn step(&mut self, event: Event) {
        if self.stopped {
            return;
        }
        let mut actions = Vec::new();
        self.node.step(self.now, event, &mut actions);
        self.execute(actions);
        let status = self.node.status();
        // An observer has not voted. If it refuses a leader's log, it leaves that leader's epoch.
        let may_go_back = status.role == "observer";
        let (before, epoch) = (self.epoch, status.epoch);
        assert!(epoch >= before || may_go_back, "from epoch {before} to {epoch}");
        let committed = status.high_watermark.unwrap_or(0);
        assert!(committed >= self.committed, "{committed} after {}", self.committed);
        assert!(status.applied <= status.log_end && committed <= status.log_end);
        (self.epoch, self.committed) = (status.epoch, committed);
    }

    /// Processes the events from other threads until there are none left.
    pub fn rest(&mut self) {
        for _ in 0..NEWS_MAX {
            let Some(event) = self.news.pop_front() else { return };
            self.step(event);
        }
        panic!("it works on and on, and nobody asked for anything");
    }

    /// Sends a request from a client with all permissions.
    pub fn ask(&mut self, version: i16, request: AnyRequest) {
        let token = self.versions.len() as u64;
        self.versions.push(version);
        let context = RequestContext::internal(version);
        let request = ControllerRequest::try_from(request).expect("controllers serve it");
        self.step(Event::Request { token, context, request });
    }

    /// Advances the clock and triggers all timeouts that become due.
    pub fn pass(&mut self, duration: Duration) {
        let end = self.now.time + duration;
        let mut at_once = 0;
        while let Some((due, why)) = self.node.next_timeout().filter(|(due, _)| *due <= end) {
            at_once = if due > self.now.time { 0 } else { at_once + 1 };
            assert!(at_once < TIMEOUTS_AT_ONCE_MAX, "forever without a pause: {why}");
            self.advance(due.max(self.now.time).since(self.now.time));
            self.step(Event::Timeout);
            self.rest();
            if self.stopped {
                return;
            }
        }
        self.advance(end.since(self.now.time));
    }

    /// Waits until the node has sent a request to a peer, for at most two seconds.
    pub fn await_call(&mut self) {
        for _ in 0..20 {
            if !self.calls.is_empty() || self.stopped {
                return;
            }
            self.pass(Duration::from_millis(100));
        }
    }

    fn advance(&mut self, by: Duration) {
        self.now.time = self.now.time + by;
        self.now.wall_ms += i64::try_from(by.as_millis()).expect("runs are short");
    }

    /// Numbers that matter in the node's current state. Wrong responses with similar numbers are the most dangerous.
    pub fn landmarks(&self) -> [i64; 5] {
        let end = self.node.raft().log_end();
        [i64::from(self.epoch), end.offset, i64::from(end.epoch), self.committed, i64::from(ME.0)]
    }

    /// The node's status.
    #[cfg(test)]
    pub fn status(&self) -> quorate_node::Status {
        self.node.status()
    }

    fn execute(&mut self, actions: Vec<Action>) {
        for action in actions {
            self.execute_one(action);
        }
    }

    fn execute_one(&mut self, action: Action) {
        match action {
            Action::PersistElectionState(state) => self.promise(state),
            // The committed offset is not saved, so a restarted node starts without it.
            Action::SaveCommitted(_) => {}
            Action::AppendLog(batch) => self.append(&batch),
            Action::TruncateLog { to } => {
                let committed = self.committed;
                assert!(to.offset >= committed, "{committed} is committed, and cut at {to}");
                // The storage does not know the single batches from before the start, so it may refuse to truncate
                // there. Then the node stops.
                self.stopped |= quorate_node_io::truncate(&mut self.log, to, true).is_err();
            }
            Action::Send { rpc, to, request, .. } => {
                self.calls.push_back(Call { rpc, to, request });
            }
            Action::RespondFetchFromLog { from, end, max_bytes, .. } => {
                quorate_node_io::read_log(&self.reader, from, end, max_bytes).expect("it is there");
            }
            Action::RespondSnapshotChunk { id, position, max_bytes, .. } => {
                quorate_node_io::read_snapshot(self.desk.snapshots(), id, position, max_bytes)
                    .expect("it can be read");
            }
            Action::WriteSnapshot(job) => {
                let written = self.desk.write(&job, self.now.wall_ms);
                assert!(matches!(written, Event::SnapshotWritten { .. }), "{written:?}");
                self.news.push_back(written);
            }
            Action::SnapshotDownload { id, position, bytes } => {
                let known = self.desk.receive(id, position, &bytes);
                assert!(known, "byte {position} of the snapshot at {id} belongs nowhere");
            }
            Action::SnapshotDiscard { id } => self.desk.discard(id),
            Action::SnapshotInstall { id, committed } => self.install(id, committed),
            Action::ReadLog { from, end, max_bytes } => {
                let batches = quorate_node_io::read_log(&self.reader, from, end, max_bytes);
                let batches = batches.map_err(|error| error.to_string());
                self.news.push_back(Event::LogRead { from, batches });
            }
            Action::Fatal { .. } | Action::ShutdownComplete => self.stopped = true,
            Action::Respond { token, response, .. } => {
                let version = self.versions[token as usize];
                if let Err(error) = response.encode(version) {
                    panic!("version {version} cannot carry {response:?}: {error}");
                }
                assert!(!matches!(response, AnyResponse::Envelope(_)), "nobody sent an envelope");
            }
            Action::Publish { .. }
            | Action::RoleChanged { .. }
            | Action::Explain { .. }
            | Action::Resume { .. }
            | Action::Log { .. } => {}
        }
    }

    /// Checks that the epoch never decreases, and that each epoch has at most one vote and one leader.
    fn promise(&mut self, state: ElectionState) {
        let before = &self.promised;
        let may_go_back = !self.node.raft().is_voter();
        assert!(state.epoch >= before.epoch || may_go_back, "{state:?} after {before:?}");
        if state.epoch == before.epoch {
            let keeps = |was: bool, same: bool| !was || same;
            assert!(keeps(before.voted.is_some(), state.voted == before.voted), "{state:?}");
            // The node may drop the leader of another quorum within its epoch.
            let same_or_none = state.leader.is_none() || state.leader == before.leader;
            assert!(keeps(before.leader.is_some(), same_or_none), "{state:?}");
        }
        self.votes.save(&state).expect("a vote can be written");
        self.promised = state;
    }

    fn append(&mut self, batch: &LogAppend) {
        let end =
            quorate_node_io::append(&mut self.log, batch).expect("what is taken can be written");
        let synced = quorate_node_io::sync(&mut self.log, end).expect("memory syncs");
        self.news.push_back(synced);
    }

    fn install(&mut self, id: OffsetAndEpoch, committed: Offset) {
        match self.desk.complete(id, OwnLog { reader: &self.reader, committed }) {
            Ok(loaded) => {
                let committed = self.committed;
                assert!(id.offset >= committed, "{committed} is committed, and lost at {id}");
                self.log.reset_to_snapshot(id).expect("the log can be emptied");
                self.news.push_back(loaded.into_installed());
            }
            Err(InstallError::Rejected(why)) => {
                self.news.push_back(Event::SnapshotRejected { id, why });
            }
            Err(InstallError::OtherLog) => self.news.push_back(Event::SnapshotOfOtherLog { id }),
            Err(InstallError::Unreadable { why, .. }) => panic!("a peer's snapshot ends it: {why}"),
        }
    }
}

fn node_config(quorum: Quorum, directory_id: Uuid) -> NodeConfig {
    let mut config = config();
    let peers = || PEERS.iter().map(|id| (host(*id), 9093));
    config.raft.directory_id = directory_id;
    config.raft.listeners[0].host = host(ME);
    config.raft.bootstrap_servers = peers().collect();
    let all = [ME].iter().chain(&PEERS).map(|id| (*id, host(*id), 9093));
    config.raft.static_voters = (quorum == Quorum::Static).then(|| all.collect());
    // Write snapshots often, so that short runs contain some.
    let max_interval = Duration::from_secs(3600);
    config.snapshots = SnapshotPolicy { max_bytes_between: 4096, max_interval };
    // Smaller than some of the logs, so that the node has to read committed records back from disk.
    config.tail_max_bytes = 2048;
    config
}
