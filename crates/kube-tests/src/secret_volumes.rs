//! Secrets as folders that follow their changes, as a kubelet mounts them.

use crate::objects::Objects;
use quorate_interop::{Failure, TestResult};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A real kubelet takes up to a minute.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);

/// The Secrets that running pods have mounted.
#[derive(Default)]
pub(crate) struct SecretVolumes {
    /// The pod and the Secret of each folder.
    mounted: BTreeMap<PathBuf, (String, String)>,
    refreshed: Option<Instant>,
}

impl SecretVolumes {
    /// Writes the files of a Secret. It fails if there is none.
    pub(crate) fn mount(
        &mut self,
        objects: &Objects,
        pod: &str,
        secret: &str,
        folder: &Path,
    ) -> TestResult<()> {
        write(folder, objects.secret_files(secret)?)?;
        self.mounted.insert(folder.to_owned(), (pod.to_owned(), secret.to_owned()));
        Ok(())
    }

    /// Forgets the folders of a pod.
    pub(crate) fn unmount(&mut self, pod: &str) {
        self.mounted.retain(|_, (owner, _)| owner != pod);
    }

    /// Writes the files that have changed, if that is due. The files of a deleted Secret stay.
    pub(crate) fn refresh(&mut self, objects: &Objects) -> TestResult<()> {
        if self.refreshed.is_some_and(|it| it.elapsed() < REFRESH_INTERVAL) {
            return Ok(());
        }
        for (folder, (_, secret)) in &self.mounted {
            write(folder, objects.secret_files(secret).unwrap_or_default())?;
        }
        self.refreshed = Some(Instant::now());
        Ok(())
    }
}

/// No process reads half a file.
fn write(folder: &Path, files: BTreeMap<String, Vec<u8>>) -> TestResult<()> {
    for (name, bytes) in files {
        let (path, next) = (folder.join(name), folder.join("..next"));
        if fs::read(&path).is_ok_and(|it| it == bytes) {
            continue;
        }
        let written = fs::write(&next, bytes).and_then(|()| fs::rename(&next, &path));
        written.map_err(|error| Failure(format!("cannot write {}: {error}", path.display())))?;
    }
    Ok(())
}
