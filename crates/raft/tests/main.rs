//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

// Shared code.
mod replica;
mod support;

mod advertised;
mod copied_voter;
mod endpoints;
mod fast_failover;
mod identity;
mod kip_595;
mod kip_595_describe;
mod kip_595_follower;
mod kip_595_leader;
mod kip_595_persisted;
mod kip_595_responses;
mod kip_595_roles;
mod kip_630_positions;
mod kip_853;
mod kip_853_edges;
mod kip_853_follower;
mod kip_853_leader;
mod kip_996;
mod leaderless;
mod log_comparison;
mod lone_voter;
mod lost_disk;
mod lost_disk_responses;
mod missing_vote;
mod new_quorum_with_old_id;
mod old_copy_alone;
mod outdated_voters;
mod pass;
mod random;
mod recovered_quorum;
mod rejoin;
mod reported_voters;
mod same_quorum;
mod simulated_failures;
mod single_voter;
mod slow_disks;
mod snapshot_pause;
mod static_lists;
mod transcripts;
mod unsynced;
mod voter_set;
mod wrong_hints;
