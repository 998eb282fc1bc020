//! A machine that runs a controller.

use super::CallId;
use crate::disk::SimDisk;
use bytes::Bytes;
use quorate_base::{NodeId, Offset, OffsetAndEpoch, Time, Uuid};
use quorate_controller::{Handler, ReadView, StepCount};
use quorate_metadata::Image;
use quorate_node::{LogAppend, Node, RequestId, SnapshotJob, Status};
use quorate_node_io::{DiskRead, LogSource, SnapshotManager, VoteFiles};
use quorate_protocol::{AnyResponse, ApiKey};
use quorate_storage::{CommittedStore, DiskLock, LogReader, LogWriter, MemDisk, Snapshots};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

/// Why a process does not run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Down {
    /// The process was killed or ended: the machine refuses connections.
    Process,
    /// The machine is off: nothing responds.
    Machine,
}

/// A machine with its disk and usually a process.
pub struct Host {
    pub id: NodeId,
    /// The directory id from the last format.
    pub directory_id: Uuid,
    pub disk: MemDisk,
    pub process: Option<Process>,
    /// Counts the lives of the process: what belongs to an earlier one is dropped.
    pub life: u64,
    pub down: Down,
    /// SIGSTOP until then.
    pub frozen_until: Option<Time>,
    /// The wall clock's error.
    pub wall_offset_ms: i64,
    /// Speed of the monotonic clock: 1,000,000 is right.
    pub rate_ppm: u64,
    pub last_line: Option<String>,
    /// This disk was seen to count for a majority: its node holds data and is not recovering.
    pub counts: bool,
    /// Its disk stalls until then, and so do writes and syncs.
    pub stalled_until: Option<Time>,
    /// Each sync takes this much longer.
    pub sync_delay: Duration,
    /// The process accepts requests but does not respond until then.
    pub hangs_until: Option<Time>,
    /// The settings in its configuration file that can be wrong.
    pub setup: Setup,
    /// An operator has done something to this machine that is not repaired yet.
    pub is_mistaken: bool,
    /// The machine is switched off until then.
    pub off_until: Option<Time>,
    /// The machine is switched off permanently.
    pub is_gone: bool,
    /// The quorum of the machine that sent the last part of a snapshot, as it was then.
    pub downloads_from: Option<usize>,
    /// The disk is full or its syncs fail, or did in this life of the process.
    pub disk_ails: bool,
}

/// The settings in a machine's configuration file that operators get wrong.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Setup {
    /// `node.id`; the machine's own number if it is right.
    pub node_id: NodeId,
    /// `controller.quorum.voters`, if it differs from the other machines'.
    pub static_voters: Option<Vec<NodeId>>,
    /// `controller.quorum.voters` of another cluster: its machines, and their node ids.
    pub foreign_voters: Option<Vec<(NodeId, NodeId)>>,
    /// `controller.quorum.bootstrap.servers`, if they differ from the other machines'.
    pub servers: Option<Vec<NodeId>>,
    /// The host in `advertised.listeners`, if it is not the machine's own.
    pub advertised: Option<String>,
    /// `process.roles` says broker.
    pub is_broker: bool,
}

impl Setup {
    /// The correct settings.
    pub fn right(id: NodeId) -> Setup {
        Setup { node_id: id, ..Setup::default() }
    }

    /// Whether the machine pretends to be another one.
    pub fn is_wrong(&self, id: NodeId) -> bool {
        self.node_id != id || self.is_broker
    }
}

/// A running controller: the node and what the server has around it.
pub struct Process {
    pub node: Node,
    pub disk: SimDisk,
    pub log: LogWriter,
    pub reader: LogReader,
    pub desk: SnapshotManager,
    pub votes: VoteFiles,
    pub committed: CommittedStore,
    /// The newest mark, if its save has failed.
    pub unsaved_mark: Option<quorate_base::CommittedMark>,
    /// Held while the process lives.
    pub _lock: Box<dyn DiskLock>,
    pub started: Time,
    pub rate_ppm: u64,
    pub timer: Option<Time>,
    pub timer_generation: u64,
    /// The callers that wait for responses.
    pub replies: BTreeMap<RequestId, Reply>,
    /// The highest number of partitions that its metadata has had. Counted only in storms.
    pub most_partitions: usize,
    pub next_token: RequestId,
    /// Appends that the disk thread has not written yet.
    pub queued: VecDeque<LogAppend>,
    /// The disk thread is at work.
    pub disk_busy: bool,
    /// The last batch written and not synced.
    pub written: Option<OffsetAndEpoch>,
    /// Counts truncations of the log, as the server does.
    pub generation: u64,
    /// The disk thread has ended by a failure.
    pub disk_gone: bool,
    /// The process was told of a failure and stops.
    pub ending: bool,
    pub snapshot_jobs: VecDeque<SnapshotWork>,
    pub snapshot_busy: bool,
    /// How many snapshots in a row it has fetched and could not store.
    pub rejected_snapshots: u32,
    /// Events from the other threads arrive in their order, not before this.
    pub queue_time: Time,
    /// The last two committed images.
    pub published: [Option<Image>; 2],
    /// What other threads respond from, and the end of the applied records.
    pub view: Option<(ReadView, Offset)>,
}

/// The receiver of a response.
#[derive(Clone, Copy, Debug)]
pub struct Reply {
    pub call: CallId,
    pub api: ApiKey,
    pub version: i16,
    pub handler: Handler,
    /// The steps of large decisions that were made before the request arrived.
    pub steps_before: StepCount,
}

/// Work of the snapshot thread.
#[derive(Debug)]
pub enum SnapshotWork {
    Write(Box<SnapshotJob>),
    Download {
        id: OffsetAndEpoch,
        position: u64,
        bytes: Bytes,
    },
    Discard {
        id: OffsetAndEpoch,
    },
    Install {
        id: OffsetAndEpoch,
        committed: Offset,
    },
    /// Retention, because a snapshot is being read.
    Retain,
}

/// A response that lacks bytes from the disk.
#[derive(Debug)]
pub struct Unfilled {
    pub reply: Reply,
    pub response: AnyResponse,
    pub fill: DiskRead,
}

/// The log and the snapshots of a process, to read.
pub struct Source {
    pub log: LogReader,
    pub snapshots: Snapshots,
    pub generation: u64,
}

impl LogSource for Source {
    fn read_log(&self, from: Offset, end: Offset, max_bytes: u32) -> io::Result<Bytes> {
        quorate_node_io::read_log(&self.log, from, end, max_bytes)
    }

    fn read_snapshot(
        &self,
        id: OffsetAndEpoch,
        position: u64,
        max_bytes: u32,
    ) -> io::Result<Option<(Bytes, u64)>> {
        quorate_node_io::read_snapshot(&self.snapshots, id, position, max_bytes)
    }

    fn generation(&self) -> u64 {
        self.generation
    }
}

impl Process {
    /// The source of the bytes that complete responses.
    pub fn source(&self) -> Source {
        Source {
            log: self.reader.clone(),
            snapshots: self.desk.snapshots().clone(),
            generation: self.generation,
        }
    }

    /// The process's monotonic clock, which starts with it.
    pub fn local_time(&self, now: Time) -> Time {
        let nanos = u128::from(now.since(self.started).as_nanos() as u64);
        let nanos = nanos * u128::from(self.rate_ppm) / 1_000_000;
        Time::from_nanos(u64::try_from(nanos).expect("runs are short"))
    }

    /// When the node wants to be called, in the world's time.
    pub fn next_timeout(&self) -> Option<Time> {
        let (local, _why) = self.node.next_timeout()?;
        let nanos = u128::from(local.as_nanos()) * 1_000_000;
        let nanos = nanos.div_ceil(u128::from(self.rate_ppm)).min(u128::from(u64::MAX / 2));
        Some(self.started + Duration::from_nanos(u64::try_from(nanos).expect("bounded")))
    }
}

impl Host {
    /// The columns of the trace.
    pub fn line(&self, status: Status) -> String {
        let process = self.process.as_ref().expect("it runs");
        let active = if status.active { "*" } else { "" };
        let role = format!("{}{active}", status.role);
        let leader = status.leader.map_or("-".to_owned(), |id| id.to_string());
        let watermark = status.high_watermark.map_or("-".to_owned(), |offset| offset.to_string());
        let raft = process.node.raft();
        format!(
            "{role:<11} {:>3}/{leader:<2} {}..{} s{} {watermark}/{}",
            status.epoch,
            raft.log_start(),
            status.log_end,
            process.log.synced_end(),
            status.applied,
        )
    }
}
