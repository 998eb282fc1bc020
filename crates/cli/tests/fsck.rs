//! `quorate fsck`, `diff` and `recover` on a directory that `quorate storage format` made and on
//! logs of real Kafka: exit codes and what is printed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

fn quorate(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate")).args(args).output().expect("it starts")
}

fn out(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn err(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A directory with the log and the snapshots of real Kafka, formatted by hand.
fn directory(temp: &TempDir) -> PathBuf {
    voter(temp, "node", (1, 'Q'))
}

/// The same for each of the three voters, given its id and the last letter of its directory's id.
fn voter(temp: &TempDir, name: &str, (id, letter): (i32, char)) -> PathBuf {
    let root = temp.path().join(name);
    let dir = root.join("__cluster_metadata-0");
    fs::create_dir_all(&dir).expect("can be made");
    let meta = format!(
        "version=1\ncluster.id=AAAAAAAAQACAAAAAAAAAAA\nnode.id={id}\n\
         directory.id=wAAAAAAAQACAAAAAAAAAA{letter}\n"
    );
    fs::write(root.join("meta.properties"), meta).expect("can be written");
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let logs = here.join(format!("../metadata/tests/fixtures/4.3.0-3controllers-killed9/c{id}"));
    for entry in fs::read_dir(logs).expect("fixtures are there") {
        let from = entry.expect("readable").path();
        let name = from.file_name().expect("has a name");
        let to = if name == "bootstrap.checkpoint" { &root } else { &dir };
        fs::write(to.join(name), fs::read(&from).expect("readable")).expect("can be written");
    }
    root
}

#[test]
fn fsck_ends_with_0_for_warnings_and_with_1_for_problems() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = directory(&temp);
    let path = root.to_str().expect("text");
    let clean = quorate(&["fsck", path]);
    assert_eq!(clean.status.code(), Some(0), "{}", out(&clean));
    assert!(out(&clean).contains("warning [no-quorum-state]"), "{}", out(&clean));
    let json = quorate(&["fsck", path, "--json"]);
    let json: serde_json::Value = serde_json::from_slice(&json.stdout).expect("JSON");
    assert_eq!((&json["clean"], &json["log"]["end"]), (&true.into(), &42.into()));

    let foreign = quorate(&["fsck", path, "--cluster-id", "another"]);
    assert_eq!(foreign.status.code(), Some(1));
    assert!(out(&foreign).contains("problem [foreign-cluster]"), "{}", out(&foreign));
    assert_eq!(quorate(&["fsck"]).status.code(), Some(2));
    assert_eq!(quorate(&["fsck", path, "--node-id", "x"]).status.code(), Some(2));
}

/// A new disk was put first in `log.dirs` and formatted: the cluster's log is in the second directory.
#[test]
fn fsck_prints_each_of_two_logs_under_its_own_directory() {
    let temp = TempDir::new().expect("a temporary folder");
    let old = directory(&temp);
    let new = temp.path().join("newdisk");
    fs::create_dir_all(new.join("__cluster_metadata-0")).expect("can be made");
    let meta = "version=1\ncluster.id=AAAAAAAAQACAAAAAAAAAAA\nnode.id=1\n\
                directory.id=wAAAAAAAQACAAAAAAAAAAg\n";
    fs::write(new.join("meta.properties"), meta).expect("can be written");
    let (old, new) = (old.to_str().expect("text"), new.to_str().expect("text"));
    let both = out(&quorate(&["fsck", new, old]));
    let of_old = both.split(&format!("{old}: node 1")).nth(1).expect("its own part");
    assert!(of_old.contains("log        offsets 0 to 42"), "{both}");
    let of_new = both.split(&format!("{old}: node 1")).next().expect("the part before");
    assert!(of_new.contains("log        offsets 0 to 0"), "{both}");
    // The advice does not depend on which of them is named first.
    for text in [both, out(&quorate(&["fsck", old, new]))] {
        assert!(text.contains("ends at offset 42 in epoch 1, "), "{text}");
        assert!(text.contains("ends at offset 0 in epoch 0"), "{text}");
        assert!(text.contains("Find out which log is the cluster's"), "{text}");
    }
}

#[test]
fn diff_ends_with_1_where_something_differs() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = directory(&temp);
    let path = root.to_str().expect("text");
    let same = quorate(&["diff", path, path]);
    assert_eq!(same.status.code(), Some(0), "{}", err(&same));
    assert!(out(&same).contains("as of offset 42 epoch 1"), "{}", out(&same));
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let other = here.join("../metadata/tests/fixtures/4.3.0/broker-11");
    let copy = temp.path().join("other");
    fs::create_dir_all(copy.join("__cluster_metadata-0")).expect("can be made");
    let name = "00000000000000000000.log";
    fs::copy(other.join(name), copy.join("__cluster_metadata-0").join(name)).expect("can be");
    let different = quorate(&["diff", path, copy.to_str().expect("text"), "--json"]);
    assert_eq!(different.status.code(), Some(1), "{}", err(&different));
    let json: serde_json::Value = serde_json::from_slice(&different.stdout).expect("JSON");
    assert!(json["differences"].as_array().is_some_and(|it| !it.is_empty()));
    assert_eq!(json["b"]["offset"], 42);
    assert_eq!(quorate(&["diff", path, "/no/such/thing"]).status.code(), Some(2));
    assert_eq!(quorate(&["diff", path]).status.code(), Some(2));
}

#[test]
fn recover_previews_refuses_and_writes() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = directory(&temp);
    let path = root.to_str().expect("text");
    let log = root.join("__cluster_metadata-0/00000000000000000042.log");
    let preview = quorate(&["recover", path, "--no-probe"]);
    assert_eq!(preview.status.code(), Some(0), "{}", err(&preview));
    assert!(out(&preview).contains("Could be lost"), "{}", out(&preview));
    let refused = quorate(&["recover", path, "--no-probe", "--execute"]);
    assert_eq!(refused.status.code(), Some(3));
    assert!(err(&refused).contains("--accept-loss") && !log.exists());
    let done = quorate(&["recover", path, "--no-probe", "--execute", "--accept-loss"]);
    assert_eq!(done.status.code(), Some(0), "{}", err(&done));
    assert!(log.exists() && out(&done).contains("manifest.json"), "{}", out(&done));
    // The same from within the directory.
    let again = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args([
            "recover",
            ".",
            "--no-probe",
            "--execute",
            "--ignore-majority",
            "--accept-loss",
            "--backup-dir",
            "../copies",
        ])
        .current_dir(&root)
        .output()
        .expect("it starts");
    assert_eq!(again.status.code(), Some(0), "{}", err(&again));
    let copies = fs::read_dir(temp.path().join("copies")).expect("readable").flatten();
    let named = |name: &str| name.starts_with("node.before-recover-");
    assert!(copies.map(|it| it.file_name()).any(|name| named(&name.to_string_lossy())));
    for (args, why) in [
        (&["recover"][..], "<DIR>"),
        (&["recover", path, "--voters", "x"], "--voters"),
        (&["recover", path, "--set-endpoint", "1"], "--set-endpoint"),
        (&["recover", path, "--probe", "nowhere"], "--probe"),
    ] {
        let wrong = quorate(args);
        assert_eq!(wrong.status.code(), Some(2), "{args:?}");
        assert!(err(&wrong).contains(why), "{args:?}: {}", err(&wrong));
    }
}

#[test]
fn after_a_change_of_addresses_recover_does_not_call_the_voters_former_ones() {
    let temp = TempDir::new().expect("a temporary folder");
    let nodes = [("c1", (1, 'Q')), ("c2", (2, 'g')), ("c3", (3, 'w'))];
    let directories = nodes.map(|(name, node)| voter(&temp, name, node).display().to_string());
    let mut args = vec!["recover", "--no-probe", "--execute"];
    args.extend(directories.iter().map(String::as_str));
    for change in ["1=new1:9093", "2=new2:9093", "3=new3:9093"] {
        args.extend(["--set-endpoint", change]);
    }
    let done = quorate(&args);
    let said = out(&done);
    assert_eq!(done.status.code(), Some(0), "{}", err(&done));
    for wanted in [
        "Lost: nothing",
        "WARNING: only ONE controller of a cluster may be recovered",
        "controller.quorum.bootstrap.servers=new1:9093,new2:9093,new3:9093",
        "and the other voters: ",
        "`quorate quorum --bootstrap new1:9093,new2:9093,new3:9093 status`",
    ] {
        assert!(said.contains(wanted), "no {wanted:?} in {said}");
    }
    for wrong in ["replace-controller", "not a voter any more", "truncation"] {
        assert!(!said.contains(wrong), "{wrong:?} in {said}");
    }
}
