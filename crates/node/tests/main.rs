//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

mod first_fetch;
mod forwarded_changes;
mod lost_metadata;
mod new_voters;
mod single_voter;
mod two_voters;
mod unused_log;
