//! Several quorums with the same cluster id. That happens if a controller was formatted alone by mistake.

use super::observe::silent_addresses;
use super::questions::at_once;
use crate::failure::Failure;
use quorate_client::{Connection, DescribedQuorum, Options, Quorum};
use quorate_ops::ObservedQuorum;
use quorate_ops::names::printable;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the controllers have to respond. A silent one delays the command by a little more than this.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The same if only their cluster is needed.
const PATIENCE: Duration = Duration::from_secs(1);

/// A quorum that was found.
pub struct Found {
    pub cluster_id: String,
    /// Its leader, with address and epoch.
    pub leader: String,
    /// The voters' ids.
    pub voters: Vec<i32>,
    /// The addresses that lead to it.
    pub bootstrap: Vec<String>,
}

/// What tells two quorums apart. The ids of the voters' directories are random. A static quorum has only its addresses.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct QuorumKey {
    cluster_id: String,
    voters: BTreeSet<(i32, String)>,
    places: BTreeSet<(String, u16)>,
}

impl QuorumKey {
    /// The key of the quorum that a leader has described. It changes with the voters.
    pub fn of(described: &DescribedQuorum) -> QuorumKey {
        let DescribedQuorum { cluster_id, quorum, nodes, .. } = described;
        let voters = quorum
            .current_voters
            .iter()
            .map(|it| (it.replica_id, it.replica_directory_id.to_string()));
        let is_static = quorum.current_voters.iter().all(|it| it.replica_directory_id.is_zero());
        let listeners = nodes.iter().filter(|_| is_static).flat_map(|it| &it.listeners);
        let places = BTreeSet::from_iter(listeners.map(|it| (it.host.to_string(), it.port)));
        QuorumKey { cluster_id: cluster_id.clone(), voters: voters.collect(), places }
    }
}

/// The quorums of the controllers that respond. Each leader describes its own, so an election does not look like a second quorum.
pub fn find(addresses: &[String], client: &Options) -> Vec<Found> {
    let all = Quorum::new(addresses.to_vec(), client.clone(), TIMEOUT);
    let mut quorums = BTreeMap::new();
    for (address, described) in all.describe_each() {
        let Ok(described) = described else { continue };
        let key = QuorumKey::of(&described);
        let DescribedQuorum { mut leader, cluster_id, quorum, .. } = described;
        let ids = key.voters.iter().map(|(id, _)| *id).collect();
        let found = quorums.entry(key).or_insert_with(|| Found {
            cluster_id,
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

/// Fails if an address of the command line belongs to another cluster or quorum, as an outdated one may. Whichever responded first would get
/// the command.
pub fn check_one_cluster(quorum: &Quorum, cluster_id: &str) -> Result<(), Failure> {
    if quorum.addresses().len() < 2 {
        return Ok(());
    }
    let options = impatient(quorum.options());
    let is_other = |address: &str| {
        Connection::connect(address, options.clone())
            .ok()
            .map(|mut it| it.is_of_other_cluster(cluster_id))
    };
    let mut others = at_once(quorum.addresses().iter(), |it| (it.as_str(), is_other(it)));
    let own = others.iter().filter(|(_, it)| **it == Some(false));
    let own: Vec<String> = own.map(|(address, _)| (*address).to_owned()).collect();
    others.retain(|_, is_other| *is_other == Some(true));
    if others.is_empty() {
        return check_one_quorum(&own, &options);
    }
    Err(Failure::usage(format!(
        "one address leads to cluster {}, but these belong to another one: {}. Name only controllers of one cluster",
        printable(cluster_id),
        Vec::from_iter(others.into_keys()).join(", ")
    )))
}

/// The same before a command has found a leader. If no address responds, the command says so later.
pub fn check_addresses(addresses: &[String], client: &Options) -> Result<(), Failure> {
    if addresses.len() < 2 {
        return Ok(());
    }
    let quorum = Quorum::new(addresses.to_vec(), impatient(client), PATIENCE);
    quorum.cluster_id().map_or(Ok(()), |id| check_one_cluster(&quorum, &id))
}

fn impatient(client: &Options) -> Options {
    Options { connect_timeout: PATIENCE, request_timeout: PATIENCE, ..client.clone() }
}

/// Finds the leader for a change of the voters, with the check of [`check_one_cluster`].
pub fn describe_only_one(quorum: &Quorum) -> Result<quorate_client::DescribedQuorum, Failure> {
    let described = quorum.describe()?;
    check_one_cluster(quorum, &described.cluster_id)?;
    Ok(described)
}

fn check_one_quorum(addresses: &[String], client: &Options) -> Result<(), Failure> {
    let found = find(addresses, client);
    // One leader can describe two sets of voters, if they change meanwhile.
    if found.iter().all(|it| it.leader == found[0].leader) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "these addresses lead to several quorums with the same cluster id:{}\nName only controllers of the right one. `quorate \
         status` says more",
        list(&found)
    )))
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
    let known = observed.known_addresses().filter(|it| !silent.contains(&it.as_str()));
    // A controller that does not fetch was not asked. It may lead another quorum.
    let given = quorum.addresses().iter();
    let given =
        given.filter(|it| !(silent.contains(&it.as_str()) && is_replica_at(observed, it))).cloned();
    warning_at(given.chain(known).collect(), quorum.options())
}

/// Whether the controller at this address is a voter or an observer of the observed leader.
pub fn is_replica_at(observed: &ObservedQuorum, address: &str) -> bool {
    let mut all = observed.controllers.iter();
    all.any(|(id, it)| it.address == address && observed.replica(*id).is_some())
}

fn warning_at(addresses: BTreeSet<String>, client: &Options) -> Option<String> {
    let found = find(&Vec::from_iter(addresses), client);
    if found.iter().any(|it| it.cluster_id != found[0].cluster_id) {
        return Some(format!(
            "these addresses belong to different clusters:{}\nCheck --bootstrap, and the addresses in the controllers' files",
            list(&found)
        ));
    }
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
