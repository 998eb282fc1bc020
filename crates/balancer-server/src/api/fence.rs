//! Refuses the requests of an operator that has lost its lease, and requests that arrive late.

use super::error::ApiError;
use super::query::Query;
use std::sync::atomic::{AtomicU64, Ordering};

/// The parameter with the sender's epoch. Cruise Control does not have it, and requests without it are never refused.
pub(crate) const PARAMETER: &str = "operator_epoch";
/// No operator gets this far. A higher epoch is a mistake or an attack, and a restart must end its effect.
const STORED_MAX: u64 = 1 << 61;

/// The highest epoch. It is stored in the topic of the operations, so it survives a restart.
#[derive(Debug, Default)]
pub(crate) struct Fence {
    seen: AtomicU64,
    /// The highest one that is known to be in the topic.
    stored: AtomicU64,
}

impl Fence {
    /// Remembers the request's epoch, or refuses an older one. `store` writes an epoch to the topic, and returns the highest
    /// one there. It is not called for a stored epoch, so a stop still works while the topic does not.
    pub(crate) async fn check<F: Future<Output = Result<u64, ApiError>>>(
        &self,
        query: &Query,
        store: impl FnOnce(u64) -> F,
    ) -> Result<(), ApiError> {
        let Some(epoch) = query.parsed::<u64>(PARAMETER)? else { return Ok(()) };
        let is_newest = epoch >= self.seen.fetch_max(epoch, Ordering::SeqCst);
        let is_stored = epoch <= self.stored.load(Ordering::SeqCst);
        if is_newest && epoch <= STORED_MAX && !is_stored {
            let stored = store(epoch).await?;
            self.stored.fetch_max(stored, Ordering::SeqCst);
            self.seen.fetch_max(stored, Ordering::SeqCst);
        }
        let highest = self.seen.load(Ordering::SeqCst);
        if epoch >= highest {
            return Ok(());
        }
        // The operator reads the second number.
        Err(ApiError::Disabled(format!(
            "{PARAMETER} {epoch} is older than {highest}: another operator or a later rebalance has taken over, so nothing was done"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status of the response to a request. `topic` is the highest stored epoch.
    fn status(fence: &Fence, topic: &AtomicU64, text: &str) -> u16 {
        let store = |epoch| async move { Ok(topic.fetch_max(epoch, Ordering::SeqCst).max(epoch)) };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let checked = runtime.block_on(fence.check(&Query::parse(text).unwrap(), store));
        checked.map_or_else(|it| it.status(), |()| 200)
    }

    #[test]
    fn only_older_epochs_are_refused() {
        let (fence, topic) = Default::default();
        let status = |text| status(&fence, &topic, text);
        let texts =
            ["operator_epoch=7", "operator_epoch=7", "operator_epoch=6", "", "operator_epoch=x"];
        assert_eq!(texts.map(status), [200, 200, 403, 200, 400]);
        assert_eq!(["operator_epoch=8", "operator_epoch=7"].map(status), [200, 403]);
    }

    #[test]
    fn restarted_balancer_refuses_an_older_epoch() {
        let (first, restarted, topic) = Default::default();
        for epoch in [7, 8, u64::MAX] {
            assert_eq!(status(&first, &topic, &format!("operator_epoch={epoch}")), 200);
        }
        let status = |text| status(&restarted, &topic, text);
        assert_eq!(["operator_epoch=7", "operator_epoch=8"].map(status), [403, 200]);
    }
}
