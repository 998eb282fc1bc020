//! The keys with which this process logs in. A new keytab may be a mistake, so it replaces the former one only if that no longer
//! works, or if the KDC accepts the new one.

use super::files::Keytab;
use super::kdc::Kdc;
use super::name::Name;
use super::refusals::Refusals;
use super::{Credential, unix_time};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

/// One content of a keytab, and what the KDCs have said about it.
pub(super) struct LoginKey {
    pub keytab: Keytab,
    pub refused: Mutex<Refusals>,
}

/// The keys of one principal in one file.
pub(super) struct OwnKeys {
    client: Name,
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    in_file: Option<Arc<LoginKey>>,
    accepted: Option<Arc<LoginKey>>,
    /// When the last ticket for `accepted` as the file's key expires, in seconds since 1970.
    accepted_until: i64,
    /// The last content of the file that has failed where the former key worked.
    disproved: Option<Arc<LoginKey>>,
    fallback: Option<Fallback>,
}

/// The file has failed, and the former key has worked instead.
struct Fallback {
    why: String,
    /// When the ticket of that login expires, in seconds since 1970.
    ends: i64,
}

impl OwnKeys {
    /// Listeners cannot ask a KDC. So they share this with the clients of the process that use the same keys.
    pub fn of_process(client: &Name, path: &Path) -> Arc<OwnKeys> {
        // Both come from the configuration, so there are few.
        static ALL: Mutex<BTreeMap<(Name, PathBuf), Arc<OwnKeys>>> = Mutex::new(BTreeMap::new());
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        let (client, path) = (client.clone(), path.to_owned());
        let known = all.entry((client.clone(), path.clone()));
        known.or_insert_with(|| Arc::new(OwnKeys { client, path, state: Mutex::default() })).clone()
    }

    /// Gets a ticket-granting ticket with the file, or else with the key that has worked last. The error is that of the file.
    pub fn log_in(&self, kdc: &mut Kdc) -> Result<Credential, String> {
        let in_file = self.read();
        let why = match in_file.clone().and_then(|key| self.log_in_with_file(kdc, key)) {
            Ok(ticket) => return Ok(ticket),
            Err(why) => why,
        };
        let former = self.other_than(in_file.as_ref().ok());
        let Some(former) = former else { return Err(why) };
        let verdict = kdc.log_in(&self.client, &former);
        let mut state = self.state();
        let Ok(verdict) = verdict else {
            // No KDC has judged the file, and the tickets for the former key are still valid.
            let ends = state.accepted_until;
            state.fallback.get_or_insert_with(|| Fallback { why: why.clone(), ends });
            return Err(why);
        };
        if let Some(ticket) = verdict {
            state.fallback = Some(Fallback { why, ends: ticket.ends });
            state.disproved = in_file.ok().or(state.disproved.take());
            return Ok(ticket);
        }
        state.fallback.take().ok_or(why)?;
        drop(state);
        // The KDC has just changed its key, so its earlier refusals of the file mean nothing.
        let key = in_file?;
        *key.refused.lock().unwrap_or_else(PoisonError::into_inner) = Refusals::default();
        self.log_in_with_file(kdc, key)
    }

    fn log_in_with_file(&self, kdc: &mut Kdc, key: Arc<LoginKey>) -> Result<Credential, String> {
        let (client, path, version) = (&self.client, &self.path, key.keytab.newest_version());
        // A login needs only one of the keys.
        if self
            .state()
            .accepted
            .as_ref()
            .is_some_and(|it| key.keytab.lacks_strongest_key_of(&it.keytab))
        {
            return Err(format!(
                "{} lacks the strongest encryption type of key version {version} of {client}, which tickets for this process use; \
                 export the keytab again with all types",
                path.display()
            ));
        }
        let ticket = kdc.log_in(client, &key)?.ok_or_else(|| {
            format!(
                "key version {version} of {client} in {} is not the key that the KDC has: the keytab \
                 is out of date, or was made from a wrong password, or the KDCs have not replicated a new key \
                 yet; if the key is new, wait for the replication, otherwise export it again",
                path.display()
            )
        })?;
        let mut state = self.state();
        (state.accepted, state.fallback, state.disproved) = (Some(key), None, None);
        state.accepted_until = ticket.ends;
        Ok(ticket)
    }

    /// Tries a changed file at once, because the next ticket may be hours away.
    pub fn check_file(&self, kdc: &mut Kdc) -> Result<(), String> {
        if self.other_than(Some(&self.read()?)).is_none() {
            self.state().fallback = None;
            return Ok(());
        }
        self.log_in(kdc)?;
        let failure = self.state().fallback.as_ref().map(|it| it.why.clone());
        failure
            .map_or(Ok(()), |why| Err(format!("{why}. The former key is in use until a restart")))
    }

    /// The former key, while the KDC accepts it in place of the file. If the KDC does not respond, as long as its last ticket lasts.
    pub fn valid_former(&self) -> Option<Arc<LoginKey>> {
        let state = self.state();
        let ends = state.fallback.as_ref()?.ends;
        state.accepted.clone().filter(|_| unix_time(SystemTime::now()).0 <= ends)
    }

    /// Whether the KDC has refused these keys, and then accepted others.
    pub fn is_disproved(&self, keytab: &Keytab) -> bool {
        self.state().disproved.as_ref().is_some_and(|it| it.keytab.has_same_keys(keytab))
    }

    /// The key that has worked last, unless it is this one.
    fn other_than(&self, key: Option<&Arc<LoginKey>>) -> Option<Arc<LoginKey>> {
        self.state().accepted.clone().filter(|it| key.is_none_or(|key| !Arc::ptr_eq(it, key)))
    }

    fn read(&self) -> Result<Arc<LoginKey>, String> {
        let keytab = Keytab::read(&self.path, &self.client)?;
        let mut state = self.state();
        let known =
            state.in_file.iter().chain(&state.accepted).find(|it| it.keytab.has_same_keys(&keytab));
        let key = known
            .cloned()
            .unwrap_or_else(|| Arc::new(LoginKey { keytab, refused: Mutex::default() }));
        Ok(state.in_file.insert(key).clone())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
