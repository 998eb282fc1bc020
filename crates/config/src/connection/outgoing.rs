//! Security settings for outgoing connections: from a controller to other controllers, or from a tool to a quorum.

use super::{
    Lookup, Mechanism, MechanismSettings, NO_JAVA, Protocol, TlsSettings, Unusable, is_foreign,
};

/// The settings, before any file they name is read.
#[derive(Clone, Debug)]
pub struct OutgoingSettings {
    /// The protocol of the other side's listener.
    pub protocol: Protocol,
    /// For SSL and SASL_SSL.
    pub tls: Option<TlsSettings>,
    /// The mechanism for the login, with its login module.
    pub sasl: Option<MechanismSettings>,
}

impl OutgoingSettings {
    /// Neither encryption nor authentication.
    pub fn plaintext() -> OutgoingSettings {
        OutgoingSettings { protocol: Protocol::Plaintext, tls: None, sasl: None }
    }

    /// Reads the settings for the protocol, and adds their errors to `problems`. `mechanism_key` is the name of the
    /// setting with the mechanism.
    pub fn read(
        protocol: Protocol,
        mechanism_key: &str,
        get: Lookup<'_>,
        problems: &mut Vec<Unusable>,
    ) -> OutgoingSettings {
        let tls = protocol.is_tls().then(|| TlsSettings::read(get, problems));
        if tls.as_ref().is_some_and(|tls| tls.trust.is_none()) {
            problems.push(Unusable::new(
                "ssl.truststore.location",
                "missing: the other side cannot be verified (or ssl.truststore.certificates)",
            ));
        }
        let sasl = protocol.is_sasl().then(|| read_sasl(mechanism_key, get, problems)).flatten();
        OutgoingSettings { protocol, tls, sasl }
    }
}

fn read_sasl(
    mechanism_key: &str,
    get: Lookup<'_>,
    problems: &mut Vec<Unusable>,
) -> Option<MechanismSettings> {
    let wanted = get(mechanism_key).unwrap_or("GSSAPI".into());
    let Some(mechanism) = Mechanism::parse(&wanted) else {
        problems.push(Unusable::no_such_mechanism(mechanism_key, &wanted));
        return None;
    };
    for class in ["sasl.client.callback.handler.class", "sasl.login.callback.handler.class"] {
        if get(class).is_some_and(|name| is_foreign(&name)) {
            problems.push(Unusable::new(class, NO_JAVA));
        }
    }
    let before = problems.len();
    let settings = MechanismSettings::read(mechanism, get, problems);
    let has = |option: &str| settings.jaas.as_ref().is_some_and(|j| j.option(option).is_some());
    let (complete, needed) = match mechanism {
        Mechanism::OauthBearer => {
            (settings.oauth.token_url.is_some(), "sasl.oauthbearer.token.endpoint.url")
        }
        Mechanism::Gssapi => {
            let missing = settings.kerberos.as_ref().and_then(|it| it.missing_for_login());
            (missing.is_none(), missing.unwrap_or_default())
        }
        _ => (has("username") && has("password"), "username and password in sasl.jaas.config"),
    };
    // An invalid login module has already been reported.
    if !complete && problems.len() == before {
        let why = format!("{wanted} needs {needed} to log in to others");
        problems.push(Unusable::new(mechanism_key, &why));
    }
    Some(settings)
}
