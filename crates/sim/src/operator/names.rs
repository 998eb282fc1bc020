//! Mistakes with addresses and with lists of voters.

use crate::options::Voters;
use crate::world::{Setup, SimEvent, World};
use quorate_base::NodeId;
use std::time::Duration;

/// The machines of another cluster that was given the same id.
const OTHERS: [NodeId; 3] = [NodeId(61), NodeId(62), NodeId(63)];

impl World {
    pub(super) fn swap_addresses(&mut self) -> Option<Duration> {
        let (one, two) = (self.any_voter(), self.any_voter());
        if one == two {
            return Some(Duration::ZERO);
        }
        self.network.names.extend([(one, two), (two, one)]);
        self.note("op", &format!("exchanges the addresses of c{one} and c{two}"));
        self.maybe_restart_all();
        None
    }

    fn is_other_quorum_static(&self) -> bool {
        self.options.voters == Voters::Static && self.options.seed % 2 == 1
    }

    /// The other cluster has worked for as long as this one.
    pub(super) fn start_other_quorum(&mut self) {
        let same_ids = self.operator.prng.chance(1, 2);
        let members: Vec<(NodeId, NodeId)> =
            (1..).zip(OTHERS).map(|(n, id)| (id, if same_ids { NodeId(n) } else { id })).collect();
        for (id, node_id) in &members {
            let servers = Some(OTHERS.to_vec());
            let foreign_voters = self.is_other_quorum_static().then(|| members.clone());
            let setup = Setup { node_id: *node_id, servers, foreign_voters, ..Setup::default() };
            self.add_stranger(*id, setup, &members);
            self.schedule_in(Duration::from_millis(1), SimEvent::Boot { node: *id });
        }
        self.invariants.found(&OTHERS, None);
    }

    /// A voter's name resolves to the other cluster, or a name in the other cluster resolves to this one, or the
    /// bootstrap servers lead to the other cluster.
    pub(super) fn meet_other_quorum(&mut self) -> Option<Duration> {
        let mut ours = self.any_voter();
        let theirs = OTHERS[self.operator.prng.below(3) as usize];
        if self.options.voters == Voters::Static && self.hosts[&theirs].setup.node_id == ours {
            // Each would vote for the other under its name, and a vote names no directory: no rule prevents that.
            ours = NodeId(ours.0 % self.options.voter_count + 1);
        }
        let observer = self.options.voter_count + 1;
        let choices = if self.hosts.contains_key(&NodeId(observer)) { 3 } else { 2 };
        match self.operator.prng.below(choices) {
            0 => {
                self.network.names.insert(ours, theirs);
                self.note("op", &format!("the name c{ours} leads to c{theirs}"));
            }
            1 => {
                self.network.names.insert(theirs, ours);
                self.note("op", &format!("the name c{theirs} leads to c{ours}"));
                if self.is_other_quorum_static() {
                    let empty = if theirs == OTHERS[0] { OTHERS[1] } else { OTHERS[0] };
                    self.take_down(empty, "its disk is lost");
                    self.replace_disk(empty);
                }
            }
            _ => {
                let host = self.hosts.get_mut(&NodeId(observer)).expect("checked");
                host.setup.servers = Some(vec![theirs, ours]);
                self.take_down(NodeId(observer), "its bootstrap servers are of two clusters");
            }
        }
        self.maybe_restart_all();
        None
    }

    /// "It does not work: restart everything."
    fn maybe_restart_all(&mut self) {
        if self.operator.prng.chance(1, 2) {
            for id in self.hosts.keys().copied().collect::<Vec<_>>() {
                if self.hosts[&id].process.is_some() {
                    self.crash(id, "the operator restarts all");
                }
            }
        }
    }

    pub(super) fn end_other_quorum(&mut self) {
        for id in OTHERS {
            if self.hosts.contains_key(&id) {
                self.end_process(id, false, "the other cluster is switched off");
                self.hosts.get_mut(&id).expect("checked").is_gone = true;
            }
        }
    }

    /// Changes the list from three voters to five or back, at once or one voter at a time. The controllers restart with
    /// their new files in any order.
    pub(super) fn edit_voters(&mut self) -> Option<Duration> {
        if self.operator.last_list.is_none() {
            self.plan_lists();
        }
        let (id, list) = self.operator.lists.pop()?;
        self.hosts.get_mut(&id).expect("it exists").setup.static_voters = Some(list.clone());
        self.take_down(id, &format!("restarts with the voters {list:?}"));
        let together = self.operator.prng.chance(1, 3);
        let pause = if together { 0 } else { self.operator.prng.below(4000) };
        Some(Duration::from_millis(pause))
    }

    /// One voter after the other restarts with a list that names only itself.
    pub(super) fn list_itself(&mut self) -> Option<Duration> {
        let is_right = |id: &NodeId| self.hosts[id].setup.static_voters.is_none();
        let id = self.options.voter_ids().find(is_right)?;
        self.hosts.get_mut(&id).expect("it exists").setup.static_voters = Some(vec![id]);
        self.take_down(id, "restarts with a list of voters that names only itself");
        Some(Duration::from_millis(self.operator.prng.below(2000)))
    }

    fn plan_lists(&mut self) {
        let grows = self.options.voter_count == 3;
        let by_one = self.operator.prng.chance(1, 2);
        let sizes: &[i32] = match (grows, by_one) {
            (true, true) => &[4, 5],
            (true, false) => &[5],
            (false, true) => &[4, 3],
            (false, false) => &[3],
        };
        let mut steps = Vec::new();
        for size in sizes {
            let mut ids: Vec<NodeId> = (1..=5).map(NodeId).collect();
            while !ids.is_empty() {
                let at = self.operator.prng.below(ids.len() as u64) as usize;
                steps.push((ids.swap_remove(at), (1..=*size).map(NodeId).collect()));
            }
        }
        self.operator.last_list =
            steps.last().map(|(_, list): &(NodeId, Vec<NodeId>)| list.clone());
        steps.reverse();
        self.operator.lists = steps;
    }

    /// The rest of the controllers get the list that all should have.
    pub(super) fn finish_lists(&mut self) {
        let Some(list) = self.operator.last_list.clone() else { return };
        for host in self.hosts.values_mut() {
            if host.setup.static_voters.as_ref() != Some(&list) {
                host.setup.static_voters = Some(list.clone());
                host.is_mistaken = true;
            }
        }
    }
}
