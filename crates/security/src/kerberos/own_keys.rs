//! The keys with which this process logs in. A new keytab may be a mistake, so it replaces the former one only if that no longer
//! works, or if the KDC accepts the new one.

use super::Credential;
use super::files::Keytab;
use super::kdc::Kdc;
use super::name::Name;
use super::refusals::Refusals;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
    /// The last content of the file that has failed where the former key worked.
    disproved: Option<Arc<LoginKey>>,
    /// Why the file has failed at the last login, if the former key has worked instead.
    failure: Option<String>,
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
        let mut log_in = |key: &LoginKey| kdc.log_in(&self.client, &self.path, key);
        let in_file = self.read();
        let why = match in_file.clone().and_then(|key| log_in(&key)) {
            Ok(ticket) => {
                let mut state = self.state();
                (state.accepted, state.failure) = (in_file.ok(), None);
                state.disproved = None;
                return Ok(ticket);
            }
            Err(why) => why,
        };
        let ticket = self.other_than(in_file.as_ref().ok()).and_then(|former| log_in(&former).ok());
        let mut state = self.state();
        state.failure = ticket.is_some().then(|| why.clone());
        state.disproved = in_file.ok().filter(|_| ticket.is_some()).or(state.disproved.take());
        ticket.ok_or(why)
    }

    /// Tries a changed file at once, because the next ticket may be hours away.
    pub fn check_file(&self, kdc: &mut Kdc) -> Result<(), String> {
        if self.other_than(Some(&self.read()?)).is_none() {
            self.state().failure = None;
            return Ok(());
        }
        self.log_in(kdc)?;
        let failure = self.state().failure.clone();
        failure
            .map_or(Ok(()), |why| Err(format!("{why}. The former key is in use until a restart")))
    }

    /// The former key, if the KDC has just shown that it is the right one. So this never returns a key that was revoked.
    pub fn valid_former(&self) -> Option<Arc<LoginKey>> {
        let state = self.state();
        state.accepted.clone().filter(|_| state.failure.is_some())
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
