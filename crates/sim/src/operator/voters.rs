//! Mistakes around changes of the voters.

use super::disks::OFF;
use crate::nemesis::{add_voter, remove_voter};
use crate::options::{Voters, pick};
use crate::world::World;
use quorate_base::{NodeId, Uuid};
use quorate_node::Event;
use quorate_storage::MemDisk;
use std::time::Duration;

/// The pause between two attempts of an operator.
const AGAIN: Duration = Duration::from_millis(500);

impl World {
    /// The controller runs and responds, but with another directory. The operator keeps trying.
    pub(super) fn add_wrong_voter(&mut self) -> Option<Duration> {
        let id = NodeId(self.options.voter_count + 1);
        let request = add_voter(id, Uuid::random(&mut self.operator.prng));
        if let Some(leader) = self.leader() {
            self.operator_asks(leader, &request, &format!("adds c{id} with a wrong directory"));
        }
        Some(OFF)
    }

    /// Copies the disk of the only voter, and adds two voters. The copy is put back when they have all its records. If these two are
    /// voters from the start, they are removed first. A static quorum is upgraded after the copy. In a third of the runs, a voter loses its log instead, with that history of voters.
    pub(super) fn put_first_disk_back(&mut self) -> Option<Duration> {
        let (first, others) = (NodeId(1), [NodeId(2), NodeId(3)]);
        if self.operator.copy.is_none() {
            if self.options.voter_count > 1 && !self.shrink_to(first) {
                return Some(AGAIN);
            }
            let copy = self.hosts[&first].disk.fork();
            copy.crash(&mut self.operator.prng);
            self.operator.copy = Some((first, copy));
        }
        let knows_all = |id: &NodeId| self.saved_mark(*id).is_some_and(|it| it.voters.len() == 3);
        let Some(leader) = self.leader() else { return Some(AGAIN) };
        let raft = self.hosts[&leader].process.as_ref()?.node.raft();
        if raft.kraft_version() == 0 {
            self.raise_kraft_version(leader);
            return Some(AGAIN);
        }
        let voters = raft.voters();
        if let Some(id) = others.into_iter().find(|id| voters.get(*id).is_none()) {
            let request = add_voter(id, self.hosts[&id].directory_id);
            self.operator_asks(leader, &request, &format!("adds c{id}"));
            return Some(AGAIN);
        }
        if !others.iter().all(knows_all) || !self.invariants.cluster().all_have(&others, first) {
            return Some(Duration::from_millis(50));
        }
        let (_, copy) = self.operator.copy.take()?;
        if self.options.seed % 9 < 3 {
            return self.remove_log_after_changes(copy);
        }
        self.take_down(first, "the copy of its disk from the first day is put back");
        self.mount(first, copy);
        // If it lists only itself, nothing but the checks of the other voters protects their logs.
        let is_dynamic = self.options.voters == Voters::Dynamic;
        let lists_all = self.operator.prng.chance(3, 4) && is_dynamic;
        let servers = Some(if lists_all { self.options.node_ids().collect() } else { vec![first] });
        self.hosts.get_mut(&first).expect("it exists").setup.servers =
            servers.filter(|_| is_dynamic);
        if !lists_all {
            // Its log outgrows theirs meanwhile. The first voter that returns has no other leader.
            for (id, pause) in others.into_iter().zip([OFF * 3, OFF * 4]) {
                self.take_down(id, "is down for a while");
                self.keep_off(id, pause);
            }
        }
        // It leads until another voter calls it, and writes records of its own.
        self.operator.recovered = Some(first);
        self.invariants.cluster_mut().beyond_all_rules();
        None
    }

    fn remove_log_after_changes(&mut self, copy: MemDisk) -> Option<Duration> {
        let all = [1, 2, 3].map(NodeId);
        self.operator.copy = Some((all[0], copy));
        let is_voter = |id: &NodeId| {
            let raft = self.hosts[id].process.as_ref().map(|it| it.node.raft());
            raft.is_some_and(|it| it.voters().len() == 3 && !it.is_recovering())
                && self.saved_mark(*id).is_some_and(|it| it.acknowledged.len() == 3)
        };
        if !all.iter().all(is_voter) {
            return Some(AGAIN);
        }
        let id = *pick(&mut self.operator.prng, &all);
        self.hosts.get_mut(&id).expect("it exists").setup.servers = Some(all.into());
        self.remove_log(id)
    }

    /// Removes the next other voter. True once `last` leads alone, and has committed that.
    fn shrink_to(&mut self, last: NodeId) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(raft) = self.hosts[&leader].process.as_ref().map(|it| it.node.raft()) else {
            return false;
        };
        let Some(id) = raft.voters().ids().into_iter().find(|id| *id != last) else {
            return leader == last && raft.view().voter_change == Some(false);
        };
        let request = remove_voter(id, self.hosts[&id].directory_id);
        self.operator_asks(leader, &request, &format!("removes c{id}"));
        false
    }

    /// A follower's disk is lost, and its machine stays off. Leadership goes round, and each later leader is asked for the upgrade.
    pub(super) fn upgrade_after_lost_disk(&mut self) -> Option<Duration> {
        let Some(leader) = self.leader() else { return Some(AGAIN) };
        let epoch = self.hosts[&leader].process.as_ref()?.node.raft().epoch();
        match self.operator.lost_directory {
            Some((_, lost_in)) if epoch > lost_in && self.operator.prng.chance(1, 2) => {
                self.raise_kraft_version(leader);
            }
            Some(_) => {
                self.nemesis.last_transfer = self.now;
                self.step_unless_frozen(leader, Event::TransferLeader { to: None });
            }
            None => {
                let id = NodeId(leader.0 % self.options.voter_count + 1);
                let lost_in = self.invariants.cluster().highest_epoch();
                self.operator.lost_directory = Some((self.hosts[&id].directory_id, lost_in));
                self.take_down(id, "its disk is lost");
                self.replace_disk(id);
                self.keep_off(id, OFF * 2);
            }
        }
        Some(AGAIN)
    }

    /// A static voter that has committed a record of its leader must count by that leader's list, whatever its own file says.
    pub fn check_list(&mut self, id: NodeId) {
        let Some(raft) = self.hosts[&id].process.as_ref().map(|it| it.node.raft()) else { return };
        let (epoch, own) = (raft.epoch(), raft.voters().ids());
        if raft.is_leader() {
            self.operator.leaders_lists.insert(epoch, own);
        } else if raft.is_voter()
            && raft.high_watermark().and_then(|it| raft.epoch_before(it)) == Some(epoch)
            && let Some(list) = self.operator.leaders_lists.get(&epoch)
        {
            let others = raft.view().other_lists;
            // An observer saves the list that comes with a snapshot, but not the epoch of the leader that has sent it.
            let last = if raft.leader().is_some() { epoch } else { i32::MAX };
            let mut possible = self.operator.leaders_lists.range(epoch..=last);
            assert!(
                possible.any(|(_, it)| others.iter().eq((*it != own).then_some(it))),
                "VOTER LISTS: c{id} has {own:?} and {others:?}, and its leader {list:?}"
            );
        }
    }

    /// Checks that the upgrade has not made the lost disk a voter.
    pub fn check_upgrade(&self, id: NodeId) {
        let Some((lost, _)) = self.operator.lost_directory else { return };
        let Some(process) = &self.hosts[&id].process else { return };
        let mut voters = process.node.raft().voters().iter();
        assert!(
            voters.all(|voter| voter.key.directory_id != Some(lost)),
            "UPGRADE: the voter set of c{id} has the lost directory {lost}"
        );
    }
}
