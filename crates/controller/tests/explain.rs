//! Explanations of partitions, from records of Quorate's and Kafka's decisions.

use crate::desk;
use crate::desk::{Desk, config};
use crate::stage::*;
use crate::stories::{STORIES, record};
use quorate_base::{NodeId, Uuid};
use quorate_controller::ControllerConfig;
use quorate_controller::decide::{broker_changes, elections, isr, reassign};
use quorate_controller::explain::{
    Cause, Explanation, LogPosition, PartitionHistory, ReassignmentBlocker, Scope, explain,
};
use quorate_metadata::{Image, Str};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use quorate_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, ElectLeadersRequest,
};
use quorate_protocol::records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, RemoveTopicRecord,
};
use quorate_protocol::{KStr, MetadataRecord};
use std::collections::BTreeMap;

mod without_event;

/// The desk with the log of its decisions, which starts with a snapshot at offset 100.
struct Told {
    desk: Desk,
    chronicle: PartitionHistory,
    offset: i64,
}

impl Told {
    fn new(desk: Desk, scope: Scope) -> Told {
        let mut chronicle = PartitionHistory::new(scope);
        chronicle.begin(desk.image.clone(), place(100));
        Told { desk, chronicle, offset: 100 }
    }

    fn tell(&mut self, records: Vec<MetadataRecord>) {
        for record in records {
            self.chronicle.record(place(self.offset), &record).expect("it applies");
            self.offset += 1;
        }
        self.chronicle.end_batch();
    }

    fn apply(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        self.desk.apply(record.clone());
        self.tell(vec![record]);
    }

    fn event(
        &mut self,
        event: fn(&mut quorate_controller::Env<'_>, &mut quorate_controller::Draft, NodeId),
        broker: impl Into<NodeId>,
    ) {
        let broker = broker.into();
        let (_, records) = self.desk.decide(|env, draft, _| event(env, draft, broker));
        self.tell(records);
    }

    fn fence(&mut self, broker: impl Into<NodeId>) {
        let broker = broker.into();
        self.event(broker_changes::on_broker_fenced, broker);
    }

    fn unfence(&mut self, broker: impl Into<NodeId>) {
        let broker = broker.into();
        self.event(broker_changes::on_broker_unfenced, broker);
    }

    fn elect(&mut self, election_type: i8) {
        let request =
            ElectLeadersRequest { election_type, topic_partitions: None, ..Default::default() };
        let (_, records) =
            self.desk.decide(|env, draft, it| elections::elect_leaders(env, draft, it, &request));
        self.tell(records);
    }

    fn reassign(&mut self, replicas: Option<&[NodeId]>) {
        let partition = ReassignablePartition {
            replicas: replicas.map(<[NodeId]>::to_vec).as_deref().map(NodeId::numbers),
            ..Default::default()
        };
        let topic = ReassignableTopic {
            name: KStr::from("foo"),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: true,
            topics: vec![topic],
            ..Default::default()
        };
        let (response, records) = self.desk.decide(|env, draft, it| {
            reassign::alter_partition_reassignments(env, draft, it, &request)
        });
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
        self.tell(records);
    }

    /// The leader reports this ISR.
    fn report(&mut self, isr: &[NodeId]) {
        let now = partition(&self.desk, 0);
        let leader = now.leader().expect("only a leader reports");
        let state = |id: &NodeId| BrokerState { broker_id: id.0, ..Default::default() };
        let data = PartitionData {
            leader_epoch: now.leader_epoch(),
            partition_epoch: now.partition_epoch(),
            new_isr_with_epochs: isr
                .iter()
                .map(|id| BrokerState { broker_epoch: 100 + i64::from(id.0), ..state(id) })
                .collect(),
            ..Default::default()
        };
        let topic = TopicData { topic_id: FOO, partitions: vec![data], ..Default::default() };
        let request = AlterPartitionRequest {
            broker_id: leader.0,
            broker_epoch: 100 + i64::from(leader.0),
            topics: vec![topic],
            ..Default::default()
        };
        let (response, records) =
            self.desk.decide(|env, draft, it| isr::alter_partition(env, draft, it, &request));
        let error = desk::name(response.topics[0].partitions[0].error_code);
        assert!(["NONE", "NEW_LEADER_ELECTED"].contains(&error), "{response:?}");
        self.tell(records);
    }

    fn lose_directory(&mut self, broker: NodeId) {
        let lost = [directory(broker, 0)];
        let (_, records) = self.desk.decide(|env, draft, _| {
            broker_changes::on_directories_offline(env, draft, broker, &lost);
        });
        self.tell(records);
        self.apply(BrokerRegistrationChangeRecord {
            broker_id: broker.0,
            broker_epoch: 100 + i64::from(broker.0),
            log_dirs: vec![directory(broker, 1)],
            ..Default::default()
        });
    }

    fn explained(&mut self) -> Explanation {
        self.chronicle.pause();
        let image = self.chronicle.image().clone();
        let topic = image.topics.by_name("foo").expect("it exists");
        explain(&self.chronicle, &self.desk.config, topic, 0).expect("it has a partition")
    }
}

/// One minute per offset.
fn place(offset: i64) -> LogPosition {
    LogPosition { offset, epoch: 3, time_ms: offset * 60_000 }
}

fn plain() -> Desk {
    let mut desk = desk::Desk::at(30);
    desk = at(desk);
    with_partition(&mut desk, 0, &[1, 2, 3], &[1, 2, 3]);
    desk
}

fn with_elr() -> Desk {
    let mut desk = at(Desk::with_elr());
    desk.apply(config(2, "foo", "min.insync.replicas", Some("2")));
    with_partition(&mut desk, 0, &[1, 2], &[1, 2]);
    desk
}

struct Row {
    what: &'static str,
    start: fn() -> Desk,
    story: fn(&mut Told),
    summary: &'static str,
    /// Parts of `subject: text`, each in one line.
    lines: &'static [&'static str],
}

const ROWS: &[Row] = &[
    Row {
        what: "nothing happened since the snapshot",
        start: plain,
        story: |_| {},
        summary: "led by its preferred leader 1",
        lines: &[
            "leader: 1, since before 1970-01-01T01:40:00.000Z (offset 100), where the log begins",
        ],
    },
    Row {
        what: "another broker leads after a fencing",
        start: plain,
        story: |it| it.fence(1),
        summary: "led by 2: its preferred leader 1 is fenced",
        lines: &[
            "leader: 2, since 1970-01-01T01:40:00.000Z (offset 100): broker 1 was fenced",
            "not in sync: 1, since 1970-01-01T01:40:00.000Z (offset 100): broker 1 was fenced",
            "away: 1 is fenced, since 1970-01-01T01:41:00.000Z (offset 101)",
        ],
    },
    Row {
        what: "the fenced broker has returned, and catches up",
        start: plain,
        story: |it| {
            it.fence(1);
            it.unfence(1);
        },
        summary: "led by 2: its preferred leader 1 is not in sync",
        lines: &["preferred: 1 is not in sync: it leads once it has caught up"],
    },
    Row {
        what: "it caught up, and waits for the balance",
        start: plain,
        story: |it| {
            it.fence(1);
            it.unfence(1);
            it.report(&[2, 3, 1].map(NodeId));
        },
        summary: "led by 2: its preferred leader 1 is ready to take over",
        lines: &[
            "leader: 2, since 1970-01-01T01:40:00.000Z (offset 100): broker 1 was fenced",
            "in sync: 2, 3, 1 of 1, 2, 3, since 1970-01-01T01:43:00.000Z (offset 103): 1 caught up",
        ],
    },
    Row {
        what: "an election was requested",
        start: plain,
        story: |it| {
            it.fence(1);
            it.unfence(1);
            it.report(&[2, 3, 1].map(NodeId));
            it.elect(0);
        },
        summary: "led by its preferred leader 1",
        lines: &["(offset 104): the preferred leader got its leadership back"],
    },
    Row {
        what: "controlled shutdown",
        start: plain,
        story: |it| it.event(broker_changes::on_controlled_shutdown, 1),
        summary: "led by 2: its preferred leader 1 is shutting down",
        lines: &["leader: 2, since 1970-01-01T01:41:00.000Z (offset 101): broker 1 shut down"],
    },
    Row {
        what: "a failed directory",
        start: plain,
        story: |it| it.lose_directory(NodeId(1)),
        summary: "led by 2: its preferred leader 1 has lost the directory of its replica",
        lines: &[
            "leader: 2, since 1970-01-01T01:40:00.000Z (offset 100): a log directory of broker 1 failed",
            "away: 1 has lost the directory of its replica, since 1970-01-01T01:41:00.000Z (offset 101)",
        ],
    },
    Row {
        what: "the leader found a replica too slow, just before another broker was fenced",
        start: plain,
        story: |it| {
            it.report(&[1, 2].map(NodeId));
            it.fence(2);
        },
        summary: "led by its preferred leader 1",
        lines: &[
            "not in sync: 2, since 1970-01-01T01:41:00.000Z (offset 101): broker 2 was fenced",
            "not in sync: 3, since 1970-01-01T01:40:00.000Z (offset 100): 3 fell behind the leader",
        ],
    },
    Row {
        what: "offline: only the last member of the ISR brings it back",
        start: plain,
        story: |it| {
            for broker in [1, 2, 3] {
                it.fence(NodeId(broker));
            }
        },
        summary: "offline until one of these returns: broker 3",
        lines: &[
            "leader: none, since 1970-01-01T01:44:00.000Z (offset 104): broker 3 was fenced",
            "comes back: when it returns: broker 3",
            "warning: start a broker only with its data",
            "by force: unclean.leader.election.enable is false; no replica is up",
        ],
    },
    Row {
        what: "offline, while a replica is up that is not in sync",
        start: plain,
        story: |it| {
            for broker in [1, 2, 3] {
                it.fence(NodeId(broker));
            }
            it.unfence(1);
        },
        summary: "offline until one of these returns: broker 3",
        lines: &["would make 1 the leader now, and may lose acknowledged records"],
    },
    Row {
        what: "an unclean election was requested",
        start: plain,
        story: |it| {
            for broker in [1, 2, 3] {
                it.fence(NodeId(broker));
            }
            it.unfence(2);
            it.elect(1);
        },
        summary: "led by 2: its preferred leader 1 is fenced",
        lines: &["an unclean election, acknowledged records may be lost"],
    },
    Row {
        what: "offline where unclean elections are allowed",
        start: || {
            let mut desk = plain();
            desk.apply(config(2, "foo", "unclean.leader.election.enable", Some("true")));
            desk
        },
        story: |it| {
            for broker in [1, 2, 3] {
                it.fence(NodeId(broker));
            }
        },
        summary: "offline until one of these returns: broker 1 (it may lack acknowledged records) or broker 2 (it \
                  may lack acknowledged records) or broker 3",
        lines: &["by force: unclean.leader.election.enable is true"],
    },
    Row {
        what: "below the minimum, with eligible replicas",
        start: with_elr,
        story: |it| it.fence(1),
        summary: "led by 2: its preferred leader 1 is fenced; 1 in sync where 2 are needed: \
                  acks=all is refused",
        lines: &["eligible: 1 (they hold all records)"],
    },
    Row {
        what: "offline with eligible replicas: after a crash, one may lack records that the other still has",
        start: with_elr,
        story: |it| {
            it.fence(1);
            it.fence(2);
        },
        summary: "offline until one of these returns: broker 1 (if it was shut down, and has not crashed) or \
                  broker 2 (if it was shut down, and has not crashed)",
        lines: &["only if the data of 1 and 2 is lost for good", "last leader: 2"],
    },
    Row {
        what: "offline without eligible replicas: the last known leader",
        start: with_elr,
        story: |it| {
            it.fence(1);
            it.fence(2);
            it.event(broker_changes::on_unclean_shutdown, 1);
            it.event(broker_changes::on_unclean_shutdown, 2);
        },
        summary: "offline until one of these returns: broker 2 (it may lack acknowledged records)",
        lines: &["last leader: 2"],
    },
    Row {
        what: "a reassignment to an offline broker",
        start: plain,
        story: |it| it.reassign(Some(&[1, 2, 4].map(NodeId))),
        summary: "led by its preferred leader 1; being moved, waits for broker 4, which is fenced",
        lines: &[
            "moving: adds 4, removes 3, since 1970-01-01T01:40:00.000Z (offset 100): a reassignment began",
            "waits for: broker 4, which is fenced",
        ],
    },
    Row {
        what: "a reassignment that is done",
        start: plain,
        story: |it| {
            it.unfence(4);
            it.reassign(Some(&[4, 2, 3].map(NodeId)));
            it.report(&[1, 2, 3, 4].map(NodeId));
        },
        summary: "led by its preferred leader 4",
        lines: &[
            "leader: 4, since 1970-01-01T01:42:00.000Z (offset 102): a reassignment was completed",
        ],
    },
];

#[test]
fn each_partition_state_has_its_cause() {
    for row in ROWS {
        let mut told = Told::new((row.start)(), Scope::Topic(Str::from("foo")));
        (row.story)(&mut told);
        let explained = told.explained();
        assert_eq!(explained.summary(), row.summary, "{}", row.what);
        let lines = explained.lines();
        let lines: Vec<String> = lines.iter().map(|(about, it)| format!("{about}: {it}")).collect();
        for expected in row.lines {
            assert!(
                lines.iter().any(|it| it.contains(expected)),
                "{}: {expected:?} is not in {lines:#?}",
                row.what
            );
        }
    }
}

#[test]
fn reassignment_history_ends_with_reassignment() {
    let ongoing = |told: &mut Told| {
        let past = {
            told.chronicle.pause();
            told.chronicle.past(FOO, 0)
        };
        past.reassignment.map(|it| it.at.offset)
    };
    let mut told = Told::new(plain(), Scope::Reassignments);
    told.reassign(Some(&[1, 2, 4].map(NodeId)));
    assert_eq!(
        told.explained().waits,
        [ReassignmentBlocker::Broker(
            NodeId(4),
            quorate_controller::explain::ReplicaAvailability::Fenced
        )]
    );
    assert_eq!(ongoing(&mut told), Some(100));
    // Later events do not change the start of the reassignment.
    told.fence(3);
    assert_eq!(ongoing(&mut told), Some(100));
    // The target was removed permanently. The reassignment can still be cancelled, and leaves no trace.
    told.event(broker_changes::on_broker_unregistered, 4);
    told.reassign(None);
    assert_eq!((ongoing(&mut told), told.explained().waits), (None, vec![]));
    assert_eq!(partition(&told.desk, 0).replicas(), [1, 2, 3].map(NodeId));
    told.reassign(Some(&[2, 5].map(NodeId)));
    assert!(ongoing(&mut told).is_some());
    told.apply(RemoveTopicRecord { topic_id: FOO, ..Default::default() });
    assert_eq!(ongoing(&mut told), None);
    assert_eq!(told.desk.image.topics.reassigning().count(), 0);
}

/// The cause for an event of a story, by its name there.
fn expected(event: &str) -> Option<Cause> {
    let mut words = event.split(' ');
    let (name, broker) = (words.next()?, words.next().and_then(|it| it.parse().ok()));
    Some(match (name, broker) {
        ("fenced", Some(broker)) => Cause::Fenced(broker),
        ("unfenced", Some(broker)) => Cause::Returned(broker),
        ("shutdown", Some(broker)) => Cause::ShutDown(broker),
        ("unregistered", Some(broker)) => Cause::Unregistered(broker),
        ("clean" | "unclean", Some(broker)) => Cause::Restarted(broker),
        ("offline", Some(broker)) => Cause::DirectoryFailed(broker),
        ("balance", _) => Cause::Preferred,
        ("uncleanElections", _) => Cause::Elected,
        _ => return None,
    })
}

/// Each story contains the event that Kafka's controller got. The log alone must lead to the same cause.
#[test]
fn causes_match_kafkas_events() {
    let mut agreed: BTreeMap<String, u32> = BTreeMap::new();
    for (name, text) in STORIES {
        let mut event = None;
        let mut log: Vec<(MetadataRecord, Option<Cause>)> = Vec::new();
        for line in text.lines() {
            match line.split_once(' ') {
                Some(("R", _)) => log.push((record(line), event.clone())),
                Some(("F", what)) => event = expected(what),
                Some(("A", _)) => {}
                _ => event = None,
            }
        }
        let topics: Vec<Str> = log
            .iter()
            .filter_map(|(it, _)| match it {
                MetadataRecord::Topic(it) => Some(Str::from(&it.name)),
                _ => None,
            })
            .collect();
        for topic in topics {
            let mut chronicle = PartitionHistory::new(Scope::Topic(topic.clone()));
            let mut due: Vec<(i64, (Uuid, i32), Cause)> = Vec::new();
            for (offset, (record, cause)) in log.iter().enumerate() {
                let offset = offset as i64;
                chronicle.record(place(offset), record).expect("Kafka's record applies");
                if let (MetadataRecord::PartitionChange(it), Some(cause)) = (record, cause) {
                    due.push((offset, (it.topic_id, it.partition_id), cause.clone()));
                    continue;
                }
                // The cause of a partition change may be in a later record, so it is checked afterwards.
                if matches!(record, MetadataRecord::PartitionChange(_)) {
                    continue;
                }
                for (at, (id, index), cause) in due.drain(..) {
                    let past = chronicle.past(id, index);
                    let told = [past.leader, past.isr].into_iter().flatten();
                    for event in told.filter(|it| it.at.offset == at) {
                        // The balance also finds leaders for partitions without one.
                        let same = event.cause == cause
                            || (&event.cause, &cause) == (&Cause::Elected, &Cause::Preferred);
                        let found = &event.cause;
                        assert!(same, "{name}: {topic}-{index} at {at}: {found:?}, not {cause:?}");
                        let kind = format!("{cause:?}");
                        let kind = kind.split('(').next().unwrap_or_default().to_owned();
                        *agreed.entry(kind).or_default() += 1;
                    }
                }
            }
        }
    }
    for kind in ["Fenced", "Returned", "ShutDown", "Unregistered", "Restarted"] {
        assert!(agreed.get(kind).is_some_and(|it| *it > 5), "{kind} in {agreed:?}");
    }
}

#[test]
fn unfencing_is_not_blamed_for_the_next_brokers_departure() {
    let mut told = Told::new(plain(), Scope::Topic(Str::from("foo")));
    let topic_id = told.desk.image.topics.by_name("foo").expect("it exists").id;
    let change = PartitionChangeRecord { topic_id, partition_id: 0, ..Default::default() };
    told.apply(PartitionChangeRecord { leader: -1, ..change.clone() });
    told.apply(BrokerRegistrationChangeRecord {
        broker_id: 4,
        broker_epoch: told.desk.image.cluster.broker(NodeId(4)).expect("it is registered").epoch,
        fenced: -1,
        ..Default::default()
    });
    told.apply(PartitionChangeRecord { isr: Some(vec![1, 3]), ..change });
    told.fence(2);
    assert_eq!(
        told.chronicle.past(topic_id, 0).left_isr[&NodeId(2)].cause,
        Cause::Fenced(NodeId(2))
    );
}

#[test]
fn missing_partition_has_no_explanation() {
    let mut told = Told::new(plain(), Scope::Topic(Str::from("foo")));
    told.chronicle.pause();
    let image: Image = told.chronicle.image().clone();
    let topic = image.topics.by_name("foo").expect("it exists");
    assert!(explain(&told.chronicle, &ControllerConfig::default(), topic, 7).is_none());
}

#[test]
fn recovery_explains_only_what_it_changes() {
    let mut told = Told::new(plain(), Scope::Topic("foo".into()));
    told.fence(1);
    let whole = told.desk.image.to_records().find_map(|(record, _)| match record {
        MetadataRecord::Partition(it) => Some(it),
        _ => None,
    });
    let mut whole = whole.expect("it has a partition");
    let topic = whole.topic_id;
    whole.isr.retain(|id| *id != 3);
    told.apply(MetadataRecord::Partition(whole));
    let past = told.chronicle.past(topic, 0);
    let causes = [past.leader, past.isr].map(|it| it.expect("it is known").cause.to_string());
    assert_eq!(causes, ["broker 1 was fenced", "the quorum was recovered"]);
}

fn without_leader(desk: Desk, isr: Vec<i32>, last_known_elr: Option<Vec<i32>>) -> String {
    let mut told = Told::new(desk, Scope::Topic("foo".into()));
    let topic_id = told.desk.image.topics.by_name("foo").expect("it exists").id;
    let change = PartitionChangeRecord { topic_id, partition_id: 0, ..Default::default() };
    told.apply(PartitionChangeRecord { leader: -1, isr: Some(isr), last_known_elr, ..change });
    told.chronicle.pause();
    let topic = told.chronicle.image().topics.by_name("foo").expect("it exists");
    let explained = explain(&told.chronicle, &ControllerConfig::default(), topic, 0);
    format!("{:?}", explained.expect("it exists").lines())
}

#[test]
fn running_replica_that_does_not_lead_may_be_empty() {
    for (desk, isr, last) in [(plain(), vec![2], None), (with_elr(), vec![], Some(vec![2]))] {
        let text = without_leader(desk, isr, last);
        assert!(
            text.contains("broker 2 may have a new disk") && !text.contains("no single"),
            "{text}"
        );
    }
}

#[test]
fn partition_without_eligible_replicas_warns_of_a_forced_election() {
    let text = without_leader(with_elr(), vec![], None);
    assert!(text.contains("no replica is known to be complete"), "{text}");
}
