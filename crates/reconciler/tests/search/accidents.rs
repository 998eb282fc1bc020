//! What users and accidents do to the small cluster during a [walk](crate::walks), and how a user repairs it afterwards.

use crate::nodes::{BUFFER, DEADLY, Process};
use crate::world::{CONTROLLERS, FULL, POOL, UserAction, World, pool, rebalance};
use quorate_base::{NodeId, Prng};
use quorate_ops::majority;
use quorate_reconciler::{
    Command, KafkaRebalance, NodePool, PoolStatus, Reason, RebalanceSpec, RebalanceState,
};
use std::collections::BTreeMap;

/// The names of pools that have only controllers.
const CONTROLLER_POOLS: [&str; 2] = [CONTROLLERS, "others"];

/// The pools that a user has deleted in spite of their finalizer.
pub type Dropped = BTreeMap<String, NodePool>;

/// A change of the cluster that the operator did not make.
#[derive(Clone, Copy, Debug)]
pub enum Accident {
    User(UserAction),
    /// Creates the pool if it is missing.
    ScaleControllers(&'static str, usize),
    DeletePool(&'static str),
    /// Deletes a pool without its finalizer, and its pods.
    DropPool(&'static str),
    /// Removes the label of a pool, or deletes it without its finalizer. Its pods keep running.
    HidePool(&'static str),
    Rebalance,
    SetBuffer(Option<&'static str>),
    TurnOnAcls,
    /// A setting in the files makes controllers refuse the operator. They still vote.
    LockOut,
    MakeQuorumDynamic,
    /// `true`: the controllers get the new ones later than the operator.
    DeleteSecrets(bool),
    DeleteFile(NodeId),
    DeleteClaims(NodeId),
    DeletePod(NodeId),
    DeleteAllPods,
    /// Only the specs, the status of the `Kafka` resource and the claims are restored, but not the claims of this node.
    RestoreWithout(NodeId),
    /// The process ends, and does not start again until it is repaired.
    Break(NodeId),
    /// The process ends, and starts only in another pod.
    Evict(NodeId),
    Hang(NodeId),
    Repair(NodeId),
}

pub fn choose<T: Clone>(random: &mut Prng, all: &[T]) -> T {
    all[random.below(all.len() as u64) as usize].clone()
}

impl Accident {
    /// The kinds that a walk has. With fewer kinds, the same ones meet more often.
    pub fn some_kinds(random: &mut Prng) -> Vec<usize> {
        let count = 3 + random.below(8);
        (0..count).map(|_| random.below(Accident::KINDS as u64) as usize).collect()
    }

    const KINDS: usize = 24;

    /// An accident of this kind, for a random node or pool.
    pub fn random(random: &mut Prng, kind: usize, world: &World) -> Accident {
        use {Accident as A, UserAction as U};
        let id = choose(random, &Vec::from_iter(world.nodes.keys().copied()));
        let (name, replicas) = (choose(random, &CONTROLLER_POOLS), 1 + random.below(4) as usize);
        let is_variant = replicas > 2;
        let all: [Accident; Accident::KINDS] = [
            A::User(U::Reconfigure),
            A::User(U::ScaleDown),
            A::User(choose(random, &[U::ScaleDown, U::ScaleBack, U::ScaleUp])),
            A::User(choose(random, &[U::RemoveVolume, U::RestoreVolume])),
            A::User(U::DeleteQueue),
            A::User(U::RestorePools),
            A::ScaleControllers(name, replicas),
            A::ScaleControllers(name, replicas),
            A::ScaleControllers(CONTROLLERS, replicas),
            A::DeletePool(name),
            (if is_variant { A::HidePool } else { A::DropPool })(choose(random, &[name, POOL])),
            A::Rebalance,
            A::SetBuffer(choose(random, &[Some(DEADLY), Some("small"), None])),
            A::TurnOnAcls,
            A::MakeQuorumDynamic,
            A::DeleteSecrets(is_variant),
            A::DeleteFile(id),
            A::DeleteClaims(id),
            A::DeleteClaims(id),
            A::DeletePod(id),
            if replicas == 4 { A::RestoreWithout(id) } else { A::DeleteAllPods },
            if replicas == 1 { A::Evict(id) } else { A::Break(id) },
            A::Hang(id),
            A::Repair(id),
        ];
        all[kind]
    }
}

impl World {
    /// Whether most voters still have their log. `counts_ending`: a claim that is being deleted still has it.
    pub fn has_logs(&self, counts_ending: bool) -> bool {
        let voters = &self.truth.metadata.as_ref().expect("Kafka has metadata").quorum.voters;
        let keeps = |id: &&NodeId| counts_ending || !self.truth.ending_claims.contains(id);
        voters.keys().filter(keeps).filter(|id| self.votes(**id)).count() >= majority(voters.len())
    }

    /// Lets it happen. `None`: it is impossible now, and the state may be half changed.
    pub fn suffer(&mut self, accident: Accident, dropped: &mut Dropped) -> Option<()> {
        match accident {
            Accident::User(action) => self.edit(action)?,
            Accident::ScaleControllers(name, _) if dropped.contains_key(name) => return None,
            Accident::ScaleControllers(name, replicas) => {
                let pools = self.truth.pools.entry(name.to_owned());
                pools.or_insert_with(|| pool(0, false, true)).replicas = replicas;
            }
            Accident::DeletePool(name) => {
                self.truth.pools.get_mut(name)?.is_deleted = true;
                self.truth.pools.retain(|_, it| it.is_held || !it.is_deleted);
            }
            Accident::DropPool(name) => {
                let pool = self.truth.pools.remove(name)?;
                let pods = self.truth.pods.iter().filter(|(_, it)| it.pool == name);
                Vec::from_iter(pods.map(|(id, _)| *id))
                    .into_iter()
                    .for_each(|id| self.delete_pod(id));
                dropped.insert(name.to_owned(), pool);
            }
            Accident::HidePool(name) => {
                dropped.insert(name.to_owned(), self.truth.pools.remove(name)?);
            }
            Accident::Rebalance => {
                let uid = format!("{FULL}{}", self.other_changes);
                self.truth
                    .rebalances
                    .insert(uid.clone(), rebalance(&uid, RebalanceSpec::default(), true));
            }
            // The only controllers that could store the correction would die with their brokers.
            Accident::SetBuffer(Some(DEADLY)) if self.is_combined() => return None,
            Accident::SetBuffer(value) => {
                self.truth.spec.dynamic_settings =
                    value.map(|it| (BUFFER.to_owned(), it.to_owned())).into_iter().collect();
            }
            Accident::TurnOnAcls => self.checks_acls = true,
            Accident::LockOut => self.refuses_operator = true,
            Accident::MakeQuorumDynamic => {
                let all_work = self.metadata().quorum.voters.values().all(|it| it.is_caught_up);
                all_work.then(|| self.metadata().quorum.is_static = false)?;
            }
            Accident::DeleteSecrets(is_slow) => {
                self.authority += 1;
                self.is_cut_off |= is_slow;
            }
            Accident::DeleteAllPods => {
                Vec::from_iter(self.truth.pods.keys().copied())
                    .into_iter()
                    .for_each(|id| self.delete_pod(id));
            }
            Accident::RestoreWithout(id) => {
                let records =
                    [UserAction::DeleteQueue, UserAction::RestorePools].map(Accident::User);
                let pods = [Accident::DeleteClaims(id), Accident::DeleteAllPods];
                records.into_iter().chain(pods).try_for_each(|it| self.suffer(it, dropped))?;
            }
            Accident::Repair(id) => self.repair(id),
            Accident::DeleteFile(id)
            | Accident::DeleteClaims(id)
            | Accident::DeletePod(id)
            | Accident::Break(id)
            | Accident::Evict(id)
            | Accident::Hang(id) => self.harm(accident, id)?,
        }
        self.other_changes += 1;
        self.compare_pods();
        Some(())
    }

    fn is_combined(&self) -> bool {
        let mut roles = self.nodes.values().filter_map(|it| it.recipe.roles);
        roles.any(|it| it.is_broker && it.is_controller)
    }

    fn edit(&mut self, action: UserAction) -> Option<()> {
        self.truth.pools.get(POOL)?;
        let is_about_volumes =
            matches!(action, UserAction::RemoveVolume | UserAction::RestoreVolume);
        (self.can_act(action) && (!is_about_volumes || self.truth.spec.disk_drain.is_some()))
            .then(|| self.act(action))?;
        // Later changes of the replicas would make it wrong.
        self.was_cancelled_in_time = false;
        Some(())
    }

    fn harm(&mut self, accident: Accident, id: NodeId) -> Option<()> {
        self.truth.pods.get(&id)?;
        match accident {
            Accident::DeleteFile(_) => self.node(id).lacks_objects = true,
            Accident::DeleteClaims(_) => {
                self.forget_claims(id);
                // Kubernetes keeps a claim as long as a pod has mounted it.
                if self.node(id).process == Process::Down {
                    (self.node(id).lacks_objects, self.node(id).has_lost_volume) = (true, true);
                } else {
                    self.truth.ending_claims.insert(id);
                }
            }
            Accident::DeletePod(_) => self.delete_pod(id),
            Accident::Break(_) => self.break_node(id.0),
            Accident::Evict(_) => {
                self.node(id).is_evicted = true;
                self.fail(id);
            }
            _ => {
                (self.node(id).process == Process::Working).then(|| self.fail(id))?;
                self.node(id).process = Process::Hung;
                self.truth.pods.get_mut(&id)?.is_ready = true;
            }
        }
        Some(())
    }

    fn repair(&mut self, id: NodeId) {
        self.node(id).is_broken = false;
        if self.node(id).process == Process::Hung {
            self.fail(id);
        }
    }

    /// The user repairs all nodes, and undoes what the operator cannot work around.
    pub fn repair_all(&mut self, dropped: &mut Dropped) {
        Vec::from_iter(self.nodes.keys().copied()).into_iter().for_each(|id| self.repair(id));
        self.truth.spec.dynamic_settings.values_mut().for_each(|it| *it = "small".to_owned());
        self.refuses_operator = false;
        for (name, old) in std::mem::take(dropped) {
            let add_first = Vec::from_iter(old.status.node_ids.iter().copied());
            let (replicas, status) = (old.replicas.max(add_first.len()), PoolStatus::default());
            let new =
                NodePool { replicas, add_first, status, is_deleted: false, is_held: false, ..old };
            self.truth.pools.insert(name, new);
        }
        self.other_changes += 1;
        self.compare_pods();
    }

    /// The user answers the event of an adopted cluster that has lost its queue, and does not know its voters.
    fn name_voters(&mut self) -> Option<&'static str> {
        let message = self.blocker();
        let mut lost = Vec::from_iter(self.metadata().quorum.voters.keys().copied());
        let truth = &mut self.truth;
        let nodes = Vec::from_iter(truth.nodes());
        lost.retain(|id| !nodes.contains(id));
        if message.contains("have claims or pods but no pool") {
            truth.pool_claims.retain(|(pool, _)| truth.pools.contains_key(pool));
            truth.claims.retain(|id| truth.pool_claims.iter().any(|(_, it)| it == id));
            return Some("takes the label from old claims");
        }
        let is_named =
            |(name, _): &(&String, _)| message.contains(&format!("Pool {name} has only"));
        let (_, pool) = truth.pools.iter_mut().find(is_named)?;
        (pool.replicas, pool.add_first) = (pool.status.node_ids.len() + lost.len(), lost);
        Some("names the voters without a claim")
    }

    /// Whether the operator is locked out, and the status says how to end that.
    pub fn explains_lock_out(&self) -> bool {
        let status = self.truth.kafka.as_ref().filter(|_| self.is_locked_out());
        status.is_some_and(|it| it.message.contains("delete their pods one by one"))
    }

    /// The user does what a status asks for. `None`: none asks for anything.
    pub fn follow_advice(&mut self) -> Option<&'static str> {
        if self.explains_lock_out() {
            let leader = self.metadata().quorum.leader;
            self.other_changes += 1;
            self.delete_pod(leader);
            return Some("deletes the pod of a controller that refuses the operator");
        }
        if !self.truth.is_in_charge() {
            return self.name_voters();
        }
        let status = self.truth.kafka.clone()?;
        let says = |reason: Reason, text: &str| {
            let own = (status.reason, &status.message);
            let mut all = status.warnings.iter().map(|it| (it.reason, &it.message)).chain([own]);
            all.any(|it| it.0 == reason && it.1.contains(text))
        };
        let has_failed = |it: &KafkaRebalance| {
            it.status.as_ref().is_some_and(|it| it.state == RebalanceState::NotReady)
        };
        self.other_changes += 1;
        if let Some(failed) = self.truth.rebalances.values_mut().find(|it| has_failed(it)) {
            failed.command = Some(Command::Refresh);
            // The attempts of a lost queue are counted again.
            self.executed.retain(|it| it.uid != failed.name);
            return Some("refreshes a rebalance");
        }
        if says(Reason::ScaleDownBlocked, "Apply a KafkaRebalance") {
            self.pool(POOL).replicas = self.pool(POOL).status.node_ids.len();
            return Some("keeps the brokers");
        }
        // Without these voters the quorum may not even start.
        let lacks_voters = says(Reason::NodesWithoutPool, "no pool has them");
        if says(Reason::QuorumWouldBreak, "Raise kraft.version") && !lacks_voters {
            self.metadata().quorum.is_static = false;
            return Some("makes the quorum dynamic");
        }
        if says(Reason::QuorumWouldBreak, "Add another pool")
            || says(Reason::RestartBlocked, "It needs more controllers")
        {
            let name = format!("more{}", self.other_changes);
            self.truth.pools.insert(name, pool(3, false, true));
            return Some("adds controllers");
        }
        if says(Reason::QuorumWouldBreak, "manual-rolling-update") {
            let losing = self.truth.ending_claims.iter().copied().filter(|id| self.votes(*id));
            let waiting = Vec::from_iter(
                losing.filter(|id| self.truth.pods.get(id).is_some_and(|it| it.is_current)),
            );
            waiting.iter().for_each(|id| self.node(*id).recipe.revision = u8::MAX);
            if !waiting.is_empty() {
                return Some("asks for the restart of controllers whose claims are being deleted");
            }
        }
        if says(Reason::NodesWithoutPool, "are voters") {
            let voters = Vec::from_iter(self.metadata().quorum.voters.keys().copied());
            let add_first =
                Vec::from_iter(voters.into_iter().filter(|id| self.truth.roles(*id).is_none()));
            if add_first.is_empty() {
                let truth = &self.truth;
                let has_controller =
                    |id: &NodeId| truth.roles(*id).is_some_and(|it| it.is_controller);
                let kept = Vec::from_iter(truth.nodes().filter(has_controller));
                self.metadata().quorum.voters.retain(|id, _| kept.contains(id));
                return Some("removes the voters whose ids belong to brokers now");
            }
            let id = add_first[0];
            let claim = self.truth.pool_claims.iter().find(|(_, it)| *it == id);
            let own = claim.map(|(name, _)| name.as_str());
            let own =
                own.or((self.replicas(id) > 0).then_some(POOL)).unwrap_or_default().to_owned();
            let can_take = |it: &&mut NodePool| it.shape.roles.is_controller && !it.is_deleted;
            if let Some(pool) = self.truth.pools.get_mut(&own).filter(can_take) {
                (pool.add_first, pool.replicas) = (vec![id], pool.status.node_ids.len() + 1);
                return Some("names a lost voter in its old pool");
            }
            let new =
                NodePool { add_first: add_first.clone(), ..pool(add_first.len(), false, true) };
            self.truth.pools.insert(format!("lost{}", self.other_changes), new);
            return Some("names the lost voters in a pool");
        }
        if says(Reason::NodesWithoutPool, "kafka-cluster.sh") {
            let is_broker = |id: &NodeId| self.truth.roles(*id).is_some_and(|it| it.is_broker);
            let nodes = Vec::from_iter(self.truth.nodes().filter(is_broker));
            self.metadata().brokers.retain(|id, _| nodes.contains(id));
            return Some("moves the replicas of lost brokers, and unregisters them");
        }
        if says(Reason::WaitingForBroker, BUFFER) {
            self.truth.spec.dynamic_settings.insert(BUFFER.to_owned(), "small".to_owned());
            return Some("gives the setting a good value");
        }
        if says(Reason::RestartBlocked, "To accept the loss") {
            let id = self.in_sync().find(|id| self.truth.ending_claims.contains(id))?;
            self.delete_pod(id);
            return Some("accepts the loss of the last copy");
        }
        None
    }
}
