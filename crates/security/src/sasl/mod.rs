//! SASL mechanisms as state machines: each step gets a token and returns one. There is a server and a client side of
//! each. The caller does the framing (SaslHandshake, SaslAuthenticate).

mod claimed;
mod derived;
mod login;
mod oauth;
mod plain;
mod scram;

pub use claimed::claimed_name;
pub use derived::TokenSecretCache;
pub use login::Login;
pub use oauth::{OauthClient, OauthServer};
pub use plain::{PlainClient, PlainServer};
pub use quorate_config::connection::Mechanism;
pub use scram::{Hash, ScramClient, ScramSecret, ScramServer};

use thiserror::Error;

/// An authenticated principal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The principal's name. For a delegation token, this is the name of its owner.
    pub name: String,
    /// The type of the principal: `User`, unless the owner of a delegation token has another type.
    pub kind: String,
    /// Whether the client used a delegation token.
    pub by_token: bool,
    /// When the credentials expire, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<i64>,
}

impl Identity {
    pub(crate) fn user(name: impl Into<String>) -> Identity {
        let (name, kind) = (name.into(), "User".to_owned());
        Identity { name, kind, by_token: false, expires_at_ms: None }
    }
}

/// A server's response to a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SaslStep {
    /// The next token for the client.
    Challenge(Vec<u8>),
    /// Authenticated; the last token for the client.
    Done(Vec<u8>, Identity),
}

/// Authentication failed. The text is sent to the client, so it must not reveal whether the user exists.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct AuthenticationFailed(pub String);

impl AuthenticationFailed {
    /// The response to every wrong name or password.
    fn credentials(mechanism: Mechanism) -> AuthenticationFailed {
        AuthenticationFailed(format!(
            "Authentication failed during authentication due to invalid credentials with SASL \
             mechanism {}",
            mechanism.name()
        ))
    }

    fn malformed(mechanism: Mechanism, what: &str) -> AuthenticationFailed {
        AuthenticationFailed(format!("malformed {} message: {what}", mechanism.name()))
    }
}

/// The data of a delegation token for authentication.
pub struct TokenSecret {
    /// The token's HMAC in Base64, which is its password.
    pub password: crate::Secret,
    /// Type and name of its owner.
    pub owner: (String, String),
    /// Milliseconds since the Unix epoch.
    pub expires_at_ms: i64,
}

impl TokenSecret {
    /// Creates it from the token's HMAC.
    pub fn new(hmac: &[u8], owner: (String, String), expires_at_ms: i64) -> TokenSecret {
        use base64::Engine;
        let password = crate::Secret::new(base64::prelude::BASE64_STANDARD.encode(hmac));
        TokenSecret { password, owner, expires_at_ms }
    }
}

/// Provides SCRAM credentials and delegation tokens to a server.
pub trait Credentials {
    /// The credential of a user for a mechanism.
    fn scram(&self, hash: Hash, user: &str) -> Option<ScramSecret>;
    /// A delegation token by its id.
    fn token(&self, id: &str) -> Option<TokenSecret>;
    /// The cache for secrets that are derived from tokens. Without one, each login derives them again.
    fn token_secrets(&self) -> Option<&TokenSecretCache> {
        None
    }
}

/// Encodes a text as `saslname` (RFC 5802): `,` and `=` are escaped.
fn saslname(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Decodes a `saslname`; `None` if a `=` does not start one of the two escapes.
fn from_saslname(text: &str) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('=') {
        out.push_str(&rest[..at]);
        let escape = rest.get(at..at + 3)?;
        out.push(match escape {
            "=2C" => ',',
            "=3D" => '=',
            _ => return None,
        });
        rest = &rest[at + 3..];
    }
    out.push_str(rest);
    Some(out)
}
