//! The roles and volumes of a pool's nodes. The queue accepts only those changes of the spec that lose no data.

use crate::observed::{NodePool, Observed, Pod};
use crate::queue::{Queue, VolumePhase};
use crate::reason::{Reason, Warning};
use crate::recovery;
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The size of a claim that exists, and that no spec describes any more.
pub(crate) const UNKNOWN_BYTES: u64 = 0;

/// The roles and volumes of each node of a pool.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Shape {
    /// The roles.
    pub roles: Roles,
    /// The volumes. The first one has the metadata log.
    pub volumes: Vec<Volume>,
}

/// What a node runs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Roles {
    /// Whether it is a broker.
    pub is_broker: bool,
    /// Whether it is a controller.
    pub is_controller: bool,
}

/// A volume of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Volume {
    /// Strimzi's name of the volume: `data`, or `data-0` for the first of several.
    pub name: String,
    /// Its claim. `None`: it lives as long as the pod.
    pub claim: Option<Claim>,
}

/// What the claim of a volume requests.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// The size.
    pub bytes: u64,
    /// The storage class. `None`: the default one.
    pub class: Option<String>,
    /// `deleteClaim`: it is deleted with its cluster, and when its empty node or volume is removed.
    #[serde(default, rename = "deleteClaim")]
    pub is_deletable: bool,
}

impl Volume {
    /// The id of a JBOD volume. `None`: it is the only volume of its node.
    pub fn id(&self) -> Option<u32> {
        Volume::id_in(&self.name)
    }

    /// The id of the JBOD volume with this name.
    pub fn id_in(name: &str) -> Option<u32> {
        name.strip_prefix("data-")?.parse().ok()
    }

    /// Whether a volume of a node can have this name.
    pub fn is_name(name: &str) -> bool {
        name == "data" || Volume::id_in(name).is_some()
    }

    /// The name of the JBOD volume with this id.
    pub fn name_of(id: u32) -> String {
        format!("data-{id}")
    }

    /// Where a pod finds the volume with this name.
    pub fn mount_path(name: &str) -> String {
        format!("/var/lib/kafka/{name}")
    }

    /// The log directory of a node on the volume with this name.
    pub fn log_directory(name: &str, node: NodeId) -> String {
        format!("{}/kafka-log{node}", Volume::mount_path(name))
    }
}

impl Observed {
    /// The roles that a node's next pod gets. `None`: no pool has the node.
    pub fn roles(&self, id: NodeId) -> Option<Roles> {
        let mut roles = self.pool_roles(id)?;
        roles.is_broker &= !(self.queue.is_deleting() && self.only_loses_broker(id));
        Some(roles)
    }

    /// The volumes that a node's next pod gets.
    pub fn volumes(&self, id: NodeId) -> Vec<Volume> {
        let is_unmounted = |it: &Volume| {
            it.id()
                .and_then(|it| self.queue.volume_phase(id, it))
                .is_some_and(VolumePhase::is_unmounted)
        };
        let all = self.shape(id).into_iter().flat_map(|it| &it.volumes);
        all.filter(|it| !is_unmounted(it)).cloned().collect()
    }

    /// Whether the volume with this name cannot have any data of a node, because Kubernetes has not provided it.
    pub(crate) fn is_unused(&self, id: NodeId, name: &str) -> bool {
        let claim = (id, name.to_owned());
        let mounts = |pod: &&Pod| Volume::id_in(name).is_none_or(|it| pod.volumes.contains(&it));
        let pod = self.pods.get(&id).filter(mounts);
        if self.unbound_claims.contains_key(&claim) {
            return pod.is_none_or(|it| !it.is_ready);
        }
        pod.is_none()
            && !self.volume_claims.contains(&claim)
            && !self.unlabelled_claims.contains(&claim)
            && !self.ending_claims.contains(&id)
    }

    /// The volumes of a node whose claims exist and have `deleteClaim`.
    pub(crate) fn deletable_claims(&self, id: NodeId) -> impl Iterator<Item = &Volume> {
        self.shape(id).into_iter().flat_map(|it| &it.volumes).filter(move |it| {
            it.claim.as_ref().is_some_and(|it| it.is_deletable)
                && self.volume_claims.contains(&(id, it.name.clone()))
        })
    }

    fn shape(&self, id: NodeId) -> Option<&Shape> {
        let (name, _) = self.pools.iter().find(|(_, it)| it.status.node_ids.contains(&id))?;
        self.queue.shapes.get(name)
    }

    fn pool_roles(&self, id: NodeId) -> Option<Roles> {
        Some(self.shape(id)?.roles)
    }

    /// Whether the scale-down removes the broker of this node, and its controller stays.
    pub(crate) fn only_loses_broker(&self, id: NodeId) -> bool {
        let removal = self.queue.removal.as_ref();
        removal.is_some_and(|it| it.brokers.contains(&id) && !it.controllers.contains(&id))
            && self.pool_roles(id).is_some_and(|it| it.is_controller)
    }

    /// Whether this node is being deleted.
    pub(crate) fn is_leaving(&self, id: NodeId) -> bool {
        self.queue.deleting().is_some_and(|it| it.nodes().any(|it| it == id))
            && !self.only_loses_broker(id)
    }

    /// Whether a scale-down has deleted the pod of this node, and the quorum does not need it back.
    pub fn has_left(&self, id: NodeId) -> bool {
        self.is_leaving(id)
            && !self.pods.contains_key(&id)
            && crate::pools::missing_pods(self).all(|it| it != id)
    }
}

/// Whether a pool with both roles should keep only its controllers. That is a scale-down of its brokers.
pub(crate) fn drops_brokers(accepted: Roles, wanted: Roles) -> bool {
    accepted.is_broker && accepted.is_controller && !wanted.is_broker && wanted.is_controller
}

/// Stores the shapes that the pools can get.
pub(crate) fn accept(seen: &Observed, queue: &mut Queue) {
    let shape = |(name, pool): (&String, &NodePool)| (name.clone(), merge(seen, name, pool).0);
    queue.shapes = seen.pools.iter().map(shape).collect();
}

/// The ids of the volumes that a pool's nodes have, and that they lose when these are empty.
pub(crate) fn leaving_volumes(seen: &Observed, name: &str, pool: &NodePool) -> BTreeSet<u32> {
    seen.queue.shapes.get(name).map(|old| leaving(old, &pool.shape)).unwrap_or_default()
}

fn leaving(old: &Shape, wanted: &Shape) -> BTreeSet<u32> {
    let is_jbod = !wanted.volumes.is_empty() && wanted.volumes.iter().all(|it| it.id().is_some());
    // A broker fetches the metadata log again, but a controller would forget its votes.
    let removable = old.volumes.iter().skip(usize::from(old.roles.is_controller));
    removable
        .filter(|it| is_jbod && !wanted.has(it))
        .filter(|it| it.claim.is_none() || !keeps_ephemeral(old, wanted))
        .filter_map(Volume::id)
        .collect()
}

/// Whether the replicas of a removed volume could move to one that the restart empties.
fn keeps_ephemeral(old: &Shape, wanted: &Shape) -> bool {
    old.volumes.iter().chain(&wanted.volumes).any(|it| it.claim.is_none() && wanted.has(it))
}

impl Shape {
    fn has(&self, volume: &Volume) -> bool {
        self.volumes.iter().any(|it| it.name == volume.name)
    }
}

/// Names the claims that wait for a volume of another class than their pool has now. Kubernetes cannot change their class.
pub(crate) fn warning(seen: &Observed, pool: &NodePool) -> Option<Warning> {
    let is_outdated = |((id, name), class): &(&(NodeId, String), &Option<String>)| {
        let volume = seen.volumes(*id).into_iter().find(|it| it.name == *name);
        let wanted = volume.and_then(|it| it.claim?.class);
        pool.status.node_ids.contains(id) && wanted.is_some() && wanted != **class
    };
    let ((id, name), _) = seen.unbound_claims.iter().find(is_outdated)?;
    let message = format!(
        "The claim of volume {name} of node {id} waits for a volume of an earlier class. It has no data. Delete it, and the \
         operator creates another one."
    );
    Some(Warning { reason: Reason::ChangeRefused, message })
}

/// The shape that a pool can get, and why it differs from the spec.
pub(crate) fn merge(seen: &Observed, name: &str, pool: &NodePool) -> (Shape, Vec<String>) {
    let wanted = &pool.shape;
    if pool.status.node_ids.is_empty() {
        return (wanted.clone(), Vec::new());
    }
    let old = &recovery::shape(seen, name, pool);
    let (mut shape, mut refused) = (old.clone(), Vec::new());
    if old.roles != wanted.roles && !drops_brokers(old.roles, wanted.roles) {
        refused.push("the roles cannot change".to_owned());
    }
    let mut refused_volumes = Vec::new();
    let leaving = leaving(old, wanted);
    let stays = |it: &Volume| it.id().is_none_or(|it| !leaving.contains(&it));
    for volume in shape.volumes.iter_mut().filter(|it| stays(it)) {
        let new = wanted.volumes.iter().find(|it| it.name == volume.name);
        // Even if another change is refused, a user can protect the claim.
        if let (Some(old), Some(new)) = (&mut volume.claim, new.and_then(|it| it.claim.as_ref())) {
            old.is_deletable = new.is_deletable;
        }
        // A size or class that Kubernetes has refused can be taken back.
        let ids = || pool.status.node_ids.iter().copied();
        let is_unused = ids().all(|id| seen.is_unused(id, &volume.name));
        let largest = ids().filter_map(|id| seen.claim_bytes.get(&(id, volume.name.clone()))).max();
        let why = match (&mut volume.claim, new.map(|it| &it.claim)) {
            (_, None) if old.roles.is_controller => "cannot be removed from a controller",
            (Some(_), None) if keeps_ephemeral(old, wanted) => {
                "cannot be removed, because an ephemeral volume would get its replicas"
            }
            (_, None) => "cannot be removed",
            (None, Some(None)) => continue,
            (Some(old), Some(Some(new))) if old.bytes == UNKNOWN_BYTES || is_unused => {
                old.clone_from(new);
                continue;
            }
            (Some(old), Some(Some(new))) if old.class != new.class => "cannot change its class",
            (Some(old), Some(Some(new)))
                if old.bytes > new.bytes && largest.is_none_or(|it| *it > new.bytes) =>
            {
                "cannot shrink"
            }
            (Some(old), Some(Some(new))) => {
                old.bytes = new.bytes;
                continue;
            }
            _ => "cannot change its type",
        };
        refused_volumes.push(format!("volume {} {why}", volume.name));
    }
    // A renamed volume is not a new one.
    if refused_volumes.is_empty() {
        shape.volumes.extend(wanted.volumes.iter().filter(|it| !old.has(it)).cloned());
    }
    let first = shape.volumes.iter().find(|it| stays(it)).filter(|_| refused_volumes.is_empty());
    if let Some(first) =
        first.filter(|it| wanted.volumes.first().is_some_and(|new| new.name != it.name))
    {
        refused.push(format!(
            "the metadata log stays on volume {}, which needs kraftMetadata: shared",
            first.name
        ));
    }
    refused.extend(refused_volumes);
    (shape, refused)
}
