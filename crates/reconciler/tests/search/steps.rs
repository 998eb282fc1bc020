//! Everything that can happen next.

use crate::balancer::Execution;
use crate::faults::Fault;
use crate::nodes::Process;
use crate::world::{LAST, Operator, Plan, World};
use quorate_reconciler::Change;
use std::fmt::Arguments;
use std::rc::Rc;

/// Collects the states after one step. Their names are only needed for the report of a fault.
struct Steps<'a> {
    world: &'a World,
    has_names: bool,
    next: Vec<(String, Result<World, Fault>)>,
}

impl Steps<'_> {
    fn attempt(
        &mut self,
        name: Arguments<'_>,
        change: impl FnOnce(&mut World) -> Result<(), Fault>,
    ) {
        let mut world = self.world.clone();
        let name = if self.has_names { name.to_string() } else { String::new() };
        self.next.push((name, change(&mut world).map(|()| world)));
    }

    fn add(&mut self, name: Arguments<'_>, change: impl FnOnce(&mut World)) {
        self.attempt(name, |world| {
            change(world);
            Ok(())
        });
    }
}

/// The next states. `is_waiting`: the operator has nothing to do.
pub fn successors(
    world: &World,
    is_waiting: bool,
    has_names: bool,
) -> Vec<(String, Result<World, Fault>)> {
    let mut steps = Steps { world, has_names, next: Vec::new() };
    if !is_waiting {
        operator(&mut steps);
    } else if world.is_cut_off {
        steps.add(format_args!("the controllers read the new Secrets"), |world| {
            world.is_cut_off = false;
        });
    }
    if let Some(plan) = &world.late {
        steps.attempt(format_args!("late: {:?}", plan.1[0]), |world| {
            world.late = unseen(world, plan)?;
            Ok(())
        });
    }
    for (index, action) in world.user.iter().enumerate().filter(|(_, it)| world.can_act(**it)) {
        steps.add(format_args!("the user: {action:?}"), |world| {
            world.user.remove(index);
            world.act(*action);
        });
    }
    balancer(&mut steps);
    kafka(&mut steps);
    steps.next
}

/// Executes the first change of a plan, and returns the rest.
fn execute_first(world: &mut World, (seen, changes): &Plan) -> Result<Option<Plan>, Fault> {
    let continues = world.execute(seen, &changes[0])? || changes[0].is_independent();
    Ok((continues && changes.len() > 1).then(|| (seen.clone(), changes[1..].to_vec())))
}

/// The same, but the operator does not get the response.
fn unseen(world: &mut World, plan: &Plan) -> Result<Option<Plan>, Fault> {
    let responses = world.responses.clone();
    let rest = execute_first(world, plan)?;
    world.responses = responses;
    Ok(rest)
}

fn operator(steps: &mut Steps<'_>) {
    let (world, left) = (steps.world, steps.world.mishaps);
    // A crash while it reads is the same as one before.
    if left.crashes > 0 && !matches!(world.operator, Operator::Reading(_)) {
        steps.add(format_args!("the operator is killed"), |world| {
            world.replace_operator();
            world.mishaps.crashes -= 1;
        });
    }
    let plan = match &world.operator {
        Operator::Idle => {
            return steps.add(format_args!("the operator reads"), |world| {
                world.operator = Operator::Reading(Rc::new(world.truth.clone()));
            });
        }
        Operator::Reading(seen) => {
            return steps.add(format_args!("the operator plans"), |world| {
                let seen = world.complete(Rc::unwrap_or_clone(seen.clone()));
                world.balancer.admits(seen.queue.fence(seen.epoch));
                let changes = world.plan(&seen);
                world.operator = if changes.is_empty() {
                    Operator::Idle
                } else {
                    Operator::Executing((Rc::new(seen), changes))
                };
            });
        }
        Operator::Executing(plan) => plan,
    };
    let first = &plan.1[0];
    steps.attempt(format_args!("the operator: {first:?}"), |world| {
        world.operator = execute_first(world, plan)?.map_or(Operator::Idle, Operator::Executing);
        Ok(())
    });
    if left.lost_responses > 0 {
        steps.attempt(format_args!("without a response: {first:?}"), |world| {
            unseen(world, plan)?;
            world.operator = Operator::Idle;
            world.mishaps.lost_responses -= 1;
            Ok(())
        });
    }
    if left.late_changes > 0 && world.late.is_none() {
        steps.add(format_args!("delayed: {first:?}"), |world| {
            world.late = Some((plan.0.clone(), vec![first.clone()]));
            world.operator = Operator::Idle;
            world.mishaps.late_changes -= 1;
        });
    }
    if left.takeovers > 0 && world.late.is_none() {
        steps.add(format_args!("the operator freezes, and another one takes over"), |world| {
            world.late = Some(plan.clone());
            world.replace_operator();
            world.mishaps.takeovers -= 1;
        });
    }
}

fn balancer(steps: &mut Steps<'_>) {
    let world = steps.world;
    if world.balancer.is_down {
        return steps
            .add(format_args!("the balancer starts"), |world| world.balancer.is_down = false);
    }
    if world.mishaps.balancer_restarts > 0 {
        steps.add(format_args!("the balancer is killed"), |world| {
            world.balancer.kill();
            world.mishaps.balancer_restarts -= 1;
            // Its connections end with it.
            world.late.take_if(|(_, changes)| matches!(changes[..], [Change::Request(_)]));
        });
    }
    let Some((_, path)) = world.balancer.running() else { return };
    if path.starts_with("remove_disks") {
        return match world.nodes[&LAST].uses_second_volume {
            true => steps.add(format_args!("{path} moves the replica"), |world| {
                world.node(LAST).uses_second_volume = false;
            }),
            false => steps.add(format_args!("{path} completes"), |world| {
                world.balancer.end(Execution::Completed);
            }),
        };
    }
    // A drain empties the broker; the other rebalance may fill it.
    let is_drain = path.starts_with("remove");
    let wanted = u64::from(!is_drain);
    if world.replicas(LAST) != wanted && world.truth.broker(LAST).is_some() {
        steps.add(format_args!("{path} changes the last broker"), |world| {
            world.broker(LAST).replicas = wanted;
            world.metadata().brokers.retain(|_, it| it.is_registered || it.replicas > 0);
        });
    }
    if !is_drain || world.replicas(LAST) == 0 {
        steps.add(format_args!("{path} completes"), |world| {
            world.balancer.end(Execution::Completed)
        });
    }
}

fn kafka(steps: &mut Steps<'_>) {
    let world = steps.world;
    if world.mishaps.new_topics > 0 && world.is_second_volume_open() {
        steps.add(
            format_args!("a new topic gets a replica on volume 1 of the last broker"),
            |world| {
                world.mishaps.new_topics -= 1;
                // Without a cordon, a topic can be created after the last look.
                world.is_excused |=
                    !world.can_cordon && (world.operator != Operator::Idle || world.late.is_some());
                world.node(LAST).uses_second_volume = true;
            },
        );
    } else if world.mishaps.new_topics > 0
        && world.truth.broker(LAST).is_some_and(|it| it.is_cordoned != Some(true))
    {
        steps.add(format_args!("a new topic gets a replica on the last broker"), |world| {
            world.mishaps.new_topics -= 1;
            world.broker(LAST).replicas = 1;
        });
    }
    for id in world.truth.ending_claims.iter().filter(|id| !world.truth.pods.contains_key(id)) {
        steps.add(format_args!("the claims of node {id} are gone"), |world| {
            world.truth.ending_claims.remove(id);
        });
    }
    let all_work = world.truth.pods.keys().all(|id| world.nodes[id].process == Process::Working)
        && world
            .truth
            .nodes()
            .eq(world.truth.nodes().filter(|id| world.truth.pods.contains_key(id)));
    let is_unseen = world.operator != Operator::Idle || world.late.is_some();
    for id in world.nodes.keys().copied() {
        if world.can_advance(id) {
            steps.attempt(
                format_args!("node {id} is no longer {:?}", world.nodes[&id].process),
                |world| world.advance(id),
            );
        }
        if !all_work || !world.truth.pods.contains_key(&id) {
            continue;
        }
        // The cluster survives this failure, so any outage is caused by the operator.
        let survives = || {
            let mut after = world.clone();
            after.fail(id);
            after.has_majority()
        };
        if world.mishaps.node_failures > 0 && survives() {
            steps.add(format_args!("node {id} fails"), |world| {
                world.mishaps.node_failures -= 1;
                world.is_excused |= is_unseen;
                world.fail(id);
            });
        }
        if world.mishaps.lost_volumes > 0
            && world.truth.roles(id).is_some_and(|it| it.is_controller)
            && survives()
        {
            steps.add(format_args!("controller {id} loses its volume"), |world| {
                world.mishaps.lost_volumes -= 1;
                world.is_excused |= is_unseen;
                world.delete_pod(id);
                world.node(id).has_lost_volume = true;
            });
        }
    }
}
