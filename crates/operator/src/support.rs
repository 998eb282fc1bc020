//! Which fields of Strimzi's resources the operator supports.

use crate::authority::Purpose;
use crate::fields::{
    ACL, ACL_RESOURCE, AUTHORITY, AUTHORIZATION, AUTO_DRAIN, BALANCER, BALANCER_TEMPLATE, ENTITIES,
    Field, JVM, KAFKA, KAFKA_KAFKA, KAFKA_TEMPLATE, LISTENER, LISTENER_BOOTSTRAP, LISTENER_BROKER,
    LISTENER_SETTINGS, LOGIN, POD, POOL, POOL_TEMPLATE, QUOTAS, RACK, SCRAM_USER_LOGIN, STORAGE,
    TLS_USER_LOGIN, TOPIC, USER, USER_RIGHTS, VOLUME,
};
use crate::listeners::Access;
use crate::security::{authentication, has_authorizer};
use crate::user_settings::is_misspelled_retention;
use crate::{balancer_settings, specs};
use quorate_reconciler::{Authentication, THROTTLE_SETTINGS, UnsupportedFields};
use serde_json::Value;

fn automatic(kafka: &Value) -> impl Iterator<Item = &Value> {
    kafka["cruiseControl"]["autoRebalance"].as_array().into_iter().flatten()
}

/// The entry of `autoRebalance` with this mode.
pub fn auto_rebalance<'a>(kafka: &'a Value, mode: &str) -> Option<&'a Value> {
    automatic(kafka).find(|it| it["mode"] == mode)
}

/// The label of Kubernetes' nodes that names a broker's rack. Kubernetes copies only the labels of the zone and the region to pods.
pub fn rack_label(kafka: &Value) -> Option<&str> {
    let label = kafka["kafka"]["rack"]["topologyKey"].as_str();
    label.filter(|it| ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"].contains(it))
}

/// The fields of an object that are not known, with their place.
pub fn unknown(place: &str, object: &Value, known: &[Field]) -> Vec<String> {
    let fields = object.as_object().into_iter().flatten().map(|(name, _)| name);
    fields
        .filter(|it| known.iter().all(|field| field.name != *it))
        .map(|it| format!("{place}.{it}"))
        .collect()
}

/// The fields in the spec of a `KafkaTopic` that have no effect.
pub fn ignored_in_topic(spec: &Value) -> Vec<String> {
    let throttles = THROTTLE_SETTINGS.iter().filter(|it| !spec["config"][**it].is_null());
    let throttles = throttles.map(|it| format!("spec.config.{it}"));
    unknown("spec", spec, TOPIC).into_iter().chain(throttles).collect()
}

/// The fields in the spec of a `KafkaUser` that have no effect.
pub fn ignored_in_user(spec: &Value) -> Vec<String> {
    let login = match authentication(spec) {
        Authentication::Scram => SCRAM_USER_LOGIN,
        Authentication::Tls => TLS_USER_LOGIN,
        Authentication::None | Authentication::ExternalTls => LOGIN,
    };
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

/// Settings and fields of `spec.kafka` that are one level too high or too low, or have the wrong case. Without them, the operator
/// could shorten a retention, or raise the metadata version for good.
fn misplaced(spec: &Value) -> Vec<String> {
    let kafka = &spec["kafka"];
    let names =
        |it: &Value| Vec::from_iter(it.as_object().into_iter().flat_map(|it| it.keys()).cloned());
    let is_field = |name: &String| KAFKA_KAFKA.iter().any(|it| it.name.eq_ignore_ascii_case(name));
    let is_suspect = |name: &String| name.contains('.') || is_field(name);
    let is_unknown = |name: &String| KAFKA_KAFKA.iter().all(|it| it.name != name);
    let above = names(spec).into_iter().filter(is_suspect);
    let beside = names(kafka)
        .into_iter()
        .filter(is_suspect)
        .filter(is_unknown)
        .map(|it| format!("kafka.{it}"));
    let below =
        names(&kafka["config"]).into_iter().filter(is_field).map(|it| format!("kafka.config.{it}"));
    let listeners = kafka["listeners"].as_array().into_iter().flatten().enumerate();
    let listeners = listeners.map(|(index, it)| (format!("listeners[{index}]"), it));
    let objects = kafka.as_object().into_iter().flatten().filter(|(name, _)| *name != "config");
    let inside =
        objects.map(|(name, it)| (name.clone(), it)).chain(listeners).flat_map(|(place, it)| {
            names(it).into_iter().filter(is_suspect).map(move |it| format!("kafka.{place}.{it}"))
        });
    above
        .chain(beside)
        .chain(below)
        .chain(inside)
        .map(|it| format!("spec.{it} (check its indentation and its case)"))
        .collect()
}

/// The unsupported fields of a `Kafka` resource and its pools.
pub fn unsupported<'a>(
    kafka: &Value,
    pools: impl Iterator<Item = (&'a str, &'a Value)>,
) -> UnsupportedFields {
    let mut found = UnsupportedFields { required: misplaced(kafka), ..Default::default() };
    // The last valid settings have replaced such names, if there are any.
    let names = specs::settings(kafka).into_keys().filter(|it| is_misspelled_retention(it));
    found
        .required
        .extend(names.map(|it| format!("spec.kafka.config.{it} (check its name and its unit)")));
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
        let repeats = |field: &str| {
            listeners.into_iter().flatten().take(index).any(|it| it[field] == listener[field])
        };
        let wrong = [
            // A restarted broker would not come back.
            ("name (another listener has it)", repeats("name")),
            ("port (another listener has it)", repeats("port")),
            ("port (it is too high)", listener["port"].as_u64() > Some(u16::MAX.into())),
            ("type", Access::of(listener).is_none()),
            // Only a load balancer enforces them.
            (
                "configuration.loadBalancerSourceRanges",
                Access::of(listener) != Some(Access::LoadBalancer)
                    && !listener["configuration"]["loadBalancerSourceRanges"].is_null(),
            ),
            ("authentication", !listener["authentication"].is_null() && !has_login),
        ];
        for (field, _) in wrong.iter().filter(|(_, is_wrong)| *is_wrong) {
            found.required.push(format!("spec.kafka.listeners[{index}].{field}"));
        }
    }
    let authorities = [Purpose::Cluster, Purpose::Clients].map(Purpose::field);
    found.ignored.extend(crate::user_settings::ignored(kafka));
    let ignored = &mut found.ignored;
    let mut ignore = |place: &str, object: &Value, known: &[Field]| {
        ignored.extend(unknown(place, object, known));
    };
    ignore("spec", kafka, KAFKA);
    for field in authorities {
        ignore(&format!("spec.{field}"), &kafka[field], AUTHORITY);
    }
    ignore("spec.entityOperator", &kafka["entityOperator"], ENTITIES);
    for field in ENTITIES.iter().map(|it| it.name) {
        ignore(&format!("spec.entityOperator.{field}"), &kafka["entityOperator"][field], &[]);
    }
    ignore("spec.kafka.authorization", &kafka["kafka"]["authorization"], AUTHORIZATION);
    ignore("spec.kafka", &kafka["kafka"], KAFKA_KAFKA);
    let known: &[Field] = if rack_label(kafka).is_some() { RACK } else { &[] };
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
        ignore(&place, rebalance, AUTO_DRAIN);
    }
    let mut more = Vec::new();
    for (index, listener) in listeners.into_iter().flatten().enumerate() {
        more.extend(ignored_in_listener(
            &format!("spec.kafka.listeners[{index}].configuration"),
            listener,
        ));
    }
    more.extend(ignored_in_template("spec.kafka", &kafka["kafka"], KAFKA_TEMPLATE));
    more.extend(ignored_in_template(
        "spec.cruiseControl",
        &kafka["cruiseControl"],
        BALANCER_TEMPLATE,
    ));
    let settings = kafka["cruiseControl"]["config"].as_object().into_iter().flatten();
    more.extend(
        settings
            .filter(|(it, _)| !balancer_settings::is_allowed(it))
            .map(|(it, _)| format!("spec.cruiseControl.config.{it}")),
    );
    for (name, spec) in pools {
        ignore(&format!("KafkaNodePool {name}: spec"), spec, POOL);
        more.extend(ignored_in_template(
            &format!("KafkaNodePool {name}: spec"),
            spec,
            POOL_TEMPLATE,
        ));
        // Quorate's controllers have no JVM.
        let options = if specs::roles(spec).is_broker { JVM } else { &[] };
        ignore(&format!("KafkaNodePool {name}: spec.jvmOptions"), &spec["jvmOptions"], options);
        let (place, storage) = (format!("KafkaNodePool {name}: spec.storage"), &spec["storage"]);
        ignore(&place, storage, &of_type(storage, STORAGE));
        for (index, volume) in storage["volumes"].as_array().into_iter().flatten().enumerate() {
            ignore(&format!("{place}.volumes[{index}]"), volume, &of_type(volume, VOLUME));
            if specs::repeats_id(storage, index) {
                more.push(format!("{place}.volumes[{index}] (another volume has its id)"));
            }
        }
    }
    found.ignored.extend(more);
    found
}

/// Those of the fields that have an effect with the type of this storage or volume.
fn of_type(storage: &Value, fields: &[Field]) -> Vec<Field> {
    let has_effect = |it: &&Field| match (storage["type"].as_str(), it.name) {
        (None, _) | (_, "type") => true,
        (Some("jbod"), name) => name == "volumes",
        (Some("ephemeral"), name) => ["id", "kraftMetadata"].contains(&name),
        (Some(_), name) => name != "volumes",
    };
    fields.iter().filter(has_effect).copied().collect()
}

/// The fields in a listener's `configuration` that have no effect with its type.
fn ignored_in_listener(place: &str, listener: &Value) -> Vec<String> {
    let (access, configuration) =
        (Access::of(listener).unwrap_or(Access::Internal), &listener["configuration"]);
    let until = |all: &[Field], first_unknown: &str| -> Vec<Field> {
        all.iter().copied().take_while(|it| it.name != first_unknown).collect()
    };
    let (setting, of_service) = match access {
        Access::Internal => ("ipFamilyPolicy", "annotations"),
        Access::ClusterIp => ("externalTrafficPolicy", "nodePort"),
        Access::NodePort => ("class", "loadBalancerIP"),
        Access::LoadBalancer => ("", ""),
    };
    let mut known = until(LISTENER_SETTINGS, setting);
    known.retain(|it| match it.name {
        "brokerCertChainAndKey" => listener["tls"] == true,
        "useServiceDnsDomain" => matches!(access, Access::Internal | Access::ClusterIp),
        "preferredNodePortAddressType" => access == Access::NodePort,
        _ => true,
    });
    let mut all = unknown(place, configuration, &known);
    all.extend(unknown(
        &format!("{place}.bootstrap"),
        &configuration["bootstrap"],
        &until(LISTENER_BOOTSTRAP, of_service),
    ));
    for (index, broker) in configuration["brokers"].as_array().into_iter().flatten().enumerate() {
        all.extend(unknown(
            &format!("{place}.brokers[{index}]"),
            broker,
            &until(LISTENER_BROKER, of_service),
        ));
    }
    all
}

/// The fields in the `template` of an object that have no effect.
fn ignored_in_template(place: &str, object: &Value, known: &[Field]) -> Vec<String> {
    let (place, template) = (format!("{place}.template"), &object["template"]);
    [unknown(&place, template, known), unknown(&format!("{place}.pod"), &template["pod"], POD)]
        .concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn misplaced_line_stops_all_changes() {
        for (spec, count) in [
            (json!({ "metadataVersion": "4.1" }), 1),
            (json!({ "kafka": { "rack": { "log.retention.ms": -1 }, "confg": { "a.b": 1 } } }), 2),
            (json!({ "kafka": { "listeners": [{ "type": "internal", "config": {} }] } }), 1),
            (json!({ "kafka": { "log.retention.ms": -1, "metadataversion": "4.1" } }), 2),
            (json!({ "kafka": { "config": { "metadataVersion": "4.1" } } }), 1),
            (
                json!({ "kafkaExporter": {}, "kafka": { "logging": {}, "version": "4.3.0", "config": { "a.b": 1 } } }),
                0,
            ),
        ] {
            assert_eq!(unsupported(&spec, [].into_iter()).required.len(), count, "{spec}");
        }
    }

    #[test]
    fn security_is_required_and_the_rest_is_ignored() {
        let listeners = json!([
            { "name": "plain", "port": 9092, "type": "nodeport", "tls": false, "configuration": { "class": "a", "bootstrap": { "nodePort": 31_000 } } },
            { "name": "tls", "port": 9093, "type": "route", "tls": false, "authentication": { "type": "tls" } },
        ]);
        let kafka = json!({
            "kafka": { "listeners": listeners, "authorization": { "type": "simple" }, "rack": { "topologyKey": "row" } },
            "entityOperator": { "topicOperator": {}, "template": {} },
            "cruiseControl": { "autoRebalance": [{ "mode": "add-brokers" }, { "mode": "remove-brokers" }] },
        });
        assert!(auto_rebalance(&kafka, "add-brokers").is_some());
        let pool = json!({ "replicas": 3, "jvmOptions": { "-Xmx": "1g" }, "storage": { "volumes": [{ "id": 0, "selector": {} }] } });
        let found = unsupported(&kafka, [("a", &pool)].into_iter());
        let of_listener = ["type", "authentication"];
        let of_listener = of_listener.map(|it| format!("spec.kafka.listeners[1].{it}"));
        assert_eq!(found.required, of_listener);
        let ignored = [
            "spec.entityOperator.template",
            "spec.kafka.rack.topologyKey",
            "KafkaNodePool a: spec.jvmOptions.-Xmx",
            "KafkaNodePool a: spec.storage.volumes[0].selector",
            "spec.kafka.listeners[0].configuration.class",
        ];
        assert_eq!(found.ignored, ignored);
    }

    #[test]
    fn field_of_another_type_of_storage_is_reported() {
        let volume = json!({ "type": "ephemeral", "id": 0, "deleteClaim": false });
        let pool = json!({ "storage": { "type": "jbod", "class": "fast", "volumes": [volume] } });
        let fields = ["class", "volumes[0].deleteClaim"]
            .map(|it| format!("KafkaNodePool a: spec.storage.{it}"));
        assert_eq!(unsupported(&json!({}), [("a", &pool)].into_iter()).ignored, fields);
    }

    #[test]
    fn no_broker_restarts_with_impossible_listeners() {
        let listeners = [("a", 9092), ("a", 9093), ("b", 9092), ("c", 99_999)]
            .map(|(name, port)| json!({ "name": name, "port": port, "type": "internal" }));
        let found = unsupported(&json!({ "kafka": { "listeners": listeners } }), [].into_iter());
        let fields = found.required.iter().map(|it| it.split(' ').next().unwrap());
        let wanted =
            ["[1].name", "[2].port", "[3].port"].map(|it| format!("spec.kafka.listeners{it}"));
        assert_eq!(Vec::from_iter(fields), wanted);
    }
}
