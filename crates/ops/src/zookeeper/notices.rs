//! What other commands must say while a cluster migrates.

use quorate_metadata::Image;

/// Why the quorum knows no topics.
pub const NOT_COPIED: &str = "the quorum has not copied the metadata from ZooKeeper yet, so it knows no topics. Ask the brokers with \
                              kafka-topics.sh. `quorate migrate-zk check` shows what the copy waits for";

/// Fails if an answer about topics or brokers would be wrong, because only ZooKeeper has them.
pub fn check_copied(image: &Image) -> Result<(), &'static str> {
    if image.awaits_copy() { Err(NOT_COPIED) } else { Ok(()) }
}

/// A warning for `recover` and `restore`, if this state is in the middle of a migration.
pub fn before_rebuild(image: &Image) -> Option<&'static str> {
    image.is_migrating().then_some(
        "this log is in the middle of a migration from ZooKeeper. If ZooKeeper has later changes, the new quorum takes no control, and \
         restarted brokers in ZooKeeper mode get no metadata. Unless the migration had ended, a rollback keeps those changes. If all \
         brokers run in ZooKeeper mode, leave them running, keep the controllers stopped, and run `quorate migrate-zk watch --rollback \
         --accept-loss` instead",
    )
}
