//! Limits the lines about the changes of one user, so that they cannot push out those of others. Beyond the limit, one line stands for
//! all changes of a user by one API in ten seconds. It has their offsets, so a change never loses its author.

use super::RecordRange;
use super::allowance::Allowance;
use super::line::Fields;
use super::rate_limiter::{Cause, DenialKey};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long changes are counted together.
const WINDOW: Duration = Duration::from_secs(10);

/// Changes without lines of their own.
#[derive(Debug)]
struct Counted {
    /// The first of them. The others may have other addresses.
    first: DenialKey,
    count: u64,
    /// From the first record of any of them to the last. Others may have written in between.
    offsets: Option<(i64, i64)>,
}

/// Decides which changes get a line, and counts the others.
#[derive(Debug)]
pub(super) struct ChangeLimiter {
    allowance: Allowance,
    started: Option<Instant>,
    counted: BTreeMap<(String, &'static str), Counted>,
}

impl ChangeLimiter {
    pub fn new(allowance: Allowance) -> ChangeLimiter {
        ChangeLimiter { allowance, started: None, counted: BTreeMap::new() }
    }

    /// Whether the files have room for this line. If not, counts it.
    pub fn has_room(
        &mut self,
        key: &DenialKey,
        bytes: usize,
        written: Option<RecordRange>,
        now: Instant,
    ) -> bool {
        if self.allowance.take(key.cause(), bytes, now) {
            return true;
        }
        self.started.get_or_insert(now);
        let counted = self.counted.entry((key.cause().to_owned(), key.api));
        let counted =
            counted.or_insert_with(|| Counted { first: key.clone(), count: 0, offsets: None });
        counted.count += 1;
        if let Some(RecordRange { first, last, .. }) = written {
            let (low, high) = counted.offsets.unwrap_or((first, last));
            counted.offsets = Some((low.min(first), high.max(last)));
        }
        false
    }

    /// The fields of a line for each user and API, if the window is over or the process ends.
    pub fn end_window(&mut self, now: Instant, is_last: bool) -> Vec<Fields> {
        if self.started.take_if(|it| is_last || now.duration_since(*it) >= WINDOW).is_none() {
            return Vec::new();
        }
        let fields = |Counted { first, count, offsets }| {
            let mut fields = vec![("count", json!(count))];
            fields.extend(first.fields());
            fields.extend(
                offsets.map(|(first, last)| ("offsets", json!({ "first": first, "last": last }))),
            );
            fields
        };
        std::mem::take(&mut self.counted).into_values().map(fields).collect()
    }
}
