//! The tickets with which this process logs in. Each host has a thread that replaces its ticket before it expires, so
//! that no login of a server waits for a KDC.

use super::conf::Krb5Conf;
use super::files::{Keytab, read_ticket_cache};
use super::kdc::Kdc;
use super::name::Name;
use super::own_keys::OwnKeys;
use super::{Credential, unix_time};
use crate::names::check_any_resolves;
use crate::refreshed::{Fetched, FileCheck, Refreshed};
use crate::settings::KerberosSettings;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// How long a tool waits for its first ticket: enough for two silent KDCs, and less than a login may take.
const PATIENCE: Duration = Duration::from_secs(9);
/// A ticket that a server rejected is replaced after this time at the earliest.
const REJECTED_PAUSE: Duration = Duration::from_secs(5);
/// With more hosts, the ticket that was unused for longest is dropped, and its thread ends.
const HOSTS_MAX: usize = 512;
/// A host that has never got a ticket is dropped if nobody asks for it for this long. It may be a mistyped name.
const UNUSED_MAX: Duration = Duration::from_secs(300);

/// The tickets of one client, by the host of the server.
pub struct TicketSource {
    settings: Arc<KerberosSettings>,
    hosts: Mutex<BTreeMap<String, Host>>,
    file_check: FileCheck,
}

struct Host {
    ticket: Arc<Refreshed<Credential>>,
    used: Instant,
}

/// How the client proves its identity to the KDC.
enum Proof {
    Keytab(Name, PathBuf),
    Cached(Credential),
}

impl TicketSource {
    /// Checks the files, but does not ask the KDC. They are read again for each new ticket.
    pub fn open(settings: &KerberosSettings) -> Result<TicketSource, String> {
        check_files(settings)?;
        Ok(TicketSource {
            settings: Arc::new(settings.clone()),
            hosts: Mutex::default(),
            file_check: FileCheck::default(),
        })
    }

    /// The ticket for a host, without waiting. The first call starts to fetch it.
    pub fn current(&self, host: &str) -> Result<Arc<Credential>, String> {
        self.ticket(host, Duration::ZERO)
    }

    /// Like [`TicketSource::current`], but waits for the first fetch.
    pub fn wait(&self, host: &str) -> Result<Arc<Credential>, String> {
        self.ticket(host, PATIENCE)
    }

    /// Whether the first fetch for this host still runs. The first call starts it.
    pub fn is_first_fetch(&self, host: &str) -> bool {
        self.refreshed(host).is_ok_and(|it| it.is_first_fetch())
    }

    /// The host rejected its ticket, perhaps because it has a new key. The ticket is replaced soon.
    pub fn is_rejected(&self, host: &str) {
        if let Ok(ticket) = self.refreshed(host) {
            ticket.refresh_soon();
        }
    }

    /// Why the last attempt to get a ticket for this host failed, if it did.
    pub fn failure(&self, host: &str) -> Option<String> {
        self.failure_at(host, Instant::now())
    }

    /// Servers ask for each voter regularly, so this also drops the hosts that they no longer need.
    fn failure_at(&self, host: &str, now: Instant) -> Option<String> {
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        let failure = hosts.get_mut(&host_in_principal(host)).and_then(|known| {
            known.used = now;
            known.ticket.failure()
        });
        hosts.retain(|_, it| now < it.used + UNUSED_MAX || it.ticket.current().is_ok());
        failure
    }

    /// Why the next start could not use `krb5.conf` or the keytab, or find a KDC, without waiting. The first call starts to watch them.
    pub fn unusable_file(&self) -> Option<String> {
        self.file_check.failure("the files for Kerberos logins", &*self.settings, check_next_start)
    }

    /// The client's principal, and when it or its key expires, in seconds since 1970. It is known with the ticket for this host.
    pub fn client_ends(&self, host: &str) -> Option<(String, i64)> {
        let hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        let ticket = hosts.get(&host_in_principal(host))?.ticket.current().ok()?;
        Some((ticket.client.to_string(), ticket.client_ends?))
    }

    /// The name that a listener with the same settings gives this client. It reads `krb5.conf`, but no keytab.
    pub fn user(settings: &KerberosSettings) -> Option<String> {
        let conf = Krb5Conf::load(settings).ok();
        let default_realm = conf.as_ref().and_then(Krb5Conf::default_realm);
        let Name { components, realm } =
            Name::parse(settings.principal.as_ref()?, default_realm).ok()?;
        settings.rules.name(&components, &realm, default_realm.unwrap_or(&realm)).ok()
    }

    fn ticket(&self, host: &str, patience: Duration) -> Result<Arc<Credential>, String> {
        let refreshed = self.refreshed(host)?;
        let ticket = refreshed.wait(patience);
        let ticket = ticket.map_err(|why| format!("no ticket from the KDC for {host}: {why}"))?;
        if seconds_left(&ticket) < 0 {
            refreshed.refresh_soon();
            let why = refreshed.failure().unwrap_or("the KDC has not sent a new one yet".into());
            return Err(format!("the ticket for {} has expired: {why}", ticket.service));
        }
        Ok(ticket)
    }

    fn refreshed(&self, host: &str) -> Result<Arc<Refreshed<Credential>>, String> {
        let host = host_in_principal(host);
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = hosts.get_mut(&host) {
            known.used = Instant::now();
            return Ok(known.ticket.clone());
        }
        if hosts.len() >= HOSTS_MAX {
            let oldest = hosts.values().map(|it| it.used).min();
            hosts.retain(|_, it| Some(it.used) != oldest);
        }
        let (settings, name) = (self.settings.clone(), host.clone());
        let fetch = move || fetch(&settings, &name);
        let ticket = Arc::new(Refreshed::start("Kerberos tickets", REJECTED_PAUSE, fetch)?);
        hosts.insert(host, Host { ticket: ticket.clone(), used: Instant::now() });
        Ok(ticket)
    }
}

fn check_files(settings: &KerberosSettings) -> Result<(Krb5Conf, Proof), String> {
    let conf = Krb5Conf::load(settings)?;
    let proof = Proof::find(settings, &conf)?;
    if let Proof::Keytab(client, path) = &proof {
        Keytab::read(path, client)?;
    }
    conf.kdcs(proof.realm())?;
    Ok((conf, proof))
}

/// A start itself does not wait for DNS, but would get no ticket without it.
fn check_next_start(settings: &KerberosSettings) -> Result<(), String> {
    let (conf, proof) = check_files(settings)?;
    // The running process knows the KDC's last address, and its listeners need the result.
    let tried = match &proof {
        Proof::Keytab(client, path) => {
            OwnKeys::of_process(client, path).check_file(&mut Kdc::of(&conf, &client.realm)?)
        }
        Proof::Cached(_) => Ok(()),
    };
    check_any_resolves(&conf.kdcs(proof.realm())?, super::kdc::LOOK_UP_TIMEOUT)
        .map_err(|why| format!("it would find no KDC: {why}"))?;
    tried
}

/// DNS is not asked, because whoever forges its response would choose the server (RFC 4120, 1.3).
fn host_in_principal(host: &str) -> String {
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => "localhost".to_owned(),
        _ => host.trim_end_matches('.').to_ascii_lowercase(),
    }
}

fn seconds_left(ticket: &Credential) -> i64 {
    ticket.ends - unix_time(SystemTime::now()).0
}

/// Logs in again each time, because no ticket lasts longer than the one that granted it.
fn fetch(settings: &KerberosSettings, host: &str) -> Fetched<Credential> {
    let service =
        settings.service_name.as_deref().ok_or("sasl.kerberos.service.name is missing")?;
    let conf = Krb5Conf::load(settings)?;
    let proof = Proof::find(settings, &conf)?;
    let home = proof.realm().to_owned();
    let mut kdc = Kdc::of(&conf, &home)?;
    let mut granting = match proof {
        Proof::Keytab(client, path) => OwnKeys::of_process(&client, &path).log_in(&mut kdc)?,
        Proof::Cached(ticket) => ticket,
    };
    let realm = conf.realm_of(host).unwrap_or(&home);
    if realm != home {
        granting = kdc.ticket(&granting, &Name::ticket_granting(realm, &home))?;
        kdc = Kdc::of(&conf, realm)?;
    }
    let ticket = kdc.ticket(&granting, &Name::service(service, host, realm))?;
    let left = u64::try_from(seconds_left(&ticket)).map_err(|_| {
        format!("the new ticket for {} has already expired; check the clocks", ticket.service)
    })?;
    Ok((ticket, Duration::from_secs(left).mul_f64(settings.renew_factor)))
}

impl Proof {
    /// A keytab has priority, because it does not expire.
    fn find(settings: &KerberosSettings, conf: &Krb5Conf) -> Result<Proof, String> {
        let named = settings.principal.as_ref().map(|it| Name::parse(it, conf.default_realm()));
        let named = named.transpose()?;
        if let (Some(client), Some(path)) = (&named, &settings.keytab) {
            return Ok(Proof::Keytab(client.clone(), path.clone()));
        }
        let path = ticket_cache(settings)?;
        let ticket = read_ticket_cache(&path)?;
        let (file, owner) = (path.display(), &ticket.client);
        if let Some(named) = named.filter(|it| it != owner) {
            return Err(format!("the ticket in {file} belongs to {owner}; run kinit {named}"));
        }
        if seconds_left(&ticket) < 0 {
            return Err(format!("the ticket of {owner} in {file} has expired; run kinit"));
        }
        Ok(Proof::Cached(ticket))
    }

    fn realm(&self) -> &str {
        match self {
            Proof::Keytab(client, _) | Proof::Cached(Credential { client, .. }) => &client.realm,
        }
    }
}

/// The file that `kinit` has written.
fn ticket_cache(settings: &KerberosSettings) -> Result<PathBuf, String> {
    let default = || Some(format!("/tmp/krb5cc_{}", std::fs::metadata("/proc/self").ok()?.uid()));
    let named = settings.ticket_cache.clone().or_else(|| std::env::var("KRB5CCNAME").ok());
    let name =
        named.or_else(default).ok_or("set ticketCache in sasl.jaas.config, or KRB5CCNAME")?;
    match name.split_once(':') {
        Some(("FILE", path)) => Ok(path.into()),
        Some((kind, _)) if !kind.contains('/') => Err(format!(
            "the ticket cache {name} is not a file; set KRB5CCNAME=FILE:PATH, and run kinit again"
        )),
        _ => Ok(name.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Mechanism, MechanismSettings};

    #[test]
    fn host_without_a_ticket_is_dropped_and_a_lost_file_is_noticed() {
        let home = tempfile::tempdir().unwrap();
        let conf = home.path().join("krb5.conf");
        std::fs::write(&conf, "[realms]\nEXAMPLE.COM = {\nkdc = 127.0.0.1:1\n}\n").unwrap();
        let jaas = format!(
            "M required principal=kafka/localhost@EXAMPLE.COM serviceName=kafka krb5Conf='{}' useKeyTab=true \
             keyTab='{}/tests/fixtures/kerberos.keytab';",
            conf.display(),
            env!("CARGO_MANIFEST_DIR")
        );
        let get = |key: &str| (key == "sasl.jaas.config").then(|| jaas.clone());
        let settings = MechanismSettings::read(Mechanism::Gssapi, &get, &mut Vec::new());
        let settings = settings.kerberos.unwrap();
        let tickets = TicketSource::open(&settings).unwrap();
        assert!(tickets.current("voter").is_err() && tickets.current("mistyped").is_err());
        tickets.failure_at("voter", Instant::now() + UNUSED_MAX);
        assert_eq!(Vec::from_iter(tickets.hosts.lock().unwrap().keys()), ["voter"]);

        assert_eq!(tickets.unusable_file(), None);
        std::fs::write(&conf, "").unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        while !tickets.unusable_file().is_some_and(|why| why.contains("no KDC")) {
            assert!(Instant::now() < deadline, "the emptied file is not noticed");
            std::thread::sleep(Duration::from_millis(20));
        }

        std::fs::write(&conf, "[realms]\nEXAMPLE.COM = {\nkdc = kdc.invalid\n}\n").unwrap();
        assert!(TicketSource::open(&settings).is_ok(), "a start needs no DNS");
        assert!(
            check_next_start(&settings).unwrap_err().contains("kdc.invalid:88 cannot be resolved")
        );

        // A file that hangs does not delay the caller, which also reloads the stores.
        std::fs::remove_file(&conf).unwrap();
        assert!(std::process::Command::new("mkfifo").arg(&conf).status().unwrap().success());
        let (done, asked) = std::sync::mpsc::channel();
        std::thread::spawn(move || done.send(tickets.unusable_file()));
        assert!(asked.recv_timeout(Duration::from_secs(60)).unwrap().is_some());
    }
}
