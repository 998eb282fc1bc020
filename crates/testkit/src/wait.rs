//! Waits for a server that runs in another thread or process.

use std::fmt::Debug;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Long enough for a loaded machine; reached only by a failing test.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// Repeats a check until it has a result.
pub fn wait_for<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    retry(what, || ask().ok_or_else(|| "nothing".to_owned()))
}

/// Repeats a request until the response is as expected. Panics with the last response if that never happens.
pub fn wait_until<T: Debug>(what: &str, ask: impl Fn() -> T, wanted: impl Fn(&T) -> bool) -> T {
    retry(what, || {
        let answer = ask();
        if wanted(&answer) { Ok(answer) } else { Err(format!("{answer:?}")) }
    })
}

fn retry<T>(what: &str, mut ask: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        match ask() {
            Ok(found) => return found,
            Err(last) => {
                assert!(Instant::now() < deadline, "timed out while waiting until {what}: {last}")
            }
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A GET; nothing while nobody listens.
pub fn http_get(port: u16, path: &str, timeout: Duration) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(timeout)).ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
