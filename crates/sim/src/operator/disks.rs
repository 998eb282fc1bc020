//! Mistakes with one machine's disk.

use super::Mistake;
use crate::world::{ROOT, Setup, World, voter};
use quorate_base::{
    Attempt, CommittedMark, NodeId, OffsetAndEpoch, RESTORE_EPOCH_MARGIN, RESTORE_OFFSET_MARGIN,
    ReplicaKey, Uuid,
};
use quorate_protocol::control::Voter;
use quorate_raft::Raft;
use quorate_storage::{
    COMMITTED, CommittedStore, Disk, InitialVoters, METADATA_DIR, MemDisk, QUORUM_STATE, VOTE,
};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Longer than any request is in flight, so that all requests to a replaced disk have timed out.
pub(super) const OFF: Duration = Duration::from_secs(6);

impl World {
    pub(super) fn format_alone(&mut self) -> Option<Duration> {
        let id = self.any_voter();
        self.take_down(id, "its disk is lost, and the new one formatted as a quorum of its own");
        let voters = if self.operator.prng.chance(1, 2) {
            InitialVoters::Standalone { endpoints: voter(id).endpoints }
        } else {
            let key = ReplicaKey { id, directory_id: Some(Uuid::random(&mut self.operator.prng)) };
            InitialVoters::Explicit(vec![Voter { key, ..voter(id) }])
        };
        if self.operator.prng.chance(1, 4) {
            self.hosts.get_mut(&id).expect("it exists").setup.servers = Some(vec![id]);
        }
        self.replace_disk_with(id, voters);
        self.invariants.found(&[id], None);
        None
    }

    /// The other voters are off meanwhile, so the new quorum gets a longer log than theirs. Its voter counts for them, like an old disk.
    pub(super) fn format_with_old_id(&mut self) -> Option<Duration> {
        if !self.have_all_saved_a_commit() {
            // Until then, the others cannot tell which of the two quorums is the first.
            return Some(Duration::from_millis(200));
        }
        let id = self.any_voter();
        let pause = self.options.trouble * 3 / 4;
        // A suspended follower wakes up first. Its leader may then lead another quorum in the same epoch.
        let frozen = NodeId(id.0 % self.options.voter_count + 1);
        for other in self.options.voter_ids().filter(|other| *other != id) {
            if other == frozen && self.leader() == Some(id) && self.hosts[&other].process.is_some()
            {
                self.freeze(other, pause * 2 / 3);
                continue;
            }
            self.take_down(other, "is down for a while");
            self.keep_off(other, pause);
        }
        self.take_down(
            id,
            "its disk is lost, and formatted as a quorum of its own with its old id",
        );
        self.hosts.get_mut(&id).expect("it exists").setup.servers = Some(vec![id]);
        self.replace_disk_with(id, InitialVoters::Explicit(vec![voter(id)]));
        self.invariants.cluster_mut().harmed();
        self.invariants.found(&[id], None);
        None
    }

    /// The node that was restored by mistake has led, because the other voters elected nobody in time. Those that have refused its log
    /// wait for a recovery of their own, and say so (docs/reference/limits.md). True if no majority is left without them.
    pub fn is_left_behind_by_restore(&self) -> bool {
        let Some(restored) = self.operator.restored else { return false };
        let can_lead = |id: &NodeId| {
            *id != restored && self.saved_mark(*id).is_none_or(|it| it.refused_recovery.is_none())
        };
        let able = self.options.voter_ids().filter(can_lead).count();
        self.options.mistakes.contains(&Mistake::RestoresAlone)
            && !self.options.is_repaired_late
            && self.told_to_recover
            && able * 2 <= self.options.voter_ids().count()
    }

    pub(super) fn list_alone(&mut self) -> Option<Duration> {
        let id = self.any_voter();
        self.take_down(id, "its disk is lost, and the new machine's file names no other voter");
        self.hosts.get_mut(&id).expect("it exists").setup.static_voters = Some(vec![id]);
        self.replace_disk(id);
        self.invariants.found(&[id], None);
        None
    }

    /// The restored voter is the only one, or has the former list of voters.
    pub(super) fn restore(&mut self, is_alone: bool) -> Option<Duration> {
        let id = self.any_voter();
        let share = self.operator.prng.below(1000);
        let Some((image, end)) = self.invariants.cluster().backup(share) else {
            return Some(Duration::from_millis(200));
        };
        let epoch = Attempt::at(self.wall_ms()).epoch(end.epoch, RESTORE_EPOCH_MARGIN);
        let epoch = epoch.expect("no simulation gets that far");
        let snapshot = OffsetAndEpoch { offset: end.offset + RESTORE_OFFSET_MARGIN, epoch };
        self.operator.restored = Some(id);
        let voters = match is_alone {
            true => {
                let directory_id = Some(Uuid::random(&mut self.prng));
                vec![Voter { key: ReplicaKey { id, directory_id }, ..voter(id) }]
            }
            false => self.options.voter_ids().map(voter).collect(),
        };
        let why = format!("its disk is lost, and a backup restored for {} voters", voters.len());
        self.take_down(id, &why);
        self.replace_disk_with_backup(id, voters, snapshot, &image);
        self.invariants.found(&[id], Some((snapshot, &image)));
        None
    }

    /// A backup lacks acknowledged records, so the intact voters must not elect the voter that was restored.
    pub fn check_may_lead(&self, id: NodeId) {
        self.check_has_looked(id);
        self.check_founds_nothing(id);
        let is_backup = self.operator.restored == Some(id) && !self.invariants.is_in_cluster(id);
        assert!(
            !is_backup || !self.options.mistakes.contains(&Mistake::RestoresOneVoter),
            "LEADER COMPLETENESS: c{id} leads with a restored backup"
        );
    }

    /// Removes the log's folder, only its segments, or also the files next to it.
    pub(super) fn remove_log(&mut self, id: NodeId) -> Option<Duration> {
        let raft = self.hosts[&id].process.as_ref().map(|it| it.node.raft());
        let had = raft.map_or(0, |it| it.high_watermark().unwrap_or(0).min(it.persisted()));
        match self.options.seed % 3 {
            0 => self.remove_log_of(id, ""),
            1 => {
                // The worst moment is right after a snapshot, while the mark shows no later record.
                let snapshot = raft.and_then(|it| it.latest_snapshot()).map_or(0, |it| it.offset);
                let saved = self.saved_mark(id).map_or(0, |it| it.end.offset);
                if !(saved..had).contains(&snapshot) && !self.operator.prng.chance(1, 50) {
                    return Some(Duration::from_millis(100));
                }
                self.remove_log_of(id, ".log");
            }
            _ => self.remove_log_and_votes(id),
        }
        self.operator.removed = Some((id, had));
        self.operator.removes_votes_of = self.options.seed.is_multiple_of(4).then_some(id);
        None
    }

    /// A voter that has lost committed records must not vote as usual before it has them again. This fails long before an election
    /// happens to lose them.
    pub fn check_recovers(&self, id: NodeId, raft: &Raft) {
        let Some((_, had)) = self.operator.removed.filter(|it| it.0 == id) else { return };
        let counts = raft.is_voter() && !raft.is_recovering() && self.invariants.is_in_cluster(id);
        let has = raft.persisted();
        assert!(
            !counts || has >= had,
            "LEADER COMPLETENESS: c{id} may vote with {has} of its {had} committed records"
        );
    }

    fn remove_log_and_votes(&mut self, id: NodeId) {
        self.remove_log_of(id, "");
        for name in [VOTE, COMMITTED] {
            self.remove_file(id, &Path::new(ROOT).join(name));
        }
        self.hosts.get_mut(&id).expect("it exists").downloads_from = None;
        self.invariants.of(id).votes_lost(id);
        self.keep_off(id, OFF);
    }

    fn remove_log_of(&mut self, id: NodeId, suffix: &str) {
        self.take_down(id, &format!("rm __cluster_metadata-0/*{suffix}"));
        let disk = &self.hosts[&id].disk;
        let dir = Path::new(ROOT).join(METADATA_DIR);
        for name in disk.list(&dir).expect("it is there").iter().filter(|it| it.ends_with(suffix)) {
            disk.remove(&dir.join(name)).expect("it was listed");
        }
        disk.sync_dir(&dir).expect("a healthy disk");
        self.invariants.of(id).log_lost(id);
    }

    /// No voter may lead after this: its log would lack committed records.
    pub(super) fn remove_all_logs(&mut self) -> Option<Duration> {
        if !self.have_all_saved_a_commit() {
            return Some(Duration::from_millis(200));
        }
        let with_marks = self.operator.prng.chance(1, 2);
        for id in self.options.voter_ids() {
            self.remove_log_of(id, "");
            if with_marks {
                self.remove_file(id, &Path::new(ROOT).join(COMMITTED));
            }
        }
        self.operator.has_removed_all_logs = true;
        None
    }

    /// The copy may lack records that the lost disk has acknowledged. It has either `quorum-state` or `quorate.committed`.
    pub(super) fn copy_other_log(&mut self) -> Option<Duration> {
        let (id, other) = (self.any_voter(), self.any_voter());
        if id == other {
            return Some(Duration::ZERO);
        }
        self.remove_log_and_votes(id);
        self.note("op", &format!("c{id} gets a copy of the log of c{other}"));
        let from = self.hosts[&other].disk.fork();
        from.crash(&mut self.operator.prng);
        let (to, dir) = (&self.hosts[&id].disk, Path::new(ROOT).join(METADATA_DIR));
        copy_log(&from, to).expect("healthy disks");
        if self.operator.prng.chance(1, 2) {
            copy_file(&from, to, &Path::new(ROOT).join(COMMITTED)).expect("healthy disks");
            to.sync_dir(Path::new(ROOT)).expect("a healthy disk");
            self.remove_file(id, &dir.join(QUORUM_STATE));
        }
        None
    }

    /// A start script may have removed the file already.
    pub(super) fn remove_file(&self, id: NodeId, file: &Path) {
        let disk = &self.hosts[&id].disk;
        let _ = disk.remove(file);
        disk.sync_dir(file.parent().expect("it has one")).expect("a healthy disk");
    }

    /// With three voters, at most one disk is fast.
    pub(super) fn use_slow_disks(&mut self) -> Option<Duration> {
        let delay = Duration::from_millis(100 + self.operator.prng.below(300));
        let fast = self.operator.prng.chance(1, 2).then(|| self.any_voter());
        self.note("op", &format!("each sync takes {delay:?} longer, except on {fast:?}"));
        for id in self.options.voter_ids().filter(|id| Some(*id) != fast) {
            self.hosts.get_mut(&id).expect("it exists").sync_delay = delay;
        }
        None
    }

    pub(super) fn remove_votes(&mut self) -> Option<Duration> {
        let (id, which) = match self.operator.removed {
            Some((id, _)) => (id, 2),
            None => (self.any_voter(), self.operator.prng.below(3)),
        };
        let files =
            [Path::new(ROOT).join(VOTE), Path::new(ROOT).join(METADATA_DIR).join(QUORUM_STATE)];
        let files = match which {
            0 => &files[..1],
            1 => &files[1..],
            _ => &files[..],
        };
        self.take_down(id, &format!("rm {files:?}"));
        for file in files {
            self.remove_file(id, file);
        }
        if files.len() == 2 || self.options.start_script_per_mille > 0 {
            self.invariants.of(id).votes_lost(id);
        }
        None
    }

    /// Copies a disk, and later puts the copy back. In half of the runs, that happens only when all other voters have
    /// the records that the copy lacks, so nothing may be lost. In the other runs records may be lost, because no rule
    /// of Raft could prevent it. But while the only node that has them is down, a voter that knows the copy to be old must wait.
    pub(super) fn put_old_disk_back(&mut self) -> Option<Duration> {
        let Some((id, copy)) = self.operator.copy.take() else {
            let id = self.any_voter();
            let copy = self.hosts[&id].disk.fork();
            copy.crash(&mut self.operator.prng);
            self.note("op", &format!("copies the disk of c{id}"));
            self.operator.copy = Some((id, copy));
            return Some(Duration::from_millis(1000 + self.operator.prng.below(10_000)));
        };
        let others: Vec<NodeId> = self.options.voter_ids().filter(|other| *other != id).collect();
        let cluster = self.invariants.cluster();
        let harms = !cluster.all_have(&others, id);
        let is_awaited = others.len() == 2 && self.options.seed % 4 == 2;
        let awaited = is_awaited.then(|| self.voter_to_wait_for(id, &copy, &others)).flatten();
        let waits = is_awaited || harms && self.options.seed.is_multiple_of(2);
        let is_too_early = waits && awaited.is_none();
        if !cluster.none_is_behind(&others, id) || is_too_early {
            self.operator.copy = Some((id, copy));
            return Some(Duration::from_millis(50));
        }
        self.take_down(id, "an older copy of its disk is put back");
        self.mount(id, copy);
        if let Some(awaited) = awaited {
            self.take_down(awaited, "is down for a while");
            self.keep_off(awaited, OFF * 2);
            self.operator.awaited = Some(awaited);
        } else if harms {
            self.invariants.of(id).harmed();
        }
        None
    }

    /// A machine gets an older copy of its disk, and starts after a while.
    pub(super) fn mount(&mut self, id: NodeId, copy: MemDisk) {
        let host = self.hosts.get_mut(&id).expect("it exists");
        host.disk = copy;
        host.downloads_from = None;
        host.disk_ails = false;
        self.keep_off(id, OFF);
        let cluster = self.invariants.of(id);
        cluster.log_lost(id);
        cluster.votes_lost(id);
    }

    /// Of the two other voters, the one that has all records of `id`. The second must be down, and have saved that `id` had more than the copy.
    fn voter_to_wait_for(&self, id: NodeId, copy: &MemDisk, others: &[NodeId]) -> Option<NodeId> {
        let [first, second] = *others else { return None };
        let has_all = |other| self.invariants.cluster().all_have(&[other], id);
        let (ahead, behind) = if has_all(first) { (first, second) } else { (second, first) };
        if self.hosts[&behind].process.is_some() || has_all(behind) {
            return None;
        }
        let mark = self.saved_mark(behind)?;
        let had = mark.held().min(*mark.acknowledged.get(&id)?);
        (has_all(ahead) && self.log_end_on(id, copy)? < had).then_some(ahead)
    }

    fn have_all_saved_a_commit(&self) -> bool {
        self.options.voter_ids().all(|id| self.saved_mark(id).is_some_and(|it| it.held() > 0))
    }

    /// The committed mark on the disk of a machine.
    pub fn saved_mark(&self, id: NodeId) -> Option<CommittedMark> {
        let disk = Arc::new(self.hosts[&id].disk.fork());
        CommittedStore::new(disk, Path::new(ROOT)).load().ok()?
    }

    /// A voter and its leader may never have met, and the only disk that knew both may be lost. If the voter then needs a snapshot, it
    /// cannot tell its quorum from another one (docs/decisions/0007-logs-are-compared.md). The operator follows its advice, and gives
    /// it an empty directory. True if there was such a voter.
    pub fn replace_voter_that_never_met_leader(&mut self) -> bool {
        let Some(leader) = self.active().and_then(|id| Some((id, self.saved_mark(id)?))) else {
            return false;
        };
        let is_stranger = |id: &NodeId| {
            let Some(mark) = self.saved_mark(*id) else { return false };
            let is_known = |it: &ReplicaKey| it.id == leader.0 || leader.1.voters.contains(it);
            self.told_to_replace.contains(id) && !mark.voters.iter().any(is_known)
        };
        // An empty observer may have saved the voters of another quorum, and died before its first snapshot.
        let is_empty = |id: &NodeId| {
            self.hosts[id].process.as_ref().is_some_and(|it| it.node.status().log_end == 0)
        };
        let mut all = self.options.voter_ids().chain(self.options.node_ids().filter(is_empty));
        // An observer without a commit may know only the lost disk of the present leader.
        let knows_only_lost_disk = |id: &NodeId| {
            let is_shared = |it: &ReplicaKey| it.id != *id && leader.1.voters.contains(it);
            let mark = self.saved_mark(*id).filter(|it| it.end.offset == 0);
            self.told_to_replace.contains(id)
                && self.options.voter_ids().all(|it| it != *id)
                && mark.is_some_and(|it| !it.voters.iter().any(is_shared))
        };
        let found =
            all.find(is_stranger).or_else(|| self.options.node_ids().find(knows_only_lost_disk));
        found.map(|id| self.replace_controller(id)).is_some()
    }

    /// A voter that has refused a mistaken restore keeps that epoch, and so stays out of its own quorum
    /// (docs/reference/limits.md). The operator follows its advice. True if there was such a voter, and the others work without it.
    pub fn replace_voter_that_met_mistaken_restore(&mut self) -> bool {
        let has_refused =
            |id: &NodeId| self.saved_mark(*id).is_some_and(|it| it.refused_recovery.is_some());
        let is_possible = self.options.mistakes.contains(&Mistake::RestoresAlone)
            && self.told_to_recover
            && self.active().is_some();
        let found = self.options.voter_ids().find(has_refused).filter(|_| is_possible);
        found.map(|id| self.replace_controller(id)).is_some()
    }

    fn replace_controller(&mut self, id: NodeId) {
        self.take_down(id, "quorate quorum replace-controller");
        self.hosts.get_mut(&id).expect("it exists").is_mistaken = false;
        self.replace_disk(id);
    }

    /// The process of a machine starts. With the awaited voter, an old disk can catch up in part, and then nobody knows it as old.
    pub fn note_start(&mut self, id: NodeId) {
        if self.operator.removes_votes_of.take_if(|it| *it == id).is_some() {
            let pause = Duration::from_millis(1 << self.operator.prng.below(10));
            self.schedule_in(pause, crate::world::SimEvent::Mistake(Mistake::RemovesVotes));
        }
        if self.operator.awaited.take_if(|it| *it == id).is_some() {
            self.invariants.cluster_mut().harmed();
        }
    }

    /// Another machine starts with a copy of a voter's directory, and with its own address.
    pub(super) fn run_copy(&mut self) -> Option<Duration> {
        let (id, voter) = (self.options.voter_count + 1, self.any_voter());
        self.take_down(NodeId(id), &format!("starts with a copy of the directory of c{voter}"));
        let copy = self.hosts[&voter].disk.fork();
        copy.crash(&mut self.operator.prng);
        let (directory_id, static_voters) = {
            let original = &self.hosts[&voter];
            (original.directory_id, original.setup.static_voters.clone())
        };
        let host = self.hosts.get_mut(&NodeId(id)).expect("it exists");
        host.setup = Setup { node_id: voter, static_voters, ..Setup::default() };
        host.disk = copy;
        host.directory_id = directory_id;
        host.disk_ails = false;
        host.downloads_from = None;
        // It may have followed another quorum before.
        self.invariants.disk_lost(NodeId(id));
        self.invariants.cluster_mut().beyond_all_rules();
        None
    }

    /// A broker on a separate machine has a voter's id.
    pub(super) fn reuse_node_id(&mut self) -> Option<Duration> {
        let id = self.options.voter_count + 1;
        let node_id = self.any_voter();
        self.take_down(NodeId(id), &format!("becomes a broker with node.id={node_id}"));
        let servers = Some(self.options.voter_ids().collect());
        let setup = Setup { node_id, servers, is_broker: true, ..Setup::default() };
        self.hosts.get_mut(&NodeId(id)).expect("it exists").setup = setup;
        self.replace_observer_disk(NodeId(id));
        None
    }
}

/// Replaces the files in `__cluster_metadata-0`.
pub(super) fn copy_log(from: &MemDisk, to: &MemDisk) -> std::io::Result<()> {
    let dir = Path::new(ROOT).join(METADATA_DIR);
    to.list(&dir)?.iter().try_for_each(|name| to.remove(&dir.join(name)))?;
    from.list(&dir)?.iter().try_for_each(|name| copy_file(from, to, &dir.join(name)))?;
    to.sync_dir(&dir)
}

fn copy_file(from: &MemDisk, to: &MemDisk, path: &Path) -> std::io::Result<()> {
    let original = from.open_read(path)?;
    let mut bytes = vec![0; original.len()? as usize];
    original.read_at(&mut bytes, 0)?;
    let copy = to.create(path)?;
    copy.write_at(&bytes, 0)?;
    copy.sync()
}
