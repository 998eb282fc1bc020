//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod golden;

mod brokers_copy;
mod compare;
mod copied_logs;
mod damage;
mod golden_directories;
mod interruptions;
mod old_copies;
mod partly_put_back;
mod recovery;
mod recovery_of_bad_disks;
mod recovery_of_bad_segments;
mod unused_recovery;
