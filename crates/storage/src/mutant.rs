//! Known bugs that the simulator can switch on, to check that it finds each of them. The feature `mutants` is off in every
//! release build.

/// A known bug.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// A whole batch after a broken one counts as damage, although a power cut can leave that.
    ExpectsPagesInOrder,
    /// A log that was copied without `quorate.vote` counts as the voter's own.
    TrustsCopiedLog,
    /// A log that was copied with another voter's `quorate.committed` counts as the voter's own.
    TrustsCopiedMark,
    /// A log without a committed mark counts as complete, although Quorate has voted in this directory.
    OverlooksRemovedMark,
    /// A log without segments counts as complete, if its snapshot has all that the committed mark shows.
    OverlooksRemovedSegments,
    /// A voter that loses its vote files forgets that its log may lack records.
    DeletedVotesEndRecovery,
}

#[cfg(feature = "mutants")]
thread_local! {
    /// The bug that is switched on for the calling thread, which runs one simulation at a time.
    pub static MUTANT: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Whether this bug is switched on. Without the feature this is `false` at compile time.
macro_rules! mutated {
    ($bug:ident) => {{
        #[cfg(feature = "mutants")]
        let mutated = crate::MUTANT.get() == Some(crate::Mutant::$bug);
        #[cfg(not(feature = "mutants"))]
        let mutated = false;
        mutated
    }};
}
pub(crate) use mutated;
