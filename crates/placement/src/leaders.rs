//! Chooses the leader of each partition from its brokers.

use super::Broker;

/// Moves a live replica of each partition to the front, so that live brokers lead as evenly as their replicas allow.
pub(super) fn choose(brokers: &[Broker<'_>], placed: &mut [Vec<usize>]) {
    let mut led = vec![Vec::new(); brokers.len()];
    for (partition, replicas) in placed.iter_mut().enumerate() {
        let live = (0..replicas.len()).filter(|at| !brokers[replicas[*at]].is_fenced);
        let leader = live.min_by_key(|at| led[replicas[*at]].len());
        replicas.swap(0, leader.expect("a live broker comes before fenced ones"));
        led[replicas[0]].push(partition);
    }
    // Moves leaders away from the broker that leads most, until no move helps.
    let mut settled: Vec<bool> = brokers.iter().map(|it| it.is_fenced).collect();
    let most = |led: &[Vec<usize>], settled: &[bool]| {
        (0..led.len()).filter(|it| !settled[*it]).max_by_key(|it| led[*it].len())
    };
    // A broker that leads one partition has none to spare. Without this check, each broker would search all others.
    while let Some(from) = most(&led, &settled).filter(|it| led[*it].len() > 1) {
        hand_on(from, placed, &mut led, &mut settled);
    }
}

/// Looks for a broker that leads at least two fewer partitions than `from`, and that can be reached by a chain of
/// moves, each to another replica of a partition. If there is none, all reached brokers are settled: they lead as many
/// partitions or one less, and cannot move any to the rest.
fn hand_on(from: usize, placed: &mut [Vec<usize>], led: &mut [Vec<usize>], settled: &mut [bool]) {
    let mut reached = settled.to_vec();
    reached[from] = true;
    let mut steps = vec![Step { broker: from, takes: None }];
    let mut at = 0;
    while at < steps.len() {
        let broker = steps[at].broker;
        if led[broker].len() + 2 <= led[from].len() {
            return take_over(&steps, at, placed, led);
        }
        for partition in &led[broker] {
            for other in &placed[*partition] {
                if !std::mem::replace(&mut reached[*other], true) {
                    steps.push(Step { broker: *other, takes: Some((*partition, at)) });
                }
            }
        }
        at += 1;
    }
    settled.copy_from_slice(&reached);
}

struct Step {
    broker: usize,
    /// The partition that it would get, and the step of the broker that leads it now.
    takes: Option<(usize, usize)>,
}

fn take_over(steps: &[Step], last: usize, placed: &mut [Vec<usize>], led: &mut [Vec<usize>]) {
    let mut to = &steps[last];
    while let Some((partition, before)) = to.takes {
        let from = &steps[before];
        led[from.broker].retain(|it| *it != partition);
        led[to.broker].push(partition);
        let replicas = &mut placed[partition];
        let at = replicas.iter().position(|it| *it == to.broker);
        replicas.swap(0, at.expect("the new leader has a replica"));
        to = from;
    }
}
