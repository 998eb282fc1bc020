//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod common;

mod chosen_goals;
mod detect;
mod exact;
mod goals;
mod odd_clusters;
mod properties;
mod refusals;
mod sizing;
mod unequal;
