//! Compares with what Kafka 3.9.1 has written: znodes of its KRaft controller, and responses of its brokers.

use crate::world::World;
use crate::world::zookeeper::{DUAL_WRITE, ZooKeeper};
use bytes::Bytes;
use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_zk_migration::{BrokerRequest, Instruction};
use quorate_zookeeper::path;
use serde_json::Value;

/// Copies Kafka's znodes to the log, empties ZooKeeper, and lets the next leader write them again.
#[test]
fn znodes_equal_those_of_kafka() {
    let mut world = World::new(DUAL_WRITE);
    world.zookeeper.delete_all(path::MIGRATION);
    world.settle();
    let parts = [path::TOPICS, "/config/", "/kafka-acl", "/delegation_token"];
    let is_metadata = |path: &str| parts.iter().any(|it| path.starts_with(it));
    world.zookeeper.tree.retain(|path, _| !is_metadata(path));
    world.elect(1);
    world.settle();
    world.assert_in_step();

    let kafka = ZooKeeper::recorded(DUAL_WRITE);
    let stored = kafka.tree.iter().filter(|(path, it)| is_metadata(path) && !it.data.is_empty());
    // The model's cipher differs from Kafka's.
    for (path, node) in stored.filter(|(path, _)| *path != "/config/brokers/1") {
        let [theirs, ours] = [&kafka, &world.zookeeper].map(|it| {
            let mut data: Value = serde_json::from_str(&it.text(path)).expect(path);
            data.as_object_mut().unwrap().remove("controller_epoch");
            if let Some(Value::Array(acls)) = data.get_mut("acls") {
                acls.sort_by_key(|it| it["principal"].to_string());
            }
            data
        });
        assert_eq!(ours, theirs, "{path}");
        if path.ends_with("/state") {
            assert_eq!(world.zookeeper.tree[path].version, node.version, "{path}");
        }
    }
    let json = |text: &str| serde_json::from_str(text).unwrap_or(Value::from(text));
    let ours: Vec<Value> = world.zookeeper.notifications.iter().map(|it| json(it)).collect();
    for line in DUAL_WRITE.lines().filter(|it| it.contains("_00000000")) {
        let theirs = json(line.rsplit('\t').next().unwrap());
        // Those entities have been deleted since.
        let entity = theirs["entity_path"].as_str().map(|it| format!("/config/{it}"));
        if entity.is_none_or(|it| kafka.tree.contains_key(&it)) {
            assert!(ours.contains(&theirs), "{theirs}");
        }
    }
}

#[test]
fn responses_of_kafka_are_read() {
    let replicas = Instruction::Replicas { partitions: Vec::new(), is_full: false };
    let cases = [
        (
            replicas,
            "000002bb0f1798a3773418bfc9945a02770b3902000000010038000000",
            vec![("?-1".to_owned(), 56)],
        ),
        (Instruction::AllMetadata, "000000", vec![]),
        (
            Instruction::Delete(Vec::new()),
            "000002076f72646572730000000300030000",
            vec![("orders-3".to_owned(), 3)],
        ),
    ];
    for (instruction, body, errors) in cases {
        let request = BrokerRequest {
            new_replicas: Default::default(),
            controller: NodeId(3000),
            controller_epoch: 1,
            broker_epoch: 1,
            listener: "PLAINTEXT".into(),
            image: Image::empty(),
            instruction,
        };
        let hex = format!("0000000000{body}");
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let frame: Bytes = (0..hex.len()).step_by(2).map(byte).collect();
        assert_eq!(request.decode_response(frame.clone()).unwrap().partition_errors, errors);
        for length in 0..frame.len() {
            assert!(request.decode_response(frame.slice(..length)).is_err());
        }
    }
}
