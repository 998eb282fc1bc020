//! A controller with an HTTP listener, and what an operator sees of it.

use super::{DEADLINE, Node, Server, http_get, quorate, wait_for};
use quorate_base::Uuid;
use quorate_client::{Admin, NewTopic};
use quorate_client::{Connection, Options};
use quorate_protocol::messages::AlterPartitionReassignmentsRequest;
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use quorate_testkit::{SimulatedBroker, free_port};
use serde_json::Value;

pub const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

pub struct Running {
    pub server: Server,
    pub node: Node,
    pub address: String,
    pub http: u16,
}

pub fn start(node: Node, format: &[&str], port: u16, settings: &[&str]) -> Running {
    let address = format!("127.0.0.1:{port}");
    let text = std::fs::read_to_string(node.file()).unwrap().replace("127.0.0.1:9093", &address);
    std::fs::write(node.file(), text + &settings.join("\n")).unwrap();
    spawn(node.formatted(format), address)
}

/// Starts a formatted node.
pub fn spawn(node: Node, address: String) -> Running {
    let http = free_port();
    let server = node.spawn(&[
        format!("listeners=CONTROLLER://{address}"),
        format!("quorate.http.listener=127.0.0.1:{http}"),
        "quorate.audit.min.free.bytes=0".to_owned(),
    ]);
    Running { server, node, address, http }
}

pub fn alone(settings: &[&str]) -> Running {
    let running = start(Node::dynamic(1), &["--standalone"], free_port(), settings);
    running.await_ready();
    running
}

impl Running {
    pub fn await_ready(&self) {
        wait_for("it is ready", || {
            http_get(self.http, "/readyz", DEADLINE).filter(|it| it.0 == 200)
        });
    }

    /// Starts a controller that is not a voter.
    pub fn observer(&self, id: i32) -> Running {
        self.observer_with(id, free_port(), &[])
    }

    pub fn observer_with(&self, id: i32, port: u16, settings: &[&str]) -> Running {
        let bootstrap = format!("controller.quorum.bootstrap.servers={}", self.address);
        start(
            Node::dynamic(id),
            &["--no-initial-controllers"],
            port,
            &[&[&*bootstrap], settings].concat(),
        )
    }

    /// Stops it cleanly. Returns its files and its log.
    pub fn stop(self) -> (Node, String) {
        self.server.signal("TERM");
        (self.node, self.server.end().1)
    }

    pub fn shows(&self, kind: &str, is_active: bool) -> Option<()> {
        let line = format!("quorate_incident_active{{kind=\"{kind}\"}} {}", u8::from(is_active));
        http_get(self.http, "/metrics", DEADLINE)?.1.contains(&line).then_some(())
    }

    /// Waits for an incident in the metrics. Returns its message in the console's data.
    pub fn incident(&self, kind: &str) -> String {
        wait_for(kind, || self.shows(kind, true));
        let status: Value =
            serde_json::from_str(&http_get(self.http, "/status", DEADLINE).unwrap().1).unwrap();
        let found = status["incidents"].as_array().unwrap().iter().find(|it| it["kind"] == kind);
        found.unwrap()["message"].as_str().unwrap().to_owned()
    }

    pub fn status_with(&self, text: &str) -> String {
        wait_for(text, || {
            Some(quorate(&["status", "-b", &self.address]).out).filter(|it| it.contains(text))
        })
    }

    pub fn broker(&self, id: i32, port: u16) -> SimulatedBroker {
        let uuid = Uuid::from_u128(1_000 + id as u128);
        let mut broker =
            SimulatedBroker::register_listening(&self.address, "cluster-A", id, uuid, uuid, port)
                .unwrap();
        assert!(!broker.heartbeat().unwrap().is_fenced);
        broker
    }

    pub fn create(&self, topic: &str, brokers: &[i32]) {
        let topic = NewTopic::assigned(topic, vec![brokers.to_vec()]);
        Admin::connect(&self.address).unwrap().create_topic(topic).unwrap();
    }

    pub fn delete(&self, topic: &str) {
        Admin::connect(&self.address).unwrap().delete_topic(topic).unwrap();
    }

    /// Begins to move partition 0 of the topic to these brokers.
    pub fn reassign(&self, topic: &str, brokers: &[i32]) {
        let partitions =
            vec![ReassignablePartition { replicas: Some(brokers.to_vec()), ..Default::default() }];
        let topics =
            vec![ReassignableTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        Connection::connect(&self.address, Options::default()).unwrap().call(request).unwrap();
    }

    /// Sets a dynamic value for the node with this id, or for all if `node` is empty.
    pub fn set_for_brokers(&self, node: &str, name: &str, value: &str) {
        let configs = vec![AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        }];
        let resources = vec![AlterConfigsResource {
            resource_type: 4,
            resource_name: node.into(),
            configs,
            ..Default::default()
        }];
        let mut connection = Connection::connect(&self.address, Options::default()).unwrap();
        let response = connection
            .call(IncrementalAlterConfigsRequest { resources, ..Default::default() })
            .unwrap();
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    pub fn log(self) -> String {
        self.stop().1
    }
}
