//! What secures a cluster: the settings of listeners and of the authorizer, the names in certificates, and the network policy.

use crate::authority::{ORGANIZATION, Purpose};
use crate::identities::{KEY_STORE, OPERATOR, trust_bundle, trust_store};
use crate::manifests::{ClusterSpec, Listener};
use crate::objects::CLUSTER;
use crate::properties::{CONTROLLER_LISTENER, REPLICATION_LISTENER};
use crate::specs::settings;
use crate::user_settings::escape;
use quorate_reconciler::{Authentication, Roles};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Where a pod finds its certificate.
const CERTIFICATES: &str = "/etc/certificates";
/// Where it finds the certificates that it trusts.
const TRUST: &str = "/etc/authorities";
/// Who may do everything, by the end of their common name. Strimzi's own programs are among them, because they run during an adoption
/// and a hand-back.
const SUPER_USERS: [&str; 5] =
    ["kafka", "entity-topic-operator", "entity-user-operator", "kafka-exporter", "cruise-control"];
/// Whether a client compares the server's name with its certificate.
pub const CHECKS_NAMES: (&str, &str) = ("ssl.endpoint.identification.algorithm", "HTTPS");
/// The setting that turns ACLs on.
pub const AUTHORIZER: &str = "authorizer.class.name";
const PRINCIPALS: &str = "quorate.controller.principals";
/// Kafka's class of logins with SCRAM.
pub const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// The `authentication` of a listener or user. Unknown types are refused elsewhere.
pub fn authentication(spec: &Value) -> Authentication {
    match spec["authentication"]["type"].as_str() {
        Some("scram-sha-512") => Authentication::Scram,
        Some("tls") => Authentication::Tls,
        Some("tls-external") => Authentication::ExternalTls,
        _ => Authentication::None,
    }
}

/// Whether the spec of a `Kafka` resource wants ACLs.
pub fn has_authorizer(kafka: &Value) -> bool {
    kafka["kafka"]["authorization"]["type"] == "simple"
}

/// The settings with which a process shows its own certificate.
pub fn key_store_settings() -> [(&'static str, String); 2] {
    let file = format!("{CERTIFICATES}/{KEY_STORE}");
    [("ssl.keystore.type", "PEM".to_owned()), ("ssl.keystore.location", file)]
}

/// The settings with which a process trusts an authority.
pub fn trust_store_settings(purpose: Purpose) -> [(&'static str, String); 2] {
    let file = format!("{TRUST}/{}", trust_store(purpose));
    [("ssl.truststore.type", "PEM".to_owned()), ("ssl.truststore.location", file)]
}

/// The settings with which a listener demands a certificate from an authority.
fn login_settings(purpose: Purpose) -> impl Iterator<Item = (&'static str, String)> {
    trust_store_settings(purpose).into_iter().chain([("ssl.client.auth", "required".to_owned())])
}

/// The settings of a listener that only the cluster's own processes use.
pub fn internal_settings() -> Vec<(&'static str, String)> {
    key_store_settings().into_iter().chain(login_settings(Purpose::Cluster)).collect()
}

/// A pod's volume with a Secret, and its mount.
pub fn secret_volume(name: &str, secret: &str, path: &str) -> (Value, Value) {
    let volume = json!({ "name": name, "secret": { "secretName": secret, "defaultMode": 0o440 } });
    (volume, json!({ "name": name, "mountPath": path }))
}

impl Listener<'_> {
    /// Kafka's name of it.
    pub fn kafka_name(&self) -> String {
        format!("{}-{}", self.name.to_uppercase(), self.port)
    }

    /// Kafka's name of its protocol.
    pub fn protocol(&self) -> &'static str {
        match (self.authentication == Authentication::Scram, self.is_tls) {
            (true, true) => "SASL_SSL",
            (true, false) => "SASL_PLAINTEXT",
            (false, true) => "SSL",
            (false, false) => "PLAINTEXT",
        }
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        let mut all = Vec::new();
        if self.is_tls {
            all.extend(key_store_settings());
        }
        if self.authentication == Authentication::Tls {
            all.extend(login_settings(Purpose::Clients));
        }
        if self.authentication == Authentication::Scram {
            all.push(("sasl.enabled.mechanisms", "SCRAM-SHA-512".to_owned()));
            all.push(("scram-sha-512.sasl.jaas.config", format!("{SCRAM_MODULE} required;")));
        }
        all
    }
}

impl ClusterSpec<'_> {
    /// The volumes and mounts with the certificate in this Secret, and with the trusted ones.
    pub fn certificate_volumes(&self, secret: &str) -> [(Value, Value); 2] {
        [
            secret_volume("certificates", secret, CERTIFICATES),
            secret_volume("authorities", &trust_bundle(self.name), TRUST),
        ]
    }

    /// The settings of a node for TLS, logins and ACLs.
    pub fn security_settings(&self, roles: Roles) -> BTreeMap<String, String> {
        let mut all = BTreeMap::from([(CHECKS_NAMES.0.to_owned(), CHECKS_NAMES.1.to_owned())]);
        let mut add = |listener: &str, settings: Vec<(&str, String)>| {
            let name = |setting| format!("listener.name.{}.{setting}", listener.to_lowercase());
            all.extend(settings.into_iter().map(|(key, value)| (name(key), value)));
        };
        // A broker connects to the controllers with the settings of their listener.
        add(CONTROLLER_LISTENER, internal_settings());
        if roles.is_broker {
            add(REPLICATION_LISTENER, internal_settings());
            self.listeners().for_each(|it| add(&it.kafka_name(), it.settings()));
        }
        if has_authorizer(self.kafka) {
            let named = self.kafka["kafka"]["authorization"]["superUsers"].as_array();
            let named = named.into_iter().flatten().filter_map(Value::as_str);
            let own = SUPER_USERS.iter().map(|it| format!("{}-{it}", self.name));
            let users = own
                .chain([OPERATOR.to_owned()])
                .map(|it| format!("CN={it},O={ORGANIZATION}"))
                .chain(named.map(escape))
                .map(|it| format!("User:{it}"));
            let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            all.insert(AUTHORIZER.to_owned(), class.to_owned());
            all.insert("super.users".to_owned(), users.collect::<Vec<_>>().join(";"));
        }
        // No controller starts with this list and no authorizer. Without their own subject in it, they refuse each other.
        if let Some(listed) = settings(self.kafka).get(PRINCIPALS).filter(|it| !it.is_empty()) {
            let with_own =
                || format!("{};User:CN={}-kafka,O={ORGANIZATION}", escape(listed), self.name);
            all.insert(
                PRINCIPALS.to_owned(),
                has_authorizer(self.kafka).then(with_own).unwrap_or_default(),
            );
        }
        all
    }

    /// The names under which a node is reached.
    pub fn hosts(&self, node: &str) -> Vec<String> {
        let services = [self.bootstrap_service(), self.nodes_service()];
        let mut hosts: Vec<String> =
            services.iter().flat_map(|it| self.service_names(it)).collect();
        hosts.extend([format!("{}.cluster.local", self.host(node)), self.host(node)]);
        hosts.extend(self.listener_hosts(node));
        hosts
    }

    /// The names of a service in the cluster's DNS.
    pub fn service_names(&self, service: &str) -> [String; 4] {
        let [short, long] = ["", ".svc"].map(|end| format!("{service}.{}{end}", self.namespace));
        [format!("{long}.cluster.local"), long, short, service.to_owned()]
    }

    /// Everybody reaches a listener for clients, unless it names its peers. Only the cluster's own pods and the operator reach other ports.
    pub fn network_policy(&self) -> Value {
        let own = json!({ "matchLabels": { CLUSTER: self.name, "strimzi.io/kind": "Kafka" } });
        let operator = json!({ "matchLabels": { "app.kubernetes.io/name": "quorate-operator" } });
        let mut rules =
            vec![json!({ "from": [{ "podSelector": own }, { "podSelector": operator }] })];
        rules.extend(self.listeners().map(|it| match it.spec.get("networkPolicyPeers") {
            Some(peers) => json!({ "ports": [{ "port": it.port }], "from": peers }),
            None => json!({ "ports": [{ "port": it.port }] }),
        }));
        json!({
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": { "name": format!("{}-network-policy-kafka", self.name), "labels": self.labels("kafka") },
            "spec": { "podSelector": own, "policyTypes": ["Ingress"], "ingress": rules },
        })
    }
}

#[cfg(test)]
#[test]
fn list_of_principals_never_locks_the_controllers_out() {
    let listed = |authorization: Value| {
        crate::manifests::tests::with_cluster(
            |it, _| {
                it["kafka"]["config"] = json!({ PRINCIPALS: "User:x" });
                it["kafka"]["authorization"] = authorization.clone();
            },
            |it| it.security_settings(Roles::default())[PRINCIPALS].clone(),
        )
    };
    assert_eq!(
        [json!({ "type": "simple" }), Value::Null].map(listed),
        ["User:x;User:CN=my-kafka,O=io.strimzi", ""]
    );
}
