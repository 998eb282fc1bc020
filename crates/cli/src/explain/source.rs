//! Reads a whole log to collect the events for `explain`.

use crate::failure::Failure;
use crate::history::audit::Audits;
use crate::history::furthest;
use crate::history::sources::lost_end;
use quorate_base::OffsetAndEpoch;
use quorate_client::{LiveImage, LiveOptions};
use quorate_controller::explain::{LogPosition, PartitionHistory, Scope};
use quorate_inspect::history::read_directory;
use quorate_metadata::{ApplyError, LogEvent, LogEventKind};
use quorate_ops::history::asker_text;
use std::path::PathBuf;
use std::time::Duration;

/// Where to read.
pub struct Source {
    /// A running quorum. If `None`, the directories are read.
    pub live: Option<LiveOptions>,
    /// Log directories.
    pub directories: Vec<PathBuf>,
    /// The paths of audit logs.
    pub audits: Vec<PathBuf>,
    /// Timeout for requests to the quorum.
    pub timeout: Duration,
}

/// What was read.
pub struct LoadedHistory {
    /// The events.
    pub chronicle: PartitionHistory,
    /// One past the last record.
    pub end: OffsetAndEpoch,
    /// Why the log could not be read to its end.
    pub damage: Option<String>,
}

impl Source {
    /// The controllers with their settings. `None` without a running quorum, or if this user may not see it.
    pub fn observe(&self) -> Option<quorate_ops::ObservedQuorum> {
        let live = self.live.as_ref()?;
        let quorum =
            quorate_client::Quorum::new(live.bootstrap.clone(), live.client.clone(), self.timeout);
        crate::quorum::observe::observe(&quorum).ok()
    }

    /// Reads everything there is.
    pub fn read(&self, scope: Scope) -> Result<LoadedHistory, Failure> {
        let end = OffsetAndEpoch::default();
        let mut told = LoadedHistory { chronicle: PartitionHistory::new(scope), end, damage: None };
        let mut unfit = None;
        let mut take = |event: LogEvent| {
            if unfit.is_none() {
                unfit = told.take(event).err();
            }
        };
        let damage = match &self.live {
            Some(options) => {
                LiveImage::new(options.clone()).report(self.timeout, &mut take)?;
                None
            }
            None => read_directory(furthest(&self.directories)?, &mut take)?
                .or_else(|| lost_end(&self.directories)),
        };
        if let Some(error) = unfit {
            return Err(Failure::failed(format!("the log contradicts itself: {error}")));
        }
        told.damage = damage;
        told.chronicle.pause();
        let mut audits = Audits::new(self.audits.clone());
        audits.read_on().map_err(|error| Failure::failed(format!("the audit: {error}")))?;
        told.chronicle.attach_requesters(|at| {
            let line = audits.audit.of((at.offset, at.offset, at.epoch), at.time_ms)?;
            Some(asker_text(&line.value()))
        });
        Ok(told)
    }
}

impl LoadedHistory {
    fn take(&mut self, event: LogEvent) -> Result<(), ApplyError> {
        let place = |offset| LogPosition { offset, epoch: event.epoch, time_ms: event.time_ms };
        match &event.kind {
            LogEventKind::Snapshot(image) => {
                self.chronicle.begin((**image).clone(), place(event.first));
                self.end = OffsetAndEpoch { offset: event.first, epoch: event.epoch };
                return Ok(());
            }
            LogEventKind::Metadata { records, .. } => {
                for (offset, record) in records.iter() {
                    self.chronicle.record(place(offset), &record)?;
                }
                self.chronicle.end_batch();
            }
            _ => {}
        }
        self.end = OffsetAndEpoch { offset: event.last + 1, epoch: event.epoch };
        Ok(())
    }
}
