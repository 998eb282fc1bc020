//! The balancer's properties file. The names are those of Kafka's clients and of Cruise Control.

use crate::api::ApiSettings;
use crate::capacity::Capacities;
use crate::comparisons::ComparisonSettings;
use crate::pattern::whole_name;
use crate::settings_reader::{Reader, unknown_goals};
use crate::strimzi;
use quorate_balancer::detect::{Healing, Kind, Rules};
use quorate_balancer::{LeaderInRule, Settings as PlanSettings};
use quorate_client::Options;
use quorate_config::properties::{Properties, Property};
use quorate_operations::{MoveLimits, Settings as OperationSettings};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::{Protocol, Unusable};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for responses of brokers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The configuration of the balancer.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `bootstrap.servers`: brokers as `host:port`.
    pub bootstrap: Vec<String>,
    /// The options for connections to brokers.
    pub client: Options,
    /// `capacity.config.file`. Without it, the capacities that the brokers report.
    pub capacities: Capacities,
    /// Limits for plans.
    pub plans: PlanSettings,
    /// The timeouts and limits of operations.
    pub operations: OperationSettings,
    /// `quorate.balancer.measure.interval.ms`: the time between two measurements of the load, and between two checks
    /// for problems.
    pub measure_interval: Duration,
    /// `quorate.balancer.cpu.exporter.port`: the brokers' Prometheus exporters, for their CPU usage.
    pub cpu_port: Option<u16>,
    /// `quorate.balancer.predictive.enable`: plans are made for the highest load within the next day.
    pub is_predictive: bool,
    /// How replicas are compared; `None`: not at all.
    pub comparisons: Option<ComparisonSettings>,
    /// The rules that define a problem.
    pub detection: Rules,
    /// Which problems are repaired automatically.
    pub healing: Healing,
    /// `webserver.*` and other settings of the API.
    pub api: ApiSettings,
    /// The names of settings in the file that have no effect.
    pub ignored: Vec<String>,
}

/// Properties that remember which of them were read.
struct Tracked {
    properties: Properties,
    used: RefCell<BTreeSet<String>>,
}

impl Tracked {
    fn get(&self, key: &str) -> Option<&Property> {
        self.used.borrow_mut().insert(key.to_owned());
        self.properties.get(key)
    }

    fn file(&self) -> &str {
        self.properties.file()
    }

    /// In a controller's file, most settings are for the controller.
    fn ignored(&self) -> Vec<String> {
        let is_own_file = self.get("process.roles").is_none();
        let is_own = |key: &str| {
            let has_prefix =
                ["quorate.balancer.", "webserver."].iter().any(|it| key.starts_with(it));
            (is_own_file || has_prefix) && key != "quorate.balancer.enable"
        };
        let keys = self.properties.iter().map(|it| it.key.clone());
        keys.filter(|key| is_own(key) && !self.used.borrow().contains(key)).collect()
    }
}

impl Settings {
    /// Default settings for the cluster with these brokers.
    pub fn new(bootstrap: Vec<String>, client: Options) -> Settings {
        let defaults = &mut Reader { get: &|_| None, problems: &mut Vec::new() };
        Settings::with_values(bootstrap, client, defaults)
    }

    /// Reads all settings that need no file.
    fn with_values(bootstrap: Vec<String>, client: Options, read: &mut Reader<'_>) -> Settings {
        let plans = plans(read);
        Settings {
            bootstrap,
            client,
            capacities: Capacities::default(),
            operations: operations(read),
            measure_interval: read.millis("quorate.balancer.measure.interval.ms"),
            cpu_port: read.optional("quorate.balancer.cpu.exporter.port"),
            is_predictive: read.value("quorate.balancer.predictive.enable"),
            comparisons: comparisons(read),
            detection: detection(read, &plans),
            plans,
            healing: healing(read),
            api: ApiSettings::read(read.get, read.problems),
            ignored: Vec::new(),
        }
    }

    /// Reads a file, and settings as `key=value` that replace those in it. The error has one line per problem.
    pub fn read(file: &Path, overrides: &[String]) -> Result<Settings, String> {
        let name = file.display().to_string();
        let bytes = quorate_security::files::read(file)
            .map_err(|why| format!("cannot read {name}: {why}"))?;
        let mut properties = Properties::parse(&bytes, &name).map_err(|error| error.to_string())?;
        for text in overrides {
            properties.override_with(text).map_err(|error| error.to_string())?;
        }
        Settings::from_properties(properties)
    }

    /// Reads the configuration that Strimzi provides in Cruise Control's container. `QUORATE_STRIMZI_ROOT` names another
    /// folder than `/`, to try it without a container.
    pub fn of_strimzi() -> Result<Settings, String> {
        let env = |name: &str| std::env::var(name).ok();
        let mut properties = Properties::default();
        let root = env("QUORATE_STRIMZI_ROOT").unwrap_or_else(|| "/".to_owned());
        for (name, value) in strimzi::settings(Path::new(&root), &env)? {
            let set = properties.override_with(&format!("{name}={value}"));
            set.map_err(|error| error.to_string())?;
        }
        Settings::from_properties(properties)
    }

    /// Reads the settings from parsed properties.
    pub fn from_properties(properties: Properties) -> Result<Settings, String> {
        let properties = Tracked { properties, used: RefCell::default() };
        let mut problems = Vec::new();
        let file = properties.file();
        let bootstrap = properties.get("bootstrap.servers").map_or("", |it| it.value.as_str());
        let bootstrap = bootstrap.split(',').map(str::trim).filter(|it| !it.is_empty());
        let bootstrap: Vec<String> = bootstrap.map(str::to_owned).collect();
        if bootstrap.is_empty() {
            problems.push(format!("{file}: bootstrap.servers: missing; list brokers as host:port"));
        }
        let client = client(&properties, &mut problems);
        let capacities = capacities(&properties).unwrap_or_else(|why| {
            problems.push(why);
            Capacities::default()
        });
        let get = |key: &str| properties.get(key).map(|it| it.value.trim().to_owned());
        let mut unusable = Vec::new();
        let read = &mut Reader { get: &get, problems: &mut unusable };
        let settings = Settings::with_values(bootstrap, client, read);
        let ignored = [properties.ignored(), unknown_goals(read.get)].concat();
        problems.extend(unusable.into_iter().map(|it| describe(it, &properties)));
        if problems.is_empty() {
            return Ok(Settings { capacities, ignored, ..settings });
        }
        Err(problems.join("\n"))
    }
}

/// The prefixes of the settings for connections to brokers, if this is a controller's file. First comes the prefix of the
/// brokers' listener, then the one with which this controller logs in to others. A setting without a prefix is for all
/// listeners.
fn prefixes(properties: &Tracked) -> Vec<String> {
    if properties.get("process.roles").is_none() {
        return Vec::new();
    }
    let names = ["quorate.balancer.listener.name", "controller.listener.names"];
    let names = names.iter().filter_map(|key| properties.get(key)?.value.split(',').next());
    names.map(|name| format!("listener.name.{}.", name.trim().to_lowercase())).collect()
}

/// The value with the first of these prefixes that has one, or without a prefix.
fn prefixed(properties: &Tracked, prefixes: &[String], key: &str) -> Option<String> {
    let named = prefixes.iter().find_map(|prefix| properties.get(&format!("{prefix}{key}")));
    named.or_else(|| properties.get(key)).map(|it| it.value.trim().to_owned())
}

fn client(properties: &Tracked, problems: &mut Vec<String>) -> Options {
    let prefixes = prefixes(properties);
    let get = |key: &str| prefixed(properties, &prefixes, key);
    let mechanism =
        if prefixes.is_empty() { "sasl.mechanism" } else { "sasl.mechanism.controller.protocol" };
    let protocol = match get("security.protocol") {
        None => Protocol::Plaintext,
        Some(name) => Protocol::parse(&name).unwrap_or_else(|| {
            let expected = "expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
            problems.push(format!("{}: security.protocol={name}: {expected}", properties.file()));
            Protocol::Plaintext
        }),
    };
    let mut unusable = Vec::new();
    let security = OutgoingSettings::read(protocol, mechanism, &get, &mut unusable);
    problems.extend(unusable.into_iter().map(|it| describe(it, properties)));
    let mut options = Options {
        reuses_lookups: true,
        request_timeout: REQUEST_TIMEOUT,
        ..Options::for_brokers(get("client.id").unwrap_or_else(|| "quorate-balancer".to_owned()))
    };
    if problems.is_empty() {
        match ClientSecurity::load(&security) {
            Ok(security) => options.security = Arc::new(security),
            Err(why) => problems.push(format!("{}: {why}", properties.file())),
        }
    }
    problems.extend(gives_away_controllers_login(properties, &security, &options.security));
    options
}

/// Brokers choose where the balancer logs in. They learn a password or token there, and can relay a SCRAM login. A Kerberos ticket
/// and a certificate are of no use to them.
fn gives_away_controllers_login(
    properties: &Tracked,
    security: &OutgoingSettings,
    login: &ClientSecurity,
) -> Option<String> {
    let listed = properties.get("quorate.controller.principals")?.value.trim();
    let sasl = security.sasl.as_ref().filter(|it| it.kerberos.is_none() && !listed.is_empty())?;
    let listener = properties.get("quorate.balancer.listener.name")?.value.trim().to_lowercase();
    let prefix = format!("listener.name.{listener}.");
    let mut remedy = format!("{prefix}{}.sasl.jaas.config", sasl.mechanism.name().to_lowercase());
    let is_listed =
        |user: &str| listed.split(';').any(|it| it.trim().strip_prefix("User:") == Some(user));
    let is_controller = if sasl.oauth.token_url.is_some() {
        remedy += &format!(
            ", or with {prefix}sasl.oauthbearer.client.credentials.client.id and its secret if the controller has these settings, \
             or with {prefix}sasl.oauthbearer.token.endpoint.url for a file"
        );
        // The issuer may be down now, and the user of a token is not known before it has arrived.
        let subject = login.token().and_then(|it| it.claim(&sasl.oauth.subject_claim));
        subject.is_some_and(|it| is_listed(it.trim()))
            || has_controllers_token(properties, security)
    } else {
        let user = sasl.jaas.as_ref().and_then(|it| it.option("username"));
        user.is_none_or(|it| is_listed(it.reveal()))
    };
    is_controller.then(|| {
        format!(
            "{}: the balancer would log in to the brokers as a user of quorate.controller.principals, and each broker could then act \
             as a controller. Give it a user of its own with {remedy}",
            properties.file()
        )
    })
}

/// Whether these settings read the controller's token file, or call an issuer as the controller's client.
fn has_controllers_token(properties: &Tracked, security: &OutgoingSettings) -> bool {
    let prefixes = prefixes(properties);
    let get = |key: &str| prefixed(properties, prefixes.get(1..).unwrap_or_default(), key);
    let mechanism = "sasl.mechanism.controller.protocol";
    let controller = OutgoingSettings::read(security.protocol, mechanism, &get, &mut Vec::new());
    let source = |settings: &OutgoingSettings| {
        let oauth = &settings.sasl.as_ref()?.oauth;
        let file = oauth.token_url.as_ref()?.strip_prefix("file:");
        file.map(str::to_owned).or_else(|| oauth.client_id.clone())
    };
    source(security) == source(&controller)
}

/// Describes a problem, and where the setting is.
fn describe(Unusable { key, why }: Unusable, properties: &Tracked) -> String {
    let source = properties.get(&key).map(|it| it.source.to_string());
    format!("{}: {key}: {why}", source.as_deref().unwrap_or(properties.file()))
}

fn capacities(properties: &Tracked) -> Result<Capacities, String> {
    let Some(Property { value, source, .. }) = properties.get("capacity.config.file") else {
        return Ok(Capacities::default());
    };
    let at = |why: String| format!("{source}: capacity.config.file={value}: {why}");
    let text = quorate_security::files::read_to_string(value.trim().as_ref())
        .map_err(|why| at(why.to_string()))?;
    Capacities::parse(&text).map_err(at)
}

fn excluded_topics(read: &mut Reader<'_>) -> Option<String> {
    let key = "topics.excluded.from.partition.movement";
    let topics = read.optional::<String>(key).filter(|it| !it.is_empty())?;
    if let Err(why) = whole_name(&topics) {
        read.problems.push(Unusable::new(key, &why));
    }
    Some(topics)
}

fn plans(read: &mut Reader<'_>) -> PlanSettings {
    let is_even = read.value("quorate.balancer.leader.in.evenly");
    PlanSettings {
        disk_max: read.value("disk.capacity.threshold"),
        cpu_max: read.value("cpu.capacity.threshold"),
        network_max: read.value("network.inbound.capacity.threshold"),
        band: read.value::<f64>("disk.balance.threshold") - 1.0,
        replicas_max: read.value("max.replicas.per.broker"),
        leader_in: if is_even { LeaderInRule::Evenly } else { LeaderInRule::ByCapacity },
        ..PlanSettings::default()
    }
}

fn operations(read: &mut Reader<'_>) -> OperationSettings {
    OperationSettings {
        limits: MoveLimits {
            moves_per_broker: read.optional("num.concurrent.partition.movements.per.broker"),
            disk_moves_per_broker: read.optional("num.concurrent.intra.broker.partition.movements"),
            leader_moves: read.optional("num.concurrent.leader.movements"),
            throttle_bytes_per_second: read.optional("default.replication.throttle"),
        },
        send_limit: read.millis("quorate.balancer.send.limit.ms"),
        take_over_after: read.millis("quorate.balancer.take.over.ms"),
        dead_broker_after: read.millis("quorate.balancer.dead.broker.ms"),
        stalled_after: read.millis("quorate.balancer.stalled.ms"),
        excluded_topics: excluded_topics(read),
        ..OperationSettings::default()
    }
}

fn comparisons(read: &mut Reader<'_>) -> Option<ComparisonSettings> {
    let interval = read.optional("quorate.balancer.verify.interval.ms").map(Duration::from_millis);
    let bytes_per_second = read.value("quorate.balancer.verify.throttle");
    Some(ComparisonSettings { interval: interval?, bytes_per_second })
}

/// The rules that define a problem, with Cruise Control's names.
fn detection(read: &mut Reader<'_>, plans: &PlanSettings) -> Rules {
    let goals = read.goals("anomaly.detection.goals").filter(|it| !it.is_empty());
    let goals = goals.unwrap_or_else(|| Rules::default().plans.goals);
    Rules {
        plans: PlanSettings { goals, ..plans.clone() },
        replication: read.optional("self.healing.target.topic.replication.factor"),
    }
}

/// `self.healing.enabled` for all kinds, `self.healing.KIND.enabled` for one kind, and
/// `KIND.self.healing.threshold.ms`.
fn healing(read: &mut Reader<'_>) -> Healing {
    let for_all: bool = read.value("self.healing.enabled");
    let mut healing = Healing::default();
    for kind in Kind::ALL {
        let name = kind.name().replace('_', ".");
        let is_enabled = read.optional(&format!("self.healing.{name}.enabled"));
        let delay_ms = read.optional(&format!("{name}.self.healing.threshold.ms"));
        if is_enabled.unwrap_or(for_all || kind.is_repaired_by_default()) {
            healing
                .delays
                .insert(kind, delay_ms.map_or(kind.default_delay(), Duration::from_millis));
        }
    }
    healing
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn settings(text: &str) -> Result<Settings, String> {
        let properties = Properties::parse(text.as_bytes(), "balancer.properties");
        Settings::from_properties(properties.unwrap())
    }

    #[test]
    fn names_of_cruise_control_are_read() {
        let read = settings(
            "bootstrap.servers=a:9092, b:9092\ndisk.capacity.threshold=0.6\ndisk.balance.threshold=1.2\n\
             max.replicas.per.broker=500\nwebserver.http.port=9090\nquorate.balancer.leader.in.evenly=true\n",
        );
        let read = read.unwrap();
        assert_eq!(read.bootstrap, ["a:9092", "b:9092"]);
        assert_eq!((read.plans.disk_max, read.plans.replicas_max), (0.6, 500));
        assert!((read.plans.band - 0.2).abs() < 1e-9);
        assert_eq!(read.plans.leader_in, LeaderInRule::Evenly);
    }

    #[test]
    fn controllers_login_is_not_sent_to_brokers() {
        let jaas = |listener, user| {
            format!(
                "listener.name.{listener}.scram-sha-256.sasl.jaas.config=M required username=\"{user}\" password=\"pw\";\n"
            )
        };
        let file = "process.roles=controller\ncontroller.listener.names=C\nbootstrap.servers=a:1\nquorate.balancer.listener.name=B\n\
                    security.protocol=SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n";
        let file = format!("{file}{}", jaas("c", "controller"));
        settings(&file).unwrap();
        let listed = format!("{file}quorate.controller.principals=User:a; User:controller\n");
        assert!(
            settings(&listed)
                .err()
                .unwrap()
                .contains("listener.name.b.scram-sha-256.sasl.jaas.config")
        );
        settings(&format!("{listed}{}", jaas("b", "balancer"))).unwrap();
    }

    #[test]
    fn controllers_token_is_not_sent_to_brokers() {
        use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
        let folder = tempfile::tempdir().unwrap();
        let token = |file: &str, user: &str| {
            let claims = BASE64_URL_SAFE_NO_PAD.encode(format!("{{\"sub\":\"{user}\"}}"));
            let path = folder.path().join(file);
            std::fs::write(&path, format!("header.{claims}.signature")).unwrap();
            format!("sasl.oauthbearer.token.endpoint.url=file:{}\n", path.display())
        };
        // The controller's own user need not be the listed one: its source counts too.
        let file = "process.roles=controller\ncontroller.listener.names=C\nbootstrap.servers=a:1\nquorate.balancer.listener.name=B\n\
                    security.protocol=SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=OAUTHBEARER\n\
                    listener.name.c.oauthbearer.sasl.jaas.config=M required;\nquorate.controller.principals=User:controller\n";
        let file = format!("{file}{}", token("first", "first"));
        let own = format!("listener.name.b.{}", token("own", "balancer"));
        settings(&format!("{file}{own}")).unwrap();
        for more in [
            String::new(),
            "listener.name.b.oauthbearer.sasl.jaas.config=M required;\n".to_owned(),
            format!("listener.name.b.{}", token("copy", "controller")),
            format!("{own}quorate.balancer.listener.name=C\n"),
        ] {
            let why = settings(&format!("{file}{more}")).err().unwrap_or_default();
            assert!(why.contains("each broker could then act"), "{more}: {why}");
        }
    }

    /// The pure crates have defaults too, for plans without a file.
    #[test]
    fn table_has_defaults_of_pure_crates() {
        let read = Settings::new(Vec::new(), Options::default());
        let band = PlanSettings::default().band;
        assert!((read.plans.band - band).abs() < 1e-9);
        let from_table = (PlanSettings { band, ..read.plans }, read.operations);
        let own = (PlanSettings::default(), OperationSettings::default());
        assert_eq!(format!("{from_table:?}"), format!("{own:?}"));
    }

    #[test]
    fn every_row_of_the_table_is_read() {
        let asked = RefCell::new(BTreeSet::from(["bootstrap.servers", "capacity.config.file"]));
        let get = |key: &str| {
            let row = quorate_config::table::find_for_balancer(key)?;
            asked.borrow_mut().insert(row.name);
            // Some settings are only read if a feature is on.
            (row.default == Some("false")).then(|| "true".to_owned())
        };
        let read = &mut Reader { get: &get, problems: &mut Vec::new() };
        Settings::with_values(Vec::new(), Options::default(), read);
        let all = quorate_config::table::read_by_balancers().map(|it| it.name);
        assert_eq!(asked.take(), all.collect());
    }

    /// `quorate.balancer.enable`: the balancer logs in to the brokers like the controller does to other controllers.
    #[test]
    fn settings_in_controllers_file_have_prefixes() {
        let text = "process.roles=controller\ncontroller.listener.names=CONTROLLER\nbootstrap.servers=a:1\n\
                    security.protocol=SASL_PLAINTEXT\nquorate.balancer.listener.name=INTERNAL\n\
                    sasl.mechanism.controller.protocol=PLAIN\n\
                    listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.\
                    PlainLoginModule required username=\"c\" password=\"x\";\n";
        let protocol = |text: &str| {
            let read = settings(text).map(|it| it.client.security.mechanism().map(|it| it.name()));
            read.unwrap_or_else(|problem| panic!("{problem}"))
        };
        assert_eq!(protocol(text), Some("PLAIN"));
        let own = format!(
            "{text}listener.name.internal.sasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
             listener.name.internal.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.\
             ScramLoginModule required username=\"b\" password=\"y\";\n"
        );
        assert_eq!(protocol(&own), Some("SCRAM-SHA-256"));
    }

    #[test]
    fn limits_of_operations_are_read() {
        let read = settings(
            "bootstrap.servers=a:1\nnum.concurrent.partition.movements.per.broker=7\n\
             default.replication.throttle=1000\nquorate.balancer.send.limit.ms=8000\n",
        );
        let operations = read.unwrap().operations;
        assert_eq!(operations.limits.moves_per_broker, Some(7));
        assert_eq!(operations.limits.throttle_bytes_per_second, Some(1000));
        assert_eq!(operations.limits.leader_moves, Some(1000));
        assert_eq!(operations.send_limit, Duration::from_secs(8));
    }

    #[test]
    fn healing_is_off_unless_it_is_enabled() {
        let healing = |text: &str| {
            let text =
                format!("bootstrap.servers=a:1\nself.healing.demoted.broker.enabled=false\n{text}");
            let read = settings(&text).unwrap();
            read.healing.delays.into_iter().map(|(kind, delay)| (kind, delay.as_secs())).collect()
        };
        let none: Vec<(Kind, u64)> = healing("");
        assert_eq!(none, []);
        let some = "self.healing.broker.failure.enabled=true\nself.healing.full.disk.enabled=true\n\
                    full.disk.self.healing.threshold.ms=7000";
        assert_eq!(healing(some), [(Kind::DeadBroker, 1800), (Kind::FullDisk, 7)]);
        let all = healing("self.healing.enabled=true\nself.healing.goal.violation.enabled=false");
        assert_eq!(all.len(), Kind::ALL.len() - 2);
        let by_default = settings("bootstrap.servers=a:1").unwrap().healing.delays;
        assert_eq!(by_default, BTreeMap::from([(Kind::DemotedBroker, Duration::ZERO)]));
    }

    #[test]
    fn each_problem_is_named() {
        for (text, expected) in [
            ("", "bootstrap.servers: missing"),
            ("bootstrap.servers=a:1\nsecurity.protocol=TLS", "security.protocol=TLS: expected"),
            ("bootstrap.servers=a:1\ncapacity.config.file=/none", "capacity.config.file=/none"),
            ("bootstrap.servers=a:1\ndisk.capacity.threshold=7", "balancer.properties:2: disk.cap"),
        ] {
            let problems = settings(text).unwrap_err();
            assert!(problems.contains(expected), "{text}: {problems}");
        }
    }

    fn parsed(text: &str) -> Result<Settings, String> {
        let text = format!("bootstrap.servers=a:1\n{text}");
        Settings::from_properties(Properties::parse(text.as_bytes(), "file").unwrap())
    }

    #[test]
    fn settings_without_effect_are_named() {
        let text = "topics.excluded.from.partition.movement=a.*\ndefault.goals=X\nquorate.balancer.dead.brokers.ms=1\n";
        let settings = parsed(text).unwrap();
        assert_eq!(settings.operations.excluded_topics.as_deref(), Some("a.*"));
        assert_eq!(settings.ignored, ["default.goals", "quorate.balancer.dead.brokers.ms"]);
        let in_quorum =
            parsed(&format!("process.roles=controller\nquorate.balancer.enable=true\n{text}"));
        assert_eq!(in_quorum.unwrap().ignored, ["quorate.balancer.dead.brokers.ms"]);
    }

    #[test]
    fn unknown_goals_are_named() {
        let settings = parsed("hard.goals=com.linkedin.RackAwareGoal, x.RakAwareGoal,\n").unwrap();
        assert_eq!(settings.ignored, ["RakAwareGoal in hard.goals"]);
    }

    #[test]
    fn typing_errors_switch_no_protection_off() {
        for key in
            ["webserver.security.enable", "webserver.ssl.enable", "two.step.verification.enabled"]
        {
            let problem = parsed(&format!("{key}=yes")).unwrap_err();
            assert!(problem.contains(key) && problem.contains("true or false"), "{problem}");
        }
        let problem = parsed("topics.excluded.from.partition.movement=(").unwrap_err();
        assert!(problem.contains("not a regular expression"), "{problem}");
    }
}
