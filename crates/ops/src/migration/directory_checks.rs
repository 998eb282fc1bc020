//! Checks a node's directories, as far as they are on this machine.

use super::NodeFile;
use crate::ObservedQuorum;
use crate::findings::Findings;
use crate::findings::Severity::{Note, Refusal, Warning};
use quorate_base::{METADATA_DIR, NodeId, Uuid};
use quorate_config::ServerConfig;
use std::path::Path;

/// With less free space the migration is refused: the next snapshot may not fit.
const BYTES_NEEDED: u64 = 64 << 20;

/// A directory of a node on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    /// The first file that this user may not read or write, and why.
    pub denied: Option<String>,
    /// What `meta.properties` contains, or why it cannot be read; `None` if the directory is not formatted.
    pub identity: Result<Option<DirectoryIdentity>, String>,
    /// The bytes in its metadata log; `None` if it has none.
    pub log_bytes: Option<u64>,
    /// Free space on its disk, if that is known.
    pub free_bytes: Option<u64>,
    /// No process holds its lock.
    pub is_unused: bool,
}

/// The owner of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryIdentity {
    /// The cluster's id.
    pub cluster_id: String,
    /// The node's id.
    pub node_id: NodeId,
    /// The directory's own id.
    pub directory_id: Option<Uuid>,
}

/// Adds the findings about a node's directories.
pub(super) fn check(
    config: &ServerConfig,
    file: &NodeFile,
    observed: &ObservedQuorum,
    subject: &str,
    findings: &mut Findings,
) {
    let id = file.id;
    let is_voter = observed.voters.contains_key(&id);
    if !config.log_dirs.iter().any(|dir| file.directories.contains_key(dir)) {
        let dir = config.metadata_dir.display();
        let text = if is_voter {
            format!("{dir} is not on this machine: run this there too, to have it checked")
        } else {
            format!("{dir} does not exist yet: it is to be formatted on the node's machine")
        };
        findings.add(Note, subject, text);
        return;
    }
    for dir in &config.log_dirs {
        let shown = dir.display();
        let Some(found) = file.directories.get(dir) else {
            findings.add(Refusal, subject, format!("{shown} is missing, other log.dirs are here"));
            continue;
        };
        if let Some(denied) = &found.denied {
            findings.add(
                Refusal,
                subject,
                format!(
                    "{denied}: run this, and Quorate, as the user who owns the files, or give them \
                     to the user who will"
                ),
            );
            continue;
        }
        check_identity(config, dir, found, id, observed, subject, findings);
        check_space(dir, found, subject, findings);
    }
    let has_log =
        file.directories.get(&config.metadata_dir).is_some_and(|it| it.log_bytes.is_some());
    let is_unused = file.directories.get(&config.metadata_dir).is_some_and(|it| it.is_unused);
    if is_voter && has_log && is_unused && observed.info(id).is_some() {
        let dir = config.metadata_dir.display();
        let text = format!(
            "node {id} runs, but no process has locked {dir}. If that is a copy, it lacks all later changes: name the running \
             node's directory"
        );
        findings.add(Refusal, subject, text);
    }
    if is_voter && !has_log {
        findings.add(
            Refusal,
            subject,
            format!(
                "{} has no {METADATA_DIR}, but node {id} is a voter: log.dirs or metadata.log.dir names \
                 another directory than the running node's",
                config.metadata_dir.display()
            ),
        );
    }
}

fn check_identity(
    config: &ServerConfig,
    dir: &Path,
    found: &Directory,
    id: NodeId,
    observed: &ObservedQuorum,
    subject: &str,
    findings: &mut Findings,
) {
    let shown = dir.display();
    let meta = match &found.identity {
        Ok(Some(meta)) => meta,
        Ok(None) if observed.voters.contains_key(&id) => {
            let text = format!(
                "{shown} is not formatted, but node {id} is a voter: see \
                 \"A disk is lost\" in docs/guide/drills.md"
            );
            findings.add(Refusal, subject, text);
            return;
        }
        Ok(None) => return,
        Err(error) => {
            findings.add(Refusal, subject, error.clone());
            return;
        }
    };
    if meta.cluster_id != observed.cluster_id {
        let (found, expected) = (&meta.cluster_id, &observed.cluster_id);
        let text = format!("{shown} belongs to cluster {found}, the quorum is of {expected}");
        findings.add(Refusal, subject, text);
    }
    if meta.node_id != id {
        let text = format!("{shown} belongs to node {}, not to node {id}", meta.node_id);
        findings.add(Refusal, subject, text);
    }
    let known = observed.voters.get(&id).and_then(|voter| voter.key.directory_id);
    if *dir == config.metadata_dir
        && let Some(known) = known
        && meta.directory_id != Some(known)
    {
        let found = meta.directory_id.map_or("none".to_owned(), |it| it.to_string());
        let text = format!(
            "{shown} has directory.id {found}, the quorum knows node {id} by {known}: that is \
             another directory than the running node's"
        );
        findings.add(Refusal, subject, text);
    }
}

fn check_space(dir: &Path, found: &Directory, subject: &str, findings: &mut Findings) {
    let (Some(free), used) = (found.free_bytes, found.log_bytes.unwrap_or(0)) else { return };
    let (free_mib, used_mib) = (free >> 20, used >> 20);
    let shown = dir.display();
    if free < BYTES_NEEDED {
        let text = format!("{shown}: {free_mib} MiB are free; the next snapshot may not fit");
        findings.add(Refusal, subject, text);
    } else if free < used.saturating_mul(2) {
        let text = format!("{shown}: {free_mib} MiB are free beside {used_mib} MiB of metadata");
        findings.add(Warning, subject, text);
    }
}
