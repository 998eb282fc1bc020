//! The requests about users that the operator sends to Kafka. Each can be repeated. All functions block.

use crate::secrets::random;
use quorate_client::{Admin, ClientError};
use quorate_metadata::ScramMechanism;
use quorate_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use quorate_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::delete_acls_request::DeleteAclsFilter;
use quorate_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest,
};
use quorate_reconciler::{Acl, UserRequest};
use quorate_security::sasl::Hash;
use std::collections::BTreeMap;

/// How often a password is hashed: Kafka's default.
pub const ITERATIONS: u16 = 4096;
/// A controller refuses a request that would write more than 10,000 records.
const ACLS_PER_REQUEST: usize = 1000;

/// Executes a request for the user with this name in Kafka.
pub fn send(
    admin: &mut Admin,
    user: &str,
    password: &str,
    request: UserRequest,
) -> Result<(), ClientError> {
    match request {
        UserRequest::SetPassword => set_password(admin, user, Some(password)),
        UserRequest::DeletePassword => set_password(admin, user, None),
        UserRequest::AddAcls(acls) => in_parts(acls, is_denial, |it| add_acls(admin, user, it)),
        UserRequest::RemoveAcls(acls) => {
            in_parts(acls, |it| !is_denial(it), |it| remove_acls(admin, user, it))
        }
        UserRequest::SetQuotas(quotas) => set_quotas(admin, user, &quotas),
        UserRequest::WriteSecret => Err(ClientError::Unexpected("Kafka has no Secrets".to_owned())),
    }
}

fn is_denial(acl: &Acl) -> bool {
    acl.permission == Acl::DENY
}

/// Sends the others only after Kafka has accepted all ACLs that come first. It executes the valid part of a request. So the user may
/// never do more between two requests than before or after all of them.
fn in_parts(
    acls: Vec<Acl>,
    is_first: fn(&Acl) -> bool,
    send: impl FnMut(&[Acl]) -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    let (first, others): (Vec<Acl>, Vec<Acl>) = acls.into_iter().partition(is_first);
    first.chunks(ACLS_PER_REQUEST).chain(others.chunks(ACLS_PER_REQUEST)).try_for_each(send)
}

fn set_password(admin: &mut Admin, user: &str, password: Option<&str>) -> Result<(), ClientError> {
    let (name, mechanism) = (user.into(), ScramMechanism::Sha512.number());
    let mut request = AlterUserScramCredentialsRequest::default();
    if let Some(password) = password {
        let salt = random::<24>().map_err(ClientError::Unexpected)?.to_vec();
        request.upsertions.push(ScramCredentialUpsertion {
            name,
            mechanism,
            iterations: ITERATIONS.into(),
            salted_password: Hash::Sha512.salted(password, &salt, ITERATIONS.into()).into(),
            salt: salt.into(),
            ..Default::default()
        });
    } else {
        request.deletions.push(ScramCredentialDeletion { name, mechanism, ..Default::default() });
    }
    admin.connection().call(request)?.results.iter().try_for_each(|it| {
        let what = || format!("change the password of {user}");
        ClientError::check(what, it.error_code, it.error_message.as_ref())
    })
}

fn add_acls(admin: &mut Admin, user: &str, acls: &[Acl]) -> Result<(), ClientError> {
    let creations = acls.iter().map(|it| AclCreation {
        resource_type: it.resource_type,
        resource_name: it.resource_name.as_str().into(),
        resource_pattern_type: it.pattern_type,
        principal: format!("User:{user}").as_str().into(),
        host: it.host.as_str().into(),
        operation: it.operation,
        permission_type: it.permission,
        ..Default::default()
    });
    let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
    admin.connection().call(request)?.results.iter().try_for_each(|it| {
        ClientError::check(
            || format!("add ACLs of {user}"),
            it.error_code,
            it.error_message.as_ref(),
        )
    })
}

fn remove_acls(admin: &mut Admin, user: &str, acls: &[Acl]) -> Result<(), ClientError> {
    let filters = acls.iter().map(|it| DeleteAclsFilter {
        resource_type_filter: it.resource_type,
        resource_name_filter: Some(it.resource_name.as_str().into()),
        pattern_type_filter: it.pattern_type,
        principal_filter: Some(format!("User:{user}").as_str().into()),
        host_filter: Some(it.host.as_str().into()),
        operation: it.operation,
        permission_type: it.permission,
        ..Default::default()
    });
    let request = DeleteAclsRequest { filters: filters.collect(), ..Default::default() };
    admin.connection().call(request)?.filter_results.iter().try_for_each(|it| {
        ClientError::check(
            || format!("remove ACLs of {user}"),
            it.error_code,
            it.error_message.as_ref(),
        )
    })
}

fn set_quotas(
    admin: &mut Admin,
    user: &str,
    quotas: &BTreeMap<String, Option<f64>>,
) -> Result<(), ClientError> {
    let ops = quotas.iter().map(|(name, value)| OpData {
        key: name.as_str().into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..Default::default()
    });
    let (entity_type, entity_name) = ("user".into(), Some(user.into()));
    let entity = vec![EntityData { entity_type, entity_name, ..Default::default() }];
    let entries = vec![EntryData { entity, ops: ops.collect(), ..Default::default() }];
    let request = AlterClientQuotasRequest { entries, ..Default::default() };
    admin.connection().call(request)?.entries.iter().try_for_each(|it| {
        ClientError::check(
            || format!("change quotas of {user}"),
            it.error_code,
            it.error_message.as_ref(),
        )
    })
}

#[cfg(test)]
#[test]
fn many_acls_are_sent_in_parts_with_the_denials_first() {
    const ALLOW: i8 = 3;
    const DENY: i8 = Acl::DENY;
    let acl = |number: usize| Acl {
        permission: [ALLOW, DENY][number % 2],
        resource_type: 2,
        resource_name: number.to_string(),
        pattern_type: 3,
        host: "*".to_owned(),
        operation: 3,
    };
    let mut sent = Vec::new();
    let send = |part: &[Acl]| {
        assert!(part.len() <= 10_000);
        sent.extend(part.iter().map(|it| it.permission));
        Ok(())
    };
    in_parts((0..12_000).map(acl).collect(), is_denial, send).unwrap();
    assert_eq!(sent, [[DENY; 6000], [ALLOW; 6000]].concat());
}

#[cfg(test)]
#[test]
fn nothing_is_allowed_after_a_refused_denial() {
    let acls = [3, Acl::DENY].map(|permission| Acl { permission, ..Acl::default() });
    let mut sent = Vec::new();
    let refuse = |part: &[Acl]| {
        sent.extend(part.iter().map(is_denial));
        Err(ClientError::Unexpected("refused".to_owned()))
    };
    assert!(in_parts(acls.into(), is_denial, refuse).is_err());
    assert_eq!(sent, [true]);
}
