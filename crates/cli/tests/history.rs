//! The audit of three controllers and `quorate history` over it, across a failover: who changed what is
//! found once, what was denied is found, what is secret is not.

use crate::support::requests::quota;
use crate::support::running::{AUTHORIZER, alone};
use crate::support::{Node, Process, Server, active_broker, decides, quorate, three, wait_for};
use bytes::Bytes;
use quorate_client::{Admin, Connection, NewTopic, Options};
use quorate_protocol::header::{decode_response, encode_request};
use quorate_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use quorate_protocol::messages::delete_topics_request::DeleteTopicState;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    AlterUserScramCredentialsRequest, DeleteTopicsRequest, EnvelopeRequest,
    IncrementalAlterConfigsRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode, Principal};
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

struct Controller {
    node: Node,
    address: String,
    server: Option<Server>,
}

fn start_three() -> Vec<Controller> {
    let settings =
        [AUTHORIZER, "super.users=User:ANONYMOUS;User:admin", "quorate.audit.min.free.bytes=0"];
    let start = |it: three::Controller| {
        let server = Some(it.start());
        Controller { node: it.node, address: it.address, server }
    };
    three::three_with(&[], &settings).into_iter().map(start).collect()
}

/// The position of the leader, once there is one that decides.
fn leader(controllers: &[Controller]) -> usize {
    let leads = |it: &Controller| it.server.is_some() && decides(&it.address);
    wait_for("one leads", || controllers.iter().position(leads))
}

/// Sends a request like a broker that forwards it for a client.
fn ask(controller: &Controller, user: &str, request: &AnyRequest) -> Result<AnyResponse, String> {
    let options = Options { client_id: "a-broker".to_owned(), ..Options::default() };
    let mut connection =
        Connection::connect(&controller.address, options).map_err(|error| error.to_string())?;
    let version = *request.api_key().versions().end();
    let principal =
        Principal { kind: "User".into(), name: user.into(), token_authenticated: false };
    let envelope = EnvelopeRequest {
        request_data: encode_request(request, version, 4711, Some("the-tool".into())).unwrap(),
        request_principal: Some(principal.encode().unwrap()),
        client_host_address: Bytes::from_static(&[10, 9, 8, 7]),
        ..Default::default()
    };
    let answer = connection.send(&AnyRequest::Envelope(envelope)).map_err(|it| it.to_string())?;
    let AnyResponse::Envelope(answer) = answer else { panic!("{answer:?}") };
    match answer.response_data {
        Some(data) => Ok(decode_response(request.api_key(), version, data).unwrap().1),
        None => Err(format!("error {}", answer.error_code)),
    }
}

fn broker_config(name: &str, value: &str) -> AnyRequest {
    let value = Some(value.into());
    let config = AlterableConfig { name: name.into(), value, ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: "".into(),
        configs: vec![config],
        ..Default::default()
    };
    let resources = vec![resource];
    AnyRequest::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
        resources,
        ..Default::default()
    })
}

fn scram(user: &str) -> AnyRequest {
    let upsertion = ScramCredentialUpsertion {
        name: user.into(),
        mechanism: 1,
        iterations: 4096,
        salt: Bytes::from_static(b"SECRET-salt"),
        salted_password: Bytes::from_static(b"SECRET-salted-password-of-32-byte"),
        ..Default::default()
    };
    let upsertions = vec![upsertion];
    AnyRequest::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
        upsertions,
        ..Default::default()
    })
}

fn delete_topic(name: &str) -> AnyRequest {
    let topics = vec![DeleteTopicState { name: Some(name.into()), ..Default::default() }];
    AnyRequest::DeleteTopics(DeleteTopicsRequest {
        topics,
        timeout_ms: 30_000,
        ..Default::default()
    })
}

fn codes(answer: Result<AnyResponse, String>) -> Vec<i16> {
    answer.expect("an answer").error_codes()
}

/// Entries of `quorate history --json ARGS`, and all that it printed.
fn history(args: &[&str]) -> (Vec<Value>, String) {
    let answer = quorate(&[&["history", "--json"], args].concat());
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let entries = answer.out.lines().map(|it| serde_json::from_str(it).expect("JSON")).collect();
    (entries, answer.out)
}

fn of_key<'a>(entries: &'a [Value], kind: &str, key: &str) -> Vec<&'a Value> {
    let has = |it: &&Value| {
        let changes = it["changes"].as_array().unwrap();
        changes.iter().any(|it| it["kind"] == kind && it["key"] == key)
    };
    entries.iter().filter(has).collect()
}

#[test]
fn each_acknowledged_change_is_found_once_across_a_failover() {
    let mut controllers = start_three();
    let first = leader(&controllers);
    let ok = |answer| assert!(codes(answer).iter().all(|code| *code == 0));
    let _broker = active_broker(&controllers[first].address);
    let mut admin = Admin::connect(&controllers[first].address).expect("a connection");
    let (name, partitions, replication_factor) = ("orders".to_owned(), Some(3), Some(1));
    let topic = NewTopic { name, partitions, replication_factor, ..NewTopic::default() };
    admin.create_topic(topic).expect("a topic");
    ok(ask(&controllers[first], "admin", &scram("bob")));
    ok(ask(&controllers[first], "admin", &broker_config("ssl.keystore.password", "SECRET-pw")));
    // Denied: a change, and a read of data that not every user may see.
    let denied = codes(ask(&controllers[first], "mallory", &delete_topic("orders")));
    assert!(denied.contains(&ErrorCode::TopicAuthorizationFailed.code()), "{denied:?}");
    let denied = codes(ask(&controllers[first], "mallory", &quota("mallory", 1e9)));
    assert!(denied.contains(&ErrorCode::ClusterAuthorizationFailed.code()), "{denied:?}");
    // A flood of denials must not hide what else happens.
    for _ in 0..100 {
        codes(ask(&controllers[first], "mallory", &scram("mallory")));
    }
    for n in 0..30 {
        ok(ask(&controllers[first], "admin", &quota(&format!("before-{n}"), f64::from(n) + 1.0)));
    }
    // Killed at once after the last acknowledgement.
    controllers[first].server.take().expect("runs").signal("KILL");
    let second = leader(&controllers);
    assert_ne!(first, second);
    for n in 0..10 {
        ok(ask(&controllers[second], "admin", &quota(&format!("after-{n}"), f64::from(n) + 1.0)));
    }
    ok(ask(&controllers[second], "admin", &quota("before-3", 333.0)));
    ok(ask(&controllers[second], "admin", &delete_topic("orders")));

    let dirs: Vec<String> =
        controllers.iter().map(|it| it.node.dir().display().to_string()).collect();
    let live = controllers[second].address.as_str();
    let sources =
        [&[live], dirs.iter().map(String::as_str).collect::<Vec<_>>().as_slice()].concat();
    let (entries, text) = history(&sources);
    for n in 0..30 {
        let found = of_key(&entries, "client quota", &format!("user=before-{n}"));
        let expected = if n == 3 { 2 } else { 1 };
        assert_eq!(found.len(), expected, "before-{n}: {found:?}");
        assert!(found.iter().all(|it| it["request"]["principal"] == "User:admin"), "{found:?}");
    }
    for n in 0..10 {
        let found = of_key(&entries, "client quota", &format!("user=after-{n}"));
        let [one] = found.as_slice() else { panic!("after-{n}: {found:?}") };
        let asked = &one["request"];
        assert_eq!(
            (&asked["principal"], &asked["clientAddress"]),
            (&"User:admin".into(), &"10.9.8.7".into())
        );
        assert_eq!(
            (&asked["clientId"], &asked["correlationId"]),
            (&"the-tool".into(), &4711.into())
        );
        assert_eq!(asked["forwardedBy"]["principal"], "User:ANONYMOUS");
    }
    // What was there before, and after.
    let twice = of_key(&entries, "client quota", "user=before-3");
    assert_eq!(twice[1]["changes"][0]["before"]["producer_byte_rate"], 4.0);
    assert_eq!(twice[1]["changes"][0]["after"]["producer_byte_rate"], 333.0);
    assert_eq!(twice[0]["request"]["node"], (first + 1) as i64);
    assert_eq!(twice[1]["request"]["node"], (second + 1) as i64);
    let topic = of_key(&entries, "topic", "orders");
    assert_eq!(topic.len(), 2, "{topic:?}");
    assert_eq!(topic[1]["request"]["api"], "DeleteTopics");
    assert_eq!(topic[1]["changes"][0]["before"]["partitions"], 3);
    assert_eq!(topic[1]["changes"][0]["after"], Value::Null);
    let elections = entries.iter().flat_map(|it| it["changes"].as_array().unwrap());
    assert!(elections.filter(|it| it["kind"] == "leader").count() >= 2);

    // Denials: each kind is logged once, and the flood as a number. Suppressed ones are logged when their window ends.
    let outcome = |it: &&Value| it["request"]["outcome"] == "denied";
    let denied: Vec<&Value> = entries.iter().filter(outcome).collect();
    let of_api = |api: &str| denied.iter().filter(|it| it["request"]["api"] == api).count();
    assert_eq!((of_api("DeleteTopics"), of_api("AlterClientQuotas")), (1, 1));
    assert_eq!(of_api("AlterUserScramCredentials"), 20);
    let deleting = denied.iter().find(|it| it["request"]["api"] == "DeleteTopics").unwrap();
    assert_eq!(deleting["request"]["principal"], "User:mallory");
    assert_eq!(deleting["request"]["parameters"]["topics"][0]["name"], "orders");

    // No secret appears anywhere.
    let mut files = text;
    for dir in &dirs {
        let path = format!("{dir}/quorate-audit.log");
        files.push_str(&std::fs::read_to_string(path).unwrap_or_default());
    }
    assert!(!files.contains("SECRET"), "a secret is told");
    assert!(files.contains("ssl.keystore.password") && files.contains("(hidden)"));
    assert!(files.contains("\"user\":\"bob\""));

    // The same from the directories alone, as text, and with a filter.
    let args = [dirs[0].as_str(), &dirs[1], &dirs[2], "--topic", "orders", "--kind", "topic"];
    let told = quorate(&[&["history"], &args[..]].concat());
    assert_eq!(told.exit_code, 0, "{told:?}");
    let lines: Vec<&str> = told.out.lines().collect();
    assert_eq!(lines.len(), 4, "{told:?}");
    assert!(lines[2].contains("DeleteTopics by User:admin at 10.9.8.7 (the-tool): accepted"));
    assert!(lines[3].starts_with("    topic orders: gone, was {"), "{told:?}");
    let (by_mallory, _) =
        history(&[&dirs[0], &dirs[1], &dirs[2], "--principal", "mallory", "--api", "deletetopics"]);
    assert_eq!(by_mallory.len(), 1);
    // Without the leader's audit log, the changes are still known.
    let (entries, _) = history(&[live, "--kind", "client quota"]);
    assert_eq!(entries.len(), 41);
    // With only an address, the users come from the controllers that run.
    let named = |entries: &[Value]| {
        entries.iter().filter(|it| it["request"]["principal"] == "User:admin").count()
    };
    assert_eq!(named(&entries), 11);
    let missing = format!("the audit log of controller {} is missing", first + 1);
    assert!(quorate(&["history", live]).err.contains(&missing));
    let back = &controllers[first];
    let _server = back.node.start_with(&[format!("listeners=CONTROLLER://{}", back.address)]);
    assert_eq!(named(&history(&[live, "--kind", "client quota"]).0), 41);
}

#[test]
fn what_happens_is_told_as_it_happens() {
    let node = Node::standalone(1);
    let server = node.start_with(&["quorate.audit.min.free.bytes=0".to_owned()]);
    let address = server.address();
    let dir = node.dir().display().to_string();
    let arguments = ["history", "--follow", "--json", "--kind", "broker", &address, &dir];
    server.await_active();
    let following = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(arguments)
        .stdout(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let mut following = Process(following);
    let _broker = active_broker(&address);
    let mut lines = BufReader::new(following.0.stdout.take().expect("a pipe")).lines();
    let mut next = || -> Value {
        serde_json::from_str(&lines.next().expect("a line").expect("text")).expect("JSON")
    };
    let registered = next();
    assert_eq!(registered["request"]["api"], "BrokerRegistration");
    assert_eq!(registered["changes"][0]["before"], Value::Null);
    let unfenced = next();
    assert_eq!(unfenced["request"]["api"], "BrokerHeartbeat", "{unfenced}");
    assert_eq!(unfenced["changes"][0]["before"]["fenced"], true);
    assert_eq!(unfenced["changes"][0]["after"]["fenced"], false);
}

#[test]
fn an_audit_that_cannot_be_written_stops_nobody() {
    let node = Node::standalone(1);
    let server = node.start_with(&["quorate.audit.dir=/nowhere".to_owned()]);
    let address = server.await_active();
    let _broker = active_broker(&address);
    // The changes are still known, but not their users.
    let (entries, _) = history(&[&address, "--kind", "broker"]);
    assert_eq!(entries.len(), 2, "{entries:?}");
    server.signal("TERM");
    let (exit_code, log) = server.end();
    assert_eq!(exit_code, Some(0), "{log}");
    assert_eq!(log.matches("cannot write the audit log").count(), 1, "{log}");
}

#[test]
fn wrong_usage_is_told() {
    let cases: [(&[&str], &str); 9] = [
        (&["x:1", "--since", "1h", "--until", "2h"], "--since is later than --until"),
        (&["x:1", "--follow", "--until", "1h"], "--follow does not end at --until"),
        (&[], "a log directory or HOST:PORT of a controller is expected"),
        (&["/nowhere"], "/nowhere is neither a directory nor HOST:PORT"),
        (&["--follow", "/tmp"], "--follow needs HOST:PORT"),
        (&["x:1", "--since", "soon"], "--since: soon is not a time"),
        (&["x:1", "--kind", "cheese"], "--kind: cheese is none of acl, broker"),
        (&["x:1", "--last", "few"], "--last: few is not a number"),
        (&["x:1", "--audit", "/nowhere"], "--audit: /nowhere is not there"),
    ];
    for (args, hint) in cases {
        let answer = quorate(&[&["history"], args].concat());
        assert_eq!(answer.exit_code, 2, "{args:?}: {answer:?}");
        assert!(answer.err.contains(hint), "{args:?}: {answer:?}");
    }
    let empty = tempfile::tempdir().unwrap();
    let answer = quorate(&["history", &empty.path().display().to_string()]);
    assert_eq!(answer.exit_code, 2, "{answer:?}");
}

/// A stopped node that has created a topic, and whose log was then cut back to before that. Returns its directory too.
fn with_lost_topic() -> (Node, String) {
    let running = alone(&["metadata.max.idle.interval.ms=0"]);
    let _broker = running.broker(11, 9092);
    let dir = running.node.dir();
    let segment = dir.join("__cluster_metadata-0/00000000000000000000.log");
    let before = std::fs::read(&segment).unwrap();
    running.create("lost", &[11]);
    let end = quorate_inspect::history::log_end(&dir).unwrap();
    wait_for("the mark is saved", || {
        let text = std::fs::read_to_string(dir.join("quorate.committed")).ok()?;
        quorate_storage::parse_committed(&text).ok().filter(|it| it.end >= end)
    });
    let (node, _) = running.stop();
    std::fs::write(segment, before).unwrap();
    (node, dir.display().to_string())
}

#[test]
fn log_without_its_end_is_no_complete_answer() {
    let (node, dir) = with_lost_topic();
    quorate(&["history", &dir]).assert_err(1, "had committed records up to");
    quorate(&["explain", "partitions", "--dir", &dir]).assert_out(0, "had committed records up to");
    quorate(&["history", &format!("{dir}/__cluster_metadata-0")]).assert_err(1, "had committed");
    let end = || quorate_inspect::history::log_end(&node.dir());
    let before = end().unwrap();
    let empty = format!("{dir}/__cluster_metadata-0/{:020}.log", before.offset);
    std::fs::write(empty, "").unwrap();
    assert_eq!(end(), Some(before), "an empty segment hides no records");
}

#[test]
fn audit_shows_changes_that_the_log_has_lost() {
    let (_node, dir) = with_lost_topic();
    let all = quorate(&["history", &dir]).out;
    assert_eq!(all.matches("NOT IN THIS LOG").count(), 1, "{all}");
    quorate(&["history", &dir, "--topic", "lost"]).assert_out(1, "NOT IN THIS LOG");
}

#[test]
fn diff_prints_no_control_characters() {
    let sides = ["a", "\u{1b}[2J\nforged"].map(|text| {
        let running = alone(&[]);
        let mut admin = Admin::connect(&running.address).unwrap();
        admin.connection().send(&broker_config(text, text)).unwrap();
        running
    });
    let diff = |at: usize| quorate(&["diff", &sides[at].address, &sides[1 - at].address]).out;
    for at in [0, 1] {
        let shown = wait_for("both have it", || Some(diff(at)).filter(|it| it.contains("forged")));
        assert!(!shown.contains('\u{1b}') && !shown.contains("\nforged"), "{shown}");
    }
}

#[test]
fn filter_names_the_changes_that_it_cannot_judge() {
    let leader = alone(&["quorate.audit.enable=false"]);
    let _broker = leader.broker(11, 1);
    leader.create("orders", &[11]);
    let (node, _) = leader.stop();
    let dir = node.dir().display().to_string();
    for [option, value] in [["--api", "CreateTopics"], ["--principal", "ANONYMOUS"]] {
        let answer = quorate(&["history", option, value, "--topic", "orders", &dir]);
        answer.assert_err(0, "1 change(s) have no known request");
        assert!(!answer.err.contains("reaches back"), "{answer:?}");
        quorate(&["history", option, value, "--topic", "other", &dir])
            .assert_err(0, "nothing matches in the audit logs that were read");
    }
}

#[test]
fn audit_logs_that_are_left_out_are_named() {
    let (leader, copies) = (alone(&[]), tempfile::tempdir().unwrap());
    quorate(&["history", &leader.address, "--audit", &copies.path().display().to_string()])
        .assert_err(0, "only the audit logs in the given paths are read");
}
