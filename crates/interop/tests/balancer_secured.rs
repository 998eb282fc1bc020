//! Brokers that require TLS, a password and permissions. The balancer and `quorate verify` name the permission that their user
//! does not have, and work as soon as it is granted.

use crate::balancer::Balancer;
use crate::damage::{verify_at, write};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, TestResult, Tool, ensure, free_port, wait_for,
};
use quorate_testkit::store;

const MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// Two brokers with a second, secured listener. Returns its addresses, too.
fn secured_cluster() -> TestResult<(Cluster, String)> {
    let mut builder = Cluster::builder("balancer-secured").brokers(2, KafkaVersion::V4_4_0);
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    // The tests' own clients use the other listener.
    for (key, value) in [("authorizer.class.name", authorizer), ("super.users", "User:ANONYMOUS")] {
        builder = builder.controller_property(key, value).broker_property(key, value);
    }
    let map = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL";
    for (key, value) in [
        ("listener.security.protocol.map", map),
        ("listener.name.secure.ssl.keystore.type", "PKCS12"),
        ("listener.name.secure.ssl.keystore.location", &store("openssl.p12")),
        ("listener.name.secure.ssl.keystore.password", "store-pw"),
        ("listener.name.secure.ssl.key.password", "store-pw"),
        ("listener.name.secure.sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("listener.name.secure.scram-sha-512.sasl.jaas.config", &format!("{MODULE};")),
    ] {
        builder = builder.broker_property(key, value);
    }
    for user in ["balancer", "reader"] {
        let user = format!("SCRAM-SHA-512=[name={user},password=secret]");
        builder = builder.format_argument("--add-scram").format_argument(&user);
    }
    let mut cluster = builder.format()?;
    let mut addresses = Vec::new();
    for broker in cluster.brokers.values() {
        let secured = format!("127.0.0.1:{}", free_port());
        let listeners = format!("PLAINTEXT://{},SECURE://{secured}", broker.address());
        broker.set_property("listeners", &listeners)?;
        broker.set_property("advertised.listeners", &listeners)?;
        addresses.push(secured);
    }
    cluster.start_all()?;
    Ok((cluster, addresses.join(",")))
}

/// A client's settings for the secured listener.
fn login(user: &str) -> String {
    format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config={MODULE} username=\"{user}\" password=\"secret\";\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        store("openssl.crt")
    )
}

fn allow(cluster: &Cluster, user: &str, operations: &[&str], resource: &[&str]) -> TestResult<()> {
    let user = format!("User:{user}");
    let user = ["--add", "--allow-principal", &user];
    let operations = operations.iter().flat_map(|it| ["--operation", it]);
    let args: Vec<&str> =
        user.into_iter().chain(operations).chain(resource.iter().copied()).collect();
    cluster.tool(Tool::Acls, &args)?.ok().map(drop)
}

#[test]
fn balancer_names_missing_permission_and_works_with_it() -> TestResult<()> {
    let (cluster, addresses) = secured_cluster()?;
    verify_names_missing_permission(&cluster, &addresses)?;
    Admin::connect(&cluster.brokers[&1].address())?
        .create_topic(NewTopic::assigned("orders", vec![vec![1]; 6]))?;
    let of_cluster = ["Alter", "Create", "Describe", "DescribeConfigs"];
    allow(&cluster, "balancer", &of_cluster, &["--cluster"])?;
    allow(
        &cluster,
        "balancer",
        &["All"],
        &["--topic", "*", "--group", "*", "--transactional-id", "*"],
    )?;

    let login = format!("bootstrap.servers={addresses}\n{}", login("balancer"));
    let balancer = Balancer::start(&cluster, "balancer", &login)?;
    wait_for("the balancer names the permission", DEADLINE, || {
        let log = balancer.log();
        ensure!(log.contains("lacks permissions: AlterConfigs on the cluster. Grant"), "{log}");
        Ok(())
    })?;
    allow(&cluster, "balancer", &["AlterConfigs"], &["--cluster"])?;
    balancer.await_api()?;
    let run = balancer.balance(&["run", "--add", "2", "--throttle", "50"]);
    let run = run.map_err(|it| Failure(format!("{it}\n{}", balancer.log())))?;
    ensure!(run.ends_with("completed\n"), "{run}");
    cluster.await_topic(1, "orders", "has two partitions on broker 2", DEADLINE, |topic| {
        topic.partitions.iter().filter(|it| it.replicas == [2]).count() >= 2
    })?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// DESCRIBE and READ are enough to compare replicas.
fn verify_names_missing_permission(cluster: &Cluster, addresses: &str) -> TestResult<()> {
    let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
    admin.create_topic(NewTopic::assigned("ledger", vec![vec![1, 2]]))?;
    write(cluster, "ledger", 0..10, 10)?;
    let file = cluster.write_file("reader.properties", &login("reader"))?;
    let file = file.display().to_string();
    let verify = |args: &[&str], code: i32, text: &str| {
        let found = verify_at(addresses, &[&["--command-config", &file], args].concat())?;
        ensure!(found.code == code, "{}", found.fault(&format!("did not end with {code}")));
        found.refused_with(text)
    };
    verify(&[], 4, "the user lacks the permission DESCRIBE for all of them")?;
    let ledger = ["--topic", "ledger"];
    verify(&ledger, 4, "the user lacks the permission DESCRIBE for topic ledger")?;
    for (operation, code, text) in [
        ("Describe", 4, "the user lacks the permission READ for topic ledger"),
        ("Read", 0, "all replicas are identical"),
    ] {
        allow(cluster, "reader", &[operation], &ledger)?;
        wait_for("the brokers know the permission", DEADLINE, || verify(&ledger, code, text))?;
        verify(&[], code, text)?;
    }
    Ok(admin.delete_topic("ledger")?)
}
