//! A wrong or a new address in `advertised.listeners`, and where calls to it end.

use super::hostile::HOSTILE_HOST;
use crate::options::pick;
use crate::world::{World, host_id, host_name};
use quorate_base::NodeId;
use quorate_node::Event;
use quorate_raft::Voter;
use std::time::Duration;

/// A name that does not resolve.
const NOWHERE: &str = "nowhere";
/// A load balancer that leads each call to any voter.
const BALANCER: &str = "balancer";
/// A load balancer that leads all calls to the voter that has started last, because that has the fewest connections.
const STICKY_BALANCER: &str = "sticky-balancer";
/// The end of the name of a machine that has moved.
const MOVED: &str = ".new";

impl World {
    /// One voter after the other restarts with the same address in its file.
    pub(super) fn advertise_wrongly(&mut self) -> Option<Duration> {
        let advertised = |id: NodeId| self.hosts[&id].setup.advertised.clone();
        let id = self.options.voter_ids().find(|id| advertised(*id).is_none())?;
        let host = self.options.voter_ids().find_map(advertised).unwrap_or_else(|| {
            let of_voter = host_name(self.any_voter());
            let hosts = [NOWHERE, BALANCER, STICKY_BALANCER, &of_voter];
            (*pick(&mut self.operator.prng, &hosts)).to_owned()
        });
        self.take_down(id, &format!("restarts, and advertises {host}"));
        self.hosts.get_mut(&id).expect("it exists").setup.advertised = Some(host);
        Some(Duration::from_millis(self.operator.prng.below(12_000)))
    }

    /// Two voters restart with new names, and their former ones no longer resolve.
    pub(super) fn move_two_voters(&mut self) -> Option<Duration> {
        let (one, two) = (self.any_voter(), self.any_voter());
        if one == two {
            return Some(Duration::ZERO);
        }
        self.operator.moved = vec![one, two];
        self.note("op", &format!("moves c{one} and c{two}"));
        for id in [one, two] {
            if self.hosts[&id].process.is_some() {
                self.crash(id, "it moves");
            }
        }
        None
    }

    /// Nobody can call a voter that has moved before a leader has written its address. If it takes such a voter to elect
    /// one, the operator lets the former names resolve again. A voter with a new disk does not help: it votes only for the longest
    /// log. True if that was needed.
    pub fn restore_former_names(&mut self) -> bool {
        let votes = |voter: &&Voter| {
            let process = self.hosts[&voter.key.id].process.as_ref();
            process.is_none_or(|it| !it.node.raft().is_recovering())
        };
        let reaches_too_few = |id: NodeId| {
            let Some(process) = &self.hosts[&id].process else { return false };
            let voters = process.node.raft().voters();
            let is_current = |it: &&Voter| it.listeners[0].host == self.current_host(it.key.id);
            voters.iter().filter(is_current).filter(votes).count() < voters.majority()
        };
        let is_needed = !self.operator.keeps_former_names
            && self.active().is_none()
            && !self.operator.moved.is_empty()
            && self.options.voter_ids().any(reaches_too_few);
        if is_needed {
            self.operator.keeps_former_names = true;
            self.note("op", "the former names resolve again");
        }
        is_needed
    }

    /// A leader keeps the address of the sticky load balancer while its own call reaches it there, and advises `transfer-leader`. The
    /// operator follows that advice once. True if that was needed.
    pub fn transfer_from_wrong_address(&mut self) -> bool {
        let is_wrong = |id: &NodeId| {
            let voter =
                self.hosts[id].process.as_ref().and_then(|it| it.node.raft().voters().get(*id));
            voter.is_some_and(|it| it.listeners[0].host == STICKY_BALANCER)
        };
        let Some(leader) = self.active().filter(is_wrong) else { return false };
        if std::mem::replace(&mut self.operator.has_transferred, true) {
            return false;
        }
        self.note("op", &format!("transfers the leadership away from c{leader}"));
        self.nemesis.last_transfer = self.now;
        self.step(leader, Event::TransferLeader { to: None });
        true
    }

    /// The name that a machine has now.
    pub fn current_host(&self, id: NodeId) -> String {
        host_name(id) + if self.operator.moved.contains(&id) { MOVED } else { "" }
    }

    /// The host in the `advertised.listeners` of a machine.
    pub fn advertised_host(&self, id: NodeId) -> String {
        self.hosts[&id].setup.advertised.clone().unwrap_or_else(|| self.current_host(id))
    }

    /// The machine that a call to this host reaches.
    pub fn machine_at(&mut self, host: &str) -> Option<NodeId> {
        match host {
            HOSTILE_HOST => {
                panic!("ADDRESSES: a controller calls an address from a hostile request")
            }
            BALANCER => Some(self.any_voter()),
            STICKY_BALANCER => {
                let started = |id: &NodeId| self.hosts[id].process.as_ref().map(|it| it.started);
                self.options.voter_ids().max_by_key(started)
            }
            _ => {
                let named = host_id(host.trim_end_matches(MOVED))?;
                let resolves = host == self.current_host(named) || self.operator.keeps_former_names;
                resolves.then(|| self.network.resolve(named))
            }
        }
    }

    /// Checks that each voter has its own address in this node's voter set. Only one may have that of the sticky load balancer,
    /// which no leader can tell from the voter's own.
    pub fn check_addresses(&self, id: NodeId) {
        let Some(process) = &self.hosts[&id].process else { return };
        let voters = process.node.raft().voters().iter();
        let wrong: Vec<(NodeId, &str)> = voters
            .map(|voter| (voter.key.id, voter.listeners[0].host.as_str()))
            .filter(|(voter, host)| host_id(host) != Some(*voter))
            .collect();
        assert!(
            matches!(wrong[..], [] | [(_, STICKY_BALANCER)]),
            "ADDRESSES: the voter set of c{id} has {wrong:?}"
        );
    }
}
