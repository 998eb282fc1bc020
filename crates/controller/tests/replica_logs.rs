//! Random failures and moves of one partition, with a model of the brokers' logs. A comparison with Kafka cannot find a fault
//! that Kafka has too.

use crate::desk::{Desk, config};
use crate::stage::{FOO, at, partition, with_partition};
use quorate_base::{NodeId, Prng, Uuid};
use quorate_controller::decide::{broker_changes, directories, isr, reassign};
use quorate_controller::explain::{
    Explanation, LogPosition, PartitionHistory, Scope, explain, reassignment_blockers,
};
use quorate_controller::reassignment::{Reassignment, without};
use quorate_controller::{Draft, Env};
use quorate_metadata::{Elections, Partition, RecoveryState};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use quorate_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    assign_replicas_to_dirs_request as assign,
};

const BROKERS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

struct Cluster {
    desk: Desk,
    min_isr: usize,
    /// The brokers that have all acknowledged records.
    complete: Vec<NodeId>,
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let (min_isr, is_unclean) = (1 + seed as usize % 3, seed % 4 == 3);
        let mut desk = at(Desk::with_elr());
        desk.apply(config(
            2,
            "foo",
            "unclean.leader.election.enable",
            Some(&is_unclean.to_string()),
        ));
        desk.apply(config(4, "", "min.insync.replicas", Some(&min_isr.to_string())));
        with_partition(&mut desk, 0, &[1, 2, 3], &[1, 2, 3]);
        Cluster { desk, min_isr, complete: BROKERS[..3].to_vec() }
    }

    fn runs(&self, broker: NodeId) -> bool {
        self.desk.image.cluster.broker(broker).is_some_and(|it| it.is_active())
    }

    fn event(&mut self, decide: fn(&mut Env<'_>, &mut Draft, NodeId), broker: NodeId) {
        self.desk.decide(|env, draft, _| decide(env, draft, broker));
    }

    fn report_isr(&mut self, members: Vec<NodeId>) {
        let now = partition(&self.desk, 0);
        let leader = now.leader().expect("only a leader reports").0;
        let state = |it: &NodeId| BrokerState { broker_id: it.0, ..Default::default() };
        let partitions = vec![PartitionData {
            leader_epoch: now.leader_epoch(),
            partition_epoch: now.partition_epoch(),
            new_isr_with_epochs: members.iter().map(state).collect(),
            ..Default::default()
        }];
        let topics = vec![TopicData { topic_id: FOO, partitions, ..Default::default() }];
        let request = AlterPartitionRequest {
            broker_id: leader,
            broker_epoch: 100 + i64::from(leader),
            topics,
            ..Default::default()
        };
        self.desk.decide(|env, draft, context| isr::alter_partition(env, draft, context, &request));
    }

    /// `None` cancels the move.
    fn move_to(&mut self, target: Option<&[NodeId]>) {
        let partitions = vec![ReassignablePartition {
            replicas: target.map(NodeId::numbers),
            ..Default::default()
        }];
        let topics =
            vec![ReassignableTopic { name: "foo".into(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        self.desk.decide(|env, draft, context| {
            reassign::alter_partition_reassignments(env, draft, context, &request)
        });
    }

    fn lose_replica(&mut self, broker: NodeId) {
        let topics = vec![assign::TopicData {
            topic_id: FOO,
            partitions: vec![Default::default()],
            ..Default::default()
        }];
        let directories =
            vec![assign::DirectoryData { id: Uuid::DIR_LOST, topics, ..Default::default() }];
        let request = AssignReplicasToDirsRequest {
            broker_id: broker.0,
            broker_epoch: 100 + i64::from(broker.0),
            directories,
            ..Default::default()
        };
        self.desk.decide(|env, draft, context| {
            directories::assign_replicas_to_dirs(env, draft, context, &request)
        });
    }

    /// A cluster with the same metadata, to try something out.
    fn copy(&self) -> Cluster {
        let mut copy = Cluster::new(0);
        copy.desk.image = self.desk.image.clone();
        copy
    }

    fn step(&mut self, prng: &mut Prng) {
        let mut brokers = BROKERS;
        brokers.sort_by_cached_key(|_| prng.next_u64());
        let (broker, now) = (brokers[0], partition(&self.desk, 0).clone());
        let follows = now.is_on(broker) && now.leader().is_some_and(|it| it != broker);
        match (prng.below(8), self.runs(broker)) {
            (0, _) => self.move_to(Some(&brokers[..=prng.below(3) as usize])),
            (1, _) => self.move_to(None),
            (2 | 3, true) => self.event(broker_changes::on_broker_fenced, broker),
            (2 | 3, false) => {
                self.complete.retain(|it| *it != broker);
                self.event(broker_changes::on_unclean_shutdown, broker);
            }
            (_, false) => self.event(broker_changes::on_broker_unfenced, broker),
            _ if now.leader() == Some(broker)
                && now.leader_recovery_state() == RecoveryState::Recovering =>
            {
                self.report_isr(vec![broker])
            }
            _ if !follows => {}
            _ if now.isr().contains(&broker) => self.report_isr(without(now.isr(), &[broker])),
            _ => {
                self.complete.push(broker);
                self.report_isr([now.isr(), &[broker]].concat());
            }
        }
    }

    /// Removed replicas delete their logs, and a producer writes if the leader lets it.
    fn update_logs(&mut self, before: &Partition) {
        let now = partition(&self.desk, 0);
        if Elections::is_unclean(before, now) {
            // The controller reports this loss. From now on, that replica's log is enough.
            self.complete.retain(|it| before.elr().contains(it) || before.isr().contains(it));
            self.complete.extend(now.isr());
        }
        self.complete.retain(|it| now.is_on(*it));
        if now.isr().len() >= self.min_isr.min(now.replicas().len()) {
            self.complete.retain(|it| now.isr().contains(it));
        }
    }
}

/// Calls `check` after each step, with the partition before it. That returns whether the step has the case of interest.
fn walk(cases_min: usize, check: impl Fn(&Cluster, &Partition) -> bool) {
    let mut cases = 0;
    for seed in 0..600 {
        let (mut cluster, mut prng) = (Cluster::new(seed), Prng::new(seed));
        for _ in 0..100 {
            let before = partition(&cluster.desk, 0).clone();
            cluster.step(&mut prng);
            cluster.update_logs(&before);
            cases += usize::from(check(&cluster, &before));
        }
    }
    assert!(cases > cases_min, "only {cases} cases");
}

#[test]
fn only_complete_logs_are_eligible() {
    walk(100, |cluster, before| {
        let now = partition(&cluster.desk, 0);
        let mut trusted = now.isr().iter().chain(now.elr());
        assert!(trusted.all(|it| cluster.complete.contains(it)), "{before:?} became {now:?}");
        let all_run = now.replicas().iter().all(|it| cluster.runs(*it));
        assert!(now.leader().is_some() || !all_run, "{now:?} stays offline");
        before.elr().iter().any(|it| !now.is_on(*it))
    });
}

#[test]
fn move_is_stuck_unless_a_replica_can_catch_up() {
    walk(100, |cluster, _| {
        let now = partition(&cluster.desk, 0);
        let copies = now.replicas().iter().any(|it| cluster.runs(*it) && !now.isr().contains(it));
        let is_idle = now.is_reassigning() && !copies;
        let blockers = reassignment_blockers(&cluster.desk.image, now);
        assert!(!is_idle || blockers.iter().any(|it| it.is_stuck()), "{now:?}");
        is_idle
    });
}

#[test]
fn lost_disk_of_the_last_in_sync_removes_no_replica() {
    walk(30, |cluster, before| {
        let now = partition(&cluster.desk, 0);
        let ([last], true) = (now.isr(), now != before) else { return false };
        let mut next = cluster.copy();
        next.lose_replica(*last);
        let after = partition(&next.desk, 0);
        assert_eq!(after.directory_on(*last), Some(Uuid::DIR_LOST));
        assert_eq!(after.replicas(), now.replicas(), "{now:?}");
        Reassignment::is_overdue(now)
    });
}

#[test]
fn lost_replica_stays_lost_when_its_report_completes_a_move() {
    walk(30, |cluster, before| {
        let now = partition(&cluster.desk, 0);
        if now == before || !Reassignment::is_overdue(now) {
            return false;
        }
        let stay = now
            .replicas()
            .iter()
            .filter(|it| !now.isr().contains(it) && !now.removing().contains(it));
        let Some(lagging) = stay.copied().next() else { return false };
        let mut next = cluster.copy();
        next.lose_replica(lagging);
        assert_eq!(partition(&next.desk, 0).directory_on(lagging), Some(Uuid::DIR_LOST), "{now:?}");
        true
    });
}

fn explained(desk: &Desk) -> Explanation {
    let mut history = PartitionHistory::new(Scope::Incomplete);
    history.begin(desk.image.clone(), LogPosition { offset: 0, epoch: 0, time_ms: 0 });
    explain(&history, &desk.config, desk.image.topics.by_id(FOO).unwrap(), 0).unwrap()
}

#[test]
fn explain_warns_if_a_start_lets_another_broker_lead() {
    walk(30, |cluster, _| {
        let now = partition(&cluster.desk, 0);
        let (None, [eligible]) = (now.leader(), now.elr()) else { return false };
        let mut next = cluster.copy();
        next.event(broker_changes::on_unclean_shutdown, *eligible);
        let Some(leader) = partition(&next.desk, 0).leader() else { return false };
        let it = explained(&cluster.desk);
        let warns =
            it.lines().iter().any(|(_, it)| it.contains(&format!("broker {leader} led last")));
        assert!(warns || it.rules.unclean_election, "{now:?}");
        warns
    });
}

#[test]
fn explain_warns_of_an_empty_disk_whenever_it_awaits_a_broker() {
    walk(100, |cluster, before| {
        let now = partition(&cluster.desk, 0);
        if now == before || now.leader().is_some() || now.replicas().len() == 1 {
            return false;
        }
        let it = explained(&cluster.desk);
        let warns = it.lines().iter().any(|(_, it)| it.contains("only with its data"));
        assert_eq!(warns, !it.comebacks.is_empty(), "{now:?}");
        warns
    });
}
