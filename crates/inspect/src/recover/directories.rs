//! Reads the directories that a recovery is given.

use super::backup::COPY_INFIX;
use super::new_log::{interrupted_exchange, real_log_dir};
use super::other_logs::are_strangers;
use super::plan::{Candidate, Plan, PlanError, Request, old_voters};
use crate::behind_damage;
use crate::finding::Kind;
use crate::inspection::{InspectOptions, Inspection, inspect};
use quorate_base::ReplicaKey;
use quorate_storage::{LOCK, lock_holder};
use std::path::{Path, PathBuf};

/// Inspects the directories of the request. None is left out silently: it may have the best log.
pub(super) fn read_all(request: &Request) -> Result<Vec<Candidate>, PlanError> {
    let mut candidates: Vec<Candidate> = Vec::new();
    let mut useless = Vec::new();
    let mut directories: Vec<&PathBuf> = request.directories.iter().collect();
    let is_named = |target: &&PathBuf| request.directories.iter().any(|it| same_path(it, target));
    directories.extend(request.target.iter().filter(|it| !is_named(it)));
    for directory in directories {
        if let Some(why) = interrupted_exchange(directory) {
            return Err(PlanError::Wrong(why));
        }
        let found = read(directory);
        let Some(meta) = found.meta().filter(|_| !hides_log(&found)) else {
            useless.push(why_useless(directory, &found));
            continue;
        };
        if let Some(first) = candidates.first().and_then(|it| it.inspection.meta())
            && first.cluster_id != meta.cluster_id
        {
            return Err(PlanError::Wrong(format!(
                "{} belongs to cluster {}, {} to {}: recover one cluster at a time",
                candidates[0].directory.display(),
                first.cluster_id,
                directory.display(),
                meta.cluster_id
            )));
        }
        if let Some(owner) = found.other_owner() {
            return Err(PlanError::Wrong(format!(
                "{} is the directory of node {owner}, but its meta.properties names node {}. Write node.id={owner} there again. If \
                 disks were swapped, give each one back to its node and start them: nothing has to be recovered",
                directory.display(),
                meta.node_id
            )));
        }
        if let Some((path, cluster)) = found.foreign_snapshot() {
            return Err(PlanError::Wrong(format!(
                "{} is a snapshot of cluster {cluster:?}, not of {}. Move it away, or leave out this directory",
                path.display(),
                meta.cluster_id
            )));
        }
        if let Some(saved) = found.undecided_file() {
            return Err(PlanError::Wrong(format!(
                "{} may have records that no log has. Decide about it first: `quorate fsck {}` says how",
                saved.display(),
                directory.display()
            )));
        }
        if let Some(path) = unread_segment(&found) {
            return Err(PlanError::Wrong(format!(
                "{} may continue that log, but cannot be read as a segment. Repair its name, link or permissions. To give up its \
                 records, leave out this directory, or move the file away and add --ignore-majority",
                path.display()
            )));
        }
        let key = ReplicaKey { id: meta.node_id, directory_id: meta.directory_id };
        let directory = found.root().map_or_else(|| directory.clone(), |root| root.path.clone());
        candidates.push(Candidate {
            holder: lock_holder(&directory.join(LOCK)).unwrap_or_default(),
            is_requested_target: request.target.iter().any(|it| same_path(&directory, it)),
            directory,
            own_end: found.log_end(),
            own_bytes: log_bytes(&found),
            inspection: found,
            key,
            is_voter: false,
            is_former_voter: false,
            had: None,
        });
    }
    continue_damaged_logs(&mut candidates);
    for i in 0..candidates.len() {
        candidates[i].had =
            candidates.iter().filter_map(|it| it.knows_more_of(&candidates[i])).max();
    }
    let has_log = candidates.iter().any(|it| it.inspection.log_end().offset > 0);
    match (has_log, useless.join("\n")) {
        (false, useless) => Err(PlanError::NothingThere(useless)),
        (true, useless) if useless.is_empty() => Ok(candidates),
        (true, useless) => Err(PlanError::Wrong(format!(
            "these directories cannot be used, and may have records that the others lack. Repair each one, or leave it out:\n{useless}"
        ))),
    }
}

/// Refuses directories that would count twice, and copies that would be changed together with their originals.
pub(super) fn check_distinct(plan: &Plan) -> Result<(), PlanError> {
    let is_kept_copy = |it: &Candidate| it.directory.to_string_lossy().contains(COPY_INFIX);
    let stays = |it: &Candidate| plan.others().any(|other| other.directory == it.directory);
    for (at, one) in plan.candidates.iter().enumerate() {
        for two in plan.candidates[at + 1..].iter().filter(|it| it.directory != one.directory) {
            let why = if real_log_dir(&one.directory) == real_log_dir(&two.directory) {
                "have links to the same log. Copy each node's own log, not the link (cp -aL)"
            } else if one.key == two.key && is_kept_copy(one) != is_kept_copy(two) {
                "belong to the same node, and one is the copy that an earlier recovery has kept. Leave that one out"
            } else if one.key.id == two.key.id && stays(one) && stays(two) {
                "belong to the same voter, and both would be changed. Give only the newer one"
            } else {
                continue;
            };
            let (one, two) = (one.directory.display(), two.directory.display());
            return Err(PlanError::Wrong(format!("{one} and {two} {why}")));
        }
    }
    Ok(())
}

/// Refuses the directory of a broker as the target. The broker would not start with its own id among the voters.
pub(super) fn check_is_controller(target: &Candidate, kept: &Inspection) -> Result<(), PlanError> {
    let id = target.key.id;
    let is_broker =
        kept.log.image.iter().map(|it| &it.image.cluster).any(|cluster| {
            cluster.broker(id).is_some() && cluster.controllers().all(|it| it.id != id)
        });
    if !is_broker || old_voters(kept).iter().any(|it| it.id == id) {
        return Ok(());
    }
    Err(PlanError::Wrong(format!(
        "--target {} belongs to node {id}, which is a broker. Format a directory for a controller with another id, and name that \
         one with --target. The broker's log can still be the source",
        target.directory.display()
    )))
}

/// Inspects a directory by itself.
pub(super) fn read(directory: &Path) -> Inspection {
    inspect(&InspectOptions::of(directory)).with_trial_start()
}

pub(super) fn log_bytes(found: &Inspection) -> u64 {
    found.log.segments.iter().map(|it| it.bytes).sum()
}

/// Keeps as much of each damaged log as all files together allow.
fn continue_damaged_logs(candidates: &mut [Candidate]) {
    let route = |own: &Candidate| {
        let others =
            candidates.iter().filter(|it| it.directory != own.directory).map(|it| &it.inspection);
        let others = others.filter(|it| {
            !are_strangers(it, &own.inspection) && !are_strangers(&own.inspection, it)
        });
        behind_damage::route(&own.inspection.log, &Vec::from_iter(others.map(|it| &it.log)))
    };
    let routes = candidates
        .iter()
        .map(|it| behind_damage::is_interrupted(&it.inspection).then(|| route(it))?);
    for (route, it) in Vec::from_iter(routes).into_iter().zip(candidates) {
        if let Some(route) = route {
            behind_damage::continue_log(&mut it.inspection, route, None);
        }
    }
}

/// A file that is named like a segment after the end of the log, and was not read. Without a committed mark, nothing else shows
/// that records are missing.
fn unread_segment(found: &Inspection) -> Option<PathBuf> {
    let dir = found.root()?.path.join(quorate_storage::METADATA_DIR);
    crate::files::list(&dir).ok()?.into_iter().find_map(|entry| {
        let (base, suffix) = entry.name.split_once(".log")?;
        let base =
            base.parse().ok().filter(|it: &quorate_base::Offset| *it >= found.log_end().offset)?;
        let path = dir.join(&entry.name);
        let is_unread = match found.log.segments.iter().any(|it| it.base_offset == base) {
            true => {
                suffix.is_empty()
                    && std::fs::File::open(&path)
                        .is_err_and(|it| it.kind() == std::io::ErrorKind::PermissionDenied)
            }
            false => suffix != ".deleted",
        };
        is_unread.then_some(path)
    })
}

/// Whether no record was found because files could not be read.
fn hides_log(found: &Inspection) -> bool {
    found.log_end().offset == 0
        && found.findings.iter().any(|it| matches!(it.kind, Kind::Unreadable { .. }))
}

fn why_useless(directory: &Path, found: &Inspection) -> String {
    let problems = found.findings.iter().filter(|it| it.severity().is_problem());
    let problems: Vec<String> = problems.map(|it| it.kind.text().what).collect();
    let (directory, problems, log) = (directory.display(), problems.join("; "), found.log_text());
    if found.root().is_some_and(|it| it.backup_of.is_some()) {
        format!(
            "  {directory}: this is a backup, and its log {log}. If that is later than the end of all other logs, use `quorate \
             restore` instead"
        )
    } else if found.log_end().offset > 0 {
        format!(
            "  {directory}: {problems}. Its log {log}. `quorate fsck {directory}` says how to repair it"
        )
    } else {
        format!("  {directory}: {problems}")
    }
}

fn same_path(a: &Path, b: &Path) -> bool {
    a == b
        || std::fs::canonicalize(a).ok().is_some_and(|a| std::fs::canonicalize(b).ok() == Some(a))
}
