//! `recover` with a majority of the voters, whose disks are old copies.

use crate::golden::Golden;
use crate::recovery_of_bad_disks::{LOG, read_log, request, three, write_segment};
use quorate_base::Uuid;
use quorate_inspect::recover::{Refusal, plan};
use quorate_inspect::{InspectOptions, inspect};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{encode_control_batch, encode_data_batch};
use quorate_protocol::control::ControlRecord;
use quorate_protocol::records::{PartitionRecord, TopicRecord};
use quorate_storage::{CommittedStore, FileDisk};
use std::fs;
use std::io::Write;
use std::sync::Arc;

fn end(it: &Golden) -> quorate_base::OffsetAndEpoch {
    inspect(&InspectOptions::of(&it.root)).log_end()
}

fn append(it: &Golden, batch: &[u8]) {
    let mut file = fs::OpenOptions::new().append(true).open(it.dir.join(LOG)).unwrap();
    file.write_all(batch).unwrap();
}

/// What shows that the disks are old. `None` if `recover` advises to start them.
fn proof(golden: &[Golden]) -> Option<String> {
    let found = plan(&request(golden)).unwrap();
    let is_broken = |it: &Refusal| matches!(it, Refusal::NotReplayable { .. });
    assert!(!found.refusals.iter().any(is_broken), "{:?}", found.refusals);
    let advises_start =
        found.refusals.iter().any(|it| matches!(it, Refusal::MajorityAvailable { .. }));
    let proof = found.may_lose.into_iter().find(|it| it.contains("are old copies"));
    assert_eq!(advises_start, proof.is_none(), "{proof:?}");
    proof
}

#[test]
fn voter_shows_commits_that_the_majority_lacks() {
    let golden = three();
    let cut = |it: &Golden| write_segment(it, &read_log(it)[..5]);
    let common = golden.iter().map(end).min().unwrap();
    CommittedStore::new(Arc::new(FileDisk), &golden[2].root).save(common).unwrap();
    cut(&golden[0]);
    assert_eq!(proof(&golden), None, "one voter may be behind");
    cut(&golden[1]);
    assert!(proof(&golden).unwrap().contains("knows later records that were committed"));
}

#[test]
fn lost_log_and_slow_voter_are_no_old_copies() {
    let golden = three();
    let common = golden.iter().map(end).min().unwrap();
    CommittedStore::new(Arc::new(FileDisk), &golden[2].root).save(common).unwrap();
    write_segment(&golden[0], &read_log(&golden[0])[..5]);
    fs::write(golden[1].dir.join(LOG), "").unwrap();
    assert_eq!(proof(&golden), None);
}

#[test]
fn record_shows_an_epoch_that_the_majority_has_not_seen() {
    let golden = three();
    let offset = end(&golden[2]).offset;
    append(&golden[2], &encode_control_batch(offset, 2, 0, &[ControlRecord::KRaftVersion(1)]));
    assert!(proof(&golden).unwrap().contains("has records of epoch 2"));
    let state = golden[0].dir.join("quorum-state");
    let voted = fs::read_to_string(&state).unwrap().replace("Epoch\":1", "Epoch\":2");
    fs::write(&state, voted).unwrap();
    assert_eq!(proof(&golden), None, "it may have been elected");
    fs::remove_file(&state).unwrap();
    let found = plan(&request(&golden)).unwrap();
    assert!(
        !found.may_lose.iter().any(|it| it.contains("are old copies")),
        "that vote is not known"
    );
}

#[test]
fn folder_of_a_later_partition_shows_a_commit() {
    let golden = three();
    let longest = golden.iter().max_by_key(|it| end(it)).unwrap();
    let (name, topic_id) = ("orders".into(), Uuid::from_u128(77));
    let partition = PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas: vec![101],
        isr: vec![101],
        leader: 101,
        ..Default::default()
    };
    let records: [MetadataRecord; 2] =
        [TopicRecord { name, topic_id, ..Default::default() }.into(), partition.into()];
    let values = records.map(|it| it.encode_framed(0).unwrap());
    append(longest, &encode_data_batch(end(longest).offset, 1, 0, &values));
    assert_eq!(proof(&golden), None, "it may be uncommitted");
    fs::create_dir(longest.root.join("orders-0")).unwrap();
    assert!(proof(&golden).unwrap().contains("has created partition orders-0"));
}
