//! Our definitions of the resources, for Kubernetes clusters that do not have Strimzi's. The chart has them as files.

use crate::fields::{self, Field, Type};
use crate::objects::Kind;
use serde_json::{Map, Value, json};

const KEEPS_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// A column of `kubectl get`: its title, type and source.
type Column = [&'static str; 3];

const CLUSTER: Column = ["Cluster", "string", r".metadata.labels.strimzi\.io/cluster"];
const READY: Column = ["Ready", "string", r#".status.conditions[?(@.type=="Ready")].status"#];
const OF_KAFKA: &[Column] = &[
    READY,
    ["Warnings", "string", r#".status.conditions[?(@.type=="Warning")].status"#],
    ["Kafka version", "string", ".status.kafkaVersion"],
    ["Metadata version", "string", ".status.kafkaMetadataVersion"],
];
const OF_POOL: &[Column] = &[
    ["Desired replicas", "integer", ".spec.replicas"],
    ["Roles", "string", ".status.roles"],
    ["NodeIds", "string", ".status.nodeIds"],
];
const OF_REBALANCE: &[Column] = &[
    CLUSTER,
    ["Template", "string", r".metadata.annotations.strimzi\.io/rebalance-template"],
    ["Status", "string", ".status.conditions[*].type"],
];
const OF_TOPIC: &[Column] = &[
    CLUSTER,
    ["Partitions", "integer", ".spec.partitions"],
    ["Replication factor", "integer", ".spec.replicas"],
    READY,
];
const OF_USER: &[Column] = &[
    CLUSTER,
    ["Authentication", "string", ".spec.authentication.type"],
    ["Authorization", "string", ".spec.authorization.type"],
    READY,
];

/// The `CustomResourceDefinition` of each kind.
pub fn definitions() -> [Value; 5] {
    [
        (Kind::Kafka, "k", Type::Object(fields::KAFKA), OF_KAFKA),
        (Kind::KafkaNodePool, "knp", Type::Object(fields::POOL), OF_POOL),
        (Kind::KafkaRebalance, "kr", Type::Closed(fields::REBALANCE), OF_REBALANCE),
        (Kind::KafkaTopic, "kt", Type::Object(fields::TOPIC), OF_TOPIC),
        (Kind::KafkaUser, "ku", Type::Object(fields::USER), OF_USER),
    ]
    .map(|(kind, short_name, spec, columns)| definition(kind, short_name, spec, columns))
}

fn definition(kind: Kind, short_name: &str, spec: Type, columns: &[Column]) -> Value {
    let resource = kind.resource();
    let mut subresources = json!({ "status": {} });
    if kind == Kind::KafkaNodePool {
        subresources["scale"] = json!({
            "specReplicasPath": ".spec.replicas",
            "statusReplicasPath": ".status.replicas",
            "labelSelectorPath": ".status.labelSelector",
        });
    }
    let column =
        |[name, holds, path]: &Column| json!({ "name": name, "type": holds, "jsonPath": path });
    let version = json!({
        "name": resource.version,
        "served": true,
        "storage": true,
        "subresources": subresources,
        "additionalPrinterColumns": Value::from_iter(columns.iter().map(column)),
        "schema": { "openAPIV3Schema": {
            "type": "object",
            "description": "The fields that quorate-operator supports. Its guide explains them.",
            "required": ["spec"],
            // Only operators write a status.
            "properties": { "spec": schema(spec), "status": schema(Type::Anything) },
        }},
    });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{}.{}", resource.plural, resource.group),
            // With the definition, Kubernetes would delete all clusters.
            "annotations": { "helm.sh/resource-policy": "keep" },
        },
        "spec": {
            "group": resource.group,
            "scope": "Namespaced",
            "names": {
                "kind": kind.name(),
                "listKind": format!("{}List", kind.name()),
                "singular": kind.name().to_lowercase(),
                "plural": resource.plural,
                "shortNames": [short_name],
                "categories": ["strimzi"],
            },
            "versions": [version],
        },
    })
}

fn schema(holds: Type) -> Value {
    match holds {
        Type::Flag => json!({ "type": "boolean" }),
        Type::Text => json!({ "type": "string" }),
        Type::Matching(pattern) => json!({ "type": "string", "pattern": pattern }),
        Type::OneOf(words) => json!({ "type": "string", "enum": words }),
        Type::Integer => json!({ "type": "integer" }),
        Type::AtLeast(low) => json!({ "type": "integer", "minimum": low }),
        Type::Between(low, high) => json!({ "type": "integer", "minimum": low, "maximum": high }),
        Type::Number => json!({ "type": "number", "minimum": 0 }),
        Type::Quantity => json!({ "x-kubernetes-int-or-string": true }),
        Type::List(item) => json!({ "type": "array", "items": schema(*item) }),
        Type::Several(item) => json!({ "type": "array", "items": schema(*item), "minItems": 1 }),
        Type::Map(value) => json!({ "type": "object", "additionalProperties": schema(*value) }),
        Type::Anything => json!({ "type": "object", KEEPS_UNKNOWN: true }),
        Type::Closed(fields) => object(fields),
        Type::Object(fields) => {
            let mut object = object(fields);
            object[KEEPS_UNKNOWN] = json!(true);
            object
        }
    }
}

fn object(fields: &[Field]) -> Value {
    let properties = Map::from_iter(fields.iter().map(|it| (it.name.to_owned(), schema(it.holds))));
    let mut object = json!({ "type": "object", "properties": properties });
    let required = Vec::from_iter(fields.iter().filter(|it| it.is_required).map(|it| it.name));
    if !required.is_empty() {
        object["required"] = json!(required);
    }
    object
}
