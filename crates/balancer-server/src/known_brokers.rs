//! The running brokers, as any thread of this process saw them last. All of `bootstrap.servers` may leave the cluster.

use quorate_base::NodeId;
use quorate_client::{Brokers, ClientError, CurrentBroker, Options};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// `host:port` by id.
type Addresses = BTreeMap<NodeId, String>;

#[derive(Default)]
struct Known {
    running: Addresses,
    current: CurrentBroker,
    topic_leader: Option<NodeId>,
}

/// The brokers of each cluster, by its bootstrap servers.
static KNOWN: Mutex<BTreeMap<Vec<String>, Known>> = Mutex::new(BTreeMap::new());

fn with<T>(bootstrap: &[String], access: impl FnOnce(&mut Known) -> T) -> T {
    let mut all = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    access(all.entry(bootstrap.to_vec()).or_default())
}

/// Call this with the running brokers of the cluster that has these bootstrap servers.
pub(crate) fn remember(bootstrap: &[String], brokers: &Addresses) {
    if !brokers.is_empty() {
        let before = with(bootstrap, |it| std::mem::replace(&mut it.running, brokers.clone()));
        let stopped = before.iter().filter(|(id, address)| brokers.get(id) != Some(address));
        stopped.for_each(|(_, address)| quorate_client::listings::forget(address));
    }
}

/// Call this with a broker that has the newest metadata, and the leader that it names for the balancer's topic.
pub(crate) fn remember_current(
    bootstrap: &[String],
    address: String,
    topic_leader: Option<NodeId>,
) {
    with(bootstrap, |it| {
        it.current.set(address);
        it.topic_leader = topic_leader;
    });
}

/// The leader of the balancer's topic, in the newest metadata.
pub(crate) fn topic_leader(bootstrap: &[String]) -> Option<NodeId> {
    with(bootstrap, |it| it.topic_leader)
}

/// The brokers that were running last. Empty: no thread has reached the cluster yet.
pub(crate) fn running(bootstrap: &[String]) -> Addresses {
    with(bootstrap, |it| it.running.clone())
}

/// The addresses to try for a new connection: the bootstrap servers, then the other brokers.
pub(crate) fn addresses(bootstrap: &[String]) -> Vec<String> {
    let others = running(bootstrap).into_values().filter(|it| !bootstrap.contains(it));
    bootstrap.iter().cloned().chain(others).collect()
}

/// Connects to the cluster through any of its [`addresses`].
pub(crate) fn connect(bootstrap: &[String], client: &Options) -> Result<Brokers, ClientError> {
    let current = with(bootstrap, |it| it.current.clone());
    Brokers::connect_through(current, addresses(bootstrap), client.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::BrokerLinks;
    use quorate_protocol::messages::MetadataRequest;
    use std::time::Duration;

    #[test]
    fn brokers_that_one_thread_has_seen_are_tried_by_all() {
        // Connections to these ports are refused.
        let (first, second) = ("127.0.0.1:2".to_owned(), "127.0.0.1:3".to_owned());
        let bootstrap = [first.clone()];
        let links = || BrokerLinks::new(&bootstrap, Options::default());
        let (mut busy, mut idle) = (links(), links());
        busy.set_addresses([(NodeId(1), first.clone()), (NodeId(2), second.clone())].into());
        assert_eq!(addresses(&bootstrap), [first, second]);
        assert!(
            idle.call_any(&MetadataRequest::default(), i16::MAX, Duration::from_secs(1)).is_err()
        );
        assert_eq!(idle.brokers(), [NodeId(1), NodeId(2)]);
    }
}
