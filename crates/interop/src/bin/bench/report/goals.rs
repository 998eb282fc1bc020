//! The goals for very large clusters, and whether the recorded results reach them.

use super::Records;
use super::page::Page;
use crate::figures::{Measurement, Row, Side, Size, Spread, Unit, Value, with_commas};
use crate::rig::{ELECTIONS, FENCINGS, HEARTBEAT_P999, REQUEST_MAX};
use crate::scenarios::Scenario::{self, Churn, Create, Departures, Storm};
use crate::scenarios::{churn, create, departures, storm};

/// The measurements that count for a goal.
#[derive(Clone, Copy, Debug)]
enum Sizes {
    /// These partitions and brokers.
    Exactly(u32, u32),
    /// At least these partitions and voters.
    AtLeast(u32, u32),
    AnHour,
}

impl Sizes {
    fn contain(self, size: Size) -> bool {
        match self {
            Sizes::Exactly(partitions, brokers) => {
                (size.partitions, size.brokers) == (partitions, brokers)
            }
            Sizes::AtLeast(partitions, voters) => {
                size.partitions >= partitions && size.voters >= voters
            }
            Sizes::AnHour => size.minutes >= 60,
        }
    }

    fn text(self) -> String {
        let count = |it: u32| with_commas(it.into());
        match self {
            Sizes::Exactly(partitions, brokers) => {
                format!("{} partitions, {brokers} brokers", count(partitions))
            }
            Sizes::AtLeast(partitions, 1) => format!("{} partitions or more", count(partitions)),
            Sizes::AtLeast(partitions, voters) => {
                format!("{} partitions or more, {voters} voters", count(partitions))
            }
            Sizes::AnHour => "an hour of changes".to_owned(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Goal {
    /// The name of its note. Goals with the same limit share it.
    name: &'static str,
    /// The first scenario must be measured. The others count if they were measured.
    scenarios: &'static [Scenario],
    /// The end of the names of its rows. If several rows match, the worst counts.
    row: &'static str,
    sizes: Sizes,
    unit: Unit,
    bound: f64,
}

fn all() -> Vec<Goal> {
    let goal = |name, scenarios, row, sizes, unit, bound| Goal {
        name,
        scenarios,
        row,
        sizes,
        unit,
        bound,
    };
    let mut goals = Vec::new();
    for (partitions, seconds) in [(500_000, 3.0), (2_000_000, 10.0)] {
        let timed = |name, scenarios, row, brokers| {
            goal(name, scenarios, row, Sizes::Exactly(partitions, brokers), Unit::Seconds, seconds)
        };
        for brokers in [10, 100] {
            goals.push(timed("storm", &[Storm], storm::UNFENCED, brokers));
            goals.push(timed("storm", &[Storm], storm::LED, brokers));
        }
        goals.push(timed("rack", &[Departures], departures::RACK, 10));
        goals.push(timed("shutdowns", &[Departures], departures::SHUTDOWNS, 10));
    }
    let (half_million, two_million) = (Sizes::Exactly(500_000, 10), Sizes::Exactly(2_000_000, 10));
    let (busy, million) = (&[Storm, Departures, Create], Sizes::AtLeast(1_000_000, 1));
    goals.extend([
        // That broker has a quarter of the partitions: 500,000 replicas.
        goal(
            "unregister",
            &[Departures],
            departures::UNREGISTERED,
            two_million,
            Unit::Seconds,
            3.0,
        ),
        goal("heartbeats", busy, HEARTBEAT_P999, million, Unit::TailMillis, 100.0),
        goal("small-requests", busy, REQUEST_MAX, million, Unit::TailMillis, 250.0),
        goal("heartbeats", busy, FENCINGS, million, Unit::Count, 0.0),
        goal("elections", busy, ELECTIONS, Sizes::AtLeast(1_000_000, 3), Unit::Count, 0.0),
        goal("memory", &[Storm], storm::RESIDENT, half_million, Unit::Mib, 200.0),
        goal("memory", &[Storm], storm::RESIDENT_RESTARTED, half_million, Unit::Mib, 200.0),
        goal("memory", &[Storm], storm::RESIDENT, two_million, Unit::Mib, 400.0),
        goal("memory", &[Storm], storm::RESIDENT_RESTARTED, two_million, Unit::Mib, 400.0),
        goal("churn", &[Churn], churn::GROWTH, Sizes::AnHour, Unit::Percent, 110.0),
        goal(
            "bulk",
            &[Create],
            create::BULK,
            Sizes::AtLeast(100_000, 1),
            Unit::PerSecond,
            250_000.0,
        ),
    ]);
    goals
}

/// The names that notes may have.
pub fn names() -> Vec<&'static str> {
    let mut names: Vec<&str> = all().iter().map(|it| it.name).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The row that decides about a goal.
struct Evidence<'a> {
    measurement: &'a Measurement,
    row: &'a Row,
    spread: Spread,
    /// The median. For events that should not happen, the worst run.
    value: Value,
}

impl Goal {
    fn evidence<'a>(&self, records: &'a Records) -> Option<Evidence<'a>> {
        let fits = |it: &&Measurement| self.sizes.contain(it.size);
        records.of(self.scenarios[0]).find(fits)?;
        let measurements = self.scenarios.iter().flat_map(|it| records.of(*it)).filter(fits);
        let all = measurements.flat_map(|measurement| {
            measurement.rows.iter().filter(|row| row.what.ends_with(self.row)).filter_map(
                move |row| {
                    let spread = row.of(Side::Quorate)?;
                    let value = if self.unit == Unit::Count { spread.max } else { spread.median };
                    Some(Evidence { measurement, row, spread, value })
                },
            )
        });
        all.max_by(|a, b| self.badness(a.value.number()).total_cmp(&self.badness(b.value.number())))
    }

    fn badness(&self, number: f64) -> f64 {
        if self.unit == Unit::PerSecond { -number } else { number }
    }

    fn is_missed_by(&self, evidence: &Evidence<'_>) -> bool {
        !evidence.value.is_exact()
            || self.badness(evidence.value.number()) > self.badness(self.bound)
    }

    fn cells(&self, records: &Records) -> Vec<String> {
        let bound = self.unit.show(Value::Exactly(self.bound));
        let (measured, verdict) = match self.evidence(records) {
            None => ("–".to_owned(), "not measured".to_owned()),
            Some(it) => {
                let mut measured = self.unit.show(it.value);
                if let (Some((phase, _)), true) =
                    (it.row.what.split_once(':'), it.row.what != self.row)
                {
                    measured += &format!(" in the phase `{phase}`");
                }
                if !matches!(self.sizes, Sizes::Exactly(..)) {
                    measured += &format!(" ({})", it.measurement.size);
                }
                let best = self.unit.show(it.spread.best_and_worst(self.unit).0);
                let missed = format!("**missed**; best run: {best}; [limit](#limit-{})", self.name);
                (measured, if self.is_missed_by(&it) { missed } else { "reached".to_owned() })
            }
        };
        vec![self.row.to_owned(), self.sizes.text(), bound, measured, verdict]
    }
}

fn missed(records: &Records) -> Vec<&'static str> {
    let is_missed = |goal: &Goal| goal.evidence(records).is_some_and(|it| goal.is_missed_by(&it));
    let goals = all();
    names()
        .into_iter()
        .filter(|name| goals.iter().any(|it| it.name == *name && is_missed(it)))
        .collect()
}

/// The missed goals without a note about their limit.
pub fn missed_without_note(records: &Records) -> Vec<&'static str> {
    missed(records).into_iter().filter(|name| !records.limits.contains_key(*name)).collect()
}

/// Adds the section about the goals.
pub fn write(page: &mut Page, records: &Records) {
    page.paragraph("## Goals");
    page.paragraph(
        "The goals are for two cores. The median of Quorate's runs decides; for fenced bystanders and elections, the worst run. If a goal\n\
         covers several phases or sizes, the table shows the worst of them.",
    );
    let rows = all().into_iter().map(|goal| goal.cells(records));
    page.table(&["figure", "size", "goal", "measured", "result"], rows);
    let missed = missed(records);
    for name in names() {
        let note = records.limits.get(name).map(String::as_str);
        if note.is_some() || missed.contains(&name) {
            page.paragraph(&format!("### Limit: {name}"));
            page.paragraph(note.unwrap_or("Nobody has named this limit yet."));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::tests::{measurement, row};

    fn verdict(what: &str, measurements: Vec<Measurement>) -> Vec<String> {
        let goal = all().into_iter().find(|it| it.row == what).unwrap();
        goal.cells(&Records { measurements, ..Records::default() }).split_off(3)
    }

    #[test]
    fn the_median_at_the_right_size_decides() {
        let storm = |partitions, times: &[f64]| {
            let rows = vec![row(storm::UNFENCED, Unit::Seconds, times, &[])];
            verdict(storm::UNFENCED, vec![measurement("storm", partitions, rows)])
        };
        assert_eq!(storm(500_000, &[2.0, 3.0, 9.0]), ["3 s", "reached"]);
        assert_eq!(
            storm(500_000, &[2.0, 4.0, 9.0])[1],
            "**missed**; best run: 2 s; [limit](#limit-storm)"
        );
        assert_eq!(storm(100_000, &[0.1]), ["–", "not measured"]);
    }

    #[test]
    fn a_rate_has_to_be_above_its_goal() {
        let bulk = |rate| {
            let rows = vec![row(create::BULK, Unit::PerSecond, &[rate], &[])];
            verdict(create::BULK, vec![measurement("create", 500_000, rows)]).remove(1)
        };
        assert_eq!(bulk(260_000.0), "reached");
        assert!(bulk(240_000.0).contains("missed"));
    }

    #[test]
    fn the_worst_phase_decides_about_waiting() {
        let phase =
            |name, wait| row(&format!("{name}: {HEARTBEAT_P999}"), Unit::TailMillis, &[wait], &[]);
        let rows = vec![phase("create", 20.0), phase("fence", 300.0), phase("delete", 5.0)];
        let cells = verdict(HEARTBEAT_P999, vec![measurement("storm", 2_000_000, rows)]);
        assert!(cells[0].starts_with("300 ms in the phase `fence`") && cells[1].contains("missed"));
    }
}
