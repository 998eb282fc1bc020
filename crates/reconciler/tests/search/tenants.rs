//! A tenant writes `KafkaRebalance` resources as fast as the operator can act, while an administrator waits for a change of the nodes.
//! The operator follows its [`Pacer`], as the real driver does. Whatever the tenant does, that change must be complete in time,
//! also while another request of each plan hangs.

use crate::accidents::choose;
use crate::balancer::Execution;
use crate::faults::Fault;
use crate::nodes::BUFFER;
use crate::script::{running, started};
use crate::world::{CONTROLLERS, DRAIN, LAST, POOL, Scenario, UserAction, World, rebalance, spec};
use quorate_base::{NodeId, Now, Prng, Time};
use quorate_reconciler::{
    AfterFailure, Change, Command, KafkaRebalance, Mode, Mutant, Pacer, RebalanceSpec, Turn, plan,
};
use std::collections::BTreeMap;
use std::time::Duration;

const RUNS_IN_CI: u64 = 300;
/// A run needs far fewer plans, unless the operator starves.
const PLANS_MAX: usize = 600;
/// The driver's pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a request takes that gets no response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A broker that an earlier scale-down has removed.
const REMOVED: i32 = 50;

/// What the administrator waits for.
#[derive(Clone, Copy, Debug)]
enum Work {
    NewPod,
    Roll,
    Setting,
    ScaleControllers(usize),
    AddBroker,
    RemoveEmptyBroker,
}

/// What the tenant does with a resource.
#[derive(Clone, Copy, Debug)]
enum Edit {
    Spec,
    InvalidSpec,
    Replace,
    Refresh,
    Stop,
    Pause,
    EraseStatus,
    /// A label changes. The planner sees nothing new, but the operator's writes meet a conflict.
    Touch,
}

struct Run {
    random: Prng,
    world: World,
    pacer: Pacer<BTreeMap<String, KafkaRebalance>>,
    now: Time,
    /// How long each change takes.
    latency: Duration,
    edits: Vec<Edit>,
    /// The tenant uses one in this many opportunities.
    rarity: u64,
    /// Whether a label of all resources has changed since the operator has read them.
    is_touched: bool,
    replacements: usize,
    /// Whether each plan updates the listeners, and gets no response.
    hangs: bool,
}

impl Work {
    fn begin(self, world: &mut World) {
        match self {
            Work::NewPod => world.delete_pod(NodeId(1)),
            Work::Roll => world.act(UserAction::Reconfigure),
            Work::Setting => {
                world.truth.spec.dynamic_settings.insert(BUFFER.to_owned(), "small".to_owned());
            }
            Work::ScaleControllers(replicas) => world.act(UserAction::ScaleControllers(replicas)),
            Work::AddBroker => world.act(UserAction::ScaleUp),
            Work::RemoveEmptyBroker => {
                world.broker(LAST).replicas = 0;
                world.act(UserAction::ScaleDown);
            }
        }
        world.truth.kafka = None;
        world.compare_pods();
    }
}

impl World {
    /// Whether the nodes are as the specs say, and the status of the cluster tells that.
    fn has_wanted_nodes(&self) -> bool {
        let truth = &self.truth;
        let is_scaled = |name| truth.pools[name].replicas == self.ids(name).len();
        [POOL, CONTROLLERS].into_iter().all(is_scaled)
            && truth.pods.len() == truth.nodes().count()
            && self.is_healthy()
            && truth.kafka.as_ref().is_some_and(|it| it.is_ready)
    }
}

impl Run {
    fn new(seed: u64, mutant: Option<Mutant>) -> (Run, String) {
        use {Edit as E, Work as W};
        let mut random = Prng::new(seed);
        let mut world = running(&Scenario { controllers: 3, mutant, ..Scenario::default() });
        world.truth.queue.removed.insert(NodeId(REMOVED));
        let resources = choose(&mut random, &[1, 3, 20]);
        for name in (0..resources).map(|it| format!("tenant{it}")) {
            let old_drain = spec(Mode::RemoveBrokers, &[REMOVED]);
            let modes = [spec(Mode::Full, &[]), spec(Mode::AddBrokers, &[0]), old_drain];
            let resource = rebalance(&name, choose(&mut random, &modes), random.chance(1, 2));
            world.truth.rebalances.insert(name, resource);
        }
        let scale = W::ScaleControllers(choose(&mut random, &[1, 5]));
        let all = [W::NewPod, W::Roll, W::Setting, scale, W::AddBroker, W::RemoveEmptyBroker];
        let work = choose(&mut random, &all);
        work.begin(&mut world);
        let specs = [E::Spec, E::InvalidSpec, E::Replace];
        let all = [&specs[..], &[E::Refresh, E::Stop, E::Pause, E::EraseStatus, E::Touch]].concat();
        let edits = Vec::from_iter((0..=random.below(3)).map(|_| choose(&mut random, &all)));
        let latency = Duration::from_millis(choose(&mut random, &[200, 1000]));
        let rarity = choose(&mut random, &[1, 1, 2, 8]);
        let hangs = random.chance(1, 4);
        let story = format!(
            "{work:?}, {resources} resources, {edits:?} 1 in {rarity}, {latency:?}, hangs: {hangs}"
        );
        let (pacer, now, is_touched, replacements) = (Pacer::default(), Time::ZERO, false, 0);
        (
            Run {
                random,
                world,
                pacer,
                now,
                latency,
                edits,
                rarity,
                is_touched,
                replacements,
                hangs,
            },
            story,
        )
    }

    /// The tenant has an opportunity to edit all its resources.
    fn tenant(&mut self) {
        if !self.random.chance(1, self.rarity) {
            return;
        }
        let edit = choose(&mut self.random, &self.edits);
        for (mut uid, mut it) in std::mem::take(&mut self.world.truth.rebalances) {
            match edit {
                Edit::Spec => {
                    it.generation += 1;
                    it.spec.excluded_topics = Some(it.generation.to_string());
                }
                Edit::InvalidSpec => {
                    it.generation += 1;
                    let unreadable = it.spec.unreadable.is_none().then(|| "typo".to_owned());
                    it.spec = RebalanceSpec { unreadable, ..it.spec };
                }
                Edit::Replace => {
                    self.replacements += 1;
                    uid = format!("uid{}", self.replacements);
                    it = rebalance(&it.name, it.spec, it.approves_itself);
                }
                Edit::Refresh => it.command = Some(Command::Refresh),
                Edit::Stop => it.command = Some(Command::Stop),
                Edit::Pause => it.is_paused = !it.is_paused,
                Edit::EraseStatus => it.status = None,
                Edit::Touch => self.is_touched = true,
            }
            self.world.truth.rebalances.insert(uid, it);
        }
    }

    /// The operator makes and executes one plan.
    fn pass(&mut self) -> Result<(), Fault> {
        self.tenant();
        self.is_touched = false;
        let mut seen = self.world.complete(self.world.truth.clone());
        seen.listeners.needs_update = self.hangs;
        self.world.balancer.admits(seen.queue.fence(seen.epoch));
        let mut pacer = std::mem::take(&mut self.pacer);
        if let Some(held) = pacer.held_rebalances(&seen) {
            seen.rebalances = held;
        }
        let changes = plan(&seen, Now::default());
        let mut execution = pacer.begin(&seen, &changes, self.now);
        let mut is_complete = true;
        for change in &changes {
            match execution.turn(change, self.now) {
                Turn::Skip => {}
                Turn::TooOld => is_complete = false,
                Turn::Execute => {
                    self.tenant();
                    let hangs = *change == Change::UpdateListeners;
                    self.now = self.now + if hangs { TIMEOUT } else { self.latency };
                    let is_write =
                        matches!(change, Change::WriteRebalance(..) | Change::RemoveCommand(..));
                    let fails = hangs || (is_write && self.is_touched);
                    let is_done = !fails && self.world.execute(&seen, change)?;
                    is_complete = is_done || execution.failed(change) == AfterFailure::Continue;
                }
            }
            if !is_complete {
                break;
            }
        }
        match is_complete {
            true => execution.finish(&changes, || seen.rebalances.clone()),
            false => self.now = self.now + PAUSE,
        }
        self.pacer = pacer;
        Ok(())
    }

    fn run(&mut self) -> Result<(), Fault> {
        for _ in 0..PLANS_MAX {
            self.pass()?;
            self.world.advance_all()?;
            if self.random.chance(1, 10) {
                self.world.balancer.end(Execution::Completed);
            }
            if self.world.has_wanted_nodes() {
                return Ok(());
            }
        }
        Err(Fault::Stuck)
    }
}

fn fault_of(seed: u64, mutant: Option<Mutant>) -> Option<(Fault, String)> {
    let (mut run, story) = Run::new(seed, mutant);
    run.run().err().map(|it| (it, format!("run {seed}: {it:?}: {story}")))
}

#[test]
fn no_tenant_starves_the_nodes() {
    let runs = crate::walks::number("WALKS").unwrap_or(RUNS_IN_CI);
    let faults = Vec::from_iter((0..runs).filter_map(|seed| Some(fault_of(seed, None)?.1)));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn tenants_find_every_missing_rule() {
    use Mutant as M;
    for mutant in [M::FollowsEveryEdit, M::WaitsForRebalances, M::WritesRebalancesFirst] {
        let found = (0..RUNS_IN_CI).find_map(|seed| fault_of(seed, Some(mutant)));
        println!("{mutant:?}: {found:?}");
        assert_eq!(found.map(|(fault, _)| fault), Some(Fault::Stuck), "{mutant:?}");
    }
}

#[test]
fn broker_stays_until_its_drain_has_its_status() {
    let mut world = started(&[DRAIN]);
    world.broker(LAST).replicas = 0;
    world.act(UserAction::ScaleDown);
    let deletion = Change::DeletePod(LAST);
    while !world.next_plan().contains(&deletion) {
        assert_eq!(world.work(Now::default(), 1).changes.len(), 1);
    }
    let (seen, changes) = (world.complete(world.truth.clone()), world.next_plan());
    let status = changes.iter().find(|it| matches!(it, Change::WriteRebalance(..)));
    let mut pacer = Pacer::<()>::default();
    let mut execution = pacer.begin(&seen, &changes, Time::ZERO);
    assert_eq!(execution.turn(&deletion, Time::ZERO), Turn::Execute);
    execution.failed(status.expect("the drain ends in this plan"));
    assert_eq!(execution.turn(&deletion, Time::ZERO), Turn::Skip);
}
