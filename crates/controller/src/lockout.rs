//! Rejects changes that would stop the controllers from authenticating or authorizing each other. Without a leader,
//! nobody could take it back.

use crate::authorize::resource_type::CLUSTER;
use crate::authorize::{
    CLUSTER_NAME, WILDCARD, WILDCARD_PRINCIPAL, authorize, parse_cidr, verdict,
};
use crate::impostor::takes_controllers_name;
use crate::{
    AuthorizerConfig, ControllerConfig, Operation, Principal, RaftView, RequestContext, Resource,
};
use quorate_base::NodeId;
use quorate_metadata::{Image, ScramCredential, ScramMechanism};
use quorate_protocol::{ControllerRequest, MetadataRecord};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

/// How many addresses of one change are checked. Each check goes through all ACLs of the cluster. A change with more is refused.
const HOSTS_MAX: usize = 100;

/// How a controller logs in to the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnLogin {
    /// Its user.
    pub user: Principal,
    /// The mechanism, if the credential is stored in the metadata.
    pub scram: Option<ScramMechanism>,
}

/// How the controllers log in to each other: this node's own login, and those that other voters were seen with.
fn logins<'a>(
    config: &'a ControllerConfig,
    raft: &'a RaftView,
) -> impl Iterator<Item = &'a OwnLogin> {
    config.own_login.iter().chain(raft.users.values().map(|(login, _)| login))
}

/// The users with which a voter may log in that this node has not heard from: all in `quorate.controller.principals`.
fn users_of_unseen_voters<'a>(config: &'a ControllerConfig, raft: &RaftView) -> &'a [Principal] {
    let is_unseen = |id: &NodeId| *id != config.node_id && !raft.users.contains_key(id);
    let authorizer = config.authorizer.as_ref().filter(|_| raft.voters.iter().any(is_unseen));
    authorizer.map_or(&[], |it| &it.controllers)
}

/// Whether a change of ACLs denies a controller's user what the quorum needs, and did not before. Returns the reason, and what
/// to do.
pub(crate) fn acls_lock_out(
    config: &ControllerConfig,
    raft: &RaftView,
    before: &Image,
    after: &Image,
) -> Option<String> {
    let authorizer = config.authorizer.as_ref()?;
    let users = logins(config, raft).map(|it| &it.user).chain(users_of_unseen_voters(config, raft));
    let mut users = BTreeSet::from_iter(users).into_iter();
    let lost = users.find(|user| is_locked_out(authorizer, raft, user, before, after))?;
    let warning = anonymous_warning(lost);
    Some(format!(
        "Controllers call each other as {lost}. This change may deny it. Then the quorum would stop, and nobody could take the \
         change back. First add {lost} to super.users of all controllers{warning}."
    ))
}

/// The condition that must follow the advice to make this user a super user. It is empty for a user who has logged in.
pub fn anonymous_warning(user: &Principal) -> &'static str {
    if *user != Principal::anonymous() {
        return "";
    }
    ", but only if everybody who can reach the listener may do everything: it has no authentication. If it should have one, \
     correct listener.security.protocol.map or ssl.client.auth instead"
}

/// Whether the authorizer denies the controllers' user from every address. Returns the reason, and what to do.
pub fn controllers_are_denied(
    authorizer: &AuthorizerConfig,
    user: &Principal,
    image: &Image,
) -> Option<String> {
    let name = user.to_string();
    let acls =
        image.acls.applying_to_principals(CLUSTER, CLUSTER_NAME, [WILDCARD_PRINCIPAL, &name]);
    let hosts = acls
        .filter(|it| verdict(it, Operation::ClusterAction) == Some(true))
        .filter_map(|it| Some(*host_range(&it.host)?.start()));
    let hosts = Vec::from_iter(hosts.take(HOSTS_MAX + 1));
    if hosts.len() > HOSTS_MAX {
        // One of the others may be allowed, and a wrong guess would make every controller not ready.
        return None;
    }
    let mut addresses = hosts.into_iter().chain([IpAddr::V4(Ipv4Addr::UNSPECIFIED)]);
    let may_act = |at| {
        authorize(authorizer, &image.acls, user, at, Operation::ClusterAction, &Resource::Cluster)
    };
    (!addresses.any(may_act)).then(|| {
        format!(
            "this controller calls the others as {user}, who is not in super.users, and no ACL that is known here allows it \
             ClusterAction on the cluster. Controllers with these settings deny each other, so the quorum stops when all of them \
             have been restarted. Add {user} to super.users before you restart another one{}",
            anonymous_warning(user)
        )
    })
}

fn is_locked_out(
    authorizer: &AuthorizerConfig,
    raft: &RaftView,
    login: &Principal,
    before: &Image,
    after: &Image,
) -> bool {
    let may_act = |image: &Image, address: IpAddr| {
        let (acls, cluster) = (&image.acls, Resource::Cluster);
        authorize(authorizer, acls, login, address, Operation::ClusterAction, &cluster)
    };
    // An ACL may be for certain addresses only.
    let listeners = before.cluster.controllers().flat_map(|it| &it.listeners);
    let advertised = listeners.filter_map(|it| it.host.parse().ok());
    let seen = raft.users.values().map(|(_, address)| *address);
    // Only the others see from which address this node calls. It may be any that an ACL names, whatever this node advertises.
    let named = addresses_to_check(login, before, after);
    let has_unchecked_hosts = named.len() > 2 * HOSTS_MAX;
    if has_unchecked_hosts {
        return !authorizer.is_super_user(login);
    }
    let addresses = advertised.chain(seen).chain(named);
    let mut addresses = addresses.chain([IpAddr::V4(Ipv4Addr::UNSPECIFIED)]);
    addresses.any(|it| may_act(before, it) && !may_act(after, it))
}

/// The addresses at which an ACL's host begins, and those right after its end. The verdict can change only there. If they are many,
/// only those are returned that the change may deny.
fn addresses_to_check(login: &Principal, before: &Image, after: &Image) -> BTreeSet<IpAddr> {
    let user = login.to_string();
    let (mut borders, mut lost, mut loses_any) = (BTreeSet::new(), Vec::new(), false);
    // Whether an ACL that only this image has takes a permission away.
    for (image, other, loses_if_allows) in [(before, after, true), (after, before, false)] {
        let principals = [WILDCARD_PRINCIPAL, &user];
        for acl in image.acls.applying_to_principals(CLUSTER, CLUSTER_NAME, principals) {
            let Some(allows) = verdict(acl, Operation::ClusterAction) else { continue };
            let is_loss = allows == loses_if_allows && other.acls.get(acl.id).is_none();
            match host_range(&acl.host) {
                Some(range) => {
                    let (first, last) = (*range.start(), *range.end());
                    borders.extend([first].into_iter().chain(next_address(last)));
                    lost.extend(is_loss.then_some(range));
                }
                None => loses_any |= is_loss && acl.host.as_str() == WILDCARD,
            }
        }
    }
    // Without an ACL for the cluster, everyone may be allowed.
    let is_first = before.acls.applying_to(CLUSTER, CLUSTER_NAME).next().is_none();
    if borders.len() <= 2 * HOSTS_MAX || loses_any || is_first || lost.len() > HOSTS_MAX {
        return borders;
    }
    lost.into_iter().flat_map(|it| borders.range(it).take(2 * HOSTS_MAX + 1)).copied().collect()
}

/// The addresses of the host of an ACL, which may be a network.
fn host_range(host: &str) -> Option<RangeInclusive<IpAddr>> {
    parse_cidr(host).or_else(|| host.parse().ok().map(|it| it..=it))
}

fn next_address(address: IpAddr) -> Option<IpAddr> {
    Some(match address {
        IpAddr::V4(it) => Ipv4Addr::from_bits(it.to_bits().checked_add(1)?).into(),
        IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits().checked_add(1)?).into(),
    })
}

/// Whether a controller may need this SCRAM credential, and the sender could not create it again. Returns why it cannot be deleted. Its
/// owner may be down, or may have been removed from the voters for a moment.
pub(crate) fn deletion_locks_out(
    config: &ControllerConfig,
    raft: &RaftView,
    context: &RequestContext,
    user: &str,
    mechanism: ScramMechanism,
) -> Option<String> {
    let is_used = logins(config, raft).any(|it| it.scram == Some(mechanism));
    (is_used && takes_controllers_name(config, context, user).is_some()).then(|| {
        format!(
            "User:{user} is in quorate.controller.principals, so a controller may log in with this password. First take the user out \
             of that list, or log in at a controller as one of those users."
        )
    })
}

/// Whether a SCRAM credential is the one with which the controllers log in to each other. Returns why it cannot be changed.
pub(crate) fn credential_locks_out(
    config: &ControllerConfig,
    raft: &RaftView,
    user: &str,
    mechanism: ScramMechanism,
) -> Option<String> {
    let is_theirs =
        logins(config, raft).any(|it| it.scram == Some(mechanism) && it.user.name.as_str() == user);
    is_theirs.then(|| {
        format!(
            "Controllers log in to each other as {user}. With another credential they would refuse each other, and nobody \
             could take the change back. Create another user, and switch all controllers to it: see \"Passwords between controllers\" in \
             docs/guide/secure.md. Then {user} can be changed."
        )
    })
}

/// Keeps the copy from ZooKeeper from locking the controllers out. Removes the `records` that would replace a password of theirs: a
/// broker may have chosen the new one. The error says why the copy must wait, and what to do. `is_own_password` checks this node's
/// password against a credential.
pub fn protect_from_copy(
    config: &ControllerConfig,
    raft: &RaftView,
    (before, after): (&Image, &Image),
    records: &mut Vec<MetadataRecord>,
    is_own_password: impl Fn(ScramMechanism, &ScramCredential) -> bool,
) -> Result<(), String> {
    if let Some(why) = acls_lock_out(config, raft, before, after) {
        return Err(format!("ZooKeeper has ACLs for the cluster. {why}"));
    }
    // To keep its own password without a word would lock out whoever uses the one in ZooKeeper.
    if let Some(OwnLogin { user, scram: Some(mechanism) }) = &config.own_login
        && let Some(copied) = after.scram.get(*mechanism, &user.name)
        && before.scram.get(*mechanism, &user.name) != Some(copied)
        && !is_own_password(*mechanism, copied)
    {
        return Err(format!(
            "controllers log in to each other as {user}, and ZooKeeper has another {} password for that user. Set the controllers' \
             password there, with kafka-configs.sh at a broker. Or give the controllers a user that ZooKeeper does not have",
            mechanism.name()
        ));
    }
    let listed = || config.authorizer.iter().flat_map(|it| &it.controllers);
    let is_kept = |user: &str, mechanism| {
        // ZooKeeper gets the kept password too. So one that only the brokers check must not be kept.
        let is_used = logins(config, raft).any(|it| it.scram == Some(mechanism));
        let is_theirs = credential_locks_out(config, raft, user, mechanism).is_some()
            || is_used && Principal::user(user).is_among(listed());
        is_theirs && before.scram.get(mechanism, user).is_some()
    };
    records.retain(|record| match record {
        MetadataRecord::UserScramCredential(it) => {
            !ScramMechanism::from_i8(it.mechanism).is_some_and(|kind| is_kept(&it.name, kind))
        }
        _ => true,
    });
    Ok(())
}

/// Whether this is a call between controllers that they need to elect a leader and to commit. After a power cut all of them
/// wait for the ACLs that only a leader can confirm, so these calls are checked against the ACLs on the disk.
pub(crate) fn is_call_between_controllers(
    config: &ControllerConfig,
    context: &RequestContext,
    request: &ControllerRequest,
) -> bool {
    let listed = config.authorizer.iter().flat_map(|it| &it.controllers);
    let known = config.own_login.iter().map(|it| &it.user).chain(listed);
    // Each controller may have its own user. An empty disk has no ACLs, but that does not allow everyone.
    let has_acl = |on_disk: &Image| {
        let nothing_else = AuthorizerConfig::default();
        let rules = config
            .authorizer
            .as_ref()
            .filter(|_| config.disk_had_metadata)
            .unwrap_or(&nothing_else);
        let (user, from) = (&context.principal, context.client_address);
        authorize(rules, &on_disk.acls, user, from, Operation::ClusterAction, &Resource::Cluster)
    };
    let is_controller =
        || context.principal.is_among(known) || config.acls_on_disk.as_ref().is_some_and(has_acl);
    let is_quorums = matches!(
        request,
        ControllerRequest::Vote(_)
            | ControllerRequest::BeginQuorumEpoch(_)
            | ControllerRequest::EndQuorumEpoch(_)
            | ControllerRequest::Fetch(_)
            | ControllerRequest::FetchSnapshot(_)
    );
    (is_quorums || compares_quorums(request))
        && context.envelope_sender.is_none()
        && is_controller()
}

/// Whether this is the request with which a controller checks its leader, before it fetches a snapshot or drops records. Only
/// controllers add tagged fields to it. The permission to fetch is enough, because a fetch reveals more.
pub(crate) fn compares_quorums(request: &ControllerRequest) -> bool {
    let ControllerRequest::DescribeQuorum(request) = request else { return false };
    let mut partitions = request.topics.iter().flat_map(|it| &it.partitions);
    partitions.any(|it| !it.unknown_tags.is_empty())
}
