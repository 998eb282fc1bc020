//! The removal of a JBOD volume: its directory is cordoned and emptied, and only then does the node restart without it.
//!
//! Each node has its own phase, because each pod must keep the volume until that node's directory is empty.

use crate::auto_drain::{Own, hindrance};
use crate::change::Change;
use crate::metadata::Disk;
use crate::mutant::mutated;
use crate::observed::{NodePool, Observed};
use crate::queue::{AfterStop, Outcome, Phase, Queue, QueuedRebalance, VolumePhase};
use crate::reason::{Reason, Warning};
use crate::request::{Mode, RebalanceSpec, VolumesOfBroker};
use crate::shape::{self, Volume};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// A node, and the id of one of its volumes.
pub(crate) type NodeVolume = (NodeId, u32);

/// The brokers whose [`Broker::disks`](crate::Broker::disks) the next plan needs.
pub fn disk_questions(queue: &Queue) -> BTreeSet<NodeId> {
    let active = queue.rebalances.iter().filter(|it| !matches!(it.phase, Phase::Ended(_)));
    let named = active.flat_map(QueuedRebalance::emptied_disks).map(|(id, _)| id);
    queue.volumes.keys().chain(named).copied().collect()
}

fn disk(seen: &Observed, (id, volume): NodeVolume) -> Option<&Disk> {
    seen.broker(id)?.disks.get(&volume)
}

fn is_mounted(seen: &Observed, (id, volume): NodeVolume) -> bool {
    seen.pods.get(&id).is_some_and(|it| it.volumes.contains(&volume))
}

fn is_unused(seen: &Observed, (id, volume): NodeVolume) -> bool {
    seen.is_unused(id, &Volume::name_of(volume)) && !mutated!(seen, WaitsForUnusedVolumes)
}

/// Whether the broker's setting names the volume.
fn has_cordon(seen: &Observed, (id, volume): NodeVolume) -> bool {
    seen.broker(id).is_some_and(|it| it.cordoned_volumes.contains(&volume))
}

fn lacks_cordons(seen: &Observed, id: NodeId) -> bool {
    seen.broker(id).is_some_and(|it| it.is_cordoned.is_none())
}

/// Whether the broker has confirmed the cordon, or cannot have one. That of a scale-down does not count: it can end at any time.
fn is_closed(seen: &Observed, it: NodeVolume, disk: &Disk) -> bool {
    (disk.is_cordoned && has_cordon(seen, it))
        || lacks_cordons(seen, it.0)
        || mutated!(seen, SkipsVolumeCordon)
}

fn stays_empty(seen: &Observed, it: NodeVolume, disk: &Disk) -> bool {
    (disk.replicas == 0 || mutated!(seen, DetachesFullVolumes)) && is_closed(seen, it, disk)
}

/// Whether the pod has a volume that can take the replicas.
fn has_destination(seen: &Observed, id: NodeId) -> bool {
    let stays = |volume: &u32| {
        matches!(seen.queue.volume_phase(id, *volume), None | Some(VolumePhase::Staying))
    };
    seen.pods.get(&id).is_some_and(|it| it.volumes.iter().any(stays))
}

/// Whether a rebalance that empties disks has nothing left to do.
pub(crate) fn has_emptied(seen: &Observed, entry: &QueuedRebalance) -> bool {
    let mut disks = entry.emptied_disks().peekable();
    disks.peek().is_some() && disks.all(|it| disk(seen, *it).is_some_and(|it| it.replicas == 0))
}

/// Those of these volumes that have replicas, as text. Empty if there are none.
pub(crate) fn holders(seen: &Observed, disks: impl Iterator<Item = NodeVolume>) -> String {
    let describe = |(id, volume)| {
        let replicas = disk(seen, (id, volume)).map(|it| it.replicas).filter(|it| *it > 0)?;
        Some(format!("volume {volume} of broker {id} has {replicas} replicas"))
    };
    disks.filter_map(describe).collect::<Vec<_>>().join(", ")
}

fn emptying(queue: &Queue) -> impl Iterator<Item = NodeVolume> + '_ {
    queue.volumes.iter().flat_map(|(id, phases)| {
        phases.iter().filter(|(_, it)| **it == VolumePhase::Emptying).map(|(it, _)| (*id, *it))
    })
}

/// Updates the queue from the specs of the pools and the state of the disks.
pub(crate) fn update(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    queue.volumes.clear();
    for (name, pool) in &seen.pools {
        let (ids, leaving) = (&pool.status.node_ids, shape::leaving_volumes(seen, name, pool));
        let is_done = |volume: &&u32| ids.iter().all(|id| is_detached(seen, (*id, **volume)));
        let done: BTreeSet<u32> = leaving.iter().filter(is_done).copied().collect();
        if let Some(shape) = queue.shapes.get_mut(name) {
            shape.volumes.retain(|it| it.id().is_none_or(|it| !done.contains(&it)));
        }
        for id in ids {
            let known = seen.queue.volumes.get(id).into_iter().flat_map(BTreeMap::keys);
            for volume in known.chain(&leaving).filter(|it| !done.contains(it)) {
                if let Some(phase) = next_phase(seen, (*id, *volume), leaving.contains(volume)) {
                    queue.volumes.entry(*id).or_default().insert(*volume, phase);
                }
            }
        }
    }
    end_drains(seen, queue, now_ms);
}

/// Ends the waiting rebalances of volumes that are empty and get detached, and stops the operator's own if a volume stays.
fn end_drains(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    let open: BTreeSet<NodeVolume> = emptying(queue).collect();
    let closed: BTreeSet<NodeVolume> =
        emptying(&seen.queue).filter(|it| !open.contains(it)).collect();
    for entry in &mut queue.rebalances {
        if matches!(entry.phase, Phase::Ended(_) | Phase::Stopping(..)) {
            continue;
        }
        let is_closed = entry.emptied_disks().any(|it| closed.contains(it));
        if is_closed && !entry.phase.is_running() && has_emptied(seen, entry) {
            entry.enter(Phase::Ended(Outcome::Completed), now_ms);
        } else if seen.spec.disk_drain.as_ref() == Some(&entry.name)
            && entry.emptied_disks().any(|it| !open.contains(it))
        {
            entry.interrupt(AfterStop::Cancel, now_ms);
        }
    }
}

fn next_phase(seen: &Observed, it: NodeVolume, is_leaving: bool) -> Option<VolumePhase> {
    use VolumePhase::{Abandoning, Detaching, Emptying, Staying};
    let phase = seen.queue.volume_phase(it.0, it.1);
    match (phase, is_leaving) {
        (None | Some(Staying), true) => Some(Emptying),
        (Some(Emptying), true) => may_detach(seen, it).or(phase),
        (Some(Emptying), false) => Some(Staying),
        (None | Some(Staying), false) => {
            phase.filter(|_| seen.metadata.is_none() || has_cordon(seen, it))
        }
        (Some(_), false) if is_mounted(seen, it) => Some(Staying),
        // The deletion of its claim may be under way. So the node gets the volume again only after that.
        (Some(_), false) => phase.filter(|_| !is_detached(seen, it)),
        (Some(Detaching), true) => match disk(seen, it) {
            Some(disk) if !stays_empty(seen, it, disk) => Some(Emptying),
            _ => phase,
        },
        (Some(Abandoning), true)
            if is_mounted(seen, it) && !seen.spec.skips_check && !is_unused(seen, it) =>
        {
            Some(Emptying)
        }
        (Some(Abandoning), true) => phase,
    }
}

/// The phase in which the next pod lacks the volume, if that loses nothing or the user accepts the loss.
fn may_detach(seen: &Observed, it: NodeVolume) -> Option<VolumePhase> {
    // The quorum may be waiting for this node.
    if seen.metadata.is_none() {
        return is_unused(seen, it).then_some(VolumePhase::Abandoning);
    }
    let (id, pod) = (it.0, seen.pods.get(&it.0));
    let has_no_replicas = seen.broker(id).is_none() && pod.is_none_or(|it| !it.is_broker);
    // An execution may have planned a move to this disk. And one that empties it would also move what comes there later.
    let is_quiet = seen.queue.running().is_none();
    if has_no_replicas
        || (is_quiet && disk(seen, it).is_some_and(|disk| stays_empty(seen, it, disk)))
    {
        return Some(VolumePhase::Detaching);
    }
    let was_never_mounted = pod.is_some() && !is_mounted(seen, it);
    (was_never_mounted || is_unused(seen, it) || seen.spec.skips_check)
        .then_some(VolumePhase::Abandoning)
}

/// Whether the claim of a volume exists and has to go. Without a cordon, the volume may have got a replica after the last look.
fn has_claim_to_delete(seen: &Observed, (id, volume): NodeVolume) -> bool {
    seen.queue.volume_phase(id, volume) == Some(VolumePhase::Detaching)
        && !lacks_cordons(seen, id)
        && seen.deletable_claims(id).any(|it| it.id() == Some(volume))
}

/// Whether the node works with a pod that lacks the volume.
fn works_without(seen: &Observed, it: NodeVolume) -> bool {
    seen.metadata.is_some()
        && seen.queue.volume_phase(it.0, it.1).is_some_and(VolumePhase::is_unmounted)
        && seen.has_ready_pod(it.0)
        && !is_mounted(seen, it)
        && seen.broker(it.0).is_none_or(|it| !it.is_fenced)
}

fn is_detached(seen: &Observed, it: NodeVolume) -> bool {
    works_without(seen, it) && !has_cordon(seen, it) && !has_claim_to_delete(seen, it)
}

/// Whether a node may get a pod. Kafka refuses a cordon that names a directory which the broker does not have.
pub(crate) fn may_start(seen: &Observed, id: NodeId) -> bool {
    let mut phases = seen.queue.volumes.get(&id).into_iter().flatten();
    phases.all(|(volume, phase)| !phase.is_unmounted() || !has_cordon(seen, (id, *volume)))
        || mutated!(seen, StartsWithOldCordon)
}

/// What the stored queue wants for the volumes.
pub(crate) fn changes(seen: &Observed, changes: &mut Vec<Change>) {
    for (id, phases) in &seen.queue.volumes {
        changes.extend(cordon(seen, *id, phases));
        let is_due = |it| works_without(seen, (*id, it)) && has_claim_to_delete(seen, (*id, it));
        let claims = seen.deletable_claims(*id).filter(|it| it.id().is_some_and(is_due));
        changes.extend(claims.map(|it| Change::DeleteClaim(*id, it.name.clone())));
    }
    changes.extend(drain(seen));
}

/// Keeps the cordons of other volumes. The cordon of a scale-down covers all directories, and uses the same setting.
fn cordon(seen: &Observed, id: NodeId, phases: &BTreeMap<u32, VolumePhase>) -> Option<Change> {
    let broker = seen.broker(id).filter(|it| it.is_cordoned.is_some())?;
    let mut volumes = broker.cordoned_volumes.clone();
    let may_add = !broker.is_fenced
        && broker.is_cordoned == Some(false)
        && !seen.queue.cordoned.contains(&id)
        && has_destination(seen, id)
        && !mutated!(seen, SkipsVolumeCordon);
    for (volume, phase) in phases {
        let is_mounted = is_mounted(seen, (id, *volume));
        // The process may outlive its pod.
        let has_stopped = broker.is_fenced || seen.pods.contains_key(&id);
        if *phase == VolumePhase::Staying || (phase.is_unmounted() && !is_mounted && has_stopped) {
            volumes.remove(volume);
        } else if is_mounted && may_add {
            volumes.insert(*volume);
        }
    }
    (volumes != broker.cordoned_volumes).then_some(Change::CordonVolumes { broker: id, volumes })
}

/// Creates or deletes the `KafkaRebalance` that empties the volumes.
fn drain(seen: &Observed) -> Option<Change> {
    let name = seen.spec.disk_drain.as_ref()?;
    if let Some(own) = Own::find(seen, name) {
        let is_needed = emptying(&seen.queue).any(|it| own.resource.spec.disks().contains(&it));
        return own.delete().filter(|_| !(is_needed && own.awaits_user()));
    }
    let open = emptying(&seen.queue).filter(|(id, _)| !seen.queue.leaving_brokers().contains(id));
    let mut full: BTreeMap<NodeId, Vec<u32>> = BTreeMap::new();
    for (id, volume) in open {
        let Some(disk) = disk(seen, (id, volume)).filter(|it| it.replicas > 0) else { continue };
        if !is_closed(seen, (id, volume), disk) || !has_destination(seen, id) {
            return None;
        }
        full.entry(id).or_default().push(volume);
    }
    let volumes =
        full.into_iter().map(|(broker_id, volume_ids)| VolumesOfBroker { broker_id, volume_ids });
    let spec = RebalanceSpec {
        mode: Mode::RemoveDisks,
        move_replicas_off_volumes: volumes.collect(),
        ..RebalanceSpec::default()
    };
    // The balancer refuses to plan for a broker that is down.
    let is_due = !spec.move_replicas_off_volumes.is_empty()
        && seen.queue.restarts.is_empty()
        && !seen.spec.skips_check;
    is_due.then(|| Change::ApplyDrain(name.clone(), spec))
}

/// Why the nodes of a pool still have volumes that its spec lacks.
pub(crate) fn warning(seen: &Observed, pool: &NodePool) -> Option<Warning> {
    let open = || emptying(&seen.queue).filter(|(id, _)| pool.status.node_ids.contains(id));
    let holders = holders(seen, open());
    let message = if !holders.is_empty() {
        let next = match &seen.spec.disk_drain {
            Some(name) => {
                let state = hindrance(seen, name).unwrap_or("moves them to the other volumes");
                format!("The KafkaRebalance {name} {state}")
            }
            None => "Add spec.cruiseControl to the Kafka resource, and the operator moves them"
                .to_owned(),
        };
        format!(
            "Volumes stay mounted until they are empty: {holders}. {next}. To keep a volume, add it to spec.storage again."
        )
    } else if let Some((id, volume)) = open().find(|it| disk(seen, *it).is_none()) {
        format!(
            "Volume {volume} of node {id} stays mounted, because the node does not report what is on it. If the disk has failed, \
             strimzi.io/skip-broker-scaledown-check detaches it with its replicas."
        )
    } else {
        let name = open().next().and(seen.queue.running()).map(|it| &it.name)?;
        format!("Empty volumes stay mounted until the KafkaRebalance {name} has ended.")
    };
    Some(Warning { reason: Reason::VolumeRemovalBlocked, message })
}

/// Names the cordoned volumes that the queue does not know. They are an administrator's, or the queue was lost.
pub(crate) fn foreign_cordons(seen: &Observed) -> Option<Warning> {
    let brokers = seen.metadata.iter().flat_map(|it| &it.brokers);
    let cordoned = brokers.flat_map(|(id, it)| it.cordoned_volumes.iter().map(|it| (*id, *it)));
    let foreign: Vec<String> = cordoned
        .filter(|(id, volume)| seen.queue.volume_phase(*id, *volume).is_none())
        .map(|(id, volume)| format!("volume {volume} of broker {id}"))
        .collect();
    (!foreign.is_empty() && seen.unreadable_queue.is_none()).then(|| Warning {
        reason: Reason::ForeignCordon,
        message: format!(
            "No new replicas go to {}, and no removal needs that. If it is not intended, delete the broker's setting cordoned.log.dirs.",
            foreign.join(", ")
        ),
    })
}
