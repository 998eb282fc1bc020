//! What a plan does, for people: how much it moves, and the cluster before and after.

use crate::table::table;
use quorate_balancer::{Cluster, Figure, Plan, Settings, Sizing, View, score};
use std::fmt::Write;

/// The maximum number of lines for each kind of remark.
const REMARKS_MAX: usize = 10;

/// Tables of a cluster before and after a plan.
pub fn report(cluster: &Cluster, plan: &Plan, settings: &Settings) -> String {
    let before = View::new(cluster, &cluster.placement, settings, &plan.holds);
    let after = View::new(cluster, &plan.placement, settings, &plan.holds);
    let mut text = String::new();
    let summary = plan.summary(cluster);
    let (moved, bound) = (summary.moved_mb / 1024.0, plan.lower_bound_mb / 1024.0);
    let more = if bound > 0.0 { (moved / bound - 1.0) * 100.0 } else { 0.0 };
    let _ = writeln!(
        text,
        "{} of {} partitions change: {} replicas move, {} leaders change.\n\
         Data to move: {moved:.0} GB. No plan that brings every broker within {:.0} % of its share can move less than \
         {bound:.0} GB (this one: {more:+.1} %).\n",
        plan.steps.len(),
        cluster.partitions(),
        summary.moves,
        summary.leader_changes,
        settings.band * 100.0,
    );
    text.push_str(&figures(&before, &after, settings));
    text.push('\n');
    text.push_str(&goals(&before, &after));
    text.push_str(&remarks(cluster, plan, settings));
    let _ = writeln!(text, "\n{}", Sizing::of(cluster, settings));
    text
}

/// What did not move although it should have, and where two rules disagree.
fn remarks(cluster: &Cluster, plan: &Plan, settings: &Settings) -> String {
    let mut text = String::new();
    let name = |partition| {
        let (topic, number) = cluster.name_of(partition);
        format!("{topic}-{number}")
    };
    for left in plan.left.iter().take(REMARKS_MAX) {
        let _ = writeln!(text, "{} stays: {}", name(left.partition), left.reason);
    }
    if plan.left.len() > REMARKS_MAX {
        let _ = writeln!(text, "... and {} more partitions stay", plan.left.len() - REMARKS_MAX);
    }
    let outside = plan.outside(cluster, settings);
    for it in outside.iter().take(REMARKS_MAX) {
        let id = cluster.brokers[usize::from(it.broker)].id;
        let (figure, percent) = (it.figure.name(), it.share * 100.0);
        let _ = write!(text, "broker {id} has {percent:.0} % of its share of {figure}");
        let _ = match &it.left {
            Some(left) => {
                writeln!(text, ": {} stays, because {}", name(left.partition), left.reason)
            }
            None => writeln!(text),
        };
    }
    if outside.len() > REMARKS_MAX {
        let _ = writeln!(text, "... and {} more figures are outside", outside.len() - REMARKS_MAX);
    }
    for sentence in plan.contradictions(cluster, settings) {
        let _ = writeln!(text, "{sentence}");
    }
    if text.is_empty() { text } else { format!("\n{text}") }
}

/// The brokers with the least and the most of each figure, in percent of their fair share.
fn figures(before: &View<'_>, after: &View<'_>, settings: &Settings) -> String {
    let range = |view: &View<'_>, figure: Figure| {
        let (mut low, mut high, mut outside) = (f64::INFINITY, 0.0f64, 0);
        for (broker, _) in (0..).zip(view.holds).filter(|(_, holds)| **holds) {
            let fair = view.limits.fair(broker, figure);
            let part = if fair > 0.0 { view.usage.get(broker, figure) / fair } else { 1.0 };
            (low, high) = (low.min(part), high.max(part));
            outside += usize::from((part - 1.0).abs() > settings.band);
        }
        [format!("{:.0}-{:.0} %", low * 100.0, high * 100.0), outside.to_string()]
    };
    let title = ["share per broker", "before", "outside", "after", "outside"];
    let mut rows = vec![title.map(str::to_owned)];
    for figure in Figure::SHARED {
        let [before, before_outside] = range(before, figure);
        let [after, after_outside] = range(after, figure);
        rows.push([figure.name().to_owned(), before, before_outside, after, after_outside]);
    }
    table(&rows)
}

/// Cruise Control's goals.
fn goals(before: &View<'_>, after: &View<'_>) -> String {
    let (before, after) = (before.goals(), after.goals());
    let count = |violations: usize| match violations {
        0 => "met".to_owned(),
        some => format!("{some} violations"),
    };
    let title = ["goal of Cruise Control", "", "before", "after", "worst after"];
    let mut rows = vec![title.map(str::to_owned)];
    for (old, new) in before.iter().zip(&after) {
        let kind = if old.goal.is_hard() { "hard" } else { "soft" };
        let name = old.goal.name().trim_end_matches("Goal").to_owned();
        let worst = new.worst.clone().unwrap_or_default();
        rows.push([name, kind.to_owned(), count(old.violations), count(new.violations), worst]);
    }
    let scores = [score(&before), score(&after)].map(|it| format!("{it:.1} of 100"));
    let [old, new] = scores;
    rows.push(["score".to_owned(), String::new(), old, new, String::new()]);
    table(&rows)
}
