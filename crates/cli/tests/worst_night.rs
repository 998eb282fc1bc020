//! What an operator is told while nodes freeze, move, or are secured wrongly.

use crate::support::running::{AUTHORIZER, Running, alone, spawn};
use crate::support::{DEADLINE, http_get, quorate, wait_for};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use quorate_client::{Connection, Options};
use quorate_protocol::messages::{BrokerRegistrationRequest, UnregisterBrokerRequest};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::Protocol;
use quorate_testkit::free_port;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

const PLAIN: &str =
    "sasl.jaas.config=M required username=\"a\" password=\"secret\" user_a=\"secret\";";

/// The entry of a controller in `quorate status`, once it is there.
fn status_of(leader: &Running, id: i32) -> Value {
    wait_for("it is registered", || {
        // A command that waits for this timeout fails the test.
        let status =
            quorate(&["status", "--json", "--timeout-ms", "600000", "-b", &leader.address]);
        let status: Value = serde_json::from_str(&status.out).ok()?;
        status["controllers"].as_array()?.iter().find(|it| it["id"] == id).cloned()
    })
}

#[test]
fn login_of_the_variable_stays_in_its_cluster() {
    let (other, home) = (alone(&[]), tempfile::tempdir().unwrap());
    let at = other.address.as_str();
    std::fs::create_dir(home.path().join("quorate")).unwrap();
    for (name, listed) in [("prod", "127.0.0.1:1"), ("listed", at)] {
        let text = format!(
            "bootstrap.servers={listed}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{PLAIN}\n"
        );
        std::fs::write(home.path().join(format!("quorate/{name}.properties")), text).unwrap();
    }
    // This controller has no login, and the commands say so if they try one.
    let logs_in = |variable: &str, line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.env("XDG_CONFIG_HOME", home.path()).env("QUORATE_CLUSTER", variable);
        let errors = command.args(line.replace("AT", at).split(' ')).output().unwrap().stderr;
        let errors = String::from_utf8_lossy(&errors);
        let tried = errors.contains("it has no login");
        assert_ne!(
            tried,
            errors.contains("the login of QUORATE_CLUSTER is not used"),
            "{line}: {errors}"
        );
        tried
    };
    for line in [
        "status -b AT",
        "history AT",
        "diff AT AT",
        "explain partitions -b AT",
        "what-if --stop 1 -b AT",
        "verify -b AT",
        "balance plan --bootstrap-server AT",
    ] {
        assert!(!logs_in("prod", line), "{line}");
        assert!(logs_in("listed", line), "{line}");
    }
    assert!(logs_in("prod", "status --cluster prod -b AT"));

    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.env("XDG_CONFIG_HOME", home.path()).env("QUORATE_CLUSTER", "listed");
    let refused = command
        .args(["undo", "1", "--command-config"])
        .arg(home.path().join("quorate/prod.properties"));
    let refused = refused.output().unwrap();
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("Say which cluster is meant"),
        "{refused:?}"
    );
}

#[test]
fn controller_that_denies_the_others_is_not_ready() {
    let leader = alone(&[]);
    let denying = leader.observer_with(2, free_port(), &[AUTHORIZER, "super.users=User:admin"]);
    wait_for("it says why", || {
        let (code, why) = http_get(denying.http, "/readyz", DEADLINE)?;
        assert_eq!(code, 503, "a rolling restart would go on");
        why.contains("its authorizer denies User:ANONYMOUS").then_some(())
    });
    let right = leader.observer_with(3, free_port(), &[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    wait_for("it is ready", || http_get(right.http, "/readyz", DEADLINE).filter(|it| it.0 == 200));
}

#[test]
fn user_and_end_of_the_token_are_checked() {
    let files = tempfile::tempdir().unwrap();
    let file = |name: &str, text: String| {
        std::fs::write(files.path().join(name), text).unwrap();
        format!("file:{}", files.path().join(name).display())
    };
    let (point, claims) =
        (BASE64_URL_SAFE_NO_PAD.encode([1; 32]), r#"{"name":"robot","iat":0,"exp":86400}"#);
    let keys = file(
        "keys",
        format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","x":"{point}","y":"{point}"}}]}}"#),
    );
    let token = file("token", format!("e30.{}.x", BASE64_URL_SAFE_NO_PAD.encode(claims)));
    let it = alone(&[
        AUTHORIZER,
        "super.users=User:admin",
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "sasl.mechanism.controller.protocol=OAUTHBEARER",
        "sasl.oauthbearer.sub.claim.name=name",
        "sasl.oauthbearer.expected.issuer=here",
        "sasl.oauthbearer.expected.audience=kafka",
        &format!("sasl.oauthbearer.jwks.endpoint.url={keys}"),
        &format!("sasl.oauthbearer.token.endpoint.url={token}"),
    ]);
    let (denied, expired) =
        ("Add User:robot to super.users", "the token of this controller expired at 1970-01-02");
    assert!(it.incident("controllers_denied").contains(denied));
    assert!(it.incident("certificate_expires").contains(expired));

    let plan = plan_for(&it);
    assert!(plan.contains(denied) && plan.contains(expired), "{plan}");
}

/// What the migration plan says about the file of this controller.
fn plan_for(it: &Running) -> String {
    let (open, file) = (alone(&[]), it.node.file());
    quorate(&[
        "migrate",
        "plan",
        "--to-kafka",
        "--command-config",
        "/dev/null",
        "--config",
        &file,
        "-b",
        &open.address,
    ])
    .out
}

#[test]
fn end_of_a_certificate_is_checked() {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.not_after = date_time_ymd(2020, 1, 1);
    let mut store = tempfile::NamedTempFile::new().unwrap();
    write!(store, "{}{}", key.serialize_pem(), params.self_signed(&key).unwrap().pem()).unwrap();
    let stores = ["keystore", "truststore"]
        .map(|it| format!("ssl.{it}.type=PEM\nssl.{it}.location={}", store.path().display()));
    let it = alone(&["listener.security.protocol.map=CONTROLLER:SSL", &stores.join("\n")]);
    let message = it.incident("certificate_expires");
    assert!(
        message.contains("expired at 2020-01-01") && plan_for(&it).contains(&message),
        "{message}"
    );
}

#[test]
fn controller_without_a_login_gets_the_clients_explanation() {
    let leader = alone(&[
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.controller.protocol=PLAIN",
        &format!("listener.name.controller.plain.{PLAIN}"),
    ]);
    let message = leader.observer(2).incident("login_refused");
    assert!(message.contains("it requires a login by PLAIN"), "{message}");
}

#[test]
fn status_shows_differing_rules_and_refused_brokers() {
    let open = ["allow.everyone.if.no.acl.found=true", AUTHORIZER];
    let leader = alone(&[&open[..], &["quorate.topic.policy.replication.factor=3"]].concat());
    let _other = leader.observer_with(2, free_port(), &open);
    let status = leader.status_with("The controllers differ in their rules for topics");
    assert!(status.contains("1: replication.factor 3") && status.contains("2: none"), "{status}");
    assert!(!status.contains("their authorizer"), "{status}");

    let secured = alone(&[
        AUTHORIZER,
        "super.users=User:a",
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.controller.protocol=PLAIN",
        &format!("listener.name.controller.plain.{}", PLAIN.replace(';', " user_b=\"secret\";")),
    ]);
    let register = |jaas: String| {
        let get = |key: &str| {
            Some(
                if key == "sasl.mechanism" {
                    "PLAIN"
                } else {
                    jaas.strip_prefix(key)?.strip_prefix('=')?
                }
                .to_owned(),
            )
        };
        let login = OutgoingSettings::read(
            Protocol::SaslPlaintext,
            "sasl.mechanism",
            &get,
            &mut Vec::new(),
        );
        let options = Options {
            security: ClientSecurity::load(&login).unwrap().into(),
            ..Options::default()
        };
        Connection::connect(&secured.address, options)?.call(BrokerRegistrationRequest::default())
    };
    assert!(register(PLAIN.replacen("secret", "wrong", 1)).is_err());
    assert_ne!(register(PLAIN.replace("\"a\"", "\"b\"")).unwrap().error_code, 0);
    wait_for("both are shown", || {
        let status =
            quorate(&["status", "-b", &secured.address, "--command-config", &secured.node.file()])
                .out;
        (status.contains("a login by PLAIN from 127.0.0.1")
            && status.contains("User:b lacks ClusterAction"))
        .then_some(())
    });
}

#[test]
fn status_does_not_wait_for_a_frozen_controller() {
    let leader = alone(&[]);
    let frozen = leader.observer(2);
    status_of(&leader, 2);
    frozen.server.freeze();
    let problem =
        wait_for("it is frozen", || Some(status_of(&leader, 2)["problem"].as_str()?.to_owned()));
    assert!(
        problem.ends_with("within 2000 ms") || problem.ends_with("within 5000 ms"),
        "{problem}"
    );
}

/// Adds a request of this user to a closed audit file of a controller.
fn audit(node: &Running, user: &str) {
    let file = node.node.dir().join("quorate-audit-20261122T223900.000Z.log");
    let mut file = std::fs::File::options().create(true).append(true).open(file).unwrap();
    let line = format!(
        "{{\"time\":\"2026-11-22T22:38:25.123Z\",\"principal\":\"User:{user}\",\"outcome\":\"denied\"}}\n"
    );
    file.write_all(line.as_bytes()).unwrap();
}

#[test]
fn successor_at_an_address_counts_only_once() {
    let (leader, port) = (alone(&[]), free_port());
    let gone = leader.observer_with(2, port, &[]);
    status_of(&leader, 2);
    gone.stop();
    let successor = leader.observer_with(3, port, &[]);
    assert_eq!(status_of(&leader, 3)["program"], "quorate");
    assert_eq!(status_of(&leader, 2)["problem"], "a node with another id has its address now");
    audit(&successor, "once");
    let history = quorate(&["history", &leader.address]);
    assert_eq!(history.out.matches("User:once").count(), 1, "{history:?}");
}

#[test]
fn following_history_reads_a_moved_controller_once() {
    let leader = alone(&[]);
    let mut command = Command::new("timeout");
    command.args(["90", env!("CARGO_BIN_EXE_quorate"), "history", "--follow", &leader.address]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().is_some());
    // Only its own audit log has what it denies.
    let late = leader.observer(2);
    audit(&late, "before");
    assert!(lines.any(|it| it.contains("User:before")));

    // It moves to another machine, with a copy of its files.
    let (node, _) = late.stop();
    let (dir, old) = (node.dir(), node.dir().with_extension("old"));
    std::fs::rename(&dir, &old).unwrap();
    assert!(Command::new("cp").arg("-a").args([old, dir]).status().unwrap().success());
    let moved = spawn(node, format!("127.0.0.1:{}", free_port()));
    audit(&moved, "after");
    let next = lines.find(|it| it.contains("User:before") || it.contains("User:after"));
    Command::new("kill").arg(child.id().to_string()).status().unwrap();
    child.wait().unwrap();
    assert!(next.as_ref().is_some_and(|it| it.contains("User:after")), "{next:?}");
}

#[test]
fn status_counts_a_move_to_an_unregistered_broker() {
    let leader = alone(&["broker.session.timeout.ms=600000"]);
    let _brokers = [leader.broker(11, 1), leader.broker(12, 1)];
    leader.create("t", &[11]);
    leader.reassign("t", &[12]);
    let request = UnregisterBrokerRequest { broker_id: 12, ..Default::default() };
    Connection::connect(&leader.address, Options::default()).unwrap().call(request).unwrap();
    leader.status_with("Reassignments that are stuck: 1");
}
