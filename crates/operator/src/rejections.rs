//! Asks Kubernetes whether it would accept a node's next pod, before the operator deletes the one that works.

use crate::apply::{api_of, set_owner, text};
use crate::claims::stored;
use crate::observe::{Place, Snapshot};
use kube::api::PostParams;
use quorate_base::NodeId;
use quorate_reconciler::not_deleted;
use serde_json::Value;

/// Adds the rejections of the nodes that are about to restart.
pub async fn observe(place: &Place, snapshot: &mut Snapshot) -> Result<(), String> {
    for id in not_deleted(&snapshot.seen) {
        let rejection = of_node(place, snapshot, id).await?;
        snapshot.seen.rejections.extend(rejection.map(|why| (id, why)));
    }
    Ok(())
}

async fn of_node(place: &Place, snapshot: &Snapshot, id: NodeId) -> Result<Option<String>, String> {
    let is_new = |it: &Value| {
        it["kind"] == "Pod"
            || (it["kind"] == "PersistentVolumeClaim" && stored(it, &snapshot.claims).is_none())
    };
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    for mut manifest in snapshot.spec(place).node(id).into_iter().flatten().filter(is_new) {
        // A policy may refuse pods without an owner.
        set_owner(snapshot, &mut manifest);
        let [kind, name] = [&manifest["kind"], &manifest["metadata"]["name"]]
            .map(|it| it.as_str().unwrap_or_default());
        let rejected = |why: String| Ok(Some(format!("{kind} {name}: {why}")));
        let object = match serde_json::from_value(manifest.clone()) {
            Ok(object) => object,
            Err(error) => return rejected(error.to_string()),
        };
        match api_of(place, &manifest).create(&dry_run, &object).await {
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
