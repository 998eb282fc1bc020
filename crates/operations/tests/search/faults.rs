//! What must never happen.

use crate::world::{By, DISKS, DRAINED, MORTAL, Scenario, Slot, World, own_topic};
use quorate_base::NodeId;
use quorate_operations::*;
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub enum Fault {
    OtherPlanExecuted,
    /// A plan was approved although a partition of it has other replicas now.
    OutdatedPlanApproved,
    /// A move was decided although its new broker was seen to be dead or gone.
    TargetNotRunning,
    OperationForgotten,
    CompletedTooEarly,
    LeaderOrDiskForgotten,
    FinishedChanged,
    ProgressDecreased,
    RepeatedRequestRefused,
    SecondLateRequest,
    OthersMoveReplaced,
    OthersThrottleChanged,
    /// The other administrator came between the last look and the request. Kafka cannot prevent this.
    OvertakenMove,
    OvertakenThrottle,
    /// The other administrator's move has a target that the balancer requested too. Kafka cannot tell them apart.
    SameTarget,
    DrainedBrokerFilled,
    /// Kafka may put a new partition on the drained broker.
    DrainedBrokerOpen,
    StoppedAnother,
    StoppedButMoving,
    ThrottleLeft,
    NeverEnds,
}

/// Races that Kafka's protocol has.
pub const RACES: [Fault; 3] = [Fault::OvertakenMove, Fault::OvertakenThrottle, Fault::SameTarget];

/// Whether the cluster is as an operation wants it.
fn is_done(world: &World, id: TaskId, operation: &Operation) -> bool {
    let Some((_, Record::Approval(_, approval))) = world.log.get(&Key::Approval(id)) else {
        return false;
    };
    if let quorate_balancer::Request::RemoveBrokers(_) = approval.call.parameters.request {
        return !world.cluster.holds(DRAINED);
    }
    world.targets(operation).iter().all(|(partition, to)| {
        let it = &world.cluster.partitions[partition];
        it.is_foreign || it.replicas == *to
    })
}

fn can_die(scenario: &Scenario, broker: NodeId) -> bool {
    broker == MORTAL && scenario.faults.brokers + scenario.faults.disks > 0
}

/// Whether leaders and disks are as planned. Nothing is certain about a broker that may have died meanwhile.
fn has_details(scenario: &Scenario, world: &World, operation: &Operation) -> bool {
    let targets = world.targets(operation);
    world.moves(operation.proposal).iter().all(|planned| {
        let it = &world.cluster.partitions[&planned.partition];
        let is_as_planned = !it.is_foreign && targets.get(&planned.partition) == Some(&planned.to);
        let is_there = |id: &NodeId| it.on_second_disk.contains(id) || can_die(scenario, *id);
        let leads = it.leader.is_none() || it.leader == planned.to.first().copied();
        !is_as_planned
            || planned.directories.keys().all(is_there)
                && (leads || planned.to.iter().any(|id| can_die(scenario, *id)))
    })
}

/// The client has approved this plan, or it replaces one that was no longer valid, and says so.
fn is_approved(scenario: &Scenario, world: &World, proposal: TaskId) -> bool {
    let says_so = match world.log.get(&Key::Proposal(proposal)) {
        Some((_, Record::Proposal(_, it))) => {
            it.report.summary.notes.iter().any(|note| note.contains("no longer valid"))
        }
        _ => false,
    };
    !scenario.proposes
        || world.client.approved.contains(&proposal)
        || says_so && world.client.has_approved_outdated
}

/// Whether these records of the owner request a replica on a broker that is not running.
pub fn has_dead_target(world: &World, records: &[Record]) -> bool {
    let owners = records.iter().filter_map(|it| match it {
        Record::Owner(owner) => Some(owner),
        _ => None,
    });
    owners.flat_map(|it| &it.next).any(|request| match request {
        KafkaRequest::Move(it) => it.to.iter().any(|id| {
            !world.cluster.alive.contains(id)
                && !world.cluster.partitions[&it.partition].replicas.contains(id)
        }),
        _ => false,
    })
}

/// What is wrong with a record of the owner. `world` does not have it yet.
pub fn check_record(scenario: &Scenario, world: &World, record: &Record) -> Option<Fault> {
    let Record::Operation(id, new) = record else { return None };
    let old = world.operation(*id);
    if let Some(old) = old {
        if old.phase.is_final() && **new != *old {
            return Some(Fault::FinishedChanged);
        }
        if new.partitions_done < old.partitions_done || new.bytes_done < old.bytes_done {
            return Some(Fault::ProgressDecreased);
        }
    }
    // It takes its own move for that of another administrator. A repair of the internal topic counts as one.
    let is_own = |it: &ChangedTarget| {
        it.reason.contains("has reassigned it")
            && it.partition != own_topic()
            && !world.cluster.partitions[&it.partition].is_foreign
    };
    if !scenario.is_late && new.changed.iter().any(is_own) {
        return Some(Fault::OtherPlanExecuted);
    }
    if old.map(|old| old.phase) == Some(new.phase) {
        return None;
    }
    // The internal topic may be under repair. That belongs to no operation.
    let own_moves = world.cluster.partitions.iter().any(|(partition, it)| {
        // A broker that was dead completes its copy when it returns.
        let is_copying = it.copying.iter().any(|id| !can_die(scenario, *id));
        *partition != own_topic() && matches!(it.target, Some((_, By::Balancer))) || is_copying
    });
    match new.phase {
        OperationPhase::Running if !is_approved(scenario, world, new.proposal) => {
            Some(Fault::OtherPlanExecuted)
        }
        OperationPhase::Completed if !is_done(world, *id, new) => Some(Fault::CompletedTooEarly),
        OperationPhase::Completed if !has_details(scenario, world, new) => {
            Some(Fault::LeaderOrDiskForgotten)
        }
        OperationPhase::Stopping
            if new.reason.contains("client") && !world.client.stopped.contains(id) =>
        {
            Some(Fault::StoppedAnother)
        }
        OperationPhase::Stopped | OperationPhase::Failed if own_moves => {
            Some(Fault::StoppedButMoving)
        }
        // The cordon of a completed removal stays.
        OperationPhase::Completed if world.cluster.has_own(|it| !it.is_cordon()) => {
            Some(Fault::ThrottleLeft)
        }
        OperationPhase::Stopped | OperationPhase::Failed if world.cluster.has_own(|_| true) => {
            Some(Fault::ThrottleLeft)
        }
        _ => None,
    }
}

/// What is wrong with a state, whatever led to it.
pub fn check_state(scenario: &Scenario, world: &World) -> Option<Fault> {
    if world.has_dead_target {
        return Some(Fault::TargetNotRunning);
    }
    for task in world.client.completed.keys() {
        match world.operation(*task) {
            Some(operation) if operation.phase == OperationPhase::Completed => {}
            _ => return Some(Fault::FinishedChanged),
        }
    }
    let cluster = &world.cluster;
    if !world.is_drained(scenario) || cluster.has_new_broker {
        return None;
    }
    if cluster.holds(DRAINED) {
        return Some(Fault::DrainedBrokerFilled);
    }
    (cluster.can_cordon && !cluster.is_cordoned(DRAINED)).then_some(Fault::DrainedBrokerOpen)
}

/// Kafka executes requests. Returns its responses, and what was wrong with the requests.
pub fn execute(
    world: &mut World,
    requests: &[KafkaRequest],
    slot: &mut Slot,
) -> (Vec<KafkaResponse>, Option<Fault>) {
    let mut fault = None;
    let mut responses = Vec::new();
    let known = known_moves(world, slot);
    for request in requests {
        let (response, wrong) = execute_one(world, request, &known, slot.is_overtaken);
        responses.push(response);
        fault = fault.or(wrong);
    }
    // Moves may be cancelled without a record while a client waits for its stop.
    let only_cancels = requests.iter().all(|it| matches!(it, KafkaRequest::CancelMove(_)));
    if !slot.is_latest && slot.process.is_owner() && !only_cancels {
        slot.late_sends += 1;
        if slot.late_sends > 1 {
            fault = fault.or(Some(Fault::SecondLateRequest));
        }
    }
    (responses, fault)
}

/// Moves that a process can mistake for the balancer's own. These are the requested ones. For a process that stops an operation
/// and is not the owner, they also include the targets of that operation, which may have ended since. Such a process may not have
/// the owner's newest record.
fn known_moves(world: &World, slot: &Slot) -> BTreeSet<RequestedMove> {
    let mut known = world.owner().map(|it| it.requested.clone()).unwrap_or_default();
    let has_begun = |it: &&Operation| it.phase != OperationPhase::Refused;
    let operations = world.operations().map(|(_, it)| it).filter(has_begun);
    let is_owner = slot.process.is_owner() && slot.is_latest;
    for operation in operations.filter(|_| !is_owner) {
        let targets = world.targets(operation).into_iter();
        known.extend(targets.map(|(partition, to)| RequestedMove { partition, to }));
    }
    known
}

fn execute_one(
    world: &mut World,
    request: &KafkaRequest,
    known: &BTreeSet<RequestedMove>,
    is_overtaken: bool,
) -> (KafkaResponse, Option<Fault>) {
    let refused = |why: &str| KafkaResponse::Refused(Failure { why: why.to_owned() });
    let replaces = |partition: &TopicPartition, to: &[NodeId]| {
        let requested = RequestedMove { partition: partition.clone(), to: to.to_vec() };
        match is_overtaken {
            true => Fault::OvertakenMove,
            false if known.contains(&requested) => Fault::SameTarget,
            false => Fault::OthersMoveReplaced,
        }
    };
    match request {
        KafkaRequest::Move(RequestedMove { partition, to }) => {
            if to.iter().any(|id| world.cluster.gone.contains(id)) {
                return (refused("no such broker"), None);
            }
            if to.iter().any(|id| world.cluster.is_cordoned(*id)) {
                return (KafkaResponse::NotSent(Failure { why: "cordoned".to_owned() }), None);
            }
            let Some(it) = world.cluster.partitions.get_mut(partition) else {
                return (refused("no such partition"), None);
            };
            let mut fault = None;
            if let Some((target, By::Other)) = &it.target {
                if target == to {
                    return (KafkaResponse::Accepted, None);
                }
                fault = Some(replaces(partition, target));
            }
            it.target = (it.replicas != *to).then(|| (to.clone(), By::Balancer));
            (KafkaResponse::Accepted, fault)
        }
        KafkaRequest::CancelMove(partition) => {
            let Some(it) = world.cluster.partitions.get_mut(partition) else {
                return (refused("no such partition"), None);
            };
            let fault = match it.target.take() {
                Some((target, By::Other)) => Some(replaces(partition, &target)),
                _ => None,
            };
            (KafkaResponse::Accepted, fault)
        }
        KafkaRequest::SetConfig(key, value) => {
            let value = (value.clone(), By::Balancer);
            let before = world.cluster.configs.insert(key.clone(), value);
            (KafkaResponse::Accepted, others_throttle(before, is_overtaken))
        }
        KafkaRequest::RemoveConfig(key) => {
            let before = world.cluster.configs.remove(key);
            (KafkaResponse::Accepted, others_throttle(before, is_overtaken))
        }
        KafkaRequest::MoveDirectory(partition, broker, disk) => {
            let Some(it) = world.cluster.partitions.get_mut(partition) else {
                return (refused("no such partition"), None);
            };
            if !it.works_on(broker, &world.cluster.alive) || !it.replicas.contains(broker) {
                return (refused("no such replica"), None);
            }
            let is_there = DISKS[usize::from(it.on_second_disk.contains(broker))] == disk;
            if is_there {
                it.copying.remove(broker);
            } else {
                it.copying.insert(*broker);
            }
            (KafkaResponse::Accepted, None)
        }
        KafkaRequest::ElectPreferredLeader(partition) => {
            let Some(it) = world.cluster.partitions.get_mut(partition) else {
                return (refused("no such partition"), None);
            };
            match it.replicas.first() {
                Some(first) if it.works_on(first, &world.cluster.alive) => {
                    it.leader = it.leader.map(|_| *first);
                    (KafkaResponse::Accepted, None)
                }
                _ => (refused("the preferred leader is not available"), None),
            }
        }
    }
}

fn others_throttle(before: Option<(String, By)>, is_overtaken: bool) -> Option<Fault> {
    match before {
        Some((_, By::Other)) if is_overtaken => Some(Fault::OvertakenThrottle),
        Some((_, By::Other)) => Some(Fault::OthersThrottleChanged),
        _ => None,
    }
}
