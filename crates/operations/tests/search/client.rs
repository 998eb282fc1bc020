//! The client: it behaves like Strimzi's operator. Requests are served by a process of their own, which knows nothing but what it
//! reads. That process may also be slow, and serve a request after the client gave up.

use crate::faults::Fault;
use crate::steps::{STOP, Steps, run};
use crate::world::*;
use quorate_base::NodeId;
use quorate_operations::*;
use std::collections::BTreeMap;

/// Up to where a process serves a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    Response,
    /// The client gives up before the topic is read.
    Read,
    /// The client gives up before the first record is written.
    Write,
}

enum Served {
    Response(Result<ClientResponse, Refused>),
    Slow(Box<Slow>),
    Ignored,
}

pub fn client_steps(world: &World, out: &mut Steps<'_>) {
    if let Some(slow) = &world.slow {
        let mut next = world.clone();
        next.slow = None;
        resume(&mut next, slow.clone());
        out.add(next, "a slow process serves a request", 0, true);
    }
    let index = world.client.index;
    if index == out.scenario.operations.len() {
        return repeat(world, out);
    }
    match world.client.step {
        Step::Propose if out.scenario.proposes => propose(world, out, true),
        Step::Propose | Step::Approve => approve(world, out),
        Step::Poll(task) => poll(world, task, out),
        Step::Finished(task) => {
            let mut next = world.clone();
            let is_removed =
                out.scenario.operations[index] && world.client.completed.contains_key(&task);
            let is_needed = out.scenario.operations[index..].contains(&false);
            if is_removed && !is_needed && !world.cluster.gone.contains(&DRAINED) {
                next.cluster.alive.remove(&DRAINED);
                next.cluster.gone.insert(DRAINED);
                return out.add(next, "the client deletes the drained broker", 0, true);
            }
            next.client.index += 1;
            next.client.step = Step::Propose;
            next.client.seen = None;
            out.add(next, "the client goes on", 0, true);
        }
    }
}

fn propose(world: &World, out: &mut Steps<'_>, is_fair: bool) {
    let request = ClientRequest::Propose(out.scenario.call(world.client.index));
    for prefers_high in [false, true] {
        // A client that gives up on another plan does not approve the one before.
        if is_fair {
            slow_request(world, &request, prefers_high, out);
        }
        let mut next = world.clone();
        next.faults.refreshes -= u8::from(!is_fair);
        let served = serve(out.scenario, &mut next, &request, prefers_high, Until::Response);
        if let Served::Response(Ok(ClientResponse::Task(task))) = served {
            next.client.seen = Some(task.id);
            next.client.step = Step::Approve;
            out.add(next, "the client gets a plan", 0, is_fair);
        }
    }
}

fn approve(world: &World, out: &mut Steps<'_>) {
    let request = ClientRequest::Run(out.scenario.call(world.client.index));
    if world.faults.refreshes > 0 {
        propose(world, out, false);
    }
    let mut approved = world.clone();
    approved.client.approved.extend(world.client.seen);
    let planned = world.client.seen.map_or(&[][..], |seen| world.moves(seen));
    let is_outdated = planned.iter().any(|planned| {
        let it = &world.cluster.partitions[&planned.partition];
        it.target.is_none() && it.replicas.iter().any(|id| !planned.from.contains(id))
    });
    // A broker that is only dead may return. That is not a reason for another plan.
    let is_gone = |id: &NodeId| world.cluster.gone.contains(id);
    // A late request may undo a removal.
    let is_undone = out.scenario.is_late
        && world.cluster.holds(DRAINED)
        && world.operations().any(|(_, it)| {
            Some(it.proposal) == world.client.seen && it.phase == OperationPhase::Completed
        });
    approved.client.has_approved_outdated |=
        is_outdated || is_undone || planned.iter().any(|it| it.receivers().iter().any(is_gone));
    slow_request(&approved, &request, false, out);
    let mut next = approved;
    match serve(out.scenario, &mut next, &request, false, Until::Response) {
        Served::Response(Ok(ClientResponse::Task(task))) => {
            let approves_seen = !world.log.contains_key(&Key::Approval(task.id))
                && matches!(next.log.get(&Key::Approval(task.id)),
                    Some((_, Record::Approval(_, it))) if Some(it.proposal) == world.client.seen);
            if is_outdated && approves_seen {
                let fault = Some(Fault::OutdatedPlanApproved);
                return out.add_with(next, "the client approves", 0, true, fault);
            }
            // The response is lost: the client repeats its request.
            if next.log != world.log {
                out.add(next.clone(), "the client approves and does not learn it", 0, true);
            }
            next.client.step = Step::Poll(task.id);
            out.add(next, "the client approves", 0, true);
        }
        Served::Response(Err(Refused::UnknownBrokers(_))) => {
            out.add_with(
                next,
                "the client is refused",
                0,
                true,
                Some(Fault::RepeatedRequestRefused),
            );
        }
        _ => {}
    }
}

fn poll(world: &World, id: TaskId, out: &mut Steps<'_>) {
    let mut next = world.clone();
    let request = ClientRequest::Tasks(vec![id]);
    let served = serve(out.scenario, &mut next, &request, false, Until::Response);
    let Served::Response(Ok(ClientResponse::Tasks(tasks))) = served else { return };
    match tasks.first().map(|it| &it.status) {
        None => out.add_with(next, "no such task", 0, true, Some(Fault::OperationForgotten)),
        Some(TaskStatus::Executing | TaskStatus::Planning) => {}
        Some(status) => {
            if *status == TaskStatus::Completed {
                next.client.completed.insert(id, world.client.index);
            }
            next.client.step = Step::Finished(id);
            out.add(next, "the client learns the end", 0, true);
        }
    }
    if world.faults.stops > 0 {
        let mut next = world.clone();
        next.faults.stops -= 1;
        next.client.stopped.insert(id);
        slow_request(&next, &ClientRequest::Stop, false, out);
        serve(out.scenario, &mut next, &ClientRequest::Stop, false, Until::Response);
        out.add(next, "the client stops the operation", 0, false);
    }
    if world.faults.waiting_stops > 0 {
        for slot in (0..world.slots.len()).filter(|it| world.slots[*it].waiting_stop.is_none()) {
            let mut next = world.clone();
            next.faults.waiting_stops -= 1;
            next.client.stopped.insert(id);
            run(&mut next, slot, NOW, Event::Request(STOP, ClientRequest::Stop));
            out.add(next, "the client's stop waits for its record", slot, false);
        }
    }
}

/// All is done. The client lost its last response, and repeats its request.
fn repeat(world: &World, out: &mut Steps<'_>) {
    let last = world.client.completed.iter().find(|(_, index)| **index + 1 == world.client.index);
    let (true, Some((task, index))) = (world.faults.repeats > 0, last) else { return };
    let mut next = world.clone();
    next.faults.repeats -= 1;
    let request = ClientRequest::Run(out.scenario.call(*index));
    let served = serve(out.scenario, &mut next, &request, false, Until::Response);
    let is_same = matches!(&served, Served::Response(Ok(ClientResponse::Task(it)))
        if it.id == *task && it.status == TaskStatus::Completed);
    let is_unavailable = matches!(served, Served::Response(Err(Refused::Unavailable { .. })));
    let fault = (!is_same && !is_unavailable).then_some(Fault::RepeatedRequestRefused);
    out.add_with(next, "the client repeats its request", 0, false, fault);
}

/// The same request reaches a slow process first, and the client gives up.
fn slow_request(world: &World, request: &ClientRequest, prefers_high: bool, out: &mut Steps<'_>) {
    if world.faults.slow == 0 || world.slow.is_some() {
        return;
    }
    for until in [Until::Read, Until::Write] {
        let mut next = world.clone();
        next.faults.slow -= 1;
        if let Served::Slow(slow) = serve(out.scenario, &mut next, request, prefers_high, until) {
            next.slow = Some(*slow);
            out.add(next, "the client gives up on a slow process", 0, false);
        }
    }
}

fn serve(
    scenario: &Scenario,
    world: &mut World,
    request: &ClientRequest,
    prefers_high: bool,
    until: Until,
) -> Served {
    // Ids depend on the number. The end grows with each record, so that no number is used twice.
    let kind = match request {
        ClientRequest::Propose(_) => u64::from(prefers_high),
        _ => 2,
    };
    let slow = if until == Until::Response { 0 } else { 3 };
    let number = RequestNumber(world.end.unsigned_abs() * 8 + kind + slow);
    let mut process = scenario.process();
    let mut actions = Vec::new();
    process.step(now(NOW), Event::Request(number, request.clone()), &mut actions);
    if until == Until::Read {
        let next = SlowStep::Read;
        return Served::Slow(Box::new(Slow { process, number, prefers_high, next }));
    }
    go_on(world, process, number, prefers_high, actions, until, true)
}

/// A slow process continues. The client has disconnected.
fn resume(world: &mut World, slow: Slow) {
    let Slow { mut process, number, prefers_high, next } = slow;
    let mut actions = Vec::new();
    let event = match next {
        SlowStep::Read => Event::TopicRead {
            waiter: Waiter::Client(number),
            result: Ok(world.content()),
            is_connected: false,
        },
        SlowStep::Write(records) => Event::Written(Waiter::Client(number), append(world, &records)),
    };
    process.step(now(NOW), event, &mut actions);
    // What follows does not change the topic, unless a rule is switched off.
    go_on(world, process, number, prefers_high, actions, Until::Response, false);
}

fn append(world: &mut World, records: &[Record]) -> WriteResult {
    if !world.cluster.is_writable() {
        return WriteResult::Failed(Failure { why: "too few replicas".to_owned() });
    }
    records.iter().for_each(|record| world.append(record));
    WriteResult::Written
}

fn go_on(
    world: &mut World,
    mut process: Process,
    number: RequestNumber,
    prefers_high: bool,
    mut actions: Vec<Action>,
    until: Until,
    is_connected: bool,
) -> Served {
    while !actions.is_empty() {
        let mut events = Vec::new();
        for action in actions {
            events.push(match action {
                Action::ReadTopic(waiter) => {
                    Event::TopicRead { waiter, result: Ok(world.content()), is_connected }
                }
                Action::Plan(number, parameters, _) => {
                    Event::Planned(number, plan(world, &parameters, prefers_high))
                }
                Action::Inspect(number) => Event::Inspected(number, Ok(world.cluster.observe())),
                Action::Write(_, records) if until == Until::Write => {
                    let next = SlowStep::Write(records);
                    return Served::Slow(Box::new(Slow { process, number, prefers_high, next }));
                }
                Action::Write(number, records) => {
                    Event::Written(Waiter::Client(number), append(world, &records))
                }
                Action::Respond(_, response) => return Served::Response(response),
                other => panic!("{other:?} for a client"),
            });
        }
        actions = Vec::new();
        for event in events {
            process.step(now(NOW), event, &mut actions);
        }
    }
    Served::Ignored
}

/// A plan: the lowest or highest brokers that are free.
fn plan(world: &World, parameters: &Parameters, prefers_high: bool) -> Result<NewPlan, Refused> {
    let cluster = &world.cluster;
    let (quorate_balancer::Request::RemoveBrokers(named)
    | quorate_balancer::Request::AddBrokers(named)) = &parameters.request
    else {
        panic!("{parameters:?} is not part of the search");
    };
    let unknown: Vec<NodeId> =
        named.iter().copied().filter(|id| cluster.gone.contains(id)).collect();
    if !unknown.is_empty() {
        return Err(Refused::UnknownBrokers(unknown));
    }
    let removes = matches!(parameters.request, quorate_balancer::Request::RemoveBrokers(_));
    let mut moves = Vec::new();
    for (partition, it) in &cluster.partitions {
        let stays = |id: &&NodeId| !named.contains(id) && it.works_on(id, &cluster.alive);
        let to: Vec<NodeId> = if removes && it.replicas.iter().any(|id| named.contains(id)) {
            let mut to: Vec<NodeId> = it.replicas.iter().filter(stays).copied().collect();
            let mut free: Vec<NodeId> =
                cluster.alive.iter().filter(stays).filter(|id| !to.contains(id)).copied().collect();
            if prefers_high {
                free.reverse();
            }
            to.extend(free.into_iter().take(2usize.saturating_sub(to.len())));
            to
        } else if !removes && partition.partition == 0 && *partition != own_topic() {
            vec![NodeId(prefers_high.into()), DRAINED]
        } else {
            continue;
        };
        let (mut to, mut directories) = (to, BTreeMap::new());
        if it.leader.is_some() {
            // A new replica is to lead, and an old one gets another disk.
            to.reverse();
            let stays = to.iter().find(|id| it.replicas.contains(id));
            directories.extend(stays.map(|id| (*id, DISKS[1].to_owned())));
        }
        moves.push(PartitionMove {
            topic_id: None,
            via: Vec::new(),
            partition: partition.clone(),
            from: it.replicas.clone(),
            to,
            leader: None,
            directories,
            needs_room: Vec::new(),
            elects_leader: it.leader.is_some(),
            bytes: 1,
        });
    }
    Ok(NewPlan { moves, report: Report::default(), cluster: cluster.observe() })
}
