//! Connects to a host with several addresses. One of them may drop all packets: a filtered IPv6 address, or an old record.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// How long a host's address may be silent before the next one is tried as well.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);
/// Peers can name any number of hosts.
const NAMES_MAX: usize = 256;

/// Which address of each name to try first. An old address may accept connections and never respond, like a proxy or a frozen
/// process. Otherwise that address would be chosen every time.
#[derive(Default)]
pub(super) struct AddressOrder(Mutex<BTreeMap<String, (SocketAddr, bool)>>);

impl AddressOrder {
    /// Begins with the address that accepted the last connection. If that address did not respond, begins with the next one.
    pub(super) fn sort(&self, name: &str, addresses: &mut [SocketAddr]) {
        if let Some((last, responded)) = self.lock().get(name)
            && let Some(index) = addresses.iter().position(|it| it == last)
        {
            addresses.rotate_left(index + usize::from(!responded));
        }
    }

    /// Records that this address has accepted a connection, and whether it has `responded` on it yet.
    pub(super) fn note(&self, name: &str, address: SocketAddr, responded: bool) {
        let mut names = self.lock();
        if names.len() >= NAMES_MAX {
            names.clear();
        }
        names.insert(name.to_owned(), (address, responded));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (SocketAddr, bool)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The first connection that is accepted, with its address. The caller sets the timeout.
pub(super) async fn dial(addresses: Vec<SocketAddr>) -> io::Result<(TcpStream, SocketAddr)> {
    let connect = |it| async move { Ok((TcpStream::connect(it).await?, it)) };
    let (stream, reached) = first_success(addresses, connect).await?;
    stream.set_nodelay(true)?;
    super::keepalive::keep_alive(&stream)?;
    Ok((stream, reached))
}

/// Starts the next attempt when one has failed, or has taken [`NEXT_ADDRESS_AFTER`]. Earlier ones continue.
async fn first_success<A, T: Send + 'static, F>(
    addresses: Vec<A>,
    attempt: impl Fn(A) -> F,
) -> io::Result<T>
where
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut last = io::Error::new(ErrorKind::NotFound, "the name has no address");
    let (mut waiting, mut running) = (addresses.into_iter(), JoinSet::new());
    loop {
        if let Some(address) = waiting.next() {
            running.spawn(attempt(address));
        }
        let ended = match waiting.len() {
            0 => Ok(running.join_next().await),
            _ => tokio::time::timeout(NEXT_ADDRESS_AFTER, running.join_next()).await,
        };
        match ended {
            Ok(Some(Ok(Ok(found)))) => return Ok(found),
            Ok(Some(Ok(Err(error)))) => last = error,
            Ok(Some(Err(error))) => last = io::Error::other(error),
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each address responds after this many milliseconds, and accepts or refuses.
    async fn winner(addresses: &[(u64, bool)]) -> io::Result<u64> {
        let attempt = |(ms, accepts): (u64, bool)| async move {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            if accepts { Ok(ms) } else { Err(ErrorKind::ConnectionRefused.into()) }
        };
        tokio::time::timeout(Duration::from_secs(2), first_success(addresses.to_vec(), attempt))
            .await?
    }

    #[test]
    fn address_that_only_accepts_does_not_hide_the_next() {
        let all = [1, 2, 3].map(|host| SocketAddr::from(([127, 0, 0, host], 9093)));
        let order = AddressOrder::default();
        // All accept connections. Only the second one responds, and not to the fourth connection.
        let tried = [false, true, true, false, false, false].map(|responds| {
            let mut addresses = all;
            order.sort("name", &mut addresses);
            order.note("name", addresses[0], responds);
            addresses[0]
        });
        assert_eq!(tried, [0, 1, 1, 1, 2, 0].map(|it| all[it]));
    }

    #[tokio::test(start_paused = true)]
    async fn silent_address_does_not_hide_the_next() {
        assert_eq!(winner(&[(60_000, true), (5, false), (7, true)]).await.unwrap(), 7);
        assert_eq!(winner(&[(900, true), (5, false)]).await.unwrap(), 900);
        let refused = winner(&[(1, false), (400, false)]).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        assert_eq!(winner(&[]).await.unwrap_err().kind(), ErrorKind::NotFound);
    }
}
