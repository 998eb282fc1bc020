//! Three controllers that know each other by password, which Kafka's cannot: the credentials are in the
//! log that they have to agree on.

use crate::support::{DEADLINE, Node, Server, free_ports, http_get, quorate, wait_for};

struct Controller {
    node: Node,
    http: u16,
    settings: Vec<String>,
}

fn get(port: u16, path: &str) -> Option<(u16, String)> {
    http_get(port, path, DEADLINE)
}

fn format_three() -> Vec<Controller> {
    let ports = free_ports(6);
    let voters: Vec<String> =
        (1..=3).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let voters = voters.join(",");
    let make = |id: i32| {
        let node = Node::voter(id, &voters);
        let (port, http) = (ports[id as usize - 1], ports[id as usize + 2]);
        let credential = "SCRAM-SHA-512=[name=controller,password=the-secret]";
        let file = node.file();
        let format =
            ["storage", "format", "-t", "cluster-A", "-c", &file, "--add-scram", credential];
        let format = quorate(&format);
        assert_eq!(format.exit_code, 0, "{format:?}");
        let settings = [
            format!("listeners=CONTROLLER://127.0.0.1:{port}"),
            format!("quorate.http.listener=127.0.0.1:{http}"),
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT".to_owned(),
            "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
            "sasl.mechanism.controller.protocol=SCRAM-SHA-512".to_owned(),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
                .to_owned(),
            "super.users=User:controller".to_owned(),
        ];
        Controller { node, http, settings: settings.to_vec() }
    };
    (1..=3).map(make).collect()
}

impl Controller {
    fn start(&self, password: &str) -> Server {
        let mut settings = self.settings.clone();
        settings.push(format!(
            "listener.name.controller.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"controller\" password=\"{password}\";"
        ));
        self.node.spawn(&settings)
    }

    fn await_ready(&self) {
        wait_for("it is ready", || get(self.http, "/readyz").filter(|(code, _)| *code == 200));
    }

    /// The value of a series; nothing while it is not there.
    fn metric(&self, series: &str) -> Option<f64> {
        let (_, page) = get(self.http, "/metrics")?;
        let line = page.lines().find_map(|line| line.strip_prefix(series))?;
        line.trim().parse().ok()
    }
}

#[test]
fn controllers_that_log_in_by_scram_elect_and_elect_again() {
    let controllers = format_three();
    let mut servers: Vec<Option<Server>> =
        controllers.iter().map(|it| Some(it.start("the-secret"))).collect();
    controllers.iter().for_each(Controller::await_ready);
    let leads = |at: &usize| controllers[*at].metric("quorate_active") == Some(1.0);
    let first = wait_for("one leads", || (0..3).find(leads));
    // The way back is open, although the controllers do not show their passwords.
    let client = controllers[0].node.file() + ".client";
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
                 sasl.jaas.config=M required username=\"controller\" password=\"the-secret\";";
    std::fs::write(&client, login).expect("a file");
    let (_, address) = controllers[0].settings[0].split_once("://").expect("its listener");
    let plan =
        quorate(&["migrate", "plan", "--to-kafka", "-b", address, "--command-config", &client]);
    assert!(plan.out.contains("3 of them go") && !plan.out.contains("would not start"), "{plan:?}");
    servers[first].take().expect("runs").signal("KILL");
    let others: Vec<usize> = (0..3).filter(|at| *at != first).collect();
    wait_for("another one leads", || others.iter().copied().find(leads));

    // It comes back with another password: refused by the others, counted, and logged.
    let wrong = controllers[first].start("a-guess");
    let refusals = "quorate_connections_ended_total{reason=\"authentication\"}";
    wait_for("the refusal is counted", || {
        others.iter().find(|at| controllers[**at].metric(refusals).is_some_and(|it| it >= 1.0))
    });
    assert_ne!(get(controllers[first].http, "/readyz").map(|(code, _)| code), Some(200));
    let incident = "quorate_incident_active{kind=\"login_refused\"}";
    wait_for("it reports the refusal", || {
        controllers[first].metric(incident).filter(|it| *it == 1.0)
    });
    wrong.signal("TERM");
    let (_, log) = wrong.end();
    assert!(
        log.lines()
            .any(|it| it.contains("cannot log in to another one") && it.contains("SCRAM-SHA-512")),
        "{log}"
    );
    assert!(!log.contains("a-guess"), "the log shows a password: {log}");

    // With the right one it is one of them again.
    servers[first] = Some(controllers[first].start("the-secret"));
    controllers[first].await_ready();
    let leader = wait_for("one leads", || (0..3).find(leads));
    let server = servers[leader].take().expect("runs");
    server.signal("TERM");
    let (exit_code, log) = server.end();
    assert_eq!(exit_code, Some(0), "{log}");
    assert!(!log.contains("the-secret"), "the log shows a password: {log}");
}
