//! The addresses at which a replica looks for its leader, or for another quorum.

use crate::PeerAddress;
use crate::raft::Raft;

impl Raft {
    /// All nodes that may know the leader: the voters, then the other controllers in the configuration.
    pub(crate) fn discovery_addresses(&self) -> Vec<PeerAddress> {
        let mut places = self.other_voter_addresses();
        places.extend(self.configured_except(&places));
        places
    }

    /// Addresses in this node's own configuration that are neither its own nor those of voters.
    pub(crate) fn configured_others(&self) -> Vec<PeerAddress> {
        self.configured_except(&self.other_voter_addresses())
    }

    fn other_voter_addresses(&self) -> Vec<PeerAddress> {
        self.other_voters().iter().filter_map(|key| self.voter_address(key.id)).collect()
    }

    fn configured_except(&self, known: &[PeerAddress]) -> Vec<PeerAddress> {
        let servers = self.config.bootstrap_servers.iter().map(|(host, port)| (host, *port));
        // The list of voters may stay in the file after an upgrade to kraft.version 1.
        let voters =
            self.config.static_voters.iter().flatten().filter(|it| it.0 != self.config.node_id);
        let mut places: Vec<PeerAddress> = Vec::new();
        for (host, port) in servers.chain(voters.map(|(_, host, port)| (host, *port))) {
            let is_known =
                known.iter().chain(&places).any(|it| it.host == *host && it.port == port);
            if !is_known && !self.is_own_address(host, port) {
                places.push(PeerAddress { node: None, host: host.clone(), port });
            }
        }
        places
    }

    /// Whether one of this node's listeners has this address.
    pub(crate) fn is_own_address(&self, host: &str, port: u16) -> bool {
        self.config.listeners.iter().any(|own| own.host == host && own.port == port)
    }

    /// Whether no other voter responds, and the configuration has more addresses. The voters may have changed. Only an
    /// unattached replica calls those addresses, so it needs time between two pre-votes.
    pub(crate) fn only_bootstrap_servers_are_left(&self) -> bool {
        let (voters, servers): (Vec<_>, Vec<_>) =
            self.discovery_addresses().into_iter().partition(|it| it.node.is_some());
        !servers.is_empty() && voters.iter().all(|it| self.peers.is_silent(it))
    }

    /// Whether too few of the known controllers respond. Those may all have missed the addition of the leader, or have a file
    /// without it. A configured address may even be another name of this node.
    pub(crate) fn needs_unknown_voter(&self) -> bool {
        let is_silent = |at: &PeerAddress| self.peers.is_still_silent(at);
        let responds = |id| {
            id == self.config.node_id || !self.voter_address(id).is_some_and(|it| is_silent(&it))
        };
        self.discovery_addresses().iter().all(is_silent)
            || !self.voters().is_empty() && !self.is_majority(responds)
    }

    /// Whether a controller that this replica knows has this address.
    pub(crate) fn is_known_address(&self, host: &str, port: u16) -> bool {
        self.discovery_addresses().iter().any(|it| (it.host.as_str(), it.port) == (host, port))
    }
}
