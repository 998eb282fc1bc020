//! Calls to the issuer of OAUTHBEARER tokens: for its keys, and for this node's token.

use crate::names::{BlockingResolver, Fallback, address_in, check_any_resolves};
use crate::refreshed::FileCheck;
use crate::settings::{OauthSettings, TlsSettings};
use crate::stores::{KeyMaterial, Side, load_trust};
use crate::tls::{cryptography, for_https};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

/// An endpoint has to respond within this time.
pub(crate) const HTTP_TIMEOUT: Duration = Duration::from_secs(10);
/// Larger responses of an endpoint are errors.
const RESPONSE_MAX_BYTES: u64 = 1 << 20;

/// Calls use the last known address of an endpoint. So they do not show whether a new process would find it.
pub(crate) struct NameCheck {
    /// `host:port`. A file has none.
    address: Option<String>,
    check: FileCheck,
}

impl NameCheck {
    pub fn of(url: &str) -> NameCheck {
        let endpoint = url.parse().ok().filter(|_| !url.starts_with("file:"));
        NameCheck { address: endpoint.and_then(|it| address_in(&it)), check: FileCheck::default() }
    }

    /// Why the name cannot be resolved. Does not wait: the first call starts to watch it.
    pub fn failure(&self) -> Option<String> {
        let check = |it: &[String; 1]| check_any_resolves(it, HTTP_TIMEOUT);
        self.check.failure("the address of the issuer of tokens", &[self.address.clone()?], check)
    }
}

/// The document at a URL.
pub(crate) fn get(url: &str, settings: &OauthSettings) -> Result<Vec<u8>, String> {
    call(url, settings, |agent| agent.get(url).call())
}

/// The client-credentials grant of RFC 6749, section 4.4. Returns the token and its lifetime.
pub(crate) fn request_token(
    url: &str,
    settings: &OauthSettings,
) -> Result<(String, Option<Duration>), String> {
    let client = settings.client_id.as_ref().zip(settings.client_secret.as_ref());
    let (id, secret) = client.ok_or("the client's id and secret are missing")?;
    let mut form = vec![("grant_type", "client_credentials")];
    form.extend(settings.scope.as_deref().map(|scope| ("scope", scope)));
    let login = format!("{id}:{}", secret.reveal());
    // Kafka uses HTTP Basic. Some issuers take the secret only in the form (section 2.3.1).
    let basic = format!("Basic {}", BASE64_STANDARD.encode(login));
    let send = |agent: ureq::Agent| match agent
        .post(url)
        .header("Authorization", basic)
        .send_form(form.clone())
    {
        Err(ureq::Error::StatusCode(400 | 401)) => {
            form.extend([("client_id", id.as_str()), ("client_secret", secret.reveal())]);
            agent.post(url).send_form(form)
        }
        response => response,
    };
    let response = call(url, settings, send)?;
    let value: serde_json::Value =
        serde_json::from_slice(&response).map_err(|error| error.to_string())?;
    let token = value.get("access_token").and_then(serde_json::Value::as_str);
    let token = token.ok_or("there is no access_token in the response")?;
    let seconds = value.get("expires_in").and_then(serde_json::Value::as_u64);
    Ok((token.to_owned(), seconds.map(Duration::from_secs)))
}

type Response = Result<ureq::http::Response<ureq::Body>, ureq::Error>;

/// The body of a response. After a failure, the next call goes to another address of the issuer.
fn call(
    url: &str,
    settings: &OauthSettings,
    send: impl FnOnce(ureq::Agent) -> Response,
) -> Result<Vec<u8>, String> {
    // The URLs come from the configuration, so there are few.
    static FAILURES: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());
    let all = || FAILURES.lock().unwrap_or_else(PoisonError::into_inner);
    let failures = all().get(url).copied().unwrap_or(0);
    body(send(agent(url, settings, failures)?)).inspect_err(|_| {
        // Calls that fail together count once, or they could skip the address that works.
        all().insert(url.to_owned(), failures + 1);
    })
}

fn body(response: Response) -> Result<Vec<u8>, String> {
    let read = |it: ureq::http::Response<ureq::Body>| {
        it.into_body().into_with_config().limit(RESPONSE_MAX_BYTES).read_to_vec()
    };
    response.and_then(read).map_err(|error| match error.to_string() {
        why if why.contains("UnknownIssuer") => format!(
            "{why}. To trust a private authority, add the option ssl.truststore.location to sasl.jaas.config"
        ),
        why => why,
    })
}

/// Fails if the stores for the issuer cannot be used. Reads them.
pub(crate) fn check_stores(settings: &TlsSettings) -> Result<(), String> {
    tls_config(settings).map(drop).map_err(|error| error.to_string())
}

/// Reads the stores for each call, so that they can be renewed.
fn agent(url: &str, settings: &OauthSettings, failures: usize) -> Result<ureq::Agent, String> {
    let tls = settings.issuer_tls.as_ref().map(tls_config).transpose();
    let tls = tls.map_err(|error| error.to_string())?.unwrap_or_else(|| for_https().build());
    // Like Java, it ignores variables such as HTTPS_PROXY, which the library would use even for this machine.
    let config = ureq::Agent::config_builder().timeout_global(Some(HTTP_TIMEOUT)).proxy(None);
    // After a redirect without TLS, anybody on the way could supply the keys.
    let config = config.https_only(url.to_ascii_lowercase().starts_with("https:"));
    Ok(BlockingResolver::of_process().http_agent(
        config.tls_config(tls).build(),
        Fallback::LastKnown,
        failures,
    ))
}

fn tls_config(settings: &TlsSettings) -> Result<TlsConfig, Box<dyn std::error::Error>> {
    let owned = |all: &[rustls::pki_types::CertificateDer<'_>]| -> Vec<Certificate<'static>> {
        all.iter().map(|it| Certificate::from_der(it).to_owned()).collect()
    };
    let mut config = for_https();
    if let Some(trust) = &settings.trust {
        config = config.root_certs(RootCerts::new_with_certs(&owned(&load_trust(trust)?)));
    }
    if let Some(keys) = crate::tls::own_keys(settings, Side::Client)? {
        check_pair(&keys)?;
        let key = PrivateKey::from_pem(pem(&keys.key).as_bytes())?;
        config = config.client_cert(Some(ClientCert::new_with_certs(&owned(&keys.chain), key)));
    }
    Ok(config.build())
}

/// The HTTP library panics if it cannot use the key, or if the certificate belongs to another one.
fn check_pair(keys: &KeyMaterial) -> Result<(), String> {
    let pair = CertifiedKey::from_der(keys.chain.clone(), keys.key.clone_key(), &cryptography());
    pair.map(drop).map_err(|error| {
        format!("the key and the certificate in the ssl.keystore of sasl.jaas.config cannot be used together: {error}")
    })
}

/// The HTTP library takes a key only as PEM.
fn pem(key: &rustls::pki_types::PrivateKeyDer<'_>) -> zeroize::Zeroizing<String> {
    use rustls::pki_types::PrivateKeyDer::{Pkcs1, Sec1};
    let label = match key {
        Pkcs1(_) => "RSA PRIVATE KEY",
        Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let content = BASE64_STANDARD.encode(key.secret_der());
    format!("-----BEGIN {label}-----\n{content}\n-----END {label}-----\n").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_variables_are_ignored() {
        const PROXY: &str = "http://127.0.0.1:1";
        if std::env::var("ALL_PROXY").is_ok_and(|it| it == PROXY) {
            let agent = agent("", &OauthSettings::default(), 0).unwrap();
            return assert!(agent.config().proxy().is_none());
        }
        // Other threads read the environment, so the test runs again in a process of its own.
        let mut again = std::process::Command::new(std::env::current_exe().unwrap());
        let ran =
            again.arg("proxy_variables_are_ignored").env("ALL_PROXY", PROXY).output().unwrap();
        assert!(ran.status.success(), "{ran:?}");
    }
}
