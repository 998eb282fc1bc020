//! Who may acknowledge records for a voter.
//!
//! A leader counts a voter's fetch as an acknowledgement of all records before its offset. But any process that may fetch,
//! such as a broker, can name a voter in its fetches. So the leader gives each voter a *pass*, a random number, in
//! BeginQuorumEpoch, which it sends to the voter's own address. The voter shows the pass in its fetches, and others do not
//! know it. The same holds for the address that a voter reports, because the leader would send the next pass there. And a
//! leader that resigns shows the pass to the voter.
//!
//! Kafka's voters ignore the pass. Their fetches count once BeginQuorumEpoch was accepted at their address, until that
//! address is out of reach. This stops a process that fetches for a dead voter, but not one that impersonates a running voter.

use crate::handler::AsLeader;
use crate::raft::Cx;
use bytes::Bytes;
use quorate_base::{Epoch, NodeId, ReplicaKey};
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::FetchRequest;
use quorate_protocol::own_tags::PASS;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// A random number that only a leader and one of its voters know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pass([u8; 16]);

/// The pass of a voter, at the leader that issued it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IssuedPass {
    pass: Pass,
    /// Whether this voter shows passes. `None` until it has responded at its address.
    is_shown: Option<bool>,
    /// The voter's version of BeginQuorumEpoch has no place for it (Kafka before 3.9).
    is_omitted: bool,
}

/// The pass of this voter, at the voter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceivedPass {
    leader: NodeId,
    epoch: Epoch,
    pass: Pass,
    /// The leader has recognized it. Until then, another BeginQuorumEpoch may replace it: any process can send one.
    is_recognized: bool,
}

/// The passes that a replica has issued as the leader, and the one that it has received as a voter.
#[derive(Clone, Debug)]
pub(crate) struct Passes {
    secret: u64,
    /// How many passes it has issued since its start.
    count: u64,
    issued: BTreeMap<NodeId, IssuedPass>,
    received: Option<ReceivedPass>,
    /// The last fetch has shown a pass that the leader had recognized before.
    awaits_echo: bool,
}

impl Pass {
    /// The pass with this serial number. It is a hash, because one output of a `Prng` reveals all others.
    fn derive(secret: u64, number: u64) -> Pass {
        let hash = Sha256::digest([secret.to_be_bytes(), number.to_be_bytes()].concat());
        Pass(std::array::from_fn(|index| hash[index]))
    }

    /// Reads the pass from the tagged fields of a request.
    pub fn read(tags: &UnknownTags) -> Option<Pass> {
        let (_, bytes) = tags.iter().find(|(tag, _)| *tag == PASS)?;
        Bytes::as_ref(bytes).try_into().ok().map(Pass)
    }

    fn as_tag(self) -> UnknownTags {
        let mut tags = UnknownTags::default();
        tags.insert(PASS, Bytes::copy_from_slice(&self.0));
        tags
    }
}

fn known_pass() -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.insert(PASS, Bytes::new());
    tags
}

fn has_pass(tags: &UnknownTags) -> bool {
    tags.iter().any(|(tag, _)| tag == PASS)
}

impl Passes {
    pub fn new(secret: u64) -> Passes {
        Passes { secret, count: 0, issued: BTreeMap::new(), received: None, awaits_echo: false }
    }

    /// A new term begins: its voters get new passes.
    pub fn forget_issued(&mut self) {
        self.issued.clear();
    }

    /// The leader calls a voter: returns the tagged fields for the BeginQuorumEpoch request.
    pub fn issue(&mut self, voter: NodeId) -> UnknownTags {
        let issued = self.issued.entry(voter).or_insert_with(|| {
            self.count += 1;
            let pass = Pass::derive(self.secret, self.count);
            IssuedPass { pass, is_shown: None, is_omitted: false }
        });
        if issued.is_omitted { UnknownTags::default() } else { issued.pass.as_tag() }
    }

    /// Whether a fetch that shows this pass, or none, comes from the voter that it names.
    pub fn allows(&self, voter: NodeId, shown: Option<Pass>) -> bool {
        let Some(issued) = self.issued.get(&voter) else { return false };
        shown == Some(issued.pass) || issued.is_shown == Some(false)
    }

    /// Whether this is the voter's pass. Unlike [`Passes::allows`], this is false for a voter that shows none.
    pub fn is_pass_of(&self, voter: NodeId, shown: Option<Pass>) -> bool {
        shown.is_some() && self.issued.get(&voter).map(|it| it.pass) == shown
    }

    /// Whether fetches count for this voter only if they show its pass.
    pub fn is_required(&self, voter: NodeId) -> bool {
        self.issued.get(&voter).is_some_and(|it| it.is_shown != Some(false))
    }

    /// Whether the calls to this voter have a pass.
    pub fn is_offered(&self, voter: NodeId) -> bool {
        self.issued.get(&voter).is_none_or(|it| !it.is_omitted)
    }

    /// The tagged fields of the response to a fetch.
    pub fn recognize(&self, voter: Option<NodeId>, shown: Option<Pass>) -> UnknownTags {
        let known = shown.filter(|_| voter.is_some_and(|id| self.is_pass_of(id, shown)));
        known.map(Pass::as_tag).unwrap_or_default()
    }

    /// The tagged fields of a request that only this leader can send to the voter.
    pub fn prove_leader(&self, voter: NodeId) -> UnknownTags {
        let issued = self.issued.get(&voter).filter(|it| it.is_shown == Some(true));
        issued.map(|it| it.pass.as_tag()).unwrap_or_default()
    }

    /// Whether such a request comes from this leader. Until the leader has recognized the pass, any process may have sent it.
    pub fn is_from_leader(&self, leader: NodeId, epoch: Epoch, request: &UnknownTags) -> bool {
        self.recognized_by(leader, epoch).is_some_and(|it| Pass::read(request) == Some(it))
    }

    /// Whether a request in the name of this leader lacks the pass that the leader has recognized.
    pub fn is_from_other(&self, leader: NodeId, epoch: Epoch, request: &UnknownTags) -> bool {
        self.recognized_by(leader, epoch).is_some_and(|it| Pass::read(request) != Some(it))
    }

    /// Whether this leader has called this voter, and has then recognized its pass.
    pub fn is_called_by(&self, leader: NodeId, epoch: Epoch) -> bool {
        self.recognized_by(leader, epoch).is_some()
    }

    fn recognized_by(&self, leader: NodeId, epoch: Epoch) -> Option<Pass> {
        let received = self.received.filter(|it| (it.leader, it.epoch) == (leader, epoch));
        received.filter(|it| it.is_recognized).map(|it| it.pass)
    }

    /// The voter has accepted BeginQuorumEpoch at its address. Returns whether it shows its pass in fetches from now on.
    pub fn accepted(&mut self, voter: NodeId, response: &UnknownTags) -> bool {
        let is_shown = has_pass(response);
        if let Some(issued) = self.issued.get_mut(&voter) {
            issued.is_shown = Some(is_shown);
        }
        is_shown
    }

    /// BeginQuorumEpoch did not reach the voter. Until it responds again, fetches count for it only with its pass.
    pub fn not_delivered(&mut self, voter: NodeId, is_unsupported: bool) {
        if let Some(issued) = self.issued.get_mut(&voter) {
            issued.is_shown = None;
            issued.is_omitted = is_unsupported;
        }
    }

    /// The leader has called this voter.
    pub fn receive(&mut self, leader: NodeId, epoch: Epoch, request: &UnknownTags) {
        let Some(pass) = Pass::read(request) else { return };
        if self.recognized_by(leader, epoch).is_none() {
            self.received = Some(ReceivedPass { leader, epoch, pass, is_recognized: false });
        }
    }

    /// Whether this leader has sent a pass.
    pub fn has_pass_of(&self, leader: NodeId, epoch: Epoch) -> bool {
        self.received.is_some_and(|it| (it.leader, it.epoch) == (leader, epoch))
    }

    /// The tagged fields of a request under this voter's id.
    pub fn show(&self, leader: Option<NodeId>, epoch: Epoch) -> UnknownTags {
        let received = self.received.filter(|it| (Some(it.leader), it.epoch) == (leader, epoch));
        received.map(|it| it.pass.as_tag()).unwrap_or_default()
    }

    /// This replica sends a fetch.
    pub fn note_shown(&mut self, request: &FetchRequest) {
        let mut shown = request
            .topics
            .iter()
            .flat_map(|it| &it.partitions)
            .filter_map(|it| Pass::read(&it.unknown_tags));
        self.awaits_echo =
            shown.any(|pass| self.received.is_some_and(|it| it.is_recognized && it.pass == pass));
    }

    /// Whether the response to that fetch no longer knows the pass. True only once, until the pass is recognized again.
    pub fn lacks_echo(&mut self, response: &UnknownTags) -> bool {
        let lacks = std::mem::take(&mut self.awaits_echo) && Pass::read(response).is_none();
        if let Some(received) = self.received.as_mut().filter(|_| lacks) {
            received.is_recognized = false;
        }
        lacks
    }

    /// The leader has responded to a fetch. While that was on its way, another process may have sent another pass, so the
    /// one in the response counts.
    pub fn note_recognized(&mut self, leader: NodeId, epoch: Epoch, response: &UnknownTags) {
        if let Some(pass) = Pass::read(response) {
            self.received = Some(ReceivedPass { leader, epoch, pass, is_recognized: true });
        }
    }
}

/// The tagged fields of the response to an accepted BeginQuorumEpoch.
pub(crate) fn acknowledge_pass(request: &UnknownTags) -> UnknownTags {
    if has_pass(request) { known_pass() } else { UnknownTags::default() }
}

impl AsLeader<'_> {
    /// A voter asks for a pass. If it counts without one, Quorate has replaced Kafka there, and its fetches would postpone each call.
    pub(crate) fn note_wanted_pass(&mut self, cx: &Cx, voter: ReplicaKey) {
        if self.passes.allows(voter.id, None) && self.voters().contains(voter) {
            self.note_claim(cx, voter, None);
        }
    }

    /// Responds to the fetches that a voter sent before it had its pass.
    pub(crate) fn wake_without_pass(&mut self, cx: &mut Cx, voter: NodeId) {
        let is_without = |it: &crate::fetch::ParkedFetch| {
            it.replica().is_some_and(|key| key.id == voter)
                && !self.passes.is_pass_of(voter, it.pass())
        };
        let tokens = self.parked.iter().filter(|(_, it)| is_without(it)).map(|(token, _)| *token);
        let tokens = tokens.collect();
        self.wake(cx, tokens);
    }
}
