//! The files and variables that Strimzi provides in Cruise Control's pod are enough to run the balancer there.

use crate::common::Fixture;
use quorate_balancer_server::api::ApiSettings;
use quorate_balancer_server::strimzi::settings;
use quorate_config::connection::{OutgoingSettings, Protocol};
use quorate_security::outgoing::ClientSecurity;
use quorate_security::tls;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The format that Strimzi's operator writes, with one setting of the `Kafka` resource.
const PROPERTIES: &str = "\
broker.metrics.window.ms=300000
completed.user.task.retention.time.ms=86400000
default.goals=com.linkedin.kafka.cruisecontrol.analyzer.goals.RackAwareGoal
default.replication.throttle=1000000
metric.reporter.topic=strimzi.cruisecontrol.metrics
num.broker.metrics.windows=20
webserver.auth.credentials.file=/opt/cruise-control/api-auth-config/cruise-control.authFile
webserver.security.enable=true
";

const ENVIRONMENT: &[(&str, &str)] = &[
    ("CRUISE_CONTROL_JMX_EXPORTER_ENABLED", "true"),
    ("STRIMZI_KAFKA_BOOTSTRAP_SERVERS", "my-cluster-kafka-bootstrap:9091"),
    ("STRIMZI_KAFKA_GC_LOG_ENABLED", "false"),
    ("STRIMZI_CC_TLS_ENABLED", "true"),
    ("STRIMZI_CC_MTLS_ENABLED", "true"),
    ("STRIMZI_CC_API_AUTH_ENABLED", "true"),
    ("API_HEALTHCHECK_USERNAME", "healthcheck"),
    ("API_PORT", "9090"),
    ("API_HEALTHCHECK_PATH", "/kafkacruisecontrol/state"),
];

fn write(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().expect("a folder")).expect("can be made");
    fs::write(path, text).expect("can be written");
}

fn read(root: &Path, environment: &[(&str, &str)]) -> Result<BTreeMap<String, String>, String> {
    let env = |name: &str| {
        environment.iter().find(|(it, _)| *it == name).map(|(_, value)| (*value).to_owned())
    };
    settings(root, &env)
}

#[test]
fn strimzi_pod_has_all_settings() {
    let pod = tempfile::tempdir().expect("a folder");
    let key = rcgen::generate_simple_self_signed(vec!["cc".into()]).expect("a certificate");
    write(pod.path(), "opt/cruise-control/custom-config/cruisecontrol.properties", PROPERTIES);
    write(pod.path(), "etc/cruise-control/cc-certs/cruise-control.crt", &key.cert.pem());
    write(
        pod.path(),
        "etc/cruise-control/cc-certs/cruise-control.key",
        &key.signing_key.serialize_pem(),
    );
    for name in ["ca.crt", "ca-2026-01-01T00-00-00Z.crt"] {
        write(pod.path(), &format!("etc/cruise-control/cluster-ca-certs/{name}"), &key.cert.pem());
    }
    let settings = read(pod.path(), ENVIRONMENT).expect("the pod is complete");
    write(pod.path(), "opt/cruise-control/custom-config/cruisecontrol.properties", "");
    let of_variables = read(pod.path(), ENVIRONMENT).expect("the file may be empty");
    assert_eq!(of_variables["webserver.security.enable"], "true");
    write(pod.path(), "opt/cruise-control/custom-config/cruisecontrol.properties", PROPERTIES);
    assert_eq!(settings["bootstrap.servers"], "my-cluster-kafka-bootstrap:9091");
    assert_eq!(settings["default.replication.throttle"], "1000000");

    let get = |name: &str| settings.get(name).cloned();
    let mut problems = Vec::new();
    let api = ApiSettings::read(&get, &mut problems);
    assert_eq!((api.host.as_str(), api.port), ("0.0.0.0", 9090));
    assert_eq!(api.metrics, Some(("0.0.0.0".into(), 9404)));
    let accounts = Path::new("/opt/cruise-control/api-auth-config/cruise-control.authFile");
    assert_eq!(api.accounts_file.as_deref(), Some(accounts));
    tls::server(&api.tls.expect("the API is encrypted")).expect("the certificate is usable");

    let protocol = Protocol::parse(&settings["security.protocol"]).expect("a protocol");
    let kafka = OutgoingSettings::read(protocol, "sasl.mechanism", &get, &mut problems);
    assert!(problems.is_empty(), "{problems:?}");
    assert!(kafka.tls.as_ref().is_some_and(|tls| tls.keys.is_some()));
    ClientSecurity::load(&kafka).expect("the authorities are usable");
}

#[test]
fn strimzi_pod_without_tls_needs_no_certificates() {
    let pod = tempfile::tempdir().expect("a folder");
    let name = "opt/cruise-control/custom-config/cruisecontrol.properties";
    write(pod.path(), name, "webserver.security.enable=false\n");
    let environment = [("STRIMZI_KAFKA_BOOTSTRAP_SERVERS", "kafka:9091"), ("API_PORT", "9090")];
    let settings = read(pod.path(), &environment).expect("the pod is complete");
    let get = |name: &str| settings.get(name).cloned();
    let api = ApiSettings::read(&get, &mut Vec::new());
    assert!(api.tls.is_none() && api.accounts_file.is_none() && api.metrics.is_none());
    assert_eq!(settings.get("security.protocol"), None);
}

#[test]
fn missing_files_are_named() {
    let pod = tempfile::tempdir().expect("a folder");
    let error = read(pod.path(), ENVIRONMENT).expect_err("nothing is mounted");
    assert!(error.contains("etc/cruise-control/cc-certs/cruise-control.crt"), "{error}");
}

#[tokio::test]
async fn strimzi_health_check_logs_in_over_tls() {
    if Command::new("curl").arg("--version").output().is_err() {
        println!("left out: there is no curl on this machine");
        return;
    }
    let pod = tempfile::tempdir().expect("a folder");
    let path = |name: &str| pod.path().join(name);
    let key = rcgen::generate_simple_self_signed(vec!["localhost".into()]).expect("a certificate");
    write(pod.path(), "server.crt", &key.cert.pem());
    write(pod.path(), "users", "rebalance-operator: a,ADMIN\nhealthcheck: b,USER\n");
    let pem = format!("{}{}", key.signing_key.serialize_pem(), key.cert.pem());
    let get = |name: &str| match name {
        "webserver.ssl.enable" | "webserver.security.enable" => Some("true".to_owned()),
        "webserver.ssl.keystore.type" => Some("PEM".to_owned()),
        "webserver.ssl.keystore.certificate.chain" => Some(pem.clone()),
        "webserver.ssl.keystore.key" => Some(key.signing_key.serialize_pem()),
        "webserver.auth.credentials.file" => Some(path("users").display().to_string()),
        "webserver.http.port" => Some("0".to_owned()),
        _ => None,
    };
    let mut problems = Vec::new();
    let settings = ApiSettings::read(&get, &mut problems);
    assert!(problems.is_empty(), "{problems:?}");
    let fixture = Fixture::start(settings).await;
    let port = fixture.client.address.expect("started").port().to_string();
    for (password, is_healthy) in [("b", true), ("wrong", false)] {
        write(pod.path(), "password", password);
        let script = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../deploy/container/cruise_control_healthcheck.sh");
        let mut check = Command::new("sh");
        check
            .arg(script)
            .env("QUORATE_CERTIFICATE", path("server.crt"))
            .env("QUORATE_PASSWORD_FILE", path("password"))
            .envs(ENVIRONMENT.iter().copied())
            .env("API_PORT", &port);
        let output = tokio::task::spawn_blocking(move || check.output());
        let output = output.await.expect("no panic").expect("a shell");
        assert_eq!(output.status.success(), is_healthy, "{output:?}");
    }
}
