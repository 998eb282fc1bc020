//! The operator's memory and startup time. No JVM runs.
//!
//! There is one real Quorate controller with three simulated brokers. The pods of all clusters have its address, and it also takes the
//! requests for topics. The operator does not know that: it reads and plans each cluster separately.

use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    DEADLINE, Failure, Process, SimulatedBrokers, TestResult, WorkDir, ensure, free_port,
    quorate_binary, report_result, wait_for,
};
use quorate_kube_tests::{Kind, KubeApi, Objects, metrics_of, start_operator};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};
use std::error::Error;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The default limit of Strimzi's operator, and of our chart.
const LIMIT_MIB: u64 = 384;
const TOPICS: usize = 10_000;
/// The operator creates these. The test creates the others in their final state, which takes far fewer requests.
const NEW_TOPICS: usize = 200;
const PATIENCE: Duration = Duration::from_secs(600);
const CONTROLLER: i32 = 100;
const CLUSTER_ID: &str = "q1Sh-9_ISia_zwGINzRvyQ";

/// The controller that all clusters share.
struct Controller {
    /// The address without TLS.
    plain: String,
    tls_port: u16,
    /// The certificate and the key of the authority that has issued its certificate.
    authority: [String; 2],
    _brokers: SimulatedBrokers,
    _process: Process,
}

impl Controller {
    fn start(folder: &Path) -> Result<Controller, Box<dyn Error>> {
        let (key, own_key) = (KeyPair::generate()?, KeyPair::generate()?);
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, "authority");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = [parameters.self_signed(&key)?.pem(), key.serialize_pem()];
        let own = CertificateParams::new(["127.0.0.1", "*.default.svc"].map(str::to_owned))?;
        let own = own.signed_by(&own_key, &Issuer::new(parameters, key))?;
        std::fs::write(folder.join("own.pem"), own_key.serialize_pem() + &own.pem())?;
        let (plain, tls_port) = (format!("127.0.0.1:{}", free_port()), free_port());
        let (at, file) = (folder.display(), folder.join("controller.properties"));
        let settings = [
            format!("process.roles=controller\nnode.id={CONTROLLER}\nlog.dirs={at}/controller"),
            format!("listeners=TLS://127.0.0.1:{tls_port},PLAIN://{plain}"),
            format!("controller.quorum.bootstrap.servers=127.0.0.1:{tls_port}"),
            "controller.listener.names=TLS,PLAIN".to_owned(),
            "listener.security.protocol.map=TLS:SSL,PLAIN:PLAINTEXT".to_owned(),
            format!("ssl.keystore.type=PEM\nssl.keystore.location={at}/own.pem"),
            format!("ssl.truststore.type=PEM\nssl.truststore.location={at}/authority.pem"),
            // A busy machine must not fence the brokers.
            "broker.session.timeout.ms=120000".to_owned(),
        ];
        std::fs::write(folder.join("authority.pem"), &authority[0])?;
        std::fs::write(&file, settings.join("\n"))?;
        let mut format = Command::new(quorate_binary()?);
        format.args(["storage", "format", "--standalone", "--cluster-id", CLUSTER_ID]);
        let formatted =
            format.args(["--release-version", "4.3", "--config"]).arg(&file).output()?;
        if !formatted.status.success() {
            return Err(String::from_utf8_lossy(&formatted.stderr).into());
        }
        let mut server = Command::new(quorate_binary()?);
        let log = folder.join("controller.log");
        let process = Process::spawn("controller", server.arg("server").arg(&file), &log)?;
        let id = CLUSTER_ID.parse()?;
        let brokers = wait_for("the brokers are registered", DEADLINE, || {
            SimulatedBrokers::start(&plain, id, 1..=3)
        });
        let _brokers = brokers.map_err(|it| format!("{it}\n{}", process.log_tail()))?;
        Ok(Controller { plain, tls_port, authority, _brokers, _process: process })
    }
}

struct Test {
    operator: Process,
    objects: Objects,
    server: KubeApi,
    controller: Controller,
}

impl Test {
    fn start(folder: &Path) -> TestResult<Test> {
        let controller = Controller::start(folder).map_err(|it| Failure(it.to_string()))?;
        let server = KubeApi::start(folder)?;
        let objects = Objects::new(&server)?;
        Ok(Test { operator: start_operator(&server, "operator")?, objects, server, controller })
    }

    /// Creates clusters whose pods run already. The operator waits meanwhile, so that it creates no pod of its own.
    fn create_clusters(&mut self, numbers: Range<usize>) -> TestResult<()> {
        self.operator.kill();
        let (objects, controller) = (&self.objects, &self.controller);
        for name in numbers.map(|it| format!("c{it}")) {
            let listeners =
                json!([{ "name": "tls", "port": 9093, "type": "internal", "tls": true }]);
            let own = json!({ "generateCertificateAuthority": false });
            let spec = json!({ "kafka": { "version": "4.3.0", "listeners": listeners }, "clusterCa": own });
            let [certificate, key] = &controller.authority;
            for (end, data) in
                [("-cert", json!({ "ca.crt": certificate })), ("", json!({ "ca.key": key }))]
            {
                let labels = json!({ "strimzi.io/cluster": name, "strimzi.io/kind": "Kafka" });
                let metadata =
                    json!({ "name": format!("{name}-cluster-ca{end}"), "labels": labels });
                objects.apply(Kind::Secret, json!({ "metadata": metadata, "stringData": data }))?;
            }
            objects.apply(Kind::Kafka, json!({ "metadata": { "name": name }, "spec": spec }))?;
            for (role, port, ids) in [
                ("broker", "tcp-replication", &[1, 2, 3][..]),
                ("controller", "tcp-ctrlplane", &[CONTROLLER]),
            ] {
                let (pool, mut labels) =
                    (format!("{name}-{role}"), json!({ "strimzi.io/cluster": name }));
                let spec = json!({ "replicas": ids.len(), "roles": [role], "storage": { "type": "ephemeral" } });
                let metadata = json!({ "name": pool, "labels": labels });
                objects
                    .apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))?;
                objects.merge_status(Kind::KafkaNodePool, &pool, json!({ "nodeIds": ids }))?;
                labels["strimzi.io/component-type"] = json!("kafka");
                labels["strimzi.io/broker-role"] = json!((role == "broker").to_string());
                let ports = json!([{ "name": port, "containerPort": controller.tls_port }]);
                let spec =
                    json!({ "containers": [{ "name": "kafka", "image": "any", "ports": ports }] });
                let ready = json!([{ "type": "Ready", "status": "True" }]);
                let status =
                    json!({ "phase": "Running", "podIP": "127.0.0.1", "conditions": ready });
                for pod in ids.iter().map(|id| format!("{name}-{pool}-{id}")) {
                    let metadata = json!({ "name": pod, "labels": labels });
                    objects.apply(Kind::Pod, json!({ "metadata": metadata, "spec": spec }))?;
                    objects.merge_status(Kind::Pod, &pod, status.clone())?;
                }
            }
        }
        self.restart()
    }

    /// The new process has the same name, so it need not wait for the lease.
    fn restart(&mut self) -> TestResult<()> {
        self.operator.kill();
        self.operator = start_operator(&self.server, "operator")?;
        Ok(())
    }

    /// Waits until the operator has found this many clusters ready, and all topics of the first one.
    fn await_ready(&self, clusters: usize, has_topics: bool) -> TestResult<()> {
        let ready = wait_for("everything is ready", PATIENCE, || {
            let text = metrics_of(&self.operator)?;
            ensure!(text.contains("\nquorate_operator_leader 1\n"), "it has no lease");
            let ready = text.matches("kind=\"Kafka\"} 0\n").count();
            let looked = text.lines().filter(|it| it.starts_with("quorate_operator_passes_total"));
            ensure!(ready == clusters && looked.count() == 2 * clusters, "{text}");
            ensure!(!has_topics || text.contains("\"c0\",kind=\"KafkaTopic\"} 0\n"), "{text}");
            Ok(())
        });
        ready.map_err(|it| Failure(format!("{it}\n{}", self.operator.log_tail())))
    }

    /// Measures the process that has made everything ready, and another one that finds it so.
    fn measure(&mut self, case: &str, clusters: usize, has_topics: bool) -> TestResult<()> {
        self.await_ready(clusters, has_topics)?;
        let first = self.operator.peak_mib()?;
        let start = Instant::now();
        self.restart()?;
        self.await_ready(clusters, has_topics)?;
        let (seconds, peak) = (start.elapsed().as_secs_f64(), first.max(self.operator.peak_mib()?));
        ensure!(peak < LIMIT_MIB, "with {case} the operator takes {peak} MiB");
        report_result("operator.md", &[case], &[format!("{peak} MiB"), format!("{seconds:.1} s")])
    }

    /// How often the API server has listed topics.
    fn lists_of_topics(&self) -> TestResult<u64> {
        let metrics = self.server.run("kubectl get --raw /metrics")?;
        let parts = ["apiserver_request_total{", "resource=\"kafkatopics\"", "verb=\"LIST\""];
        let lines = metrics.lines().filter(|line| parts.iter().all(|it| line.contains(it)));
        Ok(lines.filter_map(|it| it.rsplit(' ').next()?.parse::<u64>().ok()).sum())
    }

    fn await_topic(&self, name: &str) -> TestResult<()> {
        wait_for(&format!("{name} is ready"), PATIENCE, || {
            let topic = self.objects.get(Kind::KafkaTopic, name)?;
            let status = &topic["status"];
            let is_current = status["observedGeneration"] == topic["metadata"]["generation"];
            ensure!(is_current && status["conditions"][0]["reason"] == "Completed", "{status}");
            Ok(())
        })
    }

    /// Creates topics and their resources as copies of the first one, which is ready.
    fn copy_topic(&mut self, numbers: Range<usize>) -> TestResult<()> {
        self.operator.kill();
        let first = self.objects.get(Kind::KafkaTopic, &name(0))?;
        let mut admin = Admin::connect(&self.controller.plain)?;
        for numbers in Vec::from_iter(numbers).chunks(500) {
            let new = |it: &usize| NewTopic {
                configs: vec![("retention.ms".to_owned(), "1000".to_owned())],
                ..NewTopic::new(name(*it), 3, 3)
            };
            let new = Vec::from_iter(numbers.iter().map(new));
            for created in admin.create_topics(&new, 60_000, false)?.topics {
                ensure!(created.error_code == 0, "{created:?}");
                let own = created.name.to_string();
                let mut object = topic(&own);
                object["metadata"]["finalizers"] = first["metadata"]["finalizers"].clone();
                self.objects.apply(Kind::KafkaTopic, object)?;
                let status = first["status"].to_string().replace(&name(0), &own);
                let mut status: Value = serde_json::from_str(&status).unwrap_or_default();
                status["topicId"] = json!(created.topic_id.to_string());
                self.objects.merge_status(Kind::KafkaTopic, &own, status)?;
            }
        }
        self.restart()
    }
}

fn name(number: usize) -> String {
    format!("topic-{number:05}")
}

fn topic(name: &str) -> Value {
    let metadata = json!({ "name": name, "labels": { "strimzi.io/cluster": "c0" } });
    let spec = json!({ "partitions": 3, "replicas": 3, "config": { "retention.ms": 1000 } });
    json!({ "metadata": metadata, "spec": spec })
}

#[test]
fn fifty_clusters_fit_in_the_limit() -> TestResult<()> {
    let mut work = WorkDir::new("clusters")?;
    let mut test = Test::start(work.path())?;
    test.measure("no cluster", 0, false)?;
    test.create_clusters(0..1)?;
    test.measure("1 cluster", 1, false)?;
    test.create_clusters(1..50)?;
    test.measure("50 clusters", 50, false)?;
    drop(test);
    work.succeeded();
    Ok(())
}

#[test]
fn ten_thousand_topics_fit_in_the_limit() -> TestResult<()> {
    let mut work = WorkDir::new("topics")?;
    let mut test = Test::start(work.path())?;
    test.create_clusters(0..1)?;
    for number in 0..NEW_TOPICS {
        test.objects.apply(Kind::KafkaTopic, topic(&name(number)))?;
    }
    for number in 0..NEW_TOPICS {
        test.await_topic(&name(number))?;
    }
    let log = std::fs::read_to_string(test.operator.log()).unwrap_or_default();
    ensure!(!log.contains("cannot write KafkaTopic"), "it wrote from an old version:\n{log}");
    test.copy_topic(NEW_TOPICS..TOPICS)?;
    test.measure("1 cluster with 10,000 topics", 1, true)?;

    let (lists, start) = (test.lists_of_topics()?, Instant::now());
    test.objects.merge(Kind::KafkaTopic, &name(0), json!({ "spec": { "partitions": 4 } }))?;
    test.await_topic(&name(0))?;
    println!("one change takes {:.1} s", start.elapsed().as_secs_f64());
    ensure!(lists > 0 && test.lists_of_topics()? == lists, "one change has listed all topics");
    ensure!(
        test.operator.peak_mib()? < LIMIT_MIB,
        "one change takes {} MiB",
        test.operator.peak_mib()?
    );
    drop(test);
    work.succeeded();
    Ok(())
}
