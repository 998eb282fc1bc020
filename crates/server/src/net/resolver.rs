//! Resolves host names. A lookup blocks its thread until DNS responds, and cannot be canceled. So each lookup has its
//! own thread. There is one per name at a time, and their total number is limited.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// After this time without a response, the addresses of the last successful lookup are used.
const PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of names whose addresses are remembered.
const KNOWN_MAX: usize = 256;

/// The result of a lookup. It contains the error as text, because several callers may wait for the same lookup.
type Found = Result<Vec<IpAddr>, (io::ErrorKind, String)>;

/// Resolves a name with the operating system.
type LookUp = dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync;

/// Resolves host names. Cheap to clone.
#[derive(Clone)]
pub struct Resolver {
    shared: Arc<Shared>,
}

struct Shared {
    look_up: Box<LookUp>,
    running_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: HashMap<String, watch::Receiver<Option<Found>>>,
    known: HashMap<String, Vec<IpAddr>>,
}

impl Resolver {
    /// Uses the operating system, with at most `running_max` concurrent lookups.
    pub fn new(running_max: usize) -> Resolver {
        let ask = |name: &str| Ok((name, 0).to_socket_addrs()?.map(|it| it.ip()).collect());
        Resolver::with(running_max, ask)
    }

    /// Uses `look_up`, which can block.
    pub fn with(
        running_max: usize,
        look_up: impl Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync + 'static,
    ) -> Resolver {
        let (look_up, state) = (Box::new(look_up), Mutex::default());
        Resolver { shared: Arc::new(Shared { look_up, running_max, state }) }
    }

    /// The addresses of a host, to connect to it. If the lookup hangs or fails, returns those of the last successful
    /// lookup. So controllers that have been connected before need no DNS to elect a leader.
    pub async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let found = match tokio::time::timeout(PATIENCE, self.fresh(host)).await {
            Ok(Ok(found)) => found,
            // With `myhostname` after `dns` in nsswitch.conf, a name server that is down looks like an unknown name.
            Ok(Err(error)) => self.known(host).ok_or(error)?,
            Err(_) => match self.known(host) {
                Some(known) => known,
                // Waiting longer is fine, because the caller has its own timeout.
                None => self.fresh(host).await?,
            },
        };
        Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
    }

    /// The current addresses from DNS. There is no timeout. If the caller gives up, the next caller gets the result
    /// of the same lookup.
    pub async fn fresh(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        if let Ok(ip) = host.parse() {
            return Ok(vec![ip]);
        }
        let mut running = self.shared.clone().start(host)?;
        let found = running.wait_for(Option::is_some).await;
        let found = found.map_err(|_| io::Error::other("the look-up ended without a result"))?;
        let found = found.clone().expect("waited for");
        found.map_err(|(kind, why)| io::Error::new(kind, why))
    }

    fn known(&self, host: &str) -> Option<Vec<IpAddr>> {
        self.shared.state().known.get(host).cloned()
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins a running lookup of this name, or starts one.
    fn start(self: Arc<Shared>, host: &str) -> io::Result<watch::Receiver<Option<Found>>> {
        let mut state = self.state();
        if let Some(running) = state.running.get(host) {
            return Ok(running.clone());
        }
        if state.running.len() >= self.running_max {
            let why = format!(
                "{} other look-ups wait for the name server: it does not respond",
                state.running.len()
            );
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, why));
        }
        let (done, running) = watch::channel(None);
        let (shared, name) = (self.clone(), host.to_owned());
        std::thread::Builder::new().name("quorate-names".to_owned()).spawn(move || {
            let found = (shared.look_up)(&name);
            let mut state = shared.state();
            state.running.remove(&name);
            if let Ok(addresses) = &found
                && (state.known.len() < KNOWN_MAX || state.known.contains_key(&name))
            {
                state.known.insert(name, addresses.clone());
            }
            drop(state);
            done.send_replace(Some(found.map_err(|error| (error.kind(), error.to_string()))));
        })?;
        state.running.insert(host.to_owned(), running.clone());
        Ok(running)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

    const HOME: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// A DNS server that stops responding when the test says so.
    fn name_server() -> (Arc<AtomicBool>, Arc<AtomicUsize>, Resolver) {
        let (silent, count) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (hangs, asked) = (silent.clone(), count.clone());
        let resolver = Resolver::with(3, move |name| {
            asked.fetch_add(1, SeqCst);
            while hangs.load(SeqCst) {
                std::thread::park();
            }
            match name {
                "gone" => Err(io::Error::other("Name or service not known")),
                _ => Ok(vec![HOME]),
            }
        });
        (silent, count, resolver)
    }

    #[tokio::test]
    async fn known_peers_are_reached_while_the_name_server_is_silent() {
        let (silent, count, resolver) = name_server();
        let home = [SocketAddr::new(HOME, 9093)];
        assert_eq!(resolver.addresses("two", 9093).await.unwrap(), home);
        silent.store(true, SeqCst);
        for _ in 0..3 {
            assert_eq!(resolver.addresses("two", 9093).await.unwrap(), home);
        }
        assert_eq!(count.load(SeqCst), 2, "one look-up of a name at a time");
    }

    #[tokio::test]
    async fn silent_look_ups_are_bounded_and_addresses_need_none() {
        let (silent, count, resolver) = name_server();
        silent.store(true, SeqCst);
        for name in ["a", "b", "c", "a", "d", "e"] {
            let wait = tokio::time::timeout(Duration::from_millis(20), resolver.fresh(name)).await;
            assert_eq!(wait.is_ok(), ["d", "e"].contains(&name), "{name}");
        }
        let limit = tokio::time::Instant::now() + Duration::from_secs(20);
        while count.load(SeqCst) < 3 {
            assert!(tokio::time::Instant::now() < limit);
            tokio::task::yield_now().await;
        }
        assert_eq!(count.load(SeqCst), 3);
        let home = [SocketAddr::new(HOME, 1)];
        assert_eq!(resolver.addresses("127.0.0.1", 1).await.unwrap(), home);
    }

    #[tokio::test]
    async fn known_peers_are_reached_whatever_the_error_is() {
        let has_responded = AtomicBool::new(false);
        let resolver = Resolver::with(3, move |_| match has_responded.swap(true, SeqCst) {
            false => Ok(vec![HOME]),
            true => Err(io::Error::other("Name or service not known")),
        });
        for _ in 0..2 {
            assert_eq!(resolver.addresses("two", 1).await.unwrap(), [SocketAddr::new(HOME, 1)]);
        }
    }

    #[tokio::test]
    async fn a_name_that_is_gone_has_no_addresses() {
        let (_, _, resolver) = name_server();
        assert!(resolver.addresses("gone", 1).await.is_err());
    }
}
