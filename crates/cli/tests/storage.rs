//! `quorate storage` as its users see it: files, texts, exit codes.

use crate::support::{Answer, Node, quorate};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::MetadataRecord;
use quorate_storage::{
    BOOTSTRAP_SNAPSHOT_ID, FileDisk, MetaProperties, SnapshotReader, Snapshots, load_bootstrap,
};
use std::path::Path;
use std::sync::Arc;

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM1Qk";

fn format(node: &Node, flags: &[&str]) -> Answer {
    let file = node.file();
    quorate(&[&["storage", "format", "-t", CLUSTER, "-c", &file], flags].concat())
}

/// Feature levels and SCRAM users left for the first leader.
fn bootstrap(dir: &Path) -> Vec<String> {
    let found = load_bootstrap(&FileDisk, dir, &dir.join("__cluster_metadata-0")).unwrap().unwrap();
    let shown = |value| match MetadataRecord::decode_framed(value).unwrap().0 {
        MetadataRecord::FeatureLevel(it) => format!("{}={}", it.name, it.feature_level),
        MetadataRecord::UserScramCredential(it) => format!("{} {}", it.name, it.mechanism),
        other => panic!("{other:?}"),
    };
    found.values.into_iter().map(shown).collect()
}

fn voters(dir: &Path) -> Vec<String> {
    let snapshots = Snapshots::new(Arc::new(FileDisk), &dir.join("__cluster_metadata-0"));
    let reader: SnapshotReader = snapshots.open(BOOTSTRAP_SNAPSHOT_ID).unwrap();
    assert_eq!(reader.kraft_version(), Some(1));
    let shown = |it: &quorate_protocol::control::Voter| {
        let endpoint = &it.endpoints[0];
        let key = it.key;
        format!("{key} {}://{}:{}", endpoint.name, endpoint.host, endpoint.port)
    };
    reader.voters().unwrap().iter().map(shown).collect()
}

#[test]
fn standalone_writes_what_kafkas_tool_writes() {
    let node = Node::dynamic(1);
    let answer = format(&node, &["--standalone", "--release-version=4.3"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let dir = node.dir();
    assert!(answer.out.contains(&format!(
        "Formatting dynamic metadata voter directory {} with metadata.version 4.3-IV0.",
        dir.display()
    )));
    let meta = MetaProperties::load(&FileDisk, &dir).unwrap().unwrap();
    assert_eq!((meta.cluster_id.as_str(), meta.node_id), (CLUSTER, NodeId(1)));
    let directory = meta.directory_id.unwrap();
    assert_eq!(voters(&dir), [format!("1-{directory} CONTROLLER://127.0.0.1:9093")]);
    assert_eq!(
        bootstrap(&dir),
        [
            "metadata.version=30",
            "eligible.leader.replicas.version=1",
            "group.version=1",
            "share.version=1",
            "streams.version=1",
            "transaction.version=2",
        ]
    );
}

#[test]
fn initial_controllers_give_this_node_its_directory_id() {
    let node = Node::dynamic(2);
    let list = "1@h1:9093:JEXY6aqzQY-32P5TStzaFg,2@h2:9093:MvDxzVmcRsaTz33bUuRU6A";
    assert_eq!(format(&node, &["-I", list, "-r", "3.9"]).exit_code, 0);
    let meta = MetaProperties::load(&FileDisk, &node.dir()).unwrap().unwrap();
    assert_eq!(
        meta.directory_id.map(|id| id.to_string()).as_deref(),
        Some("MvDxzVmcRsaTz33bUuRU6A")
    );
    assert_eq!(
        voters(&node.dir()),
        [
            "1-JEXY6aqzQY-32P5TStzaFg CONTROLLER://h1:9093",
            "2-MvDxzVmcRsaTz33bUuRU6A CONTROLLER://h2:9093"
        ]
    );
    assert_eq!(bootstrap(&node.dir()), ["metadata.version=21"]);
}

#[test]
fn a_node_without_first_voters_gets_no_voters_and_an_unstable_level_if_asked() {
    let node = Node::dynamic(1);
    assert_eq!(
        format(&node, &["-N", "-f", "metadata.version=31", "-f", "group.version=0"]).exit_code,
        0
    );
    assert!(!node.dir().join("__cluster_metadata-0").exists());
    assert_eq!(
        bootstrap(&node.dir()),
        [
            "metadata.version=31",
            "eligible.leader.replicas.version=1",
            "share.version=2",
            "streams.version=1",
            "transaction.version=2",
        ]
    );
}

/// The first one was interrupted, or somebody has deleted its `meta.properties` to correct it.
#[test]
fn second_format_keeps_no_voters_of_the_first() {
    let node = Node::standalone(1);
    let first_voters =
        node.dir().join("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint");
    assert!(first_voters.exists());
    std::fs::remove_file(node.dir().join("meta.properties")).unwrap();
    let _node = node.formatted(&["--no-initial-controllers"]);
    assert!(!first_voters.exists());
}

/// A container may repeat its format at each start, with arguments that an earlier release has accepted.
#[test]
fn unusable_values_are_refused_only_if_they_would_be_written() {
    let voter = |host| format!("--initial-controllers=1@{host}:9093:K90IZ-0DRNazJ49kCZ1EMQ");
    let (good, empty) = (voter("localhost"), "--add-scram=SCRAM-SHA-256=[name=a,password=]");
    let (any, any_v6) = (voter("0.0.0.0"), voter("[0:0:0:0:0:0:0:0]"));
    let formatted = Node::standalone(1);
    let reserved = "--initial-controllers=1@localhost:9093:AAAAAAAAAAAAAAAAAAAAAQ";
    for flags in [&[&*any][..], &[&*any_v6], &[reserved], &[&*good, empty]] {
        let flags = [flags, &["--ignore-formatted"]].concat();
        assert_eq!(format(&Node::dynamic(1), &flags).exit_code, 2, "{flags:?}");
        let again = ["storage", "format", "-t", "cluster-A", "-c", &formatted.file()];
        quorate(&[&again[..], &flags].concat()).assert_out(0, "");
    }
}

#[test]
fn mistyped_user_fails_on_a_formatted_directory_too() {
    let formatted = Node::standalone(1);
    let again = ["storage", "format", "-t", "cluster-A", "-c", &formatted.file(), "--standalone"];
    let flags = ["--ignore-formatted", "--add-scram=SCRAM-SHA-265=[name=a,password=b]"];
    quorate(&[&again[..], &flags].concat()).assert_err(2, "is not supported");
}

#[test]
fn a_static_quorum_is_formatted_without_flags() {
    let node = Node::fixed(1);
    let answer = format(&node, &["-r", "4.3", "-S", "SCRAM-SHA-256=[name=alice,password=secret]"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    assert!(answer.out.contains("Formatting metadata directory"));
    assert_eq!(bootstrap(&node.dir()).last().map(String::as_str), Some("alice 1"));
    assert!(!node.dir().join("__cluster_metadata-0").exists());
}

#[test]
fn formatted_directories_are_refused_or_left_alone() {
    let node = Node::dynamic(1);
    assert_eq!(format(&node, &["-s"]).exit_code, 0);
    let before = std::fs::read(node.dir().join("meta.properties")).unwrap();
    let again = format(&node, &["-s"]);
    again.assert_err(1, "is already formatted. Use --ignore-formatted");
    let ignored = format(&node, &["-s", "--ignore-formatted"]);
    assert_eq!(ignored.exit_code, 0);
    assert!(ignored.out.contains("All of the log directories are already formatted."));
    assert_eq!(std::fs::read(node.dir().join("meta.properties")).unwrap(), before);
    assert!(!ignored.err.contains("had no effect"), "{ignored:?}");
    let file = node.file();
    let other = quorate(&["storage", "format", "-t", "other", "-c", &file, "-s", "-g"]);
    assert_eq!(other.exit_code, 2);
    assert!(other.err.contains(CLUSTER) && other.err.contains("other"), "{other:?}");
}

/// An operator puts a new disk first in `log.dirs`. Started on it, the node would see no metadata.
#[test]
fn a_second_directory_with_a_metadata_log_is_refused_by_format_and_server() {
    let node = Node::dynamic(1);
    assert_eq!(format(&node, &["-s"]).exit_code, 0);
    let (file, old) = (node.file(), node.dir());
    let new = old.with_file_name("newdisk");
    let text = std::fs::read_to_string(&file).unwrap();
    let both = format!("log.dirs={},{}", new.display(), old.display());
    std::fs::write(&file, text.replace(&format!("log.dirs={}", old.display()), &both)).unwrap();

    let says = |text: &str| {
        let found = old.join("__cluster_metadata-0").display().to_string();
        let remedy = format!("set metadata.log.dir={}", old.display());
        text.contains(&found) && text.contains(&new.display().to_string()) && text.contains(&remedy)
    };
    let formatted = format(&node, &["-s", "--ignore-formatted"]);
    assert!(formatted.exit_code == 3 && says(&formatted.err), "{formatted:?}");
    assert!(!new.exists(), "nothing was written");
    let (exit_code, log) = node.spawn(&[]).end();
    assert!(exit_code == Some(3) && says(&log), "{exit_code:?} {log}");

    // The remedy: the new disk is formatted as one for partitions, and the log is found.
    let remedy =
        format!("log.dirs={},{}\nmetadata.log.dir={}", new.display(), old.display(), old.display());
    std::fs::write(&file, text.replace(&format!("log.dirs={}", old.display()), &remedy)).unwrap();
    assert_eq!(format(&node, &["-s", "--ignore-formatted"]).exit_code, 0);
    let server = node.start();
    server.signal("TERM");
    assert_eq!(server.end().0, Some(0));
}

/// `meta.properties` is lost, and the metadata log is whole. An operator formats the directory again.
#[test]
fn a_metadata_log_without_meta_properties_is_not_formatted_and_the_file_is_told() {
    let node = Node::dynamic(1);
    assert_eq!(format(&node, &["-s"]).exit_code, 0);
    let server = node.start();
    server.signal("TERM");
    assert_eq!(server.end().0, Some(0));
    let file = node.dir().join("meta.properties");
    let before = MetaProperties::load(&FileDisk, &node.dir()).unwrap().unwrap();
    std::fs::remove_file(&file).unwrap();

    let (exit_code, log) = node.spawn(&[]).end();
    assert!(
        exit_code == Some(3) && log.contains("holds a metadata log, but no meta.properties"),
        "{log}"
    );
    let voters = "1@127.0.0.1:9093:JEXY6aqzQY-32P5TStzaFg";
    let ways: [&[&str]; 4] = [&["-s"], &["-s", "-g", "--no-probe"], &["-N"], &["-I", voters]];
    for flags in ways {
        let answer = format(&node, flags);
        assert!(answer.exit_code == 3 && !file.exists(), "{flags:?}: {answer:?}");
        // The lines that the message gives are the remedy.
        let (_, lines) = answer.err.split_once(":\nversion=1\n").expect("the file's lines");
        std::fs::write(&file, format!("version=1\n{lines}")).unwrap();
        assert_eq!(MetaProperties::load(&FileDisk, &node.dir()).unwrap().unwrap(), before);
        std::fs::remove_file(&file).unwrap();
    }
}

/// An operator who formats an old volume again expects the new user to exist.
#[test]
fn options_for_a_formatted_directory_are_reported_as_without_effect() {
    let node = Node::dynamic(1);
    assert_eq!(format(&node, &["-s"]).exit_code, 0);
    let user = ["--add-scram", "SCRAM-SHA-512=[name=bob,password=two]"];
    let again = format(&node, &[&["-s", "--ignore-formatted"], &user[..]].concat());
    again.assert_err(0, "--add-scram had no effect");
    assert!(again.err.contains("kafka-configs.sh --alter"), "{again:?}");
    let levels = format(&node, &["-s", "-g", "-r", "4.1", "-f", "group.version=1"]);
    assert!(levels.err.contains("--release-version, --feature had no effect"), "{levels:?}");
}

/// A text that Kafka's tool does not accept as a voter is not accepted here either.
#[test]
fn initial_controllers_that_cannot_be_meant_are_refused() {
    let node = Node::dynamic(2);
    for bad in [
        "localhost:8020:K90IZ-0DRNazJ49kCZ1EMQ",
        "@localhost:8020:K90IZ-0DRNazJ49kCZ1EMQ",
        "-1@localhost:8020:K90IZ-0DRNazJ49kCZ1EMQ",
        "blah@localhost:8020:K90IZ-0DRNazJ49kCZ1EMQ",
        "2@",
        "2@[2001:4860:4860::8888:8020:__0IZ-0DRNazJ49kCZ1EMQ",
        "2@localhost8020K90IZ-0DRNazJ49kCZ1EMQ",
        "2@[2001:4860:4860::8888]8020:__0IZ-0DRNazJ49kCZ1EMQ",
        "2@[2001:4860:4860::8888]:8020__0IZ-0DRNazJ49kCZ1EMQ",
        "2@[2001:4860:4860::8888]:8020m:__0IZ-0DRNazJ49kCZ1EMQ",
        "2@[2001:4860:4860::8888]:-8020:__0IZ-0DRNazJ49kCZ1EMQ",
        "2@[2001:4860:4860::8888]:666666:__0IZ-0DRNazJ49kCZ1EMQ",
        "2@[2001:4860:4860::8888]:8020:%_0IZ-0DRNazJ49kCZ1EMQ",
        "2@[2001:4860:4860::8888]:8020:",
        "2@h:1:K90IZ-0DRNazJ49kCZ1EMQ,2@h:2:__0IZ-0DRNazJ49kCZ1EMQ",
    ] {
        let answer = format(&node, &[&format!("--initial-controllers={bad}")]);
        assert_eq!(answer.exit_code, 2, "{bad}: {answer:?}");
        assert!(answer.err.contains("nitial controller"), "{bad}: {answer:?}");
        assert!(!node.dir().exists(), "{bad} wrote something");
    }
    let list = "100@192.128.0.100:800:K90IZ-0DRNazJ49kCZ1EMQ,\
                2@[2001:4860:4860::8888]:8020:__0IZ-0DRNazJ49kCZ1EMQ";
    assert_eq!(format(&node, &["-I", list]).exit_code, 0);
    assert_eq!(
        voters(&node.dir()),
        [
            "100-K90IZ-0DRNazJ49kCZ1EMQ CONTROLLER://192.128.0.100:800",
            "2-__0IZ-0DRNazJ49kCZ1EMQ CONTROLLER://2001:4860:4860::8888:8020"
        ]
    );
}

#[test]
fn refusals_write_nothing_and_say_what_to_do() {
    let dynamic = Node::dynamic(1);
    let fixed = Node::fixed(1);
    for (node, flags, hint) in [
        (&dynamic, &[][..], "--standalone, --initial-controllers, or --no-initial-controllers"),
        (&dynamic, &["-s", "-N"], "exclude each other"),
        (&dynamic, &["-I", "1@h:1"], "id@host:port:directory"),
        (&dynamic, &["-s", "-f", "kraft.version=0"], "Cannot set kraft.version to 0"),
        (&dynamic, &["-s", "-f", "foo=1"], "Unsupported feature: foo"),
        (&dynamic, &["-s", "-r", "2.8"], "supported are"),
        (
            &dynamic,
            &["-s", "-r", "3.4", "-S", "SCRAM-SHA-256=[name=a,password=b]"],
            "3.5-IV2 or later",
        ),
        (
            &dynamic,
            &[
                "-s",
                "-S",
                "SCRAM-SHA-256=[name=a,password=b]",
                "-S",
                "SCRAM-SHA-256=[name=a,password=c]",
            ],
            "names a twice",
        ),
        (&dynamic, &["-s", "--nonsense"], "unexpected argument '--nonsense'"),
        (&fixed, &["-s"], "cannot specify controller.quorum.voters"),
        (&fixed, &["-f", "kraft.version=1"], "Cannot set kraft.version to 1"),
    ] {
        let answer = format(node, flags);
        assert_eq!(answer.exit_code, 2, "{flags:?}: {answer:?}");
        assert!(answer.err.contains(hint), "{flags:?}: {answer:?}");
        assert!(!node.dir().exists(), "{flags:?} wrote something");
    }
    let answer = quorate(&["storage", "format", "-c", &dynamic.file()]);
    assert!(answer.exit_code == 2 && answer.err.contains("--cluster-id <ID>"));
    let answer = quorate(&["storage", "format", "-t", "x", "-c", "/no/such/file"]);
    assert!(answer.exit_code == 2 && answer.err.contains("/no/such/file"));
}

#[test]
fn a_directory_that_cannot_be_written_is_named() {
    let node = Node::dynamic(1);
    std::fs::write(node.dir(), "a file").unwrap();
    let answer = format(&node, &["-s"]);
    assert_ne!(answer.exit_code, 0);
    assert!(answer.err.contains(&node.dir().display().to_string()), "{answer:?}");
}

#[test]
fn info_tells_what_is_there_and_what_is_wrong() {
    let node = Node::dynamic(1);
    let file = node.file();
    let missing = quorate(&["storage", "info", "-c", &file]);
    assert_eq!(missing.exit_code, 1);
    assert!(missing.out.contains("Found problem:") && missing.out.contains("does not exist"));
    std::fs::create_dir(node.dir()).unwrap();
    let empty = quorate(&["storage", "info", "-c", &file]);
    assert!(empty.exit_code == 1 && empty.out.contains("is not formatted."), "{empty:?}");
    assert_eq!(format(&node, &["-s"]).exit_code, 0);
    let good = quorate(&["storage", "info", "-c", &file]);
    assert_eq!(good.exit_code, 0);
    assert!(good.out.contains(&format!("Found metadata: {{cluster.id={CLUSTER}, directory.id=")));
}

#[test]
fn info_names_a_second_metadata_log() {
    let node = Node::dynamic(1);
    let (file, first) = (node.file(), node.dir());
    let second = first.with_file_name("second");
    let text = std::fs::read_to_string(&file).unwrap();
    let [one, both] =
        [first.display().to_string(), format!("{},{}", first.display(), second.display())];
    std::fs::write(&file, text.replace(&format!("log.dirs={one}"), &format!("log.dirs={both}")))
        .unwrap();
    assert_eq!(format(&node, &["-s"]).exit_code, 0);
    quorate(&["storage", "info", "-c", &file]).assert_out(0, "Found log directories");
    std::fs::create_dir(second.join("__cluster_metadata-0")).unwrap();
    quorate(&["storage", "info", "-c", &file]).assert_out(1, "metadata.log.dir");
}

#[test]
fn random_uuids_parse_and_differ() {
    let one: Uuid = quorate(&["storage", "random-uuid"]).out.trim().parse().unwrap();
    let other: Uuid = quorate(&["storage", "random-uuid"]).out.trim().parse().unwrap();
    assert_ne!(one, other);
}

#[test]
fn unlikely_initial_controllers_get_a_warning() {
    let (one, other) = ("JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A");
    let with = |id, second: &str| {
        format(&Node::dynamic(id), &["--no-probe", "-I", &format!("1@a:1:{one},2@b:1:{second}")])
    };
    assert_eq!(with(2, other).err, "");
    with(3, other).assert_err(0, "does not list this controller (3)");
    with(2, one).assert_err(0, "controllers 1 and 2 the same directory id");
}

#[test]
fn initial_controllers_are_asked_although_the_file_lacks_them() {
    let running = Node::standalone(1);
    let server = running.start();
    let list = format!(
        "1@{}:JEXY6aqzQY-32P5TStzaFg,2@127.0.0.1:1:MvDxzVmcRsaTz33bUuRU6A",
        server.await_active()
    );
    let node = Node::dynamic(2);
    quorate(&["storage", "format", "-t", "cluster-A", "-c", &node.file(), "-I", &list])
        .assert_err(3, "has a quorum already");
}

#[test]
fn start_script_begins_no_new_static_quorum() {
    let node = Node::new(1, "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.1:1");
    format(&node, &["-g", "--only-join"]).assert_err(3, "no other voter responds");
    assert!(!node.dir().join("meta.properties").exists());
    format(&node, &[]);
    assert!(format(&node, &["-g", "--only-join"]).out.contains("already formatted"));
}

#[test]
fn empty_voter_is_no_quorum_to_join() {
    let all = crate::support::three::three_with(&[], &[]);
    let _empty = all[0].start();
    all[0].await_readyz(503);
    std::fs::remove_dir_all(all[1].node.dir()).unwrap();
    let join = ["storage", "format", "-t", "cluster-A", "-c", &all[1].node.file(), "--only-join"];
    crate::support::wait_for("it reports its empty log", || {
        let reports = quorate_server::survey::questions::reports_at(
            &[all[0].address.clone()],
            &Default::default(),
        );
        reports.into_values().flatten().find(|it| it.has_empty_log)
    });
    quorate(&join).assert_err(3, "no other voter responds that has records");
}

#[test]
fn proxy_is_no_voter_to_join() {
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = proxy.local_addr().unwrap();
    std::thread::spawn(move || proxy.incoming().for_each(drop));
    let node = Node::new(1, &format!("controller.quorum.voters=1@127.0.0.1:9093,2@{address}"));
    format(&node, &["-g", "--only-join"]).assert_err(3, "no other voter responds");
    format(&node, &["-g", "--only-join"]).assert_err(3, &format!("a voter may run at {address}"));
}

#[test]
fn new_directories_are_not_the_same_metadata() {
    let [one, two] = [1, 2].map(Node::standalone);
    let [one, two] = [&one, &two].map(|it| it.dir().display().to_string());
    crate::support::quorate(&["diff", &one, &two]).assert_err(2, "it has no records");
}

#[test]
fn user_for_a_joining_controller_is_reported_as_not_added() {
    let user = ["--add-scram", "SCRAM-SHA-512=[name=bob,password=two]"];
    format(&Node::dynamic(1), &[&["-N"], &user[..]].concat()).assert_err(0, "adds no user");
    assert!(
        !format(&Node::dynamic(1), &[&["-s"], &user[..]].concat()).err.contains("adds no user")
    );
}

#[test]
fn feature_with_two_levels_is_reported() {
    let twice = ["-s", "-f", "group.version=1", "-f", "group.version=0"];
    format(&Node::dynamic(1), &twice).assert_err(0, "two levels, so 1 has no effect");
}

/// The messages called the only log a second one, and advised to move it away.
#[test]
fn one_directory_under_two_names_is_refused() {
    const SAME: &str = "are the same directory";
    let node = Node::dynamic(1);
    let (file, dir) = (node.file(), node.dir());
    let other = dir.with_file_name("other");
    let right = std::fs::read_to_string(&file).unwrap();
    let wrong = format!("{right}\nlog.dirs={},{}\n", dir.display(), other.display());
    std::os::unix::fs::symlink(dir.file_name().unwrap(), &other).unwrap();
    std::fs::write(&file, &wrong).unwrap();
    format(&node, &["--standalone"]).assert_err(2, SAME);
    assert!(!dir.join("meta.properties").exists());

    std::fs::write(&file, &right).unwrap();
    assert_eq!(format(&node, &["--standalone"]).exit_code, 0);
    std::fs::write(&file, &wrong).unwrap();
    let assert_all_refuse = || {
        quorate(&["storage", "info", "-c", &file]).assert_err(2, SAME);
        quorate(&["server", &file]).assert_err(2, SAME);
        quorate(&["quorum", "replace-controller", "--config", &file]).assert_err(2, SAME);
    };
    assert_all_refuse();

    std::fs::remove_file(&other).unwrap();
    std::fs::create_dir(&other).unwrap();
    let log = "__cluster_metadata-0";
    std::os::unix::fs::symlink(dir.join(log), other.join(log)).unwrap();
    assert_all_refuse();
}
