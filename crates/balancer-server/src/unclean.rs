//! Warns of moves of partitions that allow unclean elections.
//!
//! A replica that is still being copied can win such an election. It then leads with the part that it has, and the other
//! replicas delete the rest. A follower that was only behind would have lost far less.

use quorate_operations::PartitionMove;
use std::collections::{BTreeMap, BTreeSet};

/// The setting of a topic that allows unclean elections.
pub const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";
/// The note names at most this many topics.
const NAMES_SHOWN: usize = 10;

/// The topics that get a replica on another broker.
pub fn copied_topics(moves: &[PartitionMove]) -> BTreeSet<&str> {
    let copies = |it: &&PartitionMove| {
        let adds = |(from, to): (&Vec<_>, &Vec<_>)| to.iter().any(|id| !from.contains(id));
        let lists = || [&it.from].into_iter().chain(&it.via).chain([&it.to]);
        lists().zip(lists().skip(1)).any(adds)
    };
    moves.iter().filter(copies).map(|it| it.partition.topic.as_str()).collect()
}

/// A note for the plan. `values` has [`UNCLEAN_ELECTIONS`] of each copied topic.
pub fn note(values: &BTreeMap<String, String>) -> Option<String> {
    let allowing = values.iter().filter(|(_, value)| value.trim().eq_ignore_ascii_case("true"));
    let topics = Vec::from_iter(allowing.map(|(topic, _)| topic.as_str()));
    let names = match topics.len() {
        0 => return None,
        1..=NAMES_SHOWN => topics.join(", "),
        all => format!("{} and {} more", topics[..NAMES_SHOWN].join(", "), all - NAMES_SHOWN),
    };
    Some(format!(
        "These topics allow unclean elections: {names}. If the last replica in sync fails during a move, the incomplete copy can \
         lead, and all records that it lacks are lost. Set {UNCLEAN_ELECTIONS}=false until the moves are done."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::NodeId;
    use quorate_operations::TopicPartition;

    fn step(topic: &str, via: &[&[i32]], to: &[i32]) -> PartitionMove {
        let ids = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(NodeId));
        PartitionMove {
            partition: TopicPartition { topic: topic.to_owned(), partition: 0 },
            topic_id: None,
            from: ids(&[1, 2]),
            leader: Some(NodeId(1)),
            via: via.iter().map(|it| ids(it)).collect(),
            to: ids(to),
            directories: BTreeMap::new(),
            needs_room: Vec::new(),
            elects_leader: false,
            bytes: 0,
        }
    }

    #[test]
    fn only_new_replicas_are_a_risk() {
        let moves = [
            step("moved", &[], &[1, 3]),
            step("rebuilt", &[&[1]], &[1, 2]),
            step("reordered", &[], &[2, 1]),
            step("shrunk", &[], &[1]),
        ];
        assert_eq!(copied_topics(&moves), BTreeSet::from(["moved", "rebuilt"]));
    }

    #[test]
    fn note_names_topics_that_allow_unclean_elections() {
        let mut values = BTreeMap::from([("safe".to_owned(), "false".to_owned())]);
        assert_eq!(note(&values), None);
        values.insert("logs".to_owned(), "TRUE".to_owned());
        assert!(note(&values).is_some_and(|it| it.contains("elections: logs. If")));
        values.extend((0..11).map(|number| (format!("t{number:02}"), "true".to_owned())));
        assert!(note(&values).is_some_and(|it| it.contains("t08 and 2 more.")));
    }
}
