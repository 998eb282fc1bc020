//! `quorate check-broker DIR...`: whether a stopped broker's partitions fit the quorum that it is about to follow.

use crate::args::{Parsed, bootstrap, command_config, timeout, words};
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::quorum::leader::timeout_of;
use crate::quorum::several;
use crate::shadow::arguments::Bootstrap;
use clap::Command;
use quorate_base::{NodeId, utc_text};
use quorate_client::{LiveImage, LiveOptions};
use quorate_ops::names::shell_word;
use quorate_server::broker::{Folders, Listing, dynamic_thread_counts};
use quorate_storage::{
    FileDisk, LOCK, META_PROPERTIES, METADATA_DIR, MetaProperties, PARTITION_METADATA, lock_holder,
    real_path,
};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// How long it may take to read the quorum's metadata, by default.
const TIMEOUT_MS: i32 = 60_000;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("check-broker")
        .about("Compare a stopped broker's partitions with its quorum")
        .long_about(
            "For a broker that has run with the wrong quorum, or may have lost a disk. Finds partitions that it has set aside as strays, that \
             have a later leader epoch or producer id than the quorum, or that it could lead with an empty log. Nothing is changed. The commands that put \
             strays back go to the standard output, and all other text to the standard error.",
        )
        .args([words("DIR", "All of the broker's log.dirs").required(true), bootstrap(), command_config()])
        .arg(timeout("How long to wait for the quorum's metadata [default: 60000]"))
        .after_help("Exit codes: 0 no problem, 1 problems, 2 wrong usage")
}

/// Runs `quorate check-broker`.
pub fn run(args: &Parsed) -> Result<(), Failure> {
    let dirs = Vec::from_iter(args.words().into_iter().map(PathBuf::from));
    crate::log_dirs::check_none_hangs(&dirs)?;
    crate::fsck::check_distinct(&dirs)?;
    let (cluster_id, broker) = owner(&dirs[0])?;
    for dir in &dirs[1..] {
        if owner(dir)? != (cluster_id.clone(), broker) {
            return Err(Failure::usage(format!(
                "{} and {} belong to different nodes: give the log.dirs of one broker",
                dirs[0].display(),
                dir.display()
            )));
        }
    }
    dirs.iter().try_for_each(|it| check_usable(it))?;
    let bootstrap = Bootstrap::from_args(args)?;
    let client = client_options(args, &bootstrap.addresses, LiveOptions::client())?;
    let controllers = bootstrap.controllers(&client);
    // The wrong quorum may still run.
    several::check_addresses(&controllers, &client)?;
    let quorums = several::find(&controllers, &client);
    if !quorums.is_empty() {
        eprintln!("Comparing with this quorum:{}", several::list(&quorums));
    }
    let options = LiveOptions::anonymous(controllers, client);
    let mut live = LiveImage::new(LiveOptions { cluster_id: Some(cluster_id), ..options });
    live.catch_up(timeout_of(args, TIMEOUT_MS)?)?;
    let image = live.image();
    if image.cluster.broker(broker).is_none() && image.topics.on_broker(broker).next().is_none() {
        return Err(Failure::failed(format!(
            "the quorum knows no broker {broker}, so that broker would set all its partitions aside. Check the directories and --bootstrap"
        )));
    }
    let listings = Vec::from_iter(dirs.iter().map(|it| Listing::read(&real_path(it), None)));
    let is_clean = report(&Folders::new(image, broker, &listings), broker);
    for copy in dirs.iter().map(|it| it.join(METADATA_DIR)).filter(|it| it.exists()) {
        eprintln!(
            "{} was not compared. If the broker has run with another quorum, move that folder out of log.dirs before it starts.",
            copy.display()
        );
    }
    let counts = dynamic_thread_counts(image, broker);
    if !counts.is_empty() {
        eprintln!(
            "WARNING: write these dynamic settings into the broker's file before it starts: {}. Otherwise it may refuse them, ignore its other \
             dynamic settings too, and delete records by the retention in its file.",
            counts.join(", ")
        );
    }
    if is_clean { Ok(()) } else { Err(Failure::failed("")) }
}

/// The cluster and the node of a log directory. Fails if its node runs.
fn owner(dir: &Path) -> Result<(String, NodeId), Failure> {
    let shown = dir.display();
    let meta = MetaProperties::load(&FileDisk, dir)?.ok_or_else(|| {
        Failure::usage(format!(
            "{shown} has no meta.properties: give the broker's formatted log.dirs"
        ))
    })?;
    if let Ok(Some(_)) = lock_holder(&dir.join(LOCK)) {
        return Err(Failure::failed(format!(
            "node {} runs on {shown}. Only a stopped broker can be checked",
            meta.node_id
        )));
    }
    Ok((meta.cluster_id, meta.node_id))
}

/// Fails if Kafka cannot use the directory. A folder that cannot be read would count as missing, and the advice for
/// that gives up its records.
fn check_usable(dir: &Path) -> Result<(), Failure> {
    let unreadable = |path: &Path, why: io::Error| {
        Failure::failed(format!(
            "{} cannot be read: {why}. Check its disk, and run this command as the broker's user",
            path.display()
        ))
    };
    // Nothing is written. A missing permission means little, because the broker may have another user.
    let opened = fs::File::options().write(true).open(dir.join(META_PROPERTIES));
    if opened.is_err_and(|it| it.kind() == io::ErrorKind::ReadOnlyFilesystem) {
        return Err(Failure::failed(format!(
            "{} is on a read-only file system. Kafka would start without it, and could create its replicas again, empty. Repair it first",
            dir.display()
        )));
    }
    for entry in fs::read_dir(dir).map_err(|why| unreadable(dir, why))? {
        let folder = entry.map_err(|why| unreadable(dir, why))?.path();
        let file = folder.join(PARTITION_METADATA);
        let Err(why) = fs::read(&file) else { continue };
        let is_absent =
            matches!(why.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
        if !is_absent && !folder.ends_with("lost+found") {
            return Err(unreadable(&file, why));
        }
    }
    Ok(())
}

/// The shell commands that put strays back, and that keep Kafka from deleting their records.
fn repairs(folders: &Folders<'_>) -> Vec<String> {
    let word = |it: &Path| shell_word(&it.to_string_lossy());
    let delete = |index: &PathBuf| format!("rm -f {}", word(index));
    let mut commands = Vec::from_iter(folders.padded_indexes().map(|it| delete(&it)));
    for stray in folders.strays() {
        let written = stray.written_ms().map(utc_text);
        commands
            .extend(written.map(|it| format!("# {} was last written at {it}", stray.partition)));
        commands.extend(stray.padded_indexes.iter().map(delete));
        if let Some(file) = &stray.foreign_start_offset {
            let (topic, index) =
                (stray.partition.topic.replace('.', r"\."), stray.partition.partition);
            let reset = shell_word(&format!(r"s/^\({topic} {index}\) .*/\1 0/"));
            commands.push(format!("sed -i {reset} {}", word(file)));
        }
        commands.extend(
            stray.renames.iter().map(|(from, to)| format!("mv -T {} {}", word(from), word(to))),
        );
    }
    commands
}

/// Prints what is wrong. True if nothing is.
fn report(folders: &Folders<'_>, broker: NodeId) -> bool {
    let commands = repairs(folders);
    if !commands.is_empty() {
        eprintln!(
            "Run these commands while broker {broker} is stopped, and then check again. They put back partitions that it has set aside, and \
             delete indexes that would make Kafka take records for expired. Check the dates first: if the wrong quorum has moved a partition \
             to other brokers, its stray is a former replica, and would erase theirs. Move such a stray out of log.dirs instead. \
             Keep a copy of each stray if there is room: a leader with fewer records cuts it once it is back. It may show records again \
             that were removed with DeleteRecords."
        );
        outln!("{}", commands.join("\n"));
    }
    let mut problems =
        Vec::from_iter(folders.later_epoch().or_else(|| folders.later_producer_id()));
    problems.extend(folders.foreign_folder().map(|it| {
        format!("{it}. Otherwise mount the right disk, or keep it stopped until other brokers lead: see docs/guide/elect.md")
    }));
    problems.extend(folders.empty_eligible_leader());
    problems.extend(folders.second_folders().into_iter().map(|(stray, folder)| {
        format!(
            "{} has records of the same partition as {}. If that partition was created again, the stray has the earlier ones. If its replica \
             was once moved away, the stray is out of date. Move the wrong one out of log.dirs, the same on all brokers, and check again",
            stray.display(),
            folder.display()
        )
    }));
    problems.extend(folders.duplicates().iter().map(|all| {
        format!(
            "{} are folders of one partition. Compare them with kafka-dump-log.sh, keep the one with the records, and move the rest out \
             of log.dirs",
            Vec::from_iter(all.iter().map(|it| it.display().to_string())).join(" and ")
        )
    }));
    problems.extend(folders.deleted_folders().map(|(_, folder)| {
        format!(
            "it would delete {}, although the quorum has that replica. If its topic was deleted by mistake, change the ending -delete to \
             -stray. If the replica was moved to another broker, move the folder out of log.dirs. Then check again",
            folder.display()
        )
    }));
    let empty = Vec::from_iter(folders.empty_leaders().iter().map(|it| it.to_string()));
    if !empty.is_empty() {
        problems.push(format!(
            "it has no folder for {} partition(s) that it could lead: {}.\nThe other replicas would then delete their records. Check \
             that you have given all of its log.dirs. If so, keep it stopped until other brokers lead them: see docs/guide/elect.md. A \
             partition that has no records on any broker needs nothing",
            empty.len(),
            empty.join(", ")
        ));
    }
    for why in &problems {
        eprintln!("Do not start broker {broker}: {why}.");
    }
    for id in folders.absent_directories() {
        eprintln!(
            "Broker {broker} has also had the directory with the id {id}. If it still has that one, name it too."
        );
    }
    let unknown = folders.unknown_folders();
    if let Some(first) = unknown.first() {
        eprintln!(
            "WARNING: the quorum does not give it {} folder(s) with records, such as {}. The broker will set them aside as strays. If those \
             replicas were neither deleted nor moved, the controllers have lost metadata: see docs/guide/recover.md before you start it.",
            unknown.len(),
            first.display()
        );
    }
    let is_clean = commands.is_empty() && problems.is_empty();
    if is_clean {
        eprintln!(
            "The {}folders of broker {broker} fit the quorum. Their records were not compared with other replicas. A missing replica can still \
             lead after a forced election, or if the controllers' files allow unclean ones.",
            if unknown.is_empty() { "" } else { "other " }
        );
    }
    is_clean
}
