//! Reads `KafkaTopic` resources and their topics, and executes the planner's steps.

use crate::entities::{Pass, entity};
use crate::kafka_requests::{TIMEOUT_MS, alter_settings};
use crate::objects::{Kind, annotation};
use crate::support::ignored_in_topic;
use crate::topic_replicas::{self, ReplicasChanges};
use crate::topic_store::{StoredTopics, is_current};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::DynamicObject;
use quorate_client::{Admin, ClientError, NewTopic};
use quorate_metadata::{ConfigResource, Image};
use quorate_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use quorate_protocol::messages::delete_topics_request::DeleteTopicState;
use quorate_protocol::messages::{CreatePartitionsRequest, DeleteTopicsRequest};
use quorate_reconciler::{
    EntityStatus, ExistingTopic, KafkaTopic, Step, THROTTLE_SETTINGS, TopicRequest, plan_topics,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::info;

/// Takes one step for each resource.
pub async fn reconcile(
    pass: &mut Pass<'_>,
    objects: Vec<Arc<DynamicObject>>,
    stored: &mut StoredTopics,
) -> Result<(), String> {
    let (changes, has_balancer) =
        (ReplicasChanges::read(pass.place).await?, pass.kafka.get("cruiseControl").is_some());
    let read = |it: &DynamicObject| KafkaTopic {
        has_balancer,
        replicas_change: changes.of(it),
        ..read(it, pass.kafka_created)
    };
    let topics: Vec<KafkaTopic> = objects.iter().map(|it| read(it)).collect();
    let names = topics.iter().flat_map(|it| it.entity.claim.iter().chain([&it.topic]));
    let kafka = pass.image.as_ref().map_err(|it| *it).map(|image| {
        BTreeMap::from_iter(names.filter_map(|it| Some((it.clone(), existing(image, it)?))))
    });
    let steps = plan_topics(&topics, kafka.as_ref().map_err(|it| *it));
    for ((before, topic), step) in objects.into_iter().zip(topics).zip(steps) {
        // Most topics need no request, and the lease must be renewed meanwhile.
        tokio::task::coop::consume_budget().await;
        let sends = matches!(step, Step::Send(_));
        // The watch brings the newer version, and begins another pass.
        if stored.is_replaced(&before) || (sends && !is_current(pass.place, &before).await?) {
            continue;
        }
        pass.check_lease()?;
        let mut object = DynamicObject::clone(&before);
        let mut sent = Vec::new();
        if let Step::Send(requests) = &step {
            for request in requests {
                let (own, copy) = (topic.clone(), request.clone());
                let result = match request {
                    TopicRequest::BeginReplicasChange(replicas) => {
                        topic_replicas::begin(pass.place, &object, &topic.topic, *replicas).await
                    }
                    TopicRequest::EndReplicasChange => changes.end(pass.place, &object).await,
                    _ => pass.send(move |admin| send(admin, own, copy)).await,
                };
                sent.push(result.inspect(|()| {
                    info!(
                        cluster = pass.place.cluster,
                        "KafkaTopic {}: {request:?}", topic.entity.name
                    );
                }));
            }
        }
        let fields = |status: &EntityStatus| {
            let id = status.claim.as_ref().and_then(|name| match &kafka {
                // The id of a deleted resource must not change: it protects a newer topic with the same name.
                Ok(kafka) if !topic.entity.is_deleted => kafka.get(name).map(|it| it.id),
                _ => topic.id,
            });
            json!({ "topicId": id.map(|it| it.to_string()), "replicasChange": topic.replicas_change.as_ref().map(topic_replicas::status) })
        };
        if topic.replicas_change.is_some() {
            pass.look_again_soon();
        }
        let ignored = ignored_in_topic(&object.data["spec"]);
        pass.finish((Kind::KafkaTopic, &mut object), (step, sent), &ignored, fields).await;
        stored.note_write(&before, &object);
    }
    Ok(())
}

fn read(object: &DynamicObject, kafka_created: Option<Timestamp>) -> KafkaTopic {
    let spec = &object.data["spec"];
    let settings = spec["config"].as_object().into_iter().flatten();
    let settings =
        settings.filter(|(name, it)| !it.is_null() && !THROTTLE_SETTINGS.contains(&name.as_str()));
    KafkaTopic {
        entity: entity(Kind::KafkaTopic, object, kafka_created),
        // A mistyped "false" must not cost the topic.
        is_unmanaged: annotation(object, "strimzi.io/managed")
            .is_some_and(|it| !it.eq_ignore_ascii_case("true")),
        unknown_fields: crate::support::unknown("spec", spec, crate::fields::TOPIC),
        id: object.data["status"]["topicId"].as_str().and_then(|it| it.parse().ok()),
        topic: spec["topicName"].as_str().map_or_else(|| object.name_any(), str::to_owned),
        // Kafka refuses the largest number. Without a number it would use its default.
        partitions: spec["partitions"].as_i64().map(|it| it.try_into().unwrap_or(i32::MAX)),
        replicas: spec["replicas"].as_i64().map(|it| it.try_into().unwrap_or(i16::MAX)),
        settings: settings.map(|(name, it)| (name.clone(), setting(it))).collect(),
        ..KafkaTopic::default()
    }
}

fn setting(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(setting).collect::<Vec<_>>().join(","),
        _ => value.to_string(),
    }
}

fn existing(image: &Image, name: &str) -> Option<ExistingTopic> {
    let topic = image.topics.by_name(name)?;
    let partitions = image.topics.partitions(topic.id);
    let settings = image.configs.get(&ConfigResource::topic(name)).into_iter().flatten();
    Some(ExistingTopic {
        id: topic.id,
        partitions: topic.partition_count,
        replicas: partitions
            .map(|(_, it)| it.replicas().len().saturating_sub(it.removing().len()))
            .collect(),
        settings: settings.map(|(name, value)| (name.to_string(), value.to_string())).collect(),
    })
}

fn send(admin: &mut Admin, topic: KafkaTopic, request: TopicRequest) -> Result<(), ClientError> {
    let name = topic.entity.claim.unwrap_or(topic.topic);
    match request {
        TopicRequest::Create => admin.create_topic(NewTopic {
            name,
            partitions: topic.partitions,
            replication_factor: topic.replicas,
            assignment: Vec::new(),
            configs: topic.settings.into_iter().collect(),
        }),
        TopicRequest::Configure(settings) => {
            alter_settings(admin, &ConfigResource::topic(name.as_str()), &settings)
        }
        TopicRequest::Grow(count) => {
            let (name, assignments) = (name.as_str().into(), None);
            let topics =
                vec![CreatePartitionsTopic { name, count, assignments, ..Default::default() }];
            let request =
                CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
            admin.connection().call(request)?.results.iter().try_for_each(|it| {
                let what = || format!("add partitions to {}", it.name);
                ClientError::check(what, it.error_code, it.error_message.as_ref())
            })
        }
        TopicRequest::BeginReplicasChange(_) | TopicRequest::EndReplicasChange => {
            Err(ClientError::Unexpected("Kafka has no KafkaRebalance".to_owned()))
        }
        TopicRequest::Delete(topic_id) => {
            let topics = vec![DeleteTopicState { name: None, topic_id, ..Default::default() }];
            let request =
                DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
            admin.connection().call(request)?.responses.iter().try_for_each(|it| {
                let what = || format!("delete topic {name}");
                ClientError::check(what, it.error_code, it.error_message.as_ref())
            })
        }
    }
}

#[cfg(test)]
#[test]
fn annotated_topic_is_managed_only_with_true() {
    let is_unmanaged = |value| {
        let object =
            serde_json::json!({ "metadata": { "annotations": { "strimzi.io/managed": value } } });
        read(&serde_json::from_value(object).unwrap(), None).is_unmanaged
    };
    assert_eq!(["false", "False", "no", "True"].map(is_unmanaged), [true, true, true, false]);
}

#[cfg(test)]
#[test]
fn setting_outside_of_config_changes_nothing() {
    let sends = |spec: serde_json::Value| {
        let metadata = json!({ "name": "t", "finalizers": ["strimzi.io/topic-operator"] });
        let object = json!({ "metadata": metadata, "spec": spec, "status": { "topicName": "t" } });
        let settings = [("retention.ms".to_owned(), "-1".to_owned())].into();
        let topic =
            ExistingTopic { id: Default::default(), partitions: 1, replicas: vec![1], settings };
        let steps = plan_topics(
            &[read(&serde_json::from_value(object).unwrap(), None)],
            Ok(&[("t".to_owned(), topic)].into()),
        );
        matches!(steps[0], Step::Send(_))
    };
    assert_eq!([json!({}), json!({ "retention.ms": -1 })].map(sends), [true, false]);
}

#[cfg(test)]
#[test]
fn deletion_from_before_the_cluster_keeps_the_topic() {
    let step = |kafka_created: &str| {
        let metadata = json!({ "name": "t", "finalizers": ["strimzi.io/topic-operator"], "deletionTimestamp": "2027-01-02T00:00:00Z" });
        let object = json!({ "metadata": metadata, "status": { "topicName": "t" } });
        let (id, settings) = Default::default();
        let topic = ExistingTopic { id, partitions: 1, replicas: vec![1], settings };
        let resource = read(&serde_json::from_value(object).unwrap(), kafka_created.parse().ok());
        plan_topics(&[resource], Ok(&[("t".to_owned(), topic)].into())).remove(0)
    };
    assert_eq!(step("2027-01-03T00:00:00Z"), Step::Release);
    assert_eq!(
        step("2027-01-01T00:00:00Z"),
        Step::Send(vec![TopicRequest::Delete(Default::default())])
    );
}
