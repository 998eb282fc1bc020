//! The volume claims of a cluster: what the planner knows of them, and their growth and deletion.

use crate::apply::{only, text};
use crate::manifests::{ClusterSpec, claim_name};
use crate::objects::node_of;
use crate::observe::{Place, Snapshot};
use crate::specs::bytes;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use quorate_base::NodeId;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The claims with the cluster's label, by name.
pub type Claims = BTreeMap<String, PersistentVolumeClaim>;

fn api(place: &Place) -> Api<PersistentVolumeClaim> {
    Api::namespaced(place.client.clone(), &place.namespace)
}

fn is_ending(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some()
}

/// Adds what the planner needs to know of the claims.
pub fn observe(place: &Place, snapshot: &mut Snapshot) {
    let (spec, claims) = (snapshot.spec(place), &snapshot.claims);
    let outdated =
        spec.seen.nodes().filter(|id| !spec.claim_patches(*id, claims).is_empty()).collect();
    let of_node = |(name, _): (&String, _)| {
        let id = node_of(name)?;
        Some((id, name.strip_suffix(&format!("-{}", spec.node_name(id)?))?.to_owned()))
    };
    let live = claims.iter().filter(|(_, it)| !is_ending(it)).filter_map(of_node).collect();
    let needs_ending = |id: &NodeId| {
        spec.claims(*id).iter().any(|(it, _)| stored(it, claims).is_some_and(is_ending))
    };
    let ending = spec.seen.nodes().filter(needs_ending).collect();
    let seen = &mut snapshot.seen;
    seen.claims = snapshot.claims.keys().filter_map(|it| node_of(it)).collect();
    (seen.small_claims, seen.volume_claims, seen.ending_claims) = (outdated, live, ending);
}

fn stored<'a>(manifest: &Value, claims: &'a Claims) -> Option<&'a PersistentVolumeClaim> {
    claims.get(manifest["metadata"]["name"].as_str()?)
}

impl ClusterSpec<'_> {
    /// The merge patches that a node's claims need, each with the claim's name. A new owner has a patch of its own, because
    /// Kubernetes may refuse the growth.
    fn claim_patches(&self, id: NodeId, claims: &Claims) -> Vec<(String, Value)> {
        let mut patches = Vec::new();
        for (wanted, wanted_bytes) in self.claims(id) {
            let Some(claim) = stored(&wanted, claims).filter(|it| !is_ending(it)) else { continue };
            let owner = wanted["metadata"]["ownerReferences"].get(0);
            // Strimzi makes the pool the owner.
            let (own, others): (Vec<_>, Vec<_>) = claim
                .owner_references()
                .iter()
                .partition(|it| it.api_version.starts_with("kafka.strimzi.io/"));
            if own.is_empty() == owner.is_some() {
                let owners: Vec<Value> =
                    others.iter().map(|it| json!(it)).chain(owner.cloned()).collect();
                let metadata = json!({ "resourceVersion": claim.resource_version(), "ownerReferences": owners });
                patches.push((claim.name_any(), json!({ "metadata": metadata })));
            }
            let requested = || {
                bytes(
                    &claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?.0,
                )
            };
            if requested().is_some_and(|it| it < wanted_bytes) {
                patches.push((
                    claim.name_any(),
                    json!({ "spec": { "resources": wanted["spec"]["resources"] } }),
                ));
            }
        }
        patches
    }
}

/// Enlarges a node's claims, and sets or removes their owner. One failure delays no other claim.
pub async fn update(place: &Place, snapshot: &Snapshot, id: NodeId) -> Result<(), String> {
    let mut result = Ok(());
    for (name, patch) in snapshot.spec(place).claim_patches(id, &snapshot.claims) {
        let patched = api(place).patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
        result = result.and(patched.map(drop).map_err(|it| format!("{name}: {}", text(it))));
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
