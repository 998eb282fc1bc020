//! One run: inject faults, end them, then check that every client gets a response.

use crate::trace::{COLUMNS, Trace};
use crate::world::World;
use crate::{Mistake, Options};
use quorate_base::{Epoch, NodeId, Offset, Time};
use quorate_controller::BacklogSize;
use quorate_metadata::{Found, Position};
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;
use std::time::Duration;

/// How long the quorum may take to settle once all faults have ended.
pub(crate) const SETTLE: Duration = Duration::from_secs(60);
/// How long it must then stay stable.
const STAY: Duration = Duration::from_secs(5);
/// How long a message may be in flight. A process that exists because of an operator's mistake may have sent one just
/// before it ended.
const UNDER_WAY: Duration = Duration::from_secs(5);
/// Transitions shown when a run fails.
const LINES: usize = 60;

/// How a run ended.
#[derive(Debug)]
pub struct Outcome {
    /// A hash of all events. The same options give the same hash.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// Requests of administrators that were acknowledged.
    pub acknowledged: u64,
    /// The highest epoch reached.
    pub epochs: Epoch,
    /// What went wrong, if anything did.
    pub failure: Option<Failure>,
}

/// A broken invariant, or a quorum that does not come back.
#[derive(Debug)]
pub struct Failure {
    /// What is wrong.
    pub message: String,
    /// Where it was noticed, in the source.
    pub location: String,
    /// The full report, with the command that reproduces the failure.
    pub report: String,
}

thread_local! {
    /// Set while a run is under way: panics are then results, not noise.
    static CAUGHT: RefCell<Option<(String, String)>> = const { RefCell::new(None) };
    static RUNNING: RefCell<bool> = const { RefCell::new(false) };
}

fn catch_panics_quietly() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if !RUNNING.with_borrow(|running| *running) {
                return before(info);
            }
            let payload = info.payload();
            let text = payload.downcast_ref::<String>().cloned();
            let text = text.or_else(|| payload.downcast_ref::<&str>().map(|it| (*it).to_owned()));
            let location = info.location().map(ToString::to_string).unwrap_or_default();
            let message = text.unwrap_or_else(|| "a panic without words".to_owned());
            CAUGHT.with_borrow_mut(|caught| *caught = Some((message, location)));
        }));
    });
}

/// Runs a simulation to its end. With `echo` all transitions go to standard error.
pub fn run(options: &Options, echo: bool) -> Outcome {
    run_with(options, if echo { Trace::echoing() } else { Trace::default() })
}

/// Like [`run`], but records the transitions only in a second run, after a failure. So the hash is another one.
pub fn run_fast(options: &Options) -> Outcome {
    let outcome = run_with(options, Trace::without_lines());
    if outcome.failure.is_none() {
        return outcome;
    }
    let again = run(options, false);
    assert_eq!(again.events, outcome.events, "seed {} has two runs", options.seed);
    again
}

fn run_with(options: &Options, trace: Trace) -> Outcome {
    catch_panics_quietly();
    RUNNING.set(true);
    let ended = catch_unwind(AssertUnwindSafe(|| live(options.clone(), trace.clone())));
    RUNNING.set(false);
    let (acknowledged, epochs, failure) = match ended {
        Ok((acknowledged, epochs)) => (acknowledged, epochs, None),
        Err(_) => {
            let caught = CAUGHT.take().unwrap_or_default();
            (0, 0, Some(failure(options, &trace, caught)))
        }
    };
    Outcome { hash: trace.hash(), events: trace.events(), acknowledged, epochs, failure }
}

fn failure(options: &Options, trace: &Trace, (message, location): (String, String)) -> Failure {
    let seed = options.seed;
    let storms = if options.storm_step.is_some() { " --storms" } else { "" };
    let listeners = if options.has_second_listener { " --listeners" } else { "" };
    let mistakes = match Options::draw(seed).mistaken(None).mistakes == options.mistakes {
        true => " --mistakes".to_owned(),
        false => {
            let named =
                crate::Mistake::ALL.iter().find(|it| Some(&it.1) == options.mistakes.first());
            named.map(|it| format!(" --mistake {}", it.0)).unwrap_or_default()
        }
    };
    let report = format!(
        "seed {seed}: {message}\nat {location}\n\noptions: {options:#?}\n\nthe last transitions, with \
         the columns\n{COLUMNS}\n\n{}\n\nseed {seed}: {message}\nto see it again: cargo xtask sim \
         --seeds 1 --start-seed {seed} --verbose{mistakes}{storms}{listeners}",
        trace.lines(LINES).join("\n"),
    );
    Failure { message, location, report }
}

fn live(options: Options, trace: Trace) -> (u64, Epoch) {
    let trouble = options.trouble;
    let mut world = World::new(options, trace);
    let end = world.now + trouble;
    while world.advance(end) {}
    world.check_clients();
    world.heal();
    if world.options.is_repaired_late {
        world.work_without_repair();
    }
    world.repair();
    if world.options.mistakes == [Mistake::OpensPort] && world.options.seed.is_multiple_of(2) {
        world.name_wrong_leader();
    }
    if world.operator.has_removed_all_logs {
        world.wait_for_advice_to_recover();
    } else if world.invariants.cluster_mut().last_copy().is_none() {
        settle(&mut world);
    }
    if world.invariants.cluster_mut().last_copy().is_some() {
        let end = world.now + SETTLE;
        while world.advance(end) {}
    }
    if let Some(last_copy) = world.invariants.cluster_mut().last_copy() {
        last_copy.all_said_so();
    }
    world.check_clients();
    let acknowledged = world.admins.values().map(|admin| admin.acknowledged).sum();
    let epochs = world.hosts.values().filter_map(|host| host.process.as_ref());
    let epochs = epochs.map(|process| process.node.raft().epoch()).max().unwrap_or(0);
    (acknowledged, epochs)
}

/// Liveness: `EventuallyLeaderElected`, `ValuesEventuallyAcked`, `ReconfigurationNotStuck` (kip_853 TLA+),
/// `EventuallyRuns`, `EventuallyMetadataConverges` (kip-966 TLA+), and `StableLeadership` of Kafka's
/// RaftEventSimulationTest.
fn settle(world: &mut World) {
    let deadline = world.now + SETTLE;
    let healed = world.now;
    let before: Vec<(NodeId, u64)> =
        world.admins.iter().map(|(id, admin)| (*id, admin.acknowledged)).collect();
    let mut goal = None;
    loop {
        let pause = world.now + Duration::from_millis(250);
        while world.advance(pause) {}
        if world.invariants.cluster_mut().last_copy().is_some() {
            return;
        }
        let is_early = !world.options.mistakes.is_empty() && world.now < healed + UNDER_WAY
            || world.now < world.nemesis.last_transfer + UNDER_WAY;
        match unsettled(world, &before, &mut goal, healed) {
            None if is_early => {}
            None => break,
            Some(_)
                if world.now >= deadline
                    && (needs_recovery(world) || world.is_left_behind_by_restore()) =>
            {
                return world.note("--", "NEEDS `quorate recover`");
            }
            Some(_) if world.now >= deadline && follows_advice(world) => return settle(world),
            Some(why) => assert!(world.now < deadline, "LIVENESS: after {SETTLE:?}: {why}"),
        }
    }
    let (leader, epoch, _) = goal.expect("settled under a leader");
    world.note("--", &format!("SETTLED under c{leader} in epoch {epoch}"));
    let end = world.now + STAY;
    if world.options.mistakes.contains(&Mistake::OpensPort) {
        world.check_epoch_for_restore(epoch);
        world.speak_for_leader(leader, epoch);
    }
    while world.advance(end) {}
    if world.invariants.cluster_mut().last_copy().is_some() {
        return;
    }
    let mut now = Some((leader, epoch, 0));
    let why = unsettled(world, &[], &mut now, healed);
    assert!(now.is_some_and(|now| (now.0, now.1) == (leader, epoch)), "LIVENESS: flaps: {why:?}");
}

/// The operator repairs one of the known limits (docs/reference/limits.md), if the quorum has run into one.
fn follows_advice(world: &mut World) -> bool {
    world.replace_voter_that_never_met_leader()
        || world.replace_voter_that_met_mistaken_restore()
        || world.restore_former_names()
        || world.transfer_from_wrong_address()
}

/// Whether most voters have new disks, or lack records that they had. No leader can be elected then, and a controller has to name
/// the command that accepts the loss.
fn needs_recovery(world: &World) -> bool {
    let running = |id: NodeId| Some(world.hosts.get(&id)?.process.as_ref()?.node.raft());
    let votes =
        |id: NodeId| running(id).is_some_and(|raft| raft.is_voter() && !raft.is_recovering());
    let members = world.members();
    let mut able = members.iter().filter(|id| votes(**id)).peekable();
    able.peek().is_some()
        && world.told_to_recover
        && able.all(|id| {
            let voters = running(*id).expect("it votes").voters();
            voters.ids().into_iter().filter(|id| votes(*id)).count() < voters.majority()
        })
}

/// Why the quorum has not settled yet. `goal` is the leader, its epoch, and an offset that all have to
/// reach.
fn unsettled(
    world: &World,
    before: &[(NodeId, u64)],
    goal: &mut Option<(NodeId, Epoch, Offset)>,
    healed: Time,
) -> Option<String> {
    let Some(active) = world.active() else { return Some("nobody is active".to_owned()) };
    let status = |id: &NodeId| Some(world.hosts[id].process.as_ref()?.node.status());
    let leading = status(&active).expect("it runs");
    let reached = match goal {
        Some((leader, epoch, offset)) if (*leader, *epoch) == (active, leading.epoch) => *offset,
        _ => {
            *goal = Some((active, leading.epoch, leading.log_end));
            leading.log_end
        }
    };
    let voters = |id: &NodeId| {
        let raft = world.hosts[id].process.as_ref().map(|process| process.node.raft());
        raft.map(|raft| (raft.voters().ids(), raft.kraft_version()))
    };
    let changes = world.hosts[&active].process.as_ref().map(|it| it.node.raft().view());
    if changes.is_some_and(|view| view.voter_change == Some(true)) {
        return Some(format!("c{active} is still changing the voters"));
    }
    for id in &world.members() {
        let Some(status) = status(id) else { return Some(format!("c{id} does not run")) };
        if (status.leader, status.epoch) != (Some(active), leading.epoch) {
            return Some(format!("c{id} does not follow c{active}: {status:?}"));
        }
        if status.applied < reached {
            return Some(format!("c{id} has not reached {reached}: {status:?}"));
        }
        // A change that was begun is finished on all nodes or on none.
        if voters(id) != voters(&active) {
            let (theirs, ours) = (voters(id), voters(&active));
            return Some(format!("c{id} has voters {theirs:?}, the leader has {ours:?}"));
        }
    }
    for (id, broker) in &world.brokers {
        if broker.epoch.is_none() || broker.fenced || broker.replica.applied < reached {
            return Some(format!("b{id} does not work at {reached}: {}", broker.summary()));
        }
    }
    let node = &world.hosts[&active].process.as_ref().expect("it runs").node;
    if world.options.storm_step.is_some() {
        if node.quorum_view().backlog != BacklogSize::default() {
            return Some(format!("c{active} is not done: {:?}", node.quorum_view().backlog));
        }
        let can_lead =
            |id: &NodeId| node.committed().cluster.broker(*id).is_some_and(|it| it.is_active());
        for Found { partition, .. } in node.committed().topics.leaderless(Position::default()) {
            let eligible =
                if partition.isr().is_empty() { partition.elr() } else { partition.isr() };
            if eligible.iter().any(can_lead) {
                return Some(format!("nobody elects a leader for {partition:?}"));
            }
        }
    }
    for (id, acknowledged) in before {
        let admin = &world.admins[id];
        let waits = admin.waiting_since().is_some_and(|since| since < healed);
        if waits || admin.acknowledged < acknowledged + 2 {
            return Some(format!("a{id} is not answered: {}", admin.summary()));
        }
    }
    None
}

impl World {
    /// Checks that everything acknowledged to clients is there.
    fn check_clients(&mut self) {
        if self.invariants.cluster_mut().last_copy().is_some() {
            return;
        }
        for (id, admin) in &self.admins {
            admin.oracle.check(id.0, self.invariants.cluster().newest_image());
        }
        self.race.check(self.now, self.invariants.cluster().newest_image());
    }
}
