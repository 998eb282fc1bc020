//! What the handlers of each role may change.
//!
//! A role's handlers are methods of its [`Handler`]. They can read the whole replica. But they can borrow mutably only the
//! state of their own role and the fields that are listed here: any other write does not compile. No list has the epoch,
//! the vote or the role. Those change in `transitions.rs`, which saves them before it sends anything.

use crate::clock_difference::ClockDifference;
use crate::election_reason::ElectionReason;
use crate::fetch::ParkedFetches;
use crate::leader::LeaderState;
use crate::log_view::LogView;
use crate::lost_by_quorum::RefusedLeader;
use crate::pass::Passes;
use crate::peers::{Outstanding, Peers, Purpose};
use crate::raft::{Cx, Raft};
use crate::role::{Election, Follower, Resigned, RoleState, Unattached};
use crate::same_quorum::KnownVoters;
use crate::snapshot::SnapshotPause;
use crate::static_lists::StaticLists;
use crate::transfer::TransferRequest;
use crate::uncalled::Calls;
use crate::voter_set::VoterHistory;
use crate::{Endpoint, LogBatch, PeerAddress, PeerRequest, PeerResponse, RpcFailure, Voter};
use quorate_base::{
    CommittedMark, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Time, UnusedLog, Uuid,
};
use quorate_protocol::KStr;
use quorate_protocol::control::ControlRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::ops::Deref;
use std::time::Duration;

/// A replica as the handlers of one role see it. `State` is the state of that role.
///
/// The replica may have another role: a request can reach a former leader, and a handler can end its own role. Then
/// `state_mut` returns `None`.
pub(crate) struct Handler<'a, State> {
    raft: &'a mut Raft,
    role: PhantomData<State>,
}

impl<State> Deref for Handler<'_, State> {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        self.raft
    }
}

/// Defines a role's handler, the method of [`Raft`] that returns it, and the access to the role's state.
macro_rules! role {
    ($handler:ident, $method:ident, $state:ty, $($variant:ident)|+) => {
        pub(crate) type $handler<'a> = Handler<'a, $state>;

        impl Raft {
            pub(crate) fn $method(&mut self) -> $handler<'_> {
                Handler { raft: self, role: PhantomData }
            }
        }

        impl $handler<'_> {
            pub(crate) fn state_mut(&mut self) -> Option<&mut $state> {
                match &mut self.raft.role {
                    $(RoleState::$variant(state))|+ => Some(state),
                    _ => None,
                }
            }
        }
    };
}

/// Lets a handler borrow these fields mutably.
macro_rules! may_change {
    ($($method:ident: $field:ident as $type:ty,)+) => {$(
        pub(crate) fn $method(&mut self) -> &mut $type {
            &mut self.raft.$field
        }
    )+};
}

/// Lets a handler call these methods of [`Raft`].
macro_rules! may_call {
    ($(fn $method:ident($($name:ident: $type:ty),*) $(-> $result:ty)?;)+) => {$(
        pub(crate) fn $method(&mut self, $($name: $type),*) $(-> $result)? {
            self.raft.$method($($name),*)
        }
    )+};
}

role!(AsLeader, as_leader, LeaderState, Leader);
role!(AsFollower, as_follower, Follower, Follower);
role!(AsCandidate, as_candidate, Election, Prospective | Candidate);
role!(AsUnattached, as_unattached, Unattached, Unattached);
role!(AsResigned, as_resigned, Resigned, Resigned);

/// Every role calls other nodes, and may learn from them that its role is over.
impl<State> Handler<'_, State> {
    may_change! {
        peers_mut: peers as Peers,
    }
    may_call! {
        fn send(cx: &mut Cx, to: PeerAddress, purpose: Purpose, request: PeerRequest);
        fn wait_for_a_leader(cx: &mut Cx);
        fn handle_bad_response(cx: &mut Cx, call: &Outstanding, why: &str);
        fn handle_error_code(cx: &mut Cx, call: &Outstanding, code: i16);
        fn handle_failed_call(cx: &mut Cx, call: &Outstanding, result: &Result<PeerResponse, RpcFailure>);
        fn jitter(most: Duration) -> Duration;
        fn maybe_transition(cx: &mut Cx, epoch: Epoch, leader: Option<NodeId>, endpoints: Vec<Endpoint>) -> bool;
        fn become_unattached(cx: &mut Cx, epoch: Epoch, leader: Option<NodeId>);
        fn become_prospective(cx: &mut Cx, leader: Option<NodeId>, reason: ElectionReason);
        fn announce(cx: &mut Cx);
        fn poll(cx: &mut Cx);
    }
}

/// A leader appends and commits. It never truncates.
impl AsLeader<'_> {
    may_change! {
        parked_mut: parked as ParkedFetches,
        passes_mut: passes as Passes,
        calls_mut: calls as Calls,
        transfer_mut: transfer as Option<TransferRequest>,
        reported_voters_mut: reported_voters as BTreeMap<NodeId, Voter>,
        proven_mut: proven as BTreeMap<NodeId, Uuid>,
        without_directory_mut: without_directory as BTreeSet<NodeId>,
        known_directories_mut: known_directories as KnownVoters,
    }
    may_call! {
        fn append(cx: &mut Cx, batch: LogBatch);
        fn apply_control(offset: Offset, record: &ControlRecord);
        fn commit(cx: &mut Cx, offset: Offset);
        fn poll_lone_leader(cx: &mut Cx);
        fn note_use(cx: &mut Cx);
        fn report_other_cluster(cx: &mut Cx, from: Option<NodeId>, cluster_id: Option<&KStr>);
        fn warn_once_a_minute(cx: &mut Cx, node: NodeId, why: String);
        fn enter_resigned(cx: &mut Cx, successors: Vec<ReplicaKey>);
    }
}

/// A follower makes its log the same as the leader's, and remembers which leaders it has accepted and refused.
impl AsFollower<'_> {
    may_change! {
        log_mut: log as LogView,
        history_mut: history as VoterHistory,
        static_lists_mut: static_lists as StaticLists,
        installing_mut: installing as Option<OffsetAndEpoch>,
        snapshot_pause_mut: snapshot_pause as Option<SnapshotPause>,
        mark_mut: mark as CommittedMark,
        passes_mut: passes as Passes,
        calls_mut: calls as Calls,
        clock_mut: clock as ClockDifference,
        unused_mut: unused as Option<UnusedLog>,
        compared_mut: compared as Option<(NodeId, Epoch)>,
        called_address_mut: called_address as Option<crate::PeerAddress>,
        refused_logs_mut: refused_logs as BTreeMap<NodeId, Time>,
        refused_in_epoch_mut: refused_in_epoch as Option<crate::lost_by_quorum::Refusal>,
        refused_leader_to_ask_mut: refused_leader_to_ask as Option<RefusedLeader>,
        known_directories_mut: known_directories as KnownVoters,
        request_voters_at_mut: request_voters_at as Time,
    }
    may_call! {
        fn append(cx: &mut Cx, batch: LogBatch);
        fn apply_control(offset: Offset, record: &ControlRecord);
        fn commit(cx: &mut Cx, offset: Offset);
        fn known_voter_keys() -> Vec<ReplicaKey>;
        fn persist_voter_list(cx: &mut Cx);
        fn save_outdated_voters(cx: &mut Cx);
        fn persist(cx: &mut Cx);
        fn leave_leader(cx: &mut Cx);
        fn warn_once_a_minute(cx: &mut Cx, node: NodeId, why: String);
        fn suspect_leader(cx: &mut Cx, leader: NodeId, reason: ElectionReason, lost_at: Option<Time>);
        fn become_candidate(cx: &mut Cx);
    }
}

/// A candidate counts votes or pre-votes. It leaves the log alone.
impl AsCandidate<'_> {
    may_change! {
        failed_elections_mut: failed_elections as u32,
        no_pre_vote_mut: no_pre_vote as BTreeSet<NodeId>,
        slow_disks_mut: slow_disks as crate::slow_disks::SlowDisks,
        suspected_leader_mut: suspected_leader as Option<NodeId>,
    }
    may_call! {
        fn become_candidate(cx: &mut Cx);
        fn lets_others_go_first(now: Time) -> bool;
        fn election_over(cx: &mut Cx);
        fn leave_leader(cx: &mut Cx);
        fn note_leader_address(leader: NodeId, named: Vec<Endpoint>);
        fn note_outdated_voter(why: String);
        fn become_leader(cx: &mut Cx, granting: Vec<NodeId>);
    }
}

/// An unattached replica looks for a leader.
impl AsUnattached<'_> {
    may_change! {
        discovery_turn_mut: discovery_turn as usize,
    }
    may_call! {
        fn election_timeout() -> Duration;
        fn forget_epoch();
        fn lone_voter_may_lead(cx: &mut Cx) -> bool;
    }
}
