//! `quorate recover` for a minority of the voters: by mistake, or rightly before the others return after all.

use super::disks::{OFF, copy_log};
use crate::options::Voters;
use crate::world::{Down, ROOT, SimEvent, World, voter};
use quorate_base::{
    Attempt, CommittedMark, NodeId, RECOVERY_EPOCH_MARGIN, ReplicaKey, UnusedLog, Uuid,
};
use quorate_protocol::batch::encode_control_batch;
use quorate_protocol::control::{ControlRecord, Voter};
use quorate_storage::{
    COMMITTED, CommittedStore, Disk, ElectionState, METADATA_DIR, MetaProperties,
    QuorumStateVersion, VOTE, VoteStore, open_node_dir,
};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A machine that is off for this long starts only when the operator says so.
const FOR_GOOD: Duration = Duration::from_secs(3600);

impl World {
    /// A voter was down for a while, and the others have continued. Then its directory alone is recovered.
    pub(super) fn recover_alone(&mut self) -> Option<Duration> {
        let Some(id) = self.operator.down.take() else {
            let id = self.any_voter();
            self.take_down(id, "is down for a while");
            self.hosts.get_mut(&id).expect("it exists").off_until = Some(self.now + OFF * 2);
            self.operator.down = Some(id);
            return Some(OFF);
        };
        self.operator.recovered = Some(id);
        self.recover(&[id]);
        self.switch_on(&[id]);
        None
    }

    /// The others work, and are only out of reach. Nobody uses the recovered log, so they must keep their quorum, however long that log
    /// has led.
    pub(super) fn recover_unreachable(&mut self) -> Option<Duration> {
        let first = self.any_voter();
        let mut ids = vec![first];
        let is_dynamic = self.options.voters == Voters::Dynamic;
        if is_dynamic && self.options.voter_count == 5 && self.operator.prng.chance(2, 3) {
            ids.push(NodeId(first.0 % 5 + 1));
        }
        self.switch_off(&ids, "is recovered, although the others work");
        self.recover(&ids);
        self.invariants.found(&ids, None);
        self.invariants.of(first).beyond_all_rules();
        // A static voter that lists only itself asks nobody. Several voters use each other's logs once they have a leader.
        if !is_dynamic || ids.len() == 1 && self.operator.prng.chance(2, 3) {
            self.lead_out_of_reach(first);
        } else {
            // The recovered voters would wait only ten seconds for that.
            self.wait_until("the others have a leader", |it| it.active().is_some());
        }
        self.switch_on(&ids);
        self.pass(Duration::from_secs(if is_dynamic { 25 } else { 3 }));
        let works = |it: &NodeId| self.is_active(*it);
        assert!(
            !is_dynamic || !ids.iter().any(works),
            "ONE LEADER: the unused logs of {ids:?} lead next to the working quorum"
        );
        None
    }

    fn lead_out_of_reach(&mut self, id: NodeId) {
        for other in self.everybody() {
            self.cut(id, other);
            self.cut(other, id);
        }
        self.switch_on(&[id]);
        self.wait_until("both quorums lead", |it| it.is_active(id) && it.active().is_some());
        // The observers have to find their leader too.
        self.pass(OFF * 2);
        if self.operator.prng.chance(1, 2) {
            self.switch_off(&[id], "is restarted");
        }
        self.mend_network();
    }

    /// The others seem lost, and clients use the recovered log. Then the others return, and elect a leader while that node is down. Its
    /// advice would drop the clients' changes, so it must not stop for them.
    pub(super) fn recover_before_others_return(&mut self) -> Option<Duration> {
        let id = self.any_voter();
        let others: Vec<NodeId> = self.options.node_ids().filter(|it| *it != id).collect();
        self.switch_off(&others, "seems lost");
        self.switch_off(&[id], "is recovered");
        if self.options.voters == Voters::Dynamic && self.operator.prng.chance(1, 2) {
            self.give_new_directory_id(id);
        }
        self.recover(&[id]);
        // Responses of the former leader may still arrive.
        self.pass(OFF);
        self.switch_on(&[id]);
        let acknowledged = |it: &World| it.admins.values().map(|it| it.acknowledged).sum::<u64>();
        let before = acknowledged(self);
        let deadline = self.now + crate::run::SETTLE;
        while acknowledged(self) == before {
            self.admins.values_mut().for_each(|admin| admin.leader = Some(id));
            assert!(self.advance(deadline), "LIVENESS: c{id} was recovered, and serves no client");
        }
        if self.operator.prng.chance(1, 3) {
            self.return_to_recovered_leader(id, &others);
            return None;
        }
        self.end_process(id, true, "right after its first response");
        self.switch_off(&[id], "is moved");
        if self.operator.prng.chance(1, 3) {
            [VOTE, COMMITTED]
                .into_iter()
                .for_each(|name| self.remove_file(id, &Path::new(ROOT).join(name)));
        }
        if self.options.voter_count == 5 && self.operator.prng.chance(2, 3) {
            // They start together with the recovered node, which waits for a machine that is gone.
            self.hosts.get_mut(&others[0]).expect("it exists").down = Down::Machine;
            self.switch_on(&others[1..]);
        } else {
            self.switch_on(&others);
            self.wait_until("the former voters lead", |it| it.active().is_some());
        }
        // From now on, it may not exit.
        self.hosts.get_mut(&id).expect("it exists").is_mistaken = false;
        self.switch_on(&[id]);
        self.wait_for_recovered_leader(id, &others);
        if self.operator.prng.chance(1, 2) {
            self.fail_after_first_call(id, &others);
        }
        self.wait_until("the recovered voter leads again", |it| it.is_active(id));
        let have_stopped = |world: &World| !others.iter().any(|it| world.is_active(*it));
        self.wait_until("the former voters give up their quorum", have_stopped);
        None
    }

    /// Each former voter loses the recovered leader as soon as it has accepted its log.
    fn return_to_recovered_leader(&mut self, id: NodeId, others: &[NodeId]) {
        self.switch_on(others);
        let deadline = self.now + OFF;
        let mut connected = others.to_vec();
        while !connected.is_empty() && self.advance(deadline) {
            let has_accepted = |it: &mut NodeId| {
                let raft = self.hosts[it].process.as_ref().map(|it| it.node.raft());
                raft.is_some_and(|it| it.last_recovery() >= RECOVERY_EPOCH_MARGIN)
            };
            let accepted: Vec<NodeId> = connected.extract_if(.., has_accepted).collect();
            for other in accepted {
                self.cut(id, other);
                self.cut(other, id);
            }
        }
        self.check_former_voters_elect_nobody(others);
        self.mend_network();
    }

    fn check_former_voters_elect_nobody(&mut self, others: &[NodeId]) {
        self.pass(OFF * 2);
        for other in others {
            assert!(
                !(self.has_recovered_epoch(*other) && self.is_active(*other)),
                "ONE LEADER: c{other} leads with the epoch of a recovery that has left it out"
            );
        }
    }

    /// The log is recovered into a directory that was just formatted.
    fn give_new_directory_id(&mut self, id: NodeId) {
        let (root, now_ms) = (Path::new(ROOT), self.wall_ms());
        let host = self.hosts.get_mut(&id).expect("it exists");
        host.directory_id = Uuid::random(&mut self.operator.prng);
        let meta = MetaProperties::load(&host.disk, root).ok().flatten().expect("it is formatted");
        let meta = MetaProperties { directory_id: Some(host.directory_id), ..meta };
        meta.save(&host.disk, root, now_ms).expect("a healthy disk");
    }

    /// Kafka's voters heed no recovery. So until this node leads, and can refuse their logs, they must not learn its epoch.
    fn wait_for_recovered_leader(&mut self, id: NodeId, others: &[NodeId]) {
        let leads = |it: &World| {
            it.hosts[&id].process.as_ref().is_some_and(|it| it.node.raft().is_leader())
        };
        let deadline = self.now + crate::run::SETTLE;
        while !leads(self) {
            assert!(
                !others.iter().any(|it| self.has_recovered_epoch(*it)),
                "ONE LEADER: a former voter learns the epoch of c{id}, which does not lead yet"
            );
            assert!(self.advance(deadline), "LIVENESS: c{id} was recovered, and does not lead");
        }
    }

    /// Whether this is a running voter in the epoch of a recovery.
    fn has_recovered_epoch(&self, id: NodeId) -> bool {
        let raft = self.hosts[&id].process.as_ref().map(|it| it.node.raft());
        raft.is_some_and(|it| it.is_voter() && it.epoch() >= RECOVERY_EPOCH_MARGIN)
    }

    /// The recovered voter fails as soon as a former voter has learned its epoch. They have not compared their logs yet.
    fn fail_after_first_call(&mut self, id: NodeId, others: &[NodeId]) {
        let deadline = self.now + OFF * 2;
        while !others.iter().any(|it| self.has_recovered_epoch(*it)) && self.advance(deadline) {}
        self.switch_off(&[id], "fails at once");
        self.check_former_voters_elect_nobody(others);
        self.switch_on(&[id]);
    }

    /// Makes these voters the only ones, with the log of the first, as `quorate recover` does.
    fn recover(&mut self, ids: &[NodeId]) {
        self.note("op", &format!("recovers {ids:?}"));
        self.invariants.cluster_mut().beyond_all_rules();
        let (first, now_ms) = (ids[0], self.wall_ms());
        self.end_disk_fault(first);
        let disk = self.hosts[&first].disk.clone();
        let mut dir =
            open_node_dir(Arc::new(disk.clone()), &self.dir_config(first), &mut self.prng, now_ms)
                .expect("the operator has checked it");
        let end = dir.log_end;
        let highest = end.epoch.max(dir.election.epoch);
        let epoch = Attempt::at(now_ms).epoch(highest, RECOVERY_EPOCH_MARGIN);
        let epoch = epoch.expect("no simulation gets that far");
        let (voters, granting_voters) = (ids.to_vec(), vec![first]);
        let mut records =
            vec![ControlRecord::LeaderChange { leader_id: first, voters, granting_voters }];
        let unused = Some(UnusedLog::Recovered { from_epoch: end.epoch });
        let mut state =
            ElectionState { epoch, unused, recovered_in: Some(epoch), ..ElectionState::default() };
        let version = if self.options.voters == Voters::Dynamic {
            let key = |id| ReplicaKey { id, directory_id: Some(self.hosts[&id].directory_id) };
            let voters = ids.iter().map(|id| Voter { key: key(*id), ..voter(*id) });
            records
                .extend([ControlRecord::KRaftVersion(1), ControlRecord::Voters(voters.collect())]);
            QuorumStateVersion::V1
        } else {
            state.voters = ids.to_vec();
            QuorumStateVersion::V0
        };
        let batch = encode_control_batch(end.offset, epoch, now_ms, &records);
        dir.log.append(&batch, now_ms).expect("a healthy disk");
        dir.log.sync().expect("a healthy disk");
        for id in ids {
            let host = self.hosts.get_mut(id).expect("it exists");
            host.downloads_from = None;
            if *id != first {
                copy_log(&disk, &host.disk).expect("healthy disks");
            }
            let (own, root): (Arc<dyn Disk>, _) = (Arc::new(host.disk.clone()), Path::new(ROOT));
            let votes = VoteStore::new(own.clone(), root, &root.join(METADATA_DIR));
            votes.save(&state, version).expect("a healthy disk");
            let mark = CommittedMark { last_recovery: Some(epoch), ..end.into() };
            CommittedStore::new(own, root).save(mark).expect("a healthy disk");
            if version == QuorumStateVersion::V0 {
                host.setup.static_voters = Some(ids.to_vec());
            }
        }
    }

    fn switch_off(&mut self, ids: &[NodeId], why: &str) {
        for id in ids {
            self.take_down(*id, why);
            self.hosts.get_mut(id).expect("it exists").off_until = Some(self.now + FOR_GOOD);
        }
    }

    fn switch_on(&mut self, ids: &[NodeId]) {
        for id in ids {
            self.hosts.get_mut(id).expect("it exists").off_until = None;
            self.schedule_in(Duration::from_millis(1), SimEvent::Boot { node: *id });
        }
    }
}
