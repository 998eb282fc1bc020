//! The lines of the controllers' audit logs, by the records that they are about.

use super::entry::{Doubt, Entry, REQUESTED, kind_of};
use super::time::parse_utc;
use quorate_base::{Epoch, Offset, RESTORE_EPOCH_GAP};
use quorate_metadata::LogEvent;
use serde_json::Value;
use std::collections::BTreeMap;
use std::rc::Rc;

/// One line.
#[derive(Clone, Debug)]
pub struct Line {
    /// When it was written, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The last offset of its records, if it has any.
    last: Option<Offset>,
    /// As parsed JSON, the lines would need fourteen times as much memory.
    text: Rc<[u8]>,
}

impl Line {
    /// The line with this text, which is the JSON of `value`.
    pub fn new(time_ms: i64, value: &Value, text: &[u8]) -> Line {
        Line { time_ms, last: value["records"]["last"].as_i64(), text: text.into() }
    }

    /// The whole line as JSON.
    pub fn value(&self) -> Value {
        serde_json::from_slice(&self.text).unwrap_or_default()
    }
}

/// A record and its line get their times from the same clock. If they are further apart than this, the line belongs to another
/// cluster, or to an earlier one with the same id. All clusters use the same offsets and epochs.
const COMMIT_MS_MAX: u64 = 600_000;

/// The lines that were read so far.
#[derive(Debug, Default)]
pub struct Audit {
    /// Lines whose records are to be looked up, by epoch and first offset.
    by_records: BTreeMap<(Epoch, Offset), Line>,
    /// Lines that stand for several changes, with their first and last offset.
    counted: Vec<(Offset, Offset, Line)>,
    /// Lines without records in the metadata log, in the order in which they were read.
    others: Vec<Line>,
    /// The number of lines that cannot be parsed.
    pub unreadable: u64,
}

impl Audit {
    /// Adds a line, as it is in the file.
    pub fn add(&mut self, line: &[u8]) {
        let read = serde_json::from_slice::<Value>(line).ok();
        let line = read.and_then(|value| {
            let time_ms = parse_utc(value["time"].as_str()?)?;
            Some((Line::new(time_ms, &value, line), value))
        });
        let Some((line, value)) = line else {
            self.unreadable += 1;
            return;
        };
        let (records, offsets) = (&value["records"], &value["offsets"]);
        if let Some((first, last)) = offsets["first"].as_i64().zip(offsets["last"].as_i64()) {
            self.counted.push((first, last, line.clone()));
        }
        let epoch = records["epoch"].as_i64().and_then(|it| Epoch::try_from(it).ok());
        match epoch.zip(records["first"].as_i64()) {
            Some(key) => drop(self.by_records.insert(key, line)),
            // The start and the end of an audit log are not part of the history.
            None if value["event"] == "started" || value["event"] == "ended" => {}
            None => self.others.push(line),
        }
    }

    /// The line of the request that wrote these records at that time.
    pub fn of(&self, (first, last, epoch): (Offset, Offset, Epoch), time_ms: i64) -> Option<&Line> {
        let (key, line) = self.by_records.range(..=(epoch, first)).next_back()?;
        let line_last = line.last?;
        let is_then = line.time_ms.abs_diff(time_ms) <= COMMIT_MS_MAX;
        (key.0 == epoch && last <= line_last && is_then).then_some(line)
    }

    /// The changes of a batch, with the line of whoever requested them. `None` if it changed nothing.
    pub fn entry(&self, event: &LogEvent) -> Option<Entry> {
        let changes = crate::changes::changes(event);
        if changes.is_empty() {
            return None;
        }
        // The settings of a topic come and go with it.
        let is_of_topic = changes.iter().any(|it| it.kind == "topic");
        let kinds = REQUESTED.into_iter().filter(|kind| changes.iter().any(|it| it.kind == *kind));
        let kinds: Vec<&str> = kinds.filter(|it| !is_of_topic || *it == "topic").collect();
        let (records, time_ms) = ((event.first, event.last, event.epoch), event.time_ms);
        let asked =
            self.of(records, time_ms).or_else(|| self.counting(event.first, time_ms, &kinds));
        Some(Entry {
            hidden: 0,
            doubt: None,
            time_ms,
            records: Some(records),
            asked: asked.cloned(),
            changes,
        })
    }

    /// For a change without a line of its own: the line with the fewest offsets among those that may have counted it.
    /// `kinds` are the kinds of things that it changed.
    fn counting(&self, offset: Offset, time_ms: i64, kinds: &[&str]) -> Option<&Line> {
        let around = self.counted.iter().filter(|(first, last, line)| {
            (*first..=*last).contains(&offset) && line.time_ms.abs_diff(time_ms) <= COMMIT_MS_MAX
        });
        let can_cause = |line: &Line| {
            line.value()["api"].as_str().and_then(kind_of).is_some_and(|it| kinds.contains(&it))
        };
        let around = around.filter(|(_, _, line)| can_cause(line));
        around.min_by_key(|(first, last, _)| last.abs_diff(*first)).map(|(_, _, line)| line)
    }

    /// Takes the lines whose records are before the snapshot with this offset and epoch.
    pub fn take_before(&mut self, offset: Offset, epoch: Epoch) -> Vec<Entry> {
        let old = self.by_records.extract_if(.., |_, line| line.last.is_some_and(|it| it < offset));
        old.map(|(key, line)| {
            let was_rebuilt = epoch.saturating_sub(key.0) >= RESTORE_EPOCH_GAP;
            // Epochs only rise in a log. So this line is from another one, such as a recovery that was undone.
            let doubt = (key.0 > epoch).then_some(Doubt::NotInLog);
            without_changes(key, line, doubt.or(was_rebuilt.then_some(Doubt::BeforeRecovery)))
        })
        .collect()
    }

    /// Takes the lines whose records a log lacks. `epoch_ends` has that log's last offset in each epoch.
    pub fn take_missing(&mut self, epoch_ends: &BTreeMap<Epoch, Offset>) -> Vec<Entry> {
        let lacks = |(epoch, first): &(Epoch, Offset)| {
            epoch_ends.get(epoch).is_none_or(|last| last < first)
        };
        let missing = self.by_records.extract_if(.., |key, _| lacks(key));
        missing.map(|(key, line)| without_changes(key, line, Some(Doubt::NotInLog))).collect()
    }

    /// The lines without records that were read since the last call, by time.
    pub fn take_others(&mut self) -> Vec<Entry> {
        let mut others = std::mem::take(&mut self.others);
        others.sort_by_key(|it| it.time_ms);
        others.into_iter().map(|line| Entry::of_line(None, line)).collect()
    }
}

fn without_changes((epoch, first): (Epoch, Offset), line: Line, doubt: Option<Doubt>) -> Entry {
    Entry { doubt, ..Entry::of_line(line.last.map(|last| (first, last, epoch)), line) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(name: &str, first: Offset, last: Offset, epoch: Epoch) -> String {
        format!(
            "{{\"time\":\"2026-11-22T22:38:25.123Z\",\"principal\":\"{name}\",\
             \"records\":{{\"first\":{first},\"last\":{last},\"epoch\":{epoch}}}}}\n"
        )
    }

    #[test]
    fn lines_before_a_recovery_are_doubted() {
        let mut audit = Audit::default();
        for text in [line("a", 10, 12, 1), line("b", 13, 13, 20_000)] {
            audit.add(text.as_bytes());
        }
        let doubts = Vec::from_iter(audit.take_before(50, 20_001).iter().map(|it| it.doubt));
        assert_eq!(doubts, [Some(Doubt::BeforeRecovery), None]);
    }

    #[test]
    fn lines_of_an_undone_recovery_are_doubted() {
        let mut audit = Audit::default();
        for text in [line("a", 10, 12, 3), line("b", 13, 13, 20_000)] {
            audit.add(text.as_bytes());
        }
        let doubts = Vec::from_iter(audit.take_before(50, 3).iter().map(|it| it.doubt));
        assert_eq!(doubts, [None, Some(Doubt::NotInLog)]);
    }

    #[test]
    fn lines_are_found_by_their_records_and_epoch() {
        let mut audit = Audit::default();
        for text in [line("a", 10, 12, 1), line("b", 13, 30, 1), line("c", 13, 13, 2)] {
            audit.add(text.as_bytes());
        }
        let who = |epoch, first, last| {
            audit
                .of((first, last, epoch), 1_795_387_105_000)
                .map(|it| it.value()["principal"].clone())
        };
        assert_eq!(who(1, 10, 12), Some("a".into()));
        // A large decision is appended in several batches.
        assert_eq!(who(1, 20, 30), Some("b".into()));
        assert_eq!(who(2, 13, 13), Some("c".into()));
        assert_eq!(who(1, 9, 9), None);
        assert_eq!(who(1, 31, 31), None);
        assert_eq!(who(3, 13, 13), None);
        assert!(audit.of((10, 12, 1), 1_795_000_000_000).is_none(), "that was another cluster");
    }
}
