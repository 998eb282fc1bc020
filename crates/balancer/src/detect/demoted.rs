//! Detects demoted brokers that lead again, for example new partitions.

use super::{Facts, Finding, Problem, brokers};
use crate::number::index_u32;

pub(super) fn demoted_brokers(facts: &Facts<'_>, findings: &mut Vec<Finding>) {
    if facts.demoted.is_empty() {
        return;
    }
    let cluster = facts.cluster;
    let can_lead: Vec<bool> = brokers(cluster)
        .map(|(_, id, is_alive)| is_alive && !facts.demoted.contains(&id))
        .collect();
    let mut led = vec![0u32; can_lead.len()];
    for partition in 0..index_u32(cluster.partitions()) {
        let replicas = cluster.placement.partition(partition);
        let can_replace = |it: &u16| {
            let id = cluster.brokers[usize::from(*it)].id;
            let is_behind = facts.out_of_sync.binary_search(&(partition, id)).is_ok();
            can_lead[usize::from(*it)] && !is_behind
        };
        // A repair would leave out a partition that is being reassigned.
        let is_moving = facts.moving.binary_search(&partition).is_ok();
        if !is_moving && replicas.replicas.iter().any(can_replace) {
            led[usize::from(replicas.leader_broker())] += 1;
        }
    }
    for (index, id, is_alive) in brokers(cluster) {
        let led = led[usize::from(index)];
        if is_alive && led > 0 && facts.demoted.contains(&id) {
            let details = format!("{led} partitions can have other leaders");
            findings.push(Finding { problem: Problem::DemotedBroker(id), details });
        }
    }
}
