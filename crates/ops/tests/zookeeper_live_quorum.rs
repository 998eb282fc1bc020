//! The commands of the migration meet a quorum that serves a cluster.

use crate::zookeeper_world::World;
use quorate_base::Uuid;
use quorate_metadata::Image;
use quorate_ops::Severity;
use quorate_ops::zookeeper::Phase;
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::TopicRecord;

fn topic(id: u128) -> MetadataRecord {
    TopicRecord { name: "t".into(), topic_id: Uuid::from_u128(id), ..Default::default() }.into()
}

/// The quorum has topic 200, and knows of no migration.
fn serving() -> World {
    let mut world = World { image: Some(Image::empty()), ..World::new() };
    world.apply(topic(200));
    world
}

#[test]
fn shared_topic_id_shows_a_finished_migration() {
    let phase = |id| World { records: vec![topic(id)], ..serving() }.observe(|it| it.phase());
    assert_eq!([phase(200), phase(201)], [Phase::Finished, Phase::NotStarted]);
}

#[test]
fn no_advice_erases_a_quorum_with_topics() {
    let mut world = serving();
    world.zookeeper.cluster_id = Some("other".to_owned());
    let text = world.check(Severity::Refusal).0.concat();
    assert!(text.contains("Keep its directories") && !text.contains("delete their"), "{text}");
}
