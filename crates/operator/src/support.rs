//! Which fields of Strimzi's resources the operator supports.

use quorate_reconciler::UnsupportedFields;
use serde_json::Value;

/// The fields that have an effect, by resource.
const KAFKA: &[&str] = &["kafka", "cruiseControl"];
const KAFKA_KAFKA: &[&str] =
    &["version", "metadataVersion", "listeners", "config", "authorization", "rack"];
const POOL: &[&str] = &["replicas", "roles", "storage", "resources"];
const LISTENER: &[&str] = &["name", "port", "type", "tls", "authentication", "networkPolicyPeers"];
const STORAGE: &[&str] = &["type", "id", "size", "class", "volumes"];
const VOLUME: &[&str] = &["type", "id", "size", "class"];
const BALANCER: &[&str] = &["autoRebalance"];
const AUTO_DRAIN: &[&str] = &["mode", "template"];
const RACK: &[&str] = &["topologyKey", "type"];

/// The fields that the operator knows: the kind, the path of an object in it, and its fields. Any other field of these objects
/// gets a warning. A test compares this with Strimzi's definitions.
pub const KNOWN_FIELDS: [(&str, &str, &[&str]); 9] = [
    ("Kafka", "spec", KAFKA),
    ("Kafka", "spec.kafka", KAFKA_KAFKA),
    ("Kafka", "spec.kafka.listeners", LISTENER),
    ("Kafka", "spec.kafka.rack", RACK),
    ("Kafka", "spec.cruiseControl", BALANCER),
    ("Kafka", "spec.cruiseControl.autoRebalance", AUTO_DRAIN),
    ("KafkaNodePool", "spec", POOL),
    ("KafkaNodePool", "spec.storage", STORAGE),
    ("KafkaNodePool", "spec.storage.volumes", VOLUME),
];

const REMOVE_BROKERS: &str = "remove-brokers";

fn automatic(kafka: &Value) -> impl Iterator<Item = &Value> {
    kafka["cruiseControl"]["autoRebalance"].as_array().into_iter().flatten()
}

/// The entry of `autoRebalance` with which the operator empties brokers before a scale-down.
pub fn auto_drain(kafka: &Value) -> Option<&Value> {
    automatic(kafka).find(|it| it["mode"] == REMOVE_BROKERS)
}

/// The label of Kubernetes' nodes that names a broker's rack. Kubernetes copies only these two to pods.
pub fn rack_label(kafka: &Value) -> Option<&str> {
    let label = kafka["kafka"]["rack"]["topologyKey"].as_str();
    label.filter(|it| ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"].contains(it))
}

/// The unsupported fields of a `Kafka` resource and its pools.
pub fn unsupported<'a>(
    kafka: &Value,
    pools: impl Iterator<Item = (&'a str, &'a Value)>,
) -> UnsupportedFields {
    let mut found = UnsupportedFields::default();
    if !kafka["kafka"]["authorization"].is_null() {
        found.required.push("spec.kafka.authorization".to_owned());
    }
    let listeners = kafka["kafka"]["listeners"].as_array();
    for (index, listener) in listeners.into_iter().flatten().enumerate() {
        let wrong = [
            ("networkPolicyPeers", !listener["networkPolicyPeers"].is_null()),
            ("type", listener["type"] != "internal"),
            ("tls", listener["tls"] != false),
            ("authentication", !listener["authentication"].is_null()),
        ];
        for (field, _) in wrong.iter().filter(|(_, is_wrong)| *is_wrong) {
            found.required.push(format!("spec.kafka.listeners[{index}].{field}"));
        }
    }
    let ignored = &mut found.ignored;
    let mut ignore = |place: &str, object: &Value, known: &[&str]| {
        let fields = object.as_object().into_iter().flatten().map(|(name, _)| name);
        let unknown = fields.filter(|it| !known.contains(&it.as_str()));
        ignored.extend(unknown.map(|it| format!("{place}.{it}")));
    };
    ignore("spec", kafka, KAFKA);
    ignore("spec.kafka", &kafka["kafka"], KAFKA_KAFKA);
    let known: &[&str] = if rack_label(kafka).is_some() { RACK } else { &[] };
    ignore("spec.kafka.rack", &kafka["kafka"]["rack"], known);
    for (index, listener) in listeners.into_iter().flatten().enumerate() {
        ignore(&format!("spec.kafka.listeners[{index}]"), listener, LISTENER);
    }
    ignore("spec.cruiseControl", &kafka["cruiseControl"], BALANCER);
    for (index, rebalance) in automatic(kafka).enumerate() {
        let place = format!("spec.cruiseControl.autoRebalance[{index}]");
        // The operator does not fill new brokers automatically yet.
        let known: &[&str] = if rebalance["mode"] == REMOVE_BROKERS { AUTO_DRAIN } else { &[] };
        ignore(&place, rebalance, known);
    }
    for (name, spec) in pools {
        ignore(&format!("KafkaNodePool {name}: spec"), spec, POOL);
        let (place, storage) = (format!("KafkaNodePool {name}: spec.storage"), &spec["storage"]);
        ignore(&place, storage, STORAGE);
        for (index, volume) in storage["volumes"].as_array().into_iter().flatten().enumerate() {
            ignore(&format!("{place}.volumes[{index}]"), volume, VOLUME);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn security_is_required_and_the_rest_is_ignored() {
        let listeners = json!([
            { "name": "plain", "port": 9092, "type": "internal", "tls": false },
            { "name": "tls", "port": 9093, "type": "nodeport", "tls": true, "authentication": { "type": "tls" } },
        ]);
        let kafka = json!({
            "kafka": { "listeners": listeners, "authorization": { "type": "simple" }, "rack": { "topologyKey": "row" } },
            "entityOperator": {},
            "cruiseControl": { "autoRebalance": [{ "mode": "add-brokers" }, { "mode": "remove-brokers" }] },
        });
        assert!(auto_drain(&kafka).is_some());
        let pool = json!({ "replicas": 3, "jvmOptions": {}, "storage": { "volumes": [{ "id": 0, "deleteClaim": true }] } });
        let found = unsupported(&kafka, [("a", &pool)].into_iter());
        let of_listener = ["type", "tls", "authentication"];
        let of_listener = of_listener.map(|it| format!("spec.kafka.listeners[1].{it}"));
        assert_eq!(found.required[0], "spec.kafka.authorization");
        assert_eq!(found.required[1..], of_listener);
        let ignored = [
            "spec.entityOperator",
            "spec.kafka.rack.topologyKey",
            "spec.cruiseControl.autoRebalance[0].mode",
            "KafkaNodePool a: spec.jvmOptions",
            "KafkaNodePool a: spec.storage.volumes[0].deleteClaim",
        ];
        assert_eq!(found.ignored, ignored);
    }
}
