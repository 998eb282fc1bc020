//! Compares logs with planted differences, and logs that differ as those of healthy replicas do.
use crate::brokers::{Log, blamed, feed, read, run};
use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use quorate_base::NodeId;
use quorate_protocol::batch::{
    Batch, BatchProducer, TopicRecord, encode_topic_batch, encode_topic_records, with_position,
};
use quorate_verify::{Cleanup, Comparer, Difference, Held, Kind};
use std::collections::BTreeMap;

fn record(key: &str, value: Option<&str>) -> TopicRecord {
    TopicRecord {
        key: Some(key.to_owned().into()),
        value: value.map(|it| it.to_owned().into()),
        ..Default::default()
    }
}

fn batch(base: i64, epoch: i32, records: &[TopicRecord]) -> Bytes {
    let bytes = encode_topic_batch(records, &encode_topic_records(records), 0, None);
    with_position(&bytes, base, epoch)
}

/// Batches of one record each, with these keys and values; `-` deletes the key.
fn log(records: &[(i64, &str, &str)]) -> Log {
    let one = |(offset, key, value): &(i64, &str, &str)| {
        batch(*offset, 1, &[record(key, Some(*value).filter(|it| *it != "-"))])
    };
    records.iter().map(one).collect()
}

fn short(found: &[Difference]) -> Vec<(i64, i64, Kind, Vec<i32>)> {
    let one = |it: &Difference| {
        (it.first, it.last, it.kind(), it.odd().into_iter().map(|id| id.0).collect())
    };
    found.iter().map(one).collect()
}

const ABC: [(i64, &str, &str); 4] = [(0, "a", "1"), (1, "b", "1"), (2, "a", "2"), (3, "c", "1")];

#[test]
fn each_kind_of_difference_is_found_with_its_replica() {
    let good = log(&ABC);
    let with = |at: usize, other: Option<Bytes>| {
        let mut bad = good.clone();
        match other {
            Some(other) => bad[at] = other,
            None => drop(bad.remove(at)),
        }
        bad
    };
    let mut flipped = BytesMut::from(&good[2][..]);
    let last = flipped.len() - 2;
    flipped[last] ^= 1;
    let mut old = BytesMut::from(&good[1][..]);
    old[16] = 1;
    for (bad, expected) in [
        (with(1, None), (1, 1, Kind::Missing)),
        (with(1, Some(batch(1, 1, &[record("b", Some("9"))]))), (1, 1, Kind::Content)),
        (with(1, Some(batch(1, 2, &[record("b", Some("1"))]))), (1, 1, Kind::Epoch)),
        (with(2, Some(flipped.freeze())), (2, 2, Kind::Damaged)),
        (with(1, Some(old.freeze())), (1, 1, Kind::Damaged)),
    ] {
        for bytes_max in [1, 100, 10_000] {
            let logs = [good.clone(), bad.clone(), good.clone()];
            let outcome = run(&logs, (0, 4), Cleanup::Delete, bytes_max);
            let (first, last, kind) = expected;
            assert_eq!(short(&outcome.differences), [(first, last, kind, vec![2])]);
        }
    }
}

#[test]
fn one_changed_record_in_a_batch_is_named() {
    let records = |value| [record("a", Some("1")), record("b", Some(value)), record("c", None)];
    let logs = ["1", "2"].map(|value| vec![batch(10, 1, &records(value))]);
    let found = run(&logs, (10, 13), Cleanup::Delete, 1000).differences;
    assert_eq!(short(&found), [(11, 11, Kind::Content, vec![])]);
}

#[test]
fn logs_of_two_leaders_are_told_apart_although_batches_overlap() {
    let two = [record("a", None), record("b", None)];
    let one = [record("c", None)];
    let logs = [
        vec![batch(0, 1, &two), batch(2, 1, &two), batch(4, 3, &one)],
        vec![batch(0, 1, &one), batch(1, 2, &two), batch(3, 2, &one), batch(4, 3, &one)],
    ];
    let found = run(&logs, (0, 5), Cleanup::Delete, 1).differences;
    assert_eq!(found.first().map(|it| it.first), Some(0));
    assert_eq!(found.last().map(|it| it.last), Some(3));
    let epochs = found.last().unwrap().copies.values().map(|it| match it {
        Held::Records { epoch, .. } => *epoch,
        _ => -1,
    });
    assert_eq!(epochs.collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn what_differs_in_healthy_clusters_is_no_difference() {
    let full = log(&ABC);
    // Another log start, and records above the lowest high watermark.
    let shorter = full[1..3].to_vec();
    let outcome = run(&[full.clone(), shorter], (1, 3), Cleanup::Delete, 1);
    assert!(outcome.differences.is_empty(), "{outcome:?}");
    // One replica has removed what was replaced.
    let cleaned = log(&[(1, "b", "1"), (2, "a", "2"), (3, "c", "1")]);
    let outcome = run(&[full.clone(), cleaned.clone()], (0, 4), Cleanup::Compact, 1);
    assert!(outcome.differences.is_empty() && outcome.removed.is_empty(), "{outcome:?}");
    // A tombstone has done its work on one of them.
    let deleted = log(&[(0, "a", "1"), (1, "b", "1"), (2, "a", "-"), (3, "c", "1")]);
    let cleaned = log(&[(1, "b", "1"), (3, "c", "1")]);
    let outcome = run(&[deleted, cleaned], (0, 4), Cleanup::Compact, 1);
    assert!(outcome.differences.is_empty() && outcome.removed.is_empty(), "{outcome:?}");
}

#[test]
fn compaction_never_removes_the_last_record_of_a_key() {
    let lossy = log(&[(0, "a", "1"), (2, "a", "2"), (3, "c", "1")]);
    let outcome = run(&[log(&ABC), lossy, log(&ABC)], (0, 4), Cleanup::Compact, 1);
    assert!(outcome.differences.is_empty(), "{outcome:?}");
    assert_eq!(short(&outcome.removed), [(1, 1, Kind::Missing, vec![2])]);
}

#[test]
fn records_of_aborted_transactions_may_be_removed() {
    let producer = BatchProducer { id: 7, epoch: 0, base_sequence: 0, is_transactional: true };
    let data = [record("a", Some("1"))];
    let data = encode_topic_batch(&data, &encode_topic_records(&data), 0, Some(producer));
    let marker = |kind: u8| {
        let marker = [TopicRecord {
            key: Some(Bytes::copy_from_slice(&[0, 0, 0, kind])),
            value: Some(Bytes::from_static(&[0; 6])),
            ..Default::default()
        }];
        // Bit 5 marks control records. It is in the place of the codec's number here.
        let batch =
            encode_topic_batch(&marker, &encode_topic_records(&marker), 0x20, Some(producer));
        with_position(&batch, 1, 1)
    };
    let end = batch(2, 1, &[record("b", None)]);
    for (kind, lost) in [(0, 0), (1, 1)] {
        let full = vec![with_position(&data, 0, 1), marker(kind), end.clone()];
        let cleaned = vec![end.clone()];
        let outcome = run(&[full, cleaned], (0, 3), Cleanup::Compact, 1000);
        assert_eq!(outcome.removed.len(), lost, "{outcome:?}");
    }
}

#[test]
fn a_format_that_no_replica_can_read_ends_the_comparison() {
    let mut old = BytesMut::from(&log(&ABC)[2][..]);
    old[16] = 3;
    let mut log = log(&ABC);
    log[2] = old.freeze();
    let outcome = run(&[log.clone(), log], (0, 4), Cleanup::Delete, 1000);
    assert!(outcome.differences.is_empty(), "{outcome:?}");
    assert_eq!(outcome.stopped.map(|it| it.0), Some(2));
}

/// Removes the records that later ones replace, as far as the cleaner of a replica has come.
fn cleaned(log: &Log, dirty_from: usize) -> Log {
    let key = |batch: &Bytes| {
        let batch = Batch::parse(batch, 0).unwrap();
        batch.records().next().unwrap().unwrap().key
    };
    let keys: Vec<_> = log[..dirty_from].iter().map(key).collect();
    let is_last = |at: &usize| !keys[at + 1..].contains(&keys[*at]);
    let kept = (0..dirty_from).filter(is_last).map(|at| log[at].clone());
    kept.chain(log[dirty_from..].iter().cloned()).collect()
}

proptest! {
    #[test]
    fn planted_damage_is_found_and_nothing_else(
        sizes in prop::collection::vec(1usize..5, 2..30),
        plant in any::<Option<(prop::sample::Index, u8, bool)>>(),
        bytes_max in 1usize..2000,
    ) {
        let (mut good, mut base) = (Log::new(), 0);
        for (at, size) in sizes.iter().enumerate() {
            let records: Vec<_> = (0..*size).map(|i| record(&format!("{at}"), Some(&format!("{i}")))).collect();
            good.push(batch(base, at as i32 / 4, &records));
            base += *size as i64;
        }
        let mut bad = good.clone();
        let mut expected = Vec::new();
        if let Some((at, bit, is_removed)) = plant {
            // After a loss at the end, the high watermark would be lower.
            let at = at.index(good.len() - 1);
            let header = Batch::parse(&good[at], 0).unwrap().header;
            let kind = if is_removed {
                bad.remove(at);
                Kind::Missing
            } else {
                let mut bytes = BytesMut::from(&good[at][..]);
                let place = 61 + usize::from(bit) % (bytes.len() - 61);
                bytes[place] ^= 1 << (bit % 8);
                bad[at] = bytes.freeze();
                Kind::Damaged
            };
            expected.push((header.base_offset, header.last_offset(), kind, vec![3]));
        }
        let outcome = run(&[good.clone(), good, bad], (0, base), Cleanup::Delete, bytes_max);
        prop_assert_eq!(short(&outcome.differences), expected);
    }

    #[test]
    fn compaction_at_other_times_is_no_difference_and_a_loss_is(
        keys in prop::collection::vec(0u8..6, 2..40),
        clean in prop::array::uniform3(any::<prop::sample::Index>()),
        lost in any::<prop::sample::Index>(),
        bytes_max in 1usize..1000,
    ) {
        let full: Log = (0..)
            .zip(&keys)
            .map(|(offset, key)| batch(offset, 1, &[record(&key.to_string(), Some(&offset.to_string()))]))
            .collect();
        let mut logs = clean.map(|it| cleaned(&full, it.index(full.len())));
        let range = (0, keys.len() as i64);
        let outcome = run(&logs, range, Cleanup::Compact, bytes_max);
        prop_assert!(outcome.differences.is_empty() && outcome.removed.is_empty(), "{:?}", outcome);
        // The last record of a key. The log's own last one is never missing below the high watermark.
        let last = |at: &usize| !keys[at + 1..].contains(&keys[*at]);
        let lasts: Vec<usize> = (0..keys.len() - 1).filter(last).collect();
        if !lasts.is_empty() {
            let lost = lasts[lost.index(lasts.len())] as i64;
            logs[1].retain(|it| Batch::parse(it, 0).unwrap().base_offset() != lost);
            let found = run(&logs, range, Cleanup::Compact, bytes_max).removed;
            prop_assert_eq!(short(&found), [(lost, lost, Kind::Missing, vec![2])]);
        }
    }
}

/// Batches with this many records each. All keys differ.
fn sized(sizes: &[usize], epoch: i32) -> Log {
    let mut base = 0;
    let one = |size: &usize| {
        let records: Vec<_> =
            (base..base + size).map(|at| record(&at.to_string(), Some("v"))).collect();
        base += size;
        batch((base - size) as i64, epoch, &records)
    };
    sizes.iter().map(one).collect()
}

fn flip(batch: &Bytes, at: usize, bit: u8) -> Bytes {
    let mut bytes = BytesMut::from(&batch[..]);
    bytes[at] ^= 1 << bit;
    bytes.freeze()
}

#[test]
fn every_flipped_bit_blames_its_replica_alone() {
    let good = sized(&[3, 4, 2, 3], 1);
    for (place, batch) in good.iter().enumerate().take(3) {
        for (at, bit) in (0..batch.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut logs = [good.clone(), good.clone(), good.clone()];
            logs[1][place] = flip(batch, at, bit);
            for (cleanup, bytes_max) in
                [(Cleanup::Delete, 1), (Cleanup::Delete, 999), (Cleanup::Compact, 999)]
            {
                let outcome = run(&logs, (0, 12), cleanup, bytes_max);
                assert_eq!(blamed(&outcome), [2], "batch {place} byte {at} bit {bit}: {outcome:?}");
            }
        }
    }
}

#[test]
fn batches_that_never_align_do_not_pile_up() {
    let logs = [sized(&[2; 100], 1), sized(&[&[1], &[2; 99][..]].concat(), 2)];
    let mut comparer = Comparer::new([NodeId(0), NodeId(1)], (0, 1000), Cleanup::Delete, read);
    let responses = logs.map(|log| [log[..50].concat(), log[50..].concat()].map(Bytes::from));
    for (replica, half) in [(0, 0), (1, 0), (0, 1), (1, 1)] {
        comparer.add(NodeId(replica), responses[replica as usize][half].clone());
    }
    assert!(responses.iter().all(|it| it[0].is_unique()), "the first responses are still kept");
}

/// A record of a transaction, or its end: whether it commits.
fn transactional(offset: i64, id: i64, content: Result<TopicRecord, bool>) -> Bytes {
    let producer = BatchProducer { id, epoch: 0, base_sequence: 0, is_transactional: true };
    let attributes = if content.is_ok() { 0 } else { 0x20 };
    let marker = |commits| record(if commits { "\0\0\0\x01" } else { "\0\0\0\0" }, Some(""));
    let records = [content.unwrap_or_else(marker)];
    let encoded = encode_topic_records(&records);
    with_position(&encode_topic_batch(&records, &encoded, attributes, Some(producer)), offset, 1)
}

proptest! {
    /// A repair copies a replica that is not blamed.
    #[test]
    fn damage_of_one_replica_hides_no_loss_of_another(
        faults in prop::collection::vec(prop::array::uniform2(0u8..4), 1..6),
        bytes_max in 1usize..1000,
    ) {
        let (lost, flipped) = (0, 1);
        let good = sized(&vec![2; faults.len() + 1], 1);
        let logs: [Log; 2] = [0, 1].map(|replica| {
            let copy = |(at, batch): (usize, &Bytes)| match faults.get(at).map(|it| it[replica]) {
                Some(it) if it == lost => None,
                Some(it) if it == flipped => Some(flip(batch, 65, 0)),
                _ => Some(batch.clone()),
            };
            good.iter().enumerate().filter_map(copy).collect()
        });
        let outcome = run(&logs, (0, 2 * good.len() as i64), Cleanup::Delete, bytes_max);
        for replica in [0, 1] {
            let is_blamed = blamed(&outcome).contains(&(replica as i32 + 1));
            let is_worse = faults.iter().any(|it| it[replica] <= flipped && it[1 - replica] != lost);
            prop_assert!(is_blamed || !is_worse || outcome.stopped.is_some(), "{:?}", outcome);
            prop_assert!(!is_blamed || logs[replica] != good, "{:?}", outcome);
        }
    }

    /// Producer 0 has no transactions. Those of 1 and 2 overlap, and end with the log.
    #[test]
    fn only_committed_records_replace_others(
        records in prop::collection::vec((0usize..3, 0u8..3, any::<bool>(), any::<bool>()), 1..12),
        commits in any::<[bool; 2]>(),
    ) {
        let (mut full, mut other, mut lacks_last) = (Log::new(), Log::new(), BTreeMap::new());
        for (offset, &(producer, key, has_value, is_kept)) in (0..).zip(&records) {
            let record = record(&key.to_string(), has_value.then_some("v"));
            full.push(match producer {
                0 => batch(offset, 1, &[record]),
                _ => transactional(offset, producer as i64, Ok(record)),
            });
            other.extend(full.last().filter(|_| is_kept).cloned());
            if producer == 0 || commits[producer - 1] {
                lacks_last.insert(key, has_value && !is_kept);
            }
        }
        for (producer, commits) in (1..).zip(commits) {
            full.push(transactional(full.len() as i64, producer, Err(commits)));
            other.extend(full.last().cloned());
        }
        let range = (0, full.len() as i64);
        let found = run(&[full, other], range, Cleanup::Compact, 300).removed;
        let lost: i64 = found.iter().map(|it| it.last - it.first + 1).sum();
        prop_assert_eq!(lost as usize, lacks_last.values().filter(|it| **it).count());
    }
}

#[test]
fn header_names_that_a_cleaner_rewrites_are_the_same() {
    let with = |name: &'static [u8]| {
        let headers = vec![(Bytes::from_static(name), None)];
        vec![batch(0, 1, &[TopicRecord { headers, ..record("a", Some("1")) }])]
    };
    let differ = |a, b| run(&[with(a), with(b)], (0, 1), Cleanup::Compact, 999).differences.len();
    assert_eq!(differ(b"caf\xe9", "caf\u{fffd}".as_bytes()), 0);
    assert_eq!(differ(b"\xed\xa0\x80!", "\u{fffd}!".as_bytes()), 0);
    assert_eq!(differ(b"caf", b"caff"), 1);
}

#[test]
fn damaged_copy_has_no_vote_on_a_missing_record() {
    let mut logs = [log(&ABC), log(&ABC), log(&ABC)];
    logs[0].remove(1);
    logs[1][1] = flip(&logs[1][1], 65, 0);
    let found = run(&logs, (0, 4), Cleanup::Compact, 999).removed;
    assert_eq!(short(&found), [(1, 1, Kind::Missing, vec![])]);
}

#[test]
fn wrong_checksum_on_all_replicas_is_damage() {
    let mut logs = [log(&ABC), log(&ABC)];
    logs.iter_mut().for_each(|log| log[1] = flip(&log[1], 65, 0));
    logs[1].remove(2);
    let found = run(&logs, (0, 4), Cleanup::Delete, 999).differences;
    assert_eq!(short(&found), [(1, 1, Kind::Damaged, vec![1, 2]), (2, 2, Kind::Missing, vec![2])]);
}

#[test]
fn stale_batch_is_found_although_it_is_cut() {
    let good = log(&ABC);
    let stale = batch(1, 0, &[record("b", Some("stale"))]);
    let mut comparer = Comparer::new([NodeId(1), NodeId(2)], (0, 4), Cleanup::Delete, read);
    comparer.add(NodeId(2), [&good[0], &stale[..65]].concat().into());
    let found = feed(comparer, &[good.clone(), good], 999).differences;
    assert_eq!(short(&found), [(1, 1, Kind::Damaged, vec![2])]);
}

#[test]
fn messages_in_old_formats_are_compared_as_bytes() {
    // Format 0 with the key "a" and the value "1", and its checksum.
    let message = b"\x56\xcf\x20\x5f\0\0\0\0\0\x01a\0\0\0\x011";
    let old = Bytes::from([&0i64.to_be_bytes()[..], &16i32.to_be_bytes(), message].concat());
    let compare = |firsts: [&Bytes; 2], cleanup| {
        let mut comparer = Comparer::new([NodeId(1), NodeId(2)], (0, 4), cleanup, read);
        let mut logs = [log(&ABC), log(&ABC)];
        logs[1][2] = flip(&logs[1][2], 65, 0);
        for (replica, (first, log)) in (1..).map(NodeId).zip(firsts.into_iter().zip(&logs)) {
            comparer.add(replica, [&first[..], &log[1..].concat()].concat().into());
        }
        let outcome = feed(comparer, &logs, 999);
        let damaged: Vec<i64> = outcome.differences.iter().map(|it| it.first).collect();
        (damaged, outcome.unread.is_some())
    };
    assert_eq!(compare([&old, &old], Cleanup::Delete), (vec![2], false));
    assert_eq!(compare([&old, &flip(&old, 27, 0)], Cleanup::Delete).0, [0, 2]);
    // The cleaner of Kafka 4 converts them.
    assert_eq!(compare([&old, &log(&ABC)[0]], Cleanup::Compact), (vec![2], true));
}

#[test]
fn few_zeros_are_no_cut_batch() {
    let good = log(&ABC);
    for zeros in 12..70 {
        let mut comparer = Comparer::new([NodeId(1), NodeId(2)], (0, 4), Cleanup::Delete, read);
        comparer.add(NodeId(2), [&good[0][..], &vec![0; zeros]].concat().into());
        assert_eq!(blamed(&feed(comparer, &[good.clone(), good.clone()], 999)), [2], "{zeros}");
    }
}
