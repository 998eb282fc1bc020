//! Visits every state that can be reached, breadth first, and checks that a good end stays reachable from each.

use crate::faults::Fault;
use crate::steps::{Next, Steps, is_good_end, successors};
use crate::world::{Pending, Scenario, World};
use std::collections::{BTreeMap, HashMap};
use std::fmt::Write;
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// What a search found.
pub struct Found {
    pub states: usize,
    pub good_ends: usize,
    /// How many times each fault was found, and the shortest way to it.
    pub faults: BTreeMap<Fault, (usize, String)>,
}

/// Two 64-bit hashes at once.
#[derive(Default)]
struct Wide(u64, u64);

impl Wide {
    fn add(&mut self, x: u64) {
        self.0 = (self.0.rotate_left(5) ^ x).wrapping_mul(0x517c_c1b7_2722_0a95);
        self.1 = (self.1 ^ x).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29) ^ (self.1 >> 7);
    }
}

impl Hasher for Wide {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.add(u64::from_le_bytes(word).wrapping_add(0x9e37_79b9_7f4a_7c15));
        }
    }
}

/// The keys are hashes already.
#[derive(Default)]
struct Same(u64);

impl Hasher for Same {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, _: &[u8]) {}
    fn write_u128(&mut self, x: u128) {
        self.0 = (x >> 64) as u64 ^ x as u64;
    }
}

fn key(value: &impl Hash) -> u128 {
    let mut hasher = Wide::default();
    value.hash(&mut hasher);
    (u128::from(hasher.0) << 64) | u128::from(hasher.1)
}

/// Processes have no names: their order does not matter.
fn canonical(mut world: World) -> World {
    world.slots.sort_by_cached_key(key);
    world.under_way.sort();
    world
}

/// Searches until all states are known or there are more than `states_max`. With `stops`, it ends at the first fault.
pub fn explore(scenario: &Scenario, states_max: usize, allowed: &[Fault], stops: bool) -> Found {
    let first = canonical(scenario.first());
    let mut ids: HashMap<u128, u32, BuildHasherDefault<Same>> = HashMap::default();
    ids.insert(key(&first), 0);
    // For each state the one before, and which of its steps led here.
    let mut parents: Vec<(u32, u32)> = vec![(0, 0)];
    let mut good = vec![is_good_end(scenario, &first)];
    let mut edges: Vec<(u32, u32)> = Vec::new();
    let mut found: BTreeMap<Fault, (usize, u32, u32)> = BTreeMap::new();
    let mut faulty = Vec::new();
    let mut layer = vec![(0u32, first.clone())];
    let mut steps = Steps { scenario, next: Vec::new() };
    let is_verbose = std::env::var_os("SEARCH_VERBOSE").is_some();
    while !layer.is_empty() && (!stops || found.is_empty()) {
        if is_verbose {
            println!("{} states, {} new", parents.len(), layer.len());
        }
        let mut following = Vec::new();
        for (id, world) in layer {
            successors(&world, &mut steps);
            for (number, next) in steps.next.drain(..).enumerate() {
                let number = u32::try_from(number).unwrap();
                if let Some(fault) = next.fault
                    && !allowed.contains(&fault)
                {
                    found.entry(fault).or_insert((0, id, number)).0 += 1;
                    faulty.push(id);
                    continue;
                }
                let state = canonical(next.world);
                let to = *ids.entry(key(&state)).or_insert_with(|| {
                    let to = u32::try_from(parents.len()).unwrap();
                    parents.push((id, number));
                    good.push(is_good_end(scenario, &state));
                    following.push((to, state));
                    to
                });
                if next.is_fair {
                    edges.push((to, id));
                }
            }
        }
        layer = following;
        assert!(parents.len() <= states_max, "more than {states_max} states: {scenario:?}");
    }
    let good_ends = good.iter().filter(|it| **it).count();
    let mut faults: BTreeMap<Fault, (usize, String)> = found
        .into_iter()
        .map(|(fault, (count, id, number))| {
            (fault, (count, transcript(scenario, &first, &parents, id, Some(number))))
        })
        .collect();
    if faults.is_empty() {
        let reached = reach(good, edges, &faulty);
        let stuck = reached.iter().filter(|it| !**it).count();
        if let Some(id) = reached.iter().position(|it| !it) {
            let id = u32::try_from(id).unwrap();
            let text = transcript(scenario, &first, &parents, id, None);
            faults.insert(Fault::NeverEnds, (stuck, text));
        }
    }
    Found { states: parents.len(), good_ends, faults }
}

/// From which states a good end can be reached.
fn reach(mut reached: Vec<bool>, mut edges: Vec<(u32, u32)>, faulty: &[u32]) -> Vec<bool> {
    edges.sort_unstable();
    for id in faulty {
        reached[*id as usize] = true;
    }
    let mut open: Vec<u32> = (0..).zip(&reached).filter(|(_, it)| **it).map(|(id, _)| id).collect();
    while let Some(id) = open.pop() {
        let start = edges.partition_point(|(to, _)| *to < id);
        for (_, before) in edges[start..].iter().take_while(|(to, _)| *to == id) {
            if !std::mem::replace(&mut reached[*before as usize], true) {
                open.push(*before);
            }
        }
    }
    reached
}

/// The steps to a state, as text.
fn transcript(
    scenario: &Scenario,
    first: &World,
    parents: &[(u32, u32)],
    last: u32,
    step: Option<u32>,
) -> String {
    let mut numbers: Vec<u32> = step.into_iter().collect();
    let mut id = last;
    while id != 0 {
        let (before, number) = parents[id as usize];
        numbers.push(number);
        id = before;
    }
    let mut text = String::new();
    let mut world = first.clone();
    let mut steps = Steps { scenario, next: Vec::new() };
    for number in numbers.into_iter().rev() {
        successors(&world, &mut steps);
        let next = steps.next.swap_remove(number as usize);
        describe(&world, &next, &mut text);
        world = canonical(next.world);
    }
    if step.is_none() {
        // How it continues without new faults.
        for _ in 0..12 {
            successors(&world, &mut steps);
            let Some(position) = steps.next.iter().position(|it| it.is_fair) else { break };
            let next = steps.next.swap_remove(position);
            text.push_str("    then ");
            describe(&world, &next, &mut text);
            world = canonical(next.world);
        }
    }
    let _ = writeln!(text, "{:#?}\n{:?}\n{:#?}", world.cluster, world.client, world.slots);
    for (offset, record) in world.log.values() {
        let _ = writeln!(text, "  {offset} {:?}", record.encode());
    }
    text
}

fn describe(before: &World, next: &Next, text: &mut String) {
    let _ = write!(text, "{}", next.label);
    match before.slots.get(next.slot).map(|it| &it.pending) {
        Some(Pending::Send(requests)) if next.label == "sends" => {
            let _ = write!(text, " {requests:?}");
        }
        Some(Pending::Write(records)) if next.label == "writes" => {
            for record in records {
                let _ = write!(text, "\n      {:?}", record.encode());
            }
        }
        _ => {}
    }
    text.push('\n');
}
