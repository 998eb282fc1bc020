//! `quorate storage format`.

use super::scram::BadCredential;
use super::{existing, lost_properties, scram};
use crate::args::Parsed;
use crate::combined;
use crate::failure::Failure;
use bytes::Bytes;
use quorate_base::{NodeId, Prng, ReplicaKey, Uuid};
use quorate_config::StorageConfig;
use quorate_config::address::{is_all_interfaces, parse_host_port};
use quorate_config::combined::{CombinedNode, controller_id};
use quorate_ops::levels;
use quorate_protocol::MetadataRecord;
use quorate_protocol::control::{Voter, VoterEndpoint};
use quorate_protocol::features::{MetadataVersion, record_version};
use quorate_server::driver::clock::wall_ms;
use quorate_server::random;
use quorate_storage::{
    DirRole, Disk, FileDisk, FormatSpec, FormattedDir, InitialVoters, MetaProperties, check_format,
    format, read_properties,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// The levels of kraft.version that a dynamic voter formatted here supports.
const KRAFT_VERSIONS: (i16, i16) = (0, 1);
const ADD_USERS: &str = "Add users to the running cluster: kafka-configs.sh --alter --entity-type users --entity-name NAME \
     --add-config 'SCRAM-SHA-512=[password=PASSWORD]'";

/// Formats the directories of a node.
pub fn run(args: &Parsed) -> Result<(), Failure> {
    let file = args.value("config").ok_or_else(|| required("--config/-c"))?;
    let cluster_id = args.value("cluster-id").ok_or_else(|| required("--cluster-id/-t"))?;
    // `meta.properties` is trimmed when it is read. The probe must ask for the id that the node will have.
    let cluster_id = quorate_config::trimmed(cluster_id);
    let config = StorageConfig::from_properties(&read_properties(Path::new(file))?)?;
    crate::log_dirs::check(&config)?;
    config.combined.iter().try_for_each(combined::check_if_new)?;
    let voters = initial_voters(args, &config)?;
    let dynamic = !matches!(voters, InitialVoters::None) || args.has("no-initial-controllers");
    lost_properties::refuse(&config, cluster_id)?;
    let is_formatted = MetaProperties::load(&FileDisk, &config.metadata_dir)?.is_some();
    if !is_formatted && voters != InitialVoters::None {
        check_first_voters(&voters)?;
        config.combined.iter().try_for_each(combined::check_new_cluster)?;
    }
    let replaces_disk = !is_formatted
        && !args.has("no-probe")
        && existing::check(args, Path::new(file), &config, cluster_id, &voters)?;
    if args.has("only-join") && !is_formatted && !replaces_disk {
        return Err(existing::nothing_to_join(&config));
    }
    let only_joins = replaces_disk || args.has("no-initial-controllers") || !config.is_controller;
    if !is_formatted && !only_joins {
        crate::log_dirs::check_never_had_log(&config)?;
    }
    let levels = levels::decide(args.value("release-version"), args.values("feature"), dynamic)
        .map_err(Failure::usage)?;
    report_repeated_features(args);
    let mut records = levels.records();
    let mut credentials = Vec::new();
    for argument in args.values("add-scram") {
        let record = match scram::credential(argument, random::fill) {
            Err(BadCredential::Unusable(why)) if is_formatted && args.has("ignore-formatted") => {
                eprintln!("WARNING: {why}");
                continue;
            }
            result => result.map_err(BadCredential::into_failure)?,
        };
        if !levels.metadata_version.supports_scram() {
            let why = "SCRAM is only supported in metadata.version 3.5-IV2 or later.";
            return Err(Failure::usage(why));
        }
        credentials.push(record);
    }
    scram::check_distinct(&credentials).map_err(Failure::usage)?;
    records.extend(credentials.into_iter().map(MetadataRecord::UserScramCredential));
    let framed = |record: &MetadataRecord| -> Result<Bytes, Failure> {
        let version = record_version(record, levels.metadata_version);
        record.encode_framed(version).map_err(|error| Failure::failed(error.to_string()))
    };
    let spec = FormatSpec {
        cluster_id: cluster_id.to_owned(),
        node_id: config.node_id,
        directories: config.log_dirs,
        metadata_directory: config.metadata_dir,
        initial_voters: voters,
        bootstrap_records: records.iter().map(framed).collect::<Result<_, _>>()?,
        ignore_formatted: args.has("ignore-formatted"),
        replaces_disk,
    };
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let broker = config.combined.as_ref().map(|node| broker_spec(node, &spec));
    broker.iter().try_for_each(|it| check_format(&FileDisk, it))?;
    let mut prng = Prng::new(random::seed()?);
    let mut done = format(&disk, &spec, wall_ms(), &mut prng)?;
    if let Some(broker) = &broker {
        let dirs = format(&disk, broker, wall_ms(), &mut prng)?;
        done.extend(dirs.into_iter().map(|dir| FormattedDir { role: DirRole::Data, ..dir }));
    }
    let is_new = |dir: &FormattedDir| dir.formatted_now && dir.role != DirRole::Data;
    if !done.iter().any(is_new) {
        report_unused_options(args);
    } else if args.has("add-scram") && only_joins {
        eprintln!(
            "note: --add-scram adds no user to the cluster, because this node only joins it. {ADD_USERS}"
        );
    }
    if done.iter().all(|dir| !dir.formatted_now) {
        outln!("All of the log directories are already formatted.");
        return Ok(());
    }
    outln!("Bootstrap metadata: {levels}, {} SCRAM credentials", args.values("add-scram").count());
    for dir in done.iter().filter(|dir| dir.formatted_now) {
        let (role, path) = (dir.role, dir.path.display());
        outln!("Formatting {role} {path} with metadata.version {}.", levels.metadata_version);
    }
    if let Some(CombinedNode { broker_id, controller_id, .. }) = config.combined {
        outln!("This combined node is broker {broker_id} and controller {controller_id}.");
    }
    if config.is_controller {
        outln!("{}", levels.advice());
        if let InitialVoters::Explicit(voters) = &spec.initial_voters
            && done.iter().any(is_new)
        {
            question_voters(voters, spec.node_id);
        }
    }
    Ok(())
}

/// A quorum can work with these lists, and scripts may rely on that. But they are usually typing errors.
fn question_voters(voters: &[Voter], own: NodeId) {
    let repair = "If that is a mistake, empty the new directories and format them again before the first start";
    if voters.iter().all(|it| it.key.id != own) {
        eprintln!(
            "WARNING: --initial-controllers does not list this controller ({own}), so it has no vote until you run `quorate quorum \
             add-controller`. {repair}"
        );
    }
    if voters
        .iter()
        .any(|one| voters.iter().any(|it| it.key != one.key && it.endpoints == one.endpoints))
    {
        eprintln!(
            "WARNING: --initial-controllers gives several controllers the same address. {repair}"
        );
    }
    let mut owners = BTreeMap::new();
    for ReplicaKey { id, directory_id } in voters.iter().map(|it| it.key) {
        if let Some(other) = owners.insert(directory_id, id) {
            eprintln!(
                "WARNING: --initial-controllers gives controllers {other} and {id} the same directory id, so it cannot show whose disk a \
                 log is from. `quorate storage random-uuid` prints a new one. {repair}"
            );
        }
    }
}

/// The broker of a combined node gets voters and records from the quorum.
fn broker_spec(node: &CombinedNode, controller: &FormatSpec) -> FormatSpec {
    FormatSpec {
        node_id: node.broker_id,
        directories: node.broker_dirs.clone(),
        metadata_directory: node.broker_dirs[0].clone(),
        initial_voters: InitialVoters::None,
        bootstrap_records: Vec::new(),
        ..controller.clone()
    }
}

/// Refuses a list that is written for Kafka's combined nodes. It is not translated: it does not say which others are combined.
fn check_controller_ids(node: &CombinedNode, voters: &[Voter]) -> Result<(), Failure> {
    let CombinedNode { broker_id, controller_id: own, .. } = node;
    if voters.iter().all(|it| it.key.id != *broker_id) {
        return Ok(());
    }
    let instead = |it: &Voter| Some(format!("{}@ for {}@", controller_id(it.key.id)?, it.key.id));
    Err(Failure::usage(format!(
        "--initial-controllers names {broker_id}, which is the broker of this combined node. Its controller is {own}, because \
         Kafka's broker exits when a controller with its id leads. If all nodes are combined, write {}",
        voters.iter().filter_map(instead).collect::<Vec<_>>().join(", ")
    )))
}

/// Formats the directories of a controller that joins a running cluster, as `--no-initial-controllers`
/// does, or as a static quorum needs it. `level` is the cluster's metadata.version. Directories that are
/// formatted stay as they are.
pub fn format_to_join(
    config: &StorageConfig,
    cluster_id: &str,
    level: i16,
    dynamic: bool,
) -> Result<Vec<FormattedDir>, Failure> {
    let version = MetadataVersion::from_level(level).ok_or_else(|| {
        Failure::failed(format!(
            "the cluster has metadata.version {level}, which this release of Quorate does not know; use \
             a later one"
        ))
    })?;
    let levels = levels::decide(Some(version.name()), std::iter::empty(), dynamic)
        .map_err(Failure::usage)?;
    let framed = |record: &MetadataRecord| {
        let framed = record.encode_framed(record_version(record, version));
        framed.map_err(|error| Failure::failed(error.to_string()))
    };
    let spec = FormatSpec {
        cluster_id: cluster_id.to_owned(),
        node_id: config.node_id,
        directories: config.log_dirs.clone(),
        metadata_directory: config.metadata_dir.clone(),
        initial_voters: InitialVoters::None,
        bootstrap_records: levels.records().iter().map(framed).collect::<Result<_, _>>()?,
        ignore_formatted: true,
        replaces_disk: !dynamic,
    };
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    Ok(format(&disk, &spec, wall_ms(), &mut Prng::new(random::seed()?))?)
}

/// The metadata directory was formatted earlier: the cluster has its levels and users already. Scripts repeat this
/// command at every start, so it does not fail.
fn report_unused_options(args: &Parsed) {
    let given = |options: &[&str]| {
        let given = options.iter().filter(|it| args.has(it)).map(|it| format!("--{it}"));
        given.collect::<Vec<_>>().join(", ")
    };
    if args.has("add-scram") {
        eprintln!(
            "WARNING: --add-scram had no effect: the metadata directory was formatted earlier, so no SCRAM user was added. {ADD_USERS}"
        );
    }
    let levels = given(&["release-version", "feature"]);
    if !levels.is_empty() {
        eprintln!(
            "note: {levels} had no effect: the metadata directory was formatted earlier. \
             kafka-features.sh shows and changes the levels of the running cluster"
        );
    }
}

/// The last level counts, as in Kafka's tool. Scripts may rely on that.
fn report_repeated_features(args: &Parsed) {
    let mut levels = BTreeMap::new();
    for (name, level) in args.values("feature").filter_map(|it| it.split_once('=')) {
        let (name, level) = (name.trim(), level.trim());
        if let Some(earlier) = levels.insert(name, level).filter(|it| *it != level) {
            eprintln!("WARNING: --feature gives {name} two levels, so {earlier} has no effect");
        }
    }
}

fn required(option: &str) -> Failure {
    Failure::usage(format!("argument {option} is required; see quorate storage format --help"))
}

/// The initial voters, from the three flags that exclude each other.
pub fn initial_voters(args: &Parsed, config: &StorageConfig) -> Result<InitialVoters, Failure> {
    let standalone = args.has("standalone");
    let explicit = args.value("initial-controllers");
    let none = args.has("no-initial-controllers");
    if [standalone, explicit.is_some(), none].into_iter().filter(|given| *given).count() > 1 {
        return Err(Failure::usage(
            "--standalone, --initial-controllers and --no-initial-controllers exclude each other.",
        ));
    }
    if !config.static_voters.is_empty() && (standalone || explicit.is_some()) {
        return Err(Failure::usage(
            "You cannot specify controller.quorum.voters and format the node with --initial-controllers \
             or --standalone. If you want to use dynamic quorum, please remove controller.quorum.voters and \
             specify controller.quorum.bootstrap.servers instead.",
        ));
    }
    if standalone {
        return Ok(InitialVoters::Standalone { endpoints: vec![own_endpoint(config)?] });
    }
    if let Some(list) = explicit {
        let listener = config.controller_listener.as_ref();
        let listener = listener.map_or("CONTROLLER", |listener| &listener.name);
        let voters = parse_voters(list, listener)?;
        config.combined.iter().try_for_each(|node| check_controller_ids(node, &voters))?;
        return Ok(InitialVoters::Explicit(voters));
    }
    if config.is_controller && config.static_voters.is_empty() && !none {
        return Err(Failure::usage(
            "Because controller.quorum.voters is not set on this controller, you must specify one of the \
             following: --standalone, --initial-controllers, or --no-initial-controllers.",
        ));
    }
    Ok(InitialVoters::None)
}

/// Refuses initial voters that no other node could call or identify. A script that repeats its format at each start must not fail for that.
pub fn check_first_voters(voters: &InitialVoters) -> Result<(), Failure> {
    let InitialVoters::Explicit(voters) = voters else { return Ok(()) };
    if let Some(voter) = voters.iter().find(|it| it.key.directory_id.is_some_and(Uuid::is_reserved))
    {
        return Err(Failure::usage(format!(
            "Initial controller {} has a directory id that Kafka reserves. `quorate storage random-uuid` prints a usable one.",
            voter.key.id
        )));
    }
    match voters.iter().find(|voter| voter.endpoints.iter().any(|it| is_all_interfaces(&it.host))) {
        Some(voter) => Err(Failure::usage(format!(
            "Initial controller {} has the address of all interfaces, so no other node can connect to it. Use a name or an \
             address of its machine.",
            voter.key.id
        ))),
        None => Ok(()),
    }
}

fn own_endpoint(config: &StorageConfig) -> Result<VoterEndpoint, Failure> {
    if !config.is_controller {
        return Err(Failure::usage("You can only use --standalone on a controller."));
    }
    let listener = config.controller_listener.clone();
    let listener = listener.ok_or_else(|| {
        Failure::usage(
            "No controller listeners found: listeners has none of controller.listener.names.",
        )
    })?;
    // As in Kafka's tool: other nodes cannot connect to the address of all interfaces.
    let host =
        if is_all_interfaces(&listener.host) { "localhost".to_owned() } else { listener.host };
    Ok(VoterEndpoint { name: listener.name, host, port: listener.port })
}

/// `id@host:port:directory`, separated by commas.
fn parse_voters(list: &str, listener: &str) -> Result<Vec<Voter>, Failure> {
    let mut voters: Vec<Voter> = Vec::new();
    for text in list.split(',').map(str::trim).filter(|text| !text.is_empty()) {
        let voter = parse_voter(text, listener).ok_or_else(|| {
            Failure::usage(format!(
                "Initial controller \"{text}\" is not of the form id@host:port:directory, such as \
                 0@example.com:8082:JEXY6aqzQY-32P5TStzaFg"
            ))
        })?;
        if voters.iter().any(|other| other.key.id == voter.key.id) {
            let id = voter.key.id;
            return Err(Failure::usage(format!("Initial controller {id} is there twice.")));
        }
        voters.push(voter);
    }
    if voters.is_empty() {
        return Err(Failure::usage("No voters given in --initial-controllers."));
    }
    Ok(voters)
}

fn parse_voter(text: &str, listener: &str) -> Option<Voter> {
    let (id, rest) = text.split_once('@')?;
    let (address, directory) = rest.rsplit_once(':')?;
    let (host, port) = parse_host_port(address)?;
    let id: NodeId = id.parse().ok()?;
    let directory: Uuid = directory.parse().ok().filter(|id: &Uuid| !id.is_zero())?;
    Some(Voter {
        key: ReplicaKey { id, directory_id: Some(directory) },
        endpoints: vec![VoterEndpoint { name: listener.to_owned(), host, port }],
        min_kraft_version: KRAFT_VERSIONS.0,
        max_kraft_version: KRAFT_VERSIONS.1,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn initial_controllers_are_read_or_refused() {
        let one = "1@localhost:29291:JEXY6aqzQY-32P5TStzaFg";
        let voters = parse_voters(&format!("{one},2@[::1]:1:MvDxzVmcRsaTz33bUuRU6A"), "CONTROLLER");
        let voters = voters.map_err(|failure| failure.message).unwrap();
        assert_eq!(voters[0].endpoints[0].name, "CONTROLLER");
        assert_eq!((voters[1].key.id, voters[1].endpoints[0].host.as_str()), (NodeId(2), "::1"));
        for bad in [
            "",
            "1@localhost:JEXY6aqzQY-32P5TStzaFg",
            "x@localhost:1:JEXY6aqzQY-32P5TStzaFg",
            "1@localhost:1:short",
            "1@localhost:1:AAAAAAAAAAAAAAAAAAAAAA",
            &format!("{one},{one}"),
            &one.replace("localhost", &"h".repeat(40_000)),
        ] {
            assert_eq!(parse_voters(bad, "CONTROLLER").unwrap_err().exit_code, 2, "{bad}");
        }
    }
}
