//! Reads `KafkaUser` resources and what Kafka has for them, and executes the planner's steps.

use crate::entities::{Pass, entity};
use crate::objects::Kind;
use crate::secrets::file;
use crate::security::{authentication, has_authorizer};
use crate::support::ignored_in_user;
use crate::user_requests::{ITERATIONS, send};
use crate::user_secrets::{PASSWORD, SecretChange, next_change};
use k8s_openapi::jiff::Timestamp;
use kube::api::DynamicObject;
use quorate_metadata::{Image, QuotaEntity, ScramCredential, ScramMechanism};
use quorate_reconciler::{
    Acl, Authentication, EntityStatus, ExistingUser, KafkaUser, SecretState, Step, UserRequest,
    plan_user,
};
use quorate_security::sasl::{Hash, ScramSecret};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tracing::info;

/// Strimzi's names of quotas, and Kafka's.
const QUOTAS: [(&str, &str); 4] = [
    ("producerByteRate", "producer_byte_rate"),
    ("consumerByteRate", "consumer_byte_rate"),
    ("requestPercentage", "request_percentage"),
    ("controllerMutationRate", "controller_mutation_rate"),
];
/// Strimzi's names, in the order of Kafka's numbers. Those begin at 2.
pub const OPERATIONS: [&str; 11] = [
    "All",
    "Read",
    "Write",
    "Create",
    "Delete",
    "Alter",
    "Describe",
    "ClusterAction",
    "DescribeConfigs",
    "AlterConfigs",
    "IdempotentWrite",
];
pub const RESOURCE_TYPES: [&str; 4] = ["topic", "group", "cluster", "transactionalId"];
pub const PERMISSIONS: [&str; 2] = ["deny", "allow"];
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// The stored key and the password that were last found to match, by resource. The comparison is slow on purpose.
pub type Passwords = BTreeMap<String, (Vec<u8>, String)>;

/// Takes one step for each resource.
pub async fn reconcile(
    pass: &mut Pass<'_>,
    objects: Vec<DynamicObject>,
    passwords: &mut Passwords,
) -> Result<(), String> {
    if objects.is_empty() {
        passwords.clear();
        return Ok(());
    }
    let (place, secrets) = (pass.place, pass.place.secrets().await?);
    let acls = pass.image.as_ref().map(acls_by_user).unwrap_or_default();
    let mut known = std::mem::take(passwords);
    for mut object in objects {
        pass.check_lease()?;
        let change = next_change(place, &pass.kafka, &object, &secrets).await;
        let secret = match &change {
            Ok(None) => SecretState::Current,
            Ok(Some(_)) => SecretState::Outdated,
            Err(why) => SecretState::Impossible(format!(
                "The operator cannot make the user's Secret: {why}."
            )),
        };
        let (user, mut change) = (read(&object, secret, pass.kafka_created), change.ok().flatten());
        let (own, name) = (&user.entity.name, user.entity.claim.clone().unwrap_or_default());
        let password = secrets.get(own).and_then(|it| file(it, PASSWORD)).unwrap_or_default();
        let mut existing = pass.image.as_ref().map_err(|it| *it).map(|image| ExistingUser {
            password_matches: None,
            acls: acls.get(&name).cloned().unwrap_or_default(),
            quotas: quotas(image, &name),
        });
        let stored =
            pass.image.as_ref().ok().and_then(|it| it.scram.get(ScramMechanism::Sha512, &name));
        if let (Some(stored), Ok(existing)) = (stored, &mut existing) {
            let pair = (stored.stored_key.clone(), password.to_owned());
            let is_same =
                known.remove(own).as_ref() == Some(&pair) || matches(stored, password).await;
            passwords.extend(is_same.then(|| (own.clone(), pair)));
            existing.password_matches = Some(is_same);
        }
        let step =
            plan_user(&user, existing.as_ref().map_err(|it| *it), has_authorizer(&pass.kafka));
        let mut sent = Vec::new();
        if let Step::Send(requests) = &step {
            let mut lacks_acls = false;
            for mut request in requests.iter().cloned() {
                if lacks_acls {
                    request = request.without_lifted_denials();
                }
                let result = match change.take_if(|_| request == UserRequest::WriteSecret) {
                    Some(change) => SecretChange::apply(change, place, &object, &secrets).await,
                    None => {
                        let (name, password, copy) =
                            (name.clone(), password.to_owned(), request.clone());
                        pass.send(move |admin| send(admin, &name, &password, copy)).await
                    }
                };
                lacks_acls |= result.is_err() && matches!(request, UserRequest::AddAcls(_));
                sent.push(
                    result.inspect(|()| {
                        info!(cluster = place.cluster, "KafkaUser {own}: {request:?}")
                    }),
                );
            }
        }
        let has_secret = matches!(user.authentication, Authentication::Scram | Authentication::Tls)
            && user.secret == SecretState::Current;
        let fields = |_: &EntityStatus| json!({ "secret": has_secret.then_some(own) });
        let ignored = ignored_in_user(&object.data["spec"]);
        pass.finish((Kind::KafkaUser, &mut object), (step, sent), &ignored, fields).await;
    }
    Ok(())
}

/// Whether Kafka's credential was made from this password, as the operator makes it.
async fn matches(stored: &ScramCredential, password: &str) -> bool {
    let (stored, password) = (stored.clone(), password.to_owned());
    let compare = move || {
        let iterations = ITERATIONS.into();
        let salted = Hash::Sha512.salted(&password, &stored.salt, iterations);
        let derived = ScramSecret::of_salted(Hash::Sha512, &salted, Vec::new(), iterations);
        derived.stored_key == stored.stored_key
    };
    tokio::task::spawn_blocking(compare).await.unwrap_or(false)
}

fn read(
    object: &DynamicObject,
    secret: SecretState,
    kafka_created: Option<Timestamp>,
) -> KafkaUser {
    let spec = &object.data["spec"];
    let quota =
        |(field, name): &(&str, &str)| Some(((*name).to_owned(), spec["quotas"][field].as_f64()?));
    let rules = spec["authorization"]["acls"].as_array().into_iter().flatten();
    KafkaUser {
        entity: entity(Kind::KafkaUser, object, kafka_created),
        authentication: authentication(spec),
        acls: rules.flat_map(acls).collect(),
        quotas: QUOTAS.iter().filter_map(quota).collect(),
        secret,
    }
}

/// The ACLs of one rule. An unknown word or a missing name gives an ACL that Kafka refuses, so the status reports it.
fn acls(rule: &Value) -> Vec<Acl> {
    let number = |names: &[&str], word: Option<&str>| {
        names.iter().zip(2..).find(|(it, _)| Some(**it) == word).map_or(0, |(_, number)| number)
    };
    let resource = &rule["resource"];
    let is_cluster = resource["type"] == "cluster";
    let name = if is_cluster { Some("kafka-cluster") } else { resource["name"].as_str() };
    let acl = |operation: i8| Acl {
        permission: number(&PERMISSIONS, rule["type"].as_str().or(Some("allow"))),
        resource_type: number(&RESOURCE_TYPES, resource["type"].as_str()),
        resource_name: name.unwrap_or_default().to_owned(),
        pattern_type: if resource["patternType"] == "prefix" && !is_cluster {
            PREFIXED
        } else {
            LITERAL
        },
        host: rule["host"].as_str().unwrap_or("*").to_owned(),
        operation,
    };
    // Each ACL has a copy of the name. A list may repeat an operation a hundred thousand times.
    let operations = rule["operations"].as_array().into_iter().flatten();
    let operations: BTreeSet<i8> = operations.map(|it| number(&OPERATIONS, it.as_str())).collect();
    operations.into_iter().map(acl).collect()
}

fn acls_by_user(image: &Image) -> BTreeMap<String, BTreeSet<Acl>> {
    let mut all: BTreeMap<String, BTreeSet<Acl>> = BTreeMap::new();
    for acl in image.acls.iter().filter(|it| it.has_operation()) {
        let Some(user) = acl.principal.strip_prefix("User:") else { continue };
        all.entry(user.to_owned()).or_default().insert(Acl {
            permission: acl.permission_type,
            resource_type: acl.resource_type,
            resource_name: acl.resource_name.to_string(),
            pattern_type: acl.pattern_type,
            host: acl.host.to_string(),
            operation: acl.operation,
        });
    }
    all
}

fn quotas(image: &Image, user: &str) -> BTreeMap<String, f64> {
    let quotas = image.client_quotas.get(&QuotaEntity::new([("user".into(), Some(user.into()))]));
    quotas.into_iter().flatten().map(|(name, value)| (name.to_string(), *value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_without_an_operation_is_left_alone() {
        let users = [0, 3].map(|operation| {
            let acl = quorate_protocol::records::AccessControlEntryRecord {
                principal: "User:a".into(),
                operation,
                ..Default::default()
            };
            let mut image = Image::empty();
            image.apply(&acl.into()).unwrap();
            acls_by_user(&image).len()
        });
        assert_eq!(users, [0, 1]);
    }

    #[test]
    fn rules_get_kafkas_numbers() {
        let numbers = |rule: Value| {
            let Acl { permission, resource_type, resource_name, pattern_type, host, operation } =
                acls(&rule).remove(0);
            format!(
                "{permission} {resource_type} {resource_name} {pattern_type} {host} {operation}"
            )
        };
        let topics = json!({ "type": "topic", "name": "a", "patternType": "prefix" });
        assert_eq!(numbers(json!({ "resource": topics, "operations": ["Read"] })), "3 2 a 4 * 3");
        let cluster = json!({ "type": "cluster" });
        let rule = json!({ "type": "deny", "host": "h", "resource": cluster, "operations": ["IdempotentWrite"] });
        assert_eq!(numbers(rule), "2 4 kafka-cluster 3 h 12");
    }

    #[test]
    fn repeated_operations_do_not_copy_a_long_name() {
        let resource = json!({ "type": "topic", "name": "x".repeat(1000) });
        let rule = json!({ "resource": resource, "operations": vec!["Read"; 1000] });
        assert_eq!(acls(&rule).len(), 1);
    }
}
