//! Watches a quorum: who leads, how far the log is committed, and when it last grew by more than small requests explain.

use super::{Halt, Outcome};
use quorate_client::{Admin, ClientError, Connection, Options};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The pause between two looks at the quorum, and between two attempts of a request.
pub const PAUSE: Duration = Duration::from_millis(10);
/// Records between two looks that do not count as work: those of an idle leader, and of a small request in flight.
const IDLE_RECORDS: i64 = 6;
/// A small request writes a topic and its partition at most.
const RECORDS_PER_SMALL_REQUEST: i64 = 2;

/// The latest look at the quorum.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    /// The index of the leader among the voters.
    pub leader: usize,
    pub epoch: i32,
    pub high_watermark: i64,
    /// When the high watermark last made a large step.
    pub last_work: Instant,
    /// The number of looks so far.
    pub looks: u64,
}

/// What all threads of a run know about the quorum.
#[derive(Debug)]
pub struct Watch {
    pub cluster_id: String,
    /// The number of small requests that the bystanders have made.
    pub small_requests: AtomicI64,
    addresses: Vec<String>,
    seen: Mutex<Seen>,
    is_over: AtomicBool,
}

/// Locks a mutex, even if another thread has panicked.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The options of a connection whose requests wait this long.
pub fn waiting(request_timeout: Duration) -> Options {
    Options { client_id: "bench".to_owned(), request_timeout, ..Options::default() }
}

impl Watch {
    /// A watch for the voters with these addresses. A thread has to call [`Watch::run`].
    pub fn new(cluster_id: String, addresses: Vec<String>) -> Watch {
        let last_work = Instant::now();
        let seen = Mutex::new(Seen { leader: 0, epoch: 0, high_watermark: 0, last_work, looks: 0 });
        Watch { cluster_id, small_requests: 0.into(), addresses, seen, is_over: false.into() }
    }

    /// The latest look.
    pub fn seen(&self) -> Seen {
        *lock(&self.seen)
    }

    /// The address of the last known leader.
    pub fn leader(&self) -> &str {
        &self.addresses[self.seen().leader]
    }

    /// Tells all threads to end.
    pub fn end(&self) {
        self.is_over.store(true, Relaxed);
    }

    /// Whether the threads have to end.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Relaxed)
    }

    /// Looks at the quorum until the run is over.
    pub fn run(&self) {
        for voter in (0..self.addresses.len()).cycle().take_while(|_| !self.is_over()) {
            // An error means that this voter does not lead.
            let _ = self.follow(voter);
            sleep(PAUSE);
        }
    }

    fn follow(&self, voter: usize) -> Result<(), ClientError> {
        let options = waiting(Duration::from_secs(5));
        let mut admin = Admin::over(Connection::connect(&self.addresses[voter], options)?);
        let mut small_before = self.small_requests.load(Relaxed);
        while !self.is_over() {
            let quorum = admin.describe_quorum()?;
            let small = self.small_requests.load(Relaxed);
            let explained = IDLE_RECORDS + (small - small_before) * RECORDS_PER_SMALL_REQUEST;
            small_before = small;
            let mut seen = lock(&self.seen);
            if quorum.high_watermark - seen.high_watermark > explained {
                seen.last_work = Instant::now();
            }
            seen.high_watermark = seen.high_watermark.max(quorum.high_watermark);
            (seen.leader, seen.epoch, seen.looks) = (voter, quorum.leader_epoch, seen.looks + 1);
            drop(seen);
            sleep(PAUSE);
        }
        Ok(())
    }

    /// Repeats an attempt until it succeeds, the deadline has passed, or the run is over.
    pub fn retry<T, E: ToString>(
        &self,
        deadline: Option<Instant>,
        mut attempt: impl FnMut() -> Result<T, E>,
    ) -> Outcome<T> {
        loop {
            match attempt() {
                Ok(value) => return Ok(value),
                Err(last) if self.is_over() || deadline.is_some_and(|it| Instant::now() > it) => {
                    return Err(Halt::TooSlow(last.to_string()));
                }
                Err(_) => sleep(PAUSE),
            }
        }
    }
}

/// A client's connection to whichever voter leads.
#[derive(Debug)]
pub struct Link<'a> {
    watch: &'a Watch,
    admin: Option<Admin>,
    request_timeout: Duration,
}

impl Link<'_> {
    /// It connects when it is used.
    pub fn new(watch: &Watch, request_timeout: Duration) -> Link<'_> {
        Link { watch, admin: None, request_timeout }
    }

    /// Repeats a request until it succeeds, with a new connection after each error.
    pub fn ask<T>(
        &mut self,
        deadline: Option<Instant>,
        mut request: impl FnMut(&mut Admin) -> Result<T, ClientError>,
    ) -> Outcome<T> {
        let watch = self.watch;
        watch.retry(deadline, || -> Result<T, ClientError> {
            let mut admin = match self.admin.take() {
                Some(admin) => admin,
                None => {
                    Admin::over(Connection::connect(watch.leader(), waiting(self.request_timeout))?)
                }
            };
            let response = request(&mut admin)?;
            self.admin = Some(admin);
            Ok(response)
        })
    }
}
