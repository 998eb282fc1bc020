//! Searches for a whole batch behind a broken one, for a node's start and for `fsck`.
//!
//! The search reads through records, and users choose their bytes. Many false headers, each of which claims megabytes, must not
//! make it slow.

use bytes::Bytes;
use quorate_base::Offset;
use quorate_protocol::batch::{Batch, BatchHeader, HEADER_LEN, LENGTH_PREFIX_LEN};
use std::ops::Range;

const CHUNK_BYTES: u64 = 1024 * 1024;
/// Kafka's batches are never larger than 8 MiB. A batch that claims to be larger than this is not read.
pub const BATCH_BYTES_MAX: u64 = 100 * 1024 * 1024;
/// Real batches do not overlap. So only false headers can make the search check each byte this often.
const PASSES_MAX: u64 = 8;

/// The position of the first whole batch in this part of a file whose offset is at least `min_offset`. `read` takes a position and a
/// length in bytes; its errors end the search.
///
/// After too many false headers, the next one counts as a batch. The caller then keeps bytes that it could have dropped.
pub fn find_whole_batch<E>(
    part: Range<u64>,
    min_offset: Offset,
    mut read: impl FnMut(u64, u64) -> Result<Bytes, E>,
) -> Result<Option<u64>, E> {
    let mut budget = part.end.saturating_sub(part.start).saturating_mul(PASSES_MAX);
    let mut position = part.start;
    while position + HEADER_LEN as u64 <= part.end {
        let chunk = read(position, CHUNK_BYTES.min(part.end - position))?;
        if chunk.len() < HEADER_LEN {
            break;
        }
        for bytes in chunk.windows(HEADER_LEN) {
            if let Some(size) = claimed_size(bytes, min_offset)
                && size <= (part.end - position).min(BATCH_BYTES_MAX)
            {
                if size > budget
                    || Batch::parse(&read(position, size)?, position)
                        .is_ok_and(|it| it.is_valid_crc())
                {
                    return Ok(Some(position));
                }
                budget -= size;
            }
            position += 1;
        }
    }
    Ok(None)
}

/// This part of a file. `read` fills a buffer from a position. A page where it fails has zeros, and so counts as any other damage.
pub fn read_pages<T, E>(
    part: Range<u64>,
    read: impl Fn(&mut [u8], u64) -> Result<T, E>,
) -> Vec<u8> {
    const PAGE_BYTES: u64 = 4096;
    let mut bytes = vec![0; part.end.saturating_sub(part.start) as usize];
    let mut at = part.start;
    while at < part.end {
        let end = part.end.min((at + 1).next_multiple_of(PAGE_BYTES));
        let page = &mut bytes[(at - part.start) as usize..(end - part.start) as usize];
        if read(page, at).is_err() {
            page.fill(0);
        }
        at = end;
    }
    bytes
}

/// The size of the batch, if these bytes can be a header in a metadata log.
fn claimed_size(bytes: &[u8], min_offset: Offset) -> Option<u64> {
    // The magic byte excludes nearly every position.
    if bytes[LENGTH_PREFIX_LEN + 4] != 2 {
        return None;
    }
    let header = BatchHeader::parse(bytes).ok()?;
    // No text can imitate this producer id, because 0xff is not a byte of UTF-8.
    (header.producer_id == -1 && header.base_offset >= min_offset).then(|| header.size() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::batch::encode_data_batch;

    /// Searches a file with 2,000 copies of this header and one real batch. Fails if that reads too much.
    fn search(header: &[u8]) -> Option<u64> {
        let file = Bytes::from([&header.repeat(2000), &batch()[..]].concat());
        let mut left = file.len() as u64 * (PASSES_MAX + 1);
        let read = |at: u64, length: u64| {
            left = left.checked_sub(length).ok_or("it reads too much")?;
            Ok::<_, &str>(file.slice(at as usize..(at + length) as usize))
        };
        find_whole_batch(0..file.len() as u64, 7, read).unwrap()
    }

    fn batch() -> Bytes {
        encode_data_batch(7, 1, 0, &[&[0_u8; 0x10_000][..]])
    }

    #[test]
    fn false_headers_neither_slow_the_search_nor_hide_a_batch() {
        let (header, real) = (batch().slice(..HEADER_LEN), 2000 * HEADER_LEN as u64);
        let as_text = Vec::from_iter(header.iter().map(|it| it & 0x7f));
        assert_eq!(search(&as_text), Some(real));
        assert!(search(&header).is_some_and(|at| at <= real));
    }
}
