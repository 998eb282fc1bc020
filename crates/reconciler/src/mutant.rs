//! Rules that a test may switch off (feature `mutants`, off in every build that ships): the search must find what goes wrong
//! without each of them. The names tell what the operator then does.

/// A rule that is switched off.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Mutant {
    /// Pods are deleted although the rebalance that emptied them has not ended.
    DeletesBeforeCompletion,
    /// Pods are deleted before the statuses of the rebalances say that they ended.
    DeletesBeforeStatus,
    /// A rebalance has failed if the balancer says so, whatever the cluster looks like.
    TrustsTasks,
    /// A scale-down does not wait for other rebalances.
    IgnoresQueue,
    /// A command stays in effect until its annotation is removed.
    RepeatsCommands,
    /// Brokers are not cordoned.
    SkipsCordon,
    /// Brokers that were empty once are deleted without another look.
    LooksOnce,
    /// A stop does not wait until the balancer has a task for the execution.
    StopsUnknownTask,
    /// A scale-down continues after the user cancelled it.
    IgnoresCancel,
    /// The queue is stored after the changes that follow from it.
    StoresLast,
    /// A drain is complete if the balancer says so, whatever the cluster looks like.
    TrustsCompletion,
    /// A rebalance that has ended is judged again when its brokers are gone.
    JudgesAgain,
    /// A rebalance that fills brokers begins during a scale-down.
    FillsLeavingBrokers,
    /// A rebalance begins while another one runs.
    StartsAll,
    /// A proposal stays valid although the cluster has changed.
    KeepsProposals,
    /// Requests for different rebalances carry the same number.
    KeepsTurn,
    /// A cordon stays after the scale-down was cancelled.
    KeepsCordon,
    /// A restart deletes whatever pod the node has.
    ForgetsPod,
    /// A node gets a new pod while Kafka lists its old process as alive.
    CreatesPodEarly,
    /// A stored restart is executed without another look at the partitions.
    RestartsUnasked,
    /// The pod of a controller is deleted while it is a voter.
    DeletesVoters,
    /// Voters are removed whatever the others do.
    IgnoresMajority,
    /// An empty controller is always formatted as a first voter.
    FoundsAgain,
    /// A volume is detached without a look at its replicas.
    DetachesFullVolumes,
    /// Volumes are not cordoned.
    SkipsVolumeCordon,
    /// A broker starts while its cordon names a volume that it has lost.
    StartsWithOldCordon,
    /// One known controller is enough for a broker.
    KnowsOneController,
    /// A controller counts as known, although its id has come back in another pool.
    RemembersIds,
    /// The correction of a dynamic setting waits for a broker.
    CorrectsThroughBroker,
    /// A pod that does not start never gets its file and claims again.
    ProvidesOnce,
    /// Brokers whose certificate is refused wait for each other.
    RollsRefusedBrokers,
    /// Among those, one that loses its volumes restarts after the others.
    ErasesRefusedBrokersLast,
    /// A node may know only controllers that cannot become voters, because they know no voter either.
    KnowsNoVoter,
    /// A broker needs to know no voter of a scale-down that waits.
    CountsOnlyStayingVoters,
    /// A pool without its status does not find the voters that are being removed.
    ForgetsLeavingVoters,
    /// The active controller restarts last, also when ACLs are turned on.
    StoresAclsLast,
    /// A controller in a scale-down that waits does not get its vote back.
    NeglectsLeavingVoters,
    /// The cordon of a removed broker blocks a hand-back.
    CountsOldCordons,
    /// A voter works if its pod is ready.
    TrustsReadyPods,
    /// The status ignores voters without a pool.
    OverlooksLostVoters,
    /// The status of a blocked restart does not name the nodes without a pool.
    HidesLostNodes,
    /// A broker has a pool if a controller has its id.
    TakesControllerForBroker,
    /// The status does not name the dynamic settings that the spec lacks, when no broker works.
    HidesForeignSettings,
    /// A pool does not say that its scale-down waits for another pool or a rebalance.
    WaitsSilently,
    /// An adopted cluster that has lost its queue waits for an active controller.
    AdoptsOnlyRunningClusters,
    /// A pool gets controllers that its static quorum cannot take.
    GrowsStaticQuorum,
    /// Nodes get files that lack the voters of a missing pool.
    OmitsVoters,
    /// The static voters of a stopped cluster are those that have a pool and a claim so far.
    GuessesVoters,
    /// A stopped cluster that is adopted again gets the release of its spec, even if that was refused.
    AdoptsAnyRelease,
    /// A static voter gets an empty volume while there is no leader.
    StartsEmptyVoters,
    /// Refused brokers restart while the operator cannot reach the quorum.
    RestartsRefusedBrokersBlindly,
    /// A cluster that waits to be adopted again keeps its last status.
    KeepsOldStatus,
    /// A node that does not start may know only voters that do not work either.
    KnowsOnlyStoppedVoters,
    /// `strimzi.io/delete-pod-and-pvc` also deletes the claims that the pod does not use.
    ErasesAllClaims,
    /// A cluster without queue, pods and claims gets a new quorum, although its status has the id of the old one.
    FoundsWithOldId,
    /// Refused brokers restart before one that loses its volumes and has to wait.
    PassesBlockedBrokers,
    /// A node stops although Kubernetes would refuse its next pod.
    IgnoresRejections,
    /// The removal of a volume that a node never had waits for that node's report.
    WaitsForUnusedVolumes,
    /// The evicted pod of a voter that is being removed is not replaced.
    LeavesEvictedVoters,
    /// Each plan gets the newest rebalances, although all plans only store the queue.
    FollowsEveryEdit,
    /// A failure around a rebalance always ends its plan.
    WaitsForRebalances,
    /// Each plan works on the rebalances and all else that can wait, although that makes it too old for the nodes.
    WritesRebalancesFirst,
    /// Without queue and pods, the spec decides which volume has a controller's log.
    GuessesLogVolume,
    /// The status does not say what to do about controllers that refuse the operator.
    HidesLockOut,
}

/// Whether that rule is switched off: `false`, at compile time, without the feature.
macro_rules! mutated {
    ($seen:expr, $rule:ident) => {{
        #[cfg(feature = "mutants")]
        let mutated = $seen.mutant == Some(crate::Mutant::$rule);
        #[cfg(not(feature = "mutants"))]
        let mutated = {
            let _ = &$seen;
            false
        };
        mutated
    }};
}
pub(crate) use mutated;
