//! The name that a listener without a host advertises. It must be the one that Kafka would choose: the leader writes it into the voter
//! set, and brokers in another domain cannot resolve a short name.

use dns_lookup::lookup_addr;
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
/// `None` if the host has no address.
fn canonical_name(host: &str) -> Option<String> {
    let address = *ask_system(host).ok()?.first()?;
    let leads_back = |name: &String| ask_system(name).is_ok_and(|all| all.contains(&address));
    Some(choose(host, address, lookup_addr(&address).ok().filter(leads_back)))
}

/// Without a name for the address, Java takes the address. But certificates list a full host name, and `localhost` leads each caller to itself.
fn choose(host: &str, address: IpAddr, name: Option<String>) -> String {
    match name.filter(|it| !it.starts_with("localhost")) {
        Some(name) => name,
        None if host.contains('.') || address.is_loopback() => host.to_owned(),
        None => {
            tracing::warn!(
                "DNS gives no name for {address}, so this node advertises that address until its next start. If its certificate has \
                 only a name, set advertised.listeners"
            );
            address.to_string()
        }
    }
}

#[cfg(test)]
#[test]
fn machine_without_a_reverse_name_advertises_what_others_can_use() {
    let (own, loopback) = (IpAddr::from([198, 51, 100, 1]), IpAddr::from([127, 0, 0, 1]));
    assert_eq!(choose("ctl.dc1.example", own, None), "ctl.dc1.example");
    assert_eq!(choose("ctl", own, None), "198.51.100.1");
    assert_eq!(choose("ctl", loopback, Some("localhost".to_owned())), "ctl");
}
