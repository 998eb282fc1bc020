//! Knows which addresses and users belong to the cluster. Memory is reserved for them when other clients use up
//! theirs.
//!
//! A listener without authentication cannot verify who sent a request, even if it claims to come from a voter. There
//! only the address counts: the listeners of voters and registered brokers are known.

use super::address_book::AddressBook;
pub use super::address_book::Addresses;
use super::memory::{Account, Holder, Level, Payer, Trust};
use super::resolver::{OF_DOMAIN_MAX, Resolver};
use crate::driver::core::PublishedImage;
use crate::driver::lanes::Lane;
use crate::driver::meter::CoreView;
use quorate_base::NodeId;
use quorate_config::address::network;
use quorate_controller::{
    AuthorizerConfig, Operation, Principal, RequestContext, Resource, authorize, cluster_operation,
};
use quorate_metadata::Broker;
use quorate_protocol::ControllerRequest;
use quorate_raft::ReplicaStatus;
use quorate_security::names::ask_system;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How often addresses are resolved. A voter that moves to another address keeps its host name.
const LOOK_UP_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout for one DNS lookup.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of concurrent DNS lookups.
const LOOK_UPS_MAX: usize = OF_DOMAIN_MAX;

/// A controller calls the others with this and its node id as its client id.
pub const CLIENT_ID_PREFIX: &str = "quorate-";

/// The addresses and permissions of the cluster's nodes.
#[derive(Clone)]
pub struct Members {
    voters: watch::Receiver<AddressBook>,
    brokers: watch::Receiver<AddressBook>,
    /// The authorizer's settings and the ACLs; `None` without an authorizer.
    rights: Option<(AuthorizerConfig, watch::Receiver<PublishedImage>)>,
    /// The same settings with `allow.everyone.if.no.acl.found`.
    authorizer: Option<AuthorizerConfig>,
}

impl Members {
    /// A fixed set of voters, without DNS or brokers.
    pub fn fixed(voters: Addresses) -> Members {
        let brokers = watch::channel(AddressBook::default()).1;
        Members {
            voters: watch::channel(AddressBook::new(voters)).1,
            brokers,
            rights: None,
            authorizer: None,
        }
    }

    /// With an authorizer, and no ACLs.
    #[cfg(test)]
    pub fn secured(self, rules: AuthorizerConfig) -> Members {
        let image = quorate_metadata::Image::empty();
        let published = watch::channel(PublishedImage { image, offset: 0, has_caught_up: true }).1;
        Members { authorizer: Some(rules.clone()), rights: Some((rules, published)), ..self }
    }

    /// Follows the published voters and brokers, and resolves their addresses on the current runtime.
    ///
    /// `peer_names` resolves the voters. Followers first call each other in an election, which must not depend on DNS.
    pub fn follow(
        views: watch::Receiver<Option<Arc<CoreView>>>,
        published: watch::Receiver<PublishedImage>,
        authorizer: Option<AuthorizerConfig>,
        peer_names: Resolver,
    ) -> Members {
        let rights = authorizer.clone().map(|config| {
            // A permission that every client has does not identify a cluster member.
            let config = AuthorizerConfig { allow_everyone_if_no_acl_found: false, ..config };
            (config, published.clone())
        });
        // Any client that can register a broker can register unknown host names. So lookups for voters do not wait
        // for those for brokers.
        let voters = look_up_always(peer_names, views, voter_hosts);
        let brokers = look_up_always(Resolver::for_brokers(ask_system), published, broker_hosts);
        Members { voters, brokers, rights, authorizer }
    }

    /// Whether a voter or broker has this address.
    pub fn has(&self, address: IpAddr) -> bool {
        self.has_voter(address) || is_at(&self.brokers, address)
    }

    /// How many voters and brokers have this address.
    pub fn count_at(&self, address: IpAddr) -> usize {
        self.voters.borrow().count_at(address) + self.brokers.borrow().count_at(address)
    }

    /// Whether a voter has this address.
    pub fn has_voter(&self, address: IpAddr) -> bool {
        is_at(&self.voters, address)
    }

    /// Whose turns and places for logins a connection takes. `principal` is set after authentication.
    pub fn holder(&self, address: IpAddr, principal: Option<&Principal>) -> Holder {
        let principal = principal.filter(|it| **it != Principal::anonymous());
        // The cluster's nodes may share an IPv6 network, so each of their addresses counts as a client.
        if self.has_voter(address) || principal.is_some_and(|it| self.acts_for_cluster(it, address))
        {
            Holder::at(Trust::Quorum, address)
        } else if is_at(&self.brokers, address) {
            Holder::at(Trust::Known, address)
        } else {
            let trust = if principal.is_some() { Trust::Known } else { Trust::Stranger };
            Holder { trust, address: network(address), machine: address }
        }
    }

    /// Who the memory of a request is counted for. A user has one account at all addresses, but the cluster's nodes share a user.
    pub fn account(&self, address: IpAddr, principal: Option<&Principal>) -> Account {
        let account = Account::from(self.holder(address, principal));
        let user = principal.filter(|it| **it != Principal::anonymous());
        match user.filter(|it| !self.may_replicate(it, address)) {
            Some(user) => Account { level: Level::Known, payer: Payer::user(user) },
            None => account,
        }
    }

    /// Who the memory of a response is counted for. Only what nodes read uses the memory reserved for them.
    pub fn reader(&self, request: &ControllerRequest, context: &RequestContext) -> Account {
        // Without memory, the connection is closed. A broker has only one for all its clients, and would repeat the request for ever.
        let forwarder = context.envelope_sender.as_ref();
        if let Some(broker) = forwarder.filter(|it| self.is_node(&it.principal, it.address)) {
            return Account { level: Level::Broker, payer: Payer::Address(broker.address) };
        }
        let (principal, address) = context.charged_to();
        let named = match request {
            ControllerRequest::Fetch(it) => Some(it.fetching_replica()),
            ControllerRequest::FetchSnapshot(it) => Some(NodeId(it.replica_id)),
            _ => None,
        };
        // A voter fetches without its id while it compares logs, after each start and each election.
        let by_client_id = || self.claimed_voter(context.client_id.as_ref()?);
        let replica = named.and_then(|id| NodeId::known(id.0).or_else(by_client_id));
        let account = Account::from(self.holder(address, Some(principal)));
        if replica.is_some_and(|id| self.is_voter(id, context)) {
            return account;
        }
        let is_report = context.envelope_sender.is_none()
            && cluster_operation(request) == Some(Operation::ClusterAction);
        if (named.is_some() || is_report) && self.is_node(principal, address) {
            return Account { level: Level::Broker, ..account };
        }
        let is_shared =
            self.acts_for_cluster(principal, address) || *principal == Principal::anonymous();
        let payer = if is_shared { account.payer } else { Payer::user(principal) };
        Account { level: account.level.min(Level::Known), payer }
    }

    /// Whether the login or the address shows that this client is a broker or a controller.
    fn is_node(&self, principal: &Principal, address: IpAddr) -> bool {
        self.acts_for_cluster(principal, address)
            || self.has(address) && self.may_replicate(principal, address)
    }

    /// Where a request waits for the core thread. A user who will be refused takes no place of the cluster's nodes.
    pub fn lane(
        &self,
        request: &ControllerRequest,
        context: &RequestContext,
        body_bytes: usize,
    ) -> Lane {
        let (lane, (principal, address)) = (Lane::of(request, body_bytes), context.charged_to());
        // Nodes forward only for clients, and choose the name and the address in an Envelope.
        let is_forwarded = context.envelope_sender.is_some();
        if lane == Lane::Clients || is_forwarded || !self.may_replicate(principal, address) {
            return Lane::Clients;
        }
        let voter = context.client_id.as_ref().and_then(|it| self.claimed_voter(it));
        match lane {
            Lane::Raft if voter.is_some_and(|id| self.is_voter(id, context)) => Lane::Voters,
            lane => lane,
        }
    }

    /// Whether a client that claims to be this voter has its address, or the permission of the cluster's nodes. If the
    /// configuration lists the controllers' users, it must be one of them.
    fn is_voter(&self, id: NodeId, context: &RequestContext) -> bool {
        let (principal, address) = context.charged_to();
        self.authorizer.as_ref().is_none_or(|it| it.may_come_from_controller(context))
            && self.voters.borrow().by_node().get(&id).is_some_and(|addresses| {
                addresses.contains(&address) || self.acts_for_cluster(principal, address)
            })
    }

    /// The voter that calls with this client id, in Quorate or in Kafka. Any client can send it.
    pub fn claimed_voter(&self, client_id: &str) -> Option<NodeId> {
        let id =
            [CLIENT_ID_PREFIX, "raft-client-"].iter().find_map(|it| client_id.strip_prefix(it));
        id?.parse().ok().filter(|id| self.voters.borrow().by_node().contains_key(id))
    }

    /// Notes whether the sender of an Envelope may forward requests.
    pub fn check_sender(&self, context: &mut RequestContext) {
        let Some(sender) = &mut context.envelope_sender else { return };
        sender.is_believed = self.may_replicate(&sender.principal, sender.address);
    }

    /// Whether this user has the permission that brokers and controllers need.
    pub fn may_replicate(&self, principal: &Principal, address: IpAddr) -> bool {
        let rules = self.authorizer.as_ref().zip(self.rights.as_ref());
        rules.is_none_or(|(config, (_, published))| {
            let acls = &published.borrow().image.acls;
            authorize(
                config,
                acls,
                principal,
                address,
                Operation::ClusterAction,
                &Resource::Cluster,
            )
        })
    }

    /// Whether this user has that permission, and may be a controller.
    pub fn may_vote(&self, principal: &Principal, address: IpAddr) -> bool {
        self.may_replicate(principal, address)
            && self.authorizer.as_ref().is_none_or(|it| it.may_be_controller(principal))
    }

    /// Whether a user has logged in, and has that permission by name.
    pub fn acts_for_cluster(&self, principal: &Principal, address: IpAddr) -> bool {
        let Some((config, published)) = &self.rights else { return false };
        let acls = &published.borrow().image.acls;
        let (operation, resource) = (Operation::ClusterAction, Resource::Cluster);
        *principal != Principal::anonymous()
            && authorize(config, acls, principal, address, operation, &resource)
    }
}

fn is_at(nodes: &watch::Receiver<AddressBook>, address: IpAddr) -> bool {
    nodes.borrow().count_at(address) > 0
}

/// The host names of a node, and a number that changes when they must be resolved again.
type Hosts = (i64, BTreeSet<String>);

/// Voters are resolved in each round, because a voter may get another address without any message about it.
fn voter_hosts(
    views: &watch::Receiver<Option<Arc<CoreView>>>,
    round: i64,
) -> BTreeMap<NodeId, Hosts> {
    let view = views.borrow().clone();
    let voters = view.iter().flat_map(|it| &it.node.quorum.voters);
    let hosts = |it: &ReplicaStatus| it.listeners.iter().map(|it| it.host.clone()).collect();
    voters.map(|it| (it.key.id, (round, hosts(it)))).collect()
}

/// A broker that has moved registers again. Its DNS record may follow later, so it is also resolved in every sixth round.
fn broker_hosts(
    published: &watch::Receiver<PublishedImage>,
    round: i64,
) -> BTreeMap<NodeId, Hosts> {
    let image = published.borrow().image.clone();
    let hosts = |it: &Broker| it.listeners.iter().map(|it| it.host.to_string()).collect();
    image
        .cluster
        .brokers()
        .map(|it| (it.id, (it.epoch.saturating_add(round / 6), hosts(it))))
        .collect()
}

/// Keeps the addresses of nodes up to date, as long as there is a receiver. While it knows no node, it waits for `source` to change.
fn look_up_always<T: Send + Sync + 'static>(
    names: Resolver,
    mut source: watch::Receiver<T>,
    hosts: impl Fn(&watch::Receiver<T>, i64) -> BTreeMap<NodeId, Hosts> + Send + 'static,
) -> watch::Receiver<AddressBook> {
    let (found, seen) = watch::channel(AddressBook::default());
    tokio::spawn(async move {
        let mut done = BTreeMap::new();
        for round in 0.. {
            if found.is_closed() {
                return;
            }
            look_up(&names, hosts(&source, round), &mut done, &found).await;
            let knows_some = !found.borrow().by_node().is_empty();
            if knows_some {
                tokio::time::sleep(LOOK_UP_INTERVAL).await;
            } else if source.changed().await.is_err() {
                return;
            }
        }
    });
    seen
}

/// Resolves the nodes that are not in `done` yet. If all lookups for a node fail, keeps the previous addresses.
async fn look_up(
    names: &Resolver,
    hosts: BTreeMap<NodeId, Hosts>,
    done: &mut BTreeMap<NodeId, Hosts>,
    found: &watch::Sender<AddressBook>,
) {
    done.retain(|node, _| hosts.contains_key(node));
    // A voter counts as a voter even before its address is resolved.
    found.send_modify(|all| all.set_nodes(&hosts.keys().copied().collect()));
    let mut wanted = hosts.into_iter().filter(|(node, hosts)| done.get(node) != Some(hosts));
    let mut running = JoinSet::new();
    let mut resolved = Vec::new();
    loop {
        while running.len() < LOOK_UPS_MAX
            && let Some((node, hosts)) = wanted.next()
        {
            let names = names.clone();
            running.spawn(async move {
                let addresses = addresses(&names, &hosts.1).await;
                (node, hosts, addresses)
            });
        }
        let Some(ended) = running.join_next().await else { break };
        let Ok((node, hosts, (addresses, is_complete))) = ended else { continue };
        if is_complete {
            resolved.push((node, hosts));
        }
        if is_complete || !addresses.is_empty() {
            found.send_modify(|all| all.set(node, addresses));
        }
    }
    drop(wanted);
    done.extend(resolved);
}

/// The addresses that were found, and whether all lookups worked. A listener for clients often has a name that controllers cannot resolve.
async fn addresses(names: &Resolver, hosts: &BTreeSet<String>) -> (BTreeSet<IpAddr>, bool) {
    let (mut all, mut is_complete) = (BTreeSet::new(), true);
    for host in hosts {
        match tokio::time::timeout(LOOK_UP_TIMEOUT, names.addresses(host, 0)).await {
            Ok(Ok(found)) => all.extend(found.iter().map(|it| it.ip().to_canonical())),
            _ => is_complete = false,
        }
    }
    (all, is_complete)
}

#[cfg(test)]
mod tests;
