//! A broker's `OFFSET.snapshot` in the folder of a partition: the idempotent producers that have written to it lately.
//!
//! It has a version (2 bytes), a CRC-32C of the rest (4), the number of entries (4), and the entries. Each begins with a producer id.

const VERSION: i16 = 1;
const ENTRY_BYTES: usize = 46;

/// The highest producer id in such a file. `None` if it has none, is damaged, or has an unknown version.
pub fn highest_producer_id(file: &[u8]) -> Option<i64> {
    let (version, rest) = file.split_first_chunk()?;
    let (crc, rest) = rest.split_first_chunk()?;
    if i16::from_be_bytes(*version) != VERSION || u32::from_be_bytes(*crc) != crc32c::crc32c(rest) {
        return None;
    }
    let (entries, _) = rest.get(size_of::<i32>()..)?.as_chunks::<ENTRY_BYTES>();
    entries.iter().filter_map(|it| it.first_chunk().copied().map(i64::from_be_bytes)).max()
}

#[cfg(test)]
#[test]
fn reads_a_file_of_kafka_unless_it_is_damaged() {
    let mut file = include_bytes!("../tests/fixtures/producers.snapshot").to_vec();
    assert_eq!(highest_producer_id(&file), Some(1002));
    assert!((0..file.len()).all(|len| highest_producer_id(&file[..len]).is_none()));
    file[10] ^= 1;
    assert_eq!(highest_producer_id(&file), None);
}
