//! A cluster's two certificate authorities, in Secrets with Strimzi's names and keys. This operator, Strimzi or a user made them.
//!
//! A renewal keeps the key and the name. So the old and the new certificate of an authority accept the same certificates, and nodes
//! and clients can change over in any order. Nothing outlasts its authority, and everything is issued again when that is renewed.

use crate::certificate::{Certificate, Key, store};
use crate::identities::trusted;
use crate::objects::{annotation, is_set};
use crate::secrets::{Content, FORCE_RENEW, Secrets, file, password, random};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use serde_json::Value;
use std::time::Duration;

/// The key of an authority's certificate in a Secret.
pub const CERTIFICATE: &str = "ca.crt";
/// The organization in the names of authorities, nodes and operators.
pub const ORGANIZATION: &str = "io.strimzi";
/// The annotation that counts the keys of an authority.
pub const KEY_GENERATION: &str = "strimzi.io/ca-key-generation";
/// The annotation that counts its certificates.
const GENERATION: &str = "strimzi.io/ca-cert-generation";
const KEY: &str = "ca.key";
const DAY: u64 = 24 * 60 * 60;
/// A certificate begins this many seconds early, because clocks differ.
pub const CLOCK_SKEW: u64 = 60 * 60;
const VALIDITY_DAYS_MAX: u64 = 36_500;

/// Whose certificates an authority issues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// Those of nodes, the balancer and the operator.
    Cluster,
    /// Those of users.
    Clients,
}

/// An authority that can issue certificates.
pub struct Authority<'a> {
    purpose: Purpose,
    key_secret: String,
    key: Option<&'a str>,
    /// In seconds: how long a certificate lasts, and how long before its end it is renewed.
    periods: [u64; 2],
    /// Its certificate, and those of its own issuers, as PEM.
    pub chain: &'a str,
    /// The first of those.
    pub certificate: Certificate,
    /// Strimzi's number of that certificate.
    pub generation: &'a str,
}

impl Purpose {
    /// Its part of the names of Secrets and files.
    pub fn name(self) -> &'static str {
        match self {
            Purpose::Cluster => "cluster-ca",
            Purpose::Clients => "clients-ca",
        }
    }

    /// The names of the Secrets with the key and with the certificate.
    pub fn secrets(self, cluster: &str) -> [String; 2] {
        ["", "-cert"].map(|end| format!("{cluster}-{}{end}", self.name()))
    }

    /// The field of the `Kafka` resource's spec.
    pub fn field(self) -> &'static str {
        match self {
            Purpose::Cluster => "clusterCa",
            Purpose::Clients => "clientsCa",
        }
    }

    /// The Secret that has to be written next, if any. `kafka` is the resource's spec, and `now` is in seconds since 1970. It fails if
    /// the authority cannot issue certificates. The content of a user's own authority never changes.
    pub fn next_secret(
        self,
        cluster: &str,
        kafka: &Value,
        secrets: &Secrets,
        now: u64,
    ) -> Result<Option<Content>, String> {
        let [key_name, name] = self.secrets(cluster);
        let (key, old) = (secrets.get(&key_name), secrets.get(&name));
        let is_owned = kafka[self.field()]["generateSecretOwnerReference"] != false;
        let mut kept = [key, old].into_iter().flatten().filter(|_| !is_owned);
        if let Some(content) = kept.find_map(Content::without_owner) {
            return Ok(Some(content));
        }
        if kafka[self.field()]["generateCertificateAuthority"] == false {
            let authority = self.load(cluster, kafka, secrets)?;
            authority.key()?;
            return match authority.certificate.ends > now {
                true => Ok(None),
                false => {
                    Err(format!("your certificate in the Secret {name} has expired. Renew it"))
                }
            };
        }
        let empty = |name: String| {
            let mut content = Content::new(name);
            content.is_owned = is_owned;
            content
        };
        // A new key would lock out every client. So it is made only if nothing is left of the authority.
        if key.is_none() && old.is_none() {
            let key = KeyPair::generate().map_err(text)?.serialize_pem();
            return Ok(Some(empty(key_name).with(KEY, key).marked(KEY_GENERATION, "0")));
        }
        let [validity, renewal] = periods(&kafka[self.field()]);
        let (mut parameters, key, generation) = match old {
            None => {
                let number = key.and_then(|it| annotation(it, KEY_GENERATION)).unwrap_or("0");
                let new = named(Some(ORGANIZATION), &format!("{} v{number}", self.name()));
                let key = parse_key(&key_name, key.and_then(|it| file(it, KEY)))?;
                let mut known =
                    Certificate::all(trusted(cluster, self, secrets).unwrap_or_default());
                let deleted = known.find(|it| key.belongs_to(it));
                (deleted.as_ref().map_or(new, same_as), key, 0)
            }
            Some(secret) => {
                let authority = self.load(cluster, kafka, secrets)?;
                let key = authority.key()?;
                let own = &authority.certificate;
                if own.ends > now + renewal
                    && !is_from_the_future(own, now)
                    && !is_set(secret, FORCE_RENEW)
                {
                    return Ok(None);
                }
                let generation =
                    authority.generation.parse().map_or(1, |it: u32| it.wrapping_add(1));
                (same_as(&authority.certificate), key, generation)
            }
        };
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let pem = valid(parameters, now, now + validity)?.self_signed(&key).map_err(text)?.pem();
        let known = old.and_then(|it| file(it, "ca.password"));
        let password = known.map_or_else(password, |it| Ok(it.to_owned()))?;
        let content = empty(name).with("ca.p12", store(CERTIFICATE, &pem, None, &password)?);
        let content = content.with("ca.password", password).with(CERTIFICATE, pem);
        Ok(Some(content.marked(GENERATION, &generation.to_string())))
    }

    /// Reads the authority's certificate. Its key is read when it is needed.
    pub fn load<'a>(
        self,
        cluster: &str,
        kafka: &Value,
        secrets: &'a Secrets,
    ) -> Result<Authority<'a>, String> {
        let [key_secret, name] = self.secrets(cluster);
        let read = || {
            let secret = secrets.get(&name)?;
            let chain = file(secret, CERTIFICATE)?;
            Some((chain, Certificate::first(chain)?, annotation(secret, GENERATION).unwrap_or("0")))
        };
        let (chain, certificate, generation) = read().ok_or_else(|| {
            format!(
                "no Secret {name} has a certificate in {CERTIFICATE}, and the labels strimzi.io/cluster={cluster} and \
                 strimzi.io/kind=Kafka. If the authority is your own, add that"
            )
        })?;
        let key = secrets.get(&key_secret).and_then(|it| file(it, KEY));
        let periods = periods(&kafka[self.field()]);
        Ok(Authority { purpose: self, key_secret, key, periods, chain, certificate, generation })
    }
}

/// In seconds: `validityDays` and `renewalDays` of an authority or a user.
fn periods(spec: &Value) -> [u64; 2] {
    let days = |field: &str| spec[field].as_u64().filter(|it| *it > 0);
    let validity = days("validityDays").unwrap_or(365).min(VALIDITY_DAYS_MAX);
    // A new certificate must not be due at once.
    let renewal = Some(days("renewalDays").unwrap_or(30)).filter(|it| *it < validity);
    [validity * DAY, renewal.map_or(validity * DAY / 2, |it| it * DAY)]
}

impl Authority<'_> {
    /// The same authority with the periods in a user's `spec.authentication`. Those of the authority fill in for a missing one.
    pub fn for_user(self, login: &Value) -> Self {
        let [validity, renewal] = self.periods.map(|it| it / DAY);
        let (own_validity, own_renewal) = (&login["validityDays"], &login["renewalDays"]);
        if own_validity.is_null() && own_renewal.is_null() {
            return self;
        }
        let spec = serde_json::json!({
            "validityDays": own_validity.as_u64().unwrap_or(validity),
            "renewalDays": own_renewal.as_u64().unwrap_or(renewal),
        });
        Authority { periods: periods(&spec), ..self }
    }

    fn key(&self) -> Result<Key, String> {
        let name = &self.key_secret;
        let key = parse_key(name, self.key)?;
        if !key.belongs_to(&self.certificate) {
            return Err(format!(
                "the key in the Secret {name} does not belong to the first certificate in {name}-cert. Restore the one that has changed"
            ));
        }
        Ok(key)
    }

    /// Whether a certificate comes from this authority, and a new one is not due or would end no later.
    pub fn keeps(&self, issued: &Certificate, now: u64) -> bool {
        let is_due = issued.ends <= now + self.periods[1] && issued.ends < self.certificate.ends;
        issued.is_issued_by(&self.certificate) && !is_due && !is_from_the_future(issued, now)
    }

    /// Its chain as PEM, without the certificates that do not continue it. Java refuses a key store with those.
    pub fn issuers(&self) -> String {
        let (mut last, mut pem) = (self.certificate.clone(), self.certificate.pem());
        for next in Certificate::all(self.chain).skip(1) {
            if last.is_issued_by(&next) && !last.is_issued_by(&last) {
                pem += &next.pem();
                last = next;
            }
        }
        pem
    }

    /// A new certificate and its key, as PEM.
    pub fn issue(&self, name: &str, hosts: &[String], now: u64) -> Result<[String; 2], String> {
        let is_internal = self.purpose == Purpose::Cluster;
        let ends = self.certificate.ends.min(now + self.periods[0]);
        let mut parameters = valid(named(is_internal.then_some(ORGANIZATION), name), now, ends)?;
        parameters.subject_alt_names =
            CertificateParams::new(hosts).map_err(text)?.subject_alt_names;
        parameters.use_authority_key_identifier_extension = self.certificate.key_id.is_some();
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !hosts.is_empty() {
            parameters.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate().map_err(text)?;
        let issuer = Issuer::new(same_as(&self.certificate), self.key()?);
        let pem = parameters.signed_by(&key, &issuer).map_err(text)?.pem();
        let secret = &self.key_secret;
        let issued = Certificate::first(&pem).filter(|it| it.is_issued_by(&self.certificate)).ok_or_else(|| {
            format!("the name of the authority in {secret}-cert repeats an attribute, or has a rare encoding. That is not supported")
        })?;
        // An authority that has expired is renewed or reported elsewhere.
        if is_internal && ends > now {
            issued.verify(&self.certificate, now).map_err(|why| {
                format!("nodes would refuse certificates from the authority in {secret}-cert: {why}. Put the former one back, or use another one")
            })?;
        }
        Ok([pem, key.serialize_pem()])
    }
}

/// The name and the key id of an authority, which a renewal keeps, and which each issued certificate repeats.
fn same_as(authority: &Certificate) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = authority.name.clone();
    if let Some(id) = &authority.key_id {
        parameters.key_identifier_method = KeyIdMethod::PreSpecified(id.clone());
    }
    parameters
}

/// Whether the clock of its issuer was far ahead. Nobody accepts it until then.
fn is_from_the_future(certificate: &Certificate, now: u64) -> bool {
    certificate.begins > now + CLOCK_SKEW
}

fn parse_key(secret: &str, pem: Option<&str>) -> Result<Key, String> {
    pem.and_then(Key::parse).ok_or_else(|| {
        format!(
            "the Secret {secret} has no usable {KEY}. Restore it. Or delete it and {secret}-cert for a new authority, which no \
             client trusts yet"
        )
    })
}

/// Kafka prints a name from its end: `CN=NAME,O=ORGANIZATION`.
fn named(organization: Option<&str>, name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    if let Some(organization) = organization {
        parameters.distinguished_name.push(DnType::OrganizationName, organization);
    }
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters
}

fn valid(mut it: CertificateParams, now: u64, ends: u64) -> Result<CertificateParams, String> {
    let time = |seconds| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    (it.not_before, it.not_after) = (time(now.saturating_sub(CLOCK_SKEW)), time(ends));
    it.serial_number = Some(random::<16>()?.to_vec().into());
    Ok(it)
}

fn text(error: rcgen::Error) -> String {
    format!("cannot make a certificate: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const NOW: u64 = 1_800_000_000;

    /// Writes Secrets until none is due, and returns their names.
    fn settle(secrets: &mut Secrets, kafka: &Value, now: u64) -> Result<Vec<String>, String> {
        let mut names = Vec::new();
        while let Some(next) = Purpose::Cluster.next_secret("my", kafka, secrets, now)? {
            let name = next.name.clone();
            secrets.insert(name.clone(), next.into_secret(secrets.get(&name)));
            names.push(name);
            assert!(names.len() <= 2, "it never ends");
        }
        Ok(names)
    }

    #[test]
    fn authority_is_renewed_in_time_and_keeps_its_key() {
        let (mut secrets, kafka) = (Secrets::new(), json!({}));
        let mut written = |days: u64| settle(&mut secrets, &kafka, NOW + days * DAY).unwrap();
        assert_eq!(written(0), ["my-cluster-ca", "my-cluster-ca-cert"]);
        assert!(written(334).is_empty());
        assert_eq!(written(335), ["my-cluster-ca-cert"]);
        let renewed = Purpose::Cluster.load("my", &kafka, &secrets).unwrap();
        assert_eq!((renewed.certificate.ends, renewed.generation), (NOW + 700 * DAY, "1"));
    }

    #[test]
    fn running_authority_can_be_made_to_outlive_its_cluster() {
        let mut secrets = Secrets::new();
        settle(&mut secrets, &json!({}), NOW).unwrap();
        let owners = json!([{ "apiVersion": "v1", "kind": "Kafka", "name": "my", "uid": "1" }]);
        for it in secrets.values_mut() {
            it.metadata.owner_references = serde_json::from_value(owners.clone()).unwrap();
        }
        let mut expected = secrets.clone();
        assert!(settle(&mut secrets, &json!({}), NOW).unwrap().is_empty());
        let kafka = json!({ "clusterCa": { "generateSecretOwnerReference": false } });
        settle(&mut secrets, &kafka, NOW).unwrap();
        expected.values_mut().for_each(|it| it.metadata.owner_references = Some(Vec::new()));
        assert_eq!(secrets, expected);
    }

    #[test]
    fn strange_periods_cause_no_endless_renewal() {
        for (validity, renewal) in [(1, 30), (30, 30), (0, 0), (u64::MAX, u64::MAX)] {
            let kafka =
                json!({ "clusterCa": { "validityDays": validity, "renewalDays": renewal } });
            assert_eq!(settle(&mut Secrets::new(), &kafka, NOW).unwrap().len(), 2);
        }
    }

    #[test]
    fn user_has_periods_of_its_own() {
        let (mut secrets, kafka) = (Secrets::new(), json!({ "clusterCa": { "renewalDays": 100 } }));
        settle(&mut secrets, &kafka, NOW).unwrap();
        // The day on which a new certificate ends, and the first one on which it is due.
        let days = |login: Value| {
            let authority = Purpose::Cluster.load("my", &kafka, &secrets).unwrap().for_user(&login);
            let issued = Certificate::first(&authority.issue("a", &[], NOW).unwrap()[0]).unwrap();
            (
                (issued.ends - NOW) / DAY,
                (0..365).find(|it| !authority.keeps(&issued, NOW + it * DAY)),
            )
        };
        assert_eq!(days(json!({ "validityDays": 9, "renewalDays": 2 })), (9, Some(7)));
        assert_eq!(days(json!({ "validityDays": 200 })), (200, Some(100)));
        assert_eq!(days(json!({ "validityDays": 2, "renewalDays": 9 })), (2, Some(1)));
        assert_eq!(days(json!({ "validityDays": u64::MAX })), (365, None));
    }

    #[test]
    fn lost_or_foreign_key_is_never_replaced() {
        let (mut secrets, mut other, kafka) = (Secrets::new(), Secrets::new(), json!({}));
        settle(&mut secrets, &kafka, NOW).unwrap();
        settle(&mut other, &kafka, NOW).unwrap();
        secrets.remove("my-cluster-ca");
        assert!(settle(&mut secrets, &kafka, NOW).unwrap_err().contains("no usable ca.key"));
        secrets.insert("my-cluster-ca".into(), other["my-cluster-ca"].clone());
        assert!(settle(&mut secrets, &kafka, NOW).unwrap_err().contains("does not belong"));
    }

    #[test]
    fn users_own_authority_is_never_written() {
        let own =
            json!({ "clusterCa": { "generateCertificateAuthority": false, "validityDays": 90 } });
        let mut secrets = Secrets::new();
        assert!(settle(&mut secrets, &own, NOW).unwrap_err().contains("strimzi.io/kind=Kafka"));
        settle(&mut secrets, &json!({}), NOW).unwrap();
        assert!(settle(&mut secrets, &own, NOW + 364 * DAY).unwrap().is_empty());
        assert!(settle(&mut secrets, &own, NOW + 365 * DAY).unwrap_err().contains("has expired"));

        // What it issues lasts `validityDays`, and is renewed only if that helps.
        let authority = Purpose::Cluster.load("my", &own, &secrets).unwrap();
        let is_kept = |issued: u64, today: u64| {
            let [pem, _] = authority.issue("a", &[], NOW + issued * DAY).unwrap();
            authority.keeps(&Certificate::first(&pem).unwrap(), NOW + today * DAY)
        };
        assert!(is_kept(0, 59) && !is_kept(0, 60) && is_kept(300, 364));
    }
}
