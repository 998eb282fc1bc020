//! The Secret of a `KafkaUser`, with Strimzi's name and keys.

use crate::apply::{only, text};
use crate::authority::{CERTIFICATE, Purpose};
use crate::objects::{Kind, REVISION, annotation, hash, is_set};
use crate::observe::Place;
use crate::secrets::{Content, FORCE_RENEW, Secrets, belongs_to, file, random};
use crate::security::{SCRAM_MODULE, authentication};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::DynamicObject;
use quorate_reconciler::Authentication;
use serde_json::Value;

/// The key of the password.
pub const PASSWORD: &str = "password";
const LOGIN: &str = "sasl.jaas.config";
const USER_CERTIFICATE: &str = "user.crt";
const USER_KEY: &str = "user.key";

/// What happens to a user's Secret.
pub enum SecretChange {
    Write(Content),
    /// The Secret with this uid is no longer needed.
    Delete(String),
}

impl SecretChange {
    /// Executes it.
    pub async fn apply(
        self,
        place: &Place,
        user: &DynamicObject,
        read: &Secrets,
    ) -> Result<(), String> {
        match self {
            SecretChange::Write(it) => place.write_secret(it, read, (Kind::KafkaUser, user)).await,
            SecretChange::Delete(uid) => {
                let deleted = place.secret_api().delete(&user.name_any(), &only(&uid)).await;
                deleted.map(drop).map_err(text)
            }
        }
    }
}

/// What makes the Secret agree with the spec. `None`: it does.
pub async fn next_change(
    place: &Place,
    user: &DynamicObject,
    secrets: &Secrets,
) -> Result<Option<SecretChange>, String> {
    let (name, spec) = (user.name_any(), &user.data["spec"]);
    let old = secrets.get(&name).filter(|it| belongs_to(it, Kind::KafkaUser));
    let content = match authentication(spec) {
        Authentication::Scram => {
            let source = &spec["authentication"]["password"]["valueFrom"]["secretKeyRef"];
            with_password(name, old, given_password(place, source).await?)?
        }
        Authentication::Tls => with_certificate(name, old, &place.cluster, secrets)?,
        Authentication::None | Authentication::ExternalTls => {
            return Ok(old.and_then(|it| it.uid()).map(SecretChange::Delete));
        }
    };
    Ok(content.map(SecretChange::Write))
}

async fn given_password(place: &Place, source: &Value) -> Result<Option<String>, String> {
    if source.is_null() {
        return Ok(None);
    }
    let [name, key] = ["name", "key"].map(|it| source[it].as_str().unwrap_or_default());
    let secret = place.secret_api().get_opt(name).await.map_err(text)?;
    let password = secret.as_ref().and_then(|it| file(it, key));
    let missing = || format!("the Secret {name} has no password under the key {key}. Add it");
    password.map(|it| Some(it.to_owned())).ok_or_else(missing)
}

fn with_password(
    name: String,
    old: Option<&Secret>,
    given: Option<String>,
) -> Result<Option<Content>, String> {
    let has = |key: &str| old.and_then(|it| file(it, key));
    let password = match given.or_else(|| has(PASSWORD).map(str::to_owned)) {
        Some(password) => password,
        None => format!("{:032x}", u128::from_le_bytes(random()?)),
    };
    let quoted = password.replace('\\', "\\\\").replace('"', "\\\"");
    let quoted = quoted.replace('\n', "\\n").replace('\r', "\\r");
    let login = format!("{SCRAM_MODULE} required username=\"{name}\" password=\"{quoted}\";");
    let is_current = has(PASSWORD) == Some(&password) && has(LOGIN) == Some(&login);
    let files = [(PASSWORD.to_owned(), password), (LOGIN.to_owned(), login)].into();
    Ok((!is_current).then(|| Content { name, revision: PASSWORD.to_owned(), files }))
}

fn with_certificate(
    name: String,
    old: Option<&Secret>,
    cluster: &str,
    secrets: &Secrets,
) -> Result<Option<Content>, String> {
    if !Purpose::Clients.secrets(cluster).iter().any(|it| secrets.contains_key(it)) {
        return Err("the cluster has no clients CA. Give it a listener with TLS".to_owned());
    }
    let authority = Purpose::Clients.load(cluster, secrets)?;
    let revision = format!("{:x}", hash(authority.certificate));
    if old.is_some_and(|it| {
        annotation(it, REVISION) == Some(&revision)
            && [USER_CERTIFICATE, USER_KEY].iter().all(|key| file(it, key).is_some())
            && !is_set(it, FORCE_RENEW)
    }) {
        return Ok(None);
    }
    let now = Timestamp::now().as_second().unsigned_abs();
    let [certificate, key] = authority.issue(&name, &[], now)?;
    let trusted = authority.certificate.to_owned();
    let files = [(CERTIFICATE, trusted), (USER_CERTIFICATE, certificate), (USER_KEY, key)];
    Ok(Some(Content { name, revision, files: files.map(|(key, it)| (key.to_owned(), it)).into() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_stays_until_another_is_given() {
        let next = |old, given: Option<&str>| {
            with_password("alice".into(), old, given.map(str::to_owned)).unwrap()
        };
        let first = next(None, None).unwrap().into_secret(None);
        assert_eq!(file(&first, PASSWORD).map(str::len), Some(32));
        assert!(next(Some(&first), None).is_none());
        let login = &next(Some(&first), Some("a\"b\\")).unwrap().files[LOGIN];
        assert!(login.ends_with(r#"username="alice" password="a\"b\\";"#), "{login}");
    }
}
