//! The report of a plan as one HTML page without references to other files: the load of each broker before and after.

use quorate_balancer::{BrokerState, Cluster, Figure, Plan, Settings, View, score};
use quorate_base::NodeId;
use std::fmt::Write;

/// The maximum number of brokers per chart. The brokers with the most ordinary load are left out first.
const BROKERS_MAX: usize = 200;
/// The end of the axis, in percent of the fair share.
const AXIS: f64 = 200.0;

const STYLE: &str = "\
:root{color-scheme:light dark;--old:#b9bec7;--new:#2f6fde;--line:#8884}\
body{font:15px/1.45 system-ui,sans-serif;max-width:64rem;margin:2rem auto;padding:0 1rem}\
table{border-collapse:collapse;margin:1rem 0}td,th{padding:.2rem .8rem .2rem 0;text-align:left;border-bottom:1px solid var(--line)}\
td.n{text-align:right;font-variant-numeric:tabular-nums}\
svg{width:100%;height:auto}.old{fill:var(--old)}.new{fill:var(--new)}text{fill:currentColor;font-size:11px}\
.band{fill:#3a35}.key i{display:inline-block;width:.9em;height:.9em;margin:0 .4em 0 1em}";

/// The page.
pub fn page(cluster: &Cluster, plan: &Plan, settings: &Settings) -> String {
    let before = View::new(cluster, &cluster.placement, settings, &plan.holds);
    let after = View::new(cluster, &plan.placement, settings, &plan.holds);
    let summary = plan.summary(cluster);
    let mut text = String::new();
    let _ = write!(
        text,
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\"><title>Plan for a balanced cluster</title>\
         <style>{STYLE}</style><h1>Plan for a balanced cluster</h1>\
         <p>{} of {} partitions change. {} replicas and {} leaders move, with {:.1} GB of data. No plan with the same \
         result can move less than {:.1} GB.</p>",
        plan.steps.len(),
        cluster.partitions(),
        summary.moves,
        summary.leader_changes,
        summary.moved_mb / 1024.0,
        plan.lower_bound_mb / 1024.0,
    );
    goals(&mut text, &before, &after);
    let band = settings.band * 100.0;
    let _ = write!(
        text,
        "<h2>Load of each broker</h2><p class=\"key\">In percent of its fair share; the band is {band:.0} % around it.\
         <i style=\"background:var(--old)\"></i>before<i style=\"background:var(--new)\"></i>after</p>"
    );
    for figure in Figure::SHARED {
        chart(&mut text, figure, &before, &after, settings);
    }
    text.push_str("</html>\n");
    text
}

fn goals(text: &mut String, before: &View<'_>, after: &View<'_>) {
    let (before, after) = (before.goals(), after.goals());
    text.push_str("<h2>Goals</h2><table><tr><th>goal<th>violations before<th>after");
    for (old, new) in before.iter().zip(&after) {
        let name = old.goal.name().trim_end_matches("Goal");
        let (old, new) = (old.violations, new.violations);
        let _ = write!(text, "<tr><td>{name}<td class=\"n\">{old}<td class=\"n\">{new}");
    }
    let [old, new] = [score(&before), score(&after)];
    let _ = write!(
        text,
        "<tr><td>score, of 100<td class=\"n\">{old:.1}<td class=\"n\">{new:.1}</table>"
    );
}

/// One pair of bars per broker.
fn chart(
    text: &mut String,
    figure: Figure,
    before: &View<'_>,
    after: &View<'_>,
    settings: &Settings,
) {
    let cluster = before.cluster;
    let share = |view: &View<'_>, broker| {
        let fair = view.limits.fair(broker, figure);
        if fair > 0.0 { view.usage.get(broker, figure) / fair * 100.0 } else { 0.0 }
    };
    let alive = (0..).zip(&cluster.brokers).filter(|(_, it)| it.state == BrokerState::Alive);
    let mut rows: Vec<(NodeId, f64, f64)> =
        alive.map(|(at, it)| (it.id, share(before, at), share(after, at))).collect();
    let left_out = rows.len().saturating_sub(BROKERS_MAX);
    if left_out > 0 {
        rows.sort_by(|a, b| (b.1 - 100.0).abs().total_cmp(&(a.1 - 100.0).abs()));
        rows.truncate(BROKERS_MAX);
        rows.sort_by_key(|it| it.0);
    }
    let (top, row, from, width) = (16.0, 16.0, 60.0, 800.0);
    let x = |percent: f64| from + percent.min(AXIS) / AXIS * (width - from - 90.0);
    let height = top + row * rows.len() as f64;
    let (low, high) = (100.0 - settings.band * 100.0, 100.0 + settings.band * 100.0);
    let _ = write!(
        text,
        "<h3>{}</h3><svg viewBox=\"0 0 {width} {height}\" role=\"img\" aria-label=\"{0} per broker\">\
         <rect class=\"band\" x=\"{:.1}\" width=\"{:.1}\" y=\"0\" height=\"{height}\"/>\
         <text x=\"{:.1}\" y=\"11\" text-anchor=\"middle\">100 %</text>",
        figure.name(),
        x(low),
        x(high) - x(low),
        x(100.0),
    );
    for (number, (id, old, new)) in rows.iter().enumerate() {
        let y = top + row * number as f64;
        let bar = |class: &str, percent: f64, y: f64| {
            let width = x(percent) - from;
            format!(
                "<rect class=\"{class}\" x=\"{from}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"6\"/>"
            )
        };
        let _ = write!(
            text,
            "<text x=\"0\" y=\"{:.1}\">broker {id}</text>{}{}<text x=\"{:.1}\" y=\"{:.1}\">{old:.0} → {new:.0} %</text>",
            y + 11.0,
            bar("old", *old, y + 1.0),
            bar("new", *new, y + 7.0),
            x(old.max(*new)) + 6.0,
            y + 11.0,
        );
    }
    text.push_str("</svg>");
    if left_out > 0 {
        let _ = write!(text, "<p>{left_out} brokers with an ordinary load are left out.</p>");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_balancer::synthetic::Synthetic;
    use quorate_balancer::{Exclusions, Request, plan};

    #[test]
    fn page_needs_no_other_file_and_shows_each_broker() {
        let cluster = Synthetic::even(12, 1).build().unwrap();
        let settings = Settings::default();
        let plan = plan(&cluster, &Request::Rebalance, &Exclusions::default(), &settings).unwrap();
        let page = page(&cluster, &plan, &settings);
        for broker in &cluster.brokers {
            assert!(page.contains(&format!(">broker {}<", broker.id)), "{}", broker.id);
        }
        assert_eq!(page.matches("<svg").count(), Figure::SHARED.len());
        assert!(!page.contains("http") && !page.contains("<script"));
        assert_eq!(page.matches("<h3>").count(), page.matches("</h3>").count());
    }
}
