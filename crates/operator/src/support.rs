//! Which fields of Strimzi's resources the operator supports.

use quorate_reconciler::UnsupportedFields;
use serde_json::Value;

/// The fields that have an effect, by resource.
const KAFKA: &[&str] = &["kafka", "cruiseControl"];
const KAFKA_KAFKA: &[&str] =
    &["version", "metadataVersion", "listeners", "config", "authorization"];
const POOL: &[&str] = &["replicas", "roles", "storage", "resources"];

const REMOVE_BROKERS: &str = "remove-brokers";

fn automatic(kafka: &Value) -> impl Iterator<Item = &Value> {
    kafka["cruiseControl"]["autoRebalance"].as_array().into_iter().flatten()
}

/// Whether the operator empties brokers before a scale-down.
pub fn drains_by_itself(kafka: &Value) -> bool {
    automatic(kafka).any(|it| it["mode"] == REMOVE_BROKERS)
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
    ignore("spec.cruiseControl", &kafka["cruiseControl"], &["autoRebalance"]);
    for (index, rebalance) in automatic(kafka).enumerate() {
        let place = format!("spec.cruiseControl.autoRebalance[{index}]");
        // The operator does not fill new brokers automatically yet.
        let known: &[&str] = if rebalance["mode"] == REMOVE_BROKERS { &["mode"] } else { &[] };
        ignore(&place, rebalance, known);
    }
    for (name, spec) in pools {
        ignore(&format!("KafkaNodePool {name}: spec"), spec, POOL);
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
            "kafka": { "listeners": listeners, "authorization": { "type": "simple" }, "rack": {} },
            "entityOperator": {},
            "cruiseControl": { "autoRebalance": [{ "mode": "add-brokers" }, { "mode": "remove-brokers" }] },
        });
        assert!(drains_by_itself(&kafka));
        let pool = json!({ "replicas": 3, "jvmOptions": {} });
        let found = unsupported(&kafka, [("a", &pool)].into_iter());
        let of_listener = ["type", "tls", "authentication"];
        let of_listener = of_listener.map(|it| format!("spec.kafka.listeners[1].{it}"));
        assert_eq!(found.required[0], "spec.kafka.authorization");
        assert_eq!(found.required[1..], of_listener);
        let ignored = [
            "spec.entityOperator",
            "spec.kafka.rack",
            "spec.cruiseControl.autoRebalance[0].mode",
            "KafkaNodePool a: spec.jvmOptions",
        ];
        assert_eq!(found.ignored, ignored);
    }
}
