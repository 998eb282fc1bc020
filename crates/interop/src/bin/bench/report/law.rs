//! The section about the scaling law: a curve for each figure and axis, and a prediction.

use super::Records;
use super::fit::Curve;
use super::page::{Page, circumstances};
use super::plot::{self, Panel};
use crate::figures::{Measurement, Row, Side, Size, Value, number, with_commas};
use crate::rig::SESSION;
use crate::scenarios::{Scenario, scaling};

/// The name of the hand-written note that follows the prediction.
pub const NOTE: &str = "scaling";
const PREDICTED_PARTITIONS: f64 = 10e6;
/// The default of `request.timeout.ms` in Kafka's clients.
const CLIENT_TIMEOUT_SECONDS: f64 = 30.0;

/// What varies while the rest of the size stays the same.
struct Axis {
    name: &'static str,
    of: fn(Size) -> u32,
    /// What `x` counts in the formulas.
    unit: (f64, &'static str),
}

const AXES: [Axis; 3] = [
    Axis { name: "partitions", of: |it| it.partitions, unit: (1e6, "millions of partitions") },
    Axis { name: "brokers", of: |it| it.brokers, unit: (1.0, "brokers") },
    Axis { name: "voters", of: |it| it.voters, unit: (1.0, "voters") },
];

impl Axis {
    /// The measurements that differ from the base only on this axis.
    fn select<'a>(&self, all: &[&'a Measurement], base: Size) -> Vec<&'a Measurement> {
        let others = || AXES.iter().filter(|it| it.name != self.name);
        let is_on_axis = |size| others().all(|other| (other.of)(size) == (other.of)(base));
        all.iter().copied().filter(|it| is_on_axis(it.size)).collect()
    }

    fn points(&self, measurements: &[&Measurement], what: &str) -> Vec<(f64, f64)> {
        let point = |it: &&Measurement| Some((f64::from((self.of)(it.size)), median(it, what)?));
        measurements.iter().filter_map(point).filter(|(_, y)| *y > 0.0).collect()
    }
}

fn median(measurement: &Measurement, what: &str) -> Option<f64> {
    Some(measurement.row(what)?.of(Side::Quorate)?.median.number())
}

/// Adds the section.
pub fn write(page: &mut Page, records: &Records) {
    let all: Vec<&Measurement> = records.of(Scenario::Scaling).collect();
    // The axes cross at the partitions of the point with the most brokers and voters.
    let Some(widest) = all.iter().max_by_key(|it| (it.size.brokers, it.size.voters)) else {
        return page.paragraph("Not measured.");
    };
    let base = Size { partitions: widest.size.partitions, ..scaling::BASE };
    page.paragraph(&format!("{} The axes cross at {base}.", circumstances(widest)));
    for axis in &AXES {
        let measurements = axis.select(&all, base);
        if measurements.len() > 1 {
            write_axis(page, axis, &measurements, &all[0].rows);
        }
    }
    predict(page, &AXES[0].select(&all, base), &all[0].rows, widest.machine.memory_mib);
    if let Some(note) = records.limits.get(NOTE) {
        page.paragraph(note);
    }
}

fn write_axis(page: &mut Page, axis: &Axis, measurements: &[&Measurement], rows: &[Row]) {
    page.paragraph(&format!("### Against {}", axis.name));
    let panel = |row: &Row| {
        let points = axis.points(measurements, &row.what);
        Panel { title: row.title(), curve: Curve::fit(&points), points }
    };
    let panels: Vec<Panel> = rows.iter().map(panel).collect();
    let title = format!("Quorate against {}: measured points and fitted curves", axis.name);
    page.plot(&format!("scaling-{}", axis.name), &title, plot::curves(&title, &panels));
    let mut head = vec![axis.name.to_owned()];
    head.extend(measurements.iter().map(|it| with_commas((axis.of)(it.size).into())));
    head.extend([format!("curve; x in {}", axis.unit.1), "largest deviation".to_owned()]);
    let line = |(row, panel): (&Row, &Panel)| {
        let mut cells = vec![row.title()];
        cells.extend(
            measurements.iter().map(|it| median(it, &row.what).map_or("–".to_owned(), number)),
        );
        cells.extend(panel.curve.map_or(["–".to_owned(), "–".to_owned()], |it| {
            [it.formula(axis.unit.0), format!("{:.0} %", it.deviation(&panel.points) * 100.0)]
        }));
        cells
    };
    page.table(&head, rows.iter().zip(&panels).map(line));
}

fn predict(page: &mut Page, measurements: &[&Measurement], rows: &[Row], memory_mib: u64) {
    let limits = [
        (
            scaling::FENCE_TIME,
            SESSION.as_secs_f64(),
            "new leaders take longer than the session that the broker has missed",
        ),
        (
            scaling::STORM_TIME,
            CLIENT_TIMEOUT_SECONDS,
            "a storm outlasts the request timeout of clients",
        ),
        (
            scaling::RESTART_TIME,
            CLIENT_TIMEOUT_SECONDS,
            "a restart outlasts the request timeout of clients",
        ),
        (scaling::PEAK, memory_mib as f64, "the memory of this machine is full"),
    ];
    let (mut lines, mut reached) = (Vec::new(), Vec::new());
    for row in rows {
        let Some(curve) = Curve::fit(&AXES[0].points(measurements, &row.what)) else { continue };
        let mut cells = vec![row.title(), number(curve.at(PREDICTED_PARTITIONS))];
        if let Some((_, limit, why)) = limits.iter().find(|it| it.0 == row.what) {
            let partitions = curve.reaches(*limit);
            cells.push(format!("{}: {why}", row.unit.show(Value::Exactly(*limit))));
            cells.push(partitions.map_or("never".to_owned(), number));
            reached.extend(partitions.map(|it| (it, &row.what, why)));
        }
        cells.resize(4, String::new());
        lines.push(cells);
    }
    let (Some(largest), false) = (measurements.last(), lines.is_empty()) else { return };
    page.paragraph("### Prediction for 10 million partitions");
    page.paragraph(&format!(
        "These figures are not measured. They continue the curves from {} partitions, so they miss any limit that starts above that size.",
        with_commas(largest.size.partitions.into())
    ));
    page.table(&["figure", "predicted", "limit", "partitions at the limit"], lines);
    if let Some((partitions, what, why)) = reached.into_iter().min_by(|a, b| a.0.total_cmp(&b.0)) {
        page.paragraph(&format!(
            "**The next limit is the {what}.** At about {} partitions, {why}.",
            number(partitions)
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Unit;
    use crate::figures::tests::{measurement, row};

    #[test]
    fn the_prediction_names_the_nearest_limit() {
        let point = |size: Size| {
            let millions = f64::from(size.partitions) / 1e6;
            let rows = vec![
                row(
                    scaling::STORM_TIME,
                    Unit::Seconds,
                    &[5.0 * millions * f64::from(size.voters)],
                    &[],
                ),
                row(scaling::PEAK, Unit::Mib, &[20.0 + 300.0 * millions], &[]),
            ];
            Measurement { size, ..measurement("scaling", 0, rows) }
        };
        let sizes = scaling::sizes(Scenario::Scaling.default_size());
        let records =
            Records { measurements: sizes.into_iter().map(point).collect(), ..Records::default() };
        let mut page = Page::default();
        write(&mut page, &records);
        for expected in [
            "**The next limit is the time of a storm.** At about 6,000,000 partitions",
            "| memory at its peak, MiB | 3,020 |",
            "| time of a storm, s | 0.5 | 1.5 | 2.5 | 3.5 |",
        ] {
            assert!(page.text.contains(expected), "{expected} is not in {}", page.text);
        }
        assert_eq!(page.plots.len(), 3);
    }
}
