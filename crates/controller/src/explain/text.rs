//! Explanations as text for operators.

use super::{
    Cause, Event, Explanation, LogPosition, PotentialLeader, ReassignmentBlocker,
    ReplicaAvailability,
};
use quorate_base::{NodeId, utc_text};
use std::fmt::{self, Display};

impl Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (offset {})", utc_text(self.time_ms), self.offset)
    }
}

impl Display for ReplicaAvailability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ReplicaAvailability::Live => "is up",
            ReplicaAvailability::NotRegistered => "is not registered",
            ReplicaAvailability::Fenced => "is fenced",
            ReplicaAvailability::ShuttingDown => "is shutting down",
            ReplicaAvailability::DirectoryOffline => "has lost the directory of its replica",
        })
    }
}

impl Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Created => f.write_str("the partition was created"),
            Cause::Recovered => f.write_str("the quorum was recovered"),
            Cause::Fenced(id) => write!(f, "broker {id} was fenced"),
            Cause::Unregistered(id) => write!(f, "broker {id} was unregistered"),
            Cause::Restarted(id) => write!(f, "broker {id} was restarted"),
            Cause::ShutDown(id) => write!(f, "broker {id} shut down"),
            Cause::DirectoryFailed(id) => write!(f, "a log directory of broker {id} failed"),
            Cause::Returned(id) => write!(f, "broker {id} came back"),
            Cause::Preferred => f.write_str("the preferred leader got its leadership back"),
            Cause::Elected => f.write_str("a leader election that no broker event caused"),
            Cause::FellBehind(ids) => write!(f, "{} fell behind the leader", list(ids)),
            Cause::CaughtUp(ids) => write!(f, "{} caught up with the leader", list(ids)),
            Cause::ReassignmentBegan => f.write_str("a reassignment began"),
            Cause::ReassignmentReplaced => f.write_str("a reassignment replaced another"),
            Cause::ReassignmentCompleted => f.write_str("a reassignment was completed"),
            Cause::ReassignmentCancelled => f.write_str("a reassignment was cancelled"),
            Cause::Other => f.write_str("a change of something else"),
        }
    }
}

impl Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.at, self.cause)?;
        if self.unclean {
            f.write_str("; an unclean election, acknowledged records may be lost")?;
        }
        match &self.asked_by {
            Some(who) => write!(f, " ({who})"),
            None => Ok(()),
        }
    }
}

impl Display for ReassignmentBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReassignmentBlocker::Leader => f.write_str("a leader: without one nothing is copied"),
            ReassignmentBlocker::Broker(id, standing) => write!(f, "broker {id}, which {standing}"),
            ReassignmentBlocker::CatchUp(id) => {
                write!(f, "broker {id} to catch up with the leader")
            }
            ReassignmentBlocker::NextChange => {
                f.write_str("the next change of the partition: request the same reassignment again")
            }
        }
    }
}

impl Display for PotentialLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {}", self.broker)?;
        match (self.unclean, self.only_if_clean) {
            (true, _) => f.write_str(" (it may lack acknowledged records)"),
            (false, true) => f.write_str(" (if it was shut down, and has not crashed)"),
            (false, false) => Ok(()),
        }
    }
}

fn list(ids: &[NodeId]) -> String {
    if ids.is_empty() {
        return "nobody".to_owned();
    }
    ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

fn joined(items: impl IntoIterator<Item = impl Display>, between: &str) -> String {
    items.into_iter().map(|it| it.to_string()).collect::<Vec<_>>().join(between)
}

impl Explanation {
    /// The leader and all problems, in one line.
    pub fn summary(&self) -> String {
        let mut parts = vec![self.leadership()];
        let isr = self.partition.isr().len();
        if self.partition.leader().is_some() && isr < self.required_in_sync {
            let min = self.required_in_sync;
            parts.push(format!("{isr} in sync where {min} are needed: acks=all is refused"));
        }
        if !self.waits.is_empty() {
            parts.push(format!("being moved, waits for {}", joined(&self.waits, ", ")));
        }
        parts.join("; ")
    }

    fn leadership(&self) -> String {
        let preferred = self.partition.preferred();
        match self.partition.leader() {
            Some(leader) if leader == preferred => format!("led by its preferred leader {leader}"),
            Some(leader) => {
                format!("led by {leader}: its preferred leader {}", self.why_not_preferred())
            }
            None if self.comebacks.is_empty() => "offline".to_owned(),
            None => {
                format!("offline until one of these returns: {}", joined(&self.comebacks, " or "))
            }
        }
    }

    /// For example `1 is fenced`.
    fn why_not_preferred(&self) -> String {
        let preferred = self.partition.preferred();
        let standing =
            self.replicas.first().map_or(ReplicaAvailability::NotRegistered, |it| it.standing);
        match standing {
            ReplicaAvailability::Live if self.partition.isr().contains(&preferred) => {
                format!("{preferred} is ready to take over")
            }
            ReplicaAvailability::Live => format!("{preferred} is not in sync"),
            away => format!("{preferred} {away}"),
        }
    }

    /// The whole explanation, one subject per line.
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let it = &self.partition;
        let leader = it.leader().map_or("none".to_owned(), |id| id.to_string());
        let mut lines = vec![("leader", format!("{leader}, {}", self.since(&self.past.leader)))];
        if it.leader().is_some() && !it.has_preferred_leader() {
            lines.push(("preferred", self.why_not_preferred() + self.when_preferred_leads()));
        }
        let min = self.required_in_sync;
        let isr = format!("{} of {}", list(it.isr()), list(it.replicas()));
        let isr = format!("{isr}, {}; min.insync.replicas {min}", self.since(&self.past.isr));
        lines.push(("in sync", isr));
        for replica in self.replicas.iter().filter(|one| !it.isr().contains(&one.broker)) {
            let id = replica.broker;
            if it.adding().contains(&id) && !self.past.left_isr.contains_key(&id) {
                continue;
            }
            let left = self.since(&self.past.left_isr.get(&id).cloned());
            lines.push(("not in sync", format!("{id}, {left}")));
        }
        for replica in self.replicas.iter().filter(|one| one.standing != ReplicaAvailability::Live)
        {
            let since = replica.since.map_or_else(|| self.before(), |at| format!("since {at}"));
            lines.push(("away", format!("{} {}, {since}", replica.broker, replica.standing)));
        }
        let eligible = it.eligible();
        if !eligible.is_empty() {
            lines.push(("eligible", format!("{} (they hold all records)", list(&eligible))));
        }
        if it.leader().is_none() {
            lines.extend(self.recovery_lines());
        }
        if it.is_reassigning() {
            let (adding, removing) = (list(it.adding()), list(it.removing()));
            let since = self.since(&self.past.reassignment);
            lines.push(("moving", format!("adds {adding}, removes {removing}, {since}")));
            lines.push(("waits for", joined(&self.waits, ", ")));
        }
        lines
    }

    fn when_preferred_leads(&self) -> &'static str {
        let preferred = self.partition.preferred();
        let live = self.replicas.first().is_some_and(|it| it.standing == ReplicaAvailability::Live);
        match (live, self.partition.isr().contains(&preferred)) {
            (true, true) => {
                ": it does after the next balance (leader.imbalance.check.interval.seconds), or when \
                 asked to by kafka-leader-election"
            }
            (true, false) => ": it leads once it has caught up",
            (false, _) => "",
        }
    }

    fn recovery_lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = Vec::new();
        let eligible = self.partition.eligible();
        // The fencing has left it as the last one in sync, and it has returned without the partition's directory.
        let last = match (self.partition.isr(), &eligible[..]) {
            ([], []) => self.partition.last_known_elr(),
            ([], eligible) => eligible,
            (in_sync, _) => in_sync,
        };
        let running = |ids: &[NodeId]| {
            let live = self.replicas.iter().filter(|it| it.standing == ReplicaAvailability::Live);
            live.map(|it| it.broker).find(|it| ids.contains(it))
        };
        let idle = running(last);
        let comebacks = match (self.comebacks.as_slice(), idle) {
            ([], Some(id)) => {
                format!("with the next election: broker {id} runs, and was in sync last")
            }
            ([], None) => "no single broker brings it back".to_owned(),
            (some, _) => format!("when it returns: {}", joined(some, ", or ")),
        };
        lines.push(("comes back", comebacks));
        if eligible.is_empty() && self.partition.has_stray_elr() {
            let warning = "Kafka has left a removed replica in the ELR. While Kafka's controller leads, only a forced election helps";
            lines.push(("warning", warning.to_owned()));
        }
        if let Some(id) = idle.filter(|_| self.replicas.len() > 1) {
            let warning = format!(
                "broker {id} may have a new disk. If that lacks its data, stop it NOW, and only then force an election. The controller's next election, \
                 usually within five minutes, makes it the leader. The other replicas then delete the records that it lacks"
            );
            lines.push(("warning", warning));
        }
        let heir = running(self.partition.last_known_elr());
        if let Some(id) = heir.filter(|_| idle.is_none() && !eligible.is_empty()) {
            let others = list(&eligible);
            let warning = format!(
                "broker {id} led last, and has crashed or lost its disk since. If it lacks its data, stop it BEFORE you start {others}. \
                 If all eligible brokers have crashed too, {id} leads at once, and the other replicas delete the records that it lacks"
            );
            lines.push(("warning", warning));
        }
        let complete = self.comebacks.iter().filter(|it| !it.unclean).map(|it| it.broker);
        let complete = Vec::from_iter(complete);
        if self.replicas.len() > 1 && !complete.is_empty() {
            let warning = format!(
                "start a broker only with its data. With an empty disk it may lead, and the other replicas then delete their records. \
                 Force an election only if the data of {} is lost for good. Use quorate elect: Kafka's tool takes the first \
                 replica that runs, and not the best one",
                joined(&complete, " and ")
            );
            lines.push(("warning", warning));
        }
        if complete.is_empty() && !self.comebacks.is_empty() && self.replicas.len() > 1 {
            let warning = "start a broker only with its data. If it has lost its disk, force an election first: it would lead, and the other \
                           replicas would delete their records";
            lines.push(("warning", warning.to_owned()));
        }
        if last.is_empty() && self.replicas.len() > 1 {
            let warning = "no replica is known to be complete, as after a change of min.insync.replicas during the outage. Start all of them, \
                           and use quorate elect: Kafka's tool takes the first replica that runs, and not the best one";
            lines.push(("warning", warning.to_owned()));
        }
        let last = self.partition.last_known_elr();
        if !last.is_empty() {
            lines.push(("last leader", list(last)));
        }
        let allowed = match self.rules.unclean_election {
            true => {
                "unclean.leader.election.enable is true: a live replica will lead without being asked"
            }
            false => "unclean.leader.election.enable is false",
        };
        let forced = match self.forced {
            Some(id) => format!(
                "{allowed}; kafka-leader-election --election-type unclean would make {id} the leader \
                 now, and may lose acknowledged records"
            ),
            None => format!("{allowed}; no replica is up that could be forced to lead"),
        };
        lines.push(("by force", forced));
        lines
    }

    fn since(&self, event: &Option<Event>) -> String {
        event.as_ref().map_or_else(|| self.before(), |it| format!("since {it}"))
    }

    /// For events that are not in the log any more.
    fn before(&self) -> String {
        match self.begins {
            Some(at) => format!("since before {at}, where the log begins"),
            None => "since the beginning".to_owned(),
        }
    }
}
