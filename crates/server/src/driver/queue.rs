//! The input queue of the core thread.
//!
//! A request from outside needs a permit to enter. This limits how many requests wait, in all and per client. Events
//! of the process itself (synced, response received, connection closed) always enter: there are only as many as the
//! core thread caused. [`super::lanes`] defines the order of processing.

use super::lanes::{Lane, Lanes};
use super::shares::Shares;
use crate::audit::RecordRange;
use crate::net::frame::FrameMemory;
use quorate_base::{Epoch, NodeId, Time};
use quorate_controller::{Client, RequestContext};
use quorate_node::{Event, RequestId};
pub use quorate_node_io::DiskRead;
use quorate_protocol::{AnyResponse, ControllerRequest};
use std::cell::{RefCell, RefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Maximum number of requests that wait for the core thread, per lane.
const QUEUED_REQUESTS_MAX: usize = 1024;
/// Maximum number of waiting requests per client, in the clients' lane.
pub(super) const OF_ONE_CLIENT_MAX: usize = 8;
/// Maximum number of waiting reports per address. Several brokers may have the same one.
const REPORTS_OF_ONE_ADDRESS_MAX: usize = 64;

/// An input of the core thread.
pub enum Input {
    /// A request from a connection.
    Request(Box<Request>),
    /// Any other event.
    Event(Box<Event>),
    /// A fatal failure that ends the process at once, such as a disk error.
    Failed(Failure),
}

/// An input in the queue.
pub struct Queued {
    /// The request or event.
    pub input: Input,
    /// When it entered the queue.
    pub since: Instant,
}

/// Why the process must end without a leadership transfer.
#[derive(Debug)]
pub struct Failure {
    /// What happened, and what to do next.
    pub why: String,
    /// The exit code of the process.
    pub exit_code: i32,
}

/// A request in the queue.
pub struct Request {
    /// Identifies the request.
    pub token: RequestId,
    /// The client, listener and header of the request.
    pub context: RequestContext,
    /// The request body.
    pub request: ControllerRequest,
    /// Receives the response. If it is dropped without a response, the connection is closed.
    pub reply: oneshot::Sender<Reply>,
    /// The lane that the request waits in.
    pub(super) lane: Lane,
    /// Released when the core thread takes the request.
    pub permit: Permit,
    /// Released when the request gets its response or is canceled, even if the client has disconnected.
    pub memory: Vec<FrameMemory>,
}

/// The permits that a waiting request holds.
pub struct Permit {
    _of_client: Option<OwnedSemaphorePermit>,
    _of_lane: OwnedSemaphorePermit,
}

/// A response. The sender may still have to read some of its bytes from disk.
pub struct Reply {
    /// The response body.
    pub response: AnyResponse,
    /// What the sender must read from disk.
    pub fill: DiskRead,
    /// The records that the request wrote.
    pub written: Option<RecordRange>,
    /// Why the request was refused, if the response has no field for it.
    pub explanation: Option<String>,
}

impl Reply {
    /// A complete response that wrote nothing.
    pub fn of(response: AnyResponse) -> Reply {
        Reply { response, fill: DiskRead::Nothing, written: None, explanation: None }
    }
}

/// This node's role in the quorum, when the core thread last reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct QuorumRole {
    /// Kafka's name for it, as in `current-state`; empty before the first report.
    pub role: &'static str,
    pub epoch: Epoch,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Whether this node is the active controller.
    pub active: bool,
}

/// The sending side of the queue; cheap to clone.
#[derive(Clone)]
pub struct CoreQueue {
    inputs: Sender<Queued>,
    permits: Permits,
    next_token: Arc<AtomicU64>,
}

/// The receiving side of the queue.
pub struct CoreInbox {
    inputs: Receiver<Queued>,
    lanes: RefCell<Lanes>,
}

/// Limits how many requests can wait.
#[derive(Clone)]
struct Permits {
    lanes: [Arc<Semaphore>; Lane::ALL.len()],
    shares: Arc<Shares>,
    report_shares: Arc<Shares>,
}

impl Permits {
    async fn take(
        &self,
        lane: Lane,
        context: &RequestContext,
    ) -> Result<Permit, CoreThreadStopped> {
        let of_client = match lane {
            // A client with too many requests first waits for its own permit. Meanwhile it takes no place from
            // others.
            Lane::Clients => self.shares.take(Client::of(context)).await,
            Lane::Reports => self.report_shares.take(Client::Address(context.client_address)).await,
            // These are fast. And the core must see all waiting heartbeats before it fences a broker.
            Lane::Voters | Lane::Raft | Lane::Heartbeats => None,
        };
        let places = self.lanes[lane as usize].clone();
        let of_lane = places.acquire_owned().await.map_err(|_| CoreThreadStopped)?;
        Ok(Permit { _of_client: of_client, _of_lane: of_lane })
    }
}

/// Counts the requests that wait for the core thread.
#[derive(Clone)]
pub struct WaitingRequests(Permits);

impl WaitingRequests {
    /// The limit for all lanes together.
    pub const MAX: usize = Lane::ALL.len() * QUEUED_REQUESTS_MAX;

    /// The current number.
    pub fn count(&self) -> usize {
        self.0
            .lanes
            .iter()
            .map(|it| QUEUED_REQUESTS_MAX.saturating_sub(it.available_permits()))
            .sum()
    }
}

/// The core thread has ended, and the process is about to exit.
#[derive(Debug)]
pub struct CoreThreadStopped;

/// Creates the queue.
pub fn core_queue() -> (CoreQueue, CoreInbox) {
    let (sender, receiver) = channel();
    let lanes = Lane::ALL.map(|_| Arc::new(Semaphore::new(QUEUED_REQUESTS_MAX)));
    let shares = Arc::new(Shares::new(OF_ONE_CLIENT_MAX));
    let report_shares = Arc::new(Shares::new(REPORTS_OF_ONE_ADDRESS_MAX));
    let permits = Permits { lanes, shares, report_shares };
    let next_token = Arc::new(AtomicU64::new(1));
    let queue = CoreQueue { inputs: sender, permits, next_token };
    (queue, CoreInbox { inputs: receiver, lanes: RefCell::default() })
}

impl CoreQueue {
    /// Queues a request; waits while the queue is full. The receiver gets the response. `memory` is the request's
    /// part of the budget for large requests.
    pub async fn request(
        &self,
        context: RequestContext,
        request: ControllerRequest,
        lane: Lane,
        memory: Vec<FrameMemory>,
    ) -> Result<(RequestId, oneshot::Receiver<Reply>), CoreThreadStopped> {
        let permit = self.permits.take(lane, &context).await?;
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        let (reply, answer) = oneshot::channel();
        let request = Box::new(Request { token, context, request, reply, lane, permit, memory });
        self.enter(Input::Request(request))?;
        Ok((token, answer))
    }

    /// A handle that counts waiting requests without keeping the queue open.
    pub fn waiting(&self) -> WaitingRequests {
        WaitingRequests(self.permits.clone())
    }

    fn enter(&self, input: Input) -> Result<(), CoreThreadStopped> {
        self.inputs.send(Queued { input, since: Instant::now() }).map_err(|_| CoreThreadStopped)
    }

    /// Sends an event to the node. If the core thread has ended, the event is dropped: nothing needs it any more.
    pub fn tell(&self, event: Event) {
        let _ = self.enter(Input::Event(Box::new(event)));
    }

    /// Ends the process without a leadership transfer.
    pub fn fail(&self, why: String, exit_code: i32) {
        let _ = self.enter(Input::Failed(Failure { why, exit_code }));
    }
}

/// Reports to the core thread if the thread that holds this value panics. A process without its disk thread must not
/// keep running.
pub struct FailIfPanicking {
    /// The queue of the core thread.
    pub core: CoreQueue,
    /// The name of the thread, for the message.
    pub thread: &'static str,
}

impl Drop for FailIfPanicking {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.core.fail(format!("the {} thread panicked", self.thread), 1);
        }
    }
}

impl CoreInbox {
    /// Returns the next input, if there is one.
    pub fn take(&self) -> Option<Queued> {
        self.take_at(Instant::now())
    }

    pub(super) fn take_at(&self, now: Instant) -> Option<Queued> {
        self.sorted().take(now, Lane::Clients)
    }

    /// Like [`CoreInbox::take`], but requests in lanes after `last` wait.
    pub(super) fn take_up_to(&self, last: Lane) -> Option<Queued> {
        self.sorted().take(Instant::now(), last)
    }

    /// The arrival time of the oldest waiting heartbeat of a broker.
    pub fn oldest_heartbeat(&self) -> Option<Time> {
        self.sorted().oldest_heartbeat()
    }

    /// The lanes, with everything that has arrived.
    fn sorted(&self) -> RefMut<'_, Lanes> {
        let mut lanes = self.lanes.borrow_mut();
        while let Ok(queued) = self.inputs.try_recv() {
            lanes.put(queued);
        }
        lanes
    }

    /// Waits for the next input; returns `None` after `deadline`.
    pub fn wait(&self, deadline: Option<Instant>) -> Option<Queued> {
        self.wait_up_to(Lane::Clients, deadline)
    }

    /// Like [`CoreInbox::wait`], but requests in lanes after `last` wait.
    pub(super) fn wait_up_to(&self, last: Lane, deadline: Option<Instant>) -> Option<Queued> {
        loop {
            if let Some(queued) = self.take_up_to(last) {
                return Some(queued);
            }
            let arrived = match deadline {
                Some(by) => {
                    self.inputs.recv_timeout(by.saturating_duration_since(Instant::now())).ok()
                }
                None => self.inputs.recv().ok(),
            };
            // The lanes may still be empty: the input may cancel a request that was not taken yet.
            self.lanes.borrow_mut().put(arrived?);
        }
    }
}
