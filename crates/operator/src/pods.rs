//! The pods of a Kafka cluster, and the addresses of their processes.

use crate::objects::{CLUSTER, COMPONENT, CONTROL_PLANE, REPLICATION, REST_API, node_of};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_base::NodeId;
use quorate_reconciler::Volume;
use std::collections::BTreeMap;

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
                Some("kafka") => {
                    sorted.nodes.extend(node_of(&pod.name_any()).map(|id| (id, pod.clone())))
                }
                _ => {}
            }
        }
        sorted
    }

    /// `host:port` of the brokers that can respond.
    pub fn brokers(&self) -> BTreeMap<NodeId, String> {
        self.nodes.iter().filter_map(|(id, pod)| Some((*id, address(pod, REPLICATION)?))).collect()
    }

    /// `host:port` of the controllers that can respond.
    pub fn controllers(&self) -> Vec<String> {
        self.nodes.values().filter_map(|pod| address(pod, CONTROL_PLANE)).collect()
    }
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

/// The command of the init container with this name, as long as the pod has not started.
pub fn pending_command<'a>(pod: &'a Pod, name: &str) -> Option<&'a [String]> {
    pod.status.as_ref().filter(|it| it.phase.as_deref() == Some("Pending"))?;
    let containers = pod.spec.as_ref()?.init_containers.as_ref()?;
    containers.iter().find(|it| it.name == name)?.command.as_deref()
}

/// The names of the volumes with a node's logs, in the order of their mounts.
pub fn data_volumes(pod: &Pod) -> Vec<&str> {
    let main = pod.spec.iter().flat_map(|it| it.containers.iter().take(1));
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
