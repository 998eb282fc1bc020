//! Keeps a cluster away from the objects of another one. Names can collide: cluster `a` with pool `b-c`, and `a-b` with `c`.

use crate::apply::text;
use crate::objects::CLUSTER;
use kube::Resource;
use kube::api::{Api, ListParams};
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// Fails if the object with this name belongs to another cluster. One without a cluster is fine: a user may bring a volume claim.
pub async fn check<K>(api: &Api<K>, name: &str, cluster: &str) -> Result<(), String>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    // A list needs no further right.
    let foreign = ListParams::default()
        .fields(&format!("metadata.name={name}"))
        .labels(&format!("{CLUSTER},{CLUSTER}!={cluster}"));
    let found = api.list(&foreign).await.map_err(text)?.items;
    match found.first().and_then(|it| it.meta().labels.as_ref()?.get(CLUSTER)) {
        Some(other) => Err(format!("it belongs to cluster {other}; give the pool another name")),
        None => Ok(()),
    }
}
