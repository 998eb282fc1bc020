//! The mistakes of `operator_mistakes.rs` in quorums with both Kafka's and Quorate's controllers. A Kafka controller
//! accepts the log of another quorum, and acknowledged changes can be lost with it. So this tests less: a Quorate
//! controller never truncates or replaces a record that was committed on its disk.
use quorate_interop::{
    Controller, Failure, KafkaVersion, ManagedQuorum, Quorum, QuorumBuilder, TestResult, Tool,
    ensure,
};
use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;

const OURS: i32 = 3001;
/// Both are Kafka's controllers. The mistake happens on `WRONG`.
const WRONG: i32 = 3002;
const OTHER: i32 = 3003;
const ALL: [i32; 3] = [OURS, WRONG, OTHER];
const VERSION: KafkaVersion = KafkaVersion::V4_3_0;
const REPAIR: &str = "quorate quorum replace-controller";

/// Starts one Quorate and two Kafka controllers, and makes three changes that all of them have. Returns Quorate's log
/// up to there.
fn start(builder: QuorumBuilder) -> TestResult<(ManagedQuorum, Vec<u8>)> {
    let java = Controller::Java(VERSION);
    let builder = builder.voter(Controller::Quorate).voter(java).voter(java);
    let mut site = ManagedQuorum::new(builder.start()?);
    site.change(&ALL, 3)?;
    site.await_all_changes(&ALL)?;
    let log = log_of_ours(&site)?;
    // Everything before an acknowledged change is committed.
    site.change(&ALL, 1)?;
    site.await_all_changes(&ALL)?;
    Ok((site, log))
}

fn log_of_ours(site: &ManagedQuorum) -> TestResult<Vec<u8>> {
    let name = "__cluster_metadata-0/00000000000000000000.log";
    let path: PathBuf = site.quorum.controllers[&OURS].dir().join(name);
    fs::read(&path).map_err(|e| Failure(format!("{}: {e}", path.display())))
}

/// Restarts all controllers, the wrong one first. Quorate's controller must either work with the others, or refuse
/// their log and say so.
fn restart_and_check(mut site: ManagedQuorum, committed: &[u8]) -> TestResult<()> {
    for change in [9, 10] {
        site.power_cut();
        site.quorum.controller(WRONG).start()?;
        site.wait("the wrong one listens", |it| {
            let address = it.quorum.controllers[&WRONG].address();
            TcpStream::connect(&address).map(drop).map_err(|e| Failure(format!("{address}: {e}")))
        })?;
        let before = fs::read(site.quorum.controllers[&OURS].log()).unwrap_or_default().len();
        for id in [OURS, OTHER] {
            site.quorum.controller(id).start()?;
        }
        site.wait("ours works with the others, or refuses", |it| {
            let said = fs::read(it.quorum.controllers[&OURS].log()).unwrap_or_default();
            if String::from_utf8_lossy(&said[before..]).contains(REPAIR) {
                return Ok(());
            }
            it.try_change(&ALL, change)?;
            let changes = it.changes_on(OURS)?;
            ensure!(changes.contains(&change), "ours has {changes:?}");
            Ok(())
        })?;
        let log = log_of_ours(&site)?;
        ensure!(log.starts_with(committed), "our controller changed what was committed");
    }
    site.quorum.discard();
    Ok(())
}

#[test]
fn kafkas_lost_disk_is_formatted_as_a_new_quorum() -> TestResult<()> {
    let (mut site, committed) = start(Quorum::builder("mixed-mistake-standalone").dynamic())?;
    site.kill_and_remove(WRONG, &[""])?;
    let cluster = site.quorum.cluster_id.to_string();
    let file = site.quorum.controllers[&WRONG].properties().display().to_string();
    let format = ["format", "-t", &cluster, "-c", &file, "--standalone"];
    site.quorum.tool(VERSION, Tool::Storage, &format)?.ok()?;
    restart_and_check(site, &committed)
}

#[test]
fn mixed_mistake_log_of_kafkas_voter_is_deleted() -> TestResult<()> {
    let (mut site, committed) = start(Quorum::builder("mixed-mistake-removes-log"))?;
    // By this file, Quorate sees that Kafka was the last to run on a directory.
    let index = "__cluster_metadata-0/00000000000000000000.timeindex";
    ensure!(site.quorum.controllers[&WRONG].dir().join(index).exists(), "Kafka has no {index}");
    site.kill_and_remove(WRONG, &["__cluster_metadata-0"])?;
    restart_and_check(site, &committed)
}
