//! A planted bug: long names are not checked. `fuzz/tests/mutants.rs` shows that the fuzzer finds it.
//!
//! It is switched on at run time, so that one build serves all tests.

use std::sync::atomic::{AtomicBool, Ordering};

static SKIPS_LENGTH_CHECKS: AtomicBool = AtomicBool::new(false);

/// Whether the bug is switched on. In a release build, this is `false` at compile time.
#[inline]
pub fn skips_length_checks() -> bool {
    cfg!(debug_assertions) && SKIPS_LENGTH_CHECKS.load(Ordering::Relaxed)
}

/// Switches the bug on for the whole process.
#[cfg(debug_assertions)]
pub fn skip_length_checks() {
    SKIPS_LENGTH_CHECKS.store(true, Ordering::Relaxed);
}
