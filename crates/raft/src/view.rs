//! A copy of what a replica knows about its quorum, for health checks, metrics and the operator.

use crate::leader::Progress;
use crate::raft::Raft;
use crate::role::RoleState;
use crate::{Endpoint, MissingVote, Role};
use quorate_base::{Epoch, NodeId, Now, Offset, OffsetAndEpoch, ReplicaKey, Time};
use std::time::Duration;

/// A replica's view of the quorum at one moment.
#[derive(Clone, PartialEq, Debug)]
pub struct QuorumView {
    /// The role of this replica.
    pub role: Role,
    /// Whether exactly this replica is in the voter set.
    pub is_voter: bool,
    /// Why this replica does not vote although the quorum counts it as a voter.
    pub missing_vote: Option<MissingVote>,
    /// Why the leader does not count this follower, and what to do.
    pub uncounted: Option<String>,
    /// When the leader first asked this follower for a pass that it has not received. Meanwhile, the fetches that the leader
    /// counts for its id are those of another process.
    pub lacks_pass_since: Option<Time>,
    /// The current epoch.
    pub epoch: Epoch,
    /// The replica that got this replica's vote in the epoch.
    pub voted: Option<ReplicaKey>,
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// The current voter set, by id.
    pub voters: Vec<ReplicaStatus>,
    /// Other voter lists of a static quorum that still count: majorities of these are needed as well
    /// (`static_lists.rs`).
    pub other_lists: Vec<Vec<NodeId>>,
    /// The other replicas that fetch; known to the leader only.
    pub observers: Vec<ReplicaStatus>,
    /// The finalized kraft.version.
    pub kraft_version: u16,
    /// Whether a voter change is in progress; known to the leader only.
    pub voter_change: Option<bool>,
    /// First offset of the log.
    pub log_start: Offset,
    /// One past the last record appended, and its epoch.
    pub log_end: OffsetAndEpoch,
    /// All records below are synced to the local disk.
    pub persisted: Offset,
    /// All records below are committed, if known.
    pub high_watermark: Option<Offset>,
    /// The newest snapshot, except for the bootstrap checkpoint.
    pub latest_snapshot: Option<OffsetAndEpoch>,
    /// The state of fetching, if this replica follows a leader.
    pub following: Option<FetchStatus>,
    /// `controller.quorum.fetch.timeout.ms`. A replica that fetched within this time counts as active.
    pub fetch_timeout: Duration,
}

/// One replica, as another one sees it. Only the leader knows the offsets and times.
#[derive(Clone, PartialEq, Debug)]
pub struct ReplicaStatus {
    /// Node id and directory id.
    pub key: ReplicaKey,
    /// Where it listens; empty for observers.
    pub listeners: Vec<Endpoint>,
    /// End of its synced log as of its last fetch.
    pub log_end: Option<Offset>,
    /// When it last fetched.
    pub last_fetch: Option<Now>,
    /// When it last had the whole log of the leader.
    pub last_caught_up: Option<Now>,
}

/// How a follower or observer fetches from its leader.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct FetchStatus {
    /// The leader.
    pub leader: NodeId,
    /// When a fetch last succeeded in this epoch.
    pub last_fetch: Option<Time>,
    /// The high watermark that the leader reported last; it may be above the end of the local log.
    pub leader_high_watermark: Option<Offset>,
    /// The snapshot that is being fetched or installed, and how many bytes of it have arrived.
    pub download: Option<(OffsetAndEpoch, u64)>,
    /// How far this machine's clock is ahead of the leader's, in milliseconds; negative if it is behind. Known after a
    /// minute.
    pub clock_ahead_ms: Option<i64>,
    /// The leader runs Quorate: it has sent this voter a pass, or requires one. Kafka's leaders do neither.
    pub leader_is_quorate: bool,
}

impl Raft {
    /// Copies what this replica knows about its quorum. Costs a few allocations per voter and observer.
    pub fn view(&self) -> QuorumView {
        let leader_state = match &self.role {
            RoleState::Leader(state) => Some(state),
            _ => None,
        };
        let me = self.config.local_key();
        let voter = |voter: &crate::Voter| {
            let mut member = match leader_state.and_then(|it| it.voters.get(&voter.key.id)) {
                Some(progress) => ReplicaStatus::of(progress),
                None => ReplicaStatus::unknown(voter.key),
            };
            member.listeners.clone_from(&voter.listeners);
            if voter.key.id == me.id && self.is_voter() {
                member.key = me;
                member.listeners = self.announced_listeners().to_vec();
                member.log_end = Some(self.log.persisted());
            }
            member
        };
        let following = match &self.role {
            RoleState::Follower(state) => Some(FetchStatus {
                leader: state.leader,
                last_fetch: state.last_fetch,
                leader_high_watermark: state.leader_high_watermark,
                download: state.download.map(|it| (it.id, it.position)),
                clock_ahead_ms: self.clock.known(state.leader),
                leader_is_quorate: state.needs_pass_since.is_some()
                    || self.passes.has_pass_of(state.leader, self.epoch),
            }),
            _ => None,
        };
        QuorumView {
            role: self.role(),
            is_voter: self.is_voter(),
            missing_vote: self.missing_vote(),
            uncounted: self
                .why_uncounted()
                .or_else(|| self.why_anonymous())
                .or_else(|| self.why_address_is_missing()),
            lacks_pass_since: self.lacks_pass_since(),
            epoch: self.epoch,
            voted: self.voted,
            leader: self.leader().map(|(leader, _)| leader),
            voters: self.voters().iter().map(voter).collect(),
            other_lists: self.other_lists().into_iter().cloned().collect(),
            observers: leader_state
                .map(|it| it.observers.values().map(ReplicaStatus::of).collect())
                .unwrap_or_default(),
            kraft_version: self.kraft_version(),
            voter_change: leader_state.map(|it| it.change.is_some()),
            log_start: self.log.start(),
            log_end: self.log.end(),
            persisted: self.log.persisted(),
            high_watermark: self.high_watermark,
            latest_snapshot: self.log.latest_snapshot(),
            following,
            fetch_timeout: self.config.fetch_timeout,
        }
    }
}

impl ReplicaStatus {
    fn unknown(key: ReplicaKey) -> ReplicaStatus {
        ReplicaStatus {
            key,
            listeners: Vec::new(),
            log_end: None,
            last_fetch: None,
            last_caught_up: None,
        }
    }

    fn of(progress: &Progress) -> ReplicaStatus {
        ReplicaStatus {
            key: progress.key,
            listeners: Vec::new(),
            log_end: progress.end,
            last_fetch: progress.last_fetch,
            last_caught_up: progress.last_caught_up,
        }
    }
}
