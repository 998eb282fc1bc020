//! Runs the console in a real headless browser. It must show the state of the quorum on the leader and on a follower,
//! and update itself.

use crate::browser;
use crate::browser::{Page, chromium};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Controller, DEADLINE, Failure, HeartbeatingBrokers, Quorum, TestResult, WorkDir, ensure,
    wait_for,
};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::{AnyRequest, AnyResponse, KStr};
use quorate_testkit::SimulatedBroker;
use std::path::Path;

#[test]
fn the_console_shows_the_quorum_the_brokers_the_topics_and_what_is_moved() -> TestResult<()> {
    if !browser::is_installed() {
        return Ok(());
    }
    let mut builder =
        Quorum::builder("console").dynamic().property("broker.session.timeout.ms", "5000");
    for _ in 0..3 {
        builder = builder.voter(Controller::Quorate);
    }
    let mut quorum = builder.start()?;
    let (leader, _) = quorum.await_leader()?;
    let at = quorum.addresses();
    let servers: Vec<String> = at.values().cloned().collect();
    let mut brokers = HeartbeatingBrokers::start(&at[&leader], &servers, quorum.cluster_id, 3)?;
    let mut admin = Admin::connect(&at[&leader])?;
    admin.create_topic(NewTopic::assigned("orders", vec![vec![1, 2], vec![2, 3]]))?;
    for (name, assignment) in [("archive", vec![vec![3]]), ("payments", vec![vec![2, 1]; 6])] {
        let name = name.to_owned();
        admin.create_topic(NewTopic::assigned(name, assignment))?;
    }
    // The simulated broker 3 has no data, so it never catches up.
    reassign(&mut admin, "orders", 0, &[1, 3])?;

    let mut work = WorkDir::new("chromium")?;
    for role in ["leader", "follower"] {
        wait_for(&format!("the console of a {role} shows everything"), DEADLINE, || {
            // The browser loads the machine, so leadership may have changed.
            let (leader, _) = quorum.await_leader()?;
            let is_wanted = |id: &&i32| (**id == leader) == (role == "leader");
            let node = *quorum.controllers.keys().find(is_wanted).unwrap_or(&leader);
            let http = quorum.controllers[&node].http_address().unwrap_or_default();
            let page = Page::open(&format!("http://{http}/console#orders"), work.path())?;
            page.shows(&format!("node {node} of cluster {}, {role}", quorum.cluster_id))?;
            page.shows(&format!("{leader} leads"))?;
            page.shows("ready")?;
            page.shows("Nothing needs attention")?;
            // Brokers.
            page.shows("PLAINTEXT://127.0.0.1:9092")?;
            // The reassignment, and why it is blocked.
            page.shows("orders-0")?;
            page.shows("broker 3 to catch up with the leader")?;
            // The topic in the address, with its partitions.
            page.shows("1, 3, 2")?;
            page.shows("2, 3")?;
            // The history.
            page.shows("orders was created, 2 partitions")?;
            page.shows("broker 2 registered")?;
            page.shows(&format!("{leader} leads epoch"))?;
            ensure!(page.updates >= 3, "it updated itself {} times", page.updates);
            Ok(())
        })?;
    }

    brokers.lose_last();
    let stranger = quorate_base::Uuid::from_u128(7_000);
    wait_for("the console says what needs attention", DEADLINE, || {
        let (leader, _) = quorum.await_leader()?;
        let http = quorum.controllers[&leader].http_address().unwrap_or_default();
        let url = format!("http://{http}/console#orders");
        let registered = SimulatedBroker::register(&at[&leader], "staging", 9, stranger, stranger);
        ensure!(registered.is_err(), "a broker of another cluster has registered");
        let page = Page::open(&url, work.path())?;
        page.shows("Broker 3 is fenced")?;
        page.shows("broker 9 cannot register")?;
        page.shows("with replicas that are not in sync")?;
        page.shows("Fast fencing on this controller: observe")?;
        page.shows("1 partition without a leader")?;
        page.shows("archive-0 needs broker 3.")?;
        page.shows("1 reassignment cannot go on")?;
        browser::fits_on_a_phone(&url, work.path())?;
        photograph(&url, work.path())
    })?;

    let (leader, _) = quorum.await_leader()?;
    quorum.controller(leader).kill();
    wait_for("the console shows the loss", DEADLINE, || {
        let (new, _) = quorum.await_leader_where("another leads", |id, _| id != leader)?;
        let http = quorum.controllers[&new].http_address().unwrap_or_default();
        let page = Page::open(&format!("http://{http}/console"), work.path())?;
        page.shows(&format!("{new} leads"))?;
        // Only two of three voters are left.
        page.shows("This node must not be stopped: 2 of 3 voters are caught up")?;
        page.shows(&format!("1 controller not caught up: {leader}"))
    })?;
    work.succeeded();
    quorum.finish()
}

fn reassign(admin: &mut Admin, topic: &str, partition: i32, replicas: &[i32]) -> TestResult<()> {
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 30_000,
        topics: vec![ReassignableTopic {
            name: KStr::from(topic),
            partitions: vec![ReassignablePartition {
                partition_index: partition,
                replicas: Some(replicas.to_vec()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let answer = admin.connection().send(&AnyRequest::AlterPartitionReassignments(request))?;
    let AnyResponse::AlterPartitionReassignments(answer) = answer else {
        return Err(Failure::new("another answer than asked for"));
    };
    let codes = answer.responses.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
    ensure!(codes.eq([0]) && answer.error_code == 0, "{answer:?}");
    Ok(())
}

/// If set, the guide's pictures are created again in this directory.
const PICTURES: &str = "QUORATE_SCREENSHOTS";

fn photograph(url: &str, work: &Path) -> TestResult<()> {
    let Some(folder) = std::env::var_os(PICTURES) else { return Ok(()) };
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(folder);
    for (name, size, scheme) in
        [("console.png", "1200,980", "light"), ("console-small.png", "500,900", "dark")]
    {
        let scheme = if scheme == "dark" { 0 } else { 1 };
        let file = folder.join(name);
        let output = chromium(work)
            .arg(format!("--window-size={size}"))
            .arg(format!("--blink-settings=preferredColorScheme={scheme}"))
            .arg(format!("--screenshot={}", file.display()))
            .args(["--hide-scrollbars", url])
            .output()
            .map_err(|e| Failure(format!("chromium: {e}")))?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success() && file.is_file(), "no {}: {said}", file.display());
    }
    Ok(())
}
