use crate::{ApplyErrorKind, KeptTags};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::MetadataRecord;
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::records::{PartitionChangeRecord, PartitionRecord};
use std::fmt;
use std::sync::Arc;

/// Whether the leader is known to have all acknowledged records (KIP-704).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[repr(u8)]
pub enum RecoveryState {
    /// The usual state, 0.
    #[default]
    Recovered,
    /// After an unclean election, until the leader has recovered, 1.
    Recovering,
}

impl RecoveryState {
    /// Kafka's number.
    pub const fn number(self) -> i8 {
        match self {
            RecoveryState::Recovered => 0,
            RecoveryState::Recovering => 1,
        }
    }

    /// The state with this number in Kafka.
    pub fn from_i8(number: i8) -> Option<RecoveryState> {
        match number {
            0 => Some(RecoveryState::Recovered),
            1 => Some(RecoveryState::Recovering),
            _ => None,
        }
    }
}

/// All fields of a partition, to create or read one. [`Partition`] is the compact form.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionState {
    /// Assigned brokers, the preferred leader first. Never empty.
    pub replicas: Vec<NodeId>,
    /// The log directory of each replica, by position.
    pub directories: Vec<Uuid>,
    /// In-sync replicas.
    pub isr: Vec<NodeId>,
    /// Replicas that a reassignment will remove.
    pub removing: Vec<NodeId>,
    /// Replicas that a reassignment has added.
    pub adding: Vec<NodeId>,
    /// Eligible leader replicas (KIP-966).
    pub elr: Vec<NodeId>,
    /// Last known eligible leader replicas (KIP-966).
    pub last_known_elr: Vec<NodeId>,
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// Whether the leader has recovered.
    pub recovery: RecoveryState,
    /// Increases with each recorded leader, even the same one.
    pub leader_epoch: i32,
    /// Increases with each change.
    pub partition_epoch: i32,
    /// Tagged fields of another vendor. Changes leave them as they are.
    pub tags: KeptTags,
}

/// A partition in the image. It takes 88 bytes if it has up to three replicas and no reassignment or unknown fields.
/// Nearly all partitions of a large cluster are like that, also while their brokers are down; others are kept in the long
/// form.
#[derive(Clone, PartialEq, Eq)]
pub struct Partition(Stored);

/// The maximum number of replicas in the compact form.
const INLINE: usize = 3;

#[derive(Clone, PartialEq, Eq)]
enum Stored {
    Compact(Compact),
    Full(Arc<PartitionState>),
}

/// Unused entries are zero, so that the derived equality works.
#[derive(Clone, PartialEq, Eq)]
struct Compact {
    /// With `has_leader`, an `Option` that needs three bytes less.
    leader: NodeId,
    has_leader: bool,
    leader_epoch: i32,
    partition_epoch: i32,
    replicas: [NodeId; INLINE],
    /// The ISR, the eligible leader replicas and the last known ones, one after the other.
    members: [NodeId; INLINE],
    directories: [Uuid; INLINE],
    replica_count: u8,
    member_ends: Ends,
    recovery: RecoveryState,
}

/// Where the three lists in [`Compact::members`] end. Each position takes two bits.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Ends(u8);

impl Ends {
    fn of(self, list: u8) -> usize {
        usize::from(self.0 >> (2 * list) & 3)
    }
}

const _: () = assert!(size_of::<Stored>() == 88, "two million of these must fit the memory goal");

impl Partition {
    /// Checks that there is a replica, and a directory for each.
    pub fn new(state: PartitionState) -> Result<Partition, ApplyErrorKind> {
        let (replicas, directories) = (state.replicas.len(), state.directories.len());
        if replicas == 0 {
            return Err(ApplyErrorKind::NoReplicas);
        }
        if replicas != directories {
            return Err(ApplyErrorKind::DirectoryCount { replicas, directories });
        }
        let stored = match Compact::of(&state) {
            Some(compact) => Stored::Compact(compact),
            None => Stored::Full(Arc::new(state)),
        };
        Ok(Partition(stored))
    }

    /// Assigned brokers, the preferred leader first. Never empty.
    pub fn replicas(&self) -> &[NodeId] {
        match &self.0 {
            Stored::Compact(it) => &it.replicas[..usize::from(it.replica_count)],
            Stored::Full(it) => &it.replicas,
        }
    }

    /// The log directory of each replica, by position.
    pub fn directories(&self) -> &[Uuid] {
        match &self.0 {
            Stored::Compact(it) => &it.directories[..usize::from(it.replica_count)],
            Stored::Full(it) => &it.directories,
        }
    }

    /// The log directory of the replica on a broker; `None` if there is no replica.
    pub fn directory_on(&self, broker: NodeId) -> Option<Uuid> {
        let at = self.replicas().iter().position(|it| *it == broker)?;
        self.directories().get(at).copied()
    }

    /// In-sync replicas.
    pub fn isr(&self) -> &[NodeId] {
        match &self.0 {
            Stored::Compact(it) => it.isr(),
            Stored::Full(it) => &it.isr,
        }
    }

    /// Replicas that a reassignment has added.
    pub fn adding(&self) -> &[NodeId] {
        self.full().map_or(&[], |it| &it.adding)
    }

    /// Replicas that a reassignment will remove.
    pub fn removing(&self) -> &[NodeId] {
        self.full().map_or(&[], |it| &it.removing)
    }

    /// The members of the ELR that are still replicas. The others have deleted their logs.
    pub fn eligible(&self) -> Vec<NodeId> {
        self.elr().iter().copied().filter(|it| self.is_on(*it)).collect()
    }

    /// Whether the ELR names a broker that is no longer a replica. Kafka's controller leaves such members.
    pub fn has_stray_elr(&self) -> bool {
        self.elr().iter().any(|it| !self.is_on(*it))
    }

    /// Eligible leader replicas, as stored. Kafka may have left removed ones: see [`Partition::eligible`].
    pub fn elr(&self) -> &[NodeId] {
        match &self.0 {
            Stored::Compact(it) => it.elr(),
            Stored::Full(it) => &it.elr,
        }
    }

    /// Last known eligible leader replicas.
    pub fn last_known_elr(&self) -> &[NodeId] {
        match &self.0 {
            Stored::Compact(it) => it.last_known_elr(),
            Stored::Full(it) => &it.last_known_elr,
        }
    }

    fn full(&self) -> Option<&PartitionState> {
        match &self.0 {
            Stored::Compact(_) => None,
            Stored::Full(it) => Some(it),
        }
    }

    /// The leader, if there is one.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.0 {
            Stored::Compact(it) => it.has_leader.then_some(it.leader),
            Stored::Full(it) => it.leader,
        }
    }

    /// Increases with each recorded leader, even the same one.
    pub fn leader_epoch(&self) -> i32 {
        match &self.0 {
            Stored::Compact(it) => it.leader_epoch,
            Stored::Full(it) => it.leader_epoch,
        }
    }

    /// Increases with each change.
    pub fn partition_epoch(&self) -> i32 {
        match &self.0 {
            Stored::Compact(it) => it.partition_epoch,
            Stored::Full(it) => it.partition_epoch,
        }
    }

    /// Whether the leader has recovered after an unclean election.
    pub fn leader_recovery_state(&self) -> RecoveryState {
        match &self.0 {
            Stored::Compact(it) => it.recovery,
            Stored::Full(it) => it.recovery,
        }
    }

    /// The preferred leader: the first replica.
    pub fn preferred(&self) -> NodeId {
        self.replicas()[0]
    }

    /// True if the leader is the preferred one.
    pub fn has_preferred_leader(&self) -> bool {
        self.leader() == Some(self.preferred())
    }

    /// True while replicas are being added or removed.
    pub fn is_reassigning(&self) -> bool {
        !self.adding().is_empty() || !self.removing().is_empty()
    }

    /// Tagged fields of another vendor, if there are any.
    pub fn tags(&self) -> Option<&KeptTags> {
        self.full().map(|it| &it.tags).filter(|it| !it.is_empty())
    }

    /// True if there are eligible leader replicas, or last known ones.
    pub fn has_elr(&self) -> bool {
        !self.elr().is_empty() || !self.last_known_elr().is_empty()
    }

    /// True if the broker has a replica.
    pub fn is_on(&self, broker: NodeId) -> bool {
        self.replicas().contains(&broker)
    }

    /// Converts to the long form.
    pub fn to_state(&self) -> PartitionState {
        match &self.0 {
            Stored::Full(it) => (**it).clone(),
            Stored::Compact(it) => PartitionState {
                replicas: self.replicas().to_vec(),
                directories: self.directories().to_vec(),
                isr: self.isr().to_vec(),
                elr: self.elr().to_vec(),
                last_known_elr: self.last_known_elr().to_vec(),
                leader: self.leader(),
                recovery: it.recovery,
                leader_epoch: it.leader_epoch,
                partition_epoch: it.partition_epoch,
                ..PartitionState::default()
            },
        }
    }

    pub(crate) fn of_record(record: &PartitionRecord) -> Result<Partition, ApplyErrorKind> {
        if let Some(compact) = Compact::of_record(record)? {
            return Ok(Partition(Stored::Compact(compact)));
        }
        Partition::new(PartitionState {
            directories: all_or_migrating(record.directories.clone(), record.replicas.len()),
            replicas: NodeId::list(&record.replicas),
            isr: NodeId::list(&record.isr),
            removing: NodeId::list(&record.removing_replicas),
            adding: NodeId::list(&record.adding_replicas),
            elr: NodeId::list(&record.eligible_leader_replicas.clone().unwrap_or_default()),
            last_known_elr: NodeId::list(&record.last_known_elr.clone().unwrap_or_default()),
            leader: leader(record.leader),
            recovery: recovery(record.leader_recovery_state)?,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            tags: KeptTags::from(&record.unknown_tags),
        })
    }

    /// The partition after a change. A recorded leader, even the same one, raises the leader epoch, and any change
    /// raises the partition epoch.
    pub fn merge(&self, change: &PartitionChangeRecord) -> Result<Partition, ApplyErrorKind> {
        if let Stored::Compact(before) = &self.0
            && let Some(after) = before.merge(change)?
        {
            return Ok(Partition(Stored::Compact(after)));
        }
        let mut state = self.to_state();
        let set = |target: &mut Vec<NodeId>, source: &Option<Vec<i32>>| {
            if let Some(source) = source {
                *target = NodeId::list(source);
            }
        };
        set(&mut state.replicas, &change.replicas);
        set(&mut state.isr, &change.isr);
        set(&mut state.removing, &change.removing_replicas);
        set(&mut state.adding, &change.adding_replicas);
        set(&mut state.elr, &change.eligible_leader_replicas);
        set(&mut state.last_known_elr, &change.last_known_elr);
        let directories = change.directories.clone().unwrap_or(state.directories);
        state.directories = all_or_migrating(directories, state.replicas.len());
        if change.leader != LEADER_UNCHANGED {
            state.leader = leader(change.leader);
            state.leader_epoch = next(state.leader_epoch, "leaderEpoch")?;
        }
        if change.leader_recovery_state != RECOVERY_UNCHANGED {
            state.recovery = recovery(change.leader_recovery_state)?;
        }
        state.partition_epoch = next(state.partition_epoch, "partitionEpoch")?;
        Partition::new(state)
    }

    /// The record that creates this partition, without the fields that `version` lacks.
    pub fn to_record(
        &self,
        topic_id: Uuid,
        partition_id: i32,
        version: MetadataVersion,
    ) -> MetadataRecord {
        let elr = |list: &[NodeId]| {
            (version.supports_elr() && !list.is_empty()).then(|| NodeId::numbers(list))
        };
        MetadataRecord::Partition(PartitionRecord {
            partition_id,
            topic_id,
            replicas: NodeId::numbers(self.replicas()),
            isr: NodeId::numbers(self.isr()),
            removing_replicas: NodeId::numbers(self.removing()),
            adding_replicas: NodeId::numbers(self.adding()),
            leader: NodeId::or_minus_one(self.leader()),
            leader_recovery_state: self.leader_recovery_state().number(),
            leader_epoch: self.leader_epoch(),
            partition_epoch: self.partition_epoch(),
            directories: match version.supports_directories() {
                true => self.directories().to_vec(),
                false => Vec::new(),
            },
            eligible_leader_replicas: elr(self.elr()),
            last_known_elr: elr(self.last_known_elr()),
            unknown_tags: self.full().map_or_else(Default::default, |it| it.tags.to_unknown()),
        })
    }
}

impl Compact {
    fn isr(&self) -> &[NodeId] {
        &self.members[..self.member_ends.of(0)]
    }

    fn elr(&self) -> &[NodeId] {
        &self.members[self.member_ends.of(0)..self.member_ends.of(1)]
    }

    fn last_known_elr(&self) -> &[NodeId] {
        &self.members[self.member_ends.of(1)..self.member_ends.of(2)]
    }

    /// Puts the three lists one after the other. `None` if there is no room for them.
    fn members(
        isr: impl Iterator<Item = NodeId>,
        elr: impl Iterator<Item = NodeId>,
        last_known_elr: impl Iterator<Item = NodeId>,
    ) -> Option<([NodeId; INLINE], Ends)> {
        let (mut members, mut end) = ([NodeId(0); INLINE], 0);
        let mut add = |id| {
            *members.get_mut(end)? = id;
            end += 1;
            Some(end)
        };
        let isr_end = isr.map(&mut add).try_fold(0, |_, end| end)?;
        let elr_end = elr.map(&mut add).try_fold(isr_end, |_, end| end)?;
        let last_end = last_known_elr.map(&mut add).try_fold(elr_end, |_, end| end)?;
        let ends = isr_end | elr_end << 2 | last_end << 4;
        Some((members, Ends(u8::try_from(ends).expect("each end takes two bits"))))
    }

    /// The partition after a change of leader, ISR and eligible leader replicas only, without the long form: a lost
    /// broker changes tens of thousands of partitions like this. `None` if the record changes anything else.
    fn merge(&self, change: &PartitionChangeRecord) -> Result<Option<Compact>, ApplyErrorKind> {
        let lists = [&change.replicas, &change.removing_replicas, &change.adding_replicas];
        if lists.into_iter().any(Option::is_some) || change.directories.is_some() {
            return Ok(None);
        }
        let members = Compact::members(
            changed(&change.isr, self.isr()),
            changed(&change.eligible_leader_replicas, self.elr()),
            changed(&change.last_known_elr, self.last_known_elr()),
        );
        let Some((members, member_ends)) = members else { return Ok(None) };
        let mut after = Compact { members, member_ends, ..self.clone() };
        if change.leader != LEADER_UNCHANGED {
            let leader = leader(change.leader);
            (after.leader, after.has_leader) = (leader.unwrap_or(NodeId(0)), leader.is_some());
            after.leader_epoch = next(self.leader_epoch, "leaderEpoch")?;
        }
        if change.leader_recovery_state != RECOVERY_UNCHANGED {
            after.recovery = recovery(change.leader_recovery_state)?;
        }
        after.partition_epoch = next(self.partition_epoch, "partitionEpoch")?;
        Ok(Some(after))
    }

    /// The usual new partition, without the long form: a snapshot has millions of them. `None` for any other.
    fn of_record(record: &PartitionRecord) -> Result<Option<Compact>, ApplyErrorKind> {
        let count = record.replicas.len();
        let is_usual = (1..=INLINE).contains(&count)
            && record.directories.len() == count
            && record.removing_replicas.is_empty()
            && record.adding_replicas.is_empty()
            && record.unknown_tags.is_empty();
        let members = Compact::members(
            record.isr.iter().copied().map(NodeId),
            changed(&record.eligible_leader_replicas, &[]),
            changed(&record.last_known_elr, &[]),
        );
        let Some((members, member_ends)) = members.filter(|_| is_usual) else { return Ok(None) };
        let mut directories = [Uuid::ZERO; INLINE];
        directories[..count].copy_from_slice(&record.directories);
        let leader = leader(record.leader);
        Ok(Some(Compact {
            leader: leader.unwrap_or(NodeId(0)),
            has_leader: leader.is_some(),
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            replicas: ids(record.replicas.iter().copied().map(NodeId)),
            members,
            directories,
            replica_count: count as u8,
            member_ends,
            recovery: recovery(record.leader_recovery_state)?,
        }))
    }

    fn of(state: &PartitionState) -> Option<Compact> {
        let is_reassigning = !state.removing.is_empty() || !state.adding.is_empty();
        if is_reassigning || !state.tags.is_empty() || state.replicas.len() > INLINE {
            return None;
        }
        let (members, member_ends) = Compact::members(
            state.isr.iter().copied(),
            state.elr.iter().copied(),
            state.last_known_elr.iter().copied(),
        )?;
        let mut directories = [Uuid::ZERO; INLINE];
        directories[..state.directories.len()].copy_from_slice(&state.directories);
        Some(Compact {
            leader: state.leader.unwrap_or(NodeId(0)),
            has_leader: state.leader.is_some(),
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            replicas: ids(state.replicas.iter().copied()),
            members,
            directories,
            replica_count: u8::try_from(state.replicas.len()).ok()?,
            member_ends,
            recovery: state.recovery,
        })
    }
}

/// The list in a change record; the former one if the record has none.
fn changed<'a>(new: &'a Option<Vec<i32>>, old: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
    let old = if new.is_some() { &[] } else { old };
    new.iter().flatten().copied().map(NodeId).chain(old.iter().copied())
}

/// At most as many ids as there is room for.
fn ids(from: impl Iterator<Item = NodeId>) -> [NodeId; INLINE] {
    let mut out = [NodeId(0); INLINE];
    out.iter_mut().zip(from).for_each(|(place, id)| *place = id);
    out
}

/// In a `PartitionChangeRecord`: leader and leader epoch are unchanged.
const LEADER_UNCHANGED: i32 = -2;
/// In a `PartitionChangeRecord`: the recovery state is unchanged.
const RECOVERY_UNCHANGED: i8 = -1;

/// Records from before directory ids have none. That means "migrating" for every replica, and the list then always has
/// the length of the replica list.
fn all_or_migrating(directories: Vec<Uuid>, replicas: usize) -> Vec<Uuid> {
    match directories.iter().all(|it| *it == Uuid::DIR_MIGRATING) {
        true => vec![Uuid::DIR_MIGRATING; replicas],
        false => directories,
    }
}

/// Kafka's controllers register brokers with negative ids, and elect them.
fn leader(value: i32) -> Option<NodeId> {
    (value != -1).then_some(NodeId(value))
}

fn recovery(value: i8) -> Result<RecoveryState, ApplyErrorKind> {
    RecoveryState::from_i8(value).ok_or(ApplyErrorKind::MeaninglessValue {
        field: "leaderRecoveryState",
        value: i64::from(value),
    })
}

fn next(epoch: i32, name: &'static str) -> Result<i32, ApplyErrorKind> {
    epoch.checked_add(1).ok_or(ApplyErrorKind::CounterExhausted(name))
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_state().fmt(f)
    }
}
