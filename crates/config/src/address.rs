//! The address notations of Kafka's settings: `NAME://host:port`, `id@host:port`, `host:port`.

use quorate_base::{HostPort, NodeId};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// A listener: the address of a socket, or an advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener's name, upper case.
    pub name: String,
    /// Host name or address; empty means all interfaces.
    pub host: String,
    /// Port; with 0 the system chooses one.
    pub port: u16,
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.name, HostPort { host: &self.host, port: self.port })
    }
}

/// Whether a host stands for all interfaces, in any notation. No other node can connect to it.
pub fn is_all_interfaces(host: &str) -> bool {
    host.is_empty() || host.parse::<IpAddr>().is_ok_and(|it| it.to_canonical().is_unspecified())
}

/// The network of a client, which counts as one client. A host with IPv6 usually has a whole /64, with any number of addresses.
pub fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits() >> 64 << 64).into(),
    }
}

/// A voter of a static quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StaticVoter {
    /// Its node id.
    pub id: NodeId,
    /// Host name or address.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// The form of each notation, for messages.
pub const LISTENER_FORM: &str = "NAME://host:port";
/// See [`LISTENER_FORM`].
pub const VOTER_FORM: &str = "id@host:port";
/// See [`LISTENER_FORM`].
pub const HOST_PORT_FORM: &str = "host:port";
/// The limit of DNS (RFC 1035). A far longer name would not fit into a record.
const HOST_MAX_BYTES: usize = 255;
/// The longest text that a record can hold.
const NAME_MAX_BYTES: usize = i16::MAX as usize;

/// Parses `NAME://host:port`. Hosts may be empty (all interfaces) or an IPv6 address in brackets.
pub fn parse_listener(text: &str) -> Option<Listener> {
    let (name, address) = text.split_once("://")?;
    let name_ok = (1..=NAME_MAX_BYTES).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.'));
    if !name_ok {
        return None;
    }
    let (host, port) = split_host_port(address)?;
    Some(Listener { name: name.to_ascii_uppercase(), host, port })
}

/// Parses `id@host:port`.
pub fn parse_voter(text: &str) -> Option<StaticVoter> {
    let (id, address) = text.split_once('@')?;
    let id = id.parse().ok()?;
    let (host, port) = parse_host_port(address)?;
    Some(StaticVoter { id, host, port })
}

/// Parses an entry of `controller.quorum.bootstrap.servers`. Like Kafka, it ignores a listener's name: `CONTROLLER://host:port`.
pub fn parse_bootstrap_server(text: &str) -> Option<(String, u16)> {
    parse_host_port(text.split_once("://").map_or(text, |(_, address)| address))
}

/// The `host:port` part of an entry of `controller.quorum.voters` or `controller.quorum.bootstrap.servers`. It is not checked.
pub fn controller_address(entry: &str) -> &str {
    entry.rsplit(['@', '/']).next().unwrap_or_default().trim()
}

/// Parses `host:port`. Both parts are required.
pub fn parse_host_port(text: &str) -> Option<(String, u16)> {
    split_host_port(text).filter(|(host, port)| !host.is_empty() && *port > 0)
}

/// Parses `address:count`, separated by commas. Also returns the invalid entries. Kafka accepts host names too, but
/// those cannot be resolved while a connection waits.
pub fn parse_overrides(text: &str) -> (BTreeMap<IpAddr, usize>, Vec<&str>) {
    let (mut known, mut unknown) = (BTreeMap::new(), Vec::new());
    for entry in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let parts = entry.rsplit_once(':').and_then(|(address, count)| {
            let address = address.trim_matches(['[', ']']).parse::<IpAddr>().ok()?;
            Some((address.to_canonical(), count.trim().parse().ok()?))
        });
        match parts {
            Some((address, count)) => _ = known.insert(address, count),
            None => unknown.push(entry),
        }
    }
    (known, unknown)
}

fn split_host_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let port = port.parse().ok()?;
    let host = match host.strip_prefix('[') {
        Some(rest) => {
            let address = rest.strip_suffix(']')?;
            address.parse::<std::net::Ipv6Addr>().ok()?;
            address
        }
        None => host,
    };
    let host_ok =
        host.chars().all(|c| !c.is_whitespace() && !matches!(c, '/' | '@' | ',' | '[' | ']'))
            && (!host.contains(':') || host.parse::<std::net::Ipv6Addr>().is_ok());
    (host_ok && host.len() <= HOST_MAX_BYTES).then(|| (host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_are_parsed_like_kafkas() {
        let parsed = parse_listener("controller://127.0.0.1:9093").unwrap();
        assert_eq!((parsed.name.as_str(), parsed.port), ("CONTROLLER", 9093));
        assert_eq!(parse_listener("A://:0").unwrap().host, "");
        assert_eq!(parse_listener("A://[::1]:1").unwrap().to_string(), "A://[::1]:1");
        assert_eq!(parse_listener("A://::1:1").unwrap().host, "::1");
        for bad in
            ["A", "A://", "A://h", "A://h:x", "A://h:70000", "://h:1", "A B://h:1", "A://[x]:1"]
        {
            assert_eq!(parse_listener(bad), None, "{bad}");
        }
    }

    #[test]
    fn listener_name_fits_into_a_record() {
        let has_name = |length| parse_listener(&format!("{}://h:1", "A".repeat(length))).is_some();
        assert_eq!([32_767, 32_768].map(has_name), [true, false]);
    }

    #[test]
    fn voters_and_servers_need_host_and_port() {
        let voter = parse_voter("3@broker-1.example.com:9093").unwrap();
        assert_eq!(
            (voter.id, voter.host.as_str(), voter.port),
            (NodeId(3), "broker-1.example.com", 9093)
        );
        for bad in ["", "3", "3@h", "-1@h:1", "x@h:1", "3@:1", "3@h:0"] {
            assert_eq!(parse_voter(bad), None, "{bad}");
        }
        assert_eq!(parse_host_port("h:1"), Some(("h".to_owned(), 1)));
        assert_eq!(parse_host_port(":1"), None);
    }
}
