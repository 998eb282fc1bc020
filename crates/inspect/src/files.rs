//! Reads files and directories that may be damaged, foreign or still growing. It never writes.

use bytes::Bytes;
use quorate_base::Offset;
use quorate_protocol::batch::{Batch, BatchErrorKind, BatchHeader, HEADER_LEN};
use quorate_storage::{BATCH_BYTES_MAX, find_whole_batch};
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

const CHUNK_BYTES: u64 = 1024 * 1024;
/// Small files have some kilobytes. No more than this is read.
const SMALL_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The kind of a directory entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EntryKind {
    File,
    Directory,
    Other,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub name: String,
    pub kind: EntryKind,
    pub bytes: u64,
}

/// Lists a directory, sorted by name. Invalid UTF-8 in names is replaced.
pub(crate) fn list(dir: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // Follow links, because a node does that too.
        let metadata = fs::metadata(entry.path());
        // A running node creates and deletes temporary files.
        if metadata.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
            && !entry.file_type().is_ok_and(|it| it.is_symlink())
        {
            continue;
        }
        let kind = match &metadata {
            Ok(it) if it.is_file() => EntryKind::File,
            Ok(it) if it.is_dir() => EntryKind::Directory,
            _ => EntryKind::Other,
        };
        let name = entry.file_name().to_string_lossy().into_owned();
        entries.push(Entry { name, kind, bytes: metadata.map_or(0, |it| it.len()) });
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// Reads a small text file.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(SMALL_BYTES_MAX).read_to_end(&mut bytes)?;
    String::from_utf8(bytes)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not text"))
}

/// Reads at most `max_bytes` of a file.
pub(crate) fn read_bytes(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(max_bytes).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The next batch, or why there is none.
#[derive(Debug)]
pub(crate) enum Next {
    Batch(Batch),
    End,
    /// Nothing more can be read.
    Broken {
        cause: BatchErrorKind,
        /// Whether the bytes look as if they were never written: the file ends, or the batch ends in zeros.
        unwritten: bool,
    },
    /// The batch claims to have this many bytes.
    Huge(u64),
    Io(io::Error),
}

/// Reads and checks the batches of one file. Only one batch is in memory at a time.
#[derive(Debug)]
pub(crate) struct BatchReader {
    file: BufReader<File>,
    /// The size of the file when it was opened.
    pub size: u64,
    /// The position of the next batch.
    pub position: u64,
}

impl BatchReader {
    pub fn open(path: &Path) -> io::Result<BatchReader> {
        BatchReader::open_at(path, 0)
    }

    /// A reader whose first batch is at this position.
    pub fn open_at(path: &Path, position: u64) -> io::Result<BatchReader> {
        let mut file = File::open(path)?;
        let size = file.metadata()?.len();
        let position = file.seek(SeekFrom::Start(position.min(size)))?;
        let file = BufReader::with_capacity(CHUNK_BYTES as usize, file);
        Ok(BatchReader { file, size, position })
    }

    pub fn next(&mut self) -> Next {
        let left = self.size - self.position;
        if left == 0 {
            return Next::End;
        }
        let mut bytes = Vec::new();
        if let Err(error) = self.read(&mut bytes, left.min(HEADER_LEN as u64)) {
            return Next::Io(error);
        }
        let header = match BatchHeader::parse(&bytes) {
            Ok(header) => header,
            Err(error) => {
                let unwritten = matches!(error.kind, BatchErrorKind::Truncated { .. })
                    || bytes.iter().all(|byte| *byte == 0);
                return Next::Broken { cause: error.kind, unwritten };
            }
        };
        let size = header.size() as u64;
        if size > left {
            let cause = BatchErrorKind::Truncated { needed: size, available: left };
            return Next::Broken { cause, unwritten: true };
        }
        if size > BATCH_BYTES_MAX {
            return Next::Huge(size);
        }
        if let Err(error) = self.read(&mut bytes, size - HEADER_LEN as u64) {
            return Next::Io(error);
        }
        let unwritten = bytes.iter().rev().take(16).all(|byte| *byte == 0);
        let parsed = Batch::parse(&Bytes::from(bytes), self.position);
        match parsed.and_then(|batch| batch.verify().map(|()| batch)) {
            Ok(batch) => {
                self.position += size;
                Next::Batch(batch)
            }
            Err(error) => Next::Broken { cause: error.kind, unwritten },
        }
    }

    fn read(&mut self, bytes: &mut Vec<u8>, count: u64) -> io::Result<()> {
        let read = (&mut self.file).take(count).read_to_end(bytes)?;
        if (read as u64) < count { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Finds the first complete batch after the current position with an offset of at least `min_offset`.
    pub fn find_batch_behind(&self, min_offset: Offset) -> io::Result<Option<u64>> {
        find_whole_batch(self.position + 1..self.size, min_offset, |at, length| {
            let mut bytes = vec![0; length as usize];
            self.file.get_ref().read_exact_at(&mut bytes, at).map(|()| Bytes::from(bytes))
        })
    }
}
