//! Known bugs that tests can switch on, to check that the simulator finds each of them. The feature `mutants` is off in
//! every release build.

/// A known bug.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// A leader commits records of earlier epochs by counting replicas (against Raft §5.4.2).
    OwnEpochRuleDropped,
    /// A restarted leader continues to lead its epoch.
    LeaderResumesEpoch,
    /// A follower whose log diverges empties it, including committed records.
    TruncatesBelowHighWatermark,
    /// A change of the voter set does not wait for the previous one.
    OverlappingVoterChanges,
    /// Candidates with shorter logs get votes (against Raft §5.4.1).
    VotesForStaleLogs,
    /// One voter less than a majority is enough to commit.
    MinorityCommits,
    /// A voter with an empty disk votes and acknowledges at once (docs/decisions/0003-empty-log.md).
    EmptyDiskVotes,
    /// In a static quorum, every process that fetches with a voter's id acknowledges for it, for example a broker.
    AnybodyAcknowledges,
    /// A fetch counts for the voter that it names, whether it shows the voter's pass or not.
    IgnoresPasses,
    /// A static voter list that was changed by more than one voter decides alone, whatever lists the other nodes have.
    ConfiguredListOnly,
    /// Voters' reports at kraft.version 0 still count in later terms of the same leader, and after the voter has stopped.
    ReportsOutliveTerm,
    /// A follower accepts any log with the right offset and epoch as a continuation of its own.
    TrustsAnyLeader,
    /// A follower replaces committed records with the snapshot of a leader that it never knew as a voter.
    TakesAnySnapshot,
    /// A restart forgets the committed offset.
    ForgetsCommittedOffset,
    /// A voter without its vote files votes as if it had never voted.
    ForgetsVotes,
    /// A replica adopts epochs and leaders from requests and responses that were meant for another directory.
    LearnsFromStrangers,
    /// An observer never returns from the epoch of a leader that it does not follow.
    ObserversKeepEpochs,
    /// The only voter of a quorum never looks for another quorum of its cluster.
    IgnoresOtherQuorum,
    /// A replica does not remember that its quorum has lost records that it has.
    ForgetsLostRecords,
    /// A voter accepts any epoch that a peer names.
    BelievesAnyEpoch,
    /// A static voter list that differs by one voter from the list in effect decides alone.
    SimilarListDecidesAlone,
    /// A candidate counts the vote of a voter that is known to have lost acknowledged records.
    CountsOutdatedVoters,
    /// A new leader writes the address that it advertises into the voter set at once.
    WritesOwnAddressUnchecked,
    /// A leader writes the address that a voter reports, without a call to it.
    TakesReportedAddress,
    /// One call that reaches a voter at its new address is enough.
    TrustsOneCall,
    /// A voter gets an address that another voter has.
    SharesAddresses,
    /// A voter keeps the first address that it has learned for the leader of an epoch.
    KeepsLeaderAddress,
    /// A replica that looks for a leader fetches under its own id, and so acknowledges records that it has not synced.
    ClaimsUnsyncedRecords,
    /// A follower fetches a snapshot again at once after it could not store one.
    RepeatsSnapshotAtOnce,
    /// A voter keeps a leader that a request has named, although the other voters name another one.
    KeepsUnprovenLeader,
    /// A node that was restored alone leads at once, although the earlier voters are in an election.
    LeadsDuringEarlierElection,
    /// One known directory is enough to show that a leader with a snapshot belongs to this quorum.
    TrustsOneKnownDirectory,
    /// Each EndQuorumEpoch request causes an election, whoever has sent it.
    BelievesResignations,
    /// Deadlines of elections do not grow on slow disks.
    IgnoresSlowDisks,
    /// A leader changes the voters, although no majority of the new set fetches.
    ChangesVotersUnconfirmed,
    /// A voter whose log was deleted counts as new.
    TakesDeletedLogForNew,
    /// A voter that fetches its lost log again takes each earlier voter set for the current one.
    TrustsOutdatedVoters,
    /// A static voter that catches up by a snapshot keeps its former list of voters.
    SnapshotHidesList,
    /// A leader at an unknown address delays the election of another one.
    WaitsForMovedLeader,
    /// Once the log has reached the limit for epochs, a voter accepts epochs far above it.
    WidensEpochLimit,
    /// One request can raise a voter's epoch to the limit.
    TakesAnyStepFromRequests,
    /// An old copy of the only voter's disk takes the epochs of former voters that were added again since.
    OutbidsFormerVoters,
    /// A voter takes an old copy of the only voter's disk for its own quorum, because that copy knows it as a former voter.
    TrustsOldLoneVoter,
    /// The only voter keeps leading, although a controller counts it as one of several voters.
    IgnoresLaterMembers,
    /// A voter with records votes for a candidate whose log was restored from a backup since. That candidate also tells its epoch
    /// to everybody: otherwise no voter gets as far as that vote.
    ElectsRestoredLog,
    /// A follower does not compare logs again with a leader that was out of reach.
    TrustsReturnedLeader,
    /// The only voter takes a failed login or a missing route for an absent quorum.
    LeadsAfterFailedCall,
    /// A voter that was restored alone leads, although it has found the working quorum.
    RestoredLeadsAnyway,
    /// A recovered log counts as unused although brokers and clients rely on it.
    OverlooksFirstUse,
    /// A node with an unused log tells its epoch to the leader of the earlier voters.
    DeposesEarlierLeader,
    /// A recovered replica without a leader tells its epoch to the former voters.
    LeaksRecoveredEpoch,
    /// A former voter takes the epoch of a recovery, and saves that recovery only once it has compared the logs.
    IgnoresToldRecovery,
    /// Former voters keep their quorum if the recovered node has a new disk.
    OverlooksRecoveredDisk,
    /// A former voter tells the epoch of the recovery to the others, which do not know of the recovery.
    PassesRecoveredEpochOn,
    /// A former voter may be elected again once it has accepted the recovered leader, before it has any of its records.
    ForgetsRecoveryEarly,
    /// Voters that were recovered together elect a leader without a look for the earlier voters.
    SeveralRecoveredAskNobody,
    /// A broker learns an epoch that only one voter has.
    TellsBrokersAnyEpoch,
    /// A replica empties its log, and has not saved that this is no loss.
    TruncatesBeforeSaving,
    /// A voter calls any address in a request that also names a known one.
    TrustsAnyKnownEndpoint,
    /// On a slow disk, a voter that has refused a shorter log starts an election before that candidate can have won.
    HurriesOnSlowDisks,
    /// A follower leaves its leader if the response to an earlier fetch arrives while it compares logs.
    MisreadsEarlierFetch,
    /// An empty voter of a static quorum copies from a leader that has never called it.
    CopiesFromStranger,
    /// The empty first voters of a grown quorum take it for new, although a later voter calls them.
    FoundsNextToGrownQuorum,
    /// Their second quorum keeps electing leaders while the real one calls them.
    OutbidsGrownQuorum,
    /// In the node, not in raft: a leader that resigns treats its uncommitted decisions as committed.
    StaleImageAfterResigning,
}

/// Whether one of these bugs is switched on. Without the feature this is `false` at compile time.
macro_rules! mutated {
    ($raft:expr, $($bug:ident)|+) => {{
        #[cfg(feature = "mutants")]
        let mutated = matches!($raft.config.mutant, Some($(crate::Mutant::$bug)|+));
        #[cfg(not(feature = "mutants"))]
        let mutated = false;
        mutated
    }};
}
pub(crate) use mutated;
