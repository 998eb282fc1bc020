//! What a change would do, on images made by hand.

use quorate_base::{NodeId, Uuid};
use quorate_controller::ControllerConfig;
use quorate_metadata::Image;
use quorate_ops::what_if::{UpgradeQuorum, brokers_named, decommission, fence, upgrade};
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::records::register_broker_record::BrokerFeature;
use quorate_protocol::records::{
    ConfigRecord, FeatureLevelRecord, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord,
    RegisterControllerRecord, TopicRecord, register_controller_record,
};
use quorate_protocol::{KStr, MetadataRecord};

struct World(Image);

impl World {
    /// Brokers 1 and 2 in rack a, 3 and 4 in b, 5 in c.
    fn new() -> World {
        let mut world = World(Image::empty());
        world.apply(FeatureLevelRecord {
            name: KStr::from("metadata.version"),
            feature_level: MetadataVersion::IBP_3_9_IV0.level(),
            ..Default::default()
        });
        for (id, rack) in [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c")] {
            world.broker(NodeId(id), rack, MetadataVersion::LATEST_PRODUCTION.level());
        }
        world
    }

    fn apply(&mut self, record: impl Into<MetadataRecord>) {
        self.0.apply(&record.into()).expect("applies");
    }

    fn broker(&mut self, id: NodeId, rack: &str, max_metadata_version: i16) {
        self.apply(RegisterBrokerRecord {
            broker_id: id.0,
            broker_epoch: 100 + i64::from(id.0),
            incarnation_id: Uuid::from_u128(1000 + id.0 as u128),
            rack: Some(KStr::from(rack)),
            fenced: false,
            log_dirs: vec![Uuid::from_u128(2000 + id.0 as u128)],
            features: vec![BrokerFeature {
                name: KStr::from("metadata.version"),
                min_supported_version: 7,
                max_supported_version: max_metadata_version,
                ..Default::default()
            }],
            ..Default::default()
        });
    }

    fn topic(&mut self, name: &str, min_isr: &str, partitions: &[&[NodeId]]) {
        let topic_id = Uuid::from_u128(5000 + self.0.topics.topic_count() as u128);
        self.apply(TopicRecord { name: KStr::from(name), topic_id, ..Default::default() });
        self.apply(ConfigRecord {
            resource_type: 2,
            resource_name: KStr::from(name),
            name: KStr::from("min.insync.replicas"),
            value: Some(KStr::from(min_isr)),
            ..Default::default()
        });
        for (index, replicas) in (0..).zip(partitions) {
            self.apply(PartitionRecord {
                partition_id: index,
                topic_id,
                replicas: NodeId::numbers(replicas),
                isr: NodeId::numbers(replicas),
                leader: replicas[0].0,
                directories: replicas
                    .iter()
                    .map(|id| Uuid::from_u128(2000 + id.0 as u128))
                    .collect(),
                ..Default::default()
            });
        }
    }
}

fn config() -> ControllerConfig {
    ControllerConfig::default()
}

fn shown<T: ToString>(all: &[T]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

#[test]
fn fencing_tells_leaders_moved_partitions_lost_and_isrs_too_small() {
    let mut world = World::new();
    world.topic("safe", "2", &[&[1, 3, 5].map(NodeId), &[3, 5, 1].map(NodeId)]);
    world.topic("lonely", "1", &[&[NodeId(1)]]);
    world.topic("tight", "2", &[&[3, 1].map(NodeId)]);
    let found = fence(&world.0, &config(), &[NodeId(1)]).expect("asked well");
    assert_eq!(shown(&found.offline), ["lonely-0"]);
    assert_eq!(shown(&found.leaders_moved), ["safe-0"]);
    // The only replica of "lonely" stays in the ISR, although its broker is gone.
    assert_eq!(shown(&found.under_min_isr), ["lonely-0", "tight-0"]);
    assert_eq!(shown(&found.at_min_isr), ["safe-0", "safe-1"]);
    assert_eq!(found.isr_shrinks, 4);
    assert_eq!(found.leaders[&NodeId(1)], (2, 0));
    assert_eq!(found.leaders[&NodeId(3)], (2, 3));
    assert!(found.has_impact() && found.records > 4);
    assert_eq!(world.0.topics.count_without_leader(), 0, "the image asked is as it was");
}

#[test]
fn fencing_goes_on_from_the_state_after_the_one_before() {
    let mut world = World::new();
    world.topic("t", "1", &[&[1, 3].map(NodeId)]);
    let found = fence(&world.0, &config(), &[1, 3].map(NodeId)).expect("asked well");
    assert_eq!(shown(&found.offline), ["t-0"]);
    let again = fence(&world.0, &config(), &[3, 3].map(NodeId)).expect("asked well");
    assert_eq!((again.fenced, again.already_fenced), (vec![NodeId(3)], vec![NodeId(3)]));
    let wrong = fence(&world.0, &config(), &[NodeId(9)]).expect_err("nobody has that id");
    assert!(wrong.to_string().contains("[9]") && wrong.to_string().contains("[1, 2, 3, 4, 5]"));
}

#[test]
fn an_unclean_election_is_told_where_the_topic_allows_it() {
    let mut world = World::new();
    world.topic("t", "1", &[&[1, 3].map(NodeId)]);
    world.apply(ConfigRecord {
        resource_type: 2,
        resource_name: KStr::from("t"),
        name: KStr::from("unclean.leader.election.enable"),
        value: Some(KStr::from("true")),
        ..Default::default()
    });
    let topic = world.0.topics.by_name("t").expect("there").id;
    world.apply(quorate_protocol::records::PartitionChangeRecord {
        topic_id: topic,
        partition_id: 0,
        isr: Some(vec![1]),
        ..Default::default()
    });
    let found = fence(&world.0, &config(), &[NodeId(1)]).expect("asked well");
    assert_eq!(shown(&found.unclean), ["t-0"]);
    assert!(found.offline.is_empty() && found.has_impact());
}

#[test]
fn a_node_that_is_too_old_blocks_an_upgrade_and_is_named() {
    let mut world = World::new();
    let fine = upgrade(&world.0, &config(), &UpgradeQuorum::default(), "4.0").expect("a release");
    assert!(fine.blockers.iter().all(|it| it.feature != "metadata.version"), "{fine:?}");
    assert!(fine.changes.contains_key("metadata.version"));
    world.broker(NodeId(7), "c", MetadataVersion::IBP_3_9_IV0.level());
    let blocked =
        upgrade(&world.0, &config(), &UpgradeQuorum::default(), "4.3").expect("a release");
    let by_old = blocked.blockers.iter().find(|it| it.feature == "metadata.version");
    let by_old = by_old.expect("broker 7 is too old");
    assert_eq!((by_old.node.as_str(), by_old.supports.1), ("broker 7", 21));
    assert!(!blocked.is_possible() && blocked.refusal.is_some());
    assert!(upgrade(&world.0, &config(), &UpgradeQuorum::default(), "9.9").is_err());
}

#[test]
fn a_voter_that_never_registered_blocks_an_upgrade() {
    let mut world = World::new();
    world.apply(RegisterControllerRecord {
        controller_id: 100,
        features: vec![register_controller_record::ControllerFeature {
            name: KStr::from("metadata.version"),
            min_supported_version: 7,
            max_supported_version: MetadataVersion::LATEST_PRODUCTION.level(),
            ..Default::default()
        }],
        ..Default::default()
    });
    let quorum = UpgradeQuorum { voters: [100, 101].map(NodeId).into(), ..Default::default() };
    let found = upgrade(&world.0, &config(), &quorum, "4.0").expect("a release");
    assert_eq!(found.unregistered_voters, [NodeId(101)]);
    assert!(!found.is_possible());
}

/// `kafka-features upgrade --release-version` raises kraft.version too.
#[test]
fn upgrade_of_a_static_quorum_makes_it_dynamic() {
    let world = World::new();
    for is_static in [true, false] {
        let quorum = UpgradeQuorum { is_static, silent: vec![NodeId(101)], ..Default::default() };
        let found = upgrade(&world.0, &config(), &quorum, "4.0").expect("a release");
        assert_eq!(found.changes.get("kraft.version"), is_static.then_some(&(0, 1)));
        assert_eq!((found.makes_dynamic, found.silent_voters.len()), (is_static, is_static.into()));
    }
}

#[test]
fn replicas_of_a_rack_go_where_the_partition_has_none() {
    let mut world = World::new();
    world.topic("t", "1", &[&[3, 1, 5].map(NodeId), &[1, 2].map(NodeId), &[NodeId(4)]]);
    assert_eq!(brokers_named(&world.0, "rack=b").expect("a rack"), [3, 4].map(NodeId));
    let plan = decommission(&world.0, "3").expect("asked well");
    let moved = plan.moves.iter().map(|it| (it.partition.to_string(), it.to.clone()));
    assert_eq!(
        moved.collect::<Vec<_>>(),
        [("t-0".to_owned(), vec![NodeId(4), NodeId(1), NodeId(5)])]
    );
    assert!(plan.is_possible() && !plan.moves[0].loses_a_rack);

    let plan = decommission(&world.0, "rack=b").expect("asked well");
    assert!(plan.is_possible());
    assert_eq!(shown(&plan.only_in_sync_there), ["t-2"]);
    assert!(plan.moves.iter().any(|it| it.partition.partition == 0 && it.loses_a_rack), "{plan:?}");
    assert!(decommission(&world.0, "rack=z").is_err());
}

#[test]
fn too_few_brokers_stand_against_a_decommissioning() {
    let mut world = World::new();
    world.topic("wide", "1", &[&[1, 2, 3, 4].map(NodeId)]);
    let plan = decommission(&world.0, "4,5").expect("asked well");
    assert!(!plan.is_possible());
    assert_eq!((plan.unplaceable[0].replication_factor, plan.unplaceable[0].brokers_left), (4, 3));
    assert!(plan.moves.is_empty());
}

#[test]
fn required_replicas_depend_on_the_partition_and_its_leader() {
    let mut world = World::new();
    world.topic("t", "2", &[&[NodeId(1)], &[1, 2].map(NodeId), &[3, 2].map(NodeId)]);
    let refused =
        |world: &World| shown(&fence(&world.0, &config(), &[NodeId(2)]).unwrap().under_min_isr);
    assert_eq!(refused(&world), ["t-1", "t-2"]);
    for (resource_type, resource, value) in [(2, "t", None), (4, "3", Some("2".into()))] {
        let (resource_name, name) = (resource.into(), "min.insync.replicas".into());
        world.apply(ConfigRecord {
            resource_type,
            resource_name,
            name,
            value,
            ..Default::default()
        });
    }
    assert_eq!(refused(&world), ["t-2"]);
}

#[test]
fn upgrade_to_the_present_release_raises_the_other_features() {
    let mut world = World::new();
    let feature_level = MetadataVersion::from_name("4.3").unwrap().level();
    world.apply(FeatureLevelRecord {
        name: "metadata.version".into(),
        feature_level,
        ..Default::default()
    });
    let found = upgrade(&world.0, &config(), &UpgradeQuorum::default(), "4.3").unwrap();
    assert_eq!(found.changes.get("transaction.version"), Some(&(0, 2)));
}

#[test]
fn downgrade_names_the_command_that_was_checked() {
    let mut world = World::new();
    let level = |name| MetadataVersion::from_name(name).unwrap().level();
    world.apply(FeatureLevelRecord {
        name: "metadata.version".into(),
        feature_level: level("3.9"),
        ..Default::default()
    });
    let command = |release| {
        upgrade(&world.0, &config(), &UpgradeQuorum::default(), release)
            .unwrap()
            .downgrade_command()
    };
    assert!(
        command("3.8").unwrap().contains(&format!(" --feature metadata.version={}", level("3.8")))
    );
    assert_eq!(command("4.0"), None);
}

#[test]
fn partition_without_a_leader_stands_against_a_decommissioning() {
    let mut world = World::new();
    world.topic("t", "1", &[&[1, 2].map(NodeId)]);
    world.apply(quorate_protocol::records::PartitionChangeRecord {
        topic_id: Uuid::from_u128(5000),
        partition_id: 0,
        leader: -1,
        isr: Some(vec![]),
        eligible_leader_replicas: Some(vec![1]),
        ..Default::default()
    });
    for (broker, only_there) in [("1", 1), ("2", 0)] {
        let plan = decommission(&world.0, broker).expect("asked well");
        assert_eq!((plan.only_in_sync_there.len(), plan.is_possible()), (only_there, false));
    }
}

#[test]
fn moved_partition_leaves_an_unregistered_broker() {
    let mut world = World::new();
    world.topic("t", "1", &[&[1, 9].map(NodeId), &[2, 9].map(NodeId)]);
    let plan = decommission(&world.0, "1").expect("asked well");
    let [moved] = &plan.moves[..] else { panic!("{plan:?}") };
    assert!(moved.to.len() == 2 && moved.to.iter().all(|it| (2..=5).contains(&it.0)), "{plan:?}");
    assert_eq!(decommission(&world.0, "9").expect("it has replicas").moves.len(), 2);
    assert!(decommission(&world.0, "8").is_err());
    assert!(!decommission(&world.0, "1,2,3,4").expect("asked well").is_possible());
}

#[test]
fn offline_partition_blocks_a_change_of_the_election_rules() {
    let mut world = World::new();
    world.topic("t", "1", &[&[NodeId(1)], &[NodeId(2)]]);
    let topic_id = world.0.topics.by_name("t").unwrap().id;
    world.apply(PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        leader: -1,
        ..Default::default()
    });
    let offline = |release| {
        upgrade(&world.0, &config(), &UpgradeQuorum::default(), release).unwrap().offline_partitions
    };
    assert_eq!(["4.0", "4.3"].map(offline), [0, 1]);
}
