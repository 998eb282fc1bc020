//! Decides whether a controller keeps the log in its directory when it becomes a voter again.

use crate::Finding;
use crate::finding::Kind;
use crate::{Inspection, Relation, voter_ids};
use quorate_base::{Epoch, NodeId, RECOVERY_EPOCH_GAP, RESTORE_EPOCH_GAP, ReplicaKey};
use quorate_storage::{BOOTSTRAP_CHECKPOINT, PARTITION_METADATA, QUORUM_STATE, VOTE};

/// A controller that will become a voter again, and the quorum that it joins.
#[derive(Clone, Copy, Debug)]
pub struct Rejoining {
    /// Its node id.
    pub id: NodeId,
    /// Whether the quorum lists its directory as a voter.
    pub is_known: bool,
    /// The leader, if it is a voter.
    pub leader: Option<ReplicaKey>,
    /// The leader's epoch.
    pub leader_epoch: Epoch,
}

impl Rejoining {
    /// Why the log must be set aside; `None`: it is kept. `compare` compares it with the quorum's log, if that is needed.
    pub fn why_set_aside<E>(
        &self,
        found: &Inspection,
        compare: impl FnOnce() -> Result<Relation, E>,
    ) -> Result<Option<String>, E> {
        if let Some(owner) = found.other_owner() {
            return Ok(Some(format!("is the directory of node {owner}, or a copy of it")));
        }
        if let Some((_, cluster)) = found.foreign_snapshot() {
            return Ok(Some(format!("holds a snapshot of cluster {cluster:?}")));
        }
        let (end, committed) = (found.log_end().offset, found.committed_end());
        if end < committed {
            return Ok(Some(format!(
                "is damaged: its log can be read up to offset {end}, but records up to {committed} are committed"
            )));
        }
        if let Some(newest) = found.log.snapshots.last().filter(|it| !it.is_whole) {
            return Ok(Some(format!(
                "is damaged: no controller starts on its snapshot with {}",
                newest.id
            )));
        }
        if let Some(finding) = found.findings.iter().find(|it| prevents_start(it, found)) {
            return Ok(Some(format!("is damaged: {}", finding.kind.text().what)));
        }
        if found.log_end().epoch.saturating_sub(self.leader_epoch) >= RECOVERY_EPOCH_GAP {
            return Ok(Some(
                "holds a log that was recovered or restored without this quorum".into(),
            ));
        }
        if let Some(why) = &found.start_refusal {
            return Ok(Some(format!("is refused by a start ({why})")));
        }
        // The quorum ignores the requests of a voter that is this far ahead.
        let is_far_ahead =
            found.vote.epoch().saturating_sub(self.leader_epoch) >= RECOVERY_EPOCH_GAP;
        let is_observer = !self.is_known && found.log.voters.is_some();
        if is_far_ahead || is_observer && found.vote.epoch() > self.leader_epoch {
            return Ok(Some(format!(
                "has voted in epoch {}, which the quorum has not reached, so its controller acknowledges no records",
                found.vote.epoch()
            )));
        }
        let has_batches = found.log.segments.iter().any(|it| it.batches > 0);
        if !has_batches && !self.is_known && found.log.voters.is_some() {
            return Ok(Some("was formatted with first voters, as if the quorum were new".into()));
        }
        if !has_batches && committed == 0 {
            // Such a voter copies nothing before the leader's call, which it may refuse without the log. A new disk does.
            let is_founder =
                !self.is_known && found.vote.static_voters().is_some() && !found.is_recovering();
            return Ok(is_founder
                .then(|| "has helped to found the quorum, but has none of its records".into()));
        }
        // The quorum's own voter can hold another log too, if an old copy of another voter's disk was restored.
        let why = match compare()? {
            Relation::Different(at) => Some(format!(
                "holds the log of another quorum (another record at {at} than the leader has)"
            )),
            Relation::Diverged(at) if committed > at => Some(format!(
                "holds committed changes that the quorum has not, up to offset {committed}: it was recovered or restored \
                 without them"
            )),
            // A voter truncates nothing for a leader that was recovered without it.
            Relation::Diverged(_)
                if found.refused_recovery.is_some() || self.before_recovery(found).is_some() =>
            {
                Some("holds records that a recovery has left out".into())
            }
            Relation::Incomparable if found.has_refused_leader() => Some(
                "holds a log that its controller has refused to give up: it may be the last copy of committed changes".into(),
            ),
            // A new quorum may list the directories of the old one.
            Relation::Incomparable if self.is_known => {
                self.before_recovery(found).map(str::to_owned)
            }
            Relation::Incomparable if votes_alone(found, self.id) => {
                Some("holds the log of a quorum of this node alone".into())
            }
            Relation::Incomparable => self.why_never_follows(found).map(str::to_owned),
            // The quorum's log may begin with this one. The node cannot see that, because the leader sends it a snapshot.
            _ if !self.is_known => self.before_recovery(found).map(str::to_owned),
            _ => None,
        };
        Ok(why.or_else(|| {
            self.would_lead_alone(found)
                .then(|| "is an old copy, from the time when this node was the only voter".into())
        }))
    }

    /// Whether the log lists only this node, although another one leads. The only voter follows nobody.
    fn would_lead_alone(&self, found: &Inspection) -> bool {
        // A static voter takes the voters from its configuration, whatever its log says.
        let mut keys = found.log.voters.iter().flat_map(|it| &it.voters).map(|it| it.key);
        found.meta().is_some_and(|meta| keys.any(|it| it.directory_id == meta.directory_id))
            && self.leader.is_some_and(|it| it.id != self.id)
            && votes_alone(found, self.id)
    }

    /// Why a node with this log may never follow the leader, if the leader has only a snapshot of the part to compare
    /// (docs/decisions/0007-logs-are-compared.md). `None`: it follows.
    fn why_never_follows(&self, found: &Inspection) -> Option<&'static str> {
        if found.committed_end() == 0 {
            return None;
        }
        if let Some(why) = self.before_recovery(found) {
            return Some(why);
        }
        let Some(known) = &found.log.voters else {
            // The logs of two static quorums look the same. If this one is right, the leader's snapshot would replace it anyway.
            return Some("holds a log that cannot be compared with the leader's");
        };
        if found.meta().is_some_and(|meta| {
            known.voters.iter().any(|it| it.key.directory_id == meta.directory_id)
        }) {
            // It follows only if the leader remembers it. Then the leader's snapshot would replace this log anyway.
            return Some(
                "holds the log of a voter that the quorum does not list, which cannot be compared",
            );
        }
        let leader = self.leader?;
        let is_known = known.voters.iter().any(|it| it.key == leader);
        (!is_known)
            .then_some("holds a log from before the leader was a voter, which cannot be compared")
    }

    /// Why the node would refuse the leader, if the quorum has been recovered or restored since the last record of this log.
    fn before_recovery(&self, found: &Inspection) -> Option<&'static str> {
        (self.leader_epoch.saturating_sub(found.log_end().epoch) >= RESTORE_EPOCH_GAP)
            .then_some("holds committed changes from before the quorum was recovered or restored")
    }
}

/// Whether no controller starts with this finding, even if the log has all committed records.
fn prevents_start(finding: &Finding, found: &Inspection) -> bool {
    let Finding { place, kind } = finding;
    let is_in = |name| place.path.ends_with(name) && kind.text().severity.is_problem();
    let needs_bootstrap = found.log.snapshots.iter().all(|it| it.id.offset == 0);
    let is_unreadable_vote =
        matches!(kind, Kind::Unreadable { .. }) && (is_in(VOTE) || is_in(QUORUM_STATE));
    is_unreadable_vote
        || is_in(PARTITION_METADATA)
        || needs_bootstrap && is_in(BOOTSTRAP_CHECKPOINT)
        || matches!(
            kind,
            Kind::SegmentGap { .. }
                | Kind::StartWithoutSnapshot { .. }
                | Kind::SavedFile
                | Kind::BadVote { .. }
                | Kind::BadQuorumState { .. }
                | Kind::EmptyQuorumState
                | Kind::SegmentOverlap { .. }
                | Kind::StartAboveSnapshot { .. }
        )
}

/// Whether the directory's own voter set is this node alone: formatted with `--standalone`, or with a static
/// configuration that names no other node.
fn votes_alone(found: &Inspection, id: NodeId) -> bool {
    let dynamic = found.log.voters.as_ref().map(|it| voter_ids(&it.voters));
    let ids = dynamic.or_else(|| found.log.leader.as_ref().map(|it| it.voters.clone()));
    ids.is_some_and(|ids| ids == [id])
}

/// The controller's log advises `replace-controller` in each of these cases. With the log kept, it would refuse the leader again.
#[cfg(test)]
#[test]
fn log_that_its_controller_keeps_is_set_aside() {
    let is_set_aside = |is_known, change: &dyn Fn(&mut Inspection)| {
        let end = quorate_base::OffsetAndEpoch { offset: 9, epoch: 2 };
        let mut found = Inspection { committed: Some(end), ..Inspection::default() };
        found.log.end = end;
        change(&mut found);
        let node = Rejoining { id: NodeId(1), is_known, leader: None, leader_epoch: 3 };
        node.why_set_aside(&found, || Ok::<_, ()>(Relation::Incomparable)).unwrap().is_some()
    };
    assert!(!is_set_aside(true, &|_| {}), "a voter that is only behind");
    assert!(is_set_aside(true, &|it| it.refused_epoch = Some(3)));
    assert!(is_set_aside(true, &|it| it.refused_recovery = Some(3)));
    assert!(is_set_aside(false, &|_| {}), "a static voter");
    assert!(is_set_aside(true, &|it| it.log.end.epoch = 3 + RECOVERY_EPOCH_GAP), "recovered alone");
    for kind in [Kind::StartWithoutSnapshot { start: 5 }, Kind::BadVote { why: String::new() }] {
        let damage = crate::Finding { place: crate::Location::of("log"), kind };
        assert!(is_set_aside(true, &|it| it.findings.push(damage.clone())));
    }
    let vote =
        quorate_storage::ElectionState { epoch: 3 + RECOVERY_EPOCH_GAP, ..Default::default() };
    assert!(
        is_set_aside(true, &|it| it.vote.own = Some(vote.clone())),
        "only the log was put back"
    );
    let voted_in = |epoch| {
        let mut found = Inspection::default();
        found.log.voters = Some(crate::voters::VotersAt { offset: None, voters: Vec::new() });
        found.vote.own = Some(quorate_storage::ElectionState { epoch, ..Default::default() });
        let node = Rejoining { id: NodeId(1), is_known: false, leader: None, leader_epoch: 3 };
        let why = node.why_set_aside(&found, || Ok::<_, ()>(Relation::Copies)).unwrap();
        why.is_some_and(|it| it.contains("has voted"))
    };
    assert!(voted_in(4) && !voted_in(3));
}

#[cfg(test)]
#[test]
fn static_founder_without_records_is_set_aside() {
    let is_set_aside = |recovering| {
        let (mut found, voters) = (Inspection::default(), NodeId::list(&[1, 2, 3]));
        found.vote.own =
            Some(quorate_storage::ElectionState { voters, recovering, ..Default::default() });
        let node = Rejoining { id: NodeId(1), is_known: false, leader: None, leader_epoch: 3 };
        node.why_set_aside(&found, || Ok::<_, ()>(Relation::Copies)).unwrap().is_some()
    };
    assert_eq!([false, true].map(is_set_aside), [true, false]);
}

#[cfg(test)]
#[test]
fn log_from_before_a_recovery_is_set_aside_although_it_fits() {
    let end = quorate_base::OffsetAndEpoch { offset: 9, epoch: 2 };
    let mut found = Inspection { committed: Some(end), ..Inspection::default() };
    found.log.end = end;
    for (leader_epoch, is_set_aside) in [(3, false), (2 + RESTORE_EPOCH_GAP, true)] {
        let node = Rejoining { id: NodeId(1), is_known: false, leader: None, leader_epoch };
        let why = node.why_set_aside(&found, || Ok::<_, ()>(Relation::Copies)).unwrap();
        assert_eq!(why.is_some(), is_set_aside);
    }
}

#[cfg(test)]
#[test]
fn uncommitted_records_are_set_aside_only_after_a_recovery() {
    let end = quorate_base::OffsetAndEpoch { offset: 9, epoch: 2 };
    let mut found = Inspection { committed: Some(end), ..Inspection::default() };
    found.log.end = quorate_base::OffsetAndEpoch { offset: 12, epoch: 2 };
    for (leader_epoch, is_set_aside) in [(3, false), (2 + RESTORE_EPOCH_GAP, true)] {
        let node = Rejoining { id: NodeId(1), is_known: true, leader: None, leader_epoch };
        let why = node.why_set_aside(&found, || Ok::<_, ()>(Relation::Diverged(9))).unwrap();
        assert_eq!(why.is_some(), is_set_aside);
    }
}
