//! Converts Strimzi's resources to the reconciler's types.

use crate::conditions::{pool_status, rebalance_status};
use crate::objects::{AUTO_APPROVAL, COMMAND, FINALIZER, PAUSE, annotation, is_set, node_ids};
use crate::user_settings::is_allowed;
use kube::ResourceExt;
use kube::api::DynamicObject;
use quorate_config::table::{find_in_kafka, row};
use quorate_reconciler::{
    Claim, Command, KafkaRebalance, KafkaSpec, NodePool, Queue, RebalanceSpec, Roles, Shape, Volume,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// Kafka's version if the resource names none.
const DEFAULT_VERSION: &str = "4.4.0";
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// What a `Kafka` resource wants, without its automatic drain.
pub fn kafka_spec(object: &DynamicObject, queue: &Queue) -> KafkaSpec {
    let spec = &object.data["spec"];
    let mut dynamic_settings = settings(spec);
    dynamic_settings.retain(|name, _| is_dynamic(name));
    // Kafka does not delete this setting while it keeps eligible leader replicas.
    if let Some(default) =
        row(MIN_INSYNC_REPLICAS).default.filter(|_| queue.settings.contains(MIN_INSYNC_REPLICAS))
    {
        dynamic_settings
            .entry(MIN_INSYNC_REPLICAS.to_owned())
            .or_insert_with(|| default.to_owned());
    }
    KafkaSpec {
        generation: object.metadata.generation.unwrap_or_default(),
        is_deleted: object.metadata.deletion_timestamp.is_some(),
        is_paused: is_set(object, PAUSE),
        skips_check: is_set(object, "strimzi.io/skip-broker-scaledown-check"),
        version: spec["kafka"]["version"].as_str().unwrap_or(DEFAULT_VERSION).to_owned(),
        metadata_version: spec["kafka"]["metadataVersion"].as_str().map(str::to_owned),
        dynamic_settings,
        auto_drain: None,
    }
}

/// `spec.kafka.config` as text. `kafka` is the `spec` of a `Kafka` resource.
pub fn settings(kafka: &Value) -> BTreeMap<String, String> {
    let setting = |(key, value): (&String, &Value)| {
        (key.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let all = kafka["kafka"]["config"].as_object().into_iter().flatten();
    all.filter(|(name, it)| is_allowed(name) && !it.is_null()).map(setting).collect()
}

/// The `min.insync.replicas` in the nodes' files.
pub fn min_insync_replicas(kafka: &Value) -> i32 {
    settings(kafka).get(MIN_INSYNC_REPLICAS).and_then(|it| it.trim().parse().ok()).unwrap_or(1)
}

/// Whether Kafka can change a setting for all brokers at once while they run.
pub fn is_dynamic(name: &str) -> bool {
    /// Settings of a single broker or listener.
    const OWN: [&str; 7] =
        ["ssl.", "sasl.", "listener", "advertised.", "principal.", "cordoned.", "config.providers"];
    find_in_kafka(name).is_some_and(|it| it.is_dynamic && !it.is_secret())
        && !OWN.iter().any(|it| name.starts_with(it))
}

/// A `KafkaNodePool`.
pub fn pool(object: &DynamicObject) -> NodePool {
    let ids = |key: &str| node_ids(annotation(object, key).unwrap_or_default());
    let replicas = object.data["spec"]["replicas"].as_u64().unwrap_or_default();
    let delay =
        annotation(object, "quorate.io/scale-down-delay-seconds").and_then(|it| it.parse().ok());
    NodePool {
        replicas: usize::try_from(replicas).unwrap_or_default(),
        shape: shape(&object.data["spec"]),
        is_deleted: object.metadata.deletion_timestamp.is_some(),
        is_held: object.finalizers().iter().any(|it| it == FINALIZER),
        remove_first: ids("strimzi.io/remove-node-ids"),
        add_first: ids("strimzi.io/next-node-ids"),
        scale_down_delay: Duration::from_secs(delay.unwrap_or_default()),
        unchanged_for: Duration::ZERO,
        status: pool_status(&object.data["status"]),
    }
}

/// The roles and volumes in the `spec` of a `KafkaNodePool`.
pub fn shape(pool: &Value) -> Shape {
    let has_role = |role: &str| pool["roles"].as_array().into_iter().flatten().any(|it| it == role);
    let volume = |name: String, spec: &Value| {
        let claim = (spec["type"] == "persistent-claim").then(|| Claim {
            bytes: spec["size"].as_str().and_then(bytes).unwrap_or_default(),
            class: spec["class"].as_str().map(str::to_owned),
        });
        Volume { name, claim }
    };
    let storage = &pool["storage"];
    let volumes = if storage["type"] == "jbod" {
        let volumes = storage["volumes"].as_array().into_iter().flatten();
        volumes
            .map(|it| volume(format!("data-{}", it["id"].as_u64().unwrap_or_default()), it))
            .collect()
    } else {
        vec![volume("data".to_owned(), storage)]
    };
    Shape {
        roles: Roles { is_broker: has_role("broker"), is_controller: has_role("controller") },
        volumes,
    }
}

/// The bytes of a Kubernetes quantity, such as `1.5Gi` or `500M`.
pub fn bytes(quantity: &str) -> Option<u64> {
    let (number, unit) =
        quantity.split_at(quantity.find(char::is_alphabetic).unwrap_or(quantity.len()));
    let (letter, base) = unit.strip_suffix('i').map_or((unit, 1000_u128), |it| (it, 1024));
    let power = ["", "K", "M", "G", "T", "P"]
        .iter()
        .zip(0..)
        .find(|(it, _)| it.eq_ignore_ascii_case(letter))?
        .1;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok().filter(|_| unit != "m")?;
    let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    u64::try_from(digits.checked_mul(base.pow(power))?.div_ceil(divisor)).ok()
}

/// The Kubernetes quantity of this many bytes.
pub fn quantity(bytes: u64) -> String {
    let unit =
        [(30, "Gi"), (20, "Mi")].into_iter().find(|(bits, _)| bytes.trailing_zeros() >= *bits);
    unit.map_or_else(|| bytes.to_string(), |(bits, name)| format!("{}{name}", bytes >> bits))
}

/// The spec of a `KafkaRebalance`. The API server has checked it against the definition of the resource.
pub fn rebalance_spec(object: &DynamicObject) -> RebalanceSpec {
    serde_json::from_value(object.data["spec"].clone()).unwrap_or_default()
}

/// Whether a `KafkaRebalance` is only a template for other rebalances.
pub fn is_template(object: &DynamicObject) -> bool {
    is_set(object, "strimzi.io/rebalance-template")
}

/// A `KafkaRebalance`.
pub fn rebalance(object: &DynamicObject) -> KafkaRebalance {
    KafkaRebalance {
        name: object.name_any(),
        generation: object.metadata.generation.unwrap_or_default(),
        spec: rebalance_spec(object),
        approves_itself: is_set(object, AUTO_APPROVAL),
        is_paused: is_set(object, PAUSE),
        command: annotation(object, COMMAND).map(Command::parse),
        status: rebalance_status(&object.data["status"]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_become_bytes_and_back() {
        let sizes = ["1Gi", "1.5Gi", "500M", "12k", "7"].map(bytes);
        assert_eq!(sizes, [1 << 30, 3 << 29, 500_000_000, 12_000, 7].map(Some));
        assert_eq!(["", "Gi", "-1Gi", "1Xi", "5m", "99999999999Pi"].map(bytes), [None; 6]);
        assert_eq!([1 << 30, 3 << 29, 12_000].map(quantity), ["1Gi", "1536Mi", "12000"]);
    }
}
