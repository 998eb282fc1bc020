//! Topics, users and certificates, in one cluster with two brokers and one controller.

use quorate_client::records::{Compression, OffsetAt, Producer};
use quorate_client::{Admin, Brokers, Connection, Options};
use quorate_interop::balancer::record;
use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{Credentials, Kind, OperatedCluster};
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::{
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest,
};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::Protocol;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

const SCRAM_PORT: u16 = 9092;
const SCRAM_TLS_PORT: u16 = 9093;
const TLS_PORT: u16 = 9094;
const TOPIC: Kind = Kind::KafkaTopic;
const USER: Kind = Kind::KafkaUser;

fn apply(test: &OperatedCluster, kind: Kind, name: &str, spec: Value) -> TestResult<()> {
    let metadata = json!({ "name": name, "labels": { "strimzi.io/cluster": "my" } });
    test.objects.apply(kind, json!({ "metadata": metadata, "spec": spec }))
}

/// Waits until the present spec has a status with this reason, and returns that.
fn expect(test: &mut OperatedCluster, kind: Kind, name: &str, reason: &str) -> TestResult<Value> {
    let objects = test.objects.clone();
    test.wait(&format!("{kind:?} {name} is {reason}"), |_| {
        let object = objects.get(kind, name)?;
        let status = &object["status"];
        let is_current = status["observedGeneration"] == object["metadata"]["generation"];
        ensure!(is_current && status["conditions"][0]["reason"] == reason, "{status}");
        Ok(status.clone())
    })
}

fn change(
    test: &mut OperatedCluster,
    kind: Kind,
    name: &str,
    spec: Value,
    reason: &str,
) -> TestResult<Value> {
    apply(test, kind, name, spec)?;
    expect(test, kind, name, reason)
}

fn delete(test: &mut OperatedCluster, kind: Kind, name: &str) -> TestResult<()> {
    let objects = test.objects.clone();
    objects.delete(kind, name)?;
    test.wait(&format!("{kind:?} {name} is gone"), |_| {
        let object = objects.get(kind, name)?;
        ensure!(object.is_null(), "{object}");
        Ok(())
    })
}

/// Waits until broker 0 describes something in these words.
fn await_broker(
    test: &mut OperatedCluster,
    wanted: &str,
    describe: impl Fn(&mut Admin) -> TestResult<String>,
) -> TestResult<()> {
    let (address, operator) = (test.internal_address(), Credentials::of_operator(&test.objects)?);
    test.wait(&format!("the broker has [{wanted}]"), |_| {
        let found = describe(&mut operator.admin(&address)?)?;
        ensure!(found == wanted, "it has [{found}]");
        Ok(())
    })
}

/// Each topic with its partitions and its own settings.
fn topics(admin: &mut Admin) -> TestResult<String> {
    let mut words = Vec::new();
    for topic in admin.metadata(None)?.topics {
        let name = topic.name.unwrap_or_default();
        words.push(format!("{name}:{}", topic.partitions.len()));
        let resource = DescribeConfigsResource {
            resource_type: 2,
            resource_name: name,
            configuration_keys: None,
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let settings =
            admin.connection().call(request)?.results.into_iter().flat_map(|it| it.configs);
        let own = settings.filter(|it| it.config_source == 1);
        words.extend(own.map(|it| format!("{}={}", it.name, it.value.unwrap_or_default())));
    }
    words.sort();
    Ok(words.join(" "))
}

/// The user of each ACL, and all quotas.
fn rights(admin: &mut Admin) -> TestResult<String> {
    let any = DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let acls = admin.connection().call(any)?.resources.into_iter().flat_map(|it| it.acls);
    let mut words: Vec<String> = acls.map(|it| it.principal.to_string()).collect();
    let quotas = admin.connection().call(DescribeClientQuotasRequest::default())?.entries;
    let quotas = quotas.into_iter().flatten().flat_map(|it| it.values);
    words.extend(quotas.map(|it| format!("{}={}", it.key, it.value)));
    words.sort();
    Ok(words.join(" "))
}

/// A client that uses only what the Secrets have now.
#[derive(Clone)]
struct Client {
    address: String,
    options: Options,
}

impl Client {
    fn new(test: &mut OperatedCluster, user: &str, port: u16) -> TestResult<Client> {
        let (own, trusted) =
            (test.objects.secret(user)?, test.objects.secret("my-cluster-ca-cert")?);
        let mut settings = BTreeMap::from([
            ("sasl.mechanism", "SCRAM-SHA-512"),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.certificates", &trusted["ca.crt"]),
            // There is no DNS here. A test of the operator's crate checks the names.
            ("ssl.endpoint.identification.algorithm", ""),
        ]);
        settings.extend(own.get("sasl.jaas.config").map(|it| ("sasl.jaas.config", it.as_str())));
        if let Some(key) = own.get("user.key") {
            settings.insert("ssl.keystore.type", "PEM");
            settings.insert("ssl.keystore.key", key);
            settings.insert("ssl.keystore.certificate.chain", &own["user.crt"]);
        }
        let protocol = match port {
            SCRAM_PORT => Protocol::SaslPlaintext,
            SCRAM_TLS_PORT => Protocol::SaslSsl,
            _ => Protocol::Ssl,
        };
        let (get, mut problems) =
            (|key: &str| settings.get(key).map(|it| (*it).to_owned()), Vec::new());
        let read = OutgoingSettings::read(protocol, "sasl.mechanism", &get, &mut problems);
        ensure!(problems.is_empty(), "{problems:?}");
        let security = Arc::new(ClientSecurity::load(&read).map_err(Failure)?);
        let address = format!("{}:{port}", test.kubelet.runner.address("my-brokers-0"));
        Ok(Client { address, options: Options { security, ..Options::default() } })
    }

    fn writes(&self, test: &mut OperatedCluster) -> TestResult<()> {
        test.wait(&format!("a client of {} writes", self.address), |_| {
            let brokers = Brokers::connect(vec![self.address.clone()], self.options.clone())?;
            Producer::new(brokers, Compression::None)
                .send(&("orders".to_owned(), 0), &[record(b"kept".to_vec())])?;
            Ok(())
        })
    }

    /// The names of the topics that it may see.
    fn topics(&self) -> TestResult<Vec<String>> {
        let mut admin = Admin::over(Connection::connect(&self.address, self.options.clone())?);
        Ok(admin
            .metadata(None)?
            .topics
            .into_iter()
            .filter_map(|it| Some(it.name?.to_string()))
            .collect())
    }

    /// Waits until the broker serves others, but not this client.
    fn is_refused(&self, test: &mut OperatedCluster) -> TestResult<()> {
        let (address, operator) =
            (test.internal_address(), Credentials::of_operator(&test.objects)?);
        test.wait("the client is refused", |_| {
            ensure!(self.topics().is_err(), "it logs in");
            operator.admin(&address).map(drop)
        })
    }
}

fn topics_follow_their_resources(test: &mut OperatedCluster) -> TestResult<()> {
    let spec = json!({ "partitions": 1, "replicas": 2, "config": { "retention.ms": 86_400_000 } });
    let status = change(
        test,
        TOPIC,
        "first",
        json!({ "topicName": "orders", "replicas": 3 }),
        "ChangeFailed",
    )?;
    ensure!(status["conditions"][0]["status"] == "False", "{status}");
    let with = |fields: Value| {
        let mut spec = spec.clone();
        spec["topicName"] = json!("orders");
        for (name, value) in fields.as_object().into_iter().flatten() {
            spec[name] = value.clone();
        }
        spec
    };
    let status = change(test, TOPIC, "first", with(json!({})), "Completed")?;
    let id = status["topicId"].clone();
    ensure!(status["topicName"] == "orders" && id.is_string(), "{status}");
    await_broker(test, "orders:1 retention.ms=86400000", topics)?;
    for refused in [json!({ "replicas": 1 }), json!({ "topicName": "other" })] {
        change(test, TOPIC, "first", with(refused), "NotSupported")?;
    }
    change(test, TOPIC, "first", with(json!({ "config": { "no.such": 1 } })), "ChangeFailed")?;
    let settings =
        json!({ "cleanup.policy": ["delete"], "leader.replication.throttled.replicas": "*" });
    let status = change(
        test,
        TOPIC,
        "first",
        with(json!({ "partitions": 3, "config": settings })),
        "Completed",
    )?;
    ensure!(status["conditions"][1]["reason"] == "Unsupported", "{status}");
    await_broker(test, "cleanup.policy=delete orders:3", topics)?;
    change(test, TOPIC, "first", with(json!({})), "NotSupported")?;

    // The second resource has no effect until the first one is gone, and then it gets the same topic.
    change(test, TOPIC, "orders", json!({ "partitions": 4 }), "ResourceConflict")?;
    await_broker(test, "orders:3 retention.ms=86400000", topics)?;
    delete(test, TOPIC, "first")?;
    let status = expect(test, TOPIC, "orders", "Completed")?;
    ensure!(status["topicId"] == id, "the topic was created again: {status}");

    for name in ["hidden", "short"] {
        change(test, TOPIC, name, json!({}), "Completed")?;
    }
    let unmanaged = json!({ "metadata": { "annotations": { "strimzi.io/managed": "false" } } });
    test.objects.merge(TOPIC, "hidden", unmanaged)?;
    delete(test, TOPIC, "hidden")?;
    delete(test, TOPIC, "short")?;
    await_broker(test, "hidden:1 orders:4", topics)
}

fn writer(authentication: Value) -> Value {
    let acl = json!({ "resource": { "type": "topic", "name": "ord", "patternType": "prefix" }, "operations": ["Write"] });
    json!({ "authentication": authentication, "authorization": { "type": "simple", "acls": [acl] } })
}

fn users_follow_their_resources(test: &mut OperatedCluster) -> TestResult<()> {
    let mut spec = writer(json!({ "type": "scram-sha-512" }));
    spec["quotas"] = json!({ "producerByteRate": 1_000_000 });
    let status = change(test, USER, "alice", spec.clone(), "Completed")?;
    ensure!(status["username"] == "alice" && status["secret"] == "alice", "{status}");
    await_broker(test, "User:alice producer_byte_rate=1000000", rights)?;
    let first = Client::new(test, "alice", SCRAM_PORT)?;
    first.writes(test)?;
    ensure!(first.topics()? == ["orders"], "the user sees a topic without an ACL");

    // A user must not get or overwrite the key of the authority.
    let key = test.objects.secret("my-cluster-ca")?;
    change(
        test,
        USER,
        "my-cluster-ca",
        json!({ "authentication": spec["authentication"] }),
        "ChangeFailed",
    )?;
    delete(test, USER, "my-cluster-ca")?;
    ensure!(test.objects.secret("my-cluster-ca")? == key, "the key has changed");

    let source = json!({ "valueFrom": { "secretKeyRef": { "name": "given", "key": "it" } } });
    let mut spec = writer(json!({ "type": "scram-sha-512", "password": source }));
    change(test, USER, "alice", spec.clone(), "InvalidSpec")?;
    test.objects.apply(
        Kind::Secret,
        json!({ "metadata": { "name": "given" }, "stringData": { "it": "an\"other" } }),
    )?;
    spec["quotas"] = json!({ "requestPercentage": 50 });
    change(test, USER, "alice", spec, "Completed")?;
    await_broker(test, "User:alice request_percentage=50", rights)?;
    first.is_refused(test)?;
    let second = Client::new(test, "alice", SCRAM_TLS_PORT)?;
    second.writes(test)?;

    let password = json!({ "valueFrom": { "secretKeyRef": { "name": "unused", "key": "it" } } });
    let status = change(
        test,
        USER,
        "alice",
        writer(json!({ "type": "tls", "validityDays": 9, "renewalDays": 1, "password": password })),
        "Completed",
    )?;
    let warning = status["conditions"][1].to_string();
    ensure!(
        status["username"] == "CN=alice"
            && warning.contains("Unsupported")
            && warning.contains("authentication.password")
            && !warning.contains("Days"),
        "{status}"
    );
    await_broker(test, "User:CN=alice", rights)?;
    second.is_refused(test)?;
    Client::new(test, "alice", TLS_PORT)?.writes(test)?;

    change(test, USER, "bob", writer(json!({ "type": "scram-sha-512" })), "Completed")?;
    let bob = Client::new(test, "bob", SCRAM_PORT)?;
    bob.writes(test)?;
    // Bob has no certificate.
    Client::new(test, "bob", TLS_PORT)?.is_refused(test)?;
    delete(test, USER, "bob")?;
    bob.is_refused(test)?;
    await_broker(test, "User:CN=alice", rights)
}

fn renewal_restarts_each_broker_once(test: &mut OperatedCluster) -> TestResult<()> {
    let (old, objects) = (Client::new(test, "alice", TLS_PORT)?, test.objects.clone());
    let names =
        ["my-cluster-ca-cert", "my-clients-ca-cert", "my-brokers-0", "my-brokers-1", "alice"];
    let before = names.map(|it| objects.secret(it).ok());
    ensure!(test.kubelet.runner.stops.is_empty(), "a node was restarted without a reason");
    // The certificates have 365 days, so both authorities are due at once.
    let periods = json!({ "validityDays": 800, "renewalDays": 400 });
    objects.merge(
        Kind::Kafka,
        "my",
        json!({ "spec": { "clusterCa": periods, "clientsCa": periods } }),
    )?;
    test.wait("all certificates are new, and both brokers have stopped", |pods| {
        for (name, before) in names.iter().zip(&before) {
            ensure!(Some(objects.secret(name)?) != *before, "{name} is the same");
        }
        ensure!(pods.stops.len() >= 2, "{:?}", pods.stops);
        Ok(())
    })?;
    test.await_ready()?;
    let mut stops: Vec<&String> = test.kubelet.runner.stops.iter().map(|(it, _)| it).collect();
    stops.sort();
    ensure!(stops == ["my-brokers-0", "my-brokers-1"], "{stops:?}");
    old.writes(test)?;
    Client::new(test, "alice", TLS_PORT)?.writes(test)?;

    let before = objects.secret("alice")?;
    objects.merge(
        Kind::Secret,
        "alice",
        json!({ "metadata": { "annotations": { "strimzi.io/force-renew": "true" } } }),
    )?;
    test.wait("the command to renew is consumed", |_| {
        let command = &objects.get(Kind::Secret, "alice")?["metadata"]["annotations"]["strimzi.io/force-renew"];
        ensure!(command.is_null() && objects.secret("alice")? != before, "it is not");
        Ok(())
    })
}

/// Waits until the operator's metrics count a refused topic, and show when an authority ends.
fn metrics_tell_what_is_wrong(test: &mut OperatedCluster) -> TestResult<()> {
    change(test, TOPIC, "wide", json!({ "replicas": 9 }), "ChangeFailed")?;
    let log = test.operator.log().to_owned();
    let scrape = || -> std::io::Result<String> {
        let mut text = std::fs::read_to_string(&log)?;
        let address = text.lines().rev().find_map(|it| it.split_once("metrics are served on "));
        let mut stream = TcpStream::connect(address.unwrap_or_default().1)?;
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: operator\r\n\r\n")?;
        text.clear();
        stream.read_to_string(&mut text).map(|_| text)
    };
    test.wait("the metrics are complete", |_| {
        let text = scrape().map_err(|error| Failure(error.to_string()))?;
        for line in [
            "quorate_operator_leader 1\n",
            "not_ready{cluster=\"my\",kind=\"KafkaTopic\"} 1\n",
            "not_ready{cluster=\"my\",kind=\"Kafka\"} 0\n",
            "end_timestamp_seconds{cluster=\"my\",authority=\"clusterCa\"} ",
        ] {
            ensure!(text.contains(line), "{line} is missing in {text}");
        }
        Ok(())
    })
}

#[test]
fn topics_users_and_certificates_work_with_real_brokers() -> TestResult<()> {
    let mut work = WorkDir::new("entities")?;
    let listener = |name: &str, port: u16, login: &str| json!({ "name": name, "port": port, "type": "internal", "tls": port != SCRAM_PORT, "authentication": { "type": login } });
    let listeners = [
        listener("scram", SCRAM_PORT, "scram-sha-512"),
        listener("both", SCRAM_TLS_PORT, "scram-sha-512"),
        listener("tls", TLS_PORT, "tls"),
    ];
    let config = json!({ "auto.create.topics.enable": false });
    let spec = json!({ "kafka": { "listeners": listeners, "authorization": { "type": "simple" }, "config": config } });
    let mut test = OperatedCluster::start_with(work.path(), spec, [2, 1], false)?;
    let policy = &test.objects.get(Kind::NetworkPolicy, "my-network-policy-kafka")?["spec"];
    let open = policy["ingress"].as_array().into_iter().flatten().filter(|it| it["from"].is_null());
    let open: Vec<&Value> = open.map(|it| &it["ports"][0]["port"]).collect();
    ensure!(json!(open) == json!([SCRAM_PORT, SCRAM_TLS_PORT, TLS_PORT]), "{policy}");

    test.kills = Some(0);
    topics_follow_their_resources(&mut test)?;
    users_follow_their_resources(&mut test)?;
    renewal_restarts_each_broker_once(&mut test)?;
    ensure!(test.kills.take() > Some(0), "the operator was never killed");
    metrics_tell_what_is_wrong(&mut test)?;
    ensure!(test.kubelet.runner.stops.len() == 2, "a node was restarted again");

    let options = Credentials::of_operator(&test.objects)?.options()?;
    let mut brokers = Brokers::connect(vec![test.internal_address()], options)?;
    let end = brokers.offset(&("orders".to_owned(), 0), OffsetAt::End, Default::default())?;
    ensure!(end >= Some(6), "six records were acknowledged, and the partition ends at {end:?}");

    // Without a cluster, nothing keeps the resources.
    test.objects.delete(Kind::Kafka, "my")?;
    expect(&mut test, TOPIC, "orders", "UnknownCluster")?;
    delete(&mut test, TOPIC, "orders")?;
    delete(&mut test, USER, "alice")?;
    drop(test);
    work.succeeded();
    Ok(())
}
