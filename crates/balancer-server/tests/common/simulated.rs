//! The real operations with a simulated cluster. The clock jumps to the next event that the operations wait for.

use quorate_balancer::Request;
use quorate_balancer_server::{PendingRequest, Requests};
use quorate_base::{NodeId, Now, Offset, Time};
use quorate_operations::{
    Action, BrokerLoad, ClientResponse, Event, KafkaRequest, KafkaResponse, NewPlan,
    ObservedBroker, ObservedCluster, ObservedPartition, Parameters, PartitionMove, Process, Record,
    Refused, Report, RequestNumber, Settings, TopicContent, TopicPartition, Waiter, WriteResult,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

type Respond = oneshot::Sender<Result<ClientResponse, Refused>>;

/// The state that survives the end of a process.
#[derive(Default)]
pub struct Kafka {
    pub cluster: ObservedCluster,
    /// The internal topic.
    pub topic: Vec<Record>,
    /// Whether reassignments complete.
    pub moves_end: bool,
    /// Number of requested reassignments.
    pub requested_moves: usize,
    wall_ms: i64,
    starts: u64,
}

impl Kafka {
    /// Ten partitions with two replicas each.
    pub fn new(brokers: &[NodeId]) -> Arc<Mutex<Kafka>> {
        let mut kafka = Kafka { wall_ms: 1_795_387_105_123, ..Kafka::default() };
        for id in brokers {
            let broker = ObservedBroker { is_alive: true, rack: String::new() };
            kafka.cluster.brokers.insert(*id, broker);
        }
        for partition in 0..10 {
            let at = |offset: usize| brokers[(partition as usize + offset) % brokers.len()];
            let replicas = vec![at(0), at(1)];
            let observed = ObservedPartition {
                in_sync: replicas.clone(),
                leader: replicas.first().copied(),
                replicas,
                ..ObservedPartition::default()
            };
            let name = TopicPartition { topic: "orders".into(), partition };
            kafka.cluster.partitions.insert(name, observed);
        }
        Arc::new(Mutex::new(kafka))
    }

    pub fn replicas_on(&self, broker: NodeId) -> usize {
        self.cluster.partitions.values().filter(|it| it.replicas.contains(&broker)).count()
    }

    /// Applies completed reassignments.
    fn observe(&mut self) -> ObservedCluster {
        for partition in self.cluster.partitions.values_mut() {
            if let Some(target) = partition.target.take_if(|_| self.moves_end) {
                partition.leader = target.first().copied();
                (partition.in_sync, partition.replicas) = (target.clone(), target);
            }
        }
        self.cluster.clone()
    }

    fn change(&mut self, request: &KafkaRequest) {
        match request {
            KafkaRequest::Move(wanted) => {
                self.requested_moves += 1;
                if let Some(partition) = self.cluster.partitions.get_mut(&wanted.partition) {
                    partition.target = Some(wanted.to.clone());
                    let added = wanted.to.iter().filter(|it| !partition.in_sync.contains(it));
                    partition.replicas = partition.in_sync.iter().chain(added).copied().collect();
                }
            }
            KafkaRequest::CancelMove(name) => {
                if let Some(partition) = self.cluster.partitions.get_mut(name) {
                    partition.target = None;
                    partition.replicas = partition.in_sync.clone();
                }
            }
            KafkaRequest::SetConfig(key, value) => {
                self.cluster.configs.insert(key.clone(), value.clone());
            }
            KafkaRequest::RemoveConfig(key) => {
                self.cluster.configs.remove(key);
            }
            KafkaRequest::MoveDirectory(..) | KafkaRequest::ElectPreferredLeader(_) => {}
        }
    }

    /// Empties removed brokers. Any other request moves one partition.
    fn plan(&self, parameters: &Parameters) -> Result<NewPlan, Refused> {
        let removed = match &parameters.request {
            Request::RemoveBrokers(ids) => ids.clone(),
            _ => Vec::new(),
        };
        let unknown: Vec<NodeId> =
            removed.iter().copied().filter(|it| !self.cluster.brokers.contains_key(it)).collect();
        if !unknown.is_empty() {
            return Err(Refused::UnknownBrokers(unknown));
        }
        let mut moves = Vec::new();
        for (name, partition) in &self.cluster.partitions {
            let leaves = |it: &NodeId| match &removed[..] {
                [] => moves.is_empty() && parameters.request == Request::Rebalance,
                removed => removed.contains(it),
            };
            let Some(from) = partition.replicas.iter().copied().find(leaves) else { continue };
            let free = |it: &&NodeId| !partition.replicas.contains(it) && !removed.contains(it);
            let to = *self.cluster.brokers.keys().find(free).expect("a broker has room");
            let replace = |it: &NodeId| if *it == from { to } else { *it };
            moves.push(PartitionMove {
                needs_room: Vec::new(),
                topic_id: None,
                via: Vec::new(),
                leader: None,
                partition: name.clone(),
                from: partition.replicas.clone(),
                to: partition.replicas.iter().map(replace).collect(),
                directories: BTreeMap::new(),
                elects_leader: false,
                bytes: 10 << 20,
            });
        }
        let load = |broker: &NodeId| BrokerLoad { broker: *broker, ..BrokerLoad::default() };
        let loads: Vec<BrokerLoad> = self.cluster.brokers.keys().map(load).collect();
        let report = Report { before: loads.clone(), after: loads, ..Report::default() };
        Ok(NewPlan { moves, report, cluster: self.cluster.clone() })
    }
}

/// A balancer process. Dropping it simulates a crash.
pub struct Simulated {
    pub requests: Requests,
    task: JoinHandle<()>,
}

impl Drop for Simulated {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Simulated {
    pub fn start(kafka: Arc<Mutex<Kafka>>) -> Simulated {
        let (requests, pending) = mpsc::channel(16);
        Simulated { requests, task: tokio::spawn(run(kafka, pending)) }
    }
}

async fn run(kafka: Arc<Mutex<Kafka>>, mut pending: mpsc::Receiver<PendingRequest>) {
    let (seed, wall_start) = {
        let mut kafka = kafka.lock().expect("no panic");
        kafka.starts += 1;
        (kafka.starts, kafka.wall_ms)
    };
    let mut process = Process::new(Settings::default(), seed);
    let mut events = VecDeque::from([Event::Timeout]);
    let mut clients: BTreeMap<RequestNumber, Respond> = BTreeMap::new();
    let (mut read_to, mut next_number, mut time) = (0, 0, Time::ZERO);
    loop {
        while let Some(event) = events.pop_front() {
            let elapsed = time.as_nanos() / 1_000_000;
            let now = Now { time, wall_ms: wall_start + i64::try_from(elapsed).unwrap_or(0) };
            let mut actions = Vec::new();
            process.step(now, event, &mut actions);
            let mut kafka = kafka.lock().expect("no panic");
            kafka.wall_ms = now.wall_ms;
            for action in actions {
                match action {
                    Action::ReadTopic(waiter) => {
                        let new = kafka.topic[read_to..].iter().cloned();
                        let records = (read_to as Offset..).zip(new).collect();
                        read_to = kafka.topic.len();
                        let result = Ok(TopicContent { records, end: read_to as Offset });
                        let is_connected = match waiter {
                            Waiter::Executor => true,
                            Waiter::Client(it) => {
                                clients.get(&it).is_some_and(|it| !it.is_closed())
                            }
                        };
                        events.push_back(Event::TopicRead { waiter, result, is_connected });
                    }
                    Action::Write(number, records) => {
                        kafka.topic.extend(records);
                        events.push_back(Event::Written(
                            Waiter::Client(number),
                            WriteResult::Written,
                        ));
                    }
                    Action::WriteAsOwner(records) => {
                        kafka.topic.extend(records);
                        events.push_back(Event::Written(Waiter::Executor, WriteResult::Written));
                    }
                    Action::TakeOver => events.push_back(Event::TakenOver(Ok(()))),
                    Action::Observe(..) | Action::ObserveMoves(_) | Action::ObserveForStop => {
                        events.push_back(Event::Observed(Ok(kafka.observe())));
                    }
                    Action::Plan(number, parameters, _) => {
                        events.push_back(Event::Planned(number, kafka.plan(&parameters)));
                    }
                    Action::Inspect(number) => {
                        events.push_back(Event::Inspected(number, Ok(kafka.cluster.clone())));
                    }
                    Action::Send(requests) => {
                        requests.iter().for_each(|request| kafka.change(request));
                        let accepted = vec![KafkaResponse::Accepted; requests.len()];
                        events.push_back(Event::Sent(accepted));
                    }
                    Action::Respond(number, response) => {
                        if let Some(respond) = clients.remove(&number) {
                            let _ = respond.send(response);
                        }
                    }
                    Action::StartTimer | Action::StopTimer | Action::Log(..) => {}
                    Action::Exit => return,
                }
            }
        }
        tokio::select! {
            request = pending.recv() => {
                let Some(PendingRequest { request, respond }) = request else { return };
                next_number += 1;
                clients.insert(RequestNumber(next_number), respond);
                events.push_back(Event::Request(RequestNumber(next_number), request));
            }
            () = tokio::time::sleep(Duration::from_millis(2)) => {
                if let Some((at, _)) = process.next_timeout() {
                    time = time.max(at);
                    events.push_back(Event::Timeout);
                }
            }
        }
    }
}
