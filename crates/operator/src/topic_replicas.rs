//! The `KafkaRebalance` that changes the number of a topic's replicas. Strimzi's definition has no field for that, so an annotation
//! names the topic and the number.

use crate::apply::{find, only, text};
use crate::conditions::rebalance_status;
use crate::objects::{CLUSTER, Kind, PAUSE, annotation, is_set, uid};
use crate::observe::Place;
use kube::api::{DynamicObject, PostParams};
use kube::{Resource, ResourceExt};
use quorate_reconciler::{KafkaRebalance, RebalanceState, ReplicasChange};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The annotation, with a value such as `orders=3`.
const TARGET: &str = "quorate.io/topic-replicas";
/// What the name of such a rebalance adds to that of its `KafkaTopic`.
const SUFFIX: &str = "-replicas";

/// The topic and the replicas that a `KafkaRebalance` names. `None`: it is an ordinary rebalance.
pub fn target(rebalance: &DynamicObject) -> Option<Result<(String, i16), String>> {
    let parts = annotation(rebalance, TARGET)?.split_once('=');
    let target =
        parts.and_then(|(topic, replicas)| Some((topic.to_owned(), replicas.parse().ok()?)));
    Some(target.ok_or_else(|| format!("the annotation {TARGET} must be TOPIC=REPLICAS")))
}

fn name_for(topic: &DynamicObject) -> String {
    format!("{}{SUFFIX}", topic.name_any())
}

/// Refuses a change that its `KafkaTopic` does not want. Whoever may write a rebalance can write the annotation, and the balancer
/// reads the topic as a regular expression. A pause of the `KafkaTopic` also pauses its change.
pub async fn check(place: &Place, rebalance: &mut KafkaRebalance) -> Result<(), String> {
    let Some((topic, replicas)) = &rebalance.spec.topic_replicas else { return Ok(()) };
    let api = Kind::KafkaTopic.api(&place.client, &place.namespace);
    let owner = find(&api, rebalance.name.strip_suffix(SUFFIX).unwrap_or_default()).await?;
    rebalance.is_paused |= owner.as_ref().is_some_and(|it| is_set(it, PAUSE));
    let is_wanted = owner.is_some_and(|it| {
        it.labels().get(CLUSTER) == Some(&place.cluster)
            && it.data["status"]["topicName"] == *topic
            && it.data["spec"]["replicas"] == *replicas
    });
    // The status has a name before Kafka has accepted it.
    let is_plain = topic.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    if !is_wanted || !is_plain {
        rebalance.spec.unreadable =
            Some(format!("no KafkaTopic wants what the annotation {TARGET} says"));
    }
    Ok(())
}

/// The cluster's rebalances, by name.
pub struct ReplicasChanges(BTreeMap<String, DynamicObject>);

impl ReplicasChanges {
    pub async fn read(place: &Place) -> Result<ReplicasChanges, String> {
        let all = place.resources(Kind::KafkaRebalance).await?;
        Ok(ReplicasChanges(all.into_iter().map(|it| (it.name_any(), it)).collect()))
    }

    /// The change of this `KafkaTopic`.
    pub fn of(&self, topic: &DynamicObject) -> Option<ReplicasChange> {
        let (name, object) = self.0.get_key_value(&name_for(topic))?;
        let (target, status) = (target(object)?.ok()?, rebalance_status(&object.data["status"]));
        Some(ReplicasChange { name: name.clone(), target, status })
    }

    /// Deletes the change that was read.
    pub async fn end(&self, place: &Place, topic: &DynamicObject) -> Result<(), String> {
        let Some((name, object)) = self.0.get_key_value(&name_for(topic)) else { return Ok(()) };
        let api = Kind::KafkaRebalance.api(&place.client, &place.namespace);
        api.delete(name, &only(&uid(object))).await.map(drop).map_err(text)
    }
}

/// Creates the change of a `KafkaTopic` whose topic has this name. It is deleted with that resource.
pub async fn begin(
    place: &Place,
    topic: &DynamicObject,
    name: &str,
    replicas: i16,
) -> Result<(), String> {
    let mut object = DynamicObject::new(&name_for(topic), &Kind::KafkaRebalance.resource())
        .data(json!({ "spec": {} }));
    object.labels_mut().insert(CLUSTER.to_owned(), place.cluster.clone());
    object.annotations_mut().insert(TARGET.to_owned(), format!("{name}={replicas}"));
    object.owner_references_mut().extend(topic.owner_ref(&Kind::KafkaTopic.resource()));
    let api = Kind::KafkaRebalance.api(&place.client, &place.namespace);
    api.create(&PostParams::default(), &object).await.map(drop).map_err(text)
}

/// `status.replicasChange` of a `KafkaTopic`.
pub fn status(change: &ReplicasChange) -> Value {
    let mut json = json!({ "targetReplicas": change.target.1, "state": "pending" });
    if let Some(status) = &change.status {
        json["message"] = json!(status.message);
        if let (RebalanceState::Rebalancing, Some(task)) = (status.state, &status.task) {
            (json["state"], json["sessionId"]) = (json!("ongoing"), json!(task));
        }
    }
    json
}
