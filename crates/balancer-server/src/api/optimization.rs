//! Converts the result of a plan to Cruise Control's `OptimizationResult`.

use super::query::Query;
use quorate_operations::{BrokerLoad, PartitionMove, Report, Task};
use serde_json::{Value, json};

/// The response to a request whose plan is complete. Strimzi's operator copies `summary` into the resource, and needs
/// both loads for the same brokers. With `verbose=true`, the response lists all moves.
pub(crate) fn optimization_result(task: &Task) -> Value {
    let report = task.report.clone().unwrap_or_default();
    let mut result = result_of(&report);
    let query = task.call.request_line.split_once('?').map_or("", |(_, query)| query);
    if Query::parse(query).is_ok_and(|it| it.is_true("verbose", false)) {
        let moves = task.moves.iter().flat_map(|it| &it.moves);
        result["proposals"] = moves.map(proposal).collect();
    }
    result
}

/// An entry of Cruise Control's `proposals`.
fn proposal(it: &PartitionMove) -> Value {
    json!({
        "topicPartition": { "topic": it.partition.topic, "partition": it.partition.partition },
        "oldLeader": it.leader,
        "oldReplicas": it.from,
        "newReplicas": it.to,
    })
}

fn result_of(report: &Report) -> Value {
    let (before, after) = same_brokers(report);
    let summary = &report.summary;
    let goals: Vec<Value> = report
        .goals
        .iter()
        .map(|it| {
            let status = match (it.is_violated_before, it.is_violated_after) {
                (_, true) => "VIOLATED",
                (true, false) => "FIXED",
                (false, false) => "NO-ACTION",
            };
            json!({ "goal": it.goal, "status": status })
        })
        .collect();
    let mut summary_json = json!({
        "numReplicaMovements": summary.replica_moves,
        "dataToMoveMB": whole(summary.data_to_move_mb),
        "numIntraBrokerReplicaMovements": summary.disk_moves,
        "intraBrokerDataToMoveMB": whole(summary.disk_data_to_move_mb),
        "numLeaderMovements": summary.leader_moves,
        "excludedTopics": summary.excluded_topics,
        "excludedBrokersForLeadership": [],
        "excludedBrokersForReplicaMove": [],
        "onDemandBalancednessScoreBefore": summary.score_before,
        "onDemandBalancednessScoreAfter": summary.score_after,
    });
    if !summary.provision_status.is_empty() {
        summary_json["provisionStatus"] = json!(summary.provision_status);
        summary_json["provisionRecommendation"] = json!(summary.provision_advice);
    }
    if !summary.notes.is_empty() {
        summary_json["notes"] = json!(summary.notes);
    }
    json!({
        "summary": summary_json,
        "goalSummary": goals,
        "loadBeforeOptimization": { "brokers": before },
        "loadAfterOptimization": { "brokers": after },
        "version": 1,
    })
}

/// The response while the plan is not complete.
pub(crate) fn progress(task: &Task, now_ms: i64) -> Value {
    let step = json!({
        "step": "GENERATING_CLUSTER_MODEL",
        "description": format!("Task {} is making a plan.", task.id),
        "time-in-ms": (now_ms - task.call.received_ms).max(0),
        "completionPercentage": 0.0,
    });
    json!({
        "version": 1,
        "progress": [{ "operation": "Optimization", "operationProgress": [step] }],
    })
}

/// Both loads, with a row for each broker that is in either of them. If a broker is missing in one of them, its load
/// there is zero. If the lists differed, Strimzi's operator would never check the resource again.
fn same_brokers(report: &Report) -> (Vec<Value>, Vec<Value>) {
    let (mut before, mut after) = (report.before.clone(), report.after.clone());
    add_missing(&mut before, &report.after);
    add_missing(&mut after, &report.before);
    before.sort_by_key(|it| it.broker);
    after.sort_by_key(|it| it.broker);
    (before.iter().map(broker_load).collect(), after.iter().map(broker_load).collect())
}

fn add_missing(loads: &mut Vec<BrokerLoad>, others: &[BrokerLoad]) {
    for other in others {
        if loads.iter().all(|it| it.broker != other.broker) {
            let (host, rack) = (other.host.clone(), other.rack.clone());
            loads.push(BrokerLoad { broker: other.broker, host, rack, ..BrokerLoad::default() });
        }
    }
}

/// The row of one broker in Cruise Control's `BrokerStats`.
fn broker_load(load: &BrokerLoad) -> Value {
    json!({
        "Broker": load.broker,
        "Host": load.host,
        "Rack": load.rack,
        "BrokerState": if load.is_alive { "ALIVE" } else { "DEAD" },
        "Leaders": load.leaders,
        "Replicas": load.replicas,
        "CpuPct": finite(load.cpu_percent),
        "DiskMB": finite(load.disk_mb),
        "DiskPct": finite(load.disk_percent),
        "LeaderNwInRate": finite(load.leader_in_kb),
        "FollowerNwInRate": finite(load.follower_in_kb),
        "NwOutRate": finite(load.out_kb),
        "PnwOutRate": finite(load.potential_out_kb),
    })
}

/// JSON cannot represent infinity.
fn finite(value: f64) -> f64 {
    if value.is_finite() { value } else { 0.0 }
}

/// The size in MB as a whole number, as in Cruise Control.
fn whole(mb: f64) -> u64 {
    // The cast limits the value to the range of the type, and converts NaN to 0.
    mb.round() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::NodeId;

    #[test]
    fn both_loads_have_the_same_brokers() {
        let load = |broker| BrokerLoad { broker, replicas: 3, ..BrokerLoad::default() };
        let report = Report {
            before: vec![load(NodeId(0)), load(NodeId(14))],
            after: vec![load(NodeId(2)), load(NodeId(0))],
            ..Report::default()
        };
        let result = result_of(&report);
        let brokers = |key: &str| -> Vec<(i64, u64)> {
            let brokers = result[key]["brokers"].as_array().expect("a list");
            let pair = |it: &Value| Some((it["Broker"].as_i64()?, it["Replicas"].as_u64()?));
            brokers.iter().filter_map(pair).collect()
        };
        assert_eq!(brokers("loadBeforeOptimization"), [(0, 3), (2, 0), (14, 3)]);
        assert_eq!(brokers("loadAfterOptimization"), [(0, 3), (2, 3), (14, 0)]);
    }
}
