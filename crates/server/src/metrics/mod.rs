//! The metrics on `/metrics`: everything that Kafka's controllers export, under the names that public dashboards use,
//! and Quorate's own metrics. They are defined in [`table::METRICS`] and [`own::METRICS`]. The page and the reference
//! documentation are generated from these tables.

pub mod dialect;
pub mod files;
pub mod own;
pub mod process;
pub mod reference;
pub mod sample;
pub mod table;
pub mod text;
mod zk_migration;

use dialect::Dialect;
use sample::Sample;
use table::Metric;
use text::Page;

/// All metrics, Kafka's first.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    table::METRICS.iter().chain(own::METRICS)
}

/// The metrics page for a sample.
pub fn page(sample: &Sample, dialects: &[Dialect]) -> Page {
    let mut page = Page::default();
    for metric in all() {
        let shown: Vec<Dialect> =
            dialects.iter().copied().filter(|it| dialect::name_of(*it, metric).is_some()).collect();
        if shown.is_empty() && !metric.is_own() {
            continue;
        }
        let values = (metric.source)(sample);
        if metric.is_own() {
            // These have the same name in each dialect, and even if no dialect is configured.
            dialect::put(Dialect::Reporter, metric, &values, &mut page);
            continue;
        }
        for dialect in shown {
            dialect::put(dialect, metric, &values, &mut page);
        }
    }
    page
}
