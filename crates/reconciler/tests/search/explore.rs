//! Visits every state that can be reached, breadth first, and checks that a good end stays reachable from each.

use crate::faults::{Fault, check};
use crate::steps::successors;
use crate::world::{Operator, Scenario, World};
use std::collections::hash_map::{Entry, HashMap};
use std::hash::{Hash, Hasher};

/// What a search found.
#[derive(Debug)]
pub struct Found {
    pub states: usize,
    pub good_ends: usize,
    /// The first fault with the shortest way to it.
    pub fault: Option<(Fault, String)>,
}

/// Hashes eight bytes at a time. The search spends most of its time here.
struct WordHasher(u64);

impl Hasher for WordHasher {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            let product = u128::from(self.0 ^ u64::from_le_bytes(word) ^ 0x2d35_8dcc_aa6c_78a5)
                * 0x9e37_79b9_7f4a_7c15;
            self.0 = (product >> 64) as u64 ^ product as u64;
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

fn key(world: &World) -> u64 {
    let mut hasher = WordHasher(0);
    world.hash(&mut hasher);
    hasher.finish()
}

/// Searches until all states are known, or a fault is found. With `wanted`, any other fault only ends its own run.
pub fn explore(scenario: &Scenario, wanted: Option<Fault>, states_max: usize) -> Found {
    let first = World::first(scenario);
    let mut ids: HashMap<u64, u32> = [(key(&first), 0)].into();
    // For each state the one before, and the index of the step that led here.
    let mut parents: Vec<(u32, usize)> = vec![(0, 0)];
    let mut edges: Vec<(u32, u32)> = Vec::new();
    let mut good = Vec::new();
    // The first state in which the operator waits for something that never comes.
    let mut dead_end = None;
    let mut layer = vec![(0u32, first)];
    while !layer.is_empty() {
        let mut next_layer = Vec::new();
        for (id, world) in layer {
            let is_waiting = world.operator == Operator::Idle && world.next_plan().is_empty();
            let next = successors(&world, is_waiting, false);
            if is_waiting && world.is_good_end() {
                good.push(id);
            } else if next.is_empty() {
                dead_end.get_or_insert(id);
            }
            for (index, (_, result)) in next.into_iter().enumerate() {
                let next = match result.and_then(|it| check(&it).map(|()| it)) {
                    Ok(next) => next,
                    Err(fault) if wanted.is_some_and(|it| it != fault) => continue,
                    Err(fault) => {
                        let steps = replay(scenario, &parents, id, Some(index));
                        return Found {
                            states: parents.len(),
                            good_ends: good.len(),
                            fault: Some((fault, steps)),
                        };
                    }
                };
                let count = u32::try_from(parents.len()).expect("there are fewer states");
                let to = match ids.entry(key(&next)) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => {
                        new.insert(count);
                        parents.push((id, index));
                        next_layer.push((count, next));
                        count
                    }
                };
                edges.push((id, to));
            }
        }
        assert!(parents.len() <= states_max, "more than {states_max} states: {scenario:?}");
        layer = next_layer;
    }
    let stuck = first_without_good_end(parents.len(), edges, &good);
    let fault =
        stuck.map(|id| (Fault::Stuck, replay(scenario, &parents, dead_end.unwrap_or(id), None)));
    Found { states: parents.len(), good_ends: good.len(), fault }
}

/// The first state from which no good end can be reached.
fn first_without_good_end(states: usize, mut edges: Vec<(u32, u32)>, good: &[u32]) -> Option<u32> {
    edges.sort_unstable_by_key(|(_, to)| *to);
    let mut has_good_end = vec![false; states];
    let mut open = good.to_vec();
    good.iter().for_each(|id| has_good_end[*id as usize] = true);
    while let Some(id) = open.pop() {
        let first = edges.partition_point(|(_, to)| *to < id);
        for (from, _) in edges[first..].iter().take_while(|(_, to)| *to == id) {
            if !std::mem::replace(&mut has_good_end[*from as usize], true) {
                open.push(*from);
            }
        }
    }
    has_good_end.iter().position(|it| !it).and_then(|it| u32::try_from(it).ok())
}

/// Describes the steps that lead to a state, an optional further step, and the state itself.
fn replay(
    scenario: &Scenario,
    parents: &[(u32, usize)],
    mut id: u32,
    last: Option<usize>,
) -> String {
    let mut path = Vec::from_iter(last);
    while id != 0 {
        let (before, index) = parents[id as usize];
        path.push(index);
        id = before;
    }
    let (mut world, mut text) = (World::first(scenario), String::new());
    for index in path.into_iter().rev() {
        let is_waiting = world.operator == Operator::Idle && world.next_plan().is_empty();
        let (name, next) = successors(&world, is_waiting, true).swap_remove(index);
        text += &format!("{name}\n");
        world = next.unwrap_or(world);
    }
    format!("{text}then the plan is {:?}\nwith {:?}\n", world.next_plan(), world.truth.queue)
}
