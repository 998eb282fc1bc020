//! Somebody starts a node as root once. Afterwards, the service's own user must still be able to read and write its files.

use quorate_storage::{Disk, FileDisk};
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

const SERVICE: u32 = 12_345;

#[test]
fn files_of_root_belong_to_the_service() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path().join("data");
    fs::create_dir(&root).unwrap();
    // Root has written this one again.
    fs::write(root.join("meta.properties"), "").unwrap();
    let is_root = fs::metadata(&root).unwrap().uid() == 0;
    if is_root {
        chown(&root, Some(SERVICE), Some(SERVICE)).unwrap();
    }
    // Without root's rights, all files belong to the user who runs this test.
    let owner = fs::metadata(&root).unwrap().uid();
    let (log, file) = (root.join("__cluster_metadata-0"), root.join("quorate.vote"));
    FileDisk.create_dir_all(&log).unwrap();
    FileDisk.create(&file).unwrap();
    FileDisk.create(&log.join("0.log")).unwrap();
    drop(FileDisk.lock(&root.join(".lock")).unwrap());
    for path in [log.clone(), file, log.join("0.log"), root.join(".lock")] {
        assert_eq!(fs::metadata(&path).unwrap().uid(), owner, "{}", path.display());
    }
}

/// The directory itself may be a mount point, which is root's. Then `meta.properties` shows whose files they are.
#[test]
fn owner_of_meta_properties_counts() {
    let temporary = tempfile::tempdir().unwrap();
    let meta = temporary.path().join("meta.properties");
    fs::write(&meta, "").unwrap();
    if fs::metadata(&meta).unwrap().uid() == 0 {
        chown(&meta, Some(SERVICE), Some(SERVICE)).unwrap();
    }
    let vote = temporary.path().join("quorate.vote");
    FileDisk.create(&vote).unwrap();
    assert_eq!(fs::metadata(&vote).unwrap().uid(), fs::metadata(&meta).unwrap().uid());
}
