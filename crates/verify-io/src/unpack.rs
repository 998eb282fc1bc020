//! Reads the records of a batch within bounds. A producer can put gigabytes, or millions of records or headers, into one
//! compressed megabyte.

use bytes::Buf;
use quorate_client::records::Compression;
use quorate_protocol::batch::{Batch, Records};

/// Of a decompressed batch.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// Records of a batch, and headers of a record. Each takes about 100 bytes of memory.
const ITEMS_MAX: i64 = 250_000;

/// The records of a batch, or why they are not read.
pub(crate) fn unpack(batch: &Batch) -> Result<Records, String> {
    if i64::from(batch.header.record_count) > ITEMS_MAX {
        return Err(format!("the batch has more than {ITEMS_MAX} records"));
    }
    let codec = Compression::of_batch(batch.header.attributes).ok_or("its codec is unknown")?;
    let bytes = codec.decompress(&batch.record_bytes(), BYTES_MAX).map_err(|it| it.to_string())?;
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        let headers = field(&mut rest).and_then(count_headers).ok_or("a record is malformed")?;
        if !(0..=ITEMS_MAX).contains(&headers) {
            return Err(format!("a record has more than {ITEMS_MAX} headers"));
        }
    }
    Ok(batch.decompressed_records(bytes))
}

fn count_headers(mut record: &[u8]) -> Option<i64> {
    // Before them are attributes, time, offset, key and value.
    record.try_get_u8().ok()?;
    varint(&mut record).and_then(|_| varint(&mut record))?;
    field(&mut record).and_then(|_| field(&mut record))?;
    varint(&mut record)
}

/// A length, and as many bytes.
fn field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint(rest)?).unwrap_or_default();
    rest.split_off(..length)
}

fn varint(rest: &mut &[u8]) -> Option<i64> {
    let last = rest.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    let bytes = rest.split_off(..=last)?.iter().rev();
    let raw = bytes.fold(0u64, |raw, byte| (raw << 7) | u64::from(byte & 0x7f));
    Some((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}
