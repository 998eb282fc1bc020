//! Kafka's classes parse the values of settings. A value that only we accept could stop every broker that reads it. So each setting
//! gets strange values, and Kafka's controller and ours must accept the same ones.

use quorate_base::{Prng, Uuid};
use quorate_client::{Admin, Connection, NewTopic, Options};
use quorate_config::table;
use quorate_interop::{
    Cluster, Controller, DEADLINE, Failure, KafkaVersion, TestResult, ensure, wait_for,
};
use quorate_protocol::messages::IncrementalAlterConfigsRequest;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::{ErrorCode, KStr};
use quorate_testkit::SimulatedBroker;

const TOPIC: i8 = 2;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// Numbers at limits and in unusual forms, lists, patterns and names.
const VALUES: [&str; 77] = [
    "",
    " ",
    "0",
    "-0",
    "-1",
    "-2",
    "1",
    "+1",
    "01",
    " 7 ",
    "7\u{a0}",
    "1_000",
    "1.5",
    "1.",
    ".5",
    "1e3",
    "0x10",
    "1f",
    "1d",
    "NaN",
    "Infinity",
    "\u{661}",
    "99",
    "100",
    "1000",
    "60000",
    "1048576",
    "2147483647",
    "2147483648",
    "-2147483649",
    "9223372036854775807",
    "9223372036854775808",
    "true",
    "TRUE",
    " true",
    "yes",
    "null",
    ",",
    ",a",
    "a,",
    "a,,b",
    "a, b",
    "a,a",
    "*",
    "[",
    "[]",
    "(",
    "a=",
    "=a",
    "a=b",
    "a=b=c",
    "client_id=",
    "client_id=[z-a]",
    "client_id=(",
    r"client_id=[]",
    r"client_id=\y",
    r"client_id=(?P<n>a)",
    r"client_id=\p{Alpha}+",
    r"client_id=\Q*(\E",
    "client_id=a{2,1}",
    "client_id=\\",
    "client_id=a,client_id=b",
    "client_id=a,",
    "0:1",
    "0:1,",
    "0:1,1:2",
    "0:x",
    "0",
    "none",
    "all",
    "delete",
    "compact,delete",
    "zstd",
    "Zstd",
    "uncompressed",
    "CreateTime",
    "PLAINTEXT",
];

/// Numbers that Java accepts, and we do not (docs/differences.md): a digit that is not ASCII, and special floating point numbers.
const UNUSUAL_NUMBERS: [&str; 4] = ["\u{661}", "1f", "1d", "NaN"];

/// A controller with one broker and one topic.
struct Side {
    cluster: Cluster,
    connection: Connection,
    _broker: SimulatedBroker,
}

impl Side {
    fn start(name: &str, program: Controller) -> TestResult<Side> {
        let mut cluster = Cluster::builder(name)
            .controller(program)
            .controller_property("broker.session.timeout.ms", "600000")
            .format()?;
        cluster.controller.start()?;
        cluster.await_controller()?;
        let (address, id) = (cluster.controller.address(), cluster.cluster_id.to_string());
        let mut prng = Prng::new(1);
        let ids = [Uuid::random(&mut prng), Uuid::random(&mut prng)];
        let mut broker = SimulatedBroker::register(&address, &id, 1, ids[0], ids[1])?;
        wait_for("the broker is unfenced", DEADLINE, || {
            ensure!(!broker.heartbeat()?.is_fenced, "it is fenced");
            Ok(())
        })?;
        Admin::connect(&address)?.create_topic(NewTopic::new("topic", 1, 1))?;
        let connection = Connection::connect(&address, Options::default())?;
        Ok(Side { cluster, connection, _broker: broker })
    }

    /// The error for this value, without a change.
    fn judge(
        &mut self,
        resource: (i8, &str),
        name: &str,
        value: &str,
    ) -> TestResult<(ErrorCode, String)> {
        let config = AlterableConfig {
            name: KStr::from(name),
            value: Some(KStr::from(value)),
            ..Default::default()
        };
        let response = self.connection.call(IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: resource.0,
                resource_name: KStr::from(resource.1),
                configs: vec![config],
                ..Default::default()
            }],
            validate_only: true,
            ..Default::default()
        })?;
        let result = response.responses.first().ok_or_else(|| Failure::new("no result"))?;
        let error =
            ErrorCode::from_code(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let text = result.error_message.as_ref().map(ToString::to_string);
        Ok((error, text.unwrap_or_default()))
    }
}

#[test]
fn the_same_values_are_accepted_as_by_kafka() -> TestResult<()> {
    let mut kafka = Side::start("values-kafka", Controller::Java(KafkaVersion::V4_4_0))?;
    let mut quorate = Side::start("values-quorate", Controller::Quorate)?;
    let (mut compared, mut differences) = (0, Vec::new());
    for (resource, settings) in [
        ((TOPIC, "topic"), table::TOPIC),
        ((GROUP, "group"), table::GROUP),
        ((CLIENT_METRICS, "metrics"), table::CLIENT_METRICS),
    ] {
        for (setting, value) in
            settings.iter().flat_map(|it| VALUES.iter().map(move |value| (it.name, *value)))
        {
            let theirs = kafka.judge(resource, setting, value)?;
            let ours = quorate.judge(resource, setting, value)?;
            compared += 1;
            let is_stricter = ours.0 == ErrorCode::InvalidConfig
                && (UNUSUAL_NUMBERS.contains(&value)
                    || ours.1.contains("brokers cannot create the log"));
            if theirs.0 != ours.0 && !is_stricter {
                differences.push(format!("{setting}={value:?}: Kafka {theirs:?}, we {ours:?}"));
            }
        }
    }
    ensure!(compared > 1_000, "only {compared} values were compared");
    ensure!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences.join("\n")
    );
    kafka.cluster.discard();
    quorate.cluster.finish()
}
