//! Keeps a broker with a new disk from erasing the replicas of others (docs/guide/combined.md, "A broker has a new disk").

use super::folders::{CLEAN_SHUTDOWN, Folders, Listing};
use quorate_base::NodeId;
use quorate_controller::cluster_view::ClusterView;
use quorate_ops::last_replicas::{
    Hold, hold, lost_only_replica, should_give_up_eligibility, without_running_replica,
};
use quorate_ops::names::shell_word;
use quorate_ops::what_if::TopicPartition;
use quorate_storage::LOCK;
use rustix::fs::{Access, access};
use serde_json::json;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The partitions that need an election, for `quorate elect`.
const ELECTIONS: &str = "quorate.elections.json";
/// The partitions that the broker lacks and that have no running replica, one on each line.
const LOST_PARTITIONS: &str = "quorate.lost-partitions";
/// The operator creates this file to allow one start without the partitions that begin its lines. If it is empty, it means those that had
/// only one replica.
const ACCEPT_LOSS: &str = "quorate.accept-loss";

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
            *listing = list(dir, listing.as_ref()).or(listing.take());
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
        let (first, now) =
            (wait.first.clone(), Vec::from_iter(self.dirs.iter().map(|it| list(it, None))));
        if now[0].is_none() {
            // Kafka would exit, unless the directory is repaired just before it looks. Then it would lead without a check.
            return Err(format!(
                "{} cannot be read or written. Check its disk, and that this user owns it and its files",
                self.dirs[0].display()
            ));
        }
        let [first, now] = [&first, &now].map(|it| Folders::new(view.image(), self.broker, it));
        if let Some(why) = now.later_epoch() {
            return Err(why);
        }
        let lacks = |partition: &TopicPartition, directory| {
            first.lacks(partition, directory) || now.lacks(partition, directory)
        };
        let mut stranded = without_running_replica(view, self.broker, lacks);
        self.update_consent(&stranded, wait);
        // The lists of an earlier check, if there are any.
        for list in [ELECTIONS, LOST_PARTITIONS] {
            let _ = fs::remove_file(self.home.join(list));
        }
        let matters =
            |it: &TopicPartition| wait.accepted.as_ref().is_none_or(|all| !all.contains(it));
        let is_lost = |it: &TopicPartition, directory| lacks(it, directory) && matters(it);
        let hold = hold(view, self.broker, is_settled, is_lost);
        stranded.retain(|it, _| matters(it));
        let why = match hold {
            Some(hold) => Some(self.advise(hold, &stranded, wait.accepted.is_some())),
            None => lost_only_replica(view.image(), self.broker, is_lost)
                .map(|it| advise_consent(&it, &self.home)),
        };
        if let Some(why) = why {
            wait.has_reported = true;
            let stray = first.strays().find(|it| matters(&it.partition));
            let deleted = || first.deleted_folders().find(|(it, _)| matters(it)).map(|(_, it)| it);
            let aside = stray.map(|it| it.folder).or_else(deleted);
            let foreign = || first.foreign_folder().map(|it| format!("{it}. Otherwise: "));
            let advice = aside.map(|it| self.advise_renaming(&it)).or_else(foreign);
            return Err(advice.unwrap_or_default() + &why);
        }
        if wait.accepted.is_some() {
            tracing::warn!(
                "the broker starts without partitions that it may lead, as {ACCEPT_LOSS} has allowed. If they stay offline once it runs, \
                 use kafka-leader-election.sh --election-type preferred"
            );
        }
        for index in now.padded_indexes() {
            tracing::warn!(
                "deleting {}, because its log was never closed. Kafka builds it again",
                index.display()
            );
            remove(&index)?;
        }
        let is_gone = |it: &TopicPartition, directory| lacks(it, directory) || now.lacks_led(it);
        if should_give_up_eligibility(view.image(), self.broker, is_gone) {
            tracing::warn!(
                "the broker lacks replicas for which it is an eligible leader, so it starts as after a crash"
            );
            remove(&self.dirs[0].join(CLEAN_SHUTDOWN))?;
        }
        *wait = Wait::default();
        Ok(())
    }

    fn advise_renaming(&self, folder: &Path) -> String {
        let dirs = Vec::from_iter(self.dirs.iter().map(|it| shell_word(&it.to_string_lossy())));
        format!(
            "the broker has set partitions aside while it ran with other metadata, such as {}. Get the commands that put them back: \
             quorate check-broker --bootstrap HOST:PORT {}. Then stop this node, run them, and start it again. If other partitions are \
             missing too: ",
            folder.display(),
            dirs.join(" ")
        )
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
             Stop this node, repair that disk or put it back, and start it again. If the disk is lost for good, {next}{offer}. See \"A broker has a new \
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

/// Like [`Listing::read`]. But Kafka also gives up a directory that it cannot lock, such as one that has become read-only.
fn list(dir: &Path, earlier: Option<&Listing>) -> Option<Listing> {
    let tried = [dir, &dir.join(LOCK)].map(|it| access(it, Access::WRITE_OK));
    let mut errors = tried.into_iter().filter_map(Result::err);
    errors.all(|it| it.kind() == io::ErrorKind::NotFound).then(|| Listing::read(dir, earlier))?
}

/// A file that is not there is no error.
fn remove(file: &Path) -> Result<(), String> {
    match fs::remove_file(file) {
        Err(why) if why.kind() != io::ErrorKind::NotFound => {
            Err(format!("{} cannot be deleted: {why}", file.display()))
        }
        _ => Ok(()),
    }
}

fn advise_consent(partition: &TopicPartition, home: &Path) -> String {
    format!(
        "log.dirs lacks a disk with the only replica of partitions such as {partition}. The broker would create them again, without records. \
         Stop this node, repair that disk or put it back, and start it again. If the disk is lost for good: touch {}",
        home.join(ACCEPT_LOSS).display()
    )
}

#[cfg(test)]
mod search;

#[cfg(test)]
mod tests;
