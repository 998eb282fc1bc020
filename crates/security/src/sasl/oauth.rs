use super::{AuthenticationFailed, Identity, Mechanism, SaslStep};
use crate::jwt;
use crate::{JwtError, JwtRules, KeySet, Secret};

/// The server's side of OAUTHBEARER (RFC 7628): verifies one token with a key set.
#[derive(Default)]
pub struct OauthServer {
    /// Set after the token was rejected: the client still has to send its empty response.
    refused: Option<AuthenticationFailed>,
    key_is_unknown: bool,
}

/// The challenge for a client whose token was rejected. The client has to acknowledge it.
const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;
const SEPARATOR: char = '\u{1}';

impl OauthServer {
    /// Whether no key of the set has signed the token. A newer one may have, even with a known key id.
    pub fn key_is_unknown(&self) -> bool {
        self.key_is_unknown
    }

    /// Why the token was rejected, until the client has acknowledged that.
    pub fn refusal(&self) -> Option<&AuthenticationFailed> {
        self.refused.as_ref()
    }

    /// Handles the client's next message. `now_ms` is the time since the Unix epoch.
    pub fn step(
        &mut self,
        message: &[u8],
        keys: &KeySet,
        rules: &JwtRules,
        now_ms: i64,
    ) -> Result<SaslStep, AuthenticationFailed> {
        if let Some(denied) = self.refused.take() {
            return Err(denied);
        }
        let malformed = |what| AuthenticationFailed::malformed(Mechanism::OauthBearer, what);
        let text = std::str::from_utf8(message).map_err(|_| malformed("it is not UTF-8"))?;
        let (header, rest) = text.split_once(SEPARATOR).ok_or_else(|| malformed("no separator"))?;
        let authorization = header
            .strip_prefix("n,")
            .and_then(|it| it.strip_suffix(','))
            .map(|it| it.strip_prefix("a="));
        let authorization = authorization.ok_or_else(|| malformed("the header"))?;
        let fields =
            rest.strip_suffix("\u{1}\u{1}").ok_or_else(|| malformed("its end is invalid"))?;
        let token = bearer_token(fields).ok_or_else(|| malformed("no bearer token"))?;
        match jwt::verify(token, keys, rules, now_ms) {
            Ok(verified)
                if authorization.is_none_or(|it| it.is_empty() || it == verified.subject) =>
            {
                let mut identity = Identity::user(verified.subject);
                identity.expires_at_ms = Some(verified.expires_at_ms);
                Ok(SaslStep::Done(Vec::new(), identity))
            }
            Ok(_) => Err(AuthenticationFailed::credentials(Mechanism::OauthBearer)),
            Err(error) => {
                self.key_is_unknown = matches!(error, JwtError::UnknownKey | JwtError::Signature);
                self.refused = Some(AuthenticationFailed(format!(
                    "{{\"status\":\"invalid_token\"}}: {error}"
                )));
                Ok(SaslStep::Challenge(INVALID_TOKEN.to_vec()))
            }
        }
    }
}

/// The token in a client's first message.
pub(super) fn bearer_token(message: &str) -> Option<&str> {
    message.split(SEPARATOR).find_map(|field| {
        let (kind, token) = field.strip_prefix("auth=")?.split_once(' ')?;
        kind.eq_ignore_ascii_case("bearer").then(|| token.trim())
    })
}

/// The client's side.
#[derive(Clone, Debug)]
pub struct OauthClient {
    token: Secret,
}

impl OauthClient {
    /// Logs in with this token.
    pub fn new(token: Secret) -> OauthClient {
        OauthClient { token }
    }

    /// The first message.
    pub fn first(&self) -> Vec<u8> {
        format!("n,,\u{1}auth=Bearer {}\u{1}\u{1}", self.token.reveal()).into_bytes()
    }

    /// The response to any challenge, which contains the reason for the rejection.
    pub fn acknowledge_refusal() -> Vec<u8> {
        vec![1]
    }
}
