//! The files of a static quorum were copied from another cluster, and `advertised.listeners` still names a controller there. The
//! quorum works, because its voters use their own list.

use crate::support::requests::quota;
use crate::support::running::{alone, start};
use crate::support::three::{Controller, three_with};
use crate::support::{DEADLINE, Node, decides, quorate, wait_for};
use quorate_base::NodeId;
use quorate_client::{Admin, LiveImage, LiveOptions, Options};
use quorate_metadata::Image;
use quorate_testkit::free_port;
use std::time::Duration;

fn metadata(address: &str) -> Image {
    let mut live =
        LiveImage::new(LiveOptions::anonymous(vec![address.to_owned()], Options::default()));
    live.catch_up(DEADLINE).expect("the metadata");
    live.image().clone()
}

#[test]
fn advertised_address_leads_nobody_into_another_cluster() {
    let node = Node::dynamic(1);
    let answer = quorate(&["storage", "format", "-t", "cluster-B", "-c", &node.file(), "-s"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let server = node.start();
    let other = server.await_active();
    let registered = || {
        let image = metadata(&other);
        Vec::from_iter(image.cluster.controllers().map(|it| (it.id, it.incarnation_id)))
    };
    let own = wait_for("it has registered", || registered().pop());
    assert_eq!(own.0, NodeId(1));
    let change = |address: &str, user| {
        let answer =
            Admin::connect(address).unwrap().connection().send(&quota(user, 1000.0)).unwrap();
        assert!(answer.error_codes().iter().all(|it| *it == 0), "{answer:?}");
    };
    change(&other, "of-the-other");

    let all = three_with(&[], &[&format!("advertised.listeners=CONTROLLER://{other}")]);
    let _servers: Vec<_> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let leader = wait_for("a leader", || all.iter().find(|it| decides(&it.address)));
    change(&leader.address, "of-this-one");
    let follower = &all.iter().find(|it| it.id != leader.id).expect("two follow").address;
    let everybody = Vec::from_iter(all.iter().map(|it| it.address.as_str())).join(",");

    let status = quorate(&["quorum", "status", "-b", &everybody]);
    status.assert_out(0, "\"id\": 3");
    assert!(!status.err.contains("replace-controller"), "{status:?}");
    quorate(&["undo", "1", "-b", follower, "--timeout-ms", "2000"])
        .assert_err(1, "another cluster (cluster-B)");
    // A follower names the advertised address, or the one in its list.
    for it in &all {
        let mut live =
            LiveImage::new(LiveOptions::anonymous(vec![it.address.clone()], Options::default()));
        let expected = match live.catch_up(Duration::from_secs(2)) {
            Ok(()) => (format!("{:?}", live.image().client_quotas), "of-this-one"),
            Err(why) => (why.to_string(), "belongs to another cluster"),
        };
        assert!(expected.0.contains(expected.1), "{expected:?}");
    }
    let to = node.dir().with_file_name("backup").display().to_string();
    let follower_first = format!("{follower},{}", leader.address);
    quorate(&["backup", "--once", "--to", &to, "-b", &follower_first])
        .assert_out(0, "everything committed");
    assert_eq!(registered(), [own], "the followers register with their own cluster only");

    let mixed = format!("{},{other}", leader.address);
    quorate(&["quorum", "status", "-b", &mixed]).assert_err(0, "belong to different clusters");
    for line in [
        &["quorum", "safe-to-stop", "1"][..],
        &["quorum", "transfer-leader", "1"],
        &["what-if", "--stop", "1"],
        &["undo", "1"],
        &["quorum", "add-controller", "-c", &node.file()],
        &["quorum", "remove-controller", "--id", "1", "--directory-id", "JEXY6aqzQY-32P5TStzaFg"],
    ] {
        quorate(&[line, &["-b", &mixed]].concat())
            .assert_err(2, "Name only controllers of one cluster");
    }
}

#[test]
fn no_command_answers_for_one_of_two_quorums() {
    let nodes = [1, 2].map(Node::standalone);
    let servers = nodes.each_ref().map(Node::start);
    let both = servers.each_ref().map(|it| it.await_active()).join(",");
    for line in [
        &["explain", "partitions"][..],
        &["history"],
        &["diff"],
        &["status", "--wait-for", "1=quorate", "--timeout-ms", "3000"],
    ] {
        quorate(&[line, &["-b", &both]].concat()).assert_err(2, "several quorums");
    }
    quorate(&["quorum", "replication", "-b", &both]).assert_err(0, "there are 2 quorums");
}

#[test]
fn replacement_tells_leaders_with_one_id_apart() {
    let nodes = [1, 1].map(Node::standalone);
    let servers = nodes.each_ref().map(Node::start);
    let (both, new) = (servers.each_ref().map(|it| it.await_active()).join(","), Node::dynamic(3));
    quorate(&[
        "quorum",
        "replace-controller",
        "-c",
        &new.file(),
        "-b",
        &both,
        "--timeout-ms",
        "2000",
    ])
    .assert_err(3, "more than one quorum");
}

#[test]
fn directories_of_two_quorums_are_not_combined() {
    let nodes = [1, 2].map(Node::standalone);
    nodes.iter().for_each(|it| drop(it.start().await_active()));
    let [one, other] = nodes.each_ref().map(|it| it.dir().display().to_string());
    for line in
        [&["history", &one, &other][..], &["explain", "partitions", "--dir", &one, "--dir", &other]]
    {
        quorate(line).assert_err(1, "not copies of one log");
    }
}

#[test]
fn replacement_does_not_ask_the_wrongly_formatted_node() {
    let real = alone(&[]);
    let wrong = start(Node::dynamic(2), &["--standalone"], free_port(), &[]);
    wrong.await_ready();
    let both = format!("{},{}", wrong.address, real.address);
    let second = real.observer(2);
    second.await_ready();
    let third = real.observer(3);
    third.await_ready();
    for it in [&second, &third] {
        quorate(&["quorum", "add-controller", "-b", &real.address, "-c", &it.node.file()])
            .assert_out(0, "Added");
    }
    drop(second);
    let line = [
        "quorum",
        "replace-controller",
        "-c",
        &wrong.node.file(),
        "-b",
        &both,
        "--timeout-ms",
        "20000",
    ];
    quorate(&line).assert_err(3, "Stop the controller");
}

#[test]
fn mistyped_cluster_id_marks_no_backup() {
    let running = alone(&[]);
    let to = running.node.dir().with_file_name("backup").display().to_string();
    let backup = |id| {
        quorate(&["backup", "-b", &running.address, "--once", "--to", &to, "--cluster-id", id])
    };
    backup("cluster-a").assert_err(2, "belongs to cluster cluster-A");
    backup("cluster-A").assert_out(0, "everything committed");
}

#[test]
fn first_address_does_not_choose_the_cluster_of_a_backup() {
    let (own, node) = (alone(&[]), Node::dynamic(1));
    quorate(&["storage", "format", "-t", "another", "-c", &node.file(), "-s"]).assert_out(0, "");
    let other = node.start();
    let both = format!("{},{}", other.await_active(), own.address);
    let to = own.node.dir().with_file_name("backup");
    let backup = |more: &[&str]| {
        quorate(&[&["backup", "--once", "--to", to.to_str().unwrap(), "-b"], more].concat())
    };
    backup(&[&both]).assert_err(3, "Nothing was copied");
    assert!(!to.exists());
    backup(&[&own.address]).assert_out(0, "everything committed");
    backup(&[&both]).assert_err(0, "only that one is followed");
    backup(&[&both, "--cluster-id", "cluster-A"]).assert_err(0, "only that one is followed");
}
