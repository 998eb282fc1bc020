//! The rollback to ZooKeeper. The operator restarts and stops processes. This module decides the operator's next step, and when
//! one transaction in ZooKeeper may return control to the brokers.
//!
//! Each decision follows from the observation, so an interrupted rollback can be started again. The command remembers only the
//! evidence that a stopped quorum can no longer give.

use super::{
    FLAG, KraftQuorum, Observation, Phase, QUORUM, Verdict, access_rules, broker_rules, divergence,
    gates, quorum_rules, value, znode_rules,
};
use crate::findings::Severity::{Refusal, Wait, Warning};
use crate::findings::{Findings, listed};
use crate::quorum::list;
use quorate_base::{Epoch, NodeId, Offset};
use quorate_metadata::ZkMigration;
use quorate_zookeeper::{ClusterState, Write, path};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A leader writes `/migration` twice a second. After this time without a write, there is no leader.
const QUIET: Duration = Duration::from_secs(3);
/// How long a comparison counts after the quorum was last seen. The quorum may have kept running where this command cannot reach it.
const COMPARISON_VALID: Duration = Duration::from_secs(600);
/// Only `restore` and `recover` raise a partition's epoch this high. The version of its znode cannot follow.
const RAISED_EPOCH: i32 = 10_000_000;
const CONTROLLERS: &str = "the controllers";

/// What happens next in a rollback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RollbackStep {
    /// The findings say what must end, or be corrected.
    Wait,
    /// The operator does this.
    Operator(String),
    /// The command makes these changes in one transaction.
    Write(Vec<Write>),
    /// This run of the command can never continue. The findings say why.
    Impossible,
    /// A broker is the controller, and nothing of the migration is left in ZooKeeper or in the brokers' settings.
    Done,
}

/// One run of a rollback.
#[derive(Clone, Debug, Default)]
pub struct Rollback {
    /// The operator continues without evidence that ZooKeeper has everything.
    accepts_loss: bool,
    /// The brokers that the operator has given up. That does not allow a loss of metadata.
    lost_brokers: BTreeSet<NodeId>,
    /// The brokers with replicas that have not run since this command began. `None` before the first step.
    away: Option<BTreeSet<NodeId>>,
    /// The brokers that ZooKeeper has listed since this command began, or last saw them in KRaft mode.
    returned: BTreeSet<NodeId>,
    /// The last comparison, if it found no lasting difference.
    compared: Option<Compared>,
    /// The offset of the last committed change that ZooKeeper must get.
    last_change: Option<Offset>,
    /// Whether ZooKeeper has failed since the last step.
    had_outage: bool,
    /// Since when the znodes have these versions.
    unchanged: Option<(Duration, BTreeMap<&'static str, i32>)>,
}

/// What a running quorum was like when it was compared.
#[derive(Clone, Copy, Debug)]
struct Compared {
    at: Duration,
    has_copy: bool,
    /// The epoch of its leader.
    epoch: Epoch,
    /// Changes up to this offset were still on their way to ZooKeeper.
    awaited: Option<Offset>,
}

impl Rollback {
    /// Starts without any evidence.
    pub fn new(accepts_loss: bool) -> Rollback {
        Rollback { accepts_loss, ..Rollback::default() }
    }

    /// Goes back without these brokers, unless they run.
    pub fn without_brokers(self, lost_brokers: BTreeSet<NodeId>) -> Rollback {
        Rollback { lost_brokers, ..self }
    }

    /// ZooKeeper did not respond for a while. A quorum keeps committing then, so neither the last comparison nor the next one counts.
    pub fn on_outage(&mut self) {
        self.had_outage = true;
        let has_seen_all_stopped = self.unchanged.is_some();
        if !has_seen_all_stopped {
            self.compared = None;
        }
    }

    /// The quorum has committed a change at this offset that belongs in ZooKeeper.
    pub fn on_change(&mut self, offset: Offset) {
        self.last_change = Some(offset);
    }

    /// Decides from an observation that was complete at `now`, the time since any fixed moment.
    pub fn step(&mut self, now: Duration, it: &Observation<'_>) -> (Findings, RollbackStep) {
        let mut findings = Findings::default();
        let writes = rollback_writes(it.zookeeper);
        self.impossible(it, &writes, &mut findings);
        if findings.refuses() {
            return (findings, RollbackStep::Impossible);
        }
        let in_kraft_mode = brokers_in_kraft_mode(it);
        let is_away =
            |id: &NodeId| !it.zookeeper.brokers.contains_key(id) && !in_kraft_mode.contains(id);
        self.away.get_or_insert_with(|| holders(it)).retain(is_away);
        self.returned.extend(it.zookeeper.brokers.keys());
        self.returned.retain(|id| !in_kraft_mode.contains(id));
        for id in self.lost_brokers.difference(&holders(it)) {
            findings.add(
                Warning,
                "--lost-brokers",
                format!("broker {id} has no replicas. Check that id"),
            );
        }
        let step = match it.quorum {
            KraftQuorum::Running { observed, .. } => self.with_quorum(
                now,
                it,
                (observed.leader_id, observed.leader_epoch),
                &mut findings,
            ),
            _ => self.without_quorum(now, it, writes, &mut findings),
        };
        self.had_outage = false;
        let is_ready = Verdict::from(&findings) == Verdict::Ready;
        (findings, if is_ready { step } else { RollbackStep::Wait })
    }

    /// Finds the problems that the operator must know before stopping anything.
    fn impossible(&self, it: &Observation<'_>, writes: &[Write], findings: &mut Findings) {
        let state = it.zookeeper;
        access_rules::brokers_of_other_cluster(it, findings);
        if state.cluster_id.is_none() || it.reports.cluster_id.is_none() {
            let text = "ZooKeeper or the brokers show no cluster id, so they may belong to different clusters. Check \
                        --zookeeper, --bootstrap and the login";
            findings.add(Refusal, "the cluster", text);
        } else if let KraftQuorum::Running { observed, .. } = &it.quorum
            && Some(&observed.cluster_id) != state.cluster_id.as_ref()
        {
            let text = format!(
                "it belongs to another cluster, {}. Name the file of one of this cluster's controllers with --controllers",
                observed.cluster_id
            );
            findings.add(Refusal, QUORUM, text);
        } else if divergence::has_migrated_a_copy(it) {
            divergence::quorum_of_a_copy(it, findings);
        } else if it.phase() == Phase::Finished {
            let text = "the migration has ended, and ZooKeeper has missed every change since. There is no way back. Restart \
                        any broker that still runs in ZooKeeper mode in KRaft mode";
            findings.add(Refusal, QUORUM, text);
        } else if it.phase() == Phase::NotStarted
            && it.image().is_some_and(|it| it.topics.topic_count() > 0)
        {
            let text = "it has topics that ZooKeeper lacks, and no migration runs. A rollback would lose them";
            findings.add(Refusal, QUORUM, text);
        }
        let needed = [path::CONTROLLER, path::CONTROLLER_EPOCH, path::MIGRATION];
        for node in state.unreadable.iter().filter(|it| needed.contains(&it.path.as_str())) {
            let text =
                format!("Kafka cannot have written its data ({}). Correct it by hand", node.why);
            findings.add(Refusal, &node.path, text);
        }
        if state.controller_epoch.is_none() || highest_epoch(state) == i32::MAX {
            let text = "it is missing, or no higher epoch is possible. Correct it by hand";
            findings.add(Refusal, path::CONTROLLER_EPOCH, text);
        }
        if writes.is_empty() {
            return;
        }
        // An old ZooKeeper does not report logins. But only the brokers' login may read the secrets.
        let forbidden =
            access_rules::forbidden_znode(it).filter(|_| it.rights.identities.is_some());
        let denied = || format!("this command may not read {}", listed(&state.denied));
        if let Some(why) = forbidden.or((!state.denied.is_empty()).then(denied)) {
            let text = format!(
                "{why}. Name the brokers' login with --zk-jaas-file or --zk-tls-config-file"
            );
            findings.add(Refusal, "ZooKeeper", text);
        }
        if matches!(it.quorum, KraftQuorum::NotConfigured) && is_claimed(it) && !self.accepts_loss {
            let text = "this command does not know their addresses, so it cannot see whether they run. Name the file of one \
                        with --controllers. If none exists any more, add --accept-loss";
            findings.add(Refusal, CONTROLLERS, text);
        }
    }

    /// Brokers go back first, because in ZooKeeper mode with the migration's settings they need the quorum to start.
    fn with_quorum(
        &mut self,
        now: Duration,
        it: &Observation<'_>,
        (leader, epoch): (NodeId, Epoch),
        findings: &mut Findings,
    ) -> RollbackStep {
        self.unchanged = None;
        let has_copy = it.migration() == Some(ZkMigration::DualWrite);
        // Such a quorum may never write to ZooKeeper again.
        let is_given_up = self.accepts_loss && gates::is_rebuilt_without_control(it);
        if has_copy && it.kraft_controller().is_some() {
            if is_given_up {
                cost_of_giving_up(it, findings);
            } else {
                quorum_rules::lost_changes(it, findings);
                gates::zookeeper_that_does_not_follow(it, findings);
            }
            quorum_rules::settings_that_stop_brokers(it, findings);
            znode_rules::unfinished_topics(it, findings);
            znode_rules::leftover_copy(it, findings);
            what_stays_behind(it, findings);
            let without_flag = it.voters_with_flag(false);
            if !without_flag.is_empty() {
                let text = format!(
                    "controller(s) {} run without {FLAG}. If one of them leads, there is no way back. Restart them with it, \
                     followers first",
                    list(&without_flag)
                );
                findings.add(Refusal, QUORUM, text);
            }
        }
        let in_kraft_mode = brokers_in_kraft_mode(it);
        let is_abandoned = has_copy && it.kraft_controller().is_none() && !in_kraft_mode.is_empty();
        if is_abandoned && !self.accepts_loss {
            gates::zookeeper_that_does_not_follow(it, findings);
        }
        let is_complete = in_kraft_mode.is_empty()
            && !is_given_up
            && !findings.refuses()
            && !it.comparison.is_behind
            && !self.had_outage;
        let awaited = it.comparison.awaited;
        self.compared = is_complete.then_some(Compared { at: now, has_copy, epoch, awaited });
        if !in_kraft_mode.is_empty() {
            self.work_in_progress(it, findings);
            return RollbackStep::Operator(format!(
                "restart broker(s) {} in ZooKeeper mode with the settings of the migration, one after the other. A broker \
                 that was added in KRaft mode cannot do that: move its replicas, and stop it",
                list(&in_kraft_mode)
            ));
        }
        brokers_that_are_away(it, findings, &self.lost_brokers);
        if self.had_outage && !self.accepts_loss {
            findings.add(
                Wait,
                "ZooKeeper",
                "it has just failed to respond. Do not stop the controllers yet",
            );
        }
        // Without followers the leader commits nothing more, and still writes the rest to ZooKeeper.
        RollbackStep::Operator(format!(
            "stop all controllers, the leader ({leader}) last, and keep this command running"
        ))
    }

    fn without_quorum(
        &mut self,
        now: Duration,
        it: &Observation<'_>,
        writes: Vec<Write>,
        findings: &mut Findings,
    ) -> RollbackStep {
        let in_kraft_mode = brokers_in_kraft_mode(it);
        if !in_kraft_mode.is_empty() || it.zookeeper.brokers.is_empty() {
            let text = match in_kraft_mode.is_empty() {
                true => "none of them runs in ZooKeeper mode".to_owned(),
                false => format!("broker(s) {} run in KRaft mode", list(&in_kraft_mode)),
            };
            let text = format!(
                "{text}, and this command sees no quorum. The migration may have ended. Start the controllers: only they know"
            );
            findings.add(Refusal, "the brokers", text);
            return RollbackStep::Wait;
        }
        let doubt = self.doubt(now, it);
        if let KraftQuorum::Unreachable { why, responding } = &it.quorum
            && !responding.is_empty()
        {
            self.unchanged = None;
            let remedy = match doubt.is_some() && !self.accepts_loss {
                true => format!(
                    "This command must read their quorum, but cannot ({why}). If that cannot be repaired, add --accept-loss"
                ),
                false => "Stop them".to_owned(),
            };
            findings.add(
                Wait,
                CONTROLLERS,
                format!("some run, at {}. {remedy}", listed(responding)),
            );
            return RollbackStep::Wait;
        }
        if writes.is_empty() {
            znode_rules::no_controller(it, findings);
            self.work_in_progress(it, findings);
            let step = after_the_transaction(it, findings);
            let is_starting = it.reports.controller_is_starting;
            if is_starting {
                self.unchanged = None;
            }
            if (is_starting || step != RollbackStep::Done) && !self.is_quiet(now, it) {
                let text = "their new controller may not have reached all of them yet. Do not restart a broker now: its shutdown \
                            could wait five minutes for the stopped quorum";
                findings.add(Wait, "the brokers", text);
            }
            return step;
        }
        match doubt {
            Some(doubt) if self.accepts_loss => findings.add(Warning, "ZooKeeper", doubt),
            Some(doubt) => {
                let text = format!(
                    "{doubt}. Start the controllers again, and this command compares both sides. If they are lost and the \
                     migration had not ended, add --accept-loss"
                );
                findings.add(Refusal, "ZooKeeper", text);
            }
            None => {}
        }
        self.brokers_that_may_run_in_kraft_mode(it, findings);
        // The transaction has these versions as its condition, so it fails if a controller has written meanwhile.
        if is_claimed(it) && !self.is_quiet(now, it) {
            let text = format!(
                "none responds. ZooKeeper must see no write from them for {} s. If this lasts, one runs where this command \
                 does not reach it: stop it",
                QUIET.as_secs()
            );
            findings.add(Wait, CONTROLLERS, text);
        }
        RollbackStep::Write(writes)
    }

    /// Without a quorum, only a broker itself knows that it runs in KRaft mode. It would keep leading its partitions.
    fn brokers_that_may_run_in_kraft_mode(&self, it: &Observation<'_>, findings: &mut Findings) {
        let unseen = &holders(it) - &self.returned;
        let has_migrated = it.kraft_controller().is_some() || it.progress().is_some();
        for id in unseen.difference(&self.lost_brokers).filter(|_| has_migrated) {
            let text = format!(
                "it has replicas, and may still run in KRaft mode. Start it in ZooKeeper mode. To go back without it, make sure that \
                 it is stopped, and run this command again with --lost-brokers {id}"
            );
            findings.add(Wait, &format!("broker {id}"), text);
        }
    }

    /// The next broker may restart when the others have caught up. A lost one never does. One that stops later is probably restarting.
    fn work_in_progress(&self, it: &Observation<'_>, findings: &mut Findings) {
        let away = self.away.clone().unwrap_or_default();
        for id in &away {
            let next = match self.lost_brokers.contains(id) {
                true => "The rollback goes on without it".to_owned(),
                false => format!(
                    "If it is lost for good, run this command again with --lost-brokers {id}"
                ),
            };
            findings.add(
                Warning,
                &format!("broker {id}"),
                format!("it has replicas, and does not run. {next}"),
            );
        }
        let lost = &away & &self.lost_brokers;
        znode_rules::work_without(it, &lost, findings);
    }

    /// Whether no controller has taken charge or written for [`QUIET`].
    fn is_quiet(&mut self, now: Duration, it: &Observation<'_>) -> bool {
        let versions = &it.zookeeper.versions;
        self.unchanged.take_if(|(_, seen)| seen != versions);
        let (since, _) = self.unchanged.get_or_insert_with(|| (now, versions.clone()));
        now.saturating_sub(*since) >= QUIET
    }

    /// Why ZooKeeper may lack changes of a quorum that is still named as the controller.
    fn doubt(&self, now: Duration, it: &Observation<'_>) -> Option<String> {
        let (_, claimed_in) = it.kraft_controller()?;
        // The quorum may have made changes after the comparison. If they matter, the brokers have heard of them.
        let known = it.reports.leader_epochs.iter().filter(|((topic, index), epoch)| {
            let partition = it.zookeeper.topics.get(topic).and_then(|it| it.partitions.get(index));
            let state = partition.and_then(|it| it.state.as_ref());
            state.is_none_or(|state| state.leader_epoch < **epoch)
        });
        let known: Vec<String> =
            known.map(|((topic, index), _)| format!("{topic}-{index}")).collect();
        if !known.is_empty() {
            return Some(format!(
                "it lacks changes that the brokers know, of partition(s) {}",
                listed(&known)
            ));
        }
        let progress = it.progress();
        let compared = self.compared.filter(|it| {
            now.saturating_sub(it.at) <= COMPARISON_VALID && (it.has_copy || progress.is_none())
        });
        let why = match (compared, progress) {
            (None, _) => {
                "this command has no recent comparison in which it matched the running quorum"
            }
            (Some(it), _) if it.awaited > progress.map(|it| it.offset) => {
                "it differed from the quorum when this command last saw both"
            }
            (_, Some(progress)) if self.last_change > Some(progress.offset) => {
                "the leader has stopped before it wrote its last change"
            }
            (Some(it), Some(progress)) if claimed_in > it.epoch.max(progress.epoch) => {
                "a later leader of the quorum has stopped before it wrote its changes"
            }
            _ => return None,
        };
        Some(format!("it may lack changes, because {why}"))
    }
}

fn cost_of_giving_up(it: &Observation<'_>, findings: &mut Findings) {
    let differences = Vec::from_iter(&it.comparison.differences);
    if !differences.is_empty() {
        findings.add(
            Warning,
            QUORUM,
            format!("the rollback keeps what ZooKeeper has for {}", listed(&differences)),
        );
    }
    if !brokers_in_kraft_mode(it).is_empty() {
        let text = "it sends nothing to brokers in ZooKeeper mode. So this rollback is an outage: a restarted broker serves no client \
                    until its end";
        findings.add(Warning, QUORUM, text);
    }
}

/// Whether ZooKeeper has traces of a quorum.
fn is_claimed(it: &Observation<'_>) -> bool {
    it.kraft_controller().is_some() || it.zookeeper.migration.is_some()
}

/// The running brokers that would not learn of a controller in ZooKeeper mode, and would keep leading their partitions.
pub(super) fn brokers_in_kraft_mode(it: &Observation<'_>) -> BTreeSet<NodeId> {
    let registered = it.image().into_iter().flat_map(|image| image.cluster.brokers());
    let registered =
        registered.filter(|it| !it.is_migrating_zk_broker && !it.fenced).map(|it| it.id);
    // A broker's znode stays for some seconds after its process has ended.
    let responding = it.brokers.iter().filter(|(id, settings)| match settings {
        Ok(settings) => value(settings, "process.roles").contains("broker"),
        Err(_) => !it.reports.silent.contains(id) && !it.zookeeper.brokers.contains_key(id),
    });
    registered.chain(responding.map(|(id, _)| *id)).collect()
}

/// The brokers with replicas.
fn holders(it: &Observation<'_>) -> BTreeSet<NodeId> {
    it.zookeeper.partitions().flat_map(|(_, _, it)| it.replicas.iter().copied()).collect()
}

/// A broker that is just restarting cannot finish that without the quorum.
fn brokers_that_are_away(it: &Observation<'_>, findings: &mut Findings, lost: &BTreeSet<NodeId>) {
    let Some(image) = it.image().filter(|_| it.kraft_controller().is_some()) else { return };
    let holders = holders(it);
    // ZooKeeper's controller does not know which topics the quorum has deleted, and a broker in ZooKeeper mode keeps their folders.
    for id in image.cluster.brokers().filter(|it| it.fenced).map(|it| it.id) {
        let text = "it does not run, and may have folders of topics that were deleted since. If it does not start before the controllers \
                    stop, delete those folders. Otherwise new topics with these names do not work there";
        findings.add(Warning, &format!("broker {id}"), text);
    }
    for id in holders {
        let is_back =
            image.cluster.broker(id).is_some_and(|it| it.is_migrating_zk_broker && !it.fenced);
        if !is_back || !it.zookeeper.brokers.contains_key(&id) {
            let text = "it has replicas, and does not run in ZooKeeper mode yet. Start it with the settings of the migration. \
                        To go back without it, make sure that it is stopped, and name it in --lost-brokers";
            findings.add(
                if lost.contains(&id) { Warning } else { Wait },
                &format!("broker {id}"),
                text,
            );
        }
    }
}

fn what_stays_behind(it: &Observation<'_>, findings: &mut Findings) {
    let lost = it.image().map(quorum_rules::without_place_in_zookeeper).unwrap_or_default();
    if !lost.is_empty() {
        let text = format!("ZooKeeper cannot store {}. The rollback loses that", listed(&lost));
        findings.add(Warning, QUORUM, text);
    }
    let unknown = it.image().map(quorum_rules::topic_settings_of_kafka_4).unwrap_or_default();
    if !unknown.is_empty() {
        let text = format!(
            "Kafka 3.9 does not know {}. After the rollback, it refuses other changes of such a topic's settings. Delete them first",
            listed(&unknown)
        );
        findings.add(Warning, QUORUM, text);
    }
    let has_raised_epochs = it.image().is_some_and(|image| {
        let mut all = image.topics.iter_by_id().flat_map(|it| image.topics.partitions(it.id));
        all.any(|(_, it)| it.partition_epoch() >= RAISED_EPOCH)
    });
    if has_raised_epochs {
        let text = "it was restored or recovered, and ZooKeeper cannot store its partition epochs. After the rollback, a broker \
                    ignores new leaders until it has restarted. So do not delay the last restart of the brokers";
        findings.add(Warning, QUORUM, text);
    }
}

/// A broker takes over, and then the brokers lose the settings of the migration.
fn after_the_transaction(it: &Observation<'_>, findings: &mut Findings) -> RollbackStep {
    broker_rules::silent_brokers(it, findings);
    let is_starting = |id: &&NodeId| it.reports.silent.contains(id) || !it.brokers.contains_key(id);
    for id in it.zookeeper.brokers.keys().filter(is_starting) {
        findings.add(Wait, &format!("broker {id}"), "it does not respond yet");
    }
    let with_flag = it.settings().filter(|(_, settings)| value(settings, FLAG) == "true");
    let with_flag: Vec<NodeId> = with_flag.map(|(id, _)| id).collect();
    if with_flag.is_empty() {
        return RollbackStep::Done;
    }
    RollbackStep::Operator(format!(
        "restart broker(s) {} without the settings of the migration, one after the other",
        list(&with_flag)
    ))
}

/// The highest epoch that a controller has written, or that the quorum may have written since ZooKeeper was read.
fn highest_epoch(state: &ClusterState) -> i32 {
    let of_quorum = state.controller.and_then(|it| it.kraft_epoch);
    [state.controller_epoch, of_quorum]
        .into_iter()
        .flatten()
        .fold(state.highest_state_epoch(), i32::max)
}

/// The transaction that makes a broker the controller, and removes what would harm the next attempt; empty if nothing is left
/// to do. Each operation has the version that was read. Every controller that takes charge changes `/controller_epoch`, and
/// every write of a quorum changes `/migration`, so the transaction fails after either.
pub fn rollback_writes(state: &ClusterState) -> Vec<Write> {
    let version = |path| state.versions.get(path).copied();
    let check =
        |path: &'static str| Some(Write::Check { path: path.to_owned(), version: version(path)? });
    let delete = |path: &'static str| {
        Some(Write::Delete { path: path.to_owned(), version: Some(version(path)?) })
    };
    let (Some(epoch), Some(epoch_version)) =
        (state.controller_epoch, version(path::CONTROLLER_EPOCH))
    else {
        return Vec::new();
    };
    let is_kraft = state.controller.is_some_and(|it| it.kraft_epoch.is_some());
    let writes = if is_kraft || state.highest_state_epoch() > epoch {
        let raise = Write::Set {
            path: path::CONTROLLER_EPOCH.to_owned(),
            data: highest_epoch(state).saturating_add(1).to_string().into_bytes(),
            version: Some(epoch_version),
        };
        vec![
            check(path::CLUSTER_ID),
            Some(raise),
            delete(path::MIGRATION),
            delete(path::CONTROLLER),
        ]
    } else if state.migration.is_some() {
        vec![check(path::CLUSTER_ID), check(path::CONTROLLER_EPOCH), delete(path::MIGRATION)]
    } else {
        Vec::new()
    };
    writes.into_iter().flatten().collect()
}
