//! Runs `recover` on directories that real Kafka wrote, and checks what it chooses, writes and refuses.
//! `interop/tests/recover.rs` checks that nodes start on the result.

use crate::golden::Golden;
use quorate_base::{
    Attempt, CommittedMark, NodeId, OffsetAndEpoch, Prng, RECOVERY_EPOCH_MARGIN,
    RESTORE_OFFSET_MARGIN, Uuid,
};
use quorate_inspect::recover::{
    EndpointChange, ExecuteError, NewVoters, PRODUCER_ID_MARGIN, Plan, PlanError, Refusal, Request,
    execute, plan,
};
use quorate_inspect::{InspectOptions, Inspection, inspect, voter_ids};
use quorate_metadata::Image;
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{encode_control_batch, encode_data_batch};
use quorate_protocol::control::ControlRecord;
use quorate_protocol::records::{BeginTransactionRecord, TopicRecord};
use quorate_storage::{
    BOOTSTRAP_SNAPSHOT_ID, CommittedStore, Disk, ElectionState, FileDisk, QuorumStateVersion,
    SnapshotVoters, Snapshots, VoteStore,
};
use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const KILLED: [&str; 3] = [
    "4.3.0-3controllers-killed9/c1",
    "4.3.0-3controllers-killed9/c2",
    "4.3.0-3controllers-killed9/c3",
];
const ATTEMPT: Attempt = Attempt::from_number(1_800_000_000);
const LOG: &str = "00000000000000000000.log";

fn request(directories: &[&Golden]) -> Request {
    let directories = directories.iter().map(|it| it.root.clone()).collect();
    Request { directories, attempt: ATTEMPT, ..Request::default() }
}

fn look(golden: &Golden) -> Inspection {
    inspect(&InspectOptions::of(&golden.root))
}

fn run(plan: &Plan) -> Vec<PathBuf> {
    execute(plan, None, "T", 1000).expect("can be written").backups
}

/// The number of added records: one per partition and unfenced broker, and one for producer ids.
fn raising(plan: &Plan) -> i64 {
    let kept = plan.source().inspection.log.image.iter();
    let unfenced = kept.flat_map(|it| it.image.cluster.brokers()).filter(|it| !it.fenced).count();
    plan.raise().map_or(0, |it| (it.partitions + unfenced + 1) as i64)
}

/// Truncates the log after this many batches.
fn shorten(golden: &Golden, batches: usize) {
    let path = golden.dir.join(LOG);
    let bytes = bytes::Bytes::from(fs::read(&path).expect("readable"));
    let kept = quorate_protocol::batch::batches(bytes.clone()).take(batches);
    let end: usize = kept.map(|batch| batch.expect("whole").header.size()).sum();
    fs::write(path, &bytes[..end]).expect("can be written");
}

#[test]
fn a_lone_survivor_becomes_the_only_voter_in_a_far_later_epoch() {
    let survivor = Golden::new(KILLED[1]);
    let before = look(&survivor);
    let found = plan(&request(&[&survivor])).expect("a plan");
    assert_eq!(found.end, OffsetAndEpoch { offset: 42, epoch: 1 });
    assert_eq!(found.epoch, ATTEMPT.leader_epoch());
    assert_eq!(found.new_voters.ids(), [NodeId(2)]);
    assert_eq!(found.old_voters.len(), 3);
    assert_eq!(found.refusals, [Refusal::DataLossNotAccepted { here: 1, needed: 2 }]);
    assert_eq!(found.old_addresses.len(), 3);
    assert!(found.may_lose[0].contains("after offset 41"), "{:?}", found.may_lose);

    let backups = run(&found);
    let after = look(&survivor);
    let codes: Vec<_> = after.findings.iter().map(|it| it.kind.text().code).collect();
    assert_eq!(codes, ["voters-replaced", "no-epoch-checkpoint"], "{}", after.to_text());
    let raise = found.raise().expect("something may be lost");
    let offset = 45 + raising(&found);
    assert_eq!(after.log_end(), OffsetAndEpoch { offset, epoch: found.epoch });
    let voters = after.log.voters.as_ref().expect("dynamic");
    assert_eq!(voter_ids(&voters.voters), [NodeId(2)]);
    let old = before.log.voters.expect("dynamic").voters;
    assert!(old.contains(&voters.voters[0]), "its key and address are those of before");
    let vote = after.vote.kafka.as_ref().map(|(state, _)| (state.epoch, state.voted));
    assert_eq!(vote, Some((found.epoch, None)));
    assert_eq!(after.vote.own.as_ref().map(|state| state.epoch), Some(found.epoch));
    // Nodes from before the recovery get the state at the new end.
    let newest = after.log.snapshots.last().expect("there is one");
    assert_eq!((newest.id, newest.is_whole), (after.log_end(), true));
    let images = [before.log.image, after.log.image].map(|it| it.expect("replays").image);
    assert!(raise.partitions > 0 && raise.next_producer_id >= PRODUCER_ID_MARGIN);
    assert_raised(&images[0], &images[1]);
    assert_eq!(images[1].producer_ids.next_producer_id(), Some(raise.next_producer_id));

    // The copy must contain all old files.
    let fresh = Golden::new(KILLED[1]);
    for name in ["quorum-state", LOG, "00000000000000000000-0000000000.checkpoint"] {
        let copied = backups[0].join("__cluster_metadata-0").join(name);
        assert_eq!(fs::read(copied).ok(), fs::read(fresh.dir.join(name)).ok(), "{name}");
    }
    let manifest = fs::read_to_string(backups[0].join("manifest.json")).expect("is there");
    let manifest: serde_json::Value = serde_json::from_str(&manifest).expect("JSON");
    assert_eq!(manifest["newEpoch"], found.epoch);
    assert!(manifest["files"].as_array().is_some_and(|files| files.len() >= 6));

    // A second recovery uses a higher epoch than the first one.
    let again = plan(&request(&[&survivor])).expect("a plan");
    assert_eq!(again.epoch, found.epoch + RECOVERY_EPOCH_MARGIN);
    assert_eq!(again.refusals.len(), 1, "{:?}", again.refusals);
}

/// Checks that the epochs are raised and all brokers are fenced. Besides, only the next producer id may differ.
fn assert_raised(before: &Image, after: &Image) {
    for topic in before.topics.iter_by_name() {
        for (index, old) in before.topics.partitions(topic.id) {
            let new = after.topics.partition(topic.id, index).expect("is kept");
            let mut expected = old.to_state();
            // The fixtures have min.insync.replicas=1.
            expected.fence_all(before.features.elr_enabled().then_some(1));
            assert!(old.leader().is_none_or(|it| expected.complete() == [it]));
            expected.leader_epoch = ATTEMPT.leader_epoch();
            expected.partition_epoch = ATTEMPT.leader_epoch();
            assert_eq!(new.to_state(), expected, "{}-{index}", topic.name);
        }
    }
    let records = |image: &Image| {
        let all = image.to_records().map(|(record, _)| record);
        let other = |it: &MetadataRecord| {
            !matches!(it, MetadataRecord::Partition(_) | MetadataRecord::ProducerIds(_))
        };
        all.filter(other).collect::<Vec<_>>()
    };
    let mut fenced = before.clone();
    for broker in before.cluster.brokers() {
        let mut broker = broker.clone();
        broker.fenced = true;
        fenced.apply(&broker.to_record(before.metadata_version())).expect("it applies");
    }
    assert!(records(&fenced) == records(after));
}

#[test]
fn a_log_that_ends_within_a_transaction_gives_it_up_before_anything_is_raised() {
    let golden = Golden::new(KILLED[0]);
    let before = look(&golden);
    let end = before.log_end();
    let values: Vec<bytes::Bytes> = [
        MetadataRecord::from(BeginTransactionRecord::default()),
        TopicRecord { name: "never".into(), topic_id: Uuid::from_u128(7), ..Default::default() }
            .into(),
    ]
    .map(|record| record.encode_framed(0).expect("can be encoded"))
    .into();
    let batch = encode_data_batch(end.offset, end.epoch, 1, &values);
    let mut file = fs::File::options().append(true).open(golden.dir.join(LOG)).expect("is there");
    file.write_all(&batch).expect("can be written");
    run(&plan(&request(&[&golden])).expect("a plan"));
    let after = look(&golden);
    let codes: Vec<_> = after.findings.iter().map(|it| it.kind.text().code).collect();
    assert_eq!(codes, ["voters-replaced", "no-epoch-checkpoint"], "{}", after.to_text());
    let images = [before.log.image, after.log.image].map(|it| it.expect("replays").image);
    assert_raised(&images[0], &images[1]);
}

#[test]
fn best_log_wins_and_removed_voters_are_left_behind() {
    let golden = KILLED.map(Golden::new);
    shorten(&golden[0], 20);
    let all: Vec<&Golden> = golden[..2].iter().collect();
    let mut wanted = request(&all);
    let found = plan(&wanted).expect("a plan");
    assert_eq!(found.target().key.id, NodeId(2));
    assert_eq!(
        found.refusals,
        [Refusal::MajorityAvailable { here: vec![NodeId(1), NodeId(2)], of: 3 }]
    );
    let before = look(&golden[0]);
    run(&found);
    // Its log has the old voters. In the new epoch, it could lead next to the recovered node.
    let other = look(&golden[0]);
    assert_eq!(other.vote.epoch(), before.vote.epoch());
    assert_eq!(other.refused_recovery, Some(found.epoch));
    let again = plan(&wanted).expect("a plan").refusals;
    assert!(matches!(again[..], [Refusal::MajorityAvailable { .. }]), "{again:?}");
    assert_eq!(other.log.end, plan(&request(&[&golden[0]])).expect("a plan").end);

    // Make node 1 the leader, with the log of node 2.
    let golden = KILLED.map(Golden::new);
    shorten(&golden[0], 20);
    let all: Vec<&Golden> = golden[..2].iter().collect();
    wanted.directories = request(&all).directories;
    wanted.target = Some(golden[0].root.clone());
    let found = plan(&wanted).expect("a plan");
    assert_eq!((found.target().key.id, found.source().key.id), (NodeId(1), NodeId(2)));
    run(&found);
    let after = look(&golden[0]);
    assert!(after.is_clean(), "{}", after.to_text());
    assert_eq!((after.log_end().offset, after.meta().expect("formatted").node_id), (45, NodeId(1)));
}

#[test]
fn a_brokers_log_may_be_the_best() {
    let controller = Golden::new("4.3.0/controller-1");
    let broker = Golden::new("4.3.0/broker-11");
    shorten(&controller, 100);
    for entry in fs::read_dir(&controller.dir).expect("readable") {
        let path = entry.expect("readable").path();
        let newer = path
            .file_name()
            .and_then(|it| it.to_str())
            .is_some_and(|name| name.ends_with(".checkpoint") && name > "00000000000000000200");
        if newer {
            fs::remove_file(path).expect("can be removed");
        }
    }
    let whole = look(&broker);
    let found = plan(&request(&[&controller, &broker])).expect("a plan");
    assert_eq!((found.source().key.id, found.target().key.id), (NodeId(11), NodeId(1)));
    run(&found);
    let after = look(&controller);
    assert!(after.is_clean(), "{}", after.to_text());
    // The controller's directory is an old copy, so the recovery also raises numbers.
    assert!(
        found.may_lose.iter().any(|it| it.contains("more than a minute")),
        "{:?}",
        found.may_lose
    );
    assert_eq!(after.log_end().offset, whole.log_end().offset + 3 + 16);
    assert_eq!(after.meta().expect("formatted").node_id, NodeId(1));
    let stop_at = Some(whole.log_end().offset);
    let kept = inspect(&InspectOptions { stop_at, ..InspectOptions::of(&controller.root) });
    let images = [whole, kept].map(|it| it.log.image.expect("replays").image);
    assert!(images[0] == images[1]);
    // A broker has no vote.
    assert_eq!(
        look(&broker).vote,
        plan(&request(&[&broker, &controller]))
            .expect("a plan")
            .candidates
            .iter()
            .find(|it| it.key.id == NodeId(11))
            .expect("given")
            .inspection
            .vote
    );
}

/// Appends a batch at the end of the log, as another leader could have done. The epoch is `epochs_later` higher.
fn append(golden: &Golden, epochs_later: i32, time_ms: i64) {
    let end = look(golden).log_end();
    let record =
        TopicRecord { name: "t".into(), topic_id: Uuid::from_u128(7), ..Default::default() };
    let value = MetadataRecord::Topic(record).encode_framed(0).expect("can be written");
    let elected = ControlRecord::LeaderChange {
        leader_id: NodeId(1),
        voters: vec![],
        granting_voters: vec![],
    };
    let batch = match epochs_later {
        0 => encode_data_batch(end.offset, end.epoch, time_ms, &[value]),
        _ => encode_control_batch(end.offset, end.epoch + epochs_later, time_ms, &[elected]),
    };
    let path = golden.dir.join(LOG);
    let mut file = fs::OpenOptions::new().append(true).open(path).expect("is there");
    file.write_all(&batch).expect("can be written");
}

#[test]
fn logs_of_two_quorums_are_refused() {
    let (one, other) = (Golden::new(KILLED[0]), Golden::new(KILLED[1]));
    for (golden, time_ms) in [(&one, 1), (&other, 2)] {
        shorten(golden, 5);
        append(golden, 0, time_ms);
    }
    let found = plan(&request(&[&one, &other])).expect("a plan");
    let refused = found.refusals.iter().any(|it| matches!(it, Refusal::NotCopies { .. }));
    assert!(refused, "{:?}", found.refusals);
}

#[test]
fn committed_records_that_the_kept_log_lacks_are_a_loss() {
    let (later, longer) = (Golden::new(KILLED[0]), Golden::new(KILLED[1]));
    shorten(&later, 5);
    let common = look(&later).log_end().offset;
    append(&later, 1, 1);
    let without_mark = plan(&request(&[&later, &longer])).expect("a plan");
    assert!(without_mark.source().directory == later.root && without_mark.may_lose.is_empty());
    let mark = look(&longer).log_end();
    CommittedStore::new(Arc::new(FileDisk), &longer.root).save(mark).expect("can be written");
    let found = plan(&request(&[&later, &longer])).expect("a plan");
    let [loss] = found.may_lose.as_slice() else { panic!("{:?}", found.may_lose) };
    assert!(loss.contains(&format!("before offset {} was committed", mark.offset)), "{loss}");
    assert!(loss.contains(&format!("before offset {common} of it")), "{loss}");
    // Everything up to the end of the kept log counts as committed afterwards.
    run(&found);
    let committed = look(&later).committed;
    assert_eq!(committed, Some(found.end));
}

#[test]
fn damage_at_the_end_is_cut_and_told() {
    let golden = Golden::new(KILLED[0]);
    let path = golden.dir.join(LOG);
    let mut bytes = fs::read(&path).expect("readable");
    let at = bytes.len() - 3;
    bytes[at] ^= 1;
    fs::write(&path, &bytes).expect("can be written");
    let found = plan(&request(&[&golden])).expect("a plan");
    assert_eq!(found.end.offset, 41);
    assert!(found.skipped_files[0].contains(LOG), "{:?}", found.skipped_files);
    run(&found);
    let after = look(&golden);
    assert!(after.is_clean(), "{}", after.to_text());
    assert_eq!(after.log_end().offset, 44 + raising(&found));
    // After damage in the middle, the log continues at the end of a later snapshot.
    let golden = Golden::new("4.3.0/controller-1");
    let path = golden.dir.join(LOG);
    let mut bytes = fs::read(&path).expect("readable");
    bytes[20_000] ^= 1;
    fs::write(&path, &bytes).expect("can be written");
    let found = plan(&request(&[&golden])).expect("a plan");
    assert_eq!(found.end, OffsetAndEpoch { offset: 534, epoch: 2 });
    run(&found);
    let after = look(&golden);
    assert!(after.is_clean(), "{}", after.to_text());
    assert_eq!((after.log.start, after.log_end().offset), (474, 537 + raising(&found)));
}

#[test]
fn changed_addresses_keep_all_voters() {
    let golden = KILLED.map(Golden::new);
    let all: Vec<&Golden> = golden.iter().collect();
    let change = |id: i32| EndpointChange {
        id: NodeId(id),
        name: None,
        host: format!("c{id}.new"),
        port: 9093,
    };
    let wanted = Request { endpoints: vec![change(1), change(3)], ..request(&all) };
    let found = plan(&wanted).expect("a plan");
    assert!(found.refusals.is_empty() && found.may_lose.is_empty(), "{:?}", found.refusals);
    let NewVoters::Dynamic { voters, .. } = &found.new_voters else { panic!("it is dynamic") };
    let hosts: Vec<_> = voters.iter().map(|it| it.endpoints[0].host.as_str()).collect();
    assert_eq!(
        hosts,
        ["c1.new", "localhost", "c3.new"].map(|it| if it == "localhost" {
            voters[1].endpoints[0].host.as_str()
        } else {
            it
        })
    );
    assert!(voters.iter().all(|it| it.endpoints[0].name == "CONTROLLER"));
    assert_eq!(run(&found).len(), 3);
    for it in &golden {
        assert_eq!(look(it).vote.epoch(), found.epoch);
    }
}

/// Two disks were lost and formatted again with the old list of voters. These nodes must not count as a majority. They
/// must not get a vote file either, because with one they would count as voters that have lost nothing.
#[test]
fn empty_disks_are_no_majority_whatever_addresses_are_given() {
    let all = KILLED.map(Golden::new);
    for lost in &all[1..] {
        shorten(lost, 0);
    }
    let change = EndpointChange { id: NodeId(1), name: None, host: "moved".to_owned(), port: 1 };
    let endpoints = vec![change];
    let found =
        plan(&Request { endpoints, ..request(&[&all[0], &all[1], &all[2]]) }).expect("a plan");
    assert_eq!(found.refusals, [Refusal::DataLossNotAccepted { here: 1, needed: 2 }]);
    assert_eq!(found.new_voters.ids(), [NodeId(1)]);
    assert_eq!(found.others().count(), 0);
}

#[test]
fn a_static_quorum_gets_a_vote_and_what_is_raised() {
    let golden = Golden::new(KILLED[0]);
    // Simulate kraft.version 0, with a log without control records for voters.
    let path = golden.dir.join(LOG);
    let bytes = bytes::Bytes::from(fs::read(&path).expect("readable"));
    let mut all: Vec<_> =
        quorate_protocol::batch::batches(bytes).map(|batch| batch.expect("whole")).collect();
    let leader = quorate_protocol::control::ControlRecord::LeaderChange {
        leader_id: NodeId(1),
        voters: vec![NodeId(1), NodeId(2), NodeId(3)],
        granting_voters: vec![NodeId(1), NodeId(2)],
    };
    let count = usize::try_from(all[0].header.record_count).expect("small");
    let filler =
        quorate_protocol::control::ControlRecord::Unknown { kind: 42, value: bytes::Bytes::new() };
    let mut records = vec![leader];
    records.resize(count, filler);
    let first = quorate_protocol::batch::encode_control_batch(0, 1, 1, &records);
    all[0] = quorate_protocol::batch::Batch::parse(&first, 0).expect("whole");
    let log: Vec<u8> = all.iter().flat_map(|batch| batch.bytes.to_vec()).collect();
    fs::write(&path, &log).expect("can be written");
    fs::remove_file(golden.dir.join("00000000000000000000-0000000000.checkpoint")).expect("there");
    let found = plan(&request(&[&golden])).expect("a plan");
    assert_eq!(found.new_voters, NewVoters::Static(vec![NodeId(1)]));
    assert!(found.old_addresses.is_empty());
    run(&found);
    assert_eq!(fs::read(&path).expect("readable"), log);
    let after = look(&golden);
    assert!(after.log.voters.is_none(), "static voters stand in no record");
    let ids: Vec<_> = after.log.snapshots.iter().map(|it| it.id).collect();
    assert_eq!(ids, [BOOTSTRAP_SNAPSHOT_ID, after.log_end()], "an old epoch must remain known");
    let (old, new) = (found.source().inspection.log.image.as_ref(), after.log.image.as_ref());
    assert_raised(&old.expect("replays").image, &new.expect("replays").image);
    let state = fs::read_to_string(golden.dir.join("quorum-state")).expect("readable");
    assert!(state.contains("\"currentVoters\":[{\"voterId\":1}]"), "{state}");
    assert_eq!(look(&golden).vote.epoch(), found.epoch);
}

#[test]
fn what_makes_no_sense_is_refused() {
    let golden = KILLED.map(Golden::new);
    let wrong = |request: &Request| match plan(request) {
        Err(PlanError::Wrong(why)) => why,
        other => panic!("{other:?}"),
    };
    let one = request(&[&golden[0]]);
    assert!(
        wrong(&Request { voters: Some(vec![NodeId(2)]), ..one.clone() }).contains("the target")
    );
    assert!(
        wrong(&Request { voters: Some(vec![NodeId(1), NodeId(9)]), ..one.clone() })
            .contains("no voter")
    );
    // Node 2 has its old log, and would not follow.
    assert!(
        wrong(&Request { voters: Some(vec![NodeId(1), NodeId(2)]), ..one.clone() })
            .contains("names node 2, but not its directory")
    );
    let stray = EndpointChange { id: NodeId(9), name: None, host: "h".into(), port: 1 };
    let stray = Request { endpoints: vec![stray], ..one.clone() };
    assert!(wrong(&stray).contains("node 9"));
    // Somebody swapped two disks, and edited the file to get past the error.
    let edited = Golden::new(KILLED[1]);
    let meta = edited.root.join("meta.properties");
    let text = fs::read_to_string(&meta).expect("readable").replace("node.id=2", "node.id=3");
    fs::write(&meta, text).expect("can be written");
    assert!(wrong(&request(&[&golden[0], &edited])).contains("Write node.id=2 there again"));
    let broker = Golden::new("4.3.0/broker-11");
    assert!(wrong(&request(&[&broker])).contains("--target"));
    let empty = Golden::new(KILLED[0]);
    fs::remove_dir_all(&empty.dir).expect("can be removed");
    assert!(matches!(plan(&request(&[&empty])), Err(PlanError::NothingThere(_))));

    // Use the directory of another cluster.
    let meta = golden[1].root.join("meta.properties");
    let text = fs::read_to_string(&meta).expect("readable");
    fs::write(&meta, text.replace("cluster.id=AAAA", "cluster.id=BAAA")).expect("can be written");
    assert!(wrong(&request(&[&golden[0], &golden[1]])).contains("one cluster at a time"));
}

#[test]
fn a_directory_that_changes_meanwhile_is_left_alone() {
    let golden = Golden::new(KILLED[0]);
    let found = plan(&request(&[&golden])).expect("a plan");
    shorten(&golden, 10);
    let error = execute(&found, None, "T", 1).expect_err("has changed");
    assert!(matches!(error, ExecuteError::Changed { .. }), "{error}");
    assert!(!sibling(&golden.root, "T").exists());

    let golden = Golden::new(KILLED[0]);
    let found = plan(&request(&[&golden])).expect("a plan");
    let lock = FileDisk.lock(&golden.root.join(".lock")).expect("free");
    assert!(matches!(execute(&found, None, "T", 1), Err(ExecuteError::Storage(_))));
    drop(lock);
    // The copy of an earlier recovery must not be overwritten.
    fs::create_dir(sibling(&golden.root, "T")).expect("can be made");
    let error = execute(&found, None, "T", 1).expect_err("there is one");
    assert!(matches!(error, ExecuteError::Io { doing: "create", .. }), "{error}");
    assert_eq!(look(&golden).vote.epoch(), 1);
}

/// With the former mark, the node would deny that it was recovered. Voters that were left behind would take its snapshot.
#[test]
fn new_log_is_never_next_to_the_former_mark() {
    let golden = Golden::new(KILLED[0]);
    let store = quorate_storage::CommittedStore::new(std::sync::Arc::new(FileDisk), &golden.root);
    let former = quorate_base::CommittedMark { last_recovery: Some(0), ..Default::default() };
    store.save(former).expect("can be written");
    let (found, end) = (plan(&request(&[&golden])).expect("a plan"), look(&golden).log_end());
    // The command is interrupted when it writes a mark.
    fs::create_dir(golden.root.join("quorate.committed.tmp")).expect("can be made");
    let error = execute(&found, None, "T", 1).expect_err("interrupted");
    assert!(error.to_string().contains("quorate.committed"), "{error}");
    assert_eq!(look(&golden).log_end(), end);
}

fn sibling(root: &Path, stamp: &str) -> PathBuf {
    root.with_file_name(format!("node.before-recover-{stamp}"))
}

/// Node 1 was recovered by mistake, although nodes 2 and 3 had all records. These two refused to follow it.
#[test]
fn mistaken_recovery_is_undone_by_the_voters_that_refused_it() {
    let golden = KILLED.map(Golden::new);
    let mistaken = plan(&request(&[&golden[0]])).expect("a plan");
    run(&mistaken);
    let refused_recovery = Some(mistaken.epoch + 1);
    for it in &golden[1..] {
        let mark = CommittedMark { refused_recovery, ..look(it).log_end().into() };
        CommittedStore::new(Arc::new(FileDisk), &it.root).save(mark).expect("can be written");
    }
    let attempt = Attempt::from_number(ATTEMPT.number() + 60);
    let found = plan(&Request { attempt, ..request(&[&golden[1], &golden[2]]) }).expect("a plan");
    assert_eq!(found.undoes, refused_recovery);
    // Brokers may have followed the mistaken quorum, so its numbers must not be used again.
    let raised = [&mistaken, &found].map(|it| it.raise().expect("something may be lost"));
    assert!(mistaken.epoch < found.epoch, "{} {}", mistaken.epoch, found.epoch);
    assert!(raised[0].attempt.leader_epoch() < raised[1].attempt.leader_epoch());
    assert!(raised[0].next_producer_id < raised[1].next_producer_id);
    assert!(found.refusals.is_empty(), "{:?}", found.refusals);
    assert_eq!(found.new_voters.ids(), [2, 3].map(NodeId));
    assert!(found.may_lose[0].contains("after it was recovered"), "{:?}", found.may_lose);
    run(&found);
    for it in &golden[1..] {
        assert_eq!(look(it).refused_recovery, None);
        assert_eq!(look(it).vote.epoch(), found.epoch);
    }
}

#[test]
fn ignored_majority_may_lose_what_old_copies_lack() {
    let golden = KILLED.map(Golden::new);
    let all: Vec<&Golden> = golden[..2].iter().collect();
    let found = plan(&Request { ignore_majority: true, ..request(&all) }).expect("a plan");
    assert!(found.refusals.is_empty(), "{:?}", found.refusals);
    assert!(found.may_lose[0].contains("older copy"), "{:?}", found.may_lose);
    assert!(found.raise().is_some(), "brokers may have seen later epochs");
}

/// The directory of a service belongs to its user, but `recover` runs as root.
#[test]
fn recovered_files_belong_to_the_owner_of_the_directory() {
    const USER: u32 = 12_345;
    let golden = Golden::new(KILLED[0]);
    let own = |path: &Path| fs::metadata(path).expect("is there").uid();
    if own(&golden.root) != 0 {
        eprintln!("not run: only root can give files to another user");
        return;
    }
    let mut folders = vec![golden.root.clone()];
    while let Some(folder) = folders.pop() {
        chown(&folder, Some(USER), Some(USER)).expect("root may");
        for entry in fs::read_dir(&folder).expect("readable") {
            let path = entry.expect("readable").path();
            chown(&path, Some(USER), Some(USER)).expect("root may");
            folders.extend(path.is_dir().then_some(path));
        }
    }
    // Root has written this file again.
    let meta = golden.root.join("meta.properties");
    chown(&meta, Some(0), Some(0)).expect("root may");
    let backups = run(&plan(&request(&[&golden])).expect("a plan"));
    chown(&meta, Some(USER), Some(USER)).expect("root may");
    let mut folders = vec![golden.root.clone(), backups[0].clone()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("readable") {
            let path = entry.expect("readable").path();
            assert_eq!(own(&path), USER, "{}", path.display());
            folders.extend(path.is_dir().then_some(path));
        }
    }
}

#[test]
fn no_directory_is_left_out_silently() {
    let usable = Golden::new(KILLED[0]);
    shorten(&usable, 20);
    let [damaged, backup] = [KILLED[1], KILLED[2]].map(Golden::new);
    fs::write(damaged.root.join("meta.properties"), "").expect("can be written");
    fs::remove_file(backup.root.join("meta.properties")).expect("can be removed");
    fs::write(backup.root.join("mirror.json"), "{}").expect("can be written");
    for (directory, wanted) in [
        (damaged.root.clone(), "Its log ends at offset 42"),
        (backup.root.clone(), "quorate restore"),
        (usable.root.with_file_name("typo"), "no such directory"),
    ] {
        let mut request = request(&[&usable]);
        request.directories.push(directory.clone());
        let Err(PlanError::Wrong(why)) = plan(&request) else { panic!("{wanted}") };
        assert!(why.contains(&directory.display().to_string()) && why.contains(wanted), "{why}");
    }
}

#[test]
fn recovering_voter_makes_no_majority() {
    let golden = KILLED.map(Golden::new);
    mark_all_committed(&golden[1], None);
    let state = ElectionState { epoch: 1, recovering: true, ..ElectionState::default() };
    let votes = VoteStore::new(Arc::new(FileDisk), &golden[1].root, &golden[1].dir);
    votes.save(&state, QuorumStateVersion::V1).expect("can be written");
    let found = plan(&request(&[&golden[0], &golden[1]])).expect("a plan");
    assert_eq!(found.refusals, [Refusal::DataLossNotAccepted { here: 1, needed: 2 }]);
}

fn mark_all_committed(golden: &Golden, refused_recovery: Option<i32>) {
    let mark = CommittedMark { refused_recovery, ..look(golden).log_end().into() };
    CommittedStore::new(Arc::new(FileDisk), &golden.root).save(mark).expect("can be written");
}

fn left_behind(plan: &Plan) -> Vec<&Path> {
    let found = plan.refusals.iter().map(|it| match it {
        Refusal::BothSides { left_behind, .. } => left_behind.as_path(),
        other => panic!("{other:?}"),
    });
    found.collect()
}

#[test]
fn recovered_log_is_not_kept_for_voters_that_refused_it() {
    let golden = KILLED.map(Golden::new);
    let all: Vec<&Golden> = golden.iter().collect();
    let mistaken = plan(&request(&all[..1])).expect("a plan");
    run(&mistaken);
    all[1..].iter().for_each(|it| mark_all_committed(it, Some(mistaken.epoch + 1)));
    assert_eq!(left_behind(&plan(&request(&all)).expect("a plan")), [&all[1].root, &all[2].root]);

    // The recovery that undoes it is interrupted before it changes the last directory, and run again.
    let later =
        Request { attempt: Attempt::from_number(ATTEMPT.number() + 60), ..request(&all[1..]) };
    run(&plan(&later).expect("a plan"));
    let unchanged = Golden::new(KILLED[2]);
    mark_all_committed(&unchanged, Some(mistaken.epoch + 1));
    let later = Request { attempt: later.attempt, ..request(&[all[1], &unchanged]) };
    assert_eq!(plan(&later).expect("a plan").refusals, []);
}

/// Node 1 was restored from an old backup, with the same voters. The others may not have seen that yet.
#[test]
fn restored_log_is_not_kept_for_voters_with_another() {
    let golden = KILLED.map(Golden::new);
    let all: Vec<&Golden> = golden.iter().collect();
    let old = look(all[0]).log;
    fs::remove_dir_all(&all[0].dir).expect("can be removed");
    fs::create_dir(&all[0].dir).expect("can be made");
    let id = OffsetAndEpoch { offset: RESTORE_OFFSET_MARGIN + 20, epoch: ATTEMPT.leader_epoch() };
    let voters =
        SnapshotVoters::Dynamic { kraft_version: 1, voters: old.voters.expect("dynamic").voters };
    let snapshots = Snapshots::new(Arc::new(FileDisk), &all[0].dir);
    let mut writer = snapshots.create(id, 1, 1, &voters, &mut Prng::new(1)).expect("can be made");
    for (record, version) in old.image.expect("replays").image.to_records() {
        writer.append(record.encode_framed(version).expect("can be encoded")).expect("written");
    }
    writer.finish().expect("written");
    // Kafka's directories have no mark.
    for mark in [None, Some(None), Some(Some(id.epoch + 1))] {
        if let Some(refused) = mark {
            all[1..].iter().for_each(|it| mark_all_committed(it, refused));
        }
        let found = plan(&request(&all)).expect("a plan");
        assert_eq!(left_behind(&found), [&all[1].root, &all[2].root]);
        assert!(
            found.may_lose.iter().any(|it| it.contains("may lack any")),
            "{:?}",
            found.may_lose
        );
    }
}

#[test]
fn mark_from_before_kafka_hides_no_loss() {
    let golden = KILLED.map(Golden::new);
    let all: Vec<&Golden> = golden.iter().collect();
    let segment = quorate_storage::segment_file_name(0);
    let mut log = fs::read(all[0].dir.join(&segment)).expect("readable");
    log.truncate(log.len() / 2);
    fs::write(all[0].dir.join(&segment), log).expect("can be written");
    run(&plan(&request(&all[..1])).expect("a plan"));
    let old = CommittedMark::from(OffsetAndEpoch { offset: 1, epoch: 1 });
    CommittedStore::new(Arc::new(FileDisk), &all[1].root).save(old).expect("can be written");
    let index = all[1].dir.join(&segment).with_extension("timeindex");
    fs::write(index, "").expect("can be written");
    let found = plan(&request(&all[..2])).expect("a plan");
    assert!(
        found.may_lose.iter().any(|it| it.contains("may be committed")),
        "{:?}",
        found.may_lose
    );

    // The old mark is still a lower limit, also past the end of the log.
    let past_end = CommittedMark::from(OffsetAndEpoch { offset: 9_000, epoch: 1 });
    CommittedStore::new(Arc::new(FileDisk), &all[1].root).save(past_end).expect("can be written");
    let losses = plan(&request(&all[..2])).expect("a plan").may_lose;
    assert!(losses.iter().any(|it| it.contains("before offset 9000 was committed")), "{losses:?}");
}
