//! The scripts of the container image, run for real with the built binary, in a folder laid out as the image is. Only
//! Kubernetes is played: `curl` answers with the Secrets that Strimzi would have made.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The file that Strimzi writes for a separate controller, except for addresses, folders and the password of the test's
/// key.
const SERVER_CONFIG: &str = r#"# Node ID
node.id=3

# KRaft configuration
process.roles=controller
controller.listener.names=CONTROLPLANE-9090
controller.quorum.voters=3@127.0.0.1:9090

# Control Plane listener
listener.name.controlplane-9090.ssl.keystore.certificate.chain=${strimzisecrets:kafka/my-cluster-controller-3:my-cluster-controller-3.crt}
listener.name.controlplane-9090.ssl.keystore.key=${strimzisecrets:kafka/my-cluster-controller-3:my-cluster-controller-3.key}
listener.name.controlplane-9090.ssl.keystore.type=PEM
listener.name.controlplane-9090.ssl.truststore.certificates=${strimzisecrets:kafka/my-cluster-cluster-ca-cert:*.crt}
listener.name.controlplane-9090.ssl.truststore.type=PEM
listener.name.controlplane-9090.ssl.client.auth=required
listener.name.controlplane-9090.ssl.key.password=${strimzienv:KEY_PASSWORD}

listeners=CONTROLPLANE-9090://127.0.0.1:0
listener.security.protocol.map=CONTROLPLANE-9090:SSL
ssl.endpoint.identification.algorithm=HTTPS

authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=my-cluster-kafka,O=io.strimzi;User:CN=cluster-operator,O=io.strimzi

config.providers=strimzienv,strimzisecrets
config.providers.strimzienv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.strimzisecrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider

min.insync.replicas=1
"#;

/// Prints the requested Secret, with the content that the test put into `secrets`.
const CURL: &str = r#"#!/bin/sh
for last; do :; done
case $last in https://kubernetes:443/api/v1/namespaces/kafka/secrets/my-cluster-*) ;; *) exit 22 ;; esac
cat "$SECRETS/${last##*/}"
"#;

struct Pod {
    home: TempDir,
}

impl Pod {
    fn new() -> Pod {
        let pod = Pod { home: tempfile::tempdir().expect("a temporary folder") };
        let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/container");
        for folder in ["bin", "custom-config", "fake", "secrets", "tmp"] {
            fs::create_dir(pod.path(folder)).expect("can be made");
        }
        for script in [
            "kafka_run.sh",
            "kafka_liveness.sh",
            "kafka_readiness.sh",
            "bin/kafka-storage.sh",
            "bin/kafka-server-start.sh",
        ] {
            pod.program(script, &fs::read_to_string(shipped.join(script)).expect(script));
        }
        pod.program("fake/curl", CURL);
        let data = pod.path("data");
        let config = format!("{SERVER_CONFIG}log.dirs={0}\nmetadata.log.dir={0}\n", data.display());
        pod.write("custom-config/server.config", &config);
        // It begins with a dash, as one in 64 does.
        pod.write("custom-config/cluster.id", "-kU3OEVBNTcwNTJENDM2Qg");
        pod.write("custom-config/metadata.version", "4.3-IV0");
        pod.write("token", "a token");
        let pem =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../security/tests/fixtures/encrypted.pem");
        let pem = fs::read_to_string(pem).expect("a key and its certificate");
        let secret = |names: &[&str]| {
            use base64::Engine;
            let text = base64::prelude::BASE64_STANDARD.encode(&pem);
            let data = names.iter().map(|name| ((*name).to_owned(), text.clone().into()));
            serde_json::json!({ "data": serde_json::Map::from_iter(data) }).to_string()
        };
        let node = ["my-cluster-controller-3.crt", "my-cluster-controller-3.key"];
        pod.write("secrets/my-cluster-controller-3", &secret(&node));
        pod.write("secrets/my-cluster-cluster-ca-cert", &secret(&["ca.crt", "ca-2026.crt"]));
        pod
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("can be written");
    }

    fn program(&self, name: &str, text: &str) {
        self.write(name, text);
        let mode = fs::Permissions::from_mode(0o755);
        fs::set_permissions(self.path(name), mode).expect("can be set");
    }

    /// One of the scripts, with the image's environment.
    fn run(&self, script: &str) -> Command {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new("sh");
        command
            .arg(self.path(script))
            .current_dir(self.home.path())
            .env("PATH", format!("{}:{path}", self.path("fake").display()))
            .env("KAFKA_HOME", self.home.path())
            .env("QUORATE", env!("CARGO_BIN_EXE_quorate"))
            .env("QUORATE_ACCOUNT", self.home.path())
            .env("QUORATE_HTTP", "127.0.0.1:0")
            .env("TMPDIR", self.path("tmp"))
            .env("SECRETS", self.path("secrets"))
            .env("KEY_PASSWORD", "key-pw")
            .env("KUBERNETES_SERVICE_HOST", "kubernetes")
            .env("KUBERNETES_SERVICE_PORT", "443");
        command
    }

    /// Runs the controller until it is ready. Returns its port.
    fn start(&self) -> (Child, u16) {
        let mut child = self
            .run("kafka_run.sh")
            .stdout(Stdio::piped())
            .stderr(fs::File::create(self.path("log")).expect("can be made"))
            .spawn()
            .expect("a shell");
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        let ready = lines.map_while(Result::ok).find(|line| line.starts_with("quorate ready"));
        let log = || fs::read_to_string(self.path("log")).unwrap_or_default();
        let ready = ready.unwrap_or_else(|| panic!("it did not become ready:\n{}", log()));
        let port = ready.split("CONTROLPLANE-9090://127.0.0.1:").nth(1).expect("a listener");
        let port = port.split(|it: char| !it.is_ascii_digit()).next().expect("a port");
        (child, port.parse().expect("a port"))
    }

    fn is_alive(&self, script: &str, port: u16) -> bool {
        let mut probe = self.run(script);
        probe.env("QUORATE_CONTROLLER_PORT", port.to_string()).status().expect("a shell").success()
    }
}

#[test]
fn the_scripts_of_the_image_run_a_controller_as_strimzi_has_it_run() {
    if Command::new("jq").arg("--version").output().is_err() {
        println!("left out: there is no jq on this machine");
        return;
    }
    let pod = Pod::new();
    for start in ["the first start", "the second start"] {
        let (mut child, port) = pod.start();
        assert!(pod.is_alive("kafka_liveness.sh", port), "{start}");
        assert!(pod.is_alive("kafka_readiness.sh", port), "{start}");
        // The shell became the controller: it gets the signal, and exits cleanly.
        let pid = child.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &pid]).status().expect("kill").success());
        let deadline = Instant::now() + Duration::from_secs(60);
        let status = loop {
            if let Some(status) = child.try_wait().expect("a child") {
                break status;
            }
            assert!(Instant::now() < deadline, "{start}: it does not end");
            std::thread::park_timeout(Duration::from_millis(20));
        };
        assert_eq!(status.code(), Some(0), "{start}");
        assert!(!pod.is_alive("kafka_liveness.sh", port), "{start}");
        assert!(pod.path("data/__cluster_metadata-0/quorum-state").exists(), "{start}");
    }
    let resolved = fs::metadata(pod.path("tmp/quorate.properties")).expect("it is there");
    assert_eq!(resolved.permissions().mode() & 0o777, 0o600, "it holds the private key");
}

#[test]
fn a_placeholder_that_cannot_be_resolved_stops_the_start() {
    let pod = Pod::new();
    for bad in [
        "a=${strimzienv:ABSENT}",
        "a=${strimzifile:/etc/x:key}",
        "a=${strimzisecrets:kafka/other:k}",
    ] {
        pod.write("custom-config/server.config", bad);
        let output = pod.run("kafka_run.sh").output().expect("a shell");
        assert!(!output.status.success(), "{bad}");
        assert!(!pod.path("data").exists(), "{bad}: nothing is formatted");
    }
}
