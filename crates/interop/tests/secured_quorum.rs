//! Quorate's commands with Kafka's controllers that require TLS and a password.

use quorate_interop::{
    Controller, DEADLINE, Failure, KafkaVersion, Process, Quorum, TestResult, ensure,
    quorate_binary, wait_for,
};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::Protocol;
use quorate_testkit::store;
use std::fs;
use std::path::Path;
use std::process::Command;

const JAVA: Controller = Controller::Java(KafkaVersion::V4_3_0);
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

fn client(password: &str) -> Vec<(&'static str, String)> {
    vec![
        ("security.protocol", "SASL_SSL".to_owned()),
        ("sasl.mechanism", "PLAIN".to_owned()),
        ("sasl.jaas.config", format!("{MODULE} username=\"admin\" password=\"{password}\";")),
        ("ssl.truststore.type", "PEM".to_owned()),
        ("ssl.truststore.location", store("openssl.crt")),
    ]
}

fn outgoing(settings: &[(&str, String)]) -> TestResult<ClientSecurity> {
    let get = |key: &str| settings.iter().find(|(name, _)| *name == key).map(|(_, it)| it.clone());
    let mut problems = Vec::new();
    let read = OutgoingSettings::read(Protocol::SaslSsl, "sasl.mechanism", &get, &mut problems);
    ensure!(problems.is_empty(), "{problems:?}");
    ClientSecurity::load(&read).map_err(Failure)
}

fn java_quorum() -> TestResult<Quorum> {
    let mut builder = Quorum::builder("secured").voter(JAVA).voter(JAVA).dynamic();
    for (key, value) in [
        ("listener.security.protocol.map", "CONTROLLER:SASL_SSL"),
        ("ssl.keystore.type", "PKCS12"),
        ("ssl.keystore.location", &store("openssl.p12")),
        ("ssl.keystore.password", "store-pw"),
        ("ssl.key.password", "store-pw"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &store("openssl.crt")),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        (
            "listener.name.controller.plain.sasl.jaas.config",
            &format!(
                "{MODULE} username=\"node\" password=\"node-pw\" user_node=\"node-pw\" \
                 user_admin=\"admin-pw\";"
            ),
        ),
    ] {
        builder = builder.property(key, value);
    }
    builder.reached_by(outgoing(&client("admin-pw"))?).start()
}

#[test]
fn our_commands_read_a_secured_quorum_of_kafka() -> TestResult<()> {
    let mut quorum = java_quorum()?;
    let bootstrap = quorum.bootstrap();
    let file = |name: &str, password: &str| {
        let path = quorum.path().join(name);
        let lines: String =
            client(password).iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        fs::write(&path, lines).map_err(|e| Failure(format!("{}: {e}", path.display())))?;
        Ok::<String, Failure>(path.display().to_string())
    };
    let right = file("admin.properties", "admin-pw")?;
    let wrong = file("wrong.properties", "a-guess")?;

    let status = ["quorum", "-b", &bootstrap, "status"];
    quorum.quorate(&status)?.refused_with("set security.protocol to SSL or SASL_SSL")?;
    let with = |file| [&status[..], &["--command-config", file]].concat();
    quorum.quorate(&with(&wrong))?.refused_with("Invalid username or password")?;
    quorum.quorate(&with(&right))?.ok()?.says(&quorum.cluster_id.to_string())?;

    // The command uses the nodes' own files to connect, and also checks them.
    let mut plan = vec!["migrate", "plan", "-b", &bootstrap, "--accept-outage"];
    let files = quorum.controllers.values().map(|it| it.properties().display().to_string());
    let files: Vec<String> = files.collect();
    plan.extend(files.iter().flat_map(|file| ["--config", file]));
    quorum.quorate(&plan)?.ok()?.says(" --command-config ")?;

    follow(&quorum.path().join("copy"), &bootstrap, &right)?;
    quorum.finish()
}

/// Runs `quorate shadow` until it has copied part of the log.
fn follow(dir: &Path, bootstrap: &str, client: &str) -> TestResult<()> {
    let mut command = Command::new(quorate_binary()?);
    command.args(["shadow", "--bootstrap", bootstrap, "--command-config", client, "--dir"]);
    let log = dir.with_extension("log");
    let mut process = Process::spawn("quorate shadow", command.arg(dir), &log)?;
    let copied = dir.join("__cluster_metadata-0").join("00000000000000000000.log");
    wait_for("the log is copied", DEADLINE, || {
        ensure!(process.is_running(), "it has ended: {}", process.log_tail());
        ensure!(fs::metadata(&copied).is_ok_and(|it| it.len() > 0), "nothing came");
        Ok(())
    })?;
    process.terminate()?;
    let status = process.wait_exit(DEADLINE)?;
    let said = fs::read_to_string(&log).unwrap_or_default();
    ensure!(status.success() && said.contains("No divergence"), "{status}: {said}");
    Ok(())
}
