//! Runs `recover` on segments with damage that no checksum shows.

use crate::recovery_of_bad_disks::{LOG, read_log, request, three, write_segment};
use quorate_inspect::recover::plan;
use std::fs;

/// The offset, length, epoch and magic byte of a batch.
const UNCHECKED_BYTES: usize = 17;

#[test]
fn no_bit_in_a_header_wins_against_a_whole_majority() {
    let golden = three();
    let of_majority = plan(&request(&golden[1..])).expect("a plan").end;
    let (path, batches) = (golden[0].dir.join(LOG), read_log(&golden[0]));
    let whole = fs::read(&path).expect("readable");
    let around_control = batches.windows(2).filter(|it| it[0].is_control()).flatten();
    for batch in around_control {
        for at in (batch.position as usize..).take(UNCHECKED_BYTES) {
            let mut bytes = whole.clone();
            bytes[at] ^= 2;
            fs::write(&path, bytes).expect("can be written");
            let kept = plan(&request(&golden)).expect("a plan").end;
            assert!(kept.offset >= of_majority.offset, "byte {at}: keeps only {kept}");
        }
    }
}

#[test]
fn last_segment_is_not_skipped() {
    let golden = three();
    let batches = read_log(&golden[0]);
    let (first, last) = batches.split_at(batches.len() - 1);
    write_segment(&golden[0], first);
    for (suffix, is_refused) in [("", true), (".gz", true), (".deleted", false)] {
        let name = format!("{:020}.log{suffix}", last[0].base_offset());
        std::os::unix::fs::symlink("unmounted", golden[0].dir.join(&name)).expect("a link");
        let result = plan(&request(&golden));
        assert_eq!(result.is_err_and(|it| it.to_string().contains(&name)), is_refused, "{name}");
        fs::remove_file(golden[0].dir.join(name)).expect("can be removed");
    }
}
