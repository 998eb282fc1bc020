//! The second volume of the brokers: what they report of it, and what must not happen to it.

use crate::faults::Fault;
use crate::nodes::pool_of;
use crate::world::{LAST, POOL, World};
use quorate_base::NodeId;
use quorate_reconciler::{Claim, Disk, Observed, Volume, disk_questions};
use std::collections::BTreeSet;

/// The name of the rebalance with which the operator empties volumes.
pub const DISK_DRAIN: &str = "auto-disks";
const SECOND: u32 = 1;

pub fn second_volume() -> Volume {
    let claim = Claim { bytes: 100, class: None, is_deletable: true };
    Volume { name: Volume::name_of(SECOND), claim: Some(claim) }
}

impl World {
    fn has_second_volume(&self, id: NodeId) -> bool {
        self.truth.pods.get(&id).is_some_and(|it| it.volumes.contains(&SECOND))
    }

    fn is_second_cordoned(&self, id: NodeId) -> bool {
        let broker = self.truth.broker(id);
        broker
            .is_some_and(|it| it.is_cordoned == Some(true) || it.cordoned_volumes.contains(&SECOND))
    }

    /// Whether Kafka may put a new replica on the second volume of the last broker.
    pub fn is_second_volume_open(&self) -> bool {
        self.has_second_volume(LAST) && !self.is_second_cordoned(LAST)
    }

    /// Adds the responses of the brokers that the operator asks.
    pub fn describe_disks(&self, seen: &mut Observed) {
        for id in disk_questions(&seen.queue).into_iter().filter(|it| self.has_second_volume(*it)) {
            let broker = seen.metadata.as_mut().and_then(|it| it.brokers.get_mut(&id));
            if let Some(broker) = broker.filter(|it| !it.is_fenced) {
                let replicas = u64::from(self.nodes[&id].uses_second_volume);
                broker
                    .disks
                    .insert(SECOND, Disk { replicas, is_cordoned: self.is_second_cordoned(id) });
            }
        }
    }

    /// Creates the claims of a pod, and returns its volumes.
    pub fn mount(&mut self, seen: &Observed, id: NodeId) -> BTreeSet<u32> {
        let volumes = seen.volumes(id);
        let is_ending = self.truth.ending_claims.contains(&id);
        for volume in volumes.iter().filter(|it| it.claim.is_some() && !is_ending) {
            self.truth.volume_claims.insert((id, volume.name.clone()));
            self.truth.pool_claims.insert((pool_of(seen, id), id));
            self.truth.claims.insert(id);
        }
        volumes.iter().filter_map(Volume::id).collect()
    }

    /// The claims of a node are gone, or are being deleted.
    pub fn forget_claims(&mut self, id: NodeId) {
        self.truth.claims.remove(&id);
        self.truth.pool_claims.retain(|(_, it)| *it != id);
        self.truth.volume_claims.retain(|(it, _)| *it != id);
    }

    /// A broker refuses a directory that it does not have.
    pub fn cordon_volumes(&mut self, id: NodeId, volumes: &BTreeSet<u32>) {
        if self.truth.broker(id).is_some() && (volumes.is_empty() || self.has_second_volume(id)) {
            self.broker(id).cordoned_volumes.clone_from(volumes);
        }
    }

    pub fn delete_claim(&mut self, seen: &Observed, id: NodeId, volume: &str) -> Result<(), Fault> {
        let claim = (id, volume.to_owned());
        // The request names the claim's uid. A claim has another one if it came with a later pod.
        let is_same =
            self.truth.pods.get(&id).map(|it| &it.uid) == seen.pods.get(&id).map(|it| &it.uid);
        let is_deleted = is_same && self.truth.volume_claims.remove(&claim);
        match is_deleted && self.node(id).uses_second_volume && self.replicas(id) > 0 {
            true => Err(Fault::DetachedWithReplicas),
            false => Ok(()),
        }
    }

    /// Checks the pod that the operator is about to create.
    pub fn check_volumes(&mut self, seen: &Observed, id: NodeId) -> Result<(), Fault> {
        if self.truth.pods.contains_key(&id)
            || seen.volumes(id).iter().any(|it| it.id() == Some(SECOND))
        {
            return Ok(());
        }
        // A user may have deleted the claims before.
        let is_lost = std::mem::take(&mut self.node(id).uses_second_volume)
            && self.truth.claims.contains(&id);
        if is_lost && self.replicas(id) > 0 && !self.is_excused && !seen.spec.skips_check {
            return Err(Fault::DetachedWithReplicas);
        }
        // The last look decides: a cordon of a frozen operator can arrive at any time, and is lifted later.
        let broker = seen.broker(id).filter(|_| seen.roles(id).is_some_and(|it| it.is_broker));
        match broker.is_some_and(|it| it.cordoned_volumes.contains(&SECOND)) {
            true => Err(Fault::StartedWithOldCordon),
            false => Ok(()),
        }
    }

    /// Whether the brokers have the volumes of their spec, and nothing is left of a removal.
    pub fn has_wanted_volumes(&self) -> bool {
        let (truth, pool) = (&self.truth, &self.truth.pools[POOL]);
        let is_wanted = pool.shape.volumes.len() > 1;
        let is_right = |id: &NodeId| {
            let has_claim = truth.volume_claims.contains(&(*id, Volume::name_of(SECOND)));
            self.has_second_volume(*id) == is_wanted
                && (has_claim == is_wanted || !self.can_cordon || self.has_lost_queue)
                // Only the queue tells the operator's cordon from an administrator's.
                && (truth.broker(*id).is_none_or(|it| it.cordoned_volumes.is_empty()) || (is_wanted && self.has_lost_queue))
        };
        truth.spec.disk_drain.is_none()
            || (truth.queue.volumes.is_empty()
                && truth.rebalances.values().all(|it| it.name != DISK_DRAIN)
                && pool.status.node_ids.iter().all(is_right))
    }
}
