//! Brokers that stop: leaders that move, partitions left without one, ISRs that shrink.

use super::{InvalidQuestion, TopicPartition, check_registered, named};
use quorate_base::{NodeId, Now, Prng};
use quorate_controller::decide::broker_changes::on_broker_fenced;
use quorate_controller::{
    ControllerConfig, Draft, Env, Heartbeats, RaftView, RequiredInSync, TokenSecrets,
};
use quorate_metadata::{Image, Partition};
use std::collections::BTreeMap;

/// What fencing brokers, one after another, would do.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fence {
    /// Those that are fenced now, in the order given.
    pub fenced: Vec<NodeId>,
    /// Those that were fenced already: nothing happens.
    pub already_fenced: Vec<NodeId>,
    /// Partitions that get another leader.
    pub leaders_moved: Vec<TopicPartition>,
    /// Partitions that lose their leader and get none.
    pub offline: Vec<TopicPartition>,
    /// Partitions that get a leader which may lack acknowledged records, because their topic allows it.
    pub unclean: Vec<TopicPartition>,
    /// Partitions that fall below `min.insync.replicas`: producers with acks=all are refused.
    pub under_min_isr: Vec<TopicPartition>,
    /// Partitions that are at `min.insync.replicas` afterwards. After one more failure they refuse producers.
    pub at_min_isr: Vec<TopicPartition>,
    /// Partitions whose ISR shrinks.
    pub isr_shrinks: usize,
    /// Partitions that were already below `min.insync.replicas`.
    pub under_min_isr_before: usize,
    /// Partitions that already had no leader.
    pub offline_before: usize,
    /// Leaders by broker, before and after.
    pub leaders: BTreeMap<NodeId, (usize, usize)>,
    /// Records that the controller would write.
    pub records: usize,
}

/// Decides as if the sessions of these brokers ran out, in this order. Registered brokers only.
pub fn fence(
    image: &Image,
    config: &ControllerConfig,
    brokers: &[NodeId],
) -> Result<Fence, InvalidQuestion> {
    check_registered(image, brokers)?;
    let mut result = Fence::default();
    let mut draft = Draft::new(image.clone(), 0);
    let mut env = Env {
        now: Now::default(),
        config,
        prng: &mut Prng::new(1),
        heartbeats: &mut Heartbeats::new(config.settings.broker_session_timeout),
        token_secrets: &mut TokenSecrets::default(),
        permissions: Default::default(),
        raft: RaftView::default(),
    };
    for id in brokers {
        let fenced = draft.image().cluster.broker(*id).is_some_and(|it| it.fenced);
        if fenced {
            result.already_fenced.push(*id);
        } else {
            on_broker_fenced(&mut env, &mut draft, *id);
            result.fenced.push(*id);
        }
    }
    result.records = draft.len();
    result.tell(image, draft.image(), config);
    Ok(result)
}

impl Fence {
    fn tell(&mut self, before: &Image, after: &Image, config: &ControllerConfig) {
        let mut required = RequiredInSync::new(before, config);
        for topic in before.topics.iter_by_id() {
            for (index, old) in before.topics.partitions(topic.id) {
                let new = after.topics.partition(topic.id, index).unwrap_or(old);
                let key = (topic.id, index);
                let [min_isr, min_isr_after] = [old, new].map(|it| required.of(topic.id, it));
                self.count_leaders(old, new);
                // The last replica stays in the ISR even if its broker is fenced.
                let live = |image: &Image, it: &Partition| {
                    let active =
                        |id: &&NodeId| image.cluster.broker(**id).is_some_and(|b| b.is_active());
                    it.isr().iter().filter(active).count()
                };
                let (isr_before, isr_after) = (live(before, old), live(after, new));
                self.isr_shrinks += usize::from(isr_after < isr_before);
                let was_under = isr_before < min_isr;
                self.under_min_isr_before += usize::from(was_under);
                if isr_after < min_isr_after && !was_under {
                    self.under_min_isr.push(named(before, key));
                } else if isr_after == min_isr_after && isr_before > min_isr {
                    self.at_min_isr.push(named(before, key));
                }
                match (old.leader(), new.leader()) {
                    (None, _) => self.offline_before += 1,
                    (Some(_), None) => self.offline.push(named(before, key)),
                    (Some(was), Some(is)) if was != is => {
                        self.leaders_moved.push(named(before, key));
                        if !old.isr().contains(&is) && !old.elr().contains(&is) {
                            self.unclean.push(named(before, key));
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    fn count_leaders(&mut self, old: &Partition, new: &Partition) {
        if let Some(id) = old.leader() {
            self.leaders.entry(id).or_default().0 += 1;
        }
        if let Some(id) = new.leader() {
            self.leaders.entry(id).or_default().1 += 1;
        }
    }

    /// True if a client would notice more than a moved leader.
    pub fn has_impact(&self) -> bool {
        !self.offline.is_empty() || !self.under_min_isr.is_empty() || !self.unclean.is_empty()
    }
}
