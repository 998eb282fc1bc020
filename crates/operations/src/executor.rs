//! The part of a process that moves data, or watches the process that does.
//!
//! A standby reads the topic. It takes over if there is work and the owner is silent. The owner works in rounds: read the topic,
//! look at the cluster, decide, write what comes next, look again, send.

use crate::cluster::ObservedCluster;
use crate::contents::Contents;
use crate::decide::{active, decide};
use crate::event::{Action, Failure, KafkaResponse, Level, Waiter, WriteResult};
use crate::last_look::{Checked, last_look};
use crate::mutant::mutated;
use crate::outages::{Lost, Outages};
use crate::own_topics::repair_own_topics;
use crate::rebuild::brokers_to_list;
use crate::record::{KafkaRequest, Owner, Record, RequestedMove};
use crate::refusals::Refusals;
use crate::settings::Settings;
use crate::throttles::throttles_to_observe;
use crate::unrecorded_stop::{UnrecordedStop, cancel_moves, cancel_without_owner, planned_moves};
use crate::view::View;
use crate::waiting::needs_sizes;
use quorate_base::{Now, Offset, Time};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The state of this part.
#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) struct Executor {
    stage: Stage,
    is_owner: bool,
    /// The owner's record as this process wrote it last, without requests that were not sent.
    owner: Owner,
    /// Moves that this process had requested when it stopped being the owner.
    last_requested: BTreeSet<RequestedMove>,
    /// A stop that clients wait for.
    pub unrecorded_stop: UnrecordedStop,
    /// This process only serves clients.
    is_client: bool,
    /// When the next round begins.
    wake: Time,
    /// No round begins before this time, because a request may still be in flight.
    not_before: Time,
    /// Earlier requests may arrive until this time.
    late_until: Time,
    /// A removal may be reported as complete if the cluster was observed after this.
    removal_after: Time,
    /// Whether the observation that is under way began after `removal_after`.
    may_complete_removal: bool,
    /// When to observe the cluster next, while there is no work.
    look_at: Time,
    /// When to write the next record, while there is work.
    beat_at: Time,
    /// The offset of the owner's newest record, as a standby saw it.
    seen: Option<Offset>,
    /// The owner counts as dead if it has written nothing until then.
    silent_at: Time,
    /// This process has not looked at the topic yet.
    is_new: bool,
    outages: Outages,
    refused: Refusals,
    /// Why this process failed to become the owner at its last attempt. Only set while there is no other owner.
    blocked: Option<String>,
    /// The internal topics may have too few replicas to be written to.
    suspects_topics: bool,
    is_ending: bool,
}

/// What it waits for.
#[derive(Clone, PartialEq, Hash, Debug)]
enum Stage {
    /// The next round.
    Wait,
    Read,
    TakeOver,
    /// The topic's content, after the take-over.
    Load,
    Observe,
    /// The new record. The old one tells which requests were sent before. The flag: the next round begins at once.
    Write(Box<Owner>, bool),
    /// The second observation, with the record from before.
    LookAgain(Box<Owner>),
    Send(Vec<KafkaRequest>),
    /// The last record of a process that ends.
    Resign,
    /// The topic's content, to repair internal topics or to cancel stopped moves without a record.
    ReadForRepair,
    ObserveForRepair,
    /// The cluster, to cancel moves without a record.
    ObserveForStop,
    Ended,
}

/// What all functions here need.
pub(crate) struct Context<'a> {
    pub settings: &'a Settings,
    pub now: Now,
    pub contents: &'a Contents,
    pub actions: &'a mut Vec<Action>,
}

impl Context<'_> {
    fn log(&mut self, level: Level, text: String) {
        self.actions.push(Action::Log(level, text));
    }
}

impl Executor {
    pub fn new() -> Executor {
        Executor {
            stage: Stage::Wait,
            is_owner: false,
            owner: Owner::default(),
            last_requested: BTreeSet::new(),
            unrecorded_stop: UnrecordedStop::None,
            is_client: false,
            wake: Time::ZERO,
            not_before: Time::ZERO,
            late_until: Time::ZERO,
            removal_after: Time::ZERO,
            may_complete_removal: false,
            look_at: Time::ZERO,
            beat_at: Time::ZERO,
            seen: None,
            silent_at: Time::ZERO,
            is_new: true,
            outages: Outages::default(),
            refused: Refusals::default(),
            blocked: None,
            suspects_topics: false,
            is_ending: false,
        }
    }

    pub fn for_clients() -> Executor {
        Executor { is_client: true, stage: Stage::Ended, ..Executor::new() }
    }

    pub fn next_timeout(&self) -> Option<(Time, &'static str)> {
        let why = if self.is_owner { "look at the operations" } else { "look at the owner" };
        let round = (self.stage == Stage::Wait).then_some((self.wake.max(self.not_before), why));
        let stop = self.next_unrecorded_stop().map(|at| (at, "cancel moves without a record"));
        round.into_iter().chain(stop).min()
    }

    /// The driver drops the result of what is interrupted here.
    fn next_unrecorded_stop(&self) -> Option<Time> {
        let can_interrupt = matches!(
            self.stage,
            Stage::Wait | Stage::Read | Stage::TakeOver | Stage::Load | Stage::Ended
        );
        match self.unrecorded_stop {
            UnrecordedStop::Due(at) if can_interrupt => Some(at),
            UnrecordedStop::AfterRound(at) if self.is_client => Some(at),
            _ => None,
        }
    }

    /// Why this process cannot execute anything. `None`: it can, or another one does.
    pub fn blocked(&self) -> Option<&str> {
        self.blocked.as_deref()
    }

    pub fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    /// Whether it moves data, as far as it knows.
    pub fn is_owner(&self) -> bool {
        self.is_owner
    }

    /// Sets the clock to another time and forgets what has no effect any more.
    #[cfg(feature = "mutants")]
    pub fn forget_elapsed(&mut self, now: Time, to: Time) {
        let forever = std::time::Duration::from_secs(24 * 3600);
        let times = [
            &mut self.wake,
            &mut self.not_before,
            &mut self.late_until,
            &mut self.removal_after,
            &mut self.look_at,
            &mut self.beat_at,
            &mut self.silent_at,
        ];
        for at in times.into_iter().chain(self.outages.times()) {
            let rest = at.since(now);
            *at = match *at <= now {
                true => Time::ZERO,
                false => to + if rest > forever / 2 { forever } else { rest },
            };
        }
        self.refused.forget_small_counts();
        if self.stage == Stage::Wait {
            self.may_complete_removal = false;
            self.seen = None;
        }
    }

    /// Whether it waits for the next round, which begins with reading everything.
    #[cfg(feature = "mutants")]
    pub fn is_waiting(&self) -> bool {
        self.stage == Stage::Wait
    }

    /// A record could not be written.
    pub fn suspect_topics(&mut self) {
        self.suspects_topics = true;
    }

    /// A client has just approved or stopped something.
    pub fn hurry(&mut self, now: Time) {
        self.wake = self.wake.min(now);
    }

    pub fn end(&mut self, cx: &mut Context<'_>) {
        self.is_ending = true;
        self.hurry(cx.now.time);
        self.timeout(cx);
    }

    pub fn timeout(&mut self, cx: &mut Context<'_>) {
        if self.next_unrecorded_stop().is_some_and(|at| at <= cx.now.time) {
            if matches!(self.stage, Stage::TakeOver | Stage::Load) {
                // The next round begins it again.
                self.silent_at = cx.now.time;
            }
            self.stage = Stage::ObserveForStop;
            self.unrecorded_stop = UnrecordedStop::AfterRound(cx.now.time + cx.settings.poll);
            cx.actions.extend([Action::StartTimer, Action::ObserveForStop]);
            return;
        }
        let is_due = self.is_ending || cx.now.time >= self.wake.max(self.not_before);
        if self.stage != Stage::Wait || !is_due {
            return;
        }
        if self.is_ending {
            if !self.is_owner {
                self.stage = Stage::Ended;
                return;
            }
            let owner = Owner { has_resigned: true, ..self.owner.clone() };
            self.stage = Stage::Resign;
            cx.actions.push(Action::WriteAsOwner(vec![Record::Owner(Arc::new(owner))]));
            return;
        }
        self.unrecorded_stop.begin_round();
        if self.suspects_topics {
            self.suspects_topics = false;
            self.stage = Stage::ReadForRepair;
            cx.actions.push(Action::StartTimer);
        } else {
            self.stage = Stage::Read;
        }
        cx.actions.push(Action::ReadTopic(Waiter::Executor));
    }

    fn wait(&mut self, until: Time) {
        self.stage = if self.is_client { Stage::Ended } else { Stage::Wait };
        self.wake = until;
    }

    /// The topic was read; `cx.contents` has the records already.
    pub fn topic_read(&mut self, result: Result<(), Failure>, cx: &mut Context<'_>) {
        if !matches!(self.stage, Stage::Read | Stage::Load | Stage::ReadForRepair) {
            return;
        }
        let next = cx.now.time + cx.settings.poll;
        if let Err(Failure { why }) = result {
            if self.stage == Stage::ReadForRepair {
                cx.actions.push(Action::StopTimer);
            }
            if self.stage == Stage::Load {
                self.lose(cx);
            }
            cx.log(Level::Warning, format!("The internal topic cannot be read: {why}"));
            return self.wait(next);
        }
        match self.stage {
            Stage::Read if self.is_owner => {
                if cx.contents.has_work() || cx.now.time >= self.look_at {
                    self.look_at = cx.now.time + cx.settings.idle_look;
                    self.observe(Stage::Observe, cx);
                } else {
                    self.wait(next);
                }
            }
            Stage::Read => self.watch_owner(cx),
            Stage::Load => self.load(cx),
            Stage::ReadForRepair => self.observe(Stage::ObserveForRepair, cx),
            _ => {}
        }
    }

    fn observe(&mut self, stage: Stage, cx: &mut Context<'_>) {
        self.may_complete_removal = cx.now.time >= self.removal_after;
        self.stage = stage;
        let entries = throttles_to_observe(cx.contents, cx.settings, &self.owner);
        let listed = match needs_sizes(cx.contents, cx.settings, cx.now.wall_ms) {
            true => cx.contents.brokers.clone(),
            false => brokers_to_list(cx.contents),
        };
        cx.actions.push(Action::Observe(entries, listed));
    }

    /// A standby decides whether to take over.
    fn watch_owner(&mut self, cx: &mut Context<'_>) {
        let (now, has_work) = (cx.now.time, cx.contents.has_work());
        let owner = cx.contents.owner.as_ref();
        let offset = owner.map(|(offset, _)| *offset);
        let has_owner = owner.is_some_and(|(_, it)| !it.has_resigned);
        if offset != self.seen || !has_work {
            self.silent_at = now + cx.settings.take_over_after;
            self.blocked.take_if(|_| has_owner);
            self.seen = offset;
        }
        // While there is no work, a take-over disturbs nobody: the newest process becomes the owner.
        // An owner that watches absent or cordoned brokers writes nothing. It may be dead, so this process watches them too.
        let watches = owner.is_some_and(|(_, it)| !it.configs.is_empty());
        let is_free = !has_owner || (self.is_new || watches) && !has_work;
        self.is_new = false;
        if is_free || has_work && now >= self.silent_at {
            self.stage = Stage::TakeOver;
            cx.actions.push(Action::TakeOver);
        } else {
            self.wait(now + cx.settings.poll);
        }
    }

    pub fn taken_over(&mut self, result: Result<(), Failure>, cx: &mut Context<'_>) {
        if self.stage != Stage::TakeOver {
            return;
        }
        match result {
            Ok(()) if mutated!(cx.settings, ReadsBeforeTakeOver) => self.load(cx),
            Ok(()) => {
                self.stage = Stage::Load;
                cx.actions.push(Action::ReadTopic(Waiter::Executor));
            }
            Err(Failure { why }) => {
                if self.blocked.as_ref() != Some(&why) {
                    cx.log(Level::Warning, format!("This process cannot move data: {why}"));
                }
                self.blocked = Some(why);
                self.suspects_topics = true;
                self.is_new = true;
                self.wait(cx.now.time + cx.settings.heartbeat);
            }
        }
    }

    /// Begins as the owner from the state that the previous owner left.
    fn load(&mut self, cx: &mut Context<'_>) {
        let now = cx.now.time;
        self.is_owner = true;
        self.blocked = None;
        self.last_requested.clear();
        self.owner =
            cx.contents.owner.as_ref().map_or_else(Owner::default, |(_, it)| (**it).clone());
        let waits = !self.owner.next.is_empty() && !mutated!(cx.settings, IgnoresSendLimit);
        let limit = now + cx.settings.send_limit;
        self.not_before = if waits { limit } else { now };
        self.removal_after = limit;
        if !self.owner.next.is_empty() || !self.owner.requested.is_empty() {
            self.late_until = now + cx.settings.late_requests;
        }
        (self.beat_at, self.look_at) = (now, now);
        cx.log(Level::Info, "This process now moves data.".to_owned());
        self.wait(now);
    }

    /// Call this if another process is the owner, or if the result of a write is unknown.
    fn lose(&mut self, cx: &mut Context<'_>) {
        self.is_owner = false;
        self.suspects_topics = true;
        self.owner = Owner::default();
        self.refused = Refusals::default();
        self.seen = cx.contents.owner.as_ref().map(|(offset, _)| *offset);
        self.silent_at = cx.now.time + cx.settings.take_over_after;
        self.wait(cx.now.time + cx.settings.poll);
    }

    pub fn observed(&mut self, result: Result<ObservedCluster, Failure>, cx: &mut Context<'_>) {
        let stage = std::mem::replace(&mut self.stage, Stage::Wait);
        let next = cx.now.time + cx.settings.poll;
        let mut cluster = match result {
            Ok(cluster) => cluster,
            Err(Failure { why }) => {
                match stage {
                    Stage::LookAgain(before) => {
                        let unsent = KafkaResponse::NotSent(Failure { why: why.clone() });
                        for request in &self.owner.next {
                            self.refused.count(request.clone(), &unsent);
                        }
                        self.forget_unsent(*before);
                        cx.actions.push(Action::StopTimer);
                    }
                    Stage::ObserveForRepair | Stage::ObserveForStop => {
                        cx.actions.push(Action::StopTimer);
                    }
                    _ => {}
                }
                cx.log(Level::Warning, format!("The cluster cannot be observed: {why}"));
                return self.wait(next);
            }
        };
        self.refused.compare(&mut cluster, cx.contents.is_stopping());
        if matches!(stage, Stage::Observe | Stage::ObserveForRepair) {
            self.outages.update(&cluster, cx.now.time + cx.settings.dead_broker_after);
        }
        match stage {
            Stage::Observe => self.decide(&cluster, cx),
            Stage::LookAgain(before) => {
                let Checked { send, owner } = last_look(&self.owner, &before, &cluster);
                self.refused.count_overtaken(&self.owner.next, &send);
                self.owner = owner;
                self.send(send, cx);
            }
            Stage::ObserveForRepair => {
                let lost = self.outages.lost(cx.now.time);
                let mut requests = repair_own_topics(&self.view(&cluster, &lost, cx));
                if self.blocked.is_some() {
                    requests.extend(cancel_without_owner(&cluster, cx.contents));
                }
                self.send(requests, cx);
            }
            Stage::ObserveForStop => {
                let in_topic = cx.contents.owner.as_ref().map(|(_, it)| &**it);
                let owner = in_topic.filter(|_| !self.is_owner).unwrap_or(&self.owner);
                let mut own = self.last_requested.clone();
                own.extend(if self.is_owner { Vec::new() } else { planned_moves(cx.contents) });
                let (requests, moving) = cancel_moves(&cluster, owner, &own);
                // Without the owner's record, own moves are not known yet.
                if moving == 0 && (self.is_owner || owner != &Owner::default()) {
                    self.unrecorded_stop = UnrecordedStop::Done;
                } else if !requests.is_empty() {
                    let count = requests.len();
                    let text = format!(
                        "Kafka has not recorded a client's stop yet. {count} moves are cancelled anyway."
                    );
                    cx.log(Level::Info, text);
                }
                self.send(requests, cx);
            }
            other => self.stage = other,
        }
    }

    /// Nothing was sent: the requests of the new record are not under way.
    fn forget_unsent(&mut self, before: Owner) {
        self.owner.requested = before.requested;
        self.owner.configs = before.configs;
        self.owner.extended = before.extended;
    }

    fn send(&mut self, requests: Vec<KafkaRequest>, cx: &mut Context<'_>) {
        if requests.is_empty() {
            cx.actions.push(Action::StopTimer);
            return self.wait(cx.now.time + cx.settings.poll);
        }
        cx.actions.push(Action::Send(requests.clone()));
        cx.actions.push(Action::StopTimer);
        cx.actions.extend(crate::news::cancellations(&requests));
        self.stage = Stage::Send(requests);
    }

    fn view<'a>(
        &'a self,
        cluster: &'a ObservedCluster,
        lost: &'a Lost,
        cx: &Context<'a>,
    ) -> View<'a> {
        View {
            settings: cx.settings,
            contents: cx.contents,
            owner: &self.owner,
            cluster,
            lost,
            refused: &self.refused,
            wall_ms: cx.now.wall_ms,
            expects_late_requests: cx.now.time < self.late_until,
            may_complete_removal: self.may_complete_removal,
        }
    }

    fn decide(&mut self, cluster: &ObservedCluster, cx: &mut Context<'_>) {
        let now = cx.now.time;
        if cx.contents.active().is_some_and(|id| !cx.contents.operations.contains_key(&id)) {
            // A new operation tries everything again. An administrator may have removed the cause.
            self.refused = Refusals::default();
        }
        let lost = self.outages.lost(now);
        let view = self.view(cluster, &lost, cx);
        if !repair_own_topics(&view).is_empty() {
            // No record can be written. The next round looks again, with the timer, and repairs them.
            self.suspects_topics = true;
            return self.wait(now);
        }
        let active = active(&view);
        let is_stopped = active.is_some_and(|(id, _)| cx.contents.stops.contains(&id));
        if self.unrecorded_stop != UnrecordedStop::None && !is_stopped {
            // Nothing begins while a client waits for its stop.
            return self.wait(now + cx.settings.poll);
        }
        let is_idle = active.is_none();
        let decision = decide(&view);
        let has_work = cx.contents.has_work();
        let is_due = has_work && now >= self.beat_at;
        let forgets = is_idle && decision.owner.requested != self.owner.requested;
        if decision.is_empty(&self.owner) && !is_due && !forgets {
            return self.wait(now + cx.settings.poll);
        }
        let records_first_only = mutated!(cx.settings, RecordsFirstRequestOnly);
        let is_unrecorded = mutated!(cx.settings, SendsUnrecorded)
            || records_first_only && !self.owner.requested.is_empty();
        if is_unrecorded && !decision.owner.next.is_empty() {
            self.owner = decision.owner;
            return self.send(self.owner.next.clone(), cx);
        }
        self.beat_at = now + cx.settings.heartbeat;
        let begins =
            decision.operations.iter().any(|(id, _)| !cx.contents.operations.contains_key(id));
        if begins {
            self.removal_after = now + cx.settings.send_limit;
        }
        let at_once = !decision.is_empty(&self.owner);
        let owner = decision.owner.clone();
        if !owner.next.is_empty() && !mutated!(cx.settings, IgnoresSendLimit) {
            cx.actions.push(Action::StartTimer);
        }
        cx.actions.push(Action::WriteAsOwner(decision.into_records()));
        let before = std::mem::replace(&mut self.owner, owner);
        self.stage = Stage::Write(Box::new(before), at_once);
    }

    pub fn written(&mut self, result: WriteResult, cx: &mut Context<'_>) {
        match (std::mem::replace(&mut self.stage, Stage::Wait), result) {
            (Stage::Resign, _) => self.stage = Stage::Ended,
            (Stage::Write(before, at_once), WriteResult::Written) => {
                if self.owner.next.is_empty() {
                    let pause = if at_once { std::time::Duration::ZERO } else { cx.settings.poll };
                    self.wait(cx.now.time + pause);
                } else if mutated!(cx.settings, LooksOnce) {
                    self.send(self.owner.next.clone(), cx);
                } else {
                    self.stage = Stage::LookAgain(before);
                    let entries = self.owner.next.iter().filter_map(KafkaRequest::config_entry);
                    cx.actions.push(Action::ObserveMoves(entries.cloned().collect()));
                }
            }
            (Stage::Write(before, _), WriteResult::Failed(failure)) => {
                self.write_failed(*before, &failure, cx);
            }
            (Stage::Write(before, _), WriteResult::Unknown(failure)) => {
                self.write_failed(*before, &failure, cx);
                // Its transaction may be open. Until that is aborted, no process can read what follows.
                self.stage = Stage::TakeOver;
                cx.actions.push(Action::TakeOver);
            }
            (other, _) => self.stage = other,
        }
    }

    fn write_failed(&mut self, before: Owner, failure: &Failure, cx: &mut Context<'_>) {
        if !self.owner.next.is_empty() {
            cx.actions.push(Action::StopTimer);
        }
        let why = &failure.why;
        cx.log(Level::Info, format!("This process no longer moves data: {why}"));
        self.last_requested = before.requested;
        self.lose(cx);
    }

    pub fn sent(&mut self, responses: &[KafkaResponse], cx: &mut Context<'_>) {
        let Stage::Send(requests) = std::mem::replace(&mut self.stage, Stage::Wait) else { return };
        let now = cx.now.time;
        let is_missing = responses.len() != requests.len()
            || responses.iter().any(|it| matches!(it, KafkaResponse::Missing(_)));
        // The moves follow at once when their throttles are set.
        let is_prepared = requests.iter().all(|it| matches!(it, KafkaRequest::SetConfig(..)))
            && responses.iter().all(|it| *it == KafkaResponse::Accepted)
            && !self.refused.needs_pause(&requests);
        let results = requests.into_iter().zip(responses);
        let refused: Vec<&str> =
            results.filter_map(|(it, response)| self.refused.count(it, response)).collect();
        if let Some(why) = refused.first() {
            let count = refused.len();
            let text = format!("Kafka has refused {count} requests. The first one: {why}");
            cx.log(Level::Warning, text);
        }
        if is_missing && !mutated!(cx.settings, IgnoresSendLimit) {
            self.not_before = now + cx.settings.send_limit;
            self.late_until = now + cx.settings.late_requests;
        }
        // Metadata that a broker serves may be older than the response.
        self.late_until = self.late_until.max(now + 2 * cx.settings.poll);
        self.wait(if is_prepared { now } else { now + cx.settings.poll });
    }
}
