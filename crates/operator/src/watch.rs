//! Watches Kubernetes and wakes the tasks of the clusters.

use crate::client::WATCH_SECONDS;
use crate::cluster;
use crate::entities;
use crate::event_queue::EventQueue;
use crate::kafka_reader::KafkaReader;
use crate::lease;
use crate::manifests::Images;
use crate::metrics::Metrics;
use crate::objects::{CLUSTER, Kind};
use crate::observe::Place;
use crate::topic_store::{self, TopicStore};
use futures::stream::{BoxStream, FuturesUnordered, select_all};
use futures::{FutureExt, Stream, StreamExt};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Api, DynamicObject};
use kube::runtime::WatchStreamExt;
use kube::runtime::reflector::store::Writer;
use kube::runtime::watcher::{Config, Error, Event, watcher};
use kube::{Client, Resource, ResourceExt};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Notify};
use tracing::{info, warn};

/// The tasks of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Nodes,
    TopicsAndUsers,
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
    let event_queue = EventQueue::start(client.clone(), namespace);
    if let Some(listener) = listener {
        let tenure = tenure.clone();
        tokio::spawn(metrics.clone().serve(listener, move || tenure.epoch().is_some()));
    }
    info!("the operator works on the Kafka clusters in namespace {namespace}");
    let api = |kind: Kind, work| watch(kind.api(&client, namespace), kind == Kind::Kafka, work);
    let both = &[Work::Nodes, Work::TopicsAndUsers];
    let (store, topics) = watch_topics(Kind::KafkaTopic.api(&client, namespace));
    let mut events = select_all([
        api(Kind::Kafka, both),
        api(Kind::KafkaNodePool, &[Work::Nodes]),
        api(Kind::KafkaRebalance, &[Work::Nodes]),
        topics,
        api(Kind::KafkaUser, &[Work::TopicsAndUsers]),
        watch(Api::<Pod>::namespaced(client.clone(), namespace), false, &[Work::Nodes]),
        watch(Api::<Secret>::namespaced(client.clone(), namespace), false, both),
    ]);
    // How each task is woken.
    let mut tasks: BTreeMap<(String, Work), Arc<Notify>> = BTreeMap::new();
    let mut readers: BTreeMap<String, Arc<Mutex<KafkaReader>>> = BTreeMap::new();
    let mut running = FuturesUnordered::new();
    loop {
        let key = tokio::select! {
            key = events.next() => match key {
                Some(key) => key,
                None => return,
            },
            Some(key) = running.next() => {
                // An object may have changed after the task's last look.
                if tasks.remove(&key).is_none_or(|it| it.notified().now_or_never().is_none()) {
                    // A tenant can name any number of clusters that do not exist.
                    let (cluster, _): (String, Work) = key;
                    if both.iter().all(|it| !tasks.contains_key(&(cluster.clone(), *it))) {
                        readers.remove(&cluster);
                        metrics.forget(&cluster);
                    }
                    continue;
                }
                key
            }
        };
        if let Some(changed) = tasks.get(&key) {
            changed.notify_one();
            continue;
        }
        // Also without a `Kafka` resource: its pools, topics and users may still have a finalizer.
        let changed = Arc::new(Notify::new());
        let place = Place {
            client: client.clone(),
            namespace: namespace.to_owned(),
            cluster: key.0.clone(),
            images: images.clone(),
            tenure: tenure.clone(),
            metrics: metrics.clone(),
            events: event_queue.clone(),
            reader: readers.entry(key.0.clone()).or_default().clone(),
        };
        let task = match key.1 {
            Work::Nodes => tokio::spawn(cluster::run(place, changed.clone())),
            Work::TopicsAndUsers => {
                tokio::spawn(entities::run(place, store.clone(), changed.clone()))
            }
        };
        tasks.insert(key.clone(), changed);
        running.push(task.map(|_| key));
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
    let cluster = move |event: Event<K>| match event {
        Event::Apply(object) | Event::InitApply(object) | Event::Delete(object) => {
            if is_kafka {
                Some(object.name_any())
            } else {
                cluster_of(&object)
            }
        }
        Event::Init | Event::InitDone => None,
    };
    let tasks = move |name: String| futures::stream::iter(work).map(move |it| (name.clone(), *it));
    let events = events(api, is_kafka);
    events.filter_map(move |event| std::future::ready(cluster(event))).flat_map(tasks).boxed()
}

/// The same for topics, which it also keeps in a store.
fn watch_topics(api: Api<DynamicObject>) -> (TopicStore, BoxStream<'static, (String, Work)>) {
    let mut writer = Writer::new(Kind::KafkaTopic.resource());
    let store = writer.as_reader();
    let clusters = move |event: Event<DynamicObject>| {
        let event = event.modify(topic_store::trim);
        writer.apply_watcher_event(&event);
        let clusters: BTreeSet<String> = match &event {
            Event::Apply(object) | Event::Delete(object) => {
                cluster_of(object).into_iter().collect()
            }
            // The store shows a list only when it is complete.
            Event::Init | Event::InitApply(_) => BTreeSet::new(),
            Event::InitDone => {
                writer.as_reader().state().iter().filter_map(|it| cluster_of(&**it)).collect()
            }
        };
        futures::stream::iter(clusters).map(|name| (name, Work::TopicsAndUsers))
    };
    (store, events(api, false).flat_map(clusters).boxed())
}

/// The cluster that an object's label names.
fn cluster_of(object: &impl ResourceExt) -> Option<String> {
    object.labels().get(CLUSTER).filter(|it| !it.is_empty()).cloned()
}

/// The events of the `Kafka` resources, or of the objects with a cluster's label.
fn events<K>(api: Api<K>, is_kafka: bool) -> impl Stream<Item = Event<K>> + Send
where
    K: Resource + Clone + std::fmt::Debug + Send + serde::de::DeserializeOwned + 'static,
{
    let selection = if is_kafka { Config::default() } else { Config::default().labels(CLUSTER) };
    let events = watcher(api, selection.timeout(WATCH_SECONDS)).default_backoff();
    let report = |error: &Error| warn!("a watch was interrupted and starts again: {error}");
    events.filter_map(move |event| std::future::ready(event.inspect_err(report).ok()))
}
