//! How the operator logs in to the nodes and the balancer of a cluster.

use crate::authority::Purpose;
use crate::identities::{
    BALANCER_USER, Identity, balancer_name, balancer_password, trust_bundle, trusted,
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
    pub fn read(cluster: &str, secrets: &Secrets) -> Result<Credentials, String> {
        let identity = Identity::operator(cluster);
        let (Some([certificate, key]), Some(trusted)) =
            (identity.files(secrets), trusted(cluster, Purpose::Cluster, secrets))
        else {
            let bundle = trust_bundle(cluster);
            return Err(format!("the Secret {} or {bundle} is missing", identity.secret));
        };
        let certificates = certificate.to_owned();
        let keys = Some(StoreSource::Inline { certificates, key: Some(Secret::new(key)) });
        // The operator uses the addresses of pods, which no certificate has.
        let tls = Some(TlsSettings { keys, verifies_names: false, ..trusting(trusted) });
        let settings = OutgoingSettings { protocol: Protocol::Ssl, tls, sasl: None };
        let options = Options {
            client_id: "quorate-operator".to_owned(),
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
    pub fn read(cluster: &str, secrets: &Secrets) -> Option<BalancerLogin> {
        let password = balancer_password(cluster, BALANCER_USER, secrets)?;
        let login = STANDARD.encode(format!("{BALANCER_USER}:{password}"));
        let settings = trusting(trusted(cluster, Purpose::Cluster, secrets)?);
        Some(BalancerLogin {
            tls: tls::client(&settings).ok()?.config,
            name: balancer_name(cluster).try_into().ok()?,
            authorization: Secret::new(format!("Basic {login}")),
        })
    }
}

/// Kafka's default settings, with these trusted certificates.
fn trusting(certificates: &str) -> TlsSettings {
    let trust = Some(StoreSource::Inline { certificates: certificates.to_owned(), key: None });
    TlsSettings { trust, ..TlsSettings::read(&|_| None, &mut Vec::new()) }
}
