//! Judges each guess that a broker's process has ended, so that operators can see whether fast fencing suits their network.
//!
//! A guess is right if the broker sends no heartbeat until its session would end: then it is fenced in any case, only
//! later. It is wrong if the same registration sends one before.

use quorate_base::{NodeId, Now, Time};
use quorate_config::FastFencing;
use quorate_metadata::Image;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How many wrong guesses are kept. The log has all of them.
const WRONG_KEPT: usize = 32;

/// The value of `quorate.fast.fencing` for a node. The cluster's configuration overrides the node's file.
pub fn fast_fencing(in_file: FastFencing, node: NodeId, image: &Image) -> FastFencing {
    let dynamic = image.configs.node_value(node, FastFencing::SETTING);
    dynamic.and_then(|it| FastFencing::from_name(it)).unwrap_or(in_file)
}

/// The results of all guesses since this process started.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FencingResults {
    /// The number of right guesses.
    pub right: u64,
    /// The sum of the times from each right guess to the end of the broker's session.
    pub saved: Duration,
    /// The number of wrong guesses.
    pub wrong: u64,
    /// The newest wrong guesses, oldest first: the broker, and the wall clock of its next heartbeat in milliseconds.
    pub newest_wrong: VecDeque<(NodeId, i64)>,
}

#[derive(Clone, Copy, Debug)]
struct Guess {
    at: Time,
    session_ends: Time,
}

/// The guesses without a result, by broker and broker epoch, and the results of the others.
#[derive(Debug, Default)]
pub(crate) struct Guesses {
    open: BTreeMap<(NodeId, i64), Guess>,
    pub(crate) results: FencingResults,
}

impl Guesses {
    /// Adds a guess. False if this registration has an open one already.
    pub(crate) fn add(&mut self, broker: (NodeId, i64), at: Time, session_ends: Time) -> bool {
        let is_new = !self.open.contains_key(&broker);
        self.open.entry(broker).or_insert(Guess { at, session_ends });
        is_new
    }

    /// A heartbeat has arrived. If it shows that a guess was wrong, returns the line for the log.
    pub(crate) fn heard(
        &mut self,
        now: Now,
        broker: (NodeId, i64),
        arrived: Time,
    ) -> Option<String> {
        // A heartbeat that was waiting in a queue may come from a process that has ended since.
        let guess = *self.open.get(&broker).filter(|it| it.at < arrived)?;
        self.open.remove(&broker);
        let ((id, _), results) = (broker, &mut self.results);
        results.wrong += 1;
        if results.newest_wrong.len() == WRONG_KEPT {
            results.newest_wrong.pop_front();
        }
        results.newest_wrong.push_back((id, now.wall_ms));
        Some(format!(
            "fast fencing was wrong: broker {id} sent a heartbeat {} ms after its process seemed to have ended. A firewall, proxy \
             or service refused connections in its place. Do not use quorate.fast.fencing=on in this network",
            arrived.since(guess.at).as_millis()
        ))
    }

    /// Counts the guesses whose sessions have ended as right.
    pub(crate) fn judge(&mut self, now: Time) {
        for (_, guess) in self.open.extract_if(.., |_, it| it.session_ends <= now) {
            self.results.right += 1;
            self.results.saved += guess.session_ends.since(guess.at);
        }
    }

    /// When [`Guesses::judge`] has something to do.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.open.values().map(|it| it.session_ends).min()
    }

    /// Heartbeats go to another controller from now on, so the open guesses cannot be judged.
    pub(crate) fn drop_open(&mut self) {
        self.open.clear();
    }
}
