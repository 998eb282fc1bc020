//! `quorate migrate-zk check`: collects what the rules need, and prints their findings.

use super::observed_cluster::ObservedCluster;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_ops::Findings;
use quorate_ops::Severity::{Refusal, Wait};
use quorate_ops::zookeeper::{Observation, Verdict, check};
use serde_json::json;

/// The exit code if something must be corrected, or must finish, before the next step.
const NOT_YET: i32 = 3;

/// Runs the command; ends with 3 if the next step is not safe yet.
pub fn run(args: &Parsed) -> Result<(), Failure> {
    let cluster = ObservedCluster::read(args)?;
    let observation = cluster.observation();
    let findings = check(&observation);
    let verdict = Verdict::from(&findings);
    if args.has("json") {
        let state = observation.zookeeper;
        let document = json!({
            "verdict": verdict.word(),
            "phase": observation.phase().word(),
            "brokersInZooKeeperMode": state.brokers.len(),
            "topics": state.topics.len(),
            "partitions": state.partitions().count(),
            "findings": findings.json(),
        });
        outln!("{document}");
    } else {
        out!("{}", text(&observation, &findings, verdict));
    }
    match verdict {
        Verdict::Ready => Ok(()),
        Verdict::Wait | Verdict::Refused => {
            Err(Failure { message: String::new(), exit_code: NOT_YET })
        }
    }
}

fn text(observation: &Observation<'_>, findings: &Findings, verdict: Verdict) -> String {
    let state = observation.zookeeper;
    let ending = match verdict {
        Verdict::Ready => format!("Next step: {}", observation.next_step()),
        Verdict::Wait | Verdict::Refused => format!(
            "{} refused, {} to wait for: do not take the next step yet",
            findings.of(Refusal).count(),
            findings.of(Wait).count()
        ),
    };
    let mut lines = findings.text();
    if !lines.is_empty() {
        lines = format!("\n{lines}");
    }
    format!(
        "cluster {}: {} broker(s) in ZooKeeper mode, {} topic(s), {} partition(s); {}\n{lines}\n{ending}.\n",
        state.cluster_id.as_deref().unwrap_or("without an id"),
        state.brokers.len(),
        state.topics.len(),
        state.partitions().count(),
        observation.phase().text(),
    )
}
