//! Runs `recover` on directories that are old or damaged.

use crate::golden::Golden;
use bytes::Bytes;
use quorate_base::{Attempt, CommittedMark, NodeId, OffsetAndEpoch, Prng, RECOVERY_EPOCH_MARGIN};
use quorate_inspect::recover::{EndpointChange, NewVoters, Refusal, Request, execute, plan};
use quorate_inspect::{InspectOptions, Inspection, Rejoining, Relation, inspect};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{Batch, batches, encode_control_batch, encode_data_batch};
use quorate_protocol::control::ControlRecord;
use quorate_protocol::records::RegisterControllerRecord;
use quorate_storage::{
    CommittedStore, ElectionState, FileDisk, NodeDirConfig, QuorumStateVersion, SnapshotVoters,
    Snapshots, VoteStore, open_node_dir,
};
use std::fs;
use std::sync::Arc;

pub const LOG: &str = "00000000000000000000.log";

pub fn three() -> [Golden; 3] {
    ["c1", "c2", "c3"].map(|it| Golden::new(&format!("4.3.0-3controllers-killed9/{it}")))
}

pub fn request(directories: &[Golden]) -> Request {
    let directories = directories.iter().map(|it| it.root.clone()).collect();
    Request { directories, attempt: Attempt::from_number(1_800_000_000), ..Request::default() }
}

fn look(golden: &Golden) -> Inspection {
    inspect(&InspectOptions::of(&golden.root))
}

pub fn read_log(golden: &Golden) -> Vec<Batch> {
    let bytes = Bytes::from(fs::read(golden.dir.join(LOG)).expect("readable"));
    batches(bytes).map(|it| it.expect("whole")).collect()
}

pub fn write_segment(golden: &Golden, batches: &[Batch]) {
    let bytes: Vec<u8> = batches.iter().flat_map(|it| it.bytes.to_vec()).collect();
    let name = format!("{:020}.log", batches[0].base_offset());
    fs::write(golden.dir.join(name), bytes).expect("can be written");
}

/// Node 2 gets an old copy of its disk. Only node 1 knows that it had more.
fn three_with_old_disk() -> [Golden; 3] {
    let golden = three();
    let end = look(&golden[0]).log_end().min(look(&golden[1]).log_end());
    let mark = CommittedMark { acknowledged: [(NodeId(2), end.offset)].into(), ..end.into() };
    CommittedStore::new(Arc::new(FileDisk), &golden[0].root).save(mark).expect("can be written");
    assert_eq!(plan(&request(&golden[..2])).expect("a plan").may_lose, [""; 0]);
    write_segment(&golden[1], &read_log(&golden[1])[..5]);
    golden
}

#[test]
fn old_disk_makes_no_majority() {
    let golden = three_with_old_disk();
    let found = plan(&request(&golden[..2])).expect("a plan");
    assert_eq!(found.refusals, [Refusal::DataLossNotAccepted { here: 1, needed: 2 }]);
    assert!(found.may_lose.iter().any(|it| it.contains("node 2 acknowledged records")));
}

#[test]
fn old_disk_must_catch_up_after_new_addresses() {
    let golden = three_with_old_disk();
    let found = plan(&with_new_address(&golden)).expect("a plan");
    // The command ends when it saves the mark of the old disk.
    let obstacle = golden[1].root.join(quorate_storage::COMMITTED);
    fs::create_dir(&obstacle).expect("there is room");
    assert!(execute(&found, None, "T", 1000).is_err());
    let is_recovering = |it: &Golden| look(it).vote.own.expect("written").recovering;
    assert_eq!(golden.each_ref().map(is_recovering), [false, true, false]);
    let other = found.others().next().expect("a voter stays");
    assert_eq!(inspect(&InspectOptions::of(&other.directory)).last_recovery, Some(found.epoch));

    fs::remove_dir(&obstacle).expect("it is empty");
    let again = plan(&with_new_address(&golden)).expect("a plan");
    assert_eq!(again.refusals, []);
    execute(&again, None, "U", 1000).expect("can be written");
    assert_eq!(golden.each_ref().map(is_recovering), [false; 3], "it has the whole log now");
}

#[test]
fn log_after_covered_damage_is_kept() {
    let flipped_bit = |golden: &Golden| {
        let mut bytes = fs::read(golden.dir.join(LOG)).expect("readable");
        bytes[1000] ^= 1;
        fs::write(golden.dir.join(LOG), bytes).expect("can be written");
    };
    let emptied_segment = |golden: &Golden| {
        read_log(golden).chunks(10).for_each(|part| write_segment(golden, part));
        fs::write(golden.dir.join(LOG), "").expect("can be written");
    };
    for damage in [flipped_bit, emptied_segment] {
        let golden = [Golden::new("4.3.0/controller-1")];
        let intact = look(&golden[0]);
        damage(&golden[0]);
        let damaged = look(&golden[0]);
        assert!(damaged.log_end() < intact.log_end());
        assert!(damaged.findings.iter().any(|it| it.kind.text().code == "snapshot-covers-damage"));

        let found = plan(&request(&golden)).expect("a plan");
        assert_eq!(found.end, intact.log_end());
        let hash = |it: &Inspection| it.log.image.as_ref().map(|it| it.image.content_hash());
        assert_eq!(hash(&found.source().inspection), hash(&intact));
        execute(&found, None, "T", 1000).expect("can be written");
        let after = look(&golden[0]);
        assert!(after.is_clean() && after.log.start < found.end.offset, "{}", after.to_text());
    }
}

/// The recovery replaces that folder, and would delete the copy with it.
#[test]
fn copy_is_not_made_inside_the_log() {
    let golden = three();
    let found = plan(&request(&golden[..1])).expect("a plan");
    let before = look(&golden[0]).log_end();
    assert!(execute(&found, Some(&golden[0].dir.join("copy")), "T", 1000).is_err());
    assert!(!golden[0].dir.join("copy").exists());
    assert_eq!(look(&golden[0]).log_end(), before);
}

/// The log starts inside the history of the voters, and its only snapshot ends later.
#[test]
fn voters_are_known_after_retention() {
    for change_is_in_log in [true, false] {
        let golden = three();
        let mut voters = look(&golden[0]).log.voters.expect("dynamic").voters;
        voters.pop();
        fs::remove_file(golden[0].dir.join(LOG)).expect("can be removed");
        let record = if change_is_in_log {
            let first_voters = golden[0].dir.join("00000000000000000000-0000000000.checkpoint");
            fs::remove_file(first_voters).expect("can be removed");
            ControlRecord::Voters(voters.clone())
        } else {
            let leader_id = NodeId(1);
            ControlRecord::LeaderChange { leader_id, voters: vec![], granting_voters: vec![] }
        };
        let batch = encode_control_batch(100, 1, 1000, &[record]);
        fs::write(golden[0].dir.join(format!("{:020}.log", 100)), batch).expect("can be written");
        let id = OffsetAndEpoch { offset: 101, epoch: 1 };
        let voters = SnapshotVoters::Dynamic { kraft_version: 1, voters };
        let snapshots = Snapshots::new(Arc::new(FileDisk), &golden[0].dir);
        let writer = snapshots.create(id, 1000, 1000, &voters, &mut Prng::new(1));
        writer.and_then(|it| it.finish()).expect("can be written");

        let found = plan(&request(&golden[..1])).expect("a plan");
        assert!(matches!(found.new_voters, NewVoters::Dynamic { kraft_version: 1, .. }));
        assert_eq!(found.old_voters.len(), 2);
    }
}

/// A list without the directory's own node is that of a broker, which needs only one of the voters.
#[test]
fn static_voters_are_not_taken_from_a_brokers_list() {
    let golden = three();
    let dir = &golden[0].dir;
    for entry in fs::read_dir(dir).expect("readable") {
        let path = entry.expect("readable").path();
        if path.extension().is_some_and(|it| it == "checkpoint") {
            fs::remove_file(path).expect("can be removed");
        }
    }
    let voters = [1, 2, 3].map(NodeId);
    let (leader_id, granting_voters) = (NodeId(1), voters.to_vec());
    let record = ControlRecord::LeaderChange { leader_id, voters: voters.into(), granting_voters };
    fs::write(dir.join(LOG), encode_control_batch(0, 1, 1000, &[record])).expect("written");
    let state = r#"{"clusterId":"","leaderId":1,"leaderEpoch":1,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":7}],"data_version":0}"#;
    fs::write(dir.join("quorum-state"), state).expect("written");
    let found = plan(&request(&golden[..1])).expect("a plan");
    assert_eq!(Vec::from_iter(found.old_voters.iter().map(|it| it.id)), voters);

    // After a snapshot, the leader's record is gone.
    let registration = |controller_id| {
        let record = RegisterControllerRecord { controller_id, ..Default::default() };
        MetadataRecord::from(record).encode_framed(0).expect("encodes")
    };
    fs::write(dir.join(LOG), encode_data_batch(0, 1, 1000, &[1, 2].map(registration)))
        .expect("written");
    let target = Some(golden[0].root.clone());
    let found = plan(&Request { target, ..request(&golden[..1]) }).expect("a plan");
    assert_eq!(Vec::from_iter(found.old_voters.iter().map(|it| it.id.0)), [1, 2, 7]);
    assert!(found.candidates.iter().all(|it| !it.is_voter), "its own list says so");
}

/// An earlier recovery or a hostile request has left the same high epoch on both disks. A voter knows a recovery by its epoch.
#[test]
fn two_recoveries_of_one_quorum_get_different_epochs() {
    let disks = three();
    let raised = Attempt::from_number(1_800_000_000).leader_epoch();
    let epochs = [(&disks[0], 60), (&disks[1], 120)].map(|(disk, seconds_later)| {
        let state = ElectionState { epoch: raised, ..ElectionState::default() };
        let votes = VoteStore::new(Arc::new(FileDisk), &disk.root, &disk.dir);
        votes.save(&state, QuorumStateVersion::V1).expect("can be written");
        let attempt = Attempt::from_number(1_800_000_000 + seconds_later);
        let directories = vec![disk.root.clone()];
        plan(&Request { directories, attempt, ..Request::default() }).expect("a plan").epoch
    });
    assert!(epochs.iter().all(|it| *it >= raised + RECOVERY_EPOCH_MARGIN), "{epochs:?}");
    assert_ne!(epochs[0], epochs[1]);
}

/// What retention leaves of a log that has gone on until offset 100 in epoch 9.
fn replace_log_with_later_snapshot(
    dir: &std::path::Path,
    voters: Vec<quorate_protocol::control::Voter>,
) {
    fs::remove_file(dir.join(LOG)).expect("can be removed");
    let id = OffsetAndEpoch { offset: 100, epoch: 9 };
    let voters = SnapshotVoters::Dynamic { kraft_version: 1, voters };
    let snapshots = Snapshots::new(Arc::new(FileDisk), dir);
    let writer = snapshots.create(id, 1000, 1000, &voters, &mut Prng::new(1));
    writer.and_then(|it| it.finish()).expect("can be written");
}

/// A disk that was formatted as a quorum of its own has the higher epoch after a few restarts. Retention has left nothing to compare.
#[test]
fn log_of_another_quorum_is_recognized_after_retention() {
    for is_formatted_again in [false, true] {
        let golden = three();
        let mut voters = look(&golden[0]).log.voters.expect("dynamic").voters;
        if is_formatted_again {
            voters.truncate(1);
            voters[0].key.directory_id = Some(quorate_base::Uuid::from_u128(1 << 100));
        }
        replace_log_with_later_snapshot(&golden[0].dir, voters);
        let endpoints =
            vec![EndpointChange { id: NodeId(1), name: None, host: "h".to_owned(), port: 1 }];
        let target = Some(golden[0].root.clone());
        let found = plan(&Request { target, endpoints, ..request(&golden[..2]) }).expect("a plan");
        let refused = found.refusals.iter().any(|it| matches!(it, Refusal::NotRelated { .. }));
        assert_eq!(refused, is_formatted_again, "{:?}", found.refusals);
    }
}

/// The other voters run on old disks, and retention has left nothing to compare.
#[test]
fn records_that_a_voter_has_kept_from_its_leader_could_be_lost() {
    for refused_epoch in [None, Some(9)] {
        let golden = three();
        let voters = look(&golden[0]).log.voters.expect("dynamic").voters;
        replace_log_with_later_snapshot(&golden[0].dir, voters);
        let mark =
            quorate_base::CommittedMark { refused_epoch, ..look(&golden[1]).log_end().into() };
        let store = quorate_storage::CommittedStore::new(Arc::new(FileDisk), &golden[1].root);
        store.save(mark).expect("saved");
        let found = plan(&request(&golden[..2])).expect("a plan");
        let is_named = found.may_lose.iter().any(|it| it.starts_with("committed changes"));
        assert_eq!(is_named, refused_epoch.is_some(), "{:?}", found.may_lose);
    }
}

#[test]
fn voter_does_not_get_the_address_that_another_one_keeps() {
    let golden = three();
    let second = &look(&golden[0]).log.voters.expect("dynamic").voters[1].endpoints[0];
    let change = EndpointChange {
        id: NodeId(1),
        name: None,
        host: second.host.to_string(),
        port: second.port,
    };
    let error =
        plan(&Request { endpoints: vec![change], ..request(&golden) }).expect_err("refused");
    assert!(error.to_string().contains("the address that voter 2 keeps"), "{error}");
}

#[test]
fn new_listener_name_is_for_all_voters_or_none() {
    let golden = three();
    let with = |name: &str, ids: &[i32]| {
        let change = |id: &i32| EndpointChange {
            id: NodeId(*id),
            name: Some(name.to_owned()),
            host: format!("new{id}"),
            port: 9093,
        };
        plan(&Request { endpoints: ids.iter().map(change).collect(), ..request(&golden) })
    };
    let error = with("CONTROLER", &[1, 2]).expect_err("refused");
    assert!(error.to_string().contains("voter 3 does not get it"), "{error}");
    with("SECURE", &[1, 2, 3]).expect("all get it");
    with("CONTROLLER", &[1]).expect("all have it");
}

/// The same before retention, if the two logs begin in different epochs.
#[test]
fn log_of_another_quorum_is_no_diverged_copy() {
    let golden = three();
    let mut voters = look(&golden[0]).log.voters.expect("dynamic").voters;
    voters.truncate(1);
    voters[0].key.directory_id = Some(quorate_base::Uuid::from_u128(1 << 100));
    let records = [ControlRecord::KRaftVersion(1), ControlRecord::Voters(voters)];
    fs::write(golden[0].dir.join(LOG), encode_control_batch(0, 9, 1000, &records))
        .expect("can be written");
    let endpoints =
        vec![EndpointChange { id: NodeId(1), name: None, host: "h".to_owned(), port: 1 }];
    let target = Some(golden[0].root.clone());
    let found = plan(&Request { target, endpoints, ..request(&golden[..2]) }).expect("a plan");
    assert!(matches!(found.refusals[..], [.., Refusal::NotRelated { .. }]), "{:?}", found.refusals);
}

#[test]
fn directories_must_be_a_majority_of_the_new_voters() {
    let golden = three();
    let with = |ids: &[i32]| {
        let voters = Some(ids.iter().copied().map(NodeId).collect());
        plan(&Request { voters, target: Some(golden[0].root.clone()), ..request(&golden[..2]) })
    };
    let error = with(&[1, 3]).expect_err("node 3 would not follow");
    assert!(error.to_string().contains("names node 3, but not its directory"), "{error}");
    with(&[1, 2, 3]).expect("two of three elect a leader");
}

#[test]
fn target_may_be_spelled_differently() {
    let golden = three();
    let target = Some(golden[0].dir.join(".."));
    let found = plan(&Request { target, ..request(&golden[..1]) }).expect("a plan");
    assert_eq!(found.candidates.len(), 1);
    execute(&found, None, "T", 1000).expect("it locks the directory once");
}

#[test]
fn saved_file_is_not_left_out() {
    let golden = three();
    fs::write(golden[0].dir.join(format!("{LOG}.saved")), "records").expect("can be written");
    let error = plan(&request(&golden)).expect_err("it may have more records");
    assert!(error.to_string().contains(".log.saved"), "{error}");
}

#[test]
fn deleted_folder_is_a_problem_if_records_were_committed() {
    let [golden, ..] = three();
    let mark = CommittedMark::from(look(&golden).log_end());
    CommittedStore::new(Arc::new(FileDisk), &golden.root).save(mark).expect("can be written");
    fs::remove_dir_all(&golden.dir).expect("can be deleted");
    let found = look(&golden);
    assert!(!found.is_clean() && found.to_text().contains("ends-below-committed"));
}

/// Retention has left only snapshots, so no batch shows that the other voters were part of the first recovery.
#[test]
fn mistyped_address_is_corrected_with_the_same_directories() {
    let golden = three();
    for it in &golden {
        replace_log_with_later_snapshot(&it.dir, look(it).log.voters.expect("dynamic").voters);
    }
    let moving_to = |host: &str| {
        let change = EndpointChange { id: NodeId(1), name: None, host: host.to_owned(), port: 1 };
        plan(&Request { endpoints: vec![change], ..request(&golden) }).expect("a plan")
    };
    let first = moving_to("mistyped");
    let done = execute(&first, None, "T", 1000).expect("can be written");
    // One voter did not get its log, because the command was interrupted.
    let unfinished =
        first.others().next().expect("a voter stays").directory.join("__cluster_metadata-0");
    fs::remove_dir_all(&unfinished).expect("can be removed");
    fs::rename(done.backups[1].join("__cluster_metadata-0"), unfinished).expect("can be moved");
    let second = moving_to("right");
    assert_eq!((second.refusals, second.may_lose), (vec![], vec![]));
}

#[test]
fn log_without_its_start_is_neither_kept_nor_counted() {
    for broken in 0..2 {
        let golden = three();
        let log = read_log(&golden[1 - broken]);
        fs::remove_file(golden[broken].dir.join(LOG)).unwrap();
        write_segment(&golden[broken], &log[3..]);
        let found = plan(&request(&golden[..2])).expect("a plan");
        assert_eq!(found.source().directory, golden[1 - broken].root);
        assert_eq!(found.refusals, [Refusal::DataLossNotAccepted { here: 1, needed: 2 }]);
        // Nothing fills its gap.
        write_segment(&golden[1 - broken], &log[..1]);
        let found = plan(&request(&golden[..2])).expect("a plan");
        assert!(found.refusals.contains(&Refusal::DataLossNotAccepted { here: 1, needed: 2 }));
    }
}

/// The server's own start is the oracle.
#[test]
fn directory_on_which_no_controller_starts_is_set_aside() {
    let names = [
        "quorate.vote",
        "bootstrap.checkpoint",
        "__cluster_metadata-0/quorum-state",
        "__cluster_metadata-0/partition.metadata",
    ];
    let contents: [&[u8]; 4] =
        [b"", b"\x80", b"?", b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAg"];
    let mut refused = 0;
    for (name, content) in names.into_iter().flat_map(|name| contents.map(|it| (name, it))) {
        let [golden, ..] = three();
        fs::write(golden.root.join(name), content).unwrap();
        let node = Rejoining { id: NodeId(1), is_known: true, leader: None, leader_epoch: 100 };
        let why =
            node.why_set_aside(&look(&golden), || Ok::<_, ()>(Relation::Incomparable)).unwrap();
        let (root, log) = (golden.root.clone(), Default::default());
        let config =
            NodeDirConfig { root, other_roots: vec![], node_id: NodeId(1), cluster_id: None, log };
        if let Err(error) = open_node_dir(Arc::new(FileDisk), &config, &mut Prng::new(1), 0) {
            assert!(why.is_some_and(|it| it.starts_with("is damaged")), "{error}");
            refused += 1;
        }
    }
    assert!(refused >= 10, "{refused}");
}

fn with_new_address(directories: &[Golden]) -> Request {
    let moved = EndpointChange { id: NodeId(1), name: None, host: "new".into(), port: 9093 };
    Request { endpoints: vec![moved], ..request(directories) }
}

/// So any majority of them may start first.
#[test]
fn each_voter_that_stays_gets_the_recovered_log() {
    let golden = three();
    let found = plan(&with_new_address(&golden)).expect("a plan");
    execute(&found, None, "T", 1000).expect("can be written");
    let end = look(&golden[0]).log_end();
    assert_eq!(end.epoch, found.epoch);
    for after in golden.iter().map(look) {
        assert!(after.is_clean() && after.log_end() == end, "{}", after.to_text());
    }
}

#[test]
fn old_copies_at_new_addresses_get_raised_numbers() {
    let golden = three();
    for ignore_majority in [false, true] {
        let found = plan(&Request { ignore_majority, ..with_new_address(&golden) });
        assert_eq!(found.expect("a plan").raise().is_some(), ignore_majority);
    }
}

#[test]
fn node_without_a_vote_shows_that_the_voters_disks_are_old() {
    let golden = three();
    let path = golden[2].root.join("meta.properties");
    let text = fs::read_to_string(&path).expect("readable").replace("node.id=3", "node.id=9");
    let text = text.replace("directory.id", "#");
    fs::write(path, text).expect("can be written");
    golden[..2].iter().for_each(|it| write_segment(it, &read_log(it)[..5]));
    assert_eq!(plan(&request(&golden)).expect("a plan").may_lose, [""; 0], "perhaps uncommitted");
    let end = look(&golden[2]).log_end();
    CommittedStore::new(Arc::new(FileDisk), &golden[2].root).save(end).expect("can be written");
    let found = plan(&request(&golden)).expect("a plan");
    assert_eq!((found.refusals, found.end), (vec![], end));
    assert!(found.may_lose[0].contains("are old copies"));
}

#[test]
fn linked_log_stays_on_its_disk_and_private() {
    use std::os::unix::fs::{PermissionsExt, symlink};
    let golden = three();
    let (link, real) = (&golden[0].dir, golden[1].root.join("fast"));
    fs::rename(link, &real).and_then(|()| symlink(&real, link)).expect("can be moved");
    fs::set_permissions(&real, fs::Permissions::from_mode(0o700)).expect("its owner may");
    let found = plan(&request(&golden[..1])).expect("a plan");
    assert!(execute(&found, Some(&real.join("copy")), "T", 1000).is_err());
    fs::create_dir(real.join("copy")).expect("nothing was left");
    let error = execute(&found, None, "S", 1000).expect_err("there is a subfolder");
    assert!(error.to_string().contains("would be deleted with it"), "{error}");
    fs::remove_dir(real.join("copy")).expect("it is still there");
    let done = execute(&found, None, "T", 1000).expect("can be written");
    assert!(link.is_symlink());
    assert_eq!(look(&golden[0]).log_end().epoch, found.epoch);
    for dir in [&real, &done.backups[0]] {
        assert_eq!(fs::metadata(dir).expect("it exists").permissions().mode() & 0o77, 0, "{dir:?}");
    }
}

#[test]
fn interrupted_recovery_is_reported() {
    let golden = three();
    fs::create_dir(golden[0].dir.with_added_extension("recovering")).expect("there is room");
    assert!(look(&golden[0]).to_text().contains("a recovery has not finished"));
}

#[test]
fn old_disk_can_stay_a_voter() {
    let golden = three_with_old_disk();
    let voters = Some(vec![NodeId(1), NodeId(2)]);
    let found = plan(&Request { voters, ..request(&golden[..2]) }).expect("a plan");
    assert_eq!(found.others().count(), 1);
}

#[test]
fn no_log_is_given_twice() {
    let (golden, copies) = (three(), three());
    let refusal = |more: &[std::path::PathBuf]| {
        let mut request = with_new_address(&golden);
        request.directories.extend_from_slice(more);
        plan(&request).expect_err("refused").to_string()
    };
    assert!(refusal(&copies.each_ref().map(|it| it.root.clone())).contains("the same voter"));
    let done = execute(&plan(&with_new_address(&golden)).expect("a plan"), None, "T", 1000);
    assert!(refusal(&done.expect("can be written").backups[..1]).contains("an earlier recovery"));
    fs::remove_dir_all(&golden[1].dir).expect("can be removed");
    std::os::unix::fs::symlink(&golden[0].dir, &golden[1].dir).expect("there is room");
    assert!(refusal(&[]).contains("links to the same log"));
}

#[test]
fn history_and_diff_report_a_missing_segment() {
    let [golden, ..] = three();
    let log = read_log(&golden);
    write_segment(&golden, &log[..5]);
    write_segment(&golden, &log[7..]);
    let damage =
        quorate_inspect::history::read_directory(&golden.root, &mut drop).expect("it begins well");
    assert!(damage.is_some_and(|it| it.contains("are missing")));
    let source = quorate_inspect::Source::Directory(golden.root.clone());
    assert!(source.load(None, Default::default()).is_err());
    assert!(source.load(Some(log[5].base_offset()), Default::default()).is_ok());
}

/// The first run is killed after it has replaced the log, so that log no longer lists the other two.
#[test]
fn repeated_recovery_marks_the_voters_that_the_first_one_removed() {
    let golden = three();
    let first = plan(&request(&golden[..1])).expect("a plan");
    execute(&first, None, "first", 1000).expect("can be written");
    // Node 3 has a record that the kept log lacks. With a mark, it would give that up.
    let end = look(&golden[2]).log_end();
    let mut bytes = fs::read(golden[2].dir.join(LOG)).expect("readable");
    bytes.extend(encode_control_batch(end.offset, end.epoch, 0, &[ControlRecord::KRaftVersion(1)]));
    fs::write(golden[2].dir.join(LOG), bytes).expect("can be written");

    let second = plan(&Request { ignore_majority: true, ..request(&golden) }).expect("a plan");
    assert_eq!(second.refusals, []);
    execute(&second, None, "second", 2000).expect("can be written");
    let marks = golden.each_ref().map(|it| look(it).refused_recovery);
    assert_eq!(marks, [None, Some(second.epoch), None]);
}

#[test]
#[cfg(target_os = "linux")]
fn unreadable_files_are_kept_and_stop_no_recovery() {
    let golden = three();
    // The first cannot be read. For the second, even `stat` fails.
    let files = [("sector", "/proc/self/mem"), ("inode", "inode")];
    for (name, target) in files {
        std::os::unix::fs::symlink(target, golden[0].dir.join(name)).expect("a link");
    }
    let found = plan(&request(&golden[..1])).expect("a plan");
    let done = execute(&found, None, "T", 1000).expect("it recovers");
    for (name, _) in files {
        assert!(done.backups[0].join("__cluster_metadata-0").join(name).is_symlink(), "{name}");
    }
}

/// The leader is an old copy of one of its voters, and has never heard of it. With this log, the node would refuse that leader again.
#[test]
fn log_of_a_voter_that_the_quorum_does_not_list_is_set_aside() {
    let [golden, ..] = three();
    let mut found = look(&golden);
    found.committed = Some(found.log_end());
    let leader = found.log.voters.as_ref().and_then(|it| it.voters.last()).map(|it| it.key);
    for is_known in [false, true] {
        let node = Rejoining { id: NodeId(1), is_known, leader, leader_epoch: 100 };
        let why = node.why_set_aside(&found, || Ok::<_, ()>(Relation::Incomparable)).unwrap();
        assert_eq!(why.is_some(), !is_known, "{why:?}");
    }
}
