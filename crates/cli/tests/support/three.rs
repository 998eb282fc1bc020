//! A static quorum of three controllers with HTTP listeners, whose cluster-wide configuration can be changed.

use super::{DEADLINE, Node, Server, free_ports, http_get, quorate, wait_for};
use quorate_client::{Connection, Options};
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::IncrementalAlterConfigsRequest;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

const BROKER: i8 = 4;

pub struct Controller {
    pub node: Node,
    port: u16,
    http: u16,
    /// The setting in its file, in addition to the listeners.
    setting: String,
}

/// Three formatted controllers with this setting.
pub fn three(setting: &str) -> Vec<Controller> {
    let ports = free_ports(6);
    let voters: Vec<String> =
        (1..=3).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let make = |index: usize| {
        let node = Node::voter(index as i32 + 1, &voters.join(","));
        let format = quorate(&["storage", "format", "-t", "cluster-A", "-c", &node.file()]);
        assert_eq!(format.exit_code, 0, "{format:?}");
        Controller { node, port: ports[index], http: ports[index + 3], setting: setting.to_owned() }
    };
    (0..3).map(make).collect()
}

impl Controller {
    pub fn start(&self) -> Server {
        self.node.spawn(&[
            format!("listeners=CONTROLLER://127.0.0.1:{}", self.port),
            format!("quorate.http.listener=127.0.0.1:{}", self.http),
            self.setting.clone(),
        ])
    }

    pub fn await_ready(&self) {
        let ask = || http_get(self.http, "/readyz", DEADLINE).filter(|(code, _)| *code == 200);
        wait_for("a controller is ready", ask);
    }

    /// Changes the configuration of all brokers and controllers, if this is the active controller.
    pub fn alter_cluster(&self, configs: Vec<AlterableConfig>) -> Option<()> {
        let cluster = AlterConfigsResource { resource_type: BROKER, configs, ..Default::default() };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![cluster], ..Default::default() };
        let address = format!("127.0.0.1:{}", self.port);
        let mut connection = Connection::connect(&address, Options::default()).ok()?;
        let answer = connection.send(&AnyRequest::IncrementalAlterConfigs(request)).ok()?;
        answer.error_codes().iter().all(|code| *code == 0).then_some(())
    }
}
