//! KRaft as a pure state machine (KIP-595, 630, 853, 996, 1166, 1186).
//!
//! [`Raft`] knows the log as offsets and epochs; it passes record bytes through unread. The driver feeds it [`Event`]s
//! and executes the resulting [`Action`]s, strictly in order.
#![forbid(unsafe_code)]

mod action;
mod address_check;
mod called_address;
mod clock_difference;
mod committed;
mod config;
mod copied_voter;
mod describe;
mod discovery;
mod election_reason;
mod epoch_limit;
mod epoch_rpcs;
mod event;
mod fetch;
mod follower;
mod founder;
mod grown_quorum;
mod handler;
mod identity;
mod kraft_version;
mod later_members;
mod leader;
mod leaderless;
mod listeners;
mod log_comparison;
mod log_view;
mod lone_voter;
mod lost_by_quorum;
mod membership;
mod missing_vote;
mod mutant;
mod observers;
mod other_quorum;
mod outcome;
mod outdated_voters;
mod own_address;
mod pass;
mod peers;
mod quorum;
mod raft;
mod recovered_quorum;
mod recovery;
mod reported_address;
mod resignation;
mod responses;
mod role;
mod same_quorum;
mod slow_disks;
mod slow_links;
mod snapshot;
mod static_lists;
mod transfer;
mod transitions;
mod trusted_responses;
mod uncalled;
mod uncounted;
mod unused_log;
mod view;
mod vote;
mod voter_change;
mod voter_set;
mod voter_update;

pub use action::{Action, LogBatch, LogRead, PeerAddress, SnapshotRead};
pub use config::{BatchId, Config, ElectionState, LogSummary, RecoveredState};
pub use event::{Event, PeerRequest, PeerResponse, RequestId, RpcFailure, RpcId};
pub use leader::ObserverProgress;
pub use log_view::FetchPosition;
pub use missing_vote::MissingVote;
#[cfg(feature = "mutants")]
pub use mutant::Mutant;
pub use quorate_base::LogLevel;
pub use raft::Raft;
pub use role::Role;
pub use view::{FetchStatus, QuorumView, ReplicaStatus};
pub use voter_set::{Endpoint, Voter, VoterSet};
