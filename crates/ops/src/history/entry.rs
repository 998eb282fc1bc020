//! One entry of a history: a part of the log with who asked for it, or a request that changed nothing.

use super::audit::Line;
use crate::changes::Change;
use crate::names::printable;
use quorate_base::{Epoch, Offset, utc_text};
use serde_json::{Map, Value, json};
use std::fmt::Write;

/// The kinds of changes that a user usually requests.
pub const REQUESTED: [&str; 5] = ["acl", "client quota", "config", "scram", "topic"];

/// The requests whose lines name partitions, as `orders-7`. In all others, that is the name of a topic.
const NAME_PARTITIONS: [&str; 2] = ["AlterPartitionReassignments", "ElectLeaders"];

/// The maximum number of changes that the text output lists one by one.
const CHANGES_TOLD: usize = 20;
/// How much is shown of a client id, and of other names that a client has chosen.
const CLIENT_ID_CHARS_MAX: usize = 64;
const NAME_CHARS_MAX: usize = 256;

/// One entry.
#[derive(Clone, Debug)]
pub struct Entry {
    /// By the clock of the leader, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The first offset, last offset and epoch of its records in the log.
    pub records: Option<(Offset, Offset, Epoch)>,
    /// The audit's line, if there is one.
    pub asked: Option<Line>,
    /// What changed.
    pub changes: Vec<Change>,
    /// The number of changes of other topics or kinds that a filter has removed. They have the same offsets.
    pub hidden: usize,
    /// Set if only the audit shows the change, and it may be lost.
    pub doubt: Option<Doubt>,
}

/// Why a change in the audit may not be part of the metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// The log that was read ends before its records, or has others in their place.
    NotInLog,
    /// The log begins with a snapshot of a far later epoch.
    BeforeRecovery,
}

impl Doubt {
    /// Its name in JSON, and its text.
    fn shown(self) -> (&'static str, &'static str) {
        match self {
            Doubt::NotInLog => {
                ("notInLog", "NOT IN THIS LOG: the log is behind, or the change was lost")
            }
            Doubt::BeforeRecovery => {
                ("beforeRecovery", "a later recovery or restore may have undone this")
            }
        }
    }
}

/// Which entries are wanted.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only entries from this time on, in milliseconds since the Unix epoch.
    pub since_ms: Option<i64>,
    /// Only entries up to this time.
    pub until_ms: Option<i64>,
    /// Of this topic only.
    pub topic: Option<String>,
    /// Only requests of this principal, with or without its kind.
    pub principal: Option<String>,
    /// Only requests with this name. Ignores case.
    pub api: Option<String>,
    /// Kinds of things that changed.
    pub kinds: Vec<String>,
    /// Only requests that were fully or partly refused.
    pub refused: bool,
}

impl Filter {
    /// Whether only entries with an audit line can match.
    pub fn needs_audit(&self) -> bool {
        self.principal.is_some() || self.api.is_some() || self.refused
    }

    /// Whether an entry [lacks its user](Entry::lacks_user), and might match otherwise.
    pub fn cannot_judge(&self, entry: &Entry) -> bool {
        self.needs_audit()
            && entry.lacks_user()
            && Filter { principal: None, api: None, ..self.clone() }
                .apply(entry.clone())
                .is_some_and(|it| it.lacks_user())
    }

    /// The entry after filtering, or `None` if it is empty.
    pub fn apply(&self, mut entry: Entry) -> Option<Entry> {
        let too_early = self.since_ms.is_some_and(|since| entry.time_ms < since);
        let too_late = self.until_ms.is_some_and(|until| entry.time_ms > until);
        let asked = entry.asked.as_ref().map(Line::value);
        let asked = asked.as_ref();
        let text = |name: &str| asked.and_then(|it| it[name].as_str());
        let other_principal = self.principal.as_ref().is_some_and(|wanted| {
            let is =
                |it: &str| it == wanted || it.split_once(':').is_some_and(|(_, it)| it == wanted);
            let names = ["principal", "deniedPrincipal", "claimedPrincipal"];
            !names.into_iter().filter_map(text).any(is)
        });
        let other_api = self
            .api
            .as_ref()
            .is_some_and(|wanted| !text("api").is_some_and(|it| it.eq_ignore_ascii_case(wanted)));
        let was_accepted = self.refused && matches!(text("outcome"), None | Some("accepted"));
        if too_early || too_late || other_principal || other_api || was_accepted {
            return None;
        }
        let (is_only_request, count) = (entry.changes.is_empty(), requested(&entry.changes));
        if let Some(topic) = &self.topic {
            let by_partition = text("api").is_some_and(|it| NAME_PARTITIONS.contains(&it));
            // The other fields describe the sender, whose client id may be the name of its topic.
            let parts = asked.and_then(Value::as_object).into_iter().flatten();
            let mut parts = parts.filter(|(name, it)| !it.is_string() && *name != "forwardedBy");
            let spoken_of = is_only_request && parts.any(|it| mentions(it.1, topic, by_partition));
            entry.changes.retain(|it| it.topic.as_ref() == Some(topic));
            if entry.changes.is_empty() && !spoken_of {
                return None;
            }
        }
        if !self.kinds.is_empty() {
            entry.changes.retain(|it| self.kinds.iter().any(|kind| kind == it.kind));
            let kind = text("api")
                .and_then(kind_of)
                .filter(|_| is_only_request && (self.refused || entry.records.is_some()));
            if entry.changes.is_empty() && !self.kinds.iter().any(|it| Some(it.as_str()) == kind) {
                return None;
            }
        }
        entry.hidden += count - requested(&entry.changes);
        Some(entry)
    }
}

fn requested(changes: &[Change]) -> usize {
    changes.iter().filter(|it| REQUESTED.contains(&it.kind)).count()
}

/// The kind of change that a request is for. It is needed when the metadata log no longer has the records.
pub fn kind_of(api: &str) -> Option<&'static str> {
    let kinds = [
        ("Acls", "acl"),
        ("Broker", "broker"),
        ("Quotas", "client quota"),
        ("Configs", "config"),
        ("Controller", "controller"),
        ("Token", "delegation token"),
        ("Features", "feature"),
        ("Partition", "partition"),
        ("Elect", "partition"),
        ("Dirs", "partition"),
        ("ProducerIds", "producer ids"),
        ("Scram", "scram"),
        ("Topics", "topic"),
        ("Voter", "voters"),
    ];
    kinds.into_iter().find(|(word, _)| api.contains(word)).map(|(_, kind)| kind)
}

/// Whether a request was about a topic: by its name, as `TOPIC:name`, or with `by_partition` as `name-7`.
fn mentions(value: &Value, topic: &str, by_partition: bool) -> bool {
    let is_it = |text: &str| {
        let rest = text.strip_prefix("TOPIC:").unwrap_or(text).strip_prefix(topic);
        rest.is_some_and(|rest| {
            let index = rest.strip_prefix('-').unwrap_or(rest);
            rest.is_empty()
                || (by_partition
                    && !index.is_empty()
                    && index.len() < rest.len()
                    && index.bytes().all(|it| it.is_ascii_digit()))
        })
    };
    match value {
        Value::String(text) => is_it(text),
        Value::Array(items) => items.iter().any(|it| mentions(it, topic, by_partition)),
        Value::Object(fields) => {
            fields.iter().any(|(name, it)| is_it(name) || mentions(it, topic, by_partition))
        }
        _ => false,
    }
}

/// Sorts entries by offset. Those without records in the log come between them by their time. Clocks of controllers differ, so
/// a later record may have an earlier time.
pub fn in_order(entries: impl Iterator<Item = Entry>) -> Vec<Entry> {
    let mut latest = i64::MIN;
    let mut timed: Vec<(i64, Entry)> = entries
        .map(|entry| match entry.records.filter(|_| entry.doubt != Some(Doubt::NotInLog)) {
            None => (entry.time_ms, entry),
            Some(_) => {
                latest = latest.max(entry.time_ms);
                (latest, entry)
            }
        })
        .collect();
    // Stable: records of the same time keep their order.
    timed.sort_by_key(|(time_ms, _)| *time_ms);
    timed.into_iter().map(|(_, entry)| entry).collect()
}

impl Entry {
    /// Whether it has a change that users can request, and no audit line.
    pub fn lacks_user(&self) -> bool {
        self.asked.is_none() && self.changes.iter().any(|it| REQUESTED.contains(&it.kind))
    }

    /// A request whose changes are unknown, or that has none.
    pub(super) fn of_line(records: Option<(Offset, Offset, Epoch)>, line: Line) -> Entry {
        Entry {
            hidden: 0,
            doubt: None,
            time_ms: line.time_ms,
            records,
            asked: Some(line),
            changes: Vec::new(),
        }
    }

    /// One JSON object.
    pub fn to_json(&self) -> Value {
        let mut shown = Map::new();
        shown.insert("time".to_owned(), json!(utc_text(self.time_ms)));
        if let Some((first, last, epoch)) = self.records {
            shown.insert("offset".to_owned(), json!(first));
            shown.insert("lastOffset".to_owned(), json!(last));
            shown.insert("epoch".to_owned(), json!(epoch));
        }
        let asked = self.asked.as_ref().map_or(Value::Null, Line::value);
        shown.insert("request".to_owned(), asked);
        let changes = self.changes.iter().map(
            |it| json!({ "kind": it.kind, "key": it.key, "before": it.before, "after": it.after }),
        );
        shown.insert("changes".to_owned(), changes.collect());
        shown.extend(self.doubt.map(|it| ("doubt".to_owned(), json!(it.shown().0))));
        Value::Object(shown)
    }

    /// Lines for people.
    pub fn to_text(&self) -> String {
        let mut out = utc_text(self.time_ms);
        if let Some((first, last, epoch)) = self.records {
            let _ = match first == last {
                true => write!(out, "  offset {first} epoch {epoch}"),
                false => write!(out, "  offsets {first}-{last} epoch {epoch}"),
            };
        }
        if let Some(asked) = self.asked.as_ref().map(Line::value) {
            let is_counted = self.records.is_some() && asked.get("offsets").is_some();
            let doubt = if is_counted { "probably one of these: " } else { "" };
            let _ = write!(out, "  {doubt}{}", printable(&request_text(&asked)));
            if self.records.is_some() && self.changes.is_empty() {
                let what = asked.get("accepted").unwrap_or(&asked["parameters"]);
                let _ = write!(out, " {}", printable(&what.to_string()));
            }
        }
        out.push('\n');
        if let Some(doubt) = self.doubt {
            let _ = writeln!(out, "    {}", doubt.shown().1);
        }
        for change in self.changes.iter().take(CHANGES_TOLD) {
            let _ = writeln!(out, "    {}", printable(&change_text(change)));
        }
        if let Some(more) = self.changes.len().checked_sub(CHANGES_TOLD).filter(|it| *it > 0) {
            let _ = writeln!(out, "    ... and {more} more; --json shows all");
        }
        if self.hidden > 0 {
            let _ = writeln!(
                out,
                "    ... and {} change(s) of other things, which the filter hides",
                self.hidden
            );
        }
        out
    }
}

/// The request, its user and its address: `DeleteTopics by User:alice at 10.9.8.7 (the-tool)`.
pub fn asker_text(value: &Value) -> String {
    let text = |name: &str| value[name].as_str();
    let api = text("api").unwrap_or("a request");
    let who = text("principal").unwrap_or("somebody");
    // Anybody can put any name into an Envelope. It only counts if the sender may forward requests.
    if let Some(sender) = text("deniedPrincipal") {
        return printable(&format!(
            "{api} by {sender}, who claimed to forward it for {}",
            quoted(who, NAME_CHARS_MAX)
        ));
    }
    let from = text("clientAddress").unwrap_or("somewhere");
    let program = text("clientId").filter(|it| !it.is_empty());
    let program =
        program.map(|it| format!(" ({})", quoted(it, CLIENT_ID_CHARS_MAX))).unwrap_or_default();
    printable(&format!("{api} by {who} at {from}{program}"))
}

/// A name that a client has chosen. Unless it is one plain word, it is in quotes, so that it cannot pass for a part of the history.
fn quoted(name: &str, chars_max: usize) -> String {
    let shown: String = name.chars().take(chars_max).collect();
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-:/@=*".contains(it);
    match (shown.len() == name.len(), shown.chars().all(is_plain)) {
        (true, true) => shown,
        (true, false) => format!("{shown:?}"),
        (false, _) => format!("{shown:?}..."),
    }
}

/// Whether a line covers changes without naming all their topics.
pub fn may_hide_topics(value: &Value) -> bool {
    if let Some(event) = value["event"].as_str() {
        return matches!(event, "changesSuppressed" | "linesLost");
    }
    let is_cut =
        |name: &str| value[name].get("cut").is_some() || value["more"][name].as_u64() > Some(0);
    // The results of ACLs have numbers instead of names.
    let names_all = match value["api"].as_str().and_then(kind_of) {
        Some("acl") => !is_cut("parameters"),
        Some("topic" | "config" | "partition") => {
            !is_cut("results") || value["accepted"]["more"] == 0
        }
        _ => true,
    };
    value["records"].is_object() && !names_all
}

fn request_text(value: &Value) -> String {
    let text = |name: &str| value[name].as_str();
    if let Some(event) = text("event") {
        let count = &value["count"];
        let node = &value["node"];
        return match event {
            "changesSuppressed" => {
                let who = text("principal").unwrap_or("several principals");
                let api = text("api").unwrap_or("several APIs");
                let sender = value["forwardedBy"]["principal"].as_str();
                let who = sender.map_or(who.to_owned(), |it| format!("the clients of {it}"));
                let offsets = value
                    .get("offsets")
                    .map(|it| format!(", between offsets {} and {}", it["first"], it["last"]));
                format!(
                    "{count} more changes of {who} by {api} were counted by node {node}{}",
                    offsets.unwrap_or_default()
                )
            }
            "linesLost" => format!("{count} line(s) of the audit of node {node} were lost"),
            "denialsSuppressed" => {
                let who = text("principal").unwrap_or("several principals");
                let api = text("api").unwrap_or("several APIs");
                format!("{count} more denials of {who} in {api} were counted by node {node}")
            }
            "loginFailed" | "loginsSuppressed" => {
                let who = quoted(text("claimedPrincipal").unwrap_or("somebody"), NAME_CHARS_MAX);
                let how = text("mechanism").unwrap_or("several mechanisms");
                let from = text("clientAddress").unwrap_or("several addresses");
                let attempt = format!("login as {who} by {how} from {from}");
                match text("reason") {
                    Some(why) => format!("{attempt}: refused by node {node}, {why}"),
                    None => format!("{attempt}: refused {count} more times by node {node}"),
                }
            }
            other => format!("{other} (node {node})"),
        };
    }
    let mut out = asker_text(value);
    let _ = write!(out, ": {}", text("outcome").unwrap_or("unknown"));
    if value["parameters"]["validateOnly"] == true {
        out += " as a check that changes nothing";
    }
    if let Some(denied) = value["denied"].as_array() {
        for it in denied {
            let (what, on) = (it["operation"].as_str(), it["resource"].as_str());
            let _ = write!(
                out,
                ", {} on {}",
                what.unwrap_or("?"),
                quoted(on.unwrap_or("unknown"), NAME_CHARS_MAX)
            );
        }
    } else if let Some(results) = value["results"].as_array() {
        for it in results.iter().filter(|it| it["error"] != "NONE") {
            let _ = write!(out, ", {}", it["error"].as_str().unwrap_or("?"));
            if let Some(item) = it["item"].as_str() {
                let _ = write!(out, " for {}", quoted(item, NAME_CHARS_MAX));
            }
        }
    }
    if !value["records"].is_object() && !value["parameters"].is_null() {
        let _ = write!(out, " {}", value["parameters"]);
    }
    out
}

fn change_text(change: &Change) -> String {
    let Change { kind, key, before, after, .. } = change;
    let what = if key.is_empty() { (*kind).to_owned() } else { format!("{kind} {key}") };
    match (before, after) {
        (Value::Null, new) => format!("{what}: {new}"),
        (old, Value::Null) => format!("{what}: gone, was {old}"),
        (Value::Object(old), Value::Object(new)) => {
            let names = old.keys().chain(new.keys().filter(|name| !old.contains_key(*name)));
            let of = |all: &Map<String, Value>, name: &String| {
                all.get(name).map_or_else(|| "(not set)".to_owned(), Value::to_string)
            };
            // Only settings that have changed are listed, and two hidden values look alike.
            let different =
                names.filter(|name| *kind == "config" || old.get(*name) != new.get(*name));
            let told =
                different.map(|name| format!("{name} {} -> {}", of(old, name), of(new, name)));
            match told.collect::<Vec<_>>().join(", ") {
                told if told.is_empty() && *kind == "scram" => format!("{what}: set again"),
                told => format!("{what}: {told}"),
            }
        }
        (old, new) => format!("{what}: {old} -> {new}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(asked: Value, topics: &[&str]) -> Entry {
        let change = |topic: &&str| Change {
            kind: "partition",
            key: format!("{topic}-0"),
            topic: Some((*topic).to_owned()),
            before: json!({ "leader": 1, "isr": [1, 2] }),
            after: json!({ "leader": 2, "isr": [1, 2] }),
        };
        let changes: Vec<Change> = topics.iter().map(change).collect();
        let asked =
            (!asked.is_null()).then(|| Line::new(5000, &asked, asked.to_string().as_bytes()));
        let records = (!changes.is_empty()).then_some((10, 11, 3));
        Entry { hidden: 0, doubt: None, time_ms: 5000, records, asked, changes }
    }

    fn asked() -> Value {
        json!({
            "principal": "User:alice", "clientAddress": "10.0.0.9", "clientId": "admin",
            "api": "DeleteTopics", "outcome": "denied",
            "parameters": { "topics": [{ "name": "orders" }] },
            "denied": [{ "operation": "DELETE", "resource": "TOPIC:orders" }],
            "results": [{ "item": "TOPIC:orders", "error": "TOPIC_AUTHORIZATION_FAILED" }],
        })
    }

    #[test]
    fn records_stay_in_the_order_of_their_offsets() {
        let entry = |time_ms, offset: Option<i64>| Entry {
            hidden: 0,
            doubt: None,
            time_ms,
            records: offset.map(|at| (at, at, 1)),
            asked: None,
            changes: Vec::new(),
        };
        // The clock of the second leader is behind. A refused request was logged in between.
        let all = [entry(900, Some(5)), entry(400, Some(6)), entry(950, Some(7)), entry(920, None)];
        let sorted = in_order(all.into_iter());
        let offsets: Vec<Option<i64>> = sorted.iter().map(|it| it.records.map(|it| it.0)).collect();
        assert_eq!(offsets, [Some(5), Some(6), None, Some(7)]);
    }

    #[test]
    fn changed_secrets_are_named() {
        let text = |kind, value: Value| {
            change_text(&Change {
                kind,
                key: "k".to_owned(),
                topic: None,
                before: value.clone(),
                after: value,
            })
        };
        assert!(
            text("config", json!({ "ssl.key.password": "(hidden)" })).contains("ssl.key.password")
        );
        assert_eq!(text("scram", json!({ "iterations": 4096 })), "scram k: set again");
    }

    #[test]
    fn forged_envelope_names_its_sender() {
        let line = json!({ "api": "CreateTopics", "principal": "User:admin", "deniedPrincipal": "User:bob" });
        assert!(asker_text(&line).starts_with("CreateTopics by User:bob, who claimed"));
    }

    #[test]
    fn filters_keep_what_is_asked_for() {
        let is = |filter: Filter, entry: Entry| filter.apply(entry).map(|it| it.changes.len());
        let none = Filter::default;
        let topic = |name: &str| Filter { topic: Some(name.to_owned()), ..none() };
        assert_eq!(is(topic("a"), entry(Value::Null, &["a", "b"])), Some(1));
        assert_eq!(is(topic("c"), entry(Value::Null, &["a", "b"])), None);
        assert_eq!(is(topic("orders"), entry(asked(), &[])), Some(0));
        assert_eq!(is(topic("order"), entry(asked(), &[])), None);
        for name in ["alice", "User:alice"] {
            let filter = Filter { principal: Some(name.to_owned()), ..none() };
            assert_eq!(is(filter, entry(asked(), &[])), Some(0), "{name}");
        }
        let bob = Filter { principal: Some("bob".to_owned()), ..none() };
        assert_eq!(is(bob, entry(asked(), &[])), None);
        let api = Filter { api: Some("deletetopics".to_owned()), ..none() };
        assert_eq!(is(api, entry(asked(), &[])), Some(0));
        assert_eq!(is(Filter { refused: true, ..none() }, entry(asked(), &[])), Some(0));
        assert_eq!(is(Filter { refused: true, ..none() }, entry(Value::Null, &["a"])), None);
        let kinds = vec!["partition".to_owned()];
        assert_eq!(is(Filter { kinds, ..none() }, entry(asked(), &[])), None);
        assert_eq!(is(Filter { since_ms: Some(5001), ..none() }, entry(asked(), &[])), None);
        assert_eq!(is(Filter { until_ms: Some(4999), ..none() }, entry(asked(), &[])), None);
    }

    #[test]
    fn refused_requests_have_their_own_kind_and_topic() {
        let kinds = vec!["topic".to_owned()];
        let refused = Filter { kinds, refused: true, ..Filter::default() };
        assert!(refused.apply(entry(asked(), &[])).is_some());
        let orders = Filter { topic: Some("orders".to_owned()), ..Filter::default() };
        for (api, expected) in [("DeleteTopics", false), ("ElectLeaders", true)] {
            let line =
                json!({ "api": api, "clientId": "orders", "results": [{ "item": "orders-2" }] });
            assert_eq!(orders.apply(entry(line, &[])).is_some(), expected, "{api}");
        }
    }

    #[test]
    fn texts_say_who_what_and_what_was_before() {
        let denied = entry(asked(), &[]).to_text();
        assert_eq!(
            denied,
            "1970-01-01T00:00:05.000Z  DeleteTopics by User:alice at 10.0.0.9 (admin): denied, \
             DELETE on TOPIC:orders {\"topics\":[{\"name\":\"orders\"}]}\n"
        );
        let changed = entry(Value::Null, &["a"]).to_text();
        assert_eq!(
            changed,
            "1970-01-01T00:00:05.000Z  offsets 10-11 epoch 3\n    partition a-0: leader 1 -> 2\n"
        );
    }

    #[test]
    fn names_write_nothing_else_to_the_terminal() {
        let line = json!({
            "event": "loginFailed", "claimedPrincipal": "User:\u{1b}[2K\nforged\u{202e}", "mechanism": "PLAIN",
            "clientAddress": "10.0.0.1", "node": 1, "reason": "no",
        });
        let shown = entry(line, &["a\u{7}"]).to_text();
        assert_eq!(shown.lines().count(), 2, "{shown}");
        assert!(shown.contains(r#""User:\u{1b}[2K\nforged\u{202e}" by PLAIN"#), "{shown}");
        assert!(!shown.replace('\n', "").contains(char::is_control), "{shown}");
    }

    #[test]
    fn partitions_are_mentioned_by_number_only() {
        for (text, expected) in [
            ("t", true),
            ("TOPIC:t", true),
            ("t-3", true),
            ("t-x", false),
            ("t3", false),
            ("t-", false),
        ] {
            assert_eq!(mentions(&json!([text]), "t", true), expected, "{text}");
        }
    }

    #[test]
    fn chosen_names_cannot_pass_for_history() {
        let forged = "x): denied, by User:alice (y";
        let line = json!({ "api": "DeleteTopics", "principal": "User:bob", "clientAddress": "::1", "clientId": forged });
        assert_eq!(asker_text(&line), format!("DeleteTopics by User:bob at ::1 (\"{forged}\")"));
        assert_eq!(quoted("abc", 2), "\"ab\"...");
    }

    #[test]
    fn incomplete_lines_are_known() {
        let line = |api: &str, accepted: Value| json!({ "api": api, "records": {}, "accepted": accepted, "parameters": { "cut": "" }, "more": { "results": 5 } });
        assert!(!may_hide_topics(&line("DeleteTopics", json!({ "more": 0 }))));
        assert!(may_hide_topics(&line("DeleteTopics", json!({ "more": 1 }))));
        assert!(may_hide_topics(&line("DeleteTopics", Value::Null)));
        assert!(may_hide_topics(&line("CreateAcls", json!({ "more": 0 }))));
        assert!(may_hide_topics(&json!({ "event": "changesSuppressed" })));
    }
}
