//! The manifests that all nodes of a cluster share: services, the disruption budget, the first voters, and the balancer.

use crate::authority::Purpose;
use crate::identities::{BALANCER_ACCOUNTS, balancer_name, balancer_secrets};
use crate::listeners::Access;
use crate::manifests::{
    CONFIGURATION, CONTROLLER_PORT, ClusterSpec, REPLICATION_PORT, container_security, pod_security,
};
use crate::objects::{
    BROKER_ROLE, CLUSTER, COMPONENT, CONTROL_PLANE, REPLICATION, REST_API, REVISION, hash,
};
use crate::security::{CHECKS_NAMES, key_store_settings, secret_volume, trust_store_settings};
use quorate_config::table::row;
use quorate_reconciler::Founding;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const BALANCER_PORT: u16 = 9090;
/// Where the balancer finds its users.
const ACCOUNTS: &str = "/etc/accounts";
/// The key of the argument that tells how an empty controller is formatted.
pub const FORMAT_ARGUMENT: &str = "argument";

impl ClusterSpec<'_> {
    /// The shared objects. The balancer is among them if the resource wants one.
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
        brokers[BROKER_ROLE] = json!("true");
        let mut ports = vec![port(REPLICATION, REPLICATION_PORT)];
        let internal = self.listeners().filter(|it| it.access() == Access::Internal);
        ports.extend(internal.map(|it| port(&format!("tcp-{}", it.name), it.port)));
        let mut objects = vec![
            // Nodes find each other before they are ready.
            service(
                self.nodes_service(),
                json!({
                    "clusterIP": "None",
                    "publishNotReadyAddresses": true,
                    "selector": selector,
                    "ports": [port(CONTROL_PLANE, CONTROLLER_PORT), port(REPLICATION, REPLICATION_PORT)],
                }),
            ),
            service(
                self.bootstrap_service(),
                json!({
                    "selector": brokers,
                    "ports": ports,
                }),
            ),
            self.disruption_budget(),
            self.network_policy(),
        ];
        let has_secrets =
            balancer_secrets(self.name).iter().all(|it| self.secrets.contains_key(it));
        if self.kafka.get("cruiseControl").is_some() && has_secrets {
            objects.extend(self.customize_balancer(self.balancer()));
        }
        let objects = objects.into_iter().map(|it| with_revision(self.customize_shared(it)));
        [self.voters()].into_iter().chain(objects).collect()
    }

    /// The part of the `Kafka` resource's status that follows from the specs.
    pub fn status(&self) -> Value {
        let listeners = self.listeners().map(|it| self.listener_status(&it));
        let pools = self.pools.keys().map(|name| json!({ "name": name }));
        json!({
            "clusterId": self.cluster_id(),
            "listeners": listeners.collect::<Vec<_>>(),
            "kafkaNodePools": pools.collect::<Vec<_>>(),
        })
    }

    fn balancer(&self) -> [Value; 2] {
        let name = balancer_name(self.name);
        let brokers = self.addresses(|it| it.is_broker, REPLICATION_PORT);
        let settings = [
            ("bootstrap.servers", brokers.join(",")),
            ("webserver.http.address", "0.0.0.0".to_owned()),
            ("webserver.http.port", BALANCER_PORT.to_string()),
            ("webserver.ssl.enable", "true".to_owned()),
            ("webserver.security.enable", "true".to_owned()),
            ("webserver.auth.credentials.file", format!("{ACCOUNTS}/{BALANCER_ACCOUNTS}")),
        ];
        let mut text =
            settings.map(|(name, value)| format!("{}={value}\n", row(name).name)).concat();
        text.push_str(&format!("security.protocol=SSL\n{}={}\n", CHECKS_NAMES.0, CHECKS_NAMES.1));
        // The balancer reads these files again when they are renewed.
        for (name, value) in key_store_settings() {
            text.push_str(&format!("{name}={value}\nwebserver.{name}={value}\n"));
        }
        for (name, value) in trust_store_settings(Purpose::Cluster) {
            text.push_str(&format!("{name}={value}\n"));
        }
        let [certificate, accounts] = balancer_secrets(self.name);
        let configuration = (
            json!({ "name": "configuration", "configMap": { "name": name } }),
            json!({ "name": "configuration", "mountPath": CONFIGURATION }),
        );
        let (volumes, mounts): (Vec<Value>, Vec<Value>) =
            [configuration, secret_volume("accounts", &accounts, ACCOUNTS)]
                .into_iter()
                .chain(self.certificate_volumes(&certificate))
                .unzip();
        let file = format!("{CONFIGURATION}/balancer.properties");
        let container = json!({
            "name": "cruise-control",
            "image": self.images.quorate,
            "command": ["/usr/local/bin/quorate", "balancer", file],
            "ports": [{ "name": REST_API, "containerPort": BALANCER_PORT }],
            "volumeMounts": mounts,
            "securityContext": container_security(),
        });
        // It reads its users only at its start.
        let version =
            self.secrets.get(&accounts).and_then(|it| it.metadata.resource_version.as_deref());
        let annotations = json!({ "quorate.io/accounts": version.unwrap_or_default() });
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name, "labels": self.labels("cruise-control"), "annotations": annotations },
            "spec": {
                "containers": [container],
                "volumes": volumes,
                "securityContext": pod_security(),
            },
        });
        [self.configuration(&name, "balancer.properties", &text), pod]
    }

    /// Kubernetes evicts one node at a time. For pods that no Kubernetes controller manages, a budget must name the number that stays.
    fn disruption_budget(&self) -> Value {
        json!({
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": { "name": format!("{}-kafka", self.name), "labels": self.labels("kafka") },
            "spec": {
                "minAvailable": self.pods_that_stay(1),
                "selector": { "matchLabels": { CLUSTER: self.name, COMPONENT: "kafka" } },
            },
        })
    }

    /// `minAvailable` of the budget. It also counts pods that have lost their pool. Nothing would replace those, so then all stay.
    pub fn pods_that_stay(&self, spare: usize) -> usize {
        let nodes = BTreeSet::from_iter(self.seen.nodes()).len();
        match self.seen.pods_without_pool().count() {
            0 => nodes.saturating_sub(spare),
            without_pool => nodes + without_pool,
        }
    }

    /// The name of the ConfigMap of [`ClusterSpec::voters`].
    pub fn voters_name(&self) -> String {
        format!("{}-quorate-voters", self.name)
    }

    /// How an empty controller is formatted. A pod reads that at each start. If it were part of the pod, one of the first voters
    /// could lose its volume and get the old directory id again.
    pub fn voters(&self) -> Value {
        let argument = match &self.seen.queue.founding {
            Founding::Voters(ids) => {
                // The directory ids are derived from the uid, so that every node gets the same list.
                let voters = ids.iter().filter_map(|id| {
                    let directory = self.uuid(u64::from(id.0.unsigned_abs()));
                    Some(format!(
                        "{id}@{}:{CONTROLLER_PORT}:{directory}",
                        self.host(&self.node_name(*id)?)
                    ))
                });
                format!("--initial-controllers={}", voters.collect::<Vec<_>>().join(","))
            }
            Founding::Undecided | Founding::Done => "--no-initial-controllers".to_owned(),
        };
        with_revision(self.configuration(&self.voters_name(), FORMAT_ARGUMENT, &argument))
    }
}

/// Adds the annotation that shows whether the stored object is up to date.
pub fn with_revision(mut object: Value) -> Value {
    object["metadata"]["annotations"][REVISION] = json!(format!("{:x}", hash(&object.to_string())));
    object
}
