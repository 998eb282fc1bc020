//! `quorate migrate`, `status` and `quorum safe-to-stop` as their users see them: texts and exit codes. With Kafka's controllers it is
//! tested in `interop`.

use crate::support::{Node, Server, active_broker, quorate};

fn lone() -> (Node, Server, String) {
    let node = Node::standalone(1);
    let server = node.start();
    let bootstrap = server.address();
    (node, server, bootstrap)
}

#[test]
fn a_lone_controller_is_not_spared_without_consent() {
    let (_node, _server, bootstrap) = lone();
    let ask = ["quorum", "safe-to-stop", "1", "--bootstrap", &bootstrap];
    let answer = quorate(&ask);
    assert_eq!(answer.exit_code, 3, "{answer:?}");
    assert!(answer.out.starts_with("no: node 1 is one of 1 voter(s)"), "{answer:?}");
    assert_eq!(answer.err, "");
    let answer = quorate(&[&ask[..], &["--accept-outage", "--json"]].concat());
    answer.assert_out(0, "\"safeToStop\":true");
    let answer = quorate(&["quorum", "safe-to-stop", "7", "--bootstrap", &bootstrap]);
    answer.assert_out(3, "node 7 is unknown to the quorum");
}

#[test]
fn status_names_the_program_and_waits_for_it() {
    let (_node, _server, bootstrap) = lone();
    let status = ["status", "--bootstrap", &bootstrap];
    let answer = quorate(&[&status[..], &["--wait-for", "1=quorate"]].concat());
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let line = answer.out.lines().find(|line| line.starts_with("1 ")).expect("a line of node 1");
    assert!(line.contains("Quorate") && line.contains("leader"), "{answer:?}");
    let wait = ["--wait-for", "1=kafka", "--timeout-ms", "300"];
    let answer = quorate(&[&status[..], &wait].concat());
    answer.assert_err(1, "node 1 is not run by Kafka: it is run by Quorate");
}

#[test]
fn a_plan_refuses_what_is_unsafe_and_says_what_is_done_otherwise() {
    let (node, _server, bootstrap) = lone();
    let file = node.file();
    let plan = ["migrate", "plan", "--to-kafka", "--bootstrap", &bootstrap];
    let answer = quorate(&[&plan[..], &["-c", &file]].concat());
    answer.assert_out(3, "REFUSED the quorum: 1 voter(s)");
    assert!(!answer.out.contains("Steps:"), "{answer:?}");

    let answer = quorate(&[&plan[..], &["-c", &file, "--accept-outage"]].concat());
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    assert!(answer.out.contains(&format!("kafka-server-start.sh {file}")), "{answer:?}");
    answer.assert_out(0, "safe-to-stop 1 --wait --accept-outage");
    answer.assert_out(0, "feature levels need Kafka 3.9 or");

    // Another cluster's directory, and a policy that only Kafka can enforce.
    let meta = node.dir().join("meta.properties");
    let text = std::fs::read_to_string(&meta).unwrap();
    std::fs::write(&meta, text.replace("cluster-A", "cluster-B")).unwrap();
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{text}create.topic.policy.class.name=a.B\n")).unwrap();
    let answer = quorate(&[&plan[..], &["-c", &file, "--accept-outage", "--json"]].concat());
    assert_eq!(answer.exit_code, 3, "{answer:?}");
    let said: serde_json::Value = serde_json::from_str(&answer.out).expect("JSON");
    assert_eq!(said["verdict"], "refused");
    assert!(answer.out.contains("only Kafka can load"), "{answer:?}");
    let to_quorate = quorate(&["migrate", "plan", "-b", &bootstrap, "-c", &file]);
    to_quorate.assert_out(3, "cannot run Java classes");
    std::fs::write(&file, text).unwrap();
    let answer = quorate(&[&plan[..], &["-c", &file, "--accept-outage"]].concat());
    answer.assert_out(3, "belongs to cluster cluster-B");
}

#[test]
fn wrong_usage_ends_with_2_and_says_what_is_missing() {
    let cases: [(&[&str], &str); 6] = [
        (&["migrate"], "Usage: quorate migrate"),
        (&["migrate", "plan"], "name a controller or broker with --bootstrap"),
        (&["migrate", "plna"], "a similar subcommand exists: 'plan'"),
        (&["quorum", "safe-to-stop", "x", "-b", "h:1"], "x is not a node id"),
        (&["status", "-b", "h:1", "--wait-for", "3"], "not ID=quorate"),
        (&["migrate", "plan", "-b", "h:1", "-c", "/nowhere/x"], "cannot read /nowhere/x"),
    ];
    for (args, hint) in cases {
        let answer = quorate(args);
        assert_eq!(answer.exit_code, 2, "{args:?}: {answer:?}");
        assert!(answer.err.contains(hint), "{args:?}: {answer:?}");
    }
}

#[test]
fn new_controller_may_not_have_a_brokers_id() {
    let (_node, server, bootstrap) = lone();
    active_broker(&server.await_active());
    for (id, is_refused) in [(11, true), (12, false)] {
        let new = Node::dynamic(id);
        let answer =
            quorate(&["migrate", "plan", "--to-kafka", "-b", &bootstrap, "-c", &new.file()]);
        let refusal = format!("REFUSED node {id}: a registered broker has the same id");
        assert_eq!(answer.out.contains(&refusal), is_refused, "{answer:?}");
    }
}

#[test]
fn plan_refuses_a_copy_of_the_directory() {
    let (node, _server, bootstrap) = lone();
    let (file, copy) = (node.file(), node.dir().with_extension("copy"));
    std::fs::create_dir_all(copy.join("__cluster_metadata-0")).unwrap();
    std::fs::copy(node.dir().join("meta.properties"), copy.join("meta.properties")).unwrap();
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{text}log.dirs={}\n", copy.display())).unwrap();
    let plan = ["migrate", "plan", "--to-kafka", "--accept-outage", "-b", &bootstrap, "-c", &file];
    quorate(&plan).assert_out(3, "no process has locked");
}

#[test]
fn plan_opens_the_key_stores() {
    let (node, _server, bootstrap) = lone();
    let (file, client) = (node.file(), node.file() + ".client");
    let stores = "listener.security.protocol.map=CONTROLLER:SSL\nssl.keystore.location=/missing.jks\nssl.keystore.password=secret\n\
                  ssl.truststore.location=/missing.jks\nssl.truststore.password=secret";
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + stores).unwrap();
    std::fs::write(&client, "security.protocol=PLAINTEXT").unwrap();
    let plan = ["migrate", "plan", "--accept-outage", "-b", &bootstrap, "-c", &file];
    let answer = quorate(&[&plan[..], &["--command-config", &client]].concat());
    answer.assert_out(3, "Quorate would not start");
    // Invalid settings get the same words, without any file being opened.
    answer.assert_out(3, "If only the server can read a file");
}
