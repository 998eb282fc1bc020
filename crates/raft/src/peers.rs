use crate::{PeerAddress, RpcId};
use quorate_base::{NodeId, Prng, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the same failure of a peer is not logged again.
const COMPLAIN_AGAIN: Duration = Duration::from_secs(60);
/// More addresses than a quorum has.
const MAX_COMPLAINTS: usize = 64;

/// The purpose of an outgoing request. It decides how the response is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    PreVote,
    Vote,
    BeginQuorumEpoch,
    EndQuorumEpoch,
    Fetch,
    FetchSnapshot,
    /// A follower asks its leader whether it is a voter that the follower knows.
    DescribeLeader,
    /// Which quorum a refused leader leads (`lost_by_quorum.rs`).
    DescribeRefused,
    /// A follower asks its leader for the directories of static voters (`same_quorum.rs`).
    RequestVoters,
    /// The only voter of a quorum looks for another quorum of the same cluster (`lone_voter.rs`).
    FindOtherLeader,
    DescribeOtherLeader,
    /// Whether the other disk at a voter's address has a recovered quorum (`trusted_responses.rs`).
    FindRecovery,
    UpdateVoter,
    /// Auto-join: this observer asks to become a voter, or asks the leader to remove its former directory.
    JoinAdd,
    JoinRemove,
    /// Auto-join: whether another process is still the voter with this node's id.
    FindNamesake,
    /// Auto-join: whether this observer's address works, before it takes that voter's place.
    ProbeJoinAddress,
    /// A voter with an empty disk asks the others for their epochs and log ends.
    ProbeVote,
    ProbeFetch,
    /// The leader asks a future voter for its feature ranges.
    ProbeVoter,
    /// The leader calls the new address that a voter reports.
    ProbeAddress,
    /// The leader calls itself, to see which of its addresses works (`own_address.rs`).
    ProbeOwnAddress,
    /// A follower of Kafka's leader does the same (`reported_address.rs`).
    ProbeReportedAddress,
}

impl Purpose {
    /// The API's name.
    pub fn request_name(self) -> &'static str {
        match self {
            Purpose::PreVote | Purpose::Vote | Purpose::ProbeVote => "Vote",
            Purpose::BeginQuorumEpoch => "BeginQuorumEpoch",
            Purpose::EndQuorumEpoch => "EndQuorumEpoch",
            Purpose::Fetch
            | Purpose::ProbeFetch
            | Purpose::FindOtherLeader
            | Purpose::FindRecovery => "Fetch",
            Purpose::DescribeLeader
            | Purpose::DescribeRefused
            | Purpose::RequestVoters
            | Purpose::DescribeOtherLeader
            | Purpose::FindNamesake => "DescribeQuorum",
            Purpose::FetchSnapshot => "FetchSnapshot",
            Purpose::UpdateVoter => "UpdateRaftVoter",
            Purpose::JoinAdd => "AddRaftVoter",
            Purpose::JoinRemove => "RemoveRaftVoter",
            Purpose::ProbeVoter
            | Purpose::ProbeAddress
            | Purpose::ProbeOwnAddress
            | Purpose::ProbeJoinAddress
            | Purpose::ProbeReportedAddress => "ApiVersions",
        }
    }
}

/// An outgoing request that has no outcome yet.
#[derive(Clone, Debug)]
pub(crate) struct Outstanding {
    pub to: PeerAddress,
    pub purpose: Purpose,
    pub sent: Time,
    /// When it was sent, or when a part of the response last arrived.
    pub silent_since: Time,
    /// The driver should have reported a timeout long before this time.
    pub forget_at: Time,
}

#[derive(Clone, Debug, Default)]
struct Peer {
    in_flight: Option<RpcId>,
    backoff_until: Option<Time>,
    failures: u32,
    last_purpose: Option<Purpose>,
}

/// Outgoing requests: at most one at a time to each address, and a pause after each failure.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    next_rpc: u64,
    outstanding: BTreeMap<RpcId, Outstanding>,
    peers: BTreeMap<PeerAddress, Peer>,
    /// How many calls to a node have failed, even if others succeeded in between.
    failures_by_node: BTreeMap<NodeId, u32>,
    /// Addresses where the last request got no response of any kind.
    silent: BTreeSet<PeerAddress>,
    /// Those of them that were not called since this replica last knew a live leader. A follower calls no other voter, and a leader none
    /// that fetches. So they may be back.
    not_called_since: BTreeSet<PeerAddress>,
    /// The last logged failure of each peer and its time, so that retries do not log it again.
    logged_failures: BTreeMap<PeerAddress, (Time, String)>,
    /// When the current [`COMPLAIN_AGAIN`] ends, and how many lines were logged in it.
    lines: (Time, usize),
    retry_backoff: Duration,
    backoff_max: Duration,
    prng: Prng,
}

impl Peers {
    pub fn new(retry_backoff: Duration, backoff_max: Duration, prng: Prng) -> Peers {
        Peers {
            next_rpc: 0,
            outstanding: BTreeMap::new(),
            peers: BTreeMap::new(),
            failures_by_node: BTreeMap::new(),
            silent: BTreeSet::new(),
            not_called_since: BTreeSet::new(),
            logged_failures: BTreeMap::new(),
            lines: (Time::ZERO, 0),
            retry_backoff,
            backoff_max,
            prng,
        }
    }

    /// True if a request may be sent there now.
    pub fn is_ready(&self, to: &PeerAddress, now: Time) -> bool {
        self.peers.get(to).is_none_or(|peer| {
            peer.in_flight.is_none() && peer.backoff_until.is_none_or(|until| until <= now)
        })
    }

    /// Whether a request to this address got any response.
    pub fn note_response(&mut self, to: &PeerAddress, responded: bool) {
        self.not_called_since.remove(to);
        if responded {
            self.silent.remove(to);
        } else {
            if self.silent.len() >= MAX_COMPLAINTS {
                // Peers can name any number of addresses. Those that are still in use are called again soon.
                self.silent.clear();
            }
            self.silent.insert(to.clone());
        }
    }

    /// Whether the last request to this address got no response.
    pub fn is_silent(&self, at: &PeerAddress) -> bool {
        self.silent.contains(at)
    }

    /// The same, and that was after this replica last knew a live leader.
    pub fn is_still_silent(&self, at: &PeerAddress) -> bool {
        self.is_silent(at) && !self.not_called_since.contains(at)
    }

    /// This replica leads, or its leader has responded.
    pub fn note_live_leader(&mut self) {
        if self.not_called_since != self.silent {
            self.not_called_since.clone_from(&self.silent);
        }
    }

    /// How many calls to that node have failed since [`Peers::forget_failures`]. A success does not count, so that the next
    /// call goes to the same address.
    pub fn failures_of(&self, node: NodeId) -> u32 {
        self.failures_by_node.get(&node).copied().unwrap_or(0)
    }

    /// How many calls to this address have failed since the last success.
    pub fn failures_in_a_row(&self, at: &PeerAddress) -> u32 {
        self.peers.get(at).map_or(0, |it| it.failures)
    }

    /// The purpose of the last call to this address in the current role.
    pub fn last_purpose(&self, at: &PeerAddress) -> Option<Purpose> {
        self.peers.get(at)?.last_purpose
    }

    /// The node has another address now.
    pub fn forget_failures(&mut self, node: NodeId) {
        self.failures_by_node.remove(&node);
    }

    pub fn start(
        &mut self,
        to: PeerAddress,
        purpose: Purpose,
        now: Time,
        timeout: Duration,
    ) -> RpcId {
        let rpc = RpcId(self.next_rpc);
        self.next_rpc += 1;
        let peer = self.peers.entry(to.clone()).or_default();
        peer.in_flight = Some(rpc);
        peer.last_purpose = Some(purpose);
        peer.backoff_until = None;
        let forget_at = now + timeout + timeout;
        self.outstanding
            .insert(rpc, Outstanding { to, purpose, sent: now, silent_since: now, forget_at });
        rpc
    }

    /// A part of the response has arrived, and the driver waits for `timeout` again. `None` if the request was forgotten.
    pub fn note_progress(
        &mut self,
        rpc: RpcId,
        now: Time,
        timeout: Duration,
    ) -> Option<&Outstanding> {
        let call = self.outstanding.get_mut(&rpc)?;
        (call.silent_since, call.forget_at) = (now, now + timeout + timeout);
        Some(call)
    }

    /// Removes a request that has an outcome; `None` if it was forgotten before.
    pub fn finish(&mut self, rpc: RpcId) -> Option<Outstanding> {
        let done = self.outstanding.remove(&rpc)?;
        if let Some(peer) = self.peers.get_mut(&done.to) {
            peer.in_flight = None;
        }
        Some(done)
    }

    pub fn succeeded(&mut self, to: &PeerAddress) {
        if let Some(peer) = self.peers.get_mut(to) {
            peer.failures = 0;
        }
    }

    /// Pauses calls to this address: for the base pause at first, then twice as long each time up to the maximum, with
    /// jitter.
    pub fn failed(&mut self, to: &PeerAddress, now: Time) {
        let peer = self.peers.entry(to.clone()).or_default();
        let factor = 1u32 << peer.failures.min(6);
        peer.failures = peer.failures.saturating_add(1);
        let pause = (self.retry_backoff * factor).min(self.backoff_max);
        let jitter = self.prng.below((pause.as_nanos() as u64 / 4).max(1));
        peer.backoff_until = Some(now + pause + Duration::from_nanos(jitter));
        if let Some(node) = to.node {
            // A request can name any node id. Without its count, the next call to a node goes to its first address again.
            if self.failures_by_node.len() >= MAX_COMPLAINTS && self.failures_of(node) == 0 {
                self.failures_by_node.pop_last();
            }
            let failures = self.failures_by_node.entry(node).or_default();
            *failures = failures.wrapping_add(1);
        }
    }

    /// Sends nothing to this address before `until`, although no call has failed.
    pub fn pause(&mut self, to: &PeerAddress, until: Time) {
        self.peers.entry(to.clone()).or_default().backoff_until = Some(until);
    }

    /// True if this failure of a peer is new, or was not logged for a while.
    pub fn should_log_failure(&mut self, to: &PeerAddress, why: &str, now: Time) -> bool {
        let known = self.logged_failures.get(to);
        let is_logged = known.is_some_and(|(at, text)| text == why && now < *at + COMPLAIN_AGAIN);
        if is_logged || !self.may_log(now) {
            return false;
        }
        if self.logged_failures.len() >= MAX_COMPLAINTS {
            self.logged_failures.clear();
        }
        self.logged_failures.insert(to.clone(), (now, why.to_owned()));
        true
    }

    /// Counts a warning about a peer. False if there were too many lately: with requests, a sender can make each one a new one.
    pub fn may_log(&mut self, now: Time) -> bool {
        if now >= self.lines.0 {
            self.lines = (now + COMPLAIN_AGAIN, 0);
        }
        self.lines.1 = self.lines.1.saturating_add(1);
        self.lines.1 <= 2 * MAX_COMPLAINTS
    }

    /// The role has changed: forgets all outstanding requests and all pauses.
    pub fn reset(&mut self) {
        self.outstanding.clear();
        self.peers.clear();
    }

    /// The responses from this address no longer count.
    pub fn forget_calls_to(&mut self, to: &PeerAddress) {
        self.outstanding.retain(|_, call| call.to != *to);
        if let Some(peer) = self.peers.get_mut(to) {
            peer.in_flight = None;
        }
    }

    /// The oldest outstanding request with this purpose.
    pub fn outstanding(&self, purpose: Purpose) -> Option<(RpcId, &Outstanding)> {
        self.outstanding.iter().find(|(_, o)| o.purpose == purpose).map(|(id, o)| (*id, o))
    }

    /// Whether any request to this address has no outcome yet. Only `address_check.rs` sends several at a time.
    pub fn is_calling(&self, to: &PeerAddress) -> bool {
        self.outstanding.values().any(|call| call.to == *to)
    }

    /// Whether that node has not answered a request yet.
    pub fn waits_for(&self, node: NodeId) -> bool {
        self.outstanding.values().any(|call| call.to.node == Some(node))
    }

    /// Drops requests whose outcome the driver never reported, and pauses that are over. Returns the nodes that have not responded.
    pub fn expire(&mut self, now: Time) -> Vec<NodeId> {
        let mut silent = Vec::new();
        let late: Vec<RpcId> = self
            .outstanding
            .iter()
            .filter(|(_, o)| o.forget_at <= now)
            .map(|(id, _)| *id)
            .collect();
        for rpc in late {
            if let Some(done) = self.finish(rpc) {
                self.failed(&done.to, now);
                silent.extend(done.to.node);
            }
        }
        for peer in self.peers.values_mut() {
            if peer.backoff_until.is_some_and(|until| until <= now) {
                peer.backoff_until = None;
            }
        }
        if self.peers.len() > MAX_COMPLAINTS {
            // Requests can name any number of addresses.
            self.peers.retain(|_, peer| peer.in_flight.is_some() || peer.backoff_until.is_some());
        }
        silent
    }

    pub fn next_timeout(&self) -> Option<Time> {
        let pauses = self.peers.values().filter_map(|peer| peer.backoff_until);
        pauses.chain(self.outstanding.values().map(|o| o.forget_at)).min()
    }
}

impl Peers {
    /// True if a request to this address is outstanding or paused. Both end by themselves.
    pub fn is_busy(&self, to: &PeerAddress) -> bool {
        self.peers
            .get(to)
            .is_some_and(|peer| peer.in_flight.is_some() || peer.backoff_until.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn peers() -> Peers {
        Peers::new(Duration::from_millis(20), Duration::from_secs(1), Prng::new(1))
    }

    fn peer(id: NodeId) -> PeerAddress {
        PeerAddress { node: Some(id), host: format!("n{id}"), port: 9093 }
    }

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    #[test]
    fn one_request_at_a_time_to_each_address() {
        let mut peers = peers();
        assert!(peers.is_ready(&peer(NodeId(2)), at(0)), "no address was called yet");
        let rpc = peers.start(peer(NodeId(2)), Purpose::Fetch, at(0), TIMEOUT);
        assert!(!peers.is_ready(&peer(NodeId(2)), at(0)) && peers.is_busy(&peer(NodeId(2))));
        assert!(peers.is_ready(&peer(NodeId(3)), at(0)), "another address is free");
        assert_eq!(peers.outstanding(Purpose::Fetch).map(|(id, _)| id), Some(rpc));
        assert!(peers.outstanding(Purpose::Vote).is_none());
        assert_eq!(peers.finish(rpc).map(|done| done.to), Some(peer(NodeId(2))));
        assert!(peers.is_ready(&peer(NodeId(2)), at(0)) && !peers.is_busy(&peer(NodeId(2))));
        assert!(peers.finish(rpc).is_none(), "an outcome comes once");
    }

    #[test]
    fn failure_pauses_and_a_success_forgets_it() {
        let mut peers = peers();
        let mut pauses = Vec::new();
        let mut now = at(0);
        for _ in 0..10 {
            let rpc = peers.start(peer(NodeId(2)), Purpose::Fetch, now, TIMEOUT);
            peers.finish(rpc);
            peers.failed(&peer(NodeId(2)), now);
            assert!(!peers.is_ready(&peer(NodeId(2)), now));
            let until = peers.next_timeout().expect("the end of the pause");
            pauses.push((until - now).as_millis());
            now = until;
            assert!(peers.is_ready(&peer(NodeId(2)), now));
        }
        assert!((20..=25).contains(&pauses[0]) && (40..=50).contains(&pauses[1]), "{pauses:?}");
        assert!(pauses.iter().all(|ms| *ms <= 1250), "{pauses:?}");
        assert_eq!(peers.failures_of(NodeId(2)), 10);
        peers.succeeded(&peer(NodeId(2)));
        assert_eq!(peers.failures_of(NodeId(2)), 10, "the address that works is called again");
        peers.forget_failures(NodeId(2));
        assert_eq!(peers.failures_of(NodeId(2)), 0);
        peers.failed(&peer(NodeId(2)), now);
        let pause = peers.next_timeout().expect("a pause") - now;
        assert!(pause.as_millis() <= 25, "the pause starts small again: {pause:?}");
    }

    #[test]
    fn request_without_outcome_expires() {
        let mut peers = peers();
        let rpc = peers.start(peer(NodeId(2)), Purpose::Vote, at(0), TIMEOUT);
        assert_eq!(peers.next_timeout(), Some(at(4000)), "twice the driver's timeout");
        peers.expire(at(3999));
        assert!(!peers.is_ready(&peer(NodeId(2)), at(3999)));
        peers.expire(at(4000));
        assert!(peers.finish(rpc).is_none(), "a late outcome is ignored");
        assert_eq!(peers.failures_of(NodeId(2)), 1);
        assert!(
            !peers.is_ready(&peer(NodeId(2)), at(4000))
                && peers.is_ready(&peer(NodeId(2)), at(4026))
        );
    }

    #[test]
    fn role_change_clears_requests_and_pauses() {
        let mut peers = peers();
        let rpc = peers.start(peer(NodeId(2)), Purpose::Vote, at(0), TIMEOUT);
        peers.failed(&peer(NodeId(3)), at(0));
        peers.reset();
        assert!(peers.is_ready(&peer(NodeId(2)), at(0)) && peers.is_ready(&peer(NodeId(3)), at(0)));
        assert!(peers.finish(rpc).is_none());
        assert_eq!(peers.next_timeout(), None);
    }

    #[test]
    fn same_failure_is_logged_once_a_minute() {
        let mut peers = peers();
        assert!(peers.should_log_failure(&peer(NodeId(2)), "wrong", at(0)));
        assert!(!peers.should_log_failure(&peer(NodeId(2)), "wrong", at(59_999)));
        assert!(peers.should_log_failure(&peer(NodeId(2)), "worse", at(59_999)));
        assert!(peers.should_log_failure(&peer(NodeId(3)), "wrong", at(59_999)));
        assert!(peers.should_log_failure(&peer(NodeId(2)), "worse", at(119_999)));
        let mut logs =
            |text: &u32| peers.should_log_failure(&peer(NodeId(2)), &text.to_string(), at(200_000));
        assert_eq!((0..3_000).filter(&mut logs).count(), 128, "whatever a sender changes");
    }
}
