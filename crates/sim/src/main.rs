//! `quorate-sim`: runs seeds; `cargo xtask sim` is the way to call it.
#![forbid(unsafe_code)]

use quorate_sim::{Mistake, Mutant, Options, for_each_seed, run, run_fast};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Instant;

/// The C library's allocator makes a run a fifth slower.
#[global_allocator]
static ALLOCATOR: quorate_allocator::Allocator = quorate_allocator::Allocator;

const USAGE: &str = "\
usage: quorate-sim [--seeds N] [--start-seed S] [--threads N] [--verbose] [--keep-going]
                   [--mutant NAME] [--mistakes | --mistake NAME] [--storms] [--listeners]

Runs N seeds (default 100) from S (default 0) on that many threads (default 2). Stops at the first
failing seed, unless told to keep going, and prints what reproduces it.
  --verbose      all transitions to standard error
  --mutant NAME  with this bug put in
  --mistakes     an operator makes a mistake in every run
  --mistake NAME this one
  --listeners    restarts add and remove a second controller listener
  --storms       many brokers fail at once, and decisions about them take many steps";

struct Args {
    seeds: u64,
    start_seed: u64,
    threads: u64,
    verbose: bool,
    keep_going: bool,
    storms: bool,
    listeners: bool,
    mutant: Option<Mutant>,
    /// An operator makes mistakes in every run: the given one, or a random one.
    mistakes: Option<Option<Mistake>>,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Args, String> {
    let mut args = Args {
        seeds: 100,
        start_seed: 0,
        threads: 2,
        verbose: false,
        keep_going: false,
        storms: false,
        listeners: false,
        mutant: None,
        mistakes: None,
    };
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(format!("{word} needs a value"));
        let number =
            |text: String| text.parse::<u64>().map_err(|_| format!("{text:?} is not a number"));
        match word.as_str() {
            "--seeds" => args.seeds = number(value()?)?,
            "--start-seed" => args.start_seed = number(value()?)?,
            "--threads" => args.threads = number(value()?)?.max(1),
            "--verbose" => args.verbose = true,
            "--keep-going" => args.keep_going = true,
            "--storms" => args.storms = true,
            "--listeners" => args.listeners = true,
            "--mutant" => {
                let name = value()?;
                let all = Mutant::all();
                let found = all.iter().find(|(known, ..)| known.name() == name);
                let names: Vec<String> = all.iter().map(|(known, ..)| known.name()).collect();
                let unknown = || format!("no mutant {name:?}; there are {}", names.join(", "));
                let (mutant, _, mistake) = found.ok_or_else(unknown)?;
                args.mutant = Some(*mutant);
                args.mistakes = args.mistakes.or(mistake.map(Some));
            }
            "--mistakes" => args.mistakes = Some(None),
            "--mistake" => {
                let name = value()?;
                let found = Mistake::ALL.iter().find(|(known, _)| *known == name);
                let names: Vec<&str> = Mistake::ALL.iter().map(|(known, _)| *known).collect();
                let unknown = || format!("no mistake {name:?}; there are {}", names.join(", "));
                args.mistakes = Some(Some(found.ok_or_else(unknown)?.1));
            }
            _ => return Err(format!("unknown argument {word:?}\n{USAGE}")),
        }
    }
    Ok(args)
}

fn main() -> ExitCode {
    let args = match parse(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(message) => {
            eprintln!("{message}");
            return ExitCode::from(2);
        }
    };
    let start = Instant::now();
    let totals = Mutex::new((0u64, 0u64, 0u64, Vec::new()));
    let seeds = args.start_seed..args.start_seed + args.seeds;
    for_each_seed(seeds, args.threads, |seed| {
        let mut options = Options { mutant: args.mutant, ..Options::draw(seed) };
        if let Some(mistake) = args.mistakes {
            options = options.mistaken(mistake);
        }
        options.has_second_listener = args.listeners;
        if args.storms {
            options = options.stormy();
        }
        let outcome = if args.verbose { run(&options, true) } else { run_fast(&options) };
        let mut totals = totals.lock().expect("no run panics outside of itself");
        totals.0 += 1;
        totals.1 += outcome.events;
        totals.2 += outcome.acknowledged;
        let Some(failure) = outcome.failure else { return ControlFlow::Continue(()) };
        totals.3.push(seed);
        if args.keep_going {
            println!("seed {seed}: {} ({})", failure.message, failure.location);
            ControlFlow::Continue(())
        } else {
            println!("{}", failure.report);
            ControlFlow::Break(())
        }
    });
    let (runs, events, acknowledged, failed) = totals.into_inner().expect("no run panics");
    println!(
        "{runs} runs, {events} events, {acknowledged} requests acknowledged, {} failed, {:.1} s",
        failed.len(),
        start.elapsed().as_secs_f64()
    );
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
