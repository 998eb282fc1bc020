//! Quorate's allocator. It has its own crate, because returning free memory takes the project's only `unsafe` call.

/// A large decision allocates a few times for each partition: with the C library's allocator that was half of its
/// time, and musl's is slower still.
pub use mimalloc::MiMalloc as Allocator;

/// How much [`release`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// Takes back what this thread allocated and others have freed. It is quick.
    OwnBlocks,
    /// Also returns all free pages to the system. That can take tens of milliseconds.
    ToSystem,
}

/// Releases free memory. The allocator does that only while the process allocates, so after a storm it would keep
/// hundreds of megabytes. It has no effect in a program with another allocator.
#[allow(unsafe_code, reason = "the allocator has no safe function for this")]
pub fn release(how: Release) {
    // SAFETY: The function takes no pointer, frees no block that is in use, and may be called by any thread.
    unsafe { libmimalloc_sys::mi_collect(how == Release::ToSystem) }
}
