//! A value from an endpoint or a file that may be slow. A separate thread keeps it up to date, and readers get the
//! newest value without waiting.

use crate::RELOAD_INTERVAL;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// The first pause after a failure. It doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(250);
/// The longest pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Values are never fetched more often than this, whatever the settings are.
const REFRESH_MIN: Duration = Duration::from_secs(1);
/// Values are fetched at least this often. An endpoint can name any lifetime, even one that no clock can represent.
const REFRESH_MAX: Duration = Duration::from_secs(24 * 3600);

/// A fetch that takes longer than this counts as failed. A file or a name look-up that hangs has no timeout.
const FETCH_MAX: Duration = Duration::from_secs(15);

/// The result of a fetch: the value, and the time until the next fetch.
pub(crate) type Fetched<T> = Result<(T, Duration), String>;

/// A value that a separate thread keeps up to date. The thread ends when this is dropped, after a running fetch.
pub(crate) struct Refreshed<T> {
    shared: Arc<Shared<T>>,
}

struct Shared<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    value: Option<Arc<T>>,
    /// Why the last fetch failed.
    failure: Option<String>,
    /// When the running fetch began.
    fetching_since: Option<Instant>,
    /// A reader has requested a newer value.
    refresh_soon: bool,
    closed: bool,
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Send + Sync + 'static> Refreshed<T> {
    /// Starts to fetch. `what` is the name of the value in the log. After [`Refreshed::refresh_soon`], the next fetch
    /// starts at least `refresh_pause` after the previous one.
    pub fn start(
        what: &'static str,
        refresh_pause: Duration,
        fetch: impl Fn() -> Fetched<T> + Send + 'static,
    ) -> Result<Refreshed<T>, String> {
        let state = State {
            value: None,
            failure: None,
            fetching_since: None,
            refresh_soon: false,
            closed: false,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() });
        let refreshed = Refreshed { shared: shared.clone() };
        std::thread::Builder::new()
            .name("quorate-refresh".to_owned())
            .spawn(move || keep(&shared, what, refresh_pause, &fetch))
            .map_err(|error| format!("cannot start a thread to fetch {what}: {error}"))?;
        Ok(refreshed)
    }

    /// The newest value, without waiting; or why there has never been one.
    pub fn current(&self) -> Result<Arc<T>, String> {
        self.shared.lock().answer()
    }

    /// The newest value. Waits for the end of the first fetch, but at most for `patience`.
    pub fn wait(&self, patience: Duration) -> Result<Arc<T>, String> {
        let running = |state: &mut State<T>| state.is_first_fetch();
        let (state, _) = self
            .shared
            .changed
            .wait_timeout_while(self.shared.lock(), patience, running)
            .unwrap_or_else(PoisonError::into_inner);
        state.answer()
    }

    /// Whether the first fetch has not ended yet.
    pub fn is_first_fetch(&self) -> bool {
        self.shared.lock().is_first_fetch()
    }

    /// Why the last fetch failed, if it did, or if it does not end.
    pub fn failure(&self) -> Option<String> {
        self.shared.lock().failure_at(Instant::now())
    }

    /// Requests an early fetch, because the value seems to be out of date.
    pub fn refresh_soon(&self) {
        self.shared.lock().refresh_soon = true;
        self.shared.changed.notify_all();
    }
}

/// Reads files or resolves names again, only to learn whether the next start could. The first question starts its thread, so tools never start it.
#[derive(Default)]
pub(crate) struct FileCheck(OnceLock<Result<Refreshed<()>, String>>);

impl FileCheck {
    /// Why `check` failed last, without waiting. Only the arguments of the first call count.
    pub fn failure<S: Clone + Send + 'static>(
        &self,
        what: &'static str,
        settings: &S,
        check: fn(&S) -> Result<(), String>,
    ) -> Option<String> {
        let start = || {
            let settings = settings.clone();
            let check = move || check(&settings).map(|()| ((), RELOAD_INTERVAL));
            Refreshed::start(what, RELOAD_INTERVAL, check)
        };
        match self.0.get_or_init(start) {
            Ok(check) => check.failure(),
            Err(why) => Some(why.clone()),
        }
    }
}

impl<T> State<T> {
    fn is_first_fetch(&self) -> bool {
        self.value.is_none() && self.failure.is_none()
    }

    fn failure_at(&self, now: Instant) -> Option<String> {
        let hangs =
            self.fetching_since.is_some_and(|it| now.saturating_duration_since(it) > FETCH_MAX);
        let why = || {
            format!(
                "the attempt has not ended within {} s: a file, a name look-up or a server hangs",
                FETCH_MAX.as_secs()
            )
        };
        hangs.then(why).or_else(|| self.failure.clone())
    }

    fn answer(&self) -> Result<Arc<T>, String> {
        self.value.clone().ok_or_else(|| {
            self.failure
                .clone()
                .unwrap_or_else(|| "there is no response to the first request yet".into())
        })
    }
}

impl<T> Drop for Refreshed<T> {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.changed.notify_all();
    }
}

fn keep<T>(
    shared: &Shared<T>,
    what: &str,
    refresh_pause: Duration,
    fetch: &dyn Fn() -> Fetched<T>,
) {
    let mut retry = RETRY_MIN;
    loop {
        let began = Instant::now();
        shared.lock().fetching_since = Some(began);
        // Nothing would start this thread again, and the value would expire.
        let fetched = catch_unwind(AssertUnwindSafe(fetch)).unwrap_or_else(|_| {
            Err("a bug in Quorate, please report it with the panic that it has printed".to_owned())
        });
        let mut state = shared.lock();
        state.fetching_since = None;
        let pause = match fetched {
            Ok((value, refresh)) => {
                if state.failure.take().is_some() {
                    tracing::info!("{what} can be fetched again");
                }
                state.value = Some(Arc::new(value));
                retry = RETRY_MIN;
                refresh.clamp(REFRESH_MIN, REFRESH_MAX)
            }
            Err(why) => {
                if state.failure.is_none() {
                    let then = match state.value {
                        Some(_) => "the previous ones are used",
                        None => "logins that need them fail",
                    };
                    tracing::warn!("cannot fetch {what}: {why}; until this works, {then}");
                }
                state.failure = Some(why);
                let pause = retry;
                retry = (retry * 2).min(RETRY_MAX);
                pause
            }
        };
        shared.changed.notify_all();
        let due = Instant::now() + pause;
        loop {
            if state.closed {
                return;
            }
            let next = if state.refresh_soon { due.min(began + refresh_pause) } else { due };
            let left = next.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            let waited = shared.changed.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        state.refresh_soon = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[test]
    fn fetch_that_hangs_is_a_failure() {
        let ((begins, began), (_hold, held)) = (channel(), channel::<()>());
        let value = Refreshed::start("a value", Duration::ZERO, move || {
            let _ = begins.send(());
            held.recv().map(|()| ((), Duration::MAX)).map_err(|error| error.to_string())
        })
        .expect("a thread");
        began.recv().expect("it is fetched");
        let state = value.shared.lock();
        let since = state.fetching_since.expect("it runs");
        assert_eq!(state.failure_at(since + FETCH_MAX), None);
        assert!(state.failure_at(since + 2 * FETCH_MAX).is_some_and(|it| it.contains("hangs")));
    }

    #[test]
    fn fetch_that_panics_is_repeated() {
        let (fetches, fetched) = channel();
        let value = Refreshed::<()>::start("a value", Duration::ZERO, move || {
            let _ = fetches.send(());
            panic!("a library's bug")
        })
        .expect("a thread");
        for _ in 0..2 {
            fetched.recv_timeout(Duration::from_secs(60)).expect("it is fetched");
        }
        assert!(value.failure().is_some_and(|it| it.contains("a bug in Quorate")));
    }

    /// The issuer chooses the lifetime of its tokens.
    #[test]
    fn value_that_is_valid_forever_can_be_replaced() {
        let (fetches, fetched) = channel();
        let value = Refreshed::start("a value", Duration::ZERO, move || {
            fetches.send(()).map_err(|error| error.to_string())?;
            Ok(((), Duration::MAX))
        })
        .expect("a thread");
        for _ in 0..3 {
            fetched.recv_timeout(Duration::from_secs(60)).expect("it is fetched");
            value.wait(Duration::from_secs(60)).expect("it is there");
            value.refresh_soon();
        }
    }
}
