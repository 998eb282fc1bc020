//! The commands that ask a running quorum, where it is secured: by certificates, by passwords, by both.
//! One controller has a listener for each.

use crate::support::{Answer, Node, Server, quorate, quorate_with};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// An authority with the files that it wrote, and clients' settings among them.
struct Files(TempDir);

impl Files {
    fn new() -> Files {
        let files = Files(tempfile::tempdir().expect("a directory"));
        files.write_certificates("ca", &["controller", "admin"]);
        files.write_certificates("other-ca", &["stranger"]);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write_certificates(&self, authority: &str, names: &[&str]) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("an authority");
        std::fs::write(self.path(&format!("{authority}.crt")), issuer.pem()).expect("a file");
        for name in names {
            let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("a name");
            let key = KeyPair::generate().expect("a key");
            let certificate = params.signed_by(&key, &issuer).expect("a certificate");
            let text = format!("{}{}", key.serialize_pem(), certificate.pem());
            std::fs::write(self.path(&format!("{name}.pem")), text).expect("a file");
        }
    }

    /// Trust in an authority, and an own certificate.
    fn ssl(&self, authority: &str, keys: &str) -> String {
        let (trust, keys) = (self.path(&format!("{authority}.crt")), self.path(keys));
        format!(
            "ssl.truststore.type=PEM\nssl.truststore.location={}\nssl.keystore.type=PEM\n\
             ssl.keystore.location={}\n",
            trust.display(),
            keys.display()
        )
    }

    /// A client's file.
    fn client(&self, protocol: &str, more: &str) -> String {
        let path = self.path("client.properties");
        std::fs::write(&path, format!("security.protocol={protocol}\n{more}")).expect("a file");
        path.display().to_string()
    }
}

fn login(mechanism: &str, password: &str) -> String {
    format!(
        "sasl.mechanism={mechanism}\n\
         sasl.jaas.config=M required username=\"admin\" password=\"{password}\";\n"
    )
}

/// Where each listener of the server is.
struct Ports<'a>(&'a Server);

impl Ports<'_> {
    fn of(&self, listener: &str) -> String {
        let start = format!("{listener}://");
        let after = self.0.ready.split(&start).nth(1).expect("the listener is named");
        after.split([',', ' ']).next().expect("an address").to_owned()
    }
}

fn start(files: &Files) -> (Node, Server) {
    let node = Node::fixed(1);
    let scram = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
        .map(|mechanism| format!("{mechanism}=[name=admin,password=admin-secret]"));
    let node = node.formatted(&["--add-scram", &scram[0], "--add-scram", &scram[1]]);
    let listeners = ["CONTROLLER", "CERTIFIED", "LOGIN", "BOTH"];
    let at = listeners.map(|name| format!("{name}://127.0.0.1:0")).join(",");
    let mut settings = vec![
        format!("listeners={at}"),
        format!("controller.listener.names={}", listeners.join(",")),
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,CERTIFIED:SSL,LOGIN:SASL_PLAINTEXT,\
         BOTH:SASL_SSL"
            .to_owned(),
        "listener.name.certified.ssl.client.auth=required".to_owned(),
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned(),
        "sasl.jaas.config=M required user_admin=\"admin-secret\";".to_owned(),
    ];
    settings.extend(files.ssl("ca", "controller.pem").lines().map(str::to_owned));
    let server = node.start_with(&settings);
    (node, server)
}

fn status(address: &str, client: &str) -> Answer {
    quorate(&["quorum", "-b", address, "--command-config", client, "status"])
}

#[test]
fn each_protocol_and_mechanism_lets_the_commands_in() {
    let files = Files::new();
    let (_node, server) = start(&files);
    let ports = Ports(&server);
    let ssl = files.ssl("ca", "admin.pem");
    let by = |mechanism: &str| login(mechanism, "admin-secret");
    for (listener, protocol, settings) in [
        ("CERTIFIED", "SSL", ssl.clone()),
        ("LOGIN", "SASL_PLAINTEXT", by("PLAIN")),
        ("LOGIN", "SASL_PLAINTEXT", by("SCRAM-SHA-256")),
        ("BOTH", "SASL_SSL", ssl.clone() + &by("PLAIN")),
        ("BOTH", "SASL_SSL", ssl.clone() + &by("SCRAM-SHA-512")),
    ] {
        let answer = status(&ports.of(listener), &files.client(protocol, &settings));
        assert_eq!(answer.exit_code, 0, "{protocol}: {answer:?}");
        assert!(answer.out.contains("cluster-A"), "{protocol}: {answer:?}");
    }

    // One command for each way to send a request.
    let address = ports.of("BOTH");
    let client = files.client("SASL_SSL", &(ssl + &by("SCRAM-SHA-512")));
    let copy = files.path("copy").display().to_string();
    for command in [
        &["status", "-b", &address][..],
        &["backup", "-b", &address, "--to", &copy, "--once"],
        &["diff", &address, &address],
        &["history", &address],
        &["history", "--bootstrap-server", &address],
        &["diff", "-b", &address],
        &["migrate", "plan", "--to-kafka", "--accept-outage", "-b", &address],
        &["what-if", "-b", &address, "--upgrade", "4.4"],
    ] {
        let answer = quorate(&[command, &["--command-config", &client]].concat());
        assert_eq!(answer.exit_code, 0, "{command:?}: {answer:?}");
    }

    // The setting applies to a whole session, but a command's own option has priority.
    let ask = ["quorum", "-b", &address, "status"];
    let answer = quorate_with(("QUORATE_COMMAND_CONFIG", &client), &ask);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let ask = [&ask[..], &["--command-config", "/absent"]].concat();
    let answer = quorate_with(("QUORATE_COMMAND_CONFIG", &client), &ask);
    assert!(answer.err.contains("--command-config: cannot read /absent"), "{answer:?}");
    let answer = quorate_with(("QUORATE_COMMAND_CONFIG", "/absent"), &["diff", &address, &address]);
    assert!(answer.err.contains("QUORATE_COMMAND_CONFIG: cannot read /absent"), "{answer:?}");
}

#[test]
fn a_quorum_that_does_not_let_recover_in_is_not_taken_for_a_lost_one() {
    let files = Files::new();
    let (node, server) = start(&files);
    let (dir, address) = (node.dir().display().to_string(), Ports(&server).of("BOTH"));
    let recover = ["recover", &dir, "--probe", &address];
    let answer = quorate(&recover);
    answer.assert_err(3, "rejected this command");
    let settings = files.ssl("ca", "admin.pem") + &login("PLAIN", "admin-secret");
    let client = files.client("SASL_SSL", &settings);
    let answer = quorate(&[&recover[..], &["--command-config", &client]].concat());
    answer.assert_err(3, "a leader exists");
}

/// The file of the lost node has an outdated password, or `-t` has a typo.
#[test]
fn format_does_not_overlook_a_quorum_that_rejects_it() {
    let files = Files::new();
    let (_node, server) = start(&files);
    let format = |listener: &str, cluster: &str, more: &str| {
        let lost = Node::dynamic(2);
        let (file, address) = (lost.file(), Ports(&server).of(listener));
        let text = std::fs::read_to_string(&file).expect("a file");
        let text = format!("{text}controller.quorum.bootstrap.servers={address}\n{more}");
        std::fs::write(&file, text).expect("a file");
        quorate(&["storage", "format", "--standalone", "-t", cluster, "-c", &file])
    };
    let outdated = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                    sasl.mechanism.controller.protocol=PLAIN\n\
                    sasl.jaas.config=M required username=\"admin\" password=\"old\" user_admin=\"old\";";
    format("LOGIN", "cluster-A", outdated).assert_err(3, "has rejected this command");
    let answer = format("CONTROLLER", "cluster-B", "");
    assert!(answer.err.contains("not a controller of cluster cluster-B"), "{answer:?}");
}

/// A load balancer may lead from the node's own address to the quorum.
#[test]
fn rejection_at_the_own_address_shows_another_controller() {
    let files = Files::new();
    let (_node, server) = start(&files);
    let (lost, address) = (Node::dynamic(2), Ports(&server).of("LOGIN"));
    let text = std::fs::read_to_string(lost.file()).expect("a file");
    std::fs::write(lost.file(), format!("{text}advertised.listeners=CONTROLLER://{address}\n"))
        .expect("a file");
    let format = ["storage", "format", "--standalone", "-t", "cluster-A", "-c", &lost.file()];
    quorate_with(("QUORATE_BOOTSTRAP", &address), &format)
        .assert_err(3, "has rejected this command");
}

#[test]
fn a_node_s_own_file_says_how_it_reaches_controllers() {
    let files = Files::new();
    let (_node, server) = start(&files);
    let path = files.path("broker.properties");
    let text = format!(
        "process.roles=broker\nnode.id=9\nlog.dirs=/absent\ncontroller.listener.names=certified\n\
         listener.security.protocol.map=CERTIFIED:SSL\nsuper.thing=1\n{}",
        files.ssl("ca", "admin.pem")
    );
    std::fs::write(&path, text).expect("a file");
    let answer = status(&Ports(&server).of("CERTIFIED"), &path.display().to_string());
    assert_eq!(answer.exit_code, 0, "{answer:?}");
}

#[test]
fn who_is_not_let_in_is_told_at_once_what_to_set() {
    let files = Files::new();
    let (node, server) = start(&files);
    let ports = Ports(&server);
    let ssl = |authority, keys| files.ssl(authority, keys);
    for (listener, protocol, settings, expected) in [
        ("LOGIN", "SASL_PLAINTEXT", login("PLAIN", "a-guess"), "Invalid username or password"),
        ("LOGIN", "SASL_PLAINTEXT", login("SCRAM-SHA-512", "a-guess"), "invalid credentials"),
        (
            "CERTIFIED",
            "SSL",
            ssl("other-ca", "admin.pem"),
            "not signed by an authority in ssl.truststore",
        ),
        ("CERTIFIED", "SSL", ssl("ca", "stranger.pem"), "rejects this client's certificate"),
        ("CERTIFIED", "PLAINTEXT", String::new(), "set security.protocol to SSL or SASL_SSL"),
        (
            "LOGIN",
            "PLAINTEXT",
            String::new(),
            "it requires a login by PLAIN or SCRAM-SHA-256 or SCRAM",
        ),
        ("BOTH", "SSL", ssl("ca", "admin.pem"), "set security.protocol=SASL_SSL"),
        ("CONTROLLER", "SSL", ssl("ca", "admin.pem"), "set security.protocol to PLAINTEXT"),
        ("CONTROLLER", "SASL_PLAINTEXT", login("PLAIN", "a-guess"), "it has no login"),
    ] {
        let client = files.client(protocol, &settings);
        let address = ports.of(listener);
        let answer = status(&address, &client);
        assert_eq!(answer.exit_code, 1, "{protocol} at {listener}: {answer:?}");
        assert!(answer.err.contains(expected), "{protocol} at {listener}: {answer:?}");
        assert!(answer.err.contains("--command-config"), "{answer:?}");
        assert!(!answer.err.contains("a-guess"), "a password is shown: {answer:?}");
        let copy = files.path("copy").display().to_string();
        let backup = ["backup", "-b", &address, "--to", &copy, "--command-config", &client];
        let answer = quorate(&backup);
        assert_eq!(answer.exit_code, 1, "{protocol} at {listener}: {answer:?}");
        assert!(answer.err.contains(expected), "{protocol} at {listener}: {answer:?}");
        let answer = quorate(&["diff", &address, &address, "--command-config", &client]);
        assert!(answer.err.contains(expected), "{protocol} at {listener}: {answer:?}");
    }
    // The audit has them too, with the names that they claimed.
    server.signal("TERM");
    assert_eq!(server.end().0, Some(0));
    let told = quorate(&["history", "--refused", &node.dir().display().to_string()]);
    for expected in [
        "login as User:admin by PLAIN from 127.0.0.1: refused by node 1",
        "login as User:admin by SCRAM-SHA-512 from 127.0.0.1: refused by node 1",
        "login as \"User:CN=rcgen self signed cert\" by SSL from 127.0.0.1: refused by node 1",
        "login as somebody by SSL from 127.0.0.1: refused by node 1",
    ] {
        assert!(told.out.contains(expected), "{expected}: {told:?}");
    }
    assert!(!told.out.contains("a-guess"), "a password is in the audit: {told:?}");
}

#[test]
fn wrong_settings_are_told_before_anybody_is_asked() {
    let files = Files::new();
    let nobody = "127.0.0.1:1";
    let absent = ssl_at(Path::new("/absent.pem"));
    for (protocol, settings, expected) in [
        ("SSL", "ssl.trustore.location=/ca", "did you mean ssl.truststore.location?"),
        ("SSL", absent.as_str(), "/absent.pem: No such file or directory"),
        ("TLS", "", "client.properties:1: security.protocol=TLS: expected PLAINTEXT"),
    ] {
        let answer = status(nobody, &files.client(protocol, settings));
        answer.assert_err(2, expected);
    }
    let answer = status(nobody, "/absent.properties");
    answer.assert_err(2, "/absent.properties");
}

fn ssl_at(trust: &Path) -> String {
    format!("ssl.truststore.type=PEM\nssl.truststore.location={}", trust.display())
}
