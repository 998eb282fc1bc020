//! Reads the controllers' audit logs, which may still be growing.

use super::gather::Gathered;
use quorate_ops::history::Audit;
use quorate_server::audit::file::audit_files;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// The audit files, and the lines read from them so far.
#[derive(Debug)]
pub struct Audits {
    places: Vec<PathBuf>,
    gathered: Option<Gathered>,
    /// By device and inode, because files are renamed when they are closed. And by first line, because inodes are used again.
    read: BTreeMap<(u64, u64, Vec<u8>), u64>,
    /// What was read.
    pub audit: Audit,
}

impl Audits {
    /// Reads from directories or single files.
    pub fn new(places: Vec<PathBuf>) -> Audits {
        Audits { places, gathered: None, read: BTreeMap::new(), audit: Audit::default() }
    }

    /// Reads from running controllers.
    pub fn gathered(gathered: Gathered) -> Audits {
        Audits { gathered: Some(gathered), ..Audits::new(Vec::new()) }
    }

    /// Reads what is new.
    pub fn read_on(&mut self) -> io::Result<()> {
        while let Some(text) = self.gathered.as_mut().and_then(Gathered::next_lines) {
            text.lines().filter(|it| !it.is_empty()).for_each(|it| self.audit.add(it.as_bytes()));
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
        let mut first_line = Vec::new();
        BufReader::new(&file).read_until(b'\n', &mut first_line)?;
        if !first_line.ends_with(b"\n") {
            return Ok(());
        }
        let key = (metadata.dev(), metadata.ino(), first_line);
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
            self.audit.add(line);
        }
        self.read.insert(key, from + whole as u64);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn what_is_written_meanwhile_is_read_once_also_across_a_renaming() {
        let dir = tempfile::tempdir().unwrap();
        let current = dir.path().join("quorate-audit.log");
        let denied = "{\"time\":\"2026-11-22T22:38:25.123Z\",\"n\":1}\n";
        std::fs::write(&current, format!("{denied}rubbish\n{{\"tim")).unwrap();
        let mut audits = Audits::new(vec![dir.path().to_owned()]);
        audits.read_on().unwrap();
        assert_eq!((audits.audit.take_others().len(), audits.audit.unreadable), (1, 1));
        let mut file = File::options().append(true).open(&current).unwrap();
        file.write_all(&denied.as_bytes()[5..]).unwrap();
        let closed = dir.path().join("quorate-audit-20261122T223900.000Z.log");
        std::fs::rename(&current, closed).unwrap();
        std::fs::write(&current, denied).unwrap();
        audits.read_on().unwrap();
        assert_eq!((audits.audit.take_others().len(), audits.audit.unreadable), (2, 1));
        audits.read_on().unwrap();
        assert_eq!(audits.audit.take_others().len(), 0);
        // A new file gets the inode of a deleted one.
        std::fs::write(&current, denied.replace("123Z", "456Z")).unwrap();
        audits.read_on().unwrap();
        assert_eq!(audits.audit.take_others().len(), 1);
    }
}
