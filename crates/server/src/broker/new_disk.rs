//! Keeps a broker with a new disk from erasing the replicas of others (docs/guide/combined.md, "A broker has a new disk").

use quorate_base::NodeId;
use quorate_controller::cluster_view::ClusterView;
use quorate_ops::last_replicas::{Hold, hold};
use quorate_ops::what_if::TopicPartition;
use quorate_storage::{FileDisk, MetaProperties};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};

/// The partitions that need an election, for `kafka-leader-election.sh`.
const ELECTIONS: &str = "quorate.elections.json";
/// The operator creates this file to allow one start.
const ACCEPT_LOSS: &str = "quorate.accept-loss";

/// Returns why the broker must wait. `dirs` are its log directories, and `home` is that of the controller. See [`hold`] for the rest.
pub(super) fn check(
    view: &ClusterView<'_>,
    broker: NodeId,
    is_settled: bool,
    dirs: &[PathBuf],
    home: &Path,
) -> Result<(), String> {
    let (elections, accept) = (home.join(ELECTIONS), home.join(ACCEPT_LOSS));
    let is_accepted = fs::remove_file(&accept).is_ok();
    let present: Result<Vec<_>, _> =
        dirs.iter().map(|it| MetaProperties::load(&FileDisk, it)).collect();
    // Kafka creates no replica again while one of its directories has failed.
    let held = present.ok().and_then(|present| {
        hold(view, broker, is_settled, |partition, directory| {
            present.iter().flatten().all(|it| it.directory_id != Some(directory))
                && !dirs.iter().any(|it| it.join(partition.to_string()).exists())
        })
    });
    // The list of an earlier check, if there is one.
    let _ = fs::remove_file(&elections);
    let next = match held {
        None => return Ok(()),
        Some(_) if is_accepted => {
            tracing::warn!(
                "the broker starts without partitions that it may lead, as {ACCEPT_LOSS} has allowed"
            );
            return Ok(());
        }
        Some(Hold::UntilFenced) => {
            "wait a few seconds, until the quorum has fenced all brokers that are down".to_owned()
        }
        Some(Hold::UntilReturn(others, partitions)) => format!(
            "start broker {}, which may have all records of {}. Only if that copy is lost too, keep that broker stopped, and {}",
            Vec::from_iter(others.iter().map(NodeId::to_string)).join(" or "),
            partitions[0],
            advise_election(&partitions, &elections)
        ),
        Some(Hold::UntilElection(partitions)) => advise_election(&partitions, &elections),
    };
    Err(format!(
        "log.dirs lacks a disk with partitions that this broker could come to lead. The other replicas would then delete their records. \
         Put that disk back. If it is lost for good, {next}. Only if all their other replicas are lost too: touch {}. See \"A broker has a \
         new disk\" in docs/guide/combined.md",
        accept.display()
    ))
}

fn advise_election(partitions: &[TopicPartition], file: &Path) -> String {
    let entry = |it: &TopicPartition| json!({"topic": it.topic, "partition": it.partition});
    let list = json!({"partitions": Vec::from_iter(partitions.iter().map(entry))});
    match fs::write(file, list.to_string()) {
        Ok(()) => format!(
            "elect other replicas for these {} partition(s) only: kafka-leader-election.sh --bootstrap-server HOST:PORT --election-type \
             unclean --path-to-json-file {}. That takes the first running replica, not the longest, so compare them first",
            partitions.len(),
            file.display()
        ),
        Err(why) => format!(
            "other replicas must be elected, but their list cannot be written to {}: {why}",
            file.display()
        ),
    }
}

#[cfg(test)]
#[test]
fn only_partitions_of_the_lost_disk_need_an_election() {
    use quorate_base::Uuid;
    use quorate_metadata::Image;
    use quorate_protocol::records::{PartitionChangeRecord, PartitionRecord, TopicRecord};
    let (home, mut image) = (tempfile::tempdir().unwrap(), Image::empty());
    let (home, [topic_id, kept, lost]) = (home.path(), [200, 201, 202].map(Uuid::from_u128));
    let meta = format!("version=1\nnode.id=1\ncluster.id={topic_id}\ndirectory.id={kept}");
    fs::write(home.join("meta.properties"), meta).unwrap();
    image.apply(&TopicRecord { name: "a".into(), topic_id, ..Default::default() }.into()).unwrap();
    for (partition_id, disk) in (0..).zip([kept, lost, lost]) {
        let partition = PartitionRecord {
            topic_id,
            partition_id,
            replicas: vec![1, 2],
            isr: vec![1],
            leader: -1,
            directories: vec![disk, Uuid::DIR_UNASSIGNED],
            ..Default::default()
        };
        image.apply(&partition.into()).unwrap();
    }
    // A restore has brought a-0 back, and the operator has rescued the folder of a-2.
    fs::create_dir(home.join("a-2")).unwrap();
    let config = Default::default();
    let ask = |image: &Image| {
        check(&ClusterView::new(image, &config), NodeId(1), true, &[home.to_owned()], home)
    };
    let may_start = || ask(&image).is_ok();
    assert!(!may_start());
    let list: serde_json::Value =
        serde_json::from_slice(&fs::read(home.join(ELECTIONS)).unwrap()).unwrap();
    assert_eq!(list, json!({"partitions": [{"topic": "a", "partition": 1}]}));
    fs::write(home.join(ACCEPT_LOSS), "").unwrap();
    assert_eq!([may_start(), may_start()], [true, false]);

    // The other complete replica may be on a lost disk too.
    let eligible = PartitionChangeRecord {
        topic_id,
        partition_id: 1,
        isr: Some(vec![]),
        eligible_leader_replicas: Some(vec![1, 2]),
        ..Default::default()
    };
    image.apply(&eligible.into()).unwrap();
    let why = ask(&image).unwrap_err();
    assert!(why.contains("start broker 2") && why.contains(ELECTIONS), "{why}");
}
