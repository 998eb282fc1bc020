//! Carrying out what a node decides, in order; the process may die before any of it.

use super::host::{SnapshotWork, Unfilled};
use super::{ProcessEvent, SimEvent, World};
use crate::Mutant;
use crate::invariants::claims_only_synced;
use crate::trace::who;
use quorate_base::{Incident, NodeId, OffsetAndEpoch};
use quorate_node::{Action, Event, LogLevel, PeerAddress, RequestId, RpcFailure};
use quorate_node_io::DiskRead;
use quorate_protocol::{AnyRequest, AnyResponse};
use std::time::Duration;

impl World {
    pub(super) fn execute(&mut self, id: NodeId, actions: Vec<Action>) {
        let life = self.hosts[&id].life;
        let saves = actions.iter().any(|it| matches!(it, Action::PersistElectionState(_)));
        for action in actions {
            let chance = if self.healed { 0 } else { self.options.crash_per_action };
            if self.prng.chance(chance, 100_000) {
                let name = name(&action);
                return self.crash(id, &format!("dies before it carries out {name}"));
            }
            self.execute_one(id, action);
            if self.hosts[&id].life != life {
                return;
            }
        }
        if saves {
            let took = self.time_to_save_vote(id);
            self.tell_after(id, took, Event::ElectionStateSaved { took });
        }
    }

    /// An event that the core thread creates itself after a wait. It comes before all that has arrived meanwhile.
    pub(crate) fn tell_after(&mut self, id: NodeId, wait: Duration, event: Event) {
        self.local_in(id, wait, ProcessEvent::Event(Box::new(event)));
    }

    fn execute_one(&mut self, id: NodeId, action: Action) {
        match action {
            Action::PersistElectionState(state) => self.persist_election(id, &state),
            Action::SaveCommitted(mark) => self.save_mark(id, mark),
            Action::AppendLog(append) => {
                self.invariants.of(id).appends(id, &self.hosts, &append);
                let process = self.process(id).expect("it acts");
                process.queued.push_back(append);
                self.wake_disk(id);
            }
            Action::TruncateLog { to } => self.truncate(id, to),
            Action::Send { rpc, to, request, timeout } => {
                self.send(id, rpc, &to, &request, timeout)
            }
            Action::Respond { token, response } => {
                let process = self.process(id).expect("it acts");
                let Some(reply) = process.replies.remove(&token) else { return };
                self.invariants.of(id).answered(id, &self.hosts, &response);
                self.reply(id, reply, &response);
            }
            Action::RespondFetchFromLog { token, response, from, end, max_bytes } => {
                let generation = self.process(id).expect("it acts").generation;
                let fill = DiskRead::Log { from, end, max_bytes, generation };
                self.fill_later(id, token, AnyResponse::Fetch(response), fill);
            }
            Action::RespondSnapshotChunk { token, response, id: snapshot, position, max_bytes } => {
                let now_ms = self.local_wall_ms(id);
                let desk = &mut self.process(id).expect("it acts").desk;
                // Like the server's snapshot thread, which is notified of each chunk that is served.
                if desk.note_follower_read(snapshot, now_ms) {
                    self.queue_snapshot_job(id, SnapshotWork::Retain);
                }
                let fill = DiskRead::Snapshot { id: snapshot, position, max_bytes };
                self.fill_later(id, token, AnyResponse::FetchSnapshot(response), fill);
            }
            Action::WriteSnapshot(mut job) => {
                let stale = self.has(Mutant::StaleSnapshot);
                let process = self.process(id).expect("it acts");
                if let Some(before) = process.published[0].clone().filter(|_| stale) {
                    job.image = before;
                }
                self.queue_snapshot_job(id, SnapshotWork::Write(job));
            }
            Action::SnapshotDownload { id: snapshot, position, bytes } => {
                let job = SnapshotWork::Download { id: snapshot, position, bytes };
                self.queue_snapshot_job(id, job);
            }
            Action::SnapshotDiscard { id: snapshot } => {
                self.queue_snapshot_job(id, SnapshotWork::Discard { id: snapshot });
            }
            Action::SnapshotInstall { id: snapshot, committed } => {
                self.queue_snapshot_job(id, SnapshotWork::Install { id: snapshot, committed });
            }
            Action::ReadLog { from, end, max_bytes } => {
                let pause = self.up_to(Duration::from_millis(3));
                self.local_in(id, pause, ProcessEvent::ReadLog { from, end, max_bytes });
            }
            Action::Publish { view, applied } => {
                let process = self.process(id).expect("it acts");
                let before = process.view.as_ref().map_or(0, |(_, applied)| *applied);
                if applied > before {
                    process.published[0] = process.published[1].replace(view.image.clone());
                }
                process.view = Some((view.clone(), applied));
                if applied > before {
                    self.invariants.of(id).published(id, &view.image, applied);
                }
            }
            Action::RoleChanged { .. } | Action::Explain { .. } | Action::Resume { .. } => {}
            Action::Log { level, message } => {
                // A voter that has refused a recovery stays out. On a slow clock, it repeats that only after the run.
                let lasts = self.healed || message.contains("A recovery was a mistake");
                self.told_to_recover |= lasts && message.contains("`quorate recover`");
                self.note_refusal_of_later_voter(id, &message);
                let is_misled_observer = id.0 > self.options.voter_count
                    && self.options.mistakes.contains(&crate::Mistake::MeetsOtherQuorum)
                    && message.contains("copies nothing from it");
                if self.healed
                    && (is_misled_observer
                        || message.contains("names no voter with a metadata directory"))
                {
                    self.told_to_replace.insert(id);
                }
                if !matches!(
                    level,
                    LogLevel::Debug | LogLevel::Info | LogLevel::Incident(Incident::Election)
                ) && let Some(last_copy) = self.invariants.of(id).last_copy()
                {
                    last_copy.warned(id, &message);
                }
                if !matches!(level, LogLevel::Debug) {
                    self.trace.line(self.now, &who(id), &format!("says: {message}"));
                }
            }
            Action::Fatal { message, .. } => self.gives_up(id, &message),
            Action::ShutdownComplete => self.shut_down(id),
        }
    }

    fn persist_election(&mut self, id: NodeId, state: &quorate_raft::ElectionState) {
        let lie = self.has(Mutant::VoteNotSynced);
        let process = self.process(id).expect("it acts");
        process.disk.set_syncs_lie(lie);
        let saved = process.votes.save(state);
        process.disk.set_syncs_lie(false);
        let disk = process.disk.clone();
        match saved {
            // From here on the node may report this state. If it dies during the save, no other node has heard of it.
            Ok(()) => {
                self.invariants.of(id).promised(&self.hosts[&id], state);
                // The core thread waits for this sync.
                let stall = self.time_to_save_vote(id);
                if !stall.is_zero() {
                    let until = self.now + stall;
                    let host = self.hosts.get_mut(&id).expect("it exists");
                    host.frozen_until = host.frozen_until.max(Some(until));
                }
            }
            Err(error) => self.storage_failed(id, &disk, "while it saves its vote", &error),
        }
    }

    fn truncate(&mut self, id: NodeId, to: OffsetAndEpoch) {
        self.process(id).expect("it acts").generation += 1;
        // The disk thread first does the work that was queued before, and reports it.
        if !self.disk_flush(id) {
            return;
        }
        let process = self.process(id).expect("it acts");
        if process.disk_gone {
            return self.stop(id, "stops, as its log cannot be truncated");
        }
        let disk = process.disk.clone();
        if to.offset == 0 && !self.hosts[&id].disk_ails {
            let mark = self.saved_mark(id).unwrap_or_default();
            assert!(
                mark.end.offset > 0 || mark.voters.is_empty(),
                "POWER CUT: c{id} empties its log, and would take it for deleted at its next start"
            );
        }
        let process = self.process(id).expect("it acts");
        match quorate_node_io::truncate(&mut process.log, to, process.unsaved_mark.is_none()) {
            Ok(()) => {
                process.written = None;
                self.invariants.of(id).cut(id, to.offset);
            }
            Err(error) => self.storage_failed(id, &disk, "while it cuts its log", &error),
        }
    }

    fn send(
        &mut self,
        id: NodeId,
        rpc: u64,
        to: &PeerAddress,
        request: &AnyRequest,
        timeout: Duration,
    ) {
        claims_only_synced(&self.hosts[&id], request);
        self.check_listeners(id, to.port, request);
        if let Some(failure) = self.early_failure(id) {
            return self.tell(id, Event::PeerAnswered { rpc, result: Err(failure) });
        }
        let callee = self.machine_at(&to.host);
        match callee.filter(|host| self.hosts.contains_key(host)) {
            Some(callee) => self.call(id, rpc, callee, request, timeout),
            None => {
                // The name does not resolve.
                let result = Err(RpcFailure::Refused);
                self.tell(id, Event::PeerAnswered { rpc, result });
            }
        }
    }

    /// A process exits by itself with code 3, because of a problem that only an operator can fix. That is allowed only
    /// after an operator's mistake. The service manager restarts it.
    pub(super) fn gives_up(&mut self, id: NodeId, message: &str) {
        assert!(self.hosts[&id].is_mistaken, "c{id} gives up: {message}");
        assert!(!message.is_empty(), "c{id} ends without a word");
        self.stop(id, &format!("exits with code 3: {message}"));
    }

    fn fill_later(&mut self, id: NodeId, token: RequestId, response: AnyResponse, fill: DiskRead) {
        let process = self.process(id).expect("it acts");
        let Some(reply) = process.replies.remove(&token) else { return };
        let pause = self.up_to(Duration::from_millis(3));
        self.local_in(id, pause, ProcessEvent::Fill(Box::new(Unfilled { reply, response, fill })));
    }

    /// Like the server's mark thread, it repeats a save that has failed after a second.
    pub(super) fn save_mark(&mut self, id: NodeId, mark: quorate_base::CommittedMark) {
        let process = self.process(id).expect("it acts");
        let has_failed = process.committed.save(mark.clone()).is_err();
        let is_repeating = process.unsaved_mark.is_some();
        process.unsaved_mark = has_failed.then_some(mark);
        if process.disk.is_dead() {
            self.crash(id, "dies while it writes down what is committed");
        } else if has_failed && !is_repeating {
            self.local_in(id, Duration::from_secs(1), ProcessEvent::SaveMark);
        }
    }

    /// Completes a shutdown after SIGTERM: queued writes are synced, and the process exits and starts again.
    fn shut_down(&mut self, id: NodeId) {
        if !self.disk_flush(id) {
            return;
        }
        self.stop(id, "has shut down");
    }

    /// Schedules an event within the process of `id`.
    pub(super) fn local_in(&mut self, id: NodeId, pause: Duration, local: ProcessEvent) {
        let life = self.hosts[&id].life;
        self.schedule_in(pause, SimEvent::Local { node: id, life, local });
    }

    /// An event from another thread of the process: these arrive in the order in which they were sent.
    pub(super) fn tell(&mut self, id: NodeId, event: Event) {
        let pause = self.up_to(Duration::from_micros(200));
        let now = self.now;
        let host = self.hosts.get_mut(&id).expect("it exists");
        let life = host.life;
        let process = host.process.as_mut().expect("it runs");
        let at = (now + pause).max(process.queue_time);
        process.queue_time = at;
        let local = ProcessEvent::Event(Box::new(event));
        self.schedule(at, SimEvent::Local { node: id, life, local });
    }
}

fn name(action: &Action) -> String {
    let text = format!("{action:?}");
    text.split([' ', '(', '{']).next().unwrap_or_default().to_owned()
}
