//! The task that manages the topics and users of one cluster. It is separate, so that many topics delay no restart.

use crate::absence::GetIfExists;
use crate::apply::{text, write_finalizer, write_status};
use crate::broker_line::BrokerLine;
use crate::conditions::entity_json;
use crate::credentials::Credentials;
use crate::metrics::Metric;
use crate::objects::{Kind, PAUSE, QUEUE, is_set, queue_name};
use crate::observe::Place;
use crate::pods::Pods;
use crate::spec_limit::is_too_large;
use crate::topic_store::{StoredTopics, TopicStore};
use crate::{topics, users};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, DynamicObject};
use quorate_client::{Admin, ClientError, Connection, Options};
use quorate_metadata::Image;
use quorate_reconciler::{AdoptionPhase, Entity, EntityStatus, NoMetadata, Queue, Step};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::{debug, warn};

/// The pause after Kafka has taken a request.
const SOON: Duration = Duration::from_millis(200);
/// The pause after a failure.
const RETRY: Duration = Duration::from_secs(5);
/// The pause after which changes that others made in Kafka are undone.
const IDLE: Duration = Duration::from_secs(30);

/// One look at a cluster's topics and users.
pub struct Pass<'a> {
    pub place: &'a Place,
    /// The spec of the `Kafka` resource.
    pub kafka: Value,
    /// When that resource was created.
    pub kafka_created: Option<Timestamp>,
    /// At least as new as the resources.
    pub image: Result<Image, NoMetadata>,
    epoch: u32,
    brokers: BrokerLine<Admin>,
    options: Options,
    pause: Duration,
    /// Whether the last pause has ended by itself, and not by a change.
    has_rested: bool,
}

/// Works while this process holds the lease, until the cluster has no topic or user. `changed` signals that an object has changed.
pub async fn run(place: Place, store: TopicStore, changed: Arc<Notify>) {
    let (mut stored, mut passwords) = (StoredTopics::new(store), users::Passwords::default());
    let (mut last_error, mut failures, mut has_rested) = (None, 0, true);
    loop {
        let epoch = place.tenure.held().await;
        let result =
            pass(&place, epoch, has_rested, &mut stored, &mut passwords, &mut failures).await;
        place.metrics.count_pass(&place.cluster, "topics-and-users", result.is_err());
        let error = result.clone().err();
        if let Some(why) = error.as_ref().filter(|_| error != last_error) {
            warn!(cluster = place.cluster, "topics and users: {why}; the operator tries again");
        }
        last_error = error;
        match result.unwrap_or(Some(RETRY)) {
            Some(pause) => has_rested = timeout(pause, changed.notified()).await.is_err(),
            None => return,
        }
    }
}

/// Takes one step for each resource. Returns how long to wait; `None` if there is no resource.
async fn pass(
    place: &Place,
    epoch: u32,
    has_rested: bool,
    stored: &mut StoredTopics,
    passwords: &mut users::Passwords,
    failures: &mut usize,
) -> Result<Option<Duration>, String> {
    let topics = stored.all(&place.cluster).await;
    let mut users = place.resources(Kind::KafkaUser).await?;
    if let Ok(topics) = &topics {
        measure(place, Kind::KafkaTopic, topics.iter().map(Arc::as_ref));
    }
    measure(place, Kind::KafkaUser, users.iter());
    if users.is_empty() && topics.as_ref().map_err(String::clone)?.is_empty() {
        return Ok(None);
    }
    let api = Kind::Kafka.api(&place.client, &place.namespace);
    let kafka = api.get_if_exists(&place.cluster).await.map_err(text)?;
    let kafka = kafka.filter(|it| it.metadata.deletion_timestamp.is_none());
    if let Some(kafka) = &kafka
        && !is_in_charge(place, kafka, &mut users).await?
    {
        return Ok(Some(IDLE));
    }
    let pods = Pods::new(&place.list::<Pod>().await?);
    let mut brokers = pods.brokers();
    let mut image = Err(NoMetadata::NoCluster);
    let mut options = Options::default();
    if kafka.is_some() {
        let credentials =
            Credentials::read(&place.cluster, &place.namespace, &place.own_secrets().await?);
        let (controllers, addresses) =
            (pods.controllers(), Vec::from_iter(brokers.values().cloned()));
        let mut reader = place.reader.clone().lock_owned().await;
        let read = spawn_blocking(move || {
            let now_ms = Timestamp::now().as_millisecond();
            let running =
                credentials.and_then(|it| reader.read(&controllers, &addresses, &it, now_ms));
            running.inspect_err(|why| debug!("no metadata: {why}"))
        });
        let running = read.await.map_err(|error| error.to_string())?;
        if let Ok(running) = &running {
            options = running.options.clone();
        }
        image = running.map(|it| it.image).or(Err(NoMetadata::NoQuorum));
    }
    brokers.retain(|id, _| {
        image.as_ref().is_ok_and(|it| it.cluster.broker(*id).is_some_and(|it| it.is_active()))
    });
    let mut pass = Pass {
        place,
        kafka_created: kafka.as_ref().and_then(|it| it.creation_timestamp()).map(|it| it.0),
        kafka: kafka.map(|it| it.data["spec"].clone()).unwrap_or_default(),
        pause: if image.is_ok() { IDLE } else { RETRY },
        image,
        epoch,
        has_rested,
        brokers: BrokerLine::new(brokers.into_values().collect(), *failures),
        options,
    };
    let of_users = users::reconcile(&mut pass, users, passwords).await;
    let of_topics = match topics {
        Ok(topics) => topics::reconcile(&mut pass, topics, stored).await,
        Err(why) => Err(why),
    };
    *failures = pass.brokers.failures;
    of_topics.and(of_users)?;
    Ok(Some(pass.pause))
}

/// Whether the topics and users are this operator's, and not Strimzi's. In a hand-back it removes the finalizer that Strimzi does not
/// know.
async fn is_in_charge(
    place: &Place,
    kafka: &DynamicObject,
    users: &mut [DynamicObject],
) -> Result<bool, String> {
    let maps: Api<ConfigMap> = Api::namespaced(place.client.clone(), &place.namespace);
    let map = maps.get_if_exists(&queue_name(&place.cluster)).await.map_err(text)?;
    // A cluster of Strimzi has no queue.
    let stored = map.as_ref().and_then(|it| it.data.as_ref()?.get(QUEUE));
    let Some(queue) = stored.map(|it| Queue::from_json(it)).transpose()? else { return Ok(false) };
    if matches!(
        queue.adoption_phase(),
        Some(AdoptionPhase::HandingBack | AdoptionPhase::HandedBack)
    ) {
        let kind = Kind::KafkaUser;
        for user in users.iter_mut().filter(|it| entity(kind, it, None).is_held) {
            write_finalizer(place, kind, user, marks(kind).0, false).await.map_err(text)?;
        }
    }
    Ok(queue.is_in_charge(is_set(kafka, PAUSE)))
}

fn measure<'a>(place: &Place, kind: Kind, all: impl Iterator<Item = &'a DynamicObject>) {
    let not_ready = all.filter(|it| it.data["status"]["conditions"][0]["status"] != "True");
    place.metrics.set(
        Metric::NotReady,
        &place.cluster,
        kind.name(),
        Some(not_ready.count() as u64),
    );
}

/// Whether two statuses are the same without the messages of their conditions.
fn differs_only_in_text(one: &Value, other: &Value) -> bool {
    let without_text = |status: &Value| {
        let mut status = status.clone();
        let conditions = status.get_mut("conditions").and_then(Value::as_array_mut);
        for condition in conditions.into_iter().flatten().filter_map(Value::as_object_mut) {
            condition.remove("message");
        }
        status
    };
    without_text(one) == without_text(other)
}

/// The finalizer of a kind, and the field of its status that has the claim.
fn marks(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::KafkaTopic => ("strimzi.io/topic-operator", "topicName"),
        _ => ("quorate.io/remove-user", "username"),
    }
}

/// The metadata and status of a topic or user.
pub fn entity(kind: Kind, object: &DynamicObject, kafka_created: Option<Timestamp>) -> Entity {
    let deleted = object.metadata.deletion_timestamp.as_ref().map(|it| it.0);
    let ((finalizer, claim), status) = (marks(kind), &object.data["status"]);
    Entity {
        name: object.name_any(),
        created_ms: object.creation_timestamp().map_or(0, |it| it.0.as_millisecond()),
        is_deleted: deleted.is_some(),
        is_deleted_before_cluster: deleted.is_some() && deleted <= kafka_created,
        is_held: object.finalizers().iter().any(|it| it == finalizer),
        is_paused: is_set(object, PAUSE),
        is_too_large: is_too_large(object),
        is_reported: status["observedGeneration"].as_i64() == object.metadata.generation,
        claim: status[claim].as_str().map(str::to_owned),
    }
}

impl Pass<'_> {
    /// Fails if this process has lost the lease.
    pub fn check_lease(&self) -> Result<(), String> {
        let is_held = self.place.tenure.epoch() == Some(self.epoch);
        is_held.then_some(()).ok_or(format!("StaleOperatorFenced: epoch {} has ended", self.epoch))
    }

    /// Shortens the pause before the next pass, because no watch reports what this one waits for.
    pub fn look_again_soon(&mut self) {
        self.pause = self.pause.min(RETRY);
    }

    /// Sends a request to a broker, which checks it and forwards it to the active controller.
    pub async fn send(
        &mut self,
        request: impl FnOnce(&mut Admin) -> Result<(), ClientError> + Send + 'static,
    ) -> Result<(), String> {
        let mut brokers = std::mem::replace(&mut self.brokers, BrokerLine::new(Vec::new(), 0));
        let options = self.options.clone();
        let sent = spawn_blocking(move || {
            let connect = |it: &str| Connection::connect(it, options.clone()).map(Admin::over);
            (brokers.send(connect, request), brokers)
        });
        let result;
        (result, self.brokers) = sent.await.map_err(|error| error.to_string())?;
        result
    }

    /// Does the part of a step that changes the resource. `sent` has the results of the step's requests. `fields` makes the fields of
    /// the status that only this kind has. `ignored` are the fields of the spec that have no effect.
    pub async fn finish<R>(
        &mut self,
        (kind, object): (Kind, &mut DynamicObject),
        (step, sent): (Step<R>, Vec<Result<(), String>>),
        ignored: &[String],
        fields: impl FnOnce(&EntityStatus) -> Value,
    ) {
        let (finalizer, claim) = marks(kind);
        let status = match (&step, sent.into_iter().find_map(Result::err)) {
            (Step::Wait, _) => return,
            (Step::Send(_), None) => {
                self.pause = SOON;
                return;
            }
            (Step::Send(_), Some(why)) => {
                self.pause = self.pause.min(RETRY);
                Some(entity(kind, object, self.kafka_created).refused(&why))
            }
            (Step::Report(status), _) => Some(status.clone()),
            (Step::Hold | Step::Release, _) => None,
        };
        let written = if let Some(status) = status {
            let mut json = fields(&status);
            json[claim] = json!(status.claim);
            json["observedGeneration"] = json!(object.metadata.generation);
            let (before, now) = (&object.data["status"], Timestamp::now().as_millisecond());
            json["conditions"] = entity_json(&status, ignored, before, now);
            if let Some(fields) = json.as_object_mut() {
                fields.retain(|_, it| !it.is_null());
            }
            // The text of a failure may differ each time, and each write begins another pass.
            let can_wait = matches!(step, Step::Send(_)) && !self.has_rested;
            if json == *before || can_wait && differs_only_in_text(&json, before) {
                return;
            }
            write_status(self.place, kind, object, json).await
        } else {
            write_finalizer(self.place, kind, object, finalizer, matches!(step, Step::Hold)).await
        };
        // The watch begins the next pass. One resource that cannot be written delays no other.
        if let Err(error) = written {
            let (kind, name) = (kind.name(), object.name_any());
            warn!(cluster = self.place.cluster, "cannot write {kind} {name}: {}", text(error));
            self.pause = self.pause.min(RETRY);
        }
    }
}

#[cfg(test)]
#[test]
fn failure_with_another_text_is_the_same_failure() {
    let status = |generation: u32, reason: &str, message: &str| json!({ "observedGeneration": generation, "conditions": [{ "reason": reason, "message": message }] });
    let is_same = |other| differs_only_in_text(&status(1, "ChangeFailed", "port 40001"), &other);
    assert!(is_same(status(1, "ChangeFailed", "port 40002")));
    assert!(
        !is_same(status(2, "ChangeFailed", ""))
            && !is_same(status(1, "Completed", ""))
            && !is_same(Value::Null)
    );
}
