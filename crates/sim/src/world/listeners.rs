//! A second controller listener, which is only for tools.

use super::{PORT, World};
use quorate_base::NodeId;
use quorate_protocol::AnyRequest;
use quorate_protocol::control::{Voter, VoterEndpoint};
use quorate_raft::Endpoint;

/// Its name comes first in the alphabet, so sorting changes the order of the listeners.
const SECOND: (&str, u16) = ("ADMIN", PORT + 1);

impl World {
    /// The listeners of the process with this seed. A restart may add the second one, or remove it.
    pub(super) fn listeners(&self, id: NodeId, seed: u64) -> Vec<Endpoint> {
        let has_second = self.options.has_second_listener && !seed.is_multiple_of(3);
        let all = [("CONTROLLER", PORT)].into_iter().chain(has_second.then_some(SECOND));
        all.map(|(name, port)| Endpoint { name: name.into(), host: self.advertised_host(id), port })
            .collect()
    }

    /// In a voter set that Kafka wrote, the second listener may come first.
    pub(super) fn with_second_listener(&self, mut voter: Voter) -> Voter {
        if self.options.has_second_listener {
            let ((name, port), host) = (SECOND, voter.endpoints[0].host.clone());
            voter.endpoints.insert(0, VoterEndpoint { name: name.into(), host, port });
        }
        voter
    }

    /// Controllers call only the first listener, and do not repeat a registration that they have seen committed.
    pub(super) fn check_listeners(&self, id: NodeId, port: u16, request: &AnyRequest) {
        assert_eq!(port, PORT, "LISTENERS: c{id} calls the listener for tools");
        if let (AnyRequest::ControllerRegistration(new), Some(process)) =
            (request, &self.hosts[&id].process)
        {
            let known = process.node.committed().cluster.controller(NodeId(new.controller_id));
            assert!(
                known.is_none_or(|it| it.incarnation_id != new.incarnation_id),
                "LISTENERS: c{id} registers again"
            );
        }
    }
}
