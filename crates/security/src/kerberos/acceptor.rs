//! Decides whether a listener accepts a ticket (RFC 4120, 3.2.3). Errors go to the client too, so they name principals
//! and key versions, which every ticket shows, but no files.

use super::conf::Krb5Conf;
use super::files::Keytab;
use super::key::{Encrypted, Key, SUPPORTED, Usage, supported_types};
use super::messages::{ApRequest, Authenticator, Ticket};
use super::name::Name;
use super::own_keys::OwnKeys;
use super::{ReplayCache, tokens, unix_time};
use crate::RELOAD_INTERVAL;
use crate::refreshed::Refreshed;
use crate::settings::{KerberosRules, KerberosSettings};
use std::cell::Cell;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// Tickets that cannot be decrypted cause at most one read of the keytab in this time.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(1);
/// The keytab has to be read within this time at startup.
const START_PATIENCE: Duration = Duration::from_secs(60);

/// The principal of a listener, with its keys and rules. A separate thread reloads the keytab.
pub struct Acceptor {
    principal: Name,
    keytab: Refreshed<Arc<Keytab>>,
    newest: Arc<Mutex<Option<Newest>>>,
    own_keys: Arc<OwnKeys>,
    /// Reads `krb5.conf` again, only to learn whether the next start could.
    conf_check: Refreshed<()>,
    rules: KerberosRules,
    default_realm: String,
    skew_seconds: i64,
}

/// The keytab with the highest key version so far. If the file goes back to a lower one, it is an old copy, or the principal was
/// created again. Both keytabs are used until a new ticket shows the second.
#[derive(Clone)]
struct Newest {
    keytab: Arc<Keytab>,
    /// When it was last read, in seconds since 1970.
    read_at: i64,
}

impl Acceptor {
    /// Reads `krb5.conf` and the keytab, which must have a key of the principal.
    pub fn open(settings: &KerberosSettings) -> Result<Acceptor, String> {
        let conf = Krb5Conf::load(settings)?;
        let (Some(principal), Some(path)) = (&settings.principal, settings.keytab.clone()) else {
            return Err("GSSAPI needs keyTab and principal in sasl.jaas.config".to_owned());
        };
        let principal = Name::parse(principal, conf.default_realm())?;
        let newest: Arc<Mutex<Option<Newest>>> = Arc::default();
        let own_keys = OwnKeys::of_process(&principal, &path);
        let (owner, known, tried) = (principal.clone(), newest.clone(), own_keys.clone());
        let last_version = Cell::new(0);
        let read = move || {
            let keytab = Arc::new(Keytab::read(&path, &owner)?);
            let version = keytab.newest_version();
            if last_version.replace(version) > version {
                tracing::warn!(
                    "{} went back to key version {version} of {owner}. Is it an old copy?",
                    path.display()
                );
            }
            let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
            if known.as_ref().is_none_or(|it| {
                it.keytab.newest_version() <= version || tried.is_disproved(&it.keytab)
            }) {
                *known = Some(Newest {
                    keytab: keytab.clone(),
                    read_at: unix_time(SystemTime::now()).0,
                });
            }
            Ok((keytab, RELOAD_INTERVAL))
        };
        let keytab = Refreshed::start("the keys of Kerberos", UNKNOWN_KEY_PAUSE, read)?;
        keytab.wait(START_PATIENCE)?;
        let checked = settings.clone();
        let check = move || Krb5Conf::load(&checked)?.skew_seconds().map(|_| ((), RELOAD_INTERVAL));
        Ok(Acceptor {
            conf_check: Refreshed::start("krb5.conf", RELOAD_INTERVAL, check)?,
            default_realm: conf.default_realm().unwrap_or(&principal.realm).to_owned(),
            skew_seconds: conf.skew_seconds()?,
            rules: settings.rules.clone(),
            principal,
            keytab,
            newest,
            own_keys,
        })
    }

    /// Why the keytab or `krb5.conf` cannot be read now. What was read before is still used.
    pub fn failure(&self) -> Option<String> {
        self.keytab.failure().or_else(|| self.conf_check.failure()).or_else(|| {
            let keytab = self.keytab.current().ok()?;
            Some(format!(
                "the keytab of {} went back from key version {} to {}. Both are in use until a restart. Put the newer keytab back, \
                 unless the principal was created again",
                self.principal,
                self.newer_than(&keytab)?.keytab.newest_version(),
                keytab.newest_version()
            ))
        })
    }

    fn newer_than(&self, keytab: &Keytab) -> Option<Newest> {
        let newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner).clone();
        newest.filter(|it| it.keytab.newest_version() > keytab.newest_version())
    }

    /// The content of the ticket, if the KDC made it for this principal.
    pub(super) fn decrypt(&self, request: &ApRequest<'_>) -> Result<Ticket, String> {
        let (wanted, own) = (&request.service, &self.principal);
        if !wanted.is_same_service(own) {
            return Err(format!(
                "the ticket is for {wanted}, but this listener's principal is {own}; check the \
                 client's sasl.kerberos.service.name, and the host name that it connects to"
            ));
        }
        let keytab = self.keytab.current()?;
        let newer = self.newer_than(&keytab);
        let with_file = keytab.decrypt(Usage::Ticket, &request.ticket);
        let fits_file = with_file.is_some();
        let with_newer = || newer.as_ref()?.keytab.decrypt(Usage::Ticket, &request.ticket);
        let with_former =
            || self.own_keys.valid_former()?.keytab.decrypt(Usage::Ticket, &request.ticket);
        let Some(plain) = with_file.or_else(with_newer).or_else(with_former) else {
            self.keytab.refresh_soon();
            return Err(self.why_no_key_fits(&keytab, &request.ticket));
        };
        let ticket = Ticket::decode(&plain).ok_or("the content of the ticket is malformed")?;
        if fits_file && newer.is_some_and(|it| ticket.starts > it.read_at) {
            // The KDC uses the key in the file, so the other one is revoked.
            *self.newest.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        Ok(ticket)
    }

    fn why_no_key_fits(&self, keytab: &Keytab, ticket: &Encrypted<'_>) -> String {
        const EXPORT: &str = "export the server's keytab from the KDC again";
        let (own, key_type, newest) = (&self.principal, ticket.key_type, keytab.newest_version());
        let version = ticket.key_version.unwrap_or(newest);
        if !supported_types().contains(&key_type) {
            format!(
                "the ticket has encryption type {key_type}, which is not supported; give {own} \
                 only keys of {SUPPORTED}"
            )
        } else if keytab.keys_of(version).next().is_none() {
            let remedy = if version > newest { EXPORT } else { "the client needs a new ticket" };
            format!(
                "the ticket needs key version {version} of {own}, but the server's keytab has \
                 version {newest}; {remedy}"
            )
        } else if keytab.keys_of(version).all(|it| it.key_type() != key_type) {
            format!(
                "the server's keytab has no key of encryption type {key_type} for {own}; {EXPORT}"
            )
        } else {
            format!(
                "key version {version} of {own} in the server's keytab does not decrypt the ticket: \
                 the KDC has a different key, or the ticket is forged; {EXPORT}"
            )
        }
    }

    /// Checks that the ticket is valid, and that its owner has sent it just now. Returns the session key too.
    pub(super) fn verify(
        &self,
        request: &ApRequest<'_>,
        ticket: Ticket,
        replays: &ReplayCache,
        now: i64,
    ) -> Result<(Key, Authenticator), String> {
        let (client, skew) = (&ticket.client, self.skew_seconds);
        let key = ticket.key.ok_or_else(|| {
            format!(
                "the session key of {client} is not of {SUPPORTED}; see its default_tgs_enctypes"
            )
        })?;
        let authenticator = key
            .decrypt(Usage::Authenticator, &request.authenticator)
            .and_then(|plain| Authenticator::decode(&plain))
            .filter(|it| it.client == *client && it.checksum.0 == tokens::CHECKSUM_TYPE)
            .ok_or_else(|| format!("the authenticator does not fit the ticket of {client}"))?;
        let ahead = authenticator.time.0 - now;
        if ahead.abs() > skew {
            let direction = if ahead > 0 { "ahead of" } else { "behind" };
            return Err(format!(
                "the clock of {client} is {} s {direction} the server's, and clockskew allows \
                 {skew} s; synchronize the clocks",
                ahead.abs()
            ));
        }
        if ticket.is_invalid || ticket.starts - now > skew {
            return Err(format!(
                "the ticket of {client} is not valid yet: it is postdated, or the KDC's clock is ahead"
            ));
        }
        let late = now - ticket.ends;
        if late > skew {
            return Err(format!("the ticket of {client} expired {late} s ago; it needs a new one"));
        }
        if ticket.has_unchecked_path {
            return Err(format!(
                "the ticket of {client} came through realms that the KDC has not checked; see \
                 [capaths] in the KDC's krb5.conf"
            ));
        }
        if !replays.is_new(client, request.authenticator.bytes, authenticator.time.0, now, skew) {
            return Err(format!("this is a replay of an earlier login of {client}"));
        }
        Ok((key, authenticator))
    }

    /// The name of the client in ACLs.
    pub(super) fn user(&self, client: &Name) -> Result<String, String> {
        // Rules see names as text, where a separator within a component would look like another name.
        if client.components.len() > 2 || client.parts().any(|it| it.contains(['/', '@'])) {
            return Err(format!("{client} is neither NAME@REALM nor NAME/HOST@REALM"));
        }
        if client.components == ["WELLKNOWN", "ANONYMOUS"] {
            return Err("anonymous tickets are not accepted".to_owned());
        }
        self.rules.name(&client.components, &client.realm, &self.default_realm).map_err(|why| {
            format!("sasl.kerberos.principal.to.local.rules gives {client} no name: {why}")
        })
    }
}
