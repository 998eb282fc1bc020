//! Finds what works today, and will fail after a restart or in a few weeks. The server looks when it starts and then every
//! minute, and `quorate migrate plan` looks before a node is replaced.

use crate::http::state::HttpState;
use crate::node_config::{authorizer_config, own_login};
use crate::telemetry::REPORT_AGAIN;
use quorate_base::{Incident, utc_text};
use quorate_config::ServerConfig;
use quorate_config::connection::{ClientAuth, Protocol, TlsSettings};
use quorate_controller::{AuthorizerConfig, Principal, controllers_are_denied};
use quorate_metadata::Image;
use quorate_security::dn;
use quorate_security::stores::load_keys;
use std::sync::Arc;
use std::time::Duration;

/// A certificate that expires within this time is reported.
const EXPIRES_SOON_MS: i64 = 14 * 24 * 3_600_000;
/// How long the first look waits for the metadata to be current. Without a leader, it never is.
const CATCH_UP: Duration = Duration::from_secs(10);

/// What is known from a node's file.
pub struct Risks {
    /// The authorizer, and the user as which this node calls the others, if there are both.
    login: Option<(AuthorizerConfig, Principal)>,
}

impl Risks {
    /// Reads the node's key store, if controllers log in with certificates.
    pub fn of(config: &ServerConfig) -> Risks {
        let authorizer = config.authorizer.as_ref().map(authorizer_config);
        Risks { login: authorizer.and_then(|it| Some((it, own_user(config)?))) }
    }

    /// Each risk, with cause and remedy. `expires_seconds` is the end of the node's first certificate.
    pub fn find(
        &self,
        image: &Image,
        expires_seconds: Option<i64>,
        now_ms: i64,
    ) -> Vec<(Incident, String)> {
        let denied =
            self.login.as_ref().and_then(|(it, user)| controllers_are_denied(it, user, image));
        let expires = expires_seconds.and_then(|it| expiring(it.saturating_mul(1000), now_ms));
        let all = [
            (Incident::ControllersDenied, denied),
            (Incident::BrokerRejected, unsupported_level(image)),
            (Incident::CertificateExpires, expires),
        ];
        all.into_iter().filter_map(|(kind, text)| Some((kind, text?))).collect()
    }

    /// Reports the risks of this process, until it ends.
    pub(crate) async fn keep_reporting(self, state: Arc<HttpState>) {
        let mut views = state.views();
        let _ = views.wait_for(Option::is_some).await;
        let caught_up =
            views.wait_for(|view| view.as_ref().is_some_and(|it| it.caught_up.is_some()));
        let _ = tokio::time::timeout(CATCH_UP, caught_up).await;
        loop {
            let expires = state.telemetry.certificates.first_ends_seconds();
            for (kind, message) in self.find(&state.image(), expires, state.now().wall_ms) {
                state.telemetry.incidents.report(kind, &message);
            }
            tokio::time::sleep(REPORT_AGAIN).await;
        }
    }
}

/// When the first certificate in a node's key stores expires, in seconds since 1970. Stores that are not on this machine are
/// left out.
pub fn first_certificate_expires(config: &ServerConfig) -> Option<i64> {
    let listeners = config.security.listeners.values().filter_map(|it| it.tls.as_ref());
    let all = listeners.chain(&config.security.outgoing.tls);
    all.filter_map(|it| dn::not_after_seconds(&certificate(it)?)).min()
}

fn certificate(tls: &TlsSettings) -> Option<Vec<u8>> {
    let keys = load_keys(tls.keys.as_ref()?, tls.key_password.as_ref()).ok()?;
    keys.chain.first().map(|it| it.to_vec())
}

/// The user that a controller with the same file would see. It is not known for tokens and tickets.
fn own_user(config: &ServerConfig) -> Option<Principal> {
    let outgoing = &config.security.outgoing;
    if outgoing.protocol != Protocol::Ssl {
        return own_login(outgoing).map(|it| it.user);
    }
    let listener = config.security.listeners.get(config.controller_listener_names.first()?)?;
    let listener = listener.tls.as_ref()?;
    if listener.client_auth == ClientAuth::None {
        return Some(Principal::anonymous());
    }
    let subject = dn::subject_of(&certificate(outgoing.tls.as_ref()?)?)?;
    Some(Principal::user(&listener.mapping.name(&subject)?))
}

fn expiring(expires_ms: i64, now_ms: i64) -> Option<String> {
    let verb = if expires_ms <= now_ms { "expired" } else { "expires" };
    (expires_ms < now_ms + EXPIRES_SOON_MS).then(|| {
        format!(
            "a certificate of this controller {verb} at {}. After that time, no node can open a new connection with it. Replace \
             the key store: Quorate reads it again without a restart",
            utc_text(expires_ms)
        )
    })
}

/// A registered broker that does not support the cluster's metadata.version.
fn unsupported_level(image: &Image) -> Option<String> {
    let version = image.metadata_version();
    image.cluster.brokers().find_map(|broker| {
        let (id, level) = (broker.id, version.level());
        let (min, max) = *broker.features.get("metadata.version")?;
        (!(min..=max).contains(&level)).then(|| {
            format!(
                "broker {id} supports metadata.version {min} to {max}, but the cluster has {level} ({version}), so it cannot \
                 register again. Upgrade the broker, or unregister it if it is gone"
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::records::register_broker_record::BrokerFeature;
    use quorate_protocol::records::{FeatureLevelRecord, RegisterBrokerRecord};

    #[test]
    fn old_broker_and_expiring_certificate_are_found() {
        let mut image = Image::empty();
        let level = |feature_level| FeatureLevelRecord {
            name: "metadata.version".into(),
            feature_level,
            ..Default::default()
        };
        let features = vec![BrokerFeature {
            name: "metadata.version".into(),
            min_supported_version: 1,
            max_supported_version: 21,
            ..Default::default()
        }];
        image.apply(&level(21).into()).unwrap();
        image
            .apply(&RegisterBrokerRecord { broker_id: 7, features, ..Default::default() }.into())
            .unwrap();
        let (risks, day) = (Risks { login: None }, 24 * 3_600);
        assert_eq!(risks.find(&image, Some(15 * day), 0), []);
        image.apply(&level(25).into()).unwrap();
        let found = risks.find(&image, Some(13 * day), 0);
        assert!(found[0].1.starts_with("broker 7 supports metadata.version 1 to 21"), "{found:?}");
        assert!(found[1].1.contains("expires at 1970-01-14"), "{found:?}");
    }
}
