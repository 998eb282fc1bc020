//! Finds a change in the log, and the later changes of the same values.

use crate::failure::Failure;
use quorate_base::{Epoch, Offset};
use quorate_inspect::history::read_directory;
use quorate_metadata::{Image, LogEvent, LogEventKind};
use quorate_ops::undo::Plan;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::Path;

/// What the log says about the wanted offsets so far.
pub struct Search<'a> {
    offsets: RangeInclusive<Offset>,
    /// It is read if the running controllers do not reach back far enough.
    directory: Option<&'a Path>,
    found: Option<Change>,
    /// The values that the change has set. They are known after its last record.
    values: Option<BTreeSet<String>>,
    /// The first offset that is known: the end of the snapshot.
    begins: Offset,
    voters: bool,
    failure: Option<Failure>,
}

/// The metadata before and after the wanted offsets.
pub struct Change {
    pub before: Box<Image>,
    pub after: Box<Image>,
    /// When it began, in milliseconds since 1970.
    pub time_ms: i64,
    /// Those of its values that were changed again, each with the offset of its last change.
    pub changed_since: BTreeMap<String, Offset>,
}

impl<'a> Search<'a> {
    pub fn new(offsets: RangeInclusive<Offset>, directory: Option<&'a Path>) -> Search<'a> {
        Search {
            offsets,
            directory,
            found: None,
            values: None,
            begins: 0,
            voters: false,
            failure: None,
        }
    }

    /// Takes the next event of the running quorum.
    pub fn take(&mut self, event: &LogEvent) {
        self.note(event);
        if let (LogEventKind::Snapshot(image), Some(directory)) = (&event.kind, self.directory)
            && *self.offsets.start() < event.first
        {
            self.failure = self.read_older(directory, (event.first, event.epoch), image).err();
        }
    }

    /// Reads a directory up to the quorum's snapshot. It must lead to the same metadata. Else it lacks changes, or has some that were
    /// never committed.
    fn read_older(
        &mut self,
        directory: &Path,
        (end, epoch): (Offset, Epoch),
        snapshot: &Image,
    ) -> Result<(), Failure> {
        *self = Search::new(self.offsets.clone(), self.directory);
        let (mut reached, mut last_epoch, mut last) = (0, 0, None);
        let damage = read_directory(directory, &mut |event| {
            let is_snapshot = matches!(event.kind, LogEventKind::Snapshot(_));
            if is_snapshot || event.first < end {
                self.note(&event);
                last_epoch = event.epoch;
                reached = if is_snapshot { event.first } else { event.last + 1 };
                if let LogEventKind::Snapshot(image) | LogEventKind::Metadata { after: image, .. } =
                    event.kind
                {
                    last = Some(image);
                }
            }
        })?;
        let name = directory.display();
        if reached < end {
            let why = damage.map(|it| format!(" ({it})")).unwrap_or_default();
            return Err(Failure::failed(format!(
                "the log in {name} ends at offset {reached}{why}, and the running controllers know only what is from {end} on. Name the \
                 directory of a controller that has caught up"
            )));
        }
        // If the directory begins too late, the message about that is more useful.
        let is_same = (reached, last_epoch) == (end, epoch)
            && last.is_some_and(|it| it.content_hash() == snapshot.content_hash());
        if !is_same && self.begins <= *self.offsets.start() {
            return Err(Failure::failed(format!(
                "the log in {name} is not that of the running quorum: they differ at offset {end}. Name the directory of a \
                 controller that has caught up"
            )));
        }
        Ok(())
    }

    fn note(&mut self, event: &LogEvent) {
        let is_later = event.first > *self.offsets.end();
        let is_wanted = event.last >= *self.offsets.start() && !is_later;
        match (&event.kind, &mut self.found) {
            (LogEventKind::Snapshot(_), _) => {
                *self = Search {
                    begins: event.first,
                    ..Search::new(self.offsets.clone(), self.directory)
                };
            }
            (LogEventKind::Metadata { after, .. }, Some(found)) if is_wanted => {
                found.after = after.clone()
            }
            (LogEventKind::Metadata { before, after, .. }, None) if is_wanted => {
                let (before, after, time_ms) = (before.clone(), after.clone(), event.time_ms);
                self.found =
                    Some(Change { before, after, time_ms, changed_since: BTreeMap::new() });
            }
            (LogEventKind::Metadata { before, after, .. }, Some(found)) if is_later => {
                let set = |before, after| Plan::new(before, after, after, None).values;
                let values = self.values.get_or_insert_with(|| set(&found.before, &found.after));
                let again = set(before, after).into_iter().filter(|it| values.contains(it));
                found.changed_since.extend(again.map(|it| (it, event.first)));
            }
            (LogEventKind::Voters { .. }, _) if is_wanted => self.voters = true,
            _ => {}
        }
    }

    /// The change, once the log was read up to `end`.
    pub fn finish(self, end: Offset) -> Result<Change, Failure> {
        let first = *self.offsets.start();
        if *self.offsets.end() >= end {
            return Err(Failure::failed(format!(
                "there is no change at offset {} yet: the committed log ends at {end}",
                self.offsets.end()
            )));
        }
        self.failure.map_or(Ok(()), Err)?;
        if first < self.begins {
            let hint = match self.directory {
                None => {
                    ". A controller's log directory reaches further back: name it with --directory"
                }
                Some(_) => "",
            };
            return Err(Failure::failed(format!(
                "what was before offset {} is not known any more{hint}",
                self.begins
            )));
        }
        if self.voters {
            return Err(Failure::failed(
                "this change modified the voter set; undo it with quorate quorum add-controller or remove-controller",
            ));
        }
        self.found.ok_or_else(|| {
            Failure::failed(format!("no metadata changed at offset {first}: see quorate history"))
        })
    }
}
