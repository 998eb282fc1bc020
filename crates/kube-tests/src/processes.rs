//! Runs the containers of pods as processes: each pod has an address of its own on loopback, and images are names of local programs.

use crate::kubelet::PodRunner;
use crate::objects::{Kind, Objects};
use crate::real_paths;
use crate::secret_volumes::SecretVolumes;
use quorate_interop::{
    DEADLINE, Failure, KafkaVersion, Process, TestResult, Tool, ensure, quorate_binary,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;

/// The end of a pod's name in the cluster's DNS.
const DOMAIN: &str = ".default.svc";
/// The variables with options of a broker's JVM.
const JAVA_VARIABLES: [&str; 3] = ["KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_OPTS"];

/// Runs pods with the real programs. Volumes are folders, and names become addresses.
pub struct PodProcesses {
    objects: Rc<Objects>,
    folder: PathBuf,
    /// The first three numbers of each address. Pods have fixed ports, so no other test may use this network.
    network: String,
    /// The address of each pod. It stays the same if the pod is created again.
    addresses: BTreeMap<String, String>,
    running: BTreeMap<String, Process>,
    secrets: SecretVolumes,
    /// How often each claim has lost its volume.
    losses: BTreeMap<String, u32>,
    /// The pods that were stopped, in their order, each with the result of `before_stop`.
    pub stops: Vec<(String, TestResult<()>)>,
    /// Checks the cluster just before a process is stopped. It gets the pod's name and address.
    pub before_stop: fn(&str, &str) -> TestResult<()>,
}

impl PodProcesses {
    /// Keeps volumes and logs in the folder.
    pub fn new(objects: Rc<Objects>, folder: &Path) -> PodProcesses {
        let folder = folder.join("pods");
        // No other test gets this port.
        let [high, low] = quorate_interop::free_port().to_be_bytes();
        PodProcesses {
            objects,
            folder,
            network: format!("127.{high}.{low}"),
            addresses: BTreeMap::new(),
            running: BTreeMap::new(),
            secrets: SecretVolumes::default(),
            losses: BTreeMap::new(),
            stops: Vec::new(),
            before_stop: |_, _| Ok(()),
        }
    }

    /// The last lines that a pod wrote.
    pub fn log(&self, pod: &str) -> String {
        self.running.get(pod).map_or_else(|| "it does not run".to_owned(), Process::log_tail)
    }

    /// A pod's process.
    pub fn process(&mut self, pod: &str) -> Option<&mut Process> {
        self.running.get_mut(pod)
    }

    /// The next pod with this claim gets an empty volume.
    pub fn lose_volume(&mut self, claim: &str) {
        *self.losses.entry(claim.to_owned()).or_default() += 1;
    }

    /// The folders of a claim's volumes are in this one.
    pub fn volumes(&self, claim: &str) -> PathBuf {
        self.folder.join(claim)
    }

    /// The address of a pod.
    pub fn address(&mut self, pod: &str) -> String {
        let next = format!("{}.{}", self.network, self.addresses.len() + 1);
        self.addresses.entry(pod.to_owned()).or_insert(next).clone()
    }

    /// Replaces names with addresses.
    fn resolve(&mut self, text: &str) -> String {
        let mut resolved = String::new();
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        for part in text.split_inclusive(|c| !is_name(c)) {
            let name = part.trim_end_matches(|c| !is_name(c));
            let rest = &part[name.len()..];
            match name.strip_suffix(DOMAIN).and_then(|it| it.split('.').next()) {
                Some(pod) => resolved.push_str(&self.address(pod)),
                None => resolved.push_str(name),
            }
            resolved.push_str(rest);
        }
        resolved
    }

    /// Creates the folders of the volumes. Returns each path in the container with its folder, the longest path first.
    pub(crate) fn mount(&mut self, name: &str, pod: &Value) -> TestResult<Vec<(String, String)>> {
        let mut folders = BTreeMap::new();
        let own_address = self.address(name);
        for volume in pod["spec"]["volumes"].as_array().into_iter().flatten() {
            let title = volume["name"].as_str().unwrap_or_default();
            let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
            // Only a claim outlives its pod.
            let folder =
                self.folder.join(claim.or(pod["metadata"]["uid"].as_str()).unwrap_or(name));
            let losses = claim.and_then(|it| self.losses.get(it)).unwrap_or(&0);
            let folder = folder.join(format!("{title}-{losses}"));
            let fault = |error| Failure(format!("cannot write to {}: {error}", folder.display()));
            fs::create_dir_all(&folder).map_err(fault)?;
            folders.insert(title.to_owned(), folder.display().to_string());
            if let Some(secret) = volume["secret"]["secretName"].as_str() {
                self.secrets.mount(&self.objects, name, secret, &folder)?;
            }
            let Some(map) = volume["configMap"]["name"].as_str() else { continue };
            let map = self.objects.get(Kind::ConfigMap, map)?;
            for (file, text) in map["data"].as_object().into_iter().flatten() {
                let text = self.resolve(text.as_str().unwrap_or_default());
                let text = text.replace("0.0.0.0", &own_address);
                // No certificate has these addresses. `Credentials::exchange` checks the names.
                let text =
                    text.replace("identification.algorithm=HTTPS", "identification.algorithm=");
                fs::write(folder.join(file), text).map_err(fault)?;
            }
        }
        let mounts = pod["spec"]["containers"][0]["volumeMounts"].as_array();
        let mounts = mounts.into_iter().flatten().filter_map(|it| {
            let folder = folders.get(it["name"].as_str()?)?.clone();
            Some((it["mountPath"].as_str()?.to_owned(), folder))
        });
        let mut mounts: Vec<(String, String)> = mounts.collect();
        mounts.sort_by_key(|(path, _)| std::cmp::Reverse(path.len()));
        Ok(mounts)
    }

    /// The environment of a container: from the pod, and from ConfigMaps.
    pub(crate) fn environment(
        &self,
        pod: &Value,
        container: &Value,
    ) -> TestResult<Vec<(String, String)>> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut variables = Vec::new();
        for variable in container["env"].as_array().into_iter().flatten() {
            let (map, field) =
                (&variable["valueFrom"]["configMapKeyRef"], &variable["valueFrom"]["fieldRef"]);
            let value = match text(&field["fieldPath"]).split('\'').nth(1) {
                _ if variable["value"].is_string() => text(&variable["value"]),
                Some(label) => text(&pod["metadata"]["labels"][label]),
                None if field["fieldPath"] == "metadata.name" => text(&pod["metadata"]["name"]),
                None => text(
                    &self.objects.get(Kind::ConfigMap, &text(&map["name"]))?["data"]
                        [text(&map["key"])],
                ),
            };
            variables.push((text(&variable["name"]), value));
        }
        Ok(variables)
    }

    /// The words of a container's command, with the values of variables, and with addresses for names.
    pub(crate) fn words(
        &mut self,
        container: &Value,
        variables: &[(String, String)],
    ) -> Vec<String> {
        let expand = |word: &Value| {
            let word = word.as_str().unwrap_or_default().to_owned();
            variables
                .iter()
                .fold(word, |word, (name, value)| word.replace(&format!("$({name})"), value))
        };
        let words = container["command"].as_array().into_iter().flatten();
        words.map(|it| self.resolve(&expand(it))).collect()
    }

    /// The command of a container, with a local program.
    fn command(
        &mut self,
        pod: &Value,
        container: &Value,
        mounts: &[(String, String)],
    ) -> TestResult<Command> {
        let variables = self.environment(pod, container)?;
        let words = self.words(container, &variables);
        let words: Vec<String> = words.iter().map(|it| to_local(it, mounts)).collect();
        let (program, arguments) = words.split_first().ok_or(Failure::new("no command"))?;
        let is_old = container["image"].as_str().is_some_and(|it| it.ends_with(":4.3.0"));
        let kafka = if is_old { KafkaVersion::V4_3_0 } else { KafkaVersion::V4_4_0 };
        let mut command = match program.rsplit('/').next().unwrap_or_default() {
            "quorate" => Command::new(quorate_binary()?),
            "rm" => Command::new("rm"),
            "kafka-storage.sh" => {
                let mut command = kafka.java(128, "ERROR")?;
                command.arg(Tool::Storage.class(kafka));
                command
            }
            "kafka-server-start.sh" => {
                let mut command = kafka.java(256, "INFO")?;
                // Kafka's script passes these on. The JVM takes the last value of an option.
                let options =
                    variables.iter().filter(|(name, _)| JAVA_VARIABLES.contains(&name.as_str()));
                command.args(options.flat_map(|(_, it)| it.split_whitespace()));
                command.arg("kafka.Kafka");
                command
            }
            _ => return Err(Failure(format!("this kubelet has no program {program}"))),
        };
        command.args(arguments).envs(variables);
        Ok(real_paths::wrap(command, pod, mounts))
    }
}

/// Replaces the container's paths in the configurations.
fn localize_configurations(mounts: &[(String, String)]) -> TestResult<()> {
    for (_, folder) in mounts {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.extension().is_some_and(|it| it == "properties") {
                let text = fs::read_to_string(&path).unwrap_or_default();
                let fault = |error| Failure(format!("{}: {error}", path.display()));
                fs::write(&path, to_local(&text, mounts)).map_err(fault)?;
            }
        }
    }
    Ok(())
}

pub(crate) fn to_local(text: &str, mounts: &[(String, String)]) -> String {
    mounts.iter().fold(text.to_owned(), |text, (path, folder)| text.replace(path, folder))
}

impl PodRunner for PodProcesses {
    fn start(&mut self, pod: &Value) -> TestResult<String> {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let mounts = self.mount(&name, pod)?;
        localize_configurations(&real_paths::others(pod, &mounts))?;
        let pod = &crate::strimzi::prepare_start(&self.objects, pod, &mounts)?;
        let log = self.folder.join(format!("{name}.log"));
        for container in pod["spec"]["initContainers"].as_array().into_iter().flatten() {
            let mut command = self.command(pod, container, &mounts)?;
            let mut process = Process::spawn(&name, &mut command, &log)?;
            let status = process.wait_exit(DEADLINE)?;
            ensure!(status.success(), "{name}: {status}:\n{}", process.log_tail());
        }
        let mut command = self.command(pod, &pod["spec"]["containers"][0], &mounts)?;
        self.running.insert(name.clone(), Process::spawn(&name, &mut command, &log)?);
        Ok(self.address(&name))
    }

    fn refresh(&mut self) -> TestResult<()> {
        self.secrets.refresh(&self.objects)
    }

    fn stop(&mut self, pod: &Value) -> TestResult<()> {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        self.secrets.unmount(name);
        if let Some(mut process) = self.running.remove(name) {
            let checked = (self.before_stop)(name, &self.address(name));
            self.stops.push((name.to_owned(), checked));
            process.terminate()?;
            process.wait_exit(DEADLINE)?;
        }
        Ok(())
    }
}
