//! The ConfigMap with the loads and the progress of a `KafkaRebalance`. It has Strimzi's name and keys.

use crate::absence::GetIfExists;
use crate::apply::text;
use crate::objects::Kind;
use crate::observe::Place;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DynamicObject, Patch, PatchParams, PostParams};
use kube::{Api, Resource, ResourceExt};
use quorate_reconciler::{RebalanceState, RebalanceStatus};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const LOAD: &str = "brokerLoad.json";
const PERCENTAGE: &str = "completedByteMovementPercentage";
const ESTIMATE: &str = "estimatedTimeToCompletionInMinutes";
const EXECUTOR: &str = "executorState.json";
/// Strimzi's names of a broker's loads, and the balancer's.
const LOADS: [(&str, &str); 9] = [
    ("leaders", "Leaders"),
    ("replicas", "Replicas"),
    ("cpuPercentage", "CpuPct"),
    ("diskUsedPercentage", "DiskPct"),
    ("diskUsedMB", "DiskMB"),
    ("networkOutRateKB", "NwOutRate"),
    ("leaderNetworkInRateKB", "LeaderNwInRate"),
    ("followerNetworkInRateKB", "FollowerNwInRate"),
    ("potentialMaxNetworkOutRateKB", "PnwOutRate"),
];

/// The MB that are moved, and all that have to move.
fn amounts(executor: &Value) -> Option<(u128, u128)> {
    let total = executor["totalDataToMove"].as_u64().filter(|it| *it > 0)?;
    Some((executor["finishedDataMovement"].as_u64()?.min(total).into(), total.into()))
}

/// How much of its data an execution has moved. Only one that has ended has 100.
pub fn percentage(executor: &Value) -> Option<u8> {
    // The balancer reports at least 1 MB for both, because Strimzi takes 0 for a missing value.
    let (done, total) =
        amounts(executor).map(|(done, total)| (if done == 1 { 0 } else { done }, total))?;
    u8::try_from((done * 100 / total).min(99)).ok()
}

/// The loads of each broker before and after a proposal.
fn loads(result: &Value) -> Value {
    let brokers = |key: &str| result[key]["brokers"].as_array().into_iter().flatten();
    let broker = |(before, after): (&Value, &Value)| {
        let load = |(name, key): &(&str, &str)| {
            let (before, after) = (&before[*key], &after[*key]);
            let whole = || Some(json!(after.as_i64()?.checked_sub(before.as_i64()?)?));
            let diff = whole().or_else(|| Some(json!(after.as_f64()? - before.as_f64()?)))?;
            Some(((*name).to_owned(), json!({ "before": before, "after": after, "diff": diff })))
        };
        (before["Broker"].to_string(), Value::Object(LOADS.iter().filter_map(load).collect()))
    };
    // The balancer lists the same brokers in the same order.
    Value::Object(
        brokers("loadBeforeOptimization")
            .zip(brokers("loadAfterOptimization"))
            .map(broker)
            .collect::<Map<_, _>>(),
    )
}

/// The entries to set, and those to remove. Others stay, such as the last percentage of a stopped rebalance.
fn entries(
    status: &RebalanceStatus,
    result: Option<&Value>,
    executor: Option<&Value>,
    now_ms: i64,
) -> BTreeMap<&'static str, Option<String>> {
    let mut all = BTreeMap::from([(ESTIMATE, None), (EXECUTOR, None)]);
    all.extend(result.map(|it| (LOAD, Some(loads(it).to_string()))));
    let executor = executor
        .filter(|it| status.task.as_ref().is_some_and(|task| it["triggeredUserTaskId"] == task.0));
    let mut set = |key, value: Option<String>| all.extend(value.map(|it| (key, Some(it))));
    match (status.state, executor) {
        (RebalanceState::ProposalReady, _) => set(PERCENTAGE, Some("0".to_owned())),
        (RebalanceState::Ready, _) => {
            set(PERCENTAGE, Some("100".to_owned()));
            set(ESTIMATE, Some("0".to_owned()));
        }
        (RebalanceState::Rebalancing, Some(executor)) => {
            let elapsed_ms =
                u128::try_from(now_ms.saturating_sub(status.since_ms)).unwrap_or_default();
            let left_ms = amounts(executor)
                .filter(|(done, _)| *done > 1)
                .map(|(done, total)| elapsed_ms * (total - done) / done);
            set(PERCENTAGE, percentage(executor).map(|it| it.to_string()));
            set(ESTIMATE, left_ms.map(|it| it.div_ceil(60_000).to_string()));
            set(EXECUTOR, Some(executor.to_string()));
        }
        _ => {}
    }
    all
}

/// Writes the ConfigMap of a rebalance that gets this status, and returns its name. `result` is the balancer's proposal. `None`:
/// there is nothing to show, or another ConfigMap has the name.
pub async fn write(
    place: &Place,
    (rebalance, status): (&DynamicObject, &RebalanceStatus),
    (result, executor): (Option<&Value>, Option<&Value>),
    now_ms: i64,
) -> Result<Option<String>, String> {
    if status.task.is_none() || status.state == RebalanceState::PendingProposal {
        return Ok(None);
    }
    let (name, entries) = (rebalance.name_any(), entries(status, result, executor, now_ms));
    let owners = Vec::from_iter(rebalance.owner_ref(&Kind::KafkaRebalance.resource()));
    let api: Api<ConfigMap> = Api::namespaced(place.client.clone(), &place.namespace);
    let Some(old) = api.get_if_exists(&name).await.map_err(text)? else {
        let data =
            entries.into_iter().filter_map(|(key, it)| Some((key.to_owned(), it?))).collect();
        let mut map = ConfigMap { data: Some(data), ..ConfigMap::default() };
        (map.metadata.name, map.metadata.owner_references) = (Some(name.clone()), Some(owners));
        return api.create(&PostParams::default(), &map).await.map(|_| Some(name)).map_err(text);
    };
    if !is_of_rebalance(&old) {
        return Ok(None);
    }
    let metadata = json!({ "resourceVersion": old.resource_version(), "ownerReferences": owners });
    let patch = Patch::Merge(json!({ "metadata": metadata, "data": entries }));
    api.patch(&name, &PatchParams::default(), &patch).await.map(|_| Some(name)).map_err(text)
}

/// A rebalance may have the name of a node that comes later. Then the ConfigMap has two owners, and must keep the cluster.
fn is_of_rebalance(map: &ConfigMap) -> bool {
    let owners = map.owner_references();
    !owners.is_empty() && owners.iter().all(|it| it.kind == Kind::KafkaRebalance.name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_reconciler::{Reason, TaskId};

    #[test]
    fn config_map_of_a_node_is_not_taken() {
        let owned_by = |kinds: &[&str]| {
            let owner = |it| json!({ "apiVersion": "v1", "kind": it, "name": "n", "uid": "u" });
            let metadata =
                json!({ "ownerReferences": kinds.iter().map(owner).collect::<Vec<_>>() });
            is_of_rebalance(&serde_json::from_value(json!({ "metadata": metadata })).unwrap())
        };
        assert!(owned_by(&["KafkaRebalance"]));
        assert!(!owned_by(&["KafkaRebalance", "Kafka"]) && !owned_by(&[]));
    }

    #[test]
    fn entries_follow_the_state() {
        let of = |state, task: &str, done: u64| {
            let (reason, task) = (Reason::Other, Some(TaskId(task.to_owned())));
            let status = RebalanceStatus {
                state,
                reason,
                message: String::new(),
                warnings: vec![],
                generation: 1,
                task,
                since_ms: 0,
            };
            let executor = json!({ "triggeredUserTaskId": "t", "totalDataToMove": 200, "finishedDataMovement": done });
            let all = entries(&status, None, Some(&executor), 120_000);
            [PERCENTAGE, ESTIMATE].map(|key| {
                all.get(key).map_or("kept", |it| it.as_deref().unwrap_or("none")).to_owned()
            })
        };
        assert_eq!(of(RebalanceState::Rebalancing, "t", 50), ["25", "6"]);
        assert_eq!(of(RebalanceState::Rebalancing, "t", 1), ["0", "none"]);
        assert_eq!(of(RebalanceState::Rebalancing, "t", 200), ["99", "0"]);
        assert_eq!(of(RebalanceState::Rebalancing, "other", 50), ["kept", "none"]);
        assert_eq!(of(RebalanceState::Stopped, "t", 50), ["kept", "none"]);
        assert_eq!(of(RebalanceState::Ready, "t", 50), ["100", "0"]);
    }
}
