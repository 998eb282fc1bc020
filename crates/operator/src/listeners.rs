//! Where clients reach the listeners: the names of their Services, and the addresses in the brokers' settings, in their
//! certificates and in the status. Pure.

use crate::authority::{CERTIFICATE, Purpose};
use crate::exposure::{ADDRESS_DEFAULT, address_map};
use crate::manifests::{ClusterSpec, Listener};
use crate::objects::hash;
use crate::properties::add_provider;
use crate::secrets::file;
use crate::security::secret_volume;
use crate::templates::{add_mount, add_variable};
use quorate_base::NodeId;
use quorate_config::table::row;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Where a broker finds the Secrets of `brokerCertChainAndKey`.
const OWN_CERTIFICATES: &str = "/etc/listener-certificates";
/// The suffix of the cluster's DNS with `useServiceDnsDomain`.
const DNS_DOMAIN: &str = ".cluster.local";

/// How clients reach a listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// By the names of the pods.
    Internal,
    /// By one Service per broker.
    ClusterIp,
    /// By a port of the Kubernetes node that runs the broker.
    NodePort,
    /// By one load balancer per broker.
    LoadBalancer,
}

impl Access {
    /// That of a listener's spec. `None`: its type is not supported.
    pub fn of(listener: &Value) -> Option<Access> {
        Some(match listener["type"].as_str()? {
            "internal" => Access::Internal,
            "cluster-ip" => Access::ClusterIp,
            "nodeport" => Access::NodePort,
            "loadbalancer" => Access::LoadBalancer,
            _ => return None,
        })
    }
}

impl<'a> Listener<'a> {
    /// How clients reach it. No node is created while a listener has another type.
    pub fn access(&self) -> Access {
        Access::of(self.spec).unwrap_or(Access::Internal)
    }

    /// Its `configuration`.
    pub fn configuration(&self) -> &'a Value {
        &self.spec["configuration"]
    }

    /// The entry of a broker in `configuration.brokers`; null if there is none.
    pub fn of_broker(&self, id: NodeId) -> &'a Value {
        let mut all = self.configuration()["brokers"].as_array().into_iter().flatten();
        all.find(|it| it["broker"] == id.0).unwrap_or(&Value::Null)
    }

    /// Whether it has a bootstrap Service that no other listener uses.
    pub fn has_own_bootstrap(&self) -> bool {
        match self.access() {
            Access::Internal => false,
            Access::LoadBalancer => self.configuration()["createBootstrapService"] != false,
            Access::ClusterIp | Access::NodePort => true,
        }
    }

    /// `brokerCertChainAndKey`: the name of the Secret, and its keys of the certificate and of the private key.
    pub fn own_certificate(&self) -> Option<[&'a str; 3]> {
        let source = self.is_tls.then(|| &self.configuration()["brokerCertChainAndKey"])?;
        Some([
            source["secretName"].as_str()?,
            source["certificate"].as_str()?,
            source["key"].as_str()?,
        ])
    }

    /// The kind of the node's address that brokers advertise.
    fn address_type(&self) -> &'a str {
        self.configuration()["preferredNodePortAddressType"].as_str().unwrap_or(ADDRESS_DEFAULT)
    }

    fn address_variable(&self) -> String {
        format!("QUORATE_ADDRESS_{}", self.address_type().to_uppercase())
    }
}

/// The address that a broker advertises for a listener.
struct Advertised {
    /// `None`: that of its Kubernetes node, which is known only after the pod is created.
    host: Option<String>,
    port: u16,
}

/// Replaces the placeholders in a template of Strimzi.
pub fn render(template: &str, id: NodeId, pod: &str) -> String {
    template.replace("{nodeId}", &id.to_string()).replace("{nodePodName}", pod)
}

/// The value of a sum of products, such as `9000 + 10 * 3`.
fn calculate(formula: &str) -> Option<i64> {
    let product = |term: &str| {
        term.split('*').try_fold(1_i64, |product, it| product.checked_mul(it.parse().ok()?))
    };
    let terms = formula.replace(' ', "").replace('-', "+-");
    terms.split('+').try_fold(0_i64, |sum, it| sum.checked_add(product(it)?))
}

/// Whether this is a name or an IP address. Other characters would break the broker's settings.
fn is_host(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "._:-".contains(it))
}

fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl ClusterSpec<'_> {
    /// The Service through which clients find the brokers.
    pub fn bootstrap_of(&self, listener: &Listener<'_>) -> String {
        match listener.access() {
            Access::Internal => self.bootstrap_service(),
            _ => format!("{}-kafka-{}-bootstrap", self.name, listener.name),
        }
    }

    /// The name of a pod's port. After a hand-back, Strimzi's Services look for its own names, and two of those are older than its rule.
    pub fn port_name(&self, listener: &Listener<'_>) -> String {
        let name = match (listener.name, listener.port, listener.access()) {
            ("plain", 9092, Access::Internal) => "clients",
            ("tls", 9093, Access::Internal) => "clientstls",
            (name, ..) => name,
        };
        let is_taken = self.listeners().any(|it| it.name == name);
        format!("tcp-{}", if is_taken { listener.name } else { name })
    }

    /// The Service of one broker. Strimzi leaves out the name of its oldest listener.
    pub fn service_of(&self, listener: &Listener<'_>, id: NodeId) -> Option<String> {
        Some(match (listener.name, listener.port) {
            ("external", 9094) => self.node_name(id)?,
            (name, _) => format!("{}-{}-{name}-{id}", self.name, self.pool_of(id)?),
        })
    }

    /// The nodes whose next pod runs a broker.
    pub fn brokers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.seen.nodes().filter(|id| self.is_broker(*id))
    }

    fn is_broker(&self, id: NodeId) -> bool {
        self.seen.roles(id).is_some_and(|it| it.is_broker)
    }

    fn service_host(&self, listener: &Listener<'_>, service: &str) -> String {
        let has_domain = listener.configuration()["useServiceDnsDomain"] == true;
        format!("{service}.{}.svc{}", self.namespace, if has_domain { DNS_DOMAIN } else { "" })
    }

    fn host_override(&self, listener: &Listener<'_>, id: NodeId) -> Option<String> {
        let own = listener.of_broker(id)["advertisedHost"].as_str();
        let template = own.or(listener.configuration()["advertisedHostTemplate"].as_str())?;
        Some(render(template, id, &self.node_name(id)?))
    }

    fn port_override(&self, listener: &Listener<'_>, id: NodeId) -> Result<Option<u16>, String> {
        let template = listener.configuration()["advertisedPortTemplate"].as_str();
        let port = match (listener.of_broker(id)["advertisedPort"].as_i64(), template) {
            (None, None) => return Ok(None),
            (None, Some(template)) => calculate(&render(template, id, "")),
            (port, _) => port,
        };
        let port = port.and_then(|it| u16::try_from(it).ok()).filter(|it| *it > 0);
        let wrong =
            || format!("listener {} gives broker {id} no port from 1 to 65535", listener.name);
        port.map(Some).ok_or_else(wrong)
    }

    /// The error says what is missing.
    fn advertised(&self, listener: &Listener<'_>, id: NodeId) -> Result<Advertised, String> {
        let service = self.service_of(listener, id).unwrap_or_default();
        let host = match (self.host_override(listener, id), listener.access()) {
            (Some(host), _) => Some(host),
            (None, Access::Internal) => {
                let pod =
                    format!("{}.{}", self.node_name(id).unwrap_or_default(), self.nodes_service());
                Some(self.service_host(listener, &pod))
            }
            (None, Access::ClusterIp) => Some(self.service_host(listener, &service)),
            (None, Access::NodePort) => None,
            (None, Access::LoadBalancer) => Some(self.exposure.load_balancer(&service)?.to_owned()),
        };
        if host.as_deref().is_some_and(|it| !is_host(it)) {
            return Err(format!(
                "listener {} gives broker {id} a host that is neither a name nor an address",
                listener.name
            ));
        }
        let port = match (self.port_override(listener, id)?, listener.access()) {
            (Some(port), _) => port,
            (None, Access::NodePort) => self.exposure.node_port(&service)?,
            (None, _) => listener.port,
        };
        // The certificate has that address. If it came later, the broker would be restarted again.
        if listener.access() == Access::LoadBalancer && listener.has_own_bootstrap() {
            self.exposure.load_balancer(&self.bootstrap_of(listener))?;
        }
        self.exposure.certificate(listener)?;
        Ok(Advertised { host, port })
    }

    /// What a broker lacks for one of its listeners.
    pub fn missing_for_listeners(&self, id: NodeId) -> Option<String> {
        self.listeners().find_map(|it| self.advertised(&it, id).err())
    }

    /// The listeners that a node's next pod has.
    fn complete_listeners(&self, id: NodeId) -> impl Iterator<Item = (Listener<'_>, Advertised)> {
        let all = self.listeners().filter(move |_| self.is_broker(id));
        all.filter_map(move |it| self.advertised(&it, id).ok().map(|address| (it, address)))
    }

    /// Gives the listeners in a node's settings their addresses, limits and own certificates, and removes the incomplete ones.
    pub fn expose_settings(&self, id: NodeId, all: &mut BTreeMap<String, String>) {
        let has_port = |entry: &str, port: u16| entry.ends_with(&format!(":{port}"));
        let [mut bound, mut advertised] = ["listeners", "advertised.listeners"].map(|name| {
            let entries = all.get(row(name).name).into_iter().flat_map(|it| it.split(','));
            entries.map(str::to_owned).collect::<Vec<_>>()
        });
        let local = bound.clone();
        advertised.retain(|entry| self.listeners().all(|it| !has_port(entry, it.port)));
        bound.retain(|entry| self.listeners().all(|it| !has_port(entry, it.port)));
        for (listener, Advertised { host, port }) in self.complete_listeners(id) {
            let Some(entry) = local.iter().find(|it| has_port(it, listener.port)) else { continue };
            let name = listener.kafka_name();
            bound.push(entry.clone());
            advertised.push(match host {
                Some(host) => format!("{name}://{}", host_and_port(&host, port)),
                None => {
                    add_provider(all, "address", "EnvVarConfigProvider");
                    format!("{name}://${{address:{}}}:{port}", listener.address_variable())
                }
            });
            let prefix = format!("listener.name.{}.", name.to_lowercase());
            let limits = [
                ("maxConnections", "max.connections"),
                ("maxConnectionCreationRate", "max.connection.creation.rate"),
            ];
            for (field, setting) in limits {
                let value = listener.configuration()[field].as_u64();
                all.extend(value.map(|it| (format!("{prefix}{setting}"), it.to_string())));
            }
            if let Some([_, chain, key]) = listener.own_certificate() {
                add_provider(all, "certificate", "DirectoryConfigProvider");
                all.remove(&format!("{prefix}ssl.keystore.location"));
                for (setting, file) in [("certificate.chain", chain), ("key", key)] {
                    let value =
                        format!("${{certificate:{OWN_CERTIFICATES}/{}:{file}}}", listener.port);
                    all.insert(format!("{prefix}ssl.keystore.{setting}"), value);
                }
            }
        }
        for (name, entries) in [("listeners", bound), ("advertised.listeners", advertised)] {
            all.insert(row(name).name.to_owned(), entries.join(","));
        }
    }

    /// Gives a pod the address of its Kubernetes node and the listeners' own certificates. Returns a hash of those certificates.
    pub fn expose_pod(&self, id: NodeId, pod: &mut Value) -> u64 {
        let map = address_map(&self.node_name(id).unwrap_or_default());
        let mut certificates = Vec::new();
        for (listener, address) in self.complete_listeners(id) {
            // The kubelet starts no container until the operator has written this key.
            if address.host.is_none() {
                let source =
                    json!({ "configMapKeyRef": { "name": map, "key": listener.address_type() } });
                add_variable(
                    pod,
                    &json!({ "name": listener.address_variable(), "valueFrom": source }),
                );
            }
            if let Some([secret, ..]) = listener.own_certificate() {
                let path = format!("{OWN_CERTIFICATES}/{}", listener.port);
                let (volume, mount) =
                    secret_volume(&format!("listener-{}", listener.port), secret, &path);
                add_mount(pod, &[volume], &[mount]);
                certificates.push(self.exposure.certificate(&listener));
            }
        }
        hash(&json!(certificates).to_string())
    }

    /// The ConfigMap for the address of a pod's Kubernetes node, if the pod needs one. It is empty, because a new pod must not
    /// start with the address of the last one.
    pub fn empty_address_map(&self, id: NodeId) -> Option<Value> {
        self.complete_listeners(id).find(|(_, it)| it.host.is_none())?;
        Some(self.address_map(&self.node_name(id)?, &BTreeMap::new()))
    }

    /// The names and addresses that the listeners add to the certificate of the broker with this pod.
    pub fn listener_hosts(&self, pod: &str) -> BTreeSet<String> {
        let mut hosts = BTreeSet::new();
        let Some(id) = crate::objects::node_of(pod).filter(|id| self.is_broker(*id)) else {
            return hosts;
        };
        for listener in self.listeners().filter(|it| it.is_tls && it.own_certificate().is_none()) {
            let names = listener.configuration()["bootstrap"]["alternativeNames"].as_array();
            hosts.extend(names.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned));
            hosts.extend(self.host_override(&listener, id));
            for service in
                self.service_of(&listener, id).into_iter().chain([self.bootstrap_of(&listener)])
            {
                if listener.access() != Access::Internal {
                    hosts.extend(self.service_names(&service));
                    hosts.extend(self.exposure.load_balancer(&service).ok().map(str::to_owned));
                }
            }
        }
        hosts.retain(|it| is_host(it.trim_start_matches("*.")));
        hosts
    }

    /// Where clients begin. Empty until Kubernetes has assigned the addresses.
    fn bootstrap_addresses(&self, listener: &Listener<'_>) -> BTreeSet<(String, u16)> {
        let service = self.bootstrap_of(listener);
        let on_node = |id| {
            let own = || Some(self.exposure.node_address(id, listener.address_type())?.to_owned());
            Some((
                self.host_override(listener, id).or_else(own)?,
                self.exposure.node_port(&service).ok()?,
            ))
        };
        let of_broker = |id| {
            let Advertised { host, port } = self.advertised(listener, id).ok()?;
            Some((host?, port))
        };
        match listener.access() {
            Access::Internal | Access::ClusterIp => {
                [(self.service_host(listener, &service), listener.port)].into()
            }
            Access::NodePort => self.brokers().filter_map(on_node).collect(),
            Access::LoadBalancer if listener.has_own_bootstrap() => self
                .exposure
                .load_balancer(&service)
                .iter()
                .map(|it| ((*it).to_owned(), listener.port))
                .collect(),
            Access::LoadBalancer => self.brokers().filter_map(of_broker).collect(),
        }
    }

    /// A listener in the status of the `Kafka` resource.
    pub fn listener_status(&self, listener: &Listener<'_>) -> Value {
        let (mut status, addresses) =
            (json!({ "name": listener.name }), self.bootstrap_addresses(listener));
        if !addresses.is_empty() {
            let texts: Vec<String> =
                addresses.iter().map(|(host, port)| host_and_port(host, *port)).collect();
            status["bootstrapServers"] = json!(texts.join(","));
            status["addresses"] = addresses
                .iter()
                .map(|(host, port)| json!({ "host": host, "port": port }))
                .collect();
        }
        let [_, authority] = Purpose::Cluster.secrets(self.name);
        let certificate = match listener.own_certificate() {
            Some(_) => self.exposure.certificate(listener).ok().flatten(),
            None => self.secrets.get(&authority).and_then(|it| file(it, CERTIFICATE)),
        };
        if let Some(certificate) = certificate.filter(|_| listener.is_tls) {
            status["certificates"] = json!([certificate]);
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exposure::Exposure;
    use crate::manifests::tests::with_cluster;

    /// Calls the function with a cluster that has this listener on port 9094, and these Services.
    fn with_listener<T>(
        mut listener: Value,
        services: &Value,
        read: impl Fn(&ClusterSpec<'_>) -> T,
    ) -> T {
        listener["port"] = json!(9094);
        let exposure = Exposure::of_services(services);
        let (kafka, exposure) = (&json!({ "kafka": { "listeners": [listener] } }), &exposure);
        with_cluster(|_, _| {}, |cluster| read(&ClusterSpec { kafka, exposure, ..cluster.clone() }))
    }

    /// What broker 0 advertises after its internal listener, or why it waits.
    fn advertised(listener: Value, services: &Value) -> String {
        with_listener(listener, services, |cluster| {
            let roles = cluster.seen.roles(NodeId(0)).unwrap();
            let all = cluster.properties(NodeId(0), "my-b-0", roles, &[]);
            let missing = cluster.missing_for_listeners(NodeId(0));
            assert_eq!(all["listeners"].contains(":9094"), missing.is_none());
            missing.unwrap_or_else(|| {
                all["advertised.listeners"].rsplit("://").next().unwrap().to_owned()
            })
        })
    }

    fn assigned() -> Value {
        let at = |ingress| json!({ "status": { "loadBalancer": { "ingress": [ingress] } }, "spec": { "ports": [{ "nodePort": 31_000 }] } });
        json!({ "my-b-x-0": at(json!({ "ip": "fd00::1" })), "my-kafka-x-bootstrap": at(json!({ "hostname": "all.example" })) })
    }

    #[test]
    fn each_type_advertises_its_address() {
        let of = |kind: &str, configuration| {
            advertised(
                json!({ "name": "x", "type": kind, "configuration": configuration }),
                &assigned(),
            )
        };
        assert_eq!(of("cluster-ip", json!({})), "my-b-x-0.ns.svc:9094");
        assert_eq!(
            of("internal", json!({ "useServiceDnsDomain": true })),
            "my-b-0.my-kafka-brokers.ns.svc.cluster.local:9094"
        );
        assert_eq!(of("loadbalancer", json!({})), "[fd00::1]:9094");
        let preferred = json!({ "preferredNodePortAddressType": "InternalIP" });
        assert_eq!(of("nodeport", preferred), "${address:QUORATE_ADDRESS_INTERNALIP}:31000");
        let mut overrides = json!({ "advertisedHostTemplate": "{nodePodName}.example", "advertisedPortTemplate": "9000 + 2 * {nodeId} - 1" });
        assert_eq!(of("nodeport", overrides.clone()), "my-b-0.example:8999");
        overrides["brokers"] =
            json!([{ "broker": 0, "advertisedHost": "own", "advertisedPort": 7 }]);
        assert_eq!(of("loadbalancer", overrides), "own:7");
    }

    #[test]
    fn incomplete_listener_says_what_is_missing() {
        let of = |name: &str, kind: &str, configuration| {
            advertised(
                json!({ "name": name, "type": kind, "tls": true, "configuration": configuration }),
                &json!({}),
            )
        };
        assert_eq!(
            of("external", "loadbalancer", json!({})),
            "the Service my-b-0 has no load balancer"
        );
        assert_eq!(of("x", "nodeport", json!({})), "the Service my-b-x-0 has no node port");
        assert!(
            of("x", "internal", json!({ "advertisedHostTemplate": "a\nnode.id=7" }))
                .contains("neither a name")
        );
        for port in ["70000", "1 +", "9223372036854775807 * 2"] {
            assert!(
                of("x", "internal", json!({ "advertisedPortTemplate": port })).contains("no port")
            );
        }
        let own = json!({ "brokerCertChainAndKey": { "secretName": "s", "certificate": "c", "key": "k" } });
        assert!(of("x", "internal", own).contains("the Secret s"));
    }

    #[test]
    fn certificate_and_status_have_the_addresses() {
        let configuration =
            json!({ "bootstrap": { "alternativeNames": ["*.other.example", "no host"] } });
        let listener = json!({ "name": "x", "type": "loadbalancer", "tls": true, "configuration": configuration });
        with_listener(listener, &assigned(), |cluster| {
            let hosts = cluster.listener_hosts("my-b-0");
            for host in [
                "fd00::1",
                "all.example",
                "*.other.example",
                "my-b-x-0.ns.svc",
                "my-kafka-x-bootstrap",
            ] {
                assert!(hosts.contains(host), "{host} is not in {hosts:?}");
            }
            assert!(!hosts.contains("no host") && cluster.listener_hosts("my-c-1").is_empty());
            assert_eq!(cluster.status()["listeners"][0]["bootstrapServers"], "all.example:9094");
        });
    }

    #[test]
    fn ports_of_pods_have_strimzis_names() {
        let names = |third: &str| {
            let listeners = [("plain", 9092), ("tls", 9093), (third, 9095)];
            let listeners = listeners
                .map(|(name, port)| json!({ "name": name, "port": port, "type": "internal" }));
            with_cluster(
                |kafka, _| kafka["kafka"]["listeners"] = json!(listeners),
                |cluster| Vec::from_iter(cluster.listeners().map(|it| cluster.port_name(&it))),
            )
        };
        assert_eq!(names("more"), ["tcp-clients", "tcp-clientstls", "tcp-more"]);
        assert_eq!(names("clients"), ["tcp-plain", "tcp-clientstls", "tcp-clients"]);
    }
}
