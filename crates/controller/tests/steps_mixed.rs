//! Random requests and failovers come between the steps of large decisions. When the record about a broker is written,
//! its partitions must be as after one decision.

use crate::large::{self, BROKERS, directories, heartbeat, some_event, topic_id};
use crate::world::World;
use quorate_base::{NodeId, Offset, Prng};
use quorate_controller::cluster_view::has_directory_online;
use quorate_controller::{Event, RequestId};
use quorate_metadata::{Found, Image, Partition, Position};
use quorate_protocol::messages::*;
use quorate_protocol::{ControllerRequest, MetadataRecord};
use std::collections::BTreeMap;
use std::time::Duration;

const TOPICS: i32 = 8;

struct Run {
    world: World,
    prng: Prng,
    step: usize,
    /// The state after all committed records.
    image: Image,
    committed: Offset,
    /// Requests without a response, with the number of steps that had been made when they were sent.
    open: BTreeMap<RequestId, usize>,
    steps: usize,
    /// Records about brokers that were checked.
    checked: usize,
}

impl Run {
    fn send(&mut self, request: ControllerRequest) {
        self.open.insert(self.world.send(request), self.steps);
    }

    fn some_broker(&mut self) -> i32 {
        1 + self.prng.below(BROKERS as u64) as i32
    }

    /// A request that may put a broker into an ISR, or make it a leader.
    fn some_request(&mut self) -> ControllerRequest {
        let (topic, index) = (self.prng.below(TOPICS as u64) as i32, self.prng.below(4) as i32);
        let partition =
            self.image.topics.partition(topic_id(topic), index).expect("exists").clone();
        match self.prng.below(8) {
            0 => {
                let election_type = self.prng.below(2) as i8;
                ElectLeadersRequest { election_type, topic_partitions: None, ..Default::default() }
                    .into()
            }
            1 => {
                let name = format!("new{}", self.prng.below(4)).into();
                let topic = create_topics_request::CreatableTopic {
                    name,
                    num_partitions: 2,
                    replication_factor: 2,
                    ..Default::default()
                };
                CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..Default::default() }
                    .into()
            }
            2 => {
                let first = self.some_broker();
                large::reassign(topic, index, vec![first, first % BROKERS + 1])
            }
            _ => self.grow_isr(topic, index, &partition),
        }
    }

    /// The leader reports all replicas that are unfenced and have their directory as in sync.
    fn grow_isr(
        &self,
        topic: i32,
        partition_index: i32,
        partition: &Partition,
    ) -> ControllerRequest {
        use alter_partition_request::{BrokerState, PartitionData, TopicData};
        let can_join = |id: &&NodeId| {
            let is_active = self.image.cluster.broker(**id).is_some_and(|it| it.is_active());
            is_active && partition.directory_on(**id) != Some(directories(id.0)[1])
        };
        let members =
            partition.replicas().iter().filter(|it| partition.isr().contains(it) || can_join(it));
        let new_isr_with_epochs =
            members.map(|it| BrokerState { broker_id: it.0, ..Default::default() }).collect();
        let (leader_epoch, partition_epoch) =
            (partition.leader_epoch(), partition.partition_epoch());
        let partitions = vec![PartitionData {
            partition_index,
            leader_epoch,
            partition_epoch,
            new_isr_with_epochs,
            ..Default::default()
        }];
        let topics =
            vec![TopicData { topic_id: topic_id(topic), partitions, ..Default::default() }];
        let BrokerHeartbeatRequest { broker_id, broker_epoch, .. } =
            heartbeat(&self.world, NodeId::or_minus_one(partition.leader()));
        AlterPartitionRequest { broker_id, broker_epoch, topics, ..Default::default() }.into()
    }

    fn next_step(&mut self) {
        self.commit();
        self.world.step(Event::Timeout);
        self.steps += 1;
        // A whole departure and a whole unfencing, each with up to two departures of every broker.
        let changes =
            self.world.written().iter().filter(|it| **it == "PartitionChangeRecord").count();
        assert!(
            changes <= 2 * 4 * self.step * 2 * BROKERS as usize,
            "{changes} changes in one step"
        );
    }

    fn commit(&mut self) {
        self.world.commit();
        self.committed = self.world.end;
        for (record, _) in self.world.take_records() {
            self.image.apply(&record).expect("applies");
            self.check(&record);
        }
        self.open.retain(|token, _| self.world.answers.remove(token).is_none());
        // Each of eight waiting events may need two passes, in turns with two jobs for each broker and the elections.
        let pass = self.image.topics.partition_count().div_ceil(self.step) + 1;
        let limit = 8 * 2 * pass * (2 * BROKERS as usize + 1);
        assert!(
            self.open.values().all(|since| self.steps - since <= limit),
            "a request waits too long"
        );
    }

    fn check(&mut self, record: &MetadataRecord) {
        let (id, directories) = match record {
            MetadataRecord::BrokerRegistrationChange(it) if it.fenced == 1 => (it.broker_id, None),
            MetadataRecord::BrokerRegistrationChange(it) if !it.log_dirs.is_empty() => {
                (it.broker_id, Some(&it.log_dirs))
            }
            MetadataRecord::UnregisterBroker(it) => (it.broker_id, None),
            MetadataRecord::RegisterBroker(it) if it.fenced => (it.broker_id, None),
            _ => return,
        };
        self.checked += 1;
        let broker = NodeId(id);
        for Found { partition, .. } in self.image.topics.naming(broker, Position::default()) {
            let has_failed = |online: &Vec<_>| {
                partition
                    .directory_on(broker)
                    .is_some_and(|it| !it.is_reserved() && !online.contains(&it))
            };
            if directories.is_none_or(has_failed) {
                let may_stay = partition.isr() == [broker] && !self.image.features.elr_enabled();
                assert!(
                    may_stay || !partition.isr().contains(&broker),
                    "{record:?}: {partition:?}"
                );
                assert_ne!(partition.leader(), Some(broker), "{record:?}: {partition:?}");
            }
        }
    }

    fn fail_over(&mut self) {
        self.world.step(Event::Deactivated);
        self.world.take_records();
        self.world.end = self.committed;
        self.world.step(Event::Activated { epoch: 2 });
    }
}

#[test]
fn requests_between_steps_leave_no_departed_broker_behind() {
    let mut checked = 0;
    for seed in 0..60 {
        let mut prng = Prng::new(seed);
        let image = large::image(TOPICS, seed % 3 > 0, &mut prng);
        let step = 1 + prng.below(4) as usize;
        let world = large::world(&image, step);
        let (committed, open) = (world.end, BTreeMap::new());
        let mut run = Run { world, prng, step, image, committed, open, steps: 0, checked: 0 };
        for _ in 0..600 {
            match run.prng.below(100) {
                0 => run.fail_over(),
                1 => run.world.wait(Duration::from_secs(5)),
                2..=9 => {
                    let request = some_event(&run.world, &mut run.prng);
                    run.send(request);
                }
                10..=19 => {
                    let id = run.some_broker();
                    run.send(heartbeat(&run.world, id).into());
                }
                20..=59 => {
                    let request = run.some_request();
                    run.send(request);
                }
                _ => run.next_step(),
            }
        }
        while run.world.controller.backlog().decisions > 0 {
            run.next_step();
        }
        run.commit();
        assert_eq!(run.open, BTreeMap::new(), "seed {seed}");
        for Found { partition, .. } in run.image.topics.leaderless(Position::default()) {
            let eligible =
                if partition.isr().is_empty() { partition.elr() } else { partition.isr() };
            let can_lead = |id: &NodeId| {
                run.image.cluster.broker(*id).is_some_and(|it| it.is_active())
                    && has_directory_online(&run.image, partition, *id)
            };
            assert!(!eligible.iter().any(can_lead), "seed {seed}: nobody elects for {partition:?}");
        }
        checked += run.checked;
    }
    assert!(checked > 500, "only {checked} records about brokers");
}
