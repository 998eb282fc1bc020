//! The settings in a node's `server.properties`.

use crate::manifests::{CONTROLLER_PORT, ClusterSpec, REPLICATION_PORT, mount_path};
use crate::specs::settings;
use crate::support::rack_label;
use crate::user_settings::escape;
use quorate_base::NodeId;
use quorate_config::table::{is_ignored, row};
use quorate_reconciler::{Roles, Volume};
use std::collections::BTreeMap;

/// The setting that lists the controllers. A running node learns of other ones from the log, so it needs no restart.
pub const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
/// The environment variable with a broker's rack.
pub const RACK_VARIABLE: &str = "QUORATE_RACK";

impl ClusterSpec<'_> {
    /// The settings of a node, by name.
    pub fn properties(
        &self,
        id: NodeId,
        name: &str,
        roles: Roles,
        volumes: &[Volume],
    ) -> BTreeMap<String, String> {
        let mut all = settings(self.kafka);
        all.values_mut().for_each(|it| *it = escape(it));
        // A change that only brokers notice restarts no controller.
        all.retain(|name, _| roles.is_broker || !is_ignored(name));
        let host = self.host(name);
        let mut listeners = Vec::new();
        if roles.is_controller {
            listeners.push(("CONTROLPLANE".to_owned(), CONTROLLER_PORT));
        }
        if roles.is_broker {
            listeners.push(("REPLICATION".to_owned(), REPLICATION_PORT));
            let clients = self.listeners();
            listeners.extend(clients.map(|it| (it.name.to_uppercase(), it.port)));
            all.insert(row("inter.broker.listener.name").name.to_owned(), "REPLICATION".to_owned());
        }
        let at = |host: &str| {
            let texts = listeners.iter().map(|(name, port)| format!("{name}://{host}:{port}"));
            texts.collect::<Vec<_>>().join(",")
        };
        let mut protocols = vec!["CONTROLPLANE:PLAINTEXT".to_owned()];
        if roles.is_broker {
            protocols.push("REPLICATION:PLAINTEXT".to_owned());
            let clients = self.listeners();
            protocols
                .extend(clients.map(|it| format!("{}:{}", it.name.to_uppercase(), it.protocol())));
        }
        all.extend(self.security_settings(roles));
        let names = [("broker", roles.is_broker), ("controller", roles.is_controller)];
        let names = names.iter().filter(|(_, has)| *has).map(|(role, _)| *role);
        let directories = volumes
            .iter()
            .map(|it| format!("{}/kafka-log{id}", mount_path(it)))
            .collect::<Vec<_>>();
        let own = [
            ("process.roles", names.collect::<Vec<_>>().join(",")),
            ("node.id", id.to_string()),
            (BOOTSTRAP, self.addresses(|it| it.is_controller, CONTROLLER_PORT).join(",")),
            ("controller.listener.names", "CONTROLPLANE".to_owned()),
            ("listeners", at("0.0.0.0")),
            ("advertised.listeners", at(&host)),
            ("listener.security.protocol.map", protocols.join(",")),
            ("log.dirs", directories.join(",")),
        ];
        all.extend(own.map(|(key, value)| (row(key).name.to_owned(), value)));
        if roles.is_broker && rack_label(self.kafka).is_some() {
            let providers = all.entry("config.providers".to_owned()).or_default();
            providers.push_str(if providers.is_empty() { "rack" } else { ",rack" });
            let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
            all.insert("config.providers.rack.class".to_owned(), class.to_owned());
            all.insert(row("broker.rack").name.to_owned(), format!("${{rack:{RACK_VARIABLE}}}"));
        }
        all
    }
}
