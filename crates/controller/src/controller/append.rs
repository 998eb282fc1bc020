//! Turns a decision into appends to the log.

use super::{Controller, Step};
use crate::draft::BYTES_PER_APPEND_MAX;
use crate::event::Action;
use crate::size::fitting;
use crate::timeline::Timeline;
use crate::{Client, Draft, LogLevel, Unwritable, operator_log};
use quorate_base::Offset;
use quorate_metadata::Replayer;
use quorate_protocol::MetadataRecord;

impl Controller {
    /// Appends a decision that no user has requested.
    pub(super) fn append(&mut self, step: &mut Step<'_>, draft: Draft) {
        self.append_for(step, draft, None);
    }

    /// Appends a decision in as many batches as needed, each with the state at its end.
    pub(super) fn append_for(
        &mut self,
        step: &mut Step<'_>,
        mut draft: Draft,
        client: Option<&Client>,
    ) {
        for work in std::mem::take(&mut draft.pace.work) {
            self.add_work(step, &draft, work);
        }
        if draft.is_empty() {
            return;
        }
        if let Some(Unwritable { why, .. }) = draft.unwritable_record() {
            let message = format!("dropped a decision, and wrote nothing of it: {why}");
            return step.log(LogLevel::Error, message);
        }
        if !draft.pace.has_reported_unclean
            && let Some(line) =
                operator_log::unclean_elections(self.timeline.latest().latest(), draft.image())
        {
            self.unclean.insert(draft.next_offset(), line);
        }
        let mut finished = draft.finish();
        let records = std::mem::take(&mut finished.records);
        operator_log::log_changes(&records, |level, message| step.log(level, message));
        self.periodic.appended(step.now.time, &self.config);
        let fits = |records: &[(MetadataRecord, i16)]| {
            fitting(records, self.config.max_records_per_batch, BYTES_PER_APPEND_MAX)
        };
        if fits(&records) == records.len() {
            return step.append(&mut self.timeline, records, finished.state, client);
        }
        let (mut done, mut rest) = (0, records.into_iter());
        while rest.len() > 0 {
            let fits = fits(rest.as_slice());
            let records: Vec<_> = rest.by_ref().take(fits).collect();
            done += fits;
            if rest.len() == 0 {
                return step.append(&mut self.timeline, records, finished.state, client);
            }
            let state = finished.kept_at(done).cloned().unwrap_or_else(|| {
                // The size limit ended this append. That is rare, so the records are applied once more.
                let mut state = self.timeline.latest().clone();
                for (record, _) in &records {
                    state.apply(record).expect("the draft applied the same record");
                }
                state
            });
            step.append(&mut self.timeline, records, state, client);
        }
    }
}

impl Step<'_> {
    fn append(
        &mut self,
        timeline: &mut Timeline,
        records: Vec<(MetadataRecord, i16)>,
        state: Replayer,
        client: Option<&Client>,
    ) {
        timeline.append(self.next_offset, &records, state, client.cloned());
        self.next_offset += records.len() as Offset;
        self.actions.push(Action::Append { records });
    }
}
