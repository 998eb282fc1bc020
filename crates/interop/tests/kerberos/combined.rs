//! A combined node and a second controller, with Kerberos over TLS on every listener, and with an authorizer.

use super::kdc::{Kdc, SERVICE, fault};
use crate::combined::{await_end, broker_process};
use crate::identities::Identities;
use quorate_base::{Uuid, utc_text};
use quorate_interop::{
    DEADLINE, KafkaVersion, Process, Signal, TestResult, ensure, free_port, quorate_binary,
    wait_for, write_programs,
};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

#[test]
fn combined_node_uses_kerberos_over_tls() -> TestResult<()> {
    let (kdc, mut files) = (Kdc::start()?, Identities::new("kerberos-combined")?);
    let dir = files.0.path().to_owned();
    write_programs(&dir, KafkaVersion::V4_3_0)?;
    let in_a_week =
        SystemTime::now().duration_since(UNIX_EPOCH).map_err(fault)?.as_secs() + 7 * 86_400;
    let in_a_week = utc_text(i64::try_from(in_a_week * 1000).map_err(fault)?);
    kdc.admin(&format!("modprinc -expire {} {SERVICE}", &in_a_week[..10]))?;
    let quorate = |line: &str| {
        let mut command = Command::new(quorate_binary()?);
        command.args(line.split(' ')).current_dir(&dir).env("JAVA_TOOL_OPTIONS", kdc.jvm_option());
        TestResult::Ok(command)
    };
    let says = |mut command: Command, expected: &str| {
        let output = command.output().map_err(fault)?;
        ensure!(
            String::from_utf8_lossy(&output.stdout).contains(expected),
            "no {expected:?}: {output:?}"
        );
        TestResult::Ok(())
    };

    let [broker, first, second] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let tls = "ssl.truststore.type=PEM\nssl.truststore.location=ca.crt\n";
    let jaas = kdc.jaas(SERVICE, "kafka");
    let common = format!(
        "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={first},{second}\n\
         listener.security.protocol.map=CONTROLLER:SASL_SSL,SASL_SSL:SASL_SSL\n{tls}ssl.keystore.type=PEM\n\
         ssl.keystore.location=controller.pem\nlistener.name.controller.gssapi.sasl.jaas.config={jaas}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:kafka;User:alice\n"
    );
    let combined = format!(
        "process.roles=broker,controller\nnode.id=1\nlisteners=SASL_SSL://{broker},CONTROLLER://{first}\n\
         inter.broker.listener.name=SASL_SSL\nlistener.name.sasl_ssl.gssapi.sasl.jaas.config={jaas}\n\
         quorate.broker.command=./kafka-server-start.sh\nlog.cleaner.dedupe.buffer.size=2097152\n"
    );
    let alone = format!("process.roles=controller\nnode.id=2\nlisteners=CONTROLLER://{second}\n");
    let voters =
        format!("10001@{first}:{},2@{second}:{}", Uuid::from_u128(10_001), Uuid::from_u128(10_002));
    let start = |name: &str, own: String| {
        std::fs::write(dir.join(name), format!("{own}log.dirs={name}-data\n{common}"))
            .map_err(fault)?;
        let format = format!(
            "storage format -t MvDxzVmcRsaTz33bUuRU6A -c {name} --initial-controllers {voters}"
        );
        says(quorate(&format)?, "Formatting")?;
        Process::spawn(
            name,
            &mut quorate(&format!("server {name}"))?,
            &dir.join(format!("{name}.log")),
        )
    };
    let (mut node, _other) = (start("combined", combined)?, start("second", alone)?);

    let alice = kdc.client_file("alice", "alice", &format!("security.protocol=SASL_SSL\n{tls}"))?;
    let status =
        || quorate(&format!("status -b {broker} --command-config {alice} --timeout-ms 3000"));
    wait_for("the broker is registered", DEADLINE, || says(status()?, "1 brokers"))?;
    let mut create = Command::new(dir.join("kafka-topics.sh"));
    create.args([
        "--bootstrap-server",
        &broker,
        "--command-config",
        &alice,
        "--create",
        "--topic",
        "orders",
    ]);
    create.current_dir(&dir).env("JAVA_TOOL_OPTIONS", kdc.jvm_option());
    says(create, "Created topic orders")?;
    let history = || quorate(&format!("history {broker} --topic orders --command-config {alice}"));
    wait_for("the change has its user", DEADLINE, || says(history()?, "User:alice"))?;
    let expires = "the Kerberos principal kafka/localhost@QUORATE.TEST, or its key, expires at";
    wait_for("the end of the principal is announced", DEADLINE, || says(status()?, expires))?;

    std::fs::remove_file(kdc.path("kafka")).map_err(fault)?;
    let may_stop = || {
        quorate(&format!(
            "quorum safe-to-stop 2 --accept-outage -b {second} --command-config {alice}"
        ))
    };
    wait_for("the lost keytab is noticed", DEADLINE, || {
        says(may_stop()?, "no: controller 2 could not start again")
    })?;

    let broker = broker_process(&node)?;
    node.kill();
    let _ = rustix::process::kill_process(broker, Signal::KILL);
    await_end(broker)?;
    files.0.succeeded();
    kdc.finish()
}
