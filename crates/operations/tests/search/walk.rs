//! Random long runs: more processes, more operations and more faults than can be explored.

use crate::faults::RACES;
use crate::steps::{Steps, is_good_end, successors};
use crate::world::{Faults, Scenario};
use quorate_base::Prng;

/// Steps with faults, and then without new ones.
const STEPS: usize = 400;
const CALM_STEPS: usize = 3000;

/// How many runs: `OPERATIONS_RUNS`, or a few.
pub fn runs() -> u64 {
    std::env::var("OPERATIONS_RUNS").ok().and_then(|it| it.parse().ok()).unwrap_or(300)
}

/// One run. After the last fault it must reach a good end.
pub fn walk(seed: u64) {
    let mut prng = Prng::new(seed);
    let mut some = |bound| u8::try_from(prng.below(bound)).unwrap();
    let faults = Faults {
        takeovers: some(4),
        crashes: some(4),
        brokers: some(5),
        lost_responses: some(3),
        stops: some(2),
        repeats: some(2),
        slow: some(3),
        refreshes: some(3),
        other_moves: some(2),
        other_throttles: some(2),
        waiting_stops: some(2),
        disks: some(2),
        new_brokers: 1,
        // A run would end with the first failure.
        coordinators: 0,
    };
    // A removed broker is deleted: nothing can be added after that.
    let mut operations: Vec<bool> = (0..1 + some(4)).map(|_| some(2) == 0).collect();
    operations.sort_unstable();
    let scenario = Scenario {
        operations,
        processes: 3,
        partitions: 2,
        has_own_topic: some(3) == 0,
        throttles: some(2) == 0,
        has_details: some(2) == 0,
        faults,
        ..Scenario::default()
    };
    let mut world = scenario.first();
    let mut steps = Steps { scenario: &scenario, next: Vec::new() };
    let mut labels = Vec::new();
    for number in 0..STEPS + CALM_STEPS {
        successors(&world, &mut steps);
        if number >= STEPS {
            if is_good_end(&scenario, &world) {
                return;
            }
            steps.next.retain(|it| it.is_fair);
        }
        // A race that Kafka cannot prevent proves nothing.
        let count = steps.next.len();
        steps.next.retain(|it| it.fault.is_none_or(|fault| !RACES.contains(&fault)));
        match steps.next.len() {
            0 if count > 0 => return,
            0 => break,
            _ => {}
        }
        let choice = usize::try_from(prng.below(steps.next.len() as u64)).unwrap();
        let next = steps.next.swap_remove(choice);
        labels.push(next.label);
        if let Some(fault) = next.fault {
            panic!("seed {seed}: {fault:?} in {scenario:?} after\n{}", labels.join("\n"));
        }
        world = next.world;
    }
    let last = labels.len().saturating_sub(60);
    let slots = world.slots.iter();
    let slots: Vec<_> =
        slots.map(|it| (&it.pending, it.has_timer, it.process.next_timeout())).collect();
    panic!(
        "seed {seed}: no good end in {scenario:?}\n{:#?}\n{:?}\n{slots:?}\n{:#?}\n{}",
        world.cluster,
        world.client,
        world.log.keys(),
        labels[last..].join("\n")
    );
}
