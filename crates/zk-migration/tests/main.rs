//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod world;

mod mistakes;
mod recorded;
mod scenarios;
mod search;
