//! `GET state`: the state of the balancer.

use crate::{Controls, Detected, Observation};
use quorate_balancer::detect::{Finding, Healing, Kind};
use quorate_base::utc_text;
use quorate_operations::{ExecutorState, Phase};
use serde_json::{Value, json};

/// The requested parts of the state.
pub(crate) fn state(
    parts: &[String],
    executor: &ExecutorState,
    observation: Option<&Observation>,
    controls: &Controls,
    detected: &[Detected],
) -> Value {
    let is_wanted =
        |part: &str| parts.is_empty() || parts.iter().any(|it| it.eq_ignore_ascii_case(part));
    let mut state = json!({ "version": 1 });
    if is_wanted("executor") {
        state["ExecutorState"] = executor_state(executor);
    }
    if is_wanted("monitor") {
        state["MonitorState"] = monitor_state(observation, controls);
    }
    if is_wanted("analyzer") {
        state["AnalyzerState"] = json!({ "isProposalReady": observation.is_some() });
        if let Some(observation) = observation {
            state["AnalyzerState"]["provisionStatus"] = json!(observation.sizing.name());
            state["AnalyzerState"]["provisionRecommendation"] =
                json!(observation.sizing.to_string());
        }
    }
    if is_wanted("anomaly_detector") {
        state["AnomalyDetectorState"] = detector_state(&controls.healing_in(executor), detected);
        let disabled = Kind::ALL.into_iter().filter(|it| controls.is_disabled(*it, executor));
        let disabled = Vec::from_iter(disabled.map(Kind::name));
        if !disabled.is_empty() {
            state["AnomalyDetectorState"]["disabledByRequest"] = json!(disabled);
        }
    }
    state
}

/// The state of the executor, with Cruise Control's name for the kind of moves. Strimzi's operator also reads the
/// numbers, and the date in the reason.
fn executor_state(executor: &ExecutorState) -> Value {
    let Some(task) = executor.task else {
        return json!({ "state": "NO_TASK_IN_PROGRESS" });
    };
    let state = match executor.phase {
        Phase::Idle | Phase::BrokerMoves => "INTER_BROKER_REPLICA_MOVEMENT_TASK_IN_PROGRESS",
        Phase::DiskMoves => "INTRA_BROKER_REPLICA_MOVEMENT_TASK_IN_PROGRESS",
        Phase::LeaderMoves => "LEADER_MOVEMENT_TASK_IN_PROGRESS",
        Phase::Stopping => "STOPPING_EXECUTION",
    };
    let reason = match executor.reason.as_str() {
        "" => "No reason provided",
        reason => reason,
    };
    // The operator uses 32-bit numbers, and treats 0 as a missing value.
    let total = executor.total_mb.clamp(1, i32::MAX as u64);
    let mut json = json!({
        "state": state,
        "triggeredUserTaskId": task.to_string(),
        "triggeredTaskReason": format!("{reason} (Date: {})", date(executor.started_ms)),
        "totalDataToMove": total,
        "finishedDataMovement": executor.finished_mb.clamp(1, total),
        "numTotalPartitionMovements": executor.total_partitions,
        "numFinishedPartitionMovements": executor.finished_partitions,
    });
    if !executor.waiting.is_empty() {
        json["waiting"] = json!(executor.waiting);
    }
    json
}

/// The current problems, in Cruise Control's lists.
fn detector_state(healing: &Healing, detected: &[Detected]) -> Value {
    let is_enabled = |kind: &&Kind| healing.delays.contains_key(kind);
    let name = |kind: Kind| kind.name().to_uppercase();
    let (enabled, disabled): (Vec<Kind>, Vec<Kind>) =
        Kind::ALL.iter().partition(|kind| is_enabled(kind));
    let names = |kinds: Vec<Kind>| kinds.into_iter().map(name).collect::<Vec<_>>();
    let mut state = json!({
        "selfHealingEnabled": names(enabled),
        "selfHealingDisabled": names(disabled),
    });
    for kind in Kind::ALL {
        let list = match kind {
            Kind::DeadBroker => "recentBrokerFailures",
            Kind::DeadDisk => "recentDiskFailures",
            Kind::FullDisk => "recentFullDisks",
            Kind::ViolatedGoal => "recentGoalViolations",
            Kind::SlowBroker => "recentMetricAnomalies",
            Kind::WrongReplication => "recentTopicAnomalies",
            Kind::EmptyBroker => "recentEmptyBrokers",
            Kind::DemotedBroker => "recentDemotedBrokers",
        };
        let of_kind = detected.iter().filter(|it| it.finding.problem.kind() == kind);
        state[list] = of_kind.map(problem).collect();
    }
    state
}

fn problem(detected: &Detected) -> Value {
    let Finding { problem, details } = &detected.finding;
    let mut json = json!({
        "description": format!("{problem}: {details}"),
        "detectionDate": date(detected.since_ms),
        "status": if detected.task.is_some() { "FIX_STARTED" } else { "DETECTED" },
    });
    if let Some(task) = detected.task {
        json["userTaskId"] = json!(task.to_string());
    }
    json
}

fn monitor_state(observation: Option<&Observation>, controls: &Controls) -> Value {
    let state = match (&controls.measuring_paused, observation) {
        (Some(_), _) => "PAUSED",
        (None, None) => "LOADING",
        (None, Some(_)) => "RUNNING",
    };
    let mut monitor = json!({ "state": state });
    if let Some(reason) = &controls.measuring_paused {
        monitor["reasonOfLatestPauseOrResume"] = json!(reason);
    }
    if let Some(observation) = observation {
        let partitions = observation.cluster.partitions();
        monitor["numTotalPartitions"] = json!(partitions);
        monitor["monitoringCoveragePct"] = json!((observation.measured * 1000.0).round() / 10.0);
        monitor["lastObservation"] = json!(date(observation.observed_ms));
    }
    monitor
}

/// Formats a date, such as `2026-08-18T01:02:03Z`.
pub(crate) fn date(wall_ms: i64) -> String {
    let text = utc_text(wall_ms);
    format!("{}Z", text.split('.').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;
    use quorate_operations::TaskId;

    #[test]
    fn moves_have_numbers_and_date_from_the_start() {
        let executor = ExecutorState {
            task: Some(TaskId(Uuid::ONE)),
            started_ms: 1_795_387_105_123,
            ..ExecutorState::default()
        };
        let state = executor_state(&executor);
        assert_eq!(state["state"], "INTER_BROKER_REPLICA_MOVEMENT_TASK_IN_PROGRESS");
        assert_eq!(
            (&state["totalDataToMove"], &state["finishedDataMovement"]),
            (&json!(1), &json!(1))
        );
        assert_eq!(state["triggeredTaskReason"], "No reason provided (Date: 2026-11-22T22:38:25Z)");
        assert!(state.get("waiting").is_none());
        let waiting = "It waits for a-0.".to_owned();
        let large =
            ExecutorState { total_mb: u64::MAX, finished_mb: u64::MAX, waiting, ..executor };
        assert_eq!(executor_state(&large)["waiting"], "It waits for a-0.");
        assert_eq!(executor_state(&large)["finishedDataMovement"], i32::MAX);
    }

    #[test]
    fn only_wanted_parts_are_there() {
        let parts = ["ANOMALY_DETECTOR".to_owned()];
        let state = state(&parts, &ExecutorState::default(), None, &Controls::default(), &[]);
        let names: Vec<&String> = state.as_object().expect("an object").keys().collect();
        assert_eq!(names, ["AnomalyDetectorState", "version"]);
    }
}
