//! An administrator deletes, restores or edits the wrong object.

use crate::balancer::Execution;
use crate::disks::second_volume;
use crate::script::{running, says, started, warning};
use crate::world::UserAction::{
    DeleteQueue, Reconfigure, RemoveVolume, RestorePools, RestoreVolume, ScaleControllers,
    ScaleDown,
};
use crate::world::{CONTROLLERS, DRAIN, LAST, POOL, Scenario, World, pool, rebalance, spec};
use crate::{CRASH, FAILURE, NONE, TOPIC, is_correct, nodes, with};
use quorate_base::{NodeId, Now};
use quorate_reconciler::{Change, Founding, KafkaRebalance, Mode, Queue, Reason, Shape, Volume};

fn with_controllers(controllers: i32) -> World {
    running(&Scenario { controllers, ..Scenario::default() })
}

/// `strimzi.io/delete-pod-and-pvc` on the pod of a node that has a claim.
fn annotate(world: &mut World, id: i32) {
    world.node(NodeId(id)).recipe.revision = 9;
    world.truth.pods.get_mut(&NodeId(id)).expect("it has one").loses_claims = true;
}

#[test]
fn roll_survives_lost_records() {
    for loss in [DeleteQueue, RestorePools] {
        is_correct(nodes(3, &[Reconfigure, loss], NONE));
    }
}

#[test]
fn scaling_survives_lost_records() {
    for loss in [RestorePools, DeleteQueue] {
        is_correct(nodes(3, &[ScaleControllers(2), loss], NONE));
        is_correct(Scenario { has_auto_drain: true, ..with(&[], &[ScaleDown, loss], NONE) });
    }
}

#[test]
fn removal_of_a_volume_survives_lost_records() {
    for loss in [RestorePools, DeleteQueue] {
        is_correct(Scenario { has_two_volumes: true, ..with(&[], &[RemoveVolume, loss], NONE) });
    }
}

#[test]
fn roll_survives_both_losses_and_a_failure() {
    is_correct(nodes(3, &[Reconfigure, DeleteQueue, RestorePools], NONE));
    is_correct(nodes(0, &[Reconfigure, DeleteQueue], FAILURE));
}

#[test]
fn volume_survives_a_lost_queue_and_a_new_topic() {
    let user = [RemoveVolume, DeleteQueue];
    is_correct(Scenario { has_two_volumes: true, ..with(&[], &user, TOPIC) });
}

#[test]
fn restored_volume_survives_a_lost_queue() {
    let user = [RemoveVolume, RestoreVolume, DeleteQueue];
    is_correct(Scenario { has_two_volumes: true, ..with(&[], &user, NONE) });
}

#[test]
fn pool_without_its_status_keeps_its_nodes() {
    let mut world = with_controllers(3);
    let done = world.after(RestorePools);
    assert_eq!((world.ids(POOL), world.ids(CONTROLLERS)), (vec![0, 1, 2], vec![10, 11, 12]));
    assert!(done.is_only_status() && world.kafka().is_ready, "{done:?}");
    // An old backup lacks the newest node.
    world.when(|it| it.pool(POOL).status.node_ids.retain(|id| *id != LAST));
    assert_eq!(world.ids(POOL), [0, 1, 2]);
}

#[test]
fn restored_pools_find_their_claims() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    for (name, is_broker, id) in [(POOL, true, 0), (CONTROLLERS, false, 7)] {
        world.truth.pools.insert(name.to_owned(), pool(1, is_broker, !is_broker));
        world.truth.claims.insert(NodeId(id));
        world.truth.pool_claims.insert((name.to_owned(), NodeId(id)));
    }
    world.settle();
    assert_eq!((world.ids(POOL), world.ids(CONTROLLERS)), (vec![0], vec![7]));
    assert_eq!(world.truth.queue.founding, Founding::Done);
}

#[test]
fn new_pool_takes_no_id_with_data_during_an_election() {
    let mut world = with_controllers(3);
    world.truth.pools.remove(POOL);
    world.truth.claims.insert(NodeId(0));
    world.delete_pod(NodeId(0));
    world.truth.metadata = None;
    world.when(|it| drop(it.truth.pools.insert("new".to_owned(), pool(1, true, false))));
    assert_eq!(world.ids("new"), [3]);
}

#[test]
fn broker_without_pool_and_pod_is_named_and_can_return() {
    let mut world = started(&[]);
    world.delete_pod(LAST);
    world.fail(LAST);
    world.pool(POOL).replicas = 2;
    world.when(|it| it.pool(POOL).status.node_ids.retain(|id| *id != LAST));
    assert_eq!((world.kafka().is_ready, world.kafka().reason), (false, Reason::NodesWithoutPool));
    world.when(|it| (it.pool(POOL).replicas, it.pool(POOL).add_first) = (3, vec![LAST]));
    assert!(world.ids(POOL) == [0, 1, 2] && world.kafka().is_ready);
}

#[test]
fn lost_queue_accepts_no_refused_change() {
    type Edit = fn(&mut Shape);
    let edits: [(Edit, &str); 4] = [
        (|it| it.volumes[0].claim = None, "cannot change its type"),
        (|it| it.volumes.swap(0, 1), "stays on volume data-0"),
        (|it| drop(it.volumes.remove(0)), "cannot be removed from a controller"),
        (|it| it.roles.is_controller = false, "roles cannot change"),
    ];
    for (edit, why) in edits {
        let scenario = Scenario { is_combined: true, has_two_volumes: true, ..Scenario::default() };
        let mut world = running(&scenario);
        world.when(|it| edit(&mut it.pool(POOL).shape));
        assert!(world.after(DeleteQueue).restarts().is_empty(), "{why}");
        says(world.pool_warning(Reason::ChangeRefused), why);
    }
}

#[test]
fn lost_queue_takes_no_role_from_a_full_broker() {
    let mut world = running(&Scenario { is_combined: true, ..Scenario::default() });
    world.when(|it| drop(it.truth.pools.insert("other".to_owned(), pool(1, true, false))));
    world.when(|it| it.pool(POOL).shape.roles.is_broker = false);
    assert!(world.after(DeleteQueue).restarts().is_empty());
    says(world.pool_warning(Reason::ScaleDownBlocked), "add the role broker again");
}

#[test]
fn lost_queue_accepts_no_refused_downgrade() {
    let mut world = started(&[]);
    world.when(|it| it.truth.spec.version = "4.3.1".to_owned());
    world.truth.metadata = None;
    world.after(DeleteQueue);
    assert_eq!(world.truth.queue.kafka_version.as_deref(), Some("4.4.0"));
}

#[test]
fn replicas_never_move_to_an_ephemeral_volume() {
    let mut world = started(&[]);
    let ephemeral = Volume { claim: None, ..second_volume() };
    assert!(world.when(|it| it.pool(POOL).shape.volumes = vec![ephemeral]).is_only_status());
    says(world.pool_warning(Reason::ChangeRefused), "an ephemeral volume");
}

#[test]
fn annotation_erases_no_last_copy() {
    let mut world = started(&[]);
    world.broker(LAST).only_copy = Some("alone-0".to_owned());
    assert!(world.when(|it| annotate(it, LAST.0)).is_only_status());
    says(&world.kafka().message, "alone-0");
    assert_eq!(world.when(|it| it.broker(LAST).only_copy = None).restarts(), [2]);
}

#[test]
fn annotation_erases_no_broker_that_a_partition_waits_for() {
    let mut world = started(&[]);
    world.break_node(LAST.0);
    world.broker(LAST).offline_partition = Some("t-0".to_owned());
    assert!(world.when(|it| annotate(it, LAST.0)).is_only_status());
    assert_eq!(world.kafka().reason, Reason::RestartBlocked);
}

#[test]
fn annotation_erases_no_quorum() {
    for controllers in [1, 2] {
        let mut world = with_controllers(controllers);
        assert!(world.when(|it| annotate(it, 10)).is_only_status());
        says(&world.kafka().message, "quorum");
    }
    let mut world = with_controllers(3);
    (10..13).for_each(|id| world.break_node(id));
    world.truth.metadata = None;
    assert!(world.when(|it| (10..13).for_each(|id| annotate(it, id))).is_only_status());
}

#[test]
fn expired_certificates_erase_one_broker_at_a_time() {
    let mut world = started(&[]);
    world.has_slow_nodes = true;
    world.truth.pods.values_mut().for_each(|it| it.is_refused = true);
    assert_eq!(world.when(|it| (0..3).for_each(|id| annotate(it, id))).restarts(), [0]);
}

#[test]
fn restart_completes_no_deletion_of_a_last_copy() {
    let mut world = with_controllers(1);
    world.truth.ending_claims.insert(NodeId(10));
    assert_eq!(world.after(Reconfigure).restarts(), [0, 1, 2]);
    says(warning(&world.kafka().warnings, Reason::ClaimsDeleted), "nodes [10]");
    says(&world.kafka().message, "delete its pod yourself");
}

#[test]
fn only_controller_keeps_its_ephemeral_log() {
    let mut world = with_controllers(1);
    world.pool(CONTROLLERS).shape.volumes[0].claim = None;
    world.truth.queue.shapes.get_mut(CONTROLLERS).expect("it has one").volumes[0].claim = None;
    assert_eq!(world.after(Reconfigure).restarts(), [0, 1, 2]);
    assert_eq!(world.kafka().reason, Reason::RestartBlocked);
}

#[test]
fn new_cluster_waits_for_the_end_of_the_old_one() {
    let mut world = with_controllers(1);
    // The new resource has no status, and the old controller still responds.
    (world.truth.queue, world.truth.kafka) = (Queue::default(), None);
    world.truth.leftovers = vec!["Pod my-pool-0".to_owned()];
    assert!(world.settle().is_only_status());
    says(&world.kafka().message, "Pod my-pool-0");
    world.truth.metadata = None;
    world.truth.leftovers.clear();
    world.truth.claims.clear();
    world.when(|it| it.truth.pods.clear()).at(&Change::CreatePod(NodeId(10)));
    assert_eq!(world.truth.queue.founding, Founding::Voters([NodeId(10)].into()));
    says(&world.kafka().message, "first controllers [10]");
}

#[test]
fn old_queue_and_old_spec_detach_no_full_volume() {
    let mut world = running(&Scenario { has_two_volumes: true, ..Scenario::default() });
    world.act(RemoveVolume);
    let restore =
        |it: &mut World| it.truth.queue.shapes.values_mut().for_each(|it| it.volumes.truncate(1));
    assert_eq!(world.when(restore).restarts(), [0, 1]);
    says(world.pool_warning(Reason::VolumeRemovalBlocked), "volume 1 of broker 2 has 1 replicas");
}

#[test]
fn brokers_know_the_new_controllers_before_the_old_ones_go() {
    let mut world = with_controllers(3);
    world.pool(CONTROLLERS).is_deleted = true;
    let done = world.when(|it| drop(it.truth.pools.insert("new".to_owned(), pool(3, false, true))));
    assert_eq!((done.restarts(), world.voters()), (vec![0, 1, 2], vec![3, 4, 5]));
    assert!(
        done.at(&Change::CreatePod(LAST)) < done.first(|it| matches!(it, Change::RemoveVoter(..)))
    );
}

#[test]
fn controllers_of_another_cluster_get_no_vote() {
    let mut world = with_controllers(1);
    let mut moved = pool(2, false, true);
    moved.status.node_ids = [20, 21].map(NodeId).into();
    moved.other_cluster = Some("other".to_owned());
    assert!(
        world.when(|it| drop(it.truth.pools.insert("moved".to_owned(), moved))).is_only_status()
    );
    says(&world.kafka().message, "cluster other");
}

#[test]
fn controller_that_a_static_quorum_cannot_take_blocks_nothing() {
    let mut world = with_controllers(3);
    world.metadata().quorum.is_static = true;
    world.pool(CONTROLLERS).add_first = vec![NodeId(13)];
    // An earlier operator has created it.
    world.after(ScaleControllers(4));
    let mut rolled = world.clone();
    assert_eq!(rolled.after(Reconfigure).restarts(), [13, 11, 12, 0, 1, 2, 10]);
    world.after(ScaleControllers(3));
    assert_eq!(world.ids(CONTROLLERS), [10, 11, 12]);
    assert!(world.after(ScaleControllers(2)).is_only_status());
}

#[test]
fn brokers_survive_the_loss_of_the_only_controller_that_they_knew() {
    let mut world = with_controllers(1);
    assert_eq!(world.after(ScaleControllers(3)).restarts(), [0, 1, 2]);
    assert!(world.after(ScaleControllers(5)).restarts().is_empty(), "they know three of five");
    assert!(world.kafka().is_ready);
    is_correct(Scenario { controllers: 1, ..with(&[], &[ScaleControllers(3)], CRASH) });
}

#[test]
fn voter_without_pool_and_pod_is_named_and_can_return() {
    let (mut world, id) = (with_controllers(3), NodeId(12));
    world.delete_pod(id);
    world.fail(id);
    world.node(id).has_lost_volume = true;
    world.forget_claims(id);
    world.pool(CONTROLLERS).replicas = 2;
    world.when(|it| it.pool(CONTROLLERS).status.node_ids.retain(|it| *it != id));
    assert_eq!((world.kafka().is_ready, world.kafka().reason), (false, Reason::NodesWithoutPool));
    says(&world.kafka().message, "Controllers [12]");
    world.pool(CONTROLLERS).add_first = vec![id];
    world.after(ScaleControllers(3));
    assert!(world.voters() == [10, 11, 12] && world.kafka().is_ready, "{:?}", world.voters());
}

#[test]
fn pool_says_that_it_waits_for_the_brokers_of_another() {
    let mut world = with_controllers(3);
    world.after(ScaleDown);
    world.after(ScaleControllers(2));
    let warnings = &world.truth.pools[CONTROLLERS].status.warnings;
    says(warning(warnings, Reason::ScaleDownPending), "brokers [2]");
}

#[test]
fn pool_says_that_its_empty_broker_waits_for_a_rebalance() {
    let mut world = running(&Scenario { racks: vec!["a"; 4], ..Scenario::default() });
    world.create("slow", Mode::RemoveBrokers, &[0]);
    world.when(|it| it.pool(POOL).replicas = 3);
    says(world.pool_warning(Reason::ScaleDownPending), "KafkaRebalance slow");
}

#[test]
fn forgotten_proposal_that_replaces_the_automatic_drain_is_named() {
    let rebalances = vec![DRAIN];
    let mut world = running(&Scenario { has_auto_drain: true, rebalances, ..Scenario::default() });
    world.after(ScaleDown);
    assert_eq!(world.executing(), "nothing");
    says(world.pool_warning(Reason::ScaleDownBlocked), "KafkaRebalance drain");
}

#[test]
fn setting_that_stops_all_brokers_can_be_corrected() {
    let mut world = with_controllers(3);
    let set = |world: &mut World, name: &str, value: &str| {
        world.when(|it| drop(it.truth.spec.dynamic_settings.insert(name.into(), value.into())));
    };
    set(&mut world, "buffer", "huge");
    (0..3).for_each(|id| world.break_node(id));
    set(&mut world, "buffer", "small");
    set(&mut world, "unchecked", "1");
    assert_eq!(world.metadata().settings, [("buffer".to_owned(), "small".to_owned())].into());
}

#[test]
fn controller_whose_removal_waits_gets_its_vote_back() {
    let mut world = with_controllers(3);
    world.after(ScaleDown);
    world.after(ScaleControllers(2));
    world.node(NodeId(12)).has_lost_volume = true;
    assert_eq!(world.after(Reconfigure).restarts(), [11, 12, 0, 1, 2, 10]);
}

#[test]
fn controller_that_hangs_in_a_ready_pod_is_named() {
    let (mut world, id) = (with_controllers(3), NodeId(11));
    world.break_node(id.0);
    world.when(|it| it.truth.pods.values_mut().for_each(|it| it.is_ready = true));
    assert!(world.kafka().is_ready, "it may be behind for a moment");
    world.when(|it| it.metadata().quorum.silent = [id].into());
    says(&world.kafka().message, "Controllers [11] are down");
}

#[test]
fn pool_without_roles_gets_no_node() {
    let mut world = started(&[]);
    world.when(|it| drop(it.truth.pools.insert("none".to_owned(), pool(1, false, false))));
    assert!(world.ids("none").is_empty());
    says(warning(&world.kafka().warnings, Reason::InvalidSpec), "spec.roles is empty");
}

#[test]
fn pool_says_that_its_drain_has_failed() {
    let mut world = running(&Scenario { has_auto_drain: true, ..Scenario::default() });
    world.metadata().widest_topic = Some(("wide".to_owned(), 3));
    world.after(ScaleDown);
    says(world.pool_warning(Reason::ScaleDownBlocked), "has failed or was stopped");
}

#[test]
fn evicted_voter_is_replaced_until_it_is_removed() {
    let mut world = with_controllers(2);
    world.act(ScaleControllers(1));
    while !world.truth.queue.is_deleting() {
        assert_eq!(world.work(Now::default(), 1).changes.len(), 1);
    }
    world.break_node(11);
    // The operator finds an evicted pod out of date.
    world.node(NodeId(11)).recipe.revision = 9;
    assert_eq!(world.when(|_| {}).restarts(), [11]);
    world.repair_node(11);
    assert_eq!(world.voters(), [10]);
}

#[test]
fn pool_says_that_its_drain_does_not_run() {
    let paused = |it: &mut KafkaRebalance| it.is_paused = true;
    let of_user = |it: &mut KafkaRebalance| it.approves_itself = false;
    for edit in [paused, of_user] {
        let mut world = running(&Scenario { has_auto_drain: true, ..Scenario::default() });
        let name = world.truth.spec.auto_drain.clone().expect("it has one").name;
        let mut drain = rebalance(&name, spec(Mode::RemoveBrokers, &[LAST.0]), true);
        edit(&mut drain);
        world.act(ScaleDown);
        world.when(|it| drop(it.truth.rebalances.insert(name, drain)));
        says(world.pool_warning(Reason::ScaleDownBlocked), "is paused, or waits for an approval");
    }
}

#[test]
fn pool_says_why_its_volume_stays() {
    let mut world = running(&Scenario { has_two_volumes: true, ..Scenario::default() });
    let mut busy = world.clone();
    world.after(RemoveVolume);
    world.when(|it| it.balancer.end(Execution::Stopped));
    says(world.pool_warning(Reason::VolumeRemovalBlocked), "has failed or was stopped");
    busy.node(LAST).uses_second_volume = false;
    busy.create("slow", Mode::Full, &[]);
    busy.after(RemoveVolume);
    says(busy.pool_warning(Reason::VolumeRemovalBlocked), "KafkaRebalance slow");
}

/// The first pool has lost node 1 in a scale-down, and has kept its claim. Then the other one has got that id.
#[test]
fn restored_pool_takes_no_node_of_a_later_one() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    for (name, id) in [(POOL, 0), (POOL, 1), ("late", 1)] {
        world.truth.claims.insert(NodeId(id));
        world.truth.pool_claims.insert((name.to_owned(), NodeId(id)));
    }
    for name in [POOL, "late"] {
        world.when(|it| drop(it.truth.pools.insert(name.to_owned(), pool(1, true, false))));
    }
    assert_eq!((world.ids(POOL), world.ids("late")), (vec![0], vec![1]));
}

#[test]
fn cluster_on_old_claims_says_how_to_begin_again() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    world.truth.claims.insert(NodeId(7));
    world.when(|it| drop(it.truth.pools.insert(POOL.to_owned(), pool(1, true, true))));
    says(&world.kafka().message, "For an empty cluster, delete");
}

/// Each pool has one of the brokers 0 and 1, and an old claim of the other. With the wrong claim, a broker would lead empty logs.
#[test]
fn restored_pools_do_not_guess_their_brokers() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    for (name, id) in [(POOL, 0), (POOL, 1), ("other", 0), ("other", 1)] {
        world.truth.pools.insert(name.to_owned(), pool(1, true, false));
        world.truth.claims.insert(NodeId(id));
        world.truth.pool_claims.insert((name.to_owned(), NodeId(id)));
    }
    let mut named = world.clone();
    world.settle();
    assert_eq!((world.ids("other"), world.ids(POOL)), (vec![2], vec![3]));
    named.pool("other").add_first = vec![NodeId(1)];
    named.when(|it| it.pool(POOL).add_first = vec![NodeId(0)]);
    assert_eq!((named.ids("other"), named.ids(POOL)), (vec![1], vec![0]));
}

#[test]
fn pod_that_never_becomes_ready_is_replaced_first() {
    let mut world = with_controllers(3);
    world.truth.pods.get_mut(&LAST).expect("it has one").is_ready = false;
    assert!(world.when(|it| it.node(NodeId(0)).recipe.revision = 9).restarts().is_empty());
    says(&world.kafka().message, "the pods of nodes [2] are ready");
    assert_eq!(world.when(|it| it.node(LAST).recipe.revision = 9).restarts(), [2, 0]);
}

#[test]
fn unreadable_annotation_stops_a_scale_down() {
    let mut world = started(&[]);
    world.pool(POOL).unreadable_annotation = Some("strimzi.io/remove-node-ids");
    world.after(ScaleDown);
    says(world.pool_warning(Reason::ScaleDownBlocked), "strimzi.io/remove-node-ids");
    assert_eq!((world.ids(POOL), &world.truth.queue.removal), (vec![0, 1, 2], &None));
}
