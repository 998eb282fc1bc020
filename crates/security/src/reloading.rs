//! TLS configurations that follow changes of their files.

use crate::files::PATIENCE;
use crate::settings::TlsSettings;
use crate::subjects::{SubjectCheck, Subjects};
use crate::tls::{Loaded, TlsError, check_for_peers};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The files of stores are checked at most this often.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// A TLS configuration that is reloaded when its files change. If a new store cannot be used, the previous one stays in
/// use, with a warning.
pub struct ReloadingTlsConfig<C> {
    settings: TlsSettings,
    read: fn(&TlsSettings) -> Result<Loaded<C>, TlsError>,
    /// Never locked while files are read.
    state: Mutex<State<C>>,
    /// Held by the one thread that checks the files.
    looking: Mutex<()>,
    subjects: Subjects,
    started: Instant,
    has_own_thread: AtomicBool,
}

struct State<C> {
    loaded: Loaded<C>,
    stamps: Stamps,
    /// The stamps of files that could not be loaded.
    refused: Option<Stamps>,
    looked: Instant,
    /// When the running check of the files began.
    looking_since: Option<Instant>,
    peers: Vec<Peer>,
    /// How long after the start the failed checks of `peers` were last repeated.
    peers_checked: Duration,
}

impl<C> State<C> {
    fn update(&mut self, peers: Vec<Peer>) {
        // More peers may have been added meanwhile.
        self.peers.iter_mut().zip(peers).for_each(|(old, new)| *old = new);
    }

    fn replace(&mut self, loaded: Loaded<C>, peers: Vec<Peer>) {
        self.update(peers);
        self.loaded = loaded;
        tracing::info!("reloaded the key and trust stores");
    }
}

/// One way in which other nodes with the same stores may call this one.
#[derive(Clone)]
struct Peer {
    host: String,
    /// Nodes may also call under a name that this one does not know. Then the rest of the certificate can still be checked.
    checks_name: bool,
    /// Whether the loaded stores work for that.
    is_accepted: bool,
}

impl Peer {
    fn check(&mut self, settings: &TlsSettings) -> Result<(), TlsError> {
        let verifies_names = settings.verifies_names && self.checks_name;
        let checked =
            check_for_peers(&TlsSettings { verifies_names, ..settings.clone() }, &self.host);
        self.is_accepted = checked.is_ok();
        checked
    }
}

/// Inode, size and time of the last change of a file. Images and archives give all files the same modification time.
type Stamp = (u64, u64, i64, i64);
/// `None` for a file that cannot be read.
type Stamps = Vec<Option<Stamp>>;

impl<C> ReloadingTlsConfig<C> {
    /// Reads the stores.
    pub fn load(
        settings: TlsSettings,
        read: fn(&TlsSettings) -> Result<Loaded<C>, TlsError>,
    ) -> Result<ReloadingTlsConfig<C>, TlsError> {
        let stamps = stamps(&settings);
        let loaded = read(&settings)?;
        let looked = Instant::now();
        let state = Mutex::new(State {
            loaded,
            stamps,
            refused: None,
            looked,
            looking_since: None,
            peers: Vec::new(),
            peers_checked: Duration::ZERO,
        });
        Ok(ReloadingTlsConfig {
            settings,
            read,
            state,
            looking: Mutex::new(()),
            subjects: Subjects::default(),
            started: looked,
            has_own_thread: AtomicBool::new(false),
        })
    }

    /// Other nodes call this one at `host`, with the same stores. From now on, no stores that they would refuse replace stores that
    /// they accept. Reads the stores.
    pub fn expect_peers_at(&self, host: &str) {
        for checks_name in [true, false] {
            let mut peer = Peer { host: host.to_owned(), checks_name, is_accepted: false };
            let _ = peer.check(&self.settings);
            self.state().peers.push(peer);
        }
    }

    /// From now on, no certificate whose subject fails the check replaces a valid one whose subject passes it.
    pub fn expect_subjects(&self, check: SubjectCheck) {
        self.subjects.set_check(check);
    }

    /// Whether the stores of these settings could replace those in use. Reads them.
    pub fn would_accept(&self, settings: &TlsSettings) -> bool {
        self.read_successor(settings).is_ok()
    }

    /// The configuration for the next connection. Checks the files if that is due, and then waits for the disk, unless a thread
    /// calls [`ReloadingTlsConfig::reload`].
    pub fn current(&self) -> Arc<C> {
        if !self.has_own_thread.load(Relaxed) {
            self.look_if_due();
        }
        self.held()
    }

    /// Checks the files if that is due. Call it regularly: from the first call on, no other thread reads them.
    pub fn reload(&self) {
        self.has_own_thread.store(true, Relaxed);
        self.look_if_due();
    }

    fn look_if_due(&self) {
        if let Ok(_looking) = self.looking.try_lock()
            && self.state().looked.elapsed() >= RELOAD_INTERVAL
        {
            self.state().looking_since = Some(Instant::now());
            self.look();
            self.state().looking_since = None;
        }
    }

    /// The current configuration, without checking the files. For threads that must not wait for a disk.
    pub fn held(&self) -> Arc<C> {
        self.state().loaded.config.clone()
    }

    fn state(&self) -> MutexGuard<'_, State<C>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn look(&self) {
        let stamps = stamps(&self.settings);
        let mut state = self.state();
        state.looked = Instant::now();
        if stamps == state.stamps {
            state.refused = None;
            drop(state);
            self.replace_expired();
            return self.check_peers_again();
        }
        // Files that were refused are read again: their permissions may have been corrected, or the disk may work again.
        let is_reported = state.refused.as_ref() == Some(&stamps);
        drop(state);
        let read = self.read_successor(&self.settings);
        let mut state = self.state();
        match read {
            Ok((loaded, peers)) => {
                state.replace(loaded, peers);
                (state.stamps, state.refused) = (stamps, None);
            }
            Err(_) if is_reported => {}
            Err(error) => {
                tracing::warn!(
                    %error,
                    "cannot load the changed key or trust store; still using the previous one"
                );
                state.refused = Some(stamps);
            }
        }
    }

    /// An unchanged store may have a valid certificate next to the expired one. A restart would take that.
    fn replace_expired(&self) {
        if has_expired(self.ends())
            && let Ok((loaded, peers)) = self.read_successor(&self.settings)
            && !has_expired(loaded.not_after_seconds)
        {
            self.state().replace(loaded, peers);
        }
    }

    /// A check may have failed only because the clock was behind, or a file could not be read. Some stores never pass it, so the
    /// pauses double.
    fn check_peers_again(&self) {
        let mut state = self.state();
        let age = self.started.elapsed();
        if age < 2 * state.peers_checked {
            return;
        }
        state.peers_checked = age;
        let mut peers = state.peers.clone();
        drop(state);
        for peer in peers.iter_mut().filter(|it| !it.is_accepted) {
            let _ = peer.check(&self.settings);
        }
        // The result says nothing about the loaded stores if the files have changed meanwhile.
        let stamps = stamps(&self.settings);
        let mut state = self.state();
        if stamps == state.stamps {
            state.update(peers);
        }
    }

    /// Reads the changed stores, and says which peers accept them. Fails if they would work less well than those in use.
    fn read_successor(&self, settings: &TlsSettings) -> Result<(Loaded<C>, Vec<Peer>), TlsError> {
        let mut peers = self.state().peers.clone();
        let (ends, subject) = (self.ends(), self.subject());
        // A panic would poison `looking`, and no later store would be read.
        let read = catch_unwind(AssertUnwindSafe(|| (self.read)(settings)));
        let loaded = read.unwrap_or(Err(TlsError::Unreadable))?;
        let still_works = !has_expired(ends);
        if still_works && has_expired(loaded.not_after_seconds) {
            return Err(TlsError::Expired);
        }
        for peer in &mut peers {
            let was_accepted = peer.is_accepted && still_works;
            peer.check(settings).or_else(|error| if was_accepted { Err(error) } else { Ok(()) })?;
        }
        let old = subject.as_deref().filter(|_| still_works);
        let change = self.subjects.check_change(old, loaded.subject.as_deref());
        change.map_err(TlsError::DeniedSubject)?;
        Ok((loaded, peers))
    }

    /// The subject of the certificate in use; `None` without one.
    pub fn subject(&self) -> Option<String> {
        self.state().loaded.subject.clone()
    }

    /// The settings that do not change, such as the rules for principals.
    pub fn settings(&self) -> &TlsSettings {
        &self.settings
    }

    /// Whether the changed files cannot be loaded, or hang. A check waits for each file in turn, so this does not wait for its end.
    pub fn is_refused(&self) -> bool {
        let state = self.state();
        state.refused.is_some() || state.looking_since.is_some_and(|it| it.elapsed() > PATIENCE)
    }

    /// When the own certificate expires, in seconds since the Unix epoch; `None` without one.
    pub fn ends(&self) -> Option<i64> {
        self.state().loaded.not_after_seconds
    }
}

fn has_expired(ends_seconds: Option<i64>) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    ends_seconds.is_some_and(|it| it < now.cast_signed())
}

fn stamps(settings: &TlsSettings) -> Stamps {
    let files = [&settings.keys, &settings.trust];
    let files = files.into_iter().filter_map(|store| store.as_ref()?.path().map(PathBuf::from));
    files.map(|path| stamp(&path)).collect()
}

fn stamp(path: &Path) -> Option<Stamp> {
    let metadata = crate::files::metadata(path).ok()?;
    // A bad sector does not change the stamp, but would prevent the next start. A pipe can be read only once.
    if !metadata.file_type().is_fifo() {
        crate::files::read(path).ok()?;
    }
    Some((metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()))
}

#[cfg(test)]
#[test]
fn store_that_cannot_be_read_has_no_stamp() {
    let path = std::env::temp_dir();
    assert!(crate::files::metadata(&path).is_ok());
    assert_eq!(stamp(&path), None);
}
