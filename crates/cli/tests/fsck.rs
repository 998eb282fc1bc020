//! `quorate fsck`, `diff` and `recover` on a directory that `quorate storage format` made and on
//! logs of real Kafka: exit codes and what is printed.

use crate::support::killed::voter;
use crate::support::{answer_of, binary, quorate};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// A directory with the log and the snapshots of real Kafka, formatted by hand.
fn directory(temp: &TempDir) -> PathBuf {
    voter(temp, "node", (1, 'Q'))
}

#[test]
fn fsck_ends_with_0_for_warnings_and_with_1_for_problems() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = directory(&temp);
    fs::remove_file(root.join("__cluster_metadata-0/quorum-state")).expect("can be removed");
    let path = root.to_str().expect("text");
    let clean = quorate(&["fsck", path]);
    clean.assert_out(0, "warning [no-quorum-state]");
    let json = quorate(&["fsck", path, "--json"]);
    let json: serde_json::Value = serde_json::from_str(&json.out).expect("JSON");
    assert_eq!((&json["clean"], &json["log"]["end"]), (&true.into(), &42.into()));

    let foreign = quorate(&["fsck", path, "--cluster-id", "another"]);
    foreign.assert_out(1, "problem [foreign-cluster]");
    assert_eq!(quorate(&["fsck"]).exit_code, 2);
    assert_eq!(quorate(&["fsck", path, "--node-id", "x"]).exit_code, 2);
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
    let both = quorate(&["fsck", new, old]).out;
    let of_old = both.split(&format!("{old}: node 1")).nth(1).expect("its own part");
    assert!(of_old.contains("log        offsets 0 to 42"), "{both}");
    let of_new = both.split(&format!("{old}: node 1")).next().expect("the part before");
    assert!(of_new.contains("log        offsets 0 to 0"), "{both}");
    // The advice does not depend on which of them is named first.
    for text in [both, quorate(&["fsck", old, new]).out] {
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
    same.assert_err(0, "may have later changes");
    same.assert_out(0, "as of offset 42 epoch 1");
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let other = here.join("../metadata/tests/fixtures/4.3.0/broker-11");
    let copy = temp.path().join("other");
    fs::create_dir_all(copy.join("__cluster_metadata-0")).expect("can be made");
    let name = "00000000000000000000.log";
    fs::copy(other.join(name), copy.join("__cluster_metadata-0").join(name)).expect("can be");
    let different = quorate(&["diff", path, copy.to_str().expect("text"), "--json"]);
    assert_eq!(different.exit_code, 1, "{}", different.err);
    let json: serde_json::Value = serde_json::from_str(&different.out).expect("JSON");
    assert!(json["differences"].as_array().is_some_and(|it| !it.is_empty()));
    assert_eq!(json["b"]["offset"], 42);
    assert_eq!(quorate(&["diff", path, "/no/such/thing"]).exit_code, 2);
    assert_eq!(quorate(&["diff", path]).exit_code, 2);
}

#[test]
fn recover_previews_refuses_and_writes() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = directory(&temp);
    let path = root.to_str().expect("text");
    let log = root.join("__cluster_metadata-0/00000000000000000042.log");
    let preview = quorate(&["recover", path, "--no-probe", "--trust-clock"]);
    preview.assert_out(0, "Could be lost");
    let refused = quorate(&["recover", path, "--no-probe", "--trust-clock", "--execute"]);
    assert_eq!(refused.exit_code, 3);
    assert!(refused.err.contains("--accept-loss") && !log.exists());
    let done =
        quorate(&["recover", path, "--no-probe", "--trust-clock", "--execute", "--accept-loss"]);
    assert_eq!(done.exit_code, 0, "{}", done.err);
    assert!(log.exists() && done.out.contains("manifest.json"), "{}", done.out);
    // The same from within the directory.
    let again = answer_of(
        binary()
            .args([
                "recover",
                ".",
                "--no-probe",
                "--trust-clock",
                "--execute",
                "--ignore-majority",
                "--accept-loss",
                "--backup-dir",
                "../copies",
            ])
            .current_dir(&root),
    );
    assert_eq!(again.exit_code, 0, "{}", again.err);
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
        assert_eq!(wrong.exit_code, 2, "{args:?}");
        assert!(wrong.err.contains(why), "{args:?}: {}", wrong.err);
    }
}

#[test]
fn after_a_change_of_addresses_recover_does_not_call_the_voters_former_ones() {
    let temp = TempDir::new().expect("a temporary folder");
    let nodes = [("c1", (1, 'Q')), ("c2", (2, 'g')), ("c3", (3, 'w'))];
    let directories = nodes.map(|(name, node)| voter(&temp, name, node).display().to_string());
    let mut args = vec!["recover", "--no-probe", "--trust-clock", "--execute"];
    args.extend(directories.iter().map(String::as_str));
    for change in ["1=new1:9093", "2=new2:9093", "3=new3:9093"] {
        args.extend(["--set-endpoint", change]);
    }
    let done = quorate(&args);
    let said = &done.out;
    assert_eq!(done.exit_code, 0, "{}", done.err);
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

/// The advice for a copy is to format it, and that would erase the only log.
#[test]
fn link_to_a_directory_is_no_copy() {
    let temp = TempDir::new().unwrap();
    let (dir, link) = (directory(&temp), temp.path().join("link"));
    std::os::unix::fs::symlink(&dir, &link).unwrap();
    answer_of(binary().arg("fsck").args([dir, link])).assert_err(2, "are the same directory");
}

#[test]
fn backup_has_no_node_to_expect() {
    let backup = tempfile::tempdir().unwrap();
    std::fs::write(backup.path().join(quorate_storage::COPY_MANIFEST), "{}").unwrap();
    let answer = quorate(&["fsck", "--node-id", "1", &backup.path().display().to_string()]);
    answer.assert_err(2, "leave --node-id out");
}

#[test]
fn observer_that_has_caught_up_is_clean() {
    let leader = crate::support::running::alone(&[]);
    let observer = leader.observer(2);
    observer.await_ready();
    let (node, _) = observer.stop();
    let answer = quorate(&["fsck", &node.dir().display().to_string()]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
}

#[test]
fn manifest_that_is_no_text_is_damaged() {
    let backup = tempfile::tempdir().unwrap();
    let check = |content: &[u8]| {
        std::fs::write(backup.path().join(quorate_storage::COPY_MANIFEST), content).unwrap();
        quorate(&["fsck", &backup.path().display().to_string()]).out
    };
    assert!(check(b"\xff").contains(quorate_storage::COPY_MANIFEST));
}

#[test]
fn diff_refuses_a_snapshot_whose_name_has_no_offset() {
    let temp = TempDir::new().expect("a temporary folder");
    let (root, copy) = (directory(&temp), temp.path().join("saved.checkpoint"));
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../storage/tests/fixtures");
    let snapshot =
        "4.3.0/controller-1/__cluster_metadata-0/00000000000000000474-0000000002.checkpoint";
    fs::copy(fixtures.join(snapshot), &copy).expect("can be copied");
    let [root, copy] = [root, copy].map(|it| it.display().to_string());
    let answer = quorate(&["diff", &root, &copy]);
    assert!(answer.exit_code != 0 && answer.err.contains("its original name"), "{answer:?}");
    assert_eq!(quorate(&["diff", &copy, &copy]).exit_code, 0);
}
