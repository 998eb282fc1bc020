//! The only voter of a quorum leads without an election. If its directory was formatted as a new quorum by mistake, one
//! cluster has two leaders. So it looks for another quorum at the addresses in its own configuration, and stops if it
//! finds one. No incoming request can make it stop, because any process that reaches the port could send one.
//!
//! Voters that were just recovered or restored look in the same way, even if there are several (`unused_log.rs`). `other_quorum.rs`
//! decides whether the node stops.

use crate::follower::only_partition;
use crate::later_members::LaterMembers;
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::same_quorum::{describe_request, described_partition};
use crate::{Endpoint, PeerAddress, PeerResponse, RpcFailure};
use quorate_base::{Epoch, Incident, NodeId, OffsetAndEpoch, Time};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a lone leader looks for another quorum.
const LOOK_AGAIN: Duration = Duration::from_secs(5);
/// When another node claims to lead, it looks sooner, but at most this often.
const LOOK_AT_MOST: Duration = Duration::from_secs(1);
/// How long a voter that was just recovered or restored lets the earlier voters elect a leader.
const EARLIER_ELECTION: Duration = Duration::from_secs(10);
/// How long it waits for a silent address before it leads. If the first name server is dead, a lookup takes five seconds.
const FIRST_LOOK: Duration = Duration::from_secs(10);
/// How often the log repeats a warning about the same other quorum.
const WARN_AGAIN: Duration = Duration::from_secs(60);

/// What the only voter of a quorum knows about other quorums.
#[derive(Clone, Default, Debug)]
pub(crate) struct LoneVoter {
    /// Addresses that have not responded since this process started. The voter does not lead until this is empty or
    /// `lead_at` has come.
    open: BTreeSet<PeerAddress>,
    lead_at: Time,
    /// One of several voters has ended its search.
    pub has_looked: bool,
    /// Whether `lead_at` includes [`EARLIER_ELECTION`].
    waits_for_election: bool,
    pub later_members: LaterMembers,
    /// When it asks all addresses again, if it still waits.
    ask_all_at: Time,
    looked_at: Time,
    look_at: Time,
    /// Index of the next address to call.
    turn: usize,
    warned: Option<(NodeId, Time)>,
}

impl LoneVoter {
    /// False if the wait was extended before.
    fn wait_once_more(&mut self, now: Time) -> bool {
        let is_first = !std::mem::replace(&mut self.waits_for_election, true);
        if is_first {
            self.lead_at = now + EARLIER_ELECTION;
        }
        is_first
    }
}

impl Raft {
    pub(crate) fn new_lone_voter(&self, now: Time) -> LoneVoter {
        LoneVoter {
            open: self.configured_others().into_iter().collect(),
            lead_at: now + self.config.request_timeout.max(FIRST_LOOK),
            has_looked: false,
            waits_for_election: false,
            later_members: LaterMembers::default(),
            ask_all_at: now + LOOK_AT_MOST,
            looked_at: now,
            look_at: now + LOOK_AGAIN,
            turn: 0,
            warned: None,
        }
    }

    /// Whether this voter may lead: the other configured controllers have responded, or had enough time to respond.
    pub(crate) fn lone_voter_may_lead(&mut self, cx: &mut Cx) -> bool {
        let may_lead = self.has_looked_enough(cx);
        self.lone_voter.has_looked |= may_lead;
        if !may_lead && cx.now.time >= self.lone_voter.ask_all_at {
            // A controller that has refused the call may have started since.
            self.lone_voter.ask_all_at = cx.now.time + LOOK_AT_MOST;
            self.ask_configured_others(cx);
        }
        may_lead
    }

    pub(crate) fn ask_configured_others(&mut self, cx: &mut Cx) {
        for to in self.configured_others() {
            if self.peers.is_ready(&to, cx.now.time) {
                self.request_other_leader(cx, to);
            }
        }
    }

    fn has_looked_enough(&mut self, cx: &mut Cx) -> bool {
        if cx.now.time < self.lone_voter.later_members.outdated_until {
            return false;
        }
        if mutated!(self, IgnoresOtherQuorum) || cx.now.time >= self.lone_voter.lead_at {
            return true;
        }
        for to in self.lone_voter.open.clone() {
            if self.peers.is_ready(&to, cx.now.time) {
                self.request_other_leader(cx, to);
            }
        }
        self.lone_voter.open.is_empty()
            && !self.lone_voter.waits_for_election
            && !self.has_open_questions()
    }

    fn has_open_questions(&self) -> bool {
        let looks = [Purpose::FindOtherLeader, Purpose::DescribeOtherLeader];
        looks.iter().any(|purpose| self.peers.outstanding(*purpose).is_some())
    }

    fn request_other_leader(&mut self, cx: &mut Cx, to: PeerAddress) {
        let request = self.fetch_request_at(OffsetAndEpoch::default(), Duration::ZERO, false);
        self.send(cx, to, Purpose::FindOtherLeader, request);
    }

    /// A lone leader looks for another quorum from time to time.
    pub(crate) fn poll_lone_leader(&mut self, cx: &mut Cx) {
        let now = cx.now.time;
        if !self.is_only_voter() || now < self.lone_voter.look_at {
            return;
        }
        self.lone_voter.looked_at = now;
        self.lone_voter.look_at = now + LOOK_AGAIN;
        let others = self.configured_others();
        if others.is_empty() || mutated!(self, IgnoresOtherQuorum) {
            return;
        }
        self.lone_voter.turn += 1;
        let to = others[self.lone_voter.turn % others.len()].clone();
        if self.peers.is_ready(&to, now) {
            self.request_other_leader(cx, to);
        }
    }

    pub(crate) fn lone_voter_timeout(&self) -> Option<(Time, &'static str)> {
        if !self.looks_for_other_quorum() {
            return None;
        }
        match self.role {
            RoleState::Leader(_) if !self.configured_others().is_empty() => {
                Some((self.lone_voter.look_at, "look for another quorum of this cluster"))
            }
            RoleState::Unattached(_) if self.can_start_election() || !self.is_only_voter() => {
                let at = self.lone_voter.lead_at.max(self.lone_voter.later_members.outdated_until);
                Some((
                    at.min(self.lone_voter.ask_all_at),
                    "ask the other controllers again, or lead without them",
                ))
            }
            _ => None,
        }
    }

    /// Whether this replica asks the configured controllers for another quorum, now or from time to time.
    pub(crate) fn looks_for_other_quorum(&self) -> bool {
        self.is_only_voter() || self.waits_with_several_voters()
    }

    /// Whether it does so before it leads. It may still find another quorum, which must not learn an epoch from it until then.
    pub(crate) fn is_looking_before_leading(&self) -> bool {
        let waits = matches!(self.role, RoleState::Unattached(_)) && self.looks_for_other_quorum();
        waits && !self.configured_others().is_empty() && !mutated!(self, LearnsFromStrangers)
    }

    /// The same, and nobody has used this log since it was recovered or restored.
    pub(crate) fn is_looking_for_earlier_voters(&self) -> bool {
        self.is_unused() && self.is_looking_before_leading()
    }

    /// Whether a request comes from another quorum than the one in which this replica is the only voter. A sender that
    /// a recovery left behind does not count as another quorum: it has to learn that it is out of date.
    pub(crate) fn is_of_other_quorum(&self, sender: NodeId, epoch: Epoch) -> bool {
        self.is_only_voter()
            && (sender == self.config.node_id || !self.history.has_known(sender))
            && !self.was_recovered_since(epoch)
            && !mutated!(self, LearnsFromStrangers)
    }

    /// Nobody can be elected without the only voter, not even a former voter.
    pub(crate) fn rules_out_a_leader_in(&self, epoch: Epoch) -> bool {
        self.is_leader() && self.is_only_voter() && epoch >= self.epoch
    }

    /// A node of this cluster that is not a voter here leads or is a candidate. That triggers a search for another
    /// quorum, nothing more.
    pub(crate) fn note_other_leader(
        &mut self,
        cx: &mut Cx,
        id: NodeId,
        epoch: Epoch,
        endpoints: &[Endpoint],
    ) {
        let is_earlier = self.is_only_voter() && self.spares_earlier_leader(epoch);
        if !is_earlier && !self.is_of_other_quorum(id, epoch) && !self.rules_out_a_leader_in(epoch)
        {
            return;
        }
        let now = cx.now.time;
        if !self.configured_others().is_empty() {
            let soon = (self.lone_voter.looked_at + LOOK_AT_MOST).max(now);
            self.lone_voter.look_at = self.lone_voter.look_at.min(soon);
            return;
        }
        let Some(endpoint) = endpoints.first() else { return };
        let (host, port) = (&endpoint.host, endpoint.port);
        let why = format!(
            "node {id} at {host}:{port} claims to lead this cluster in epoch {epoch}. This node leads it too, as the \
             only voter, and its configuration names no other controller that could confirm it. This node keeps \
             running. If node {id} is right, run `quorate quorum replace-controller` on this node"
        );
        self.warn_of_other_quorum(cx, id, why);
    }

    pub(crate) fn warn_of_other_quorum(&mut self, cx: &mut Cx, leader: NodeId, message: String) {
        let now = cx.now.time;
        let known = self.lone_voter.warned;
        if known.is_none_or(|(id, at)| id != leader || now >= at + WARN_AGAIN)
            && self.peers.may_log(now)
        {
            self.lone_voter.warned = Some((leader, now));
            self.report(cx, Incident::SecondQuorum, message);
        }
    }

    /// Handles the response of a configured controller to the question who leads.
    pub(crate) fn other_leader_found(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        if may_work_later(&result)
            && !mutated!(self, LeadsAfterFailedCall)
            && self.lone_voter.open.contains(&call.to)
        {
            self.peers.failed(&call.to, cx.now.time);
            return;
        }
        self.lone_voter.open.remove(&call.to);
        let response = match result {
            // Controllers of another cluster reject the whole request.
            Ok(PeerResponse::Fetch(response)) if response.error_code == 0 => response,
            _ => return,
        };
        let Some(partition) = only_partition(&response) else { return };
        let leader = partition.current_leader.leader_id;
        if !self.looks_for_other_quorum() {
            return;
        }
        // If this node's lost disk was the leader, the others still name it.
        self.wait_for_earlier_voters(cx, &call.to, partition.current_leader.leader_epoch);
        self.wait_for_existing_quorum(cx, &call.to, partition.current_leader.leader_epoch);
        let endpoint = response.node_endpoints.iter().find(|e| e.node_id == leader);
        let to = match endpoint.map(|e| (e.host.to_string(), u16::try_from(e.port))) {
            _ if leader < 0 => None,
            Some((host, Ok(port))) if self.is_own_address(&host, port) => None,
            Some((host, Ok(port))) => Some(PeerAddress { node: Some(NodeId(leader)), host, port }),
            // Before version 17 a response contains no addresses. The leader itself may have responded.
            _ => Some(call.to.clone()),
        };
        // Before it leads, a node with a history asks whether that is an old copy. A voter without a majority still names its last
        // leader, so it is asked itself too.
        let may_be_old = self.is_looking_before_leading() && self.mark.alone_since.is_some();
        let is_asked =
            to.as_ref().is_some_and(|it| (&it.host, it.port) == (&call.to.host, call.to.port));
        let needs_voters = may_be_old || self.may_have_later_members(cx.now.time);
        // A leader with this node's id may advertise this node's address too.
        let needs_voters = needs_voters || leader == self.config.node_id.0;
        let witness = (needs_voters && !is_asked).then(|| call.to.clone());
        for to in to.into_iter().chain(witness) {
            self.send(cx, to, Purpose::DescribeOtherLeader, describe_request());
        }
    }

    /// A controller has responded from `epoch`. If this log was just recovered or restored by mistake, the earlier voters may
    /// be in an election. Once they have learned this voter's epoch, they elect nobody again. So it asks again for a while.
    fn wait_for_earlier_voters(&mut self, cx: &mut Cx, at: &PeerAddress, epoch: Epoch) {
        let is_earlier = epoch > 0 && self.was_recovered_since(epoch);
        if !self.is_looking_for_earlier_voters()
            || !is_earlier
            || mutated!(self, LeadsDuringEarlierElection)
        {
            return;
        }
        if self.lone_voter.wait_once_more(cx.now.time) {
            let why = format!(
                "the controller at {}:{} still runs in epoch {epoch}, from before this node was recovered or restored. This node \
                 leads in {} s, unless the earlier quorum works by then",
                at.host,
                at.port,
                EARLIER_ELECTION.as_secs()
            );
            self.warn(cx, why);
        }
        self.lone_voter.open.insert(at.clone());
        self.peers.failed(at, cx.now.time);
    }

    /// A controller with a later epoch shows that this cluster is not new, even while it has no leader. A voter with an empty log
    /// then waits for as long as that controller responds. With its first topic, it could no longer give way.
    fn wait_for_existing_quorum(&mut self, cx: &mut Cx, at: &PeerAddress, epoch: Epoch) {
        if !self.is_looking_before_leading() || self.has_records_to_lose() || epoch <= self.epoch {
            return;
        }
        self.lone_voter.waits_for_election = true;
        self.lone_voter.lead_at = cx.now.time + EARLIER_ELECTION;
        self.lone_voter.open.insert(at.clone());
        self.peers.failed(at, cx.now.time);
        let why = format!(
            "this node was formatted as a new quorum, but the controller at {}:{} is already in epoch {epoch} of this cluster. So \
             this node does not lead. Start the other voters, and run `quorate quorum replace-controller --config FILE` here. If \
             their disks are lost, use `quorate recover`",
            at.host, at.port
        );
        self.warn_of_other_quorum(cx, self.config.node_id, why);
    }

    /// Handles the other leader's description of its quorum.
    pub(crate) fn other_leader_described(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        if self.is_looking_before_leading() && may_work_later(&result) {
            // The leader's name may need a slow lookup or a ticket of its own.
            self.lone_voter.open.insert(call.to.clone());
            self.lone_voter.wait_once_more(cx.now.time);
        }
        let waits = self.lone_voter.waits_for_election && self.is_looking_before_leading();
        if waits {
            // This call has ended the pause before the next one.
            self.peers.failed(&call.to, cx.now.time);
        }
        let Some(other) = described_partition(&result) else { return };
        if self.leave_to_later_members(cx, call, other) {
            return;
        }
        // A leader that has just been elected is asked again.
        if other.error_code == 0 && !(waits && other.high_watermark < 0) {
            self.meet_other_leader(cx, &call.to, other);
        }
    }
}

/// Whether a controller may run there, although the call has failed. The first logins of a process fail until it has a ticket.
fn may_work_later(result: &Result<PeerResponse, RpcFailure>) -> bool {
    use RpcFailure::{Authentication, Disconnected, Timeout, Unreachable};
    matches!(result, Err(Timeout | Disconnected | Authentication | Unreachable))
}
