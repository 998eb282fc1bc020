//! Reads everything that a plan depends on.

use crate::absence::GetIfExists;
use crate::apply::{find, text};
use crate::balancer::{self, Balancer};
use crate::claims::{self, Claims};
use crate::cluster::Memory;
use crate::conditions::kafka_status;
use crate::credentials::{BalancerLogin, Credentials};
use crate::disks::DISKS_PATIENCE;
use crate::event_queue::EventQueue;
use crate::exposure::{self, Exposure};
use crate::kafka_reader::{KafkaReader, RunningKafka};
use crate::lease::Tenure;
use crate::manifests::{ClusterSpec, Images};
use crate::metrics::Metrics;
use crate::node_files::{self, Files};
use crate::objects::{
    BROKER_ROLE, DELETE_CLAIMS, Kind, QUEUE, REVISION, STRIMZI_REVISION, annotation,
    auto_rebalance_name, is_set, queue_name, uid,
};
use crate::pods::{Pods, data_volumes, is_ready, selector};
use crate::secrets::Secrets;
use crate::strimzi::{self, Workloads};
use crate::{lost_volumes, ownership, progress, rejections, specs, support, topic_replicas};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, DynamicObject, ListParams};
use kube::{Client, Resource, ResourceExt};
use quorate_base::Now;
use quorate_reconciler::{
    AutoRebalance, BalancerState, Observed, Phase, Queue, RebalanceSpec, TaskId, Volume,
    stop_questions,
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use tokio::sync::Mutex;

/// One Kafka cluster in Kubernetes.
#[derive(Clone)]
pub struct Place {
    pub client: Client,
    pub namespace: String,
    pub cluster: String,
    pub images: Images,
    pub tenure: Tenure,
    pub metrics: Metrics,
    pub events: EventQueue,
    /// Follows Kafka's metadata for both tasks of the cluster.
    pub reader: Arc<Mutex<KafkaReader>>,
}

impl Place {
    /// The cluster's resources of a kind.
    pub async fn resources(&self, kind: Kind) -> Result<Vec<DynamicObject>, String> {
        let of_cluster = ListParams::default().labels(&selector(&self.cluster));
        Ok(kind.api(&self.client, &self.namespace).list(&of_cluster).await.map_err(text)?.items)
    }

    /// The objects with the cluster's label.
    pub async fn list<K>(&self) -> Result<Vec<K>, String>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let api: Api<K> = Api::namespaced(self.client.clone(), &self.namespace);
        Ok(api
            .list(&ListParams::default().labels(&selector(&self.cluster)))
            .await
            .map_err(text)?
            .items)
    }
}

/// What was read, and the objects that it came from.
pub struct Snapshot {
    pub seen: Observed,
    /// Empty if the resource is gone.
    pub kafka: DynamicObject,
    /// The ConfigMap with the queue.
    pub queue: Option<ConfigMap>,
    pub pools: BTreeMap<String, DynamicObject>,
    /// By uid.
    pub rebalances: BTreeMap<String, DynamicObject>,
    pub pods: Pods,
    pub claims: Claims,
    pub files: Files,
    /// The cluster id that the claims have.
    pub formatted_id: Option<String>,
    pub exposure: Exposure,
    /// What the balancer says about the running execution.
    pub executor: Option<Value>,
    pub workloads: Workloads,
    /// Without those of users.
    pub secrets: Secrets,
    /// `None`: the balancer has no address.
    pub balancer: Option<Balancer>,
    /// `None`: no active controller responds.
    pub running: Option<RunningKafka>,
}

impl Snapshot {
    /// The cluster as its resources and its queue describe it.
    pub fn spec<'a>(&'a self, place: &'a Place) -> ClusterSpec<'a> {
        ClusterSpec {
            name: &place.cluster,
            namespace: &place.namespace,
            uid: self.kafka.metadata.uid.as_deref().unwrap_or_default(),
            formatted_id: self.formatted_id.as_deref(),
            kafka: &self.kafka.data["spec"],
            pools: self.pools.iter().map(|(name, it)| (name.as_str(), &it.data["spec"])).collect(),
            seen: &self.seen,
            secrets: &self.secrets,
            exposure: &self.exposure,
            images: &place.images,
        }
    }
}

/// Reads a cluster. Nothing comes from a cache.
pub async fn observe(place: &Place, epoch: u32, memory: &mut Memory) -> Result<Snapshot, String> {
    let mut snapshot = observe_objects(place, epoch, memory).await?;
    if !snapshot.seen.spec.is_deleted && !snapshot.seen.is_left_alone() {
        observe_processes(place, &mut snapshot, memory).await?;
    }
    Ok(snapshot)
}

/// Reads what is in Kubernetes.
pub async fn observe_objects(
    place: &Place,
    epoch: u32,
    memory: &Memory,
) -> Result<Snapshot, String> {
    let mut snapshot = resources(place, epoch).await?;
    if !snapshot.seen.spec.is_deleted {
        own_objects(place, &mut snapshot, memory.now()).await?;
    }
    Ok(snapshot)
}

/// Adds what the balancer and Kafka say, and what follows from that.
pub async fn observe_processes(
    place: &Place,
    snapshot: &mut Snapshot,
    memory: &mut Memory,
) -> Result<(), String> {
    if snapshot.seen.is_in_charge() {
        rejections::observe(place, snapshot).await?;
    }
    processes(place, snapshot, memory).await?;
    snapshot.seen.small_claims = claims::outdated(place, snapshot);
    if !snapshot.seen.is_in_charge() {
        let now = memory.now().wall_ms.unsigned_abs() / 1000;
        snapshot.seen.strimzi.misfits = strimzi::misfits(place, snapshot, now).await?;
    }
    Ok(())
}

/// Reads the queue, and what users write.
async fn resources(place: &Place, epoch: u32) -> Result<Snapshot, String> {
    let Place { client, namespace, cluster, .. } = place;
    let mut seen = Observed { epoch, ..Observed::default() };
    // The queue is read first: so everything else is at least as new.
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let queue = maps.get_if_exists(&queue_name(cluster)).await.map_err(text)?;
    match queue.as_ref().and_then(|it| it.data.as_ref()?.get(QUEUE)).map(|it| Queue::from_json(it))
    {
        Some(Ok(queue)) => seen.queue = queue,
        Some(Err(why)) => seen.unreadable_queue = Some(why),
        None => {}
    }
    let kafka = Kind::Kafka.api(client, namespace).get_if_exists(cluster).await.map_err(text)?;
    let is_gone = kafka.is_none();
    let mut kafka = kafka.unwrap_or_else(|| DynamicObject::new(cluster, &Kind::Kafka.resource()));
    let pools = place.resources(Kind::KafkaNodePool).await?.into_iter();
    let pools: BTreeMap<_, _> = pools.map(|it| (it.name_any(), it)).collect();
    seen.pools = pools.iter().map(|(name, it)| (name.clone(), specs::pool(it))).collect();
    seen.spec = specs::kafka_spec(&mut kafka, &seen.queue, &seen.pools);
    seen.spec.is_deleted |= is_gone;
    seen.spec.auto_drain = auto_rebalance(place, &kafka.data["spec"], "remove-brokers").await?;
    seen.spec.auto_fill = auto_rebalance(place, &kafka.data["spec"], "add-brokers").await?;
    seen.strimzi = strimzi::marks(&kafka);
    seen.kafka = kafka_status(&kafka.data["status"]);
    let pool_specs = pools.iter().map(|(name, it)| (name.as_str(), &it.data["spec"]));
    seen.unsupported = support::unsupported(&kafka.data["spec"], pool_specs);
    let rebalances = place.resources(Kind::KafkaRebalance).await?.into_iter();
    let rebalances: BTreeMap<_, _> =
        rebalances.filter(|it| !specs::is_template(it)).map(|it| (uid(&it), it)).collect();
    seen.rebalances =
        rebalances.iter().map(|(uid, it)| (uid.clone(), specs::rebalance(it))).collect();
    for resource in seen.rebalances.values_mut() {
        topic_replicas::check(place, resource).await?;
    }
    let (pods, claims) = (Pods::default(), BTreeMap::new());
    Ok(Snapshot {
        seen,
        kafka,
        queue,
        pools,
        rebalances,
        pods,
        claims,
        files: Files::new(),
        formatted_id: None,
        exposure: Exposure::default(),
        executor: None,
        workloads: Workloads::new(),
        secrets: Secrets::new(),
        balancer: None,
        running: None,
    })
}

async fn auto_rebalance(
    place: &Place,
    kafka: &Value,
    mode: &str,
) -> Result<Option<AutoRebalance>, String> {
    let Some(entry) = support::auto_rebalance(kafka, mode) else { return Ok(None) };
    let template = match entry["template"]["name"].as_str() {
        None => Ok(RebalanceSpec::default()),
        Some(name) => {
            let api = Kind::KafkaRebalance.api(&place.client, &place.namespace);
            find(&api, name)
                .await?
                .filter(specs::is_template)
                .map(|it| specs::rebalance_spec(&it))
                .filter(|it| it.unreadable.is_none())
                .ok_or_else(|| name.to_owned())
        }
    };
    Ok(Some(AutoRebalance { name: auto_rebalance_name(&place.cluster, mode), template }))
}

/// Reads what the operator has created, and compares it with what it would create now.
async fn own_objects(place: &Place, snapshot: &mut Snapshot, now: Now) -> Result<(), String> {
    let (claims, mut services, budgets, maps, policies) = tokio::try_join!(
        place.list::<PersistentVolumeClaim>(),
        place.list::<Service>(),
        place.list::<PodDisruptionBudget>(),
        place.list::<ConfigMap>(),
        place.list::<NetworkPolicy>(),
    )?;
    for service in services
        .iter_mut()
        .filter(|it| crate::adopted_services::is_shared(&it.metadata, &place.cluster))
    {
        service.annotations_mut().remove(REVISION);
    }
    snapshot.secrets = place.own_secrets().await?;
    let pods = place.list::<Pod>().await?;
    snapshot.pods = Pods::new(&pods);
    strimzi::observe(place, snapshot, &pods).await?;
    snapshot.claims = claims::of_nodes(&place.cluster, claims);
    snapshot.files = node_files::read(&maps);
    snapshot.seen.leftovers = ownership::leftovers(snapshot);
    // The status must not keep the id of claims that Kubernetes is about to delete.
    let formatted_id = snapshot.spec(place).id_of_claims(&snapshot.claims);
    snapshot.formatted_id = formatted_id.filter(|_| snapshot.seen.leftovers.is_empty());
    snapshot.seen.inherits_id = snapshot.spec(place).inherits_id();
    snapshot.seen.has_new_authority = snapshot.spec(place).has_new_authority();
    // The next comparisons need to know which nodes have a pod.
    snapshot.seen.pods = snapshot.pods.nodes.keys().map(|id| (*id, Default::default())).collect();
    exposure::observe(place, snapshot, &services, &maps).await?;
    let mut revisions: BTreeSet<&str> =
        services.iter().filter_map(|it| annotation(it, REVISION)).collect();
    revisions.extend(budgets.iter().filter_map(|it| annotation(it, REVISION)));
    revisions.extend(maps.iter().filter_map(|it| annotation(it, REVISION)));
    revisions.extend(policies.iter().filter_map(|it| annotation(it, REVISION)));
    let spec = snapshot.spec(place);
    let shared = spec.shared();
    let lacks_services = shared.iter().any(|it| match it["kind"] == "Pod" {
        // The balancer is never restarted because the cluster has changed.
        true => !snapshot.pods.has_balancer,
        false => it["metadata"]["annotations"][REVISION]
            .as_str()
            .is_some_and(|it| !revisions.contains(it)),
    });
    let balancer_pod = spec.balancer_pod(snapshot.pods.balancer_pod.as_ref(), &shared);
    let (details, stored) = (spec.status(), &snapshot.kafka.data["status"]);
    let has_old_details =
        details.as_object().into_iter().flatten().any(|(key, it)| stored[key] != *it);
    let pods = snapshot.pods.nodes.iter().map(|(id, pod)| {
        let (name, volumes) = (pod.name_any(), data_volumes(pod));
        // Strimzi mounts several volumes in the order of the spec.
        let is_ordered = volumes.len() == 1 || annotation(pod, STRIMZI_REVISION).is_none();
        let seen = quorate_reconciler::Pod {
            uid: pod.uid().unwrap_or_default(),
            pool: spec.pool_in(&name).unwrap_or_default().to_owned(),
            is_ending: pod.metadata.deletion_timestamp.is_some(),
            is_ready: is_ready(pod),
            is_current: spec.is_current(*id, pod),
            is_refused: spec.is_refused(pod, now.wall_ms / 1000),
            is_broker: pod.labels().get(BROKER_ROLE).is_some_and(|it| it == "true"),
            loses_claims: is_set(pod, DELETE_CLAIMS),
            volumes: volumes.iter().filter_map(|it| Volume::id_in(it)).collect(),
            controllers: spec.known_controllers(pod),
            lacks_authorizer: spec.lacks_authorizer(pod, &snapshot.files),
            log_volume: volumes.first().filter(|_| is_ordered).map(|it| (*it).to_owned()),
        };
        (*id, seen)
    });
    let pods = pods.collect();
    let lacks = |(id, pod): &(&_, &Pod)| {
        !spec.missing_objects(**id, pod, &snapshot.files, &snapshot.claims).is_empty()
    };
    snapshot.seen.unprovided =
        snapshot.pods.nodes.iter().filter(lacks).map(|(id, _)| *id).collect();
    let seen = &mut snapshot.seen;
    seen.overdue_pods = snapshot.pods.overdue(now.wall_ms);
    let rack = support::rack_label(&snapshot.kafka.data["spec"]);
    seen.without_rack = rack.map(|it| snapshot.pods.brokers_without(it)).unwrap_or_default();
    // The balancer's first pod needs the addresses of brokers.
    seen.lacks_services =
        lacks_services && seen.nodes().any(|id| seen.roles(id).is_some_and(|it| it.is_broker));
    (seen.pods, seen.balancer_pod, seen.has_old_details) = (pods, balancer_pod, has_old_details);
    claims::observe(place, snapshot).await
}

/// Asks the balancer, and then Kafka: the metadata must show all that a completed task has done.
async fn processes(
    place: &Place,
    snapshot: &mut Snapshot,
    memory: &mut Memory,
) -> Result<(), String> {
    let seen = &mut snapshot.seen;
    let fence = seen.queue.fence(seen.epoch);
    snapshot.balancer = snapshot.pods.balancer.clone().and_then(|address| {
        Some(Balancer {
            address,
            fence,
            login: BalancerLogin::read(&place.cluster, &place.namespace, &snapshot.secrets)?,
        })
    });
    let credentials = Credentials::read(&place.cluster, &place.namespace, &snapshot.secrets);
    seen.balancer = if snapshot.pods.has_balancer
        || snapshot.kafka.data["spec"].get("cruiseControl").is_some()
    {
        let limit = balancer::patience(&seen.queue);
        balancer::tasks(snapshot.balancer.as_ref(), &tasks(&seen.queue), limit).await
    } else {
        BalancerState::Unavailable(
            "the cluster has none. Add spec.cruiseControl to the Kafka resource".to_owned(),
        )
    };
    let running = seen.queue.running().map(|it| &it.phase);
    if let (Some(balancer), BalancerState::Tasks(_), Some(Phase::Running(Some(task)))) =
        (&snapshot.balancer, &seen.balancer, running)
    {
        snapshot.executor = balancer::executor(balancer, task).await;
        seen.moved_percent = snapshot.executor.as_ref().and_then(progress::percentage);
        let waiting = snapshot.executor.as_ref().and_then(|it| it["waiting"].as_str());
        seen.moves_wait = waiting.map(|it| it[..it.floor_char_boundary(1_000)].to_owned());
    }
    let addresses = snapshot.pods.brokers();
    let mut reader = place.reader.clone().lock_owned().await;
    let (mut partitions, now_ms) = (std::mem::take(&mut memory.partitions), memory.now().wall_ms);
    let (controllers, brokers) =
        (snapshot.pods.controllers(), Vec::from_iter(snapshot.pods.brokers().into_values()));
    let (mut seen, min_isr) =
        (std::mem::take(seen), specs::min_insync_replicas(&snapshot.kafka.data["spec"]));
    let cluster = place.cluster.clone();
    let reading = tokio::task::spawn_blocking(move || {
        let running = credentials
            .and_then(|it| reader.read(&controllers, &brokers, &it, now_ms))
            .inspect_err(|why| reader.report(&cluster, why))
            .ok();
        drop(reader);
        if let Some(running) = &running {
            seen.metadata = Some(running.metadata(&mut partitions));
            lost_volumes::observe(&running.image, &running.quorum, &mut seen);
            let too_old = running.add_details(&mut seen, &addresses, DISKS_PATIENCE);
            let too_old = too_old.or(running.add_votes(&mut seen, &controllers));
            for nodes in stop_questions(&seen) {
                let verdict = too_old
                    .clone()
                    .map_or_else(|| running.may_stop(&controllers, &nodes, min_isr), Err);
                seen.may_stop.insert(nodes, verdict);
            }
        }
        (partitions, running, seen)
    });
    (memory.partitions, snapshot.running, snapshot.seen) =
        reading.await.map_err(|error| error.to_string())?;
    Ok(())
}

/// The balancer's tasks that matter.
fn tasks(queue: &Queue) -> Vec<TaskId> {
    let task = |phase: &Phase| match phase {
        Phase::Proposing(task) | Phase::Running(task) | Phase::Stopping(task, _) => task.clone(),
        _ => None,
    };
    queue.rebalances.iter().filter_map(|it| task(&it.phase)).collect()
}
