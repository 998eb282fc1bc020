//! Known bugs, put back in on purpose: a simulator that does not find them proves nothing.

use crate::operator::Mistake;
#[cfg(feature = "mutants")]
use quorate_raft::Mutant as Raft;
use std::ops::Range;

/// A bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// The vote is written but not synced before the response is sent (Raft §5.2: persistent state).
    VoteNotSynced,
    /// A sync is reported before it is done: followers acknowledge, and leaders count, records that a crash may lose.
    AcknowledgeBeforeSync,
    /// The vote is stored in only one file, which a start script deletes.
    VoteForgotten,
    /// A snapshot is written from the state of the step before.
    StaleSnapshot,
    /// A bug within raft or the node.
    #[cfg(feature = "mutants")]
    Raft(quorate_raft::Mutant),
}

impl Mutant {
    /// All mutants, with their names on the command line, the seeds within which each must be found, and the operator's
    /// mistake that triggers it, if it needs one. The search for a rare bug begins near a seed that finds it.
    pub const ALL: &[(&str, Mutant, Range<u64>, Option<Mistake>)] = &[
        ("vote-not-synced", Mutant::VoteNotSynced, 0..100, None),
        ("acknowledge-before-sync", Mutant::AcknowledgeBeforeSync, 0..100, None),
        ("vote-forgotten", Mutant::VoteForgotten, 0..100, None),
        ("stale-snapshot", Mutant::StaleSnapshot, 0..100, None),
        #[cfg(feature = "mutants")]
        ("leader-resumes-epoch", Mutant::Raft(Raft::LeaderResumesEpoch), 0..100, None),
        #[cfg(feature = "mutants")]
        (
            "truncates-below-high-watermark",
            Mutant::Raft(Raft::TruncatesBelowHighWatermark),
            0..300,
            None,
        ),
        #[cfg(feature = "mutants")]
        (
            "overlapping-voter-changes",
            Mutant::Raft(Raft::OverlappingVoterChanges),
            260..6_000,
            None,
        ),
        #[cfg(feature = "mutants")]
        ("votes-for-stale-logs", Mutant::Raft(Raft::VotesForStaleLogs), 0..300, None),
        #[cfg(feature = "mutants")]
        ("minority-commits", Mutant::Raft(Raft::MinorityCommits), 0..100, None),
        #[cfg(feature = "mutants")]
        ("empty-disk-votes", Mutant::Raft(Raft::EmptyDiskVotes), 2_320..5_200, None),
        #[cfg(feature = "mutants")]
        ("stale-image-after-resigning", Mutant::Raft(Raft::StaleImageAfterResigning), 0..100, None),
        #[cfg(feature = "mutants")]
        (
            "anybody-acknowledges",
            Mutant::Raft(Raft::AnybodyAcknowledges),
            0..300,
            Some(Mistake::ReusesNodeId),
        ),
        #[cfg(feature = "mutants")]
        ("ignores-passes", Mutant::Raft(Raft::IgnoresPasses), 0..300, Some(Mistake::OpensPort)),
        #[cfg(feature = "mutants")]
        (
            "configured-list-only",
            Mutant::Raft(Raft::ConfiguredListOnly),
            0..300,
            Some(Mistake::EditsVoters),
        ),
        #[cfg(feature = "mutants")]
        (
            "trusts-any-leader",
            Mutant::Raft(Raft::TrustsAnyLeader),
            0..300,
            Some(Mistake::FormatsAlone),
        ),
        #[cfg(feature = "mutants")]
        (
            "forgets-committed-offset",
            Mutant::Raft(Raft::ForgetsCommittedOffset),
            0..300,
            Some(Mistake::RemovesLog),
        ),
        #[cfg(feature = "mutants")]
        (
            "forgets-lost-records",
            Mutant::Raft(Raft::ForgetsLostRecords),
            5_000..8_000,
            Some(Mistake::PutsOldDiskBack),
        ),
        #[cfg(feature = "mutants")]
        (
            "counts-outdated-voters",
            Mutant::Raft(Raft::CountsOutdatedVoters),
            130..430,
            Some(Mistake::PutsOldDiskBack),
        ),
        #[cfg(feature = "mutants")]
        ("forgets-votes", Mutant::Raft(Raft::ForgetsVotes), 390..3000, Some(Mistake::RemovesVotes)),
        #[cfg(feature = "mutants")]
        (
            "learns-from-strangers",
            Mutant::Raft(Raft::LearnsFromStrangers),
            90..1000,
            Some(Mistake::FormatsAlone),
        ),
        #[cfg(feature = "mutants")]
        (
            "similar-list-decides-alone",
            Mutant::Raft(Raft::SimilarListDecidesAlone),
            0..100,
            Some(Mistake::ListsItself),
        ),
        #[cfg(feature = "mutants")]
        (
            "takes-any-snapshot",
            Mutant::Raft(Raft::TakesAnySnapshot),
            0..300,
            Some(Mistake::MeetsOtherQuorum),
        ),
        #[cfg(feature = "mutants")]
        (
            "writes-own-address-unchecked",
            Mutant::Raft(Raft::WritesOwnAddressUnchecked),
            0..100,
            Some(Mistake::AdvertisesWrongly),
        ),
        #[cfg(feature = "mutants")]
        (
            "takes-reported-address",
            Mutant::Raft(Raft::TakesReportedAddress),
            0..100,
            Some(Mistake::AdvertisesWrongly),
        ),
        #[cfg(feature = "mutants")]
        (
            "trusts-one-call",
            Mutant::Raft(Raft::TrustsOneCall),
            0..300,
            Some(Mistake::AdvertisesWrongly),
        ),
        #[cfg(feature = "mutants")]
        (
            "shares-addresses",
            Mutant::Raft(Raft::SharesAddresses),
            0..300,
            Some(Mistake::AdvertisesWrongly),
        ),
        #[cfg(feature = "mutants")]
        (
            "keeps-leader-address",
            Mutant::Raft(Raft::KeepsLeaderAddress),
            0..300,
            Some(Mistake::MovesTwoVoters),
        ),
    ];
}
