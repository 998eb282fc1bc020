//! Knows which addresses and users belong to the cluster. Memory is reserved for them when other clients use up
//! theirs.
//!
//! A listener without authentication cannot verify who sent a request, even if it claims to come from a voter. There
//! only the address counts: the listeners of voters and registered brokers are known.

use super::memory::{Holder, Trust};
use super::resolver::Resolver;
use crate::driver::core::PublishedImage;
use crate::driver::lanes::Lane;
use crate::driver::meter::CoreView;
use quorate_base::NodeId;
use quorate_config::address::network;
use quorate_controller::{
    AuthorizerConfig, Operation, Principal, RequestContext, Resource, authorize,
};
use quorate_metadata::Broker;
use quorate_protocol::ControllerRequest;
use quorate_raft::ReplicaStatus;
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
const LOOK_UPS_MAX: usize = 16;

/// A controller calls the others with this and its node id as its client id.
pub const CLIENT_ID_PREFIX: &str = "quorate-";

/// The addresses of each node.
pub type Addresses = BTreeMap<NodeId, BTreeSet<IpAddr>>;

/// The addresses and permissions of the cluster's nodes.
#[derive(Clone)]
pub struct Members {
    voters: watch::Receiver<Addresses>,
    brokers: watch::Receiver<Addresses>,
    /// The authorizer's settings and the ACLs; `None` without an authorizer.
    rights: Option<(AuthorizerConfig, watch::Receiver<PublishedImage>)>,
    /// The same settings with `allow.everyone.if.no.acl.found`.
    authorizer: Option<AuthorizerConfig>,
}

impl Members {
    /// A fixed set of voters, without DNS or brokers.
    pub fn fixed(voters: Addresses) -> Members {
        let brokers = watch::channel(Addresses::new()).1;
        Members { voters: watch::channel(voters).1, brokers, rights: None, authorizer: None }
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
        let brokers = look_up_always(Resolver::new(LOOK_UPS_MAX), published, broker_hosts);
        Members { voters, brokers, rights, authorizer }
    }

    /// The addresses of all voters and brokers.
    pub fn addresses(&self) -> BTreeSet<IpAddr> {
        let (voters, brokers) = (self.voters.borrow(), self.brokers.borrow());
        voters.values().chain(brokers.values()).flatten().copied().collect()
    }

    /// Whether a voter or broker has this address.
    pub fn has(&self, address: IpAddr) -> bool {
        self.has_voter(address) || is_at(&self.brokers, address)
    }

    /// How many voters and brokers have this address.
    pub fn count_at(&self, address: IpAddr) -> usize {
        let (voters, brokers) = (self.voters.borrow(), self.brokers.borrow());
        voters.values().chain(brokers.values()).filter(|all| all.contains(&address)).count()
    }

    /// Whether a voter has this address.
    pub fn has_voter(&self, address: IpAddr) -> bool {
        is_at(&self.voters, address)
    }

    /// Who the memory of a connection is counted for. `principal` is set after authentication.
    pub fn holder(&self, address: IpAddr, principal: Option<&Principal>) -> Holder {
        let principal = principal.filter(|it| **it != Principal::anonymous());
        // The cluster's nodes may share an IPv6 network, so each of their addresses counts as a client.
        if self.has_voter(address) || principal.is_some_and(|it| self.acts_for_cluster(it, address))
        {
            Holder { trust: Trust::Quorum, address }
        } else if is_at(&self.brokers, address) {
            Holder { trust: Trust::Known, address }
        } else {
            let trust = if principal.is_some() { Trust::Known } else { Trust::Stranger };
            Holder { trust, address: network(address) }
        }
    }

    /// Who the memory of a response is counted for. Only fetches of voters use the memory reserved for the quorum.
    pub fn reader(&self, request: &ControllerRequest, context: &RequestContext) -> Holder {
        let (principal, address) = context.charged_to();
        let named = match request {
            ControllerRequest::Fetch(it) => Some(it.fetching_replica()),
            ControllerRequest::FetchSnapshot(it) => Some(NodeId(it.replica_id)),
            _ => None,
        };
        // A voter fetches without its id while it compares logs, after each start and each election.
        let by_client_id = || self.claimed_voter(context.client_id.as_ref()?);
        let replica = named.and_then(|id| NodeId::known(id.0).or_else(by_client_id));
        let holder = self.holder(address, Some(principal));
        let is_voter = replica.is_some_and(|id| self.is_voter(id, context));
        match is_voter {
            true => holder,
            false => Holder { trust: holder.trust.min(Trust::Known), ..holder },
        }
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
            && self.voters.borrow().get(&id).is_some_and(|addresses| {
                addresses.contains(&address) || self.acts_for_cluster(principal, address)
            })
    }

    /// The voter that calls with this client id, in Quorate or in Kafka. Any client can send it.
    pub fn claimed_voter(&self, client_id: &str) -> Option<NodeId> {
        let id =
            [CLIENT_ID_PREFIX, "raft-client-"].iter().find_map(|it| client_id.strip_prefix(it));
        id?.parse().ok().filter(|id| self.voters.borrow().contains_key(id))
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

fn is_at(nodes: &watch::Receiver<Addresses>, address: IpAddr) -> bool {
    nodes.borrow().values().any(|all| all.contains(&address))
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
) -> watch::Receiver<Addresses> {
    let (found, seen) = watch::channel(Addresses::new());
    tokio::spawn(async move {
        let mut done = BTreeMap::new();
        for round in 0.. {
            if found.is_closed() {
                return;
            }
            look_up(&names, hosts(&source, round), &mut done, &found).await;
            let knows_some = !found.borrow().is_empty();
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
    found: &watch::Sender<Addresses>,
) {
    done.retain(|node, _| hosts.contains_key(node));
    found.send_modify(|all| {
        all.retain(|node, _| hosts.contains_key(node));
        // A voter counts as a voter even before its address is resolved.
        hosts.keys().for_each(|node| _ = all.entry(*node).or_default());
    });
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
            found.send_modify(|all| _ = all.insert(node, addresses));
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
mod tests {
    use super::*;
    use quorate_protocol::messages::FetchSnapshotRequest;
    use quorate_protocol::records::AccessControlEntryRecord;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    const VOTER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));
    const ELSEWHERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 9));

    fn from(client_address: IpAddr, user: &str) -> RequestContext {
        RequestContext {
            client_address,
            principal: Principal::user(user),
            ..RequestContext::internal(0)
        }
    }

    fn fetch(replica_id: NodeId) -> ControllerRequest {
        FetchSnapshotRequest { replica_id: replica_id.0, ..Default::default() }.into()
    }

    #[test]
    fn only_the_address_shows_who_is_a_voter_where_nobody_authenticates() {
        let members = Members::fixed([(NodeId(2), [VOTER].into()), (NodeId(3), [].into())].into());
        let trust = |id, address| members.reader(&fetch(id), &from(address, "ANONYMOUS")).trust;
        assert_eq!(trust(NodeId(2), VOTER), Trust::Quorum);
        assert_eq!(trust(NodeId(2), ELSEWHERE), Trust::Stranger);
        assert_eq!(trust(NodeId(3), VOTER), Trust::Known, "the address of another voter");
        assert_eq!(trust(NodeId(-1), VOTER), Trust::Known, "a client on a voter's machine");
        let while_comparing = |address| {
            let context = RequestContext {
                client_id: Some("quorate-2".into()),
                ..from(address, "ANONYMOUS")
            };
            members.reader(&fetch(NodeId(-1)), &context).trust
        };
        assert_eq!([VOTER, ELSEWHERE].map(while_comparing), [Trust::Quorum, Trust::Stranger]);
    }

    #[test]
    fn broker_is_resolved_again_after_a_minute() {
        let mut image = quorate_metadata::Image::empty();
        image
            .apply(&quorate_protocol::records::RegisterBrokerRecord::default().into())
            .expect("applies");
        let published = watch::channel(PublishedImage { image, offset: 0, has_caught_up: true }).1;
        let [first, soon, later] = [0, 1, 6].map(|round| broker_hosts(&published, round));
        assert!(first == soon && first != later);
    }

    #[test]
    fn user_gets_no_lane_of_the_clusters_nodes() {
        let open = Members::fixed([(NodeId(2), [VOTER].into())].into());
        let rules =
            AuthorizerConfig { super_users: vec![Principal::user("node")], ..Default::default() };
        let secured = open.clone().secured(rules);
        let listing = |user| {
            let mut members = secured.clone();
            members.authorizer.as_mut().unwrap().controllers = vec![Principal::user(user)];
            members
        };
        for (members, user, address, client_id, expected) in [
            (&listing("node"), "node", VOTER, "quorate-2", Lane::Voters),
            (&listing("controller"), "node", VOTER, "quorate-2", Lane::Raft),
            (&secured, "alice", VOTER, "quorate-2", Lane::Clients),
            (&secured, "node", ELSEWHERE, "raft-client-2", Lane::Voters),
            (&secured, "node", VOTER, "raft-client-11", Lane::Raft),
            (&open, "ANONYMOUS", VOTER, "quorate-2", Lane::Voters),
            (&open, "ANONYMOUS", ELSEWHERE, "quorate-2", Lane::Raft),
        ] {
            let context =
                RequestContext { client_id: Some(client_id.into()), ..from(address, user) };
            assert_eq!(
                members.lane(&fetch(NodeId(2)), &context, 100),
                expected,
                "{user} at {address}"
            );
        }
    }

    #[test]
    fn forwarded_request_waits_with_the_clients() {
        let members = Members::fixed([(NodeId(2), [VOTER].into())].into());
        let mut context = from(VOTER, "controller");
        context.client_id = Some("quorate-2".into());
        let describe = quorate_client::quorum_request().into();
        assert_eq!(members.lane(&describe, &context, 100), Lane::Voters);
        context.envelope_sender = Some(quorate_controller::EnvelopeSender {
            principal: Principal::user("broker"),
            address: ELSEWHERE,
            node_id: None,
            is_believed: true,
        });
        assert_eq!(members.lane(&describe, &context, 100), Lane::Clients);
    }

    #[test]
    fn token_in_a_controllers_name_gets_nothing_of_the_voters() {
        let controllers = vec![Principal::user("controller")];
        let rules = AuthorizerConfig { controllers, ..Default::default() };
        let open = Members::fixed([(NodeId(2), [VOTER].into())].into());
        let members = Members { authorizer: Some(rules), ..open };
        let share = |token_authenticated| {
            let mut context = from(VOTER, "controller");
            context.principal.token_authenticated = token_authenticated;
            context.client_id = Some("quorate-2".into());
            let fetch = fetch(NodeId(-1));
            (members.reader(&fetch, &context).trust, members.lane(&fetch, &context, 100))
        };
        assert_eq!(share(false), (Trust::Quorum, Lane::Voters));
        assert_eq!(share(true), (Trust::Known, Lane::Raft));
    }

    #[tokio::test]
    async fn voter_that_was_never_called_is_reached_without_dns() {
        static IS_DOWN: AtomicBool = AtomicBool::new(false);
        let names = Resolver::with(1, |_| match IS_DOWN.load(Relaxed) {
            true => Err(std::io::Error::other("Temporary failure in name resolution")),
            false => Ok(vec![VOTER]),
        });
        // The core thread has published no voters before the first round.
        let (publish, source) = watch::channel(());
        let mut found = look_up_always(names.clone(), source, |_, round| {
            (round > 0)
                .then(|| (NodeId(2), (round, ["two".to_owned()].into())))
                .into_iter()
                .collect()
        });
        publish.send_replace(());
        let resolved = found.wait_for(|it| it.values().any(|all| all.contains(&VOTER)));
        assert!(tokio::time::timeout(LOOK_UP_INTERVAL / 2, resolved).await.is_ok());
        IS_DOWN.store(true, Relaxed);
        assert_eq!(names.addresses("two", 1).await.unwrap()[0].ip(), VOTER);
    }

    /// Otherwise one host could log in, or use memory, as any number of clients.
    #[test]
    fn addresses_of_one_ipv6_network_are_one_client() {
        let address = |text: &str| text.parse::<IpAddr>().expect("an address");
        let [voter, voter_2] = ["2001:db8::1", "2001:db8::2"].map(address);
        let voters = [(NodeId(1), [voter].into()), (NodeId(2), [voter_2].into())].into();
        let members = Members::fixed(voters);
        let holder = |text| members.holder(address(text), None);
        assert_eq!(holder("2001:db8::7"), holder("2001:db8::ffff:1:2:3"));
        assert_ne!(holder("2001:db8::7"), holder("2001:db8:0:1::7"));
        assert_ne!(holder("2001:db8::1"), holder("2001:db8::2"), "voters may share a network");
        assert_ne!(holder("10.0.0.1"), holder("10.0.0.2"));
    }

    #[test]
    fn users_with_the_right_cluster_action_belong_to_the_quorum() {
        let mut image = quorate_metadata::Image::empty();
        let record = AccessControlEntryRecord {
            resource_type: 4,
            resource_name: "kafka-cluster".into(),
            pattern_type: 3,
            principal: "User:controller".into(),
            host: "*".into(),
            operation: Operation::ClusterAction as i8,
            permission_type: 3,
            ..Default::default()
        };
        image.apply(&record.into()).expect("applies");
        let published = watch::channel(PublishedImage { image, offset: 0, has_caught_up: false }).1;
        let everybody =
            AuthorizerConfig { allow_everyone_if_no_acl_found: true, ..Default::default() };
        let members = Members {
            authorizer: Some(everybody.clone()),
            rights: Some((everybody, published)),
            ..Members::fixed([(NodeId(2), [VOTER].into())].into())
        };
        let user = |name| members.holder(ELSEWHERE, Some(&Principal::user(name))).trust;
        assert_eq!([user("controller"), user("alice")], [Trust::Quorum, Trust::Known]);
        let fetches = |name| members.reader(&fetch(NodeId(2)), &from(ELSEWHERE, name)).trust;
        assert_eq!([fetches("controller"), fetches("alice")], [Trust::Quorum, Trust::Known]);
        for (name, charged) in [("controller", "admin"), ("alice", "alice")] {
            let (principal, address) = (Principal::user(name), ELSEWHERE);
            let sender = quorate_controller::EnvelopeSender {
                principal,
                address,
                node_id: None,
                is_believed: false,
            };
            let mut context =
                RequestContext { envelope_sender: Some(sender), ..from(VOTER, "admin") };
            members.check_sender(&mut context);
            assert_eq!(*context.charged_to().0, Principal::user(charged));
        }
        assert_eq!(members.holder(ELSEWHERE, None).trust, Trust::Stranger);
    }

    #[tokio::test]
    async fn addresses_stay_while_no_name_server_responds() {
        let (found, seen) = watch::channel(Addresses::new());
        let (mut done, is_silent) = (BTreeMap::new(), Arc::new(AtomicBool::new(false)));
        let silent = is_silent.clone();
        let names = Resolver::with(2, move |_| match silent.load(Relaxed) {
            false => Ok(vec![VOTER]),
            true => Err(std::io::Error::other("no such name")),
        });
        let hosts = |round| [(NodeId(2), (round, ["two".to_owned()].into()))].into();
        for round in 0..3 {
            look_up(&names, hosts(round), &mut done, &found).await;
            assert_eq!(*seen.borrow(), [(NodeId(2), [VOTER].into())].into(), "round {round}");
            is_silent.store(true, Relaxed);
        }
        look_up(&names, BTreeMap::new(), &mut done, &found).await;
        assert!(seen.borrow().is_empty());
    }

    #[tokio::test]
    async fn unknown_name_of_one_listener_hides_no_other() {
        let names = Resolver::with(3, |name| match name {
            "b" => Ok(vec![VOTER]),
            _ => Err(std::io::Error::other("Name or service not known")),
        });
        let ((found, seen), mut done) = (watch::channel(Addresses::new()), BTreeMap::new());
        let hosts = [(NodeId(2), (0, ["a", "b"].map(str::to_owned).into()))];
        look_up(&names, hosts.into(), &mut done, &found).await;
        assert_eq!(seen.borrow()[&NodeId(2)], [VOTER].into());
        assert!(done.is_empty(), "the next round tries again");
    }
}
