//! The committed metadata of a running quorum, kept up to date by fetching its log.

use crate::Attempts;
use crate::live_log::{LiveError, LiveLog, LiveOptions, Step};
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_metadata::{Image, LogEvent, LogReplay, SnapshotStream};
use quorate_protocol::batch::{Batch, batches};
use quorate_protocol::control::Voter;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Pause between two rounds over all addresses.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Follows a quorum's log and applies committed records.
#[derive(Debug)]
pub struct LiveImage {
    log: LiveLog,
    replay: LogReplay,
    /// Batches that are not known to be committed yet, or are at or above `stop_at`.
    pending: VecDeque<Batch>,
    stop_at: Option<Offset>,
    /// The applied changes, if the caller needs them.
    events: Option<Vec<LogEvent>>,
}

/// The result of a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Progress {
    /// The image was loaded from this snapshot.
    SnapshotLoaded(OffsetAndEpoch),
    /// The leader responded; the image may have changed.
    Followed,
    /// There is no leader, or it cannot be reached.
    NoLeader(Attempts),
}

impl LiveImage {
    /// Starts with an empty image.
    pub fn new(options: LiveOptions) -> LiveImage {
        LiveImage {
            log: LiveLog::new(options),
            replay: LogReplay::default(),
            pending: VecDeque::new(),
            stop_at: None,
            events: None,
        }
    }

    /// Keeps the applied changes, batch by batch, for [`LiveImage::take_events`].
    pub fn with_events(mut self) -> LiveImage {
        self.events = Some(Vec::new());
        self
    }

    /// The changes since the last call; empty unless they are kept.
    pub fn take_events(&mut self) -> Vec<LogEvent> {
        self.events.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Applies nothing at or above `offset`, to get the image at that offset.
    pub fn stopping_at(mut self, offset: Offset) -> LiveImage {
        self.stop_at = Some(offset);
        self
    }

    /// The committed metadata, without an open transaction's records.
    pub fn image(&self) -> &Image {
        self.replay.image()
    }

    /// The position in the log to which the image corresponds.
    pub fn applied(&self) -> OffsetAndEpoch {
        self.replay.applied()
    }

    /// Where the image started: at 0, or at the end of the loaded snapshot.
    pub fn base(&self) -> OffsetAndEpoch {
        self.replay.base()
    }

    /// Number of applied metadata records.
    pub fn records(&self) -> u64 {
        self.replay.records()
    }

    /// `kraft.version` and voter set, if the log or snapshot has them.
    pub fn voters(&self) -> (Option<i16>, Option<&[Voter]>) {
        self.replay.voters()
    }

    /// The followed log.
    pub fn log(&mut self) -> &mut LiveLog {
        &mut self.log
    }

    /// Fetches once, and applies the result.
    pub fn step(&mut self) -> Result<Progress, LiveError> {
        let step = self.log.poll()?;
        self.follow(step)
    }

    pub(crate) fn follow(&mut self, step: Step) -> Result<Progress, LiveError> {
        match step {
            Step::Snapshot(id) => return self.load(id),
            // The batches were verified, so none is skipped.
            Step::Records(records) => self.pending.extend(batches(records).filter_map(Result::ok)),
            // What is left may diverge too, so the high watermark does not apply to it yet.
            Step::Diverged(to) => {
                self.truncate(to);
                return Ok(Progress::Followed);
            }
            Step::Idle => {}
            Step::NoLeader(attempts) => return Ok(Progress::NoLeader(attempts)),
        }
        self.apply_committed()?;
        Ok(Progress::Followed)
    }

    /// Repeats steps until everything is applied that was committed at the first response, or until the offset at which
    /// to stop.
    pub fn catch_up(&mut self, timeout: Duration) -> Result<(), LiveError> {
        self.catch_up_and(timeout, &mut |_| ())
    }

    /// Like [`LiveImage::catch_up`], but passes on each event instead of keeping it.
    pub fn report(
        &mut self,
        timeout: Duration,
        report: &mut dyn FnMut(LogEvent),
    ) -> Result<(), LiveError> {
        self.events.get_or_insert_default();
        let report =
            &mut |live: &mut LiveImage| live.take_events().into_iter().for_each(&mut *report);
        self.catch_up_and(timeout, report)
    }

    fn catch_up_and(
        &mut self,
        timeout: Duration,
        after_step: &mut dyn FnMut(&mut LiveImage),
    ) -> Result<(), LiveError> {
        let deadline = Instant::now() + timeout;
        let mut target = self.stop_at;
        loop {
            let attempts = match self.step()? {
                Progress::NoLeader(attempts) => Some(attempts),
                Progress::SnapshotLoaded(_) | Progress::Followed => None,
            };
            after_step(self);
            let at = self.applied().offset;
            // Without a leader, the high watermark is that of an earlier call.
            target = target.or_else(|| self.log.high_watermark().filter(|_| attempts.is_none()));
            if target.is_some_and(|target| at >= target) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(attempts.map_or_else(
                    || {
                        let target = target.unwrap_or_default();
                        let why = format!("only offset {at} of {target} was reached in time");
                        LiveError::OutOfReach(why)
                    },
                    LiveError::NoLeader,
                ));
            }
            if attempts.is_some() {
                std::thread::sleep(RETRY_PAUSE);
            }
        }
    }

    fn load(&mut self, id: OffsetAndEpoch) -> Result<Progress, LiveError> {
        if let Some(stop) = self.stop_at.filter(|stop| *stop < id.offset) {
            return Err(LiveError::OutOfReach(format!(
                "the quorum has no log below its snapshot at offset {}, so there is no image at \
                 offset {stop} any more",
                id.offset
            )));
        }
        let mut stream = SnapshotStream::new(id);
        let is_whole = self
            .log
            .fetch_snapshot(id, &mut |piece| stream.push(piece).map_err(LiveError::from))?;
        if !is_whole {
            return Ok(Progress::Followed);
        }
        let snapshot = stream.finish()?;
        if let Some(events) = &mut self.events {
            let time_ms = snapshot.last_contained_log_timestamp_ms;
            events.push(LogEvent::snapshot(id, time_ms, snapshot.image.clone()));
        }
        self.replay = LogReplay::from_snapshot(id, snapshot);
        self.pending.clear();
        self.log.installed(id);
        Ok(Progress::SnapshotLoaded(id))
    }

    fn truncate(&mut self, to: OffsetAndEpoch) {
        self.pending.retain(|batch| batch.header.end_offset() <= to.offset);
        if to.offset < self.applied().offset {
            // Committed records are no longer valid, because the quorum was restored or recovered. So the image
            // starts again.
            self.replay = LogReplay::default();
            self.pending.clear();
            self.log.installed(OffsetAndEpoch::default());
        }
    }

    fn apply_committed(&mut self) -> Result<(), LiveError> {
        let committed = self.log.high_watermark().unwrap_or(0);
        let limit = self.stop_at.map_or(committed, |stop| stop.min(committed));
        while let Some(batch) = self.pending.front() {
            let end = batch.header.end_offset();
            if batch.base_offset() >= limit || end > committed {
                break;
            }
            self.replay.apply(batch, limit, self.events.as_mut())?;
            if end > limit {
                break;
            }
            self.pending.pop_front();
        }
        Ok(())
    }
}
