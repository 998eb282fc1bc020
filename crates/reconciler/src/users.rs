//! Decides what happens to the password, ACLs and quotas of a `KafkaUser`.

use crate::entity::{Entity, NoMetadata, Step, claim};
use crate::reason::Reason;
use std::collections::{BTreeMap, BTreeSet};

/// How a user logs in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Authentication {
    /// The operator has no part in it.
    #[default]
    None,
    /// With a password in a Secret.
    Scram,
    /// With a certificate in a Secret.
    Tls,
    /// With a certificate that somebody else issues.
    ExternalTls,
}

/// One ACL of a user, with Kafka's numbers. In their order, denials come first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Acl {
    /// Whether it denies or allows.
    pub permission: i8,
    /// Topic, group, cluster or transactional id.
    pub resource_type: i8,
    /// The name or prefix.
    pub resource_name: String,
    /// Whether the name is literal or a prefix.
    pub pattern_type: i8,
    /// The client's address, or `*`.
    pub host: String,
    /// What the user does.
    pub operation: i8,
}

/// Whether a user's Secret is as the spec says.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum SecretState {
    /// It is, or none is needed and none exists.
    #[default]
    Current,
    /// It has to be written or deleted.
    Outdated,
    /// It cannot be made, for this reason.
    Impossible(String),
}

/// A `KafkaUser`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct KafkaUser {
    /// Its metadata and status.
    pub entity: Entity,
    /// How the user logs in.
    pub authentication: Authentication,
    /// All ACLs that the user should have.
    pub acls: BTreeSet<Acl>,
    /// All quotas that the user should have, by Kafka's names.
    pub quotas: BTreeMap<String, f64>,
    /// The state of its Secret.
    pub secret: SecretState,
}

/// What Kafka has for one name.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ExistingUser {
    /// `None`: it has no password. Otherwise, whether that is the one in the Secret.
    pub password_matches: Option<bool>,
    /// Its ACLs.
    pub acls: BTreeSet<Acl>,
    /// Its quotas.
    pub quotas: BTreeMap<String, f64>,
}

/// A request about the name that a resource claims.
#[derive(Clone, PartialEq, Debug)]
pub enum UserRequest {
    /// Write or delete the Secret.
    WriteSecret,
    /// Give Kafka the password of the Secret.
    SetPassword,
    /// Delete the password in Kafka.
    DeletePassword,
    /// Create these ACLs.
    AddAcls(Vec<Acl>),
    /// Delete these ACLs.
    RemoveAcls(Vec<Acl>),
    /// Set or delete these quotas.
    SetQuotas(BTreeMap<String, Option<f64>>),
}

impl Acl {
    /// Kafka's number for the permission that denies.
    pub const DENY: i8 = 2;
}

impl UserRequest {
    /// What is left of this request after ACLs could not be added. An old denial stays, because it may have lost its successor.
    pub fn without_lifted_denials(self) -> UserRequest {
        let UserRequest::RemoveAcls(mut acls) = self else { return self };
        acls.retain(|it| it.permission != Acl::DENY);
        UserRequest::RemoveAcls(acls)
    }
}

impl KafkaUser {
    /// The user's name in Kafka.
    pub fn username(&self) -> String {
        match self.authentication {
            Authentication::Tls | Authentication::ExternalTls => format!("CN={}", self.entity.name),
            Authentication::None | Authentication::Scram => self.entity.name.clone(),
        }
    }
}

/// The next step of a resource. `kafka` is what Kafka has for the claimed name. `has_authorizer`: the cluster checks ACLs.
pub fn plan_user(
    user: &KafkaUser,
    kafka: Result<&ExistingUser, NoMetadata>,
    has_authorizer: bool,
) -> Step<UserRequest> {
    let (entity, name) = (&user.entity, user.username());
    let existing = match (entity.first_step(kafka.err()), kafka) {
        (None, Ok(existing)) => existing,
        (first, _) => return first.unwrap_or(Step::Wait),
    };
    if entity.is_deleted || entity.claim.as_ref() != Some(&name) {
        // The old name loses all its rights before the operator forgets it.
        let mut requests = differences(&KafkaUser::default(), existing, has_authorizer);
        // A restored Secret may have no owner. The next user with this name would get its password.
        let has_secret = entity.is_deleted && user.secret == SecretState::Outdated;
        requests.extend(has_secret.then_some(UserRequest::WriteSecret));
        return match entity.claim {
            Some(_) if !requests.is_empty() => Step::Send(requests),
            Some(_) if !existing.acls.is_empty() => entity.report(
                Reason::NotSupported,
                "Kafka has ACLs for the name in this status, and deletes none while it checks none. They would count again later. Set \
                 spec.kafka.authorization in the Kafka resource. To keep them, delete this resource and remove its finalizer.",
            ),
            _ if entity.is_deleted => Step::Release,
            _ => claim(&name),
        };
    }
    let requests = differences(user, existing, has_authorizer);
    match &user.secret {
        _ if !requests.is_empty() => Step::Send(requests),
        SecretState::Impossible(why) => entity.report(Reason::InvalidSpec, why),
        _ if !has_authorizer && !user.acls.is_empty() => entity.report(
            Reason::NotSupported,
            "The cluster checks no ACLs, so this user may do everything. Set spec.kafka.authorization in the Kafka resource, or \
             remove spec.authorization here.",
        ),
        _ => entity.report(Reason::Completed, format!("The user {name} is as the spec says.")),
    }
}

fn differences(user: &KafkaUser, has: &ExistingUser, has_authorizer: bool) -> Vec<UserRequest> {
    let mut requests = Vec::new();
    if has_authorizer {
        // Denials come first and go last.
        let added: Vec<Acl> = user.acls.difference(&has.acls).cloned().collect();
        let mut removed: Vec<Acl> = has.acls.difference(&user.acls).cloned().collect();
        removed.reverse();
        requests.extend((!added.is_empty()).then_some(UserRequest::AddAcls(added)));
        requests.extend((!removed.is_empty()).then_some(UserRequest::RemoveAcls(removed)));
    }
    let quotas: BTreeMap<_, _> = (user.quotas.keys().chain(has.quotas.keys()))
        .filter(|it| user.quotas.get(*it) != has.quotas.get(*it))
        .map(|it| (it.clone(), user.quotas.get(it).copied()))
        .collect();
    requests.extend((!quotas.is_empty()).then_some(UserRequest::SetQuotas(quotas)));
    requests.extend((user.secret == SecretState::Outdated).then_some(UserRequest::WriteSecret));
    if user.authentication != Authentication::Scram {
        requests.extend(has.password_matches.map(|_| UserRequest::DeletePassword));
    } else if user.secret == SecretState::Current && has.password_matches != Some(true) {
        // Kafka gets only a password that is stored, so a crash loses none.
        requests.push(UserRequest::SetPassword);
    }
    requests
}

#[cfg(test)]
mod tests {
    use super::*;
    use UserRequest::*;

    fn acl(operation: i8) -> Acl {
        Acl { operation, ..Acl::default() }
    }

    fn alice() -> (KafkaUser, ExistingUser) {
        let (name, claim) = ("alice".to_owned(), Some("alice".to_owned()));
        let (acls, quotas) = (BTreeSet::from([acl(3)]), BTreeMap::from([("q".to_owned(), 1.0)]));
        let user = KafkaUser {
            entity: Entity { name, claim, is_held: true, ..Entity::default() },
            authentication: Authentication::Scram,
            acls: acls.clone(),
            quotas: quotas.clone(),
            secret: SecretState::Current,
        };
        (user, ExistingUser { password_matches: Some(true), acls, quotas })
    }

    #[test]
    fn password_is_stored_before_kafka_gets_it() {
        let (mut user, mut has) = alice();
        has.password_matches = Some(false);
        assert_eq!(plan_user(&user, Ok(&has), true), Step::Send(vec![SetPassword]));
        user.secret = SecretState::Outdated;
        assert_eq!(plan_user(&user, Ok(&has), true), Step::Send(vec![WriteSecret]));
    }

    #[test]
    fn rights_are_revoked_even_without_a_secret() {
        let (mut user, has) = alice();
        user.secret = SecretState::Impossible("why".into());
        assert_eq!(
            plan_user(&user, Ok(&has), true),
            user.entity.report(Reason::InvalidSpec, "why")
        );
        user.acls = [acl(4)].into();
        let requests = vec![AddAcls(vec![acl(4)]), RemoveAcls(vec![acl(3)])];
        assert_eq!(plan_user(&user, Ok(&has), true), Step::Send(requests));
    }

    #[test]
    fn old_name_loses_everything_before_it_is_forgotten() {
        let (mut user, has) = alice();
        let quotas = SetQuotas([("q".to_owned(), None)].into());
        let removal = Step::Send(vec![RemoveAcls(vec![acl(3)]), quotas, DeletePassword]);
        user.authentication = Authentication::Tls;
        assert_eq!(plan_user(&user, Ok(&has), true), removal);
        assert_eq!(plan_user(&user, Ok(&ExistingUser::default()), true), claim("CN=alice"));
        user.entity.is_deleted = true;
        assert_eq!(plan_user(&user, Ok(&has), true), removal);
        assert_eq!(plan_user(&user, Ok(&ExistingUser::default()), true), Step::Release);
    }

    #[test]
    fn secret_goes_with_its_user() {
        let (mut user, nothing) = (alice().0, ExistingUser::default());
        (user.entity.is_deleted, user.secret) = (true, SecretState::Outdated);
        assert_eq!(plan_user(&user, Ok(&nothing), true), Step::Send(vec![WriteSecret]));
        user.entity.is_deleted_before_cluster = true;
        assert_eq!(plan_user(&user, Ok(&nothing), true), Step::Release);
    }

    #[test]
    fn denial_stays_if_its_successor_is_refused() {
        let (denial, grant) = (Acl { permission: Acl::DENY, ..acl(3) }, acl(4));
        let left = RemoveAcls(vec![grant.clone(), denial]).without_lifted_denials();
        assert_eq!(left, RemoveAcls(vec![grant]));
    }

    #[test]
    fn unread_spec_revokes_nothing_until_it_is_deleted() {
        let (alice, has) = alice();
        let entity = Entity { is_too_large: true, ..alice.entity };
        let mut user = KafkaUser { entity, ..KafkaUser::default() };
        let step = plan_user(&user, Ok(&has), true);
        assert!(matches!(step, Step::Report(it) if it.reason == Reason::InvalidSpec));
        user.entity.is_deleted = true;
        assert!(matches!(plan_user(&user, Ok(&has), true), Step::Send(_)));
    }

    #[test]
    fn acls_without_an_authorizer_are_not_ready() {
        let (user, has) = alice();
        let reason = |has_authorizer| match plan_user(&user, Ok(&has), has_authorizer) {
            Step::Report(status) => Some(status.reason),
            _ => None,
        };
        assert_eq!([true, false].map(reason), [Reason::Completed, Reason::NotSupported].map(Some));
    }

    /// Tries each combination of what the user does, what Kafka has, and whether it checks ACLs.
    #[test]
    fn no_name_is_forgotten_while_kafka_has_something_for_it() {
        for bits in 0..64 {
            let [is_deleted, is_renamed, has_authorizer, password, acls, quotas] =
                [0, 1, 2, 3, 4, 5].map(|it| bits >> it & 1 == 1);
            let (mut user, mut has) = alice();
            user.entity.is_deleted = is_deleted;
            if is_renamed {
                user.authentication = Authentication::Tls;
            }
            has.password_matches.take_if(|_| !password);
            has.acls.retain(|_| acls);
            has.quotas.retain(|_, _| quotas);
            let step = plan_user(&user, Ok(&has), has_authorizer);
            let forgets = matches!(&step, Step::Report(it) if it.claim != user.entity.claim)
                || step == Step::Release;
            let is_due = (is_deleted || is_renamed) && has == ExistingUser::default();
            assert_eq!(forgets, is_due, "{bits:06b}: {step:?}");
        }
    }

    #[test]
    fn user_is_not_forgotten_while_kafka_keeps_its_acls() {
        let (mut user, has) = alice();
        user.entity.is_deleted = true;
        let has = ExistingUser { acls: has.acls, ..ExistingUser::default() };
        let step = plan_user(&user, Ok(&has), false);
        assert!(matches!(step, Step::Report(it) if it.claim == user.entity.claim));
        assert_eq!(plan_user(&user, Ok(&ExistingUser::default()), false), Step::Release);
    }
}
