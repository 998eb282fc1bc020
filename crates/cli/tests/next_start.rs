//! `safe-to-stop --config` tries the file for a voter's next start.

use crate::support::running::{AUTHORIZER, Running, alone, start};
use crate::support::{Answer, Node, free_ports, quorate, wait_until};
use std::net::TcpListener;

const PLAIN: &str = r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="c" password="p""#;

/// The answer for the node's own file with these lines.
fn ask(it: &Running, lines: &str) -> Answer {
    let (file, client) = (it.node.file() + ".next", it.node.file() + ".client");
    let text = std::fs::read_to_string(it.node.file()).unwrap();
    std::fs::write(&file, format!("{text}\n{lines}")).unwrap();
    let login = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{PLAIN};");
    std::fs::write(
        &client,
        if text.contains(PLAIN) { &login } else { "security.protocol=PLAINTEXT" },
    )
    .unwrap();
    let line = ["quorum", "-b", &it.address, "--command-config", &client, "safe-to-stop"];
    quorate(&[&line[..], &["1", "--accept-outage", "-c", &file]].concat())
}

fn refuses(it: &Running, lines: &str, why: &str) {
    wait_until(why, || ask(it, lines), |it| it.out.contains(why)).assert_out(3, why);
}

fn accepts(it: &Running, lines: &str) {
    wait_until("the answer is yes", || ask(it, lines), |it| it.exit_code == 0);
}

const TLS: &str =
    "listener.security.protocol.map=CONTROLLER:SSL\nssl.keystore.type=PEM\nssl.truststore.type=PEM";

#[test]
fn stores_and_ports_are_opened() {
    let it = alone(&[]);
    accepts(&it, "");
    refuses(
        &it,
        &format!("{TLS}\nssl.keystore.location=/missing.pem\nssl.truststore.location=/missing.pem"),
        "/missing.pem",
    );
    refuses(&it, "listeners=CONTROLLER://192.0.2.1:9093", "cannot listen");
    refuses(&it, &format!("quorate.http.listener={}", it.address), "cannot listen on both");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    refuses(
        &it,
        &format!("listeners=CONTROLLER://{}", taken.local_addr().unwrap()),
        "cannot listen",
    );
}

#[test]
fn new_session_must_be_longer_than_a_heartbeat() {
    let it = alone(&[]);
    refuses(&it, "broker.session.timeout.ms=1800", "between two heartbeats");
    accepts(&it, "broker.session.timeout.ms=1800\nbroker.heartbeat.interval.ms=400");
}

/// No permission stops root, but a link to itself does.
#[test]
fn directory_that_cannot_be_read_is_named() {
    let it = alone(&[]);
    accepts(&it, "");
    let (own, other) = (it.node.dir(), it.node.dir().with_file_name("other"));
    std::os::unix::fs::symlink(&other, &other).unwrap();
    ask(&it, &format!("log.dirs={}", other.display())).assert_out(0, "were not tried");
    let both = format!("log.dirs={},{}", own.display(), other.display());
    refuses(&it, &both, "would not start");
}

#[test]
fn only_static_voter_needs_the_second_one_and_the_right_certificate() {
    let ports = free_ports(2);
    let one = format!("1@127.0.0.1:{}", ports[0]);
    let both = format!("{one},2@127.0.0.1:{}", ports[1]);
    let first = start(Node::voter(1, &one), &[], ports[0], &[]);
    first.await_ready();
    let next = format!("controller.quorum.voters={both}");
    refuses(&first, &next, "cannot call voter 2");
    let second = start(Node::voter(2, &both), &[], ports[1], &[]);
    second.await_ready();
    accepts(&first, &next);

    let (keys, trust) = (first.node.file() + ".keys", first.node.file() + ".trust");
    let stores =
        format!("{next}\n{TLS}\nssl.keystore.location={keys}\nssl.truststore.location={trust}");
    for (host, last_year) in [("elsewhere", 2090), ("127.0.0.1", 2001)] {
        let mut params = rcgen::CertificateParams::new([host.to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        std::fs::write(&keys, key.serialize_pem() + &certificate).unwrap();
        std::fs::write(&trust, certificate).unwrap();
        refuses(&first, &stores, "cannot call it at 127.0.0.1");
    }
}

#[test]
fn second_listener_is_called_before_it_becomes_the_first() {
    let [leader, follower, unused] = free_ports(3)[..] else { panic!("three ports") };
    let start = |id, port, format, more: &str| {
        let (node, address, ports) =
            (Node::dynamic(id), format!("127.0.0.1:{port}"), free_ports(2));
        let (text, new, http) = (std::fs::read_to_string(node.file()).unwrap(), ports[0], ports[1]);
        let listeners = format!("listeners=CONTROLLER://{address},NEW://127.0.0.1:{new}");
        let text = format!(
            "{text}{listeners}\ncontroller.listener.names=CONTROLLER,NEW\nquorate.http.listener=127.0.0.1:{http}\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,NEW:PLAINTEXT\n\
             controller.quorum.bootstrap.servers=127.0.0.1:{leader}\n{more}"
        );
        std::fs::write(node.file(), text).unwrap();
        let node = node.formatted(&[format]);
        let it = Running { server: node.spawn(&[listeners]), node, address, http };
        it.await_ready();
        it
    };
    let first = start(1, leader, "--standalone", "");
    let wrong = format!("advertised.listeners=NEW://127.0.0.1:{unused}");
    let second = start(2, follower, "--no-initial-controllers", &wrong);
    quorate(&["quorum", "-b", &first.address, "-c", &second.node.file(), "add-controller"])
        .assert_out(0, "");
    accepts(&first, "");
    refuses(&first, "controller.listener.names=NEW,CONTROLLER", "cannot call voter 2");
    let only_new = format!("controller.listener.names=NEW\nlisteners=NEW://127.0.0.1:{leader}");
    refuses(&first, &only_new, "voter 2 still calls the listener CONTROLLER");
}

#[test]
fn connection_limits_must_let_the_voters_in() {
    let first = alone(&[]);
    let second = first.observer(2);
    second.await_ready();
    quorate(&["quorum", "-b", &first.address, "-c", &second.node.file(), "add-controller"])
        .assert_out(0, "");
    let limits =
        |all, own| format!("max.connections.per.ip={all}\nmax.connections.per.ip.overrides={own}");
    accepts(&first, &limits(0, "127.0.0.1:100"));
    accepts(&first, &limits(100, "192.0.2.1:0"));
    refuses(&first, &limits(100, "127.0.0.1:1"), "1 connection(s) from voter 2");
    refuses(&first, &limits(0, "192.0.2.1:100"), "0 connection(s) from voter 2");
}

#[test]
fn zookeeper_is_called_only_during_a_migration() {
    let connect = format!("zookeeper.connect=127.0.0.1:{}", free_ports(1)[0]);
    let settings = [
        "zookeeper.metadata.migration.enable=true",
        "inter.broker.listener.name=PLAINTEXT",
        &connect,
    ];
    let lines = settings.join("\n");
    accepts(&alone(&[]), &lines);
    let it = alone(&settings);
    refuses(&it, &lines, "cannot read ZooKeeper");
    refuses(&it, "zookeeper.set.acl=true", "needs a login");
    refuses(
        &it,
        &format!("{lines}\nzookeeper.ssl.client.enable=true"),
        "zookeeper.ssl.truststore.location",
    );
}

#[test]
fn listener_must_accept_the_login_of_the_voters() {
    let jaas = |password| format!(r#"listener.name.controller.plain.{PLAIN} user_c="{password}";"#);
    let settings = [
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.controller.protocol=PLAIN\nsuper.users=User:c",
        AUTHORIZER,
        &jaas("p"),
    ];
    let ports = free_ports(2);
    let voters = format!("1@127.0.0.1:{},2@127.0.0.1:{}", ports[0], ports[1]);
    let [first, _second] = [(1, ports[0]), (2, ports[1])]
        .map(|(id, port)| start(Node::voter(id, &voters), &[], port, &settings));
    accepts(&first, "");
    accepts(&first, "super.users=User:other\nallow.everyone.if.no.acl.found=true");
    refuses(&first, &jaas("typo"), "cannot log in there");
    refuses(&first, "super.users=User:other", "who is not in super.users");
    refuses(&first, "quorate.controller.principals=User:other", "expected User:c in the list");
}

#[test]
fn authorizer_is_not_dropped_by_mistake() {
    refuses(
        &alone(&[AUTHORIZER, "super.users=User:ANONYMOUS"]),
        "authorizer.class.name=",
        "every user could",
    );
}

#[test]
fn settings_of_the_balancer_are_read() {
    let (it, enable) = (alone(&[]), "quorate.balancer.enable=true");
    accepts(&it, enable);
    assert!(!ask(&it, enable).out.contains("balancer"));
    ask(&it, &format!("{enable}\ncapacity.config.file=/missing.json"))
        .assert_out(0, "/missing.json");
}

#[test]
fn balancer_needs_its_key_store_and_address() {
    let (it, enable) = (alone(&[]), "quorate.balancer.enable=true");
    accepts(&it, enable);
    let store = "webserver.ssl.enable=true\nwebserver.ssl.keystore.password=a\nwebserver.ssl.keystore.location=/missing";
    ask(&it, &format!("{enable}\n{store}")).assert_out(0, "webserver.ssl: /missing");
    ask(&it, &format!("{enable}\nwebserver.http.address=192.0.2.1")).assert_out(0, "192.0.2.1");
}

#[test]
fn directory_that_hangs_is_named() {
    let it = alone(&[]);
    let other = it.node.dir().with_file_name("hangs");
    std::fs::create_dir(&other).unwrap();
    let fifo = std::process::Command::new("mkfifo").arg(other.join("meta.properties")).status();
    assert!(fifo.unwrap().success());
    let dirs = format!("log.dirs={},{}", it.node.dir().display(), other.display());
    let (file, hangs) = (it.node.file() + ".hangs", format!("{} hangs", other.display()));
    let text = std::fs::read_to_string(it.node.file()).unwrap();
    std::fs::write(&file, format!("{text}\n{dirs}")).unwrap();
    // Each waits for ten seconds.
    std::thread::scope(|scope| {
        for line in [
            vec!["migrate", "plan", "-b", &it.address, "-c", &file],
            vec!["quorum", "replace-controller", "-b", &it.address, "-c", &file],
            vec!["storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", &file],
            vec!["storage", "info", "-c", &file],
            vec!["fsck", other.to_str().unwrap()],
            vec!["recover", other.to_str().unwrap()],
        ] {
            let hangs = &hangs;
            scope.spawn(move || quorate(&line).assert_err(1, hangs));
        }
        ask(&it, &dirs).assert_out(3, &hangs);
    });
}
