//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod support;

mod copies;
mod files;
mod flipped_bits;
mod log;
mod log_race;
mod old_files;
mod owner;
mod power_cut;
mod refused_copy;
mod removed_files;
mod replaced_log;
mod retention;
