//! What an operator is told after the mistakes of a first day, and in a bad night.

use crate::support::running::{AUTHORIZER, alone, spawn, start};
use crate::support::{DEADLINE, Node, decides, http_get, quorate, wait_for};
use quorate_base::Uuid;
use quorate_client::Admin;
use quorate_testkit::{SimulatedBroker, free_port};
use serde_json::Value;
use std::net::TcpListener;

#[test]
fn status_names_what_needs_attention() {
    let it = alone(&["broker.session.timeout.ms=600000"]);
    let (_first, mut second) = (it.broker(11, free_port()), it.broker(12, free_port()));
    it.create("greetings", &[11, 12]);
    let healthy = it.status_with("Nothing needs attention");
    for fact in
        ["2 brokers, 1 partitions", "for brokers of Kafka 3.9 and newer", "observe: 0 right"]
    {
        assert!(healthy.contains(fact), "{healthy}");
    }
    it.create("single", &[12]);
    second.want_fence().unwrap();
    let uuid = Uuid::from_u128(7_000);
    assert!(SimulatedBroker::register(&it.address, "cluster-B", 13, uuid, uuid).is_err());
    let rejected = it.incident("broker_rejected");
    let status = it.status_with("Partitions with replicas that are not in sync: 1");
    assert!(status.contains("Brokers are fenced: 12") && status.contains(&rejected), "{status}");
    let explained = quorate(&["explain", "greetings-0", "-b", &it.address]);
    assert!(explained.out.contains("broker 12 was fenced"), "{explained:?}");
    let listed = quorate(&["explain", "partitions", "-b", &it.address]).out;
    assert!(
        listed.lines().any(|it| it.starts_with("single-0") && it.contains("was fenced")),
        "{listed}"
    );
    let (node, log) = it.stop();
    assert!(
        log.contains(&rejected) && log.contains("1 of them cannot tolerate another failure"),
        "{log}"
    );

    // After a restart the console still has the incident, but it needs no attention.
    let again = spawn(node, format!("127.0.0.1:{}", free_port()));
    let (_, console) = wait_for("it runs", || http_get(again.http, "/status", DEADLINE));
    assert!(console.contains("broker 13 cannot register"), "{console}");
    assert!(again.shows("broker_rejected", false).is_some());
}

#[test]
fn observer_counts_a_wrong_guess() {
    let it = alone(&["broker.session.timeout.ms=600000"]);
    let port = free_port();
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let broker = std::cell::RefCell::new(it.broker(11, port));
    listener.set_nonblocking(true).unwrap();
    let watch = wait_for("the controller connects", || {
        broker.borrow_mut().heartbeat().unwrap();
        listener.accept().ok()
    });
    // A proxy in front of the broker stops, and resets its connections.
    drop((listener, watch));
    let status = wait_for("a wrong guess is shown", || {
        let mut broker = broker.borrow_mut();
        broker.reconnect(&it.address, Default::default()).unwrap();
        let status = quorate(&["status", "-b", &it.address]).out;
        assert!(!broker.heartbeat().unwrap().is_fenced);
        status.contains("Broker 11 was alive").then_some(status)
    });
    assert!(status.contains("Do not switch it on"), "{status}");
    let (node, log) = it.stop();
    assert!(!log.contains("broker 11 is fenced"));

    let again = spawn(node, format!("127.0.0.1:{}", free_port()));
    let status = again.status_with("Broker 11 was alive");
    assert!(status.contains("Do not switch it on"), "{status}");
    let (_, metrics) = http_get(again.http, "/metrics", DEADLINE).unwrap();
    assert!(metrics.contains("quorate_fast_fencing_recommended -1"), "{metrics}");

    let (node, _) = again.stop();
    let text = std::fs::read_to_string(node.file()).unwrap();
    std::fs::write(node.file(), text + "\nquorate.fast.fencing=on").unwrap();
    spawn(node, format!("127.0.0.1:{}", free_port()))
        .status_with("- Fast fencing is on, but it took broker 11 for dead");
}

#[test]
fn off_means_no_connection_to_brokers() {
    let it = alone(&["quorate.fast.fencing=off"]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    drop(it.broker(11, listener.local_addr().unwrap().port()));
    it.status_with("fast fencing      off");
    it.log();
    listener.set_nonblocking(true).unwrap();
    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn taken_ids_are_named_with_their_addresses() {
    let leader = alone(&[]);
    let (namesake, one, other) = (leader.observer(1), leader.observer(2), leader.observer(2));
    let message = leader.incident("duplicate_node");
    assert!(message.contains(&one.address) && message.contains(&other.address), "{message}");
    leader.status_with("Two processes have the same id");
    let message = namesake.incident("duplicate_node");
    assert!(
        message.contains("node.id 1 is taken") && message.contains(&leader.address),
        "{message}"
    );
}

#[test]
fn missing_majority_is_named_until_it_returns() {
    let ports = [free_port(), free_port()];
    let voters = format!("1@127.0.0.1:{},2@127.0.0.1:{}", ports[0], ports[1]);
    let first = start(Node::voter(1, &voters), &[], ports[0], &[]);
    let message = first.incident("no_leader");
    assert!(
        message.contains(&format!("Node 2 at 127.0.0.1:{} cannot be reached", ports[1])),
        "{message}"
    );
    let status = quorate(&["status", "-b", &first.address, "--timeout-ms", "600000"]);
    assert!(status.exit_code == 1 && status.out.contains("Start the nodes [2]"), "{status:?}");
    let _second = start(Node::voter(2, &voters), &[], ports[1], &[]);
    wait_for("the incident is over", || first.shows("no_leader", false));
    let status = first.status_with("those of controllers 1, 2 agree");
    assert!(status.contains("no leader was found"), "{status}");
    for id in ["1", "2"] {
        wait_for("it leads", || {
            (quorate(&["quorum", "transfer-leader", id, "-b", &first.address]).exit_code == 0)
                .then_some(())
        });
    }
    first.status_with("leader 1 has resigned");
    let compared = quorate(&["diff", "-b", &first.address]);
    assert!(compared.exit_code == 0 && compared.out.contains("the same metadata"), "{compared:?}");
}

#[test]
fn authorizer_that_denies_controllers_is_found_early() {
    let denying = alone(&[AUTHORIZER, "super.users=User:admin"]);
    assert!(denying.incident("controllers_denied").contains("Add User:ANONYMOUS to super.users"));

    let open = alone(&[]);
    let (file, text) = (open.node.file(), std::fs::read_to_string(open.node.file()).unwrap());
    for (users, warns) in [("User:admin", true), ("User:ANONYMOUS", false)] {
        std::fs::write(&file, format!("{text}\n{AUTHORIZER}\nsuper.users={users}\n")).unwrap();
        let plan =
            quorate(&["migrate", "plan", "--to-kafka", "-b", &open.address, "--config", &file]);
        assert_eq!(plan.out.contains("Add User:ANONYMOUS to super.users"), warns, "{plan:?}");
        assert_eq!(plan.out.contains("its super.users lacks User:ANONYMOUS"), warns, "{plan:?}");
    }
}

#[test]
fn questions_need_their_permissions() {
    use quorate_ops::report::{Question, field, tagged};
    let it = alone(&[AUTHORIZER, "super.users=User:admin"]);
    let mut admin = Admin::connect(&it.address).unwrap();
    for question in [
        Question::Report,
        Question::Call { voter: 1.into() },
        Question::Hash,
        Question::AuditFiles,
        Question::AuditLines { file: 1, from: 0 },
    ] {
        let unknown_tags = tagged(&question);
        let request = quorate_protocol::messages::DescribeConfigsRequest {
            unknown_tags,
            ..Default::default()
        };
        let response = admin.connection().call(request).unwrap();
        let content: Result<Value, String> =
            serde_json::from_slice(field(&response.unknown_tags).unwrap()).unwrap();
        assert!(content.unwrap_err().starts_with("User:ANONYMOUS needs the permission"));
    }
    let status = quorate(&["status", "-b", &it.address]);
    assert!(
        status.err.contains("needs the permission Alter") && !status.err.contains("no leader"),
        "{status:?}"
    );
}

#[test]
fn second_quorum_stops_a_migration() {
    let (one, other) = (alone(&[]), alone(&[]));
    let both = format!("{},{}", one.address, other.address);
    let plan = quorate(&["migrate", "plan", "--to-kafka", "--accept-outage", "-b", &both]);
    assert!(plan.exit_code == 3 && plan.out.contains("there are 2 quorums"), "{plan:?}");
    assert!(quorate(&["status", "-b", &both]).out.contains("- there are 2 quorums"));
}

#[test]
fn deletion_before_the_snapshot_has_its_user() {
    let it =
        alone(&["metadata.log.max.snapshot.interval.ms=500", "broker.session.timeout.ms=600000"]);
    assert!(decides(&it.address));
    let _broker = it.broker(11, free_port());
    it.create("orders", &[11]);
    Admin::connect(&it.address).unwrap().delete_topic("orders").unwrap();
    let history = wait_for("a snapshot has replaced the records", || {
        Some(quorate(&["history", "--topic", "orders", "--kind", "topic", &it.address]))
            .filter(|it| !it.out.contains("gone, was"))
    });
    assert!(
        history.out.contains("DeleteTopics by User:ANONYMOUS") && history.out.contains("orders"),
        "{history:?}"
    );
    assert!(history.err.contains("the metadata log begins at"), "{history:?}");

    let backup = it.node.dir().with_file_name("backup").display().to_string();
    assert_eq!(quorate(&["backup", "-b", &it.address, "--to", &backup, "--once"]).exit_code, 0);
    let checked = quorate(&["fsck", &backup]);
    assert!(checked.out.contains("newest record: 20"), "{checked:?}");
}

#[test]
fn mistyped_setting_is_named_with_its_line() {
    let node = Node::dynamic(1);
    let text = std::fs::read_to_string(node.file())
        .unwrap()
        .replace("controller.quorum", "controler.quorum");
    std::fs::write(node.file(), text).unwrap();
    let refused = quorate(&["server", &node.file()]);
    let hint = ":5: controler.quorum.bootstrap.servers is unknown; did you mean controller.quorum.bootstrap.servers?";
    assert!(refused.exit_code == 2 && refused.err.contains(hint), "{refused:?}");
}

#[test]
fn memory_is_estimated_without_a_cluster() {
    let estimate = quorate(&["what-if", "--partitions", "200,000"]);
    assert!(estimate.out.contains("about 65 MiB. Give it 320 MiB"), "{estimate:?}");
    assert_eq!(quorate(&["what-if", "--partitions", "many"]).exit_code, 2);
}

#[test]
fn dead_address_is_named_before_the_timeout() {
    let failed = quorate(&["status", "-b", "127.0.0.1:1", "--timeout-ms", "6000"]);
    assert!(failed.err.starts_with("still looking for the leader: 127.0.0.1:1"), "{failed:?}");
    assert!(
        failed.out.contains("could not be asked") && !failed.out.contains("recover"),
        "{failed:?}"
    );
}

#[test]
fn lost_audit_needs_attention() {
    let it = alone(&["quorate.audit.dir=/nowhere", "broker.session.timeout.ms=600000"]);
    let _broker = it.broker(11, free_port());
    it.create("orders", &[11]);
    it.status_with("Controller 1 cannot write its audit log");
    let history = quorate(&["history", "--topic", "orders", "-b", &it.address]);
    assert!(history.err.contains("1 change(s) have no user"), "{history:?}");
    let history = quorate(&["history", "--topic", "unknown", "-b", &it.address]);
    assert!(history.err.contains("nothing matches; the log reaches back"), "{history:?}");
}

#[test]
fn denied_controller_names_who_denies_it() {
    let leader = alone(&[AUTHORIZER, "super.users=User:admin"]);
    let message = leader.observer(2).incident("login_refused");
    assert!(message.contains(&format!("the authorizer at {} denies", leader.address)), "{message}");
}

/// The leader knows nothing of a controller that does not fetch from it.
#[test]
fn status_asks_each_given_controller() {
    let leader = alone(&[]);
    let port = crate::support::free_ports(1)[0];
    let nobody = "controller.quorum.bootstrap.servers=127.0.0.1:1";
    let outside = leader.observer_with(2, port, &[nobody]);
    let both = format!("{},{}", leader.address, outside.address);
    let is_named = || quorate(&["status", "-b", &both]).out.contains("Controller 2 runs at");
    crate::support::wait_for("status names it", || is_named().then_some(()));
    // This one knows no ACLs yet, so it denies the question.
    let with_acls = leader.observer_with(3, free_port(), &[nobody, AUTHORIZER]);
    let both = format!("{},{}", leader.address, with_acls.address);
    let is_named =
        || quorate(&["status", "-b", &both]).out.contains("has not caught up with a leader");
    crate::support::wait_for("status names it too", || is_named().then_some(()));
}

#[test]
fn balancer_that_cannot_start_needs_attention() {
    let settings = [
        "quorate.balancer.enable=true",
        "capacity.config.file=/missing",
        "broker.session.timeout.ms=600000",
    ];
    let running = alone(&settings);
    let _broker = running.broker(11, 1);
    assert!(running.incident("balancer_fails").contains("the balancer ended"));
    running.status_with("The balancer does not run");
}

#[test]
fn balancer_follows_the_brokers_to_new_addresses() {
    let port = format!("webserver.http.port={}", free_port());
    let running =
        alone(&["quorate.balancer.enable=true", "broker.session.timeout.ms=600000", &port]);
    for id in [11, 12] {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let mut broker = running.broker(id, listener.local_addr().unwrap().port());
        // The controller connects too.
        wait_for("the balancer calls", || {
            let (mut stream, mut request) = (listener.accept().ok()?.0, [0; 256]);
            stream.set_read_timeout(Some(std::time::Duration::from_secs(2))).ok()?;
            let read = std::io::Read::read(&mut stream, &mut request).ok()?;
            String::from_utf8_lossy(&request[..read]).contains("quorate-balancer").then_some(())
        });
        assert!(broker.want_fence().unwrap().is_fenced);
    }
}
