//! Small mistakes in arguments and files.

use crate::support::running::{Running, alone, start};
use crate::support::{Node, decides, quorate, wait_for};
use quorate_testkit::free_port;
use std::fs;

/// A new controller whose file names this quorum.
fn next_to(running: &Running, id: i32) -> Node {
    let node = Node::dynamic(id);
    let text = fs::read_to_string(node.file()).unwrap();
    fs::write(
        node.file(),
        format!("{text}\ncontroller.quorum.bootstrap.servers={}\n", running.address),
    )
    .unwrap();
    node
}

#[test]
fn carriage_return_after_the_cluster_id_begins_no_second_quorum() {
    let running = alone(&[]);
    let node = next_to(&running, 2);
    let (file, to) = (node.file(), node.dir().with_file_name("backup").display().to_string());
    quorate(&["backup", "-b", &running.address, "--to", &to, "--once"]).assert_out(0, "");
    for command in [&["storage", "format"][..], &["restore", "--from", &to]] {
        let more = ["-c", &file, "--standalone", "--cluster-id", "cluster-A\r"];
        quorate(&[command, &more].concat()).assert_err(3, "replace-controller");
    }
}

#[test]
fn no_form_of_the_bootstrap_list_hides_a_quorum() {
    let running = alone(&[]);
    for (form, exit_code, text) in [
        ("CONTROLLER://ADDRESS", 3, "has a quorum already"),
        ("1@ADDRESS", 3, "has a quorum already"),
        ("ADDRESS;", 2, "has no host:port"),
    ] {
        let list = form.replace("ADDRESS", &running.address);
        let file = Node::new(2, &format!("controller.quorum.bootstrap.servers={list}"));
        quorate(&["storage", "format", "-t", "cluster-A", "-c", &file.file(), "--standalone"])
            .assert_err(exit_code, text);
    }
}

#[test]
fn recover_deletes_no_folder_that_it_has_not_copied() {
    let (node, _) = alone(&[]).stop();
    let saved = node.dir().join("__cluster_metadata-0/saved");
    fs::create_dir(&saved).unwrap();
    let dir = node.dir().display().to_string();
    quorate(&["recover", &dir, "--set-endpoint", "1=127.0.0.1:1", "--execute"])
        .assert_err(1, "Move that away");
    assert!(saved.exists());
}

#[test]
fn recover_gives_no_voter_an_empty_host() {
    let node = Node::standalone(1);
    quorate(&["recover", node.dir().to_str().unwrap(), "--set-endpoint", "1=CONTROLLER://:9093"])
        .assert_err(2, "expected ID=HOST:PORT");
}

#[test]
fn other_name_of_the_listener_costs_no_voter() {
    let first = alone(&[]);
    let (second, new) = (first.observer(2), next_to(&first, 2));
    let run = |more: &[&str], node: &Node| {
        quorate(&[&["quorum"], more, &["-b", &first.address, "-c", &node.file()]].concat())
    };
    wait_for("it is a voter", || {
        (run(&["add-controller"], &second.node).exit_code == 0).then_some(())
    });
    for file in [second.node.file(), new.file()] {
        let text = fs::read_to_string(&file).unwrap().replace("CONTROLLER", "CTRL");
        fs::write(file, text).unwrap();
    }
    run(&["safe-to-stop", "2", "--accept-outage"], &second.node).assert_out(3, "the listener CTRL");
    run(&["replace-controller"], &new).assert_err(3, "none of the leader's listeners");
}

#[test]
fn commands_do_not_choose_between_two_quorums() {
    let fixed = |port| start(Node::voter(1, &format!("1@127.0.0.1:{port}")), &[], port, &[]);
    for both in [[alone(&[]), alone(&[])], [free_port(), free_port()].map(fixed)] {
        wait_for("both lead", || both.iter().all(|it| decides(&it.address)).then_some(()));
        let addresses = format!("{},{}", both[0].address, both[1].address);
        for command in [["what-if", "--stop", "1"], ["quorum", "safe-to-stop", "1"]] {
            quorate(&[&command[..], &["-b", &addresses]].concat()).assert_err(2, "several quorums");
        }
    }
}

#[test]
fn plan_that_replaces_the_only_voter_can_be_followed() {
    let running = alone(&[]);
    let nodes = [2, 2].map(|id| next_to(&running, id));
    let plan = ["migrate", "plan", "--to-kafka", "-b", &running.address, "-c", &nodes[0].file()];
    let answer = quorate(&plan);
    answer.assert_out(0, &format!("--bootstrap {},127.0.0.1:9093", running.address));
    assert!(answer.out.contains("--dry-run") && !answer.out.contains("safe-to-stop"), "{answer:?}");
    quorate(&[&plan[..], &["-c", &nodes[1].file()]].concat()).assert_out(3, "the same node.id");
}

#[test]
fn request_for_a_thread_dump_stops_no_controller() {
    let node = Node::standalone(1);
    let server = node.start();
    server.signal("QUIT");
    server.await_active();
    server.signal("TERM");
    assert_eq!(server.end().0, Some(0));
}

#[test]
fn diff_does_not_take_a_list_for_a_host() {
    quorate(&["diff", "127.0.0.1:1,127.0.0.1:2", "."]).assert_err(2, "a source has one address");
}

#[test]
fn file_for_zookeepers_tls_must_enable_it() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let line = ["migrate-zk", "check", "--zookeeper", "127.0.0.1:1", "--bootstrap", "127.0.0.1:1"];
    quorate(&[&line[..], &["--zk-tls-config-file", file.path().to_str().unwrap()]].concat())
        .assert_err(2, "has no effect");
}

#[test]
fn option_before_and_after_a_subcommand_is_refused() {
    quorate(&["quorum", "-b", "127.0.0.1:1", "status", "-b", "127.0.0.1:2"])
        .assert_err(2, "--bootstrap is given twice");
    quorate(&["--cluster", "a", "status", "--cluster", "b"])
        .assert_err(2, "--cluster is given twice");
    quorate(&["quorum", "--cluster", "a", "status", "--cluster", "b"])
        .assert_err(2, "--cluster is given twice");
    quorate(&["quorum", "--cluster", "a", "-b", "a:1", "status", "-b", "b:1"])
        .assert_err(2, "--bootstrap is given twice");
}

#[test]
fn folder_of_the_log_is_not_formatted() {
    let (node, _) = alone(&[]).stop();
    let folder = node.dir().join("__cluster_metadata-0");
    let text = fs::read_to_string(node.file()).unwrap();
    fs::write(node.file(), format!("{text}\nlog.dirs={}\n", folder.display())).unwrap();
    quorate(&["storage", "format", "-t", "cluster-A", "-c", &node.file(), "--standalone"])
        .assert_err(2, "is the folder of a log");
    // A restored log has no segment yet.
    fs::remove_file(folder.join("00000000000000000000.log")).unwrap();
    quorate(&["server", &node.file()]).assert_err(2, "is the folder of a log");
}
