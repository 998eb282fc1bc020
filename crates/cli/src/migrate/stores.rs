//! Finds the stores and cipher suites that Quorate accepts, and Kafka does not. Source: Kafka 4.3 on Java 17 and 25, with RSA keys.

use quorate_config::ServerConfig;
use quorate_config::connection::TlsSettings;
use quorate_security::stores::{Side, StoreKind, StoreSource, load_keys};
use quorate_security::tls::own_keys;

/// The reason and the remedy for each such listener. A file that this machine cannot read is not checked.
pub fn unreadable_for_kafka(config: &ServerConfig) -> Vec<String> {
    let listeners = config.security.listeners.iter();
    let found = listeners.filter_map(|(name, it)| Some((name, obstacle(it.tls.as_ref()?)?)));
    let text =
        |(name, why)| format!("Kafka would not start with the stores of listener {name}: {why}");
    found.map(text).collect()
}

fn obstacle(tls: &TlsSettings) -> Option<&'static str> {
    if matches!(tls.trust, Some(StoreSource::File { kind: StoreKind::Pem, password: Some(_), .. }))
    {
        return Some("it allows no ssl.truststore.password for PEM. Remove that setting");
    }
    if tls.cipher_suites.iter().any(|it| !it.starts_with("TLS_") && !it.starts_with("SSL_")) {
        return Some(
            "ssl.cipher.suites has a name that Java does not know. Its names begin with TLS_",
        );
    }
    let source = tls.keys.as_ref()?;
    match source {
        StoreSource::File { kind: StoreKind::Pem, password: Some(_), .. } => {
            return Some("it allows no ssl.keystore.password for PEM. Remove that setting");
        }
        StoreSource::File { kind: StoreKind::Pem, .. } | StoreSource::Inline { .. } => {}
        StoreSource::File { password: None, .. } => {
            return Some("it needs ssl.keystore.password. Give the store a password");
        }
        StoreSource::File { password: Some(password), .. } => {
            // Quorate opens the key of a PKCS12 store with the store's password.
            let is_stale =
                tls.key_password.as_ref().is_some_and(|it| it.reveal() != password.reveal())
                    && load_keys(source, None, Side::Server, &[]).is_ok();
            return is_stale
                .then_some("ssl.key.password does not open the key. Remove that setting");
        }
    }
    let pem = pem_text(source)?;
    if pem.contains("BEGIN RSA PRIVATE KEY") || pem.contains("BEGIN EC PRIVATE KEY") {
        return Some(
            "it reads only PKCS#8 keys. Convert the key with openssl pkcs8 -topk8 -nocrypt",
        );
    }
    (pem.contains("BEGIN PRIVATE KEY") && tls.key_password.is_some())
        .then_some("with ssl.key.password, it expects an encrypted key. Remove that setting")
}

/// A warning for each setting that works only with some releases of Java.
pub fn doubtful_for_kafka(config: &ServerConfig) -> Vec<String> {
    let listeners = config.security.listeners.iter();
    let secured = listeners.filter_map(|(name, it)| Some((name, it.tls.as_ref()?)));
    let texts = secured.map(|(name, tls)| (name, doubts(tls)));
    texts
        .flat_map(|(name, all)| all.into_iter().map(move |it| format!("listener {name}: {it}")))
        .collect()
}

fn doubts(tls: &TlsSettings) -> Vec<String> {
    let mut found = Vec::new();
    let known = quorate_security::tls::cipher_suites();
    for suite in tls.cipher_suites.iter().filter(|it| !known.contains(it)) {
        found.push(format!(
            "Quorate ignores {suite} in ssl.cipher.suites. If Java does not know that name, Kafka accepts no connection"
        ));
    }
    // Quorate itself reads no other scheme than PBES2.
    let pem = tls.keys.as_ref().and_then(pem_text).unwrap_or_default();
    if pem.contains("BEGIN ENCRYPTED PRIVATE KEY") {
        found.push(
            "Kafka can decrypt this kind of key (PBES2) on Java 25, but does not start on Java 17. A PKCS12 store works with both".to_owned(),
        );
    }
    if own_keys(tls, Side::Server).is_ok_and(|it| it.is_some_and(|it| it.is_one_of_several)) {
        found.push(
            "the key store has several keys. Kafka takes any of them, even an expired one, unless ssl.keymanager.algorithm is PKIX. \
             Delete those that it must not use".to_owned(),
        );
    }
    found
}

fn pem_text(source: &StoreSource) -> Option<String> {
    match source {
        StoreSource::File { kind: StoreKind::Pem, path, .. } => {
            Some(String::from_utf8_lossy(&quorate_security::files::read(path).ok()?).into_owned())
        }
        StoreSource::File { .. } => None,
        StoreSource::Inline { key, .. } => Some(key.as_ref()?.reveal().to_owned()),
    }
}

#[cfg(test)]
#[test]
fn keys_that_only_quorate_reads_are_named() {
    let of = |label: &str, more: (&str, &str)| {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("-----BEGIN {label}-----")).expect("written");
        let path = file.path().display().to_string();
        let settings = [
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &path),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &path),
            more,
        ];
        let get = |key: &str| settings.iter().find(|it| it.0 == key).map(|it| it.1.to_owned());
        obstacle(&TlsSettings::read(&get, &mut Vec::new()))
    };
    assert_eq!(of("PRIVATE KEY", ("", "")), None);
    assert!(of("RSA PRIVATE KEY", ("", "")).is_some_and(|it| it.contains("PKCS#8")));
    for password in ["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"] {
        assert!(of("PRIVATE KEY", (password, "x")).is_some_and(|it| it.contains(password)));
    }
}

#[cfg(test)]
#[test]
fn passwords_and_suites_that_only_quorate_accepts_are_named() {
    let of = |more: &[(&str, &str)]| {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../security/tests/fixtures/keys.p12");
        let settings = [&[("ssl.keystore.location", path)], more].concat();
        let get = |key: &str| settings.iter().find(|it| it.0 == key).map(|it| it.1.to_owned());
        obstacle(&TlsSettings::read(&get, &mut Vec::new())).unwrap_or_default()
    };
    let password = ("ssl.keystore.password", "store-pw");
    assert_eq!(of(&[password, ("ssl.key.password", "store-pw")]), "");
    assert!(of(&[]).contains(password.0));
    for wrong in [("ssl.key.password", "old"), ("ssl.cipher.suites", "ECDHE-RSA-AES256-GCM-SHA384")]
    {
        assert!(of(&[password, wrong]).contains(wrong.0));
    }
}

#[cfg(test)]
#[test]
fn what_depends_on_java_is_only_a_warning() {
    let settings = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.certificate.chain", "-----BEGIN CERTIFICATE-----"),
        ("ssl.keystore.key", "-----BEGIN ENCRYPTED PRIVATE KEY-----"),
        ("ssl.key.password", "secret"),
        ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384,TLS_AES_128_CCM_SHA256"),
    ];
    let get = |key: &str| settings.iter().find(|it| it.0 == key).map(|it| it.1.to_owned());
    let tls = TlsSettings::read(&get, &mut Vec::new());
    assert_eq!(obstacle(&tls), None);
    let [suite, key] = &doubts(&tls)[..] else { panic!("{:?}", doubts(&tls)) };
    assert!(suite.contains("TLS_AES_128_CCM_SHA256") && key.contains("Java 17"), "{suite} {key}");
}

#[cfg(test)]
#[test]
fn store_with_several_keys_is_named() {
    let of = |name: &str| {
        let path = format!("{}/../security/tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
        let settings = [("ssl.keystore.location", &*path), ("ssl.keystore.password", "store-pw")];
        let get = |key: &str| settings.iter().find(|it| it.0 == key).map(|it| it.1.to_owned());
        doubts(&TlsSettings::read(&get, &mut Vec::new())).concat()
    };
    assert_eq!(of("keys.p12"), "");
    assert!(of("two-keys.p12").contains("several keys"));
}
