//! The rules of the migration from ZooKeeper that need brokers' settings or a quorum's metadata. Those about znodes have their
//! tests in `crates/interop/tests/migrate_zk_check.rs`, with a real ZooKeeper.

use crate::zookeeper_world::{
    BEFORE_COPY, COPIED, DUAL_WRITE, FINISHED, FLAG, NEVER, World, setting,
};
use quorate_base::{NodeId, Uuid};
use quorate_config::Properties;
use quorate_ops::health::TimedReport;
use quorate_ops::report::NodeReport;
use quorate_ops::zookeeper::{BrokerSettings, ControlFault, Phase, Verdict};
use quorate_ops::{Program, Setting, Severity};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::{AccessControlEntryRecord, ConfigRecord};
use quorate_zookeeper::{BrokerNode, ControllerNode, MigrationNode, MigrationProgress, TopicNode};
use std::time::Duration;

#[test]
fn each_phase_has_its_next_step() {
    let (found, phase, verdict, next) = World::new().check(Severity::Note);
    assert_eq!((found, phase, verdict), (vec![], Phase::NotStarted, Verdict::Ready));
    assert!(next.starts_with("start the KRaft controllers"), "{next}");

    let mut world = World::migrating(BEFORE_COPY);
    world.set(2, FLAG, "false", None);
    let (found, phase, verdict, next) = world.check(Severity::Note);
    assert_eq!((found, phase, verdict), (vec![], Phase::WaitingForBrokers, Verdict::Ready));
    assert!(next.starts_with("restart broker(s) 2 with the settings"), "{next}");

    let mut world = World::migrating(DUAL_WRITE);
    let (_, phase, verdict, next) = world.check(Severity::Note);
    assert_eq!((phase, verdict), (Phase::DualWrite, Verdict::Ready));
    assert!(next.starts_with("restart broker(s) 1, 2 in KRaft mode"), "{next}");
    world.restart_brokers_in_kraft_mode();
    let (found, _, verdict, next) = world.check(Severity::Note);
    assert_eq!((found, verdict), (vec![], Verdict::Ready));
    assert!(next.starts_with("decide whether to end"), "{next}");
    world.wants_to_finalize = true;
    let (_, _, verdict, next) = world.check(Severity::Note);
    assert!(verdict == Verdict::Ready && next.contains("no way back"), "{next}");

    let mut world = World::migrating(FINISHED);
    world.restart_brokers_in_kraft_mode();
    world.register_controller(3000, false);
    let (.., next) = world.check(Severity::Note);
    assert!(next.starts_with("restart controller(s) 3001 without"), "{next}");
    assert!(!world.observe(|it| it.has_reached(Phase::Finished)));
    world.register_controller(3001, false);
    // A snapshot does not have the state.
    world.image.as_mut().expect("a quorum").zk_migration = None;
    let (found, phase, verdict, next) = world.check(Severity::Note);
    assert_eq!((found, phase, verdict), (vec![], Phase::Finished, Verdict::Ready));
    assert!(next.contains("no longer needed"), "{next}");
}

#[test]
fn new_quorum_beside_a_leftover_copy_is_stopped() {
    for (state, offset, refused) in
        [(BEFORE_COPY, 454, true), (DUAL_WRITE, 454, false), (DUAL_WRITE, 501, true)]
    {
        let mut world = World::migrating(state);
        world.zookeeper.migration =
            Some(MigrationNode::Copied(MigrationProgress { offset, ..COPIED }));
        let (found, ..) = world.check(Severity::Refusal);
        assert_eq!(found.len(), usize::from(refused), "{found:?}");
        assert!(found.iter().all(|it| it.contains("Stop its controllers now")), "{found:?}");
        // A quorum that has made a copy is only old. The znode keeps it from overwriting ZooKeeper.
        assert_eq!(found.concat().contains("delete /migration"), state == BEFORE_COPY, "{found:?}");
    }
}

#[test]
fn controller_of_an_earlier_quorum_is_named_until_its_epoch_is_reached() {
    for (id, kraft_epoch, is_named) in [(3001, 1, false), (3001, 2, true), (3000, 2, false)] {
        let mut world = World::migrating(BEFORE_COPY);
        world.set(1, FLAG, "false", None);
        world.zookeeper.controller =
            Some(ControllerNode { id: NodeId(id), kraft_epoch: Some(kraft_epoch) });
        let expected = ("WARNING /controller", "of an earlier quorum left it in epoch 2");
        world.reports(is_named.then_some(expected).as_slice());
    }
}

#[test]
fn controller_without_flag_is_refused_while_brokers_need_zookeeper() {
    let mut world = World::migrating(DUAL_WRITE);
    let keep = ("WARNING the quorum", "broker(s) 1, 2 run in ZooKeeper mode. Keep");
    world.reports(&[keep]);
    world.register_controller(3001, false);
    world.reports(&[keep, ("REFUSED the quorum", "controller(s) 3001 run without")]);
    // To restart them without it is the last step.
    world.restart_brokers_in_kraft_mode();
    world.reports(&[("WARNING the quorum", "controller(s) 3001 run without")]);
}

#[test]
fn broker_in_zookeeper_mode_after_the_end_is_refused() {
    let mut world = World::migrating(FINISHED);
    world.register_broker(1, false);
    world.reports(&[("REFUSED the quorum", "broker(s) 2 still run in ZooKeeper mode")]);
}

#[test]
fn quorum_that_started_without_flag_is_refused() {
    let world = World::migrating(NEVER);
    world.reports(&[("REFUSED the quorum", "it never migrates a cluster")]);
}

#[test]
fn broker_with_flag_that_has_not_registered_is_waited_for() {
    let mut world = World::migrating(BEFORE_COPY);
    world.reports(&[("WAIT the quorum", "copies the metadata when all brokers")]);
    world.zookeeper.brokers.insert(NodeId(4), BrokerNode { endpoints: vec![], rack: None });
    world.brokers.insert(NodeId(4), Ok(BrokerSettings::new()));
    world.set(4, FLAG, "true", None);
    world.set(4, "broker.id", "4", None);
    world.reports(&[("WAIT broker 4", "has not registered"), ("WAIT the quorum", "")]);
}

#[test]
fn versions_of_brokers_and_quorum_must_be_equal() {
    let version = "inter.broker.protocol.version";
    let mut world = World::migrating(BEFORE_COPY);
    world.set(1, FLAG, "false", None);
    world.reports(&[]);
    world.set(1, version, "3.8-IV0", Some("3.9-IV0"));
    world.reports(&[("REFUSED broker 1", "the quorum's metadata.version is 3.9-IV0")]);

    let mut world = World::new();
    world.set(1, version, "3.8-IV0", Some("3.9-IV0"));
    world.reports(&[("REFUSED the brokers", "3.8-IV0 on [1]")]);
    world.set(2, version, "3.8-IV0", Some("3.9-IV0"));
    world.reports(&[]);
    [1, 2].into_iter().for_each(|id| world.set(id, version, "2.8-IV1", Some("3.9-IV0")));
    world.reports(&[("REFUSED the brokers", "Raise it to 3.9")]);
    let mut world = World::new();
    [1, 2].into_iter().for_each(|id| world.set(id, version, "3.6-IV2", Some("3.6-IV2")));
    let old = "its release of Kafka is older than 3.9";
    world.reports(&[("REFUSED broker 1", old), ("REFUSED broker 2", old)]);
}

#[test]
fn metadata_that_zookeeper_cannot_store_is_refused_until_the_end() {
    let config = |resource_type| {
        MetadataRecord::Config(ConfigRecord {
            resource_type,
            resource_name: "m".into(),
            name: "interval.ms".into(),
            value: Some("1".into()),
            ..Default::default()
        })
    };
    let acl = |name: &str| {
        MetadataRecord::AccessControlEntry(AccessControlEntryRecord {
            resource_type: 2,
            pattern_type: 3,
            resource_name: name.into(),
            ..Default::default()
        })
    };
    for (record, part) in [
        (config(2), None),
        (config(16), Some("client metrics subscription m")),
        (config(32), Some("the settings of group m")),
        (acl("a.b"), None),
        (acl("a/b"), Some("the ACLs of \"a/b\"")),
        (acl(".."), Some("the ACLs of \"..\"")),
    ] {
        for (state, is_open) in [(DUAL_WRITE, true), (FINISHED, false)] {
            let mut world = World::migrating(state);
            world.restart_brokers_in_kraft_mode();
            world.apply(record.clone());
            let expected = part.filter(|_| is_open).map(|part| ("REFUSED the quorum", part));
            world.reports(expected.as_slice());
        }
    }
}

#[test]
fn change_that_did_not_reach_zookeeper_is_refused() {
    let mut world = World::migrating(DUAL_WRITE);
    world.restart_brokers_in_kraft_mode();
    world.reports(&[]);
    world.comparison.differences.insert("topic orders".to_owned());
    world.reports(&[("REFUSED ZooKeeper", "in 1 place(s): topic orders")]);
}

#[test]
fn warnings_name_what_the_brokers_settings_need() {
    let mut world = World::new();
    world.set(1, "sasl.mechanism.controller.protocol", "SCRAM-SHA-512", Some("GSSAPI"));
    world.set(1, "authorizer.class.name", "kafka.security.authorizer.AclAuthorizer", Some(""));
    world.set(2, "authorizer.class.name", "com.example.Own", Some(""));
    world.set(2, "log.message.format.version", "2.8-IV1", Some("3.0-IV1"));
    world.reports(&[
        ("WARNING the controllers", "Format the controllers with --add-scram"),
        ("WARNING broker(s) 2", "authorizer.class.name=com.example.Own"),
        ("WARNING broker(s) 2", "log.message.format.version"),
    ]);
    world.brokers.insert(NodeId(1), Err("no response".to_owned()));
    world.brokers.remove(&NodeId(2));
    world.reports(&[("WARNING broker 1", "no response"), ("WARNING broker 2", "do not know it")]);
}

#[test]
fn end_is_refused_until_all_brokers_ran_in_kraft_mode() {
    let end = "REFUSED the end of the migration";
    let mut world = World::new();
    world.wants_to_finalize = true;
    world.reports(&[(end, "does not have the metadata yet")]);
    // Broker 2 is stopped, so only the quorum knows it.
    let mut world = World::migrating(DUAL_WRITE);
    world.wants_to_finalize = true;
    world.restart_brokers_in_kraft_mode();
    world.register_broker(2, true);
    let waiting = ("WAIT broker 2", "unregister --id 2");
    world.reports(&[(end, "broker(s) 2 have not run"), waiting, ("WARNING the quorum", "Keep")]);
}

#[test]
fn voter_that_is_not_back_is_waited_for() {
    let mut world = World::migrating(DUAL_WRITE);
    world.restart_brokers_in_kraft_mode();
    // It is not a voter.
    world.register_controller(2999, false);
    world.reports(&[]);
    world.behind = Some(3001);
    world.reports(&[("WAIT controller 3001", "has not caught up")]);
}

#[test]
fn zookeeper_must_follow_the_leader_after_the_copy() {
    let after = |change: fn(&mut World), expected| {
        let mut world = World::migrating(DUAL_WRITE);
        world.restart_brokers_in_kraft_mode();
        change(&mut world);
        world.reports(&[expected]);
    };
    fn controller(kraft_epoch: Option<i32>) -> Option<ControllerNode> {
        Some(ControllerNode { id: NodeId(1), kraft_epoch })
    }
    after(|it| it.comparison.is_behind = true, ("WAIT ZooKeeper", "seconds behind"));
    after(|it| it.zookeeper.migration = None, ("WAIT ZooKeeper", "the end of the copy"));
    after(|it| it.zookeeper.controller = controller(Some(1)), ("WAIT ZooKeeper", "taken charge"));
    // The advice for lost changes would let the old quorum overwrite ZooKeeper.
    let rolled_back = |it: &mut World| {
        it.zookeeper.controller = controller(None);
        it.comparison.differences.insert("topic new".to_owned());
    };
    after(rolled_back, ("REFUSED ZooKeeper", "Keep the directories"));
    let mut world = World::migrating(DUAL_WRITE);
    rolled_back(&mut world);
    world.reports(&[("WARNING the quorum", "Keep"), ("REFUSED the quorum", "was rolled back")]);
}

#[test]
fn login_that_was_not_tried_is_only_a_warning() {
    let mut world = World::new();
    world.reports.control_faults.insert(NodeId(1), ControlFault::NotChecked("no route".to_owned()));
    world.set(2, "log.dirs", "/a,/b", None);
    world.reports(&[
        ("WARNING broker 1", "not tried: no route"),
        ("WARNING broker 2", "broken disks"),
    ]);
}

#[test]
fn first_broker_waits_for_a_stable_leader() {
    let mut world = World::migrating(BEFORE_COPY);
    [1, 2].into_iter().for_each(|id| world.set(id, FLAG, "false", None));
    world.leader_age = Some(Duration::from_secs(60));
    world.reports(&[]);
    world.leader_age = Some(Duration::from_secs(59));
    world.reports(&[("WAIT the quorum", "3000 has led it for less than 60 s")]);
    world.set(1, FLAG, "true", None);
    world.reports(&[]);
}

#[test]
fn java_class_is_refused_if_a_voter_runs_quorate() {
    let mut world = World::migrating(BEFORE_COPY);
    world.set(1, FLAG, "false", None);
    world.set(1, "client.quota.callback.class", "com.example.Quotas", Some(""));
    world.set(2, "authorizer.class.name", "com.example.Own", Some(""));
    let quotas = ("WARNING broker(s) 1", "com.example.Quotas");
    world.reports(&[quotas, ("WARNING broker(s) 2", "com.example.Own")]);
    world.program = Program::Quorate;
    world.reports(&[quotas, ("REFUSED broker(s) 2", "Controller(s) 3000 run Quorate")]);
}

#[test]
fn migration_can_end_after_its_control_was_lost() {
    let mut world = World::migrating(DUAL_WRITE);
    (world.zookeeper.controller, world.wants_to_finalize) = (None, true);
    world.restart_brokers_in_kraft_mode();
    world.reports(&[("WARNING ZooKeeper", "loses nothing that the quorum has")]);
    world.register_broker(2, true);
    assert_eq!(world.check(Severity::Note).2, Verdict::Refused);
}

#[test]
fn quorum_from_before_a_rollback_does_not_end_the_migration() {
    let mut world = World::migrating(DUAL_WRITE);
    (world.zookeeper.controller, world.wants_to_finalize) = (None, true);
    world.zookeeper.migration = None;
    let topic = quorate_zookeeper::TopicNode {
        id: Some(quorate_base::Uuid([9; 16])),
        partitions: [].into(),
    };
    world.zookeeper.topics.insert("late".to_owned(), topic);
    world.restart_brokers_in_kraft_mode();
    assert_eq!(world.check(Severity::Note).2, Verdict::Refused);
}

#[test]
fn controllers_need_the_settings_that_they_take_over() {
    let mut world = World::new();
    world.set(1, "authorizer.class.name", "kafka.security.authorizer.AclAuthorizer", Some(""));
    world.set(1, "delete.topic.enable", "false", Some("true"));
    world.set(1, "num.partitions", "1", Some("1"));
    world.set(1, "zookeeper.connect", "zk:2181/kafka", None);
    let file = |text: &str| Properties::parse(text.as_bytes(), "c.properties").ok();
    world.file = file("zookeeper.connect=other:2181/kafka\nnum.partitions=2\n");
    world.reports(&[
        ("REFUSED the controllers", "there is none in c.properties"),
        ("WARNING the controllers", "delete.topic.enable=false"),
        ("WARNING the controllers", "num.partitions=1"),
        ("WARNING the controllers", "zookeeper.connect=other"),
    ]);
    world.file = file(
        "zookeeper.connect=zk:2181/kafka\nauthorizer.class.name=a\ndelete.topic.enable=false\n",
    );
    world.reports(&[]);
    world.set(1, "zookeeper.connect", "zk:2181", None);
    world.set(1, "password.encoder.secret", "", None);
    let secret = ("WARNING the controllers", "Copy the secret");
    world.reports(&[("REFUSED the controllers", "the same ZooKeeper and chroot"), secret]);
    world.file = file(
        "zookeeper.connect=${file:/etc/zk:connect}\nconfig.providers=file\nauthorizer.class.name=a\ndelete.topic.enable=false\n",
    );
    world.reports(&[("WARNING the controllers", "from a config provider"), secret]);
}

#[test]
fn quorum_without_a_leader_is_waited_for() {
    let mut world = World::new();
    world.responding = Some(Vec::new());
    world.reports(&[]);
    world.responding = Some(vec!["c:9093".to_owned()]);
    world.reports(&[("WAIT the quorum", "controllers run at c:9093")]);
}

#[test]
fn topic_setting_that_stops_brokers_is_refused() {
    let mut world = World::migrating(DUAL_WRITE);
    world.restart_brokers_in_kraft_mode();
    for (value, expected) in
        [("false", None), ("true", Some(("REFUSED the quorum", "topic(s) t have")))]
    {
        world.apply(MetadataRecord::Config(ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name: "remote.log.copy.disable".into(),
            value: Some(value.into()),
            ..Default::default()
        }));
        world.reports(expected.as_slice());
    }
}

#[test]
fn broker_that_starts_after_the_copy_must_join() {
    let mut world = World::migrating(DUAL_WRITE);
    world.restart_brokers_in_kraft_mode();
    world.zookeeper.brokers.insert(NodeId(3), BrokerNode { endpoints: vec![], rack: None });
    world.reports(&[("WAIT broker 3", "gets no metadata"), ("WARNING broker 3", "not checked")]);
}

#[test]
fn value_that_only_kafka_3_accepts_is_named() {
    let mut world = World::migrating(DUAL_WRITE);
    world.restart_brokers_in_kraft_mode();
    world.records.push(MetadataRecord::Config(ConfigRecord {
        resource_type: 2,
        resource_name: "t".into(),
        name: "segment.bytes".into(),
        value: Some("100000".into()),
        ..Default::default()
    }));
    world.reports(&[]);
    world.program = Program::Quorate;
    world.reports(&[("WARNING topics", "segment.bytes of t")]);
}

#[test]
fn next_step_waits_while_the_leader_cannot_update_brokers() {
    let mut world = World::migrating(DUAL_WRITE);
    let report = NodeReport { migration_problem: Some("no updates".into()), ..Default::default() };
    world.of_controllers.insert(NodeId(3000), Ok(TimedReport { report, ..Default::default() }));
    world.reports(&[("WAIT controller 3000", "no updates"), ("WARNING the quorum", "Keep")]);
}

#[test]
fn broker_must_keep_an_authorizer_in_kraft_mode() {
    let mut world = World::migrating(DUAL_WRITE);
    world.restart_brokers_in_kraft_mode();
    [1, 2].into_iter().for_each(|id| world.set(id, "process.roles", "broker", None));
    world.set(1, "authorizer.class.name", "A", None);
    world.file = Properties::parse(b"authorizer.class.name=A", "c.properties").ok();
    let found = |world: &World| {
        Vec::from_iter(
            world.check(Severity::Refusal).0.into_iter().filter(|it| it.contains("ignores")),
        )
    };
    assert!(found(&world).is_empty(), "there are no ACLs");
    world.apply(AccessControlEntryRecord::default().into());
    assert!(matches!(&found(&world)[..], [only] if only.starts_with("REFUSED broker 2")));
}

#[test]
fn dynamic_setting_that_voids_the_others_in_kraft_mode_is_refused() {
    let is_refused = |of: &str, name: &str, value: &str| {
        let mut world = World::new();
        world.set(1, "num.replica.fetchers", "1", Some("1"));
        world.set(1, "num.network.threads", "12", Some("3"));
        world.set(1, "log.retention.ms", "1", None);
        world.set(1, "listeners", "A://a:1, B://a:2", None);
        world.zookeeper.broker_configs.insert(of.into(), [(name.into(), value.into())].into());
        let found = world.check(Severity::Refusal).0;
        found.iter().any(|it| it.starts_with("REFUSED broker 1") && it.contains(name))
    };
    assert_eq!(
        ["2", "4"].map(|it| is_refused("<default>", "num.replica.fetchers", it)),
        [false, true]
    );
    let threads = |it| is_refused("1", "listener.name.a.num.network.threads", it);
    assert_eq!(["5", "6", "24", "25"].map(threads), [true, false, false, true]);
    assert!(
        !is_refused("2", "num.replica.fetchers", "4") && !is_refused("1", "log.retention.ms", "9")
    );
    for name in ["advertised.listeners", "listeners"] {
        assert_eq!(
            ["B://a:2,A://a:1", "A://b:1,B://a:2"].map(|it| is_refused("1", name, it)),
            [false, true]
        );
    }
}

#[test]
fn topic_with_the_name_of_the_metadata_log_is_refused() {
    let mut world = World::new();
    let topic = TopicNode { id: Some(Uuid::from_u128(7)), partitions: Default::default() };
    world.zookeeper.topics.insert("__cluster_metadata".into(), topic);
    let found = world.check(Severity::Refusal).0;
    assert!(found.iter().any(|it| it.starts_with("REFUSED topic __cluster_metadata")), "{found:?}");
}

#[test]
fn dynamic_settings_are_also_taken_from_the_broker() {
    let mut world = World::new();
    let show = |world: &mut World, name: &str, in_file: &str, dynamic: &str| {
        let setting = Setting { value: Some(dynamic.into()), ..setting(in_file, None) };
        world.brokers.get_mut(&NodeId(1)).unwrap().as_mut().unwrap().insert(name.into(), setting);
    };
    let says =
        |world: &World, severity, text| world.check(severity).0.iter().any(|it| it.contains(text));
    show(&mut world, "log.retention.ms", "5", "5");
    show(&mut world, "num.io.threads", "8", "4");
    assert!(!says(&world, Severity::Warning, "dynamic"));
    show(&mut world, "log.retention.ms", "5", "-1");
    show(&mut world, "num.replica.fetchers", "1", "4");
    assert!(says(&world, Severity::Warning, "log.retention.ms=-1"));
    assert!(says(&world, Severity::Refusal, "num.replica.fetchers=4"));
    let default = [("num.io.threads".into(), "16".into())];
    world.zookeeper.broker_configs.insert("<default>".into(), default.into());
    assert!(says(&world, Severity::Refusal, "num.io.threads=4"));
}
