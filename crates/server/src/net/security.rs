//! The security of listeners: TLS, and the authentication mechanisms.

use quorate_config::security::{ListenerSecurity, SaslSettings, SecurityConfig};
use quorate_security::kerberos::{Acceptor, ReplayCache};
use quorate_security::outgoing::ClientSecurity;
use quorate_security::sasl::{Credentials, Mechanism};
use quorate_security::settings::{MechanismSettings, Protocol, TlsSettings};
use quorate_security::{KeySource, ReloadingTlsConfig, tls};
use std::collections::BTreeMap;
use std::sync::Arc;
use thiserror::Error;
use tokio_rustls::rustls::ServerConfig;

/// Why the security settings are invalid. This is found at startup.
#[derive(Debug, Error)]
#[error("listener {listener}: {why}")]
pub struct SecurityError {
    listener: String,
    why: String,
}

/// Loads the certificates of a listener that uses TLS.
pub fn load_tls(
    listener: &str,
    settings: Option<&TlsSettings>,
) -> Result<Option<ReloadingTlsConfig<ServerConfig>>, SecurityError> {
    server_tls(settings).map_err(|why| SecurityError { listener: listener.to_owned(), why })
}

fn server_tls(
    settings: Option<&TlsSettings>,
) -> Result<Option<ReloadingTlsConfig<ServerConfig>>, String> {
    let tls = settings.map(|it| ReloadingTlsConfig::load(it.clone(), tls::server)).transpose();
    tls.map_err(|error| error.to_string())
}

/// The security configuration of a node.
pub struct Security {
    gates: BTreeMap<String, Arc<ListenerAuth>>,
    open: Arc<ListenerAuth>,
    /// The configuration for connections to other controllers.
    pub outgoing: Arc<ClientSecurity>,
}

/// Credentials. They are looked up at each authentication.
pub type SharedCredentials = Arc<dyn Credentials + Send + Sync>;

/// The security configuration of one listener.
pub struct ListenerAuth {
    /// The security protocol.
    pub protocol: Protocol,
    /// Set for SSL and SASL_SSL.
    pub tls: Option<ReloadingTlsConfig<ServerConfig>>,
    /// Set for SASL_PLAINTEXT and SASL_SSL.
    pub sasl: Option<SaslAuth>,
}

/// The SASL mechanisms of one listener.
pub struct SaslAuth {
    pub settings: SaslSettings,
    /// The keys that verify OAUTHBEARER tokens.
    pub keys: Option<KeySource>,
    /// Verifies Kerberos tickets.
    pub acceptor: Option<Acceptor>,
    /// The recent Kerberos logins at all listeners.
    pub replays: Arc<ReplayCache>,
    /// SCRAM credentials and delegation tokens.
    pub credentials: SharedCredentials,
}

impl SaslAuth {
    /// The settings of a mechanism, if it is enabled.
    pub fn mechanism(&self, mechanism: Mechanism) -> Option<&MechanismSettings> {
        self.settings.mechanisms.iter().find(|it| it.mechanism == mechanism)
    }
}

impl Security {
    /// Loads all key stores, trust stores and keys.
    pub fn load(
        config: &SecurityConfig,
        credentials: &SharedCredentials,
    ) -> Result<Security, SecurityError> {
        let mut gates = BTreeMap::new();
        let replays = Arc::default();
        for (name, listener) in &config.listeners {
            let gate = ListenerAuth::load(listener, credentials, &replays)
                .map_err(|why| SecurityError { listener: name.clone(), why })?;
            gates.insert(name.clone(), Arc::new(gate));
        }
        let outgoing = ClientSecurity::load(&config.outgoing).map_err(|why| SecurityError {
            listener: "for connections to other controllers".to_owned(),
            why,
        })?;
        let outgoing = outgoing.between_controllers(credentials.clone());
        Ok(Security { gates, outgoing: Arc::new(outgoing), ..Security::none() })
    }

    /// No encryption and no authentication.
    pub fn none() -> Security {
        let open = Arc::new(ListenerAuth { protocol: Protocol::Plaintext, tls: None, sasl: None });
        Security { gates: BTreeMap::new(), open, outgoing: ClientSecurity::plaintext() }
    }

    /// The configuration of a listener. If it has none, clients need no authentication.
    pub fn gate(&self, listener: &str) -> Arc<ListenerAuth> {
        self.gates.get(listener).unwrap_or(&self.open).clone()
    }

    /// The other controllers call this listener at `host`. Changed stores are used only if they could still do that.
    pub fn expect_peers_at(&self, listener: &str, host: &str) {
        self.gate(listener).tls.iter().for_each(|tls| tls.expect_peers_at(host));
        self.outgoing.tls.iter().for_each(|tls| tls.expect_peers_at(host));
    }

    /// Reloads changed key and trust stores, so that the next connection uses them. Does nothing if this was done a
    /// moment ago.
    pub fn reload_stores(&self) {
        for tls in self.gates.values().filter_map(|gate| gate.tls.as_ref()) {
            tls.reload();
        }
        if let Some(tls) = &self.outgoing.tls {
            tls.reload();
        }
    }

    /// The number of stores whose changed files cannot be loaded. The previous contents are still used.
    pub fn unusable_stores(&self) -> usize {
        let listeners = self.gates.values().filter_map(|gate| gate.tls.as_ref());
        let listeners = listeners.filter(|tls| tls.is_refused()).count();
        listeners
            + usize::from(self.outgoing.tls.as_ref().is_some_and(ReloadingTlsConfig::is_refused))
    }

    /// Whether the stores of these settings could replace all those in use. Reads them.
    pub fn would_accept_stores(&self, config: &SecurityConfig) -> bool {
        fn accepts<C>(old: Option<&ReloadingTlsConfig<C>>, new: Option<&TlsSettings>) -> bool {
            old.is_none_or(|old| new.is_some_and(|new| old.would_accept(new)))
        }
        let of_listener = |name| config.listeners.get(name)?.tls.as_ref();
        self.gates.iter().all(|(name, gate)| accepts(gate.tls.as_ref(), of_listener(name)))
            && accepts(self.outgoing.tls.as_ref(), config.outgoing.tls.as_ref())
    }

    /// Why this process could not start with the files for SASL as they are now. It still uses what it has read before.
    pub fn unusable_login(&self) -> Option<String> {
        let of_login = |sasl: &SaslAuth| {
            let of_keytab = sasl.acceptor.as_ref().and_then(Acceptor::failure);
            of_keytab.or_else(|| sasl.keys.as_ref()?.failure_after_restart())
        };
        self.gates
            .values()
            .find_map(|it| of_login(it.sasl.as_ref()?))
            .or_else(|| self.outgoing.token()?.unusable_file())
            .or_else(|| self.outgoing.tickets()?.unusable_file())
    }

    /// When the first certificate in use expires, in seconds since 1970; `None` without TLS.
    pub fn first_certificate_ends(&self) -> Option<i64> {
        let listeners = self.gates.values().filter_map(|gate| gate.tls.as_ref()?.ends());
        listeners.chain(self.outgoing.tls.as_ref().and_then(ReloadingTlsConfig::ends)).min()
    }
}

impl ListenerAuth {
    fn load(
        settings: &ListenerSecurity,
        credentials: &SharedCredentials,
        replays: &Arc<ReplayCache>,
    ) -> Result<ListenerAuth, String> {
        let tls = server_tls(settings.tls.as_ref())?;
        let sasl = match settings.sasl.clone() {
            None => None,
            Some(settings) => {
                // Every mechanism has read these settings, but without OAUTHBEARER's prefix and JAAS line.
                let is_oauth = |it: &&MechanismSettings| it.mechanism == Mechanism::OauthBearer;
                let mut oauth = settings.mechanisms.iter().filter(is_oauth).map(|it| &it.oauth);
                let keys = oauth.find_map(|it| Some(KeySource::open(it.jwks_url.as_ref()?, it)));
                let keys = keys.transpose()?;
                let kerberos = settings.mechanisms.iter().find_map(|it| it.kerberos.as_ref());
                let acceptor = kerberos.map(Acceptor::open).transpose()?;
                let (replays, credentials) = (replays.clone(), credentials.clone());
                Some(SaslAuth { settings, keys, acceptor, replays, credentials })
            }
        };
        Ok(ListenerAuth { protocol: settings.protocol, tls, sasl })
    }
}
