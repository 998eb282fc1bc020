//! What prevents an adoption or a hand-back, and what a dry run prints.

use crate::adoption::Workload;
use crate::mutant::mutated;
use crate::observed::{NodePool, Observed};
use crate::request::join;
use crate::status::RebalanceState;
use crate::versions;
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// Parts of the paths of fields that a running cluster cannot do without: clients, racks, records or passwords depend on them.
const NEEDED_FIELDS: [&str; 5] = [
    "spec.kafka.listeners",
    "spec.kafka.rack",
    "spec.kafka.tieredStorage",
    ".secretPrefix",
    ".watchedNamespace",
];

/// What would happen to a cluster if it changed hands now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DryRun {
    /// Whether it is an adoption. Otherwise it is a hand-back.
    pub is_adoption: bool,
    /// What the operator would do, in this order.
    pub steps: Vec<String>,
    /// What would be different afterwards.
    pub warnings: Vec<String>,
    /// What prevents it, each with what to do.
    pub obstacles: Vec<String>,
}

/// Plans the adoption of a cluster of Strimzi, or the hand-back of one that this operator runs.
pub fn dry_run(seen: &Observed) -> DryRun {
    if seen.is_in_charge() {
        let steps = [
            "stop changing nodes, rebalances, topics and users".to_owned(),
            "remove its finalizers from pools and users".to_owned(),
            format!("give up the pods of nodes [{}]; they keep running", join(seen.pods.keys())),
            "delete the balancer's pod, if there is one".to_owned(),
        ];
        let mut warnings = vec![format!(
            "Strimzi restarts each node. It must support Kafka {}",
            seen.spec.version
        )];
        let removed = join(&removed_with_cordon(seen));
        if !removed.is_empty() {
            warnings.push(format!(
                "Kafka keeps the cordon of the removed brokers [{removed}]. If a new broker gets such an id, delete its setting \
                 cordoned.log.dirs"
            ));
        }
        let (steps, obstacles) = (steps.into(), to_hand_back(seen));
        return DryRun { is_adoption: false, steps, warnings, obstacles };
    }
    let mut steps = Vec::from_iter(seen.strimzi.workloads.iter().map(|it| match it {
        Workload::PodSet(name) => format!("delete the StrimziPodSet {name}; its pods keep running"),
        Workload::Deployment(name) => format!("delete the Deployment {name}, and do its work"),
        Workload::Service(name) => format!("delete the Service {name}"),
    }));
    let settings = Vec::from_iter(seen.spec.dynamic_settings.keys().map(String::as_str));
    if !settings.is_empty() {
        steps.push(format!("set {} for all brokers", settings.join(", ")));
    }
    for (name, pool) in &seen.pools {
        let program = match pool.shape.roles.is_broker {
            true => format!("Apache Kafka's image {}", seen.spec.version),
            false => "Quorate".to_owned(),
        };
        let ids = join(&pool.status.node_ids);
        steps.push(format!(
            "restart nodes [{ids}] of pool {name} with {program}, on the same volumes, when that is safe"
        ));
    }
    let ignored = seen.unsupported.ignored.iter().filter(|it| !is_needed(it));
    let mut warnings: Vec<String> = ignored.map(|it| format!("{it} will have no effect")).collect();
    if seen.metadata.as_ref().is_some_and(|it| it.quorum.voters.len() < 3) {
        warnings
            .push("with fewer than three controllers, the quorum stops during a restart".into());
    }
    DryRun { is_adoption: true, steps, warnings, obstacles: to_adopt(seen) }
}

fn is_needed(field: &str) -> bool {
    NEEDED_FIELDS.iter().any(|it| field.contains(it))
}

fn is_scaling(pool: &NodePool) -> bool {
    pool.is_deleted || pool.status.node_ids.len() != pool.replicas
}

/// What prevents an adoption, apart from the pause.
pub(crate) fn to_adopt(seen: &Observed) -> Vec<String> {
    let mut all = seen.strimzi.misfits.clone();
    all.extend(seen.unreadable_queue.clone());
    all.extend(seen.spec.invalid_config.clone());
    let needed = seen.unsupported.ignored.iter().filter(|it| is_needed(it));
    all.extend(seen.unsupported.required.iter().chain(needed).map(|it| {
        format!("This operator does not support {it}. Do without it, and let Strimzi apply that")
    }));
    if seen.strimzi.cluster_id.is_none() {
        let advice = match seen.was_adopted() {
            true => "Copy it from meta.properties on a volume to status.clusterId",
            false => "Let Strimzi finish creating the cluster",
        };
        all.push(format!("The status has no cluster id. {advice}"));
    }
    if seen.stopped_voters().is_some() {
        return all;
    }
    if let Some(doubt) = seen.doubt_about_voters() {
        all.push(doubt);
        return all;
    }
    if seen.pods.is_empty() && seen.metadata.is_none() {
        all.push(
            "No node has a pod. Let Strimzi start the cluster on its volumes, and then adopt it"
                .to_owned(),
        );
        return all;
    }
    let Some(metadata) = &seen.metadata else {
        all.push(
            "No active controller responds. Strimzi's network policy admits this operator only if its pod has the label \
             strimzi.io/kind=cluster-operator"
                .to_owned(),
        );
        return all;
    };
    match (versions::wanted(seen), versions::current(seen)) {
        (Err(warning), _) => all.push(warning.message.trim_end_matches('.').to_owned()),
        (Ok(wanted), Some(current)) if wanted != current => all.push(format!(
            "The metadata version would change to {}. Set spec.kafka.metadataVersion to {}",
            wanted.name(),
            current.name()
        )),
        _ => {}
    }
    // Without pod sets, nobody else repairs the cluster.
    if !seen.strimzi.has_pod_sets() {
        return all;
    }
    let mut down = BTreeSet::<NodeId>::new();
    for (name, pool) in &seen.pools {
        if is_scaling(pool) {
            all.push(format!("Pool {name} is being scaled. Let Strimzi finish that"));
        }
        if pool.shape.volumes.iter().any(|it| it.claim.is_none()) {
            all.push(format!(
                "Pool {name} would lose its data in the restart. Give it persistent volumes"
            ));
        }
        let roles = pool.shape.roles;
        let works = |id: &NodeId| {
            let votes = metadata.quorum.voters.get(id).is_some_and(|it| it.is_caught_up);
            seen.has_ready_pod(*id)
                && (!roles.is_broker || seen.broker(*id).is_some_and(|it| !it.is_fenced))
                && (!roles.is_controller || votes)
        };
        down.extend(pool.status.node_ids.iter().filter(|id| !works(id)));
    }
    if !down.is_empty() {
        all.push(format!("Nodes [{}] do not work. Repair them first", join(&down)));
    }
    let moving = seen
        .rebalances
        .values()
        .filter(|it| it.status.as_ref().is_some_and(|it| it.state == RebalanceState::Rebalancing));
    all.extend(
        moving.map(|it| format!("KafkaRebalance {} runs. Wait for it, or stop it", it.name)),
    );
    if let Some(partition) = metadata.reassigning.first() {
        all.push(format!("Partitions such as {partition} are being reassigned. Wait for that"));
    }
    all
}

/// The brokers that are gone. Kafka keeps their cordon, and the queue remembers it until a new broker has that id.
fn removed_with_cordon(seen: &Observed) -> Vec<NodeId> {
    let is_gone = |id: &NodeId| seen.roles(*id).is_none_or(|it| !it.is_broker);
    seen.queue.cordoned.iter().copied().filter(is_gone).collect()
}

/// What prevents a hand-back. A restart does not: a node that cannot start may be the reason for going back.
pub(crate) fn to_hand_back(seen: &Observed) -> Vec<String> {
    let (queue, mut all) = (&seen.queue, Vec::new());
    // The queue does not follow an upgrade during a pause.
    let was_upgraded = seen.metadata.as_ref().is_some_and(|it| !it.quorum.is_static);
    if queue.static_voters().is_none() || was_upgraded {
        all.push(
            "Strimzi 1.2 runs only static quorums, and this one is dynamic. Keep it here".into(),
        );
    }
    all.extend(
        queue
            .running()
            .map(|it| format!("KafkaRebalance {} runs. Wait for it, or stop it", it.name)),
    );
    let old = if mutated!(seen, CountsOldCordons) { 0 } else { removed_with_cordon(seen).len() };
    let has_cordon = old < queue.cordoned.len();
    if queue.removal.is_some() || has_cordon || !queue.volumes.is_empty() {
        all.push("Nodes or volumes are being removed. Wait for it, or cancel it".to_owned());
    }
    // Without its pod sets, Strimzi does not know what the nodes had, and would not refuse a change that loses data.
    let differs = |(name, pool): &(&String, &NodePool)| {
        is_scaling(pool) || queue.shapes.get(*name) != Some(&pool.shape)
    };
    all.extend(seen.pools.iter().filter(differs).map(|(name, _)| {
        format!(
            "The nodes of pool {name} differ from its spec. Wait for them, or set the spec back"
        )
    }));
    if queue.kafka_version.as_ref() != Some(&seen.spec.version) {
        all.push(format!("The nodes cannot run Kafka {}. Set the spec back", seen.spec.version));
    }
    all
}
