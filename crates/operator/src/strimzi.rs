//! Reads what Strimzi has created for a cluster, and executes the steps of an adoption or hand-back.

use crate::absence::{lacks_group, missing_object};
use crate::apply::{only, text};
use crate::authority::{KEY_GENERATION, Purpose};
use crate::identities::balancer_name;
use crate::manifests::ClusterSpec;
use crate::objects::{
    ADOPTION, BROKER_ROLE, COMPONENT, Kind, PAUSE, STRIMZI_REVISION, annotation, is_set, uid,
};
use crate::observe::{Place, Snapshot};
use crate::pods::selector;
use crate::specs::settings;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service};
use kube::ResourceExt;
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch,
    PatchParams, PropagationPolicy,
};
use quorate_base::NodeId;
use quorate_config::{Properties, ServerConfig};
use quorate_reconciler::{AdoptionCommand, AdoptionStep, Observed, Strimzi, Workload};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The annotation of a pod with its release of Kafka.
const KAFKA_VERSION: &str = "strimzi.io/kafka-version";

/// The uid of each of Strimzi's objects that must go.
pub type Workloads = BTreeMap<Workload, String>;

/// What the `Kafka` resource says about Strimzi.
pub fn marks(kafka: &DynamicObject) -> Strimzi {
    let status = &kafka.data["status"];
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    Strimzi {
        command: annotation(kafka, ADOPTION).map(AdoptionCommand::parse),
        must_pause: is_set(kafka, PAUSE),
        // This operator's conditions have a reason.
        has_paused: conditions
            .any(|it| it["type"] == "ReconciliationPaused" && it["reason"].is_null()),
        has_reported: status["operatorLastSuccessfulVersion"].is_string()
            || status["conditions"][0]["reason"] == "Creating",
        cluster_id: status["clusterId"].as_str().map(str::to_owned),
        ..Strimzi::default()
    }
}

fn resource_of(workload: &Workload) -> ApiResource {
    match workload {
        Workload::PodSet(_) => {
            ApiResource::from_gvk(&GroupVersionKind::gvk("core.strimzi.io", "v1", "StrimziPodSet"))
        }
        Workload::Deployment(_) => ApiResource::erase::<Deployment>(&()),
        Workload::Service(_) => ApiResource::erase::<Service>(&()),
    }
}

impl Place {
    fn workload_api(&self, workload: &Workload) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource_of(workload))
    }

    /// The cluster's objects of one kind. A kind that Kubernetes does not know has none.
    async fn workloads(&self, kind: fn(String) -> Workload) -> Result<Workloads, String> {
        let of_cluster = ListParams::default().labels(&selector(&self.cluster));
        let any = kind(String::new());
        match self.workload_api(&any).list_metadata(&of_cluster).await {
            Ok(all) => {
                let entry = |it: &_| {
                    (kind(ResourceExt::name_any(it)), ResourceExt::uid(it).unwrap_or_default())
                };
                Ok(all.iter().map(entry).collect())
            }
            Err(error) if lacks_group(&self.client, &resource_of(&any).group, &error).await => {
                Ok(Workloads::new())
            }
            Err(error) => Err(text(error)),
        }
    }
}

/// Reads Strimzi's workloads, and sorts the cluster's pods.
pub async fn observe(place: &Place, snapshot: &mut Snapshot, pods: &[Pod]) -> Result<(), String> {
    let (seen, owner) = (&mut snapshot.seen, uid(&snapshot.kafka));
    let mut workloads = place.workloads(Workload::PodSet).await?;
    seen.strimzi.workloads = workloads.keys().cloned().collect();
    for (id, pod) in &snapshot.pods.nodes {
        seen.strimzi.pods.extend(annotation(pod, STRIMZI_REVISION).map(|_| *id));
        let is_owned = pod.owner_references().iter().any(|it| it.uid == owner);
        seen.strimzi.owned_pods.extend(is_owned.then_some(*id));
    }
    let balancer = balancer_name(&place.cluster);
    seen.strimzi.has_balancer = pods.iter().any(|it| it.name_any() == balancer);
    seen.strimzi.has_helpers = pods.iter().any(|it| {
        let component = it.labels().get(COMPONENT).map(String::as_str);
        matches!(component, Some("entity-operator" | "cruise-control")) && it.name_any() != balancer
    });
    if !seen.is_in_charge() {
        let mut others = place.workloads(Workload::Deployment).await?;
        others.extend(place.workloads(Workload::Service).await?);
        // Without its service, Strimzi cannot reach this operator's balancer, which has the same password.
        let known = [
            Workload::Deployment(format!("{}-entity-operator", place.cluster)),
            Workload::Deployment(balancer.clone()),
            Workload::Service(balancer),
        ];
        workloads.extend(others.into_iter().filter(|(it, _)| known.contains(it)));
        seen.strimzi.workloads = workloads.keys().cloned().collect();
    }
    snapshot.workloads = workloads;
    Ok(())
}

/// Why this operator cannot run the nodes as they are. `now` is in seconds since 1970.
pub async fn misfits(place: &Place, snapshot: &Snapshot, now: u64) -> Result<Vec<String>, String> {
    let seen = Observed { queue: snapshot.seen.first_queue(), ..snapshot.seen.clone() };
    let cluster = ClusterSpec { seen: &seen, ..snapshot.spec(place) };
    let maps = place.list::<ConfigMap>().await?;
    let mut all = BTreeSet::new();
    for purpose in [Purpose::Cluster, Purpose::Clients] {
        let authority = purpose.load(cluster.name, cluster.kafka, cluster.secrets);
        let issued = authority.and_then(|it| it.issue("test", &cluster.hosts("test"), now));
        all.extend(
            issued.err().map(|why| format!("The operator cannot issue certificates: {why}")),
        );
    }
    for (name, _) in settings(cluster.kafka).iter().filter(|(_, it)| it.contains("${strimzi")) {
        all.insert(format!(
            "The setting {name} needs a provider of Strimzi. Write its value instead"
        ));
    }
    if !seen.strimzi.pods.is_empty() {
        for kind in [Kind::KafkaTopic, Kind::KafkaUser] {
            all.extend(never_applied(cluster.kafka, kind, &place.resources(kind).await?));
        }
    }
    for (id, pod) in snapshot.pods.nodes.iter().filter(|(id, _)| seen.strimzi.pods.contains(id)) {
        let map = maps.iter().find(|it| it.name_any() == pod.name_any());
        let file = map.and_then(|it| it.data.as_ref()?.get("server.config"));
        all.extend(cluster.misfit(*id, pod, file.map_or("", String::as_str)).err());
    }
    Ok(all.into_iter().collect())
}

/// Names a topic or user that Strimzi ignores, and that this operator would apply. `kafka` is the spec of the `Kafka` resource.
fn never_applied(kafka: &Value, kind: Kind, all: &[DynamicObject]) -> Option<String> {
    let field = if matches!(kind, Kind::KafkaTopic) { "topicOperator" } else { "userOperator" };
    let first = all.first().filter(|_| kafka["entityOperator"][field].is_null())?;
    Some(format!(
        "spec.entityOperator has no {field}, so resources such as {} {} may be out of date. This operator would apply them, also their \
         deletion. Remove their label strimzi.io/cluster. Or compare each one with Kafka, and then add that field",
        kind.name(),
        first.name_any()
    ))
}

/// Names the settings that a broker's file lacks. Strimzi drops many, such as `ssl.client.auth`, with only a line in its log.
fn ignored_setting(kafka: &Value, file: &Properties) -> Option<String> {
    let mut names = settings(kafka);
    names.retain(|name, _| file.get(name).is_none() && !name.starts_with("quorate."));
    let names = Vec::from_iter(names.into_keys().take(10)).join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "Strimzi has not applied these settings of spec.kafka.config, and this operator would: {names}. Remove them. If you \
             want them, add them after the adoption"
        )
    })
}

impl ClusterSpec<'_> {
    /// Compares a pod of Strimzi and its file with what the node would get.
    fn misfit(&self, id: NodeId, pod: &Pod, file: &str) -> Result<(), String> {
        let (name, wanted) = (pod.name_any(), &self.seen.spec.version);
        let unapplied = |what: &str| {
            format!(
                "Pod {name} has other {what} than its pool. Let Strimzi apply the spec, or set the spec back"
            )
        };
        let pool = self.seen.pools.values().find(|it| it.status.node_ids.contains(&id));
        let shape = &pool
            .ok_or_else(|| format!("Pod {name} belongs to no pool. Let Strimzi remove it"))?
            .shape;
        let running = annotation(pod, KAFKA_VERSION).unwrap_or("of an unknown version");
        if running != wanted {
            return Err(format!(
                "Nodes run Kafka {running}, and would get {wanted}. Set spec.kafka.version, and let Strimzi finish any upgrade"
            ));
        }
        let key = self.secrets.get(&Purpose::Cluster.secrets(self.name)[0]);
        let generation = key.and_then(|it| annotation(it, KEY_GENERATION)).unwrap_or("0");
        if annotation(pod, "strimzi.io/cluster-ca-key-generation")
            .is_some_and(|it| it != generation)
        {
            return Err("Strimzi is replacing the key of the cluster CA. Let it finish".to_owned());
        }
        if pod.labels().get(BROKER_ROLE) != Some(&shape.roles.is_broker.to_string()) {
            return Err(unapplied("roles"));
        }
        let own = self.properties(id, &name, shape.roles, &shape.volumes);
        let theirs = Properties::parse(file.as_bytes(), &name).map_err(|it| it.to_string())?;
        let ignored = ignored_setting(self.kafka, &theirs);
        let theirs = |key: &str| theirs.get(key).map_or("", |it| it.value.as_str());
        let directories = own.get("log.dirs").map_or("", String::as_str);
        if BTreeSet::from_iter(directories.split(',')) != theirs("log.dirs").split(',').collect() {
            return Err(unapplied("volumes"));
        }
        if directories.split(',').next() != Some(theirs("metadata.log.dir")) {
            return Err(unapplied("volumes for its metadata"));
        }
        if shape.roles.is_broker {
            return ignored.map_or(Ok(()), Err);
        }
        let text: String = own.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        let parsed = Properties::parse(text.as_bytes(), "spec.kafka.config");
        let config = ServerConfig::from_properties(&parsed.map_err(|it| it.to_string())?);
        config
            .map(drop)
            .map_err(|why| format!("Quorate's controller would refuse its settings: {why}"))
    }
}

/// Executes a step. It changes only the objects that were read.
pub async fn apply(place: &Place, snapshot: &Snapshot, step: &AdoptionStep) -> Result<(), String> {
    let pods: Api<Pod> = Api::namespaced(place.client.clone(), &place.namespace);
    let result = match step {
        AdoptionStep::Remove(workload) => {
            let (Workload::PodSet(name) | Workload::Deployment(name) | Workload::Service(name)) =
                workload;
            let uid = snapshot.workloads.get(workload).ok_or("it is gone")?;
            let policy = match workload {
                Workload::PodSet(_) => PropagationPolicy::Orphan,
                _ => PropagationPolicy::Background,
            };
            let parameters = DeleteParams { propagation_policy: Some(policy), ..only(uid) };
            place.workload_api(workload).delete(name, &parameters).await.map(drop)
        }
        AdoptionStep::ReleasePod(id) => {
            let pod = snapshot.pods.nodes.get(id).ok_or("it is gone")?;
            let annotations = json!({ KAFKA_VERSION: snapshot.seen.queue.kafka_version });
            let metadata = json!({ "uid": pod.uid(), "ownerReferences": Value::Null, "annotations": annotations });
            let patch = Patch::Merge(json!({ "metadata": metadata }));
            pods.patch(&pod.name_any(), &PatchParams::default(), &patch).await.map(drop)
        }
        // Strimzi's Cruise Control has pods with other names.
        AdoptionStep::RemoveBalancer => {
            pods.delete(&balancer_name(&place.cluster), &DeleteParams::default()).await.map(drop)
        }
    };
    result.or_else(|error| if missing_object(&error).is_some() { Ok(()) } else { Err(text(error)) })
}

/// A step in one line of the log.
pub fn describe(step: &AdoptionStep) -> String {
    match step {
        AdoptionStep::Remove(workload) => format!("delete Strimzi's {workload:?}"),
        AdoptionStep::ReleasePod(id) => format!("give up the pod of node {id}"),
        AdoptionStep::RemoveBalancer => "delete the balancer's pod".to_owned(),
    }
}

#[cfg(test)]
#[test]
fn resources_that_strimzi_ignores_block_the_adoption() {
    let kafka = json!({ "entityOperator": { "userOperator": {} } });
    let blocks = |kind: Kind, count| {
        never_applied(&kafka, kind, &vec![DynamicObject::new("a", &kind.resource()); count])
            .is_some()
    };
    assert!(blocks(Kind::KafkaTopic, 1));
    assert!(!blocks(Kind::KafkaTopic, 0) && !blocks(Kind::KafkaUser, 1));
}

#[cfg(test)]
#[test]
fn settings_that_strimzi_ignores_block_the_adoption() {
    let config = json!({ "ssl.client.auth": "required", "num.partitions": 3, "listeners": "ignored by both" });
    let why = |text: &str| {
        let file = Properties::parse(text.as_bytes(), "its file").unwrap();
        ignored_setting(&json!({ "kafka": { "config": config } }), &file)
    };
    assert!(why("num.partitions=3").is_some_and(|it| it.contains("would: ssl.client.auth. ")));
    assert_eq!(why("num.partitions=3\nssl.client.auth=required"), None);
}
