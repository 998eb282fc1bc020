//! Reads the controllers' audit logs, which may still be growing.

use super::entry::kind_of;
use super::gather::Gathered;
use super::time_argument::parse_utc;
use quorate_base::{Epoch, Offset};
use quorate_server::audit::file::audit_files;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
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

/// The audit files, and the lines read from them so far.
#[derive(Debug)]
pub struct Audits {
    places: Vec<PathBuf>,
    gathered: Option<Gathered>,
    /// By device and inode, because files are renamed when they are closed.
    read: BTreeMap<(u64, u64), u64>,
    /// Lines whose records are to be looked up, by epoch and first offset.
    by_records: BTreeMap<(Epoch, Offset), Line>,
    /// Lines that stand for several changes, with their first and last offset.
    counted: Vec<(Offset, Offset, Line)>,
    /// Lines without records in the metadata log, in the order in which they were read.
    others: Vec<Line>,
    /// The number of lines that cannot be parsed.
    pub unreadable: u64,
}

impl Audits {
    /// Reads from directories or single files.
    pub fn new(places: Vec<PathBuf>) -> Audits {
        let (read, by_records, counted, others) = Default::default();
        Audits { places, gathered: None, read, by_records, counted, others, unreadable: 0 }
    }

    /// Reads from running controllers.
    pub fn gathered(gathered: Gathered) -> Audits {
        Audits { gathered: Some(gathered), ..Audits::new(Vec::new()) }
    }

    /// Reads what is new.
    pub fn read_on(&mut self) -> io::Result<()> {
        while let Some(text) = self.gathered.as_mut().and_then(Gathered::next_lines) {
            text.lines().filter(|it| !it.is_empty()).for_each(|it| self.take(it.as_bytes()));
        }
        for place in self.places.clone() {
            let files = if place.is_dir() { audit_files(&place)? } else { vec![place] };
            for file in files {
                match self.read_file(&file) {
                    // The file was deleted for its age after it was listed.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    other => other?,
                }
            }
        }
        Ok(())
    }

    fn read_file(&mut self, path: &PathBuf) -> io::Result<()> {
        let mut file = File::open(path)?;
        let metadata = file.metadata()?;
        let key = (metadata.dev(), metadata.ino());
        let from = self.read.get(&key).copied().unwrap_or(0);
        if metadata.len() <= from {
            return Ok(());
        }
        file.seek(SeekFrom::Start(from))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        // The last line may still be incomplete.
        let whole = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        for line in bytes[..whole].split(|byte| *byte == b'\n').filter(|it| !it.is_empty()) {
            self.take(line);
        }
        self.read.insert(key, from + whole as u64);
        Ok(())
    }

    fn take(&mut self, line: &[u8]) {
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

    /// For a change without a line of its own: the line with the fewest offsets among those that may have counted it.
    /// `kinds` are the kinds of things that it changed.
    pub fn counting(&self, offset: Offset, time_ms: i64, kinds: &[&str]) -> Option<&Line> {
        let around = self.counted.iter().filter(|(first, last, line)| {
            (*first..=*last).contains(&offset) && line.time_ms.abs_diff(time_ms) <= COMMIT_MS_MAX
        });
        let can_cause = |line: &Line| {
            line.value()["api"].as_str().and_then(kind_of).is_some_and(|it| kinds.contains(&it))
        };
        let around = around.filter(|(_, _, line)| can_cause(line));
        around.min_by_key(|(first, last, _)| last.abs_diff(*first)).map(|(_, _, line)| line)
    }

    /// Takes the lines whose records are before this offset, each with their first and last offset and their epoch.
    pub fn take_before(&mut self, offset: Offset) -> Vec<((Offset, Offset, Epoch), Line)> {
        let old = self.by_records.extract_if(.., |_, line| line.last.is_some_and(|it| it < offset));
        old.filter_map(|((epoch, first), line)| Some(((first, line.last?, epoch), line))).collect()
    }

    /// The lines without records that were read since the last call, by time.
    pub fn take_others(&mut self) -> Vec<Line> {
        let mut others = std::mem::take(&mut self.others);
        others.sort_by_key(|it| it.time_ms);
        others
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn line(name: &str, first: Offset, last: Offset, epoch: Epoch) -> String {
        format!(
            "{{\"time\":\"2026-11-22T22:38:25.123Z\",\"principal\":\"{name}\",\
             \"records\":{{\"first\":{first},\"last\":{last},\"epoch\":{epoch}}}}}\n"
        )
    }

    #[test]
    fn lines_are_found_by_their_records_and_epoch() {
        let dir = tempfile::tempdir().unwrap();
        let text = [line("a", 10, 12, 1), line("b", 13, 30, 1), line("c", 13, 13, 2)].concat();
        std::fs::write(dir.path().join("quorate-audit.log"), text).unwrap();
        let mut audits = Audits::new(vec![dir.path().to_owned()]);
        audits.read_on().unwrap();
        let who = |epoch, first, last| {
            audits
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
        assert!(audits.of((10, 12, 1), 1_795_000_000_000).is_none(), "that was another cluster");
    }

    #[test]
    fn what_is_written_meanwhile_is_read_once_also_across_a_renaming() {
        let dir = tempfile::tempdir().unwrap();
        let current = dir.path().join("quorate-audit.log");
        let denied = "{\"time\":\"2026-11-22T22:38:25.123Z\",\"n\":1}\n";
        std::fs::write(&current, format!("{denied}rubbish\n{{\"tim")).unwrap();
        let mut audits = Audits::new(vec![dir.path().to_owned()]);
        audits.read_on().unwrap();
        assert_eq!((audits.take_others().len(), audits.unreadable), (1, 1));
        let mut file = File::options().append(true).open(&current).unwrap();
        file.write_all(&denied.as_bytes()[5..]).unwrap();
        let closed = dir.path().join("quorate-audit-20261122T223900.000Z.log");
        std::fs::rename(&current, closed).unwrap();
        std::fs::write(&current, denied).unwrap();
        audits.read_on().unwrap();
        assert_eq!((audits.take_others().len(), audits.unreadable), (2, 1));
        audits.read_on().unwrap();
        assert_eq!(audits.take_others().len(), 0);
    }
}
