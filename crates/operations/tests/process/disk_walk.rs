//! Random histories of a broker whose disk is being removed. The test knows where the records really are. The balancer sees only
//! what Kafka shows: a failed disk lists nothing, and a silent broker leaves its last list.

use crate::driver::{Driver, call, partition};
use crate::{MINUTE, cluster_to_drain};
use quorate_balancer::Request;
use quorate_base::{NodeId, Prng};
use quorate_operations::{
    Call, ClientRequest, ClientResponse, KafkaRequest, ObservedPartition, Settings, TaskId,
    TaskStatus, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};

const BROKER: NodeId = NodeId(3);
const DISKS: [&str; 3] = ["/a", "/b", "/c"];
const REMOVED: &str = DISKS[0];

#[derive(Clone, Copy, Debug)]
enum Change {
    NewPartitionOn(&'static str),
    OtherToolCopies(u32, &'static str),
    CopiesEnd,
    OtherToolMovesAway(u32),
    MovesEnd,
    DiskFails(&'static str),
    DisksAreRepaired,
    BrokerHangs,
    BrokerStops,
    BrokerWorks,
    BalancerRestarts,
    OperatorRepeats,
    /// Without a new plan, a failed task stays the response.
    OperatorPlansAgain,
}

impl Change {
    fn random(prng: &mut Prng) -> Change {
        let disk = DISKS[usize::try_from(prng.below(3)).unwrap()];
        let number = u32::try_from(prng.below(2)).unwrap();
        match prng.below(17) {
            0 | 1 => Change::NewPartitionOn(disk),
            2 => Change::OtherToolCopies(number, disk),
            3..=5 => Change::CopiesEnd,
            6 => Change::OtherToolMovesAway(number),
            7 => Change::MovesEnd,
            8 => Change::DiskFails(disk),
            9 => Change::DisksAreRepaired,
            10 => Change::BrokerHangs,
            11 => Change::BrokerStops,
            12 => Change::BrokerWorks,
            13 => Change::BalancerRestarts,
            14 => Change::OperatorPlansAgain,
            _ => Change::OperatorRepeats,
        }
    }
}

fn removal() -> Call {
    call(Request::RemoveDisks(vec![(BROKER, REMOVED.to_owned())]))
}

struct World {
    driver: Driver,
    /// Where the broker has its replicas.
    stored: BTreeMap<TopicPartition, &'static str>,
    /// Where it is copying them.
    arriving: BTreeMap<TopicPartition, &'static str>,
    failed: BTreeSet<&'static str>,
    /// The task that the operator waits for.
    awaited: Option<TaskId>,
    /// Whether the operator has learned since the last request that the disk is empty.
    is_told: bool,
    history: Vec<Change>,
}

impl World {
    fn new() -> World {
        let mut driver = cluster_to_drain();
        driver.plan.clear();
        driver.holds_moves = true;
        let stored = [(partition(0), REMOVED), (partition(1), DISKS[1])].into();
        let (arriving, failed, history) = Default::default();
        let mut world =
            World { driver, stored, arriving, failed, awaited: None, is_told: false, history };
        world.list_disks();
        world
    }

    fn is_running(&self) -> bool {
        self.driver.cluster.brokers[&BROKER].is_alive
    }

    fn apply(&mut self, change: Change) {
        self.history.push(change);
        let is_running = self.is_running();
        match change {
            Change::NewPartitionOn(disk) if is_running && !self.failed.contains(disk) => {
                let partitions = &mut self.driver.cluster.partitions;
                let name = partition(u32::try_from(partitions.len()).unwrap());
                let (replicas, in_sync, leader) = (vec![BROKER], vec![BROKER], Some(BROKER));
                let new = ObservedPartition { replicas, in_sync, leader, ..Default::default() };
                partitions.insert(name.clone(), new);
                self.stored.insert(name, disk);
            }
            Change::OtherToolCopies(number, disk) => self.copy(partition(number), disk),
            Change::CopiesEnd if is_running => self.stored.append(&mut self.arriving),
            Change::OtherToolMovesAway(number) => {
                let it = self.driver.cluster.partitions.get_mut(&partition(number)).unwrap();
                it.target = Some(vec![it.replicas[0]]);
            }
            Change::MovesEnd => {
                self.driver.end_moves();
                let partitions = &self.driver.cluster.partitions;
                for places in [&mut self.stored, &mut self.arriving] {
                    places.retain(|name, _| partitions[name].replicas.contains(&BROKER));
                }
            }
            Change::DiskFails(disk) => {
                self.failed.insert(disk);
                self.arriving.retain(|name, to| *to != disk && self.stored[name] != disk);
            }
            Change::DisksAreRepaired => self.failed.clear(),
            Change::BrokerHangs => self.set_broker(is_running, false),
            Change::BrokerStops => self.set_broker(false, false),
            Change::BrokerWorks => self.set_broker(true, true),
            Change::BalancerRestarts => self.driver.restart(Settings::default()),
            Change::OperatorRepeats => self.request_removal(),
            Change::OperatorPlansAgain => {
                self.driver.request(ClientRequest::Propose(removal()));
                self.request_removal();
            }
            Change::NewPartitionOn(_) | Change::CopiesEnd => {}
        }
        self.list_disks();
        self.driver.pass(MINUTE);
        for request in std::mem::take(&mut self.driver.sent) {
            if let KafkaRequest::MoveDirectory(name, _, to) = request {
                self.copy(name, DISKS.into_iter().find(|it| *it == to).unwrap());
            }
        }
        self.list_disks();
        if let Some(task) = self.awaited {
            let status = self.driver.status(task).status;
            self.tell_operator(task, status);
        }
    }

    fn set_broker(&mut self, is_running: bool, lists_disks: bool) {
        self.driver.cluster.brokers.get_mut(&BROKER).unwrap().is_alive = is_running;
        self.driver.paused = (!lists_disks).then_some(BROKER).into_iter().collect();
    }

    fn copy(&mut self, name: TopicPartition, to: &'static str) {
        let works = |disk| self.is_running() && !self.failed.contains(disk);
        match self.stored.get(&name) {
            Some(from) if *from == to && works(to) => _ = self.arriving.remove(&name),
            Some(from) if works(from) && works(to) => _ = self.arriving.insert(name, to),
            _ => {}
        }
    }

    fn list_disks(&mut self) {
        if self.driver.paused.contains(&BROKER) {
            return;
        }
        let cluster = &mut self.driver.cluster;
        let listed = |disk: Option<&&str>| {
            let working = disk.filter(|it| !self.failed.contains(**it));
            BTreeMap::from_iter(working.map(|it| (BROKER, (*it).to_owned())))
        };
        for (name, it) in &mut cluster.partitions {
            it.directories = listed(self.stored.get(name));
            it.next_directories = listed(self.arriving.get(name));
        }
        let (failed, working): (Vec<_>, Vec<_>) =
            DISKS.map(str::to_owned).into_iter().partition(|it| self.failed.contains(it.as_str()));
        cluster.disks.insert(BROKER, working);
        cluster.failed_disks =
            (!failed.is_empty()).then_some((BROKER, failed)).into_iter().collect();
    }

    fn request_removal(&mut self) {
        self.is_told = false;
        if let Ok(ClientResponse::Task(task)) = self.driver.respond(ClientRequest::Run(removal())) {
            self.tell_operator(task.id, task.status);
        }
    }

    fn tell_operator(&mut self, task: TaskId, status: TaskStatus) {
        self.awaited = (status == TaskStatus::Executing).then_some(task);
        self.is_told = status == TaskStatus::Completed;
        let left = self.stored.iter().chain(&self.arriving).find(|(_, it)| **it == REMOVED);
        assert!(!self.is_told || left.is_none(), "completed with {left:?}: {:?}", self.history);
    }
}

#[test]
fn disk_is_empty_whenever_its_removal_is_called_completed() {
    for seed in 0..150 {
        let (mut world, mut prng) = (World::new(), Prng::new(seed));
        world.apply(Change::OperatorRepeats);
        (0..12).for_each(|_| world.apply(Change::random(&mut prng)));
        // After a repair, the removal works.
        for change in [Change::DisksAreRepaired, Change::BrokerWorks, Change::MovesEnd] {
            world.apply(change);
        }
        world.apply(Change::OperatorPlansAgain);
        for _ in 0..20 {
            if world.awaited.is_some() {
                world.apply(Change::CopiesEnd);
            }
        }
        assert!(world.is_told, "the removal does not complete: {:?}", world.history);
    }
}
