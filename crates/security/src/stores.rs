//! Key stores and trust stores as in Kafka's settings: PEM (files or inline), PKCS#12 and JKS.

use crate::Secret;
use crate::jks::{self, Entry, tlv};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use thiserror::Error;
use x509_parser::prelude::{FromDer, X509Certificate};

pub use quorate_config::connection::{StoreKind, StoreSource};

/// A private key with its certificate chain, the leaf first.
pub struct KeyMaterial {
    /// The leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

/// An unusable store.
#[derive(Debug, Error)]
#[error("{place}: {why}")]
pub struct StoreError {
    place: String,
    why: String,
}

/// The side of a connection that a key is for. A JKS or PKCS#12 store may have one for each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// It accepts the connection.
    Server,
    /// It opens the connection.
    Client,
}

impl Side {
    /// Lower for a better certificate. Java's PKIX manager also prefers one that allows this use, and then one that is valid now.
    fn rank(self, leaf: Option<&[u8]>) -> (bool, bool) {
        let Some(Ok((_, leaf))) = leaf.map(X509Certificate::from_der) else { return (true, true) };
        let usage = leaf.extended_key_usage().ok().flatten().map(|it| it.value);
        let is_allowed = usage.is_none_or(|it| {
            it.any || if self == Side::Server { it.server_auth } else { it.client_auth }
        });
        (!is_allowed, !leaf.validity().is_valid())
    }

    /// The first of the best keys, or its latest renewal. With another subject or issuer, peers might refuse a later one.
    fn choose<K>(self, mut keys: Vec<K>, leaf: fn(&K) -> Option<&[u8]>) -> Option<K> {
        let describe = |key| {
            let (_, it) = X509Certificate::from_der(leaf(key)?).ok()?;
            let kind = (self.rank(leaf(key)), it.subject().to_string(), it.issuer().to_string());
            Some((kind, it.validity().not_after))
        };
        let (mut best, first) = keys.iter().enumerate().min_by_key(|it| self.rank(leaf(it.1)))?;
        if let Some((kind, mut ends)) = describe(first) {
            for (index, key) in keys.iter().enumerate() {
                if let Some((_, later)) = describe(key).filter(|it| it.0 == kind && it.1 > ends) {
                    (best, ends) = (index, later);
                }
            }
        }
        Some(keys.swap_remove(best))
    }
}

/// Loads the private key and its certificate chain. `key_password` is that of the key, if it differs from the store's.
pub fn load_keys(
    source: &StoreSource,
    key_password: Option<&Secret>,
    side: Side,
) -> Result<KeyMaterial, StoreError> {
    let mut found = read_keys(source, key_password, side)?;
    if let (PrivateKeyDer::Pkcs8(key), Some(leaf)) = (&found.key, found.chain.first())
        && let Some(completed) = with_public_key(key.secret_pkcs8_der(), leaf)
    {
        found.key = PrivateKeyDer::Sec1(completed.into());
    }
    Ok(found)
}

/// Java writes EC keys without their public half, which `ring` needs, so it is taken from the certificate. `None` if
/// the key is of another type, or complete.
fn with_public_key(pkcs8: &[u8], leaf: &CertificateDer<'_>) -> Option<Vec<u8>> {
    const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
    const PUBLIC_KEY: u8 = 0xa1;
    let (0x30, info, _) = tlv(pkcs8)? else { return None };
    let (_version, _, rest) = tlv(info)?;
    let (0x30, algorithm, rest) = tlv(rest)? else { return None };
    let (0x06, EC_PUBLIC_KEY, _) = tlv(algorithm)? else { return None };
    let (0x04, key, _) = tlv(rest)? else { return None };
    let (0x30, mut fields, _) = tlv(key)? else { return None };
    let mut private = None;
    while !fields.is_empty() {
        let (tag, content, rest) = tlv(fields)?;
        match tag {
            PUBLIC_KEY => return None,
            0x04 => private = Some(content),
            _ => {}
        }
        fields = rest;
    }
    let (_, certificate) = X509Certificate::from_der(leaf).ok()?;
    let point = certificate.public_key().subject_public_key.data.as_ref();
    let bits = der(0x03, &[&[0], point].concat())?;
    let fields = [der(0x02, &[1])?, der(0x04, private?)?, der(PUBLIC_KEY, &bits)?];
    der(0x30, &fields.concat())
}

/// `None` if the content is too long for an EC key.
fn der(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    let length = u16::try_from(content.len()).ok()?.to_be_bytes();
    let mut out = vec![tag];
    match length {
        [0, short] if short < 0x80 => out.push(short),
        [0, medium] => out.extend([0x81, medium]),
        [high, low] => out.extend([0x82, high, low]),
    }
    out.extend_from_slice(content);
    Some(out)
}

fn read_keys(
    source: &StoreSource,
    key_password: Option<&Secret>,
    side: Side,
) -> Result<KeyMaterial, StoreError> {
    let fail = |why: String| StoreError { place: source.place(), why };
    match source {
        StoreSource::Inline { certificates, key } => {
            let key = key.as_ref().ok_or_else(|| fail("ssl.keystore.key is missing".into()))?;
            pem_keys(certificates, key.reveal(), key_password).map_err(fail)
        }
        StoreSource::File { path, kind, password } => {
            let bytes = crate::files::read(path).map_err(|error| fail(error.to_string()))?;
            let store_password = password.as_ref();
            match kind {
                StoreKind::Pem => {
                    let text = String::from_utf8(bytes)
                        .map_err(|_| fail("it is not a PEM file: not text".into()))?;
                    // One file contains both, and Kafka does not allow a password for the store itself.
                    pem_keys(&text, &text, key_password)
                }
                StoreKind::Jks if jks::is_jks(&bytes) => {
                    jks_keys(&bytes, store_password, key_password.or(store_password), side)
                }
                StoreKind::Jks | StoreKind::Pkcs12 => pkcs12_keys(&bytes, store_password, side),
            }
            .map_err(fail)
        }
    }
}

/// Loads all trusted certificates.
pub fn load_trust(source: &StoreSource) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let fail = |why: String| StoreError { place: source.place(), why };
    let found = match source {
        StoreSource::Inline { certificates, .. } => pem_certificates(certificates),
        StoreSource::File { path, kind, password } => {
            let bytes = crate::files::read(path).map_err(|error| fail(error.to_string()))?;
            let password = password.as_ref();
            match kind {
                StoreKind::Pem => match std::str::from_utf8(&bytes) {
                    Ok(text) => pem_certificates(text),
                    Err(_) => Err("it is not a PEM file: not text".to_owned()),
                },
                StoreKind::Jks if jks::is_jks(&bytes) => jks_trust(&bytes, password),
                StoreKind::Jks | StoreKind::Pkcs12 => pkcs12_trust(&bytes, password),
            }
        }
    };
    match found {
        Ok(certificates) if certificates.is_empty() => Err(fail("it has no certificate".into())),
        Ok(certificates) => Ok(certificates),
        Err(why) => Err(fail(why)),
    }
}

fn pem_keys(
    certificates: &str,
    key: &str,
    password: Option<&Secret>,
) -> Result<KeyMaterial, String> {
    let chain = pem_certificates(certificates)?;
    if chain.is_empty() {
        return Err("it has no certificate".to_owned());
    }
    for (label, der) in pem_blocks(key)? {
        let key = match label {
            "PRIVATE KEY" => PrivatePkcs8KeyDer::from(der).into(),
            "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der.into()),
            "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der.into()),
            "ENCRYPTED PRIVATE KEY" => {
                let password = password.ok_or("its key is encrypted: set ssl.key.password")?;
                decrypt(&der, password)?
            }
            _ => continue,
        };
        return Ok(KeyMaterial { chain, key });
    }
    Err("it has no private key".to_owned())
}

fn decrypt(der: &[u8], password: &Secret) -> Result<PrivateKeyDer<'static>, String> {
    let info = EncryptedPrivateKeyInfoRef::try_from(der)
        .map_err(|error| {
        format!(
            "its encrypted key cannot be read: {error}. Only PBES2 is supported, and Kafka on Java 17 reads only older schemes. A \
             PKCS12 store works with both"
        )
    })?;
    let key = info
        .decrypt(password.reveal())
        .map_err(|error| format!("its key does not open with ssl.key.password: {error}"))?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

fn pem_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let blocks = pem_blocks(text)?.into_iter();
    Ok(blocks
        .filter(|(label, _)| matches!(*label, "CERTIFICATE" | "X509 CERTIFICATE"))
        .map(|(_, der)| CertificateDer::from(der))
        .collect())
}

/// All blocks with their labels. In settings they are often in one line, so blanks count as line ends.
fn pem_blocks(text: &str) -> Result<Vec<(&str, Vec<u8>)>, String> {
    const BEGIN: &str = "-----BEGIN ";
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some(start) = rest.find(BEGIN) {
        rest = &rest[start + BEGIN.len()..];
        let (label, body) =
            rest.split_once("-----").ok_or("a PEM block has an invalid beginning")?;
        let end = format!("-----END {label}-----");
        let (body, after) =
            body.split_once(&end).ok_or_else(|| format!("the PEM block {label} has no end"))?;
        let body: String = body.split_whitespace().collect();
        let der = BASE64_STANDARD
            .decode(body)
            .map_err(|error| format!("the PEM block {label} is not valid base64: {error}"))?;
        blocks.push((label, der));
        rest = after;
    }
    Ok(blocks)
}

fn open_pkcs12(bytes: &[u8], password: Option<&Secret>) -> Result<KeyStore, String> {
    let password = password.map_or("", Secret::reveal);
    KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Relaxed)
        .map_err(|error| format!("it does not open as PKCS#12 with its password: {error}"))
}

fn pkcs12_keys(bytes: &[u8], password: Option<&Secret>, side: Side) -> Result<KeyMaterial, String> {
    let store = open_pkcs12(bytes, password)?;
    let keys = store.entries().filter_map(|(_, entry)| match entry {
        KeyStoreEntry::PrivateKeyChain(it) => Some(it),
        _ => None,
    });
    let found = side.choose(keys.collect(), |it| it.certs().first().map(|leaf| leaf.as_der()));
    let found = found.ok_or("it has no private key")?;
    let leaf = found.certs().first().ok_or("its private key has no certificate")?;
    let archive = Pkcs12Archive::from_pkcs12(bytes, password.map_or("", Secret::reveal));
    let bags = archive.map_err(|error| error.to_string())?.certs;
    let others = bags.iter().filter(|it| !it.trusted).map(|it| it.cert.as_der());
    let key = PrivatePkcs8KeyDer::from(found.key().as_der().to_vec()).into();
    Ok(KeyMaterial { chain: chain_of(leaf.as_der(), others), key })
}

/// The leaf and its issuers. The library links them only by name, but a renewed authority may have kept its name.
fn chain_of<'a>(
    leaf: &'a [u8],
    others: impl Iterator<Item = &'a [u8]>,
) -> Vec<CertificateDer<'static>> {
    let parse = |der: &'a [u8]| Some((der, X509Certificate::from_der(der).ok()?.1));
    let mut others = Vec::from_iter(others.filter_map(parse));
    let (mut chain, mut last) = (vec![leaf.to_vec().into()], parse(leaf));
    while let Some((_, child)) = last.take().filter(|(_, it)| it.subject() != it.issuer()) {
        let named = others.iter().enumerate().filter(|(_, (_, it))| it.subject() == child.issuer());
        // If no signature can be verified here, the peer may still know its algorithm.
        let issuer =
            named.min_by_key(|(_, (_, it))| child.verify_signature(Some(it.public_key())).is_err());
        last = issuer.map(|(index, _)| index).map(|index| others.remove(index));
        chain.extend(last.iter().map(|(der, _)| der.to_vec().into()));
    }
    chain
}

fn pkcs12_trust(
    bytes: &[u8],
    password: Option<&Secret>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let store = open_pkcs12(bytes, password)?;
    let mut all = Vec::new();
    for (_, entry) in store.entries() {
        match entry {
            KeyStoreEntry::Certificate(certificate) => all.push(certificate.as_der()),
            // Java also trusts the certificate of a key entry itself.
            KeyStoreEntry::PrivateKeyChain(chain) => {
                all.extend(chain.certs().first().map(|certificate| certificate.as_der()));
            }
            _ => {}
        }
    }
    Ok(all.into_iter().map(|der| CertificateDer::from(der.to_vec())).collect())
}

fn jks_keys(
    bytes: &[u8],
    password: Option<&Secret>,
    key_password: Option<&Secret>,
    side: Side,
) -> Result<KeyMaterial, String> {
    let entries = jks::read(bytes, password.map(Secret::reveal)).map_err(|e| e.to_string())?;
    let keys = entries.into_iter().filter_map(|entry| match entry {
        Entry::Key { wrapped, chain } => Some((wrapped, chain)),
        Entry::Trusted(_) => None,
    });
    let found = side.choose(keys.collect(), |(_, chain)| chain.first().map(Vec::as_slice));
    let (wrapped, chain) = found.ok_or("it has no private key")?;
    let password = key_password.ok_or("its key is encrypted: set ssl.key.password")?;
    let key = jks::unwrap_key(&wrapped, password.reveal()).map_err(|e| e.to_string())?;
    let chain = chain.into_iter().map(CertificateDer::from).collect();
    Ok(KeyMaterial { chain, key: PrivatePkcs8KeyDer::from(key.to_vec()).into() })
}

fn jks_trust(
    bytes: &[u8],
    password: Option<&Secret>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let entries = jks::read(bytes, password.map(Secret::reveal)).map_err(|e| e.to_string())?;
    let certificate = |entry: Entry| match entry {
        Entry::Trusted(der) => Some(der),
        Entry::Key { chain, .. } => chain.into_iter().next(),
    };
    Ok(entries.into_iter().filter_map(certificate).map(CertificateDer::from).collect())
}

#[cfg(test)]
#[test]
fn each_side_takes_its_own_valid_key() {
    use p12_keystore::{Certificate, PrivateKey, PrivateKeyChain};
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    let mut store = KeyStore::new();
    let all = [("a", ClientAuth, 2020), ("b", ServerAuth, 2090), ("c", ClientAuth, 2090)];
    let [_, server, client] = all.map(|(alias, usage, year)| {
        let (mut params, key) =
            (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
        params.distinguished_name.push(rcgen::DnType::CommonName, alias);
        (params.extended_key_usages, params.not_after) =
            (vec![usage], rcgen::date_time_ymd(year, 1, 1));
        let leaf = params.self_signed(&key).unwrap().der().clone();
        let key = PrivateKey::from_der(&key.serialize_der()).unwrap();
        let chain =
            PrivateKeyChain::new(alias.as_bytes(), key, [Certificate::from_der(&leaf).unwrap()]);
        store.add_entry(alias, KeyStoreEntry::PrivateKeyChain(chain));
        leaf
    });
    let bytes = store.writer("").write().unwrap();
    let leaf = |side| pkcs12_keys(&bytes, None, side).unwrap().chain.remove(0);
    assert_eq!([Side::Server, Side::Client].map(leaf), [server, client]);
}

#[cfg(test)]
#[test]
fn chain_has_the_authority_that_signed() {
    let params = |name: &str| {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params
    };
    let key = || rcgen::KeyPair::generate().unwrap();
    let root = rcgen::CertifiedIssuer::self_signed(params("root"), key()).unwrap();
    let [old, new] = [(); 2]
        .map(|()| rcgen::CertifiedIssuer::signed_by(params("issuing"), key(), &root).unwrap());
    let leaf = params("node").signed_by(&key(), &new).unwrap();
    let all = [leaf.der(), old.der(), new.der(), root.der()];
    let chain = chain_of(leaf.der(), all.into_iter().map(|it| &it[..]));
    assert_eq!(chain, [leaf.der(), new.der(), root.der()].map(Clone::clone));
    assert_eq!(chain_of(root.der(), all.into_iter().map(|it| &it[..])), [root.der().clone()]);
}
