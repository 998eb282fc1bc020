//! Reads the audit files in parts, for `quorate history` on another machine.

use super::file::audit_files;
use quorate_ops::report::{AuditFile, AuditLines};
use std::fs::File;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The maximum number of bytes in one part. It is more than the longest line.
const PART_BYTES: u64 = 512 * 1024;
/// The maximum number of bytes of the first line that count for the id of a file.
const ID_BYTES: u64 = 4 * 1024;

/// The audit files in a directory, the oldest first.
pub fn list(dir: &Path) -> io::Result<Vec<AuditFile>> {
    open_each(dir)?.map(|it| it.map(|(known, _)| known)).collect()
}

/// Whole lines of the file with this id, from the byte `from` on.
pub fn lines(dir: &Path, id: u64, from: u64) -> io::Result<AuditLines> {
    let mut bytes = Vec::new();
    for opened in open_each(dir)? {
        let (known, mut file) = opened?;
        if known.id == id && from < known.bytes {
            file.seek(SeekFrom::Start(from))?;
            file.take(PART_BYTES).read_to_end(&mut bytes)?;
            break;
        }
    }
    // The last line may not be complete yet. A whole part without a line is damage, and the reader must get past it.
    let damaged = if bytes.len() as u64 == PART_BYTES { bytes.len() } else { 0 };
    bytes.truncate(bytes.iter().rposition(|it| *it == b'\n').map_or(damaged, |at| at + 1));
    Ok(AuditLines {
        text: String::from_utf8_lossy(&bytes).into_owned(),
        next: from + bytes.len() as u64,
    })
}

/// Files are renamed and deleted at any time, so only an open one has an identity.
fn open_each(dir: &Path) -> io::Result<impl Iterator<Item = io::Result<(AuditFile, File)>>> {
    let opened = audit_files(dir)?.into_iter().filter_map(|path| open(&path).transpose());
    Ok(opened.filter(|it| !it.as_ref().is_err_and(|it| it.kind() == ErrorKind::NotFound)))
}

/// The id is a hash of the first line, which has a time. Unlike an inode, that stays the same if a controller moves to another
/// machine with a copy of its files, and no later file gets it. `None` until the first line is complete.
fn open(path: &Path) -> io::Result<Option<(AuditFile, File)>> {
    let (file, mut first) = (File::open(path)?, Vec::new());
    BufReader::new((&file).take(ID_BYTES)).read_until(b'\n', &mut first)?;
    if !first.ends_with(b"\n") && (first.len() as u64) < ID_BYTES {
        return Ok(None);
    }
    let id = BuildHasherDefault::<DefaultHasher>::default().hash_one(first);
    let it = file.metadata()?;
    let written_ms = it.mtime().saturating_add(1).saturating_mul(1000);
    Ok(Some((AuditFile { id, bytes: it.len(), written_ms }, file)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::file::CURRENT;

    #[test]
    fn parts_continue_after_renaming_and_damage() {
        let dir = tempfile::tempdir().unwrap();
        let whole = "a line\n".repeat(100_000) + &"\0".repeat(600_000) + "\nlast\n";
        std::fs::write(dir.path().join(CURRENT), format!("{whole}unfini")).unwrap();
        let [file] = list(dir.path()).unwrap()[..] else { panic!("one file") };
        let closed = dir.path().join("quorate-audit-20261122T223900.000Z.log");
        std::fs::rename(dir.path().join(CURRENT), closed).unwrap();
        std::fs::write(dir.path().join(CURRENT), "other\n").unwrap();
        let (mut read, mut from) = (String::new(), 0);
        for _ in 0..10 {
            let part = lines(dir.path(), file.id, from).unwrap();
            (read, from) = (read + &part.text, part.next);
        }
        assert!(read == whole);
        assert_eq!(lines(dir.path(), file.id, u64::MAX).unwrap().text, "");
    }
}
