//! Executes the changes of a plan.

use crate::absence::GetIfExists;
use crate::cluster::Memory;
use crate::conditions::{kafka_json, pool_json, rebalance_json};
use crate::objects::{
    AUTO_APPROVAL, CLUSTER, COMMAND, FINALIZER, Kind, MANAGER, QUEUE, queue_name,
};
use crate::observe::{Place, Snapshot};
use crate::specs::is_template;
use crate::voter_checks::Absence;
use crate::{adopted_services, balancer, claims, exposure, kafka_requests, ownership, progress};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams,
    PostParams, Preconditions,
};
use kube::{Resource, ResourceExt};
use quorate_reconciler::{BalancerRequest, Change, Event, Queue, RebalanceState, RebalanceStatus};
use serde_json::{Value, json};
use std::time::Instant;
use tracing::warn;

/// Executes one change that was planned from the snapshot.
pub async fn apply(
    place: &Place,
    snapshot: &mut Snapshot,
    memory: &mut Memory,
    change: &Change,
) -> Result<(), String> {
    match change {
        Change::StoreQueue(queue) => store_queue(place, snapshot, queue).await.map_err(text),
        Change::WriteRebalance(uid, status) => {
            write_rebalance(place, snapshot, memory, uid, status).await
        }
        Change::WriteKafka(status) => {
            let mut json = snapshot.spec(place).status();
            let object = &mut snapshot.kafka;
            kafka_json(status, &object.data["status"], memory.now().wall_ms, &mut json);
            memory.status_written = Instant::now();
            // The response has the invalid settings that `kafka_spec` has replaced.
            let spec = object.data["spec"].clone();
            write_status(place, Kind::Kafka, object, json).await.map_err(text)?;
            object.data["spec"] = spec;
            Ok(())
        }
        Change::WritePool(name, status) => {
            let cluster_id = snapshot.spec(place).cluster_id();
            let object = snapshot.pools.get_mut(name).ok_or("the pool is gone")?;
            let before = &object.data["status"];
            let mut json = pool_json(status, before, memory.now().wall_ms);
            json["clusterId"] = json!(cluster_id);
            // An autoscaler finds the pods with it.
            json["labelSelector"] =
                json!(format!("{CLUSTER}={},strimzi.io/pool-name={name}", place.cluster));
            write_status(place, Kind::KafkaNodePool, object, json).await.map_err(text)
        }
        Change::HoldPool(name, is_held) => {
            let object = snapshot.pools.get_mut(name).ok_or("the pool is gone")?;
            write_finalizer(place, Kind::KafkaNodePool, object, FINALIZER, *is_held)
                .await
                .map_err(text)
        }
        Change::ApplyDrain(name, spec) => {
            let api = Kind::KafkaRebalance.api(&place.client, &place.namespace);
            // The planner sees neither templates nor the resources of other clusters.
            if find(&api, name).await?.is_some_and(|it| is_foreign(&it, &place.cluster)) {
                return Err(
                    "a template or another cluster's rebalance has this name; give that one another name".to_owned(),
                );
            }
            let mut spec = json!(spec);
            // The definition of the resource allows neither nulls nor an empty list of volumes.
            if let Some(fields) = spec.as_object_mut() {
                fields
                    .retain(|_, it| !it.is_null() && it.as_array().is_none_or(|it| !it.is_empty()));
            }
            let object = json!({
                "apiVersion": "kafka.strimzi.io/v1",
                "kind": "KafkaRebalance",
                "metadata": {
                    "name": name,
                    "labels": { CLUSTER: place.cluster },
                    "annotations": { AUTO_APPROVAL: "true" },
                    "ownerReferences": [snapshot.kafka.controller_owner_ref(&Kind::Kafka.resource())],
                },
                "spec": spec,
            });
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
            let metadata = json!({ "annotations": { COMMAND: Value::Null } });
            write_metadata(place, Kind::KafkaRebalance, object, metadata).await.map_err(text)
        }
        Change::Request(request) => {
            let balancer = snapshot.balancer.clone().ok_or("the balancer has no address")?;
            match request {
                BalancerRequest::Plan(key, request) => {
                    let (mut request, resource) =
                        (request.clone(), snapshot.seen.rebalances.get(&key.uid));
                    // A user has approved one plan. The balancer must not replace it.
                    if key.executes && resource.is_none_or(|it| !it.approves_itself) {
                        request.path.push_str("&only_proposed=true");
                        let entry =
                            snapshot.seen.queue.rebalances.iter().find(|it| it.uid == key.uid);
                        if let Some(task) = entry.and_then(|it| it.approved.as_ref()) {
                            request.path.push_str(&format!("&seen_proposal={}", task.0));
                        }
                    }
                    memory.request_plan(balancer, key.clone(), request);
                    Ok(())
                }
                BalancerRequest::Stop(_) => balancer::stop(&balancer).await,
            }
        }
        Change::Cordon { .. }
        | Change::CordonVolumes { .. }
        | Change::Unregister(_)
        | Change::UnregisterController(_)
        | Change::AddVoter(..)
        | Change::RemoveVoter(..)
        | Change::Configure(..)
        | Change::SetMetadataVersion(_) => {
            let kafka = snapshot.running.clone().ok_or("no active controller responds")?;
            let (brokers, change) = (snapshot.pods.brokers(), change.clone());
            let controllers = snapshot.pods.controllers();
            let sent = tokio::task::spawn_blocking(move || {
                if let Change::RemoveVoter(id, _) = change {
                    kafka.check_absence(&controllers, id, Absence::Removal)?;
                }
                kafka_requests::send(&kafka, &brokers, &change).map_err(|error| error.to_string())
            })
            .await;
            sent.map_err(|error| error.to_string())?
        }
        Change::Adoption(step) => crate::strimzi::apply(place, snapshot, step).await,
        Change::CreateServices => {
            let objects = snapshot.spec(place).shared();
            create(place, snapshot, objects).await
        }
        Change::CreatePod(node) => {
            let objects = snapshot.spec(place).objects_for_start(*node, &snapshot.claims);
            create(
                place,
                snapshot,
                objects.ok_or("no pool has this node, or it has no certificate yet")?,
            )
            .await
        }
        Change::ProvidePod(node) => {
            let pod = snapshot.pods.nodes.get(node).ok_or("the pod is gone")?;
            let objects =
                snapshot.spec(place).missing_objects(*node, pod, &snapshot.files, &snapshot.claims);
            create(place, snapshot, objects).await
        }
        Change::GrowClaims(node) => claims::update(place, snapshot, *node).await,
        Change::DeleteClaim(node, volume) => claims::delete(place, snapshot, *node, volume).await,
        Change::UpdateListeners => exposure::update(place, snapshot).await,
        Change::RestartBalancer => {
            delete_pod(place, snapshot.pods.balancer_pod.as_ref()).await.map_err(text)
        }
        Change::DeletePod(node) | Change::RestartPod(node) => {
            delete_pod(place, snapshot.pods.nodes.get(node)).await.map_err(text)
        }
    }
}

fn is_foreign(rebalance: &DynamicObject, cluster: &str) -> bool {
    is_template(rebalance) || rebalance.labels().get(CLUSTER).is_some_and(|it| it != cluster)
}

/// Writes the status of a rebalance with the summary of its proposal, after the ConfigMap that the status names.
async fn write_rebalance(
    place: &Place,
    snapshot: &mut Snapshot,
    memory: &Memory,
    uid: &str,
    status: &RebalanceStatus,
) -> Result<(), String> {
    let object = snapshot.rebalances.get_mut(uid).ok_or("the resource is gone")?;
    let mut result = status.task.as_ref().and_then(|it| memory.summaries.get(it)).cloned();
    if let (None, RebalanceState::ProposalReady, Some(task), Some(balancer)) =
        (&result, status.state, &status.task, &snapshot.balancer)
    {
        result = balancer::result(balancer, task).await;
    }
    let known = object.data["status"].get("optimizationResult");
    let mut json = rebalance_json(status, result.as_ref().map(|it| &it["summary"]).or(known));
    let sources = (result.as_ref(), snapshot.executor.as_ref());
    match progress::write(place, (object, status), sources, memory.now().wall_ms).await {
        Ok(Some(name)) => {
            json["progress"] = json!({ "rebalanceProgressConfigMap": name });
            if let Some(summary) = json.get_mut("optimizationResult") {
                summary["afterBeforeLoadConfigMap"] = json!(name);
            }
        }
        Ok(None) => {}
        // A scale-down waits for the status, so the status does not wait for this.
        Err(why) => warn!(
            cluster = place.cluster,
            "cannot write the progress of {}: {why}",
            object.name_any()
        ),
    }
    write_status(place, Kind::KafkaRebalance, object, json).await.map_err(text)
}

/// Publishes the events of a change, or without one those of the cluster.
/// Events of a rebalance also go to the `Kafka` resource. Events of a pool do not, because that
/// resource already has the pool's warnings. A failed event is not sent again: the status has the same text.
pub fn publish(place: &Place, snapshot: &Snapshot, change: Option<&Change>, events: &[Event]) {
    let kafka = (Kind::Kafka, Some(&snapshot.kafka));
    let subjects = match change {
        Some(Change::WriteRebalance(uid, _)) => {
            vec![(Kind::KafkaRebalance, snapshot.rebalances.get(uid)), kafka]
        }
        Some(Change::WritePool(name, _)) => vec![(Kind::KafkaNodePool, snapshot.pools.get(name))],
        _ => vec![kafka],
    };
    let origin =
        subjects.first().and_then(|(_, it)| it.map(ResourceExt::name_any)).unwrap_or_default();
    for (index, (kind, subject)) in subjects.into_iter().enumerate() {
        let Some(subject) = subject else { continue };
        for Event { is_warning, reason, message } in events {
            let now = Timestamp::now().to_string();
            let event = json!({
                "apiVersion": "v1",
                "kind": "Event",
                "metadata": { "generateName": format!("{}-", subject.name_any()) },
                "involvedObject": subject.object_ref(&kind.resource()),
                "type": if *is_warning { "Warning" } else { "Normal" },
                "reason": reason,
                "message": if index == 0 { message.clone() } else { format!("KafkaRebalance {origin}: {message}") },
                "source": { "component": MANAGER },
                "firstTimestamp": now,
                "lastTimestamp": now,
                "count": 1,
            });
            if let Err(why) = place.events.push(event) {
                warn!(cluster = place.cluster, "cannot publish the event {reason:?}: {why}");
            }
        }
    }
}

/// An error in one line. The API server's messages can contain whole objects.
pub fn text(error: kube::Error) -> String {
    let text = match &error {
        kube::Error::Api(status) => format!("{} ({})", status.message, status.reason),
        // The outer errors only name the layers of the library.
        kube::Error::Service(outer) => {
            let outer: &dyn std::error::Error = outer.as_ref();
            let cause = std::iter::successors(Some(outer), |it| it.source()).last();
            format!("Kubernetes does not respond: {}", cause.unwrap_or(outer))
        }
        _ => error.to_string(),
    };
    text.lines().next().unwrap_or_default().to_owned()
}

/// The object whose name a user has given. Kubernetes would refuse to look for an impossible name.
pub async fn find<K>(api: &Api<K>, name: &str) -> Result<Option<K>, String>
where
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    let is_possible = name.len() <= 253
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || ".-".contains(it));
    if is_possible { api.get_if_exists(name).await.map_err(text) } else { Ok(None) }
}

fn already_exists(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.reason == "AlreadyExists")
}

/// The API for the kind of a manifest.
pub fn api_of(place: &Place, object: &Value) -> Api<DynamicObject> {
    let field = |name: &str| object[name].as_str().unwrap_or_default();
    let (group, version) = field("apiVersion").split_once('/').unwrap_or(("", field("apiVersion")));
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, field("kind")));
    Api::namespaced_with(place.client.clone(), &place.namespace, &resource)
}

/// Creates an object, unless it exists.
async fn create_once(place: &Place, object: Value) -> Result<(), String> {
    let api = api_of(place, &object);
    let object = serde_json::from_value(object).map_err(|error| error.to_string())?;
    let created = api.create(&PostParams::default(), &object).await.map(drop);
    created.or_else(|it| if already_exists(&it) { Ok(()) } else { Err(text(it)) })
}

/// Lets Kubernetes delete an object with the `Kafka` resource. Claims have their own rule.
pub fn set_owner(snapshot: &Snapshot, object: &mut Value) {
    if object["kind"] != "PersistentVolumeClaim" {
        let owner = snapshot.kafka.controller_owner_ref(&Kind::Kafka.resource());
        object["metadata"]["ownerReferences"] = json!([owner]);
    }
}

/// Creates or updates objects in their order.
pub async fn create(place: &Place, snapshot: &Snapshot, objects: Vec<Value>) -> Result<(), String> {
    for mut object in objects {
        let kind = object["kind"].as_str().unwrap_or_default().to_owned();
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let api = api_of(place, &object);
        let existing = ownership::check(&api, &name, &place.cluster).await;
        let existing = existing.map_err(|why| format!("{kind} {name}: {why}"))?;
        set_owner(snapshot, &mut object);
        let service = existing.as_ref().filter(|_| kind == "Service");
        if let Some(patch) =
            service.and_then(|it| adopted_services::take_over(&it.metadata, &place.cluster))
        {
            let taken = api.patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
            taken.map_err(|why| format!("{kind} {name}: {}", text(why)))?;
        }
        // A pod cannot be changed. A claim that cannot grow must not prevent its pod.
        let created = match (kind.as_str(), existing) {
            ("Pod", Some(pod)) if !pod.labels().contains_key(CLUSTER) => {
                Err(format!("it exists without the label {CLUSTER}; add that, or delete the pod"))
            }
            // Kubernetes would check the size and the quota before it notices the name.
            ("Pod" | "PersistentVolumeClaim", Some(_)) => Ok(()),
            ("Pod" | "PersistentVolumeClaim", None) => create_once(place, object).await,
            _ => {
                let parameters = PatchParams::apply(MANAGER).force();
                api.patch(&name, &parameters, &Patch::Apply(&object)).await.map(drop).map_err(text)
            }
        };
        created.map_err(|why| format!("{kind} {name}: {why}"))?;
    }
    Ok(())
}

/// Adds or removes a finalizer, and keeps all others.
pub async fn write_finalizer(
    place: &Place,
    kind: Kind,
    object: &mut DynamicObject,
    finalizer: &str,
    is_held: bool,
) -> Result<(), kube::Error> {
    let others = object.finalizers().iter().map(String::as_str).filter(|it| *it != finalizer);
    let all: Vec<&str> = others.chain(is_held.then_some(finalizer)).collect();
    let metadata = json!({ "finalizers": all });
    write_metadata(place, kind, object, metadata).await
}

/// Changes metadata if the object is still as it was read. Later changes of the same plan use the new version.
async fn write_metadata(
    place: &Place,
    kind: Kind,
    object: &mut DynamicObject,
    mut metadata: Value,
) -> Result<(), kube::Error> {
    metadata["resourceVersion"] = json!(object.resource_version());
    let (api, patch) = (kind.api(&place.client, &place.namespace), json!({ "metadata": metadata }));
    *object = api.patch(&object.name_any(), &PatchParams::default(), &Patch::Merge(patch)).await?;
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
pub async fn write_status(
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
async fn delete_pod(place: &Place, pod: Option<&Pod>) -> Result<(), kube::Error> {
    let Some(pod) = pod else { return Ok(()) };
    let api: Api<Pod> = Api::namespaced(place.client.clone(), &place.namespace);
    api.delete(&pod.name_any(), &only(&pod.uid().unwrap_or_default())).await.map(drop)
}

/// Deletes only the object with this uid.
pub fn only(uid: &str) -> DeleteParams {
    let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() }
}
