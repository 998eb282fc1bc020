//! What users add to the operator's objects: Strimzi's `template` and `jvmOptions`. Pure.

use crate::fields::POD;
use crate::manifests::ClusterSpec;
use crate::objects::{REVISION, hash};
use crate::specs::bytes;
use quorate_base::NodeId;
use serde_json::{Value, json};

/// Without `-Xmx`, a broker's heap is half of its memory, up to this. Kafka needs the rest for the page cache.
const HEAP_BYTES_MAX: u64 = 5 << 30;

/// Copies those of these fields that `from` has.
pub fn copy_fields(to: &mut Value, from: &Value, fields: &[&str]) {
    for field in fields.iter().filter(|it| !from[**it].is_null()) {
        to[*field] = from[*field].clone();
    }
}

/// Adds the `labels` and `annotations` that an object lacks. Those of operators are left out: a command in a template would be
/// executed again for each new pod.
pub fn add_metadata(object: &mut Value, metadata: &Value) {
    for part in ["labels", "annotations"] {
        for (key, value) in metadata[part].as_object().into_iter().flatten() {
            let is_reserved = key.starts_with("strimzi.io/") || key.starts_with("quorate.io/");
            if !is_reserved && object["metadata"][part][key].is_null() {
                object["metadata"][part][key] = value.clone();
            }
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn append(object: &mut Value, field: &str, more: &[Value]) {
    if !more.is_empty() {
        object[field] = items(&object[field]).iter().chain(more).cloned().collect();
    }
}

fn containers(pod: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = pod["spec"].as_object_mut().into_iter().flatten();
    let lists =
        fields.filter(|(name, _)| ["containers", "initContainers"].contains(&name.as_str()));
    lists.filter_map(|(_, it)| it.as_array_mut()).flatten()
}

fn add_variable_to(container: &mut Value, variable: &Value) {
    if items(&container["env"]).iter().all(|it| it["name"] != variable["name"]) {
        append(container, "env", std::slice::from_ref(variable));
    }
}

/// Gives all containers of a pod a variable, unless they have one with its name.
pub fn add_variable(pod: &mut Value, variable: &Value) {
    containers(pod).for_each(|it| add_variable_to(it, variable));
}

/// Gives a pod these volumes, and all its containers these mounts.
pub fn add_mount(pod: &mut Value, volumes: &[Value], mounts: &[Value]) {
    append(&mut pod["spec"], "volumes", volumes);
    containers(pod).for_each(|it| append(it, "volumeMounts", mounts));
}

/// Applies the templates of a pod and of its container. The container that formats volumes reads the same settings, so it needs
/// the same variables and files.
pub fn apply_to_pod(pod: &mut Value, template: &Value, container: &Value) {
    add_metadata(pod, &template["metadata"]);
    copy_fields(&mut pod["spec"], template, &Vec::from_iter(POD[2..].iter().map(|it| it.name)));
    add_mount(pod, items(&template["volumes"]), items(&container["volumeMounts"]));
    items(&container["env"]).iter().for_each(|it| add_variable(pod, it));
    containers(pod).for_each(|it| copy_fields(it, container, &["securityContext"]));
}

/// The variables from which Kafka's start script takes the options of the JVM.
fn java_variables(options: &Value, resources: &Value) -> Vec<Value> {
    let text = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    let size = |name: &str| options[name].as_str().map(|it| format!("{name}{it}"));
    let memory = ["limits", "requests"]
        .into_iter()
        .find_map(|it| bytes(&text(resources[it].get("memory")?)));
    let half = memory.map(|it| format!("-Xmx{}m", (it / 2).min(HEAP_BYTES_MAX) >> 20));
    // A JVM does not start if its first heap is larger than its last.
    let heap = match (size("-Xms"), size("-Xmx")) {
        (None, None) => Vec::from_iter(half),
        (first, last) => first.into_iter().chain(last).collect(),
    };
    let flag = |(name, value): (&String, &Value)| match text(value).as_str() {
        "true" => format!("-XX:+{name}"),
        "false" => format!("-XX:-{name}"),
        value => format!("-XX:{name}={value}"),
    };
    let flags: Vec<String> = options["-XX"].as_object().into_iter().flatten().map(flag).collect();
    let property =
        |it: &Value| Some(format!("-D{}={}", it["name"].as_str()?, it["value"].as_str()?));
    let mut others: Vec<String> =
        items(&options["javaSystemProperties"]).iter().filter_map(property).collect();
    others
        .extend((options["gcLoggingEnabled"] == true).then(|| "-Xlog:gc*:stdout:time".to_owned()));
    // The flags replace Kafka's own, which choose a garbage collector.
    let all =
        [("KAFKA_HEAP_OPTS", heap), ("KAFKA_JVM_PERFORMANCE_OPTS", flags), ("KAFKA_OPTS", others)];
    let all = all.into_iter().filter(|(_, words)| !words.is_empty());
    all.map(|(name, words)| json!({ "name": name, "value": words.join(" ") })).collect()
}

impl ClusterSpec<'_> {
    /// A part of the template of a pool, or else of the `Kafka` resource. Null if neither has it.
    pub fn template(&self, pool: Option<&str>, part: &str) -> &Value {
        let own = pool.and_then(|it| self.pools.get(it)?["template"].get(part));
        own.unwrap_or(&self.kafka["kafka"]["template"][part])
    }

    /// Adds to a node's pod what its listeners need and what users want. A change of that changes the pod's revision.
    pub fn customize_pod(&self, id: NodeId, mut pod: Value) -> Value {
        let pool = self.pool_of(id);
        let certificates = self.expose_pod(id, &mut pod);
        let (template, container) =
            (self.template(pool, "pod"), self.template(pool, "kafkaContainer"));
        apply_to_pod(&mut pod, template, container);
        if self.seen.roles(id).is_some_and(|it| it.is_broker) {
            // In Apache Kafka's image only its own user may write the default folder, and the JVM needs it to start.
            add_variable(&mut pod, &json!({ "name": "LOG_DIR", "value": "/var/tmp/kafka" }));
            let spec = pool.and_then(|it| self.pools.get(it)).map_or(&Value::Null, |it| *it);
            let options = spec.get("jvmOptions").unwrap_or(&self.kafka["kafka"]["jvmOptions"]);
            for variable in java_variables(options, &spec["resources"]) {
                add_variable_to(&mut pod["spec"]["containers"][0], &variable);
            }
        }
        let before = &pod["metadata"]["annotations"][REVISION];
        let sources = json!([
            before,
            certificates,
            template,
            pod["spec"]["containers"],
            pod["spec"]["volumes"]
        ]);
        pod["metadata"]["annotations"][REVISION] =
            json!(format!("{:x}", hash(&sources.to_string())));
        pod
    }

    /// Applies the template of a Service or of the disruption budget.
    pub fn customize_shared(&self, mut object: Value) -> Value {
        let name = &object["metadata"]["name"];
        let part = match object["kind"].as_str() {
            Some("Service") if *name == self.bootstrap_service() => "bootstrapService",
            Some("Service") if *name == self.nodes_service() => "brokersService",
            Some("PodDisruptionBudget") => "podDisruptionBudget",
            _ => return object,
        };
        let template = self.template(None, part);
        add_metadata(&mut object, &template["metadata"]);
        copy_fields(&mut object["spec"], template, &["ipFamilyPolicy", "ipFamilies"]);
        if let Some(spare) =
            template["maxUnavailable"].as_u64().and_then(|it| usize::try_from(it).ok())
        {
            object["spec"]["minAvailable"] = json!(self.pods_that_stay(spare));
        }
        object
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::tests::{restarted, with_cluster};

    #[test]
    fn no_pod_is_evicted_while_one_has_lost_its_pool() {
        let stay = |has_label: bool| {
            let change = |_: &mut Value, seen: &mut quorate_reconciler::Observed| {
                seen.pods.extend([0, 1, 2].map(|id| (NodeId(id), Default::default())));
                seen.pools.retain(|name, _| has_label || name != "c");
            };
            with_cluster(change, |it| {
                it.shared().iter().find_map(|it| it["spec"]["minAvailable"].as_u64())
            })
        };
        assert_eq!([true, false].map(stay), [Some(2), Some(3)]);
    }

    #[test]
    fn template_adds_but_replaces_nothing_of_the_operator() {
        let metadata = json!({ "labels": { "team": "a", "strimzi.io/cluster": "other" }, "annotations": { "strimzi.io/manual-rolling-update": "true" } });
        let template = json!({
            "pod": { "metadata": metadata, "tolerations": [{ "key": "kafka" }], "volumes": [{ "name": "more", "emptyDir": {} }] },
            "kafkaContainer": { "env": [{ "name": "QUORATE_RACK", "value": "x" }, { "name": "A", "value": "b" }] },
            "podDisruptionBudget": { "maxUnavailable": 0 },
        });
        let change = |kafka: &mut Value, _: &mut _| kafka["kafka"]["template"] = template.clone();
        with_cluster(change, |cluster| {
            let pod = cluster.node(NodeId(0)).unwrap().pop().unwrap();
            let (labels, spec) = (&pod["metadata"]["labels"], &pod["spec"]);
            assert_eq!(
                [&labels["team"], &labels["strimzi.io/cluster"], &spec["tolerations"][0]["key"]],
                ["a", "my", "kafka"]
            );
            assert!(pod["metadata"]["annotations"]["strimzi.io/manual-rolling-update"].is_null());
            let values: Vec<&Value> =
                items(&spec["initContainers"][0]["env"]).iter().map(|it| &it["value"]).collect();
            assert!(values.contains(&&json!("b")) && !values.contains(&&json!("x")), "{values:?}");
            assert_eq!(items(&spec["volumes"]).last().unwrap()["name"], "more");
            assert!(cluster.shared().iter().any(|it| it["spec"]["minAvailable"] == 3));
        });
        assert_eq!(restarted(change), [0, 1]);
        assert_eq!(
            restarted(|kafka, _| kafka["kafka"]["jvmOptions"] = json!({ "-Xmx": "2g" })),
            [0]
        );
    }

    #[test]
    fn java_options_become_variables() {
        let values = |options: Value, memory: &str| {
            let all = java_variables(&options, &json!({ "limits": { "memory": memory } }));
            all.iter().map(|it| it["value"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(
            [values(json!({}), "1Gi"), values(json!({}), "64Gi")],
            [["-Xmx512m"], ["-Xmx5120m"]]
        );
        let options = json!({ "-Xms": "1g", "-XX": { "A": "true", "B": 5 }, "javaSystemProperties": [{ "name": "c", "value": "d" }] });
        assert_eq!(values(options, "1Gi"), ["-Xms1g", "-XX:+A -XX:B=5", "-Dc=d"]);
    }
}
