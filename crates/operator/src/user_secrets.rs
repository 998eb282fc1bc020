//! The Secret of a `KafkaUser`, with Strimzi's name and keys.

use crate::apply::{find, only, text};
use crate::authority::{Authority, CERTIFICATE, Purpose};
use crate::certificate::{Certificate, store};
use crate::objects::{Kind, is_set};
use crate::observe::Place;
use crate::secrets::{Content, FORCE_RENEW, Secrets, belongs_to, file, password};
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
const STORE_PASSWORD: &str = "user.password";
/// The types of Secrets from which a user may get its password.
const PASSWORD_TYPES: [&str; 2] = ["Opaque", "kubernetes.io/basic-auth"];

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

/// What makes the Secret agree with the spec. `None`: it does. `kafka` is the spec of the `Kafka` resource.
pub async fn next_change(
    place: &Place,
    kafka: &Value,
    user: &DynamicObject,
    secrets: &Secrets,
) -> Result<Option<SecretChange>, String> {
    let (name, spec) = (user.name_any(), &user.data["spec"]);
    let old = secrets.get(&name).filter(|it| belongs_to(it, Kind::KafkaUser));
    let is_deleted = user.metadata.deletion_timestamp.is_some();
    let content = match if is_deleted { Authentication::None } else { authentication(spec) } {
        Authentication::Scram => {
            let source = &spec["authentication"]["password"]["valueFrom"]["secretKeyRef"];
            let given = given_password(place, source, &name).await?;
            with_password(name, old, given)?
        }
        Authentication::Tls => {
            let authority = Purpose::Clients.load(&place.cluster, kafka, secrets)?;
            let authority = authority.for_user(&spec["authentication"]);
            with_certificate(name, old, &authority, Timestamp::now().as_second().unsigned_abs())?
        }
        Authentication::None | Authentication::ExternalTls => {
            // The finalizer of another program must not keep the user.
            let old = old.filter(|it| it.metadata.deletion_timestamp.is_none());
            return Ok(old.and_then(|it| it.uid()).map(SecretChange::Delete));
        }
    };
    Ok(content.map(SecretChange::Write))
}

async fn given_password(
    place: &Place,
    source: &Value,
    user: &str,
) -> Result<Option<String>, String> {
    if source.is_null() {
        return Ok(None);
    }
    let [name, key] = ["name", "key"].map(|it| source[it].as_str().unwrap_or_default());
    let secret = find(&place.secret_api(), name).await?;
    password_in(secret.as_ref(), [name, key], user).map(Some)
}

fn password_in(
    secret: Option<&Secret>,
    [name, key]: [&str; 2],
    user: &str,
) -> Result<String, String> {
    // Otherwise whoever may write a user could read the key of an authority, and so become a super user.
    // The user's own login contains its password, so both would grow with each look.
    let is_forbidden = |it: &Secret| {
        belongs_to(it, Kind::Kafka)
            || (belongs_to(it, Kind::KafkaUser) && (name != user || key == LOGIN))
            // That of a listener is often in a Secret without a special type.
            || file(it, key).is_some_and(|it| it.contains("PRIVATE KEY-----"))
            || it.type_.as_deref().is_some_and(|it| !PASSWORD_TYPES.contains(&it))
    };
    if secret.is_some_and(is_forbidden) {
        return Err(format!(
            "the Secret {name} belongs to a cluster or to another user, or is not meant for passwords. Use a Secret of your own"
        ));
    }
    let missing = || format!("the Secret {name} has no password under the key {key}. Add it");
    secret.and_then(|it| file(it, key)).map(str::to_owned).ok_or_else(missing)
}

fn with_password(
    name: String,
    old: Option<&Secret>,
    given: Option<String>,
) -> Result<Option<Content>, String> {
    let has = |key: &str| old.and_then(|it| file(it, key));
    let password = match given.or_else(|| has(PASSWORD).map(str::to_owned)) {
        Some(password) => password,
        None => password()?,
    };
    let quoted = password.replace('\\', "\\\\").replace('"', "\\\"");
    let quoted = quoted.replace('\n', "\\n").replace('\r', "\\r");
    let login = format!("{SCRAM_MODULE} required username=\"{name}\" password=\"{quoted}\";");
    let content = Content::new(name).with(PASSWORD, password).with(LOGIN, login);
    Ok((!old.is_some_and(|it| content.is_in(it))).then_some(content))
}

/// A certificate from Strimzi stays until it is due, too.
fn with_certificate(
    name: String,
    old: Option<&Secret>,
    authority: &Authority<'_>,
    now: u64,
) -> Result<Option<Content>, String> {
    if old.is_some_and(|it| {
        let certificate = file(it, USER_CERTIFICATE).and_then(Certificate::first);
        certificate.is_some_and(|it| authority.keeps(&it, now))
            && file(it, CERTIFICATE) == Some(authority.chain)
            && file(it, USER_KEY).is_some()
            && !is_set(it, FORCE_RENEW)
    }) {
        return Ok(None);
    }
    let [certificate, key] = authority.issue(&name, &[], now)?;
    let known = old.and_then(|it| file(it, STORE_PASSWORD));
    let password = known.map_or_else(password, |it| Ok(it.to_owned()))?;
    let store = store(&name, &certificate, Some(&key), &password)?;
    let content = Content::new(name).with("user.p12", store).with(STORE_PASSWORD, password);
    let content = content.with(USER_CERTIFICATE, certificate).with(USER_KEY, key);
    Ok(Some(content.with(CERTIFICATE, authority.chain)))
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
        let second = next(Some(&first), Some("a\"b\\")).unwrap().into_secret(None);
        let login = file(&second, LOGIN).unwrap();
        assert!(login.ends_with(r#"username="alice" password="a\"b\\";"#), "{login}");
    }

    #[test]
    fn no_key_or_foreign_password_becomes_a_password() {
        let is_given = |name: &str, owner: &str, kind: &str| {
            let mut secret = Content::new(name.to_owned()).with("it", "hidden").into_secret(None);
            secret.labels_mut().insert("strimzi.io/kind".to_owned(), owner.to_owned());
            secret.type_ = Some(kind.to_owned());
            password_in(Some(&secret), [name, "it"], "alice").is_ok()
        };
        assert!(is_given("given", "", "Opaque") && is_given("alice", "KafkaUser", "Opaque"));
        assert!(!is_given("my-cluster-ca", "Kafka", "Opaque"));
        assert!(!is_given("bob", "KafkaUser", "Opaque"));
        assert!(!is_given("token", "", "kubernetes.io/service-account-token"));
        assert!(!is_given("listener", "", "kubernetes.io/tls"));
    }

    #[test]
    fn private_key_is_no_password() {
        let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let secret = Content::new("listener".to_owned()).with("it", key).into_secret(None);
        assert!(password_in(Some(&secret), ["listener", "it"], "alice").is_err());
    }

    #[test]
    fn login_never_becomes_its_own_password() {
        let mut secret =
            with_password("alice".into(), None, None).unwrap().unwrap().into_secret(None);
        secret.labels_mut().insert("strimzi.io/kind".to_owned(), "KafkaUser".to_owned());
        let is_given = |key| password_in(Some(&secret), ["alice", key], "alice").is_ok();
        assert_eq!([PASSWORD, LOGIN].map(is_given), [true, false]);
    }
}
