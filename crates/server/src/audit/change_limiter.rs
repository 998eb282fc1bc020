//! Limits the lines about changes, so that some users cannot push out those of others. Beyond a limit, one line stands for
//! all changes of a user by one API in ten seconds. It has their offsets, so a change keeps its author.
//!
//! A broker chooses the user of a change that it forwards. So the broker has a limit too, and so has the number of these lines.

use super::RecordRange;
use super::allowance::{Allowance, Shortage, compared};
use super::line::Fields;
use super::rate_limiter::{Cause, DenialKey};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long changes are counted together.
const WINDOW: Duration = Duration::from_secs(10);
/// One window has this many lines for each level of detail: with user and API, with the user, and with only the sender.
const LINES_PER_LEVEL: usize = 8;

/// What changes that are counted together have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Kind {
    user: Option<String>,
    api: Option<&'static str>,
    sender: Option<String>,
}

/// Changes without lines of their own.
#[derive(Debug)]
struct Counted {
    /// Describes the first of them. The others may have other addresses.
    fields: Fields,
    count: u64,
    /// From the first record of any of them to the last. Others may have written in between.
    offsets: Option<(i64, i64)>,
}

/// Who has requested a change.
#[derive(Debug)]
pub(super) struct Author {
    pub client: DenialKey,
    /// The broker that forwarded it.
    pub sender: Option<DenialKey>,
}

/// Decides which changes get a line, and counts the others.
#[derive(Debug)]
pub(super) struct ChangeLimiter {
    users: Allowance,
    senders: Allowance,
    started: Option<Instant>,
    counted: BTreeMap<Kind, Counted>,
}

impl ChangeLimiter {
    /// For files that have `total_bytes` together.
    pub fn new(total_bytes: u64) -> ChangeLimiter {
        let users = Allowance::of_changes(total_bytes);
        let senders = Allowance::of_senders(total_bytes);
        ChangeLimiter { users, senders, started: None, counted: BTreeMap::new() }
    }

    /// Reserves room for a line. If there is none, counts the change, and returns who has used up the room.
    pub fn admit(
        &mut self,
        author: &Author,
        bytes: usize,
        written: Option<RecordRange>,
        now: Instant,
    ) -> Result<(), String> {
        let Err(who) = self.take(author, bytes, now) else { return Ok(()) };
        self.started.get_or_insert(now);
        let counted = self.counted.entry(self.kind_of(author)).or_insert_with_key(|kind| Counted {
            fields: describe(kind, author),
            count: 0,
            offsets: None,
        });
        counted.count += 1;
        if let Some(RecordRange { first, last, .. }) = written {
            let (low, high) = counted.offsets.unwrap_or((first, last));
            counted.offsets = Some((low.min(first), high.max(last)));
        }
        Err(who)
    }

    fn take(&mut self, author: &Author, bytes: usize, now: Instant) -> Result<(), String> {
        match self.users.shortage(author.client.cause(), bytes, now) {
            Some(Shortage::Own) => return Err(compared(&author.client.principal).to_owned()),
            Some(Shortage::All) => return Err("A group of users".to_owned()),
            None => {}
        }
        if let Some(sender) = &author.sender
            && !self.senders.take(sender.cause(), bytes, now)
        {
            return Err(format!("{}, in the name of clients,", compared(&sender.principal)));
        }
        self.users.take(author.client.cause(), bytes, now);
        Ok(())
    }

    /// The most detailed kind that this window has a line for.
    fn kind_of(&self, author: &Author) -> Kind {
        let name = |it: &DenialKey| compared(it.cause()).to_owned();
        let by_sender = Kind { sender: author.sender.as_ref().map(name), ..Kind::default() };
        let by_user = Kind { user: Some(name(&author.client)), ..Kind::default() };
        let by_api = Kind { api: Some(author.client.api), ..by_user.clone() };
        let has_line = |(level, kind): &(usize, Kind)| {
            self.counted.contains_key(kind) || self.counted.len() < level * LINES_PER_LEVEL
        };
        (1..).zip([by_api, by_user, by_sender]).find(has_line).unwrap_or_default().1
    }

    /// The fields of a line for each kind, if the window is over or the process ends.
    pub fn end_window(&mut self, now: Instant, is_last: bool) -> Vec<Fields> {
        if self.started.take_if(|it| is_last || now.duration_since(*it) >= WINDOW).is_none() {
            return Vec::new();
        }
        let fields = |Counted { mut fields, count, offsets }| {
            fields.insert(0, ("count", json!(count)));
            fields.extend(
                offsets.map(|(first, last)| ("offsets", json!({ "first": first, "last": last }))),
            );
            fields
        };
        std::mem::take(&mut self.counted).into_values().map(fields).collect()
    }
}

/// Those facts about an author that apply to all changes of this kind.
fn describe(kind: &Kind, Author { client, sender }: &Author) -> Fields {
    let mut fields = Fields::new();
    if kind.user.is_some() {
        fields.push(("principal", json!(compared(&client.principal))));
        fields.push(("clientAddress", json!(client.address)));
    }
    fields.extend(kind.api.map(|it| ("api", json!(it))));
    if let Some(it) = sender.as_ref().filter(|_| kind.sender.is_some()) {
        let sender = json!({ "principal": compared(&it.principal), "address": it.address });
        fields.push(("forwardedBy", sender));
    }
    fields
}
