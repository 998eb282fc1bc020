//! A cluster goes from Strimzi to this operator, and back.

use crate::script::{running, says, warning};
use crate::world::{DRAIN, POOL, Scenario, UserAction, World, rebalance, spec};
use quorate_base::{NodeId, Now};
use quorate_reconciler::{
    AdoptionCommand, AdoptionPhase, AdoptionStep, Change, Mode, Queue, Reason, SILENCE, Workload,
    dry_run, notice, plan,
};
use std::collections::HashSet;

impl World {
    /// Executes a step of an adoption or hand-back.
    pub fn change_hands(&mut self, step: &AdoptionStep) {
        let strimzi = &mut self.truth.strimzi;
        match step {
            AdoptionStep::Remove(workload) => drop(strimzi.workloads.remove(workload)),
            AdoptionStep::ReleasePod(id) => drop(strimzi.owned_pods.remove(id)),
            AdoptionStep::RemoveBalancer => strimzi.has_balancer = false,
        }
    }

    /// Strimzi's operator looks at the cluster.
    fn run_strimzi(&mut self) {
        let strimzi = &mut self.truth.strimzi;
        (strimzi.has_paused, self.truth.kafka) = (strimzi.must_pause, None);
        if !strimzi.must_pause {
            let entities = Workload::Deployment("entity-operator".to_owned());
            strimzi.workloads = [Workload::PodSet(POOL.to_owned()), entities].into();
        }
    }

    fn command(&mut self, word: &str) {
        self.truth.strimzi.command = Some(AdoptionCommand::parse(word));
    }

    fn phase(&self) -> Option<AdoptionPhase> {
        self.truth.queue.adoption_phase()
    }

    fn notice(&self) -> String {
        notice(&self.truth).map(|it| it.message).unwrap_or_default()
    }
}

/// A cluster of Strimzi. The pods of these nodes are not what this operator would create.
fn of_strimzi(outdated: &[i32]) -> World {
    let mut world = running(&Scenario { controllers: 3, ..Scenario::default() });
    world.truth.queue = Queue::default();
    world.truth.pools.values_mut().for_each(|it| it.is_held = false);
    world.truth.strimzi.cluster_id = Some("id".to_owned());
    world.metadata().quorum.is_static = true;
    let voters = [10, 11, 12].map(NodeId);
    world.nodes.values_mut().for_each(|it| it.recipe.static_voters = Some(voters.into()));
    outdated.iter().for_each(|id| world.node(NodeId(*id)).recipe.revision = 9);
    world.run_strimzi();
    world
}

/// The same after all that a user does for an adoption.
fn offered(outdated: &[i32]) -> World {
    let mut world = of_strimzi(outdated);
    world.truth.strimzi.must_pause = true;
    world.run_strimzi();
    world.command("adopt");
    world.truth.strimzi.status_age = SILENCE;
    world
}

pub fn adopted() -> World {
    let mut world = offered(&[]);
    world.settle();
    world.when(|it| it.truth.strimzi.status_age = SILENCE);
    assert_eq!(world.phase(), Some(AdoptionPhase::Adopted));
    world
}

/// Makes a running cluster one that came from Strimzi.
pub fn adopt(world: &mut World) {
    world.truth.queue = Queue::default();
    world.truth.strimzi.cluster_id = Some("id".to_owned());
    world.truth.strimzi.must_pause = true;
    world.metadata().quorum.is_static = true;
    world.command("adopt");
    world.settle();
    world.when(|it| it.truth.strimzi.status_age = SILENCE);
    assert_eq!(world.phase(), Some(AdoptionPhase::Adopted));
    world.nodes.values_mut().for_each(|it| it.restarts = 0);
}

#[test]
fn adoption_waits_for_strimzi_and_then_rolls() {
    let mut world = of_strimzi(&[0, 1, 2, 10, 11, 12]);
    assert!(world.settle().changes.is_empty());
    says(&world.notice(), "--dry-run");
    assert!(world.when(|it| it.command("adopt")).changes.is_empty());
    says(&world.notice(), "Strimzi is not paused");
    assert!(world.when(|it| it.truth.strimzi.must_pause = true).changes.is_empty());
    says(&world.notice(), "has not confirmed");

    // As long as Strimzi overwrites the status, nothing else happens.
    for _ in 0..2 {
        world.run_strimzi();
        world.when(|it| it.truth.strimzi.status_age = SILENCE);
        assert_eq!(
            (world.phase(), world.kafka().reason),
            (Some(AdoptionPhase::Announced), Reason::Adopting)
        );
    }
    let done = world.when(|it| it.truth.strimzi.status_age = SILENCE);
    assert_eq!(done.restarts(), [11, 12, 0, 1, 2, 10]);
    assert!(world.kafka().is_ready && world.truth.strimzi.workloads.is_empty());
    assert_eq!(world.truth.queue.static_voters(), Some(&[10, 11, 12].map(NodeId).into()));
}

#[test]
fn nodes_wait_until_strimzis_helpers_have_ended() {
    let mut world = offered(&[0]);
    world.truth.strimzi.has_helpers = true;
    world.settle();
    assert!(world.when(|it| it.truth.strimzi.status_age = SILENCE).restarts().is_empty());
    assert_eq!(world.when(|it| it.truth.strimzi.has_helpers = false).restarts(), [0]);
}

#[test]
fn dry_run_names_what_blocks_the_adoption() {
    let report = dry_run(&of_strimzi(&[]).truth);
    assert!(report.is_adoption && report.obstacles.is_empty(), "{report:?}");
    says(&report.steps.join("\n"), "restart nodes [10,11,12] of pool controllers with Quorate");
    type Case = (fn(&mut World), &'static str);
    let cases: [Case; 10] = [
        (|it| it.truth.spec.invalid_config = Some("no ECDSA".into()), "no ECDSA"),
        (|it| it.break_node(1), "Nodes [1] do not work"),
        (|it| it.truth.metadata = None, "No active controller"),
        (|it| it.truth.strimzi.cluster_id = None, "no cluster id"),
        (|it| it.truth.strimzi.misfits.push("other volumes".into()), "other volumes"),
        (|it| it.metadata().level -= 1, "metadata version would change"),
        (|it| it.metadata().reassigning.push("t-0".into()), "t-0"),
        (|it| it.pool(POOL).replicas = 2, "being scaled"),
        (|it| it.pool(POOL).shape.volumes[0].claim = None, "would lose its data"),
        (|it| it.truth.unsupported.ignored.push("spec.kafka.tieredStorage".into()), "tiered"),
    ];
    for (change, text) in cases {
        let mut world = offered(&[0]);
        assert!(world.when(change).changes.is_empty(), "{text}");
        says(&dry_run(&world.truth).obstacles.join("\n"), text);
        says(&world.notice(), text);
    }
}

#[test]
fn hand_back_waits_for_moves_but_not_for_restarts() {
    let mut world = adopted();
    let drain = rebalance(DRAIN, spec(Mode::Full, &[]), true);
    world.when(|it| drop(it.truth.rebalances.insert(DRAIN.to_owned(), drain)));
    world.when(|it| it.command("hand-back"));
    says(&world.notice(), "KafkaRebalance drain runs");
    world.node(NodeId(11)).is_broken = true;
    assert_eq!(world.when(|it| it.node(NodeId(11)).recipe.revision = 9).restarts(), [11]);
    (world.truth.strimzi.owned_pods, world.truth.strimzi.has_balancer) =
        ([NodeId(11)].into(), true);
    world.finish();
    let strimzi = &world.truth.strimzi;
    assert!(strimzi.owned_pods.is_empty() && !strimzi.has_balancer);
    assert!(world.truth.pools.values().all(|it| !it.is_held));
    assert_eq!(world.kafka().reason, Reason::HandedBack);
}

#[test]
fn upgrade_that_the_queue_lacks_blocks_the_hand_back() {
    let mut world = adopted();
    world.metadata().quorum.is_static = false;
    says(&dry_run(&world.truth).obstacles.concat(), "dynamic");
}

#[test]
fn earlier_scale_down_blocks_no_hand_back() {
    let mut world = adopted();
    world.broker(NodeId(2)).replicas = 0;
    world.when(|it| it.pool(POOL).replicas = 2);
    assert_eq!(world.registered(), [0, 1]);
    let warnings = dry_run(&world.truth).warnings.concat();
    world.when(|it| it.command("hand-back"));
    assert_eq!(world.phase(), Some(AdoptionPhase::HandedBack), "{}", world.notice());
    says(&warnings, "brokers [2]");
}

#[test]
fn dynamic_quorum_is_not_handed_back() {
    let mut world = adopted();
    world.when(|it| it.metadata().quorum.is_static = false);
    world.when(|it| it.command("hand-back"));
    assert!(world.truth.is_in_charge());
    says(&world.notice(), "only static quorums");
}

#[test]
fn lost_queue_is_adopted_again() {
    let mut world = adopted();
    let before = std::mem::take(&mut world.truth.queue);
    world.settle();
    assert!(world.when(|it| it.truth.strimzi.status_age = SILENCE).restarts().is_empty());
    assert_eq!(world.truth.queue, before);
}

/// Users change both annotations at any time, Strimzi's operator starts and stops, and this one is killed after each change.
#[test]
fn operators_never_change_the_cluster_at_once() {
    let (mut known, mut phases) = (HashSet::new(), HashSet::new());
    let mut next = vec![(of_strimzi(&[0]), true)];
    while let Some((world, is_watched)) = next.pop() {
        if !known.insert((world.clone(), is_watched)) {
            continue;
        }
        phases.insert(world.phase());
        let mut after = |change: &dyn Fn(&mut World)| {
            let mut world = world.clone();
            change(&mut world);
            next.push((world, is_watched));
        };
        after(&|it| it.truth.strimzi.must_pause ^= true);
        after(&|it| it.command("adopt"));
        after(&|it| it.command("hand-back"));
        let strimzi = &world.truth.strimzi;
        if is_watched {
            after(&World::run_strimzi);
        }
        // Strimzi overwrites a status much sooner than that.
        if !is_watched || world.truth.kafka.is_none() {
            after(&|it| it.truth.strimzi.status_age = SILENCE);
        }
        let seen = world.complete(world.truth.clone());
        let changes = plan(&seen, Now::default());
        for change in &changes {
            let is_allowed = match change {
                Change::StoreQueue(queue)
                    if queue.adoption_phase() == Some(AdoptionPhase::Removing) =>
                {
                    !strimzi.has_paused && strimzi.status_age >= SILENCE
                }
                Change::StoreQueue(_) => true,
                Change::WriteKafka(_) | Change::Adoption(_) | Change::HoldPool(_, false) => {
                    strimzi.must_pause
                }
                _ => strimzi.must_pause && strimzi.workloads.is_empty(),
            };
            assert!(is_allowed, "{change:?} in {seen:?}");
        }
        if let Some(change) = changes.first() {
            after(&|it| assert_eq!(it.execute(&seen, change), Ok(true)));
        }
        // Strimzi's operator stops, or starts. Then it looks at the cluster at once.
        let mut world = world;
        if !is_watched {
            world.run_strimzi();
        }
        next.push((world, !is_watched));
    }
    assert_eq!(phases.len(), 6, "{phases:?}");
}

#[test]
fn adopted_cluster_without_queue_and_pods_starts() {
    let mut world = adopted();
    let before = std::mem::take(&mut world.truth.queue);
    world.act(UserAction::RestorePools);
    for id in [0, 1, 2, 10, 11, 12].map(NodeId) {
        world.delete_pod(id);
        world.fail(id);
    }
    let mut empty = world.clone();
    world.settle();
    assert!(world.when(|it| it.truth.strimzi.status_age = SILENCE).restarts().is_empty());
    assert!(world.truth.queue == before && world.kafka().is_ready, "{:?}", world.kafka());

    empty.settle();
    (empty.truth.queue, empty.truth.claims) = (Queue::default(), [NodeId(10)].into());
    assert!(empty.settle().is_only_status(), "two empty controllers would elect each other");
}

#[test]
fn static_quorum_gets_no_further_controller() {
    let mut world = adopted();
    assert!(world.after(UserAction::ScaleControllers(4)).is_only_status());
    says(warning(&world.kafka().warnings, Reason::QuorumWouldBreak), "back to 3");
    world.when(|it| it.metadata().quorum.is_static = false);
    assert_eq!(world.voters(), [3, 10, 11, 12]);
}
