//! Reads everything that a plan depends on.

use crate::apply::text;
use crate::conditions::{kafka_status, pool_status, rebalance_status};
use crate::manifests::{Images, SERVICES};
use crate::objects::{
    AUTO_APPROVAL, COMMAND, Kind, QUEUE, auto_drain_name, has_role, node_ids, queue_name, uid,
};
use crate::pods::{Pods, selector};
use crate::support::{drains_by_itself, unsupported};
use crate::{balancer, brokers};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service};
use kube::api::{Api, DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use quorate_reconciler::{
    Command, KafkaRebalance, NodePool, Observed, Phase, Queue, RebalanceSpec, TaskId,
};
use std::collections::BTreeMap;

/// One Kafka cluster in Kubernetes.
#[derive(Clone)]
pub struct Place {
    pub client: Client,
    pub namespace: String,
    pub cluster: String,
    pub images: Images,
}

/// What was read, and the objects that it came from.
pub struct Snapshot {
    pub seen: Observed,
    pub kafka: DynamicObject,
    /// The ConfigMap with the queue.
    pub queue: Option<ConfigMap>,
    pub pools: BTreeMap<String, DynamicObject>,
    /// By uid.
    pub rebalances: BTreeMap<String, DynamicObject>,
    pub pods: Pods,
    /// Why Kafka does not respond.
    pub kafka_error: Option<String>,
}

/// Reads a cluster. `None`: there is no such `Kafka` resource. Nothing comes from a cache.
pub async fn observe(place: &Place) -> Result<Option<Snapshot>, String> {
    let Place { client, namespace, cluster, .. } = place;
    // The queue is read first: so everything else is at least as new.
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let map = maps.get_opt(&queue_name(cluster)).await.map_err(text)?;
    let stored = map.as_ref().and_then(|it| it.data.as_ref()?.get(QUEUE));
    let queue = stored.map_or_else(|| Ok(Queue::default()), |it| Queue::from_json(it))?;
    let kafka = Kind::Kafka.api(client, namespace).get_opt(cluster).await.map_err(text)?;
    let Some(kafka) = kafka else { return Ok(None) };
    let of_cluster = ListParams::default().labels(&selector(cluster));
    let pools = Kind::KafkaNodePool.api(client, namespace);
    let pools = pools.list(&of_cluster).await.map_err(text)?;
    let rebalances = Kind::KafkaRebalance.api(client, namespace);
    let rebalances = rebalances.list(&of_cluster).await.map_err(text)?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let pods = Pods::new(&pods.list(&of_cluster).await.map_err(text)?.items);

    let services: Api<Service> = Api::namespaced(client.clone(), namespace);
    let services = services.list(&of_cluster).await.map_err(text)?.items.len();
    let wants_balancer = kafka.data["spec"].get("cruiseControl").is_some();

    let mut seen = Observed {
        pods: pods.nodes.keys().copied().collect(),
        ending_pods: pods.nodes.iter().filter(|(_, it)| it.is_ending).map(|(id, _)| *id).collect(),
        auto_drain: drains_by_itself(&kafka.data["spec"]).then(|| auto_drain_name(cluster)),
        lacks_services: services < SERVICES || (wants_balancer && !pods.has_balancer),
        ..Observed::default()
    };
    let specs = pools.items.iter().map(|it| (it.metadata.name.as_deref().unwrap_or_default(), it));
    let specs = specs.map(|(name, it)| (name, &it.data["spec"]));
    seen.unsupported = unsupported(&kafka.data["spec"], specs);
    seen.kafka = kafka_status(&kafka.data["status"]);
    for object in &pools.items {
        seen.pools.insert(object.name_any(), pool(object));
    }
    for object in &rebalances.items {
        if object.annotations().get(TEMPLATE).is_none_or(|it| it != "true") {
            seen.rebalances.insert(uid(object), rebalance(object));
        }
    }
    let (addresses, ids) = (pods.addresses(), tasks(&queue));
    let mut cordoned = queue.cordoned.clone();
    cordoned.extend(queue.removal.iter().flat_map(|it| &it.brokers));
    let reading = tokio::task::spawn_blocking(move || brokers::observe(&addresses, &cordoned));
    let (read, tasks) = tokio::join!(reading, balancer::tasks(pods.balancer.as_deref(), &ids));
    let read = read.map_err(|error| error.to_string())?;
    let kafka_error = read.as_ref().err().map(ToString::to_string);
    seen.brokers = read.ok();
    seen.balancer = tasks;
    seen.queue = queue;
    let pools = pools.items.into_iter().map(|it| (it.name_any(), it)).collect();
    let rebalances = rebalances.items.into_iter().map(|it| (uid(&it), it)).collect();
    Ok(Some(Snapshot { seen, kafka, queue: map, pools, rebalances, pods, kafka_error }))
}

/// The annotation of a `KafkaRebalance` that only has settings for others.
const TEMPLATE: &str = "strimzi.io/rebalance-template";

fn pool(object: &DynamicObject) -> NodePool {
    let ids = |key: &str| {
        let text = object.annotations().get(key).map_or("", String::as_str);
        node_ids(text)
    };
    let replicas = object.data["spec"]["replicas"].as_u64().unwrap_or_default();
    NodePool {
        has_controllers: has_role(&object.data["spec"], "controller"),
        replicas: usize::try_from(replicas).unwrap_or_default(),
        remove_first: ids("strimzi.io/remove-node-ids"),
        add_first: ids("strimzi.io/next-node-ids"),
        status: pool_status(&object.data["status"]),
    }
}

fn rebalance(object: &DynamicObject) -> KafkaRebalance {
    let annotation = |key: &str| object.annotations().get(key).map(String::as_str);
    let spec: Result<RebalanceSpec, _> = serde_json::from_value(object.data["spec"].clone());
    KafkaRebalance {
        name: object.name_any(),
        generation: object.metadata.generation.unwrap_or_default(),
        // The API server has checked it against the definition of the resource.
        spec: spec.unwrap_or_default(),
        approves_itself: annotation(AUTO_APPROVAL) == Some("true"),
        command: annotation(COMMAND).map(Command::parse),
        status: rebalance_status(&object.data["status"]),
    }
}

/// The balancer's tasks that matter.
fn tasks(queue: &Queue) -> Vec<TaskId> {
    let task = |phase: &Phase| match phase {
        Phase::Proposing(task) | Phase::Running(task) | Phase::Stopping(task, _) => task.clone(),
        _ => None,
    };
    queue.rebalances.iter().filter_map(|it| task(&it.phase)).collect()
}
