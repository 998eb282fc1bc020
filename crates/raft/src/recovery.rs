//! Recovery of a voter that starts with an empty log and no saved vote.
//!
//! Such a voter is either new, or it has lost its disk. If it lost its disk, it may have forgotten a vote, or records
//! that a leader counted as replicated here. Voting and acknowledging as usual could then elect two leaders in one
//! epoch, or lose committed records. So the voter is *recovering* until that cannot happen. This state is saved with
//! the vote and survives a restart. A quorum of one voter does not need it.
//!
//! With `N` voters, of which `m` are a majority, a recovering voter:
//!
//! 1. does not start elections.
//! 2. sends a pre-vote request to every other voter. An empty log grants a pre-vote only to an empty log, so a granted
//!    pre-vote means "my log is empty too". Voters that do not know pre-vote (Kafka 3.9) get an anonymous fetch
//!    instead; its response contains their epoch.
//! 3. fetches with replica id -1, which the leader does not count as an acknowledgement, until it has heard from `N - m
//!    + 1` other voters. After that it fetches under its own id.
//! 4. grants a vote only if there is no leader, all other voters have reported where their logs end, fewer than `m`
//!    logs are empty (its own included), the candidate's log is at least as long as all of them, and the epoch is later
//!    than the one it knew when it had heard from the last of them. No log may be a backup that was restored after another one ended.
//!
//! Recovery ends when one of these is true:
//!
//! - All other voters are empty too, or were replaced by an empty directory, and none knows that it had records. The
//!   quorum is new, unless it has later voters (`grown_quorum.rs`).
//! - Its log matches the leader's, and its disk holds everything below the leader's high watermark.
//! - It has no leader, rule 4 would let it vote for its own log, and that log has all that it knew to be committed. So a
//!   quorum continues if the logs of all voters were moved to new disks.
//! - Only its vote files were missing, and all other voters have reported their epochs.
//!
//! These rules need the current voters. A log that is fetched again shows each earlier voter set first, such as the one in which
//! this replica was alone, or no voter yet. While its voters may be *outdated*, a replica neither votes nor leads, and only a
//! leader can end its recovery.
//!
//! The proof is in docs/decisions/0003-empty-log.md. The rules are those of a recovering replica in Viewstamped
//! Replication Revisited, §4.3.

use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::{Action, LogLevel, PeerAddress, PeerResponse, RpcFailure};
use quorate_base::{
    Epoch, NodeId, OffsetAndEpoch, RECOVERY_EPOCH_GAP, RESTORE_OFFSET_MARGIN, ReplicaKey, Time,
};
use quorate_protocol::ErrorCode;
use std::collections::BTreeMap;
use std::time::Duration;

/// The end of a log that never held a record.
const NOTHING: OffsetAndEpoch = OffsetAndEpoch { offset: 0, epoch: 0 };
/// The log end that a voter reports if its log was deleted. It is below that of any log with records, but differs from that of a new log.
const DELETED: OffsetAndEpoch = OffsetAndEpoch { offset: 0, epoch: 1 };
/// How often the log repeats why this voter does not vote.
const REPORT: Duration = Duration::from_secs(30);

/// What a log with outdated voters means, and what to do.
pub(crate) const OUTDATED_VOTERS: &str = "is not complete, and may lack changes of the voters. This node neither votes nor leads until it has \
    caught up with a leader. Start the other voters. If all run and elect nobody, run `quorate recover` with all their directories";

/// What a recovering voter has learned since its process started.
#[derive(Clone, Debug)]
pub(crate) struct EmptyLogRecovery {
    /// Only the vote files are missing; the log is complete.
    only_votes_lost: bool,
    /// The voters when the recovery began.
    first_voters: Vec<NodeId>,
    /// Voters that have responded or sent a vote request, and the ends of their logs if they reported them.
    reported_log_ends: BTreeMap<NodeId, Option<OffsetAndEpoch>>,
    /// Voters whose address now belongs to another directory; true once it has reported that it is empty. It does not
    /// know the votes of the voter that it replaced, so it counts for nothing else.
    replaced: BTreeMap<NodeId, bool>,
    /// Set when all other voters have responded: the highest epoch in which this voter may have voted before. It gives
    /// no vote up to this epoch.
    no_vote_through_epoch: Option<Epoch>,
    report_at: Time,
    /// The voters that still have to hear where this log ends.
    to_announce: Vec<ReplicaKey>,
}

impl EmptyLogRecovery {
    /// Whether the log is complete and only the vote files are missing.
    pub(crate) fn only_votes_lost(&self) -> bool {
        self.only_votes_lost
    }
}

/// What a voter has lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lost {
    /// Perhaps records that it acknowledged, and votes that it gave.
    Log,
    /// Only the vote files.
    Votes,
}

/// The response to a probe, which is a pre-vote request or a fetch.
struct ProbeReply {
    epoch: Epoch,
    leader: Option<NodeId>,
    endpoints: Vec<crate::Endpoint>,
    /// Whether the voter's log is empty. `None`: only the epoch counts.
    empty: Option<bool>,
    /// The response comes from another directory than the voter's.
    is_another: bool,
}

impl Raft {
    /// Called once, at start. `no_votes`: there is no vote file. `unfinished`: an earlier process had not recovered its
    /// log. `votes_unknown`: an earlier process did not know yet which votes it may have given.
    pub(crate) fn start_recovery(
        &mut self,
        cx: &mut Cx,
        no_votes: bool,
        unfinished: bool,
        votes_unknown: bool,
    ) {
        let empty = self.log.end() == NOTHING;
        let new_or_lost = no_votes && empty && !mutated!(self, EmptyDiskVotes);
        let records_lost = unfinished || self.lost_committed_records();
        let votes_lost = (votes_unknown || no_votes && !empty) && !mutated!(self, ForgetsVotes);
        self.recovery_due = match (records_lost, self.is_voter()) {
            (true, _) => Some(Lost::Log),
            (false, true) if new_or_lost => Some(Lost::Log),
            // Only the log will show whether this directory is that of a voter.
            (false, false)
                if new_or_lost && self.config.is_controller && self.voters().is_empty() =>
            {
                Some(Lost::Log)
            }
            (false, true) if votes_lost => Some(Lost::Votes),
            _ => None,
        };
        self.voters_outdated = self.recovery_due == Some(Lost::Log)
            && self.may_lack_voter_changes()
            && !mutated!(self, TrustsOutdatedVoters);
        if self.voters_outdated && !self.may_be_new() {
            self.warn(cx, format!("this log {OUTDATED_VOTERS}"));
        }
        self.recover_as_voter(cx);
        if self.is_voter() && !self.voters_outdated {
            // The only voter has no obligation to others.
            let may_lack_records = self.recovery_due.take() == Some(Lost::Log) && unfinished;
            if may_lack_records && !self.lost_committed_records() {
                let why = "files of this directory were deleted, or it was copied without them, so its log may lack records. That log \
                           names no other voter, so this node leads. If the quorum has other voters, stop this node now, and run \
                           `quorate quorum replace-controller` here";
                self.warn(cx, why.to_owned());
            }
        }
    }

    /// Whether the files next to a lost log show a later voter set than its own.
    fn may_lack_voter_changes(&self) -> bool {
        let is_missing = |id: &NodeId| self.voters().get(*id).is_none();
        let saved = &self.persisted_election;
        // The mark also has former voters. They count only against a log that is alone, while the mark is not.
        let had_company = self.voters().len() == 1
            && self.mark.alone_since.is_none()
            && self.mark.voters.iter().any(|it| is_missing(&it.id));
        let mark_knows_more = had_company && self.kraft_version() > 0
            || self.mark.acknowledged.keys().any(is_missing);
        saved.voters_outdated
            || !self.is_voter()
            || self.kraft_version() > 0 && saved.leader.iter().any(is_missing)
            || self.lost_committed_records() && mark_knows_more
    }

    /// The first voter set may equal the current one, with others in between.
    fn note_fetched_voters(&mut self, cx: &mut Cx) {
        let has_changed =
            |it: &EmptyLogRecovery| !it.only_votes_lost && it.first_voters != self.voters().ids();
        if self.recovery.as_ref().is_some_and(has_changed) && !self.voters_outdated {
            self.wait_for_a_leader(cx);
        }
    }

    /// From now on, only a leader can end the recovery. That survives a restart.
    pub(crate) fn wait_for_a_leader(&mut self, cx: &mut Cx) {
        self.voters_outdated = true;
        self.save_outdated_voters(cx);
    }

    /// Call this before the log changes. Until then, the next start sees the same loss, unless somebody has put the log back.
    pub(crate) fn save_outdated_voters(&mut self, cx: &mut Cx) {
        if self.voters_outdated && !self.persisted_election.voters_outdated {
            self.persisted_election.voters_outdated = true;
            self.persist_voter_list(cx);
        }
    }

    /// The voters of a dynamic quorum are in the log. If the log was deleted, this replica learns only from the fetched
    /// log that it is a voter, and that it may have acknowledged records that it lacks.
    fn recover_as_voter(&mut self, cx: &Cx) {
        if !self.is_voter() || self.voters().len() < 2 {
            return;
        }
        let Some(lost) = self.recovery_due.take() else { return };
        self.recovery = Some(EmptyLogRecovery {
            only_votes_lost: lost == Lost::Votes,
            first_voters: self.voters().ids(),
            reported_log_ends: BTreeMap::new(),
            replaced: BTreeMap::new(),
            no_vote_through_epoch: None,
            report_at: cx.now.time + self.config.fetch_timeout * 2,
            to_announce: Vec::new(),
        });
    }

    /// This voter has ended its recovery by mistake.
    pub(crate) fn recover_again(&mut self, cx: &mut Cx) {
        self.recovery_due = Some(Lost::Log);
        self.recover_as_voter(cx);
        self.persist(cx);
    }

    /// Whether this replica may fetch under its own id, so that the leader counts its fetches as acknowledgements. The
    /// voters that have responded must intersect every majority that this replica may have been part of. Then no leader
    /// that received an acknowledgement from it is newer than the epoch it has learned from them.
    pub(crate) fn may_fetch_as_voter(&self) -> bool {
        let voters = self.voters();
        // Only a damaged or hostile log has no voters.
        let minority = voters.len().saturating_sub(voters.majority());
        self.recovery.as_ref().is_none_or(|recovery| {
            let heard = recovery.reported_log_ends.keys().filter(|id| voters.get(**id).is_some());
            heard.count() > minority || voters.is_only(self.config.local_key())
        })
    }

    /// The vote of a replica that is recovering or knows no voters; `None` if the usual rules apply. A pre-vote between
    /// empty logs binds no voter. It is how the voters of a new quorum find out that all of them are new.
    pub(crate) fn vote_while_recovering(&self, remote: OffsetAndEpoch, pre: bool) -> Option<bool> {
        let empty = self.log.end() == NOTHING;
        if let Some(recovery) = &self.recovery {
            let silent = recovery.no_vote_through_epoch.is_none_or(|epoch| self.epoch <= epoch);
            if self.longest_other_log().is_some_and(|end| remote >= end) && (pre || !silent) {
                return None;
            }
        } else if !self.voters_outdated && (!empty || !self.voters().is_empty()) {
            return None;
        }
        Some(pre && remote == NOTHING && self.may_be_new() && !self.has_fetched_from_leader())
    }

    /// Whether the log is empty, and nothing shows that it ever had records.
    fn may_be_new(&self) -> bool {
        self.log.end() == NOTHING
            && !self.knows_existing_quorum()
            && (!self.lost_committed_records() || mutated!(self, TakesDeletedLogForNew))
    }

    /// The end of the log, for vote requests.
    pub(crate) fn reported_log_end(&self) -> OffsetAndEpoch {
        match self.log.end() {
            NOTHING if self.recovery.is_some() && !self.may_be_new() => DELETED,
            end => end,
        }
    }

    fn has_fetched_from_leader(&self) -> bool {
        matches!(&self.role, RoleState::Follower(state) if state.has_fetched)
    }

    /// The end of the longest log among the other voters, if all have reported theirs and fewer disks are empty than a
    /// commit needs. Then every committed record is in one of these logs, and a log that is at least as long as all of
    /// them has it.
    fn longest_other_log(&self) -> Option<OffsetAndEpoch> {
        let recovery = self.recovery.as_ref().filter(|_| !self.voters_outdated)?;
        let end = |key: ReplicaKey| recovery.reported_log_ends.get(&key.id).copied().flatten();
        let ends: Option<Vec<OffsetAndEpoch>> = self.other_voters().into_iter().map(end).collect();
        let ends = ends?;
        let empty = 1 + ends.iter().filter(|end| end.offset == 0).count();
        if empty >= self.voters().majority() {
            return None;
        }
        let longest = *ends.iter().max()?;
        // A restored backup only looks longer than a log from before it.
        let is_before_restore = |end: &OffsetAndEpoch| {
            let is_restored_again = (RESTORE_OFFSET_MARGIN..end.offset).contains(&longest.offset)
                && longest.epoch - end.epoch >= RECOVERY_EPOCH_GAP;
            is_restored_again
                || end.offset > 0 && longest.offset - end.offset >= RESTORE_OFFSET_MARGIN / 2
        };
        (!ends.iter().any(is_before_restore)).then_some(longest)
    }

    /// Records where a candidate's log ends.
    pub(crate) fn note_candidate(
        &mut self,
        cx: &mut Cx,
        candidate: ReplicaKey,
        remote: OffsetAndEpoch,
    ) {
        if self.voters().contains(candidate) {
            self.note_log_end(candidate.id, Some(remote));
            self.maybe_end_recovery(cx);
        }
    }

    fn note_log_end(&mut self, voter: NodeId, end: Option<OffsetAndEpoch>) {
        let others = self.other_voters();
        if let Some(recovery) = &mut self.recovery {
            let known = recovery.reported_log_ends.entry(voter).or_default();
            *known = end.or(*known);
            if others.iter().all(|key| recovery.reported_log_ends.contains_key(&key.id)) {
                recovery.no_vote_through_epoch.get_or_insert(self.epoch);
            }
        }
    }

    /// Sends probes to the voters that have not responded, and ends the recovery when that is safe.
    pub(crate) fn poll_recovery(&mut self, cx: &mut Cx) {
        self.recover_as_voter(cx);
        self.note_fetched_voters(cx);
        if self.recovery_due.is_some() && self.holds_what_is_committed() {
            // It has caught up as an observer or as the only voter, so it may vote like any other.
            (self.recovery_due, self.voters_outdated) = (None, false);
            self.persist(cx);
        }
        self.maybe_end_recovery(cx);
        let Some(recovery) = &self.recovery else { return };
        let now = cx.now.time;
        if recovery.report_at <= now {
            self.report_recovery(cx);
        }
        self.announce_log(cx);
        let Some(recovery) = &self.recovery else { return };
        if !recovery.only_votes_lost
            && self.may_fetch_as_voter()
            && recovery.reported_log_ends.values().any(|end| *end != Some(NOTHING))
        {
            // Another voter holds data, so this voter only has to fetch it.
            return;
        }
        let replaced = recovery.replaced.clone();
        let mut open = self.other_voters();
        open.retain(|key| {
            !recovery.reported_log_ends.contains_key(&key.id)
                && replaced.get(&key.id) != Some(&true)
        });
        for mut voter in open {
            if let Some(to) = self.voter_address(voter.id)
                && self.peers.is_ready(&to, now)
                && !(replaced.contains_key(&voter.id) && self.is_fetch_next(&to))
            {
                if replaced.contains_key(&voter.id) {
                    voter.directory_id = None;
                }
                self.probe(cx, to, voter);
            }
        }
    }

    /// Refused probes and fetches take turns. The only voter of a static quorum refuses each probe of a node that it does not list yet.
    /// A leader whose disk was replaced refuses each probe until this log has its new directory.
    fn is_fetch_next(&self, to: &PeerAddress) -> bool {
        let fetches_there = match &self.role {
            RoleState::Follower(state) => self.leader_address(state.leader).as_ref() == Some(to),
            _ => self.kraft_version() == 0,
        };
        fetches_there && self.peers.last_purpose(to) == Some(Purpose::ProbeVote)
    }

    /// Tells the other voters where this log ends. They may be recovering too, and they learn the log end only from a request.
    fn announce_log(&mut self, cx: &mut Cx) {
        let Some(recovery) = &mut self.recovery else { return };
        let mut waiting = std::mem::take(&mut recovery.to_announce);
        if self.has_fetched_from_leader() {
            return;
        }
        waiting.retain(|voter| match self.voter_address(voter.id) {
            Some(to) if self.peers.is_ready(&to, cx.now.time) => {
                self.probe(cx, to, *voter);
                false
            }
            to => to.is_some(),
        });
        if let Some(recovery) = &mut self.recovery {
            recovery.to_announce = waiting;
        }
    }

    /// Whether no voter has a longer log, so that this one has every committed record that is left.
    fn has_longest_log(&self) -> bool {
        self.log.end() != NOTHING
            && !self.has_fetched_from_leader()
            && !self.lost_committed_records()
            && self.log.persisted() == self.log.end().offset
            && self.longest_other_log().is_some_and(|end| self.log.end() >= end)
    }

    /// An empty log grants a pre-vote only to an empty log. Voters without pre-vote get an anonymous fetch, whose
    /// response contains at least their epoch.
    fn probe(&mut self, cx: &mut Cx, to: PeerAddress, voter: ReplicaKey) {
        // A request whose log ends in a later epoch than the sender's is invalid.
        if self.no_pre_vote.contains(&voter.id) || self.reported_log_end().epoch > self.epoch {
            let request = self.fetch_request(Duration::ZERO, false);
            self.send(cx, to, Purpose::ProbeFetch, request);
        } else {
            let request = self.vote_request(voter, true);
            self.send(cx, to, Purpose::ProbeVote, request);
        }
    }

    pub(crate) fn handle_recovery_probe_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let Some(voter) = call.to.node else { return };
        if result == Err(RpcFailure::UnsupportedVersion) && call.purpose == Purpose::ProbeVote {
            self.no_pre_vote.insert(voter);
            return;
        }
        let Some(said) = self.read_probe(result) else {
            return self.peers.failed(&call.to, cx.now.time);
        };
        // Another directory may belong to another quorum, so its epoch and leader do not count.
        let news =
            !said.is_another && self.maybe_transition(cx, said.epoch, said.leader, said.endpoints);
        let Some(recovery) = &mut self.recovery else { return };
        match said.empty {
            // The next probe names no directory, so that the new one responds.
            None if said.is_another && !recovery.replaced.contains_key(&voter) => {
                recovery.replaced.insert(voter, false);
            }
            Some(empty) if recovery.replaced.contains_key(&voter) => {
                if empty && said.epoch == self.epoch {
                    recovery.replaced.insert(voter, true);
                } else {
                    // The voter itself may have returned.
                    recovery.replaced.remove(&voter);
                    self.peers.failed(&call.to, cx.now.time);
                }
            }
            Some(empty) if said.epoch == self.epoch => {
                self.note_log_end(voter, empty.then_some(NOTHING));
                self.peers.succeeded(&call.to);
            }
            // After a newer epoch, the next probe is sent at once. After an older one, the voter first has to learn
            // this epoch.
            _ if news => {}
            _ => self.peers.failed(&call.to, cx.now.time),
        }
    }

    fn read_probe(&self, result: Result<PeerResponse, RpcFailure>) -> Option<ProbeReply> {
        match result.ok()? {
            PeerResponse::Vote(response) => {
                let p = response.topics.first()?.partitions.first()?;
                let leader = p.leader_id;
                let named = response.node_endpoints.iter().filter(|e| e.node_id == leader);
                let endpoints =
                    self.endpoints_on_default_listener(named.map(|e| (e.host.as_str(), e.port)));
                // An empty log grants a pre-vote to an empty log only.
                let both_empty = p.vote_granted && self.log.end() == NOTHING;
                let empty = (p.error_code == 0).then_some(both_empty);
                let is_another = p.error_code == ErrorCode::InvalidVoterKey.code();
                Some(ProbeReply {
                    epoch: p.leader_epoch,
                    leader: NodeId::known(leader),
                    endpoints,
                    empty,
                    is_another,
                })
            }
            PeerResponse::Fetch(response) => {
                let p = response.responses.first()?.partitions.first()?;
                let leader = p.current_leader.leader_id;
                let named = response.node_endpoints.iter().filter(|e| e.node_id == leader);
                let endpoints = self.endpoints_on_default_listener(
                    named.filter_map(|e| Some((e.host.as_str(), u16::try_from(e.port).ok()?))),
                );
                let epoch = p.current_leader.leader_epoch;
                let empty = (epoch >= 0).then_some(false);
                Some(ProbeReply {
                    epoch,
                    leader: NodeId::known(leader),
                    endpoints,
                    empty,
                    is_another: false,
                })
            }
            _ => None,
        }
    }

    /// Ends the recovery if all voters are new, or if this replica holds everything that it can ever have acknowledged.
    fn maybe_end_recovery(&mut self, cx: &mut Cx) {
        let Some(recovery) = &self.recovery else { return };
        let empty = |key: &ReplicaKey| {
            recovery.reported_log_ends.get(&key.id) == Some(&Some(NOTHING))
                || recovery.replaced.get(&key.id) == Some(&true)
        };
        let all_new = self.may_be_new() && self.other_voters().iter().all(empty);
        // A candidate saves its epoch before it requests votes. So this voter gave no vote after the highest epoch of
        // the others.
        let all_heard =
            self.other_voters().iter().all(|key| recovery.reported_log_ends.contains_key(&key.id));
        let votes_known = recovery.only_votes_lost && all_heard;
        let is_longest = self.has_longest_log();
        if !all_new && !votes_known && !is_longest && !self.holds_what_is_committed() {
            return;
        }
        (self.recovery, self.voters_outdated) = (None, false);
        if self.epoch > 0 && self.voted.is_none() && self.epoch_leader.is_none() {
            // It may have voted in this epoch. A vote for itself prevents a second one.
            self.voted = Some(self.config.local_key());
        }
        self.persist(cx);
        let message = if all_new {
            "all voters start with empty logs: the quorum is new, and this voter votes".to_owned()
        } else if votes_known {
            let epoch = self.epoch;
            format!("no voter knows an epoch after {epoch}: this voter votes again in later epochs")
        } else if is_longest {
            format!(
                "no voter has a longer log than this one, which ends at {}; this voter can vote again",
                self.log.end()
            )
        } else if self.is_voter() {
            format!("caught up with the leader at {}; this voter can vote again", self.log.end())
        } else {
            format!("caught up with the leader at {}", self.log.end())
        };
        cx.push(Action::Log { level: LogLevel::Info, message });
    }

    /// Whether the log holds every record that this replica may have acknowledged before. A leader reports a high
    /// watermark only once a record of its own epoch is committed, and all such records are below it. The log must also
    /// match the leader's: a log that is long enough may still hold other records.
    fn holds_what_is_committed(&self) -> bool {
        match &self.role {
            RoleState::Follower(state)
                if state.log_matches_leader
                    && self.may_fetch_as_voter()
                    && !self.may_follow_stranger(state)
                    && self.installing.is_none() =>
            {
                let committed = state.leader_high_watermark;
                let floor = self.ever_committed();
                committed.is_some_and(|hw| hw > 0 && self.log.persisted() >= hw.max(floor))
            }
            _ => false,
        }
    }

    pub(crate) fn recovery_timeout(&self) -> Option<(Time, &'static str)> {
        let recovery = self.recovery.as_ref()?;
        Some((recovery.report_at, "say why this voter does not vote"))
    }

    fn report_recovery(&mut self, cx: &mut Cx) {
        let others = self.other_voters();
        let Some(recovery) = &mut self.recovery else { return };
        recovery.report_at = cx.now.time + REPORT;
        recovery.to_announce.clone_from(&others);
        let state = |key: &ReplicaKey| match recovery.reported_log_ends.get(&key.id) {
            None if recovery.replaced.get(&key.id) == Some(&true) => {
                format!("{} replaced by an empty disk", key.id)
            }
            None => format!("{} not heard", key.id),
            Some(None) => format!("{} heard", key.id),
            Some(Some(NOTHING)) => format!("{} empty too", key.id),
            Some(Some(DELETED)) => format!("{} has lost its log", key.id),
            Some(Some(end)) => format!("{} holds data up to {end}", key.id),
        };
        let others: Vec<String> = others.iter().map(state).collect();
        let cause = if recovery.only_votes_lost {
            "this voter started without its vote files (quorum-state and quorate.vote), so it may have voted already"
        } else if self.mark.held.is_some() {
            "this voter started without records that it had: its log was deleted, or an old copy was put in its place"
        } else if self.log.end() != NOTHING {
            "this voter has a new disk, and the log on it may lack records that the voter acknowledged"
        } else {
            "this voter started with an empty log and no saved vote: it is new, or it lost its disk"
        };
        let message = format!(
            "{cause}. It will not vote until (a) all voters turn out to be new, (b) enough voters hold data, or (c) \
             it has caught up with an elected leader. Voters: {}. Start the ones marked \"not heard\", if any. If a \
             majority of the disks is lost or was copied, run `quorate recover` on the remaining ones",
            others.join(", ")
        );
        cx.push(Action::Log { level: LogLevel::Warn, message });
    }
}
