//! Shared options of commands that follow a running quorum: addresses, durations, waiting.

use crate::args::Parsed;
use crate::command_config::{access_denied, client_options};
use crate::failure::Failure;
use crate::profile;
use quorate_base::{NodeId, Prng, Uuid};
use quorate_client::{LiveOptions, Options, Quorum, controller_addresses};
use quorate_config::ServerConfig;
use quorate_config::address::parse_host_port;
use quorate_controller::ControllerConfig;
use quorate_server::random;
use quorate_shadow::ShadowError;
use quorate_storage::read_properties;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub use quorate_server::driver::clock::wall_ms;

/// The environment variable that names controllers or brokers for all commands of a session.
const VARIABLE: &str = "QUORATE_BOOTSTRAP";
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The timeout for a quorum that should respond at once.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Controllers or brokers to contact.
pub struct Bootstrap {
    /// `host:port` each.
    pub addresses: Vec<String>,
}

impl Bootstrap {
    /// From `--bootstrap`, or else from the environment.
    pub fn from_args(args: &Parsed) -> Result<Bootstrap, Failure> {
        Bootstrap::unless(args, false)?.ok_or_else(|| {
            Failure::usage(format!(
                "name a controller or broker with --bootstrap HOST:PORT, or a cluster with --cluster NAME; {VARIABLE} and \
                 QUORATE_CLUSTER do the same for a whole session"
            ))
        })
    }

    /// The same for a command that can read something else instead: then the environment does not count.
    pub fn unless(args: &Parsed, has_other: bool) -> Result<Option<Bootstrap>, Failure> {
        match (Bootstrap::given(args)?, has_other) {
            (None, false) => Bootstrap::of_session(args),
            (None, true) if args.has("cluster") => Bootstrap::of_session(args),
            (given, _) => Ok(given),
        }
    }

    /// From `--bootstrap` alone.
    pub fn given(args: &Parsed) -> Result<Option<Bootstrap>, Failure> {
        args.value("bootstrap").map(|list| Bootstrap::parse(list, "--bootstrap")).transpose()
    }

    /// From the file of a named cluster, or else from the environment.
    pub fn of_session(args: &Parsed) -> Result<Option<Bootstrap>, Failure> {
        let session = Bootstrap::of_any_session(args)?;
        session.iter().try_for_each(|it| profile::check_other_files(args, &it.addresses))?;
        Ok(session)
    }

    /// The same, even if a file on the command line seems to belong to another cluster.
    pub fn of_any_session(args: &Parsed) -> Result<Option<Bootstrap>, Failure> {
        let list = std::env::var(VARIABLE).ok().filter(|list| !list.trim().is_empty());
        if let Some(file) = profile::file(args)? {
            if list.is_some() && !args.has("cluster") {
                return Err(Failure::usage(format!(
                    "both QUORATE_CLUSTER and {VARIABLE} are set, and may name different clusters. Unset one"
                )));
            }
            let source = format!("{}: bootstrap.servers", file.display());
            return Bootstrap::parse(&profile::address_list(&file)?, &source).map(Some);
        }
        list.map(|it| Bootstrap::parse(&it, VARIABLE)).transpose()
    }

    /// The controllers: where a broker was named, those that it reports.
    pub fn controllers(&self, client: &Options) -> Vec<String> {
        controller_addresses(&self.addresses, client)
    }

    fn parse(list: &str, source: &str) -> Result<Bootstrap, Failure> {
        let addresses: Vec<String> =
            list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect();
        if let Some(bad) = addresses.iter().find(|it| parse_host_port(it).is_none()) {
            return Err(Failure::usage(format!("{source}: {bad} is not HOST:PORT")));
        }
        if addresses.is_empty() {
            return Err(Failure::usage(format!("{source} names no controller")));
        }
        Ok(Bootstrap { addresses })
    }
}

/// `90s`, `30m`, `12h`, `7d`.
pub fn duration(text: &str) -> Result<Duration, Failure> {
    let wrong = || Failure::usage(format!("{text} is not a duration: a number and s, m, h or d"));
    let unit = text.chars().last().ok_or_else(wrong)?;
    let seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => 24 * 3600,
        _ => return Err(wrong()),
    };
    let number: u64 = text[..text.len() - 1].parse().map_err(|_| wrong())?;
    number.checked_mul(seconds).map(Duration::from_secs).ok_or_else(wrong)
}

/// A node id for an observer.
pub fn replica_id(text: &str) -> Result<NodeId, Failure> {
    let id = text.parse::<NodeId>().ok();
    id.ok_or_else(|| Failure::usage(format!("--replica-id: {text} is not a node id")))
}

/// Kafka's leader of a static quorum takes any fetch with a voter's id for that voter's acknowledgement.
pub fn check_replica_id(cluster: &LiveOptions) -> Result<(), Failure> {
    let Some(id) = cluster.replica.map(|it| it.id) else { return Ok(()) };
    let quorum = Quorum::new(cluster.bootstrap.clone(), cluster.client.clone(), ANSWER_TIMEOUT);
    let described = quorum.describe().map_err(|error| {
        Failure::failed(format!(
            "cannot check that no voter has --replica-id {id}: {error}. The option can be left out"
        ))
    })?;
    if described.quorum.current_voters.iter().all(|it| it.replica_id != id.0) {
        return Ok(());
    }
    let message = format!(
        "refused: --replica-id {id} is the id of a voter. The leader could commit changes that only this copy has. Choose an unused id"
    );
    Err(Failure { message, exit_code: 3 })
}

/// The settings that apply if there is no dynamic configuration: those in a controller's file, or Kafka's defaults.
pub fn rules(file: Option<&str>) -> Result<ControllerConfig, Failure> {
    match file {
        None => Ok(ControllerConfig::default()),
        Some(file) => {
            let ServerConfig { node_id, controller: settings, .. } =
                ServerConfig::from_properties(&read_properties(Path::new(file))?)?;
            Ok(ControllerConfig { node_id, settings, ..ControllerConfig::default() })
        }
    }
}

/// Kafka's defaults, except for the controller's id and unclean elections. Unlike [`rules`], this also takes the file of a combined node.
pub fn election_rules(file: &str) -> Result<ControllerConfig, Failure> {
    let (properties, mut config) = (read_properties(Path::new(file))?, ControllerConfig::default());
    let value = properties.get("unclean.leader.election.enable").map(|it| it.value.trim());
    config.settings.unclean_leader_election =
        value.is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if let Ok(node) = quorate_config::StorageConfig::from_properties(&properties)
        && node.is_controller
    {
        config.node_id = node.node_id;
    }
    Ok(config)
}

/// A seed from the operating system.
pub fn seed() -> Result<u64, Failure> {
    Ok(random::seed()?)
}

/// A new, unique id.
pub fn fresh_uuid() -> Uuid {
    Uuid::random(&mut Prng::new(random::seed().unwrap_or_else(|_| wall_ms().unsigned_abs())))
}

/// Set by SIGTERM and SIGINT.
pub fn stop_on_signals() -> Result<Arc<AtomicBool>, Failure> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGTERM, signal_hook::consts::SIGINT] {
        signal_hook::flag::register(signal, stop.clone())?;
    }
    Ok(stop)
}

/// Pauses before another attempt.
pub fn pause(stop: &AtomicBool) {
    if !stop.load(Ordering::Relaxed) {
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// The controllers to follow, with the cluster's id: `--cluster-id`, or as they report it until the time is up.
pub fn cluster(
    args: &Parsed,
    until: Option<Instant>,
    stop: &AtomicBool,
) -> Result<LiveOptions, Failure> {
    let bootstrap = Bootstrap::from_args(args)?;
    let client = client_options(args, &bootstrap.addresses, quorate_shadow::client())?;
    let addresses = bootstrap.controllers(&client);
    let patience = until.map_or(ANSWER_TIMEOUT, |it| it.saturating_duration_since(Instant::now()));
    let quorum = Quorum::new(addresses, client, patience);
    let mut cluster_id = args.value("cluster-id").map(str::to_owned);
    while cluster_id.is_none() {
        match quorum.cluster_id() {
            Ok(id) => cluster_id = Some(id),
            Err(attempts) if attempts.are_access_denied() => return Err(access_denied(attempts)),
            Err(attempts) if quorum.is_over() || stop.load(Ordering::Relaxed) => {
                return Err(Failure::failed(format!("no controller responds: {attempts}")));
            }
            Err(_) => pause(stop),
        }
    }
    Ok(LiveOptions { cluster_id, ..quorum.observer() })
}

impl From<ShadowError> for Failure {
    fn from(error: ShadowError) -> Failure {
        let exit_code = match &error {
            ShadowError::AccessDenied(_) => return access_denied(error),
            ShadowError::Storage(error) => error.exit_code(),
            ShadowError::NotAMirror { .. }
            | ShadowError::IncompleteBackup { .. }
            | ShadowError::DamagedBackup { .. }
            | ShadowError::LostHistory { .. }
            | ShadowError::Gap { .. }
            | ShadowError::OtherCluster { .. } => 3,
            _ => 1,
        };
        Failure { message: error.to_string(), exit_code }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_or_refused() {
        assert_eq!(duration("90s").unwrap(), Duration::from_secs(90));
        assert_eq!(duration("7d").unwrap(), Duration::from_secs(7 * 86_400));
        for bad in ["", "7", "d", "-1s", "1.5h", "99999999999999999999d", "1w"] {
            assert_eq!(duration(bad).unwrap_err().exit_code, 2, "{bad}");
        }
    }
}
