//! The settings in a node's `server.properties`.

use crate::manifests::{CONTROLLER_PORT, ClusterSpec, REPLICATION_PORT};
use crate::specs::{roles_text, settings};
use crate::support::rack_label;
use crate::user_settings::escape;
use quorate_base::NodeId;
use quorate_config::table::{is_ignored, row};
use quorate_reconciler::{Roles, Volume};
use std::collections::BTreeMap;

/// The setting that lists the controllers. A change restarts a node only if none of those that it knows stays.
pub const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
/// The listener of controllers. The quorum stores this name, and Strimzi has the same.
pub const CONTROLLER_LISTENER: &str = "CONTROLPLANE-9090";
/// The listener on which brokers talk to each other.
pub const REPLICATION_LISTENER: &str = "REPLICATION-9091";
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
        // Controllers get these limits from the metadata, where they cannot lock anybody out. In a file, they can.
        all.retain(|name, _| roles.is_broker || !name.starts_with("max.connection"));
        let host = self.host(name);
        let mut listeners = Vec::new();
        if roles.is_controller {
            listeners.push((CONTROLLER_LISTENER.to_owned(), CONTROLLER_PORT));
        }
        if roles.is_broker {
            listeners.push((REPLICATION_LISTENER.to_owned(), REPLICATION_PORT));
            let clients = self.listeners();
            listeners.extend(clients.map(|it| (it.kafka_name(), it.port)));
            all.insert(
                row("inter.broker.listener.name").name.to_owned(),
                REPLICATION_LISTENER.to_owned(),
            );
        }
        let at = |host: &str| {
            let texts = listeners.iter().map(|(name, port)| format!("{name}://{host}:{port}"));
            texts.collect::<Vec<_>>().join(",")
        };
        let mut protocols = vec![format!("{CONTROLLER_LISTENER}:SSL")];
        if roles.is_broker {
            protocols.push(format!("{REPLICATION_LISTENER}:SSL"));
            let clients = self.listeners();
            protocols.extend(clients.map(|it| format!("{}:{}", it.kafka_name(), it.protocol())));
        }
        all.extend(self.security_settings(roles));
        let directories =
            volumes.iter().map(|it| Volume::log_directory(&it.name, id)).collect::<Vec<_>>();
        let own = [
            ("process.roles", roles_text(roles).to_owned()),
            ("node.id", id.to_string()),
            self.quorum_setting(),
            ("controller.listener.names", CONTROLLER_LISTENER.to_owned()),
            ("listeners", at("0.0.0.0")),
            ("advertised.listeners", at(&host)),
            ("listener.security.protocol.map", protocols.join(",")),
            ("log.dirs", directories.join(",")),
        ];
        all.extend(own.map(|(key, value)| (row(key).name.to_owned(), value)));
        if roles.is_broker && rack_label(self.kafka).is_some() {
            add_provider(&mut all, "rack", "EnvVarConfigProvider");
            all.insert(row("broker.rack").name.to_owned(), format!("${{rack:{RACK_VARIABLE}}}"));
        }
        self.expose_settings(id, &mut all);
        all
    }

    /// The setting with the controllers. Strimzi's quorums are static, and stay so until a user raises `kraft.version`.
    fn quorum_setting(&self) -> (&'static str, String) {
        let Some(voters) = self.seen.queue.static_voters() else {
            return (BOOTSTRAP, self.addresses(|it| it.is_controller, CONTROLLER_PORT).join(","));
        };
        let voter = |id: &NodeId| {
            Some(format!("{id}@{}:{CONTROLLER_PORT}", self.host(&self.node_name(*id)?)))
        };
        ("controller.quorum.voters", Vec::from_iter(voters.iter().filter_map(voter)).join(","))
    }
}

/// Lets settings refer to one of Kafka's config providers as `${name:...}`.
pub fn add_provider(all: &mut BTreeMap<String, String>, name: &str, class: &str) {
    let class = format!("org.apache.kafka.common.config.provider.{class}");
    if all.insert(format!("config.providers.{name}.class"), class).is_none() {
        let providers = all.entry("config.providers".to_owned()).or_default();
        providers.push_str(if providers.is_empty() { "" } else { "," });
        providers.push_str(name);
    }
}

#[cfg(test)]
#[test]
fn controllers_get_no_connection_limits_in_their_files() {
    const LIMIT: &str = "max.connections.per.ip";
    let has_limit = |it: &ClusterSpec<'_>, id| {
        it.properties(id, "it", it.seen.roles(id).unwrap(), &[]).contains_key(LIMIT)
    };
    let found = crate::manifests::tests::with_cluster(
        |kafka, _| kafka["kafka"]["config"][LIMIT] = 0.into(),
        |it| [0, 1].map(|id| has_limit(it, NodeId(id))),
    );
    assert_eq!(found, [true, false]);
}

#[cfg(test)]
#[test]
fn controllers_get_the_rules_for_topic_settings() {
    const RULE: &str = "quorate.topic.policy.config.min.insync.replicas";
    let has_rule = crate::manifests::tests::with_cluster(
        |kafka, _| kafka["kafka"]["config"][RULE] = "2..".into(),
        |it| {
            it.properties(NodeId(1), "it", it.seen.roles(NodeId(1)).unwrap(), &[])
                .contains_key(RULE)
        },
    );
    assert!(has_rule);
}
