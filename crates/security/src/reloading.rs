//! TLS configurations that follow changes of their files.

use crate::settings::TlsSettings;
use crate::tls::{Loaded, TlsError};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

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
    /// The modification times and sizes of files that could not be loaded.
    refused: Option<Stamps>,
    looked: Instant,
}

/// Modification time and size of the files, which show a change.
type Stamps = Vec<Option<(SystemTime, u64)>>;

impl<C> ReloadingTlsConfig<C> {
    /// Reads the stores.
    pub fn load(
        settings: TlsSettings,
        read: fn(&TlsSettings) -> Result<Loaded<C>, TlsError>,
    ) -> Result<ReloadingTlsConfig<C>, TlsError> {
        let stamps = stamps(&settings);
        let loaded = read(&settings)?;
        let state = Mutex::new(State { loaded, stamps, refused: None, looked: Instant::now() });
        Ok(ReloadingTlsConfig { settings, read, state, looking: Mutex::new(()) })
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
        drop(state);
        let read = (self.read)(&self.settings);
        let mut state = self.state();
        match read {
            Ok(loaded) => {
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
            let metadata = std::fs::metadata(path).ok()?;
            Some((metadata.modified().ok()?, metadata.len()))
        })
        .collect()
}
