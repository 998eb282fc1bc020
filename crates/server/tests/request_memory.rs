//! The memory of parsed requests, which can be a hundred times the size of their frames.

use crate::support::{TestEdge, limits};
use quorate_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use quorate_protocol::messages::create_topics_request::CreatableTopic;
use quorate_protocol::messages::{AssignReplicasToDirsRequest, CreateTopicsRequest};

#[test]
fn parsed_requests_share_a_budget() {
    let mut few = limits();
    few.queued_max_bytes = 16 << 20;
    let context = TestEdge::start(few);
    let (busy, _first) = context.hold_core();
    let topics = vec![CreatableTopic::default(); 10_000];
    let mut client = context.client();
    client.send(&CreateTopicsRequest { topics, ..Default::default() }.into(), 7, 1);
    context.wait_until("it waits for the core", || context.waiting_requests() == 2);
    assert!(context.parsed_bytes() >= 10_000 * size_of::<CreatableTopic>());
    // A partition has 5 bytes in the frame, and 16 in memory. An address has four megabytes for either.
    let partitions = vec![PartitionData::default(); 300_000];
    let topics = vec![TopicData { partitions, ..Default::default() }];
    let directories = vec![DirectoryData { topics, ..Default::default() }];
    let mut greedy = context.client();
    let request = AssignReplicasToDirsRequest { directories, ..Default::default() };
    greedy.send(&request.into(), 0, 1);
    assert!(greedy.is_closed_by_server());
    context.wait_until("the reason is counted", || context.ended("memory") == 1);
    drop((client, busy));
    context.wait_until("the memory is free", || context.parsed_bytes() == 0);
}
