//! Valid and invalid contents of `server.properties`, and the messages for them.

use quorate_base::NodeId;
use quorate_config::connection::ClientAuth;
use quorate_config::{Properties, Secret, ServerConfig, reference, table};
use std::time::Duration;

const GOOD: &str = "\
process.roles=controller
node.id=1
listeners=CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:9093
log.dirs=/data/c1
";

fn load(text: &str) -> Result<ServerConfig, String> {
    let properties = Properties::parse(text.as_bytes(), "server.properties").expect("syntax");
    ServerConfig::from_properties(&properties).map_err(|e| e.to_string())
}

/// Loads `GOOD` with additional lines. They replace lines of `GOOD` with the same key.
fn load_with(lines: &str) -> Result<ServerConfig, String> {
    load(&format!("{GOOD}{lines}"))
}

/// Kafka 3.9.1 and 4.3.1 accept this.
#[test]
fn bootstrap_server_may_name_its_listener() {
    let text =
        format!("{GOOD}\ncontroller.quorum.bootstrap.servers=CONTROLLER://a:1,SASL_SSL://[::1]:2");
    assert_eq!(
        load(&text).unwrap().bootstrap_servers,
        [("a".to_owned(), 1), ("::1".to_owned(), 2)]
    );
}

#[test]
fn plain_file_gets_kafkas_defaults() {
    let config = load(GOOD).unwrap();
    assert_eq!(config.node_id, NodeId(1));
    assert_eq!(config.metadata_dir.to_str(), Some("/data/c1"));
    assert_eq!(config.listeners, config.advertised_listeners);
    assert_eq!(config.bootstrap_servers, [("127.0.0.1".to_owned(), 9093)]);
    assert_eq!(config.quorum.fetch_timeout, Duration::from_secs(2));
    assert_eq!(config.log.segment_bytes, 1 << 30);
    assert_eq!(config.log.idle_interval, Some(Duration::from_millis(500)));
    assert_eq!(config.controller.broker_session_timeout, Duration::from_secs(9));
    assert!(config.unknown.is_empty());
}

#[test]
fn every_problem_has_place_and_allowed_values() {
    let message = load_with(
        "controller.quorum.fetch.timeout.ms=soon\nnum.partitions=0\nauto.leader.rebalance.enable=maybe\n",
    )
    .unwrap_err();
    let lines: Vec<&str> = message.lines().collect();
    assert_eq!(lines.len(), 3, "{message}");
    for (line, parts) in lines.iter().zip([
        ["server.properties:7:", "controller.quorum.fetch.timeout.ms=soon", "from 0 up"],
        ["server.properties:9:", "auto.leader.rebalance.enable=maybe", "true or false"],
        ["server.properties:8:", "num.partitions=0", "from 1 up"],
    ]) {
        for part in parts {
            assert!(line.contains(part), "{line} lacks {part}");
        }
    }
}

#[test]
fn quorum_settings_below_range_are_rejected() {
    for setting in [
        "election.timeout.ms",
        "fetch.timeout.ms",
        "election.backoff.max.ms",
        "append.linger.ms",
        "request.timeout.ms",
        "retry.backoff.ms",
        "auto.join.enable",
        "fetch.snapshot.max.bytes",
        "fetch.max.bytes",
    ] {
        let line = format!("controller.quorum.{setting}=-1");
        let message = load_with(&line).expect_err(&line);
        assert!(message.contains(&line), "{line} caused: {message}");
    }
}

/// A follower works with them, so a rolling restart would give them to all voters.
#[test]
fn settings_that_fail_only_in_an_election_are_rejected() {
    for (name, wrong, least) in [
        ("controller.quorum.election.timeout.ms", [0, 1, 9], 10),
        ("socket.request.max.bytes", [1, 130, 1023], 1024),
        ("max.connections", [0, 2, 15], 16),
        ("max.connections.per.ip", [0, 2, 3], 4),
        ("broker.session.timeout.ms", [1, 9, 99], 100),
        ("controller.quorum.fetch.timeout.ms", [2, 250, 999], 1000),
        ("controller.quorum.request.timeout.ms", [0, 2, 99], 100),
        ("connections.max.idle.ms", [0, 600, 999], 1000),
        ("queued.max.request.bytes", [1, 500, 1_000_000], 1 << 20),
    ] {
        for value in wrong {
            let line = format!("{name}={value}");
            let message = load_with(&line).expect_err(&line);
            assert!(
                message.contains(&line) && message.contains(&format!("at least {least}")),
                "{message}"
            );
        }
        load_with(&format!("{name}={least}")).expect("it is enough");
    }
}

#[test]
fn each_error_names_its_setting() {
    for (lines, setting, hint) in [
        ("process.roles=broker", "process.roles", "run brokers with Apache Kafka"),
        ("process.roles=broker,controller", "process.roles", "Combined mode"),
        ("process.roles=", "process.roles", "missing"),
        ("node.id=-1", "node.id", "from 0"),
        (
            "quorate.audit.dir=/data/c1/__cluster_metadata-0/a",
            "quorate.audit.dir",
            "Kafka cannot start",
        ),
        (
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\nconnections.max.reauth.ms=10",
            "connections.max.reauth.ms",
            "at least 100",
        ),
        ("node.id=", "node.id", "whole number"),
        ("listeners=CONTROLLER//h", "listeners", "NAME://host:port"),
        ("listeners=", "listeners", "missing"),
        ("listeners=CONTROLLER://:1,PLAINTEXT://:2", "listeners", "controller.listener.names"),
        ("listeners=CONTROLLER://:1,CONTROLLER://:2", "listeners", "twice"),
        ("controller.listener.names=X", "controller.listener.names", "listeners"),
        ("listener.security.protocol.map=CONTROLLER:SSL", "ssl.keystore.location", "certificate"),
        (
            "listener.security.protocol.map=CONTROLLER:NOISE",
            "listener.security.protocol.map",
            "SASL_SSL",
        ),
        (
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT",
            "listener.security.protocol.map",
            "missing",
        ),
        (
            "listener.security.protocol.map=CONTROLLER",
            "listener.security.protocol.map",
            "NAME:PROTOCOL",
        ),
        (
            "advertised.listeners=CONTROLLER://0.0.0.0:1",
            "advertised.listeners",
            "no other node can connect",
        ),
        ("advertised.listeners=X://h:1", "advertised.listeners", "not in listeners"),
        ("controller.quorum.voters=2@h:1", "controller.quorum.voters", "among the voters"),
        ("controller.quorum.voters=1@h:1,1@h:2", "controller.quorum.voters", "twice"),
        ("controller.quorum.voters=1@h:1,2@h:1", "controller.quorum.voters", "the address h:1"),
        ("controller.quorum.voters=h:1", "controller.quorum.voters", "id@host:port"),
        (
            "controller.quorum.bootstrap.servers=h",
            "controller.quorum.bootstrap.servers",
            "host:port",
        ),
        ("controller.quorum.bootstrap.servers=", "controller.quorum.voters", "needed"),
        ("log.dirs=,", "log.dirs", "at least one"),
        ("authorizer.class.name=org.example.A", "authorizer.class.name", "StandardAuthorizer"),
        (
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=root",
            "super.users",
            "User:name",
        ),
        (
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nquorate.controller.principals=User:a\n\
             listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=PLAIN\n\
             sasl.enabled.mechanisms=PLAIN\nlistener.name.controller.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required username=\"b\" password=\"c\" user_b=\"c\";",
            "quorate.controller.principals",
            "User:b",
        ),
        ("create.topic.policy.class.name=a.B", "create.topic.policy.class.name", "Java"),
        ("alter.config.policy.class.name=a.B", "alter.config.policy.class.name", "Java"),
        ("client.quota.callback.class=a.B", "client.quota.callback.class", "Java"),
        ("principal.builder.class=a.B", "principal.builder.class", "Java"),
        ("config.providers=file", "config.providers", "providers"),
        ("metadata.log.segment.bytes=100", "metadata.log.segment.bytes", "8388608"),
        ("quorate.log.level=loud", "quorate.log.level", "one of error"),
        ("compression.type=arj", "compression.type", "zstd"),
    ] {
        let message = load_with(lines).expect_err(lines);
        assert!(message.contains(setting) && message.contains(hint), "{lines} caused: {message}");
    }
}

#[test]
fn secrets_are_not_shown() {
    let config = load_with("delegation.token.secret.key=s3cret").unwrap();
    assert_eq!(config.controller.delegation_tokens.secret_key, Some(Secret::new("s3cret")));
    // The setting is known, without its value.
    let told = config.explicit.get("delegation.token.secret.key");
    assert_eq!(told.map(String::as_str), Some(""));
}

#[test]
fn broker_id_is_an_alias_of_node_id() {
    let explicit = load_with("").unwrap().explicit;
    assert!(explicit.contains_key("node.id"));
    assert_eq!(explicit.get("broker.id"), explicit.get("node.id"));
}

#[test]
fn migration_from_zookeeper_needs_supported_settings() {
    const ON: &str = "zookeeper.metadata.migration.enable=true\n";
    let without_flag = load_with("zookeeper.connect=z:1\ncontrol.plane.listener.name=A\n").unwrap();
    assert!(
        without_flag.zk_migration.is_none() && !without_flag.controller.migrates_from_zookeeper
    );
    let map = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,INNER:PLAINTEXT";
    let good = format!("{ON}{map}\ninter.broker.listener.name=inner\n");
    let migration =
        load_with(&format!("{good}zookeeper.connect=z:1/k\n")).unwrap().zk_migration.unwrap();
    assert_eq!((&*migration.connect, &*migration.broker_listener), ("z:1/k", "INNER"));
    for (line, expected) in [
        ("", "zookeeper.connect: missing"),
        ("inter.broker.listener.name=OTHER", "listener OTHER is missing in the map"),
        ("control.plane.listener.name=A", "Remove the setting from the controllers"),
        ("password.encoder.cipher.algorithm=AES/GCM/NoPadding", "only Kafka's default"),
    ] {
        let problems = load_with(&format!("{good}{line}\n")).unwrap_err().to_string();
        assert!(problems.contains(expected), "{problems}");
    }
}

#[test]
fn settings_of_the_migration_may_have_any_value_without_it() {
    assert!(!table::is_ignored("zookeeper.set.acl"));
    for setting in table::read_by_controllers().filter(|it| it.is_checked_on_use) {
        let config = load_with(&format!("{}=,what?\n", setting.name)).unwrap();
        assert!(config.unknown.is_empty() && table::is_secret(setting.name), "{}", setting.name);
    }
}

#[test]
fn list_of_controllers_needs_an_authorizer() {
    let message = load_with("quorate.controller.principals=User:a").unwrap_err();
    assert!(message.contains("Set authorizer.class.name="), "{message}");
    // Kafka accepts super users without an authorizer.
    assert!(load_with("super.users=User:a\nquorate.controller.principals=").is_ok());
}

#[test]
fn listed_controllers_do_not_log_in_with_delegation_tokens() {
    let lines = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                 quorate.controller.principals=User:id\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
                 sasl.mechanism.controller.protocol=SCRAM-SHA-256\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
                 sasl.jaas.config=M required username=\"id\" password=\"c\" tokenauth=\"true\";";
    assert!(load_with(lines).unwrap_err().contains("remove tokenauth"));
}

#[test]
fn stray_line_of_a_key_is_not_shown() {
    let config = load_with("MIGHAgEAMBMGByqGSM49AgEGCCqG+M49AwEHBG0w\nq7Zw==\nlistners=x").unwrap();
    assert_eq!(
        config.unknown,
        [
            "a line that may be part of a secret (server.properties:7)",
            "a line that may be part of a secret (server.properties:8)",
            "listners (server.properties:9; did you mean listeners?)"
        ]
    );
}

#[test]
fn only_unknown_settings_are_reported() {
    let config = load_with(
        "num.io.threads=8\nzookeeper.connect=x\nlistener.name.x.ssl.keystore.type=PEM\n\
         principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder\n\
         authorizer.class.name=\nfoo.bar=1\nquorate.fast.failver=true\n",
    )
    .unwrap();
    assert_eq!(
        config.unknown,
        [
            "foo.bar (server.properties:12)",
            "quorate.fast.failver (server.properties:13; did you mean quorate.fast.failover?)"
        ]
    );
}

#[test]
fn listeners_without_host_advertise_host_name() {
    let config = load_with("listeners=CONTROLLER://:9093,OTHER://0.0.0.0:9094\n\
        controller.listener.names=CONTROLLER,OTHER\nadvertised.listeners=OTHER://c1.example.com:19094")
    .unwrap();
    assert_eq!(config.advertised_listeners[0].host, "");
    assert_eq!(config.advertised_listeners[1].to_string(), "OTHER://c1.example.com:19094");
}

#[test]
fn static_quorum_and_metadata_directory_are_read() {
    let config = load_with(
        "controller.quorum.bootstrap.servers=\ncontroller.quorum.voters=1@a:1,2@b:2\n\
         log.dirs=/d1,/d2,/d1\nmetadata.log.dir=/m\n",
    )
    .unwrap();
    assert_eq!(config.static_voters.len(), 2);
    assert_eq!(config.log_dirs.len(), 3);
    assert_eq!(config.metadata_dir.to_str(), Some("/m"));
}

/// The controller's decisions also use settings that otherwise only affect brokers.
#[test]
fn broker_settings_reach_the_controller() {
    let lines = "delete.topic.enable=false\nremote.log.storage.system.enable=true\n\
                 group.consumer.min.session.timeout.ms=5\ndelegation.token.master.key=s3cret\n\
                 controller.quota.window.num=3\ncontroller.quota.window.size.seconds=20\n";
    let config = load_with(lines).unwrap();
    let set = |name: &str| config.explicit.get(name).map(String::as_str);
    assert_eq!(set("delete.topic.enable"), Some("false"));
    assert_eq!(set("remote.log.storage.system.enable"), Some("true"));
    assert_eq!(set("group.consumer.min.session.timeout.ms"), Some("5"));
    assert_eq!(set("delegation.token.master.key"), Some(""), "set, but hidden");
    assert_eq!(config.controller.mutation_burst, Duration::from_secs(60));
    assert!(load_with("delete.topic.enable=maybe").is_err());
}

#[test]
fn zero_or_negative_values_mean_never() {
    let config = load_with(
        "metadata.max.idle.interval.ms=0\nmetadata.log.max.snapshot.interval.ms=0\n\
         metadata.max.retention.bytes=-1\nmetadata.max.retention.ms=-1\nconnections.max.idle.ms=-1\n",
    )
    .unwrap();
    assert_eq!(config.log.idle_interval, None);
    assert_eq!(config.log.snapshot_interval, None);
    assert_eq!(config.log.retention_bytes, None);
    assert_eq!(config.log.retention_age, None);
    assert_eq!(config.network.max_idle, None);
}

#[test]
fn broker_id_replaces_missing_node_id() {
    let text = GOOD.replace("node.id", "broker.id");
    assert_eq!(load(&text).unwrap().node_id, NodeId(1));
}

#[test]
fn reference_page_is_up_to_date() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(page, reference::markdown()).expect("the page can be written");
    }
    let checked_in = std::fs::read_to_string(page).expect("docs/reference/configuration.md exists");
    assert!(
        checked_in == reference::markdown(),
        "docs/reference/configuration.md is stale: run UPDATE=1 cargo test -p quorate-config --test server"
    );
    assert!(table::read_by_controllers().count() > 80);
}

#[test]
fn standard_authorizer_and_its_settings_are_read() {
    const CLASS: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let config = load_with(&format!(
        "authorizer.class.name={CLASS}\nsuper.users=User:ANONYMOUS; User:CN=admin,O=x\nallow.everyone.if.no.acl.found=true"
    ))
    .expect("a valid file");
    let authorizer = config.authorizer.expect("one is configured");
    let users = authorizer.super_users.iter().map(|(kind, name)| format!("{kind}:{name}"));
    let users: Vec<String> = users.collect();
    assert_eq!(users, ["User:ANONYMOUS", "User:CN=admin,O=x"]);
    assert!(authorizer.allow_everyone_if_no_acl_found);
    assert!(load_with("").expect("a valid file").authorizer.is_none());
}

#[test]
fn balancer_starts_after_program_was_replaced() {
    for running in ["/usr/bin/quorate", "/usr/bin/quorate (deleted)"] {
        let program = quorate_config::installed_program(running.into());
        assert_eq!(program.to_str(), Some("/usr/bin/quorate"));
    }
}

#[test]
fn prefixes_of_listeners_count_as_in_kafka() {
    let secured = "listener.security.protocol.map=CONTROLLER:SASL_SSL\nssl.keystore.location=/k\nssl.truststore.location=/t\n\
        sasl.mechanism.controller.protocol=PLAIN\nsasl.enabled.mechanisms=PLAIN\nlistener.name.controller.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required username=\"b\" password=\"c\" user_b=\"c\";";
    for (prefix, expected) in
        [("", ClientAuth::None), ("listener.name.controller.", ClientAuth::Required)]
    {
        let config = load_with(&format!("{secured}\n{prefix}ssl.client.auth=required")).unwrap();
        assert_eq!(
            config.security.listeners["CONTROLLER"].tls.as_ref().unwrap().client_auth,
            expected
        );
        assert!(
            load_with(&format!("{prefix}principal.builder.class=a.B"))
                .unwrap_err()
                .contains("Java")
        );
    }
}

#[test]
fn duration_must_fit_into_javas_seconds() {
    let setting = table::find_in(table::GROUP, "share.auto.offset.reset").unwrap();
    let fits = |duration| setting.check(&format!("by_duration:{duration}")).is_ok();
    assert!(fits("P106751991167300DT15H30M7S"));
    assert!(!fits("P106751991167300DT15H30M8S") && !fits("P999999999999999D"));
}

#[test]
fn limit_that_no_login_fits_into_is_rejected() {
    let secured = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=PLAIN\n\
        sasl.enabled.mechanisms=PLAIN\nlistener.name.controller.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required username=\"b\" password=\"c\" user_b=\"c\";";
    for prefix in ["", "listener.name.controller."] {
        let with =
            |bytes| load_with(&format!("{secured}\n{prefix}sasl.server.max.receive.size={bytes}"));
        assert!(with(511).unwrap_err().contains("at least 512"));
        with(512).expect("it is enough");
    }
}

#[test]
fn controllers_cannot_use_a_delegation_token() {
    let lines = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
                 sasl.mechanism.controller.protocol=SCRAM-SHA-256\nlistener.name.controller.scram-sha-256.\
                 sasl.jaas.config=M required username=\"id\" password=\"c\"";
    assert!(load_with(&format!("{lines};")).is_ok());
    assert!(
        load_with(&format!("{lines} tokenauth=true;")).unwrap_err().contains("remove tokenauth")
    );
}

#[test]
fn oauth_login_that_only_kafka_can_make_is_refused() {
    let with = |more: &str| {
        load_with(&format!(
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=OAUTHBEARER\n\
             sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:/keys\n\
             sasl.oauthbearer.token.endpoint.url=https://issuer/token\n\
             sasl.oauthbearer.client.credentials.client.id=node\n\
             sasl.oauthbearer.client.credentials.client.secret=x\n{more}"
        ))
    };
    with("").unwrap();
    let own = "listener.name.controller.oauthbearer.sasl";
    let bearer = "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever";
    for (line, why) in [
        (format!("{own}.login.callback.handler.class=com.example.H"), "cannot run Java"),
        (format!("{own}.oauthbearer.jwt.retriever.class={bearer}"), "only from a file"),
        ("sasl.oauthbearer.client.credentials.client.secret=".to_owned(), "clientSecret"),
        ("sasl.oauthbearer.assertion.file=/a".to_owned(), "no assertions"),
    ] {
        let error = with(&line).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn http_listener_shares_no_name_with_another_one() {
    for (name, scheme) in [("HTTPS", "https://"), ("HTTP", "")] {
        let error = load_with(&format!(
            "listeners={name}://127.0.0.1:9093\ncontroller.listener.names={name}\nquorate.http.listener={scheme}127.0.0.1:9644\n"
        ));
        assert!(error.unwrap_err().contains(&format!("has the name {name}, and so has one")));
    }
}

#[test]
fn small_audit_has_room_for_a_closed_file() {
    assert_eq!(load_with("quorate.audit.total.bytes=50000").unwrap().audit.file_bytes, 25_000);
}

#[test]
fn prefix_in_capitals_is_reported() {
    let unknown = load_with("listener.name.CONTROLLER.ssl.client.auth=required").unwrap().unknown;
    assert!(
        unknown.concat().contains("ssl.client.auth (") && unknown.concat().contains("lower case"),
        "{unknown:?}"
    );
}
