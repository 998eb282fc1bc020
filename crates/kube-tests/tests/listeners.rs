//! Load balancers, node ports and cluster IPs, with clients that use the advertised addresses and check the brokers' names.

use quorate_client::records::{Compression, Producer};
use quorate_client::{Admin, Brokers, Connection, NewTopic, Options};
use quorate_interop::balancer::record;
use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{Forwarder, Kind, OperatedCluster};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::Protocol;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const TOPIC: &str = "orders";
const NODE_PORT: u16 = 31_234;

fn plain() -> Value {
    json!({ "name": "plain", "port": 9092, "type": "internal", "tls": false })
}

fn set_listeners(test: &OperatedCluster, listeners: &Value) -> TestResult<()> {
    test.objects.merge(
        Kind::Kafka,
        "my",
        json!({ "spec": { "kafka": { "listeners": listeners } } }),
    )
}

/// An address on loopback that only this name has.
fn address(test: &mut OperatedCluster, name: &str) -> String {
    test.kubelet.runner.address(&format!("outside-{name}"))
}

/// Does what the cloud does.
fn assign(test: &mut OperatedCluster, service: &str) -> TestResult<()> {
    let ingress = json!([{ "ip": address(test, service) }]);
    test.objects.merge_status(
        Kind::Service,
        service,
        json!({ "loadBalancer": { "ingress": ingress } }),
    )
}

fn await_missing(test: &mut OperatedCluster, service: &str) -> TestResult<()> {
    let objects = test.objects.clone();
    test.wait(&format!("the status names {service}"), |_| {
        let condition = &objects.get(Kind::Kafka, "my")?["status"]["conditions"][0];
        let message = condition["message"].as_str().unwrap_or_default();
        ensure!(
            condition["reason"] == "WaitingForAddress"
                && message.contains(&format!("{service} has no load balancer")),
            "{condition}"
        );
        ensure!(!objects.get(Kind::Service, service)?.is_null(), "there is no such Service");
        Ok(())
    })
}

fn await_services(test: &mut OperatedCluster, wanted: &[&str]) -> TestResult<()> {
    let objects = test.objects.clone();
    test.wait(&format!("the listeners have the Services {wanted:?}"), |_| {
        let all = objects.list(Kind::Service)?;
        let own =
            all.iter().filter(|it| it["metadata"]["labels"]["quorate.io/listener"].is_string());
        let names: Vec<&str> = own.filter_map(|it| it["metadata"]["name"].as_str()).collect();
        ensure!(names == wanted, "they have {names:?}");
        Ok(())
    })
}

/// A client that trusts only the certificate in the listener's status, and checks names.
fn options(listener: &Value, login: Option<&str>) -> TestResult<Options> {
    let mut settings = BTreeMap::from([
        ("sasl.mechanism", "SCRAM-SHA-512"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", listener["certificates"][0].as_str().unwrap_or_default()),
        ("ssl.endpoint.identification.algorithm", "https"),
    ]);
    settings.extend(login.map(|it| ("sasl.jaas.config", it)));
    let protocol = if login.is_some() { Protocol::SaslSsl } else { Protocol::Ssl };
    let (get, mut problems) =
        (|key: &str| settings.get(key).map(|it| (*it).to_owned()), Vec::new());
    let read = OutgoingSettings::read(protocol, "sasl.mechanism", &get, &mut problems);
    ensure!(problems.is_empty(), "{problems:?}");
    Ok(Options {
        security: Arc::new(ClientSecurity::load(&read).map_err(Failure)?),
        ..Options::default()
    })
}

/// Writes a record. The client begins at `bootstrap`, and must reach the broker through `broker`.
fn write(
    test: &mut OperatedCluster,
    bootstrap: &str,
    broker: &Forwarder,
    options: &Options,
) -> TestResult<()> {
    test.wait(&format!("a client of {bootstrap} writes"), |_| {
        let brokers = Brokers::connect(vec![bootstrap.to_owned()], options.clone())?;
        Ok(Producer::new(brokers, Compression::None)
            .send(&(TOPIC.to_owned(), 0), &[record(b"kept".to_vec())])?)
    })?;
    ensure!(
        broker.connections() > 0,
        "the client of {bootstrap} has not used the advertised address"
    );
    Ok(())
}

/// Gives the nodes addresses, and the cluster three more listeners and a user.
fn add_listeners(test: &mut OperatedCluster) -> TestResult<()> {
    let [a, b, own] = ["a", "b", "own"].map(|it| address(test, it));
    for (name, address) in [("a", &a), ("b", &b)] {
        let addresses = json!([{ "type": "ExternalDNS", "address": "node.invalid" }, { "type": "InternalIP", "address": address }]);
        let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name }, "status": { "addresses": addresses } });
        test.objects
            .apply_text(&format!("/api/v1/nodes/{name}/status"), node.to_string().into_bytes())?;
    }
    let made =
        rcgen::generate_simple_self_signed([own.clone()]).map_err(|it| Failure(it.to_string()))?;
    let files = json!({ "tls.crt": made.cert.pem(), "tls.key": made.signing_key.serialize_pem() });
    test.objects
        .apply(Kind::Secret, json!({ "metadata": { "name": "own" }, "stringData": files }))?;
    let scram = json!({ "type": "scram-sha-512" });
    let metadata = json!({ "name": "alice", "labels": { "strimzi.io/cluster": "my" } });
    test.objects.apply(
        Kind::KafkaUser,
        json!({ "metadata": metadata, "spec": { "authentication": scram } }),
    )?;
    let balanced = json!({
        "class": "example.com/cloud",
        "loadBalancerSourceRanges": ["10.0.0.0/8"],
        "bootstrap": { "annotations": { "dns": "all" } },
        "perBrokerAnnotationsTemplate": { "dns": "broker-{nodeId}" },
    });
    let on_nodes = json!({
        "preferredNodePortAddressType": "InternalIP",
        "bootstrap": { "alternativeNames": [a, b] },
        "brokers": [{ "broker": 0, "nodePort": NODE_PORT }],
    });
    let inside = json!({
        "advertisedHostTemplate": own,
        "advertisedPortTemplate": "19000 + {nodeId}",
        "brokerCertChainAndKey": { "secretName": "own", "certificate": "tls.crt", "key": "tls.key" },
    });
    let listeners = json!([
        plain(),
        { "name": "external", "port": 9094, "type": "loadbalancer", "tls": true, "authentication": scram, "configuration": balanced },
        { "name": "nodes", "port": 9095, "type": "nodeport", "tls": true, "configuration": on_nodes },
        { "name": "inside", "port": 9096, "type": "cluster-ip", "tls": true, "configuration": inside },
    ]);
    set_listeners(test, &listeners)
}

fn bootstrap(listener: &Value) -> &str {
    listener["bootstrapServers"].as_str().unwrap_or_default()
}

fn load_balancer_works(test: &mut OperatedCluster, listener: &Value) -> TestResult<()> {
    let service = test.objects.get(Kind::Service, "my-brokers-0")?;
    let (spec, annotations) = (&service["spec"], &service["metadata"]["annotations"]);
    ensure!(
        spec["loadBalancerClass"] == "example.com/cloud"
            && spec["loadBalancerSourceRanges"][0] == "10.0.0.0/8"
            && annotations["dns"] == "broker-0",
        "{service}"
    );
    let [first, own] = ["my-kafka-external-bootstrap", "my-brokers-0"]
        .map(|it| format!("{}:9094", address(test, it)));
    ensure!(bootstrap(listener) == first, "{listener}");
    let _first = Forwarder::start(test, "my-kafka-external-bootstrap", &first)?;
    let broker = Forwarder::start(test, "my-brokers-0", &own)?;
    let objects = test.objects.clone();
    let login = test.wait("the user has a password", |_| objects.secret("alice"))?;
    let options = options(listener, Some(&login["sasl.jaas.config"]))?;
    write(test, &first, &broker, &options)?;
    // The same broker under another name.
    let other = format!("{}:9094", address(test, "other"));
    let _other = Forwarder::start(test, "my-brokers-0", &other)?;
    let refusal = Connection::connect(&other, options).err().map(|it| it.to_string());
    ensure!(
        refusal.as_ref().is_some_and(|it| it.contains("name")),
        "the client checks no name: {refusal:?}"
    );
    Ok(())
}

#[test]
fn clients_reach_brokers_through_advertised_addresses() -> TestResult<()> {
    let mut work = WorkDir::new("listeners")?;
    let spec = json!({ "kafka": { "listeners": [plain()] } });
    let mut test = OperatedCluster::start_with(work.path(), spec, [1, 1], true)?;
    let inner = format!("{}:9092", test.kubelet.runner.address("my-brokers-0"));
    Admin::connect(&inner)?.create_topic(NewTopic::new(TOPIC, 1, 1))?;

    add_listeners(&mut test)?;
    for service in ["my-brokers-0", "my-kafka-external-bootstrap"] {
        await_missing(&mut test, service)?;
        ensure!(test.kubelet.runner.stops.is_empty(), "the broker has not waited for {service}");
        assign(&mut test, service)?;
    }
    let status = test.await_ready()?;
    ensure!(
        test.kubelet.runner.stops.len() == 1 && status["conditions"][1].is_null(),
        "{:?}, {status}",
        test.kubelet.runner.stops
    );
    load_balancer_works(&mut test, &status["listeners"][1])?;

    let (listener, node) = (&status["listeners"][2], address(&mut test, "a"));
    ensure!(listener["addresses"][0]["host"] == node, "{listener}");
    let _first = Forwarder::start(&mut test, "my-kafka-nodes-bootstrap", bootstrap(listener))?;
    let broker = Forwarder::start(&mut test, "my-brokers-nodes-0", &format!("{node}:{NODE_PORT}"))?;
    let on_nodes = options(listener, None)?;
    write(&mut test, bootstrap(listener), &broker, &on_nodes)?;

    // There is no DNS here, so this client begins at another port of the advertised host.
    let (inside, own) = (&status["listeners"][3], address(&mut test, "own"));
    ensure!(bootstrap(inside) == "my-kafka-inside-bootstrap.default.svc:9096", "{inside}");
    let _first = Forwarder::start(&mut test, "my-kafka-inside-bootstrap", &format!("{own}:9096"))?;
    let broker = Forwarder::start(&mut test, "my-brokers-inside-0", &format!("{own}:19000"))?;
    write(&mut test, &format!("{own}:9096"), &broker, &options(inside, None)?)?;

    // The controller has id 1. The new broker gets the other node.
    test.objects.merge(Kind::KafkaNodePool, "brokers", json!({ "spec": { "replicas": 2 } }))?;
    await_missing(&mut test, "my-brokers-2")?;
    ensure!(
        test.objects.get(Kind::Pod, "my-brokers-2")?.is_null(),
        "the new broker has not waited"
    );
    assign(&mut test, "my-brokers-2")?;
    test.await_ready()?;
    let (first, other) = (bootstrap(listener).to_owned(), address(&mut test, "b"));
    test.wait("the new broker advertises its node", |_| {
        let brokers =
            Admin::over(Connection::connect(&first, on_nodes.clone())?).metadata(None)?.brokers;
        ensure!(brokers.iter().any(|it| it.node_id == 2 && *it.host == other), "{brokers:?}");
        Ok(())
    })?;
    ensure!(test.kubelet.runner.stops.len() == 1, "a new broker has restarted another one");

    test.scale("brokers", &[0])?;
    let of_broker = ["my-brokers-0", "my-brokers-inside-0", "my-brokers-nodes-0"];
    let shared =
        ["my-kafka-external-bootstrap", "my-kafka-inside-bootstrap", "my-kafka-nodes-bootstrap"];
    await_services(&mut test, &[of_broker, shared].concat())?;
    set_listeners(&test, &json!([plain()]))?;
    await_services(&mut test, &[])?;
    drop(test);
    work.succeeded();
    Ok(())
}
