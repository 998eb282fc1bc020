//! A quorum grows from two voters to five. Then the first two lose their disks, and are formatted with the original command.

use super::disks::OFF;
use crate::nemesis::add_voter;
use crate::run::SETTLE;
use crate::world::{World, voter};
use quorate_base::NodeId;
use quorate_storage::InitialVoters;
use std::time::Duration;

const FIRST: [NodeId; 2] = [NodeId(1), NodeId(2)];
const LATER: [NodeId; 3] = [NodeId(3), NodeId(4), NodeId(5)];

impl World {
    pub(super) fn format_first_voters(&mut self) -> Option<Duration> {
        let pause = self.add_later_voters();
        if pause.is_none() && !self.formats_without_faults() {
            self.lose_first_disks();
        }
        pause
    }

    fn formats_without_faults(&self) -> bool {
        self.options.seed.is_multiple_of(3)
    }

    /// In half of the runs with faults, the later voters are away meanwhile, so that a second quorum begins.
    fn lose_first_disks(&mut self) {
        let knows_all = self.operator.prng.chance(1, 2);
        for id in FIRST {
            self.take_down(id, "its disk is lost, and formatted with the original command");
            self.replace_disk_with(id, InitialVoters::Explicit(FIRST.map(voter).into()));
            let servers = knows_all.then(|| self.options.node_ids().collect());
            self.hosts.get_mut(&id).expect("it exists").setup.servers = servers;
            // Without faults, the first one has been called when the second one starts.
            self.keep_off(id, if self.healed { OFF * id.0.unsigned_abs() } else { OFF });
        }
        if self.healed {
            // Only candidates call them.
            self.take_down(LATER[0], "is down for a while");
            self.keep_off(LATER[0], OFF * 3);
        } else if self.operator.prng.chance(1, 2) {
            for id in LATER {
                self.take_down(id, "is down for a while");
                let pause = OFF * 2 + Duration::from_millis(self.operator.prng.below(8000));
                self.keep_off(id, pause);
            }
        }
        self.invariants.cluster_mut().beyond_all_rules();
        // The real quorum knows their directories. So they may take its snapshot, and keep their own log only as a file.
        self.invariants.found(&FIRST, None);
        self.invariants.of(FIRST[0]).beyond_all_rules();
        self.operator.has_formatted_first_voters = true;
    }

    /// Returns a pause, until all later voters have saved that they are five.
    fn add_later_voters(&mut self) -> Option<Duration> {
        let again = Some(Duration::from_millis(300));
        let Some(leader) = self.leader() else { return again };
        let voters = self.hosts[&leader].process.as_ref()?.node.raft().voters();
        if let Some(id) = LATER.into_iter().find(|id| voters.get(*id).is_none()) {
            let request = add_voter(id, self.hosts[&id].directory_id);
            self.operator_asks(leader, &request, &format!("adds c{id}"));
            return again;
        }
        again.filter(|_| !self.has_five_voters())
    }

    fn has_five_voters(&self) -> bool {
        LATER.into_iter().all(|id| self.saved_mark(id).is_some_and(|it| it.voters.len() == 5))
    }

    /// Next to a quorum that works, the first voters must not begin their own.
    pub(super) fn check_founds_nothing(&self, id: NodeId) {
        assert!(
            !self.operator.has_formatted_first_voters
                || !self.formats_without_faults()
                || self.hosts[&id]
                    .process
                    .as_ref()
                    .is_none_or(|it| it.node.raft().voters().len() == 5),
            "ONE LEADER: c{id} leads a second quorum, although the real one has called it"
        );
    }

    /// A node has logged this.
    pub fn note_refusal_of_later_voter(&mut self, id: NodeId, message: &str) {
        let is_refused = |leader| message.starts_with(&format!("Fetch request to node {leader} "));
        self.operator.has_lost_to_first_voters |= self.operator.has_formatted_first_voters
            && !self.formats_without_faults()
            && LATER.contains(&id)
            && message.contains("its log may be the last copy")
            && LATER.into_iter().any(is_refused);
    }

    /// With two disks lost, the quorum needs all later voters. One may not know that it is a voter, may never have caught up since its
    /// first start, or may keep the last copy of a record from its leader. Each has to say so.
    fn needs_recovery(&self) -> bool {
        let cannot_vote = |id| {
            let raft = self.hosts[&id].process.as_ref().map(|it| it.node.raft());
            raft.is_some_and(|it| !it.is_voter() || it.is_recovering())
        };
        self.operator.has_lost_to_first_voters
            || self.told_to_recover && LATER.into_iter().any(cannot_vote)
    }

    /// Checks that a second quorum falls silent, and that the real one then keeps its leader.
    pub(super) fn work_next_to_first_voters(&mut self) {
        if !self.operator.has_formatted_first_voters {
            if !self.has_five_voters() {
                return;
            }
            self.wait_until("all voters work", |world| {
                world.active().is_some() && world.hosts.values().all(|it| it.process.is_some())
            });
            self.pass(OFF);
            self.lose_first_disks();
        }
        let (mut calm_since, mut last) = (self.now, None);
        let late = self.now + (SETTLE - OFF);
        self.wait_until("only the grown quorum leads, in one epoch", |world| {
            let rafts =
                world.hosts.values().filter_map(|it| Some(it.process.as_ref()?.node.raft()));
            let leaders = rafts.filter(|it| it.is_leader());
            let leaders = Vec::from_iter(leaders.map(|it| (it.voters().len(), it.epoch())));
            let epoch = if let [(5, epoch)] = leaders[..] { Some(epoch) } else { None };
            if epoch.is_none() || epoch != std::mem::replace(&mut last, epoch) {
                calm_since = world.now;
            }
            world.now.since(calm_since) >= OFF * 4 || world.now >= late && world.needs_recovery()
        });
    }
}
