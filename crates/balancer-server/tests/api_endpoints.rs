//! Tests every endpoint with valid and invalid parameters, and the rules that apply to all endpoints.

use crate::common::{Fixture, settings};
use quorate_balancer::Request;
use quorate_balancer::detect::{Finding, Problem};
use quorate_balancer_server::Detected;
use quorate_balancer_server::api::{ApiSettings, CorsSettings, ReviewSettings};
use quorate_base::{NodeId, Uuid};
use quorate_operations::{ClientRequest, MoveLimits, Refused, TaskId};
use serde_json::json;
use std::time::Duration;

const BASE: &str = "/kafkacruisecontrol";

/// Valid requests, each with a word from its response.
const VALID: &[(&str, &str)] = &[
    ("POST add_broker?json=true&brokerid=3&throttle_added_broker=true", "summary"),
    ("GET bootstrap?json=true&start=1&end=2", "Nothing to do"),
    ("POST demote_broker?json=true&brokerid=1&skip_urp_demotion=true", "summary"),
    ("POST fix_offline_replicas?json=true", "summary"),
    ("GET kafka_cluster_state?json=true&verbose=true&topic=orders", "KafkaBrokerState"),
    ("GET load?json=true&populate_disk_info=true&time=NOW", "DiskState"),
    ("GET load?json=true&capacity_only=true", "NetworkInCapacity"),
    ("GET partition_load?json=true&resource=cpu&entries=1&partition=0-1&brokerid=2", "records"),
    ("POST pause_sampling?json=true&reason=test", "paused"),
    ("GET proposals?json=true&ignore_proposal_cache=true&verbose=true", "summary"),
    (
        "POST rebalance?json=true&goals=RackAwareGoal&skip_hard_goal_check=true&destination_broker_ids=1,2",
        "summary",
    ),
    ("POST remove_broker?json=true&brokerid=2&destination_broker_ids=0", "summary"),
    ("POST remove_disks?json=true&brokerid_and_logdirs=0-%2Fdata1", "summary"),
    ("POST resume_sampling?json=true", "resumed"),
    ("POST rightsize?json=true&num_brokers_to_add=2", "provisionerState"),
    ("GET state?json=true&substates=executor,monitor&verbose=true", "MonitorState"),
    ("POST stop_proposal_execution?json=true&force_stop=true", "message"),
    ("POST topic_configuration?json=true&topic=orders&replication_factor=3", "summary"),
    ("GET train?json=true&start=1&end=2", "Nothing to do"),
    ("GET user_tasks?json=true&types=Completed&endpoints=rebalance&entries=1", "userTasks"),
];

/// Invalid requests, each with its status and a word from its error message.
const INVALID: &[(&str, u16, &str)] = &[
    ("POST add_broker?json=true", 400, "brokerid is missing"),
    ("POST add_broker?json=true&brokerid=99", 500, "Broker 99 does not exist."),
    ("POST admin?json=true", 400, "nothing to change"),
    ("POST admin?json=true&concurrent_leader_movements=7", 400, "no operation runs"),
    ("POST admin?json=true&enable_concurrency_adjuster_for=x", 400, "not supported"),
    ("POST admin?json=true&enable_self_healing_for=x", 400, "expected some of broker_failure"),
    ("GET bootstrap?json=true&start=2&end=1", 400, "before end"),
    ("POST demote_broker?json=true&brokerid_and_logdirs=0-%2Fa", 400, "name brokers"),
    ("POST fix_offline_replicas?json=true&brokerid=1", 400, "[brokerid]"),
    ("GET kafka_cluster_state?json=true&topic=(", 400, "regular expression"),
    ("GET load?json=true&end=1", 400, "only the current load"),
    ("GET partition_load?json=true&resource=heat", 400, "there is no resource heat"),
    ("GET partition_load?json=true&partition=5-1", 400, "partition has the value 5-1"),
    ("POST pause_sampling?json=true&x=1", 400, "[x]"),
    ("GET permissions?json=true", 400, "there are no roles"),
    ("GET proposals?json=true&dryrun=true", 400, "[dryrun]"),
    ("POST rebalance?json=true&dryrun=ture", 400, "write true or false"),
    ("POST rebalance?json=true&goals=None", 400, "there is no goal None"),
    ("POST rebalance?json=true&goals=CpuCapacityGoal", 400, "Add skip_hard_goal_check=true"),
    ("POST remove_broker?json=true&brokerid=a", 400, "brokerid contains a"),
    ("POST remove_disks?json=true&brokerid_and_logdirs=5", 400, "expected BROKER-/PATH"),
    ("POST resume_sampling?json=true&brokerid=1", 400, "[brokerid]"),
    ("POST review?json=true&approve=1", 403, "two.step.verification.enabled"),
    ("GET review_board?json=true", 403, "two.step.verification.enabled"),
    ("POST rightsize?json=true&topic=a", 400, "num_brokers_to_add"),
    (
        "GET state?json=true&who=me",
        400,
        "Unrecognized endpoint parameters in STATE GET request: [who].",
    ),
    ("POST stop_proposal_execution?json=true&brokerid=1", 400, "[brokerid]"),
    ("POST topic_configuration?json=true&topic=x.*&replication_factor=3", 400, "no topic matches"),
    ("GET train?json=true", 400, "start and end are missing"),
    ("GET user_tasks?json=true&user_task_ids=5", 400, "5 is not the id of a task"),
];

fn line(request: &str) -> String {
    request.replacen(' ', &format!(" {BASE}/"), 1)
}

#[tokio::test]
async fn every_endpoint_accepts_its_parameters() {
    let fixture = Fixture::start(settings()).await;
    for (request, expected) in VALID {
        let response = fixture.client.send(&line(request)).await.expect("a response");
        assert_eq!(response.status, 200, "{request}: {response:?}");
        assert!(response.text.contains(expected), "{request}: {response:?}");
        assert_eq!(response.json()["version"], 1, "{request}");
    }
}

#[tokio::test]
async fn every_endpoint_refuses_wrong_parameters() {
    let fixture = Fixture::start(settings()).await;
    for (request, status, expected) in INVALID {
        let response = fixture.client.send(&line(request)).await.expect("a response");
        assert_eq!(response.status, *status, "{request}: {response:?}");
        assert!(response.error().contains(expected), "{request}: {response:?}");
    }
    let response = fixture.client.send(&line("GET rebalance")).await.expect("a response");
    assert_eq!(response.status, 404);
    assert!(response.text.contains("Supported GET endpoints: [BOOTSTRAP, "), "{response:?}");
}

#[tokio::test]
async fn names_ignore_case_and_text_is_the_default() {
    let fixture = Fixture::start(settings()).await;
    let response =
        fixture.client.send(&line("GET LOAD?Capacity_Only=TRUE")).await.expect("a response");
    assert_eq!(response.header("content-type"), Some("text/plain;charset=utf-8"));
    assert!(response.text.starts_with("brokers:\n"), "{response:?}");
    let response = fixture.client.send(&line("POST rebalance?x=1")).await.expect("a response");
    let expected = "Bad POST request '/rebalance' due to 'Unrecognized endpoint parameters in REBALANCE POST request: \
                    [x].'.\n";
    assert_eq!((response.status, response.text.as_str()), (400, expected));
}

#[tokio::test]
async fn schemas_and_versions_are_in_headers() {
    let fixture = Fixture::start(settings()).await;
    let response = fixture.client.send(&line("GET state?json=true&get_response_schema=true")).await;
    let response = response.expect("a response");
    let schema = response.header("cruise-control-json-schema").expect("a schema");
    assert!(schema.contains(r#""ExecutorState""#), "{schema}");
    let version = response.header("cruise-control-version").expect("a version");
    assert!(version.split('.').all(|part| part.parse::<u32>().is_ok()), "{version}");
}

#[tokio::test]
async fn loads_are_those_of_the_cluster() {
    let fixture = Fixture::start(settings()).await;
    let load = fixture.client.send(&line("GET load?json=true&populate_disk_info=true")).await;
    let load = load.expect("a response").json();
    let broker = &load["brokers"][2];
    assert_eq!((&broker["Replicas"], &broker["Leaders"]), (&json!(2), &json!(1)));
    assert_eq!((&broker["DiskMB"], &broker["DiskPct"]), (&json!(60.0), &json!(6.0)));
    assert_eq!(broker["DiskState"]["/data2"]["DiskMB"], "DEAD");
    let partitions = "GET partition_load?json=true&resource=disk&entries=2";
    let partitions = fixture.client.send(&line(partitions)).await.expect("a response").json();
    let first = &partitions["records"][0];
    assert_eq!((&first["topic"], &first["leader"]), (&json!("orders"), &json!(0)));
    assert_eq!(partitions["records"].as_array().map(Vec::len), Some(2));
    let state = fixture.client.send(&line("GET kafka_cluster_state?json=true")).await;
    let state = state.expect("a response").json();
    let partitions = &state["KafkaPartitionState"];
    assert_eq!(partitions["urp"][0]["partition"], 1);
    assert_eq!(partitions["under-min-isr"].as_array().map(Vec::len), Some(1));
    assert_eq!(partitions["with-offline-replicas"][0]["offline"], json!([2]));
    assert_eq!(state["KafkaBrokerState"]["OfflineLogDirsByBrokerId"]["2"], json!(["/data2"]));
    assert_eq!(state["KafkaBrokerState"]["IsController"]["1"], true);
}

#[tokio::test]
async fn administrators_change_controls() {
    let fixture = Fixture::start(settings()).await;
    let request = line("POST pause_sampling?reason=upgrade");
    assert_eq!(fixture.client.send(&request).await.expect("a response").status, 200);
    let controls = fixture.controls.borrow().clone();
    assert_eq!(controls.measuring_paused.as_deref(), Some("upgrade"));
}

#[tokio::test]
async fn administrators_change_limits_of_running_operation() {
    let fixture = Fixture::start(settings()).await;
    let send = async |request| fixture.client.send(&line(request)).await.expect("a response");
    assert_eq!(send("POST rebalance?json=true&dryrun=false").await.status, 200);
    let response =
        send("POST admin?json=true&concurrent_leader_movements=7&replication_throttle=9").await;
    assert_eq!(response.status, 200, "{response:?}");
    assert!(response.text.contains("leaders that move: 7; bytes per second: 9"), "{response:?}");
    let expected = MoveLimits {
        leader_moves: Some(7),
        throttle_bytes_per_second: Some(9),
        ..MoveLimits::default()
    };
    let taken = fixture.operations.change(|world| world.taken.last().cloned());
    assert_eq!(taken, Some(ClientRequest::Limit(expected)));
}

#[tokio::test]
async fn detected_problems_are_shown() {
    let fixture = Fixture::start(settings()).await;
    let send = async |request| fixture.client.send(&line(request)).await.expect("a response");
    let problem = Problem::FullDisk(NodeId(2), "/data1".to_owned());
    let finding = Finding { problem, details: "93 % are used".to_owned() };
    let task = Some(TaskId(Uuid::ONE));
    let detected = Detected { finding, since_ms: 1_795_387_105_123, task };
    fixture.detections.send_replace(vec![detected]);
    let response =
        send("POST admin?json=true&enable_self_healing_for=full_disk,BROKER_FAILURE").await;
    assert!(response.text.contains("selfHealingEnabledBefore"), "{response:?}");
    let response = send("GET state?json=true&substates=anomaly_detector").await;
    let body: serde_json::Value = serde_json::from_str(&response.text).expect("JSON");
    let state = &body["AnomalyDetectorState"];
    assert_eq!(state["selfHealingEnabled"], json!(["BROKER_FAILURE", "FULL_DISK"]));
    let disk = &state["recentFullDisks"][0];
    assert_eq!(disk["description"], "/data1 of broker 2 is too full: 93 % are used");
    assert_eq!(
        (&disk["detectionDate"], &disk["status"]),
        (&json!("2026-11-22T22:38:25Z"), &json!("FIX_STARTED"))
    );
    assert_eq!(state["recentBrokerFailures"], json!([]));
}

#[tokio::test]
async fn verbose_responses_list_moves() {
    let fixture = Fixture::start(settings()).await;
    let send = async |request| fixture.client.send(&line(request)).await.expect("a response");
    let response = send("POST rebalance?json=true&verbose=true").await;
    let body: serde_json::Value = serde_json::from_str(&response.text).expect("JSON");
    let expected = json!([{
        "topicPartition": { "topic": "orders", "partition": 3 },
        "oldLeader": 2,
        "oldReplicas": [1, 2],
        "newReplicas": [1, 0],
    }]);
    assert_eq!(body["proposals"], expected);
    let response = send("POST rebalance?json=true").await;
    assert!(!response.text.contains("proposals"), "{response:?}");
}

#[tokio::test]
async fn topic_operator_gets_200_and_a_task() {
    let mut settings = settings();
    settings.wait_max = Duration::from_millis(300);
    let mut fixture = Fixture::start(settings).await;
    fixture.operations.change(|world| world.plans_take_long = true);
    let body =
        r#"{"replication_factor": {"topic_by_replication_factor": {"3": "a.b|c", "2": "d"}}}"#;
    let request =
        line("POST topic_configuration?skip_rack_awareness_check=false&dryrun=false&json=true");
    let headers = [("Content-Type", "application/json")];
    let response = fixture.client.send_with(&request, &headers, body).await.expect("a response");
    assert_eq!(response.status, 200, "{response:?}");
    let task = response.header("user-task-id").expect("a task");
    let expected =
        [("a.b", 3), ("c", 3), ("d", 2)].map(|(topic, factor)| (topic.to_owned(), factor));
    let taken = fixture.operations.change(|world| world.taken[0].clone());
    let ClientRequest::Run(call) = taken else { panic!("{taken:?}") };
    assert_eq!(call.parameters.request, Request::ChangeReplication(expected.to_vec()));
    fixture.be_patient().await;
    let poll =
        line(&format!("GET user_tasks?user_task_ids={task}&fetch_completed_task=false&json=true"));
    let poll = fixture.client.send(&poll).await.expect("a response").json();
    assert_eq!(poll["userTasks"][0]["Status"], "Active");
    let twice = line(&format!("GET user_tasks?user_task_ids={task},{task}&json=true"));
    let twice = fixture.client.send(&twice).await.expect("a response").json();
    assert_eq!(twice["userTasks"].as_array().map(Vec::len), Some(1));
    assert!(poll["userTasks"][0]["StartMs"].as_str().is_some_and(|it| it.parse::<i64>().is_ok()));
}

/// Any JSON can need a hundred times its size in memory.
#[tokio::test]
async fn only_bodies_with_topics_are_parsed() {
    let fixture = Fixture::start(settings()).await;
    let of_factor = |factor: &str| {
        format!(
            r#"{{"replication_factor": {{"topic_by_replication_factor": {{"{factor}": "a"}}}}}}"#
        )
    };
    for (request, body, status) in [
        ("GET state?json=true", "[{}, ".to_owned(), 200),
        ("POST rebalance?json=true", "[{}, ".to_owned(), 200),
        ("POST topic_configuration?json=true", "[{}, {}]".to_owned(), 400),
        ("POST topic_configuration?json=true", of_factor("0"), 400),
        ("POST topic_configuration?json=true", of_factor("256"), 400),
        ("POST topic_configuration?json=true", of_factor("3"), 200),
    ] {
        let headers = [("Content-Type", "application/json")];
        let response = fixture.client.send_with(&line(request), &headers, &body).await;
        let response = response.expect("a response");
        assert_eq!(response.status, status, "{request} {body} {response:?}");
    }
}

/// An operation whose record did not fit in its topic was once retried for a minute.
#[tokio::test]
async fn long_parameters_are_refused_at_once() {
    let fixture = Fixture::start(settings()).await;
    let form = format!("reason={}", "x".repeat(300_000));
    let headers = [("Content-Type", "application/x-www-form-urlencoded")];
    let request = line("POST topic_configuration?dryrun=false&topic=orders&replication_factor=3");
    let response = fixture.client.send_with(&request, &headers, &form).await.expect("a response");
    assert_eq!(response.status, 400, "{response:?}");
    assert!(response.text.contains("more than 200000 bytes"), "{response:?}");
}

#[tokio::test]
async fn clients_continue_by_cookie_or_header() {
    let mut settings = settings();
    settings.wait_max = Duration::from_millis(300);
    let mut fixture = Fixture::start(settings).await;
    fixture.operations.change(|world| world.plans_take_long = true);
    let request = line("POST rebalance?json=true&dryrun=true");
    let first = fixture.client.send(&request).await.expect("a response");
    assert_eq!(first.status, 202);
    assert!(first.json()["progress"].is_array());
    let cookie = first.header("set-cookie").expect("a cookie").split(';').next().expect("a value");
    let task = first.header("user-task-id").expect("a task");
    fixture.operations.change(|world| world.plans_take_long = false);
    fixture.be_patient().await;
    for header in [("Cookie", cookie), ("User-Task-ID", task)] {
        let again = fixture.client.send_with(&request, &[header], "").await.expect("a response");
        assert_eq!((again.status, again.header("user-task-id")), (200, Some(task)), "{header:?}");
    }
    let other = line("POST rebalance?json=true&dryrun=false");
    let other = fixture.client.send_with(&other, &[("User-Task-ID", task)], "").await;
    let other = other.expect("a response");
    assert_eq!(other.status, 500);
    assert!(other.error().contains("Unexpected header User-Task-ID"), "{other:?}");
}

#[tokio::test]
async fn ongoing_execution_is_stopped_on_request() {
    let fixture = Fixture::start(settings()).await;
    let run = |text: &str| line(&format!("POST {text}&json=true&dryrun=false"));
    let first = fixture.client.send(&run("rebalance?verbose=true")).await.expect("a response");
    assert_eq!(first.status, 200);
    let refused = fixture.client.send(&run("add_broker?brokerid=3")).await.expect("a response");
    assert!(refused.error().contains(first.header("user-task-id").expect("a task")), "{refused:?}");
    let mistyped = run("add_broker?brokerid=33&stop_ongoing_execution=true");
    assert!(fixture.client.send(&mistyped).await.expect("a response").error().contains("33"));
    assert!(!fixture.operations.change(|world| world.taken.contains(&ClientRequest::Stop)));
    let request = run("add_broker?brokerid=3&stop_ongoing_execution=true");
    let second = fixture.client.send(&request).await.expect("a response");
    assert_eq!(second.status, 200, "{second:?}");
}

#[tokio::test]
async fn slow_plan_does_not_delay_a_stop() {
    let mut settings = settings();
    settings.wait_max = Duration::from_secs(4);
    let fixture = Fixture::start(settings).await;
    fixture.operations.change(|world| world.previews_hang = true);
    for text in ["rebalance?verbose=true", "add_broker?brokerid=3&stop_ongoing_execution=true"] {
        let request = line(&format!("POST {text}&json=true&dryrun=false"));
        let response = tokio::time::timeout(Duration::from_secs(30), fixture.client.send(&request));
        assert_eq!(response.await.expect("in time").expect("a response").status, 200);
    }
}

#[tokio::test]
async fn polls_survive_operations_that_cannot_respond() {
    let mut settings = settings();
    settings.wait_max = Duration::from_millis(300);
    let fixture = Fixture::start(settings).await;
    let refusal = Refused::Unavailable { why: "Kafka does not respond.".into() };
    fixture.operations.change(|world| world.refusal = Some(refusal));
    let poll = "GET user_tasks?json=true&user_task_ids=00000000-0000-4000-8000-000000000001";
    let poll = fixture.client.send(&line(poll)).await.expect("a response");
    assert!(poll.error().contains(
        "There are already 5 active user tasks, which has reached the servlet capacity."
    ));
    let state = fixture.client.send(&line("GET state?json=true")).await.expect("a response");
    assert_eq!(state.status, 200);
    let proposal =
        fixture.client.send(&line("POST rebalance?json=true")).await.expect("a response");
    assert!(proposal.error().contains("NotEnoughValidWindowsException"), "{proposal:?}");
    let run = "POST rebalance?json=true&dryrun=false";
    let run = fixture.client.send(&line(run)).await.expect("a response");
    assert!(run.error().ends_with("due to: 'Kafka does not respond.'."), "{run:?}");
}

#[tokio::test]
async fn changes_wait_for_their_review() {
    let mut settings = settings();
    let retention = Duration::from_secs(60);
    settings.reviews = Some(ReviewSettings { retention, requests_max: 2 });
    let fixture = Fixture::start(settings).await;
    let send = async |request: &str| fixture.client.send(&line(request)).await.expect("a response");
    let parked =
        send("POST rebalance?json=true&dryrun=false&goals=RackAwareGoal&skip_hard_goal_check=true&reason=disk").await;
    let info = &parked.json()["RequestInfo"][0];
    assert_eq!((&info["Id"], &info["Status"]), (&json!(0), &json!("PENDING_REVIEW")));
    assert_eq!(info["Reason"], "disk");
    assert!(fixture.operations.change(|world| world.taken.is_empty()));

    // Invalid requests are rejected at once. Requests without an approval cannot be submitted.
    assert_eq!(send("POST rebalance?json=true&goals=None").await.status, 400);
    assert_eq!(send("POST rebalance?json=true&review_id=0").await.status, 400);
    assert_eq!(send("POST review?json=true&approve=0,7").await.status, 400);
    let approved = send("POST review?json=true&approve=0").await.json();
    assert_eq!(approved["RequestInfo"][0]["Status"], "APPROVED");
    assert_eq!(send("POST add_broker?json=true&review_id=0").await.status, 400);
    let run = send("POST rebalance?json=true&review_id=0").await;
    assert_eq!(run.status, 200, "{run:?}");
    let ran = fixture.operations.change(|world| matches!(world.taken[..], [ClientRequest::Run(_)]));
    assert!(ran);
    // A request can be submitted only once.
    assert_eq!(send("POST rebalance?json=true&review_id=0").await.status, 400);
    assert_eq!(send("POST review?json=true&discard=0").await.status, 400);

    // The reviewer sees all parameters. A request that is over makes room for a new one.
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    let request = line("POST rebalance?json=true");
    let hidden = fixture.client.send_with(&request, &form, "dryrun=false").await;
    let shown = &hidden.expect("a response").json()["RequestInfo"][0]["EndpointWithParams"];
    assert_eq!(shown, "rebalance?json=true&dryrun=false");
    assert_eq!(send("POST stop_proposal_execution?json=true").await.status, 200);
    assert_eq!(send("POST stop_proposal_execution?json=true").await.status, 500);
    let board = send("GET review_board?json=true").await.json();
    assert_eq!(board["RequestInfo"].as_array().map(Vec::len), Some(2));

    // That holds for requests without a task too.
    assert_eq!(send("POST review?json=true&approve=2").await.status, 200);
    for status in [200, 400] {
        assert_eq!(send("POST stop_proposal_execution?json=true&review_id=2").await.status, status);
    }
}

#[tokio::test]
async fn pages_of_other_servers_are_allowed_by_settings() {
    let mut settings = settings();
    let text = |text: &str| text.to_owned();
    let (origin, methods, headers) = (text("http://ui"), text("OPTIONS,GET"), text("User-Task-ID"));
    settings.cors = Some(CorsSettings { origin, methods, headers });
    let fixture = Fixture::start(settings).await;
    let response = fixture.client.send(&line("OPTIONS state")).await.expect("a response");
    assert_eq!(response.header("access-control-allow-methods"), Some("OPTIONS,GET"));
    let response = fixture.client.send(&line("GET state")).await.expect("a response");
    assert_eq!(response.header("access-control-allow-origin"), Some("http://ui"));
}

#[tokio::test]
async fn pages_of_other_sites_change_nothing() {
    let cors = |origin: &str| {
        let (origin, methods, headers) = (origin.to_owned(), String::new(), String::new());
        Some(CorsSettings { origin, methods, headers })
    };
    for (cors, site, status) in [
        (None, "cross-site", 403),
        (cors("http://other"), "cross-site", 403),
        (cors("http://ui"), "cross-site", 200),
        (None, "same-origin", 200),
    ] {
        let fixture = Fixture::start(ApiSettings { cors, ..settings() }).await;
        let headers = [("Origin", "http://ui"), ("Sec-Fetch-Site", site)];
        let request = line("POST rebalance?dryrun=false");
        let response = fixture.client.send_with(&request, &headers, "").await;
        assert_eq!(response.expect("a response").status, status);
        assert_eq!(fixture.operations.change(|world| world.taken.is_empty()), status == 403);
    }
}

#[tokio::test]
async fn disabled_healing_is_stored_and_also_works_without_brokers() {
    let fixture = Fixture::start(settings()).await;
    let send = async |request| fixture.client.send(&line(request)).await.expect("a response").text;
    let is_on = async || {
        let body: serde_json::Value =
            serde_json::from_str(&send("GET state?json=true").await).unwrap();
        body["AnomalyDetectorState"]["selfHealingEnabled"] == json!(["FULL_DISK"])
    };
    let enable = "POST admin?json=true&enable_self_healing_for=full_disk";
    let disable = "POST admin?json=true&disable_self_healing_for=full_disk";
    send(enable).await;
    send(disable).await;
    assert!(!is_on().await);
    assert!(send("GET state?json=true").await.contains("disabledByRequest"));
    // Another balancer enables it.
    assert_eq!(fixture.operations.change(|it| std::mem::take(&mut it.no_healing)), ["full_disk"]);
    assert!(is_on().await);

    let down = quorate_operations::Refused::Unavailable { why: "no broker".to_owned() };
    fixture.operations.change(|it| it.refusal = Some(down));
    assert!(send(disable).await.contains("may or may not be stored"));
    fixture.operations.change(|it| it.refusal = None);
    assert!(!is_on().await);
    assert!(send("GET state?json=true").await.contains("disabledByRequest"));
    send(enable).await;
    assert!(is_on().await);
}

#[tokio::test]
async fn state_that_was_never_read_is_unknown() {
    let fixture = Fixture::start(settings()).await;
    let down = quorate_operations::Refused::Unavailable { why: "no broker".to_owned() };
    for (refusal, part) in
        [(Some(down.clone()), "are unknown"), (None, "NO_TASK"), (Some(down), "the last ones")]
    {
        fixture.operations.change(|it| it.refusal = refusal);
        let response = fixture.client.send(&line("GET state?json=true")).await.expect("a response");
        assert!(response.text.contains(part), "{response:?}");
    }
}
