//! `quorate balance plan` on files.

use crate::support;
use crate::support::{quorate, wait_for};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

/// Three brokers, and a fourth that has just joined. Each partition is 100 MB.
fn cluster() -> String {
    let mut text = String::new();
    for id in 0..4 {
        text.push_str(&format!("B\t{id}\tr{id}\t800\t4000\t1000\t1000\n"));
    }
    for partition in 0..24 {
        let (first, second) = (partition % 3, (partition + 1) % 3);
        text.push_str(&format!("P\torders\t{partition}\t100\t10\t10\t1\t{first},{second}\n"));
    }
    text
}

#[test]
fn a_new_broker_is_filled_and_the_plan_is_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    fs::write(path("cluster.tsv"), cluster()).unwrap();
    let (file, out) = (path("cluster.tsv"), path("plan.tsv"));
    let made = quorate(&["balance", "plan", "--file", &file, "--out", &out, "--add", "3"]);
    made.assert_out(0, "No plan that");
    let plan = fs::read_to_string(&out).unwrap();
    assert!(plan.lines().count() >= 10, "{plan}");
    for line in plan.lines() {
        let cells: Vec<&str> = line.split('\t').collect();
        assert_eq!(cells[..2], ["A", "orders"], "{line}");
        assert!(cells[3].split(',').any(|id| id == "3"), "only broker 3 gets replicas: {line}");
    }
}

#[test]
fn a_removal_that_does_not_fit_is_refused_with_numbers() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.tsv").display().to_string();
    fs::write(&file, cluster()).unwrap();
    let remove = |ids| quorate(&["balance", "plan", "--file", &file, "--remove", ids]);
    // 4,800 MB do not fit on one disk of 4,000, and two replicas need two brokers.
    let refused = remove("0,1,2");
    assert_eq!(refused.exit_code, 1, "{refused:?}");
    assert!(
        refused.err.contains("needs 2 brokers for its replicas, and 1 would be left"),
        "{refused:?}"
    );
    assert!(refused.err.contains("This would work: only 0, 1"), "{refused:?}");
    let unknown = remove("9");
    assert!(unknown.err.contains("the cluster has no broker 9"), "{unknown:?}");
}

#[test]
fn a_wrong_row_is_named_by_its_line() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.tsv").display().to_string();
    fs::write(&file, format!("{}P\torders\t99\t1\t1\t1\t1\t0\n", cluster())).unwrap();
    let wrong = quorate(&["balance", "plan", "--file", &file]);
    assert_eq!(wrong.exit_code, 1, "{wrong:?}");
    assert!(
        wrong.err.contains("line 29: orders-99 comes where orders-24 is expected"),
        "{wrong:?}"
    );
}

/// The command would wait for brokers indefinitely, and print nothing.
#[test]
fn commands_without_a_broker_fail_at_once() {
    for command in ["status", "stop", "plan"] {
        let failed = quorate(&["balance", command, "--bootstrap-server", "127.0.0.1:1"]);
        failed.assert_err(1, "no broker responds");
    }
}

/// The balancer works in a child process, whose parent restarts it.
#[cfg(target_os = "linux")]
#[test]
fn balancer_leaves_the_cpus_to_a_controller_on_the_same_machine() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("balancer.properties");
    let [api, nothing] = support::free_ports(2)[..] else { panic!("two ports") };
    let text = format!(
        "bootstrap.servers=127.0.0.1:{nothing}\nwebserver.http.address=127.0.0.1\nwebserver.http.port={api}\n"
    );
    fs::write(&file, text).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg("balancer").arg(&file).stdout(Stdio::null()).stderr(Stdio::null());
    let mut parent = command.spawn().unwrap();
    let id = parent.id();
    let nice_of = |process: &str| -> Option<i32> {
        let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        // The fields after the program's name start with the third one. The 19th one is the nice value.
        stat.rsplit_once(')')?.1.split_whitespace().nth(16)?.parse().ok()
    };
    let own = nice_of("self").unwrap();
    let priority = wait_for("the balancer lowers its priority", || {
        let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).ok()?;
        nice_of(children.split_whitespace().next()?).filter(|nice| *nice > own)
    });
    let ended = (parent.kill(), parent.wait());
    assert_eq!(priority, (own + 10).min(19));
    assert!(ended.0.is_ok() && ended.1.is_ok(), "{ended:?}");
}

/// Strimzi's operator forgets a rebalance if a balancer does not know its task. Kubernetes sends it no requests while the port
/// is closed.
#[test]
fn port_stays_closed_until_the_tasks_are_loaded() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("balancer.properties");
    let kafka = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    kafka.set_nonblocking(true).unwrap();
    let (brokers, api) = (kafka.local_addr().unwrap(), support::free_ports(1)[0]);
    let text = format!(
        "bootstrap.servers={brokers}\nwebserver.http.address=127.0.0.1\nwebserver.http.port={api}\n"
    );
    fs::write(&file, text).unwrap();
    let log = folder.path().join("log");
    let output = fs::File::create(&log).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg("balancer").arg(&file).stdout(output.try_clone().unwrap()).stderr(output);
    let mut balancer = command.spawn().unwrap();
    // The broker closes each connection, and the balancer tries again and again.
    for _ in 0..20 {
        wait_for("the balancer connects", || kafka.accept().ok());
    }
    let ended = (balancer.kill(), balancer.wait());
    let log = fs::read_to_string(log).unwrap();
    assert!(!log.contains("The REST API"), "{log}");
    assert!(ended.0.is_ok() && ended.1.is_ok(), "{ended:?}");
}

#[test]
fn explain_compares_a_broker_with_its_share() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.tsv").display().to_string();
    fs::write(&file, cluster()).unwrap();
    let explain = |what| quorate(&["balance", "explain", what, "--file", &file]);
    let broker = explain("0");
    assert_eq!(broker.exit_code, 0, "{broker:?}");
    // 48 replicas on three of four brokers.
    let replicas = broker.out.lines().find(|line| line.starts_with("replicas")).unwrap();
    let cells: Vec<&str> = replicas.split('\t').map(str::trim).collect();
    assert_eq!(cells[1..4], ["16", "12", "10000"], "{broker:?}");
    assert!(broker.out.contains("a rebalance: "), "{broker:?}");
    let partition = explain("orders-7");
    assert!(partition.out.contains("orders-7, 100 MB, on brokers 1, 2"), "{partition:?}");
    for unknown in ["9", "orders-99", "nothing"] {
        let refused = explain(unknown);
        assert!(refused.exit_code == 1 && refused.err.contains(" no "), "{refused:?}");
    }
}

#[test]
fn throttle_that_never_ends_is_refused() {
    for rate in ["0", "0.0000001", "NaN"] {
        let refused = quorate(&["balance", "run", "--throttle", rate, "--url", "127.0.0.1:1"]);
        assert!(refused.exit_code == 2 && refused.err.contains("more than 0 MB"), "{refused:?}");
    }
}

#[test]
fn removal_of_a_part_is_refused() {
    let refused =
        quorate(&["balance", "run", "--remove", "1", "--max-data", "1", "--url", "127.0.0.1:1"]);
    assert!(refused.exit_code == 2 && refused.err.contains("use --relieve"), "{refused:?}");
}

#[test]
fn proxy_of_the_environment_is_not_called() {
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", proxy.local_addr().unwrap());
    let (called, calls) = std::sync::mpsc::channel();
    std::thread::spawn(move || proxy.accept().map(|_| called.send(())));
    let mut command = support::binary();
    command.env("ALL_PROXY", address).env_remove("NO_PROXY").env_remove("no_proxy");
    let ended = command.args(["balance", "run", "--url", "127.0.0.1:1"]).output().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("no response from"), "{ended:?}");
    assert!(calls.try_recv().is_err());
}

/// The read of a file may hang. A child that is not tied to its parent by then would outlive it.
#[test]
fn child_is_tied_to_its_parent_before_it_reads_a_file() {
    let former = (quorate_config::BALANCER_PARENT, "0");
    support::quorate_with(former, &["balancer", "/absent"])
        .assert_err(1, "parent process 0 has ended");
}

#[test]
fn option_without_a_clear_meaning_is_refused() {
    let run = |option| quorate(&["balance", "run", option, "--url", "127.0.0.1:1"]);
    run("--max-data=nan").assert_err(2, "expected a size");
    run("--max-data=-1").assert_err(2, "expected a size");
    run("--replication=a=2,a=1").assert_err(2, "names a twice");
}

#[test]
fn run_prints_the_notes_of_a_remote_plan() {
    let summary = |note| serde_json::json!({"summary": {"notes": [note]}});
    let (mut body, ended) = (summary("a-0 stays."), summary("The plan was adapted."));
    body["userTasks"] = serde_json::json!([{"UserTaskId": "7", "Status": "Completed", "originalResponse": ended.to_string()}]);
    let url = fake_balancer(move |_| (200, body.to_string()));
    quorate(&["balance", "run", "--url", &url])
        .assert_out(0, "a-0 stays.\nThe plan was adapted.\ncompleted");
}

/// Nobody listens on these ports, so the error shows where the request went.
#[test]
fn request_goes_to_the_named_cluster() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("quorate")).unwrap();
    fs::write(home.path().join("quorate/test.properties"), "bootstrap.servers=127.0.0.1:1")
        .unwrap();
    let (cluster, balancer) = (("QUORATE_CLUSTER", "test"), ("QUORATE_BALANCER", "127.0.0.1:2"));
    for (variables, line, exit_code, text) in [
        (&[balancer][..], "run --cluster test", 1, "cannot connect to 127.0.0.1:1"),
        (&[], "plan --cluster test", 1, "cannot connect to 127.0.0.1:1"),
        (&[cluster], "stop", 1, "cannot connect to 127.0.0.1:1"),
        (&[("QUORATE_BOOTSTRAP", "127.0.0.1:1")], "status", 1, "cannot connect to 127.0.0.1:1"),
        (&[cluster], "status", 1, "name the REST API with --url"),
        (&[balancer], "status", 1, "127.0.0.1:2"),
        (&[cluster], "status --url 127.0.0.1:2", 1, "127.0.0.1:2"),
        (&[balancer], "run --command-config other", 2, "--command-config has no effect"),
        (&[cluster], "run", 2, "passes no review"),
        (&[], "run --cluster test --user-file admin", 2, "--user-file has no effect"),
        (&[cluster, balancer], "stop", 2, "Say which is meant"),
        (&[], "stop --cluster test --url 127.0.0.1:2", 2, "--cluster has no effect"),
    ] {
        let mut command = support::binary();
        command.env("XDG_CONFIG_HOME", home.path()).envs(variables.iter().copied());
        support::answer_of(command.arg("balance").args(line.split(' ')))
            .assert_err(exit_code, text);
    }
}

/// `respond` gets a request's headers in lower case, and returns the status and the body. Returns the address.
fn fake_balancer(respond: impl Fn(&str) -> (u16, String) + Send + 'static) -> String {
    let balancer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = balancer.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut client in balancer.incoming().flatten() {
            let lines =
                BufReader::new(&client).lines().map(Result::unwrap).take_while(|it| !it.is_empty());
            let (status, body) = respond(&String::from_iter(lines).to_lowercase());
            let headers =
                format!("Connection: close\r\nUser-Task-ID: 7\r\nContent-Length: {}", body.len());
            write!(client, "HTTP/1.1 {status} OK\r\n{headers}\r\n\r\n{body}").unwrap();
            std::io::copy(&mut client, &mut std::io::sink()).ok();
        }
    });
    url
}

#[test]
fn mistyped_exclusion_is_refused_after_a_slow_plan() {
    let url = fake_balancer(|headers| match headers.contains("user-task-id: 7") {
        true => (200, r#"{"summary": {"excludedTopics": []}}"#.to_owned()),
        false => (202, "{}".to_owned()),
    });
    quorate(&["balance", "run", "--url", &url, "--exclude", "odrers"])
        .assert_err(1, "has no topic odrers");
}

#[test]
fn run_outlasts_a_restart_of_the_balancer() {
    let is_back = std::sync::atomic::AtomicBool::new(false);
    let url = fake_balancer(move |headers| {
        let is_poll = headers.contains("user_tasks");
        match is_poll && !is_back.swap(true, std::sync::atomic::Ordering::Relaxed) {
            true => (503, String::new()),
            false => {
                (200, r#"{"userTasks": [{"UserTaskId": "7", "Status": "Completed"}]}"#.to_owned())
            }
        }
    });
    quorate(&["balance", "run", "--url", &url]).assert_out(0, "completed");
}

#[test]
fn only_the_own_task_counts_as_completed() {
    for (word, body, why) in [
        ("run", r#"{"RequestInfo": [{"Id": 3}]}"#, "Request 3 waits"),
        ("stop", r#"{"RequestInfo": [{"Id": 3}]}"#, "Request 3 waits"),
        ("run", r#"{"userTasks": [{"UserTaskId": "8", "Status": "Completed"}]}"#, "is unknown"),
        ("run", r#"{"userTasks": []}"#, "is unknown"),
        ("stop", r#"{"userTasks": []}"#, "may still run"),
        ("run", "[]", "is unknown"),
    ] {
        let url = fake_balancer(move |_| (200, body.to_owned()));
        quorate(&["balance", word, "--url", &url]).assert_err(1, why);
    }
}

#[test]
fn status_names_a_pause_and_a_plan() {
    let body = r#"{"MonitorState": {"state": "PAUSED"}, "userTasks": [{"Status": "Completed", "isPlan": true}]}"#;
    let answer =
        quorate(&["balance", "status", "--url", &fake_balancer(move |_| (200, body.to_owned()))]);
    answer.assert_out(0, "sampling is paused");
    answer.assert_out(0, "only a plan");
}

/// The HTTP library has no cryptography unless it is given some.
#[test]
fn https_begins_a_handshake() {
    const HANDSHAKE: u8 = 22;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let first_byte = std::thread::spawn(move || {
        BufReader::new(listener.accept().unwrap().0).fill_buf().unwrap().first().copied()
    });
    quorate(&["balance", "status", "--url", &url]).assert_err(1, "no response from https");
    assert_eq!(first_byte.join().unwrap(), Some(HANDSHAKE));
}
