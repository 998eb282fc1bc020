//! The signals that stop a server.

use crate::broker::SupervisedBroker;
use crate::driver::core::exit;
use crate::driver::queue::CoreQueue;
use crate::logging;
use crate::telemetry::Telemetry;
use quorate_node::Event;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::AbortHandle;

/// How long the core thread can take to end after a second stop signal.
const LAST_CHANCE: Duration = Duration::from_secs(2);

/// Lets SIGTERM and SIGINT end a start. They do that by default, but the first process of a container gets only the signals that it
/// handles. Abort the returned task once [`shut_down_on_signal`] has returned.
pub(crate) fn exit_on_signal(runtime: &Runtime) -> Option<AbortHandle> {
    if std::process::id() != 1 {
        return None;
    }
    let _runtime = runtime.enter();
    let (mut term, mut int) =
        (signal(SignalKind::terminate()).ok()?, signal(SignalKind::interrupt()).ok()?);
    let task = runtime.spawn(async move {
        let kind = tokio::select! {
            _ = term.recv() => SignalKind::terminate(),
            _ = int.recv() => SignalKind::interrupt(),
        };
        // As a shell reports a process that this signal has ended.
        std::process::exit(128 + kind.as_raw_value())
    });
    Some(task.abort_handle())
}

/// The stop signals that the process has received.
#[derive(Clone, Default)]
pub(crate) struct Received {
    is_only_hangup: Arc<AtomicBool>,
}

impl Received {
    /// The exit code after a clean shutdown. Nobody wants a stop who sends only SIGHUP, as log rotation does. So that code is Kafka's,
    /// and a service manager starts the controller again.
    pub(crate) fn exit_code(&self) -> i32 {
        match self.is_only_hangup.load(Relaxed) {
            true => 128 + SignalKind::hangup().as_raw_value(),
            false => exit::DONE,
        }
    }
}

/// SIGTERM, SIGINT and SIGHUP start a clean shutdown: a leader resigns first. The second SIGTERM or SIGINT ends
/// the process within seconds. The handlers are installed when this returns, and so before the server says that it is ready.
pub(crate) fn shut_down_on_signal(
    runtime: &Runtime,
    core: CoreQueue,
    telemetry: Arc<Telemetry>,
    broker: Option<SupervisedBroker>,
) -> Received {
    let (_runtime, received) = (runtime.enter(), Received::default());
    let kinds = [SignalKind::terminate(), SignalKind::interrupt()];
    let hup = if is_hangup_ignored() { None } else { signal(SignalKind::hangup()).ok() };
    let [Ok(term), Ok(int)] = kinds.map(signal) else {
        tracing::error!(
            "cannot install signal handlers: a stop signal will kill this process without a clean \
             shutdown"
        );
        return received;
    };
    // It would end the process without a word. With a handler, the write beyond `ulimit -f` fails.
    drop(signal(SignalKind::from_raw(nix::libc::SIGXFSZ)));
    if let Ok(mut quit) = signal(SignalKind::quit()) {
        runtime.spawn(async move {
            while quit.recv().await.is_some() {
                tracing::info!("ignoring SIGQUIT, which only makes Kafka print its threads. Try `quorate status`");
            }
        });
    }
    runtime.spawn(handle((term, int, hup), core, telemetry, broker, received.clone()));
    received
}

async fn handle(
    (mut term, mut int, mut hup): (Signal, Signal, Option<Signal>),
    core: CoreQueue,
    telemetry: Arc<Telemetry>,
    broker: Option<SupervisedBroker>,
    received: Received,
) {
    let mut was_asked_to_stop = false;
    for times in 0.. {
        let is_hangup = tokio::select! {
            _ = term.recv() => false,
            _ = int.recv() => false,
            Some(()) = async { hup.as_mut()?.recv().await } => true,
        };
        // A terminal that closes can send SIGHUP twice. systemd can send it with SIGTERM, and either may be seen first.
        let is_second = !is_hangup && std::mem::replace(&mut was_asked_to_stop, true);
        received.is_only_hangup.store(!was_asked_to_stop, Relaxed);
        if times == 0 {
            tracing::info!("received a stop signal, shutting down (a leader resigns first)");
            telemetry.stop();
            let (core, broker) = (core.clone(), broker.clone());
            tokio::spawn(async move {
                if let Some(broker) = broker {
                    broker.stop().await;
                }
                core.tell(Event::Shutdown);
            });
        } else if !is_second {
            let name = if is_hangup { "SIGHUP" } else { "this stop signal" };
            tracing::info!("ignoring {name}: the shutdown has already begun");
        } else {
            if let Some(broker) = &broker {
                broker.kill().await;
            }
            core.fail("received a second stop signal during shutdown".to_owned(), exit::FAILED);
            // The core thread does not react while it waits for a disk that hangs.
            std::thread::spawn(|| {
                std::thread::sleep(LAST_CHANCE);
                tracing::error!("stopping at once: the shutdown did not end");
                logging::finish();
                std::process::exit(exit::FAILED);
            });
        }
    }
}

/// `nohup` starts a process that way, and a handler would undo it.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|it| it.strip_prefix("SigIgn:"));
    // SIGHUP has the lowest bit.
    ignored.and_then(|it| u64::from_str_radix(it.trim(), 16).ok()).is_some_and(|it| it & 1 == 1)
}
