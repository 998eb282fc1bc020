//! Key stores and trust stores as in Kafka's settings: PEM (files or inline), PKCS#12 and JKS.

use crate::Secret;
use crate::jks::{self, Entry, tlv};
use crate::key_choice::chain_of;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use thiserror::Error;
use x509_parser::prelude::{FromDer, X509Certificate};

pub use crate::key_choice::Side;
pub use quorate_config::connection::{StoreKind, StoreSource};

/// The most memory for the decryption of a key. OpenSSL's default takes 16 MiB.
const SCRYPT_MAX_BYTES: u64 = 256 << 20;

/// A private key with its certificate chain, the leaf first.
pub struct KeyMaterial {
    /// The leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    /// Whether the store has other keys too.
    pub is_one_of_several: bool,
}

/// An unusable store.
#[derive(Debug, Error)]
#[error("{place}: {why}")]
pub struct StoreError {
    place: String,
    why: String,
}

/// Loads the private key and its certificate chain. `key_password` is that of the key, if it differs from the store's. Of
/// several keys, it prefers one with a path to a `trusted` certificate.
pub fn load_keys(
    source: &StoreSource,
    key_password: Option<&Secret>,
    side: Side,
    trusted: &[CertificateDer<'static>],
) -> Result<KeyMaterial, StoreError> {
    let mut found = read_keys(source, key_password, side, trusted)?;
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
    trusted: &[CertificateDer<'static>],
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
                    jks_keys(&bytes, store_password, key_password.or(store_password), side, trusted)
                }
                StoreKind::Jks | StoreKind::Pkcs12 => {
                    pkcs12_keys(&bytes, store_password, side, trusted)
                }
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
        return Ok(KeyMaterial { chain, key, is_one_of_several: false });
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
    if let Some(it) = info.encryption_algorithm.pbes2().and_then(|it| it.kdf.scrypt()) {
        // The library panics on a cost of 0, and allocates whatever the file asks for.
        let blocks = it.cost_parameter.saturating_add(it.parallelization.into());
        let bytes = blocks.saturating_mul(128 * u64::from(it.block_size));
        if it.cost_parameter == 0 || bytes > SCRYPT_MAX_BYTES {
            return Err("its key is encrypted with impossible parameters of scrypt".to_owned());
        }
    }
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

fn pkcs12_keys(
    bytes: &[u8],
    password: Option<&Secret>,
    side: Side,
    trusted: &[CertificateDer<'static>],
) -> Result<KeyMaterial, String> {
    let store = open_pkcs12(bytes, password)?;
    let archive = Pkcs12Archive::from_pkcs12(bytes, password.map_or("", Secret::reveal));
    let bags = archive.map_err(|error| error.to_string())?.certs;
    let others = bags.iter().filter(|it| !it.trusted).map(|it| it.cert.as_der());
    let keys = store.entries().filter_map(|(_, entry)| {
        let KeyStoreEntry::PrivateKeyChain(it) = entry else { return None };
        let chain = it.certs().first().map(|leaf| chain_of(leaf.as_der(), others.clone()));
        Some((it.key(), chain.unwrap_or_default()))
    });
    let keys = Vec::from_iter(keys);
    let is_one_of_several = keys.len() > 1;
    let (key, chain) = side.choose(keys, trusted).ok_or("it has no private key")?;
    if chain.is_empty() {
        return Err("its private key has no certificate".to_owned());
    }
    Ok(KeyMaterial {
        chain,
        key: PrivatePkcs8KeyDer::from(key.as_der().to_vec()).into(),
        is_one_of_several,
    })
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
    trusted: &[CertificateDer<'static>],
) -> Result<KeyMaterial, String> {
    let entries = jks::read(bytes, password.map(Secret::reveal)).map_err(|e| e.to_string())?;
    let keys = entries.into_iter().filter_map(|entry| match entry {
        Entry::Key { wrapped, chain } => {
            Some((wrapped, chain.into_iter().map(Into::into).collect()))
        }
        Entry::Trusted(_) => None,
    });
    let keys = Vec::from_iter(keys);
    let is_one_of_several = keys.len() > 1;
    let (wrapped, chain) = side.choose(keys, trusted).ok_or("it has no private key")?;
    let password = key_password.ok_or("its key is encrypted: set ssl.key.password")?;
    let key = jks::unwrap_key(&wrapped, password.reveal()).map_err(|e| e.to_string())?;
    Ok(KeyMaterial { chain, key: PrivatePkcs8KeyDer::from(key.to_vec()).into(), is_one_of_several })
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
    let leaf = |side| pkcs12_keys(&bytes, None, side, &[]).unwrap().chain.remove(0);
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

#[cfg(test)]
#[test]
fn impossible_cost_of_scrypt_is_refused() {
    let of = |tag, parts: &[&[u8]]| der(tag, &parts.concat()).unwrap();
    let (sequence, oid) = (|parts: &[&[u8]]| of(0x30, parts), |it: &[u8]| of(6, &[it]));
    for cost in [&[0][..], &[1, 0, 0, 0, 0, 0]] {
        let numbers = [cost, &[8], &[1]].map(|it| of(2, &[it])).concat();
        let parameters = sequence(&[&of(4, &[&[7; 8]]), &numbers]);
        let scrypt = sequence(&[&oid(b"\x2b\x06\x01\x04\x01\xda\x47\x04\x0b"), &parameters]);
        let aes = sequence(&[&oid(b"\x60\x86\x48\x01\x65\x03\x04\x01\x2a"), &of(4, &[&[7; 16]])]);
        let pbes2 = oid(b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d");
        let scheme = sequence(&[&pbes2, &sequence(&[&scrypt, &aes])]);
        let key = sequence(&[&scheme, &of(4, &[&[7; 144]])]);
        let why = decrypt(&key, &Secret::new("secret")).unwrap_err();
        assert!(why.contains("impossible parameters"), "{why}");
    }
}
