//! Offsets and epochs are alike in all clusters. So the logs that a command combines must belong to the same one.

use crate::failure::Failure;
use crate::quorum::several::check_addresses;
use quorate_base::{CommittedMark, Offset};
use quorate_client::{Options, Quorum};
use quorate_inspect::history::log_end;
use quorate_inspect::{InspectOptions, Relation, compare_logs, inspect};
use quorate_storage::{COMMITTED, FileDisk, METADATA_DIR, MetaProperties, parse_committed};
use std::cell::LazyCell;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The cluster of a log directory, or of a file or folder in one. `None` if it does not say.
fn cluster_of(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok()?;
    let mut near = path.ancestors().take(2);
    near.find_map(|it| Some(MetaProperties::load(&FileDisk, it).ok()??.cluster_id))
}

/// The offset below which a directory of Quorate knows that its records were committed.
pub fn committed_in(directory: &Path) -> Option<Offset> {
    Some(mark_in(directory)?.held())
}

fn mark_in(directory: &Path) -> Option<CommittedMark> {
    let root = if directory.ends_with(METADATA_DIR) { directory.parent()? } else { directory };
    parse_committed(&std::fs::read_to_string(root.join(COMMITTED)).ok()?).ok()
}

/// Says which committed records cannot be read in any of these directories, if there are some.
pub fn lost_end(directories: &[PathBuf]) -> Option<String> {
    // The marks first, because the nodes may be running.
    let (committed, dir) =
        directories.iter().filter_map(|it| Some((mark_in(it)?.end, it))).max()?;
    let end = directories.iter().filter_map(|it| log_end(it)).max().unwrap_or_default();
    (end < committed).then(|| {
        format!(
            "no log can be read beyond {end}, but {dir} had committed records up to {committed}. `quorate fsck {dir}` says more",
            dir = dir.display()
        )
    })
}

/// Fails if these paths and the controllers at `addresses` say that they belong to different clusters.
pub fn check_same_cluster(
    paths: &[PathBuf],
    addresses: &[String],
    client: &Options,
    timeout: Duration,
) -> Result<(), Failure> {
    check_addresses(addresses, client)?;
    let known = paths.iter().filter_map(|it| Some((it.display().to_string(), cluster_of(it)?)));
    let mut known: Vec<(String, String)> = known.collect();
    if !known.is_empty() && !addresses.is_empty() {
        // If none responds, the command says so when it reads their log.
        let running = Quorum::new(addresses.to_vec(), client.clone(), timeout).cluster_id();
        known.extend(running.ok().map(|id| (addresses.join(","), id)));
    }
    let Some((first, cluster)) = known.first() else { return Ok(()) };
    match known.iter().find(|(_, id)| id != cluster) {
        None => Ok(()),
        Some((other, id)) => Err(Failure::failed(format!(
            "{first} belongs to cluster {cluster}, but {other} to cluster {id}. Name only sources of one cluster"
        ))),
    }
}

/// The directory with the newest log among these. Fails if they belong to two quorums, and warns if it lacks records of another.
pub fn furthest(directories: &[PathBuf]) -> Result<&PathBuf, Failure> {
    let best = directories.iter().filter_map(|it| Some((log_end(it)?, it))).max_by_key(|it| it.0);
    let best = best.map(|(_, it)| it).or(directories.first());
    let best = best.ok_or_else(|| Failure::usage("no directory was given"))?;
    let read = LazyCell::new(|| inspect(&InspectOptions::of(best)).log);
    for other in directories.iter().filter(|it| *it != best) {
        let found = inspect(&InspectOptions::of(other));
        let (best, other) = (best.display(), other.display());
        let common = match compare_logs(&read, &found.log) {
            Relation::Different(at) => {
                return Err(Failure::failed(format!(
                    "{best} and {other} are not copies of one log: each has another record at {at}. One may have been formatted \
                     alone by mistake. Look at both with `quorate fsck`, and name only directories of one quorum"
                )));
            }
            Relation::Copies => continue,
            Relation::Diverged(at) => at,
            Relation::Incomparable => read.end.offset,
        };
        if found.committed_end() > common {
            eprintln!(
                "WARNING: only the log in {best} is read, but {other} has committed records that it lacks. Name that one alone to see them"
            );
        }
    }
    Ok(best)
}
