//! Offsets: the start and end of each log, and the progress of consumers.

use super::{BrokerLinks, ClusterState, PartitionSample, READ_TIMEOUT, Sample};
use quorate_base::{NodeId, Time};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use quorate_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use quorate_protocol::messages::{ListGroupsRequest, ListOffsetsRequest, OffsetFetchRequest};
use std::collections::BTreeMap;

const START: i64 = -2;
const END: i64 = -1;
/// The last version of OffsetFetch that uses topic names instead of ids.
const OFFSET_FETCH_VERSION: i16 = 9;

type Offsets = BTreeMap<String, BTreeMap<i32, i64>>;

/// Takes samples of the load. It remembers the offsets of consumer groups, so that a new group does not look like a
/// sudden load.
#[derive(Debug, Default)]
pub struct OffsetReader {
    groups: BTreeMap<String, Offsets>,
    consumed: Offsets,
}

impl OffsetReader {
    /// Takes a sample from all brokers that respond.
    pub fn read(&mut self, links: &mut BrokerLinks, state: &ClusterState, now: Time) -> Sample {
        let starts = log_offsets(links, state, START);
        let ends = log_offsets(links, state, END);
        self.note_commits(committed_offsets(links), &starts, &ends);
        self.consumed.retain(|topic, _| state.topics.contains_key(topic));
        let sizes = replica_sizes(state);
        let mut partitions = BTreeMap::new();
        for (topic, ends) in ends {
            let of = |offsets: &Offsets, it: &i32| offsets.get(&topic)?.get(it).copied();
            let sample = |index: &i32, end: i64| {
                let start = of(&starts, index)?;
                let size = sizes.get(topic.as_str()).and_then(|it| it.get(index)).copied();
                let consumed = of(&self.consumed, index).unwrap_or(0);
                Some(PartitionSample { start, end, size, consumed })
            };
            let samples =
                ends.iter().filter_map(|(index, end)| Some((*index, sample(index, *end)?)));
            let samples: BTreeMap<i32, PartitionSample> = samples.collect();
            partitions.insert(topic, samples);
        }
        Sample { time: now, partitions }
    }

    /// Adds the number of records that each group has read since the last sample, and forgets all other groups. A consumer can
    /// commit any number, so only those within the log count.
    fn note_commits(
        &mut self,
        mut groups: BTreeMap<String, Offsets>,
        starts: &Offsets,
        ends: &Offsets,
    ) {
        for (group, topics) in &mut groups {
            let before = self.groups.get(group);
            for (topic, partitions) in topics {
                partitions.retain(|index, committed| {
                    let of = |offsets: &Offsets| offsets.get(topic)?.get(index).copied();
                    let Some((start, end)) = of(starts).zip(of(ends)) else { return false };
                    *committed = (*committed).min(end);
                    let read = before.and_then(of).map_or(0, |last| *committed - last.max(start));
                    let total =
                        self.consumed.entry(topic.clone()).or_default().entry(*index).or_default();
                    *total = total.saturating_add(read.max(0));
                    true
                });
            }
        }
        self.groups = groups;
    }
}

/// The offsets of all groups whose coordinators respond.
fn committed_offsets(links: &mut BrokerLinks) -> BTreeMap<String, Offsets> {
    let brokers = links.brokers();
    let requests = brokers.into_iter().map(|id| (id, ListGroupsRequest::default()));
    let requests: Vec<_> = requests.collect();
    let listed = links.call_each(requests, i16::MAX, READ_TIMEOUT);
    // Each broker lists the groups that it coordinates.
    let requests = listed.into_iter().filter_map(|(broker, response)| {
        let response = response.ok()?;
        let groups = response.groups.into_iter().map(|group| OffsetFetchRequestGroup {
            group_id: group.group_id,
            topics: None,
            ..Default::default()
        });
        let groups: Vec<_> = groups.collect();
        let request = OffsetFetchRequest { groups, ..Default::default() };
        (!request.groups.is_empty()).then_some((broker, request))
    });
    let requests: Vec<_> = requests.collect();
    let responses = links.call_each(requests, OFFSET_FETCH_VERSION, READ_TIMEOUT).into_values();
    let groups = responses.flatten().flat_map(|it| it.groups);
    let groups = groups.filter(|it| it.error_code == ErrorCode::None.code()).map(|group| {
        let topics = group.topics.into_iter().map(|topic| {
            let committed = topic.partitions.iter().filter(|it| it.committed_offset >= 0);
            let committed = committed.map(|it| (it.partition_index, it.committed_offset));
            (topic.name.to_string(), committed.collect())
        });
        (group.group_id.to_string(), topics.collect())
    });
    groups.collect()
}

/// The start or the end offset of all partitions whose leaders respond.
fn log_offsets(links: &mut BrokerLinks, state: &ClusterState, timestamp: i64) -> Offsets {
    let mut wanted: BTreeMap<NodeId, Vec<ListOffsetsTopic>> = BTreeMap::new();
    for (name, topic) in &state.topics {
        for (partition_index, partition) in (0..).zip(&topic.partitions) {
            let Some(leader) = partition.leader else { continue };
            let topics = wanted.entry(leader).or_default();
            if topics.last().is_none_or(|it| it.name.as_str() != name) {
                let name = name.as_str().into();
                topics.push(ListOffsetsTopic { name, ..Default::default() });
            }
            let partition =
                ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
            topics.last_mut().into_iter().for_each(|it| it.partitions.push(partition.clone()));
        }
    }
    let request = |topics| ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let requests: Vec<_> = wanted.into_iter().map(|(id, topics)| (id, request(topics))).collect();
    let mut offsets = Offsets::new();
    for response in links.call_each(requests, i16::MAX, READ_TIMEOUT).into_values() {
        for topic in response.map(|it| it.topics).unwrap_or_default() {
            let known = offsets.entry(topic.name.to_string()).or_default();
            let found = topic.partitions.into_iter().filter(|it| it.offset >= 0);
            known.extend(found.map(|it| (it.partition_index, it.offset)));
        }
    }
    offsets
}

/// For each partition, the size of its largest replica in bytes. New replicas may still be incomplete.
pub(super) fn replica_sizes(state: &ClusterState) -> BTreeMap<&str, BTreeMap<i32, u64>> {
    let mut sizes: BTreeMap<&str, BTreeMap<i32, u64>> = BTreeMap::new();
    let disks = state.brokers.values().flat_map(|it| it.disks.iter().flatten());
    for (topic, replicas) in disks.flat_map(|it| &it.replicas) {
        let known = sizes.entry(topic).or_default();
        for (partition, size) in replicas {
            let largest = known.entry(*partition).or_default();
            *largest = (*largest).max(*size);
        }
    }
    sizes
}

#[cfg(test)]
#[test]
fn only_commits_within_the_log_count_and_deleted_groups_are_forgotten() {
    let at = |offset| Offsets::from([("t".to_owned(), [(0, offset)].into())]);
    let mut reader = OffsetReader::default();
    let totals = [150, 200, i64::MAX, 0, i64::MAX].map(|offset| {
        reader.note_commits([("g".to_owned(), at(offset))].into(), &at(100), &at(1000));
        reader.consumed["t"][&0]
    });
    assert_eq!(totals, [0, 50, 850, 850, 1750]);
    reader.note_commits(BTreeMap::new(), &at(100), &at(1000));
    assert!(reader.groups.is_empty());
}
