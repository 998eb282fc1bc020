use super::{BatchError, BatchErrorKind, batches, whole_batches};
use bytes::Bytes;
use quorate_base::{Epoch, Offset};

/// The part of a fetch response that a follower may append: the whole batches of `records`. Their CRCs must match, and
/// their offsets must continue `log_end`. Their epochs must be between `last_epoch` and the leader's epoch. An
/// incomplete batch at the end is left out; it is fetched again.
pub fn check_fetched(
    records: &Bytes,
    log_end: Offset,
    last_epoch: Epoch,
    leader_epoch: Epoch,
) -> Result<Bytes, BatchError> {
    let (len, _) = whole_batches(records);
    let (mut offset, mut epoch) = (log_end, last_epoch);
    for batch in batches(records.clone()) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError { kind: BatchErrorKind::Truncated { .. }, .. }) => break,
            Err(error) => return Err(error),
        };
        batch.verify()?;
        let why = if batch.base_offset() != offset {
            Some("its offset does not continue the log")
        } else if batch.header.partition_leader_epoch < epoch {
            Some("its epoch is below the one before it")
        } else if batch.header.partition_leader_epoch > leader_epoch {
            Some("its epoch is above the leader's")
        } else {
            None
        };
        if let Some(why) = why {
            let kind = BatchErrorKind::BadHeader { why };
            return Err(BatchError { position: batch.position, kind });
        }
        (offset, epoch) = (batch.header.end_offset(), batch.header.partition_leader_epoch);
    }
    Ok(records.slice(..len))
}
