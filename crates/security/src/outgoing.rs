//! Secures outgoing connections: from a controller to other controllers, or from a tool to a quorum.

use crate::kerberos::{Credential, TicketSource};
use crate::sasl::{Credentials, Login, Mechanism};
use crate::settings::MechanismSettings;
use crate::tls;
use crate::{ReloadingTlsConfig, Secret, TokenSource};
use ring::rand::{SecureRandom, SystemRandom};
use rustls::ClientConfig;
use std::fmt;
use std::sync::Arc;

pub use quorate_config::connection::OutgoingSettings;

/// TLS and login of outgoing connections; by default none. Shared by all connections of a process.
#[derive(Default)]
pub struct ClientSecurity {
    /// For SSL and SASL_SSL.
    pub tls: Option<ReloadingTlsConfig<ClientConfig>>,
    sasl: Option<MechanismSettings>,
    token: Option<TokenSource>,
    tickets: Option<TicketSource>,
    /// The credentials in this node's metadata, if it is a controller that calls the others.
    known: Option<Arc<dyn Credentials + Send + Sync>>,
}

impl ClientSecurity {
    /// Reads the stores.
    pub fn load(settings: &OutgoingSettings) -> Result<ClientSecurity, String> {
        let tls =
            settings.tls.clone().map(|tls| ReloadingTlsConfig::load(tls, tls::client)).transpose();
        let tls = tls.map_err(|error| error.to_string())?;
        let oauth = settings.sasl.as_ref().filter(|it| it.mechanism == Mechanism::OauthBearer);
        let token = match oauth {
            Some(sasl) => TokenSource::open(&sasl.oauth)?,
            None => None,
        };
        let kerberos = settings.sasl.as_ref().and_then(|it| it.kerberos.as_ref());
        let tickets = kerberos.map(TicketSource::open).transpose()?;
        Ok(ClientSecurity { tls, sasl: settings.sasl.clone(), token, tickets, known: None })
    }

    /// For a controller that calls the others. It repeats a failed login without end, so each one must be cheap.
    pub fn between_controllers(self, known: Arc<dyn Credentials + Send + Sync>) -> ClientSecurity {
        ClientSecurity { known: Some(known), ..self }
    }

    /// Neither encryption nor authentication.
    pub fn plaintext() -> Arc<ClientSecurity> {
        Arc::default()
    }

    /// The mechanism for the login, if there is one.
    pub fn mechanism(&self) -> Option<Mechanism> {
        self.sasl.as_ref().map(|it| it.mechanism)
    }

    /// Starts to fetch the Kerberos ticket for a host, so that it is there when a login needs it.
    pub fn prepare_login(&self, host: &str) {
        if let Some(tickets) = &self.tickets {
            // A failed fetch is logged and repeated.
            let _ = tickets.current(host);
        }
    }

    /// Starts a login at a host, and returns the first token to send; `None` without a login. Blocks until the first
    /// OAUTHBEARER token or Kerberos ticket has been fetched. For tools.
    pub fn begin_login(&self, host: &str) -> Result<Option<(Login, Vec<u8>)>, String> {
        self.begin(host, TokenSource::wait, |tickets| tickets.wait(host))
    }

    /// Like [`ClientSecurity::begin_login`], but uses the current token or ticket and never waits for its issuer.
    /// For servers.
    pub fn begin_login_now(&self, host: &str) -> Result<Option<(Login, Vec<u8>)>, String> {
        self.begin(host, TokenSource::current, |tickets| tickets.current(host))
    }

    /// The host accepted the login. An OAUTHBEARER token is kept, in case its successors do not work.
    pub fn login_is_accepted(&self, host: &str, login: &Login) {
        if let Some((source, token)) = self.token.as_ref().zip(login.token()) {
            source.is_accepted(host, token);
        }
    }

    /// The host rejected the login. An OAUTHBEARER token or a Kerberos ticket is replaced soon.
    pub fn login_is_rejected(&self, host: &str, login: &Login) {
        if let Some(tickets) = &self.tickets {
            tickets.is_rejected(host);
        }
        if let Some((source, token)) = self.token.as_ref().zip(login.token()) {
            source.is_rejected(host, token);
        }
    }

    /// Why the token, or the ticket for this host, could not be renewed. The old one may still be valid.
    pub fn renewal_failure(&self, host: &str) -> Option<String> {
        let of_token = self.token.as_ref().and_then(TokenSource::failure);
        of_token.or_else(|| self.tickets.as_ref()?.failure(host))
    }

    /// The source of the OAUTHBEARER token, if that is the login.
    pub fn token(&self) -> Option<&TokenSource> {
        self.token.as_ref()
    }

    /// The source of the Kerberos tickets, if they are the login.
    pub fn tickets(&self) -> Option<&TicketSource> {
        self.tickets.as_ref()
    }

    fn begin(
        &self,
        host: &str,
        token: fn(&TokenSource) -> Result<Secret, String>,
        ticket: impl Fn(&TicketSource) -> Result<Arc<Credential>, String>,
    ) -> Result<Option<(Login, Vec<u8>)>, String> {
        let Some(sasl) = &self.sasl else { return Ok(None) };
        let token = self
            .token
            .as_ref()
            .map(|it| it.previous_for(host).map_or_else(|| token(it), Ok))
            .transpose()?;
        let ticket = self.tickets.as_ref().map(ticket).transpose()?;
        let mut random = [0; 24];
        SystemRandom::new().fill(&mut random).map_err(|_| "the system provides no random bytes")?;
        let (mut login, first) = Login::begin(sasl, token, ticket.as_deref(), &random)?;
        if let Some(known) = &self.known {
            login.expect_controller(sasl, known.as_ref());
        }
        Ok(Some((login, first)))
    }
}

impl fmt::Debug for ClientSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mechanism = self.mechanism().map(Mechanism::name);
        f.debug_struct("Outgoing")
            .field("tls", &self.tls.is_some())
            .field("mechanism", &mechanism)
            .finish()
    }
}
