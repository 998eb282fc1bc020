//! The voter set: its members and their addresses.

use crate::replica::*;
use quorate_raft::{Voter, VoterSet};

fn three() -> VoterSet {
    VoterSet::new([1, 2, 3].map(|id| voter(NodeId(id))))
}

#[test]
fn voters_are_found_by_id_and_listener() {
    let set = three();
    assert_eq!(
        (set.ids(), set.len(), set.majority()),
        (vec![NodeId(1), NodeId(2), NodeId(3)], 3, 2)
    );
    let second = set.get(NodeId(2)).expect("a voter");
    assert_eq!(
        second.endpoint("controller").map(|e| (e.host.as_str(), e.port)),
        Some(("n2", 9093))
    );
    assert_eq!(second.endpoint("MISSING"), None);
    assert_eq!(set.get(NodeId(4)), None);
    assert!(VoterSet::default().is_empty() && VoterSet::new([]).is_empty());
}

#[test]
fn voters_are_added_removed_and_replaced() {
    let four = three().with(voter(4));
    assert_eq!(four.ids(), [1, 2, 3, 4].map(NodeId));
    assert_eq!(four.without(NodeId(4)), three());
    assert_eq!(three().without(NodeId(4)), three(), "a node that is not in the set");
    let moved = Voter { listeners: vec![], kraft_version_range: (1, 1), ..voter(3) };
    let set = three().with(moved.clone());
    assert_eq!((set.len(), set.get(NodeId(3))), (3, Some(&moved)));
}

#[test]
fn voter_is_identified_by_id_and_directory() {
    let other = |id| ReplicaKey { id, directory_id: Some(Uuid::from_u128(7)) };
    let nameless = |id| ReplicaKey { id, directory_id: None };
    let set = three();
    assert!(set.contains(key(1)));
    let swapped = ReplicaKey { id: NodeId(2), ..key(1) };
    for stranger in [other(NodeId(1)), nameless(NodeId(1)), swapped, key(4), nameless(NodeId(4))] {
        assert!(!set.contains(stranger), "{stranger}");
    }
    let fixed = VoterSet::from_static(&[(NodeId(1), "n1".into(), 9093)], "CONTROLLER", (0, 1));
    for known in [nameless(NodeId(1)), key(1), other(NodeId(1))] {
        assert!(fixed.contains(known), "{known}");
    }
    assert!(!fixed.contains(key(4)) && !fixed.contains(nameless(NodeId(4))));
}

#[test]
fn only_voter_is_recognized_by_directory() {
    let alone = VoterSet::new([voter(1)]);
    assert!(alone.is_only(key(1)));
    for stranger in [
        ReplicaKey { id: NodeId(1), directory_id: Some(Uuid::from_u128(7)) },
        ReplicaKey { id: NodeId(1), directory_id: None },
        ReplicaKey { id: NodeId(4), ..key(1) },
    ] {
        assert!(!alone.is_only(stranger), "{stranger}");
    }
    let two = VoterSet::new([voter(1), voter(2)]);
    assert!(!two.is_only(key(1)) && !two.is_only(key(2)));
}
