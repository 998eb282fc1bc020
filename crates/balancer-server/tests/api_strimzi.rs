//! Strimzi's operators with the REST API. The tests replay what real operators sent in each recorded situation, and
//! check the result.

use crate::common::{Fixture, settings};
use crate::operator::{Resource, State, check_progress, has_both_loads};
use quorate_base::NodeId;
use quorate_operations::Refused;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// Each recorded conversation, and the final states of its resources, deleted ones first. With the recorded server,
/// the result was often different: see the comments.
const SITUATIONS: &[(&str, &[&str])] = &[
    ("add-brokers", &["Ready"]),
    ("all-options", &["ProposalReady", "ProposalReady"]),
    // The recorded server's response had loads for different brokers, and the operator hung.
    ("answer-with-uneven-load", &["ProposalReady"]),
    ("answer-without-load", &["Ready"]),
    ("auto-approval", &["Ready"]),
    ("auto-rebalance-down", &["Ready"]),
    // Recorded: `NotReady`, although the brokers had been emptied.
    ("auto-rebalance-down-race", &["Ready"]),
    ("auto-rebalance-up", &["Ready"]),
    // Recorded: `NotReady`, after one bad response to a poll.
    ("bad-gateway-while-rebalancing", &["Ready"]),
    ("edit-while-rebalancing", &["ProposalReady"]),
    ("executor-without-numbers", &["Ready"]),
    ("five-active-tasks", &["Ready"]),
    // Recorded: `NotReady`, because other clients had tasks.
    ("five-active-tasks-at-first", &["ProposalReady"]),
    ("full", &["Ready"]),
    ("full-at-once", &["Ready"]),
    ("gap10-scale-down-taken-back", &["Ready"]),
    ("gap11-paused", &["Ready"]),
    ("gap12-cluster-not-ready", &["Ready"]),
    ("gap13-pause", &["Ready"]),
    // Both resources want the same, so they share a task. Recorded: the second one was `NotReady`.
    ("gap23-two-at-once", &["Ready", "Ready"]),
    // Recorded: `NotReady`, because the operator sent the request to execute twice.
    ("gap5-operator-dies-while-approving", &["Ready"]),
    // `stop` on one resource stops the task of both.
    ("gap7-stop-of-another", &["NotReady: A client stopped the operation.", "Stopped"]),
    ("gap8-delete-while-rebalancing", &["Rebalancing"]),
    ("gap9-up-then-down", &["Stopped", "Ready"]),
    // The operator did not stop the first task, so the second request is refused at once.
    ("gap9-up-then-down-while-polling", &["Rebalancing", "NotReady: Cannot start a new execution"]),
    ("late-answer", &["ProposalReady"]),
    ("little-answer", &["Ready"]),
    ("not-enough-windows", &["ProposalReady"]),
    ("plain-http", &["Ready"]),
    // The race. Recorded: `NotReady` permanently, although the brokers had been emptied.
    ("race", &["Ready"]),
    ("race-missed", &["Ready"]),
    ("race-missed-auto-approval", &["Ready"]),
    ("race-remembered", &["Ready"]),
    ("refresh", &["ProposalReady"]),
    ("refresh-while-rebalancing", &["ProposalReady"]),
    ("refused", &["ProposalReady"]),
    // Recorded: `NotReady`, because the operator sent the request to execute twice.
    ("refused-while-rebalancing", &["Ready"]),
    ("refused-while-rebalancing-adopted", &["Ready"]),
    ("remove-brokers", &["Ready"]),
    ("remove-disks", &["Ready"]),
    // Recorded: `PendingProposal`, until the server sent the load before the plan.
    ("remove-disks-slowly", &["ProposalReady"]),
    // Recorded: an administrator had to approve it again.
    ("restart-while-rebalancing", &["Ready"]),
    ("restart-while-rebalancing-remembered", &["Ready"]),
    ("server-error", &["ProposalReady"]),
    ("server-error-while-rebalancing", &["Ready"]),
    ("stop", &["ProposalReady"]),
    // The proposal is complete before the administrator can stop it.
    ("stop-while-pending", &["ProposalReady"]),
    ("strimzi-pace", &["Ready"]),
    // Recorded: `NotReady` without a reason.
    ("task-failed", &["NotReady: Broker 2 is full."]),
    ("wrong-annotation", &["ProposalReady"]),
    ("wrong-password", &["NotReady: Unexpected status code 401"]),
];

/// Conversations with a network failure, or without any messages. They are not replayed.
const NOT_PLAYED: &[&str] = &[
    "answer-cut-while-approving",
    "answer-cut-while-rebalancing",
    "gap11-no-state-yet",
    "handshake-cut-while-rebalancing",
];

fn conversations() -> Vec<(String, Vec<Value>)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/strimzi/conversations");
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("the folder is readable").path();
        let text = fs::read_to_string(&path).expect("the file is readable");
        let lines = text.lines().map(|line| serde_json::from_str(line).expect("a line of JSON"));
        let name = path.file_stem().expect("the file has a name").to_string_lossy().into_owned();
        found.push((name, lines.collect()));
    }
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    found
}

#[tokio::test]
async fn every_recorded_request_gets_a_complete_response() {
    let fixture = Fixture::start(settings()).await;
    let mut count = 0;
    for (name, lines) in conversations() {
        let (mut task, mut is_stopped) = (String::new(), false);
        for line in &lines {
            let Some(request) = line["request"].as_str() else { continue };
            let request = match request.split_once("user_task_ids=") {
                Some((before, _)) => format!("{before}user_task_ids={task}"),
                None => request.to_owned(),
            };
            if request.contains("dryrun=true") {
                fixture.operations.change(|world| world.finish_moves());
            }
            let response = fixture.client.send(&request).await.expect("a response");
            let context = || format!("{name}: {request}: {response:?}");
            count += 1;
            if is_stopped && request.contains("/user_tasks?") {
                assert!(
                    response.error().contains("A client stopped the operation."),
                    "{}",
                    context()
                );
                continue;
            }
            assert_eq!(response.status, 200, "{}", context());
            let json = response.json();
            if request.contains("/state?") {
                check_progress(&json["ExecutorState"]);
            } else if request.contains("/user_tasks?") {
                let original =
                    json["userTasks"][0]["originalResponse"].as_str().expect("a response");
                let original = serde_json::from_str(original).expect("JSON in JSON");
                assert!(has_both_loads(&original), "{}", context());
            } else if request.contains("/stop_proposal_execution?") {
                assert!(json.is_object() && json.get("errorMessage").is_none(), "{}", context());
                is_stopped = true;
            } else {
                assert!(has_both_loads(&json), "{}", context());
                task = response.header("user-task-id").expect("an id").to_owned();
                is_stopped = false;
            }
        }
        fixture.operations.change(|world| world.finish_moves());
    }
    assert!(count > 300, "only {count} requests");
}

#[tokio::test]
async fn strimzi_resources_reach_their_state() {
    let mut failures = Vec::new();
    for (name, lines) in conversations() {
        if NOT_PLAYED.contains(&name.as_str()) {
            continue;
        }
        let expected = SITUATIONS.iter().find(|(it, _)| *it == name);
        let (_, expected) = expected.unwrap_or_else(|| panic!("{name} is in no list"));
        let mut play = Play::start().await;
        for line in &lines {
            play.next(line).await;
        }
        let reached = play.end().await;
        let fits = |(reached, expected): (&String, &&str)| match expected.split_once(": ") {
            Some((state, message)) => reached.starts_with(state) && reached.contains(message),
            None => reached == expected,
        };
        if reached.len() != expected.len() || !reached.iter().zip(*expected).all(fits) {
            failures.push(format!("{name}: expected {expected:?}, got {reached:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Replays a recorded situation with Quorate's server instead of the recorded one.
struct Play {
    fixture: Fixture,
    resources: Vec<Resource>,
    deleted: Vec<Resource>,
    /// The states of the recorded resources.
    recorded: BTreeMap<String, String>,
    /// The brokers that the operator adds or removes automatically.
    scaled: Value,
}

impl Play {
    async fn start() -> Play {
        let mut fixture = Fixture::start(settings()).await;
        fixture.client.user = Some("rebalance-operator:right".into());
        let (resources, deleted, recorded) = (Vec::new(), Vec::new(), BTreeMap::new());
        Play { fixture, resources, deleted, recorded, scaled: json!([]) }
    }

    async fn next(&mut self, line: &Value) {
        if let Some(note) = line["note"].as_str() {
            self.happen(note).await;
        } else if let Some(request) = line["request"].as_str() {
            self.look_at_request(request, line).await;
        } else if let Some(name) = line["resource"].as_str() {
            self.look_at_state(name, line).await;
        }
    }

    /// A recorded request shows that the operator checks its resources at this point.
    async fn look_at_request(&mut self, request: &str, line: &Value) {
        let response = &line["response"]["body"]["errorMessage"];
        let lacks_data = response.as_str().is_some_and(|it| it.contains("NotEnoughValidWindows"));
        let refusal = lacks_data
            .then(|| Refused::NotEnoughData { why: "There are only 0 valid windows.".into() });
        let is_done = line["response"]["body"]["userTasks"][0]["Status"] == "Completed";
        self.fixture.operations.change(|world| {
            world.refusal = refusal;
            if is_done {
                world.finish_moves();
            }
        });
        let is_wrong = line["headers"].to_string().contains("a wrong password");
        if is_wrong {
            self.secure().await;
            self.fixture.client.user = Some("rebalance-operator:wrong".into());
        }
        self.look().await;
        // The first request for a resource must be equal to that of the real operator.
        let is_first = request.contains("dryrun=true") && !lacks_data;
        if is_first && self.resources.iter().all(|it| it.sent.len() == 1) {
            let sent = self.resources.iter().any(|it| it.sent[0] == request);
            assert!(sent, "{request} is not among the requests of {:?}", self.resources);
        }
    }

    async fn look_at_state(&mut self, name: &str, line: &Value) {
        if line["deleted"] == true {
            self.delete(name);
            return;
        }
        self.recorded.insert(name.to_owned(), line["state"].as_str().unwrap_or("New").to_owned());
        let is_known = self.resources.iter().any(|it| it.name == name);
        if !is_known && name.contains("auto-rebalancing") {
            let mode = if name.ends_with("add-brokers") { "add-brokers" } else { "remove-brokers" };
            let spec = json!({ "mode": mode, "brokers": self.scaled });
            self.resources.push(Resource::new(name, &spec, true));
        }
        if name.contains("auto-rebalancing")
            && line["annotations"]["strimzi.io/rebalance"] == "stop"
        {
            self.annotate(name, "stop");
        }
        if line["state"] == "NotReady" {
            self.look().await;
        }
    }

    async fn happen(&mut self, note: &str) {
        if let Some(rest) = note.strip_prefix("the user creates ") {
            let (name, spec) = rest.split_once(": ").expect("a name");
            let (spec, annotations) = spec.split_once(" with ").unwrap_or((spec, ""));
            let spec = serde_json::from_str(spec).expect("a spec");
            self.resources.push(Resource::new(name, &spec, annotations.contains("auto-approval")));
        } else if let Some(rest) = note.strip_prefix("the user annotates ") {
            let (name, annotation) = rest.split_once(": ").expect("a name");
            if let Some(annotation) = annotation.strip_prefix("strimzi.io/rebalance=") {
                self.annotate(name, annotation);
            } else if annotation.ends_with("=false") {
                self.forget_sessions();
            }
        } else if note.contains("sets replicationThrottle") {
            for resource in &mut self.resources {
                let spec = json!({ "replicationThrottle": 5_000_000 });
                resource.parameters = Resource::new("", &spec, false).parameters;
                resource.annotation = Some("refresh".into());
            }
        } else if let Some(rest) = note.strip_prefix("the operator looks at the Kafka resource: ") {
            if rest.contains('3') {
                self.scaled = json!([3]);
            }
        } else if note.starts_with("the server is down") || note.contains("is away for a moment") {
            self.fixture.close().await;
        } else if note.starts_with("the server is up") {
            self.fixture.open().await;
        } else if note.contains("restart") {
            if note.contains("the moves are done") || note.contains("the brokers are empty") {
                self.fixture.operations.change(|world| {
                    world.finish_moves();
                    world.delete_broker(NodeId(14));
                    world.delete_broker(NodeId(3));
                });
            }
            self.fixture.close().await;
            self.fixture.open().await;
        } else if note == "the moves fail" {
            self.fixture.operations.change(|world| world.fail_moves("Broker 2 is full."));
        } else if note == "the Kafka resource becomes Ready" {
            self.forget_sessions();
        } else if note.starts_with("a new operator starts; the annotation") {
            for resource in &mut self.resources {
                resource.state = State::ProposalReady;
                resource.annotation = Some("approve".into());
            }
        } else if let Some(name) = note.strip_prefix("the user deletes ") {
            self.delete(name);
        }
    }

    fn delete(&mut self, name: &str) {
        self.deleted.extend(self.resources.extract_if(.., |it| it.name == name));
    }

    /// The operator does this after the cluster was not ready, or after a pause. An administrator then approves the
    /// new proposal.
    fn forget_sessions(&mut self) {
        for resource in &mut self.resources {
            (resource.state, resource.session) = (State::New, None);
            resource.approves_itself = true;
        }
    }

    /// An administrator reacts to the recorded state. If the state is different here, there is no reason for the
    /// annotation.
    fn annotate(&mut self, name: &str, annotation: &str) {
        let seen = self.recorded.get(name);
        for resource in self.resources.iter_mut().filter(|it| it.name == name) {
            if seen.is_some_and(|seen| *seen == state_text(resource)) {
                resource.annotation = Some(annotation.to_owned());
            }
        }
    }

    async fn secure(&mut self) {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("users");
        fs::write(&file, "rebalance-operator: right,ADMIN\n").expect("the file is written");
        self.fixture.close().await;
        self.fixture.settings.accounts_file = Some(file);
        self.fixture.open().await;
    }

    async fn look(&mut self) {
        for resource in &mut self.resources {
            resource.look(&self.fixture.client).await;
        }
    }

    /// Completes all moves. Then the operator checks its resources until nothing changes.
    async fn end(mut self) -> Vec<String> {
        for _ in 0..4 {
            self.look().await;
            self.fixture.operations.change(|world| world.finish_moves());
        }
        self.deleted.iter().chain(&self.resources).map(state_text).collect()
    }
}

fn state_text(resource: &Resource) -> String {
    match &resource.state {
        State::NotReady(message) => format!("NotReady: {message}"),
        other => format!("{other:?}"),
    }
}
