//! Refuses the requests of an operator that has lost its lease, and requests that arrive late.

use super::error::ApiError;
use super::query::Query;
use std::sync::atomic::{AtomicU64, Ordering};

/// The parameter with the sender's epoch. Cruise Control does not have it, and requests without it are never refused.
pub(crate) const PARAMETER: &str = "operator_epoch";

/// The highest epoch since the start. The operator sends its epoch with each poll, so a restarted balancer soon knows it again.
#[derive(Debug, Default)]
pub(crate) struct Fence(AtomicU64);

impl Fence {
    /// Remembers the request's epoch, or refuses an older one.
    pub(crate) fn check(&self, query: &Query) -> Result<(), ApiError> {
        let Some(epoch) = query.parsed::<u64>(PARAMETER)? else { return Ok(()) };
        let highest = self.0.fetch_max(epoch, Ordering::SeqCst);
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

    #[test]
    fn only_older_epochs_are_refused() {
        let fence = Fence::default();
        let status = |text| {
            fence.check(&Query::parse(text).unwrap()).map_or_else(|it| it.status(), |()| 200)
        };
        let texts =
            ["operator_epoch=7", "operator_epoch=7", "operator_epoch=6", "", "operator_epoch=x"];
        assert_eq!(texts.map(status), [200, 200, 403, 200, 400]);
        assert_eq!(["operator_epoch=8", "operator_epoch=7"].map(status), [200, 403]);
    }
}
