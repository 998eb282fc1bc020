//! The settings of a controller that migrates a cluster from ZooKeeper (KIP-866).

use crate::Secret;
use crate::connection::OutgoingSettings;
use crate::properties::Properties;
use crate::security::read_outgoing_with;
use crate::table::row;
use crate::values::Values;
use std::time::Duration;

/// The setting that turns the migration on.
pub const ZK_MIGRATION_FLAG: &str = "zookeeper.metadata.migration.enable";

/// How the controller reaches ZooKeeper, and the brokers in ZooKeeper mode.
#[derive(Clone)]
pub struct ZkMigrationConfig {
    /// `zookeeper.connect`.
    pub connect: String,
    /// `zookeeper.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `password.encoder.secret`.
    pub password_secret: Option<Secret>,
    /// The name of the listener on which brokers get the controller's requests, upper case.
    pub broker_listener: String,
    /// Encryption and login for that listener.
    pub broker_security: OutgoingSettings,
    /// The whole file. The client of ZooKeeper reads its settings for TLS and the login itself.
    pub properties: Properties,
}

/// Leaves out the file: it contains passwords.
impl std::fmt::Debug for ZkMigrationConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ZkMigrationConfig").field("connect", &self.connect).finish_non_exhaustive()
    }
}

const DEFAULT_CIPHER: &str = "Quorate supports only Kafka's default for passwords in ZooKeeper. Migrate this cluster with \
                              Kafka's own controllers: see docs/guide/migrate-zookeeper.md";

/// Kafka's settings of which Quorate supports only the default, with the reason.
const FIXED: [(&str, &str); 3] = [
    ("password.encoder.cipher.algorithm", DEFAULT_CIPHER),
    ("password.encoder.keyfactory.algorithm", DEFAULT_CIPHER),
    (
        "control.plane.listener.name",
        "Quorate connects to the listener between brokers. Remove the setting from the controllers",
    ),
];

/// `None` unless [`ZK_MIGRATION_FLAG`] is true.
pub(crate) fn read_zk_migration(
    v: &mut Values<'_>,
    properties: &Properties,
) -> Option<ZkMigrationConfig> {
    if !v.boolean(ZK_MIGRATION_FLAG) {
        return None;
    }
    for (name, why) in FIXED {
        let supported = row(name).default.unwrap_or_default();
        let value = properties.get(name).map_or("", |it| it.value.trim());
        if !value.is_empty() && !value.eq_ignore_ascii_case(supported) {
            v.wrong_named(name, why);
        }
    }
    let connect = v.text("zookeeper.connect").unwrap_or_default().trim().to_owned();
    if connect.is_empty() {
        let why = format!("missing: {ZK_MIGRATION_FLAG}=true needs it. Copy it from a broker");
        v.wrong_named("zookeeper.connect", &why);
    }
    let listener = v.text("inter.broker.listener.name").filter(|it| !it.trim().is_empty());
    let listener = listener.or_else(|| v.text("security.inter.broker.protocol"));
    let broker_listener = listener.unwrap_or_default().trim().to_ascii_uppercase();
    let mechanism = "sasl.mechanism.inter.broker.protocol";
    Some(ZkMigrationConfig {
        connect,
        session_timeout: v.millis("zookeeper.session.timeout.ms"),
        password_secret: v.present("password.encoder.secret").map(|it| Secret::new(&it.value)),
        broker_security: read_outgoing_with(v, properties, &broker_listener, mechanism)?,
        broker_listener,
        properties: properties.clone(),
    })
}
