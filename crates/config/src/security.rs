//! Encryption and authentication of each listener, and of connections to other controllers.
//!
//! As in Kafka, `listener.name.<name>.<setting>` has priority over `<setting>`. Connections to other controllers use
//! the settings of the first controller listener.

use super::address::Listener;
use super::connection::{
    Mechanism, MechanismSettings, OutgoingSettings, Protocol, TlsSettings, Unusable,
};
use super::node::protocol_of;
use super::properties::Properties;
use super::values::{Problem, Values};
use std::collections::BTreeMap;
use std::time::Duration;

/// The security settings of a listener.
#[derive(Clone, Debug)]
pub struct ListenerSecurity {
    /// The listener's protocol.
    pub protocol: Protocol,
    /// For SSL and SASL_SSL.
    pub tls: Option<TlsSettings>,
    /// For SASL_PLAINTEXT and SASL_SSL.
    pub sasl: Option<SaslSettings>,
}

/// The mechanisms of a listener.
#[derive(Clone, Debug)]
pub struct SaslSettings {
    /// `sasl.enabled.mechanisms`.
    pub mechanisms: Vec<MechanismSettings>,
    /// `sasl.server.max.receive.size`: the largest frame before authentication.
    pub max_receive_bytes: usize,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
}

/// All security settings of a node.
#[derive(Clone, Debug)]
pub struct SecurityConfig {
    /// By the listener's name, upper case.
    pub listeners: BTreeMap<String, ListenerSecurity>,
    /// For connections to other controllers.
    pub outgoing: OutgoingSettings,
}

impl SecurityConfig {
    /// Neither encryption nor authentication anywhere.
    pub fn plaintext() -> SecurityConfig {
        SecurityConfig { listeners: BTreeMap::new(), outgoing: OutgoingSettings::plaintext() }
    }

    /// The settings with which the node of this file, a controller or a broker, connects to controllers. Other settings
    /// in the file are not checked.
    pub fn outgoing_of(properties: &Properties) -> Result<OutgoingSettings, Vec<Problem>> {
        let mut values = Values::new(properties);
        let of_others = values.problem_count();
        let names = values.list("controller.listener.names");
        let outgoing = names.first().and_then(|name| read_outgoing(&mut values, properties, name));
        let problems = values.into_problems().split_off(of_others);
        match problems.is_empty() {
            true => Ok(outgoing.unwrap_or_else(OutgoingSettings::plaintext)),
            false => Err(problems),
        }
    }

    /// Whether any listener uses SCRAM credentials.
    pub fn uses_scram(&self) -> bool {
        let is_scram = |it: &MechanismSettings| {
            matches!(it.mechanism, Mechanism::ScramSha256 | Mechanism::ScramSha512)
        };
        let sasl = self.listeners.values().filter_map(|listener| listener.sasl.as_ref());
        sasl.flat_map(|sasl| &sasl.mechanisms).any(is_scram)
    }

    /// The protocol of a listener.
    pub fn protocol_of(&self, listener: &str) -> Protocol {
        self.listeners.get(listener).map_or(Protocol::Plaintext, |it| it.protocol)
    }
}

/// Reads the settings of all these listeners. The first of `controller_names` is used for outgoing connections, even if
/// this node does not have that listener.
pub(super) fn read_security(
    v: &mut Values<'_>,
    properties: &Properties,
    listeners: &[Listener],
    controller_names: &[String],
) -> SecurityConfig {
    let mut all = BTreeMap::new();
    for listener in listeners {
        if let Some(security) = read_listener(v, properties, &listener.name) {
            all.insert(listener.name.clone(), security);
        }
    }
    let outgoing = controller_names
        .first()
        .and_then(|name| read_outgoing(v, properties, name))
        .unwrap_or_else(OutgoingSettings::plaintext);
    SecurityConfig { listeners: all, outgoing }
}

fn read_listener(
    v: &mut Values<'_>,
    properties: &Properties,
    name: &str,
) -> Option<ListenerSecurity> {
    let protocol = protocol_of(v, name)?;
    Some(read_listener_with(v, properties, name, protocol))
}

/// Like [`read_listener`], for a listener whose protocol does not depend on `listener.security.protocol.map`.
pub(super) fn read_listener_with(
    v: &mut Values<'_>,
    properties: &Properties,
    name: &str,
    protocol: Protocol,
) -> ListenerSecurity {
    let get = lookup(properties, name);
    let mut problems = Vec::new();
    // With SASL, only the listener's own setting asks for a certificate (KIP-684).
    let is_ignored = |key: &str| {
        key == "ssl.client.auth"
            && protocol.is_sasl()
            && properties.get(&(prefix(name) + key)).is_none()
    };
    let for_tls = |key: &str| get(key).filter(|_| !is_ignored(key));
    let tls = protocol.is_tls().then(|| TlsSettings::read(&for_tls, &mut problems));
    let builder = properties.get(&(prefix(name) + "principal.builder.class"));
    crate::node::check_principal_builder(v, builder);
    if tls.as_ref().is_some_and(|tls| tls.keys.is_none()) {
        problems.push(Unusable::new(
            "ssl.keystore.location",
            "missing: a TLS listener needs a certificate (or ssl.keystore.certificate.chain)",
        ));
    }
    let sasl = protocol.is_sasl().then(|| read_sasl(&get, &mut problems));
    report(v, properties, name, problems);
    ListenerSecurity { protocol, tls, sasl }
}

fn read_sasl(get: &dyn Fn(&str) -> Option<String>, problems: &mut Vec<Unusable>) -> SaslSettings {
    let enabled = get("sasl.enabled.mechanisms").unwrap_or("GSSAPI".into());
    let mut mechanisms = Vec::new();
    for name in enabled.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let Some(mechanism) = Mechanism::parse(name) else {
            problems.push(Unusable::no_such_mechanism("sasl.enabled.mechanisms", name));
            continue;
        };
        let settings = MechanismSettings::read(mechanism, get, problems);
        match mechanism {
            Mechanism::Plain if settings.jaas.is_none() => problems.push(Unusable::new(
                "sasl.jaas.config",
                "missing for PLAIN: it names the users, as user_NAME=\"PASSWORD\"",
            )),
            // Kafka would accept any unsigned token here.
            Mechanism::OauthBearer if settings.oauth.jwks_url.is_none() => {
                problems.push(Unusable::new(
                    "sasl.oauthbearer.jwks.endpoint.url",
                    "missing for OAUTHBEARER: without keys no token can be verified",
                ))
            }
            Mechanism::Gssapi if settings.kerberos.as_ref().is_none_or(|it| !it.has_keys()) => {
                problems.push(Unusable::new(
                    "sasl.jaas.config",
                    "GSSAPI, the default of sasl.enabled.mechanisms, needs a Krb5LoginModule with \
                     useKeyTab=true, keyTab and principal here; a separate JAAS file is not read",
                ))
            }
            _ => {}
        }
        mechanisms.push(settings);
    }
    let mut number = |key: &str, default: u64| match get(key).map(|text| text.parse()) {
        None => default,
        Some(Ok(number)) => number,
        Some(Err(_)) => {
            problems.push(Unusable::new(key, "expected a whole number from 0 up"));
            default
        }
    };
    let max_receive_bytes = number("sasl.server.max.receive.size", 524_288);
    let delay_ms = number("connection.failed.authentication.delay.ms", 100);
    if max_receive_bytes < 512 {
        problems.push(Unusable::new(
            "sasl.server.max.receive.size",
            "the messages of a login may not fit. The value is in bytes: use at least 512",
        ));
    }
    SaslSettings {
        mechanisms,
        max_receive_bytes: usize::try_from(max_receive_bytes).unwrap_or(usize::MAX),
        failure_delay: Duration::from_millis(delay_ms),
    }
}

fn read_outgoing(
    v: &mut Values<'_>,
    properties: &Properties,
    name: &str,
) -> Option<OutgoingSettings> {
    read_outgoing_with(v, properties, name, "sasl.mechanism.controller.protocol")
}

/// The settings for connections to another node's listener. The setting `key` has the SASL mechanism.
pub(super) fn read_outgoing_with(
    v: &mut Values<'_>,
    properties: &Properties,
    name: &str,
    key: &str,
) -> Option<OutgoingSettings> {
    let protocol = protocol_of(v, name)?;
    let get = lookup(properties, name);
    let mut problems = Vec::new();
    let settings = OutgoingSettings::read(protocol, key, &get, &mut problems);
    report(v, properties, name, problems);
    Some(settings)
}

fn prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_lowercase())
}

fn lookup(properties: &Properties, listener: &str) -> impl Fn(&str) -> Option<String> {
    let prefix = prefix(listener);
    move |key| {
        // A mechanism's own settings need the listener's prefix.
        let own = properties.get(&format!("{prefix}{key}"));
        own.or_else(|| properties.get(key)).map(|property| property.value.trim().to_owned())
    }
}

fn report(v: &mut Values<'_>, properties: &Properties, listener: &str, problems: Vec<Unusable>) {
    let prefix = prefix(listener);
    for Unusable { key, why } in problems {
        let place = [format!("{prefix}{key}"), key.clone()]
            .iter()
            .find_map(|key| properties.get(key))
            .map(|property| format!("{}: ", property.source));
        let place = place.unwrap_or_default();
        v.wrong_overall(&format!("{place}{key} of listener {listener}: {why}"));
    }
}
