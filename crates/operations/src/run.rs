//! The next step of the operation that runs.

use crate::clean_up::late_moves;
use crate::cluster::TopicPartition;
use crate::cordon::update_cordons;
use crate::decide::{Decision, change, give_up, go_on};
use crate::digest;
use crate::disks::{between_directories, lost_copy};
use crate::ending::{STOPPED, fail, finish, names, stop};
use crate::mutant::mutated;
use crate::outdated::{is_moved_by_others, is_reached, is_same_set};
use crate::own_topics::is_own_topic;
use crate::pacing::{election, moves_to_start, without_room};
use crate::rebuild::{check_new_copy, danger, given_up, next_replicas};
use crate::record::{KafkaRequest, Operation, OperationPhase, RequestedMove};
use crate::replacement::{NoTarget, Replacements};
use crate::task::{Phase, TaskId};
use crate::throttles::set_throttles;
use crate::view::{Goal, View};
use crate::waiting::note_waiting;
use quorate_balancer::Request;
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Requests in one record.
pub(crate) const REQUESTS_MAX: usize = 1000;

/// What an operator can do about partitions without a leader.
const WITHOUT_LEADER: &str = "Start the brokers that have their replicas, with all their disks, then request a new plan. If a disk is \
     lost for good, elect another replica, which may lack the last records: quorate elect --lost-brokers ID \
     --topic TOPIC --partition NUMBER. Do not start the broker without its data before that: \
     it would lead with empty logs, and the other replicas would delete their records.";

/// What an operation wants for each partition.
pub(crate) type Goals<'a> = BTreeMap<&'a TopicPartition, Goal<'a>>;

/// Chooses the next step of an operation.
pub(crate) fn step(view: &View<'_>, id: TaskId, before: &Operation, decision: &mut Decision) {
    let mut operation = before.clone();
    let goals = view.goals(before);
    count_progress(view, &goals, &mut operation);
    let progress = operation.clone();
    if operation.phase == OperationPhase::Stopping {
        stop(view, id, &goals, &mut operation, decision);
    } else {
        let stops = match mutated!(view.settings, StopsAny) {
            true => !view.contents.stops.is_empty(),
            false => view.contents.stops.contains(&id),
        };
        if stops {
            operation.phase = OperationPhase::Stopping;
            operation.activity = Phase::Stopping;
            operation.reason = STOPPED.to_owned();
            operation.partitions_cancelled = count_begun(view, &goals);
        } else {
            run(view, id, &goals, &mut operation, decision);
            note_waiting(view, id, &goals, &mut operation);
        }
    }
    // Progress alone is written with the next heartbeat.
    if operation != progress || !decision.owner.next.is_empty() {
        decision.operations.push((id, operation));
    } else if progress != *before {
        decision.progress = Some((id, progress));
    }
}

/// Counts the partitions that are done. Numbers never decrease.
fn count_progress(view: &View<'_>, goals: &Goals<'_>, operation: &mut Operation) {
    let done = goals.iter().filter(|(partition, goal)| is_done(view, partition, goal));
    let (count, bytes) = done.fold((0, 0u64), |(count, bytes), (_, goal)| {
        (count + 1, bytes.saturating_add(goal.planned.map_or(0, |it| it.bytes)))
    });
    if count > operation.partitions_done {
        (operation.partitions_done, operation.progress_ms) = (count, view.wall_ms);
    }
    operation.bytes_done = operation.bytes_done.max(bytes);
}

/// Counts the partitions whose move was requested, and is not done.
fn count_begun(view: &View<'_>, goals: &Goals<'_>) -> u64 {
    let is_begun = |(partition, goal): &(&&TopicPartition, &Goal<'_>)| {
        let is_requested = view.requests_for(partition).any(|it| it.to == *goal.to);
        let is_copying = view.partition(partition).is_some_and(|state| {
            goal.directories().any(|(id, path)| state.next_directories.get(id) == Some(path))
        });
        (is_requested || is_copying) && !is_done(view, partition, goal)
    };
    goals.iter().filter(is_begun).count() as u64
}

/// Whether all data of the partition is where it must be in the end: on its brokers, and in their log directories.
fn is_done(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> bool {
    let has_directories = view.partition(partition).is_some_and(|state| {
        goal.directories().all(|(id, path)| state.directories.get(id) == Some(path))
    });
    has_directories && is_placed(view, partition, goal)
}

/// Whether the partition has the replicas that it must have in the end, and does not move.
fn is_placed(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> bool {
    goal.next().is_none() && has_replicas(view, partition, goal)
}

/// Whether the partition has the replicas that it must have now, and does not move.
pub(crate) fn has_replicas(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> bool {
    view.partition(partition).is_some_and(|it| it.target.is_none() && it.replicas == *goal.to)
}

fn run(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) {
    let removed: BTreeSet<NodeId> = view.removed_brokers(id).iter().copied().collect();
    let moves = view.contents.moves_of(operation.proposal);
    if operation.digest.is_some() && operation.digest != moves.map(digest::of_moves) {
        let reason = "The records of its plan were changed or deleted. Request a new plan.";
        return fail(operation, reason.to_owned());
    }
    let mut replacements = Replacements::new(view, id, operation.proposal, goals);
    if adapt(view, goals, &removed, &mut replacements, operation) {
        return;
    }
    if let Some(reason) = lost_copy(view, goals) {
        return fail(operation, reason);
    }
    if avoid_full_brokers(view, goals, &removed, &mut replacements, operation) {
        return;
    }
    // A removal first frees the topics that the balancer itself needs, also if they came to the broker after the plan.
    let changed = operation.changed.len();
    is_empty(view, goals, &removed, &mut replacements, operation, is_own_topic);
    if operation.changed.len() != changed || operation.phase != OperationPhase::Running {
        return;
    }
    let trusts = mutated!(view.settings, TrustsResponses);
    let is_open = |partition: &TopicPartition, goal: &Goal<'_>| {
        let sent = trusts && view.requests_for(partition).any(|it| it.to == *goal.to);
        !is_placed(view, partition, goal) && !sent && !view.lost.partitions.contains(partition)
    };
    let mut open: Vec<_> = goals.iter().filter(|(it, goal)| is_open(it, goal)).collect();
    if open.iter().any(|(it, _)| is_own_topic(it)) {
        open.retain(|(it, _)| is_own_topic(it));
    }
    if !open.is_empty() {
        // The limit may have changed since these moves began.
        if let Err(reason) = set_throttles(view, id, goals, decision) {
            return fail(operation, reason);
        }
        if !decision.owner.next.iter().any(|it| view.refused.delays_moves(it)) {
            decision.owner.next.extend(moves_to_start(view, id, &open));
        }
        update_cordons(view, id, &mut decision.owner);
        if !decision.owner.next.is_empty() {
            operation.activity = Phase::BrokerMoves;
            return;
        }
    }
    decision.owner.next = late_moves(view, goals);
    decision.owner.next.retain(|it| view.refusal(it).is_none());
    if !decision.owner.next.is_empty() || !open.is_empty() {
        return;
    }
    if between_directories(view, id, goals, operation, decision)
        || elect_leaders(view, id, goals, operation, decision)
    {
        return;
    }
    let is_empty =
        trusts || is_empty(view, goals, &removed, &mut replacements, operation, |_| true);
    if operation.phase == OperationPhase::Running {
        update_cordons(view, id, &mut decision.owner);
    }
    if !is_empty || !decision.owner.next.is_empty() {
        return;
    }
    let exists = removed.iter().any(|id| view.cluster.brokers.contains_key(id));
    let waits = exists && !view.may_complete_removal;
    if !waits || mutated!(view.settings, CompletesRemovalAtOnce) {
        let failure = stranded(view, goals, &removed)
            .or_else(|| given_up(view, operation))
            // A removal has reached its goal when its brokers are empty.
            .or_else(|| refused(view, id, goals, operation).filter(|_| removed.is_empty()))
            .or_else(|| still_offline(view, operation));
        match failure {
            Some(reason) => fail(operation, reason),
            None => finish(view, OperationPhase::Completed, operation, decision),
        }
    }
}

/// Names the partitions that must move and cannot, because they have no leader. `None`: there are none.
fn stranded(view: &View<'_>, goals: &Goals<'_>, removed: &BTreeSet<NodeId>) -> Option<String> {
    let must_move = |partition: &&TopicPartition| {
        let replicas = view.partition(partition).map(|it| it.replicas.as_slice());
        goals.get(partition).is_some_and(|goal| !is_placed(view, partition, goal))
            || replicas.unwrap_or_default().iter().any(|id| removed.contains(id))
    };
    let stranded: Vec<&TopicPartition> = view.lost.partitions.iter().filter(must_move).collect();
    (!stranded.is_empty()).then(|| {
        format!(
            "No broker leads {}, so their data cannot be copied. All other moves are done. {WITHOUT_LEADER}",
            names(&stranded)
        )
    })
}

/// Names the partitions that still have offline replicas, after a plan that could repair only a part. `None`: there are none.
fn still_offline(view: &View<'_>, operation: &Operation) -> Option<String> {
    let (_, proposal) = view.contents.proposals.get(&operation.proposal)?;
    let request = &proposal.call.parameters.request;
    if *request != Request::FixOffline || proposal.left_out == 0 {
        return None;
    }
    let at_rest = view.cluster.partitions.iter().filter(|(_, it)| it.target.is_none());
    let offline = at_rest.filter(|(name, it)| !is_reached(request, &name.topic, it, view.cluster));
    let offline: Vec<&TopicPartition> = offline.map(|(name, _)| name).collect();
    let leaderless = Vec::from_iter(offline.iter().filter(|it| view.is_offline(it)));
    let advice = match leaderless.is_empty() {
        true => "The notes of the plan say why. If they have no other place, add a broker, and request a new plan.".to_owned(),
        false => format!(
            "No broker leads {}. {WITHOUT_LEADER}",
            names(&leaderless)
        ),
    };
    (!offline.is_empty()).then(|| {
        format!(
            "All planned moves are done, but replicas of {} are still offline. {advice}",
            names(&offline)
        )
    })
}

/// Names the partitions that were given up, or that did not get their new leader or directory. `None`: there are none.
fn refused(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &Operation,
) -> Option<String> {
    let given_up = operation.changed.iter().filter(|it| it.has_failed);
    let given_up = given_up.map(|it| (&it.partition, it.reason.clone()));
    let demoted = view.demoted_brokers(id);
    let details = goals.iter().filter_map(|(partition, goal)| {
        let state = goal.planned.and(view.partition(partition))?;
        let directories =
            || goal.directories().filter(|(id, path)| state.directories.get(id) != Some(path));
        let moves = directories()
            .map(|(id, path)| KafkaRequest::MoveDirectory((*partition).clone(), *id, path.clone()));
        let refusal = moves.chain(election(view, partition, goal)).find_map(|it| view.refusal(&it));
        let successor =
            goal.to.first().filter(|_| state.leader.is_some_and(|id| demoted.contains(&id)));
        let dead = directories().map(|(id, _)| id).chain(successor).find(|id| view.is_lost(**id));
        let why = refusal.map(str::to_owned).or(dead.map(|id| format!("broker {id} is dead")));
        let offline = successor.filter(|id| view.has_lost_replica(partition, **id));
        let why = why.or(offline.map(|id| format!("a disk of broker {id} has failed")))?;
        Some((*partition, why))
    });
    let (partitions, reasons): (Vec<&TopicPartition>, Vec<String>) =
        given_up.chain(details).unzip();
    let why = reasons.first()?.trim_end_matches('.');
    Some(format!(
        "The plan was not executed for {}. All other moves are done. The reason for the first one: {why}.",
        names(&partitions)
    ))
}

/// Gives partitions new targets where the plan cannot be followed any more. Returns whether this step ends here: it changed or
/// ended something, or waits for a broker.
fn adapt(
    view: &View<'_>,
    goals: &Goals<'_>,
    removed: &BTreeSet<NodeId>,
    replacements: &mut Replacements<'_>,
    operation: &mut Operation,
) -> bool {
    let before = operation.changed.len();
    let has_new_target: BTreeSet<TopicPartition> =
        operation.changed.iter().map(|it| it.partition.clone()).collect();
    let mut has_changed = false;
    for (partition, goal) in goals {
        let topic_id = goal.planned.and_then(|it| it.topic_id.as_ref());
        let state = view.partition(partition);
        let Some(state) =
            state.filter(|it| topic_id.is_none_or(|id| *id == it.topic_id.to_string()))
        else {
            change(operation, partition, None, "It was deleted.".to_owned());
            has_changed = true;
            continue;
        };
        if goal.reached > 0
            && has_replicas(view, partition, goal)
            && check_new_copy(operation, partition, state)
        {
            has_changed = true;
            continue;
        }
        if is_placed(view, partition, goal) {
            continue;
        }
        if let Some(reason) = danger(view, operation, goal, state) {
            change(operation, partition, None, reason.to_owned());
            has_changed = true;
            continue;
        }
        if let Some(next) = next_replicas(view, partition, goal) {
            go_on(operation, partition, goal, next, state.leader_epoch);
            has_changed = true;
            continue;
        }
        if let Some(target) = &state.target
            && *target != *goal.to
            && !view.is_own(partition, target)
        {
            let reason = "Another administrator reassigns it.".to_owned();
            change(operation, partition, None, reason);
            has_changed = true;
            continue;
        }
        if is_moved_by_others(goal, has_new_target.contains(*partition), state) {
            let reason = "Another administrator has reassigned it.".to_owned();
            change(operation, partition, None, reason);
            has_changed = true;
            continue;
        }
        // The plan of a removal also moves replicas of dead brokers. The removal does not depend on those.
        let is_optional =
            !removed.is_empty() && !state.replicas.iter().any(|id| removed.contains(id));
        let is_offline = state.leader.is_none() && state.target.is_none();
        if is_optional && (is_offline || view.lost.partitions.contains(*partition)) {
            change(operation, partition, None, "No broker leads it.".to_owned());
            has_changed = true;
            continue;
        }
        let request = match election(view, partition, goal) {
            Some(election) if has_replicas(view, partition, goal) => election,
            _ => KafkaRequest::Move(RequestedMove {
                partition: (*partition).clone(),
                to: goal.to.to_vec(),
            }),
        };
        // Quorate and Kafka 4.4 refuse a move that names a cordoned broker, even if that broker only keeps its replica.
        let keeps_cordoned = matches!(request, KafkaRequest::Move(_))
            && goal
                .to
                .iter()
                .any(|id| replacements.is_cordoned(*id) && state.replicas.contains(id));
        let names_cordoned = view.cordon_refusal(&request);
        let for_cordon = names_cordoned.filter(|_| keeps_cordoned);
        let leaves_cordoned = for_cordon.is_some() && replacements.must_move && !is_optional;
        if let Some(why) = for_cordon.or(view.refusal(&request)).filter(|_| !leaves_cordoned) {
            has_changed = true;
            if removed.is_empty() || is_optional {
                give_up(operation, partition, format!("Kafka refuses to move it: {why}"));
                continue;
            }
            fail(operation, format!("Kafka refuses to move {partition} to {:?}: {why}", goal.to));
            return true;
        }
        let is_new = |id: &NodeId| goal.planned.is_none_or(|it| !it.from.contains(id));
        // A dead broker that only keeps its replica is not replaced, because that would copy more than the plan shows. There are
        // two exceptions: Kafka refuses a target with an unregistered broker, and removes no replica while a remaining one is out
        // of sync.
        let may_be_dead = |id: &NodeId| {
            // A dead broker does not show its cordon. Only Kafka's refusal does.
            let may_stay = view.cluster.brokers.contains_key(id)
                && !(names_cordoned.is_some() && replacements.must_move);
            goal.planned.filter(|it| it.via.is_empty()).is_some_and(|it| {
                is_same_set(&it.from, &goal.to)
                    || (it.from.contains(id) && may_stay && goal.to.len() >= it.from.len())
            })
        };
        let is_cordoned = |id: &NodeId| {
            replacements.is_cordoned(*id)
                && (leaves_cordoned || (is_new(id) && !state.replicas.contains(id)))
        };
        let unfit = |id: &NodeId| {
            (view.is_lost(*id) && !may_be_dead(id))
                || removed.contains(id)
                || (replacements.banned.contains(id) && is_new(id))
                || is_cordoned(id)
        };
        let lost: Vec<NodeId> = goal.to.iter().copied().filter(unfit).collect();
        let is_good = |id: &NodeId| goal.planned.is_some_and(|it| it.is_good_copy(*id));
        let good_leads = state.leader.is_some_and(|it| is_good(&it) && !unfit(&it));
        // A missing copy is made from the leader's, and needs no other follower.
        let grows = goal.before().is_some_and(|it| it.len() < goal.to.len());
        if lost.is_empty()
            || mutated!(view.settings, MovesToAnyBroker)
            || (good_leads && grows && lost.iter().all(is_good))
        {
            continue;
        }
        has_changed = true;
        // Replacing it would delete a good copy. It may be the last one, or the only one with the oldest records.
        if lost.iter().any(is_good) {
            let reason = format!(
                "Brokers {lost:?} are dead, and keep their replicas. Start them, check the number of replicas, and repair it again."
            );
            change(operation, partition, None, reason);
            continue;
        }
        match replacements.choose(partition, &goal.to, &lost, goal.planned) {
            Ok(to) => {
                change(
                    operation,
                    partition,
                    Some(to),
                    format!("Brokers {lost:?} are dead, removed or cordoned."),
                );
            }
            // A broker restarts. The operation continues when it is back, or ends once it is lost.
            Err(NoTarget::NotYet) => return true,
            Err(NoTarget::TooFewBrokers) if removed.is_empty() || is_optional => {
                let reason = format!(
                    "Brokers {lost:?} are dead or cordoned, and no other broker can replace them."
                );
                give_up(operation, partition, reason);
            }
            Err(NoTarget::TooFewBrokers) => {
                fail(operation, too_few_brokers(partition));
                return true;
            }
        }
    }
    has_changed || operation.changed.len() != before
}

/// Changes the moves to brokers on which no room is made any more. Returns whether there are any.
fn avoid_full_brokers(
    view: &View<'_>,
    goals: &Goals<'_>,
    removed: &BTreeSet<NodeId>,
    replacements: &mut Replacements<'_>,
    operation: &mut Operation,
) -> bool {
    let full = without_room(view, operation.proposal, goals);
    for (partition, broker) in &full {
        let reason = format!(
            "Broker {broker} may have no room: a replica that should have left it is still there."
        );
        let Some(goal) = goals.get(partition).filter(|_| replacements.must_move) else {
            change(operation, partition, None, reason);
            continue;
        };
        let mut replicas = view.partition(partition).into_iter().flat_map(|it| &it.replicas);
        match replacements.choose(partition, &goal.to, &[*broker], goal.planned) {
            Ok(to) => change(operation, partition, Some(to), reason),
            Err(NoTarget::NotYet) => {}
            // Without its goal, the partition would get a target again, and perhaps the same one.
            Err(NoTarget::TooFewBrokers) if replicas.any(|id| removed.contains(id)) => {
                fail(operation, too_few_brokers(partition));
                break;
            }
            Err(NoTarget::TooFewBrokers) => give_up(operation, partition, reason),
        }
    }
    !full.is_empty()
}

fn too_few_brokers(partition: &TopicPartition) -> String {
    format!(
        "{partition} cannot leave the removed brokers: not enough other brokers can take it. Start brokers, then repeat the request."
    )
}

/// Lets the planned replicas lead. Returns whether there is something left to do.
fn elect_leaders(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) -> bool {
    let limit = view.limits(id).leader_moves.unwrap_or(u32::MAX).max(1) as usize;
    let mut is_done = true;
    for (partition, goal) in goals {
        let elects = goal.planned.is_some_and(|it| it.elects_leader);
        let (true, Some(state), Some(first)) = (elects, view.partition(partition), goal.to.first())
        else {
            continue;
        };
        let request = KafkaRequest::ElectPreferredLeader((*partition).clone());
        let is_hopeless = view.is_lost(*first)
            || view.has_lost_replica(partition, *first)
            || view.refusal(&request).is_some();
        if state.leader.is_none_or(|leader| leader == *first) || is_hopeless {
            continue;
        }
        is_done = false;
        let can_lead = view.is_alive(*first) && state.in_sync.contains(first);
        if can_lead && decision.owner.next.len() < limit.min(REQUESTS_MAX) {
            decision.owner.next.push(request);
        }
    }
    if !is_done {
        operation.activity = Phase::LeaderMoves;
    }
    !is_done
}

/// Whether removed brokers hold none of these partitions. Those that came to them since the plan get a target.
fn is_empty(
    view: &View<'_>,
    goals: &Goals<'_>,
    removed: &BTreeSet<NodeId>,
    replacements: &mut Replacements<'_>,
    operation: &mut Operation,
    counts: impl Fn(&TopicPartition) -> bool,
) -> bool {
    if removed.is_empty() {
        return true;
    }
    let mut is_empty = true;
    for (partition, state) in view.cluster.partitions.iter().filter(|(it, _)| counts(it)) {
        let on_removed = |id: &NodeId| removed.contains(id);
        let target = state.target.as_ref().unwrap_or(&state.replicas);
        let is_on_removed = state.replicas.iter().chain(target).any(on_removed);
        if !is_on_removed || view.lost.partitions.contains(partition) {
            continue;
        }
        is_empty = false;
        // Another administrator's reassignment ends first.
        if state.target.is_some() || goals.contains_key(partition) {
            continue;
        }
        let to = match replacements.choose(partition, &state.replicas, &[], None) {
            Ok(to) => to,
            Err(NoTarget::NotYet) => continue,
            Err(NoTarget::TooFewBrokers) => {
                fail(operation, too_few_brokers(partition));
                return false;
            }
        };
        change(
            operation,
            partition,
            Some(to),
            "It was on a removed broker after the plan.".to_owned(),
        );
    }
    is_empty
}
