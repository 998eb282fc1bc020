//! Certificates that change under a running controller, whose user is the subject of its certificate.

use crate::support::running::{AUTHORIZER, Running, alone, start};
use crate::support::{DEADLINE, Node, free_ports, http_get, quorate, wait_for};
use quorate_client::{Connection, Options};
use quorate_config::security::SecurityConfig;
use quorate_protocol::messages::CreateAclsRequest;
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_security::outgoing::ClientSecurity;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use std::path::PathBuf;
use tempfile::TempDir;

struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
}

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("trust.pem"), issuer.pem()).unwrap();
        Authority { issuer, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Replaces a key store. Its certificate expires on the first day of that year.
    fn write(&self, file: &str, user: &str, year: i32) {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, user);
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let text = key.serialize_pem() + &params.signed_by(&key, &self.issuer).unwrap().pem();
        std::fs::write(self.path("new"), text).unwrap();
        std::fs::rename(self.path("new"), self.path(file)).unwrap();
    }

    fn stores(&self, keys: &str) -> String {
        format!(
            "ssl.truststore.type=PEM\nssl.truststore.location={}\nssl.keystore.type=PEM\nssl.keystore.location={}\n",
            self.path("trust.pem").display(),
            self.path(keys).display()
        )
    }

    fn start_controller(&self) -> Running {
        self.start_with("super.users=User:CN=controller;User:CN=successor;User:CN=admin")
    }

    fn start_with(&self, permissions: &str) -> Running {
        self.write("controller.pem", "controller", 2090);
        self.write("admin.pem", "admin", 2090);
        let client = format!("security.protocol=SSL\n{}", self.stores("admin.pem"));
        std::fs::write(self.path("client"), client).unwrap();
        alone(&[
            "listener.security.protocol.map=CONTROLLER:SSL\nssl.client.auth=required",
            permissions,
            AUTHORIZER,
            &self.stores("controller.pem"),
        ])
    }

    fn await_status(&self, it: &Running, complains: bool) {
        let client = self.path("client").display().to_string();
        wait_for("status changes", || {
            let out = quorate(&["status", "-b", &it.address, "--command-config", &client]).out;
            let is_named = out.contains("a key or trust store cannot be used");
            (out.contains("leader") && is_named == complains).then_some(())
        });
    }
}

/// When the first certificate in use expires.
fn ends(it: &Running) -> Option<i64> {
    let (_, metrics) = http_get(it.http, "/metrics", DEADLINE)?;
    let name = "quorate_certificate_expiry_timestamp_seconds ";
    let value: f64 = metrics.lines().find_map(|it| it.strip_prefix(name))?.parse().ok()?;
    format!("{value:.0}").parse().ok()
}

#[test]
fn certificate_of_a_denied_user_is_not_used() {
    let authority = Authority::new();
    let it = authority.start_controller();
    authority.write("controller.pem", "guest", 2091);
    authority.await_status(&it, true);
    assert_eq!(ends(&it), Some(date_time_ymd(2090, 1, 1).unix_timestamp()));
    authority.write("controller.pem", "successor", 2092);
    authority.await_status(&it, false);
    let renewed = date_time_ymd(2092, 1, 1).unix_timestamp();
    wait_for("it is used", || ends(&it).filter(|it| *it == renewed));
    let log = it.log();
    assert!(log.contains("User:CN=guest is not in super.users"), "{log}");
}

#[test]
fn subject_without_a_rule_is_not_used() {
    let authority = Authority::new();
    authority.write("controller.pem", "controller", 2090);
    let it = alone(&[
        "listener.security.protocol.map=CONTROLLER:SSL\nssl.client.auth=required",
        "ssl.principal.mapping.rules=RULE:^CN=controller$/controller/",
        &authority.stores("controller.pem"),
    ]);
    authority.write("controller.pem", "renamed", 2091);
    wait_for("it is refused", || {
        let (_, metrics) = http_get(it.http, "/metrics", DEADLINE)?;
        metrics.contains("\nquorate_tls_stores_invalid 1").then_some(())
    });
    let log = it.log();
    assert!(log.contains("has no rule for it"), "{log}");
}

#[test]
fn second_listener_refuses_what_the_first_refuses() {
    let (authority, other, ports) = (Authority::new(), Authority::new(), free_ports(3));
    authority.write("controller.pem", "controller", 2090);
    other.write("controller.pem", "controller", 2091);
    let [first, second, http] = [0, 1, 2].map(|it| format!("127.0.0.1:{}", ports[it]));
    let node = Node::voter(1, &format!("1@{first}")).formatted(&[]);
    let settings = format!(
        "listeners=CONTROLLER://{first},SECOND://{second}\ncontroller.listener.names=CONTROLLER,SECOND\n\
         listener.security.protocol.map=CONTROLLER:SSL,SECOND:SSL\nquorate.http.listener={http}\n{}",
        authority.stores("controller.pem")
    );
    let server = node.spawn(&Vec::from_iter(settings.lines().map(str::to_owned)));
    let it = Running { server, node, address: first, http: ports[2] };
    it.await_ready();
    std::fs::rename(other.path("controller.pem"), authority.path("controller.pem")).unwrap();
    // Both listeners, and the calls to other controllers.
    wait_for("all three refuse it", || {
        let (_, metrics) = http_get(it.http, "/metrics", DEADLINE)?;
        metrics.contains("\nquorate_tls_stores_invalid 3").then_some(())
    });
}

/// A new password is such a change too.
#[test]
fn store_that_needs_new_settings_does_not_prevent_a_restart() {
    let authority = Authority::new();
    let it = authority.start_controller();
    std::fs::rename(authority.path("controller.pem"), authority.path("moved.pem")).unwrap();
    authority.await_status(&it, true);
    let settings = std::fs::read_to_string(it.node.file()).unwrap();
    std::fs::write(it.node.file(), settings.replace("controller.pem", "moved.pem")).unwrap();
    authority.await_status(&it, false);
}

#[test]
fn acl_cannot_deny_the_certificate_of_the_leader() {
    let authority = Authority::new();
    let it = authority.start_with("super.users=User:CN=admin\nallow.everyone.if.no.acl.found=true");
    let file = quorate_storage::read_properties(it.node.file().as_ref()).unwrap();
    let security =
        ClientSecurity::load(&SecurityConfig::outgoing_of(&file).unwrap()).unwrap().into();
    let mut connection =
        Connection::connect(&it.address, Options { security, ..Options::default() }).unwrap();
    // The first ACL of the cluster denies all other users.
    let creation = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:CN=broker".into(),
        host: "*".into(),
        operation: 2,
        permission_type: 3,
        ..Default::default()
    };
    let response = connection
        .send(&CreateAclsRequest { creations: vec![creation], ..Default::default() }.into());
    assert!(
        format!("{response:?}").contains("call each other as User:CN=controller"),
        "{response:?}"
    );
}

#[test]
fn deleted_store_of_a_migration_prevents_a_restart() {
    let authority = Authority::new();
    let store = authority.path("trust.pem");
    let it = alone(&[
        "zookeeper.metadata.migration.enable=true\nzookeeper.connect=127.0.0.1:1",
        "inter.broker.listener.name=PLAINTEXT\nzookeeper.ssl.client.enable=true",
        &format!("zookeeper.ssl.truststore.location={}", store.display()),
    ]);
    let ask = || quorate(&["quorum", "-b", &it.address, "safe-to-stop", "1", "--accept-outage"]);
    wait_for("the answer is yes", || (ask().exit_code == 0).then_some(()));
    std::fs::remove_file(store).unwrap();
    wait_for("the answer is no", || Some(ask()).filter(|it| it.exit_code == 3))
        .assert_out(3, "trust.pem");
}

#[test]
fn new_settings_for_zookeepers_store_allow_a_restart() {
    let (old, new) = (Authority::new(), Authority::new());
    let it = alone(&[&migration_with(&old, "")]);
    let await_code = |code| {
        let ask =
            || quorate(&["quorum", "-b", &it.address, "safe-to-stop", "1", "--accept-outage"]);
        wait_for("the answer changes", || (ask().exit_code == code).then_some(()));
    };
    std::fs::remove_file(old.path("trust.pem")).unwrap();
    await_code(3);
    let text = std::fs::read_to_string(it.node.file()).unwrap();
    std::fs::write(it.node.file(), text + &migration_with(&new, "")).unwrap();
    await_code(0);
}

fn migration_with(authority: &Authority, setting: &str) -> String {
    format!(
        "zookeeper.metadata.migration.enable=true\nzookeeper.connect=127.0.0.1:1\ninter.broker.listener.name=PLAINTEXT\n\
         zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.location={}\n{setting}",
        authority.path("trust.pem").display()
    )
}

#[test]
fn expired_certificate_for_zookeeper_is_reported_and_prevents_a_restart() {
    let authority = Authority::new();
    authority.write("zookeeper.pem", "controller", 2090);
    let keys =
        format!("zookeeper.ssl.keystore.location={}", authority.path("zookeeper.pem").display());
    let it = alone(&[&migration_with(&authority, &keys)]);
    let ask = || quorate(&["quorum", "-b", &it.address, "safe-to-stop", "1", "--accept-outage"]);
    it.status_with("the first one expires at 2090-01-01");
    assert_eq!(ask().exit_code, 0);
    authority.write("zookeeper.pem", "controller", 2020);
    assert!(it.incident("certificate_expires").contains("expired at 2020-01-01"));
    wait_for("the answer is no", || Some(ask()).filter(|it| it.exit_code == 3))
        .assert_out(3, "the certificate for ZooKeeper, or its authority, expired at 2020-01-01");
}

#[test]
fn missing_store_for_zookeeper_is_no_wrong_configuration() {
    let authority = Authority::new();
    for (setting, code) in
        [("zookeeper.ssl.keystore.location=/absent.pem", 1), ("zookeeper.ssl.crl.enable=yes", 2)]
    {
        let settings = migration_with(&authority, setting);
        let it = start(Node::dynamic(1), &["--standalone"], free_ports(1)[0], &[&settings]);
        let (exit_code, log) = it.server.end();
        assert_eq!(exit_code, Some(code), "{log}");
    }
}
