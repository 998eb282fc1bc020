//! The commands in the annotation `strimzi.io/rebalance`. Each has an effect once.

use crate::mutant::mutated;
use crate::observed::{Command, KafkaRebalance, Observed};
use crate::queue::{AfterStop, Outcome, Phase, QueuedRebalance};
use crate::status::is_valid;

/// Adds the command of a resource to the queue. Until its annotation is removed, the same command has no further effect. No
/// request goes to the balancer meanwhile, so a repeated command means the same as the first one.
pub(crate) fn take(
    seen: &Observed,
    entry: &mut QueuedRebalance,
    resource: &KafkaRebalance,
    now_ms: i64,
) {
    if entry.command != resource.command {
        entry.command = None;
    }
    let Some(command) = &resource.command else { return };
    // The user approved a proposal that was dropped. The annotation must not approve the next one.
    if *command == Command::Approve && entry.stale.is_some() {
        entry.command = Some(Command::Approve);
    }
    // A command is about the state that the user sees.
    let is_seen = resource.status.as_ref().is_some_and(|it| it.state == entry.phase.state());
    if entry.command.is_some() || !is_seen || !is_valid(&entry.phase, command) {
        return;
    }
    match (command, entry.phase.clone()) {
        (Command::Approve, Phase::Proposed(proposal)) => {
            entry.enter(Phase::Approved(proposal), now_ms);
        }
        (Command::Stop, Phase::Proposing(_) | Phase::Approved(_)) => {
            entry.enter(Phase::Ended(Outcome::Stopped), now_ms);
        }
        (Command::Stop, Phase::Running(task) | Phase::Stopping(task, _)) => {
            entry.enter(Phase::Stopping(task, AfterStop::Nothing), now_ms);
        }
        // It does not begin again after the scale-down.
        (Command::Stop, Phase::Ended(Outcome::Superseded)) => {
            entry.attempt = entry.attempt.wrapping_add(1);
            entry.enter(Phase::Ended(Outcome::Stopped), now_ms);
        }
        (Command::Refresh, _) => entry.refresh(resource, now_ms),
        _ => {}
    }
    if !mutated!(seen, RepeatsCommands) {
        entry.command = Some(command.clone());
    }
}
