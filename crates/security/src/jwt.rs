//! Verifies JSON Web Tokens (RFC 7519). A token that cannot be verified is rejected: there is no way to accept one
//! without its signature (CVE-2026-110985, CVE-2026-33557).

use crate::KeySet;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;
use std::time::Duration;
use thiserror::Error;

/// The expected claims of a token.
#[derive(Clone, Debug)]
pub struct JwtRules {
    /// The claim with the name of the principal.
    pub subject_claim: String,
    /// `aud` must contain one of these. If there are none, a token must have no `aud`.
    pub audiences: Vec<String>,
    /// Without `audiences`, any `aud` is accepted.
    pub allows_any_audience: bool,
    /// The expected `iss`.
    pub issuer: Option<String>,
    /// How far clocks may differ.
    pub clock_skew_seconds: i64,
}

/// A verified token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifiedJwt {
    /// The principal.
    pub subject: String,
    /// When its session ends, in milliseconds since the Unix epoch: at `exp`. If that has passed, at the end of the allowed clock skew.
    pub expires_at_ms: i64,
}

/// Why a token is rejected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum JwtError {
    /// Not three parts of base64 with JSON in the first two.
    #[error("it is not a signed token")]
    Form,
    /// Its key id is not in the key set.
    #[error("its key is not in the key set")]
    UnknownKey,
    /// The algorithm is `none`, symmetric or unknown, or no key matches.
    #[error("its signature cannot be verified with the key set")]
    Signature,
    /// A claim is missing or has the wrong type.
    #[error("its claim {0} is missing or has the wrong type")]
    Claim(String),
    #[error("it has expired")]
    Expired,
    /// It is not valid yet.
    #[error("it is not valid yet: compare the clocks of its issuer and of the controller")]
    Early,
    /// A claim has another value than expected.
    #[error("its {0} is not the expected one")]
    Unexpected(&'static str),
}

/// Anybody can send a token, and parsed JSON can need 40 times as much memory as its text. So no longer text is parsed before the
/// signature is verified. A header with a chain of certificates fits.
pub(crate) const UNVERIFIED_MAX_BYTES: usize = 16 * 1024;

/// Verifies signature and claims. `now_ms` is the time since the Unix epoch.
pub(crate) fn verify(
    token: &str,
    keys: &KeySet,
    rules: &JwtRules,
    now_ms: i64,
) -> Result<VerifiedJwt, JwtError> {
    let (signed, signature) = token.rsplit_once('.').ok_or(JwtError::Form)?;
    let (header, claims) = signed.split_once('.').ok_or(JwtError::Form)?;
    if header.len() > UNVERIFIED_MAX_BYTES {
        return Err(JwtError::Form);
    }
    let header = json(header)?;
    let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).map_err(|_| JwtError::Form)?;
    let algorithm = header.get("alg").and_then(Value::as_str).ok_or(JwtError::Form)?;
    let key_id = header.get("kid").and_then(Value::as_str);
    if key_id.is_some_and(|id| !keys.has(id)) {
        return Err(JwtError::UnknownKey);
    }
    if header.get("crit").is_some()
        || !keys.verify(key_id, algorithm, signed.as_bytes(), &signature)
    {
        return Err(JwtError::Signature);
    }
    let claims = json(claims)?;
    let claim = |name: &str| JwtError::Claim(name.to_owned());
    let seconds = |name: &str| match claims.get(name) {
        None => Ok(None),
        Some(value) => value.as_f64().map(Some).ok_or_else(|| claim(name)),
    };
    let now = now_ms as f64 / 1000.0;
    let skew = rules.clock_skew_seconds as f64;
    let expires = seconds("exp")?.ok_or_else(|| claim("exp"))?;
    if now >= expires + skew {
        return Err(JwtError::Expired);
    }
    // As in Kafka, any time counts here. The issuer's clock may be ahead.
    seconds("iat")?;
    if seconds("nbf")?.is_some_and(|begins| now < begins - skew) {
        return Err(JwtError::Early);
    }
    if let Some(issuer) = &rules.issuer
        && claims.get("iss").and_then(Value::as_str) != Some(issuer)
    {
        return Err(JwtError::Unexpected("issuer"));
    }
    let names_audience = claims.get("aud").is_some_and(|it| !it.is_null());
    if !rules.audiences.is_empty() || names_audience && !rules.allows_any_audience {
        let named: Vec<&str> = match claims.get("aud") {
            Some(Value::String(one)) => vec![one],
            Some(Value::Array(many)) => many.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        };
        if !named.iter().any(|it| rules.audiences.iter().any(|expected| expected == it)) {
            return Err(JwtError::Unexpected("audience"));
        }
    }
    let subject = claims.get(&rules.subject_claim).and_then(Value::as_str);
    // A name with a no-break space is another name.
    let subject = subject.map(quorate_config::trimmed).filter(|it| !it.is_empty());
    let subject = subject.ok_or_else(|| claim(&rules.subject_claim))?.to_owned();
    // A session that ends at once would make the client log in again without end, and never learn why.
    let ends = if expires <= now { expires + skew } else { expires };
    Ok(VerifiedJwt { subject, expires_at_ms: (ends * 1000.0) as i64 })
}

/// The value of a claim, without verifying the token.
pub(crate) fn claimed(token: &str, claim: &str) -> Option<String> {
    json(token.split('.').nth(1)?).ok()?.get(claim)?.as_str().map(str::to_owned)
}

/// When a token expires, since the Unix epoch, without verifying it.
pub(crate) fn expires(token: &str) -> Option<Duration> {
    claimed_time(token, "exp")
}

/// The time in a claim, since the Unix epoch, without verifying the token.
pub(crate) fn claimed_time(token: &str, claim: &str) -> Option<Duration> {
    let seconds = json(token.split('.').nth(1)?).ok()?.get(claim)?.as_f64()?;
    Duration::try_from_secs_f64(seconds).ok()
}

fn json(part: &str) -> Result<Value, JwtError> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| JwtError::Form)?;
    serde_json::from_slice(&bytes).map_err(|_| JwtError::Form)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    use serde_json::json;

    struct Issuer {
        pair: EcdsaKeyPair,
        random: SystemRandom,
    }

    impl Issuer {
        fn new() -> Issuer {
            let random = SystemRandom::new();
            let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
            let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
            let pair = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).unwrap();
            Issuer { pair, random }
        }

        fn keys(&self) -> KeySet {
            let point = self.pair.public_key().as_ref();
            let b64 = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
            let set = json!({"keys": [
                {"kty": "oct", "k": "AAAA", "kid": "k"},
                {"kty": "EC", "crv": "P-256", "kid": "k", "x": b64(&point[1..33]), "y": b64(&point[33..])},
            ]});
            KeySet::parse(set.to_string().as_bytes()).unwrap()
        }

        fn token(&self, header: Value, claims: Value) -> String {
            let part = |value: Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
            let signed = format!("{}.{}", part(header), part(claims));
            let signature = self.pair.sign(&self.random, signed.as_bytes()).unwrap();
            format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature.as_ref()))
        }
    }

    fn rules() -> JwtRules {
        JwtRules {
            subject_claim: "sub".into(),
            audiences: vec!["kafka".into()],
            allows_any_audience: false,
            issuer: Some("us".into()),
            clock_skew_seconds: 30,
        }
    }

    const NOW_MS: i64 = 1_000_000_000;

    fn claims() -> Value {
        json!({"sub": "alice", "exp": 1_000_100, "iat": 999_999, "aud": ["x", "kafka"], "iss": "us"})
    }

    #[test]
    fn valid_token_contains_principal() {
        let issuer = Issuer::new();
        let token = issuer.token(json!({"alg": "ES256", "kid": "k"}), claims());
        let verified = verify(&token, &issuer.keys(), &rules(), NOW_MS).unwrap();
        assert_eq!(verified, VerifiedJwt { subject: "alice".into(), expires_at_ms: 1_000_100_000 });
    }

    #[test]
    fn token_that_only_the_clock_skew_allows_gets_a_session() {
        let issuer = Issuer::new();
        let token = issuer.token(json!({"alg": "ES256", "kid": "k"}), claims());
        let verified = verify(&token, &issuer.keys(), &rules(), 1_000_110_000).unwrap();
        assert_eq!(verified.expires_at_ms, 1_000_130_000);
    }

    #[test]
    fn only_verified_json_may_be_large() {
        let (issuer, large) = (Issuer::new(), json!("x".repeat(UNVERIFIED_MAX_BYTES)));
        let check = |token: &str| verify(token, &issuer.keys(), &rules(), NOW_MS).map(drop);
        let token = issuer.token(json!({"alg": "ES256", "more": large}), claims());
        assert_eq!(check(&token), Err(JwtError::Form));
        let mut claims = claims();
        claims["groups"] = large;
        let token = issuer.token(json!({"alg": "ES256"}), claims);
        assert_eq!(check(&token), Ok(()));
        let message = crate::sasl::OauthClient::new(crate::Secret::new(token)).first();
        let mechanism = crate::sasl::Mechanism::OauthBearer;
        assert_eq!(crate::sasl::claimed_name(mechanism, &message, "sub"), None);
    }

    #[test]
    fn token_for_another_application_needs_a_setting() {
        let issuer = Issuer::new();
        let accepts = |claims, allows_any_audience| {
            let rules = JwtRules { audiences: vec![], allows_any_audience, ..rules() };
            verify(&issuer.token(json!({"alg": "ES256"}), claims), &issuer.keys(), &rules, NOW_MS)
                .is_ok()
        };
        assert!(!accepts(claims(), false) && accepts(claims(), true));
        assert!(accepts(json!({"sub": "alice", "exp": 1_000_100, "iss": "us"}), false));
    }

    #[test]
    fn issuers_clock_may_be_ahead() {
        let (issuer, mut claims) = (Issuer::new(), claims());
        claims["iat"] = json!(1_000_090);
        let token = issuer.token(json!({"alg": "ES256"}), claims);
        assert!(verify(&token, &issuer.keys(), &rules(), NOW_MS).is_ok());
    }

    #[test]
    fn each_claim_is_checked() {
        let issuer = Issuer::new();
        let check = |name: &str, value: Value| {
            let mut claims = claims();
            claims[name] = value;
            let token = issuer.token(json!({"alg": "ES256"}), claims);
            verify(&token, &issuer.keys(), &rules(), NOW_MS).unwrap_err()
        };
        assert_eq!(check("exp", json!(999_970)), JwtError::Expired);
        assert_eq!(check("exp", json!("soon")), JwtError::Claim("exp".into()));
        assert_eq!(check("nbf", json!(1_000_031)), JwtError::Early);
        assert_eq!(check("iss", json!("them")), JwtError::Unexpected("issuer"));
        assert_eq!(check("aud", json!("other")), JwtError::Unexpected("audience"));
        assert_eq!(check("sub", json!(" ")), JwtError::Claim("sub".into()));
    }

    #[test]
    fn unicode_spaces_belong_to_names() {
        let issuer = Issuer::new();
        for (claimed, subject) in [(" alice\t", "alice"), ("alice\u{a0}", "alice\u{a0}")] {
            let mut claims = claims();
            claims["sub"] = json!(claimed);
            let token = issuer.token(json!({"alg": "ES256"}), claims);
            let verified = verify(&token, &issuer.keys(), &rules(), NOW_MS).unwrap();
            assert_eq!(verified.subject, subject);
        }
    }

    #[test]
    fn tokens_of_other_signers_are_rejected() {
        let issuer = Issuer::new();
        let keys = issuer.keys();
        let refuse = |token: &str| verify(token, &keys, &rules(), NOW_MS).unwrap_err();
        for header in [
            json!({"alg": "none"}),
            json!({"alg": "HS256", "kid": "k"}),
            json!({"alg": "RS256"}),
            json!({"alg": "ES256", "crit": ["b64"]}),
        ] {
            assert_eq!(refuse(&issuer.token(header, claims())), JwtError::Signature);
        }
        let other = issuer.token(json!({"alg": "ES256", "kid": "other"}), claims());
        assert_eq!(refuse(&other), JwtError::UnknownKey);
        let stranger = Issuer::new().token(json!({"alg": "ES256"}), claims());
        assert_eq!(refuse(&stranger), JwtError::Signature);
        let token = issuer.token(json!({"alg": "ES256"}), claims());
        let unsigned = format!("{}.", token.rsplit_once('.').unwrap().0);
        assert_eq!(refuse(&unsigned), JwtError::Signature);
        for nonsense in ["", ".", "..", "a.b.c"] {
            assert_eq!(refuse(nonsense), JwtError::Form, "{nonsense}");
        }
    }

    #[test]
    fn key_set_needs_a_usable_key() {
        for bad in ["", "{}", r#"{"keys":[]}"#, r#"{"keys":[{"kty":"oct","k":"AA"}]}"#] {
            assert!(KeySet::parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
