//! The name that a listener without a host advertises. It must be the one that Kafka would choose: the leader writes it into the voter
//! set, and brokers in another domain cannot resolve a short name.

use dns_lookup::{LookupErrorKind, lookup_addr};
use quorate_config::address::Listener;
use quorate_security::names::ask_system;
use std::net::IpAddr;
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

/// Enough for two questions while the first name server is dead.
const LOOKUP_MAX: Duration = Duration::from_secs(12);

/// The listener's host, or the machine's canonical name if it has none. The first such call may wait for DNS.
pub(crate) fn advertised_host(listener: &Listener) -> String {
    static CANONICAL: OnceLock<String> = OnceLock::new();
    match listener.host.is_empty() {
        true => CANONICAL.get_or_init(own_name).clone(),
        false => listener.host.clone(),
    }
}

fn own_name() -> String {
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    let name = name.unwrap_or_else(|| "localhost".to_owned());
    let ((found, result), short) = (mpsc::channel(), name.clone());
    // If no thread can start, the channel closes.
    let _ = std::thread::Builder::new().spawn(move || found.send(canonical_name(&short)));
    result.recv_timeout(LOOKUP_MAX).ok().flatten().unwrap_or_else(|| {
        tracing::warn!(
            "cannot look up the full name of this machine, so it advertises {name}. If brokers cannot resolve that, set \
             advertised.listeners"
        );
        name
    })
}

/// Java's `InetAddress.getLocalHost().getCanonicalHostName()`: the name of the host's first address, if that name leads back to it.
/// Otherwise the address itself. `None` if a lookup has failed.
fn canonical_name(host: &str) -> Option<String> {
    let address: IpAddr = *ask_system(host).ok()?.first()?;
    let name = match lookup_addr(&address) {
        Ok(name) => ask_system(&name).ok()?.contains(&address).then_some(name),
        Err(why) if matches!(why.kind(), LookupErrorKind::NoName) => None,
        Err(_) => return None,
    };
    // Java would advertise `localhost`, which leads each caller to itself.
    let is_useless =
        address.is_loopback() && name.as_ref().is_none_or(|it| it.starts_with("localhost"));
    Some(if is_useless { host.to_owned() } else { name.unwrap_or_else(|| address.to_string()) })
}
