//! Limits the number of connections. Each one is an open file. A controller that has reached its limit of open files
//! can neither start a log segment nor write a snapshot.

use crate::driver::core::PublishedImage;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use quorate_base::NodeId;
use quorate_config::address::parse_overrides;
use quorate_config::{NetworkConfig, Properties};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::watch;

/// Open files that are not client connections or segments: snapshots, audit, outgoing connections, HTTP.
const OTHER_FILES: u64 = 256;

/// Each connection needs up to 18 KB, and many systems allow a million open files per process. The largest clusters
/// need a few thousand connections.
const CONNECTIONS_MAX: usize = 20_000;

/// Limits that are configured for the cluster still allow every address this many connections per registered broker
/// and controller: all of them may share one address.
const KEPT_FOR_A_NODE: usize = 8;

/// Additional connections for unregistered controllers, and for an administrator who wants to undo the setting.
const KEPT_FOR_OTHERS: usize = 64;

/// The maximum number of open connections, in all and per address, from the node's properties file or from dynamic
/// configuration (KIP-226).
#[derive(Clone)]
pub struct ConnectionQuotas {
    total: usize,
    per_address: usize,
    overrides: BTreeMap<IpAddr, usize>,
    /// The limit of open files, and the number of the log's segments, which all stay open.
    files: Option<(u64, Arc<AtomicU64>)>,
    configured: Option<(NodeId, watch::Receiver<PublishedImage>)>,
}

/// The current limits for one address.
pub struct Limits {
    total: usize,
    per_address: usize,
    max_by_open_files: usize,
    /// An address with fewer connections than this is not refused because of the total limit.
    kept: usize,
}

impl Limits {
    /// The setting that forbids another connection, if `open` are open in all, and `from_there` from this address.
    pub fn refuse(&self, open: usize, from_there: usize) -> Option<&'static str> {
        if open >= self.max_by_open_files || (open >= self.total && from_there >= self.kept) {
            return Some("max.connections");
        }
        // No address gets more than half of all connections, so that a single host cannot lock out the others.
        (from_there >= self.per_address.min(self.max_by_open_files / 2))
            .then_some("max.connections.per.ip")
    }
}

impl ConnectionQuotas {
    /// Uses only the limits from the properties file.
    pub fn fixed(limits: &NetworkConfig) -> ConnectionQuotas {
        ConnectionQuotas {
            total: limits.max_connections,
            per_address: limits.max_connections_per_ip,
            overrides: limits.max_connections_per_ip_overrides.clone(),
            files: None,
            configured: None,
        }
    }

    /// Raises this process's limit of open files to the maximum, and limits connections accordingly. `published` has
    /// the dynamic configuration.
    pub fn with_dynamic_config(
        limits: &NetworkConfig,
        node: NodeId,
        published: watch::Receiver<PublishedImage>,
        segments: Arc<AtomicU64>,
    ) -> ConnectionQuotas {
        let configured = Some((node, published));
        ConnectionQuotas {
            files: Some((files_max(), segments)),
            configured,
            ..ConnectionQuotas::fixed(limits)
        }
    }

    /// The limits for one address, without the dynamic configuration.
    pub fn limits_in_file(&self, address: IpAddr) -> Limits {
        let per_address = self.overrides.get(&address).copied().unwrap_or(self.per_address);
        let left = self.files.as_ref().map(|(all, used)| all.saturating_sub(used.load(Relaxed)));
        let (total, room) = (self.total, left.map_or(usize::MAX, max_by_open_files));
        Limits { total, per_address, max_by_open_files: room, kept: 0 }
    }

    /// The limits for one address. Only the properties file can lock out all clients. A dynamic setting applies to
    /// all controllers at once and after restarts, so no client could undo it.
    pub fn limits(&self, address: IpAddr) -> Limits {
        let mut limits = self.limits_in_file(address);
        let Some((node, published)) = &self.configured else { return limits };
        let published = published.borrow();
        let image = &published.image;
        let value = |name| image.configs.node_value(*node, name);
        let number = |name| value(name)?.parse::<usize>().ok();
        let nodes = image.cluster.broker_count() + image.cluster.controllers().count();
        let kept = needed_for(nodes);
        if let Some(total) = number("max.connections") {
            (limits.total, limits.kept) = (total, kept);
        }
        let own = value("max.connections.per.ip.overrides")
            .and_then(|text| parse_overrides(text).0.get(&address).copied());
        let has_own = self.overrides.contains_key(&address);
        if let Some(per_address) =
            own.or_else(|| number("max.connections.per.ip").filter(|_| !has_own))
        {
            limits.per_address = per_address.max(kept);
        }
        limits
    }
}

/// The names of the limits in a file that Kafka's controller would apply to these listeners, and Quorate does not.
pub(crate) fn ignored_limits(properties: &Properties, listeners: &[String]) -> Vec<String> {
    const RATE: &str = "max.connection.creation.rate";
    let of_listener = |listener: &String| {
        ["max.connections", RATE]
            .map(|it| format!("listener.name.{}.{it}", listener.to_lowercase()))
    };
    let names = listeners.iter().flat_map(of_listener).chain([RATE.to_owned()]);
    names.filter(|it| properties.get(it).is_some()).collect()
}

/// How many connections an address with this many of the cluster's nodes may need.
pub(super) fn needed_for(nodes: usize) -> usize {
    KEPT_FOR_OTHERS + KEPT_FOR_A_NODE * nodes
}

/// Raises the limit of open files to the maximum that the system allows, which may be above the default.
fn files_max() -> u64 {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return 1024 };
    match setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        Ok(()) => hard,
        Err(error) => {
            tracing::debug!(soft, hard, %error, "the number of open files stays as it is");
            soft
        }
    }
}

fn max_by_open_files(files_max: u64) -> usize {
    let room = files_max.saturating_sub(OTHER_FILES).max(files_max / 2);
    usize::try_from(room).unwrap_or(usize::MAX).min(CONNECTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_metadata::{ConfigResourceKind, Image};
    use quorate_protocol::records::ConfigRecord;
    use std::net::Ipv4Addr;

    #[test]
    fn some_files_are_left_for_the_process_itself() {
        let room = [1 << 20, 1024, 300, 4].map(max_by_open_files);
        assert_eq!(room, [CONNECTIONS_MAX, 768, 150, 2]);
    }

    #[test]
    fn segments_leave_fewer_files_for_connections() {
        let files = Some((1024, Arc::new(AtomicU64::new(168))));
        let limits = ConnectionQuotas { files, ..quotas(9999, 9999, 0) }.limits(HERE);
        assert_eq!([599, 600].map(|open| limits.refuse(open, 0).is_some()), [false, true]);
    }

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn configured(image: &mut Image, node: &str, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: ConfigResourceKind::Broker as i8,
            resource_name: node.into(),
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        image.apply(&record.into()).expect("applies");
    }

    fn quotas(total: usize, per_address: usize, room: usize) -> ConnectionQuotas {
        ConnectionQuotas {
            total,
            per_address,
            overrides: BTreeMap::new(),
            files: Some((room as u64 + OTHER_FILES, Arc::default())),
            configured: None,
        }
    }

    /// The limits for node 3001 with this image.
    fn limits(quotas: &ConnectionQuotas, image: &Image, address: IpAddr) -> Limits {
        let published = watch::channel(PublishedImage {
            image: image.clone(),
            offset: 0,
            has_caught_up: false,
        })
        .1;
        ConnectionQuotas { configured: Some((NodeId(3001), published)), ..quotas.clone() }
            .limits(address)
    }

    #[test]
    fn what_is_configured_for_this_node_counts_before_what_is_for_all_and_what_is_in_the_file() {
        let (quotas, mut image) = (quotas(1000, 100, 600), Image::empty());
        let seen = |image: &Image| {
            let limits = limits(&quotas, image, HERE);
            (limits.total, limits.per_address)
        };
        assert_eq!(seen(&image), (1000, 100));
        let steps = [("", "max.connections", "500"), ("3001", "max.connections", "400")];
        let per_address =
            [("", "max.connections.per.ip", "200"), ("3002", "max.connections.per.ip", "90")];
        let mut all = Vec::new();
        for (node, name, value) in steps.into_iter().chain(per_address) {
            configured(&mut image, node, name, value);
            all.push(seen(&image));
        }
        assert_eq!(all, [(500, 100), (400, 100), (400, 200), (400, 200)]);
        assert_eq!(limits(&quotas, &image, HERE).refuse(600, 0), Some("max.connections"), "room");
    }

    #[test]
    fn limit_for_one_address_outlasts_a_dynamic_one_for_all() {
        let (mut quotas, mut image) = (quotas(1000, 100, 600), Image::empty());
        quotas.overrides = [(HERE, 500)].into();
        configured(&mut image, "", "max.connections.per.ip", "200");
        assert_eq!(limits(&quotas, &image, HERE).per_address, 500);
    }

    /// Kafka accepts 0 for both settings. They then apply to all controllers, and after each restart.
    #[test]
    fn nothing_configured_for_the_cluster_shuts_anybody_out() {
        for name in ["max.connections", "max.connections.per.ip"] {
            let mut image = Image::empty();
            configured(&mut image, "", name, "0");
            let limits = limits(&quotas(1000, 1000, 2000), &image, HERE);
            assert_eq!([0, 63, 64].map(|from| limits.refuse(500, from)), [None, None, Some(name)]);
        }
        let file = quotas(0, 100, 2000).limits(HERE);
        assert_eq!(file.refuse(0, 0), Some("max.connections"), "whose file it is can change it");
    }

    #[test]
    fn single_addresses_may_have_their_own_limit() {
        let text = "10.0.0.7:300, ::1:70,[fe80::1]:80,example.com:9,10.0.0.8";
        let (overrides, unknown) = parse_overrides(text);
        assert_eq!(unknown, ["example.com:9", "10.0.0.8"]);
        assert_eq!(overrides.values().copied().collect::<Vec<_>>(), [300, 70, 80]);
        let there = "10.0.0.7".parse().expect("an address");
        let in_file = ConnectionQuotas { overrides, ..quotas(1000, 100, 2000) };
        assert_eq!([HERE, there].map(|it| in_file.limits(it).per_address), [100, 300]);
        let mut image = Image::empty();
        configured(&mut image, "", "max.connections.per.ip", "90");
        configured(&mut image, "", "max.connections.per.ip.overrides", "10.0.0.7:200");
        assert_eq!([HERE, there].map(|it| limits(&in_file, &image, it).per_address), [90, 200]);
    }

    #[test]
    fn limits_that_only_kafka_applies_are_named() {
        let text = "max.connections=20\nmax.connection.creation.rate=5\n\
                    listener.name.controller.max.connections=20\nlistener.name.clients.max.connections=20";
        let properties = Properties::parse(text.as_bytes(), "file").unwrap();
        assert_eq!(
            ignored_limits(&properties, &["CONTROLLER".to_owned()]),
            ["listener.name.controller.max.connections", "max.connection.creation.rate"]
        );
    }
}
