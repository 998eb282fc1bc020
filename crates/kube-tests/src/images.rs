//! Runs the pods that have our images in a chroot, with the user, command and volumes of the pod. Needs root.
//!
//! An image is assembled from the last stage of its container file. Nothing can be fetched here. So a few of this machine's tools stand
//! in for the base image, and the program is the one under test, with this machine's libraries.

use crate::commands::sources;
use crate::kubelet::PodRunner;
use crate::{KubeApi, PodProcesses};
use quorate_interop::{DEADLINE, Failure, Process, TestResult, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The beginning of the script that assembles an image in `$root`. `program FILE PATH` adds a program.
const ASSEMBLE: &str = r#"
program() {
  install -D "$1" "$root$2"
  # The image has no ld.so.cache, so all libraries go next to the C library.
  listed=$(ldd "$1" || true)
  folder=$(echo "$listed" | sed -n 's|.*=> \(.*\)/libc\.so\.6 .*|\1|p')
  echo "$listed" | while read -r name _ file _; do
    case $name:$file in
      /*) install -D "$name" "$root$name" ;;
      *:/*) install -D "$file" "$root$folder/$name" ;;
    esac
  done
}
mkdir -p "$root/dev" "$root/proc"
"#;
/// What stands in for a base image.
const BASE: &str = r#"
for tool in sh ln chmod chown mkdir; do program "$(command -v $tool)" /bin/$tool; done
mkdir -p "$root/usr/local/bin"
install -d -m 1777 "$root/tmp"
"#;
/// Where a pod finds its service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The files of an image, and how it starts.
#[derive(Default)]
pub struct Image {
    root: PathBuf,
    user: String,
    entry_point: Vec<String>,
    variables: Vec<(String, String)>,
}

impl Image {
    /// Assembles an image of `deploy/container` in the folder `root`. `built` is the program that its first stage would build.
    pub fn assemble(server: &KubeApi, file: &str, built: &Path, root: &Path) -> TestResult<Image> {
        let text = std::fs::read_to_string(sources().join("deploy/container").join(file));
        let text = text.map_err(|it| Failure(format!("cannot read {file}: {it}")))?;
        let stage = text[text.rfind("\nFROM ").unwrap_or_default()..].replace("\\\n", " ");
        let mut image = Image { root: root.to_owned(), ..Image::default() };
        let mut script = vec![format!("root='{}'{ASSEMBLE}", root.display())];
        let lines = stage.lines().filter(|it| !it.starts_with('#'));
        for (instruction, rest) in lines.filter_map(|it| it.split_once(' ')) {
            match (instruction, Vec::from_iter(rest.split_whitespace()).as_slice()) {
                ("FROM", ["scratch"]) | ("RUN", ["apk", ..]) => {}
                ("EXPOSE" | "WORKDIR" | "CMD", _) => {}
                ("FROM", _) => script.push(BASE.to_owned()),
                ("RUN", _) => script.push(format!("chroot \"$root\" /bin/sh -ec '{rest}'")),
                ("COPY", ["--from=build", from, to]) => {
                    ensure!(Path::new(from).file_name() == built.file_name(), "{file}: {from}");
                    script.push(format!("program '{}' {to}", built.display()));
                }
                ("COPY", [from @ .., to]) if to.ends_with('/') => {
                    let from = from
                        .iter()
                        .map(|it| it.to_string() + if it.ends_with('/') { "." } else { "" });
                    let from = Vec::from_iter(from).join(" ");
                    script.push(format!("mkdir -p \"$root{to}\"; cp -r {from} \"$root{to}\""));
                }
                ("ENV", [one]) => {
                    let variable = one.split_once('=').map(|(name, it)| (name.into(), it.into()));
                    image.variables.extend(variable);
                }
                ("USER", [user]) => image.user = (*user).to_owned(),
                ("ENTRYPOINT", _) => {
                    image.entry_point = serde_json::from_str(rest)
                        .map_err(|it| Failure(format!("{file}: {it}")))?;
                }
                _ => return Err(Failure(format!("{file}: no test knows `{instruction} {rest}`"))),
            }
        }
        server.run(&script.join("\n"))?;
        Ok(image)
    }
}

/// Runs pods with one of these images in a chroot, and all others as plain processes.
pub struct ImagePods<'a> {
    server: &'a KubeApi,
    /// By their name in pods.
    images: BTreeMap<&'static str, Image>,
    others: PodProcesses,
    /// The processes in a chroot, by the name of the pod.
    pub running: BTreeMap<String, Process>,
}

impl<'a> ImagePods<'a> {
    /// `others` also gives addresses and volumes to the pods with these images.
    pub fn new(
        server: &'a KubeApi,
        images: BTreeMap<&'static str, Image>,
        others: PodProcesses,
    ) -> ImagePods<'a> {
        ImagePods { server, images, others, running: BTreeMap::new() }
    }

    /// The address of a pod.
    pub fn address(&mut self, pod: &str) -> String {
        self.others.address(pod)
    }

    /// Writes the files of a pod's service account. Returns their folder.
    fn account(&self, name: &str) -> TestResult<String> {
        let folder = self.server.kubeconfig().with_file_name(format!("account-{name}"));
        let folder = folder.display().to_string();
        self.server.run(&format!(
            "mkdir -p '{folder}'; cd '{folder}'; kubectl create token {name} >token; printf default >namespace; cp '{}' ca.crt",
            self.server.certificate().display()
        ))?;
        Ok(folder)
    }

    /// Starts a container. `mounts` has the folder for each path in it.
    fn spawn(
        &mut self,
        pod: &Value,
        container: &Value,
        mounts: &[(String, String)],
    ) -> TestResult<Process> {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        let (variables, address) = (self.others.environment(pod, container)?, self.address(name));
        let words = self.others.words(container, &variables);
        let image = container["image"].as_str().and_then(|it| self.images.get(it));
        let image = image.ok_or_else(|| Failure(format!("pod {name} has different images")))?;
        let security = &pod["spec"]["securityContext"];
        let user = security["runAsUser"].as_u64().map_or(image.user.clone(), |it| it.to_string());
        let root = image.root.display();
        let mut script = vec![format!("mount --bind '{root}' '{root}'")];
        script.extend(["dev", "proc"].map(|it| format!("mount --rbind /{it} '{root}/{it}'")));
        // An inner path comes after the one that contains it.
        for (path, folder) in mounts.iter().rev() {
            script.push(format!("mkdir -p '{root}{path}'; mount --bind '{folder}' '{root}{path}'"));
            if let Some(group) = security["fsGroup"].as_u64() {
                script.push(format!("chgrp -R {group} '{folder}'; chmod -R g+rwX,o= '{folder}'"));
            }
        }
        if container["securityContext"]["readOnlyRootFilesystem"] == true {
            script.push(format!("mount -o remount,bind,ro '{root}'"));
        }
        // A user that the image does not know gets group 0.
        script.push(format!("exec chroot --userspec={user}:0 --groups=0 '{root}' \"$@\""));
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", &script.join("\n"), "sh"]);
        command.args(if words.is_empty() { &image.entry_point } else { &words });
        command.env_clear().env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
        command.envs(image.variables.iter().cloned());
        command
            .envs(variables.into_iter().map(|(name, it)| (name, it.replace("0.0.0.0", &address))));
        command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1");
        command.env("KUBERNETES_SERVICE_PORT", self.server.port().to_string());
        let log = self.server.kubeconfig().with_file_name(format!("{name}.log"));
        Process::spawn(name, &mut command, &log)
    }
}

impl PodRunner for ImagePods<'_> {
    fn start(&mut self, pod: &Value) -> TestResult<String> {
        let (name, spec) = (pod["metadata"]["name"].as_str().unwrap_or_default(), &pod["spec"]);
        let main = &spec["containers"][0];
        if !main["image"].as_str().is_some_and(|it| self.images.contains_key(it)) {
            return self.others.start(pod);
        }
        let mut mounts = self.others.mount(name, pod)?;
        if let Some(account) = spec["serviceAccountName"].as_str() {
            mounts.push((ACCOUNT.to_owned(), self.account(account)?));
        }
        for container in spec["initContainers"].as_array().into_iter().flatten() {
            let mut process = self.spawn(pod, container, &mounts)?;
            let status = process.wait_exit(DEADLINE)?;
            ensure!(status.success(), "{name}: {status}:\n{}", process.log_tail());
        }
        let process = self.spawn(pod, main, &mounts)?;
        self.running.insert(name.to_owned(), process);
        Ok(self.address(name))
    }

    fn stop(&mut self, pod: &Value) -> TestResult<()> {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        if let Some(mut process) = self.running.remove(name) {
            process.terminate()?;
            process.wait_exit(DEADLINE)?;
        }
        self.others.stop(pod)
    }

    fn refresh(&mut self) -> TestResult<()> {
        self.others.refresh()
    }
}
