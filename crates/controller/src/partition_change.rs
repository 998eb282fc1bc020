//! Computes one partition change: from the current and the target state to a single record, including the leader
//! election (KIP-497, 704, 841, 858, 966).
//!
//! Every partition change is made here, whatever its cause: an ISR change by the leader, a fenced broker, a
//! reassignment, an election. The steps and their order are Kafka's, because they decide which fields the record has,
//! and therefore whether the leader epoch increases:
//!
//! 1. finish the reassignment if the target ISR has all it needs,
//! 2. recompute the eligible leader replicas (ELR),
//! 3. elect a leader,
//! 4. increase the leader epoch if replicas were removed (and, below 3.6-IV0 or during a migration, if the ISR shrank).

use crate::reassignment::Reassignment;
use quorate_base::{NodeId, Uuid};
use quorate_metadata::{Partition, RecoveryState};
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::records::PartitionChangeRecord;
use std::borrow::Cow;

/// Which replicas may become leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Election {
    /// The first replica if it is eligible, else like `Online`.
    Preferred,
    /// The current leader if it still is eligible, else the first eligible replica.
    Online,
    /// Like `Online`, but if no replica is eligible, the first live one: records may be lost.
    Unclean,
}

/// The state of the cluster that affects a partition change.
pub struct PartitionContext<'a> {
    /// The finalized metadata.version.
    pub metadata_version: MetadataVersion,
    /// True if `eligible.leader.replicas.version` is 1 or above.
    pub elr_enabled: bool,
    /// True during a migration from ZooKeeper. Its brokers need a new leader epoch when the ISR shrinks (KAFKA-15021).
    pub is_migrating: bool,
    /// Effective `min.insync.replicas` of the topic.
    pub min_isr: usize,
    /// True for a live broker whose directory with the replica is online.
    pub may_lead: &'a dyn Fn(NodeId) -> bool,
    /// The directory for a new replica on a broker.
    pub default_directory: &'a dyn Fn(NodeId) -> Uuid,
}

/// An unfinished partition change. Set the targets, then call [`PartitionChange::build`].
pub struct PartitionChange<'a> {
    partition: &'a Partition,
    topic_id: Uuid,
    index: i32,
    partition_context: &'a PartitionContext<'a>,
    election: Election,
    isr: Cow<'a, [NodeId]>,
    replicas: Cow<'a, [NodeId]>,
    removing: Vec<NodeId>,
    adding: Vec<NodeId>,
    elr: Vec<NodeId>,
    recovery: RecoveryState,
    directory: Option<(NodeId, Uuid)>,
    unclean_shutdown: Option<NodeId>,
    leader: LeaderChange,
}

/// The leader in the record. Each recorded leader starts a new leader epoch, even the same one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LeaderChange {
    None,
    To(Option<NodeId>),
}

struct Elected {
    leader: Option<NodeId>,
    unclean: bool,
}

impl Elected {
    fn clean(leader: Option<NodeId>) -> Elected {
        Elected { leader, unclean: false }
    }

    fn unclean(leader: NodeId) -> Elected {
        Elected { leader: Some(leader), unclean: true }
    }
}

impl<'a> PartitionChange<'a> {
    /// Starts without a change; the election is [`Election::Online`].
    pub fn new(
        partition: &'a Partition,
        topic_id: Uuid,
        index: i32,
        partition_context: &'a PartitionContext<'a>,
    ) -> PartitionChange<'a> {
        PartitionChange {
            partition,
            topic_id,
            index,
            partition_context,
            election: Election::Online,
            isr: partition.isr().into(),
            replicas: partition.replicas().into(),
            removing: partition.removing().to_vec(),
            adding: partition.adding().to_vec(),
            elr: partition.elr().to_vec(),
            recovery: partition.leader_recovery_state(),
            directory: None,
            unclean_shutdown: None,
            leader: LeaderChange::None,
        }
    }

    /// Sets the new ISR.
    pub fn isr(mut self, isr: Vec<NodeId>) -> Self {
        self.isr = isr.into();
        self
    }

    /// Sets the new replicas, including those being removed.
    pub fn replicas(mut self, replicas: Vec<NodeId>) -> Self {
        self.replicas = replicas.into();
        self
    }

    /// Sets the replicas that are being removed.
    pub fn removing(mut self, removing: Vec<NodeId>) -> Self {
        self.removing = removing;
        self
    }

    /// Sets the replicas that are being added.
    pub fn adding(mut self, adding: Vec<NodeId>) -> Self {
        self.adding = adding;
        self
    }

    /// Sets which replicas may be elected.
    pub fn election(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    /// Sets the leader recovery state (KIP-704).
    pub fn recovery(mut self, recovery: RecoveryState) -> Self {
        self.recovery = recovery;
        self
    }

    /// Marks a broker that returned without a clean shutdown. It may have lost acknowledged records, so it is not an
    /// eligible leader (KIP-966).
    pub fn unclean_shutdown(mut self, broker: NodeId) -> Self {
        self.unclean_shutdown = Some(broker);
        self
    }

    /// Sets the directory that holds a replica (KIP-858).
    pub fn directory(mut self, broker: NodeId, directory: Uuid) -> Self {
        self.directory = Some((broker, directory));
        self
    }

    /// The resulting record; `None` if nothing changes.
    pub fn build(mut self) -> Option<PartitionChangeRecord> {
        let unchanged = PartitionChangeRecord {
            topic_id: self.topic_id,
            partition_id: self.index,
            ..Default::default()
        };
        let mut record = unchanged.clone();
        self.complete_reassignment();
        self.update_elr();
        self.elect(&mut record);
        self.bump_epoch_if_replicas_left();
        self.write_elr(&mut record);
        // Without ELR, an empty ISR is never written. The last members stay in it, as the only ones known to have
        // everything.
        if record.isr.is_none()
            && (!self.isr.is_empty() || self.partition_context.elr_enabled)
            && *self.isr != *self.partition.isr()
        {
            record.isr = Some(NodeId::numbers(&self.isr));
        }
        self.bump_epoch_if_isr_shrank(&record);
        if let LeaderChange::To(leader) = self.leader {
            record.leader = NodeId::or_minus_one(leader);
        }
        self.write_last_known_leader(&mut record);
        self.write_assignment(&mut record);
        if self.recovery != self.partition.leader_recovery_state() {
            record.leader_recovery_state = self.recovery.number();
        }
        // The partition epoch increases only if something changes.
        (record != unchanged).then_some(record)
    }

    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let reassignment = Reassignment {
            replicas: self.replicas.to_vec(),
            removing: self.removing.clone(),
            adding: self.adding.clone(),
        };
        if let Some(completed) = reassignment.complete(&self.isr) {
            self.isr = completed.isr.into();
            self.replicas = completed.replicas.into();
            self.removing = Vec::new();
            self.adding = Vec::new();
        }
    }

    /// The ELR contains all replicas that left the ISR since it fell below `min.insync.replicas`. The high watermark
    /// has not advanced since, so they have every committed record.
    ///
    /// A removed replica deletes its log, so it leaves the ELR. Kafka keeps it there, even if it is added again.
    fn update_elr(&mut self) {
        if !self.partition_context.elr_enabled {
            return;
        }
        if self.isr.len() >= self.partition_context.min_isr {
            self.elr = Vec::new();
            return;
        }
        let candidates = union_in_kafkas_order(&self.elr, self.partition.isr());
        self.elr = candidates
            .into_iter()
            .filter(|it| self.partition.is_on(*it) && self.replicas.contains(it))
            .filter(|it| !self.isr.contains(it) && self.unclean_shutdown != Some(*it))
            .collect();
    }

    fn elect(&mut self, record: &mut PartitionChangeRecord) {
        let elected = match self.election {
            Election::Preferred => self.elect_preferred(),
            Election::Online | Election::Unclean => self.elect_any(),
        };
        if elected.leader == self.partition.leader() {
            return;
        }
        self.leader = LeaderChange::To(elected.leader);
        let Some(leader) = elected.leader else { return };
        if self.elr.contains(&leader) {
            self.isr = vec![leader].into();
            self.elr.retain(|it| *it != leader);
        }
        if elected.unclean {
            // Other members of the ISR may now have records that this leader never got.
            record.isr = Some(vec![leader.0]);
            if self.partition.leader_recovery_state() != RecoveryState::Recovering {
                record.leader_recovery_state = RecoveryState::Recovering.number();
            }
        }
    }

    fn elect_preferred(&self) -> Elected {
        let preferred = self.replicas.first().copied().filter(|it| self.is_eligible(*it));
        let elected = preferred.or_else(|| self.eligible_leader());
        elected.map_or_else(|| self.elect_last_known(), |it| Elected::clean(Some(it)))
    }

    fn elect_any(&self) -> Elected {
        if let Some(leader) = self.eligible_leader() {
            return Elected::clean(Some(leader));
        }
        let elected = self.elect_last_known();
        if elected.leader.is_some() || self.election != Election::Unclean {
            return elected;
        }
        let live = self.replicas.iter().find(|it| (self.partition_context.may_lead)(**it));
        live.map_or(elected, |leader| Elected::unclean(*leader))
    }

    /// The current leader if it still is eligible, else the first eligible replica.
    fn eligible_leader(&self) -> Option<NodeId> {
        let candidates = self.partition.leader().into_iter().chain(self.replicas.iter().copied());
        candidates.into_iter().find(|it| self.is_eligible(*it))
    }

    fn elect_last_known(&self) -> Elected {
        self.last_known_leader().map_or(Elected::clean(None), Elected::unclean)
    }

    /// A member of the ISR, or of the ELR once the ISR is empty.
    fn is_eligible(&self, replica: NodeId) -> bool {
        let in_elr = self.isr.is_empty() && self.elr.contains(&replica);
        (self.isr.contains(&replica) || in_elr) && (self.partition_context.may_lead)(replica)
    }

    /// With an empty ISR and ELR, the last leader is the best guess (KIP-966).
    fn last_known_leader(&self) -> Option<NodeId> {
        if !self.partition_context.elr_enabled || !self.elr.is_empty() || !self.isr.is_empty() {
            return None;
        }
        match self.partition.last_known_elr() {
            [last] if (self.partition_context.may_lead)(*last) => Some(*last),
            _ => None,
        }
    }

    fn bump_epoch_if_replicas_left(&mut self) {
        if self.leader == LeaderChange::None
            && !contains_all(&self.replicas, self.partition.replicas())
        {
            self.leader = LeaderChange::To(self.partition.leader());
        }
    }

    fn bump_epoch_if_isr_shrank(&mut self, record: &PartitionChangeRecord) {
        let context = self.partition_context;
        if (context.metadata_version.bumps_leader_epoch_on_isr_shrink() || context.is_migrating)
            && self.leader == LeaderChange::None
            && record
                .isr
                .as_ref()
                .is_some_and(|isr| !contains_all(&NodeId::list(isr), self.partition.isr()))
        {
            self.leader = LeaderChange::To(self.partition.leader());
        }
    }

    fn write_elr(&mut self, record: &mut PartitionChangeRecord) {
        // After an unclean election, it is unknown which replicas have everything.
        if record.isr.is_some() || !self.partition_context.elr_enabled {
            self.elr = Vec::new();
        }
        if self.elr != self.partition.elr() {
            record.eligible_leader_replicas = Some(NodeId::numbers(&self.elr));
        }
    }

    fn write_last_known_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.partition_context.elr_enabled {
            return;
        }
        let is_known = !self.partition.last_known_elr().is_empty();
        match self.leader {
            // Kafka writes -1 if there was no leader before.
            LeaderChange::To(None) if !is_known => {
                record.last_known_elr = Some(vec![NodeId::or_minus_one(self.partition.leader())]);
            }
            LeaderChange::To(Some(_)) if is_known => record.last_known_elr = Some(Vec::new()),
            _ => {}
        }
    }

    fn directory_of(&self, replica: NodeId) -> Uuid {
        match self.directory {
            Some((broker, directory)) if broker == replica => directory,
            _ => (self.partition.directory_on(replica))
                .unwrap_or_else(|| (self.partition_context.default_directory)(replica)),
        }
    }

    fn write_assignment(&self, record: &mut PartitionChangeRecord) {
        if !self.replicas.is_empty() && *self.replicas != *self.partition.replicas() {
            record.replicas = Some(NodeId::numbers(&self.replicas));
        }
        // The directories can only have changed with the replicas or an assignment. Otherwise the list is not built.
        let may_differ = record.replicas.is_some() || self.directory.is_some();
        if may_differ && self.partition_context.metadata_version.supports_directories() {
            let directories: Vec<Uuid> =
                self.replicas.iter().map(|it| self.directory_of(*it)).collect();
            if directories != self.partition.directories() {
                record.directories = Some(directories);
            }
        }
        if self.removing != self.partition.removing() {
            record.removing_replicas = Some(NodeId::numbers(&self.removing));
        }
        if self.adding != self.partition.adding() {
            record.adding_replicas = Some(NodeId::numbers(&self.adding));
        }
    }
}

/// Takes the replicas that a `change` of Kafka removes out of its ELR, as Quorate does. True if there were any.
pub fn drop_removed_from_elr(before: &Partition, change: &mut PartitionChangeRecord) -> bool {
    let Some(replicas) = &change.replicas else { return false };
    let old = NodeId::numbers(before.elr());
    let written = change.eligible_leader_replicas.as_ref().unwrap_or(&old);
    let (kept, removed): (Vec<i32>, Vec<i32>) =
        written.iter().partition(|it| replicas.contains(it));
    if removed.is_empty() {
        return false;
    }
    change.eligible_leader_replicas = (kept != old).then_some(kept);
    true
}

fn contains_all(all: &[NodeId], of: &[NodeId]) -> bool {
    all == of || of.iter().all(|it| all.contains(it))
}

/// The members of both lists without duplicates, in the order of Kafka's hash set, so that both controllers write the
/// same ELR: by the low bits of the id, then by insertion.
fn union_in_kafkas_order(first: &[NodeId], second: &[NodeId]) -> Vec<NodeId> {
    let mut union: Vec<NodeId> = Vec::with_capacity(first.len() + second.len());
    for id in first.iter().chain(second) {
        if !union.contains(id) {
            union.push(*id);
        }
    }
    // A hash set of integers has at least 16 buckets, and is at most three quarters full.
    let buckets = (union.len() * 4).div_ceil(3).next_power_of_two().max(16);
    union.sort_by_key(|id| (id.0 as usize ^ (id.0 as usize >> 16)) & (buckets - 1));
    union
}
