//! Several quorums with the same cluster id. That happens if a controller was formatted alone by mistake.

use super::observe::silent_addresses;
use quorate_client::{DescribedQuorum, Options, Quorum};
use quorate_ops::ObservedQuorum;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the controllers have to respond. A silent one delays the command by a little more than this.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A quorum that was found.
pub struct Found {
    /// Its leader, with address and epoch.
    pub leader: String,
    /// The voters' ids.
    pub voters: Vec<i32>,
    /// The addresses that lead to it.
    pub bootstrap: Vec<String>,
}

/// The quorums of the controllers that respond. Each leader describes its own, so an election does not look like a second
/// quorum. The ids of the voters' directories are random, so they identify a quorum.
pub fn find(addresses: &[String], client: &Options) -> Vec<Found> {
    let all = Quorum::new(addresses.to_vec(), client.clone(), TIMEOUT);
    let mut quorums = BTreeMap::new();
    for (address, described) in all.describe_each() {
        let Ok(DescribedQuorum { mut leader, cluster_id, quorum, .. }) = described else {
            continue;
        };
        let mut voters: Vec<_> = quorum
            .current_voters
            .iter()
            .map(|it| (it.replica_id, it.replica_directory_id.to_string()))
            .collect();
        voters.sort();
        let ids = voters.iter().map(|(id, _)| *id).collect();
        let found = quorums.entry((cluster_id, voters)).or_insert_with(|| Found {
            leader: format!(
                "controller {} at {} in epoch {}",
                quorum.leader_id,
                leader.connection().address(),
                quorum.leader_epoch
            ),
            voters: ids,
            bootstrap: Vec::new(),
        });
        found.bootstrap.push(address);
    }
    quorums.into_values().collect()
}

/// A line for each quorum, each after a line break.
pub fn list(quorums: &[Found]) -> String {
    let line = |it: &Found| {
        let bootstrap = it.bootstrap.join(", ");
        format!("\n  {bootstrap}: led by {}, with voters {:?}", it.leader, it.voters)
    };
    quorums.iter().map(line).collect()
}

/// Looks for a second quorum at the addresses of the command line, and at these. Returns what it found, and what to do.
pub fn warning(quorum: &Quorum, more: impl Iterator<Item = String>) -> Option<String> {
    warning_at(quorum.addresses().iter().cloned().chain(more).collect(), quorum.options())
}

/// The same at all addresses that the controllers know. It does not wait again for those that were silent.
pub fn warning_for(quorum: &Quorum, observed: &ObservedQuorum) -> Option<String> {
    let silent = silent_addresses(observed);
    let all = quorum.addresses().iter().cloned().chain(observed.known_addresses());
    warning_at(all.filter(|it| !silent.contains(&it.as_str())).collect(), quorum.options())
}

fn warning_at(addresses: BTreeSet<String>, client: &Options) -> Option<String> {
    let found = find(&Vec::from_iter(addresses), client);
    (found.len() > 1).then(|| {
        format!(
            "there are {} quorums with this cluster id:{}\nA controller may have been formatted alone by mistake. \
             Find out which quorum has the cluster's brokers and topics. On each controller of the other one, run: quorate quorum \
             replace-controller --config FILE",
            found.len(),
            list(&found)
        )
    })
}
