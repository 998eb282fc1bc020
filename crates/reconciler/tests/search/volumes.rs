//! The removal of a volume, and `deleteClaim`: searches, and single runs. Row 54 of docs/conformance/operator.md is here.

use crate::disks::{DISK_DRAIN, second_volume};
use crate::faults::Fault;
use crate::script::{COMPLETED, MOVING, QUEUED, running, says, warning};
use crate::world::UserAction::{DeleteQueue, RemoveVolume, RestoreVolume, ScaleBack, ScaleDown};
use crate::world::{FULL, LAST, Mishaps, POOL, Scenario, UserAction, World};
use crate::{CRASH, LATE, NONE, TOPIC, finds, is_correct, with};
use quorate_base::NodeId;
use quorate_reconciler::{Change, Mode, Mutant, Queue, Reason};

fn two_volumes(user: &[UserAction], mishaps: Mishaps) -> Scenario {
    Scenario { has_two_volumes: true, ..with(&[], user, mishaps) }
}

fn cluster() -> World {
    running(&two_volumes(&[], NONE))
}

fn is_claim_deletion(change: &Change) -> bool {
    matches!(change, Change::DeleteClaim(..))
}

#[test]
fn volume_is_detached_only_when_empty() {
    is_correct(two_volumes(&[RemoveVolume], Mishaps { new_topics: 1, ..CRASH }));
    is_correct(two_volumes(&[RemoveVolume], LATE));
    is_correct(two_volumes(&[RemoveVolume, RestoreVolume], TOPIC));
    is_correct(Scenario { cannot_cordon: true, ..two_volumes(&[RemoveVolume], TOPIC) });
    is_correct(two_volumes(&[RemoveVolume, ScaleDown, ScaleBack], TOPIC));
}

#[test]
fn every_rule_for_volumes_is_needed() {
    let removal = |mishaps| two_volumes(&[RemoveVolume], mishaps);
    finds(Mutant::DetachesFullVolumes, Fault::DetachedWithReplicas, removal(NONE));
    finds(Mutant::SkipsVolumeCordon, Fault::DetachedWithReplicas, removal(TOPIC));
    finds(Mutant::StartsWithOldCordon, Fault::StartedWithOldCordon, removal(NONE));
}

#[test]
fn row_54_removed_volume_is_emptied_and_then_detached() {
    let mut world = cluster();
    world.create(FULL, Mode::Full, &[]);
    assert!(world.after(RemoveVolume).restarts().is_empty());
    assert_eq!(world.state(DISK_DRAIN), QUEUED);
    assert_eq!(world.finish().restarts(), [0, 1]);
    assert_eq!(world.state(DISK_DRAIN), MOVING);
    says(world.executing(), "remove_disks?brokerid_and_logdirs=2-/var/lib/kafka/data-1/kafka-log2");
    says(world.pool_warning(Reason::VolumeRemovalBlocked), "volume 1 of broker 2 has 1 replicas");
    world.node(LAST).uses_second_volume = false;
    let done = world.finish();
    assert!(done.reason(COMPLETED.1) < done.at(&Change::RestartPod(LAST)));
    assert!(done.at(&Change::CreatePod(LAST)) < done.first(is_claim_deletion));
    assert!(world.is_good_end() && world.kafka().warnings.is_empty());
}

#[test]
fn restored_volume_keeps_its_replicas() {
    let mut world = cluster();
    world.after(RemoveVolume);
    assert_eq!(world.after(RestoreVolume).restarts(), [0, 1]);
    assert!(world.node(LAST).uses_second_volume && world.is_good_end());
}

#[test]
fn cordon_of_a_lost_queue_is_reported() {
    let mut world = cluster();
    world.after(RemoveVolume);
    assert!(world.kafka().warnings.iter().all(|it| it.reason != Reason::ForeignCordon));
    world.when(|it| [RestoreVolume, DeleteQueue].into_iter().for_each(|action| it.act(action)));
    says(warning(&world.kafka().warnings, Reason::ForeignCordon), "volume 1 of broker 2");
}

#[test]
fn silent_volume_is_detached_only_on_request() {
    let mut world = cluster();
    world.break_node(LAST.0);
    world.after(RemoveVolume);
    says(world.pool_warning(Reason::VolumeRemovalBlocked), "Volume 1 of node 2 stays mounted");
    assert_eq!(world.when(|it| it.truth.spec.skips_check = true).restarts(), [2]);
    world.repair_node(LAST.0);
    let second = world.truth.volume_claims.iter().filter(|(_, it)| *it == second_volume().name);
    assert!(second.map(|(id, _)| *id).eq([LAST]));
    assert!(world.truth.queue.volumes.is_empty());
}

#[test]
fn controller_keeps_the_volume_of_its_log() {
    let mut world = running(&Scenario { is_combined: true, ..two_volumes(&[], NONE) });
    assert!(world.when(|it| drop(it.pool(POOL).shape.volumes.remove(0))).is_only_status());
    says(world.pool_warning(Reason::ChangeRefused), "data-0 cannot be removed from a controller");
}

#[test]
fn only_claims_of_empty_brokers_are_deleted() {
    let mut world = cluster();
    world.after(ScaleDown);
    let mut forced = world.clone();
    assert!(
        !forced.when(|it| it.truth.spec.skips_check = true).changes.iter().any(is_claim_deletion)
    );
    assert_eq!(forced.ids(POOL), [0, 1]);
    let done = world.when(|it| it.broker(LAST).replicas = 0);
    let deletions: Vec<&Change> = done.changes.iter().filter(|it| is_claim_deletion(it)).collect();
    assert_eq!(deletions, [&Change::DeleteClaim(LAST, second_volume().name)]);
    assert!(done.at(&Change::Unregister(LAST)) < done.first(is_claim_deletion));
}

#[test]
fn pod_waits_until_its_deleted_claim_is_gone() {
    let mut world = cluster();
    world.truth.ending_claims.insert(NodeId(3));
    world.when(|it| it.pool(POOL).replicas = 4);
    says(&world.kafka().message, "claims of nodes [3] are being deleted");
    world.when(|it| it.truth.ending_claims.clear()).at(&Change::CreatePod(NodeId(3)));
}

#[test]
fn annotated_pod_loses_its_claims_when_it_may_stop() {
    let (mut world, id) = (cluster(), NodeId(0));
    world.break_node(1);
    world.node(id).recipe.revision = 9;
    world.truth.pods.get_mut(&id).expect("it has one").loses_claims = true;
    assert!(world.when(|_| {}).is_only_status());
    let done = world.repair_node(1);
    assert!(done.first(is_claim_deletion) < done.at(&Change::RestartPod(id)));
    assert_eq!(done.changes.iter().filter(|it| is_claim_deletion(it)).count(), 2);
}

#[test]
fn lost_queue_detaches_no_full_volume() {
    let mut world = cluster();
    world.act(RemoveVolume);
    world.truth.queue = Queue::default();
    assert_eq!(world.when(World::replace_operator).restarts(), [0, 1]);
    says(world.pool_warning(Reason::VolumeRemovalBlocked), "volume 1 of broker 2 has 1 replicas");
    world.after(RestoreVolume);
    assert_eq!(world.truth.queue.shapes[POOL], world.truth.pools[POOL].shape);
}

#[test]
fn cordon_of_a_scale_down_closes_no_volume() {
    let mut world = cluster();
    world.node(LAST).uses_second_volume = false;
    world.after(ScaleDown);
    assert_eq!(world.after(RemoveVolume).restarts(), [0, 1]);
    assert_eq!(world.after(ScaleBack).restarts(), [2]);
}

#[test]
fn restart_names_the_claim_that_it_waits_for() {
    let mut world = cluster();
    world.truth.ending_claims.insert(NodeId(0));
    assert_eq!(world.after(UserAction::Reconfigure).restarts(), [0]);
    says(&world.kafka().message, "claims of nodes [0] are being deleted");
}
