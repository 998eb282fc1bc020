//! Chooses the brokers that hold each partition.

use super::Broker;
use quorate_base::Prng;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A broker's position in the queue of its rack: live ones first, then those with fewer replicas, then at random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    fenced: bool,
    /// Replicas assigned so far.
    load: usize,
    lot: u64,
    /// Position among the brokers.
    broker: usize,
}

impl Turn {
    fn after_one_more(self, prng: &mut Prng) -> Turn {
        // A new random number each time, so that brokers that share one partition do not share all.
        Turn { load: self.load + 1, lot: prng.next_u64(), ..self }
    }
}

struct Rack {
    queue: BTreeSet<Turn>,
    /// Replicas that each partition has in this rack.
    each: usize,
    /// Number of remaining partitions that have one more.
    extras: usize,
}

/// For each partition the positions in `brokers`, in random order, live ones first.
pub(super) fn over_racks(
    brokers: &[Broker<'_>],
    partitions: usize,
    replicas: usize,
    prng: &mut Prng,
) -> Vec<Vec<usize>> {
    let mut racks = BTreeMap::new();
    for (broker, it) in brokers.iter().enumerate() {
        let queue: &mut BTreeSet<Turn> = racks.entry(it.rack).or_default();
        queue.insert(Turn { fenced: it.is_fenced, load: 0, lot: prng.next_u64(), broker });
    }
    let queues = racks.into_values();
    let mut racks: Vec<Rack> = queues.map(|queue| Rack { queue, each: 0, extras: 0 }).collect();
    let extras = fill(&mut racks, replicas);
    share_extras(&mut racks, partitions, extras, prng);
    (0..partitions).map(|_| next(&mut racks, extras, prng)).collect()
}

/// Assigns one replica per rack in turn, as long as every rack with a free broker can get one. Returns how many
/// replicas remain, for as many of those racks.
fn fill(racks: &mut [Rack], replicas: usize) -> usize {
    let mut left = replicas;
    loop {
        let open = racks.iter_mut().filter(|it| it.queue.len() > it.each);
        let open: Vec<&mut Rack> = open.collect();
        if left == 0 || open.len() > left {
            return left;
        }
        left -= open.len();
        open.into_iter().for_each(|it| it.each += 1);
    }
}

/// Decides how many partitions have an extra replica in each rack. It assigns the replicas one by one, each to the
/// broker with the fewest in the racks that can take one.
fn share_extras(racks: &mut [Rack], partitions: usize, extras: usize, prng: &mut Prng) {
    if extras == 0 {
        return;
    }
    let mut deal = |queue: &mut BTreeSet<Turn>| {
        let turn = queue.pop_first().expect("a rack gets no more than its brokers can hold");
        if turn.load + 1 < partitions {
            queue.insert(turn.after_one_more(prng));
        }
    };
    let mut queues: Vec<BTreeSet<Turn>> = racks.iter().map(|it| it.queue.clone()).collect();
    for (rack, queue) in racks.iter().zip(&mut queues) {
        (0..rack.each * partitions).for_each(|_| deal(queue));
    }
    // The next broker of each rack that can take one more, and the position of the rack.
    let open = |at: usize, racks: &[Rack], queue: &BTreeSet<Turn>| {
        queue.first().filter(|_| racks[at].extras < partitions).map(|turn| (*turn, at))
    };
    let firsts = queues.iter().enumerate().filter_map(|(at, queue)| open(at, racks, queue));
    let mut firsts: BTreeSet<(Turn, usize)> = firsts.collect();
    for _ in 0..extras * partitions {
        let (_, at) = firsts.pop_first().expect("more racks than extra replicas");
        racks[at].extras += 1;
        deal(&mut queues[at]);
        firsts.extend(open(at, racks, &queues[at]));
    }
}

fn next(racks: &mut [Rack], extras: usize, prng: &mut Prng) -> Vec<usize> {
    // The racks with most extra replicas left go first. So no rack ever has more of them left than there are
    // partitions.
    racks.sort_by_cached_key(|it| (Reverse(it.extras), prng.next_u64()));
    let mut chosen: Vec<Turn> = Vec::new();
    for (at, rack) in racks.iter_mut().enumerate() {
        let extra = usize::from(at < extras);
        rack.extras -= extra;
        let before = chosen.len();
        chosen.extend((0..rack.each + extra).filter_map(|_| rack.queue.pop_first()));
        rack.queue.extend(chosen[before..].iter().map(|it| it.after_one_more(prng)));
    }
    chosen.sort_unstable_by_key(|it| (it.fenced, it.lot));
    chosen.into_iter().map(|it| it.broker).collect()
}
