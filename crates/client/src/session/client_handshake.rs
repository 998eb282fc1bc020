//! The start of a connection: version negotiation, then the login.

use super::{Request, Session, Stage};
use crate::ClientError;
use crate::tls::host_of;
use quorate_protocol::messages::api_versions_response::ApiVersion;
use quorate_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ErrorCode};
use quorate_security::sasl::{Login, Mechanism};
use std::time::{Duration, Instant};

/// Version 5 adds the cluster and node to reach; version 4 is the same for every server.
pub(super) const API_VERSIONS_VERSION: i16 = 4;

impl Session {
    /// Handles a response to one of the session's own requests.
    pub(super) fn greet(
        &mut self,
        request: Request,
        response: AnyResponse,
        now: Instant,
    ) -> Result<(), ClientError> {
        match (std::mem::replace(&mut self.stage, Stage::Ready), response) {
            (Stage::Versions { is_authenticated }, AnyResponse::ApiVersions(response)) => {
                self.stage = Stage::Versions { is_authenticated };
                self.take_versions(request.version, response, now)
            }
            (Stage::Handshake(mechanism), AnyResponse::SaslHandshake(response)) => {
                self.authenticate(mechanism, &response, now)
            }
            (Stage::Authentication(mechanism, login), AnyResponse::SaslAuthenticate(response)) => {
                self.continue_login(mechanism, login, &response, now)
            }
            (_, other) => {
                let (address, api) = (&self.address, other.api_key());
                Err(ClientError::Unexpected(format!(
                    "{address} sent a response to {api} too early"
                )))
            }
        }
    }

    fn greeting(
        &mut self,
        request: impl Into<AnyRequest>,
        now: Instant,
    ) -> Result<(), ClientError> {
        let (request, frame) = self.encode(&request.into(), None)?;
        self.write(request, &frame, now);
        Ok(())
    }

    pub(super) fn request_versions(
        &mut self,
        version: i16,
        now: Instant,
    ) -> Result<(), ClientError> {
        let request = crate::versions_request();
        let (request, frame) = self.encode(&request.into(), Some(version))?;
        self.write(request, &frame, now);
        Ok(())
    }

    /// Tries the newest version of ApiVersions first, then the oldest, which every server knows (KIP-511).
    fn take_versions(
        &mut self,
        version: i16,
        response: ApiVersionsResponse,
        now: Instant,
    ) -> Result<(), ClientError> {
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::UnsupportedVersion) if version > 0 => {
                return self.request_versions(0, now);
            }
            Some(ErrorCode::UnsupportedVersion) => {
                let (address, api) = (self.address.clone(), ApiKey::ApiVersions);
                return Err(ClientError::Unsupported { address, api });
            }
            _ => {
                return Err(ClientError::Refused {
                    what: format!("ApiVersions at {}", self.address),
                    error_code: response.error_code,
                    message: None,
                });
            }
        }
        let range = |api: &ApiVersion| (api.api_key, (api.min_version, api.max_version));
        self.ranges = response.api_keys.iter().map(range).collect();
        self.api_versions = response;
        if let Stage::Versions { is_authenticated: false } = self.stage
            && self.options.security.mechanism().is_some()
        {
            return self.log_in(now);
        }
        self.ready(now);
        Ok(())
    }

    pub(super) fn log_in(&mut self, now: Instant) -> Result<(), ClientError> {
        let Some(mechanism) = self.options.security.mechanism() else { return Ok(()) };
        self.login_ends = None;
        self.stage = Stage::Handshake(mechanism);
        let mechanism = mechanism.name().into();
        self.greeting(SaslHandshakeRequest { mechanism, ..Default::default() }, now)
    }

    fn authenticate(
        &mut self,
        mechanism: Mechanism,
        response: &SaslHandshakeResponse,
        now: Instant,
    ) -> Result<(), ClientError> {
        if response.error_code == ErrorCode::IllegalSaslState.code() {
            let why = "it has no login: set security.protocol to PLAINTEXT or SSL";
            return Err(self.login_error(mechanism, why));
        }
        if response.error_code != ErrorCode::None.code() {
            let offered: Vec<&str> = response.mechanisms.iter().map(|it| it.as_str()).collect();
            let why =
                format!("it supports {}: set sasl.mechanism to one of them", offered.join(", "));
            return Err(self.login_error(mechanism, why));
        }
        let begun = (self.begin_login)(&self.options.security, host_of(&self.address));
        match begun.map_err(|why| self.login_error(mechanism, why))? {
            Some((login, token)) => self.send_token(mechanism, login, token, now),
            None => self.logged_in(now),
        }
    }

    fn send_token(
        &mut self,
        mechanism: Mechanism,
        login: Login,
        token: Vec<u8>,
        now: Instant,
    ) -> Result<(), ClientError> {
        self.stage = Stage::Authentication(mechanism, login);
        let auth_bytes = token.into();
        self.greeting(SaslAuthenticateRequest { auth_bytes, ..Default::default() }, now)
    }

    fn continue_login(
        &mut self,
        mechanism: Mechanism,
        mut login: Login,
        response: &SaslAuthenticateResponse,
        now: Instant,
    ) -> Result<(), ClientError> {
        if response.error_code != ErrorCode::None.code() {
            self.options.security.login_is_rejected(host_of(&self.address), &login);
            let why = response.error_message.as_deref().unwrap_or("no reason given");
            let setting = match mechanism {
                Mechanism::OauthBearer => "sasl.oauthbearer.token.endpoint.url",
                // The KDC has accepted the user, so the cause is elsewhere.
                Mechanism::Gssapi => return Err(self.login_error(mechanism, why)),
                _ => "sasl.jaas.config",
            };
            return Err(self.login_error(mechanism, format!("{why}. {setting} contains the user")));
        }
        // Some time before the end, because a connection that the server closes looks like a dead process.
        if let Ok(lifetime_ms @ 1..) = u64::try_from(response.session_lifetime_ms) {
            self.login_ends = now.checked_add(Duration::from_millis(lifetime_ms) / 10 * 8);
        }
        let next = login.answer(&response.auth_bytes);
        match next.map_err(|denied| self.login_error(mechanism, denied))? {
            Some(token) => self.send_token(mechanism, login, token, now),
            None => {
                self.options.security.login_is_accepted(host_of(&self.address), &login);
                self.logged_in(now)
            }
        }
    }

    fn logged_in(&mut self, now: Instant) -> Result<(), ClientError> {
        if self.held.is_empty() {
            self.stage = Stage::Versions { is_authenticated: true };
            return self.request_versions(API_VERSIONS_VERSION, now);
        }
        self.ready(now);
        Ok(())
    }

    fn ready(&mut self, now: Instant) {
        self.stage = Stage::Ready;
        for (request, frame) in std::mem::take(&mut self.held) {
            self.write(request, &frame, now);
        }
    }

    fn login_error(&self, mechanism: Mechanism, why: impl ToString) -> ClientError {
        let why = format!("by {}: {}", mechanism.name(), why.to_string());
        ClientError::Login { address: self.address.clone(), why }
    }
}
