//! Detects that a broker's process has ended, so that the broker can be fenced before its session times out
//! (`quorate.fast.fencing`).
//!
//! When a process ends, its kernel closes its sockets: the heartbeat connection closes, and the listeners refuse
//! connections. A broker that is slow, paused, overloaded or disconnected does not show both signs. A listener that
//! never accepted a connection proves nothing: it may be unreachable, or not open yet.

use super::resolver::Resolver;
use crate::driver::core::PublishedImage;
use crate::driver::queue::CoreQueue;
use crate::telemetry::Telemetry;
use quorate_base::{NodeId, Time};
use quorate_controller::{FastFencing, fast_fencing};
use quorate_metadata::Str;
use quorate_node::Event;
use quorate_security::names::ask_system;
use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

/// Maximum wait for a listener. The kernel of a running host accepts at once, even if the process is busy.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// When to check a broker's listeners after its connection has closed. A large process takes a while to exit, and its
/// sockets close one after another.
const LOOKS_AFTER_MS: [u64; 6] = [0, 10, 50, 250, 1_000, 2_000];

/// Maximum number of concurrent connections to brokers, for each of the two checks: whether a listener accepts, and
/// later whether it still does.
const CONNECTIONS_MAX: usize = 64;
/// Maximum number of concurrent searches for a listener of one broker. It can send any number of heartbeats.
const LOOKS_AT_ONE_MAX: usize = 4;
/// A broker opens its listeners a moment after it is unfenced. After this many failed searches, it counts as
/// unreachable.
const FIRST_LOOKS: u64 = 8;
/// Only one in this many heartbeats of an unreachable broker starts a search, about one per minute. Firewalls log each
/// one.
const HEARTBEATS_PER_LATER_LOOK: u64 = 32;

/// A host name and port.
type Listener = (Str, u16);

/// A broker that sends heartbeats on a connection.
#[derive(Clone, Debug)]
pub struct WatchedBroker {
    broker: NodeId,
    epoch: i64,
    /// The addresses that accepted a connection. With them, the later check needs no DNS.
    accepting: Arc<OnceLock<Vec<SocketAddr>>>,
    /// One permit for each running search for a listener that accepts.
    looks: Arc<Semaphore>,
    /// The searches that have found nothing.
    failed_looks: Arc<AtomicU64>,
    heartbeats: u64,
    /// When its connection last closed. The check of its listeners follows this.
    closed: Arc<OnceLock<watch::Sender<Time>>>,
}

/// The newest registration of a broker, and the searches for its listeners. They end with it.
type Newest = (WatchedBroker, JoinSet<()>);

/// Checks the listeners of brokers, and reports ended ones to the core thread.
#[derive(Clone)]
pub struct BrokerWatch {
    core: CoreQueue,
    telemetry: Arc<Telemetry>,
    /// This node, and the value of `quorate.fast.fencing` in its file.
    setting: (NodeId, FastFencing),
    published: watch::Receiver<PublishedImage>,
    names: Resolver,
    /// The newest registration of each broker, whatever connection it uses.
    known: Arc<Mutex<HashMap<NodeId, Newest>>>,
    /// Permits for connections to brokers, separate for those that were never reached and those that were. So
    /// unreachable hosts do not delay the detection of a failed broker.
    finding: Arc<Semaphore>,
    checking: Arc<Semaphore>,
}

impl BrokerWatch {
    /// `published` has the registered brokers.
    pub fn new(
        core: CoreQueue,
        telemetry: Arc<Telemetry>,
        published: watch::Receiver<PublishedImage>,
        setting: (NodeId, FastFencing),
    ) -> BrokerWatch {
        let names = Resolver::for_brokers(ask_system);
        let places = || Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let (finding, checking) = (places(), places());
        BrokerWatch {
            core,
            telemetry,
            setting,
            published,
            names,
            known: Arc::default(),
            finding,
            checking,
        }
    }

    /// Whether this node may connect to brokers. That can change at run time.
    pub fn is_enabled(&self) -> bool {
        let (node, in_file) = self.setting;
        fast_fencing(in_file, node, &self.published.borrow().image) != FastFencing::Off
    }

    /// An unfenced broker has sent a heartbeat. If none of its listeners is known to accept connections, checks them.
    pub fn on_heartbeat(&self, broker: NodeId, epoch: i64) -> WatchedBroker {
        let mut all = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let known = all.remove(&broker).filter(|(it, _)| it.epoch == epoch);
        let (mut known, mut searches) = known.unwrap_or_else(|| {
            // Brokers can be registered and removed any number of times, so removed ones are dropped here.
            let image = self.published.borrow().image.clone();
            all.retain(|id, _| image.cluster.broker(*id).is_some());
            let looks = Arc::new(Semaphore::new(LOOKS_AT_ONE_MAX));
            let (accepting, closed) = (Arc::default(), Arc::default());
            let (failed_looks, heartbeats) = (Arc::default(), 0);
            let new =
                WatchedBroker { broker, epoch, accepting, looks, closed, failed_looks, heartbeats };
            (new, JoinSet::new())
        });
        while searches.try_join_next().is_some() {}
        known.heartbeats += 1;
        let is_due = known.failed_looks.load(Relaxed) < FIRST_LOOKS
            || known.heartbeats.is_multiple_of(HEARTBEATS_PER_LATER_LOOK);
        if known.accepting.get().is_none()
            && is_due
            && let Ok(look) = known.looks.clone().try_acquire_owned()
        {
            let (published, names) = (self.published.clone(), self.names.clone());
            let (known, places) = (known.clone(), self.finding.clone());
            let telemetry = self.telemetry.clone();
            searches.spawn(async move {
                let _look = look;
                let mut accepting = Vec::new();
                for listener in listeners(&published, broker, epoch) {
                    let _place = places.acquire().await;
                    let found = find(&names, &listener);
                    if let Ok(Ok(address)) = tokio::time::timeout(CONNECT_TIMEOUT, found).await {
                        accepting.push(address);
                    }
                }
                if !accepting.is_empty() {
                    // Two concurrent checks have the same result.
                    let _ = known.accepting.set(accepting);
                } else if known.failed_looks.fetch_add(1, Relaxed) + 1 == FIRST_LOOKS {
                    telemetry.unreachable_brokers.increment();
                }
            });
        }
        all.insert(broker, (known.clone(), searches));
        known
    }

    /// The broker's connection has closed. Starts a check of its listeners, or restarts the one that is running: only a broker
    /// that has been silent since its last disconnect is gone.
    pub fn on_disconnect(&self, company: WatchedBroker) {
        let Some(accepting) = company.accepting.get().filter(|_| self.is_enabled()).cloned() else {
            return;
        };
        let silent_since = self.telemetry.clock.time();
        let closed = company.closed.get_or_init(|| {
            let (closed, changes) = watch::channel(silent_since);
            let (core, places) = (self.core.clone(), self.checking.clone());
            let (broker, epoch) = (company.broker, company.epoch);
            tokio::spawn(async move {
                let report = |silent_since| {
                    core.tell(Event::BrokerProcessDead { broker, epoch, silent_since });
                };
                check_after_disconnects(changes, &accepting, &places, report).await;
            });
            closed
        });
        closed.send_replace(silent_since);
    }
}

/// Checks a broker's listeners after each disconnect, until its registration is replaced. `closed` has the time of the last
/// disconnect.
async fn check_after_disconnects(
    mut closed: watch::Receiver<Time>,
    accepting: &[SocketAddr],
    places: &Semaphore,
    report: impl Fn(Time),
) {
    'disconnect: loop {
        let silent_since = *closed.borrow_and_update();
        for pause in LOOKS_AFTER_MS {
            let pause = tokio::time::sleep(Duration::from_millis(pause));
            tokio::select! {
                biased;
                Ok(()) = closed.changed() => continue 'disconnect,
                () = pause => {}
            }
            if all_refuse(accepting, places).await {
                report(silent_since);
                break;
            }
        }
        if closed.changed().await.is_err() {
            return;
        }
    }
}

/// The broker's listeners, if this registration is still current.
fn listeners(
    published: &watch::Receiver<PublishedImage>,
    broker: NodeId,
    epoch: i64,
) -> Vec<Listener> {
    let image = published.borrow().image.clone();
    let known = image.cluster.broker(broker).filter(|it| it.epoch == epoch);
    let listeners = known.map(|it| it.listeners.as_slice()).unwrap_or_default();
    listeners.iter().map(|it| (it.host.clone(), it.port)).collect()
}

/// The address of this listener, if it accepts a connection.
async fn find(names: &Resolver, (host, port): &Listener) -> io::Result<SocketAddr> {
    Ok(super::dial::dial(names.addresses(host, *port).await?).await?.1)
}

async fn all_refuse(accepting: &[SocketAddr], places: &Semaphore) -> bool {
    let _place = places.acquire().await;
    for address in accepting {
        let connecting = TcpStream::connect(address);
        match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
            _ => return false,
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::clock::Clock;
    use crate::driver::queue::{Input, core_queue};
    use quorate_metadata::Image;
    use quorate_protocol::records::RegisterBrokerRecord;
    use quorate_protocol::records::register_broker_record::BrokerEndpoint;
    use std::sync::atomic::{AtomicBool, AtomicUsize};
    use tokio::net::TcpListener;

    fn observing(
        core: CoreQueue,
        clock: Clock,
        published: watch::Receiver<PublishedImage>,
    ) -> BrokerWatch {
        BrokerWatch::new(core, Telemetry::new(clock), published, (NodeId(1), FastFencing::Observe))
    }

    #[tokio::test]
    async fn unreachable_broker_is_counted_and_rarely_tried() {
        let (_image, published) = watch::channel(registered(NodeId(7), 40, 9092));
        let names = Resolver::with(4, |_| Ok(Vec::new()));
        let watch = BrokerWatch { names, ..observing(core_queue().0, Clock::start(), published) };
        let mut failed = 0;
        for _ in 0..3 * HEARTBEATS_PER_LATER_LOOK {
            let broker = watch.on_heartbeat(NodeId(7), 40);
            drop(broker.looks.acquire_many(LOOKS_AT_ONE_MAX as u32).await);
            failed = broker.failed_looks.load(Relaxed);
        }
        assert_eq!((failed, watch.telemetry.unreachable_brokers.get()), (FIRST_LOOKS + 3, 1));
    }

    fn registered(broker_id: NodeId, broker_epoch: i64, port: u16) -> PublishedImage {
        let mut image = Image::empty();
        let endpoint = BrokerEndpoint { host: "broker-7".into(), port, ..Default::default() };
        let end_points = vec![endpoint];
        let record = RegisterBrokerRecord {
            broker_id: broker_id.0,
            broker_epoch,
            end_points,
            ..Default::default()
        };
        image.apply(&record.into()).expect("applies");
        PublishedImage { image, offset: 41, has_caught_up: false }
    }

    #[tokio::test]
    async fn any_number_of_heartbeats_causes_few_looks() {
        let (_image, published) = watch::channel(registered(NodeId(7), 40, 9092));
        let asked = Arc::new(AtomicUsize::new(0));
        let counted = asked.clone();
        // Each check ends at once, and finds no address.
        let names = Resolver::with(4, move |_| {
            counted.fetch_add(1, Relaxed);
            Ok(Vec::new())
        });
        let (queue, _inbox) = core_queue();
        let watch = BrokerWatch { names, ..observing(queue, Clock::start(), published) };
        let brokers: Vec<_> = (0..1000).map(|_| watch.on_heartbeat(NodeId(7), 40)).collect();
        assert_eq!(brokers[0].looks.available_permits(), 0);
        while brokers[0].looks.available_permits() < LOOKS_AT_ONE_MAX {
            tokio::task::yield_now().await;
        }
        assert!((1..=LOOKS_AT_ONE_MAX).contains(&asked.load(Relaxed)));
    }

    #[tokio::test]
    async fn searches_end_with_their_registration() {
        let (_image, published) = watch::channel(registered(NodeId(7), 40, 9092));
        let watch = observing(core_queue().0, Clock::start(), published);
        let watch = BrokerWatch { finding: Arc::new(Semaphore::new(0)), ..watch };
        let old = watch.on_heartbeat(NodeId(7), 40);
        watch.on_heartbeat(NodeId(7), 41);
        let ended = old.looks.acquire_many(LOOKS_AT_ONE_MAX as u32);
        assert!(tokio::time::timeout(Duration::from_secs(20), ended).await.is_ok());
    }

    #[tokio::test]
    async fn a_dead_broker_is_noticed_while_no_name_server_responds() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let (_image, published) = watch::channel(registered(NodeId(7), 40, address.port()));
        let is_silent = Arc::new(AtomicBool::new(false));
        let silent = is_silent.clone();
        let names = Resolver::with(4, move |_| {
            while silent.load(Relaxed) {
                std::thread::park();
            }
            Ok(vec![address.ip()])
        });
        let (queue, inbox) = core_queue();
        let watch = BrokerWatch { names, ..observing(queue, Clock::start(), published) };
        let broker = watch.on_heartbeat(NodeId(7), 40);
        while broker.accepting.get().is_none() {
            tokio::task::yield_now().await;
        }
        is_silent.store(true, Relaxed);
        drop(listener);
        watch.on_disconnect(broker);
        let began = std::time::Instant::now();
        let dead = loop {
            assert!(began.elapsed() < Duration::from_secs(30), "its end is not noticed");
            match inbox.take().map(|it| it.input) {
                Some(Input::Event(event)) => break event,
                _ => tokio::task::yield_now().await,
            }
        };
        let is_meant =
            matches!(*dead, Event::BrokerProcessDead { broker: NodeId(7), epoch: 40, .. });
        assert!(is_meant, "{dead:?}");
    }

    /// The core ignores a report that is older than the broker's last heartbeat.
    #[tokio::test]
    async fn last_disconnect_of_many_is_reported() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let (_image, published) = watch::channel(registered(NodeId(7), 40, address.port()));
        let names = Resolver::with(4, move |_| Ok(vec![address.ip()]));
        let (queue, inbox) = core_queue();
        let clock = Clock::start();
        let watch = BrokerWatch { names, ..observing(queue, clock, published) };
        while watch.on_heartbeat(NodeId(7), 40).accepting.get().is_none() {
            tokio::task::yield_now().await;
        }
        for _ in 0..100 {
            watch.on_disconnect(watch.on_heartbeat(NodeId(7), 40));
            tokio::task::yield_now().await;
        }
        let last = watch.on_heartbeat(NodeId(7), 40);
        drop(listener);
        let ended = clock.time();
        watch.on_disconnect(last);
        let since = loop {
            if let Some(Input::Event(event)) = inbox.take().map(|it| it.input)
                && let Event::BrokerProcessDead { silent_since, .. } = *event
                && silent_since >= ended
            {
                break silent_since;
            }
            tokio::task::yield_now().await;
        };
        assert!(since >= ended);
    }
}
