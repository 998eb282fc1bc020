//! Three static controllers, restarted one after the other with a configuration that names no voters. Each comes back
//! without its vote, and the last restart would end the quorum: the first one has to stop the roll. So do wrong addresses.

use crate::support::running::AUTHORIZER;
use crate::support::three::{Controller, three_with};
use crate::support::{Server, free_ports, quorate, wait_for, wait_until};
use quorate_client::{Connection, Options};
use quorate_protocol::messages::controller_registration_request::Listener;
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::{ControllerRegistrationRequest, CreateAclsRequest};
use serde_json::Value;
use std::net::TcpListener;

fn restart(voter: &Controller, server: &mut Option<Server>, settings: &[String]) {
    let old = server.take().expect("it runs");
    old.signal("TERM");
    assert_eq!(old.end().0, Some(0));
    *server = Some(voter.start_with(settings));
}

/// What the leader's `/safe-to-stop` says about this node.
fn endpoint(all: &[Controller], id: &str) -> (u16, String) {
    let leader = all[0].leader();
    let leader = all.iter().find(|it| it.id == leader).expect("a voter");
    leader.get(&format!("/safe-to-stop?node={id}")).expect("a response")
}

/// Creates ACLs on the cluster for the anonymous user, each with its operation and permission. Returns the leader.
fn create_acls<'a>(all: &'a [Controller], acls: &[(i8, i8)]) -> &'a Controller {
    let leader = all.iter().find(|it| it.id == all[0].leader()).expect("a voter");
    create_acls_at(&leader.address, acls);
    leader
}

fn create_acls_at(leader: &str, acls: &[(i8, i8)]) {
    let acl = |&(operation, permission_type): &(i8, i8)| AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:ANONYMOUS".into(),
        host: "*".into(),
        operation,
        permission_type,
        ..Default::default()
    };
    let request =
        CreateAclsRequest { creations: acls.iter().map(acl).collect(), ..Default::default() };
    let mut connection = Connection::connect(leader, Options::default()).expect("it runs");
    assert!(
        connection.call(request).expect("a response").results.iter().all(|it| it.error_code == 0)
    );
}

#[test]
fn static_voter_restarted_without_its_setting_stops_the_roll() {
    let all = three_with(&[], &[]);
    let voters: Vec<String> = all.iter().map(|it| format!("{}@{}", it.id, it.address)).collect();
    let bootstrap = all.iter().map(|it| it.address.as_str()).collect::<Vec<_>>().join(",");
    let mut servers: Vec<Option<Server>> = all.iter().map(|it| Some(it.start())).collect();
    all.iter().for_each(Controller::await_ready);

    let status = |voter: &Controller| -> Value {
        let (_, body) = voter.get("/status").expect("a status");
        serde_json::from_str(&body).expect("JSON")
    };
    let leader = status(&all[0])["leader"].as_i64().expect("a leader");
    let first = all.iter().position(|it| i64::from(it.id) != leader).expect("a follower");
    let others: Vec<&Controller> = all.iter().filter(|it| it.id != all[first].id).collect();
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
        let answer = wait_until(
            "it says why it is not ready",
            || all[first].get("/readyz"),
            |it| matches!(it, Some((503, why)) if why.contains("only observes")),
        );
        let why = answer.expect("just matched").1;
        assert!(why.contains("the voters are 1, 2, 3"), "{time}: {why}");
        assert!(why.contains("Put controller.quorum.voters back"), "{time}: {why}");
        // It follows and is caught up, and that does not make it ready.
        let shown = wait_until("it follows", || status(&all[first]), |it| it["leader"].is_i64());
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
    let transfer =
        quorate(&["quorum", "-b", &bootstrap, "transfer-leader", &all[first].id.to_string()]);
    transfer.assert_err(3, "does not vote: kraft.version is 0");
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
    let other_cluster = crate::support::Node::fixed(others[0].id);
    quorate(&["storage", "format", "-t", "cluster-B", "-c", &other_cluster.file()])
        .assert_out(0, "");
    for (line, why) in [
        ("authorizer.class.name=com.example.Own".to_owned(), "Quorate would not start"),
        (
            format!("controller.quorum.voters={}@{}", others[0].id, others[0].address),
            "could never be elected",
        ),
        (format!("metadata.log.dir={}", other_cluster.dir().display()), "for cluster cluster-B"),
    ] {
        std::fs::write(&file, format!("{text}{line}")).expect("written");
        safe_to_stop(others[0].id, &["-c", &file]).assert_out(3, why);
    }
    let text = text.replace("controller.quorum.voters=", "controller.quorum.bootstrap.servers=");
    std::fs::write(&file, text.replace(&voters.join(","), &bootstrap)).expect("written");
    let no = safe_to_stop(others[0].id, &["-c", &file]);
    no.assert_out(3, "would come back without a vote");
    safe_to_stop(others[1].id, &["--wait", "-c", &file])
        .assert_out(0, "was not checked, because it is the file of node");
    let roles = text.replace("process.roles=controller", "process.roles=broker");
    std::fs::write(&file, roles.replace(&voters.join(","), &bootstrap)).expect("written");
    safe_to_stop(others[0].id, &["-c", &file]).assert_out(3, "process.roles has no controller");

    let last = servers[first].take().expect("it runs");
    last.signal("KILL");
    let log = last.end().1;
    assert!(!log.contains("only observes"), "as a voter it has nothing to warn of: {log}");
}

/// Followers call only their leader, and it tells them where it is. So they work with a list whose ports are all wrong.
#[test]
fn leader_is_not_stopped_while_followers_cannot_call_each_other() {
    let all = three_with(&[], &[]);
    let bootstrap = all.iter().map(|it| it.address.as_str()).collect::<Vec<_>>().join(",");
    let mut servers: Vec<Option<Server>> = all.iter().map(|it| Some(it.start())).collect();
    all.iter().for_each(Controller::await_ready);
    let ask = |line: &[&str]| quorate(&[line, &["-b", &bootstrap]].concat());
    let status: Value = serde_json::from_str(&ask(&["status", "--json"]).out).expect("JSON");
    let leader = status["leaderId"].to_string();
    ask(&["quorum", "safe-to-stop", &leader, "--wait"]).assert_out(0, "yes");
    let yes = wait_until("the endpoint agrees", || endpoint(&all, &leader), |it| it.0 == 200);
    assert!(!yes.1.contains("could not ask"), "{yes:?}");

    let wrong = all.iter().zip(free_ports(3)).map(|(it, port)| match it.id.to_string() == leader {
        true => format!("{}@{}", it.id, it.address),
        false => format!("{}@127.0.0.1:{port}", it.id),
    });
    let wrong = [format!("controller.quorum.voters={}", wrong.collect::<Vec<_>>().join(","))];
    for (voter, server) in
        all.iter().zip(&mut servers).filter(|(it, _)| it.id.to_string() != leader)
    {
        restart(voter, server, &wrong);
        voter.await_ready();
    }
    let why = "cannot call controller";
    let no =
        wait_until("no", || ask(&["quorum", "safe-to-stop", &leader]), |it| it.out.contains(why));
    no.assert_out(3, "no: the other voters may be unable to elect a leader");
    ask(&["what-if", "--stop", &leader]).assert_out(1, why);
    ask(&["status"]).assert_out(0, why);
    let (code, text) = endpoint(&all, &leader);
    assert!(code == 503 && text.contains(why), "{text}");
}

/// Each controller has its own user. A follower only needs to accept its leader, until there is an election.
#[test]
fn leader_is_not_stopped_while_followers_deny_each_other() {
    let security = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN";
    let all = three_with(
        &[],
        &[
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
            AUTHORIZER,
        ],
    );
    let login =
        |user: &str| format!("sasl.jaas.config=M required username=\"{user}\" password=\"p\"");
    let settings = |id: i32, accepted: &[i32]| {
        let users = ["admin", "c1", "c2", "c3"].map(|it| format!(" user_{it}=\"p\"")).concat();
        let accepted: Vec<String> = accepted.iter().map(|it| format!("User:c{it}")).collect();
        [
            format!("listener.name.controller.plain.{}{users};", login(&format!("c{id}"))),
            format!("super.users=User:admin;{}", accepted.join(";")),
        ]
    };
    let mut servers: Vec<Option<Server>> =
        all.iter().map(|it| Some(it.start_with(&settings(it.id, &[1, 2, 3])))).collect();
    all.iter().for_each(Controller::await_ready);
    let (leader, client) = (all[0].leader(), all[0].node.file() + ".client");
    std::fs::write(&client, format!("{security}\n{};", login("admin"))).expect("a file");
    let ask = || {
        let (id, address) = (leader.to_string(), &all[0].address);
        quorate(&["quorum", "safe-to-stop", &id, "-b", address, "--command-config", &client])
    };
    wait_until("yes", ask, |it| it.exit_code == 0);

    for (voter, server) in all.iter().zip(&mut servers).filter(|(it, _)| it.id != leader) {
        restart(voter, server, &settings(voter.id, &[voter.id, leader]));
        voter.await_ready();
    }
    let no = wait_until("no", ask, |it| it.out.contains("denies its requests for votes"));
    no.assert_out(3, "no: the other voters may be unable to elect a leader");
}

/// The quorum grows to five voters. The followers have the new list, and the new voters do not run yet.
#[test]
fn endpoint_knows_the_voter_lists_of_the_followers() {
    let all = three_with(&[], &[]);
    let mut servers: Vec<Option<Server>> = all.iter().map(|it| Some(it.start())).collect();
    all.iter().for_each(Controller::await_ready);
    let leader = all[0].leader();
    let old = all.iter().map(|it| format!("{}@{}", it.id, it.address));
    let new = (4..).zip(free_ports(2)).map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
    let five =
        [format!("controller.quorum.voters={}", old.chain(new).collect::<Vec<_>>().join(","))];
    for (voter, server) in all.iter().zip(&mut servers).filter(|(it, _)| it.id != leader) {
        restart(voter, server, &five);
        voter.await_ready();
    }
    let why = "no other voter could be elected";
    let no = wait_until(why, || endpoint(&all, &leader.to_string()), |it| it.1.contains(why));
    assert_eq!(no.0, 503);
    let status = || quorate(&["status", "-b", &all[0].address]);
    let shown = wait_until("it shows them", status, |it| it.out.contains(": voters 1, 2, 3, 4, 5"));
    shown.assert_out(0, "differ in controller.quorum.voters");
}

/// A quorum works if its user has only ClusterAction. The endpoint must not stop its rolling restart for good.
#[test]
fn endpoint_says_that_it_may_not_ask_the_others() {
    let all = three_with(&[], &[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
    let _servers: Vec<Server> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let (cluster_action, allow) = (9, 3);
    create_acls(&all, &[(cluster_action, allow)]);
    let why = "it could not ask the other controllers";
    assert_eq!(wait_until(why, || endpoint(&all, "1"), |it| it.1.contains(why)).0, 200);
}

/// The leader remembers the last fetch of the process before the restart. The new one denies the leader, and so never counts.
#[test]
fn fetch_before_a_restart_does_not_count() {
    let all = three_with(&[], &["controller.quorum.fetch.timeout.ms=60000"]);
    let mut servers: Vec<Option<Server>> = all.iter().map(|it| Some(it.start())).collect();
    all.iter().for_each(Controller::await_ready);
    let leader = all[0].leader();
    let followers: Vec<usize> = (0..3).filter(|it| all[*it].id != leader).collect();
    let (first, next) = (followers[0], all[followers[1]].id.to_string());
    let ask = || quorate(&["quorum", "safe-to-stop", &next, "-b", &all[followers[1]].address]);
    wait_until("yes", ask, |it| it.exit_code == 0);
    let wrong = [
        AUTHORIZER,
        "allow.everyone.if.no.acl.found=true",
        "quorate.controller.principals=User:typo",
    ];
    restart(&all[first], &mut servers[first], &wrong.map(str::to_owned));
    let why =
        |(code, text): &(u16, String)| *code == 503 && text.contains("does not count this voter");
    wait_for("it says why it is not ready", || all[first].get("/readyz").filter(why));
    ask().assert_out(3, &format!("node {} has never caught up", all[first].id));
}

/// A removed controller stays registered. Whoever has its address now must not get the password of the controllers or of a command.
#[test]
fn endpoint_calls_only_voters() {
    let all = three_with(&[], &[]);
    let _servers: Vec<Server> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let stranger = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = stranger.local_addr().expect("bound").port();
    let listener = Listener {
        name: "CONTROLLER".into(),
        host: "127.0.0.1".into(),
        port,
        ..Default::default()
    };
    let request = ControllerRegistrationRequest {
        controller_id: 4,
        listeners: vec![listener],
        ..Default::default()
    };
    let accepts = |it: &&Controller| {
        let mut connection = Connection::connect(&it.address, Options::default()).expect("it runs");
        connection.call(request.clone()).expect("a response").error_code == 0
    };
    let leader = wait_for("a leader registers it", || all.iter().find(accepts));
    wait_until("yes", || endpoint(&all, "1"), |it| it.0 == 200);
    stranger.set_nonblocking(true).expect("a socket");
    assert!(stranger.accept().is_err(), "the leader has connected");
    for command in
        [&["status"][..], &["quorum", "status"], &["quorum", "safe-to-stop", "1"], &["history"]]
    {
        let answer = quorate(&[command, &["-b", &leader.address]].concat());
        assert!(answer.exit_code == 0 || !answer.out.is_empty(), "{answer:?}");
        assert!(stranger.accept().is_err(), "{command:?} has connected");
    }
}

/// Below metadata.version 3.7 no command can ask a controller. And a static quorum works whatever its nodes advertise.
#[test]
fn endpoint_says_yes_in_every_quorum_that_works() {
    let wrong = format!("advertised.listeners=CONTROLLER://127.0.0.1:{}", free_ports(1)[0]);
    for (level, settings, is_asked) in [("3.6", vec![], false), ("3.9", vec![wrong.as_str()], true)]
    {
        let all = three_with(&["--release-version", level], &settings);
        let _servers: Vec<Server> = all.iter().map(Controller::start).collect();
        all.iter().for_each(Controller::await_ready);
        for id in ["1", "2", "3"] {
            let (_, text) = wait_until("yes", || endpoint(&all, id), |it| it.0 == 200);
            assert_eq!(!text.contains("could not ask"), is_asked, "{text}");
        }
    }
}

/// The user may not read the settings, so the command cannot know that this node has no vote.
#[test]
fn transfer_to_a_voter_that_cannot_win_is_given_up() {
    let all = three_with(&[], &[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
    let mut servers: Vec<Option<Server>> = all.iter().map(|it| Some(it.start())).collect();
    all.iter().for_each(Controller::await_ready);
    let (all_operations, describe_configs, deny, allow) = (2, 10, 2, 3);
    let leader = create_acls(&all, &[(all_operations, allow), (describe_configs, deny)]);
    let first = all.iter().position(|it| it.id != leader.id).expect("a follower");
    let bootstrap = format!("controller.quorum.bootstrap.servers={}", leader.address);
    restart(&all[first], &mut servers[first], &["controller.quorum.voters=".to_owned(), bootstrap]);
    let id = all[first].id.to_string();
    let transfer = || quorate(&["quorum", "transfer-leader", &id, "-b", &leader.address]);
    wait_until("it gives up", transfer, |it| it.err.contains("has won none of 3 elections"));
}

/// A template has written only the node itself into the list of each follower. They follow, but cannot be elected.
#[test]
fn leader_is_not_stopped_while_followers_list_only_themselves() {
    let all = three_with(&[], &[]);
    let mut servers: Vec<Option<Server>> = all.iter().map(|it| Some(it.start())).collect();
    all.iter().for_each(Controller::await_ready);
    let leader = all[0].leader();
    for (at, it) in all.iter().enumerate().filter(|(_, it)| it.id != leader) {
        restart(
            it,
            &mut servers[at],
            &[format!("controller.quorum.voters={}@{}", it.id, it.address)],
        );
        it.await_ready();
    }
    let address = &all[leader as usize - 1].address;
    wait_until(
        "it says why nobody could be elected",
        || quorate(&["quorum", "-b", address, "safe-to-stop", &leader.to_string()]),
        |it| it.exit_code == 3 && it.out.contains("also needs 2 of the leader's voters"),
    );
}

#[test]
fn user_who_cannot_check_the_voters_gets_no_yes() {
    let all = three_with(&[], &[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
    let _servers: Vec<Server> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let (all_operations, describe_configs, deny, allow) = (2, 10, 2, 3);
    let leader = create_acls(&all, &[(all_operations, allow), (describe_configs, deny)]);
    let why = "needs DescribeConfigs";
    for (line, code) in [(["quorum", "safe-to-stop"], 3), (["what-if", "--stop"], 1)] {
        let ask = || quorate(&[&line[..], &["1", "-b", &leader.address]].concat());
        wait_until(why, ask, |it| it.exit_code == 0 || it.out.contains(why)).assert_out(code, why);
    }
    assert_eq!(wait_until(why, || endpoint(&all, "1"), |it| it.1.contains(why)).0, 200);
}

#[test]
fn user_who_cannot_check_the_voters_removes_none() {
    let leader =
        crate::support::running::alone(&[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
    let (all_operations, describe_configs, deny, allow) = (2, 10, 2, 3);
    create_acls_at(&leader.address, &[(all_operations, allow), (describe_configs, deny)]);
    let line = ["quorum", "remove-controller", "--id=1", "--directory-id=MkU3OEVBNTcwNTJENDM2Qg"];
    quorate(&[&line[..], &["-b", &leader.address]].concat()).assert_err(3, "needs DescribeConfigs");
}
