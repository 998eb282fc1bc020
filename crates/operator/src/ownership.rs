//! Keeps a cluster away from the objects of another one. Names can collide: cluster `a` with pool `b-c`, and `a-b` with `c`.

use crate::apply::text;
use crate::objects::{CLUSTER, Kind, uid};
use crate::observe::Snapshot;
use kube::api::{Api, ListParams};
use kube::{Resource, ResourceExt};
use quorate_reconciler::Founding;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// The object with this name. Fails if it belongs to another cluster. One without a cluster is fine: a user may bring a volume claim.
pub async fn check<K>(api: &Api<K>, name: &str, cluster: &str) -> Result<Option<K>, String>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    // A list needs no further right.
    let named = ListParams::default().fields(&format!("metadata.name={name}"));
    let found = api.list(&named).await.map_err(text)?.items.pop();
    match found.as_ref().and_then(|it| it.labels().get(CLUSTER)).filter(|it| *it != cluster) {
        Some(other) => Err(format!("it belongs to cluster {other}; give the pool another name")),
        None => Ok(found),
    }
}

/// The objects of an earlier `Kafka` resource with the same name. A new cluster that took them for its own would never form a quorum.
pub fn leftovers(snapshot: &Snapshot) -> Vec<String> {
    let own = uid(&snapshot.kafka);
    let mut all =
        Vec::from_iter(snapshot.queue.iter().filter_map(|it| leftover("ConfigMap", it, &own)));
    if snapshot.seen.queue.founding == Founding::Undecided {
        all.extend(snapshot.pods.nodes.values().filter_map(|it| leftover("Pod", it, &own)));
        all.extend(
            snapshot.claims.values().filter_map(|it| leftover("PersistentVolumeClaim", it, &own)),
        );
    }
    all
}

fn leftover(kind: &str, object: &impl ResourceExt, own: &str) -> Option<String> {
    let mut owners = object.owner_references().iter();
    let is_old = owners.any(|it| it.kind == Kind::Kafka.name() && it.uid != own);
    is_old.then(|| format!("{kind} {}", object.name_any()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    #[test]
    fn only_objects_of_another_kafka_resource_are_left_over() {
        let owned_by = |(kind, uid): (&str, &str)| {
            let owner = json!({ "apiVersion": "v1", "kind": kind, "name": "my", "uid": uid });
            let pod = json!({ "metadata": { "name": "it", "ownerReferences": [owner] } });
            leftover("Pod", &serde_json::from_value::<Pod>(pod).unwrap(), "new")
        };
        let owners = [("Kafka", "old"), ("Kafka", "new"), ("StrimziPodSet", "old")];
        assert_eq!(owners.map(owned_by), [Some("Pod it".to_owned()), None, None]);
    }
}
