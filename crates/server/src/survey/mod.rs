//! Asks the controllers of a running quorum about themselves, as a client. The commands and `/safe-to-stop` share this, so
//! they give the same answers. These functions block.

pub mod next_start;
pub mod observe;
pub(crate) mod stop_checks;

pub use quorate_questions as questions;
