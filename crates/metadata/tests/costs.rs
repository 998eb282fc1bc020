//! A replay is paced by the number of records. So a record that changes nothing must be cheap.
#![allow(clippy::disallowed_types, reason = "this test measures time")]

use quorate_base::Uuid;
use quorate_metadata::Image;
use quorate_protocol::records::{ClearElrRecord, PartitionRecord, TopicRecord};
use std::time::Instant;

#[test]
fn clearing_the_elr_ignores_partitions_without_one() {
    let [small, large] = [10, 20_000].map(|partitions| {
        let (mut image, topic_id) = (Image::empty(), Uuid::from_u128(1_000));
        image
            .apply(&TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into())
            .unwrap();
        for partition_id in 0..partitions {
            let record = PartitionRecord {
                topic_id,
                partition_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..Default::default()
            };
            image.apply(&record.into()).unwrap();
        }
        let clear = ClearElrRecord { topic_name: "t".into(), ..Default::default() }.into();
        let time = |_| {
            let begin = Instant::now();
            (0..10).for_each(|_| image.apply(&clear).unwrap());
            begin.elapsed()
        };
        // A busy machine does not disturb all attempts.
        (0..100).map(time).min().unwrap()
    });
    assert!(large < small * 30, "{large:?} against {small:?}");
}
