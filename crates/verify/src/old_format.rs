//! Messages in the formats 0 and 1, from before Kafka 0.11. Old topics still have them. They are compared as bytes.

use bytes::{Buf, Bytes};
use quorate_base::Offset;

/// The offset and the length come first, then the checksum of everything else.
pub(crate) const LENGTH_END: usize = 12;
const FORMAT_AT: usize = 16;

/// Whether these bytes begin as such a message does. They may be a damaged batch.
pub(crate) fn is_claimed(bytes: &[u8]) -> bool {
    bytes.get(FORMAT_AT).is_some_and(|format| *format < 2)
}

/// The offset of the last record in the first message, and the size that it claims.
pub(crate) fn extent(mut bytes: &[u8]) -> Option<(Offset, usize)> {
    let offset = bytes.try_get_i64().ok().filter(|it| (0..Offset::MAX).contains(it))?;
    Some((offset, LENGTH_END + usize::try_from(bytes.try_get_i32().ok()?).ok()?))
}

/// The first message and its offset, if it is whole and has the right checksum.
pub(crate) fn message(bytes: &Bytes) -> Option<(Offset, Bytes)> {
    let (offset, size) = extent(bytes).filter(|_| is_claimed(bytes))?;
    let mut rest = bytes.get(LENGTH_END..size).filter(|_| size > FORMAT_AT)?;
    (rest.try_get_u32().ok()? == crc32(rest)).then(|| (offset, bytes.slice(..size)))
}

fn crc32(bytes: &[u8]) -> u32 {
    let step = |crc: u32, _| (crc >> 1) ^ (0xedb8_8320 & (crc & 1).wrapping_neg());
    !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), step))
}
