//! Questions to the planner whenever a walk stands still: what would it do after one more mistake? They change nothing in the walk.

use crate::faults::Fault;
use crate::world::{CONTROLLERS, POOL, World};
use quorate_reconciler::{Change, Founding, Observed, Queue, Restart};
use std::collections::BTreeMap;

/// The queue stops changing long before this many plans.
const PLANS_MAX: usize = 10;
/// A volume that no pod has.
const DETACHED: &str = "data-9";

impl World {
    /// Asks all questions.
    pub fn probe(&self) -> Result<(), Fault> {
        self.probe_restore_without_claims()?;
        self.probe_inherited_id()?;
        self.probe_restore_with_other_log_volume()?;
        self.probe_late_marks()?;
        self.probe_eviction()?;
        self.probe_erasure()
    }

    /// Stores queues until a plan has other changes, and returns those.
    fn effects(&self, seen: &mut Observed, complete: impl Fn(Observed) -> Observed) -> Vec<Change> {
        for _ in 0..PLANS_MAX {
            match self.plan(&complete(seen.clone())).as_slice() {
                [Change::StoreQueue(queue)] => seen.queue = queue.clone(),
                changes => return changes.to_vec(),
            }
        }
        Vec::new()
    }

    /// Only the resources are back, with their statuses. The volumes may come later.
    fn probe_restore_without_claims(&self) -> Result<(), Fault> {
        let Observed { epoch, spec, kafka, pools, mutant, .. } = self.truth.clone();
        let had_quorum = kafka.as_ref().is_some_and(|it| it.metadata_version.is_some());
        let mut seen = Observed { epoch, spec, kafka, pools, mutant, ..Observed::default() };
        self.effects(&mut seen, |it| it);
        let founds = matches!(seen.queue.founding, Founding::Voters(_));
        if had_quorum && founds { Err(Fault::SecondQuorum) } else { Ok(()) }
    }

    /// A new resource gets the id of this cluster from a user, or from claims that come after its first voters were chosen.
    fn probe_inherited_id(&self) -> Result<(), Fault> {
        let Observed { epoch, spec, pools, mutant, .. } = self.truth.clone();
        let new = Observed { epoch, spec, pools, mutant, ..Observed::default() };
        let mut founding = new.clone();
        self.effects(&mut founding, |it| it);
        for mut seen in [new, founding] {
            seen.inherits_id = true;
            self.effects(&mut seen, |it| it);
            if matches!(seen.queue.founding, Founding::Voters(_)) {
                return Err(Fault::SecondQuorum);
            }
        }
        Ok(())
    }

    /// No pod starts, because the queue has another volume for the log than the claims, which have got their label only now.
    fn probe_late_marks(&self) -> Result<(), Fault> {
        let mut seen = self.truth.clone();
        let is_settled = seen.kafka.as_ref().is_some_and(|it| it.is_ready);
        let shape = seen.queue.shapes.get_mut(POOL).filter(|it| it.roles.is_controller);
        let (Some(shape), Some(pool), true) = (shape, seen.pools.get(POOL), is_settled) else {
            return Ok(());
        };
        let log = shape.volumes[0].name.clone();
        shape.volumes.reverse();
        seen.log_claims = pool.status.node_ids.iter().map(|id| (*id, log.clone())).collect();
        seen.pods.values_mut().for_each(|it| it.is_ready = false);
        seen.metadata = None;
        self.effects(&mut seen, |it| it);
        let has_moved = seen.queue.shapes[POOL].volumes[0].name != log;
        if has_moved && !seen.log_claims.is_empty() { Err(Fault::WrongLogVolume) } else { Ok(()) }
    }

    /// Queue and pods are lost while the specs name another volume for the log.
    fn probe_restore_with_other_log_volume(&self) -> Result<(), Fault> {
        let mut seen = self.truth.clone();
        let queue = std::mem::take(&mut seen.queue);
        let Some(shape) = queue.shapes.get(POOL).filter(|it| it.roles.is_controller) else {
            return Ok(());
        };
        let Some(pool) = seen.pools.get_mut(POOL).filter(|_| queue.adoption.is_none()) else {
            return Ok(());
        };
        pool.shape.volumes.reverse();
        let log = &shape.volumes[0].name;
        let claims = pool.status.node_ids.iter().map(|id| (*id, log.clone()));
        seen.log_claims = claims.filter(|it| seen.volume_claims.contains(it)).collect();
        (seen.pods, seen.metadata) = ([].into(), None);
        self.effects(&mut seen, |it| it);
        let has_moved = seen.queue.shapes.get(POOL).is_some_and(|it| it.volumes[0].name != *log);
        if has_moved && !seen.log_claims.is_empty() { Err(Fault::WrongLogVolume) } else { Ok(()) }
    }

    /// A scale-down of controllers begins, and the kubelet gives up on all their pods. The quorum needs new ones.
    fn probe_eviction(&self) -> Result<(), Fault> {
        let mut seen = self.truth.clone();
        let pool = seen.pools.get_mut(CONTROLLERS).filter(|it| it.status.node_ids.len() > 1);
        let Some(pool) = pool.filter(|_| self.truth.kafka.as_ref().is_some_and(|it| it.is_ready))
        else {
            return Ok(());
        };
        pool.replicas = 1;
        let mut evicted = pool.status.node_ids.clone();
        self.effects(&mut seen, |it| self.complete(it));
        // Only the user may decide to erase a log.
        evicted.retain(|id| seen.pods.contains_key(id) && !seen.ending_claims.contains(id));
        for (_, pod) in seen.pods.iter_mut().filter(|(id, _)| evicted.contains(id)) {
            (pod.is_ready, pod.is_current) = (false, false);
        }
        seen.metadata = None;
        let changes = self.effects(&mut seen, |it| it);
        let is_replaced = evicted.iter().all(|id| changes.contains(&Change::RestartPod(*id)));
        if is_replaced { Ok(()) } else { Err(Fault::Stuck) }
    }

    /// A node that has kept the claim of a detached volume gets `strimzi.io/delete-pod-and-pvc`.
    fn probe_erasure(&self) -> Result<(), Fault> {
        let mut seen = self.truth.clone();
        let Some((id, pod)) = seen.pods.iter_mut().next() else { return Ok(()) };
        (pod.loses_claims, pod.is_current) = (true, false);
        let (id, restart) = (*id, Restart { pod: pod.uid.clone(), was_down: false });
        seen.queue = Queue { restarts: BTreeMap::from([(id, restart)]), ..seen.queue };
        seen.volume_claims.insert((id, DETACHED.to_owned()));
        let changes = self.effects(&mut seen, |it| self.complete(it));
        let erases = changes.contains(&Change::DeleteClaim(id, DETACHED.to_owned()));
        if erases { Err(Fault::DetachedWithReplicas) } else { Ok(()) }
    }
}
