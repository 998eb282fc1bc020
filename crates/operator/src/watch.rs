//! Watches Kubernetes and wakes the tasks of the clusters.

use crate::cluster;
use crate::lease;
use crate::manifests::Images;
use crate::objects::{CLUSTER, Kind};
use crate::observe::Place;
use futures::StreamExt;
use futures::stream::{BoxStream, select_all};
use k8s_openapi::api::core::v1::Pod;
use kube::api::Api;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{Config, Error, Event, watcher};
use kube::{Client, Resource, ResourceExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tracing::{info, warn};

/// A cluster, and the task that works on it.
struct Running {
    changed: Arc<Notify>,
    task: JoinHandle<()>,
}

/// Runs the Kafka clusters of a namespace while this process holds the lease, under the name `identity`. It ends only if Kubernetes
/// can no longer be watched.
pub async fn run(client: Client, namespace: &str, images: &Images, identity: String) {
    let tenure = lease::compete(Api::namespaced(client.clone(), namespace), identity);
    info!("the operator works on the Kafka clusters in namespace {namespace}");
    let api = |kind: Kind| watch(kind.api(&client, namespace), kind == Kind::Kafka);
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let mut events = select_all([
        api(Kind::Kafka),
        api(Kind::KafkaNodePool),
        api(Kind::KafkaRebalance),
        watch(pods, false),
    ]);
    let mut clusters: BTreeMap<String, Running> = BTreeMap::new();
    while let Some(cluster) = events.next().await {
        let known = clusters.get(&cluster).filter(|it| !it.task.is_finished());
        if let Some(running) = known {
            running.changed.notify_one();
        } else {
            // Also without a `Kafka` resource: its pools may still have the finalizer.
            let changed = Arc::new(Notify::new());
            let (client, namespace) = (client.clone(), namespace.to_owned());
            let images = images.clone();
            let place = Place {
                client,
                namespace,
                cluster: cluster.clone(),
                images,
                tenure: tenure.clone(),
            };
            let task = tokio::spawn(cluster::run(place, changed.clone()));
            clusters.insert(cluster, Running { changed, task });
        }
    }
}

/// The clusters whose objects change. `is_kafka`: the objects are the `Kafka` resources themselves.
fn watch<K>(api: Api<K>, is_kafka: bool) -> BoxStream<'static, String>
where
    K: Resource + Clone + std::fmt::Debug + Send + serde::de::DeserializeOwned + 'static,
{
    let events = watcher(api, Config::default()).default_backoff();
    let cluster = move |event: Result<Event<K>, Error>| {
        let object = match event {
            Ok(Event::Apply(object) | Event::InitApply(object) | Event::Delete(object)) => object,
            Ok(Event::Init | Event::InitDone) => return None,
            Err(error) => {
                warn!("a watch was interrupted and starts again: {error}");
                return None;
            }
        };
        let label = || object.labels().get(CLUSTER).cloned();
        if is_kafka { Some(object.name_any()) } else { label() }
    };
    events.filter_map(move |event| std::future::ready(cluster(event))).boxed()
}
