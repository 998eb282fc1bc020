//! Detects problems in each observation, and requests repairs if that is enabled.

use crate::api::Channel;
use crate::clock::wall_ms;
use crate::{Controls, Observation, Observations, Requests, Settings};
use quorate_balancer::Request;
use quorate_balancer::detect::{Facts, Finding, Healing, Kind, KnownFinding, Rules, Watch, detect};
use quorate_base::Time;
use quorate_operations::{
    Call, ClientRequest, ClientResponse, ExecutorState, MoveLimits, Parameters, Refused, TaskId,
    TaskStatus,
};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

/// Repairs that depend on the load need at least this share of partitions with a measured load.
const MEASURED_MIN: f64 = 0.9;

/// A detected problem, for clients.
#[derive(Clone, PartialEq, Debug)]
pub struct Detected {
    /// The problem.
    pub finding: Finding,
    /// When it was first seen, in milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// The task that repairs it, if there is one.
    pub task: Option<TaskId>,
}

/// The problems in the newest observation.
pub type Detections = watch::Receiver<Vec<Detected>>;

/// Detects problems and requests repairs.
#[derive(Debug)]
pub struct Healer {
    rules: Arc<Rules>,
    /// A broker that has been dead for less than this time may be restarting.
    restart_time: Duration,
    controls: watch::Receiver<Controls>,
    operations: Channel,
    detections: watch::Sender<Vec<Detected>>,
    watch: Watch,
    /// The last repair of each kind, and when it was requested.
    tasks: Vec<(Kind, TaskId, Time)>,
    /// Whether no operation ran when the last observation was checked.
    was_free: bool,
    /// The repairs that wait for a broker that is down.
    held_back: Vec<Kind>,
    start: Instant,
}

impl Healer {
    /// Creates a healer, and the channel with its results.
    pub fn new(
        settings: &Settings,
        requests: Requests,
        controls: watch::Receiver<Controls>,
    ) -> (Healer, Detections) {
        let (detections, receiver) = watch::channel(Vec::new());
        let healer = Healer {
            rules: Arc::new(settings.detection.clone()),
            restart_time: settings.operations.dead_broker_after,
            controls,
            operations: Channel::new(requests),
            detections,
            watch: Watch::default(),
            tasks: Vec::new(),
            was_free: true,
            held_back: Vec::new(),
            start: Instant::now(),
        };
        (healer, receiver)
    }

    /// Runs until there are no more observations.
    pub async fn run(mut self, mut observations: Observations) {
        loop {
            let newest = observations.borrow_and_update().clone();
            if let Some(observation) = newest {
                self.look(observation).await;
            }
            if observations.changed().await.is_err() {
                return;
            }
        }
    }

    async fn look(&mut self, observation: Arc<Observation>) {
        // Only the operations know which brokers were emptied or demoted on purpose.
        let Some(state) = self.state().await else { return };
        let (rules, seen) = (self.rules.clone(), observation.clone());
        let is_free = state.task.is_none();
        let findings = spawn_blocking(move || find(&seen, &state, &rules)).await;
        let now = self.now();
        // This fails only when the process exits.
        self.watch.update(now, findings.unwrap_or_default());
        // The first observation after an operation may be from before its end.
        if std::mem::replace(&mut self.was_free, is_free)
            && is_free
            && let Some(state) = self.state().await
        {
            // An administrator may have disabled a repair during the detection.
            let healing = self.controls.borrow().healing_in(&state);
            self.repair(now, observation.measured, healing).await;
        }
        self.publish(now);
    }

    async fn state(&self) -> Option<ExecutorState> {
        match self.operations.ask(ClientRequest::State).await {
            Ok(ClientResponse::State(state)) => Some(state),
            _ => None,
        }
    }

    fn now(&self) -> Time {
        Time::from_millis(u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Requests the repair that is due, in the same way as any client.
    async fn repair(&mut self, now: Time, measured: f64, mut healing: Healing) {
        // The load from before a pause may be long gone.
        let is_paused = self.controls.borrow().measuring_paused.is_some();
        if measured < MEASURED_MIN || is_paused {
            healing.delays.retain(|kind, _| match kind {
                // The load of partitions without a leader is never measured.
                Kind::DeadBroker | Kind::DeadDisk => measured > 0.0 || is_paused,
                // No data moves.
                _ => *kind == Kind::DemotedBroker,
            });
        }
        // Most plans also empty a dead broker. So they wait while the repair of that broker is off, or not due.
        let dead_delay = healing.delays.get(&Kind::DeadBroker).copied();
        let is_spared = |it: &KnownFinding| {
            is_dead(it) && dead_delay.is_none_or(|delay| it.since + delay > now)
        };
        self.held_back = healing.delays.keys().copied().collect();
        if self.watch.known().iter().any(is_spared) {
            healing.delays.retain(|kind, _| match kind {
                Kind::DeadBroker | Kind::DeadDisk => dead_delay.is_some(),
                _ => matches!(kind, Kind::FullDisk | Kind::DemotedBroker),
            });
        }
        self.held_back.retain(|it| !healing.delays.contains_key(it));
        let Some((kind, request)) = self.watch.next_repair(now, &healing) else { return };
        let restart_time = healing
            .delays
            .get(&Kind::DeadBroker)
            .map_or(self.restart_time, |it| self.restart_time.min(*it));
        if request == Request::FixOffline && self.watch.has_new_dead_broker(now, restart_time) {
            return;
        }
        match self.request_repair(self.call(kind, &request)).await {
            Ok(ClientResponse::Task(task)) => {
                tracing::info!("Task {} repairs {}.", task.id, kind.name());
                self.tasks.retain(|(of, ..)| *of != kind);
                self.tasks.push((kind, task.id, now));
            }
            // The repair will be requested again when no other operation is running.
            Ok(_) | Err(Refused::OtherOperation(_) | Refused::Unavailable { .. }) => return,
            Err(refused) => {
                tracing::warn!("{} cannot be repaired: {refused:?}", kind.name());
                self.tasks.retain(|(of, ..)| *of != kind);
            }
        }
        self.watch.note_requested(now, kind, request);
    }

    /// The operations return the task of an equal repair that has just ended. But the problem is here again, so it
    /// needs a new plan.
    async fn request_repair(&self, call: Call) -> Result<ClientResponse, Refused> {
        let response = self.operations.ask(ClientRequest::Run(call.clone())).await?;
        match &response {
            ClientResponse::Task(task) if task.status != TaskStatus::Executing => {
                self.operations.ask(ClientRequest::Propose(call.clone())).await?;
                self.operations.ask(ClientRequest::Run(call)).await
            }
            _ => Ok(response),
        }
    }

    fn call(&self, kind: Kind, request: &Request) -> Call {
        let goals = match kind {
            Kind::ViolatedGoal => &self.rules.plans.goals[..],
            _ => &[],
        };
        Call {
            parameters: Parameters {
                request: request.clone(),
                excluded_topics: None,
                destination_brokers: Vec::new(),
                goals: goals.iter().map(|it| it.name().to_owned()).collect(),
                // This also distinguishes it from an administrator's request, whose plan may be old.
                skip_hard_goals: true,
                data_max_mb: None,
                limits: MoveLimits::default(),
            },
            request_line: format!(
                "POST /kafkacruisecontrol/self_healing?dryrun=false&for={}",
                kind.name()
            ),
            client: Call::SELF_HEALING.to_owned(),
            reason: Some(format!("Self-healing: {}", kind.name())),
            received_ms: wall_ms(),
            only_proposed: false,
            seen_proposal: None,
        }
    }

    fn publish(&self, now: Time) {
        let wall_ms = wall_ms();
        // The list is not updated while an operation runs.
        let is_any_down = self.watch.known().iter().any(is_dead);
        let detected = self.watch.known().iter().map(|it| {
            let kind = it.finding.problem.kind();
            let age = i64::try_from(now.since(it.since).as_millis()).unwrap_or(i64::MAX);
            let repair = self.tasks.iter().find(|(of, _, at)| *of == kind && it.since <= *at);
            let mut finding = it.finding.clone();
            if is_any_down && self.held_back.contains(&kind) {
                finding.details +=
                    "; its repair waits, because it would also empty a broker that is down";
            }
            Detected {
                finding,
                since_ms: wall_ms.saturating_sub(age),
                task: repair.map(|(_, task, _)| *task),
            }
        });
        self.detections.send_replace(detected.collect());
    }
}

fn is_dead(known: &KnownFinding) -> bool {
    known.finding.problem.kind() == Kind::DeadBroker
}

fn find(observation: &Observation, state: &ExecutorState, rules: &Rules) -> Vec<Finding> {
    let facts = Facts {
        cluster: &observation.cluster,
        current: observation.current(),
        out_of_sync: &observation.out_of_sync,
        moving: &observation.moving,
        emptied: &state.removed_brokers,
        demoted: &state.demoted_brokers,
    };
    detect(&facts, rules)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_balancer::detect::Problem;
    use quorate_base::NodeId;
    use quorate_client::Options;

    const MINUTE: Duration = Duration::from_secs(60);

    /// The repair that the healer requests after an hour. Each problem comes with its age in minutes, the oldest first.
    async fn requested(problems: &[(Problem, u32)], measured: f64) -> Option<Request> {
        requested_with(Controls::default(), None, problems, measured).await
    }

    async fn requested_with(
        controls: Controls,
        off: Option<Kind>,
        problems: &[(Problem, u32)],
        measured: f64,
    ) -> Option<Request> {
        let (requests, mut pending) = tokio::sync::mpsc::channel(1);
        let kinds = Kind::ALL.into_iter().filter(|it| Some(*it) != off);
        let healing = Healing { delays: kinds.map(|it| (it, it.default_delay())).collect() };
        let (_changes, controls) = watch::channel(controls);
        let (mut healer, _) =
            Healer::new(&Settings::new(Vec::new(), Options::default()), requests, controls);
        let mut findings = Vec::new();
        for (problem, age) in problems {
            findings.push(Finding { problem: problem.clone(), details: String::new() });
            healer.watch.update(Time::ZERO + MINUTE * (60 - age), findings.clone());
        }
        tokio::select! {
            () = healer.repair(Time::ZERO + MINUTE * 60, measured, healing) => None,
            request = pending.recv() => match request?.request {
                ClientRequest::Run(call) => Some(call.parameters.request),
                other => panic!("{other:?}"),
            },
        }
    }

    #[test]
    fn task_does_not_repair_a_later_problem() {
        let (requests, controls) =
            (tokio::sync::mpsc::channel(1).0, watch::channel(Controls::default()).1);
        let (mut healer, detections) =
            Healer::new(&Settings::new(Vec::new(), Options::default()), requests, controls);
        let dead =
            |id| Finding { problem: Problem::DeadBroker(NodeId(id)), details: String::new() };
        healer.watch.update(Time::ZERO, vec![dead(1)]);
        healer.tasks.push((Kind::DeadBroker, TaskId(Default::default()), Time::ZERO));
        healer.watch.update(Time::ZERO + MINUTE, vec![dead(1), dead(2)]);
        healer.publish(Time::ZERO + MINUTE);
        assert!(detections.borrow().iter().map(|it| it.task.is_some()).eq([true, false]));
    }

    #[tokio::test]
    async fn repairs_that_need_the_load_wait_for_it() {
        for problem in [
            Problem::EmptyBroker(NodeId(1)),
            Problem::ViolatedGoal(quorate_balancer::Goal::RackAware),
            Problem::FullDisk(NodeId(1), "/a".to_owned()),
        ] {
            let problems = [(problem, 60)];
            assert_eq!(requested(&problems, 0.89).await, None, "{problems:?}");
            assert!(requested(&problems, 0.9).await.is_some(), "{problems:?}");
        }
        let dead = [(Problem::DeadBroker(NodeId(1)), 60)];
        assert_eq!(requested(&dead, 0.0).await, None);
        assert_eq!(requested(&dead, 0.1).await, Some(Request::FixOffline));
    }

    #[tokio::test]
    async fn only_failures_are_repaired_during_a_pause() {
        let paused = || Controls { measuring_paused: Some(String::new()), ..Controls::default() };
        let (empty, dead) = (Problem::EmptyBroker(NodeId(1)), Problem::DeadBroker(NodeId(1)));
        assert_eq!(requested_with(paused(), None, &[(empty, 60)], 1.0).await, None);
        assert_eq!(
            requested_with(paused(), None, &[(dead, 60)], 0.0).await,
            Some(Request::FixOffline)
        );
    }

    #[tokio::test]
    async fn other_repairs_leave_a_broker_in_maintenance_alone() {
        let dead = Problem::DeadBroker(NodeId(3));
        for other in
            [Problem::EmptyBroker(NodeId(1)), Problem::DeadDisk(NodeId(1), "/a".to_owned())]
        {
            let problems = [(other, 60), (dead.clone(), 50)];
            let with = |problems| {
                requested_with(Controls::default(), Some(Kind::DeadBroker), problems, 1.0)
            };
            assert!(with(&problems[..1]).await.is_some());
            assert_eq!(with(&problems).await, None);
        }
        assert_eq!(
            requested(&[(Problem::EmptyBroker(NodeId(1)), 60), (dead, 10)], 1.0).await,
            None
        );
    }

    #[tokio::test]
    async fn repair_that_waits_says_why() {
        let (requests, controls) =
            (tokio::sync::mpsc::channel(1).0, watch::channel(Controls::default()).1);
        let (mut healer, detections) =
            Healer::new(&Settings::new(Vec::new(), Options::default()), requests, controls);
        let problems =
            [Problem::DeadBroker(NodeId(3)), Problem::DeadDisk(NodeId(1), "/a".to_owned())];
        healer.watch.update(
            Time::ZERO,
            problems.map(|problem| Finding { problem, details: String::new() }).into(),
        );
        healer.repair(Time::ZERO, 1.0, Healing { delays: [(Kind::DeadDisk, MINUTE)].into() }).await;
        healer.publish(Time::ZERO);
        assert!(
            detections
                .borrow()
                .iter()
                .map(|it| it.finding.details.contains("waits"))
                .eq([false, true])
        );
    }

    #[tokio::test]
    async fn repair_of_offline_replicas_waits_for_a_restarting_broker() {
        for old in [Problem::DeadBroker(NodeId(1)), Problem::DeadDisk(NodeId(1), "/a".to_owned())] {
            for (minutes, expected) in [(2, None), (3, Some(Request::FixOffline))] {
                let problems = [(old.clone(), 60), (Problem::DeadBroker(NodeId(2)), minutes)];
                assert_eq!(requested(&problems, 1.0).await, expected, "{problems:?}");
            }
        }
    }
}
