//! `quorate quorum replace-controller`: a voter that lost its disk, or whose directory was formatted as a
//! quorum of its own, becomes a voter again.
//!
//! The old voter is removed only when the new one has everything and can take its place at once. So the
//! quorum never needs more of the remaining voters than it does with the dead one. Each step depends only on the
//! leader's current state, so the command can be repeated after any interruption.

mod directory;
mod last_copy;
mod membership;
mod start;

use super::change::{
    ChangeError, NewVoter, add_voter, advertised_listeners, check_addition, check_address,
    check_listeners, from_file, remove_voter,
};
use super::leader::{ANSWER_MS, WAIT_MS, quorum_at};
use super::observe::of_leader;
use super::several::QuorumKey;
use crate::args::Parsed;
use crate::failure::Failure;
use crate::peers;
use crate::shadow::arguments::Bootstrap;
use crate::storage_tool::format_to_join;
use directory::{Directories, Owners, check_owners, of_other_cluster, refused, set_aside};
use last_copy::{check_nothing_is_lost, compare_with};
use membership::{check_configuration, check_finds_quorum, check_former_voter};
use quorate_base::{NodeId, ReplicaKey, Uuid};
use quorate_client::{ClientError, Connection, DescribedQuorum, Options, Quorum};
use quorate_config::StorageConfig;
use quorate_inspect::Rejoining;
use quorate_ops::replacement::{ALIVE, Step, fetched_while_watched, next_step};
use quorate_ops::{ObservedQuorum, Replica, stop_controller};
use quorate_protocol::ErrorCode;
use quorate_storage::{COMMITTED, FileDisk, end_new_disk_for_kafka, read_properties};
use start::start;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long another controller may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two looks at the quorum.
const LOOK_INTERVAL: Duration = Duration::from_millis(300);

/// What becomes of the directory.
enum Preparation {
    /// It is formatted as it should be.
    Keep,
    /// It is formatted again; what it holds is set aside first.
    Format { why: String },
}

/// Runs the command.
pub fn replace(args: &Parsed) -> Result<(), Failure> {
    let file = args.value("config").ok_or_else(|| {
        Failure::usage("replace-controller needs --config FILE: the properties of the controller")
    })?;
    let (file, config) =
        (Path::new(file), StorageConfig::from_properties(&read_properties(Path::new(file))?)?);
    if !config.is_controller {
        let why =
            "process.roles has no controller; a broker's lost disk needs no change of the quorum";
        return Err(Failure::usage(format!("{}: {why}", file.display())));
    }
    crate::log_dirs::check(&config)?;
    config.combined.iter().try_for_each(crate::combined::check_places)?;
    let mut local = Directories::read(&config)?;
    let (quorum, mut described) = find(args, file, &config, &local)?;
    let view = of_leader(&mut described);
    outln!("{}", introduce(&view));
    check_configuration(file, &config, &view)?;
    let mut preparation = prepare(args, &config, &local, &view, &quorum)?;
    // A running controller and its leader delete old segments. A log can look wrong only because it was read before that.
    if local.holder.is_some() && matches!(preparation, Some(Preparation::Format { .. })) {
        local = Directories::read(&config)?;
        preparation = prepare(args, &config, &local, &view, &quorum)?;
    }
    let Some(preparation) = preparation else { return finished(&config, &local, &view) };
    check_finds_quorum(file, &config, (&quorum, &described), &view)?;
    let listeners = advertised_listeners(file, &config, view.is_static())?;
    if !view.is_static() {
        check_listeners(&described, listeners.iter().map(|it| it.name.as_str()))
            .map_err(refused)?;
    }
    check_voter(&config, &local, &preparation, &mut described, &view, &quorum)?;
    let id = config.node_id;
    match &preparation {
        Preparation::Keep => {
            outln!("{} is formatted for this cluster.", local.metadata.display());
        }
        Preparation::Format { why } => {
            if let Some(holder) = &local.holder {
                return Err(refused(format!(
                    "{} {why}, and {holder} is using it. Stop the controller, then run this again",
                    local.metadata.display()
                )));
            }
            outln!("{} {why}.", local.metadata.display());
            if !args.has("accept-loss") {
                check_nothing_is_lost(&local, &quorum, &view)?;
            }
        }
    }
    if args.has("dry-run") {
        out!("{}", preview(&config, &preparation, &view, args.value("start")));
        return Ok(());
    }
    if let Preparation::Format { .. } = preparation {
        // The checks above may have taken seconds.
        if Directories::read(&config)?.meta != local.meta {
            let dir = local.metadata.display();
            return Err(refused(format!(
                "{dir} was formatted meanwhile: this command may be running twice. Nothing was changed"
            )));
        }
        let owners = Owners::of(&config);
        for folder in set_aside(&config, &view.cluster_id)? {
            outln!("Moved what was there to {}; delete it when all is well.", folder.display());
        }
        let metadata_level = view.finalized.get("metadata.version").copied().unwrap_or(0);
        format_to_join(&config, &view.cluster_id, metadata_level, !view.is_static())?;
        owners.give_back()?;
        outln!("Formatted {} for cluster {}.", local.metadata.display(), view.cluster_id);
    }
    let new = from_file(file, view.is_static())?;
    // The leader may still remember a fetch of the process that has just stopped.
    let is_stopped = local.holder.is_none();
    if is_stopped {
        start(args, id, quorum.left_ms())?;
    }
    complete(args, &quorum, &new, is_stopped)?;
    end_new_disk_for_kafka(&FileDisk, &config.metadata_dir)?;
    outln!("Controller {id} is a voter again, with directory id {}.", new.directory_id);
    Ok(())
}

fn introduce(view: &ObservedQuorum) -> String {
    let kind = match view.is_static() {
        true => "static quorum: its voters are listed in controller.quorum.voters",
        false => "dynamic quorum",
    };
    let voters: Vec<String> = view.voters.values().map(|it| it.key.to_string()).collect();
    format!(
        "Found the quorum of cluster {} ({kind}): controller {} leads in epoch {}, the voters are {}.",
        view.cluster_id,
        view.leader_id,
        view.leader_epoch,
        voters.join(", ")
    )
}

/// Finds the one working quorum. Ignores the quorum that a wrongly formatted directory may form on its own.
fn find(
    args: &Parsed,
    file: &Path,
    config: &StorageConfig,
    local: &Directories,
) -> Result<(Quorum, DescribedQuorum), Failure> {
    let addresses = match Bootstrap::unless(args, true)? {
        Some(given) => given.addresses,
        None => peers::others(file, config)?.into_iter().map(|it| it.address).collect(),
    };
    if addresses.is_empty() {
        return Err(Failure::usage(format!(
            "{} names no other controller; name one that works by --bootstrap HOST:PORT",
            file.display()
        )));
    }
    let quorum = quorum_at(addresses, args, WAIT_MS)?;
    let since = Instant::now();
    let patience = Duration::from_millis(ANSWER_MS.min(quorum.timeout_ms()).unsigned_abs().into());
    loop {
        let (mut found, mut working, mut silent) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (address, answer) in quorum.describe_each() {
            match answer {
                Ok(described) if is_own(&described, config.node_id, local) => {
                    silent
                        .push(format!("  {address}: the quorum that {} is itself", config.node_id));
                }
                Ok(described) => {
                    let key = (QuorumKey::of(&described), described.quorum.leader_id);
                    working.push(address.clone());
                    found.entry(key).or_insert((address, described));
                }
                Err(error) => silent.push(format!("  {address}: {error}")),
            }
        }
        if found.len() == 1 {
            let (_, (_, described)) = found.pop_first().expect("there is one");
            // Later steps take the first response, which must not come from the wrong quorum.
            return Ok((quorum.with_addresses(working), described));
        }
        if since.elapsed() < patience {
            quorum.pause();
            continue;
        }
        if found.is_empty() {
            return Err(refused(format!(
                "no controller reported a leader:\n{}\nUnless a line above is about access or a version, the quorum \
                 has no majority. If a majority of the voters still has its disks, start those controllers and run this \
                 again. If the majority is permanently lost, `quorate recover` makes the rest work again \
                 (docs/guide/recover.md)",
                silent.join("\n")
            )));
        }
        let all = found.values().map(|(address, it)| {
            let (cluster, leader) = (&it.cluster_id, it.quorum.leader_id);
            format!("  {address}: cluster {cluster}, led by controller {leader}")
        });
        return Err(refused(format!(
            "there is more than one quorum:\n{}\nName the right one by --bootstrap. Another directory may have \
             been formatted as a quorum of its own",
            all.collect::<Vec<_>>().join("\n")
        )));
    }
}

/// Whether the node's own, wrongly formatted directory leads this quorum.
fn is_own(described: &DescribedQuorum, id: NodeId, local: &Directories) -> bool {
    let quorum = &described.quorum;
    let leader = quorum.current_voters.iter().find(|it| it.replica_id == quorum.leader_id);
    let directory = leader.map(|it| it.replica_directory_id).filter(|it| !it.is_zero());
    let own = local.meta.as_ref().and_then(|it| it.directory_id);
    quorum.leader_id == id.0
        && quorum.current_voters.len() == 1
        && (directory.is_none() || directory == own)
}

/// What is to be done with the directory; `None`: it is the voter's own.
fn prepare(
    args: &Parsed,
    config: &StorageConfig,
    local: &Directories,
    view: &ObservedQuorum,
    quorum: &Quorum,
) -> Result<Option<Preparation>, Failure> {
    let id = config.node_id;
    let format = |why: &str| Ok(Some(Preparation::Format { why: why.to_owned() }));
    if let Some(given) = args.value("cluster-id").filter(|it| *it != view.cluster_id) {
        let found = &view.cluster_id;
        return Err(refused(format!(
            "--cluster-id is {given}, but the running quorum belongs to cluster {found}. Check the addresses"
        )));
    }
    check_owners(config, &view.cluster_id, args.has("cluster-id"))?;
    let Some(meta) = &local.meta else { return format("is not formatted") };
    if meta.cluster_id != view.cluster_id {
        return format(&format!("belongs to cluster {}", meta.cluster_id));
    }
    let is_known = |it: &Replica| {
        it.key.id == id && it.key.directory_id.is_some() && it.key.directory_id == meta.directory_id
    };
    let is_known = !view.is_static() && view.voters.values().any(is_known);
    let Some(found) = &local.log else {
        if !is_known && local.metadata.join(COMMITTED).exists() {
            return format("has lost its log, but still remembers the quorum of that log");
        }
        return Ok((!is_known).then_some(Preparation::Keep));
    };
    let leader = view.voters.get(&view.leader_id).map(|it| it.key);
    let node = Rejoining { id, is_known, leader, leader_epoch: view.leader_epoch };
    match node.why_set_aside(found, || compare_with(quorum, view, found))? {
        Some(why) => format(&why),
        None => Ok((!is_known).then_some(Preparation::Keep)),
    }
}

/// The directory is the one that the quorum knows: there is nothing to replace.
fn finished(
    config: &StorageConfig,
    local: &Directories,
    view: &ObservedQuorum,
) -> Result<(), Failure> {
    let (id, dir) = (config.node_id, local.metadata.display());
    let voter = view.voters.get(&id);
    if local.holder.is_some() && voter.is_some_and(|it| view.is_caught_up(it)) {
        outln!(
            "Controller {id} is a voter with this directory and has caught up. Nothing is to be done."
        );
        return Ok(());
    }
    Err(refused(format!(
        "{dir} is the directory that the quorum knows as voter {id}, and its log does not contradict the quorum's: \
         start the controller. If its disk is damaged, stop the controller, move {dir} away, and run \
         this again"
    )))
}

/// The old voter must be dead, and the quorum must work without it.
fn check_voter(
    config: &StorageConfig,
    local: &Directories,
    preparation: &Preparation,
    described: &mut DescribedQuorum,
    view: &ObservedQuorum,
    quorum: &Quorum,
) -> Result<(), Failure> {
    let id = config.node_id;
    await_majority(id, view, quorum)?;
    let Some(old) = view.voters.get(&id) else {
        let is_set_aside = matches!(preparation, Preparation::Format { .. });
        return check_former_voter(id, local, is_set_aside, quorum, view);
    };
    // The leader sees only the id of a static voter. That voter may be the process that runs on this directory.
    let may_be_voter = view.is_static() && local.holder.is_some();
    let own = local.meta.as_ref().and_then(|it| it.directory_id).filter(|_| may_be_voter);
    let client = Options { connect_timeout: CONNECT_TIMEOUT, ..quorum.options().clone() };
    let may_be_old_voter = |address: &String| match own {
        Some(own) => Connection::connect(address, client.clone())
            .is_ok_and(|mut it| it.is_namesake(&view.cluster_id, id, own).unwrap_or(false)),
        None => local.holder.is_none() && may_run_at(address, id, view, client.clone()),
    };
    if let Some(address) = addresses_of(id, config, described).into_iter().find(may_be_old_voter) {
        return Err(refused(format!(
            "a process that does not use {} answers at {address}, the address of controller {id}: the \
             old directory may be alive. Stop that process, and run this again",
            local.metadata.display()
        )));
    }
    if may_be_voter {
        return Ok(());
    }
    await_silence(quorum, old, view)
}

/// Whether a process runs at this address that does not deny being this controller. Another machine may have got the address.
fn may_run_at(address: &str, id: NodeId, view: &ObservedQuorum, client: Options) -> bool {
    match Connection::connect(address, client) {
        Ok(mut it) => !it.is_other_node(&view.cluster_id, id).unwrap_or(false),
        Err(why) => !matches!(why, ClientError::Connect { .. }),
    }
}

/// Waits until the other voters are a majority that has caught up. A leader that was just elected has not
/// heard of all of them yet.
fn await_majority(id: NodeId, view: &ObservedQuorum, quorum: &Quorum) -> Result<(), Failure> {
    let since = Instant::now();
    let patience = Duration::from_millis(ANSWER_MS.min(quorum.timeout_ms()).unsigned_abs().into());
    let mut view = view.clone();
    loop {
        let without = stop_controller(&view, id);
        if without.caught_up.len() >= without.majority {
            return Ok(());
        }
        if since.elapsed() >= patience {
            return Err(refused(format!(
                "the voters {:?} have not caught up either, so the quorum has no majority without node \
                 {id}. Start them, or wait, and run this again. If they are permanently lost, see `quorate \
                 recover` (docs/guide/recover.md)",
                without.behind
            )));
        }
        std::thread::sleep(LOOK_INTERVAL);
        view = look(quorum)?;
    }
}

/// The current state of the quorum. It had a leader a moment ago, so if it has none now, it has just lost its majority.
fn look(quorum: &Quorum) -> Result<ObservedQuorum, Failure> {
    let described = quorum.describe();
    let mut described = described.map_err(|error| {
        refused(format!(
            "{error}\nThe quorum has just lost its majority. Start its other voters, and run this again. If they are \
             lost for good, see `quorate recover` (docs/guide/recover.md)"
        ))
    })?;
    Ok(of_leader(&mut described))
}

/// Its own configured address, and those in the voter set.
fn addresses_of(id: NodeId, config: &StorageConfig, described: &DescribedQuorum) -> Vec<String> {
    let node = described.nodes.iter().find(|it| it.node_id == id.0);
    let known = node.into_iter().flat_map(|it| &it.listeners);
    let known = known.map(|it| quorate_client::host_port(it.host.as_str(), it.port));
    let fixed = config.static_voters.iter().filter(|it| it.id == id);
    let fixed = fixed.map(|it| quorate_client::host_port(&it.host, it.port));
    known.chain(fixed).collect()
}

/// Waits until the old voter has not fetched for a while. One that keeps fetching is alive.
fn await_silence(quorum: &Quorum, old: &Replica, view: &ObservedQuorum) -> Result<(), Failure> {
    let alive = || {
        let key = old.key;
        let at = key.directory_id.map(|it| format!(" with directory {it}")).unwrap_or_default();
        refused(format!(
            "controller {} is alive{at}: it leads, or reads from the leader. Only a dead controller can be \
             replaced. If it runs elsewhere, stop it there",
            key.id
        ))
    };
    if view.leader_id == old.key.id {
        return Err(alive());
    }
    let (since, mut current) = (Instant::now(), old.clone());
    loop {
        let is_silent = !current.fetched_within(ALIVE);
        if is_silent && (current.since_fetch.is_some() || since.elapsed() >= ALIVE) {
            return Ok(());
        }
        std::thread::sleep(LOOK_INTERVAL);
        let watched = since.elapsed();
        let now = look(quorum)?;
        let same = |it: &&Replica| it.key == old.key;
        let Some(voter) = now.voters.values().find(same) else { return Ok(()) };
        // Ages do not depend on any clock's time of day. A new leader counts from its own election.
        let advanced = fetched_while_watched(voter, watched);
        if now.leader_id == old.key.id || (advanced && now.leader_id == view.leader_id) {
            return Err(alive());
        }
        current = voter.clone();
    }
}

fn preview(
    config: &StorageConfig,
    preparation: &Preparation,
    view: &ObservedQuorum,
    start: Option<&str>,
) -> String {
    let (id, dir) = (config.node_id, config.metadata_dir.display());
    let mut steps = Vec::new();
    if let Preparation::Format { .. } = preparation {
        if config.metadata_dir.exists() {
            steps.push(format!(
                "move the identity and the metadata log in {dir} aside, if there are any"
            ));
        }
        for other in config
            .log_dirs
            .iter()
            .filter(|it| **it != config.metadata_dir && of_other_cluster(it, &view.cluster_id))
        {
            steps.push(format!("move the identity in {} aside, and format it", other.display()));
        }
        steps.push(format!("format {dir} for cluster {}", view.cluster_id));
    }
    steps.push(match start {
        Some(command) => format!("run: {command}"),
        None => format!("wait until you have started controller {id}"),
    });
    steps.push("wait until it has read everything from the leader".to_owned());
    if !view.is_static() {
        if let Some(old) = view.voters.get(&id) {
            steps.push(format!("remove the old voter {}", old.key));
        }
        steps.push(format!("make controller {id} a voter with its new directory"));
    }
    let steps = steps.iter().enumerate().map(|(i, step)| format!("  {}. {step}\n", i + 1));
    format!("To be done:\n{}DRY RUN: nothing was changed\n", steps.collect::<String>())
}

/// Errors after which the quorum is observed again, because the change may be done, or another node may lead.
const TRANSIENT: [ErrorCode; 6] = [
    ErrorCode::RequestTimedOut,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::DuplicateVoter,
    ErrorCode::VoterNotFound,
    ErrorCode::NotController,
    ErrorCode::UnknownServerError,
];

/// Observes the quorum and takes the next step, until the controller is a voter.
fn complete(
    args: &Parsed,
    quorum: &Quorum,
    new: &NewVoter,
    is_started: bool,
) -> Result<(), Failure> {
    let id = new.id;
    let key = ReplicaKey { id, directory_id: Some(new.directory_id) };
    let (began, mut refused_since) = (Instant::now(), None);
    let (mut told, mut last_error) = (None::<Step>, None::<String>);
    loop {
        let mut described = quorum.describe()?;
        let view = of_leader(&mut described);
        let step = next_step(&view, key);
        let is_new = told.as_ref() != Some(&step);
        if matches!(step, Step::Remove(_) | Step::Add)
            && let Err(why) = check_addition(quorum, &view, new)
        {
            // The other process with this id may be the one that has just been stopped.
            if refused_since.get_or_insert_with(Instant::now).elapsed() < 2 * view.fetch_timeout() {
                std::thread::sleep(LOOK_INTERVAL);
                continue;
            }
            return Err(Failure {
                message: format!("controller {id} was not made a voter: {why}"),
                exit_code: 3,
            });
        }
        refused_since = None;
        let changed = match &step {
            Step::Done => return Ok(()),
            Step::Start if told.is_none() && !is_started => {
                start(args, id, quorum.left_ms())?;
                Ok(())
            }
            Step::Start => Ok(()),
            Step::CatchUp => {
                if is_new {
                    outln!("Controller {id} runs and reads the metadata.");
                }
                Ok(())
            }
            Step::Remove(old) => {
                if old.fetched_within(ALIVE) {
                    return Err(Failure {
                        message: format!(
                            "the old voter {} is alive again: it fetches from the leader. It stays a voter. \
                             Stop it, and run this again",
                            old.key
                        ),
                        exit_code: 3,
                    });
                }
                if let Err(why) = check_address(quorum, &view.cluster_id, new) {
                    // The fetch may be that of the process that was stopped, and the new one may not listen yet.
                    if is_started && began.elapsed() < 2 * ALIVE {
                        std::thread::sleep(LOOK_INTERVAL);
                        continue;
                    }
                    return Err(refused(format!(
                        "{why}. The old voter stays. Correct advertised.listeners, restart the controller, and run this again. If only \
                         this machine cannot reach that address, use remove-controller and add-controller"
                    )));
                }
                outln!("Controller {id} has caught up. Removing the old voter {}.", old.key);
                remove_voter(&mut described, id, old.key.directory_id.unwrap_or(Uuid::ZERO))
            }
            Step::Add => {
                if is_new {
                    outln!("Adding controller {id} with directory id {}.", new.directory_id);
                }
                add_voter(&mut described, new, quorum.left_ms().min(ANSWER_MS))
            }
        };
        told = Some(step);
        match changed {
            Ok(()) => {}
            Err(ChangeError::Refused { code, why })
                if !TRANSIENT.iter().any(|it| it.code() == code) =>
            {
                return Err(Failure::failed(format!(
                    "the leader refuses to change the voters: {why}. Run this again when that is settled; it \
                     goes on from here"
                )));
            }
            Err(error) => last_error = Some(error.to_string()),
        }
        if quorum.is_over() {
            let why =
                last_error.map(|it| format!(" The last error was: {it}.")).unwrap_or_default();
            let wanted = match told {
                Some(Step::Start) => "was not started",
                Some(Step::CatchUp) => "has not caught up",
                _ => "has not become a voter",
            };
            return Err(Failure::failed(format!(
                "controller {id} {wanted} within {} ms.{why} Look at its log. Then run this again: it goes \
                 on from here",
                quorum.timeout_ms()
            )));
        }
        std::thread::sleep(LOOK_INTERVAL);
    }
}
