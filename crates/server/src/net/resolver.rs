//! Resolves host names for tasks. [`LookUps`] has the threads that wait for DNS, and limits their number.

use quorate_ops::names::printable;
use quorate_security::names::{Found, LookUps, Outcome, PATIENCE, ask_system};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How often the log repeats that DNS does not respond.
const WARN_AGAIN: Duration = Duration::from_secs(30);
/// Maximum number of concurrent lookups for the listeners of brokers in one domain.
pub const OF_DOMAIN_MAX: usize = 16;

/// Resolves host names. Cheap to clone.
#[derive(Clone)]
pub struct Resolver {
    shared: Arc<LookUps<Watched>>,
    patience: Duration,
    warned_at: Arc<Mutex<Option<Instant>>>,
}

#[derive(Clone, Default)]
struct Watched(watch::Sender<Option<Found>>);

impl Outcome for Watched {
    fn publish(&self, found: Found) {
        self.0.send_replace(Some(found));
    }
}

impl Resolver {
    /// Uses the operating system, with at most `running_max` concurrent lookups.
    pub fn new(running_max: usize) -> Resolver {
        Resolver::with(running_max, ask_system)
    }

    /// Uses `look_up`, which can block.
    pub fn with(
        running_max: usize,
        look_up: impl Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync + 'static,
    ) -> Resolver {
        Resolver::of(LookUps::new(running_max, look_up))
    }

    /// For the listeners of brokers. Those for clients often have names in a zone that controllers cannot ask. Any client that can
    /// register a broker chooses these names.
    pub fn for_brokers(
        look_up: impl Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync + 'static,
    ) -> Resolver {
        Resolver::of(LookUps::by_domain(4 * OF_DOMAIN_MAX, OF_DOMAIN_MAX, look_up))
    }

    fn of(shared: Arc<LookUps<Watched>>) -> Resolver {
        Resolver { shared, patience: PATIENCE, warned_at: Arc::default() }
    }

    /// For callers that give up after `timeout`, and still need time to connect to a known address.
    pub fn within(self, timeout: Duration) -> Resolver {
        Resolver { patience: self.patience.min(timeout / 4), ..self }
    }

    /// The addresses of a host, to connect to it. If the lookup hangs or fails, returns those of the last successful
    /// lookup. So controllers that have been connected before need no DNS to elect a leader.
    pub async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let found = match tokio::time::timeout(self.patience, self.fresh(host)).await {
            Ok(Ok(found)) => found,
            // With `myhostname` after `dns` in nsswitch.conf, a name server that is down looks like an unknown name.
            Ok(Err(error)) => self.known(host).ok_or(error)?,
            Err(_) => match self.known(host) {
                Some(known) => known,
                None => {
                    self.warn_of_silence(host);
                    // Waiting longer is fine, because the caller has its own timeout.
                    self.fresh(host).await?
                }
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
        let mut running = self.shared.start(host)?.0.subscribe();
        let found = running.wait_for(Option::is_some).await;
        let found = found.map_err(|_| io::Error::other("the look-up ended without a result"))?;
        let found = found.clone().expect("waited for");
        found.map_err(|(kind, why)| io::Error::new(kind, why))
    }

    /// The caller sees only a timeout, and would blame the host. Logs one line in [`WARN_AGAIN`] for all names.
    fn warn_of_silence(&self, host: &str) {
        let mut warned_at = self.warned_at.lock().unwrap_or_else(PoisonError::into_inner);
        if warned_at.is_none_or(|at| at.elapsed() >= WARN_AGAIN) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                "DNS does not respond for {}, so this node cannot call it. Repair DNS before you restart any controller: the \
                 running ones remember their addresses",
                printable(host)
            );
        }
    }

    fn known(&self, host: &str) -> Option<Vec<IpAddr>> {
        self.shared.known(host)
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
    async fn known_peers_are_reached_within_a_short_timeout() {
        let ((silent, _, resolver), limit) = (name_server(), Duration::from_millis(400));
        let resolver = resolver.within(limit);
        let known = resolver.addresses("two", 1).await.unwrap();
        silent.store(true, SeqCst);
        let found = tokio::time::timeout(limit, resolver.addresses("two", 1)).await;
        assert_eq!(found.unwrap().unwrap(), known);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_about_a_new_name_is_logged_once() {
        let (silent, _, resolver) = name_server();
        let resolver = resolver.within(Duration::from_millis(40));
        let warned_at = || *resolver.warned_at.lock().unwrap();
        silent.store(true, SeqCst);
        let mut times = Vec::new();
        for name in ["two", "three"] {
            let call = resolver.addresses(name, 1);
            assert!(tokio::time::timeout(Duration::from_millis(100), call).await.is_err());
            times.push(warned_at().expect("it has warned"));
        }
        assert_eq!(times[0], times[1]);
    }

    #[tokio::test]
    async fn a_name_that_is_gone_has_no_addresses() {
        let (_, _, resolver) = name_server();
        assert!(resolver.addresses("gone", 1).await.is_err());
    }
}
