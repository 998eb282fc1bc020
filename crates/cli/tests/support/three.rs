//! A static quorum of three controllers with HTTP listeners, whose cluster-wide configuration can be changed.

use super::{DEADLINE, Node, Server, free_ports, http_get, wait_for, wait_until};
use quorate_client::{Connection, Options};
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::IncrementalAlterConfigsRequest;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

const BROKER: i8 = 4;

pub struct Controller {
    pub id: i32,
    pub node: Node,
    pub address: String,
    pub http: u16,
    /// In addition to its file.
    settings: Vec<String>,
}

/// Three formatted controllers with this setting.
pub fn three(setting: &str) -> Vec<Controller> {
    three_with(&[], &[setting])
}

/// Three controllers with these settings, formatted with these flags.
pub fn three_with(flags: &[&str], settings: &[&str]) -> Vec<Controller> {
    let ports = free_ports(6);
    let voters: Vec<String> =
        (1..=3).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let make = |index: usize| {
        let (id, http) = (index as i32 + 1, ports[index + 3]);
        let address = format!("127.0.0.1:{}", ports[index]);
        let mut settings: Vec<String> = settings.iter().map(ToString::to_string).collect();
        settings.push(format!("listeners=CONTROLLER://{address}"));
        settings.push(format!("quorate.http.listener=127.0.0.1:{http}"));
        let node = Node::voter(id, &voters.join(",")).formatted(flags);
        Controller { id, node, address, http, settings }
    };
    (0..3).map(make).collect()
}

impl Controller {
    pub fn start(&self) -> Server {
        self.start_with(&[])
    }

    /// Starts it with settings of this start alone.
    pub fn start_with(&self, more: &[String]) -> Server {
        self.node.spawn(&[self.settings.as_slice(), more].concat())
    }

    pub fn get(&self, path: &str) -> Option<(u16, String)> {
        http_get(self.http, path, DEADLINE)
    }

    /// Waits until `/readyz` has this status, and returns its text.
    pub fn await_readyz(&self, status: u16) -> String {
        let what = format!("/readyz of {} says {status}", self.id);
        let has_status = |it: &Option<(u16, String)>| it.as_ref().is_some_and(|it| it.0 == status);
        wait_until(&what, || self.get("/readyz"), has_status).expect("just matched").1
    }

    pub fn await_ready(&self) {
        self.await_readyz(200);
    }

    /// The id of the leader that this controller knows.
    pub fn leader(&self) -> i32 {
        wait_for("it knows a leader", || {
            let status: serde_json::Value = serde_json::from_str(&self.get("/status")?.1).ok()?;
            status["leader"].as_i64()?.try_into().ok()
        })
    }

    /// Changes the configuration of all brokers and controllers, if this is the active controller.
    pub fn alter_cluster(&self, configs: Vec<AlterableConfig>) -> Option<()> {
        let cluster = AlterConfigsResource { resource_type: BROKER, configs, ..Default::default() };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![cluster], ..Default::default() };
        let mut connection = Connection::connect(&self.address, Options::default()).ok()?;
        let answer = connection.send(&AnyRequest::IncrementalAlterConfigs(request)).ok()?;
        answer.error_codes().iter().all(|code| *code == 0).then_some(())
    }
}
