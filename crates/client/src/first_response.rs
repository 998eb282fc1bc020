use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// If an address has not responded after this time, the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(500);

/// Tries the addresses in order until one responds. If one is silent, the next one is tried soon, while the first can
/// still respond. If none responds, returns the errors in the order of the addresses.
pub fn first_response<T: Send + 'static, E: Send + 'static>(
    addresses: &[String],
    request: impl Fn(&str) -> Result<T, E> + Clone + Send + 'static,
) -> Result<T, Vec<(String, E)>> {
    first_of(addresses, move |address: &String| request(address))
}

/// Like [`first_response`], for the addresses of one name. An address that accepts a connection and never responds does not hide
/// the others. If none responds, returns the last of the errors that `says_more` rates highest.
///
/// # Panics
/// Without any address.
pub fn first_of_name<T: Send + 'static, E: Send + 'static>(
    addresses: &[SocketAddr],
    open: impl Fn(SocketAddr) -> Result<T, E> + Clone + Send + 'static,
    says_more: impl Fn(&E) -> u8,
) -> Result<T, E> {
    if let [only] = addresses {
        return open(*only);
    }
    first_of(addresses, move |at: &SocketAddr| open(*at)).map_err(|errors| {
        let errors = errors.into_iter().map(|(_, error)| error);
        errors.max_by_key(says_more).expect("a name has an address")
    })
}

/// The addresses of a name that may belong to other machines than `reached`. One machine often has both IPv4 and IPv6.
pub fn other_machines(all: &[SocketAddr], reached: SocketAddr) -> Vec<SocketAddr> {
    const COUNT_MAX: usize = 16;
    let others = all.iter().filter(|it| **it != reached && it.is_ipv4() == reached.is_ipv4());
    others.take(COUNT_MAX).copied().collect()
}

fn first_of<A: Clone + Send + 'static, T: Send + 'static, E: Send + 'static>(
    addresses: &[A],
    request: impl Fn(&A) -> Result<T, E> + Clone + Send + 'static,
) -> Result<T, Vec<(A, E)>> {
    let (sender, responses) = channel();
    let mut failed: Vec<(usize, E)> = Vec::new();
    let mut started = 0;
    while failed.len() < addresses.len() {
        if let Some(address) = addresses.get(started) {
            let (request, address, sender, index) =
                (request.clone(), address.clone(), sender.clone(), started);
            // An abandoned request continues until its own timeout, and its result is dropped.
            let ask = move || drop(sender.send((index, request(&address))));
            // At the system's limit for threads, the addresses take turns.
            if std::thread::Builder::new().spawn(ask.clone()).is_err() {
                ask();
            }
            started += 1;
        }
        let patience = if started < addresses.len() { HEAD_START } else { Duration::MAX };
        match responses.recv_timeout(patience) {
            Ok((_, Ok(response))) => return Ok(response),
            Ok((index, Err(error))) => failed.push((index, error)),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
        }
    }
    failed.sort_by_key(|(index, _)| *index);
    Err(failed.into_iter().map(|(index, error)| (addresses[index].clone(), error)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_address_does_not_delay_others() {
        let addresses = ["silent", "refuses", "responds"].map(str::to_owned);
        let request = |address: &str| match address {
            "silent" => loop {
                std::thread::park();
            },
            "refuses" => Err("no"),
            _ => Ok(7),
        };
        assert_eq!(first_response(&addresses, request), Ok(7));
        let refused = first_response(&addresses[1..2], request).expect_err("none responds");
        assert_eq!(refused, [("refuses".to_owned(), "no")]);
    }
}
