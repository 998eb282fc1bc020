//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod support;

mod audit;
mod certificates;
mod crowds;
mod deploy;
mod handshakes;
mod hanging_disk;
mod health;
mod http;
mod listener;
mod peers;
mod request_memory;
mod security;
