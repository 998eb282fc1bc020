//! Runs the commands of the project's documents exactly as written, so that they work for readers.

use crate::binary::workspace_root;
use crate::documents::{blocks, read_page};
use crate::{Failure, KafkaVersion, Process, TestResult, Tool, WorkDir, ensure, quorate_binary};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Timeout for all commands of all pages. Some start a dozen JVMs.
const ALL_COMMANDS: Duration = Duration::from_secs(600);
const HEAP_MIB: u32 = 256;
/// Kafka's scripts that the pages call, with the classes that they start.
const SERVER: (&str, &str) = ("kafka-server-start.sh", "kafka.Kafka");
const TOOLS: [(&str, Tool); 10] = [
    ("kafka-storage.sh", Tool::Storage),
    ("kafka-topics.sh", Tool::Topics),
    ("kafka-acls.sh", Tool::Acls),
    ("kafka-configs.sh", Tool::Configs),
    ("kafka-console-producer.sh", Tool::ConsoleProducer),
    ("kafka-console-consumer.sh", Tool::ConsoleConsumer),
    ("kafka-features.sh", Tool::Features),
    ("kafka-metadata-quorum.sh", Tool::MetadataQuorum),
    ("kafka-leader-election.sh", Tool::LeaderElection),
    ("kafka-reassign-partitions.sh", Tool::ReassignPartitions),
];

/// The same for ZooKeeper, which only releases before 4.0 contain.
const ZOOKEEPER: [(&str, &str); 2] = [
    ("zookeeper-server-start.sh", "org.apache.zookeeper.server.quorum.QuorumPeerMain"),
    ("zookeeper-shell.sh", "org.apache.zookeeper.ZooKeeperMainWithTlsSupportForKafka -server"),
];

/// Prepares the environment for [`run_guide_on_a_machine`]: the built project in its folder, and a system that the
/// commands may change. None of the changes are visible outside.
const A_MACHINE: &str = "\
mount --make-rprivate /
cp -a /etc ../etc
mount --bind ../etc /etc
for folder in /var/lib /usr/local/bin; do mount -t tmpfs own $folder; done
ln -s \"$SOURCES/deploy\" deploy
mkdir -p target/release
ln -s \"$(readlink -f ../bin/quorate)\" target/release/quorate
rm ../bin/quorate
";

/// Runs the blocks marked `sh` of these pages one after the other in one shell, in an empty folder and a separate
/// network namespace. All processes that they start end with them. Returns the output.
pub fn run_guide(name: &str, pages: &[&str], kafka: KafkaVersion) -> TestResult<String> {
    follow(name, "", pages, "", kafka)
}

/// Like [`run_guide`], but as root in the project's folder. Runs the script `after` at the end. Needs root.
pub fn run_guide_on_a_machine(
    name: &str,
    pages: &[&str],
    after: &str,
    kafka: KafkaVersion,
) -> TestResult<String> {
    follow(name, A_MACHINE, pages, after, kafka)
}

fn follow(
    name: &str,
    before: &str,
    pages: &[&str],
    after: &str,
    kafka: KafkaVersion,
) -> TestResult<String> {
    let mut work = WorkDir::new(name)?;
    let (bin, folder) = (work.path().join("bin"), work.path().join("folder"));
    for dir in [&bin, &folder] {
        fs::create_dir_all(dir).map_err(|e| Failure(format!("{}: {e}", dir.display())))?;
    }
    write_programs(&bin, kafka)?;
    let mut script = format!("set -euo pipefail\nip link set lo up\n{before}");
    for page in pages {
        let scripts = blocks(&read_page(page)?).into_iter().filter(|block| block.is_script());
        let texts = scripts.map(|it| format!("echo '== {page}, line {}'\n{}", it.line, it.text));
        let text: String = texts.collect();
        ensure!(!text.is_empty(), "no commands in {page}");
        script.push_str(&text);
    }
    script.push_str(&format!("{after}echo '== the end'\n"));
    let file = work.path().join("commands.sh");
    write(&file, &script, 0o644)?;

    // With a timeout, a command that never ends fails the test instead of blocking it.
    let mut command = Command::new("timeout");
    command.args(["600", "unshare"]);
    // Without root, a user namespace is needed to create a network namespace.
    if !rustix::process::getuid().is_root() {
        command.arg("--map-root-user");
    }
    command
        .args(["--net", "--pid", "--mount", "--fork", "--kill-child", "bash"])
        .arg(&file)
        .current_dir(&folder)
        .env("PATH", path_with(&bin))
        .env("TMPDIR", work.path())
        .env("SOURCES", workspace_root());
    let log = work.path().join("output");
    let mut shell = Process::spawn(name, &mut command, &log)?;
    let status = shell.wait_exit(ALL_COMMANDS)?;
    let printed = fs::read_to_string(&log).unwrap_or_default();
    if !status.success() || !printed.contains("== the end") {
        let at = printed.lines().rfind(|line| line.starts_with("== ")).unwrap_or("the beginning");
        let tail = shell.log_tail();
        return Err(Failure(format!("{name}: the commands at {at} ended with {status}:\n{tail}")));
    }
    work.succeeded();
    Ok(printed)
}

fn path_with(bin: &Path) -> std::ffi::OsString {
    let mut path = bin.as_os_str().to_owned();
    if let Some(rest) = std::env::var_os("PATH") {
        path.push(":");
        path.push(rest);
    }
    path
}

/// Writes `quorate` and scripts with the names of Kafka's.
pub fn write_programs(bin: &Path, kafka: KafkaVersion) -> TestResult<()> {
    let quorate = bin.join("quorate");
    symlink(quorate_binary()?, &quorate)
        .map_err(|e| Failure(format!("cannot link {}: {e}", quorate.display())))?;
    let (start, server) = SERVER;
    write_script(&bin.join(start), kafka, "INFO", server)?;
    for (script, tool) in TOOLS {
        write_script(&bin.join(script), kafka.tools(), "ERROR", tool.class(kafka.tools()))?;
    }
    for (script, class) in ZOOKEEPER {
        if kafka == KafkaVersion::V3_9_1 {
            write_script(&bin.join(script), kafka, "ERROR", class)?;
        }
    }
    Ok(())
}

fn write_script(file: &Path, kafka: KafkaVersion, level: &str, class: &str) -> TestResult<()> {
    let java = kafka.java(HEAP_MIB, level)?;
    let words = std::iter::once(java.get_program()).chain(java.get_args());
    let quoted: Vec<String> =
        words.map(|word| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"))).collect();
    write(file, &format!("#!/bin/sh\nexec {} {class} \"$@\"\n", quoted.join(" ")), 0o755)
}

fn write(file: &Path, text: &str, mode: u32) -> TestResult<()> {
    let fault = |e: std::io::Error| Failure(format!("cannot write {}: {e}", file.display()));
    fs::write(file, text).map_err(fault)?;
    fs::set_permissions(file, fs::Permissions::from_mode(mode)).map_err(fault)
}
