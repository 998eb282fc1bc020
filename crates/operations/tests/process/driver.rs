//! A small driver: a topic and a cluster in memory, in which everything succeeds at once unless a test says otherwise.

use quorate_balancer::Request;
use quorate_base::{NodeId, Now, Offset, Time};
use quorate_operations::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub struct Driver {
    pub process: Process,
    pub now: Now,
    pub log: Vec<(Offset, Record)>,
    pub cluster: ObservedCluster,
    /// The next plan's moves: partition and target.
    pub plan: Vec<(TopicPartition, Vec<NodeId>)>,
    /// The replicas on the way to all of these targets.
    pub via: Vec<Vec<NodeId>>,
    /// The log directories in all of these moves.
    pub directories: BTreeMap<NodeId, String>,
    /// The brokers on which all of these moves need room.
    pub needs_room: Vec<NodeId>,
    /// The bytes that each broker may get beyond the plan.
    pub room_bytes: Option<u64>,
    pub responses: BTreeMap<RequestNumber, Result<ClientResponse, Refused>>,
    pub lines: Vec<String>,
    /// All requests that Kafka got.
    pub sent: Vec<KafkaRequest>,
    /// Moves end only when a test says so.
    pub holds_moves: bool,
    /// Brokers that do not list their log directories.
    pub paused: BTreeSet<NodeId>,
    /// The brokers' metadata is so old that they show no configuration entries.
    pub lags: bool,
    /// Clients that have disconnected without an event.
    pub disconnected: BTreeSet<RequestNumber>,
    /// The topic cannot be read.
    pub is_unreadable: bool,
    /// No record can be written.
    pub is_unwritable: bool,
    pub coordinator: Coordinator,
    /// Brokers are too busy for new connections.
    pub is_busy: bool,
    /// The last look before a request takes too long.
    pub is_slow: bool,
    /// Responses that Kafka gives instead of success.
    pub refuses: Option<String>,
    /// This broker gets no new metadata, so it shows entries that were removed.
    pub stale: Option<NodeId>,
    /// Entries that another client sets again before each observation.
    pub forced: BTreeMap<ConfigKey, String>,
    pub has_exited: bool,
    /// Brokers that the last plan had to leave out.
    pub restrictions: Restrictions,
    /// Configuration entries that were read at the last observation.
    pub observed_entries: usize,
    requests: u64,
}

/// Kafka's coordinator of transactions, which every take-over needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Coordinator {
    Works,
    Missing,
    /// It does not respond, which takes a while.
    Silent,
}

pub fn partition(number: u32) -> TopicPartition {
    TopicPartition { topic: "orders".to_owned(), partition: number }
}

pub fn call(request: Request) -> Call {
    Call {
        parameters: Parameters {
            request,
            excluded_topics: None,
            destination_brokers: Vec::new(),
            goals: Vec::new(),
            skip_hard_goals: false,
            data_max_mb: None,
            limits: MoveLimits::default(),
        },
        request_line: "POST /kafkacruisecontrol/remove_broker".to_owned(),
        client: "10.0.0.1".to_owned(),
        reason: Some("test".to_owned()),
        received_ms: 1_700_000_000_000,
        only_proposed: false,
        seen_proposal: None,
    }
}

impl Driver {
    /// Brokers 0 to 3 and partitions with these replicas.
    pub fn new(replicas: &[&[NodeId]]) -> Driver {
        let broker = || ObservedBroker { is_alive: true, rack: String::new() };
        let placed = |replicas: &&[NodeId]| ObservedPartition {
            replicas: replicas.to_vec(),
            in_sync: replicas.to_vec(),
            leader: replicas.first().copied(),
            ..ObservedPartition::default()
        };
        Driver {
            process: Process::new(Settings::default(), 1),
            now: Now { time: Time::from_millis(1), wall_ms: 1_700_000_000_000 },
            log: Vec::new(),
            cluster: ObservedCluster {
                brokers: (0..4).map(|id| (NodeId(id), broker())).collect(),
                partitions: (0..)
                    .zip(replicas)
                    .map(|(id, it)| (partition(id), placed(it)))
                    .collect(),
                ..Default::default()
            },
            plan: Vec::new(),
            via: Vec::new(),
            directories: BTreeMap::new(),
            needs_room: Vec::new(),
            room_bytes: None,
            responses: BTreeMap::new(),
            lines: Vec::new(),
            sent: Vec::new(),
            holds_moves: false,
            paused: BTreeSet::new(),
            lags: false,
            disconnected: BTreeSet::new(),
            is_unreadable: false,
            is_unwritable: false,
            coordinator: Coordinator::Works,
            is_busy: false,
            is_slow: false,
            refuses: None,
            stale: None,
            forced: BTreeMap::new(),
            has_exited: false,
            restrictions: Restrictions::default(),
            observed_entries: 0,
            requests: 0,
        }
    }

    /// Another process with the same topic and cluster.
    pub fn restart(&mut self, settings: Settings) {
        self.process = Process::new(settings, self.requests + 100);
    }

    /// Lets time pass, with all timeouts.
    pub fn pass(&mut self, duration: Duration) {
        let end = self.now.time + duration;
        while let Some((at, _)) = self.process.next_timeout()
            && at <= end
        {
            self.set_time(at.max(self.now.time + Duration::from_millis(1)));
            self.step(Event::Timeout);
        }
        self.set_time(end);
    }

    fn set_time(&mut self, time: Time) {
        let elapsed = time.since(self.now.time);
        self.now.wall_ms += i64::try_from(elapsed.as_millis()).unwrap();
        self.now.time = time;
    }

    /// Sends a request and returns its number.
    pub fn request(&mut self, request: ClientRequest) -> RequestNumber {
        self.requests += 1;
        let number = RequestNumber(self.requests);
        self.step(Event::Request(number, request));
        number
    }

    /// The task that a request gets.
    pub fn task(&mut self, request: ClientRequest) -> Task {
        match self.respond(request) {
            Ok(ClientResponse::Task(task)) => *task,
            other => panic!("{other:?}"),
        }
    }

    pub fn respond(&mut self, request: ClientRequest) -> Result<ClientResponse, Refused> {
        let number = self.request(request);
        self.responses.remove(&number).expect("a response")
    }

    /// What is known of a task.
    pub fn status(&mut self, id: TaskId) -> Task {
        match self.respond(ClientRequest::Tasks(vec![id])) {
            Ok(ClientResponse::Tasks(mut tasks)) => tasks.pop().expect("the task"),
            other => panic!("{other:?}"),
        }
    }

    /// Ends all moves. A leader that stays a replica still leads.
    pub fn end_moves(&mut self) {
        for it in self.cluster.partitions.values_mut() {
            if let Some(to) = it.target.take() {
                it.leader = it.leader.filter(|id| to.contains(id)).or(to.first().copied());
                it.in_sync = to.clone();
                it.replicas = to;
            }
        }
    }

    pub fn fail_disk(&mut self, broker: i32, path: &str) {
        self.cluster.failed_disks.entry(NodeId(broker)).or_default().push(path.to_owned());
    }

    pub fn step(&mut self, event: Event) {
        let mut events = std::collections::VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let mut actions = Vec::new();
            self.process.step(self.now, event, &mut actions);
            for action in actions {
                events.extend(self.execute(action));
            }
        }
    }

    fn execute(&mut self, action: Action) -> Option<Event> {
        self.cluster.configs.extend(self.forced.clone());
        Some(match action {
            Action::ReadTopic(waiter) => {
                let is_connected = match waiter {
                    Waiter::Client(number) => !self.disconnected.contains(&number),
                    Waiter::Executor => true,
                };
                let end = self.log.len() as Offset;
                let result = match self.is_unreadable {
                    true => Err(Failure { why: "no leader".to_owned() }),
                    false => Ok(TopicContent { records: self.log.clone(), end }),
                };
                Event::TopicRead { waiter, result, is_connected }
            }
            Action::Write(number, _) if self.is_unwritable => {
                let failure = Failure { why: "not acknowledged".to_owned() };
                Event::Written(Waiter::Client(number), WriteResult::Unknown(failure))
            }
            Action::WriteAsOwner(_) if self.is_unwritable => {
                let failure = Failure { why: "not acknowledged".to_owned() };
                Event::Written(Waiter::Executor, WriteResult::Unknown(failure))
            }
            Action::TakeOver if self.coordinator == Coordinator::Silent => return None,
            Action::TakeOver if self.is_unwritable || self.coordinator == Coordinator::Missing => {
                Event::TakenOver(Err(Failure { why: "no coordinator".to_owned() }))
            }
            Action::Write(number, records) => {
                self.append(records);
                Event::Written(Waiter::Client(number), WriteResult::Written)
            }
            Action::WriteAsOwner(records) => {
                self.append(records);
                Event::Written(Waiter::Executor, WriteResult::Written)
            }
            Action::TakeOver => Event::TakenOver(Ok(())),
            Action::Observe(entries, listed) => {
                let mut cluster = self.cluster.clone();
                cluster.listed = &(&(&listed | &cluster.cordoned)
                    | &cluster.failed_disks.keys().copied().collect())
                    - &self.paused;
                cluster.configs.retain(|key, _| entries.contains(key) && !self.lags);
                self.observed_entries = entries.len();
                Event::Observed(Ok(cluster))
            }
            Action::Plan(number, parameters, restrictions) => {
                self.restrictions = restrictions;
                Event::Planned(number, self.make_plan(&parameters))
            }
            Action::ObserveMoves(_) | Action::ObserveForStop if self.is_slow => {
                Event::Observed(Err(Failure { why: "no response in time".to_owned() }))
            }
            Action::ObserveForStop => Event::Observed(Ok(self.cluster.clone())),
            Action::ObserveMoves(entries) => {
                let ObservedCluster { mut partitions, mut configs, .. } = self.cluster.clone();
                partitions.retain(|_, it| it.target.is_some());
                configs.retain(|key, _| entries.contains(key) && !self.lags);
                Event::Observed(Ok(ObservedCluster { partitions, configs, ..Default::default() }))
            }
            Action::Inspect(number) => {
                let listed =
                    &BTreeSet::from_iter(self.cluster.brokers.keys().copied()) - &self.paused;
                Event::Inspected(number, Ok(ObservedCluster { listed, ..self.cluster.clone() }))
            }
            Action::Send(requests) => {
                let responses = requests.iter().map(|it| self.execute_request(it)).collect();
                self.sent.extend(requests);
                if !self.holds_moves {
                    self.end_moves();
                }
                Event::Sent(responses)
            }
            Action::Respond(number, response) => {
                self.responses.insert(number, response);
                return None;
            }
            Action::Log(_, line) => {
                self.lines.push(line);
                return None;
            }
            Action::Exit => {
                self.has_exited = true;
                return None;
            }
            Action::StartTimer | Action::StopTimer => return None,
        })
    }

    /// Records go through their encoding, as in Kafka.
    fn append(&mut self, records: Vec<Record>) {
        for record in records {
            let (key, value) = record.encode().unwrap();
            let read = Record::decode(key.as_bytes(), value.as_deref().map(str::as_bytes));
            assert_eq!(read, record);
            self.log.push((self.log.len() as Offset, read));
        }
    }

    fn make_plan(&self, parameters: &Parameters) -> Result<NewPlan, Refused> {
        if let Request::RemoveBrokers(ids) = &parameters.request {
            let unknown: Vec<NodeId> =
                ids.iter().copied().filter(|id| !self.cluster.brokers.contains_key(id)).collect();
            if !unknown.is_empty() {
                return Err(Refused::UnknownBrokers(unknown));
            }
            if ids.is_empty() {
                let cluster = self.cluster.clone();
                return Ok(NewPlan { moves: Vec::new(), report: Report::default(), cluster });
            }
        }
        let moves = self.plan.iter().map(|(partition, to)| PartitionMove {
            topic_id: Some(self.cluster.partitions[partition].topic_id.to_string()),
            via: self.via.clone(),
            partition: partition.clone(),
            from: self.cluster.partitions[partition].replicas.clone(),
            to: to.clone(),
            leader: None,
            directories: self.directories.clone(),
            needs_room: self.needs_room.clone(),
            elects_leader: matches!(
                parameters.request,
                Request::PreferredLeaders | Request::DemoteBrokers(_)
            ),
            bytes: 5 * 1024 * 1024,
        });
        let mut report = Report::default();
        report.summary.score_before = f64::NAN;
        for (id, it) in &self.cluster.brokers {
            let (broker, is_alive) = (*id, it.is_alive);
            report.before.push(BrokerLoad { broker, is_alive, ..BrokerLoad::default() });
            report.after.push(BrokerLoad {
                broker,
                room_bytes: self.room_bytes,
                ..BrokerLoad::default()
            });
        }
        Ok(NewPlan { moves: moves.collect(), report, cluster: self.cluster.clone() })
    }

    fn execute_request(&mut self, request: &KafkaRequest) -> KafkaResponse {
        if self.is_busy {
            return KafkaResponse::NotSent(Failure { why: "no connection in time".to_owned() });
        }
        if let Some(why) = &self.refuses {
            return KafkaResponse::Refused(Failure { why: why.clone() });
        }
        if matches!(request, KafkaRequest::Move(it) if it.to.iter().any(|id| self.cluster.cordoned.contains(id)))
        {
            return KafkaResponse::NotSent(Failure { why: "a broker is cordoned".to_owned() });
        }
        let partitions = &mut self.cluster.partitions;
        match request {
            KafkaRequest::Move(it) => {
                partitions.get_mut(&it.partition).unwrap().target = Some(it.to.clone());
            }
            KafkaRequest::CancelMove(it) => partitions.get_mut(it).unwrap().target = None,
            KafkaRequest::MoveDirectory(it, broker, directory) => {
                let it = partitions.get_mut(it).unwrap();
                it.next_directories.remove(broker);
                let copies = self.holds_moves && it.directories.get(broker) != Some(directory);
                let directories =
                    if copies { &mut it.next_directories } else { &mut it.directories };
                directories.insert(*broker, directory.clone());
            }
            KafkaRequest::ElectPreferredLeader(it) => {
                let it = partitions.get_mut(it).unwrap();
                it.leader = it.replicas.first().copied();
            }
            KafkaRequest::SetConfig(key, value) => {
                self.cluster.configs.insert(key.clone(), value.clone());
            }
            KafkaRequest::RemoveConfig(ConfigKey::Broker(id, _)) if self.stale == Some(*id) => {}
            KafkaRequest::RemoveConfig(key) => {
                self.cluster.configs.remove(key);
            }
        }
        KafkaResponse::Accepted
    }
}
