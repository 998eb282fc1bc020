//! Strimzi's resources and the stored queue, as Kubernetes objects.

use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind};
use kube::{Client, ResourceExt};
use quorate_base::NodeId;

/// The label that names a resource's Kafka cluster.
pub const CLUSTER: &str = "strimzi.io/cluster";
/// The label that tells what a pod runs.
pub const COMPONENT: &str = "strimzi.io/component-type";
/// The name of the port on which brokers talk to each other.
pub const REPLICATION: &str = "tcp-replication";
/// The name of the port of controllers.
pub const CONTROL_PLANE: &str = "tcp-ctrlplane";
/// The label that tells whether a pod runs a broker.
pub const BROKER_ROLE: &str = "strimzi.io/broker-role";
/// The label of a pod with its own name, by which the Service of one broker selects it.
pub const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
/// The annotation with a hash of what the operator wanted when it wrote an object.
pub const REVISION: &str = "quorate.io/revision";
/// The annotation of a pod with a hash of the command that formats its volumes. A webhook may change the command itself.
pub const FORMAT: &str = "quorate.io/format";
/// The annotation of a pod with the dynamic settings that its file has too.
pub const FILE_SETTINGS: &str = "quorate.io/file-settings";
/// The annotation of a pod with the end of the certificate that it read at its start, in seconds since 1970.
pub const CERTIFICATE_END: &str = "quorate.io/certificate-end";
/// The annotation of a broker's pod with a hash of the key that has signed its certificate.
pub const CERTIFICATE_ISSUER: &str = "quorate.io/certificate-issuer";
/// The annotation of a pod with the names of the controllers whose addresses its file has.
pub const FILE_CONTROLLERS: &str = "quorate.io/file-controllers";
/// The annotation of a claim with the cluster id that its volume is formatted with.
pub const CLUSTER_ID: &str = "quorate.io/cluster-id";
/// The annotation of a claim with the roles of its node. A pool's spec may ask for a change that was refused.
pub const ROLES: &str = "quorate.io/roles";
/// The annotation of a claim whose node was removed by a scale-down.
pub const REMOVED: &str = "quorate.io/removed";
/// The annotation of the claim on which a controller with JBOD volumes has its metadata log.
pub const METADATA_LOG: &str = "quorate.io/metadata-log";
/// The finalizer that keeps a deleted pool until its nodes are removed.
pub const FINALIZER: &str = "quorate.io/remove-nodes";
/// The name of the port of the balancer's REST API.
pub const REST_API: &str = "rest-api";
/// The annotation with a user's command to a `KafkaRebalance`.
pub const COMMAND: &str = "strimzi.io/rebalance";
/// The annotation of a `KafkaRebalance` whose proposals need no approval.
pub const AUTO_APPROVAL: &str = "strimzi.io/rebalance-auto-approval";
/// The annotation of a pod that is restarted with new volumes.
pub const DELETE_CLAIMS: &str = "strimzi.io/delete-pod-and-pvc";
/// The annotation with which a user pauses a resource.
pub const PAUSE: &str = "strimzi.io/pause-reconciliation";
/// The annotation with which a user takes a cluster over from Strimzi, and hands it back.
pub const ADOPTION: &str = "quorate.io/adoption";
/// An annotation that only Strimzi's pods have.
pub const STRIMZI_REVISION: &str = "strimzi.io/revision";
/// The name under which the API server lists this operator's fields.
pub const MANAGER: &str = "quorate-operator";
/// The key of the queue in its ConfigMap.
pub const QUEUE: &str = "queue";

/// The kinds that the operator reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Kafka,
    KafkaNodePool,
    KafkaRebalance,
    KafkaTopic,
    KafkaUser,
}

impl Kind {
    /// Its name in manifests.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Kafka => "Kafka",
            Kind::KafkaNodePool => "KafkaNodePool",
            Kind::KafkaRebalance => "KafkaRebalance",
            Kind::KafkaTopic => "KafkaTopic",
            Kind::KafkaUser => "KafkaUser",
        }
    }

    /// How the API server names it.
    pub fn resource(self) -> ApiResource {
        let plural = match self {
            Kind::Kafka => "kafkas",
            Kind::KafkaNodePool => "kafkanodepools",
            Kind::KafkaRebalance => "kafkarebalances",
            Kind::KafkaTopic => "kafkatopics",
            Kind::KafkaUser => "kafkausers",
        };
        let kind = GroupVersionKind::gvk("kafka.strimzi.io", "v1", self.name());
        ApiResource::from_gvk_with_plural(&kind, plural)
    }

    /// The resources of this kind in a namespace.
    pub fn api(self, client: &Client, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(client.clone(), namespace, &self.resource())
    }
}

/// The name of the ConfigMap with a cluster's queue.
pub fn queue_name(cluster: &str) -> String {
    format!("{cluster}-quorate-queue")
}

/// The name of the `KafkaRebalance` that the operator creates in this mode. Strimzi's operator uses the same.
pub fn auto_rebalance_name(cluster: &str, mode: &str) -> String {
    format!("{cluster}-auto-rebalancing-{mode}")
}

/// The uid; empty for an object that was never stored.
pub fn uid(object: &DynamicObject) -> String {
    object.uid().unwrap_or_default()
}

/// An annotation of an object.
pub fn annotation<'a>(object: &'a impl ResourceExt, key: &str) -> Option<&'a str> {
    object.annotations().get(key).map(String::as_str)
}

/// Whether an annotation is `true`, in any case, as in Strimzi.
pub fn is_set(object: &impl ResourceExt, key: &str) -> bool {
    annotation(object, key).is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// The node that a pod or claim belongs to: the number at the end of its name.
pub fn node_of(name: &str) -> Option<NodeId> {
    name.rsplit_once('-').and_then(|(_, id)| id.parse().ok()).and_then(NodeId::known)
}

/// FNV-1a: the same in every version.
pub fn hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Node ids in an annotation of Strimzi, such as `[3, 7-9]`. Ids that are not numbers are ignored.
pub fn node_ids(text: &str) -> Vec<NodeId> {
    /// More ids than any pool has. The annotation comes from users.
    const IDS_MAX: usize = 10_000;
    let ids = ranges(text).flatten().flat_map(|(first, last)| {
        let step = if first <= last { 1 } else { -1 };
        (0..=(last - first).abs()).map(move |it| NodeId(first + it * step))
    });
    ids.take(IDS_MAX).collect()
}

/// Whether [`node_ids`] ignores nothing in this text.
pub fn has_only_ids(text: &str) -> bool {
    ranges(text).all(|it| it.is_some())
}

/// The first and the last id of each entry. `None` for an entry that cannot be read.
fn ranges(text: &str) -> impl Iterator<Item = Option<(i32, i32)>> {
    let entries = text.trim().trim_start_matches('[').trim_end_matches(']').split(',');
    entries.filter(|it| !it.trim().is_empty()).map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let id = |text: &str| text.trim().parse().ok().filter(|it| *it >= 0);
        id(first).zip(id(last))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotations_list_ids_and_ranges() {
        assert_eq!(node_ids("[3, 7-9]"), [3, 7, 8, 9].map(NodeId));
        assert_eq!(node_ids("[9-7]"), [9, 8, 7].map(NodeId));
        assert_eq!(node_ids("[x, -1, 99999999999, 2]"), [NodeId(2)]);
        assert_eq!(node_ids("[70000-2147483647]")[..2], [70_000, 70_001].map(NodeId));
        assert!(node_ids("").is_empty());
    }
}

#[cfg(test)]
#[test]
fn annotation_is_true_in_any_case() {
    let is_paused = |value| {
        let object = serde_json::json!({ "metadata": { "annotations": { PAUSE: value } } });
        is_set(&serde_json::from_value::<DynamicObject>(object).unwrap(), PAUSE)
    };
    assert_eq!(["true", "True", "false"].map(is_paused), [true, true, false]);
}
