//! Kafka's `ssl.*` and `sasl.*` settings for one side of a connection. The caller provides a lookup function, which
//! knows their source (a listener's prefix, a client's file).

mod jaas;
mod kerberos;
mod kerberos_rules;
mod mechanism;
mod outgoing;
mod principal_mapping;
mod store;

use crate::Secret;
use std::time::Duration;

pub use jaas::{Jaas, JaasError};
pub use kerberos::KerberosSettings;
pub use kerberos_rules::KerberosRules;
pub use mechanism::Mechanism;
pub use outgoing::OutgoingSettings;
pub use principal_mapping::{MappingError, PrincipalMapping};
pub use store::{StoreKind, StoreSource};

/// A security protocol, as in `listener.security.protocol.map`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    /// Neither encryption nor authentication.
    Plaintext,
    /// TLS.
    Ssl,
    /// SASL without encryption.
    SaslPlaintext,
    /// SASL within TLS.
    SaslSsl,
}

impl Protocol {
    /// The protocol with this name in Kafka, in any case.
    pub fn parse(name: &str) -> Option<Protocol> {
        match name.trim().to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Some(Protocol::Plaintext),
            "SSL" => Some(Protocol::Ssl),
            "SASL_PLAINTEXT" => Some(Protocol::SaslPlaintext),
            "SASL_SSL" => Some(Protocol::SaslSsl),
            _ => None,
        }
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Protocol::Plaintext => "PLAINTEXT",
            Protocol::Ssl => "SSL",
            Protocol::SaslPlaintext => "SASL_PLAINTEXT",
            Protocol::SaslSsl => "SASL_SSL",
        }
    }

    /// Kafka's number, which records contain.
    pub fn number(self) -> i16 {
        match self {
            Protocol::Plaintext => 0,
            Protocol::Ssl => 1,
            Protocol::SaslPlaintext => 2,
            Protocol::SaslSsl => 3,
        }
    }

    /// The protocol with this number.
    pub fn numbered(number: i16) -> Option<Protocol> {
        let all = [Protocol::Plaintext, Protocol::Ssl, Protocol::SaslPlaintext, Protocol::SaslSsl];
        all.into_iter().find(|it| it.number() == number)
    }

    /// Whether the connection is encrypted.
    pub fn is_tls(self) -> bool {
        matches!(self, Protocol::Ssl | Protocol::SaslSsl)
    }

    /// Whether the connection is authenticated with SASL.
    pub fn is_sasl(self) -> bool {
        matches!(self, Protocol::SaslPlaintext | Protocol::SaslSsl)
    }
}

/// An invalid setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unusable {
    /// The setting, without a listener's prefix.
    pub key: String,
    /// What is wrong, and what is expected. Contains no secrets.
    pub why: String,
}

impl Unusable {
    /// Creates an error for a setting.
    pub fn new(key: &str, why: &str) -> Unusable {
        Unusable { key: key.to_owned(), why: why.to_owned() }
    }

    /// An unsupported mechanism.
    pub fn no_such_mechanism(key: &str, name: &str) -> Unusable {
        let known = Mechanism::ALL.map(Mechanism::name).join(", ");
        let why = format!("{name} is not supported by Quorate; supported are {known}");
        Unusable::new(key, &why)
    }
}

/// Returns the trimmed value of a setting; `None` if it is missing.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// `ssl.client.auth`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    /// No certificates are requested.
    None,
    /// Certificates are requested, but not required.
    Requested,
    /// Certificates are required.
    Required,
}

/// The supported `ssl.*` settings.
#[derive(Clone, Debug)]
pub struct TlsSettings {
    /// Own key and certificate.
    pub keys: Option<StoreSource>,
    /// `ssl.key.password`.
    pub key_password: Option<Secret>,
    /// Trusted certificates; without them, none is trusted.
    pub trust: Option<StoreSource>,
    /// `ssl.client.auth`.
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols` has TLSv1.2.
    pub tls12: bool,
    /// `ssl.enabled.protocols` has TLSv1.3.
    pub tls13: bool,
    /// `ssl.cipher.suites`; empty for all.
    pub cipher_suites: Vec<String>,
    /// `ssl.endpoint.identification.algorithm` is `https`.
    pub verifies_names: bool,
    /// `ssl.principal.mapping.rules`.
    pub mapping: PrincipalMapping,
}

impl TlsSettings {
    /// Reads the settings, and adds their errors to `problems`.
    pub fn read(get: Lookup<'_>, problems: &mut Vec<Unusable>) -> TlsSettings {
        let mut wrong =
            |key: &str, why: &str| problems.push(Unusable { key: key.into(), why: why.into() });
        let keys = store(get, "keystore", "certificate.chain", &mut wrong);
        let trust = store(get, "truststore", "certificates", &mut wrong);
        let client_auth = match get("ssl.client.auth").unwrap_or_default().to_lowercase().as_str() {
            "" | "none" => ClientAuth::None,
            "requested" => ClientAuth::Requested,
            "required" => ClientAuth::Required,
            _ => {
                wrong("ssl.client.auth", "expected none, requested or required");
                ClientAuth::Required
            }
        };
        let versions = words(&get("ssl.enabled.protocols").unwrap_or("TLSv1.2,TLSv1.3".into()));
        let has = |version: &str| versions.iter().any(|it| it.eq_ignore_ascii_case(version));
        let (tls12, tls13) = (has("TLSv1.2"), has("TLSv1.3"));
        if !tls12 && !tls13 {
            wrong("ssl.enabled.protocols", "expected TLSv1.2, TLSv1.3 or both; nothing older");
        }
        let algorithm = get("ssl.endpoint.identification.algorithm").unwrap_or("https".into());
        let verifies_names = match algorithm.to_lowercase().as_str() {
            "https" => true,
            "" => false,
            _ => {
                wrong("ssl.endpoint.identification.algorithm", "expected https or nothing");
                true
            }
        };
        if get("ssl.engine.factory.class").is_some_and(|class| !class.is_empty()) {
            wrong("ssl.engine.factory.class", "expected nothing: Quorate cannot run Java classes");
        }
        let rules = get("ssl.principal.mapping.rules").unwrap_or_default();
        let mapping = PrincipalMapping::parse(&rules).unwrap_or_else(|error| {
            wrong("ssl.principal.mapping.rules", &error.to_string());
            PrincipalMapping::default()
        });
        TlsSettings {
            keys,
            key_password: secret(get, "ssl.key.password"),
            trust,
            client_auth,
            tls12,
            tls13,
            cipher_suites: words(&get("ssl.cipher.suites").unwrap_or_default()),
            verifies_names,
            mapping,
        }
    }
}

fn store(
    get: Lookup<'_>,
    name: &str,
    certificates: &str,
    wrong: &mut dyn FnMut(&str, &str),
) -> Option<StoreSource> {
    let kind_key = format!("ssl.{name}.type");
    let kind = get(&kind_key).unwrap_or("JKS".into());
    let Some(kind) = StoreKind::parse(&kind) else {
        wrong(&kind_key, "expected JKS, PKCS12 or PEM");
        return None;
    };
    let inline_key = format!("ssl.{name}.{certificates}");
    let inline = get(&inline_key).filter(|text| !text.is_empty());
    let location_key = format!("ssl.{name}.location");
    let location = get(&location_key).filter(|text| !text.is_empty());
    match (inline, location) {
        (Some(_), Some(_)) => {
            wrong(&inline_key, &format!("expected this or {location_key}, not both"));
            None
        }
        (Some(_), None) if kind != StoreKind::Pem => {
            wrong(&inline_key, &format!("needs {kind_key}=PEM"));
            None
        }
        (Some(certificates), None) => {
            let key = secret(get, "ssl.keystore.key").filter(|_| name == "keystore");
            Some(StoreSource::Inline { certificates, key })
        }
        (None, Some(path)) => {
            let password = secret(get, &format!("ssl.{name}.password"));
            Some(StoreSource::File { path: path.into(), kind, password })
        }
        (None, None) => None,
    }
}

fn secret(get: Lookup<'_>, key: &str) -> Option<Secret> {
    get(key).map(Secret::new)
}

fn words(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The settings of one mechanism of a listener.
#[derive(Clone, Debug)]
pub struct MechanismSettings {
    /// The mechanism.
    pub mechanism: Mechanism,
    /// `sasl.jaas.config` of this mechanism, if there is one.
    pub jaas: Option<Jaas>,
    /// `connections.max.reauth.ms`; `None` if 0: a session lasts as long as its connection.
    pub max_reauth: Option<Duration>,
    /// `sasl.oauthbearer.*`.
    pub oauth: OauthSettings,
    /// Set for GSSAPI.
    pub kerberos: Option<KerberosSettings>,
}

/// The supported `sasl.oauthbearer.*` settings.
#[derive(Clone, Debug, Default)]
pub struct OauthSettings {
    /// `sasl.oauthbearer.jwks.endpoint.url`: the source of the keys, `file:` or `http(s):`.
    pub jwks_url: Option<String>,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`.
    pub jwks_refresh: Duration,
    /// `sasl.oauthbearer.expected.audience`. If it is empty, a token must name no audience.
    pub audiences: Vec<String>,
    /// `sasl.oauthbearer.allow.unverified.audience`: without `audiences`, a token may name any.
    pub allows_any_audience: bool,
    /// `sasl.oauthbearer.expected.issuer`.
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.clock.skew.seconds`.
    pub clock_skew_seconds: i64,
    /// `sasl.oauthbearer.sub.claim.name`.
    pub subject_claim: String,
    /// `sasl.oauthbearer.token.endpoint.url`: the source of this node's own token.
    pub token_url: Option<String>,
    /// `sasl.oauthbearer.client.credentials.client.id`, or `clientId` of the login module.
    pub client_id: Option<String>,
    /// `sasl.oauthbearer.client.credentials.client.secret`, or `clientSecret` of the login module.
    pub client_secret: Option<Secret>,
    /// `sasl.oauthbearer.scope`, or `scope` of the login module.
    pub scope: Option<String>,
    /// The `ssl.*` options of the login module, for `https:` endpoints. Without a trust store, the public authorities are trusted.
    pub issuer_tls: Option<TlsSettings>,
}

impl MechanismSettings {
    /// Reads the settings. Those with the prefix `<mechanism>.` have priority.
    pub fn read(
        mechanism: Mechanism,
        get: Lookup<'_>,
        problems: &mut Vec<Unusable>,
    ) -> MechanismSettings {
        let own = |key: &str| mechanism.setting(get, key);
        let mut wrong =
            |key: &str, why: String| problems.push(Unusable { key: key.to_owned(), why });
        let jaas = own("sasl.jaas.config").and_then(|text| match Jaas::parse(&text) {
            Ok(jaas) => Some(jaas),
            Err(error) => {
                wrong("sasl.jaas.config", error.to_string());
                None
            }
        });
        let of_tokens =
            ["sasl.oauthbearer.jwt.validator.class", "sasl.oauthbearer.jwt.retriever.class"];
        let of_tokens = of_tokens.into_iter().filter(|_| mechanism == Mechanism::OauthBearer);
        for class in
            ["sasl.server.callback.handler.class", "sasl.login.class"].into_iter().chain(of_tokens)
        {
            if own(class).is_some_and(|name| is_foreign(&name)) {
                wrong(class, NO_JAVA.to_owned());
            }
        }
        let mut number = |key: &str, default: i64| match own(key).map(|text| text.parse()) {
            None => default,
            Some(Ok(number)) if number >= 0 => number,
            Some(_) => {
                wrong(key, "expected a whole number from 0 up".to_owned());
                default
            }
        };
        let max_reauth = number("connections.max.reauth.ms", 0);
        let refresh = number("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000);
        let clock_skew_seconds = number("sasl.oauthbearer.clock.skew.seconds", 30);
        if (1..REAUTH_MS_MIN).contains(&max_reauth) {
            let why = format!(
                "each session would end before its first request. The value is in milliseconds: use 0, or at least {REAUTH_MS_MIN}"
            );
            wrong("connections.max.reauth.ms", why);
        }
        let text = |key: &str| own(key).filter(|text| !text.is_empty());
        let option = |name: &str| jaas.as_ref().and_then(|jaas| jaas.option(name)).cloned();
        let shown = |secret: Secret| secret.reveal().to_owned();
        let has_tls = jaas.as_ref().is_some_and(|it| it.with_prefix("ssl.").next().is_some());
        let mut of_options = Vec::new();
        let issuer_tls =
            has_tls.then(|| TlsSettings::read(&|key| option(key).map(shown), &mut of_options));
        for Unusable { key, why } in of_options {
            wrong("sasl.jaas.config", format!("its option {key}: {why}"));
        }
        let oauth = OauthSettings {
            issuer_tls,
            jwks_url: text("sasl.oauthbearer.jwks.endpoint.url"),
            jwks_refresh: millis(refresh).unwrap_or_default(),
            audiences: words(&text("sasl.oauthbearer.expected.audience").unwrap_or_default()),
            allows_any_audience: text("sasl.oauthbearer.allow.unverified.audience")
                .is_some_and(|it| it.eq_ignore_ascii_case("true")),
            issuer: text("sasl.oauthbearer.expected.issuer"),
            clock_skew_seconds,
            subject_claim: text("sasl.oauthbearer.sub.claim.name").unwrap_or("sub".into()),
            token_url: text("sasl.oauthbearer.token.endpoint.url"),
            client_id: text("sasl.oauthbearer.client.credentials.client.id")
                .or_else(|| option("clientId").map(shown)),
            client_secret: text("sasl.oauthbearer.client.credentials.client.secret")
                .map(Secret::new)
                .or_else(|| option("clientSecret")),
            scope: text("sasl.oauthbearer.scope").or_else(|| option("scope").map(shown)),
        };
        let kerberos = (mechanism == Mechanism::Gssapi)
            .then(|| KerberosSettings::read(jaas.as_ref(), &text, problems));
        MechanismSettings { mechanism, jaas, max_reauth: millis(max_reauth), oauth, kerberos }
    }
}

const REAUTH_MS_MIN: i64 = 100;
const NO_JAVA: &str = "expected nothing: Quorate cannot run Java classes";

/// Kafka's own callback handlers are allowed, because Quorate does the same.
fn is_foreign(class: &str) -> bool {
    !class.is_empty() && !class.starts_with("org.apache.kafka.")
}

fn millis(number: i64) -> Option<Duration> {
    u64::try_from(number).ok().filter(|&ms| ms > 0).map(Duration::from_millis)
}
