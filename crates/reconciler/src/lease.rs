//! Which of several operator processes works, and with which epoch.
//!
//! The lease only avoids conflicts between them. Safety comes from the epoch: the queue and the balancer refuse an older one.

use quorate_base::Time;
use std::time::Duration;

/// Another process takes the lease if it has not changed for this long.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);

/// No operator gets this far. A process does not overtake a higher epoch: the lease could not hold the result, and one cluster's
/// mistake would stop all clusters.
pub const EPOCH_MAX: u32 = 1 << 30;

/// The stored lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The name of the holder's pod.
    pub holder: String,
    /// Increases with each new holder.
    pub epoch: u32,
}

/// Decides when a process writes the lease. It never compares the clocks of two machines.
#[derive(Clone, Debug)]
pub struct Elector {
    identity: String,
    /// The epoch that this process has written last.
    held: Option<u32>,
    /// The version of the stored object, and when this process saw it first.
    seen: Option<(String, Time)>,
}

impl Elector {
    /// A process in the pod with this name.
    pub fn new(identity: String) -> Elector {
        Elector { identity, held: None, seen: None }
    }

    /// The lease to write in place of this version of the stored one. `None`: another process holds it.
    ///
    /// `refused_by` is the highest epoch that has blocked this process. That happens to the holder if the lease was deleted, or
    /// restored from a backup.
    pub fn next(
        &mut self,
        stored: Option<(&Lease, &str)>,
        refused_by: Option<u32>,
        now: Time,
    ) -> Option<Lease> {
        let after = |epoch: u32| epoch.saturating_add(1);
        let epoch = match stored {
            None => self.held.map_or(1, after),
            Some((lease, _)) if self.holds(lease) => lease.epoch,
            Some((lease, version)) => {
                self.seen.take_if(|(known, _)| known != version);
                let (_, since) = self.seen.get_or_insert_with(|| (version.to_owned(), now));
                // A pod runs one process at a time, so the previous process has ended.
                let is_predecessor = lease.holder == self.identity && self.held.is_none();
                if !is_predecessor && now.since(*since) < LEASE_DURATION {
                    return None;
                }
                after(lease.epoch)
            }
        };
        Some(Lease { holder: self.identity.clone(), epoch: epoch.max(refused_by.map_or(0, after)) })
    }

    /// Kubernetes has accepted the write.
    pub fn written(&mut self, lease: &Lease) {
        self.held = Some(lease.epoch);
    }

    fn holds(&self, lease: &Lease) -> bool {
        lease.holder == self.identity && self.held == Some(lease.epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(holder: &str, epoch: u32) -> Lease {
        Lease { holder: holder.to_owned(), epoch }
    }

    #[test]
    fn standby_waits_until_renewals_end() {
        let (mut standby, stored) = (Elector::new("b".to_owned()), lease("a", 7));
        let mut at = |version, seconds: u64| {
            standby.next(Some((&stored, version)), None, Time::from_millis(seconds * 1000))
        };
        assert_eq!(
            [at("1", 100), at("1", 114), at("2", 116), at("2", 130)],
            [None, None, None, None]
        );
        assert_eq!(at("2", 131), Some(lease("b", 8)));
    }

    #[test]
    fn restarted_pod_takes_over_with_a_new_epoch() {
        let mut elector = Elector::new("a".to_owned());
        let next = elector.next(Some((&lease("a", 7), "1")), None, Time::ZERO);
        assert_eq!(next, Some(lease("a", 8)));
        elector.written(&lease("a", 8));
        assert_eq!(elector.next(Some((&lease("a", 8), "2")), None, Time::ZERO), next);
        assert_eq!(elector.next(Some((&lease("a", 9), "3")), None, Time::ZERO), None);
    }

    #[test]
    fn only_the_holder_overtakes_an_epoch() {
        let mut elector = Elector::new("a".to_owned());
        assert_eq!(elector.next(None, None, Time::ZERO), Some(lease("a", 1)));
        elector.written(&lease("a", 1));
        assert_eq!(
            elector.next(Some((&lease("a", 1), "1")), Some(40), Time::ZERO),
            Some(lease("a", 41))
        );
        assert_eq!(elector.next(Some((&lease("b", 40), "2")), Some(40), Time::ZERO), None);
    }
}
