//! What secures a cluster: the settings of listeners and of the authorizer, the brokers' certificates, and the network policy.

use crate::authority::Purpose;
use crate::manifests::{ClusterSpec, Listener};
use crate::objects::{CLUSTER, REVISION, annotation, hash, is_set};
use crate::secrets::{Content, FORCE_RENEW, file};
use quorate_base::NodeId;
use quorate_reconciler::{Authentication, Roles};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Where a broker finds its Secret.
pub const CERTIFICATES: &str = "/etc/certificates";
/// The key and the certificate in one file, as Kafka reads them.
const KEY_STORE: &str = "keystore.pem";
const TRUST_STORE: &str = "clients-ca.crt";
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

impl Listener<'_> {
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
            all.push(("ssl.keystore.type", "PEM".to_owned()));
            all.push(("ssl.keystore.location", format!("{CERTIFICATES}/{KEY_STORE}")));
        }
        if self.authentication == Authentication::Tls {
            all.push(("ssl.client.auth", "required".to_owned()));
            all.push(("ssl.truststore.type", "PEM".to_owned()));
            all.push(("ssl.truststore.location", format!("{CERTIFICATES}/{TRUST_STORE}")));
        }
        if self.authentication == Authentication::Scram {
            all.push(("sasl.enabled.mechanisms", "SCRAM-SHA-512".to_owned()));
            all.push(("scram-sha-512.sasl.jaas.config", format!("{SCRAM_MODULE} required;")));
        }
        all
    }
}

impl ClusterSpec<'_> {
    /// Whether brokers need certificates.
    pub fn has_tls(&self) -> bool {
        self.listeners().any(|it| it.is_tls)
    }

    /// The settings of a node for TLS, logins and ACLs.
    pub fn security_settings(&self, roles: Roles) -> BTreeMap<String, String> {
        let mut all = BTreeMap::new();
        for listener in self.listeners().filter(|_| roles.is_broker) {
            let name = |setting| format!("listener.name.{}.{setting}", listener.name);
            all.extend(listener.settings().into_iter().map(|(key, value)| (name(key), value)));
        }
        if has_authorizer(self.kafka) {
            let named = self.kafka["kafka"]["authorization"]["superUsers"].as_array();
            let named = named.into_iter().flatten().filter_map(Value::as_str);
            // Nodes, the balancer and the operator do not log in. Only they reach the internal ports, and every other listener
            // demands a login.
            let users = ["ANONYMOUS"]
                .into_iter()
                .chain(named)
                .map(|it| format!("User:{}", it.replace('\\', "\\\\").replace(['\n', '\r'], " ")));
            let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            all.insert("authorizer.class.name".to_owned(), class.to_owned());
            all.insert("super.users".to_owned(), users.collect::<Vec<_>>().join(";"));
        }
        all
    }

    /// Changes whenever a broker's Secret does, so that the broker is restarted. `None`: it has none yet.
    pub fn certificate_revision(&self, node: &str) -> Option<u64> {
        file(self.secrets.get(node)?, KEY_STORE).map(hash)
    }

    /// The Secrets that have to be written before the next plan. `now` is in seconds since 1970.
    pub fn due_secrets(&self, now: u64) -> Result<Vec<Content>, String> {
        let mut due = Vec::new();
        if !self.has_tls() {
            return Ok(due);
        }
        for purpose in [Purpose::Cluster, Purpose::Clients] {
            due.extend(purpose.next_secret(self.name, self.kafka, self.secrets, now)?);
        }
        if !due.is_empty() {
            return Ok(due);
        }
        let authority = Purpose::Cluster.load(self.name, self.secrets)?;
        let trusted = Purpose::Clients.load(self.name, self.secrets)?.certificate;
        let is_broker = |id: &NodeId| self.seen.roles(*id).is_some_and(|it| it.is_broker);
        for name in self.seen.nodes().filter(is_broker).filter_map(|id| self.node_name(id)) {
            let hosts = self.hosts(&name);
            let sources = json!([authority.certificate, trusted, hosts]);
            let revision = format!("{:x}", hash(&sources.to_string()));
            if self.secrets.get(&name).is_some_and(|it| {
                annotation(it, REVISION) == Some(&revision)
                    && file(it, KEY_STORE).is_some()
                    && !is_set(it, FORCE_RENEW)
            }) {
                continue;
            }
            let [certificate, key] =
                authority.issue(&format!("{}-kafka", self.name), &hosts, now)?;
            let files = [
                (KEY_STORE.to_owned(), format!("{key}{certificate}")),
                (TRUST_STORE.to_owned(), trusted.to_owned()),
                (format!("{name}.crt"), certificate),
                (format!("{name}.key"), key),
            ];
            due.push(Content { name, revision, files: files.into() });
        }
        Ok(due)
    }

    /// The names under which clients reach a broker.
    fn hosts(&self, node: &str) -> Vec<String> {
        let services = [self.bootstrap_service(), format!("{node}.{}", self.nodes_service())];
        let namespace = self.namespace;
        let names = |it: String| {
            let [short, long] = ["", ".svc"].map(|end| format!("{it}.{namespace}{end}"));
            [format!("{long}.cluster.local"), long, short, it]
        };
        services.into_iter().flat_map(names).collect()
    }

    /// Everybody reaches the listeners for clients. Only the cluster's own pods and the operator reach other ports.
    pub fn network_policy(&self) -> Value {
        let own = json!({ "matchLabels": { CLUSTER: self.name, "strimzi.io/kind": "Kafka" } });
        let operator = json!({ "matchLabels": { "app.kubernetes.io/name": "quorate-operator" } });
        let mut rules =
            vec![json!({ "from": [{ "podSelector": own }, { "podSelector": operator }] })];
        rules.extend(self.listeners().map(|it| json!({ "ports": [{ "port": it.port }] })));
        json!({
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": { "name": format!("{}-network-policy-kafka", self.name), "labels": self.labels("kafka") },
            "spec": { "podSelector": own, "policyTypes": ["Ingress"], "ingress": rules },
        })
    }
}
