//! Three controllers that know each other by password, which Kafka's cannot: the credentials are in the
//! log that they have to agree on.

use crate::support::running::AUTHORIZER;
use crate::support::three::{Controller, three_with};
use crate::support::{Server, quorate, wait_for};
use quorate_client::{Connection, Options};
use quorate_config::Properties;
use quorate_config::security::SecurityConfig;
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::{AlterUserScramCredentialsRequest, CreateAclsRequest};
use quorate_security::outgoing::ClientSecurity;

fn format_three() -> Vec<Controller> {
    let settings = [
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        "sasl.mechanism.controller.protocol=SCRAM-SHA-512",
        AUTHORIZER,
        "super.users=User:controller",
    ];
    three_with(&["--add-scram", "SCRAM-SHA-512=[name=controller,password=the-secret]"], &settings)
}

fn start(controller: &Controller, password: &str) -> Server {
    controller.start_with(&[format!(
        "listener.name.controller.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"controller\" password=\"{password}\";"
    )])
}

/// The value of a series; nothing while it is not there.
fn metric(controller: &Controller, series: &str) -> Option<f64> {
    let (_, page) = controller.get("/metrics")?;
    let line = page.lines().find_map(|line| line.strip_prefix(series))?;
    line.trim().parse().ok()
}

#[test]
fn controllers_that_log_in_by_scram_elect_and_elect_again() {
    let controllers = format_three();
    let mut servers: Vec<Option<Server>> =
        controllers.iter().map(|it| Some(start(it, "the-secret"))).collect();
    controllers.iter().for_each(Controller::await_ready);
    let leads = |at: &usize| metric(&controllers[*at], "quorate_active") == Some(1.0);
    let first = wait_for("one leads", || (0..3).find(leads));
    // Only SCRAM closes the way back. That the controllers do not show their passwords is no obstacle.
    let client = controllers[0].node.file() + ".client";
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
                 sasl.jaas.config=M required username=\"controller\" password=\"the-secret\";";
    std::fs::write(&client, login).expect("a file");
    let address = &controllers[0].address;
    let plan =
        quorate(&["migrate", "plan", "--to-kafka", "-b", address, "--command-config", &client]);
    assert!(plan.out.contains("3 of them go") && !plan.out.contains("would not start"), "{plan:?}");
    plan.assert_out(3, "KAFKA-15513");
    servers[first].take().expect("runs").signal("KILL");
    let others: Vec<usize> = (0..3).filter(|at| *at != first).collect();
    wait_for("another one leads", || others.iter().copied().find(leads));

    // It comes back with another password: refused by the others, counted, and logged.
    let wrong = start(&controllers[first], "a-guess");
    let refusals = "quorate_connections_ended_total{reason=\"authentication\"}";
    wait_for("the refusal is counted", || {
        others.iter().find(|at| metric(&controllers[**at], refusals).is_some_and(|it| it >= 1.0))
    });
    assert_ne!(controllers[first].get("/readyz").map(|(code, _)| code), Some(200));
    let incident = "quorate_incident_active{kind=\"login_refused\"}";
    wait_for("it reports the refusal", || {
        metric(&controllers[first], incident).filter(|it| *it == 1.0)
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
    servers[first] = Some(start(&controllers[first], "the-secret"));
    controllers[first].await_ready();
    let leader = wait_for("one leads", || (0..3).find(leads));
    let server = servers[leader].take().expect("runs");
    server.signal("TERM");
    let (exit_code, log) = server.end();
    assert_eq!(exit_code, Some(0), "{log}");
    assert!(!log.contains("the-secret"), "the log shows a password: {log}");
}

/// The new disk refuses the leader's calls until it has copied the password from that leader.
#[test]
fn new_disk_copies_the_password_and_then_votes() {
    let controllers = format_three();
    let mut servers = Vec::from_iter(controllers.iter().map(|it| start(it, "the-secret")));
    controllers.iter().for_each(Controller::await_ready);
    let at = controllers[0].leader() as usize % 3;
    drop(servers.remove(at));
    let dir = controllers[at].node.dir();
    std::fs::remove_dir_all(&dir).unwrap();
    let file = controllers[at].node.file();
    let formatted = quorate(&["storage", "format", "-t", "cluster-A", "-c", &file, "--no-probe"]);
    assert_eq!(formatted.exit_code, 0, "{formatted:?}");
    let _server = start(&controllers[at], "the-secret");
    controllers[at].await_ready();
    let vote = || std::fs::read_to_string(dir.join("quorate.vote")).ok();
    wait_for("it may vote again", || vote().filter(|it| !it.contains("recovering")));
}

/// The same holds for their permission: no snapshot has the ACL yet.
#[test]
fn controllers_that_an_acl_allows_elect_after_a_power_cut() {
    let controllers = three_with(&[], &[AUTHORIZER]);
    let as_super_user = ["super.users=User:ANONYMOUS".to_owned()];
    let servers: Vec<Server> = controllers.iter().map(|it| it.start_with(&as_super_user)).collect();
    controllers.iter().for_each(Controller::await_ready);
    let creation = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:ANONYMOUS".into(),
        host: "*".into(),
        operation: 2,
        permission_type: 3,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![creation], ..Default::default() }.into();
    let creates = |it: &&Controller| {
        let response = Connection::connect(&it.address, Options::default())
            .and_then(|mut it| it.send(&request));
        response.is_ok_and(|it| it.error_codes().iter().all(|code| *code == 0))
    };
    wait_for("the leader creates the ACL", || controllers.iter().find(creates));
    let has_acl = |it: &Controller| metric(it, "quorate_image_acls") == Some(1.0);
    wait_for("all have the ACL", || controllers.iter().all(has_acl).then_some(()));
    drop(servers);
    let _servers: Vec<Server> = controllers.iter().map(Controller::start).collect();
    controllers.iter().for_each(Controller::await_ready);
}

#[test]
fn cluster_without_acls_elects_if_everyone_is_allowed() {
    let controllers = three_with(
        &[],
        &[
            AUTHORIZER,
            "allow.everyone.if.no.acl.found=true",
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
        ],
    );
    for super_users in ["User:c1;User:c2;User:c3", "User:admin"] {
        let start = |it: &Controller| {
            let login = format!(
                "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=\"c{}\" password=\"p\" user_c1=\"p\" user_c2=\"p\" user_c3=\"p\";",
                it.id
            );
            it.start_with(&[login, format!("super.users={super_users}")])
        };
        let _servers: Vec<Server> = controllers.iter().map(start).collect();
        controllers.iter().for_each(Controller::await_ready);
        let has_metadata = |it: &Controller| {
            let log =
                std::fs::read(it.node.dir().join("__cluster_metadata-0/00000000000000000000.log"));
            log.is_ok_and(|bytes| bytes.windows(10).any(|it| it == b"CONTROLLER"))
        };
        wait_for("all have a registration", || controllers.iter().all(has_metadata).then_some(()));
    }
}

/// Whichever of the two leads, it needs the other one for each commit.
#[test]
fn credentials_of_both_mechanisms_stay_during_a_roll() {
    let user = |bits| format!("SCRAM-SHA-{bits}=[name=c,password=p]");
    let jaas = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"c\" password=\"p\";";
    let all = three_with(
        &["--add-scram", &user(256), "--add-scram", &user(512)],
        &[
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
            &format!("listener.name.controller.scram-sha-256.{jaas}"),
            &format!("listener.name.controller.scram-sha-512.{jaas}"),
        ],
    );
    let start = |at: usize, bits| {
        all[at].start_with(&[format!("sasl.mechanism.controller.protocol=SCRAM-SHA-{bits}")])
    };
    let (_two, third) = ([start(0, 256), start(1, 512)], start(2, 512));
    all.iter().for_each(Controller::await_ready);
    drop(third);
    let login = format!(
        "controller.listener.names=C\nlistener.security.protocol.map=C:SASL_PLAINTEXT\n\
         sasl.mechanism.controller.protocol=SCRAM-SHA-512\nlistener.name.c.scram-sha-512.{jaas}"
    );
    let login =
        SecurityConfig::outgoing_of(&Properties::parse(login.as_bytes(), "client").unwrap())
            .unwrap();
    let options =
        Options { security: ClientSecurity::load(&login).unwrap().into(), ..Options::default() };
    for mechanism in [1, 2] {
        let delete = |it: &Controller| {
            let deletions =
                vec![ScramCredentialDeletion { name: "c".into(), mechanism, ..Default::default() }];
            let request = AlterUserScramCredentialsRequest { deletions, ..Default::default() };
            let response =
                Connection::connect(&it.address, options.clone()).ok()?.call(request).ok()?;
            Some(response.results[0].error_code).filter(|it| *it != ErrorCode::NotController.code())
        };
        let code = wait_for("the leader responds", || all.iter().find_map(delete));
        assert_eq!(code, ErrorCode::UnacceptableCredential.code());
    }
}
