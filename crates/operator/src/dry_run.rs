//! Shows what an adoption or a hand-back would do. It only reads.

use crate::cluster::Memory;
use crate::event_queue::EventQueue;
use crate::lease::Tenure;
use crate::manifests::Images;
use crate::metrics::Metrics;
use crate::observe::{Place, observe_objects, observe_processes};
use kube::Client;
use quorate_reconciler::DryRun;
use std::sync::Arc;

/// Each look reads metadata for a few seconds, and the next one continues.
const LOOKS_MAX: usize = 10;

/// Returns the report, and whether nothing is in the way.
pub async fn dry_run(
    client: Client,
    namespace: &str,
    images: Images,
    cluster: &str,
) -> Result<(String, bool), String> {
    let place = Place {
        events: EventQueue::start(client.clone(), namespace),
        client,
        namespace: namespace.to_owned(),
        cluster: cluster.to_owned(),
        images,
        tenure: Tenure::never(),
        metrics: Metrics::default(),
        reader: Arc::default(),
    };
    let mut memory = Memory::new(Arc::default());
    let mut snapshot = observe_objects(&place, 0, &memory).await?;
    if snapshot.seen.spec.is_deleted {
        return Err(format!("namespace {namespace} has no Kafka resource {cluster}"));
    }
    for _ in 0..LOOKS_MAX {
        if snapshot.seen.metadata.is_none() {
            observe_processes(&place, &mut snapshot, &mut memory).await?;
        }
    }
    let report = quorate_reconciler::dry_run(&snapshot.seen);
    Ok((text(cluster, &report), report.obstacles.is_empty()))
}

fn text(cluster: &str, report: &DryRun) -> String {
    let what = if report.is_adoption { "adoption" } else { "hand-back" };
    let mut lines = vec![format!("In the {what} of cluster {cluster}, the operator would:")];
    lines.extend(report.steps.iter().zip(1..).map(|(it, number)| format!("  {number}. {it}")));
    lines.extend(report.warnings.iter().map(|it| format!("WARNING: {it}.")));
    lines.extend(report.obstacles.iter().map(|it| format!("BLOCKED: {it}.")));
    lines.push(match report.obstacles.is_empty() {
        true => format!("Nothing blocks the {what}. Nothing was changed."),
        false => format!("The {what} would not begin. Nothing was changed."),
    });
    lines.join("\n")
}
