//! A controller on a small file system of its own.
#![cfg(target_os = "linux")]

use std::process::Command;

/// Mounts and formats the disk. `$0` is the program, and `$1` the mount point.
const SETUP: &str = r#"
set -e
mount -t tmpfs -o size=16m small "$1"
cat > "$1"/config <<END
process.roles=controller
node.id=1
listeners=CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:9093
log.dirs=$1/log
metadata.max.idle.interval.ms=1
metadata.log.max.record.bytes.between.snapshots=500
END
ip link set lo up
"$0" storage format -t MkU3OEVBNTcwNTJENDM2Qg -c "$1"/config --standalone
"#;

/// Writes some history, crashes, fills the rest of the disk, and starts again.
const FULL: &str = r#"
log=$1/log/__cluster_metadata-0
snapshots() { ls "$log"/*.checkpoint; }
"$0" server "$1"/config &
until [ "$(snapshots | wc -l)" -gt 100 ]; do kill -0 $!; sleep 0.1; done
kill -9 $!; wait $! || true
newest=$(snapshots | tail -n 1)
cat /dev/zero > "$1"/rest || true
"$0" server "$1"/config &
while [ "$(snapshots | tail -n 1)" = "$newest" ]; do kill -0 $!; sleep 0.1; done
"#;

const UNMOUNTED_BEHIND_LINK: &str = r#"
mkdir "$1"/disk
mount -t tmpfs -o size=16m other "$1"/disk
mv "$1"/log/__cluster_metadata-0 "$1"/disk
ln -s "$1"/disk/__cluster_metadata-0 "$1"/log
"$0" server "$1"/config &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
umount --lazy "$1"/disk
wait $! || true
[ -z "$(ls "$1"/disk)" ]
"#;

const UNMOUNTED: &str = r#"
"$0" server "$1"/config &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
umount --lazy "$1"
wait $! || true
ls -R "$1" >&2
[ ! -e "$1"/log/meta.properties ] && [ ! -e "$1"/log/__cluster_metadata-0 ]
"#;

/// The log starts after 0. Its snapshot is deleted, and the disk has no room for it. The next appends fill it.
const SNAPSHOT_DELETED: &str = r#"
log=$1/log/__cluster_metadata-0
printf 'metadata.log.segment.ms=1000\nmetadata.max.retention.bytes=1\nquorate.metadata.min.retention.ms=0\n' >> "$1"/config
"$0" server "$1"/config &
while [ ! -e "$log"/leader-epoch-checkpoint ] || [ -e "$log"/00000000000000000000.log ]; do kill -0 $!; sleep 0.1; done
kill $!; wait $! || true
printf 'metadata.log.segment.ms=600000\nmetadata.max.idle.interval.ms=100\nmetadata.log.max.record.bytes.between.snapshots=9999999\n' >> "$1"/config
said=$(mktemp)
"$0" server "$1"/config 2> "$said" &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
kill -STOP $!
rm -f "$log"/*.checkpoint
cat /dev/zero > "$1"/rest || true
kill -CONT $!
until grep -q 'keeps running' "$said"; do kill -0 $!; sleep 0.1; done
rm "$1"/rest "$said"
wait $! || true
"$0" server "$1"/config &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
"#;

#[test]
fn failed_append_does_not_end_the_process_with_the_last_snapshot() {
    run(SNAPSHOT_DELETED);
}

const NEW_VOLUME: &str = r#"
echo metadata.max.idle.interval.ms=0 >> "$1"/config
"$0" server "$1"/config 2> "$1"/said &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
kill -STOP $!
truncate -s 0 "$1"/log/__cluster_metadata-0/*.log
mount -t tmpfs -o size=16m new "$1"/log
kill -CONT $!
until grep -q 'create the empty folder' "$1"/said; do kill -0 $!; sleep 0.1; done
[ ! -e "$1"/log/meta.properties ]
mkdir "$1"/log/__cluster_metadata-0
wait $! || true
"$0" server "$1"/config &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
"#;

#[test]
fn damaged_log_is_written_to_a_new_volume_on_request() {
    run(NEW_VOLUME);
}

const READ_ONLY: &str = r#"
"$0" server "$1"/config &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
kill $!; wait $! || true
mount -o remount,ro,bind "$1"
"$0" recover "$1"/log --ignore-majority --accept-loss >&2
"#;

#[test]
fn preview_of_a_recovery_names_a_read_only_disk() {
    let said = run(READ_ONLY);
    assert!(said.contains("log is on a read-only file system"), "{said}");
}

const LIMITED_FILES: &str = r#"
(ulimit -f 8; exec "$0" server "$1"/config) || echo "exit code $?" >&2
"#;

#[test]
fn file_beyond_the_limit_of_the_process_is_an_error_with_a_message() {
    let log = run(LIMITED_FILES);
    assert!(log.contains("File too large") && log.ends_with("exit code 1\n"), "{log}");
}

#[test]
fn start_on_a_full_disk_deletes_history() {
    run(FULL);
}

#[test]
fn unmounted_volume_leaves_no_clone() {
    for log in [UNMOUNTED, UNMOUNTED_BEHIND_LINK].map(run) {
        assert!(log.contains("a volume was unmounted"), "{log}");
    }
}

/// Like [`run_isolated`], after an only voter was formatted with `$1/config` and `$1/log`.
pub fn run(script: &str) -> String {
    run_isolated(&[SETUP, script].concat())
}

/// Runs a script with its own mounts, network and processes. `$0` is the program, and `$1` an empty directory. Asserts that it
/// succeeds, and returns its error output.
pub fn run_isolated(script: &str) -> String {
    let mut command = Command::new("timeout");
    command.args([
        "-s",
        "KILL",
        "120",
        "unshare",
        "--map-root-user",
        "--mount",
        "--net",
        "--pid",
        "--kill-child",
    ]);
    let home = tempfile::tempdir().unwrap();
    command.args(["bash", "-c", script, env!("CARGO_BIN_EXE_quorate")]).arg(home.path());
    let ended = command.output().unwrap();
    let log = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(ended.status.success(), "{log}");
    log
}
