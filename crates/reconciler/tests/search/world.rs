//! A small Kubernetes cluster: its objects, Kafka's brokers, the balancer, and the operator process.

use quorate_base::{NodeId, Now};
use quorate_reconciler::{
    BalancerRequest, BalancerState, Broker, Change, Command, KafkaRebalance, Mode, Mutant,
    NodePool, Observed, PoolStatus, Queue, RebalanceRequest, RebalanceSpec, RebalanceState,
    RequestKey, Response, TaskId, TaskStatus, plan,
};
use std::collections::{BTreeMap, BTreeSet};

/// The broker that a scale-down removes.
pub const LAST: NodeId = NodeId(2);
/// The uid of the rebalance that empties [`LAST`].
pub const DRAIN: &str = "drain";
/// The uid of the rebalance that spreads the load over all brokers.
pub const FULL: &str = "full";
/// The uid and name of the rebalance that the operator creates.
const AUTO: &str = "auto";
const POOL: &str = "pool";

/// What a user does at some moment, once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum UserAction {
    /// Lowers the replicas of the pool.
    ScaleDown,
    /// Sets them back.
    ScaleBack,
    Approve(&'static str),
    Stop(&'static str),
    Refresh(&'static str),
    /// Deletes the `KafkaRebalance`.
    Delete(&'static str),
}

/// What may happen, and how often.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// The resources that exist at first.
    pub rebalances: Vec<&'static str>,
    /// Proposals need no approval.
    pub approves_itself: bool,
    pub user: Vec<UserAction>,
    /// The operator process is killed.
    pub crashes: u8,
    /// A change is executed, but the operator sees a failure.
    pub lost_responses: u8,
    /// A change is executed long after the operator saw a failure.
    pub late_changes: u8,
    /// The balancer is down for a while.
    pub balancer_restarts: u8,
    /// The balancer also loses its tasks then, like Cruise Control.
    pub forgets_tasks: bool,
    /// Somebody creates a topic.
    pub new_topics: u8,
    /// The operator empties brokers itself.
    pub has_auto_drain: bool,
    /// Kafka is too old to cordon brokers.
    pub cannot_cordon: bool,
    pub mutant: Option<Mutant>,
}

/// A violated rule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    /// A broker was deleted with replicas on it.
    DeletedWithReplicas,
    /// A broker was deleted, and the rebalance that emptied it was not `Ready`.
    DeletedBeforeReady,
    /// A rebalance has failed although its brokers are empty.
    SuccessIsFailure,
    /// Replicas move, although the rebalance was stopped or deleted.
    MovesWithoutOwner,
    /// One approval led to two executions.
    ExecutedTwice,
    /// One command had several effects.
    RepeatedCommand,
    /// Brokers were removed after the user had cancelled that.
    RemovedAfterCancel,
    /// The operator waits forever, or ends in a wrong state.
    Stuck,
}

/// An execution in the balancer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Execution {
    Running,
    Completed,
    Stopped,
}

/// The balancer's durable state. The newest proposal of a request is executed once.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Balancer {
    pub is_down: bool,
    /// It loses its tasks when it is killed.
    pub is_forgetful: bool,
    /// By task: the request, and the execution. `None`: only a proposal.
    pub tasks: BTreeMap<TaskId, (String, Option<Execution>)>,
    /// By request: the task that used the newest proposal. `None`: it is unused.
    newest: BTreeMap<String, Option<TaskId>>,
    /// The number of the next task.
    next: u8,
}

impl Balancer {
    fn add(&mut self, path: &str, execution: Option<Execution>) -> TaskId {
        let id = TaskId(self.next.to_string());
        self.next += 1;
        self.tasks.insert(id.clone(), (path.to_owned(), execution));
        id
    }

    pub fn running(&self) -> Option<(&TaskId, &str)> {
        let mut tasks = self.tasks.iter();
        let (id, (path, _)) = tasks.find(|(_, (_, it))| *it == Some(Execution::Running))?;
        Some((id, path))
    }

    fn plan(&mut self, key: &RequestKey, request: &RebalanceRequest) -> Response {
        let path = &request.path;
        if !key.executes {
            self.newest.insert(path.clone(), None);
            return Response::Task(self.add(path, None));
        }
        if let Some((id, running)) = self.running() {
            return match running == path {
                true => Response::Task(id.clone()),
                false => Response::NotYet("another operation runs".to_owned()),
            };
        }
        if let Some(Some(used)) = self.newest.get(path) {
            return Response::Task(used.clone());
        }
        let id = self.add(path, Some(Execution::Running));
        self.newest.insert(path.clone(), Some(id.clone()));
        Response::Task(id)
    }
}

/// What the operator process does at the moment.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Operator {
    Idle,
    /// It has read the objects of Kubernetes, but not the brokers and the balancer.
    Reading(Box<Observed>),
    /// It executes a plan that it made from this.
    Executing(Box<Observed>, Vec<Change>),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct World {
    /// Kubernetes, and Kafka's brokers. It has no responses.
    pub truth: Observed,
    pub balancer: Balancer,
    pub operator: Operator,
    pub responses: BTreeMap<RequestKey, Response>,
    /// A change that is still under way, with what the operator had observed.
    pub late: Option<(Box<Observed>, Change)>,
    pub user: Vec<UserAction>,
    pub crashes: u8,
    pub lost_responses: u8,
    pub late_changes: u8,
    pub balancer_restarts: u8,
    pub new_topics: u8,
    /// How many executions the user has approved, by request.
    pub approved: BTreeMap<String, u8>,
    /// What Kafka remembers of unregistered brokers: whether they were cordoned.
    pub unregistered: BTreeMap<NodeId, Option<bool>>,
    /// The status of the drain has been `Ready` or `Stopped`.
    pub has_ended: bool,
    /// The user cancelled a scale-down before the operator could see it.
    pub was_cancelled_in_time: bool,
}

impl World {
    pub fn first(scenario: &Scenario) -> World {
        let ids = [NodeId(0), NodeId(1), LAST];
        let is_cordoned = (!scenario.cannot_cordon).then_some(false);
        let broker = Broker { replicas: 1, is_cordoned };
        let status = PoolStatus { node_ids: ids.into(), warnings: Vec::new() };
        let pool = NodePool { replicas: 3, status, ..NodePool::default() };
        let rebalance = |uid: &&'static str| {
            let spec = match *uid {
                DRAIN => RebalanceSpec {
                    mode: Mode::RemoveBrokers,
                    brokers: vec![LAST],
                    ..RebalanceSpec::default()
                },
                _ => RebalanceSpec::default(),
            };
            let it = KafkaRebalance {
                name: (*uid).to_owned(),
                generation: 1,
                spec,
                approves_itself: scenario.approves_itself,
                command: None,
                status: None,
            };
            ((*uid).to_owned(), it)
        };
        let truth = Observed {
            pools: [(POOL.to_owned(), pool)].into(),
            rebalances: scenario.rebalances.iter().map(rebalance).collect(),
            pods: ids.into(),
            brokers: Some(ids.map(|id| (id, broker.clone())).into()),
            auto_drain: scenario.has_auto_drain.then(|| AUTO.to_owned()),
            mutant: scenario.mutant,
            ..Observed::default()
        };
        let requests = truth.rebalances.values().filter_map(|it| it.spec.request().ok());
        let approved = requests.map(|it| (it.path, u8::from(scenario.approves_itself))).collect();
        World {
            truth,
            balancer: Balancer { is_forgetful: scenario.forgets_tasks, ..Balancer::default() },
            operator: Operator::Idle,
            responses: BTreeMap::new(),
            late: None,
            user: scenario.user.clone(),
            crashes: scenario.crashes,
            lost_responses: scenario.lost_responses,
            late_changes: scenario.late_changes,
            balancer_restarts: scenario.balancer_restarts,
            new_topics: scenario.new_topics,
            approved,
            unregistered: BTreeMap::new(),
            has_ended: false,
            was_cancelled_in_time: false,
        }
    }

    /// The operator reads the brokers and the balancer, after everything else.
    pub fn complete(&self, mut seen: Observed) -> Observed {
        seen.brokers = self.truth.brokers.clone();
        seen.responses = self.responses.clone();
        seen.balancer = if self.balancer.is_down {
            BalancerState::Unavailable("connection refused".to_owned())
        } else {
            let status = |(id, (_, execution)): (&TaskId, &(String, Option<Execution>))| {
                let status = match execution {
                    Some(Execution::Running) => TaskStatus::Active,
                    Some(Execution::Completed) | None => TaskStatus::Completed,
                    Some(Execution::Stopped) => TaskStatus::Failed("it was stopped".to_owned()),
                };
                (id.clone(), status)
            };
            BalancerState::Tasks(self.balancer.tasks.iter().map(status).collect())
        };
        seen
    }

    /// What the operator would do if it read everything now.
    pub fn next_plan(&self) -> Vec<Change> {
        plan(&self.complete(self.truth.clone()), Now::default())
    }

    pub fn replicas(&self, broker: NodeId) -> u64 {
        let brokers = self.truth.brokers.as_ref().expect("Kafka responds");
        brokers.get(&broker).map_or(0, |it| it.replicas)
    }

    pub fn broker(&mut self, broker: NodeId) -> Option<&mut Broker> {
        self.truth.brokers.as_mut().expect("Kafka responds").get_mut(&broker)
    }

    pub fn state(&self, uid: &str) -> Option<RebalanceState> {
        self.truth.rebalances.get(uid)?.status.as_ref().map(|it| it.state)
    }

    pub fn path(&self, uid: &str) -> Option<String> {
        self.truth.rebalances.get(uid)?.spec.request().ok().map(|it| it.path)
    }

    /// Executes a change that was planned from `seen`. `Ok(false)`: an object has changed since.
    pub fn execute(&mut self, seen: &Observed, change: &Change) -> Result<bool, Fault> {
        match change {
            Change::StoreQueue(queue) => {
                if self.truth.queue != seen.queue {
                    return Ok(false);
                }
                self.truth.queue = queue.clone();
            }
            Change::WriteRebalance(uid, status) => {
                if !self.is_unchanged(seen, uid) {
                    return Ok(false);
                }
                let is_empty = self.replicas(LAST) == 0;
                if uid == DRAIN && is_empty && status.state == RebalanceState::NotReady {
                    return Err(Fault::SuccessIsFailure);
                }
                let ended = [RebalanceState::Ready, RebalanceState::Stopped];
                self.has_ended |= uid == DRAIN && ended.contains(&status.state);
                if let Some(resource) = self.truth.rebalances.get_mut(uid) {
                    resource.status = Some(status.clone());
                }
            }
            Change::RemoveCommand(uid, _) => {
                if !self.is_unchanged(seen, uid) {
                    return Ok(false);
                }
                if let Some(resource) = self.truth.rebalances.get_mut(uid) {
                    resource.command = None;
                }
            }
            Change::WritePool(name, status) => {
                if self.truth.pools.get(name) != seen.pools.get(name) {
                    return Ok(false);
                }
                if let Some(pool) = self.truth.pools.get_mut(name) {
                    pool.status = status.clone();
                }
            }
            Change::Request(_) if self.balancer.is_down => return Ok(false),
            Change::Request(BalancerRequest::Plan(key, request)) => {
                let response = self.balancer.plan(key, request);
                self.responses.insert(key.clone(), response);
                let started = self.balancer.tasks.values();
                let started = started.filter(|it| it.0 == request.path && it.1.is_some()).count();
                if started > self.approved.get(&request.path).copied().unwrap_or(0).into() {
                    return Err(Fault::ExecutedTwice);
                }
            }
            // The real request names no task.
            Change::Request(BalancerRequest::Stop(_)) => {
                for (_, execution) in self.balancer.tasks.values_mut() {
                    if *execution == Some(Execution::Running) {
                        *execution = Some(Execution::Stopped);
                    }
                }
            }
            Change::Cordon { broker, is_cordoned } => {
                if let Some(broker) = self.broker(*broker) {
                    broker.is_cordoned = Some(*is_cordoned);
                }
            }
            Change::ApplyDrain(name, brokers) => {
                let generation = self.truth.rebalances.get(name).map_or(1, |it| it.generation + 1);
                let spec = RebalanceSpec {
                    mode: Mode::RemoveBrokers,
                    brokers: brokers.iter().copied().collect(),
                    ..RebalanceSpec::default()
                };
                if let Ok(request) = spec.request() {
                    *self.approved.entry(request.path).or_default() += 1;
                }
                let created = KafkaRebalance {
                    name: name.clone(),
                    generation,
                    spec,
                    approves_itself: true,
                    command: None,
                    status: self.truth.rebalances.get(name).and_then(|it| it.status.clone()),
                };
                self.truth.rebalances.insert(name.clone(), created);
            }
            Change::DeleteRebalance(uid) => {
                self.truth.rebalances.remove(uid);
            }
            Change::WriteKafka(status) => self.truth.kafka = Some(status.clone()),
            Change::CreateServices => self.truth.lacks_services = false,
            Change::CreatePod(id) => {
                self.truth.pods.insert(*id);
                let brokers = self.truth.brokers.as_mut().expect("Kafka responds");
                let can_cordon = brokers.values().all(|it| it.is_cordoned.is_some());
                let kept = self.unregistered.remove(id);
                let is_cordoned = kept.unwrap_or(can_cordon.then_some(false));
                brokers.entry(*id).or_insert(Broker { replicas: 0, is_cordoned });
            }
            Change::DeletePod(id) => {
                self.check_deletion(seen, *id)?;
                self.truth.pods.remove(id);
            }
            Change::Unregister(id) => {
                self.check_deletion(seen, *id)?;
                let brokers = self.truth.brokers.as_mut().expect("Kafka responds");
                if let Some(broker) = brokers.remove(id) {
                    self.unregistered.insert(*id, broker.is_cordoned);
                }
            }
        }
        Ok(true)
    }

    fn is_unchanged(&self, seen: &Observed, uid: &str) -> bool {
        self.truth.rebalances.get(uid) == seen.rebalances.get(uid)
    }

    fn check_deletion(&self, seen: &Observed, broker: NodeId) -> Result<(), Fault> {
        if self.was_cancelled_in_time {
            return Err(Fault::RemovedAfterCancel);
        }
        let of = |it: &Observed| it.brokers.as_ref().and_then(|it| it.get(&broker)).cloned();
        // Without a cordon, a topic can be created after the last look.
        let last_look = of(&self.truth).filter(|it| it.is_cordoned.is_some()).or_else(|| of(seen));
        if last_look.is_some_and(|it| it.replicas > 0) {
            return Err(Fault::DeletedWithReplicas);
        }
        match self.truth.rebalances.contains_key(DRAIN) && !self.has_ended {
            true => Err(Fault::DeletedBeforeReady),
            false => Ok(()),
        }
    }

    /// A user acts.
    pub fn act(&mut self, action: UserAction) {
        let command = |world: &mut World, uid: &str, command: Command| {
            if let Some(resource) = world.truth.rebalances.get_mut(uid) {
                resource.command = Some(command);
            }
        };
        let pool = self.truth.pools.get_mut(POOL).expect("there is a pool");
        match action {
            UserAction::ScaleDown => pool.replicas = 2,
            UserAction::ScaleBack => {
                pool.replicas = 3;
                self.was_cancelled_in_time = !self.truth.queue.is_deleting()
                    && self.operator == Operator::Idle
                    && self.late.is_none();
            }
            UserAction::Approve(uid) => {
                if let Some(path) = self.path(uid) {
                    *self.approved.entry(path).or_default() += 1;
                }
                command(self, uid, Command::Approve);
            }
            UserAction::Stop(uid) => command(self, uid, Command::Stop),
            UserAction::Refresh(uid) => {
                if let Some(path) =
                    self.path(uid).filter(|_| self.truth.rebalances[uid].approves_itself)
                {
                    *self.approved.entry(path).or_default() += 1;
                }
                command(self, uid, Command::Refresh);
            }
            UserAction::Delete(uid) => {
                self.truth.rebalances.remove(uid);
            }
        }
    }

    /// Whether an action makes sense now. Users approve what they see.
    pub fn can_act(&self, action: UserAction) -> bool {
        match action {
            UserAction::Approve(uid) => self.state(uid) == Some(RebalanceState::ProposalReady),
            UserAction::Stop(uid) => self.state(uid) == Some(RebalanceState::Rebalancing),
            UserAction::Refresh(uid) => {
                matches!(
                    self.state(uid),
                    Some(RebalanceState::Rebalancing | RebalanceState::Stopped)
                )
            }
            UserAction::ScaleBack => self.truth.pools[POOL].replicas == 2,
            UserAction::ScaleDown | UserAction::Delete(_) => true,
        }
    }

    /// Whether everything is as the user wants it, and nothing is left over.
    pub fn is_good_end(&self) -> bool {
        use RebalanceState as S;
        let pool = &self.truth.pools[POOL];
        let brokers: BTreeSet<NodeId> =
            self.truth.brokers.iter().flatten().map(|(id, _)| *id).collect();
        let is_emptied = self.replicas(LAST) == 0;
        let mut rebalances = self.truth.rebalances.iter();
        let all_ended = rebalances.all(|(uid, it)| match it.status.as_ref().map(|it| it.state) {
            Some(S::Ready) => uid != DRAIN || is_emptied || self.new_topics == 0,
            Some(S::Stopped) => true,
            // The user has to refresh it.
            Some(S::NotReady) => self.balancer.is_forgetful && !is_emptied,
            Some(S::ProposalReady) => !it.approves_itself,
            _ => false,
        });
        let is_blocked = pool.replicas == 2 && !is_emptied;
        let is_scaled = pool.status.node_ids == brokers
            && self.truth.pods == brokers
            && brokers.len() == pool.replicas + usize::from(is_blocked);
        let cordons = self.truth.brokers.iter().flatten();
        let has_cordon = cordons.filter(|(_, it)| it.is_cordoned == Some(true)).count() > 0;
        // The operator deletes its own rebalance, and a drain leaves nothing on the broker.
        let is_drained = self.truth.auto_drain.is_none()
            || (!self.truth.rebalances.contains_key(AUTO) && !is_blocked);
        all_ended
            && is_drained
            && is_scaled
            && self.balancer.running().is_none()
            && (!has_cordon || pool.replicas == 2)
            && (self.truth.queue.removal.is_none() || pool.replicas == 2)
    }

    /// The queue as it is stored.
    pub fn queue(&self) -> &Queue {
        &self.truth.queue
    }
}
