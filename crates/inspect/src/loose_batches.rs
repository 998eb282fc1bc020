//! Finds the whole batches in damaged segments, wherever they are.

use crate::files::{BatchReader, Next};
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_protocol::batch::{Batch, LENGTH_PREFIX_LEN};
use quorate_protocol::control::{ControlRecord, control_records};
use quorate_storage::{find_whole_batch, read_pages};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// A batch with a valid checksum. That covers neither its offset nor its epoch.
#[derive(Clone, Debug)]
pub(crate) struct LooseBatch<'a> {
    pub path: &'a Path,
    /// Where it is in that file.
    pub bytes: Range<u64>,
    pub base: Offset,
    /// The offset after its last record, and its epoch.
    pub end: OffsetAndEpoch,
    pub crc: u32,
    /// Only a LeaderChange record begins an epoch.
    pub begins_epoch: bool,
}

/// The batches of a segment whose offsets a neighbor confirms, or the offset in the file's name.
pub(crate) fn of_segment(path: &Path, name: Offset) -> Vec<LooseBatch<'_>> {
    let (mut all, mut from) = (Vec::new(), Some(0));
    while let Some(mut reader) = from.and_then(|at| BatchReader::open_at(path, at).ok()) {
        while let Next::Batch(batch) = reader.next() {
            all.push(LooseBatch {
                path,
                bytes: batch.position..reader.position,
                base: batch.base_offset(),
                end: OffsetAndEpoch {
                    offset: batch.header.end_offset(),
                    epoch: batch.header.partition_leader_epoch,
                },
                crc: batch.header.crc,
                begins_epoch: begins_epoch(&batch),
            });
        }
        let Ok(file) = File::open(path) else { break };
        let read = |part: &mut [u8], at| file.read_exact_at(part, at);
        // Users choose bytes of records, and can imitate batches there.
        let due = all.last().map_or(name, |it| it.end.offset);
        let mut base = [0; 8];
        let has_due = read(&mut base, reader.position).is_ok() && base == due.to_be_bytes();
        let min_offset = if has_due { due.saturating_add(1) } else { 0 };
        from = end_of_broken(path, &file, reader.position)
            .or_else(|| search(reader.position + 1..reader.size, min_offset, read));
    }
    let is_confirmed = |i: &usize| {
        let due = i.checked_sub(1).map_or(name, |before| all[before].end.offset);
        all[*i].base == due || all.get(i + 1).is_some_and(|next| next.base == all[*i].end.offset)
    };
    (0..all.len()).filter(is_confirmed).map(|i| all[i].clone()).collect()
}

/// The end of the batch at this position, if its length leads to a whole batch or to the end of the file.
fn end_of_broken(path: &Path, file: &File, position: u64) -> Option<u64> {
    let mut prefix = [0; LENGTH_PREFIX_LEN];
    file.read_exact_at(&mut prefix, position).ok()?;
    let end =
        position + LENGTH_PREFIX_LEN as u64 + u64::from(u32::from_be_bytes(*prefix.last_chunk()?));
    let mut rest = BatchReader::open_at(path, end).ok()?;
    (end == rest.size || matches!(rest.next(), Next::Batch(_))).then_some(end)
}

fn begins_epoch(batch: &Batch) -> bool {
    let records = batch.is_control().then(|| control_records(batch).ok()).flatten();
    records.iter().flatten().any(|(_, it)| matches!(it, ControlRecord::LeaderChange { .. }))
}

/// The position of the first whole batch in this part of a file whose offset is at least `min_offset`.
fn search(
    part: Range<u64>,
    min_offset: Offset,
    read: impl Fn(&mut [u8], u64) -> io::Result<()>,
) -> Option<u64> {
    let read =
        |at: u64, length: u64| io::Result::Ok(Bytes::from(read_pages(at..at + length, &read)));
    find_whole_batch(part, min_offset, read).ok()?
}

#[cfg(test)]
#[test]
fn bad_sector_hides_no_later_batch() {
    let batch = quorate_protocol::batch::encode_data_batch(7, 1, 0, &[vec![1; 5_000]]);
    let file = [&[0; 8192], &batch[..]].concat();
    let read = |part: &mut [u8], at: u64| {
        let range = at as usize..at as usize + part.len();
        if range.start < 8192 && range.end > 4096 {
            return Err(io::Error::other("bad sector"));
        }
        part.copy_from_slice(&file[range]);
        Ok(())
    };
    assert_eq!(search(1..file.len() as u64, 0, read), Some(8192));
}
