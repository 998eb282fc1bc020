//! A directory with a metadata log that has lost its `meta.properties`: the values that the file must contain.

use crate::failure::Failure;
use quorate_config::StorageConfig;
use quorate_inspect::{InspectOptions, inspect};
use quorate_storage::{FileDisk, META_PROPERTIES, StorageError, check_log_has_properties};

/// Refuses such a directory, with the lines that repair it. `cluster_id` is the one that the operator gave.
pub fn refuse(config: &StorageConfig, cluster_id: &str) -> Result<(), Failure> {
    let (dir, id) = (&config.metadata_dir, config.node_id);
    let refusal = match check_log_has_properties(&FileDisk, dir) {
        Ok(()) => return Ok(()),
        Err(error @ StorageError::LogWithoutProperties { .. }) => Failure::from(error),
        Err(other) => return Err(other.into()),
    };
    let found = inspect(&InspectOptions::of(dir));
    if found.root().is_some_and(|it| it.backup_of.is_some()) {
        let message = format!(
            "{} is a backup. Use `quorate restore`, with another directory in log.dirs",
            dir.display()
        );
        return Err(Failure { message, ..refusal });
    }
    let voters = found.log.voters.map(|it| it.voters).unwrap_or_default();
    let own = voters.iter().find(|it| it.key.id == id).and_then(|it| it.key.directory_id);
    let directory = own.map(|it| format!("\ndirectory.id={it}")).unwrap_or_default();
    let mut message = format!(
        "{}\n\nIf node {id} wrote this log on this disk, and the other nodes' files say cluster.id={cluster_id} too, write this into {}:\n\
         version=1\ncluster.id={cluster_id}\nnode.id={id}{directory}",
        refusal.message,
        dir.join(META_PROPERTIES).display()
    );
    if own.is_none() && !voters.is_empty() {
        let voters: Vec<String> = voters.iter().map(|it| it.key.to_string()).collect();
        message += &format!(
            "\nBut first find out whose log this is: its voters are {}, and node {id} is none of them",
            voters.join(", ")
        );
    }
    Err(Failure { message, ..refusal })
}
