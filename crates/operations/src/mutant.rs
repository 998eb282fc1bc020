//! Rules that a test may switch off (feature `mutants`, off in every build that ships): the search must find what goes wrong
//! without each of them. Each name describes the resulting wrong behavior.

/// A rule that is switched off.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Mutant {
    /// A new owner does not read the topic after its take-over.
    ReadsBeforeTakeOver,
    /// Requests are sent without a record that names them.
    SendsUnrecorded,
    /// Only the first request of an operation is recorded before it is sent.
    RecordsFirstRequestOnly,
    /// Targets are derived from the current replicas instead of the record.
    DerivesTargets,
    /// An operation is complete when all of its requests were accepted.
    TrustsResponses,
    /// A reassignment is its own only if the plan has the same target.
    ForgetsRequested,
    /// There is no second look before requests are sent.
    LooksOnce,
    /// No timer kills a process that is late, and no process waits for late requests.
    IgnoresSendLimit,
    /// A removal is complete as soon as the cluster looks so.
    CompletesRemovalAtOnce,
    /// A request that repeats a finished operation begins a new one.
    RepeatsOperations,
    /// A run makes a new plan instead of the one that the client saw.
    RunsAnyPlan,
    /// A run executes the plan that the client saw, whatever has changed since.
    RunsOutdatedPlan,
    /// A request that repeats a finished operation gets its task, whatever has changed since.
    TrustsOldResults,
    /// Moves begin whether their new brokers are running or not.
    MovesToAnyBroker,
    /// An approval counts for whatever proposal is the newest.
    ApprovesNewest,
    /// A stop ends whatever operation runs when the owner reads it.
    StopsAny,
    /// Requests of clients that have disconnected have an effect.
    IgnoresDisconnects,
    /// After the end of an operation nothing is checked any more.
    SkipsCleanUp,
    /// The cordon of a removed broker ends with the operation.
    LiftsCordon,
    /// The cordon of a removed broker stays for a new broker with the same id.
    CordonsLaterBrokers,
}

/// Whether that rule is switched off: `false`, at compile time, without the feature.
macro_rules! mutated {
    ($settings:expr, $rule:ident) => {{
        #[cfg(feature = "mutants")]
        let mutated = $settings.mutant == Some(crate::Mutant::$rule);
        #[cfg(not(feature = "mutants"))]
        let mutated = {
            let _ = &$settings;
            false
        };
        mutated
    }};
}
pub(crate) use mutated;
