//! `quorate balance run | status | stop`: requests to a running balancer, or to Cruise Control.

use super::progress::{BrokerShare, IF_MOVES_GO_ON, Moved, ONLY_A_PLAN, Progress, comparison};
use super::wanted::Wanted;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::ADAPTED;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Names the balancer for all commands of a session.
const VARIABLE: &str = "QUORATE_BALANCER";
const TASK_HEADER: &str = "User-Task-ID";
const DEFAULT_URL: &str = "http://localhost:9090";
/// Plans for large clusters may take a while.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Cruise Control needs many minutes for a large cluster.
const PLAN_TIMEOUT: Duration = Duration::from_secs(3600);
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The balancer that the environment names.
pub fn url_of_session() -> Option<String> {
    std::env::var(VARIABLE).ok().filter(|it| !it.is_empty())
}

/// A balancer's REST API.
pub struct Remote {
    url: String,
    authorization: Option<String>,
    agent: ureq::Agent,
}

struct Response {
    task: Option<String>,
    /// HTTP status 202: the body has only the progress.
    is_pending: bool,
    body: Value,
}

impl Remote {
    /// The balancer that `--url` or the environment names.
    pub fn new(parsed: &Parsed) -> Result<Remote, Failure> {
        let variable = url_of_session();
        let url = parsed.value("url").or(variable.as_deref()).unwrap_or(DEFAULT_URL);
        let url = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
        let authorization = match parsed.value("user-file") {
            None => None,
            Some(file) => {
                use base64::Engine;
                let text = std::fs::read_to_string(file)
                    .map_err(|why| Failure::usage(format!("--user-file {file}: {why}")))?;
                let user = base64::engine::general_purpose::STANDARD.encode(text.trim());
                Some(format!("Basic {user}"))
            }
        };
        // A proxy of the environment would read the password, and cannot reach the default address.
        let config = ureq::Agent::config_builder().proxy(None);
        let config = config.timeout_global(Some(TIMEOUT)).http_status_as_error(false);
        let config = config.tls_config(quorate_security::tls::for_https().build());
        let url = url.trim_end_matches('/').to_owned();
        Ok(Remote { url, authorization, agent: config.build().into() })
    }

    fn send(&self, is_post: bool, path: &str) -> Result<Response, Failure> {
        self.send_for(None, is_post, path)
    }

    /// With the id of a task, the request only asks for the result of that task.
    fn send_for(&self, task: Option<&str>, is_post: bool, path: &str) -> Result<Response, Failure> {
        let url = format!("{}/kafkacruisecontrol/{path}", self.url);
        let failed = |error: ureq::Error| {
            let hint = format!("name the balancer by --url or {VARIABLE}");
            Failure::failed(format!("no response from {}: {error}; {hint}", self.url))
        };
        let authorization = self.authorization.as_deref().map(|it| ("Authorization", it));
        let headers = authorization.into_iter().chain(task.map(|it| (TASK_HEADER, it)));
        let response = if is_post {
            let request = self.agent.post(&url);
            headers.fold(request, |it, (k, v)| it.header(k, v)).send_empty()
        } else {
            let request = self.agent.get(&url);
            headers.fold(request, |it, (k, v)| it.header(k, v)).call()
        };
        let mut response = response.map_err(failed)?;
        let task = response.headers().get(TASK_HEADER);
        let task = task.and_then(|it| it.to_str().ok()).map(str::to_owned);
        let status = response.status().as_u16();
        let text = response.body_mut().read_to_string().map_err(failed)?;
        let body: Value = serde_json::from_str(&text).unwrap_or_default();
        if !matches!(status, 200 | 202) {
            let why = body["errorMessage"].as_str().unwrap_or(&text);
            return Err(Failure::failed(format!(
                "the balancer refused (HTTP status {status}): {why}"
            )));
        }
        if let Some(reviews) = body.get("RequestInfo") {
            return Err(Failure::failed(format!(
                "nothing was done: the balancer wants a review first (two.step.verification.enabled). Request {} waits on its \
                 review_board. This command cannot submit a reviewed request: use the REST API",
                reviews[0]["Id"]
            )));
        }
        Ok(Response { task, is_pending: status == 202, body })
    }

    /// Executes a request and shows its progress until it has ended.
    pub fn run(&self, wanted: &Wanted, parsed: &Parsed) -> Result<(), Failure> {
        if wanted.exclusions.data_max_mb.is_some() {
            return Err(Failure::usage("--max-data needs --bootstrap-server".to_owned()));
        }
        let mut path = format!("{}json=true", endpoint(&wanted.request)?);
        if let Some(topics) = parsed.value("exclude") {
            let topics: Vec<String> = topics.split(',').map(regex_lite::escape).collect();
            path.push_str(&format!("&excluded_topics={}", escaped(&topics.join("|"))));
        }
        if let Some(bytes) = wanted.throttle {
            path.push_str(&format!("&replication_throttle={bytes}"));
        }
        // Makes a new plan first, so that the request does not count as a repetition of an earlier task.
        let plan = self.await_plan(&format!("{path}&dryrun=true"))?;
        if let Some(excluded) = plan["summary"]["excludedTopics"].as_array() {
            wanted.check_excluded(|topic| excluded.iter().any(|it| it == topic.as_str()))?;
        }
        let response = self.send(true, &format!("{path}&dryrun=false"))?;
        let task = response.task.ok_or_else(|| {
            Failure::failed(
                "the balancer has named no task. `quorate balance status` shows whether one runs",
            )
        })?;
        outln!("task {task}");
        let load = |name: &str| shares(&response.body[name]);
        out!("{}", comparison(&load("loadBeforeOptimization"), &load("loadAfterOptimization")));
        notes(&response.body["summary"]).for_each(|it| outln!("{it}"));
        if parsed.has("no-wait") {
            return Ok(());
        }
        let mut progress = Progress::new();
        loop {
            let state = self.await_response(&task)?;
            match state["Status"].as_str() {
                Some("Active" | "InExecution") => {}
                Some("Completed") => {
                    progress.end();
                    self.print_adaptations(&task);
                    outln!("completed");
                    return Ok(());
                }
                other => {
                    progress.end();
                    let why = state["reason"].as_str().or(state["originalResponse"].as_str());
                    let why = why.unwrap_or_default();
                    let status = other.unwrap_or("unknown to the balancer");
                    return Err(Failure::failed(format!("task {task} is {status}: {why}")));
                }
            }
            self.executor().iter().for_each(|it| progress.show(it));
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// The state of a task that runs. Its balancer may be restarting.
    fn await_response(&self, task: &str) -> Result<Value, Failure> {
        let start = Instant::now();
        loop {
            match self.task(task) {
                Err(_) if start.elapsed() < RESTART_TIMEOUT => std::thread::sleep(POLL_INTERVAL),
                Err(why) => {
                    return Err(Failure::failed(format!(
                        "the state of task {task} is unknown: {}. Unless it has ended, it goes on whenever a balancer runs. See `quorate balance status`",
                        why.message
                    )));
                }
                state => return state,
            }
        }
    }

    fn executor(&self) -> Result<Moved, Failure> {
        Ok(moved(&self.send(false, "state?json=true&substates=executor")?.body["ExecutorState"]))
    }

    fn await_plan(&self, path: &str) -> Result<Value, Failure> {
        let mut response = self.send(true, path)?;
        if response.is_pending {
            eprintln!("waiting for the balancer's plan; nothing has been started yet");
        }
        let start = Instant::now();
        while response.is_pending {
            if start.elapsed() > PLAN_TIMEOUT {
                return Err(Failure::failed(format!(
                    "the balancer has made no plan in {} minutes. Nothing was started. Its log may say why",
                    PLAN_TIMEOUT.as_secs() / 60
                )));
            }
            std::thread::sleep(POLL_INTERVAL);
            response = self.send_for(response.task.as_deref(), true, path)?;
        }
        Ok(response.body)
    }

    fn task(&self, id: &str) -> Result<Value, Failure> {
        let path = format!("user_tasks?json=true&user_task_ids={id}");
        let body = self.send(false, &path)?.body;
        let mut tasks = body["userTasks"].as_array().into_iter().flatten();
        Ok(tasks.find(|it| it["UserTaskId"] == id).cloned().unwrap_or_default())
    }

    /// Prints where a completed task differs from its plan. It is completed even if that cannot be read.
    fn print_adaptations(&self, id: &str) {
        let path = format!("user_tasks?json=true&fetch_completed_task=true&user_task_ids={id}");
        let body = self.send(false, &path).map(|it| it.body).unwrap_or_default();
        let plan = body["userTasks"][0]["originalResponse"].as_str().unwrap_or_default();
        let plan: Value = serde_json::from_str(plan).unwrap_or_default();
        notes(&plan["summary"]).filter(|it| it.starts_with(ADAPTED)).for_each(|it| outln!("{it}"));
    }

    /// Prints what the balancer does, and its tasks.
    pub fn status(&self) -> Result<(), Failure> {
        let state =
            self.send(false, "state?json=true&substates=executor,anomaly_detector,monitor")?.body;
        if let Some(why) = state["message"].as_str() {
            return Err(Failure::failed(format!("the balancer's state is not current. {why}")));
        }
        moved(&state["ExecutorState"]).print();
        if state["MonitorState"]["state"] == "PAUSED" {
            outln!(
                "sampling is paused: plans use an old load, and self-healing acts only on failures and demotions, until POST resume_sampling"
            );
        }
        let disabled = state["AnomalyDetectorState"]["disabledByRequest"].as_array();
        disabled.into_iter().flatten().filter_map(Value::as_str).for_each(print_no_healing);
        problems(&state["AnomalyDetectorState"]).iter().for_each(|it| outln!("{it}"));
        let tasks = self.send(false, "user_tasks?json=true")?.body;
        let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
        let mut rows = vec![["task", "status", "request"].map(str::to_owned)];
        for task in tasks["userTasks"].as_array().into_iter().flatten() {
            let status =
                if task["isPlan"] == true { ONLY_A_PLAN.to_owned() } else { text(&task["Status"]) };
            rows.push([text(&task["UserTaskId"]), status, text(&task["RequestURL"])]);
        }
        if rows.len() > 1 {
            out!("\n{}", crate::table::table(&rows));
        }
        Ok(())
    }

    /// Stops the operation that runs, and prints how much of it was done.
    pub fn stop(&self) -> Result<(), Failure> {
        let response = self.send(true, "stop_proposal_execution?json=true")?;
        outln!("{}", response.body["message"].as_str().unwrap_or("stopping"));
        let Some(id) = response.task else { return Ok(()) };
        eprintln!(
            "waiting until the task has ended; its moves may run until then. {IF_MOVES_GO_ON}"
        );
        let mut shown = String::new();
        loop {
            let task = self.task(&id)?;
            if task.is_null() {
                return Err(Failure::failed(format!(
                    "task {id} is unknown to the balancer now, and its moves may still run. `quorate explain reassignments` shows them"
                )));
            }
            if !matches!(task["Status"].as_str(), Some("Active" | "InExecution")) {
                if let Some(reason) = task["reason"].as_str() {
                    outln!("{reason}");
                }
                return Ok(());
            }
            // The stop is accepted, and this is only a hint.
            let waiting = self.executor().map(|it| it.waiting).unwrap_or_default();
            if waiting != shown && !waiting.is_empty() {
                eprintln!("{waiting}");
                shown = waiting;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// That switch overrides the balancer's file, and is easy to forget.
pub(super) fn print_no_healing(kind: &str) {
    outln!("self-healing is off for {kind}, until POST admin?enable_self_healing_for={kind}");
}

/// The notes of a plan. Cruise Control has none.
fn notes(summary: &Value) -> impl Iterator<Item = &str> {
    summary["notes"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// One line for each problem that the balancer has detected.
fn problems(state: &Value) -> Vec<String> {
    let lists = state.as_object().into_iter().flatten();
    let problems = lists.filter(|(name, _)| name.starts_with("recent"));
    let problems = problems.flat_map(|(_, list)| list.as_array().into_iter().flatten());
    let line = |it: &Value| {
        // Cruise Control describes problems in other fields.
        let (text, since) = (it["description"].as_str()?, it["detectionDate"].as_str()?);
        let repair = it["userTaskId"]
            .as_str()
            .map(|task| format!(". The last attempt to repair it is task {task}"));
        Some(format!("problem since {since}: {text}{}", repair.unwrap_or_default()))
    };
    problems.filter_map(line).collect()
}

/// The endpoint for a request, with its parameters.
fn endpoint(request: &Request) -> Result<String, Failure> {
    let ids = |ids: &[NodeId]| ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",");
    Ok(match request {
        Request::Rebalance => "rebalance?".to_owned(),
        Request::AddBrokers(brokers) => format!("add_broker?brokerid={}&", ids(brokers)),
        Request::RemoveBrokers(brokers) => format!("remove_broker?brokerid={}&", ids(brokers)),
        Request::DemoteBrokers(brokers) => format!("demote_broker?brokerid={}&", ids(brokers)),
        Request::FixOffline => "fix_offline_replicas?".to_owned(),
        Request::BalanceDisks => "rebalance?rebalance_disk=true&".to_owned(),
        Request::PreferredLeaders => "rebalance?goals=PreferredLeaderElectionGoal&".to_owned(),
        Request::RemoveDisks(disks) => {
            let disks = disks.iter().map(|(broker, path)| format!("{broker}-{path}"));
            let disks = disks.collect::<Vec<_>>().join(",");
            format!("remove_disks?brokerid_and_logdirs={}&", escaped(&disks))
        }
        Request::ChangeReplication(changes) => match changes.as_slice() {
            [(topic, replicas)] => {
                let topic = escaped(&regex_lite::escape(topic));
                format!("topic_configuration?topic={topic}&replication_factor={replicas}&")
            }
            _ => return Err(Failure::usage("--replication: run one topic at a time".to_owned())),
        },
        Request::RelieveBroker(_) | Request::RelieveDisk(..) => {
            let why = "--relieve needs --bootstrap-server";
            return Err(Failure::usage(why.to_owned()));
        }
        Request::Rebuild { .. } => {
            let why = "copies are rebuilt by `quorate verify --repair`, through Kafka";
            return Err(Failure::usage(why.to_owned()));
        }
    })
}

/// Escapes a text for a query string.
fn escaped(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

/// What the balancer reports about its executor.
fn moved(state: &Value) -> Moved {
    let number = |name: &str| state[name].as_f64().unwrap_or(0.0);
    let count = |name: &str| state[name].as_u64().unwrap_or(0);
    Moved {
        activity: state["state"].as_str().unwrap_or("unknown").to_lowercase().replace('_', " "),
        waiting: state["waiting"].as_str().unwrap_or_default().to_owned(),
        finished_mb: number("finishedDataMovement"),
        total_mb: number("totalDataToMove"),
        finished_partitions: count("numFinishedPartitionMovements"),
        total_partitions: count("numTotalPartitionMovements"),
    }
}

fn shares(load: &Value) -> Vec<BrokerShare> {
    let share = |it: &Value| BrokerShare {
        broker: it["Broker"].as_i64().unwrap_or(-1),
        disk_percent: it["DiskPct"].as_f64().unwrap_or(0.0),
        replicas: it["Replicas"].as_u64().unwrap_or(0),
        leaders: it["Leaders"].as_u64().unwrap_or(0),
    };
    load["brokers"].as_array().into_iter().flatten().map(share).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_has_its_endpoint() {
        let of = |request| endpoint(&request).unwrap();
        assert_eq!(
            of(Request::RemoveBrokers(vec![NodeId(4), NodeId(5)])),
            "remove_broker?brokerid=4,5&"
        );
        let disks = Request::RemoveDisks(vec![(NodeId(0), "/data 1".to_owned())]);
        assert_eq!(of(disks), "remove_disks?brokerid_and_logdirs=0-%2Fdata%201&");
        let factor = Request::ChangeReplication(vec![("a.b".to_owned(), 3)]);
        assert_eq!(of(factor), "topic_configuration?topic=a%5C.b&replication_factor=3&");
        assert!(endpoint(&Request::RelieveBroker(NodeId(1))).is_err());
    }

    #[test]
    fn status_has_a_line_for_each_problem() {
        let state = serde_json::json!({
            "selfHealingEnabled": ["FULL_DISK"],
            "recentFullDisks": [{ "description": "/a is full", "detectionDate": "2026-11-22T22:38:25Z" }],
            "recentGoalViolations": [{ "detectionDate": "of Cruise Control" }],
        });
        assert_eq!(problems(&state), ["problem since 2026-11-22T22:38:25Z: /a is full"]);
    }
}
