//! The benchmarks: `cargo xtask bench`. `docs/benchmarks.md` describes the method, and shows the recorded results.
//!
//! - `scenarios` say what happens to a cluster, and `rig` is the cluster: real controllers with simulated brokers.
//! - `suite` runs the scenarios with Quorate and with Apache Kafka's own controller, and prints the `figures`.
//! - `report` records them, compares with what is recorded, and writes the page.
//! - `verify` and `forwarded` need real brokers. They print their own tables.
#![forbid(unsafe_code)]

mod figures;
mod forwarded;
mod machine;
mod report;
mod rig;
mod scenarios;
mod suite;
mod verify;

use quorate_interop::KafkaVersion;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const KAFKA: KafkaVersion = KafkaVersion::V4_3_0;

const USAGE: &str = "\
usage: bench [SCENARIO]... [OPTION]...
       bench page                  writes docs/benchmarks.md again from the recorded results
       bench verify [--megabytes N]
       bench forwarded

scenarios: storm, departures, create (these three by default), churn, failover, scaling

  --only quorate|java   one program instead of both
  --partitions N        default 100000; for scaling, this and the next two are the largest size
  --brokers N           default 10
  --voters N            default 1; for failover 3
  --pairs N             runs of each program; default 3, for churn and scaling 1
  --minutes N           the length of churn; default 1
  --rounds N            how often failover loses the leader in each way; default 3
  --limit SECONDS       a run ends when one of its phases takes longer; default 120
  --record              merges the results into docs/benchmarks/, and writes the page
  --check               fails if a figure is worse than recorded, and names it";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match words.as_slice() {
        ["--help"] => {
            println!("{USAGE}");
            Ok(())
        }
        ["page"] => report::Records::read(Path::new(".")).and_then(|it| it.write(Path::new("."))),
        ["forwarded"] => forwarded::run(),
        ["verify", rest @ ..] => match verify::Plan::parse(rest) {
            Some(plan) => plan.run(),
            None => return usage("verify takes only --megabytes N"),
        },
        _ => match suite::Plan::parse(&words) {
            Ok(plan) => plan.run(),
            Err(wrong) => return usage(&wrong),
        },
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("the bench failed: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn usage(wrong: &str) -> ExitCode {
    eprintln!("{wrong}\n\n{USAGE}");
    ExitCode::from(2)
}

/// The nearest-rank percentile of an ascending, non-empty list.
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let rank = (sorted.len() * percent).div_ceil(100).max(1);
    sorted.get(rank - 1).copied().unwrap_or_default()
}
