//! Login messages, and the files for authentication: key stores, trust stores and key sets.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use quorate_security::sasl::{
    Credentials, Hash, OauthServer, PlainServer, SaslStep, ScramClient, ScramSecret, ScramServer,
    TokenSecret,
};
use quorate_security::settings::Jaas;
use quorate_security::stores::{Side, StoreKind, StoreSource, load_keys, load_trust};
use quorate_security::{JwtRules, KeySet, Secret, dn};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use std::io::Write;
use std::sync::LazyLock;

/// Loads a key store. The first byte selects its type, and the rest is its content. Without a password no checksum is
/// verified, so that changed content gets past that check.
pub fn stores(input: &[u8]) {
    let Some((kind, content)) = input.split_first() else { return };
    let (kind, password) = match kind % 5 {
        0 => (StoreKind::Jks, None),
        1 => (StoreKind::Jks, Some("store-pw")),
        2 => (StoreKind::Pkcs12, None),
        3 => (StoreKind::Pkcs12, Some("store-pw")),
        _ => (StoreKind::Pem, None),
    };
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(content).expect("can be written");
    let password = password.map(Secret::new);
    let source = StoreSource::File { path: file.path().to_owned(), kind, password };
    let _ = load_keys(&source, Some(&Secret::new("key-pw")), Side::Server, &[]);
    let _ = load_trust(&source);
}

/// Constant here. A real server generates a random nonce for each login.
const NONCE: &[u8] = b"sixteen or more!";

struct OneUser;

impl Credentials for OneUser {
    fn scram(&self, _: Hash, user: &str) -> Option<ScramSecret> {
        static KNOWN: LazyLock<ScramSecret> = LazyLock::new(|| {
            ScramSecret::of(Hash::Sha256, &Secret::new("pencil"), b"salt".to_vec())
        });
        (user == "user").then(|| KNOWN.clone())
    }
    fn token(&self, id: &str) -> Option<TokenSecret> {
        let owner = ("User".to_owned(), "owner".to_owned());
        (id == "token").then(|| TokenSecret::new(b"hmac", owner, i64::MAX))
    }
}

/// The key pair of RFC 7515, appendix A.3.
const X: &str = "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU";
const Y: &str = "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0";
const D: &str = "jpsQnnGQmL-YBIffH1136cspYG6-0iY7X1fCE9-E9LI";
const NOW_MS: i64 = 1_300_819_000_000;

pub fn keys() -> String {
    format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","kid":"1","x":"{X}","y":"{Y}"}}]}}"#)
}

/// Runs a login. The first byte selects the mechanism. The rest contains the client's messages, one per line.
pub fn sasl(input: &[u8]) {
    let Some((mechanism, message)) = input.split_first() else { return };
    match mechanism % 5 {
        0 => {
            let jaas =
                r#"PlainLoginModule required username="a" password="b" user_alice="secret";"#;
            let server = PlainServer::new(&Jaas::parse(jaas).expect("as in Kafka's documents"));
            if let Ok(SaslStep::Done(_, identity)) = server.step(message) {
                assert_eq!(identity.name, "alice");
            }
        }
        1 => {
            let mut server = ScramServer::new(Hash::Sha256, NONCE);
            for line in message.split(|byte| *byte == b'\n').take(4) {
                match server.step(line, &OneUser) {
                    Ok(SaslStep::Challenge(_)) => {}
                    Ok(SaslStep::Done(..)) | Err(_) => break,
                }
            }
        }
        2 => oauth(message),
        4 => scram_client(message),
        // Sign the claims correctly, because a trusted issuer can also send wrong ones.
        _ => oauth(format!("n,,\u{1}auth=Bearer {}\u{1}\u{1}", signed(message)).as_bytes()),
    }
}

fn scram_client(message: &[u8]) {
    // Skip high iteration counts. The client hashes the password as often as the server requests, up to some millions
    // of times.
    if message.split(|byte| *byte == b',').any(|it| it.starts_with(b"i=") && it.len() > 6) {
        return;
    }
    let mut client = client();
    let mut lines = message.splitn(2, |byte| *byte == b'\n');
    let (challenge, last) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    if client.prove(challenge).is_ok() {
        let _ = client.verify(last);
    }
}

fn client() -> ScramClient {
    ScramClient::new(Hash::Sha256, "user", Secret::new("pencil"), b"another sixteen!", false)
}

fn oauth(message: &[u8]) {
    let rules = JwtRules {
        subject_claim: "iss".to_owned(),
        audiences: vec![],
        allows_any_audience: true,
        issuer: None,
        clock_skew_seconds: 30,
    };
    let keys = KeySet::parse(keys().as_bytes()).expect("a key");
    let mut server = OauthServer::default();
    if let Ok(SaslStep::Done(_, identity)) = server.step(message, &keys, &rules, NOW_MS) {
        assert!(!identity.name.is_empty() && identity.expires_at_ms.is_some());
    }
}

/// The messages of a successful SCRAM login, of the client and of the server.
pub fn scram_conversation() -> [Vec<u8>; 2] {
    let mut server = ScramServer::new(Hash::Sha256, NONCE);
    let mut client = client();
    let first = client.first();
    let Ok(SaslStep::Challenge(challenge)) = server.step(&first, &OneUser) else {
        panic!("a known user")
    };
    let last = client.prove(&challenge).expect("the right password");
    let Ok(SaslStep::Done(signature, _)) = server.step(&last, &OneUser) else {
        panic!("the right password")
    };
    client.verify(&signature).expect("the server knows it, too");
    [[&[1], &first[..], b"\n", &last].concat(), [&[4], &challenge[..], b"\n", &signature].concat()]
}

/// A token with these claims and a valid signature.
fn signed(claims: &[u8]) -> String {
    let part = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let bytes = |text| BASE64_URL_SAFE_NO_PAD.decode(text).expect("a constant");
    let random = SystemRandom::new();
    let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
    let point = [vec![4], bytes(X), bytes(Y)].concat();
    let pair = EcdsaKeyPair::from_private_key_and_public_key(algorithm, &bytes(D), &point, &random);
    let text = format!("{}.{}", part(br#"{"alg":"ES256"}"#), part(claims));
    let signature = pair.expect("a key").sign(&random, text.as_bytes()).expect("signed");
    format!("{text}.{}", part(signature.as_ref()))
}

/// A JSON Web Key Set.
pub fn key_set(input: &[u8]) {
    let Ok(keys) = KeySet::parse(input) else { return };
    let rules = JwtRules {
        subject_claim: "sub".to_owned(),
        audiences: vec![],
        allows_any_audience: true,
        issuer: None,
        clock_skew_seconds: 0,
    };
    for algorithm in ["RS256", "PS512", "ES256", "ES384", "HS256"] {
        let header = BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"{algorithm}"}}"#));
        let message = format!("n,,\u{1}auth=Bearer {header}.e30.AAAA\u{1}\u{1}");
        let verdict = OauthServer::default().step(message.as_bytes(), &keys, &rules, NOW_MS);
        assert!(!matches!(verdict, Ok(SaslStep::Done(..))), "nobody signed that");
    }
}

/// Reads a certificate in DER format.
pub fn certificate(input: &[u8]) {
    let _ = dn::subject_of(input);
    let _ = quorate_security::expiry::expires_seconds(&[input], &[input]);
}
