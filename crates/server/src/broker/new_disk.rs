//! Keeps a broker with a new disk from erasing the replicas of others (docs/guide/combined.md, "A broker has a new disk").

use super::later_epochs;
use quorate_base::{NodeId, Uuid};
use quorate_controller::cluster_view::ClusterView;
use quorate_metadata::Image;
use quorate_ops::last_replicas::{
    Hold, hold, lost_only_replica, should_give_up_eligibility, without_running_replica,
};
use quorate_ops::what_if::TopicPartition;
use quorate_storage::{
    FileDisk, META_PROPERTIES, MetaProperties, PARTITION_METADATA, topic_in_partition_metadata,
};
use serde_json::json;
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The partitions that need an election, for `quorate elect`.
const ELECTIONS: &str = "quorate.elections.json";
/// The partitions that the broker lacks and that have no running replica, one on each line.
const LOST_PARTITIONS: &str = "quorate.lost-partitions";
/// The operator creates this file to allow one start without the partitions that begin its lines. If it is empty, it means those that had
/// only one replica.
const ACCEPT_LOSS: &str = "quorate.accept-loss";
/// Without this file in each of its directories, a broker registers as after a crash.
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// What a log directory had at one moment.
#[derive(Clone)]
struct Listing {
    dir: PathBuf,
    /// Its file system.
    device: Option<u64>,
    /// `None` if it was not formatted.
    id: Option<Uuid>,
    /// The topic id of each folder that has one. Kafka sets a folder aside unless it has the right one.
    folders: BTreeMap<String, Uuid>,
    /// The names of the folders that it has set aside, by topic id and partition.
    strays: BTreeMap<(Uuid, i32), String>,
}

impl Listing {
    /// `None` if the directory has failed, or if `earlier` still describes it. Files that appear later may be half of a copy. Only a disk
    /// that is mounted has all its files at once.
    fn read(dir: &Path, earlier: Option<&Listing>) -> Option<Listing> {
        if fs::read(dir.join(META_PROPERTIES)).is_err_and(|it| it.kind() != io::ErrorKind::NotFound)
        {
            return None;
        }
        // Kafka may accept a file that is not valid here.
        let id = MetaProperties::load(&FileDisk, dir).ok().flatten().and_then(|it| it.directory_id);
        let device = dir.ancestors().find_map(|it| Some(fs::metadata(it).ok()?.dev()));
        let was_emptied = |it: &Listing| it.id.is_some() && id.is_none();
        if earlier.is_some_and(|it| it.device == device && !was_emptied(it)) {
            return None;
        }
        let folders = folders_in(dir);
        Some(Listing { dir: dir.to_owned(), device, id, strays: strays_among(&folders), folders })
    }

    fn lacks(&self, partition: &TopicPartition, topic: Option<Uuid>, directory: Uuid) -> bool {
        self.folders.get(&partition.to_string()) != topic.as_ref()
            && (self.id != Some(directory) || self.stray(partition, topic).is_some())
    }

    /// The folder in which Kafka has set this partition aside, because another quorum did not know it.
    fn stray(&self, partition: &TopicPartition, topic: Option<Uuid>) -> Option<String> {
        let (key, name) = ((topic?, partition.partition), partition.to_string());
        // If another topic has taken the name, `mv` puts the folder inside that one.
        let inside_namesake = || {
            self.folders.get(&name).filter(|it| **it != key.0)?;
            let stray = strays_among(&folders_in(&self.dir.join(&name))).remove(&key)?;
            Some(format!("{name}/{stray}"))
        };
        self.strays.get(&key).cloned().or_else(inside_namesake)
    }
}

/// The topic id of each folder that has one.
fn folders_in(dir: &Path) -> BTreeMap<String, Uuid> {
    let replica = |it: fs::DirEntry| {
        let text = fs::read_to_string(it.path().join(PARTITION_METADATA)).ok()?;
        let topic = topic_in_partition_metadata(&text)?.parse().ok()?;
        Some((it.file_name().into_string().ok()?, topic))
    };
    fs::read_dir(dir).into_iter().flatten().flatten().filter_map(replica).collect()
}

fn strays_among(folders: &BTreeMap<String, Uuid>) -> BTreeMap<(Uuid, i32), String> {
    let stray =
        |(name, topic): (&String, &Uuid)| Some(((*topic, stray_partition(name)?), name.clone()));
    folders.iter().filter_map(stray).collect()
}

/// The partition's number in `NAME-PARTITION.ID-stray`. Kafka shortens a long NAME.
fn stray_partition(folder: &str) -> Option<i32> {
    let (replica, _) = folder.strip_suffix("-stray")?.rsplit_once('.')?;
    replica.rsplit_once('-')?.1.parse().ok()
}

/// Decides whether a broker may start with the disks that it has.
pub(super) struct DiskCheck {
    broker: NodeId,
    dirs: Vec<PathBuf>,
    home: PathBuf,
    wait: RefCell<Wait>,
}

/// The time before one start of the broker.
#[derive(Default)]
struct Wait {
    /// What each directory had at first. `None` if it could not be read yet.
    first: Vec<Option<Listing>>,
    /// Whether the operator was told of a lost disk. An earlier consent may have been forgotten long ago.
    has_reported: bool,
    /// The partitions whose loss the operator has accepted. None has had a running replica since.
    accepted: Option<BTreeSet<TopicPartition>>,
}

/// Partitions that the broker lacks and that have no running replica, with the brokers of their other replicas.
type Stranded = BTreeMap<TopicPartition, Vec<NodeId>>;

impl DiskCheck {
    /// `dirs` are the broker's log directories, and `home` is that of the controller.
    pub fn new(broker: NodeId, dirs: Vec<PathBuf>, home: PathBuf) -> DiskCheck {
        DiskCheck { broker, dirs, home, wait: RefCell::default() }
    }

    /// Notes what the disks have. Call it during any wait for a start.
    pub fn watch(&self) {
        let first = &mut self.wait.borrow_mut().first;
        first.resize(self.dirs.len(), None);
        for (dir, listing) in self.dirs.iter().zip(first) {
            *listing = Listing::read(dir, listing.as_ref()).or(listing.take());
        }
    }

    /// Takes the file with the operator's consent, and drops the partitions that have a running replica.
    fn update_consent(&self, stranded: &Stranded, wait: &mut Wait) {
        let file = self.home.join(ACCEPT_LOSS);
        match fs::read(&file).and_then(|bytes| fs::remove_file(&file).map(|()| bytes)) {
            Ok(bytes) if wait.has_reported => {
                let text = String::from_utf8_lossy(&bytes);
                let names =
                    BTreeSet::from_iter(text.lines().filter_map(|it| it.split_whitespace().next()));
                let is_named = |(it, others): &(&TopicPartition, &Vec<NodeId>)| {
                    names.contains(it.to_string().as_str()) || names.is_empty() && others.is_empty()
                };
                let named = stranded.iter().filter(is_named).map(|(it, _)| it.clone());
                wait.accepted.get_or_insert_default().extend(named);
            }
            Ok(_) => tracing::warn!(
                "deleted {ACCEPT_LOSS}. It counts only after this process has reported a lost disk"
            ),
            Err(why) if why.kind() == io::ErrorKind::NotFound => {}
            Err(why) => tracing::warn!("{} cannot be read and deleted: {why}", file.display()),
        }
        if let Some(accepted) = &mut wait.accepted {
            accepted.retain(|it| stranded.contains_key(it));
        }
    }

    /// Returns why the broker must wait. See [`hold`] for `is_settled`.
    pub fn prepare_start(&self, view: &ClusterView<'_>, is_settled: bool) -> Result<(), String> {
        self.watch();
        let wait = &mut *self.wait.borrow_mut();
        let (first, now) = (
            wait.first.clone(),
            Vec::from_iter(self.dirs.iter().map(|it| Listing::read(it, None))),
        );
        if now[0].is_none() {
            // Kafka would exit, unless the directory is repaired just before it looks. Then it would lead without a check.
            return Err(format!(
                "{} cannot be read. Check its disk, and that this user owns it",
                self.dirs[0].join(META_PROPERTIES).display()
            ));
        }
        if let Some(why) = self.later_epoch(view.image(), &now) {
            return Err(why);
        }
        let lacks = |partition: &TopicPartition, directory| {
            let topic = view.image().topics.by_name(&partition.topic).map(|it| it.id);
            // Kafka creates no replica again while a directory has failed.
            let is_missing = |it: &Option<Listing>| {
                it.as_ref().is_some_and(|it| it.lacks(partition, topic, directory))
            };
            first.iter().all(is_missing) || now.iter().all(is_missing)
        };
        let mut stranded = without_running_replica(view, self.broker, lacks);
        self.update_consent(&stranded, wait);
        // The lists of an earlier check, if there are any.
        for list in [ELECTIONS, LOST_PARTITIONS] {
            let _ = fs::remove_file(self.home.join(list));
        }
        let matters =
            |it: &TopicPartition| wait.accepted.as_ref().is_none_or(|all| !all.contains(it));
        let stray = OnceCell::new();
        let is_lost = |it: &TopicPartition, directory| {
            let is_lost = lacks(it, directory) && matters(it);
            let topic = view.image().topics.by_name(&it.topic).map(|it| it.id);
            let found = first.iter().flatten().find_map(|listing| listing.stray(it, topic));
            if let Some(folder) = found.filter(|_| is_lost) {
                stray.get_or_init(|| folder);
            }
            is_lost
        };
        let hold = hold(view, self.broker, is_settled, is_lost);
        stranded.retain(|it, _| matters(it));
        let why = match hold {
            Some(hold) => Some(self.advise(hold, &stranded, wait.accepted.is_some())),
            None => lost_only_replica(view.image(), self.broker, is_lost)
                .map(|it| advise_consent(&it, &self.home)),
        };
        if let Some(why) = why {
            wait.has_reported = true;
            return Err(stray.get().map(|it| advise_renaming(it)).unwrap_or_default() + &why);
        }
        if wait.accepted.is_some() {
            tracing::warn!(
                "the broker starts without partitions that it may lead, as {ACCEPT_LOSS} has allowed. If they stay offline once it runs, \
                 use kafka-leader-election.sh --election-type preferred"
            );
        }
        if should_give_up_eligibility(view.image(), self.broker, lacks) {
            tracing::warn!(
                "the broker lacks replicas for which it is an eligible leader, so it starts as after a crash"
            );
            let file = self.dirs[0].join(CLEAN_SHUTDOWN);
            if let Err(why) = fs::remove_file(&file)
                && why.kind() != io::ErrorKind::NotFound
            {
                return Err(format!("{} cannot be deleted: {why}", file.display()));
            }
        }
        *wait = Wait::default();
        Ok(())
    }

    fn later_epoch(&self, image: &Image, listings: &[Option<Listing>]) -> Option<String> {
        self.dirs.iter().zip(listings).find_map(|(dir, listing)| {
            let mut folders = listing.as_ref()?.folders.iter();
            folders
                .find_map(|(folder, topic)| later_epochs::why_to_wait(image, dir, folder, *topic))
        })
    }

    fn advise(&self, hold: Hold, stranded: &Stranded, has_consent: bool) -> String {
        let next = match hold {
            Hold::UntilFenced => {
                "wait a few seconds, until the quorum has fenced all brokers that are down"
                    .to_owned()
            }
            Hold::UntilReturn(others, partitions) => format!(
                "start broker {}, which may have all records of {}. If it waits for this one, see the guide. Only if that broker has lost ALL partitions in the following file too, keep it stopped, and {}",
                Vec::from_iter(others.iter().map(NodeId::to_string)).join(" or "),
                partitions[0],
                self.advise_election(&partitions)
            ),
            Hold::UntilElection(partitions) => self.advise_election(&partitions),
        };
        let offer = self.offer_consent(stranded);
        if has_consent {
            return format!(
                "{ACCEPT_LOSS} does not count for partitions that it has not listed, or that have had a running replica since. For those, {next}{offer}"
            );
        }
        format!(
            "log.dirs lacks a disk with partitions that this broker could come to lead. The other replicas would then delete their records. \
             Stop this node, put that disk back, and start it again. If the disk is lost for good, {next}{offer}. See \"A broker has a new \
             disk\" in docs/guide/combined.md"
        )
    }

    /// Empty if a consent would not help.
    fn offer_consent(&self, stranded: &Stranded) -> String {
        if stranded.values().all(Vec::is_empty) {
            return String::new();
        }
        let line = |(name, others): (&TopicPartition, &Vec<NodeId>)| match others.is_empty() {
            true => format!("{name} had no other replica\n"),
            false => format!("{name} has other replicas on brokers {others:?}\n"),
        };
        let file = self.home.join(LOST_PARTITIONS);
        match fs::write(&file, String::from_iter(stranded.iter().map(line))) {
            Ok(()) => format!(
                ". {} lists {} partition(s) without a running replica. Only for those whose folders are gone on ALL their brokers, \
                 copy their lines to {}. That erases any replica that is left",
                file.display(),
                stranded.len(),
                self.home.join(ACCEPT_LOSS).display()
            ),
            Err(why) => format!(". {} cannot be written: {why}", file.display()),
        }
    }

    fn advise_election(&self, partitions: &[TopicPartition]) -> String {
        let file = self.home.join(ELECTIONS);
        let entry = |it: &TopicPartition| json!({"topic": it.topic, "partition": it.partition});
        let list = json!({"partitions": Vec::from_iter(partitions.iter().map(entry))});
        match fs::write(&file, list.to_string()) {
            Ok(()) => format!(
                "elect other replicas for these {} partition(s) only: quorate elect --bootstrap-server HOST:PORT --lost-brokers {} \
                 --path-to-json-file {}",
                partitions.len(),
                self.broker,
                file.display()
            ),
            Err(why) => format!(
                "other replicas must be elected, but their list cannot be written to {}: {why}",
                file.display()
            ),
        }
    }
}

fn advise_renaming(folder: &str) -> String {
    format!(
        "the broker has set partitions aside while it ran with other metadata, such as {folder}. Stop this node, rename each such folder \
         to NAME-PARTITION in log.dirs, and start it again. If that name is taken, move the folder that has it out of log.dirs first. If \
         other partitions are missing too: "
    )
}

fn advise_consent(partition: &TopicPartition, home: &Path) -> String {
    format!(
        "log.dirs lacks a disk with the only replica of partitions such as {partition}. The broker would create them again, without records. \
         Stop this node, put that disk back, and start it again. If the disk is lost for good: touch {}",
        home.join(ACCEPT_LOSS).display()
    )
}

#[cfg(test)]
mod search;

#[cfg(test)]
mod tests;
