//! AlterClientQuotas (KIP-546).

use crate::decide::refusal::{ApiError, code_and_text};
use crate::{Draft, Env, MAX_RECORDS_PER_USER_OP, RequestContext};
use quorate_metadata::{QuotaEntity, Str};
use quorate_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use quorate_protocol::messages::alter_client_quotas_response as response;
use quorate_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use quorate_protocol::records::ClientQuotaRecord;
use quorate_protocol::records::client_quota_record::EntityData;
use quorate_protocol::{ErrorCode, KStr, MetadataRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// The valid values of a quota.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Int,
    Long,
    Double,
}

/// Sets and removes quotas. Each entry is checked separately; one invalid operation rejects its entry. An entity that
/// is named twice is rejected, with one error.
///
/// Errors: INVALID_REQUEST; POLICY_VIOLATION for all if there are more than 10,000 records.
pub fn alter_client_quotas(
    _env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let start = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let mut times_named: BTreeMap<QuotaEntity, u32> = BTreeMap::new();
    for entry in &request.entries {
        *times_named.entry(entity_of(entry)).or_default() += 1;
    }
    let mut answered = BTreeSet::new();
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in &request.entries {
        let entity = entity_of(entry);
        if !answered.insert(entity.clone()) {
            continue;
        }
        let before = draft.checkpoint();
        let outcome = match times_named.get(&entity) {
            Some(1) => alter(draft, context, &entity, entry),
            _ => Err(invalid(format!("Ignoring duplicate entity {}", shown(&entity)))),
        };
        if outcome.is_err() {
            draft.rollback(before);
        }
        entries.push(answer(&entity, &outcome));
    }
    if draft.len() > limit {
        draft.rollback(start);
        let refused = Err(ApiError::too_many_records());
        entries = answered.iter().map(|entity| answer(entity, &refused)).collect();
    } else if request.validate_only {
        draft.rollback(start);
    }
    AlterClientQuotasResponse { entries, ..Default::default() }
}

fn answer(entity: &QuotaEntity, outcome: &Result<(), ApiError>) -> response::EntryData {
    let (error_code, error_message) = code_and_text(outcome);
    let parts = entity.parts().iter().map(|(kind, name)| response::EntityData {
        entity_type: KStr::from(kind),
        entity_name: name.as_ref().map(KStr::from),
        ..Default::default()
    });
    response::EntryData { error_code, error_message, entity: parts.collect(), ..Default::default() }
}

fn shown(entity: &QuotaEntity) -> String {
    let part = |(kind, name): &(Str, Option<Str>)| match name {
        Some(name) => format!("{kind}={name}"),
        None => format!("default {kind}"),
    };
    entity.parts().iter().map(part).collect::<Vec<_>>().join(", ")
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}

fn entity_of(entry: &EntryData) -> QuotaEntity {
    QuotaEntity::new(
        entry
            .entity
            .iter()
            .map(|part| (Str::from(&part.entity_type), part.entity_name.as_ref().map(Str::from))),
    )
}

fn alter(
    draft: &mut Draft,
    context: &RequestContext,
    entity: &QuotaEntity,
    entry: &EntryData,
) -> Result<(), ApiError> {
    let allowed = quotas_for(entity, &context.unknown_hosts)?;
    let mut keys = BTreeSet::new();
    // Only once, because it compares names that may be long. No key is changed twice.
    let limits = draft.image().client_quotas.get(entity).cloned();
    for op in &entry.ops {
        if !keys.insert(&op.key) {
            return Err(invalid(format!("Ignoring duplicate key {} of {}", op.key, shown(entity))));
        }
        let current = limits.as_ref().and_then(|it| it.get(op.key.as_str())).copied();
        // An existing quota can always be removed, whatever its name is.
        if op.remove {
            if current.is_some() {
                draft.push(record(entity, op));
            }
            continue;
        }
        let Some((_, kind)) = allowed.iter().find(|(name, _)| op.key == *name) else {
            return Err(invalid(format!("Invalid configuration key {}", op.key)));
        };
        check_value(op, *kind)?;
        if current != Some(op.value) {
            draft.push(record(entity, op));
        }
    }
    Ok(())
}

/// The quotas that this entity may have. `unknown_hosts` are host names without an address.
fn quotas_for(
    entity: &QuotaEntity,
    unknown_hosts: &[Str],
) -> Result<&'static [(&'static str, Kind)], ApiError> {
    if entity.parts().is_empty() {
        return Err(invalid("Invalid empty client quota entity"));
    }
    let (mut clients, mut ip) = (0, None);
    for (kind, name) in entity.parts() {
        match kind.as_str() {
            USER | CLIENT_ID => clients += 1,
            IP => ip = Some(name.as_deref()),
            other => return Err(invalid(format!("Unhandled client quota entity type: {other}"))),
        }
        if name.as_deref() == Some("") {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
    }
    match ip {
        None => Ok(&[
            ("producer_byte_rate", Kind::Long),
            ("consumer_byte_rate", Kind::Long),
            ("request_percentage", Kind::Double),
            ("controller_mutation_rate", Kind::Double),
        ]),
        Some(_) if clients > 0 => Err(invalid(
            "Invalid quota entity combination, an IP entity cannot be combined with user or client-id.",
        )),
        Some(Some(host))
            if !(is_address(host) || is_host_name(host))
                || unknown_hosts.iter().any(|it| **it == *host) =>
        {
            Err(invalid(format!("{host} is not a valid IP or resolvable host.")))
        }
        Some(_) => Ok(&[("connection_creation_rate", Kind::Int)]),
    }
}

/// The host names in quotas. Names that cannot be resolved must be in the request's [`RequestContext::unknown_hosts`]:
/// brokers resolve the names when they read the quotas, and one unknown name makes them ignore all other quotas too
/// (seen in 4.3.0).
pub fn hosts_to_look_up(request: &AlterClientQuotasRequest) -> BTreeSet<Str> {
    let sets = request.entries.iter().filter(|entry| entry.ops.iter().any(|op| !op.remove));
    let names = sets.flat_map(|entry| &entry.entity).filter(|part| part.entity_type == *IP);
    names
        .filter_map(|part| part.entity_name.as_ref())
        .filter(|name| !is_address(name) && is_host_name(name))
        .map(Str::from)
        .collect()
}

fn is_address(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok() || is_short_ipv4(text)
}

fn is_host_name(text: &str) -> bool {
    let label = |label: &str| {
        !label.is_empty()
            && label.len() <= 63
            && label.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-' || c == b'_')
    };
    // The C library reads `0x7f.1` as an address, and Java refuses it.
    let is_number = |it: &str| match it.to_ascii_lowercase().strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|c| c.is_ascii_hexdigit()),
        None => it.bytes().all(|c| c.is_ascii_digit()),
    };
    let all_numeric = text.split('.').all(is_number);
    !all_numeric && text.split('.').all(label)
}

/// `127.1` and even `2130706433` are valid old forms of addresses: the last number fills the remaining bytes. Java accepts them only up
/// to 15 characters.
fn is_short_ipv4(text: &str) -> bool {
    let number = |it: &str| it.bytes().all(|it| it.is_ascii_digit()).then(|| it.parse().ok())?;
    let numbers: Option<Vec<u64>> = text.split('.').map(number).collect();
    let Some((last, leading)) = numbers.as_deref().and_then(<[u64]>::split_last) else {
        return false;
    };
    let bits_left = 32_u32.saturating_sub(8 * leading.len() as u32);
    text.len() <= 15
        && bits_left > 0
        && leading.iter().all(|it| *it <= 255)
        && *last < 1 << bits_left
}

fn check_value(op: &OpData, kind: Kind) -> Result<(), ApiError> {
    if !op.value.is_finite() {
        return Err(invalid(format!("Quota {} must be a finite number", op.key)));
    }
    if op.value <= 0.0 {
        return Err(invalid(format!("Quota {} must be greater than 0", op.key)));
    }
    let (name, largest) = match kind {
        Kind::Double => return Ok(()),
        Kind::Int => ("an INT", f64::from(i32::MAX)),
        Kind::Long => ("a LONG", i64::MAX as f64),
    };
    if op.value > largest {
        return Err(invalid(format!("Proposed value for {} is too large for {name}.", op.key)));
    }
    // Kafka accepts values slightly above a whole number, but not below.
    if op.value.fract() > 1e-6 {
        return Err(invalid(format!("{} cannot be a fractional value.", op.key)));
    }
    Ok(())
}

fn record(entity: &QuotaEntity, op: &OpData) -> MetadataRecord {
    let parts = entity.parts().iter().map(|(kind, name)| EntityData {
        entity_type: KStr::from(kind),
        entity_name: name.as_ref().map(KStr::from),
        ..Default::default()
    });
    MetadataRecord::ClientQuota(ClientQuotaRecord {
        entity: parts.collect(),
        key: op.key.clone(),
        value: if op.remove { 0.0 } else { op.value },
        remove: op.remove,
        ..Default::default()
    })
}

#[cfg(test)]
#[test]
fn numbers_that_java_refuses_are_no_hosts() {
    let is_host = |it| is_address(it) || is_host_name(it);
    assert_eq!(
        ["010.001.002.003", "0x.example", "0010.001.002.003", "0x7f.1"].map(is_host),
        [true, true, false, false]
    );
}
