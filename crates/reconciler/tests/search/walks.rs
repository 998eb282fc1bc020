//! Random walks through the small cluster. The search visits every state, but only after one or two mishaps. A walk follows one
//! run with a dozen [accidents](crate::accidents). It checks the same rules after each step, and the statuses whenever the cluster
//! stands still. At the end a user repairs the nodes and follows the advice of the statuses. Then all must be as the specs say.
//!
//! `WALKS=100000` runs more walks than CI does, and `WALK=17` prints a single one.

use crate::accidents::{Accident, Dropped, choose};
use crate::adoption::adopt;
use crate::bad_volumes::BadVolume;
use crate::faults::{Fault, check};
use crate::nodes::Process;
use crate::steps::successors;
use crate::world::{LAST, Mishaps, Operator, Scenario, World};
use quorate_base::{NodeId, Prng};
use quorate_reconciler::{AdoptionPhase, Mutant, Reason, RebalanceState, SILENCE, dry_run};
use std::collections::BTreeSet;

const WALKS_IN_CI: u64 = 1000;
/// Later walks that had a fault.
const EARLIER_FAULTS: [u64; 7] = [4616, 5337, 5617, 6433, 7146, 9955, 10610];
const ACCIDENTS: usize = 12;
/// The cluster stands still long before this many steps, unless the operator goes round in circles.
const STEPS_MAX: usize = 5000;
const ADVICE_MAX: usize = 8;
/// The same after a lock-out, because the user deletes the pod of each controller too.
const ADVICE_MAX_AFTER_LOCK_OUT: usize = 16;
/// The specs of some walks ask for this downgrade until the user repairs everything.
const REFUSED_RELEASE: &str = "4.3.1";

struct Walk {
    random: Prng,
    world: World,
    dropped: Dropped,
    /// Whether the user adds a setting with which controllers refuse the operator.
    locks_out: bool,
    /// What has happened. `None`: nobody reads it.
    story: Option<String>,
}

/// Why a walk ends early.
enum End {
    Fault(Fault),
    /// An accident and a change of the operator destroyed the quorum together, and the operator could not have known.
    Excused,
}

impl From<Fault> for End {
    fn from(fault: Fault) -> End {
        End::Fault(fault)
    }
}

impl Walk {
    fn new(seed: u64, mutant: Option<Mutant>, has_story: bool) -> Walk {
        let mut random = Prng::new(seed);
        let (is_combined, is_adopted) = (random.chance(1, 5), random.chance(1, 4));
        let scenario = Scenario {
            controllers: if is_combined { 0 } else { choose(&mut random, &[1, 3, 3]) },
            is_combined,
            racks: choose(&mut random, &[vec![], vec!["a", "b", "b"]]),
            has_auto_drain: random.chance(1, 2),
            has_auto_fill: random.chance(1, 4),
            has_two_volumes: random.chance(1, 4),
            ..Scenario::default()
        };
        let mut world = World::first(&scenario);
        world.settle();
        if is_adopted {
            adopt(&mut world);
        }
        if seed % 16 == 6 {
            world.truth.spec.version = REFUSED_RELEASE.to_owned();
        }
        world.bad_volume = match seed % 16 {
            10 => Some(BadVolume::Rejected),
            13 => Some(BadVolume::NeverBound),
            _ => None,
        };
        world.mishaps = Mishaps { crashes: 2, lost_responses: 2, ..Mishaps::default() };
        (world.has_slow_nodes, world.writes_status, world.truth.mutant) = (true, true, mutant);
        let story = has_story.then(|| format!("{scenario:?}, adopted: {is_adopted}\n"));
        Walk { random, world, dropped: Dropped::new(), locks_out: seed % 16 == 2, story }
    }

    fn tell(&mut self, line: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            *story += &(line() + "\n");
        }
    }

    /// Takes a random step. `false`: the cluster stands still.
    fn step(&mut self) -> Result<bool, End> {
        let world = &mut self.world;
        // A step takes as long as the operator ever waits.
        world.truth.strimzi.status_age = SILENCE;
        let quorum = &mut world.metadata().quorum;
        quorum.silent =
            quorum.voters.iter().filter(|(_, it)| !it.is_caught_up).map(|(id, _)| *id).collect();
        let is_idle = world.operator == Operator::Idle;
        world.is_excused &= !is_idle;
        let is_waiting = is_idle && world.next_plan().is_empty();
        let mut next = successors(world, is_waiting, self.story.is_some());
        if next.is_empty() {
            return Ok(false);
        }
        // Mishaps would otherwise all happen at the beginning.
        if !self.random.chance(1, 20) {
            next.retain(|(_, it)| !it.as_ref().is_ok_and(|it| it.mishaps != world.mishaps));
        }
        let (name, next) = next.swap_remove(self.random.below(next.len() as u64) as usize);
        self.tell(|| name);
        let working =
            |it: &World| it.nodes.values().filter(|it| it.process == Process::Working).count();
        let (before, replicas) = (working(&self.world), self.world.replicas(LAST));
        self.world = next?;
        // The operator may restart a node that was down at its last look, or whose partition had other replicas.
        let has_changed = working(&self.world) > before || self.world.replicas(LAST) != replicas;
        self.world.is_excused |=
            has_changed && matches!(self.world.operator, Operator::Executing(_));
        check(&self.world)?;
        if self.world.truth.queue.kafka_version.as_deref() == Some(REFUSED_RELEASE) {
            return Err(Fault::TooOldRelease.into());
        }
        if self.world.hides_a_voter() {
            return Err(End::Excused);
        }
        match (self.world.has_logs(true), self.world.is_excused) {
            (true, _) => Ok(true),
            (false, true) => Err(End::Excused),
            (false, false) => Err(Fault::LogsLost.into()),
        }
    }

    /// Takes at most this many steps. `false`: the cluster stands still.
    fn continues(&mut self, steps: usize) -> Result<bool, End> {
        for _ in 0..steps {
            if !self.step()? {
                self.world.check_statuses(!self.dropped.is_empty())?;
                self.world.probe()?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn come_to_rest(&mut self) -> Result<(), End> {
        if self.continues(STEPS_MAX)? { Err(Fault::Stuck.into()) } else { Ok(()) }
    }

    /// Nothing happens if the accident alone would destroy the quorum.
    fn suffer(&mut self, accident: Accident) {
        let (mut world, mut dropped) = (self.world.clone(), self.dropped.clone());
        if world.suffer(accident, &mut dropped).is_some() && world.has_logs(false) {
            world.is_excused |= world.operator != Operator::Idle;
            (self.world, self.dropped) = (world, dropped);
            self.tell(|| format!("ACCIDENT: {accident:?}"));
        }
    }

    fn run(&mut self) -> Result<(), End> {
        let kinds = Accident::some_kinds(&mut self.random);
        for number in 0..ACCIDENTS {
            if number == ACCIDENTS / 2 {
                self.world.add_bad_volume();
            }
            if number == ACCIDENTS / 3 && self.locks_out {
                self.suffer(Accident::LockOut);
            }
            let kind = choose(&mut self.random, &kinds);
            let accident = Accident::random(&mut self.random, kind, &self.world);
            self.suffer(accident);
            match choose(&mut self.random, &[Some(1), Some(10), Some(80), None]) {
                Some(limit) => {
                    let steps = self.random.below(limit) as usize;
                    self.continues(steps)?;
                }
                None => self.come_to_rest()?,
            }
        }
        self.come_to_rest()?;
        self.world.truth.spec.version = "4.4.0".to_owned();
        self.world.repair_all(&mut self.dropped);
        self.world.remove_bad_volume();
        self.tell(|| "THE USER repairs everything".to_owned());
        for _ in 0..if self.locks_out { ADVICE_MAX_AFTER_LOCK_OUT } else { ADVICE_MAX } {
            self.come_to_rest()?;
            let Some(advice) = self.world.follow_advice() else { break };
            self.world.compare_pods();
            self.tell(|| format!("THE USER {advice}"));
        }
        Ok(self.world.check_end()?)
    }
}

impl World {
    /// Whether all nodes work and run what the specs say, and exactly the controllers vote.
    pub fn is_healthy(&self) -> bool {
        let (truth, Some(metadata)) = (&self.truth, &self.truth.metadata) else { return false };
        let works = |id: NodeId| {
            let is_controller = truth.roles(id).is_some_and(|it| it.is_controller);
            truth.pods.get(&id).is_some_and(|it| it.is_current)
                && self.nodes[&id].process == Process::Working
                && is_controller == self.votes(id)
        };
        truth.nodes().all(works)
            && metadata.quorum.voters.values().all(|it| it.is_caught_up)
            && metadata.brokers.values().all(|it| it.replicas == 0 || !it.is_fenced)
            && truth
                .spec
                .dynamic_settings
                .iter()
                .all(|(name, it)| metadata.settings.get(name) == Some(it))
    }

    /// Whether an adoption begins with too few static voters, and neither a claim nor a spec tells of the others.
    fn hides_a_voter(&self) -> bool {
        let (truth, queue) = (&self.truth, &self.truth.queue);
        let (Some(listed), Some(metadata)) = (queue.static_voters(), &truth.metadata) else {
            return false;
        };
        let pools = truth.pools.values().filter(|it| it.shape.roles.is_controller);
        let mut others = metadata.quorum.voters.keys().filter(|it| !listed.contains(it));
        queue.adoption_phase() == Some(AdoptionPhase::Announced)
            && pools.map(|it| it.replicas).sum::<usize>() <= listed.len()
            && others.any(|it| !truth.claims.contains(it))
    }

    /// The rules for a cluster that stands still.
    fn check_statuses(&self, has_dropped_pools: bool) -> Result<(), Fault> {
        let truth = &self.truth;
        let Some(kafka) = &truth.kafka else { return Ok(()) };
        if kafka.is_ready && !(truth.is_in_charge() && self.is_healthy()) {
            return Err(Fault::WronglyReady);
        }
        if !truth.is_in_charge() {
            return Ok(());
        }
        if kafka.is_ready && !self.brokers_find_every_leader() {
            return Err(Fault::UnknownLeader);
        }
        let all_work = truth
            .nodes()
            .all(|id| self.nodes.get(&id).is_some_and(|it| it.process == Process::Working));
        let promises_progress = matches!(
            kafka.reason,
            Reason::RollingRestart
                | Reason::WaitingForQuorum
                | Reason::WaitingForBroker
                | Reason::Reconfiguring
        );
        let needs_user = has_dropped_pools || self.explains_lock_out();
        if all_work && self.has_majority() && promises_progress && !needs_user {
            return Err(Fault::Stuck);
        }
        let mut differing = truth
            .pools
            .values()
            .filter(|it| it.is_deleted || it.replicas != it.status.node_ids.len());
        if kafka.is_ready && differing.any(|it| it.status.warnings.is_empty()) {
            return Err(Fault::Unexplained);
        }
        let quorum = &truth.metadata.as_ref().expect("Kafka has metadata").quorum;
        let mut controllers = truth
            .pods
            .keys()
            .filter(|id| self.nodes[id].recipe.roles.is_some_and(|it| it.is_controller));
        if quorum.is_static && controllers.any(|id| !quorum.voters.contains_key(id)) {
            return Err(Fault::OtherStaticVoters);
        }
        let mut lists = truth.pods.keys().map(|id| self.nodes[id].recipe.static_voters.as_ref());
        if quorum.is_static
            && lists.any(|it| !it.is_some_and(|it| it.iter().eq(quorum.voters.keys())))
        {
            return Err(Fault::OtherStaticVoters);
        }
        Ok(())
    }

    /// The rules for the end of a walk.
    fn check_end(&self) -> Result<(), Fault> {
        let (truth, queue) = (&self.truth, &self.truth.queue);
        let metadata = truth.metadata.as_ref().expect("Kafka has metadata");
        let is_broker = |id: &NodeId| truth.roles(*id).is_some_and(|it| it.is_broker);
        let nodes = BTreeSet::from_iter(truth.nodes());
        let has_ended = |state| matches!(state, RebalanceState::Ready | RebalanceState::Stopped);
        // The user decides about these.
        let is_harmless = |reason| {
            matches!(
                reason,
                Reason::ClaimsDeleted | Reason::ForeignCordon | Reason::BrokersNotAdded
            )
        };
        let is_as_wanted = truth.is_in_charge()
            && truth.kafka.as_ref().is_some_and(|it| {
                it.is_ready && it.warnings.iter().all(|it| is_harmless(it.reason))
            })
            && truth.pods.keys().eq(&nodes)
            && metadata.brokers.keys().eq(nodes.iter().filter(|id| is_broker(id)))
            && metadata.quorum.voters.keys().all(|id| nodes.contains(id))
            && truth
                .rebalances
                .values()
                .all(|it| it.status.as_ref().is_some_and(|it| has_ended(it.state)))
            && queue.removal.is_none()
            && queue.restarts.is_empty()
            && queue.volumes.is_empty()
            && queue.unfilled.is_empty();
        if !is_as_wanted {
            return Err(Fault::Stuck);
        }
        match metadata.quorum.is_static && !dry_run(truth).obstacles.is_empty() {
            true => Err(Fault::HandBackBlocked),
            false => Ok(()),
        }
    }
}

fn fault_of(seed: u64, mutant: Option<Mutant>) -> Option<Fault> {
    match Walk::new(seed, mutant, false).run() {
        Err(End::Fault(fault)) => Some(fault),
        Ok(()) | Err(End::Excused) => None,
    }
}

fn story(seed: u64) -> String {
    let mut walk = Walk::new(seed, None, true);
    let _ = walk.run();
    let (story, world) = (walk.story.unwrap_or_default(), walk.world);
    format!("{story}PLAN {:?}\nNODES {:?}\nTRUTH {:?}", world.next_plan(), world.nodes, world.truth)
}

/// The value of an environment variable.
pub fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|it| it.parse().expect("it is a number"))
}

#[test]
fn cluster_recovers_from_every_walk() {
    let all = (0..number("WALKS").unwrap_or(WALKS_IN_CI)).chain(EARLIER_FAULTS);
    let seeds = number("WALK").map_or_else(|| Vec::from_iter(all), |it| vec![it]).into_iter();
    let faults = Vec::from_iter(seeds.filter_map(|seed| Some((seed, fault_of(seed, None)?))));
    if let Some(seed) = number("WALK").or(faults.first().map(|(seed, _)| *seed)) {
        println!("{}", story(seed));
    }
    assert!(faults.is_empty(), "{} walks have a fault: {faults:?}", faults.len());
}

/// Each of these faults was first found by an attack with real brokers, or by a walk.
#[test]
fn walks_find_every_missing_rule() {
    use {Fault as F, Mutant as M};
    for (mutant, fault, known) in [
        (M::KnowsOneController, F::UnknownLeader, 12),
        (M::RemembersIds, F::UnknownLeader, 84),
        (M::CorrectsThroughBroker, F::Stuck, 4),
        (M::ProvidesOnce, F::Stuck, 4),
        (M::RollsRefusedBrokers, F::Stuck, 23),
        (M::ErasesRefusedBrokersLast, F::ErasedLastCopy, 25),
        (M::KnowsNoVoter, F::Stuck, 1),
        (M::CountsOnlyStayingVoters, F::UnknownLeader, 465),
        (M::ForgetsLeavingVoters, F::Stuck, 330),
        (M::StoresAclsLast, F::RefusedUsers, 0),
        (M::NeglectsLeavingVoters, F::Stuck, 543),
        (M::CountsOldCordons, F::HandBackBlocked, 94),
        (M::TrustsReadyPods, F::WronglyReady, 7),
        (M::OverlooksLostVoters, F::WronglyReady, 303),
        (M::HidesLostNodes, F::Stuck, 313),
        (M::TakesControllerForBroker, F::WronglyReady, 405),
        (M::HidesForeignSettings, F::Stuck, 4653),
        (M::WaitsSilently, F::Unexplained, 30),
        (M::AdoptsOnlyRunningClusters, F::Stuck, 411),
        (M::GrowsStaticQuorum, F::OtherStaticVoters, 88),
        (M::OmitsVoters, F::UnknownLeader, 44),
        (M::StartsEmptyVoters, F::VoterForgotItsLog, 33),
        (M::RestartsRefusedBrokersBlindly, F::ErasedLastCopy, 115),
        (M::AdoptsAnyRelease, F::TooOldRelease, 822),
        (M::KeepsOldStatus, F::WronglyReady, 52),
        (M::KnowsOnlyStoppedVoters, F::Stuck, 6433),
        (M::GuessesVoters, F::OtherStaticVoters, 238),
        (M::PassesBlockedBrokers, F::ErasedLastCopy, 103),
        (M::IgnoresRejections, F::StoppedWithoutNextPod, 10),
        (M::FoundsWithOldId, F::SecondQuorum, 0),
        (M::ErasesAllClaims, F::DetachedWithReplicas, 0),
        (M::WaitsForUnusedVolumes, F::Stuck, 29),
        (M::LeavesEvictedVoters, F::Stuck, 1),
        (M::GuessesLogVolume, F::WrongLogVolume, 48),
        (M::HidesLockOut, F::Stuck, 18),
    ] {
        let is_found = |seed: &u64| {
            fault_of(*seed, Some(mutant)) == Some(fault) && fault_of(*seed, None).is_none()
        };
        // The known walk saves time. After a change of the model, another one may be needed.
        let seed = [known].into_iter().chain(0..20 * WALKS_IN_CI).find(is_found);
        println!("{mutant:?}: walk {seed:?}");
        assert!(seed.is_some(), "no walk finds {mutant:?}");
    }
}
