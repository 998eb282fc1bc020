//! Delegation tokens: create, renew, expire, and the removal of expired ones (KIP-48, 900).

use crate::decide::scram::hmac;
use crate::{Draft, Env, Operation, Principal, RequestContext, Resource};
use bytes::Bytes;
use hmac::Hmac;
use quorate_base::Uuid;
use quorate_metadata::{DelegationToken, Image, Str};
use quorate_protocol::messages::create_delegation_token_request::CreatableRenewers;
use quorate_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenResponse,
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse, RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
};
use quorate_protocol::mutants::skips_length_checks;
use quorate_protocol::records::RemoveDelegationTokenRecord;
use quorate_protocol::{AnyResponse, ErrorCode, KStr, MetadataRecord};
use sha2::Sha512;
use std::time::Duration;

/// First version of CreateDelegationToken whose response contains the requester.
const FIRST_VERSION_WITH_REQUESTER: i16 = 3;

/// Longest name of a principal including its type, in bytes. The longest ones are distinguished names of certificates.
pub const PRINCIPAL_BYTES_MAX: usize = 512;
/// Principals that may renew a token, in addition to the owner.
pub const RENEWERS_MAX: usize = 10;
/// The maximum number of tokens of one principal at a time. Every user may create some, and every controller and broker
/// keeps them.
pub const TOKENS_PER_OWNER_MAX: usize = 5_000;
/// The maximum number of tokens of a cluster at a time, including expired ones that are not removed yet.
pub const TOKENS_MAX: usize = 100_000;

/// Creates a token for its owner (by default the requester).
///
/// Errors: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, DELEGATION_TOKEN_AUTHORIZATION_FAILED, DELEGATION_TOKEN_AUTH_DISABLED,
/// UNSUPPORTED_VERSION, INVALID_PRINCIPAL_TYPE, INVALID_REQUEST for names that are too long and for too many renewers,
/// POLICY_VIOLATION if the owner or the cluster has too many tokens.
pub fn create_delegation_token(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = &context.principal;
    let named = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let owner = match named {
        Some(name) => Principal {
            kind: Str::from(request.owner_principal_type.as_deref().unwrap_or("User")),
            name: Str::from(name),
            token_authenticated: false,
        },
        None => requester.clone(),
    };
    // A certificate or a token can have a longer name than any response can hold.
    let shown = |name: &Str| {
        if i16::try_from(name.len()).is_ok() { KStr::from(name) } else { KStr::default() }
    };
    let mut response = CreateDelegationTokenResponse {
        principal_type: KStr::from(&owner.kind),
        principal_name: shown(&owner.name),
        ..Default::default()
    };
    if context.api_version >= FIRST_VERSION_WITH_REQUESTER {
        response.token_requester_principal_type = KStr::from(&requester.kind);
        response.token_requester_principal_name = shown(&requester.name);
    }
    let refused = check_requester(env, draft.image(), context, &owner).inspect_err(|_| {
        response.issue_timestamp_ms = -1;
        response.expiry_timestamp_ms = -1;
        response.max_timestamp_ms = -1;
    });
    let people = [owner.to_string(), requester.to_string()];
    let allowed = refused.and_then(|()| secret(env, draft.image())).and_then(|secret| {
        let renewers = check_people(&people, &request.renewers)?;
        make_room(draft, &Str::from(people[0].as_str()), env.now.wall_ms)?;
        Ok((secret, renewers))
    });
    let (secret, renewers) = match allowed {
        Ok(allowed) => allowed,
        Err(error) => {
            response.error_code = error.code();
            return response;
        }
    };
    let now_ms = env.now.wall_ms;
    let settings = &env.config.settings.delegation_tokens;
    let longest = millis(settings.max_lifetime);
    let requested = Some(request.max_lifetime_ms).filter(|it| *it > 0);
    let max_timestamp_ms = now_ms.saturating_add(requested.map_or(longest, |it| it.min(longest)));
    let token = DelegationToken {
        token_id: Str::from(Uuid::random(env.prng).to_string()),
        owner: Str::from(people[0].as_str()),
        requester: Str::from(people[1].as_str()),
        renewers,
        issue_timestamp_ms: now_ms,
        max_timestamp_ms,
        expiration_timestamp_ms: now_ms
            .saturating_add(millis(settings.expiry_time))
            .min(max_timestamp_ms),
    };
    draft.push(token.to_record());
    response.issue_timestamp_ms = token.issue_timestamp_ms;
    response.expiry_timestamp_ms = token.expiration_timestamp_ms;
    response.max_timestamp_ms = token.max_timestamp_ms;
    response.hmac = token_hmac(&secret, &token.token_id);
    response.token_id = KStr::from(&token.token_id);
    response
}

/// The renewers for the record. Returns an error if there are too many, or if any name is too long.
fn check_people(people: &[String], renewers: &[CreatableRenewers]) -> Result<Vec<Str>, ErrorCode> {
    if renewers.iter().any(|it| it.principal_type != "User") {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let length = |it: &CreatableRenewers| it.principal_type.len() + 1 + it.principal_name.len();
    let fits = people.iter().map(String::len).chain(renewers.iter().map(length));
    let fits = fits.max().is_none_or(|longest| longest <= PRINCIPAL_BYTES_MAX);
    if (!fits || renewers.len() > RENEWERS_MAX) && !skips_length_checks() {
        return Err(ErrorCode::InvalidRequest);
    }
    let named = |it: &CreatableRenewers| format!("{}:{}", it.principal_type, it.principal_name);
    Ok(renewers.iter().map(|it| Str::from(named(it))).collect())
}

/// Removes an expired token to make room for a new one.
fn make_room(draft: &mut Draft, owner: &Str, now_ms: i64) -> Result<(), ErrorCode> {
    let tokens = &draft.image().delegation_tokens;
    if tokens.owned_by(owner) >= TOKENS_PER_OWNER_MAX {
        let first = tokens.first_to_expire(owner).filter(|it| is_expired(it, now_ms));
        let Some(expired) = first.map(|it| it.token_id.clone()) else {
            return Err(ErrorCode::PolicyViolation);
        };
        remove(draft, &expired);
        return Ok(());
    }
    if tokens.len() >= TOKENS_MAX { Err(ErrorCode::PolicyViolation) } else { Ok(()) }
}

/// The limit that a rejected request exceeded. The response has no field for it.
pub(crate) fn explain_refusal(response: &AnyResponse) -> Option<String> {
    let AnyResponse::CreateDelegationToken(response) = response else { return None };
    match ErrorCode::from_code(response.error_code)? {
        ErrorCode::PolicyViolation => Some(format!(
            "a principal may have {TOKENS_PER_OWNER_MAX} delegation tokens at a time, and the cluster {TOKENS_MAX}: \
             expire those that are not needed with kafka-delegation-tokens --expire"
        )),
        ErrorCode::InvalidRequest => Some(format!(
            "a delegation token may have {RENEWERS_MAX} renewers, and names of {PRINCIPAL_BYTES_MAX} bytes with \
             their type"
        )),
        _ => None,
    }
}

fn check_requester(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    owner: &Principal,
) -> Result<(), ErrorCode> {
    check_channel(context)?;
    let requester = &context.principal;
    let for_itself = owner.kind == requester.kind && owner.name == requester.name;
    let user = owner.to_string();
    let may = |operation| env.authorize(image, context, operation, Resource::User(&user));
    if !for_itself && !may(Operation::CreateTokens) {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    Ok(())
}

/// A token is a secret, so only authenticated clients get one, and not those that authenticated with a token. The
/// broker has already checked forwarded requests. Every unauthenticated client has the same name.
fn check_channel(context: &RequestContext) -> Result<(), ErrorCode> {
    let anonymous = Principal::anonymous();
    let is_anonymous =
        context.principal.kind == anonymous.kind && context.principal.name == anonymous.name;
    if context.principal.token_authenticated || (is_anonymous && !context.forwarded) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    Ok(())
}

/// The key from which tokens are derived, if tokens are enabled.
fn secret(env: &Env<'_>, image: &Image) -> Result<Str, ErrorCode> {
    let secret = env.config.settings.delegation_tokens.secret_key.as_ref();
    let secret = secret.ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    if !image.features.metadata_version().supports_delegation_tokens() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(Str::from(secret.reveal()))
}

/// Extends a token's expiry, at most to its maximum.
///
/// Errors: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, DELEGATION_TOKEN_AUTH_DISABLED, UNSUPPORTED_VERSION,
/// DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_EXPIRED, DELEGATION_TOKEN_OWNER_MISMATCH.
pub fn renew_delegation_token(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let outcome = find_token(env, draft.image(), context, &request.hmac).and_then(|token| {
        check_not_expired(env, &token)?;
        check_owner_or_renewer(&token, &context.principal)?;
        let longest = millis(env.config.settings.delegation_tokens.expiry_time);
        let requested = Some(request.renew_period_ms).filter(|it| *it > 0);
        Ok(extend_lifetime(env, draft, &token, requested.map_or(longest, |it| it.min(longest))))
    });
    match outcome {
        Ok(expiry_timestamp_ms) => {
            RenewDelegationTokenResponse { expiry_timestamp_ms, ..Default::default() }
        }
        Err(error) => RenewDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms: expiry_of_failure(error),
            ..Default::default()
        },
    }
}

/// Changes a token's expiry; a negative period ends it at once.
///
/// Errors: as for [`renew_delegation_token`], but the owner is checked before the expiry.
pub fn expire_delegation_token(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let outcome = find_token(env, draft.image(), context, &request.hmac).and_then(|token| {
        check_owner_or_renewer(&token, &context.principal)?;
        if request.expiry_time_period_ms < 0 {
            remove(draft, &token.token_id);
            return Ok(env.now.wall_ms);
        }
        check_not_expired(env, &token)?;
        Ok(extend_lifetime(env, draft, &token, request.expiry_time_period_ms))
    });
    match outcome {
        Ok(expiry_timestamp_ms) => {
            ExpireDelegationTokenResponse { expiry_timestamp_ms, ..Default::default() }
        }
        Err(error) => ExpireDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms: expiry_of_failure(error),
            ..Default::default()
        },
    }
}

/// Kafka's responses differ in this field.
fn expiry_of_failure(error: ErrorCode) -> i64 {
    if error == ErrorCode::DelegationTokenRequestNotAllowed { -1 } else { 0 }
}

/// Kafka's controllers advertise this API but do not respond to it. Its response contains the secrets of tokens.
/// Brokers send them to authenticated clients; a controller sends them to no client.
pub fn describe_delegation_token() -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse {
        error_code: ErrorCode::DelegationTokenRequestNotAllowed.code(),
        ..Default::default()
    }
}

/// Removes expired tokens.
pub fn sweep_expired_tokens(env: &mut Env<'_>, draft: &mut Draft) {
    let now_ms = env.now.wall_ms;
    let expired: Vec<Str> = draft
        .image()
        .delegation_tokens
        .iter()
        .filter(|token| is_expired(token, now_ms))
        .map(|token| token.token_id.clone())
        .collect();
    for token_id in expired {
        remove(draft, &token_id);
    }
}

/// The token with this secret.
fn find_token(
    env: &mut Env<'_>,
    image: &Image,
    context: &RequestContext,
    secret_of_token: &[u8],
) -> Result<DelegationToken, ErrorCode> {
    check_channel(context)?;
    let secret = secret(env, image)?;
    let tokens = &image.delegation_tokens;
    let found = env.token_secrets.find(&secret, tokens, secret_of_token);
    found.and_then(|id| tokens.get(id)).cloned().ok_or(ErrorCode::DelegationTokenNotFound)
}

/// A requester that created the token for another owner has no rights to it.
fn check_owner_or_renewer(token: &DelegationToken, who: &Principal) -> Result<(), ErrorCode> {
    let who = who.to_string();
    let may = token.owner == who.as_str() || token.renewers.iter().any(|it| *it == who.as_str());
    if may { Ok(()) } else { Err(ErrorCode::DelegationTokenOwnerMismatch) }
}

fn check_not_expired(env: &Env<'_>, token: &DelegationToken) -> Result<(), ErrorCode> {
    if is_expired(token, env.now.wall_ms) {
        return Err(ErrorCode::DelegationTokenExpired);
    }
    Ok(())
}

fn is_expired(token: &DelegationToken, now_ms: i64) -> bool {
    token.max_timestamp_ms < now_ms || token.expiration_timestamp_ms < now_ms
}

fn extend_lifetime(
    env: &Env<'_>,
    draft: &mut Draft,
    token: &DelegationToken,
    period_ms: i64,
) -> i64 {
    let requested = env.now.wall_ms.saturating_add(period_ms);
    let expiration_timestamp_ms = requested.min(token.max_timestamp_ms);
    let prolonged = DelegationToken { expiration_timestamp_ms, ..token.clone() };
    draft.push(prolonged.to_record());
    expiration_timestamp_ms
}

fn remove(draft: &mut Draft, token_id: &Str) {
    draft.push(MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord {
        token_id: KStr::from(token_id),
        ..Default::default()
    }));
}

/// A token's secret, which every node with the shared key can derive.
pub fn token_hmac(secret_key: &str, token_id: &str) -> Bytes {
    hmac::<Hmac<Sha512>>(secret_key.as_bytes(), token_id.as_bytes())
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
