//! Looks for brokers that were not stopped for `restore` or `recover`. They would delete the data of topics that the new metadata lacks.

use quorate_client::host_port;
use quorate_metadata::Image;
use std::collections::BTreeMap;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// For all brokers together, name look-ups included.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Each gets a thread.
const LISTENERS_MAX: usize = 1_000;

/// Prints a warning if a registered listener accepts connections. It may be a proxy, so that is no reason to refuse.
pub fn warn(image: &Image) {
    let deadline = Instant::now() + TIMEOUT;
    let (found, results) = mpsc::channel();
    let listeners = image.cluster.brokers().flat_map(|broker| {
        broker.listeners.iter().map(|it| (broker.id, host_port(&it.host, it.port)))
    });
    for (id, address) in listeners.take(LISTENERS_MAX) {
        let found = found.clone();
        // Without a thread, this listener is not checked.
        let _ = std::thread::Builder::new().spawn(move || {
            let mut all = address.to_socket_addrs().into_iter().flatten();
            if all.any(|it| TcpStream::connect_timeout(&it, TIMEOUT).is_ok()) {
                let _ = found.send((id, format!("{id} at {address}")));
            }
        });
    }
    drop(found);
    let next = || results.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok();
    let running: BTreeMap<_, String> = std::iter::from_fn(next).collect();
    if !running.is_empty() {
        outln!(
            "\nWARNING: these brokers seem to be running: {}. Stop them BEFORE you start a controller, or they delete the data of \
             topics that the new metadata lacks",
            Vec::from_iter(running.into_values()).join(", ")
        );
    }
}
