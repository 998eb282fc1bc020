//! Restores images made of records, and lets brokers return to the controller's own decisions.

use super::*;
use crate::compare::QuorumFacts;
use quorate_base::{Now, Time, Uuid};
use quorate_controller::decide::broker_changes::{
    on_broker_fenced, on_broker_unfenced, on_clean_restart, on_unclean_shutdown,
};
use quorate_controller::{ControllerConfig, Draft, Env, Heartbeats, RaftView, TokenSecrets};
use quorate_metadata::{ConfigResource, PartitionState};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::*;
use std::time::Duration;

const TOPIC: Uuid = Uuid::from_u128(0x1000);
const ATTEMPT: i64 = 1_800_000_000;
const ORDERS: [[i32; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];
const MIN_ISR: &str = "min.insync.replicas";

fn with(image: &Image, records: impl IntoIterator<Item = MetadataRecord>) -> Image {
    let mut image = image.clone();
    records.into_iter().for_each(|it| image.apply(&it).expect("applies"));
    image
}

fn level(name: &str, feature_level: i16) -> MetadataRecord {
    FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() }.into()
}

fn setting(resource_type: i8, resource: &str, name: &str, value: &str) -> MetadataRecord {
    let (resource_name, name, value) = (resource.into(), name.into(), Some(value.into()));
    ConfigRecord { resource_type, resource_name, name, value, ..Default::default() }.into()
}

fn broker(broker_id: i32) -> MetadataRecord {
    let log_dirs = vec![Uuid::from_u128(0x2000 + broker_id as u128)];
    RegisterBrokerRecord { broker_id, log_dirs, fenced: false, ..Default::default() }.into()
}

/// One partition that broker 2 leads, with all three in sync.
fn topic(name: &str, topic_id: Uuid) -> [MetadataRecord; 2] {
    let (replicas, isr) = (vec![1, 2, 3], vec![1, 2, 3]);
    let directories = (0x2001..=0x2003).map(Uuid::from_u128).collect();
    let partition = PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas,
        isr,
        directories,
        leader: 2,
        ..Default::default()
    };
    [TopicRecord { name: name.into(), topic_id, ..Default::default() }.into(), partition.into()]
}

fn with_elr(image: &Image, min_isr: &str) -> Image {
    with(image, [level("eligible.leader.replicas.version", 1), setting(4, "", MIN_ISR, min_isr)])
}

fn cluster() -> Image {
    let first = [level("metadata.version", 30), broker(1), broker(2), broker(3)];
    with(&Image::empty(), first.into_iter().chain(topic("t", TOPIC)))
}

fn restored_at(
    then: (&Image, Offset),
    now: (&Image, Offset),
    attempt: i64,
    stale: &[i32],
) -> RestoreResult {
    let [target, newest] = [then, now].map(|(image, offset)| {
        let end = OffsetAndEpoch { offset, epoch: 3 };
        Replica::at(image.clone(), end, QuorumFacts::default(), 1_700_000_000_000)
    });
    let corrections = Corrections { stale_brokers: NodeId::list(stale), ..Corrections::default() };
    let margins = CounterMargins::of(Attempt::from_number(attempt));
    RestorePoint {
        target,
        backed_up: newest,
        deleted: Deleted::default(),
        of_broker: None,
        was_dynamic: false,
        clock_fault: None,
    }
    .restore(margins, &corrections)
    .expect("there are epochs left")
}

fn restored(then: &Image, now: &Image, stale: &[i32]) -> RestoreResult {
    restored_at((then, 12), (now, 16), ATTEMPT, stale)
}

type Decision = fn(&mut Env<'_>, &mut Draft, NodeId);

fn decide(image: &Image, decision: Decision, broker: i32) -> Image {
    let mut env = Env {
        now: Now { time: Time::from_millis(1), wall_ms: 1 },
        config: &ControllerConfig::default(),
        prng: &mut Prng::new(1),
        heartbeats: &mut Heartbeats::new(Duration::from_secs(9)),
        token_secrets: &mut TokenSecrets::default(),
        raft: RaftView::default(),
        permissions: Default::default(),
    };
    let mut draft = Draft::new(image.clone(), 100);
    decision(&mut env, &mut draft, NodeId(broker));
    draft.image().clone()
}

fn after_return(image: &Image, brokers: &[i32], restart: Decision) -> Image {
    let start =
        |image: Image, id: &i32| decide(&decide(&image, restart, *id), on_broker_unfenced, *id);
    brokers.iter().fold(image.clone(), start)
}

fn partition(image: &Image) -> PartitionState {
    image.topics.partition(TOPIC, 0).expect("it was restored").to_state()
}

fn leader(image: &Image) -> Option<i32> {
    partition(image).leader.map(|it| it.0)
}

#[test]
fn order_of_returning_brokers_never_costs_the_leader() {
    for image in [cluster(), with_elr(&cluster(), "1"), with_elr(&cluster(), "2")] {
        let is_any_eligible = image == with_elr(&cluster(), "2");
        let start = restored(&image, &image, &[]).image;
        for order in ORDERS {
            let crashed = after_return(&start, &order, on_unclean_shutdown);
            assert_eq!(leader(&crashed), Some(2), "{order:?}");
            let clean = after_return(&start, &order, on_clean_restart);
            assert_eq!(
                leader(&clean),
                Some(if is_any_eligible { order[0] } else { 2 }),
                "{order:?}"
            );
        }
        assert!(leader(&after_return(&start, &[1, 2], on_clean_restart)).is_some());
    }
}

#[test]
fn stale_broker_neither_leads_nor_is_waited_for() {
    for image in [cluster(), with_elr(&cluster(), "1"), with_elr(&cluster(), "2")] {
        for [stale, one, other] in ORDERS {
            let result = restored(&image, &image, &[stale]);
            assert_eq!(result.consequences.partitions_without_copy, [""; 0]);
            for restart in [on_clean_restart as Decision, on_unclean_shutdown] {
                for order in [&[one, other][..], &[stale, one, other], &[one, other, stale]] {
                    let leader = leader(&after_return(&result.image, order, restart));
                    assert!(
                        leader == Some(one) || leader == Some(other),
                        "{stale} {order:?}: {leader:?}"
                    );
                }
            }
        }
        assert_eq!(
            restored(&image, &image, &[1, 2, 3]).consequences.partitions_without_copy,
            ["t-0"]
        );
    }
}

/// The first leader accepts records alone, and fails before another broker has them.
#[test]
fn replica_without_new_records_is_not_eligible() {
    let (then, now) = (with_elr(&cluster(), "1"), with_elr(&cluster(), "2"));
    let alone = after_return(&restored(&then, &now, &[]).image, &[2], on_clean_restart);
    assert_eq!(leader(&alone), Some(2));
    let failed = decide(&alone, on_broker_fenced, 2);
    assert_eq!(leader(&after_return(&failed, &[1, 3], on_clean_restart)), None);
}

#[test]
fn eligible_leaders_get_one_minimum_for_all_brokers() {
    let then = with(&cluster(), [setting(4, "1", MIN_ISR, "1")]);
    let configs = restored(&then, &with_elr(&cluster(), "2"), &[]).image.configs;
    assert_eq!(configs.value(&ConfigResource::broker(NodeId(1)), MIN_ISR), None);
    assert_eq!(configs.value(&ConfigResource::default_broker(), MIN_ISR), Some(&"2".into()));
}

#[test]
fn deleted_topic_gets_leader_on_replaced_hardware() {
    let stopped = [1, 3, 2].iter().fold(cluster(), |it, id| decide(&it, on_broker_fenced, *id));
    let new_disk = RegisterBrokerRecord {
        broker_id: 1,
        log_dirs: vec![Uuid::from_u128(0x3000)],
        ..Default::default()
    };
    let since = [
        RemoveTopicRecord { topic_id: TOPIC, ..Default::default() }.into(),
        UnregisterBrokerRecord { broker_id: 2, ..Default::default() }.into(),
        new_disk.into(),
    ];
    let image = restored(&stopped, &with(&stopped, since), &[]).image;
    assert_eq!(leader(&after_return(&image, &[3, 1], on_clean_restart)), Some(1));
}

#[test]
fn producer_ids_rise_without_any_in_the_backup() {
    let next = restored(&cluster(), &cluster(), &[]).image.producer_ids.next_producer_id();
    assert_eq!(next, Some(Attempt::from_number(ATTEMPT).producer_id()));
}

#[test]
fn offsets_of_groups_survive_an_earlier_target() {
    let name = "__consumer_offsets";
    let now = with(&cluster(), topic(name, Uuid::from_u128(0x1001)));
    let now = with(&now, [setting(2, name, "cleanup.policy", "compact")]);
    let result = restored(&cluster(), &now, &[]);
    assert_eq!((result.consequences.partitions, result.consequences.topics_gone.len()), (2, 0));
    assert_eq!(
        result.image.configs.value(&ConfigResource::topic(name), "cleanup.policy"),
        Some(&"compact".into())
    );
}

#[test]
fn dangerous_changes_are_named() {
    let user = |name: &str, salt: &'static [u8]| -> MetadataRecord {
        UserScramCredentialRecord {
            name: name.into(),
            mechanism: 1,
            salt: salt.into(),
            ..Default::default()
        }
        .into()
    };
    let both = |retention: [&str; 2], password| {
        let settings = [
            setting(2, "t", "retention.ms", retention[0]),
            setting(2, "t", "retention.bytes", retention[1]),
            setting(4, "1", "plugin.user.info", password),
            setting(4, "1", "ssl.key.password", password),
        ];
        with(&cluster(), settings)
    };
    let then = with(&both(["10", "-1"], "old-one"), [user("ann", b"1"), user("bob", b"1")]);
    let now = with(&both(["20", "5"], "new-one"), [user("bob", b"2"), user("eve", b"1")]);
    let found = restored(&then, &now, &[]).consequences;
    assert_eq!(found.deleting_settings, [r#"retention.ms of TOPIC "t" from "20" to "10""#]);
    assert_eq!(found.other_settings, [r#"retention.bytes of TOPIC "t" from "5" to "-1""#]);
    assert_eq!(
        found.broker_settings,
        ["plugin.user.info", "ssl.key.password"]
            .map(|it| format!(r#"{it} of BROKER "1" from a secret to a secret"#))
    );
    let users = [found.users_back, found.passwords_changed, found.users_gone];
    assert_eq!(users, ["ann", "bob", "eve"].map(|it| vec![format!("{it:?} (SCRAM-SHA-256)")]));
    assert_eq!(found.running_brokers, NodeId::list(&[1, 2, 3]));
    assert_eq!(found.kept_by_brokers, [""; 0]);
    assert_eq!(restored(&cluster(), &now, &[]).consequences.kept_by_brokers, [r#"BROKER "1""#]);
}

#[test]
fn retention_of_a_deleted_topic_is_named() {
    let [then, last] =
        ["10", "-1"].map(|it| with(&cluster(), [setting(2, "t", "retention.ms", it)]));
    let now = with(&last, [RemoveTopicRecord { topic_id: TOPIC, ..Default::default() }.into()]);
    let margins = CounterMargins::of(Attempt::from_number(ATTEMPT));
    let last_with = |_| Some(&last);
    let restored = image::build(&then, &now, &last_with, margins, &Corrections::default());
    let found = consequences::of(&restored, &now, &last_with).deleting_settings;
    assert_eq!(found, [r#"retention.ms of TOPIC "t" from "-1" to "10""#]);
}

/// Each machine may have a different backup, made at another time.
#[test]
fn newer_backup_has_higher_id_and_other_content_another() {
    let image = cluster();
    let id = |target, end, attempt, stale: &[i32]| {
        restored_at((&image, target), (&image, end), attempt, stale).id
    };
    let ends = [16, 17, 945_251, 1_035_281, 999_999_999, 1_000_000_000, 5_000_000_001];
    for pair in ends.windows(2) {
        let (older, newer) = (pair[0], pair[1]);
        assert!(id(older, older, ATTEMPT, &[]) < id(newer, newer, ATTEMPT, &[]), "{pair:?}");
        assert!(id(12, older, ATTEMPT, &[1]) < id(12, newer, ATTEMPT, &[1]), "{pair:?}");
        assert!(id(12, newer, ATTEMPT, &[]).offset >= newer + quorate_base::RESTORE_OFFSET_MARGIN);
    }
    let first = id(12, 16, ATTEMPT, &[]);
    assert_ne!(first, id(13, 16, ATTEMPT, &[]));
    assert_ne!(first, id(12, 16, ATTEMPT, &[1]));
    assert_ne!(id(12, 16, ATTEMPT, &[2]), id(12, 16, ATTEMPT, &[1]));
    // The first attempt restored too much.
    assert!(first < id(13, 16, ATTEMPT + 1, &[]));
}

#[test]
fn migration_from_zookeeper_stays_finished() {
    let state = |it: quorate_metadata::ZkMigration| with(&cluster(), [it.to_record()]);
    let then = state(quorate_metadata::ZkMigration::DualWrite);
    let now = state(quorate_metadata::ZkMigration::Finished);
    assert!(!restored(&then, &now, &[]).image.is_migrating());
}

#[test]
fn topics_with_unclean_elections_are_named() {
    for (kind, name) in [(2, "t"), (4, "")] {
        let unclean =
            with(&cluster(), [setting(kind, name, "unclean.leader.election.enable", "true")]);
        assert_eq!(restored(&unclean, &cluster(), &[3]).consequences.unclean_topics, ["t"]);
        assert_eq!(restored(&cluster(), &unclean, &[3]).consequences.unclean_topics, [""; 0]);
    }
}

#[test]
fn restores_soon_after_a_recovery_have_rising_epochs() {
    let end = OffsetAndEpoch { offset: 16, epoch: Attempt::from_number(ATTEMPT).leader_epoch() };
    let epochs = (0..3000).step_by(2).map(|seconds| {
        let margins = CounterMargins::of(Attempt::from_number(ATTEMPT + seconds));
        snapshot_id(end, end, margins, &Corrections::default()).unwrap().epoch
    });
    assert!(epochs.is_sorted_by(|earlier, later| earlier < later));
}

/// Voters that were left out heed only such a gap.
#[test]
fn restore_soon_after_a_recovery_leaves_the_gap_of_a_recovery() {
    let end = OffsetAndEpoch { offset: 16, epoch: Attempt::from_number(ATTEMPT).leader_epoch() };
    for seconds in [0, 60, 3_600, 86_400] {
        let margins = CounterMargins::of(Attempt::from_number(ATTEMPT + seconds));
        let id = snapshot_id(end, end, margins, &Corrections::default()).unwrap();
        assert!(id.epoch - end.epoch > quorate_base::RECOVERY_EPOCH_GAP, "{seconds}: {id}");
    }
}

#[test]
fn only_the_newest_log_of_a_broker_counts() {
    let end = |offset| OffsetAndEpoch { offset, epoch: 3 };
    let restored = |logs: &[(Offset, i32)]| {
        let target = Replica::at(cluster(), end(16), QuorumFacts::default(), 1);
        let mut point = RestorePoint {
            backed_up: target.clone(),
            target,
            deleted: Deleted::default(),
            of_broker: None,
            was_dynamic: false,
            clock_fault: None,
        };
        for (offset, leader) in logs.iter().copied() {
            let change = PartitionChangeRecord {
                topic_id: TOPIC,
                partition_id: 0,
                leader,
                ..Default::default()
            };
            point.add_brokers_log(&with(&cluster(), [change.into()]), end(offset), 1);
        }
        let it = point
            .restore(CounterMargins::of(Attempt::from_number(ATTEMPT)), &Corrections::default())
            .unwrap();
        (it.id, partition(&it.image).isr, it.consequences.has_brokers_log, it.was_dynamic)
    };
    assert_eq!(restored(&[(15, 1)]), restored(&[]));
    let newest = restored(&[(20, 3), (18, 1)]);
    assert_eq!(newest, restored(&[(18, 1), (20, 3)]));
    assert_eq!(newest.1, [NodeId(3)]);
    assert!(newest.3, "kraft.version was raised after the backup");
    assert!(newest.0 > restored(&[(18, 1)]).0, "controllers must tell the two states apart");
}
