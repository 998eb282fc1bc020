//! Executes the changes of a plan.

use crate::cluster::Memory;
use crate::conditions::{kafka_conditions, pool_json, rebalance_json};
use crate::manifests::{ClusterSpec, PoolSpec};
use crate::objects::{AUTO_APPROVAL, CLUSTER, COMMAND, Kind, MANAGER, QUEUE, queue_name, uid};
use crate::observe::{Place, Snapshot};
use crate::{balancer, brokers};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams,
    PostParams, Preconditions,
};
use kube::{Resource, ResourceExt};
use quorate_base::NodeId;
use quorate_client::ClientError;
use quorate_reconciler::{BalancerRequest, Change, Queue};
use serde_json::{Value, json};

/// Executes one change that was planned from the snapshot. After an error, the rest of the plan must be dropped.
pub async fn apply(
    place: &Place,
    snapshot: &mut Snapshot,
    memory: &mut Memory,
    change: &Change,
) -> Result<(), String> {
    match change {
        Change::StoreQueue(queue) => store_queue(place, snapshot, queue).await.map_err(text),
        Change::WriteRebalance(uid, status) => {
            let object = snapshot.rebalances.get_mut(uid).ok_or("the resource is gone")?;
            let summary = status.task.as_ref().and_then(|it| memory.summaries.get(it));
            let known = object.data["status"].get("optimizationResult");
            let json = rebalance_json(status, summary.or(known));
            write_status(place, Kind::KafkaRebalance, object, json).await.map_err(text)
        }
        Change::WriteKafka(status) => {
            let mut json = with_spec(place, snapshot, |spec| spec.status());
            let object = &mut snapshot.kafka;
            let before = &object.data["status"];
            json["conditions"] = kafka_conditions(status, before, memory.now().wall_ms);
            json["observedGeneration"] = json!(object.metadata.generation);
            write_status(place, Kind::Kafka, object, json).await.map_err(text)
        }
        Change::WritePool(name, status) => {
            let object = snapshot.pools.get_mut(name).ok_or("the pool is gone")?;
            let generation = object.metadata.generation.unwrap_or_default();
            let before = &object.data["status"];
            let json = pool_json(status, before, generation, memory.now().wall_ms);
            write_status(place, Kind::KafkaNodePool, object, json).await.map_err(text)
        }
        Change::ApplyDrain(name, brokers) => {
            let object = json!({
                "apiVersion": "kafka.strimzi.io/v1",
                "kind": "KafkaRebalance",
                "metadata": {
                    "name": name,
                    "labels": { CLUSTER: place.cluster },
                    "annotations": { AUTO_APPROVAL: "true" },
                    "ownerReferences": [snapshot.kafka.controller_owner_ref(&Kind::Kafka.resource())],
                },
                "spec": { "mode": "remove-brokers", "brokers": brokers },
            });
            let api = Kind::KafkaRebalance.api(&place.client, &place.namespace);
            let parameters = PatchParams::apply(MANAGER).force();
            api.patch(name, &parameters, &Patch::Apply(object)).await.map(drop).map_err(text)
        }
        Change::DeleteRebalance(uid) => {
            let object = snapshot.rebalances.get(uid).ok_or("the resource is gone")?;
            let api = Kind::KafkaRebalance.api(&place.client, &place.namespace);
            api.delete(&object.name_any(), &only(uid)).await.map(drop).map_err(text)
        }
        Change::RemoveCommand(uid, _) => {
            let object = snapshot.rebalances.get_mut(uid).ok_or("the resource is gone")?;
            let patch = json!({ "metadata": {
                "resourceVersion": object.resource_version(),
                "annotations": { COMMAND: Value::Null },
            }});
            let api = Kind::KafkaRebalance.api(&place.client, &place.namespace);
            let (name, parameters) = (object.name_any(), PatchParams::default());
            *object = api.patch(&name, &parameters, &Patch::Merge(patch)).await.map_err(text)?;
            Ok(())
        }
        Change::Request(request) => {
            let address = snapshot.pods.balancer.clone().ok_or("the balancer has no address")?;
            match request {
                BalancerRequest::Plan(key, request) => {
                    memory.request_plan(address, key.clone(), request.clone());
                    Ok(())
                }
                BalancerRequest::Stop(_) => balancer::stop(&address).await,
            }
        }
        Change::Cordon { broker, is_cordoned } => {
            let (broker, is_cordoned) = (*broker, *is_cordoned);
            to_kafka(snapshot, move |it| brokers::cordon(it, broker, is_cordoned)).await
        }
        Change::Unregister(broker) => {
            let broker = *broker;
            to_kafka(snapshot, move |it| brokers::unregister(it, broker)).await
        }
        Change::CreateServices => {
            let objects = with_spec(place, snapshot, |spec| spec.shared());
            create(place, snapshot, objects).await
        }
        Change::CreatePod(node) => {
            let objects = with_spec(place, snapshot, |spec| spec.node(*node));
            create(place, snapshot, objects.ok_or("no pool has this node")?).await
        }
        Change::DeletePod(broker) => delete_pod(place, snapshot, *broker).await.map_err(text),
    }
}

/// An error in one line. The API server's messages can contain whole objects.
pub fn text(error: kube::Error) -> String {
    let text = match &error {
        kube::Error::Api(status) => format!("{} ({})", status.message, status.reason),
        _ => error.to_string(),
    };
    text.lines().next().unwrap_or_default().to_owned()
}

fn already_exists(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.reason == "AlreadyExists")
}

/// Sends a request to Kafka, on a thread that may block.
async fn to_kafka(
    snapshot: &Snapshot,
    request: impl FnOnce(&brokers::Addresses) -> Result<(), ClientError> + Send + 'static,
) -> Result<(), String> {
    let addresses = snapshot.pods.addresses();
    let sent = tokio::task::spawn_blocking(move || request(&addresses)).await;
    sent.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Calls the function with the cluster as its resources describe it.
fn with_spec<T>(place: &Place, snapshot: &Snapshot, write: impl Fn(&ClusterSpec<'_>) -> T) -> T {
    let pools = snapshot.pools.iter().map(|(name, object)| {
        let ids = snapshot.seen.pools.get(name).map(|it| it.status.node_ids.iter().copied());
        let ids = ids.into_iter().flatten().collect();
        (name.as_str(), PoolSpec { spec: &object.data["spec"], ids })
    });
    write(&ClusterSpec {
        name: &place.cluster,
        namespace: &place.namespace,
        uid: &uid(&snapshot.kafka),
        kafka: &snapshot.kafka.data["spec"],
        pools: pools.collect(),
        images: &place.images,
    })
}

/// Creates objects in their order. They are deleted with the `Kafka` resource, but volumes stay.
async fn create(place: &Place, snapshot: &Snapshot, objects: Vec<Value>) -> Result<(), String> {
    let owner = snapshot.kafka.controller_owner_ref(&Kind::Kafka.resource());
    for mut object in objects {
        let kind = object["kind"].as_str().unwrap_or_default().to_owned();
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        if kind != "PersistentVolumeClaim" {
            object["metadata"]["ownerReferences"] = json!([owner]);
        }
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", &kind));
        let api: Api<DynamicObject> =
            Api::namespaced_with(place.client.clone(), &place.namespace, &resource);
        let created = if kind == "Pod" {
            // A pod cannot be changed, so an existing one stays.
            let object = serde_json::from_value(object).map_err(|error| error.to_string())?;
            let created = api.create(&PostParams::default(), &object).await.map(drop);
            created.or_else(|it| if already_exists(&it) { Ok(()) } else { Err(it) })
        } else {
            let parameters = PatchParams::apply(MANAGER).force();
            api.patch(&name, &parameters, &Patch::Apply(&object)).await.map(drop)
        };
        created.map_err(|error| format!("{kind} {name}: {}", text(error)))?;
    }
    Ok(())
}

async fn store_queue(place: &Place, snapshot: &Snapshot, queue: &Queue) -> Result<(), kube::Error> {
    let api: Api<ConfigMap> = Api::namespaced(place.client.clone(), &place.namespace);
    let mut map = ConfigMap::default();
    map.metadata.name = Some(queue_name(&place.cluster));
    map.metadata.labels = Some([(CLUSTER.to_owned(), place.cluster.clone())].into());
    map.metadata.owner_references =
        Some(snapshot.kafka.controller_owner_ref(&Kind::Kafka.resource()).into_iter().collect());
    map.data = Some([(QUEUE.to_owned(), queue.to_json())].into());
    let Some(stored) = &snapshot.queue else {
        // It fails if another process was faster.
        let parameters =
            PostParams { field_manager: Some(MANAGER.to_owned()), ..Default::default() };
        return api.create(&parameters, &map).await.map(drop);
    };
    map.metadata.resource_version = stored.resource_version();
    let parameters = PatchParams::apply(MANAGER).force();
    api.patch(&queue_name(&place.cluster), &parameters, &Patch::Apply(&map)).await.map(drop)
}

/// Writes a status if the object is still as it was read. Later changes of the same plan use the new version.
async fn write_status(
    place: &Place,
    kind: Kind,
    object: &mut DynamicObject,
    status: Value,
) -> Result<(), kube::Error> {
    let patch = json!({
        "apiVersion": "kafka.strimzi.io/v1",
        "kind": kind.name(),
        "metadata": { "name": object.name_any(), "resourceVersion": object.resource_version() },
        "status": status,
    });
    let api = kind.api(&place.client, &place.namespace);
    let parameters = PatchParams::apply(MANAGER).force();
    *object = api.patch_status(&object.name_any(), &parameters, &Patch::Apply(patch)).await?;
    Ok(())
}

/// Deletes the pod that was read, and never a newer one with the same name.
async fn delete_pod(place: &Place, snapshot: &Snapshot, broker: NodeId) -> Result<(), kube::Error> {
    let Some(pod) = snapshot.pods.nodes.get(&broker) else { return Ok(()) };
    let api: Api<Pod> = Api::namespaced(place.client.clone(), &place.namespace);
    api.delete(&pod.name, &only(&pod.uid)).await.map(drop)
}

/// Deletes only the object with this uid.
fn only(uid: &str) -> DeleteParams {
    let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() }
}
