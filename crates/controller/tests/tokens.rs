//! Delegation tokens: errors, content and lifetime.

use crate::desk;
use crate::desk::{Desk, NOW_MS, name};
use bytes::Bytes;
use quorate_config::Secret;
use quorate_controller::decide::tokens::{
    PRINCIPAL_BYTES_MAX, RENEWERS_MAX, TOKENS_MAX, TOKENS_PER_OWNER_MAX, create_delegation_token,
    describe_delegation_token, expire_delegation_token, renew_delegation_token,
    sweep_expired_tokens, token_hmac,
};
use quorate_protocol::header::encode_response;
use quorate_protocol::messages::create_delegation_token_request::CreatableRenewers;
use quorate_protocol::messages::*;
use quorate_protocol::records::{DelegationTokenRecord, RemoveDelegationTokenRecord};
use quorate_protocol::{ApiKey, KStr, MetadataRecord};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

fn desk() -> Desk {
    let mut desk = Desk::at(30);
    desk.config.settings.delegation_tokens.secret_key = Some(Secret::new("s3cret"));
    desk.ask_as("alice");
    desk.context.api_version = 3;
    desk
}

fn create(
    desk: &mut Desk,
    request: CreateDelegationTokenRequest,
) -> (CreateDelegationTokenResponse, Vec<MetadataRecord>) {
    desk.decide(|env, draft, context| create_delegation_token(env, draft, context, &request))
}

fn renew(desk: &mut Desk, hmac: &[u8], renew_period_ms: i64) -> (&'static str, i64) {
    let hmac = Bytes::copy_from_slice(hmac);
    let request = RenewDelegationTokenRequest { hmac, renew_period_ms, ..Default::default() };
    let (response, _) =
        desk.decide(|env, draft, context| renew_delegation_token(env, draft, context, &request));
    (name(response.error_code), response.expiry_timestamp_ms)
}

fn expire(desk: &mut Desk, hmac: &[u8], expiry_time_period_ms: i64) -> (&'static str, i64) {
    let hmac = Bytes::copy_from_slice(hmac);
    let request =
        ExpireDelegationTokenRequest { hmac, expiry_time_period_ms, ..Default::default() };
    let (response, _) =
        desk.decide(|env, draft, context| expire_delegation_token(env, draft, context, &request));
    (name(response.error_code), response.expiry_timestamp_ms)
}

fn renewer(kind: &str, name: &str) -> CreatableRenewers {
    CreatableRenewers {
        principal_type: KStr::from(kind),
        principal_name: KStr::from(name),
        ..Default::default()
    }
}

/// Token and secret from Kafka 4.3.0 with the key `s3cret`.
#[test]
fn token_secret_equals_kafkas() {
    let expected =
        "koy8eOXWiCOjhjbEGGyuJNdfhKuNaRFNzZ0J8UA3M0rNmyXOemrTJTH7VzhLZ6HPDQhIFXkl51IijmoYjNjjNg==";
    assert_eq!(base64(&token_hmac("s3cret", "bT3aR0phQw2tkvFSqjqAwQ")), expected);
}

fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let byte = |i: usize| u32::from(chunk.get(i).copied().unwrap_or(0));
        let word = byte(0) << 16 | byte(1) << 8 | byte(2);
        for i in 0..4 {
            let digit = DIGITS[(word >> (18 - 6 * i)) as usize & 63];
            text.push(if i <= chunk.len() { char::from(digit) } else { '=' });
        }
    }
    text
}

#[test]
fn token_is_created_and_returned() {
    let mut desk = desk();
    let renewers = vec![renewer("User", "bob")];
    let (response, records) = create(
        &mut desk,
        CreateDelegationTokenRequest { max_lifetime_ms: -1, renewers, ..Default::default() },
    );
    assert_eq!(name(response.error_code), "NONE");
    assert_eq!(
        (response.principal_type.as_str(), response.principal_name.as_str()),
        ("User", "alice")
    );
    assert_eq!(response.issue_timestamp_ms, NOW_MS);
    assert_eq!(response.max_timestamp_ms, NOW_MS + 7 * DAY_MS);
    assert_eq!(response.expiry_timestamp_ms, NOW_MS + DAY_MS);
    assert_eq!(response.hmac, token_hmac("s3cret", &response.token_id));
    let expected = DelegationTokenRecord {
        owner: KStr::from("User:alice"),
        requester: KStr::from("User:alice"),
        renewers: vec![KStr::from("User:bob")],
        issue_timestamp: NOW_MS,
        max_timestamp: NOW_MS + 7 * DAY_MS,
        expiration_timestamp: NOW_MS + DAY_MS,
        token_id: response.token_id,
        ..Default::default()
    };
    assert_eq!(records, [MetadataRecord::DelegationToken(expected)]);
}

/// With the requester's fields in the response, clients from before Kafka 3.3 closed their connection.
#[test]
fn every_version_has_encodable_response() {
    for version in ApiKey::CreateDelegationToken.versions() {
        let mut desk = desk();
        desk.context.api_version = version;
        let (response, records) = create(&mut desk, CreateDelegationTokenRequest::default());
        assert_eq!((response.error_code, records.len()), (0, 1));
        encode_response(&response.into(), version, 1).unwrap();
    }
}

#[test]
fn token_lifetime_has_configured_limit() {
    for (requested, lifetime, first_period) in [
        (-1, 7 * DAY_MS, DAY_MS),
        (0, 7 * DAY_MS, DAY_MS),
        (HOUR_MS, HOUR_MS, HOUR_MS),
        (i64::MAX, 7 * DAY_MS, DAY_MS),
    ] {
        let request =
            CreateDelegationTokenRequest { max_lifetime_ms: requested, ..Default::default() };
        let (response, _) = create(&mut desk(), request);
        assert_eq!(response.max_timestamp_ms, NOW_MS + lifetime, "{requested}");
        assert_eq!(response.expiry_timestamp_ms, NOW_MS + first_period, "{requested}");
    }
}

#[test]
fn invalid_creations_are_rejected() {
    type Change = fn(&mut Desk, &mut CreateDelegationTokenRequest);
    let for_bob: Change = |_, request| request.owner_principal_name = Some(KStr::from("bob"));
    let rows: &[(&str, &[Change], i64)] = &[
        (
            "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED",
            &[|desk, _| desk.context.principal.token_authenticated = true],
            -1,
        ),
        ("DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", &[|desk, _| desk.ask_as("ANONYMOUS")], -1),
        (
            "DELEGATION_TOKEN_AUTHORIZATION_FAILED",
            &[for_bob, |desk, _| desk.config.authorizer = Some(Default::default())],
            -1,
        ),
        (
            "DELEGATION_TOKEN_AUTH_DISABLED",
            &[|desk, request| {
                desk.config.settings.delegation_tokens.secret_key = None;
                request.renewers = vec![renewer("Role", "x")];
            }],
            0,
        ),
        (
            "UNSUPPORTED_VERSION",
            &[|desk, request| {
                desk.apply(desk::feature("metadata.version", 13));
                request.renewers = vec![renewer("Role", "x")];
            }],
            0,
        ),
        (
            "INVALID_PRINCIPAL_TYPE",
            &[|_, request| request.renewers = vec![renewer("Role", "x")]],
            0,
        ),
    ];
    for (error, changes, timestamp) in rows {
        let (mut desk, mut request) = (desk(), CreateDelegationTokenRequest::default());
        request.owner_principal_type = Some(KStr::from("User"));
        changes.iter().for_each(|change| change(&mut desk, &mut request));
        let (response, records) = create(&mut desk, request);
        assert_eq!((name(response.error_code), records.len()), (*error, 0));
        assert_eq!(response.issue_timestamp_ms, *timestamp, "{error}");
    }
}

/// Every controller and broker keeps every token. Names of 32 KiB and hundreds of renewers filled their memory. A name
/// of 32,763 bytes fitted into the request, but into no record.
#[test]
fn token_names_and_renewers_are_limited() {
    let renewers = |length: usize| CreateDelegationTokenRequest {
        renewers: vec![renewer("User", &"x".repeat(length))],
        ..Default::default()
    };
    let owner = |length: usize| CreateDelegationTokenRequest {
        owner_principal_type: Some(KStr::from("User")),
        owner_principal_name: Some(KStr::from("x".repeat(length))),
        ..Default::default()
    };
    let longest = PRINCIPAL_BYTES_MAX - "User:".len();
    for (length, error, count) in
        [(longest, "NONE", 1), (longest + 1, "INVALID_REQUEST", 0), (32_763, "INVALID_REQUEST", 0)]
    {
        for request in [renewers(length), owner(length)] {
            let (response, records) = create(&mut desk(), request);
            assert_eq!((name(response.error_code), records.len()), (error, count), "{length}");
        }
        let mut desk = desk();
        desk.ask_as(&"x".repeat(length));
        let (response, records) = create(&mut desk, CreateDelegationTokenRequest::default());
        assert_eq!((name(response.error_code), records.len()), (error, count), "{length}");
    }
    for (count, error) in [(RENEWERS_MAX, "NONE"), (RENEWERS_MAX + 1, "INVALID_REQUEST")] {
        let renewers = vec![renewer("User", "bob"); count];
        let request = CreateDelegationTokenRequest { renewers, ..Default::default() };
        assert_eq!(name(create(&mut desk(), request).0.error_code), error, "{count}");
    }
}

/// Adds tokens as records of another node.
fn give(desk: &mut Desk, owner: &str, count: usize, expiration_timestamp: i64) {
    for number in 0..count {
        desk.apply(DelegationTokenRecord {
            owner: KStr::from(owner),
            requester: KStr::from(owner),
            max_timestamp: expiration_timestamp,
            expiration_timestamp,
            token_id: KStr::from(format!("{owner} {number}")),
            ..Default::default()
        });
    }
}

#[test]
fn owner_has_a_limited_number_of_tokens() {
    let mut desk = desk();
    give(&mut desk, "User:alice", TOKENS_PER_OWNER_MAX - 1, NOW_MS + HOUR_MS);
    let ask = |desk: &mut Desk| {
        let (response, records) = create(desk, CreateDelegationTokenRequest::default());
        let names: Vec<_> = records.iter().map(MetadataRecord::name).collect();
        (name(response.error_code), names)
    };
    assert_eq!(ask(&mut desk), ("NONE", vec!["DelegationTokenRecord"]));
    assert_eq!(ask(&mut desk), ("POLICY_VIOLATION", vec![]));
    desk.ask_as("bob");
    assert_eq!(ask(&mut desk).0, "NONE", "other owners are not affected");
    desk.ask_as("alice");
    desk.now.wall_ms += HOUR_MS + 1;
    // Expired tokens are removed once per hour. Until then they do not count.
    let replaced = vec!["RemoveDelegationTokenRecord", "DelegationTokenRecord"];
    assert_eq!(ask(&mut desk), ("NONE", replaced));
    assert_eq!(desk.image.delegation_tokens.owned_by("User:alice"), TOKENS_PER_OWNER_MAX);
}

#[test]
fn cluster_has_a_limited_number_of_tokens() {
    let mut desk = desk();
    let owners = TOKENS_MAX / TOKENS_PER_OWNER_MAX;
    for owner in 0..owners {
        give(&mut desk, &format!("User:{owner}"), TOKENS_PER_OWNER_MAX, NOW_MS + HOUR_MS);
    }
    let (response, records) = create(&mut desk, CreateDelegationTokenRequest::default());
    assert_eq!((name(response.error_code), records.len()), ("POLICY_VIOLATION", 0));
}

/// Each request calculated an HMAC for every token: this test took minutes, and a controller lost its leadership.
#[test]
#[expect(clippy::disallowed_types, reason = "this test measures time")]
fn token_look_up_ignores_other_tokens() {
    let mut desk = desk();
    give(&mut desk, "User:alice", TOKENS_PER_OWNER_MAX, NOW_MS + HOUR_MS);
    let began = std::time::Instant::now();
    for number in 0_u32..5_000 {
        assert!(began.elapsed().as_secs() < 20, "only {number} look-ups in 20 s");
        assert_eq!(renew(&mut desk, &number.to_be_bytes(), -1).0, "DELEGATION_TOKEN_NOT_FOUND");
    }
    let hmac = token_hmac("s3cret", "User:alice 4711");
    assert_eq!(renew(&mut desk, &hmac, -1), ("NONE", NOW_MS + HOUR_MS));
    assert_eq!(expire(&mut desk, &hmac, -1), ("NONE", NOW_MS));
    assert_eq!(renew(&mut desk, &hmac, -1).0, "DELEGATION_TOKEN_NOT_FOUND");
    // Another key leads to other secrets.
    desk.config.settings.delegation_tokens.secret_key = Some(Secret::new("other"));
    let (old, new) = (token_hmac("s3cret", "User:alice 1"), token_hmac("other", "User:alice 1"));
    assert_eq!(renew(&mut desk, &old, -1).0, "DELEGATION_TOKEN_NOT_FOUND");
    assert_eq!(renew(&mut desk, &new, -1).0, "NONE");
}

#[test]
fn token_belongs_to_owner_not_requester() {
    let mut desk = desk();
    let request = CreateDelegationTokenRequest {
        owner_principal_type: Some(KStr::from("User")),
        owner_principal_name: Some(KStr::from("bob")),
        ..Default::default()
    };
    let (response, _) = create(&mut desk, request);
    assert_eq!(response.principal_name, "bob");
    assert_eq!(response.token_requester_principal_name, "alice");
    for who in ["alice", "carol"] {
        desk.ask_as(who);
        for outcome in [renew(&mut desk, &response.hmac, -1), expire(&mut desk, &response.hmac, -1)]
        {
            assert_eq!(outcome.0, "DELEGATION_TOKEN_OWNER_MISMATCH", "{who}");
        }
    }
    desk.ask_as("bob");
    assert_eq!(renew(&mut desk, &response.hmac, -1).0, "NONE");
    assert_eq!(expire(&mut desk, &response.hmac, -1).0, "NONE");
}

#[test]
fn forwarded_requests_may_be_anonymous() {
    let mut desk = desk();
    desk.ask_as("ANONYMOUS");
    desk.context.forwarded = true;
    let (response, _) = create(&mut desk, CreateDelegationTokenRequest::default());
    assert_eq!(name(response.error_code), "NONE");
}

fn with_token() -> (Desk, Bytes) {
    let mut desk = desk();
    let request = CreateDelegationTokenRequest {
        renewers: vec![renewer("User", "bob")],
        ..Default::default()
    };
    let (response, _) = create(&mut desk, request);
    (desk, response.hmac)
}

#[test]
fn renewal_is_limited_by_period_and_lifetime() {
    for (after, requested, expiry) in [
        (HOUR_MS, -1, NOW_MS + HOUR_MS + DAY_MS),
        (HOUR_MS, 0, NOW_MS + HOUR_MS + DAY_MS),
        (HOUR_MS, 5, NOW_MS + HOUR_MS + 5),
        (HOUR_MS, 9 * DAY_MS, NOW_MS + HOUR_MS + DAY_MS),
    ] {
        let (mut desk, hmac) = with_token();
        desk.now.wall_ms += after;
        assert_eq!(renew(&mut desk, &hmac, requested), ("NONE", expiry));
        let token = desk.image.delegation_tokens.iter().next().expect("the token");
        assert_eq!(token.expiration_timestamp_ms, expiry);
    }
    let (mut desk, hmac) = with_token();
    for day in 1..7 {
        desk.now.wall_ms = NOW_MS + day * DAY_MS;
        renew(&mut desk, &hmac, -1);
    }
    desk.now.wall_ms = NOW_MS + 6 * DAY_MS + HOUR_MS;
    assert_eq!(renew(&mut desk, &hmac, -1), ("NONE", NOW_MS + 7 * DAY_MS));
}

#[test]
fn invalid_renewals_and_expirations_are_rejected() {
    type Change = fn(&mut Desk);
    let late: Change = |desk| desk.now.wall_ms += DAY_MS + 1;
    let stranger: Change = |desk| desk.ask_as("carol");
    // The change, the secret if it differs from the token's, and the errors of renewing and expiring.
    type Row<'a> = (&'a [Change], Option<&'a [u8]>, &'a str, &'a str);
    #[rustfmt::skip]
    let rows: &[Row<'_>] = &[
        (&[|desk| desk.context.principal.token_authenticated = true], None, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED"),
        (&[|desk| desk.ask_as("ANONYMOUS")], None, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED"),
        (&[|desk| desk.config.settings.delegation_tokens.secret_key = None], None, "DELEGATION_TOKEN_AUTH_DISABLED", "DELEGATION_TOKEN_AUTH_DISABLED"),
        (&[|desk| desk.apply(desk::feature("metadata.version", 13))], None, "UNSUPPORTED_VERSION", "UNSUPPORTED_VERSION"),
        (&[], Some(b"x"), "DELEGATION_TOKEN_NOT_FOUND", "DELEGATION_TOKEN_NOT_FOUND"),
        (&[late], None, "DELEGATION_TOKEN_EXPIRED", "DELEGATION_TOKEN_EXPIRED"),
        (&[stranger], None, "DELEGATION_TOKEN_OWNER_MISMATCH", "DELEGATION_TOKEN_OWNER_MISMATCH"),
        (&[late, stranger], None, "DELEGATION_TOKEN_EXPIRED", "DELEGATION_TOKEN_OWNER_MISMATCH"),
    ];
    for (changes, hmac, on_renewing, on_expiring) in rows {
        let (mut desk, own) = with_token();
        changes.iter().for_each(|change| change(&mut desk));
        let hmac = hmac.unwrap_or(&own);
        assert_eq!(renew(&mut desk, hmac, -1).0, *on_renewing);
        assert_eq!(expire(&mut desk, hmac, 5).0, *on_expiring);
        assert!(desk.image.delegation_tokens.iter().next().is_some());
    }
}

#[test]
fn expiration_changes_or_ends_lifetime() {
    let (mut desk, hmac) = with_token();
    desk.ask_as("bob");
    assert_eq!(expire(&mut desk, &hmac, 5), ("NONE", NOW_MS + 5));
    assert_eq!(expire(&mut desk, &hmac, 99 * DAY_MS), ("NONE", NOW_MS + 7 * DAY_MS));
    assert_eq!(expire(&mut desk, &hmac, -1), ("NONE", NOW_MS));
    assert!(desk.image.delegation_tokens.iter().next().is_none());
    assert_eq!(expire(&mut desk, &hmac, -1).0, "DELEGATION_TOKEN_NOT_FOUND");
}

#[test]
fn sweep_removes_expired_tokens() {
    let (mut desk, _) = with_token();
    let first = desk.image.delegation_tokens.iter().next().expect("the token").token_id.clone();
    desk.now.wall_ms += DAY_MS;
    create(&mut desk, CreateDelegationTokenRequest::default());
    let ((), records) = desk.decide(|env, draft, _| sweep_expired_tokens(env, draft));
    assert!(records.is_empty(), "it is valid to the end of that millisecond");
    desk.now.wall_ms += 1;
    let ((), records) = desk.decide(|env, draft, _| sweep_expired_tokens(env, draft));
    let token_id = KStr::from(&first);
    let expected = RemoveDelegationTokenRecord { token_id, ..Default::default() };
    assert_eq!(records, [MetadataRecord::RemoveDelegationToken(expected)]);
}

#[test]
fn controller_never_describes_tokens() {
    let response = describe_delegation_token();
    assert_eq!(name(response.error_code), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED");
    assert!(response.tokens.is_empty());
}

#[test]
fn user_with_a_huge_name_gets_a_response() {
    let mut desk = desk();
    desk.ask_as(&"a".repeat(80_000));
    let (response, _) = create(&mut desk, CreateDelegationTokenRequest::default());
    assert_eq!(name(response.error_code), "INVALID_REQUEST");
    assert!(
        response.principal_name.is_empty() && response.token_requester_principal_name.is_empty()
    );
}
