//! The time after the faults have ended, and before anybody has noticed the mistake. A repair restarts processes and replaces
//! disks, and so hides a quorum that the mistake had stopped.

use super::Mistake;
use crate::run::SETTLE;
use crate::world::World;
use quorate_base::{NodeId, Offset};
use std::time::Duration;

impl World {
    /// A node that is alone waits only ten seconds for the earlier voters, and faults can keep them from an election for longer.
    pub(super) fn is_made_without_faults(&self, mistake: Mistake) -> bool {
        let is_formatted = mistake == Mistake::FormatsAlone && self.options.seed.is_multiple_of(2);
        mistake.is_recovery_without_faults()
            || self.options.is_repaired_late && (mistake == Mistake::RestoresAlone || is_formatted)
    }

    /// Checks that the other voters commit, and that a quorum that exists by mistake gives way if it can find them.
    pub fn work_without_repair(&mut self) {
        let mistake = self.options.mistakes[0];
        if mistake == Mistake::FormatsFirstVoters {
            return self.work_next_to_first_voters();
        }
        if self.is_made_without_faults(mistake) {
            self.wait_until("no voter is missing", |world| {
                let commits = |id| world.high_watermark(id).is_some();
                world.all_voters_count() && world.options.voter_ids().all(commits)
            });
            self.make(mistake);
            let wrong = self.options.voter_ids().find(|id| !self.is_member(*id));
            if let Some(id) = wrong.filter(|_| !mistake.is_recovery_without_faults()) {
                self.delay_network_of(id);
            }
        }
        let seconds = if self.operator.late_network.is_some() { 15 } else { 3 };
        self.pass(Duration::from_secs(seconds));
        let mut first = None;
        self.wait_until("the quorum commits without a repair", |world| {
            let committed = world.committed_by_right_voters();
            first = first.or(committed);
            committed > first
        });
        if mistake == Mistake::FormatsAlone {
            self.wait_until("the wrong quorum gives way", |world| !world.has_second_leader());
        }
        if let Some(old) = self
            .operator
            .recovered
            .filter(|id| self.hosts[id].setup.servers.iter().any(|it| it.len() > 1))
        {
            // It would lead again within a moment.
            let mut calm_since = self.now;
            self.wait_until("the old copy gives way", |world| {
                let process = world.hosts[&old].process.as_ref().map(|it| it.node.raft());
                if process.is_some_and(|it| it.is_leader() && it.voters().len() == 1) {
                    calm_since = world.now;
                }
                world.now.since(calm_since) >= Duration::from_secs(3)
            });
        }
    }

    /// Nobody can lead after all logs were deleted. A controller has to name the command that accepts the loss.
    pub fn wait_for_advice_to_recover(&mut self) {
        self.wait_until("a controller names `quorate recover`", |world| world.told_to_recover);
        self.pass(Duration::from_secs(5));
    }

    /// Lets this much time pass.
    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.advance(end) {}
    }

    pub(super) fn is_active(&self, id: NodeId) -> bool {
        self.hosts[&id].process.as_ref().is_some_and(|it| it.node.status().active)
    }

    pub(super) fn wait_until(&mut self, what: &str, mut is_true: impl FnMut(&World) -> bool) {
        let deadline = self.now + SETTLE;
        while !is_true(self) {
            assert!(self.now < deadline, "LIVENESS: after {SETTLE:?}, it is not true that {what}");
            self.pass(Duration::from_millis(250));
        }
    }

    fn high_watermark(&self, id: NodeId) -> Option<Offset> {
        self.hosts[&id].process.as_ref()?.node.status().high_watermark
    }

    fn committed_by_right_voters(&self) -> Option<Offset> {
        let is_right = |id: &NodeId| Some(*id) != self.operator.recovered;
        let leaders = self.members().into_iter().filter(is_right).filter(|id| self.is_active(*id));
        leaders.filter_map(|id| self.high_watermark(id)).max()
    }

    /// Whether a machine leads a quorum of its own, although its configuration names the other controllers, and their log is longer.
    fn has_second_leader(&self) -> bool {
        self.hosts.values().any(|host| {
            let leads = host.process.as_ref().is_some_and(|it| it.node.raft().is_leader());
            let is_shorter = self.high_watermark(host.id) < self.committed_by_right_voters();
            leads && is_shorter && !self.is_member(host.id) && host.setup.servers.is_none()
        })
    }
}
