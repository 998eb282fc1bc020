//! When a broker waits for its disks, and what ends the wait.

use super::*;
use quorate_base::Uuid;
use quorate_metadata::Image;
use quorate_protocol::records::{
    ConfigRecord, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use quorate_storage::META_PROPERTIES;
use quorate_storage::{EPOCH_CHECKPOINT, PARTITION_METADATA};

const TOPIC: Uuid = Uuid::from_u128(200);

/// Broker 1 is the last one in sync for three partitions, and has lost the disk of a-1 and a-2.
struct Node {
    home: tempfile::TempDir,
    image: Image,
    check: DiskCheck,
}

impl Node {
    fn new() -> Node {
        let (home, mut image) = (tempfile::tempdir().unwrap(), Image::empty());
        let (dir, [kept, lost]) = (home.path().to_owned(), [201, 202].map(Uuid::from_u128));
        let meta = format!("version=1\nnode.id=1\ncluster.id={TOPIC}\ndirectory.id={kept}");
        fs::write(dir.join("meta.properties"), meta).unwrap();
        let topic = TopicRecord { name: "a".into(), topic_id: TOPIC, ..Default::default() };
        image.apply(&topic.into()).unwrap();
        for (partition_id, disk) in (0..).zip([kept, lost, lost]) {
            let partition = PartitionRecord {
                topic_id: TOPIC,
                partition_id,
                replicas: vec![1, 2],
                isr: vec![1],
                leader: -1,
                leader_epoch: 0,
                directories: vec![disk, Uuid::DIR_UNASSIGNED],
                ..Default::default()
            };
            image.apply(&partition.into()).unwrap();
        }
        let node = Node { home, image, check: DiskCheck::new(NodeId(1), vec![dir.clone()], dir) };
        // A restore has brought a-0 back, so that one has no folder either.
        node.rescue("a-2");
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn rescue(&self, folder: &str) {
        fs::create_dir(self.path(folder)).unwrap();
        fs::write(
            self.path(folder).join(PARTITION_METADATA),
            format!("version: 0\ntopic_id: {TOPIC}\n"),
        )
        .unwrap();
    }

    fn change(&mut self, partition_id: i32, isr: &[i32], elr: &[i32]) {
        let change = PartitionChangeRecord {
            topic_id: TOPIC,
            partition_id,
            leader: isr.first().copied().unwrap_or(-1),
            isr: Some(isr.to_vec()),
            eligible_leader_replicas: Some(elr.to_vec()),
            ..Default::default()
        };
        self.image.apply(&change.into()).unwrap();
    }

    fn note_epoch(&self, folder: &str, epoch: i32) {
        fs::write(self.path(folder).join(EPOCH_CHECKPOINT), format!("0\n1\n{epoch} 100\n"))
            .unwrap();
    }

    /// Runs the commands of `check-broker`, and restarts the node. Returns the folders that were put back.
    fn put_strays_back(&self) -> Vec<PathBuf> {
        let listings = [Listing::read(self.home.path(), None)];
        let strays = Vec::from_iter(Folders::new(&self.image, NodeId(1), &listings).strays());
        for (from, to) in strays.iter().flat_map(|it| &it.renames) {
            fs::rename(from, to).unwrap();
        }
        self.check.wait.take();
        strays.into_iter().map(|it| it.folder).collect()
    }

    /// Adds a-3, of which only broker 1 is in sync.
    fn add_partition(&mut self, directory: Uuid, leader_epoch: i32) {
        let partition = PartitionRecord {
            topic_id: TOPIC,
            partition_id: 3,
            replicas: vec![1, 2],
            isr: vec![1],
            leader: -1,
            leader_epoch,
            directories: vec![directory, Uuid::DIR_UNASSIGNED],
            ..Default::default()
        };
        self.image.apply(&partition.into()).unwrap();
    }

    fn start(&self) -> Result<(), String> {
        self.check.prepare_start(&ClusterView::new(&self.image, &Default::default()), true)
    }
}

#[test]
fn only_partitions_of_the_lost_disk_need_an_election() {
    let mut node = Node::new();
    fs::write(node.path(ACCEPT_LOSS), "a-1").unwrap();
    assert!(node.start().is_err() && node.start().is_err(), "a forgotten file counts");
    let list: serde_json::Value =
        serde_json::from_slice(&fs::read(node.path(ELECTIONS)).unwrap()).unwrap();
    assert_eq!(list, json!({"partitions": [{"topic": "a", "partition": 1}]}));
    fs::write(node.path(ACCEPT_LOSS), "a-1").unwrap();
    assert!(node.start().is_ok() && node.start().is_err());

    // The other complete replica may be on a lost disk too.
    node.change(1, &[], &[1, 2]);
    let why = node.start().unwrap_err();
    assert!(why.contains("start broker 2") && why.contains(ELECTIONS), "{why}");
}

#[test]
fn last_leader_must_return_before_the_replicas_are_compared() {
    let mut node = Node::new();
    node.change(1, &[], &[1]);
    let last_known_elr = Some(vec![2]);
    let last = PartitionChangeRecord {
        topic_id: TOPIC,
        partition_id: 1,
        last_known_elr,
        ..Default::default()
    };
    node.image.apply(&last.into()).unwrap();
    for (fenced, advice) in [(true, "start broker 2"), (false, "for good, elect other replicas")] {
        let log_dirs = vec![Uuid::from_u128(203)];
        node.image
            .apply(
                &RegisterBrokerRecord { broker_id: 2, fenced, log_dirs, ..Default::default() }
                    .into(),
            )
            .unwrap();
        let why = node.start().unwrap_err();
        assert!(why.contains(advice) && why.contains("quorate elect"), "{why}");
    }
    // It may have returned with an empty disk, so no consent lets it take over.
    fs::write(node.path(ACCEPT_LOSS), "a-1").unwrap();
    assert!(node.start().is_err());
}

#[test]
fn loss_of_an_only_replica_needs_consent() {
    let mut node = Node::new();
    node.change(1, &[2], &[]);
    let partition = PartitionRecord {
        topic_id: TOPIC,
        partition_id: 3,
        replicas: vec![1],
        isr: vec![1],
        leader: -1,
        directories: vec![Uuid::from_u128(202)],
        ..Default::default()
    };
    node.image.apply(&partition.into()).unwrap();
    // Its session from before the power cut has not ended.
    let own = RegisterBrokerRecord { broker_id: 1, fenced: false, ..Default::default() };
    node.image.apply(&own.into()).unwrap();
    assert!(node.start().is_err_and(|it| it.contains("only replica of partitions such as a-3")));
    fs::write(node.path(ACCEPT_LOSS), "").unwrap();
    assert!(node.start().is_ok());
}

#[test]
fn copy_that_begins_during_the_wait_does_not_end_it() {
    let mut node = Node::new();
    node.check.watch();
    node.rescue("a-1");
    assert!(node.start().is_err() && node.start().is_err());
    node.change(1, &[2], &[]);
    assert!(node.start().is_ok());
}

#[test]
fn copy_does_not_count_after_a_directory_was_unreadable() {
    let node = Node::new();
    let file = node.path("meta.properties");
    let content = fs::read(&file).unwrap();
    fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).unwrap();
    node.check.watch();
    fs::remove_dir(&file).and_then(|()| fs::write(&file, content)).unwrap();
    node.check.watch();
    node.rescue("a-1");
    assert!(node.start().is_err());
}

#[test]
fn accepted_loss_erases_no_running_replica() {
    let mut node = Node::new();
    let other = RegisterBrokerRecord { broker_id: 2, fenced: false, ..Default::default() };
    node.image.apply(&other.into()).unwrap();
    assert!(node.start().is_err());
    fs::write(node.path(ACCEPT_LOSS), "a-1").unwrap();
    assert!(node.start().is_err_and(|it| it.contains("does not count") && it.contains(ELECTIONS)));
}

#[test]
fn accepted_loss_erases_no_replica_that_stops_later() {
    let mut node = Node::new();
    let other = |fenced| RegisterBrokerRecord { broker_id: 2, fenced, ..Default::default() }.into();
    fs::remove_dir_all(node.path("a-2")).unwrap();
    assert!(node.start().is_err());
    fs::write(node.path(ACCEPT_LOSS), "a-1").unwrap();
    assert!(node.start().is_err());
    node.image.apply(&other(false)).unwrap();
    assert!(node.start().is_err());
    node.image.apply(&other(true)).unwrap();
    fs::write(node.path(ACCEPT_LOSS), "a-2").unwrap();
    assert!(node.start().is_err());
    fs::write(node.path(ACCEPT_LOSS), "a-1").unwrap();
    assert!(node.start().is_ok());
}

#[test]
fn consent_covers_only_the_partitions_that_it_lists() {
    let node = Node::new();
    fs::remove_dir_all(node.path("a-2")).unwrap();
    assert!(node.start().is_err_and(|it| it.contains("lists 2 partition(s)")));
    fs::write(node.path(ACCEPT_LOSS), "\n").unwrap();
    assert!(node.start().is_err_and(|it| it.contains("lists 2 partition(s)")));
    fs::write(node.path(ACCEPT_LOSS), "a-2 and any text\n").unwrap();
    assert!(node.start().is_err());
    let left = fs::read_to_string(node.path(LOST_PARTITIONS)).unwrap();
    assert_eq!(left, "a-1 has other replicas on brokers [2]\n");
    fs::write(node.path(ACCEPT_LOSS), left).unwrap();
    assert!(node.start().is_ok());
}

#[test]
fn folder_of_a_former_topic_is_no_replica() {
    for (id, starts) in [(TOPIC, true), (Uuid::from_u128(9), false)] {
        let node = Node::new();
        node.rescue("a-1");
        fs::write(node.path("a-1").join(PARTITION_METADATA), format!("version: 0\ntopic_id: {id}"))
            .unwrap();
        assert_eq!(node.start().is_ok(), starts);
    }
}

#[test]
fn file_that_only_java_reads_is_no_failed_disk() {
    let mut node = Node::new();
    node.rescue("second");
    fs::write(node.path("second").join(META_PROPERTIES), b"# caf\xe9\nversion=1").unwrap();
    assert!(list(&node.path("second"), None).is_some());
    node.check.dirs.push(node.path("second"));
    assert!(node.start().is_err());
}

#[test]
fn unreadable_first_directory_holds_the_broker() {
    let node = Node::new();
    let _ = fs::remove_file(node.path(META_PROPERTIES));
    fs::create_dir(node.path(META_PROPERTIES)).unwrap();
    assert!(node.start().unwrap_err().contains("cannot be read"));
}

#[test]
fn late_mount_counts_only_for_its_own_directory() {
    for (mounted, starts) in [(0, true), (1, false)] {
        let mut node = Node::new();
        node.check.dirs.push(node.path("second"));
        node.check.watch();
        node.rescue("a-1");
        node.check.wait.borrow_mut().first[mounted].as_mut().unwrap().device = None;
        assert_eq!(node.start().is_ok(), starts);
    }
}

#[test]
fn copy_to_a_directory_that_was_emptied_does_not_count() {
    let node = Node::new();
    node.rescue("a-1");
    node.check.watch();
    let (dir, old) = (node.home.path(), node.home.path().with_extension("old"));
    fs::rename(dir, &old).unwrap();
    node.check.watch();
    fs::rename(&old, dir).unwrap();
    assert!(node.start().is_err());
}

#[test]
fn broker_stays_eligible_while_a_partition_waits_for_it() {
    let mut node = Node::new();
    fs::write(node.path(CLEAN_SHUTDOWN), "").unwrap();
    node.change(0, &[], &[1]);
    node.change(1, &[2], &[1]);
    assert!(node.start().is_ok() && node.path(CLEAN_SHUTDOWN).exists());
}

#[test]
fn eligible_broker_without_its_replica_starts_as_after_a_crash() {
    let mut node = Node::new();
    fs::write(node.path(CLEAN_SHUTDOWN), "").unwrap();
    for (elr, is_clean) in [(&[][..], true), (&[1], false), (&[1], false)] {
        node.change(1, &[2], elr);
        assert_eq!((node.start(), node.path(CLEAN_SHUTDOWN).exists()), (Ok(()), is_clean));
    }
}

/// The node ran with a backup that lacked the topic. Then its controller's right directory was put back.
#[test]
fn partition_that_was_set_aside_holds_the_broker() {
    let mut node = Node::new();
    node.rescue("a-1");
    node.rescue("a-0.5f3c-stray");
    let why = node.start().unwrap_err();
    assert!(why.contains("/a-0.5f3c-stray. Get the commands that put them back"), "{why}");

    node.check.wait.take();
    node.change(0, &[2], &[]);
    assert_eq!(node.start(), Ok(()), "it cannot lead");
    node.change(0, &[1], &[]);
    node.rescue("a-0");
    assert_eq!(node.start(), Ok(()), "it has the partition again");
}

#[test]
fn leader_epoch_of_a_mistaken_restore_holds_the_broker() {
    let node = Node::new();
    node.rescue("a-1");
    let is_held = |epoch: i32| {
        node.note_epoch("a-2", epoch);
        node.start().is_err_and(|it| it.contains("Raise the epochs"))
    };
    assert_eq!([0, 3, 63_000_000].map(is_held), [false, true, true]);
}

#[test]
fn stray_inside_the_folder_of_a_namesake_holds_the_broker() {
    let node = Node::new();
    for folder in ["a-1", "a-0", "a-0/a-0.5f3c-stray"] {
        node.rescue(folder);
    }
    let of_namesake = format!("version: 0\ntopic_id: {}", Uuid::from_u128(9));
    fs::write(node.path("a-0").join(PARTITION_METADATA), of_namesake).unwrap();
    assert!(node.start().is_err_and(|it| it.contains("/a-0/a-0.5f3c-stray. Get")));
    node.put_strays_back();
    assert_eq!(node.start(), Ok(()));
    assert!(node.path(&format!("a-0.{:032x}-stray", 9)).exists(), "the other topic is kept");
}

#[test]
fn leader_epoch_of_a_second_restore_holds_the_broker() {
    let mut node = Node::new();
    node.add_partition(Uuid::from_u128(201), 63_000_000);
    node.rescue("a-1");
    node.rescue("a-3");
    let is_held = |epoch: i32| {
        node.note_epoch("a-3", epoch);
        node.start().is_err()
    };
    assert_eq!([63_000_000, 63_000_016].map(is_held), [false, true]);
}

/// The replica was once moved away while the broker was down, and came back to the disk that is lost now.
#[test]
fn stray_on_another_disk_is_no_replica() {
    let node = Node::new();
    node.rescue("a-1.5f3c-stray");
    let why = node.start().unwrap_err();
    assert!(why.contains("quorate elect") && !why.contains("stray"), "{why}");
    assert_eq!(node.put_strays_back(), [] as [PathBuf; 0]);
}

#[test]
fn old_strays_stay_aside() {
    let node = Node::new();
    for (folder, epoch) in [("a-0.1-stray", 4), ("a-0.2-stray", 9), ("a-0.3-stray", 5)] {
        node.rescue(folder);
        node.note_epoch(folder, epoch);
    }
    assert_eq!(node.put_strays_back(), [node.path("a-0.2-stray")]);
    assert_eq!(node.put_strays_back(), [] as [PathBuf; 0], "the broker has the partition");
}

/// Kafka reports the directory of such a replica only at the broker's next start.
#[test]
fn moved_replica_may_have_been_on_the_lost_disk() {
    for (registered, starts) in [(&[201][..], true), (&[201, 202], false), (&[203], false)] {
        let mut node = Node::new();
        let log_dirs = registered.iter().copied().map(Uuid::from_u128).collect();
        node.image = Image::empty();
        let topic = TopicRecord { name: "a".into(), topic_id: TOPIC, ..Default::default() };
        let own =
            RegisterBrokerRecord { broker_id: 1, fenced: true, log_dirs, ..Default::default() };
        for record in [topic.into(), own.into()] {
            node.image.apply(&record).unwrap();
        }
        node.add_partition(Uuid::DIR_UNASSIGNED, 0);
        assert_eq!(node.start().is_ok(), starts, "{registered:?}");
        node.rescue("a-3");
        node.check.wait.take();
        assert_eq!(node.start(), Ok(()), "it was on the disk that is left");
    }
}

/// The folder is a stray that was renamed by hand.
#[test]
fn indexes_of_a_log_that_was_never_closed_are_deleted() {
    for (is_clean, index, is_kept) in
        [(true, [0; 36], false), (true, [1; 36], true), (false, [0; 36], true)]
    {
        let node = Node::new();
        node.rescue("a-1");
        let files =
            ["log", "index", "timeindex"].map(|it| node.path(&format!("a-1/{:020}.{it}", 7)));
        files.iter().for_each(|it| fs::write(it, index).unwrap());
        if is_clean {
            fs::write(node.path(CLEAN_SHUTDOWN), "").unwrap();
        }
        assert_eq!(node.start(), Ok(()));
        assert_eq!(files.map(|it| it.exists()), [true, is_kept, is_kept]);
    }
}

#[test]
fn any_replica_may_lead_empty_after_an_unclean_election() {
    let mut node = Node::new();
    node.change(0, &[2], &[]);
    node.change(1, &[2], &[]);
    let listings = [Listing::read(node.home.path(), None)];
    let count = |image: &Image| Folders::new(image, NodeId(1), &listings).empty_leaders().len();
    assert_eq!(count(&node.image), 0);
    let unclean = ConfigRecord {
        resource_type: 2,
        resource_name: "a".into(),
        name: "unclean.leader.election.enable".into(),
        value: Some("true".into()),
        ..Default::default()
    };
    node.image.apply(&unclean.into()).unwrap();
    assert_eq!(count(&node.image), 2);
}

/// No permission stops root, but a link to itself does.
#[test]
fn moved_replica_may_be_on_the_failed_disk() {
    for broken in [META_PROPERTIES, LOCK] {
        for (directory, starts) in [
            (Uuid::from_u128(202), true),
            (Uuid::from_u128(201), false),
            (Uuid::DIR_UNASSIGNED, false),
        ] {
            let mut node = Node::new();
            node.add_partition(directory, 0);
            for folder in ["a-0", "second", "second/a-3"] {
                node.rescue(folder);
            }
            std::os::unix::fs::symlink(broken, node.path("second").join(broken)).unwrap();
            node.check.dirs.push(node.path("second"));
            assert_eq!(node.start().is_ok(), starts, "{broken}, {directory}");
        }
    }
}

/// The node was stopped right after the deletion of the topic, and a restore has brought that back.
#[test]
fn folder_that_is_about_to_be_deleted_holds_the_broker() {
    let mut node = Node::new();
    for folder in ["a-1", "a-0.5f3c-delete"] {
        node.rescue(folder);
    }
    assert!(node.start().is_err_and(|it| it.contains("a-0.5f3c-delete. Get")));
    node.change(0, &[2], &[]);
    assert_eq!(node.start(), Ok(()), "a former replica needs nothing");
}

#[test]
fn folder_on_a_disk_that_the_quorum_never_had_is_no_replica() {
    let node = Node::new();
    node.rescue("a-1");
    assert_eq!(node.start(), Ok(()), "the operator has copied the folders");
    fs::write(node.path("recovery-point-offset-checkpoint"), "").unwrap();
    let why = node.start().unwrap_err();
    assert!(why.contains("former disk") && why.contains(ELECTIONS), "{why}");
    let listings = [Listing::read(node.home.path(), None)];
    assert!(Folders::new(&node.image, NodeId(1), &listings).foreign_folder().is_some());
}

#[test]
fn eligible_broker_whose_folder_was_deleted_starts_as_after_a_crash() {
    let mut node = Node::new();
    node.rescue("a-1");
    fs::write(node.path(CLEAN_SHUTDOWN), "").unwrap();
    let listings = [Listing::read(node.home.path(), None)];
    for (elr, is_clean) in [(&[][..], true), (&[1], false)] {
        node.change(0, &[2], elr);
        let advice = Folders::new(&node.image, NodeId(1), &listings).empty_eligible_leader();
        assert_eq!(advice.map(|it| it.contains(CLEAN_SHUTDOWN)), (!is_clean).then_some(true));
        assert_eq!((node.start(), node.path(CLEAN_SHUTDOWN).exists()), (Ok(()), is_clean));
    }
}

#[test]
fn empty_eligible_leader_is_named_although_another_partition_waits_for_it() {
    let mut node = Node::new();
    fs::write(node.path(CLEAN_SHUTDOWN), "").unwrap();
    node.change(0, &[2], &[1]);
    node.change(2, &[], &[1]);
    let listings = [Listing::read(node.home.path(), None)];
    let advice = Folders::new(&node.image, NodeId(1), &listings).empty_eligible_leader().unwrap();
    assert!(advice.contains("a-0") && !advice.contains(CLEAN_SHUTDOWN), "{advice}");
}
