//! Values that are too low for a cluster to work, usually because of a wrong unit. Kafka accepts most of them. A follower works with
//! them, so a rolling restart would give them to all voters.

use crate::server::{ControllerSettings, NetworkConfig, QuorumConfig};
use crate::values::Values;
use std::time::Duration;

/// The lowest limit for the connections from the address of a voter.
pub const CONNECTIONS_PER_ADDRESS_MIN: usize = 4;

/// Reports each value that is too low.
pub(crate) fn check(
    v: &mut Values<'_>,
    quorum: &QuorumConfig,
    controller: &ControllerSettings,
    network: &NetworkConfig,
) {
    let mut at_least = |name: &str, value: u128, least: u128, why: &str| {
        if value < least {
            v.wrong_named(name, &format!("{why}: use at least {least}"));
        }
    };
    for (name, value, least, harm) in [
        (
            "controller.quorum.election.timeout.ms",
            quorum.election_timeout,
            10,
            "no vote would arrive in time, so no leader could be elected",
        ),
        (
            "controller.quorum.fetch.timeout.ms",
            quorum.fetch_timeout,
            1000,
            "a fetch waits 500 ms for new records, so the voters would give up each idle leader",
        ),
        (
            "controller.quorum.request.timeout.ms",
            quorum.request_timeout,
            100,
            "no other controller would respond in time",
        ),
        (
            "connections.max.idle.ms",
            network.max_idle.unwrap_or(Duration::MAX),
            1000,
            "the voters would lose their connections all the time (-1 means never)",
        ),
        (
            "broker.session.timeout.ms",
            controller.broker_session_timeout,
            100,
            "all brokers would be fenced between two heartbeats",
        ),
    ] {
        at_least(name, value.as_millis(), least, &format!("{harm}. The value is in milliseconds"));
    }
    let why = "the requests of elections and of brokers may not fit. The value is in bytes";
    let request = network.request_max_bytes as u128;
    at_least("socket.request.max.bytes", request, 1024, why);
    // Kafka asks for the size of the largest request.
    at_least(
        "queued.max.request.bytes",
        network.queued_max_bytes as u128,
        request.min(1 << 20),
        why,
    );
    let why = "controllers, brokers or tools would be locked out";
    at_least("max.connections", network.max_connections as u128, 16, why);
    // With overrides, a low limit keeps out all other addresses.
    if network.max_connections_per_ip_overrides.is_empty() {
        at_least(
            "max.connections.per.ip",
            network.max_connections_per_ip as u128,
            CONNECTIONS_PER_ADDRESS_MIN as u128,
            why,
        );
    }
}
