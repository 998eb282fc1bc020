//! The balancer's properties file. The names are those of Kafka's clients and of Cruise Control.

use crate::api::ApiSettings;
use crate::capacity::Capacities;
use crate::comparisons::ComparisonSettings;
use crate::pattern::whole_name;
use crate::strimzi;
use quorate_balancer::detect::{Healing, Kind, Rules};
use quorate_balancer::{Goal, LeaderInRule, Settings as PlanSettings};
use quorate_client::Options;
use quorate_config::properties::{Properties, Property};
use quorate_operations::Settings as OperationSettings;
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::{Protocol, Unusable};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for responses of brokers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const MEASURE_INTERVAL: Duration = Duration::from_secs(30);
const COMPARED_BYTES_PER_SECOND: u64 = 50_000_000;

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
    /// `topics.excluded.from.partition.movement`: for requests without `excluded_topics`.
    pub excluded_topics: Option<String>,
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
        Settings {
            bootstrap,
            client,
            capacities: Capacities::default(),
            plans: PlanSettings::default(),
            operations: OperationSettings::default(),
            measure_interval: MEASURE_INTERVAL,
            cpu_port: None,
            is_predictive: false,
            comparisons: None,
            detection: Rules::default(),
            healing: Healing::default(),
            api: ApiSettings::default(),
            excluded_topics: None,
            ignored: Vec::new(),
        }
    }

    /// Reads a file, and settings as `key=value` that replace those in it. The error has one line per problem.
    pub fn read(file: &Path, overrides: &[String]) -> Result<Settings, String> {
        let name = file.display().to_string();
        let bytes = std::fs::read(file).map_err(|why| format!("cannot read {name}: {why}"))?;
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
        let plans = plans(&properties, &mut problems);
        let operations = operations(&properties, &mut problems);
        let mut measure_ms = u64::try_from(MEASURE_INTERVAL.as_millis()).unwrap_or(u64::MAX);
        let key = "quorate.balancer.measure.interval.ms";
        read(&properties, key, |it| *it >= 1000, &mut measure_ms, &mut problems);
        let mut cpu_port = 0;
        let key = "quorate.balancer.cpu.exporter.port";
        read(&properties, key, |it| *it > 0, &mut cpu_port, &mut problems);
        let mut is_predictive = false;
        let key = "quorate.balancer.predictive.enable";
        read(&properties, key, |_| true, &mut is_predictive, &mut problems);
        let comparisons = comparisons(&properties, &mut problems);
        let detection = detection(&properties, &plans, &mut problems);
        let healing = healing(&properties, &mut problems);
        let get = |key: &str| properties.get(key).map(|it| it.value.trim().to_owned());
        let mut unusable = Vec::new();
        let api = ApiSettings::read(&get, &mut unusable);
        let key = "topics.excluded.from.partition.movement";
        let excluded_topics = get(key).filter(|it| !it.is_empty());
        if let Some(Err(why)) = excluded_topics.as_deref().map(whole_name) {
            unusable.push(Unusable::new(key, &why));
        }
        problems.extend(unusable.into_iter().map(|it| describe(it, &properties)));
        if problems.is_empty() {
            return Ok(Settings {
                bootstrap,
                client,
                capacities,
                plans,
                operations,
                measure_interval: Duration::from_millis(measure_ms),
                cpu_port: Some(cpu_port).filter(|it| *it > 0),
                is_predictive,
                comparisons,
                detection,
                healing,
                api,
                excluded_topics,
                ignored: properties.ignored(),
            });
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

fn client(properties: &Tracked, problems: &mut Vec<String>) -> Options {
    let prefixes = prefixes(properties);
    let get = |key: &str| {
        let named = prefixes.iter().find_map(|prefix| properties.get(&format!("{prefix}{key}")));
        named.or_else(|| properties.get(key)).map(|it| it.value.trim().to_owned())
    };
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
        client_id: get("client.id").unwrap_or_else(|| "quorate-balancer".to_owned()),
        request_timeout: REQUEST_TIMEOUT,
        ..Default::default()
    };
    if problems.is_empty() {
        match ClientSecurity::load(&security) {
            Ok(security) => options.security = Arc::new(security),
            Err(why) => problems.push(format!("{}: {why}", properties.file())),
        }
    }
    options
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
    let text = std::fs::read_to_string(value.trim()).map_err(|why| at(why.to_string()))?;
    Capacities::parse(&text).map_err(at)
}

fn plans(properties: &Tracked, problems: &mut Vec<String>) -> PlanSettings {
    let mut plans = PlanSettings::default();
    let mut share = |key: &str, value: &mut f64| {
        read(properties, key, |it: &f64| (0.0..=1.0).contains(it), value, problems);
    };
    share("disk.capacity.threshold", &mut plans.disk_max);
    share("cpu.capacity.threshold", &mut plans.cpu_max);
    share("network.inbound.capacity.threshold", &mut plans.network_max);
    let mut band = 1.0 + plans.band;
    read(properties, "disk.balance.threshold", |it| (1.0..=10.0).contains(it), &mut band, problems);
    plans.band = band - 1.0;
    let replicas = &mut plans.replicas_max;
    read(properties, "max.replicas.per.broker", |it| *it > 0, replicas, problems);
    let mut evenly = false;
    read(properties, "quorate.balancer.leader.in.evenly", |_| true, &mut evenly, problems);
    plans.leader_in = if evenly { LeaderInRule::Evenly } else { LeaderInRule::ByCapacity };
    plans
}

fn operations(properties: &Tracked, problems: &mut Vec<String>) -> OperationSettings {
    let mut operations = OperationSettings::default();
    let limits = &mut operations.limits;
    let mut number = |key: &str, limit: &mut Option<u32>| {
        let mut given = limit.unwrap_or_default();
        read(properties, key, |it| *it > 0, &mut given, problems);
        *limit = Some(given).filter(|it| *it > 0);
    };
    number("num.concurrent.partition.movements.per.broker", &mut limits.moves_per_broker);
    let disk_moves = &mut limits.disk_moves_per_broker;
    number("num.concurrent.intra.broker.partition.movements", disk_moves);
    number("num.concurrent.leader.movements", &mut limits.leader_moves);
    let mut throttle = 0;
    read(properties, "default.replication.throttle", |it| *it > 0, &mut throttle, problems);
    limits.throttle_bytes_per_second = Some(throttle).filter(|it| *it > 0);
    let mut millis = |key: &str, value: &mut Duration, min: u64| {
        let mut ms = u64::try_from(value.as_millis()).unwrap_or(u64::MAX);
        read(properties, key, |it| *it >= min, &mut ms, problems);
        *value = Duration::from_millis(ms);
    };
    millis("quorate.balancer.send.limit.ms", &mut operations.send_limit, 1000);
    millis("quorate.balancer.take.over.ms", &mut operations.take_over_after, 1000);
    millis("quorate.balancer.dead.broker.ms", &mut operations.dead_broker_after, 0);
    operations
}

fn comparisons(properties: &Tracked, problems: &mut Vec<String>) -> Option<ComparisonSettings> {
    let (mut interval_ms, mut bytes_per_second) = (0, COMPARED_BYTES_PER_SECOND);
    let key = "quorate.balancer.verify.interval.ms";
    read(properties, key, |it| *it >= 10_000, &mut interval_ms, problems);
    let key = "quorate.balancer.verify.throttle";
    read(properties, key, |it| *it > 0, &mut bytes_per_second, problems);
    let interval = Duration::from_millis(interval_ms);
    (interval_ms > 0).then_some(ComparisonSettings { interval, bytes_per_second })
}

/// The rules that define a problem, with Cruise Control's names.
fn detection(properties: &Tracked, plans: &PlanSettings, problems: &mut Vec<String>) -> Rules {
    let mut rules = Rules::default();
    let mut goals = std::mem::take(&mut rules.plans.goals);
    if let Some(Property { value, .. }) = properties.get("anomaly.detection.goals") {
        // Goals that the balancer does not have are ignored.
        let names = value.split(',').filter_map(|it| it.trim().rsplit('.').next());
        let known: Vec<Goal> = names.filter_map(Goal::named).collect();
        goals = if known.is_empty() { goals } else { known };
    }
    rules.plans = PlanSettings { goals, ..plans.clone() };
    let mut factor = 0;
    let key = "self.healing.target.topic.replication.factor";
    read(properties, key, |it| *it > 0, &mut factor, problems);
    rules.replication = Some(factor).filter(|it| *it > 0);
    rules
}

/// `self.healing.enabled` for all kinds, `self.healing.KIND.enabled` for one kind, and
/// `KIND.self.healing.threshold.ms`.
fn healing(properties: &Tracked, problems: &mut Vec<String>) -> Healing {
    let mut for_all = false;
    read(properties, "self.healing.enabled", |_| true, &mut for_all, problems);
    let mut healing = Healing::default();
    for kind in Kind::ALL {
        let name = kind.name().replace('_', ".");
        let mut is_enabled = for_all || kind.is_repaired_by_default();
        let key = format!("self.healing.{name}.enabled");
        read(properties, &key, |_| true, &mut is_enabled, problems);
        let mut delay_ms = u64::try_from(kind.default_delay().as_millis()).unwrap_or(u64::MAX);
        let key = format!("{name}.self.healing.threshold.ms");
        read(properties, &key, |_| true, &mut delay_ms, problems);
        if is_enabled {
            healing.delays.insert(kind, Duration::from_millis(delay_ms));
        }
    }
    healing
}

/// Replaces `value` if the setting exists and is valid.
fn read<T: FromStr>(
    properties: &Tracked,
    key: &str,
    is_valid: impl Fn(&T) -> bool,
    value: &mut T,
    problems: &mut Vec<String>,
) {
    let Some(Property { value: text, source, .. }) = properties.get(key) else { return };
    match text.trim().parse().ok().filter(is_valid) {
        Some(given) => *value = given,
        None => problems.push(format!("{source}: {key}={text}: not a value that fits here")),
    }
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
        assert_eq!(settings.excluded_topics.as_deref(), Some("a.*"));
        assert_eq!(settings.ignored, ["default.goals", "quorate.balancer.dead.brokers.ms"]);
        let in_quorum =
            parsed(&format!("process.roles=controller\nquorate.balancer.enable=true\n{text}"));
        assert_eq!(in_quorum.unwrap().ignored, ["quorate.balancer.dead.brokers.ms"]);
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
