use crate::ControllerConfig;
use crate::cluster_view::ClusterView;
use crate::pace::Pace;
use quorate_base::Offset;
use quorate_metadata::{ApplyError, Image, Replayer};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::MAX_BATCH_BYTES;
use quorate_protocol::features::record_version;
use quorate_protocol::mutants::skips_length_checks;
use quorate_protocol::wire::Writer;

/// Kafka's limit for records in one append.
pub const MAX_RECORDS_PER_BATCH: usize = 10_000;

/// Kafka's limit for the records of one user request. Larger requests fail with POLICY_VIOLATION.
pub const MAX_RECORDS_PER_USER_OP: usize = MAX_RECORDS_PER_BATCH;

/// Leaves more than enough room for a batch's header.
pub(crate) const BYTES_PER_APPEND_MAX: usize = MAX_BATCH_BYTES - 1024;

/// An unfinished decision: the resulting image, and the records that lead to it.
#[derive(Clone)]
pub struct Draft {
    state: Replayer,
    records: Vec<(MetadataRecord, i16)>,
    base_offset: Offset,
    /// The state is kept after each multiple of this many records, because an append may end there.
    keep_every: usize,
    /// The kept states, with the number of records in each.
    kept: Vec<(usize, Replayer)>,
    /// The first record that cannot be written to the log.
    unwritable: Option<Unwritable>,
    /// A buffer for test encodings of records.
    scratch: Writer,
    pub(crate) pace: Pace,
}

/// A record that cannot be written to the log, so the whole decision must fail.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unwritable {
    /// Number of records pushed before it.
    at: usize,
    /// True if it is larger than a batch; false if it has no encoding.
    pub is_too_large: bool,
    /// The type of the record, and what is wrong with it.
    pub why: String,
}

pub(crate) struct FinishedDraft {
    pub(crate) state: Replayer,
    pub(crate) records: Vec<(MetadataRecord, i16)>,
    kept: Vec<(usize, Replayer)>,
}

impl FinishedDraft {
    /// The state after the first `len` records, if it was kept.
    pub(crate) fn kept_at(&self, len: usize) -> Option<&Replayer> {
        self.kept.iter().find(|(at, _)| *at == len).map(|(_, state)| state)
    }
}

/// A state to return to, from [`Draft::checkpoint`].
pub struct Savepoint {
    state: Replayer,
    len: usize,
}

impl Draft {
    /// Starts from an image; `base_offset` is the offset of the first record.
    pub fn new(image: Image, base_offset: Offset) -> Draft {
        Draft::resume(Replayer::new(image), base_offset, MAX_RECORDS_PER_BATCH)
    }

    /// Starts from a state that may be inside a metadata transaction.
    pub(crate) fn resume(state: Replayer, base_offset: Offset, keep_every: usize) -> Draft {
        Draft {
            state,
            records: Vec::new(),
            base_offset,
            keep_every,
            kept: Vec::new(),
            unwritable: None,
            scratch: Writer::new(),
            pace: Pace::default(),
        }
    }

    /// The image with every record pushed so far.
    pub fn image(&self) -> &Image {
        self.state.latest()
    }

    /// The image, with the brokers that are leaving. Every decision about leaders and ISRs has to use this.
    pub(crate) fn view<'a>(&'a self, config: &'a ControllerConfig) -> ClusterView<'a> {
        ClusterView::new(self.image(), config).without(&self.pace.leaving)
    }

    /// True inside a metadata transaction.
    pub(crate) fn in_transaction(&self) -> bool {
        self.state.open_transaction().is_some()
    }

    /// Adds a record, in the version for the image's metadata.version, and applies it. If it cannot be written, the
    /// whole decision fails: [`Draft::unwritable_record`].
    ///
    /// # Panics
    /// If the record contradicts the image: no node could replay it.
    pub fn push(&mut self, record: impl Into<MetadataRecord>) {
        if let Err(error) = self.try_push(record.into()) {
            panic!("decided on a record that cannot be applied: {error}");
        }
    }

    /// Like [`Draft::push`], for records from outside. One that contradicts the image is an error and changes nothing.
    pub(crate) fn try_push(&mut self, record: MetadataRecord) -> Result<(), ApplyError> {
        self.state.apply(&record)?;
        let version = record_version(&record, self.image().features.metadata_version());
        if self.unwritable.is_none() && !skips_length_checks() {
            self.unwritable = self.unwritable(&record, version);
        }
        self.records.push((record, version));
        if self.records.len().is_multiple_of(self.keep_every) {
            self.kept.push((self.records.len(), self.state.clone()));
        }
        Ok(())
    }

    /// Why the record cannot be written to the log, if it cannot. Decisions check the limits of their fields. This
    /// catches any limit that they missed.
    fn unwritable(&mut self, record: &MetadataRecord, version: i16) -> Option<Unwritable> {
        self.scratch.clear();
        let (at, name) = (self.records.len(), record.name());
        if let Err(error) = record.write_framed(&mut self.scratch, version) {
            let why = format!("its {name} cannot be encoded in version {version}: {error}");
            return Some(Unwritable { at, is_too_large: false, why });
        }
        let size = self.scratch.len();
        (size > BYTES_PER_APPEND_MAX).then(|| {
            let why = format!("its {name} has {size} bytes; the limit is {BYTES_PER_APPEND_MAX}");
            Unwritable { at, is_too_large: true, why }
        })
    }

    /// The first record that cannot be written to the log. Then nothing of the decision may be written.
    pub fn unwritable_record(&self) -> Option<&Unwritable> {
        self.unwritable.as_ref()
    }

    /// The offset of the next record.
    pub fn next_offset(&self) -> Offset {
        self.base_offset + self.records.len() as Offset
    }

    /// Number of records pushed so far.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// True if there are no records to write.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The records so far, each with its version.
    pub fn records(&self) -> &[(MetadataRecord, i16)] {
        &self.records
    }

    /// Saves this state, to roll back a part of a decision that fails later.
    pub fn checkpoint(&self) -> Savepoint {
        Savepoint { state: self.state.clone(), len: self.records.len() }
    }

    /// Returns to an earlier state of this draft.
    pub fn rollback(&mut self, savepoint: Savepoint) {
        assert!(
            savepoint.len <= self.records.len(),
            "a savepoint is an earlier state of its draft"
        );
        self.state = savepoint.state;
        self.records.truncate(savepoint.len);
        self.kept.retain(|(at, _)| *at <= savepoint.len);
        self.unwritable.take_if(|it| it.at >= savepoint.len);
    }

    /// Ends the decision.
    pub(crate) fn finish(self) -> FinishedDraft {
        FinishedDraft { state: self.state, records: self.records, kept: self.kept }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::KStr;
    use quorate_protocol::records::{DelegationTokenRecord, NoOpRecord};

    fn token(renewers: usize, length: usize) -> DelegationTokenRecord {
        let renewers = vec![KStr::from("x".repeat(length)); renewers];
        DelegationTokenRecord { renewers, ..Default::default() }
    }

    #[test]
    fn unwritable_record_is_reported_until_rollback() {
        let mut draft = Draft::new(Image::empty(), 0);
        draft.push(token(1, 32_767));
        assert_eq!(draft.unwritable_record(), None);
        let before = draft.checkpoint();
        draft.push(token(1, 32_768));
        draft.push(NoOpRecord::default());
        let found = draft.unwritable_record().expect("no string is that long");
        assert!(!found.is_too_large && found.why.contains("DelegationToken"), "{found:?}");
        draft.rollback(before);
        assert_eq!(draft.unwritable_record(), None);
        draft.push(token(300, 32_767));
        assert!(draft.unwritable_record().is_some_and(|it| it.is_too_large));
    }
}
