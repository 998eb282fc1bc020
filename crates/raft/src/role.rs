use crate::leader::LeaderState;
use crate::log_comparison::LeaderLog;
use crate::reported_address::ConfirmedAddress;
use crate::resignation::TermEnd;
use quorate_base::{Epoch, NodeId, OffsetAndEpoch, ReplicaKey, Time};
use std::collections::BTreeSet;

/// The role of a replica. An observer is a replica that is not in the voter set; it is only ever `Unattached` or
/// `Follower`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Knows no leader it can fetch from.
    Unattached,
    /// Sends pre-votes, to find out whether it would win an election (KIP-996), in the current epoch.
    Prospective,
    /// Requests votes in a new epoch.
    Candidate,
    /// Fetches from a leader.
    Follower,
    /// Leads.
    Leader,
    /// Led this epoch and resigned: does not vote in it any more.
    Resigned,
}

#[derive(Clone, Debug)]
pub(crate) enum RoleState {
    Unattached(Unattached),
    Prospective(Election),
    Candidate(Election),
    Follower(Follower),
    Leader(Box<LeaderState>),
    Resigned(Resigned),
}

#[derive(Clone, Debug)]
pub(crate) struct Unattached {
    /// When a voter starts an election.
    pub election_deadline: Time,
}

#[derive(Clone, Debug)]
pub(crate) struct Election {
    pub granted: BTreeSet<NodeId>,
    pub rejected: BTreeSet<NodeId>,
    /// Voters that granted their votes, but have lost records (`outdated_voters.rs`).
    pub outdated: BTreeSet<NodeId>,
    /// Voters that refused or closed the connection, until they respond.
    pub unreachable: BTreeSet<NodeId>,
    /// When this attempt ends: at the election timeout, or sooner if it cannot be won.
    pub deadline: Time,
    /// Prospective only: the leader that this replica suspects and may return to.
    pub leader: Option<NodeId>,
    /// Prospective only: started on suspicion, before the fetch timeout. It must not become a real election without a
    /// response from another voter.
    pub only_suspicion: bool,
    /// Started on suspicion only: when the leader counts as lost, whatever the pre-vote results in.
    pub fetch_deadline: Option<Time>,
}

impl Election {
    /// An election with this replica's own vote.
    pub fn new(me: NodeId, deadline: Time) -> Election {
        Election {
            granted: BTreeSet::from([me]),
            rejected: BTreeSet::new(),
            outdated: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            deadline,
            leader: None,
            only_suspicion: false,
            fetch_deadline: None,
        }
    }

    /// Whether this voter has granted or refused its vote.
    pub fn has_answer_of(&self, id: NodeId) -> bool {
        [&self.granted, &self.rejected, &self.outdated].iter().any(|it| it.contains(&id))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Follower {
    pub leader: NodeId,
    /// When the leader counts as lost.
    pub fetch_deadline: Time,
    /// Set once the leader is suspected: when to start the pre-vote.
    pub suspect_at: Option<Time>,
    pub term_end: TermEnd,
    /// The leader has resigned: start an election at `suspect_at`, without a pre-vote.
    pub leader_resigned: bool,
    /// This replica is the first of the successors that the leader named.
    pub start_election_at_once: bool,
    /// True once a fetch succeeded: from then on pre-votes are refused.
    pub has_fetched: bool,
    /// The fetch timeout has passed, even if a delayed message has renewed it since. Or a call has failed during a download.
    /// The logs must be compared again.
    pub was_away: bool,
    /// When a fetch last succeeded, and the high watermark in its response.
    pub last_fetch: Option<Time>,
    pub leader_high_watermark: Option<quorate_base::Offset>,
    /// When the leader first said that this voter needs a pass (`uncounted.rs`).
    pub needs_pass_since: Option<Time>,
    /// The leader has responded to a fetch with records or an empty result, so this log is the beginning of its log. A
    /// response with a diverging epoch or a snapshot does not show this yet.
    pub log_matches_leader: bool,
    /// The result of comparing logs so far. Nothing is appended or truncated until the logs are known to be the same.
    pub leader_log: LeaderLog,
    /// The leader has offered a snapshot instead of the batch to compare.
    pub snapshot_offered: bool,
    /// The leader returned nothing from the start of the batch to compare, so the next fetch starts at its end.
    pub compare_from_end: bool,
    /// The leader belongs to this replica's quorum (`same_quorum.rs`).
    pub leader_is_known_voter: bool,
    /// It has shown that before. Only the first time renews the fetch timeout, so a leader whose fetches all fail is given up.
    pub was_identified: bool,
    /// The leader has responded to the question for its voters' directories.
    pub has_named_voters: bool,
    /// Since when this voter of a static quorum has known that the leader does not know its directory (`founder.rs`).
    pub unknown_to_leader_since: Option<Time>,
    /// The leader's log may not be that of the quorum that this replica has founded (`founder.rs`).
    pub is_doubted: bool,
    /// When the leader's log was last recovered, if it was asked (`recovered_quorum.rs`).
    pub last_recovery: Option<Epoch>,
    /// Until then, a response of the leader counts as arriving (`slow_links.rs`).
    pub receives_until: Time,
    /// Since when the leader has named too few voters to decide whether it belongs to the same quorum.
    pub undecided_since: Option<Time>,
    pub download: Option<Download>,
    /// When to compare this replica's entry in the voter set with its configuration.
    pub update_voter_at: Time,
    /// The endpoints in the last report to this leader.
    pub reported: Vec<crate::Endpoint>,
    /// The leader has accepted that report.
    pub updated_leader: bool,
    /// Under Kafka's leader: where this voter has reached itself.
    pub confirmed: ConfirmedAddress,
    /// Observer only: when to try to join the voter set.
    pub join_at: Time,
    /// Observer only: the voter with this node's id and another directory, and since when it does not fetch.
    pub silent_namesake: Option<(ReplicaKey, Time)>,
    /// Observer only: the last call to its own advertised address has reached it.
    pub reaches_itself: bool,
}

/// A snapshot that is being fetched.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Download {
    pub id: OffsetAndEpoch,
    pub position: u64,
    /// All bytes have arrived; the driver checks and installs them.
    pub installing: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Resigned {
    /// When a voter that stays in the quorum starts an election again.
    pub deadline: Time,
    /// Voters that have not acknowledged EndQuorumEpoch.
    pub unacknowledged: BTreeSet<NodeId>,
    /// Best successor first.
    pub successors: Vec<ReplicaKey>,
}
