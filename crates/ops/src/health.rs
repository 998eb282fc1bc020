//! Is the cluster healthy, and if not, what comes first? Combines what the leader and each controller report.

use crate::quorum::list;
use crate::report::{NoReport, NodeReport, ReportedIncident};
use crate::{ObservedQuorum, Program, failures_tolerated};
use quorate_base::{Incident, NodeId, utc_text};
use quorate_config::FastFencing;
use quorate_protocol::features::{Feature, level_name};
use quorate_protocol::releases::oldest_release;
use std::collections::BTreeMap;

/// Clocks that are further apart than this need attention.
const CLOCKS_APART_MS: i64 = 1_000;
/// Less free space than this needs attention. A snapshot of a large cluster takes half of it.
const DISK_FREE_MIB_MIN: u64 = 512;
/// How long a refused login or registration is shown.
const REFUSAL_SHOWN_MS: i64 = 300_000;
/// How long a change is reported if the audit log only counted it, and has no line for it.
const COUNTED_CHANGE_MATTERS_MS: i64 = 3_600_000;
/// How long a wrong guess needs attention if fast fencing is on.
const WRONG_GUESS_MATTERS_MS: i64 = 24 * 3_600_000;

/// A controller's report, with the times around it on this machine's clock, in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimedReport {
    pub report: NodeReport,
    pub asked_ms: i64,
    pub received_ms: i64,
}

/// The report of each controller, or why there is none.
pub type Reports = BTreeMap<NodeId, Result<TimedReport, String>>;

/// The state of a cluster, for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// What needs attention, the most urgent first.
    pub problems: Vec<String>,
    /// What is not known, and why.
    pub unknown: Vec<String>,
    /// Other facts, each with its subject.
    pub facts: Vec<(&'static str, String)>,
}

/// Judges a quorum that has a leader.
pub fn health(observed: &ObservedQuorum, reports: &Reports) -> Health {
    let mut health = Health::default();
    let mut known = BTreeMap::new();
    for (id, report) in reports {
        match report {
            Ok(report) => drop(known.insert(*id, report)),
            Err(why) => health.unknown.push(format!("the warnings of controller {id}: {why}")),
        }
    }
    let mut incidents: Vec<(NodeId, &ReportedIncident)> = known
        .iter()
        .flat_map(|(id, it)| it.report.incidents.iter().map(|incident| (*id, incident)))
        .collect();
    incidents.sort_by_key(|(_, it)| (kind(it), it.at_ms));
    let line = |(id, it): &(NodeId, &ReportedIncident)| {
        format!("{} (controller {id}, {}): {}", it.title, utc_text(it.at_ms), it.message)
    };
    let active = incidents.iter().filter(|(_, it)| it.is_active);
    let (of_quorum, others): (Vec<_>, Vec<_>) =
        active.partition(|(_, it)| kind(it) <= Some(Incident::ControllersDenied));
    // The quorum's problems come first, because nothing else can be repaired without the quorum.
    health.problems.extend(of_quorum.into_iter().map(line));
    health.check_voters(observed, &known);
    health.problems.extend(crate::stop_node::election_keeps_migration(observed).err());
    health.compare_voter_lists(observed);
    let ready = || known.values().find(|it| it.report.not_ready.is_none());
    match known.get(&observed.leader_id).or_else(ready) {
        Some(current) => health.check_partitions(&current.report),
        None => health
            .unknown
            .push("brokers and partitions: use `quorate explain partitions`".to_owned()),
    }
    health.problems.extend(others.into_iter().map(line));
    health.add_version(observed);
    health.check_clocks(&known);
    health.compare_settings(&known);
    health.check_acls(&known);
    health.problems.extend(known.values().find_map(|it| it.report.values_at_risk.clone()));
    health.add_refusals(&known);
    let expires = known.iter().filter_map(|(id, it)| Some((it.report.certificate_expires_ms?, id)));
    if let Some((ms, id)) = expires.min() {
        let text = format!("the first one expires at {}, on controller {id}", utc_text(ms));
        health.facts.push(("certificates", text));
    }
    let elections: Vec<_> =
        incidents.iter().filter(|(_, it)| kind(it) == Some(Incident::Election)).copied().collect();
    health.add_elections(observed.leader_id, &elections);
    health.add_fast_fencing(observed, &known);
    health
}

/// What the controllers at these addresses say about a quorum without a leader.
pub fn without_leader(reports: &BTreeMap<String, Result<NodeReport, NoReport>>) -> Health {
    let mut health = Health::default();
    for (address, report) in reports {
        match report {
            Ok(report) => {
                let active = report.incidents.iter().filter(|it| it.is_active);
                health
                    .problems
                    .extend(active.map(|it| format!("{} ({address}): {}", it.title, it.message)));
                let why = report.not_ready.iter();
                health
                    .problems
                    .extend(why.map(|why| format!("{address} runs, but is not ready: {why}")));
            }
            Err(why) => health.unknown.push(format!("{address}: {why}")),
        }
    }
    if health.problems.is_empty() {
        // The cluster may be healthy.
        health.problems.push("The cluster could not be asked. Check the addresses, that a controller runs there, and this user's permissions. A controller that has had no leader since its start has no ACLs yet, and serves only super users".to_owned());
        return health;
    }
    health.problems.push(
        "No leader was found. Without one, metadata cannot change, but brokers keep serving. Only if the disks of a majority are lost \
         for good, use `quorate recover`".to_owned(),
    );
    health
}

/// Whether a controller has been without a leader for much longer than an election takes.
pub fn is_stuck(report: &NodeReport) -> bool {
    report.incidents.iter().any(|it| it.is_active && kind(it) == Some(Incident::NoLeader))
}

/// How many of the newest requests for an election are shown.
const ELECTIONS_SHOWN: usize = 3;

/// `None` for a kind of a newer release.
fn kind(incident: &ReportedIncident) -> Option<Incident> {
    Incident::ALL.into_iter().find(|it| it.name() == incident.kind)
}

type Known<'a> = BTreeMap<NodeId, &'a TimedReport>;

impl Health {
    fn check_voters(&mut self, observed: &ObservedQuorum, known: &Known<'_>) {
        let voters: Vec<NodeId> = observed.voters.keys().copied().collect();
        let (caught_up, behind): (Vec<NodeId>, Vec<NodeId>) =
            voters.iter().partition(|id| observed.is_caught_up(&observed.voters[id]));
        if !behind.is_empty() {
            let risk = match failures_tolerated(&caught_up, [voters.as_slice()]) {
                ..0 => "No majority is caught up, so changes have to wait".to_owned(),
                0 => "The next failure stops the quorum".to_owned(),
                more => format!("The quorum can tolerate {more} more"),
            };
            let ids = list(&behind);
            self.problems.push(format!(
                "Controllers are down or behind: {ids}. {risk}. Start those that are down. One that runs may only be slow: look at its log and its disk"
            ));
        }
        for (id, it) in known {
            let why = it.report.not_ready.iter();
            self.problems.extend(why.map(|why| format!("Controller {id} is not ready: {why}")));
            if let Some(mib) =
                it.report.disk_free_bytes.map(|it| it >> 20).filter(|it| *it < DISK_FREE_MIB_MIN)
            {
                self.problems.push(format!("The disk of controller {id} has only {mib} MiB left. It stops when the disk is full"));
            }
            if let Some((at_ms, user)) = &it.report.last_counted_change
                && it.report.wall_ms.saturating_sub(*at_ms) < COUNTED_CHANGE_MATTERS_MS
            {
                self.problems.push(format!(
                    "{user} has made so many changes that the audit log of controller {id} only counts them. Look at that client, or raise \
                     quorate.audit.total.bytes"
                ));
            }
            self.problems.extend(crate::stop_node::cannot_vote(*id, it));
            self.problems.extend(crate::stop_node::saves_slowly(*id, &it.report));
            let why = it.report.migration_problem.iter();
            self.problems
                .extend(why.map(|why| format!("{why}. The log of controller {id} says why")));
            let why = it.report.unusable_file.iter().chain(&it.report.rejected_token);
            self.problems.extend(
                why.map(|why| format!("Controller {id} runs, but could not start again: {why}")),
            );
            if it.report.is_audit_failing {
                self.problems.push(format!("Controller {id} cannot write its audit log, so changes have no user. Its log says why, unless the disk hangs"));
            }
        }
    }

    fn check_partitions(&mut self, report: &NodeReport) {
        for (count, what) in [
            (report.without_leader, "without a leader"),
            (report.below_min_isr, "that refuse producers with acks=all"),
            (report.lack_replicas, "with replicas that are not in sync"),
        ] {
            if count > 0 {
                self.problems.push(format!("Partitions {what}: {count}. `quorate explain partitions` shows which ones, and why"));
            }
        }
        if report.stuck_moves > 0 {
            self.problems.push(format!(
                "Reassignments that are stuck: {}. `quorate explain reassignments` shows what they wait for",
                report.stuck_moves
            ));
        }
        if !report.fenced_brokers.is_empty() {
            let ids = list(&report.fenced_brokers);
            let caution = match report.without_leader {
                0 => "",
                _ => {
                    ". First read the warnings of `quorate explain TOPIC-PARTITION` if any broker has lost a disk"
                }
            };
            self.problems.push(format!(
                "Brokers are fenced: {ids}. Start them, or unregister those that are permanently gone{caution}. If one runs, its log \
                 says why: the leader may deny its user, or be missing in its list of controllers"
            ));
        }
        if report.awaits_copy {
            let why = crate::zookeeper::notices::NOT_COPIED;
            self.unknown.push(format!("brokers and partitions: {why}"));
            return;
        }
        self.facts.push((
            "size",
            format!("{} brokers, {} partitions", report.brokers, report.partitions),
        ));
    }

    fn add_version(&mut self, observed: &ObservedQuorum) {
        let level = observed.finalized.get(Feature::MetadataVersion.name());
        let Some(name) = level.and_then(|it| level_name(*it)) else { return };
        let levels = observed.finalized.iter();
        let oldest = oldest_release(
            levels.filter_map(|(name, level)| Some((Feature::from_name(name)?, *level))),
        );
        self.facts
            .push(("metadata.version", format!("{name}, for brokers of Kafka {oldest} and newer")));
    }

    /// A controller reads its clock at some time between the request and the response. Only a difference larger than
    /// that uncertainty counts.
    fn check_clocks(&mut self, known: &Known<'_>) {
        let at_least =
            known.iter().map(|(id, it)| (it.report.wall_ms.saturating_sub(it.received_ms), id));
        let at_most =
            known.iter().map(|(id, it)| (it.report.wall_ms.saturating_sub(it.asked_ms), id));
        let (Some((ahead, fast)), Some((behind, slow))) = (at_least.max(), at_most.min()) else {
            return;
        };
        let apart_ms = ahead.saturating_sub(behind);
        if apart_ms > CLOCKS_APART_MS {
            self.problems.push(format!(
                "The clock of controller {fast} is {:.1} s ahead of that of controller {slow}. Check the time service (NTP)",
                apart_ms as f64 / 1000.0
            ));
        } else if known.len() > 1 {
            self.facts
                .push(("clocks", format!("those of controllers {} agree", list(known.keys()))));
        }
    }

    /// The leader has won its last request for an election. Later requests of others have changed nothing, and must not hide it.
    fn add_elections(&mut self, leader: NodeId, oldest_first: &[(NodeId, &ReportedIncident)]) {
        let won = oldest_first.iter().rposition(|(id, _)| *id == leader);
        let others = (0..oldest_first.len()).rev().filter(|at| Some(*at) != won);
        for at in won.into_iter().chain(others).take(ELECTIONS_SHOWN) {
            let (id, it) = oldest_first[at];
            let result = match won {
                Some(won) if at == won => ". It has led since",
                Some(won) if at > won => ". That has changed nothing",
                _ => "",
            };
            self.facts.push((
                "election",
                format!("{} controller {id} {}{result}", utc_text(it.at_ms), it.message),
            ));
        }
    }

    fn compare_settings(&mut self, known: &Known<'_>) {
        let mut all: BTreeMap<&str, BTreeMap<&str, Vec<NodeId>>> = BTreeMap::new();
        for (id, it) in known {
            for (subject, value) in &it.report.shared_settings {
                all.entry(subject).or_default().entry(value).or_default().push(*id);
            }
        }
        for (subject, values) in all.into_iter().filter(|(_, values)| values.len() > 1) {
            let lines = values.iter().map(|(value, ids)| format!("\n  {}: {value}", list(ids)));
            self.problems.push(format!(
                "The controllers differ in their {subject}, so a failover changes what is allowed. Make their files alike:{}",
                lines.collect::<String>()
            ));
        }
    }

    fn check_acls(&mut self, known: &Known<'_>) {
        let ids = Vec::from_iter(
            known.iter().filter(|(_, it)| it.report.ignored_acls > 0).map(|(id, _)| *id),
        );
        if !ids.is_empty() {
            self.problems.push(format!(
                "Controllers ignore the cluster's ACLs: {}. While one of them leads, any user can delete topics. Set \
                 authorizer.class.name there. If you want no authorization, set it once more, and delete the ACLs",
                list(&ids)
            ));
        }
    }

    /// A list that lacks its own node has another message: that node is not ready.
    fn compare_voter_lists(&mut self, observed: &ObservedQuorum) {
        let mut lists: BTreeMap<Vec<NodeId>, Vec<NodeId>> = BTreeMap::new();
        for id in observed.voters.keys() {
            if let Some(mut voters) = observed.configured_voters(*id).filter(|it| it.contains(id)) {
                voters.sort();
                lists.entry(voters).or_default().push(*id);
            }
        }
        if lists.len() > 1 {
            let lines =
                lists.iter().map(|(it, ids)| format!("\n  {}: voters {}", list(ids), list(it)));
            self.problems.push(format!(
                "The controllers differ in controller.quorum.voters, so the next election may fail. Make their files alike, and ask \
                 `quorate quorum safe-to-stop` before each restart:{}",
                lines.collect::<String>()
            ));
        }
    }

    /// A broker that is refused never gets into the metadata. But unknown clients are refused too, so a refusal alone is not
    /// a problem.
    fn add_refusals(&mut self, known: &Known<'_>) {
        for (id, TimedReport { report, .. }) in known {
            let recent = report
                .refusals
                .iter()
                .filter(|(at_ms, _)| report.wall_ms.saturating_sub(*at_ms) < REFUSAL_SHOWN_MS);
            self.facts.extend(recent.map(|(at_ms, what)| {
                let at = utc_text(*at_ms);
                (
                    "refused",
                    format!(
                        "{at} by controller {id}: {what}. `quorate history --refused` shows all"
                    ),
                )
            }));
        }
    }

    /// Only a leader guesses, so its setting counts. The others may have led before.
    fn add_fast_fencing(&mut self, observed: &ObservedQuorum, known: &Known<'_>) {
        let leader = observed.leader_id;
        let (Some(of_leader), Some(at)) = (known.get(&leader), observed.controllers.get(&leader))
        else {
            return;
        };
        let mut all = of_leader.report.fast_fencing.clone();
        known
            .iter()
            .filter(|(id, _)| **id != leader)
            .for_each(|(_, it)| all.add(&it.report.fast_fencing));
        let is_on = FastFencing::from_name(&all.mode) == Some(FastFencing::On);
        let is_recent =
            |at_ms: i64| of_leader.report.wall_ms.saturating_sub(at_ms) < WRONG_GUESS_MATTERS_MS;
        if let Some((broker, at_ms)) =
            all.newest_wrong.last().filter(|(_, at_ms)| is_on && is_recent(*at_ms))
        {
            self.problems.push(format!(
                "Fast fencing is on, but it took broker {broker} for dead at {}. Switch it back with the command below",
                utc_text(*at_ms)
            ));
        }
        let may_have_guessed =
            |id: &NodeId| !known.contains_key(id) && observed.program(*id) != Program::Kafka;
        let missing: Vec<NodeId> =
            observed.voters.keys().copied().filter(may_have_guessed).collect();
        self.facts.push(("fast fencing", all.text(&at.address, &missing)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clocks(second: (i64, i64, i64)) -> Health {
        let timed = |(asked_ms, wall_ms, received_ms)| TimedReport {
            report: NodeReport { wall_ms, ..Default::default() },
            asked_ms,
            received_ms,
        };
        let mut health = Health::default();
        health.check_clocks(&[(NodeId(1), &timed((0, 5, 10))), (NodeId(2), &timed(second))].into());
        health
    }

    #[test]
    fn risk_depends_on_the_voters_that_are_caught_up() {
        for (down, risk) in
            [(1, "can tolerate 1 more"), (2, "next failure stops"), (3, "No majority")]
        {
            let voters = [1, 2, 3, 4, 5].map(|id| (NodeId(id), (id + down <= 5).then_some(0)));
            let mut health = Health::default();
            health.check_voters(&crate::quorum::tests::quorum(&voters), &Known::new());
            assert!(health.problems[0].contains(risk), "{health:?}");
        }
    }

    #[test]
    fn failed_requests_hide_no_election() {
        let (request, mut health) = (ReportedIncident::default(), Health::default());
        health.add_elections(NodeId(1), &[1, 3, 3, 3].map(|id| (NodeId(id), &request)));
        assert!(
            health.facts[0].1.contains("controller 1") && health.facts[0].1.ends_with("led since"),
            "{health:?}"
        );
        assert!(health.facts[1].1.ends_with("changed nothing"), "{health:?}");
    }

    #[test]
    fn slow_response_is_no_wrong_clock() {
        assert_eq!(clocks((0, 4_000, 4_001)).problems, [""; 0]);
        let found = clocks((0, 4_000, 10)).problems.concat();
        assert!(found.contains("controller 2 is 4.0 s ahead of that of controller 1"), "{found}");
    }
}
