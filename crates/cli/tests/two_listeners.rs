//! A controller with a second listener. Its file, the image and the voter set each have their own order.

use crate::support::three::{Controller, three_with};
use crate::support::{DEADLINE, Node, Server, decides, free_ports, quorate, wait_for};
use quorate_client::{CONTROLLERS, Options, Quorum};
use quorate_inspect::history::{log_end, read_directory};
use quorate_server::survey::observe::addresses;

const NAMES: &str = "controller.listener.names=CONTROLLER,ADMIN";
const PROTOCOLS: &str = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,ADMIN:PLAINTEXT";

/// A controller that has run for some seconds. Returns its directory too.
fn after_a_run() -> (Node, String) {
    let (node, ports) = (Node::standalone(1), free_ports(2));
    let address = |name| format!("127.0.0.1:{}", ports[usize::from(name == "ADMIN")]);
    let server = node.start_with(&[
        format!(
            "listeners={}",
            ["ADMIN", "CONTROLLER"].map(|it| format!("{it}://{}", address(it))).join(",")
        ),
        NAMES.to_owned(),
        PROTOCOLS.to_owned(),
    ]);
    wait_for("it leads", || decides(&address("CONTROLLER")).then_some(()));
    let quorum = Quorum::new(vec![address("CONTROLLER")], Options::default(), DEADLINE);
    let first = quorum.describe().unwrap().quorum.high_watermark;
    let later = wait_for("it writes more records", || {
        quorum.describe().ok().filter(|it| it.quorum.high_watermark > first + 6)
    });
    assert_eq!(later.nodes[0].listeners[0].name.as_str(), "CONTROLLER", "tools take the first one");
    server.signal("TERM");
    assert_eq!(server.end().0, Some(0));
    let dir = node.dir().display().to_string();
    (node, dir)
}

/// A running static quorum, with the addresses of its second listeners.
fn three() -> (Vec<Controller>, Vec<String>, Vec<Server>) {
    let all = three_with(&[], &[NAMES, PROTOCOLS]);
    let second = Vec::from_iter(free_ports(3).iter().map(|it| format!("127.0.0.1:{it}")));
    let servers = Vec::from_iter(all.iter().zip(&second).map(|(it, admin)| {
        it.start_with(&[format!("listeners=CONTROLLER://{},ADMIN://{admin}", it.address)])
    }));
    (all, second, servers)
}

#[test]
fn controllers_do_not_keep_registering() {
    let (all, second, _servers) = three();
    let quorum = Quorum::new(second, Options::default(), DEADLINE);
    let first = wait_for("all have registered", || {
        let mut described = quorum.describe().ok()?;
        let registered = described.leader.describe_cluster(CONTROLLERS).ok()?.brokers;
        (registered.len() == 3).then_some(described.quorum.high_watermark)
    });
    let dir = all[0].node.dir();
    wait_for("more records follow", || log_end(&dir).filter(|it| it.offset > first + 14));
    let mut registrations = 0;
    let mut count = |event: quorate_metadata::LogEvent| {
        if let quorate_metadata::LogEventKind::Metadata { records, .. } = event.kind {
            registrations +=
                records.iter().filter(|it| it.1.name().starts_with("RegisterController")).count();
        }
    };
    read_directory(&dir, &mut count).unwrap();
    // A request whose response is late may be repeated.
    assert!((3..=8).contains(&registrations), "{registrations}");
}

#[test]
fn recovery_does_not_guess_the_listener() {
    let (node, dir) = after_a_run();
    for other in [format!("--config={}", node.file()), "--set-endpoint=2=CONTROLLER://a:1".into()] {
        quorate(&["recover", &dir, "--no-probe", &other, "--set-endpoint=1=ADMIN://new:9093"])
            .assert_err(2, "would call CONTROLLER");
    }
    let recover = |to| quorate(&["recover", &dir, "--no-probe", "--set-endpoint", to]);
    recover("1=new:9093").assert_err(2, "--set-endpoint 1=NAME://new:9093");
    recover("1=CONTROLLER://new:9093").assert_out(0, "CONTROLLER://new:9093");
}

#[test]
fn tools_stay_on_their_listener_in_a_static_quorum() {
    let (all, second, _servers) = three();
    for expected in [Vec::from_iter(all.iter().map(|it| it.address.clone())), second] {
        wait_for("all are called on the given listener", || {
            let quorum = Quorum::new(expected.clone(), Options::default(), DEADLINE);
            addresses(&mut quorum.describe().ok()?).values().eq(&expected).then_some(())
        });
    }
}
