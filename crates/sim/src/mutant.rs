//! Known bugs, put back in on purpose: a simulator that does not find them proves nothing.

use crate::operator::Mistake;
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
    /// A running controller does not check that its files are in place.
    OverlooksRemovedFiles,
    /// A bug within raft or the node.
    #[cfg(feature = "mutants")]
    Raft(quorate_raft::Mutant),
    /// A bug within storage.
    #[cfg(feature = "mutants")]
    Storage(quorate_storage::Mutant),
}

/// A bug, the seeds within which it must be found, and the operator's mistake that triggers it, if it needs one. The search for a
/// rare bug begins near a seed that finds it.
pub type Search<Bug = Mutant> = (Bug, Range<u64>, Option<Mistake>);

const IN_SIMULATOR: &[Search] = &[
    (Mutant::VoteNotSynced, 0..100, None),
    (Mutant::AcknowledgeBeforeSync, 0..100, None),
    (Mutant::VoteForgotten, 0..100, None),
    (Mutant::StaleSnapshot, 0..100, None),
    (Mutant::OverlooksRemovedFiles, 0..100, Some(Mistake::CleansUp)),
];

#[cfg(feature = "mutants")]
const IN_RAFT: &[Search<quorate_raft::Mutant>] = {
    use Mistake::*;
    use quorate_raft::Mutant::*;
    &[
        (LeaderResumesEpoch, 0..100, None),
        (TruncatesBelowHighWatermark, 0..300, None),
        (OverlappingVoterChanges, 3_570..9_000, None),
        (VotesForStaleLogs, 0..300, None),
        (MinorityCommits, 0..100, None),
        (EmptyDiskVotes, 5_130..9_000, None),
        (StaleImageAfterResigning, 0..100, None),
        (AnybodyAcknowledges, 0..300, Some(ReusesNodeId)),
        (IgnoresPasses, 0..300, Some(OpensPort)),
        (ConfiguredListOnly, 0..300, Some(EditsVoters)),
        (SnapshotHidesList, 1200..1500, Some(EditsVoters)),
        (TrustsAnyLeader, 0..300, Some(FormatsAlone)),
        (ForgetsCommittedOffset, 0..300, Some(RemovesLog)),
        (ForgetsLostRecords, 5_610..9_000, Some(PutsOldDiskBack)),
        (CountsOutdatedVoters, 780..3_500, Some(PutsOldDiskBack)),
        (ForgetsVotes, 6_080..14_000, Some(RemovesVotes)),
        (LearnsFromStrangers, 90..1000, Some(FormatsAlone)),
        (SimilarListDecidesAlone, 0..100, Some(ListsItself)),
        (TakesAnySnapshot, 0..300, Some(MeetsOtherQuorum)),
        (WritesOwnAddressUnchecked, 0..100, Some(AdvertisesWrongly)),
        (TakesReportedAddress, 0..100, Some(AdvertisesWrongly)),
        (TrustsOneCall, 0..300, Some(AdvertisesWrongly)),
        (SharesAddresses, 0..300, Some(AdvertisesWrongly)),
        (KeepsLeaderAddress, 0..300, Some(MovesTwoVoters)),
        (OwnEpochRuleDropped, 0..300, None),
        (ReportsOutliveTerm, 1000..1300, Some(UpgradesAfterLostDisk)),
        (ObserversKeepEpochs, 0..300, Some(OpensPort)),
        (IgnoresOtherQuorum, 0..300, Some(FormatsAlone)),
        (BelievesAnyEpoch, 0..300, Some(OpensPort)),
        (ClaimsUnsyncedRecords, 0..300, None),
        (RepeatsSnapshotAtOnce, 2_050..7_000, None),
        (KeepsUnprovenLeader, 0..300, Some(OpensPort)),
        (LeadsDuringEarlierElection, 200..300, Some(RestoresAlone)),
        (TrustsOneKnownDirectory, 0..300, Some(FormatsWithOldId)),
        (CopiesFromStranger, 1040..1340, Some(MeetsOtherQuorum)),
        (BelievesResignations, 0..300, Some(OpensPort)),
        (IgnoresSlowDisks, 0..300, Some(UsesSlowDisks)),
        (ChangesVotersUnconfirmed, 0..300, Some(AddsWrongVoter)),
        (TakesDeletedLogForNew, 0..300, Some(RemovesAllLogs)),
        (WaitsForMovedLeader, 450..3_000, Some(MovesTwoVoters)),
        (WidensEpochLimit, 0..300, Some(OpensPort)),
        (TakesAnyStepFromRequests, 0..100, Some(OpensPort)),
        (OutbidsFormerVoters, 0..300, Some(PutsFirstDiskBack)),
        (TrustsOutdatedVoters, 280..2_000, Some(PutsFirstDiskBack)),
        (TrustsOldLoneVoter, 0..300, Some(PutsFirstDiskBack)),
        (IgnoresLaterMembers, 120..600, Some(PutsFirstDiskBack)),
        (ElectsRestoredLog, 0..300, Some(RestoresOneVoter)),
        (TrustsReturnedLeader, 50..600, Some(FormatsWithOldId)),
        (LeadsAfterFailedCall, 0..100, Some(FormatsAlone)),
        (RestoredLeadsAnyway, 0..100, Some(RestoresAlone)),
        (OverlooksFirstUse, 0..100, Some(StartsFormerVoters)),
        (LeaksRecoveredEpoch, 0..200, Some(StartsFormerVoters)),
        (IgnoresToldRecovery, 0..200, Some(StartsFormerVoters)),
        (OverlooksRecoveredDisk, 0..200, Some(StartsFormerVoters)),
        (PassesRecoveredEpochOn, 0..300, Some(StartsFormerVoters)),
        (ForgetsRecoveryEarly, 0..300, Some(StartsFormerVoters)),
        (DeposesEarlierLeader, 0..100, Some(RecoversUnreachable)),
        (SeveralRecoveredAskNobody, 0..100, Some(RecoversUnreachable)),
        (TellsBrokersAnyEpoch, 0..300, Some(OpensPort)),
        (TruncatesBeforeSaving, 30..1_000, None),
        (TrustsAnyKnownEndpoint, 0..100, Some(OpensPort)),
        (HurriesOnSlowDisks, 520..840, Some(UsesSlowDisks)),
        (FoundsNextToGrownQuorum, 0..100, Some(FormatsFirstVoters)),
        (OutbidsGrownQuorum, 0..100, Some(FormatsFirstVoters)),
        (MisreadsEarlierFetch, 70..2_000, None),
    ]
};

#[cfg(feature = "mutants")]
const IN_STORAGE: &[Search<quorate_storage::Mutant>] = {
    use Mistake::*;
    use quorate_storage::Mutant::*;
    &[
        (ExpectsPagesInOrder, 2_030..8_000, Some(UsesSlowDisks)),
        (TrustsCopiedLog, 0..300, Some(CopiesOtherLog)),
        (TrustsCopiedMark, 0..300, Some(CopiesOtherLog)),
        (OverlooksRemovedSegments, 0..300, Some(RemovesLog)),
        (DeletedVotesEndRecovery, 0..300, Some(RemovesLog)),
        (OverlooksRemovedMark, 0..300, Some(RemovesAllLogs)),
    ]
};

impl Mutant {
    /// All mutants of this build.
    pub fn all() -> Vec<Search> {
        let all = IN_SIMULATOR.iter().cloned();
        #[cfg(feature = "mutants")]
        let all = all
            .chain(IN_RAFT.iter().map(|it| (Mutant::Raft(it.0), it.1.clone(), it.2)))
            .chain(IN_STORAGE.iter().map(|it| (Mutant::Storage(it.0), it.1.clone(), it.2)));
        all.collect()
    }

    /// Its name on the command line, such as `vote-not-synced`.
    pub fn name(self) -> String {
        let variant = format!("{self:?}");
        let variant = variant.trim_end_matches(')').rsplit('(').next().unwrap_or_default();
        let mut name = String::new();
        for letter in variant.chars() {
            if letter.is_ascii_uppercase() && !name.is_empty() {
                name.push('-');
            }
            name.push(letter.to_ascii_lowercase());
        }
        name
    }
}
