//! Requests that Kafka has refused, that were not sent, that got no response, or whose effect no broker shows yet. An operation
//! does not repeat them indefinitely.

use crate::cluster::{ConfigKey, ObservedCluster};
use crate::event::{Failure, KafkaResponse};
use crate::record::KafkaRequest;
use std::collections::{BTreeMap, BTreeSet};

/// A request with this number of failed attempts is not repeated.
const FAILURES_MAX: u8 = 60;
/// One refusal counts as this many attempts that failed because a broker was busy.
const REFUSAL: u8 = FAILURES_MAX / 3;
/// An entry that its broker does not show is set this many times without a pause.
const QUICK_REPEATS_MAX: u8 = 10;
/// After this many changes of a topic's list of throttled replicas, somebody else keeps changing it back.
const LIST_CHANGES_MAX: u8 = 20;
/// Moves wait for fewer changes, because a user with many topics can take turns with them.
const LIST_CHANGES_BEFORE_MOVES: u8 = 3;

/// What became of the requests.
#[derive(Clone, PartialEq, Hash, Debug, Default)]
pub(crate) struct Refusals {
    /// How many times each request has failed, and why.
    failed: BTreeMap<KafkaRequest, (u8, String)>,
    /// Entries that Kafka has accepted and no observation has shown: how many times they were set, and the value.
    unshown: BTreeMap<ConfigKey, (u8, String)>,
    /// Entries that observations still show: how many times Kafka has accepted their removal.
    still_shown: BTreeMap<ConfigKey, u8>,
    /// How many changes of each topic's lists Kafka has accepted, or somebody has overtaken.
    list_changes: BTreeMap<ConfigKey, u8>,
}

impl Refusals {
    /// Counts a response. Returns Kafka's reason if it has refused this request for the first time.
    pub fn count<'a>(
        &mut self,
        request: KafkaRequest,
        response: &'a KafkaResponse,
    ) -> Option<&'a str> {
        let (weight, why) = match response {
            KafkaResponse::Accepted => {
                self.failed.remove(&request);
                self.count_list_change(&request);
                match request {
                    KafkaRequest::SetConfig(key, value) => {
                        self.still_shown.remove(&key);
                        let entry = self.unshown.entry(key).or_default();
                        *entry = (entry.0.saturating_add(1), value);
                    }
                    KafkaRequest::RemoveConfig(key) => {
                        self.unshown.remove(&key);
                        let count = self.still_shown.entry(key).or_default();
                        *count = count.saturating_add(1);
                    }
                    _ => {}
                }
                return None;
            }
            KafkaResponse::Refused(Failure { why }) => (REFUSAL, why),
            KafkaResponse::NotSent(Failure { why }) | KafkaResponse::Missing(Failure { why }) => {
                (1, why)
            }
        };
        let (count, reason) = self.failed.entry(request).or_default();
        let is_first = *count < REFUSAL && weight == REFUSAL;
        *count = count.saturating_add(weight).min(FAILURES_MAX);
        reason.clone_from(why);
        is_first.then_some(why)
    }

    /// Call this with each observation. A broker's metadata may be older than Kafka's response. So for an operation that stops,
    /// this adds the entries that were never shown. Otherwise nobody would remove them.
    pub fn compare(&mut self, cluster: &mut ObservedCluster, is_stopping: bool) {
        self.unshown.retain(|key, _| !cluster.configs.contains_key(key));
        self.still_shown.retain(|key, _| cluster.configs.contains_key(key));
        let unshown = self.unshown.iter().filter(|_| is_stopping);
        cluster.configs.extend(unshown.map(|(key, (_, value))| (key.clone(), value.clone())));
    }

    /// Counts the `planned` changes that are not `sent`, because somebody has changed their entries meanwhile.
    pub fn count_overtaken(&mut self, planned: &[KafkaRequest], sent: &[KafkaRequest]) {
        let sent = BTreeSet::from_iter(sent);
        planned.iter().filter(|it| !sent.contains(it)).for_each(|it| self.count_list_change(it));
    }

    fn count_list_change(&mut self, request: &KafkaRequest) {
        if let Some(key) = list_of(request) {
            let count = self.list_changes.entry(key.clone()).or_default();
            *count = count.saturating_add(1);
        }
    }

    /// Whether an entry was set again and again: its broker still does not show it, or somebody changes it back.
    pub fn needs_pause(&self, sent: &[KafkaRequest]) -> bool {
        self.unshown.values().any(|(count, _)| *count >= QUICK_REPEATS_MAX)
            || sent.iter().any(|it| self.is_contested(it))
    }

    /// Whether Kafka has accepted this removal again and again, and a broker with old metadata still shows the entry.
    pub fn is_done_unseen(&self, request: &KafkaRequest) -> bool {
        let KafkaRequest::RemoveConfig(key) = request else { return false };
        self.still_shown.get(key).is_some_and(|count| *count >= QUICK_REPEATS_MAX)
    }

    /// Whether this request changes a topic's list that somebody keeps changing back. It is still sent, but the task may end.
    /// Otherwise the owner of one topic could hold up all operations.
    pub fn is_contested(&self, request: &KafkaRequest) -> bool {
        list_of(request).and_then(|key| self.list_changes.get(key)) >= Some(&LIST_CHANGES_MAX)
    }

    /// Whether moves must wait for this request, which sets a throttle.
    pub fn delays_moves(&self, request: &KafkaRequest) -> bool {
        list_of(request).and_then(|key| self.list_changes.get(key))
            < Some(&LIST_CHANGES_BEFORE_MOVES)
    }

    /// For tests that compare states, that lose too few responses to reach the limit, and whose brokers never lag.
    #[cfg(feature = "mutants")]
    pub fn forget_small_counts(&mut self) {
        self.failed.retain(|_, (count, _)| *count >= REFUSAL);
        self.unshown.clear();
        self.still_shown.clear();
        self.list_changes.clear();
    }

    /// Why the last attempt has failed. `None`: there was none, or it has succeeded.
    pub fn last(&self, request: &KafkaRequest) -> Option<&str> {
        self.failed.get(request).map(|(_, why)| why.as_str())
    }

    /// Why this request fails again and again. `None`: it does not.
    pub fn why(&self, request: &KafkaRequest) -> Option<&str> {
        let (count, why) = self.failed.get(request)?;
        (*count >= FAILURES_MAX).then_some(why.as_str())
    }
}

/// The list of throttled replicas that a request changes.
fn list_of(request: &KafkaRequest) -> Option<&ConfigKey> {
    let (KafkaRequest::SetConfig(key, _) | KafkaRequest::RemoveConfig(key)) = request else {
        return None;
    };
    matches!(key, ConfigKey::Topic(..)).then_some(key)
}
