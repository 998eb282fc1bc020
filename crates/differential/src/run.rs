//! Runs seeds one after the other, and finds the shortest series that shows a difference.

use crate::{Difference, Pair, Tally};
use quorate_interop::{KafkaVersion, TestResult as Result, report_result};
use std::collections::BTreeMap;
use std::time::Instant;

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The release of Kafka's controller.
    pub kafka: KafkaVersion,
    /// Formats for another release, such as `4.3` or `3.9-IV0`.
    pub release_version: Option<String>,
    /// The first seed.
    pub seed: u64,
    /// The number of seeds.
    pub seeds: u64,
    /// The number of operations per seed.
    pub ops: u64,
    /// Runs only these operations, to reproduce a difference.
    pub only: Option<Vec<u64>>,
    /// Continues after a difference, and prints each kind once.
    pub keep_going: bool,
    /// Prints every request and its responses.
    pub trace: bool,
    /// Prints how often each version of each API was used.
    pub coverage: bool,
    /// Different wording in messages also counts as a difference.
    pub words: bool,
}

/// The results of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The counted requests.
    pub tally: Tally,
    /// The number of different kinds of differences.
    pub differences: usize,
}

/// The maximum number of attempts to find a shorter series.
const TRIALS_MAX: usize = 120;

/// Runs all seeds and prints the differences.
pub fn run(options: &Options) -> Result<Outcome> {
    let mut outcome = Outcome::default();
    let mut kinds: BTreeMap<String, u32> = BTreeMap::new();
    let start = Instant::now();
    let mut pair = Pair::start(options.kafka, options.release_version.as_deref())?;
    pair.trace = options.trace;
    println!("both run after {} ms", start.elapsed().as_millis());
    for seed in options.seed..options.seed + options.seeds {
        let indices: Vec<u64> = match &options.only {
            Some(only) => only.clone(),
            None => (0..options.ops).collect(),
        };
        let Some((difference, at)) = series(&mut pair, seed, &indices, true)? else { continue };
        let kind = difference.kind();
        let seen = kinds.entry(kind.clone()).or_default();
        *seen += 1;
        if *seen > 1 {
            continue;
        }
        outcome.differences += 1;
        let mut shortest = indices[..at].to_vec();
        let mut shown = difference;
        if options.only.is_none() {
            shorten(&mut pair, seed, &kind, &mut shortest, &mut shown)?;
        }
        let list: Vec<String> = shortest.iter().map(u64::to_string).collect();
        let list = list.join(",");
        let kafka = options.kafka;
        println!("seed {seed}: {shown}");
        println!("  again: cargo xtask differential --kafka {kafka} --seed {seed} --only {list}\n");
        if !options.keep_going {
            outcome.tally = std::mem::take(&mut pair.tally);
            println!("data and logs: {}", pair.keep());
            return Ok(outcome);
        }
    }
    outcome.tally = std::mem::take(&mut pair.tally);
    for (kind, times) in kinds.iter().filter(|(_, times)| **times > 1) {
        println!("{times} times: {kind}");
    }
    let words = std::mem::take(&mut pair.words);
    if options.words {
        for ((java, ours), (api, times)) in &words {
            println!("{api}, {times} times\n  java:    {java}\n  quorate: {ours}");
        }
        outcome.differences += words.len();
    }
    for api in outcome.tally.never_done() {
        println!(
            "{}: no request of this type succeeded, so its results were not compared",
            api.name()
        );
        outcome.differences += 1;
    }
    if options.coverage {
        outcome.tally.show_coverage(&pair.versions);
    }
    outcome.tally.show_passed();
    println!("{} s, {} messages in other words", start.elapsed().as_secs(), words.len());
    pair.stop();
    let result = format!(
        "{} seeds, {} requests; kinds of differences: {}",
        options.seeds,
        outcome.tally.requests(),
        outcome.differences
    );
    report_result("differential.md", &[&options.kafka.to_string()], &[result])?;
    Ok(outcome)
}

/// Runs operations on an empty cluster. Returns the first difference, if any, and the number of operations up to it. If
/// a known bug makes Kafka's controller resign, that is counted and ends the series.
fn series(
    pair: &mut Pair,
    seed: u64,
    indices: &[u64],
    is_first: bool,
) -> Result<Option<(Difference, usize)>> {
    if pair.is_marked() {
        pair.restart()?;
    } else if let Err(failure) = pair.reset() {
        if let Some(fault) = pair.known_fault() {
            pair.tally.pass(fault);
        } else if is_first {
            println!("starting again, the cluster of before cannot be emptied: {failure}\n");
        }
        pair.restart()?;
    }
    let found = operations(pair, seed, indices)?;
    if found.as_ref().is_some_and(|(difference, _)| difference.is_of_fates())
        && let Some(fault) = pair.known_fault()
    {
        pair.tally.pass(fault);
        pair.restart()?;
        return Ok(None);
    }
    Ok(found)
}

fn operations(pair: &mut Pair, seed: u64, indices: &[u64]) -> Result<Option<(Difference, usize)>> {
    if let Some(difference) = pair.prepare(seed)? {
        return Ok(Some((difference, 0)));
    }
    for (done, index) in indices.iter().enumerate() {
        let difference = pair
            .operation(seed, *index)
            .unwrap_or_else(|failure| Some(Difference::controller_stopped(&failure.to_string())));
        if let Some(difference) = difference {
            return Ok(Some((difference, done + 1)));
        }
        if pair.parted {
            return Ok(None);
        }
    }
    Ok(pair.compare_images("at the end").map(|it| (it, indices.len())))
}

/// Removes operations from the series as long as the same kind of difference remains.
fn shorten(
    pair: &mut Pair,
    seed: u64,
    kind: &str,
    indices: &mut Vec<u64>,
    shown: &mut Difference,
) -> Result<()> {
    let mut trials = 0;
    let mut size = indices.len().div_ceil(2);
    while size > 0 {
        let mut at = 0;
        while at < indices.len() && trials < TRIALS_MAX {
            trials += 1;
            let mut fewer = indices.clone();
            fewer.drain(at..(at + size).min(indices.len()));
            match series(pair, seed, &fewer, false)? {
                Some((difference, length)) if difference.kind() == kind => {
                    fewer.truncate(length);
                    *indices = fewer;
                    *shown = difference;
                }
                _ => at += size,
            }
        }
        size = if size == 1 { 0 } else { size.div_ceil(2) };
    }
    Ok(())
}
