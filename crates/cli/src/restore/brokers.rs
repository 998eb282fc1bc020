//! What brokers know of the time after the backup. Each has a copy of the metadata log, and replaces it when it follows a
//! restored quorum.

use crate::args::Parsed;
use crate::failure::Failure;
use crate::stale_brokers;
use quorate_base::NodeId;
use quorate_inspect::recover::was_recovered_since;
use quorate_inspect::{
    ImageAt, InspectOptions, Inspection, LogState, Relation, compare_logs, inspect,
};
use quorate_metadata::Image;
use quorate_shadow::restore::{Consequences, RestorePoint};
use quorate_storage::{LOCK, lock_holder};
use std::path::Path;

/// Gives `point` the newest metadata in the directories of `--broker-dir`, and prints what each one has.
pub fn add_logs(
    parsed: &Parsed,
    from: &Path,
    cluster_id: &str,
    point: &mut RestorePoint,
) -> Result<(), Failure> {
    if !parsed.has("broker-dir") {
        return Ok(());
    }
    let backup = inspect(&InspectOptions::of(from)).log;
    let refused = |dir: &str, why: String| Failure {
        message: format!("refused, nothing was written: --broker-dir {dir} {why}"),
        exit_code: 3,
    };
    let mut read = Vec::new();
    for dir in parsed.values("broker-dir") {
        let mut found = inspect(&InspectOptions::of(dir));
        let usable = metadata(&found, cluster_id)
            .and_then(|it| check_continues(&found.log, it, &backup, point).map(|()| it));
        let ImageAt { image, at, .. } = usable.map_err(|why| refused(dir, why))?;
        let unused = if *at < point.end_of_backup().1 {
            ": older than the backup, so it is not used"
        } else {
            ""
        };
        outln!("{dir} has the metadata up to {at}{unused}");
        point.add_brokers_log(image, *at, found.log.kraft_version);
        // The images of hundreds of brokers may not fit into memory.
        found.log.image = None;
        read.push((dir, found));
    }
    let named = stale_brokers::parse(parsed)?;
    read.iter().try_for_each(|(dir, found)| {
        stale_brokers::unnamed(found, point.newest().0, &named)
            .map_or(Ok(()), |why| Err(refused(dir, why)))
    })
}

/// The metadata at the end of a broker's log. An error continues a sentence that begins with the directory.
fn metadata<'a>(found: &'a Inspection, cluster_id: &str) -> Result<&'a ImageAt, String> {
    if found.root().is_some_and(|it| it.backup_of.is_some()) {
        return Err("is a backup. Give the newest backup with --from".to_owned());
    }
    let of_meta = found.meta().map(|it| it.cluster_id.as_str());
    if let Some(other) = of_meta.filter(|it| *it != cluster_id) {
        return Err(format!("is of cluster {other}, but the backup is of cluster {cluster_id}"));
    }
    if let Some(holder) = found.root().and_then(|it| lock_holder(&it.path.join(LOCK)).ok()?) {
        return Err(format!("is in use by {holder}. Stop all brokers first"));
    }
    if found.is_image_cut_short() {
        return Err(
            "has a damaged metadata log, as `quorate fsck` shows. Use the other brokers".to_owned()
        );
    }
    found.log.image.as_ref().filter(|it| it.at.offset > 0).ok_or_else(|| {
        "does not exist, or has no metadata log. Name the broker's metadata.log.dir, or else the first of its log.dirs. A copy \
         must keep the name __cluster_metadata-0. If the broker has a new disk, name it with --stale-brokers instead".to_owned()
    })
}

/// Fails unless the log is that of the backup's quorum.
fn check_continues(
    log: &LogState,
    last: &ImageAt,
    backup: &LogState,
    point: &RestorePoint,
) -> Result<(), String> {
    let (backed_up, end) = point.end_of_backup();
    if was_recovered_since(last.at, end) {
        return Err("has followed a quorum that was restored or recovered after this backup. `quorate recover` continues from \
                    that state. To go back to the backup, use --accept-loss instead. A partition that has moved since \
                    then may lose its records".to_owned());
    }
    let is_related = match compare_logs(backup, log) {
        Relation::Copies => true,
        Relation::Different(_) => false,
        // The end of an older log may never have been committed.
        Relation::Diverged(_) => last.at < end,
        Relation::Incomparable if share_a_topic(backed_up, &last.image) => true,
        Relation::Incomparable => {
            return Err("shares neither a record nor a topic with the backup's end. Leave it out"
                .to_owned());
        }
    };
    match is_related {
        true => Ok(()),
        false => {
            Err("does not continue the backup's log. It may have followed another quorum"
                .to_owned())
        }
    }
}

/// Topic ids are random.
fn share_a_topic(one: &Image, other: &Image) -> bool {
    one.topics.iter_by_name().any(|it| other.topics.by_id(it.id).is_some())
}

/// Refuses a restore that may elect a broker without the records, unless the user accepts that. `lacks_records`: the quorum is known
/// to have written more than the backup has.
pub fn check_places_are_known(
    parsed: &Parsed,
    it: &Consequences,
    lacks_records: bool,
) -> Result<(), Failure> {
    if parsed.has("accept-loss") || it.has_brokers_log || it.partitions == 0 {
        return Ok(());
    }
    let why = match &it.running_brokers[..] {
        [] if lacks_records => "the backup lacks the end of the log".to_owned(),
        [] => return Ok(()),
        running => format!("the brokers {running:?} were running at the end of the backup"),
    };
    let remedy = match parsed.has("broker-dir") {
        true => "Each --broker-dir is older than the backup. Add those of the other brokers",
        false => "Add --broker-dir with the log directory of the broker that stopped last",
    };
    let message = format!(
        "refused, nothing was written: {why}. If replicas have moved or fallen behind since, their partitions could lose records. \
         {remedy}. If no broker has newer metadata, add --accept-loss. Name brokers that have lost a disk with --stale-brokers"
    );
    Err(Failure { message, exit_code: 3 })
}

/// Warns of voters that have the id of a broker. Only Kafka's combined nodes work with that.
pub fn warn_of_shared_ids(image: &Image, voters: &[NodeId]) {
    let shared = Vec::from_iter(voters.iter().filter(|it| image.cluster.broker(**it).is_some()));
    if !shared.is_empty() {
        outln!(
            "WARNING: the voters {shared:?} have the ids of brokers in the backup. Such a broker exits at each start, unless Kafka runs \
             both in one process. For controllers of their own, restore with other ids.\n"
        );
    }
}
