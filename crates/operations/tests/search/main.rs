//! Explores every state that balancer processes, Kafka and a client can reach together in small clusters. The processes are the
//! product's own state machine. Random long runs add larger clusters and more faults.
#![forbid(unsafe_code)]

mod client;
mod explore;
mod faults;
mod steps;
mod walk;
mod world;

use explore::explore;
use faults::{Fault, RACES};
use quorate_operations::Mutant;
use world::{Faults, Scenario};

/// The C library's allocator would take much of the time.
#[global_allocator]
static ALLOCATOR: quorate_allocator::Allocator = quorate_allocator::Allocator;

const STATES_MAX: usize = 3_000_000;
/// What requests that break the send limit can do until it is repaired.
const LATE: [Fault; 4] = [
    Fault::StoppedButMoving,
    Fault::DrainedBrokerFilled,
    Fault::CompletedTooEarly,
    Fault::ThrottleLeft,
];
const REMOVE: bool = true;
const ADD: bool = false;

/// Explores everything and expects no fault.
fn is_correct(scenario: &Scenario, allowed: &[Fault]) {
    let started = std::time::Instant::now();
    let found = explore(scenario, STATES_MAX, allowed, false);
    let (states, ends) = (found.states, found.good_ends);
    println!("{states} states, {ends} good ends, {:?}: {scenario:?}", started.elapsed());
    if let Some((fault, (count, steps))) = found.faults.first_key_value() {
        panic!("{fault:?}, {count} times, first:\n{steps}");
    }
    assert!(ends > 0, "no run ends: {scenario:?}");
}

/// Explores the scenario that `SEARCH` names, such as `add,remove,takeovers=1,partitions=1,mutant=LooksOnce`.
#[test]
fn scenario_from_environment_has_no_fault() {
    let Ok(text) = std::env::var("SEARCH") else { return };
    let mut scenario = Scenario { operations: Vec::new(), ..Scenario::default() };
    let mut allowed = Vec::new();
    for word in text.split(',') {
        let (key, value) = word.split_once('=').unwrap_or((word, "1"));
        let number: u8 = value.parse().unwrap_or(0);
        let faults = &mut scenario.faults;
        match key {
            "add" => scenario.operations.push(ADD),
            "remove" => scenario.operations.push(REMOVE),
            "processes" => scenario.processes = number.into(),
            "partitions" => scenario.partitions = number.into(),
            "own_topic" => scenario.has_own_topic = true,
            "throttles" => scenario.throttles = true,
            "details" => scenario.has_details = true,
            "unfenced" => scenario.is_unfenced = true,
            "late" => {
                scenario.is_late = true;
                allowed.extend(LATE);
            }
            "races" => allowed.extend(RACES),
            "mutant" => scenario.mutant = Some(world::mutant(value)),
            "takeovers" => faults.takeovers = number,
            "crashes" => faults.crashes = number,
            "brokers" => faults.brokers = number,
            "lost_responses" => faults.lost_responses = number,
            "coordinators" => faults.coordinators = number,
            "disks" => faults.disks = number,
            "stops" => faults.stops = number,
            "waiting_stops" => faults.waiting_stops = number,
            "repeats" => faults.repeats = number,
            "slow" => faults.slow = number,
            "refreshes" => faults.refreshes = number,
            "other_moves" => faults.other_moves = number,
            "other_throttles" => faults.other_throttles = number,
            "new_brokers" => faults.new_brokers = number,
            _ => panic!("unknown word {key}"),
        }
    }
    is_correct(&scenario, &allowed);
}

/// Explores one operation, a removal.
fn removal_is_correct(partitions: usize, throttles: bool, faults: Faults, allowed: &[Fault]) {
    is_correct(&Scenario { partitions, throttles, faults, ..Scenario::default() }, allowed);
}

/// Explores an addition and then a removal of the same broker.
fn both_are_correct(processes: usize, faults: Faults) {
    let operations = vec![ADD, REMOVE];
    let scenario = Scenario { operations, partitions: 1, processes, faults, ..Scenario::default() };
    is_correct(&scenario, &[]);
}

#[test]
fn removal_survives_takeover_crash_and_repeated_request() {
    let faults = Faults { takeovers: 1, crashes: 1, repeats: 1, ..Faults::default() };
    removal_is_correct(2, true, faults, &[]);
}

#[test]
fn removal_survives_dying_broker() {
    removal_is_correct(2, false, Faults { takeovers: 1, brokers: 2, ..Faults::default() }, &[]);
}

#[test]
fn removal_survives_failing_disk() {
    let faults = Faults { disks: 1, crashes: 1, ..Faults::default() };
    is_correct(&Scenario { processes: 1, has_details: true, faults, ..Scenario::default() }, &[]);
}

#[test]
fn own_topic_survives_failing_disk() {
    let faults = Faults { disks: 1, ..Faults::default() };
    is_correct(
        &Scenario { partitions: 1, has_own_topic: true, faults, ..Scenario::default() },
        &[],
    );
}

#[test]
fn removal_survives_lost_response_and_stop() {
    let faults = Faults { takeovers: 1, stops: 1, lost_responses: 1, ..Faults::default() };
    removal_is_correct(1, false, faults, &[]);
}

#[test]
fn stop_takes_effect_before_its_record() {
    let faults = Faults { waiting_stops: 1, ..Faults::default() };
    removal_is_correct(2, true, faults, &[]);
    removal_is_correct(1, false, Faults { takeovers: 1, ..faults }, &[]);
    removal_is_correct(1, false, Faults { crashes: 1, ..faults }, &[]);
    both_are_correct(2, faults);
}

#[test]
fn stop_takes_effect_without_a_coordinator() {
    let faults = Faults { coordinators: 2, stops: 1, ..Faults::default() };
    removal_is_correct(1, true, faults, &[]);
    both_are_correct(2, faults);
}

#[test]
fn addition_then_removal_survive_stop() {
    both_are_correct(2, Faults { takeovers: 1, stops: 1, ..Faults::default() });
}

#[test]
fn addition_then_removal_survive_dying_broker() {
    both_are_correct(2, Faults { takeovers: 1, brokers: 1, ..Faults::default() });
}

/// Equal requests follow each other, as those of Strimzi's topic operator do.
fn there_and_back() -> Scenario {
    let operations = vec![REMOVE, ADD, REMOVE];
    Scenario { operations, proposes: false, partitions: 1, processes: 1, ..Scenario::default() }
}

#[test]
fn equal_request_runs_again_after_another_operation() {
    is_correct(
        &Scenario { faults: Faults { crashes: 1, ..Faults::default() }, ..there_and_back() },
        &[],
    );
}

/// The cordon ends after a stop, after an addition, and when a new broker gets the id. The last case works even if no process has
/// seen the old broker leave.
#[test]
fn cordon_stays_until_its_broker_is_wanted_or_replaced() {
    let faults = Faults { crashes: 1, stops: 1, ..Faults::default() };
    is_correct(
        &Scenario { faults, throttles: true, operations: vec![REMOVE, ADD], ..there_and_back() },
        &[],
    );
    removal_is_correct(1, true, Faults { new_brokers: 1, ..faults }, &[]);
}

#[test]
fn cordon_of_another_administrator_stays() {
    let faults = Faults { crashes: 1, stops: 1, new_brokers: 1, ..Faults::default() };
    let scenario =
        Scenario { faults, throttles: true, has_others_cordon: true, ..Scenario::default() };
    is_correct(&Scenario { partitions: 1, processes: 1, ..scenario }, &[]);
}

/// The broker may return just before the operation's last record. Then only the final state shows that the throttle is removed.
#[test]
fn returning_broker_loses_its_throttle() {
    let faults = Faults { brokers: 2, crashes: 1, ..Faults::default() };
    removal_is_correct(1, true, faults, &[Fault::ThrottleLeft]);
}

#[test]
fn leaders_and_disks_change_whatever_happens() {
    let details = |faults| {
        let scenario = Scenario { partitions: 1, has_details: true, faults, ..Scenario::default() };
        is_correct(&scenario, &[]);
    };
    details(Faults { takeovers: 1, crashes: 1, stops: 1, ..Faults::default() });
    details(Faults { brokers: 2, stops: 1, ..Faults::default() });
    details(Faults { lost_responses: 1, stops: 1, ..Faults::default() });
}

#[test]
fn slow_client_requests_have_no_effect() {
    both_are_correct(1, Faults { slow: 1, stops: 1, ..Faults::default() });
    let faults = Faults { slow: 1, refreshes: 1, ..Faults::default() };
    is_correct(&Scenario { partitions: 1, processes: 1, faults, ..Scenario::default() }, &[]);
}

#[test]
fn unwritable_topic_is_repaired() {
    let faults = Faults { brokers: 2, ..Faults::default() };
    let scenario = Scenario { faults, partitions: 1, has_own_topic: true, ..Scenario::default() };
    is_correct(&scenario, &[]);
    // A stop needs the topic, and must not keep a process from repairing it.
    let faults = Faults { brokers: 1, waiting_stops: 1, ..Faults::default() };
    is_correct(&Scenario { faults, ..scenario }, &[]);
}

#[test]
fn other_administrators_are_left_alone() {
    let faults = Faults { takeovers: 1, stops: 1, ..Faults::default() };
    removal_is_correct(1, false, Faults { other_moves: 1, ..faults }, &RACES);
    removal_is_correct(1, true, Faults { other_throttles: 1, ..faults }, &RACES);
    let faults = Faults { waiting_stops: 1, other_moves: 1, ..Faults::default() };
    removal_is_correct(1, false, faults, &RACES);
}

#[test]
fn requests_that_break_the_send_limit_are_repaired() {
    let scenario = Scenario {
        faults: Faults { takeovers: 1, ..Faults::default() },
        partitions: 1,
        operations: vec![ADD, REMOVE],
        is_late: true,
        ..Scenario::default()
    };
    is_correct(&scenario, &LATE);
}

#[test]
fn random_long_runs_end_well() {
    for seed in 0..walk::runs() {
        walk::walk(seed);
    }
}

/// Each rule that is switched off leads to a fault.
#[test]
fn every_missing_rule_is_found() {
    let none = Faults::default();
    let takeover = Faults { takeovers: 1, ..none };
    let both = || vec![ADD, REMOVE];
    let base = Scenario::default;
    let slow = Faults { slow: 1, refreshes: 1, ..none };
    let one = |mutant, faults| Scenario { mutant: Some(mutant), faults, ..base() };
    let scenarios = [
        Scenario { is_unfenced: true, faults: takeover, ..base() },
        one(Mutant::ReadsBeforeTakeOver, Faults { stops: 1, ..takeover }),
        one(Mutant::SendsUnrecorded, Faults { crashes: 1, stops: 1, ..none }),
        one(Mutant::RecordsFirstRequestOnly, Faults { crashes: 1, stops: 1, brokers: 1, ..none }),
        one(Mutant::DerivesTargets, none),
        one(Mutant::TrustsResponses, none),
        one(Mutant::ForgetsRequested, Faults { brokers: 1, ..none }),
        one(Mutant::LooksOnce, Faults { other_moves: 1, ..none }),
        Scenario { operations: both(), ..one(Mutant::IgnoresSendLimit, takeover) },
        Scenario {
            has_own_topic: true,
            ..one(Mutant::CompletesRemovalAtOnce, Faults { brokers: 2, ..none })
        },
        one(Mutant::RepeatsOperations, Faults { repeats: 1, ..none }),
        one(Mutant::RunsAnyPlan, none),
        one(Mutant::RunsOutdatedPlan, Faults { other_moves: 1, ..none }),
        one(Mutant::MovesToAnyBroker, Faults { brokers: 1, ..none }),
        Scenario { mutant: Some(Mutant::TrustsOldResults), ..there_and_back() },
        one(Mutant::ApprovesNewest, slow),
        Scenario {
            operations: both(),
            ..one(Mutant::StopsAny, Faults { stops: 1, slow: 1, ..none })
        },
        Scenario {
            operations: both(),
            ..one(Mutant::IgnoresDisconnects, Faults { stops: 1, slow: 1, ..none })
        },
        Scenario {
            throttles: true,
            is_late: true,
            partitions: 1,
            ..one(Mutant::SkipsCleanUp, Faults { lost_responses: 1, ..none })
        },
        Scenario { throttles: true, partitions: 1, ..one(Mutant::LiftsCordon, none) },
        Scenario {
            throttles: true,
            partitions: 1,
            ..one(Mutant::CordonsLaterBrokers, Faults { new_brokers: 1, ..none })
        },
    ];
    let mut missed = Vec::new();
    for scenario in scenarios {
        let found = explore(&scenario, STATES_MAX, &RACES, true);
        let rule = scenario.mutant.map_or("Unfenced".to_owned(), |it| format!("{it:?}"));
        let faults: Vec<_> = found.faults.keys().collect();
        println!("{rule}: {faults:?} after {} states", found.states);
        if faults.is_empty() {
            missed.push(rule);
        }
    }
    assert!(missed.is_empty(), "the search finds nothing without these rules: {missed:?}");
}
