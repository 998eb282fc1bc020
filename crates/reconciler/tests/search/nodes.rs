//! The processes in the pods, and what Kafka knows of them. One partition has its replicas on the brokers 0, 1 and 2, and needs two
//! of them in sync.

use crate::faults::Fault;
use crate::world::{LAST, World};
use quorate_base::{NodeId, Uuid};
use quorate_ops::majority;
use quorate_reconciler::{Broker, Founding, Observed, Pod, Roles};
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
}

/// What a pod is made from: the revision of the spec, the roles, the release of a broker, and the number of volumes.
type Recipe = (u8, Option<Roles>, Option<String>, usize);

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
}

impl Node {
    pub fn directory(&self) -> Uuid {
        Uuid::from_u128(100 + u128::from(self.directories))
    }
}

fn recipe(seen: &Observed, id: NodeId) -> Recipe {
    let roles = seen.roles(id);
    let release = seen.queue.kafka_version.clone().filter(|_| roles.is_some_and(|it| it.is_broker));
    let volumes = seen.volumes(id).len();
    (u8::try_from(seen.spec.generation).expect("it is small"), roles, release, volumes)
}

impl World {
    pub fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.entry(id).or_default()
    }

    /// Compares the pods with the specs and the queue.
    pub fn compare_pods(&mut self) {
        for (id, node) in &self.nodes {
            let wanted = recipe(&self.truth, *id);
            if let Some(pod) = self.truth.pods.get_mut(id) {
                pod.is_current = wanted.1.is_none() || wanted == node.recipe;
            }
        }
    }

    pub fn create_pod(&mut self, seen: &Observed, id: NodeId) {
        if self.truth.pods.contains_key(&id) {
            return;
        }
        let node = self.node(id);
        (node.pods, node.recipe) = (node.pods + 1, recipe(seen, id));
        let is_broker = node.recipe.1.is_some_and(|it| it.is_broker);
        let uid = node.pods.to_string();
        // A port can be open before the process works.
        let pool = seen.pools.iter().find(|(_, it)| it.status.node_ids.contains(&id));
        let is_controller = |id: &NodeId| seen.roles(*id).is_some_and(|it| it.is_controller);
        let pod = Pod {
            uid,
            pool: pool.map(|(name, _)| name.clone()).unwrap_or_default(),
            is_broker,
            is_ready: true,
            volumes: self.mount(seen, id),
            log_volume: seen.volumes(id).first().map(|it| it.name.clone()),
            controllers: Some(seen.nodes().filter(is_controller).collect()),
            ..Pod::default()
        };
        self.truth.pool_claims.insert((pod.pool.clone(), id));
        self.truth.pods.insert(id, pod);
        self.compare_pods();
    }

    pub fn delete_pod(&mut self, id: NodeId) {
        self.truth.pods.remove(&id);
        let node = self.node(id);
        if node.process != Process::Down {
            node.process = Process::Dead;
        }
    }

    /// Whether [`World::advance`] does something.
    pub fn can_advance(&self, id: NodeId) -> bool {
        let node = &self.nodes[&id];
        match node.process {
            Process::Down => self.truth.pods.contains_key(&id) && !node.is_broken,
            Process::CatchingUp | Process::Dead => true,
            Process::Working => false,
        }
    }

    /// Kafka notices the end of a process, or it starts, or it catches up.
    pub fn advance(&mut self, id: NodeId) -> Result<(), Fault> {
        match self.node(id).process {
            Process::Dead => self.fail(id),
            Process::Down => self.start(id)?,
            Process::CatchingUp | Process::Working => self.node(id).process = Process::Working,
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
    }

    pub fn elect(&mut self) {
        let quorum = &mut self.metadata().quorum;
        if quorum.voters.get(&quorum.leader).is_none_or(|it| !it.is_caught_up) {
            let next = quorum.voters.iter().find(|(_, it)| it.is_caught_up);
            quorum.leader = next.map_or(quorum.leader, |(id, _)| *id);
        }
    }

    fn start(&mut self, id: NodeId) -> Result<(), Fault> {
        let (founds, can_cordon) = (self.truth.queue.founding != Founding::Done, self.can_cordon);
        let node = self.node(id);
        if std::mem::take(&mut node.has_lost_volume) {
            if founds {
                return Err(Fault::VoterForgotItsLog);
            }
            node.directories += 1;
        }
        let roles = node.recipe.1.unwrap_or_default();
        node.process = if roles.is_broker { Process::CatchingUp } else { Process::Working };
        let node = node.clone();
        self.truth.pods.entry(id).and_modify(|it| it.is_ready = true);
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
            match metadata.quorum.voters.get_mut(&id).filter(|it| it.directory == node.directory())
            {
                Some(voter) => voter.is_caught_up = true,
                None => metadata.quorum.observers.extend([(id, node.directory())]),
            }
        }
        Ok(())
    }

    /// What the rules in `ops` say about these nodes, from Kafka's point of view.
    pub fn verdict(&self, nodes: &BTreeSet<NodeId>) -> Result<(), String> {
        let looks_in_sync = |id: &NodeId| {
            self.replicas(*id) > 0
                && matches!(self.nodes[id].process, Process::Working | Process::Dead)
        };
        let in_sync = || (0..=LAST.0).map(NodeId).filter(looks_in_sync);
        let left = in_sync().filter(|it| !nodes.contains(it)).count();
        if left < in_sync().count() && left < 2 {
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

    /// Whether two replicas of the partition are in sync. Drained brokers have none.
    pub fn has_min_isr(&self) -> bool {
        (0..=LAST.0)
            .map(NodeId)
            .filter(|id| self.replicas(*id) > 0 && self.nodes[id].process == Process::Working)
            .count()
            >= 2
    }

    /// Whether a majority of the voters works.
    pub fn has_majority(&self) -> bool {
        let voters = &self.truth.metadata.as_ref().expect("Kafka responds").quorum.voters;
        let works =
            |id: &NodeId| matches!(self.nodes[id].process, Process::Working | Process::CatchingUp);
        let working = voters
            .iter()
            .filter(|(id, it)| works(id) && it.directory == self.nodes[id].directory());
        voters.is_empty() || working.count() >= majority(voters.len())
    }
}
