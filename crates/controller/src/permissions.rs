//! Authorization of all names in a request.
//!
//! A request may contain 10,000 names, and thousands of ACLs may apply to each. So the cost of a request is limited: once
//! its names have cost about as much as reading all ACLs does, all ACLs are read, and what they say about this client is
//! kept for the remaining names. The decisions are those of [`authorize`](crate::authorize).

use crate::authorize::{
    AuthorizerConfig, Caller, WILDCARD, authorize_counted, pattern_type, resource_key, verdict,
};
use crate::{ControllerConfig, Operation, Principal, RequestContext, Resource};
use quorate_metadata::{Acls, Image, StandardAcl, Str};
use std::cell::RefCell;
use std::net::IpAddr;

/// A look-up takes about as long as reading this many ACLs in order.
const ACLS_PER_LOOKUP: usize = 4;

/// What is known about the permissions of a client, for one request.
#[derive(Debug, Default)]
pub struct Permissions(RefCell<Vec<Known>>);

/// The permissions for one operation on one type of resource.
#[derive(Debug)]
struct Known {
    /// The ACLs from which the other fields were derived.
    acls: Acls,
    principal: Principal,
    address: IpAddr,
    operation: Operation,
    resource_type: i8,
    caller: Caller,
    is_super: bool,
    work: usize,
    /// Set once single names have cost too much.
    rules: Option<Rules>,
}

impl Permissions {
    /// Whether the client may do this, by the ACLs in `image`. Everything is allowed without an authorizer.
    pub(crate) fn may(
        &self,
        config: &ControllerConfig,
        image: &Image,
        context: &RequestContext,
        operation: Operation,
        resource: &Resource<'_>,
    ) -> bool {
        config.authorizer.as_ref().is_none_or(|authorizer| {
            let client = (&context.principal, context.client_address);
            self.allow(authorizer, &image.acls, client, operation, resource)
        })
    }

    /// The same decision as that of [`authorize`](crate::authorize).
    pub fn allow(
        &self,
        config: &AuthorizerConfig,
        acls: &Acls,
        (principal, address): (&Principal, IpAddr),
        operation: Operation,
        resource: &Resource<'_>,
    ) -> bool {
        let (resource_type, name) = resource_key(resource);
        let mut all = self.0.borrow_mut();
        let position = all.iter().position(|it| {
            (it.operation, it.resource_type, it.address) == (operation, resource_type, address)
                && it.principal == *principal
                && it.acls.is_same(acls)
        });
        let position = position.unwrap_or_else(|| {
            all.push(Known {
                acls: acls.clone(),
                principal: principal.clone(),
                address,
                operation,
                resource_type,
                caller: Caller::new(principal, address),
                is_super: config.is_super_user(principal),
                work: 0,
                rules: None,
            });
            all.len() - 1
        });
        let known = &mut all[position];
        known.is_super || known.allow(config, name)
    }

    /// The number of ACLs and look-ups so far. Tests check that a single request cannot make it large.
    pub fn work(&self) -> usize {
        self.0.borrow().iter().map(|it| it.work).sum()
    }
}

impl Known {
    fn allow(&mut self, config: &AuthorizerConfig, name: &str) -> bool {
        if self.rules.is_none() && self.work * ACLS_PER_LOOKUP > self.acls.len() {
            self.rules = Some(Rules::new(config, self));
            self.work += self.acls.len();
        }
        if let Some(rules) = &self.rules {
            self.work += 1;
            return rules.allow(name);
        }
        let resource = (self.resource_type, name);
        let (allowed, work) =
            authorize_counted(config, &self.acls, &self.caller, self.operation, resource);
        self.work += work;
        allowed
    }
}

/// What all ACLs say about one client, operation and type of resource.
#[derive(Debug, Default)]
struct Rules {
    denied: Names,
    allowed: Names,
    /// The names with any ACL, if all others are allowed.
    with_acls: Option<Names>,
}

impl Rules {
    fn new(config: &AuthorizerConfig, known: &Known) -> Rules {
        let mut rules = Rules::default();
        let mut with_acls = config.allow_everyone_if_no_acl_found.then(Names::default);
        for acl in known.acls.of_type(known.resource_type) {
            with_acls.iter_mut().for_each(|it| it.add(acl));
            if !known.caller.is_meant_by(acl) {
                continue;
            }
            match verdict(acl, known.operation) {
                Some(true) => rules.allowed.add(acl),
                Some(false) => rules.denied.add(acl),
                None => {}
            }
        }
        Rules { with_acls, ..rules }
    }

    fn allow(&self, name: &str) -> bool {
        !self.denied.contain(name)
            && (self.allowed.contain(name)
                || self.with_acls.as_ref().is_some_and(|it| !it.contain(name)))
    }
}

/// The names to which some ACLs apply.
#[derive(Debug, Default)]
struct Names {
    /// Sorted. May contain `*` for all names.
    literal: Vec<Str>,
    /// Sorted. None is a prefix of another one, so at most one is a prefix of a name: the last one that is not after it.
    prefixes: Vec<Str>,
}

impl Names {
    /// ACLs have to be added in the order of [`Acls::of_type`].
    fn add(&mut self, acl: &StandardAcl) {
        let name = &acl.resource_name;
        match acl.pattern_type {
            pattern_type::LITERAL if self.literal.last() != Some(name) => {
                self.literal.push(name.clone());
            }
            pattern_type::PREFIXED
                if !self.prefixes.last().is_some_and(|it| name.starts_with(it.as_str())) =>
            {
                self.prefixes.push(name.clone());
            }
            _ => {}
        }
    }

    fn contain(&self, name: &str) -> bool {
        let is_literal = |name: &str| self.literal.binary_search_by(|it| (**it).cmp(name)).is_ok();
        let after = self.prefixes.partition_point(|it| it.as_str() <= name);
        let prefix = after.checked_sub(1).map(|at| self.prefixes[at].as_str());
        prefix.is_some_and(|it| name.starts_with(it)) || is_literal(WILDCARD) || is_literal(name)
    }
}
