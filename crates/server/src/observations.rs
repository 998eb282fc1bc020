//! What a controller has observed, kept across its restarts: the newest incidents, and the results of fast fencing.
//!
//! The file is optional. A separate thread writes it, and no other thread waits for that one.

use crate::http::state::HttpState;
use quorate_base::Uuid;
use quorate_ops::report::{FencingReport, NodeReport, ReportedIncident};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// The name of the file, in the root of the log directory.
const NAME: &str = "quorate.observations";
/// A controller never writes a larger file.
const BYTES_MAX: u64 = 1 << 20;
/// The shortest time between two writes. A crash loses the newer observations.
const PAUSE: Duration = Duration::from_secs(2);
/// How long a process that starts waits for the file.
const FIRST_READ: Duration = Duration::from_secs(5);
/// How long a process that stops waits for the last write.
const LAST_WRITE: Duration = Duration::from_secs(1);

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observations {
    /// A directory that was formatted again, or copied for another node, starts from zero. Otherwise guesses would count twice.
    directory_id: String,
    pub fast_fencing: FencingReport,
    pub incidents: Vec<ReportedIncident>,
}

pub(crate) struct ObservationsFile {
    path: PathBuf,
    directory_id: String,
}

/// The thread that writes the file.
pub(crate) struct ObservationsWriter {
    stop: Sender<()>,
    stopped: Receiver<()>,
}

impl ObservationsFile {
    pub fn new(root: &Path, directory_id: Uuid) -> ObservationsFile {
        ObservationsFile { path: root.join(NAME), directory_id: directory_id.to_string() }
    }

    /// What earlier processes have observed. Nothing, if the file is missing or damaged, or hangs.
    pub fn read(&self) -> Observations {
        match read_unless_it_hangs(self.path.clone()) {
            Ok(found) if found.directory_id == self.directory_id => return found,
            Err(why) if why.kind() != ErrorKind::NotFound => tracing::warn!(
                "cannot read {}: {why}. Earlier incidents and the results of fast fencing are forgotten. The metadata is not affected",
                self.path.display()
            ),
            _ => {}
        }
        Observations::default()
    }

    /// Starts a thread that writes each change.
    pub fn keep_writing(self, state: Arc<HttpState>) -> io::Result<ObservationsWriter> {
        let ((stop, stops), (ended, stopped)) = (channel(), channel());
        let work = move || {
            let (mut written, mut has_failed) = (self.content(state.report()), false);
            loop {
                let is_last = stops.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout);
                let content = self.content(state.report());
                if content != written {
                    match self.write(&content) {
                        Ok(()) => (written, has_failed) = (content, false),
                        Err(_) if has_failed => {}
                        Err(why) => {
                            has_failed = true;
                            tracing::warn!(
                                "cannot write {}: {why}. A restart would forget the newest incidents and results of fast fencing",
                                self.path.display()
                            );
                        }
                    }
                }
                if is_last {
                    return ended.send(());
                }
            }
        };
        std::thread::Builder::new().name("quorate-observations".to_owned()).spawn(work)?;
        Ok(ObservationsWriter { stop, stopped })
    }

    /// Leaves out what describes only the present, so that the file changes less often.
    fn content(&self, report: NodeReport) -> Observations {
        let past = |it| ReportedIncident { is_active: false, ..it };
        Observations {
            directory_id: self.directory_id.clone(),
            fast_fencing: FencingReport { mode: String::new(), ..report.fast_fencing },
            incidents: report.incidents.into_iter().map(past).collect(),
        }
    }

    fn write(&self, content: &Observations) -> io::Result<()> {
        let new = self.path.with_extension("observations.new");
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec(content)?)?;
        file.sync_all()?;
        fs::rename(new, &self.path)
    }
}

fn read_unless_it_hangs(path: PathBuf) -> io::Result<Observations> {
    let read = move || {
        let mut bytes = Vec::new();
        File::open(path)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(serde_json::from_slice(&bytes)?)
    };
    let (done, result) = channel();
    std::thread::Builder::new().spawn(move || drop(done.send(read())))?;
    result.recv_timeout(FIRST_READ).unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}

impl ObservationsWriter {
    /// Writes what is new, unless the disk hangs.
    pub fn finish(self) {
        drop(self.stop);
        let _ = self.stopped.recv_timeout(LAST_WRITE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_and_foreign_files_count_as_empty() {
        let root = tempfile::tempdir().unwrap();
        let [own, other] =
            [1_000, 2_000].map(|id| ObservationsFile::new(root.path(), Uuid::from_u128(id)));
        let fast_fencing = FencingReport { wrong: 1, ..Default::default() };
        let content = own.content(NodeReport { fast_fencing, ..Default::default() });
        own.write(&content).unwrap();
        assert_eq!((own.read(), other.read()), (content, Observations::default()));
        let whole = fs::read(&own.path).unwrap();
        for length in 0..whole.len() {
            fs::write(&own.path, &whole[..length]).unwrap();
            assert_eq!(own.read(), Observations::default());
        }
    }
}
