//! Authorization by the ACLs in the image, like Kafka's StandardAuthorizer (KIP-801).

use crate::{Operation, Principal, RequestContext, Resource};
use quorate_metadata::{Acls, Patterns, StandardAcl, Str};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

/// `authorizer.class.name=…StandardAuthorizer` with its settings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthorizerConfig {
    /// `super.users`: may do everything, whatever the ACLs say.
    pub super_users: Vec<Principal>,
    /// `allow.everyone.if.no.acl.found`: decides for resources without any ACL.
    pub allow_everyone_if_no_acl_found: bool,
    /// `quorate.controller.principals`: only these may act as controllers. If empty, all with CLUSTER_ACTION may.
    pub controllers: Vec<Principal>,
}

impl AuthorizerConfig {
    /// Whether the principal may do everything, whatever the ACLs say.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        principal.is_among(&self.super_users)
    }

    /// Whether `quorate.controller.principals` lets the principal act as a controller.
    pub fn may_be_controller(&self, principal: &Principal) -> bool {
        // A broker can create a token for any owner, and has the key that derives all tokens.
        let has_own_secret = !principal.token_authenticated;
        self.controllers.is_empty() || (has_own_secret && principal.is_among(&self.controllers))
    }

    /// The same for the sender of a request. A broker decides whose name is in an Envelope.
    pub fn may_come_from_controller(&self, context: &RequestContext) -> bool {
        (self.controllers.is_empty() || context.envelope_sender.is_none())
            && self.may_be_controller(&context.principal)
    }
}

/// Kafka's `ResourceType` numbers.
pub mod resource_type {
    /// Matches every type; only in filters.
    pub const ANY: i8 = 1;
    /// A topic.
    pub const TOPIC: i8 = 2;
    /// A consumer group.
    pub const GROUP: i8 = 3;
    /// The cluster.
    pub const CLUSTER: i8 = 4;
    /// A delegation token.
    pub const DELEGATION_TOKEN: i8 = 6;
    /// A user, for delegation tokens of others.
    pub const USER: i8 = 7;
}

/// Kafka's `PatternType` numbers.
pub mod pattern_type {
    /// Matches literal and prefixed patterns with exactly this name; only in filters.
    pub const ANY: i8 = 1;
    /// Matches all patterns that apply to a resource with this name; only in filters.
    pub const MATCH: i8 = 2;
    /// The name itself, or `*` for all names.
    pub const LITERAL: i8 = 3;
    /// All names with this prefix.
    pub const PREFIXED: i8 = 4;
}

/// Kafka's `AclPermissionType` numbers.
pub mod permission_type {
    /// Matches both; only in filters.
    pub const ANY: i8 = 1;
    /// Forbids.
    pub const DENY: i8 = 2;
    /// Allows.
    pub const ALLOW: i8 = 3;
}

/// The literal name that matches every resource of a type.
pub const WILDCARD: &str = "*";
/// The one name of the cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// `AclOperation.ALL`.
pub(crate) const OPERATION_ALL: i8 = 2;
pub(crate) const WILDCARD_PRINCIPAL: &str = "User:*";

/// Whether the principal may do this from this address. A deny beats every allow. If the resource has no ACL at all,
/// the configuration decides.
pub fn authorize(
    config: &AuthorizerConfig,
    acls: &Acls,
    principal: &Principal,
    address: IpAddr,
    operation: Operation,
    resource: &Resource<'_>,
) -> bool {
    let caller = Caller::new(principal, address);
    config.is_super_user(principal)
        || authorize_counted(config, acls, &caller, operation, resource_key(resource)).0
}

/// A principal and its address, in the form in which ACLs contain them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Caller {
    principals: [Str; 2],
    address: IpAddr,
    address_text: String,
}

impl Caller {
    pub(crate) fn new(principal: &Principal, address: IpAddr) -> Caller {
        let address = address.to_canonical();
        let principals = [Str::from(WILDCARD_PRINCIPAL), Str::from(principal.to_string())];
        Caller { principals, address, address_text: java_text(address) }
    }

    /// True if the ACL is for this principal, or for all, and for this address.
    pub(crate) fn is_meant_by(&self, acl: &StandardAcl) -> bool {
        self.principals.contains(&acl.principal) && self.is_host(&acl.host)
    }

    /// `*`, the address itself, or (from metadata.version 4.4-IV1 on) a range in CIDR notation.
    fn is_host(&self, host: &str) -> bool {
        if host == WILDCARD {
            return true;
        }
        parse_cidr(host).map_or(host == self.address_text, |it| it.contains(&self.address))
    }
}

/// What an ACL that is meant for the caller says about an operation. `None` if nothing.
pub(crate) fn verdict(acl: &StandardAcl, operation: Operation) -> Option<bool> {
    let exact = acl.operation == OPERATION_ALL || acl.operation == operation as i8;
    match acl.permission_type == permission_type::DENY {
        true => exact.then_some(false),
        false => (exact || implies(acl.operation, operation)).then_some(true),
    }
}

/// The decision for a principal that is not a super user, and the number of ACLs and look-ups that it took.
pub(crate) fn authorize_counted(
    config: &AuthorizerConfig,
    acls: &Acls,
    caller: &Caller,
    operation: Operation,
    (kind, name): (i8, &str),
) -> (bool, usize) {
    let Patterns { found, lookups: mut work } = acls.patterns(kind, name);
    let mut allowed = false;
    for (pattern_type, pattern) in &found {
        for principal in &caller.principals {
            work += 1;
            let (pattern, principal) = (pattern.clone(), Some(principal.clone()));
            for acl in acls.of_pattern(kind, *pattern_type, pattern, principal) {
                work += 1;
                match verdict(acl, operation).filter(|_| caller.is_host(&acl.host)) {
                    Some(false) => return (false, work),
                    Some(true) => allowed = true,
                    None => {}
                }
            }
        }
    }
    if allowed || !config.allow_everyone_if_no_acl_found {
        return (allowed, work);
    }
    let mut all = found.into_iter().map(|(pattern_type, pattern)| {
        work += 1;
        acls.of_pattern(kind, pattern_type, pattern, None).next()
    });
    let spoken_of = all.any(|it| it.is_some());
    (!spoken_of, work)
}

pub(crate) fn resource_key<'a>(resource: &Resource<'a>) -> (i8, &'a str) {
    match resource {
        Resource::Cluster => (resource_type::CLUSTER, CLUSTER_NAME),
        Resource::Topic(name) => (resource_type::TOPIC, name),
        Resource::Group(name) => (resource_type::GROUP, name),
        Resource::DelegationToken(id) => (resource_type::DELEGATION_TOKEN, id),
        Resource::User(name) => (resource_type::USER, name),
    }
}

/// A permission to change or use a resource includes the permission to describe it. A deny implies nothing else.
fn implies(held: i8, wanted: Operation) -> bool {
    use Operation as O;
    match wanted {
        O::Describe => [O::Read, O::Write, O::Delete, O::Alter].iter().any(|it| *it as i8 == held),
        O::DescribeConfigs => held == O::AlterConfigs as i8,
        _ => false,
    }
}

/// Kafka compares strings, and Java writes IPv6 addresses without `::`. So an ACL for `::1` matches no client in Kafka,
/// and must not match here either: controllers and brokers have to agree.
fn java_text(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}

/// The addresses of a network in CIDR notation; `None` for anything else.
pub(crate) fn parse_cidr(host: &str) -> Option<RangeInclusive<IpAddr>> {
    let (network, bits) = host.split_once('/')?;
    let bits: u32 = bits.parse().ok()?;
    match network.parse().ok()? {
        IpAddr::V4(it) if bits <= Ipv4Addr::BITS => {
            let rest = Ipv4Addr::from_bits(u32::MAX.unbounded_shr(bits));
            Some((it & !rest).into()..=(it | rest).into())
        }
        IpAddr::V6(it) if bits <= Ipv6Addr::BITS => {
            let rest = Ipv6Addr::from_bits(u128::MAX.unbounded_shr(bits));
            Some((it & !rest).into()..=(it | rest).into())
        }
        _ => None,
    }
}
