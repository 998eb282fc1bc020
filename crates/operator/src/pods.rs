//! The pods of a Kafka cluster, and the addresses of their processes.

use crate::objects::{
    BROKER_ROLE, CLUSTER, COMPONENT, CONTROL_PLANE, POD_NAME, REPLICATION, REST_API, node_of,
};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_base::NodeId;
use quorate_reconciler::Volume;
use std::collections::{BTreeMap, BTreeSet};

/// A kubelet that works needs less than this after a pod's grace period.
const OVERDUE_MS: i64 = 30_000;
/// The name of the container that runs a node. Strimzi has the same.
pub const NODE_CONTAINER: &str = "kafka";

/// The pods of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Pods {
    /// The pods of brokers and controllers.
    pub nodes: BTreeMap<NodeId, Pod>,
    /// Whether the balancer has a pod.
    pub has_balancer: bool,
    /// That pod.
    pub balancer_pod: Option<Pod>,
    /// `host:port` of the balancer.
    pub balancer: Option<String>,
}

impl Pods {
    /// Sorts the pods of a cluster.
    pub fn new(pods: &[Pod]) -> Pods {
        let mut sorted = Pods::default();
        for pod in pods {
            let label = |key: &str| pod.labels().get(key).map(String::as_str);
            match label(COMPONENT) {
                // Strimzi's Cruise Control has pods with other names.
                Some(name @ "cruise-control") if pod.name_any().ends_with(name) => {
                    sorted.has_balancer = true;
                    sorted.balancer_pod = Some(pod.clone());
                    sorted.balancer = sorted.balancer.or_else(|| address(pod, REST_API));
                }
                Some("kafka") if !is_copy(pod) => {
                    sorted.nodes.extend(node_of(&pod.name_any()).map(|id| (id, pod.clone())))
                }
                _ => {}
            }
        }
        sorted
    }

    /// The nodes whose deleted pod should have ended a while ago.
    pub fn overdue(&self, now_ms: i64) -> BTreeSet<NodeId> {
        self.matching(|pod| {
            let end = pod.metadata.deletion_timestamp.as_ref();
            end.is_some_and(|it| it.0.as_millisecond() + OVERDUE_MS < now_ms)
        })
    }

    /// The brokers whose pod has a Kubernetes node, and has not got this label from it.
    pub fn brokers_without(&self, label: &str) -> BTreeSet<NodeId> {
        self.matching(|pod| {
            pod.labels().get(BROKER_ROLE).is_some_and(|it| it == "true")
                && pod.spec.as_ref().is_some_and(|it| it.node_name.is_some())
                && !pod.labels().contains_key(label)
        })
    }

    fn matching(&self, is_wanted: impl Fn(&Pod) -> bool) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|(_, pod)| is_wanted(pod)).map(|(id, _)| *id).collect()
    }

    /// `host:port` of the brokers that can respond.
    pub fn brokers(&self) -> BTreeMap<NodeId, String> {
        self.nodes.iter().filter_map(|(id, pod)| Some((*id, address(pod, REPLICATION)?))).collect()
    }

    /// `host:port` of the controllers that can respond.
    pub fn controllers(&self) -> BTreeMap<NodeId, String> {
        self.nodes
            .iter()
            .filter_map(|(id, pod)| Some((*id, address(pod, CONTROL_PLANE)?)))
            .collect()
    }
}

/// Whether a pod only has the labels of a node, such as `debug-0`.
fn is_copy(pod: &Pod) -> bool {
    let (name, labels) = (pod.name_any(), pod.labels());
    labels.get(POD_NAME).is_some_and(|it| *it != name)
        || labels.get(CLUSTER).is_some_and(|it| !name.starts_with(&format!("{it}-")))
}

/// Whether Kubernetes finds a pod ready.
pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|it| it.conditions.iter().flatten());
    conditions.any(|it| it.type_ == "Ready" && it.status == "True")
}

/// Whether the kubelet has given up on a pod, for example after an eviction. Its containers never start again.
pub fn has_ended(pod: &Pod) -> bool {
    matches!(pod.status.as_ref().and_then(|it| it.phase.as_deref()), Some("Failed" | "Succeeded"))
}

/// Whether a pod has not started yet.
pub fn is_pending(pod: &Pod) -> bool {
    pod.status.as_ref().and_then(|it| it.phase.as_deref()) == Some("Pending")
}

/// The names of the volumes with a node's logs, in the order of their mounts.
pub fn data_volumes(pod: &Pod) -> Vec<&str> {
    // A service mesh may put its container first.
    let main = pod.spec.iter().flat_map(|it| &it.containers).filter(|it| it.name == NODE_CONTAINER);
    main.flat_map(|it| it.volume_mounts.iter().flatten())
        .filter(|it| Volume::is_name(&it.name) && it.mount_path == Volume::mount_path(&it.name))
        .map(|it| it.name.as_str())
        .collect()
}

/// `host:port` of a named port.
fn address(pod: &Pod, port: &str) -> Option<String> {
    let ip = pod.status.as_ref()?.pod_ip.as_ref()?;
    let ports = pod.spec.as_ref()?.containers.iter().flat_map(|it| it.ports.iter().flatten());
    let port = ports.into_iter().find(|it| it.name.as_deref() == Some(port))?.container_port;
    Some(if ip.contains(':') { format!("[{ip}]:{port}") } else { format!("{ip}:{port}") })
}

/// Selects the objects of a cluster.
pub fn selector(cluster: &str) -> String {
    format!("{CLUSTER}={cluster}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::tests::with_cluster;
    use serde_json::{Value, from_value, json};

    fn edited(edit: impl Fn(&mut Value)) -> Pod {
        let mut pod = with_cluster(|_, _| {}, |it| it.node(NodeId(0)).unwrap().pop().unwrap());
        edit(&mut pod);
        from_value(pod).unwrap()
    }

    #[test]
    fn webhook_hides_no_volume_and_causes_no_restart() {
        let pod = edited(|pod| {
            for list in ["containers", "initContainers"] {
                let all = pod["spec"][list].as_array_mut().unwrap();
                all[0]["command"] = json!(["/wrapper"]);
                all.insert(0, json!({ "name": "proxy" }));
            }
            pod["status"] = json!({ "phase": "Pending" });
        });
        assert_eq!(data_volumes(&pod), ["data-0"]);
        assert!(with_cluster(|_, _| {}, |it| it.is_current(NodeId(0), &pod)));
    }

    #[test]
    fn copy_of_a_pod_is_no_node() {
        let nodes = |(name, label): (&str, &str)| {
            let pod = edited(|pod| {
                pod["metadata"]["name"] = json!(name);
                pod["metadata"]["labels"][POD_NAME] = json!(label);
            });
            Pods::new(&[pod]).nodes.len()
        };
        let pods = [("my-b-0", "my-b-0"), ("my-b-0-copy-1", "my-b-0"), ("tools-0", "tools-0")];
        assert_eq!(pods.map(nodes), [1, 0, 0]);
    }
}
