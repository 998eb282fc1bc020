//! Requests that Kafka has refused, that were not sent, or that got no response. An operation does not repeat them
//! indefinitely.

use crate::event::{Failure, KafkaResponse};
use crate::record::KafkaRequest;
use std::collections::BTreeMap;

/// A request with this number of failed attempts is not repeated.
const FAILURES_MAX: u8 = 60;
/// One refusal counts as this many attempts that failed because a broker was busy.
const REFUSAL: u8 = FAILURES_MAX / 3;

/// How many times each request has failed, and why.
#[derive(Clone, PartialEq, Hash, Debug, Default)]
pub(crate) struct Refusals(BTreeMap<KafkaRequest, (u8, String)>);

impl Refusals {
    /// Counts a response. Returns Kafka's reason if it has refused this request for the first time.
    pub fn count<'a>(
        &mut self,
        request: KafkaRequest,
        response: &'a KafkaResponse,
    ) -> Option<&'a str> {
        let (weight, why) = match response {
            KafkaResponse::Accepted => {
                self.0.remove(&request);
                return None;
            }
            KafkaResponse::Refused(Failure { why }) => (REFUSAL, why),
            KafkaResponse::NotSent(Failure { why }) | KafkaResponse::Missing(Failure { why }) => {
                (1, why)
            }
        };
        let (count, reason) = self.0.entry(request).or_default();
        let is_first = *count < REFUSAL && weight == REFUSAL;
        *count = count.saturating_add(weight).min(FAILURES_MAX);
        reason.clone_from(why);
        is_first.then_some(why)
    }

    /// For tests that compare states, and that lose too few responses to reach the limit.
    #[cfg(feature = "mutants")]
    pub fn forget_small_counts(&mut self) {
        self.0.retain(|_, (count, _)| *count >= REFUSAL);
    }

    /// Why the last attempt has failed. `None`: there was none, or it has succeeded.
    pub fn last(&self, request: &KafkaRequest) -> Option<&str> {
        self.0.get(request).map(|(_, why)| why.as_str())
    }

    /// Why this request fails again and again. `None`: it does not.
    pub fn why(&self, request: &KafkaRequest) -> Option<&str> {
        let (count, why) = self.0.get(request)?;
        (*count >= FAILURES_MAX).then_some(why.as_str())
    }
}
