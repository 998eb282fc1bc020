use crate::{Partition, RecoveryState};

/// Counts the leaders that were elected from outside the ISR, as changes are applied one by one. The counters are kept
/// with the image, but are not part of its content.
///
/// Two images alone cannot show this: a leader that has recovered looks like any other, and recovery takes
/// milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Elections {
    /// Also from outside the eligible leader replicas: acknowledged records may be lost.
    pub unclean: u64,
    /// From the eligible leader replicas (KIP-966).
    pub from_eligible: u64,
}

impl Elections {
    /// Counts the election of a new leader from outside the ISR, by where the leader came from.
    ///
    /// The recovery state alone does not show this. A partition with one replica stays `Recovering` after an unclean
    /// election, because its ISR never changes again. Each later clean restart of the broker elects the leader from the
    /// eligible replicas, and the partition is still `Recovering`.
    pub(crate) fn note(&mut self, old: &Partition, new: &Partition) {
        if is_unclean_cancellation(old, new) {
            self.unclean += 1;
            return;
        }
        let Some(leader) = new.leader() else { return };
        if old.leader() == Some(leader) || old.isr().contains(&leader) {
            return;
        }
        let recovering = new.leader_recovery_state() == RecoveryState::Recovering;
        let was_recovering = old.leader_recovery_state() == RecoveryState::Recovering;
        let was_eligible = old.elr().contains(&leader);
        if recovering && !(was_eligible && was_recovering) {
            self.unclean += 1;
        } else if was_eligible {
            self.from_eligible += 1;
        }
    }

    /// Whether the change from `old` to `new` is an unclean election.
    pub fn is_unclean(old: &Partition, new: &Partition) -> bool {
        let mut elections = Elections::default();
        elections.note(old, new);
        elections.unclean > 0
    }

    /// The elections after `earlier`. Zero if the image was loaded from a snapshot instead of being derived from that
    /// one.
    pub fn since(self, earlier: Elections) -> Elections {
        Elections {
            unclean: self.unclean.saturating_sub(earlier.unclean),
            from_eligible: self.from_eligible.saturating_sub(earlier.from_eligible),
        }
    }
}

/// Whether a cancelled reassignment has put a replica into the ISR that may lack records. Kafka does not mark it as `Recovering`.
fn is_unclean_cancellation(old: &Partition, new: &Partition) -> bool {
    let is_cancelled = !new.is_reassigning()
        && (old.removing().iter().any(|it| new.is_on(*it))
            || old.adding().iter().any(|it| !new.is_on(*it) && !old.removing().contains(it)));
    is_cancelled
        && matches!(new.isr(), [only] if !old.isr().contains(only) && !old.elr().contains(only))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Image;
    use quorate_base::{NodeId, Uuid};
    use quorate_protocol::records::{PartitionChangeRecord, PartitionRecord, TopicRecord};

    const TOPIC: Uuid = Uuid::from_u128(0x1000);

    fn partition(isr: &[i32], elr: &[i32]) -> Image {
        let mut image = Image::empty();
        let topic = TopicRecord { name: "t".into(), topic_id: TOPIC, ..Default::default() };
        let partition = PartitionRecord {
            topic_id: TOPIC,
            partition_id: 0,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            eligible_leader_replicas: Some(elr.to_vec()),
            leader: 1,
            ..Default::default()
        };
        image.apply(&topic.into()).expect("applies");
        image.apply(&partition.into()).expect("applies");
        image
    }

    fn change(image: &mut Image, leader: i32, leader_recovery_state: i8) {
        let change = PartitionChangeRecord {
            topic_id: TOPIC,
            partition_id: 0,
            leader,
            isr: Some(if leader < 0 { Vec::new() } else { vec![leader] }),
            leader_recovery_state,
            ..Default::default()
        };
        image.apply(&change.into()).expect("applies");
    }

    #[test]
    fn elections_are_counted_by_origin_of_leader() {
        // (ISR and eligible before; leader, ISR and recovery after) -> (unclean, from the eligible)
        type Row = (&'static [i32], &'static [i32], i32, i8, (u64, u64));
        let rows: [Row; 5] = [
            (&[1, 2], &[], 2, -1, (0, 0)),
            (&[1], &[2], 2, -1, (0, 1)),
            (&[1], &[], 3, 1, (1, 0)),
            (&[1], &[], -1, -1, (0, 0)),
            (&[1], &[2], 1, -1, (0, 0)),
        ];
        for (isr, elr, leader, recovery, expected) in rows {
            let mut image = partition(isr, elr);
            change(&mut image, leader, recovery);
            let Elections { unclean, from_eligible } = image.topics.elections();
            assert_eq!((unclean, from_eligible), expected, "{isr:?} {elr:?} -> {leader}");
        }
    }

    /// A broker whose disk was replaced leads the only replica of a partition, and is restarted cleanly twice.
    #[test]
    fn clean_restart_is_no_unclean_election() {
        let mut image = partition(&[NodeId(1).0], &[]);
        let count = |image: &Image| {
            let Elections { unclean, from_eligible } = image.topics.elections();
            (unclean, from_eligible)
        };
        change(&mut image, NodeId(-1).0, -1);
        change(&mut image, NodeId(1).0, 1);
        assert_eq!(count(&image), (1, 0));
        for restarts in 1..=2 {
            let stop = PartitionChangeRecord {
                topic_id: TOPIC,
                partition_id: 0,
                leader: -1,
                isr: Some(Vec::new()),
                eligible_leader_replicas: Some(vec![1]),
                ..Default::default()
            };
            image.apply(&stop.into()).expect("applies");
            let start = PartitionChangeRecord {
                topic_id: TOPIC,
                partition_id: 0,
                leader: 1,
                isr: Some(vec![1]),
                eligible_leader_replicas: Some(Vec::new()),
                ..Default::default()
            };
            image.apply(&start.into()).expect("applies");
            assert_eq!(count(&image), (1, restarts));
        }
        // A second unclean election before the first leader has recovered counts again.
        change(&mut image, NodeId(-1).0, -1);
        change(&mut image, NodeId(3).0, -1);
        assert_eq!(count(&image), (2, 2));
    }

    #[test]
    fn quickly_recovered_leader_is_counted() {
        let older = partition(&[NodeId(1).0], &[]);
        let mut newer = older.clone();
        change(&mut newer, NodeId(3).0, 1);
        change(&mut newer, NodeId(-2).0, 0);
        assert_eq!(newer.topics.elections().since(older.topics.elections()).unclean, 1);
    }
}
