//! Watches Kubernetes and wakes the tasks of the clusters.

use crate::client::WATCH_SECONDS;
use crate::cluster;
use crate::entities;
use crate::lease;
use crate::manifests::Images;
use crate::metrics::Metrics;
use crate::objects::{CLUSTER, Kind};
use crate::observe::Place;
use futures::StreamExt;
use futures::stream::{BoxStream, select_all};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::Api;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{Config, Error, Event, watcher};
use kube::{Client, Resource, ResourceExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tracing::{info, warn};

/// The tasks of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Nodes,
    TopicsAndUsers,
}

/// A task, and how it is woken.
struct Running {
    changed: Arc<Notify>,
    task: tokio::task::JoinHandle<()>,
}

/// Runs the Kafka clusters of a namespace while this process holds the lease, under the name `identity`. It ends only if Kubernetes
/// can no longer be watched. It serves its metrics on `listener`.
pub async fn run(
    client: Client,
    namespace: &str,
    images: &Images,
    identity: String,
    listener: Option<TcpListener>,
) {
    let tenure = lease::compete(Api::namespaced(client.clone(), namespace), identity);
    let metrics = Metrics::default();
    if let Some(listener) = listener {
        tokio::spawn(metrics.clone().serve(listener, tenure.clone()));
    }
    info!("the operator works on the Kafka clusters in namespace {namespace}");
    let api = |kind: Kind, work| watch(kind.api(&client, namespace), kind == Kind::Kafka, work);
    let both = &[Work::Nodes, Work::TopicsAndUsers];
    let mut events = select_all([
        api(Kind::Kafka, both),
        api(Kind::KafkaNodePool, &[Work::Nodes]),
        api(Kind::KafkaRebalance, &[Work::Nodes]),
        api(Kind::KafkaTopic, &[Work::TopicsAndUsers]),
        api(Kind::KafkaUser, &[Work::TopicsAndUsers]),
        watch(Api::<Pod>::namespaced(client.clone(), namespace), false, &[Work::Nodes]),
        watch(Api::<Secret>::namespaced(client.clone(), namespace), false, both),
    ]);
    let mut tasks: BTreeMap<(String, Work), Running> = BTreeMap::new();
    while let Some(key) = events.next().await {
        let known = tasks.get(&key).filter(|it| !it.task.is_finished());
        if let Some(running) = known {
            running.changed.notify_one();
        } else {
            // Also without a `Kafka` resource: its pools, topics and users may still have a finalizer.
            let changed = Arc::new(Notify::new());
            let (client, namespace) = (client.clone(), namespace.to_owned());
            let images = images.clone();
            let place = Place {
                client,
                namespace,
                cluster: key.0.clone(),
                images,
                tenure: tenure.clone(),
                metrics: metrics.clone(),
            };
            let task = match key.1 {
                Work::Nodes => tokio::spawn(cluster::run(place, changed.clone())),
                Work::TopicsAndUsers => tokio::spawn(entities::run(place, changed.clone())),
            };
            tasks.insert(key, Running { changed, task });
        }
    }
}

/// The clusters whose objects change, with the tasks that read them. `is_kafka`: the objects are the `Kafka` resources themselves.
fn watch<K>(
    api: Api<K>,
    is_kafka: bool,
    work: &'static [Work],
) -> BoxStream<'static, (String, Work)>
where
    K: Resource + Clone + std::fmt::Debug + Send + serde::de::DeserializeOwned + 'static,
{
    let selection = if is_kafka { Config::default() } else { Config::default().labels(CLUSTER) };
    let events = watcher(api, selection.timeout(WATCH_SECONDS)).default_backoff();
    let cluster = move |event: Result<Event<K>, Error>| {
        let object = match event {
            Ok(Event::Apply(object) | Event::InitApply(object) | Event::Delete(object)) => object,
            Ok(Event::Init | Event::InitDone) => return None,
            Err(error) => {
                warn!("a watch was interrupted and starts again: {error}");
                return None;
            }
        };
        let label = || object.labels().get(CLUSTER).filter(|it| !it.is_empty()).cloned();
        if is_kafka { Some(object.name_any()) } else { label() }
    };
    let tasks = move |name: String| futures::stream::iter(work).map(move |it| (name.clone(), *it));
    events.filter_map(move |event| std::future::ready(cluster(event))).flat_map(tasks).boxed()
}
