//! Compares the folders in a stopped broker's log directories with the metadata of its quorum.

use quorate_base::{NodeId, Uuid};
use quorate_controller::cluster_view::ClusterView;
use quorate_metadata::{Image, Partition};
use quorate_ops::last_replicas::{
    is_known_directory, is_next_leader, replicas, should_give_up_eligibility,
};
use quorate_ops::what_if::TopicPartition;
use quorate_storage::{
    EPOCH_CHECKPOINT, FileDisk, META_PROPERTIES, METADATA_DIR, MetaProperties, PARTITION_METADATA,
    highest_producer_id, parse_epochs, topic_in_partition_metadata,
};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The ending of a folder that Kafka has set aside.
const STRAY: &str = "-stray";

/// Kafka shortens the topic's name in a stray, so that the whole name has at most 255 characters.
const STRAY_TOPIC_MAX: usize = 200;

/// Kafka repairs the logs of a directory without this file. Without it in each of its directories, a broker registers as after a crash.
pub(super) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// Has a line `TOPIC PARTITION OFFSET` for each log that begins within a segment. It knows no topic ids.
const START_OFFSETS: &str = "log-start-offset-checkpoint";

/// Kafka creates it at each start. If it is missing, Kafka only checks more of its logs after a crash.
const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";

/// What a log directory had at one moment.
#[derive(Clone, Debug)]
pub struct Listing {
    dir: PathBuf,
    /// Its file system.
    pub(super) device: Option<u64>,
    /// `None` if it was not formatted.
    id: Option<Uuid>,
    /// Whether Kafka has run on it. Otherwise somebody has copied its folders there.
    was_used: bool,
    /// The topic id of each folder that has one. Kafka sets a folder aside unless it has the right one.
    folders: BTreeMap<String, Uuid>,
    /// The names of the folders that it has set aside, by topic id and partition. Kafka never deletes them, so some may be years old.
    strays: BTreeMap<(Uuid, i32), Vec<String>>,
    /// The same for those that it deletes a minute after its next start.
    deleted: BTreeMap<(Uuid, i32), Vec<String>>,
}

impl Listing {
    /// `None` if the directory has failed, or if `earlier` still describes it. Files that appear later may be half of a copy. Only a disk
    /// that is mounted has all its files at once.
    pub fn read(dir: &Path, earlier: Option<&Listing>) -> Option<Listing> {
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
        let [strays, deleted] = [STRAY, "-delete"].map(|it| with_ending(&folders, it));
        let was_used = dir.join(RECOVERY_POINTS).exists();
        Some(Listing { dir: dir.to_owned(), device, id, was_used, strays, deleted, folders })
    }

    /// The folders in which Kafka has set this partition aside.
    fn strays_of(&self, partition: &TopicPartition, topic: Uuid) -> Vec<PathBuf> {
        let key = (topic, partition.partition);
        let mut all =
            Vec::from_iter(self.strays.get(&key).into_iter().flatten().map(|it| self.dir.join(it)));
        // If another topic has taken the name, `mv` without -T puts the folder inside that one.
        if let Some((namesake, _)) = self.namesake(partition, topic) {
            let inside = with_ending(&folders_in(&namesake), STRAY).remove(&key);
            all.extend(inside.into_iter().flatten().map(|it| namesake.join(it)));
        }
        all
    }

    /// The folder of another topic with this partition's name, and the id of that topic.
    fn namesake(&self, partition: &TopicPartition, topic: Uuid) -> Option<(PathBuf, Uuid)> {
        let name = partition.to_string();
        let other = self.folders.get(&name).filter(|it| **it != topic)?;
        Some((self.dir.join(name), *other))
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

/// The names with this ending, by topic id and partition.
fn with_ending(
    folders: &BTreeMap<String, Uuid>,
    ending: &str,
) -> BTreeMap<(Uuid, i32), Vec<String>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for (name, topic) in folders {
        if let Some(partition) = partition_in(name, ending) {
            found.entry((*topic, partition)).or_default().push(name.clone());
        }
    }
    found
}

/// The partition's number in `NAME-PARTITION.ID` with this ending. Kafka shortens a long NAME.
fn partition_in(folder: &str, ending: &str) -> Option<i32> {
    let (replica, _) = folder.strip_suffix(ending)?.rsplit_once('.')?;
    replica.rsplit_once('-')?.1.parse().ok()
}

/// The last leader epoch that the broker has noted in a partition's folder.
fn last_epoch(folder: &Path) -> Option<i32> {
    let text = fs::read_to_string(folder.join(EPOCH_CHECKPOINT)).ok()?;
    Some(parse_epochs(&text).ok()?.pop()?.0)
}

/// The highest producer id that the broker has saved in a partition's folder, at its last clean stop or new segment.
fn last_producer_id(folder: &Path) -> Option<i64> {
    let files = fs::read_dir(folder).ok()?.flatten().map(|it| it.path());
    let newest = files.filter(|it| it.extension().is_some_and(|it| it == "snapshot")).max()?;
    highest_producer_id(&fs::read(newest).ok()?)
}

/// The name and the size of a folder's last segment. A name is the first offset, with leading zeros.
fn last_segment(folder: &Path) -> Option<(String, u64)> {
    let segment = |it: fs::DirEntry| {
        let name = it.file_name().into_string().ok().filter(|it| it.ends_with(".log"))?;
        Some((name, it.metadata().ok()?.len()))
    };
    fs::read_dir(folder).ok()?.flatten().filter_map(segment).max()
}

/// Whether anything was ever written to a partition's folder.
fn has_records(folder: &Path) -> bool {
    last_segment(folder).is_some_and(|(name, size)| size > 0 || !name.starts_with(&"0".repeat(20)))
}

/// The indexes of a folder's last segment, if they still have the zeros that Kafka reserves while a log is open.
///
/// Kafka never closes a stray. After a clean stop, it trusts the last entry, takes the segment for one from 1970, and deletes it.
fn padded_indexes(folder: &Path) -> Option<[PathBuf; 2]> {
    let segment = folder.join(last_segment(folder)?.0);
    let file = fs::File::open(segment.with_extension("timeindex")).ok()?;
    // Two entries. The times in an index rise, so no real one ends with two zeros.
    let mut end = [0; 24];
    let at = file.metadata().ok()?.len().checked_sub(end.len() as u64)?;
    file.read_exact_at(&mut end, at).ok()?;
    (end == [0; 24]).then(|| ["index", "timeindex"].map(|it| segment.with_extension(it)))
}

/// A replica that the broker has set aside, although its quorum has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stray {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its folder.
    pub folder: PathBuf,
    /// Indexes in that folder that must be deleted first. Kafka builds them again.
    pub padded_indexes: Vec<PathBuf>,
    /// The file in which another log of that name has left its first offset. Kafka would delete the records before it.
    pub foreign_start_offset: Option<PathBuf>,
    /// The renames that put it back, in order, each with the old and the new path. None deletes anything.
    pub renames: Vec<(PathBuf, PathBuf)>,
}

impl Stray {
    /// When its last segment was written, in ms since 1970. Only that tells a former replica on the same disk from the current one.
    pub fn written_ms(&self) -> Option<i64> {
        let segment = self.folder.join(last_segment(&self.folder)?.0);
        fs::metadata(segment).ok()?.mtime().checked_mul(1000)
    }
}

/// The directories with which a broker has registered.
fn registered(image: &Image, broker: NodeId) -> &[Uuid] {
    image.cluster.broker(broker).map_or(&[], |it| &it.directories)
}

/// The log directories of a stopped broker, next to the metadata of its quorum.
pub struct Folders<'a> {
    image: &'a Image,
    broker: NodeId,
    /// `None` for a directory that has failed.
    listings: &'a [Option<Listing>],
    /// The quorum knows other directories than these. It forgets one that has failed, so a new one may also stand for a loss.
    have_disks_changed: bool,
}

impl<'a> Folders<'a> {
    /// `listings` has an entry for each of the broker's `log.dirs`.
    pub fn new(image: &'a Image, broker: NodeId, listings: &'a [Option<Listing>]) -> Folders<'a> {
        let present = BTreeSet::from_iter(listings.iter().flatten().filter_map(|it| it.id));
        let registered = registered(image, broker);
        let assigned = replicas(image, broker).filter_map(|(_, it)| it.directory_on(broker));
        let mut known =
            assigned.chain(registered.iter().copied()).filter(|it| is_known_directory(*it));
        let has_lost_disk = known.any(|it| !present.contains(&it));
        let has_new_disk =
            !registered.is_empty() && present.iter().any(|it| !registered.contains(it));
        Folders { image, broker, listings, have_disks_changed: has_lost_disk || has_new_disk }
    }

    /// Whether the broker has had this replica in that directory, and would create it again, empty, or use an older one.
    pub(super) fn lacks(&self, partition: &TopicPartition, directory: Uuid) -> bool {
        self.has_no_folder(partition)
            && (self.is_created_elsewhere(directory)
                || self.has_stray(partition, directory)
                || self.deleted_folder(partition).is_some())
            || self.foreign_home(partition, directory).is_some()
    }

    /// The directory with this replica's folder, if the broker has run on it without this quorum. It may be a former disk, or the broker
    /// has created the folder under a quorum that was formatted by mistake.
    fn foreign_home(&self, partition: &TopicPartition, directory: Uuid) -> Option<&Listing> {
        let is_there = self.listings.iter().flatten().any(|it| it.id == Some(directory));
        if is_there || !is_known_directory(directory) {
            return None;
        }
        let (home, _) = self.folder(partition)?;
        let is_registered =
            home.id.is_some_and(|id| registered(self.image, self.broker).contains(&id));
        (home.was_used && !is_registered).then_some(home)
    }

    /// What to do if the broker could lead with such a folder.
    pub fn foreign_folder(&self) -> Option<String> {
        let mut all =
            replicas(self.image, self.broker).filter(|(name, it)| self.could_lead(name, it));
        all.find_map(|(name, it)| {
            let directory = it.directory_on(self.broker)?;
            let dir = &self.foreign_home(&name, directory)?.dir;
            Some(format!(
                "{} has a folder {name}, but the quorum knows that replica in another directory, with the id {directory}. This one may be a \
                 former disk, or from a start with the wrong quorum. Its folders count as lost. Only if they have the latest records, as \
                 after a restore, stop the node and delete {}",
                dir.display(),
                dir.join(RECOVERY_POINTS).display()
            ))
        })
    }

    /// Whether it has no folder for a partition that another broker leads. Somebody may have deleted a damaged follower.
    pub(super) fn lacks_led(&self, partition: &TopicPartition) -> bool {
        let known = self
            .topic_id(partition)
            .and_then(|it| self.image.topics.partition(it, partition.partition));
        known.is_some_and(|it| it.leader().is_some()) && self.has_no_folder(partition)
    }

    /// Whether no directory that works has it.
    fn has_no_folder(&self, partition: &TopicPartition) -> bool {
        let (name, topic) = (partition.to_string(), self.topic_id(partition));
        self.listings.iter().flatten().all(|it| it.folders.get(&name) != topic.as_ref())
    }

    fn topic_id(&self, partition: &TopicPartition) -> Option<Uuid> {
        self.image.topics.by_name(&partition.topic).map(|it| it.id)
    }

    /// Whether a replica of this directory may be on a disk that is gone or has failed, and Kafka would create it again.
    ///
    /// A broker with several disks reports the directory of a moved replica only at its next start. Until then, it may be any. While
    /// a directory has failed, Kafka waits for the replicas that the quorum knows there. It creates all others, also one that was
    /// moved there by hand.
    fn is_created_elsewhere(&self, directory: Uuid) -> bool {
        let has_failed_disk = self.listings.iter().any(Option::is_none);
        let works = self.listings.iter().flatten().any(|it| it.id == Some(directory));
        match is_known_directory(directory) {
            true if has_failed_disk => works,
            true => !works,
            false => self.have_disks_changed || has_failed_disk,
        }
    }

    /// Each with its directory. A stray on another disk than the replica's is a former replica, and lacks all later records.
    fn own_strays(&self, partition: &TopicPartition, directory: Uuid) -> Vec<(&Listing, PathBuf)> {
        let Some(topic) = self.topic_id(partition) else { return Vec::new() };
        let may_be_home = |it: &&Listing| match is_known_directory(directory) {
            true => it.id == Some(directory),
            false => !self.have_disks_changed,
        };
        let all = self.listings.iter().flatten().filter(may_be_home).flat_map(|home| {
            home.strays_of(partition, topic).into_iter().map(move |folder| (home, folder))
        });
        all.collect()
    }

    fn has_stray(&self, partition: &TopicPartition, directory: Uuid) -> bool {
        !self.own_strays(partition, directory).is_empty()
    }

    /// The newest stray of this replica, and how to put it back.
    fn stray(&self, partition: &TopicPartition, directory: Uuid) -> Option<Stray> {
        let (topic, all) = (self.topic_id(partition)?, self.own_strays(partition, directory));
        let (home, folder) =
            all.into_iter().max_by_key(|(_, it)| (last_epoch(it), last_segment(it)))?;
        let (mut from, mut renames) = (folder.clone(), Vec::new());
        for (namesake, id) in
            self.listings.iter().flatten().filter_map(|it| it.namesake(partition, topic))
        {
            let (name, index) = (&partition.topic, partition.partition);
            let aside = format!("{name:.STRAY_TOPIC_MAX$}-{index}.{:032x}-stray", id.as_u128());
            let aside = namesake.with_file_name(aside);
            if let Ok(inside) = folder.strip_prefix(&namesake) {
                from = aside.join(inside);
            }
            renames.push((namesake, aside));
        }
        renames.push((from, home.dir.join(partition.to_string())));
        let padded_indexes = padded_indexes(&folder).map_or(Vec::new(), Vec::from);
        let (file, key) =
            (home.dir.join(START_OFFSETS), format!("{} {} ", partition.topic, partition.partition));
        let has_line = |text: String| text.lines().any(|it| it.starts_with(&key));
        // Kafka lists no stray there. The folder that has left the line may be gone by now.
        let foreign_start_offset = fs::read_to_string(&file).is_ok_and(has_line).then_some(file);
        Some(Stray {
            partition: partition.clone(),
            folder,
            padded_indexes,
            foreign_start_offset,
            renames,
        })
    }

    /// The replicas that the broker has set aside and should get back.
    pub fn strays(&self) -> impl Iterator<Item = Stray> {
        let missing =
            replicas(self.image, self.broker).filter(|(name, _)| self.has_no_folder(name));
        missing.filter_map(|(name, it)| self.stray(&name, it.directory_on(self.broker)?))
    }

    /// The folders of this partition, each with its directory.
    fn folders(&self, partition: &TopicPartition) -> Vec<(&Listing, PathBuf)> {
        let Some(topic) = self.topic_id(partition) else { return Vec::new() };
        let name = partition.to_string();
        let homes =
            self.listings.iter().flatten().filter(|it| it.folders.get(&name) == Some(&topic));
        homes.map(|it| (it, it.dir.join(&name))).collect()
    }

    /// The first of them. There is only one, unless [`Folders::duplicates`] says otherwise.
    fn folder(&self, partition: &TopicPartition) -> Option<(&Listing, PathBuf)> {
        self.folders(partition).into_iter().next()
    }

    /// Strays of partitions that have a folder too, each with that folder. Either may have the records: the stray is a former replica, or
    /// somebody has created the partition again.
    pub fn second_folders(&self) -> Vec<(PathBuf, PathBuf)> {
        let found = replicas(self.image, self.broker).filter_map(|(name, _)| {
            let (topic, (_, folder)) = (self.topic_id(&name)?, self.folder(&name)?);
            let mut strays =
                self.listings.iter().flatten().flat_map(|it| it.strays_of(&name, topic));
            Some((strays.find(|it| has_records(it))?, folder))
        });
        found.collect()
    }

    /// The folders of each partition that has one on several disks. Kafka may have created one of them, empty, while a disk was away.
    pub fn duplicates(&self) -> Vec<Vec<PathBuf>> {
        let homes = replicas(self.image, self.broker).map(|(partition, _)| {
            Vec::from_iter(self.folders(&partition).into_iter().map(|(_, folder)| folder))
        });
        homes.filter(|it| it.len() > 1).collect()
    }

    /// The ids of the directories with which the broker has registered, and that are not among these.
    pub fn absent_directories(&self) -> Vec<Uuid> {
        let is_absent = |id: &Uuid| self.listings.iter().flatten().all(|it| it.id != Some(*id));
        registered(self.image, self.broker).iter().copied().filter(is_absent).collect()
    }

    /// Folders that Kafka is about to delete, of replicas that the quorum has and that have no other folder.
    pub fn deleted_folders(&self) -> impl Iterator<Item = (TopicPartition, PathBuf)> {
        let missing =
            replicas(self.image, self.broker).filter(|(name, _)| self.has_no_folder(name));
        missing.filter_map(|(name, _)| self.deleted_folder(&name).map(|it| (name, it)))
    }

    fn deleted_folder(&self, partition: &TopicPartition) -> Option<PathBuf> {
        let key = (self.topic_id(partition)?, partition.partition);
        self.listings
            .iter()
            .flatten()
            .find_map(|it| Some(it.dir.join(it.deleted.get(&key)?.first()?)))
    }

    /// Indexes that must be deleted, in folders that were renamed or copied by hand. Otherwise Kafka deletes their records as expired.
    pub fn padded_indexes(&self) -> impl Iterator<Item = PathBuf> {
        let folders = replicas(self.image, self.broker).filter_map(|(name, _)| self.folder(&name));
        let trusted = folders.filter(|(home, _)| home.dir.join(CLEAN_SHUTDOWN).exists());
        trusted.filter_map(|(_, folder)| padded_indexes(&folder)).flatten()
    }

    /// It cannot see whether the controllers' files allow unclean elections.
    fn could_lead(&self, name: &TopicPartition, partition: &Partition) -> bool {
        let (config, topic) = (Default::default(), self.image.topics.by_name(&name.topic));
        let view = ClusterView::new(self.image, &config);
        is_next_leader(partition, self.broker)
            || topic.is_some_and(|it| view.topic_rules(it).unclean_election)
    }

    /// What to do if the broker is an eligible leader for a replica that it lacks, while another broker leads.
    pub fn empty_eligible_leader(&self) -> Option<String> {
        let (name, _) = replicas(self.image, self.broker).find(|(name, it)| {
            let is_aside = it.directory_on(self.broker).is_some_and(|it| self.has_stray(name, it));
            it.elr().contains(&self.broker) && self.lacks_led(name) && !is_aside
        })?;
        // Without this file, it gives up its eligibility when it registers.
        let file = self.listings.first()?.as_ref()?.dir.join(CLEAN_SHUTDOWN);
        let remedy = match should_give_up_eligibility(self.image, self.broker, |it, _| self.lacks_led(it)) {
            _ if !file.exists() => return None,
            true => format!("delete {}: it then starts as after a crash, and is no longer eligible", file.display()),
            false => "start it only while that partition's leader is sure to keep running until this broker is in sync. Other \
                      partitions wait for this broker, so it must stay eligible".to_owned(),
        };
        Some(format!(
            "it is an eligible leader of {name}, but has no folder for it, so a clean election could erase the other replicas. Check that \
             you have given all of its log.dirs. If so, {remedy}"
        ))
    }

    /// The folders with records of replicas that the quorum does not give this broker. It sets them aside at its start.
    pub fn unknown_folders(&self) -> Vec<PathBuf> {
        let unknown = self.listings.iter().flatten().flat_map(|home| {
            let is_unknown = |(name, topic): &(&String, &Uuid)| {
                let index = name.rsplit('-').next().and_then(|it| it.parse().ok());
                let known = |index| self.image.topics.partition(**topic, index);
                *name != METADATA_DIR
                    && index.is_some_and(|it| !known(it).is_some_and(|it| it.is_on(self.broker)))
            };
            home.folders.iter().filter(is_unknown).map(|(name, _)| home.dir.join(name))
        });
        unknown.filter(|it| has_records(it)).collect()
    }

    /// The partitions that the broker could lead with an empty log, even after it has got its strays back.
    pub fn empty_leaders(&self) -> Vec<TopicPartition> {
        let found = replicas(self.image, self.broker).filter_map(|(name, it)| {
            let is_empty = self.could_lead(&name, it)
                && self.has_no_folder(&name)
                && !self.has_stray(&name, it.directory_on(self.broker)?);
            is_empty.then_some(name)
        });
        found.collect()
    }

    /// What to do if the broker has followed a quorum that was given up since, or the controllers run on old copies of their disks.
    ///
    /// Kafka's followers copy no batch with a later epoch than their leader's, and log nothing. Kafka forgets that epoch when it leads,
    /// and after that no recovery helps.
    pub fn later_epoch(&self) -> Option<String> {
        replicas(self.image, self.broker).find_map(|(name, it)| {
            let (last, current) = (last_epoch(&self.folder(&name)?.1)?, it.leader_epoch());
            (last > current).then(|| {
                format!(
                    "partition {name} has leader epoch {last} on this broker, but {current} in the quorum. The broker has run with a restored or \
                     recovered quorum, or the controllers' disks are old copies. If it started now, partitions that got records there could never be replicated again. Raise the epochs first: \
                     see \"Brokers have run with the wrong quorum\" in docs/guide/recover.md"
                )
            })
        })
    }

    /// What to do if the quorum would assign a producer id again. Kafka acknowledges the new owner's records, but drops them as duplicates.
    ///
    /// A client may also invent an id. So this must not keep a combined node from starting.
    pub fn later_producer_id(&self) -> Option<String> {
        let next = self.image.producer_ids.next_producer_id().unwrap_or(0);
        replicas(self.image, self.broker).find_map(|(name, _)| {
            let used = last_producer_id(&self.folder(&name)?.1).filter(|it| *it >= next)?;
            Some(format!(
                "partition {name} has records of producer id {used}, but the quorum's next one is {next}. If the controllers' disks are old \
                 copies, producers get used ids, and brokers drop their acknowledged records as duplicates. Raise the ids first: see \"Brokers \
                 have run with the wrong quorum\" in docs/guide/recover.md. Ignore this only if a tool has copied the ids from another cluster"
            ))
        })
    }
}
