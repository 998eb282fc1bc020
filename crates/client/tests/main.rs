//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

mod connection;
mod live_log;
mod session;
