//! The cluster `my` as Strimzi 1.2.0 creates it. The facts come from a run of its operator; what no program here reads is left out.

use crate::objects::{Kind, Objects};
use crate::processes::to_local;
use quorate_interop::{DEADLINE, Failure, TestResult, ensure, wait_for};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;

/// Kafka's id of the cluster.
pub const STRIMZI_CLUSTER_ID: &str = "c3RyaW16aS1jbHVzdGVyIQ";
/// Each pool with its nodes and the name of its volume.
const POOLS: [(&str, &[i32], &str); 2] =
    [("brokers", &[0, 1], "data-0"), ("controllers", &[2, 3, 4], "data")];
const START_SCRIPT: &str = "/opt/kafka/kafka_run.sh";
const CONFIGURATION: &str = "/opt/kafka/custom-config";
/// The settings of `spec.kafka.config`.
const SETTINGS: [(&str, i32); 6] = [
    ("min.insync.replicas", 1),
    ("log.cleaner.dedupe.buffer.size", 2_097_152),
    ("transaction.state.log.replication.factor", 2),
    ("transaction.state.log.num.partitions", 1),
    ("broker.session.timeout.ms", 20_000),
    ("controller.quorum.fetch.timeout.ms", 6000),
];

/// Does what Strimzi's operators do, when a test says so.
pub struct Strimzi {
    objects: Rc<Objects>,
    folder: PathBuf,
}

fn labels(name: &str, component: &str) -> Value {
    json!({ "strimzi.io/cluster": "my", "strimzi.io/kind": "Kafka", "strimzi.io/name": name, "strimzi.io/component-type": component })
}

fn host(pod: &str) -> String {
    format!("{pod}.my-kafka-brokers.default.svc")
}

impl Strimzi {
    /// Creates two brokers and three controllers with Kafka 4.3.0, and the user `alice`. `folder` gets keys.
    pub fn create(objects: Rc<Objects>, folder: &Path) -> TestResult<Strimzi> {
        let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
        let spec = json!({
            "group": "core.strimzi.io",
            "scope": "Namespaced",
            "names": { "kind": "StrimziPodSet", "plural": "strimzipodsets" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
        });
        let name = "strimzipodsets.core.strimzi.io";
        let definition = json!({ "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": { "name": name }, "spec": spec });
        let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}");
        objects.apply_text(&path, definition.to_string().into_bytes())?;
        wait_for("pod sets are served", DEADLINE, || objects.list(Kind::StrimziPodSet))?;
        let strimzi = Strimzi { objects, folder: folder.to_owned() };
        strimzi.create_resources()?;
        strimzi.create_secrets()?;
        strimzi.create_others()?;
        for (pool, ids, _) in POOLS {
            strimzi.create_pod_set(pool)?;
            ids.iter().try_for_each(|id| strimzi.create_node(*id))?;
        }
        Ok(strimzi)
    }

    /// Strimzi's operator confirms the pause. That removes nearly all of the status.
    pub fn confirm_pause(&self) -> TestResult<()> {
        let conditions = json!([{ "type": "ReconciliationPaused", "status": "True" }]);
        let status = json!({ "conditions": conditions, "operatorLastSuccessfulVersion": null, "kafkaVersion": null });
        self.objects.merge_status(Kind::Kafka, "my", status)
    }

    /// The metadata of an object that belongs to this resource.
    fn metadata(
        &self,
        name: &str,
        labels: Value,
        (kind, owner): (Kind, &str),
    ) -> TestResult<Value> {
        let object = self.objects.get(kind, owner)?;
        let owner = json!({
            "apiVersion": object["apiVersion"],
            "kind": object["kind"],
            "name": owner,
            "uid": object["metadata"]["uid"],
            "controller": kind == Kind::StrimziPodSet,
        });
        Ok(json!({ "name": name, "labels": labels, "ownerReferences": [owner] }))
    }

    fn create_resources(&self) -> TestResult<()> {
        let listeners = json!([
            { "name": "plain", "port": 9092, "type": "internal", "tls": false },
            { "name": "tls", "port": 9093, "type": "internal", "tls": true, "authentication": { "type": "tls" } },
        ]);
        let config = Value::from_iter(SETTINGS);
        // The test's traffic has no login.
        let rights = json!({ "type": "simple", "superUsers": ["ANONYMOUS"] });
        let kafka = json!({ "version": "4.3.0", "listeners": listeners, "authorization": rights, "config": config });
        let spec = json!({ "kafka": kafka, "cruiseControl": {}, "entityOperator": { "userOperator": {} }, "kafkaExporter": {} });
        self.objects.apply(Kind::Kafka, json!({ "metadata": { "name": "my" }, "spec": spec }))?;
        let status = json!({
            "clusterId": STRIMZI_CLUSTER_ID,
            "conditions": [{ "type": "Ready", "status": "True" }],
            "kafkaVersion": "4.3.0",
            "operatorLastSuccessfulVersion": "1.2.0",
        });
        self.objects.merge_status(Kind::Kafka, "my", status)?;
        let of_cluster =
            |name: &str| json!({ "name": name, "labels": { "strimzi.io/cluster": "my" } });
        for (pool, ids, volume) in POOLS {
            let mut storage = json!({ "type": "persistent-claim", "size": "1Gi" });
            if volume != "data" {
                storage["id"] = json!(0);
                storage = json!({ "type": "jbod", "volumes": [storage] });
            }
            let roles = [pool.trim_end_matches('s')];
            let spec = json!({ "replicas": ids.len(), "roles": roles, "storage": storage });
            self.objects.apply(
                Kind::KafkaNodePool,
                json!({ "metadata": of_cluster(pool), "spec": spec }),
            )?;
            let status = json!({ "clusterId": STRIMZI_CLUSTER_ID, "nodeIds": ids, "replicas": ids.len(), "roles": roles });
            self.objects.merge_status(Kind::KafkaNodePool, pool, status)?;
        }
        let acl =
            json!({ "resource": { "type": "topic", "name": "orders" }, "operations": ["Read"] });
        let spec = json!({ "authentication": { "type": "tls" }, "authorization": { "type": "simple", "acls": [acl] } });
        self.objects
            .apply(Kind::KafkaUser, json!({ "metadata": of_cluster("alice"), "spec": spec }))
    }

    /// A certificate with an RSA key from OpenSSL. Without `issuer` it is an authority.
    fn certificate(
        &self,
        stem: &str,
        subject: &str,
        issuer: Option<&str>,
        hosts: &[String],
    ) -> TestResult<[String; 2]> {
        let mut command = Command::new("openssl");
        command.args([
            "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-sha512", "-days", "365", "-subj",
            subject,
        ]);
        let [certificate, key] = ["crt", "key"].map(|end| format!("{stem}.{end}"));
        command.args(["-out", &certificate, "-keyout", &key]).current_dir(&self.folder);
        if let Some(issuer) = issuer {
            command.args(["-CA", &format!("{issuer}.crt"), "-CAkey", &format!("{issuer}.key")]);
            command.args(["-addext", "basicConstraints=critical,CA:false"]);
        }
        if !hosts.is_empty() {
            command.args(["-addext", &format!("subjectAltName=DNS:{}", hosts.join(",DNS:"))]);
        }
        let output = command.output().map_err(|error| Failure(format!("openssl: {error}")))?;
        ensure!(output.status.success(), "openssl: {output:?}");
        Ok([certificate, key]
            .map(|it| std::fs::read_to_string(self.folder.join(it)).unwrap_or_default()))
    }

    fn create_secrets(&self) -> TestResult<()> {
        let secret = |name: &str, generation: &str, files: Value| {
            let mut metadata =
                self.metadata(name, labels("my-kafka", "kafka"), (Kind::Kafka, "my"))?;
            metadata["annotations"] = json!({ format!("strimzi.io/{generation}-generation"): "0" });
            self.objects.apply(Kind::Secret, json!({ "metadata": metadata, "stringData": files }))
        };
        let mut trusted = json!({});
        for name in ["cluster-ca", "clients-ca"] {
            let [certificate, key] =
                self.certificate(name, &format!("/O=io.strimzi/CN={name} v0"), None, &[])?;
            secret(&format!("my-{name}"), "ca-key", json!({ "ca.key": key }))?;
            secret(&format!("my-{name}-cert"), "ca-cert", json!({ "ca.crt": certificate }))?;
            trusted[format!("{name}.crt")] = json!(certificate);
        }
        secret("my-trustbundle", "cluster-ca-cert", trusted.clone())?;
        let issued = |name: &str, stem: &str, common_name: &str, hosts: &[String]| {
            let subject = format!("/O=io.strimzi/CN={common_name}");
            let [mut certificate, key] =
                self.certificate(stem, &subject, Some("cluster-ca"), hosts)?;
            if !hosts.is_empty() {
                certificate.push_str(trusted["cluster-ca.crt"].as_str().unwrap_or_default());
            }
            let files = json!({ format!("{stem}.crt"): certificate, format!("{stem}.key"): key });
            secret(name, "cluster-ca-cert", files)
        };
        issued("my-cluster-operator-certs", "cluster-operator", "cluster-operator", &[])?;
        for pod in POOLS
            .iter()
            .flat_map(|(pool, ids, _)| ids.iter().map(move |id| format!("my-{pool}-{id}")))
        {
            let mut hosts = vec![host(&pod), host(&pod) + ".cluster.local"];
            for end in ["", ".default", ".default.svc", ".default.svc.cluster.local"] {
                hosts.extend(["bootstrap", "brokers"].map(|it| format!("my-kafka-{it}{end}")));
            }
            issued(&pod, &pod, "my-kafka", &hosts)?;
        }
        let [certificate, key] = self.certificate("alice", "/CN=alice", Some("clients-ca"), &[])?;
        let labels = json!({ "strimzi.io/cluster": "my", "strimzi.io/kind": "KafkaUser" });
        let metadata = self.metadata("alice", labels, (Kind::KafkaUser, "alice"))?;
        let files = json!({ "ca.crt": trusted["clients-ca.crt"], "user.crt": certificate, "user.key": key });
        self.objects.apply(Kind::Secret, json!({ "metadata": metadata, "stringData": files }))
    }

    /// Services, and deployments. Those have no pods, because their programs are not here.
    fn create_others(&self) -> TestResult<()> {
        let owner = (Kind::Kafka, "my");
        for (name, selected, port, number) in [
            ("my-kafka-bootstrap", "my-kafka", "tcp-clients", 9092),
            ("my-cruise-control", "my-cruise-control", "rest-api", 9090),
        ] {
            let selector = json!({ "strimzi.io/cluster": "my", "strimzi.io/name": selected });
            let spec = json!({ "selector": selector, "ports": [{ "name": port, "port": number, "targetPort": port }] });
            let metadata = self.metadata(name, labels(selected, &selected[3..]), owner)?;
            self.objects.apply(Kind::Service, json!({ "metadata": metadata, "spec": spec }))?;
        }
        for component in ["entity-operator", "cruise-control", "kafka-exporter"] {
            let name = format!("my-{component}");
            let labels = labels(&name, component);
            let pod = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "name": component, "image": component }] } });
            let spec =
                json!({ "replicas": 0, "selector": { "matchLabels": labels }, "template": pod });
            let metadata = self.metadata(&name, labels, owner)?;
            self.objects.apply(Kind::Deployment, json!({ "metadata": metadata, "spec": spec }))?;
        }
        Ok(())
    }

    /// Creates the pod set of a pool. It becomes the owner of the pool's pods, which must have no other controller.
    pub fn create_pod_set(&self, pool: &str) -> TestResult<()> {
        let name = format!("my-{pool}");
        let metadata =
            self.metadata(&name, labels("my-kafka", "kafka"), (Kind::KafkaNodePool, pool))?;
        self.objects.apply(Kind::StrimziPodSet, json!({ "metadata": metadata, "spec": {} }))?;
        for pod in self.objects.list(Kind::Pod)? {
            if pod["metadata"]["labels"]["strimzi.io/pool-name"] == pool {
                let own = pod["metadata"]["name"].as_str().unwrap_or_default();
                let version = &pod["metadata"]["annotations"]["strimzi.io/kafka-version"];
                ensure!(
                    version == "4.3.0",
                    "Strimzi refuses pod {own}, whose version is {version}"
                );
                let metadata = self.metadata(own, json!({}), (Kind::StrimziPodSet, &name))?;
                self.objects.apply(Kind::Pod, json!({ "metadata": metadata }))?;
            }
        }
        Ok(())
    }

    /// Creates the claim, the configuration and the pod of a node.
    pub fn create_node(&self, id: i32) -> TestResult<()> {
        let found = POOLS.into_iter().find(|(_, ids, _)| ids.contains(&id));
        let (pool, _, volume) = found.ok_or_else(|| Failure(format!("there is no node {id}")))?;
        let (name, is_broker) = (format!("my-{pool}-{id}"), pool == "brokers");
        let mut labels = labels("my-kafka", "kafka");
        labels["strimzi.io/pool-name"] = json!(pool);
        let claim = format!("{volume}-{name}");
        let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
        let metadata = json!({ "name": claim, "labels": labels });
        self.objects
            .apply(Kind::PersistentVolumeClaim, json!({ "metadata": metadata, "spec": spec }))?;
        let text = server_config(id, &name, is_broker, volume);
        let data = json!({ "server.config": text, "cluster.id": STRIMZI_CLUSTER_ID, "metadata.version": "4.3-IV0" });
        let metadata = self.metadata(&name, labels.clone(), (Kind::KafkaNodePool, pool))?;
        self.objects.apply(Kind::ConfigMap, json!({ "metadata": metadata, "data": data }))?;

        labels["strimzi.io/broker-role"] = json!(is_broker.to_string());
        labels["strimzi.io/controller-role"] = json!((!is_broker).to_string());
        let mut metadata =
            self.metadata(&name, labels, (Kind::StrimziPodSet, &format!("my-{pool}")))?;
        metadata["annotations"] = json!({
            "strimzi.io/revision": "0",
            "strimzi.io/kafka-version": "4.3.0",
            "strimzi.io/cluster-ca-key-generation": "0",
        });
        let (port, number) =
            if is_broker { ("tcp-replication", 9091) } else { ("tcp-ctrlplane", 9090) };
        let container = json!({
            "name": "kafka",
            "image": "strimzi/kafka:1.2.0-kafka-4.3.0",
            "args": [START_SCRIPT],
            "ports": [{ "name": port, "containerPort": number }],
            "volumeMounts": [
                { "name": volume, "mountPath": format!("/var/lib/kafka/{volume}") },
                { "name": "kafka-metrics-and-logging", "mountPath": CONFIGURATION },
            ],
        });
        let volumes = json!([
            { "name": volume, "persistentVolumeClaim": { "claimName": claim } },
            { "name": "kafka-metrics-and-logging", "configMap": { "name": name } },
        ]);
        let spec = json!({ "hostname": name, "subdomain": "my-kafka-brokers", "containers": [container], "volumes": volumes });
        self.objects.apply(Kind::Pod, json!({ "metadata": metadata, "spec": spec }))
    }
}

fn server_config(id: i32, pod: &str, is_broker: bool, volume: &str) -> String {
    let (role, listeners): (_, &[&str]) = match is_broker {
        true => ("broker", &["REPLICATION-9091", "PLAIN-9092", "TLS-9093"]),
        false => ("controller", &["CONTROLPLANE-9090"]),
    };
    let at = |host: &str| {
        let each = listeners.iter().map(|it| format!("{it}://{host}:{}", &it[it.len() - 4..]));
        Vec::from_iter(each).join(",")
    };
    let voters =
        POOLS[1].1.iter().map(|id| format!("{id}@{}:9090", host(&format!("my-controllers-{id}"))));
    let names = [
        "my-kafka",
        "my-entity-topic-operator",
        "my-entity-user-operator",
        "my-kafka-exporter",
        "my-cruise-control",
        "cluster-operator",
    ];
    let directory = format!("/var/lib/kafka/{volume}/kafka-log{id}");
    let mut lines = vec![
        format!("node.id={id}\nprocess.roles={role}\ncontroller.listener.names=CONTROLPLANE-9090"),
        format!("controller.quorum.voters={}", Vec::from_iter(voters).join(",")),
        format!("metadata.log.dir={directory}\nlog.dirs={directory}"),
        format!("listeners={}\nadvertised.listeners={}", at("0.0.0.0"), at(&host(pod))),
        "listener.security.protocol.map=CONTROLPLANE-9090:SSL,REPLICATION-9091:SSL,PLAIN-9092:PLAINTEXT,TLS-9093:SSL".to_owned(),
        "sasl.enabled.mechanisms=\nssl.endpoint.identification.algorithm=HTTPS".to_owned(),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        format!("super.users={};User:ANONYMOUS", names.map(|it| format!("User:CN={it},O=io.strimzi")).join(";")),
    ];
    lines.extend(is_broker.then(|| "inter.broker.listener.name=REPLICATION-9091".to_owned()));
    lines.extend(SETTINGS.map(|(name, value)| format!("{name}={value}")));
    let secured = [
        ("controlplane-9090", "cluster"),
        ("replication-9091", "cluster"),
        ("tls-9093", "clients"),
    ];
    for (listener, authority) in secured.into_iter().take(if is_broker { 3 } else { 1 }) {
        let settings = [
            format!("keystore.certificate.chain=${{strimzisecrets:default/{pod}:{pod}.crt}}"),
            format!("keystore.key=${{strimzisecrets:default/{pod}:{pod}.key}}"),
            format!(
                "truststore.certificates=${{strimzisecrets:default/my-trustbundle:{authority}-ca.crt}}"
            ),
            "keystore.type=PEM".to_owned(),
            "truststore.type=PEM".to_owned(),
            "client.auth=required".to_owned(),
        ];
        lines.extend(settings.map(|it| format!("listener.name.{listener}.ssl.{it}")));
    }
    lines.join("\n")
}

/// If the pod is Strimzi's, does what its start script and its provider of Secrets do, and returns a pod with plain commands.
/// `mounts` has the folder of each path.
pub(crate) fn prepare_start(
    objects: &Objects,
    pod: &Value,
    mounts: &[(String, String)],
) -> TestResult<Value> {
    let mut pod = pod.clone();
    let container = &mut pod["spec"]["containers"][0];
    let folder = mounts.iter().find(|(path, _)| path == CONFIGURATION).map(|(_, it)| Path::new(it));
    let Some(folder) = folder.filter(|_| container["args"][0] == START_SCRIPT) else {
        return Ok(pod);
    };
    let fault = |error| Failure(format!("{}: {error}", folder.display()));
    let read = |file: &str| std::fs::read_to_string(folder.join(file)).map_err(fault);
    let mut text = String::new();
    for line in read("server.config")?.lines() {
        let reference = line.split_once("${strimzisecrets:default/");
        match reference
            .and_then(|(start, it)| Some((start, it.trim_end_matches('}').split_once(':')?)))
        {
            Some((start, (secret, key))) => {
                let value = objects.secret(secret)?.remove(key).unwrap_or_default();
                // Without line breaks, Kafka reads only the last certificate of a chain.
                text.push_str(&format!("{start}{}\n", value.replace('\n', "\\n")));
            }
            None => text.push_str(&format!("{line}\n")),
        }
    }
    std::fs::write(folder.join("strimzi.properties"), to_local(&text, mounts)).map_err(fault)?;
    // The script deletes the node's vote.
    for log in mounts.iter().flat_map(|(_, it)| std::fs::read_dir(it)).flatten().flatten() {
        let _ = std::fs::remove_file(log.path().join("__cluster_metadata-0/quorum-state"));
    }
    let file = format!("{CONFIGURATION}/strimzi.properties");
    container["image"] = json!("kafka:4.3.0");
    let mut format = container.clone();
    format["command"] = json!([
        "kafka-storage.sh",
        "format",
        "-g",
        "-c",
        file,
        "-t",
        read("cluster.id")?,
        "-r",
        read("metadata.version")?
    ]);
    container["command"] = json!(["kafka-server-start.sh", file]);
    pod["spec"]["initContainers"] = json!([format]);
    Ok(pod)
}
