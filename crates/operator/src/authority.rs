//! A cluster's two certificate authorities, in Secrets with Strimzi's names and keys.
//!
//! A renewal keeps the key and the name. So the old and the new certificate of an authority accept the same certificates, and nodes
//! and clients can change over in any order. Everything that an authority issues ends with it, and is issued again when it is renewed.

use crate::objects::is_set;
use crate::secrets::{Content, FORCE_RENEW, Secrets, file, random};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use serde_json::Value;
use std::time::Duration;
use x509_parser::pem::parse_x509_pem;

/// The key of an authority's certificate in a Secret.
pub const CERTIFICATE: &str = "ca.crt";
const KEY: &str = "ca.key";
const DAY: u64 = 24 * 60 * 60;
/// A certificate begins this many seconds early, because clocks differ.
const CLOCK_SKEW: u64 = 60 * 60;
const VALIDITY_DAYS_MAX: u64 = 36_500;

/// Whose certificates an authority issues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// Those of brokers.
    Cluster,
    /// Those of users.
    Clients,
}

/// An authority that can issue certificates.
pub struct Authority<'a> {
    purpose: Purpose,
    key: KeyPair,
    /// As PEM.
    pub certificate: &'a str,
    /// When the certificate ends, in seconds since 1970.
    pub ends: u64,
}

impl Purpose {
    fn name(self) -> &'static str {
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

    fn parameters(self) -> CertificateParams {
        let mut parameters = named(self.name());
        parameters.distinguished_name.push(DnType::OrganizationName, "Quorate");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        parameters
    }

    /// The Secret that has to be written next, if any. `kafka` is the resource's spec, and `now` is in seconds since 1970.
    pub fn next_secret(
        self,
        cluster: &str,
        kafka: &Value,
        secrets: &Secrets,
        now: u64,
    ) -> Result<Option<Content>, String> {
        let [key_name, name] = self.secrets(cluster);
        let content = |name: String, key: &str, text: String| {
            Some(Content { name, revision: now.to_string(), files: [(key.into(), text)].into() })
        };
        // A new key would lock out every client. So it is made only if nothing is left of the authority.
        if !secrets.contains_key(&key_name) && !secrets.contains_key(&name) {
            return Ok(content(key_name, KEY, KeyPair::generate().map_err(text)?.serialize_pem()));
        }
        let days = |field: &str| kafka[self.field()][field].as_u64().filter(|it| *it > 0);
        let validity = days("validityDays").unwrap_or(365).min(VALIDITY_DAYS_MAX);
        // A new certificate must not be due at once.
        let renewal = Some(days("renewalDays").unwrap_or(30)).filter(|it| *it < validity);
        let renewal = renewal.map_or(validity * DAY / 2, |it| it * DAY);
        if let Some(secret) = secrets.get(&name) {
            let is_due = self.load(cluster, secrets)?.ends <= now + renewal;
            if !is_due && !is_set(secret, FORCE_RENEW) {
                return Ok(None);
            }
        }
        let parameters = valid(self.parameters(), now, now + validity * DAY)?;
        let certificate = parameters.self_signed(&self.key(cluster, secrets)?).map_err(text)?;
        Ok(content(name, CERTIFICATE, certificate.pem()))
    }

    fn key(self, cluster: &str, secrets: &Secrets) -> Result<KeyPair, String> {
        let [name, other] = self.secrets(cluster);
        let key = secrets.get(&name).and_then(|it| KeyPair::from_pem(file(it, KEY)?).ok());
        key.ok_or_else(|| {
            format!(
                "the Secret {name} has no usable {KEY}. Restore it. Or delete it and {other} for a new authority, which no \
                 client trusts yet"
            )
        })
    }

    /// Reads the authority.
    pub fn load<'a>(self, cluster: &str, secrets: &'a Secrets) -> Result<Authority<'a>, String> {
        let (key, [key_name, name]) = (self.key(cluster, secrets)?, self.secrets(cluster));
        let read = || {
            let certificate = file(secrets.get(&name)?, CERTIFICATE)?;
            let (_, pem) = parse_x509_pem(certificate.as_bytes()).ok()?;
            let parsed = pem.parse_x509().ok()?;
            let is_own = parsed.subject().to_string() == format!("CN={}, O=Quorate", self.name())
                && *parsed.public_key().subject_public_key.data == *key.public_key_raw();
            let ends = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
            is_own.then_some((certificate, ends))
        };
        let (certificate, ends) = read().ok_or_else(|| {
            format!(
                "the Secret {name} has no {CERTIFICATE} that this operator made with the key in {key_name}. Other authorities are \
                 not supported. Delete it to get a new certificate"
            )
        })?;
        Ok(Authority { purpose: self, key, certificate, ends })
    }
}

impl Authority<'_> {
    /// A new certificate and its key, as PEM.
    pub fn issue(&self, name: &str, hosts: &[String], now: u64) -> Result<[String; 2], String> {
        let mut parameters = valid(named(name), now, self.ends)?;
        parameters.subject_alt_names =
            CertificateParams::new(hosts).map_err(text)?.subject_alt_names;
        parameters.use_authority_key_identifier_extension = true;
        parameters.extended_key_usages = vec![match self.purpose {
            Purpose::Cluster => ExtendedKeyUsagePurpose::ServerAuth,
            Purpose::Clients => ExtendedKeyUsagePurpose::ClientAuth,
        }];
        let key = KeyPair::generate().map_err(text)?;
        let issuer = Issuer::new(self.purpose.parameters(), &self.key);
        Ok([parameters.signed_by(&key, &issuer).map_err(text)?.pem(), key.serialize_pem()])
    }
}

fn named(name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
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
        assert_eq!(Purpose::Cluster.load("my", &secrets).unwrap().ends, NOW + 700 * DAY);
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
    fn lost_or_foreign_key_is_never_replaced() {
        let (mut secrets, mut other, kafka) = (Secrets::new(), Secrets::new(), json!({}));
        settle(&mut secrets, &kafka, NOW).unwrap();
        settle(&mut other, &kafka, NOW).unwrap();
        secrets.remove("my-cluster-ca");
        assert!(settle(&mut secrets, &kafka, NOW).unwrap_err().contains("no usable ca.key"));
        secrets.insert("my-cluster-ca".into(), other["my-cluster-ca"].clone());
        assert!(settle(&mut secrets, &kafka, NOW).unwrap_err().contains("not supported"));
    }
}
