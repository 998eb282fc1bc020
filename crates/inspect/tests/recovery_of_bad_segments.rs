//! Runs `recover` on damaged segments.

use crate::golden::Golden;
use crate::recovery_of_bad_disks::{LOG, read_log, request, three, write_segment};
use quorate_base::{CommittedMark, Prng};
use quorate_inspect::recover::{ExecuteError, Plan, Refusal, execute, plan};
use quorate_inspect::{InspectOptions, inspect};
use quorate_protocol::batch::{Batch, encode_data_batch};
use quorate_storage::{CommittedStore, FileDisk};
use std::fs;
use std::sync::Arc;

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

fn kept(plan: &Plan) -> (i64, Option<u64>) {
    (plan.end.offset, plan.source().inspection.log.image.as_ref().map(|it| it.image.content_hash()))
}

/// Damages the segment with these batches in one of the ways that disks and operators find.
fn damage(golden: &Golden, segment: &[Batch], prng: &mut Prng) {
    let path = |base: i64| golden.dir.join(format!("{base:020}.log"));
    let base = segment[0].base_offset();
    let mut bytes = fs::read(path(base)).expect("readable");
    let mut below = |end: usize| prng.next_u64() as usize % end;
    let header = (segment[below(segment.len())].position - segment[0].position) as usize;
    let at = below(bytes.len());
    match below(9) {
        0 => bytes[at] ^= 1 << below(8),
        1 => bytes[header + 7] ^= 1 << below(3),
        2 => bytes[header + 15] ^= 1 << below(3),
        3 => bytes[header + below(UNCHECKED_BYTES)] ^= 1 << below(8),
        4 => bytes[at..].iter_mut().take(512).for_each(|it| *it = 0),
        5 => bytes.truncate(at),
        6 => bytes.extend(b"junk"),
        7 => fs::write(path(base + 1), "").expect("can be written"),
        _ => return fs::remove_file(path(base)).expect("can be removed"),
    }
    fs::write(path(base), bytes).expect("can be written");
}

/// The second node lags. Both logs are damaged, but never in neighboring places.
#[test]
fn two_damaged_logs_together_keep_every_record() {
    for seed in 0..300 {
        let (golden, mut prng) = (three(), Prng::new(seed));
        let (batches, intact) =
            (read_log(&golden[0]), plan(&request(&golden[..1])).expect("a plan"));
        let segments = Vec::from_iter(batches.chunks(2 + seed as usize % 7));
        let shared = &segments[..segments.len() - 2];
        segments.iter().for_each(|it| write_segment(&golden[0], it));
        shared.iter().for_each(|it| write_segment(&golden[1], it));
        for segment in shared[..shared.len() - 1].iter().skip(seed as usize % 2).step_by(2) {
            damage(&golden[usize::from(prng.chance(1, 2))], segment, &mut prng);
        }
        let found = plan(&request(&golden[..2])).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        assert_eq!(kept(&found), kept(&intact), "seed {seed}");
        if seed % 10 == 0 {
            execute(&found, None, "T", 1000).expect("can be written");
            let after = inspect(&InspectOptions::of(&found.target().directory));
            assert!(after.is_clean(), "seed {seed}: {}", after.to_text());
        }
    }
}

#[test]
fn gap_is_not_filled_from_another_history() {
    // The other log has another epoch, or belongs to another quorum.
    for epochs_later in [1, 0] {
        let golden = three();
        let batches = read_log(&golden[0]);
        let is_data =
            |it: &[Batch]| it.iter().all(|it| !it.is_control() && it.header.record_count == 1);
        let gap = batches.windows(3).rposition(is_data).expect("three records");
        write_segment(&golden[0], &batches[..gap]);
        write_segment(&golden[0], &batches[gap + 1..]);
        let mut other = batches[..gap + 2].to_vec();
        for it in &mut other[gap..] {
            let values = Vec::from_iter(it.records().flatten().filter_map(|it| it.value));
            it.bytes = encode_data_batch(
                it.base_offset(),
                it.header.partition_leader_epoch + epochs_later,
                1,
                &values,
            );
        }
        write_segment(&golden[1], &other);
        let found = plan(&request(&golden[..2])).expect("a plan");
        assert!(found.candidates.iter().all(|it| it.borrowed_files().is_empty()));
    }
}

#[test]
fn snapshot_of_another_node_replaces_a_lost_start() {
    let golden = ["4.3.0/controller-1"; 2].map(Golden::new);
    let intact = plan(&request(&golden[..1])).expect("a plan");
    write_segment(&golden[0], &read_log(&golden[0])[5..]);
    let snapshots = intact.source().inspection.log.snapshots.iter().map(|it| it.path.clone());
    for path in snapshots.chain(golden.iter().map(|it| it.dir.join(LOG))) {
        fs::remove_file(path).expect("can be removed");
    }
    let found = plan(&request(&golden)).expect("a plan");
    assert_eq!(kept(&found), kept(&intact));
    assert_eq!(found.source().borrowed_files().len(), 1);
}

#[test]
fn damage_after_the_committed_mark_is_filled_too() {
    let golden = three();
    let (batches, intact) = (read_log(&golden[0]), plan(&request(&golden[..1])).expect("a plan"));
    write_segment(&golden[1], &batches[..10]);
    // With Kafka's indexes, the mark would count as outdated.
    for extension in ["index", "timeindex"] {
        let _ = fs::remove_file(golden[0].dir.join(LOG).with_extension(extension));
    }
    CommittedStore::new(Arc::new(FileDisk), &golden[0].root)
        .save(CommittedMark::default())
        .expect("can be written");
    let mut bytes = fs::read(golden[0].dir.join(LOG)).expect("readable");
    bytes[batches[5].position as usize + 30] ^= 1;
    fs::write(golden[0].dir.join(LOG), bytes).expect("can be written");
    assert!(inspect(&InspectOptions::of(&golden[0].root)).is_clean());
    let found = plan(&request(&golden[..2])).expect("a plan");
    assert_eq!(kept(&found), kept(&intact));
    assert_eq!(
        found.refusals,
        [Refusal::DataLossNotAccepted { here: 1, needed: 2 }],
        "a start would cut the log"
    );
}

#[test]
fn batch_inside_a_damaged_record_is_no_batch() {
    let golden = three();
    let mut batches = read_log(&golden[0]);
    let last = batches.last().expect("a batch");
    let base = last.base_offset();
    let mut outer =
        encode_data_batch(base, last.header.partition_leader_epoch, 1, &[&last.bytes]).to_vec();
    outer[30] ^= 1;
    for missing in [0, 1] {
        batches.last_mut().expect("a batch").bytes = outer[..outer.len() - missing].to_vec().into();
        write_segment(&golden[0], &batches);
        assert_eq!(plan(&request(&golden[..1])).expect("a plan").end.offset, base);
    }
}

/// Two nodes have the same records. The first log is damaged in the middle, and the second has a torn end.
fn damaged_and_torn() -> [Golden; 3] {
    let golden = three();
    let mut bytes = fs::read(golden[0].dir.join(LOG)).expect("readable");
    fs::write(golden[1].dir.join(LOG), [&bytes[..], &[0; 5]].concat()).expect("can be written");
    bytes[read_log(&golden[0])[5].position as usize + 30] ^= 1;
    fs::write(golden[0].dir.join(LOG), bytes).expect("can be written");
    golden
}

#[test]
fn crashed_node_is_preferred_to_a_bad_disk() {
    let golden = damaged_and_torn();
    assert_eq!(plan(&request(&golden[..2])).expect("a plan").target().directory, golden[1].root);
}

#[test]
fn log_that_is_cut_at_its_damage_ends_the_plan() {
    let golden = damaged_and_torn();
    let found = plan(&request(&golden[..2])).expect("a plan");
    write_segment(&golden[0], &read_log(&three()[0])[..5]);
    assert!(matches!(execute(&found, None, "T", 1000), Err(ExecuteError::Changed { .. })));
}
