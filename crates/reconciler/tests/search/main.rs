//! Explores every state that the operator, its users, the balancer and Kafka can reach together in a small cluster. Each rule is
//! also switched off, and the search must then find what goes wrong. The other modules with tests have single runs in the same
//! cluster.
#![forbid(unsafe_code)]

mod accidents;
mod adoption;
mod bad_volumes;
mod balancer;
mod disks;
mod execute;
mod explore;
mod faults;
mod hostile;
mod mistakes;
mod node_changes;
mod nodes;
mod probes;
mod restores;
mod rows_of_commands;
mod rows_of_faults;
mod rows_of_scaling;
mod scale_up;
mod script;
mod steps;
mod tenants;
mod volumes;
mod walks;
mod world;

use UserAction::{
    Approve, Delete, Pause, Reconfigure, Refresh, Resume, ScaleBack, ScaleControllers, ScaleDown,
    Stop,
};
use explore::explore;
use faults::Fault;
use quorate_reconciler::Mutant;
use world::{DRAIN, FULL, Mishaps, Scenario, UserAction};

/// The C library's allocator would take much of the time.
#[global_allocator]
static ALLOCATOR: quorate_allocator::Allocator = quorate_allocator::Allocator;

const STATES_MAX: usize = 3_000_000;

const NONE: Mishaps = Mishaps {
    crashes: 0,
    lost_responses: 0,
    late_changes: 0,
    takeovers: 0,
    balancer_restarts: 0,
    new_topics: 0,
    node_failures: 0,
    lost_volumes: 0,
};
const CRASH: Mishaps = Mishaps { crashes: 1, ..NONE };
const LATE: Mishaps = Mishaps { late_changes: 1, ..NONE };
const TAKEOVER: Mishaps = Mishaps { takeovers: 1, ..NONE };
const RESTART: Mishaps = Mishaps { balancer_restarts: 1, ..NONE };
const TOPIC: Mishaps = Mishaps { new_topics: 1, ..NONE };
const FAILURE: Mishaps = Mishaps { node_failures: 1, ..NONE };
const LOST_VOLUME: Mishaps = Mishaps { lost_volumes: 1, ..NONE };

fn is_correct(scenario: Scenario) {
    let started = std::time::Instant::now();
    let found = explore(&scenario, None, STATES_MAX);
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    println!(
        "{test}: {} states, {} good ends, {:?}",
        found.states,
        found.good_ends,
        started.elapsed()
    );
    if let Some((fault, steps)) = found.fault {
        panic!("{fault:?} after {} states:\n{steps}{scenario:?}", found.states);
    }
    assert!(found.good_ends > 0, "no run ends: {scenario:?}");
}

/// These rebalances need no approval.
fn with(rebalances: &[&'static str], user: &[UserAction], mishaps: Mishaps) -> Scenario {
    let (rebalances, user) = (rebalances.to_vec(), user.to_vec());
    Scenario { rebalances, approves_itself: true, user, mishaps, ..Scenario::default() }
}

fn manual(scenario: Scenario) -> Scenario {
    Scenario { approves_itself: false, ..scenario }
}

/// A drain, and a scale-down at any moment.
fn drain(mishaps: Mishaps) -> Scenario {
    with(&[DRAIN], &[ScaleDown], mishaps)
}

/// Nodes stop and start step by step.
fn nodes(controllers: i32, user: &[UserAction], mishaps: Mishaps) -> Scenario {
    Scenario { controllers, has_slow_nodes: true, ..with(&[], user, mishaps) }
}

#[test]
fn drain_survives_crashes_and_lost_responses() {
    is_correct(drain(Mishaps { lost_responses: 1, ..CRASH }));
}

/// The race of Strimzi's issue 10631, also with a balancer that forgets its tasks like Cruise Control.
#[test]
fn drain_survives_restarts_of_balancer() {
    is_correct(drain(Mishaps { crashes: 1, ..RESTART }));
    is_correct(Scenario { forgets_tasks: true, ..drain(RESTART) });
}

#[test]
fn late_changes_do_no_harm() {
    is_correct(drain(LATE));
    is_correct(with(&[DRAIN], &[Refresh(DRAIN)], LATE));
}

#[test]
fn frozen_operator_does_no_harm() {
    is_correct(drain(TAKEOVER));
    let restart = Mishaps { balancer_restarts: 1, ..TAKEOVER };
    is_correct(with(&[FULL], &[Refresh(FULL)], restart));
    is_correct(manual(with(&[FULL], &[Approve(FULL), Refresh(FULL)], TAKEOVER)));
}

#[test]
fn scale_down_can_be_cancelled() {
    is_correct(with(&[DRAIN], &[ScaleDown, ScaleBack], CRASH));
    is_correct(with(&[], &[ScaleDown, ScaleBack], TOPIC));
}

#[test]
fn new_topics_are_not_deleted() {
    is_correct(drain(TOPIC));
    is_correct(Scenario { cannot_cordon: true, ..drain(TOPIC) });
}

#[test]
fn commands_have_one_effect() {
    is_correct(manual(with(&[DRAIN], &[Approve(DRAIN), Stop(DRAIN), Refresh(DRAIN)], CRASH)));
    is_correct(with(&[DRAIN], &[ScaleDown, Stop(DRAIN), Refresh(DRAIN)], NONE));
    is_correct(with(&[FULL], &[Pause(FULL), Resume(FULL), Stop(FULL)], NONE));
}

#[test]
fn rebalances_and_scale_down_take_turns() {
    is_correct(with(&[DRAIN, FULL], &[ScaleDown], NONE));
    is_correct(with(&[FULL], &[ScaleDown, ScaleBack], NONE));
    is_correct(manual(with(&[DRAIN, FULL], &[Approve(DRAIN), Approve(FULL)], NONE)));
}

#[test]
fn deleted_resource_ends_its_moves() {
    is_correct(with(&[DRAIN], &[ScaleDown, Delete(DRAIN)], CRASH));
}

#[test]
fn operator_empties_brokers_itself() {
    is_correct(Scenario { has_auto_drain: true, ..with(&[], &[ScaleDown, ScaleBack], CRASH) });
}

#[test]
fn roll_survives_a_killed_operator() {
    is_correct(nodes(3, &[Reconfigure], CRASH));
    is_correct(nodes(0, &[Reconfigure], TAKEOVER));
    is_correct(Scenario { racks: vec!["a", "b", "b", "a"], ..nodes(0, &[Reconfigure], CRASH) });
}

#[test]
fn roll_waits_for_failed_nodes() {
    is_correct(nodes(0, &[Reconfigure], Mishaps { late_changes: 1, ..FAILURE }));
    is_correct(nodes(3, &[Reconfigure], FAILURE));
    is_correct(Scenario { is_combined: true, ..nodes(0, &[Reconfigure], FAILURE) });
}

#[test]
fn roll_and_rebalance_overlap_safely() {
    is_correct(Scenario { has_slow_nodes: true, ..with(&[FULL], &[Reconfigure], CRASH) });
}

#[test]
fn voters_follow_the_pool() {
    is_correct(nodes(3, &[ScaleControllers(4)], CRASH));
    is_correct(nodes(3, &[ScaleControllers(2)], FAILURE));
    is_correct(nodes(3, &[], Mishaps { crashes: 1, ..LOST_VOLUME }));
    is_correct(nodes(3, &[Reconfigure], LOST_VOLUME));
}

/// The same with more at once.
#[test]
fn larger_searches_find_no_fault() {
    is_correct(nodes(3, &[ScaleControllers(5), ScaleControllers(3)], CRASH));
    // The others take too long for CI.
    if std::env::var_os("SEARCH_LARGE").is_none() {
        return;
    }
    is_correct(drain(Mishaps { crashes: 2, balancer_restarts: 2, ..NONE }));
    is_correct(with(&[DRAIN], &[ScaleDown, Stop(DRAIN)], LATE));
    is_correct(with(&[DRAIN], &[ScaleDown, Refresh(DRAIN)], RESTART));
    is_correct(manual(with(
        &[DRAIN],
        &[ScaleDown, Approve(DRAIN), Stop(DRAIN), Refresh(DRAIN)],
        CRASH,
    )));
    is_correct(with(&[DRAIN, FULL], &[ScaleDown, Stop(FULL)], CRASH));
    is_correct(Scenario {
        has_auto_drain: true,
        ..with(&[], &[ScaleDown], Mishaps { crashes: 1, ..RESTART })
    });
    is_correct(nodes(3, &[Reconfigure, ScaleControllers(2)], FAILURE));
    is_correct(nodes(5, &[ScaleControllers(3), Reconfigure], NONE));
}

/// Expects that the search finds this fault without this rule. The tests above show that there is none with it.
fn finds(mutant: Mutant, fault: Fault, scenario: Scenario) {
    let found = explore(&Scenario { mutant: Some(mutant), ..scenario }, Some(fault), STATES_MAX);
    println!("{mutant:?}: {} states", found.states);
    assert_eq!(found.fault.as_ref().map(|(fault, _)| *fault), Some(fault), "{mutant:?}: {found:?}");
}

#[test]
fn every_rule_of_the_queue_is_needed() {
    use {Fault as F, Mutant as M};
    let (both, cancelled) =
        (with(&[DRAIN, FULL], &[ScaleDown], NONE), with(&[DRAIN], &[ScaleDown, ScaleBack], NONE));
    finds(M::DeletesBeforeCompletion, F::DeletedBeforeReady, drain(NONE));
    finds(M::DeletesBeforeStatus, F::DeletedBeforeReady, drain(NONE));
    finds(M::IgnoresQueue, F::DeletedWithReplicas, both.clone());
    finds(M::SkipsCordon, F::DeletedWithReplicas, drain(TOPIC));
    finds(M::LooksOnce, F::DeletedWithReplicas, Scenario { cannot_cordon: true, ..drain(TOPIC) });
    finds(M::FillsLeavingBrokers, F::FillsLeavingBroker, both.clone());
    finds(M::StoresLast, F::MovesWithoutOwner, drain(CRASH));
    finds(M::RepeatsCommands, F::RepeatedCommand, with(&[DRAIN], &[Refresh(DRAIN)], NONE));
    finds(M::JudgesAgain, F::EndChanged, drain(NONE));
    finds(M::TrustsTasks, F::SuccessIsFailure, Scenario { forgets_tasks: true, ..drain(RESTART) });
    finds(M::TrustsCompletion, F::FailureIsSuccess, drain(TOPIC));
    finds(M::StartsAll, F::TwoExecutions, both.clone());
    finds(M::KeepsTurn, F::StoppedAnother, with(&[DRAIN], &[Refresh(DRAIN)], LATE));
    finds(M::StopsUnknownTask, F::MovesWithoutOwner, with(&[DRAIN], &[Refresh(DRAIN)], LATE));
    finds(M::KeepsCordon, F::Stuck, cancelled.clone());
    finds(M::KeepsProposals, F::ExecutedOtherPlan, both);
    finds(M::IgnoresCancel, F::RemovedAfterCancel, cancelled);
}

#[test]
fn every_rule_for_nodes_is_needed() {
    use {Fault as F, Mutant as M};
    finds(M::ForgetsPod, F::RestartedTwice, nodes(0, &[Reconfigure], NONE));
    finds(M::CreatesPodEarly, F::UnderMinIsr, nodes(0, &[Reconfigure], NONE));
    finds(M::RestartsUnasked, F::UnderMinIsr, nodes(0, &[Reconfigure], FAILURE));
    finds(M::DeletesVoters, F::DeletedVoter, nodes(3, &[ScaleControllers(2)], NONE));
    finds(M::IgnoresMajority, F::QuorumLost, nodes(3, &[ScaleControllers(2)], FAILURE));
    finds(M::FoundsAgain, F::VoterForgotItsLog, nodes(3, &[], LOST_VOLUME));
}
