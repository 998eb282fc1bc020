//! Writes `docs/benchmarks.md`.

use super::check::{TAIL_TOLERANCE, TOLERANCE};
use super::{Records, goals, law, plot};
use crate::KAFKA;
use crate::figures::{Measurement, Row, Side, Size, Unit, Value, number};
use crate::scenarios::Scenario;
use std::collections::BTreeMap;

/// A page of Markdown with its plots.
#[derive(Debug, Default)]
pub struct Page {
    pub text: String,
    /// By the names of their files.
    pub plots: BTreeMap<String, String>,
}

impl Page {
    /// Adds a paragraph or a heading.
    pub fn paragraph(&mut self, text: &str) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        self.text.extend([text.trim_end(), "\n"]);
    }

    /// Adds a table.
    pub fn table(&mut self, head: &[impl AsRef<str>], rows: impl IntoIterator<Item = Vec<String>>) {
        let head: Vec<&str> = head.iter().map(AsRef::as_ref).collect();
        let mut lines = vec![format!("| {} |", head.join(" | ")), "|---".repeat(head.len()) + "|"];
        lines.extend(rows.into_iter().map(|cells| format!("| {} |", cells.join(" | "))));
        self.paragraph(&lines.join("\n"));
    }

    /// Adds a plot.
    pub fn plot(&mut self, name: &str, title: &str, svg: String) {
        self.paragraph(&format!("![{title}](benchmarks/{name}.svg)"));
        self.plots.insert(format!("{name}.svg"), svg);
    }
}

/// The page that follows from these records.
pub fn write(records: &Records) -> Page {
    let mut page = Page::default();
    page.paragraph("# Benchmarks");
    page.paragraph(&format!(
        "Quorate and the controller of Apache Kafka {KAFKA} on the same machine. Do not edit this page: `cargo xtask bench --record` writes it\n\
         from [the results](benchmarks/results.jsonl) and from [notes on the limits](benchmarks/limits.txt). The [method](#method) is at its end."
    ));
    goals::write(&mut page, records);
    where_kafka_is_as_good(&mut page, records);
    for scenario in Scenario::ALL {
        page.paragraph(&format!("## Scenario `{}`", scenario.name()));
        page.paragraph(description(scenario));
        if scenario == Scenario::Scaling {
            law::write(&mut page, records);
        } else if records.of(scenario).next().is_none() {
            page.paragraph("Not measured.");
        } else {
            records.of(scenario).for_each(|it| results(&mut page, it));
        }
    }
    page.paragraph(include_str!("method.md"));
    page.paragraph(&format!(
        "**Regressions.** `--check` names each figure whose median ratio is more than {TOLERANCE} times worse than the worst recorded pair; for the slowest\n\
         requests, {TAIL_TOLERANCE} times. Without a ratio it compares Quorate's own figures, but only on the same kind of machine."
    ));
    page
}

fn description(scenario: Scenario) -> &'static str {
    match scenario {
        Scenario::Storm => {
            "Topics are created, with one replica in each of three racks. All brokers vanish; the time counts from the end of their sessions. Then all\n\
             register at once, as after an unclean stop. Memory is read after the storm, and after a restart of all\n\
             voters. At last all topics are deleted."
        }
        Scenario::Departures => {
            "A rack with a replica of every partition vanishes; the time counts from the end of its sessions. Then the brokers of a second rack shut\n\
             down one after another, except one. The others send their heartbeats at once meanwhile: with real brokers, each shutdown takes up to two\n\
             seconds more. The last broker of that rack is unregistered. Among ten brokers it has a replica of every fourth partition."
        }
        Scenario::Create => {
            "One client creates 300 topics with one partition, one after another. Then four connections create topics in bulk. The controller places\n\
             the replicas. A hundred single topics and 10,000 partitions before that are not measured."
        }
        Scenario::Churn => {
            "Up to twice a second, a twentieth of the topics is replaced by new ones, and one broker is fenced and unfenced. Memory is read after each\n\
             round, from the moment when all topics were replaced once."
        }
        Scenario::Failover => {
            "One client creates topics one after another, and the leader is lost several times in each of three ways. The figures are the time without\n\
             an acknowledged create."
        }
        Scenario::Scaling => {
            "Quorate alone, without bystanders. CPU time is that of all threads of the leader until it is idle again, so it includes snapshots. What the\n\
             idle process uses is subtracted. Each curve is a straight line or a power, whichever is nearer to the points."
        }
    }
}

/// When, where and how often something was measured, as a sentence.
pub fn circumstances(measured: &Measurement) -> String {
    let Measurement { date, machine, load, pairs, .. } = measured;
    let runs = match (has_kafka(measured), pairs) {
        (true, 1) => "one pair of runs".to_owned(),
        (true, _) => format!("{pairs} pairs of runs"),
        (false, 1) => "one run of Quorate alone".to_owned(),
        (false, _) => format!("{pairs} runs of Quorate alone"),
    };
    let gib = number(machine.memory_mib as f64 / 1024.0);
    format!(
        "Measured on {date} in {runs}. Machine: {}, {} cores, {gib} GiB; load before the start: {load}.",
        machine.processor, machine.cores
    )
}

fn has_kafka(measured: &Measurement) -> bool {
    measured.rows.iter().any(|row| row.of(Side::Kafka).is_some())
}

fn results(page: &mut Page, measured: &Measurement) {
    let title = format!("{}, {}", measured.scenario, measured.size);
    page.paragraph(&format!("### {title}"));
    page.paragraph(&circumstances(measured));
    let ratios: Vec<_> =
        measured.rows.iter().filter_map(|it| Some((it.what.as_str(), it.ratio()?))).collect();
    if !ratios.is_empty() {
        let Size { partitions, brokers, voters, minutes } = measured.size;
        let name = format!("{}-{partitions}-{brokers}-{voters}-{minutes}", measured.scenario);
        page.plot(&name, &title, plot::ratios(&title, &ratios));
    }
    let first = if measured.pairs > 1 { "minimum / median / maximum" } else { "figure" };
    let columns = if has_kafka(measured) { 4 } else { 2 };
    let head = [first, "Quorate", "Kafka", "times better"];
    page.table(&head[..columns], measured.rows.iter().map(|row| row.cells()[..columns].to_vec()));
}

/// Whether Kafka's median is at least as good. That includes a phase that only Kafka reached.
fn is_kafka_as_good(row: &Row) -> bool {
    match (row.of(Side::Quorate), row.of(Side::Kafka), row.ratio()) {
        (_, None, _) => false,
        (None, Some(_), _) => true,
        (_, _, Some(ratio)) => {
            !matches!(ratio.median, Value::MoreThan(_)) && ratio.median.number() <= 1.0
        }
        (Some(ours), Some(theirs), None) => {
            row.unit == Unit::Count && theirs.median.number() <= ours.median.number()
        }
    }
}

fn where_kafka_is_as_good(page: &mut Page, records: &Records) {
    page.paragraph("## Where Kafka is as good or better");
    let mut lines = Vec::new();
    for measured in &records.measurements {
        for row in measured.rows.iter().filter(|row| is_kafka_as_good(row)) {
            let mut cells = vec![format!("{}, {}", measured.scenario, measured.size)];
            cells.extend(row.cells());
            lines.push(cells);
        }
    }
    if !records.measurements.iter().any(has_kafka) {
        page.paragraph("No result with Kafka is recorded.");
    } else if lines.is_empty() {
        page.paragraph("In none of the recorded rows.");
    } else {
        page.table(&["scenario", "figure", "Quorate", "Kafka", "times better"], lines);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::tests::{measurement, row};

    #[test]
    fn rows_that_kafka_wins_or_ties_are_listed() {
        let rows = vec![
            row("won", Unit::Seconds, &[1.0], &[2.0]),
            row("lost", Unit::PerSecond, &[1.0], &[2.0]),
            row("tied", Unit::Count, &[0.0], &[0.0]),
            row("alone", Unit::Mib, &[9.0], &[]),
        ];
        let records =
            Records { measurements: vec![measurement("storm", 1000, rows)], ..Records::default() };
        let mut page = Page::default();
        where_kafka_is_as_good(&mut page, &records);
        let is_listed =
            ["won", "lost", "tied", "alone"].map(|it| page.text.contains(&format!("| {it}")));
        assert_eq!(is_listed, [false, true, true, false], "{}", page.text);
    }
}
