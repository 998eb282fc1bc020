//! `quorate restore`: create a new quorum from a backup.

mod attempt;
mod brokers;
mod summary;

use crate::args::{Parsed, command_config, flag, option, repeated};
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::shadow::arguments::{fresh_uuid, seed, wall_ms};
use crate::storage_tool::{check_first_voters, initial_voters, scram};
use crate::{lockout, peers, running_brokers, stale_brokers};
use clap::Command;
use quorate_base::{Attempt, NodeId, Offset, Prng, ReplicaKey, utc_text};
use quorate_client::Options;
use quorate_client::host_port;
use quorate_config::StorageConfig;
use quorate_inspect::recover::{Answer, probe};
use quorate_inspect::{InspectOptions, inspect};
use quorate_metadata::Image;
use quorate_ops::history::parse_utc;
use quorate_protocol::control::{Voter, VoterEndpoint};
use quorate_shadow::restore::{Corrections, CounterMargins, RestoreResult, Target, find};
use quorate_shadow::{Backup, ClockFault};
use quorate_storage::{
    CommittedStore, Disk, ElectionState, FileDisk, FormatSpec, InitialVoters, METADATA_DIR,
    MetaProperties, QuorumStateVersion, SnapshotVoters, Snapshots, VoteStore, begin_restore,
    check_no_restore, end_restore, format_around_log, read_properties,
};
use std::path::Path;
use std::sync::Arc;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("restore")
        .about("Create a new quorum from a backup")
        .long_about(
            "Formats the directories of one controller as FILE says, and writes the metadata as of an offset or a time into \
             them as a snapshot. Run it for each voter of the new quorum, with its own FILE and otherwise the same arguments. Then start \
             Quorate or Kafka on them. It overwrites nothing. First it contacts all controllers that FILE and the backup \
             name, and refuses while one of them is running.\n\n\
             For one lost disk of a quorum that works, use `quorate quorum replace-controller`.",
        )
        .args([
            option("from", "DIR", "The backup; `quorate backup` must not be running on it").required(true),
            option("config", "FILE", "Properties of the controller: node.id, log.dirs, controller.quorum.*").short('c'),
            option("offset", "N", "Restore the metadata below this offset [default: all]"),
            option(
                "time",
                "TIME",
                "Restore the metadata up to this time: 2026-11-22T19:30:00Z, or milliseconds since 1970",
            )
            .conflicts_with("offset"),
            flag("standalone", "This controller alone is the new quorum"),
            option(
                "initial-controllers",
                "ID@HOST:PORT:DIRECTORY-ID,...",
                "All controllers of the new quorum. With controller.quorum.voters in FILE, leave this and --standalone out",
            ),
            option(
                "cluster-id",
                "ID",
                "Use a new cluster id instead of the backup's; the old brokers then refuse to start",
            ),
            option(
                "attempt",
                "N",
                "The number of this attempt, the same for all controllers and higher than that of an earlier one: the time in \
                 seconds since 1970 [default: now]",
            ),
            option("checksum", "HEX", "What the restore of the first controller has printed; refuse to write other metadata"),
            repeated(
                "broker-dir",
                "DIR",
                "The log directory of a stopped broker, or a copy of its __cluster_metadata-0. The newest one says where the replicas \
                 are now, and which are in sync",
            ),
            flag("accept-loss", "Restore without --broker-dir, although brokers may have run after the end of the backup"),
            stale_brokers::option(),
            crate::wall_clock::option(),
            repeated(
                "add-scram",
                "MECHANISM=[name=NAME,password=PASSWORD]",
                "A SCRAM user who must be able to log in, and had another password or none at that time",
            ),
            command_config(),
            flag("no-probe", "Contact no controller or broker: you know that none of this cluster is running"),
            flag("dry-run", "Only show what would be restored, and what brokers will notice"),
        ])
        .after_help(
            "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 refused: a controller of the cluster is running, the backup is \
             incomplete, --checksum differs, records could be lost, the controllers would refuse each other, or a directory is in use or formatted already",
        )
}

const KRAFT_VERSION: i16 = 1;

/// Runs `quorate restore`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let from = parsed.value("from").unwrap_or_default();
    let target = target(parsed)?;
    let backup = Backup::open(Path::new(from))?;
    if let Some(damage) = backup.damage() {
        outln!(
            "WARNING: {damage}. The rest of the backup is used. Make a new backup in an empty directory.\n"
        );
    }
    let attempt = attempt::from_args(parsed)?;
    let is_new = attempt::check_is_new(parsed, attempt);
    let config = parsed.value("config").map(|file| {
        Ok::<_, Failure>((
            file,
            StorageConfig::from_properties(&read_properties(Path::new(file))?)?,
        ))
    });
    let config = config.transpose()?;
    crate::log_dirs::check_none_hangs(config.iter().flat_map(|it| crate::log_dirs::all_of(&it.1)))?;
    let cluster_id =
        match parsed.value("cluster-id").map(quorate_config::trimmed).filter(|id| *id != "keep") {
            Some("") => return Err(Failure::usage("--cluster-id is empty")),
            Some(other) => other.to_owned(),
            None => backup.cluster_id().to_owned(),
        };
    let mut point = find(&backup, target)?;
    brokers::add_logs(parsed, Path::new(from), backup.cluster_id(), &mut point)?;
    if backup.check_complete().is_err() {
        outln!(
            "WARNING: the end of this backup may be missing. Brokers that it shows as in sync may have fallen behind later.\n"
        );
    }
    let corrections = corrections(parsed, attempt, point.newest().0)?;
    let mut restored =
        point.restore(CounterMargins::of(attempt), &corrections).ok_or_else(|| {
            Failure::failed("the epoch in the backup is too close to the largest possible one")
        })?;
    if matches!(target, Target::TimeMs(_)) && restored.target == restored.backup_end {
        outln!(
            "WARNING: the backup holds nothing after --time, so all of it is restored, and no change is undone that it has. \
             Later ones are lost. --time is in UTC, and it is now {} there.\n",
            utc_text(wall_ms())
        );
    }
    if let Some((file, config)) = &config {
        let voters =
            initial_voters(parsed, config).map(|it| voter_ids(&it, config)).unwrap_or_default();
        restored.consequences.unclean_topics =
            stale_brokers::unclean_topics(&restored.image, Some(file), &voters)?;
        brokers::warn_of_shared_ids(&restored.image, &voters);
    }
    let checksum = |voters: &InitialVoters, config: &StorageConfig| {
        is_new.clone()?;
        same_checksum(parsed, restored.checksum(&describe_quorum(&cluster_id, voters, config)))
    };
    let is_copy = cluster_id != backup.cluster_id();
    out!("{}", summary::text(&restored, is_copy));
    if restored.newest_end.epoch > attempt.leader_epoch() {
        outln!(
            "\nWARNING: the backup's epoch is ahead of this machine's clock. Either the clock is behind, or recoveries or a hostile request \
             have raised the epoch. So two restores of this backup may get the same epoch. If \
             brokers have followed an earlier one, stop them, move their __cluster_metadata-0 away, and run `quorate check-broker`. Otherwise \
             they keep its metadata."
        );
    }
    if let Some(fault) = &restored.clock_fault {
        outln!("\n{}", clock_warning(fault, restored.target.offset));
    }
    let newer_log = config
        .as_ref()
        .and_then(|it| crate::combined::newer_log_of_broker(&it.1, restored.backup_end));
    let lacks_records = newer_log.is_some() || backup.check_complete().is_err();
    if let Some(warning) = newer_log {
        outln!("\n{warning}");
    }
    if let Some(why) = quorate_ops::zookeeper::notices::before_rebuild(&restored.image) {
        outln!("\nWARNING: {why}");
    }
    let clock = crate::wall_clock::doubt(parsed, attempt, Some(restored.timestamp_ms));
    if parsed.has("dry-run") {
        if let Some(why) = clock {
            outln!("\nWARNING: {why}");
        }
        if let Some(why) = parsed.value("config").and_then(|it| locked_out(it, &restored)) {
            outln!("\nWARNING: {why}");
        }
        let of_file = config.iter().flat_map(|(file, config)| {
            [
                new_voters(parsed, file, config, attempt)
                    .and_then(|(voters, _)| checksum(&voters, config))
                    .err(),
                check_directories(config).err(),
            ]
        });
        let of_brokers =
            brokers::check_places_are_known(parsed, &restored.consequences, lacks_records).err();
        for failure in of_file.flatten().chain(of_brokers) {
            outln!("\nWithout --dry-run, this command would fail: {}", failure.message);
        }
        // A dry run contacts nobody. It only checks that the real run could read this file.
        parsed.has("no-probe");
        parsed.value("command-config").map(|file| read_properties(Path::new(file))).transpose()?;
        outln!("\nnothing was written");
        return Ok(());
    }
    if let Some(why) = clock {
        return Err(Failure {
            message: format!("refused, nothing was written: {why}"),
            exit_code: 3,
        });
    }
    let (file, config) =
        config.ok_or_else(|| Failure::usage("argument --config/-c is required"))?;
    let voters = new_voters(parsed, file, &config, attempt);
    let listed = match &voters {
        Ok((InitialVoters::Explicit(all), _)) if !parsed.has("standalone") => all.as_slice(),
        _ => &[],
    };
    // A running quorum matters more than a mistake in the arguments.
    check_nobody_is_alive(parsed, Path::new(from), Path::new(file), listed, &cluster_id)?;
    let (voters, is_alone) = voters?;
    let checksum = checksum(&voters, &config)?;
    if let Some(why) = locked_out(file, &restored) {
        if !is_alone {
            let message = format!("refused, nothing was written: {why}");
            return Err(Failure { message, exit_code: 3 });
        }
        outln!("\nWARNING: no second controller could join: {why}");
    }
    if restored.was_dynamic && !matches!(voters, InitialVoters::Explicit(_)) {
        outln!(
            "\nWARNING: kraft.version goes from 1 to 0, because {file} has controller.quorum.voters. All controllers and brokers \
             need that setting now: with controller.quorum.bootstrap.servers they cannot join. To keep kraft.version 1, change \
             the file to that setting, and restore into an empty directory with --initial-controllers or --standalone"
        );
    }
    check_directories(&config)?;
    brokers::check_places_are_known(parsed, &restored.consequences, lacks_records)?;
    write(&restored, &config, &cluster_id, voters)?;
    let next = match is_alone {
        true => "It is the only voter. Do not restore another controller: that would be a second quorum. Add the others when \
                 this one leads. In a dynamic quorum, format each with --no-initial-controllers, start it, and run `quorate quorum \
                 add-controller`"
            .to_owned(),
        false => format!(
            "Restore every controller from the same backup (it ends at offset {}), with --offset {} --attempt {} --checksum {checksum} \
             and otherwise the same arguments. If they differ, any of their states may be elected, and may replace the others",
            restored.backup_end.offset,
            restored.target.offset,
            attempt.number()
        ),
    };
    let dir = config.metadata_dir.display();
    outln!("\nrestored into {dir}; start a controller with {file}. {next}");
    if config.combined.is_some() {
        outln!(
            "WARNING: {file} starts the broker too. To correct settings before that, run `quorate split-config`, and start only \
             the controller"
        );
    }
    if !parsed.has("no-probe") && !is_copy {
        running_brokers::warn(&restored.image);
    }
    Ok(())
}

/// The voters of the new quorum, and whether this controller is the only one.
fn new_voters(
    parsed: &Parsed,
    file: &str,
    config: &StorageConfig,
    attempt: Attempt,
) -> Result<(InitialVoters, bool), Failure> {
    let voters = initial_voters(parsed, config)?;
    check_first_voters(&voters)?;
    let voters = match voters {
        // Its directory's id must be known before the snapshot is written.
        InitialVoters::Standalone { endpoints } => InitialVoters::Explicit(vec![Voter {
            key: ReplicaKey { id: config.node_id, directory_id: Some(fresh_uuid()) },
            endpoints,
            min_kraft_version: 0,
            max_kraft_version: KRAFT_VERSION,
        }]),
        other => other,
    };
    let ids = voter_ids(&voters, config);
    if !ids.contains(&config.node_id) {
        return Err(Failure::usage(format!(
            "{file} is for node {}, but the voters of the new quorum are {ids:?}. Restore only voters; nothing was written",
            config.node_id
        )));
    }
    let is_alone = ids.len() == 1;
    if !is_alone && !parsed.has("attempt") {
        return Err(Failure::usage(format!(
            "the new quorum has several voters, and they follow each other only if they are restored with the same --attempt. On the \
             first one, add --attempt {}; on the others, use the number of the first one. Nothing was written",
            attempt.number()
        )));
    }
    Ok((voters, is_alone))
}

/// A text that is equal on all controllers of the new quorum. Static voters may know each other by different addresses.
fn describe_quorum(cluster_id: &str, voters: &InitialVoters, config: &StorageConfig) -> String {
    let describe = |it: &Voter| {
        let addresses = it.endpoints.iter().map(|it| format!(" {}", host_port(&it.host, it.port)));
        format!(
            "{} {}{}",
            it.key.id,
            it.key.directory_id.unwrap_or_default(),
            String::from_iter(addresses)
        )
    };
    let mut all: Vec<String> = match voters {
        InitialVoters::Explicit(all) => all.iter().map(describe).collect(),
        _ => voter_ids(voters, config).iter().map(NodeId::to_string).collect(),
    };
    all.sort();
    format!("{cluster_id} {}", all.join(","))
}

/// Returns the checksum of this restore, unless `--checksum` is another one.
fn same_checksum(parsed: &Parsed, checksum: String) -> Result<String, Failure> {
    let Some(other) = parsed.value("checksum").filter(|it| !it.eq_ignore_ascii_case(&checksum))
    else {
        return Ok(checksum);
    };
    let message = format!(
        "refused, nothing was written: this restore has the checksum {checksum}, not {other}. The controllers would have different \
         metadata. Compare the backup, the voters, --cluster-id, --offset, --attempt, --broker-dir, --stale-brokers and the passwords \
         of --add-scram"
    );
    Err(Failure { message, exit_code: 3 })
}

fn voter_ids(voters: &InitialVoters, config: &StorageConfig) -> Vec<NodeId> {
    match voters {
        InitialVoters::Explicit(all) => all.iter().map(|it| it.key.id).collect(),
        InitialVoters::Standalone { .. } => vec![config.node_id],
        _ => config.static_voters.iter().map(|it| it.id).collect(),
    }
}

fn corrections(parsed: &Parsed, attempt: Attempt, newest: &Image) -> Result<Corrections, Failure> {
    let mut credentials = Vec::new();
    // All controllers must write the same bytes. A salt is not secret: it only has to be new.
    let mut prng = Prng::new(attempt.number().unsigned_abs());
    let mut arguments: Vec<&str> = parsed.values("add-scram").collect();
    arguments.sort_unstable();
    for argument in arguments {
        if !newest.metadata_version().supports_scram() {
            return Err(Failure::usage("--add-scram needs metadata.version 3.5-IV2 or later"));
        }
        let salt = |salt: &mut [u8]| {
            salt.fill_with(|| prng.next_u64().to_le_bytes()[0]);
            Ok(())
        };
        credentials
            .push(scram::credential(argument, salt).map_err(scram::BadCredential::into_failure)?);
    }
    scram::check_distinct(&credentials).map_err(Failure::usage)?;
    let stale_brokers = stale_brokers::parse(parsed)?;
    stale_brokers::check(&stale_brokers, newest)?;
    Ok(Corrections { stale_brokers, credentials })
}

/// Why the restored controllers would refuse each other, and what to do.
fn locked_out(file: &str, restored: &RestoreResult) -> Option<String> {
    let remedy = "Add --add-scram with this user and password. Give the same ones to all controllers, also to those that are \
                  restored already";
    lockout::find(Path::new(file), &restored.image, remedy)
}

/// Names the offsets to use instead, if the log does not show for certain where `--time` is.
fn clock_warning(fault: &ClockFault, target: Offset) -> String {
    let others: Vec<String> = [
        (fault.before_first_later, "before the first record with a later time"),
        (fault.after_last_earlier, "after the last record with an earlier time"),
    ]
    .into_iter()
    .filter(|(offset, _)| *offset != target)
    .map(|(offset, place)| format!("--offset {offset} (restores everything {place})"))
    .collect();
    format!(
        "WARNING: the times in the log go backwards, so the clock of a controller was wrong: from {} to {} at offset {}. The \
         state at --time probably ends at offset {target}. If a change is missing or not undone, use {} instead of --time",
        utc_text(fault.from_ms),
        utc_text(fault.to_ms),
        fault.offset,
        others.join(" or ")
    )
}

/// A restored quorum next to a running one would replace it: the voters that run would follow the higher epoch, and
/// lose every change since the backup.
fn check_nobody_is_alive(
    parsed: &Parsed,
    from: &Path,
    file: &Path,
    new_voters: &[Voter],
    cluster_id: &str,
) -> Result<(), Failure> {
    let mut addresses: Vec<(Option<NodeId>, String)> = Vec::new();
    let log = inspect(&InspectOptions::of(from)).log;
    let (known, image) = (&log.voters, log.image.as_ref().filter(|_| log.voters.is_none()));
    let registered = image.into_iter().flat_map(|it| peers::registered(&it.image));
    let voters = known.iter().flat_map(|it| &it.voters).chain(new_voters).flat_map(|voter| {
        let address = |it: &VoterEndpoint| host_port(&it.host, it.port);
        voter.endpoints.iter().map(move |it| (Some(voter.key.id), address(it)))
    });
    let configured =
        peers::configured(file)?.into_iter().chain(registered).map(|it| (it.id, it.address));
    for (id, address) in voters.chain(configured) {
        if !addresses.iter().any(|(_, known)| *known == address) {
            addresses.push((id, address));
        }
    }
    if parsed.has("no-probe") {
        let all: Vec<&str> = addresses.iter().map(|(_, address)| address.as_str()).collect();
        outln!(
            "NOT CHECKED, because of --no-probe: whether a controller is alive at {}. If one is, the restored \
             quorum takes its place, and every change since the backup is lost.",
            all.join(", ")
        );
        return Ok(());
    }
    let client = Options { client_id: "quorate-restore".to_owned(), ..Options::default() };
    let asked: Vec<String> = addresses.iter().map(|(_, address)| address.clone()).collect();
    let client = client_options(parsed, &asked, client)?;
    let mut answers = probe(&addresses, cluster_id, &client);
    peers::add_session(parsed, cluster_id, &mut answers)?;
    outln!("Contacted the controllers that {} and the backup name:", file.display());
    if answers.is_empty() {
        outln!("  none is named there");
    }
    for it in &answers {
        outln!("  {}: {}", it.address, it.answer);
    }
    let alive = answers.into_iter().filter_map(|it| {
        Some(match it.answer {
            Answer::Leader { address, epoch } => format!(
                "the quorum of cluster {cluster_id} works: {address} leads in epoch {epoch}. If this controller \
                 has lost its disk, run `quorate quorum replace-controller --config {}`. To go back to the \
                 backup on purpose, stop all controllers first",
                file.display()
            ),
            Answer::KnowsNoLeader(why) => format!(
                "a controller is running at {} without a leader ({why}). Stop all controllers until each \
                 is restored; or add --no-probe if that one was restored from this backup",
                it.address
            ),
            Answer::NotChecked(why) => format!(
                "a controller may run at {}, which cannot be looked up ({why}). Repair DNS, or add --no-probe if none runs",
                it.address
            ),
            Answer::Silent(why) => format!(
                "a process accepts connections at {} and does not respond ({why}). It may be a frozen controller \
                 with newer metadata. Stop it, or add --no-probe if it is none",
                it.address
            ),
            Answer::AccessDenied(why) => format!(
                "a controller is alive at {} and rejected this command ({why}). Stop it, or give \
                 --command-config",
                it.address
            ),
            Answer::NoAnswer(_) | Answer::NotThisQuorum(_) => return None,
        })
    });
    match alive.into_iter().next() {
        None => Ok(()),
        Some(why) => {
            Err(Failure { message: format!("refused, nothing was written: {why}"), exit_code: 3 })
        }
    }
}

fn target(args: &Parsed) -> Result<Target, Failure> {
    match (args.value("offset"), args.value("time")) {
        (None, None) => Ok(Target::Newest),
        (Some(offset), None) => offset
            .parse()
            .map(Target::Offset)
            .map_err(|_| Failure::usage(format!("--offset: {offset} is no offset"))),
        (None, Some(time)) => parse_utc(time).map(Target::TimeMs).ok_or_else(|| {
            Failure::usage(format!(
                "--time: {time} is not a time: 2026-11-22T19:30:00Z (UTC), or milliseconds since 1970"
            ))
        }),
        (Some(_), Some(_)) => unreachable!("clap refuses the two together"),
    }
}

/// Writes the snapshot and the epoch first, and `meta.properties` last. So no controller starts on an incomplete
/// directory.
fn write(
    restored: &RestoreResult,
    config: &StorageConfig,
    cluster_id: &str,
    voters: InitialVoters,
) -> Result<(), Failure> {
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let root = &config.metadata_dir;
    let metadata = root.join(METADATA_DIR);
    // It gives the directory to the owner of its parent. This command is often run by root, the controller is not.
    begin_restore(disk.as_ref(), root)?;
    let (snapshot_voters, version, static_voters) = match &voters {
        InitialVoters::Explicit(all) => (
            SnapshotVoters::Dynamic { kraft_version: KRAFT_VERSION, voters: all.clone() },
            QuorumStateVersion::V1,
            Vec::new(),
        ),
        _ => {
            let ids = config.static_voters.iter().map(|it| it.id).collect();
            (SnapshotVoters::Static, QuorumStateVersion::V0, ids)
        }
    };
    let mut prng = Prng::new(seed()?);
    // The current time is not used, so that every controller of the new quorum gets the same bytes.
    let ms = restored.timestamp_ms;
    let snapshots = Snapshots::new(disk.clone(), &metadata);
    let mut writer = snapshots.create(restored.id, ms, ms, &snapshot_voters, &mut prng)?;
    for (record, record_version) in restored.image.to_records() {
        let value = record
            .encode_framed(record_version)
            .map_err(|error| Failure::failed(format!("{}: {error}", record.name())))?;
        writer.append(value)?;
    }
    writer.finish()?;
    let state = ElectionState {
        epoch: restored.id.epoch,
        voters: static_voters,
        unused: Some(quorate_base::UnusedLog::Restored),
        ..ElectionState::default()
    };
    VoteStore::new(disk.clone(), root, &metadata).save(&state, version)?;
    CommittedStore::new(disk.clone(), root).save(restored.id)?;
    end_restore(disk.as_ref(), root)?;
    let spec = FormatSpec {
        directories: config.log_dirs.clone(),
        initial_voters: voters,
        ..FormatSpec::new(cluster_id, config.node_id, root.clone())
    };
    format_around_log(&disk, &spec, wall_ms(), &mut prng)?;
    Ok(())
}

fn check_directories(config: &StorageConfig) -> Result<(), Failure> {
    crate::log_dirs::check(config)?;
    config.combined.iter().try_for_each(crate::combined::check_restore)?;
    config.combined.iter().try_for_each(crate::combined::check_broker_is_stopped)?;
    for dir in &config.log_dirs {
        if MetaProperties::load(&FileDisk, dir)?.is_some() {
            return Err(refused(format!("{} is formatted already", dir.display())));
        }
    }
    check_no_restore(&FileDisk, &config.metadata_dir)?;
    let metadata = config.metadata_dir.join(METADATA_DIR);
    if metadata.exists() {
        return Err(refused(format!("{} is there already", metadata.display())));
    }
    Ok(())
}

fn refused(why: String) -> Failure {
    let message = format!(
        "{why}; nothing was written. Move the controller's directory away, and keep it. Leave the directories of \
         brokers alone, also on a combined node"
    );
    Failure { message, exit_code: 3 }
}
