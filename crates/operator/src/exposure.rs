//! The objects behind the listeners: their Services, their own certificates, and the addresses of Kubernetes' nodes.
//!
//! A broker with a node port advertises the address of its Kubernetes node. Only the scheduler knows that node. So the pod takes the
//! address from a ConfigMap, which is empty when the pod is created, and which the operator fills when the pod has a node.

use crate::apply::{create, find, only, text};
use crate::certificate::{Certificate, Key};
use crate::listeners::{Access, render};
use crate::manifests::{ClusterSpec, Listener};
use crate::objects::{BROKER_ROLE, CLUSTER, COMPONENT, POD_NAME, REVISION};
use crate::observe::{Place, Snapshot};
use crate::secrets::file;
use crate::services::with_revision;
use crate::templates::{add_metadata, copy_fields};
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod, Service};
use kube::{Api, ResourceExt};
use quorate_base::NodeId;
use quorate_reconciler::Listeners;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tracing::warn;

/// The label of a Service with the name of its listener.
const LISTENER: &str = "quorate.io/listener";
/// The kinds of a node's addresses, in the order in which Strimzi prefers them.
const ADDRESS_TYPES: [&str; 5] =
    ["ExternalDNS", "ExternalIP", "InternalDNS", "InternalIP", "Hostname"];
/// The key of the address for a listener that prefers no kind.
pub const ADDRESS_DEFAULT: &str = "default";
/// The key of the uid of the pod that the addresses belong to.
const POD_UID: &str = "pod";

/// What Kubernetes and users have provided for the listeners.
#[derive(Clone, Debug, Default)]
pub struct Exposure {
    /// The Services of the cluster, by name.
    services: BTreeMap<String, Value>,
    /// The content of the ConfigMap with the addresses, for each pod that has a node.
    addresses: BTreeMap<NodeId, BTreeMap<String, String>>,
    /// The certificates of `brokerCertChainAndKey` that are usable, by listener.
    certificates: BTreeMap<String, String>,
    /// The objects to write.
    outdated: Vec<Value>,
    /// The name and uid of each Service to delete.
    unwanted: Vec<(String, String)>,
}

/// The name of the ConfigMap with the addresses of a pod's Kubernetes node.
pub fn address_map(pod: &str) -> String {
    format!("{pod}-address")
}

impl Exposure {
    /// Only these Services, by name.
    #[cfg(test)]
    pub fn of_services(services: &Value) -> Exposure {
        Exposure {
            services: serde_json::from_value(services.clone()).unwrap(),
            ..Exposure::default()
        }
    }

    fn service(&self, name: &str) -> &Value {
        self.services.get(name).unwrap_or(&Value::Null)
    }

    /// The name or address of a Service's load balancer.
    pub fn load_balancer(&self, service: &str) -> Result<&str, String> {
        let first = &self.service(service)["status"]["loadBalancer"]["ingress"][0];
        let host = first["hostname"].as_str().or(first["ip"].as_str());
        host.ok_or_else(|| format!("the Service {service} has no load balancer"))
    }

    /// The node port of a Service.
    pub fn node_port(&self, service: &str) -> Result<u16, String> {
        let port = self.service(service)["spec"]["ports"][0]["nodePort"].as_u64();
        let port = port.and_then(|it| u16::try_from(it).ok());
        port.ok_or_else(|| format!("the Service {service} has no node port"))
    }

    /// The address of the Kubernetes node that runs a broker.
    pub fn node_address(&self, id: NodeId, kind: &str) -> Option<&str> {
        Some(self.addresses.get(&id)?.get(kind)?.trim_matches(['[', ']']))
    }

    /// A listener's own certificate. `None`: it uses that of the cluster's authority.
    pub fn certificate(&self, listener: &Listener<'_>) -> Result<Option<&str>, String> {
        let Some([secret, chain, key]) = listener.own_certificate() else { return Ok(None) };
        let missing = || {
            format!(
                "the Secret {secret} has no certificate in {chain}, or not its key in PKCS#8 format in {key}"
            )
        };
        self.certificates.get(listener.name).map(|it| Some(it.as_str())).ok_or_else(missing)
    }
}

/// Reads the objects behind the listeners, and compares them with what the operator would create now.
pub async fn observe(
    place: &Place,
    snapshot: &mut Snapshot,
    services: &[Service],
    maps: &[ConfigMap],
) -> Result<(), String> {
    let (spec, mut listeners) = (snapshot.spec(place), Listeners::default());
    let services = services.iter().map(|it| (it.name_any(), json!(it))).collect();
    let mut exposure = Exposure { services, ..Exposure::default() };
    for listener in spec.listeners() {
        let Some([name, chain, key]) = listener.own_certificate() else { continue };
        let secret = find(&place.secret_api(), name).await?;
        let files = secret.as_ref().and_then(|it| file(it, chain).zip(file(it, key)));
        let chain = files.filter(|(chain, key)| is_usable(chain, key)).map(|(chain, _)| chain);
        exposure
            .certificates
            .extend(chain.map(|it| (listener.name.to_owned(), certificates_in(it))));
    }
    for (id, pod) in snapshot.pods.nodes.iter().filter(|(_, it)| needs_address(it)) {
        let (name, uid) = (pod.name_any(), pod.uid().unwrap_or_default());
        let map = maps.iter().find(|it| it.name_any() == address_map(&name));
        let stored = map.and_then(|it| it.data.clone()).filter(|it| it.get(POD_UID) == Some(&uid));
        if let Some(addresses) = stored {
            exposure.addresses.insert(*id, addresses);
        } else if let Some(mut addresses) = node_addresses(place, pod).await {
            addresses.insert(POD_UID.to_owned(), uid);
            let mut object = spec.address_map(&name, &addresses);
            // A late write must not give the next pod these addresses.
            if let Some(version) = map.and_then(ResourceExt::resource_version) {
                object["metadata"]["resourceVersion"] = json!(version);
            }
            exposure.outdated.push(object);
        } else {
            listeners.unplaced.insert(format!("the pod {name} has no node with an address"));
        }
    }
    let (outdated, unwanted) = spec.compare_services(&exposure.services);
    exposure.outdated.extend(outdated);
    exposure.unwanted = unwanted;
    listeners.needs_update = !exposure.outdated.is_empty() || !exposure.unwanted.is_empty();
    snapshot.exposure = exposure;
    let spec = snapshot.spec(place);
    listeners.incomplete =
        spec.brokers().filter_map(|id| Some((id, spec.missing_for_listeners(id)?))).collect();
    snapshot.seen.listeners = listeners;
    Ok(())
}

/// Kafka does not start with another format of keys. With the key of another certificate it starts, and each handshake fails. It also
/// knows algorithms that cannot be compared here.
fn is_usable(chain: &str, key: &str) -> bool {
    let pair = Certificate::first(chain).zip(Key::parse(key));
    chain.contains("BEGIN CERTIFICATE")
        && key.contains("BEGIN PRIVATE KEY")
        && pair.is_none_or(|(certificate, key)| key.belongs_to(&certificate))
}

/// Only the certificates of a PEM text. The status shows them, and the same text may have the private key.
fn certificates_in(pem: &str) -> String {
    const END: &str = "-----END CERTIFICATE-----";
    let blocks =
        pem.split("-----BEGIN CERTIFICATE-----").skip(1).filter_map(|it| it.split_once(END));
    blocks.map(|(body, _)| ["-----BEGIN CERTIFICATE-----", body, END, "\n"].concat()).collect()
}

/// Whether a pod takes the address of its node from the ConfigMap.
fn needs_address(pod: &Pod) -> bool {
    let variables =
        pod.spec.iter().flat_map(|it| &it.containers).flat_map(|it| it.env.iter().flatten());
    let mut sources =
        variables.filter_map(|it| it.value_from.as_ref()?.config_map_key_ref.as_ref());
    sources.any(|it| it.name == address_map(&pod.name_any()))
        && pod.metadata.deletion_timestamp.is_none()
}

/// An address for each kind that a listener can prefer. `None`: the pod has no node yet, or that cannot be read now.
async fn node_addresses(place: &Place, pod: &Pod) -> Option<BTreeMap<String, String>> {
    let name = pod.spec.as_ref()?.node_name.as_ref()?;
    let known: Vec<(String, String)> = match Api::<Node>::all(place.client.clone()).get(name).await
    {
        Ok(node) => node.status?.addresses?.into_iter().map(|it| (it.type_, it.address)).collect(),
        // A missing right must not keep a broker down.
        Err(kube::Error::Api(status)) if status.reason == "Forbidden" => {
            let address = pod.status.as_ref()?.host_ip.clone()?;
            warn!(
                cluster = place.cluster,
                "the operator may not read the node {name}, so {} advertises {address}; bind its ClusterRole",
                pod.name_any()
            );
            vec![("InternalIP".to_owned(), address)]
        }
        Err(error) => {
            warn!(cluster = place.cluster, "cannot read the node {name}: {}", text(error));
            return None;
        }
    };
    choose_addresses(&known)
}

/// A kind that the node lacks gets the first address in Strimzi's order.
fn choose_addresses(known: &[(String, String)]) -> Option<BTreeMap<String, String>> {
    let of = |kind: &str| known.iter().find(|(it, _)| it == kind).map(|(_, address)| address);
    let first = ADDRESS_TYPES.into_iter().find_map(of)?;
    let entry = |kind: &str| match of(kind).unwrap_or(first) {
        address if address.contains(':') => (kind.to_owned(), format!("[{address}]")),
        address => (kind.to_owned(), address.clone()),
    };
    Some(ADDRESS_TYPES.into_iter().chain([ADDRESS_DEFAULT]).map(entry).collect())
}

/// Deletes first, because another Service may want the same node port. One failure delays no other object.
pub async fn update(place: &Place, snapshot: &Snapshot) -> Result<(), String> {
    let api: Api<Service> = Api::namespaced(place.client.clone(), &place.namespace);
    let mut result = Ok(());
    for (name, uid) in &snapshot.exposure.unwanted {
        let deleted = api.delete(name, &only(uid)).await;
        result =
            result.and(deleted.map(drop).map_err(|it| format!("Service {name}: {}", text(it))));
    }
    for object in &snapshot.exposure.outdated {
        result = result.and(create(place, snapshot, vec![object.clone()]).await);
    }
    result
}

impl ClusterSpec<'_> {
    /// The ConfigMap with the addresses of a pod's Kubernetes node.
    pub fn address_map(&self, pod: &str, addresses: &BTreeMap<String, String>) -> Value {
        let mut map = self.configuration(&address_map(pod), "", "");
        map["data"] = json!(addresses);
        map
    }

    /// The Services to write, and the name and uid of those to delete.
    fn compare_services(
        &self,
        stored: &BTreeMap<String, Value>,
    ) -> (Vec<Value>, Vec<(String, String)>) {
        let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
        let mut wanted = self.listener_services();
        let names: BTreeSet<String> =
            wanted.iter().map(|it| text(&it["metadata"]["name"])).collect();
        let is_unwanted = |(name, service): &(&String, &Value)| {
            // A broker whose pool was deleted by force still serves its clients.
            let node =
                service["spec"]["selector"][POD_NAME].as_str().and_then(crate::objects::node_of);
            let has_no_pool = node
                .is_some_and(|id| self.seen.pods.contains_key(&id) && self.pool_of(id).is_none());
            let metadata = &service["metadata"];
            metadata["labels"][LISTENER].is_string()
                && metadata["deletionTimestamp"].is_null()
                && !names.contains(*name)
                && !has_no_pool
        };
        let unwanted = stored
            .iter()
            .filter(is_unwanted)
            .map(|(name, it)| (name.clone(), text(&it["metadata"]["uid"])));
        let unwanted = unwanted.collect();
        wanted.retain(|it| {
            let (metadata, old) = (&it["metadata"], stored.get(&text(&it["metadata"]["name"])));
            old.is_none_or(|old| {
                old["metadata"]["annotations"][REVISION] != metadata["annotations"][REVISION]
            })
        });
        (wanted, unwanted)
    }

    /// The Services of all listeners that are not internal.
    fn listener_services(&self) -> Vec<Value> {
        let mut all = Vec::new();
        for listener in self.listeners().filter(|it| it.access() != Access::Internal) {
            let configuration = listener.configuration();
            if listener.has_own_bootstrap() {
                let mut service = self.listener_service(
                    &listener,
                    &self.bootstrap_of(&listener),
                    &configuration["bootstrap"],
                );
                service["spec"]["selector"][BROKER_ROLE] = json!("true");
                add_metadata(
                    &mut service,
                    &self.template(None, "externalBootstrapService")["metadata"],
                );
                all.push(service);
            }
            for id in self.brokers() {
                let (Some(name), Some(pod)) = (self.service_of(&listener, id), self.node_name(id))
                else {
                    continue;
                };
                let mut service = self.listener_service(&listener, &name, listener.of_broker(id));
                service["spec"]["selector"][POD_NAME] = json!(pod);
                let [labels, annotations] =
                    ["perBrokerLabelsTemplate", "perBrokerAnnotationsTemplate"].map(|field| {
                        let entries = configuration[field].as_object().into_iter().flatten();
                        let entries = entries
                            .filter_map(|(key, it)| Some((key, render(it.as_str()?, id, &pod))));
                        json!(entries.collect::<BTreeMap<_, _>>())
                    });
                add_metadata(
                    &mut service,
                    &json!({ "labels": labels, "annotations": annotations }),
                );
                add_metadata(
                    &mut service,
                    &self.template(self.pool_of(id), "perPodService")["metadata"],
                );
                all.push(service);
            }
        }
        all.into_iter().map(with_revision).collect()
    }

    /// `own` is `configuration.bootstrap`, or the entry of a broker.
    fn listener_service(&self, listener: &Listener<'_>, name: &str, own: &Value) -> Value {
        let (access, configuration) = (listener.access(), listener.configuration());
        let mut port = json!({ "name": format!("tcp-{}", listener.name), "port": listener.port, "targetPort": listener.port });
        let mut spec =
            json!({ "type": "ClusterIP", "selector": { CLUSTER: self.name, COMPONENT: "kafka" } });
        let mut metadata = json!({ "name": name, "labels": self.labels("kafka") });
        metadata["labels"][LISTENER] = json!(listener.name);
        copy_fields(
            &mut spec,
            configuration,
            &["ipFamilyPolicy", "ipFamilies", "publishNotReadyAddresses"],
        );
        if access != Access::ClusterIp {
            spec["type"] =
                json!(if access == Access::NodePort { "NodePort" } else { "LoadBalancer" });
            copy_fields(&mut port, own, &["nodePort"]);
            copy_fields(&mut spec, own, &["externalIPs"]);
            copy_fields(&mut spec, configuration, &["externalTrafficPolicy"]);
        }
        if access == Access::LoadBalancer {
            copy_fields(&mut spec, own, &["loadBalancerIP"]);
            copy_fields(
                &mut spec,
                configuration,
                &["loadBalancerSourceRanges", "allocateLoadBalancerNodePorts"],
            );
            copy_fields(&mut metadata, configuration, &["finalizers"]);
            if let Some(class) = configuration.get("class") {
                spec["loadBalancerClass"] = class.clone();
            }
        }
        spec["ports"] = json!([port]);
        let mut service =
            json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec });
        add_metadata(&mut service, own);
        service
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::tests::with_cluster;

    #[test]
    fn missing_kind_gets_the_first_address() {
        let known = [("Hostname", "h"), ("InternalIP", "fd00::1")]
            .map(|(a, b)| (a.to_owned(), b.to_owned()));
        let chosen = choose_addresses(&known).unwrap();
        assert_eq!(
            [&chosen["Hostname"], &chosen["ExternalIP"], &chosen[ADDRESS_DEFAULT]],
            ["h", "[fd00::1]", "[fd00::1]"]
        );
        assert_eq!(choose_addresses(&[]), None);
    }

    #[test]
    fn key_of_another_certificate_is_not_used() {
        let [old, new] =
            [(); 2].map(|()| rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap());
        let fits = |key: &rcgen::KeyPair| is_usable(&new.cert.pem(), &key.serialize_pem());
        assert_eq!([&new.signing_key, &old.signing_key].map(fits), [true, false]);
    }

    #[test]
    fn status_never_gets_a_private_key() {
        let block = |kind: &str| format!("-----BEGIN {kind}-----\nAA\n-----END {kind}-----\n");
        let all = [block("PRIVATE KEY"), block("CERTIFICATE"), block("PRIVATE KEY")].concat();
        assert_eq!(certificates_in(&all), block("CERTIFICATE"));
    }

    #[test]
    fn only_unwanted_services_of_listeners_are_deleted() {
        let listener = json!([{ "name": "x", "port": 9094, "type": "nodeport" }]);
        let change = |kafka: &mut Value, seen: &mut quorate_reconciler::Observed| {
            kafka["kafka"]["listeners"] = listener.clone();
            seen.pods.insert(NodeId(8), quorate_reconciler::Pod::default());
        };
        with_cluster(change, |cluster| {
            let named = |it: Value| (it["metadata"]["name"].as_str().unwrap().to_owned(), it);
            let mut stored: BTreeMap<_, _> =
                cluster.listener_services().into_iter().map(named).collect();
            assert!(stored.keys().eq(["my-b-x-0", "my-kafka-x-bootstrap"]));
            for id in [7, 8] {
                let mut other = stored["my-b-x-0"].clone();
                other["spec"]["selector"][POD_NAME] = json!(format!("my-gone-{id}"));
                stored.insert(format!("my-gone-x-{id}"), other);
            }
            stored.insert("users-own".to_owned(), json!({}));
            assert_eq!(
                cluster.compare_services(&stored),
                (vec![], vec![("my-gone-x-7".to_owned(), String::new())])
            );
        });
    }
}
