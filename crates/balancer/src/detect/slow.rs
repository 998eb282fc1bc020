//! Detects slow brokers without measurements on the brokers: their replicas fall behind, while those of other brokers
//! do not.

use super::{Facts, Finding, Problem, brokers};
use crate::number::index_u32;

/// A slow broker has at least this many replicas that are behind,
const BEHIND_MIN: u32 = 3;
/// and they are at least this share of its followers.
const SHARE_MIN: f64 = 0.5;
/// If a larger share of the other brokers' followers is behind, the cause is something else.
const SHARE_OF_OTHERS_MAX: f64 = 0.1;

/// Number of a broker's followers, and how many of them are behind.
#[derive(Clone, Copy, Debug, Default)]
struct Followers {
    all: u32,
    behind: u32,
}

impl Followers {
    fn share(self) -> f64 {
        f64::from(self.behind) / f64::from(self.all.max(1))
    }
}

pub(super) fn slow_brokers(facts: &Facts<'_>, findings: &mut Vec<Finding>) {
    let cluster = facts.cluster;
    let alive: Vec<bool> = brokers(cluster).map(|(_, _, is_alive)| is_alive).collect();
    let mut followers = vec![Followers::default(); alive.len()];
    for partition in 0..index_u32(cluster.partitions()) {
        let replicas = cluster.placement.partition(partition);
        let leader = replicas.leader_broker();
        // Ignores new replicas, which are behind until they are complete, and replicas without a leader to follow.
        if facts.moving.binary_search(&partition).is_ok() || !alive[usize::from(leader)] {
            continue;
        }
        for (slot, broker) in cluster.placement.slots(partition).zip(replicas.replicas) {
            if *broker == leader || cluster.is_on_failed_disk(index_u32(slot)) {
                continue;
            }
            let id = cluster.brokers[usize::from(*broker)].id;
            let is_behind = facts.out_of_sync.binary_search(&(partition, id)).is_ok();
            let count = &mut followers[usize::from(*broker)];
            count.all += 1;
            count.behind += u32::from(is_behind);
        }
    }
    let living = || followers.iter().zip(&alive).filter(|(_, alive)| **alive).map(|(it, _)| *it);
    let sum = |of: fn(Followers) -> u32| living().map(of).sum::<u32>();
    let (all, behind) = (sum(|it| it.all), sum(|it| it.behind));
    for (index, id, is_alive) in brokers(cluster) {
        let own = followers[usize::from(index)];
        let others = Followers {
            all: all.saturating_sub(own.all),
            behind: behind.saturating_sub(own.behind),
        };
        let is_slow = own.behind >= BEHIND_MIN && own.share() >= SHARE_MIN;
        if is_alive && is_slow && others.share() <= SHARE_OF_OTHERS_MAX {
            let details = format!("{} of its {} followers are not in sync", own.behind, own.all);
            findings.push(Finding { problem: Problem::SlowBroker(id), details });
        }
    }
}
