//! The fields of Strimzi's resources that have an effect. Any other field gets a warning, and our definitions of the resources are made
//! from this table. A test compares it with Strimzi's definitions.
//!
//! The table also allows words that the operator does not support. So a resource that Strimzi accepts gets a condition, and no error.

use Type::{
    Anything, AtLeast, Between, Closed, Flag, Integer, List, Map, Matching, Number, Object, OneOf,
    Quantity, Several, Text,
};

/// What a field may hold.
#[derive(Clone, Copy)]
pub enum Type {
    Flag,
    Text,
    /// A text that matches this regular expression.
    Matching(&'static str),
    OneOf(&'static [&'static str]),
    Integer,
    AtLeast(i64),
    Between(i64, i64),
    /// Not negative, and it may have a fraction.
    Number,
    /// An amount such as `2` or `512Mi`.
    Quantity,
    List(&'static Type),
    /// A list that is not empty.
    Several(&'static Type),
    /// An object with any keys.
    Map(&'static Type),
    /// An object whose content is not checked.
    Anything,
    /// Kubernetes keeps other fields, so that the operator can warn about them.
    Object(&'static [Field]),
    /// Kubernetes refuses other fields.
    Closed(&'static [Field]),
}

/// A field of an object.
#[derive(Clone, Copy)]
pub struct Field {
    pub name: &'static str,
    pub holds: Type,
    pub is_required: bool,
}

const fn optional(name: &'static str, holds: Type) -> Field {
    Field { name, holds, is_required: false }
}

const fn required(name: &'static str, holds: Type) -> Field {
    Field { name, holds, is_required: true }
}

// Kafka

pub const KAFKA: &[Field] = &[
    required("kafka", Object(KAFKA_KAFKA)),
    optional("cruiseControl", Object(BALANCER)),
    optional("clusterCa", Object(AUTHORITY)),
    optional("clientsCa", Object(AUTHORITY)),
    optional("entityOperator", Object(ENTITIES)),
];
pub const KAFKA_KAFKA: &[Field] = &[
    optional("version", Text),
    optional("metadataVersion", Text),
    required("listeners", Several(&Object(LISTENER))),
    optional("config", Anything),
    optional("authorization", Object(AUTHORIZATION)),
    optional("rack", Object(RACK)),
    optional("template", Object(KAFKA_TEMPLATE)),
    optional("jvmOptions", Object(JVM)),
];
const LISTENER_TYPES: &[&str] =
    &["internal", "cluster-ip", "nodeport", "loadbalancer", "ingress", "route", "tlsroute"];
pub const LISTENER: &[Field] = &[
    required("name", Matching("^[a-z0-9]{1,11}$")),
    required("port", AtLeast(9092)),
    required("type", OneOf(LISTENER_TYPES)),
    required("tls", Flag),
    optional("authentication", Object(LOGIN)),
    optional("networkPolicyPeers", List(&Anything)),
    optional("configuration", Object(LISTENER_SETTINGS)),
];
const ADDRESS_TYPES: &[&str] =
    &["ExternalDNS", "ExternalIP", "InternalDNS", "InternalIP", "Hostname"];
/// A listener's `configuration`. The order matters: an internal listener has only the first fields, and each further type has more.
pub const LISTENER_SETTINGS: &[Field] = &[
    optional("brokerCertChainAndKey", Closed(OWN_CERTIFICATE)),
    optional("bootstrap", Object(LISTENER_BOOTSTRAP)),
    optional("brokers", List(&Object(LISTENER_BROKER))),
    optional("maxConnections", Integer),
    optional("maxConnectionCreationRate", Integer),
    optional("advertisedHostTemplate", Text),
    optional("advertisedPortTemplate", Text),
    optional("useServiceDnsDomain", Flag),
    optional("ipFamilyPolicy", OneOf(&["SingleStack", "PreferDualStack", "RequireDualStack"])),
    optional("ipFamilies", List(&OneOf(&["IPv4", "IPv6"]))),
    optional("publishNotReadyAddresses", Flag),
    optional("perBrokerAnnotationsTemplate", Map(&Text)),
    optional("perBrokerLabelsTemplate", Map(&Text)),
    optional("externalTrafficPolicy", OneOf(&["Cluster", "Local"])),
    optional("preferredNodePortAddressType", OneOf(ADDRESS_TYPES)),
    optional("class", Text),
    optional("loadBalancerSourceRanges", List(&Text)),
    optional("allocateLoadBalancerNodePorts", Flag),
    optional("finalizers", List(&Text)),
    optional("createBootstrapService", Flag),
];
/// In the same order.
pub const LISTENER_BOOTSTRAP: &[Field] = &[
    optional("alternativeNames", List(&Text)),
    optional("annotations", Map(&Text)),
    optional("labels", Map(&Text)),
    optional("nodePort", Integer),
    optional("externalIPs", List(&Text)),
    optional("loadBalancerIP", Text),
];
/// In the same order.
pub const LISTENER_BROKER: &[Field] = &[
    required("broker", Integer),
    optional("advertisedHost", Text),
    optional("advertisedPort", Integer),
    optional("annotations", Map(&Text)),
    optional("labels", Map(&Text)),
    optional("nodePort", Integer),
    optional("externalIPs", List(&Text)),
    optional("loadBalancerIP", Text),
];
const OWN_CERTIFICATE: &[Field] =
    &[required("secretName", Text), required("certificate", Text), required("key", Text)];
pub const LOGIN: &[Field] = &[required("type", OneOf(&["scram-sha-512", "tls", "custom"]))];
pub const AUTHORIZATION: &[Field] =
    &[required("type", OneOf(&["simple", "custom"])), optional("superUsers", List(&Text))];
pub const RACK: &[Field] = &[
    optional("topologyKey", Text),
    optional("type", OneOf(&["topology-label", "environment-variable"])),
];
pub const BALANCER: &[Field] = &[
    optional("autoRebalance", Several(&Object(AUTO_DRAIN))),
    optional("config", Anything),
    optional("brokerCapacity", Closed(CAPACITY)),
    optional("resources", Closed(RESOURCES)),
    optional("template", Object(BALANCER_TEMPLATE)),
];
const CPU: Field = optional("cpu", Matching("^[0-9]+([.][0-9]{0,3}|[m]?)$"));
const RATE: Type = Matching("^[0-9]+([KMG]i?)?B/s$");
const INBOUND: Field = optional("inboundNetwork", RATE);
const OUTBOUND: Field = optional("outboundNetwork", RATE);
const CAPACITY: &[Field] =
    &[CPU, INBOUND, OUTBOUND, optional("overrides", List(&Closed(CAPACITY_OF_BROKERS)))];
const CAPACITY_OF_BROKERS: &[Field] =
    &[required("brokers", List(&Integer)), CPU, INBOUND, OUTBOUND];
pub const AUTO_DRAIN: &[Field] = &[
    required("mode", OneOf(&["add-brokers", "remove-brokers"])),
    optional("template", Closed(&[optional("name", Text)])),
];
pub const AUTHORITY: &[Field] = &[
    optional("validityDays", AtLeast(1)),
    optional("renewalDays", AtLeast(1)),
    optional("generateCertificateAuthority", Flag),
    optional("generateSecretOwnerReference", Flag),
];
/// The operator always manages topics and users. So these may be there, but their settings have no effect.
pub const ENTITIES: &[Field] =
    &[optional("topicOperator", Anything), optional("userOperator", Anything)];

// Templates. Kubernetes checks their content when the operator creates the object.

pub const KAFKA_TEMPLATE: &[Field] = &[
    optional("pod", Object(POD)),
    optional("kafkaContainer", Anything),
    optional("persistentVolumeClaim", Anything),
    optional("perPodService", Anything),
    optional("bootstrapService", Anything),
    optional("brokersService", Anything),
    optional("externalBootstrapService", Anything),
    optional("podDisruptionBudget", Anything),
];
/// A pool has the parts that belong to single nodes.
pub const POOL_TEMPLATE: &[Field] = KAFKA_TEMPLATE.split_at(4).0;
pub const BALANCER_TEMPLATE: &[Field] =
    &[optional("pod", Object(POD)), optional("cruiseControlContainer", Anything)];
/// All but the first two are copied to the pod's spec as they are.
pub const POD: &[Field] = &[
    optional("metadata", Anything),
    optional("volumes", List(&Anything)),
    optional("imagePullSecrets", List(&Anything)),
    optional("securityContext", Anything),
    optional("terminationGracePeriodSeconds", AtLeast(0)),
    optional("affinity", Anything),
    optional("tolerations", List(&Anything)),
    optional("topologySpreadConstraints", List(&Anything)),
    optional("priorityClassName", Text),
    optional("schedulerName", Text),
    optional("hostAliases", List(&Anything)),
    optional("dnsPolicy", OneOf(&["ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"])),
    optional("dnsConfig", Anything),
    optional("enableServiceLinks", Flag),
    optional("hostUsers", Flag),
];
const HEAP: Type = Matching("^[0-9]+[mMgG]?$");
pub const JVM: &[Field] = &[
    optional("-Xms", HEAP),
    optional("-Xmx", HEAP),
    optional("-XX", Map(&Text)),
    optional("gcLoggingEnabled", Flag),
    optional(
        "javaSystemProperties",
        List(&Closed(&[optional("name", Text), optional("value", Text)])),
    ),
];

// KafkaNodePool

pub const POOL: &[Field] = &[
    required("replicas", AtLeast(0)),
    required("roles", List(&OneOf(&["broker", "controller"]))),
    required("storage", Object(STORAGE)),
    optional("resources", Closed(RESOURCES)),
    optional("template", Object(POOL_TEMPLATE)),
    optional("jvmOptions", Object(JVM)),
];
const RESOURCES: &[Field] = &[
    optional("requests", Map(&Quantity)),
    optional("limits", Map(&Quantity)),
    optional("claims", List(&Anything)),
];
pub const STORAGE: &[Field] = &[
    required("type", OneOf(&["ephemeral", "persistent-claim", "jbod"])),
    optional("id", AtLeast(0)),
    optional("size", Text),
    optional("class", Text),
    optional("volumeAttributesClass", Text),
    optional("deleteClaim", Flag),
    optional("kraftMetadata", OneOf(&["shared"])),
    optional("volumes", List(&Object(VOLUME))),
];
pub const VOLUME: &[Field] = &[
    required("type", OneOf(&["ephemeral", "persistent-claim"])),
    optional("id", AtLeast(0)),
    optional("size", Text),
    optional("class", Text),
    optional("volumeAttributesClass", Text),
    optional("deleteClaim", Flag),
    optional("kraftMetadata", OneOf(&["shared"])),
];

// KafkaRebalance

/// A rebalance has no warnings for fields, so the operator knows all of them.
pub const REBALANCE: &[Field] = &[
    optional("mode", OneOf(&["full", "add-brokers", "remove-brokers", "remove-disks"])),
    optional("brokers", List(&Integer)),
    optional("moveReplicasOffVolumes", Several(&Closed(VOLUMES_OF_BROKER))),
    optional("goals", List(&Text)),
    optional("skipHardGoalCheck", Flag),
    optional("rebalanceDisk", Flag),
    optional("excludedTopics", Text),
    optional("concurrentPartitionMovementsPerBroker", AtLeast(0)),
    optional("concurrentIntraBrokerPartitionMovements", AtLeast(0)),
    optional("concurrentLeaderMovements", AtLeast(0)),
    optional("replicationThrottle", AtLeast(0)),
    optional("replicaMovementStrategies", List(&Text)),
    // Strimzi 1.2 does not have these yet.
    optional("nodes", List(&Closed(NODE))),
    optional("config", Map(&Text)),
];
const VOLUMES_OF_BROKER: &[Field] =
    &[optional("brokerId", Integer), optional("volumeIds", Several(&Integer))];
const NODE: &[Field] = &[required("brokerId", Integer), optional("volumeIds", List(&Integer))];

// KafkaTopic

pub const TOPIC: &[Field] = &[
    optional("topicName", Text),
    optional("partitions", AtLeast(1)),
    optional("replicas", Between(1, i16::MAX as i64)),
    optional("config", Anything),
];

// KafkaUser

pub const USER: &[Field] = &[
    optional("authentication", Object(USER_LOGIN)),
    optional("authorization", Object(USER_RIGHTS)),
    optional("quotas", Object(QUOTAS)),
];
/// The order matters: the fields before `type` are for SCRAM, and those after it for certificates of the operator.
const USER_LOGIN: &[Field] = &[
    optional("password", Closed(&[required("valueFrom", Closed(PASSWORD_SOURCE))])),
    required("type", OneOf(&["scram-sha-512", "tls", "tls-external"])),
    optional("validityDays", AtLeast(1)),
    optional("renewalDays", AtLeast(1)),
];
pub const SCRAM_USER_LOGIN: &[Field] = USER_LOGIN.split_at(2).0;
pub const TLS_USER_LOGIN: &[Field] = USER_LOGIN.split_at(1).1;
const PASSWORD_SOURCE: &[Field] = &[optional(
    "secretKeyRef",
    Closed(&[optional("name", Text), optional("key", Text), optional("optional", Flag)]),
)];
pub const USER_RIGHTS: &[Field] =
    &[required("type", OneOf(&["simple"])), required("acls", List(&Object(ACL)))];
pub const ACL: &[Field] = &[
    optional("type", OneOf(&crate::users::PERMISSIONS)),
    required("resource", Object(ACL_RESOURCE)),
    optional("host", Text),
    required("operations", List(&OneOf(&crate::users::OPERATIONS))),
];
pub const ACL_RESOURCE: &[Field] = &[
    required("type", OneOf(&crate::users::RESOURCE_TYPES)),
    optional("name", Text),
    optional("patternType", OneOf(&["literal", "prefix"])),
];
pub const QUOTAS: &[Field] = &[
    optional("producerByteRate", AtLeast(0)),
    optional("consumerByteRate", AtLeast(0)),
    optional("requestPercentage", AtLeast(0)),
    optional("controllerMutationRate", Number),
];
