//! The state that is explored: balancer processes, the internal topic, a Kafka cluster and a client. The processes are the
//! product's own. A process that is frozen is one that takes no step while others do.

use quorate_base::{NodeId, Now, Offset, Time};
use quorate_operations::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The time at which every step happens. Only waiting for the send limit takes time.
pub const NOW: Time = Time::from_millis(1_000_000);
pub const LIMIT: Duration = Duration::from_secs(3);
/// A time that never comes.
pub const FOREVER: Duration = Duration::from_secs(24 * 3600);
/// The broker that a removal drains and that an addition fills.
pub const DRAINED: NodeId = NodeId(3);
/// The broker that may die.
pub const MORTAL: NodeId = NodeId(2);
pub const BROKERS: [NodeId; 4] = [NodeId(0), NodeId(1), NodeId(2), NodeId(3)];

/// Who did something to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum By {
    Balancer,
    Other,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Partition {
    pub replicas: Vec<NodeId>,
    pub target: Option<(Vec<NodeId>, By)>,
    /// Another administrator moved it once.
    pub is_foreign: bool,
    /// Only with [`Scenario::has_details`]; otherwise the first replica that is alive leads.
    pub leader: Option<NodeId>,
    /// Brokers with the replica on their second disk.
    pub on_second_disk: BTreeSet<NodeId>,
    /// Brokers that copy it there.
    pub copying: BTreeSet<NodeId>,
    /// This broker has its replica, or a new one, on a disk that has failed.
    pub on_failed_disk: Option<NodeId>,
}

impl Partition {
    /// Whether this broker can read and write the partition.
    pub fn works_on(&self, broker: &NodeId, alive: &BTreeSet<NodeId>) -> bool {
        alive.contains(broker) && self.on_failed_disk != Some(*broker)
    }

    /// Whether this broker has a replica, or gets one.
    pub fn is_on(&self, broker: NodeId) -> bool {
        self.replicas.contains(&broker)
            || self.target.as_ref().is_some_and(|(to, _)| to.contains(&broker))
    }

    /// Another replica leads if the leader cannot.
    pub fn replace_leader(&mut self, alive: &BTreeSet<NodeId>) {
        let can_lead = |id: &NodeId| self.works_on(id, alive) && self.replicas.contains(id);
        if self.leader.is_some_and(|id| !can_lead(&id)) {
            self.leader = self.replicas.iter().copied().find(can_lead).or(self.leader);
        }
    }
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub struct Cluster {
    pub partitions: BTreeMap<TopicPartition, Partition>,
    pub alive: BTreeSet<NodeId>,
    pub gone: BTreeSet<NodeId>,
    pub configs: BTreeMap<ConfigKey, (String, By)>,
    /// With throttles, there are cordons too.
    pub can_cordon: bool,
    /// A new broker with a new disk has the id of the drained one.
    pub has_new_broker: bool,
}

/// What a process has begun and not finished.
#[derive(Clone, PartialEq, Hash, Debug)]
pub enum Pending {
    Nothing,
    TakeOver,
    Write(Vec<Record>),
    Send(Vec<KafkaRequest>),
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub struct Slot {
    pub process: Process,
    pub pending: Pending,
    /// The timer that kills it runs.
    pub has_timer: bool,
    /// It initialised the transactional id last.
    pub is_latest: bool,
    /// Another administrator changed the subject of its pending requests after its last observation.
    pub is_overtaken: bool,
    /// Requests that it sent after another process took over.
    pub late_sends: u8,
    /// The record of a client's stop. Kafka has not confirmed it yet, because a broker is frozen.
    pub waiting_stop: Option<Vec<Record>>,
}

/// A request of a client that a slow process holds. The client gave up.
#[derive(Clone, PartialEq, Hash, Debug)]
pub struct Slow {
    pub process: Process,
    pub number: RequestNumber,
    /// Whether it chooses the highest brokers if it makes a plan.
    pub prefers_high: bool,
    /// What it has not finished.
    pub next: SlowStep,
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub enum SlowStep {
    Read,
    Write(Vec<Record>),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    Propose,
    Approve,
    Poll(TaskId),
    Finished(TaskId),
}

/// The client behaves like Strimzi's operator.
#[derive(Clone, PartialEq, Hash, Debug)]
pub struct Client {
    /// The operation that it wants, as an index into `Scenario::operations`.
    pub index: usize,
    pub step: Step,
    /// The proposal that it saw last.
    pub seen: Option<TaskId>,
    /// The plans that it approved.
    pub approved: BTreeSet<TaskId>,
    /// It has approved a plan after something else had changed the cluster.
    pub has_approved_outdated: bool,
    /// Tasks that were reported as completed, with their operation.
    pub completed: BTreeMap<TaskId, usize>,
    /// Tasks that it wanted to stop.
    pub stopped: BTreeSet<TaskId>,
}

/// How many faults are left.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Faults {
    /// Take-overs while the owner lives.
    pub takeovers: u8,
    pub crashes: u8,
    /// A broker dies or returns.
    pub brokers: u8,
    /// A disk of the broker that may die fails, with one replica.
    pub disks: u8,
    /// The transaction coordinator fails or returns.
    pub coordinators: u8,
    pub lost_responses: u8,
    pub stops: u8,
    /// Stops whose record waits for a frozen broker.
    pub waiting_stops: u8,
    /// The client repeats its last request when all is done.
    pub repeats: u8,
    /// Requests that a slow process executes after the client gave up.
    pub slow: u8,
    /// The client requests another plan before it approves.
    pub refreshes: u8,
    pub other_moves: u8,
    pub other_throttles: u8,
    /// A new broker gets the id of the deleted one when all is done.
    pub new_brokers: u8,
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub struct World {
    pub log: BTreeMap<Key, (Offset, Record)>,
    /// Counts proposals and approvals only: the order of other records has no effect, and must not make states different.
    pub end: Offset,
    pub slots: Vec<Slot>,
    /// Requests without a response. They arrive within the send limit or never.
    pub under_way: Vec<(Vec<KafkaRequest>, bool)>,
    pub slow: Option<Slow>,
    pub cluster: Cluster,
    pub client: Client,
    pub faults: Faults,
    /// See [`crate::faults::Fault::TargetNotRunning`].
    pub has_dead_target: bool,
    /// Without it, only clients can write.
    pub has_coordinator: bool,
}

/// What a run explores.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Whether each operation removes the drained broker; otherwise it adds it.
    pub operations: Vec<bool>,
    /// The client requests a plan before each run. Otherwise it only runs, and operations of the same kind are equal requests.
    pub proposes: bool,
    pub processes: usize,
    pub partitions: usize,
    /// The internal topic is on this cluster too, and can become unwritable.
    pub has_own_topic: bool,
    pub throttles: bool,
    /// Another administrator has cordoned the drained broker.
    pub has_others_cordon: bool,
    /// Plans choose leaders and disks, too.
    pub has_details: bool,
    pub faults: Faults,
    pub mutant: Option<Mutant>,
    /// Kafka lets a fenced producer write.
    pub is_unfenced: bool,
    /// Requests break the send limit: they may arrive at any time later.
    pub is_late: bool,
}

impl Default for Scenario {
    fn default() -> Scenario {
        Scenario {
            operations: vec![true],
            proposes: true,
            processes: 2,
            partitions: 2,
            has_own_topic: false,
            throttles: false,
            has_others_cordon: false,
            has_details: false,
            faults: Faults::default(),
            mutant: None,
            is_unfenced: false,
            is_late: false,
        }
    }
}

impl Scenario {
    pub fn settings(&self) -> Settings {
        let late = if self.is_late { FOREVER } else { Duration::ZERO };
        Settings {
            send_limit: LIMIT,
            poll: Duration::ZERO,
            idle_look: Duration::ZERO,
            heartbeat: FOREVER,
            take_over_after: Duration::ZERO,
            dead_broker_after: Duration::ZERO,
            late_requests: late,
            unrecorded_stop: Duration::ZERO,
            mutant: self.mutant,
            ..Settings::default()
        }
    }

    pub fn process(&self) -> Process {
        Process::new(self.settings(), 7)
    }

    pub fn slot(&self) -> Slot {
        Slot {
            process: self.process(),
            pending: Pending::Nothing,
            has_timer: false,
            is_latest: false,
            is_overtaken: false,
            late_sends: 0,
            waiting_stop: None,
        }
    }

    pub fn first(&self) -> World {
        let placed = |replicas: [NodeId; 2]| Partition {
            replicas: replicas.to_vec(),
            target: None,
            is_foreign: false,
            leader: self.has_details.then_some(replicas[0]),
            on_second_disk: BTreeSet::new(),
            copying: BTreeSet::new(),
            on_failed_disk: None,
        };
        let adds = self.operations.first() == Some(&false);
        let places = match (adds, self.has_details) {
            (true, _) => [[0, 1], [0, 1]],
            (false, false) => [[0, 3], [1, 3]],
            // The broker that may die has a replica that gets another disk.
            (false, true) => [[MORTAL.0, NodeId(3).0], [NodeId(1).0, NodeId(3).0]],
        };
        let mut partitions: BTreeMap<TopicPartition, Partition> =
            (0..self.partitions).map(|p| (partition(p), placed(places[p].map(NodeId)))).collect();
        if self.has_own_topic {
            let own = Partition { leader: None, ..placed([2, 3].map(NodeId)) };
            partitions.insert(own_topic(), own);
        }
        let others_cordon = || (cordon(DRAINED), ("*".to_owned(), By::Other));
        let other = OtherFields::new;
        let broker = |id| Record::Broker(id, Broker { version: VERSION, other: other() });
        World {
            log: BROKERS.iter().map(|id| (Key::Broker(*id), (0, broker(*id)))).collect(),
            end: 0,
            slots: (0..self.processes).map(|_| self.slot()).collect(),
            under_way: Vec::new(),
            slow: None,
            cluster: Cluster {
                partitions,
                alive: BROKERS.into(),
                gone: BTreeSet::new(),
                configs: self.has_others_cordon.then(others_cordon).into_iter().collect(),
                can_cordon: self.throttles,
                has_new_broker: false,
            },
            client: Client {
                index: 0,
                step: Step::Propose,
                seen: None,
                approved: BTreeSet::new(),
                has_approved_outdated: false,
                completed: BTreeMap::new(),
                stopped: BTreeSet::new(),
            },
            faults: self.faults,
            has_dead_target: false,
            has_coordinator: true,
        }
    }

    pub fn parameters(&self, index: usize) -> Parameters {
        let request = match self.operations[index] {
            true => quorate_balancer::Request::RemoveBrokers(vec![DRAINED]),
            false => quorate_balancer::Request::AddBrokers(vec![DRAINED]),
        };
        let rate = self.throttles.then_some(1000);
        Parameters {
            request,
            excluded_topics: None,
            destination_brokers: Vec::new(),
            goals: Vec::from_iter(self.proposes.then(|| index.to_string())),
            skip_hard_goals: false,
            data_max_mb: None,
            limits: MoveLimits { throttle_bytes_per_second: rate, ..MoveLimits::default() },
        }
    }

    pub fn call(&self, index: usize) -> Call {
        Call {
            parameters: self.parameters(index),
            request_line: String::new(),
            client: String::new(),
            reason: None,
            received_ms: 0,
            only_proposed: false,
            seen_proposal: None,
        }
    }
}

pub fn partition(number: usize) -> TopicPartition {
    TopicPartition { topic: "t".to_owned(), partition: u32::try_from(number).unwrap() }
}

pub fn cordon(broker: NodeId) -> ConfigKey {
    ConfigKey::Broker(broker, CORDONED_DIRECTORIES.to_owned())
}

/// The disks of each broker.
pub const DISKS: [&str; 2] = ["/a", "/b"];

pub fn own_topic() -> TopicPartition {
    TopicPartition { topic: OPERATIONS_TOPIC.to_owned(), partition: 0 }
}

pub fn now(time: Time) -> Now {
    Now { time, wall_ms: 0 }
}

impl Cluster {
    pub fn observe(&self) -> ObservedCluster {
        let broker =
            |id: &NodeId| ObservedBroker { is_alive: self.alive.contains(id), rack: String::new() };
        let with_failed_disk: BTreeSet<NodeId> =
            self.partitions.values().filter_map(|it| it.on_failed_disk).collect();
        let of = |it: &Partition| {
            let mut replicas = it.target.as_ref().map(|(to, _)| to.clone()).unwrap_or_default();
            let rest = it.replicas.iter().filter(|id| !replicas.contains(id));
            let rest: Vec<NodeId> = rest.copied().collect();
            replicas.extend(rest);
            let disk = |id: &NodeId| {
                let disk = DISKS[usize::from(it.on_second_disk.contains(id))];
                (*id, disk.to_owned())
            };
            let is_listed = |id: &&NodeId| match with_failed_disk.contains(id) {
                true => it.on_failed_disk != Some(**id),
                false => it.leader.is_some() && it.replicas.contains(id),
            };
            let works = |id: &NodeId| it.works_on(id, &self.alive);
            let first_alive = || it.replicas.iter().copied().find(works);
            ObservedPartition {
                topic_id: quorate_base::Uuid::ZERO,
                leader_epoch: 0,
                bytes: 0,
                bytes_to_copy: 0,
                directories: replicas.iter().filter(is_listed).map(disk).collect(),
                next_directories: it.copying.iter().map(|id| (*id, DISKS[1].to_owned())).collect(),
                in_sync: it.replicas.iter().copied().filter(works).collect(),
                leader: it.leader.filter(works).or_else(first_alive),
                target: it.target.as_ref().map(|(to, _)| to.clone()),
                adding: replicas.iter().copied().filter(|id| !it.replicas.contains(id)).collect(),
                replicas,
            }
        };
        let directory = (DRAINED, quorate_base::Uuid([1 + u8::from(self.has_new_broker); 16]));
        ObservedCluster {
            metadata_directories: self.alive.get(&DRAINED).map(|_| directory).into_iter().collect(),
            lacks_fenced: false,
            disks: BTreeMap::new(),
            failed_disks: with_failed_disk
                .iter()
                .map(|id| (*id, vec!["/failed".to_owned()]))
                .collect(),
            cordoned: BROKERS.into_iter().filter(|id| self.is_cordoned(*id)).collect(),
            can_cordon: self.alive.iter().copied().filter(|_| self.can_cordon).collect(),
            listed: self.alive.iter().copied().collect(),
            brokers: BROKERS
                .iter()
                .filter(|id| !self.gone.contains(id))
                .map(|id| (*id, broker(id)))
                .collect(),
            partitions: self.partitions.iter().map(|(id, it)| (id.clone(), of(it))).collect(),
            configs: self.configs.iter().map(|(key, (it, _))| (key.clone(), it.clone())).collect(),
        }
    }

    pub fn is_cordoned(&self, broker: NodeId) -> bool {
        self.configs.contains_key(&cordon(broker))
    }

    /// The internal topic needs two replicas in sync.
    pub fn is_writable(&self) -> bool {
        let own = self.partitions.get(&own_topic());
        own.is_none_or(|it| {
            it.replicas.iter().filter(|id| it.works_on(id, &self.alive)).count() >= 2
        })
    }

    /// Whether such an entry of the balancer is left. Only a broker itself can remove its own.
    pub fn has_own(&self, counts: impl Fn(&ConfigKey) -> bool) -> bool {
        self.configs.iter().any(|(key, (_, by))| {
            let is_alive = match key {
                ConfigKey::Broker(broker, _) => self.alive.contains(broker),
                ConfigKey::Topic(..) => true,
            };
            *by == By::Balancer && is_alive && counts(key)
        })
    }

    pub fn holds(&self, broker: NodeId) -> bool {
        self.partitions.values().any(|it| it.is_on(broker))
    }
}

impl World {
    pub fn content(&self) -> TopicContent {
        let mut records: Vec<_> = self.log.values().cloned().collect();
        records.sort_by_key(|(offset, _)| *offset);
        TopicContent { records, end: self.end }
    }

    /// Adds a record.
    pub fn append(&mut self, record: &Record) {
        let key = record.key().unwrap();
        let offset = match record {
            Record::Deleted(key) => {
                self.log.remove(key);
                return;
            }
            Record::Proposal(..) | Record::Approval(..) => {
                self.end += 1;
                self.end - 1
            }
            // The offset of the last record tells which approvals came too late.
            Record::Operation(_, operation) if operation.phase.is_final() => self.end,
            _ => 0,
        };
        self.log.insert(key, (offset, record.clone()));
    }

    pub fn operation(&self, id: TaskId) -> Option<&Operation> {
        match self.log.get(&Key::Operation(id)) {
            Some((_, Record::Operation(_, operation))) => Some(operation),
            _ => None,
        }
    }

    pub fn operations(&self) -> impl Iterator<Item = (TaskId, &Operation)> {
        self.log.values().filter_map(|(_, record)| match record {
            Record::Operation(id, operation) => Some((*id, &**operation)),
            _ => None,
        })
    }

    /// Whether the client has learned that a removal is completed, and has not wanted the broker back since.
    pub fn is_drained(&self, scenario: &Scenario) -> bool {
        let wanted = || scenario.operations.iter().take(self.client.index + 1);
        self.client.completed.values().any(|index| wanted().skip(*index).all(|removes| *removes))
    }

    pub fn owner(&self) -> Option<&Arc<Owner>> {
        match self.log.get(&Key::Owner) {
            Some((_, Record::Owner(owner))) => Some(owner),
            _ => None,
        }
    }

    /// The targets of an operation: those of its plan, with later changes.
    pub fn targets(&self, operation: &Operation) -> BTreeMap<TopicPartition, Vec<NodeId>> {
        let mut targets = self.plan(operation.proposal);
        for changed in &operation.changed {
            match &changed.to {
                Some(to) => targets.insert(changed.partition.clone(), to.clone()),
                None => targets.remove(&changed.partition),
            };
        }
        targets
    }

    /// The targets of a proposal.
    pub fn plan(&self, proposal: TaskId) -> BTreeMap<TopicPartition, Vec<NodeId>> {
        let moves = self.moves(proposal).iter();
        moves.map(|it| (it.partition.clone(), it.to.clone())).collect()
    }

    /// The moves of a proposal.
    pub fn moves(&self, proposal: TaskId) -> &[PartitionMove] {
        match self.log.get(&Key::Moves(proposal, 0)) {
            Some((_, Record::Moves(_, _, part))) => &part.moves,
            _ => &[],
        }
    }
}

/// The rule with this name.
pub fn mutant(name: &str) -> Mutant {
    let all = [
        Mutant::ReadsBeforeTakeOver,
        Mutant::SendsUnrecorded,
        Mutant::RecordsFirstRequestOnly,
        Mutant::DerivesTargets,
        Mutant::TrustsResponses,
        Mutant::ForgetsRequested,
        Mutant::LooksOnce,
        Mutant::IgnoresSendLimit,
        Mutant::CompletesRemovalAtOnce,
        Mutant::RepeatsOperations,
        Mutant::RunsAnyPlan,
        Mutant::RunsOutdatedPlan,
        Mutant::MovesToAnyBroker,
        Mutant::TrustsOldResults,
        Mutant::ApprovesNewest,
        Mutant::StopsAny,
        Mutant::IgnoresDisconnects,
        Mutant::SkipsCleanUp,
        Mutant::LiftsCordon,
        Mutant::CordonsLaterBrokers,
    ];
    all.into_iter().find(|it| format!("{it:?}") == name).expect("a rule")
}
