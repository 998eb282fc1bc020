//! What the file of a node's pod says, and what a pod that does not start may lack. Pure.

use crate::claims::{Claims, stored};
use crate::manifests::{CONTROLLER_PORT, ClusterSpec};
use crate::objects::{FILE_CONTROLLERS, FILE_SETTINGS, REVISION, annotation, node_of};
use crate::pods::is_ready;
use crate::properties::BOOTSTRAP;
use crate::security::{AUTHORIZER, has_authorizer};
use crate::specs::{is_dynamic, settings};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::ResourceExt;
use quorate_base::NodeId;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The key of the file in a node's ConfigMap.
const FILE: &str = "server.properties";

/// The text of each node's file, by the name of its pod.
pub type Files = BTreeMap<String, String>;

/// The files in these ConfigMaps.
pub fn read(maps: &[ConfigMap]) -> Files {
    let file = |it: &ConfigMap| Some((it.name_any(), it.data.as_ref()?.get(FILE)?.clone()));
    maps.iter().filter_map(file).collect()
}

impl ClusterSpec<'_> {
    /// The ConfigMap of the pod with this name.
    pub fn node_file(&self, name: &str, properties: &BTreeMap<String, String>) -> Value {
        let lines = properties.iter().map(|(key, value)| format!("{key}={value}\n"));
        self.configuration(name, FILE, &lines.collect::<String>())
    }

    /// The pool in the name of a node's pod.
    pub fn pool_in<'a>(&self, pod: &'a str) -> Option<&'a str> {
        Some(pod.strip_prefix(self.name)?.strip_prefix('-')?.rsplit_once('-')?.0)
    }

    /// The controllers whose addresses a pod has, each with its pool.
    pub fn known_controllers(&self, pod: &Pod) -> Option<BTreeSet<(String, NodeId)>> {
        let node = |name| Some((self.pool_in(name)?.to_owned(), node_of(name)?));
        Some(annotation(pod, FILE_CONTROLLERS)?.split(',').filter_map(node).collect())
    }

    /// Whether ACLs were turned on after this pod got its file.
    pub fn lacks_authorizer(&self, pod: &Pod, files: &Files) -> bool {
        let lacks = |text: &String| !text.lines().any(|it| it.starts_with(AUTHORIZER));
        // Without its ConfigMap, a pod shows only whether anything has changed.
        let has_changed = || {
            let id = node_of(&pod.name_any()).filter(|_| annotation(pod, REVISION).is_some());
            id.is_some_and(|it| !self.is_current(it, pod))
        };
        has_authorizer(self.kafka) && files.get(&pod.name_any()).map_or_else(has_changed, lacks)
    }

    /// The objects to write for a pod that is not ready, and that no restart will replace. Its file may have a wrong value of a
    /// dynamic setting, or somebody has deleted that file or a claim.
    pub fn missing_objects(
        &self,
        id: NodeId,
        pod: &Pod,
        files: &Files,
        claims: &Claims,
    ) -> Vec<Value> {
        let is_stuck = !is_ready(pod)
            && pod.metadata.deletion_timestamp.is_none()
            && annotation(pod, REVISION).is_some()
            && self.is_current(id, pod);
        let (Some(name), Some(roles), true) = (self.node_name(id), self.seen.roles(id), is_stuck)
        else {
            return Vec::new();
        };
        // The file gets no further dynamic setting, because the annotation decides which removal needs a restart.
        let listed = Vec::from_iter(annotation(pod, FILE_SETTINGS).unwrap_or_default().split(','));
        let users = settings(self.kafka);
        let mut properties = self.properties(id, &name, roles, &self.seen.volumes(id));
        properties.retain(|it, _| {
            !users.contains_key(it) || !is_dynamic(it) || listed.contains(&it.as_str())
        });
        // It loses no controller, because the annotation decides whether it knows enough.
        if let Some(addresses) = properties.get_mut(BOOTSTRAP) {
            let known = annotation(pod, FILE_CONTROLLERS).unwrap_or_default().split_terminator(',');
            let mut all = Vec::from_iter(addresses.split_terminator(',').map(str::to_owned));
            for address in known.map(|it| format!("{}:{CONTROLLER_PORT}", self.host(it))) {
                all.extend((!all.contains(&address)).then_some(address));
            }
            *addresses = all.join(",");
        }
        let file = self.node_file(&name, &properties);
        let is_outdated = files.get(&name).is_none_or(|it| file["data"][FILE] != *it);
        let missing = self.claims(id).into_iter().map(|(claim, _)| claim);
        let missing = missing.filter(|it| stored(it, claims).is_none());
        is_outdated.then_some(file).into_iter().chain(missing).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::tests::with_cluster;
    use quorate_reconciler::Observed;
    use serde_json::{from_value, json};

    const BROKER: NodeId = NodeId(0);

    /// The objects of the broker of the unchanged cluster. Its pod is not ready.
    fn created() -> (Pod, Files, Claims) {
        let objects = with_cluster(|_, _| {}, |it| it.node(BROKER).unwrap());
        let [file, claim, pod] = objects.try_into().unwrap();
        let claims = [("data-0-my-b-0".to_owned(), from_value(claim).unwrap())];
        (from_value(pod).unwrap(), read(&[from_value(file).unwrap()]), claims.into())
    }

    #[test]
    fn pod_remembers_the_pools_of_its_controllers() {
        let (pod, ..) = created();
        let known = with_cluster(|_, _| {}, |it| it.known_controllers(&pod));
        assert_eq!(known, Some([1, 2].map(|id| ("c".to_owned(), NodeId(id))).into()));
    }

    #[test]
    fn pod_that_does_not_start_gets_the_corrected_setting() {
        let (mut pod, files, claims) = created();
        let correct = |kafka: &mut Value, _: &mut Observed| {
            kafka["kafka"]["config"]["min.insync.replicas"] = json!(1);
            kafka["kafka"]["config"]["log.retention.ms"] = json!(5);
        };
        let missing = |pod: &Pod| {
            with_cluster(correct, |it| it.missing_objects(BROKER, pod, &files, &claims))
        };
        let text = missing(&pod)[0]["data"][FILE].to_string();
        assert!(text.contains("min.insync.replicas=1") && !text.contains("retention"), "{text}");
        pod.status =
            from_value(json!({ "conditions": [{ "type": "Ready", "status": "True" }] })).unwrap();
        assert!(missing(&pod).is_empty(), "a wrong value must not reach a node that works");
    }

    #[test]
    fn number_of_threads_needs_a_new_file() {
        let (pod, ..) = created();
        let is_current = |name: &str| {
            let set =
                |kafka: &mut Value, _: &mut Observed| kafka["kafka"]["config"][name] = json!(2);
            with_cluster(set, |it| it.is_current(BROKER, &pod))
        };
        let names =
            ["log.retention.ms", "num.replica.fetchers", "num.recovery.threads.per.data.dir"];
        assert_eq!(names.map(is_current), [true, false, false]);
    }

    #[test]
    fn pod_that_does_not_start_gets_its_deleted_objects() {
        let (pod, files, claims) = created();
        let kinds = |files: &Files, claims: &Claims| {
            let all = with_cluster(|_, _| {}, |it| it.missing_objects(BROKER, &pod, files, claims));
            Vec::from_iter(all.iter().map(|it| it["kind"].clone()))
        };
        assert!(kinds(&files, &claims).is_empty());
        assert_eq!(kinds(&Files::new(), &Claims::new()), ["ConfigMap", "PersistentVolumeClaim"]);
    }

    #[test]
    fn file_keeps_the_controllers_that_its_pod_remembers() {
        let (pod, _, claims) = created();
        let shrink = |_: &mut Value, seen: &mut Observed| {
            seen.pools.get_mut("c").unwrap().status.node_ids.remove(&NodeId(2));
        };
        let missing =
            with_cluster(shrink, |it| it.missing_objects(BROKER, &pod, &Files::new(), &claims));
        let text = missing[0]["data"][FILE].to_string();
        assert!(text.contains("my-c-1.my-kafka") && text.contains("my-c-2.my-kafka"), "{text}");
    }

    #[test]
    fn old_file_lacks_the_new_authorizer() {
        let (pod, files, _) = created();
        let turn_on = |kafka: &mut Value, _: &mut Observed| {
            kafka["kafka"]["authorization"] = json!({ "type": "simple" });
        };
        assert!(!with_cluster(|_, _| {}, |it| it.lacks_authorizer(&pod, &files)));
        assert!(with_cluster(turn_on, |it| it.lacks_authorizer(&pod, &files)));
        let without_file =
            |pod: &Pod| with_cluster(turn_on, |it| it.lacks_authorizer(pod, &Files::new()));
        assert!(without_file(&pod), "somebody has deleted its ConfigMap");
        let current = with_cluster(turn_on, |it| it.node(BROKER).unwrap().pop().unwrap());
        assert!(!without_file(&from_value(current).unwrap()));
        let new = with_cluster(turn_on, |it| it.node(BROKER).unwrap().remove(0));
        let files = read(&[from_value(new).unwrap()]);
        assert!(!with_cluster(turn_on, |it| it.lacks_authorizer(&pod, &files)));
    }

    #[test]
    fn pod_that_formats_with_another_cluster_id_is_replaced() {
        let is_current = |old: &ClusterSpec<'_>, phase: &str| {
            let mut pod = old.node(NodeId(1)).unwrap().pop().unwrap();
            pod["status"] = json!({ "phase": phase });
            let pod = from_value(pod).unwrap();
            let new = ClusterSpec { formatted_id: Some("restored"), ..old.clone() };
            [old, &new].map(|it| it.is_current(NodeId(1), &pod))
        };
        let found =
            with_cluster(|_, _| {}, |it| ["Pending", "Running"].map(|phase| is_current(it, phase)));
        assert_eq!(found, [[true, false], [true, true]]);
    }

    #[test]
    fn no_quorum_begins_too_old_for_the_operator() {
        let pod = with_cluster(
            |_, seen| seen.spec.metadata_version = Some("3.6".to_owned()),
            |it| it.node(NodeId(1)).unwrap().pop().unwrap(),
        );
        let command = pod["spec"]["initContainers"][0]["command"].to_string();
        assert!(command.contains(r#""--release-version","3.7-IV0""#), "{command}");
    }
}
