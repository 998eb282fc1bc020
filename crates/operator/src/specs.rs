//! Converts Strimzi's resources to the reconciler's types.

use crate::conditions::{pool_status, rebalance_status};
use crate::objects::{
    AUTO_APPROVAL, CLUSTER, COMMAND, FINALIZER, PAUSE, annotation, auto_rebalance_name,
    has_only_ids, is_set, node_ids,
};
use crate::topic_replicas;
use crate::user_settings::{
    invalid_value, is_allowed, splits_nodes, too_few_connections, value_in_file,
};
use kube::ResourceExt;
use kube::api::DynamicObject;
use quorate_config::table::{find_in_kafka, is_thread_count, row};
use quorate_reconciler::{
    AdoptionCommand, Claim, Command, KafkaRebalance, KafkaSpec, NodePool, Queue, RebalanceSpec,
    Roles, Shape, Volume,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Kafka's version if the resource names none.
const DEFAULT_VERSION: &str = "4.4.0";
/// The queue stores no larger `spec.kafka.config`.
const CONFIG_BYTES_MAX: usize = 32 * 1024;
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// What a `Kafka` resource wants, without the automatic rebalances that have templates. If a setting is invalid, `object` gets
/// the last valid ones, so that lost pods still come back. Leaving out only that setting could shorten a retention.
pub fn kafka_spec(
    object: &mut DynamicObject,
    queue: &Queue,
    pools: &BTreeMap<String, NodePool>,
) -> KafkaSpec {
    // Before an adoption, the queue has no shapes.
    let new = pools.values().filter(|_| queue.shapes.is_empty()).map(|it| &it.shape);
    let controllers = queue.shapes.values().chain(new).filter(|it| it.roles.is_controller);
    let has_quorate = controllers.clone().any(|it| !it.roles.is_broker);
    let has_kafka = controllers.clone().any(|it| it.roles.is_broker);
    let check = |it: &_| {
        invalid_value(it, has_quorate).or_else(|| too_few_connections(it).filter(|_| has_kafka))
    };
    // After a hand-back, the queue no longer follows the spec.
    let last = queue.valid_config.as_ref().filter(|_| queue.is_in_charge(true));
    let wanted = settings(&object.data["spec"]);
    let invalid_config = check(&wanted).or_else(|| splits_nodes(last?, &wanted));
    if let Some(valid) = last.filter(|_| invalid_config.is_some()) {
        object.data["spec"]["kafka"]["config"] = json!(valid);
    }
    let object = &*object;
    let spec = &object.data["spec"];
    let mut dynamic_settings = settings(spec);
    let valid_config = Some(dynamic_settings.clone()).filter(|it| {
        // The queue's settings may be from before the cluster had a node that runs Quorate.
        let is_valid = invalid_config.is_none() || check(it).is_none();
        is_valid && json!(it).to_string().len() <= CONFIG_BYTES_MAX
    });
    let in_file = |name: &String| Some((name.clone(), value_in_file(&dynamic_settings, name)?));
    let file_values = queue.settings.iter().filter_map(in_file).collect();
    dynamic_settings.retain(|name, _| is_dynamic(name));
    // A new cluster has no valid settings to keep.
    if has_kafka && too_few_connections(&dynamic_settings).is_some() {
        dynamic_settings.retain(|name, _| !name.starts_with("max.connection"));
    }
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
        is_paused: match queue.adoption {
            Some(_) => crate::strimzi::marks(object).command == Some(AdoptionCommand::Pause),
            None => is_set(object, PAUSE),
        },
        skips_check: is_set(object, "strimzi.io/skip-broker-scaledown-check"),
        version: spec["kafka"]["version"].as_str().unwrap_or(DEFAULT_VERSION).to_owned(),
        metadata_version: spec["kafka"]["metadataVersion"].as_str().map(str::to_owned),
        dynamic_settings,
        file_values,
        valid_config,
        invalid_config,
        auto_drain: None,
        auto_fill: None,
        disk_drain: spec
            .get("cruiseControl")
            .map(|_| auto_rebalance_name(&object.name_any(), "remove-disks")),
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
        && !is_thread_count(name)
}

/// A `KafkaNodePool`.
pub fn pool(object: &DynamicObject) -> NodePool {
    const DELAY: &str = "quorate.io/scale-down-delay-seconds";
    const REMOVE_FIRST: &str = "strimzi.io/remove-node-ids";
    let ids = |key: &str| node_ids(annotation(object, key).unwrap_or_default());
    let replicas = object.data["spec"]["replicas"].as_u64().unwrap_or_default();
    let delay = annotation(object, DELAY).map(str::parse::<u64>);
    let has_ids = annotation(object, REMOVE_FIRST).is_none_or(has_only_ids);
    NodePool {
        generation: object.metadata.generation.unwrap_or_default(),
        replicas: usize::try_from(replicas).unwrap_or_default(),
        shape: shape(&object.data["spec"]),
        is_deleted: object.metadata.deletion_timestamp.is_some(),
        is_held: object.finalizers().iter().any(|it| it == FINALIZER),
        remove_first: ids(REMOVE_FIRST),
        add_first: ids("strimzi.io/next-node-ids"),
        unreadable_annotation: match delay {
            Some(Err(_)) => Some(DELAY),
            _ => (!has_ids).then_some(REMOVE_FIRST),
        },
        scale_down_delay: Duration::from_secs(delay.and_then(Result::ok).unwrap_or_default()),
        unchanged_for: Duration::ZERO,
        status: pool_status(&object.data["status"]),
        other_cluster: other_cluster(object),
    }
}

/// The cluster in a pool's status, if its label names another one.
fn other_cluster(pool: &DynamicObject) -> Option<String> {
    let mut parts = pool.data["status"]["labelSelector"].as_str()?.split(',');
    let cluster = parts.find_map(|it| it.strip_prefix(CLUSTER)?.strip_prefix('='))?;
    (pool.labels().get(CLUSTER)? != cluster).then(|| cluster.to_owned())
}

/// The roles in the spec or status of a `KafkaNodePool`.
pub fn roles(pool: &Value) -> Roles {
    let has_role = |role: &str| pool["roles"].as_array().into_iter().flatten().any(|it| it == role);
    Roles { is_broker: has_role("broker"), is_controller: has_role("controller") }
}

/// The roles as in Kafka's `process.roles`.
pub fn roles_text(roles: Roles) -> &'static str {
    match (roles.is_broker, roles.is_controller) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, true) => "controller",
        (false, false) => "",
    }
}

fn volume_id(volume: &Value) -> u32 {
    volume["id"].as_u64().and_then(|it| u32::try_from(it).ok()).unwrap_or_default()
}

/// Whether the JBOD volume at this index has the id of an earlier one. It is ignored then.
pub fn repeats_id(storage: &Value, index: usize) -> bool {
    let volumes = &storage["volumes"];
    (0..index).any(|earlier| volume_id(&volumes[earlier]) == volume_id(&volumes[index]))
}

/// The roles and volumes in the `spec` of a `KafkaNodePool`.
pub fn shape(pool: &Value) -> Shape {
    let volume = |name: String, spec: &Value| {
        let claim = (spec["type"] == "persistent-claim").then(|| Claim {
            bytes: spec["size"].as_str().and_then(bytes).unwrap_or_default(),
            class: spec["class"].as_str().map(str::to_owned),
            is_deletable: spec["deleteClaim"] == true,
        });
        Volume { name, claim }
    };
    let storage = &pool["storage"];
    let volumes = if storage["type"] == "jbod" {
        let all = storage["volumes"].as_array().into_iter().flatten().enumerate();
        let mut volumes =
            Vec::from_iter(all.filter(|(index, _)| !repeats_id(storage, *index)).map(|(_, it)| it));
        // The first one has the metadata log.
        volumes.sort_by_key(|it| (it["kraftMetadata"] != "shared", volume_id(it)));
        volumes.into_iter().map(|it| volume(Volume::name_of(volume_id(it)), it)).collect()
    } else {
        vec![volume("data".to_owned(), storage)]
    };
    Shape { roles: roles(pool), volumes }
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

/// The spec of a `KafkaRebalance`. The definition of the resource allows more than the operator reads, such as huge numbers.
pub fn rebalance_spec(object: &DynamicObject) -> RebalanceSpec {
    let read = || {
        if crate::spec_limit::is_too_large(object) {
            return Err("it is too large".to_owned());
        }
        let spec = object.data.get("spec").cloned().map(serde_json::from_value).transpose();
        let spec: RebalanceSpec = spec.map_err(|why| why.to_string())?.unwrap_or_default();
        Ok(RebalanceSpec { topic_replicas: topic_replicas::target(object).transpose()?, ..spec })
    };
    read().unwrap_or_else(|why| RebalanceSpec { unreadable: Some(why), ..RebalanceSpec::default() })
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
        // A change of replicas lacks the annotation, because Strimzi's operator would take it for a full rebalance.
        approves_itself: is_set(object, AUTO_APPROVAL) || topic_replicas::target(object).is_some(),
        is_paused: is_set(object, PAUSE),
        command: annotation(object, COMMAND).map(Command::parse),
        status: rebalance_status(&object.data["status"]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_spec_is_not_a_full_rebalance() {
        let object = DynamicObject::new("it", &crate::objects::Kind::KafkaRebalance.resource());
        assert!(rebalance_spec(&object).request().is_ok());
        let object = object.data(serde_json::json!({ "spec": { "mode": "demote-brokers" } }));
        assert!(rebalance_spec(&object).request().unwrap_err().contains("demote-brokers"));
    }

    #[test]
    fn pool_names_an_annotation_that_cannot_be_read() {
        let (delay, ids) = ("quorate.io/scale-down-delay-seconds", "strimzi.io/remove-node-ids");
        for (key, value, is_readable) in [
            (delay, "600", true),
            (delay, "10m", false),
            (ids, "[0, 2-4]", true),
            (ids, "[]", true),
            (ids, "[0 1]", false),
        ] {
            let object =
                serde_json::from_value(json!({ "metadata": { "annotations": { key: value } } }));
            assert_eq!(
                pool(&object.unwrap()).unreadable_annotation,
                (!is_readable).then_some(key),
                "{value}"
            );
        }
    }

    #[test]
    fn status_of_a_pool_tells_that_it_has_moved() {
        let status =
            serde_json::json!({ "labelSelector": "strimzi.io/cluster=a,strimzi.io/pool-name=it" });
        let with_label = |cluster: &str| {
            let mut object =
                DynamicObject::new("it", &crate::objects::Kind::KafkaNodePool.resource());
            object.labels_mut().insert(CLUSTER.to_owned(), cluster.to_owned());
            pool(&object.data(serde_json::json!({ "status": status }))).other_cluster
        };
        assert_eq!(["a", "b"].map(with_label), [None, Some("a".to_owned())]);
    }

    #[test]
    fn quantities_become_bytes_and_back() {
        let sizes = ["1Gi", "1.5Gi", "500M", "12k", "7"].map(bytes);
        assert_eq!(sizes, [1 << 30, 3 << 29, 500_000_000, 12_000, 7].map(Some));
        assert_eq!(["", "Gi", "-1Gi", "1Xi", "5m", "99999999999Pi"].map(bytes), [None; 6]);
        assert_eq!([1 << 30, 3 << 29, 12_000].map(quantity), ["1Gi", "1536Mi", "12000"]);
    }
}
