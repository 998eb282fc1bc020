//! A leader's changes of the voter set (KIP-853). There is one at a time. It takes effect when appended, and the next
//! one has to wait until it is committed.
//!
//! A set without a working majority can never be committed, and the quorum would stop permanently. So a majority of the new
//! set first has to fetch from the leader.

use crate::handler::AsLeader;
use crate::leader::{LeaderState, voters_record};
use crate::listeners::voter_endpoints;
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::responses::respond;
use crate::role::RoleState;
use crate::voter_set::known_directory;
use crate::voter_update::{is_of_other_node, probe_request};
use crate::{PeerAddress, PeerResponse, RequestId, RpcFailure, Voter, VoterSet};
use quorate_base::{NodeId, Offset, ReplicaKey, Time, Uuid};
use quorate_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use quorate_protocol::{AnyResponse, ErrorCode};
use std::collections::BTreeMap;
use std::time::Duration;

/// The first fetch after a request may have been sent by a process that is dead now.
const FETCHES_OF_LIVING: u32 = 2;
/// No change waits longer than this, whatever the request allows.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// A voter change in progress.
#[derive(Clone, Debug)]
pub(crate) struct VoterChange {
    /// The request that waits for the outcome; `None` once it has its response or was cancelled.
    token: Option<RequestId>,
    kind: Kind,
    stage: Stage,
    ack_when_committed: bool,
    requested_at: Time,
    /// The high watermark at that time. A voter that lacks these records would delay all commits until it has them.
    committed: Offset,
    /// How many times each voter of the new set has fetched since the request, with these records.
    fetches: BTreeMap<ReplicaKey, u32>,
    pub deadline: Time,
}

#[derive(Clone, Debug)]
enum Kind {
    Adds(Voter),
    Removes(ReplicaKey),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Asking the new voter which kraft.version it supports. This also shows that its address leads to it.
    Probing,
    /// Waiting until a majority of the new set has fetched. A new voter must also have the leader's log.
    Confirming,
    /// The record is in the log, at this offset.
    Committing(Offset),
}

pub(crate) type Refusal = (ErrorCode, String);

impl VoterChange {
    /// The voter that is being added.
    pub fn new_voter(&self) -> Option<ReplicaKey> {
        match &self.kind {
            Kind::Adds(voter) => Some(voter.key),
            Kind::Removes(_) => None,
        }
    }
}

impl Kind {
    fn response(&self, refusal: Option<Refusal>) -> AnyResponse {
        match self {
            Kind::Adds(_) => add_response(refusal),
            Kind::Removes(_) => remove_response(refusal),
        }
    }

    /// Too few voters of the new set have fetched in time.
    fn cannot_be_committed(&self, set: &VoterSet, silent: &[NodeId]) -> Refusal {
        match self {
            Kind::Adds(voter) if silent.contains(&voter.key.id) => {
                let text = format!(
                    "no process with the directory of {} has caught up with the leader in time; nothing was changed. Check the \
                     directory id in meta.properties of node {}, and its log for warnings",
                    as_kafka_shows(voter.key),
                    voter.key.id
                );
                (ErrorCode::RequestTimedOut, text)
            }
            _ => {
                let what = match self {
                    Kind::Adds(voter) => format!("{} cannot be added", as_kafka_shows(voter.key)),
                    Kind::Removes(key) => format!("{} cannot be removed", as_kafka_shows(*key)),
                };
                let text = format!(
                    "{what} now: voters {silent:?} do not fetch from the leader, are behind or cannot save a vote, so the voters {:?} could not commit anything. \
                     Start those voters first, or remove one of them instead",
                    set.ids()
                );
                (ErrorCode::InvalidRequest, text)
            }
        }
    }
}

impl AsLeader<'_> {
    pub(crate) fn handle_add_voter(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        version: i16,
        request: AddRaftVoterRequest,
    ) {
        if let Err(refusal) = self.start_adding(cx, token, version, &request) {
            respond(cx, token, add_response(Some(refusal)));
        }
    }

    fn start_adding(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        version: i16,
        request: &AddRaftVoterRequest,
    ) -> Result<(), Refusal> {
        if !self.is_our_cluster(request.cluster_id.as_ref()) {
            return Err(plain(ErrorCode::InconsistentClusterId));
        }
        self.must_lead()?;
        let key = voter_key(NodeId(request.voter_id), request.voter_directory_id)?;
        let listeners =
            voter_endpoints(request.listeners.iter().map(|l| (&l.name, &l.host, l.port)))?;
        let voter = Voter { key, listeners, kraft_version_range: (0, 0) };
        let to = self.default_address(&voter)?;
        self.must_be_free_to_change()?;
        self.must_be_dynamic()?;
        if self.voters().get(key.id).is_some() {
            let text = format!(
                "node {} is a voter already ({}); remove it first to change its directory",
                key.id,
                self.voters().ids().iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
            );
            return Err((ErrorCode::DuplicateVoter, text));
        }
        let timeout = Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into());
        let ack_when_committed = version < 1 || request.ack_when_committed;
        let change = VoterChange {
            token: Some(token),
            kind: Kind::Adds(voter),
            stage: Stage::Probing,
            ack_when_committed,
            requested_at: cx.now.time,
            committed: self.high_watermark.unwrap_or(0),
            fetches: BTreeMap::new(),
            deadline: cx.now.time + timeout.min(MAX_TIMEOUT),
        };
        self.set_change(Some(change));
        let directory_id = key.directory_id.filter(|_| !mutated!(self, ChangesVotersUnconfirmed));
        let probe = probe_request(&self.config.cluster_id, ReplicaKey { directory_id, ..key });
        self.send(cx, to, Purpose::ProbeVoter, probe);
        Ok(())
    }

    pub(crate) fn handle_probe_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let level = self.kraft_version();
        let listener = self.config.default_listener.clone();
        let taken = self.why_address_is_taken(&call.to, cx.now.time);
        let Some(state) = self.state_mut() else {
            return;
        };
        let Some(change) = &mut state.change else {
            return;
        };
        let VoterChange { kind: Kind::Adds(voter), stage: stage @ Stage::Probing, .. } = change
        else {
            return;
        };
        let asked = voter.endpoint(&listener);
        if asked.is_none_or(|it| (&it.host, it.port) != (&call.to.host, call.to.port)) {
            // The outcome of an earlier request, for another node.
            return;
        }
        let (id, place) = (voter.key.id, format!("{}:{}", call.to.host, call.to.port));
        let refusal = match result {
            Ok(it) if is_of_other_node(&it) => Some((
                ErrorCode::InvalidRequest,
                format!(
                    "a broker or another controller than {id} responds at {place}, or one with another directory; nothing was \
                     changed. Check advertised.listeners, and the directory id in meta.properties of node {id}"
                ),
            )),
            Ok(_) if taken.is_some() => taken.map(|why| (ErrorCode::InvalidRequest, why)),
            Ok(PeerResponse::ApiVersions(response)) if response.error_code == 0 => {
                let range = response.supported_features.iter().find(|f| f.name == "kraft.version");
                let range = range.and_then(|f| {
                    Some((u16::try_from(f.min_version).ok()?, u16::try_from(f.max_version).ok()?))
                });
                match range {
                    Some((min, max)) if min <= level && level <= max => {
                        voter.kraft_version_range = (min, max);
                        *stage = Stage::Confirming;
                        None
                    }
                    _ => Some((
                        ErrorCode::InvalidRequest,
                        format!(
                            "node {id} at {place} does not support kraft.version {level}, which is finalized: upgrade \
                             that node first"
                        ),
                    )),
                }
            }
            Ok(_) => Some((
                ErrorCode::RequestTimedOut,
                format!(
                    "node {id} at {place} did not report which kraft.version it supports; try again"
                ),
            )),
            // Kafka has this code for each failure of the call.
            Err(RpcFailure::Authentication) => Some((
                ErrorCode::RequestTimedOut,
                format!(
                    "node {id} at {place} and this leader do not accept each other's login, user or certificate; nothing was \
                     changed. Compare their security settings and super.users. The log of node {id} says more"
                ),
            )),
            Err(failure) => Some((
                ErrorCode::RequestTimedOut,
                format!(
                    "node {id} cannot be reached at {place} ({failure:?}); nothing was changed"
                ),
            )),
        };
        match refusal {
            Some(refusal) => self.end_change(cx, Some(refusal)),
            None => self.confirm_change(cx),
        }
    }

    /// The voters after a change.
    fn new_set(&self, kind: &Kind) -> VoterSet {
        match kind {
            Kind::Adds(voter) => self.voters().with(voter.clone()),
            Kind::Removes(key) => self.voters().without(key.id),
        }
    }

    /// Responds to all parked fetches, so that the others fetch again at once.
    fn confirm_change(&mut self, cx: &mut Cx) {
        self.wake_all(cx);
        self.append_confirmed_change(cx);
    }

    /// Appends the new voter set once a majority of it works.
    pub(crate) fn append_confirmed_change(&mut self, cx: &mut Cx) {
        let RoleState::Leader(state) = &self.role else { return };
        let Some(change) = state.change.as_ref().filter(|it| it.stage == Stage::Confirming) else {
            return;
        };
        let set = self.new_set(&change.kind);
        let silent = self.silent_voters(state, change, &set);
        let lacks_new_voter =
            matches!(&change.kind, Kind::Adds(voter) if silent.contains(&voter.key.id));
        let works = set.len() - silent.len() >= set.majority() && !lacks_new_voter;
        if works || mutated!(self, ChangesVotersUnconfirmed) {
            let at = self.append_voter_set(cx, &set);
            self.change_appended(cx, at);
        }
    }

    /// The voters of that set that have not shown any activity since the request.
    fn silent_voters(
        &self,
        state: &LeaderState,
        change: &VoterChange,
        set: &VoterSet,
    ) -> Vec<NodeId> {
        let works = |key: ReplicaKey| {
            if key.id == self.config.node_id {
                // The followers also commit without a leader whose disk hangs.
                return self.log.persisted() >= change.committed;
            }
            let observer = state.observers.get(key);
            // A new disk votes only after it has caught up. An earlier time may come from a snapshot, which it does not count.
            let caught_up = observer.and_then(|it| it.last_caught_up);
            if !state.voters.contains_key(&key.id)
                && caught_up
                    .is_none_or(|at| change.ack_when_committed && at.time < change.requested_at)
            {
                return false;
            }
            // A controller that joins by itself does not fetch while it waits for the response.
            let has_just_joined = !change.ack_when_committed
                && observer
                    .and_then(|it| it.last_fetch)
                    .is_some_and(|at| at.time + self.config.fetch_timeout >= change.requested_at);
            has_just_joined || change.fetches.get(&key).is_some_and(|it| *it >= FETCHES_OF_LIVING)
        };
        set.iter().map(|voter| voter.key).filter(|key| !works(*key)).map(|key| key.id).collect()
    }

    /// Whether the pending change removes this leader, so that an election follows.
    pub(crate) fn is_removing_itself(&self) -> bool {
        let RoleState::Leader(state) = &self.role else { return false };
        let kind = state.change.as_ref().map(|it| &it.kind);
        matches!(kind, Some(Kind::Removes(key)) if key.id == self.config.node_id)
    }

    /// Counts a fetch by a voter of the new set. Called before the fetch may commit anything.
    pub(crate) fn note_fetch_for_change(&mut self, cx: &mut Cx, key: ReplicaKey, offset: Offset) {
        let is_voter = self.voters().contains(key);
        if let Some(state) = self.state_mut()
            && let Some(change) = &mut state.change
            && change.stage == Stage::Confirming
            && offset >= change.committed
            && (is_voter || change.new_voter() == Some(key))
        {
            *change.fetches.entry(key).or_default() += 1;
            self.append_confirmed_change(cx);
        }
    }

    /// Appends a voter set and returns the record's offset.
    pub(crate) fn append_voter_set(&mut self, cx: &mut Cx, set: &crate::VoterSet) -> Offset {
        assert!(
            self.voters().has_overlapping_majority(set),
            "voters change one at a time: {:?} to {:?}",
            self.voters().ids(),
            set.ids()
        );
        assert!(!set.is_empty(), "a quorum has voters");
        let at = self.log.end().offset;
        self.append_control(cx, &[voters_record(set)]);
        at
    }

    fn change_appended(&mut self, cx: &mut Cx, at: Offset) {
        let Some(state) = self.state_mut() else {
            return;
        };
        let Some(change) = &mut state.change else {
            return;
        };
        change.stage = Stage::Committing(at);
        if !change.ack_when_committed
            && let Some(token) = change.token.take()
        {
            respond(cx, token, change.kind.response(None));
        }
        self.voter_change_committed(cx);
    }

    /// Called when the high watermark has advanced.
    pub(crate) fn voter_change_committed(&mut self, cx: &mut Cx) {
        let committed = |at: Offset| self.high_watermark.is_some_and(|hw| at < hw);
        let RoleState::Leader(state) = &self.role else {
            return;
        };
        let done = state
            .change
            .as_ref()
            .is_some_and(|c| matches!(c.stage, Stage::Committing(at) if committed(at)));
        let settled = state.committed_own_epoch && self.history.last_change().is_none_or(committed);
        if done {
            self.end_change(cx, None);
        }
        if settled && !self.is_voter() {
            // This leader removed itself, and that is committed now.
            self.resign_to_successors(cx, None);
        }
    }

    pub(crate) fn poll_voter_change(&mut self, cx: &mut Cx) {
        let RoleState::Leader(state) = &self.role else { return };
        let Some(change) = state.change.as_ref().filter(|c| c.deadline <= cx.now.time) else {
            return;
        };
        let refusal = match (change.stage, &change.kind) {
            (Stage::Probing, _) => (
                ErrorCode::RequestTimedOut,
                "the new voter did not respond in time; nothing was changed".to_owned(),
            ),
            (Stage::Confirming, kind) => {
                let set = self.new_set(kind);
                let silent = self.silent_voters(state, change, &set);
                let (code, mut why) = kind.cannot_be_committed(&set, &silent);
                if silent.contains(&self.config.node_id) {
                    why += ". The leader itself is behind, because its disk has not synced the log";
                }
                (code, why)
            }
            (Stage::Committing(_), _) => (
                ErrorCode::RequestTimedOut,
                "timed out before the change was committed; it is in the log and may still take effect"
                    .to_owned(),
            ),
        };
        self.end_change(cx, Some(refusal));
    }

    fn set_change(&mut self, change: Option<VoterChange>) -> Option<VoterChange> {
        std::mem::replace(&mut self.state_mut()?.change, change)
    }

    fn end_change(&mut self, cx: &mut Cx, refusal: Option<Refusal>) {
        if let Some(change) = self.set_change(None) {
            respond_to_change(cx, change, refusal);
        }
    }

    /// This replica has lost leadership.
    pub(crate) fn abandon_voter_change(&mut self, cx: &mut Cx, state: LeaderState) {
        if let Some(change) = state.change {
            respond_to_change(cx, change, Some(plain(ErrorCode::NotLeaderOrFollower)));
        }
    }

    pub(crate) fn cancel_voter_change(&mut self, token: RequestId) {
        if let Some(state) = self.state_mut()
            && let Some(change) = &mut state.change
            && change.token == Some(token)
        {
            change.token = None;
        }
    }

    pub(crate) fn handle_remove_voter(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        request: &RemoveRaftVoterRequest,
    ) {
        if let Err(refusal) = self.start_removing(cx, token, request) {
            respond(cx, token, remove_response(Some(refusal)));
        }
    }

    fn start_removing(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        request: &RemoveRaftVoterRequest,
    ) -> Result<(), Refusal> {
        if !self.is_our_cluster(request.cluster_id.as_ref()) {
            return Err(plain(ErrorCode::InconsistentClusterId));
        }
        self.must_lead()?;
        let key = voter_key(NodeId(request.voter_id), request.voter_directory_id)?;
        self.must_be_free_to_change()?;
        self.must_be_dynamic()?;
        let set = self.voters();
        if set.get(key.id).is_none_or(|v| v.key != key) {
            // Kafka's text, which kafka-metadata-quorum prints.
            let voters: Vec<String> = set.iter().map(|it| as_kafka_shows(it.key)).collect();
            let (key, voters) = (as_kafka_shows(key), voters.join(", "));
            let text = format!("Cannot remove voter {key} from the set of voters [{voters}]");
            return Err((ErrorCode::VoterNotFound, text));
        }
        if set.len() == 1 {
            let text = format!("{key} cannot be removed: a quorum keeps at least one voter");
            return Err((ErrorCode::VoterNotFound, text));
        }
        self.set_change(Some(VoterChange {
            token: Some(token),
            kind: Kind::Removes(key),
            stage: Stage::Confirming,
            ack_when_committed: true,
            requested_at: cx.now.time,
            committed: self.high_watermark.unwrap_or(0),
            fetches: BTreeMap::new(),
            deadline: cx.now.time + self.config.request_timeout,
        }));
        self.confirm_change(cx);
        Ok(())
    }

    fn must_be_dynamic(&self) -> Result<(), Refusal> {
        if self.kraft_version() > 0 {
            return Ok(());
        }
        let text = "voters can be changed from kraft.version 1 on, and 0 is finalized: raise it with kafka-features, \
                    or change controller.quorum.voters on all nodes";
        Err((ErrorCode::UnsupportedVersion, text.to_owned()))
    }
}

impl Raft {
    /// Whether to respond to this replica's fetch at once, because its next fetch decides about a voter change.
    pub(crate) fn awaits_next_fetch(&self, replica: Option<ReplicaKey>) -> bool {
        let RoleState::Leader(state) = &self.role else { return false };
        let change = state.change.as_ref().filter(|it| it.stage == Stage::Confirming);
        let fetches = change.zip(replica).and_then(|(it, key)| it.fetches.get(&key));
        fetches.is_some_and(|it| *it < FETCHES_OF_LIVING)
    }

    pub(crate) fn must_lead(&self) -> Result<(), Refusal> {
        if self.is_leader() && self.shutdown_deadline.is_none() {
            Ok(())
        } else {
            Err(plain(ErrorCode::NotLeaderOrFollower))
        }
    }

    pub(crate) fn must_be_free_to_change(&self) -> Result<(), Refusal> {
        if mutated!(self, OverlappingVoterChanges) {
            return Ok(());
        }
        let RoleState::Leader(state) = &self.role else {
            return Err(plain(ErrorCode::NotLeaderOrFollower));
        };
        let busy = if state.change.is_some() {
            "another voter change is in progress; retry when it is finished"
        } else if !state.committed_own_epoch {
            "the new leader has not committed a record of its epoch yet"
        } else if self.history.last_change() >= self.high_watermark {
            "the previous voter change is not committed yet"
        } else {
            return Ok(());
        };
        Err((ErrorCode::RequestTimedOut, format!("{busy}; try again")))
    }

    /// The address of a voter: its endpoint on this quorum's first listener, which it must have.
    pub(crate) fn default_address(&self, voter: &Voter) -> Result<PeerAddress, Refusal> {
        let listener = &self.config.default_listener;
        match voter.endpoint(listener) {
            Some(endpoint) => Ok(PeerAddress {
                node: Some(voter.key.id),
                host: endpoint.host.clone(),
                port: endpoint.port,
            }),
            None => Err((
                ErrorCode::InvalidRequest,
                format!("{} has no endpoint on the listener {listener}", voter.key),
            )),
        }
    }
}

pub(crate) fn voter_key(id: NodeId, directory: Uuid) -> Result<ReplicaKey, Refusal> {
    match known_directory(directory) {
        Some(directory) if id.0 >= 0 => Ok(ReplicaKey { id, directory_id: Some(directory) }),
        _ => Err((
            ErrorCode::InvalidRequest,
            format!("a voter is named by its id and directory id, not by {id} and {directory}"),
        )),
    }
}

fn as_kafka_shows(key: ReplicaKey) -> String {
    let directory = key.directory_id.map_or("<undefined>".to_owned(), |it| it.to_string());
    format!("ReplicaKey(id={}, directoryId={directory})", key.id)
}

fn plain(error: ErrorCode) -> Refusal {
    (error, error.message().to_owned())
}

fn respond_to_change(cx: &mut Cx, change: VoterChange, refusal: Option<Refusal>) {
    let Some(token) = change.token else { return };
    respond(cx, token, change.kind.response(refusal));
}

fn add_response(refusal: Option<Refusal>) -> AnyResponse {
    let (error, message) = refusal.unzip();
    AnyResponse::AddRaftVoter(AddRaftVoterResponse {
        error_code: error.unwrap_or(ErrorCode::None).code(),
        error_message: message.map(Into::into),
        ..Default::default()
    })
}

fn remove_response(refusal: Option<Refusal>) -> AnyResponse {
    let (error, message) = refusal.unzip();
    AnyResponse::RemoveRaftVoter(RemoveRaftVoterResponse {
        error_code: error.unwrap_or(ErrorCode::None).code(),
        error_message: message.map(Into::into),
        ..Default::default()
    })
}
