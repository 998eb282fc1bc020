//! Certificates and tokens that change while the server runs. Open connections hide a bad renewal until the next election, so a
//! renewal is used only if the other controllers would accept it.

use crate::driver::core::PublishedImage;
use crate::http::HttpTls;
use crate::net::security::Security;
use crate::node_config::authorizer_config;
use crate::risks::certificate_user;
use crate::run::read_settings;
use crate::telemetry::Telemetry;
use quorate_config::address::Listener;
use quorate_config::{ServerConfig, combined};
use quorate_controller::{Principal, controllers_are_denied};
use quorate_security::RELOAD_INTERVAL;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::sync::watch;

/// Where the next start of this node finds its settings.
#[derive(Clone)]
pub(crate) struct SettingsFile {
    pub path: PathBuf,
    pub overrides: Vec<String>,
}

impl SettingsFile {
    /// `None` if the next start would refuse it.
    pub(crate) fn read(&self) -> Option<ServerConfig> {
        let properties = read_settings(&self.path, &self.overrides).ok()?;
        let combined = combined::split(&properties).ok()?;
        ServerConfig::from_properties(combined.as_ref().map_or(&properties, |it| &it.controller))
            .ok()
    }
}

/// The other controllers call this node's listener `called`. From now on, its stores must keep working for them.
pub(crate) fn expect_peers(
    config: &ServerConfig,
    called: &Listener,
    security: &Security,
    http: &HttpTls,
) {
    let gate = security.gate(&called.name);
    let keys = gate.tls.as_ref().map(|it| &it.settings().keys);
    // Health checks trust what the controllers trust only if both use the same certificate.
    let http = http.as_ref().filter(|it| Some(&it.settings().keys) == keys);
    // A listener with a trust store of its own lists its clients there, and not the controllers.
    let trust = gate.tls.as_ref().map(|it| &it.settings().trust);
    let others = config.controller_listener_names.iter().map(|name| security.gate(name));
    let others = others.filter(|it| !Arc::ptr_eq(it, &gate)).filter(|it| {
        it.tls.as_ref().is_some_and(|it| {
            (Some(&it.settings().keys), Some(&it.settings().trust)) == (keys, trust)
        })
    });
    let others = Vec::from_iter(others);
    let listed = config.static_voters.iter().filter(|it| it.id == config.node_id);
    let hosts: BTreeSet<&String> = listed.map(|it| &it.host).chain([&called.host]).collect();
    for host in hosts {
        security.expect_peers_at(&called.name, host);
        http.iter().for_each(|tls| tls.expect_peers_at(host));
        others.iter().flat_map(|it| &it.tls).for_each(|tls| tls.expect_peers_at(host));
    }
}

/// From now on, this node does not change its login to that of a user who may not act as a controller.
pub(crate) fn expect_permissions(
    config: &ServerConfig,
    security: &Security,
    published: watch::Receiver<PublishedImage>,
) {
    let authorizer = config.authorizer.as_ref().map(authorizer_config);
    let check = move |user: &Principal| {
        // A subject still needs a rule that maps it to a user.
        let Some(authorizer) = &authorizer else { return Ok(()) };
        if !authorizer.may_be_controller(user) {
            return Err(format!("{user} is not in quorate.controller.principals"));
        }
        let image = published.borrow().image.clone();
        controllers_are_denied(authorizer, user, &image).map_or(Ok(()), |_| {
            Err(format!("{user} is not in super.users, and no ACL allows it ClusterAction"))
        })
    };
    if let Some(token) = security.outgoing.token() {
        token.expect_subjects(Box::new(move |it| {
            check(&Principal::user(quorate_config::trimmed(it)))
        }));
    } else if let (Some(tls), Some(user_of)) = (&security.outgoing.tls, certificate_user(config)) {
        tls.expect_subjects(Box::new(move |it| {
            check(&user_of(it).ok_or("ssl.principal.mapping.rules has no rule for it")?)
        }));
    }
}

/// Reloads changed stores, and records when certificates expire. This has its own threads: connections use the loaded
/// stores, even while the disk with the files hangs.
pub(crate) fn watch_certificates(
    security: Arc<Security>,
    telemetry: Arc<Telemetry>,
    file: SettingsFile,
) -> std::io::Result<()> {
    // A store with a new password cannot be loaded now, but the next start reads the password too.
    let loaded_for_restart: Arc<Mutex<Option<Instant>>> = Arc::default();
    let (checked, loaded) = (security.clone(), loaded_for_restart.clone());
    let has_tls = security.first_certificate_ends().is_some();
    if has_tls {
        reload_regularly(move || {
            let works = checked.unusable_stores() > 0
                && file.read().is_some_and(|it| checked.would_accept_stores(&it.security));
            *loaded.lock().unwrap_or_else(PoisonError::into_inner) = works.then(Instant::now);
        })?;
    }
    let record = move |security: &Security| {
        let loaded = *loaded_for_restart.lock().unwrap_or_else(PoisonError::into_inner);
        let restart_works = loaded.is_some_and(|it| it.elapsed() < 3 * RELOAD_INTERVAL);
        let of_stores = (security.unusable_stores() > 0 && !restart_works)
            .then(|| "a key or trust store cannot be used; its log says why".to_owned());
        telemetry.certificates.set(security.first_certificate_ends(), security.unusable_stores());
        telemetry.certificates.unusable_file.replace(security.unusable_login().or(of_stores));
    };
    record(&security);
    if has_tls {
        let (security, record) = (security.clone(), record.clone());
        reload_regularly(move || {
            security.reload_stores();
            record(&security);
        })?;
    }
    // This thread reads no file, so it can report one that hangs.
    reload_regularly(move || record(&security))
}

/// Calls `reload` on a thread of its own, until the process ends.
pub(crate) fn reload_regularly(reload: impl Fn() + Send + 'static) -> std::io::Result<()> {
    let look = move || loop {
        std::thread::sleep(RELOAD_INTERVAL);
        // A library may panic on a damaged file. That is printed, and the file that replaces it must still be read.
        let _ = catch_unwind(AssertUnwindSafe(&reload));
    };
    std::thread::Builder::new().name("quorate-stores".to_owned()).spawn(look).map(drop)
}
