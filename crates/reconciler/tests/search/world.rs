//! A small Kubernetes cluster: its objects, Kafka, the balancer, the operator process, and a user.

use crate::bad_volumes::BadVolume;
use crate::balancer::{Balancer, Execution};
use crate::disks::{DISK_DRAIN, second_volume};
use crate::nodes::{Node, Process};
use quorate_base::{NodeId, Now};
use quorate_ops::majority;
use quorate_reconciler::{
    AutoRebalance, Broker, Change, Claim, Command, Founding, KafkaRebalance, Metadata, Mode,
    Mutant, NodePool, Observed, PoolStatus, Queue, Reason, RebalanceSpec, RebalanceState,
    RequestKey, Response, Roles, Shape, Volume, Voter, plan, stop_questions,
};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The broker that a scale-down removes.
pub const LAST: NodeId = NodeId(2);
/// The uid of the rebalance that empties [`LAST`].
pub const DRAIN: &str = "drain";
/// The uid of the rebalance that spreads the load over all brokers.
pub const FULL: &str = "full";
/// The name of the rebalance that the operator creates.
pub const AUTO: &str = "auto";
/// The name of the rebalance with which the operator fills brokers.
pub const FILL: &str = "auto-fill";
/// The pool of the brokers 0, 1 and 2.
pub const POOL: &str = "pool";
/// The pool of the controllers. Their ids begin at 10.
pub const CONTROLLERS: &str = "controllers";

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
    /// Pauses the `KafkaRebalance`.
    Pause(&'static str),
    Resume(&'static str),
    /// Changes the spec so that all nodes need a restart.
    Reconfigure,
    ScaleControllers(usize),
    /// Raises the replicas of the pool to 4.
    ScaleUp,
    /// Removes volume 1 from the pool.
    RemoveVolume,
    /// Adds it again.
    RestoreVolume,
    /// Deletes the queue. The balancer then refuses the operator, which takes a new epoch.
    DeleteQueue,
    /// Restores the pools from a backup without their statuses.
    RestorePools,
}

/// What may go wrong, and how often.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Mishaps {
    /// The operator process is killed.
    pub crashes: u8,
    /// A change is executed, but the operator sees a failure. So it sends the change again.
    pub lost_responses: u8,
    /// A change is executed long after the operator saw a failure.
    pub late_changes: u8,
    /// The operator is frozen, another one takes the lease, and the first one continues its plan later.
    pub takeovers: u8,
    /// The balancer is down for a while.
    pub balancer_restarts: u8,
    /// Somebody creates a topic.
    pub new_topics: u8,
    /// The process of a node ends, and starts again.
    pub node_failures: u8,
    /// A controller loses its pod and its volume.
    pub lost_volumes: u8,
}

/// What exists at first, and what may happen.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    pub rebalances: Vec<&'static str>,
    /// Proposals need no approval.
    pub approves_itself: bool,
    pub user: Vec<UserAction>,
    pub mishaps: Mishaps,
    /// The balancer loses its tasks when it restarts, like Cruise Control.
    pub forgets_tasks: bool,
    /// The operator empties brokers itself.
    pub has_auto_drain: bool,
    /// Kafka is too old to cordon brokers.
    pub cannot_cordon: bool,
    pub controllers: i32,
    /// The brokers are the voters.
    pub is_combined: bool,
    /// The racks of the brokers. There are at least three brokers.
    pub racks: Vec<&'static str>,
    /// Each stop and start of a node is a separate step.
    pub has_slow_nodes: bool,
    /// The brokers also have volume 1, with `deleteClaim`. That of the last broker has a replica.
    pub has_two_volumes: bool,
    /// The operator fills new brokers itself.
    pub has_auto_fill: bool,
    pub mutant: Option<Mutant>,
}

/// A plan, or the rest of one, with what the operator had observed.
pub type Plan = (Rc<Observed>, Vec<Change>);

/// What the operator process does at the moment.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum Operator {
    #[default]
    Idle,
    /// It has read the objects of Kubernetes, but not Kafka and the balancer. What it has read becomes stale.
    Reading(Rc<Observed>),
    Executing(Plan),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct World {
    /// Kubernetes, and Kafka's metadata. It has no responses.
    pub truth: Observed,
    pub nodes: BTreeMap<NodeId, Node>,
    pub balancer: Balancer,
    pub operator: Operator,
    pub responses: BTreeMap<RequestKey, Response>,
    /// Changes that are still under way.
    pub late: Option<Plan>,
    pub user: Vec<UserAction>,
    /// What can still go wrong.
    pub mishaps: Mishaps,
    pub can_cordon: bool,
    pub has_slow_nodes: bool,
    /// The proposals that the user has approved and that were not executed: the uid, and the version of the cluster.
    pub approved: BTreeSet<(String, u8)>,
    pub executed: BTreeSet<RequestKey>,
    /// How many drains the operator has created.
    pub drains: u8,
    /// The status of the drain has shown an end.
    pub has_ended: bool,
    /// The user cancelled a scale-down before the operator could see it.
    pub was_cancelled_in_time: bool,
    /// A node failed after the operator's last look. No operator could have known that.
    pub is_excused: bool,
    /// The user has deleted the queue, which was the owner of the moves.
    pub has_lost_queue: bool,
    /// How often the cluster's authority was lost and replaced.
    pub authority: u8,
    /// The controllers refuse the operator, because Kubernetes has not given them the new Secrets yet.
    pub is_cut_off: bool,
    /// What Kubernetes does with the claims of a volume that a user has added by mistake.
    pub bad_volume: Option<BadVolume>,
    pub checks_acls: bool,
    /// The spec has a setting with which controllers refuse the operator.
    pub refuses_operator: bool,
    /// How many changes may have caused a restart, apart from the generations of the spec.
    pub other_changes: u8,
    /// Whether plans have the status of the `Kafka` resource. Little depends on it, and it would multiply the states of a search.
    pub writes_status: bool,
}

/// A `KafkaRebalance` without a status.
pub fn rebalance(name: &str, spec: RebalanceSpec, approves_itself: bool) -> KafkaRebalance {
    let name = name.to_owned();
    KafkaRebalance {
        name,
        generation: 1,
        spec,
        approves_itself,
        is_paused: false,
        command: None,
        status: None,
    }
}

pub fn spec(mode: Mode, brokers: &[i32]) -> RebalanceSpec {
    RebalanceSpec {
        mode,
        brokers: brokers.iter().copied().map(NodeId).collect(),
        ..RebalanceSpec::default()
    }
}

/// A pool without nodes, with one volume of 100 bytes.
pub fn pool(replicas: usize, is_broker: bool, is_controller: bool) -> NodePool {
    let volume = Volume {
        name: "data-0".to_owned(),
        claim: Some(Claim { bytes: 100, class: None, is_deletable: false }),
    };
    let shape = Shape { roles: Roles { is_broker, is_controller }, volumes: vec![volume] };
    NodePool { replicas, shape, ..NodePool::default() }
}

impl World {
    /// A cluster that runs, and the scenario's new rebalances.
    pub fn first(scenario: &Scenario) -> World {
        let mut world = World { can_cordon: !scenario.cannot_cordon, ..World::default() };
        (world.truth.epoch, world.truth.mutant) = (1, scenario.mutant);
        world.truth.spec.version = "4.4.0".to_owned();
        world.truth.metadata = Some(Metadata { level: 33, ..Metadata::default() });
        let brokers = (0..).map(NodeId).take(scenario.racks.len().max(3)).collect::<BTreeSet<_>>();
        let controllers = (10..10 + scenario.controllers).map(NodeId).collect::<BTreeSet<_>>();
        let voters = if scenario.is_combined { &brokers } else { &controllers }.clone();
        for (id, rack) in brokers.iter().zip(&scenario.racks) {
            world.node(*id).rack = Some((*rack).to_owned());
        }
        for id in &voters {
            let directory = world.node(*id).directory();
            world.metadata().quorum.voters.insert(*id, Voter { directory, is_caught_up: false });
        }
        world.metadata().quorum.leader = voters.first().copied().unwrap_or(NodeId(99));
        world.truth.queue.founding = Founding::Voters(voters);
        for (name, ids, is_broker) in [(POOL, brokers, true), (CONTROLLERS, controllers, false)] {
            let mut pool = pool(ids.len(), is_broker, !is_broker || scenario.is_combined);
            pool.status.node_ids = ids;
            pool.shape.volumes.extend((is_broker && scenario.has_two_volumes).then(second_volume));
            world.truth.pools.extend((pool.replicas > 0).then(|| (name.to_owned(), pool)));
        }
        world.settle();
        (0..=LAST.0).for_each(|id| world.broker(NodeId(id)).replicas = 1);
        for uid in &scenario.rebalances {
            let spec = if *uid == DRAIN {
                spec(Mode::RemoveBrokers, &[LAST.0])
            } else {
                RebalanceSpec::default()
            };
            world
                .truth
                .rebalances
                .insert((*uid).to_owned(), rebalance(uid, spec, scenario.approves_itself));
        }
        let drain = AutoRebalance { name: AUTO.to_owned(), template: Ok(RebalanceSpec::default()) };
        world.truth.spec.auto_drain = scenario.has_auto_drain.then_some(drain);
        let fill = AutoRebalance { name: FILL.to_owned(), template: Ok(RebalanceSpec::default()) };
        world.truth.spec.auto_fill = scenario.has_auto_fill.then_some(fill);
        world.truth.spec.disk_drain = scenario.has_two_volumes.then(|| DISK_DRAIN.to_owned());
        world.node(LAST).uses_second_volume = scenario.has_two_volumes;
        (world.truth.kafka, world.balancer.is_forgetful) = (None, scenario.forgets_tasks);
        World {
            user: scenario.user.clone(),
            mishaps: scenario.mishaps,
            has_slow_nodes: scenario.has_slow_nodes,
            ..world
        }
    }

    /// What the active controller knows. `None`: there is none.
    pub fn leaders_metadata(&self) -> Option<Metadata> {
        let mut metadata = self.truth.metadata.clone().filter(|_| self.has_majority())?;
        if let [only] = Vec::from_iter(self.in_sync())[..] {
            metadata.brokers.entry(only).and_modify(|it| it.only_copy = Some("t-0".to_owned()));
        }
        Some(metadata)
    }

    /// The operator reads the balancer and Kafka, after everything else.
    pub fn complete(&self, mut seen: Observed) -> Observed {
        seen.metadata =
            self.leaders_metadata().filter(|_| !self.is_cut_off && !self.is_locked_out());
        self.describe_disks(&mut seen);
        self.describe_bad_volume(&mut seen);
        seen.responses = self.responses.clone();
        seen.balancer = self.balancer.state();
        if seen.metadata.is_some() {
            seen.may_stop = stop_questions(&seen)
                .into_iter()
                .map(|it| (it.clone(), self.verdict(&it)))
                .collect();
        }
        seen
    }

    pub fn plan(&self, seen: &Observed) -> Vec<Change> {
        let mut changes = plan(seen, Now::default());
        changes.retain(|it| self.writes_status || !matches!(it, Change::WriteKafka(_)));
        // These fail each time, and delay nothing else.
        changes.retain(|it| !matches!(it, Change::CreatePod(id) if self.rejects(seen, *id)));
        changes
    }

    /// What the operator would do if it read everything now.
    pub fn next_plan(&self) -> Vec<Change> {
        self.plan(&self.complete(self.truth.clone()))
    }

    pub fn metadata(&mut self) -> &mut Metadata {
        self.truth.metadata.as_mut().expect("Kafka responds")
    }

    pub fn replicas(&self, broker: NodeId) -> u64 {
        self.truth.broker(broker).map_or(0, |it| it.replicas)
    }

    pub fn broker(&mut self, broker: NodeId) -> &mut Broker {
        self.metadata().brokers.get_mut(&broker).expect("it is registered")
    }

    pub fn pool(&mut self, name: &str) -> &mut NodePool {
        self.truth.pools.get_mut(name).expect("the pool exists")
    }

    pub fn rebalance(&mut self, uid: &str) -> &mut KafkaRebalance {
        self.truth.rebalances.get_mut(uid).expect("the rebalance exists")
    }

    fn shown_state(&self, uid: &str) -> Option<RebalanceState> {
        self.truth.rebalances.get(uid)?.status.as_ref().map(|it| it.state)
    }

    /// Another process takes the lease.
    pub fn replace_operator(&mut self) {
        self.operator = Operator::Idle;
        self.responses.clear();
        self.truth.epoch += 1;
    }

    /// A user acts.
    pub fn act(&mut self, action: UserAction) {
        match action {
            UserAction::ScaleDown => self.pool(POOL).replicas = 2,
            UserAction::ScaleBack => {
                self.pool(POOL).replicas = 3;
                self.was_cancelled_in_time = !self.truth.queue.is_deleting()
                    && self.operator == Operator::Idle
                    && self.late.is_none();
            }
            UserAction::Approve(uid) => {
                let path = self.rebalance(uid).spec.request().expect("it is valid").path;
                self.approved.extend(
                    self.balancer.newest.get(&path).map(|(version, _)| (uid.to_owned(), *version)),
                );
                self.rebalance(uid).command = Some(Command::Approve);
            }
            UserAction::Stop(uid) => self.rebalance(uid).command = Some(Command::Stop),
            UserAction::Refresh(uid) => self.rebalance(uid).command = Some(Command::Refresh),
            UserAction::Delete(uid) => drop(self.truth.rebalances.remove(uid)),
            UserAction::Pause(uid) => self.rebalance(uid).is_paused = true,
            UserAction::Resume(uid) => self.rebalance(uid).is_paused = false,
            UserAction::Reconfigure => {
                self.truth.spec.generation += 1;
                self.compare_pods();
            }
            UserAction::ScaleUp => self.pool(POOL).replicas = 4,
            UserAction::RemoveVolume => self.pool(POOL).shape.volumes.truncate(1),
            UserAction::RestoreVolume => self.pool(POOL).shape.volumes.push(second_volume()),
            UserAction::DeleteQueue => {
                (self.truth.queue, self.has_lost_queue) = (Queue::default(), true);
                self.replace_operator();
            }
            UserAction::RestorePools => {
                self.truth.pools.values_mut().for_each(|it| it.status = PoolStatus::default());
            }
            UserAction::ScaleControllers(replicas) => self.pool(CONTROLLERS).replicas = replicas,
        }
    }

    /// Whether an action makes sense now. Users approve what they see.
    pub fn can_act(&self, action: UserAction) -> bool {
        use RebalanceState as S;
        match action {
            UserAction::Approve(uid) => self.shown_state(uid) == Some(S::ProposalReady),
            UserAction::Stop(uid) => self.shown_state(uid) == Some(S::Rebalancing),
            UserAction::Refresh(uid) => {
                matches!(self.shown_state(uid), Some(S::Rebalancing | S::Stopped))
            }
            UserAction::Resume(uid) => self.truth.rebalances[uid].is_paused,
            UserAction::RestoreVolume => self.truth.pools[POOL].shape.volumes.len() == 1,
            UserAction::ScaleBack => self.truth.pools[POOL].replicas == 2,
            _ => true,
        }
    }

    /// Whether the operator has filled the brokers that it must fill, and has cleaned up.
    fn has_filled_new_brokers(&self) -> bool {
        let truth = &self.truth;
        let is_filled = |(path, execution): &(String, Option<Execution>)| {
            path.starts_with("add_broker?")
                && path.contains('3')
                && *execution == Some(Execution::Completed)
        };
        truth.spec.auto_fill.is_none()
            || (truth.queue.unfilled.is_empty()
                && truth.rebalances.values().all(|it| it.name != FILL)
                && (truth.pools[POOL].replicas < 4 || self.balancer.tasks.values().any(is_filled)))
    }

    /// Whether no majority can elect a leader that a broker cannot find.
    pub fn brokers_find_every_leader(&self) -> bool {
        let voters = &self.truth.metadata.as_ref().expect("Kafka responds").quorum.voters;
        let mut brokers = self.truth.pods.keys().filter(|id| !voters.contains_key(id));
        brokers.all(|id| voters.len() - self.known_voters(*id).len() < majority(voters.len()))
    }

    /// Whether everything is as the user wants it and nothing is left over, or a status tells the user what to do.
    pub fn is_good_end(&self) -> bool {
        use RebalanceState as S;
        let (truth, pool) = (&self.truth, &self.truth.pools[POOL]);
        let Some(metadata) = &truth.metadata else { return false };
        // Nobody knows any more whether that execution had begun. The status asks for a refresh.
        let mut statuses = truth.rebalances.values().filter_map(|it| it.status.as_ref());
        if self.has_lost_queue && statuses.any(|it| it.reason == Reason::BalancerChanged) {
            return true;
        }
        let is_emptied = self.replicas(LAST) == 0;
        let is_blocked = pool.replicas == 2 && !is_emptied;
        let all_ended = truth.rebalances.values().all(|it| {
            match it.status.as_ref().map(|it| (it.state, it.reason)) {
                Some((S::Ready | S::Stopped, _)) => true,
                // The user has to refresh it.
                Some((S::NotReady, Reason::BalancerChanged | Reason::BrokersNotEmpty)) => true,
                Some((S::ProposalReady, Reason::AwaitingApproval)) => !it.approves_itself,
                Some((_, Reason::QueuedBehind)) => is_blocked,
                _ => false,
            }
        });
        let is_explained =
            pool.status.warnings.iter().any(|it| it.reason == Reason::ScaleDownBlocked);
        let is_scaled = metadata.brokers.keys().eq(&pool.status.node_ids)
            && metadata.brokers.len() == pool.replicas + usize::from(is_blocked)
            && truth.nodes().collect::<BTreeSet<_>>().iter().eq(truth.pods.keys());
        // A cordon that arrives after the scale-down was cancelled is only reported.
        let is_cordoned =
            |id: &NodeId| truth.broker(*id).is_some_and(|it| it.is_cordoned == Some(true));
        let has_leftovers =
            truth.queue.cordoned.iter().any(is_cordoned) || truth.queue.removal.is_some();
        // The operator deletes its own rebalance, and a drain leaves nothing on the broker.
        let is_drained = truth.spec.auto_drain.is_none()
            || (truth.rebalances.values().all(|it| it.name != AUTO) && !is_blocked);
        let works = |id: &NodeId| self.nodes[id].process == Process::Working;
        let is_rolled = truth.queue.restarts.is_empty()
            && truth.pods.iter().all(|(id, it)| it.is_current && works(id));
        let has_voters = truth.pools.get(CONTROLLERS).is_none_or(|it| {
            let quorum = &metadata.quorum;
            quorum.voters.keys().eq(&it.status.node_ids)
                && quorum.registered == it.status.node_ids
                && quorum.voters.values().filter(|it| it.is_caught_up).count() == it.replicas
        });
        all_ended
            && self.brokers_find_every_leader()
            && is_drained
            && self.has_wanted_volumes()
            && self.has_filled_new_brokers()
            && is_scaled
            && is_rolled
            && has_voters
            && self.balancer.running().is_none()
            && if is_blocked { is_explained } else { !has_leftovers }
    }
}
