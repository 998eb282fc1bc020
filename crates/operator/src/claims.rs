//! The volume claims of a cluster: what the planner knows of them, and their growth and deletion.

use crate::absence::missing_object;
use crate::apply::{only, text};
use crate::manifests::{ClusterSpec, claim_name};
use crate::objects::{CLUSTER_ID, METADATA_LOG, REMOVED, ROLES, annotation, is_set, node_of};
use crate::observe::{Place, Snapshot};
use crate::pods::is_ready;
use crate::specs::{self, bytes};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, Pod};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use quorate_base::NodeId;
use quorate_reconciler::{Roles, Volume};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The claims of nodes that have the cluster's label, by name.
pub type Claims = BTreeMap<String, PersistentVolumeClaim>;

fn api(place: &Place) -> Api<PersistentVolumeClaim> {
    Api::namespaced(place.client.clone(), &place.namespace)
}

/// Leaves out the copies of users, such as `backup-data-my-b-0`. They have the same labels and annotations.
pub fn of_nodes(cluster: &str, all: Vec<PersistentVolumeClaim>) -> Claims {
    let named = all.into_iter().map(|it| (it.name_any(), it));
    named.filter(|(name, _)| pool_of(cluster, name).is_some()).collect()
}

/// The pool and the node in the name of a claim, even if that pool is missing or does not list the node.
fn pool_of(cluster: &str, claim: &str) -> Option<(String, NodeId)> {
    let (volume, node) = claim.split_once(&format!("-{cluster}-"))?;
    let (pool, _) = node.rsplit_once('-').filter(|_| Volume::is_name(volume))?;
    Some((pool.to_owned(), node_of(node)?))
}

fn is_ending(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some()
}

fn marked_roles(claim: &PersistentVolumeClaim) -> Option<Roles> {
    let names = Vec::from_iter(annotation(claim, ROLES)?.split(','));
    Some(specs::roles(&json!({ "roles": names }))).filter(|it| *it != Roles::default())
}

fn requested_bytes(claim: &PersistentVolumeClaim) -> Option<u64> {
    bytes(&claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?.0)
}

/// The spec of a claim that waits for a new volume. One that names or selects a volume, or copies one, is about to have data.
fn unbound(claim: &PersistentVolumeClaim) -> Option<&PersistentVolumeClaimSpec> {
    let is_pending = claim.status.as_ref()?.phase.as_deref() == Some("Pending");
    claim.spec.as_ref().filter(|it| {
        is_pending
            && it.volume_name.is_none()
            && it.selector.is_none()
            && it.data_source.is_none()
            && it.data_source_ref.is_none()
    })
}

/// The claims of a pod that has started, if they are missing or newer than that start. Its process still has the volumes of earlier
/// ones. That happens if somebody removes the finalizer of a deleted claim.
pub fn replaced<'a>(pod: &'a Pod, claims: &Claims) -> Vec<&'a str> {
    let started = pod.status.as_ref().and_then(|it| it.start_time.as_ref());
    let is_replaced = |name: &&str| match claims.get(*name) {
        None => started.is_some() || is_ready(pod),
        Some(claim) => {
            let created = claim.metadata.creation_timestamp.as_ref();
            // The kubelet has another clock.
            started.is_some()
                && created > started
                && created > pod.metadata.creation_timestamp.as_ref()
        }
    };
    let volumes = pod.spec.iter().flat_map(|it| it.volumes.iter().flatten());
    let names = volumes
        .filter(|it| Volume::is_name(&it.name))
        .filter_map(|it| it.persistent_volume_claim.as_ref());
    names.map(|it| it.claim_name.as_str()).filter(is_replaced).collect()
}

/// The claim with this name, unless it is being deleted. A user may have brought it without the cluster's label.
pub async fn named(place: &Place, name: &str) -> Result<Claims, String> {
    // A list needs no further right.
    let named = ListParams::default().fields(&format!("metadata.name={name}"));
    let found = api(place).list(&named).await.map_err(text)?.items.into_iter();
    Ok(found.filter(|it| !is_ending(it)).map(|it| (it.name_any(), it)).collect())
}

/// The claims without the cluster's label, among those of the volumes that are being removed, and of brokers that seem to have none.
async fn unlabelled(
    place: &Place,
    snapshot: &Snapshot,
) -> Result<BTreeSet<(NodeId, String)>, String> {
    let mut found = BTreeSet::new();
    let (seen, mut wanted) = (&snapshot.seen, Vec::new());
    for (id, phases) in &seen.queue.volumes {
        wanted.extend(phases.keys().map(|it| (*id, Volume::name_of(*it))));
    }
    for id in seen.nodes().filter(|id| seen.is_broker_without_claims(*id)) {
        wanted.extend(seen.volumes(id).into_iter().map(|it| (id, it.name)));
    }
    for (id, volume) in wanted {
        let Some(node) = snapshot.spec(place).node_name(id) else { continue };
        let name = claim_name(&volume, &node);
        if !snapshot.claims.contains_key(&name) && !named(place, &name).await?.is_empty() {
            found.insert((id, volume));
        }
    }
    Ok(found)
}

/// The nodes whose next pod would not get the volumes that this one has.
async fn with_lost_claims(place: &Place, snapshot: &Snapshot) -> Result<BTreeSet<NodeId>, String> {
    let mut nodes = BTreeSet::new();
    for (id, pod) in &snapshot.pods.nodes {
        for name in replaced(pod, &snapshot.claims) {
            let found = named(place, name).await?;
            nodes.extend(replaced(pod, &found).contains(&name).then_some(*id));
        }
    }
    Ok(nodes)
}

/// Adds what the planner needs to know of the claims.
pub async fn observe(place: &Place, snapshot: &mut Snapshot) -> Result<(), String> {
    let mut ending = with_lost_claims(place, snapshot).await?;
    let (spec, claims) = (snapshot.spec(place), &snapshot.claims);
    let live = claims.iter().filter(|(_, it)| !is_ending(it));
    let live =
        Vec::from_iter(live.filter_map(|(name, it)| Some((spec.volume_of_claim(name)?, it))));
    let needs_ending = |id: &NodeId| {
        spec.claims(*id).iter().any(|(it, _)| stored(it, claims).is_some_and(is_ending))
    };
    ending.extend(spec.seen.nodes().filter(needs_ending));
    let names = || claims.iter().filter(|(_, it)| !is_ending(it)).map(|(name, _)| name);
    let nodes = names().filter_map(|it| node_of(it)).collect();
    let of_pools = names().filter_map(|it| pool_of(spec.name, it)).collect();
    let removed = claims.iter().filter(|(_, it)| is_set(*it, REMOVED));
    let removed = removed.filter_map(|(name, _)| pool_of(spec.name, name)).collect();
    let seen = &mut snapshot.seen;
    (seen.claims, seen.pool_claims) = (nodes, of_pools);
    (seen.removed_claims, seen.ending_claims) = (removed, ending);
    for (key, claim) in live {
        seen.claim_bytes.extend(requested_bytes(claim).map(|it| (key.clone(), it)));
        seen.unbound_claims
            .extend(unbound(claim).map(|it| (key.clone(), it.storage_class_name.clone())));
        seen.log_claims.extend(is_set(claim, METADATA_LOG).then(|| key.clone()));
        seen.claim_roles.extend(marked_roles(claim).map(|it| (key.0, it)));
        seen.volume_claims.insert(key);
    }
    snapshot.seen.unlabelled_claims = unlabelled(place, snapshot).await?;
    Ok(())
}

/// The nodes whose claims need a patch. That also depends on what Kafka says.
pub fn outdated(place: &Place, snapshot: &Snapshot) -> BTreeSet<NodeId> {
    let spec = snapshot.spec(place);
    spec.seen.nodes().filter(|id| !spec.claim_patches(*id, &snapshot.claims).is_empty()).collect()
}

/// The claim with the name of this manifest.
pub fn stored<'a>(manifest: &Value, claims: &'a Claims) -> Option<&'a PersistentVolumeClaim> {
    claims.get(manifest["metadata"]["name"].as_str()?)
}

impl ClusterSpec<'_> {
    /// The node and the volume of a claim. A user's copy, such as `backup-data-my-b-0`, has none.
    fn volume_of_claim(&self, claim: &str) -> Option<(NodeId, String)> {
        let id = node_of(claim)?;
        let volume = claim.strip_suffix(&format!("-{}", self.node_name(id)?))?;
        Volume::is_name(volume).then(|| (id, volume.to_owned()))
    }

    /// What a node without a pod needs. A claim that the plan has seen may be gone by now. Only the next plan may replace it.
    pub fn objects_for_start(&self, id: NodeId, claims: &Claims) -> Option<Vec<Value>> {
        let mut objects = self.node(id)?;
        objects.retain(|it| it["kind"] != "PersistentVolumeClaim" || stored(it, claims).is_none());
        Some(objects)
    }

    /// The cluster id of most claims. Some may come from a backup of an earlier cluster, so those of the pools' nodes come first.
    pub fn id_of_claims(&self, claims: &Claims) -> Option<String> {
        let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (name, claim) in claims.iter().filter(|(_, it)| !is_ending(it)) {
            let Some(id) = annotation(claim, CLUSTER_ID) else { continue };
            let (used, all) = counts.entry(id).or_default();
            *used += usize::from(self.volume_of_claim(name).is_some());
            *all += 1;
        }
        counts.into_iter().max_by_key(|(_, counts)| *counts).map(|(id, _)| id.to_owned())
    }

    /// The `volumeAttributesClass` in the spec of a node's volume. Without one, a claim keeps what it has.
    pub fn attributes_class(&self, id: NodeId, volume: &Volume) -> Option<&str> {
        let storage = &self.pools.get(self.pool_of(id)?)?["storage"];
        let spec = match volume.id() {
            Some(own) => {
                let is_own = |it: &&Value| it["id"].as_u64().unwrap_or(0) == u64::from(own);
                storage["volumes"].as_array()?.iter().find(is_own)?
            }
            None => storage,
        };
        spec["volumeAttributesClass"].as_str().filter(|it| !it.is_empty())
    }

    /// The claim with a controller's log, if it could be another one. Only a controller that has started proves which one it is.
    fn log_claim(&self, id: NodeId) -> Option<String> {
        self.seen.roles(id).filter(|it| it.is_controller)?;
        let volume = self.seen.pods.get(&id).filter(|it| it.is_ready)?.log_volume.as_ref()?;
        Volume::id_in(volume)?;
        Some(claim_name(volume, &self.node_name(id)?))
    }

    /// The merge patches that a node's claims need, each with the claim's name. Each change has a patch of its own, because
    /// Kubernetes may refuse another one.
    fn claim_patches(&self, id: NodeId, claims: &Claims) -> Vec<(String, Value)> {
        let mut patches = Vec::new();
        for (wanted, wanted_bytes) in self.claims(id) {
            let Some(claim) = stored(&wanted, claims).filter(|it| !is_ending(it)) else { continue };
            let owner = wanted["metadata"]["ownerReferences"].get(0);
            // Strimzi makes the pool the owner. Then a deletion of the pool in the foreground would take the claims before the drain.
            let (own, others): (Vec<_>, Vec<_>) = claim
                .owner_references()
                .iter()
                .partition(|it| it.api_version.starts_with("kafka.strimzi.io/"));
            if !own.iter().map(|it| it.uid.as_str()).eq(owner.map(|_| self.uid)) {
                let owners: Vec<Value> =
                    others.iter().map(|it| json!(it)).chain(owner.cloned()).collect();
                let metadata = json!({ "resourceVersion": claim.resource_version(), "ownerReferences": owners });
                patches.push((claim.name_any(), json!({ "metadata": metadata })));
            }
            if !is_set(claim, METADATA_LOG) && self.log_claim(id) == claim.metadata.name {
                let metadata = json!({ "annotations": { METADATA_LOG: "true" } });
                patches.push((claim.name_any(), json!({ "metadata": metadata })));
            }
            // Only a node that works proves its roles.
            let works = self.seen.pods.get(&id).is_some_and(|it| it.is_ready && it.is_current);
            let roles = wanted["metadata"]["annotations"][ROLES].as_str();
            if works && annotation(claim, ROLES) != roles {
                let metadata = json!({ "annotations": { ROLES: roles } });
                patches.push((claim.name_any(), json!({ "metadata": metadata })));
            }
            let is_removed = self.seen.has_left(id);
            if is_removed != is_set(claim, REMOVED) {
                let metadata = json!({ "annotations": { REMOVED: is_removed.then_some("true") } });
                patches.push((claim.name_any(), json!({ "metadata": metadata })));
            }
            let has = claim.spec.as_ref().and_then(|it| it.volume_attributes_class_name.as_deref());
            let class = wanted["spec"]["volumeAttributesClassName"].as_str();
            if class.is_some() && class != has {
                patches.push((
                    claim.name_any(),
                    json!({ "spec": { "volumeAttributesClassName": class } }),
                ));
            }
            if requested_bytes(claim).is_some_and(|it| it < wanted_bytes) {
                patches.push((
                    claim.name_any(),
                    json!({ "spec": { "resources": wanted["spec"]["resources"] } }),
                ));
            }
        }
        patches
    }
}

/// Enlarges a node's claims, and updates their owner, annotations and attributes. One failure delays no other claim.
pub async fn update(place: &Place, snapshot: &Snapshot, id: NodeId) -> Result<(), String> {
    let mut result = Ok(());
    for (name, patch) in snapshot.spec(place).claim_patches(id, &snapshot.claims) {
        let patched = api(place).patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
        // The same plan may have deleted it.
        let patched = patched.map(drop).or_else(|it| missing_object(&it).map(drop).ok_or(it));
        result = result.and(patched.map_err(|it| format!("{name}: {}", text(it))));
    }
    result
}

/// Deletes the claim that was read, and never a newer one with the same name.
pub async fn delete(
    place: &Place,
    snapshot: &Snapshot,
    id: NodeId,
    volume: &str,
) -> Result<(), String> {
    let name =
        claim_name(volume, &snapshot.spec(place).node_name(id).ok_or("no pool has this node")?);
    let Some(uid) = snapshot.claims.get(&name).and_then(ResourceExt::uid) else { return Ok(()) };
    api(place).delete(&name, &only(&uid)).await.map(drop).map_err(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::tests::with_cluster;
    use quorate_reconciler::Observed;

    fn stored_claims(cluster: &ClusterSpec<'_>, edit: impl Fn(&mut Value)) -> Claims {
        let (mut claim, _) = cluster.claims(NodeId(0)).remove(0);
        edit(&mut claim);
        let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
        [(claim.name_any(), claim)].into()
    }

    #[test]
    fn new_kafka_resource_keeps_the_cluster_id_of_its_claims() {
        let check = |old: &ClusterSpec<'_>| {
            let new = ClusterSpec { uid: "another", ..old.clone() };
            assert_ne!(new.cluster_id(), old.cluster_id());
            let id = new.id_of_claims(&stored_claims(old, |_| {}));
            let new = ClusterSpec { formatted_id: id.as_deref(), ..new };
            assert_eq!(new.node(NodeId(0)), old.node(NodeId(0)));
            let end = |it: &mut Value| {
                it["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z")
            };
            assert_eq!(new.id_of_claims(&stored_claims(old, end)), None);
        };
        with_cluster(|_, _| {}, check);
    }

    #[test]
    fn start_creates_only_the_claims_that_the_plan_has_missed() {
        let created = with_cluster(
            |_, _| {},
            |cluster| {
                [Claims::new(), stored_claims(cluster, |_| {})].map(|seen| {
                    let objects = cluster.objects_for_start(NodeId(0), &seen).unwrap();
                    objects.iter().filter(|it| it["kind"] == "PersistentVolumeClaim").count()
                })
            },
        );
        assert_eq!(created, [1, 0]);
    }

    #[test]
    fn no_claim_goes_with_its_pool() {
        let deletable = |_: &mut Value, seen: &mut Observed| {
            let volume = &mut seen.queue.shapes.get_mut("b").unwrap().volumes[0];
            volume.claim.as_mut().unwrap().is_deletable = true;
        };
        with_cluster(deletable, |cluster| {
            assert!(cluster.claim_patches(NodeId(0), &stored_claims(cluster, |_| {})).is_empty());
            let of_strimzi = stored_claims(cluster, |it| {
                let owner = &mut it["metadata"]["ownerReferences"][0];
                (owner["kind"], owner["uid"]) = (json!("KafkaNodePool"), json!("pool"));
            });
            let (_, patch) = cluster.claim_patches(NodeId(0), &of_strimzi).pop().expect("a patch");
            let owners = patch["metadata"]["ownerReferences"].as_array().unwrap();
            assert!(owners.iter().map(|it| &it["kind"]).eq(["Kafka"]), "{patch}");
        });
    }

    #[test]
    fn only_a_controller_that_has_started_marks_its_log() {
        let patches = |(is_controller, is_ready)| {
            let change = |_: &mut Value, seen: &mut Observed| {
                seen.queue.shapes.get_mut("b").unwrap().roles.is_controller = is_controller;
                let pod = seen.pods.entry(NodeId(0)).or_default();
                (pod.is_ready, pod.log_volume) = (is_ready, Some("data-0".to_owned()));
            };
            with_cluster(change, |it| it.claim_patches(NodeId(0), &stored_claims(it, |_| {})).len())
        };
        assert_eq!([(true, true), (true, false), (false, true)].map(patches), [1, 0, 0]);
    }

    #[test]
    fn claim_gets_the_roles_of_a_node_that_works() {
        let patches = |is_ready| {
            let change = |_: &mut Value, seen: &mut Observed| {
                let pod = seen.pods.entry(NodeId(0)).or_default();
                (pod.is_ready, pod.is_current) = (is_ready, true);
            };
            with_cluster(change, |it| {
                let new = stored_claims(it, |_| {});
                assert!(new.values().map(marked_roles).eq([it.seen.roles(NodeId(0))]));
                assert!(it.claim_patches(NodeId(0), &new).is_empty());
                let old = stored_claims(it, |it| it["metadata"]["annotations"] = json!({}));
                it.claim_patches(NodeId(0), &old).len()
            })
        };
        assert_eq!([true, false].map(patches), [1, 0]);
    }

    #[test]
    fn claim_is_marked_only_while_its_node_is_removed() {
        use quorate_reconciler::{Removal, RemovalPhase};
        let patched = |(phase, is_marked): (RemovalPhase, bool)| {
            let change = |_: &mut Value, seen: &mut Observed| {
                let (brokers, controllers) = ([NodeId(0)].into(), [].into());
                seen.queue.removal = Some(Removal { brokers, controllers, phase });
                seen.pods.clear();
            };
            with_cluster(change, |it| {
                let claims = stored_claims(it, |it| {
                    it["metadata"]["annotations"][REMOVED] = json!(is_marked.to_string());
                });
                let (_, patch) = it.claim_patches(NodeId(0), &claims).pop()?;
                patch["metadata"]["annotations"].get(REMOVED).cloned()
            })
        };
        let (stays, goes) = (RemovalPhase::Emptying, RemovalPhase::Deleting);
        assert_eq!([(goes, false), (goes, true)].map(patched), [Some(json!("true")), None]);
        assert_eq!([(stays, false), (stays, true)].map(patched), [None, Some(Value::Null)]);
    }

    #[test]
    fn name_of_a_claim_tells_its_pool() {
        let names = ["data-my-b-7", "data-12-my-my-c-0", "backup-data-my-b-7", "data-my-b-7-old"];
        assert_eq!(
            names.map(|it| pool_of("my", it)),
            [Some(("b".into(), NodeId(7))), Some(("my-c".into(), NodeId(0))), None, None]
        );
    }

    #[test]
    fn copy_of_a_claim_is_no_volume() {
        let names = ["data-3-my-b-0", "backup-data-3-my-b-0", "data-3-my-b-0-backup"];
        let volumes = with_cluster(|_, _| {}, |it| names.map(|name| it.volume_of_claim(name)));
        assert_eq!(volumes, [Some((NodeId(0), "data-3".into())), None, None]);
    }
}
