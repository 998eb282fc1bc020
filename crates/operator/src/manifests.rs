//! The manifests of a cluster's nodes. Pure: the same resources and the same queue always give the same text.

use crate::exposure::Exposure;
use crate::objects::{
    BROKER_ROLE, CERTIFICATE_END, CERTIFICATE_ISSUER, CLUSTER, CLUSTER_ID, COMPONENT,
    CONTROL_PLANE, DELETE_CLAIMS, FILE_CONTROLLERS, FILE_SETTINGS, FORMAT, Kind, POD_NAME,
    REPLICATION, REVISION, ROLES, STRIMZI_REVISION, annotation, hash, is_set,
};
use crate::pods::{NODE_CONTAINER, has_ended, is_pending};
use crate::properties::{BOOTSTRAP, RACK_VARIABLE};
use crate::secrets::Secrets;
use crate::security::authentication;
use crate::services::FORMAT_ARGUMENT;
use crate::specs::{is_dynamic, quantity, roles_text, settings};
use crate::support::rack_label;
use crate::templates::add_metadata;
use k8s_openapi::api::core::v1::Pod;
use quorate_base::{NodeId, Prng, Uuid};
use quorate_protocol::features::MetadataVersion;
use quorate_reconciler::{Authentication, Observed, Roles, Volume};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const CONTROLLER_PORT: u16 = 9090;
/// The listener on which brokers talk to each other.
pub const REPLICATION_PORT: u16 = 9091;
/// Where a pod finds its configuration.
pub const CONFIGURATION: &str = "/etc/quorate";
/// Below this metadata version, controllers do not respond to the operator.
const OLDEST_METADATA: &str = "3.7-IV0";
/// The user and group of Strimzi's pods, so that volumes can be adopted.
const USER: u32 = 1001;

/// The images of containers.
#[derive(Clone, Debug)]
pub struct Images {
    /// With `quorate`.
    pub quorate: String,
    /// Apache Kafka's, without a tag.
    pub kafka: String,
}

/// A Kafka cluster as its resources and its queue describe it.
#[derive(Clone, Debug)]
pub struct ClusterSpec<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    /// The uid of the `Kafka` resource. Kafka's cluster id comes from it, unless the cluster was adopted or has claims.
    pub uid: &'a str,
    /// The cluster id that the claims have. They can outlive the `Kafka` resource and its uid.
    pub formatted_id: Option<&'a str>,
    /// `spec` of the `Kafka` resource.
    pub kafka: &'a Value,
    /// `spec` of each `KafkaNodePool`, by name.
    pub pools: BTreeMap<&'a str, &'a Value>,
    /// Node ids, roles, volumes and the release come from here, because the specs may ask for impossible ones.
    pub seen: &'a Observed,
    pub images: &'a Images,
    /// The authorities and what they have issued, without the Secrets of users.
    pub secrets: &'a Secrets,
    /// The addresses and own certificates of the listeners.
    pub exposure: &'a Exposure,
}

impl ClusterSpec<'_> {
    /// The objects of one node, the pod last. `None`: no pool has it, the queue lacks something, or it has no certificate yet.
    pub fn node(&self, id: NodeId) -> Option<Vec<Value>> {
        let (pool, name, roles) = (self.pool_of(id)?, self.node_name(id)?, self.seen.roles(id)?);
        let disks = &self.seen.volumes(id);
        let mut properties = self.properties(id, &name, roles, disks);
        let mut objects = vec![self.node_file(&name, &properties)];
        objects.extend(roles.is_controller.then(|| self.voters()));
        objects.extend(self.empty_address_map(id));
        objects.extend(self.claims(id).into_iter().map(|(claim, _)| claim));
        let mut volumes = vec![json!({ "name": "configuration", "configMap": { "name": name } })];
        let mut mounts = vec![json!({ "name": "configuration", "mountPath": CONFIGURATION })];
        for disk in disks {
            volumes.push(match &disk.claim {
                None => json!({ "name": disk.name, "emptyDir": {} }),
                Some(_) => json!({ "name": disk.name, "persistentVolumeClaim": { "claimName": claim_name(&disk.name, &name) } }),
            });
            mounts.push(json!({ "name": disk.name, "mountPath": Volume::mount_path(&disk.name) }));
        }
        let (certificate, certificate_end) = self.certificate_revision(id, roles)?;
        for (volume, mount) in self.certificate_volumes(&name) {
            volumes.push(volume);
            mounts.push(mount);
        }
        let [format, main] = self.containers(pool, roles, &json!(mounts))?;
        let cleaner = metadata_cleaner(&format, id, roles, disks);
        // The operator's own settings are never dynamic, whatever Kafka allows.
        let mut dynamic: Vec<String> = settings(self.kafka).into_keys().collect();
        dynamic.retain(|it| is_dynamic(it) && properties.contains_key(it));
        properties.retain(|name, _| name != BOOTSTRAP && !dynamic.contains(name));
        let revision = hash(&json!([main, volumes, properties]).to_string()) ^ certificate;
        let mut labels = self.labels("kafka");
        labels["strimzi.io/pool-name"] = json!(pool);
        labels[POD_NAME] = json!(name);
        labels[BROKER_ROLE] = json!(roles.is_broker.to_string());
        labels["strimzi.io/controller-role"] = json!(roles.is_controller.to_string());
        let mut annotations =
            json!({ REVISION: format!("{revision:x}"), FILE_SETTINGS: dynamic.join(",") });
        annotations[FORMAT] = json!(format!("{:x}", hash(&format["command"].to_string())));
        if self.seen.queue.static_voters().is_none() {
            let is_controller =
                |id: &NodeId| self.seen.roles(*id).is_some_and(|it| it.is_controller);
            let names = self.seen.nodes().filter(is_controller).filter_map(|it| self.node_name(it));
            annotations[FILE_CONTROLLERS] = json!(Vec::from_iter(names).join(","));
        }
        if let Some(seconds) = certificate_end {
            annotations[CERTIFICATE_END] = json!(seconds.to_string());
            annotations[CERTIFICATE_ISSUER] = json!(self.issuer(id).unwrap_or_default());
        }
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name, "labels": labels, "annotations": annotations },
            "spec": {
                "hostname": name,
                "subdomain": self.nodes_service(),
                "initContainers": Vec::from_iter([format].into_iter().chain(cleaner)),
                "containers": [main],
                "volumes": volumes,
                "securityContext": pod_security(),
                "terminationGracePeriodSeconds": 30,
            },
        });
        objects.push(self.customize_pod(id, pod));
        Some(objects)
    }

    /// Whether a node's pod needs no restart. The operator restarts only its own pods and those of Strimzi, unless a user asks.
    pub fn is_current(&self, id: NodeId, pod: &Pod) -> bool {
        if has_ended(pod)
            || is_set(pod, "strimzi.io/manual-rolling-update")
            || is_set(pod, DELETE_CLAIMS)
        {
            return false;
        }
        let wanted = self.node(id).and_then(|mut objects| objects.pop());
        let (Some(wanted), Some(revision)) = (wanted, annotation(pod, REVISION)) else {
            return annotation(pod, STRIMZI_REVISION).is_none();
        };
        // Without its dynamic value, a setting would fall back to the old one in the file.
        let settings = settings(self.kafka);
        let mut in_file = annotation(pod, FILE_SETTINGS).unwrap_or_default().split(',');
        // How volumes are formatted matters only until that has succeeded. The cluster id changes if claims get their label late.
        let format = &wanted["metadata"]["annotations"][FORMAT];
        let is_stuck = is_pending(pod) && annotation(pod, FORMAT).is_some_and(|it| format != it);
        wanted["metadata"]["annotations"][REVISION] == revision
            && !is_stuck
            && in_file.all(|it| it.is_empty() || settings.contains_key(it))
    }

    /// The container that formats empty volumes, and the one that runs the node.
    fn containers(&self, pool: &str, roles: Roles, mounts: &Value) -> Option<[Value; 2]> {
        let file = format!("{CONFIGURATION}/server.properties");
        let version = self.seen.queue.kafka_version.as_deref()?;
        // Apache Kafka's image has no Quorate controller, and Quorate's image has no broker.
        let (image, mut format, run) = if roles.is_broker {
            let run = json!(["/opt/kafka/bin/kafka-server-start.sh", file]);
            let format = vec!["/opt/kafka/bin/kafka-storage.sh"];
            (format!("{}:{version}", self.images.kafka), format, run)
        } else {
            let run = json!(["/usr/local/bin/quorate", "server", file]);
            (self.images.quorate.clone(), vec!["/usr/local/bin/quorate", "storage"], run)
        };
        let cluster_id = quorate_ops::kafka_arguments::cluster_id_arguments(&self.cluster_id());
        format.extend(["format", "--ignore-formatted"]);
        format.extend(cluster_id.iter().map(String::as_str));
        format.extend(["--config", &file]);
        let rack = rack_label(self.kafka).filter(|_| roles.is_broker).map(|label| {
            let field = json!({ "fieldPath": format!("metadata.labels['{label}']") });
            json!({ "name": RACK_VARIABLE, "valueFrom": { "fieldRef": field } })
        });
        let mut variables = Vec::from_iter(rack);
        let resources =
            self.pools.get(pool)?.get("resources").cloned().unwrap_or_else(|| json!({}));
        let container = |name: &str, command: Value, variables: &[Value]| {
            json!({
                "name": name,
                "image": image,
                "command": command,
                "env": variables,
                "volumeMounts": mounts,
                "resources": resources,
                "securityContext": container_security(),
            })
        };
        let mut main = container(NODE_CONTAINER, run, &variables);
        main["ports"] = self.ports(roles);
        let port = if roles.is_broker { REPLICATION } else { CONTROL_PLANE };
        main["readinessProbe"] = json!({ "tcpSocket": { "port": port }, "periodSeconds": 5 });
        if roles.is_controller {
            // An impossible metadata version must not keep a formatted controller from starting.
            let newest = MetadataVersion::from_name(version).ok()?;
            let wanted = self
                .seen
                .spec
                .metadata_version
                .as_deref()
                .and_then(|it| MetadataVersion::from_name(it).ok());
            let oldest = MetadataVersion::from_name(OLDEST_METADATA).ok()?;
            let first = wanted.unwrap_or(newest).min(newest).max(oldest);
            format.extend(["--release-version", first.name()]);
        }
        if roles.is_controller && self.seen.queue.static_voters().is_none() {
            format.push("$(QUORATE_VOTERS)");
            let source = json!({ "configMapKeyRef": { "name": self.voters_name(), "key": FORMAT_ARGUMENT } });
            variables.push(json!({ "name": "QUORATE_VOTERS", "valueFrom": source }));
        } else if !roles.is_broker {
            format.push("--only-join");
        }
        Some([container("format", json!(format), &variables), main])
    }

    /// The claims of a node, each with its size in bytes.
    pub fn claims(&self, id: NodeId) -> Vec<(Value, u64)> {
        let claim = |volume: &Volume| {
            let claim = volume.claim.as_ref()?;
            let mut spec = json!({
                "accessModes": ["ReadWriteOnce"],
                "resources": { "requests": { "storage": quantity(claim.bytes) } },
            });
            if let Some(class) = &claim.class {
                spec["storageClassName"] = json!(class);
            }
            if let Some(class) = self.attributes_class(id, volume) {
                spec["volumeAttributesClassName"] = json!(class);
            }
            let mut metadata = json!({ "name": claim_name(&volume.name, &self.node_name(id)?), "labels": self.labels("kafka") });
            metadata["annotations"] =
                json!({ CLUSTER_ID: self.cluster_id(), ROLES: roles_text(self.seen.roles(id)?) });
            if claim.is_deletable {
                let kafka = Kind::Kafka.resource();
                metadata["ownerReferences"] = json!([{ "apiVersion": kafka.api_version, "kind": kafka.kind, "name": self.name, "uid": self.uid }]);
            }
            let mut object = json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec });
            add_metadata(
                &mut object,
                &self.template(self.pool_of(id), "persistentVolumeClaim")["metadata"],
            );
            Some((object, claim.bytes))
        };
        self.seen.volumes(id).iter().filter_map(claim).collect()
    }

    pub fn configuration(&self, name: &str, file: &str, text: &str) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": { "name": name, "labels": self.labels("kafka") },
            "data": { file: text },
        })
    }

    pub fn labels(&self, component: &str) -> Value {
        json!({
            CLUSTER: self.name,
            "strimzi.io/kind": "Kafka",
            "strimzi.io/name": format!("{}-{component}", self.name),
            COMPONENT: component,
        })
    }

    pub fn bootstrap_service(&self) -> String {
        format!("{}-kafka-bootstrap", self.name)
    }

    pub fn nodes_service(&self) -> String {
        crate::identities::nodes_service(self.name)
    }

    /// A node's name in the cluster's DNS.
    pub fn host(&self, name: &str) -> String {
        format!("{name}.{}.{}.svc", self.nodes_service(), self.namespace)
    }

    /// `host:port` of all nodes with a role.
    pub fn addresses(&self, has_role: fn(Roles) -> bool, port: u16) -> Vec<String> {
        let nodes = self.seen.nodes().filter(|id| self.seen.roles(*id).is_some_and(has_role));
        nodes.filter_map(|id| Some(format!("{}:{port}", self.host(&self.node_name(id)?)))).collect()
    }

    /// The name of a node's pool.
    pub fn pool_of(&self, id: NodeId) -> Option<&str> {
        self.seen
            .pools
            .iter()
            .find(|(_, it)| it.status.node_ids.contains(&id))
            .map(|(name, _)| name.as_str())
    }

    /// The name of a node's pod and ConfigMap.
    pub fn node_name(&self, id: NodeId) -> Option<String> {
        Some(format!("{}-{}-{id}", self.name, self.pool_of(id)?))
    }

    /// Kafka's id of the cluster.
    pub fn cluster_id(&self) -> String {
        let adopted = self.seen.queue.adoption.as_ref().map(|it| it.cluster_id.clone());
        let known = adopted.or_else(|| self.formatted_id.map(str::to_owned));
        // If an adopted cluster loses its queue, only the status has the id. The next status must not replace it.
        let known = known.or_else(|| self.seen.strimzi.cluster_id.clone());
        known.unwrap_or_else(|| self.own_id())
    }

    /// Whether that id comes from an earlier cluster.
    pub fn inherits_id(&self) -> bool {
        self.cluster_id() != self.own_id()
    }

    fn own_id(&self) -> String {
        self.uuid(u64::MAX).to_string()
    }

    /// An id that is derived from the uid and the number.
    pub fn uuid(&self, number: u64) -> Uuid {
        Uuid::random(&mut Prng::new(hash(self.uid) ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
    }

    pub fn listeners(&self) -> impl Iterator<Item = Listener<'_>> {
        let listeners = self.kafka["kafka"]["listeners"].as_array().into_iter().flatten();
        listeners.filter_map(|it| {
            let port = it["port"].as_u64().and_then(|it| u16::try_from(it).ok())?;
            Some(Listener {
                name: it["name"].as_str()?,
                port,
                is_tls: it["tls"] == true,
                authentication: authentication(it),
                spec: it,
            })
        })
    }

    fn ports(&self, roles: Roles) -> Value {
        let port = |name: &str, port: u16| json!({ "name": name, "containerPort": port });
        let mut ports = Vec::new();
        if roles.is_controller {
            ports.push(port(CONTROL_PLANE, CONTROLLER_PORT));
        }
        if roles.is_broker {
            ports.push(port(REPLICATION, REPLICATION_PORT));
            ports.extend(self.listeners().map(|it| port(&self.port_name(&it), it.port)));
        }
        json!(ports)
    }
}

/// The container that deletes a broker's old copies of the metadata log. Kafka does not start if it finds one on another volume than
/// the first. That happens when the first volume is removed, and then added again.
fn metadata_cleaner(format: &Value, id: NodeId, roles: Roles, disks: &[Volume]) -> Option<Value> {
    let others = disks.get(1..).filter(|it| !it.is_empty() && !roles.is_controller)?;
    let log = |it: &Volume| format!("{}/__cluster_metadata-0", Volume::log_directory(&it.name, id));
    let command = ["/bin/rm", "-rf"].map(str::to_owned).into_iter().chain(others.iter().map(log));
    let mut container = format.clone();
    (container["name"], container["command"]) = (json!("clean"), command.collect());
    Some(container)
}

/// A listener for clients.
pub struct Listener<'a> {
    pub name: &'a str,
    pub port: u16,
    pub is_tls: bool,
    pub authentication: Authentication,
    /// Its entry in `spec.kafka.listeners`.
    pub spec: &'a Value,
}

/// The name of the claim of a node's volume.
pub fn claim_name(volume: &str, node: &str) -> String {
    format!("{volume}-{node}")
}

pub fn container_security() -> Value {
    json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } })
}

pub fn pod_security() -> Value {
    json!({
        "runAsNonRoot": true,
        "runAsUser": USER,
        "fsGroup": 0,
        "seccompProfile": { "type": "RuntimeDefault" },
    })
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::specs::shape;
    use quorate_reconciler::{Founding, NodePool};
    use std::sync::Mutex;

    /// Writes Secrets until none is due on this day. Returns their names.
    pub fn settle(cluster: &ClusterSpec<'_>, secrets: &mut Secrets, day: u64) -> Vec<String> {
        let mut names = Vec::new();
        loop {
            let due = ClusterSpec { secrets, ..cluster.clone() }.due_secrets(day * 86_400).unwrap();
            if due.is_empty() {
                return names;
            }
            for content in due {
                let name = content.name.clone();
                assert!(!names.contains(&name), "{name} is written twice");
                secrets.insert(name.clone(), content.into_secret(secrets.get(&name)));
                names.push(name);
            }
        }
    }

    /// Calls the function with a cluster of broker 0 and controllers 1 and 2, after `change` has changed it.
    pub fn with_cluster<T>(
        change: impl Fn(&mut Value, &mut Observed),
        read: impl Fn(&ClusterSpec<'_>) -> T,
    ) -> T {
        let mut kafka = json!({
            "kafka": {
                "listeners": [{ "name": "plain", "port": 9092, "type": "internal", "tls": false }],
                "rack": { "topologyKey": "topology.kubernetes.io/zone" },
                "config": { "min.insync.replicas": 2, "node.id": 99, "a": "x\ny=1" },
            },
            "cruiseControl": {},
        });
        let disks =
            json!([{ "id": 0, "type": "persistent-claim", "size": "1Gi", "class": "fast" }]);
        let brokers =
            json!({ "roles": ["broker"], "storage": { "type": "jbod", "volumes": disks } });
        let controllers = json!({ "roles": ["controller"], "storage": { "type": "ephemeral" } });
        let mut seen = Observed::default();
        for (name, spec, ids) in [("b", &brokers, &[0][..]), ("c", &controllers, &[1, 2])] {
            let mut pool = NodePool::default();
            pool.status.node_ids = ids.iter().copied().map(NodeId).collect();
            seen.pools.insert(name.to_owned(), pool);
            seen.queue.shapes.insert(name.to_owned(), shape(spec));
        }
        seen.queue.kafka_version = Some("4.4.0".to_owned());
        seen.queue.founding = Founding::Voters([NodeId(1), NodeId(2)].into());
        change(&mut kafka, &mut seen);
        let pools = [("b", &brokers), ("c", &controllers)].into();
        let images = Images { quorate: "quorate".into(), kafka: "kafka".into() };
        let (name, namespace, uid) = ("my", "ns", "5f0c");
        let none = Secrets::new();
        let (kafka, seen, images) = (&kafka, &seen, &images);
        let cluster = ClusterSpec {
            name,
            namespace,
            uid,
            formatted_id: None,
            kafka,
            pools,
            seen,
            images,
            secrets: &none,
            exposure: &Exposure::default(),
        };
        // All tests have the same certificates, so that only `change` changes a pod.
        static SECRETS: Mutex<Secrets> = Mutex::new(Secrets::new());
        let secrets = {
            let mut shared = SECRETS.lock().unwrap();
            settle(&cluster, &mut shared, 1);
            shared.clone()
        };
        read(&ClusterSpec { secrets: &secrets, ..cluster })
    }

    #[test]
    fn broker_has_strimzis_names_and_own_settings() {
        with_cluster(
            |_, _| {},
            |cluster| {
                let objects = cluster.node(NodeId(0)).expect("it is in a pool");
                let names: Vec<_> =
                    objects.iter().map(|it| it["metadata"]["name"].clone()).collect();
                assert_eq!(names, ["my-b-0", "data-0-my-b-0", "my-b-0"]);
                assert_eq!(objects[1]["spec"]["storageClassName"], "fast");
                assert_eq!(objects[2]["spec"]["containers"][0]["image"], "kafka:4.4.0");
                assert_eq!(
                    objects[2]["metadata"]["annotations"][FILE_CONTROLLERS],
                    "my-c-1,my-c-2"
                );
                let text = objects[0]["data"]["server.properties"].as_str().expect("it is text");
                for line in [
                    "node.id=0",
                    "min.insync.replicas=2",
                    "a=x\\u000ay=1",
                    "log.dirs=/var/lib/kafka/data-0/kafka-log0",
                    "advertised.listeners=REPLICATION-9091://my-b-0.my-kafka-brokers.ns.svc:9091,\
                 PLAIN-9092://my-b-0.my-kafka-brokers.ns.svc:9092",
                    "controller.quorum.bootstrap.servers=my-c-1.my-kafka-brokers.ns.svc:9090,\
                 my-c-2.my-kafka-brokers.ns.svc:9090",
                ] {
                    assert!(text.lines().any(|it| it == line), "{line} is missing in\n{text}");
                }
                assert!(cluster.node(NodeId(7)).is_none());
            },
        );
    }

    #[test]
    fn only_a_new_cluster_has_first_voters() {
        let argument = |it: &ClusterSpec<'_>| {
            it.voters()["data"][FORMAT_ARGUMENT].as_str().unwrap().to_owned()
        };
        let first = with_cluster(|_, _| {}, argument);
        let ids: Vec<&str> = first.split(',').filter_map(|it| it.rsplit(':').next()).collect();
        assert!(
            first.starts_with("--initial-controllers=1@") && ids.len() == 2 && ids[0] != ids[1],
            "{first}"
        );
        assert_eq!(
            with_cluster(|_, seen| seen.queue.founding = Founding::Done, argument),
            "--no-initial-controllers"
        );
    }

    #[test]
    fn status_keeps_a_cluster_id_that_nothing_else_has() {
        let report =
            |_: &mut Value, seen: &mut Observed| seen.strimzi.cluster_id = Some("id".into());
        assert_eq!(with_cluster(report, |it| it.status())["clusterId"], "id");
    }

    #[test]
    fn only_brokers_delete_old_copies_of_the_metadata_log() {
        let with_second_volume = |_: &mut Value, seen: &mut Observed| {
            for shape in seen.queue.shapes.values_mut() {
                shape.volumes.push(Volume { name: Volume::name_of(1), claim: None });
            }
        };
        let command = |cluster: &ClusterSpec<'_>, id| {
            let mut pod = cluster.node(NodeId(id)).unwrap().pop().unwrap();
            pod["spec"]["initContainers"]
                .as_array_mut()
                .unwrap()
                .get(1)
                .map(|it| it["command"].clone())
        };
        let old = "/var/lib/kafka/data-1/kafka-log0/__cluster_metadata-0";
        let commands = with_cluster(with_second_volume, |it| [0, 1].map(|id| command(it, id)));
        assert_eq!(commands, [Some(json!(["/bin/rm", "-rf", old])), None]);
        assert_eq!(with_cluster(|_, _| {}, |it| command(it, 0)), None);
    }

    /// The nodes among 0 and 1 that need a restart after this change.
    pub fn restarted(change: impl Fn(&mut Value, &mut Observed)) -> Vec<i32> {
        let needs_restart = |id: &i32| {
            let pod = with_cluster(|_, _| {}, |it| it.node(NodeId(*id)).unwrap().pop().unwrap());
            let pod: Pod = serde_json::from_value(pod).unwrap();
            with_cluster(&change, |it| !it.is_current(NodeId(*id), &pod))
        };
        [0, 1].into_iter().filter(needs_restart).collect()
    }

    #[test]
    fn nodes_restart_only_for_what_they_must() {
        assert!(restarted(|_, _| {}).is_empty(), "a new pod would be restarted again and again");
        let set = |name: &'static str| {
            restarted(move |kafka, _| kafka["kafka"]["config"][name] = json!(3))
        };
        assert!(set("min.insync.replicas").is_empty() && set("log.retention.ms").is_empty());
        assert_eq!(set("group.initial.rebalance.delay.ms"), [0]);
        assert_eq!(set("controller.quorum.fetch.timeout.ms"), [0, 1]);
        let without = |kafka: &mut Value, _: &mut Observed| {
            kafka["kafka"]["config"].as_object_mut().unwrap().remove("min.insync.replicas");
        };
        assert_eq!(restarted(without), [0, 1]);
        assert_eq!(restarted(|_, seen| seen.queue.kafka_version = Some("4.3.1".to_owned())), [0]);
        let grown = restarted(|_, seen| {
            seen.queue.founding = Founding::Done;
            seen.pools.get_mut("c").unwrap().status.node_ids.insert(NodeId(3));
            seen.queue.shapes.get_mut("b").unwrap().volumes[0].claim.as_mut().unwrap().bytes *= 2;
        });
        assert!(grown.is_empty(), "{grown:?}");
    }
}
