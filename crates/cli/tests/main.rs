//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod scripted_brokers;
mod support;

mod backup;
mod balance;
mod before_copy;
mod combined;
mod connection_limits;
mod container;
mod deleted_log;
mod documents;
mod dump;
mod explain;
mod first_day;
mod first_start;
mod fsck;
mod full_disk;
mod going_back;
mod history;
mod hostile_requests;
mod http;
mod lost_authorizer;
mod migrate;
mod next_start;
mod old_connections;
mod other_cluster;
mod output;
mod quorum;
mod recover;
mod renewals;
mod request_limit;
mod scram_quorum;
mod secured;
mod server;
mod slow_checks;
mod static_roll;
mod steps;
mod storage;
mod two_listeners;
mod typing_errors;
mod undo;
mod unwritable;
mod verify;
mod what_if;
mod worst_night;
