//! A controller that is formatted and started by hand.

use crate::support::running::start;
use crate::support::{Node, free_ports, quorate, wait_for};

/// The value of `--initial-controllers` with one voter for each port. Their ids begin at 1.
fn first_voters(ports: &[u16]) -> String {
    let voter = |(id, port)| format!("{id}@127.0.0.1:{port}:MvDxzVmcRsaTz33bUuRU{id}A");
    Vec::from_iter((1..).zip(ports).map(voter)).join(",")
}

#[test]
fn server_under_nohup_outlives_its_terminal() {
    let node = Node::standalone(1);
    let server = node.start_through(&["nohup"]);
    // A server that stops can still respond for a moment, so this asks the kernel too.
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let caught = status.lines().find_map(|it| it.strip_prefix("SigCgt:")).unwrap().trim();
    assert_eq!(u64::from_str_radix(caught, 16).unwrap() & 0b11, 0b10, "SIGINT, but not SIGHUP");
    server.signal("HUP");
    server.await_active();
    server.signal("TERM");
    let (exit_code, log) = server.end();
    assert_eq!(exit_code, Some(0), "{log}");
}

/// systemd starts a service again only after a failure.
#[test]
fn sighup_alone_is_no_success() {
    let node = Node::standalone(1);
    // The tests themselves may run under nohup.
    let server = node.start_through(&["env", "--default-signal=HUP"]);
    server.signal("HUP");
    let (exit_code, log) = server.end();
    assert!(exit_code == Some(129) && log.contains("stopped"), "{exit_code:?} {log}");
}

#[test]
fn list_of_one_voter_is_refused_like_standalone() {
    let ports = free_ports(2);
    let address = format!("127.0.0.1:{}", ports[0]);
    let other = Node::voter(3, &format!("3@{address},2@127.0.0.1:{}", ports[1])).formatted(&[]);
    let _without_leader = other.spawn(&[format!("listeners=CONTROLLER://{address}")]);
    wait_for("it listens", || std::net::TcpStream::connect(&address).ok());
    let node = Node::dynamic(1);
    let (file, text) = (node.file(), std::fs::read_to_string(node.file()).unwrap());
    std::fs::write(&file, format!("{text}\ncontroller.quorum.bootstrap.servers={address}"))
        .unwrap();
    let alone = "1@127.0.0.1:9093:MvDxzVmcRsaTz33bUuRU6A";
    quorate(&["storage", "format", "-t", "cluster-A", "-c", &file, "-I", alone])
        .assert_err(3, "would begin a second quorum");
}

#[test]
fn first_voters_are_refused_after_the_voters_have_changed() {
    let ports = free_ports(4);
    let list = |count| first_voters(&ports[..count]);
    let survivor = start(Node::dynamic(4), &["-I", &list(4)], ports[3], &[]);
    wait_for("it listens", || std::net::TcpStream::connect(&survivor.address).ok());
    let node = Node::dynamic(1);
    let (file, text) = (node.file(), std::fs::read_to_string(node.file()).unwrap());
    let text = text.replace(":9093", &format!(":{}", ports[0]));
    std::fs::write(
        &file,
        format!("{text}\ncontroller.quorum.bootstrap.servers={}", survivor.address),
    )
    .unwrap();
    let format =
        |count| quorate(&["storage", "format", "-t", "cluster-A", "-c", &file, "-I", &list(count)]);
    format(3).assert_err(3, "has the voters {1, 2, 3, 4}");
    format(4).assert_out(0, "");
}

#[test]
fn first_voter_is_refused_by_a_quorum_with_more_voters() {
    let ports = free_ports(3);
    let list = |count| first_voters(&ports[..count]);
    let all = [1, 2, 3]
        .map(|id| start(Node::dynamic(id), &["-I", &list(3)], ports[id as usize - 1], &[]));
    all.iter().for_each(|it| it.await_ready());
    let node = Node::dynamic(1);
    let (file, text) = (node.file(), std::fs::read_to_string(node.file()).unwrap());
    std::fs::write(&file, text.replace(":9093", &format!(":{}", ports[0]))).unwrap();
    let format =
        |count| quorate(&["storage", "format", "-t", "cluster-A", "-c", &file, "-I", &list(count)]);
    format(2).assert_err(3, "has a quorum already");
    format(3).assert_out(0, "");
}

#[test]
fn each_controller_names_a_metadata_version_that_is_too_old() {
    let all = crate::support::three::three_with(&["--release-version", "3.6"], &[]);
    let _servers = Vec::from_iter(all.iter().map(|it| it.start()));
    for it in &all {
        wait_for("the command names the reason", || {
            let answer = quorate(&["quorum", "status", "-b", &it.address, "--timeout-ms", "300"]);
            answer.err.contains("needs metadata.version 3.7").then_some(())
        });
    }
}

#[test]
fn server_starts_in_a_terminal() {
    use crate::support::{Process, binary};
    use std::io::{BufRead, BufReader};
    let node = Node::standalone(1);
    let terminal = std::fs::File::options().read(true).write(true).open("/dev/ptmx").unwrap();
    let mut command = binary();
    command.args(node.server_args()).stdout(std::process::Stdio::piped()).stderr(terminal);
    let (mut server, mut line) = (Process(command.spawn().unwrap()), String::new());
    BufReader::new(server.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("quorate ready"), "{line:?}");
}
