//! Remembers findings, and decides when to repair them automatically.

use super::{Finding, Kind, Problem, remedy};
use crate::request::Request;
use quorate_base::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// If a problem remains, the same repair is not requested again for this time.
const fn retry_interval(kind: Kind) -> Duration {
    match kind {
        // This repair is cheap, and other partitions may have the same problem now.
        Kind::DemotedBroker => Duration::from_secs(120),
        _ => Duration::from_secs(900),
    }
}

/// Which problems are repaired automatically.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Healing {
    /// The kinds of problems, and how long each must last before it is repaired.
    pub delays: BTreeMap<Kind, Duration>,
}

/// A finding, and since when it is known.
#[derive(Clone, PartialEq, Debug)]
pub struct KnownFinding {
    pub finding: Finding,
    /// When it was first seen. A problem that disappears and returns counts as new.
    pub since: Time,
}

/// Follows the findings from one observation to the next.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Watch {
    known: Vec<KnownFinding>,
    /// Requested repairs, and when each can be repeated.
    requested: BTreeMap<Kind, (Request, Time)>,
}

impl Watch {
    /// Adds the findings of a new observation. Returns all current findings.
    pub fn update(&mut self, now: Time, findings: Vec<Finding>) -> &[KnownFinding] {
        let before: BTreeMap<Problem, Time> =
            self.known.drain(..).map(|it| (it.finding.problem, it.since)).collect();
        let known = |finding: Finding| {
            let since = before.get(&finding.problem).copied().unwrap_or(now);
            KnownFinding { finding, since }
        };
        self.known = findings.into_iter().map(known).collect();
        let kinds: BTreeSet<Kind> = self.known.iter().map(|it| it.finding.problem.kind()).collect();
        self.requested.retain(|kind, _| kinds.contains(kind));
        &self.known
    }

    /// The findings of the newest observation.
    pub fn known(&self) -> &[KnownFinding] {
        &self.known
    }

    /// The most urgent repair that is due.
    pub fn next_repair(&self, now: Time, healing: &Healing) -> Option<(Kind, Request)> {
        Kind::ALL.into_iter().find_map(|kind| {
            let delay = *healing.delays.get(&kind)?;
            let is_due =
                |it: &&KnownFinding| it.finding.problem.kind() == kind && it.since + delay <= now;
            let due: Vec<&Problem> =
                self.known.iter().filter(is_due).map(|it| &it.finding.problem).collect();
            let request = remedy(&due)?;
            let was_requested = |(last, again): &(Request, Time)| *last == request && *again > now;
            let is_new = !self.requested.get(&kind).is_some_and(was_requested);
            is_new.then_some((kind, request))
        })
    }

    /// Whether some broker has been dead for less than `time`. A repair of offline replicas would empty it too.
    pub fn has_new_dead_broker(&self, now: Time, time: Duration) -> bool {
        self.known
            .iter()
            .any(|it| it.finding.problem.kind() == Kind::DeadBroker && it.since + time > now)
    }

    /// Call this when the operations have accepted a repair, or refused it permanently.
    pub fn note_requested(&mut self, now: Time, kind: Kind, request: Request) {
        self.requested.insert(kind, (request, now + retry_interval(kind)));
    }
}
