//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod desk;
mod large;
mod stage;
mod stories;
mod world;

mod acls;
mod agreement;
mod authorize;
mod broker_changes;
mod brokers;
mod configs;
mod describe_configs;
mod excess;
mod explain;
mod features;
mod incidents;
mod kafka_decisions;
mod lifecycle;
mod lockout;
mod old_voters;
mod overload;
mod partition_change;
mod partitions;
mod quotas;
mod reference;
mod replica_logs;
mod scram;
mod steps;
mod steps_mixed;
mod survival;
mod tokens;
mod topic_policy;
mod topics;
mod wide_partitions;
mod zk_migration;
