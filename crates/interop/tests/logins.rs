//! Brokers and clients of Kafka 4.3 and 4.4 log in at a controller with every mechanism: certificates, passwords with
//! PLAIN and SCRAM, and tokens. Each successful login must get the right principal. Each failed one must get an error,
//! be counted, and be logged once.

use crate::identities::Identities;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, TestResult, connections_ended, ensure, free_port,
    http_get, quorate_binary, wait_for,
};
use std::process::Command;

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const TOKEN: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const TOKEN_FROM_FILE: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
/// Java reads tokens only from URLs in this property.
const TOKEN_URLS: &str = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls";

/// Lines of a configuration.
type Settings = Vec<(&'static str, String)>;

/// One way to log in.
#[derive(Clone)]
enum Login {
    /// The name of a file with key and certificate, or `None` for no certificate.
    Certificate(Option<&'static str>),
    /// Mechanism, user, password.
    Password(&'static str, &'static str, &'static str),
    /// The name of a file.
    Token(&'static str),
}

/// Logins that succeed, with their principals.
const RIGHT: [(Login, &str); 5] = [
    (Login::Certificate(Some("certificate")), "CN=certificate"),
    (Login::Password("PLAIN", "plain", "plain-pw"), "plain"),
    (Login::Password("SCRAM-SHA-256", "scram-256", "256-pw"), "scram-256"),
    (Login::Password("SCRAM-SHA-512", "scram-512", "512-pw"), "scram-512"),
    (Login::Token("token"), "token"),
];

/// Logins that fail, with the exception of Kafka's client.
const WRONG: [(Login, &str); 10] = [
    (Login::Certificate(None), "SslAuthenticationException"),
    (Login::Certificate(Some("ended")), "SslAuthenticationException"),
    (Login::Certificate(Some("stranger")), "SslAuthenticationException"),
    (Login::Password("PLAIN", "plain", "256-pw"), "SaslAuthenticationException"),
    (Login::Password("PLAIN", "scram-256", "256-pw"), "SaslAuthenticationException"),
    (Login::Password("SCRAM-SHA-256", "scram-256", "512-pw"), "SaslAuthenticationException"),
    (Login::Password("SCRAM-SHA-512", "scram-512", "256-pw"), "SaslAuthenticationException"),
    (Login::Password("SCRAM-SHA-512", "nobody", "512-pw"), "SaslAuthenticationException"),
    (Login::Token("late"), "SaslAuthenticationException"),
    (Login::Token("forged"), "SaslAuthenticationException"),
];

impl Login {
    fn protocol(&self) -> &'static str {
        match self {
            Login::Certificate(_) => "SSL",
            _ => "SASL_SSL",
        }
    }

    fn mechanism(&self) -> &'static str {
        match self {
            Login::Certificate(_) => "certificate",
            Login::Password(mechanism, ..) => mechanism,
            Login::Token(_) => "OAUTHBEARER",
        }
    }

    /// The controller's listener for this kind of login.
    fn listener(&self) -> &'static str {
        if self.protocol() == "SSL" { "CERTIFIED" } else { "CONTROLLER" }
    }

    /// The settings for TLS and for the SASL mechanism.
    fn settings(&self, files: &Identities) -> (Settings, Settings) {
        let mut tls = vec![
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.location", files.path("ca.crt")),
        ];
        let sasl = match self {
            Login::Certificate(None) => vec![],
            Login::Certificate(Some(name)) => {
                tls.push(("ssl.keystore.type", "PEM".to_owned()));
                tls.push(("ssl.keystore.location", files.path(&format!("{name}.pem"))));
                vec![]
            }
            Login::Password(mechanism, user, password) => {
                let module = if *mechanism == "PLAIN" { PLAIN } else { SCRAM };
                let jaas =
                    format!("{module} required username=\"{user}\" password=\"{password}\";");
                vec![("sasl.jaas.config", jaas)]
            }
            Login::Token(name) => vec![
                ("sasl.jaas.config", format!("{TOKEN} required;")),
                ("sasl.login.callback.handler.class", TOKEN_FROM_FILE.to_owned()),
                ("sasl.oauthbearer.token.endpoint.url", token_url(files, name)),
            ],
        };
        (tls, sasl)
    }
}

fn token_url(files: &Identities, name: &str) -> String {
    format!("file://{}", files.path(&format!("{name}.jwt")))
}

fn token_urls(files: &Identities) -> String {
    let urls = ["token", "late", "forged"].map(|name| token_url(files, name));
    format!("{TOKEN_URLS}={}", urls.join(","))
}

/// The port of the controller's second listener, and the address of its metrics.
struct Doors {
    certified: u16,
    metrics: String,
}

/// A controller that requires authentication on all listeners, and brokers whose login is not configured yet.
fn secured(
    files: &Identities,
    version: KafkaVersion,
    brokers: i32,
) -> TestResult<(Cluster, Doors)> {
    let jaas = format!(
        "{PLAIN} required username=\"controller\" password=\"own-pw\" user_controller=\"own-pw\" \
         user_plain=\"plain-pw\";"
    );
    let users = RIGHT.map(|(_, name)| format!("User:{name}")).join(";");
    let mut builder = Cluster::builder("logins").brokers(brokers, version);
    for (key, value) in [
        ("listener.security.protocol.map", "CONTROLLER:SASL_SSL,CERTIFIED:SSL"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &files.path("controller.pem")),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &files.path("ca.crt")),
        ("listener.name.certified.ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.controller.plain.sasl.jaas.config", &jaas),
        ("sasl.oauthbearer.jwks.endpoint.url", &format!("file://{}", files.path("keys.json"))),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        // No client can connect to the controller anonymously. Brokers accept anonymous clients and forward their
        // requests with this principal.
        ("super.users", &format!("User:controller;User:ANONYMOUS;{users}")),
    ] {
        builder = builder.controller_property(key, value);
    }
    for user in ["256=[name=scram-256,password=256-pw]", "512=[name=scram-512,password=512-pw]"] {
        let user = format!("SCRAM-SHA-{user}");
        builder = builder.format_argument("--add-scram").format_argument(&user);
    }
    let mut cluster = builder.format()?;
    let controller = &mut cluster.controller;
    let doors = Doors { certified: free_port(), metrics: format!("127.0.0.1:{}", free_port()) };
    let certified = format!("CERTIFIED://127.0.0.1:{}", doors.certified);
    let listeners = format!("CONTROLLER://{},{certified}", controller.address());
    controller.set_property("listeners", &listeners)?;
    controller.set_property("advertised.listeners", &listeners)?;
    controller.set_property("controller.listener.names", "CONTROLLER,CERTIFIED")?;
    controller.set_property("quorate.http.listener", &doors.metrics)?;
    controller.start()?;
    wait_for("the controller is ready", DEADLINE, || http_get(&doors.metrics, "/readyz"))?;
    Ok((cluster, doors))
}

/// Tries all logins, right and wrong, with this release's Java client.
fn clients_log_in(version: KafkaVersion) -> TestResult<()> {
    let mut files = Identities::new("identities")?;
    let (mut cluster, doors) = secured(&files, version, 0)?;
    let fault = |error: std::io::Error| Failure(format!("Logins.java: {error}"));
    let source = cluster.write_file("Logins.java", include_str!("../java/Logins.java"))?;
    let mut command = version.java(128, "OFF")?;
    command.arg(token_urls(&files)).arg(source);
    for (number, (login, _)) in RIGHT.iter().chain(&WRONG).enumerate() {
        let port =
            if login.protocol() == "SSL" { doors.certified } else { cluster.controller.port };
        let (tls, sasl) = login.settings(&files);
        let lines = tls.iter().chain(&sasl).map(|(key, value)| format!("{key}={value}\n"));
        let text = format!(
            "bootstrap.controllers=127.0.0.1:{port}\nsecurity.protocol={}\nsasl.mechanism={}\n{}",
            login.protocol(),
            login.mechanism(),
            lines.collect::<String>()
        );
        command.arg(cluster.write_file(&format!("{number}.properties"), &text)?);
    }
    let output = command.output().map_err(fault)?;
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{version}:\n{said}");
    let all: Vec<&str> = said.lines().collect();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(all.len() == RIGHT.len() + WRONG.len(), "{said}\n{errors}");
    let (let_in, refused) = all.split_at(RIGHT.len());
    for (line, (login, _)) in let_in.iter().zip(&RIGHT) {
        ensure!(line.contains("\tleader "), "{}: {line}", login.mechanism());
    }
    for (line, (login, exception)) in refused.iter().zip(&WRONG) {
        ensure!(line.contains(exception), "{}: {line}", login.mechanism());
    }
    let by_tls = WRONG.iter().filter(|(login, _)| login.protocol() == "SSL").count();
    let ended = |reason| connections_ended(&doors.metrics, reason);
    let expected = [by_tls, WRONG.len() - by_tls].map(|it| it as u64);
    // The controller sends a refusal first, and counts and logs it afterwards.
    let log = wait_for("each refusal is counted and logged once", DEADLINE, || {
        let counted = [ended("tls")?, ended("authentication")?];
        ensure!(counted == expected, "by TLS and SASL {counted:?} were counted");
        let log = std::fs::read_to_string(cluster.controller.log()).map_err(fault)?;
        let lines = log.lines().filter(|line| line.contains("closed a connection")).count();
        ensure!(lines == WRONG.len(), "{lines} lines for {} refusals:\n{log}", WRONG.len());
        Ok(log)
    })?;
    ensure!(!log.contains("-pw"), "the log shows a password:\n{log}");
    cluster.controller.kill();
    files.0.succeeded();
    cluster.finish()
}

/// For each mechanism, starts a broker that uses it, and creates a topic through that broker.
fn brokers_log_in(version: KafkaVersion) -> TestResult<()> {
    let mut files = Identities::new("identities")?;
    let (mut cluster, doors) = secured(&files, version, RIGHT.len() as i32)?;
    for (id, (login, name)) in (1..).zip(&RIGHT) {
        let (listener, mechanism) = (login.listener(), login.mechanism().to_lowercase());
        let map = format!("{listener}:{},PLAINTEXT:PLAINTEXT", login.protocol());
        let prefix = format!("listener.name.{}", listener.to_lowercase());
        let broker = cluster.broker(id);
        broker.jvm_option(&token_urls(&files));
        broker.set_property("listener.security.protocol.map", &map)?;
        broker.set_property("controller.listener.names", listener)?;
        if login.protocol() == "SSL" {
            let at = format!("127.0.0.1:{}", doors.certified);
            broker.set_property("controller.quorum.bootstrap.servers", &at)?;
        } else {
            broker.set_property("sasl.mechanism.controller.protocol", login.mechanism())?;
        }
        let (tls, sasl) = login.settings(&files);
        for (key, value) in tls {
            broker.set_property(&format!("{prefix}.{key}"), &value)?;
        }
        for (key, value) in sasl {
            broker.set_property(&format!("{prefix}.{mechanism}.{key}"), &value)?;
        }
        broker.start()?;
        let topic = NewTopic::new(format!("by-broker-{id}"), 1, 1);
        wait_for(&format!("a topic is made through {name}"), DEADLINE, || {
            ensure!(broker.is_running(), "it has ended");
            Ok(Admin::connect(&broker.address())?.create_topic(topic.clone())?)
        })?;
        broker.kill();
        println!("{version}: a broker is let in as {name}");
    }
    let mut history = Command::new(quorate_binary()?);
    history.args(["history", "--api", "BrokerRegistration"]).arg(cluster.controller.dir());
    let history = history.output().map_err(|error| Failure(format!("quorate history: {error}")))?;
    let history = String::from_utf8_lossy(&history.stdout);
    for (_, name) in &RIGHT {
        ensure!(history.contains(&format!("by User:{name} ")), "not as {name}:\n{history}");
    }
    files.0.succeeded();
    cluster.finish()
}

#[test]
fn clients_are_let_in_or_told_why_not() -> TestResult<()> {
    clients_log_in(KafkaVersion::V4_4_0)
}

#[test]
fn every_login_by_clients_of_4_3_0() -> TestResult<()> {
    clients_log_in(KafkaVersion::V4_3_0)
}

#[test]
fn every_login_by_brokers_of_4_3_0() -> TestResult<()> {
    brokers_log_in(KafkaVersion::V4_3_0)
}

#[test]
fn every_login_by_brokers_of_4_4_0() -> TestResult<()> {
    brokers_log_in(KafkaVersion::V4_4_0)
}
