//! Kerberos with a real KDC: among controllers, and with Kafka's clients, brokers and controllers.

mod combined;
mod kdc;
mod tickets;

use kdc::{Kdc, SERVICE, fault};
use quorate_interop::{
    Controller, DEADLINE, KafkaVersion, Quorum, QuorumBuilder, Signal, TestResult, ensure,
    run_guide, wait_for,
};
use quorate_security::kerberos::{GssapiClient, TicketSource};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::SystemTime;
use tickets::{refused, ticket};

const OURS: Controller = Controller::Quorate;
const JAAS: &str = "listener.name.controller.gssapi.sasl.jaas.config";

/// Controllers that require a login. GSSAPI is the default mechanism everywhere.
fn secured(kdc: &Kdc, voters: &[Controller]) -> TestResult<QuorumBuilder> {
    let builder = Quorum::builder("kerberos")
        .jvm_option(&kdc.jvm_option())
        .property("listener.security.protocol.map", "CONTROLLER:SASL_PLAINTEXT")
        .property(JAAS, &kdc.jaas(SERVICE, "kafka"))
        .property(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .property("super.users", "User:kafka;User:alice")
        .reached_by(kdc.alice()?);
    Ok(voters.iter().fold(builder, |builder, voter| builder.voter(*voter)))
}

fn elects_another_leader(quorum: &mut Quorum) -> TestResult<i32> {
    let (leader, _) = quorum.await_leader()?;
    quorum.controller(leader).kill();
    quorum.await_leader_where("another one leads", |id, _| id != leader)?;
    Ok(leader)
}

#[test]
fn quorum_outlives_its_first_tickets() -> TestResult<()> {
    let mut kdc = Kdc::start()?;
    kdc.admin(&format!("modprinc -maxlife 5s {SERVICE}"))?;
    let mut quorum = secured(&kdc, &[OURS; 3])?.start()?;
    quorum.await_caught_up(&[3001, 3002, 3003])?;
    // Without a KDC, this ticket expires, and so do those of the controllers.
    let source = TicketSource::open(&kdc.settings("alice", "alice")).map_err(fault)?;
    let first = wait_for("a ticket", DEADLINE, || source.wait("localhost").map_err(fault))?;
    kdc.process.signal(Signal::STOP)?;
    wait_for("it expires", DEADLINE, || refused(source.current("localhost"), "expired: no KDC"))?;
    ensure!(source.failure("localhost").is_some(), "no failure is known");
    kdc.process.signal(Signal::CONT)?;
    let next = wait_for("it is renewed", DEADLINE, || source.current("localhost").map_err(fault))?;
    ensure!(next.ends > first.ends, "the ticket is the old one");
    elects_another_leader(&mut quorum)?;
    quorum.finish()?;
    kdc.finish()
}

#[test]
fn hanging_kdc_stops_neither_logins_nor_elections() -> TestResult<()> {
    let mut kdc = Kdc::start()?;
    let mut quorum = secured(&kdc, &[OURS; 3])?.start()?;
    quorum.await_caught_up(&[3001, 3002, 3003])?;
    let file = quorum.controller(3001).properties().display().to_string();
    let ask = ["quorum", "-b", &quorum.bootstrap(), "safe-to-stop", "3001", "-c", &file];
    wait_for("the next start accepts its own ticket", DEADLINE, || quorum.quorate(&ask)?.ok())?;
    let ticket = ticket(&kdc.settings("alice", "alice"))?;
    kdc.process.signal(Signal::STOP)?;
    let killed = elects_another_leader(&mut quorum)?;

    // A controller starts without a ticket of its own, accepts logins, and says what is wrong.
    let node = quorum.controller(killed);
    node.start()?;
    wait_for("a login", DEADLINE, || {
        let (client, token) = GssapiClient::begin(&ticket, SystemTime::now()).map_err(fault)?;
        log_in_without_headers(&node.address(), client, token).map_err(fault)
    })?;
    wait_for("the KDC is named", DEADLINE, || {
        let log = std::fs::read_to_string(node.log()).map_err(fault)?;
        ensure!(log.contains(&format!("responds over TCP ({}", kdc.address)), "{log}");
        ensure!(log.contains("cannot renew its ticket"), "{log}");
        Ok(())
    })?;
    kdc.process.signal(Signal::CONT)?;
    quorum.await_caught_up(&[killed])?;
    quorum.finish()?;
    kdc.finish()
}

/// Logs in after a SaslHandshake of version 0, and sends a request.
fn log_in_without_headers(
    address: &str,
    mut client: GssapiClient,
    mut token: Vec<u8>,
) -> std::io::Result<()> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let send = |it: &[u8]| (&stream).write_all(&[&(it.len() as u32).to_be_bytes(), it].concat());
    let call = |frame: &[u8]| {
        send(frame)?;
        let mut length = [0; 4];
        (&stream).read_exact(&mut length)?;
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        (&stream).read_exact(&mut response).map(|()| response)
    };
    call(b"\0\x11\0\0\0\0\0\x01\0\0\0\x06GSSAPI")?;
    for _ in 0..2 {
        token = client.answer(&call(&token)?).expect("a proof").expect("a token");
    }
    send(&token)?;
    let versions = call(b"\0\x12\0\0\0\0\0\x02\0\0")?;
    assert!(versions.starts_with(&[0, 0, 0, 2, 0, 0]), "not the response: {versions:?}");
    Ok(())
}

#[test]
fn clients_of_three_releases_log_in() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let rules = "RULE:[2:$1](Alice)/L,RULE:[2:$1](kafka),RULE:[1:$1]";
    let builder = secured(&kdc, &[OURS])?.property("sasl.kerberos.principal.to.local.rules", rules);
    let mut quorum = builder.start()?;
    let bootstrap = format!("bootstrap.controllers={}\n", quorum.bootstrap());
    let mut logins = vec![(kdc.client_file("alice", "alice", &bootstrap)?, "leader 3001")];
    for (principal, keytab, outcome) in [
        ("Alice/laptop", "mapped", "leader 3001"),
        ("bob/laptop", "unmapped", "gives bob/laptop@QUORATE.TEST no name"),
    ] {
        kdc.add(principal, keytab)?;
        logins.push((kdc.client_file(principal, keytab, &bootstrap)?, outcome));
    }
    for version in [KafkaVersion::V3_9_1, KafkaVersion::V4_3_0, KafkaVersion::V4_4_0] {
        let mut java = version.java(128, "OFF")?;
        java.arg(kdc.jvm_option()).arg(concat!(env!("CARGO_MANIFEST_DIR"), "/java/Logins.java"));
        let output = java.args(logins.iter().map(|(file, _)| file)).output().map_err(fault)?;
        let [said, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        let right = said.lines().zip(&logins).filter(|(line, login)| line.contains(login.1));
        ensure!(right.count() == logins.len(), "{version}:\n{said}\n{errors}");
    }
    quorum.finish()?;
    kdc.finish()
}

/// Two voters commit only if each has logged in at the other.
#[test]
fn mixed_quorum_works_and_can_migrate() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let voters = [Controller::Java(KafkaVersion::V4_3_0), OURS];
    let mut quorum = secured(&kdc, &voters)?.dynamic().start()?;
    let (kafka, alice) =
        (quorum.controller(3001).address(), kdc.client_file("alice", "alice", "")?);
    let status = ["quorum", "-b", &kafka, "status", "--command-config", &alice];
    let cluster = quorum.cluster_id.to_string();
    wait_for("our client logs in", DEADLINE, || quorum.quorate(&status)?.ok()?.says(&cluster))?;
    let file = quorum.controller(3001).properties().display().to_string();
    let plan = ["migrate", "plan", "-b", &kafka, "--accept-outage", "--config", &file];
    wait_for("nothing blocks the plan", DEADLINE, || quorum.quorate(&plan)?.ok())?;
    quorum.finish()?;
    kdc.finish()
}

/// Sessions are short, so that brokers and controllers also log in again on their connections.
#[test]
fn every_login_by_brokers_with_kerberos() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let protocols = "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT";
    let quorum = secured(&kdc, &[OURS; 3])?
        .release_version(KafkaVersion::V3_9_1.release_version())
        .property("connections.max.reauth.ms", "2000")
        .broker(KafkaVersion::V3_9_1)
        .broker(KafkaVersion::V4_4_0)
        .broker_property("listener.security.protocol.map", protocols)
        .broker_property(JAAS, &kdc.jaas(SERVICE, "kafka"));
    quorum.start()?.finish()?;
    kdc.finish()
}

#[test]
fn commands_of_the_guide_work() -> TestResult<()> {
    let pages = ["docs/guide/secure-kerberos.md"];
    let printed = run_guide("guide-kerberos", &pages, KafkaVersion::V4_3_0)?;
    let expected = "the ticket needs key version 3 of kafka/localhost@EXAMPLE.COM";
    ensure!(printed.contains(expected), "{expected:?} was not printed:\n{printed}");
    Ok(())
}
