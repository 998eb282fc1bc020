//! Compares partition changes with Kafka's: each line of the fixture is a random partition and a random change, which
//! Kafka 4.4.0's own class got (4.3.0's agrees), and the record that it built. Directory ids are written by their low
//! 64 bits; `-` is "not set", `.` an empty list.

use quorate_base::{NodeId, Uuid};
use quorate_controller::partition_change::{
    Election, PartitionChange, PartitionContext, drop_removed_from_elr,
};
use quorate_controller::reassignment::Reassignment;
use quorate_metadata::{Partition, PartitionState, RecoveryState};
use quorate_protocol::features::{MetadataVersion, record_version};
use quorate_protocol::records::PartitionChangeRecord;
use std::collections::BTreeMap;

struct Line<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Line<'a> {
    fn parse(text: &'a str) -> Line<'a> {
        Line(text.split(' ').filter_map(|it| it.split_once('=')).collect())
    }

    fn number(&self, key: &str) -> i64 {
        self.0[key].parse().unwrap_or_else(|_| panic!("{key} is a number"))
    }

    fn ids(&self, key: &str) -> Option<Vec<NodeId>> {
        match self.0[key] {
            "-" => None,
            "." => Some(Vec::new()),
            list => Some(list.split(',').map(|it| it.parse().expect("an id")).collect()),
        }
    }

    fn directories(&self, key: &str) -> Option<Vec<Uuid>> {
        match self.0[key] {
            "-" => None,
            list => Some(list.split(',').map(directory).collect()),
        }
    }
}

fn directory(text: &str) -> Uuid {
    Uuid::from_u128(text.parse().expect("a directory id"))
}

fn partition(line: &Line<'_>) -> Partition {
    let list = |key| line.ids(key).expect("always given");
    Partition::new(PartitionState {
        replicas: list("replicas"),
        directories: line.directories("dirs").expect("always given"),
        isr: list("isr"),
        removing: list("removing"),
        adding: list("adding"),
        elr: list("elr"),
        last_known_elr: list("last"),
        leader: Some(NodeId(line.number("leader") as i32)).filter(|it| *it >= NodeId(0)),
        recovery: RecoveryState::from_i8(line.number("recovery") as i8).expect("0 or 1"),
        leader_epoch: 3,
        partition_epoch: 5,
        ..PartitionState::default()
    })
    .expect("Kafka took it")
}

fn build(line: &Line<'_>) -> Option<PartitionChangeRecord> {
    let partition = partition(line);
    let live = line.ids("live").expect("always given");
    let around = PartitionContext {
        metadata_version: version(line),
        elr_enabled: line.number("elrOn") == 1,
        is_migrating: false,
        min_isr: line.number("min") as usize,
        may_lead: &|broker| live.contains(&broker),
        default_directory: &|broker| Uuid::from_u128(300 + broker.0 as u128),
    };
    let mut change = PartitionChange::new(&partition, Uuid::from_u128(1000), 0, &around).election(
        match line.0["election"] {
            "P" => Election::Preferred,
            "O" => Election::Online,
            "U" => Election::Unclean,
            other => panic!("election {other}"),
        },
    );
    if let Some(isr) = line.ids("toIsr") {
        change = change.isr(isr);
    }
    if let Some(replicas) = line.ids("toReplicas") {
        change = change.replicas(replicas);
    }
    if let Some(removing) = line.ids("toRemoving") {
        change = change.removing(removing);
    }
    if let Some(adding) = line.ids("toAdding") {
        change = change.adding(adding);
    }
    if line.number("unclean") >= 0 {
        change = change.unclean_shutdown(NodeId(line.number("unclean") as i32));
    }
    if let Some(recovery) = RecoveryState::from_i8(line.number("toRecovery") as i8) {
        change = change.recovery(recovery);
    }
    if let Some((broker, to)) = line.0["dir"].split_once('=') {
        change = change.directory(broker.parse().expect("a broker"), directory(to));
    }
    change.build()
}

/// All added replicas must be in sync. Kept ones need not be, unless the partition ends with fewer replicas.
#[test]
fn reassignment_ends_when_replicas_are_in_sync() {
    // (replicas, removing, adding, ISR) -> (replicas, ISR) at the end
    type Row = (
        &'static [i32],
        &'static [i32],
        &'static [i32],
        &'static [i32],
        Option<(&'static [i32], &'static [i32])>,
    );
    #[rustfmt::skip]
    let rows: &[Row] = &[
        (&[1, 2, 3], &[], &[], &[1, 2, 3], None),
        (&[3, 4, 5, 0, 1, 2], &[0, 1, 2], &[3, 4, 5], &[0, 1, 2, 3, 4, 5], Some((&[3, 4, 5], &[3, 4, 5]))),
        (&[3, 4, 5, 0, 1, 2], &[0, 1, 2], &[3, 4, 5], &[0, 1, 2, 3, 4], None),
        (&[0, 1, 3, 2], &[2], &[3], &[0, 1, 2, 3], Some((&[0, 1, 3], &[0, 1, 3]))),
        (&[0, 1, 3, 2], &[2], &[3], &[2, 3], Some((&[0, 1, 3], &[3]))),
        (&[0, 1, 3, 2], &[2], &[3], &[0, 1, 2], None),
        (&[0, 1, 2, 3], &[], &[2, 3], &[2, 3], Some((&[0, 1, 2, 3], &[2, 3]))),
        (&[0, 1, 2, 3], &[], &[2, 3], &[0, 1, 2], None),
        (&[2, 3, 0, 1], &[0, 1], &[3], &[0, 2, 3], Some((&[2, 3], &[2, 3]))),
        (&[2, 3, 0, 1], &[0, 1], &[3], &[0, 1, 3], None),
        (&[2, 3, 0, 1], &[0, 1], &[3], &[0, 1, 2], None),
        (&[0, 1], &[1], &[], &[1], None),
    ];
    for (replicas, removing, adding, isr, expected) in rows {
        let reassignment = Reassignment {
            replicas: NodeId::list(replicas),
            removing: NodeId::list(removing),
            adding: NodeId::list(adding),
        };
        let done = reassignment.complete(&NodeId::list(isr)).map(|it| (it.replicas, it.isr));
        let expected = expected.map(|(replicas, isr)| (NodeId::list(replicas), NodeId::list(isr)));
        assert_eq!(done, expected, "{reassignment:?} with {isr:?}");
    }
}

fn version(line: &Line<'_>) -> MetadataVersion {
    MetadataVersion::from_level(line.number("mv") as i16).expect("a known level")
}

fn list<T: ToString>(list: &Option<Vec<T>>) -> String {
    match list {
        None => "-".to_owned(),
        Some(list) if list.is_empty() => ".".to_owned(),
        Some(list) => list.iter().map(T::to_string).collect::<Vec<_>>().join(","),
    }
}

/// Kafka's answer with the one intended difference: removed replicas leave the ELR.
fn corrected(question: &Line<'_>, answer: &str) -> String {
    if answer == "none" {
        return answer.to_owned();
    }
    let numbers = |key| Line::parse(answer).ids(key).as_deref().map(NodeId::numbers);
    let mut change = PartitionChangeRecord {
        replicas: numbers("replicas"),
        eligible_leader_replicas: numbers("elr"),
        ..Default::default()
    };
    drop_removed_from_elr(&partition(question), &mut change);
    let field = |elr| format!(" elr={} ", list(&elr));
    answer.replace(&field(numbers("elr")), &field(change.eligible_leader_replicas))
}

fn show(record: Option<PartitionChangeRecord>, version: MetadataVersion) -> String {
    let Some(record) = record else { return "none".to_owned() };
    let directories = record.directories.as_ref();
    let directories = directories.map(|it| it.iter().map(|id| id.as_u128()).collect());
    format!(
        "v{} isr={} leader={} replicas={} removing={} adding={} recovery={} elr={} last={} dirs={}",
        record_version(&record.clone().into(), version),
        list(&record.isr),
        record.leader,
        list(&record.replicas),
        list(&record.removing_replicas),
        list(&record.adding_replicas),
        record.leader_recovery_state,
        list(&record.eligible_leader_replicas),
        list(&record.last_known_elr),
        list(&directories),
    )
}

#[test]
fn every_partition_change_equals_kafkas() {
    let path = std::env::var("PARTITION_CHANGES");
    let given = path.map(|it| std::fs::read_to_string(it).expect("the file named"));
    let lines = given.unwrap_or_else(|_| include_str!("fixtures/partition_changes.txt").to_owned());
    let mut wrong = Vec::new();
    let mut count = 0;
    for text in lines.lines() {
        let (question, expected) = text.split_once(" => ").expect("a question and an answer");
        let line = Line::parse(question);
        let got = show(build(&line), version(&line));
        count += 1;
        if got != corrected(&line, expected) {
            wrong.push(format!("{question}\n  kafka: {expected}\n  here:  {got}"));
        }
    }
    assert!(count >= 1000, "only {count} lines");
    let shown = wrong.iter().take(10).cloned().collect::<Vec<_>>().join("\n");
    assert!(wrong.is_empty(), "{} of {count} differ:\n{shown}", wrong.len());
}

#[test]
fn removed_replica_is_not_eligible_when_it_returns() {
    let line = "replicas=12,13 dirs=312,313 isr=. removing=. adding=. elr=11,12 last=12 leader=-1 recovery=0";
    let partition = partition(&Line::parse(line));
    assert_eq!(partition.eligible(), [NodeId(12)]);
    assert!(!partition.to_state().remove_stale(&[NodeId(12)]), "broker 11 has no copy");
    let around = PartitionContext {
        metadata_version: MetadataVersion::IBP_4_3_IV0,
        elr_enabled: true,
        is_migrating: false,
        min_isr: 2,
        may_lead: &|broker| broker == NodeId(11),
        default_directory: &|_| Uuid::from_u128(311),
    };
    let change = PartitionChange::new(&partition, Uuid::from_u128(1000), 0, &around);
    let record =
        change.replicas(NodeId::list(&[11, 12, 13])).adding(vec![NodeId(11)]).build().unwrap();
    assert_eq!((record.eligible_leader_replicas, record.isr), (Some(vec![12]), None));
}
