//! Each known bug, put back in, is found within its number of seeds:
//! `cargo test --release -p quorate-sim --features mutants`.
#![cfg(feature = "mutants")]

use quorate_sim::{Mistake, Mutant, Options, for_each_seed, run_fast};
use std::ops::{ControlFlow, Range};
use std::sync::Mutex;
use std::thread::available_parallelism;
use std::time::Instant;

/// The C library's allocator makes a run a fifth slower.
#[global_allocator]
static ALLOCATOR: quorate_allocator::Allocator = quorate_allocator::Allocator;

#[test]
fn each_is_found() {
    let mut missed = Vec::new();
    for (mutant, seeds, mistake) in Mutant::all() {
        let (name, start) = (mutant.name(), Instant::now());
        match find(mutant, seeds, mistake) {
            Some((seed, message)) => {
                println!("{name}: seed {seed}, {} s: {message}", start.elapsed().as_secs());
            }
            None => missed.push(name),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// A seed that finds it, and how; all processors look.
fn find(mutant: Mutant, seeds: Range<u64>, mistake: Option<Mistake>) -> Option<(u64, String)> {
    let found = Mutex::new(None);
    let threads = available_parallelism().map_or(1, |it| it.get() as u64);
    for_each_seed(seeds, threads, |seed| {
        let mut options = Options { mutant: Some(mutant), ..Options::draw(seed) };
        if mistake.is_some() {
            options = options.mistaken(mistake);
        }
        let Some(failure) = run_fast(&options).failure else { return ControlFlow::Continue(()) };
        *found.lock().expect("nobody panics with it") = Some((seed, failure.message));
        ControlFlow::Break(())
    });
    found.into_inner().expect("nobody panics with it")
}
