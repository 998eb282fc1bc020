//! Simulated brokers that follow orders. Each has its own thread and connection.

use super::watch::{Watch, waiting};
use super::{Halt, Outcome};
use quorate_base::{Prng, Uuid};
use quorate_client::ClientError;
use quorate_protocol::messages::BrokerHeartbeatResponse;
use quorate_testkit::SimulatedBroker;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// Kafka's broker gives up a heartbeat after half a session, and sends the next one on a new connection.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(4500);

type Heartbeat = fn(&mut SimulatedBroker) -> Result<BrokerHeartbeatResponse, ClientError>;

/// One incarnation of a broker. It has read all that is committed, and it finds a new leader.
#[derive(Debug)]
pub struct Broker {
    watch: Arc<Watch>,
    inner: SimulatedBroker,
    is_connected: bool,
}

impl Broker {
    /// Registers a new incarnation that does not name its previous epoch, and waits until it is unfenced.
    pub fn start(watch: &Arc<Watch>, id: i32, prng: &mut Prng) -> Outcome<Broker> {
        let incarnation = Uuid::random(prng);
        let directory = Uuid::from_u128(0x1_0000 + u128::from(id.unsigned_abs()));
        let inner = watch.retry(None, || {
            SimulatedBroker::register(watch.leader(), &watch.cluster_id, id, incarnation, directory)
        })?;
        let mut broker = Broker { watch: watch.clone(), inner, is_connected: false };
        broker.send_until(SimulatedBroker::heartbeat, |it| !it.is_fenced)?;
        Ok(broker)
    }

    /// Its broker epoch.
    pub fn epoch(&self) -> i64 {
        self.inner.epoch
    }

    /// Sends heartbeats until one gets a response.
    pub fn report(&mut self) -> Outcome<()> {
        self.send_until(SimulatedBroker::heartbeat, |_| true)
    }

    fn send_until(
        &mut self,
        heartbeat: Heartbeat,
        is_done: fn(&BrokerHeartbeatResponse) -> bool,
    ) -> Outcome<()> {
        self.watch.clone().retry(None, || match self.send(heartbeat) {
            Ok(response) if is_done(&response) => Ok(()),
            other => Err(format!("{other:?}")),
        })
    }

    fn send(&mut self, heartbeat: Heartbeat) -> Result<BrokerHeartbeatResponse, ClientError> {
        if !self.is_connected {
            self.inner.reconnect(self.watch.leader(), waiting(HEARTBEAT_TIMEOUT))?;
        }
        self.inner.metadata_offset = self.inner.epoch.max(self.watch.seen().high_watermark - 1);
        let response = heartbeat(&mut self.inner);
        self.is_connected = response.is_ok();
        response
    }
}

/// What a broker does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// Starts as a new incarnation. Done when it is unfenced.
    Start,
    /// Sends a heartbeat now.
    Report,
    /// Sends a last heartbeat, so that the end of its session is known, and closes its connection.
    Vanish,
    /// Asks to be fenced, and stays so.
    Fence,
    /// Asks to be unfenced. Done when it is.
    Unfence,
    /// Asks for a controlled shutdown once. Done only if it may stop.
    AskToStop,
}

/// The brokers with the ids from 1.
#[derive(Debug)]
pub struct Brokers {
    orders: Vec<Sender<Order>>,
    results: Receiver<bool>,
}

impl Brokers {
    /// Brokers that wait for [`Order::Start`]. Their threads end after this value is dropped and the watch has ended.
    pub fn new(watch: &Arc<Watch>, count: u32, heartbeat_interval: Duration) -> Brokers {
        let (done, results) = channel();
        let spawn = |id| {
            let (watch, done, (sender, orders)) = (watch.clone(), done.clone(), channel());
            std::thread::spawn(move || obey(&watch, id, heartbeat_interval, &orders, &done));
            sender
        };
        Brokers { orders: (1..=count as i32).map(spawn).collect(), results }
    }

    /// All ids.
    pub fn ids(&self) -> Vec<i32> {
        (1..=self.orders.len() as i32).collect()
    }

    /// Gives all these brokers the order at once, and waits for them. Returns whether all are done.
    pub fn order(&self, ids: &[i32], order: Order, deadline: Instant) -> Outcome<bool> {
        for id in ids {
            // A thread that has ended sends no result, which is reported below.
            let _ = self.orders[*id as usize - 1].send(order);
        }
        (0..ids.len()).try_fold(true, |all, finished| {
            let left = deadline.saturating_duration_since(Instant::now());
            let late = format!("{order:?}: {finished} of {} brokers have finished", ids.len());
            Ok(self.results.recv_timeout(left).map_err(|_| Halt::TooSlow(late))? && all)
        })
    }
}

fn obey(
    watch: &Arc<Watch>,
    id: i32,
    interval: Duration,
    orders: &Receiver<Order>,
    results: &Sender<bool>,
) -> Outcome<()> {
    let mut prng = Prng::new(id.unsigned_abs().into());
    let mut running: Option<Broker> = None;
    let mut heartbeat: Heartbeat = SimulatedBroker::heartbeat;
    loop {
        let order = match orders.recv_timeout(interval) {
            Ok(order) => Some(order),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        heartbeat = match order {
            Some(Order::Start | Order::Unfence) => SimulatedBroker::heartbeat,
            Some(Order::Fence) => SimulatedBroker::want_fence,
            Some(Order::AskToStop) => SimulatedBroker::want_shutdown,
            Some(Order::Report | Order::Vanish) | None => heartbeat,
        };
        match (order, &mut running) {
            (Some(Order::Start), _) => running = Some(Broker::start(watch, id, &mut prng)?),
            (_, None) => {}
            (Some(Order::Fence), Some(it)) => it.send_until(heartbeat, |it| it.is_fenced)?,
            (Some(Order::Unfence), Some(it)) => it.send_until(heartbeat, |it| !it.is_fenced)?,
            (_, Some(it)) => {
                let response = watch.retry(None, || it.send(heartbeat))?;
                if response.should_shut_down || order == Some(Order::Vanish) {
                    running = None;
                }
            }
        }
        if let Some(order) = order {
            let _ = results.send(order != Order::AskToStop || running.is_none());
        }
    }
}
