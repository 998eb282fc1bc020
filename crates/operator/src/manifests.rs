//! The manifests of a cluster's nodes, of its services and of the balancer. Pure: the same resources always give the same text.

use crate::objects::{CLUSTER, COMPONENT, REPLICATION, REST_API, has_role};
use quorate_base::{NodeId, Prng, Uuid};
use quorate_config::table::row;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const CONTROLLER_PORT: u16 = 9090;
/// The listener on which brokers talk to each other.
const REPLICATION_PORT: u16 = 9091;
/// How many services a cluster has.
pub const SERVICES: usize = 2;
const BALANCER_PORT: u16 = 9090;
/// Where a pod finds its configuration.
const CONFIGURATION: &str = "/etc/quorate";
/// Kafka's version if the resource names none.
const DEFAULT_VERSION: &str = "4.4.0";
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

/// A Kafka cluster as its resources describe it.
#[derive(Clone, Debug)]
pub struct ClusterSpec<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    /// The uid of the `Kafka` resource. Kafka's cluster id comes from it.
    pub uid: &'a str,
    /// `spec` of the `Kafka` resource.
    pub kafka: &'a Value,
    /// The pools by name.
    pub pools: BTreeMap<&'a str, PoolSpec<'a>>,
    pub images: &'a Images,
}

/// A node pool.
#[derive(Clone, Debug)]
pub struct PoolSpec<'a> {
    /// `spec` of the `KafkaNodePool`.
    pub spec: &'a Value,
    /// The ids of its nodes.
    pub ids: Vec<NodeId>,
}

impl ClusterSpec<'_> {
    /// The objects of one node, the pod last. `None`: no pool has it.
    pub fn node(&self, id: NodeId) -> Option<Vec<Value>> {
        let (pool_name, pool) = self.pools.iter().find(|(_, it)| it.ids.contains(&id))?;
        let name = self.node_name(pool_name, id);
        let [is_broker, is_controller] = ["broker", "controller"].map(|it| has_role(pool.spec, it));
        let disks = disks(&pool.spec["storage"]);
        let properties = self.properties(id, &name, is_broker, is_controller, &disks);
        let mut objects = vec![self.configuration(&name, "server.properties", &properties)];
        let mut volumes = vec![json!({ "name": "configuration", "configMap": { "name": name } })];
        let mut mounts = vec![json!({ "name": "configuration", "mountPath": CONFIGURATION })];
        for disk in &disks {
            let volume = match &disk.claim {
                None => json!({ "name": disk.name, "emptyDir": {} }),
                Some(spec) => {
                    let claim = format!("{}-{name}", disk.name);
                    objects.push(json!({
                        "apiVersion": "v1",
                        "kind": "PersistentVolumeClaim",
                        "metadata": { "name": claim, "labels": self.labels("kafka") },
                        "spec": spec,
                    }));
                    json!({ "name": disk.name, "persistentVolumeClaim": { "claimName": claim } })
                }
            };
            volumes.push(volume);
            mounts.push(json!({ "name": disk.name, "mountPath": disk.path() }));
        }
        let file = format!("{CONFIGURATION}/server.properties");
        let version = self.kafka["kafka"]["version"].as_str().unwrap_or(DEFAULT_VERSION);
        // Apache Kafka's image has no Quorate controller, and Quorate's image has no broker.
        let (image, mut format, run) = if is_broker {
            let run = json!(["/opt/kafka/bin/kafka-server-start.sh", file]);
            let format = vec!["/opt/kafka/bin/kafka-storage.sh"];
            (format!("{}:{version}", self.images.kafka), format, run)
        } else {
            let run = json!(["/usr/local/bin/quorate", "server", file]);
            (self.images.quorate.clone(), vec!["/usr/local/bin/quorate", "storage"], run)
        };
        let (cluster_id, voters) = (self.cluster_id().to_string(), self.initial_controllers());
        format.extend(["format", "--ignore-formatted", "--cluster-id", &cluster_id]);
        format.extend(["--config", &file]);
        if is_controller {
            let release = self.kafka["kafka"]["metadataVersion"].as_str().unwrap_or(version);
            format.extend(["--release-version", release, "--initial-controllers", &voters]);
        }
        let container = |name: &str, command: Value| {
            json!({
                "name": name,
                "image": image,
                "command": command,
                "volumeMounts": mounts,
                "resources": pool.spec.get("resources").cloned().unwrap_or_else(|| json!({})),
                "securityContext": container_security(),
            })
        };
        let mut main = container("kafka", run);
        main["ports"] = self.ports(is_broker, is_controller);
        let mut labels = self.labels("kafka");
        labels["strimzi.io/pool-name"] = json!(pool_name);
        labels["strimzi.io/broker-role"] = json!(is_broker.to_string());
        labels["strimzi.io/controller-role"] = json!(is_controller.to_string());
        objects.push(json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name, "labels": labels },
            "spec": {
                "hostname": name,
                "subdomain": self.nodes_service(),
                "initContainers": [container("format", json!(format))],
                "containers": [main],
                "volumes": volumes,
                "securityContext": pod_security(),
                "terminationGracePeriodSeconds": 30,
            },
        }));
        Some(objects)
    }

    /// The services, and the balancer if the resource wants one.
    pub fn shared(&self) -> Vec<Value> {
        let service = |name: String, spec: Value| {
            json!({
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": { "name": name, "labels": self.labels("kafka") },
                "spec": spec,
            })
        };
        let port =
            |name: &str, port: u16| json!({ "name": name, "port": port, "targetPort": port });
        let selector = json!({ CLUSTER: self.name, COMPONENT: "kafka" });
        let mut brokers = selector.clone();
        brokers["strimzi.io/broker-role"] = json!("true");
        let mut ports = vec![port(REPLICATION, REPLICATION_PORT)];
        ports.extend(self.listeners().map(|it| port(&format!("tcp-{}", it.name), it.port)));
        let mut objects = vec![
            // Nodes find each other before they are ready.
            service(
                self.nodes_service(),
                json!({
                    "clusterIP": "None",
                    "publishNotReadyAddresses": true,
                    "selector": selector,
                    "ports": [port("tcp-ctrlplane", CONTROLLER_PORT), port(REPLICATION, REPLICATION_PORT)],
                }),
            ),
            service(
                format!("{}-kafka-bootstrap", self.name),
                json!({
                    "selector": brokers,
                    "ports": ports,
                }),
            ),
        ];
        if self.kafka.get("cruiseControl").is_some() {
            objects.extend(self.balancer());
        }
        objects
    }

    /// The part of the `Kafka` resource's status that follows from the specs.
    pub fn status(&self) -> Value {
        let bootstrap = format!("{}-kafka-bootstrap.{}.svc", self.name, self.namespace);
        let listeners = self.listeners().map(|it| {
            json!({
                "name": it.name,
                "bootstrapServers": format!("{bootstrap}:{}", it.port),
                "addresses": [{ "host": bootstrap, "port": it.port }],
            })
        });
        let pools = self.pools.keys().map(|name| json!({ "name": name }));
        json!({
            "clusterId": self.cluster_id().to_string(),
            "listeners": listeners.collect::<Vec<_>>(),
            "kafkaNodePools": pools.collect::<Vec<_>>(),
        })
    }

    fn balancer(&self) -> [Value; 2] {
        let name = format!("{}-cruise-control", self.name);
        let brokers = self.addresses("broker", REPLICATION_PORT);
        let settings = [
            ("bootstrap.servers", brokers.join(",")),
            ("webserver.http.address", "0.0.0.0".to_owned()),
            ("webserver.http.port", BALANCER_PORT.to_string()),
        ];
        let text = settings.map(|(name, value)| format!("{}={value}\n", row(name).name)).concat();
        let file = format!("{CONFIGURATION}/balancer.properties");
        let container = json!({
            "name": "cruise-control",
            "image": self.images.quorate,
            "command": ["/usr/local/bin/quorate", "balancer", file],
            "ports": [{ "name": REST_API, "containerPort": BALANCER_PORT }],
            "volumeMounts": [{ "name": "configuration", "mountPath": CONFIGURATION }],
            "securityContext": container_security(),
        });
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name, "labels": self.labels("cruise-control") },
            "spec": {
                "containers": [container],
                "volumes": [{ "name": "configuration", "configMap": { "name": name } }],
                "securityContext": pod_security(),
            },
        });
        [self.configuration(&name, "balancer.properties", &text), pod]
    }

    fn configuration(&self, name: &str, file: &str, text: &str) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": { "name": name, "labels": self.labels("kafka") },
            "data": { file: text },
        })
    }

    fn labels(&self, component: &str) -> Value {
        json!({
            CLUSTER: self.name,
            "strimzi.io/kind": "Kafka",
            "strimzi.io/name": format!("{}-{component}", self.name),
            COMPONENT: component,
        })
    }

    fn nodes_service(&self) -> String {
        format!("{}-kafka-brokers", self.name)
    }

    /// A node's name in the cluster's DNS.
    fn host(&self, name: &str) -> String {
        format!("{name}.{}.{}.svc", self.nodes_service(), self.namespace)
    }

    /// `host:port` of all nodes with a role.
    fn addresses(&self, role: &str, port: u16) -> Vec<String> {
        let nodes = self.nodes(role).into_iter();
        nodes.map(|(_, name)| format!("{}:{port}", self.host(&name))).collect()
    }

    /// The ids and names of all nodes with a role.
    fn nodes(&self, role: &str) -> Vec<(NodeId, String)> {
        let pools = self.pools.iter().filter(|(_, it)| has_role(it.spec, role));
        let nodes = pools
            .flat_map(|(pool, it)| it.ids.iter().map(move |id| (*id, self.node_name(pool, *id))));
        nodes.collect()
    }

    /// The name of a node's pod and ConfigMap.
    fn node_name(&self, pool: &str, id: NodeId) -> String {
        format!("{}-{pool}-{id}", self.name)
    }

    /// Kafka's id of the cluster.
    pub fn cluster_id(&self) -> Uuid {
        self.uuid(u64::MAX)
    }

    /// The initial voters with the ids of their directories. They follow from the uid, so that every node gets the same
    /// list.
    fn initial_controllers(&self) -> String {
        let voters = self.nodes("controller").into_iter().map(|(id, name)| {
            let directory = self.uuid(u64::from(id.0.unsigned_abs()));
            format!("{id}@{}:{CONTROLLER_PORT}:{directory}", self.host(&name))
        });
        voters.collect::<Vec<_>>().join(",")
    }

    fn uuid(&self, number: u64) -> Uuid {
        // FNV-1a over the uid: the same in every version.
        let hash = self.uid.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        Uuid::random(&mut Prng::new(hash ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
    }

    fn listeners(&self) -> impl Iterator<Item = Listener<'_>> {
        let listeners = self.kafka["kafka"]["listeners"].as_array().into_iter().flatten();
        listeners.filter_map(|it| {
            let port = it["port"].as_u64().and_then(|it| u16::try_from(it).ok())?;
            Some(Listener { name: it["name"].as_str()?, port })
        })
    }

    fn ports(&self, is_broker: bool, is_controller: bool) -> Value {
        let port = |name: &str, port: u16| json!({ "name": name, "containerPort": port });
        let mut ports = Vec::new();
        if is_controller {
            ports.push(port("tcp-ctrlplane", CONTROLLER_PORT));
        }
        if is_broker {
            ports.push(port(REPLICATION, REPLICATION_PORT));
            ports.extend(self.listeners().map(|it| port(&format!("tcp-{}", it.name), it.port)));
        }
        json!(ports)
    }

    /// The text of `server.properties`.
    fn properties(
        &self,
        id: NodeId,
        name: &str,
        is_broker: bool,
        is_controller: bool,
        disks: &[Disk],
    ) -> String {
        let mut all = BTreeMap::new();
        let config = self.kafka["kafka"]["config"].as_object();
        for (key, value) in config.into_iter().flat_map(Map::iter) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            // A line break would begin another setting.
            all.insert(key.replace(['\n', '\r', '='], ""), text.replace(['\n', '\r'], " "));
        }
        let host = self.host(name);
        let mut listeners = Vec::new();
        if is_controller {
            listeners.push(("CONTROLPLANE".to_owned(), CONTROLLER_PORT));
        }
        if is_broker {
            listeners.push(("REPLICATION".to_owned(), REPLICATION_PORT));
            let clients = self.listeners();
            listeners.extend(clients.map(|it| (it.name.to_uppercase(), it.port)));
            all.insert(row("inter.broker.listener.name").name.to_owned(), "REPLICATION".to_owned());
        }
        let at = |host: &str| {
            let texts = listeners.iter().map(|(name, port)| format!("{name}://{host}:{port}"));
            texts.collect::<Vec<_>>().join(",")
        };
        let mut protocols = vec!["CONTROLPLANE:PLAINTEXT".to_owned()];
        let others = listeners.iter().filter(|(name, _)| name != "CONTROLPLANE");
        protocols.extend(others.map(|(name, _)| format!("{name}:PLAINTEXT")));
        let roles = [("broker", is_broker), ("controller", is_controller)];
        let roles = roles.iter().filter(|(_, has)| *has).map(|(role, _)| *role);
        let directories =
            disks.iter().map(|disk| format!("{}/kafka-log{id}", disk.path())).collect::<Vec<_>>();
        let own = [
            ("process.roles", roles.collect::<Vec<_>>().join(",")),
            ("node.id", id.to_string()),
            (
                "controller.quorum.bootstrap.servers",
                self.addresses("controller", CONTROLLER_PORT).join(","),
            ),
            ("controller.listener.names", "CONTROLPLANE".to_owned()),
            ("listeners", at("0.0.0.0")),
            ("advertised.listeners", at(&host)),
            ("listener.security.protocol.map", protocols.join(",")),
            ("log.dirs", directories.join(",")),
        ];
        all.extend(own.map(|(key, value)| (row(key).name.to_owned(), value)));
        all.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
    }
}

/// A listener for clients.
struct Listener<'a> {
    name: &'a str,
    port: u16,
}

/// A volume of a node.
struct Disk {
    /// Strimzi's name of the volume: `data`, or `data-0` for the first of several.
    name: String,
    /// The spec of its claim. `None`: it lives as long as the pod.
    claim: Option<Value>,
}

impl Disk {
    fn path(&self) -> String {
        format!("/var/lib/kafka/{}", self.name)
    }
}

fn disks(storage: &Value) -> Vec<Disk> {
    let disk = |name: String, volume: &Value| {
        let claim = (volume["type"] == "persistent-claim").then(|| {
            let mut spec = json!({
                "accessModes": ["ReadWriteOnce"],
                "resources": { "requests": { "storage": volume["size"] } },
            });
            if let Some(class) = volume.get("class") {
                spec["storageClassName"] = class.clone();
            }
            spec
        });
        Disk { name, claim }
    };
    if storage["type"] != "jbod" {
        return vec![disk("data".to_owned(), storage)];
    }
    let volumes = storage["volumes"].as_array().into_iter().flatten();
    volumes.map(|it| disk(format!("data-{}", it["id"].as_u64().unwrap_or_default()), it)).collect()
}

fn container_security() -> Value {
    json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } })
}

fn pod_security() -> Value {
    json!({
        "runAsNonRoot": true,
        "runAsUser": USER,
        "fsGroup": 0,
        "seccompProfile": { "type": "RuntimeDefault" },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_cluster(check: impl Fn(&ClusterSpec<'_>)) {
        let kafka = json!({
            "kafka": {
                "listeners": [{ "name": "plain", "port": 9092, "type": "internal", "tls": false }],
                "config": { "min.insync.replicas": 2, "node.id": 99, "a\nlog.dirs": "x\ny=1" },
            },
            "cruiseControl": {},
        });
        let disks =
            json!([{ "id": 0, "type": "persistent-claim", "size": "1Gi", "class": "fast" }]);
        let brokers =
            json!({ "roles": ["broker"], "storage": { "type": "jbod", "volumes": disks } });
        let controllers = json!({ "roles": ["controller"], "storage": { "type": "ephemeral" } });
        let pool =
            |spec, ids: &[i32]| PoolSpec { spec, ids: ids.iter().copied().map(NodeId).collect() };
        let pools = [("b", pool(&brokers, &[0])), ("c", pool(&controllers, &[1, 2]))].into();
        let images = Images { quorate: "quorate".into(), kafka: "kafka".into() };
        let (name, namespace, uid) = ("my", "ns", "5f0c");
        check(&ClusterSpec { name, namespace, uid, kafka: &kafka, pools, images: &images });
    }

    #[test]
    fn broker_has_strimzis_names_and_own_settings() {
        with_cluster(|cluster| {
            let objects = cluster.node(NodeId(0)).expect("it is in a pool");
            let names: Vec<_> = objects.iter().map(|it| it["metadata"]["name"].clone()).collect();
            assert_eq!(names, ["my-b-0", "data-0-my-b-0", "my-b-0"]);
            assert_eq!(objects[1]["spec"]["storageClassName"], "fast");
            assert_eq!(objects[2]["spec"]["containers"][0]["image"], "kafka:4.4.0");
            let text = objects[0]["data"]["server.properties"].as_str().expect("it is text");
            for line in [
                "node.id=0",
                "min.insync.replicas=2",
                "alog.dirs=x y=1",
                "log.dirs=/var/lib/kafka/data-0/kafka-log0",
                "advertised.listeners=REPLICATION://my-b-0.my-kafka-brokers.ns.svc:9091,\
                 PLAIN://my-b-0.my-kafka-brokers.ns.svc:9092",
                "controller.quorum.bootstrap.servers=my-c-1.my-kafka-brokers.ns.svc:9090,\
                 my-c-2.my-kafka-brokers.ns.svc:9090",
            ] {
                assert!(text.lines().any(|it| it == line), "{line} is missing in\n{text}");
            }
            assert!(cluster.node(NodeId(7)).is_none());
        });
    }

    #[test]
    fn all_controllers_are_formatted_with_the_same_voters() {
        with_cluster(|cluster| {
            let format = |id| {
                let objects = cluster.node(NodeId(id)).expect("it is in a pool");
                objects.last().expect("a pod")["spec"]["initContainers"][0]["command"].clone()
            };
            assert_eq!(format(1), format(2));
            let voters = format(1).as_array().and_then(|it| it.last().cloned());
            let voters = voters.as_ref().and_then(Value::as_str).expect("a list").to_owned();
            let ids: Vec<&str> = voters.split(',').filter_map(|it| it.rsplit(':').next()).collect();
            assert!(ids.len() == 2 && ids[0] != ids[1], "{voters}");
        });
    }
}
