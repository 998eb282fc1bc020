//! Random crashes and lost disks of three combined nodes, with an operator who does what their messages and the guide say. The controller,
//! the check of the disks and the choice of `quorate elect` are real. The brokers and their logs are a model.
//!
//! No leader may lack an acknowledged record that any disk still has, and in the end all partitions must have a leader.

mod cluster;

use super::{ACCEPT_LOSS, ELECTIONS, LOST_PARTITIONS};
use cluster::{BROKERS, Cluster, State, TOPICS};
use quorate_base::{NodeId, Prng};
use quorate_verify::{Leaderless, Obstacle};
use std::fs;

const SEEDS_IN_CI: u64 = 300;
const STEPS: usize = 120;
/// Each round of the repair lets the operator follow each message once.
const ROUNDS_MAX: usize = 12;

/// How often the operator has used each way out.
#[derive(Default, Debug)]
struct Counts {
    elections: usize,
    new_orders: usize,
    consents: usize,
    copies: usize,
}

impl Cluster {
    /// The topics in a node's list for an election.
    fn listed(&self, id: NodeId) -> Vec<usize> {
        let list = fs::read_to_string(self.home(id).join(ELECTIONS)).unwrap_or_default();
        (0..TOPICS.len()).filter(|it| list.contains(&format!("\"t{it}\""))).collect()
    }

    fn follow_advice(&mut self, id: NodeId, counts: &mut Counts) {
        let Some(message) = self.broker(id).message.clone() else { return };
        if message.contains("quorate elect") {
            self.listed(id).into_iter().for_each(|topic| self.elect(topic, counts));
        }
        let list = fs::read_to_string(self.home(id).join(LOST_PARTITIONS)).unwrap_or_default();
        let is_gone = |line: &&str| {
            let topic = line[1..2].parse().unwrap();
            BROKERS.iter().all(|id| self.log(*id, topic).is_none())
        };
        let lines = Vec::from_iter(list.lines().filter(is_gone));
        if !lines.is_empty() || message.contains("only replica") {
            counts.consents += 1;
            fs::write(self.home(id).join(ACCEPT_LOSS), lines.join("\n")).unwrap();
        }
    }

    /// `quorate elect`, with the brokers that have really lost this replica.
    fn elect(&mut self, topic: usize, counts: &mut Counts) {
        let now = self.partition(topic);
        if now.leader().is_some() {
            return;
        }
        let replicas = || now.replicas().iter().copied();
        let responds = |id: &NodeId| self.broker(*id).state == State::Running;
        let partition = Leaderless {
            replicas: replicas().collect(),
            isr: now.isr().to_vec(),
            elr: now.elr().to_vec(),
            last_known_elr: now.last_known_elr().to_vec(),
            running: replicas().filter(|id| self.broker(*id).state != State::Fenced).collect(),
            ends: replicas()
                .filter(responds)
                .filter_map(|id| Some((id, self.end(id, topic)?)))
                .collect(),
            offline: replicas().filter(|id| !self.has_reported(*id, topic)).collect(),
            ..Default::default()
        };
        let lost = Vec::from_iter(replicas().filter(|id| self.log(*id, topic).is_none()));
        match partition.election(&lost) {
            Ok(election) => {
                counts.elections += 1;
                counts.new_orders += usize::from(election.order.is_some());
                self.reorder(topic, election.order.as_deref().unwrap_or(now.replicas()));
                self.hold_election(topic, !election.is_clean);
                assert_eq!(self.partition(topic).leader(), Some(election.leader), "{self}");
                self.reorder(topic, now.replicas());
            }
            Err(
                Obstacle::NotCompared(_)
                | Obstacle::Awaited(_)
                | Obstacle::NoReplica
                | Obstacle::Preferred(_)
                | Obstacle::Offline(_),
            ) => {}
            Err(other) => panic!("{other:?}\n{self}"),
        }
    }

    /// What the guide says if nodes wait for each other.
    fn copy_folders(&mut self, counts: &mut Counts) {
        let lists = BROKERS.map(|id| (id, self.listed(id)));
        BROKERS.into_iter().for_each(|id| self.stop(id, true));
        for (id, topics) in lists {
            for topic in topics {
                let best = BROKERS.into_iter().max_by_key(|id| self.end(*id, topic));
                if let Some(log) = best.and_then(|id| self.log(id, topic)).cloned() {
                    counts.copies += 1;
                    self.create_replica(id, topic, log);
                }
            }
            self.restart_node(id);
        }
    }

    fn is_healthy(&self) -> bool {
        (0..TOPICS.len()).all(|it| self.partition(it).isr().len() == TOPICS[it].len())
            && BROKERS.iter().all(|id| self.broker(*id).state == State::Running)
    }

    fn step(&mut self, prng: &mut Prng, counts: &mut Counts) {
        let id = BROKERS[prng.below(3) as usize];
        let topic = prng.below(TOPICS.len() as u64) as usize;
        match prng.below(20) {
            0..=1 => self.stop(id, prng.chance(1, 2)),
            2..=3 => self.fence(id),
            4 => self.lose_disk(id, prng.below(2) as usize),
            5..=8 => self.try_start(id),
            9 => self.report_directories(id),
            10..=12 => self.write(topic),
            13..=16 => self.replicate(id, topic, prng.chance(3, 4)),
            17 => self.hold_election(topic, false),
            _ => self.follow_advice(id, counts),
        }
    }

    fn repair(&mut self, counts: &mut Counts) {
        for round in 0..ROUNDS_MAX {
            if self.is_healthy() {
                return;
            }
            BROKERS.into_iter().for_each(|id| self.fence(id));
            for id in BROKERS {
                self.try_start(id);
                self.report_directories(id);
                self.follow_advice(id, counts);
                for topic in 0..TOPICS.len() {
                    self.hold_election(topic, false);
                    self.replicate(id, topic, true);
                }
            }
            if round % 4 == 3
                && BROKERS.iter().filter(|id| self.broker(**id).message.is_some()).count() > 1
            {
                self.copy_folders(counts);
            }
        }
        panic!("the advice does not repair the cluster\n{self}");
    }
}

#[test]
fn advice_after_lost_disks_keeps_all_records_that_are_left() {
    let seeds = std::env::var("QUORATE_DISK_SEEDS").map_or(SEEDS_IN_CI, |it| it.parse().unwrap());
    let mut counts = Counts::default();
    for seed in 0..seeds {
        let (mut cluster, mut prng) = (Cluster::new(seed), Prng::new(seed));
        (0..STEPS).for_each(|_| cluster.step(&mut prng, &mut counts));
        cluster.repair(&mut counts);
    }
    let Counts { elections, new_orders, consents, copies } = counts;
    assert!([elections, new_orders, consents, copies].iter().all(|it| *it > 0), "{counts:?}");
}
