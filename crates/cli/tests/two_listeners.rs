//! A controller with a second listener. Its file, the image and the voter set each have their own order.

use crate::support::three::three_with;
use crate::support::{DEADLINE, Node, decides, free_ports, quorate, wait_for};
use quorate_client::{Options, Quorum};
use quorate_server::survey::observe::addresses;

const NAMES: &str = "controller.listener.names=CONTROLLER,ADMIN";
const PROTOCOLS: &str = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,ADMIN:PLAINTEXT";

/// A controller that has run for some seconds. Returns its directory too.
fn after_a_run(names: [&str; 2]) -> (Node, String) {
    let (node, ports) = (Node::standalone(1), free_ports(2));
    let address = |name| format!("127.0.0.1:{}", ports[usize::from(name == "ADMIN")]);
    let server = node.start_with(&[
        format!("listeners={}", names.map(|it| format!("{it}://{}", address(it))).join(",")),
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

#[test]
fn controller_registers_once() {
    let (_node, dir) = after_a_run(["CONTROLLER", "ADMIN"]);
    let mut registrations = 0;
    let mut count = |event: quorate_metadata::LogEvent| {
        if let quorate_metadata::LogEventKind::Metadata { records, .. } = event.kind {
            registrations +=
                records.iter().filter(|it| it.1.name().starts_with("RegisterController")).count();
        }
    };
    quorate_inspect::history::read_directory(dir.as_ref(), &mut count).unwrap();
    assert_eq!(registrations, 1);
}

#[test]
fn recovery_does_not_guess_the_listener() {
    let (node, dir) = after_a_run(["ADMIN", "CONTROLLER"]);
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
    let all = three_with(&[], &[NAMES, PROTOCOLS]);
    let second = Vec::from_iter(free_ports(3).iter().map(|it| format!("127.0.0.1:{it}")));
    let _servers = Vec::from_iter(all.iter().zip(&second).map(|(it, admin)| {
        it.start_with(&[format!("listeners=CONTROLLER://{},ADMIN://{admin}", it.address)])
    }));
    for expected in [Vec::from_iter(all.iter().map(|it| it.address.clone())), second] {
        wait_for("all are called on the given listener", || {
            let quorum = Quorum::new(expected.clone(), Options::default(), DEADLINE);
            addresses(&mut quorum.describe().ok()?).values().eq(&expected).then_some(())
        });
    }
}
