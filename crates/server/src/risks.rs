//! Finds settings and credentials that work now, but will fail after a restart or within a few weeks. The server looks
//! when it starts and then
//! regularly, and `quorate migrate plan` looks before a node is replaced.

use crate::driver::meter::CoreView;
use crate::http::state::HttpState;
use crate::net::first_tickets;
use crate::node_config::{authorizer_config, own_login};
use crate::telemetry::{DiskJobs, REPORT_AGAIN};
use quorate_base::{Incident, NodeId, Time, utc_text};
use quorate_config::ServerConfig;
use quorate_config::connection::{ClientAuth, Protocol, TlsSettings};
use quorate_controller::{AuthorizerConfig, Principal, controllers_are_denied};
use quorate_metadata::{Acls, Image};
use quorate_security::kerberos::TicketSource;
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::stores::{KeyMaterial, Side, StoreSource};
use quorate_security::{dn, tls};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// A certificate or a principal that expires within this time is reported.
const EXPIRES_SOON_MS: i64 = 14 * 24 * 3_600_000;
/// How long the first check waits for the metadata to be current. Without a leader, it never becomes current.
const CATCH_UP: Duration = Duration::from_secs(10);
/// The broker of a combined node has this long to register for the first time.
const BROKER_REGISTERS_WITHIN: Duration = Duration::from_secs(90);
/// The pause between two checks. A risk is reported this often only if it changes.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// The user for the subject of a certificate, if a mapping rule matches.
type UserOfSubject = Box<dyn Fn(&str) -> Option<Principal> + Send + Sync>;

/// What is known from a node's file, and from its login.
#[derive(Default)]
pub struct Risks {
    authorizer: Option<AuthorizerConfig>,
    /// The user as which this node calls the others, unless a token names it.
    user: Option<Principal>,
    /// Finds the user of a certificate, which can be renewed.
    certificate_user: Option<UserOfSubject>,
    /// The claim of a token that names the user.
    subject_claim: String,
    /// The hosts of the controllers in the file.
    hosts: Vec<String>,
    /// The name of the listener at which controllers call each other.
    listener: String,
    login: Arc<ClientSecurity>,
    /// This node, and the result of [`store_settings`].
    stores: Option<(NodeId, BTreeMap<String, String>)>,
    /// Only the leader's settings count, so a difference shows only after a failover. `quorate status` compares these.
    pub(crate) shared_settings: BTreeMap<String, String>,
    /// The last result of [`Risks::denied`], with its ACLs and user. Anybody can ask for it at `/readyz`.
    denial: Mutex<Option<(Acls, Principal, Option<String>)>>,
}

impl Risks {
    /// For a running node. Reads its key store, if controllers log in with certificates, and starts to fetch its tickets:
    /// followers first connect to each other in an election, which must not depend on a KDC.
    pub(crate) fn of(config: &ServerConfig, login: Arc<ClientSecurity>) -> Risks {
        let voters = config.static_voters.iter().map(|it| &it.host);
        let hosts: Vec<String> =
            voters.chain(config.bootstrap_servers.iter().map(|(host, _)| host)).cloned().collect();
        hosts.iter().for_each(|host| login.prepare_login(host));
        let sasl = config.security.outgoing.sasl.as_ref();
        Risks {
            authorizer: config.authorizer.as_ref().map(authorizer_config),
            user: config.authorizer.as_ref().and_then(|_| own_user(config)),
            certificate_user: certificate_user(config),
            subject_claim: sasl.map(|it| it.oauth.subject_claim.clone()).unwrap_or_default(),
            hosts,
            listener: config.controller_listener_names.first().cloned().unwrap_or_default(),
            login,
            stores: Some((config.node_id, store_settings(config))),
            shared_settings: shared_settings(config),
            denial: Mutex::default(),
        }
    }

    /// For a command. Waits for the node's token or ticket, if this machine has what that needs.
    pub fn of_file(config: &ServerConfig) -> Risks {
        let without_tls = OutgoingSettings { tls: None, ..config.security.outgoing.clone() };
        let risks =
            Risks::of(config, Arc::new(ClientSecurity::load(&without_tls).unwrap_or_default()));
        if let Some(host) = risks.hosts.first() {
            // Without them, only the file is checked.
            let _ = risks.login.begin_login(host);
        }
        risks
    }

    /// Each risk, with cause and remedy. `expires_seconds` is the end of the node's first certificate.
    pub fn find(
        &self,
        image: &Image,
        expires_seconds: Option<i64>,
        now_ms: i64,
    ) -> Vec<(Incident, String)> {
        let expires = expires_seconds.and_then(|it| expiring(it.saturating_mul(1000), now_ms));
        let all = [
            (Incident::ControllersDenied, self.denied(image).map(|(_, why)| why)),
            (Incident::BrokerRejected, unsupported_level(image)),
            (Incident::StoreIgnored, self.ignored_store(image)),
            (Incident::CertificateExpires, expires),
            (Incident::CertificateExpires, self.expiring_token(now_ms)),
            (Incident::CertificateExpires, self.expiring_principal(now_ms)),
        ];
        all.into_iter().filter_map(|(kind, text)| Some((kind, text?))).collect()
    }

    /// How many ACLs this node does not apply, because it has no authorizer.
    pub(crate) fn ignored_acls(&self, image: &Image) -> usize {
        if self.authorizer.is_none() { image.acls.len() } else { 0 }
    }

    /// The user of the controllers and the explanation, if this node's authorizer denies that user.
    pub(crate) fn denied(&self, image: &Image) -> Option<(Principal, String)> {
        let (authorizer, user) = (self.authorizer.as_ref()?, self.current_user()?);
        let mut last = self.denial.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|(acls, of, _)| !acls.is_same(&image.acls) || *of != user);
        let (.., why) = last.get_or_insert_with(|| {
            (image.acls.clone(), user.clone(), controllers_are_denied(authorizer, &user, image))
        });
        Some((user, why.clone()?))
    }

    /// This node's user, if its own `quorate.controller.principals` lacks it.
    pub(crate) fn unlisted_user(&self) -> Option<Principal> {
        let authorizer = self.authorizer.as_ref()?;
        self.current_user().filter(|it| !authorizer.may_be_controller(it))
    }

    /// The user as which this node calls the others, if that is known. Without an authorizer, it usually is not.
    pub fn current_user(&self) -> Option<Principal> {
        let of_token = || {
            let subject = self.login.token()?.claim(&self.subject_claim)?;
            Some(Principal::user(quorate_config::trimmed(&subject)))
        };
        let of_certificate =
            || self.certificate_user.as_ref()?(&self.login.tls.as_ref()?.subject()?);
        of_certificate().or_else(|| self.user.clone()).or_else(of_token)
    }

    /// Kafka switches to the stores of a dynamic setting. A client that was removed in that way could log in here.
    fn ignored_store(&self, image: &Image) -> Option<String> {
        let (id, in_file) = self.stores.as_ref()?;
        let (name, _) = in_file.iter().find(|(name, used)| {
            image.configs.node_value(*id, name).is_some_and(|it| it.trim() != used.trim())
        })?;
        Some(format!(
            "the dynamic setting {name} of node {id} differs from its file. Quorate uses only the stores in the file, so other \
             certificates may be in use or trusted than you expect. Put that value into the file and restart the node, or delete the dynamic setting"
        ))
    }

    /// Why a restart with the same settings would leave this controller without a token that works.
    pub(crate) fn rejected_token(&self) -> Option<String> {
        self.login.token()?.rejection()
    }

    /// The voters whose hosts have rejected the newest token.
    pub(crate) fn rejecting_voters(&self, view: &CoreView) -> Vec<NodeId> {
        let rejects = |host: &str| self.login.token().is_some_and(|it| it.is_rejected_by(host));
        let voters = view.node.quorum.voters.iter();
        voters
            .filter(|it| it.listeners.iter().any(|at| rejects(&at.host)))
            .map(|it| it.key.id)
            .collect()
    }

    pub(crate) fn expiring_token(&self, now_ms: i64) -> Option<String> {
        let ends_ms = self.login.token()?.overdue(now_ms / 1000)?.saturating_mul(1000);
        Some(format!(
            "the token of this controller {}, and there is no newer one. After that time, new connections to other controllers fail. \
             Check what provides sasl.oauthbearer.token.endpoint.url",
            expires_at(ends_ms, now_ms)
        ))
    }

    fn expiring_principal(&self, now_ms: i64) -> Option<String> {
        let tickets = self.login.tickets()?;
        let (principal, ends) = self.hosts.iter().find_map(|host| tickets.client_ends(host))?;
        let ends_ms = ends.saturating_mul(1000);
        (ends_ms < now_ms + EXPIRES_SOON_MS).then(|| {
            format!(
                "the Kerberos principal {principal}, or its key, {}. After that time, this controller gets no tickets. Ask the KDC's \
                 administrator to extend it, or for a new keytab",
                expires_at(ends_ms, now_ms)
            )
        })
    }

    /// Open connections need no ticket, so nothing else shows that the next election would fail.
    pub(crate) fn not_renewed(&self, view: &CoreView) -> Option<String> {
        // All hosts are asked, so that their tickets count as needed.
        let listeners = view.node.quorum.voters.iter().flat_map(|it| &it.listeners);
        let why = listeners.filter_map(|it| self.login.renewal_failure(&it.host)).min()?;
        Some(format!(
            "this controller cannot renew its ticket or token: {why}. Once it has expired, its calls to other controllers fail, \
             and the quorum can lose its leader. Repair that before you restart a controller. If the repair is a new setting, \
             begin with the followers, and ask `quorate quorum safe-to-stop ID --config FILE` on their machines"
        ))
    }

    fn of_process(&self, state: &HttpState) -> Vec<(Incident, String)> {
        let (telemetry, image) = (&state.telemetry, state.image());
        let mut found =
            self.find(&image, telemetry.certificates.first_ends_seconds(), state.now().wall_ms);
        let snapshot = hanging_snapshot(&telemetry.snapshot_writes, state.now().time);
        found.extend(snapshot.map(|it| (Incident::SnapshotFails, it)));
        let Some(view) = state.view() else { return found };
        first_tickets::prepare(&self.login, &view.node.quorum.voters, &self.listener);
        found.extend(self.not_renewed(&view).map(|it| (Incident::LoginRefused, it)));
        let namesake =
            broker_with_own_id(state.identity.node_id, &image).filter(|_| view.caught_up.is_some());
        found.extend(namesake.map(|it| (Incident::DuplicateNode, it)));
        let broker = telemetry.supervised_broker.get().filter(|_| view.caught_up.is_some());
        let missing = broker.and_then(|id| missing_broker(*id, &image, telemetry.uptime()));
        found.extend(missing.map(|it| (Incident::BrokerRejected, it)));
        found
    }

    /// Reports the risks of this process, until it ends.
    pub(crate) async fn keep_reporting(self: Arc<Risks>, state: Arc<HttpState>) {
        let _ = state.views().wait_for(Option::is_some).await;
        let catches_up = |within| {
            let mut views = state.views();
            async move {
                let caught_up =
                    views.wait_for(|it| it.as_ref().is_some_and(|it| it.caught_up.is_some()));
                tokio::time::timeout(within, caught_up).await.is_ok()
            }
        };
        let mut is_current = catches_up(CATCH_UP).await;
        let mut was_not_renewed = false;
        loop {
            let found = self.of_process(&state);
            let incidents = &state.telemetry.incidents;
            // Only this task reports these, so it knows when they are over.
            for kind in
                [Incident::ControllersDenied, Incident::StoreIgnored, Incident::CertificateExpires]
            {
                if found.iter().all(|(it, _)| *it != kind) {
                    incidents.end(kind);
                }
            }
            // Refused logins have the same kind. If they last, they are reported again.
            let is_not_renewed = found.iter().any(|(kind, _)| *kind == Incident::LoginRefused);
            if std::mem::replace(&mut was_not_renewed, is_not_renewed) && !is_not_renewed {
                incidents.end(Incident::LoginRefused);
            }
            found.iter().for_each(|(kind, message)| incidents.report(*kind, message));
            if is_current {
                // The first token or ticket may arrive after the first check, so check again as soon as there is news.
                let began = state.now().time;
                while state.now().time.since(began) < REPORT_AGAIN {
                    tokio::time::sleep(LOOK_AGAIN).await;
                    if self.of_process(&state) != found {
                        break;
                    }
                }
            } else {
                is_current = catches_up(REPORT_AGAIN).await;
            }
        }
    }
}

/// When the first certificate in a node's key stores expires, in seconds since 1970. Stores that are not on this machine are
/// left out.
pub fn first_certificate_expires(config: &ServerConfig) -> Option<i64> {
    let listeners = config.security.listeners.values().filter_map(|it| it.tls.as_ref());
    let all = listeners
        .map(|it| (it, Side::Server))
        .chain(config.security.outgoing.tls.iter().map(|it| (it, Side::Client)));
    all.filter_map(|(it, side)| tls::expires_seconds(&keys(it, side)?.chain, it)).min()
}

/// The dynamic settings that could name the stores of the listeners, each with the value that the file gives it.
fn store_settings(config: &ServerConfig) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for (listener, security) in &config.security.listeners {
        let Some(tls) = &security.tls else { continue };
        for (source, store, inline) in [
            (&tls.keys, "keystore", "certificate.chain"),
            (&tls.trust, "truststore", "certificates"),
        ] {
            let (path, text) = match source {
                Some(StoreSource::File { path, .. }) => (path.display().to_string(), String::new()),
                Some(StoreSource::Inline { certificates, .. }) => {
                    (String::new(), certificates.clone())
                }
                None => Default::default(),
            };
            let prefix = format!("listener.name.{}.ssl.{store}", listener.to_lowercase());
            all.extend([
                (format!("{prefix}.location"), path),
                (format!("{prefix}.{inline}"), text),
            ]);
        }
    }
    all
}

fn hanging_snapshot(writes: &DiskJobs, now: Time) -> Option<String> {
    (writes.longest(now) > Duration::from_secs(60)).then(|| {
        "a snapshot has taken more than a minute. Until it is written, no old file is deleted. Check the disk".to_owned()
    })
}

fn shared_settings(config: &ServerConfig) -> BTreeMap<String, String> {
    let listed = |users: &[(String, String)]| {
        let users: BTreeSet<String> =
            users.iter().map(|(kind, name)| format!("{kind}:{name}")).collect();
        Vec::from_iter(users).join(";")
    };
    let authorizer = config.authorizer.as_ref().map_or("none".to_owned(), |it| {
        let (users, everyone) = (listed(&it.super_users), it.allow_everyone_if_no_acl_found);
        format!("super.users={users}, allow.everyone.if.no.acl.found={everyone}")
    });
    let controllers = config.authorizer.as_ref().map(|it| listed(&it.controllers));
    let controllers = controllers.filter(|it| !it.is_empty());
    // Not even a hash of the key is shown, because it would let a user test guesses.
    let token_key = config.controller.delegation_tokens.secret_key.as_ref().map(|_| "set");
    let all = [
        ("authorizer", authorizer),
        ("quorate.controller.principals", controllers.unwrap_or_else(|| "not set".to_owned())),
        ("delegation.token.secret.key", token_key.unwrap_or("not set").to_owned()),
        ("rules for topics", config.controller.topic_policy.to_string()),
    ];
    all.into_iter().map(|(subject, it)| (subject.to_owned(), it)).collect()
}

fn keys(tls: &TlsSettings, side: Side) -> Option<KeyMaterial> {
    quorate_security::tls::own_keys(tls, side).ok()?
}

/// The user that a controller with the same file would see. It is not known for tokens.
pub(crate) fn own_user(config: &ServerConfig) -> Option<Principal> {
    let outgoing = &config.security.outgoing;
    if let Some(kerberos) = outgoing.sasl.as_ref().and_then(|it| it.kerberos.as_ref()) {
        return TicketSource::user(kerberos).map(|it| Principal::user(&it));
    }
    if outgoing.protocol != Protocol::Ssl {
        return own_login(outgoing).map(|it| it.user);
    }
    let Some(user_of) = certificate_user(config) else { return Some(Principal::anonymous()) };
    user_of(&dn::subject_of(keys(outgoing.tls.as_ref()?, Side::Client)?.chain.first()?)?)
}

/// Finds the user for the subject of a certificate, if controllers log in with certificates.
pub(crate) fn certificate_user(config: &ServerConfig) -> Option<UserOfSubject> {
    let listener = config.security.listeners.get(config.controller_listener_names.first()?)?;
    let tls = listener.tls.as_ref().filter(|it| it.client_auth != ClientAuth::None)?;
    let mapping =
        (config.security.outgoing.protocol == Protocol::Ssl).then(|| tls.mapping.clone())?;
    Some(Box::new(move |subject| Some(Principal::user(&mapping.name(subject)?))))
}

/// A dynamic quorum tells the two apart by their directories, so nothing else shows it before this controller leads.
fn broker_with_own_id(id: NodeId, image: &Image) -> Option<String> {
    image.cluster.broker(id).filter(|it| !it.fenced).map(|_| {
        format!(
            "a running broker has node.id {id}, like this controller. Kafka's broker exits when a controller with its id leads. \
             Replace this controller by one with an id of its own"
        )
    })
}

/// A broker that never registers is missing from the metadata, so nothing else would show it.
fn missing_broker(id: NodeId, image: &Image, uptime: Duration) -> Option<String> {
    (uptime > BROKER_REGISTERS_WITHIN && image.cluster.broker(id).is_none()).then(|| {
        format!(
            "broker {id} of this combined node has not registered. Its own log says why. If it was not started, check whether a disk in \
             log.dirs hangs"
        )
    })
}

fn expires_at(expires_ms: i64, now_ms: i64) -> String {
    let verb = if expires_ms <= now_ms { "expired" } else { "expires" };
    format!("{verb} at {}", utc_text(expires_ms))
}

fn expiring(expires_ms: i64, now_ms: i64) -> Option<String> {
    (expires_ms < now_ms + EXPIRES_SOON_MS).then(|| {
        format!(
            "a certificate of this controller, or of its authority, {}. After that time, new connections may fail. Replace \
             it in the store: Quorate reads that again without a restart",
            expires_at(expires_ms, now_ms)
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
    use quorate_protocol::records::{ConfigRecord, FeatureLevelRecord, RegisterBrokerRecord};

    #[test]
    fn running_broker_with_the_id_of_this_controller_is_found() {
        let mut image = Image::empty();
        for (broker_id, fenced) in [(1, false), (2, true)] {
            image
                .apply(&RegisterBrokerRecord { broker_id, fenced, ..Default::default() }.into())
                .unwrap();
        }
        let found = [1, 2, 3].map(|id| broker_with_own_id(NodeId(id), &image).is_some());
        assert_eq!(found, [true, false, false]);
    }

    #[test]
    fn dynamic_store_that_differs_from_the_file_is_found() {
        let file = "process.roles=controller\nnode.id=1\nlisteners=C://a:1\ncontroller.listener.names=C\ncontroller.quorum.voters=1@a:1\n\
                    log.dirs=/d\nlistener.security.protocol.map=C:SSL\nssl.keystore.location=/k\nssl.truststore.location=/t";
        let properties = quorate_config::Properties::parse(file.as_bytes(), "file").unwrap();
        let risks = Risks::of(&ServerConfig::from_properties(&properties).unwrap(), Arc::default());
        for (node, value, count) in [("1", "/t", 0), ("2", "/new", 0), ("1", "/new", 1)] {
            let (name, value) =
                ("listener.name.c.ssl.truststore.location".into(), Some(value.into()));
            let record = ConfigRecord {
                resource_type: 4,
                resource_name: node.into(),
                name,
                value,
                ..Default::default()
            };
            let mut image = Image::empty();
            image.apply(&record.into()).unwrap();
            assert_eq!(risks.find(&image, None, 0).len(), count);
        }
    }

    #[test]
    fn snapshot_that_hangs_is_found() {
        let writes = DiskJobs::default();
        let found = || {
            [30_000, 90_000].map(|ms| hanging_snapshot(&writes, Time::from_millis(ms)).is_some())
        };
        assert_eq!(writes.run(Time::ZERO, found), [false, true]);
        assert_eq!(found(), [false, false]);
    }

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
        let (risks, day) = (Risks::default(), 24 * 3_600);
        assert_eq!(risks.find(&image, Some(15 * day), 0), []);
        image.apply(&level(25).into()).unwrap();
        let found = risks.find(&image, Some(13 * day), 0);
        assert!(found[0].1.starts_with("broker 7 supports metadata.version 1 to 21"), "{found:?}");
        assert!(found[1].1.contains("expires at 1970-01-14"), "{found:?}");

        let missing = |id, seconds| {
            missing_broker(NodeId(id), &image, Duration::from_secs(seconds)).is_some()
        };
        assert_eq!([missing(7, 600), missing(8, 10), missing(8, 600)], [false, false, true]);
    }

    fn with_authorizer(lines: &str) -> Risks {
        let file = format!(
            "process.roles=controller\nnode.id=1\nlisteners=C://a:1\ncontroller.listener.names=C\ncontroller.quorum.voters=1@a:1\n\
             log.dirs=/d\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n{lines}"
        );
        let properties = quorate_config::Properties::parse(file.as_bytes(), "file").unwrap();
        Risks::of(&ServerConfig::from_properties(&properties).unwrap(), Arc::default())
    }

    #[test]
    fn list_of_controllers_is_compared() {
        let shared =
            |name: &str, value: &str| with_authorizer(&format!("{name}={value}")).shared_settings;
        let list = |value| shared("quorate.controller.principals", value);
        assert_ne!(list("User:a;User:b"), list(""));
        assert_eq!(list("User:a;User:b"), list("User:b;User:a"));
        let key = |value| shared("delegation.token.secret.key", value);
        assert_ne!(key("one"), list(""));
        assert_eq!(key("one"), key("another"), "nothing about the key is shown");
    }

    #[test]
    fn advice_for_anonymous_controllers_begins_with_authentication() {
        let (_, why) = with_authorizer("").denied(&Image::empty()).expect("it is denied");
        assert!(why.contains("listener.security.protocol.map"), "{why}");
    }
}
