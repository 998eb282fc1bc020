//! Logins: from the first message of a connection until the client is authenticated. Any client can start one. Each
//! costs this node up to 2 ms of CPU time (a signature for TLS, thousands of hashes for a delegation token) and up to
//! 80 KB. So the number of pending logins is limited, and only a few calculate at the same time. The socket threads
//! serve other connections meanwhile. Quorum members go first, then brokers.
//!
//! A login begins only when the client's whole first message has arrived. If there is no room, it replaces a login of
//! an address that has many. A flood may come from the same address as a controller, which must still be able to log
//! in. So the client that has been silent longest gives way. Most clients in a flood never respond.

use super::frame::FrameError;
use super::memory::Holder;
use super::turns::{Place, Turns};
use quorate_security::tls::naming_refused;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::Accept;
use tokio_rustls::server::TlsStream;

/// Maximum number of pending logins: of unknown clients, of unknown and known clients together, and of all clients.
const UNDER_WAY: [usize; 3] = [192, 384, 512];
/// Maximum number of pending logins per address.
const UNDER_WAY_OF_ONE: usize = 256;
/// Maximum number of logins that calculate at the same time, for the same three groups. Each uses its own thread.
const COMPUTING: [usize; 3] = [1, 2, 3];
const COMPUTING_OF_ONE: usize = 2;
/// The time limit for the TLS handshake, for authentication, and for the first request.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for a login while others wait to start. It is long enough for clients on other continents.
const CROWDED_TIMEOUT: Duration = Duration::from_secs(3);
/// The time limit while others wait, if this address has most of the pending logins. A controller may use the same
/// address.
const FLOOD_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a client may be silent during its login while others wait. That is enough for any place on earth.
const CROWDED_SILENCE_MAX: Duration = Duration::from_millis(500);
/// A login is not replaced before its client has been silent for this long. Clients in the same data center respond
/// faster.
const SILENCE_MIN: Duration = Duration::from_millis(50);
/// How often a login checks whether others wait.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The pending logins of all connections.
pub struct Logins {
    places: Turns,
    under_way: Arc<Mutex<UnderWay>>,
    computing: Turns,
}

#[derive(Default)]
struct UnderWay {
    next_id: u64,
    logins: BTreeMap<u64, Entry>,
}

/// A pending login, as other logins see it.
struct Entry {
    who: Holder,
    /// When the login started to wait for the client's next message; `None` if it is not waiting.
    silent_since: Option<Instant>,
    /// Whether another login has chosen to replace this one. The client's next message undoes that: it may have arrived
    /// long ago, while the connection's task waited for a thread.
    is_replaced: bool,
    /// Notified when another login replaces this one.
    end: Arc<Notify>,
}

/// A pending login. Dropping it makes room for another one.
pub struct Login {
    _place: Place,
    places: Turns,
    under_way: Arc<Mutex<UnderWay>>,
    id: u64,
    who: Holder,
    began: Instant,
    deadline: Instant,
    end: Arc<Notify>,
}

impl Default for Logins {
    fn default() -> Logins {
        Logins {
            places: Turns::new(UNDER_WAY, UNDER_WAY_OF_ONE),
            under_way: Arc::default(),
            computing: Turns::new(COMPUTING, COMPUTING_OF_ONE),
        }
    }
}

impl Logins {
    /// Starts a login as soon as there is room for it. `None` if too many others are already waiting.
    pub async fn begin(&self, who: Holder, deadline: Instant) -> Option<Login> {
        let place = match self.places.take_now(who) {
            Some(place) => place,
            None => {
                lock(&self.under_way).end_longest_silent(who, Instant::now());
                self.places.take(who).await?
            }
        };
        let (began, end) = (Instant::now(), Arc::new(Notify::new()));
        let mut under_way = lock(&self.under_way);
        let id = under_way.next_id;
        under_way.next_id += 1;
        under_way
            .logins
            .insert(id, Entry { who, silent_since: None, is_replaced: false, end: end.clone() });
        drop(under_way);
        let (places, under_way) = (self.places.clone(), self.under_way.clone());
        Some(Login { _place: place, places, under_way, id, who, began, deadline, end })
    }

    /// The number of pending logins.
    pub fn pending(&self) -> usize {
        lock(&self.under_way).logins.len()
    }

    /// Runs an expensive calculation when it is this client's turn. `None` if too many others are already waiting.
    pub async fn compute<T>(&self, who: Holder, work: impl FnOnce() -> T) -> Option<T> {
        let _turn = self.computing.take(who).await?;
        Some(super::blocking::in_place(work).await)
    }

    /// Completes a TLS handshake. If the client's certificate was rejected, also returns its subject. `None` if too
    /// many others are already waiting.
    pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        who: Holder,
        login: &Login,
        accepting: Accept<S>,
    ) -> Option<(io::Result<TlsStream<S>>, Option<String>)> {
        let mut accepting = pin!(accepting);
        let mut certificate = None;
        let progress = Arc::new(Progress::default());
        let waker = Waker::from(progress.clone());
        loop {
            let turn = self.computing.take(who).await?;
            let (polled, refused) = super::blocking::in_place(|| {
                let mut cx = Context::from_waker(&waker);
                naming_refused(|| accepting.as_mut().poll(&mut cx))
            })
            .await;
            drop(turn);
            certificate = refused.or(certificate);
            if let Poll::Ready(done) = polled {
                return Some((done, certificate));
            }
            login.client_is_silent(true);
            progress.wait().await;
            login.client_is_silent(false);
        }
    }
}

/// Waits until the first TLS record or Kafka frame has arrived, and reads nothing.
/// Clients send that message at once, but floods often consist of single bytes.
pub async fn first_message(stream: &TcpStream, is_tls: bool) -> Result<(), FrameError> {
    // The runtime takes a new connection for readable. Only after it has asked the system does it know that the client has left.
    tokio::task::yield_now().await;
    loop {
        if stream.ready(Interest::READABLE).await.map_err(FrameError::Io)?.is_read_closed() {
            return Err(FrameError::Closed { inside: false });
        }
        // After WouldBlock, the socket is ready again only when more bytes arrive.
        match stream.try_io(Interest::READABLE, || peek_message(stream, is_tls)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result.map_err(FrameError::Io),
        }
    }
}

/// Fails with WouldBlock if a part of the message is missing. It does not wait for what cannot be a client's first message.
fn peek_message(stream: &TcpStream, is_tls: bool) -> io::Result<()> {
    const MESSAGE_MAX: usize = 17 * 1024;
    const TLS_HANDSHAKE: u8 = 22;
    let peek = |bytes: &mut [u8]| {
        let wanted = bytes.len();
        // Unconstrained, it is pending only if nothing has arrived.
        let peek = pin!(tokio::task::unconstrained(stream.peek(bytes)));
        match peek.poll(&mut Context::from_waker(Waker::noop()))? {
            Poll::Ready(received) if received == wanted => Ok(()),
            _ => Err(io::Error::from(io::ErrorKind::WouldBlock)),
        }
    };
    let mut head = [0; 5];
    let head_bytes = if is_tls { 5 } else { 4 };
    peek(&mut head[..head_bytes])?;
    let [a, b, c, d, e] = head;
    let length = match is_tls {
        true if a != TLS_HANDSHAKE => return Ok(()),
        true => usize::from(u16::from_be_bytes([d, e])),
        false => usize::try_from(i32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX),
    };
    if length > MESSAGE_MAX { Ok(()) } else { peek(&mut vec![0; head_bytes + length]) }
}

/// Wakes the task of a handshake when the client's next message has arrived. The task also wakes up for other
/// reasons, and would then waste its turn.
#[derive(Default)]
struct Progress {
    is_possible: AtomicBool,
    task: Mutex<Option<Waker>>,
}

impl Progress {
    fn task(&self) -> MutexGuard<'_, Option<Waker>> {
        self.task.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn wait(&self) {
        poll_fn(|cx| {
            *self.task() = Some(cx.waker().clone());
            match self.is_possible.swap(false, SeqCst) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
    }
}

impl Wake for Progress {
    fn wake(self: Arc<Self>) {
        self.is_possible.store(true, SeqCst);
        let task = self.task().take();
        if let Some(task) = task {
            task.wake();
        }
    }
}

fn lock(under_way: &Mutex<UnderWay>) -> MutexGuard<'_, UnderWay> {
    under_way.lock().unwrap_or_else(PoisonError::into_inner)
}

impl UnderWay {
    fn from(&self, address: IpAddr) -> usize {
        self.logins.values().filter(|it| it.who.address == address).count()
    }

    /// Ends a login to make room for one of `newcomer`. If the newcomer's address has reached its limit, ends one of
    /// the same address. Addresses with fewer logins than the average keep theirs, however fast a flood arrives.
    fn end_longest_silent(&mut self, newcomer: Holder, now: Instant) {
        let is_own_address_full = self.from(newcomer.address) >= UNDER_WAY_OF_ONE;
        let may_go = |it: &Entry| match is_own_address_full {
            true => it.who.address == newcomer.address,
            false => it.who.trust <= newcomer.trust,
        };
        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        for login in self.logins.values().filter(|it| may_go(it)) {
            *counts.entry(login.who.address).or_default() += 1;
        }
        let average = counts.values().sum::<usize>() / counts.len().max(1);
        let candidates = self.logins.values_mut().filter(|it| {
            let is_silent = it.silent_since.is_some_and(|since| since + SILENCE_MIN <= now);
            is_silent && !it.is_replaced && may_go(it) && counts[&it.who.address] >= average
        });
        if let Some(login) = candidates.min_by_key(|it| it.silent_since) {
            login.is_replaced = true;
            login.end.notify_one();
        }
    }
}

impl Login {
    /// Completes when this login has timed out, or another one replaces it. Poll for the client's message first.
    pub async fn expired(&self) {
        loop {
            let now = Instant::now();
            let is_replaced =
                lock(&self.under_way).logins.get(&self.id).is_some_and(|it| it.is_replaced);
            if is_replaced
                || now >= self.deadline
                || (self.places.is_crowded() && now >= self.crowded_end())
            {
                return;
            }
            let _ = timeout_at(self.deadline.min(now + LOOK_INTERVAL), self.end.notified()).await;
        }
    }

    /// Whether the login waits for the client's next message from now on.
    pub fn client_is_silent(&self, is_silent: bool) {
        if let Some(login) = lock(&self.under_way).logins.get_mut(&self.id) {
            login.silent_since = is_silent.then(Instant::now);
            login.is_replaced = false;
        }
    }

    /// The deadline while others wait.
    fn crowded_end(&self) -> Instant {
        let under_way = lock(&self.under_way);
        // A login that has just got its place is not in the list yet.
        let all = under_way.logins.len().max(UNDER_WAY[0]);
        let has_most = 2 * under_way.from(self.who.address) > all;
        let end = self.began + if has_most { FLOOD_TIMEOUT } else { CROWDED_TIMEOUT };
        let silent_since = under_way.logins.get(&self.id).and_then(|it| it.silent_since);
        silent_since.map_or(end, |since| end.min(since + CROWDED_SILENCE_MAX))
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        lock(&self.under_way).logins.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::memory::Trust;

    /// A client at the address of a flood may be far away. But it is never silent for longer than the clients in the
    /// flood.
    #[tokio::test(start_paused = true)]
    async fn the_client_that_is_silent_for_longest_gives_way() {
        let logins = Logins::default();
        let who = Holder::at(Trust::Quorum, [10, 0, 0, 1].into());
        let deadline = Instant::now() + LOGIN_TIMEOUT;
        let mut flood = Vec::new();
        for _ in 0..UNDER_WAY_OF_ONE {
            let login = logins.begin(who, deadline).await.expect("there is room");
            login.client_is_silent(true);
            flood.push(login);
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        let newest = logins.begin(who, deadline);
        let first = flood.remove(0);
        let (newest, ()) = tokio::join!(newest, async move { first.expired().await });
        assert!(newest.is_some() && flood.len() == UNDER_WAY_OF_ONE - 1);
        for other in &flood {
            assert!(timeout_at(Instant::now(), other.expired()).await.is_err());
        }
        let elsewhere = Holder::at(Trust::Known, [10, 0, 0, 2].into());
        let broker = timeout_at(Instant::now(), logins.begin(elsewhere, deadline)).await;
        assert!(broker.is_ok_and(|it| it.is_some()), "one address does not have all places");
    }

    /// How many of 20 logins succeed if the client needs 200 ms to respond. A silent client arrives from its address each millisecond.
    async fn distant_logins_in_flood(who: Holder) -> usize {
        let logins = Arc::new(Logins::default());
        let flooded = logins.clone();
        let flood = tokio::spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_millis(1));
            loop {
                ticks.tick().await;
                let logins = flooded.clone();
                tokio::spawn(async move { respond_after(&logins, who, LOGIN_TIMEOUT).await });
            }
        });
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut done = 0;
        for _ in 0..20 {
            done += usize::from(respond_after(&logins, who, Duration::from_millis(200)).await);
        }
        flood.abort();
        done
    }

    /// Whether a login is still there when its client responds.
    async fn respond_after(logins: &Logins, who: Holder, latency: Duration) -> bool {
        let Some(login) = logins.begin(who, Instant::now() + LOGIN_TIMEOUT).await else {
            return false;
        };
        login.client_is_silent(true);
        timeout_at(Instant::now() + latency, login.expired()).await.is_err()
    }

    /// The clock is paused, so the speed of the machine does not matter.
    #[tokio::test(start_paused = true)]
    async fn distant_voter_logs_in_during_a_flood_from_its_address() {
        let voter = Holder { trust: Trust::Quorum, ..stranger(1) };
        assert_eq!(distant_logins_in_flood(voter).await, 20);
        assert_eq!(distant_logins_in_flood(stranger(1)).await, 0, "strangers have fewer places");
    }

    fn stranger(last: usize) -> Holder {
        Holder::at(Trust::Stranger, [10, 0, 0, last as u8].into())
    }

    /// Whether this is complete without any wait.
    async fn is_done(future: impl Future) -> bool {
        timeout_at(Instant::now(), future).await.is_ok()
    }

    /// Fills all places for strangers with silent clients, at these addresses. The first one has been silent longest.
    async fn fill(logins: &Logins, address: impl Fn(usize) -> usize) -> Vec<Login> {
        let mut all = Vec::new();
        for index in 0..UNDER_WAY[0] {
            let login =
                logins.begin(stranger(address(index)), Instant::now() + LOGIN_TIMEOUT).await;
            all.push(login.expect("there is room"));
            all[index].client_is_silent(true);
        }
        tokio::time::advance(SILENCE_MIN).await;
        all
    }

    #[tokio::test(start_paused = true)]
    async fn flood_from_few_addresses_replaces_only_its_own_logins() {
        let logins = Logins::default();
        let all = fill(&logins, |index| if index == 0 { 0 } else { 1 + index % 20 }).await;
        for _ in 0..2 * all.len() {
            assert!(!is_done(logins.begin(stranger(1), Instant::now() + LOGIN_TIMEOUT)).await);
        }
        assert!(!is_done(all[0].expired()).await, "the administrator is far away");
        assert!(is_done(all[1].expired()).await);
    }

    /// On a busy machine, a client's message waits until the task of its connection runs.
    #[tokio::test(start_paused = true)]
    async fn login_stays_if_its_message_has_arrived() {
        let logins = Logins::default();
        let all = fill(&logins, |index| index).await;
        for _ in 0..2 {
            assert!(!is_done(logins.begin(stranger(255), Instant::now() + LOGIN_TIMEOUT)).await);
        }
        all[0].client_is_silent(false);
        assert!(!is_done(all[0].expired()).await);
        assert!(is_done(all[1].expired()).await);
    }

    /// The other places were just passed on, to connections whose tasks have not run yet.
    #[tokio::test(start_paused = true)]
    async fn only_login_is_no_flood() {
        let (logins, deadline) = (Logins::default(), Instant::now() + LOGIN_TIMEOUT);
        let admin = logins.begin(stranger(0), deadline).await.expect("there is room");
        let _places: Vec<_> =
            (1..UNDER_WAY[0]).map(|it| logins.places.take_now(stranger(it))).collect();
        let mut waiting = pin!(logins.begin(stranger(255), deadline));
        assert!(!is_done(&mut waiting).await);
        tokio::time::advance(FLOOD_TIMEOUT).await;
        assert!(!is_done(admin.expired()).await);
        tokio::time::advance(CROWDED_TIMEOUT).await;
        assert!(is_done(admin.expired()).await);
    }
}
