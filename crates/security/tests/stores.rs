//! Stores that `keytool` and `openssl` wrote, and handshakes between them. (Fixtures: RSA in JKS, EC in PKCS#12, RSA in
//! encrypted PEM; all for CN=localhost, the first two without alternative names.)

use quorate_security::settings::PrincipalMapping;
use quorate_security::settings::{ClientAuth, TlsSettings};
use quorate_security::stores::{Side, StoreKind, StoreSource, load_keys, load_trust};
use quorate_security::tls::Loaded;
use quorate_security::{Secret, dn, tls};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, ServerConfig, ServerConnection};
use std::io::{Read, Write};
use std::path::PathBuf;

fn fixture(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

fn store(name: &str, kind: StoreKind, password: Option<&str>) -> StoreSource {
    StoreSource::File { path: fixture(name), kind, password: password.map(Secret::new) }
}

/// Keys, password of the key, trusted certificates.
fn stores() -> Vec<(StoreSource, Option<Secret>, StoreSource)> {
    use StoreKind::{Jks, Pem, Pkcs12};
    let key = Some(Secret::new("key-pw"));
    vec![
        (
            store("keys.jks", Jks, Some("store-pw")),
            key.clone(),
            store("trust.jks", Jks, Some("trust-pw")),
        ),
        (
            store("keys.p12", Pkcs12, Some("store-pw")),
            None,
            store("trust.p12", Pkcs12, Some("trust-pw")),
        ),
        // Java also accepts PKCS#12 under the name JKS.
        (store("openssl.p12", Jks, Some("store-pw")), None, store("openssl.crt", Pem, None)),
        // Written with openssl's legacy ciphers.
        (store("legacy.p12", Pkcs12, Some("store-pw")), None, store("openssl.crt", Pem, None)),
        (store("encrypted.pem", Pem, None), key, store("encrypted.pem", Pem, None)),
    ]
}

fn settings(keys: Option<usize>, trust: Option<usize>) -> TlsSettings {
    TlsSettings {
        keys: keys.map(|it| stores()[it].0.clone()),
        key_password: keys.and_then(|it| stores()[it].1.clone()),
        trust: trust.map(|it| stores()[it].2.clone()),
        client_auth: ClientAuth::Required,
        tls12: true,
        tls13: true,
        cipher_suites: vec![],
        verifies_names: true,
        mapping: PrincipalMapping::default(),
    }
}

#[test]
fn every_store_type_loads() {
    for (keys, password, trust) in stores() {
        let found = load_keys(&keys, password.as_ref(), Side::Server, &[]).unwrap();
        assert!(dn::subject_of(&found.chain[0]).unwrap().starts_with("CN=localhost"));
        assert_eq!(load_trust(&trust).unwrap(), found.chain[..1]);
    }
}

#[test]
fn store_errors_name_file_and_cause() {
    let wrong = Secret::new("wrong");
    for (name, kind, store_pw, key_pw) in [
        ("keys.jks", StoreKind::Jks, "wrong", None),
        ("keys.jks", StoreKind::Jks, "store-pw", Some(&wrong)),
        ("keys.jks", StoreKind::Jks, "store-pw", None),
        ("keys.p12", StoreKind::Pkcs12, "wrong", None),
        ("trust.jks", StoreKind::Jks, "trust-pw", None),
        ("encrypted.pem", StoreKind::Pem, "", None),
        ("encrypted.pem", StoreKind::Pem, "", Some(&wrong)),
        ("absent", StoreKind::Jks, "x", None),
        ("openssl.crt", StoreKind::Pem, "", None),
        ("openssl.crt", StoreKind::Pkcs12, "", None),
    ] {
        let error = load_keys(&store(name, kind, Some(store_pw)), key_pw, Side::Server, &[])
            .err()
            .expect(name);
        let message = error.to_string();
        assert!(message.contains(name) && !message.contains("wrong\""), "{message}");
    }
}

/// A damaged store is an error, never a panic.
#[test]
fn damaged_store_never_panics() {
    let dir = std::env::temp_dir().join(format!("quorate-stores-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    for (name, kind) in [("keys.jks", StoreKind::Jks), ("trust.jks", StoreKind::Jks)] {
        let whole = std::fs::read(fixture(name)).unwrap();
        for at in (0..whole.len()).step_by(41) {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x5a;
            let path = dir.join(name);
            std::fs::write(&path, &bytes).unwrap();
            let source = |password: Option<&str>| StoreSource::File {
                path: path.clone(),
                kind,
                password: password.map(Secret::new),
            };
            assert!(load_trust(&source(Some("store-pw"))).is_err() || name != "keys.jks");
            let _ = load_keys(&source(None), Some(&Secret::new("key-pw")), Side::Server, &[]);
            std::fs::write(&path, &whole[..at]).unwrap();
            assert!(
                load_keys(&source(None), Some(&Secret::new("key-pw")), Side::Server, &[]).is_err()
            );
        }
    }
    std::fs::remove_dir_all(&dir).unwrap();
}

/// The client's name from its certificate, as the server sees it.
fn handshake(server: &TlsSettings, client: &TlsSettings, host: &str) -> Result<String, String> {
    let mut server = tls::server(server).map_err(|e| e.to_string())?;
    // Kafka's servers offer to resume a session.
    std::sync::Arc::make_mut(&mut server.config).session_storage =
        rustls::server::ServerSessionMemoryCache::new(32);
    let client = tls::client(client).map_err(|e| e.to_string())?;
    connect(&server, &client, host)?;
    connect(&server, &client, host)
}

fn connect(
    server: &Loaded<ServerConfig>,
    client: &Loaded<ClientConfig>,
    host: &str,
) -> Result<String, String> {
    let name = ServerName::try_from(host.to_owned()).unwrap();
    let mut server = ServerConnection::new(server.config.clone()).unwrap();
    let mut client = ClientConnection::new(client.config.clone(), name).unwrap();
    let mut wire = Vec::new();
    client.writer().write_all(b"hello").unwrap();
    for _ in 0..10 {
        wire.clear();
        client.write_tls(&mut wire).unwrap();
        let mut rest = &wire[..];
        while !rest.is_empty() {
            server.read_tls(&mut rest).unwrap();
            server.process_new_packets().map_err(|e| format!("server: {e}"))?;
        }
        wire.clear();
        server.write_tls(&mut wire).unwrap();
        let mut rest = &wire[..];
        while !rest.is_empty() {
            client.read_tls(&mut rest).unwrap();
            client.process_new_packets().map_err(|e| format!("client: {e}"))?;
        }
    }
    let mut heard = [0; 5];
    server.reader().read_exact(&mut heard).map_err(|e| e.to_string())?;
    assert_eq!(&heard, b"hello");
    assert_ne!(client.handshake_kind(), Some(HandshakeKind::Resumed), "it checks no certificate");
    let subject = server.peer_certificates().and_then(|all| dn::subject_of(&all[0]));
    Ok(subject.unwrap_or_default())
}

#[test]
fn every_store_type_works_in_handshake() {
    for index in 0..stores().len() {
        let node = settings(Some(index), Some(index));
        let subject = handshake(&node, &node, "localhost").unwrap();
        assert!(subject.starts_with("CN=localhost"), "{subject}");
    }
}

#[test]
fn untrusted_and_wrong_names_are_rejected() {
    let node = settings(Some(1), Some(1));
    let stranger = settings(Some(0), Some(1));
    assert!(handshake(&node, &stranger, "localhost").unwrap_err().starts_with("server:"));
    let nameless = settings(None, Some(1));
    assert!(handshake(&node, &nameless, "localhost").unwrap_err().starts_with("server:"));
    let distrustful = settings(Some(1), Some(0));
    assert!(handshake(&node, &distrustful, "localhost").unwrap_err().starts_with("client:"));
    for index in 0..stores().len() {
        let node = settings(Some(index), Some(index));
        assert!(handshake(&node, &node, "elsewhere").unwrap_err().starts_with("client:"));
        let careless = TlsSettings { verifies_names: false, ..node.clone() };
        assert!(handshake(&node, &careless, "elsewhere").is_ok(), "{index}");
    }
}

/// A node that trusts its own root. Its chain has that many levels of authorities, with `width` authorities of one name in each.
/// Levels after the first `names` repeat the last name.
fn with_chain(home: &std::path::Path, levels: usize, width: usize, names: usize) -> TlsSettings {
    let authority = |level: usize| {
        let mut params = CertificateParams::new([]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, format!("{width} at level {}", level.min(names)));
        params
    };
    let key = || KeyPair::generate().unwrap();
    let mut issuer = CertifiedIssuer::self_signed(authority(0), key()).unwrap();
    let (root, mut chain) = (issuer.pem(), String::new());
    for level in 1..=levels {
        let signed = |_| CertifiedIssuer::signed_by(authority(level), key(), &issuer).unwrap();
        let mut all: Vec<_> = (0..width).map(signed).collect();
        all.iter().for_each(|it| chain.insert_str(0, &it.pem()));
        issuer = all.pop().unwrap();
    }
    let (own, leaf) = (key(), CertificateParams::new(["localhost".into()]).unwrap());
    let keys = own.serialize_pem() + &leaf.signed_by(&own, &issuer).unwrap().pem() + &chain;
    let written = |name: &str, text: String| {
        let path = home.join(format!("{name}-{width}.pem"));
        std::fs::write(&path, text).unwrap();
        Some(StoreSource::File { path, kind: StoreKind::Pem, password: None })
    };
    TlsSettings {
        keys: written("keys", keys),
        trust: written("root", root),
        ..settings(None, None)
    }
}

/// The search ends because it has tried all paths, and not at the limit of `webpki`, which takes seconds to reach.
#[test]
fn chain_with_many_paths_is_refused_at_once() {
    let home = tempfile::tempdir().unwrap();
    let (node, stranger) = (with_chain(home.path(), 4, 2, 4), with_chain(home.path(), 2, 15, 1));
    handshake(&node, &node, "localhost").expect("a long chain with cross-signed authorities");
    let stranger = TlsSettings { trust: node.trust.clone(), ..stranger };
    for (server, client, side) in [(&node, &stranger, "server"), (&stranger, &node, "client")] {
        let refusal = handshake(server, client, "localhost").unwrap_err();
        assert_eq!(refusal, format!("{side}: invalid peer certificate: UnknownIssuer"));
    }
}

#[test]
fn client_certificates_are_optional_if_configured() {
    let nameless = settings(None, Some(1));
    let requested =
        TlsSettings { client_auth: ClientAuth::Requested, ..settings(Some(1), Some(1)) };
    assert_eq!(handshake(&requested, &nameless, "localhost").unwrap(), "");
    let known = settings(Some(1), Some(1));
    assert!(handshake(&requested, &known, "localhost").unwrap().starts_with("CN="));
    let none = TlsSettings { client_auth: ClientAuth::None, ..settings(Some(1), None) };
    assert_eq!(handshake(&none, &known, "localhost").unwrap(), "");
}

#[test]
fn handshake_uses_configured_versions_and_ciphers() {
    let node = settings(Some(1), Some(1));
    let old = TlsSettings { tls13: false, ..node.clone() };
    let new = TlsSettings { tls12: false, ..node.clone() };
    assert!(handshake(&old, &node, "localhost").is_ok());
    assert!(handshake(&old, &new, "localhost").is_err());
    let suites = |names: &[&str]| TlsSettings {
        cipher_suites: names.iter().map(|it| it.to_string()).collect(),
        ..node.clone()
    };
    let one = suites(&["TLS_AES_256_GCM_SHA384", "TLS_FUTURE"]);
    assert!(handshake(&one, &node, "localhost").is_ok());
    assert!(handshake(&one, &suites(&["TLS_CHACHA20_POLY1305_SHA256"]), "localhost").is_err());
    assert!(
        handshake(&suites(&["TLS_FUTURE"]), &node, "localhost")
            .unwrap_err()
            .contains("TLS_AES_256_GCM_SHA384")
    );
    let mut bare = settings(None, None);
    assert!(tls::server(&bare).err().unwrap().to_string().contains("ssl.keystore.location"));
    bare = settings(Some(1), None);
    assert!(tls::server(&bare).err().unwrap().to_string().contains("ssl.truststore.location"));
}

type Issuer = CertifiedIssuer<'static, KeyPair>;

fn issue(name: &str, is_ca: IsCa, by: Option<&Issuer>) -> Issuer {
    let (mut params, key) =
        (CertificateParams::new(["localhost".into()]).unwrap(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = is_ca;
    match by {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

fn node(own: &Issuer, trusted: &[&Issuer]) -> TlsSettings {
    let key = Some(Secret::new(own.key().serialize_pem()));
    let certificates = trusted.iter().map(|it| it.pem()).collect();
    TlsSettings {
        keys: Some(StoreSource::Inline { certificates: own.pem(), key }),
        trust: Some(StoreSource::Inline { certificates, key: None }),
        ..settings(None, None)
    }
}

#[test]
fn trusted_user_cannot_issue_certificates() {
    let authority = issue("authority", IsCa::Ca(BasicConstraints::Unconstrained), None);
    for (is_ca, by) in
        [(IsCa::NoCa, None), (IsCa::ExplicitNoCa, None), (IsCa::NoCa, Some(&authority))]
    {
        let alice = issue("alice", is_ca, by);
        let forged = issue("admin", IsCa::NoCa, Some(&alice));
        for trusted in [&[&alice][..], &[&alice, &authority]] {
            let (real, forged) = (node(&alice, trusted), node(&forged, trusted));
            assert_eq!(handshake(&real, &real, "localhost").unwrap(), "CN=alice");
            assert!(handshake(&real, &real, "elsewhere").unwrap_err().starts_with("client:"));
            assert!(handshake(&real, &forged, "localhost").unwrap_err().starts_with("server:"));
            assert!(handshake(&forged, &real, "localhost").unwrap_err().starts_with("client:"));
        }
    }
}

#[test]
fn listener_resumes_no_session() {
    for tls13 in [true, false] {
        let node = TlsSettings { tls13, ..settings(Some(1), Some(1)) };
        let (server, mut client) = (tls::server(&node).unwrap(), tls::client(&node).unwrap());
        std::sync::Arc::make_mut(&mut client.config).resumption = Default::default();
        for _ in 0..2 {
            connect(&server, &client, "localhost").expect("a full handshake");
        }
    }
}

#[test]
fn keys_count_only_for_their_usage() {
    use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign, KeyEncipherment};
    let authority = || IsCa::Ca(BasicConstraints::Unconstrained);
    let root = issue("root", authority(), None);
    let server = node(&issue("server", IsCa::NoCa, Some(&root)), &[&root]);
    let with_usage = |name: &str, is_ca, usage, by: &Issuer| {
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        (params.is_ca, params.key_usages) = (is_ca, vec![usage]);
        CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), by).unwrap()
    };
    for (of_middle, of_user, works) in [
        (KeyCertSign, DigitalSignature, true),
        (DigitalSignature, DigitalSignature, false),
        (KeyCertSign, KeyEncipherment, false),
    ] {
        let middle = with_usage("middle", authority(), of_middle, &root);
        let user = with_usage("user", IsCa::ExplicitNoCa, of_user, &middle);
        let key = Some(Secret::new(user.key().serialize_pem()));
        let keys = Some(StoreSource::Inline { certificates: user.pem() + &middle.pem(), key });
        let client = TlsSettings { keys, ..server.clone() };
        assert_eq!(
            handshake(&server, &client, "localhost").is_ok(),
            works,
            "{of_middle:?} {of_user:?}"
        );
    }
}

#[test]
fn padded_chain_is_refused() {
    let home = tempfile::tempdir().unwrap();
    for (count, size) in [(1000, 1), (8, 2000)] {
        let node = with_chain(home.path(), 1, 1, 1);
        let file = home.path().join("keys-1.pem");
        let padding = format!(
            "-----BEGIN CERTIFICATE-----\n{}-----END CERTIFICATE-----\n",
            "AAAA\n".repeat(size)
        );
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &padding.repeat(count))
            .unwrap();
        let refusal = handshake(&node, &node, "localhost").unwrap_err();
        assert!(refusal.contains("remove the unused ones"), "{refusal}");
    }
}
