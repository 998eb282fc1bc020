//! Loads a snapshot while it arrives in pieces. At most one batch is kept in memory.

use crate::{Image, LoadError, Replayer, load_values};
use bytes::{Buf, Bytes, BytesMut};
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_protocol::batch::{Batch, BatchError, BatchErrorKind};
use quorate_protocol::control::{ControlRecord, Voter, control_records};

/// The largest batch that is accepted. Kafka writes none above 8 MiB.
const BATCH_BYTES_MAX: u64 = 100 * 1024 * 1024;

/// A snapshot that cannot be used.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes are not a snapshot.
    #[error("the snapshot with {id} that the leader sent cannot be used: {why}")]
    Malformed {
        /// The snapshot.
        id: OffsetAndEpoch,
        /// What is wrong.
        why: String,
    },
    /// A record that cannot be applied.
    #[error(transparent)]
    Load(#[from] LoadError),
}

/// The content of a snapshot.
#[derive(Clone, Debug)]
pub struct LoadedSnapshot {
    /// All metadata in it.
    pub image: Image,
    /// Number of metadata records.
    pub records: u64,
    /// Timestamp of the last record contained, milliseconds since the Unix epoch.
    pub last_contained_log_timestamp_ms: i64,
    /// `kraft.version`, if the snapshot has one.
    pub kraft_version: Option<i16>,
    /// The voters, if the snapshot has them.
    pub voters: Option<Vec<Voter>>,
}

/// Loads a snapshot from pieces of any size.
#[derive(Debug)]
pub struct SnapshotStream {
    id: OffsetAndEpoch,
    rest: BytesMut,
    position: u64,
    due: Offset,
    replayer: Replayer,
    loaded: LoadedSnapshot,
    header_seen: bool,
    footer_seen: bool,
}

impl SnapshotStream {
    /// Starts a snapshot.
    pub fn new(id: OffsetAndEpoch) -> SnapshotStream {
        SnapshotStream {
            id,
            rest: BytesMut::new(),
            position: 0,
            due: 0,
            replayer: Replayer::new(Image::empty()),
            loaded: LoadedSnapshot {
                image: Image::empty(),
                records: 0,
                last_contained_log_timestamp_ms: 0,
                kraft_version: None,
                voters: None,
            },
            header_seen: false,
            footer_seen: false,
        }
    }

    /// Adds the next piece.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), SnapshotError> {
        self.rest.extend_from_slice(piece);
        loop {
            let batch = match Batch::parse(&self.peek(), self.position) {
                Ok(batch) => batch,
                Err(BatchError { kind: BatchErrorKind::Truncated { needed, .. }, .. })
                    if needed <= BATCH_BYTES_MAX =>
                {
                    return Ok(());
                }
                Err(error) => return Err(self.bad(error)),
            };
            batch.verify().map_err(|error| self.bad(error))?;
            self.take(&batch)?;
            self.position += batch.header.size() as u64;
            self.rest.advance(batch.header.size());
        }
    }

    /// Ends the snapshot, which must be complete.
    pub fn finish(mut self) -> Result<LoadedSnapshot, SnapshotError> {
        if !self.rest.is_empty() || !self.footer_seen {
            return Err(self.bad("it ends without a footer"));
        }
        self.loaded.image = self.replayer.stable().clone();
        Ok(self.loaded)
    }

    /// The bytes of the next batch, or all that have arrived.
    fn peek(&self) -> Bytes {
        let size = self.rest.get(8..12).and_then(|field| field.first_chunk::<4>());
        let size = size.map_or(0, |field| i32::from_be_bytes(*field).max(0) as usize + 12);
        let size = size.max(quorate_protocol::batch::HEADER_LEN).min(self.rest.len());
        Bytes::copy_from_slice(&self.rest[..size])
    }

    fn take(&mut self, batch: &Batch) -> Result<(), SnapshotError> {
        if self.footer_seen {
            return Err(self.bad("there are batches after the footer"));
        }
        if batch.base_offset() != self.due {
            let (found, due) = (batch.base_offset(), self.due);
            return Err(self.bad(format!("a batch has offset {found} instead of {due}")));
        }
        self.due = batch.header.end_offset();
        if !batch.is_control() {
            if !self.header_seen {
                return Err(self.bad("it does not start with a header"));
            }
            let records = batch.records().collect::<Result<Vec<_>, _>>();
            let records = records.map_err(|error| self.bad(error))?;
            let values = records.into_iter().map(|it| (it.offset, it.value.unwrap_or_default()));
            self.loaded.records += load_values(&mut self.replayer, values)?;
            return Ok(());
        }
        for (_, record) in control_records(batch).map_err(|error| self.bad(error))? {
            match record {
                ControlRecord::SnapshotHeader { last_contained_log_timestamp_ms, .. } => {
                    self.header_seen = true;
                    self.loaded.last_contained_log_timestamp_ms = last_contained_log_timestamp_ms;
                }
                ControlRecord::SnapshotFooter => self.footer_seen = true,
                ControlRecord::KRaftVersion(version) => self.loaded.kraft_version = Some(version),
                ControlRecord::Voters(voters) => self.loaded.voters = Some(voters),
                ControlRecord::LeaderChange { .. } | ControlRecord::Unknown { .. } => {}
            }
        }
        Ok(())
    }

    fn bad(&self, why: impl ToString) -> SnapshotError {
        SnapshotError::Malformed { id: self.id, why: why.to_string() }
    }
}
