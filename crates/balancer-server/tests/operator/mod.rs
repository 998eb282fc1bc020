//! Simulates how Strimzi's cluster operator reacts to responses, as far as this is visible in a `KafkaRebalance`
//! resource.

use crate::common::client::{Client, Response};
use serde_json::Value;

/// The state of a resource. `NotReady` contains the message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum State {
    New,
    PendingProposal,
    ProposalReady,
    Rebalancing,
    Stopped,
    Ready,
    /// An administrator has to act.
    NotReady(String),
    /// The port was closed. The operator requests a new proposal as soon as the port is open again.
    Unreachable,
    /// After an incomplete response, the operator never checks the resource again.
    Hanging,
}

/// A `KafkaRebalance` resource.
#[derive(Clone, Debug)]
pub struct Resource {
    pub name: String,
    /// The endpoint.
    pub path: &'static str,
    /// The parameters after `dryrun`.
    pub parameters: String,
    pub approves_itself: bool,
    /// The value of the `strimzi.io/rebalance` annotation.
    pub annotation: Option<String>,
    pub state: State,
    pub session: Option<String>,
    /// All requests for this resource.
    pub sent: Vec<String>,
}

impl Resource {
    /// Creates a resource from its `spec`.
    pub fn new(name: &str, spec: &Value, approves_itself: bool) -> Resource {
        let mode = spec["mode"].as_str().unwrap_or("full");
        let path = match mode {
            "add-brokers" => "add_broker",
            "remove-brokers" => "remove_broker",
            "remove-disks" => "remove_disks",
            _ => "rebalance",
        };
        Resource {
            name: name.to_owned(),
            path,
            parameters: if path == "remove_disks" { disks(spec) } else { options(spec, path) },
            approves_itself,
            annotation: None,
            state: State::New,
            session: None,
            sent: Vec::new(),
        }
    }

    /// The operator checks the resource once.
    pub async fn look(&mut self, client: &Client) {
        let annotation = self.annotation.take();
        let annotation = annotation.as_deref();
        match (&self.state, annotation) {
            (State::Hanging, _) => {}
            (State::New | State::Unreachable, _) => self.propose(client).await,
            (State::PendingProposal, Some("stop")) => self.state = State::Stopped,
            (State::PendingProposal, _) if self.session.is_none() => self.propose(client).await,
            (State::PendingProposal | State::Rebalancing, None) => self.poll(client).await,
            (State::ProposalReady, Some("approve")) => self.run(client).await,
            (State::ProposalReady, _) if self.approves_itself => self.run(client).await,
            (State::Rebalancing, Some(annotation)) => {
                self.send(client, "POST stop_proposal_execution?json=true").await;
                self.session = None;
                self.state = State::Stopped;
                if annotation == "refresh" {
                    self.propose(client).await;
                }
            }
            (_, Some("refresh")) => self.propose(client).await,
            _ => {}
        }
    }

    async fn propose(&mut self, client: &Client) {
        let line = format!("POST {}?json=true&dryrun=true&{}", self.path, self.parameters);
        let response = self.send(client, &line).await;
        self.hear(response, State::PendingProposal, State::ProposalReady);
    }

    async fn run(&mut self, client: &Client) {
        let line = format!("POST {}?json=true&dryrun=false&{}", self.path, self.parameters);
        let response = self.send(client, &line).await;
        self.hear(response, State::Rebalancing, State::Rebalancing);
    }

    /// Handles the response to a POST.
    fn hear(&mut self, response: Option<Response>, unfinished: State, finished: State) {
        self.session = None;
        let Some(response) = response else {
            self.state = State::Unreachable;
            return;
        };
        self.state = match response.status {
            200 if !has_both_loads(&response.json()) => State::Hanging,
            200 => finished,
            202 if response.json()["progress"].is_array() => unfinished,
            500 if response.error().contains("NotEnoughValidWindowsException") => {
                self.state = State::PendingProposal;
                return;
            }
            500 => State::NotReady(response.error()),
            status => State::NotReady(format!("Unexpected status code {status}")),
        };
        self.session = response.header("user-task-id").map(str::to_owned);
    }

    async fn poll(&mut self, client: &Client) {
        let id = self.session.clone().expect("a resource that polls has a session");
        let line = format!("GET user_tasks?json=true&fetch_completed_task=true&user_task_ids={id}");
        let Some(response) = self.send(client, &line).await else {
            (self.state, self.session) = (State::Unreachable, None);
            return;
        };
        let is_harmless = response.status == 500
            && response.error().contains(
                "There are already 5 active user tasks, which has reached the servlet capacity.",
            );
        if is_harmless {
            return;
        }
        if response.status != 200 {
            self.state = State::NotReady(response.error());
            return;
        }
        let task = &response.json()["userTasks"][0];
        let original = || {
            let text = task["originalResponse"].as_str().unwrap_or_default();
            serde_json::from_str::<Value>(text).unwrap_or_default()
        };
        match (task["Status"].as_str(), &self.state) {
            // The operator assumes that the task is lost.
            (None, _) => self.propose(client).await,
            (Some("Active"), _) => {}
            (Some("InExecution" | "Completed"), _) if !has_both_loads(&original()) => {
                self.state = State::Hanging;
            }
            (Some("Completed"), State::PendingProposal) => self.state = State::ProposalReady,
            (Some("Completed"), _) => self.state = State::Ready,
            (Some("CompletedWithError"), _) => self.state = State::NotReady(String::new()),
            _ => {}
        }
        if self.state == State::Rebalancing {
            let state = self.send(client, "GET state?verbose=false&json=true").await;
            check_progress(&state.expect("the port is open").json()["ExecutorState"]);
        }
    }

    async fn send(&mut self, client: &Client, line: &str) -> Option<Response> {
        let line = line.replacen(' ', " /kafkacruisecontrol/", 1);
        self.sent.push(line.clone());
        client.send(&line).await.ok()
    }
}

/// Whether the result contains everything that the operator reads.
pub fn has_both_loads(result: &Value) -> bool {
    let keys = [
        "Broker",
        "Leaders",
        "Replicas",
        "CpuPct",
        "DiskPct",
        "DiskMB",
        "NwOutRate",
        "LeaderNwInRate",
        "FollowerNwInRate",
        "PnwOutRate",
    ];
    let brokers = |load: &str| -> Option<Vec<i64>> {
        let brokers = result[load]["brokers"].as_array()?;
        let is_complete = |it: &&Value| keys.iter().all(|key| it[*key].is_number());
        brokers.iter().map(|it| Some(it).filter(is_complete)?["Broker"].as_i64()).collect()
    };
    let before = brokers("loadBeforeOptimization");
    result["summary"].is_object() && before.is_some() && before == brokers("loadAfterOptimization")
}

/// Checks the fields that the operator needs to calculate the progress without a warning.
pub fn check_progress(state: &Value) {
    if state["state"] == "NO_TASK_IN_PROGRESS" {
        return;
    }
    let finished = state["finishedDataMovement"].as_i64().expect("finishedDataMovement");
    let total = state["totalDataToMove"].as_i64().expect("totalDataToMove");
    assert!(1 <= finished && finished <= total && total <= i64::from(i32::MAX), "{state}");
    let reason = state["triggeredTaskReason"].as_str().expect("triggeredTaskReason");
    let date = regex_lite::Regex::new(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ").expect("a date");
    assert!(date.is_match(reason), "{reason}");
}

/// The parameters for all modes except `remove-disks`, in the operator's order.
fn options(spec: &Value, path: &str) -> String {
    let list = |key: &str| {
        let values = spec[key].as_array()?.iter();
        let texts = values.map(|it| it.as_str().map_or(it.to_string(), str::to_owned));
        Some(texts.collect::<Vec<_>>().join(","))
    };
    let number = |key: &str| spec[key].as_i64().map(|it| it.to_string());
    let is_true = |key: &str| spec[key].as_bool().unwrap_or(false).to_string();
    let text = |key: &str| spec[key].as_str().map(str::to_owned);
    let is_rebalance = path == "rebalance";
    let pairs = [
        ("verbose", Some("true".to_owned())),
        ("skip_hard_goal_check", Some(is_true("skipHardGoalCheck"))),
        ("excluded_topics", text("excludedTopics")),
        ("replica_movement_strategies", list("replicaMovementStrategies")),
        (
            "concurrent_partition_movements_per_broker",
            number("concurrentPartitionMovementsPerBroker"),
        ),
        ("concurrent_leader_movements", number("concurrentLeaderMovements")),
        ("replication_throttle", number("replicationThrottle")),
        ("goals", list("goals")),
        ("rebalance_disk", is_rebalance.then(|| is_true("rebalanceDisk"))),
        (
            "concurrent_intra_broker_partition_movements",
            number("concurrentIntraBrokerPartitionMovements"),
        ),
        ("brokerid", list("brokers")),
    ];
    let present = pairs.into_iter().filter_map(|(name, value)| Some((name, value?)));
    present.map(|(name, value)| format!("{name}={}", escape(&value))).collect::<Vec<_>>().join("&")
}

fn disks(spec: &Value) -> String {
    let mut disks = Vec::new();
    for broker in spec["moveReplicasOffVolumes"].as_array().into_iter().flatten() {
        let id = &broker["brokerId"];
        for volume in broker["volumeIds"].as_array().into_iter().flatten() {
            disks.push(format!("{id}-/var/lib/kafka/data-{volume}/kafka-log{id}"));
        }
    }
    format!("brokerid_and_logdirs={}", escape(&disks.join(",")))
}

/// Escapes text like Java's `URLEncoder`.
fn escape(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b' ' => "+".to_owned(),
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'*' | b'_' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}
