//! The steps that are possible in a state.

use crate::client::client_steps;
use crate::faults::{Fault, check_record, check_state, execute, has_dead_target};
use crate::world::*;
use quorate_base::{NodeId, Time};
use quorate_operations::*;

/// A step and the state after it.
pub struct Next {
    pub world: World,
    pub label: &'static str,
    /// The process that took it.
    pub slot: usize,
    /// Whether it happens without a new fault. The end must be reachable by such steps only.
    pub is_fair: bool,
    pub fault: Option<Fault>,
}

/// Collects the steps that are possible in a state.
pub struct Steps<'a> {
    pub scenario: &'a Scenario,
    pub next: Vec<Next>,
}

impl Steps<'_> {
    pub fn add(&mut self, world: World, label: &'static str, slot: usize, is_fair: bool) {
        self.add_with(world, label, slot, is_fair, None);
    }

    pub fn add_with(
        &mut self,
        world: World,
        label: &'static str,
        slot: usize,
        is_fair: bool,
        fault: Option<Fault>,
    ) {
        let fault = fault.or_else(|| check_state(self.scenario, &world));
        self.next.push(Next { world, label, slot, is_fair, fault });
    }
}

pub fn successors(world: &World, out: &mut Steps<'_>) {
    out.next.clear();
    for slot in 0..world.slots.len() {
        // Equal processes take equal steps.
        if slot == 0 || world.slots[slot] != world.slots[slot - 1] {
            process_steps(world, slot, out);
        }
    }
    network_steps(world, out);
    cluster_steps(world, out);
    client_steps(world, out);
}

/// The request of a client that stops an operation while a broker is frozen.
pub const STOP: RequestNumber = RequestNumber(u64::MAX);
/// What a process waits for while such a stop has no effect yet.
const CANCELS: &str = "cancel moves without a record";

/// Gives a process an event. It reads the topic and the cluster at once; everything else stays pending.
pub fn run(world: &mut World, slot: usize, time: Time, event: Event) {
    let mut it = world.slots[slot].clone();
    let mut events = vec![event];
    while let Some(event) = events.pop() {
        let mut actions = Vec::new();
        it.process.step(now(time), event, &mut actions);
        for action in actions {
            match action {
                Action::ReadTopic(waiter) => events.push(Event::TopicRead {
                    waiter,
                    result: Ok(world.content()),
                    is_connected: true,
                }),
                Action::Observe(entries, _) => {
                    it.is_overtaken = false;
                    let mut cluster = world.cluster.observe();
                    cluster.configs.retain(|key, _| entries.contains(key));
                    events.push(Event::Observed(Ok(cluster)));
                }
                Action::ObserveForStop => {
                    it.is_overtaken = false;
                    let mut partitions = world.cluster.observe().partitions;
                    partitions.retain(|_, it| it.target.is_some());
                    events.push(Event::Observed(Ok(ObservedCluster {
                        partitions,
                        ..Default::default()
                    })));
                }
                Action::ObserveMoves(entries) => {
                    it.is_overtaken = false;
                    let ObservedCluster { mut partitions, mut configs, .. } =
                        world.cluster.observe();
                    partitions.retain(|_, it| it.target.is_some());
                    configs.retain(|key, _| entries.contains(key));
                    let cluster = ObservedCluster { partitions, configs, ..Default::default() };
                    events.push(Event::Observed(Ok(cluster)));
                }
                Action::TakeOver => it.pending = Pending::TakeOver,
                Action::WriteAsOwner(records) => {
                    world.has_dead_target |= has_dead_target(world, &records);
                    it.pending = Pending::Write(records);
                }
                Action::Send(requests) => it.pending = Pending::Send(requests),
                Action::StartTimer => it.has_timer = true,
                // After a request it stops only when the request was sent.
                Action::StopTimer => it.has_timer &= matches!(it.pending, Pending::Send(_)),
                Action::Write(STOP, records) => it.waiting_stop = Some(records),
                Action::Respond(STOP, _) => it.waiting_stop = None,
                Action::Log(..) => {}
                other => panic!("{other:?} without a client"),
            }
        }
    }
    it.process.forget_elapsed(time, NOW);
    world.slots[slot] = it;
}

/// Whether an owner can take over and write.
fn can_own(world: &World) -> bool {
    world.has_coordinator && world.cluster.is_writable()
}

fn process_steps(world: &World, slot: usize, out: &mut Steps<'_>) {
    let scenario = out.scenario;
    let it = &world.slots[slot];
    let is_active =
        |it: &Slot| it.is_latest && (it.process.is_owner() || it.pending != Pending::Nothing);
    let owner_lives = world.slots.iter().any(is_active);
    // A frozen process continues its work, whether it is still the owner or not.
    let is_fenced = !it.is_latest && it.process.is_owner();
    if it.has_timer && it.pending != Pending::Nothing {
        let mut next = world.clone();
        next.slots[slot] = scenario.slot();
        if is_fenced || !it.process.is_owner() {
            out.add(next, "dies by its timer", slot, true);
        }
    }
    if world.faults.crashes > 0 && (it.process.is_owner() || it.pending != Pending::Nothing) {
        let mut next = world.clone();
        next.faults.crashes -= 1;
        next.slots[slot] = scenario.slot();
        out.add(next, "crashes", slot, false);
    }
    if let Some(records) = &it.waiting_stop {
        waiting_stop(world, slot, records, out);
    }
    match &it.pending {
        Pending::Nothing => {
            let may_look = it.process.is_owner()
                || !owner_lives
                || world.faults.takeovers > 0
                || !can_own(world);
            if may_look {
                look(world, slot, out);
            }
        }
        Pending::TakeOver => {
            let is_fair = !owner_lives || it.is_latest;
            if !is_fair && world.faults.takeovers == 0 && can_own(world) {
                return;
            }
            let mut next = world.clone();
            next.slots[slot].pending = Pending::Nothing;
            let result = if can_own(world) {
                next.faults.takeovers -= u8::from(!is_fair);
                for (index, other) in next.slots.iter_mut().enumerate() {
                    other.is_latest = index == slot;
                }
                Ok(())
            } else {
                Err(Failure { why: "too few replicas".to_owned() })
            };
            run(&mut next, slot, NOW, Event::TakenOver(result));
            out.add(next, "takes over", slot, is_fair);
        }
        Pending::Write(records) => write(world, slot, records, out),
        Pending::Send(requests) => send(world, slot, requests, out),
    }
}

/// Kafka confirms the record of a client's stop at last, or the process cancels moves before that.
fn waiting_stop(world: &World, slot: usize, records: &[Record], out: &mut Steps<'_>) {
    if world.cluster.is_writable() {
        let mut next = world.clone();
        records.iter().for_each(|record| next.append(record));
        run(&mut next, slot, NOW, Event::Written(Waiter::Client(STOP), WriteResult::Written));
        out.add(next, "a stop is recorded", slot, true);
    }
    let it = &world.slots[slot];
    let is_due = it.process.next_timeout().is_some_and(|(_, why)| why == CANCELS);
    if is_due && matches!(it.pending, Pending::Nothing | Pending::TakeOver) {
        let mut next = world.clone();
        run(&mut next, slot, NOW, Event::Timeout);
        if next.slots[slot] != world.slots[slot] {
            out.add(next, "cancels moves without a record", slot, true);
        }
    }
}

/// The next round of a process.
fn look(world: &World, slot: usize, out: &mut Steps<'_>) {
    let Some((at, _)) = world.slots[slot].process.next_timeout() else { return };
    if at <= NOW {
        let mut next = world.clone();
        run(&mut next, slot, NOW, Event::Timeout);
        if next.slots[slot] != world.slots[slot] {
            return out.add(next, "looks", slot, true);
        }
    }
    // Nothing changes until time passes. Then no request can be under way any more.
    let is_late = |(index, it): (usize, &Slot)| index != slot && it.has_timer;
    let is_under_way = !world.under_way.is_empty() || world.slots.iter().enumerate().any(is_late);
    if is_under_way && !out.scenario.is_late {
        return;
    }
    let pause = at.since(NOW).max(LIMIT);
    let mut next = world.clone();
    run(&mut next, slot, NOW + pause, Event::Timeout);
    out.add(next, "waits, then looks", slot, true);
}

fn write(world: &World, slot: usize, records: &[Record], out: &mut Steps<'_>) {
    let it = &world.slots[slot];
    let failure = Failure { why: "another process is the owner".to_owned() };
    let mut next = world.clone();
    next.slots[slot].pending = Pending::Nothing;
    if !(it.is_latest || out.scenario.is_unfenced) || !can_own(world) {
        let result = WriteResult::Failed(failure);
        run(&mut next, slot, NOW, Event::Written(Waiter::Executor, result));
        return out.add(next, "cannot write", slot, true);
    }
    let fault = records.iter().find_map(|it| check_record(out.scenario, world, it));
    records.iter().for_each(|record| next.append(record));
    if world.faults.lost_responses > 0 {
        let mut next = next.clone();
        next.faults.lost_responses -= 1;
        let result = WriteResult::Unknown(failure);
        run(&mut next, slot, NOW, Event::Written(Waiter::Executor, result));
        out.add_with(next, "writes and does not learn it", slot, false, fault);
    }
    run(&mut next, slot, NOW, Event::Written(Waiter::Executor, WriteResult::Written));
    out.add_with(next, "writes", slot, true, fault);
}

fn send(world: &World, slot: usize, requests: &[KafkaRequest], out: &mut Steps<'_>) {
    if world.faults.lost_responses > 0 {
        let mut next = world.clone();
        next.faults.lost_responses -= 1;
        next.under_way.push((requests.to_vec(), world.slots[slot].is_overtaken));
        next.slots[slot].pending = Pending::Nothing;
        next.slots[slot].has_timer = false;
        let missing = KafkaResponse::Missing(Failure { why: "no response".to_owned() });
        let responses = vec![missing; requests.len()];
        run(&mut next, slot, NOW, Event::Sent(responses));
        out.add(next, "gets no response", slot, false);
    }
    let mut next = world.clone();
    let mut it = world.slots[slot].clone();
    let (responses, fault) = execute(&mut next, requests, &mut it);
    it.pending = Pending::Nothing;
    it.has_timer = false;
    next.slots[slot] = it;
    run(&mut next, slot, NOW, Event::Sent(responses));
    out.add_with(next, "sends", slot, true, fault);
}

/// Requests without a response arrive, or never will.
fn network_steps(world: &World, out: &mut Steps<'_>) {
    for (index, (requests, is_overtaken)) in world.under_way.iter().enumerate() {
        let mut next = world.clone();
        next.under_way.remove(index);
        out.add(next.clone(), "a request is lost", 0, true);
        let mut sender = out.scenario.slot();
        sender.is_overtaken = *is_overtaken;
        let (_, fault) = execute(&mut next, requests, &mut sender);
        out.add_with(next, "a late request arrives", 0, true, fault);
    }
}

/// Moves end, brokers die and return, and another administrator works.
fn cluster_steps(world: &World, out: &mut Steps<'_>) {
    let alive = |ids: &[i32]| ids.iter().all(|id| world.cluster.alive.contains(&NodeId(*id)));
    for (partition, it) in &world.cluster.partitions {
        let works = |id: &NodeId| it.works_on(id, &world.cluster.alive);
        let has_data = it.replicas.iter().any(works);
        // Only new replicas must catch up.
        if let Some((to, _)) = &it.target
            && to.iter().all(|id| works(id) || it.replicas.contains(id))
            && has_data
        {
            let mut next = world.clone();
            let moved = next.cluster.partitions.get_mut(partition).unwrap();
            (moved.replicas, moved.target) = (to.clone(), None);
            moved.on_second_disk.retain(|id| to.contains(id));
            moved.copying.retain(|id| to.contains(id));
            moved.replace_leader(&world.cluster.alive);
            // Without a coordinator, a stop must not rely on this.
            out.add(next, "a move ends", 0, world.has_coordinator);
        }
        for broker in it.copying.iter().filter(|id| works(id)) {
            let mut next = world.clone();
            let copied = next.cluster.partitions.get_mut(partition).unwrap();
            copied.copying.remove(broker);
            copied.on_second_disk.insert(*broker);
            out.add(next, "a replica is on the other disk", 0, true);
        }
        if world.faults.disks > 0 && it.is_on(MORTAL) && works(&MORTAL) {
            let mut next = world.clone();
            next.faults.disks -= 1;
            let hit = next.cluster.partitions.get_mut(partition).unwrap();
            hit.on_failed_disk = Some(MORTAL);
            hit.copying.remove(&MORTAL);
            hit.replace_leader(&world.cluster.alive);
            out.add(next, "a disk fails", 0, false);
        }
        if world.faults.other_moves == 0 || *partition == own_topic() {
            continue;
        }
        for to in [[0, 1], [1, 2]] {
            let to = to.map(NodeId).to_vec();
            let is_new = it.replicas != to && it.target.as_ref().is_none_or(|(now, _)| *now != to);
            if is_new && alive(&NodeId::numbers(&to)) {
                let mut next = world.clone();
                next.faults.other_moves -= 1;
                let moved = next.cluster.partitions.get_mut(partition).unwrap();
                moved.target = Some((to.clone(), By::Other));
                moved.is_foreign = true;
                overtake(&mut next, |request| match request {
                    KafkaRequest::Move(it) => it.partition == *partition,
                    KafkaRequest::CancelMove(it) => it == partition,
                    _ => false,
                });
                out.add(next, "another administrator moves a partition", 0, false);
            }
        }
    }
    if world.faults.coordinators > 0 {
        let mut next = world.clone();
        next.faults.coordinators -= 1;
        next.has_coordinator = !world.has_coordinator;
        out.add(next, "the coordinator fails or returns", 0, false);
    }
    if world.faults.other_throttles > 0 {
        let mut next = world.clone();
        next.faults.other_throttles -= 1;
        let key = ConfigKey::Broker(NodeId(0), LEADER_RATE.to_owned());
        next.cluster.configs.insert(key.clone(), ("5".to_owned(), By::Other));
        overtake(&mut next, |request| match request {
            KafkaRequest::SetConfig(it, _) | KafkaRequest::RemoveConfig(it) => *it == key,
            _ => false,
        });
        out.add(next, "another administrator sets a throttle", 0, false);
    }
    let is_done = world.client.index == out.scenario.operations.len();
    if world.faults.new_brokers > 0 && is_done && world.cluster.gone.contains(&DRAINED) {
        let mut next = world.clone();
        next.faults.new_brokers -= 1;
        next.cluster.gone.remove(&DRAINED);
        next.cluster.alive.insert(DRAINED);
        next.cluster.has_new_broker = true;
        out.add(next, "a new broker gets the id of the deleted one", 0, false);
    }
    if world.faults.brokers > 0 && !world.cluster.gone.contains(&MORTAL) {
        let mut next = world.clone();
        next.faults.brokers -= 1;
        if next.cluster.alive.remove(&MORTAL) {
            let Cluster { partitions, alive, .. } = &mut next.cluster;
            partitions.values_mut().for_each(|it| it.replace_leader(alive));
            out.add(next, "a broker dies", 0, false);
        } else {
            next.cluster.alive.insert(MORTAL);
            out.add(next, "a broker returns", 0, false);
        }
    }
}

/// Marks the processes that are about to send a request that is out of date now.
fn overtake(world: &mut World, concerns: impl Fn(&KafkaRequest) -> bool) {
    for slot in &mut world.slots {
        if let Pending::Send(requests) = &slot.pending {
            slot.is_overtaken |= requests.iter().any(&concerns);
        }
    }
    for (requests, is_overtaken) in &mut world.under_way {
        *is_overtaken |= requests.iter().any(&concerns);
    }
}

/// The end that every run must be able to reach.
pub fn is_good_end(scenario: &Scenario, world: &World) -> bool {
    let partitions = &world.cluster.partitions;
    let is_still = partitions.values().all(|it| !matches!(it.target, Some((_, By::Balancer))));
    if !world.has_coordinator {
        let mut running = world.operations().filter(|(_, it)| !it.phase.is_final());
        return is_still || !running.any(|(id, _)| world.client.stopped.contains(&id));
    }
    // Another administrator's move to a dead broker blocks its partition until that person cancels it.
    let is_blocked = partitions.values().any(|it| {
        it.target.as_ref().is_some_and(|(to, by)| {
            *by == By::Other && to.iter().any(|id| !it.works_on(id, &world.cluster.alive))
        })
    });
    let needs_cordon = world.is_drained(scenario) && !world.cluster.has_new_broker;
    let is_quiet = || is_still && !world.cluster.has_own(|it| !(it.is_cordon() && needs_cordon));
    is_blocked || world.client.index == scenario.operations.len() && is_quiet() && is_settled(world)
}

/// Whether each partition is where the last operation left it.
fn is_settled(world: &World) -> bool {
    let mut operations: Vec<_> = world.operations().collect();
    operations.retain(|(_, it)| it.phase != OperationPhase::Refused);
    operations.sort_by_key(|(id, _)| world.log[&Key::Operation(*id)].0);
    let Some((_, last)) = operations.last() else { return true };
    last.phase != OperationPhase::Completed
        || world.targets(last).iter().all(|(partition, to)| {
            let it = &world.cluster.partitions[partition];
            // The internal topic may have been repaired since.
            *partition == own_topic()
                || it.is_foreign
                || it.replicas == *to
                || to.iter().any(|id| !it.works_on(id, &world.cluster.alive))
        })
}
