//! TLS configurations that follow changes of their files.

use crate::settings::TlsSettings;
use crate::tls::{Loaded, TlsError, check_for_peers};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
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
}

struct State<C> {
    loaded: Loaded<C>,
    stamps: Stamps,
    /// The stamps of files that could not be loaded.
    refused: Option<Stamps>,
    looked: Instant,
    /// The host at which other nodes with the same stores call this one, and whether they accept the loaded certificate.
    peers: Option<(String, bool)>,
}

/// Inode, size and time of the last change of each file. Images and archives give all files the same modification time.
type Stamps = Vec<Option<(u64, u64, i64, i64)>>;

impl<C> ReloadingTlsConfig<C> {
    /// Reads the stores.
    pub fn load(
        settings: TlsSettings,
        read: fn(&TlsSettings) -> Result<Loaded<C>, TlsError>,
    ) -> Result<ReloadingTlsConfig<C>, TlsError> {
        let stamps = stamps(&settings);
        let loaded = read(&settings)?;
        let looked = Instant::now();
        let state = Mutex::new(State { loaded, stamps, refused: None, looked, peers: None });
        Ok(ReloadingTlsConfig { settings, read, state, looking: Mutex::new(()) })
    }

    /// Other nodes call this one at `host`, with the same stores. From now on, no stores that they would refuse replace stores that
    /// they accept. Reads the stores.
    pub fn expect_peers_at(&self, host: &str) {
        let is_accepted = check_for_peers(&self.settings, host).is_ok();
        self.state().peers = Some((host.to_owned(), is_accepted));
    }

    /// The configuration for the next connection. Checks the files if that is due, and then waits for the disk.
    pub fn current(&self) -> Arc<C> {
        if let Ok(_looking) = self.looking.try_lock()
            && self.state().looked.elapsed() >= RELOAD_INTERVAL
        {
            self.look();
        }
        self.held()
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
            return;
        }
        // Files that were refused are read again: their permissions may have been corrected, or the disk may work again.
        let is_reported = state.refused.as_ref() == Some(&stamps);
        let (peers, ends) = (state.peers.clone(), state.loaded.not_after_seconds);
        drop(state);
        let read = self.read_successor(peers, ends);
        let mut state = self.state();
        match read {
            Ok((loaded, is_accepted)) => {
                state.peers.iter_mut().for_each(|(_, it)| *it = is_accepted);
                tracing::info!("reloaded the key and trust stores");
                (state.loaded, state.stamps, state.refused) = (loaded, stamps, None);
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

    /// Reads the changed stores, and says whether peers accept them. Fails if they would work less well than those in use, which
    /// expire at `ends`.
    fn read_successor(
        &self,
        peers: Option<(String, bool)>,
        ends: Option<i64>,
    ) -> Result<(Loaded<C>, bool), TlsError> {
        let loaded = (self.read)(&self.settings)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let has_expired = |ends: Option<i64>| ends.is_some_and(|it| it < now.cast_signed());
        if has_expired(loaded.not_after_seconds) && !has_expired(ends) {
            return Err(TlsError::Expired);
        }
        let Some((host, was_accepted)) = peers else { return Ok((loaded, true)) };
        match check_for_peers(&self.settings, &host) {
            Err(error) if was_accepted && !has_expired(ends) => Err(error),
            checked => Ok((loaded, checked.is_ok())),
        }
    }

    /// The settings that do not change, such as the rules for principals.
    pub fn settings(&self) -> &TlsSettings {
        &self.settings
    }

    /// Whether the changed files cannot be loaded.
    pub fn is_refused(&self) -> bool {
        self.state().refused.is_some()
    }

    /// When the own certificate expires, in seconds since the Unix epoch; `None` without one.
    pub fn ends(&self) -> Option<i64> {
        self.state().loaded.not_after_seconds
    }
}

fn stamps(settings: &TlsSettings) -> Stamps {
    let files = [&settings.keys, &settings.trust];
    let files = files.into_iter().filter_map(|store| store.as_ref()?.path().map(PathBuf::from));
    files
        .map(|path| {
            let metadata = crate::files::metadata(&path).ok()?;
            Some((metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()))
        })
        .collect()
}
