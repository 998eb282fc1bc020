//! Runs pods as local processes.

use crate::objects::{Kind, Objects};
use quorate_interop::TestResult;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Starts and stops the process of a pod.
pub trait PodRunner {
    /// Starts the process. Returns the pod's address.
    fn start(&mut self, pod: &Value) -> TestResult<String>;
    /// Stops the process, and waits until it has ended.
    fn stop(&mut self, pod: &Value) -> TestResult<()>;
    /// Updates the files of running pods.
    fn refresh(&mut self) -> TestResult<()> {
        Ok(())
    }
}

/// A kubelet that works only when a test calls [`Kubelet::sync`]. So a test decides when a pod starts and ends.
#[derive(Debug)]
pub struct Kubelet<R> {
    /// Runs the processes.
    pub runner: R,
    /// The uid of each pod that runs, by name.
    running: BTreeMap<String, Value>,
    /// The pods that it neither starts nor ends.
    stalled: BTreeSet<String>,
}

impl<R: PodRunner> Kubelet<R> {
    /// A kubelet without pods.
    pub fn new(runner: R) -> Kubelet<R> {
        Kubelet { runner, running: BTreeMap::new(), stalled: BTreeSet::new() }
    }

    /// Leaves the pod with this name alone, like the kubelet of a lost machine. The pod need not exist yet.
    pub fn stall(&mut self, pod: &str) {
        self.running.remove(pod);
        self.stalled.insert(pod.to_owned());
    }

    /// The next [`Kubelet::sync`] starts a stalled pod, or ends it if it was deleted.
    pub fn resume(&mut self, pod: &str) {
        self.stalled.remove(pod);
    }

    /// Starts new pods and ends deleted ones.
    pub fn sync(&mut self, objects: &Objects) -> TestResult<()> {
        self.runner.refresh()?;
        for pod in objects.list(Kind::Pod)? {
            let name = pod["metadata"]["name"].as_str().unwrap_or_default();
            if self.stalled.contains(name) {
                continue;
            }
            if !pod["metadata"]["deletionTimestamp"].is_null() {
                if self.running.remove(name).is_some() {
                    self.runner.stop(&pod)?;
                }
                objects.remove_pod(name)?;
            } else if self.running.get(name) != Some(&pod["metadata"]["uid"]) {
                // Kubernetes deletes a failed pod at once, without waiting for the kubelet.
                if self.running.remove(name).is_some() {
                    self.runner.stop(&pod)?;
                }
                if pod["spec"]["nodeName"].is_null() {
                    objects.bind(name)?;
                }
                if lacks_variable(objects, &pod)? {
                    continue;
                }
                bind_claims(objects, &pod)?;
                // The binding has added the labels of the node.
                let ip = self.runner.start(&objects.get(Kind::Pod, name)?)?;
                self.running.insert(name.to_owned(), pod["metadata"]["uid"].clone());
                let status = json!({
                    "phase": "Running",
                    "podIP": ip,
                    "podIPs": [{ "ip": ip }],
                    "conditions": [{ "type": "Ready", "status": "True" }],
                });
                objects.merge_status(Kind::Pod, name, status)?;
            }
        }
        Ok(())
    }
}

/// Whether a ConfigMap lacks a key that the container needs. A real kubelet waits then too.
fn lacks_variable(objects: &Objects, pod: &Value) -> TestResult<bool> {
    for variable in pod["spec"]["containers"][0]["env"].as_array().into_iter().flatten() {
        let source = &variable["valueFrom"]["configMapKeyRef"];
        let (Some(map), Some(key)) = (source["name"].as_str(), source["key"].as_str()) else {
            continue;
        };
        if objects.get(Kind::ConfigMap, map)?["data"][key].is_null() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A pod starts only when its claims have volumes.
fn bind_claims(objects: &Objects, pod: &Value) -> TestResult<()> {
    let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    for name in volumes.filter_map(|it| it["persistentVolumeClaim"]["claimName"].as_str()) {
        if objects.get(Kind::PersistentVolumeClaim, name)?["status"]["phase"] == "Pending" {
            objects.merge_status(Kind::PersistentVolumeClaim, name, json!({ "phase": "Bound" }))?;
        }
    }
    Ok(())
}
