//! How the operator logs in to the nodes and the balancer of a cluster.

use crate::authority::Purpose;
use crate::identities::{
    BALANCER_USER, Identity, balancer_name, balancer_password, nodes_service, trust_bundle, trusted,
};
use crate::objects::hash;
use crate::secrets::Secrets;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_client::Options;
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::{Protocol, StoreSource, TlsSettings};
use quorate_security::{Secret, tls};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::sync::Arc;
use std::time::Duration;

/// The operator's access to the internal listeners of nodes.
#[derive(Clone)]
pub struct Credentials {
    /// Changes with the certificates.
    pub revision: u64,
    /// The options of all connections to Kafka.
    pub options: Options,
}

/// The operator's access to the balancer's REST API.
#[derive(Clone)]
pub struct BalancerLogin {
    /// Accepts only a certificate of the cluster's authority.
    pub tls: Arc<ClientConfig>,
    /// The name that the balancer's certificate must have.
    pub name: ServerName<'static>,
    /// The value of the header `Authorization`.
    pub authorization: Secret,
}

impl Credentials {
    /// Reads them from the cluster's Secrets.
    pub fn read(cluster: &str, namespace: &str, secrets: &Secrets) -> Result<Credentials, String> {
        let identity = Identity::operator(cluster);
        let (Some([certificate, key]), Some(trusted)) =
            (identity.files(secrets), trusted(cluster, Purpose::Cluster, secrets))
        else {
            let bundle = trust_bundle(cluster);
            return Err(format!("the Secret {} or {bundle} is missing", identity.secret));
        };
        let certificates = certificate.to_owned();
        let keys = Some(StoreSource::Inline { certificates, key: Some(Secret::new(key)) });
        let tls = Some(TlsSettings { keys, ..trusting(trusted) });
        let settings = OutgoingSettings { protocol: Protocol::Ssl, tls, sasl: None };
        let options = Options {
            client_id: "quorate-operator".to_owned(),
            // Another cluster with the same authority may get the address of a lost pod.
            server_name: Some(format!("{}.{namespace}.svc", nodes_service(cluster))),
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(10),
            security: Arc::new(ClientSecurity::load(&settings)?),
            ..Options::default()
        };
        Ok(Credentials { revision: hash(certificate) ^ hash(trusted), options })
    }
}

impl BalancerLogin {
    /// Reads it from the cluster's Secrets. `None`: they do not have it.
    pub fn read(cluster: &str, namespace: &str, secrets: &Secrets) -> Option<BalancerLogin> {
        let password = balancer_password(cluster, BALANCER_USER, secrets)?;
        let login = STANDARD.encode(format!("{BALANCER_USER}:{password}"));
        let settings = trusting(trusted(cluster, Purpose::Cluster, secrets)?);
        Some(BalancerLogin {
            tls: tls::client(&settings).ok()?.config,
            name: format!("{}.{namespace}.svc", balancer_name(cluster)).try_into().ok()?,
            authorization: Secret::new(format!("Basic {login}")),
        })
    }
}

/// Kafka's default settings, with these trusted certificates.
fn trusting(certificates: &str) -> TlsSettings {
    let trust = Some(StoreSource::Inline { certificates: certificates.to_owned(), key: None });
    TlsSettings { trust, ..TlsSettings::read(&|_| None, &mut Vec::new()) }
}

#[cfg(test)]
#[test]
fn node_of_another_cluster_with_the_same_authority_is_refused() {
    use crate::manifests::tests::{settle, with_cluster};
    use std::time::SystemTime;

    let today = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400;
    let issue = |it: &crate::manifests::ClusterSpec<'_>| {
        let mut secrets = Secrets::new();
        settle(it, &mut secrets, today);
        secrets
    };
    let secrets = with_cluster(|_, _| {}, issue);
    let file = |key| crate::secrets::file(&secrets["my-c-1"], key).unwrap();
    let (certificates, key) =
        (file("my-c-1.crt").to_owned(), Some(Secret::new(file("my-c-1.key"))));
    let keys = Some(StoreSource::Inline { certificates, key });
    let node = tls::server(&TlsSettings { keys, trust: None, ..trusting("") }).unwrap().config;
    let gets_request = |namespace| {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let options = Credentials::read("my", namespace, &secrets).unwrap().options;
        std::thread::spawn(move || drop(quorate_client::Connection::connect(&address, options)));
        let session = rustls::ServerConnection::new(node.clone()).unwrap();
        let mut stream = rustls::StreamOwned::new(session, listener.accept().unwrap().0);
        std::io::Read::read_exact(&mut stream, &mut [0; 4]).is_ok()
    };
    assert_eq!(["ns", "clone"].map(gets_request), [true, false]);
}
