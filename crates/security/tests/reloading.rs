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
use std::time::{Instant, SystemTime};

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority() -> Authority {
    let mut params = CertificateParams::new([]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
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
