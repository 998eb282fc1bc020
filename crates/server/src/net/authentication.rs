//! The server's side of authentication on one connection: which requests are allowed in each state, and who the
//! client is (KIP-152, KIP-368).

use super::logins::LOGIN_TIMEOUT;
use super::security::{ListenerAuth, SaslAuth};
use crate::driver::clock::wall_ms;
use crate::random;
use quorate_base::Time;
use quorate_controller::Principal;
use quorate_metadata::{ScramMechanism, Str};
use quorate_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use quorate_protocol::{ApiKey, ErrorCode, KStr};
use quorate_security::kerberos::GssapiServer;
use quorate_security::sasl::{
    AuthenticationFailed, Hash, Identity, Mechanism, OauthServer, PlainServer, SaslStep,
    ScramServer, claimed_name,
};
use quorate_security::{JwtRules, dn};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The mechanism name for a login with a TLS certificate.
pub const SSL: &str = "SSL";

/// The authentication state of one connection.
pub struct Authentication {
    gate: Arc<ListenerAuth>,
    state: State,
    failure: Option<AuthFailure>,
}

enum State {
    /// Not authenticated yet. `exchange` is the selected mechanism, if there is one.
    Unknown { exchange: Option<Exchange> },
    /// Authenticated. `again` is set while the client reauthenticates.
    Known { session: Session, again: Option<Exchange> },
}

struct Session {
    principal: Principal,
    /// The SASL mechanism; `None` for other sessions.
    mechanism: Option<Mechanism>,
    ends: Option<Time>,
}

struct Exchange {
    mechanism: Mechanism,
    /// The name in the first token.
    claimed: Option<String>,
    /// After a SaslHandshake of version 0, tokens have no request header.
    bare: bool,
    /// When its first token arrived.
    begun: Option<Time>,
    side: Side,
}

enum Side {
    Plain(PlainServer),
    Scram(Box<ScramServer>),
    Oauth { server: OauthServer, rules: JwtRules },
    Kerberos(Box<GssapiServer>),
}

/// A failed authentication.
#[derive(Clone, Debug)]
pub struct AuthFailure {
    /// The reason, for the log.
    pub why: String,
    /// The SASL mechanism, or SSL; `None` if the client did not try to log in.
    pub mechanism: Option<&'static str>,
    /// The name that the client claimed.
    pub claimed: Option<String>,
}

impl AuthFailure {
    /// A failure before the client sent a name.
    pub fn unidentified(why: &str) -> AuthFailure {
        AuthFailure { why: why.to_owned(), mechanism: None, claimed: None }
    }
}

impl fmt::Display for AuthFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

/// The result of a SASL token.
pub struct AuthStep {
    /// The response to the client.
    pub response: SaslAuthenticateResponse,
    /// Why the connection must be closed, for the log.
    pub refused: Option<AuthFailure>,
}

impl Authentication {
    /// Starts after the TLS handshake, if the listener uses TLS. The error says why the client is refused.
    pub fn begin(
        gate: Arc<ListenerAuth>,
        certificate: Option<&[u8]>,
    ) -> Result<Authentication, AuthFailure> {
        let state = if gate.sasl.is_some() {
            State::Unknown { exchange: None }
        } else {
            let principal = match (certificate, &gate.tls) {
                (Some(certificate), Some(tls)) => {
                    let refused = |why, claimed| AuthFailure { why, mechanism: Some(SSL), claimed };
                    let subject = dn::subject_of(certificate).ok_or_else(|| {
                        refused("the subject of its certificate cannot be read".to_owned(), None)
                    })?;
                    let name = tls.settings().mapping.name(&subject).ok_or_else(|| {
                        let why = "no rule of ssl.principal.mapping.rules matches";
                        refused(format!("{why} {subject}"), Some(subject.clone()))
                    })?;
                    Principal::user(&name)
                }
                _ => Principal::anonymous(),
            };
            State::Known {
                session: Session { principal, mechanism: None, ends: None },
                again: None,
            }
        };
        Ok(Authentication { gate, state, failure: None })
    }

    /// The client's principal; `None` before authentication.
    pub fn principal(&self) -> Option<&Principal> {
        match &self.state {
            State::Unknown { .. } => None,
            State::Known { session, .. } => Some(&session.principal),
        }
    }

    /// The maximum size of the next frame, if it differs from the listener's limit.
    pub fn frame_limit(&self) -> Option<usize> {
        match (&self.state, &self.gate.sasl) {
            (State::Unknown { .. }, Some(sasl)) => Some(sasl.settings.max_receive_bytes),
            _ => None,
        }
    }

    /// Whether the next frame is a token without a header.
    pub fn expects_bare_token(&self) -> bool {
        matches!(&self.state, State::Unknown { exchange: Some(exchange) } if exchange.bare)
    }

    /// Whether the client has logged in with this mechanism.
    pub fn is_logged_in_by(&self, mechanism: Mechanism) -> bool {
        matches!(&self.state, State::Known { session, .. } if session.mechanism == Some(mechanism))
    }

    /// The mechanism, if the client has logged in with SCRAM.
    pub fn scram(&self) -> Option<ScramMechanism> {
        let State::Known { session, .. } = &self.state else { return None };
        match session.mechanism? {
            Mechanism::ScramSha256 => Some(ScramMechanism::Sha256),
            Mechanism::ScramSha512 => Some(ScramMechanism::Sha512),
            _ => None,
        }
    }

    /// The failed login of this connection. It counts however the connection ends: the client need not wait for the response.
    pub fn take_failure(&mut self) -> Option<AuthFailure> {
        self.failure.take()
    }

    /// Whether this request is allowed now. The error says why not; the connection must then be closed.
    pub fn allows(&self, api: ApiKey, now: Time) -> Result<(), String> {
        if self.failure.is_some() && api != ApiKey::SaslAuthenticate {
            return Err(format!("{api} after a failed login"));
        }
        if matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            return Ok(());
        }
        match &self.state {
            State::Unknown { exchange: None } if api == ApiKey::ApiVersions => Ok(()),
            State::Unknown { .. } => Err(format!("{api} before authentication")),
            State::Known { session, .. } if session.ends.is_some_and(|ends| ends <= now) => {
                Err(format!("{api} after its session ended, without authenticating again"))
            }
            State::Known { .. } => Ok(()),
        }
    }

    /// Selects a mechanism, or responds with the enabled ones.
    pub fn handshake(
        &mut self,
        request: &SaslHandshakeRequest,
        version: i16,
    ) -> Result<SaslHandshakeResponse, std::io::Error> {
        let refuse = |error: ErrorCode, mechanisms: Vec<KStr>| SaslHandshakeResponse {
            error_code: error.code(),
            mechanisms,
            ..Default::default()
        };
        let gate = self.gate.clone();
        let Some(sasl) = &gate.sasl else {
            return Ok(refuse(ErrorCode::IllegalSaslState, vec![]));
        };
        let enabled: Vec<KStr> =
            sasl.settings.mechanisms.iter().map(|it| it.mechanism.name().into()).collect();
        let mechanism = Mechanism::parse(&request.mechanism);
        let Some(side) = mechanism.and_then(|it| Side::open(sasl, it).transpose()).transpose()?
        else {
            return Ok(refuse(ErrorCode::UnsupportedSaslMechanism, enabled));
        };
        let mechanism = mechanism.expect("it was opened");
        let bare = version == 0;
        let fresh = Some(Exchange { mechanism, claimed: None, bare, begun: None, side });
        match &mut self.state {
            State::Unknown { exchange } => *exchange = fresh,
            // KIP-368: a client must reauthenticate with the same mechanism, and with tokens that have headers.
            State::Known { session, again } if session.mechanism == Some(mechanism) && !bare => {
                *again = fresh;
            }
            State::Known { .. } => return Ok(refuse(ErrorCode::IllegalSaslState, enabled)),
        }
        Ok(refuse(ErrorCode::None, enabled))
    }

    /// Handles a token. It never blocks, but may calculate for some milliseconds.
    pub fn authenticate(&mut self, request: &SaslAuthenticateRequest, now: Time) -> AuthStep {
        let step = self.check_token(request, now);
        self.failure = step.refused.clone().or_else(|| self.rejected_bearer());
        step
    }

    /// OAUTHBEARER rejects a token with a challenge, and fails only after the client's next message.
    fn rejected_bearer(&self) -> Option<AuthFailure> {
        let (State::Unknown { exchange } | State::Known { again: exchange, .. }) = &self.state;
        let Exchange { mechanism, claimed, side, .. } = exchange.as_ref()?;
        let Side::Oauth { server, .. } = side else { return None };
        let why = server.refusal()?.0.clone();
        Some(AuthFailure { why, mechanism: Some(mechanism.name()), claimed: claimed.clone() })
    }

    fn check_token(&mut self, request: &SaslAuthenticateRequest, now: Time) -> AuthStep {
        let gate = self.gate.clone();
        let (exchange, is_known) = match &mut self.state {
            State::Unknown { exchange } => (exchange, false),
            State::Known { again, .. } => (again, true),
        };
        let (Some(sasl), Some(running)) = (&gate.sasl, exchange.as_mut()) else {
            let why = "SaslAuthenticate without a handshake before";
            return AuthStep {
                response: SaslAuthenticateResponse {
                    error_code: ErrorCode::IllegalSaslState.code(),
                    error_message: Some(why.into()),
                    ..Default::default()
                },
                // A client that is already authenticated keeps its connection.
                refused: (!is_known).then(|| AuthFailure::unidentified(why)),
            };
        };
        let mechanism = running.mechanism;
        if request.auth_bytes.len() > sasl.settings.max_receive_bytes {
            // Before the first login, the frame itself is limited.
            let why = format!(
                "The token has {} bytes, more than sasl.server.max.receive.size allows",
                request.auth_bytes.len()
            );
            *exchange = None;
            return AuthStep::denied(AuthenticationFailed(why), mechanism, None);
        }
        // A mechanism may check the credential only at the first token. A first login has the deadline of its connection too.
        if now > *running.begun.get_or_insert(now) + LOGIN_TIMEOUT {
            let why = AuthenticationFailed("Authentication failed: it took too long".to_owned());
            return AuthStep::denied(why, mechanism, running.claimed.clone());
        }
        if running.claimed.is_none() {
            let claim = sasl.mechanism(mechanism).map_or("", |it| &it.oauth.subject_claim);
            running.claimed = claimed_name(mechanism, &request.auth_bytes, claim);
        }
        let verdict = running.side.step(&request.auth_bytes, sasl);
        let claimed = match &running.side {
            Side::Kerberos(server) => server.claimed_name(),
            _ => running.claimed.clone(),
        };
        let (auth_bytes, identity) = match verdict {
            Ok(SaslStep::Challenge(token)) => {
                let response =
                    SaslAuthenticateResponse { auth_bytes: token.into(), ..Default::default() };
                return AuthStep { response, refused: None };
            }
            Ok(SaslStep::Done(token, identity)) => (token, identity),
            Err(denied) => return AuthStep::denied(denied, mechanism, claimed),
        };
        *exchange = None;
        let lifetime = lifetime(&identity, sasl, mechanism);
        // The metadata keeps an expired token for a while. A client would read a lifetime of 0 as "no limit".
        if identity.by_token && identity.expires_at_ms.is_some_and(|at| at <= wall_ms()) {
            let why = "Authentication failed: the delegation token has expired".to_owned();
            return AuthStep::denied(AuthenticationFailed(why), mechanism, claimed);
        }
        let principal = Principal {
            kind: Str::from(identity.kind.as_str()),
            name: Str::from(identity.name.as_str()),
            token_authenticated: identity.by_token,
        };
        if let State::Known { session, .. } = &self.state
            && session.principal != principal
        {
            let why = format!(
                "Cannot change principals during re-authentication from {} to {principal}",
                session.principal
            );
            return AuthStep::denied(AuthenticationFailed(why), mechanism, claimed);
        }
        let ends = lifetime.map(|lifetime| now + lifetime);
        let session = Session { principal, mechanism: Some(mechanism), ends };
        self.state = State::Known { session, again: None };
        let lifetime_ms =
            lifetime.map_or(0, |it| i64::try_from(it.as_millis()).unwrap_or(i64::MAX));
        let response = SaslAuthenticateResponse {
            auth_bytes: auth_bytes.into(),
            session_lifetime_ms: lifetime_ms,
            ..Default::default()
        };
        AuthStep { response, refused: None }
    }

    /// How long to wait before a failed connection is closed.
    pub fn failure_delay(&self) -> Duration {
        self.gate.sasl.as_ref().map_or(Duration::ZERO, |sasl| sasl.settings.failure_delay)
    }
}

impl AuthStep {
    fn denied(
        denied: AuthenticationFailed,
        mechanism: Mechanism,
        claimed: Option<String>,
    ) -> AuthStep {
        let response = SaslAuthenticateResponse {
            error_code: ErrorCode::SaslAuthenticationFailed.code(),
            error_message: Some(denied.0.as_str().into()),
            ..Default::default()
        };
        let refused = AuthFailure { why: denied.0, mechanism: Some(mechanism.name()), claimed };
        AuthStep { response, refused: Some(refused) }
    }
}

/// The shorter of the credential's lifetime and the configured one; `None` means no limit.
fn lifetime(identity: &Identity, sasl: &SaslAuth, mechanism: Mechanism) -> Option<Duration> {
    let shown = identity
        .expires_at_ms
        .map(|at| Duration::from_millis(u64::try_from(at.saturating_sub(wall_ms())).unwrap_or(0)));
    let allowed = sasl.mechanism(mechanism).and_then(|settings| settings.max_reauth);
    [shown, allowed].into_iter().flatten().min()
}

impl Side {
    /// Returns `None` if the mechanism is not enabled.
    fn open(sasl: &SaslAuth, mechanism: Mechanism) -> Result<Option<Side>, std::io::Error> {
        let Some(settings) = sasl.mechanism(mechanism) else { return Ok(None) };
        Ok(Some(match mechanism {
            Mechanism::Plain => {
                let jaas = settings.jaas.as_ref().expect("checked by the configuration");
                Side::Plain(PlainServer::new(jaas))
            }
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
                let hash = match mechanism {
                    Mechanism::ScramSha256 => Hash::Sha256,
                    _ => Hash::Sha512,
                };
                Side::Scram(Box::new(ScramServer::new(hash, &random::bytes::<24>()?)))
            }
            Mechanism::Gssapi => Side::Kerberos(Box::default()),
            Mechanism::OauthBearer => {
                let oauth = &settings.oauth;
                let rules = JwtRules {
                    subject_claim: oauth.subject_claim.clone(),
                    audiences: oauth.audiences.clone(),
                    allows_any_audience: oauth.allows_any_audience,
                    issuer: oauth.issuer.clone(),
                    clock_skew_seconds: oauth.clock_skew_seconds,
                };
                Side::Oauth { server: OauthServer::default(), rules }
            }
        }))
    }

    fn step(&mut self, token: &[u8], sasl: &SaslAuth) -> Result<SaslStep, AuthenticationFailed> {
        match self {
            Side::Plain(server) => server.step(token),
            Side::Scram(server) => server.step(token, &*sasl.credentials),
            Side::Kerberos(server) => {
                let acceptor = sasl.acceptor.as_ref().expect("opened for this mechanism");
                server.step(token, acceptor, &sasl.replays, SystemTime::now())
            }
            Side::Oauth { server, rules } => {
                let source = sasl.keys.as_ref().expect("checked by the configuration");
                let keys = source.current().map_err(AuthenticationFailed)?;
                let verdict = server.step(token, &keys, rules, wall_ms());
                if server.key_is_unknown() {
                    source.key_is_unknown();
                }
                verdict
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::security::Security;
    use quorate_security::Secret;
    use quorate_security::sasl::{Credentials, ScramClient, ScramSecret, TokenSecret};

    struct Anybody;

    impl Credentials for Anybody {
        fn scram(&self, hash: Hash, _: &str) -> Option<ScramSecret> {
            Some(ScramSecret::of(hash, &Secret::new("pw"), vec![3; 16]))
        }

        fn token(&self, _: &str) -> Option<TokenSecret> {
            None
        }
    }

    #[test]
    fn second_login_has_a_deadline() {
        let file = "process.roles=controller\nnode.id=1\nlisteners=C://a:1\ncontroller.listener.names=C\nlog.dirs=/d\n\
                    controller.quorum.voters=1@a:1\nlistener.security.protocol.map=C:SASL_PLAINTEXT\n\
                    sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
                    sasl.jaas.config=M required username=\"a\" password=\"pw\";";
        let properties = quorate_config::Properties::parse(file.as_bytes(), "file").unwrap();
        let config = quorate_config::ServerConfig::from_properties(&properties).unwrap();
        let security = Security::load(&config.security, &(Arc::new(Anybody) as _)).unwrap();
        let mut server = Authentication::begin(security.gate("C"), None).unwrap();
        let mut log_in = |pause| {
            let handshake =
                SaslHandshakeRequest { mechanism: "SCRAM-SHA-256".into(), ..Default::default() };
            server.handshake(&handshake, 1).unwrap();
            let mut send = |token: Vec<u8>, now| {
                server.authenticate(
                    &SaslAuthenticateRequest { auth_bytes: token.into(), ..Default::default() },
                    now,
                )
            };
            let mut client =
                ScramClient::new(Hash::Sha256, "a", Secret::new("pw"), &[1; 16], false);
            let challenge = send(client.first(), Time::ZERO).response.auth_bytes;
            send(client.prove(&challenge).unwrap(), Time::ZERO + pause).refused.is_none()
        };
        assert_eq!(
            [LOGIN_TIMEOUT, LOGIN_TIMEOUT, LOGIN_TIMEOUT * 2].map(&mut log_in),
            [true, true, false]
        );
    }
}
