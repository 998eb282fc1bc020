//! TLS between nodes, the balancer and the operator, with authorities that OpenSSL has made. They expire during the test.

use quorate_client::records::{Compression, OffsetAt, Producer};
use quorate_client::{Admin, Brokers, NewTopic};
use quorate_interop::balancer::record;
use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{Credentials, Kind, Objects, OperatedCluster};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How long the first certificate of the cluster's authority lasts. The cluster must start in this time.
const LIFETIME: Duration = Duration::from_secs(240);
const TOPIC: &str = "orders";

fn failure(error: impl ToString) -> Failure {
    Failure(error.to_string())
}

/// Runs a command line in a folder, and returns its output.
fn run(folder: &Path, line: &str) -> TestResult<String> {
    let output = Command::new("sh").args(["-c", line]).current_dir(folder).output();
    let output = output.map_err(failure)?;
    ensure!(output.status.success(), "{line}: {output:?}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Two authorities with RSA keys. The cluster's has a key in the format PKCS#1, and expires soon. That of clients is from OpenSSL.
fn create_authorities(folder: &Path, objects: &Objects) -> TestResult<()> {
    let key = KeyPair::from_pem(&run(folder, "openssl genrsa 2048 | tee cluster.key")?);
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CountryName, "NO");
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(failure)?;
    parameters.not_after = date_time_ymd(1970, 1, 1) + now + LIFETIME;
    let cluster = parameters.self_signed(&key.map_err(failure)?).map_err(failure)?.pem();
    let clients = "openssl req -x509 -newkey rsa:2048 -nodes -keyout clients.key -subj /C=NO/CN=clients | tee clients.crt";
    for (name, key, text) in [
        ("my-cluster-ca-cert", "ca.crt", cluster),
        ("my-cluster-ca", "ca.key", run(folder, "openssl rsa -in cluster.key -traditional")?),
        ("my-clients-ca-cert", "ca.crt", run(folder, clients)?),
        ("my-clients-ca", "ca.key", run(folder, "cat clients.key")?),
    ] {
        let labels = json!({ "strimzi.io/cluster": "my", "strimzi.io/kind": "Kafka" });
        let metadata = json!({ "name": name, "labels": labels });
        objects
            .apply(Kind::Secret, json!({ "metadata": metadata, "stringData": { key: text } }))?;
    }
    Ok(())
}

/// Creates a user that may write to the topic, and waits until it is ready.
fn create_user(test: &mut OperatedCluster, name: &str, login: &str) -> TestResult<Value> {
    let acl = json!({ "resource": { "type": "topic", "name": TOPIC }, "operations": ["Write"] });
    let spec = json!({ "authentication": { "type": login }, "authorization": { "type": "simple", "acls": [acl] } });
    let metadata = json!({ "name": name, "labels": { "strimzi.io/cluster": "my" } });
    let objects = test.objects.clone();
    objects.apply(Kind::KafkaUser, json!({ "metadata": metadata, "spec": spec }))?;
    test.wait(&format!("user {name} is ready"), |_| {
        let status = objects.get(Kind::KafkaUser, name)?["status"].take();
        ensure!(status["conditions"][0]["reason"] == "Completed", "{status}");
        Ok(status)
    })
}

/// Waits until a client has written a record, which both brokers must have.
fn writes(test: &mut OperatedCluster, identity: &[String; 2]) -> TestResult<()> {
    let operator = Credentials::of_operator(&test.objects)?;
    let options = Credentials { identity: Some(identity.clone()), ..operator }.options()?;
    let address = format!("{}:9093", test.kubelet.runner.address("my-brokers-0"));
    test.wait("the client writes", |_| {
        let brokers = Brokers::connect(vec![address.clone()], options.clone())?;
        let records = [record(b"kept".to_vec())];
        Producer::new(brokers, Compression::None).send(&(TOPIC.to_owned(), 0), &records)?;
        Ok(())
    })
}

/// A certificate with the operator's own name, from another authority.
fn impostor(folder: &Path) -> TestResult<[String; 2]> {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.distinguished_name.push(DnType::OrganizationName, "io.strimzi");
    parameters.distinguished_name.push(DnType::CommonName, "cluster-operator");
    // That one has even the name of the cluster's authority.
    let mut name = CertificateParams::default();
    name.distinguished_name.push(DnType::CountryName, "NO");
    let signer = KeyPair::from_pem(&run(folder, "cat clients.key")?).map_err(failure)?;
    let key = KeyPair::generate().map_err(failure)?;
    let certificate = parameters.signed_by(&key, &Issuer::new(name, signer)).map_err(failure)?;
    Ok([certificate.pem(), key.serialize_pem()])
}

fn strangers_are_refused(test: &mut OperatedCluster, others: [[String; 2]; 2]) -> TestResult<()> {
    let operator = Credentials::of_operator(&test.objects)?;
    let strangers = others.map(Some).into_iter().chain([None]);
    let strangers: Vec<_> =
        strangers.map(|identity| Credentials { identity, ..operator.clone() }).collect();
    for (pod, port) in [("my-brokers-0", 9091), ("my-controllers-2", 9090)] {
        let address = format!("{}:{port}", test.kubelet.runner.address(pod));
        ensure!(Admin::connect(&address).is_err(), "{pod} serves a client without TLS");
        for stranger in &strangers {
            ensure!(stranger.admin(&address).is_err(), "{pod} serves {stranger:?}");
        }
        operator.admin(&address)?.describe_quorum()?;
        operator.exchange(&address, &format!("{pod}.my-kafka-brokers.default.svc"), "")?;
        let other = "my-brokers-1.my-kafka-brokers.default.svc";
        ensure!(operator.exchange(&address, other, "").is_err(), "{pod} has the name {other}");
    }
    let topics = Admin::connect(&test.address())?.metadata(None)?.topics;
    ensure!(topics.is_empty(), "a client without a login sees {topics:?}");

    let host = test.kubelet.runner.address("my-cruise-control");
    let checker = test.objects.secret("my-cruise-control-api")?.remove("healthcheck.password");
    let checker = checker.map(|it| format!("healthcheck:{it}"));
    for (login, refusal) in
        [(None, 401), (Some("rebalance-operator:guess".into()), 401), (checker, 403)]
    {
        let stranger = Credentials { login, ..operator.clone() };
        let (status, body) = stranger.ask_balancer(&host, "POST stop_proposal_execution")?;
        ensure!(status == refusal, "{:?} gets {status}: {body}", stranger.login);
    }
    Ok(())
}

/// Waits until the balancer serves the operator's credentials, and has read Kafka's metadata.
fn balancer_works(test: &mut OperatedCluster, topic: &str) -> TestResult<()> {
    let (objects, address) = (test.objects.clone(), test.internal_address());
    Credentials::of_operator(&objects)?
        .admin(&address)?
        .create_topic(NewTopic::new(topic, 1, 2))?;
    test.wait("the balancer knows the new topic", |pods| {
        let request = "GET kafka_cluster_state?json=true&verbose=true";
        let host = pods.address("my-cruise-control");
        let (status, body) = Credentials::of_operator(&objects)?.ask_balancer(&host, request)?;
        ensure!(status == 200 && body.contains(topic), "{status}: {body}");
        Ok(())
    })
}

/// Java's `keytool` lists the store in a Secret.
fn store(folder: &Path, objects: &Objects, secret: &str, stem: &str) -> TestResult<String> {
    let mut files = objects.secret_files(secret)?;
    for end in ["p12", "password"] {
        let bytes = files.remove(&format!("{stem}.{end}")).unwrap_or_default();
        fs::write(folder.join(end), bytes).map_err(failure)?;
    }
    run(folder, "keytool -list -keystore p12 -storetype PKCS12 -storepass:file password")
}

#[test]
fn strangers_are_refused_and_expired_certificates_renewed() -> TestResult<()> {
    let mut work = WorkDir::new("certificates")?;
    let folder = work.path().to_owned();
    let listeners = json!([
        { "name": "plain", "port": 9092, "type": "internal", "tls": false },
        { "name": "tls", "port": 9093, "type": "internal", "tls": true, "authentication": { "type": "tls" } },
    ]);
    let config = json!({ "min.insync.replicas": 2, "transaction.state.log.replication.factor": 2 });
    let kafka =
        json!({ "listeners": listeners, "authorization": { "type": "simple" }, "config": config });
    let own = json!({ "generateCertificateAuthority": false });
    let spec = json!({ "kafka": kafka, "cruiseControl": {}, "clusterCa": own, "clientsCa": own });
    let prepare = |objects: &Objects| create_authorities(&folder, objects);
    let mut test = OperatedCluster::start_after(&folder, spec, [2, 1], false, prepare)?;
    let objects = test.objects.clone();
    balancer_works(&mut test, TOPIC)?;

    create_user(&mut test, "alice", "tls")?;
    let mut secret = objects.secret("alice")?;
    let alice = ["user.crt", "user.key"].map(|it| secret.remove(it).unwrap_or_default());
    strangers_are_refused(&mut test, [alice.clone(), impostor(&folder)?])?;
    let status = create_user(&mut test, "bob", "tls-external")?;
    ensure!(status["username"] == "CN=bob" && status["secret"].is_null(), "{status}");
    ensure!(objects.get(Kind::Secret, "bob")?.is_null(), "the operator has made a Secret for bob");
    let sign = "openssl req -newkey rsa:2048 -nodes -keyout bob.key -subj /CN=bob -x509 -CA clients.crt -CAkey clients.key \
                -addext basicConstraints=CA:false";
    let bob = [run(&folder, sign)?, run(&folder, "cat bob.key")?];
    writes(&mut test, &bob)?;

    test.wait("the operator reports that the authority has expired", |_| {
        let status = &objects.get(Kind::Kafka, "my")?["status"];
        ensure!(status.to_string().contains("my-cluster-ca-cert has expired"), "{status}");
        Ok(())
    })?;
    let (old, address) = (Credentials::of_operator(&objects)?, test.internal_address());
    test.wait("the broker's certificate has expired", |_| {
        let error = old.admin(&address).err().map(|it| it.0).unwrap_or_default();
        ensure!(error.to_lowercase().contains("expired"), "the error is {error:?}");
        Ok(())
    })?;
    ensure!(test.kubelet.runner.stops.is_empty(), "a restart cannot help yet");

    // From now on the operator renews the authority.
    let generated = json!({ "spec": { "clusterCa": { "generateCertificateAuthority": true } } });
    objects.merge(Kind::Kafka, "my", generated)?;
    test.await_ready()?;
    writes(&mut test, &alice)?;
    balancer_works(&mut test, "later")?;
    let mut stops: Vec<&String> = test.kubelet.runner.stops.iter().map(|(it, _)| it).collect();
    stops.sort();
    ensure!(stops == ["my-brokers-0", "my-brokers-1"], "{stops:?}");
    let mut brokers =
        Brokers::connect(vec![address], Credentials::of_operator(&objects)?.options()?)?;
    let end = brokers.offset(&(TOPIC.to_owned(), 0), OffsetAt::End, Default::default())?;
    ensure!(end >= Some(2), "two records were acknowledged, and the partition ends at {end:?}");
    for (secret, stem, entry) in
        [("my-cluster-ca-cert", "ca", "trustedCertEntry"), ("alice", "user", "PrivateKeyEntry")]
    {
        let listed = store(&folder, &objects, secret, stem)?;
        ensure!(listed.contains(entry), "{secret}: {listed}");
    }
    drop(test);
    work.succeeded();
    Ok(())
}
