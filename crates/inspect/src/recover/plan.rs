//! Plans a recovery: chooses the log, the voters and the epoch, and lists the reasons against it.

use super::bump::CounterBumps;
use super::directories::{check_distinct, check_is_controller, read_all};
use super::losses::{losses, skipped_files};
use super::old_copies::why_outdated;
use super::other_logs::compare;
use crate::behind_damage::is_interrupted;
use crate::finding::{Kind, Severity};
use crate::inspection::Inspection;
use crate::vote::same_replica;
use quorate_base::{
    Attempt, Epoch, NodeId, Offset, OffsetAndEpoch, RECOVERY_EPOCH_GAP, RECOVERY_EPOCH_MARGIN,
    ReplicaKey,
};
use quorate_protocol::control::{Voter, VoterEndpoint};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// A new address of a voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndpointChange {
    /// The voter's id.
    pub id: NodeId,
    /// The listener's name. `None` keeps the voters' only one.
    pub name: Option<String>,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// The options of a recovery.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Request {
    /// The remaining log directories, one per node.
    pub directories: Vec<PathBuf>,
    /// The directory of the node that becomes the leader. `None` chooses the voter with the best log.
    pub target: Option<PathBuf>,
    /// The ids of the new voters. `None` means only the target, or all voters if only addresses change.
    pub voters: Option<Vec<NodeId>>,
    /// New addresses.
    pub endpoints: Vec<EndpointChange>,
    /// Continue even if the directories are a majority. They may be older copies of the voters' disks.
    pub ignore_majority: bool,
    /// Brokers that lack records, although the kept log may count them as in sync.
    pub stale_brokers: Vec<NodeId>,
    /// This attempt. Its numbers are higher than those of earlier ones.
    pub attempt: Attempt,
}

/// A remaining directory.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The directory.
    pub directory: PathBuf,
    /// Its content. The files of other directories may stand in for damaged parts of the log.
    pub inspection: Inspection,
    /// The end of its log, as `fsck` shows it.
    pub(super) own_end: OffsetAndEpoch,
    /// The size of its segments, with what follows any damage.
    pub(super) own_bytes: u64,
    /// The node id and the directory id.
    pub key: ReplicaKey,
    /// Whether the node is a voter, according to the best log.
    pub is_voter: bool,
    /// Whether it is a voter only by its own log, and loses nothing. An interrupted recovery may have removed it without marking it.
    pub(super) is_former_voter: bool,
    /// If the directory is older than the node's last one: the offset up to which other directories know that it had records.
    pub(super) had: Option<Offset>,
    /// The process that uses the directory, if any.
    pub(super) holder: Option<String>,
    /// Whether it is [`Request::target`].
    pub(super) is_requested_target: bool,
}

impl Candidate {
    /// The files of other directories that stand in for damaged parts of this log.
    pub fn borrowed_files(&self) -> BTreeSet<&PathBuf> {
        let log = &self.inspection.log;
        let all =
            log.segments.iter().map(|it| &it.path).chain(log.snapshots.iter().map(|it| &it.path));
        all.filter(|it| it.parent() != self.inspection.metadata_dir.as_deref()).collect()
    }

    fn is_empty(&self) -> bool {
        self.inspection.log_end().offset == 0
    }

    /// The offset up to which this node saw the other one acknowledge records, if the other's log lacks some of them. A candidate
    /// in an election applies the same rule.
    pub(super) fn knows_more_of(&self, other: &Candidate) -> Option<Offset> {
        let had = *self.inspection.acknowledged.get(&other.key.id)?;
        let epoch = self.inspection.log.epochs.iter().rfind(|it| it.start_offset < had);
        let end = other.inspection.log_end();
        (end.offset < had || epoch.is_some_and(|it| end.epoch < it.epoch)).then_some(had)
    }

    /// The epoch of a recovered quorum that this voter refused to follow, because the quorum lacked committed records.
    /// The voter takes no part in elections until the log in this directory is recovered too.
    fn refused_recovery(&self) -> Option<Epoch> {
        let last = self.inspection.log_end().epoch;
        let refused = self.inspection.refused_recovery;
        refused.filter(|it| self.is_voter && it.saturating_sub(last) >= RECOVERY_EPOCH_GAP)
    }
}

/// The new voters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NewVoters {
    /// `kraft.version` 0: the nodes' configuration lists the voters. Only the vote is written.
    Static(Vec<NodeId>),
    /// `kraft.version` 1: a voter set is appended to the log.
    Dynamic {
        /// The finalized `kraft.version`.
        kraft_version: i16,
        /// The voters.
        voters: Vec<Voter>,
    },
}

impl NewVoters {
    /// Their ids, in ascending order.
    pub fn ids(&self) -> Vec<NodeId> {
        match self {
            NewVoters::Static(ids) => ids.clone(),
            NewVoters::Dynamic { voters, .. } => crate::voter_ids(voters),
        }
    }
}

/// A reason against the recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// A process uses the directory.
    InUse { directory: PathBuf, holder: String },
    /// The best log cannot be replayed to its end.
    NotReplayable { directory: PathBuf, why: String },
    /// Two logs have different records at the same offset and epoch, so they belong to two quorums. Offsets and epochs
    /// do not show which of them is the right one.
    NotCopies { one: PathBuf, other: PathBuf, at: OffsetAndEpoch },
    /// No batch of two logs can be compared, but their voters or their lengths show that neither continues the other.
    NotRelated { one: PathBuf, other: PathBuf },
    /// The best log was recovered or restored without this voter, and may lack its committed records. Only the operator
    /// knows which side is right.
    BothSides { recovered: PathBuf, left_behind: PathBuf },
    /// The directories are a majority of the voters, so the controllers only need to start.
    MajorityAvailable { here: Vec<NodeId>, of: usize },
    /// Records may be lost, and the operator has not accepted that.
    DataLossNotAccepted { here: usize, needed: usize },
}

/// The plan of a recovery.
#[derive(Clone, Debug)]
pub struct Plan {
    /// All directories, the one with the best log first.
    pub candidates: Vec<Candidate>,
    /// The directory whose log is kept, as an index into `candidates`.
    pub source: usize,
    /// The directory that is written, as an index into `candidates`.
    pub target: usize,
    /// The old voters, according to the best log.
    pub old_voters: Vec<ReplicaKey>,
    /// The new voters.
    pub new_voters: NewVoters,
    /// The old voters' addresses, with their ids.
    pub old_addresses: Vec<(NodeId, String)>,
    /// The new epoch.
    pub epoch: Epoch,
    /// See [`Request::attempt`].
    pub attempt: Attempt,
    /// See [`Request::stale_brokers`].
    pub stale_brokers: Vec<NodeId>,
    /// The end of the kept log.
    pub end: OffsetAndEpoch,
    /// The parts of the kept directory that are left out because they are damaged.
    pub skipped_files: Vec<String>,
    /// The epoch of an earlier recovery that this one undoes, because these voters refused to follow it.
    pub undoes: Option<Epoch>,
    /// What may be lost, as text. Empty if nothing can be lost.
    pub may_lose: Vec<String>,
    /// The reasons against the recovery.
    pub refusals: Vec<Refusal>,
}

/// Why there is no plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// The options contradict each other or the directories.
    #[error("{0}")]
    Wrong(String),
    /// There is no log to recover from.
    #[error(
        "none of the directories holds a log that can be recovered. Add those of the brokers, which have the metadata log too, or use `quorate restore` with a backup.\n{0}"
    )]
    NothingThere(String),
}

impl Plan {
    /// The directory that is written.
    pub fn target(&self) -> &Candidate {
        &self.candidates[self.target]
    }

    /// The directory whose log is kept.
    pub fn source(&self) -> &Candidate {
        &self.candidates[self.source]
    }

    /// The raised numbers, because brokers may have seen more than the kept log contains. `None` if nothing can be
    /// lost.
    pub fn raise(&self) -> Option<CounterBumps> {
        let image =
            self.source().inspection.log.image.as_ref().filter(|_| !self.may_lose.is_empty());
        image.map(|it| CounterBumps::of(&it.image, self.attempt))
    }

    /// The directories of the other voters that stay. They get the new log and epoch too.
    pub fn others(&self) -> impl Iterator<Item = &Candidate> {
        self.other_voters().filter(|it| self.stays(it))
    }

    /// The directories of the voters that are removed. They keep their epoch: their logs have the old voters, so they could lead the
    /// new one too. They are marked as left behind by this recovery instead.
    pub fn removed(&self) -> impl Iterator<Item = &Candidate> {
        self.other_voters().filter(|it| !self.stays(it))
    }

    /// The directories that are copied before they are changed.
    pub(super) fn changed(&self) -> impl Iterator<Item = &Candidate> {
        std::iter::once(self.target()).chain(self.other_voters())
    }

    fn stays(&self, it: &Candidate) -> bool {
        it.is_voter
            && it.key.id != self.target().key.id
            && self.new_voters.ids().contains(&it.key.id)
    }

    pub(super) fn other_voters(&self) -> impl Iterator<Item = &Candidate> {
        let target = self.target;
        let others = self.candidates.iter().enumerate().filter(move |(i, _)| *i != target);
        // A voter with an empty disk has no vote to protect. With a vote file, it would count as a voter that has lost
        // nothing.
        others.map(|(_, it)| it).filter(|it| (it.is_voter || it.is_former_voter) && !it.is_empty())
    }
}

/// Inspects the directories and makes a plan. It changes nothing.
pub fn plan(request: &Request) -> Result<Plan, PlanError> {
    decide(request, read_all(request)?)
}

/// Makes the plan from the inspected directories, without reading files again.
fn decide(request: &Request, mut candidates: Vec<Candidate>) -> Result<Plan, PlanError> {
    let rank = |it: &Candidate| {
        (
            it.inspection.log_end(),
            it.inspection.log.image.is_some(),
            it.own_end == it.inspection.log_end() && !has_damage(&it.inspection),
            !is_interrupted(&it.inspection),
        )
    };
    candidates.sort_by_key(|it| std::cmp::Reverse(rank(it)));
    let best = &candidates[0].inspection;
    let (old_voters, are_guessed) = (old_voters(best), voters_are_guessed(best));
    for it in &mut candidates {
        it.is_voter = old_voters.iter().any(|voter| same_replica(*voter, it.key))
            && (!are_guessed || lists_itself(&it.inspection));
    }
    let target = pick_target(request, &candidates)?;
    // If the target's log is as good as the best one, use it. Then no log has to be copied.
    let source = match rank(&candidates[target]) == rank(&candidates[0]) {
        true => target,
        false => 0,
    };
    let kept = &candidates[source].inspection;
    let here = whole_voters(&candidates);
    let has_majority = here.len() > old_voters.len() / 2;
    let undoes = candidates.iter().filter_map(Candidate::refused_recovery).max();
    let undoes = undoes.filter(|_| has_majority);
    let stay: Vec<NodeId> = match (has_majority, request.endpoints.is_empty(), undoes) {
        // Only addresses change.
        (true, false, _) => old_voters.iter().map(|key| key.id).collect(),
        (true, true, Some(_)) => here.iter().copied().chain([candidates[target].key.id]).collect(),
        _ => vec![candidates[target].key.id],
    };
    check_is_controller(&candidates[target], kept)?;
    let new_voters = pick_voters(request, &candidates[target], kept, stay)?;
    if let NewVoters::Dynamic { voters, .. } = &new_voters {
        for change in &request.endpoints {
            let has_address = |it: &&Voter| {
                it.endpoints
                    .iter()
                    .any(|it| it.host == change.host.as_str() && it.port == change.port)
            };
            if let Some(other) = voters.iter().filter(has_address).find(|it| it.key.id != change.id)
            {
                return Err(PlanError::Wrong(format!(
                    "--set-endpoint gives voter {} the address that voter {} keeps: {}:{}",
                    change.id, other.key.id, change.host, change.port
                )));
            }
        }
    }
    let has_directory = |id: &&NodeId| {
        let gets_log = |it: &Candidate| it.key.id == **id && it.is_voter && !it.is_empty();
        candidates.iter().any(gets_log) || **id == candidates[target].key.id
    };
    let ids = new_voters.ids();
    let can_elect = ids.iter().filter(has_directory).count() > ids.len() / 2;
    if !(has_majority && can_elect)
        && let Some(absent) = request.voters.iter().flatten().find(|id| !has_directory(id))
    {
        return Err(PlanError::Wrong(format!(
            "--voters names node {absent}, but not its directory, or an empty one. If that node has its old log, it will not follow the recovered one, \
             and there may be no leader. Name its directory too, or recover without it: it can be added again when there is a \
             leader, with `quorate quorum replace-controller`"
        )));
    }
    let mut plan = Plan {
        source,
        target,
        old_addresses: addresses(kept),
        epoch: new_epoch(&candidates, request.attempt)?,
        attempt: request.attempt,
        stale_brokers: request.stale_brokers.clone(),
        end: kept.log_end(),
        skipped_files: skipped_files(kept),
        undoes,
        may_lose: Vec::new(),
        refusals: Vec::new(),
        old_voters,
        new_voters,
        candidates,
    };
    check_distinct(&plan)?;
    judge(request, &mut plan);
    Ok(plan)
}

/// The voters according to the log. In a static quorum they have no directory ids.
pub(super) fn old_voters(best: &Inspection) -> Vec<ReplicaKey> {
    if let Some(dynamic) = &best.log.voters {
        return dynamic.voters.iter().map(|voter| voter.key).collect();
    }
    let listed = best.vote.static_voters().map(<[NodeId]>::to_vec);
    let logged = best.log.leader.as_ref().map(|it| it.voters.clone());
    // A snapshot has no list. Some registered controllers may be no voters, but too many only make a majority harder to show.
    let with_registered = |listed: Vec<NodeId>| {
        let registered = best.log.image.iter().flat_map(|it| it.image.cluster.controllers());
        Vec::from_iter(BTreeSet::from_iter(registered.map(|it| it.id).chain(listed)))
    };
    let ids = match voters_are_guessed(best) {
        true => listed.map(with_registered),
        // A broker has only the list of its own configuration, and any one voter in it is enough to find the leader.
        false => listed.filter(|_| lists_itself(best)).or(logged),
    };
    let ids = ids.unwrap_or_else(|| best.acknowledged.keys().copied().collect());
    let key = |id| ReplicaKey { id, directory_id: None };
    ids.into_iter().map(key).collect()
}

/// Whether neither the log nor the node's own list has the voters.
fn voters_are_guessed(it: &Inspection) -> bool {
    it.log.voters.is_none() && it.log.leader.is_none() && !lists_itself(it)
}

/// False if the directory has a list of static voters without its own node.
fn lists_itself(it: &Inspection) -> bool {
    it.meta().zip(it.vote.static_voters()).is_none_or(|(meta, ids)| ids.contains(&meta.node_id))
}

fn pick_target(request: &Request, candidates: &[Candidate]) -> Result<usize, PlanError> {
    let found = match &request.target {
        Some(_) => candidates.iter().position(|it| it.is_requested_target),
        None => candidates.iter().position(|it| it.is_voter),
    };
    found.ok_or_else(|| {
        PlanError::Wrong(
            "none of the directories is a voter's: name with --target the formatted directory of \
             the controller that is to go on (its log is replaced by the best one)"
                .to_owned(),
        )
    })
}

fn pick_voters(
    request: &Request,
    target: &Candidate,
    kept: &Inspection,
    default: Vec<NodeId>,
) -> Result<NewVoters, PlanError> {
    let wrong = |why: String| Err(PlanError::Wrong(why));
    let ids = request.voters.clone().unwrap_or(default);
    let ids: BTreeSet<NodeId> = ids.into_iter().collect();
    if !ids.contains(&target.key.id) {
        return wrong(format!("the new voters must include node {}, the target", target.key.id));
    }
    let kraft_version = kept.log.kraft_version;
    if kraft_version < 1 {
        if !request.endpoints.is_empty() {
            return wrong(
                "this quorum is static (kraft.version 0): addresses are in \
                 controller.quorum.voters of every node, change them there"
                    .to_owned(),
            );
        }
        return Ok(NewVoters::Static(ids.into_iter().collect()));
    }
    let known = kept.log.voters.as_ref().map(|it| it.voters.as_slice()).unwrap_or_default();
    let mut voters = Vec::new();
    for id in ids.iter().copied() {
        let mut voter = match known.iter().find(|voter| voter.key.id == id) {
            Some(voter) => voter.clone(),
            None if id == target.key.id => Voter {
                key: target.key,
                endpoints: Vec::new(),
                min_kraft_version: 0,
                max_kraft_version: kraft_version,
            },
            None => {
                return wrong(format!(
                    "node {id} was no voter; add it when there is a leader. If the best log is that of a mistaken recovery, leave its directory out"
                ));
            }
        };
        if id == target.key.id {
            if target.key.directory_id.is_none() {
                return wrong(format!(
                    "{} has no directory.id, which a voter of a dynamic quorum needs",
                    target.directory.display()
                ));
            }
            voter.key = target.key;
        }
        if let Some(change) = request.endpoints.iter().find(|it| it.id == id) {
            let used: BTreeSet<&str> =
                known.iter().flat_map(|it| &it.endpoints).map(|it| it.name.as_str()).collect();
            let name = listener_name(&used, change)?;
            let is_used = |name: &String| used.iter().any(|it| it.eq_ignore_ascii_case(name));
            let keeps_name = |it: &NodeId| {
                !request.endpoints.iter().any(|other| other.id == *it && other.name == name)
            };
            if let Some(name) = name.as_ref().filter(|it| !used.is_empty() && !is_used(it))
                && let Some(other) = ids.iter().find(|it| keeps_name(it))
            {
                return wrong(format!(
                    "--set-endpoint gives voter {id} the listener {name}, but voter {other} does not get it, so they cannot call \
                     each other. The voters have used {used:?}. Leave the name out, or give the new one to all voters"
                ));
            }
            let (host, port) = (change.host.clone(), change.port);
            let name = name.unwrap_or_else(|| "CONTROLLER".to_owned());
            voter.endpoints = vec![VoterEndpoint { name, host, port }];
        }
        if voter.endpoints.is_empty() {
            return wrong(format!(
                "nobody knows where node {id} listens: say it with --set-endpoint {id}=HOST:PORT"
            ));
        }
        voters.push(voter);
    }
    if let Some(stray) =
        request.endpoints.iter().find(|it| voters.iter().all(|v| v.key.id != it.id))
    {
        return wrong(format!("--set-endpoint names node {}, which is to be no voter", stray.id));
    }
    Ok(NewVoters::Dynamic { kraft_version, voters })
}

/// The listener that gets a new address. A voter set does not show which of several the controllers call.
fn listener_name(
    names: &BTreeSet<&str>,
    change: &EndpointChange,
) -> Result<Option<String>, PlanError> {
    if change.name.is_none() && names.len() > 1 {
        return Err(PlanError::Wrong(format!(
            "the voters have the listeners {names:?}. Use --set-endpoint {}=NAME://{}, with the first name in \
             controller.listener.names",
            change.id,
            quorate_client::host_port(&change.host, change.port)
        )));
    }
    Ok(change.name.as_deref().or(names.first().copied()).map(str::to_owned))
}

fn addresses(kept: &Inspection) -> Vec<(NodeId, String)> {
    let voters = kept.log.voters.as_ref().map(|it| it.voters.as_slice()).unwrap_or_default();
    let of = |voter: &Voter| {
        let id = voter.key.id;
        let at = |it: &VoterEndpoint| (id, quorate_client::host_port(&it.host, i32::from(it.port)));
        voter.endpoints.iter().map(at).collect::<Vec<_>>()
    };
    voters.iter().flat_map(of).collect()
}

/// Voters know a recovery by its epoch. Two recoveries may begin at the same high epoch, so the margin depends on the time: the result
/// is the attempt's own epoch, plus a multiple of the gap.
fn new_epoch(candidates: &[Candidate], attempt: Attempt) -> Result<Epoch, PlanError> {
    let highest = candidates.iter().map(|it| it.inspection.epoch()).max().unwrap_or(0);
    let own = attempt.leader_epoch().saturating_sub(highest).rem_euclid(RECOVERY_EPOCH_GAP);
    attempt.epoch(highest, RECOVERY_EPOCH_MARGIN + own).ok_or_else(|| {
        PlanError::Wrong(format!("epoch {highest} is too close to the largest possible"))
    })
}

fn judge(request: &Request, plan: &mut Plan) {
    for it in &plan.candidates {
        if let Some(holder) = it.holder.clone() {
            let directory = it.directory.clone();
            plan.refusals.push(Refusal::InUse { directory, holder });
        }
    }
    let source = plan.source();
    let replayed = source.inspection.log.image.as_ref().map(|it| it.at.offset);
    if replayed != Some(plan.end.offset) {
        let broken =
            source.inspection.findings.iter().filter(|it| it.severity() == Severity::Problem);
        let broken: Vec<String> =
            broken.map(|it| format!("{} ({})", it.kind.text().what, it.place)).collect();
        let directory = source.directory.clone();
        plan.refusals.push(Refusal::NotReplayable { directory, why: broken.join("; ") });
    }
    let here = whole_voters(&plan.candidates);
    let needed = plan.old_voters.len() / 2 + 1;
    let has_majority = here.len() >= needed;
    let need_only_start = has_majority && request.endpoints.is_empty() && plan.undoes.is_none();
    let outdated = why_outdated(plan);
    if need_only_start && !request.ignore_majority && outdated.is_none() {
        let (here, of) = (here.iter().copied().collect(), plan.old_voters.len());
        plan.refusals.push(Refusal::MajorityAvailable { here, of });
    }
    plan.may_lose.extend(outdated);
    if has_majority && request.ignore_majority {
        plan.may_lose.push(
            "if one of these directories is an older copy of the voter's disk: every change since that copy was made"
                .to_owned(),
        );
    }
    if let Some(epoch) = plan.undoes {
        plan.may_lose.push(format!(
            "every change that the quorum made after it was recovered in epoch {epoch}, without these voters"
        ));
    }
    if !has_majority {
        plan.may_lose = losses(plan, &here);
        plan.refusals.push(Refusal::DataLossNotAccepted { here: here.len(), needed });
    }
    compare(plan);
}

/// The voters whose directories have everything that they ever acknowledged. If they are a majority, nothing committed
/// is lost.
fn whole_voters(candidates: &[Candidate]) -> BTreeSet<NodeId> {
    let whole = candidates.iter().filter(|it| it.is_voter && is_whole(it));
    whole.map(|it| it.key.id).collect()
}

/// Whether the directory has everything that the node ever acknowledged, as far as all the files show. Another directory
/// has a log with records, so an empty one is a new disk.
pub(super) fn is_whole(it: &Candidate) -> bool {
    if it.is_empty()
        || it.had.is_some()
        || it.own_end != it.inspection.log_end()
        || it.inspection.has_only_log()
        || it.inspection.has_lost_segments()
        || it.inspection.log.image.is_none()
        || it.inspection.log_end().offset < it.inspection.committed_end()
    {
        return false;
    }
    // Its disk was replaced, and it has not caught up since.
    if it.inspection.is_recovering() {
        return false;
    }
    !has_damage(&it.inspection)
}

/// Whether the log has more damage than a crash leaves.
fn has_damage(found: &Inspection) -> bool {
    let lost = |kind: &Kind| {
        !matches!(kind, Kind::TornTail { .. }) && kind.text().severity == Severity::Problem
    };
    found.log.damaged.is_some() && found.findings.iter().any(|it| lost(&it.kind))
}
