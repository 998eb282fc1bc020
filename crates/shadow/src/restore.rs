//! Creates a new quorum from a backup. What users configured comes from an earlier time, the target. What brokers
//! reported comes from the end of the backup. All numbers that brokers compare are raised above everything they can
//! have seen.
//!
//! From the target: topics, settings, ACLs, quotas, credentials and tokens. From the end of the backup:
//!
//! * feature levels, which never go down.
//! * the ISR of each partition. With an old ISR, a replica without acknowledged records could become the leader. For a deleted
//!   partition, that is its last ISR: brokers may still have its records.
//! * broker registrations. All are fenced, and the partitions are changed as fencing changes them.
//! * the topics that brokers create for themselves.
//!
//! If a broker has a longer copy of the log, these come from its end instead.
//!
//! These numbers are raised:
//!
//! * the offset and epoch of the snapshot are far after the end of the backup. Brokers and old controllers then load
//!   the snapshot, instead of truncating their logs below their high watermark.
//! * leader epochs, so that no broker considers a partition's new leader outdated.
//! * producer ids, so that none is allocated twice.

mod consequences;
mod deleted;
mod image;

pub use consequences::{Consequences, unclean_topics};

use crate::time_target::end_at;
use crate::{Backup, ClockFault, Replica, ShadowError};
use deleted::Deleted;
use quorate_base::{Attempt, Epoch, NodeId, Offset, OffsetAndEpoch, Prng};
use quorate_metadata::Image;
use quorate_protocol::records::UserScramCredentialRecord;
use quorate_storage::{BOOTSTRAP_SNAPSHOT_ID, LogReader};

/// The point in time to restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// The end of the backup.
    Newest,
    /// The state before this offset.
    Offset(Offset),
    /// The state at this time, in milliseconds since the Unix epoch. Records with a wrong time are recognized by those
    /// around them.
    TimeMs(i64),
}

/// How far numbers are raised above the last ones in the backup. The margins are larger than what can have been used
/// since then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CounterMargins {
    /// Offsets, and therefore broker epochs.
    pub offsets: Offset,
    /// Epochs of the quorum.
    pub epochs: Epoch,
    /// Leader and partition epochs.
    pub leader_epochs: i32,
    /// Producer ids.
    pub producer_ids: i64,
    /// No number is lower than those of earlier attempts, which may have restored more than this one.
    pub attempt: Attempt,
}

impl CounterMargins {
    /// The margins for this attempt.
    pub fn of(attempt: Attempt) -> CounterMargins {
        CounterMargins {
            attempt,
            offsets: quorate_base::RESTORE_OFFSET_MARGIN,
            epochs: quorate_base::RESTORE_EPOCH_MARGIN,
            leader_epochs: 1_000,
            producer_ids: 1_000_000_000,
        }
    }
}

/// What the operator knows, and the backup does not.
#[derive(Clone, Debug, Default)]
pub struct Corrections {
    /// Brokers that are gone, have a new disk, or fell behind after the end of the backup.
    pub stale_brokers: Vec<NodeId>,
    /// Credentials that replace those of the target. Their mechanisms must be valid.
    pub credentials: Vec<UserScramCredentialRecord>,
}

impl Corrections {
    /// A number that identifies the corrections: zero for none, and almost certainly different for different ones. It
    /// becomes public, so it does not depend on any password.
    fn number(&self) -> Offset {
        let brokers = self.stale_brokers.iter().map(|it| format!("broker {it}"));
        let users =
            self.credentials.iter().map(|it| format!("{} {}", it.mechanism, it.name.as_str()));
        let hashes = brokers.chain(users).map(|it| it.as_bytes().iter().fold(0, mix));
        (hashes.fold(0, u64::wrapping_add) % 1_000_000) as Offset
    }
}

fn mix(hash: u64, byte: &u8) -> u64 {
    Prng::new(hash ^ u64::from(*byte)).next_u64()
}

/// The restored metadata, and its consequences.
#[derive(Clone, Debug)]
pub struct RestoreResult {
    /// The new snapshot's id.
    pub id: OffsetAndEpoch,
    /// Whether the quorum had its voters in the log at the end of the newest log (kraft.version 1).
    pub was_dynamic: bool,
    /// The end of the restored state in the backup.
    pub target: OffsetAndEpoch,
    /// The backup's end.
    pub backup_end: OffsetAndEpoch,
    /// The end of the backup, or of a broker's longer log.
    pub newest_end: OffsetAndEpoch,
    /// The time of the last restored record.
    pub timestamp_ms: i64,
    /// The times around the target go backwards, so other targets are possible.
    pub clock_fault: Option<ClockFault>,
    /// The content of the snapshot.
    pub image: Image,
    /// The consequences for brokers and clients.
    pub consequences: Consequences,
}

impl RestoreResult {
    /// Four hexadecimal digits that almost certainly differ if two restores write different metadata. Unlike the snapshot's `id`,
    /// they depend on the passwords. So only the administrator may see them. `quorum` describes the cluster id and the voters.
    pub fn checksum(&self, quorum: &str) -> String {
        let hash =
            format!("{} {quorum}", self.id).as_bytes().iter().fold(self.image.content_hash(), mix);
        format!("{:04x}", hash & 0xffff)
    }
}

/// The states at the target and at the backup's end.
pub struct RestorePoint {
    target: Replica,
    backed_up: Replica,
    deleted: Deleted,
    /// The newest copy of a broker, unless it is older than the backup.
    of_broker: Option<(Image, OffsetAndEpoch)>,
    was_dynamic: bool,
    clock_fault: Option<ClockFault>,
}

/// Finds the target in a backup. If the end of the backup is missing, only an offset within the rest can be restored.
pub fn find(backup: &Backup, target: Target) -> Result<RestorePoint, ShadowError> {
    if !matches!(target, Target::Offset(offset) if offset <= backup.reader().log_end()) {
        backup.check_complete()?;
    }
    let end = backup.reader().log_end();
    if end == 0 {
        return Err(ShadowError::NotInCopy("the backup is empty".to_owned()));
    }
    let mut newest = start_before(backup, backup.reader(), end)?;
    newest.replay(backup.reader(), end, |_, _| ())?;
    let (target, clock_fault) = match target {
        Target::Newest => (newest.clone(), None),
        Target::Offset(offset) if offset > end || offset <= 0 => {
            return Err(ShadowError::NotInCopy(format!(
                "offset {offset} is not in the backup, which ends at {end}"
            )));
        }
        Target::Offset(offset) => {
            let log = backup.parts().iter().find(|it| offset <= it.log_end());
            (state_at(backup, log.unwrap_or(backup.reader()), offset)?, None)
        }
        Target::TimeMs(ms) => state_at_time(backup, ms)?,
    };
    let was_dynamic = newest.quorum().kraft_version.is_some_and(|it| it > 0);
    let deleted = Deleted::since(&target, backup, newest.image());
    Ok(RestorePoint {
        target,
        backed_up: newest,
        deleted,
        of_broker: None,
        was_dynamic,
        clock_fault,
    })
}

fn state_at_time(backup: &Backup, ms: i64) -> Result<(Replica, Option<ClockFault>), ShadowError> {
    for log in backup.parts() {
        let (offset, fault) = end_at(log, ms)?;
        if offset == log.log_end() && offset < backup.reader().log_end() {
            // The damaged records that follow may be earlier than the target too.
            continue;
        }
        let replica = state_at(backup, log, offset)?;
        // The oldest snapshot may be later than the target.
        if replica.end().offset == 0 || (offset == log.log_start() && replica.timestamp_ms() > ms) {
            break;
        }
        return Ok((replica, fault));
    }
    Err(not_in_backup(backup, "nothing in the backup is that old".to_owned()))
}

fn state_at(backup: &Backup, log: &LogReader, offset: Offset) -> Result<Replica, ShadowError> {
    let mut replica = start_before(backup, log, offset)?;
    replica.replay_until_offset(log, offset)?;
    Ok(replica)
}

/// The newest whole snapshot from which `log` leads to this offset, or else the empty state.
fn start_before(backup: &Backup, log: &LogReader, offset: Offset) -> Result<Replica, ShadowError> {
    let mut ids = backup.snapshots().list()?;
    ids.retain(|id| *id != BOOTSTRAP_SNAPSHOT_ID && id.offset >= log.log_start());
    let from = ids.first().map_or(log.log_end(), |id| id.offset);
    let mut error = not_in_backup(
        backup,
        format!("the backup goes back to offset {from} only; an older target cannot be restored"),
    );
    for id in ids.into_iter().rev().filter(|id| id.offset <= offset) {
        match backup.load(id) {
            Err(damage @ ShadowError::DamagedBackup { .. }) => error = damage,
            loaded => return loaded,
        }
    }
    if log.log_start() == 0 { Ok(Replica::empty()) } else { Err(error) }
}

/// `why` is the reason if the log has no gaps.
fn not_in_backup(backup: &Backup, why: String) -> ShadowError {
    let parts = backup.parts().iter().map(|it| format!("{} to {}", it.log_start(), it.log_end()));
    ShadowError::NotInCopy(match parts.len() {
        1 => why,
        _ => format!(
            "the target is not in the parts of the backup that can be read. Use --offset from {}",
            Vec::from_iter(parts).join(", or ")
        ),
    })
}

impl RestorePoint {
    /// The metadata at the end of the backup, and that end.
    pub fn end_of_backup(&self) -> (&Image, OffsetAndEpoch) {
        (self.backed_up.image(), self.backed_up.end())
    }

    /// The newest known metadata, and the end of its log.
    pub fn newest(&self) -> (&Image, OffsetAndEpoch) {
        self.of_broker.as_ref().map_or(self.end_of_backup(), |(image, end)| (image, *end))
    }

    /// Adds the metadata at the end of a broker's copy of the same log. Only the newest one counts. Its last records may be
    /// uncommitted, like those of a new leader.
    pub fn add_brokers_log(&mut self, image: &Image, end: OffsetAndEpoch, kraft_version: i16) {
        if end >= self.newest().1 {
            self.of_broker = Some((image.clone(), end));
            self.was_dynamic = kraft_version > 0;
        }
    }

    /// Builds the new state. `None` if the quorum has no epochs left.
    pub fn restore(
        &self,
        margins: CounterMargins,
        corrections: &Corrections,
    ) -> Option<RestoreResult> {
        let (then, (now, newest_end)) = (self.target.image(), self.newest());
        let (target, backup_end) = (self.target.end(), self.backed_up.end());
        let has = |image: &Image, topic| image.topics.by_id(topic).is_some();
        // A broker's log may have a deletion that the backup lacks.
        let last_with = |topic| {
            let backed_up = Some(self.backed_up.image()).filter(|it| has(it, topic));
            backed_up.or_else(|| self.deleted.last_with(topic))
        };
        let restored = image::build(then, now, &last_with, margins, corrections);
        let topics = then.topics.iter_by_name();
        let topics = topics.filter(|it| has(self.backed_up.image(), it.id) && !has(now, it.id));
        let topics_with_older_isr = topics.map(|it| it.name.to_string()).collect();
        Some(RestoreResult {
            id: snapshot_id(target, newest_end, margins, corrections)?,
            newest_end,
            target,
            backup_end,
            was_dynamic: self.was_dynamic,
            clock_fault: self.clock_fault,
            timestamp_ms: self.target.timestamp_ms(),
            consequences: Consequences {
                has_brokers_log: self.of_broker.is_some(),
                topics_with_older_isr,
                ..consequences::of(&restored, now, &last_with)
            },
            image: restored.image,
        })
    }
}

/// The id of the new snapshot. Controllers treat two snapshots with the same id as the same, so the id depends on
/// everything that determines the content: the attempt, the target, the corrections, and the end of the newest log, because
/// each machine may have a different backup or broker's log. With the same arguments, a newer backup has a higher offset, so its log is
/// never replaced by that of an older one.
fn snapshot_id(
    target: OffsetAndEpoch,
    backup_end: OffsetAndEpoch,
    margins: CounterMargins,
    corrections: &Corrections,
) -> Option<OffsetAndEpoch> {
    // A backup never reaches back beyond a restore, so offsets do not double with each one.
    let since_target = backup_end.offset - target.offset;
    // Soon after another attempt, the margin is ahead of the clock. The epoch must still rise with the time, and with the backup's.
    let growth = margins.attempt.leader_epoch().saturating_sub(backup_end.epoch).max(0) / 2;
    Some(OffsetAndEpoch {
        offset: backup_end.offset + margins.offsets + since_target + corrections.number(),
        epoch: margins.attempt.epoch(backup_end.epoch, margins.epochs + growth)?,
    })
}

#[cfg(test)]
mod tests;
