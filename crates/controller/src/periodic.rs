//! The active controller's periodic tasks: write records to an idle log, return leadership to preferred leaders, run
//! unclean elections if allowed, and remove expired tokens.

use crate::decide::broker_changes::{
    MAX_ELECTIONS_PER_IMBALANCE, balance_preferred_leaders, elect_unclean,
};
use crate::decide::tokens::sweep_expired_tokens;
use crate::{ControllerConfig, Draft, Env};
use quorate_base::Time;
use quorate_metadata::Position;
use quorate_protocol::records::NoOpRecord;
use std::time::Duration;

/// A task with more to do runs again after this long, so that requests are handled in between.
pub(crate) const SOON: Duration = Duration::from_millis(10);
/// A task that panicked runs again after this long. The cause is probably in the metadata, which may change until then.
const PAUSE_AFTER_PANIC: Duration = Duration::from_secs(3600);

/// When each task is due; `None` if it is off.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Periodic {
    no_op: Option<Time>,
    balance: Option<Time>,
    unclean: Option<Time>,
    tokens: Option<Time>,
    /// Where the next runs continue.
    next_to_balance: Position,
    next_unclean: Position,
}

/// The tasks, in the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Task {
    BalanceLeaders,
    ElectUnclean,
    ExpireTokens,
    NoOp,
}

impl Task {
    pub(crate) const ALL: [Task; 4] =
        [Task::BalanceLeaders, Task::ElectUnclean, Task::ExpireTokens, Task::NoOp];

    /// The task's name in log lines.
    pub(crate) fn why(self) -> &'static str {
        match self {
            Task::BalanceLeaders => "leader balance",
            Task::ElectUnclean => "unclean elections",
            Task::ExpireTokens => "delegation token expiry",
            Task::NoOp => "idle log",
        }
    }
}

impl Periodic {
    /// Restarts all tasks when a controller becomes active.
    pub(crate) fn activate(&mut self, now: Time, config: &ControllerConfig) {
        let after = |interval: Duration| (!interval.is_zero()).then(|| now + interval);
        *self = Periodic {
            no_op: after(config.metadata_max_idle_interval),
            balance: after(config.settings.leader_imbalance_check_interval)
                .filter(|_| config.settings.auto_leader_rebalance),
            unclean: after(config.settings.unclean_leader_election_interval),
            tokens: after(config.settings.delegation_tokens.expiry_check_interval)
                .filter(|_| config.settings.delegation_tokens.secret_key.is_some()),
            ..Periodic::default()
        };
    }

    /// Records were appended: the log is not idle.
    pub(crate) fn appended(&mut self, now: Time, config: &ControllerConfig) {
        if self.no_op.is_some() {
            self.no_op = Some(now + config.metadata_max_idle_interval);
        }
    }

    fn due(&self, task: Task) -> Option<Time> {
        match task {
            Task::BalanceLeaders => self.balance,
            Task::ElectUnclean => self.unclean,
            Task::ExpireTokens => self.tokens,
            Task::NoOp => self.no_op,
        }
    }

    /// When the next task is due, and its name.
    pub(crate) fn next(&self) -> Option<(Time, &'static str)> {
        let times = Task::ALL.iter().filter_map(|it| Some((self.due(*it)?, it.why())));
        times.min_by_key(|(time, _)| *time)
    }

    /// True if a task's time has come.
    pub(crate) fn is_due(&self, task: Task, now: Time) -> bool {
        self.due(task).is_some_and(|time| time <= now)
    }

    /// Postpones a task that panicked. Without that it would run again at once.
    pub(crate) fn postpone(&mut self, task: Task, now: Time) {
        let later = Some(now + PAUSE_AFTER_PANIC);
        match task {
            Task::BalanceLeaders => self.balance = later,
            Task::ElectUnclean => self.unclean = later,
            Task::ExpireTokens => self.tokens = later,
            // Each append would schedule it again.
            Task::NoOp => self.no_op = None,
        }
    }

    /// Runs a task once and schedules its next run.
    pub(crate) fn run(&mut self, task: Task, env: &mut Env<'_>, draft: &mut Draft) {
        let now = env.now.time;
        let again = |more: bool, interval: Duration| Some(now + if more { SOON } else { interval });
        match task {
            Task::BalanceLeaders => {
                let more = balance_preferred_leaders(
                    env,
                    draft,
                    MAX_ELECTIONS_PER_IMBALANCE,
                    &mut self.next_to_balance,
                );
                self.balance = again(more, env.config.settings.leader_imbalance_check_interval);
            }
            Task::ElectUnclean => {
                let more =
                    elect_unclean(env, draft, MAX_ELECTIONS_PER_IMBALANCE, &mut self.next_unclean);
                self.unclean = again(more, env.config.settings.unclean_leader_election_interval);
            }
            Task::ExpireTokens => {
                sweep_expired_tokens(env, draft);
                self.tokens =
                    again(false, env.config.settings.delegation_tokens.expiry_check_interval);
            }
            Task::NoOp => {
                draft.push(NoOpRecord::default());
                self.no_op = again(false, env.config.metadata_max_idle_interval);
            }
        }
    }
}
