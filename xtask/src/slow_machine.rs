//! What CI leaves out on a machine that is too slow for everything.
//!
//! CI's machines differ in speed by a factor of 2.5, and the slowest need more than its 90 minutes. Each part that is left out is printed.
use crate::test_programs::{Job, check_list};
use crate::test_task::Size;
use std::time::Duration;

/// If the builds and the unit tests take longer, all steps would take more than 70 minutes.
pub const FIRST_STEPS_MAX: Duration = Duration::from_mins(30);

/// The tests with real Kafka that need the most processor time.
pub const INTEROP: [&str; 13] = [
    "backup::ours_restored_to_an_earlier_offset",
    "balancer_plan::",
    "balancer_remove_broker::",
    "balancer_restarts::operations_survive",
    "client_records::",
    "guide::balancer_takes_the_place",
    "guide::cluster_migrates_from_zookeeper",
    "guide::from_nothing",
    "migrate_zk_check::each_fault",
    "migration::to_quorate_and_back",
    "recover::two_of_three_directories_of_kafka",
    "security_guide::from_nothing",
    "verify::damage_is_found",
];
/// The same for the tests with Kubernetes.
pub const KUBE: [&str; 2] = ["api_faults::operator_outlasts", "chart::"];
/// The same for the searches.
pub const SEARCHES: [&str; 2] = ["fuzz::mutants", "operations::search"];

/// Says that a part does not run.
pub fn report(what: &str) {
    println!("LEFT OUT on this slow machine: {what}");
}

/// In a short run, removes the jobs whose names begin like one of these. In any run, a name without a job is an error.
pub fn shorten(size: Size, mut jobs: Vec<Job>, names: &[&str]) -> Result<Vec<Job>, String> {
    check_list(names, file!(), |name| jobs.iter().any(|it| it.name.starts_with(name)))?;
    if size == Size::Short {
        let is_named = |job: &mut Job| names.iter().any(|it| job.name.starts_with(it));
        jobs.extract_if(.., is_named).for_each(|it| report(&it.name));
    }
    Ok(jobs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    fn left(size: Size, names: &[&str]) -> Result<Vec<String>, String> {
        let job = |name: &str| Job { name: name.to_owned(), command: Command::new("true") };
        let jobs = shorten(size, ["guide::a", "security_guide::a"].map(job).into(), names)?;
        Ok(jobs.into_iter().map(|it| it.name).collect())
    }

    #[test]
    fn only_a_short_run_leaves_tests_out() {
        assert_eq!(left(Size::Short, &["guide::"]).unwrap(), ["security_guide::a"]);
        assert_eq!(left(Size::All, &["guide::"]).unwrap().len(), 2);
        assert!(left(Size::All, &["renamed::"]).unwrap_err().contains("renamed::"));
    }
}
