//! Random failures and moves of one partition, with a model of the brokers' logs. A comparison with Kafka cannot find a fault
//! that Kafka has too.

use crate::desk::{Desk, config};
use crate::stage::{FOO, at, partition, with_partition};
use quorate_base::{NodeId, Prng};
use quorate_controller::decide::{broker_changes, isr, reassign};
use quorate_controller::reassignment::without;
use quorate_controller::{Draft, Env};
use quorate_metadata::RecoveryState;
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use quorate_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionRequest};

const BROKERS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

struct Cluster {
    desk: Desk,
    min_isr: usize,
    /// The brokers that have all acknowledged records.
    complete: Vec<NodeId>,
}

impl Cluster {
    fn new(min_isr: usize) -> Cluster {
        let mut desk = at(Desk::with_elr());
        desk.apply(config(4, "", "min.insync.replicas", Some(&min_isr.to_string())));
        with_partition(&mut desk, 0, &[1, 2, 3], &[1, 2, 3]);
        Cluster { desk, min_isr, complete: BROKERS[..3].to_vec() }
    }

    fn runs(&self, broker: NodeId) -> bool {
        self.desk.image.cluster.broker(broker).is_some_and(|it| it.is_active())
    }

    fn event(&mut self, decide: fn(&mut Env<'_>, &mut Draft, NodeId), broker: NodeId) {
        self.desk.decide(|env, draft, _| decide(env, draft, broker));
        let now = partition(&self.desk, 0);
        if let (Some(leader), RecoveryState::Recovering) =
            (now.leader(), now.leader_recovery_state())
        {
            // An election that admits a loss. The leader's log is the truth from now on.
            self.complete = vec![leader];
            self.report_isr(vec![leader]);
        }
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
            _ if !follows => {}
            _ if now.isr().contains(&broker) => self.report_isr(without(now.isr(), &[broker])),
            _ => {
                self.complete.push(broker);
                self.report_isr([now.isr(), &[broker]].concat());
            }
        }
    }

    /// Removed replicas delete their logs, and a producer writes if the leader lets it.
    fn update_logs(&mut self) {
        let now = partition(&self.desk, 0);
        self.complete.retain(|it| now.is_on(*it));
        if now.isr().len() >= self.min_isr.min(now.replicas().len()) {
            self.complete.retain(|it| now.isr().contains(it));
        }
    }
}

#[test]
fn only_complete_logs_are_eligible() {
    let mut removals_with_elr = 0;
    for seed in 0..600 {
        let (mut cluster, mut prng) = (Cluster::new(1 + seed as usize % 3), Prng::new(seed));
        for _ in 0..100 {
            let before = partition(&cluster.desk, 0).clone();
            cluster.step(&mut prng);
            cluster.update_logs();
            let now = partition(&cluster.desk, 0);
            let mut trusted = now.isr().iter().chain(now.elr());
            assert!(
                trusted.all(|it| cluster.complete.contains(it)),
                "seed {seed}: {before:?} became {now:?}"
            );
            let all_run = now.replicas().iter().all(|it| cluster.runs(*it));
            assert!(now.leader().is_some() || !all_run, "seed {seed}: {now:?} stays offline");
            removals_with_elr += usize::from(before.elr().iter().any(|it| !now.is_on(*it)));
        }
    }
    assert!(removals_with_elr > 100, "{removals_with_elr}");
}
