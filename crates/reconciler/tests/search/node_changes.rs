//! Single runs with restarts, versions, settings, volumes and voters.

use crate::script::{running, says, started, warning};
use crate::world::UserAction::{Reconfigure, ScaleControllers};
use crate::world::{CONTROLLERS, POOL, Scenario, World, pool};
use quorate_base::{NodeId, Now};
use quorate_reconciler::{Change, Claim, Founding, Reason, Shape};

fn with_controllers() -> World {
    running(&Scenario { controllers: 3, ..Scenario::default() })
}

#[test]
fn roll_goes_rack_by_rack_and_leader_last() {
    let mut world = running(&Scenario {
        controllers: 3,
        racks: vec!["b", "a", "a", "b", "c"],
        ..Scenario::default()
    });
    let done = world.after(Reconfigure);
    assert_eq!(done.restarts(), [11, 12, 1, 2, 0, 3, 4, 10]);
    // The brokers of rack a share a partition. Those of rack b do not.
    assert!(done.at(&Change::CreatePod(NodeId(1))) < done.at(&Change::RestartPod(NodeId(2))));
    assert!(done.at(&Change::RestartPod(NodeId(3))) < done.at(&Change::CreatePod(NodeId(0))));
    assert!(world.kafka().is_ready);
}

#[test]
fn controllers_can_store_acls_before_a_broker_checks_them() {
    let mut world = with_controllers();
    assert_eq!(world.when(|it| it.checks_acls = true).restarts(), [11, 12, 10, 0, 1, 2]);
}

#[test]
fn roll_ends_at_first_broken_node_until_spec_is_repaired() {
    let mut world = started(&[]);
    world.node(NodeId(0)).is_broken = true;
    assert_eq!(world.after(Reconfigure).restarts(), [0]);
    says(&world.kafka().message, "Nodes [0] are being restarted");
    assert_eq!(world.after(Reconfigure).restarts(), [0]);
    assert_eq!(world.repair_node(0).restarts(), [1, 2]);
}

#[test]
fn blocked_roll_names_the_partition() {
    let mut world = started(&[]);
    world.break_node(2);
    let done = world.when(|it| it.node(NodeId(0)).recipe.revision = 9);
    assert_eq!((done.restarts(), world.kafka().reason), (vec![], Reason::RestartBlocked));
    says(&world.kafka().message, "t-0");
    assert_eq!(world.repair_node(2).restarts(), [0]);
}

#[test]
fn pod_that_is_not_ready_restarts_without_a_quorum() {
    let mut world = with_controllers();
    world.break_node(11);
    world.truth.metadata = None;
    assert_eq!(world.after(Reconfigure).restarts(), [11]);
}

#[test]
fn dynamic_settings_restart_nothing() {
    let mut world = started(&[]);
    world.metadata().settings.insert("foreign".to_owned(), "1".to_owned());
    let done = world
        .when(|it| it.truth.spec.dynamic_settings = [("own".to_owned(), "2".to_owned())].into());
    assert!(done.restarts().is_empty() && world.metadata().settings["own"] == "2");
    world.when(|it| it.truth.spec.dynamic_settings.clear());
    assert!(
        world.metadata().settings.keys().eq(["foreign"]) && world.truth.queue.settings.is_empty()
    );
}

#[test]
fn retention_is_deleted_only_after_the_roll() {
    let mut world = started(&[]);
    let all = |names: &[&str]| names.iter().map(|it| ((*it).to_owned(), "1".to_owned())).collect();
    world.when(|it| {
        it.truth.spec.dynamic_settings = all(&["log.retention.ms", "min.insync.replicas"])
    });
    world.node(NodeId(0)).is_broken = true;
    world.after(Reconfigure);
    world.when(|it| it.truth.spec.dynamic_settings = all(&["log.cleanup.policy"]));
    assert!(world.metadata().settings.keys().eq(["log.cleanup.policy", "log.retention.ms"]));
    world.when(|it| it.truth.spec.file_values = [("log.retention.ms".into(), "7".into())].into());
    assert_eq!(world.metadata().settings["log.retention.ms"], "7");
    assert_eq!(world.repair_node(0).restarts(), [1, 2]);
    assert!(world.metadata().settings.keys().eq(["log.cleanup.policy"]) && world.kafka().is_ready);
}

/// The new files have no retention, because the new policy needs none.
#[test]
fn deletion_of_records_ends_before_the_roll() {
    let mut world = started(&[]);
    let [delete, unlimited, compact] = [
        ("log.cleanup.policy", "delete"),
        ("log.retention.bytes", "-1"),
        ("log.cleanup.policy", "compact"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    world.when(|it| it.truth.spec.dynamic_settings = [delete, unlimited.clone()].into());
    world.node(NodeId(0)).is_broken = true;
    world.after(Reconfigure);
    world.when(|it| it.truth.spec.dynamic_settings = [compact.clone()].into());
    assert_eq!(world.metadata().settings, [compact, unlimited].into());
}

#[test]
fn deletion_of_records_begins_only_after_the_roll() {
    let mut world = started(&[]);
    let policy = |value: &str| [("log.cleanup.policy".to_owned(), value.to_owned())].into();
    world.node(NodeId(0)).is_broken = true;
    world.after(Reconfigure);
    for value in ["compact", "delete"] {
        world.when(|it| it.truth.spec.dynamic_settings = policy(value));
        assert_eq!(world.metadata().settings, policy("compact"));
    }
    says(warning(&world.kafka().warnings, Reason::Reconfiguring), "log.cleanup.policy");
    world.repair_node(0);
    assert_eq!(world.metadata().settings, policy("delete"));
}

#[test]
fn deletion_of_records_begins_only_with_its_retention() {
    let mut world = started(&[]);
    let [compact, delete, retention] = [
        ("log.cleanup.policy", "compact"),
        ("log.cleanup.policy", "delete"),
        ("log.retention.ms", "-1"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    world.when(|it| it.truth.spec.dynamic_settings = [compact].into());
    let done = world
        .when(|it| it.truth.spec.dynamic_settings = [delete.clone(), retention.clone()].into());
    let at = |(name, value)| done.at(&Change::Configure(name, Some(value)));
    assert!(at(retention) < at(delete));
}

/// A cluster with this release and its newest metadata version.
fn at_release(release: &str, level: i16) -> World {
    let mut world = with_controllers();
    (world.truth.spec.version, world.metadata().level) = (release.to_owned(), level);
    world.settle();
    assert_eq!(world.kafka().kafka_version.as_deref(), Some(release));
    world
}

#[test]
fn metadata_version_rises_after_the_last_restart() {
    let mut world = at_release("4.3.1", 30);
    world.node(NodeId(2)).is_broken = true;
    assert_eq!(world.when(|it| it.truth.spec.version = "4.4.0".to_owned()).restarts(), [0, 1, 2]);
    assert_eq!(
        (world.metadata().level, world.kafka().kafka_version.as_deref()),
        (30, Some("4.3.1"))
    );
    world.repair_node(2);
    assert_eq!(
        (world.kafka().metadata_version.as_deref(), world.kafka().is_ready),
        (Some("4.4-IV2"), true)
    );
}

#[test]
fn pinned_metadata_version_allows_the_way_back() {
    let mut world = at_release("4.3.1", 30);
    world.truth.spec.metadata_version = Some("4.3".to_owned());
    for release in ["4.4.0", "4.3.1"] {
        assert_eq!(
            world.when(|it| it.truth.spec.version = release.to_owned()).restarts(),
            [0, 1, 2]
        );
        assert_eq!(world.metadata().level, 30);
    }
}

#[test]
fn metadata_version_falls_before_the_first_restart() {
    let mut world = at_release("4.2.0", 29);
    let done = world.when(|it| it.truth.spec.version = "4.1.1".to_owned());
    assert!(done.at(&Change::SetMetadataVersion(27)) < done.at(&Change::RestartPod(NodeId(0))));
}

#[test]
fn downgrade_waits_for_features_that_the_old_release_lacks() {
    // The second cluster needs no lower metadata version.
    for level in [29, 27] {
        let mut world = at_release("4.2.0", level);
        world.truth.spec.metadata_version = Some("4.1".to_owned());
        world.metadata().features.insert("streams.version".to_owned(), 1);
        assert!(world.when(|it| it.truth.spec.version = "4.1.1".to_owned()).is_only_status());
        says(warning(&world.kafka().warnings, Reason::DowngradeRefused), "streams.version=1");
        world.when(|it| it.metadata().features.clear()).at(&Change::RestartPod(NodeId(0)));
    }
}

#[test]
fn impossible_versions_change_nothing() {
    for (release, metadata, reason) in [
        ("4.3.1", None, Reason::DowngradeRefused),
        ("4.4.0", Some("4.3-IV0"), Reason::DowngradeRefused),
        ("4.3.1", Some("4.4"), Reason::InvalidSpec),
        ("9.9.9", None, Reason::InvalidSpec),
    ] {
        let mut world = with_controllers();
        (world.truth.spec.version, world.truth.spec.metadata_version) =
            (release.to_owned(), metadata.map(str::to_owned));
        assert!(world.settle().is_only_status(), "{release}");
        warning(&world.kafka().warnings, reason);
        world.truth.metadata = None;
        assert!(world.settle().is_only_status(), "{release} without a quorum");
    }
}

#[test]
fn impossible_storage_changes_lose_nothing() {
    fn claim(shape: &mut Shape) -> &mut Claim {
        shape.volumes[0].claim.as_mut().expect("it has one")
    }
    type Edit = fn(&mut Shape);
    let edits: [(Edit, &str); 5] = [
        (|it| claim(it).bytes = 99, "cannot shrink"),
        (|it| claim(it).class = Some("other".to_owned()), "cannot change its class"),
        (|it| it.volumes[0].claim = None, "cannot change its type"),
        (|it| it.volumes[0].name = "data".to_owned(), "cannot be removed"),
        (|it| it.roles.is_controller = true, "roles cannot change"),
    ];
    for (edit, why) in edits {
        let mut world = started(&[]);
        assert!(world.when(|it| edit(&mut it.pool(POOL).shape)).is_only_status(), "{why}");
        says(world.pool_warning(Reason::ChangeRefused), why);
    }
    let mut world = started(&[]);
    world.truth.small_claims.insert(NodeId(1));
    let done = world.when(|it| claim(&mut it.pool(POOL).shape).bytes = 200);
    assert_eq!((done.changes.len(), &done.changes[1]), (2, &Change::GrowClaims(NodeId(1))));
}

#[test]
fn refused_spec_never_becomes_the_fallback() {
    let mut world = started(&[]);
    let before = world.truth.queue.clone();
    world.when(|it| {
        it.truth.unsupported.required = vec!["spec.kafka.log.retention.ms".to_owned()];
        it.truth.spec.valid_config = Some([("num.partitions".into(), "2".into())].into());
        it.truth.spec.version = "4.4.1".into();
    });
    assert_eq!(world.truth.queue, before);
}

#[test]
fn claims_follow_a_spec_with_unsupported_fields() {
    let mut world = started(&[]);
    world.truth.unsupported.required = vec!["spec.kafka.authorization".to_owned()];
    world.when(|it| it.truth.small_claims = [NodeId(1)].into());
    assert!(world.truth.small_claims.is_empty());
}

#[test]
fn controllers_join_and_leave_one_by_one() {
    let mut world = with_controllers();
    assert!(world.after(ScaleControllers(5)).restarts().is_empty());
    assert_eq!(world.voters(), [3, 4, 10, 11, 12]);
    world.metadata().quorum.leader = NodeId(11);
    let done = world.after(ScaleControllers(3));
    let removal = |id| done.first(|it| matches!(it, Change::RemoveVoter(it, _) if it.0 == id));
    assert!(removal(12) < removal(11), "the active controller goes last");
    assert!(world.voters() == [3, 4, 10] && world.is_good_end() && world.kafka().is_ready);
}

#[test]
fn last_controllers_go_only_after_their_successors_vote() {
    let mut world = with_controllers();
    assert!(world.when(|it| it.pool(CONTROLLERS).is_deleted = true).is_only_status());
    says(warning(&world.kafka().warnings, Reason::QuorumWouldBreak), "last controllers");
    world.node(NodeId(5)).is_broken = true;
    world.when(|it| drop(it.truth.pools.insert("new".to_owned(), pool(3, false, true))));
    assert_eq!(world.voters(), [3, 4, 10, 11, 12]);
    world.repair_node(5);
    assert_eq!(
        (world.voters(), world.truth.pools.contains_key(CONTROLLERS)),
        (vec![3, 4, 5], false)
    );
}

#[test]
fn lost_volume_is_replaced_when_new_one_has_caught_up() {
    let (mut world, id) = (with_controllers(), NodeId(11));
    let old = world.node(id).directory();
    world.break_node(id.0);
    world.node(id).has_lost_volume = true;
    world.when(|it| it.delete_pod(id));
    assert_eq!(world.metadata().quorum.voters[&id].directory, old);
    let done = world.repair_node(id.0);
    assert!(
        done.at(&Change::RemoveVoter(id, old))
            < done.at(&Change::AddVoter(id, world.node(id).directory()))
    );
    assert!(world.is_good_end());
}

#[test]
fn first_voters_are_stored_before_the_first_pod() {
    let mut world = World { has_slow_nodes: true, ..World::default() };
    world.truth.spec.version = "4.4.0".to_owned();
    world.truth.pools.insert(POOL.to_owned(), pool(1, true, false));
    world.settle();
    assert_eq!((world.truth.pods.len(), world.kafka().reason), (0, Reason::WaitingForQuorum));
    world.truth.pools.insert(CONTROLLERS.to_owned(), pool(3, false, true));
    while world.truth.pods.is_empty() {
        assert!(!world.work(Now::default(), 1).changes.is_empty());
    }
    assert_eq!(world.truth.queue.founding, Founding::Voters([1, 2, 3].map(NodeId).into()));
}

#[test]
fn refused_change_appears_in_the_status() {
    let mut world = started(&[]);
    world.when(|it| {
        it.truth.failure = Some("cannot create the pod of node 3: exceeded quota".to_owned())
    });
    says(warning(&world.kafka().warnings, Reason::ChangeFailed), "exceeded quota");
}

#[test]
fn nodes_with_expired_certificates_do_not_wait() {
    let mut world = started(&[]);
    // Broker 2 has its new certificate, and cannot catch up with the others.
    world.break_node(2);
    assert!(world.when(|it| it.node(NodeId(0)).recipe.revision = 9).restarts().is_empty());
    // Without a new certificate, a restart would not help broker 1.
    world.truth.pods.values_mut().for_each(|it| it.is_refused = true);
    let restart = Change::RestartPod(NodeId(0));
    let done = world.work(Now::default(), 1);
    assert!(matches!(done.changes[..], [Change::StoreQueue(_)]), "{done:?}");
    assert!(world.truth.queue.restarts.keys().eq([&NodeId(0)]));
    assert!(world.next_plan().contains(&restart));
}

#[test]
fn voter_that_cannot_vote_restarts_first_and_keeps_the_others() {
    let mut world = with_controllers();
    world.metadata().quorum.unable_to_vote.insert(NodeId(10));
    world.after(ScaleControllers(1));
    says(warning(&world.kafka().warnings, Reason::QuorumWouldBreak), "cannot write");
    assert_eq!(world.after(Reconfigure).restarts()[0], 10);
    world.after(ScaleControllers(3));
    assert_eq!(world.voters(), [10, 11, 12]);
}

#[test]
fn broker_that_does_not_fetch_restarts_first() {
    let mut world = with_controllers();
    world.broker(NodeId(2)).is_silent = true;
    assert_eq!(world.after(Reconfigure).restarts()[0], 2);
}
