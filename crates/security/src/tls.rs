//! Converts TLS settings to `rustls` configurations. Adds what Java accepts but `rustls` does not: trusted certificates
//! that are not authorities, and names in the subject.

use crate::chains::{check_size, searched};
use crate::settings::{ClientAuth, TlsSettings};
use crate::stores::{KeyMaterial, Side, StoreError, load_keys, load_trust};
use crate::{dn, expiry, shorten};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, Connection, DigitallySignedStruct,
    DistinguishedName, Error, RootCertStore, ServerConfig, ServerConnection, SignatureScheme,
    SupportedProtocolVersion,
};
use std::cell::RefCell;
use std::sync::Arc;
use thiserror::Error as ThisError;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Version};

/// Why TLS cannot be used with these settings.
#[derive(Debug, ThisError)]
pub enum TlsError {
    /// A store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A library has panicked on a changed store.
    #[error("a library has failed on the store, which may be damaged")]
    Unreadable,
    /// A listener without a certificate.
    #[error(
        "ssl.keystore.location (or ssl.keystore.certificate.chain) is missing: a TLS listener needs a certificate"
    )]
    NoKeys,
    /// No trusted certificates.
    #[error(
        "ssl.truststore.location (or ssl.truststore.certificates) is missing: certificates of others cannot be checked"
    )]
    NoTrust,
    /// The certificate in a changed store has expired.
    #[error("the certificate or its authority has expired")]
    Expired,
    /// Two nodes with these stores cannot connect.
    #[error(
        "another controller with these stores could not connect to this one at {host}: {why}. Check the certificate's names, its \
         authority, and that it allows serverAuth and clientAuth. To use the stores anyway, restart this node"
    )]
    RefusedByPeers {
        /// This node's host.
        host: String,
        /// Why the handshake has failed.
        why: String,
    },
    /// The certificate in a changed store names a user that other nodes would deny.
    #[error("the new certificate would lock this controller out: {0}")]
    DeniedSubject(String),
    /// None of the names is supported.
    #[error("none of ssl.cipher.suites is supported here; supported are {0}")]
    NoCipherSuite(String),
    /// An error of `rustls`.
    #[error("{0}")]
    Rustls(#[from] Error),
    /// An error of `rustls` about the trusted certificates.
    #[error("the trusted certificates cannot be used: {0}")]
    Trust(String),
}

/// The configuration of one side, and the expiry of its certificate.
#[derive(Clone)]
pub struct Loaded<C> {
    /// The `rustls` configuration.
    pub config: Arc<C>,
    /// When the own certificate or its authority expires, in seconds since the Unix epoch; `None` without one.
    pub not_after_seconds: Option<i64>,
    /// The subject of the own certificate; `None` without one.
    pub subject: Option<String>,
}

/// The configuration for a listener. Reads the stores.
pub fn server(settings: &TlsSettings) -> Result<Loaded<ServerConfig>, TlsError> {
    let provider = provider(settings)?;
    let trusted = trusted(settings);
    let usable = trusted.as_deref().unwrap_or_default();
    let keys = keys_for(settings, Side::Server, usable)?.ok_or(TlsError::NoKeys)?;
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(settings))?;
    let not_after_seconds = expiry::expires_seconds(&keys.chain, usable);
    let builder = if settings.client_auth == ClientAuth::None {
        builder.with_no_client_auth()
    } else {
        let trust = Trust::new(trusted?, |roots| {
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
            match settings.client_auth {
                ClientAuth::Requested => verifier.allow_unauthenticated().build(),
                _ => verifier.build(),
            }
        })?;
        builder.with_client_cert_verifier(Arc::new(Clients { trust }))
    };
    let subject = subject(&keys.chain);
    let mut config = builder.with_single_cert(keys.chain, keys.key)?;
    // Each resumed session would give the next one, long after the client's certificate has expired.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(Loaded { config: Arc::new(config), not_after_seconds, subject })
}

/// The configuration for outgoing connections. Reads the stores. If there is an own certificate, it is sent.
pub fn client(settings: &TlsSettings) -> Result<Loaded<ClientConfig>, TlsError> {
    let provider = provider(settings)?;
    let trusted = trusted(settings)?;
    let trust = Trust::new(trusted.clone(), |roots| {
        WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build()
    })?;
    let verifier = Servers { trust, verifies_names: settings.verifies_names };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(settings))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let (mut config, not_after_seconds, subject) = match keys_for(settings, Side::Client, &trusted)?
    {
        None => (builder.with_no_client_auth(), None, None),
        Some(keys) => {
            let (ends, subject) =
                (expiry::expires_seconds(&keys.chain, &trusted), subject(&keys.chain));
            (builder.with_client_auth_cert(keys.chain, keys.key)?, ends, subject)
        }
    };
    // A resumed session checks no certificate. It would hide an expired one until the next restart.
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Loaded { config: Arc::new(config), not_after_seconds, subject })
}

fn subject(chain: &[CertificateDer<'_>]) -> Option<String> {
    dn::subject_of(chain.first()?)
}

/// Runs a handshake in memory between a client and a listener at `host` that both have these settings. Reads the stores.
pub fn check_for_peers(settings: &TlsSettings, host: &str) -> Result<(), TlsError> {
    let (client, server) = (client(settings)?.config, server(settings)?.config);
    let handshake = || -> Result<(), Box<dyn std::error::Error>> {
        let name = ServerName::try_from(host.to_owned())?;
        let mut sender = Connection::from(ClientConnection::new(client, name)?);
        let mut receiver = Connection::from(ServerConnection::new(server)?);
        while sender.wants_write() {
            let mut bytes = Vec::new();
            while sender.write_tls(&mut bytes)? > 0 {}
            let mut unread = bytes.as_slice();
            while !unread.is_empty() && receiver.read_tls(&mut unread)? > 0 {
                receiver.process_new_packets()?;
            }
            (sender, receiver) = (receiver, sender);
        }
        Ok(())
    };
    handshake().map_err(|why| TlsError::RefusedByPeers { host: host.into(), why: why.to_string() })
}

/// When this chain of a key store expires, in seconds since the Unix epoch. Reads the trust store, if there is a usable one.
pub fn expires_seconds(chain: &[CertificateDer<'static>], settings: &TlsSettings) -> Option<i64> {
    expiry::expires_seconds(chain, &trusted(settings).unwrap_or_default())
}

/// The key and the chain that this side shows; `None` without a key store. Reads the stores.
pub fn own_keys(settings: &TlsSettings, side: Side) -> Result<Option<KeyMaterial>, StoreError> {
    keys_for(settings, side, &trusted(settings).unwrap_or_default())
}

fn keys_for(
    settings: &TlsSettings,
    side: Side,
    trusted: &[CertificateDer<'static>],
) -> Result<Option<KeyMaterial>, StoreError> {
    let load = |it| load_keys(it, settings.key_password.as_ref(), side, trusted);
    settings.keys.as_ref().map(load).transpose()
}

fn trusted(settings: &TlsSettings) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    Ok(load_trust(settings.trust.as_ref().ok_or(TlsError::NoTrust)?)?)
}

/// Java's TLS_AES_… is TLS13_AES_… in rustls.
fn as_in_java(suite: &str) -> String {
    suite.replacen("TLS13_", "TLS_", 1)
}

fn name_of(suite: &rustls::SupportedCipherSuite) -> String {
    as_in_java(&format!("{:?}", suite.suite()))
}

/// The algorithms of all TLS connections. They have no post-quantum key exchange.
#[expect(deprecated, reason = "another library would accept other keys and certificates")]
pub fn cryptography() -> CryptoProvider {
    ring::default_provider()
}

/// Begins the TLS settings of an HTTP client. Its library has no cryptography of its own, so HTTPS fails without these.
pub fn for_https() -> ureq::tls::TlsConfigBuilder {
    let provider = Arc::new(cryptography());
    ureq::tls::TlsConfig::builder().unversioned_rustls_crypto_provider(provider)
}

/// Java's names of the cipher suites that Quorate supports.
pub fn cipher_suites() -> Vec<String> {
    cryptography().cipher_suites.iter().map(name_of).collect()
}

fn provider(settings: &TlsSettings) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = cryptography();
    if !settings.cipher_suites.is_empty() {
        provider.cipher_suites.retain(|suite| {
            let name = name_of(suite);
            settings.cipher_suites.iter().any(|wanted| as_in_java(wanted) == name)
        });
        if provider.cipher_suites.is_empty() {
            return Err(TlsError::NoCipherSuite(cipher_suites().join(", ")));
        }
    }
    Ok(Arc::new(provider))
}

fn versions(settings: &TlsSettings) -> Vec<&'static SupportedProtocolVersion> {
    let mut versions = Vec::new();
    if settings.tls13 {
        versions.push(&rustls::version::TLS13);
    }
    if settings.tls12 {
        versions.push(&rustls::version::TLS12);
    }
    versions
}

/// The verifiers for a trust store. `webpki` lets each of its roots issue certificates, also the certificate of one user.
#[derive(Debug)]
struct Trust<V> {
    certificates: Vec<CertificateDer<'static>>,
    /// Its roots are all certificates of the store, so it may verify only those.
    of_store: V,
    /// `None` if the store has no authority.
    of_authorities: Option<V>,
}

impl<V> Trust<V> {
    fn new(
        certificates: Vec<CertificateDer<'static>>,
        build: impl Fn(Arc<RootCertStore>) -> Result<V, VerifierBuilderError>,
    ) -> Result<Trust<V>, TlsError> {
        let (mut all, mut authorities) = (RootCertStore::empty(), RootCertStore::empty());
        for certificate in &certificates {
            all.add(certificate.clone())?;
            if may_issue(certificate) {
                authorities.add(certificate.clone())?;
            }
        }
        let build =
            |roots| build(Arc::new(roots)).map_err(|error| TlsError::Trust(error.to_string()));
        let of_authorities = (!authorities.is_empty()).then(|| build(authorities)).transpose()?;
        Ok(Trust { certificates, of_store: build(all)?, of_authorities })
    }

    fn verifier_for(&self, leaf: &CertificateDer<'_>) -> Result<&V, Error> {
        if self.certificates.iter().any(|it| it.as_ref() == leaf.as_ref()) {
            return Ok(&self.of_store);
        }
        self.of_authorities.as_ref().ok_or(CertificateError::UnknownIssuer.into())
    }
}

/// Java's rule for the authorities of a chain. Certificates before version 3 cannot say whether they are authorities.
pub(crate) fn may_issue(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, it)| {
        let signs =
            it.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()));
        it.version() != X509Version::V3 || it.is_ca() && signs
    })
}

/// A client proves with a signature that it has the key. `webpki` does not check that the key is meant for that.
fn check_may_sign(leaf: &CertificateDer<'_>) -> Result<(), Error> {
    let may_sign = X509Certificate::from_der(leaf).is_ok_and(|(_, it)| {
        it.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.digital_signature()))
    });
    if may_sign { Ok(()) } else { Err(CertificateError::InvalidPurpose.into()) }
}

/// Java accepts every certificate that is in the trust store itself, whether it is an authority or not, unless it has
/// expired.
fn is_trusted_itself(
    trusted: &[CertificateDer<'static>],
    leaf: &CertificateDer<'_>,
    now: UnixTime,
) -> bool {
    trusted.iter().any(|it| it.as_ref() == leaf.as_ref())
        && X509Certificate::from_der(leaf).is_ok_and(|(_, certificate)| {
            let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
            let validity = certificate.validity();
            (validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&now)
        })
}

/// If a certificate has no alternative DNS names, its common name is compared with a host name, but never with an address, as in Java.
fn has_common_name(leaf: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(leaf) else { return false };
    let is_address = matches!(name, ServerName::IpAddress(_));
    let Ok(alternatives) = certificate.subject_alternative_name() else { return false };
    let mut alternatives = alternatives.iter().flat_map(|it| &it.value.general_names);
    if is_address
        || alternatives.any(|it| matches!(it, GeneralName::DNSName(_) | GeneralName::Invalid(..)))
    {
        return false;
    }
    let wanted = name.to_str().to_ascii_lowercase();
    let matches = |common: &str| {
        let common = common.to_ascii_lowercase();
        match common.strip_prefix("*.") {
            Some(domain) => wanted.split_once('.').is_some_and(|(_, rest)| rest == domain),
            None => common == wanted,
        }
    };
    certificate.subject().iter_common_name().any(|name| name.as_str().is_ok_and(matches))
}

/// Signature checks that a verifier passes on to the inner one; both traits need them.
macro_rules! signatures_as_by_inner {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.of_store.verify_tls12_signature(message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.of_store.verify_tls13_signature(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.of_store.supported_verify_schemes()
        }
    };
}

/// Verifies the certificates of servers.
#[derive(Debug)]
struct Servers {
    trust: Trust<Arc<WebPkiServerVerifier>>,
    verifies_names: bool,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verdict = self.trust.verifier_for(leaf)?.verify_server_cert(
            leaf,
            &searched(intermediates),
            name,
            ocsp,
            now,
        );
        let wrong_name = |error: &Error| {
            matches!(
                error,
                Error::InvalidCertificate(
                    CertificateError::NotValidForName
                        | CertificateError::NotValidForNameContext { .. }
                )
            )
        };
        match verdict {
            // The chain is checked first, so only the name was wrong.
            Err(error) if wrong_name(&error) => {
                if !self.verifies_names || has_common_name(leaf, name) {
                    Ok(ServerCertVerified::assertion())
                } else {
                    Err(error)
                }
            }
            Err(_) if is_trusted_itself(&self.trust.certificates, leaf, now) => {
                let named = rustls::server::ParsedCertificate::try_from(leaf)
                    .and_then(|it| rustls::client::verify_server_name(&it, name));
                match named {
                    Err(error) if self.verifies_names && !has_common_name(leaf, name) => Err(error),
                    _ => Ok(ServerCertVerified::assertion()),
                }
            }
            verdict => verdict,
        }
    }

    signatures_as_by_inner!();
}

thread_local! {
    /// The subject of the last rejected client certificate.
    static REFUSED: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a part of a server's handshake, and returns the subject of a rejected certificate. The error of `rustls`
/// contains the reason, but not the subject.
pub fn naming_refused<T>(part: impl FnOnce() -> T) -> (T, Option<String>) {
    REFUSED.take();
    let done = part();
    (done, REFUSED.take())
}

/// The authorities that a server names to its clients. An empty list means any. Java refuses a message above 32 KiB, and the lengths
/// overflow at 64 KiB.
fn hints(subjects: &[DistinguishedName]) -> &[DistinguishedName] {
    const BYTES_MAX: usize = 16 * 1024;
    let bytes: usize = subjects.iter().map(|it| 2 + it.as_ref().len()).sum();
    if bytes > BYTES_MAX { &[] } else { subjects }
}

/// Verifies the certificates of clients.
#[derive(Debug)]
struct Clients {
    trust: Trust<Arc<dyn ClientCertVerifier>>,
}

impl ClientCertVerifier for Clients {
    fn offer_client_auth(&self) -> bool {
        self.trust.of_store.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.trust.of_store.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        hints(self.trust.of_store.root_hint_subjects())
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        check_size(intermediates)?;
        let verifier = self.trust.verifier_for(leaf);
        let verdict =
            verifier.and_then(|it| it.verify_client_cert(leaf, &searched(intermediates), now));
        match verdict.and_then(|it| check_may_sign(leaf).map(|()| it)) {
            Err(_) if is_trusted_itself(&self.trust.certificates, leaf, now) => {
                Ok(ClientCertVerified::assertion())
            }
            Err(error) => {
                REFUSED.set(dn::subject_of(leaf).map(|subject| shorten(&subject)));
                Err(error)
            }
            verdict => verdict,
        }
    }

    signatures_as_by_inner!();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_trust_store_names_no_authorities() {
        let subjects = vec![DistinguishedName::from(vec![7; 110]); 700];
        assert_eq!((hints(&subjects[..100]).len(), hints(&subjects).len()), (100, 0));
    }

    #[test]
    fn common_name_does_not_stand_for_an_address() {
        let matches = |common: &str, name: &'static str| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, common);
            let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            has_common_name(certificate.der(), &ServerName::try_from(name).unwrap())
        };
        assert!(matches("*.example.org", "c1.example.org"));
        assert!(!matches("*.0.0.1", "127.0.0.1") && !matches("127.0.0.1", "127.0.0.1"));
    }
}

#[cfg(test)]
#[test]
fn only_a_dns_name_replaces_the_common_name() {
    for (alternative, counts) in [("127.0.0.1", true), ("other", false)] {
        let mut params = rcgen::CertificateParams::new([alternative.to_owned()]).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, "c1");
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        assert_eq!(has_common_name(certificate.der(), &"c1".try_into().unwrap()), counts);
    }
}
