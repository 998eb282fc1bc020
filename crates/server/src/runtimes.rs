//! The async runtimes of the sockets. Each kind of connection has its own threads, so that a flood, or a dependency
//! that hangs, does not delay the others.

use std::io;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// Threads for the sockets of the Kafka listeners.
const LISTENER_THREADS: usize = 2;
/// Blocking threads: 12 read old log ranges and snapshots for responses, 2 handle large requests, 3 calculate for
/// logins, and the rest are spare. If none is free, sockets must wait.
const LISTENER_BLOCKING_THREADS: usize = 24;
/// Threads that log in to other controllers. SCRAM needs much CPU time.
const PEER_BLOCKING_THREADS: usize = 4;
/// Threads that build pages for metrics and the console, compare and hash metadata, and check files.
const HTTP_BLOCKING_THREADS: usize = 8;

/// The runtimes of all sockets.
pub struct Runtimes {
    /// Connections from brokers, tools and other controllers.
    pub listeners: Runtime,
    /// Connections to other controllers.
    pub peers: Runtime,
    /// Connections for health, status and metrics.
    pub http: Runtime,
    /// Stop signals, which matter until the last write has ended.
    pub signals: Runtime,
}

impl Runtimes {
    /// Starts all threads.
    pub fn start() -> io::Result<Runtimes> {
        let start = |name: &str, threads, blocking| {
            Builder::new_multi_thread()
                .worker_threads(threads)
                .max_blocking_threads(blocking)
                .thread_name(name)
                .enable_all()
                .build()
        };
        Ok(Runtimes {
            listeners: start("quorate-net", LISTENER_THREADS, LISTENER_BLOCKING_THREADS)?,
            peers: start("quorate-peers", 1, PEER_BLOCKING_THREADS)?,
            http: start("quorate-http", 1, HTTP_BLOCKING_THREADS)?,
            signals: start("quorate-signals", 1, 2)?,
        })
    }

    /// Gives open client connections `last_responses` to finish, and ends. Never waits for a thread that hangs.
    /// Returns the runtime for signals, which still runs.
    pub fn end(self, last_responses: Duration) -> Runtime {
        self.listeners.shutdown_timeout(last_responses);
        self.peers.shutdown_background();
        self.http.shutdown_background();
        self.signals
    }
}
