//! The newest incidents of this process. One report gives the log line, the metrics, and the lines in the console and in
//! `quorate status`.

use crate::driver::clock::Clock;
use quorate_base::{Incident, Now, Time};
use quorate_ops::report::ReportedIncident;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::sync::watch;

/// How many different messages of one kind are kept.
const KEPT: usize = 8;
/// Longer messages are cut. Parts of them come from other processes.
const MESSAGE_BYTES_MAX: usize = 2_000;
/// How often a situation that lasts is reported.
pub const REPORT_AGAIN: Duration = Duration::from_secs(60);

/// How long an incident needs attention after its last report.
fn lasts(kind: Incident) -> Duration {
    match kind {
        Incident::Election => Duration::ZERO,
        // It is reported only once.
        Incident::UncleanElection => Duration::from_secs(3_600),
        _ => REPORT_AGAIN * 5 / 2,
    }
}

#[derive(Debug, Default)]
struct OfKind {
    count: u64,
    newest: VecDeque<(Now, String)>,
}

/// The incidents by kind.
#[derive(Debug)]
pub struct Incidents {
    clock: Clock,
    all: watch::Sender<BTreeMap<Incident, OfKind>>,
}

impl Incidents {
    pub(super) fn new(clock: Clock) -> Incidents {
        Incidents { clock, all: watch::Sender::default() }
    }

    /// Logs an incident, and remembers it.
    pub fn report(&self, kind: Incident, message: &str) {
        let message = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)]
            .replace(char::is_control, " ");
        match kind {
            Incident::Election => tracing::info!("{message}"),
            _ => tracing::warn!("{message}"),
        }
        let now = self.clock.now();
        // These describe the same situation with newer figures.
        let replaces = matches!(kind, Incident::NoLeader | Incident::ClocksDiffer);
        self.all.send_modify(|all| {
            let OfKind { count, newest } = all.entry(kind).or_default();
            *count += 1;
            newest.retain(|(_, known)| known != message && !replaces);
            newest.push_front((now, message.to_owned()));
            newest.truncate(KEPT);
        });
    }

    /// The situation is known to be over.
    pub fn end(&self, kind: Incident) {
        if self.all.borrow().get(&kind).is_some_and(|it| !it.newest.is_empty()) {
            self.all.send_modify(|all| all.entry(kind).or_default().newest.clear());
        }
    }

    /// How often this kind was reported.
    pub fn count(&self, kind: Incident) -> u64 {
        self.all.borrow().get(&kind).map_or(0, |it| it.count)
    }

    /// Whether an incident of this kind needs attention.
    pub fn is_active(&self, kind: Incident, now: Time) -> bool {
        let last = self.all.borrow().get(&kind).and_then(|it| Some(it.newest.front()?.0));
        last.is_some_and(|at| now.since(at.time) < lasts(kind))
    }

    /// All that are kept, the most urgent kind first.
    pub fn newest(&self, now: Time) -> Vec<ReportedIncident> {
        let all = self.all.borrow();
        let each = all.iter().flat_map(|(kind, it)| it.newest.iter().map(|one| (*kind, one)));
        each.map(|(kind, (at, message))| ReportedIncident {
            kind: kind.name().to_owned(),
            title: kind.title().to_owned(),
            message: message.clone(),
            at_ms: at.wall_ms,
            is_active: now.since(at.time) < lasts(kind),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_one_kind_hides_no_other() {
        let incidents = Incidents::new(Clock::start());
        let begin = incidents.clock.time();
        incidents.report(Incident::DuplicateNode, "two");
        (0..100).for_each(|it| incidents.report(Incident::BrokerRejected, &"€".repeat(10 * it)));
        let kept = incidents.newest(begin);
        assert_eq!((kept.len(), kept[0].message.as_str()), (1 + KEPT, "two"));
        assert!(kept.iter().all(|it| it.is_active && it.message.len() <= MESSAGE_BYTES_MAX));
        assert_eq!(incidents.count(Incident::BrokerRejected), 100);
        assert!(incidents.is_active(Incident::DuplicateNode, begin + 2 * REPORT_AGAIN));
        let later = incidents.clock.time() + 3 * REPORT_AGAIN;
        assert!(!incidents.is_active(Incident::DuplicateNode, later));
    }
}
