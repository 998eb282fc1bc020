//! Runs the tests with real Kafka, two at a time, each in its own process.
use crate::test_programs::{self, ALL_FILES, Job, TestProgram};
use crate::test_task::Size;
use crate::tools::{self, Purpose};
use crate::{maven, real_kafka, slow_machine, steps};

/// How many tests run at the same time. They mostly wait for timeouts, but starting a JVM uses a core for some seconds.
const AT_ONCE: usize = 2;

/// Parts of the names of the tests that CI has no time for. Run them with `cargo xtask drills FILTER` when you change that feature.
const DRILLS_ONLY: [&str; 42] = [
    // CI runs one drill of each kind, for one to three rounds.
    "balancer_cordoned::",
    "balancer_every_step::",
    "balancer_full_size::",
    "migrate_zk_drill::",
    "brokers_of_3_9_1_serve",
    "damage_is_found_on_brokers_of_3_9_1",
    "brokers_of_4_1_1_serve",
    "brokers_of_4_3_0_serve",
    "one_of_ours_among_two_of_kafka",
    "two_of_ours_beside_one_of_kafka_3_9_1",
    "two_of_ours_beside_one_of_kafka_4_1_1",
    "two_of_ours_beside_one_of_kafka_4_4_0",
    "a_static_quorum_survives",
    "three_with_brokers_of_4_3_0",
    "five_with_brokers_of",
    "one_of_ours_takes_the_snapshot_of_kafka",
    "one_of_kafka_takes_the_snapshot_of_ours",
    "quorum_of_kafka_replaces_no_log",
    "a_dynamic_quorum_that_forgets",
    "migration_drill",
    "partition_drill",
    "partitions_outlive",
    "every_login_by",
    "brokers_of_3_9_that_knew_more",
    "brokers_with_a_snapshot_of_the_lost_part",
    // CI tries these features with one or two other tests. Each starts several JVMs.
    "backup::kafkas_restored",
    "balancer_demote::",
    "balancer_disagreement::balancer_names_setting",
    "balancer_disagreement::balancer_only_plans",
    "balancer_failures::",
    "balancer_heals::",
    "balancer_in_quorum::quorate_follower",
    "balancer_secured::",
    "controller_restarts::a_directory_goes_to_a_java_controller",
    "guide::new_broker_is_filled",
    "migrate_zk_check::each_phase",
    "migrate_zk_quorum::",
    "recover::two_of_three_directories_of_kafka_3_9",
    "shadow::nothing_diverges",
    "verify_repair::planted_damage",
    "verify_schedule::",
    "verify_under_load::",
];

/// Tests that compare a time with a limit, and need the processors for it. Nothing else runs next to them.
const TIMED: [&str; 2] = ["balancer_large::", "own_changes::"];

/// The tests of a quick run: brokers, tools and clients with one controller, and a quorum that loses its leader.
const QUICK: [&str; 3] = [
    "broker_failures::",
    "brokers_and_tools::brokers_of_4_4_0",
    "quorum::a_dynamic_quorum_survives",
];

/// Test files whose number of rounds can be set, or that are too slow for CI.
const DRILLS: [&str; 20] = [
    "balancer_cordoned::",
    "balancer_every_step::",
    "balancer_full_size::",
    "migrate_zk_drill::",
    "verify::",
    "brokers_and_tools::",
    "quorum::",
    "leader_loss::",
    "lost_quorum_state::",
    "membership::",
    "snapshot_install::",
    "mixed_quorum::",
    "quorum_commands::",
    "network_cuts::",
    "migration::",
    "zookeeper_migration_drills::",
    "partition_drills::",
    "logins::",
    "kerberos::",
    "recover_brokers::",
];

/// The Kafka releases that the quick tests start.
pub const QUICK_VERSIONS: [&str; 2] = ["4.3.0", "4.4.0"];

/// Runs this step of `cargo xtask test`.
pub fn ci(size: Size) -> Result<(), String> {
    if size != Size::Quick {
        println!("left to `cargo xtask drills`: tests named like {DRILLS_ONLY:?}");
    }
    let jobs = jobs(size, |test| match size {
        Size::Quick => starts_with_any(test, &QUICK),
        Size::Short | Size::All => !is_left_to_drills(test) && !starts_with_any(test, &TIMED),
    })?;
    let costly: &[&str] = if size == Size::Quick { &[] } else { &slow_machine::INTEROP };
    test_programs::run(slow_machine::shorten(size, jobs, costly)?, AT_ONCE, "interop")
}

/// The tests that [`ci`] leaves out, because they measure time.
pub fn timed_jobs() -> Result<Vec<Job>, String> {
    jobs(Size::All, |test| !is_left_to_drills(test) && starts_with_any(test, &TIMED))
}

/// Runs all tests of quorums for twenty rounds, where CI runs only a few, and all tests that CI leaves out.
pub fn drills(filters: &[&str]) -> Result<(), String> {
    tools::check(Purpose::Tests, false)?;
    real_kafka::fetch_kafka(&maven::INTEROP_VERSIONS)?;
    real_kafka::fetch_kafka(&maven::DRILL_VERSIONS)?;
    let is_drill = |test: &str| starts_with_any(test, &DRILLS) || is_left_to_drills(test);
    let is_wanted = |test: &str| filters.is_empty() || filters.iter().any(|it| test.contains(it));
    let mut jobs = jobs(Size::All, |test| is_drill(test) && is_wanted(test))?;
    for job in &mut jobs {
        job.command.env("QUORATE_DRILL_ROUNDS", "20");
    }
    test_programs::run(jobs, 1, "drills")
}

/// A job for each chosen test. Names have the form `file::function`.
fn jobs(size: Size, is_chosen: impl Fn(&str) -> bool) -> Result<Vec<Job>, String> {
    let quorate = match size {
        // Cargo builds the binary with the tests. Optimizing it would take a third of a quick run.
        Size::Quick if std::env::var_os("QUORATE_BIN").is_none() => {
            steps::target_directory()?.join("debug/quorate")
        }
        _ => real_kafka::binary_under_test()?,
    };
    println!("binary under test: {}", quorate.display());
    let program = test_programs::build()?.into_iter().find(needs_kafka);
    let program = program.ok_or("cargo built no tests with Kafka")?;
    let job = |name: String| {
        let mut command = program.command();
        command
            .args(["--exact", &name, "--nocapture"])
            .env("QUORATE_BIN", &quorate)
            .env("QUORATE_CACHE", maven::cache_dir());
        Job { name, command }
    };
    let tests = program.tests()?;
    let listed = [&DRILLS_ONLY[..], &TIMED, &QUICK, &DRILLS].concat();
    test_programs::check_list(&listed, file!(), |name| tests.iter().any(|it| it.contains(name)))?;
    Ok(tests.into_iter().filter(|it| is_chosen(it)).map(job).collect())
}

/// Whether this is the program with the tests that start Kafka.
pub fn needs_kafka(program: &TestProgram) -> bool {
    program.is_in("interop") && program.name == ALL_FILES
}

fn is_left_to_drills(test: &str) -> bool {
    DRILLS_ONLY.iter().any(|name| test.contains(name))
}

fn starts_with_any(test: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|it| test.starts_with(it))
}
