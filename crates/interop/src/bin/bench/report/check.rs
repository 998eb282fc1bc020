//! Compares new results with the recorded ones.

use crate::figures::{Measurement, Row, Side, Unit, Value, number};
use quorate_interop::{Failure, TestResult};

/// A new median may be this many times worse than the worst recorded run. Equal runs differ by a fifth.
pub const TOLERANCE: f64 = 1.25;
/// The same for the slowest requests, which depend on chance.
pub const TAIL_TOLERANCE: f64 = 3.0;

/// One sentence for each figure that is worse than recorded. Fails if there is nothing to compare with.
pub fn compare(recorded: &[Measurement], new: &Measurement) -> TestResult<Vec<String>> {
    let name = format!("{}, {}", new.scenario, new.size);
    let same_scenario = || recorded.iter().filter(|it| it.scenario == new.scenario);
    let Some(old) = same_scenario().find(|it| it.size == new.size) else {
        let sizes: Vec<String> = same_scenario().map(|it| it.size.to_string()).collect();
        return Err(Failure(format!(
            "{name} is not recorded. Check one of {sizes:?}, or use --record"
        )));
    };
    let same_machine = old.machine == new.machine;
    if !same_machine && !old.rows.iter().any(|it| ratios(it, new.row(&it.what)).is_some()) {
        return Err(Failure(format!(
            "{name} was recorded on another machine. Only ratios can be compared then, and they need Kafka in both results"
        )));
    }
    let worse = old.rows.iter().filter_map(|row| {
        Some(format!("{name}: {}: {}", row.what, how_worse(row, new.row(&row.what), same_machine)?))
    });
    Ok(worse.collect())
}

/// The lowest recorded ratio and the new median, if both exist and neither is a bound.
fn ratios(old: &Row, new: Option<&Row>) -> Option<(f64, f64)> {
    match (old.ratio()?.min, new?.ratio()?.median) {
        (Value::Exactly(was), Value::Exactly(is)) => Some((was, is)),
        _ => None,
    }
}

fn how_worse(old: &Row, new: Option<&Row>, same_machine: bool) -> Option<String> {
    let unit = old.unit;
    let (_, was) = old.of(Side::Quorate)?.best_and_worst(unit);
    let Some(now) = new.and_then(|it| it.of(Side::Quorate)) else {
        return Some("Quorate no longer gets so far".to_owned());
    };
    let tolerance = if unit == Unit::TailMillis { TAIL_TOLERANCE } else { TOLERANCE };
    if let Some((was, is)) = ratios(old, new) {
        let text =
            format!("{} times better than Kafka, recorded: at least {}", number(is), number(was));
        return (is * tolerance < was).then_some(text);
    }
    let is = if unit == Unit::Count { now.max } else { now.median };
    let is_worse = match unit {
        Unit::Count => is.number() > was.number(),
        _ if !was.is_exact() => false,
        _ => {
            !is.is_exact()
                || same_machine && unit.times_worse(is.number(), was.number()) > tolerance
        }
    };
    is_worse.then(|| format!("{}, recorded: {} at worst", unit.show(is), unit.show(was)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::tests::{measurement, row};

    fn worse(old: Row, new: Row) -> Vec<String> {
        compare(&[measurement("storm", 1000, vec![old])], &measurement("storm", 1000, vec![new]))
            .unwrap()
    }

    #[test]
    fn a_lower_ratio_is_named_and_a_slower_machine_is_not() {
        let times = |ours, theirs| row("return", Unit::Seconds, &[ours], &[theirs]);
        assert!(worse(times(1.0, 10.0), times(3.0, 30.0)).is_empty());
        assert!(worse(times(1.0, 10.0), times(1.2, 10.0)).is_empty());
        assert_eq!(
            worse(times(1.0, 10.0), times(2.0, 10.0)),
            [
                "storm, 1,000 partitions, 10 brokers, 1 voter: return: 5 times better than Kafka, recorded: at least 10"
            ]
        );
    }

    #[test]
    fn without_kafka_quorates_own_figures_count() {
        for (unit, was, is, is_worse) in [
            (Unit::PerSecond, 100.0, 70.0, true),
            (Unit::PerSecond, 100.0, 200.0, false),
            (Unit::Mib, 100.0, 130.0, true),
            (Unit::TailMillis, 10.0, 20.0, false),
            (Unit::TailMillis, 10.0, 40.0, true),
            (Unit::Count, 0.0, 0.0, false),
            (Unit::Count, 0.0, 1.0, true),
        ] {
            let found = worse(row("a", unit, &[was], &[]), row("a", unit, &[is], &[]));
            assert_eq!(found.len(), usize::from(is_worse), "{unit:?}: {was} to {is}");
        }
    }

    #[test]
    fn a_run_that_no_longer_finishes_is_worse() {
        let old = row("a", Unit::Seconds, &[100.0], &[110.0]);
        let late = Row { quorate: vec![Some(Value::MoreThan(120.0))], ..old.clone() };
        assert!(worse(old.clone(), late)[0].contains("more than 120 s"));
        assert!(worse(old, row("b", Unit::Seconds, &[1.0], &[]))[0].contains("no longer"));
    }

    #[test]
    fn nothing_to_compare_with_is_an_error() {
        let old = measurement("storm", 1000, vec![row("a", Unit::Seconds, &[1.0], &[])]);
        let mut new = old.clone();
        new.machine.cores = 64;
        assert!(compare(&[old], &new).unwrap_err().0.contains("another machine"));
        assert!(compare(&[], &new).unwrap_err().0.contains("not recorded"));
    }
}
