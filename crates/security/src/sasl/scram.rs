//! SCRAM (RFC 5802, 7677) as in Kafka: without channel binding, with an extension that marks a delegation token.

use super::{
    AuthenticationFailed, Credentials, Identity, Mechanism, SaslStep, from_saslname, saslname,
};
use crate::Secret;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use ring::pbkdf2;
use sha2::{Digest, Sha256, Sha512};
use std::num::NonZeroU32;
use subtle::ConstantTimeEq;

/// As in Kafka, both sides reject a lower number of iterations.
const MIN_ITERATIONS: u32 = 4096;
/// The client rejects a higher number of iterations, because a hostile server could use it to keep the client busy.
const MAX_ITERATIONS: u32 = 1 << 22;
/// No controller creates a credential with more iterations. One from ZooKeeper can have more.
const CREATED_ITERATIONS_MAX: u32 = 16_384;
/// The channel-binding header for "neither supported nor used".
const GS2: &str = "n,";
/// The room for the nonce and the extensions in a client's first message.
const FIRST_EXTRA_BYTES_MAX: usize = 2048;

/// The hash of a mechanism.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    /// Its mechanism.
    pub fn mechanism(self) -> Mechanism {
        match self {
            Hash::Sha256 => Mechanism::ScramSha256,
            Hash::Sha512 => Mechanism::ScramSha512,
        }
    }

    fn hash(self, data: &[u8]) -> Vec<u8> {
        match self {
            Hash::Sha256 => Sha256::digest(data).to_vec(),
            Hash::Sha512 => Sha512::digest(data).to_vec(),
        }
    }

    fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        const ANY: &str = "HMAC takes keys of any length";
        match self {
            Hash::Sha256 => {
                let mut mac = Hmac::<Sha256>::new_from_slice(key).expect(ANY);
                mac.update(data);
                mac.finalize().into_bytes().to_vec()
            }
            Hash::Sha512 => {
                let mut mac = Hmac::<Sha512>::new_from_slice(key).expect(ANY);
                mac.update(data);
                mac.finalize().into_bytes().to_vec()
            }
        }
    }

    /// RFC 5802's `SaltedPassword`. Panics without iterations.
    pub fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let (algorithm, length) = match self {
            Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, 32),
            Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, 64),
        };
        let iterations = NonZeroU32::new(iterations).expect("fewer iterations are rejected");
        let mut out = vec![0; length];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut out);
        out
    }
}

/// A server's stored form of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramSecret {
    /// Random bytes.
    pub salt: Vec<u8>,
    /// Derived from the password.
    pub stored_key: Vec<u8>,
    /// Derived from the password.
    pub server_key: Vec<u8>,
    /// Number of hash iterations.
    pub iterations: u32,
}

impl ScramSecret {
    /// Derives it from a password, with the fewest allowed iterations.
    pub fn of(hash: Hash, password: &Secret, salt: Vec<u8>) -> ScramSecret {
        let salted = hash.salted(password.reveal(), &salt, MIN_ITERATIONS);
        ScramSecret::of_salted(hash, &salted, salt, MIN_ITERATIONS)
    }

    /// Derives it from the result of [`Hash::salted`].
    pub fn of_salted(hash: Hash, salted: &[u8], salt: Vec<u8>, iterations: u32) -> ScramSecret {
        let stored_key = hash.hash(&hash.hmac(salted, b"Client Key"));
        ScramSecret { salt, stored_key, server_key: hash.hmac(salted, b"Server Key"), iterations }
    }
}

/// The server's side of one authentication.
pub struct ScramServer {
    hash: Hash,
    nonce: String,
    state: ServerState,
}

enum ServerState {
    Start,
    Challenged(Box<Challenge>),
    Over,
}

/// The state between the client's two messages.
struct Challenge {
    /// The user, or the id of the token.
    user: String,
    secret: ScramSecret,
    identity: Identity,
    first_bare: String,
    first: String,
    gs2: String,
}

impl ScramServer {
    /// `random` must be fresh: at least 16 bytes from a secure source.
    pub fn new(hash: Hash, random: &[u8]) -> ScramServer {
        assert!(random.len() >= 16, "a nonce that can be guessed");
        let nonce = BASE64_STANDARD.encode(random);
        ScramServer { hash, nonce, state: ServerState::Start }
    }

    /// Handles the client's next message.
    pub fn step(
        &mut self,
        token: &[u8],
        known: &dyn Credentials,
    ) -> Result<SaslStep, AuthenticationFailed> {
        let state = std::mem::replace(&mut self.state, ServerState::Over);
        let text = std::str::from_utf8(token).map_err(|_| self.malformed("it is not UTF-8"))?;
        match state {
            ServerState::Start => self.first(text, known),
            ServerState::Challenged(challenge) => self.last(text, *challenge, known),
            ServerState::Over => Err(self.malformed("authentication has ended")),
        }
    }

    fn malformed(&self, what: &str) -> AuthenticationFailed {
        AuthenticationFailed::malformed(self.hash.mechanism(), what)
    }

    fn first(
        &mut self,
        text: &str,
        known: &dyn Credentials,
    ) -> Result<SaslStep, AuthenticationFailed> {
        // gs2-header: "n," [ "a=" saslname ] ","
        let after = text.strip_prefix(GS2).ok_or_else(|| self.malformed("channel binding"))?;
        let (authorization, bare) =
            after.split_once(',').ok_or_else(|| self.malformed("the header is not terminated"))?;
        let gs2 = format!("{GS2}{authorization},");
        let mut fields = bare.split(',');
        let user = fields.next().and_then(|f| f.strip_prefix("n=")).and_then(from_saslname);
        let user = user.filter(|u| !u.is_empty()).ok_or_else(|| self.malformed("no user name"))?;
        let nonce = fields.next().and_then(|f| f.strip_prefix("r="));
        let printable = |n: &&str| !n.is_empty() && n.bytes().all(|b| b.is_ascii_graphic());
        let nonce = nonce.filter(printable).ok_or_else(|| self.malformed("no nonce"))?;
        // The message is kept until the client sends its next one. A name has up to three bytes per character in it.
        if text.len() > FIRST_EXTRA_BYTES_MAX + 6 * user.len() {
            return Err(self.malformed("it is too long"));
        }
        let mut by_token = false;
        for extension in fields {
            let (name, value) =
                extension.split_once('=').ok_or_else(|| self.malformed("an extension"))?;
            by_token |= name == "tokenauth" && value.eq_ignore_ascii_case("true");
        }
        let authorization = match authorization {
            "" => None,
            named => Some(
                named
                    .strip_prefix("a=")
                    .and_then(from_saslname)
                    .ok_or_else(|| self.malformed("authorization id"))?,
            ),
        };
        let denied = || AuthenticationFailed::credentials(self.hash.mechanism());
        // CVE-2017-12610: a user cannot act as another one.
        if authorization.is_some_and(|it| it != user) {
            return Err(denied());
        }
        let (secret, identity) = if by_token {
            let token = known.token(&user).ok_or_else(denied)?;
            let salt = self.hash.hash(self.nonce.as_bytes())[..16].to_vec();
            let secret = match known.token_secrets() {
                Some(cache) => cache.get(self.hash, &user, &token.password, salt),
                None => ScramSecret::of(self.hash, &token.password, salt),
            };
            let (kind, name) = token.owner;
            let expires_at_ms = Some(token.expires_at_ms);
            let identity = Identity { name, kind, by_token: true, expires_at_ms };
            (secret, identity)
        } else {
            let secret = known.scram(self.hash, &user).ok_or_else(denied)?;
            (secret, Identity::user(user.clone()))
        };
        if secret.iterations < MIN_ITERATIONS {
            return Err(denied());
        }
        let salt = BASE64_STANDARD.encode(&secret.salt);
        let first = format!("r={nonce}{},s={salt},i={}", self.nonce, secret.iterations);
        let reply = first.clone().into_bytes();
        let first_bare = bare.to_owned();
        let challenge = Challenge { user, secret, identity, first_bare, first, gs2 };
        self.state = ServerState::Challenged(Box::new(challenge));
        Ok(SaslStep::Challenge(reply))
    }

    fn last(
        &self,
        text: &str,
        challenge: Challenge,
        known: &dyn Credentials,
    ) -> Result<SaslStep, AuthenticationFailed> {
        let Challenge { user, secret, mut identity, first_bare, first, gs2 } = challenge;
        let nonce = first.split(',').next().and_then(|field| field.strip_prefix("r="));
        let (without_proof, proof) =
            text.rsplit_once(",p=").ok_or_else(|| self.malformed("no proof"))?;
        let mut fields = without_proof.split(',');
        let binding = fields.next().and_then(|f| f.strip_prefix("c="));
        if binding != Some(BASE64_STANDARD.encode(gs2).as_str()) {
            return Err(self.malformed("channel binding"));
        }
        // CVE-2024-56128: the nonce of the second message must equal that of the first.
        if fields.next().and_then(|f| f.strip_prefix("r=")) != nonce {
            return Err(self.malformed("the nonce is not the one agreed on"));
        }
        let denied = || AuthenticationFailed::credentials(self.hash.mechanism());
        let proof = BASE64_STANDARD.decode(proof).map_err(|_| denied())?;
        let auth = format!("{first_bare},{first},{without_proof}");
        let signature = self.hash.hmac(&secret.stored_key, auth.as_bytes());
        if proof.len() != signature.len() {
            return Err(denied());
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        if !bool::from(self.hash.hash(&client_key).ct_eq(&secret.stored_key)) {
            return Err(denied());
        }
        // A client can keep its challenge for any time, and the credential may have been revoked since.
        if identity.by_token {
            identity.expires_at_ms = Some(known.token(&user).ok_or_else(denied)?.expires_at_ms);
        } else if known.scram(self.hash, &user).is_none_or(|it| it.stored_key != secret.stored_key)
        {
            return Err(denied());
        }
        let signature = self.hash.hmac(&secret.server_key, auth.as_bytes());
        let reply = format!("v={}", BASE64_STANDARD.encode(signature));
        Ok(SaslStep::Done(reply.into_bytes(), identity))
    }
}

/// The client's side of one authentication.
pub struct ScramClient {
    hash: Hash,
    password: Secret,
    first_bare: String,
    nonce: String,
    server_signature: Option<Vec<u8>>,
    iterations_max: u32,
}

impl ScramClient {
    /// `random` must be fresh: at least 16 bytes from a secure source.
    pub fn new(
        hash: Hash,
        user: &str,
        password: Secret,
        random: &[u8],
        token: bool,
    ) -> ScramClient {
        assert!(random.len() >= 16, "a nonce that can be guessed");
        let nonce = BASE64_STANDARD.encode(random);
        let extension = if token { ",tokenauth=true" } else { "" };
        let first_bare = format!("n={},r={nonce}{extension}", saslname(user));
        ScramClient {
            hash,
            password,
            first_bare,
            nonce,
            server_signature: None,
            iterations_max: MAX_ITERATIONS,
        }
    }

    /// The server is a controller, which has the `known` credential of the user or a new one. So it needs no more iterations than those.
    pub(super) fn expect_controller(&mut self, user: &str, known: &dyn Credentials) {
        let stored = known.scram(self.hash, user).map_or(0, |it| it.iterations);
        self.iterations_max = stored.clamp(CREATED_ITERATIONS_MAX, MAX_ITERATIONS);
    }

    /// The first message.
    pub fn first(&self) -> Vec<u8> {
        format!("{GS2},{}", self.first_bare).into_bytes()
    }

    /// Responds to the challenge with a proof.
    pub fn prove(&mut self, challenge: &[u8]) -> Result<Vec<u8>, AuthenticationFailed> {
        let malformed = |what| AuthenticationFailed::malformed(self.hash.mechanism(), what);
        let text = std::str::from_utf8(challenge).map_err(|_| malformed("it is not UTF-8"))?;
        let field = |name: &str| text.split(',').find_map(|f| f.strip_prefix(name));
        let nonce = field("r=").ok_or_else(|| malformed("no nonce"))?;
        if nonce.len() <= self.nonce.len() || !nonce.starts_with(&self.nonce) {
            return Err(malformed("the nonce does not start with the client's"));
        }
        let salt = field("s=").and_then(|salt| BASE64_STANDARD.decode(salt).ok());
        let salt = salt.ok_or_else(|| malformed("no salt"))?;
        let iterations: u32 = field("i=")
            .and_then(|number| number.parse().ok())
            .filter(|number| (MIN_ITERATIONS..=self.iterations_max).contains(number))
            .ok_or_else(|| malformed("too few or too many iterations"))?;
        let salted = self.hash.salted(self.password.reveal(), &salt, iterations);
        let client_key = self.hash.hmac(&salted, b"Client Key");
        let stored_key = self.hash.hash(&client_key);
        let last = format!("c={},r={nonce}", BASE64_STANDARD.encode(format!("{GS2},")));
        let auth = format!("{},{text},{last}", self.first_bare);
        let signature = self.hash.hmac(&stored_key, auth.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let server_key = self.hash.hmac(&salted, b"Server Key");
        self.server_signature = Some(self.hash.hmac(&server_key, auth.as_bytes()));
        Ok(format!("{last},p={}", BASE64_STANDARD.encode(proof)).into_bytes())
    }

    /// Checks that the server knows the password too.
    pub fn verify(&self, last: &[u8]) -> Result<(), AuthenticationFailed> {
        let signature = std::str::from_utf8(last)
            .ok()
            .and_then(|text| text.strip_prefix("v="))
            .and_then(|text| BASE64_STANDARD.decode(text.split(',').next()?).ok());
        match (&self.server_signature, signature) {
            (Some(local), Some(remote)) if bool::from(local.as_slice().ct_eq(&remote)) => Ok(()),
            _ => Err(AuthenticationFailed(
                "the server does not know the password, so it may be an impostor".into(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::TokenSecret;

    struct Known;

    impl Credentials for Known {
        fn scram(&self, hash: Hash, user: &str) -> Option<ScramSecret> {
            (user == "a,l=i").then(|| ScramSecret::of(hash, &Secret::new("pw"), vec![7; 16]))
        }

        fn token(&self, id: &str) -> Option<TokenSecret> {
            (id == "tid").then(|| TokenSecret {
                password: Secret::new("aGk="),
                owner: ("User".into(), "alice".into()),
                expires_at_ms: 5,
            })
        }
    }

    fn run(
        hash: Hash,
        user: &str,
        password: &str,
        token: bool,
    ) -> Result<Identity, AuthenticationFailed> {
        let mut client = ScramClient::new(hash, user, Secret::new(password), &[1; 16], token);
        let mut server = ScramServer::new(hash, &[2; 16]);
        let SaslStep::Challenge(challenge) = server.step(&client.first(), &Known)? else {
            panic!()
        };
        let proof = client.prove(&challenge)?;
        let SaslStep::Done(last, identity) = server.step(&proof, &Known)? else { panic!() };
        client.verify(&last)?;
        assert!(client.verify(b"v=AAAA").is_err());
        Ok(identity)
    }

    /// The server kept a nonce of half a megabyte twice for each connection, outside all limits on memory.
    #[test]
    fn first_message_is_limited() {
        for (bytes, is_accepted) in [(1000, true), (3000, false)] {
            let first = format!("n,,n=a=2Cl=3Di,r={}", "x".repeat(bytes));
            let step = ScramServer::new(Hash::Sha256, &[2; 16]).step(first.as_bytes(), &Known);
            assert_eq!(step.is_ok(), is_accepted);
        }
    }

    #[test]
    fn scram_succeeds_with_right_password_only() {
        for hash in [Hash::Sha256, Hash::Sha512] {
            assert_eq!(run(hash, "a,l=i", "pw", false).unwrap(), Identity::user("a,l=i"));
            let wrong = run(hash, "a,l=i", "pW", false).unwrap_err();
            assert_eq!(wrong, run(hash, "nobody", "pw", false).unwrap_err());
        }
        let token = run(Hash::Sha512, "tid", "aGk=", true).unwrap();
        assert_eq!((token.name.as_str(), token.by_token), ("alice", true));
        assert_eq!(token.expires_at_ms, Some(5));
        assert!(run(Hash::Sha256, "tid", "aGk=", false).is_err());
    }

    #[test]
    fn credential_that_is_revoked_during_a_login_is_refused() {
        struct Later(Option<&'static str>);
        impl Credentials for Later {
            fn scram(&self, hash: Hash, _: &str) -> Option<ScramSecret> {
                Some(ScramSecret::of(hash, &Secret::new(self.0?), vec![7; 16]))
            }

            fn token(&self, _: &str) -> Option<TokenSecret> {
                None
            }
        }
        for (user, password, later, is_accepted) in [
            ("a,l=i", "pw", Some("pw"), true),
            ("a,l=i", "pw", Some("new"), false),
            ("a,l=i", "pw", None, false),
            ("tid", "aGk=", None, false),
        ] {
            let (hash, password) = (Hash::Sha256, Secret::new(password));
            let mut client = ScramClient::new(hash, user, password, &[1; 16], user == "tid");
            let mut server = ScramServer::new(hash, &[2; 16]);
            let Ok(SaslStep::Challenge(first)) = server.step(&client.first(), &Known) else {
                panic!()
            };
            let verdict = server.step(&client.prove(&first).unwrap(), &Later(later));
            assert_eq!(verdict.is_ok(), is_accepted, "{user} {later:?}");
        }
    }

    /// The example of RFC 7677, section 3.
    #[test]
    fn rfc_example_is_reproduced() {
        let mut client =
            ScramClient::new(Hash::Sha256, "user", Secret::new("pencil"), &[0; 16], false);
        client.nonce = "rOprNGfwEbeRWgbNEkqO".into();
        client.first_bare = format!("n=user,r={}", client.nonce);
        let challenge =
            b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let proof = client.prove(challenge).unwrap();
        assert_eq!(
            String::from_utf8(proof).unwrap(),
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
             p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        );
        client.verify(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap();
    }

    #[test]
    fn replayed_or_foreign_nonce_is_rejected() {
        let hash = Hash::Sha256;
        let mut client = ScramClient::new(hash, "a,l=i", Secret::new("pw"), &[1; 16], false);
        let mut first = ScramServer::new(hash, &[2; 16]);
        let SaslStep::Challenge(challenge) = first.step(&client.first(), &Known).unwrap() else {
            panic!()
        };
        let proof = client.prove(&challenge).unwrap();
        // An attacker replays a recorded proof in another login.
        let mut second = ScramServer::new(hash, &[3; 16]);
        second.step(&client.first(), &Known).unwrap();
        assert!(second.step(&proof, &Known).unwrap_err().to_string().contains("nonce"));
        // After its end, a server accepts nothing more.
        first.step(&proof, &Known).unwrap();
        assert!(first.step(&proof, &Known).is_err());
        // A server that ignores the client's nonce.
        assert!(client.prove(b"r=other,s=AAAA,i=4096").is_err());
        assert!(client.prove(b"r=AQEBAQEBAQEBAQEBAQEBAQ==x,s=AAAA,i=1").is_err());
    }

    #[test]
    fn malformed_scram_messages_are_rejected() {
        for bad in [
            &b""[..],
            b"n,,",
            b"y,,n=a,r=x",
            b"p=tls,,n=a,r=x",
            b"n,,n=,r=x",
            b"n,,n=a",
            b"n,,n=a,r=",
            b"n,a=other,n=a=2Cl=3Di,r=abc",
            b"n,,n=a=zz,r=x",
            b"n,,n=a,r=x,ext",
            b"\xff",
        ] {
            let mut server = ScramServer::new(Hash::Sha256, &[2; 16]);
            assert!(server.step(bad, &Known).is_err(), "{bad:?}");
        }
    }
}
