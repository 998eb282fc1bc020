//! The newest incidents of this process. One report gives the log line, the metrics, and the lines in the console and in
//! `quorate status`.

use crate::driver::clock::Clock;
use quorate_base::{Incident, Time};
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
        // These are reported only once.
        Incident::UncleanElection | Incident::OldSnapshotSent => Duration::from_secs(3_600),
        // The next attempt may be hours away. Its success ends the incident.
        Incident::SnapshotFails => Duration::from_secs(7 * 86_400),
        _ => REPORT_AGAIN * 5 / 2,
    }
}

#[derive(Debug, Default)]
struct OfKind {
    count: u64,
    newest: VecDeque<Seen>,
}

#[derive(Debug)]
struct Seen {
    at_ms: i64,
    /// It needs attention before this time.
    until: Time,
    message: String,
}

fn cleaned(message: &str) -> String {
    message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].replace(char::is_control, " ")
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
        let message = cleaned(message);
        match kind {
            Incident::Election => tracing::info!("{message}"),
            _ => tracing::warn!("{message}"),
        }
        let now = self.clock.now();
        // These describe the same situation with newer figures.
        let replaces =
            matches!(kind, Incident::NoLeader | Incident::ClocksDiffer | Incident::SnapshotFails);
        self.all.send_modify(|all| {
            let OfKind { count, newest } = all.entry(kind).or_default();
            *count += 1;
            newest.retain(|it| it.message != message && !replaces);
            let until = if lasts(kind).is_zero() { Time::ZERO } else { now.time + lasts(kind) };
            newest.push_front(Seen { at_ms: now.wall_ms, until, message });
            newest.truncate(KEPT);
        });
    }

    /// Adds the incidents of an earlier process, the newest first. A situation that still lasts is noticed again, so they need no
    /// attention. Only incidents about lost records do, because they are reported only once.
    pub fn restore(&self, earlier: &[ReportedIncident]) {
        let now = self.clock.now();
        self.all.send_modify(|all| {
            for kind in Incident::ALL {
                let of_kind = earlier.iter().filter(|it| it.kind == kind.name()).take(KEPT);
                all.entry(kind).or_default().newest.extend(of_kind.map(|it| {
                    let age = Duration::from_millis(now.wall_ms.abs_diff(it.at_ms));
                    let left =
                        lasts(kind).checked_sub(age).filter(|_| kind == Incident::UncleanElection);
                    let until = left.map_or(Time::ZERO, |left| now.time + left);
                    Seen { at_ms: it.at_ms, until, message: cleaned(&it.message) }
                }));
            }
        });
    }

    /// One message needs no attention any more. Others of its kind still may.
    pub fn withdraw(&self, kind: Incident, message: &str) {
        let message = cleaned(message);
        self.all.send_modify(|all| {
            let same = all
                .get_mut(&kind)
                .and_then(|it| it.newest.iter_mut().find(|it| it.message == message));
            same.into_iter().for_each(|it| it.until = Time::ZERO);
        });
    }

    /// The situation is known to be over.
    pub fn end(&self, kind: Incident) {
        if self.all.borrow().get(&kind).is_some_and(|it| !it.newest.is_empty()) {
            self.all.send_modify(|all| all.entry(kind).or_default().newest.clear());
        }
    }

    /// How many times this kind was reported.
    pub fn count(&self, kind: Incident) -> u64 {
        self.all.borrow().get(&kind).map_or(0, |it| it.count)
    }

    /// Whether an incident of this kind needs attention.
    pub fn is_active(&self, kind: Incident, now: Time) -> bool {
        self.all.borrow().get(&kind).is_some_and(|it| it.newest.iter().any(|it| now < it.until))
    }

    /// All that are kept, the most urgent kind first.
    pub fn newest(&self, now: Time) -> Vec<ReportedIncident> {
        let all = self.all.borrow();
        let each = all.iter().flat_map(|(kind, it)| it.newest.iter().map(|one| (*kind, one)));
        each.map(|(kind, it)| ReportedIncident {
            kind: kind.name().to_owned(),
            title: kind.title().to_owned(),
            message: it.message.clone(),
            at_ms: it.at_ms,
            is_active: now < it.until,
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lost_records_need_attention_after_a_restart() {
        let (before, after) = (Incidents::new(Clock::start()), Incidents::new(Clock::start()));
        Incident::ALL.into_iter().for_each(|kind| before.report(kind, "it happened"));
        after.restore(&before.newest(before.clock.time()));
        let now = after.clock.time();
        let active =
            |at| Vec::from_iter(Incident::ALL.into_iter().filter(|it| after.is_active(*it, at)));
        assert_eq!(after.newest(now).len(), Incident::ALL.len());
        assert_eq!(active(now), [Incident::UncleanElection]);
        assert_eq!(active(now + lasts(Incident::UncleanElection)), []);
    }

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
