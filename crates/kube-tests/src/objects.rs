//! Blocking access to the objects of the API server, as JSON.

use crate::api::{KubeApi, programs};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::GroupVersionKind;
use kube::{Client, Config};
use quorate_interop::{DEADLINE, Failure, TestResult, ensure, wait_for};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::future::Future;
use tokio::runtime::Runtime;

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// The kinds of objects that tests use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    ConfigMap,
    Deployment,
    Event,
    Lease,
    PersistentVolumeClaim,
    PodDisruptionBudget,
    Kafka,
    KafkaNodePool,
    KafkaRebalance,
    KafkaTopic,
    KafkaUser,
    NetworkPolicy,
    Pod,
    Secret,
    Service,
    StrimziPodSet,
}

impl Kind {
    fn resource(self) -> ApiResource {
        let strimzi = ("kafka.strimzi.io", "v1");
        let ((group, version), kind, plural) = match self {
            Kind::ConfigMap => (("", "v1"), "ConfigMap", "configmaps"),
            Kind::Deployment => (("apps", "v1"), "Deployment", "deployments"),
            Kind::Event => (("", "v1"), "Event", "events"),
            Kind::Lease => (("coordination.k8s.io", "v1"), "Lease", "leases"),
            Kind::PersistentVolumeClaim => {
                (("", "v1"), "PersistentVolumeClaim", "persistentvolumeclaims")
            }
            Kind::PodDisruptionBudget => {
                (("policy", "v1"), "PodDisruptionBudget", "poddisruptionbudgets")
            }
            Kind::Kafka => (strimzi, "Kafka", "kafkas"),
            Kind::KafkaNodePool => (strimzi, "KafkaNodePool", "kafkanodepools"),
            Kind::KafkaRebalance => (strimzi, "KafkaRebalance", "kafkarebalances"),
            Kind::KafkaTopic => (strimzi, "KafkaTopic", "kafkatopics"),
            Kind::KafkaUser => (strimzi, "KafkaUser", "kafkausers"),
            Kind::NetworkPolicy => {
                (("networking.k8s.io", "v1"), "NetworkPolicy", "networkpolicies")
            }
            Kind::Secret => (("", "v1"), "Secret", "secrets"),
            Kind::Service => (("", "v1"), "Service", "services"),
            Kind::StrimziPodSet => (("core.strimzi.io", "v1"), "StrimziPodSet", "strimzipodsets"),
            Kind::Pod => (("", "v1"), "Pod", "pods"),
        };
        ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind), plural)
    }
}

/// Objects in the namespace `default`.
pub struct Objects {
    runtime: Runtime,
    client: Client,
}

impl Objects {
    /// Connects to the API server and registers two nodes. It installs nothing.
    pub fn connect(server: &KubeApi) -> TestResult<Objects> {
        let runtime = Runtime::new().map_err(|error| Failure(error.to_string()))?;
        let connect = async {
            let file = Kubeconfig::read_from(server.kubeconfig()).map_err(|it| it.to_string())?;
            let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
            Client::try_from(config.map_err(|it| it.to_string())?).map_err(|it| it.to_string())
        };
        let client = runtime.block_on(connect).map_err(Failure)?;
        let objects = Objects { runtime, client };
        wait_for("there is a default namespace", DEADLINE, || {
            let namespaces = ApiResource::from_gvk_with_plural(
                &GroupVersionKind::gvk("", "v1", "Namespace"),
                "namespaces",
            );
            let api: Api<DynamicObject> = Api::all_with(objects.client.clone(), &namespaces);
            objects.run(async { api.get("default").await }).map(drop)
        })?;
        for zone in ["a", "b"] {
            let metadata =
                json!({ "name": zone, "labels": { "topology.kubernetes.io/zone": zone } });
            let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": metadata });
            objects.apply_text(&format!("/api/v1/nodes/{zone}"), node.to_string().into_bytes())?;
        }
        Ok(objects)
    }

    /// The same, and installs Strimzi's definitions of the resources and the operator's manifests.
    pub fn new(server: &KubeApi) -> TestResult<Objects> {
        let objects = Objects::connect(server)?;
        let kinds = [
            Kind::Kafka,
            Kind::KafkaNodePool,
            Kind::KafkaRebalance,
            Kind::KafkaTopic,
            Kind::KafkaUser,
        ];
        for kind in kinds {
            objects
                .install(&kind.resource().plural)
                .map_err(|it| Failure(format!("{it}\n{}", server.log())))?;
        }
        for kind in kinds {
            objects.await_established(&kind.resource().plural)?;
            wait_for(&format!("{kind:?} is served"), DEADLINE, || objects.list(kind).map(drop))?;
        }
        objects.install_operator()?;
        Ok(objects)
    }

    /// Applies the operator's manifests, so that tests run it with its real rights. Its Deployment gets no pod.
    fn install_operator(&self) -> TestResult<()> {
        for document in include_str!("../../../deploy/kubernetes/operator.yaml").split("---\n") {
            let field = |name: &str| document.lines().find_map(|it| it.strip_prefix(name));
            let (Some(version), Some(kind)) = (field("apiVersion: "), field("kind: ")) else {
                continue;
            };
            let (root, kind) = (if version == "v1" { "api" } else { "apis" }, kind.to_lowercase());
            let document = document.replace("\n  replicas: 1\n", "\n  replicas: 0\n");
            let scope = if kind.starts_with("cluster") { "" } else { "namespaces/default/" };
            let path = format!(
                "/{root}/{version}/{scope}{kind}s/{}",
                field("  name: ").unwrap_or_default()
            );
            wait_for(&format!("the operator's {kind} is installed"), DEADLINE, || {
                self.apply_text(&path, document.clone().into())
            })?;
        }
        Ok(())
    }

    /// Creates or changes the object at any path of the API.
    pub fn apply_text(&self, path: &str, yaml: Vec<u8>) -> TestResult<()> {
        let request = http::Request::patch(format!("{path}?fieldManager=test&force=true"))
            .header("Content-Type", "application/apply-patch+yaml")
            .body(yaml)
            .map_err(|error| Failure(error.to_string()))?;
        self.run(self.client.request_text(request)).map(drop)
    }

    /// Changes fields of the object at any path of the API. It does not read the result.
    pub fn merge_text(&self, path: &str, json: String) -> TestResult<()> {
        let request = http::Request::patch(path)
            .header("Content-Type", "application/merge-patch+json")
            .body(json.into_bytes())
            .map_err(|error| Failure(error.to_string()))?;
        self.run(self.client.request_text(request)).map(drop)
    }

    /// Sends a definition as it is: YAML.
    fn install(&self, plural: &str) -> TestResult<()> {
        let file = format!("{}.yaml", plural.trim_end_matches('s'));
        let path = programs()?.join("crds").join(file);
        let fault = |error| Failure(format!("cannot read {}: {error}", path.display()));
        let definition = std::fs::read(&path).map_err(fault)?;
        let uri = format!("{DEFINITIONS}/{plural}.kafka.strimzi.io");
        wait_for(&format!("the definition of {plural} is installed"), DEADLINE, || {
            self.apply_text(&uri, definition.clone())
        })
    }

    /// Waits for Kubernetes' last change of a new definition. It serves the resource before that.
    fn await_established(&self, plural: &str) -> TestResult<()> {
        wait_for(&format!("the definition of {plural} is established"), DEADLINE, || {
            let request = http::Request::get(format!("{DEFINITIONS}/{plural}.kafka.strimzi.io"));
            let request = request.body(Vec::new()).map_err(|error| Failure(error.to_string()))?;
            let definition: Value = self.run(self.client.request(request))?;
            let conditions = &definition["status"]["conditions"];
            let is_established = |it: &Value| it["type"] == "Established" && it["status"] == "True";
            ensure!(
                conditions.as_array().into_iter().flatten().any(is_established),
                "{conditions}"
            );
            Ok(())
        })
    }

    /// Waits for Ctrl-C.
    pub fn await_interrupt(&self) -> TestResult<()> {
        let interrupt = self.runtime.block_on(tokio::signal::ctrl_c());
        interrupt.map_err(|error| Failure(error.to_string()))
    }

    fn run<T>(&self, request: impl Future<Output = kube::Result<T>>) -> TestResult<T> {
        self.runtime.block_on(request).map_err(|error| Failure(error.to_string()))
    }

    fn api(&self, kind: Kind) -> Api<DynamicObject> {
        Api::default_namespaced_with(self.client.clone(), &kind.resource())
    }

    /// An object; `null` if there is none.
    pub fn get(&self, kind: Kind, name: &str) -> TestResult<Value> {
        let object = self.run(self.api(kind).get_opt(name))?;
        Ok(object.map_or(Value::Null, |it| json!(it)))
    }

    /// The texts in a Secret, by key.
    pub fn secret(&self, name: &str) -> TestResult<BTreeMap<String, String>> {
        let files = self.secret_files(name)?.into_iter();
        Ok(files.map(|(key, it)| (key, String::from_utf8_lossy(&it).into_owned())).collect())
    }

    /// The bytes in a Secret, by key.
    pub fn secret_files(&self, name: &str) -> TestResult<BTreeMap<String, Vec<u8>>> {
        let secret = self.get(Kind::Secret, name)?;
        let data = secret["data"]
            .as_object()
            .ok_or_else(|| Failure(format!("there is no Secret {name}")))?;
        let decode = |(key, value): (&String, &Value)| {
            let bytes = STANDARD.decode(value.as_str().unwrap_or_default()).unwrap_or_default();
            (key.clone(), bytes)
        };
        Ok(data.iter().map(decode).collect())
    }

    /// All objects of a kind.
    pub fn list(&self, kind: Kind) -> TestResult<Vec<Value>> {
        let objects = self.run(self.api(kind).list(&Default::default()))?;
        Ok(objects.items.into_iter().map(|it| json!(it)).collect())
    }

    /// Creates or changes an object with server-side apply.
    pub fn apply(&self, kind: Kind, object: Value) -> TestResult<()> {
        self.apply_as("test", kind, object)
    }

    /// The same as another manager of fields.
    pub fn apply_as(&self, manager: &str, kind: Kind, mut object: Value) -> TestResult<()> {
        let resource = kind.resource();
        object["apiVersion"] = json!(resource.api_version);
        object["kind"] = json!(resource.kind);
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let parameters = PatchParams::apply(manager).force();
        self.run(self.api(kind).patch(&name, &parameters, &Patch::Apply(object))).map(drop)
    }

    /// Changes fields of an object.
    pub fn merge(&self, kind: Kind, name: &str, change: Value) -> TestResult<()> {
        let parameters = PatchParams::default();
        self.run(self.api(kind).patch(name, &parameters, &Patch::Merge(change))).map(drop)
    }

    /// Changes fields of an object's status.
    pub fn merge_status(&self, kind: Kind, name: &str, status: Value) -> TestResult<()> {
        let change = json!({ "status": status });
        let parameters = PatchParams::default();
        self.run(self.api(kind).patch_status(name, &parameters, &Patch::Merge(change))).map(drop)
    }

    /// Deletes an object, as a user does.
    pub fn delete(&self, kind: Kind, name: &str) -> TestResult<()> {
        self.run(self.api(kind).delete(name, &DeleteParams::default())).map(drop)
    }

    /// Removes a pod whose process has ended.
    pub fn remove_pod(&self, name: &str) -> TestResult<()> {
        let parameters = DeleteParams { grace_period_seconds: Some(0), ..Default::default() };
        self.run(self.api(Kind::Pod).delete(name, &parameters)).map(drop)
    }

    /// Assigns a pod to a node. Pods whose names end with 0 or 1 are in zone `a`, and all others in zone `b`.
    pub fn bind(&self, name: &str) -> TestResult<()> {
        let zone = if name.ends_with(['0', '1']) { "a" } else { "b" };
        let binding = json!({
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": { "name": name },
            "target": { "apiVersion": "v1", "kind": "Node", "name": zone },
        });
        let request =
            http::Request::post(format!("/api/v1/namespaces/default/pods/{name}/binding"))
                .header("Content-Type", "application/json")
                .body(binding.to_string().into_bytes())
                .map_err(|error| Failure(error.to_string()))?;
        self.run(self.client.request_text(request)).map(drop)
    }
}
