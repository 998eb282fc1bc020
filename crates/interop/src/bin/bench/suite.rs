//! The command line of the suite, and its runs: Kafka and Quorate in turn, in pairs.

use crate::figures::{Measurement, Sheet, Side, Size};
use crate::report::{Records, compare};
use crate::rig::{Halt, PARTITIONS_PER_REQUEST, Setup};
use crate::scenarios::{Scenario, scaling};
use crate::{KAFKA, machine};
use quorate_interop::{Failure, TestResult, ensure, quorate_binary};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

/// What the command line asks for.
#[derive(Debug, Default)]
pub struct Plan {
    scenarios: Vec<Scenario>,
    only: Option<Side>,
    partitions: Option<u32>,
    brokers: Option<u32>,
    voters: Option<u32>,
    minutes: Option<u32>,
    pairs: Option<u32>,
    rounds: Option<u32>,
    limit_seconds: Option<u32>,
    record: bool,
    check: bool,
}

impl Plan {
    /// The error says which word is wrong.
    pub fn parse(words: &[&str]) -> Result<Plan, String> {
        let (mut plan, mut words) = (Plan::default(), words.iter().copied());
        while let Some(word) = words.next() {
            let mut number = |range: RangeInclusive<u32>| {
                let number = words.next().and_then(|it| it.parse().ok());
                let wrong =
                    format!("{word} needs a number from {} to {}", range.start(), range.end());
                number.filter(|it| range.contains(it)).map(Some).ok_or(wrong)
            };
            match word {
                "--partitions" => plan.partitions = number(PARTITIONS_PER_REQUEST..=10_000_000)?,
                "--brokers" => plan.brokers = number(4..=2_000)?,
                "--voters" => plan.voters = number(1..=7)?,
                "--minutes" => plan.minutes = number(1..=1_440)?,
                "--pairs" => plan.pairs = number(1..=100)?,
                "--rounds" => plan.rounds = number(1..=200)?,
                "--limit" => plan.limit_seconds = number(1..=3_600)?,
                "--record" => plan.record = true,
                "--check" => plan.check = true,
                "--only" => match words.next() {
                    Some("quorate") => plan.only = Some(Side::Quorate),
                    Some("java") => plan.only = Some(Side::Kafka),
                    _ => return Err("--only needs `quorate` or `java`".to_owned()),
                },
                _ => match Scenario::ALL.into_iter().find(|it| it.name() == word) {
                    Some(scenario) => plan.scenarios.push(scenario),
                    None => return Err(format!("`{word}` is neither a scenario nor an option")),
                },
            }
        }
        if plan.scenarios.is_empty() {
            plan.scenarios = vec![Scenario::Storm, Scenario::Departures, Scenario::Create];
        }
        let has = |scenario| plan.scenarios.contains(&scenario);
        if plan.partitions.is_some_and(|it| !it.is_multiple_of(PARTITIONS_PER_REQUEST)) {
            return Err(format!("--partitions needs a multiple of {PARTITIONS_PER_REQUEST}"));
        }
        if plan.only == Some(Side::Kafka) && (plan.record || plan.check || has(Scenario::Scaling)) {
            return Err(
                "--record, --check and `scaling` need Quorate: remove `--only java`".to_owned()
            );
        }
        if has(Scenario::Failover) && plan.voters.is_some_and(|it| it < 3) {
            return Err("`failover` needs at least 3 voters".to_owned());
        }
        Ok(plan)
    }

    /// Measures and prints. It records after each scenario, so that a later failure loses nothing.
    pub fn run(&self) -> TestResult<()> {
        let mut records = None;
        if self.record || self.check {
            let binary = quorate_binary()?;
            ensure!(
                !binary.parent().is_some_and(|it| it.ends_with("debug")),
                "{} is a debug build. --record and --check need a release build",
                binary.display()
            );
            records = Some(Records::read(Path::new("."))?);
        }
        machine::allow_many_connections();
        let (load, mut slower) = (machine::load()?, Vec::new());
        for scenario in &self.scenarios {
            let measure = |size| self.measure(*scenario, size, load).inspect(print);
            let measured: Vec<Measurement> =
                self.sizes(*scenario).into_iter().map(measure).collect::<TestResult<_>>()?;
            let Some(records) = &mut records else { continue };
            if self.check {
                for new in &measured {
                    slower.extend(compare(&records.measurements, new)?);
                }
            }
            if self.record {
                records.merge(measured);
                records.write(Path::new("."))?;
            }
        }
        ensure!(slower.is_empty(), "these figures are worse than recorded:\n{}", slower.join("\n"));
        if self.check {
            println!("Nothing is worse than recorded.");
        }
        Ok(())
    }

    fn sizes(&self, scenario: Scenario) -> Vec<Size> {
        let usual = scenario.default_size();
        let pick = |given: Option<u32>, usual: u32| given.filter(|_| usual > 0).unwrap_or(usual);
        let size = Size {
            partitions: pick(self.partitions, usual.partitions),
            brokers: pick(self.brokers, usual.brokers),
            voters: pick(self.voters, usual.voters),
            minutes: pick(self.minutes, usual.minutes),
        };
        if scenario == Scenario::Scaling { scaling::sizes(size) } else { vec![size] }
    }

    fn measure(&self, scenario: Scenario, size: Size, load: f64) -> TestResult<Measurement> {
        let is_long = matches!(scenario, Scenario::Scaling | Scenario::Churn);
        let pairs = self.pairs.unwrap_or(if is_long { 1 } else { 3 }) as usize;
        let only = if scenario == Scenario::Scaling { Some(Side::Quorate) } else { self.only };
        let limit = Duration::from_secs(self.limit_seconds.unwrap_or(120).into());
        let (name, date, machine) =
            (scenario.name(), quorate_interop::today()?, machine::describe()?);
        let mut all = Measurement {
            scenario: name.to_owned(),
            size,
            date,
            machine,
            load,
            pairs,
            rows: Vec::new(),
        };
        for pair in 0..pairs {
            // The order alternates, so that a machine that gets slower favours neither program.
            let mut sides = [Side::Quorate, Side::Kafka];
            sides.rotate_left(pair % 2);
            for side in sides.into_iter().filter(|side| only.is_none_or(|it| it == *side)) {
                println!("{name}, {size}: {side:?}, run {} of {pairs}", pair + 1);
                let mut sheet = Sheet::default();
                match scenario.run(
                    Setup { side, size, limit },
                    self.rounds.unwrap_or(3),
                    &mut sheet,
                ) {
                    Ok(()) => {}
                    Err(Halt::TooSlow(state)) => {
                        println!("  The run ends at the limit of {} s: {state}", limit.as_secs());
                    }
                    // Kafka may fail at sizes that Quorate has to manage. Its figures up to there count.
                    Err(Halt::Failed(why)) if side == Side::Kafka && only.is_none() => {
                        println!("  The run has failed: {why}");
                    }
                    Err(Halt::Failed(why)) => {
                        return Err(Failure(format!("{name}, {size}: {why}")));
                    }
                }
                all.add(side, pair, sheet);
            }
        }
        Ok(all)
    }
}

fn print(measured: &Measurement) {
    let title = "minimum / median / maximum".to_owned();
    let head = [title, "Quorate".to_owned(), format!("Kafka {KAFKA}"), "times better".to_owned()];
    let lines: Vec<[String; 4]> =
        std::iter::once(head).chain(measured.rows.iter().map(|row| row.cells())).collect();
    let width = |at: usize| lines.iter().map(|it| it[at].chars().count()).max().unwrap_or(0);
    let [a, b, c, d] = [0, 1, 2, 3].map(width);
    println!("\n{}, {}; load {} at the start", measured.scenario, measured.size, measured.load);
    for [what, ours, theirs, ratio] in &lines {
        println!("{what:a$}   {ours:>b$}   {theirs:>c$}   {ratio:>d$}");
    }
    println!();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Plan, String> {
        Plan::parse(&line.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn options_change_only_the_sizes_that_apply() {
        let plan = parse("storm failover --partitions 500000 --voters 5 --minutes 9").unwrap();
        let size = |scenario| plan.sizes(scenario)[0].to_string();
        assert_eq!(size(Scenario::Storm), "500,000 partitions, 10 brokers, 5 voters");
        assert_eq!(size(Scenario::Failover), "5 voters");
        assert_eq!(parse("scaling").unwrap().sizes(Scenario::Scaling).len(), 13);
    }

    #[test]
    fn a_wrong_word_is_named() {
        for (line, named) in [
            ("strom", "`strom`"),
            ("storm --pairs 0", "--pairs"),
            ("--partitions 1500", "multiple"),
            ("--only java --record", "need Quorate"),
        ] {
            assert!(parse(line).unwrap_err().contains(named), "{line}");
        }
    }
}
