//! Resolves host names. A lookup blocks its thread until DNS responds, and cannot be canceled. So each lookup has its
//! own thread. Callers share the lookup of a name, and the number of threads is limited.

use crate::hang::Hang;
use std::collections::hash_map::{Entry, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};

pub use crate::system_names::{
    ask_system, is_name_server_failure, may_have_address, system_hides_dns_outage, wildcard_domain,
};

/// After this time without a response, the addresses of the last successful lookup are used.
pub const PATIENCE: Duration = Duration::from_secs(1);
/// The same for [`Fallback::Recent`], and the age up to which it uses addresses.
const RECENT_PATIENCE: Duration = Duration::from_millis(100);
const RECENT_AGE: Duration = Duration::from_secs(120);
/// The result of a lookup that took longer than [`PATIENCE`] counts as fresh for this time, as all results do in Java.
const SLOW_RESULT_AGE: Duration = Duration::from_secs(30);
/// Maximum number of names whose addresses are remembered.
const KNOWN_MAX: usize = 256;
/// Maximum number of lookups for all blocking callers of a process.
const RUNNING_MAX: usize = 64;
/// A lookup that takes longer may never return, so it is repeated. The C library usually gives up earlier.
const REPEATED_AFTER: Duration = Duration::from_secs(60);

/// The result of a lookup. It contains the error as text, because several callers may wait for the same lookup.
pub type Found = Result<Vec<IpAddr>, (io::ErrorKind, String)>;

/// Resolves a name, and may block.
type LookUp = dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync;

/// Where the callers of one lookup find its result. Threads and tasks wait in different ways.
pub trait Outcome: Clone + Default + Send + 'static {
    /// The lookup has ended. This must not block.
    fn publish(&self, found: Found);
}

/// The running lookups of a resolver, and the last addresses of each name.
pub struct LookUps<O> {
    look_up: Box<LookUp>,
    running_max: usize,
    of_domain_max: usize,
    state: Mutex<State<O>>,
    ended: Condvar,
}

#[derive(Default)]
struct State<O> {
    running: HashMap<String, Running<O>>,
    /// With those whose lookup was repeated.
    threads: usize,
    last_id: u64,
    known: HashMap<String, Known>,
}

/// The last successful lookup of a name.
#[derive(Clone)]
struct Known {
    addresses: Vec<IpAddr>,
    ended: Instant,
    was_slow: bool,
}

/// A lookup and its repetitions. The first result counts.
struct Running<O> {
    id: u64,
    outcome: O,
    tries: Hang,
}

impl<O: Outcome> LookUps<O> {
    /// Looks up at most `running_max` names at a time. Repetitions can take as many threads again.
    pub fn new(
        running_max: usize,
        look_up: impl Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync + 'static,
    ) -> Arc<LookUps<O>> {
        LookUps::by_domain(running_max, running_max, look_up)
    }

    /// The same, with at most `of_domain_max` names of one domain. So a zone that hangs leaves places to the others.
    pub fn by_domain(
        running_max: usize,
        of_domain_max: usize,
        look_up: impl Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync + 'static,
    ) -> Arc<LookUps<O>> {
        let (look_up, state) = (Box::new(look_up), Mutex::default());
        Arc::new(LookUps { look_up, running_max, of_domain_max, state, ended: Condvar::new() })
    }

    /// Joins a running lookup of this name, or starts one. Fails if too many are running.
    pub fn start(self: &Arc<Self>, host: &str) -> io::Result<O> {
        self.start_in(&mut self.state(), host, Instant::now())
    }

    /// The addresses of the last successful lookup.
    pub fn known(&self, host: &str) -> Option<Vec<IpAddr>> {
        self.state().known.get(host).map(|it| it.addresses.clone())
    }

    fn recent(&self, host: &str, now: Instant) -> Option<Vec<IpAddr>> {
        let known = self.state().known.get(host).cloned()?;
        (now < known.ended + RECENT_AGE).then_some(known.addresses)
    }

    /// If the first name server is dead, each lookup ends just after its caller has given up.
    fn slow_result(&self, host: &str, now: Instant) -> Option<Vec<IpAddr>> {
        let known = self.state().known.get(host).cloned()?;
        (known.was_slow && now < known.ended + SLOW_RESULT_AGE).then_some(known.addresses)
    }

    fn state(&self) -> MutexGuard<'_, State<O>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start_in(self: &Arc<Self>, state: &mut State<O>, host: &str, now: Instant) -> io::Result<O> {
        let may_repeat = state.threads - state.running.len() < self.running_max;
        if let Some(running) = state.running.get_mut(host) {
            if may_repeat && running.tries.try_again(now, REPEATED_AFTER) {
                self.spawn(host, running.id)?;
                state.threads += 1;
            }
            return Ok(running.outcome.clone());
        }
        let of_domain = state.running.keys().filter(|it| domain(it) == domain(host)).count();
        if state.running.len() >= self.running_max || of_domain >= self.of_domain_max {
            let why = format!(
                "{} other look-ups wait for the name server: it does not respond",
                state.running.len()
            );
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, why));
        }
        state.last_id += 1;
        let (id, outcome) = (state.last_id, O::default());
        self.spawn(host, id)?;
        state.threads += 1;
        let running = Running { id, outcome: outcome.clone(), tries: Hang::since(now) };
        state.running.insert(host.to_owned(), running);
        Ok(outcome)
    }

    fn spawn(self: &Arc<Self>, host: &str, id: u64) -> io::Result<()> {
        let (shared, name) = (self.clone(), host.to_owned());
        let thread = std::thread::Builder::new().name("quorate-names".to_owned());
        thread.spawn(move || shared.run(name, id)).map(drop)
    }

    fn run(&self, name: String, id: u64) {
        let began = Instant::now();
        let found = (self.look_up)(&name);
        let mut state = self.state();
        state.threads -= 1;
        let (name, running) = match state.running.entry(name) {
            Entry::Occupied(entry) if entry.get().id == id => entry.remove_entry(),
            // Another thread was faster, and this result may be very old.
            _ => return,
        };
        if let Ok(addresses) = &found
            && (state.known.len() < KNOWN_MAX || state.known.contains_key(&name))
        {
            let (ended, was_slow) = (Instant::now(), began.elapsed() > PATIENCE);
            state.known.insert(name, Known { addresses: addresses.clone(), ended, was_slow });
        }
        running.outcome.publish(found.map_err(|error| (error.kind(), error.to_string())));
        self.ended.notify_all();
    }
}

/// A name without its first label.
fn domain(host: &str) -> &str {
    host.split_once('.').map_or("", |(_, domain)| domain)
}

impl Outcome for Arc<OnceLock<Found>> {
    fn publish(&self, found: Found) {
        self.get_or_init(|| found);
    }
}

/// What a caller gets if a lookup hangs or fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// The error. For checks that must see what a new process would see, and for hosts whose old address may belong to another one.
    /// Only after a slow lookup, the addresses can be half a minute old.
    None,
    /// The addresses of the last successful lookup, if there was one.
    LastKnown,
    /// The same almost at once, but only if that lookup has just ended. For callers whose timeouts are shorter than a slow lookup.
    Recent,
}

/// Resolves host names for threads that may wait. Cheap to clone.
#[derive(Clone)]
pub struct BlockingResolver(Arc<LookUps<Arc<OnceLock<Found>>>>);

impl BlockingResolver {
    /// The one resolver that the whole process shares.
    pub fn of_process() -> &'static BlockingResolver {
        static SHARED: LazyLock<BlockingResolver> =
            LazyLock::new(|| BlockingResolver(LookUps::new(RUNNING_MAX, ask_system)));
        &SHARED
    }

    /// The addresses of `host:port`, at least one. Waits at most for `timeout`.
    pub fn addresses(
        &self,
        address: &str,
        timeout: Duration,
        fallback: Fallback,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let invalid = |why| io::Error::new(io::ErrorKind::InvalidInput, why);
        let (host, port) =
            address.rsplit_once(':').ok_or_else(|| invalid("invalid socket address"))?;
        let port = port.parse().map_err(|_| invalid("invalid port value"))?;
        let (known, patience) = match fallback {
            Fallback::None => (None, timeout),
            Fallback::LastKnown => (self.0.known(host), PATIENCE),
            Fallback::Recent => (self.0.recent(host, Instant::now()), RECENT_PATIENCE),
        };
        let found = match known {
            Some(known) => match self.fresh(host, timeout.min(patience)) {
                // The address of a deleted pod may belong to another one now.
                Err(error) if fallback == Fallback::Recent && !is_name_server_failure(&error) => {
                    return Err(error);
                }
                fresh => fresh.unwrap_or(known),
            },
            None => self.fresh(host, timeout)?,
        };
        if found.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        }
        Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
    }

    /// An HTTP client that uses this resolver. The library's own one abandons a thread for each lookup that hangs.
    /// It begins with a later address for each of the caller's `failures`: the library tries another one only if it cannot connect.
    pub fn http_agent(
        &self,
        config: ureq::config::Config,
        fallback: Fallback,
        failures: usize,
    ) -> ureq::Agent {
        let resolver = HttpResolver { names: self.clone(), fallback, failures };
        ureq::Agent::with_parts(config, DefaultConnector::default(), resolver)
    }

    fn fresh(&self, host: &str, timeout: Duration) -> io::Result<Vec<IpAddr>> {
        let (shared, began) = (&self.0, Instant::now());
        if let Some(addresses) = shared.slow_result(host, began) {
            return Ok(addresses);
        }
        // A tool may call hundreds of brokers at once, so it waits for a place.
        let is_full = |it: &mut State<_>| {
            it.running.len() >= shared.running_max && !it.running.contains_key(host)
        };
        let waited = shared.ended.wait_timeout_while(shared.state(), timeout, is_full);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let running = shared.start_in(&mut state, host, Instant::now())?;
        let left = timeout.saturating_sub(began.elapsed());
        drop(shared.ended.wait_timeout_while(state, left, |_| running.get().is_none()));
        let silent = || Err((io::ErrorKind::TimedOut, "the name server does not respond".into()));
        running
            .get()
            .cloned()
            .unwrap_or_else(silent)
            .map_err(|(kind, why)| io::Error::new(kind, why))
    }
}

/// The `host:port` of a URL.
pub(crate) fn address_in(uri: &ureq::http::Uri) -> Option<String> {
    DefaultResolver::host_and_port(uri.scheme()?, uri.authority()?)
}

/// Fails if a new process could resolve none of these addresses. This one may still work with those that it knows.
pub(crate) fn check_any_resolves(addresses: &[String], timeout: Duration) -> Result<(), String> {
    let mut result = Ok(());
    for address in addresses {
        match BlockingResolver::of_process().addresses(address, timeout, Fallback::None) {
            Ok(_) => return Ok(()),
            Err(error) => result = Err(format!("{address} cannot be resolved: {error}")),
        }
    }
    result
}

struct HttpResolver {
    names: BlockingResolver,
    fallback: Fallback,
    failures: usize,
}

impl fmt::Debug for HttpResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpResolver").finish_non_exhaustive()
    }
}

impl ureq::unversioned::resolver::Resolver for HttpResolver {
    fn resolve(
        &self,
        uri: &ureq::http::Uri,
        _: &ureq::config::Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let address = address_in(uri).ok_or(ureq::Error::HostNotFound)?;
        let mut all = self.empty();
        let mut addresses = self.names.addresses(&address, *timeout.after, self.fallback)?;
        let first = self.failures % addresses.len();
        addresses.rotate_left(first);
        for found in addresses {
            // The list has a fixed size.
            let _ = all.try_push(found);
        }
        Ok(all)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::sync::RwLock;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    const HOME: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const SHORT: Duration = Duration::from_millis(10);
    pub const LONG: Duration = Duration::from_secs(60);

    /// Lookups hang while a test holds `silence` for writing.
    #[derive(Default)]
    pub struct NameServer {
        pub silence: RwLock<()>,
        asked: AtomicUsize,
    }

    pub fn resolving_to(addresses: Vec<IpAddr>) -> BlockingResolver {
        BlockingResolver(LookUps::new(1, move |_| Ok(addresses.clone())))
    }

    pub fn name_server(running_max: usize) -> (Arc<NameServer>, BlockingResolver) {
        let server = Arc::<NameServer>::default();
        let shared = server.clone();
        let look_ups = LookUps::new(running_max, move |_| {
            shared.asked.fetch_add(1, SeqCst);
            drop(shared.silence.read());
            Ok(vec![HOME])
        });
        (server, BlockingResolver(look_ups))
    }

    #[test]
    fn callers_that_give_up_leave_few_threads() {
        let (server, names) = name_server(2);
        let silence = server.silence.write();
        for address in ["a:1", "a:2", "b:1", "a:1", "c:1", "d:1"] {
            let error = names.addresses(address, SHORT, Fallback::None).unwrap_err();
            assert!(error.to_string().contains("does not respond"), "{error}");
            assert!(is_name_server_failure(&error), "{error}");
        }
        assert_eq!(names.0.state().running.len(), 2);
        assert!(names.addresses("[::1]:1", SHORT, Fallback::None).is_ok());
        drop(silence);
        // The next caller waits for a place.
        assert_eq!(names.addresses("e:7", LONG, Fallback::None).unwrap(), [(HOME, 7).into()]);
        drop(names.0.ended.wait_timeout_while(names.0.state(), LONG, |it| !it.running.is_empty()));
        assert_eq!(server.asked.load(SeqCst), 3);
    }

    #[test]
    fn lookup_that_never_returns_is_repeated() {
        let calls = AtomicUsize::new(0);
        let names = BlockingResolver(LookUps::new(2, move |name| {
            let hangs = name == "never" || calls.fetch_add(1, SeqCst) == 0;
            if hangs {
                OnceLock::<()>::new().wait();
            }
            Ok(vec![HOME])
        }));
        let (shared, now) = (&names.0, Instant::now());
        let start = |host, hours| {
            shared.start_in(&mut shared.state(), host, now + Duration::from_hours(hours)).unwrap()
        };
        let first = start("once", 0);
        start("once", 1);
        assert_eq!(names.addresses("once:1", LONG, Fallback::None).unwrap(), [(HOME, 1).into()]);
        assert_eq!(first.get(), Some(&Ok(vec![HOME])));
        (0..100).for_each(|hours| drop(start("never", hours)));
        assert_eq!(shared.state().threads, 3);
        assert!(names.addresses("other:1", LONG, Fallback::None).is_ok());
    }

    #[test]
    fn last_addresses_are_only_for_callers_that_want_them() {
        let (server, names) = name_server(2);
        let found = names.addresses("a:1", LONG, Fallback::LastKnown).unwrap();
        let _silence = server.silence.write();
        assert_eq!(names.addresses("a:1", SHORT, Fallback::LastKnown).unwrap(), found);
        assert!(names.addresses("a:1", SHORT, Fallback::None).is_err());
    }

    #[test]
    fn late_result_serves_the_next_attempt() {
        let (server, names) = name_server(2);
        let silence = server.silence.write();
        assert!(names.addresses("a:1", SHORT, Fallback::Recent).is_err());
        drop(silence);
        drop(names.0.ended.wait_timeout_while(names.0.state(), LONG, |it| !it.running.is_empty()));
        let _silence = server.silence.write();
        assert_eq!(names.addresses("a:1", SHORT, Fallback::Recent).unwrap(), [(HOME, 1).into()]);
        assert_eq!(names.0.recent("a", Instant::now() + RECENT_AGE), None);
    }

    #[test]
    fn slow_lookup_is_not_repeated_at_once() {
        let names = BlockingResolver(LookUps::new(1, |_| {
            std::thread::sleep(PATIENCE + SHORT);
            Ok(vec![HOME])
        }));
        for timeout in [LONG, SHORT] {
            assert!(names.addresses("a:1", timeout, Fallback::None).is_ok());
        }
        assert_eq!(names.0.slow_result("a", Instant::now() + SLOW_RESULT_AGE), None);
    }

    #[test]
    fn failed_http_request_is_repeated_at_the_next_address() {
        use ureq::unversioned::resolver::Resolver;
        let other = IpAddr::from([127, 0, 0, 2]);
        let names = BlockingResolver(LookUps::new(1, move |_| Ok(vec![HOME, other])));
        let first = |failures| {
            let resolver =
                HttpResolver { names: names.clone(), fallback: Fallback::None, failures };
            let timeout = NextTimeout {
                after: LONG.into(),
                reason: ureq::Timeout::Resolve,
                per_read: None,
                per_write: None,
            };
            let uri = "http://issuer.test/".parse().unwrap();
            resolver.resolve(&uri, &Default::default(), timeout).unwrap()[0].ip()
        };
        assert_eq!([0, 1, 2].map(first), [HOME, other, HOME]);
    }

    #[test]
    fn http_requests_share_a_lookup_that_hangs() {
        let (server, names) = name_server(8);
        let _silence = server.silence.write();
        for _ in 0..3 {
            let config = ureq::Agent::config_builder().timeout_resolve(Some(SHORT)).proxy(None);
            let agent = names.http_agent(config.build(), Fallback::None, 0);
            let error = agent.get("https://issuer.test/keys").call().unwrap_err();
            assert!(error.to_string().contains("the name server does not respond"), "{error}");
        }
        assert_eq!(Vec::from_iter(names.0.state().running.keys()), ["issuer.test"]);
    }
}
