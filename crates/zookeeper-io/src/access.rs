//! TLS and the login for ZooKeeper, from the settings that Kafka's brokers have for them.

use crate::jaas_file;
use quorate_config::connection::{OutgoingSettings, Protocol, Unusable};
use quorate_config::table::row;
use quorate_config::{Properties, Secret};
use quorate_security::files;
use quorate_security::outgoing::ClientSecurity;
use quorate_zookeeper::Identity;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The section of a JAAS file that ZooKeeper's client uses by default.
const SECTION: &str = "Client";
/// The login modules that only hold a user and a password. With them, ZooKeeper's client uses DIGEST-MD5.
const PASSWORD_MODULES: [&str; 2] = ["DigestLoginModule", "PlainLoginModule"];

/// How to connect to ZooKeeper; by default without TLS and without a login.
#[derive(Clone, Debug, Default)]
pub struct Access {
    pub(crate) security: Arc<ClientSecurity>,
    /// The user and the password.
    pub(crate) login: Option<(String, Secret)>,
    /// `zookeeper.set.acl`: only this login may change the znodes that it creates.
    pub(crate) protects_znodes: bool,
}

impl Access {
    /// Whether `zookeeper.set.acl` is set without a password or TLS. No znode can be created then.
    pub fn lacks_owner_for_znodes(&self) -> bool {
        self.protects_znodes && !self.has_identity()
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.login.is_some() || self.security.tls.is_some()
    }

    /// Whether nobody has rights at a znode with these owners that this client's own protection would take away.
    pub(crate) fn is_only_owner(&self, owners: &[&Identity]) -> bool {
        let is_user = |it: &&Identity| {
            it.scheme == "sasl" && self.login.as_ref().is_some_and(|(user, _)| *user == it.name)
        };
        let is_certificate = |it: &&Identity| it.scheme == "x509";
        match owners {
            [only] if is_certificate(only) => {
                self.security.tls.as_ref().and_then(|it| it.subject()).as_ref() == Some(&only.name)
            }
            _ => {
                owners.iter().any(is_user)
                    && owners.iter().all(|it| is_user(it) || is_certificate(it))
            }
        }
    }

    /// When the certificate for ZooKeeper or its authority expires, in seconds since 1970; `None` without one.
    pub fn certificate_ends(&self) -> Option<i64> {
        self.security.tls.as_ref()?.ends()
    }

    /// The part of [`Access::read`] that reads no file. Only another configuration repairs its errors.
    pub fn check_settings(properties: &Properties) -> Result<(), String> {
        tls_settings(properties)?;
        is_true(properties, "zookeeper.set.acl").map(drop)
    }

    /// Reads `zookeeper.ssl.*` and `zookeeper.set.acl`, the stores that they name, and the section `Client` of the JAAS file.
    /// Without `jaas_file`, that is the file which `KAFKA_OPTS` names, as for Kafka's programs.
    pub fn read(properties: &Properties, jaas_file: Option<&Path>) -> Result<Access, String> {
        let java_options = std::env::var("KAFKA_OPTS").unwrap_or_default();
        Ok(Access {
            security: Arc::new(tls(properties)?),
            login: login(jaas_file, &java_options)?,
            protects_znodes: is_true(properties, "zookeeper.set.acl")?,
        })
    }
}

fn value(properties: &Properties, name: &str) -> Option<String> {
    properties.get(name).map(|it| it.value.trim().to_owned())
}

fn is_true(properties: &Properties, name: &str) -> Result<bool, String> {
    let parsed = row(name).parse(value(properties, name).as_deref()).map(|it| it == Some(true));
    parsed.map_err(|_| format!("{}: {name}: expected true or false", properties.file()))
}

fn tls(properties: &Properties) -> Result<ClientSecurity, String> {
    let Some(settings) = tls_settings(properties)? else { return Ok(ClientSecurity::default()) };
    ClientSecurity::load(&settings)
        .map_err(|why| format!("{}: {}", properties.file(), with_zookeepers_names(&why)))
}

fn tls_settings(properties: &Properties) -> Result<Option<OutgoingSettings>, String> {
    if !is_true(properties, "zookeeper.ssl.client.enable")? {
        return Ok(None);
    }
    let file = properties.file();
    for name in ["zookeeper.ssl.crl.enable", "zookeeper.ssl.ocsp.enable"] {
        if is_true(properties, name)? {
            return Err(format!(
                "{file}: {name}=true is not supported: Quorate does not check whether a certificate was revoked. If you \
                 accept that, set it to false"
            ));
        }
    }
    let own = |key: &str| value(properties, &format!("zookeeper.{key}"));
    let get = |key: &str| match key {
        // ZooKeeper has one password for the store and its key.
        "ssl.key.password" => own("ssl.keystore.password"),
        // Without a type, ZooKeeper derives it from the file's name. The default type reads PKCS#12 too.
        "ssl.keystore.type" | "ssl.truststore.type" => own(key).or_else(|| {
            let location = own(&key.replace("type", "location"))?;
            location.to_ascii_lowercase().ends_with(".pem").then(|| "PEM".to_owned())
        }),
        _ => own(key),
    };
    let mut problems = Vec::new();
    let settings = OutgoingSettings::read(Protocol::Ssl, "", &get, &mut problems);
    if let Some(Unusable { key, why }) = problems.first() {
        return Err(format!("{file}: zookeeper.{key}: {}", with_zookeepers_names(why)));
    }
    Ok(Some(settings))
}

/// A message about TLS, with the names that its settings have for ZooKeeper.
pub(crate) fn with_zookeepers_names(message: &str) -> String {
    message.replace(" ssl.", " zookeeper.ssl.").replace("(ssl.", "(zookeeper.ssl.")
}

fn login(named: Option<&Path>, java_options: &str) -> Result<Option<(String, Secret)>, String> {
    let property = |name: &str| {
        let prefix = format!("-D{name}=");
        java_options.split_whitespace().rev().find_map(|it| it.strip_prefix(&prefix))
    };
    let is_on = property("zookeeper.sasl.client") != Some("false");
    let of_java = property("java.security.auth.login.config").filter(|_| is_on);
    let Some(path) = named.map(Path::to_owned).or(of_java.map(PathBuf::from)) else {
        return Ok(None);
    };
    let (file, name) = (path.display(), property("zookeeper.sasl.clientconfig").unwrap_or(SECTION));
    let text = files::read_to_string(&path).map(Secret::new);
    let text = text.map_err(|why| format!("cannot read the JAAS file {file}: {why}"))?;
    let wrong = |why: &str| format!("section {name} of the JAAS file {file}: {why}");
    let Some(jaas) = jaas_file::section(text.reveal(), name).map_err(|why| wrong(&why))? else {
        // The file of KAFKA_OPTS may only have logins for Kafka's listeners.
        return named
            .map_or(Ok(None), |_| Err(wrong("missing. Copy it from a broker's JAAS file")));
    };
    if !PASSWORD_MODULES.iter().any(|it| jaas.module.ends_with(it)) {
        return Err(wrong(&format!(
            "{} is not supported. Quorate logs in to ZooKeeper with a password (DigestLoginModule) or with a certificate \
             (zookeeper.ssl.keystore.location), but not with Kerberos or other Java classes",
            jaas.module
        )));
    }
    match (jaas.option("username"), jaas.option("password")) {
        (Some(user), Some(password)) => Ok(Some((user.reveal().to_owned(), password.clone()))),
        _ => Err(wrong("expected the options username and password")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_settings_are_refused_by_name() {
        for (text, expected) in [
            ("", "zookeeper.ssl.truststore.location: missing"),
            ("zookeeper.ssl.ocsp.enable=true", "zookeeper.ssl.ocsp.enable=true is not supported"),
            ("zookeeper.ssl.crl.enable=yes", "zookeeper.ssl.crl.enable: expected true or false"),
            ("zookeeper.ssl.keystore.type=BCFKS", "zookeeper.ssl.keystore.type: expected JKS"),
        ] {
            let text = format!("zookeeper.ssl.client.enable=true\n{text}");
            let why = tls(&Properties::parse(text.as_bytes(), "f").unwrap()).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn jaas_file_that_hangs_is_an_error() {
        let home = tempfile::tempdir().unwrap();
        let (file, (done, result)) = (home.path().join("jaas"), std::sync::mpsc::channel());
        assert!(std::process::Command::new("mkfifo").arg(&file).status().unwrap().success());
        std::thread::spawn(move || done.send(login(Some(&file), "")));
        let why = result.recv_timeout(std::time::Duration::from_secs(60)).unwrap().unwrap_err();
        assert!(why.contains("does not respond"), "{why}");
    }

    #[test]
    fn login_comes_from_the_file_of_javas_options() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/jaas.conf");
        let user = |named: Option<&str>, more: &str| {
            let options = format!("-Xmx1g -Djava.security.auth.login.config={file} {more}");
            login(named.map(Path::new), &options).map(|it| it.map(|(user, _)| user))
        };
        assert_eq!(user(None, ""), Ok(Some("kafka".to_owned())));
        assert_eq!(user(None, "-Dzookeeper.sasl.client=false"), Ok(None));
        let (missing, kerberos) =
            ("-Dzookeeper.sasl.clientconfig=Other", "-Dzookeeper.sasl.clientconfig=Kerberos");
        assert_eq!(user(None, missing), Ok(None));
        assert!(user(Some(file), missing).unwrap_err().contains("missing"));
        assert!(user(None, kerberos).unwrap_err().contains("Krb5LoginModule is not supported"));
    }

    #[test]
    fn only_owner_of_the_cluster_protects_new_znodes() {
        let access =
            Access { login: Some(("kafka".to_owned(), Secret::new("pw"))), ..Access::default() };
        let protects = |acl: &str| {
            let named = acl.split(',').filter_map(|it| it.split_once(':'));
            let owners = Vec::from_iter(
                named.map(|(scheme, name)| Identity { scheme: scheme.into(), name: name.into() }),
            );
            access.is_only_owner(&Vec::from_iter(&owners))
        };
        assert_eq!(["sasl:kafka", "sasl:kafka,x509:CN=b1"].map(protects), [true; 2]);
        let others = [
            "",
            "world:anyone",
            "sasl:kafka,world:anyone",
            "sasl:kafka,sasl:brokers",
            "x509:CN=b1",
        ];
        assert_eq!(others.map(protects), [false; 5]);
    }
}
