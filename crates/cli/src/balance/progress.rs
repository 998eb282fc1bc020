//! What `quorate balance run` and `status` print about an operation: its effect on the brokers, and how far it is.

use crate::table::table;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// The status of a dry run. "Completed" would suggest that a broker was emptied.
pub const ONLY_A_PLAN: &str = "only a plan";
/// Advice for a stop that takes long.
pub const IF_MOVES_GO_ON: &str = "If a balancer runs and the moves go on, its log says why. kafka-reassign-partitions.sh --cancel ends them";
const BAR_WIDTH: usize = 30;
/// Brokers in a comparison. Those with the largest changes come first.
const BROKERS_MAX: usize = 20;

/// How far an operation is.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Moved {
    /// What it does at this moment.
    pub activity: String,
    /// What the operation waits for, if it has completed no partition for a while.
    pub waiting: String,
    pub finished_mb: f64,
    pub total_mb: f64,
    pub finished_partitions: u64,
    pub total_partitions: u64,
}

impl Moved {
    /// Prints the operation's progress, and what it waits for.
    pub fn print(&self) {
        outln!("{}", self.line(None));
        if !self.waiting.is_empty() {
            outln!("{}", self.waiting);
        }
    }

    /// One line, with a bar if there is data to move.
    pub fn line(&self, left: Option<Duration>) -> String {
        if self.total_partitions == 0 {
            return self.activity.clone();
        }
        let finished = self.finished_mb.min(self.total_mb);
        let share = if self.total_mb > 0.0 { finished / self.total_mb } else { 1.0 };
        let filled = (share * BAR_WIDTH as f64) as usize;
        let bar = format!("{}{}", "#".repeat(filled), "-".repeat(BAR_WIDTH - filled));
        let left = left.map(|it| format!(", {} min left", it.as_secs().div_ceil(60)));
        format!(
            "[{bar}] {finished:.0} of {:.0} MB, {} of {} partitions{} ({})",
            self.total_mb,
            self.finished_partitions,
            self.total_partitions,
            left.unwrap_or_default(),
            self.activity
        )
    }
}

/// One line that is written again and again on a terminal.
pub struct Progress {
    first: Option<(Instant, f64)>,
    is_terminal: bool,
    last: String,
    waiting: String,
}

impl Progress {
    pub fn new() -> Progress {
        let is_terminal = std::io::stdout().is_terminal();
        Progress { first: None, is_terminal, last: String::new(), waiting: String::new() }
    }

    pub fn show(&mut self, moved: &Moved) {
        if moved.waiting != self.waiting && !moved.waiting.is_empty() {
            self.end();
            outln!("{}", moved.waiting);
            self.last.clear();
        }
        self.waiting.clone_from(&moved.waiting);
        let (since, at) = *self.first.get_or_insert((Instant::now(), moved.finished_mb));
        let rate = (moved.finished_mb - at) / since.elapsed().as_secs_f64().max(0.001);
        let rest = (moved.total_mb - moved.finished_mb).max(0.0);
        let line = moved.line((rate > 0.0).then(|| Duration::from_secs_f64(rest / rate)));
        if line == self.last {
            return;
        }
        if self.is_terminal {
            out!("\r\x1b[K{line}");
            // A terminal that is gone ends the command at the next line.
            let _ = std::io::stdout().flush();
        } else {
            outln!("{line}");
        }
        self.last = line;
    }

    pub fn end(&self) {
        if self.is_terminal && !self.last.is_empty() {
            outln!();
        }
    }
}

/// The load of a broker.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct BrokerShare {
    pub broker: i64,
    pub disk_percent: f64,
    pub replicas: u64,
    pub leaders: u64,
}

/// The brokers before and after an operation. Both lists have the same brokers. Empty if nothing changes.
pub fn comparison(before: &[BrokerShare], after: &[BrokerShare]) -> String {
    let change = |(old, new): &(&BrokerShare, &BrokerShare)| {
        let counts = old.replicas.abs_diff(new.replicas) + old.leaders.abs_diff(new.leaders);
        (old.disk_percent - new.disk_percent).abs() + counts as f64
    };
    let mut changed: Vec<_> = before.iter().zip(after).filter(|it| change(it) > 0.0).collect();
    if changed.is_empty() {
        return String::new();
    }
    changed.sort_by(|one, other| change(other).total_cmp(&change(one)));
    let more = changed.len().saturating_sub(BROKERS_MAX);
    changed.truncate(BROKERS_MAX);
    let mut rows = vec![["broker", "disk", "replicas", "leaders"].map(str::to_owned)];
    rows.extend(changed.into_iter().map(|(old, new)| {
        [
            old.broker.to_string(),
            format!("{:.1} -> {:.1} %", old.disk_percent, new.disk_percent),
            format!("{} -> {}", old.replicas, new.replicas),
            format!("{} -> {}", old.leaders, new.leaders),
        ]
    }));
    let more = if more > 0 { format!("... and {more} more brokers\n") } else { String::new() };
    format!("{}{more}", table(&rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_a_bar_and_the_time_left() {
        let moved = Moved {
            activity: "broker moves".to_owned(),
            waiting: String::new(),
            finished_mb: 100.0,
            total_mb: 200.0,
            finished_partitions: 3,
            total_partitions: 9,
        };
        assert_eq!(
            moved.line(Some(Duration::from_secs(90))),
            "[###############---------------] 100 of 200 MB, 3 of 9 partitions, 2 min left (broker moves)"
        );
        let idle = Moved { activity: "nothing moves".to_owned(), ..Moved::default() };
        assert_eq!(idle.line(None), "nothing moves");
    }

    #[test]
    fn comparison_starts_with_the_largest_change() {
        let share = |broker, replicas| BrokerShare { broker, replicas, ..BrokerShare::default() };
        let before: Vec<_> = (0..30).map(|it| share(it, 100)).collect();
        let after: Vec<_> = (0..30).map(|it| share(it, 100 + it.unsigned_abs())).collect();
        let text = comparison(&before, &after);
        assert!(text.lines().nth(1).is_some_and(|it| it.contains("100 -> 129")), "{text}");
        assert!(text.ends_with("... and 9 more brokers\n"), "{text}");
        assert_eq!(comparison(&before, &before), "");
    }
}
