//! Some of a cluster's objects are missing, because an administrator has deleted them, or restores them one by one.

use crate::adoption::{adopt, adopted};
use crate::script::{running, says, warning};
use crate::world::UserAction::{DeleteQueue, Reconfigure, RestorePools};
use crate::world::{CONTROLLERS, LAST, POOL, Scenario, World, pool};
use quorate_base::NodeId;
use quorate_reconciler::{Change, Founding, Reason, SILENCE, notice};

const ZONE: &str = "zone";

fn with_controllers(controllers: i32) -> World {
    running(&Scenario { controllers, ..Scenario::default() })
}

/// An adopted cluster with controller 10 in one pool, and 3 and 4 in [`ZONE`].
fn adopted_with_two_pools() -> World {
    let mut world = with_controllers(1);
    world.when(|it| drop(it.truth.pools.insert(ZONE.to_owned(), pool(2, false, true))));
    adopt(&mut world);
    world
}

impl World {
    fn lose_pods(&mut self, ids: &[i32]) {
        for id in ids.iter().copied().map(NodeId) {
            self.delete_pod(id);
            self.fail(id);
        }
    }

    /// Only the claims and the status of the `Kafka` resource are left.
    fn lose_records_and_pods(&mut self) {
        self.act(DeleteQueue);
        self.act(RestorePools);
        self.lose_pods(&Vec::from_iter(self.truth.pods.keys().map(|it| it.0)));
    }

    /// The operator works, also after its wait for Strimzi. Returns the static voters.
    fn adopt_again(&mut self) -> Vec<i32> {
        self.settle();
        self.when(|it| it.truth.strimzi.status_age = SILENCE);
        self.truth.queue.static_voters().into_iter().flatten().map(|it| it.0).collect()
    }

    /// Why the adoption waits.
    pub fn blocker(&self) -> String {
        notice(&self.complete(self.truth.clone())).map(|it| it.message).unwrap_or_default()
    }
}

#[test]
fn missing_pool_shortens_no_list_of_static_voters() {
    let mut world = adopted_with_two_pools();
    let hidden = world.truth.pools.remove(ZONE).expect("it exists");
    let done = world.when(|_| {});
    assert!(done.restarts().is_empty(), "{:?}", done.restarts());
    assert_eq!(world.kafka().reason, Reason::NodesWithoutPool);
    says(&world.kafka().message, "Controllers [3,4]");
    world.when(|it| it.lose_pods(&[10]));
    assert!(!world.truth.pods.contains_key(&NodeId(10)), "it would be the only voter in its file");
    let done = world.when(|it| drop(it.truth.pools.insert(ZONE.to_owned(), hidden)));
    assert!(done.restarts().is_empty() && world.kafka().is_ready, "{done:?}");
}

#[test]
fn missing_pool_shortens_no_list_of_first_voters() {
    let mut world = with_controllers(1);
    world.lose_pods(&[10]);
    world.truth.queue.founding = Founding::Voters([10, 20, 21].map(NodeId).into());
    assert!(world.settle().is_only_status());
    says(&world.kafka().message, "Controllers [20,21]");
}

#[test]
fn no_broker_restarts_into_a_file_without_voters() {
    let mut world = with_controllers(3);
    world.truth.pools.remove(CONTROLLERS);
    assert!(world.clone().after(Reconfigure).restarts().is_empty());
    // Somebody tries to rename the pool.
    let done = world.when(|it| drop(it.truth.pools.insert("new".to_owned(), pool(3, false, true))));
    assert!(done.restarts().is_empty(), "{:?}", done.restarts());
    says(&world.kafka().message, "Controllers [10,11,12]");
}

#[test]
fn broker_keeps_the_addresses_of_a_majority_without_a_pool() {
    let mut world = with_controllers(1);
    world.when(|it| drop(it.truth.pools.insert(ZONE.to_owned(), pool(2, false, true))));
    world.truth.pools.remove(ZONE);
    assert!(world.after(Reconfigure).restarts().is_empty());
    world.when(|it| it.lose_pods(&[0])).at(&Change::CreatePod(NodeId(0)));
}

#[test]
fn static_voters_are_not_guessed_from_some_pools() {
    let mut world = adopted_with_two_pools();
    world.lose_records_and_pods();
    let late = world.truth.pools.remove(ZONE).expect("it exists");
    assert_eq!(world.adopt_again(), [0; 0]);
    says(&world.blocker(), "Nodes [3,4]");
    world.truth.pools.insert(ZONE.to_owned(), late);
    assert_eq!(world.adopt_again(), [3, 4, 10]);
}

#[test]
fn cluster_that_cannot_be_adopted_again_is_not_ready() {
    let mut world = adopted();
    world.lose_records_and_pods();
    world.truth.strimzi.misfits.push("The key is missing".to_owned());
    world.settle();
    assert_eq!((world.kafka().is_ready, world.kafka().reason), (false, Reason::AdoptionBlocked));
    says(&world.kafka().message, "The key is missing");
    world.truth.strimzi.misfits.clear();
    assert!(world.adopt_again() == [10, 11, 12] && world.kafka().is_ready);
}

#[test]
fn static_voters_are_not_guessed_from_some_claims() {
    let mut world = adopted();
    world.lose_records_and_pods();
    [11, 12].into_iter().for_each(|id| world.forget_claims(NodeId(id)));
    assert_eq!(world.adopt_again(), [0; 0]);
    says(&world.blocker(), "Pool controllers");
    // One claim is restored, and the other one is lost.
    world.truth.claims.insert(NodeId(11));
    world.truth.pool_claims.insert((CONTROLLERS.to_owned(), NodeId(11)));
    world.truth.volume_claims.insert((NodeId(11), "data-0".to_owned()));
    assert_eq!(world.adopt_again(), [0; 0]);
    world.pool(CONTROLLERS).add_first = vec![NodeId(12)];
    assert_eq!(world.adopt_again(), [10, 11, 12]);
    assert!(world.kafka().is_ready, "{:?}", world.kafka());
}

#[test]
fn static_voters_get_no_empty_volumes_without_a_leader() {
    let mut world = adopted();
    // The pod of 12 stays, and does not start.
    world.lose_pods(&[10, 11]);
    world.fail(NodeId(12));
    world.node(NodeId(12)).lacks_objects = true;
    [10, 11, 12].into_iter().for_each(|id| world.forget_claims(NodeId(id)));
    let done = world.when(|_| {});
    let gives_claims = |it: &Change| matches!(it, Change::CreatePod(_) | Change::ProvidePod(_));
    assert!(!done.changes.iter().any(gives_claims), "they would begin a new log: {done:?}");
    says(&world.kafka().message, "Controllers [10,11,12] have no volume claim");
}

#[test]
fn broker_that_could_lead_gets_no_empty_volume() {
    let (mut world, id) = (with_controllers(3), NodeId(0));
    world.lose_pods(&[0]);
    world.forget_claims(id);
    world.when(|it| it.is_cut_off = true);
    assert!(!world.truth.claims.contains(&id), "nothing tells whether it could lead");
    says(&world.kafka().message, "No active controller");

    world.broker(id).before_empty_start = Some("elect other replicas of t-0".to_owned());
    world.when(|it| it.is_cut_off = false);
    assert!(!world.truth.claims.contains(&id));
    says(&world.kafka().message, "elect other replicas of t-0");
    world.when(|it| it.broker(id).before_empty_start = None).at(&Change::CreatePod(id));
}

#[test]
fn node_with_both_roles_waits_while_the_operator_is_cut_off() {
    let mut world = running(&Scenario { is_combined: true, ..Scenario::default() });
    world.lose_pods(&[2]);
    world.forget_claims(LAST);
    world.when(|it| it.is_cut_off = true);
    assert!(!world.truth.claims.contains(&LAST));
}

#[test]
fn node_with_both_roles_waits_while_most_controllers_are_down() {
    let mut world = running(&Scenario { is_combined: true, ..Scenario::default() });
    world.lose_pods(&[1, 2]);
    world.forget_claims(LAST);
    world.when(|it| it.is_cut_off = true);
    assert!(!world.truth.claims.contains(&LAST));
}

#[test]
fn scale_down_keeps_no_quorum_that_is_about_to_lose_its_log() {
    let mut world = with_controllers(3);
    world.truth.ending_claims.insert(NodeId(10));
    world.when(|it| it.pool(CONTROLLERS).replicas = 1);
    assert_eq!(world.metadata().quorum.voters.len(), 3);
    says(warning(&world.kafka().warnings, Reason::QuorumWouldBreak), "[10] lose their logs");
}

#[test]
fn claim_without_its_label_is_not_lost() {
    let mut world = with_controllers(3);
    world.lose_pods(&[2]);
    world.forget_claims(LAST);
    assert!(world.truth.is_broker_without_claims(LAST));
    world.truth.unlabelled_claims.insert((LAST, "data-0".to_owned()));
    assert!(!world.truth.is_broker_without_claims(LAST));
}

#[test]
fn running_broker_with_an_empty_volume_is_reported() {
    let mut world = with_controllers(3);
    world.when(|it| it.metadata().empty_broker = Some("broker 0 is empty".to_owned()));
    says(warning(&world.kafka().warnings, Reason::ClaimsDeleted), "broker 0 is empty");
}

#[test]
fn stopped_adopted_cluster_accepts_no_refused_downgrade() {
    let mut world = adopted();
    world.when(|it| it.truth.spec.version = "4.3.1".to_owned());
    assert_eq!(world.truth.queue.kafka_version.as_deref(), Some("4.4.0"));
    world.lose_records_and_pods();
    assert_eq!(world.adopt_again(), [10, 11, 12]);
    assert_eq!(world.truth.queue.kafka_version.as_deref(), Some("4.4.0"));
}

#[test]
fn refused_brokers_wait_until_the_operator_reaches_the_quorum() {
    let mut world = with_controllers(3);
    world.has_slow_nodes = true;
    world.forget_claims(NodeId(0));
    world.truth.ending_claims.insert(NodeId(0));
    world.authority += 1;
    (world.is_cut_off, world.is_excused) = (true, true);
    assert_eq!(world.when(|_| {}).restarts(), [0; 0], "broker 0 would keep the only copy");
    assert_eq!(world.when(|it| it.is_cut_off = false).restarts(), [0]);
}

#[test]
fn controller_that_knows_only_itself_among_the_voters_is_restarted() {
    let (mut world, id) = (with_controllers(3), NodeId(12));
    // It got an empty volume while the pool of the other voters was missing.
    world.fail(id);
    world.node(id).has_lost_volume = true;
    let own = [(CONTROLLERS.to_owned(), id)].into();
    world.truth.pods.get_mut(&id).expect("it has one").controllers = Some(own);
    assert!(world.when(|_| {}).restarts().is_empty(), "it may be behind for a moment");
    assert_eq!(world.when(|it| it.metadata().quorum.silent = [id].into()).restarts(), [12]);
    assert!(world.kafka().is_ready, "{:?}", world.kafka());
}

#[test]
fn lost_voter_with_both_roles_can_be_named() {
    let mut world = running(&Scenario { is_combined: true, ..Scenario::default() });
    adopt(&mut world);
    world.lose_pods(&[LAST.0]);
    world.forget_claims(LAST);
    world.broker(LAST).offline_partition = Some("alone-0".to_owned());
    world.act(RestorePools);
    world.when(|it| it.pool(POOL).add_first = vec![LAST]);
    assert_eq!(world.ids(POOL), [0, 1], "its claim may still come back with the last copy");
    world.when(|it| it.broker(LAST).offline_partition = None);
    assert!(world.ids(POOL) == [0, 1, 2] && world.kafka().is_ready, "{:?}", world.kafka());
}

#[test]
fn static_quorum_without_queue_and_annotations_is_left_alone() {
    let mut world = adopted();
    (world.truth.strimzi.command, world.truth.strimzi.must_pause) = (None, false);
    assert!(world.after(DeleteQueue).changes.is_empty());
}

#[test]
fn nodes_with_both_roles_wait_for_one_whose_claims_are_deleted() {
    let mut world = running(&Scenario { is_combined: true, ..Scenario::default() });
    world.forget_claims(LAST);
    world.truth.ending_claims.insert(LAST);
    world.authority += 1;
    (world.is_cut_off, world.is_excused) = (true, true);
    assert_eq!(world.when(|_| {}).restarts(), [0; 0], "node 2 would keep the only copy");
    says(&world.kafka().message, "Node 2 would restart with empty volumes");
    assert_eq!(world.when(|it| it.lose_pods(&[LAST.0])).restarts(), [0, 1]);
}

/// The manifests still have changes that were refused, or that waited.
#[test]
fn restored_pools_take_their_roles_from_their_claims() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    let (brokers, controllers) = (pool(1, true, false), pool(1, false, true));
    let roles = [brokers.shape.roles, controllers.shape.roles];
    for (name, spec, id, roles) in
        [(POOL, controllers, 0, roles[0]), (CONTROLLERS, brokers, 7, roles[1])]
    {
        world.truth.pools.insert(name.to_owned(), spec);
        world.truth.claims.insert(NodeId(id));
        world.truth.pool_claims.insert((name.to_owned(), NodeId(id)));
        world.truth.claim_roles.insert(NodeId(id), roles);
    }
    world.settle();
    assert_eq!([POOL, CONTROLLERS].map(|it| world.truth.queue.shapes[it].roles), roles);
    says(world.pool_warning(Reason::ChangeRefused), "roles cannot change");
}

#[test]
fn claim_of_a_removed_node_brings_no_role_back() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    world.truth.pools.insert(CONTROLLERS.to_owned(), pool(1, false, true));
    for (id, is_broker) in [(7, false), (8, true)] {
        world.truth.claims.insert(NodeId(id));
        world.truth.pool_claims.insert((CONTROLLERS.to_owned(), NodeId(id)));
        world.truth.claim_roles.insert(NodeId(id), pool(1, is_broker, true).shape.roles);
    }
    world.settle();
    assert!(!world.truth.queue.shapes[CONTROLLERS].roles.is_broker);
}

/// A scale-down would follow, and take the highest id, which has the data.
#[test]
fn restored_pool_starts_no_removed_broker() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    world.truth.pools.insert(POOL.to_owned(), pool(2, true, false));
    for id in [0, 1, 2].map(NodeId) {
        world.truth.claims.insert(id);
        world.truth.pool_claims.insert((POOL.to_owned(), id));
    }
    world.truth.removed_claims.insert((POOL.to_owned(), NodeId(1)));
    world.settle();
    assert_eq!(world.truth.pools[POOL].status.node_ids, [0, 2].map(NodeId).into());
}
