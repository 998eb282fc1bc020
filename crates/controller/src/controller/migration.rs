//! The two steps of a migration from ZooKeeper that change the log: the copy, and the end.

use super::{Controller, Step};
use crate::LogLevel;
use crate::event::Action;
use crate::zk_migration::{WithoutFlag, begin_copy, continue_copy, without_flag};
use quorate_base::{Epoch, NodeId, Time};
use quorate_config::ZK_MIGRATION_FLAG as FLAG;
use quorate_metadata::{ZkMigration, ZooKeeperCopy};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::AbortTransactionRecord;
use std::time::Duration;

/// How often a leader without the flag looks at an unfinished migration.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The leader repeats its log line after this many checks.
const CHECKS_PER_LINE: usize = 60;

/// What the active controller remembers about a migration.
#[derive(Default)]
pub(super) struct MigrationDuties {
    /// When to check again; `None` unless this node lacks the flag during a migration.
    pub(super) next_check: Option<Time>,
    checks: usize,
    /// The records of the copy that are not appended yet. Nothing else is decided in that time: an abort would undo it.
    pub(super) copying: Option<std::vec::IntoIter<MetadataRecord>>,
    /// How many copies this process has refused.
    pub(super) refused_copies: u64,
}

impl Controller {
    pub(super) fn on_zookeeper_copy(
        &mut self,
        step: &mut Step<'_>,
        epoch: Epoch,
        copy: ZooKeeperCopy,
    ) {
        let state = self.timeline.latest().latest().zk_migration;
        if self.active != Some(epoch) || state != Some(ZkMigration::BeforeCopy) || self.is_copying()
        {
            return;
        }
        let mut draft = self.draft(step);
        match begin_copy(&mut draft, &copy.brokers) {
            Ok(()) => {
                self.append(step, draft);
                self.migration.copying = Some(copy.records.into_iter());
            }
            Err(why) => self.refuse_copy(step, &why),
        }
    }

    /// See [`crate::ReadView::heard_zookeeper_brokers`].
    pub(super) fn heard_zookeeper_brokers(&self) -> Vec<NodeId> {
        let image = self.committed();
        if !self.is_active() || !image.is_migrating() {
            return Vec::new();
        }
        let all = image.cluster.brokers().filter(|it| it.is_migrating_zk_broker).map(|it| it.id);
        all.filter(|id| self.heartbeats.metadata_offset(*id).is_some()).collect()
    }

    pub(super) fn is_copying(&self) -> bool {
        self.migration.copying.is_some()
    }

    /// Each step of the copy waits until the previous step is committed.
    pub(super) fn is_copy_due(&self) -> bool {
        self.timeline.committed_offset() >= self.timeline.end_offset()
    }

    /// Appends the next records of the copy, if they are due.
    pub(super) fn copy_step(&mut self, step: &mut Step<'_>) {
        let is_due = self.is_copy_due();
        let Some(mut rest) = self.migration.copying.take_if(|_| is_due) else { return };
        let mut draft = self.draft(step);
        match continue_copy(&mut draft, &mut rest) {
            Ok(()) => self.migration.copying = (rest.len() > 0).then_some(rest),
            Err(why) => {
                draft = self.draft(step);
                draft.push(AbortTransactionRecord::default());
                self.refuse_copy(step, &why);
            }
        }
        self.append(step, draft);
        if !self.is_copying() {
            // Heartbeats were refused until now, so all sessions begin again.
            self.heartbeats.activate(step.now.time, &self.timeline.latest().latest().cluster);
        }
    }

    fn refuse_copy(&mut self, step: &mut Step<'_>, why: &str) {
        self.migration.refused_copies += 1;
        step.log(LogLevel::Warn, format!("has not copied the metadata from ZooKeeper: {why}"));
    }

    /// Called when this node has become active.
    pub(super) fn begin_migration_checks(&mut self, step: &mut Step<'_>) {
        let is_needed = self.timeline.latest().latest().is_migrating()
            && !self.config.settings.migrates_from_zookeeper;
        self.migration.next_check = is_needed.then_some(step.now.time);
        self.migration.checks = 0;
    }

    /// A leader without the flag ends the migration if that is safe. Until then, a voter with the flag should lead.
    pub(super) fn check_migration(&mut self, step: &mut Step<'_>) {
        if self.migration.next_check.is_none_or(|at| at > step.now.time) {
            return;
        }
        let turn = self.migration.checks;
        self.migration.checks += 1;
        self.migration.next_check = Some(step.now.time + CHECK_INTERVAL);
        let image = self.timeline.latest().latest();
        let (level, line) = match without_flag(image, self.config.node_id, &step.raft.voters) {
            WithoutFlag::Finish => {
                self.migration.next_check = None;
                let mut draft = self.draft(step);
                draft.push(ZkMigration::Finished.to_record());
                self.append(step, draft);
                let line = "ends the migration from ZooKeeper: no broker and no controller uses it any more";
                return step.log(LogLevel::Info, line.to_owned());
            }
            WithoutFlag::HandOver(voters) => {
                // This node stays the leader if that voter does not fetch. Then it tries the next voter.
                let to = voters[turn % voters.len()];
                step.actions.push(Action::HandOver { to });
                let line = format!(
                    "the migration from ZooKeeper has not ended, and this controller runs without {FLAG}. It hands the \
                     leadership to controller {to}, which has that setting"
                );
                (LogLevel::Warn, line)
            }
            WithoutFlag::Stuck(line) => (LogLevel::Error, line),
        };
        if turn.is_multiple_of(CHECKS_PER_LINE) {
            step.log(level, line);
        }
    }
}
