//! The processes in the pods, and what Kafka knows of them. One partition has its replicas on the brokers 0, 1 and 2, and needs two
//! of them in sync.

use crate::faults::Fault;
use crate::world::{LAST, World};
use quorate_base::{NodeId, Uuid};
use quorate_ops::majority;
use quorate_reconciler::{Broker, Founding, Observed, Pod, Roles, Voter};
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Process {
    /// Kafka knows that it does not run.
    #[default]
    Down,
    /// Its broker is registered, and not in sync yet.
    CatchingUp,
    Working,
    /// Kafka has not noticed yet that it has ended.
    Dead,
    /// Kafka knows that it does not work, but its pod is ready.
    Hung,
}

/// The dynamic setting of the model.
pub const BUFFER: &str = "buffer";
/// The value of [`BUFFER`] with which no broker runs.
pub const DEADLY: &str = "huge";

/// What a pod is made from.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Recipe {
    /// The generation of the spec.
    pub revision: u8,
    pub roles: Option<Roles>,
    /// The release of a broker.
    release: Option<String>,
    volumes: usize,
    /// The authority of its certificate.
    authority: u8,
    checks_acls: bool,
    refuses_operator: bool,
    pub static_voters: Option<BTreeSet<NodeId>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Node {
    pub process: Process,
    pub recipe: Recipe,
    pub pods: u8,
    pub restarts: u8,
    pub directories: u8,
    pub has_lost_volume: bool,
    /// Its process does not start.
    pub is_broken: bool,
    pub rack: Option<String>,
    /// Kafka keeps that setting when the broker is unregistered.
    pub was_cordoned: bool,
    /// Its volume 1 has a replica.
    pub uses_second_volume: bool,
    /// The value of [`BUFFER`] in its file.
    pub buffer: Option<String>,
    /// Its file or a claim is gone, so its pod cannot start a process.
    pub lacks_objects: bool,
    /// The kubelet has given up on its pod.
    pub is_evicted: bool,
}

impl Node {
    pub fn directory(&self) -> Uuid {
        Uuid::from_u128(100 + u128::from(self.directories))
    }
}

pub fn pool_of(seen: &Observed, id: NodeId) -> String {
    let pool = seen.pools.iter().find(|(_, it)| it.status.node_ids.contains(&id));
    pool.map(|(name, _)| name.clone()).unwrap_or_default()
}

impl World {
    pub fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.entry(id).or_default()
    }

    fn recipe(&self, seen: &Observed, id: NodeId) -> Recipe {
        let roles = seen.roles(id);
        let is_broker = roles.is_some_and(|it| it.is_broker);
        Recipe {
            revision: u8::try_from(seen.spec.generation).expect("it is small"),
            roles,
            release: seen.queue.kafka_version.clone().filter(|_| is_broker),
            volumes: seen.volumes(id).len(),
            authority: self.authority,
            checks_acls: self.checks_acls,
            refuses_operator: self.refuses_operator,
            // Only a pool gives a voter its address.
            static_voters: (seen.queue.static_voters())
                .map(|it| seen.nodes().filter(|id| it.contains(id)).collect()),
        }
    }

    /// Compares the pods with the specs and the queue.
    pub fn compare_pods(&mut self) {
        let buffer = self.truth.spec.dynamic_settings.get(BUFFER).cloned();
        self.truth.unprovided.clear();
        for (id, node) in &self.nodes {
            let wanted = self.recipe(&self.truth, *id);
            let crashes = node.process == Process::Down && self.crashes_at_start(*id);
            let Some(pod) = self.truth.pods.get_mut(id) else { continue };
            pod.is_ready &= !crashes;
            // Without its dynamic value, a setting would fall back to the one in the file.
            pod.is_current = wanted.roles.is_none()
                || (wanted == node.recipe && (node.buffer.is_none() || buffer.is_some()));
            pod.is_current &= !node.is_evicted;
            // Quorate reads new certificates while it runs.
            pod.is_refused |= pod.is_broker && node.recipe.authority != self.authority;
            pod.lacks_authorizer = self.checks_acls && !node.recipe.checks_acls;
            let lacks = node.lacks_objects || (node.buffer.is_some() && node.buffer != buffer);
            let is_stuck = pod.is_current && !pod.is_ready && wanted.roles.is_some();
            self.truth.unprovided.extend((lacks && is_stuck).then_some(*id));
        }
    }

    pub fn create_pod(&mut self, seen: &Observed, id: NodeId) {
        if self.truth.pods.contains_key(&id) {
            return;
        }
        let (recipe, pool) = (self.recipe(seen, id), pool_of(seen, id));
        let is_broker = recipe.roles.is_some_and(|it| it.is_broker);
        let has_claim = self.truth.pool_claims.contains(&(pool.clone(), id));
        let node = self.node(id);
        node.has_lost_volume |= node.pods > 0 && !has_claim;
        (node.pods, node.recipe, node.lacks_objects) = (node.pods + 1, recipe, false);
        node.buffer = seen.spec.dynamic_settings.get(BUFFER).filter(|_| is_broker).cloned();
        let uid = node.pods.to_string();
        let is_controller = |id: &NodeId| seen.roles(*id).is_some_and(|it| it.is_controller);
        let controllers = seen.nodes().filter(is_controller).map(|id| (pool_of(seen, id), id));
        let pod = Pod {
            uid,
            pool,
            is_broker,
            // A port can be open before the process works.
            is_ready: true,
            volumes: self.mount(seen, id),
            log_volume: seen.volumes(id).first().map(|it| it.name.clone()),
            controllers: seen.queue.static_voters().is_none().then(|| controllers.collect()),
            ..Pod::default()
        };
        self.truth.pods.insert(id, pod);
        self.compare_pods();
    }

    /// Writes the file and the claims of a pod again.
    pub fn provide_pod(&mut self, seen: &Observed, id: NodeId) {
        self.mount(seen, id);
        let node = self.node(id);
        node.lacks_objects = false;
        node.buffer = node.buffer.take().and(seen.spec.dynamic_settings.get(BUFFER).cloned());
        self.compare_pods();
    }

    pub fn delete_pod(&mut self, id: NodeId) {
        self.truth.pods.remove(&id);
        self.truth.unprovided.remove(&id);
        let has_lost_volume = self.truth.ending_claims.contains(&id);
        let node = self.node(id);
        node.has_lost_volume |= has_lost_volume;
        node.is_evicted = false;
        node.process = match node.process {
            Process::Down | Process::Hung => Process::Down,
            _ => Process::Dead,
        };
    }

    fn crashes_at_start(&self, id: NodeId) -> bool {
        let node = &self.nodes[&id];
        let stored = self.truth.metadata.as_ref().and_then(|it| it.settings.get(BUFFER));
        let is_deadly = stored.into_iter().chain(&node.buffer).any(|it| it == DEADLY);
        node.lacks_objects
            || node.is_evicted
            || self.waits_for_volume(id)
            || (is_deadly && node.recipe.roles.is_some_and(|it| it.is_broker))
    }

    /// Whether the active controller refuses the operator because of its file.
    pub fn is_locked_out(&self) -> bool {
        let leader = self.truth.metadata.as_ref().and_then(|it| self.nodes.get(&it.quorum.leader));
        leader.is_some_and(|it| it.recipe.refuses_operator)
    }

    /// Whether a node has a vote with its present volume.
    pub fn votes(&self, id: NodeId) -> bool {
        let (Some(metadata), node) = (&self.truth.metadata, &self.nodes[&id]) else { return false };
        let is_same = |it: &Voter| {
            it.directory == node.directory() && (!node.has_lost_volume || self.runs(id))
        };
        metadata.quorum.voters.get(&id).is_some_and(is_same)
    }

    /// The voters whose present address a node's file has.
    pub fn known_voters(&self, id: NodeId) -> BTreeSet<NodeId> {
        let voters = self.truth.metadata.iter().flat_map(|it| it.quorum.voters.keys().copied());
        let Some(known) = self.truth.pods.get(&id).and_then(|it| it.controllers.as_ref()) else {
            return voters.collect();
        };
        let has = |id: NodeId, pod: &Pod| known.contains(&(pod.pool.clone(), id));
        voters.filter(|id| self.truth.pods.get(id).is_some_and(|it| has(*id, it))).collect()
    }

    /// A voter finds the others in its log. Any other node needs a working quorum, and the address of a voter that runs.
    fn finds_quorum(&self, id: NodeId) -> bool {
        let Some(metadata) = &self.truth.metadata else { return false };
        metadata.quorum.voters.is_empty()
            || self.is_founding()
            || self.votes(id)
            || (self.has_majority() && self.known_voters(id).iter().any(|it| self.runs(*it)))
    }

    /// Whether the pod of a node has a broker with a replica.
    fn has_replica(&self, id: NodeId) -> bool {
        self.replicas(id) > 0 && self.nodes[&id].recipe.roles.is_some_and(|it| it.is_broker)
    }

    fn is_founding(&self) -> bool {
        matches!(self.truth.queue.founding, Founding::Voters(_))
    }

    fn runs(&self, id: NodeId) -> bool {
        matches!(self.nodes[&id].process, Process::Working | Process::CatchingUp)
    }

    /// Whether [`World::advance`] does something.
    pub fn can_advance(&self, id: NodeId) -> bool {
        let node = &self.nodes[&id];
        match node.process {
            Process::Down => {
                self.truth.pods.contains_key(&id)
                    && !node.is_broken
                    && !self.crashes_at_start(id)
                    && self.finds_quorum(id)
            }
            // It copies no records from a broker whose authority it does not trust.
            Process::CatchingUp => !self.nodes.iter().any(|(other, it)| {
                it.process == Process::Working
                    && it.recipe.authority != node.recipe.authority
                    && self.has_replica(*other)
                    && self.has_replica(id)
            }),
            Process::Dead => true,
            Process::Working | Process::Hung => false,
        }
    }

    /// Kafka notices the end of a process, or it starts, or it catches up.
    pub fn advance(&mut self, id: NodeId) -> Result<(), Fault> {
        match self.node(id).process {
            Process::Dead => self.fail(id),
            Process::Down => self.start(id)?,
            _ => self.node(id).process = Process::Working,
        }
        Ok(())
    }

    /// All nodes advance as far as they can.
    pub fn advance_all(&mut self) -> Result<(), Fault> {
        while let Some(id) = self.nodes.keys().copied().find(|it| self.can_advance(*it)) {
            self.advance(id)?;
        }
        Ok(())
    }

    /// A process has ended, and Kafka knows that.
    pub fn fail(&mut self, id: NodeId) {
        self.node(id).process = Process::Down;
        self.truth.pods.entry(id).and_modify(|it| it.is_ready = false);
        let metadata = self.metadata();
        metadata.brokers.entry(id).and_modify(|it| it.is_fenced = true);
        metadata.quorum.voters.entry(id).and_modify(|it| it.is_caught_up = false);
        metadata.quorum.observers.remove(&id);
        self.elect();
        self.compare_pods();
    }

    pub fn elect(&mut self) {
        let quorum = &mut self.metadata().quorum;
        if quorum.voters.get(&quorum.leader).is_none_or(|it| !it.is_caught_up) {
            let next = quorum.voters.iter().find(|(_, it)| it.is_caught_up);
            quorum.leader = next.map_or(quorum.leader, |(id, _)| *id);
        }
    }

    fn start(&mut self, id: NodeId) -> Result<(), Fault> {
        let (founds, can_cordon) = (self.is_founding(), self.can_cordon);
        let node = self.node(id);
        if std::mem::take(&mut node.has_lost_volume) {
            if founds {
                return Err(Fault::VoterForgotItsLog);
            }
            node.directories += 1;
        }
        let roles = node.recipe.roles.unwrap_or_default();
        node.process = if roles.is_broker { Process::CatchingUp } else { Process::Working };
        let node = node.clone();
        self.truth.pods.entry(id).and_modify(|it| it.is_ready = true);
        self.truth.unprovided.remove(&id);
        let metadata = self.metadata();
        if roles.is_broker {
            let new = Broker {
                is_cordoned: can_cordon.then_some(node.was_cordoned),
                ..Broker::default()
            };
            let broker = metadata.brokers.entry(id).or_insert(new);
            (broker.is_registered, broker.is_fenced) = (true, false);
            broker.rack.clone_from(&node.rack);
        }
        if roles.is_controller {
            metadata.quorum.registered.insert(id);
            let (directory, is_static) = (node.directory(), metadata.quorum.is_static);
            match metadata
                .quorum
                .voters
                .get_mut(&id)
                .filter(|it| is_static || it.directory == directory)
            {
                Some(voter) => *voter = Voter { directory, is_caught_up: true },
                None => metadata.quorum.observers.extend([(id, directory)]),
            }
            self.elect();
        }
        Ok(())
    }

    /// The replicas that Kafka lists as in sync.
    pub fn in_sync(&self) -> impl Iterator<Item = NodeId> + '_ {
        (0..=LAST.0).map(NodeId).filter(|id| {
            self.has_replica(*id)
                && matches!(self.nodes[id].process, Process::Working | Process::Dead)
        })
    }

    /// What the rules in `ops` say about these nodes, from Kafka's point of view.
    pub fn verdict(&self, nodes: &BTreeSet<NodeId>) -> Result<(), String> {
        let left = self.in_sync().filter(|it| !nodes.contains(it)).count();
        if left < self.in_sync().count() && left < self.min_isr() {
            return Err("partitions such as t-0 would have too few replicas in sync".to_owned());
        }
        let voters = &self.truth.metadata.as_ref().expect("Kafka responds").quorum.voters;
        for id in nodes.iter().filter(|it| voters.contains_key(it)) {
            let others =
                voters.iter().filter(|(other, it)| *other != id && it.is_caught_up).count();
            if others < majority(voters.len()) && (voters.len() > 2 || others + 1 < voters.len()) {
                return Err("the quorum would have no majority".to_owned());
            }
        }
        Ok(())
    }

    /// The partition may always lose one replica. Otherwise no restart would be possible after a drain.
    fn min_isr(&self) -> usize {
        (0..=LAST.0).filter(|id| self.replicas(NodeId(*id)) > 0).count().saturating_sub(1)
    }

    /// Whether enough replicas of the partition are in sync. Drained brokers have none.
    pub fn has_min_isr(&self) -> bool {
        (0..=LAST.0)
            .map(NodeId)
            .filter(|id| self.has_replica(*id) && self.nodes[id].process == Process::Working)
            .count()
            >= self.min_isr()
    }

    /// Whether a majority of the voters works.
    pub fn has_majority(&self) -> bool {
        let voters = &self.truth.metadata.as_ref().expect("Kafka responds").quorum.voters;
        let working = voters.keys().filter(|id| self.runs(**id) && self.votes(**id));
        voters.is_empty() || working.count() >= majority(voters.len())
    }
}
