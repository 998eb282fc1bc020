//! What the commands say about a quorum that has not copied the metadata from ZooKeeper yet.

use crate::support::running::alone;
use crate::support::{free_ports, quorate};

#[test]
fn empty_quorum_is_not_taken_for_the_cluster() {
    let it = alone(&[
        "zookeeper.metadata.migration.enable=true",
        "inter.broker.listener.name=PLAINTEXT",
        &format!("zookeeper.connect=127.0.0.1:{}", free_ports(1)[0]),
    ]);
    let ask = |line: &[&str]| quorate(&[line, &["-b", &it.address]].concat());
    it.status_with("knows no topics");
    ask(&["explain", "partitions"]).assert_err(1, "knows no topics");
    for question in ["--decommission", "--stop", "--fence"] {
        ask(&["what-if", question, "11"]).assert_err(1, "knows no topics");
    }
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().to_str().unwrap();
    ask(&["backup", "--once", "--to", backup]).assert_err(0, "Back up ZooKeeper");
    quorate(&["restore", "--from", backup, "--dry-run"]).assert_out(0, "middle of a migration");
}

#[test]
fn controller_does_not_take_the_directory_of_a_broker_in_zookeeper_mode() {
    let node = crate::support::Node::fixed(1);
    let (file, text) =
        (node.dir().join("meta.properties"), "version=0\nbroker.id=1\ncluster.id=x\n");
    std::fs::create_dir_all(node.dir()).and_then(|()| std::fs::write(&file, text)).unwrap();
    let (exit_code, log) = node.spawn(&[]).end();
    assert!(exit_code == Some(3) && log.contains("a directory of its own"), "{log}");
    assert_eq!(std::fs::read_to_string(file).unwrap(), text);
    quorate(&["fsck", node.dir().to_str().unwrap()]).assert_out(0, "zookeeper-era");
}
