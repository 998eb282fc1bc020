//! CreateAcls, DeleteAcls, DescribeAcls (KIP-11, 290, 801).

use crate::authorize::{
    CLUSTER_NAME, WILDCARD, parse_cidr, pattern_type, permission_type, resource_type,
};
use crate::decide::old_voters;
use crate::decide::refusal::ApiError;
use crate::lockout::acls_lock_out;
use crate::size::Listed;
use crate::{ControllerConfig, Draft, Env, MAX_RECORDS_PER_USER_OP};
use quorate_base::Uuid;
use quorate_metadata::{Acls, Image, StandardAcl, Str};
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::create_acls_response::AclCreationResult;
use quorate_protocol::messages::delete_acls_request::DeleteAclsFilter;
use quorate_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use quorate_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use quorate_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use quorate_protocol::records::RemoveAccessControlEntryRecord;
use quorate_protocol::{ErrorCode, KStr, MetadataRecord};
use std::collections::BTreeMap;

const NO_AUTHORIZER: &str = "No Authorizer is configured.";
const ANY: i8 = 1;
pub(super) const TWO_PHASE_COMMIT: i8 = 15;
/// The `AclOperation` numbers that an entry may have: 2 (ALL) to 15 (TWO_PHASE_COMMIT).
const OPERATIONS: std::ops::RangeInclusive<i8> = 2..=TWO_PHASE_COMMIT;
/// The `ResourceType` numbers that an entry may have: 2 (TOPIC) to 7 (USER).
const RESOURCE_TYPES: std::ops::RangeInclusive<i8> = 2..=7;

/// Adds the entries that do not exist yet. Each is checked separately. An existing one is a success without a record.
///
/// Errors: SECURITY_DISABLED without an authorizer, INVALID_REQUEST, UNSUPPORTED_VERSION for a range of addresses below
/// metadata.version 4.4-IV1 or an operation that a voter does not know, POLICY_VIOLATION for all if there are more than 10,000.
pub fn create_acls(
    env: &mut Env<'_>,
    draft: &mut Draft,
    request: &CreateAclsRequest,
) -> CreateAclsResponse {
    if env.config.authorizer.is_none() {
        let results = request.creations.iter();
        return CreateAclsResponse {
            results: results
                .map(|_| {
                    creation_failed(&ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER))
                })
                .collect(),
            ..Default::default()
        };
    }
    let cidr = draft.image().features.metadata_version().supports_cidr_acls();
    let start = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let (before, mut changes_cluster) = (draft.image().clone(), false);
    let mut results = Vec::with_capacity(request.creations.len());
    for creation in &request.creations {
        if let Err(refusal) = check_creation(creation, cidr) {
            results.push(creation_failed(&refusal));
            continue;
        }
        let acl = StandardAcl {
            id: Uuid::ZERO,
            resource_type: creation.resource_type,
            resource_name: Str::from(&creation.resource_name),
            pattern_type: creation.resource_pattern_type,
            principal: Str::from(&creation.principal),
            host: Str::from(&creation.host),
            operation: creation.operation,
            permission_type: creation.permission_type,
        };
        // The draft's image also has the entries of this request.
        if !draft.image().acls.contains_equal(&acl) {
            if acl.operation == TWO_PHASE_COMMIT
                && let Err(refusal) = old_voters::TWO_PHASE_COMMIT.check(env, draft.image())
            {
                results.push(creation_failed(&refusal));
                continue;
            }
            let id = new_id(env, draft.image());
            changes_cluster |= acl.resource_type == resource_type::CLUSTER;
            draft.push(StandardAcl { id, ..acl }.to_record());
        }
        results.push(AclCreationResult { error_code: 0, ..Default::default() });
    }
    let refusal = if draft.len() > limit {
        Some(ApiError::too_many_records())
    } else if changes_cluster {
        // Once for all entries, because this goes through all ACLs of the cluster.
        let why = acls_lock_out(env.config, &env.raft, &before, draft.image());
        why.map(|why| ApiError::new(ErrorCode::PolicyViolation, why))
    } else {
        None
    };
    if let Some(refusal) = refusal {
        draft.rollback(start);
        results = request.creations.iter().map(|_| creation_failed(&refusal)).collect();
    }
    CreateAclsResponse { results, ..Default::default() }
}

fn new_id(env: &mut Env<'_>, image: &Image) -> Uuid {
    loop {
        let id = Uuid::random(env.prng);
        if image.acls.get(id).is_none() {
            return id;
        }
    }
}

fn creation_failed(refusal: &ApiError) -> AclCreationResult {
    AclCreationResult {
        error_code: refusal.code(),
        error_message: refusal.text(),
        ..Default::default()
    }
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}

fn check_creation(creation: &AclCreation, cidr: bool) -> Result<(), ApiError> {
    let name = creation.resource_name.as_str();
    if creation.resource_type == resource_type::CLUSTER && name != CLUSTER_NAME {
        let why = format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}");
        return Err(invalid(why));
    }
    if name.is_empty() {
        return Err(invalid("Invalid empty resource name"));
    }
    if !RESOURCE_TYPES.contains(&creation.resource_type) {
        let why = format!("Invalid resourceType {}", any_or_unknown(creation.resource_type));
        return Err(invalid(why));
    }
    let pattern = creation.resource_pattern_type;
    if !matches!(pattern, pattern_type::LITERAL | pattern_type::PREFIXED) {
        return Err(invalid(format!("Invalid patternType {}", pattern_name(pattern))));
    }
    if !OPERATIONS.contains(&creation.operation) {
        return Err(invalid(format!("Invalid operation {}", any_or_unknown(creation.operation))));
    }
    let permission = creation.permission_type;
    if !matches!(permission, permission_type::ALLOW | permission_type::DENY) {
        return Err(invalid(format!("Invalid permissionType {}", any_or_unknown(permission))));
    }
    let principal = creation.principal.as_str();
    if !principal.contains(':') {
        return Err(invalid(format!(
            "Could not parse principal from `{principal}` (no colon is present separating the \
             principal type from the principal name)"
        )));
    }
    check_host(creation.host.as_str(), cidr)
}

fn pattern_name(number: i8) -> &'static str {
    match number {
        pattern_type::MATCH => "MATCH",
        other => any_or_unknown(other),
    }
}

/// In all of Kafka's enumerations, ANY is 1.
fn any_or_unknown(number: i8) -> &'static str {
    if number == ANY { "ANY" } else { "UNKNOWN" }
}

fn check_host(host: &str, cidr: bool) -> Result<(), ApiError> {
    if host.is_empty() {
        return Err(invalid("Host pattern cannot be null or empty"));
    }
    // Other names that are not addresses are kept, as in Kafka, and match no client.
    if !host.contains('/') {
        return Ok(());
    }
    if !cidr {
        let why = format!(
            "Host '{host}' is a range of addresses, which needs metadata.version 4.4-IV1 or higher"
        );
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
    }
    match parse_cidr(host) {
        Some(_) => Ok(()),
        None => Err(invalid(format!("Invalid CIDR notation '{host}': it must be ADDRESS/BITS"))),
    }
}

/// The maximum number of entries that one request may compare, counted per filter. It takes about a tenth of a second.
const COMPARISONS_MAX: usize = 2_000_000;
/// Long names count as one more comparison for each this many bytes.
const COMPARISON_BYTES: usize = 512;

/// The maximum number of entries in one response, counted per filter that matches them.
const MATCHES_MAX: usize = 10 * MAX_RECORDS_PER_USER_OP;

/// The cost of a request's filters so far.
#[derive(Default)]
struct Cost {
    comparisons: usize,
    matches: usize,
    listed: Listed,
}

impl Cost {
    fn is_too_much(&self) -> bool {
        self.comparisons > COMPARISONS_MAX
            || self.matches > MATCHES_MAX
            || self.listed.is_too_much()
    }
}

/// Removes the entries that each filter matches, and returns them.
///
/// Errors: SECURITY_DISABLED without an authorizer, INVALID_REQUEST. The latter is returned for all filters if more
/// than 10,000 entries would be removed, because a partial removal is easily overlooked.
pub fn delete_acls(
    env: &mut Env<'_>,
    draft: &mut Draft,
    request: &DeleteAclsRequest,
) -> DeleteAclsResponse {
    // Each filter's result is independent of the others, so an entry may be in several.
    let before = draft.image().clone();
    let start = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let mut filter_results = Vec::with_capacity(request.filters.len());
    let refuse_all = |why: String| {
        let refused = |_: &DeleteAclsFilter| filter_failed(ErrorCode::InvalidRequest, &why);
        let filter_results = request.filters.iter().map(refused).collect();
        DeleteAclsResponse { filter_results, ..Default::default() }
    };
    let mut cost = Cost::default();
    for filter in &request.filters {
        if env.config.authorizer.is_none() {
            filter_results.push(filter_failed(ErrorCode::SecurityDisabled, NO_AUTHORIZER));
            continue;
        }
        let filter = Filter::of_delete(filter);
        if let Err(why) = filter.check() {
            filter_results.push(filter_failed(ErrorCode::InvalidRequest, why));
            continue;
        }
        let matching = filter.find(&before.acls, &mut cost);
        if cost.is_too_much() {
            draft.rollback(start);
            return refuse_all(format!(
                "{} filters for {} ACLs are too many, or match too much; send them in several requests.",
                request.filters.len(),
                before.acls.len()
            ));
        }
        for acl in &matching {
            if draft.image().acls.get(acl.id).is_none() {
                continue;
            }
            if draft.len() >= limit {
                draft.rollback(start);
                return refuse_all(format!(
                    "More than {MAX_RECORDS_PER_USER_OP} ACLs would be removed at once; remove them in several \
                     requests."
                ));
            }
            draft.push(MetadataRecord::RemoveAccessControlEntry(RemoveAccessControlEntryRecord {
                id: acl.id,
                ..Default::default()
            }));
        }
        filter_results.push(DeleteAclsFilterResult {
            error_message: None,
            matching_acls: matching
                .into_iter()
                .filter(|it| it.has_operation())
                .map(deleted)
                .collect(),
            ..Default::default()
        });
    }
    if let Some(why) = acls_lock_out(env.config, &env.raft, &before, draft.image()) {
        draft.rollback(start);
        return refuse_all(why);
    }
    DeleteAclsResponse { filter_results, ..Default::default() }
}

fn filter_failed(error: ErrorCode, why: &str) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult {
        error_code: error.code(),
        error_message: Some(KStr::from(why)),
        ..Default::default()
    }
}

fn deleted(acl: &StandardAcl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type,
        resource_name: KStr::from(&acl.resource_name),
        pattern_type: acl.pattern_type,
        principal: KStr::from(&acl.principal),
        host: KStr::from(&acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
        error_message: None,
        ..Default::default()
    }
}

/// Lists the entries that the filter matches, grouped by resource.
///
/// Errors: SECURITY_DISABLED without an authorizer, INVALID_REQUEST, POLICY_VIOLATION if there are too many for one
/// response.
pub fn describe_acls(
    config: &ControllerConfig,
    image: &Image,
    request: &DescribeAclsRequest,
) -> DescribeAclsResponse {
    let failed = |error: ErrorCode, why: &str| DescribeAclsResponse {
        error_code: error.code(),
        error_message: Some(KStr::from(why)),
        ..Default::default()
    };
    if config.authorizer.is_none() {
        return failed(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }
    let filter = Filter::of_describe(request);
    // Kafka accepts unknown numbers here; they match nothing.
    if let Err(why) = filter.check_given() {
        return failed(ErrorCode::InvalidRequest, why);
    }
    let mut listed = Listed::default();
    let mut by_resource: BTreeMap<(i8, Str, i8), Vec<AclDescription>> = BTreeMap::new();
    for acl in image.acls.iter().filter(|acl| filter.matches(acl) && acl.has_operation()) {
        listed.add([&acl.resource_name, &acl.principal, &acl.host].map(|it| it.len()));
        if listed.is_too_much() {
            let why = "More ACLs match than one response can hold; filter by one resource type, or one principal.";
            return failed(ErrorCode::PolicyViolation, why);
        }
        let key = (acl.resource_type, acl.resource_name.clone(), acl.pattern_type);
        by_resource.entry(key).or_default().push(AclDescription {
            principal: KStr::from(&acl.principal),
            host: KStr::from(&acl.host),
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        });
    }
    let resources = by_resource
        .into_iter()
        .map(|((resource_type, name, pattern_type), acls)| DescribeAclsResource {
            resource_type,
            resource_name: KStr::from(&name),
            pattern_type,
            acls,
            ..Default::default()
        })
        .collect();
    DescribeAclsResponse { resources, ..Default::default() }
}

/// An `AclBindingFilter`: a missing name or the number 1 (ANY) matches everything.
struct Filter<'a> {
    resource_type: i8,
    resource_name: Option<&'a str>,
    pattern_type: i8,
    principal: Option<&'a str>,
    host: Option<&'a str>,
    operation: i8,
    permission_type: i8,
}

impl<'a> Filter<'a> {
    fn of_delete(filter: &'a DeleteAclsFilter) -> Filter<'a> {
        Filter {
            resource_type: filter.resource_type_filter,
            resource_name: filter.resource_name_filter.as_deref(),
            pattern_type: filter.pattern_type_filter,
            principal: filter.principal_filter.as_deref(),
            host: filter.host_filter.as_deref(),
            operation: filter.operation,
            permission_type: filter.permission_type,
        }
    }

    fn of_describe(filter: &'a DescribeAclsRequest) -> Filter<'a> {
        Filter {
            resource_type: filter.resource_type_filter,
            resource_name: filter.resource_name_filter.as_deref(),
            pattern_type: filter.pattern_type_filter,
            principal: filter.principal_filter.as_deref(),
            host: filter.host_filter.as_deref(),
            operation: filter.operation,
            permission_type: filter.permission_type,
        }
    }

    fn check_given(&self) -> Result<(), &'static str> {
        if self.resource_type == 0 || self.pattern_type == 0 {
            return Err("Unknown patternFilter.");
        }
        if self.operation == 0 || self.permission_type == 0 {
            return Err("Unknown entryFilter.");
        }
        Ok(())
    }

    fn check(&self) -> Result<(), &'static str> {
        let known = |number: i8, highest: i8| (1..=highest).contains(&number);
        if !known(self.resource_type, *RESOURCE_TYPES.end())
            || !known(self.pattern_type, pattern_type::PREFIXED)
        {
            return Err("Unknown patternFilter.");
        }
        if !known(self.operation, *OPERATIONS.end())
            || !known(self.permission_type, permission_type::ALLOW)
        {
            return Err("Unknown entryFilter.");
        }
        Ok(())
    }

    /// The matching entries, or some of them if the cost gets too high. The entries of a named pattern are looked up
    /// instead of scanned.
    fn find<'b>(&self, acls: &'b Acls, cost: &mut Cost) -> Vec<&'b StandardAcl> {
        let is_exact = matches!(self.pattern_type, pattern_type::LITERAL | pattern_type::PREFIXED);
        let candidates: Box<dyn Iterator<Item = &StandardAcl>> = match self.resource_name {
            Some(name) if is_exact && self.resource_type != resource_type::ANY => {
                let principal = self.principal.map(Str::from);
                let (kind, pattern) = (self.resource_type, self.pattern_type);
                Box::new(acls.of_pattern(kind, pattern, Str::from(name), principal))
            }
            _ => Box::new(acls.iter()),
        };
        let own = [self.resource_name, self.principal, self.host];
        let own_bytes: usize = own.into_iter().flatten().map(str::len).sum();
        let mut found = Vec::new();
        for acl in candidates {
            let bytes = acl.resource_name.len() + acl.principal.len() + acl.host.len();
            cost.comparisons += 1 + bytes.min(own_bytes) / COMPARISON_BYTES;
            if self.matches(acl) {
                cost.matches += 1;
                cost.listed.add([&acl.resource_name, &acl.principal, &acl.host].map(|it| it.len()));
                found.push(acl);
            }
            if cost.is_too_much() {
                break;
            }
        }
        // The same order as without the look-up.
        found.sort_by_key(|acl| acl.id);
        found
    }

    fn matches(&self, acl: &StandardAcl) -> bool {
        let any_or = |wanted: i8, any: i8, it: i8| wanted == any || wanted == it;
        any_or(self.resource_type, resource_type::ANY, acl.resource_type)
            && self.matches_pattern(acl)
            && self.principal.is_none_or(|wanted| acl.principal == wanted)
            && self.host.is_none_or(|wanted| acl.host == wanted)
            && any_or(self.operation, ANY, acl.operation)
            && any_or(self.permission_type, permission_type::ANY, acl.permission_type)
    }

    fn matches_pattern(&self, acl: &StandardAcl) -> bool {
        let is_named = |wanted: &str| acl.resource_name == wanted;
        match self.pattern_type {
            pattern_type::MATCH => self.resource_name.is_none_or(|wanted| match acl.pattern_type {
                pattern_type::PREFIXED => wanted.starts_with(acl.resource_name.as_str()),
                _ => is_named(wanted) || acl.resource_name == WILDCARD,
            }),
            pattern_type::ANY => self.resource_name.is_none_or(is_named),
            exact => exact == acl.pattern_type && self.resource_name.is_none_or(is_named),
        }
    }
}
