//! `quorate migrate plan`: collects what a plan is made from, and prints it.

use super::directories::directories;
use super::stores::{doubtful_for_kafka, unreadable_for_kafka};
use crate::args::Parsed;
use crate::failure::Failure;
use crate::quorum::leader::quorum_of;
use crate::quorum::observe::observe;
use crate::quorum::several;
use quorate_client::{LiveError, LiveImage};
use quorate_ops::ObservedQuorum;
use quorate_ops::migration::{Method, NodeFile, Plan, ReadMetadata, Request, Step, plan};
use quorate_server::driver::clock::wall_ms;
use quorate_server::risks::{Risks, first_certificate_expires};
use quorate_server::survey::next_start::TrialStart;
use quorate_storage::read_properties;
use serde_json::json;
use std::path::Path;
use std::time::Duration;

/// The exit code for a refusal that protects data.
const REFUSED: i32 = 3;

/// Runs the command; ends with 3 if something must be corrected first.
pub fn run(args: &Parsed) -> Result<(), Failure> {
    let quorum = quorum_of(args)?;
    // A file that cannot be read is wrong usage, and reported before the quorum is asked.
    let to_kafka = args.has("to-kafka");
    let files = args.values("config").map(|it| read(it, to_kafka));
    let mut files = files.collect::<Result<Vec<_>, Failure>>()?;
    let observed = observe(&quorum)?;
    let security = &quorum.options().security;
    let command_config = args.value("command-config").or(args.values("config").next());
    let is_secured = security.tls.is_some() || security.mechanism().is_some();
    let mut live = LiveImage::new(quorum.observer());
    let timeout = Duration::from_millis(u64::try_from(quorum.timeout_ms()).unwrap_or(0));
    let metadata = match live.catch_up(timeout) {
        Ok(()) => ReadMetadata::Complete(live.image()),
        Err(error @ (LiveError::Load(_) | LiveError::Snapshot(_))) => {
            ReadMetadata::Inapplicable(error.to_string())
        }
        Err(error) => ReadMetadata::Unreadable(error.to_string()),
    };
    for file in &mut files {
        let Some(config) = &file.config else { continue };
        let risks = Risks::of_file(config);
        file.user = risks.current_user().map(|it| it.to_string());
        if let ReadMetadata::Complete(image) = &metadata {
            let found = risks.find(image, first_certificate_expires(config), wall_ms());
            file.risks.extend(found.into_iter().map(|(_, text)| text));
        }
        if to_kafka {
            file.unreadable_for_kafka = unreadable_for_kafka(config);
            file.risks.extend(doubtful_for_kafka(config));
        }
    }
    for file in files.iter_mut().filter(|it| !to_kafka && it.is_formatted()) {
        file.failed_trial =
            file.config.clone().and_then(|it| TrialStart::open(it, &observed).err());
    }
    let plan = plan(Request {
        observed: &observed,
        files,
        metadata,
        several_quorums: several::warning_for(&quorum, &observed),
        to_kafka,
        accept_outage: args.has("accept-outage"),
        command_config: command_config.filter(|_| is_secured).map(str::to_owned),
    });
    let refuses = plan.findings.refuses();
    if args.has("json") {
        let steps: Vec<_> = plan.steps.iter().map(Step::json).collect();
        let verdict = if refuses { "refused" } else { "ready" };
        let findings = plan.findings.json();
        outln!("{}", json!({"verdict": verdict, "findings": findings, "steps": steps}));
    } else {
        out!("{}", text(&observed, &plan, to_kafka));
    }
    if refuses { Err(Failure { message: String::new(), exit_code: REFUSED }) } else { Ok(()) }
}

fn read(path: &str, to_kafka: bool) -> Result<NodeFile, Failure> {
    let path = Path::new(path);
    let file = NodeFile::new(path, read_properties(path)?)
        .map(|it| if to_kafka { it.for_kafka() } else { it });
    let mut file = file.ok_or_else(|| {
        Failure::usage(format!("{}: no node.id, a number from 0", path.display()))
    })?;
    if let Ok(config) = quorate_config::StorageConfig::from_properties(&file.properties) {
        crate::log_dirs::check_none_hangs(crate::log_dirs::all_of(&config))?;
    }
    file.directories = file.config.as_ref().map(directories).unwrap_or_default();
    Ok(file)
}

fn text(observed: &ObservedQuorum, plan: &Plan, to_kafka: bool) -> String {
    let kind = if observed.is_static() { "static" } else { "dynamic" };
    let (from, to) = if to_kafka { ("Quorate", "Kafka") } else { ("Kafka", "Quorate") };
    let method = match plan.method {
        Method::InPlace => "in place, one at a time, on the same directories",
        Method::GrowAndShrink => "by adding new voters and removing the old ones",
    };
    let mut text = format!(
        "cluster {}, {kind} quorum of {}, led by {} in epoch {}\n{} of them go from {from} to {to}, \
         {method}\n\n",
        observed.cluster_id,
        observed.voters.len(),
        observed.leader_id,
        observed.leader_epoch,
        plan.old.len(),
    );
    text.push_str(&plan.findings.text());
    if plan.findings.refuses() {
        text.push_str("\nDo nothing until you have corrected what is REFUSED above.\n");
        return text;
    }
    if plan.steps.is_empty() {
        text.push_str("\nNothing is left to do.\n");
        return text;
    }
    text.push_str("\nSteps:\n");
    for (number, step) in (1..).zip(&plan.steps) {
        text.push_str(&format!("{number:>3}. {}\n", step.text));
        if let Some(command) = &step.command {
            text.push_str(&format!("       {command}\n"));
        }
    }
    text
}
