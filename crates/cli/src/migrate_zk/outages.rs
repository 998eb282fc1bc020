//! Notices that ZooKeeper did not respond. The duration of a check cannot show that: it depends on the cluster's size, and on nodes
//! that are down.

use super::znodes::ZooKeeper;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

/// The pause between two calls.
const PAUSE: Duration = Duration::from_millis(200);
/// A longer time without a response is an outage.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Calls ZooKeeper on a thread of its own.
pub struct Outages {
    responses: Receiver<Instant>,
    last_response: Instant,
}

impl Outages {
    /// The thread ends with its first response after this is dropped.
    pub fn watch(zookeeper: ZooKeeper) -> Outages {
        let (responded, responses) = mpsc::channel();
        std::thread::spawn(move || {
            let mut session = None;
            loop {
                let open = session.or_else(|| zookeeper.open().ok());
                session = open.and_then(|mut it| it.sync().is_ok().then_some(it));
                if session.is_some() && responded.send(Instant::now()).is_err() {
                    return;
                }
                std::thread::sleep(PAUSE);
            }
        });
        Outages { responses, last_response: Instant::now() }
    }

    /// Whether an outage has ended since the last call, or still lasts.
    pub fn take(&mut self, now: Instant) -> bool {
        let mut longest = Duration::ZERO;
        for at in self.responses.try_iter() {
            longest = longest.max(at - std::mem::replace(&mut self.last_response, at));
        }
        longest.max(now - self.last_response) > SILENCE_MAX
    }
}

#[cfg(test)]
#[test]
fn outage_counts_while_it_lasts_and_once_after_it() {
    let ((responded, responses), start) = (mpsc::channel(), Instant::now());
    let mut outages = Outages { responses, last_response: start };
    let at = |second| start + Duration::from_secs(second);
    for (responses, now, expected) in
        [(1..6, 6, false), (0..0, 9, true), (10..13, 12, true), (13..14, 13, false)]
    {
        responses.for_each(|it| responded.send(at(it)).unwrap());
        assert_eq!(outages.take(at(now)), expected, "{now}");
    }
}
