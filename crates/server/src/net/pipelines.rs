//! Connections whose next request is already there take turns.
//!
//! Such a connection is always ready to run. With thousands of them, each step of a fetch or a vote would wait for a round
//! over all. So they wait in a queue, and only a few are ready to run at a time.

use super::memory::Trust;
use std::future::poll_fn;
use std::pin::pin;
use tokio::sync::Semaphore;

/// How many waiting connections of one level of trust continue in each round of the scheduler.
const PER_ROUND: usize = 8;

/// The queues of all connections. Voters need none.
pub(super) struct Pipelines {
    strangers: Semaphore,
    known: Semaphore,
}

impl Default for Pipelines {
    fn default() -> Pipelines {
        Pipelines { strangers: Semaphore::new(PER_ROUND), known: Semaphore::new(PER_ROUND) }
    }
}

impl Pipelines {
    /// Waits until a connection with a pipelined request may handle it.
    pub async fn take_turn(&self, trust: Trust) {
        let queue = match trust {
            Trust::Stranger => &self.strangers,
            Trust::Known => &self.known,
            Trust::Quorum => return,
        };
        let _turn = queue.acquire().await;
        tokio::task::yield_now().await;
    }
}

/// The result of `reading`, and whether it had to wait for the client.
pub(super) async fn noting_wait<T>(reading: impl Future<Output = T>) -> (T, bool) {
    let (mut reading, mut polls) = (pin!(reading), 0_usize);
    let read = poll_fn(|cx| {
        polls += 1;
        reading.as_mut().poll(cx)
    });
    (read.await, polls > 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    #[tokio::test]
    async fn round_does_not_grow_with_the_connections() {
        let shared = Arc::new((Pipelines::default(), AtomicUsize::new(0)));
        for shared in vec![shared.clone(); 1000] {
            tokio::spawn(async move {
                for _ in 0..5 {
                    if !noting_wait(async {}).await.1 {
                        shared.0.take_turn(Trust::Stranger).await;
                    }
                    shared.1.fetch_add(1, Relaxed);
                }
            });
        }
        let voter = tokio::spawn(async move {
            let (mut handled, mut longest) = (0, 0);
            while handled < 5000 {
                tokio::task::yield_now().await;
                let before = std::mem::replace(&mut handled, shared.1.load(Relaxed));
                longest = longest.max(handled - before);
            }
            longest
        });
        let longest = voter.await.unwrap();
        assert!(longest <= 4 * PER_ROUND, "a voter waited for {longest} requests");
    }
}
