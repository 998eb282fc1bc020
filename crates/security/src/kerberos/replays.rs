//! Remembers authenticators for as long as their time is acceptable, so that each is accepted once.

use super::name::Name;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

/// The maximum number of authenticators of one principal that are remembered: less than 1 MiB.
const PER_CLIENT_MAX: usize = 10_000;
/// How often old authenticators are removed.
const SWEEP_SECONDS: u64 = 60;

/// The authenticators that a process has accepted. All its listeners share it. Only owners of tickets add to it.
#[derive(Default)]
pub struct ReplayCache(Mutex<State>);

#[derive(Default)]
struct State {
    clients: BTreeMap<Name, Seen>,
    swept_at: i64,
    /// The largest skew that any listener allows.
    skew_seconds: i64,
}

#[derive(Default)]
struct Seen {
    /// Time and hash.
    authenticators: BTreeSet<(i64, [u8; 32])>,
    /// Authenticators up to this time were dropped for lack of room, so all of them count as replays. This is kept for
    /// each client, because otherwise one client could lock out the others.
    forgotten_until: Option<i64>,
}

impl ReplayCache {
    /// Records a verified authenticator. The rest of a token cannot identify a login, because anybody can change it.
    pub(super) fn is_new(
        &self,
        client: &Name,
        encrypted: &[u8],
        time: i64,
        now: i64,
        skew_seconds: i64,
    ) -> bool {
        let hash = Sha256::digest(encrypted).into();
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.skew_seconds = state.skew_seconds.max(skew_seconds);
        if now.abs_diff(state.swept_at) >= SWEEP_SECONDS {
            // With a margin, because another login may have read the clock earlier than this one.
            let oldest = (now - state.skew_seconds).saturating_sub_unsigned(SWEEP_SECONDS);
            state.swept_at = now;
            state.clients.retain(|_, seen| {
                seen.authenticators.retain(|(time, _)| *time >= oldest);
                !seen.authenticators.is_empty()
            });
        }
        let seen = state.clients.entry(client.clone()).or_default();
        if Some(time) <= seen.forgotten_until || !seen.authenticators.insert((time, hash)) {
            return false;
        }
        if seen.authenticators.len() > PER_CLIENT_MAX {
            seen.forgotten_until = seen.authenticators.pop_first().map(|(time, _)| time);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_allows_no_replay_and_harms_nobody() {
        let cache = ReplayCache::default();
        let [busy, other] = ["busy", "other"].map(|it| Name::service(it, "host", "R"));
        let held = || -> usize {
            cache.0.lock().unwrap().clients.values().map(|it| it.authenticators.len()).sum()
        };
        assert!(cache.is_new(&busy, b"first", 1000, 1000, 300));
        for number in 0..PER_CLIENT_MAX {
            assert!(cache.is_new(&busy, &number.to_be_bytes(), 1200, 1000, 300));
        }
        assert_eq!(held(), PER_CLIENT_MAX);
        assert!(!cache.is_new(&busy, b"first", 1000, 1000, 300));
        assert!(cache.is_new(&other, b"second", 1000, 1000, 300));
        assert!(!cache.is_new(&other, b"second", 1000, 1300, 300));
        assert!(cache.is_new(&other, b"third", 2000, 2000, 300));
        assert_eq!(held(), 1);
    }
}
