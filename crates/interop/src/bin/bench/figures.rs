//! What a benchmark measures, in the form in which it is printed, recorded and compared.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// The unit of a figure. It also tells whether more is better, and how much equal runs differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    Seconds,
    Millis,
    /// Milliseconds of the slowest few among many requests.
    TailMillis,
    /// Microseconds of processor time.
    CpuMicros,
    Mib,
    PerSecond,
    Percent,
    /// Events that should not happen.
    Count,
}

impl Unit {
    /// The text after a number. A count has none.
    pub fn symbol(self) -> &'static str {
        match self {
            Unit::Seconds => "s",
            Unit::Millis | Unit::TailMillis => "ms",
            Unit::CpuMicros => "µs of CPU",
            Unit::Mib => "MiB",
            Unit::PerSecond => "partitions/s",
            Unit::Percent => "%",
            Unit::Count => "",
        }
    }

    /// How many times worse `value` is than `other`.
    pub fn times_worse(self, value: f64, other: f64) -> f64 {
        if self == Unit::PerSecond { other / value } else { value / other }
    }

    /// A value with its unit.
    pub fn show(self, value: Value) -> String {
        format!("{value} {}", self.symbol()).trim_end().to_owned()
    }
}

/// A number, or a bound for it if a phase ran into its time limit.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Value {
    MoreThan(f64),
    LessThan(f64),
    #[serde(untagged)]
    Exactly(f64),
}

impl Value {
    /// The number or the bound.
    pub fn number(self) -> f64 {
        let (Value::MoreThan(number) | Value::LessThan(number) | Value::Exactly(number)) = self;
        number
    }

    /// Whether it is an exact number, not a bound.
    pub fn is_exact(self) -> bool {
        matches!(self, Value::Exactly(_))
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self {
            Value::MoreThan(_) => "more than ",
            Value::LessThan(_) => "less than ",
            Value::Exactly(_) => "",
        };
        write!(f, "{words}{}", number(self.number()))
    }
}

/// A number with three significant digits, and commas between thousands.
pub fn number(value: f64) -> String {
    let rounded = significant(value, 3);
    if rounded < 1000.0 { rounded.to_string() } else { with_commas(rounded as u64) }
}

fn significant(value: f64, digits: usize) -> f64 {
    format!("{value:.*e}", digits - 1).parse().unwrap_or(value)
}

/// A whole number with commas between thousands.
pub fn with_commas(value: u64) -> String {
    match value {
        ..1000 => value.to_string(),
        _ => format!("{},{:03}", with_commas(value / 1000), value % 1000),
    }
}

/// Minimum, median and maximum.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Spread {
    pub min: Value,
    pub median: Value,
    pub max: Value,
    /// The number of values.
    pub count: usize,
}

impl Spread {
    /// `None` without values. The median of an even number of values is the mean of the middle two.
    pub fn of(values: impl IntoIterator<Item = Value>) -> Option<Spread> {
        let mut values: Vec<Value> = values.into_iter().collect();
        values.sort_by(|a, b| a.number().total_cmp(&b.number()));
        let (min, max, count) = (*values.first()?, *values.last()?, values.len());
        let (low, high) = (values[(count - 1) / 2], values[count / 2]);
        let mean = low.number().midpoint(high.number());
        let median = match (low, high) {
            (Value::MoreThan(_), _) | (_, Value::MoreThan(_)) => Value::MoreThan(mean),
            (Value::LessThan(_), _) | (_, Value::LessThan(_)) => Value::LessThan(mean),
            _ => Value::Exactly(mean),
        };
        Some(Spread { min, median, max, count })
    }

    /// The best and the worst value.
    pub fn best_and_worst(&self, unit: Unit) -> (Value, Value) {
        if unit == Unit::PerSecond { (self.max, self.min) } else { (self.min, self.max) }
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max {
            return write!(f, "{}", self.median);
        }
        write!(f, "{} / {} / {}", self.min, self.median, self.max)
    }
}

/// One figure of a scenario. The lists have one entry per pair; an entry is empty if that run ended earlier.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Row {
    pub what: String,
    pub unit: Unit,
    pub quorate: Vec<Option<Value>>,
    pub kafka: Vec<Option<Value>>,
}

impl Row {
    /// What is measured, with the unit.
    pub fn title(&self) -> String {
        match self.unit.symbol() {
            "" => self.what.clone(),
            symbol => format!("{}, {symbol}", self.what),
        }
    }

    /// The values of one program.
    pub fn of(&self, side: Side) -> Option<Spread> {
        let values = if side == Side::Quorate { &self.quorate } else { &self.kafka };
        Spread::of(values.iter().flatten().copied())
    }

    /// How many times better Quorate is, pair by pair.
    pub fn ratio(&self) -> Option<Spread> {
        let ratio = |(ours, theirs): (&Option<Value>, &Option<Value>)| {
            let (ours, theirs) = ((*ours)?, (*theirs)?);
            let ratio = self.unit.times_worse(theirs.number(), ours.number());
            // A bound always means that the true value is worse.
            match (ours.is_exact(), theirs.is_exact()) {
                _ if !ratio.is_normal() || self.unit == Unit::Count => None,
                (true, true) => Some(Value::Exactly(ratio)),
                (true, false) => Some(Value::MoreThan(ratio)),
                (false, true) => Some(Value::LessThan(ratio)),
                (false, false) => None,
            }
        };
        Spread::of(self.quorate.iter().zip(&self.kafka).filter_map(ratio))
    }

    /// The title, Quorate's values, Kafka's values and the ratios, as text.
    pub fn cells(&self) -> [String; 4] {
        let show = |spread: Option<Spread>| spread.map_or("–".to_owned(), |it| it.to_string());
        [self.title(), show(self.of(Side::Quorate)), show(self.of(Side::Kafka)), show(self.ratio())]
    }
}

/// One of the two programs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    Quorate,
    Kafka,
}

/// The size of the cluster in a scenario.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Size {
    pub partitions: u32,
    pub brokers: u32,
    pub voters: u32,
    /// Zero, unless the scenario runs for a given time.
    pub minutes: u32,
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            (self.partitions, "partition"),
            (self.brokers, "broker"),
            (self.voters, "voter"),
            (self.minutes, "minute"),
        ];
        let parts = parts.iter().filter(|(count, _)| *count > 0).map(|(count, noun)| {
            format!("{} {noun}{}", with_commas((*count).into()), if *count == 1 { "" } else { "s" })
        });
        f.write_str(&parts.collect::<Vec<_>>().join(", "))
    }
}

/// The computer on which a scenario ran.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Machine {
    pub processor: String,
    pub cores: usize,
    pub memory_mib: u64,
}

/// All pairs of one scenario at one size.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Measurement {
    pub scenario: String,
    pub size: Size,
    pub date: String,
    pub machine: Machine,
    /// The load average of the minute before the command started.
    pub load: f64,
    pub pairs: usize,
    pub rows: Vec<Row>,
}

impl Measurement {
    /// Adds the figures of one run.
    pub fn add(&mut self, side: Side, pair: usize, sheet: Sheet) {
        for (what, unit, value) in sheet.figures {
            let at = self.rows.iter().position(|row| row.what == what).unwrap_or_else(|| {
                self.rows.push(Row { what, unit, quorate: Vec::new(), kafka: Vec::new() });
                self.rows.len() - 1
            });
            let row = &mut self.rows[at];
            let values = if side == Side::Quorate { &mut row.quorate } else { &mut row.kafka };
            values.resize(pair, None);
            values.push(Some(value));
        }
    }

    /// A row by its name.
    pub fn row(&self, what: &str) -> Option<&Row> {
        self.rows.iter().find(|row| row.what == what)
    }
}

/// The figures of one run of one program. It prints each figure when it gets it.
#[derive(Debug, Default)]
pub struct Sheet {
    figures: Vec<(String, Unit, Value)>,
}

impl Sheet {
    /// Adds a figure.
    pub fn note(&mut self, what: &str, unit: Unit, value: f64) {
        self.note_value(what, unit, Value::Exactly(significant(value, 4)));
    }

    /// Adds a duration in seconds or milliseconds.
    pub fn note_time(&mut self, what: &str, unit: Unit, time: Duration) {
        self.note(what, unit, time.as_secs_f64() * if unit == Unit::Seconds { 1.0 } else { 1e3 });
    }

    /// Adds a figure that may be a bound.
    pub fn note_value(&mut self, what: &str, unit: Unit, value: Value) {
        println!("  {what}: {}", unit.show(value));
        self.figures.push((what.to_owned(), unit, value));
    }
}

#[cfg(test)]
pub mod tests {
    use super::Value::{Exactly, LessThan, MoreThan};
    use super::*;

    /// A row of exact values.
    pub fn row(what: &str, unit: Unit, quorate: &[f64], kafka: &[f64]) -> Row {
        let values = |all: &[f64]| all.iter().map(|it| Some(Exactly(*it))).collect();
        Row { what: what.to_owned(), unit, quorate: values(quorate), kafka: values(kafka) }
    }

    /// A measurement with ten brokers and one voter.
    pub fn measurement(scenario: &str, partitions: u32, rows: Vec<Row>) -> Measurement {
        Measurement {
            scenario: scenario.to_owned(),
            size: Size { partitions, brokers: 10, voters: 1, minutes: 0 },
            date: "2026-12-25".to_owned(),
            machine: Machine { processor: "a processor".to_owned(), cores: 2, memory_mib: 8192 },
            load: 0.1,
            pairs: 1,
            rows,
        }
    }

    #[test]
    fn ratios_are_taken_pair_by_pair() {
        let times = row("a", Unit::Seconds, &[1.0, 4.0, 2.0], &[10.0, 8.0, 6.0]);
        assert_eq!(times.cells(), ["a, s", "1 / 2 / 4", "6 / 8 / 10", "2 / 3 / 10"]);
        let rates = row("b", Unit::PerSecond, &[251_234.0], &[20_000.0]);
        assert_eq!(rates.cells(), ["b, partitions/s", "251,000", "20,000", "12.6"]);
        assert_eq!(row("c", Unit::Count, &[0.0], &[1.0]).ratio(), None);
    }

    #[test]
    fn a_time_limit_makes_the_ratio_a_bound() {
        let ratio = |ours, theirs| {
            let (quorate, kafka) = (vec![Some(ours)], vec![Some(theirs)]);
            Row { quorate, kafka, ..row("a", Unit::Seconds, &[], &[]) }.ratio().map(|it| it.median)
        };
        assert_eq!(ratio(Exactly(2.0), MoreThan(60.0)), Some(MoreThan(30.0)));
        assert_eq!(ratio(MoreThan(60.0), Exactly(30.0)), Some(LessThan(0.5)));
        assert_eq!(ratio(MoreThan(60.0), MoreThan(60.0)), None);
    }

    #[test]
    fn a_run_that_ended_early_keeps_pairs_aligned() {
        let mut all = measurement("storm", 1000, Vec::new());
        let runs = [(Side::Quorate, 0, 1.0), (Side::Quorate, 1, 2.0), (Side::Kafka, 1, 8.0)];
        for (side, pair, value) in runs {
            let mut sheet = Sheet::default();
            sheet.note("a", Unit::Seconds, value);
            all.add(side, pair, sheet);
        }
        assert_eq!(all.rows[0].ratio().map(|it| it.median), Some(Exactly(4.0)));
    }
}
