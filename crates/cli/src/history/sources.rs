//! Offsets and epochs are alike in all clusters. So the logs that a command combines must belong to the same one.

use crate::failure::Failure;
use quorate_base::Offset;
use quorate_client::{Options, Quorum};
use quorate_storage::{COMMITTED, FileDisk, MetaProperties, parse_committed};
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
    let text = std::fs::read_to_string(directory.join(COMMITTED)).ok()?;
    Some(parse_committed(&text).ok()?.held())
}

/// Fails if these paths and the controllers at `addresses` say that they belong to different clusters.
pub fn check_same_cluster(
    paths: &[PathBuf],
    addresses: &[String],
    client: &Options,
    timeout: Duration,
) -> Result<(), Failure> {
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
