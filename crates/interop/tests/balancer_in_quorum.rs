//! `quorate.balancer.enable`: the leading controller runs the balancer, and the next leader continues its operations. While one
//! of Kafka's controllers leads, a Quorate follower runs it.

use quorate_interop::{
    Controller, DEADLINE, KafkaVersion, Node, Quorum, TestResult, Tool, ensure, free_port,
    http_get, wait_for,
};
use std::process::Command;

const VERSION: KafkaVersion = KafkaVersion::V4_4_0;

#[test]
fn operation_continues_on_next_leader() -> TestResult<()> {
    let port = free_port();
    let builder = Quorum::builder("balancer-in-quorum")
        .release_version(VERSION.release_version())
        .property("quorate.balancer.enable", "true")
        .property("webserver.http.address", "127.0.0.1")
        .property("webserver.http.port", &port.to_string())
        // Test machines are slow.
        .property("quorate.balancer.send.limit.ms", "8000")
        .property("quorate.balancer.take.over.ms", "12000");
    let builder = (0..3).fold(builder, |it, _| it.voter(Controller::Quorate).broker(VERSION));
    // The topic of the operations needs three brokers when the fourth is removed.
    let builder = builder.broker(VERSION);
    let mut quorum = builder.start()?;
    let brokers: Vec<String> = quorum.brokers.values().map(Node::address).collect();
    let brokers = brokers.join(",");
    let create = ["--bootstrap-server", &brokers, "--create", "--topic", "orders"];
    let size = ["--partitions", "12", "--replication-factor", "2"];
    quorum.tool(VERSION, Tool::Topics, &[&create[..], &size].concat())?.ok()?;

    let api = format!("127.0.0.1:{port}");
    let responds = |what: &str| {
        wait_for(what, DEADLINE, || {
            let state = http_get(&api, "/kafkacruisecontrol/state?json=true")?;
            ensure!(state.contains("ExecutorState"), "{state}");
            Ok(())
        })
    };
    responds("the leader's balancer responds")?;
    for controller in quorum.controllers.values() {
        let console = controller.http_address().unwrap_or_default();
        let shown = http_get(&console, "/console/cluster")?;
        ensure!(shown.contains(&format!("\"port\": {port}")), "no link to the balancer: {shown}");
    }
    let balance = |args: &[&str]| quorum.quorate(&[&["balance"][..], args].concat())?.ok();
    let started =
        balance(&["run", "--no-wait", "--remove", "4", "--throttle", "1", "--url", &api])?;
    let task = started.out.lines().find_map(|line| line.strip_prefix("task "));
    let task = task.unwrap_or_default().to_owned();
    ensure!(!task.is_empty(), "no task: {}", started.out);

    let (leader, before) = quorum.await_leader()?;
    let balancers = quorum.controller(leader).children();
    ensure!(balancers.len() == 1, "controller {leader} has the processes {balancers:?}");
    let killed = Command::new("kill").args(["-KILL", &balancers[0].to_string()]).status();
    ensure!(killed.is_ok_and(|it| it.success()), "the balancer was not killed");
    wait_for("the leader has started its balancer again", DEADLINE, || {
        let now = quorum.controller(leader).children();
        ensure!(now.len() == 1 && now != balancers, "{now:?}");
        Ok(())
    })?;
    responds("the restarted balancer responds")?;
    let (still, now) = quorum.await_leader()?;
    ensure!(still == leader && now.leader_epoch == before.leader_epoch, "{before:?}, then {now:?}");
    quorum.controller(leader).kill();
    quorum.await_leader_where("another controller leads", |id, _| id != leader)?;
    responds("the next leader's balancer responds")?;
    let balance = |args: &[&str]| quorum.quorate(&[&["balance"][..], args].concat())?.ok();
    wait_for("the removal is completed", DEADLINE * 2, || {
        let status = balance(&["status", "--url", &api])?.out;
        let line = status.lines().find(|line| line.contains(&task)).unwrap_or_default();
        ensure!(line.split_whitespace().nth(1) == Some("Completed"), "{status}");
        Ok(())
    })?;
    let describe = ["--bootstrap-server", &brokers, "--describe", "--topic", "orders"];
    let topic = quorum.tool(VERSION, Tool::Topics, &describe)?.ok()?.out;
    let has_4 = |line: &str| {
        let replicas = line.split("Replicas: ").nth(1).and_then(|it| it.split_whitespace().next());
        replicas.is_some_and(|it| it.split(',').any(|id| id == "4"))
    };
    ensure!(!topic.lines().any(has_4), "broker 4 still has replicas: {topic}");
    quorum.controller(leader).start()?;
    quorum.finish()
}

#[test]
fn quorate_follower_runs_balancer_while_kafka_leads() -> TestResult<()> {
    let port = free_port();
    // Only Kafka's controller starts elections.
    let timeout = "controller.quorum.election.timeout.ms";
    let mut quorum = Quorum::builder("balancer-kafka-leads")
        .release_version(VERSION.release_version())
        .property("quorate.balancer.enable", "true")
        .property("webserver.http.address", "127.0.0.1")
        .property("webserver.http.port", &port.to_string())
        .property("quorate.balancer.send.limit.ms", "8000")
        .property(timeout, "600000")
        .kafkas_property(timeout, "1000")
        .voter(Controller::Java(VERSION))
        .voter(Controller::Quorate)
        .broker(VERSION)
        .broker(VERSION)
        .start()?;
    let (leader, _) = quorum.await_leader()?;
    ensure!(!quorum.controllers[&leader].is_quorate(), "Quorate leads");
    let brokers: Vec<String> = quorum.brokers.values().map(Node::address).collect();
    let brokers = brokers.join(",");
    let create = ["--bootstrap-server", &brokers, "--create", "--topic", "orders"];
    let create = [&create[..], &["--replica-assignment", "1,1,1,1,1,1"]].concat();
    quorum.tool(VERSION, Tool::Topics, &create)?.ok()?;

    let api = format!("127.0.0.1:{port}");
    wait_for("the follower's balancer responds", DEADLINE, || {
        let state = http_get(&api, "/kafkacruisecontrol/state?json=true")?;
        ensure!(state.contains("ExecutorState"), "{state}");
        Ok(())
    })?;
    let run = quorum.quorate(&["balance", "run", "--add", "2", "--url", &api])?.ok()?.out;
    ensure!(run.ends_with("completed\n"), "{run}");
    let describe = ["--bootstrap-server", &brokers, "--describe", "--topic", "orders"];
    let topic = quorum.tool(VERSION, Tool::Topics, &describe)?.ok()?.out;
    let on_2 = topic.lines().filter(|it| it.contains("Replicas: 2")).count();
    ensure!(on_2 >= 2, "broker 2 has {on_2} of 6 partitions: {topic}");
    let (still, _) = quorum.await_leader()?;
    ensure!(still == leader, "controller {still} leads now");
    quorum.finish()
}
