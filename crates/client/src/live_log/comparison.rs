//! Checks whether the leader's log continues the caller's log.
//!
//! An offset and an epoch do not identify a record: a controller that was formatted alone by mistake, or a quorum that
//! has lost records, has other records at the same offsets and epochs. So the leader has to show the last batch that the
//! caller has. Replicas copy batches byte for byte.

use super::{LiveError, LiveLog, Step};
use quorate_base::{OffsetAndEpoch, RECOVERY_EPOCH_GAP};
use quorate_protocol::batch::BatchHeader;

/// What the leader has at the position of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// The same batch.
    Same,
    /// Another batch, or none.
    Different,
    /// The leader has deleted this part of its log, and only has a later snapshot.
    Deleted,
    /// The leader did not respond with the batch. Poll again.
    Unknown,
}

impl LiveLog {
    /// Whether [`LiveLog::compare`] has found the caller's last batch in the log of the connected leader.
    pub fn is_compared(&self) -> bool {
        self.is_compared
    }

    /// Asks for the records before a snapshot that the leader has offered. With [`Comparison::Same`], the next polls return them.
    ///
    /// Kafka's leader offers a snapshot to a fetcher whose last epoch is before that of its oldest snapshot, even if it still has the
    /// records. So this log names the snapshot's epoch instead, and checks by itself that the leader has the caller's last batch.
    /// It does not do that across a recovery.
    pub fn decline_snapshot(
        &mut self,
        offered: OffsetAndEpoch,
        last: &BatchHeader,
    ) -> Result<Comparison, LiveError> {
        if offered.epoch <= self.end.epoch.max(self.claimed_epoch)
            || offered.epoch.saturating_sub(self.end.epoch) >= RECOVERY_EPOCH_GAP
        {
            return Ok(Comparison::Deleted);
        }
        self.claimed_epoch = offered.epoch;
        let compared = self.compare(Some(last));
        if !matches!(compared, Ok(Comparison::Same)) {
            self.claimed_epoch = 0;
        }
        compared
    }

    /// Compares the caller's last batch with the batch in the leader's log. `None` if the caller has no batch. Needs a
    /// leader that responded to [`LiveLog::poll`]. Each new connection needs a new comparison, because another controller may respond, or the same
    /// one with another disk.
    pub fn compare(&mut self, last: Option<&BatchHeader>) -> Result<Comparison, LiveError> {
        let Some(last) = last else {
            self.is_compared = true;
            return Ok(Comparison::Same);
        };
        let epoch = last.partition_leader_epoch;
        let position = OffsetAndEpoch { offset: last.base_offset, epoch };
        let step = match self.probe(position, vec![(epoch, 0)]) {
            Some(step) if self.connection.is_some() => step,
            _ => return Ok(Comparison::Unknown),
        };
        let compared = match step {
            Ok(Step::Records(records)) => match BatchHeader::parse(&records) {
                Ok(header) if header == *last => Comparison::Same,
                _ => Comparison::Different,
            },
            Err(LiveError::OtherLog { .. }) | Ok(Step::Diverged(_)) => Comparison::Different,
            Ok(Step::Snapshot(_)) => Comparison::Deleted,
            Ok(Step::Idle | Step::NoLeader(_)) => Comparison::Unknown,
            Err(error) => return Err(error),
        };
        self.is_compared = matches!(compared, Comparison::Same | Comparison::Deleted);
        Ok(compared)
    }
}
