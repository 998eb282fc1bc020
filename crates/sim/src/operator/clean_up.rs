//! A clean-up job that deletes or empties files under running controllers.

use crate::Mutant;
use crate::world::{ROOT, World};
use quorate_base::NodeId;
use quorate_storage::{Disk, METADATA_DIR, StorageError};
use std::path::Path;
use std::time::Duration;

impl World {
    /// The job runs on all voters whose process can save its state: it runs, has caught up, and has a healthy disk.
    pub(super) fn clean_up(&mut self) -> Option<Duration> {
        let voters: Vec<NodeId> =
            self.options.voter_ids().filter(|id| self.can_save(*id)).collect();
        if voters.is_empty() {
            return Some(Duration::from_millis(200));
        }
        let suffix = [".log", ".checkpoint"][self.operator.prng.below(2) as usize];
        for id in voters {
            self.clean_up_on(id, suffix);
        }
        None
    }

    fn can_save(&self, id: NodeId) -> bool {
        let host = &self.hosts[&id];
        let Some(process) = &host.process else { return false };
        let copy = process.node.memory_copy();
        let has_all = copy.is_some_and(|it| it.start == it.snapshot.id.offset);
        has_all && !host.disk.is_failing() && !process.disk_gone
    }

    fn clean_up_on(&mut self, id: NodeId, suffix: &str) {
        self.note("op", &format!("c{id}: empties or deletes some of *{suffix}"));
        let (now_ms, overlooks) = (self.wall_ms(), self.has(Mutant::OverlooksRemovedFiles));
        let host = self.hosts.get_mut(&id).expect("it exists");
        let process = host.process.as_mut().expect("it runs");
        process.disk.spare();
        // The server checks once per second.
        process.log.check_in_place().expect("nothing has happened yet");
        let dir = Path::new(ROOT).join(METADATA_DIR);
        for name in host.disk.list(&dir).expect("it is there") {
            // Only the first start reads this file, and it may not be the newest snapshot.
            let is_bootstrap = name.starts_with("00000000000000000000-");
            if !name.ends_with(suffix) || is_bootstrap || self.operator.prng.chance(1, 4) {
                continue;
            }
            let path = dir.join(name);
            let choices = [(true, false), (false, true), (false, true), (true, true)];
            let (empties, deletes) = choices[self.operator.prng.below(4) as usize];
            if empties {
                host.disk.create(&path).and_then(|file| file.sync()).expect("a healthy disk");
            }
            if deletes {
                host.disk.remove(&path).expect("a healthy disk");
            }
        }
        host.disk.sync_dir(&dir).expect("a healthy disk");
        if overlooks {
            return self.crash(id, "is restarted without a check of its files");
        }
        match process.log.check_in_place() {
            Ok(_) | Err(StorageError::FilesRemoved { .. }) => {}
            Err(StorageError::FileDamaged { .. }) => {
                let copy = process.node.memory_copy().expect("it can save its state");
                quorate_node_io::rescue(&mut process.log, &copy, now_ms).expect("a healthy disk");
            }
            Err(error) => panic!("c{id} cannot check its files: {error}"),
        }
        // Only a start shows what is on the disk.
        self.crash(id, "is restarted after the clean-up");
    }
}
