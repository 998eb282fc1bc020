//! Kafka's tools must print the same with Quorate's controllers as with Kafka's. The expected output is in
//! `transcripts/*.txt`.
//!
//! `QUORATE_ORACLE=java QUORATE_RECORD=all cargo test -p quorate-interop tool_transcripts::` records all
//! transcripts again. Use names separated by commas instead of `all` to record only some.

use quorate_base::Uuid;
use quorate_interop::{
    Cluster, Failure, KafkaVersion, SimulatedBrokers, TestResult, Transcriber, free_port,
};
use quorate_testkit::SimulatedBroker;
use std::fs;
use std::path::Path;

#[test]
fn tools_print_what_they_print_with_kafkas_controllers() -> TestResult<()> {
    let (mut cluster, sasl) = cluster()?;
    // The broker logs settings that it refuses.
    cluster.allowed_errors.push("[ConfigAdminManager[nodeId=1]");
    let record = std::env::var("QUORATE_RECORD").ok();
    let mut tools = Transcriber::new(&cluster, &[(sasl.as_str(), "SASL")])?;
    let mut differences = Vec::new();
    let mut run = |name: &str| {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
        let file = dir.join(name).with_extension("txt");
        if let Some(names) = &record {
            let asked = names.split(',').any(|it| it == name || it == "all");
            return if asked { tools.record(&file) } else { Ok(()) };
        }
        differences.extend(tools.compare(&file).err().map(|it| it.0));
        Ok(())
    };

    // Register a second broker that sends no heartbeats, so that it is fenced.
    let address = cluster.controller.address();
    let (incarnation, directory) = (Uuid::from_u128(0x1001), Uuid::from_u128(0x1002));
    let cluster_id = cluster.cluster_id;
    SimulatedBroker::register(&address, &cluster_id.to_string(), 2, incarnation, directory)?;
    for name in ["access", "cluster", "configs", "throttles", "topics"] {
        run(name)?;
    }
    // The broker returns but fetches nothing, so reassignments to it never complete.
    let second = SimulatedBrokers::start(&address, cluster_id, 2..=2)?;
    run("reassign")?;

    drop((second, tools));
    if !differences.is_empty() {
        return Err(Failure(differences.join("\n")));
    }
    if record.is_some() {
        // Do not scan the logs, because Kafka's controllers log each refused request as an error.
        cluster.discard();
        return Ok(());
    }
    cluster.finish()
}

/// Starts a cluster whose only broker has a second listener with authentication. Returns the address of that listener.
fn cluster() -> TestResult<(Cluster, String)> {
    let map = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT";
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                 user_alice=\"alice-pw\" user_carol=\"carol-pw\";";
    let mut builder = Cluster::builder("transcripts")
        .brokers(1, KafkaVersion::V4_4_0)
        .broker_property("listener.security.protocol.map", map)
        .broker_property("sasl.enabled.mechanisms", "PLAIN")
        .broker_property("listener.name.sasl.plain.sasl.jaas.config", users);
    for (key, value) in [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("delegation.token.secret.key", "secret"),
    ] {
        builder = builder.controller_property(key, value).broker_property(key, value);
    }
    let mut cluster = builder.format()?;
    let sasl = format!("127.0.0.1:{}", free_port());
    let plain = cluster.broker(1).address();
    let properties = cluster.broker(1).properties().to_path_buf();
    let mut text = fs::read_to_string(&properties).map_err(|e| Failure(e.to_string()))?;
    // The last value of a duplicate key counts.
    text += &format!(
        "listeners=PLAINTEXT://{plain},SASL://{sasl}\nadvertised.listeners=PLAINTEXT://{plain},\
         SASL://{sasl}\n"
    );
    fs::write(&properties, text).map_err(|e| Failure(e.to_string()))?;
    cluster.write_file("plain.properties", "")?;
    for user in ["alice", "stranger"] {
        let login = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.\
             common.security.plain.PlainLoginModule required username=\"{user}\" password=\"{user}-pw\";\n"
        );
        cluster.write_file(&format!("{user}.properties"), &login)?;
    }
    cluster.start_all()?;
    Ok((cluster, sasl))
}
