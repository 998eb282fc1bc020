//! `quorate verify` with brokers that fail, producers that do harm, and operators that make mistakes.

use crate::scripted_brokers::{Brokers, Fault, State};
use crate::support::Process;
use bytes::Bytes;
use quorate_base::Uuid;
use quorate_client::records::Compression;
use quorate_protocol::ErrorCode;
use quorate_protocol::batch::{
    TopicRecord, encode_topic_batch, encode_topic_records, with_position,
};
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// The time of offset 0. Each offset is a millisecond later.
const TIME: i64 = 1_700_000_000_000;
const DENIED: Fault = Fault::Error(ErrorCode::TopicAuthorizationFailed);

fn batch(offset: i64, record: TopicRecord) -> Bytes {
    let records = [TopicRecord { timestamp_ms: TIME + offset, ..record }];
    let packed = Compression::Zstd.compress(&encode_topic_records(&records)).unwrap();
    with_position(
        &encode_topic_batch(&records, &packed, Compression::Zstd.codec(), None),
        offset,
        1,
    )
}

fn keyed(key: i64) -> TopicRecord {
    TopicRecord { key: Some(key.to_string().into()), value: Some("v".into()), ..Default::default() }
}

fn log(records: i64) -> Vec<Bytes> {
    (0..records).map(|offset| batch(offset, keyed(offset))).collect()
}

fn flip(state: &mut State, broker: usize, at: usize) {
    let mut bytes = state.logs[broker][at].to_vec();
    bytes[65] ^= 1;
    state.logs[broker][at] = bytes.into();
}

fn command(brokers: &Brokers) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["verify", "--bootstrap-server", &brokers.address()]);
    command
}

#[track_caller]
fn expect(brokers: &Brokers, args: &[&str], exit_code: i32, text: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let out = || file.as_file().try_clone().unwrap();
    let child = command(brokers).args(args).stdout(out()).stderr(out()).spawn().unwrap();
    let (code, said) = (Process(child).exit_code(), fs::read_to_string(&file).unwrap());
    assert!(code == Some(exit_code) && said.contains(text), "{code:?}: {said}");
}

#[test]
fn no_failure_hangs_or_passes_for_identical() {
    let faults = [
        (Fault::Closes, 1),
        (Fault::Error(ErrorCode::CorruptMessage), 1),
        (Fault::Error(ErrorCode::InvalidRecord), 1),
        (Fault::Error(ErrorCode::KafkaStorageError), 4),
        (Fault::Error(ErrorCode::NotLeaderOrFollower), 4),
        (Fault::Error(ErrorCode::OffsetOutOfRange), 4),
        (Fault::Hangs, 4),
        (Fault::Throttles, 4),
        (DENIED, 4),
    ];
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "request.timeout.ms=6000").unwrap();
    let args = ["--command-config", file.path().to_str().unwrap()];
    // All at once, because most of them wait for the broker.
    std::thread::scope(|scope| {
        for (fault, code) in faults {
            for (offsets, code) in [(0..1, code), (4..6, code), (0..99, 4)] {
                let thread = std::thread::Builder::new().name(format!("{fault:?} at {offsets:?}"));
                let case = move || {
                    let brokers = Brokers::start(3, &log(10));
                    brokers.on_fetch(move |_, id, at| {
                        (id == 1 && offsets.contains(&at)).then_some(fault)
                    });
                    let text = if code == 1 { "broker 1 is damaged" } else { "broker 1 cannot be" };
                    expect(&brokers, &args, code, text);
                };
                thread.spawn_scoped(scope, case).unwrap();
            }
        }
    });
}

#[test]
fn resume_skips_only_what_all_replicas_agreed_on() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let resume = ["--resume", path.to_str().unwrap()];
    let brokers = Brokers::start(3, &log(50));
    flip(&mut brokers.state(), 2, 3);
    brokers.on_fetch(|_, id, _| (id == 2).then_some(DENIED));
    // So slowly that the position is due to be written.
    expect(&brokers, &[&resume[..], &["--rate", "0.0012"]].concat(), 4, "READ");
    brokers.on_fetch(|_, _, _| None);
    expect(&brokers, &resume, 1, "offset 3: the data of broker 2 is damaged");
}

#[test]
fn resume_trusts_no_damaged_or_foreign_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let resume = ["--resume", path.to_str().unwrap()];
    let brokers = Brokers::start(3, &log(30));
    brokers.on_fetch(|_, _, at| (at >= 28).then_some(DENIED));
    expect(&brokers, &[&resume[..], &["--rate", "0.001"]].concat(), 4, "READ");
    let written = fs::read_to_string(&path).unwrap();
    brokers.on_fetch(|_, _, _| None);
    flip(&mut brokers.state(), 2, 0);
    let with = |text: &str, code, said| {
        fs::write(&path, text).unwrap();
        expect(&brokers, &resume, code, said);
    };
    with(&written, 0, "identical");
    with(&written.replace(" 0 ", " 0 9"), 1, "damaged");
    brokers.state().replicas = vec![0, 2];
    with(&written, 1, "damaged");
    brokers.state().cluster_id = "other";
    with(&written, 2, "belongs to");
    with("node.id=1\n", 2, "belongs to");
    expect(&brokers, &["--resume", "/dev/zero"], 4, "no regular file");
}

#[test]
fn lost_records_without_keys_need_no_policy() {
    let log: Vec<_> = (0..5).map(|at| batch(at, TopicRecord { key: None, ..keyed(0) })).collect();
    let brokers = Brokers::start(3, &log);
    brokers.state().policy = None;
    brokers.state().logs[1].remove(2);
    expect(&brokers, &[], 1, "offset 2: records are missing on broker 1");
}

#[test]
fn oldest_records_are_compared_where_they_exist() {
    let brokers = Brokers::start(3, &log(10));
    brokers.state().starts[2] = 8;
    expect(&brokers, &[], 0, "identical");
    flip(&mut brokers.state(), 1, 3);
    expect(&brokers, &[], 1, "offset 3: the data of broker 1 is damaged");
}

#[test]
fn since_finds_what_the_leader_has_lost() {
    let brokers = Brokers::start(3, &log(10));
    brokers.state().logs[0].drain(3..7);
    expect(&brokers, &["--since", &(TIME + 5).to_string()], 1, "offsets 5 to 6");
    expect(&brokers, &["--since", &(TIME + 7).to_string()], 0, "in the chosen records");
}

#[test]
fn options_that_compare_nothing_do_not_succeed() {
    let brokers = Brokers::start(2, &log(10));
    flip(&mut brokers.state(), 1, 3);
    expect(&brokers, &["--sample", "0.0001"], 1, "damaged");
    for args in [["--since", "2999-01-01"], ["--rate", "1e-300"], ["--sample", "NaN"]] {
        expect(&brokers, &args, 2, args[0]);
    }
}

#[test]
fn passing_damage_hides_no_lasting_damage() {
    let brokers = Brokers::start(2, &log(210));
    (0..105).for_each(|at| flip(&mut brokers.state(), 1, 2 * at));
    brokers.on_fetch(|state, id, at| {
        if id == 1 && at > 204 {
            state.logs[1] = [&state.logs[0][..200], &state.logs[1][200..]].concat();
        }
        None
    });
    expect(&brokers, &[], 4, "compare it again");
}

#[test]
fn partition_that_changes_meanwhile_is_followed() {
    let case = |change: fn(&mut State), code, text| {
        let brokers = Brokers::start(3, &log(10));
        brokers.state().replicas = vec![0, 1];
        flip(&mut brokers.state(), 2, 1);
        brokers.on_fetch(move |state, _, at| {
            if at == 4 {
                change(state);
            }
            None
        });
        expect(&brokers, &[], code, text);
    };
    case(|it| it.replicas = vec![2, 0], 1, "broker 2 (leader): damaged");
    case(|it| it.topic_id = Uuid::from_u128(78), 0, "identical");
    case(|it| it.replicas.clear(), 4, "it was deleted meanwhile");
}

#[test]
fn compression_bomb_is_no_damage() {
    let large = TopicRecord { value: Some(vec![0; 65 << 20].into()), ..keyed(0) };
    let headers = TopicRecord { headers: vec![Default::default(); 300_000], ..keyed(0) };
    for bomb in [large, headers] {
        let brokers = Brokers::start(3, &[batch(0, bomb), batch(1, keyed(0))]);
        brokers.state().policy = Some("compact");
        expect(&brokers, &[], 0, "identical");
        brokers.state().logs[1].remove(0);
        expect(&brokers, &[], 4, "the records at offset 0 were not compared");
    }
}

#[test]
fn compacted_topic_is_compared_despite_stuck_replica() {
    let mut log = log(10);
    log[8] = batch(8, keyed(1));
    let brokers = Brokers::start(3, &log);
    brokers.state().policy = Some("compact");
    brokers.state().marks[2] = 5;
    // Offset 1 is replaced by one that broker 2 never gets. Offset 2 is lost.
    brokers.state().logs[0].drain(1..3);
    expect(&brokers, &[], 1, "offset 2: records are missing on broker 0");
}

#[test]
fn repair_keeps_records_without_another_copy() {
    let case = |damage: fn(&mut State), why| {
        let brokers = Brokers::start(3, &log(10));
        damage(&mut brokers.state());
        expect(&brokers, &["--repair"], 1, why);
    };
    let oldest_only_on_leader = |it: &mut State| {
        it.starts = vec![0, 4, 4];
        flip(it, 0, 6);
    };
    case(oldest_only_on_leader, "lacks the records before offset 4");
    let lost_by_majority = |it: &mut State| {
        it.policy = Some("compact");
        it.logs[0].remove(3);
        it.logs[1].remove(3);
    };
    case(lost_by_majority, "the records at offset 3 are only on broker 2");
    let damage_and_tie = |it: &mut State| {
        it.logs[1][3] = batch(3, keyed(99));
        flip(it, 2, 3);
    };
    case(damage_and_tie, "no majority tells");
    let oldest_only_on_damaged = |it: &mut State| {
        it.policy = Some("compact,delete");
        it.starts = vec![0, 0, 4];
        it.logs[0].remove(1);
        flip(it, 1, 6);
    };
    case(oldest_only_on_damaged, "only some replicas have the record at offset 1");
    let only_copy_is_damaged = |it: &mut State| {
        it.policy = Some("compact");
        it.logs[0].remove(3);
        it.logs[1].remove(3);
        flip(it, 2, 3);
    };
    case(only_copy_is_damaged, "no replica has a readable copy");
    let short_one_has_it = |it: &mut State| {
        it.starts = vec![0, 0, 6];
        it.logs[1].truncate(4);
        it.marks[1] = 4;
        it.logs[0].remove(2);
    };
    case(short_one_has_it, "lacks the records before offset 6");
}

#[test]
fn unwritable_output_is_no_difference() {
    let brokers = Brokers::start(2, &log(3));
    brokers.state().policy = None;
    let full = || fs::File::options().write(true).open("/dev/full").unwrap();
    assert_eq!(command(&brokers).stdout(full()).output().unwrap().status.code(), Some(4));
    assert_eq!(command(&brokers).stderr(full()).output().unwrap().status.code(), Some(0));
}

#[test]
fn tiered_segments_are_neither_read_nor_missed() {
    let brokers = Brokers::start(3, &log(10));
    brokers.state().is_tiered = true;
    for (id, start) in [2, 6, 4].into_iter().enumerate() {
        let mut state = brokers.state();
        state.starts[id] = start;
        state.logs[id].drain(..start as usize);
    }
    brokers.on_fetch(|state, id, offset| {
        assert!(offset >= state.starts[id], "broker {id} would read remote storage");
        None
    });
    expect(&brokers, &[], 0, "identical");
    flip(&mut brokers.state(), 2, 3);
    expect(&brokers, &[], 1, "broker 2 is damaged");
}

#[test]
fn lost_tombstone_is_told_from_an_expired_one() {
    let tombstone = |offset| batch(offset, TopicRecord { value: None, ..keyed(1) });
    let mut log = log(6);
    log[3] = tombstone(3);
    for policy in [Some("compact"), None] {
        let brokers = Brokers::start(3, &log);
        brokers.state().policy = policy;
        // It has expired on broker 0, after the value. Broker 1 has lost it, and still has the value.
        brokers.state().logs[0].remove(3);
        brokers.state().logs[0].remove(1);
        expect(&brokers, &[], 0, "identical");
        brokers.state().logs[1].remove(3);
        expect(
            &brokers,
            &[],
            1,
            "offset 3: records are missing on broker 1\n  broker 1: no tombstone",
        );
    }
    // No value is left, but the tombstone is too young.
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let young = [TopicRecord { value: None, timestamp_ms: now_ms, ..keyed(9) }];
    log[4] =
        with_position(&encode_topic_batch(&young, &encode_topic_records(&young), 0, None), 4, 1);
    let brokers = Brokers::start(2, &log);
    brokers.state().policy = Some("compact");
    brokers.state().logs[1].remove(4);
    let with = |retention, ahead, code, text| {
        let names = ["delete.retention.ms", "message.timestamp.after.max.ms"];
        brokers.state().configs[1] = names.into_iter().zip([retention, ahead]).collect();
        expect(&brokers, &[], code, text);
    };
    with("86400000", "3600000", 1, "consumers miss that these keys were deleted");
    // A producer whose clock is ahead may have written it long ago.
    with("600000", "3600000", 0, "identical");
    with("86400000", "9223372036854775807", 0, "identical");
}

#[test]
fn records_with_one_copy_are_checked_for_damage() {
    let brokers = Brokers::start(3, &log(10));
    brokers.state().starts = vec![0, 4, 4];
    flip(&mut brokers.state(), 0, 2);
    expect(&brokers, &[], 1, "offset 2: the data of broker 0 is damaged");
    // The followers refuse the damaged batch.
    let brokers = Brokers::start(3, &log(10));
    brokers.state().marks = vec![10, 6, 6];
    flip(&mut brokers.state(), 0, 6);
    expect(&brokers, &["--repair"], 1, "the copies on brokers 0, 1 and 2 are all wrong somewhere");
}

#[test]
fn high_watermark_that_stands_still_is_no_success() {
    let brokers = Brokers::start(3, &log(10));
    brokers.state().uncommitted = 5;
    expect(&brokers, &[], 4, "broker 0 has records up to offset 14, but the high watermark stays");
}

#[test]
fn lost_end_below_the_high_watermark_is_named() {
    for policy in ["delete", "compact"] {
        let brokers = Brokers::start(3, &log(10));
        brokers.state().policy = Some(policy);
        brokers.state().logs[1].truncate(7);
        expect(&brokers, &[], 1, "offsets 7 to 9: records are missing on broker 1");
    }
}

#[test]
fn damage_behind_a_gap_takes_few_reads() {
    // With a wrong checksum, the header says where the batch is. With a wrong format, nothing does.
    for (byte, place) in [(65, "offset 500: the data of broker 1"), (16, "broker 1 is damaged")] {
        let log: Vec<_> = (0..502).map(|at| batch(at, keyed(at / 501))).collect();
        let brokers = Brokers::start(3, &log);
        brokers.state().policy = Some("compact");
        let mut damaged = log[500].to_vec();
        damaged[byte] ^= 1;
        brokers.state().logs[1] = vec![damaged.into(), log[501].clone()];
        let reads = Arc::new(AtomicUsize::new(0));
        let count = reads.clone();
        brokers.on_fetch(move |_, id, _| {
            count.fetch_add(usize::from(id == 1), Ordering::Relaxed);
            None
        });
        expect(&brokers, &[], 1, place);
        assert!(reads.load(Ordering::Relaxed) < 80, "{reads:?} reads");
    }
}

#[test]
fn hundred_differences_hide_no_last_copy() {
    let brokers = Brokers::start(3, &log(220));
    brokers.state().policy = Some("compact");
    (0..105).for_each(|at| flip(&mut brokers.state(), 2, 2 * at));
    flip(&mut brokers.state(), 2, 215);
    brokers.state().logs[0].remove(215);
    brokers.state().logs[1].remove(215);
    expect(&brokers, &["--repair"], 1, "no replica has a readable copy of offset 215");
}

#[test]
fn slow_comparison_says_how_long_it_will_take() {
    let log = log(80);
    let brokers = Brokers::start(2, &log);
    // All of it takes twelve seconds at this rate, and the first line comes after ten.
    let megabytes = 2.0 * log.concat().len() as f64 / 1e6;
    let rate = (megabytes / 12.0).to_string();
    expect(&brokers, &["--rate", &rate], 0, " s left");
}

#[test]
fn one_address_for_two_brokers_is_no_success() {
    let brokers = Brokers::start(2, &log(10));
    let port = brokers.state().ports[0];
    brokers.state().ports[1] = port;
    expect(&brokers, &[], 4, "both advertise");
}

#[test]
fn resumed_comparison_keeps_its_first_time() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let args = ["--resume", path.to_str().unwrap(), "--since", "1h"];
    let brokers = Brokers::start(2, &log(10));
    flip(&mut brokers.state(), 1, 3);
    brokers.on_fetch(|_, _, _| Some(DENIED));
    expect(&brokers, &args, 4, "READ");
    brokers.on_fetch(|_, _, _| None);
    let options = fs::read_to_string(&path).unwrap().lines().next().unwrap().to_owned();
    fs::write(&path, format!("{options}\nstarted {TIME}.\n")).unwrap();
    expect(&brokers, &args, 1, "offset 3");
}

/// With the usual wait for each partition, each would pass the test's deadline.
#[test]
fn slow_broker_is_not_awaited_in_every_partition() {
    let start = || {
        let brokers = Brokers::start(2, &log(10));
        brokers.state().partitions = 10;
        brokers
    };
    let (lagging, hanging) = (start(), start());
    let (slow, mut fetches) = (start(), 0);
    slow.on_fetch(move |_, id, at| {
        fetches += usize::from(id == 1 && at > 0);
        (id == 1 && at > 0 && fetches % 2 == 1).then_some(Fault::Hangs)
    });
    lagging.state().marks[1] = 5;
    hanging.on_fetch(|_, id, at| (id == 1 && at == 4).then_some(Fault::Hangs));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "request.timeout.ms=6000").unwrap();
    let args = ["--command-config", file.path().to_str().unwrap()];
    std::thread::scope(|scope| {
        scope.spawn(|| expect(&lagging, &[], 4, "it lags in many partitions"));
        scope.spawn(|| expect(&slow, &args, 4, "orders-9: not finished"));
        expect(&hanging, &args, 4, "orders-9: not finished");
    });
}

/// A broker finds an offset in the segment that begins with it. A reader that continues from an earlier offset gets the rest of
/// the old segment.
#[test]
fn bytes_behind_a_segment_are_found() {
    let stale = batch(3, keyed(99));
    for (rest, text) in
        [(stale, "broker 1 has other records"), (vec![0; 99].into(), "broker 1 is damaged")]
    {
        let brokers = Brokers::start(3, &log(10));
        let last = brokers.state().logs[1][2].clone();
        brokers.state().logs[1][2] = [last, rest].concat().into();
        expect(&brokers, &[], 1, text);
    }
}

#[test]
fn lost_first_segment_is_told_from_retention() {
    let case = |policy, [bytes, ms]: [&'static str; 2], starts: [i64; 3], code| {
        let brokers = Brokers::start(3, &log(10));
        brokers.state().policy = Some(policy);
        brokers.state().configs = vec![vec![("retention.bytes", bytes), ("retention.ms", ms)]; 3];
        for (id, start) in starts.into_iter().enumerate() {
            brokers.state().starts[id] = start;
            brokers.state().logs[id].drain(..start as usize);
        }
        let text =
            if code == 0 { "identical" } else { "offsets 0 to 3: records are missing on broker" };
        expect(&brokers, &[], code, text);
    };
    case("compact", ["-1", "1000"], [0, 4, 0], 1);
    case("compact", ["-1", "1000"], [0, 4, 4], 1);
    case("delete", ["-1", "-1"], [0, 4, 0], 1);
    case("delete", ["-1", "9000000000000"], [0, 4, 0], 1);
    case("delete", ["-1", "1000"], [0, 4, 0], 0);
    case("compact,delete", ["1000", "-1"], [0, 4, 0], 0);
    // A client has deleted them, and a follower does not know it yet.
    case("delete", ["-1", "-1"], [4, 4, 0], 0);
}

#[test]
fn deleted_journal_does_not_hide_the_result() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let brokers = Brokers::start(2, &log(10));
    flip(&mut brokers.state(), 1, 3);
    let deleted = path.clone();
    brokers.on_fetch(move |_, _, _| {
        let _ = fs::remove_file(&deleted);
        None
    });
    expect(&brokers, &["--json", "--resume", path.to_str().unwrap()], 1, "\"kind\":\"damaged\"");
}
