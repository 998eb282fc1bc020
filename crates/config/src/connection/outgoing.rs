//! Security settings for outgoing connections: from a controller to other controllers, or from a tool to a quorum.

use super::{
    Lookup, Mechanism, MechanismSettings, NO_JAVA, Protocol, TlsSettings, Unusable, is_foreign,
};

/// It names a secret setting, because `migrate plan` expects those to be missing in the report of a running node.
const CLIENT_CREDENTIALS: &str =
    "a token in a file, or clientId and clientSecret in sasl.jaas.config,";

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
        if mechanism.setting(get, class).is_some_and(|name| is_foreign(&name)) {
            problems.push(Unusable::new(class, NO_JAVA));
        }
    }
    if mechanism == Mechanism::OauthBearer {
        let why = "Quorate sends no assertions. It gets tokens only from a file, or with a client's id and secret";
        problems.extend(assertion_setting(get).map(|key| Unusable::new(key, why)));
    }
    let before = problems.len();
    let settings = MechanismSettings::read(mechanism, get, problems);
    let has = |option: &str| settings.jaas.as_ref().is_some_and(|j| j.option(option).is_some());
    let (complete, needed) = match mechanism {
        Mechanism::OauthBearer => match settings.oauth.token_url.as_deref() {
            None => (false, "sasl.oauthbearer.token.endpoint.url"),
            Some(url) => {
                let has_client =
                    settings.oauth.client_id.is_some() && settings.oauth.client_secret.is_some();
                (url.starts_with("file:") || has_client, CLIENT_CREDENTIALS)
            }
        },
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

/// The setting that makes Kafka ask for its token with a signed assertion.
fn assertion_setting(get: Lookup<'_>) -> Option<&'static str> {
    const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
    let value = |key| Mechanism::OauthBearer.setting(get, key).unwrap_or_default();
    let mut files =
        ["sasl.oauthbearer.assertion.file", "sasl.oauthbearer.assertion.private.key.file"]
            .into_iter();
    let is_bearer = value(RETRIEVER).ends_with(".JwtBearerJwtRetriever");
    let has_endpoint = !value("sasl.oauthbearer.token.endpoint.url").starts_with("file:");
    is_bearer
        .then_some(RETRIEVER)
        .or_else(|| files.find(|it| has_endpoint && !value(it).is_empty()))
}
