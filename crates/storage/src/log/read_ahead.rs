//! Lets another thread read what the writer's checks and retention will read. If a read hangs, it blocks that thread.
//! Otherwise the writer finds the same bytes in the page cache.

use super::LogWriter;
use crate::disk::{Disk, read_at, read_file};
use crate::recovery::{check_partition_metadata, segments_in};
use crate::segment::file_name;
use crate::snapshot::Snapshots;
use quorate_protocol::batch::HEADER_LEN;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The files of a log, for any thread. It shares no lock with the writer.
#[derive(Debug)]
pub struct ReadAhead {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    meta_properties: Option<PathBuf>,
}

impl LogWriter {
    /// The reads of [`LogWriter::check_in_place`], [`LogWriter::find_foreign_file`] and [`crate::clean`] in an intact directory.
    pub fn read_ahead(&self) -> ReadAhead {
        let meta_properties = self.meta_properties.as_ref().map(|it| it.0.clone());
        ReadAhead { disk: self.disk.clone(), dir: self.dir.clone(), meta_properties }
    }
}

impl ReadAhead {
    /// The log's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Reads the small files, and the start of each segment and of the oldest and newest snapshots. Errors are left to the writer.
    pub fn run(&self) {
        let (disk, dir) = (self.disk.as_ref(), &self.dir);
        for base_offset in segments_in(disk, dir).unwrap_or_default() {
            let file = disk.open_read(&dir.join(file_name(base_offset)));
            let _ = file.and_then(|it| read_at(it.as_ref(), 0, HEADER_LEN));
        }
        let snapshots = Snapshots::new(self.disk.clone(), dir);
        // Retention usually deletes one, and looks at the next two. A week has 168.
        let all = snapshots.list().unwrap_or_default();
        for id in all.iter().take(3).chain(all.last()) {
            let _ = snapshots.open(*id);
        }
        let _ = check_partition_metadata(disk, dir);
        if let Some(path) = &self.meta_properties {
            let _ = read_file(disk, path);
        }
    }
}
