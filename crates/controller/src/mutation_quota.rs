//! Limits how many partitions a client may create and delete per second (KIP-599), with a token bucket per user and
//! client id that has a `controller_mutation_rate`.
//!
//! Only the active controller has this state, in memory. A new leader starts with full buckets, as in Kafka.

use crate::RequestContext;
use crate::decide::refusal::ApiError;
use quorate_base::Time;
use quorate_metadata::{ClientQuotas, QuotaEntity, Str};
use quorate_protocol::ErrorCode;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::time::Duration;

const MUTATION_RATE: &str = "controller_mutation_rate";
/// Clients choose their ids, so the number of buckets needs a limit.
const BUCKETS_MAX: usize = 10_000;

/// The owner of a bucket: user and client id, each only if the quota distinguishes them. The id is a digest, because it may
/// have 32 KB.
type Owner = (Option<Str>, Option<[u8; 32]>);

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    filled_at: Time,
    rate: f64,
}

impl Bucket {
    fn fill(&mut self, rate: f64, burst_seconds: f64, now: Time) {
        let added = now.since(self.filled_at).as_secs_f64() * rate;
        self.rate = rate;
        self.tokens = (self.tokens + added).min(rate * burst_seconds);
        self.filled_at = now;
    }
}

/// All buckets.
#[derive(Debug, Default)]
pub struct MutationQuotas {
    buckets: BTreeMap<Owner, Bucket>,
    burst: Duration,
}

impl MutationQuotas {
    /// Starts with full buckets. Each holds the tokens of one `burst`.
    pub fn new(burst: Duration) -> MutationQuotas {
        MutationQuotas { buckets: BTreeMap::new(), burst }
    }

    /// The limit for one request. From version `strict_since` on it fails once the bucket is empty. Older versions do not
    /// know that error, so their responses only contain the time to wait.
    pub fn limit<'a>(
        &'a mut self,
        quotas: &ClientQuotas,
        context: &RequestContext,
        strict_since: i16,
        now: Time,
    ) -> MutationLimit<'a> {
        let Some((owner, rate)) = rate_of(quotas, context) else {
            return MutationLimit::none();
        };
        let burst = self.burst.as_secs_f64();
        if self.buckets.len() >= BUCKETS_MAX {
            self.forget_fuller_half(now);
        }
        let full = Bucket { tokens: rate * burst, filled_at: now, rate };
        let bucket = self.buckets.entry(owner).or_insert(full);
        bucket.fill(rate, burst, now);
        let strict = context.api_version >= strict_since;
        MutationLimit { bucket: Some(bucket), strict, throttle_ms: 0 }
    }

    /// The owner of a dropped bucket gets a full one at its next request.
    fn forget_fuller_half(&mut self, now: Time) {
        let mut all: Vec<_> = std::mem::take(&mut self.buckets).into_iter().collect();
        all.iter_mut().for_each(|(_, it)| it.fill(it.rate, self.burst.as_secs_f64(), now));
        all.sort_by(|(_, a), (_, b)| (a.tokens / a.rate).total_cmp(&(b.tokens / b.rate)));
        self.buckets = all.into_iter().take(BUCKETS_MAX / 2).collect();
    }

    /// Drops all buckets.
    pub(crate) fn clear(&mut self) {
        self.buckets.clear();
    }
}

/// The remaining quota of a request.
#[derive(Debug)]
pub struct MutationLimit<'a> {
    bucket: Option<&'a mut Bucket>,
    strict: bool,
    throttle_ms: i32,
}

impl MutationLimit<'_> {
    /// No limit.
    pub fn none() -> MutationLimit<'static> {
        MutationLimit { bucket: None, strict: false, throttle_ms: 0 }
    }

    /// Counts created or deleted partitions. The last ones may overdraw the bucket, so that a large request is possible
    /// at all.
    ///
    /// Errors: THROTTLING_QUOTA_EXCEEDED, if strict, while the bucket is overdrawn.
    pub fn record(&mut self, partitions: usize) -> Result<(), ApiError> {
        let Some(bucket) = self.bucket.as_deref_mut() else { return Ok(()) };
        if self.strict && bucket.tokens < 0.0 {
            self.throttle_ms = wait_ms(bucket);
            // Kafka sends no text that only repeats the error.
            return Err(ApiError::without_message(ErrorCode::ThrottlingQuotaExceeded));
        }
        bucket.tokens -= partitions as f64;
        if !self.strict && bucket.tokens < 0.0 {
            self.throttle_ms = wait_ms(bucket);
        }
        Ok(())
    }

    /// The throttle time in the response.
    pub fn throttle_time_ms(&self) -> i32 {
        self.throttle_ms
    }
}

/// The time until the bucket has tokens again.
fn wait_ms(bucket: &Bucket) -> i32 {
    (-bucket.tokens / bucket.rate * 1000.0).round() as i32
}

/// The most specific quota for this client, and the owner of its bucket.
fn rate_of(quotas: &ClientQuotas, context: &RequestContext) -> Option<(Owner, f64)> {
    let user = context.principal.name.clone();
    let client = context.client_id.clone().unwrap_or_default();
    let part = |kind: &str, name: Option<&Str>| (Str::from(kind), name.cloned());
    let (named_user, any_user) = (part("user", Some(&user)), part("user", None));
    let (named_client, any_client) = (part("client-id", Some(&client)), part("client-id", None));
    // Whether each user has its own bucket, and whether each client id has.
    let (both, only_user, only_client) = ((true, true), (true, false), (false, true));
    // KIP-55's order.
    let candidates = [
        (vec![named_user.clone(), named_client.clone()], both),
        (vec![named_user.clone(), any_client.clone()], both),
        (vec![named_user], only_user),
        (vec![any_user.clone(), named_client.clone()], both),
        (vec![any_user.clone(), any_client.clone()], both),
        (vec![any_user], only_user),
        (vec![named_client], only_client),
        (vec![any_client], only_client),
    ];
    candidates.into_iter().find_map(|(parts, (by_user, by_client))| {
        let rate = *quotas.get(&QuotaEntity::new(parts))?.get(MUTATION_RATE)?;
        let digest = by_client.then(|| Sha256::digest(client.as_bytes()).into());
        Some(((by_user.then(|| user.clone()), digest), rate))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_metadata::Image;
    use quorate_protocol::MetadataRecord;
    use quorate_protocol::records::ClientQuotaRecord;
    use quorate_protocol::records::client_quota_record::EntityData;

    const BURST: Duration = Duration::from_secs(11);

    /// Entity and rate.
    type Quota<'a> = (&'a [(&'a str, Option<&'a str>)], f64);

    fn quotas(all: &[Quota<'_>]) -> ClientQuotas {
        let mut image = Image::empty();
        for (entity, value) in all {
            let part = |(kind, name): &(&str, Option<&str>)| EntityData {
                entity_type: (*kind).into(),
                entity_name: name.map(Into::into),
                ..Default::default()
            };
            let record = ClientQuotaRecord {
                entity: entity.iter().map(part).collect(),
                key: MUTATION_RATE.into(),
                value: *value,
                ..Default::default()
            };
            image.apply(&MetadataRecord::ClientQuota(record)).unwrap();
        }
        image.client_quotas
    }

    fn alice() -> RequestContext {
        RequestContext {
            principal: crate::Principal::user("alice"),
            client_id: Some(Str::from("c1")),
            ..RequestContext::internal(0)
        }
    }

    #[test]
    fn most_specific_quota_counts() {
        let user: (&[_], f64) = (&[("user", Some("alice"))], 3.0);
        let both: (&[_], f64) = (&[("user", None), ("client-id", Some("c1"))], 2.0);
        let client: (&[_], f64) = (&[("client-id", None)], 1.0);
        let rate = |all: &[Quota<'_>]| rate_of(&quotas(all), &alice()).map(|(_, rate)| rate);
        assert_eq!(rate(&[]), None);
        assert_eq!(rate(&[client]), Some(1.0));
        assert_eq!(rate(&[client, both]), Some(2.0));
        assert_eq!(rate(&[client, both, user]), Some(3.0));
        assert_eq!(rate(&[(&[("user", Some("bob"))], 9.0)]), None);
    }

    #[test]
    fn strict_request_fails_while_bucket_is_overdrawn() {
        let limits = quotas(&[(&[("user", Some("alice"))], 2.0)]);
        let mut all = MutationQuotas::new(BURST);
        let at = Time::from_millis;
        let mut first = all.limit(&limits, &alice(), 0, at(5_000));
        // The burst is 22, and the last request may overdraw it.
        assert_eq!(first.record(20), Ok(()));
        assert_eq!(first.record(10), Ok(()));
        let refused = first.record(1).unwrap_err();
        assert_eq!(refused.error, ErrorCode::ThrottlingQuotaExceeded);
        assert_eq!(first.throttle_time_ms(), 4_000);
        let mut early = all.limit(&limits, &alice(), 0, at(8_999));
        assert!(early.record(1).is_err());
        let mut later = all.limit(&limits, &alice(), 0, at(9_000));
        assert_eq!(later.record(1), Ok(()));
        assert_eq!(later.throttle_time_ms(), 0);
    }

    #[test]
    fn permissive_request_succeeds_with_throttle_time() {
        let limits = quotas(&[(&[("user", Some("alice"))], 2.0)]);
        let mut all = MutationQuotas::new(BURST);
        let mut limit = all.limit(&limits, &alice(), i16::MAX, Time::from_millis(0));
        assert_eq!(limit.record(30), Ok(()));
        assert_eq!(limit.record(2), Ok(()));
        assert_eq!(limit.throttle_time_ms(), 5_000);
    }

    #[test]
    fn burst_has_configured_length() {
        let limits = quotas(&[(&[("user", Some("alice"))], 2.0)]);
        let mut all = MutationQuotas::new(Duration::from_secs(50));
        let mut limit = all.limit(&limits, &alice(), i16::MAX, Time::from_millis(0));
        assert_eq!((limit.record(100), limit.throttle_time_ms()), (Ok(()), 0));
        assert_eq!((limit.record(1), limit.throttle_time_ms()), (Ok(()), 500));
    }

    #[test]
    fn new_client_ids_do_not_add_buckets_without_end() {
        let limits = quotas(&[(&[("client-id", None)], 1.0)]);
        let (mut all, now) = (MutationQuotas::new(BURST), Time::ZERO);
        assert_eq!(all.limit(&limits, &alice(), 0, now).record(1_000), Ok(()));
        for id in 0..BUCKETS_MAX + 1 {
            let other = RequestContext { client_id: Some(Str::from(id.to_string())), ..alice() };
            assert_eq!(all.limit(&limits, &other, 0, now).record(300), Ok(()));
        }
        assert!(all.buckets.len() < BUCKETS_MAX);
        assert!(all.limit(&limits, &alice(), 0, now).record(1).is_err(), "the largest debt stays");
    }

    #[test]
    fn clients_have_separate_buckets() {
        let limits = quotas(&[(&[("user", None)], 1.0)]);
        let mut all = MutationQuotas::new(BURST);
        let now = Time::from_millis(0);
        assert_eq!(all.limit(&limits, &alice(), 0, now).record(100), Ok(()));
        assert!(all.limit(&limits, &alice(), 0, now).record(1).is_err());
        let bob = RequestContext { principal: crate::Principal::user("bob"), ..alice() };
        assert_eq!(all.limit(&limits, &bob, 0, now).record(1), Ok(()));
        // The quota is per user, so another client of the same user shares the bucket.
        let other = RequestContext { client_id: None, ..alice() };
        assert!(all.limit(&limits, &other, 0, now).record(1).is_err());
    }
}
