//! The steps of a migration, as long as this node is the active controller.
//!
//! ```text
//! before the copy:  pause ─▶ survey ─▶ rehearse ─▶ claim ─▶ read ─▶ copy ─▶ mirror
//! after the copy:   pause ─▶ survey ─────────────▶ claim ─▶ read ─────────▶ mirror
//! ```
//!
//! Each failure leads back to the pause. After the copy, brokers get updates once the claim has succeeded, even if ZooKeeper fails.

use crate::brokers::Brokers;
use crate::control::{self, Claim, Forbidden};
use crate::event::Out;
use crate::mirror::{self, Mirror};
use crate::own_brokers::OwnBrokers;
use crate::problem::{Problem, some_of};
use crate::refusals::Refusals;
use crate::tree::{LOG_IN, all_parts, control_parts, to_znodes};
use crate::{Action, CallId, DriverConfig, Event, QuorumState, Status, Tree, WriteError, copy};
use quorate_base::{Epoch, LogLevel, NodeId, Now, Offset, Prng, Time};
use quorate_config::ZK_MIGRATION_FLAG as FLAG;
use quorate_metadata::{Image, ZkMigration};
use quorate_zookeeper::{ClusterState, Write, path};
use std::time::Duration;

/// The pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(500);
/// After a rehearsal that failed, the pause is the duration of its reads times this factor. ZooKeeper has other work.
const PAUSE_PER_READ: u32 = 4;
/// A leader that cannot use ZooKeeper for this long lets another voter try.
const HAND_OVER_AFTER: Duration = Duration::from_secs(15);
/// The longest term of such a leader, with the timeouts of its calls.
const FAILED_TERM_MAX: Duration = Duration::from_secs(60);

/// The migration as a state machine: it takes events and returns actions, without a clock or socket.
pub struct Driver {
    config: DriverConfig,
    prng: Prng,
    last_call: CallId,
    term: Option<Term>,
    /// Whether the log says that this quorum does not migrate.
    has_reported_idle: bool,
    outage: Option<Outage>,
}

/// The last term ended without ZooKeeper. If the leadership soon comes back, the other voters have probably failed too.
struct Outage {
    since: Time,
    forget_at: Time,
}

/// One epoch as the active controller of a quorum that migrates.
struct Term {
    epoch: Epoch,
    quorum: QuorumState,
    stage: Stage,
    /// The call to ZooKeeper that the stage waits for, and since when.
    call: Option<(CallId, Time)>,
    /// Set after the claim, once the metadata is copied.
    brokers: Option<Brokers>,
    own_brokers: OwnBrokers,
    /// Whether it has sent a claim. Before that, nothing in ZooKeeper can be from this term.
    has_claimed: bool,
    /// The time at which it transfers the leadership if ZooKeeper stays unusable, and the number of attempts so far.
    hand_over: Option<(Time, usize)>,
    /// The version of `/controller_epoch` at the last read, and the end of the log when that version was first seen.
    seen: Option<(i32, Offset)>,
    refused: Refusals,
    problem: Problem,
    /// The offsets and times. [`Driver::status`] adds the rest.
    status: Status,
}

enum Stage {
    /// Until the next survey.
    Pause(Time),
    /// Reads who controls the cluster.
    Survey,
    /// Reads everything, and makes a copy that it drops. A claim leaves the cluster without a controller until the copy is
    /// committed, so all obstacles must be known before.
    Rehearse,
    Claim(Claim),
    /// Reads everything.
    Read(Claim),
    /// Waits until the copy is committed, or refused.
    Copy {
        claim: Claim,
        tree: Tree,
        refused_copies: u64,
    },
    /// Returns control to the brokers, because the copy cannot happen now.
    Release,
    Mirror(Box<Mirroring>),
}

struct Mirroring {
    claim: Claim,
    mirror: Mirror,
    /// The image of the current plan, the end of its records, and when it was made.
    target: Option<(Image, Offset, Time)>,
    /// The end of the last plan that has postponed nothing. A rollback trusts `/migration`, so it names no later offset.
    complete_end: Offset,
    /// Whether ZooKeeper has caught up with an image at least once since it was read.
    is_complete: bool,
}

/// What one step may use.
struct Step<'a> {
    now: Now,
    config: &'a DriverConfig,
    prng: &'a mut Prng,
    out: Out<'a>,
}

impl Driver {
    /// Creates the driver of a node that is not active. The seed decides the ids of ACLs.
    pub fn new(config: DriverConfig, seed: u64) -> Driver {
        Driver {
            config,
            prng: Prng::new(seed),
            last_call: 0,
            term: None,
            has_reported_idle: false,
            outage: None,
        }
    }

    /// When to send [`Event::Timeout`], and the reason.
    pub fn next_timeout(&self) -> Option<(Time, &'static str)> {
        let term = self.term.as_ref()?;
        let survey = match term.stage {
            Stage::Pause(end) => Some((end, "look at ZooKeeper again")),
            Stage::Mirror(ref it) if term.call.is_none() => {
                let refused =
                    term.refused.next_timeout().map(|at| (at, "try a refused znode again"));
                refused
                    .into_iter()
                    .chain(it.mirror.next_timeout().map(|at| (at, "write tokens")))
                    .min()
            }
            _ => None,
        };
        let broker = term.brokers.as_ref().and_then(Brokers::next_timeout);
        survey.into_iter().chain(broker.map(|at| (at, "try a broker again"))).min()
    }

    /// For metrics.
    pub fn status(&self) -> Status {
        let Some(term) = &self.term else { return Status::default() };
        let stage = match &term.stage {
            Stage::Pause(_) => "pause",
            Stage::Survey => "survey",
            Stage::Rehearse => "rehearse",
            Stage::Claim(_) => "claim",
            Stage::Read(_) => "read",
            Stage::Copy { .. } => "copy",
            Stage::Release => "release",
            Stage::Mirror(it) if it.is_complete => "mirror",
            Stage::Mirror(_) => "compare",
        };
        let failing_brokers = term.brokers.as_ref().map_or(0, Brokers::failing);
        let instructs_brokers = term.brokers.as_ref().is_some_and(Brokers::has_any);
        let failed_disk = term.brokers.as_ref().and_then(Brokers::with_failed_disk);
        let stage = Some(stage);
        Status { stage, failing_brokers, failed_disk, instructs_brokers, ..term.status }
    }

    /// Handles one event and appends the resulting actions, in order.
    pub fn step(&mut self, now: Now, event: Event, actions: &mut Vec<Action>) {
        let out = Out { actions, last_call: &mut self.last_call };
        let step = &mut Step { now, config: &self.config, prng: &mut self.prng, out };
        match (event, &mut self.term) {
            (Event::Quorum(quorum), term) => {
                let is_idle = quorum.active.is_some()
                    && quorum.image.features.has_metadata_version()
                    && !quorum.image.is_migrating();
                if is_idle && !std::mem::replace(&mut self.has_reported_idle, true) {
                    let text = format!(
                        "{FLAG}=true has no effect. If the migration has ended, remove the setting. Otherwise the controllers \
                         were first started without it: `quorate migrate-zk check` says what to do"
                    );
                    step.out.log(LogLevel::Warn, text);
                }
                follow_quorum(term, &mut self.outage, *quorum, step);
            }
            (_, None) | (Event::Timeout, _) => {}
            (Event::Read { call, result }, Some(term)) => {
                if let Some((_, since)) = term.call.take_if(|(awaited, _)| *awaited == call) {
                    term.on_read(step, result, now.time.since(since));
                }
            }
            (Event::Written { call, result }, Some(term)) => {
                if term.call.take_if(|(awaited, _)| *awaited == call).is_some() {
                    term.on_written(step, result);
                }
            }
            (Event::Responded { call, broker, result }, Some(term)) => {
                if let Some(brokers) = &mut term.brokers {
                    brokers.on_response(now.time, (call, broker), result, &mut step.out);
                }
            }
        }
        if let Some(term) = &mut self.term {
            term.advance(step);
        }
    }
}

/// Begins and ends terms.
fn follow_quorum(
    term: &mut Option<Term>,
    outage: &mut Option<Outage>,
    quorum: QuorumState,
    step: &mut Step<'_>,
) {
    let active = quorum.active.filter(|_| quorum.image.is_migrating());
    if let Some(mut ended) = term.take_if(|it| Some(it.epoch) != active) {
        ended.leave_brokers(step);
        let forget_at = step.now.time + FAILED_TERM_MAX * quorum.voters.len() as u32;
        let since = ended.status.behind_since.filter(|_| ended.status.is_unusable);
        *outage = since.map(|since| Outage { since, forget_at });
    }
    match (term.as_mut(), active) {
        (Some(term), _) => term.quorum = quorum,
        (None, None) => {}
        (None, Some(epoch)) => {
            let behind_since =
                outage.take().filter(|it| step.now.time < it.forget_at).map(|it| it.since);
            *term = Some(Term {
                epoch,
                status: Status { stored_end: quorum.offset, behind_since, ..Status::default() },
                quorum,
                stage: Stage::Pause(step.now.time),
                call: None,
                brokers: None,
                own_brokers: OwnBrokers::default(),
                has_claimed: false,
                hand_over: None,
                seen: None,
                refused: Refusals::default(),
                problem: Problem::default(),
            })
        }
    }
}

impl Term {
    fn is_copied(&self) -> bool {
        self.quorum.image.zk_migration == Some(ZkMigration::DualWrite)
    }

    /// Starts the work that does not wait for a result.
    fn advance(&mut self, step: &mut Step<'_>) {
        if self.is_copied() {
            let is_idle = matches!(self.stage, Stage::Mirror(_)) && self.call.is_none();
            if !is_idle || self.status.stored_end < self.quorum.offset {
                self.status.behind_since.get_or_insert(step.now.time);
            }
        }
        match self.take_stage(step) {
            Stage::Pause(end) if end <= step.now.time => self.read(step, Stage::Survey),
            Stage::Copy { claim, tree, .. } if self.is_copied() => {
                step.out.log(LogLevel::Info, "has copied the metadata from ZooKeeper");
                self.instruct_brokers(claim);
                self.begin_mirror(claim, tree);
            }
            Stage::Copy { tree, refused_copies, .. }
                if refused_copies != self.quorum.refused_copies =>
            {
                self.give_up_copy(step, &tree, &ClusterState::new(&to_znodes(&tree)), PAUSE)
            }
            stage => self.stage = stage,
        }
        self.own_brokers.note_heartbeats(&self.quorum.heard_brokers);
        if let Some(brokers) = &mut self.brokers {
            let known = (&self.quorum.image, &self.own_brokers);
            brokers.advance(step.now.time, step.config, known, &mut step.out);
            if brokers.awaits_znodes()
                && matches!((&self.stage, self.call), (Stage::Mirror(_), None))
            {
                let stage = self.take_stage(step);
                self.read(step, stage);
            }
        }
        self.write_changes(step);
    }

    /// Returns the stage, and replaces it by a pause. A pause is the correct stage after a failure.
    fn take_stage(&mut self, step: &Step<'_>) -> Stage {
        std::mem::replace(&mut self.stage, Stage::Pause(step.now.time + PAUSE))
    }

    fn read(&mut self, step: &mut Step<'_>, stage: Stage) {
        let is_short = matches!(stage, Stage::Survey | Stage::Mirror(_));
        let parts = if is_short { control_parts() } else { all_parts() };
        self.call = Some((step.out.call(|call| Action::Read { call, parts }), step.now.time));
        self.stage = stage;
    }

    fn write(&mut self, step: &mut Step<'_>, writes: Vec<Write>) {
        self.call = Some((step.out.call(|call| Action::Write { call, writes }), step.now.time));
    }

    fn report(&mut self, step: &mut Step<'_>, level: LogLevel, text: String) {
        self.problem.report(step.now.time, level, text, &mut step.out);
    }

    fn on_read(&mut self, step: &mut Step<'_>, result: Result<Tree, String>, took: Duration) {
        match (self.take_stage(step), result) {
            (_, Err(why)) => {
                let text = format!("cannot read ZooKeeper, and keeps trying: {why}");
                self.report(step, LogLevel::Warn, text);
                self.on_unusable(step)
            }
            (Stage::Read(claim), Ok(tree)) if self.is_copied() => self.begin_mirror(claim, tree),
            (Stage::Mirror(it), Ok(tree)) => {
                self.note_znodes(step, &ClusterState::new(&to_znodes(&tree)));
                if it.is_complete && self.status.stored_end >= self.quorum.offset {
                    self.status.behind_since = None;
                }
                self.stage = Stage::Mirror(it);
            }
            (stage, Ok(tree)) => self.judge(step, stage, tree, PAUSE.max(took * PAUSE_PER_READ)),
        }
    }

    fn note_znodes(&mut self, step: &mut Step<'_>, zookeeper: &ClusterState) {
        self.own_brokers.note_znodes(zookeeper);
        if let Some(brokers) = &mut self.brokers {
            let known = (&self.quorum.image, &self.own_brokers);
            brokers.on_znodes(step.now.time, step.config, known, &mut step.out);
        }
    }

    /// The cause may be this node's network, login or `zookeeper.connect`. A leader that already instructs brokers does not
    /// resign: its successor would need ZooKeeper before it could instruct them.
    fn on_unusable(&mut self, step: &mut Step<'_>) {
        // Once brokers have joined, this leader or an earlier one may have taken control from them. Only ZooKeeper knows.
        let has_brokers = self.quorum.image.cluster.brokers().next().is_some();
        if !(self.is_copied() || has_brokers) {
            return;
        }
        self.status.is_unusable = true;
        self.status.behind_since.get_or_insert(step.now.time);
        if self.brokers.is_some() {
            return;
        }
        let (now, me, voters) = (step.now.time, step.config.node_id, &self.quorum.voters);
        let (due, tries) = self.hand_over.get_or_insert((now + HAND_OVER_AFTER, 0));
        // Without the flag, one of Kafka's controllers would end the migration, and one of Quorate's would hand back.
        let cluster = &self.quorum.image.cluster;
        let has_flag = |id: NodeId| cluster.controller(id).is_some_and(|it| it.zk_migration_ready);
        let mut others: Vec<NodeId> =
            voters.iter().copied().filter(|id| *id != me && has_flag(*id)).collect();
        // Each leader begins with the voter after it, so every voter gets its turn.
        others.sort_by_key(|id| (*id < me, *id));
        if let Some(to) = others.into_iter().cycle().nth(*tries).filter(|_| *due <= now) {
            (*due, *tries) = (now + HAND_OVER_AFTER, *tries + 1);
            let text = format!("cannot use ZooKeeper, and hands the leadership to controller {to}");
            step.out.log(LogLevel::Warn, text);
            step.out.actions.push(Action::HandOver { to });
        }
    }

    /// Decides whether to continue, after the stage has read ZooKeeper.
    fn judge(&mut self, step: &mut Step<'_>, stage: Stage, tree: Tree, pause: Duration) {
        let znodes = to_znodes(&tree);
        let zookeeper = ClusterState::new(&znodes);
        let (term, found) = ((self.epoch, self.has_claimed), (&tree, &zookeeper));
        if let Some(Forbidden { why, may_work_elsewhere }) =
            control::forbidden(step.config, &self.quorum, term, found)
        {
            self.leave_brokers(step);
            if may_work_elsewhere {
                self.on_unusable(step);
            }
            let text = format!("does not take control of the cluster in ZooKeeper: {why}");
            return self.report(step, LogLevel::Error, text);
        }
        self.note_znodes(step, &zookeeper);
        if self.is_copied() {
            return self.claim(step, &tree, &zookeeper);
        }
        let is_current = self.has_led_since_last_claim(&tree) || !step.config.has_no_ops;
        let has_kraft_controller = zookeeper.controller.is_some_and(|it| it.kraft_epoch.is_some());
        let copy = match copy::obstacle(&self.quorum, &zookeeper, &step.config.listener) {
            Some(why) => Err(why),
            None if !is_current && !has_kraft_controller => return,
            None if matches!(stage, Stage::Survey) => return self.read(step, Stage::Rehearse),
            None => copy::prepare(&self.quorum, (&znodes, &zookeeper), step.config, step.prng),
        };
        match (copy, stage) {
            (Err(why), _) => {
                let text = format!("waits with the copy from ZooKeeper: {why}");
                self.report(step, LogLevel::Info, text);
                self.give_up_copy(step, &tree, &zookeeper, pause);
            }
            (Ok(copy), Stage::Read(claim)) => {
                let text = format!("copies {} records from ZooKeeper", copy.records.len());
                step.out.log(LogLevel::Info, text);
                step.out.actions.push(Action::Copy { epoch: self.epoch, copy });
                let refused_copies = self.quorum.refused_copies;
                self.stage = Stage::Copy { claim, tree, refused_copies };
            }
            (Ok(_), _) => self.claim(step, &tree, &zookeeper),
        }
    }

    /// Whether this leader has committed a record since the last change of control. A deposed leader may not know that the copy was
    /// made and rolled back. Its claim would hide from the real leader that brokers were in control.
    fn has_led_since_last_claim(&mut self, tree: &Tree) -> bool {
        let version = tree.get(path::CONTROLLER_EPOCH).map_or(0, |it| it.version);
        self.seen.take_if(|(seen, _)| *seen != version);
        let (_, offset) = *self.seen.get_or_insert((version, self.quorum.offset));
        offset < self.quorum.offset
    }

    /// No copy is on its way to the log. The cluster must not stay without a controller until the next attempt.
    fn give_up_copy(
        &mut self,
        step: &mut Step<'_>,
        tree: &Tree,
        zookeeper: &ClusterState,
        pause: Duration,
    ) {
        self.stage = Stage::Pause(step.now.time + pause);
        if let Some(writes) = control::release(tree, zookeeper) {
            self.stage = Stage::Release;
            self.write(step, writes);
        } else {
            (self.status.behind_since, self.hand_over) = (None, None);
            self.status.is_unusable = false;
        }
    }

    fn claim(&mut self, step: &mut Step<'_>, tree: &Tree, zookeeper: &ClusterState) {
        let used = self.brokers.as_ref().map(|it| it.controller_epoch);
        match control::claim(step.now, step.config.node_id, (self.epoch, used), tree, zookeeper) {
            Some((claim, writes)) => {
                (self.stage, self.has_claimed) = (Stage::Claim(claim), true);
                self.write(step, writes);
            }
            None => {
                let text = "does not take control of the cluster in ZooKeeper: /controller_epoch has the highest possible number";
                self.report(step, LogLevel::Error, text.to_owned());
            }
        }
    }

    fn on_written(&mut self, step: &mut Step<'_>, result: Result<(), WriteError>) {
        if result.is_ok() {
            self.status.last_write = Some(step.now.time);
            self.status.is_unusable = false;
        }
        match (self.take_stage(step), result) {
            (stage, Err(error)) => {
                let why = match error {
                    WriteError::Conflict { path } => format!("another client has changed {path}"),
                    WriteError::Unknown(why) => {
                        self.on_unusable(step);
                        why
                    }
                    WriteError::Denied { path } => {
                        let text = format!(
                            "its ACL or quota does not allow this controller to change {path}. {LOG_IN}"
                        );
                        if matches!(stage, Stage::Mirror(_)) {
                            self.refused.add(step.now.time, path);
                        } else {
                            self.on_unusable(step);
                        }
                        text
                    }
                };
                let text = format!(
                    "cannot write to ZooKeeper, and will compare it with the log again: {why}"
                );
                self.report(step, LogLevel::Warn, text);
            }
            (Stage::Claim(claim), Ok(())) => {
                let number = claim.controller_epoch;
                let text =
                    format!("controls the cluster in ZooKeeper, with controller epoch {number}");
                step.out.log(LogLevel::Info, text);
                self.status.behind_since.get_or_insert(step.now.time);
                if self.is_copied() {
                    self.instruct_brokers(claim);
                }
                self.read(step, Stage::Read(claim));
            }
            (Stage::Mirror(mut it), Ok(())) => {
                if !it.mirror.has_writes() {
                    self.on_stored(step, &mut it);
                }
                self.stage = Stage::Mirror(it);
            }
            (_, Ok(())) => {
                self.status.behind_since = None;
                let text = "has returned control of the cluster to the brokers in ZooKeeper mode";
                step.out.log(LogLevel::Info, text);
            }
        }
    }

    /// The last write of a plan is done.
    fn on_stored(&mut self, step: &mut Step<'_>, it: &mut Mirroring) {
        let Some((image, end, planned)) = &it.target else { return };
        if let Some(brokers) = &mut self.brokers {
            brokers.set_stored(image, it.mirror.topics_with_refused_settings());
        }
        let (was_complete, took) =
            (std::mem::replace(&mut it.is_complete, true), step.now.time.since(*planned));
        match was_complete {
            true => self.status.change_time = took,
            false => self.status.comparison_time = took,
        }
        if let Some(paths) = some_of(&self.refused.paths) {
            let text = format!(
                "ZooKeeper lacks changes, because its ACLs or quotas do not allow this controller to change {paths}. Repair them: this \
                 controller tries again every minute"
            );
            return self.report(step, LogLevel::Warn, text);
        }
        self.status.stored_end = *end;
        self.status.behind_since = (*end < self.quorum.offset).then_some(*planned);
        if !was_complete {
            self.problem.end();
            let text = format!(
                "ZooKeeper has the metadata up to offset {}, and gets every change",
                end - 1
            );
            step.out.log(LogLevel::Info, text);
        }
    }

    fn instruct_brokers(&mut self, claim: Claim) {
        let (number, image) = (claim.controller_epoch, &self.quorum.image);
        let brokers = self.brokers.get_or_insert_with(|| Brokers::new(number, image.clone()));
        brokers.controller_epoch = number;
    }

    fn leave_brokers(&mut self, step: &mut Step<'_>) {
        self.brokers.take().into_iter().for_each(|it| it.end(&mut step.out));
    }

    fn begin_mirror(&mut self, claim: Claim, tree: Tree) {
        let mirror = Mirror::new(tree);
        let it = Mirroring { claim, mirror, target: None, complete_end: 0, is_complete: false };
        self.stage = Stage::Mirror(Box::new(it));
    }

    /// Sends the next transaction. The last one for an image records its offset in `/migration`.
    fn write_changes(&mut self, step: &mut Step<'_>) {
        let (Stage::Mirror(it), None) = (&mut self.stage, self.call) else { return };
        let QuorumState { image, offset, .. } = &self.quorum;
        if !it.mirror.has_writes() {
            if it.is_complete && self.refused.try_again(step.now.time) {
                return self.read(step, Stage::Survey);
            }
            let is_due = it.mirror.next_timeout().is_some_and(|at| at <= step.now.time);
            if !is_due && it.target.as_ref().is_some_and(|(_, end, _)| end == offset) {
                return;
            }
            let context = mirror::Context {
                now: step.now.time,
                controller_epoch: it.claim.controller_epoch,
                cipher: &*step.config.cipher,
                refused: &self.refused.paths,
            };
            if let Some(skipped) = some_of(it.mirror.plan(image, &context)) {
                let text = format!(
                    "ZooKeeper cannot store {skipped}. Brokers in ZooKeeper mode do not get that, and a rollback loses it"
                );
                step.out.log(LogLevel::Warn, text);
            }
            if let Some(paths) = some_of(it.mirror.replaced().filter(|_| it.target.is_none())) {
                let text = format!(
                    "replaces {paths} in ZooKeeper by what the log has. That undoes changes by tools with --zookeeper"
                );
                step.out.log(LogLevel::Info, text);
            }
            it.target = Some((image.clone(), *offset, step.now.time));
            if it.mirror.next_timeout().is_none() {
                it.complete_end = *offset;
            }
        }
        let mut writes = it.claim.checks();
        writes.extend(it.mirror.take_writes());
        if !it.mirror.has_writes() {
            let start = self.quorum.start_of(self.epoch);
            writes.push(it.claim.progress(
                step.config.node_id,
                (self.epoch, start),
                it.complete_end,
            ));
        }
        self.write(step, writes);
    }
}
