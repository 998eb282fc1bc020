//! Changes of role. Each one saves the epoch and vote before it sends anything that depends on them.

use crate::election_reason::ElectionReason;
use crate::log_comparison::LeaderLog;
use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use crate::reported_address::ConfirmedAddress;
use crate::resignation::TermEnd;
use crate::role::{Election, Follower, Resigned, RoleState, Unattached};
use crate::{Action, ElectionState, Endpoint, PeerAddress};
use quorate_base::{Epoch, NodeId, ReplicaKey, Time};

impl Raft {
    /// The first role of a process. A leader never resumes its epoch, and a candidate never resumes its election: both
    /// may have lost the unsynced end of their log, which other voters have counted.
    pub(crate) fn start(&mut self, cx: &mut Cx) {
        let log_epoch = self.log.last_epoch();
        if log_epoch > self.epoch {
            // `quorum-state` is missing or old. The log proves that this epoch has begun.
            self.epoch = log_epoch;
            self.epoch_leader = None;
            self.voted = None;
        }
        let me = self.config.node_id;
        if mutated!(self, LeaderResumesEpoch) && self.is_voter() && self.epoch_leader == Some(me) {
            return self.become_leader(cx, vec![me]);
        }
        if self.is_voter() && self.epoch_leader == Some(me) && !self.is_only_voter() {
            let successors = self.other_voters();
            self.enter_resigned(cx, successors);
        } else {
            let election_deadline = cx.now.time + self.election_timeout();
            self.enter(cx, RoleState::Unattached(Unattached { election_deadline }));
        }
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        let key = self.config.local_key();
        self.config.is_controller
            && self.voters().is_only(key)
            && !self.voters_outdated
            && self.is_majority(|id| id == key.id)
    }

    /// True for a voter that is not recovering. Also true for one that was removed by an uncommitted record: until that
    /// is committed, its log may be the only one from which the others can continue (Raft thesis §4.2.2).
    pub(crate) fn can_be_elected(&self) -> bool {
        let key = self.config.local_key();
        self.config.is_controller
            && self.recovery.is_none()
            && !self.voters_outdated
            && self.epoch < Epoch::MAX
            && !self.is_left_behind_by_recovery()
            && self.history.is_voter_until_committed(key, self.high_watermark)
    }

    /// All voters but this replica.
    pub(crate) fn other_voters(&self) -> Vec<ReplicaKey> {
        let me = self.config.node_id;
        self.voters().iter().map(|v| v.key).filter(|key| key.id != me).collect()
    }

    /// The leader that this replica follows or would return to.
    pub(crate) fn known_leader(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Leader(_) => Some(self.config.node_id),
            RoleState::Follower(state) if !state.leader_resigned => Some(state.leader),
            RoleState::Prospective(state) => state.leader,
            RoleState::Unattached(_) => self.epoch_leader.filter(|id| *id != self.config.node_id),
            _ => None,
        }
    }

    fn enter(&mut self, cx: &mut Cx, next: RoleState) {
        let old = std::mem::replace(&mut self.role, next);
        if self.compared.is_some_and(|(leader, _)| self.peers.waits_for(leader)) {
            // It is not known whether the leader still runs, and this replica would no longer notice its failure.
            self.compared = None;
        }
        self.peers.reset();
        if let RoleState::Follower(Follower { download: Some(download), .. }) = &old
            && !download.installing
        {
            cx.push(Action::DiscardSnapshot { id: download.id });
        }
        self.save_told_recovery(cx);
        self.persist(cx);
        if let RoleState::Leader(leader) = old {
            cx.push(Action::LostLeadership { epoch: leader.epoch });
            self.as_leader().abandon_voter_change(cx, *leader);
        }
        self.as_leader().reject_parked_fetches(cx);
        self.announce(cx);
    }

    /// Saves epoch, leader and vote if they changed. All later actions rely on it.
    pub(crate) fn persist(&mut self, cx: &mut Cx) {
        let state = self.election_state();
        let old = &self.persisted_election;
        let promises = |s: &ElectionState| {
            (s.epoch, s.leader, s.voted, s.recovering, s.votes_lost, s.voters_outdated, s.unused)
        };
        if promises(&state) == promises(old) {
            return;
        }
        assert!(state.epoch >= old.epoch, "epochs never go back");
        assert!(
            state.epoch > old.epoch || old.voted.is_none() || state.voted == old.voted,
            "a vote is given once"
        );
        assert!(
            state.epoch > old.epoch
                || old.leader.is_none()
                || state.leader == old.leader
                || state.leader.is_none() && self.refused_leader.is_some(),
            "an epoch has one leader"
        );
        cx.push(Action::PersistElectionState(state.clone()));
        self.persisted_election = state;
    }

    fn election_state(&self) -> ElectionState {
        let data_version = u16::from(self.history.kraft_version() > 0);
        let old = &self.persisted_election;
        let binds = (self.is_voter() || self.voted.is_some()) && self.epoch >= old.epoch;
        let (epoch, leader, voted) = if binds {
            (self.epoch, self.epoch_leader, self.voted)
        } else {
            // Only the vote of an observer must survive a restart (`forget_epoch`).
            (old.epoch, old.leader, old.voted)
        };
        // Usually `save_outdated_voters` saves it first. But the saved leader may be the only sign, and the next epoch replaces it.
        let needs_leader =
            self.is_voter() && old.leader.is_some_and(|it| self.voters().get(it).is_none());
        let voters_outdated = self.voters_outdated && (old.voters_outdated || needs_leader);
        ElectionState {
            epoch,
            leader,
            voted,
            voters: if data_version == 0 { self.current_list() } else { Vec::new() },
            data_version,
            recovering: self.recovery.as_ref().is_some_and(|it| !it.only_votes_lost())
                || voters_outdated
                || self.recovery_due.is_some() && old.recovering,
            voters_outdated,
            votes_lost: self.recovery.as_ref().is_some_and(|it| it.only_votes_lost()),
            unused: self.unused,
        }
    }

    /// Saves the same epoch and vote with another voter list.
    pub(crate) fn persist_voter_list(&mut self, cx: &mut Cx) {
        let state = self.election_state();
        cx.push(Action::PersistElectionState(state.clone()));
        self.persisted_election = state;
    }

    pub(crate) fn announce(&mut self, cx: &mut Cx) {
        let now = (self.known_leader(), self.epoch);
        if now != self.announced {
            self.announced = now;
            cx.push(Action::LeaderChanged { leader: now.0, epoch: now.1 });
        }
    }

    fn set_epoch(&mut self, epoch: Epoch) {
        assert!(epoch >= self.epoch, "epochs never go back");
        if epoch > self.epoch {
            self.epoch = epoch;
            self.epoch_leader = None;
            self.voted = self.vote_in(epoch);
            self.leader_endpoints.clear();
        }
    }

    /// An observer that finds no leader returns to the epoch of its log. A later epoch may be that of another quorum,
    /// or one that a hostile process has named, and its own quorum may never reach it. That includes the epoch of its
    /// own vote: the vote still binds it, but until then it copies the log without acknowledging records.
    pub(crate) fn forget_epoch(&mut self) {
        if self.is_voter() || mutated!(self, ObserversKeepEpochs) {
            return;
        }
        // The snapshot may take the place of the log at any moment.
        let installing = self.installing.map_or(0, |id| id.epoch);
        self.epoch = self.log.last_epoch().max(installing);
        self.voted = self.vote_in(self.epoch);
        // The leader of that epoch is not binding either.
        (self.epoch_leader, self.persisted_election.leader) = (None, None);
        self.leader_endpoints.clear();
    }

    /// The saved vote, if it was given in that epoch.
    fn vote_in(&self, epoch: Epoch) -> Option<ReplicaKey> {
        self.persisted_election.voted.filter(|_| self.persisted_election.epoch == epoch)
    }

    /// This replica gives no vote in an earlier epoch, and acknowledges no records of an earlier leader.
    pub(crate) fn promised_epoch(&self) -> Epoch {
        self.persisted_election.epoch.max(self.log.last_epoch())
    }

    /// The log has made this observer a voter, and it has voted in a later epoch than that of its leader. The quorum has to
    /// pass that epoch.
    pub(crate) fn return_to_promised_epoch(&mut self, cx: &mut Cx) {
        let promised = self.promised_epoch();
        if self.epoch < promised && self.is_voter() {
            self.become_unattached(cx, promised, None);
        }
    }

    /// The epoch that other replicas may learn from this one. An observer reports a new epoch only once its log has a
    /// record of it. Otherwise it could spread the epoch of another quorum.
    pub(crate) fn epoch_for_responses(&self) -> Epoch {
        if self.is_voter() { self.epoch } else { self.log.last_epoch() }
    }

    /// The epoch that a replica may learn from the response to its fetch. Kafka's brokers never return to an earlier one, and no
    /// voter learns it from them. If only this disk has an epoch and is lost, they would never follow the quorum again. So they
    /// learn only epochs that had a leader, and from a former leader that its own is over.
    pub(crate) fn epoch_for_fetcher(&self, replica: Option<ReplicaKey>) -> Epoch {
        if self.is_looking_for_earlier_voters() {
            // The earlier voters look for their leader here. With this epoch, they would no longer look like earlier voters.
            return 0;
        }
        let epoch = self.epoch_for_responses();
        let leader_responds = matches!(&self.role, RoleState::Follower(it) if it.has_fetched);
        if leader_responds
            || replica.is_none_or(|key| self.voters().contains(key))
            || mutated!(self, TellsBrokersAnyEpoch)
        {
            return epoch;
        }
        let after_own = self.led_epoch.map_or(0, |led| led.saturating_add(1));
        // Kafka 4.3 leaves a leader that responds only for a higher epoch, and a node that is cut off learns none. After a
        // resignation, it gets a moment to name its successor.
        let is_seeking = matches!(self.role, RoleState::Unattached(_) | RoleState::Prospective(_));
        if is_seeking && self.led_epoch == Some(epoch) {
            return after_own;
        }
        epoch.min(self.log.last_epoch().max(after_own))
    }

    /// There is no leader to follow in this (or a newer) epoch. `leader` is one whose address is not known.
    pub(crate) fn become_unattached(&mut self, cx: &mut Cx, epoch: Epoch, leader: Option<NodeId>) {
        let standing = match &self.role {
            // A replica that is about to start an election keeps its deadline. Otherwise two replicas that raise each
            // other's epoch would delay each other indefinitely.
            RoleState::Unattached(state) => Some(state.election_deadline),
            RoleState::Prospective(state) | RoleState::Candidate(state) => Some(state.deadline),
            _ => None,
        };
        self.set_epoch(epoch);
        self.epoch_leader = self.epoch_leader.or(leader);
        let fresh = cx.now.time + self.election_timeout();
        let soon = cx.now.time + self.jitter(self.config.election_timeout);
        let election_deadline = standing.map_or(fresh, |at| at.max(soon));
        self.enter(cx, RoleState::Unattached(Unattached { election_deadline }));
    }

    /// Records a vote for `candidate` in the current epoch.
    pub(crate) fn vote_for(&mut self, cx: &mut Cx, candidate: ReplicaKey) {
        assert!(self.voted.is_none_or(|voted| voted.id == candidate.id), "a vote is given once");
        let mut election_deadline = cx.now.time + self.election_timeout();
        if self.voted.is_none() {
            self.voted = Some(candidate);
        } else if let RoleState::Unattached(state) = &self.role
            && self.saves_slowly()
        {
            // The candidate asks again because its request has timed out during the save.
            election_deadline = election_deadline.max(state.election_deadline);
        }
        self.enter(cx, RoleState::Unattached(Unattached { election_deadline }));
    }

    pub(crate) fn become_follower(
        &mut self,
        cx: &mut Cx,
        epoch: Epoch,
        leader: NodeId,
        endpoints: Vec<Endpoint>,
    ) {
        assert_ne!(leader, self.config.node_id, "no replica follows itself");
        self.set_epoch(epoch);
        assert!(
            self.epoch_leader.is_none_or(|known| known == leader),
            "epoch {epoch} has two leaders: {:?} and {leader}",
            self.epoch_leader
        );
        self.epoch_leader = Some(leader);
        if !endpoints.is_empty() && endpoints != self.leader_endpoints {
            self.leader_endpoints = endpoints;
            self.peers.forget_failures(leader);
            self.report_swapped_address(cx, leader);
        }
        self.failed_elections = 0;
        self.suspected_leader = None;
        let now = cx.now.time;
        let follower = Follower {
            leader,
            fetch_deadline: now + self.config.fetch_timeout,
            suspect_at: None,
            term_end: TermEnd::default(),
            leader_resigned: false,
            start_election_at_once: false,
            has_fetched: false,
            was_away: false,
            last_fetch: None,
            leader_high_watermark: None,
            needs_pass_since: None,
            log_matches_leader: false,
            leader_log: match self.compared {
                Some(compared) if compared == (leader, epoch) => LeaderLog::Same,
                _ => LeaderLog::AgreesUntil(self.log.end().offset),
            },
            snapshot_offered: false,
            leader_is_known_voter: false,
            was_identified: false,
            has_named_voters: false,
            unknown_to_leader_since: None,
            is_doubted: false,
            last_recovery: None,
            receives_until: cx.now.time,
            undecided_since: None,
            compare_from_end: false,
            download: None,
            update_voter_at: now + self.config.fetch_timeout,
            reported: Vec::new(),
            updated_leader: false,
            confirmed: ConfirmedAddress::Neither,
            join_at: now + self.config.fetch_timeout,
            silent_namesake: None,
            reaches_itself: false,
        };
        // The new leader may know about replaced disks.
        self.request_voters_at = self.request_voters_at.min(now + self.config.fetch_timeout);
        self.enter(cx, RoleState::Follower(follower));
    }

    /// Sends pre-votes to the other voters. The only voter continues at once.
    pub(crate) fn become_prospective(
        &mut self,
        cx: &mut Cx,
        leader: Option<NodeId>,
        reason: ElectionReason,
    ) {
        assert!(self.can_be_elected(), "an observer does not start an election");
        if self.is_only_voter() {
            return self.become_candidate(cx);
        }
        // A quorum without a leader is reported with the reasons of all voters (`leaderless.rs`).
        let had_leader = matches!(&self.role, RoleState::Follower(it) if it.last_fetch.is_some());
        if reason != ElectionReason::Again && (self.failed_elections == 0 || had_leader) {
            self.report_election(cx, reason);
        }
        if leader.is_none()
            && let Some(known) = self.epoch_leader.filter(|id| self.voters().get(*id).is_some())
            && self.compared != Some((known, self.epoch))
        {
            // This process knows the leader by name only, and has not heard from it. It may be that of another quorum, which
            // the last process was about to refuse. The epoch's real leader may still call.
            self.epoch_leader = None;
            self.refused_leader = Some((known, self.epoch, cx.now.time));
        }
        let deadline = cx.now.time + self.election_timeout();
        let election = Election { leader, ..Election::new(self.config.node_id, deadline) };
        self.enter(cx, RoleState::Prospective(election));
    }

    /// A follower starts a pre-vote. `lost_at` is the end of its fetch timeout, if it only suspects the leader so far.
    pub(crate) fn suspect_leader(
        &mut self,
        cx: &mut Cx,
        leader: NodeId,
        reason: ElectionReason,
        lost_at: Option<Time>,
    ) {
        let has_resigned = reason == ElectionReason::LeaderResigned(leader);
        self.become_prospective(cx, (!has_resigned).then_some(leader), reason);
        self.suspected_leader = Some(leader);
        self.suspected_before = lost_at;
        if let RoleState::Prospective(election) = &mut self.role {
            election.only_suspicion = lost_at.is_some();
            election.fetch_deadline = lost_at;
        }
    }

    pub(crate) fn become_candidate(&mut self, cx: &mut Cx) {
        assert!(self.can_be_elected(), "an observer does not start an election");
        // A voter that was removed may have gone back from the epoch of its last vote.
        let next = self
            .epoch
            .max(self.promised_epoch())
            .checked_add(1)
            .expect("the last possible epoch is over");
        self.set_epoch(next);
        self.voted = Some(self.config.local_key());
        let deadline = cx.now.time + self.election_timeout();
        self.enter(cx, RoleState::Candidate(Election::new(self.config.node_id, deadline)));
        self.as_candidate().check_tally(cx);
    }

    pub(crate) fn enter_leader(&mut self, cx: &mut Cx, state: crate::leader::LeaderState) {
        self.epoch_leader = Some(self.config.node_id);
        self.led_epoch = Some(self.epoch);
        self.failed_elections = 0;
        self.suspected_leader = None;
        self.enter(cx, RoleState::Leader(Box::new(state)));
    }

    pub(crate) fn enter_resigned(&mut self, cx: &mut Cx, successors: Vec<ReplicaKey>) {
        let deadline = cx.now.time + self.election_timeout();
        let unacknowledged = self.other_voters().iter().map(|key| key.id).collect();
        let resigned = Resigned { deadline, unacknowledged, successors };
        self.enter(cx, RoleState::Resigned(resigned));
    }

    /// Applies the epoch and leader that a peer reports. True if the epoch is newer than the known one, or if the
    /// current epoch gets its leader. In both cases the role has changed.
    pub(crate) fn maybe_transition(
        &mut self,
        cx: &mut Cx,
        epoch: Epoch,
        leader: Option<NodeId>,
        endpoints: Vec<Endpoint>,
    ) -> bool {
        let me = self.config.node_id;
        if epoch < self.epoch || !self.is_plausible_epoch(cx, epoch) {
            return false;
        }
        let refused = self.refused_leader.filter(|(_, _, again)| cx.now.time < *again);
        if refused.is_some_and(|(id, refused, _)| (leader, epoch) == (Some(id), refused)) {
            return false;
        }
        if leader == Some(me) {
            self.note_leading_namesake(cx, &endpoints);
            // This replica led that epoch with a disk that was lost, and must neither lead nor vote in it again. Or
            // another quorum has a leader with this id: the epoch's real leader may still call, so no leader is
            // recorded.
            if epoch > self.epoch && self.is_voter() {
                self.set_epoch(epoch);
                self.voted = Some(self.config.local_key());
                self.become_unattached(cx, epoch, None);
                return true;
            }
            return false;
        }
        if let Some(id) = leader {
            self.note_existing_quorum(cx, id, epoch);
            if epoch == self.epoch && self.epoch_leader.is_some_and(|known| known != id) {
                // One epoch cannot have two leaders, so a node has lost its state. Keep the known leader.
                return false;
            }
            let reachable = !endpoints.is_empty()
                || self.voters().get(id).is_some_and(|v| !v.listeners.is_empty());
            let news = epoch > self.epoch || self.is_looking_for_leader();
            if !self.is_voter() && !reachable && epoch > self.epoch {
                // An observer needs an epoch only to follow its leader.
                return false;
            }
            if news && reachable {
                self.become_follower(cx, epoch, id, endpoints);
                return true;
            }
        }
        if epoch > self.epoch && self.is_voter() {
            self.become_unattached(cx, epoch, leader);
            return true;
        }
        false
    }

    fn is_looking_for_leader(&self) -> bool {
        match &self.role {
            RoleState::Unattached(_) | RoleState::Candidate(_) => true,
            RoleState::Prospective(state) => state.leader.is_none(),
            _ => false,
        }
    }

    /// The leader's address, from a peer's report (`may_call`) or from the voter set. After each failed call, the other one is tried.
    pub(crate) fn leader_address(&self, leader: NodeId) -> Option<PeerAddress> {
        let listener = &self.config.default_listener;
        let told = self.on_default_listener(&self.leader_endpoints);
        let listed = self.voters().get(leader).and_then(|v| v.endpoint(listener));
        let (first, second) = (told.or(listed)?, listed.or(told)?);
        let failures = self.peers.failures_of(leader);
        let endpoint = if failures.is_multiple_of(2) { first } else { second };
        Some(PeerAddress { node: Some(leader), host: endpoint.host.clone(), port: endpoint.port })
    }

    /// Another voter has named the address of the leader that this replica suspects. The leader may have moved, and cannot say so
    /// itself if this replica has moved too. The address in the voter set is no news, because it is tried anyway.
    pub(crate) fn note_leader_address(&mut self, leader: NodeId, named: Vec<Endpoint>) {
        let listed =
            self.voters().get(leader).map(|it| it.listeners.as_slice()).unwrap_or_default();
        let is_new = |new: &Endpoint| {
            let mut known = self.leader_endpoints.iter().chain(listed);
            !known.any(|it| (&it.host, it.port) == (&new.host, new.port))
        };
        let is_suspected = [self.known_leader(), self.suspected_leader] == [Some(leader); 2];
        if is_suspected && named.iter().any(is_new) && !mutated!(self, KeepsLeaderAddress) {
            self.leader_endpoints = named;
            self.peers.forget_failures(leader);
            // Another quorum may have a leader with the same id in the same epoch.
            self.compared = None;
        }
    }

    /// Whether an address in a request may be called. The sender can name any address, and the process there could then write
    /// this replica's log. So only known addresses count while the known controllers that respond can elect a leader: they find out
    /// together who leads. A leader that has moved loses its majority, and reports its new address as a follower.
    pub(crate) fn may_call(&self, endpoints: &[Endpoint]) -> bool {
        let is_known = |it: &Endpoint| self.is_known_address(&it.host, it.port);
        // If it would call none of them, it only logs their names.
        let called = self.on_default_listener(endpoints);
        called.map_or_else(|| endpoints.iter().any(is_known), is_known)
            || mutated!(self, TrustsAnyKnownEndpoint) && endpoints.iter().any(is_known)
            || self.needs_unknown_voter()
    }

    /// The one of a node's endpoints that this replica would call.
    pub(crate) fn on_default_listener<'a>(&self, all: &'a [Endpoint]) -> Option<&'a Endpoint> {
        all.iter().find(|it| it.name.eq_ignore_ascii_case(&self.config.default_listener))
    }

    pub(crate) fn voter_address(&self, id: NodeId) -> Option<PeerAddress> {
        let endpoint = self.voters().get(id)?.endpoint(&self.config.default_listener)?;
        Some(PeerAddress { node: Some(id), host: endpoint.host.clone(), port: endpoint.port })
    }
}
