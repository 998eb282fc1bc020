mod append;
mod internal;
mod migration;
mod overload;
mod steps;

use crate::access::{Access, refusal};
use crate::activation::activate;
use crate::apis::{Handler, client_timeout, confirms_a_change, effect, handler};
use crate::backlog::{Backlog, BacklogSize, StepCount, Waiting};
use crate::contained::contained;
use crate::decide::controllers::{needs_registration, own_registration};
use crate::decide::refused_registration::RefusedBrokers;
use crate::decide::tokens::explain_refusal;
use crate::draft::BYTES_PER_APPEND_MAX;
use crate::duplicates::Duplicates;
use crate::event::{Action, Event};
use crate::fast_fencing::{FencingResults, Guesses, fast_fencing};
use crate::mutation_quota::MutationQuotas;
use crate::pace::{Pace, Postponed, Work};
use crate::periodic::Periodic;
use crate::size::fitting;
use crate::timeline::{Reply, Timeline};
use crate::zk_migration::must_wait_for_copy;
use crate::{
    ControllerConfig, Draft, Env, Heartbeats, RaftView, ReadView, RequestContext, RequestId,
    TokenSecrets,
};
use crate::{MAX_RECORDS_PER_USER_OP, Unwritable, dispatch, is_read};
use quorate_base::{Epoch, Incident, LogLevel, NodeId, Now, Offset, Prng, Time};
use quorate_config::FastFencing;
use quorate_metadata::Image;
use quorate_protocol::messages::UpdateFeaturesResponse;
use quorate_protocol::records::NoOpRecord;
use quorate_protocol::{
    AnyRequest, AnyResponse, ControllerRequest, ErrorCode, KStr, MetadataRecord,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The controller as a state machine: it takes events and returns actions, without a clock or disk.
pub struct Controller {
    config: Arc<ControllerConfig>,
    prng: Prng,
    timeline: Timeline,
    heartbeats: Heartbeats,
    /// Until then, heartbeats that have already arrived can still be handled.
    no_fencing_until: Time,
    next_overload_report: Time,
    periodic: Periodic,
    backlog: Backlog,
    /// The epoch in which this node is the active controller.
    active: Option<Epoch>,
    /// True once the image has all ACLs that existed when this process started.
    acls_loaded: bool,
    /// Responses that wait for raft to write a kraft.version.
    awaiting_raft: BTreeMap<RequestId, (Reply, Option<RequestContext>)>,
    /// Kept for one term as the active controller.
    mutation_quotas: MutationQuotas,
    token_secrets: TokenSecrets,
    refused: RefusedBrokers,
    duplicates: Duplicates,
    guesses: Guesses,
    /// Log lines about unclean elections, by the offset at which they are committed.
    unclean: BTreeMap<Offset, String>,
    migration: migration::MigrationDuties,
}

/// State of a single step.
struct Step<'a> {
    now: Now,
    /// The offset of the next appended record.
    next_offset: Offset,
    raft: RaftView,
    actions: &'a mut Vec<Action>,
}

impl Controller {
    /// Creates an inactive controller with an empty log. The seed decides topic ids and where placement starts.
    pub fn new(config: ControllerConfig, seed: u64) -> Controller {
        let heartbeats = Heartbeats::new(config.settings.broker_session_timeout);
        let mutation_quotas = MutationQuotas::new(config.settings.mutation_burst);
        Controller {
            config: Arc::new(config),
            prng: Prng::new(seed),
            timeline: Timeline::new(),
            heartbeats,
            no_fencing_until: Time::ZERO,
            next_overload_report: Time::ZERO,
            periodic: Periodic::default(),
            backlog: Backlog::default(),
            active: None,
            acls_loaded: false,
            awaiting_raft: BTreeMap::new(),
            mutation_quotas,
            token_secrets: TokenSecrets::default(),
            refused: RefusedBrokers::default(),
            duplicates: Duplicates::default(),
            guesses: Guesses::default(),
            unclean: BTreeMap::new(),
            migration: Default::default(),
        }
    }

    /// The image for readers: everything committed, except for an open metadata transaction.
    pub fn committed(&self) -> &Image {
        self.timeline.stable()
    }

    /// One past the last record in [`Controller::committed`].
    pub fn committed_offset(&self) -> Offset {
        self.timeline.stable_offset()
    }

    /// True if the committed log ends inside a metadata transaction.
    pub fn in_transaction(&self) -> bool {
        self.timeline.in_transaction()
    }

    /// True if this node handles the controller's requests.
    pub fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Sessions and heartbeat states of brokers; valid only while active.
    pub fn heartbeats(&self) -> &Heartbeats {
        &self.heartbeats
    }

    /// When to send [`Event::Timeout`], and the reason.
    pub fn next_timeout(&self) -> Option<(Time, &'static str)> {
        if self.is_copying() {
            return self.is_copy_due().then_some((Time::ZERO, "the next step of the copy"));
        }
        let guess = self.guesses.next_due().map(|at| (at, "judge a guess of fast fencing"));
        let fencing = self.next_fencing().map(|at| (at, "broker session"));
        let has_work = self.backlog.is_due(self.timeline.committed_offset());
        let work = has_work.then_some((Time::ZERO, "the next step of a large decision"));
        let migration = self.migration.next_check.map(|at| (at, "migration from ZooKeeper"));
        let all = [work, fencing, self.periodic.next(), guess, migration].into_iter().flatten();
        all.min_by_key(|(at, _)| *at).filter(|_| self.is_active())
    }

    /// How much work waits for later steps.
    pub fn backlog(&self) -> BacklogSize {
        self.backlog.size()
    }

    /// An upper bound for the size of its decisions that are not committed.
    pub fn uncommitted_bytes(&self) -> usize {
        self.timeline.loads().total().record_bytes
    }

    /// True if this request is decided, and its response only waits for a commit.
    pub fn holds_response(&self, token: RequestId) -> bool {
        self.timeline.holds_reply(token)
    }

    /// How many steps it has made.
    pub fn steps(&self) -> StepCount {
        self.backlog.steps
    }

    /// The value of `quorate.fast.fencing` that is in effect.
    pub fn fast_fencing(&self) -> FastFencing {
        fast_fencing(self.config.settings.fast_fencing, self.config.node_id, self.committed())
    }

    /// How many times fast fencing was right and wrong while this node was active.
    pub fn fencing_results(&self) -> &FencingResults {
        &self.guesses.results
    }

    /// The request with which this node has to register with the active controller, if its current registration is
    /// missing or outdated. The active controller registers itself.
    pub fn registration_wanted(&self) -> Option<AnyRequest> {
        needs_registration(self.committed(), &self.config)
            .then(|| AnyRequest::ControllerRegistration(own_registration(&self.config)))
    }

    /// The error response if the principal may not send the request; `None` if it may. For raft's requests, which the
    /// controller does not handle itself.
    pub fn deny(
        &self,
        context: &RequestContext,
        request: &ControllerRequest,
        is_voter: impl Fn(NodeId) -> bool,
    ) -> Option<AnyResponse> {
        self.access().deny(context, request, &is_voter)
    }

    fn access(&self) -> Access<'_> {
        Access { config: &self.config, image: self.committed(), acls_loaded: self.acls_loaded }
    }

    /// The state that responses to reads depend on, with raft's summary.
    pub fn read_view(&self, raft: RaftView) -> ReadView {
        ReadView {
            config: self.config.clone(),
            image: self.committed().clone(),
            offset: self.committed_offset(),
            raft,
            is_active: self.is_active(),
            refused_copies: self.migration.refused_copies,
            heard_zookeeper_brokers: self.heard_zookeeper_brokers(),
            acls_loaded: self.acls_loaded,
        }
    }

    /// Whether [`Controller::read_view`] would return the same state.
    pub fn is_current(&self, view: &ReadView, raft: &RaftView) -> bool {
        let now = (self.committed_offset(), self.is_active(), self.acls_loaded);
        (view.offset, view.is_active, view.acls_loaded) == now
            && view.raft == *raft
            && view.refused_copies == self.migration.refused_copies
            && view.heard_zookeeper_brokers == self.heard_zookeeper_brokers()
    }

    /// Handles one event and appends the resulting actions, in order. `next_offset` is raft's log end, `raft` its
    /// summary.
    pub fn step(
        &mut self,
        now: Now,
        next_offset: Offset,
        raft: RaftView,
        event: Event,
        actions: &mut Vec<Action>,
    ) {
        let step = &mut Step { now, next_offset, raft, actions };
        match event {
            Event::Request { token, context, request } => {
                self.on_request(step, token, context, request)
            }
            Event::Cancelled { token } => {
                self.backlog.cancel(token);
                self.timeline.cancel(token);
            }
            Event::Withdrawn { token } => {
                let waited = self.backlog.cancel(token);
                self.refuse_waiting(step, waited, ErrorCode::RequestTimedOut);
            }
            Event::Activated { epoch } => self.on_activated(step, epoch),
            Event::CaughtUp => self.acls_loaded = true,
            Event::Deactivated => self.on_deactivated(step),
            Event::Committed { end_offset } => self.on_committed(step, end_offset),
            Event::Replay { base_offset, end_offset, records, .. } => {
                self.on_replay(step, base_offset, end_offset, &records)
            }
            Event::SnapshotLoaded { image, id, .. } => {
                assert!(self.active.is_none(), "a snapshot was loaded while active");
                self.timeline.load(image, id.offset);
                self.token_secrets.follow_image(&self.config, self.timeline.latest().latest());
            }
            Event::KraftVersionUpgraded { token, error, message } => {
                self.on_kraft_version_upgraded(step, token, error, message)
            }
            Event::BrokerProcessDead { .. } if self.is_copying() => {}
            Event::BrokerProcessDead { broker, epoch, silent_since } => {
                self.on_broker_process_dead(step, broker, epoch, silent_since)
            }
            Event::TookOverEarly { timeout_at } => self.heartbeats.count_from(now.time, timeout_at),
            Event::WasPaused { length } => self.heartbeats.extend_all(length, now.time),
            Event::HeartbeatsQueued { since } => self.on_heartbeats_queued(now.time, since),
            Event::ZooKeeperCopy { epoch, copy } => self.on_zookeeper_copy(step, epoch, copy),
            Event::Timeout if self.is_copying() => self.copy_step(step),
            Event::Timeout => self.on_timeout(step),
        }
    }

    fn on_request(
        &mut self,
        step: &mut Step<'_>,
        token: RequestId,
        context: RequestContext,
        request: ControllerRequest,
    ) {
        let version = context.api_version;
        if is_read(&request) {
            let mut bug = None;
            let view = self.read_view(step.raft.clone());
            let response = view.respond(&context, &request, |line| bug = Some(line));
            bug.into_iter().for_each(|line| step.log(LogLevel::Error, line));
            return step.respond(token, response);
        }
        let waited = step.now.time.since(context.received_at);
        match contained(self.config.survives_panics, || self.access().reject(&context, &request)) {
            Ok(Some(response)) => step.respond(token, response),
            Ok(None) if self.active.is_none() && handler(&request) == Handler::ActiveController => {
                self.refuse(step, token, version, &request, ErrorCode::NotController)
            }
            Ok(None)
                if self.is_copying()
                    || must_wait_for_copy(self.timeline.latest().latest(), &request) =>
            {
                self.refuse(step, token, version, &request, ErrorCode::NotController)
            }
            Ok(None) if client_timeout(&request).is_some_and(|patience| waited >= patience) => {
                self.refuse(step, token, version, &request, ErrorCode::RequestTimedOut)
            }
            Ok(None) if !self.admit(step, &context, &request) => {
                self.refuse(step, token, version, &request, ErrorCode::RequestTimedOut)
            }
            Ok(None) => {
                self.note_signs_of_life(step, &context, &request);
                self.decide_in_order(step, token, context, request)
            }
            Err(why) => {
                self.fail(step, token, version, &request, ErrorCode::UnknownServerError, &why)
            }
        }
    }

    /// Responds to a valid request that cannot be carried out. Its draft is dropped.
    fn fail(
        &mut self,
        step: &mut Step<'_>,
        token: RequestId,
        api_version: i16,
        request: &ControllerRequest,
        error: ErrorCode,
        why: &str,
    ) {
        let (api, name) = (request.api_key(), error.name());
        let message = format!("rejected a {api} request with {name}, and wrote nothing: {why}");
        let is_bug = error == ErrorCode::UnknownServerError;
        step.log(if is_bug { LogLevel::Error } else { LogLevel::Warn }, message);
        if self.active.is_some() && effect(request).is_of_broker() {
            // Brokers' requests also change their sessions, which are rebuilt here.
            let cluster = &self.timeline.latest().latest().cluster;
            self.heartbeats.activate(step.now.time, cluster);
        }
        self.refuse(step, token, api_version, request, error);
    }

    fn decide(
        &mut self,
        step: &mut Step<'_>,
        mut draft: Draft,
        token: RequestId,
        context: RequestContext,
        request: ControllerRequest,
    ) {
        let version = context.api_version;
        // Moved out for this decision, which borrows the rest.
        let mut quotas = std::mem::take(&mut self.mutation_quotas);
        let rates = self.timeline.stable().client_quotas.clone();
        let decided = contained(self.config.survives_panics, || {
            let env = &mut self.env(step);
            dispatch::decide(env, &rates, &mut draft, &context, &request, &mut quotas)
        });
        self.mutation_quotas = quotas;
        let fail = |controller: &mut Controller, step: &mut Step<'_>, request: &_, why: &str| {
            controller.fail(step, token, version, request, ErrorCode::UnknownServerError, why)
        };
        let decided = match decided {
            Ok(Ok(Some(decided))) => decided,
            Ok(Err(Postponed(broker))) => {
                self.append(step, draft);
                return self.wait(broker, Waiting::Request(Box::new((token, context, request))));
            }
            Ok(Ok(None)) => return fail(self, step, &request, "the controller does not handle it"),
            Err(why) => return fail(self, step, &request, &why),
        };
        if let Some(Unwritable { is_too_large, why, .. }) = draft.unwritable_record() {
            let error = match is_too_large {
                true => ErrorCode::PolicyViolation,
                false => ErrorCode::UnknownServerError,
            };
            return self.fail(step, token, version, &request, error, why);
        }
        if self.must_wait_for_jobs(&request, &draft) {
            return self.wait_for_jobs(step, Box::new((token, context, request)));
        }
        // A user's request is done completely or not at all, so it has to fit into one append.
        let is_whole = draft.is_empty()
            || fitting(draft.records(), MAX_RECORDS_PER_USER_OP, BYTES_PER_APPEND_MAX)
                == draft.len();
        if !is_whole && !effect(&request).is_of_broker() {
            return self.refuse(step, token, version, &request, ErrorCode::PolicyViolation);
        }
        let client = overload::charged_client(&context, &request);
        if let Some((level, validate_only)) = decided.kraft_version {
            // Raft may refuse, and then no level may change. So the other levels are decided again after its response.
            let again = (!draft.is_empty()).then_some(context);
            let reply =
                Reply { token, client, api_version: version, request, response: decided.response };
            self.awaiting_raft.insert(token, (reply, again));
            return step.actions.push(Action::UpgradeKraftVersion { token, level, validate_only });
        }
        if draft.is_empty() && confirms_a_change(&request, &decided.response) {
            draft.push(NoOpRecord::default());
        }
        self.append_for(step, draft, client.as_ref());
        self.end_outdated_shutdown(&request);
        if let Some(refused) = &decided.refused
            && let ControllerRequest::BrokerRegistration(request) = &request
        {
            if let Some((level, line)) = self.refused.line(request, refused, step.now.time) {
                step.log(level, line);
            }
            step.actions.push(Action::Explain { token, why: refused.why.clone() });
        }
        if let Some(why) = explain_refusal(&decided.response) {
            step.actions.push(Action::Explain { token, why });
        }
        let may_need_registration = matches!(
            request,
            ControllerRequest::UpdateFeatures(_)
                | ControllerRequest::UnregisterController(_)
                | ControllerRequest::ControllerRegistration(_)
        );
        let reply =
            Reply { token, client, api_version: version, request, response: decided.response };
        self.reply(step, reply);
        if may_need_registration {
            self.register_self(step);
        }
    }

    /// Responds once all records that the response may depend on are committed.
    fn reply(&mut self, step: &mut Step<'_>, reply: Reply) {
        if let Some(reply) = self.timeline.reply(reply) {
            step.respond(reply.token, reply.response);
        }
    }

    fn refuse(
        &self,
        step: &mut Step<'_>,
        token: RequestId,
        api_version: i16,
        request: &ControllerRequest,
        error: ErrorCode,
    ) {
        step.respond(token, refusal(&self.config, &step.raft, api_version, request, error));
    }

    fn on_activated(&mut self, step: &mut Step<'_>, epoch: Epoch) {
        assert!(self.active.is_none(), "active twice");
        self.active = Some(epoch);
        self.acls_loaded = true;
        let now = step.now.time;
        self.heartbeats.activate(now, &self.timeline.latest().latest().cluster);
        self.periodic.activate(now, &self.config);
        let mut draft = self.draft(step);
        match activate(&self.config, &mut draft) {
            Ok(what) => step.log(
                LogLevel::Info,
                format!("became the active controller in epoch {epoch}: {what}"),
            ),
            Err(message) => return step.actions.push(Action::Fatal { message }),
        }
        if let Some(Unwritable { why, .. }) = draft.unwritable_record() {
            let message = format!("the bootstrap records cannot be written: {why}");
            return step.actions.push(Action::Fatal { message });
        }
        // The last active controller may have stopped between two steps, and left partitions without a leader.
        let topics = &draft.image().topics;
        if draft.pace.needs_steps(topics.partition_count()) && topics.count_without_leader() > 0 {
            draft.pace.work.push(Work::Elect);
        }
        self.append(step, draft);
        self.register_self(step);
        self.begin_migration_checks(step);
    }

    fn on_deactivated(&mut self, step: &mut Step<'_>) {
        assert!(self.active.take().is_some(), "deactivated without being active");
        let mut waiting = self.timeline.resign();
        waiting.extend(std::mem::take(&mut self.awaiting_raft).into_values().map(|it| it.0));
        self.mutation_quotas.clear();
        self.migration.copying = None;
        self.guesses.drop_open();
        self.duplicates = Duplicates::default();
        for line in std::mem::take(&mut self.unclean).into_values() {
            step.log(
                LogLevel::Warn,
                format!("not committed yet, but the next leader may commit it: {line}"),
            );
        }
        self.heartbeats.deactivate(&self.timeline.latest().latest().cluster);
        let undecided = std::mem::take(&mut self.backlog).into_waiting();
        self.refuse_waiting(step, undecided, ErrorCode::NotController);
        for reply in waiting {
            // The next leader may still commit the decision, so the client has to check.
            self.refuse(
                step,
                reply.token,
                reply.api_version,
                &reply.request,
                ErrorCode::NotController,
            );
        }
    }

    fn on_committed(&mut self, step: &mut Step<'_>, end_offset: Offset) {
        for (_, line) in self.unclean.extract_if(..=end_offset, |_, _| true) {
            step.log(LogLevel::Incident(Incident::UncleanElection), line);
        }
        for reply in self.timeline.commit(end_offset) {
            step.respond(reply.token, reply.response);
        }
    }

    fn on_replay(
        &mut self,
        step: &mut Step<'_>,
        base_offset: Offset,
        end_offset: Offset,
        records: &[MetadataRecord],
    ) {
        assert!(self.active.is_none(), "replay while active");
        if let Err((offset, error)) = self.timeline.replay(base_offset, end_offset, records) {
            return step.actions.push(Action::Fatal {
                message: format!(
                    "cannot apply the record at offset {offset}: {error}. The metadata of this node does \
                     not match its log. It stops before it writes a bad snapshot. Compare it with another \
                     controller (`quorate diff`), then let it fetch the log again"
                ),
            });
        }
        self.token_secrets.follow_image(&self.config, self.timeline.latest().latest());
        for (offset, record) in (base_offset..).zip(records) {
            match record {
                MetadataRecord::RegisterBroker(it) => {
                    self.heartbeats.register(NodeId(it.broker_id), it.fenced, offset)
                }
                MetadataRecord::UnregisterBroker(it) => {
                    self.heartbeats.remove(NodeId(it.broker_id))
                }
                _ => {}
            }
        }
    }

    fn on_kraft_version_upgraded(
        &mut self,
        step: &mut Step<'_>,
        token: RequestId,
        error: ErrorCode,
        message: Option<String>,
    ) {
        // The reply is gone if leadership was lost since.
        let Some((mut reply, again)) = self.awaiting_raft.remove(&token) else { return };
        if !error.is_none() {
            let text = message.unwrap_or_else(|| error.message().to_owned());
            reply.response = AnyResponse::UpdateFeatures(UpdateFeaturesResponse {
                error_code: error.code(),
                error_message: Some(KStr::from(text)),
                ..Default::default()
            });
        } else if self.timeline.end_offset() < step.next_offset {
            // Raft's control records are appended, but not committed. This record comes after them, and the response
            // waits for it.
            let mut draft = self.draft(step);
            draft.push(NoOpRecord::default());
            self.append(step, draft);
        }
        match again.filter(|_| error.is_none()) {
            Some(context) => self.decide_in_order(step, token, context, reply.request),
            None => self.reply(step, reply),
        }
    }

    fn env<'a>(&'a mut self, step: &Step<'_>) -> Env<'a> {
        Env {
            now: step.now,
            config: &self.config,
            prng: &mut self.prng,
            heartbeats: &mut self.heartbeats,
            token_secrets: &mut self.token_secrets,
            permissions: Default::default(),
            raft: step.raft.clone(),
        }
    }

    fn draft(&self, step: &Step<'_>) -> Draft {
        let limit = self.config.max_records_per_batch;
        let mut draft = Draft::resume(self.timeline.latest().clone(), step.next_offset, limit);
        let partitions = draft.image().topics.count_within_weight(self.config.partitions_per_step);
        draft.pace = Pace::new(partitions, self.backlog.leaving());
        draft
    }
}

impl Step<'_> {
    fn respond(&mut self, token: RequestId, response: AnyResponse) {
        self.actions.push(Action::Respond { token, response });
    }

    fn log(&mut self, level: LogLevel, message: String) {
        self.actions.push(Action::Log { level, message });
    }
}
