use std::collections::BTreeMap;
use std::fs::File;
use std::net::TcpListener;
use std::sync::Mutex;

/// Below Linux's range for outgoing connections (32768 and up), so that no client socket takes a port between this
/// check and the server's bind.
const RANGE: std::ops::Range<u16> = 20_000..32_000;

/// The ports reserved by this process, each with its locked file.
static GIVEN: Mutex<BTreeMap<u16, File>> = Mutex::new(BTreeMap::new());

/// Reserves a free loopback port. No other running test process gets the same port, so a node that is stopped for a
/// while still finds its port free.
pub fn free_port() -> u16 {
    let mut given = GIVEN.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
    let locks = std::env::temp_dir().join("quorate-ports");
    std::fs::create_dir_all(&locks)
        .unwrap_or_else(|e| panic!("cannot create {}: {e}", locks.display()));
    // Concurrent test processes start their search at different ports.
    let span = RANGE.end - RANGE.start;
    let start = (std::process::id().wrapping_mul(97) % u32::from(span)) as u16;
    for step in 0..span {
        let port = RANGE.start + (start + step) % span;
        if given.contains_key(&port) {
            continue;
        }
        // The lock is released when the process ends, for any reason.
        let Ok(lock) = File::create(locks.join(port.to_string())) else { continue };
        if lock.try_lock().is_ok() && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            given.insert(port, lock);
            return port;
        }
    }
    panic!("no free port in {RANGE:?} on 127.0.0.1");
}
