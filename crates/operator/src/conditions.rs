//! Converts statuses between the reconciler's types and Strimzi's JSON.

use crate::specs::roles;
use k8s_openapi::jiff::Timestamp;
use quorate_base::NodeId;
use quorate_reconciler::{
    AutoRebalanceStatus, EntityStatus, KafkaStatus, PoolStatus, Reason, RebalanceState,
    RebalanceStatus, TaskId, Warning,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const PAUSED: &str = "ReconciliationPaused";

/// A `KafkaRebalance`'s status. `None`: it has no state yet.
pub fn rebalance_status(status: &Value) -> Option<RebalanceStatus> {
    let conditions = conditions(status);
    let state = |it: &&Value| word::<RebalanceState>(&it["type"]).is_some();
    let condition = conditions.iter().find(state)?;
    Some(RebalanceStatus {
        state: word(&condition["type"])?,
        reason: word(&condition["reason"]).unwrap_or(Reason::Other),
        message: text(&condition["message"]),
        warnings: warnings(conditions),
        generation: status["observedGeneration"].as_i64().unwrap_or_default(),
        task: status["sessionId"].as_str().map(|it| TaskId(it.to_owned())),
        since_ms: time_ms(&condition["lastTransitionTime"]),
    })
}

/// The JSON of a `KafkaRebalance`'s status. `result` is the balancer's summary of the proposal.
pub fn rebalance_json(status: &RebalanceStatus, result: Option<&Value>) -> Value {
    let since = time_text(status.since_ms);
    let mut conditions = vec![json!({
        "type": status.state,
        "status": "True",
        "reason": status.reason,
        "message": status.message,
        "lastTransitionTime": since,
    })];
    conditions.extend(status.warnings.iter().map(|it| warning(it, &since)));
    let mut json = json!({ "conditions": conditions, "observedGeneration": status.generation });
    if let Some(TaskId(task)) = &status.task {
        json["sessionId"] = json!(task);
    }
    if let Some(result) = result.filter(|it| it.is_object()) {
        json["optimizationResult"] = result.clone();
    }
    json
}

/// A `KafkaNodePool`'s status.
pub fn pool_status(status: &Value) -> PoolStatus {
    PoolStatus {
        node_ids: ids(&status["nodeIds"]),
        warnings: warnings(conditions(status)),
        roles: roles(status),
        generation: status["observedGeneration"].as_i64().unwrap_or_default(),
    }
}

fn ids(list: &Value) -> BTreeSet<NodeId> {
    let ids = list.as_array().into_iter().flatten();
    ids.filter_map(|it| i32::try_from(it.as_i64()?).ok().and_then(NodeId::known)).collect()
}

fn auto_rebalance_status(status: &Value) -> AutoRebalanceStatus {
    let of = |mode: &str| {
        let mut modes = status["modes"].as_array().into_iter().flatten();
        modes.find(|it| it["mode"] == mode).map(|it| ids(&it["brokers"])).unwrap_or_default()
    };
    AutoRebalanceStatus { emptied: of("remove-brokers"), filled: of("add-brokers") }
}

/// The JSON of `status.autoRebalance`. It keeps the time at which its state began.
fn auto_rebalance_json(status: &AutoRebalanceStatus, before: &Value, now_ms: i64) -> Value {
    let all = [
        ("remove-brokers", "RebalanceOnScaleDown", &status.emptied),
        ("add-brokers", "RebalanceOnScaleUp", &status.filled),
    ];
    let active = all.iter().filter(|(_, _, brokers)| !brokers.is_empty());
    let state = active.clone().next().map_or("Idle", |(_, state, _)| state);
    let modes: Vec<Value> =
        active.map(|(mode, _, brokers)| json!({ "mode": mode, "brokers": brokers })).collect();
    let since = if before["state"] == state {
        text(&before["lastTransitionTime"])
    } else {
        time_text(now_ms)
    };
    json!({ "state": state, "lastTransitionTime": since, "modes": modes })
}

/// The JSON of a `KafkaNodePool`'s status. Warnings keep the time at which they appeared.
pub fn pool_json(status: &PoolStatus, before: &Value, now_ms: i64) -> Value {
    let roles = [("controller", status.roles.is_controller), ("broker", status.roles.is_broker)];
    json!({
        "roles": roles.iter().filter(|(_, has)| *has).map(|(role, _)| role).collect::<Vec<_>>(),
        "conditions": warnings_json(&status.warnings, before, now_ms),
        "observedGeneration": status.generation,
        "nodeIds": status.node_ids,
        "replicas": status.node_ids.len(),
    })
}

/// A `Kafka` resource's status. `None`: it has none yet.
pub fn kafka_status(status: &Value) -> Option<KafkaStatus> {
    let conditions = conditions(status);
    let condition = conditions
        .iter()
        .find(|it| ["Ready", "NotReady", PAUSED].iter().any(|kind| it["type"] == *kind))?;
    Some(KafkaStatus {
        is_ready: condition["type"] == "Ready",
        reason: word(&condition["reason"]).unwrap_or(Reason::Other),
        message: text(&condition["message"]),
        warnings: warnings(conditions),
        generation: status["observedGeneration"].as_i64().unwrap_or_default(),
        kafka_version: word(&status["kafkaVersion"]),
        metadata_version: word(&status["kafkaMetadataVersion"]),
        auto_rebalance: status.get("autoRebalance").map(auto_rebalance_status),
    })
}

/// Adds a `Kafka` resource's status to `json`. The conditions keep the time at which they appeared.
pub fn kafka_json(status: &KafkaStatus, before: &Value, now_ms: i64, json: &mut Value) {
    let kind = match status.reason {
        Reason::PausedByUser => PAUSED,
        _ if status.is_ready => "Ready",
        _ => "NotReady",
    };
    let mut all = vec![json!({
        "type": kind,
        "status": "True",
        "reason": status.reason,
        "message": status.message,
        "lastTransitionTime": since(before, kind, &json!(status.reason), now_ms),
    })];
    all.extend(warnings_json(&status.warnings, before, now_ms));
    json["conditions"] = Value::Array(all);
    json["observedGeneration"] = json!(status.generation);
    if let Some(automatic) = &status.auto_rebalance {
        json["autoRebalance"] = auto_rebalance_json(automatic, &before["autoRebalance"], now_ms);
    }
    let versions = [
        ("kafkaVersion", &status.kafka_version),
        ("kafkaMetadataVersion", &status.metadata_version),
    ];
    for (field, version) in versions.into_iter().filter(|(_, it)| it.is_some()) {
        json[field] = json!(version);
    }
}

/// The conditions of a `KafkaTopic` or `KafkaUser`. `ignored` are the fields of its spec that have no effect.
pub fn entity_json(
    status: &EntityStatus,
    ignored: &[String],
    before: &Value,
    now_ms: i64,
) -> Value {
    let (kind, is_true) = match status.reason {
        Reason::PausedByUser => (PAUSED, true),
        Reason::Unmanaged => ("Unmanaged", true),
        reason => ("Ready", reason == Reason::Completed),
    };
    let mut all = vec![json!({
        "type": kind,
        "status": if is_true { "True" } else { "False" },
        "reason": status.reason,
        "message": status.message,
        "lastTransitionTime": since(before, kind, &json!(status.reason), now_ms),
    })];
    all.extend(warnings_json(Warning::of_ignored(ignored).as_slice(), before, now_ms));
    Value::Array(all)
}

fn warnings_json(warnings: &[Warning], before: &Value, now_ms: i64) -> Vec<Value> {
    let since = |it: &Warning| since(before, "Warning", &json!(it.reason), now_ms);
    warnings.iter().map(|it| warning(it, &since(it))).collect()
}

/// When a condition appeared: now, unless the status had it before.
fn since(before: &Value, kind: &str, reason: &Value, now_ms: i64) -> String {
    let mut old = conditions(before).iter();
    let old = old.find(|old| old["type"] == kind && old["reason"] == *reason);
    old.map_or_else(|| time_text(now_ms), |old| text(&old["lastTransitionTime"]))
}

fn conditions(status: &Value) -> &[Value] {
    status["conditions"].as_array().map_or(&[], Vec::as_slice)
}

fn warnings(conditions: &[Value]) -> Vec<Warning> {
    let warnings = conditions.iter().filter(|it| it["type"] == "Warning");
    let warning = |it: &Value| Warning {
        reason: word(&it["reason"]).unwrap_or(Reason::Other),
        message: text(&it["message"]),
    };
    warnings.map(warning).collect()
}

fn warning(warning: &Warning, since: &str) -> Value {
    json!({
        "type": "Warning",
        "status": "True",
        "reason": warning.reason,
        "message": warning.message,
        "lastTransitionTime": since,
    })
}

fn word<T: DeserializeOwned>(value: &Value) -> Option<T> {
    serde_json::from_value(value.clone()).ok()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn time_ms(value: &Value) -> i64 {
    value.as_str().and_then(|it| it.parse().ok()).map_or(0, Timestamp::as_millisecond)
}

fn time_text(ms: i64) -> String {
    Timestamp::from_millisecond(ms).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_are_read_as_they_were_written() {
        let warnings = vec![Warning { reason: Reason::InvalidAnnotation, message: "w".into() }];
        let status = RebalanceStatus {
            state: RebalanceState::Rebalancing,
            reason: Reason::MovingReplicas,
            message: "m".into(),
            warnings: warnings.clone(),
            generation: 3,
            task: Some(TaskId("t".into())),
            since_ms: 1_700_000_000_000,
        };
        assert_eq!(rebalance_status(&rebalance_json(&status, None)), Some(status));
        for reason in [Reason::Completed, Reason::PausedByUser, Reason::RollingRestart] {
            let kafka = KafkaStatus {
                is_ready: reason == Reason::Completed,
                reason,
                message: "m".into(),
                warnings: warnings.clone(),
                generation: 2,
                kafka_version: Some("4.4.0".into()),
                metadata_version: None,
                auto_rebalance: Some(AutoRebalanceStatus {
                    emptied: [].into(),
                    filled: [NodeId(4)].into(),
                }),
            };
            let mut json = json!({});
            kafka_json(&kafka, &Value::Null, 0, &mut json);
            assert_eq!(kafka_status(&json), Some(kafka));
        }
        let roles = quorate_reconciler::Roles { is_broker: true, is_controller: false };
        let pool =
            PoolStatus { node_ids: [NodeId(1), NodeId(2)].into(), warnings, roles, generation: 1 };
        assert_eq!(pool_status(&pool_json(&pool, &Value::Null, 0)), pool);
    }

    #[test]
    fn strange_statuses_are_ignored() {
        assert_eq!(rebalance_status(&json!({ "conditions": [{ "type": "Strange" }] })), None);
        let strimzi =
            json!({ "conditions": [{ "type": "NotReady", "reason": "CompletionException" }] });
        assert_eq!(rebalance_status(&strimzi).map(|it| it.reason), Some(Reason::Other));
        assert!(pool_status(&json!({ "nodeIds": [-1, "x", 1e300] })).node_ids.is_empty());
    }
}
