//! The Secrets with which nodes, the balancer and the operator recognize each other. Names, keys and subjects are Strimzi's, so pods of
//! both operators can be in one cluster.
//!
//! An authority with a new key takes three rolling restarts: all nodes trust it, then they get certificates from it, and then they
//! stop trusting the old one.

use crate::authority::{Authority, Purpose};
use crate::certificate::{Certificate, Key};
use crate::manifests::ClusterSpec;
use crate::objects::{CERTIFICATE_END, CERTIFICATE_ISSUER, REVISION, annotation, hash, is_set};
use crate::secrets::{Content, FORCE_RENEW, Secrets, file, password};
use k8s_openapi::api::core::v1::Pod;
use quorate_base::NodeId;
use quorate_reconciler::Roles;
use serde_json::json;
use std::collections::BTreeSet;

/// The key and the certificate in one file, as Kafka reads them. Strimzi's Secrets do not have it.
pub const KEY_STORE: &str = "keystore.pem";
/// The common name of the operator.
pub const OPERATOR: &str = "cluster-operator";
/// The operator's name at the balancer.
pub const BALANCER_USER: &str = "rebalance-operator";
/// The key of the file with the balancer's users.
pub const BALANCER_ACCOUNTS: &str = "cruise-control.authFile";
/// Strimzi's annotation with the generation of the authority that has issued a certificate.
const ISSUED_BY: &str = "strimzi.io/cluster-ca-cert-generation";
/// No authority has this generation. So Strimzi replaces what this operator has issued: it can read only RSA keys.
const NO_GENERATION: &str = "-1";

/// Somebody with a certificate from the cluster's authority.
pub struct Identity {
    /// The name of the Secret.
    pub secret: String,
    /// How the keys of the certificate and the private key begin.
    stem: String,
    common_name: String,
    hosts: Vec<String>,
}

impl Identity {
    /// The operator's.
    pub fn operator(cluster: &str) -> Identity {
        let (secret, name) = (format!("{cluster}-{OPERATOR}-certs"), OPERATOR.to_owned());
        Identity { secret, stem: name.clone(), common_name: name, hosts: Vec::new() }
    }

    /// The certificate and the private key, as PEM.
    pub fn files<'a>(&self, secrets: &'a Secrets) -> Option<[&'a str; 2]> {
        let read = |end: &str| file(secrets.get(&self.secret)?, &format!("{}.{end}", self.stem));
        Some([read("crt")?, read("key")?])
    }

    fn certificate(&self, secrets: &Secrets) -> Option<Certificate> {
        Certificate::first(self.files(secrets)?[0])
    }

    fn content(&self, [certificate, key]: [&str; 2]) -> Content {
        Content::new(self.secret.clone())
            .with(KEY_STORE, format!("{}\n{certificate}", key.trim_end()))
            .with(&format!("{}.crt", self.stem), certificate)
            .with(&format!("{}.key", self.stem), key)
    }
}

/// The name of the Secret with the trusted certificates of both authorities.
pub fn trust_bundle(cluster: &str) -> String {
    format!("{cluster}-trustbundle")
}

/// The key of an authority's certificates in the trust bundle.
pub fn trust_store(purpose: Purpose) -> String {
    format!("{}.crt", purpose.name())
}

/// An authority's certificates in the trust bundle, as PEM.
pub fn trusted<'a>(cluster: &str, purpose: Purpose, secrets: &'a Secrets) -> Option<&'a str> {
    file(secrets.get(&trust_bundle(cluster))?, &trust_store(purpose))
}

/// The name of the service of all nodes. Each node's certificate has it.
pub fn nodes_service(cluster: &str) -> String {
    format!("{cluster}-kafka-brokers")
}

/// The name of the balancer's pod, which is also its common name.
pub fn balancer_name(cluster: &str) -> String {
    format!("{cluster}-cruise-control")
}

/// The names of the Secrets with the balancer's certificate and with its users.
pub fn balancer_secrets(cluster: &str) -> [String; 2] {
    ["certs", "api"].map(|it| format!("{}-{it}", balancer_name(cluster)))
}

/// The password of a user of the balancer.
pub fn balancer_password<'a>(cluster: &str, user: &str, secrets: &'a Secrets) -> Option<&'a str> {
    file(secrets.get(&balancer_secrets(cluster)[1])?, &format!("{user}.password"))
}

fn key_hash(authority: &Certificate) -> String {
    format!("{:x}", hash(&json!(authority.public_key).to_string()))
}

impl ClusterSpec<'_> {
    /// The Secrets that have to be written before the next plan. `now` is in seconds since 1970.
    pub fn due_secrets(&self, now: u64) -> Result<Vec<Content>, String> {
        let next = |it: Purpose| it.next_secret(self.name, self.kafka, self.secrets, now);
        let mut due = Vec::from_iter(next(Purpose::Cluster)?);
        // Nodes need no more of the clients' authority than the bundle has. Without a renewal they would stop.
        let kept = trusted(self.name, Purpose::Clients, self.secrets);
        let fault = match next(Purpose::Clients) {
            Ok(secret) => {
                due.extend(secret);
                None
            }
            Err(why) if kept.is_some() => Some(why),
            Err(why) => return Err(why),
        };
        if !due.is_empty() {
            return Ok(due);
        }
        let identities = self.identities();
        let authority = Purpose::Cluster.load(self.name, self.kafka, self.secrets)?;
        // Whether the pods trust an authority shows only after the bundle has it.
        if let Some(bundle) = self.next_trust_bundle(&identities, kept.filter(|_| fault.is_some()))
        {
            // Controllers read the bundle while they run, so an unusable authority must not replace a good one there.
            for it in &identities {
                authority.issue(&it.common_name, &it.hosts, now)?;
            }
            return Ok(vec![bundle]);
        }
        for identity in &identities {
            due.extend(self.next_certificate(identity, &authority, now)?);
        }
        due.extend(self.next_accounts()?);
        fault.filter(|_| due.is_empty()).map_or(Ok(due), Err)
    }

    fn identities(&self) -> Vec<Identity> {
        let mut all = vec![Identity::operator(self.name)];
        all.extend(self.seen.nodes().filter_map(|id| self.identity(id)));
        if self.kafka.get("cruiseControl").is_some() {
            let (common_name, [secret, _]) =
                (balancer_name(self.name), balancer_secrets(self.name));
            let mut hosts = self.service_names(&common_name).to_vec();
            hosts.push("localhost".to_owned());
            all.push(Identity { secret, stem: "cruise-control".to_owned(), common_name, hosts });
        }
        all
    }

    fn identity(&self, id: NodeId) -> Option<Identity> {
        let name = self.node_name(id)?;
        let (hosts, common_name) = (self.hosts(&name), format!("{}-kafka", self.name));
        Some(Identity { secret: name.clone(), stem: name, common_name, hosts })
    }

    /// Whether the certificates still have to change to a new key of the cluster's authority.
    pub fn has_new_authority(&self) -> bool {
        let own = Identity::operator(self.name).certificate(self.secrets);
        let authority = Purpose::Cluster.load(self.name, self.kafka, self.secrets).ok();
        own.zip(authority).is_some_and(|(own, it)| !own.is_issued_by(&it.certificate))
    }

    /// Whether every node runs with the Secrets as they are now.
    fn is_rolled(&self) -> bool {
        let is_current = |id| self.seen.pods.get(&id).is_some_and(|it| it.is_current);
        self.seen.queue.restarts.is_empty() && self.seen.nodes().all(is_current)
    }

    fn trusted(&self, purpose: Purpose) -> Vec<Certificate> {
        Certificate::all(trusted(self.name, purpose, self.secrets).unwrap_or_default()).collect()
    }

    /// `clients`: what the bundle keeps of that authority, because its Secrets are wrong.
    fn next_trust_bundle(&self, identities: &[Identity], clients: Option<&str>) -> Option<Content> {
        let (mut content, mut is_due) = (Content::new(trust_bundle(self.name)), false);
        for purpose in [Purpose::Cluster, Purpose::Clients] {
            if let (Purpose::Clients, Some(kept)) = (purpose, clients) {
                content = content.with(&trust_store(purpose), kept);
                continue;
            }
            let secret = self.secrets.get(&purpose.secrets(self.name)[1])?;
            let keys =
                secret.data.iter().flat_map(|it| it.keys()).filter(|it| it.ends_with(".crt"));
            // Only the first of a chain: its issuers may also have issued the certificates of strangers.
            let mut wanted: Vec<Certificate> =
                keys.filter_map(|it| Certificate::first(file(secret, it)?)).collect();
            let old = self.trusted(purpose);
            let is_used = |old: &Certificate| {
                let mut issued = identities.iter().filter_map(|it| it.certificate(self.secrets));
                purpose == Purpose::Cluster
                    && (!self.is_rolled() || issued.any(|it| it.is_issued_by(old)))
            };
            let gone = old.iter().filter(|old| wanted.iter().all(|it| !it.is_same_authority(old)));
            let needed: Vec<Certificate> = gone.filter(|it| is_used(it)).cloned().collect();
            wanted.extend(needed);
            let [old, wanted] =
                [old, wanted].map(|it| it.iter().map(Certificate::pem).collect::<BTreeSet<_>>());
            is_due |= old != wanted;
            content = content.with(&trust_store(purpose), String::from_iter(wanted));
        }
        is_due.then_some(content)
    }

    fn next_certificate(
        &self,
        identity: &Identity,
        authority: &Authority<'_>,
        now: u64,
    ) -> Result<Option<Content>, String> {
        let revision = format!("{:x}", hash(authority.chain));
        let (secret, files) = (self.secrets.get(&identity.secret), identity.files(self.secrets));
        if let (Some(secret), Some(files), Some(old)) =
            (secret, files, identity.certificate(self.secrets))
            && Key::parse(files[1]).is_some_and(|it| it.belongs_to(&old))
        {
            let is_up_to_date = match annotation(secret, ISSUED_BY) {
                Some(NO_GENERATION) => annotation(secret, REVISION) == Some(&revision),
                generation => generation == Some(authority.generation),
            };
            let is_good = is_up_to_date
                && authority.keeps(&old, now)
                && identity.hosts.iter().all(|it| old.has_host(it))
                && !is_set(secret, FORCE_RENEW);
            // Some nodes do not trust the new key yet, and the old certificate still works.
            let must_wait = !old.is_issued_by(&authority.certificate)
                && !self.is_rolled()
                && old.ends > now
                && self.trusted(Purpose::Cluster).iter().any(|it| old.is_issued_by(it));
            if is_good || must_wait {
                let content = identity.content(files);
                return Ok((!content.is_in(secret)).then_some(content));
            }
        }
        let [certificate, key] = authority.issue(&identity.common_name, &identity.hosts, now)?;
        let content = identity.content([&format!("{certificate}{}", authority.issuers()), &key]);
        Ok(Some(content.marked(REVISION, &revision).marked(ISSUED_BY, NO_GENERATION)))
    }

    /// The balancer's users. Only the operator may change anything.
    fn next_accounts(&self) -> Result<Option<Content>, String> {
        if self.kafka.get("cruiseControl").is_none() {
            return Ok(None);
        }
        let [_, name] = balancer_secrets(self.name);
        let old = self.secrets.get(&name);
        let (mut content, mut accounts) = (Content::new(name), String::new());
        for (user, role) in [(BALANCER_USER, "ADMIN"), ("healthcheck", "USER")] {
            let known = balancer_password(self.name, user, self.secrets);
            let password = known.map_or_else(password, |it| Ok(it.to_owned()))?;
            accounts.push_str(&format!("{user}: {password},{role}\n"));
            content = content.with(&format!("{user}.password"), password);
        }
        let content = content.with(BALANCER_ACCOUNTS, accounts);
        Ok((!old.is_some_and(|it| content.is_in(it))).then_some(content))
    }

    /// A hash of the trusted key that has signed a node's certificate.
    pub fn issuer(&self, id: NodeId) -> Option<String> {
        let own = self.identity(id)?.certificate(self.secrets)?;
        self.trusted(Purpose::Cluster).iter().find(|it| own.is_issued_by(it)).map(key_hash)
    }

    /// Whether new pods refuse the certificate that this pod read at its start. It has ended, or its authority was lost together with
    /// the trust bundle. `now` is in seconds since 1970.
    pub fn is_refused(&self, pod: &Pod, now: i64) -> bool {
        let end = annotation(pod, CERTIFICATE_END).and_then(|it| it.parse::<i64>().ok());
        let is_unknown = |issuer: &str| {
            let trusted = self.trusted(Purpose::Cluster);
            !issuer.is_empty()
                && !trusted.is_empty()
                && trusted.iter().all(|it| key_hash(it) != issuer)
        };
        end.is_some_and(|it| it < now)
            || annotation(pod, CERTIFICATE_ISSUER).is_some_and(is_unknown)
    }

    /// A number that changes whenever a node has to be restarted for its certificates, and when those end that it reads only at its
    /// start. `None`: it has none yet.
    pub fn certificate_revision(&self, id: NodeId, roles: Roles) -> Option<(u64, Option<u64>)> {
        let identity = self.identity(id)?;
        file(self.secrets.get(&identity.secret)?, KEY_STORE)?;
        let (own, trusted) = (identity.certificate(self.secrets)?, self.trusted(Purpose::Cluster));
        if roles.is_broker {
            let clients = self.trusted(Purpose::Clients);
            let all: Vec<String> =
                [&own].into_iter().chain(&trusted).chain(&clients).map(Certificate::pem).collect();
            return Some((hash(&all.concat()), Some(own.ends)));
        }
        // Quorate reads renewed files while it runs. For a new key, only a restart shows that it has done so.
        let keys = trusted.iter().map(|it| (&it.public_key, own.is_issued_by(it)));
        Some((hash(&json!(keys.collect::<BTreeSet<_>>()).to_string()), None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::tests::{settle, with_cluster};
    use crate::objects::CERTIFICATE_END;
    use rcgen::CertificateParams;
    use serde_json::Value;

    /// The pods of the broker and of a controller.
    fn pods(cluster: &ClusterSpec<'_>, secrets: &Secrets) -> [Option<Value>; 2] {
        let cluster = ClusterSpec { secrets, ..cluster.clone() };
        [0, 1].map(|id| cluster.node(NodeId(id))?.pop())
    }

    #[test]
    fn renewal_restarts_only_brokers() {
        let check = |cluster: &ClusterSpec<'_>| {
            let mut secrets = Secrets::new();
            assert_eq!(pods(cluster, &secrets), [None, None], "they would have no certificate");
            let mut on = |day| (settle(cluster, &mut secrets, day), pods(cluster, &secrets));
            let ((_, first), (none, later)) = (on(1), on(300));
            assert!(none.is_empty() && first == later);
            let end = &first[0].as_ref().unwrap()["metadata"]["annotations"][CERTIFICATE_END];
            assert_eq!(*end, (366 * 86_400).to_string());
            // In time, and long after everything has expired.
            for day in [340, 2000] {
                let (written, renewed) = on(day);
                assert_eq!(written.len(), 8, "two authorities, the bundle, and five: {written:?}");
                assert!(first[0] != renewed[0] && first[1] == renewed[1]);
            }
        };
        with_cluster(|_, _| {}, check);
    }

    #[test]
    fn certificates_have_strimzis_subjects_and_names() {
        let check = |cluster: &ClusterSpec<'_>| {
            let subject = |secret: &str, key: &str| {
                let text = file(&cluster.secrets[secret], key).unwrap();
                let (_, pem) = x509_parser::pem::parse_x509_pem(text.as_bytes()).unwrap();
                quorate_security::dn::subject_of(&pem.contents).unwrap()
            };
            let settings = cluster.security_settings(Roles::default());
            let super_users: Vec<&str> = settings["super.users"].split(';').collect();
            for (secret, key, name) in [
                ("my-b-0", "my-b-0.crt", "my-kafka"),
                ("my-c-1", "my-c-1.crt", "my-kafka"),
                ("my-cruise-control-certs", "cruise-control.crt", "my-cruise-control"),
                ("my-cluster-operator-certs", "cluster-operator.crt", "cluster-operator"),
            ] {
                assert_eq!(subject(secret, key), format!("CN={name},O=io.strimzi"));
                assert!(super_users.contains(&format!("User:CN={name},O=io.strimzi").as_str()));
            }
            assert!(!super_users.contains(&"User:ANONYMOUS"));
            let own = cluster.identity(NodeId(1)).unwrap().certificate(cluster.secrets).unwrap();
            for host in ["my-c-1.my-kafka-brokers.ns.svc", "my-kafka-bootstrap.ns.svc"] {
                assert!(own.has_host(host), "{own:?}");
            }
            assert!(!own.has_host("my-b-0.my-kafka-brokers.ns.svc"));
        };
        with_cluster(|it, _| it["kafka"]["authorization"] = json!({ "type": "simple" }), check);
    }

    #[test]
    fn new_key_is_trusted_before_it_is_used() {
        let check = |cluster: &ClusterSpec<'_>| {
            let mut secrets = cluster.secrets.clone();
            secrets.retain(|name, _| !name.starts_with("my-cluster-ca"));
            let mut rolled = cluster.seen.clone();
            let pod = quorate_reconciler::Pod { is_current: true, ..Default::default() };
            rolled.pods = rolled.nodes().map(|id| (id, pod.clone())).collect();
            let mut before = pods(cluster, &secrets);
            let waiting = settle(cluster, &mut secrets, 1);
            assert_eq!(waiting, ["my-cluster-ca", "my-cluster-ca-cert", "my-trustbundle"]);
            for (trusted, written) in [(2, 5), (2, 1), (1, 0)] {
                // Each step restarts all nodes, and the next one waits for that.
                let now = pods(cluster, &secrets);
                assert!(now[0] != before[0] && now[1] != before[1]);
                assert!(settle(cluster, &mut secrets, 1).is_empty());
                let after = ClusterSpec { secrets: &secrets, seen: &rolled, ..cluster.clone() };
                assert_eq!(after.trusted(Purpose::Cluster).len(), trusted);
                let due = after.due_secrets(86_400).unwrap();
                assert_eq!(due.len(), written);
                assert_eq!(after.has_new_authority(), written == 5);
                secrets.extend(due.into_iter().map(|it| (it.name.clone(), it.into_secret(None))));
                before = now;
            }
        };
        with_cluster(|_, _| {}, check);
    }

    #[test]
    fn broker_is_refused_only_if_no_trust_in_its_authority_is_left() {
        let is_refused_without = |lost: &[&str]| {
            let check = |cluster: &ClusterSpec<'_>| {
                let pod = cluster.node(NodeId(0)).unwrap().pop().unwrap();
                let mut secrets = cluster.secrets.clone();
                secrets.retain(|name, _| !lost.iter().any(|it| name.starts_with(it)));
                settle(cluster, &mut secrets, 1);
                let after = ClusterSpec { secrets: &secrets, ..cluster.clone() };
                after.is_refused(&serde_json::from_value(pod).unwrap(), 86_400)
            };
            with_cluster(|_, _| {}, check)
        };
        assert!(
            !is_refused_without(&["my-cluster-ca"]) && !is_refused_without(&["my-trustbundle"])
        );
        assert!(is_refused_without(&["my-cluster-ca", "my-trustbundle"]));
    }

    #[test]
    fn broken_clients_authority_stops_no_renewal_of_nodes() {
        let check = |cluster: &ClusterSpec<'_>| {
            let mut secrets = cluster.secrets.clone();
            // An administrator has restored the wrong Secret.
            secrets.insert("my-clients-ca-cert".into(), secrets["my-cluster-ca-cert"].clone());
            let why = loop {
                match (ClusterSpec { secrets: &secrets, ..cluster.clone() })
                    .due_secrets(340 * 86_400)
                {
                    Ok(due) => {
                        assert!(!due.is_empty(), "the fault is not reported");
                        secrets.extend(
                            due.into_iter().map(|it| (it.name.clone(), it.into_secret(None))),
                        );
                    }
                    Err(why) => break why,
                }
            };
            assert!(why.contains("my-clients-ca does not belong"), "{why}");
            let own = cluster.identity(NodeId(0)).unwrap().certificate(&secrets).unwrap();
            assert_eq!(own.ends, 705 * 86_400);
            let clients = |secrets| trusted("my", Purpose::Clients, secrets);
            assert_eq!(clients(&secrets), clients(cluster.secrets));
        };
        with_cluster(|_, _| {}, check);
    }

    /// Another tool has made the certificate of the cluster's authority again, with the same key.
    fn with_remade_authority(
        cluster: &ClusterSpec<'_>,
        edit: fn(&mut CertificateParams),
    ) -> Secrets {
        let mut secrets = cluster.secrets.clone();
        let key = Key::parse(file(&secrets["my-cluster-ca"], "ca.key").unwrap()).unwrap();
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = cluster.trusted(Purpose::Cluster).remove(0).name;
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        parameters.not_before = rcgen::date_time_ymd(1970, 1, 1);
        edit(&mut parameters);
        let pem = parameters.self_signed(&key).unwrap().pem();
        let content = Content::new("my-cluster-ca-cert".into()).with("ca.crt", pem);
        secrets.insert(content.name.clone(), content.into_secret(None));
        secrets
    }

    fn other_key_id(it: &mut CertificateParams) {
        it.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![7; 20]);
    }

    #[test]
    fn new_key_id_is_trusted_before_it_is_used() {
        let written = with_cluster(
            |_, _| {},
            |it| settle(it, &mut with_remade_authority(it, other_key_id), 1),
        );
        assert_eq!(written, ["my-trustbundle"]);
    }

    #[test]
    fn deleted_certificate_of_an_authority_keeps_its_key_id() {
        let check = |cluster: &ClusterSpec<'_>| {
            let mut secrets = with_remade_authority(cluster, other_key_id);
            for lost in ["my-trustbundle", "my-cluster-ca-cert"] {
                secrets.remove(lost);
                settle(cluster, &mut secrets, 1);
            }
            let authority = Purpose::Cluster.load("my", cluster.kafka, &secrets).unwrap();
            assert_eq!(authority.certificate.key_id, Some(vec![7; 20]));
        };
        with_cluster(|_, _| {}, check);
    }

    #[test]
    fn unusable_authority_reaches_no_node() {
        let constrained: fn(&mut CertificateParams) = |it| {
            let permitted_subtrees = vec![rcgen::GeneralSubtree::DnsName("example.org".into())];
            it.name_constraints =
                Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        };
        for edit in [constrained, |it| it.is_ca = rcgen::IsCa::ExplicitNoCa] {
            let why = with_cluster(
                |_, _| {},
                |it| {
                    ClusterSpec { secrets: &with_remade_authority(it, edit), ..it.clone() }
                        .due_secrets(86_400)
                        .err()
                },
            );
            assert!(why.is_some_and(|it| it.contains("nodes would refuse")));
        }
    }

    #[test]
    fn certificates_from_a_wrong_clock_are_replaced() {
        let check = |cluster: &ClusterSpec<'_>| {
            let mut secrets = cluster.secrets.clone();
            assert_eq!([340, 2].map(|day| settle(cluster, &mut secrets, day).len()), [8, 8]);
        };
        with_cluster(|_, _| {}, check);
    }

    #[test]
    fn key_store_has_no_unrelated_certificate() {
        let check = |cluster: &ClusterSpec<'_>| {
            let mut secrets = cluster.secrets.clone();
            let [own, other] = ["my-cluster-ca-cert", "my-clients-ca-cert"];
            let bundle = [own, other, own].map(|it| file(&secrets[it], "ca.crt").unwrap()).concat();
            secrets.insert(
                own.into(),
                Content::new(own.into()).with("ca.crt", bundle).into_secret(None),
            );
            settle(cluster, &mut secrets, 1);
            assert_eq!(Certificate::all(file(&secrets["my-b-0"], KEY_STORE).unwrap()).count(), 2);
        };
        with_cluster(|_, _| {}, check);
    }

    #[test]
    fn certificate_with_a_wrong_key_is_replaced() {
        let check = |cluster: &ClusterSpec<'_>| {
            let (operator, node) = (Identity::operator("my"), cluster.identity(NodeId(0)).unwrap());
            let [[certificate, _], [_, other]] =
                [&operator, &node].map(|it| it.files(cluster.secrets).unwrap());
            for key in [other, "damaged"] {
                let mut secrets = cluster.secrets.clone();
                let wrong =
                    operator.content([certificate, key]).into_secret(secrets.get(&operator.secret));
                secrets.insert(operator.secret.clone(), wrong);
                settle(cluster, &mut secrets, 1);
                assert_eq!(crate::credentials::Credentials::read("my", "ns", &secrets).err(), None);
            }
        };
        with_cluster(|_, _| {}, check);
    }

    #[test]
    fn super_users_are_read_as_they_were_named() {
        let name = "CN=Müller\\, Anna";
        let authorization = json!({ "type": "simple", "superUsers": [name] });
        let line = with_cluster(
            |it, _| it["kafka"]["authorization"] = authorization.clone(),
            |it| format!("a={}", it.security_settings(Roles::default())["super.users"]),
        );
        let file = quorate_config::Properties::parse(line.as_bytes(), "file").unwrap();
        assert_eq!(file.get("a").unwrap().value.rsplit(";User:").next(), Some(name));
    }
}
