//! Runs every command of the documents exactly as written, like a new user.

use quorate_interop::{KafkaVersion, TestResult, ensure, run_guide, run_guide_on_a_machine};
use std::io::Write as _;

#[test]
fn from_nothing_to_a_quorum_that_is_lost_and_recovered() -> TestResult<()> {
    let pages = [
        "docs/guide/first-quorum.md",
        "docs/guide/upgrade.md",
        "docs/guide/monitor.md",
        "docs/guide/drills.md",
        "docs/guide/explain.md",
        "docs/guide/audit.md",
        "docs/guide/fsck.md",
        "docs/guide/verify.md",
        "docs/guide/what-if.md",
        "docs/guide/shadow.md",
        "docs/guide/backup.md",
        "docs/guide/recover.md",
    ];
    let printed = run_guide("guide", &pages, KafkaVersion::V4_3_0)?;
    for expected in [
        "Created topic greetings.",
        "hello",
        "Created topic after-the-loss.",
        "Transferred leadership from controller",
        "Created topic while-it-hung.",
        "Created topic while-it-was-gone.",
        "Created topic with-two-of-three.",
        "offline until one of these returns: broker 11",
        "nothing is being reassigned",
        // What happened, and what would happen.
        "CreateTopics by User:ANONYMOUS at 127.0.0.1",
        "topic watched: {",
        "the same metadata",
        "have one replica and nothing to compare",
        "the quorum keeps working and can lose 0 more voter(s)",
        "BLOCKED by broker 11: it supports metadata.version 7 to 30",
        "**No divergence.**",
        // The results of the restore from the backup, and of the recovery from one disk of three.
        "1 topic(s) deleted since are back, and empty",
        "Topic: greetings",
        "This was a preview",
        "Controller 2 is a voter again, with directory id",
        "CONTROLLER://127.0.0.1:9193",
    ] {
        ensure!(printed.contains(expected), "{expected:?} was not printed:\n{printed}");
    }
    Ok(())
}

#[test]
fn new_broker_is_filled_by_the_guide() -> TestResult<()> {
    let pages = ["docs/guide/first-quorum.md", "docs/guide/balance.md", "docs/guide/goals.md"];
    let printed = run_guide("guide-balance", &pages, KafkaVersion::V4_3_0)?;
    for expected in
        ["The load was measured for ", "\ncompleted\n", "AddBrokers([13])", "fair share"]
    {
        ensure!(printed.contains(expected), "{expected:?} was not printed:\n{printed}");
    }
    Ok(())
}

#[test]
fn balancer_takes_the_place_of_cruise_control() -> TestResult<()> {
    let pages = ["docs/guide/first-quorum.md", "docs/guide/balancer-strimzi.md"];
    let printed = run_guide("guide-strimzi", &pages, KafkaVersion::V4_3_0)?;
    for expected in ["loadAfterOptimization", "\"Completed\""] {
        ensure!(printed.contains(expected), "{expected:?} was not printed:\n{printed}");
    }
    Ok(())
}

/// The controllers are Kafka's until the migration has ended. Then Quorate takes over, and hands back.
#[test]
fn cluster_migrates_from_zookeeper_to_quorate_and_to_kafkas_controllers() -> TestResult<()> {
    let pages = ["docs/guide/migrate-zookeeper.md"];
    let printed = run_guide("guide-zookeeper", &pages, KafkaVersion::V3_9_1)?;
    for expected in [
        "Next step: start the KRaft controllers with the settings of the migration.",
        "CONTINUE: restart broker(s) 1, 2 with the settings of the migration, one after the other",
        "Next step: restart broker(s) 1, 2 in KRaft mode, one after the other.",
        "Next step: decide whether to end the migration.",
        "Next step: restart the controllers without the settings of the migration",
        "Next step: stop ZooKeeper, which is no longer needed.",
        "Created topic created-with-quorate.",
        "Topic: created-with-quorate",
        "before the migration\n",
    ] {
        ensure!(printed.contains(expected), "{expected:?} was not printed:\n{printed}");
    }
    Ok(())
}

#[test]
fn the_first_commands_of_all_start_a_controller() -> TestResult<()> {
    let printed = run_guide("guide-readme", &["README.md"], KafkaVersion::V4_3_0)?;
    ensure!(printed.contains("LeaderId:               1"), "no leader:\n{printed}");
    Ok(())
}

/// Starts the command of the systemd unit, with the user and directories that the page creates.
const AS_THE_SERVICE: &str = "\
UNIT=/etc/systemd/system/quorate.service
USER=$(sed -n 's/^User=//p' $UNIT)
runuser -u $USER -- $(sed -n 's/^ExecStart=//p' $UNIT) &
quorate quorum --bootstrap 127.0.0.1:9093 status
";

#[test]
fn a_service_has_its_user_and_directories() -> TestResult<()> {
    if !rustix::process::getuid().is_root() {
        let _ =
            writeln!(std::io::stderr(), "\nLEFT OUT: a test that makes users, which takes root");
        return Ok(());
    }
    let pages = ["docs/guide/install.md"];
    let printed =
        run_guide_on_a_machine("guide-install", &pages, AS_THE_SERVICE, KafkaVersion::V4_3_0)?;
    ensure!(printed.contains("LeaderId:               1"), "no leader:\n{printed}");
    Ok(())
}
