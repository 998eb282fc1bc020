//! Decides which of two quorums of one cluster gives way. `lone_voter.rs` finds the other one.
//!
//! A node that gives way only stops, and keeps its log. But its message advises `replace-controller`, which gives that log up. So in
//! doubt the node keeps running, and warns.

use crate::PeerAddress;
use crate::later_members::alone_since;
use crate::log_comparison::LAST_COPY;
use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use crate::recovered_quorum::told_recovery;
use crate::same_quorum::{QuorumMatch, leader_directories, named_voters, names_as_voter};
use quorate_base::{NodeId, UnusedLog};
use quorate_protocol::messages::describe_quorum_response::PartitionData;
use quorate_protocol::own_tags::UNUSED;

/// All that the decision depends on.
#[derive(Clone, Copy, Debug)]
struct Facts {
    unused: Option<UnusedLog>,
    has_topics: bool,
    /// This node does not lead yet.
    is_about_to_lead: bool,
    /// Both sides know the same directory of a voter. For an unused log, it is enough that nothing shows the opposite.
    is_related: bool,
    /// This log was recovered or restored after the other leader's epoch.
    other_is_earlier: bool,
    /// Nobody has used the other log since it was recovered or restored.
    other_is_unused: bool,
    /// The other leader has committed a record.
    other_works: bool,
    other_has_several_voters: bool,
    /// The other quorum counts this node as a voter, in this node's epoch or a later one.
    other_has_grown_from_this: bool,
    /// The other quorum has voters that this log has replaced since.
    other_is_predecessor: bool,
    /// The other leader has replaced this node as the only voter, by changes of the voters or by a recovery.
    other_is_successor: bool,
    /// The other log was recovered or restored after this log's last record.
    other_is_later: bool,
    /// The other quorum is older. It has the longer log, because each quorum writes at least two records per second.
    other_is_longer: bool,
}

impl Facts {
    /// The first row that fits decides.
    fn must_give_way(self) -> bool {
        let is_working_majority = self.other_works && self.other_has_several_voters;
        match self {
            // A restored log names no former voter, so it cannot recognize its quorum. But the backup has all that it has.
            Facts { unused: Some(UnusedLog::Restored), .. } => true,
            // Nor can its former voter recognize it. But brokers or clients rely on it, and this node would be a second leader.
            _ if self.was_replaced_while_down() => true,
            // The other quorum may be the mistake: new voters were formatted with this cluster id, or a backup was restored.
            Facts { has_topics: true, is_related: false, .. } => false,
            // The recovery was not needed.
            Facts { other_is_earlier: true, unused: Some(_), .. } => self.other_works,
            // Voters that the recovery has given up run again. Brokers and clients rely on this log.
            Facts { other_is_earlier: true, .. } => false,
            // That node gives way once this one leads.
            Facts { other_is_unused: true, unused: None, has_topics: true, .. } => false,
            // The predecessor runs on an old copy, however long its log has become.
            Facts { other_is_predecessor: true, .. } => false,
            Facts { other_is_successor: true, .. } => true,
            // Nobody is elected without the only voter. So if they count it as one of theirs, its log is an old copy.
            Facts { other_has_grown_from_this: true, .. } if is_working_majority => true,
            Facts { is_about_to_lead: true, .. } if is_working_majority => true,
            _ => self.other_is_longer,
        }
    }

    fn was_replaced_while_down(self) -> bool {
        let other_is_used = self.other_works && !self.other_is_unused;
        let is_older = self.other_is_earlier || self.other_is_predecessor;
        self.is_about_to_lead && self.other_is_later && !is_older && other_is_used
    }
}

impl Raft {
    /// The leader at this address has described its quorum. If that is another one, this node stops or warns.
    pub(crate) fn meet_other_leader(
        &mut self,
        cx: &mut Cx,
        at: &PeerAddress,
        other: &PartitionData,
    ) {
        if !self.is_other_quorum(other) {
            return;
        }
        let (leader, epoch) = (other.leader_id, other.leader_epoch);
        let (host, port) = (&at.host, at.port);
        let voters: Vec<String> =
            other.current_voters.iter().map(|voter| voter.replica_id.to_string()).collect();
        let facts = self.facts(other);
        let own = match facts.unused {
            Some(UnusedLog::Recovered { .. }) => {
                "recovered, and no broker or client has used it since. It"
            }
            Some(UnusedLog::Restored) => "restored, and no broker or client has used it since. It",
            None => "formatted, recovered or reduced to a quorum of its own, and",
        };
        let found = format!(
            "node {leader} at {host}:{port} leads cluster {} in epoch {epoch}, with the voters {} and records up to offset {}. This node's \
             directory was {own} has records up to offset {}",
            self.config.cluster_id,
            voters.join(", "),
            other.high_watermark,
            self.committed_floor()
        );
        let namesake = match leader == self.config.node_id.0 {
            true => ". Both nodes have the same node.id: give one of them another id first",
            false => "",
        };
        let last_copy = match facts.has_topics && (facts.is_related || facts.other_is_later) {
            true => format!(". {LAST_COPY}"),
            false => String::new(),
        };
        if facts.must_give_way() {
            let message = format!(
                "{found}. This node stops and keeps its log. To make it a controller of the running quorum, run `quorate quorum \
                 replace-controller --config FILE` here{namesake}. If this node's quorum is the right one, stop the other first{last_copy}"
            );
            return self.stop(cx, message);
        }
        let message = format!(
            "{found}. This node keeps running. Brokers may join either quorum: stop the wrong one, \
             and run `quorate quorum replace-controller --config FILE` there{namesake}{last_copy}"
        );
        self.warn_of_other_quorum(cx, NodeId(leader), message);
    }

    fn is_other_quorum(&self, other: &PartitionData) -> bool {
        if other.leader_id < 0 || !self.looks_for_other_quorum() {
            return false;
        }
        if !self.is_only_voter() {
            // The other voters of this recovery may have elected that leader.
            return self.was_recovered_since(other.leader_epoch);
        }
        let names_this_node = names_as_voter(other, self.config.local_key());
        if other.leader_id == self.config.node_id.0 {
            // A name may lead to this process.
            return !names_this_node || self.led_epoch < Some(other.leader_epoch);
        }
        // A leader that has removed itself leads until this node has acknowledged that. Any other node that leads without the only
        // voter leads another quorum, even if both were once voters of the same one.
        let has_removed_itself = other.current_voters.len() == 1 && names_this_node;
        !has_removed_itself
    }

    fn facts(&self, other: &PartitionData) -> Facts {
        let local = self.committed_floor();
        let (own, leader) = (self.config.local_key(), NodeId(other.leader_id));
        let unused = self.unused_next_to(other.leader_epoch);
        // Kafka's leader of a static quorum names no directories.
        let may_be_related = unused.is_some() && leader_directories(other).is_empty();
        let is_related = self.match_quorum(other) == QuorumMatch::Same;
        let was_recovered = told_recovery(other)
            .is_some_and(|it| self.may_be_later_recovery(it) && it > self.last_recovery());
        let is_about_to_lead = self.is_looking_before_leading();
        let is_alone_later = alone_since(other)
            .zip(self.mark.alone_since)
            .is_some_and(|(other, own)| other > own.offset);
        let has_succeeded = match was_recovered {
            // A recovery may be a mistake, so it ends no term of this node.
            true => is_about_to_lead,
            false => {
                is_alone_later && leader != own.id && named_voters(other).keys().any(|it| it == own)
            }
        };
        Facts {
            other_is_predecessor: is_related
                && !was_recovered
                && self.has_replaced_voters_of(other),
            other_is_successor: is_related && has_succeeded,
            other_is_later: was_recovered,
            unused: unused.filter(|_| !mutated!(self, RestoredLeadsAnyway)),
            has_topics: self.has_topics,
            is_about_to_lead,
            is_related: is_related || may_be_related,
            other_is_earlier: self.was_recovered_since(other.leader_epoch),
            other_is_unused: other.unknown_tags.iter().any(|(tag, _)| tag == UNUSED),
            other_works: other.high_watermark > 0,
            other_has_several_voters: other.current_voters.len() > 1,
            other_has_grown_from_this: other.leader_epoch >= self.epoch
                && names_as_voter(other, own)
                && !mutated!(self, IgnoresLaterMembers),
            other_is_longer: other.high_watermark > local
                || other.high_watermark == local && leader < own.id,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_facts() -> impl Iterator<Item = Facts> {
        let kinds = [None, Some(UnusedLog::Recovered { from_epoch: 0 }), Some(UnusedLog::Restored)];
        kinds.into_iter().flat_map(|unused| {
            (0..1u16 << 12).map(move |bits| {
                let bit = |n: u8| bits >> n & 1 == 1;
                Facts {
                    unused,
                    has_topics: bit(0),
                    is_about_to_lead: bit(1),
                    is_related: bit(2),
                    other_is_earlier: bit(3),
                    other_works: bit(4),
                    other_has_several_voters: bit(5),
                    other_has_grown_from_this: bit(6),
                    other_is_longer: bit(7),
                    other_is_predecessor: bit(8),
                    other_is_successor: bit(9),
                    other_is_unused: bit(10),
                    other_is_later: bit(11),
                }
            })
        })
    }

    #[test]
    fn used_log_never_yields_to_earlier_voters() {
        for it in all_facts().filter(|it| it.unused.is_none() && it.other_is_earlier) {
            assert!(!it.must_give_way(), "{it:?}");
        }
    }

    #[test]
    fn only_copy_of_topics_never_yields_to_strangers() {
        let is_only_copy = |it: &Facts| it.has_topics && it.unused != Some(UnusedLog::Restored);
        let is_used_restore =
            |it: &Facts| it.other_is_later && it.other_works && !it.other_is_unused;
        for it in
            all_facts().filter(|it| is_only_copy(it) && !it.is_related && !is_used_restore(it))
        {
            assert!(!it.must_give_way(), "{it:?}");
        }
    }

    #[test]
    fn leader_with_topics_never_yields_to_a_restore() {
        let is_used = |it: &Facts| it.has_topics && it.unused.is_none() && !it.is_about_to_lead;
        for it in all_facts().filter(|it| is_used(it) && !it.is_related) {
            assert!(!it.must_give_way(), "{it:?}");
        }
    }

    #[test]
    fn unused_log_always_yields_to_its_working_quorum() {
        let is_mistake = |it: &Facts| it.other_is_earlier && it.other_works && it.is_related;
        for it in all_facts().filter(|it| it.unused.is_some() && is_mistake(it)) {
            assert!(it.must_give_way(), "{it:?}");
        }
    }

    #[test]
    fn used_log_never_yields_to_its_predecessor() {
        for it in all_facts().filter(|it| it.unused.is_none() && it.other_is_predecessor) {
            assert!(!it.must_give_way(), "{it:?}");
        }
    }

    #[test]
    fn used_topics_never_yield_to_an_unused_log() {
        for it in
            all_facts().filter(|it| it.unused.is_none() && it.has_topics && it.other_is_unused)
        {
            assert!(!it.must_give_way(), "{it:?}");
        }
    }

    #[test]
    fn shorter_log_without_topics_yields_to_any_later_quorum() {
        for it in all_facts().filter(|it| !it.has_topics && !it.other_is_earlier) {
            assert!(!it.other_is_longer || it.other_is_predecessor || it.must_give_way(), "{it:?}");
        }
    }
}
