//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod common;
mod operator;

mod api_endpoints;
mod api_python_client;
mod api_race;
mod api_server;
mod api_strimzi;
mod strimzi_container;
