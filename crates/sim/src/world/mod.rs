//! The state of a run, and its event loop.

mod actions;
mod boot;
mod disk_jobs;
mod host;
mod listeners;
mod network;

pub use boot::{ROOT, voter};
pub use host::{Down, Host, Process, Setup};
pub use network::{CallId, Network, cluster_id, host_id, host_name};

use crate::clients::{Admin, Broker, Race};
use crate::invariants::{Quorums, nobody_waits_long};
use crate::nemesis::Nemesis;
use crate::operator::{Mistake, Operator};
use crate::trace::{Trace, who};
use crate::{Mutant, Options};
use bytes::Bytes;
use quorate_base::{Epoch, NodeId, Now, Prng, Time};
use quorate_node::{Event, RequestId, RpcFailure};
use quorate_protocol::{AnyResponse, ApiKey};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The cluster's id.
pub const CLUSTER: &str = "Kb3vZ0aYTnWq1g7cQ2m5xA";
/// The id of the operator in the network.
pub const OPERATOR: NodeId = NodeId(301);
/// The id of a hostile machine that goes on after the faults have ended.
pub const INTRUDER: NodeId = NodeId(302);
/// A node that does not exist. Only hostile requests name it.
pub const NOBODY: NodeId = NodeId(77);
/// Where every controller listens.
pub const PORT: u16 = 9093;
/// The wall clock when a run begins. Before 2025, the limit for epochs does not grow, and a recovery does not depend on the time.
const WALL_START_MS: i64 = 1_800_000_000_000;

/// Something that happens at a point in simulated time.
#[derive(Debug)]
pub enum SimEvent {
    /// A request reaches the machine of its callee.
    Arrive {
        call: CallId,
        from: NodeId,
        to: NodeId,
        life: u64,
        api: ApiKey,
        version: i16,
        bytes: Bytes,
    },
    /// A response, or the news that there will be none, reaches the caller.
    Answered { call: CallId, result: Result<Bytes, RpcFailure>, peer_down: bool },
    /// The caller has waited long enough.
    TimedOut { call: CallId },
    /// The connection of a request is seen to be closed by its callee.
    Closed { to: NodeId, life: u64, token: RequestId },
    /// Something within a process.
    Local { node: NodeId, life: u64, local: ProcessEvent },
    /// A stopped machine starts its process.
    Boot { node: NodeId },
    /// A disk has room again, and syncs.
    DiskWell { node: NodeId },
    /// Time for the next fault.
    Fault,
    /// An operator makes a mistake, or continues it.
    Mistake(Mistake),
    /// A broker chooses its next action.
    Broker(NodeId),
    /// An administrator chooses its next action.
    Admin(NodeId),
    /// A racer chooses its next action.
    Racer(NodeId),
}

/// What happens within one process.
#[derive(Debug)]
pub enum ProcessEvent {
    /// The node's timer.
    Timer { generation: u64 },
    /// An event for the node, from one of its other threads.
    Event(Box<Event>),
    /// The disk thread writes what is queued.
    DiskWrite,
    /// The save of a mark is repeated.
    SaveMark,
    /// The disk thread's sync is done.
    DiskSynced,
    /// The snapshot thread's next job is done.
    Snapshot,
    /// Old log or snapshot bytes are read for a response.
    Fill(Box<host::Unfilled>),
    /// Committed batches are read from the log.
    ReadLog { from: i64, end: i64, max_bytes: u32 },
    /// A process that must stop has used up its time to transfer leadership.
    ShutdownTimeout,
}

/// A run in progress.
pub struct World {
    pub options: Options,
    pub prng: Prng,
    pub now: Time,
    heap: BTreeMap<(Time, u64), SimEvent>,
    sequence: u64,
    pub hosts: BTreeMap<NodeId, Host>,
    pub network: Network,
    pub brokers: BTreeMap<NodeId, Broker>,
    pub admins: BTreeMap<NodeId, Admin>,
    pub race: Race,
    pub nemesis: Nemesis,
    pub operator: Operator,
    pub invariants: Quorums,
    pub trace: Trace,
    /// The second phase: no more faults.
    pub healed: bool,
    /// Since then, a controller has named `quorate recover`.
    pub told_to_recover: bool,
    /// The highest epoch that had a leader, in any quorum.
    pub last_led_epoch: Epoch,
    /// Since then, these controllers have not recognized a leader's quorum.
    pub told_to_replace: BTreeSet<NodeId>,
}

impl World {
    /// The machines, formatted, and all processes about to start.
    pub fn new(options: Options, trace: Trace) -> World {
        #[cfg(feature = "mutants")]
        quorate_storage::MUTANT.set(match options.mutant {
            Some(Mutant::Storage(mutant)) => Some(mutant),
            _ => None,
        });
        let mut prng = Prng::new(options.seed);
        let network = Network::new(&options);
        let mut world = World {
            now: Time::from_millis(1000),
            heap: BTreeMap::new(),
            sequence: 0,
            hosts: BTreeMap::new(),
            network,
            brokers: BTreeMap::new(),
            admins: BTreeMap::new(),
            race: Race::default(),
            nemesis: Nemesis::new(Prng::new(prng.next_u64())),
            operator: Operator::new(options.seed),
            invariants: Quorums::default(),
            prng,
            trace,
            healed: false,
            told_to_recover: false,
            last_led_epoch: 0,
            told_to_replace: BTreeSet::new(),
            options,
        };
        for id in world.options.node_ids() {
            world.format_host(id);
            let at = world.now + world.up_to(Duration::from_millis(50));
            world.schedule(at, SimEvent::Boot { node: id });
        }
        for n in 0..world.options.broker_count {
            // The ids in between belong to other clients.
            let id = if n < 100 { 101 + n } else { 1001 + n };
            let seed = world.prng.next_u64();
            world.brokers.insert(NodeId(id), Broker::new(NodeId(id), seed));
            world.schedule_in(Duration::from_millis(100), SimEvent::Broker(NodeId(id)));
        }
        for n in 0..world.options.admin_count {
            let id = 201 + n;
            let seed = world.prng.next_u64();
            world.admins.insert(NodeId(id), Admin::new(NodeId(id), seed));
            world.schedule_in(Duration::from_millis(500), SimEvent::Admin(NodeId(id)));
        }
        for n in 0..world.options.racer_count {
            let id = 401 + n;
            let seed = world.prng.next_u64();
            world.race.join(NodeId(id), n.unsigned_abs(), seed);
            world.schedule_in(Duration::from_millis(500), SimEvent::Racer(NodeId(id)));
        }
        world.schedule_in(Duration::from_secs(3), SimEvent::Fault);
        world.plan_mistakes();
        world
    }

    /// Whether that bug is switched on.
    pub fn has(&self, mutant: Mutant) -> bool {
        self.options.mutant == Some(mutant)
    }

    /// A uniform random value up to that limit.
    pub fn up_to(&mut self, most: Duration) -> Duration {
        let nanos = u64::try_from(most.as_nanos()).expect("short");
        Duration::from_nanos(self.prng.below(nanos.max(1)))
    }

    /// Schedules an event.
    pub fn schedule(&mut self, at: Time, happening: SimEvent) {
        assert!(at >= self.now, "nothing happens in the past");
        self.sequence += 1;
        self.heap.insert((at, self.sequence), happening);
    }

    /// Schedules an event after a delay.
    pub fn schedule_in(&mut self, pause: Duration, happening: SimEvent) {
        self.schedule(self.now + pause, happening);
    }

    /// Handles the next event. Returns false if that is after `end`; the time is then set to `end`.
    pub fn advance(&mut self, end: Time) -> bool {
        let Some(entry) = self.heap.first_entry() else { panic!("nothing happens any more") };
        let (at, sequence) = *entry.key();
        if at > end {
            self.now = end;
            return false;
        }
        let happening = entry.remove();
        self.now = at;
        self.trace.mix(at.as_nanos() ^ (sequence << 40));
        self.trace.event();
        // A stopped process gets all waiting events when it continues.
        if let Some(until) = self.frozen_until(&happening) {
            self.schedule(until, happening);
            return true;
        }
        self.handle_event(happening);
        true
    }

    fn frozen_until(&self, happening: &SimEvent) -> Option<Time> {
        let node = match happening {
            SimEvent::Arrive { to, .. } | SimEvent::Closed { to, .. } => *to,
            SimEvent::Local { node, .. } => *node,
            SimEvent::Answered { call, .. } | SimEvent::TimedOut { call } => {
                self.network.calls.get(call)?.caller
            }
            _ => return None,
        };
        let until = self.hosts.get(&node)?.frozen_until?;
        (until > self.now).then_some(until)
    }

    /// Delivers all waiting events to the stopped processes, which then continue.
    pub(crate) fn deliver_to_frozen_hosts(&mut self) {
        let waits = |(key, event): (&(Time, u64), &SimEvent)| {
            (self.frozen_until(event) == Some(key.0)).then_some(*key)
        };
        let held: Vec<(Time, u64)> = self.heap.iter().filter_map(waits).collect();
        for key in held {
            let happening = self.heap.remove(&key).expect("it was found there");
            self.schedule(self.now, happening);
        }
    }

    fn handle_event(&mut self, happening: SimEvent) {
        match happening {
            SimEvent::Arrive { call, from, to, life, api, version, bytes } => {
                if !(self.healed && from == OPERATOR) {
                    self.arrive(call, (from, to), life, api, version, bytes);
                }
            }
            SimEvent::Answered { call, result, peer_down } => {
                self.answered(call, result, peer_down);
            }
            SimEvent::TimedOut { call } => self.answered(call, Err(RpcFailure::Timeout), false),
            SimEvent::Closed { to, life, token } => {
                if let Some(process) = self.process_of_life(to, life)
                    && process.replies.remove(&token).is_some()
                {
                    self.step(to, Event::Cancelled { token });
                }
            }
            SimEvent::Local { node, life, local } => {
                if self.process_of_life(node, life).is_some() {
                    self.local(node, local);
                }
            }
            SimEvent::Boot { node } => self.boot(node),
            SimEvent::DiskWell { node } => self.end_disk_fault(node),
            SimEvent::Fault => self.next_fault(),
            SimEvent::Mistake(mistake) => self.err(mistake),
            SimEvent::Broker(id) => self.broker_turn(id),
            SimEvent::Admin(id) => self.admin_turn(id),
            SimEvent::Racer(id) => self.racer_turn(id),
        }
    }

    fn process_of_life(&mut self, node: NodeId, life: u64) -> Option<&mut Process> {
        let host = self.hosts.get_mut(&node)?;
        if host.life == life { host.process.as_mut() } else { None }
    }

    fn local(&mut self, node: NodeId, local: ProcessEvent) {
        match local {
            ProcessEvent::Timer { generation } => {
                let now = self.now;
                let Some(process) = self.process(node) else { return };
                if process.timer_generation != generation {
                    return;
                }
                process.timer = None;
                let due = process.next_timeout();
                if due.is_some_and(|at| at <= now) {
                    self.step(node, Event::Timeout);
                } else {
                    self.set_timer(node);
                }
            }
            ProcessEvent::Event(event) => self.step(node, *event),
            ProcessEvent::SaveMark => {
                if let Some(mark) = self.process(node).and_then(|it| it.unsaved_mark.take()) {
                    self.save_mark(node, mark);
                }
            }
            ProcessEvent::DiskWrite => self.disk_write(node),
            ProcessEvent::DiskSynced => self.disk_synced(node),
            ProcessEvent::Snapshot => self.snapshot_job(node),
            ProcessEvent::Fill(fill) => self.fill(node, *fill),
            ProcessEvent::ReadLog { from, end, max_bytes } => {
                self.read_log(node, from, end, max_bytes)
            }
            ProcessEvent::ShutdownTimeout => self.stop(node, "stops, as its disk has failed"),
        }
    }

    /// The process of a node, if it runs.
    pub fn process(&mut self, node: NodeId) -> Option<&mut Process> {
        self.hosts.get_mut(&node)?.process.as_mut()
    }

    /// Passes one event to a node, executes all its actions, and checks the invariants.
    pub fn step(&mut self, id: NodeId, event: Event) {
        let now = self.now;
        let mut actions = Vec::new();
        let what = if self.trace.keeps_lines() { describe(&event) } else { String::new() };
        {
            let Some(host) = self.hosts.get_mut(&id) else { return };
            let local = host.local_now(now);
            let Some(process) = &mut host.process else { return };
            process.node.step(local, event, &mut actions);
        }
        self.carry_out(id, actions, &what);
        if let Some(step) = self.options.storm_step
            && let Some(process) = self.process(id)
        {
            let partitions = process.node.committed().topics.partition_count();
            process.most_partitions = process.most_partitions.max(partitions);
            nobody_waits_long(&self.hosts[&id], step, self.brokers.len());
        }
    }

    /// Checks what a step did, then does what it asks for.
    pub fn carry_out(&mut self, id: NodeId, actions: Vec<quorate_node::Action>, what: &str) {
        let host = &self.hosts[&id];
        let node = &host.process.as_ref().expect("it has just moved").node;
        let (status, doubts) = (node.status(), node.raft().is_recovering());
        self.check_recovers(id, node.raft());
        if node.raft().is_leader() {
            self.last_led_epoch = self.last_led_epoch.max(status.epoch);
            self.check_may_lead(id);
        }
        self.invariants.stepped(id, &self.hosts, &actions);
        let counts = !doubts && self.invariants.of(id).holds_data(id);
        if self.trace.keeps_lines()
            && let line = host.line(status)
            && host.last_line.as_deref() != Some(&line)
        {
            self.trace.line(self.now, &who(id), &format!("{line} {what}"));
            self.hosts.get_mut(&id).expect("it exists").last_line = Some(line);
        }
        self.execute(id, actions);
        // A process that died meanwhile may not have saved the end of its recovery.
        let host = self.hosts.get_mut(&id).expect("it exists");
        host.counts |= counts && host.process.is_some();
        self.invariants.of(id).acted(id, &self.hosts);
        if self.options.mistakes == [Mistake::EditsVoters] {
            self.check_list(id);
        }
        if self.options.mistakes.contains(&Mistake::AdvertisesWrongly) {
            self.check_addresses(id);
        }
        if self.options.mistakes.contains(&Mistake::UpgradesAfterLostDisk) {
            self.check_upgrade(id);
        }
        self.set_timer(id);
    }

    /// Sets the node's timer to the time that the node requests.
    fn set_timer(&mut self, id: NodeId) {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let life = host.life;
        let Some(process) = &mut host.process else { return };
        let Some(at) = process.next_timeout() else {
            process.timer = None;
            process.timer_generation += 1;
            return;
        };
        // Even a timeout that is due already comes after the waiting events.
        let at = at.max(now + Duration::from_micros(1));
        if process.timer == Some(at) {
            return;
        }
        process.timer = Some(at);
        process.timer_generation += 1;
        let local = ProcessEvent::Timer { generation: process.timer_generation };
        self.schedule(at, SimEvent::Local { node: id, life, local });
    }

    /// A trace line about something other than a node's state.
    pub fn note(&self, who: &str, what: &str) {
        self.trace.line(self.now, who, what);
    }

    /// The wall clock of a machine without a clock of its own.
    pub fn wall_ms(&self) -> i64 {
        wall_ms(self.now)
    }

    /// Whether a machine runs a controller of the cluster, and not a process that exists because of an operator's
    /// mistake.
    pub fn is_member(&self, id: NodeId) -> bool {
        let host = &self.hosts[&id];
        self.invariants.is_in_cluster(id) && !host.setup.is_wrong(id) && !host.is_gone
    }

    /// The controllers of the cluster.
    pub fn members(&self) -> Vec<NodeId> {
        self.hosts.keys().copied().filter(|id| self.is_member(*id)).collect()
    }

    /// The active controller of the highest epoch.
    pub fn active(&self) -> Option<NodeId> {
        self.hosts
            .values()
            .filter_map(|host| Some((host.process.as_ref()?.node.status(), host.id)))
            .filter(|(status, id)| status.active && self.is_member(*id))
            .max_by_key(|(status, _)| status.epoch)
            .map(|(_, id)| id)
    }
}

fn wall_ms(time: Time) -> i64 {
    WALL_START_MS + i64::try_from(time.as_nanos() / 1_000_000).expect("runs are short")
}

/// The event's name and what identifies it.
fn describe(event: &Event) -> String {
    match event {
        Event::Request { token, request, .. } => format!("{} #{token}", request.api_key()),
        Event::Cancelled { token } | Event::Withdrawn { token } => format!("#{token} is cancelled"),
        Event::PeerAnswered { rpc, result } => {
            let rpc = rpc & !(1 << 63);
            match result {
                Ok(response) => format!("answer {} to rpc {rpc}", AnyResponse::api_key(response)),
                Err(failure) => format!("rpc {rpc}: {failure:?}"),
            }
        }
        Event::PeerDown { node } => format!("c{node}'s process seems gone"),
        Event::BrokerProcessDead { broker, .. } => format!("b{broker}'s process seems gone"),
        Event::ElectionStateSaved { took } => format!("saved its vote in {took:?}"),
        Event::ResponseArriving { rpc } => format!("the response to {rpc} is arriving"),
        Event::Persisted { end } => format!("persisted to {end}"),
        Event::SnapshotWritten { id, .. } => format!("snapshot at {id} is written"),
        Event::SnapshotFailed { id, why } => format!("snapshot at {id} failed: {why}"),
        Event::SnapshotInstalled { id, .. } => format!("snapshot at {id} is installed"),
        Event::SnapshotOfOtherLog { id } => format!("snapshot at {id} is of another log"),
        Event::SnapshotRejected { id, why } => format!("snapshot at {id} rejected: {why}"),
        Event::LogRead { from, .. } => format!("log read from {from}"),
        Event::LogStartMoved { start } => format!("log starts at {start}"),
        Event::SnapshotsDeleted { ids } => format!("{} snapshots deleted", ids.len()),
        Event::WasPaused { length } => format!("was paused for {length:?}"),
        Event::ZooKeeperCopy { copy, .. } => format!("{copy:?}"),
        Event::DiskChecked { can_save_vote } => format!("can save a vote: {can_save_vote}"),
        Event::SlowWorkAhead => "slow work is ahead".to_owned(),
        Event::HeartbeatsQueued { .. } => "heartbeats wait".to_owned(),
        Event::Timeout => "timeout".to_owned(),
        Event::TransferLeader { to } => format!("told to hand leadership to {to:?}"),
        Event::Shutdown => "SIGTERM".to_owned(),
    }
}

impl Host {
    /// Both clocks of this machine, as its process sees them.
    pub fn local_now(&self, now: Time) -> Now {
        let time = self.process.as_ref().map_or(Time::ZERO, |process| process.local_time(now));
        Now { time, wall_ms: wall_ms(now) + self.wall_offset_ms }
    }
}
