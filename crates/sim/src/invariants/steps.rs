//! Nobody waits behind a storm: the active controller responds to each request within a bounded number of the steps of its
//! large decisions.
//!
//! Source: `docs/decisions/0014-decisions-in-steps.md`, rules 3, 5 and 8.

use crate::world::Host;
use quorate_controller::{Handler, STEPS_IN_FLIGHT_MAX};
use quorate_protocol::ApiKey;

/// Checks the requests that a host has not responded to. `step` is the size of a step, in partitions.
pub fn nobody_waits_long(host: &Host, step: usize, brokers: usize) {
    let Some(process) = &host.process else { return };
    let now = process.node.steps();
    let pass = process.most_partitions.div_ceil(step) + 1;
    // Each of eight waiting events may need two passes, taking turns with two jobs for each broker and the elections.
    let limit = (8 * 2 * pass * (2 * brokers + 1)) as u64;
    for reply in process.replies.values().filter(|it| it.handler != Handler::Raft) {
        let (id, api) = (host.id, reply.api);
        let made = now.made.saturating_sub(reply.steps_before.made);
        assert!(made <= limit, "STEPS: c{id} has not responded to {api} for {made} steps");
        let written = now.written.saturating_sub(reply.steps_before.written);
        assert!(
            written <= STEPS_IN_FLIGHT_MAX as u64 || may_wait_for_a_job(api),
            "STEPS: c{id} has written {written} steps before its response to {api}"
        );
    }
}

/// Events of a broker wait for that broker's job. Changes that clear ELRs wait for the elections.
fn may_wait_for_a_job(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::BrokerRegistration
            | ApiKey::BrokerHeartbeat
            | ApiKey::UnregisterBroker
            | ApiKey::AssignReplicasToDirs
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::UpdateFeatures
    )
}
