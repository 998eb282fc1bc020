//! `quorate quorum` as its users see it: texts and exit codes. With several nodes, and beside
//! Kafka's own tool, it is tested in `interop`.

use crate::support;
use crate::support::{Node, quorate, quorate_with};
use quorate_storage::{CommittedStore, FileDisk};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

#[test]
fn a_lone_controller_is_shown_as_its_own_leader() {
    let node = Node::standalone(1);
    let server = node.start();
    let bootstrap = server.address();
    let answer = quorate(&["quorum", "--bootstrap", &bootstrap, "status"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let value = |name: &str| {
        let line = answer.out.lines().find(|line| line.starts_with(name));
        line.unwrap_or_else(|| panic!("no {name} in {answer:?}"))[24..].to_owned()
    };
    assert_eq!(value("ClusterId:"), "cluster-A");
    assert_eq!((value("LeaderId:"), value("LeaderEpoch:")), ("1".to_owned(), "1".to_owned()));
    assert_eq!(value("MaxFollowerLag:"), "0");
    assert!(value("HighWatermark:").parse::<i64>().unwrap() > 0, "{answer:?}");
    assert!(value("CurrentVoters:").starts_with("[{\"id\": 1, \"directoryId\": \""), "{answer:?}");
    assert_eq!(value("CurrentObservers:"), "[]");

    // The same, by the name of the cluster.
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("quorate/first.properties");
    std::fs::create_dir(file.parent().expect("it has one")).expect("a directory");
    std::fs::write(&file, format!("bootstrap.servers={bootstrap}\n")).expect("a file");
    let home = ("XDG_CONFIG_HOME", home.path().to_str().expect("a name"));
    let answer = quorate_with(home, &["--cluster", "first", "quorum", "status"]);
    assert!(answer.out.contains("cluster-A"), "{answer:?}");
    let answer = quorate_with(home, &["quorum", "status", "--cluster", "second"]);
    assert!(answer.exit_code == 2 && answer.err.contains("are there: first"), "{answer:?}");
    let both = [home, ("QUORATE_CLUSTER", "first"), ("QUORATE_BOOTSTRAP", "127.0.0.1:1")];
    let refused = std::process::Command::new(env!("CARGO_BIN_EXE_quorate"))
        .envs(both)
        .arg("status")
        .output()
        .expect("it runs");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("Unset one"), "{refused:?}");

    let answer = quorate(&["quorum", "-b", &bootstrap, "replication"]);
    let lines: Vec<Vec<&str>> =
        answer.out.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines[0][..4], ["NodeId", "DirectoryId", "LogEndOffset", "Lag"]);
    assert_eq!((lines[1][0], lines[1][6], lines.len()), ("1", "Leader", 2));
}

#[test]
fn a_silent_controller_does_not_hold_up_a_command() {
    let node = Node::standalone(1);
    let server = node.start();
    // The system accepts its connections, but nothing responds, as with a stopped process.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent = silent.local_addr().expect("bound");
    let bootstrap = format!("{silent},127.0.0.1:{}", server.port());
    let began = Instant::now();
    let answer = quorate(&["quorum", "--bootstrap", &bootstrap, "status"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    // Before the fix, the command used its whole timeout of 30 s before it tried the second address.
    assert!(began.elapsed() < Duration::from_secs(25), "took {:?}", began.elapsed());
}

/// Two silent controllers once cost 10 s each, whenever a leader was looked for.
#[test]
fn silent_controllers_do_not_hold_up_a_backup_which_knows_what_was_committed() {
    let node = Node::standalone(1);
    let server = node.start();
    let silent = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let silent = silent.each_ref().map(|it| it.local_addr().expect("bound").to_string());
    let bootstrap = format!("{},127.0.0.1:{}", silent.join(","), server.port());
    let backup = node.dir().with_file_name("backup");
    let began = Instant::now();
    let to = backup.display().to_string();
    let answer = quorate(&["backup", "-b", &bootstrap, "--to", &to, "--once"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    assert!(began.elapsed() < Duration::from_secs(20), "took {:?}", began.elapsed());
    let mark = CommittedStore::new(Arc::new(FileDisk), &backup).load().expect("readable");
    let said = format!("everything committed up to {},", mark.expect("there is a mark").end);
    assert!(answer.out.contains(&said), "{said} {answer:?}");
}

#[test]
fn status_without_a_leader_names_the_voters_that_are_missing() {
    let node = Node::dynamic(1);
    let ports = support::free_ports(3);
    let ids = ["JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A", "07R5amHmR32VDA6jHkGbTA"];
    let voter = |at: usize| format!("{}@127.0.0.1:{}:{}", at + 1, ports[at], ids[at]);
    let node = node.formatted(&["-I", &[0, 1, 2].map(voter).join(",")]);
    let _server = node.spawn(&[format!("listeners=CONTROLLER://127.0.0.1:{}", ports[0])]);
    let bootstrap = format!("127.0.0.1:{}", ports[0]);
    let answer = quorate(&["quorum", "-b", &bootstrap, "--timeout-ms", "8000", "status"]);
    assert_eq!(answer.exit_code, 1, "{answer:?}");
    for part in [
        "this controller has known no leader for",
        "2 of 3 voters elect one",
        "Start the nodes [2, 3]",
    ] {
        assert!(answer.err.contains(part), "no {part:?} in {answer:?}");
    }
    assert!(!answer.err.contains("has not read its metadata"), "{answer:?}");
}

#[test]
fn a_refused_change_says_why_and_changes_nothing() {
    let node = Node::standalone(1);
    let server = node.start();
    let bootstrap = server.address();
    let stranger = ["--id", "7", "--directory-id", "JEXY6aqzQY-32P5TStzaFg"];
    let remove = [&["quorum", "-b", &bootstrap, "remove-controller"], &stranger[..]].concat();
    let answer = quorate(&remove);
    answer.assert_err(1, "cannot remove controller 7");
    assert!(answer.err.contains("VOTER_NOT_FOUND"), "{answer:?}");
}

#[test]
fn dry_run_of_a_change_ends_like_the_real_one() {
    let leader = support::running::alone(&[]);
    let new = leader.observer(2);
    let meta = std::fs::read_to_string(new.node.dir().join("meta.properties")).expect("formatted");
    let directory = meta.lines().find_map(|it| it.strip_prefix("directory.id=")).expect("an id");
    let run = |line: &[&str], more: &[&str]| {
        quorate(&[&["quorum", "-b", &leader.address, "--timeout-ms", "20000"], line, more].concat())
    };
    let (own_file, file) = (leader.node.file(), new.node.file());
    let add = ["add-controller", "-c", &file];
    let remove = ["remove-controller", "-i", "2", "-d", directory];
    let answer = support::wait_until(
        "it has caught up",
        || run(&add, &["--dry-run"]),
        |it| it.exit_code == 0,
    );
    assert!(answer.out.starts_with("DRY RUN of adding controller 2 with directory id "));
    assert!(
        answer.out.trim_end().ends_with(&format!("CONTROLLER://{}", new.address)),
        "{answer:?}"
    );

    let wrong = format!("CONTROLLER://{}", leader.address);
    for (line, why) in [
        (&["add-controller", "-c", &own_file][..], "is a voter already"),
        (
            &["add-controller", "-i", "2", "-d", directory, "--endpoint", &wrong],
            "another controller than 2",
        ),
        (&remove, "cannot remove controller 2"),
    ] {
        run(line, &["--dry-run"]).assert_err(1, why);
        run(line, &[]).assert_err(1, why);
    }
    run(&add, &[]).assert_out(0, "Added controller 2");
    run(&remove, &["--dry-run"]).assert_out(0, "DRY RUN of removing");
    run(&remove, &[]).assert_out(0, "Removed KRaft controller 2");
}

#[test]
fn a_transfer_to_the_leader_is_done_and_one_to_a_stranger_refused() {
    let node = Node::standalone(1);
    let server = node.start();
    let bootstrap = server.address();
    let answer = quorate(&["quorum", "-b", &bootstrap, "transfer-leader", "1"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    assert_eq!(answer.out.trim_end(), "Controller 1 leads already, in epoch 1");
    let answer = quorate(&["quorum", "-b", &bootstrap, "transfer-leader", "7"]);
    answer.assert_err(1, "7 is not one of the voters [1]");
}

#[test]
fn nobody_at_the_bootstrap_addresses_is_named_with_each_address() {
    // Port 1 of loopback: nobody listens there.
    let line = ["quorum", "-b", "127.0.0.1:1,localhost:1", "--timeout-ms", "300", "status"];
    let answer = quorate(&line);
    answer.assert_err(1, "no leader was found within 300 ms");
    assert!(answer.err.contains("127.0.0.1:1: ") && answer.err.contains("localhost:1: "));
}

/// An empty disk was put first in `log.dirs`: nothing is lost, and nothing may be formatted.
#[test]
fn replacement_is_refused_while_another_directory_holds_the_log() {
    let node = Node::standalone(1);
    let new = node.dir().with_file_name("newdisk");
    let file = node.dir().with_file_name("both.properties");
    let text = std::fs::read_to_string(node.file()).unwrap();
    let both = format!("{text}log.dirs={},{}\n", new.display(), node.dir().display());
    std::fs::write(&file, both).unwrap();
    let answer = quorate(&["quorum", "replace-controller", "-c", &file.display().to_string()]);
    assert_eq!(answer.exit_code, 3, "{answer:?}");
    let hint = format!("set metadata.log.dir={}", node.dir().display());
    assert!(answer.err.contains(&hint) && !new.exists(), "{answer:?}");
}

#[test]
fn wrong_usage_ends_with_2_and_says_what_is_missing() {
    let remove = ["-b", "x:1", "remove-controller", "--id", "1"];
    let cases: [(&[&str], &str); 15] = [
        (&[], "Usage: quorate quorum"),
        (&["status"], "name a controller or broker with --bootstrap"),
        (&["-b", "nowhere", "status"], "nowhere is not HOST:PORT"),
        (&["-b", "x:1", "--dry-run", "status"], "unexpected argument '--dry-run'"),
        (
            &["-b", "x:1", "--endpoint", "a", "transfer-leader", "1"],
            "unexpected argument '--endpoint'",
        ),
        (&["-b", "x:1", "add-controller", "-c", "f", "--id", "2"], "--id has no effect next to"),
        (&["replace-controller"], "needs --config FILE"),
        (&["-b", "x:1", "frobnicate"], "unrecognized subcommand 'frobnicate'"),
        (&["-b", "x:1", "status", "now"], "unexpected argument 'now'"),
        (&remove, "--directory-id <ID>"),
        (&["-b", "x:1", "transfer-leader"], "<ID>"),
        (&["-b", "x:1", "transfer-leader", "me"], "me is not a node id"),
        (&["-b", "x:1", "transfer-leader", "1", "2"], "'2'"),
        (
            &["-b", "x:1", "add-controller", "--id", "3", "--directory-id", "a"],
            "a is not a directory",
        ),
        (&["-b", "x:1", "--timeout-ms", "soon", "status"], "soon is not a number of milliseconds"),
    ];
    for (args, hint) in cases {
        let answer = quorate(&[&["quorum"], args].concat());
        assert_eq!(answer.exit_code, 2, "{args:?}: {answer:?}");
        assert!(answer.err.contains(hint), "{args:?}: {answer:?}");
    }
}

#[test]
fn directory_with_a_damaged_snapshot_is_replaced() {
    use crate::support::three::{Controller, three};
    let all = three("metadata.log.max.record.bytes.between.snapshots=1");
    let mut servers: Vec<_> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let newest = || {
        let files = std::fs::read_dir(all[2].node.dir().join("__cluster_metadata-0")).unwrap();
        let paths = files.map(|it| it.unwrap().path());
        paths.filter(|it| it.extension().is_some_and(|it| it == "checkpoint")).max()
    };
    support::wait_for("a snapshot", newest);
    drop(servers.pop());
    let snapshot = newest().unwrap();
    std::fs::remove_file(&snapshot).unwrap();
    std::fs::write(&snapshot, "damage").unwrap();
    // Kafka's usual listener. A static quorum needs no other address than that in controller.quorum.voters.
    let text = std::fs::read_to_string(all[2].node.file()).unwrap();
    std::fs::write(all[2].node.file(), text.replace("CONTROLLER://127.0.0.1", "CONTROLLER://"))
        .unwrap();
    let answer = quorate(&["quorum", "replace-controller", "-c", &all[2].node.file(), "--dry-run"]);
    answer.assert_out(0, "is damaged: no controller starts on its snapshot");
}

#[test]
fn leader_with_a_wrong_advertised_address_is_found() {
    let wrong =
        format!("advertised.listeners=CONTROLLER://127.0.0.1:{}", support::free_ports(1)[0]);
    let it = support::running::alone(&[&wrong]);
    let mut admin = quorate_client::Admin::connect(&it.address).unwrap();
    support::wait_for("it is registered", || admin.describe_cluster(2).unwrap().brokers.pop());
    quorate(&["quorum", "status", "-b", &it.address]).assert_out(0, "LeaderId");
}

/// A quorum of one needs its second voter at once.
#[test]
fn controller_that_could_not_vote_is_not_added() {
    let (first, second) =
        (Node::standalone(1), Node::dynamic(2).formatted(&["--no-initial-controllers"]));
    let leader = first.start();
    let address = leader.await_active();
    let bootstrap = format!("controller.quorum.bootstrap.servers={address}");
    let meta = std::fs::read_to_string(second.dir().join("meta.properties")).expect("formatted");
    let directory = meta.lines().find_map(|it| it.strip_prefix("directory.id=")).expect("an id");
    let add = |at: &str| {
        let endpoint = format!("CONTROLLER://{at}");
        quorate(&[
            "quorum",
            "-b",
            &address,
            "add-controller",
            "-i",
            "2",
            "-d",
            directory,
            "--endpoint",
            &endpoint,
        ])
    };
    let denying = second.start_with(&[bootstrap.clone(), support::running::AUTHORIZER.to_owned()]);
    let at = denying.address();
    let denies =
        || quorate(&["quorum", "-b", &at, "--timeout-ms", "1000", "status"]).err.contains("Alter");
    support::wait_for("it has read its ACLs", || denies().then_some(()));
    add(&at).assert_err(1, "nothing was changed");
    drop(denying);

    let unwritable = second.start_with(&[bootstrap]);
    let obstacle = second.dir().join("quorate.committed.tmp");
    support::wait_for("the name is free", || std::fs::create_dir(&obstacle).ok());
    let has_noticed = || quorate(&["status", "-b", &address]).out.contains("could not save a vote");
    support::wait_for("it has noticed that", || has_noticed().then_some(()));
    add(&unwritable.address()).assert_err(3, "could not save a vote");
    assert!(support::decides(&address));
}

#[test]
fn controller_that_has_just_stopped_is_started_for_its_replacement() {
    let leader = support::running::alone(&[]);
    let observer = leader.observer(2);
    let mut admin = quorate_client::Admin::connect(&leader.address).unwrap();
    support::wait_for("both are registered", || {
        admin.describe_cluster(2).unwrap().brokers.get(1).map(drop)
    });
    let (node, _) = observer.stop();
    let line = ["quorum", "replace-controller", "-b", &leader.address, "--timeout-ms", "20000"];
    let answer = quorate(&[&line[..], &["-c", &node.file(), "--start", "false"]].concat());
    answer.assert_err(1, "the command that was to start the controller failed");
}

/// The old voter would be gone, and the new one could not be added.
#[test]
fn replacement_checks_the_new_address_before_it_changes_anything() {
    let leader = support::running::alone(&[]);
    let (_second, third) = (added(&leader, 2), added(&leader, 3));
    let address = third.address.clone();
    let (node, _) = third.stop();
    std::fs::remove_dir_all(node.dir()).unwrap();
    let (file, text) = (node.file(), std::fs::read_to_string(node.file()).unwrap());
    let replace = |more: &[&str]| {
        let line = ["quorum", "replace-controller", "-b", &leader.address, "-c", &file];
        quorate(&[&line[..], more].concat())
    };
    std::fs::write(&file, text.replace("CONTROLLER://127.0.0.1", "CONTROLLER://")).unwrap();
    replace(&["--dry-run"]).assert_err(2, "has no host that others can dial");
    replace(&["--cluster-id", "other"]).assert_err(3, "belongs to cluster cluster-A");

    let nobody = support::free_ports(1)[0];
    std::fs::write(&file, format!("{text}\nadvertised.listeners=CONTROLLER://127.0.0.1:{nobody}"))
        .unwrap();
    replace(&["--start", "false"]).assert_err(1, "was to start the controller failed");
    let _new = support::running::spawn(node, address);
    support::wait_for("it has caught up", || {
        replace(&["--timeout-ms", "30000"]).err.contains("The old voter stays").then_some(())
    });
    let quorum =
        quorate_client::Admin::connect(&leader.address).unwrap().describe_quorum().unwrap();
    assert_eq!(quorum.current_voters.len(), 3);
}

#[test]
fn replacement_starts_no_second_quorum() {
    let leader = support::running::alone(&[]);
    let node = Node::fixed(2);
    let line = ["quorum", "replace-controller", "-b", &leader.address, "-c", &node.file()];
    quorate(&line).assert_err(3, "lists only node 2, so it would lead a second quorum");
    assert!(!node.dir().exists());
}

/// The quorum was upgraded and has other voters now. The listed ones have all lost their disks.
#[test]
fn replacement_with_a_former_list_of_voters_must_find_the_quorum() {
    let leader = support::running::alone(&[]);
    let (_second, third) = (added(&leader, 2), added(&leader, 3));
    drop(third.stop());
    let [own, lost] = support::free_ports(2)[..] else { unreachable!() };
    let replace = |other: &str| {
        let bootstrap = format!("controller.quorum.bootstrap.servers={}", leader.address);
        let node = Node::voter(3, &format!("3@127.0.0.1:{own},1@{other}\n{bootstrap}"));
        quorate(&[
            "quorum",
            "replace-controller",
            "-b",
            &leader.address,
            "-c",
            &node.file(),
            "--dry-run",
        ])
    };
    let refusal = "could begin a second quorum";
    replace(&format!("127.0.0.1:{lost}")).assert_err(3, refusal);
    let namesake = support::running::alone(&[]);
    replace(&namesake.address).assert_err(3, refusal);
    assert!(!replace(&leader.address.replace("127.0.0.1", "localhost")).err.contains(refusal));
}

/// `format --standalone` was run on every machine.
#[test]
fn controller_that_has_only_led_itself_can_be_replaced() {
    let leader = support::running::alone(&[]);
    let node = Node::standalone(2);
    let server = node.start();
    server.await_active();
    server.signal("TERM");
    server.end();
    let line = ["quorum", "replace-controller", "-b", &leader.address, "-c", &node.file()];
    quorate(&[&line[..], &["--dry-run"]].concat()).assert_out(0, "make controller 2 a voter");
}

/// The controller may have given way to the wrong quorum.
#[test]
fn replacement_names_the_topics_that_only_the_old_log_has() {
    use support::running::{alone, start};
    let leader = alone(&[]);
    let other = start(Node::dynamic(2), &["--standalone"], support::free_ports(1)[0], &[]);
    other.await_ready();
    for (quorum, topic) in [(&leader, "payments"), (&other, "orders")] {
        let _broker = quorum.broker(11, 9092);
        quorum.create(topic, &[11]);
    }
    let (node, _) = other.stop();
    let line = ["quorum", "replace-controller", "-b", &leader.address, "-c", &node.file()];
    let replace = |more: &[&str]| quorate(&[&line[..], more].concat());
    let refusal = replace(&["--start", "false"]);
    refusal.assert_err(3, "1 topic(s) only here: orders");
    refusal.assert_err(3, "1 topic(s) only in the quorum: payments");
    assert!(node.dir().join("__cluster_metadata-0").is_dir());
    replace(&["--dry-run", "--accept-loss"]).assert_out(0, "make controller 2 a voter");
    // The quorum may have been restored from an older backup, with a new cluster id.
    let meta = node.dir().join("meta.properties");
    std::fs::write(&meta, std::fs::read_to_string(&meta).unwrap().replace("cluster-A", "old"))
        .unwrap();
    let ask = || replace(&["--dry-run", "--cluster-id", "cluster-A"]);
    let registered = leader.observer(2);
    support::wait_for("controller 2 is registered", || {
        (!ask().err.contains("was never a controller")).then_some(())
    });
    registered.stop();
    ask().assert_err(3, "only here: orders");
}

/// The leader still remembers the last fetch of the stopped process.
#[test]
fn replacement_waits_for_the_port_of_the_controller_that_it_has_started() {
    let leader = support::running::alone(&[]);
    let (_second, third) = (added(&leader, 2), added(&leader, 3));
    let port = third.address.rsplit_once(':').unwrap().1.parse().unwrap();
    third.stop();
    let new_disk = leader.observer_with(3, port, &[]);
    let line = ["quorum", "replace-controller", "-b", &leader.address, "-c", &new_disk.node.file()];
    support::wait_for("the old voter is silent", || {
        (quorate(&[&line[..], &["--dry-run"]].concat()).exit_code == 0).then_some(())
    });
    let (_node, _) = new_disk.stop();
    let answer = quorate(&[&line[..], &["--start", "true", "--timeout-ms", "3000"]].concat());
    assert!(!answer.err.contains("advertised.listeners"), "{answer:?}");
}

#[test]
fn controller_is_not_stopped_if_it_would_refuse_its_directories() {
    let leader = support::running::alone(&[]);
    let (_second, third) = (added(&leader, 2), added(&leader, 3));
    let file = third.node.file();
    let ask = || quorate(&["quorum", "-b", &leader.address, "safe-to-stop", "3", "-c", &file]);
    support::wait_for("it may stop", || (ask().exit_code == 0).then_some(()));
    let (text, dir) = (std::fs::read_to_string(&file).unwrap(), third.node.dir());
    std::fs::write(&file, format!("{text}\nlog.dirs={0},{0}-new", dir.display())).unwrap();
    let answer = ask();
    assert!(
        answer.exit_code != 0 && format!("{answer:?}").contains("is not formatted"),
        "{answer:?}"
    );
    let copy = dir.with_extension("copy");
    std::fs::create_dir(&copy).unwrap();
    std::fs::copy(dir.join("meta.properties"), copy.join("meta.properties")).unwrap();
    std::fs::write(&file, format!("{text}\nlog.dirs={}", copy.display())).unwrap();
    ask().assert_out(3, "does not use it");
}

/// Kafka's broker exits when a controller with its id leads. An observer stands for the broker, because both only fetch.
#[test]
fn controller_with_the_id_of_another_process_is_not_added() {
    let leader = support::running::alone(&[]);
    let (other, new) = (leader.observer(2), leader.observer(2));
    let add = |more: &[&str]| {
        let line = ["quorum", "-b", &leader.address, "add-controller", "-c", &new.node.file()];
        quorate(&[&line[..], more].concat())
    };
    let is_refused =
        || add(&["--dry-run"]).err.contains("another process fetches with the same id");
    support::wait_for("it is refused", || is_refused().then_some(()));
    other.stop();
    support::wait_for("it is added", || (add(&[]).exit_code == 0).then_some(()));
}

pub fn added(leader: &support::running::Running, id: i32) -> support::running::Running {
    let new = leader.observer(id);
    let line = ["quorum", "-b", &leader.address, "add-controller", "-c", &new.node.file()];
    support::wait_for("it is added", || (quorate(&line).exit_code == 0).then_some(()));
    new
}

/// Kafka's leader would add it.
#[test]
fn broker_is_not_added_as_a_voter() {
    use quorate_protocol::ApiKey;
    use quorate_protocol::header::{RequestFrame, encode_response_chunks};
    use quorate_protocol::messages::ApiVersionsResponse;
    use quorate_protocol::messages::api_versions_response::ApiVersion;
    use std::io::{Read, Write};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("CONTROLLER://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let mut size = [0; 4];
            while socket.read_exact(&mut size).is_ok() {
                let mut frame = vec![0; u32::from_be_bytes(size) as usize];
                socket.read_exact(&mut frame).unwrap();
                let frame = RequestFrame::decode(frame.into()).unwrap();
                let produce = ApiVersion { api_key: ApiKey::Produce.id(), ..Default::default() };
                let response =
                    ApiVersionsResponse { api_keys: vec![produce], ..Default::default() };
                let chunks =
                    encode_response_chunks(&response.into(), frame.version, frame.correlation_id);
                let bytes = chunks.unwrap().concat();
                socket
                    .write_all(&[&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat())
                    .unwrap();
            }
        }
    });
    let node = crate::support::Node::standalone(1);
    let server = node.start();
    let add = [
        "add-controller",
        "--id",
        "5",
        "--directory-id",
        "AAAAAAAA0AAAAAAAAAAAAQ",
        "--endpoint",
        &endpoint,
    ];
    let added = crate::support::quorate(&[&["quorum", "-b", &server.address()][..], &add].concat());
    added.assert_err(3, "a broker responds at");
}

#[test]
fn replacement_does_not_add_the_id_of_another_process() {
    let leader = support::running::alone(&[]);
    let (_other, new) = (leader.observer(2), leader.observer(2));
    let mut admin = quorate_client::Admin::connect(&leader.address).unwrap();
    support::wait_for("both fetch", || admin.describe_quorum().ok()?.observers.get(1).map(drop));
    quorate(&["quorum", "replace-controller", "-b", &leader.address, "-c", &new.node.file()])
        .assert_err(3, "another process fetches with the same id");
}

#[test]
fn replacement_takes_no_directory_of_somebody_else() {
    let leader = support::running::alone(&[]);
    let (new, other) = (Node::dynamic(2), Node::dynamic(77));
    quorate(&["storage", "format", "-t", "cluster-B", "-c", &other.file(), "-s"]).assert_out(0, "");
    std::fs::remove_dir_all(other.dir().join("__cluster_metadata-0")).unwrap();
    let text = std::fs::read_to_string(new.file()).unwrap();
    let dirs =
        format!("metadata.log.dir={}\nlog.dirs={}", new.dir().display(), other.dir().display());
    std::fs::write(new.file(), format!("{text}\n{dirs}")).unwrap();
    let replace = || {
        quorate(&[
            "quorum",
            "replace-controller",
            "-b",
            &leader.address,
            "-c",
            &new.file(),
            "--dry-run",
        ])
    };
    replace().assert_err(3, "belongs to node 77");
    let to = new.dir().display().to_string();
    quorate(&["backup", "-b", &leader.address, "--once", "--to", &to])
        .assert_out(0, "everything committed");
    std::fs::write(new.file(), text).unwrap();
    replace().assert_err(3, "is a backup");
}

#[test]
fn controller_with_the_id_of_a_running_broker_does_not_join() {
    let leader = support::running::alone(&["broker.session.timeout.ms=600000"]);
    let _broker = leader.broker(11, 1);
    let joins = |id| {
        leader.observer_with(
            id,
            support::free_ports(1)[0],
            &["controller.quorum.auto.join.enable=true"],
        )
    };
    let namesake = joins(11);
    namesake.incident("duplicate_node");
    // It starts later, so it joins later.
    let _other = joins(2);
    let mut admin = quorate_client::Admin::connect(&leader.address).unwrap();
    let voters = support::wait_for("one has joined", || {
        Some(admin.describe_quorum().ok()?.current_voters).filter(|it| it.len() > 1)
    });
    assert!(voters.iter().all(|it| it.replica_id != 11), "{voters:?}");
}
