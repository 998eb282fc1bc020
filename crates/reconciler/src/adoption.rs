//! Takes a cluster over from Strimzi, and hands it back.
//!
//! The two operators never change one cluster at once, because one annotation decides. Strimzi works only without
//! `strimzi.io/pause-reconciliation`, and this operator works on an adopted cluster only with it. Some parts of Strimzi ignore that
//! annotation. So its cluster operator must also stop watching, and its other programs are deleted before the first change.

use crate::change::Change;
use crate::events::Event;
use crate::mutant::mutated;
use crate::observed::{NodePool, Observed};
use crate::queue::{Founding, Queue};
use crate::reason::Reason;
use crate::request::join;
use crate::{kafka, obstacles, recovery, shape, versions};
use quorate_base::NodeId;
use quorate_ops::majority;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// A paused Strimzi overwrites a foreign status at once. If it has not done so after this time, it does not watch the cluster. This
/// operator waits as long before it writes the status again, so that the two do not take turns at full speed.
pub const SILENCE: Duration = Duration::from_secs(15);

/// The annotation that pauses a resource.
pub(crate) const PAUSE: &str = "strimzi.io/pause-reconciliation";

/// What the queue stores of a cluster that came from Strimzi.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Adoption {
    /// Kafka's id of the cluster.
    pub cluster_id: String,
    /// The voters in the file of each node. Empty: the quorum is dynamic.
    pub static_voters: BTreeSet<NodeId>,
    /// How far it is.
    pub phase: AdoptionPhase,
}

/// Who runs a cluster that came from Strimzi.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum AdoptionPhase {
    /// This operator has written only the status, and waits whether Strimzi overwrites it.
    Announced,
    /// Strimzi's workloads are deleted. The pods of nodes stay.
    Removing,
    /// This operator runs it.
    Adopted,
    /// This operator removes what would hinder Strimzi.
    HandingBack,
    /// It is Strimzi's again.
    HandedBack,
}

/// The annotation `quorate.io/adoption`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum AdoptionCommand {
    /// Take the cluster over, and run it.
    Adopt,
    /// Keep it, but change nothing.
    Pause,
    /// Give it to Strimzi.
    HandBack,
    /// A word that is not a command.
    Unknown(String),
}

impl AdoptionCommand {
    /// Reads an annotation's value.
    pub fn parse(text: &str) -> AdoptionCommand {
        match text {
            "adopt" => AdoptionCommand::Adopt,
            "pause" => AdoptionCommand::Pause,
            "hand-back" => AdoptionCommand::HandBack,
            _ => AdoptionCommand::Unknown(text.to_owned()),
        }
    }
}

/// An object with which Strimzi runs or reaches a program, by name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Workload {
    /// The `StrimziPodSet` of a pool. It is deleted without its pods.
    PodSet(String),
    /// The entity operator or Cruise Control.
    Deployment(String),
    /// The service of Cruise Control.
    Service(String),
}

/// A change of an adoption or hand-back.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum AdoptionStep {
    /// Delete one of Strimzi's objects.
    Remove(Workload),
    /// Remove the owner of a node's pod, and mark it with its release of Kafka. Strimzi needs both.
    ReleasePod(NodeId),
    /// Delete the balancer's pod.
    RemoveBalancer,
}

/// What the operator sees of Strimzi in a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Strimzi {
    /// What the user wants.
    pub command: Option<AdoptionCommand>,
    /// Whether the `Kafka` resource has `strimzi.io/pause-reconciliation`.
    pub must_pause: bool,
    /// Whether its status is the one with which Strimzi confirms that.
    pub has_paused: bool,
    /// Whether its status has other marks of Strimzi.
    pub has_reported: bool,
    /// How long ago this process wrote that status, or else began to work.
    pub status_age: Duration,
    /// The cluster id in the status.
    pub cluster_id: Option<String>,
    /// Strimzi's objects that must go. Those that are being deleted count.
    pub workloads: BTreeSet<Workload>,
    /// Whether the entity operator or Cruise Control still has a pod.
    pub has_helpers: bool,
    /// The nodes whose pod Strimzi has created.
    pub pods: BTreeSet<NodeId>,
    /// The nodes whose pod this operator owns.
    pub owned_pods: BTreeSet<NodeId>,
    /// Whether this operator's balancer has a pod.
    pub has_balancer: bool,
    /// Why this operator cannot run the nodes as they are: from their files, volumes and certificates.
    pub misfits: Vec<String>,
}

impl Strimzi {
    pub(crate) fn has_pod_sets(&self) -> bool {
        self.workloads.iter().any(|it| matches!(it, Workload::PodSet(_)))
    }
}

impl Queue {
    /// Whether the operator may change the cluster of this stored queue. `is_strimzi_paused` is [`Strimzi::must_pause`].
    pub fn is_in_charge(&self, is_strimzi_paused: bool) -> bool {
        let phase = self.adoption_phase();
        phase.is_none() || (phase == Some(AdoptionPhase::Adopted) && is_strimzi_paused)
    }

    /// `None`: the cluster did not come from Strimzi.
    pub fn adoption_phase(&self) -> Option<AdoptionPhase> {
        self.adoption.as_ref().map(|it| it.phase)
    }

    /// The voters of a static quorum. `None`: it is dynamic.
    pub fn static_voters(&self) -> Option<&BTreeSet<NodeId>> {
        self.adoption.as_ref().map(|it| &it.static_voters).filter(|it| !it.is_empty())
    }
}

impl Observed {
    /// Whether Strimzi runs the cluster, or ran it last.
    pub fn is_strimzis(&self) -> bool {
        let it = &self.strimzi;
        match self.queue.adoption_phase() {
            Some(phase) => phase == AdoptionPhase::HandedBack,
            None if self.queue.founding != Founding::Undecided => it.has_pod_sets(),
            // With a command and without other marks, the queue of an adopted cluster was lost.
            None => {
                let has_marks = it.has_paused || it.has_reported || it.command.is_some();
                // This operator creates only dynamic quorums. Its files would make the voters of a static one observers.
                let is_static = self.metadata.as_ref().is_some_and(|it| it.quorum.is_static);
                has_marks || is_static || it.has_pod_sets() || !it.pods.is_empty()
            }
        }
    }

    /// Whether the operator may change the cluster.
    pub fn is_in_charge(&self) -> bool {
        !self.is_strimzis()
            && !self.strimzi.has_pod_sets()
            && self.queue.is_in_charge(self.strimzi.must_pause)
    }

    /// Whether the cluster is Strimzi's, and nobody wants that to change.
    pub fn is_left_alone(&self) -> bool {
        self.is_strimzis() && self.strimzi.command != Some(AdoptionCommand::Adopt)
    }

    /// The annotation of the `Kafka` resource that pauses this operator.
    pub(crate) fn pause_annotation(&self) -> &'static str {
        if self.queue.adoption.is_some() { "quorate.io/adoption=pause" } else { PAUSE }
    }

    /// Whether this operator has run the cluster before it lost the queue: the pools have its finalizer, or the status is its own.
    pub(crate) fn was_adopted(&self) -> bool {
        !self.strimzi.has_pod_sets()
            && (self.has_own_status() || self.pools.values().any(|it| it.is_held))
    }

    fn has_own_status(&self) -> bool {
        self.kafka.as_ref().is_some_and(|it| it.reason != Reason::Other)
            && !self.strimzi.has_reported
    }

    /// Whether such a cluster waits to be adopted again. Nobody else would correct its last status, which may say `Ready`.
    fn waits_with_own_status(&self) -> bool {
        self.is_strimzis()
            && self.strimzi.command == Some(AdoptionCommand::Adopt)
            && self.was_adopted()
            && self.has_own_status()
            // The status would get a new one.
            && self.strimzi.cluster_id.is_some()
            && !mutated!(self, KeepsOldStatus)
    }

    /// The voters of an adopted cluster that has lost its queue and needs pods before its quorum can respond. A static quorum has
    /// exactly the controllers of the pools. If the quorum was made dynamic, the voters in its log replace this list.
    pub(crate) fn stopped_voters(&self) -> Option<BTreeSet<NodeId>> {
        if self.metadata.is_some()
            || !self.was_adopted()
            || self.doubt_about_voters().is_some()
            || mutated!(self, AdoptsOnlyRunningClusters)
        {
            return None;
        }
        let voters: BTreeSet<NodeId> =
            self.controller_pools().flat_map(|(_, it)| self.named_nodes(it)).collect();
        let has_log = |id: &&NodeId| self.claims.contains(id) || self.pods.contains_key(id);
        // If all have their pods, something else is wrong. Controllers with empty volumes must not elect each other.
        let lacks_pod = voters.iter().any(|id| !self.has_ready_pod(*id));
        (lacks_pod && voters.iter().filter(has_log).count() >= majority(voters.len()))
            .then_some(voters)
    }

    /// Why the pools of such a cluster may lack a voter. With a shorter list, the others would lose what only a majority of all has.
    pub(crate) fn doubt_about_voters(&self) -> Option<String> {
        if self.metadata.is_some() || !self.was_adopted() || mutated!(self, GuessesVoters) {
            return None;
        }
        let has_pool = |id: &NodeId| {
            self.nodes().any(|it| it == *id)
                || self
                    .pool_claims
                    .iter()
                    .any(|(pool, it)| it == id && self.pools.contains_key(pool))
        };
        let known: BTreeSet<NodeId> = self.claims.iter().chain(self.pods.keys()).copied().collect();
        let strays = join(known.iter().filter(|id| !has_pool(id)));
        if !strays.is_empty() {
            return Some(format!(
                "Nodes [{strays}] have claims or pods but no pool, and may be voters. Create their pool again. If they were removed \
                 earlier, take the label strimzi.io/cluster from their claims"
            ));
        }
        let (name, pool) =
            self.controller_pools().find(|(_, it)| self.named_nodes(it).len() < it.replicas)?;
        Some(format!(
            "Pool {name} has only the controllers [{}], so some voters are unknown. Restore their claims, or name them in its \
             annotation strimzi.io/next-node-ids. If it had no others, lower spec.replicas",
            join(&self.named_nodes(pool))
        ))
    }

    fn controller_pools(&self) -> impl Iterator<Item = (&String, &NodePool)> {
        self.pools.iter().filter(|(name, it)| shape::merge(self, name, it).0.roles.is_controller)
    }

    /// The nodes of a pool. If it has too few, the user names the others.
    fn named_nodes(&self, pool: &NodePool) -> BTreeSet<NodeId> {
        let mut ids = pool.status.node_ids.clone();
        let is_free = |id: &&NodeId| self.nodes().all(|it| it != **id);
        let missing = pool.replicas.saturating_sub(ids.len());
        ids.extend(pool.add_first.iter().filter(is_free).take(missing));
        ids
    }

    /// The queue with which an adoption begins.
    pub fn first_queue(&self) -> Queue {
        let quorum = self.metadata.iter().map(|it| &it.quorum).filter(|it| it.is_static);
        let running = || quorum.flat_map(|it| it.voters.keys().copied()).collect();
        let adoption = Adoption {
            cluster_id: self.strimzi.cluster_id.clone().unwrap_or_default(),
            static_voters: self.stopped_voters().unwrap_or_else(running),
            phase: AdoptionPhase::Announced,
        };
        let mut queue = Queue::default();
        shape::accept(&Observed { queue: Queue::default(), ..self.clone() }, &mut queue);
        (queue.epoch, queue.founding, queue.adoption) =
            (self.epoch, Founding::Done, Some(adoption));
        if mutated!(self, AdoptsAnyRelease) {
            queue.kafka_version = Some(self.spec.version.clone());
        }
        versions::accept(self, &mut queue);
        queue
    }
}

/// The plan for a cluster that is Strimzi's, or changes hands. `None`: this operator runs it.
pub(crate) fn plan(seen: &Observed) -> Option<Vec<Change>> {
    use AdoptionPhase::{Adopted, Announced, HandedBack, HandingBack, Removing};
    let (strimzi, phase) = (&seen.strimzi, seen.queue.adoption_phase());
    let wants_back = strimzi.command == Some(AdoptionCommand::HandBack);
    let next = |phase| {
        let mut queue = Queue { epoch: seen.epoch, ..seen.queue.clone() };
        queue.adoption.iter_mut().for_each(|it| it.phase = phase);
        Some(vec![Change::StoreQueue(queue)])
    };
    if seen.is_strimzis() {
        return Some(of_strimzis_cluster(seen));
    }
    match phase? {
        // Somebody has let Strimzi resume. What the queue knows of the cluster is out of date.
        Adopted if strimzi.has_pod_sets() => next(HandedBack),
        _ if !strimzi.must_pause => Some(Vec::new()),
        Announced if strimzi.command != Some(AdoptionCommand::Adopt) => next(HandedBack),
        Removing if wants_back => next(HandingBack),
        Adopted if wants_back && obstacles::to_hand_back(seen).is_empty() => next(HandingBack),
        HandingBack => {
            let held = seen.pools.iter().filter(|(_, it)| it.is_held);
            let pods = strimzi.owned_pods.iter().copied().map(AdoptionStep::ReleasePod);
            let steps = pods.chain(strimzi.has_balancer.then_some(AdoptionStep::RemoveBalancer));
            let changes = held.map(|(name, _)| Change::HoldPool(name.clone(), false));
            let changes: Vec<Change> = changes.chain(steps.map(Change::Adoption)).collect();
            if changes.is_empty() { next(HandedBack) } else { Some(changes) }
        }
        _ if strimzi.has_paused && strimzi.status_age < SILENCE => Some(Vec::new()),
        Announced => {
            let is_written = seen.kafka.as_ref().is_some_and(|it| it.reason == Reason::Adopting);
            let first = Queue { epoch: seen.queue.epoch, ..seen.first_queue() };
            if !is_written || strimzi.status_age < SILENCE {
                Some(status(seen).filter(|_| !is_written).into_iter().collect())
            } else if obstacles::to_adopt(seen).is_empty() && seen.queue == first {
                next(Removing)
            } else {
                // The cluster has changed meanwhile, and nothing was done to it yet.
                next(HandedBack)
            }
        }
        Removing if strimzi.workloads.is_empty() && !strimzi.has_helpers => next(Adopted),
        Removing => {
            let steps = strimzi.workloads.iter().cloned().map(AdoptionStep::Remove);
            Some(status(seen).into_iter().chain(steps.map(Change::Adoption)).collect())
        }
        Adopted | HandedBack => None,
    }
}

fn of_strimzis_cluster(seen: &Observed) -> Vec<Change> {
    let strimzi = &seen.strimzi;
    let lost_nodes = if seen.was_adopted() { recovery::lost_nodes(seen) } else { Vec::new() };
    match strimzi.command {
        _ if !strimzi.must_pause || seen.unreadable_queue.is_some() => Vec::new(),
        Some(AdoptionCommand::Adopt) if !lost_nodes.is_empty() => lost_nodes,
        Some(AdoptionCommand::Adopt) if blockers(seen).is_empty() => {
            vec![Change::StoreQueue(seen.first_queue())]
        }
        Some(AdoptionCommand::HandBack) if seen.queue.adoption.is_some() && !strimzi.has_paused => {
            status(seen).into_iter().collect()
        }
        _ if seen.waits_with_own_status() => status(seen).into_iter().collect(),
        _ => Vec::new(),
    }
}

/// What prevents the adoption now.
fn blockers(seen: &Observed) -> Vec<String> {
    let (strimzi, mut all) = (&seen.strimzi, obstacles::to_adopt(seen));
    // Strimzi confirms only after its work has ended. If this operator has replaced that status, it has seen it.
    let was_confirmed = seen.kafka.as_ref().is_some_and(|it| it.reason == Reason::Adopting);
    if !strimzi.must_pause {
        all.push("Strimzi is not paused. Set strimzi.io/pause-reconciliation=true".to_owned());
    } else if strimzi.has_pod_sets() && !strimzi.has_paused && !was_confirmed {
        all.push(
            "Strimzi has not confirmed the pause. Its operator must run until it has".to_owned(),
        );
    }
    all
}

fn status(seen: &Observed) -> Option<Change> {
    let status = kafka::status(seen, std::iter::empty());
    (seen.kafka.as_ref() != Some(&status)).then_some(Change::WriteKafka(status))
}

/// Forgets the static voters when a user has made the quorum dynamic.
pub(crate) fn accept(seen: &Observed, queue: &mut Queue) {
    if seen.metadata.as_ref().is_some_and(|it| !it.quorum.is_static) {
        queue.adoption.iter_mut().for_each(|it| it.static_voters.clear());
    }
}

/// The state of the `Kafka` resource while the cluster changes hands.
pub(crate) fn state(seen: &Observed) -> Option<(Reason, String)> {
    if seen.waits_with_own_status() {
        let message = format!(
            "The operator has to adopt the cluster again, and replaces no pod until then. {}.",
            blockers(seen).join(". ")
        );
        return Some((Reason::AdoptionBlocked, message));
    }
    let (reason, message) = match seen.queue.adoption_phase()? {
        AdoptionPhase::Announced => (
            Reason::Adopting,
            "The adoption begins when Strimzi's operator has stopped writing this status. Stop that operator, or keep it from \
             watching this cluster.",
        ),
        AdoptionPhase::Removing => (
            Reason::Adopting,
            "Strimzi's pod sets, entity operator and Cruise Control are being deleted. The nodes keep running.",
        ),
        AdoptionPhase::Adopted => return None,
        AdoptionPhase::HandingBack | AdoptionPhase::HandedBack => (
            Reason::HandedBack,
            "This operator has let go of the cluster. The nodes keep running. Start Strimzi's operator, and remove the annotation \
             strimzi.io/pause-reconciliation.",
        ),
    };
    Some((reason, message.to_owned()))
}

/// Why the operator does not do what a user may expect. This is only an event, because the status may be Strimzi's.
pub fn notice(seen: &Observed) -> Option<Event> {
    let strimzi = &seen.strimzi;
    let blocked = |reason, what: &str, all: Vec<String>| {
        (!all.is_empty()).then(|| (reason, format!("{what} waits. {}.", all.join(". "))))
    };
    let (reason, message) = match &strimzi.command {
        _ if seen.spec.is_deleted => None,
        Some(AdoptionCommand::Unknown(word)) => Some((
            Reason::InvalidAnnotation,
            format!("quorate.io/adoption={word} is not a command. Use adopt, pause or hand-back."),
        )),
        Some(AdoptionCommand::Adopt) if seen.is_strimzis() => {
            blocked(Reason::AdoptionBlocked, "The adoption", blockers(seen))
        }
        _ if seen.is_strimzis() => {
            let message = "Strimzi runs this cluster, so this operator changes nothing. quorate-operator --dry-run shows what an \
                           adoption would do.";
            let message = message.to_owned();
            return Some(Event { is_warning: false, reason: Reason::RunByStrimzi, message });
        }
        _ if seen.queue.adoption.is_some() && !strimzi.must_pause => Some((
            Reason::RunByStrimzi,
            format!(
                "This operator changes nothing, and does not replace the pods of nodes [{}], because Strimzi is not paused any more. \
                 Set strimzi.io/pause-reconciliation=true again.",
                join(&seen.nodes().collect::<Vec<_>>())
            ),
        )),
        Some(AdoptionCommand::HandBack) if seen.is_in_charge() => {
            blocked(Reason::HandBackBlocked, "The hand-back", obstacles::to_hand_back(seen))
        }
        _ if seen.is_in_charge() && seen.queue.adoption.is_some() && strimzi.has_paused => Some((
            Reason::RunByStrimzi,
            "Strimzi's operator watches this cluster again, and overwrites its status. That slows this operator down. Stop it."
                .to_owned(),
        )),
        _ => None,
    }?;
    Some(Event { is_warning: true, reason, message })
}
