//! Reads and writes the Secrets of a cluster and its users.

use crate::apply::text;
use crate::objects::{CLUSTER, Kind};
use crate::observe::Place;
use crate::ownership;
use crate::pods::selector;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Api, DynamicObject, ListParams, PostParams};
use kube::{Resource, ResourceExt};
use ring::rand::{SecureRandom, SystemRandom};
use std::collections::BTreeMap;

/// The label with the kind of the resource that a Secret belongs to.
const OWNER_KIND: &str = "strimzi.io/kind";
/// The annotation with which a user renews the certificate in a Secret.
pub const FORCE_RENEW: &str = "strimzi.io/force-renew";

/// The Secrets with the label of a cluster, by name.
pub type Secrets = BTreeMap<String, Secret>;

/// What a Secret should contain.
pub struct Content {
    pub name: String,
    /// Whether the Secret is deleted with its resource.
    pub is_owned: bool,
    annotations: BTreeMap<String, String>,
    files: BTreeMap<String, ByteString>,
}

/// The text under a key.
pub fn file<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    std::str::from_utf8(&secret.data.as_ref()?.get(key)?.0).ok().filter(|it| !it.is_empty())
}

/// Whether a Secret was made for a resource of this kind.
pub fn belongs_to(secret: &Secret, kind: Kind) -> bool {
    secret.labels().get(OWNER_KIND).is_some_and(|it| it == kind.name())
}

/// Bytes that nobody can guess.
pub fn random<const N: usize>() -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| "the system has no random numbers")?;
    Ok(bytes)
}

/// A password that nobody can guess.
pub fn password() -> Result<String, String> {
    Ok(format!("{:032x}", u128::from_le_bytes(random()?)))
}

fn is_cluster(owner: &OwnerReference) -> bool {
    owner.kind == Kind::Kafka.name()
}

impl Content {
    /// An empty Secret.
    pub fn new(name: String) -> Content {
        Content { name, is_owned: true, annotations: BTreeMap::new(), files: BTreeMap::new() }
    }

    /// The same Secret, so that it outlives its resource. `None` if it does that already.
    pub fn without_owner(secret: &Secret) -> Option<Content> {
        secret.owner_references().iter().any(is_cluster).then(|| Content {
            name: secret.name_any(),
            is_owned: false,
            annotations: secret.annotations().clone(),
            files: secret.data.clone().unwrap_or_default(),
        })
    }

    /// Adds a file.
    pub fn with(mut self, key: &str, bytes: impl Into<Vec<u8>>) -> Content {
        self.files.insert(key.to_owned(), ByteString(bytes.into()));
        self
    }

    /// Adds an annotation.
    pub fn marked(mut self, key: &str, value: &str) -> Content {
        self.annotations.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Whether a Secret has these files already.
    pub fn is_in(&self, secret: &Secret) -> bool {
        let stored = |key| secret.data.as_ref()?.get(key);
        self.files.iter().all(|(key, it)| stored(key) == Some(it))
    }

    /// The next version of `old`. It keeps other people's labels and annotations, and consumes the command to renew.
    pub fn into_secret(self, old: Option<&Secret>) -> Secret {
        let mut secret = old.cloned().unwrap_or_default();
        secret.metadata.name = Some(self.name);
        secret.annotations_mut().remove(FORCE_RENEW);
        secret.annotations_mut().extend(self.annotations);
        secret.data = Some(self.files);
        if let Some(owners) = secret.metadata.owner_references.as_mut().filter(|_| !self.is_owned) {
            owners.retain(|it| !is_cluster(it));
        }
        secret
    }
}

impl Place {
    /// The Secrets of the namespace.
    pub fn secret_api(&self) -> Api<Secret> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Reads the cluster's Secrets.
    pub async fn secrets(&self) -> Result<Secrets, String> {
        Ok(self.list::<Secret>().await?.into_iter().map(|it| (it.name_any(), it)).collect())
    }

    /// The same without those of users.
    pub async fn own_secrets(&self) -> Result<Secrets, String> {
        let labels = format!("{},{OWNER_KIND}={}", selector(&self.cluster), Kind::Kafka.name());
        let listed = self.secret_api().list(&ListParams::default().labels(&labels)).await;
        Ok(listed.map_err(text)?.into_iter().map(|it| (it.name_any(), it)).collect())
    }

    /// Writes a Secret if it is still as it was read. It never overwrites one that has another purpose.
    pub async fn write_secret(
        &self,
        content: Content,
        read: &Secrets,
        (kind, owner): (Kind, &DynamicObject),
    ) -> Result<(), String> {
        crate::clock::check(&self.client).await?;
        let (name, old) = (content.name.clone(), read.get(&content.name));
        if old.is_some_and(|it| !belongs_to(it, kind)) {
            return Err(format!("the Secret {name} exists, and belongs to no {}", kind.name()));
        }
        // An authority that has no owner is meant to outlive its cluster.
        let gets_owner = content.is_owned && (old.is_none() || kind != Kind::Kafka);
        let mut secret = content.into_secret(old);
        secret.labels_mut().insert(CLUSTER.to_owned(), self.cluster.clone());
        secret.labels_mut().insert(OWNER_KIND.to_owned(), kind.name().to_owned());
        if gets_owner {
            secret.metadata.owner_references =
                Some(owner.controller_owner_ref(&kind.resource()).into_iter().collect());
        }
        let (api, parameters) = (self.secret_api(), PostParams::default());
        let written = match old {
            Some(_) => api.replace(&name, &parameters, &secret).await,
            None => api.create(&parameters, &secret).await,
        };
        if written.is_err() && kind == Kind::Kafka {
            let is_own = ownership::check(&api, &name, &self.cluster).await;
            is_own.map_err(|why| format!("cannot write the Secret {name}: {why}"))?;
        }
        written.map(drop).map_err(|it| format!("cannot write the Secret {name}: {}", text(it)))
    }
}
