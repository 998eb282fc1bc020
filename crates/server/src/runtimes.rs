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
/// Tokio ends a blocking thread that is idle for ten seconds.
const SPARE_THREAD_INTERVAL: Duration = Duration::from_secs(4);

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
        let all = Runtimes {
            listeners: start("quorate-net", LISTENER_THREADS, LISTENER_BLOCKING_THREADS)?,
            peers: start("quorate-peers", 1, PEER_BLOCKING_THREADS)?,
            http: start("quorate-http", 1, HTTP_BLOCKING_THREADS)?,
            signals: start("quorate-signals", 1, 2)?,
        };
        for runtime in [&all.listeners, &all.peers, &all.http] {
            runtime.spawn(keep_spare_thread());
        }
        Ok(all)
    }

    /// Gives open client connections `last_responses` to finish, and ends. Never waits for a thread that hangs.
    /// Stop signals and health checks work until `last_work` has returned.
    pub fn end<T>(self, last_responses: Duration, last_work: impl FnOnce() -> T) -> T {
        self.listeners.shutdown_timeout(last_responses);
        self.peers.shutdown_background();
        let result = last_work();
        self.http.shutdown_background();
        self.signals.shutdown_background();
        result
    }
}

/// If the system refuses a new thread, tokio queues blocking work for those that it has. If it has none, it panics.
async fn keep_spare_thread() {
    loop {
        // In a task of its own, because this may panic too.
        let _ = tokio::spawn(async { tokio::task::spawn_blocking(|| ()).await }).await;
        tokio::time::sleep(SPARE_THREAD_INTERVAL).await;
    }
}

#[cfg(all(test, target_os = "linux"))]
#[test]
fn idle_runtime_has_a_thread_for_logins() {
    let _runtimes = Runtimes::start().unwrap();
    quorate_testkit::wait_for("a spare thread", || {
        let threads = std::fs::read_dir("/proc/self/task").unwrap().flatten();
        let names = threads.flat_map(|it| std::fs::read_to_string(it.path().join("comm")));
        (names.filter(|it| it == "quorate-net\n").count() > LISTENER_THREADS).then_some(())
    });
}
