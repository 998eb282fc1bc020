//! The decisions, one file per subject: `fn(env, draft, context, request) -> response`.
//!
//! A decision reads `draft.image()`, pushes its records, and returns the response, which is sent once those records are
//! committed. It never appends, waits or reads a clock.

pub mod acls;
pub mod api_versions;
pub mod broker_changes;
pub mod brokers;
pub(crate) mod catch_up;
pub mod config_checks;
mod config_lists;
mod config_room;
pub mod configs;
pub mod controllers;
pub mod describe_configs;
pub mod directories;
pub mod effective_configs;
pub mod elections;
pub mod features;
pub mod isr;
mod java_pattern;
mod names;
pub mod old_voters;
pub mod partitions;
pub mod producers;
pub mod quotas;
pub mod reassign;
pub mod refusal;
pub mod refused_registration;
mod registration_limits;
pub mod scram;
pub mod tokens;
mod topic_policy;
pub mod topics;
