//! Which fields of Strimzi's resources the operator supports.

use crate::authority::Purpose;
use crate::security::{authentication, has_authorizer};
use quorate_reconciler::{Authentication, THROTTLE_SETTINGS, UnsupportedFields};
use serde_json::Value;

/// The fields that have an effect, by resource.
const KAFKA: &[&str] = &["kafka", "cruiseControl", "clusterCa", "clientsCa", "entityOperator"];
const KAFKA_KAFKA: &[&str] =
    &["version", "metadataVersion", "listeners", "config", "authorization", "rack"];
const POOL: &[&str] = &["replicas", "roles", "storage", "resources"];
const LISTENER: &[&str] = &["name", "port", "type", "tls", "authentication", "networkPolicyPeers"];
const STORAGE: &[&str] = &["type", "id", "size", "class", "volumes"];
const VOLUME: &[&str] = &["type", "id", "size", "class"];
const BALANCER: &[&str] = &["autoRebalance"];
const AUTO_DRAIN: &[&str] = &["mode", "template"];
const RACK: &[&str] = &["topologyKey", "type"];
const AUTHORITY: &[&str] = &[
    "validityDays",
    "renewalDays",
    "generateCertificateAuthority",
    "generateSecretOwnerReference",
];
const AUTHORIZATION: &[&str] = &["type", "superUsers"];
const LOGIN: &[&str] = &["type"];
/// The operator always manages topics and users. So these may be there, but their settings have no effect.
const ENTITIES: &[&str] = &["topicOperator", "userOperator"];
const TOPIC: &[&str] = &["topicName", "partitions", "replicas", "config"];
const USER: &[&str] = &["authentication", "authorization", "quotas"];
const USER_LOGIN: &[&str] = &["type", "password"];
const USER_RIGHTS: &[&str] = &["type", "acls"];
const ACL: &[&str] = &["type", "resource", "host", "operations"];
const ACL_RESOURCE: &[&str] = &["type", "name", "patternType"];
const QUOTAS: &[&str] =
    &["producerByteRate", "consumerByteRate", "requestPercentage", "controllerMutationRate"];

/// The fields that the operator knows: the kind, the path of an object in it, and its fields. Any other field of these objects
/// gets a warning. A test compares this with Strimzi's definitions.
pub const KNOWN_FIELDS: [(&str, &str, &[&str]); 21] = [
    ("Kafka", "spec", KAFKA),
    ("Kafka", "spec.kafka", KAFKA_KAFKA),
    ("Kafka", "spec.kafka.listeners", LISTENER),
    ("Kafka", "spec.kafka.rack", RACK),
    ("Kafka", "spec.cruiseControl", BALANCER),
    ("Kafka", "spec.cruiseControl.autoRebalance", AUTO_DRAIN),
    ("KafkaNodePool", "spec", POOL),
    ("KafkaNodePool", "spec.storage", STORAGE),
    ("KafkaNodePool", "spec.storage.volumes", VOLUME),
    ("Kafka", "spec.clusterCa", AUTHORITY),
    ("Kafka", "spec.clientsCa", AUTHORITY),
    ("Kafka", "spec.entityOperator", ENTITIES),
    ("Kafka", "spec.kafka.authorization", AUTHORIZATION),
    ("Kafka", "spec.kafka.listeners.authentication", LOGIN),
    ("KafkaTopic", "spec", TOPIC),
    ("KafkaUser", "spec", USER),
    ("KafkaUser", "spec.authentication", USER_LOGIN),
    ("KafkaUser", "spec.authorization", USER_RIGHTS),
    ("KafkaUser", "spec.authorization.acls", ACL),
    ("KafkaUser", "spec.authorization.acls.resource", ACL_RESOURCE),
    ("KafkaUser", "spec.quotas", QUOTAS),
];

const REMOVE_BROKERS: &str = "remove-brokers";

fn automatic(kafka: &Value) -> impl Iterator<Item = &Value> {
    kafka["cruiseControl"]["autoRebalance"].as_array().into_iter().flatten()
}

/// The entry of `autoRebalance` with which the operator empties brokers before a scale-down.
pub fn auto_drain(kafka: &Value) -> Option<&Value> {
    automatic(kafka).find(|it| it["mode"] == REMOVE_BROKERS)
}

/// The label of Kubernetes' nodes that names a broker's rack. Kubernetes copies only the labels of the zone and the region to pods.
pub fn rack_label(kafka: &Value) -> Option<&str> {
    let label = kafka["kafka"]["rack"]["topologyKey"].as_str();
    label.filter(|it| ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"].contains(it))
}

/// The fields of an object that are not known, with their place.
fn unknown(place: &str, object: &Value, known: &[&str]) -> Vec<String> {
    let fields = object.as_object().into_iter().flatten().map(|(name, _)| name);
    fields.filter(|it| !known.contains(&it.as_str())).map(|it| format!("{place}.{it}")).collect()
}

/// The fields in the spec of a `KafkaTopic` that have no effect.
pub fn ignored_in_topic(spec: &Value) -> Vec<String> {
    let throttles = THROTTLE_SETTINGS.iter().filter(|it| !spec["config"][**it].is_null());
    let throttles = throttles.map(|it| format!("spec.config.{it}"));
    unknown("spec", spec, TOPIC).into_iter().chain(throttles).collect()
}

/// The fields in the spec of a `KafkaUser` that have no effect.
pub fn ignored_in_user(spec: &Value) -> Vec<String> {
    let login = if authentication(spec) == Authentication::Scram { USER_LOGIN } else { LOGIN };
    let mut all = unknown("spec", spec, USER);
    for (field, known) in
        [("authentication", login), ("authorization", USER_RIGHTS), ("quotas", QUOTAS)]
    {
        all.extend(unknown(&format!("spec.{field}"), &spec[field], known));
    }
    for (index, rule) in spec["authorization"]["acls"].as_array().into_iter().flatten().enumerate()
    {
        let place = format!("spec.authorization.acls[{index}]");
        all.extend(unknown(&place, rule, ACL));
        all.extend(unknown(&format!("{place}.resource"), &rule["resource"], ACL_RESOURCE));
    }
    all
}

/// The unsupported fields of a `Kafka` resource and its pools.
pub fn unsupported<'a>(
    kafka: &Value,
    pools: impl Iterator<Item = (&'a str, &'a Value)>,
) -> UnsupportedFields {
    let mut found = UnsupportedFields::default();
    if !kafka["kafka"]["authorization"].is_null() && !has_authorizer(kafka) {
        found.required.push("spec.kafka.authorization".to_owned());
    }
    let listeners = kafka["kafka"]["listeners"].as_array();
    for (index, listener) in listeners.into_iter().flatten().enumerate() {
        let has_login = match authentication(listener) {
            Authentication::Scram => true,
            Authentication::Tls => listener["tls"] == true,
            Authentication::None | Authentication::ExternalTls => false,
        };
        let wrong = [
            ("networkPolicyPeers", !listener["networkPolicyPeers"].is_null()),
            ("type", listener["type"] != "internal"),
            ("authentication", !listener["authentication"].is_null() && !has_login),
        ];
        for (field, _) in wrong.iter().filter(|(_, is_wrong)| *is_wrong) {
            found.required.push(format!("spec.kafka.listeners[{index}].{field}"));
        }
    }
    let authorities = [Purpose::Cluster, Purpose::Clients].map(Purpose::field);
    found.ignored.extend(crate::user_settings::ignored(kafka));
    let ignored = &mut found.ignored;
    let mut ignore = |place: &str, object: &Value, known: &[&str]| {
        ignored.extend(unknown(place, object, known));
    };
    ignore("spec", kafka, KAFKA);
    for field in authorities {
        ignore(&format!("spec.{field}"), &kafka[field], AUTHORITY);
    }
    ignore("spec.entityOperator", &kafka["entityOperator"], ENTITIES);
    for field in ENTITIES {
        ignore(&format!("spec.entityOperator.{field}"), &kafka["entityOperator"][field], &[]);
    }
    ignore("spec.kafka.authorization", &kafka["kafka"]["authorization"], AUTHORIZATION);
    ignore("spec.kafka", &kafka["kafka"], KAFKA_KAFKA);
    let known: &[&str] = if rack_label(kafka).is_some() { RACK } else { &[] };
    ignore("spec.kafka.rack", &kafka["kafka"]["rack"], known);
    for (index, listener) in listeners.into_iter().flatten().enumerate() {
        ignore(&format!("spec.kafka.listeners[{index}]"), listener, LISTENER);
        ignore(
            &format!("spec.kafka.listeners[{index}].authentication"),
            &listener["authentication"],
            LOGIN,
        );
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
            { "name": "tls", "port": 9093, "type": "nodeport", "tls": false, "authentication": { "type": "tls" } },
        ]);
        let kafka = json!({
            "kafka": { "listeners": listeners, "authorization": { "type": "simple" }, "rack": { "topologyKey": "row" } },
            "entityOperator": { "topicOperator": {}, "template": {} },
            "cruiseControl": { "autoRebalance": [{ "mode": "add-brokers" }, { "mode": "remove-brokers" }] },
        });
        assert!(auto_drain(&kafka).is_some());
        let pool = json!({ "replicas": 3, "jvmOptions": {}, "storage": { "volumes": [{ "id": 0, "deleteClaim": true }] } });
        let found = unsupported(&kafka, [("a", &pool)].into_iter());
        let of_listener = ["type", "authentication"];
        let of_listener = of_listener.map(|it| format!("spec.kafka.listeners[1].{it}"));
        assert_eq!(found.required, of_listener);
        let ignored = [
            "spec.entityOperator.template",
            "spec.kafka.rack.topologyKey",
            "spec.cruiseControl.autoRebalance[0].mode",
            "KafkaNodePool a: spec.jvmOptions",
            "KafkaNodePool a: spec.storage.volumes[0].deleteClaim",
        ];
        assert_eq!(found.ignored, ignored);
    }
}
