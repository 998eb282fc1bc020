//! Three static controllers, restarted one after the other with a configuration that names no voters. Each comes back
//! without its vote, and the last restart would end the quorum: the first one has to stop the roll.

use crate::support::{Node, Server, http_get, quorate};
use quorate_testkit::free_port;
use serde_json::Value;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(60);

fn wait_for<T: std::fmt::Debug>(what: &str, look: impl Fn() -> T, is: impl Fn(&T) -> bool) -> T {
    let since = Instant::now();
    loop {
        let seen = look();
        if is(&seen) {
            return seen;
        }
        assert!(since.elapsed() < DEADLINE, "{what}: {seen:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

struct Voter {
    id: i32,
    node: Node,
    http: u16,
    settings: Vec<String>,
}

impl Voter {
    fn readyz(&self) -> Option<(u16, String)> {
        http_get(self.http, "/readyz", Duration::from_secs(5))
    }

    fn await_ready(&self) {
        wait_for("it is ready", || self.readyz(), |it| matches!(it, Some((200, _))));
    }

    fn start(&self, more: &[String]) -> Server {
        self.node.spawn(&[self.settings.as_slice(), more].concat())
    }
}

fn restart(voter: &Voter, server: &mut Option<Server>, settings: &[String]) {
    let old = server.take().expect("it runs");
    old.signal("TERM");
    assert_eq!(old.end().0, Some(0));
    *server = Some(voter.start(settings));
}

#[test]
fn static_voter_restarted_without_its_setting_stops_the_roll() {
    let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    let voters: Vec<String> =
        (1..).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let addresses: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let bootstrap = addresses.join(",");
    let all: Vec<Voter> = (1..)
        .zip(&ports)
        .map(|(id, port)| {
            let node = Node::voter(id, &voters.join(","));
            let format = quorate(&["storage", "format", "-t", "cluster-A", "-c", &node.file()]);
            assert_eq!(format.exit_code, 0, "{format:?}");
            let http = free_port();
            let settings = vec![
                format!("listeners=CONTROLLER://127.0.0.1:{port}"),
                format!("quorate.http.listener=127.0.0.1:{http}"),
            ];
            Voter { id, node, http, settings }
        })
        .collect();
    let mut servers: Vec<Option<Server>> = all.iter().map(|it| Some(it.start(&[]))).collect();
    all.iter().for_each(Voter::await_ready);

    let status = |voter: &Voter| -> Value {
        let (_, body) = http_get(voter.http, "/status", Duration::from_secs(5)).expect("a status");
        serde_json::from_str(&body).expect("JSON")
    };
    let leader = status(&all[0])["leader"].as_i64().expect("a leader");
    let first = all.iter().position(|it| i64::from(it.id) != leader).expect("a follower");
    let others: Vec<&Voter> = all.iter().filter(|it| it.id != all[first].id).collect();
    let safe_to_stop = |id: i32, more: &[&str]| {
        let (id, ms) = (id.to_string(), "30000");
        let line = ["quorum", "-b", &bootstrap, "--timeout-ms", ms, "safe-to-stop", &id];
        quorate(&[&line[..], more].concat())
    };
    let yes = safe_to_stop(all[first].id, &["--wait"]);
    assert_eq!(yes.exit_code, 0, "{yes:?}");

    let without_voters = [
        "controller.quorum.voters=".to_owned(),
        format!("controller.quorum.bootstrap.servers={bootstrap}"),
    ];
    // Twice: what it saves as an observer must not hide that it was a voter. Some start scripts delete quorum-state.
    for time in 1..=2 {
        restart(&all[first], &mut servers[first], &without_voters);
        let answer = wait_for(
            "it says why it is not ready",
            || all[first].readyz(),
            |it| matches!(it, Some((503, why)) if why.contains("only observes")),
        );
        let why = answer.expect("just matched").1;
        assert!(why.contains("the voters are 1, 2, 3"), "{time}: {why}");
        assert!(why.contains("Put controller.quorum.voters back"), "{time}: {why}");
        // It follows and is caught up, and that does not make it ready.
        let shown = wait_for("it follows", || status(&all[first]), |it| it["leader"].is_i64());
        assert_eq!(shown["ready"], false, "{shown}");
        assert_eq!(shown["not_ready_reason"], why.trim_end(), "{shown}");
        if time == 1 {
            let quorum_state = all[first].node.dir().join("__cluster_metadata-0/quorum-state");
            std::fs::remove_file(quorum_state).expect("it is there");
        }
    }
    for other in &others {
        other.await_ready();
        let no = safe_to_stop(other.id, &[]);
        assert_eq!(no.exit_code, 3, "{no:?}");
        let reason = format!("node {} does not vote: kraft.version is 0", all[first].id);
        assert!(no.out.starts_with("no: ") && no.out.contains(&reason), "{no:?}");
    }
    // The node itself may be restarted, to fix it.
    let yes = safe_to_stop(all[first].id, &[]);
    assert_eq!(yes.exit_code, 0, "{yes:?}");
    restart(&all[first], &mut servers[first], &[]);
    all[first].await_ready();
    let yes = safe_to_stop(others[0].id, &["--wait"]);
    assert_eq!(yes.exit_code, 0, "{yes:?}");

    // With the file of its next start, the question has an answer before the first restart.
    let file = others[0].node.file();
    let text = std::fs::read_to_string(&file).expect("a file");
    let text = text.replace("controller.quorum.voters=", "controller.quorum.bootstrap.servers=");
    std::fs::write(&file, text.replace(&voters.join(","), &bootstrap)).expect("written");
    let no = safe_to_stop(others[0].id, &["-c", &file]);
    assert_eq!(no.exit_code, 3, "{no:?}");
    assert!(no.out.contains("would come back without a vote"), "{no:?}");

    let last = servers[first].take().expect("it runs");
    last.signal("KILL");
    let log = last.end().1;
    assert!(!log.contains("only observes"), "as a voter it has nothing to warn of: {log}");
}
