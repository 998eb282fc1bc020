//! Stores that change while a node runs.

use quorate_security::kerberos::Acceptor;
use quorate_security::settings::{
    ClientAuth, Mechanism, MechanismSettings, PrincipalMapping, TlsSettings,
};
use quorate_security::stores::{StoreKind, StoreSource};
use quorate_security::{RELOAD_INTERVAL, ReloadingTlsConfig, tls};
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority() -> Authority {
    let mut params = CertificateParams::new([]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Asks for the configuration as new connections do, until the condition holds. Nothing else makes it check its files.
#[track_caller]
fn connect_until<C>(config: &ReloadingTlsConfig<C>, what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + 20 * RELOAD_INTERVAL;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out while waiting until {what}");
        std::thread::sleep(RELOAD_INTERVAL / 100);
        config.current();
    }
}

/// All key stores have the same size and modification time, as in an image.
fn write_keys(path: &Path, authority: &Authority, change: fn(&mut CertificateParams)) {
    let (key, mut params) =
        (KeyPair::generate().unwrap(), CertificateParams::new(["c1".into()]).unwrap());
    change(&mut params);
    let text = key.serialize_pem() + &params.signed_by(&key, authority).unwrap().pem();
    std::fs::write(path, format!("{text:\n<2000}")).unwrap();
    std::fs::File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
}

#[test]
fn stores_that_peers_would_refuse_do_not_replace_working_ones() {
    let (home, own, other) = (tempfile::tempdir().unwrap(), authority(), authority());
    let trust = home.path().join("trust.pem");
    std::fs::write(&trust, own.pem()).unwrap();
    let unchanged: fn(&mut CertificateParams) = |_| {};
    let renewals: [(_, _, fn(&mut CertificateParams), _); 8] = [
        ("renewed", &own, unchanged, true),
        ("expired", &own, |it| it.not_after = date_time_ymd(2001, 1, 1), false),
        ("other authority", &other, unchanged, false),
        ("other name", &own, |it| it.subject_alt_names.clear(), false),
        ("only for servers", &own, |it| it.extended_key_usages = vec![ServerAuth], false),
        ("called by another name", &other, unchanged, false),
        ("without peers", &other, unchanged, true),
        ("refused before", &other, unchanged, true),
    ];
    let nodes = renewals.map(|(name, signer, change, is_used)| {
        let keys = home.path().join(name);
        write_keys(&keys, if name == "refused before" { &other } else { &own }, unchanged);
        let store = |path: &Path| {
            Some(StoreSource::File { path: path.to_owned(), kind: StoreKind::Pem, password: None })
        };
        let settings = TlsSettings {
            keys: store(&keys),
            key_password: None,
            trust: store(&trust),
            client_auth: ClientAuth::Required,
            tls12: true,
            tls13: true,
            cipher_suites: vec![],
            verifies_names: true,
            mapping: PrincipalMapping::default(),
        };
        let config = ReloadingTlsConfig::load(settings, tls::server).unwrap();
        if name != "without peers" {
            config.expect_peers_at(if name == "called by another name" { "alias" } else { "c1" });
        }
        let new = home.path().join("new");
        write_keys(&new, signer, change);
        std::fs::rename(new, keys).unwrap();
        (name, config.held(), config, is_used)
    });
    let deadline = Instant::now() + 20 * RELOAD_INTERVAL;
    for (name, before, config, is_used) in nodes {
        while Arc::ptr_eq(&config.current(), &before) && !config.is_refused() {
            assert!(Instant::now() < deadline, "{name}: the change was not noticed");
            std::thread::sleep(RELOAD_INTERVAL / 100);
        }
        assert_eq!(
            (!Arc::ptr_eq(&config.held(), &before), !config.is_refused()),
            (is_used, is_used),
            "{name}"
        );
    }
}

/// Loads a store with a key for each subject. Its certificate is valid for so many more seconds.
fn load_several(home: &Path, all: [(&str, u64); 2]) -> ReloadingTlsConfig<rustls::ServerConfig> {
    use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
    let (mut store, now) = (KeyStore::new(), SystemTime::UNIX_EPOCH.elapsed().unwrap());
    for (alias, (subject, seconds)) in ["a", "b"].into_iter().zip(all) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(rcgen::DnType::CommonName, subject);
        params.not_after = date_time_ymd(1970, 1, 1) + now + Duration::from_secs(seconds);
        let leaf = Certificate::from_der(params.self_signed(&key).unwrap().der()).unwrap();
        let key = PrivateKey::from_der(&key.serialize_der()).unwrap();
        let chain = PrivateKeyChain::new(alias.as_bytes(), key, [leaf]);
        store.add_entry(alias, KeyStoreEntry::PrivateKeyChain(chain));
    }
    let path = home.join("keys.p12");
    std::fs::write(&path, store.writer("").write().unwrap()).unwrap();
    let get = |key: &str| (key == "ssl.keystore.location").then(|| path.display().to_string());
    ReloadingTlsConfig::load(TlsSettings::read(&get, &mut Vec::new()), tls::server).unwrap()
}

#[test]
fn renewal_in_the_same_store_is_used_at_once() {
    let (home, now) = (tempfile::tempdir().unwrap(), SystemTime::UNIX_EPOCH.elapsed().unwrap());
    let renewed = load_several(home.path(), [("c1", 10_000), ("c1", 90_000)]);
    assert!(renewed.ends() >= Some(now.as_secs().cast_signed() + 90_000));
    let other = load_several(home.path(), [("c1", 10_000), ("other", 90_000)]);
    assert_eq!(other.subject().as_deref(), Some("CN=c1"), "its principal must not change");
}

#[test]
fn expired_certificate_gives_way_to_another_in_the_same_store() {
    let home = tempfile::tempdir().unwrap();
    let config = load_several(home.path(), [("old", 4), ("new", 90_000)]);
    connect_until(&config, "it uses the new key", || config.subject().as_deref() == Some("CN=new"));
}

#[test]
fn store_is_read_again_after_a_panic() {
    let (home, own) = (tempfile::tempdir().unwrap(), authority());
    let keys = home.path().join("keys.pem");
    write_keys(&keys, &own, |_| {});
    let get = |key: &str| match key {
        "ssl.keystore.location" => Some(keys.display().to_string()),
        _ => (key == "ssl.keystore.type").then(|| "PEM".to_owned()),
    };
    let read = |it: &TlsSettings| Ok(tls::server(it).expect("a library panics"));
    let config = ReloadingTlsConfig::load(TlsSettings::read(&get, &mut Vec::new()), read).unwrap();
    std::fs::write(&keys, "damaged").unwrap();
    connect_until(&config, "it refuses the store", || config.is_refused());
    write_keys(&keys, &own, |_| {});
    connect_until(&config, "it reads the store again", || !config.is_refused());
}

#[test]
fn store_counts_as_refused_while_its_check_hangs() {
    static DISK: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let (home, own) = (tempfile::tempdir().unwrap(), authority());
    let keys = home.path().join("keys.pem");
    write_keys(&keys, &own, |_| {});
    let get = |key: &str| match key {
        "ssl.keystore.location" => Some(keys.display().to_string()),
        _ => (key == "ssl.keystore.type").then(|| "PEM".to_owned()),
    };
    let read = |it: &TlsSettings| {
        let _disk = DISK.lock();
        tls::server(it)
    };
    let config = ReloadingTlsConfig::load(TlsSettings::read(&get, &mut Vec::new()), read).unwrap();
    let (config, hang) = (Arc::new(config), DISK.lock());
    config.reload();
    let renewed = home.path().join("renewed.pem");
    write_keys(&renewed, &own, |_| {});
    std::fs::rename(renewed, &keys).unwrap();
    let reloaded = Arc::downgrade(&config);
    std::thread::spawn(move || {
        while let Some(config) = reloaded.upgrade() {
            config.reload();
            std::thread::sleep(RELOAD_INTERVAL / 100);
        }
    });
    connect_until(&config, "it reports the store", || config.is_refused());
    drop(hang);
    connect_until(&config, "it reads the store again", || !config.is_refused());
}

#[test]
fn renewals_are_checked_after_an_early_start() {
    let (home, own, other) = (tempfile::tempdir().unwrap(), authority(), authority());
    let [keys, trust, bad] = ["keys", "trust", "bad"].map(|it| home.path().join(it));
    std::fs::write(&trust, own.pem()).unwrap();
    write_keys(&bad, &other, |_| {});
    write_keys(&keys, &own, |it| {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        it.not_before = date_time_ymd(1970, 1, 1) + now + Duration::from_secs(3);
    });
    let settings = |keys: &Path| {
        let get = |key: &str| match key {
            "ssl.keystore.location" => Some(keys.display().to_string()),
            "ssl.truststore.location" => Some(trust.display().to_string()),
            _ => key.ends_with("store.type").then(|| "PEM".to_owned()),
        };
        TlsSettings::read(&get, &mut Vec::new())
    };
    let config = ReloadingTlsConfig::load(settings(&keys), tls::server).unwrap();
    config.expect_peers_at("c1");
    connect_until(&config, "it checks renewals", || !config.would_accept(&settings(&bad)));
}

#[test]
fn connections_leave_the_files_to_the_thread_that_reloads() {
    let home = tempfile::tempdir().unwrap();
    let [watched, other] =
        [(); 2].map(|()| load_several(home.path(), [("a", 9_000), ("b", 9_000)]));
    watched.reload();
    std::fs::write(home.path().join("keys.p12"), "damaged").unwrap();
    connect_until(&other, "it refuses the store", || other.is_refused());
    watched.current();
    assert!(!watched.is_refused(), "a connection has waited for the disk");
    watched.reload();
    assert!(watched.is_refused());
}

#[test]
fn krb5_conf_that_the_next_start_could_not_read_is_noticed() {
    let home = tempfile::tempdir().unwrap();
    let (conf, included) = (home.path().join("krb5.conf"), home.path().join("conf.d"));
    std::fs::create_dir(&included).unwrap();
    std::fs::write(&conf, format!("includedir {}\n", included.display())).unwrap();
    let jaas = format!(
        "M required principal=kafka/localhost@EXAMPLE.COM krb5Conf='{}' useKeyTab=true keyTab='{}/tests/fixtures/kerberos.keytab';",
        conf.display(),
        env!("CARGO_MANIFEST_DIR")
    );
    let get = |key: &str| (key == "sasl.jaas.config").then(|| jaas.clone());
    let settings = MechanismSettings::read(Mechanism::Gssapi, &get, &mut Vec::new());
    let acceptor = Acceptor::open(&settings.kerberos.unwrap()).unwrap();
    assert_eq!(acceptor.failure(), None);
    std::fs::remove_dir(&included).unwrap();
    let deadline = Instant::now() + 12 * RELOAD_INTERVAL;
    while !acceptor.failure().is_some_and(|why| why.contains("conf.d")) {
        assert!(Instant::now() < deadline, "{:?}", acceptor.failure());
        std::thread::sleep(RELOAD_INTERVAL / 50);
    }
}
