use quorate_base::{NodeId, Offset, ReplicaKey, Uuid};
use std::collections::BTreeMap;

/// The address of a listener.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Endpoint {
    /// The listener's name, upper case.
    pub name: String,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// One voter in the voter set (KIP-853).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Voter {
    /// Node id and directory id; the directory is `None` in a static quorum.
    pub key: ReplicaKey,
    /// Its controller listeners.
    pub listeners: Vec<Endpoint>,
    /// The kraft.version range it supports.
    pub kraft_version_range: (u16, u16),
}

impl Voter {
    /// Whether the entries differ only in the order of their listeners. Kafka's leader writes them in its own order.
    pub(crate) fn is_same_as(&self, other: &Voter) -> bool {
        (self.key, self.kraft_version_range) == (other.key, other.kraft_version_range)
            && self.listeners.len() == other.listeners.len()
            && self.listeners.iter().all(|it| other.listeners.contains(it))
    }

    /// Its endpoint for a listener name.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.listeners.iter().find(|e| e.name.eq_ignore_ascii_case(listener))
    }
}

/// The voters of a quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VoterSet {
    voters: BTreeMap<NodeId, Voter>,
}

impl VoterSet {
    /// A set of these voters. If two have the same id, the last one is kept.
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> VoterSet {
        VoterSet { voters: voters.into_iter().map(|v| (v.key.id, v)).collect() }
    }

    /// All voters, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.voters.values()
    }

    /// Their ids, ascending.
    pub fn ids(&self) -> Vec<NodeId> {
        self.voters.keys().copied().collect()
    }

    /// The number of voters.
    pub fn len(&self) -> usize {
        self.voters.len()
    }

    /// True for the empty set, in which no replica can win an election.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    /// The smallest number of voters that is more than half.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The voter with this id, whatever its directory.
    pub fn get(&self, id: NodeId) -> Option<&Voter> {
        self.voters.get(&id)
    }

    /// True if this replica is a voter. A static quorum has no directory ids, so there the node id is enough.
    pub fn contains(&self, key: ReplicaKey) -> bool {
        self.voters.get(&key.id).is_some_and(|voter| same_replica(voter.key, key))
    }

    /// True if it is the only voter.
    pub fn is_only(&self, key: ReplicaKey) -> bool {
        self.voters.len() == 1 && self.contains(key)
    }

    /// The set with one voter added or replaced.
    pub fn with(&self, voter: Voter) -> VoterSet {
        let mut voters = self.voters.clone();
        voters.insert(voter.key.id, voter);
        VoterSet { voters }
    }

    /// The set without one voter.
    pub fn without(&self, id: NodeId) -> VoterSet {
        let mut voters = self.voters.clone();
        voters.remove(&id);
        VoterSet { voters }
    }

    /// True if a majority of one set and a majority of the other always share a voter: the sets differ by one voter at
    /// most.
    pub fn has_overlapping_majority(&self, other: &VoterSet) -> bool {
        let not_in = |a: &VoterSet, b: &VoterSet| a.iter().filter(|v| !b.contains(v.key)).count();
        not_in(self, other) + not_in(other, self) <= 1
    }

    /// A static quorum: ids and addresses only, all on one listener.
    pub fn from_static(
        voters: &[(NodeId, String, u16)],
        listener: &str,
        kraft_version_range: (u16, u16),
    ) -> VoterSet {
        VoterSet::new(voters.iter().map(|(id, host, port)| Voter {
            key: ReplicaKey { id: *id, directory_id: None },
            listeners: vec![Endpoint {
                name: listener.to_owned(),
                host: host.clone(),
                port: *port,
            }],
            kraft_version_range,
        }))
    }
}

/// Whether a replica that calls itself `asking` is `known`. If its directory is known, it has to name it: without one,
/// any disk could be behind the id.
pub(crate) fn same_replica(known: ReplicaKey, asking: ReplicaKey) -> bool {
    known.id == asking.id
        && known.directory_id.is_none_or(|directory| asking.directory_id == Some(directory))
}

/// Kafka's zero UUID is "unknown".
pub(crate) fn known_directory(id: Uuid) -> Option<Uuid> {
    if id.is_zero() { None } else { Some(id) }
}

/// Voter sets and kraft.version levels, by the offset of their control record. They take effect when appended, and are
/// removed if the log is truncated.
#[derive(Clone, Debug)]
pub(crate) struct VoterHistory {
    static_voters: VoterSet,
    /// By the offset of their record. `None`, which sorts first, is for the bootstrap checkpoint.
    sets: BTreeMap<Option<Offset>, VoterSet>,
    kraft_versions: BTreeMap<Option<Offset>, u16>,
}

impl VoterHistory {
    pub fn new(static_voters: VoterSet) -> VoterHistory {
        VoterHistory { static_voters, sets: BTreeMap::new(), kraft_versions: BTreeMap::new() }
    }

    /// The current set.
    pub fn last(&self) -> &VoterSet {
        self.sets.last_key_value().map_or(&self.static_voters, |(_, set)| set)
    }

    /// Whether the current set is the one from the configuration.
    pub fn is_static(&self) -> bool {
        self.sets.is_empty()
    }

    /// Whether the current set is the one from the bootstrap checkpoint.
    pub fn is_bootstrap(&self) -> bool {
        self.sets.last_key_value().is_some_and(|(offset, _)| offset.is_none())
    }

    /// The set after all records below `end`.
    pub fn at(&self, end: Offset) -> &VoterSet {
        self.sets.range(..Some(end)).next_back().map_or(&self.static_voters, |(_, set)| set)
    }

    /// The voters of all sets in the records below `end`, the oldest set first. A voter occurs once for each set that
    /// contains it.
    pub fn until(&self, end: Offset) -> impl Iterator<Item = &Voter> {
        self.sets.range(..Some(end)).flat_map(|(_, set)| set.iter())
    }

    pub fn kraft_version(&self) -> u16 {
        self.kraft_versions.last_key_value().map_or(0, |(_, level)| *level)
    }

    pub fn kraft_version_at(&self, end: Offset) -> u16 {
        self.kraft_versions.range(..Some(end)).next_back().map_or(0, |(_, level)| *level)
    }

    /// Offset of the last kraft.version or voters record.
    pub fn last_change(&self) -> Option<Offset> {
        let sets = self.sets.last_key_value().and_then(|(offset, _)| *offset);
        let levels = self.kraft_versions.last_key_value().and_then(|(offset, _)| *offset);
        sets.max(levels)
    }

    pub fn put_voters(&mut self, offset: Option<Offset>, set: VoterSet) {
        self.sets.insert(offset, set);
    }

    pub fn put_kraft_version(&mut self, offset: Option<Offset>, level: u16) {
        self.kraft_versions.insert(offset, level);
    }

    /// True if this voter is in the current set, in the last set that is committed at `high_watermark`, or in one
    /// between them. An earlier set counts only if the next one changes a single voter of it. The first voters of
    /// another quorum, and a list in the configuration, say nothing about this log's voters.
    pub fn is_voter_until_committed(
        &self,
        key: ReplicaKey,
        high_watermark: Option<Offset>,
    ) -> bool {
        let mut next: Option<&VoterSet> = None;
        let mut rest = 2;
        for (offset, set) in self.sets.iter().rev() {
            if next.is_some_and(|next| !set.has_overlapping_majority(next)) {
                return false;
            }
            if set.contains(key) {
                return true;
            }
            // Without a high watermark the last two sets count: there is one change at a time.
            rest -= 1;
            if high_watermark.is_some_and(|hw| *offset < Some(hw)) || rest == 0 {
                return false;
            }
            next = Some(set);
        }
        next.is_none() && self.static_voters.contains(key)
    }

    /// Whether a voter set in memory has a voter with this id.
    pub fn has_known(&self, id: NodeId) -> bool {
        self.sets.values().chain([&self.static_voters]).any(|set| set.get(id).is_some())
    }

    /// Removes everything at and above `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.sets.retain(|offset, _| *offset < Some(end));
        self.kraft_versions.retain(|offset, _| *offset < Some(end));
    }

    /// Removes entries below `start`, except for those that are current at `start`.
    pub fn forget_before(&mut self, start: Offset) {
        if let Some((keep, _)) = self.sets.range(..Some(start)).next_back() {
            let keep = *keep;
            self.sets.retain(|offset, _| *offset >= keep);
        }
        if let Some((keep, _)) = self.kraft_versions.range(..Some(start)).next_back() {
            let keep = *keep;
            self.kraft_versions.retain(|offset, _| *offset >= keep);
        }
    }

    /// A snapshot replaced the log, so only its voters and kraft.version count.
    pub fn reset(&mut self, end: Offset, set: Option<VoterSet>, kraft_version: u16) {
        self.sets.clear();
        self.kraft_versions.clear();
        let last = (end > 0).then(|| end - 1);
        if let Some(set) = set {
            self.sets.insert(last, set);
        }
        if kraft_version > 0 {
            self.kraft_versions.insert(last, kraft_version);
        }
    }
}

impl From<&quorate_protocol::control::Voter> for Voter {
    fn from(voter: &quorate_protocol::control::Voter) -> Voter {
        let level = |level: i16| u16::try_from(level).unwrap_or(0);
        Voter {
            key: voter.key,
            listeners: voter
                .endpoints
                .iter()
                .map(|e| Endpoint { name: e.name.clone(), host: e.host.clone(), port: e.port })
                .collect(),
            kraft_version_range: (level(voter.min_kraft_version), level(voter.max_kraft_version)),
        }
    }
}

impl From<&Voter> for quorate_protocol::control::Voter {
    fn from(voter: &Voter) -> quorate_protocol::control::Voter {
        let level = |level: u16| i16::try_from(level).unwrap_or(i16::MAX);
        quorate_protocol::control::Voter {
            key: voter.key,
            endpoints: voter
                .listeners
                .iter()
                .map(|e| quorate_protocol::control::VoterEndpoint {
                    name: e.name.clone(),
                    host: e.host.clone(),
                    port: e.port,
                })
                .collect(),
            min_kraft_version: level(voter.kraft_version_range.0),
            max_kraft_version: level(voter.kraft_version_range.1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(voters: &[(NodeId, u128)]) -> VoterSet {
        VoterSet::new(voters.iter().map(|(id, directory)| Voter {
            key: ReplicaKey { id: *id, directory_id: Some(Uuid::from_u128(*directory)) },
            listeners: Vec::new(),
            kraft_version_range: (0, 1),
        }))
    }

    #[test]
    fn majorities_overlap_while_one_voter_changes() {
        let three = set(&[(NodeId(1), 1), (NodeId(2), 2), (NodeId(3), 3)]);
        for other in [
            three.clone(),
            set(&[(NodeId(1), 1), (NodeId(2), 2)]),
            set(&[(NodeId(1), 1), (NodeId(2), 2), (NodeId(3), 3), (NodeId(4), 4)]),
        ] {
            assert!(three.has_overlapping_majority(&other), "{:?}", other.ids());
            assert!(other.has_overlapping_majority(&three), "{:?}", other.ids());
        }
    }

    #[test]
    fn majorities_need_not_overlap_when_two_voters_change() {
        let three = set(&[(NodeId(1), 1), (NodeId(2), 2), (NodeId(3), 3)]);
        for (why, other) in [
            ("one replaced", set(&[(NodeId(1), 1), (NodeId(2), 2), (NodeId(4), 4)])),
            (
                "another disk under the same id",
                set(&[(NodeId(1), 1), (NodeId(2), 2), (NodeId(3), 33)]),
            ),
            (
                "two added",
                set(&[
                    (NodeId(1), 1),
                    (NodeId(2), 2),
                    (NodeId(3), 3),
                    (NodeId(4), 4),
                    (NodeId(5), 5),
                ]),
            ),
            ("two removed", set(&[(NodeId(1), 1)])),
            ("all others", set(&[(NodeId(4), 4), (NodeId(5), 5), (NodeId(6), 6)])),
        ] {
            assert!(!three.has_overlapping_majority(&other), "{why}");
            assert!(!other.has_overlapping_majority(&three), "{why}");
        }
    }

    #[test]
    fn removed_voter_counts_until_removal_is_committed() {
        let key = |id, directory| ReplicaKey { id, directory_id: Some(Uuid::from_u128(directory)) };
        let three = set(&[(NodeId(1), 1), (NodeId(2), 2), (NodeId(3), 3)]);
        let listed = [(NodeId(3), "n3".to_owned(), 9093)];
        let with = |sets: &[(Option<Offset>, &VoterSet)]| {
            let mut history =
                VoterHistory::new(VoterSet::from_static(&listed, "CONTROLLER", (0, 1)));
            sets.iter().for_each(|(offset, set)| history.put_voters(*offset, (*set).clone()));
            history
        };
        let removed = with(&[(Some(5), &three), (Some(9), &three.without(NodeId(3)))]);
        assert!(removed.is_voter_until_committed(key(NodeId(3), 3), None));
        assert!(removed.is_voter_until_committed(key(NodeId(3), 3), Some(9)));
        assert!(!removed.is_voter_until_committed(key(NodeId(3), 3), Some(10)));

        // A replica that was formatted as a quorum of its own, with another directory or another id; or that is in its
        // own configuration only.
        for (why, stranger) in
            [("another disk", key(NodeId(3), 33)), ("another id", key(NodeId(4), 4))]
        {
            let own = set(&[(stranger.id, stranger.directory_id.unwrap().as_u128())]);
            let joined = with(&[(None, &own), (Some(5), &three)]);
            assert!(!joined.is_voter_until_committed(stranger, None), "{why}");
            assert!(!with(&[(Some(5), &three)]).is_voter_until_committed(stranger, None), "{why}");
        }
        assert!(
            with(&[]).is_voter_until_committed(key(NodeId(3), 33), None),
            "only the list is known"
        );
    }

    #[test]
    fn voter_history_follows_appends_and_truncations() {
        let (bootstrap, first, second) = (
            set(&[(NodeId(1), 1)]),
            set(&[(NodeId(1), 1), (NodeId(2), 2)]),
            set(&[(NodeId(1), 1), (NodeId(2), 2), (NodeId(3), 3)]),
        );
        let mut history = VoterHistory::new(VoterSet::default());
        assert_eq!((history.last(), history.is_static()), (&VoterSet::default(), true));
        history.put_voters(None, bootstrap.clone());
        assert!(history.is_bootstrap() && !history.is_static());
        history.put_voters(Some(5), first.clone());
        history.put_kraft_version(Some(5), 1);
        history.put_voters(Some(9), second.clone());
        assert_eq!((history.last(), history.last_change()), (&second, Some(9)));
        assert_eq!((history.at(0), history.at(5), history.at(6)), (&bootstrap, &bootstrap, &first));
        history.truncate(9);
        assert_eq!((history.last(), history.last_change()), (&first, Some(5)));
        history.forget_before(7);
        assert_eq!((history.at(7), history.kraft_version_at(7)), (&first, 1), "still current");
        history.truncate(5);
        assert_eq!((history.last(), history.is_static()), (&VoterSet::default(), true));
        // The snapshot that ends at 20 decides. One without voters leaves the static ones.
        history.reset(20, Some(second.clone()), 1);
        assert_eq!(
            (history.last(), history.last_change(), history.kraft_version()),
            (&second, Some(19), 1)
        );
        history.reset(30, None, 0);
        assert_eq!((history.is_static(), history.kraft_version()), (true, 0));
    }
}
