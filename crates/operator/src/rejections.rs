//! Asks Kubernetes whether it would accept a node's next pod, before the operator deletes the one that works.

use crate::apply::{api_of, set_owner, text};
use crate::claims::named;
use crate::objects::MANAGER;
use crate::observe::{Place, Snapshot};
use kube::api::{Patch, PatchParams, PostParams};
use quorate_base::NodeId;
use quorate_reconciler::not_deleted;

/// Adds the rejections of the nodes that are about to restart.
pub async fn observe(place: &Place, snapshot: &mut Snapshot) -> Result<(), String> {
    for id in not_deleted(&snapshot.seen) {
        let rejection = of_node(place, snapshot, id).await?;
        snapshot.seen.rejections.extend(rejection.map(|why| (id, why)));
    }
    Ok(())
}

async fn of_node(place: &Place, snapshot: &Snapshot, id: NodeId) -> Result<Option<String>, String> {
    let Some(manifests) = snapshot.spec(place).node(id) else {
        return Ok(Some("next pod: there is no certificate for it".to_owned()));
    };
    let (post, patch) = (
        PostParams { dry_run: true, ..PostParams::default() },
        PatchParams::apply(MANAGER).force().dry_run(),
    );
    for mut manifest in manifests {
        // A policy may refuse pods without an owner.
        set_owner(snapshot, &mut manifest);
        let [kind, name] = [&manifest["kind"], &manifest["metadata"]["name"]]
            .map(|it| it.as_str().unwrap_or_default());
        let rejected = |why: String| Ok(Some(format!("{kind} {name}: {why}")));
        let object = match serde_json::from_value(manifest.clone()) {
            Ok(object) => object,
            Err(error) => return rejected(error.to_string()),
        };
        let api = api_of(place, &manifest);
        let response = match kind {
            "Pod" => api.create(&post, &object).await,
            "PersistentVolumeClaim" => {
                if snapshot.claims.contains_key(name) || !named(place, name).await?.is_empty() {
                    continue;
                }
                api.create(&post, &object).await
            }
            _ => api.patch(name, &patch, &Patch::Apply(&manifest)).await,
        };
        match response {
            Ok(_) => {}
            // Kubernetes checks the name last. The old pod still counts towards a quota.
            Err(kube::Error::Api(it))
                if it.reason == "AlreadyExists"
                    || (kind == "Pod" && it.message.contains("exceeded quota")) => {}
            Err(error @ kube::Error::Api(_)) => return rejected(text(error)),
            Err(error) => return Err(text(error)),
        }
    }
    Ok(None)
}
