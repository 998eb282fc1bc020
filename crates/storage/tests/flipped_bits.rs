//! One bit changes where no checksum notices it.

use crate::support::*;
use quorate_protocol::batch::encode_data_batch;
use quorate_storage::{Disk, MemDisk};
use std::path::Path;

fn flip(disk: &MemDisk, name: &str, position: usize, bit: usize) {
    let (file, mut byte) = (disk.open_write(&Path::new(ROOT).join(name)).unwrap(), [0]);
    file.read_at(&mut byte, position as u64).unwrap();
    file.write_at(&[byte[0] ^ 1 << bit], position as u64).unwrap();
}

#[test]
fn no_bit_of_a_data_batch_makes_a_log_look_newer() {
    let batch = |offset| encode_data_batch(offset, 5, 0, &[bytes::Bytes::from_static(b"x")]);
    let size = batch(0).len();
    for bit in size * 8..3 * size * 8 {
        let disk = formatted_disk();
        open_with(&disk, 1 << 20)
            .unwrap()
            .log
            .append(&[0, 1, 2].map(batch).concat().into(), 0)
            .unwrap();
        flip(&disk, "__cluster_metadata-0/00000000000000000000.log", bit / 8, bit % 8);
        let end = open_with(&disk, 1 << 20).unwrap().log_end;
        assert_eq!((end.offset as usize, end.epoch), (bit / 8 / size, 5), "bit {bit}");
    }
}

#[test]
fn bytes_that_are_no_text_get_the_advice_for_damage() {
    for (name, advice) in [
        ("quorate.vote", "Delete both files"),
        ("__cluster_metadata-0/quorum-state", "Delete both files"),
        ("meta.properties", "DamagedProperties"),
    ] {
        let disk = formatted_disk();
        drop(open_with(&disk, 1 << 20).unwrap());
        disk.create(&Path::new(ROOT).join(name)).unwrap().write_at(&[0x80], 0).unwrap();
        let error = format!("{:?}", open_with(&disk, 1 << 20).unwrap_err());
        assert!(error.contains(advice), "{error}");
    }
}

#[test]
fn read_notices_each_bit_of_a_base_offset() {
    let batch = |offset| encode_data_batch(offset, 5, 0, &[bytes::Bytes::from_static(b"x")]);
    for (offset, bit) in (0..3).flat_map(|offset| (0..64).map(move |bit| (offset, bit))) {
        let disk = formatted_disk();
        let mut dir = open_with(&disk, 1 << 20).unwrap();
        dir.log.append(&[0, 1, 2].map(batch).concat().into(), 0).unwrap();
        flip(
            &disk,
            "__cluster_metadata-0/00000000000000000000.log",
            offset * batch(0).len() + bit / 8,
            bit % 8,
        );
        let read = dir.reader.read_until(offset as i64, 3, 1 << 20);
        assert!(
            matches!(read, Err(quorate_storage::StorageError::Corrupt { .. })),
            "{offset} {bit}: {read:?}"
        );
    }
}
