//! What users set for the balancer in `spec.cruiseControl`, and whether its pod can stay. Pure.

use crate::manifests::{CONFIGURATION, ClusterSpec};
use crate::objects::{REVISION, annotation, hash};
use crate::pods::has_ended;
use crate::specs::bytes;
use crate::templates::{apply_to_pod, copy_fields};
use crate::user_settings::escape;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_config::table::{find_for_balancer, row};
use quorate_reconciler::BalancerPod;
use serde_json::{Value, json};

const FILE: &str = "balancer.properties";
const CAPACITIES: &str = "capacity.json";
/// The annotation of the pod with a hash of the files that the balancer reads only when it starts.
const SETTINGS: &str = "quorate.io/settings";

/// Whether a user may set this in `spec.cruiseControl.config`. The operator needs the addresses and the API as it sets them, and
/// self-healing would move replicas outside the queue.
pub fn is_allowed(name: &str) -> bool {
    const OWN: [&str; 9] = [
        "bootstrap.",
        "capacity.config",
        "webserver.",
        "two.step.",
        "quorate.http.",
        "ssl.",
        "sasl.",
        "security.",
        "self.healing",
    ];
    find_for_balancer(name).is_some_and(|it| it.name == name)
        && !OWN.iter().any(|it| name.contains(it))
}

/// The entry of `capacity.json` for `own`, with the defaults of `all`.
fn capacity(id: &Value, own: &Value, all: &Value) -> Value {
    let field = |name: &str| own[name].as_str().or(all[name].as_str());
    let percent = |cores: &str| match cores.strip_suffix('m') {
        Some(thousandths) => thousandths.parse::<f64>().ok().map(|it| it / 10.0),
        None => cores.parse::<f64>().ok().map(|it| it * 100.0),
    };
    let kb = |name: &str| bytes(field(name)?.strip_suffix("B/s")?).map(|it| it / 1024);
    let known = json!({ "CPU": field("cpu").and_then(percent), "NW_IN": kb("inboundNetwork"), "NW_OUT": kb("outboundNetwork") });
    let mut capacity = json!({});
    copy_fields(&mut capacity, &known, &["CPU", "NW_IN", "NW_OUT"]);
    json!({ "brokerId": id, "capacity": capacity })
}

fn capacities(all: &Value) -> Value {
    let mut entries = vec![capacity(&json!(-1), all, all)];
    for own in all["overrides"].as_array().into_iter().flatten() {
        entries.extend(
            own["brokers"].as_array().into_iter().flatten().map(|id| capacity(id, own, all)),
        );
    }
    json!({ "brokerCapacities": entries })
}

impl ClusterSpec<'_> {
    /// Adds what users want to the balancer's ConfigMap and pod.
    pub fn customize_balancer(&self, [mut map, mut pod]: [Value; 2]) -> [Value; 2] {
        let spec = &self.kafka["cruiseControl"];
        let mut lines: Vec<String> =
            map["data"][FILE].as_str().unwrap_or_default().lines().map(str::to_owned).collect();
        for (name, value) in
            spec["config"].as_object().into_iter().flatten().filter(|(it, _)| is_allowed(it))
        {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            lines.push(format!("{name}={}", escape(&value)));
        }
        if let Some(all) = spec.get("brokerCapacity") {
            map["data"][CAPACITIES] = json!(capacities(all).to_string());
            lines
                .push(format!("{}={CONFIGURATION}/{CAPACITIES}", row("capacity.config.file").name));
        }
        map["data"][FILE] = json!(lines.join("\n") + "\n");
        // A running balancer learns of new brokers from Kafka.
        lines.retain(|it| !it.starts_with("bootstrap.servers="));
        let revision = hash(&json!([lines, spec["brokerCapacity"]]).to_string());
        pod["metadata"]["annotations"][SETTINGS] = json!(format!("{revision:x}"));
        copy_fields(&mut pod["spec"]["containers"][0], spec, &["resources"]);
        apply_to_pod(
            &mut pod,
            &spec["template"]["pod"],
            &spec["template"]["cruiseControlContainer"],
        );
        [map, pod]
    }

    /// Compares the balancer's pod with the one among the shared objects. The operator leaves a pod alone that it has not created.
    pub fn balancer_pod(&self, pod: Option<&Pod>, shared: &[Value]) -> BalancerPod {
        let pod = pod.filter(|it| it.metadata.deletion_timestamp.is_none());
        let Some((pod, revision)) = pod.and_then(|it| Some((it, annotation(it, REVISION)?))) else {
            return BalancerPod::Current;
        };
        match shared
            .iter()
            .find(|it| it["kind"] == "Pod" && it["metadata"]["name"] == pod.name_any())
        {
            None if self.kafka.get("cruiseControl").is_none() => BalancerPod::Unwanted,
            Some(wanted)
                if has_ended(pod) || wanted["metadata"]["annotations"][REVISION] != revision =>
            {
                BalancerPod::Outdated
            }
            _ => BalancerPod::Current,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::Images;
    use crate::manifests::tests::with_cluster;
    use quorate_base::NodeId;
    use quorate_reconciler::Observed;

    fn first_pod() -> Value {
        with_cluster(
            |_, _| {},
            |it| it.shared().into_iter().find(|it| it["kind"] == "Pod").unwrap(),
        )
    }

    fn state(pod: Value, change: impl Fn(&mut Value, &mut Observed)) -> BalancerPod {
        let pod: Pod = serde_json::from_value(pod).unwrap();
        with_cluster(change, |it| it.balancer_pod(Some(&pod), &it.shared()))
    }

    #[test]
    fn balancer_is_replaced_but_never_for_new_brokers() {
        let grow = |_: &mut Value, seen: &mut Observed| {
            seen.pools.get_mut("b").unwrap().status.node_ids.insert(NodeId(7));
        };
        assert_eq!(state(first_pod(), grow), BalancerPod::Current);
        let with =
            |spec: Value| state(first_pod(), |kafka, _| kafka["cruiseControl"] = spec.clone());
        assert_eq!(
            with(json!({ "config": { "self.healing.enabled": true, "webserver.http.port": 1 } })),
            BalancerPod::Current
        );
        assert_eq!(
            with(json!({ "config": { "default.replication.throttle": 5 } })),
            BalancerPod::Outdated
        );
        assert_eq!(with(json!({ "brokerCapacity": { "cpu": "2" } })), BalancerPod::Outdated);
        let remove = |kafka: &mut Value, _: &mut Observed| {
            drop(kafka.as_object_mut().unwrap().remove("cruiseControl"))
        };
        assert_eq!(state(first_pod(), remove), BalancerPod::Unwanted);
        let mut evicted = first_pod();
        evicted["status"] = json!({ "phase": "Failed" });
        assert_eq!(state(evicted, |_, _| {}), BalancerPod::Outdated);
        let images = Images { quorate: "newer".into(), kafka: "kafka".into() };
        let pod: Pod = serde_json::from_value(first_pod()).unwrap();
        let with_image = |it: &ClusterSpec<'_>| {
            it.balancer_pod(Some(&pod), &ClusterSpec { images: &images, ..it.clone() }.shared())
        };
        assert_eq!(with_cluster(|_, _| {}, with_image), BalancerPod::Outdated);
    }

    #[test]
    fn capacities_get_the_balancers_units() {
        let all = json!({ "cpu": "500m", "inboundNetwork": "2MiB/s", "overrides": [{ "brokers": [3], "cpu": "2" }] });
        let entries = json!([
            { "brokerId": -1, "capacity": { "CPU": 50.0, "NW_IN": 2048 } },
            { "brokerId": 3, "capacity": { "CPU": 200.0, "NW_IN": 2048 } },
        ]);
        assert_eq!(capacities(&all)["brokerCapacities"], entries);
    }
}
