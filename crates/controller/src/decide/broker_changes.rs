//! Partition changes after a broker was fenced, returned, was removed, restarted or lost a directory.
//!
//! The functions write the partition changes *and* the record about the broker's registration, in Kafka's order: last
//! for fencing and unregistering, first for unfencing and controlled shutdown. For two events, the caller pushes the
//! registration afterwards: after a restart ([`on_unclean_shutdown`], [`on_clean_restart`]) the RegisterBroker record
//! of the new incarnation, and after [`on_directories_offline`] the remaining directories.
//!
//! If the partitions are too many for one step, [`continue_departures`] and [`continue_elections`] change them.
//! See [`crate::pace`].

use crate::cluster_view::{ClusterView, ElectionConfigCache, TopicElectionConfig, push_all};
use crate::decide::catch_up::catch_up;
use crate::decide::elections;
use crate::leaving::Departure;
use crate::pace::Work;
use crate::partition_change::{Election, PartitionChange};
use crate::{Draft, Env};
use quorate_base::{NodeId, Uuid};
use quorate_metadata::{Broker, Found, Image, Partition, Position};
use quorate_protocol::records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, UnregisterBrokerRecord,
};
use std::ops::Range;

/// Kafka's limit for preferred elections in one run (`MAX_ELECTIONS_PER_IMBALANCE`).
pub const MAX_ELECTIONS_PER_IMBALANCE: usize = 1_000;

const FENCE: i8 = 1;
const UNFENCE: i8 = -1;
const IN_CONTROLLED_SHUTDOWN: i8 = 1;

/// Fences a broker: it leaves every ISR, its partitions get other leaders, then its registration becomes fenced. The
/// broker must be registered.
pub fn on_broker_fenced(env: &mut Env<'_>, draft: &mut Draft, broker: NodeId) {
    let epoch = registered(draft.image(), broker).epoch;
    depart(env, draft, broker, &Departure::Fenced);
    draft.push(BrokerRegistrationChangeRecord {
        broker_id: broker.0,
        broker_epoch: epoch,
        fenced: FENCE,
        ..Default::default()
    });
}

/// Unfences a broker, then elects leaders for partitions without one. The broker must be registered.
pub fn on_broker_unfenced(env: &mut Env<'_>, draft: &mut Draft, broker: NodeId) {
    let mut changes = Vec::new();
    if draft.pace.needs_steps(draft.image().topics.count_without_leader()) {
        draft.pace.work.push(Work::Elect);
    } else {
        let leaderless = draft.image().topics.leaderless(Position::default());
        changes = elect(&draft.view(env.config), Some(broker), leaderless);
    }
    let epoch = registered(draft.image(), broker).epoch;
    draft.push(BrokerRegistrationChangeRecord {
        broker_id: broker.0,
        broker_epoch: epoch,
        fenced: UNFENCE,
        ..Default::default()
    });
    push_all(draft, changes);
}

/// Starts (or continues) a controlled shutdown. The registration is changed once. The broker gives up its leaderships
/// and leaves its ISRs as far as other replicas can take over. The broker must be registered.
pub fn on_controlled_shutdown(env: &mut Env<'_>, draft: &mut Draft, broker: NodeId) {
    let registration = registered(draft.image(), broker);
    let (epoch, already) = (registration.epoch, registration.in_controlled_shutdown);
    let mut changes = Vec::new();
    if draft.pace.needs_steps(draft.image().topics.count_naming_at_most(broker)) {
        draft.pace.work.push(Work::Depart(broker, Departure::ShutDown));
    } else {
        changes = take_out(&draft.view(env.config), broker, &Departure::ShutDown);
    }
    if !already {
        draft.push(BrokerRegistrationChangeRecord {
            broker_id: broker.0,
            broker_epoch: epoch,
            in_controlled_shutdown: IN_CONTROLLED_SHUTDOWN,
            ..Default::default()
        });
    }
    push_all(draft, changes);
}

/// Removes a broker: it leaves its ISRs, then its registration is removed. As in Kafka it stays in ELRs, because it may
/// return with all its records; those partitions are only checked for a new leader. The broker must be registered.
pub fn on_broker_unregistered(env: &mut Env<'_>, draft: &mut Draft, broker: NodeId) {
    let epoch = registered(draft.image(), broker).epoch;
    depart(env, draft, broker, &Departure::Unregistered);
    draft.push(UnregisterBrokerRecord {
        broker_id: broker.0,
        broker_epoch: epoch,
        ..Default::default()
    });
}

/// A broker registers with a new incarnation and cannot prove a clean shutdown, so it may have lost acknowledged
/// records. With ELR enabled, it is removed from ISRs and ELRs (KIP-966). Without, it leaves the ISRs as if fenced. The
/// caller pushes the RegisterBroker record afterwards.
pub fn on_unclean_shutdown(env: &mut Env<'_>, draft: &mut Draft, broker: NodeId) {
    depart(env, draft, broker, &Departure::UncleanRestart);
}

/// A broker registers with a new incarnation after a clean shutdown (it named its previous epoch). It leaves the ISRs
/// as if fenced, and stays in the ELRs. The caller pushes the RegisterBroker record afterwards.
pub fn on_clean_restart(env: &mut Env<'_>, draft: &mut Draft, broker: NodeId) {
    depart(env, draft, broker, &Departure::CleanRestart);
}

/// Directories of a broker failed: the replicas in them leave their ISRs. Directories that the broker does not have are
/// ignored. The broker must be registered. The caller pushes the registration change with the remaining directories
/// afterwards.
pub fn on_directories_offline(
    env: &mut Env<'_>,
    draft: &mut Draft,
    broker: NodeId,
    offline: &[Uuid],
) {
    let listed = registered(draft.image(), broker).directories.iter().copied();
    let failed = listed.filter(|it| offline.contains(it)).collect();
    depart(env, draft, broker, &Departure::Directories(failed));
}

/// Changes all partitions for a departure, unless earlier steps have done that.
fn depart(env: &Env<'_>, draft: &mut Draft, broker: NodeId, departure: &Departure) {
    if !draft.pace.has_departed(broker, departure) {
        let changes = take_out(&draft.view(env.config), broker, departure);
        push_all(draft, changes);
    }
}

/// Makes one step of the unfinished departures, in the remaining partitions of `broker`, or in those of all brokers. It
/// ends after `step` partitions or changes. Returns where the next step begins; `None` if no partition remains.
pub(crate) fn continue_departures(
    env: &Env<'_>,
    draft: &mut Draft,
    broker: Option<NodeId>,
    remaining: Range<Position>,
    step: usize,
) -> Option<Position> {
    let view = draft.view(env.config);
    let topics = &view.image().topics;
    let partitions: Box<dyn Iterator<Item = Found<'_>>> = match broker {
        Some(broker) => Box::new(topics.naming(broker, remaining.start)),
        None => Box::new(topics.all(remaining.start)),
    };
    let (mut rules, mut changes, mut next) = (ElectionConfigCache::new(&view), Vec::new(), None);
    for (seen, found) in partitions.take_while(|it| it.position < remaining.end).enumerate() {
        if seen.max(changes.len()) >= step {
            next = Some(found.position);
            break;
        }
        let known = (found.topic, found.index, found.partition);
        catch_up(&view, || rules.rules_of(&found), known, &mut changes);
    }
    push_all(draft, changes);
    next
}

/// Like [`continue_departures`], but elects leaders for partitions without one.
pub(crate) fn continue_elections(
    env: &Env<'_>,
    draft: &mut Draft,
    remaining: Range<Position>,
    step: usize,
) -> Option<Position> {
    let view = draft.view(env.config);
    let leaderless = view.image().topics.leaderless(remaining.start);
    let mut leaderless = leaderless.take_while(|it| it.position < remaining.end);
    let changes = elect(&view, None, leaderless.by_ref().take(step));
    let next = leaderless.next().map(|it| it.position);
    drop(leaderless);
    push_all(draft, changes);
    next
}

/// Returns partitions to their preferred leaders, at most `max_changes` of them. It begins at `next`, and advances
/// `next`. True if there may be more, so that the caller should repeat it soon.
pub fn balance_preferred_leaders(
    env: &mut Env<'_>,
    draft: &mut Draft,
    max_changes: usize,
    next: &mut Position,
) -> bool {
    let found = draft.image().topics.not_preferred(*next);
    let (changes, rest) = elect_some(env, draft, found, Election::Preferred, max_changes);
    push_all(draft, changes);
    *next = rest.unwrap_or_default();
    rest.is_some()
}

/// Like [`balance_preferred_leaders`], but elects out-of-sync leaders for partitions without a leader, if the topic allows
/// it.
pub fn elect_unclean(
    env: &mut Env<'_>,
    draft: &mut Draft,
    max_changes: usize,
    next: &mut Position,
) -> bool {
    let found = draft.image().topics.leaderless(*next);
    let (changes, rest) = elect_some(env, draft, found, Election::Unclean, max_changes);
    push_all(draft, changes);
    *next = rest.unwrap_or_default();
    rest.is_some()
}

/// The elections of one step, and the first partition that it did not look at.
fn elect_some<'a>(
    env: &Env<'_>,
    draft: &Draft,
    partitions: impl Iterator<Item = Found<'a>>,
    election: Election,
    max_changes: usize,
) -> (Vec<PartitionChangeRecord>, Option<Position>) {
    let view = draft.view(env.config);
    let mut rules = ElectionConfigCache::new(&view);
    let mut changes = Vec::new();
    for (seen, found) in partitions.enumerate() {
        let Found { position, topic, index, partition, .. } = found;
        if changes.len() >= max_changes || draft.pace.needs_steps(seen + 1) {
            return (changes, Some(position));
        }
        let rules = rules.rules_of(&found);
        if election != Election::Unclean || rules.unclean_election {
            changes.extend(elections::elect(&view, partition, topic, index, rules, election));
        }
    }
    (changes, None)
}

/// How a broker differs from its registration in the image, for the time of a decision.
#[derive(Clone, Copy)]
struct BrokerOverride {
    /// Leaves the ISR and must not lead, even if its registration still allows it.
    as_removed: Option<NodeId>,
    /// May lead, although its registration is still fenced.
    as_unfenced: Option<NodeId>,
    /// Leaves ISR and ELR and must not lead: it may have lost records.
    as_unclean: Option<NodeId>,
}

impl BrokerOverride {
    const NOBODY: BrokerOverride =
        BrokerOverride { as_removed: None, as_unfenced: None, as_unclean: None };

    fn as_removed(broker: NodeId) -> BrokerOverride {
        BrokerOverride { as_removed: Some(broker), ..BrokerOverride::NOBODY }
    }

    fn as_unfenced(broker: Option<NodeId>) -> BrokerOverride {
        BrokerOverride { as_unfenced: broker, ..BrokerOverride::NOBODY }
    }

    fn as_unclean(broker: NodeId) -> BrokerOverride {
        BrokerOverride { as_unclean: Some(broker), ..BrokerOverride::NOBODY }
    }
}

/// Replicas of `broker` leave the ISRs of these partitions.
pub(crate) fn leave_isr(
    view: &ClusterView<'_>,
    broker: NodeId,
    partitions: Vec<(Uuid, i32)>,
) -> Vec<PartitionChangeRecord> {
    let (mut rules, who) = (ElectionConfigCache::new(view), BrokerOverride::as_removed(broker));
    let leave = |(topic, index)| {
        let partition = view.image().topics.partition(topic, index).expect("it was checked");
        change(view, rules.rules(topic), who, (topic, index, partition))
    };
    partitions.into_iter().filter_map(leave).collect()
}

/// Topic, index, and the partition itself.
pub(crate) type Known<'a> = (Uuid, i32, &'a Partition);

/// The changes of all partitions for a departure that is decided at once. Unfinished departures come first. As in Kafka,
/// changes of ISRs come before those of ELRs, and failed directories come one after the other.
fn take_out(
    view: &ClusterView<'_>,
    broker: NodeId,
    departure: &Departure,
) -> Vec<PartitionChangeRecord> {
    let checks_elr = is_unclean(view, departure) || *departure == Departure::Unregistered;
    let group = |partition: &Partition| match departure {
        Departure::Directories(failed) => {
            failed.iter().position(|it| partition.directory_on(broker) == Some(*it))
        }
        _ if partition.isr().contains(&broker) => Some(0),
        _ => (checks_elr && partition.elr().contains(&broker)).then_some(1),
    };
    let mut rules = ElectionConfigCache::new(view);
    let (mut changes, mut own) = (Vec::new(), Vec::new());
    for found @ Found { topic, index, .. } in
        view.image().topics.naming(broker, Position::default())
    {
        let mut rules = || rules.rules_of(&found);
        let partition = catch_up(view, &mut rules, (topic, index, found.partition), &mut changes);
        let Some(group) = group(&partition) else { continue };
        let change = departure_change(view, rules(), broker, departure, (topic, index, &partition));
        own.extend(change.map(|it| (group, it)));
    }
    own.sort_by_key(|(group, _)| *group);
    changes.extend(own.into_iter().map(|(_, it)| it));
    changes
}

/// Without ELRs, it makes no difference how a broker has stopped.
fn is_unclean(view: &ClusterView<'_>, departure: &Departure) -> bool {
    *departure == Departure::UncleanRestart && view.image().features.elr_enabled()
}

/// The change of one partition for a departure.
pub(crate) fn departure_change(
    view: &ClusterView<'_>,
    rules: TopicElectionConfig,
    broker: NodeId,
    departure: &Departure,
    known: Known<'_>,
) -> Option<PartitionChangeRecord> {
    let who = match is_unclean(view, departure) {
        true => BrokerOverride::as_unclean(broker),
        false => BrokerOverride::as_removed(broker),
    };
    change(view, rules, who, known)
}

/// Elects leaders for these partitions. `returned` may lead, although the image has it as fenced.
fn elect<'a>(
    view: &ClusterView<'_>,
    returned: Option<NodeId>,
    leaderless: impl Iterator<Item = Found<'a>>,
) -> Vec<PartitionChangeRecord> {
    let (mut rules, mut changes) = (ElectionConfigCache::new(view), Vec::new());
    for found @ Found { topic, index, .. } in leaderless {
        let rules = rules.rules_of(&found);
        let partition = catch_up(view, || rules, (topic, index, found.partition), &mut changes);
        changes.extend(first_leader(view, rules, returned, (topic, index, &partition)));
    }
    changes
}

/// The election for one partition, if it has no leader.
pub(crate) fn first_leader(
    view: &ClusterView<'_>,
    rules: TopicElectionConfig,
    returned: Option<NodeId>,
    known @ (_, _, partition): Known<'_>,
) -> Option<PartitionChangeRecord> {
    // In a large outage, most partitions wait for other brokers.
    let is_needed = partition.leader().is_none() && may_change(view, rules, partition, returned);
    is_needed.then(|| change(view, rules, BrokerOverride::as_unfenced(returned), known))?
}

/// False if an election certainly changes nothing for a partition without a leader.
fn may_change(
    view: &ClusterView<'_>,
    rules: TopicElectionConfig,
    partition: &Partition,
    returned: Option<NodeId>,
) -> bool {
    let candidates = [partition.isr(), partition.elr(), partition.last_known_elr()];
    candidates.into_iter().flatten().any(|it| Some(*it) == returned || view.is_active(*it))
        || partition.is_reassigning()
        || partition.has_stray_elr()
        || rules.unclean_election
        || !partition.elr().is_empty() && !keeps_elr(view, rules, partition)
}

/// Whether the eligible leader replicas stay: there are some only while the ISR is too small.
fn keeps_elr(view: &ClusterView<'_>, rules: TopicElectionConfig, partition: &Partition) -> bool {
    view.image().features.elr_enabled() && partition.isr().len() < rules.min_isr
}

fn change(
    view: &ClusterView<'_>,
    rules: TopicElectionConfig,
    who: BrokerOverride,
    (topic, index, partition): Known<'_>,
) -> Option<PartitionChangeRecord> {
    let isr = partition.isr().iter().copied();
    let isr = isr.filter(|it| who.as_removed != Some(*it) && who.as_unclean != Some(*it)).collect();
    let may_lead = |broker: NodeId| {
        broker.0 >= 0
            && who.as_removed != Some(broker)
            && who.as_unclean != Some(broker)
            && (who.as_unfenced == Some(broker) || view.is_active(broker))
            && view.has_directory_online(partition, broker)
    };
    view.with_eligible_leaders(rules, &may_lead, |around| {
        let mut change = PartitionChange::new(partition, topic, index, around).isr(isr);
        if rules.unclean_election {
            change = change.election(Election::Unclean);
        }
        if let Some(broker) = who.as_unclean {
            change = change.unclean_shutdown(broker);
        }
        change.build()
    })
}

fn registered(image: &Image, broker: NodeId) -> &Broker {
    image.cluster.broker(broker).expect("the broker was checked to be registered")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ControllerConfig;
    use quorate_base::Prng;
    use quorate_protocol::MetadataRecord;
    use quorate_protocol::records::{
        ConfigRecord, FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
    };

    const TOPIC: Uuid = Uuid::from_u128(0x1000);

    /// One partition without a leader, whose lists may contradict each other. Some of the five brokers are fenced.
    fn some_image(prng: &mut Prng) -> Image {
        let mut some =
            |of_ten: u64| -> Vec<i32> { (1..=5).filter(|_| prng.chance(of_ten, 10)).collect() };
        let (fenced, assigned, isr, mut elr) = (some(7), some(5), some(1), some(2));
        elr.retain(|it| !isr.contains(it));
        let replicas = if assigned.is_empty() { vec![1] } else { assigned };
        let partition = PartitionRecord {
            topic_id: TOPIC,
            partition_id: 0,
            leader: -1,
            isr,
            eligible_leader_replicas: Some(elr),
            last_known_elr: Some(some(1).into_iter().take(1).collect()),
            removing_replicas: some(1),
            directories: vec![Uuid::DIR_UNASSIGNED; replicas.len()],
            replicas,
            ..Default::default()
        };
        let mut records: Vec<MetadataRecord> = vec![
            FeatureLevelRecord {
                name: "metadata.version".into(),
                feature_level: 30,
                ..Default::default()
            }
            .into(),
            FeatureLevelRecord {
                name: "eligible.leader.replicas.version".into(),
                feature_level: i16::from(prng.chance(7, 10)),
                ..Default::default()
            }
            .into(),
            TopicRecord { name: "t".into(), topic_id: TOPIC, ..Default::default() }.into(),
            partition.into(),
            ConfigRecord {
                resource_type: 2,
                resource_name: "t".into(),
                name: "unclean.leader.election.enable".into(),
                value: Some(prng.chance(2, 10).to_string().into()),
                ..Default::default()
            }
            .into(),
            ConfigRecord {
                resource_type: 2,
                resource_name: "t".into(),
                name: "min.insync.replicas".into(),
                value: Some(prng.below(4).to_string().into()),
                ..Default::default()
            }
            .into(),
        ];
        records.extend((1..=5).map(|broker_id| {
            let fenced = fenced.contains(&broker_id);
            RegisterBrokerRecord { broker_id, fenced, ..Default::default() }.into()
        }));
        let mut image = Image::empty();
        records.iter().for_each(|it| image.apply(it).expect("applies"));
        image
    }

    #[test]
    fn partitions_that_are_not_asked_get_no_leader() {
        let config = ControllerConfig::default();
        let (mut prng, mut skipped, mut elected) = (Prng::new(1), 0, 0);
        for _ in 0..20_000 {
            let image = some_image(&mut prng);
            let view = ClusterView::new(&image, &config);
            let rules = ElectionConfigCache::new(&view).rules(TOPIC);
            let partition = image.topics.partition(TOPIC, 0).expect("it was created");
            let who = BrokerOverride::as_unfenced(Some(NodeId(1)));
            let changes = change(&view, rules, who, (TOPIC, 0, partition));
            let is_elected = changes.iter().any(|it| it.leader >= 0);
            if may_change(&view, rules, partition, Some(NodeId(1))) {
                elected += u32::from(is_elected);
            } else {
                assert!(changes.is_none(), "{partition:?}: {changes:?}");
                skipped += 1;
            }
        }
        assert!(skipped > 500 && elected > 500, "{skipped} skipped, {elected} elected");
    }
}
