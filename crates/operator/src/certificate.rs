//! Reads certificates and private keys, whoever made them, and writes PKCS#12 stores.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::{KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rcgen::{DistinguishedName, DnType, DnValue, PublicKeyData, SignatureAlgorithm, SigningKey};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, SignatureScheme};
use std::net::IpAddr;
use std::time::Duration;
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::pem::Pem;
use x509_parser::prelude::{
    FromDer, GeneralName, ParsedExtension, SubjectPublicKeyInfo, X509Name, X509Version,
};

/// The password of a store is random, and is in the same Secret. More iterations would protect nothing.
const STORE_ITERATIONS: u32 = 2048;

/// What the operator needs to know of a certificate.
#[derive(Clone, Debug)]
pub struct Certificate {
    der: Vec<u8>,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    issuer_key_id: Option<Vec<u8>>,
    hosts: Vec<String>,
    may_issue: bool,
    /// The subject, as far as it can be written again.
    pub name: DistinguishedName,
    /// The public key, without its algorithm.
    pub public_key: Vec<u8>,
    /// How certificates that it has issued name its key.
    pub key_id: Option<Vec<u8>>,
    /// When it begins, in seconds since 1970.
    pub begins: u64,
    /// When it ends, in seconds since 1970.
    pub ends: u64,
}

impl Certificate {
    /// The certificates in a PEM text, up to the first block that cannot be read.
    pub fn all(text: &str) -> impl Iterator<Item = Certificate> {
        let blocks = Pem::iter_from_buffer(text.as_bytes()).map_while(Result::ok);
        blocks.filter(|it| it.label == "CERTIFICATE").map_while(|it| Certificate::parse(&it))
    }

    /// The first certificate in a PEM text. In a chain, its issuers follow it.
    pub fn first(text: &str) -> Option<Certificate> {
        Certificate::all(text).next()
    }

    fn parse(pem: &Pem) -> Option<Certificate> {
        let parsed = pem.parse_x509().ok()?;
        let mut it = Certificate {
            der: pem.contents.clone(),
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            issuer_key_id: None,
            hosts: Vec::new(),
            may_issue: parsed.is_ca() || parsed.version() == X509Version::V1,
            name: name(parsed.subject()),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            key_id: None,
            begins: u64::try_from(parsed.validity().not_before.timestamp()).unwrap_or(0),
            ends: u64::try_from(parsed.validity().not_after.timestamp()).ok()?,
        };
        for extension in parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => it.key_id = Some(id.0.to_vec()),
                ParsedExtension::AuthorityKeyIdentifier(id) => {
                    it.issuer_key_id = id.key_identifier.as_ref().map(|it| it.0.to_vec());
                }
                ParsedExtension::SubjectAlternativeName(names) => {
                    it.hosts.extend(names.general_names.iter().filter_map(host));
                }
                _ => {}
            }
        }
        Some(it)
    }

    /// As PEM.
    pub fn pem(&self) -> String {
        let lines: String = self.der.chunks(48).map(|it| STANDARD.encode(it) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
    }

    /// Whether it names this authority as its issuer. The signature is not checked: both come from the cluster's own Secrets.
    pub fn is_issued_by(&self, authority: &Certificate) -> bool {
        let ids = self.issuer_key_id.as_ref().zip(authority.key_id.as_ref());
        self.issuer == authority.subject && ids.is_none_or(|(named, own)| named == own)
    }

    /// Fails if a node that trusts this authority would refuse it. `now` is in seconds since 1970.
    pub fn verify(&self, authority: &Certificate, now: u64) -> Result<(), String> {
        if !authority.may_issue {
            return Err("it lacks the basic constraint CA:TRUE".to_owned());
        }
        let mut roots = RootCertStore::empty();
        roots.add(authority.der[..].into()).map_err(|it| it.to_string())?;
        let provider = quorate_security::tls::cryptography();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.into())
            .build()
            .map_err(|it| it.to_string())?;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        verifier
            .verify_client_cert(&self.der[..].into(), &[], now)
            .map(drop)
            .map_err(|it| it.to_string())
    }

    /// Whether both accept the same certificates. One may be a renewal of the other.
    pub fn is_same_authority(&self, other: &Certificate) -> bool {
        // Java finds an issuer by the id of its key.
        let ids = self.key_id.as_ref().zip(other.key_id.as_ref());
        self.subject == other.subject
            && self.public_key == other.public_key
            && ids.is_none_or(|(one, two)| one == two)
    }

    /// Whether it is valid for this DNS name or IP address.
    pub fn has_host(&self, host: &str) -> bool {
        let host = host.parse::<IpAddr>().map_or_else(|_| host.to_owned(), |it| it.to_string());
        self.hosts.iter().any(|it| it.eq_ignore_ascii_case(&host))
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let four = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let any = four.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            any.ok().map(|it| it.to_string())
        }
        _ => None,
    }
}

/// TLS libraries compare names byte by byte, so each text keeps its encoding.
fn name(subject: &X509Name<'_>) -> DistinguishedName {
    let parts = subject.iter_attributes().filter_map(|it| {
        let kind = DnType::from_oid(&it.attr_type().iter()?.collect::<Vec<_>>());
        let text = it.as_str().ok()?;
        let value = match it.attr_value().tag() {
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => DnValue::Utf8String(text.to_owned()),
        };
        Some((kind, value))
    });
    let mut name = DistinguishedName::new();
    parts.for_each(|(kind, value)| name.push(kind, value));
    name
}

/// The private key of an authority.
pub struct Key {
    signer: Box<dyn rustls::sign::Signer>,
    algorithm: &'static SignatureAlgorithm,
    public_key: Vec<u8>,
}

impl Key {
    /// Reads an RSA, ECDSA or Ed25519 key without a password, in the format PKCS#1, PKCS#8 or SEC1.
    pub fn parse(pem: &str) -> Option<Key> {
        let der = PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()?;
        let key = rustls::crypto::ring::sign::any_supported_type(&der).ok()?;
        let public_key = key.public_key()?;
        let (_, public_key) = SubjectPublicKeyInfo::from_der(&public_key).ok()?;
        let algorithms = [
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
        ];
        let (signer, algorithm) = algorithms
            .into_iter()
            .find_map(|(scheme, it)| Some((key.choose_scheme(&[scheme])?, it)))?;
        Some(Key { signer, algorithm, public_key: public_key.subject_public_key.data.to_vec() })
    }

    /// Whether the certificate was issued for this key.
    pub fn belongs_to(&self, certificate: &Certificate) -> bool {
        self.public_key == certificate.public_key
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        &self.public_key
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

/// A PKCS#12 store with the first certificate of a PEM text. With a key (PKCS#8) it is a key store, and otherwise a trust store.
pub fn store(
    alias: &str,
    certificate: &str,
    key: Option<&str>,
    password: &str,
) -> Result<Vec<u8>, String> {
    let write = || {
        let der = Certificate::first(certificate)?.der;
        let certificate = p12_keystore::Certificate::from_der(&der).ok()?;
        let entry = match key {
            None => KeyStoreEntry::Certificate(certificate),
            Some(key) => {
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).ok()?;
                let key = PrivateKey::from_der(key.secret_der()).ok()?;
                let id = alias.as_bytes().to_vec();
                KeyStoreEntry::PrivateKeyChain(PrivateKeyChain::new(id, key, [certificate]))
            }
        };
        let mut store = KeyStore::new();
        store.add_entry(alias, entry);
        let writer = store.writer(password).encryption_iterations(STORE_ITERATIONS);
        writer.mac_iterations(STORE_ITERATIONS).write().ok()
    };
    write().ok_or_else(|| format!("cannot make a PKCS#12 store for {alias}"))
}
