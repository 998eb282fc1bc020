//! One process of the balancer.

use crate::clients::{self, Clients};
use crate::contents::Contents;
use crate::event::{Action, Event, Level, TopicContent, Waiter, WriteResult};
use crate::executor::{self, Executor};
use crate::news::log_line;
use crate::record::Record;
use crate::settings::Settings;
use quorate_base::{Now, Time};

/// One process of the balancer. Any number of them may run for a cluster: each serves clients, and one of them, the owner, moves
/// data.
///
/// The driver calls [`Process::step`] with everything that happens and executes the actions in their order. Actions with a
/// result take time, so they run in the background. Each returns exactly one event. The first event is [`Event::Timeout`].
#[derive(Clone, PartialEq, Hash, Debug)]
pub struct Process {
    settings: Settings,
    seed: u64,
    contents: Contents,
    clients: Clients,
    executor: Executor,
    is_ending: bool,
}

impl Process {
    /// A process that knows nothing yet. The seed must be random: task ids depend on it.
    pub fn new(settings: Settings, seed: u64) -> Process {
        Process {
            settings,
            seed,
            contents: Contents::default(),
            clients: Clients::default(),
            executor: Executor::new(),
            is_ending: false,
        }
    }

    /// A process that only serves clients. It never becomes the owner.
    pub fn for_clients(settings: Settings, seed: u64) -> Process {
        Process { executor: Executor::for_clients(), ..Process::new(settings, seed) }
    }

    /// When to send [`Event::Timeout`], and why. It may change with each step.
    pub fn next_timeout(&self) -> Option<(Time, &'static str)> {
        let retry = self.clients.next_timeout().map(|at| (at, "repeat a client's request"));
        self.executor.next_timeout().into_iter().chain(retry).min()
    }

    /// Whether this process moves data, as far as it knows.
    pub fn is_owner(&self) -> bool {
        self.executor.is_owner()
    }

    /// For tests that compare states: sets the clock of a process to another time, and forgets what has no effect any more.
    #[cfg(feature = "mutants")]
    pub fn forget_elapsed(&mut self, now: Time, to: Time) {
        self.executor.forget_elapsed(now, to);
        self.executor.unrecorded_stop.forget_elapsed(now, to);
        if self.executor.is_waiting() && self.clients.is_empty() {
            self.contents = Contents::default();
        }
    }

    /// Handles an event, and appends the resulting actions.
    pub fn step(&mut self, now: Now, event: Event, actions: &mut Vec<Action>) {
        let event = self.take_records(event, actions);
        let Process { settings, seed, contents, clients, executor, .. } = self;
        match event {
            Event::TopicRead { waiter: Waiter::Executor, result, .. } => {
                let mut cx = executor::Context { settings, now, contents, actions };
                executor.topic_read(result.map(|_| ()), &mut cx);
            }
            Event::Written(Waiter::Executor, result) => {
                let mut cx = executor::Context { settings, now, contents, actions };
                executor.written(result, &mut cx);
            }
            Event::TakenOver(result) => {
                let mut cx = executor::Context { settings, now, contents, actions };
                executor.taken_over(result, &mut cx);
            }
            Event::Observed(result) => {
                let mut cx = executor::Context { settings, now, contents, actions };
                executor.observed(result, &mut cx);
            }
            Event::Sent(responses) => {
                let mut cx = executor::Context { settings, now, contents, actions };
                executor.sent(&responses, &mut cx);
            }
            Event::Timeout => {
                let blocked = executor.blocked();
                let seed = *seed;
                let mut cx = clients::Context { settings, seed, now, contents, blocked, actions };
                clients.timeout(&mut cx);
                let mut cx = executor::Context { settings, now, contents, actions };
                executor.timeout(&mut cx);
            }
            Event::Stop => {
                self.is_ending = true;
                let mut cx = executor::Context { settings, now, contents, actions };
                executor.end(&mut cx);
            }
            Event::Request(..)
            | Event::Disconnected(_)
            | Event::TopicRead { .. }
            | Event::Written(..)
            | Event::Inspected(..)
            | Event::Planned(..) => {
                if matches!(&event, Event::Written(_, result) if *result != WriteResult::Written) {
                    executor.suspect_topics();
                }
                let blocked = executor.blocked();
                let seed = *seed;
                let mut cx = clients::Context { settings, seed, now, contents, blocked, actions };
                if clients.step(event, &mut cx) {
                    executor.hurry(now.time);
                }
            }
        }
        let stop = self.clients.oldest_stop().map(|at| at + self.settings.unrecorded_stop);
        self.executor.unrecorded_stop.update(stop);
        if self.is_ending && self.executor.has_ended() && self.clients.is_empty() {
            self.is_ending = false;
            actions.push(Action::Exit);
        }
    }

    /// Adds records that were read to the known contents, no matter who requested the read.
    fn take_records(&mut self, event: Event, actions: &mut Vec<Action>) -> Event {
        let Event::TopicRead { waiter, result: Ok(content), is_connected } = event else {
            return event;
        };
        let TopicContent { records, end } = content;
        for (offset, record) in records {
            if let Record::Damaged { key, why } = &record {
                let text = format!(
                    "The record at offset {offset} of the internal topic is ignored. Its key is \"{key}\". {why}"
                );
                actions.push(Action::Log(Level::Warning, text));
            }
            // The owner reads its own records. Only then is it certain that they were written.
            if let Record::Operation(id, operation) = &record
                && self.executor.is_owner()
                && offset >= self.contents.end
            {
                actions.extend(log_line(&self.contents, *id, operation));
            }
            self.contents.apply(offset, record);
        }
        self.contents.end = self.contents.end.max(end);
        Event::TopicRead { waiter, result: Ok(TopicContent::default()), is_connected }
    }
}
