//! Lets the whole process have one unanswered DescribeLogDirs at each broker.
//!
//! If one log directory hangs, each such request keeps one of the broker's eight request threads, also after a timeout. Without them,
//! the broker would serve its other disks.

use crate::{ClientError, Connection};
use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The next request waits for its turn until the previous one is this old.
const OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// If a connection ends after this time, a proxy or the broker may have closed it as idle. The request then still holds its thread.
const IDLE_TIMEOUT_MIN: Duration = Duration::from_secs(25);
/// After this time, an unanswered request no longer holds up the next one: the disk may work again.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

struct Unanswered {
    since: Instant,
    is_reported: bool,
}

/// By the broker's `host:port`.
static UNANSWERED: Mutex<BTreeMap<String, Unanswered>> = Mutex::new(BTreeMap::new());
static ANSWERED: Condvar = Condvar::new();

fn lock() -> MutexGuard<'static, BTreeMap<String, Unanswered>> {
    UNANSWERED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes the call after the broker has responded to the previous one. Fails if that one is overdue.
/// This can block for an hour, so it needs a thread of its own.
pub fn in_turn<T>(
    connection: &mut Connection,
    call: impl FnOnce(&mut Connection) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let (address, usual) = (connection.address().to_owned(), connection.options().request_timeout);
    let since = await_turn(&address)?;
    connection.set_request_timeout(FORGOTTEN_AFTER);
    let response = call(connection);
    connection.set_request_timeout(usual);
    if response.is_ok() || since.elapsed() < IDLE_TIMEOUT_MIN {
        lock().retain(|at, it| (at, it.since) != (&address, since));
        ANSWERED.notify_all();
    }
    response
}

/// The broker has stopped. If its machine is gone, nothing closes the connection.
pub fn forget(address: &str) {
    lock().remove(address);
}

fn await_turn(address: &str) -> Result<Instant, ClientError> {
    let (mut all, began) = (lock(), Instant::now());
    while let Some(previous) =
        all.get_mut(address).filter(|it| it.since.elapsed() < FORGOTTEN_AFTER)
    {
        let Some(left) = OVERDUE_AFTER.checked_sub(previous.since.min(began).elapsed()) else {
            let why = format!(
                "The broker at {address} does not list its log directories. One of its disks may hang."
            );
            if !std::mem::replace(&mut previous.is_reported, true) {
                tracing::warn!("{why}");
            }
            return Err(ClientError::Unexpected(why));
        };
        all = ANSWERED.wait_timeout(all, left).unwrap_or_else(PoisonError::into_inner).0;
    }
    let since = Instant::now();
    all.insert(address.to_owned(), Unanswered { since, is_reported: false });
    Ok(since)
}

#[cfg(test)]
#[test]
fn broker_gets_no_second_listing_until_it_has_stopped() {
    assert_eq!(
        ["hangs:1", "hangs:1", "works:1"].map(|it| await_turn(it).is_ok()),
        [true, false, true]
    );
    forget("hangs:1");
    assert!(await_turn("hangs:1").is_ok());
}
