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
    ask(&["what-if", "--decommission", "11"]).assert_err(1, "knows no topics");
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().to_str().unwrap();
    ask(&["backup", "--once", "--to", backup]).assert_err(0, "Back up ZooKeeper");
    quorate(&["restore", "--from", backup, "--dry-run"]).assert_out(0, "middle of a migration");
}
